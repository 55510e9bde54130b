//! Compresses and decompresses message bodies. `sysFlag` contains the compression type
//! (`remoting.md` 3.2).

use std::io::{Read, Write};

use flate2::read::ZlibDecoder;
use flate2::write::ZlibEncoder;
use lz4_flex::frame::FrameDecoder;
use ruzstd::decoding::StreamingDecoder;

use super::sys_flag;

/// Longest decompressed body in bytes: 16 times the default limit of a broker. Without a limit, a
/// few bytes of zlib could expand to gigabytes.
pub const MAX_PLAIN_LEN: usize = 64 * 1024 * 1024;
/// Length in bytes from which Java producers compress a body (`compressMsgBodyOverHowmuch`).
pub const COMPRESS_FROM_LEN: usize = 4096;

/// Compression type of a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Compression {
    /// A zlib stream, the only type before 4.9.
    Zlib,
    /// An LZ4 frame.
    Lz4,
    /// A zstd frame.
    Zstd,
}

/// Error returned when a body cannot be decompressed.
#[derive(Debug, thiserror::Error)]
pub enum InflateError {
    /// `sysFlag` contains a compression type that 4.9 does not define.
    #[error("unknown compression type {0:#x} in sysFlag")]
    UnknownType(i32),
    /// The body is not a valid stream of the type in `sysFlag`.
    #[error("the body is not a valid {kind:?} stream: {reason}")]
    Damaged {
        /// Type in `sysFlag`.
        kind: Compression,
        /// Error of the decoder.
        reason: String,
    },
    /// The decompressed body is longer than [`MAX_PLAIN_LEN`].
    #[error("the decompressed body has more than {MAX_PLAIN_LEN} bytes")]
    TooLong,
}

impl Compression {
    /// The compression type in `sys_flag`, or `None` for an uncompressed body.
    pub fn of(sys_flag: i32) -> Result<Option<Self>, InflateError> {
        if sys_flag & sys_flag::COMPRESSED == 0 {
            return Ok(None);
        }
        match sys_flag & sys_flag::COMPRESSION_MASK {
            0 | sys_flag::COMPRESSION_ZLIB => Ok(Some(Self::Zlib)),
            sys_flag::COMPRESSION_LZ4 => Ok(Some(Self::Lz4)),
            sys_flag::COMPRESSION_ZSTD => Ok(Some(Self::Zstd)),
            other => Err(InflateError::UnknownType(other)),
        }
    }

    /// Decompresses `bytes`.
    pub fn inflate(self, bytes: &[u8]) -> Result<Vec<u8>, InflateError> {
        let damaged = |reason: String| InflateError::Damaged { kind: self, reason };
        let mut plain = Vec::new();
        let limit = MAX_PLAIN_LEN as u64 + 1;
        let read = match self {
            Self::Zlib => ZlibDecoder::new(bytes).take(limit).read_to_end(&mut plain),
            Self::Lz4 => FrameDecoder::new(bytes).take(limit).read_to_end(&mut plain),
            Self::Zstd => StreamingDecoder::new(bytes)
                .map_err(|error| damaged(error.to_string()))?
                .take(limit)
                .read_to_end(&mut plain),
        };
        read.map_err(|error| damaged(error.to_string()))?;
        if plain.len() > MAX_PLAIN_LEN {
            return Err(InflateError::TooLong);
        }
        Ok(plain)
    }
}

/// Bits to set in `sysFlag` for a body that [`deflate`] compressed.
pub const DEFLATED_FLAGS: i32 = sys_flag::COMPRESSED | sys_flag::COMPRESSION_ZLIB;

/// Compresses a body as Java producers do, with zlib level 5. The message must have
/// [`DEFLATED_FLAGS`] in its `sysFlag`.
pub fn deflate(body: &[u8]) -> Vec<u8> {
    let mut zlib = ZlibEncoder::new(Vec::new(), flate2::Compression::new(5));
    // Writing to a Vec does not fail.
    let _ = zlib.write_all(body);
    zlib.finish().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::{Compression, DEFLATED_FLAGS, InflateError, MAX_PLAIN_LEN, deflate};

    /// `sysFlag`, and the output of `CompressorFactory` of Apache 4.9 for [`plain`] in hexadecimal.
    const BY_APACHE: [(i32, &str); 4] = [
        (
            0x101,
            "04224d1860707327000000f900636f6d707265737369626c652030200f001a310f001a320f000f2d00ffff\
             08506c6520302000000000",
        ),
        (
            0x201,
            "28b52ffd00589403007403636f6d707265737369626c652030203132303132303132303132303132303132\
             30313230313230313230313230313230313230313230202720e0e7b2c8273359e493992cf2c94c16f9\
             64268b7c3293453e99c9423e99c9229fcc64914f66b2c8273359e493992cf2c94c162d5f72a43a0100\
             00",
        ),
        (0x301, "785e4bcecf2d284a2d2ece4cca495530504846e61aa2728d50b9a38a4715e3560c00d0f3dae8"),
        (0x001, "785e4bcecf2d284a2d2ece4cca495530504846e61aa2728d50b9a38a4715e3560c00d0f3dae8"),
    ];

    fn plain() -> Vec<u8> {
        (0..40).map(|i| format!("compressible {} ", i % 3)).collect::<String>().into_bytes()
    }

    fn unhex(text: &str) -> Vec<u8> {
        hex::decode(text).unwrap()
    }

    #[test]
    fn bodies_compressed_by_apache_inflate() {
        for (sys_flag, hex) in BY_APACHE {
            let kind = Compression::of(sys_flag).unwrap().unwrap();
            assert_eq!(kind.inflate(&unhex(hex)).unwrap(), plain(), "{kind:?}");
        }
        assert_eq!(Compression::of(0x300).unwrap(), None);
        assert!(matches!(Compression::of(0x401), Err(InflateError::UnknownType(0x400))));
    }

    #[test]
    fn damaged_bodies_are_errors() {
        for (sys_flag, hex) in BY_APACHE {
            let kind = Compression::of(sys_flag).unwrap().unwrap();
            let bytes = unhex(hex);
            assert!(kind.inflate(&bytes[1..]).is_err(), "{kind:?}");
            for cut in 0..bytes.len() {
                // A frame that is cut after its last block may still decompress completely.
                let _ = kind.inflate(&bytes[..cut]).map(|body| assert!(plain().starts_with(&body)));
            }
        }
    }

    #[test]
    fn a_body_that_inflates_without_end_is_refused() {
        let bomb = deflate(&vec![0; MAX_PLAIN_LEN + 1]);
        let kind = Compression::of(DEFLATED_FLAGS).unwrap().unwrap();
        assert!(matches!(kind.inflate(&bomb), Err(InflateError::TooLong)));
    }
}

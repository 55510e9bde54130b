//! Unpacks and packs the bodies that an application has compressed itself.

use std::io::{self, Read, Write};

use flate2::read::MultiGzDecoder;
use flate2::write::GzEncoder;
use lz4_flex::frame::FrameEncoder;
use ruzstd::encoding::{CompressionLevel, compress_to_vec};

use rmq_cli::contexts::Packing;
use rmq_protocol::message::compression::{Compression, InflateError, MAX_PLAIN_LEN, deflate};

pub(super) fn unpack(packing: Packing, body: &[u8]) -> Result<Vec<u8>, String> {
    let compression = match packing {
        Packing::Gzip => return gunzip(body),
        Packing::Zlib => Compression::Zlib,
        Packing::Zstd => Compression::Zstd,
        Packing::Lz4 => Compression::Lz4,
    };
    compression.inflate(body).map_err(|error| error.to_string())
}

fn gunzip(body: &[u8]) -> Result<Vec<u8>, String> {
    let mut plain = Vec::new();
    let read = MultiGzDecoder::new(body).take(MAX_PLAIN_LEN as u64 + 1).read_to_end(&mut plain);
    read.map_err(|error| format!("the body is not a valid gzip stream: {error}"))?;
    if plain.len() > MAX_PLAIN_LEN { Err(InflateError::TooLong.to_string()) } else { Ok(plain) }
}

pub(super) fn pack(packing: Packing, body: &[u8]) -> io::Result<Vec<u8>> {
    match packing {
        Packing::Gzip => {
            let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::default());
            encoder.write_all(body)?;
            encoder.finish()
        }
        Packing::Zlib => Ok(deflate(body)),
        Packing::Zstd => Ok(compress_to_vec(body, CompressionLevel::Fastest)),
        Packing::Lz4 => {
            let mut encoder = FrameEncoder::new(Vec::new());
            encoder.write_all(body)?;
            Ok(encoder.finish()?)
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::ValueEnum;

    use super::{Packing, pack, unpack};

    #[test]
    fn each_packing_reads_its_own_bodies_and_no_plain_ones() {
        for packing in Packing::value_variants() {
            let packed = pack(*packing, b"{\"id\": 1}").unwrap();
            assert_eq!(unpack(*packing, &packed).unwrap(), b"{\"id\": 1}");
            assert!(unpack(*packing, b"{\"id\": 1}").is_err(), "{packing:?}");
        }
    }
}

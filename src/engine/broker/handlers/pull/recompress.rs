//! Converts LZ4 and ZSTD bodies to zlib for clients that know only zlib. Such a client would drop the
//! message and the rest of its pull, and commit an offset behind them.

use bytes::Bytes;

use rmq_protocol::frame::{Frame, MAX_FRAME_LEN, Response};
use rmq_protocol::message::compression::{Compression, DEFLATED_FLAGS, deflate};
use rmq_protocol::message::record::{Record, body_crc, peek_sys_flag};
use rmq_protocol::message::sys_flag::{COMPRESSED, COMPRESSION_MASK};
use rmq_protocol::request::availability::Release;
use rmq_protocol::request::responses::ResponseCode;
use rmq_protocol::version::Language;
use rmq_store::ReadResult;

/// The first Java client that reads the type of the compression. Clients in other languages report
/// versions that say nothing about it.
const KNOWS_ALL_TYPES: Release = Release::new(4, 9, 4);
/// Space in a frame for the header of a response.
const HEADER_RESERVE: usize = 64 << 10;

/// Whether the client that has sent `pull` cannot decompress one of the `records`.
pub fn is_needed(pull: &Frame, records: &[Bytes]) -> bool {
    let knows_all = pull.language == Language::Java && Release(pull.version) >= KNOWS_ALL_TYPES;
    !knows_all && records.iter().any(|record| newer_type(record).is_some())
}

fn newer_type(record: &[u8]) -> Option<Compression> {
    let kind = Compression::of(peek_sys_flag(record)?).ok().flatten();
    kind.filter(|kind| *kind != Compression::Zlib)
}

/// Converts the records of `read`. That can take seconds.
pub fn to_zlib(read: &mut ReadResult) -> Result<(), Response> {
    let refusal = |cause: String| {
        let remark = format!("this client needs zlib, and {cause}; upgrade it to Java 4.9.4");
        Response::refuse(ResponseCode::SystemError, remark)
    };
    for bytes in &mut read.records {
        let Some(kind) = newer_type(bytes) else { continue };
        let converted = convert(bytes, kind)
            .map_err(|error| refusal(format!("a record cannot be converted: {error}")))?;
        read.total_bytes = read.total_bytes - bytes.len() + converted.len();
        if read.total_bytes > MAX_FRAME_LEN - HEADER_RESERVE {
            return Err(refusal("the converted messages do not fit into a response".to_owned()));
        }
        *bytes = converted.into();
    }
    Ok(())
}

fn convert(bytes: &[u8], kind: Compression) -> Result<Vec<u8>, Box<dyn std::error::Error>> {
    let record = Record::decode(bytes)?;
    let plain_flag = record.sys_flag & !(COMPRESSED | COMPRESSION_MASK);
    let (body, sys_flag) = match kind.inflate(record.body) {
        Ok(plain) => (deflate(&plain), plain_flag | DEFLATED_FLAGS),
        // The application can reject the message, which keeps it and lets the later ones through.
        Err(error) => {
            tracing::warn!(%error, topic = record.topic, at = %record.physical_offset,
                "a consumer gets a body as it is stored");
            (record.body.to_vec(), plain_flag)
        }
    };

    let mut converted = Vec::new();
    Record { body_crc: body_crc(&body), body: &body, sys_flag, ..record }
        .encode_in_any_format(&mut converted)?;
    Ok(converted)
}

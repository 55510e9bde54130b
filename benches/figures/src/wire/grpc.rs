//! Reads and writes Protocol Buffers by field number, and the length prefixes of gRPC.

use bytes::{Bytes, BytesMut};
use h2::RecvStream;

use super::frame::length;

/// Values of `Status.code`.
pub const OK: u64 = 20000;
pub const MESSAGE_NOT_FOUND: u64 = 40401;
/// Bytes in front of each message of a call: the compression flag and the length.
pub const PREFIX_LEN: usize = 5;
/// Flow-control window of HTTP/2 in bytes, as in the Java SDK.
pub const WINDOW: u32 = 1 << 20;

/// An encoded message. Field numbers must be below 16.
#[derive(Default)]
pub struct Proto(pub Vec<u8>);

impl Proto {
    pub fn new() -> Self {
        Self(Vec::with_capacity(64))
    }

    pub fn number(mut self, field: u8, value: u64) -> Self {
        self.0.push(field << 3);
        put_varint(&mut self.0, value);
        self
    }

    /// Appends a string, bytes or a nested message.
    pub fn bytes(mut self, field: u8, value: impl AsRef<[u8]>) -> Self {
        self.0.push(field << 3 | 2);
        put_varint(&mut self.0, value.as_ref().len() as u64);
        self.0.extend_from_slice(value.as_ref());
        self
    }

    /// Returns the message with its gRPC prefix.
    pub fn framed(&self) -> Bytes {
        [&[0], &(self.0.len() as u32).to_be_bytes()[..], &self.0].concat().into()
    }
}

impl AsRef<[u8]> for Proto {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

pub fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

pub fn take_varint(input: &mut &[u8]) -> Option<u64> {
    let (bytes, rest) = input.split_at(input.iter().position(|byte| *byte < 0x80)? + 1);
    *input = rest;
    Some(bytes.iter().rev().fold(0, |value, byte| value << 7 | u64::from(byte & 0x7f)))
}

/// Returns every value of `field`. A number is returned as its varint.
pub fn values(mut message: &[u8], field: u64) -> impl Iterator<Item = &[u8]> {
    let fields = std::iter::from_fn(move || {
        let key = take_varint(&mut message)?;
        let len = match key & 7 {
            0 => message.iter().position(|byte| *byte < 0x80)? + 1,
            2 => take_varint(&mut message)? as usize,
            _ => return None,
        };
        Some((key >> 3, message.split_off(..len)?))
    });
    fields.filter(move |(number, _)| *number == field).map(|(_, value)| value)
}

/// Follows a path of field numbers into nested messages. A missing field is empty.
pub fn nested<'a>(message: &'a [u8], path: &[u64]) -> &'a [u8] {
    path.iter().fold(message, |message, field| values(message, *field).next().unwrap_or_default())
}

/// Splits the body of a call into its messages.
pub fn messages(mut body: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let len = length(&body.split_off(..PREFIX_LEN)?[1..])?;
        body.split_off(..len)
    })
}

/// Reads a body to its end.
pub async fn read_body(stream: &mut RecvStream) -> Result<Bytes, h2::Error> {
    let mut body = Bytes::new();
    while let Some(chunk) = stream.data().await {
        let chunk = chunk?;
        stream.flow_control().release_capacity(chunk.len())?;
        if body.is_empty() {
            body = chunk;
        } else if !chunk.is_empty() {
            let mut joined = BytesMut::from(body);
            joined.extend_from_slice(&chunk);
            body = joined.freeze();
        }
    }
    Ok(body)
}

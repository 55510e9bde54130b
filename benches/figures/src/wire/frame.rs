//! Reads and writes frames of the remoting protocol with JSON headers.

use std::fmt::Arguments;
use std::io::Write;

pub const PULL: i64 = 11;
pub const CREATE_TOPIC: i64 = 17;
pub const MAX_OFFSET: i64 = 30;
pub const END_TRANSACTION: i64 = 37;
pub const CREATE_GROUP: i64 = 200;
pub const SEND: i64 = 310;
pub const SEND_BATCH: i64 = 320;
pub const SUCCESS: i64 = 0;
pub const BUSY: i64 = 2;
pub const NO_NEW_MESSAGE: i64 = 19;

pub struct Frame<'a> {
    pub header: &'a [u8],
    pub body: &'a [u8],
}

impl<'a> Frame<'a> {
    /// Removes the first frame from `input`, if that frame is complete.
    pub fn take(input: &mut &'a [u8]) -> Option<Self> {
        let (frame, rest) = input.split_at_checked(4 + length(input)?)?;
        let header_len = length(frame.get(4..)?)?;
        let (header, body) = frame[8..].split_at_checked(header_len)?;
        *input = rest;
        Some(Self { header, body })
    }

    /// Returns the number after `key` in the header, such as `"code":`. The number can be in quotes.
    pub fn number(&self, key: &str) -> Option<i64> {
        let key = key.as_bytes();
        let at = self.header.windows(key.len()).position(|w| w[1] == key[1] && w == key)?;
        let value = &self.header[at + key.len()..];
        let value = value.strip_prefix(b"\"").unwrap_or(value);
        let digits = value.iter().take_while(|byte| byte.is_ascii_digit());
        digits.fold(None, |sum, digit| Some(sum.unwrap_or(0) * 10 + i64::from(digit - b'0')))
    }

    pub fn code(&self) -> i64 {
        self.number("\"code\":").unwrap_or(-1)
    }

    pub fn opaque(&self) -> i64 {
        self.number("\"opaque\":").unwrap_or(-1)
    }
}

/// Reads the big-endian length in the first four bytes.
pub fn length(bytes: &[u8]) -> Option<usize> {
    Some(u32::from_be_bytes(*bytes.first_chunk()?) as usize)
}

/// Appends a request. `fields` are the members of `extFields`.
pub fn put_request(out: &mut Vec<u8>, code: i64, opaque: i64, fields: Arguments, body: &[u8]) {
    put_head(out, (code, 0, opaque), fields, body.len());
    out.extend_from_slice(body);
}

/// Appends a request that gets no answer.
pub fn put_oneway(out: &mut Vec<u8>, code: i64, fields: Arguments) {
    put_head(out, (code, 2, 0), fields, 0);
}

/// Appends an answer without its body, which the caller sends next.
pub fn put_answer(out: &mut Vec<u8>, code: i64, opaque: i64, fields: Arguments, body_len: usize) {
    put_head(out, (code, 1, opaque), fields, body_len);
}

fn put_head(out: &mut Vec<u8>, ids: (i64, u8, i64), fields: Arguments, body_len: usize) {
    let (start, (code, flag, opaque)) = (out.len(), ids);
    out.extend_from_slice(&[0; 8]);
    write!(
        out,
        "{{\"code\":{code},\"flag\":{flag},\"language\":\"JAVA\",\"opaque\":{opaque},\
         \"serializeTypeCurrentRPC\":\"JSON\",\"version\":401,\"extFields\":{{{fields}}}}}"
    )
    .expect("a write to memory");
    let header_len = out.len() - start - 8;
    out[start..][..4].copy_from_slice(&((4 + header_len + body_len) as u32).to_be_bytes());
    out[start + 4..][..4].copy_from_slice(&(header_len as u32).to_be_bytes());
}

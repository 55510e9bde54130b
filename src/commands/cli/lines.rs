//! Reads input with one message a line, as editors and shells of all systems write it.
//!
//! The input is [decoded](Decoded), and CR counts as the end of a line if the input has no LF.

use std::io::{self, BufRead, Read};

use crate::encoding::{Decoded, TextEncoding};
use rmq_util::text::INPUT_LOG;

/// Most bytes in a line or in a field. A body of the largest size fits in hexadecimal digits.
pub const MAX_LINE_LEN: usize = 16 << 20;

const ZERO_BYTE: &str = "the input has a zero byte; if it is UTF-16 without a byte order mark, add \
                         --encoding utf-16le or utf-16be";

/// Input whose lines end in LF or CRLF.
pub struct Lines<R> {
    input: Decoded<R>,
    is_text: bool,
    /// `None` before the first read, which can block.
    ends_with_cr: Option<bool>,
    /// Converted bytes, and how many of them were consumed.
    chunk: Vec<u8>,
    consumed: usize,
}

impl<R: Read> Lines<R> {
    /// Without `encoding`, the lines can have any bytes; see [`Decoded::new`].
    pub fn new(input: R, encoding: Option<TextEncoding>) -> Self {
        let input = Decoded::new(input, encoding);
        Self {
            input,
            is_text: encoding.is_some(),
            ends_with_cr: None,
            chunk: Vec::new(),
            consumed: 0,
        }
    }

    /// Converts the next bytes of the input.
    fn convert(&mut self) -> io::Result<()> {
        let bytes = self.input.fill_buf()?;

        // ASCII in UTF-16 is valid UTF-8, and would be read with its zero bytes.
        if self.ends_with_cr.is_none() && has_zero_in_first_line(bytes) {
            if self.is_text {
                return Err(io::Error::new(io::ErrorKind::InvalidData, ZERO_BYTE));
            }
            tracing::warn!(target: INPUT_LOG, line = 1, "{ZERO_BYTE}");
        }

        // CR is the line end if the first chunk is text that has CR before its end, and no LF.
        let ends_with_cr = *self.ends_with_cr.get_or_insert_with(|| {
            let is_text = |byte: &u8| !byte.is_ascii_control() || matches!(byte, b'\r' | b'\t');
            let inner = bytes.split_last().map_or(&[][..], |(_, inner)| inner);
            inner.contains(&b'\r') && bytes.iter().all(is_text)
        });

        bytes.clone_into(&mut self.chunk);
        if ends_with_cr {
            self.chunk.iter_mut().filter(|byte| **byte == b'\r').for_each(|byte| *byte = b'\n');
        }
        self.consumed = 0;
        self.input.consume(self.chunk.len());
        Ok(())
    }
}

/// Whether the first line has a zero byte. In UTF-16LE, its end includes the byte after LF.
fn has_zero_in_first_line(bytes: &[u8]) -> bool {
    let len = memchr::memchr(b'\n', bytes).map_or(bytes.len(), |at| at + 2);
    bytes.iter().take(len).any(|byte| *byte == 0)
}

impl<R: Read> Read for Lines<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let len = self.fill_buf()?.read(buffer)?;
        self.consume(len);
        Ok(len)
    }
}

impl<R: Read> BufRead for Lines<R> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.consumed == self.chunk.len() {
            self.convert()?;
        }
        Ok(&self.chunk[self.consumed..])
    }

    fn consume(&mut self, len: usize) {
        self.consumed += len;
    }
}

/// Reads the bytes before `end`. Also returns whether `end` was found; without it, all remaining
/// bytes are returned. Fails after [`MAX_LINE_LEN`] bytes.
pub fn read_until(input: &mut impl BufRead, end: &[u8]) -> io::Result<(Vec<u8>, bool)> {
    let Some(&last) = end.last() else { return Ok((Vec::new(), true)) };
    let mut input = input.take((MAX_LINE_LEN + end.len()) as u64);
    let mut bytes = Vec::new();
    while input.read_until(last, &mut bytes)? > 0 {
        if bytes.ends_with(end) {
            bytes.truncate(bytes.len() - end.len());
            return Ok((bytes, true));
        }
    }
    if bytes.len() > MAX_LINE_LEN {
        let problem = format!("it is longer than the limit of {} MiB", MAX_LINE_LEN >> 20);
        return Err(io::Error::new(io::ErrorKind::InvalidData, problem));
    }
    Ok((bytes, false))
}

/// Whether `line` begins or ends a code block of Markdown.
pub fn is_fence(line: &[u8]) -> bool {
    line.trim_ascii().starts_with(b"```")
}

/// Removes the CR of a line that ended in CRLF.
pub fn drop_cr(line: &mut Vec<u8>) {
    while line.pop_if(|byte| *byte == b'\r').is_some() {}
}

/// Skips lines that contain only bytes of `blank`, and adds their number to `line`.
pub fn skip_empty(input: &mut impl BufRead, blank: &[u8], line: &mut u64) -> io::Result<()> {
    loop {
        let bytes = input.fill_buf()?;
        let len = bytes.iter().take_while(|byte| blank.contains(byte)).count();
        match &bytes[len..] {
            [b'\n', ..] => *line += 1,
            // The LF is in the next chunk.
            [] if bytes == b"\r" => {
                input.consume(1);
                continue;
            }
            _ => return Ok(()),
        }
        input.consume(len + 1);
    }
}

/// Returns the first line of `input`, which is text.
pub fn first_line_of(input: impl Read) -> io::Result<String> {
    let (mut line, _) = read_until(&mut Lines::new(input, Some(TextEncoding::default())), b"\n")?;
    drop_cr(&mut line);
    String::from_utf8(line).map_err(io::Error::other)
}

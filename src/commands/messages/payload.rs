//! Sources of the messages that `rmq produce` sends: the command line, a file, or standard input.

use std::io::{BufRead, BufReader, IsTerminal, Read};

use super::message_format::{MessageFormat, ReadError, Record};
use rmq_cli::encoding::{Decoded, TextEncoding, copy_lines};
use rmq_cli::error::{CommandError, CommandResult};
use rmq_cli::lines::{Lines, drop_cr, read_until};
use rmq_client::produce::outgoing::MAX_BODY_LEN;

/// A source of messages.
pub enum Payload {
    /// The same text in each message, with `%i` replaced by the number of the message.
    Text {
        /// The text.
        body: String,
        /// Length of the body in bytes, to which the text is cut or filled up.
        size: Option<usize>,
        /// Number of messages.
        count: u64,
    },
    /// Messages that are read from an input.
    Records {
        /// The input.
        input: Box<dyn BufRead + Send>,
        /// Format of the messages. Without a format, each line is a body.
        format: Option<MessageFormat>,
        /// Name of the input for error messages.
        name: String,
    },
    /// A single body; `None` after it has been returned.
    Whole(Option<Vec<u8>>),
}

impl Payload {
    /// Reads all of `input`, which errors call `name`, as one body. With `encoding`, the body is
    /// converted to UTF-8.
    pub(super) fn whole(
        input: impl Read,
        encoding: Option<TextEncoding>,
        name: &str,
    ) -> CommandResult<Self> {
        let failed = |error| CommandError::io(format!("reading {name}"), &error);
        let limit = MAX_BODY_LEN as u64 + 1;
        let mut body = Vec::new();
        if encoding.is_some() {
            copy_lines(Decoded::new(input, encoding).take(limit), &mut body).map_err(failed)?;
        } else {
            input.take(limit).read_to_end(&mut body).map_err(failed)?;
        }
        if body.len() > MAX_BODY_LEN {
            let limit = MAX_BODY_LEN >> 20;
            return Err(CommandError::failed(format!(
                "{name} is larger than the limit of {limit} MiB"
            )));
        }
        Ok(Self::Whole(Some(body)))
    }

    /// Reads messages from `input`, which errors call `name`. With `encoding`, all fields are
    /// converted to UTF-8.
    pub fn records(
        input: impl Read + Send + 'static,
        format: Option<MessageFormat>,
        encoding: Option<TextEncoding>,
        name: String,
    ) -> Self {
        let input = decoded_input(input, format.as_ref(), encoding);
        Self::Records { input, format, name }
    }

    /// Whether standard input is a terminal.
    pub fn stdin_is_terminal() -> bool {
        std::io::stdin().is_terminal()
    }

    /// Returns the number of messages, if it is known.
    pub fn total(&self) -> Option<u64> {
        match self {
            Self::Text { count, .. } => Some(*count),
            Self::Records { .. } => None,
            Self::Whole(_) => Some(1),
        }
    }

    /// Returns the next message, or `None` after the last one. `number` is the number of the
    /// message, counted from 1.
    pub fn next(&mut self, number: u64) -> CommandResult<Option<Record>> {
        self.next_at(number, &mut { number })
    }

    /// Like [`Payload::next`]. `line` is the next line of the input, counted from 1.
    pub(crate) fn next_at(&mut self, number: u64, line: &mut u64) -> CommandResult<Option<Record>> {
        let body = match self {
            Self::Text { count, .. } if number > *count => return Ok(None),
            Self::Text { size: Some(size), .. } if *size > MAX_BODY_LEN => {
                return Err(CommandError::failed(format!("--size {size} is too large"))
                    .because(too_long(*size)));
            }
            Self::Text { body, size, .. } => filled(numbered(body, number).into_bytes(), *size),
            Self::Whole(body) => match body.take() {
                Some(body) => body,
                None => return Ok(None),
            },
            Self::Records { input, format, name } => {
                let mut after = *line;
                let read = match format {
                    Some(format) => format.read_counting(input, &mut after),
                    None => whole_line(input, &mut after).map_err(ReadError::from),
                };
                *line = after;

                let problem = match read {
                    Ok(Some(record)) if record.body.len() > MAX_BODY_LEN => {
                        // The counter is already at the line after the message.
                        after -= 1;
                        too_long(record.body.len())
                    }
                    Ok(record) => return Ok(record),
                    Err(error) => error.to_string(),
                };
                let headline = format!("cannot read message {number} from {name}");
                return Err(
                    CommandError::failed(headline).because(format!("line {after}: {problem}"))
                );
            }
        };
        Ok(Some(Record { body, ..Record::default() }))
    }
}

/// The bytes of `input` in which the fields of `format` are found.
pub(crate) fn decoded_input<'i>(
    input: impl Read + Send + 'i,
    format: Option<&MessageFormat>,
    encoding: Option<TextEncoding>,
) -> Box<dyn BufRead + Send + 'i> {
    if format.is_none_or(MessageFormat::is_one_line) {
        Box::new(Lines::new(input, encoding))
    } else if encoding.is_some() {
        Box::new(Decoded::new(input, encoding))
    } else {
        Box::new(BufReader::new(input))
    }
}

fn too_long(len: usize) -> String {
    format!("the body has {len} bytes, and the limit is {} MiB", MAX_BODY_LEN >> 20)
}

/// Reads the next line as a body. Skips empty lines, because a message cannot be empty.
fn whole_line(input: &mut impl BufRead, line: &mut u64) -> std::io::Result<Option<Record>> {
    loop {
        let (mut body, has_end) = read_until(input, b"\n")?;
        *line += 1;
        drop_cr(&mut body);
        if !body.is_empty() {
            return Ok(Some(Record { body, ..Record::default() }));
        }
        if !has_end {
            return Ok(None);
        }
    }
}

/// Replaces `%i` in `text` by `number`, and `%%` by a per cent sign.
pub fn numbered(text: &str, number: u64) -> String {
    let mut result = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find('%') {
        let (before, from) = rest.split_at(at);
        result.push_str(before);
        rest = if let Some(after) = from.strip_prefix("%i") {
            result.push_str(&number.to_string());
            after
        } else {
            result.push('%');
            from.strip_prefix("%%").unwrap_or(&from[1..])
        };
    }
    result.push_str(rest);
    result
}

/// Cuts `body` to `size` bytes, or fills it up with letters.
fn filled(mut body: Vec<u8>, size: Option<usize>) -> Vec<u8> {
    if let Some(size) = size {
        const LETTERS: &[u8] = b"abcdefghijklmnopqrstuvwxyz";
        body.extend(LETTERS.repeat(size.saturating_sub(body.len()).div_ceil(LETTERS.len())));
        body.truncate(size);
    }
    body
}

#[cfg(test)]
mod tests {
    use super::{Payload, filled, numbered};

    #[test]
    fn numbers_replace_their_mark() {
        assert_eq!(numbered("a %i, %%i and %x 100%", 7), "a 7, %i and %x 100%");
    }

    #[test]
    fn bodies_are_cut_and_filled() {
        assert_eq!(filled(b"hello".to_vec(), Some(8)), b"helloabc");
        assert_eq!(filled(b"hello".to_vec(), Some(2)), b"he");
        assert_eq!(filled(b"hello".to_vec(), None), b"hello");
    }

    /// Returns tag and body of each message, or the error.
    fn read(input: &[u8], format: Option<&str>) -> Result<Vec<(String, Vec<u8>)>, String> {
        let format = format.map(|format| format.parse().expect("a format"));
        let mut payload =
            Payload::records(std::io::Cursor::new(input.to_vec()), format, None, "x".into());
        let mut messages = Vec::new();
        let mut line = 1;
        while let Some(record) = payload.next_at(1, &mut line).map_err(|e| e.to_string())? {
            messages.push((record.tag.unwrap_or_default(), record.body));
        }
        Ok(messages)
    }

    #[test]
    fn encodings_and_line_ends_are_no_part_of_a_field() {
        for (format, text, tag) in [
            (None, "订单\n\ntwo\n", ""),
            (Some("%v,%g"), "订单, A \n \t\ntwo,A", "A"),
            (Some("%g,%v"), "\nA,订单\n\nA,two\n\n", "A"),
            (Some("[%g] [%v]"), "[A] [订单]\n[A] [two]", "A"),
        ] {
            let expected = ["订单", "two"].map(|body| (tag.to_owned(), body.into())).to_vec();
            for (bom, end) in [("", "\n"), ("\u{feff}", "\r\n"), ("", "\r\n"), ("\u{feff}", "\r")] {
                let text = format!("{bom}{}", text.replace('\n', end));
                let utf16 =
                    |order: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(order).collect();
                let mut files = vec![text.clone().into_bytes()];
                if !bom.is_empty() {
                    files.extend([utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)]);
                }
                for bytes in files {
                    assert_eq!(read(&bytes, format), Ok(expected.clone()), "{text:?}");
                }
            }
        }
    }

    #[test]
    fn bodies_keep_their_bytes() {
        let gbk = b"\xb6\xa9\xb5\xa5";
        assert_eq!(
            read(&["订单,".as_bytes(), gbk].concat(), Some("%g,%v")),
            Ok(vec![("订单".into(), gbk.to_vec())])
        );
        assert_eq!(read(b"a\r\0\xff\n", None), Ok(vec![(String::new(), b"a\r\0\xff".to_vec())]));
        assert_eq!(read(b"a\r\nb|T\n", Some("%v|%g")), Ok(vec![("T".into(), b"a\r\nb".to_vec())]));
        assert_eq!(
            read(b"\xff\xfe\r\0\n", Some("%v\\x00")),
            Ok(vec![(String::new(), b"\xff\xfe\r".to_vec())])
        );
    }

    #[test]
    fn errors_name_the_line() {
        let error = read(b"A,one\n\nwrong\nA,two\n", Some("%g,%v")).unwrap_err();
        assert!(error.ends_with("line 3: the line lacks `,`"), "{error}");
        let error = read(b"A,one\n\n\xb6\xa9,two\n", Some("%g,%v")).unwrap_err();
        assert!(error.contains("line 3: ") && error.contains("--encoding"), "{error}");
        assert!(
            read(b"\xff\xfe\0\0a\0\0\0", None).unwrap_err().contains("line 1: the input is UTF-32")
        );
        for (len, cause) in [(5 << 20, "the limit is 4 MiB"), (17 << 20, "the limit of 16 MiB")] {
            let error = read(&[b"one\n".to_vec(), vec![b'x'; len]].concat(), None).unwrap_err();
            assert!(error.contains("line 2: ") && error.ends_with(cause), "{error}");
        }
    }
}

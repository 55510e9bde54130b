//! Format strings for messages: `rmq consume -f` writes messages, and `rmq produce -f` reads them.
//!
//! Both use the same syntax, so `rmq consume A -f F | rmq produce B -f F` copies messages.

use std::io::{self, BufRead};

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;

use rmq_cli::encoding::NAME_THE_ENCODING;
use rmq_cli::lines::{MAX_LINE_LEN, read_until, skip_empty};
use rmq_cli::values::utc_time;
use rmq_util::clock::TimestampMs;
use rmq_util::text::INPUT_LOG;

/// Description of the format strings, for help texts.
pub const FORMAT_HELP: &str = "\
Format strings (-f) of produce and consume:
  %v  body         %t  topic        %g  tag         %k  keys, with spaces
  %m  message id   %b  broker       %q  queue id    %o  offset in the queue
  %p{NAME}  property                %h  user properties, as a JSON object
  %d  store time in ms, %d{iso} as text             %i  message number, from 1
  %v{hex}, %v{base64}  encoded body                 %%  percent sign
  \\n \\t \\\\ \\xHH  bytes

Each message ends with a newline, even if the format does not. When produce reads messages, each \
field ends at the text that follows it in the format, and %t %m %b %q %o %d %i are ignored.";

/// A field of a message in a format string.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Field {
    Body(BodyText),
    Topic,
    Tag,
    Keys,
    Property(String),
    Properties,
    MessageId,
    Broker,
    QueueId,
    QueueOffset,
    StoreTime { iso: bool },
    Number,
}

/// Encoding of a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BodyText {
    Plain,
    Hex,
    Base64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Literal(Vec<u8>),
    Field(Field),
}

/// A parsed format string.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MessageFormat {
    parts: Vec<Part>,
}

/// The values of a message that a format string can write.
pub struct Fields<'a> {
    /// The topic.
    pub topic: &'a str,
    /// The tag; empty if there is none.
    pub tag: &'a str,
    /// The keys, separated by blanks.
    pub keys: &'a str,
    /// The body.
    pub body: &'a [u8],
    /// The properties that the sender set, except tag and keys.
    pub properties: Vec<(&'a str, &'a str)>,
    /// The id that the producer assigned.
    pub message_id: &'a str,
    /// Name of the broker that stores the message.
    pub broker: &'a str,
    /// Id of the queue.
    pub queue_id: i32,
    /// Offset in the queue.
    pub queue_offset: i64,
    /// Time when the broker stored the message.
    pub stored: TimestampMs,
    /// Position of the message in the output, counted from 1.
    pub number: u64,
}

/// A message that was read with a format string.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    /// The body.
    pub body: Vec<u8>,
    /// The tag.
    pub tag: Option<String>,
    /// The keys, separated by blanks.
    pub keys: Option<String>,
    /// Other properties.
    pub properties: Vec<(String, String)>,
}

impl std::str::FromStr for MessageFormat {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut parts = Vec::new();
        let mut literal = Vec::new();
        let mut rest = text.chars();
        while let Some(c) = rest.next() {
            match c {
                '\\' => literal.push(escape(&mut rest)?),
                '%' if rest.as_str().starts_with('%') => {
                    rest.next();
                    literal.push(b'%');
                }
                '%' => {
                    if !literal.is_empty() {
                        parts.push(Part::Literal(std::mem::take(&mut literal)));
                    }
                    parts.push(Part::Field(field(&mut rest)?));
                }
                other => literal.extend_from_slice(other.encode_utf8(&mut [0; 4]).as_bytes()),
            }
        }

        if !literal.ends_with(b"\n") {
            literal.push(b'\n');
        }
        parts.push(Part::Literal(literal));
        Ok(Self { parts })
    }
}

impl MessageFormat {
    /// The body without a line end.
    pub(crate) fn bare_body() -> Self {
        Self { parts: vec![Part::Field(Field::Body(BodyText::Plain))] }
    }

    /// Appends `message` in this format to `out`.
    pub fn write(&self, message: &Fields<'_>, out: &mut Vec<u8>) {
        for part in &self.parts {
            match part {
                Part::Literal(bytes) => out.extend_from_slice(bytes),
                Part::Field(field) => write_field(field, message, out),
            }
        }
    }

    /// Returns an error if this format can only write messages, but not read them.
    pub fn check_readable(&self) -> Result<(), String> {
        let adjacent =
            self.parts.windows(2).any(|pair| matches!(pair, [Part::Field(_), Part::Field(_)]));
        if adjacent {
            return Err("two fields need a separator between them".to_owned());
        }
        if !self.parts.iter().any(|part| matches!(part, Part::Field(Field::Body(_)))) {
            return Err("the format must contain the body, %v".to_owned());
        }
        Ok(())
    }

    /// Whether this is the default format, which prints only the body and a line end.
    pub(crate) fn is_body(&self) -> bool {
        matches!(&self.parts[..], [Part::Field(Field::Body(BodyText::Plain)), Part::Literal(end)] if end == b"\n")
    }

    /// Whether each message is one line of text.
    pub(crate) fn is_one_line(&self) -> bool {
        let literals = self.parts.iter().flat_map(|part| match part {
            Part::Literal(bytes) => &bytes[..],
            Part::Field(_) => &[],
        });
        literals.filter(|byte| byte.is_ascii_control() && **byte != b'\t').count() == 1
    }

    /// Whether the format has a field that must be text: the tag, the keys or a property.
    pub(crate) fn has_text(&self) -> bool {
        self.parts.iter().any(|part| {
            matches!(
                part,
                Part::Field(Field::Tag | Field::Keys | Field::Property(_) | Field::Properties)
            )
        })
    }

    /// Reads the next message. Returns `None` at the end of `input`.
    pub fn read(&self, input: &mut impl BufRead) -> Result<Option<Record>, ReadError> {
        self.read_counting(input, &mut 1)
    }

    /// Like [`MessageFormat::read`]. Advances `line` to the next message or, after an error, to the
    /// invalid message.
    pub(crate) fn read_counting(
        &self,
        input: &mut impl BufRead,
        line: &mut u64,
    ) -> Result<Option<Record>, ReadError> {
        let is_one_line = self.is_one_line();
        if is_one_line {
            // Without other fields, spaces are a body.
            let blank: &[u8] = if self.parts.len() > 2 { b"\r \t" } else { b"\r" };
            skip_empty(input, blank, line)?;
        }

        // A field is read when the literal after it is reached, because that literal ends its value.
        let mut record = Record::default();
        let mut line_ends = 0;
        let mut waiting: Option<&Field> = None;
        for (at, part) in self.parts.iter().enumerate() {
            let literal = match part {
                Part::Field(field) => {
                    waiting = Some(field);
                    continue;
                }
                Part::Literal(literal) => literal,
            };

            let last = at + 1 == self.parts.len();
            let (bytes, found) = if last && is_one_line {
                rest_of_line(input, literal)?
            } else {
                read_until(input, literal)?
            };

            // The input has ended before the first literal, without any byte of a further message.
            if !found && at <= 1 && bytes.is_empty() {
                return Ok(None);
            }
            if is_one_line && bytes.contains(&b'\n') {
                let problem = format!(
                    "the line lacks `{}`",
                    String::from_utf8_lossy(literal).trim_end_matches('\n')
                );
                if !found || waiting != Some(&Field::Body(BodyText::Plain)) {
                    return Err(ReadError::Field(problem));
                }
                tracing::warn!(target: INPUT_LOG, line, "{problem}, so the body continues in the next line");
            }
            if !found && !last {
                return Err(ReadError::Truncated);
            }

            line_ends += bytes.iter().chain(literal).filter(|byte| **byte == b'\n').count() as u64;
            match waiting.take() {
                Some(field) => take_field(field, bytes, &mut record)?,
                None if bytes.is_empty() => {}
                None => return Err(ReadError::NoMatch),
            }
        }
        *line += line_ends;
        Ok(Some(record))
    }
}

/// Like [`read_until`] for an `end` with LF. Instead of the LF, the input can have CRLF, or end.
fn rest_of_line(input: &mut impl BufRead, end: &[u8]) -> io::Result<(Vec<u8>, bool)> {
    let end = end.strip_suffix(b"\n").unwrap_or(end);
    let mut bytes = Vec::new();
    loop {
        let (line, has_end) = read_until(input, b"\n")?;
        bytes.extend(line);
        let len = bytes.len() - bytes.iter().rev().take_while(|byte| **byte == b'\r').count();
        if bytes[..len].ends_with(end) {
            bytes.truncate(len - end.len());
            return Ok((bytes, has_end || len > 0));
        }
        if has_end {
            bytes.push(b'\n');
        }
        if !has_end || bytes.len() > MAX_LINE_LEN {
            return Ok((bytes, false));
        }
    }
}

/// Error while reading messages with a format string.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// Reading failed.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The input ends inside a message.
    #[error("the input ends inside a message")]
    Truncated,
    /// The input contains text where the format has none.
    #[error("the input does not match the format")]
    NoMatch,
    /// A field that must be text has other bytes.
    #[error("the text of a tag, key or property is not UTF-8; {NAME_THE_ENCODING}")]
    NotUtf8,
    /// The value of a field is invalid.
    #[error("{0}")]
    Field(String),
}

fn escape(rest: &mut std::str::Chars<'_>) -> Result<u8, String> {
    match rest.next() {
        Some('n') => Ok(b'\n'),
        Some('t') => Ok(b'\t'),
        Some('r') => Ok(b'\r'),
        Some('\\') => Ok(b'\\'),
        Some('x') => {
            let digits: String = rest.by_ref().take(2).collect();
            let byte = if digits.len() == 2 { u8::from_str_radix(&digits, 16).ok() } else { None };
            byte.ok_or_else(|| {
                format!("invalid escape `\\x{digits}`, expected \\x and two hex digits")
            })
        }
        other => Err(format!("unknown escape `\\{}`", other.map(String::from).unwrap_or_default())),
    }
}

/// Parses the letter after a `%` and its option in braces, and advances `rest` past them.
fn field(rest: &mut std::str::Chars<'_>) -> Result<Field, String> {
    let letter =
        rest.next().ok_or("the format ends with a single %; write %% for a percent sign")?;
    let option = match rest.as_str().strip_prefix('{') {
        None => None,
        Some(inner) => {
            let end = inner.find('}').ok_or_else(|| format!("%{letter}{{ has no closing brace"))?;
            *rest = inner[end + 1..].chars();
            Some(&inner[..end])
        }
    };

    let field = match (letter, option) {
        ('v', None) => Field::Body(BodyText::Plain),
        ('v', Some("hex")) => Field::Body(BodyText::Hex),
        ('v', Some("base64")) => Field::Body(BodyText::Base64),
        ('d', None) => Field::StoreTime { iso: false },
        ('d', Some("iso")) => Field::StoreTime { iso: true },
        ('p', Some(name)) if !name.is_empty() => Field::Property(name.to_owned()),
        ('p', _) => return Err("%p needs a name: %p{NAME}".to_owned()),
        (_, Some(option)) => return Err(format!("%{letter} has no option {{{option}}}")),
        ('t', None) => Field::Topic,
        ('g', None) => Field::Tag,
        ('k', None) => Field::Keys,
        ('h', None) => Field::Properties,
        ('m', None) => Field::MessageId,
        ('b', None) => Field::Broker,
        ('q', None) => Field::QueueId,
        ('o', None) => Field::QueueOffset,
        ('i', None) => Field::Number,
        (other, None) => return Err(format!("unknown field `%{other}`")),
    };
    Ok(field)
}

fn write_field(field: &Field, message: &Fields<'_>, out: &mut Vec<u8>) {
    let mut text = |text: &str| out.extend_from_slice(text.as_bytes());
    match field {
        Field::Body(BodyText::Plain) => out.extend_from_slice(message.body),
        Field::Body(BodyText::Hex) => text(&hex::encode(message.body)),
        Field::Body(BodyText::Base64) => text(&BASE64.encode(message.body)),
        Field::Topic => text(message.topic),
        Field::Tag => text(message.tag),
        Field::Keys => text(message.keys),
        Field::Property(name) => {
            let found = message.properties.iter().find(|(n, _)| n == name);
            text(found.map_or("", |(_, value)| value));
        }
        Field::Properties => {
            let map: serde_json::Map<String, serde_json::Value> =
                message.properties.iter().map(|(n, v)| ((*n).to_owned(), (*v).into())).collect();
            text(&serde_json::Value::Object(map).to_string());
        }
        Field::MessageId => text(message.message_id),
        Field::Broker => text(message.broker),
        Field::QueueId => text(&message.queue_id.to_string()),
        Field::QueueOffset => text(&message.queue_offset.to_string()),
        Field::StoreTime { iso: false } => text(&message.stored.to_string()),
        Field::StoreTime { iso: true } => text(&utc_time(message.stored)),
        Field::Number => text(&message.number.to_string()),
    }
}

/// Stores `bytes`, the value that was read for `field`, in `record`. Ignores the fields that a
/// producer does not take from its input, such as the topic and the offset.
fn take_field(field: &Field, bytes: Vec<u8>, record: &mut Record) -> Result<(), ReadError> {
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).map_err(|_| ReadError::NotUtf8);
    match field {
        Field::Body(BodyText::Plain) => record.body = bytes,
        Field::Body(BodyText::Hex) => record.body = unhex(&bytes)?,
        Field::Body(BodyText::Base64) => {
            record.body = BASE64
                .decode(&bytes)
                .map_err(|e| ReadError::Field(format!("%v{{base64}} is not base64: {e}")))?;
        }
        // No subscription matches a tag with spaces around it.
        Field::Tag => record.tag = Some(text(bytes)?.trim().to_owned()).filter(|t| !t.is_empty()),
        Field::Keys => record.keys = Some(text(bytes)?).filter(|k| !k.is_empty()),
        Field::Property(name) => {
            let value = text(bytes)?;
            if !value.is_empty() {
                record.properties.push((name.clone(), value));
            }
        }
        Field::Properties => {
            let map: std::collections::BTreeMap<String, String> =
                serde_json::from_str(&text(bytes)?).map_err(|e| {
                    ReadError::Field(format!("%h is not a JSON object of strings: {e}"))
                })?;
            record.properties.extend(map);
        }
        Field::Topic
        | Field::MessageId
        | Field::Broker
        | Field::QueueId
        | Field::QueueOffset
        | Field::StoreTime { .. }
        | Field::Number => {}
    }
    Ok(())
}

fn unhex(digits: &[u8]) -> Result<Vec<u8>, ReadError> {
    hex::decode(digits).map_err(|_| ReadError::Field("%v{hex} is not hexadecimal".to_owned()))
}

#[cfg(test)]
mod tests {
    use super::{Fields, MessageFormat, Record};
    use rmq_util::clock::TimestampMs;

    fn format(text: &str) -> MessageFormat {
        text.parse().expect("a valid format")
    }

    fn sample(body: &[u8]) -> Fields<'_> {
        Fields {
            topic: "T",
            tag: "red",
            keys: "k1 k2",
            body,
            properties: vec![("a", "1"), ("b", "x y")],
            message_id: "0A",
            broker: "broker-a",
            queue_id: 3,
            queue_offset: 17,
            stored: TimestampMs(1_763_685_294_765),
            number: 5,
        }
    }

    fn written(text: &str, body: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        format(text).write(&sample(body), &mut out);
        out
    }

    #[test]
    fn writes_every_field() {
        let all =
            "%t|%g|%k|%v|%v{hex}|%v{base64}|%p{b}|%p{none}|%h|%m|%b|%q|%o|%d|%d{iso}|%i|%%\\t\\x41";
        let expected = "T|red|k1 k2|hi|6869|aGk=|x y||{\"a\":\"1\",\"b\":\"x y\"}|0A|broker-a|3|17|\
                        1763685294765|2025-11-21T00:34:54.765Z|5|%\tA\n";
        assert_eq!(String::from_utf8_lossy(&written(all, b"hi")), expected);
        assert_eq!(written("%v\\n", b"x"), b"x\n");
    }

    #[test]
    fn reads_what_it_wrote() {
        for text in [
            "%g %k|%v{hex} %h",
            "[%g]%h\\n%v{hex}\\n--\\n",
            "%i;%v{hex};%h;%g;%k",
            "%k|%v{base64}|%g|%h",
        ] {
            let body = [0, b'\n', 0xff, b'|'];
            let mut out = written(text, &body);
            out.extend(written(text, &body));
            let mut input = out.as_slice();
            for _ in 0..2 {
                let record = format(text).read(&mut input).expect("readable").expect("a message");
                assert_eq!(record.body, body, "{text}");
                assert_eq!(record.tag.as_deref(), Some("red"), "{text}");
                assert_eq!(record.properties.len(), 2, "{text}");
            }
            assert_eq!(format(text).read(&mut input).expect("the end"), None, "{text}");
        }
    }

    #[test]
    fn the_last_newline_may_be_missing() {
        let mut input = "a\nb".as_bytes();
        let format = format("%v");
        let mut bodies = Vec::new();
        while let Some(Record { body, .. }) = format.read(&mut input).expect("readable") {
            bodies.push(body);
        }
        assert_eq!(bodies, [b"a", b"b"]);
    }

    #[test]
    fn invalid_formats_and_invalid_input_are_errors() {
        for wrong in ["%", "%z", "%v{", "%v{x}", "%p", "%t{hex}", "\\q", "\\x4"] {
            assert!(wrong.parse::<MessageFormat>().is_err(), "{wrong}");
        }
        assert!(format("%k%v").check_readable().is_err());
        assert!(format("%k").check_readable().is_err());
        assert!(format("%k %v").check_readable().is_ok());
        for (text, input) in [
            ("%k %v", "nokey"),
            ("<%v>", "x<a>\n"),
            ("%v{hex}", "abc\n"),
            ("%v{base64}", "?\n"),
            ("%h %v", "{ b\n"),
        ] {
            assert!(format(text).read(&mut input.as_bytes()).is_err(), "{text}");
        }
    }
}

//! Reads messages from JSON lines or a JSON array, as `rmq consume` and `rmq dlq export` write them.

use std::collections::BTreeMap;
use std::io::BufRead;
use std::time::Duration;

use jaq_json::{Rc, Val};
use serde_json::Value;

use super::expression::json_value;
use crate::message_format::Record;
use crate::message_view::user_properties;
use rmq_cli::lines::{MAX_LINE_LEN, is_fence, read_until};
use rmq_protocol::message::properties::{property, property_values};
use rmq_protocol::message::received::ReceivedMessage;
use rmq_protocol::names::{BrokerName, MessageQueue, QueueId};

/// Keys in the output of `rmq consume` that describe the stored message and not its content.
pub(super) const METADATA_KEYS: [&str; 11] = [
    "topic",
    "queueOffset",
    "msgId",
    "offsetMsgId",
    "bodySize",
    "bornTimestamp",
    "storeTimestamp",
    "bornHost",
    "storeHost",
    "commitLogOffset",
    "reconsumeTimes",
];

/// Keys that describe the content of a message.
const CONTENT_KEYS: [&str; 7] =
    ["body", "bodyHex", "tag", "keys", "properties", "brokerName", "queueId"];

/// The properties beside those of timers that belong to one send or delivery of a message.
const OF_ONE_SEND: [&str; 8] = [
    "__STARTDELIVERTIME",
    "__transactionId__",
    "1ST_POP_TIME",
    property::PREPARED_QUEUE_OFFSET,
    property::TRANSACTION_CHECK_TIMES,
    property::CHECK_IMMUNITY_SECONDS,
    property::POP_RECEIPT,
    property::INNER_MULTI_DISPATCH,
];

/// A body that is JSON, as the value that an expression sees and as it is stored. The value alone would lose its
/// spaces, or the quotes of a string.
pub(super) struct ExactBody<'b> {
    value: Val,
    bytes: &'b [u8],
}

impl<'b> ExactBody<'b> {
    /// `document` is the input of an expression for the message with these `bytes`.
    pub(super) fn of(document: &Val, bytes: &'b [u8]) -> Option<Self> {
        Some(Self { value: field(document, "body")?.clone(), bytes })
    }

    /// Sets `bodyHex` in a `result` that is a message with this body, if `body` alone would be read as other bytes.
    pub(super) fn added_to(&self, mut result: Val) -> Val {
        let is_known = |key: &Val| {
            let mut names = CONTENT_KEYS.iter().chain(&METADATA_KEYS);
            names.any(|name| matches!(key, Val::TStr(key) if **key == name.as_bytes()))
        };
        if field(&result, "body") == Some(&self.value)
            && field(&result, "bodyHex").is_none_or(|digits| *digits == Val::Null)
            && let Val::Obj(fields) = &mut result
            && fields.keys().all(is_known)
            && body_of(&self.value) != self.bytes
        {
            Rc::make_mut(fields)
                .insert("bodyHex".to_owned().into(), hex::encode(self.bytes).into());
        }
        result
    }
}

pub(super) fn field<'v>(object: &'v Val, name: &str) -> Option<&'v Val> {
    let Val::Obj(fields) = object else { return None };
    fields.get(&Val::from(name.to_owned()))
}

/// The bytes that the value of `body` stands for.
pub(super) fn body_of(value: &Val) -> Vec<u8> {
    match value {
        Val::Null => Vec::new(),
        Val::TStr(text) => text.to_vec(),
        json => json.to_string().into_bytes(),
    }
}

/// A message of the input, with the queue from which it was read.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Incoming {
    pub(crate) record: Record,
    pub(crate) broker: Option<BrokerName>,
    pub(crate) queue: Option<QueueId>,
    /// Whether the input describes a stored message. `queue` is then not a choice of the user.
    pub(crate) is_exported: bool,
    /// Whether the body was given as hexadecimal digits, and is not encoded again.
    pub(crate) is_binary: bool,
    /// The flag of the application.
    pub(crate) flag: i32,
    /// The time between the first message of the input and this one, if it is not sent as soon as possible.
    pub(crate) after_first: Option<Duration>,
}

impl From<Record> for Incoming {
    fn from(record: Record) -> Self {
        Self { record, ..Self::default() }
    }
}

impl Incoming {
    /// A new message with the content of `original`, but without its delay and its transaction.
    pub(crate) fn copy_of(original: &ReceivedMessage, queue: &MessageQueue) -> Self {
        let is_copied = |name: &str| !name.starts_with("TIMER_") && !OF_ONE_SEND.contains(&name);
        let properties = user_properties(original).filter(|(name, _)| is_copied(name));
        let [tag, keys] = property_values(&original.properties, [property::TAGS, property::KEYS]);
        Self {
            record: Record {
                body: original.body.to_vec(),
                tag: tag.map(str::to_owned),
                keys: keys.map(str::to_owned),
                properties: properties
                    .map(|(name, value)| (name.to_owned(), value.to_owned()))
                    .collect(),
            },
            broker: Some(queue.broker_name.clone()),
            queue: Some(queue.queue_id),
            is_exported: true,
            flag: original.flag,
            ..Self::default()
        }
    }

    /// Sets the field `key`. Returns false if a message has no such field.
    pub(super) fn set(&mut self, key: &str, value: Value) -> Result<bool, String> {
        let wrong = |expected: &str| format!("`{key}` must be {expected}");
        let filled = |text: String| Some(text.trim().to_owned()).filter(|text| !text.is_empty());
        match (key, value) {
            ("body" | "bodyHex" | "tag" | "keys" | "properties", Value::Null) => {}
            ("brokerName" | "queueId", Value::Null) => {}
            ("body", value) => self.record.body = text_of(value).into_bytes(),
            ("bodyHex", value) => {
                let body = value.as_str().and_then(|digits| hex::decode(digits).ok());
                self.record.body = body.ok_or_else(|| wrong("hexadecimal digits"))?;
                self.is_binary = true;
            }
            ("tag", value) => self.record.tag = filled(text_of(value)),
            ("keys", Value::Array(keys)) => {
                self.record.keys =
                    filled(keys.into_iter().map(text_of).collect::<Vec<_>>().join(" "));
            }
            ("keys", value) => self.record.keys = filled(text_of(value)),
            ("properties", Value::Object(properties)) => {
                let properties = properties.into_iter().filter(|(_, value)| !value.is_null());
                let mut texts: BTreeMap<String, String> = BTreeMap::new();
                texts.extend(properties.map(|(name, value)| (name, text_of(value))));
                // A timer message that was delivered is not delayed again.
                if texts.contains_key(property::TIMER_OUT_MS) {
                    texts.retain(|name, _| !name.starts_with("TIMER_"));
                }
                self.record.properties.extend(texts);
            }
            ("properties", _) => return Err(wrong("an object")),
            ("brokerName", value) => self.broker = Some(text_of(value).into()),
            ("queueId", value) => {
                let id = text_of(value).trim().parse().ok().filter(|id| *id >= 0);
                self.queue = Some(QueueId(id.ok_or_else(|| wrong("a number from 0"))?));
            }
            _ => return Ok(false),
        }
        Ok(true)
    }
}

fn text_of(value: Value) -> String {
    if let Value::String(text) = value { text } else { value.to_string() }
}

/// Reads one object at a time, also from an array.
#[derive(Default)]
pub(crate) struct Objects {
    is_in_array: bool,
    line_ends: u64,
}

impl Objects {
    /// Reads the next message. `line` is set to its first line.
    pub(crate) fn read(
        &mut self,
        input: &mut impl BufRead,
        line: &mut u64,
    ) -> Result<Option<Incoming>, String> {
        loop {
            *line = self.line_ends + 1;

            // Skip white space and the punctuation of an array, until an object begins.
            match (peek(input)?, self.is_in_array) {
                (None, false) => return Ok(None),
                (None, true) => return Err("the array is not closed".to_owned()),
                (Some(b'\n'), _) => self.line_ends += 1,
                (Some(b' ' | b'\t' | b'\r'), _) | (Some(b','), true) => {}
                (Some(b'['), false) | (Some(b']'), true) => self.is_in_array ^= true,
                (Some(b'{'), true) => return parse(&self.element(input, line)?).map(Some),
                (Some(_), true) => {
                    return Err("the array has a value that is no JSON object".to_owned());
                }
                (Some(_), false) => {
                    let (text, _) = read_until(input, b"\n").map_err(|error| error.to_string())?;
                    self.line_ends += 1;
                    // Skip the lines that begin or end a code block of Markdown.
                    if is_fence(&text) {
                        continue;
                    }
                    return parse(text.trim_ascii()).map(Some);
                }
            }
            input.consume(1);
        }
    }

    /// Reads up to the brace that closes an object. If reading fails, `line` is set to that place.
    fn element(&mut self, input: &mut impl BufRead, line: &mut u64) -> Result<Vec<u8>, String> {
        let mut text = Vec::new();
        let mut depth = 0;
        let mut is_in_string = false;
        let mut is_escaped = false;

        while let Some(byte) = peek(input).inspect_err(|_| *line = self.line_ends + 1)?
            && text.len() < MAX_LINE_LEN
        {
            input.consume(1);
            text.push(byte);
            match byte {
                _ if is_escaped => is_escaped = false,
                b'\\' => is_escaped = true,
                b'"' => is_in_string ^= true,
                b'\n' => self.line_ends += 1,
                b'{' if !is_in_string => depth += 1,
                b'}' if !is_in_string => depth -= 1,
                _ => {}
            }
            if depth == 0 {
                return Ok(text);
            }
        }
        Err(format!("the object is not closed, or is longer than {} MiB", MAX_LINE_LEN >> 20))
    }
}

fn peek(input: &mut impl BufRead) -> Result<Option<u8>, String> {
    Ok(input.fill_buf().map_err(|error| error.to_string())?.first().copied())
}

/// Parses one JSON object as a message. Ignores the [`METADATA_KEYS`], and fails for any other
/// unknown key and for an empty body.
fn parse(text: &[u8]) -> Result<Incoming, String> {
    const AS_BODY: &str = "--input lines sends each line as a body";
    let mut fields: serde_json::Map<String, Value> = serde_json::from_slice(text)
        .map_err(|error| format!("the line is no JSON object (column {})", error.column()))?;

    let has_json_body = fields.get("body").is_some_and(|body| !body.is_string() && !body.is_null());
    let has_both =
        ["body", "bodyHex"].iter().all(|key| fields.get(*key).is_some_and(|v| !v.is_null()));
    let digits = if has_both { fields.shift_remove("bodyHex") } else { None };
    let is_exported = fields.contains_key("queueOffset");
    let mut message = Incoming { is_exported, ..Incoming::default() };
    for (key, value) in fields {
        if !message.set(&key, value)? && !METADATA_KEYS.contains(&key.as_str()) {
            return Err(format!("a message has no key `{key}`; {AS_BODY}"));
        }
    }

    // `Value` rounds long numbers, so a JSON body is parsed again with all its digits.
    if (has_json_body || has_both)
        && let Some(body) = json_value(text).as_ref().and_then(|line| field(line, "body"))
    {
        // Another program may have changed `body` since `bodyHex` was added.
        let exact = digits.and_then(|digits| hex::decode(digits.as_str()?).ok());
        let exact = exact.filter(|bytes| json_value(bytes).as_ref() == Some(body));
        message.record.body = exact.unwrap_or_else(|| body_of(body));
    }

    if message.record.body.is_empty() {
        return Err(format!("the line has neither `body` nor `bodyHex`; {AS_BODY}"));
    }
    Ok(message)
}

#[cfg(test)]
mod tests {
    use super::{Objects, parse};

    #[test]
    fn an_array_is_read_object_by_object() {
        let mut input = &b"```json\n[{\"body\":\n\"}\\\"\"},\n{\"body\": {\"a\": [1]}}"[..];
        let mut objects = Objects::default();
        let mut line = 0;
        let mut next =
            || objects.read(&mut input, &mut line).map(|read| (line, read.unwrap().record.body));
        assert_eq!(next(), Ok((2, b"}\"".to_vec())));
        assert_eq!(next(), Ok((4, br#"{"a":[1]}"#.to_vec())));
        assert_eq!(next(), Err("the array is not closed".to_owned()));
    }

    #[test]
    fn bodies_can_be_text_json_or_bytes() {
        for (line, body) in [
            (r#"{"body":"a\nb","bodyHex":null}"#, &b"a\nb"[..]),
            (r#"{"body":null,"bodyHex":"00fF"}"#, b"\0\xff"),
            (r#"{"body":"a","bodyHex":"226122"}"#, br#""a""#),
            (r#"{"body":"changed","bodyHex":"226122"}"#, b"changed"),
            (
                r#"{"body":{"id":123456789012345678901,"x":1.10}}"#,
                br#"{"id":123456789012345678901,"x":1.10}"#,
            ),
        ] {
            assert_eq!(parse(line.as_bytes()).expect(line).record.body, body);
        }
    }

    #[test]
    fn a_delivered_timer_message_is_not_delayed_again() {
        let line = br#"{"body":"x","properties":{"TIMER_DELAY_MS":"5","TIMER_OUT_MS":"9","n":1}}"#;
        assert_eq!(parse(line).expect("a message").record.properties, [("n".into(), "1".into())]);
    }

    #[test]
    fn wrong_lines_name_their_fault() {
        for (line, fault) in [
            (r#"{"body":"x","tags":"A"}"#, "no key `tags`"),
            (r#"{"tag":"A"}"#, "neither `body`"),
            (r#"{"bodyHex":"abc"}"#, "hexadecimal"),
            (r#"{"body":"x","queueId":-1}"#, "from 0"),
            ("[1]", "no JSON object"),
        ] {
            let error = parse(line.as_bytes()).unwrap_err();
            assert!(error.contains(fault), "{error}");
        }
    }
}

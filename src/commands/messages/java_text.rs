//! Formats names, times and objects in the same way as Apache's Java programs.
//!
//! `mqadmin` calls these functions for each message, so they are in this optimised crate.

use std::fmt;

use serde::Serialize;

use rmq_cli::times;
use rmq_cli::values;
use rmq_protocol::bodies::json::fastjson::{Form, write};
use rmq_protocol::bodies::json::text::push_double;
use rmq_protocol::message::received::ReceivedMessage;
use rmq_protocol::names::QueueOffset;
use rmq_util::clock::TimestampMs;
use rmq_util::java_hash::sized_hash_map_order;

/// Returns the first `most` characters of `text`. mqadmin truncates texts that are too long for
/// their column (`UtilAll.frontStringAtLeast`).
pub fn front(text: &str, most: usize) -> &str {
    match text.char_indices().nth(most) {
        Some((end, _)) => &text[..end],
        None => text,
    }
}

/// Formats a time as `yyyy-MM-dd HH:mm:ss,SSS`, in local time.
pub fn time_ms(moment: TimestampMs) -> String {
    moment.local_text("%Y-%m-%d %H:%M:%S,%3f")
}

/// Formats a time as `yyyy-MM-dd HH:mm:ss`, in local time.
pub fn time(moment: TimestampMs) -> String {
    moment.local_text("%Y-%m-%d %H:%M:%S")
}

/// Formats a time as `yyyyMMddHHmmssSSS`, in local time.
pub fn time_digits(moment: TimestampMs) -> String {
    moment.local_text("%Y%m%d%H%M%S%3f")
}

/// Formats an object as `Name [key=value, key=value]`.
pub fn object(name: &str, fields: &[(&str, &dyn fmt::Display)]) -> String {
    let fields: Vec<String> = fields.iter().map(|(key, value)| format!("{key}={value}")).collect();
    format!("{name} [{}]", fields.join(", "))
}

/// Formats an object as `Name{key=value, key=value}`, which the classes of RocketMQ 5 prefer.
pub fn object_5(name: &str, fields: &[(&str, &dyn fmt::Display)]) -> String {
    let fields: Vec<String> = fields.iter().map(|(key, value)| format!("{key}={value}")).collect();
    format!("{name}{{{}}}", fields.join(", "))
}

/// Formats a list as `[a, b]`.
pub fn list(items: impl IntoIterator<Item: fmt::Display>) -> String {
    format!("[{}]", Vec::from_iter(items.into_iter().map(|item| item.to_string())).join(", "))
}

/// Initial size of a `HashMap`. The order of the entries depends on it.
pub const DEFAULT_BUCKETS: usize = 16;

/// Formats entries like Java's `HashMap.toString`.
pub fn map<'m>(entries: impl IntoIterator<Item = (&'m str, &'m str)>) -> String {
    sized_map(DEFAULT_BUCKETS, Vec::from_iter(entries))
}

fn sized_map(buckets: usize, entries: Vec<(&str, &str)>) -> String {
    let entries = sized_hash_map_order(buckets, entries, |(name, _)| name);
    let texts: Vec<String> =
        entries.iter().map(|(name, value)| format!("{name}={value}")).collect();
    format!("{{{}}}", texts.join(", "))
}

/// Formats a value, or its absence as `null`.
pub fn or_null(value: Option<impl fmt::Display>) -> String {
    value.map_or_else(|| "null".to_owned(), |value| value.to_string())
}

/// Formats a number like Java's `Double.toString`.
pub fn double(value: f64) -> String {
    let mut text = Vec::new();
    push_double(&mut text, value);
    String::from_utf8_lossy(&text).into_owned()
}

/// Prepares `value` for `{:.2}`. Java rounds the shortest decimal form half up, and Rust the exact value.
pub fn half_up(value: f64) -> f64 {
    value.next_up()
}

/// Formats JSON like fastjson 2, which RocketMQ 5 uses: every element has a line of its own.
pub fn pretty_json_5(value: &impl Serialize) -> String {
    let compact = write(value, Form::Compact).unwrap_or_default();
    let compact = String::from_utf8_lossy(&compact);
    let mut text = String::new();
    let mut depth = 0_usize;
    let mut in_string = false;
    let mut chars = compact.chars().peekable();
    let line_break = |depth| format!("\n{}", "\t".repeat(depth));

    while let Some(c) = chars.next() {
        if !in_string && matches!(c, '}' | ']') {
            depth = depth.saturating_sub(1);
            text.push_str(&line_break(depth));
        }
        text.push(c);
        match c {
            '"' => in_string = !in_string,
            '\\' => text.extend(chars.next()),
            _ if in_string => {}
            '{' | '[' if matches!(chars.peek(), Some('}' | ']')) => text.extend(chars.next()),
            '{' | '[' | ',' => {
                depth += usize::from(c != ',');
                text.push_str(&line_break(depth));
            }
            _ => {}
        }
    }
    text
}

/// Converts `id` to a file name. Replaces path separators, because the id comes from the network
/// and must not lead to another directory.
pub fn file_name(id: &str) -> String {
    let name: String =
        id.chars().map(|c| if matches!(c, '/' | '\\' | '\0') { '_' } else { c }).collect();
    if name.chars().all(|c| c == '.') { "_".repeat(name.len().max(1)) } else { name }
}

/// Parses a time: milliseconds since 1970, `yyyy-MM-dd#HH:mm:ss:SSS` in local time, or another form
/// that the commands of rmq take.
pub fn parse_time(text: &str) -> Option<TimestampMs> {
    milliseconds(text).or_else(|| values::time(text).ok())
}

/// Whether the time zone of this process decides what [`parse_time`] returns.
pub fn is_local_time(text: &str) -> bool {
    milliseconds(text).is_none() && times::lacks_zone(text)
}

fn milliseconds(text: &str) -> Option<TimestampMs> {
    let number = text.parse().ok()?;
    // Other numbers are milliseconds, as in mqadmin. Scripts write very large numbers for "no end".
    let can_be_date = text.len() >= "yyyyMMddHHmm".len() && text.starts_with("20");
    // As milliseconds, these would be in 1970.
    let are_seconds = (1_000_000_000..10_000_000_000).contains(&number);
    if can_be_date || are_seconds || number < -1 { None } else { Some(TimestampMs(number)) }
}

/// A property that Java's client adds to received messages.
pub type AddedProperty = (&'static str, String);

/// Returns the properties that Java's client adds to pulled messages: the ends of the queue.
pub fn ends_of_queue(min: QueueOffset, max: QueueOffset) -> [AddedProperty; 2] {
    [("MIN_OFFSET", min.to_string()), ("MAX_OFFSET", max.to_string())]
}

/// Formats the properties of a message and the `added` ones like Java's `HashMap.toString`.
pub fn properties(message: &ReceivedMessage, added: &[AddedProperty], buckets: usize) -> String {
    let mut entries: Vec<(&str, &str)> = message.properties().collect();
    entries.extend(added.iter().map(|(name, value)| (*name, value.as_str())));
    sized_map(buckets, entries)
}

/// Formats a pulled message like Java's `MessageExt.toString`.
pub fn message_ext(message: &ReceivedMessage, broker: &str, added: &[AddedProperty]) -> String {
    message_with(message, broker, &properties(message, added, DEFAULT_BUCKETS))
}

/// Like [`message_ext`], with the text of the `properties`.
pub fn message_with(message: &ReceivedMessage, broker: &str, properties: &str) -> String {
    let body: Vec<String> = message.body.iter().map(|byte| (*byte as i8).to_string()).collect();
    let inner = format!(
        "Message{{topic='{}', flag={}, properties={}, body=[{}], transactionId='{}'}}",
        message.topic,
        message.flag,
        properties,
        body.join(", "),
        message.property("__transactionId__").unwrap_or("null"),
    );
    object(
        "MessageExt",
        &[
            ("brokerName", &broker),
            ("queueId", &message.queue_id),
            ("storeSize", &message.store_size),
            ("queueOffset", &message.queue_offset),
            ("sysFlag", &message.sys_flag),
            ("bornTimestamp", &message.born_timestamp.0),
            ("bornHost", &format!("/{}", message.born_host)),
            ("storeTimestamp", &message.store_timestamp.0),
            ("storeHost", &format!("/{}", message.store_host)),
            ("msgId", &message.offset_message_id()),
            ("commitLogOffset", &message.physical_offset),
            ("bodyCRC", &message.body_crc),
            ("reconsumeTimes", &message.reconsume_times),
            ("preparedTransactionOffset", &message.prepared_transaction_offset),
            ("toString()", &inner),
        ],
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    /// The layout is that of the files of mqadmin 5.5.0.
    #[test]
    fn json_has_a_line_for_each_element() {
        let text = super::pretty_json_5(&json!({"a": [1, "x\",{"], "b": {}, "c": []}));
        let lines = [
            "{",
            "\t\"a\":[",
            "\t\t1,",
            "\t\t\"x\\\",{\"",
            "\t],",
            "\t\"b\":{},",
            "\t\"c\":[]",
            "}",
        ];
        assert_eq!(text, lines.join("\n"));
    }
}

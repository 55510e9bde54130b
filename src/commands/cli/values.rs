//! Parses the values of options (durations, times, delays, pairs), and formats times and numbers.

use std::time::Duration;

use super::times::{self, Tense};
use rmq_protocol::delay_level::DelayLevels;
use rmq_protocol::message::properties::property;
use rmq_protocol::message::received::ReceivedMessage;
use rmq_util::clock::TimestampMs;
use rmq_util::text::escaping::printable;
use rmq_util::time_zone;

pub use rmq_util::text::counted;

/// Parses a duration: `500ms`, `5s`, `2m`, `1h30m` or `3d`. A number without a unit is in seconds.
pub fn duration(text: &str) -> Result<Duration, String> {
    let mut parsed = times::duration_with_units(text);
    if parsed.is_none() && text.bytes().all(|byte| byte.is_ascii_digit()) {
        parsed = times::duration_with_units(&format!("{text}s"));
    }
    parsed.ok_or_else(|| format!("`{text}` is not a duration; write 500ms, 5s, 2m, 1h30m or 3d"))
}

/// Returns the level of the default `messageDelayLevel` with this delay.
pub fn delay_level(wanted: Duration) -> Option<i32> {
    let levels = DelayLevels::default();
    levels.iter().find(|(_, delay)| *delay == wanted).map(|(level, _)| level)
}

/// Parses a `name=value` pair.
pub fn pair(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() && !value.is_empty() => {
            Ok((name.to_owned(), value.to_owned()))
        }
        _ => Err(format!("`{text}` is not a pair; write name=value")),
    }
}

/// A position in a queue, at which reading starts or ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// The oldest message.
    First,
    /// The end of the queue, after the newest message.
    Last,
    /// The first message stored at or after this time.
    At(TimestampMs),
    /// This offset, in each queue.
    Offset(i64),
    /// This number of messages after the oldest one, in each queue.
    Skip(i64),
    /// This number of messages before the end, in each queue.
    Tail(i64),
}

/// Parses a start position: `first`, `last`, `+N`, `-N`, `@N`, or a time as in [`time`].
pub fn start(text: &str) -> Result<Start, String> {
    let number = |digits: &str| digits.parse::<i64>().ok().filter(|n| *n >= 0);
    if let Some(end) = named_end(text) {
        return Ok(end);
    }
    if let Some(digits) = text.strip_prefix('@') {
        return number(digits)
            .map(Start::Offset)
            .ok_or_else(|| format!("`{text}` is no offset; write @ and a number"));
    }

    let start = match (text.strip_prefix('+'), text.strip_prefix('-')) {
        (Some(digits), _) => number(digits).map(Start::Skip),
        (_, Some(digits)) => number(digits).map(Start::Tail),
        _ => None,
    };
    if let Some(start) = start {
        return Ok(start);
    }

    match time(text) {
        Ok(time) => Ok(Start::At(time)),
        Err(problem) if is_like_time(text) => Err(problem),
        Err(_) => Err(format!(
            "`{text}` is no place to start; write first, last, +10, -10, @10, 10m or a date and time"
        )),
    }
}

/// The end of a queue that `word` names, here or in other tools.
fn named_end(word: &str) -> Option<Start> {
    match word {
        "first" | "earliest" | "oldest" | "beginning" | "start" => Some(Start::First),
        "last" | "latest" | "newest" | "end" => Some(Start::Last),
        _ => None,
    }
}

/// Whether the error of [`time`] is more useful for `text` than a list of all positions.
fn is_like_time(text: &str) -> bool {
    text.chars().filter(char::is_ascii_digit).count() > 4
}

/// Parses a time that is expected in the past: `10m` for ten minutes ago, `yesterday`, a date and
/// time with or without a zone, or epoch milliseconds.
pub fn time(text: &str) -> Result<TimestampMs, String> {
    match named_end(text) {
        Some(Start::First) => Ok(TimestampMs(0)),
        Some(_) => Ok(TimestampMs::now()),
        None => times::parse(text, Tense::Past, &time_zone::now()),
    }
}

/// Like [`time`], but `10m` means in ten minutes.
pub fn future_time(text: &str) -> Result<TimestampMs, String> {
    times::parse(text, Tense::Future, &time_zone::now())
}

/// A time whose meaning depends on another option: `10m` is ten minutes ago, or in ten minutes.
#[derive(Clone, Copy, Debug)]
pub struct EitherTense {
    pub past: TimestampMs,
    pub future: TimestampMs,
}

impl std::str::FromStr for EitherTense {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let past = time(text)?;
        let future = if named_end(text).is_some() { past } else { future_time(text)? };
        Ok(Self { past, future })
    }
}

/// Parses an end position: `last`, `@N`, or a time as in [`start`].
pub fn end(text: &str) -> Result<Start, String> {
    match start(text) {
        Ok(end @ (Start::Last | Start::At(_) | Start::Offset(_))) => Ok(end),
        Err(problem) if is_like_time(text) => Err(problem),
        _ => Err(format!("`{text}` is no place to end; write last, @10, 10m or a date and time")),
    }
}

/// Formats a time in the local time zone, with milliseconds.
pub fn local_time(moment: TimestampMs) -> String {
    moment.local_text("%Y-%m-%d %H:%M:%S%.3f")
}

/// Formats `value`, or returns `-` if there is none.
pub fn or_dash(value: Option<impl std::fmt::Display>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// Formats a time as RFC 3339 in UTC.
pub fn utc_time(moment: TimestampMs) -> String {
    jiff::Timestamp::from_millisecond(moment.0)
        .map_or_else(|_| moment.to_string(), |t| t.strftime("%Y-%m-%dT%H:%M:%S%.3fZ").to_string())
}

/// Characters of the body in a table.
const BODY_START: usize = 60;

/// The start of a body on one line, or its size if it is no text.
pub fn body_start(text: Option<&str>, size: usize) -> String {
    let Some(body) = text else { return format!("{size} bytes") };
    // Each word has a character, so more words are not needed.
    let words: Vec<&str> = body.split_whitespace().take(BODY_START).collect();
    let mut start = words.join(" ");
    if let Some((end, _)) = start.char_indices().nth(BODY_START) {
        start.replace_range(end.., "...");
    }
    start
}

/// Number of messages that a failed expectation shows.
pub const SHOWN_MESSAGES: usize = 5;

/// A line with the tag, the keys and the start of the body for each of `messages`.
pub fn message_lines(messages: &[ReceivedMessage]) -> String {
    let line = |message: &ReceivedMessage| {
        let body = body_start(str::from_utf8(&message.body).ok(), message.body.len());
        let keys = or_dash(message.property(property::KEYS));
        printable(&format!("tag {}, keys {keys}: {body}", or_dash(message.tags()))).into_owned()
    };
    Vec::from_iter(messages.iter().map(line)).join("\n")
}

#[cfg(test)]
mod tests {
    use super::{Start, delay_level, duration, end, pair, start, utc_time};
    use rmq_util::clock::TimestampMs;
    use std::time::Duration;

    #[test]
    fn durations() {
        assert_eq!(duration("500ms"), Ok(Duration::from_millis(500)));
        assert_eq!(duration("7"), Ok(Duration::from_secs(7)));
        assert_eq!(duration("1.5s"), Ok(Duration::from_millis(1500)));
        assert_eq!(duration("1w"), duration("7d"));
        assert_eq!(duration("2h"), Ok(Duration::from_secs(7200)));
        for wrong in
            ["", "s", "-1s", "1,5s", "1M", "99999999999999999999s", "18446744073709551615d"]
        {
            assert!(duration(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn some_delays_are_levels() {
        for (text, level) in [("10s", Some(3)), ("60s", Some(5)), ("2h", Some(18)), ("11s", None)] {
            assert_eq!(delay_level(duration(text).unwrap()), level, "{text}");
        }
    }

    #[test]
    fn pairs() {
        assert_eq!(pair("a=b=c"), Ok(("a".into(), "b=c".into())));
        for wrong in ["a", "=b", "a="] {
            assert!(pair(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn starts() {
        assert_eq!(start("first"), Ok(Start::First));
        assert_eq!(start("+3"), Ok(Start::Skip(3)));
        assert_eq!(start("-3"), Ok(Start::Tail(3)));
        let at = Start::At(TimestampMs(1_763_685_294_765));
        assert_eq!(start("1763685294765"), Ok(at));
        assert_eq!(start("2025-11-21T00:34:54.765Z"), Ok(at));
        assert_eq!(utc_time(TimestampMs(1_763_685_294_765)), "2025-11-21T00:34:54.765Z");
        assert!(matches!(start("2025-11-21 00:34:54"), Ok(Start::At(_))));
        assert!(matches!(start("10m"), Ok(Start::At(t)) if t < TimestampMs::now()));
        assert_eq!(start("@7"), Ok(Start::Offset(7)));
        for wrong in ["", "-", "--1", "+x", "@", "@-1", "soon", "12"] {
            assert!(start(wrong).is_err(), "{wrong}");
        }
        assert_eq!(end("@7"), Ok(Start::Offset(7)));
        assert_eq!(end("last"), Ok(Start::Last));
        for wrong in ["first", "+3", "-3", ""] {
            assert!(end(wrong).is_err(), "{wrong}");
        }
    }
}

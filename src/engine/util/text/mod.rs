//! Handles text that comes from users: reads their files, escapes it for terminals and shells, and
//! corrects misspelt words. Also versions the JSON files of rmq.

pub mod comments;
pub mod escaping;
pub mod nearest;
pub mod reading;
pub mod search;
pub mod unknown_keys;
pub mod versioned;

/// Log target of warnings about the files and the input of a user. Commands print them by default.
pub const INPUT_LOG: &str = "rmq::input";

/// Warns about the `keys` of the file at `path`, which rmq does not know.
pub fn warn_of_unknown_keys(path: &std::path::Path, keys: &str) {
    let path = path.display();
    tracing::warn!(target: INPUT_LOG, %path, keys, "unknown keys are kept, but have no effect");
}

/// Formats a number of bytes: `900 B`, `3.0 MiB`.
pub fn size_text(bytes: i64) -> String {
    let sign = if bytes < 0 { "-" } else { "" };
    format!("{sign}{}", bytesize::ByteSize(bytes.unsigned_abs()))
}

/// Rounds milliseconds down to the largest unit that fits twice: `s`, `min`, `h` or `d`.
pub fn in_largest_unit(ms: i64) -> (i64, &'static str) {
    let units = [(86_400_000, "d"), (3_600_000, "h"), (60_000, "min")];
    let fitting = units.into_iter().find(|(length, _)| ms >= 2 * length);
    let (length, unit) = fitting.unwrap_or((1000, "s"));
    (ms / length, unit)
}

/// Formats a duration in milliseconds: `90 s`, `15 min`, `3 h`.
pub fn duration_text(ms: i64) -> String {
    let (count, unit) = in_largest_unit(ms);
    format!("{count} {unit}")
}

/// Formats a number of things, such as `1 member` or `2 members`.
pub fn counted(count: impl std::fmt::Display, what: &str) -> String {
    let count = count.to_string();
    format!("{count} {what}{}", if count == "1" { "" } else { "s" })
}

/// Formats a measured duration in whole milliseconds: `250ms`, `3.002s`.
pub fn elapsed_text(duration: std::time::Duration) -> String {
    let millis = (duration.as_secs_f64() * 1000.0).round() as u64;
    match millis {
        0 => "0ms".to_owned(),
        _ => format!("{:?}", std::time::Duration::from_millis(millis)),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{counted, duration_text, elapsed_text, size_text};

    #[test]
    fn sizes_and_durations_have_one_unit() {
        let sizes = [1023, 1024, 2_202_010, 1 << 30, -2048].map(size_text);
        assert_eq!(sizes, ["1023 B", "1.0 KiB", "2.1 MiB", "1.0 GiB", "-2.0 KiB"]);
        let durations = [119_999, 120_000, 7_200_000, 172_800_000].map(duration_text);
        assert_eq!(durations, ["119 s", "2 min", "2 h", "2 d"]);
    }

    #[test]
    fn one_thing_has_no_plural() {
        assert_eq!(
            [0, 1, 21].map(|count| counted(count, "queue")),
            ["0 queues", "1 queue", "21 queues"]
        );
    }

    #[test]
    fn durations_have_no_microseconds() {
        let texts = [300, 1_700_123, 2_999_871_004, 3_002_100_000].map(Duration::from_nanos);
        assert_eq!(texts.map(elapsed_text), ["0ms", "2ms", "3s", "3.002s"]);
    }
}

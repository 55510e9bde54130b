//! Parses the delay levels of a broker, such as `1s 5s 10s`. The levels are numbered from 1
//! (`broker.md` 5.4, `messageDelayLevel`).
//!
//! The record of a waiting message contains its delay, because the levels can change and can differ
//! between a master and its slaves (`format.md`, "Delays of delay levels").

use std::time::Duration;

use super::message::record::Record;
use super::name_rules::SCHEDULE_TOPIC;
use super::names::PhysicalOffset;

/// The longest delay of a timer message on a broker of rmq.
pub const LONGEST_DELAY: Duration = Duration::from_hours(366 * 24);

/// Delays are shorter than about 100 years, so that delivery times stay within the range of a timestamp.
const DELAY_LIMIT_SECONDS: i64 = 3_200_000_000;

/// Default of `messageDelayLevel`.
pub const DEFAULT_DELAY_LEVELS: &str = "1s 5s 10s 30s 1m 2m 3m 4m 5m 6m 7m 8m 9m 10m 20m 30m 1h 2h";

/// The delay of each level.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DelayLevels(Vec<Duration>);

/// Error returned for a level that is not a number with a unit.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("delay level {level} is `{found}`, expected a number with s, m, h or d, as in `30m`")]
pub struct DelayLevelError {
    /// Number of the level, from 1.
    pub level: usize,
    /// Text of the level.
    pub found: String,
}

impl Default for DelayLevels {
    fn default() -> Self {
        Self(DEFAULT_DELAY_LEVELS.split(' ').filter_map(parse_delay).collect())
    }
}

impl DelayLevels {
    /// Parses levels that are separated by spaces.
    pub fn parse(text: &str) -> Result<Self, DelayLevelError> {
        text.split_ascii_whitespace()
            .enumerate()
            .map(|(index, word)| {
                parse_delay(word)
                    .ok_or_else(|| DelayLevelError { level: index + 1, found: word.to_owned() })
            })
            .collect::<Result<_, _>>()
            .map(Self)
    }

    /// The highest level.
    pub fn max(&self) -> i32 {
        i32::try_from(self.0.len()).unwrap_or(i32::MAX)
    }

    /// The level for a message that requests `level`: at most the highest level, and `None` for 0
    /// or less.
    pub fn clamp(&self, level: i32) -> Option<i32> {
        if level <= 0 || self.max() <= 0 {
            return None;
        }
        Some(level.min(self.max()))
    }

    /// The delay of a level, `None` when there is no such level.
    pub fn delay(&self, level: i32) -> Option<Duration> {
        self.0.get(usize::try_from(level).ok()?.checked_sub(1)?).copied()
    }

    /// The delays of all levels in milliseconds, starting with level 1.
    pub fn to_ms(&self) -> Vec<i64> {
        self.0.iter().map(|delay| i64::try_from(delay.as_millis()).unwrap_or(i64::MAX)).collect()
    }

    /// All levels with their delays.
    pub fn iter(&self) -> impl Iterator<Item = (i32, Duration)> {
        (1..).zip(self.0.iter().copied())
    }
}

fn parse_delay(word: &str) -> Option<Duration> {
    let unit = word.chars().last()?;
    let seconds = match unit {
        's' => 1,
        'm' => 60,
        'h' => 3600,
        'd' => 86_400,
        _ => return None,
    };
    let number: u64 = word.strip_suffix(unit)?.parse().ok()?;
    let seconds = number.checked_mul(seconds)?;
    (seconds < DELAY_LIMIT_SECONDS.unsigned_abs()).then(|| Duration::from_secs(seconds))
}

/// Whether `messageDelayLevel` can give a level this delay.
pub fn is_possible_delay(delay_ms: i64) -> bool {
    delay_ms % 1000 == 0 && (0..DELAY_LIMIT_SECONDS).contains(&(delay_ms / 1000))
}

/// The transaction offset of a record that waits for `delay_ms`. It is negative, unlike every real
/// offset, and no broker passes it on to consumers.
pub fn delay_field(delay_ms: i64) -> PhysicalOffset {
    PhysicalOffset(!delay_ms)
}

/// The delay with which a message was stored in the queue of its level. `None` for other records, and
/// for those that Apache or a release before 0.1.4 has stored.
pub fn stored_delay_ms(record: &Record<'_>) -> Option<i64> {
    let delay_ms = !record.prepared_transaction_offset.0;
    (record.topic == SCHEDULE_TOPIC && is_possible_delay(delay_ms)).then_some(delay_ms)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{DEFAULT_DELAY_LEVELS, DelayLevels};

    #[test]
    fn the_default_text_says_the_default_levels() {
        let levels = DelayLevels::parse(DEFAULT_DELAY_LEVELS).unwrap();
        assert_eq!(levels, DelayLevels::default());
        assert_eq!(levels.max(), 18);
        assert_eq!(levels.delay(1), Some(Duration::from_secs(1)));
        assert_eq!(levels.delay(18), Some(Duration::from_secs(7200)));
        assert_eq!(levels.delay(0), None);
        assert_eq!(levels.delay(19), None);
    }

    #[test]
    fn a_level_beyond_the_last_is_the_last() {
        let levels = DelayLevels::parse("1s 2d").unwrap();
        assert_eq!(levels.clamp(7), Some(2));
        assert_eq!(levels.clamp(0), None);
        assert_eq!(levels.clamp(-1), None);
        assert_eq!(levels.iter().last(), Some((2, Duration::from_secs(172_800))));
    }

    #[test]
    fn a_bad_level_is_named() {
        let error = DelayLevels::parse("1s 5x").unwrap_err();
        assert_eq!((error.level, error.found.as_str()), (2, "5x"));
        for bad in ["s", "5", "-1s", "99999999999999999999s", "18446744073709551615d", "5é"] {
            assert!(DelayLevels::parse(bad).is_err(), "{bad}");
        }
    }
}

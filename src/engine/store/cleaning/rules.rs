//! Decides when old files are deleted (`store.md` 3.5, Apache's `CleanCommitLogService`).

use std::time::Duration;

use rmq_util::clock::TimestampMs;

/// Settings of cleaning. Names in backticks are Apache's configuration keys.
#[derive(Clone, Debug, PartialEq)]
pub struct CleaningRules {
    /// `deleteWhen`: hours of the day, in local time, in which expired files are deleted.
    pub hours: Vec<u8>,
    /// `fileReservedTime`: time after its last write at which a file expires.
    pub keep: Duration,
    /// `keepUnreadHours`: further time for which consumers can hold an expired file, while the disk is
    /// below `max_used_ratio`.
    pub keep_unread: Duration,
    /// `diskMaxUsedSpaceRatio`: used share of a disk above which expired files are deleted at any
    /// hour, 0 to 1.
    pub max_used_ratio: f64,
    /// `diskSpaceCleanForciblyRatio`: used share of a disk above which files are deleted before
    /// they expire, 0 to 1.
    pub forcible_ratio: f64,
    /// `cleanFileForciblyEnable`: whether files may be deleted before they expire.
    pub forcible: bool,
    /// Whether unread messages hold a file that would be deleted before it expires.
    pub spares_unread: bool,
    /// `cleanResourceInterval`: time between two rounds.
    pub interval: Duration,
    /// `deleteCommitLogFilesInterval`: pause after each deleted commit log file.
    pub log_pause: Duration,
    /// `deleteConsumeQueueFilesInterval`: pause after each queue that had files deleted.
    pub queue_pause: Duration,
    /// `destroyMapedFileIntervalForcibly`: how long to wait for readers of deleted files before
    /// more files are deleted early to free disk space.
    pub reader_patience: Duration,
    /// `redeleteHangedFileInterval`: time between two warnings about readers that hold deleted
    /// files.
    pub reader_reminder: Duration,
}

impl Default for CleaningRules {
    fn default() -> Self {
        Self {
            hours: vec![4],
            keep: Duration::from_secs(72 * 3600),
            keep_unread: Duration::from_hours(7 * 24),
            max_used_ratio: 0.75,
            forcible_ratio: 0.85,
            forcible: true,
            spares_unread: true,
            interval: Duration::from_secs(10),
            log_pause: Duration::from_millis(100),
            queue_pause: Duration::from_millis(100),
            reader_patience: Duration::from_secs(120),
            reader_reminder: Duration::from_secs(120),
        }
    }
}

/// Time and local hour for which the rules are evaluated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    pub time: TimestampMs,
    /// Hour of the day in local time.
    pub hour: u8,
}

impl Moment {
    /// The moment of `time`.
    pub fn at(time: TimestampMs) -> Self {
        Self { time, hour: time.local_hour() }
    }
}

/// Which files a round may delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Allowed {
    Nothing,
    /// Expired files.
    Expired,
    /// Files of any age, until there is enough disk space.
    Any,
}

impl CleaningRules {
    /// Which files may be deleted at `hour`. `used` is the used share of the fuller disk, if known.
    /// `by_hand` is set if an operator requested cleaning.
    pub fn allowed(&self, hour: u8, used: Option<f64>, by_hand: bool) -> Allowed {
        if self.is_short_of_room(used) {
            return Allowed::Any;
        }
        // Like Apache, treats a disk as full if its use is unknown.
        let is_full = used.is_none_or(|used| used > self.max_used_ratio);
        if is_full || by_hand || self.hours.contains(&hour) {
            Allowed::Expired
        } else {
            Allowed::Nothing
        }
    }

    /// Whether the disk is so full that files are deleted before they expire.
    pub fn is_short_of_room(&self, used: Option<f64>) -> bool {
        self.forcible && used.is_some_and(|used| used > self.forcible_ratio)
    }

    /// Whether a file last written at `modified` is expired at `now`.
    pub fn is_expired(&self, modified: TimestampMs, now: TimestampMs) -> bool {
        is_older(self.keep, modified, now)
    }

    /// Whether consumers can still hold an expired file that was last written at `modified`.
    pub fn waits_for_consumers(
        &self,
        modified: TimestampMs,
        now: TimestampMs,
        used: Option<f64>,
    ) -> bool {
        let needs_space = used.is_some_and(|used| used > self.max_used_ratio);
        !needs_space
            && !self.is_short_of_room(used)
            && !is_older(self.keep.saturating_add(self.keep_unread), modified, now)
    }
}

fn is_older(age: Duration, modified: TimestampMs, now: TimestampMs) -> bool {
    now.since(modified) >= i64::try_from(age.as_millis()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::{Allowed, CleaningRules};

    /// The cases of Apache's `isTimeToDelete` and `isSpaceToDelete` with its default ratios.
    #[test]
    fn allows_what_apache_allows() {
        let rules = CleaningRules { hours: vec![4, 23], ..CleaningRules::default() };
        for (hour, used, by_hand, expected) in [
            (3, Some(0.75), false, Allowed::Nothing),
            (4, Some(0.0), false, Allowed::Expired),
            (23, Some(0.0), false, Allowed::Expired),
            (3, Some(0.76), false, Allowed::Expired),
            (3, Some(0.85), false, Allowed::Expired),
            (3, Some(0.86), false, Allowed::Any),
            (3, Some(0.10), true, Allowed::Expired),
            (3, None, false, Allowed::Expired),
        ] {
            assert_eq!(rules.allowed(hour, used, by_hand), expected, "{hour} {used:?} {by_hand}");
        }
        let never_early = CleaningRules { forcible: false, ..rules };
        assert_eq!(never_early.allowed(3, Some(0.99), false), Allowed::Expired);
    }
}

//! Returns the wall-clock time in milliseconds, the unit of the protocol.
//!
//! Use this clock for times that are stored, sent or displayed. To measure durations and time
//! limits, use [`Instant`]: an operator or NTP can set the wall clock forward or back at any time.

use std::time::{Instant, SystemTime, UNIX_EPOCH};

use crate::time_zone;

/// Milliseconds since the Unix epoch; the unit of every `...Timestamp` field.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    serde::Serialize,
    schemars::JsonSchema,
    serde::Deserialize,
)]
#[serde(transparent)]
pub struct TimestampMs(pub i64);

impl TimestampMs {
    /// The current wall-clock time.
    pub fn now() -> Self {
        SystemTime::now().into()
    }

    /// The wall-clock time of `instant`, based on the current setting of the wall clock.
    pub fn of(instant: Instant) -> Self {
        let ago = i64::try_from(instant.elapsed().as_millis()).unwrap_or(i64::MAX);
        Self(Self::now().0.saturating_sub(ago))
    }

    /// The hour of the local day, 0 to 23; 0 for a time outside the calendar.
    #[doc(hidden)]
    pub fn local_hour(self) -> u8 {
        let time = jiff::Timestamp::from_millisecond(self.0).unwrap_or_default();
        u8::try_from(time.to_zoned_datetime(time_zone::local()).hour()).unwrap_or_default()
    }

    /// The local date and time in a `strftime` format; the number for a time outside the calendar.
    pub fn local_text(self, format: &str) -> String {
        let zone = time_zone::local();
        jiff::Timestamp::from_millisecond(self.0).map_or_else(
            |_| self.0.to_string(),
            |time| time.to_zoned_datetime(zone).strftime(format).to_string(),
        )
    }

    /// Milliseconds from `earlier` to `self`. Negative if the clock was set back.
    pub fn since(self, earlier: Self) -> i64 {
        self.0.saturating_sub(earlier.0)
    }
}

impl From<SystemTime> for TimestampMs {
    /// A time before the epoch becomes the epoch.
    fn from(time: SystemTime) -> Self {
        let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
        Self(i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
    }
}

impl std::fmt::Display for TimestampMs {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

//! Derives from the configuration of a broker for how long it keeps messages.

use std::collections::BTreeMap;

/// The settings with which a broker of rmq or Apache deletes log files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// `fileReservedTime`.
    pub hours: i64,
    /// `keepUnreadHours`.
    further_hours_for_unread: i64,
    /// Whether `deleteWhen` has an hour.
    expires_daily: bool,
    /// `diskMaxUsedSpaceRatio`.
    cleaning_percent: i64,
    /// `diskSpaceCleanForciblyRatio`.
    pub forcible_percent: i64,
    deletes_read_early: bool,
    /// Whether unread messages are deleted above `forcible_percent`.
    pub deletes_unread_early: bool,
}

impl Retention {
    /// A key that `config` lacks has the behaviour of Apache's default.
    pub fn of(config: &BTreeMap<String, String>) -> Self {
        let number = |key: &str| config.get(key).and_then(|text| text.trim().parse().ok());
        let is = |key: &str, value: &str| {
            config.get(key).is_some_and(|text| text.trim().eq_ignore_ascii_case(value))
        };
        let deletes_read_early = !is("cleanFileForciblyEnable", "false");
        let spares_unread =
            is("cleanFileForciblyEnable", "onlyRead") && !is("deleteUnreadWhenDiskFull", "true");
        Self {
            hours: number("fileReservedTime").unwrap_or(72),
            further_hours_for_unread: number("keepUnreadHours").unwrap_or(0),
            expires_daily: !is("deleteWhen", "never"),
            cleaning_percent: number("diskMaxUsedSpaceRatio").unwrap_or(75),
            forcible_percent: number("diskSpaceCleanForciblyRatio").unwrap_or(85),
            deletes_read_early,
            deletes_unread_early: deletes_read_early && !spares_unread,
        }
    }

    /// The age at which unread messages expire while `disk_percent` of the disk is used.
    pub fn hours_for_unread(&self, disk_percent: i64) -> i64 {
        let has_room = disk_percent <= self.cleaning_percent;
        self.hours.saturating_add(if has_room { self.further_hours_for_unread } else { 0 })
    }

    /// The ages at which read and unread messages are deleted now.
    fn limits(&self, disk_percent: i64) -> [i64; 2] {
        let is_short = disk_percent > self.forcible_percent;
        let expires = self.expires_daily || disk_percent > self.cleaning_percent;
        let limit = |hours: i64, is_deleted_early: bool| match (is_deleted_early, expires) {
            (true, _) if is_short => 0,
            (_, true) => hours,
            (_, false) => i64::MAX,
        };
        [
            limit(self.hours, self.deletes_read_early),
            limit(self.hours_for_unread(disk_percent), self.deletes_unread_early),
        ]
    }

    /// If a broker with these settings deletes stored messages that it keeps with the `earlier` ones: the
    /// age of the youngest of them, in hours. Its oldest message is `oldest_hours` old.
    pub fn deletes_more_than(
        &self,
        earlier: &Self,
        disk_percent: i64,
        oldest_hours: f64,
    ) -> Option<i64> {
        let limits = self.limits(disk_percent).into_iter().zip(earlier.limits(disk_percent));
        let lowered = limits.filter(|(new, old)| new < old && *new as f64 <= oldest_hours);
        lowered.map(|(new, _)| new).min()
    }
}

#[cfg(test)]
mod tests {
    use super::Retention;

    const DEFAULTS: &str =
        "fileReservedTime=72 keepUnreadHours=168 cleanFileForciblyEnable=onlyRead";

    fn of(settings: &str) -> Retention {
        let pairs = settings.split(' ').filter_map(|pair| pair.split_once('='));
        Retention::of(&pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect())
    }

    #[test]
    fn a_change_deletes_messages_only_if_the_broker_has_some_beyond_a_lowered_limit() {
        for (change, disk_percent, oldest_hours, expected) in [
            ("fileReservedTime=48", 10, 47.0, None),
            ("fileReservedTime=48", 10, 49.0, Some(48)),
            ("fileReservedTime=100 keepUnreadHours=0", 10, 120.0, Some(100)),
            ("fileReservedTime=720 keepUnreadHours=0", 10, 200.0, None),
            ("cleanFileForciblyEnable=true", 80, 1.0, None),
            ("cleanFileForciblyEnable=true", 86, 1.0, Some(0)),
            ("deleteUnreadWhenDiskFull=true", 86, 1.0, Some(0)),
            ("diskMaxUsedSpaceRatio=50", 60, 100.0, Some(72)),
            ("deleteWhen=never", 10, 500.0, None),
        ] {
            let new = of(&format!("{DEFAULTS} {change}"));
            let deleted = new.deletes_more_than(&of(DEFAULTS), disk_percent, oldest_hours);
            assert_eq!(deleted, expected, "{change}");
        }
    }
}

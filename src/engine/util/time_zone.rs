//! The time zone of this process, and how Java reads the names of zones.

use std::sync::OnceLock;

use jiff::tz::{Offset, TimeZone};
use jiff::{SignedDuration, Timestamp, ZonedDateTime};

/// The abbreviations that Java accepts, and that are no names in the time zone database.
const JAVA_ABBREVIATIONS: &str = "ACT=Australia/Darwin AET=Australia/Sydney \
    AGT=America/Argentina/Buenos_Aires ART=Africa/Cairo AST=America/Anchorage BET=America/Sao_Paulo \
    BST=Asia/Dhaka CAT=Africa/Harare CNT=America/St_Johns CST=America/Chicago CTT=Asia/Shanghai \
    EAT=Africa/Addis_Ababa ECT=Europe/Paris IET=America/Indiana/Indianapolis IST=Asia/Kolkata \
    JST=Asia/Tokyo MIT=Pacific/Apia NET=Asia/Yerevan NST=Pacific/Auckland PLT=Asia/Karachi \
    PNT=America/Phoenix PRT=America/Puerto_Rico PST=America/Los_Angeles SST=Pacific/Guadalcanal \
    VST=Asia/Ho_Chi_Minh";

static CHOSEN: OnceLock<TimeZone> = OnceLock::new();

/// The zone of [`choose`], or else that of the system.
#[expect(clippy::disallowed_methods, reason = "this is the one place that asks the system")]
pub fn local() -> TimeZone {
    CHOSEN.get().cloned().unwrap_or_else(TimeZone::system)
}

/// The current time in the [`local`] zone.
pub fn now() -> ZonedDateTime {
    Timestamp::now().to_zoned_datetime(local())
}

/// Replaces the zone of the system for the rest of this process. Only the first call counts.
pub fn choose(zone: TimeZone) {
    CHOSEN.get_or_init(|| zone);
}

/// The zone that `name` means to Java. `None` if Java does not know the name.
pub fn of_java(name: &str) -> Option<TimeZone> {
    if let Some(offset) = name.strip_prefix("GMT").and_then(parse_offset) {
        return Some(TimeZone::fixed(offset));
    }
    let mut abbreviations = JAVA_ABBREVIATIONS.split(' ').filter_map(|pair| pair.split_once('='));
    let name = abbreviations.find(|(short, _)| *short == name).map_or(name, |(_, long)| long);
    // Unlike the database, Java distinguishes upper and lower case.
    TimeZone::get(name).ok().filter(|zone| zone.iana_name() == Some(name))
}

/// Parses `+8`, `-08`, `+0800` or `+8:00`. A positive offset is east of Greenwich.
pub fn parse_offset(text: &str) -> Option<Offset> {
    let sign = match text.chars().next()? {
        '+' => 1,
        '-' => -1,
        _ => return None,
    };

    let digits = &text[1..];
    if !digits.bytes().all(|byte| byte.is_ascii_digit() || byte == b':') {
        return None;
    }
    let (hours, minutes) = match digits.split_once(':') {
        Some(parts) => parts,
        None if digits.len() <= 2 => (digits, "00"),
        None => digits.split_at(digits.len() - 2),
    };

    if hours.len() > 2 || minutes.len() != 2 {
        return None;
    }
    let hours = hours.parse::<i32>().ok().filter(|hours| *hours < 24)?;
    let minutes = minutes.parse::<i32>().ok().filter(|minutes| *minutes < 60)?;
    Offset::from_seconds(sign * (hours * 3600 + minutes * 60)).ok()
}

/// A value of `TZ` that Java and the system read differently.
#[derive(Debug, PartialEq, Eq)]
pub struct AmbiguousZone {
    pub name: String,
    /// The offset for Java, such as `+08:00`.
    pub in_java: String,
    pub in_system: String,
}

impl AmbiguousZone {
    /// Checks the `TZ` of this process. It does not matter after [`choose`].
    pub fn of_environment() -> Option<Self> {
        if CHOSEN.get().is_some() {
            return None;
        }
        Self::of(&std::env::var("TZ").ok()?, &local())
    }

    fn of(name: &str, system: &TimeZone) -> Option<Self> {
        // For a name that it does not know, Java takes the offset of the system.
        let java = of_java(name.strip_prefix(':').unwrap_or(name))?;

        let now = Timestamp::now();
        let other_season = now.checked_sub(SignedDuration::from_hours(182 * 24)).ok()?;
        let differs = |time: &Timestamp| java.to_offset(*time) != system.to_offset(*time);
        let time = [now, other_season].into_iter().find(differs)?;
        let offset =
            |zone: &TimeZone| time.to_zoned_datetime(zone.clone()).strftime("%:z").to_string();
        Some(Self { name: name.to_owned(), in_java: offset(&java), in_system: offset(system) })
    }
}

impl std::fmt::Display for AmbiguousZone {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { name, in_java, in_system } = self;
        write!(f, "TZ={name} means UTC{in_java} to Java, but UTC{in_system} to the system")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_read_as_java_reads_them() {
        let hours = |name| {
            let offset = of_java(name)?.to_offset(Timestamp::from_second(1_704_067_200).unwrap());
            Some(f64::from(offset.seconds()) / 3600.0)
        };
        for name in
            ["GMT+8", "GMT+08", "GMT+8:00", "GMT+800", "GMT+0800", "CTT", "PRC", "Etc/GMT-8"]
        {
            assert_eq!(hours(name), Some(8.0), "{name}");
        }
        assert_eq!(hours("GMT-03:30"), Some(-3.5));
        assert_eq!(hours("CST"), Some(-6.0));
        assert_eq!(hours("GMT"), Some(0.0));
        for name in
            ["UTC+8", "CST-8", "GMT+24", "GMT+8:0", "GMT+", "Asia/Beijing", "asia/tokyo", ""]
        {
            assert_eq!(hours(name), None, "{name}");
        }
    }

    #[test]
    fn only_a_different_offset_is_ambiguous() {
        let posix = |name| AmbiguousZone::of(name, &TimeZone::posix(name).unwrap());
        assert_eq!(
            posix("GMT+8").unwrap().to_string(),
            "TZ=GMT+8 means UTC+08:00 to Java, but UTC-08:00 to the system"
        );
        assert_eq!([posix("GMT+0"), posix("CST-8"), posix("UTC+8")], [None, None, None]);
        assert!(AmbiguousZone::of("JST", &TimeZone::UTC).is_some());
        assert_eq!(AmbiguousZone::of(":Asia/Tokyo", &TimeZone::get("Asia/Tokyo").unwrap()), None);
    }
}

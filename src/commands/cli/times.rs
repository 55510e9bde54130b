//! Parses the durations and times that users type, for commands and for the web console.

use std::time::Duration;

use jiff::civil::{Date, DateTime, Time};
use jiff::fmt::friendly::SpanParser;
use jiff::fmt::strtime::BrokenDownTime;
use jiff::tz::{AmbiguousOffset, TimeZone};
use jiff::{SpanRelativeTo, Timestamp, ZonedDateTime};

use rmq_util::clock::TimestampMs;
use rmq_util::time_zone;

/// Formats of dates with separators. The first format that fits applies.
const DATES: [&str; 4] = ["%Y-%m-%d", "%Y/%m/%d", "%Y.%m.%d", "%Y年%m月%d"];
/// Formats of times of day with colons.
const CLOCKS: [&str; 5] = ["%I:%M:%S%.f %p", "%I:%M %p", "%H:%M:%S,%f", "%H:%M:%S%.f", "%H:%M"];
/// Names of days, with their distance from today.
const DAYS: [(&str, i64); 6] =
    [("yesterday", -1), ("today", 0), ("tomorrow", 1), ("昨天", -1), ("今天", 0), ("明天", 1)];
const EXAMPLES: &str = "write 10m, now, yesterday, 2026-01-31 12:00, or milliseconds since 1970";

/// Whether an option expects a time before or after now. It decides what `10m` and `14:00` mean.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tense {
    Past,
    Future,
}

/// Why a text is not a time; `None` if it has no known form.
type Problem = Option<String>;

/// Parses one or more numbers with units, such as `1h30m`, to whole milliseconds. Months and years
/// have no fixed length, and are refused.
pub(crate) fn duration_with_units(text: &str) -> Option<Duration> {
    // jiff would take `14:00:00` for a duration, and `1,500ms` for 1.5 ms.
    if text.contains([':', ',']) {
        return None;
    }
    let span = SpanParser::new().parse_span(text.trim()).ok()?;
    let duration = span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
    duration.as_millis().try_into().ok().map(Duration::from_millis)
}

/// Parses a time. Without a zone, it is in the zone of `now`.
pub(crate) fn parse(text: &str, tense: Tense, now: &ZonedDateTime) -> Result<TimestampMs, String> {
    // Chinese input methods type full-width digits and signs.
    let narrow = |c: char| match c {
        '\u{ff01}'..='\u{ff5e}' => char::from_u32(u32::from(c) - 0xfee0).unwrap_or(c),
        c if c.is_whitespace() => ' ',
        c => c,
    };
    let plain: String = text.chars().map(narrow).collect();
    let time = instant(plain.trim(), tense, now);
    time.map(|time| TimestampMs(time.as_millisecond())).map_err(|problem| {
        format!("`{text}` is no time; {}", problem.as_deref().unwrap_or(EXAMPLES))
    })
}

/// Appends the name of `zone` to `text`, if that is a date or a time of day without a zone.
pub fn in_zone(text: &str, zone: &str) -> String {
    // If `zone` skips the time, the command reports that.
    if lacks_zone(text) { format!("{} {zone}", text.trim()) } else { text.to_owned() }
}

/// Whether `text` is a date or a time of day without a zone.
pub fn lacks_zone(text: &str) -> bool {
    let text = text.trim();
    // Every local time exists in UTC.
    epoch(text).is_none() && parse(&format!("{text} UTC"), Tense::Past, &time_zone::now()).is_ok()
}

/// Parses `now`, a relative time, a time since 1970, or a day and a time of day with an optional
/// zone. A day without a time means midnight.
fn instant(text: &str, tense: Tense, now: &ZonedDateTime) -> Result<Timestamp, Problem> {
    if text.eq_ignore_ascii_case("now") {
        return Ok(now.timestamp());
    }
    if let Some(time) = relative(text, tense, now).or_else(|| epoch(text)) {
        return time.map_err(|_| Some("it is too far from now".to_owned()));
    }
    if let Ok(time) = text.parse::<Timestamp>() {
        return Ok(time);
    }

    let mut rest = text;
    let day = DAYS.iter().find(|(name, _)| skip_word(&mut rest, name)).map(|(_, days)| *days);
    let date = if day.is_none() { take_date(&mut rest)? } else { None };
    // Skip the separator between date and time. mqadmin writes `#`.
    rest = rest.trim_start_matches([' ', 'T', 't', '#', '_']);
    let clock = take_clock(&mut rest, date.is_some())?;
    if day.is_none() && date.is_none() && clock.is_none() {
        return Err(None);
    }

    let zone = zone(rest.trim())?.unwrap_or_else(|| now.time_zone().clone());
    let here = zone.to_datetime(now.timestamp());
    let clock = clock.unwrap_or(Time::midnight());

    // A time of day without a date is the nearest such time in the expected direction.
    let distance = day.unwrap_or(match tense {
        Tense::Past => -i64::from(clock > here.time()),
        Tense::Future => i64::from(clock < here.time()),
    });
    let date = date.unwrap_or_else(|| here.date().saturating_add(jiff::Span::new().days(distance)));
    unambiguous(date.to_datetime(clock), &zone)
}

/// Parses `10m`, `10m ago`, `-10m`, `in 10m` and `+10m`.
fn relative(
    text: &str,
    tense: Tense,
    now: &ZonedDateTime,
) -> Option<Result<Timestamp, jiff::Error>> {
    let past = text.strip_suffix(" ago").or_else(|| text.strip_prefix('-'));
    let future = text.strip_prefix("in ").or_else(|| text.strip_prefix('+'));
    let (text, tense) = match (past, future) {
        (Some(text), _) => (text, Tense::Past),
        (_, Some(text)) => (text, Tense::Future),
        _ => (text, tense),
    };
    let distance = duration_with_units(text)?;
    Some(match tense {
        Tense::Past => now.timestamp().checked_sub(distance),
        Tense::Future => now.timestamp().checked_add(distance),
    })
}

/// Parses seconds or milliseconds since 1970. Other numbers are dates, such as `202601311200`.
fn epoch(text: &str) -> Option<Result<Timestamp, jiff::Error>> {
    if !text.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let number: i64 = text.parse().ok()?;
    match text.len() {
        10 if !text.starts_with("20") => Some(Timestamp::from_second(number)),
        12 if !text.starts_with("20") => Some(Timestamp::from_millisecond(number)),
        13 => Some(Timestamp::from_millisecond(number)),
        _ => None,
    }
}

/// Parses `Z`, `UTC`, an offset such as `+08:00`, or a name such as `Asia/Shanghai`. Returns `None`
/// for an empty text.
fn zone(name: &str) -> Result<Option<TimeZone>, Problem> {
    let name = name.strip_prefix('[').and_then(|name| name.strip_suffix(']')).unwrap_or(name);
    if name.is_empty() {
        return Ok(None);
    }

    let mut rest = name;
    let is_utc = ["UTC", "GMT", "Z"].iter().any(|word| skip_word(&mut rest, word));
    let zone = if is_utc && rest.is_empty() {
        Some(TimeZone::UTC)
    } else if name.contains('/') {
        TimeZone::get(name).ok()
    } else {
        // Abbreviations are ambiguous: CST is used in China, Cuba and the United States.
        let offset = time_zone::parse_offset(rest);
        offset.filter(|offset| offset.seconds().abs() < 15 * 3600).map(TimeZone::fixed)
    };
    let unknown = || format!("`{name}` is not a zone such as Z, +08:00 or Asia/Shanghai");
    zone.map(Some).ok_or_else(|| Some(unknown()))
}

fn unambiguous(local: DateTime, zone: &TimeZone) -> Result<Timestamp, Problem> {
    let time = zone.to_ambiguous_timestamp(local);
    match time.offset() {
        AmbiguousOffset::Fold { before, after } => {
            Err(Some(format!("the clocks show it twice on that day; add {before} or {after}")))
        }
        // Some zones skip midnight, and the day then begins later.
        AmbiguousOffset::Gap { .. } if local.time() != Time::midnight() => {
            Err(Some("the clocks skip it on that day".to_owned()))
        }
        _ => time.compatible().map_err(|_| Some("it is too far from now".to_owned())),
    }
}

/// Removes `word` from the start of `rest`, ignoring case. Returns whether it was there.
fn skip_word(rest: &mut &str, word: &str) -> bool {
    let found = rest.get(..word.len()).is_some_and(|start| start.eq_ignore_ascii_case(word));
    if found {
        *rest = &rest[word.len()..];
    }
    found
}

fn leading_digits(text: &str) -> usize {
    text.bytes().take_while(u8::is_ascii_digit).count()
}

/// Parses and removes the start of `rest`, with the first of `formats` that fits.
fn take(rest: &mut &str, formats: &[&str]) -> Option<BrokenDownTime> {
    formats.iter().find_map(|format| {
        let (parsed, length) = BrokenDownTime::parse_prefix(format, *rest).ok()?;
        // The first letters of `America/Lima` do not mean "before noon".
        if format.ends_with("%p") && rest[length..].starts_with(char::is_alphabetic) {
            return None;
        }
        *rest = &rest[length..];
        Some(parsed)
    })
}

/// Takes a date; `None` if the text begins with a time of day.
fn take_date(rest: &mut &str) -> Result<Option<Date>, Problem> {
    let digits = leading_digits(rest);
    let has_separator = rest[digits..].starts_with(['-', '/', '.', '年', '月']);
    let parsed = match (digits, has_separator) {
        (8 | 10 | 12 | 14 | 17, _) => take(rest, &["%Y%m%d"]),
        (4, true) => take(rest, &DATES),
        (1 | 2, true) => {
            return Err(Some("day and month can be confused; begin with the year".to_owned()));
        }
        _ => return Ok(None),
    };

    // No further digit may follow a day with a separator.
    let parsed = parsed.filter(|_| digits != 4 || leading_digits(rest) == 0);
    skip_word(rest, "日");
    let date = parsed.and_then(|parsed| parsed.to_date().ok());
    date.map(Some)
        .ok_or_else(|| Some("there is no such date; write year, month and day".to_owned()))
}

/// Takes a time of day, if there is one. After a date, it needs no colons.
fn take_clock(rest: &mut &str, follows_date: bool) -> Result<Option<Time>, Problem> {
    let digits = leading_digits(rest);
    let formats: &[&str] = match digits {
        0 => return Ok(None),
        1 | 2 if rest[digits..].starts_with(':') => &CLOCKS,
        2 if follows_date => &["%I %p", "%H"],
        4 if follows_date => &["%I%M %p", "%H%M"],
        6 if follows_date => &["%H%M%S%.f"],
        9 if follows_date => &["%H%M%S%f"],
        _ => return Err(None),
    };

    let time = take(rest, formats).and_then(|parsed| {
        let time = parsed.to_time().ok()?;
        if !skip_word(rest, ":") {
            return Some(time);
        }
        // mqadmin writes a number of milliseconds after the seconds, so `:5` is no fraction.
        parsed.second()?;
        let (millis, after) = rest.split_at(leading_digits(rest));
        *rest = after;
        time.with().millisecond(millis.parse().ok()?).build().ok()
    });
    time.map(Some)
        .ok_or_else(|| Some("there is no such time of day; write 14:00 or 14:00:30".to_owned()))
}

#[cfg(test)]
mod tests {
    use jiff::tz::TimeZone;
    use jiff::{Timestamp, ZonedDateTime};
    use proptest::prelude::*;
    use proptest::test_runner::{Config, RngSeed};

    use super::{Tense, duration_with_units, in_zone, parse};

    fn now() -> ZonedDateTime {
        "2026-12-26T10:00:00[Asia/Shanghai]".parse().unwrap()
    }

    fn understood(text: &str, tense: Tense) -> String {
        let time = Timestamp::from_millisecond(parse(text, tense, &now()).unwrap().0).unwrap();
        time.to_zoned_datetime(now().time_zone().clone()).strftime("%m-%d %H:%M:%S%.f").to_string()
    }

    #[test]
    fn times_as_users_type_them() {
        for text in [
            "20261226020000",
            "202612260200",
            "2026122602",
            "20261226 020000",
            "2026/12/26 2:00",
            "2026.12.26 2:00 AM",
            "2026年12月26日 2：00",
            "2026-12-26#02:00:00:000",
            "2026-12-26 02:00:00,000",
            "2026-12-25 18:00 UTC",
            "2026-12-26 3:00 GMT+9",
            "2026-12-25 13:00 America/New_York",
            "2026-12-25 12:00 America/Chicago",
            "2026年12月26日2:00",
            "2026-12-25T18:00:00Z",
            "Today 2:00",
            "2:00",
            "8h",
            "7h 60m ago",
            "1798221600",
            " 1798221600000 ",
        ] {
            assert_eq!(understood(text, Tense::Past), "12-26 02:00:00", "{text}");
        }
    }

    #[test]
    fn durations_have_units_of_fixed_length() {
        let millis = |text| duration_with_units(text).map(|duration| duration.as_millis());
        let known = ["500ms", "5 sec", "1h30m", "1.5h", "3d"].map(millis);
        assert_eq!(known, [500, 5000, 5_400_000, 5_400_000, 259_200_000].map(Some));
        for text in ["1M", "1mo", "1y", "10 30m", "1,500ms", "14:00:00", "-5s", "5s ago", "5", ""] {
            assert_eq!(millis(text), None, "{text}");
        }
    }

    #[test]
    fn the_option_decides_the_direction() {
        for (text, past, future) in [
            ("1h30m", "12-26 08:30:00", "12-26 11:30:00"),
            ("+1h", "12-26 11:00:00", "12-26 11:00:00"),
            ("11:00", "12-25 11:00:00", "12-26 11:00:00"),
            ("9:00:00.5", "12-26 09:00:00.5", "12-27 09:00:00.5"),
            ("9:00:00:5", "12-26 09:00:00.005", "12-27 09:00:00.005"),
            ("yesterday", "12-25 00:00:00", "12-25 00:00:00"),
            ("now", "12-26 10:00:00", "12-26 10:00:00"),
        ] {
            assert_eq!([Tense::Past, Tense::Future].map(|t| understood(text, t)), [past, future]);
        }
    }

    #[test]
    fn ambiguous_times_are_refused_with_the_cause() {
        for (text, cause) in [
            ("01/02/2026", "begin with the year"),
            ("1月2日", "begin with the year"),
            ("20261326015237", "no such date"),
            ("2026-02-30", "no such date"),
            ("2026-12-261", "no such date"),
            ("2026-12-26 25:00", "no such time of day"),
            ("2026-12-26 2:00:75", "no such time of day"),
            ("2026-12-26 2:00 CST", "`CST` is not a zone"),
            ("2026-10-25 2:30 Europe/Berlin", "twice on that day; add +02 or +01"),
            ("2026-03-29 2:30 Europe/Berlin", "skip"),
            ("7000000d", "too far"),
            ("1798221600000000", "write 10m"),
            ("10", "write 10m"),
        ] {
            let error = parse(text, Tense::Past, &now()).unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
    }

    #[test]
    fn only_local_times_get_a_zone() {
        assert_eq!(in_zone("2026-12-26 2:00", "Asia/Tokyo"), "2026-12-26 2:00 Asia/Tokyo");
        for text in ["10m", "now", "1798221600000", "2026-12-26T02:00:00Z"] {
            assert_eq!(in_zone(text, "Asia/Tokyo"), text);
        }
    }

    proptest! {
        #![proptest_config(Config { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() })]

        #[test]
        fn every_spelling_gives_the_same_instant(
            minutes in 17_000_000..33_000_000_i64,
            quarters in -48..=56_i32,
            format in prop::sample::select(&[
                "%Y%m%d%H%M%S %z", "%Y%m%d%H%M%S%3f UTC%:z", "%Y/%-m/%-d %-H:%M %:z",
                "%Y-%m-%d#%H:%M:%S:%3f%z", "%Y-%m-%d %-I:%M %p %:z", "%Y-%m-%dT%H:%M:%S%:z", "%s",
            ][..]),
        ) {
            let zone = TimeZone::fixed(jiff::tz::Offset::from_seconds(quarters * 900).unwrap());
            let time = Timestamp::from_second(minutes * 60).unwrap().to_zoned_datetime(zone);
            let text = time.strftime(format).to_string();
            prop_assert_eq!(parse(&text, Tense::Past, &now()).map(|t| t.0), Ok(minutes * 60_000));
            let local = time.strftime("%Y%m%d%H%M").to_string();
            prop_assert_eq!(parse(&local, Tense::Future, &time).map(|t| t.0), Ok(minutes * 60_000));
        }

        #[test]
        fn errors_quote_the_text(text in "[0-9]{0,17}[-0-9/.:#, +TZmhd年月日]{0,16}") {
            if let Err(error) = parse(&text, Tense::Past, &now()) {
                prop_assert!(error.contains(&text));
            }
        }
    }
}

//! Writes numbers, sizes, periods and times for people.

use indicatif::HumanCount;
use maud::{Markup, html};

use crate::scene::Scene;
use rmq_util::clock::TimestampMs;
use rmq_util::text::in_largest_unit;

/// Stands for a value that is not known.
pub const DASH: &str = "–";

/// A whole number with separators: `1,497`.
pub fn count(number: i64) -> String {
    format!("{}{}", if number < 0 { "−" } else { "" }, HumanCount(number.unsigned_abs()))
}

/// Like [`count`], for a number that may be unknown.
pub fn counted(number: Option<i64>) -> String {
    number.map_or_else(|| DASH.to_owned(), count)
}

/// The sum; `None` without numbers.
pub fn sum(numbers: impl Iterator<Item = i64>) -> Option<i64> {
    numbers.reduce(i64::saturating_add)
}

/// A number with a decimal place only if it is small: `0.4`, `12`, `1,240`.
pub fn decimal(number: f64) -> String {
    if number > 0.0 && number < 0.05 {
        "<0.1".to_owned()
    } else if number.abs() < 10.0 {
        format!("{number:.1}").trim_end_matches(".0").to_owned()
    } else {
        count(number.round() as i64)
    }
}

/// Messages per second.
pub fn rate(s: &Scene, number: Option<f64>) -> String {
    number.map_or_else(|| DASH.to_owned(), |number| s.fill("{0}/s", &[&decimal(number)]))
}

/// A share from 0 to 1: `17 %`.
pub fn percent(share: Option<f64>) -> String {
    share.map_or_else(|| DASH.to_owned(), |share| format!("{:.0} %", share * 100.0))
}

/// A period in its largest unit: `4 min`.
pub fn period(s: &Scene, ms: i64) -> String {
    let (number, unit) = in_largest_unit(ms.max(0));
    let text = match unit {
        "d" => "{0} days",
        "h" => "{0} h",
        "min" => "{0} min",
        _ => "{0} s",
    };
    s.fill(text, &[&count(number)])
}

/// The distance of a time from now: `6 min ago`, `in 2 h`.
pub fn relative(s: &Scene, time: Option<TimestampMs>) -> String {
    let time = time.unwrap_or_default().0;
    match TimestampMs::now().0.saturating_sub(time) {
        _ if time <= 0 => DASH.to_owned(),
        age @ -1000.. => s.fill("{0} ago", &[&period(s, age)]),
        age => s.fill("in {0}", &[&period(s, age.saturating_neg())]),
    }
}

/// A time in UTC, which the script of the page shows in the zone of the reader.
pub fn moment(time: i64) -> Markup {
    let instant = if time > 0 { jiff::Timestamp::from_millisecond(time).ok() } else { None };
    html! {
        @match instant {
            Some(at) => time datetime=(at) { (at.strftime("%F %T%.3f UTC")) },
            None => (DASH),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{count, decimal, percent};

    #[test]
    fn numbers_are_written_for_people() {
        assert_eq!([0, 999, 1497, -1_000_000].map(count), ["0", "999", "1,497", "−1,000,000"]);
        assert_eq!([0.0, 0.01, 0.44, 3.0, 1240.4].map(decimal), ["0", "<0.1", "0.4", "3", "1,240"]);
        assert_eq!(percent(Some(0.17)), "17 %");
    }
}

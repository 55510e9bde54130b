//! Writes views as HTML tables, for the web console.

use std::collections::BTreeMap;

use jiff::civil::DateTime;
use maud::{Markup, html};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use super::language::Language;
use super::view::Heading;
use rmq_util::time_zone;

/// Tables with more rows can be searched.
const FEW_ROWS: usize = 20;

/// Cells that are links: the heading, and the address. In the address, a heading in braces stands for
/// the cell of the same row under that heading.
const LINKS: &[(&str, &str)] = &[
    ("TOPIC", "/topics/{TOPIC}"),
    ("GROUP", "/groups/{GROUP}"),
    ("BROKER", "/brokers/{BROKER}"),
    ("ID", "/topics/{TOPIC}/messages/{ID}"),
    ("ACCOUNT", "/access/{ACCOUNT}"),
];

/// Most characters of a message's body on a page.
const LONGEST_BODY: usize = 100_000;

/// End of the headings of columns with seconds. Pages show these numbers as periods.
const SECONDS: &str = "(s)";

/// Length of a time as commands write it.
const TIME_LEN: usize = "2026-01-31 12:00:00.000".len();

/// Longer cells are wrapped.
const LONG_CELL: usize = 40;

/// Cells with these texts stand out.
const STATES: &[(&str, &str)] = &[
    ("ok", "good"),
    ("warning", "warning"),
    ("error", "bad"),
    ("unhealthy", "bad"),
    ("NOT_CONSUME_YET", "warning"),
    ("CONSUMED", "good"),
];

const UNRESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

/// Encodes `text` as a part of an address.
pub fn encoded(text: &str) -> String {
    utf8_percent_encode(text, UNRESERVED).to_string()
}

/// The options of a page for one table. The names in its query end with the number of the table, such as
/// `sort0`.
#[derive(Clone, Debug, Default)]
pub struct Asked {
    /// The whole query.
    pub query: BTreeMap<String, String>,
    /// Number of the table on its page.
    pub table: usize,
    /// Most rows that are shown at a time.
    pub most_rows: usize,
    /// Whether the columns for `-o wide` are shown.
    pub is_wide: bool,
    /// Language of the headings.
    pub language: Language,
}

impl Asked {
    /// The value of `name` for this table; empty if it is not in the query.
    pub fn get(&self, name: &str) -> &str {
        self.query.get(&format!("{name}{}", self.table)).map_or("", String::as_str)
    }

    /// The address of the same page with other values for this table.
    fn with(&self, values: &[(&str, &str)]) -> String {
        let mut query = self.query.clone();
        for (name, value) in values {
            query.insert(format!("{name}{}", self.table), (*value).to_owned());
        }
        let pairs = query.iter().filter(|(_, value)| !value.is_empty());
        let pairs = pairs.map(|(name, value)| format!("{}={}", encoded(name), encoded(value)));
        format!("?{}", pairs.collect::<Vec<_>>().join("&"))
    }
}

/// A table with the rows that `options` selects. The rows are already sorted.
pub fn table(columns: &[Heading], rows: Vec<Vec<String>>, options: &Asked) -> Markup {
    if rows.is_empty() {
        return Markup::default();
    }

    let find = options.get("find").to_lowercase();
    let is_searchable = rows.len() > FEW_ROWS || !find.is_empty();
    let is_found =
        |cells: &Vec<String>| cells.iter().any(|cell| cell.to_lowercase().contains(&find));
    let found: Vec<Vec<String>> = rows.into_iter().filter(is_found).collect();

    let first = options.get("from").parse().unwrap_or(0).min(found.len());
    let shown = &found[first..(first + options.most_rows).min(found.len())];
    html! {
        @if is_searchable { (search(options)) }
        div.table {
            table {
                thead { tr { @for column in columns { (heading(column, options)) } } }
                tbody {
                    @for row in shown {
                        tr { @for at in 0..columns.len() { (cell(columns, row, at)) } }
                    }
                }
            }
        }
        @if found.is_empty() { (note(options.language.say("Nothing found"))) }
        @if found.len() > options.most_rows { (pages(options, first, found.len())) }
    }
}

fn search(options: &Asked) -> Markup {
    let find = format!("find{}", options.table);
    let from = format!("from{}", options.table);
    let others = options.query.iter().filter(|(name, _)| **name != find && **name != from);
    let text = options.language.say("Find in this table");
    html! {
        form.search {
            @for (name, value) in others { input type="hidden" name=(name) value=(value); }
            input type="search" name=(find) value=(options.get("find")) placeholder=(text)
                aria-label=(text);
        }
    }
}

/// A heading. A click sorts by its column, numbers in descending order first.
fn heading(column: &Heading, options: &Asked) -> Markup {
    let name = column.name;
    let sorted = options.get("sort");
    let descending = format!("-{name}");
    let (order, next) = if sorted == name {
        (Some("ascending"), descending.as_str())
    } else if sorted == descending {
        (Some("descending"), name)
    } else if column.is_number {
        (None, descending.as_str())
    } else {
        (None, name)
    };

    let text = options.language.say(name.strip_suffix(SECONDS).unwrap_or(name));
    html! {
        th class=[column.is_number.then_some("number")] scope="col" aria-sort=[order] {
            a href=(options.with(&[("sort", next), ("from", "")])) { (text) }
        }
    }
}

fn cell(columns: &[Heading], row: &[String], at: usize) -> Markup {
    let column = &columns[at];
    let text = &row[at];
    if column.name.ends_with(SECONDS) {
        let period = |seconds: u32| rmq_util::text::duration_text(i64::from(seconds) * 1000);
        return html! { td.number { (text.parse().map_or_else(|_| text.clone(), period)) } };
    }
    let class =
        if text.len() > LONG_CELL { Some("long") } else { column.is_number.then_some("number") };
    let state = STATES.iter().find(|(state, _)| state == text).map(|(_, class)| *class);
    html! {
        td class=[class] {
            @match link(columns, row, column.name) {
                Some(address) if text != "-" => a href=(address) { (text) },
                _ => @match state {
                    Some(class) => span class=(class) { (text) },
                    None => (moment(text)),
                }
            }
        }
    }
}

/// `text`; if it is a time, the browser can show it in another time zone.
pub fn moment(text: &str) -> Markup {
    html! {
        @match instant(text) {
            Some(instant) => time datetime=(instant) { (text) },
            None => (with_code(text)),
        }
    }
}

/// `text`, whose first time the browser can show in another time zone.
fn with_times(text: &str) -> Markup {
    let mut times = text.match_indices('-').filter_map(|(dash, _)| {
        let start = dash.checked_sub("2026".len())?;
        let time = text.get(start..start + TIME_LEN)?;
        instant(time).map(|_| (start, time))
    });
    let Some((start, time)) = times.next() else { return html! { (text) } };
    let rest = &text[start + TIME_LEN..];
    // An offset after the time would contradict the other zone.
    let has_offset = matches!(rest.as_bytes(), [b' ', b'+' | b'-', _, _, b':', _, _]);
    let rest = if has_offset { "" } else { rest };
    html! { (&text[..start]) (moment(time)) (rest) }
}

/// The instant of a time that a command has formatted in the local time zone.
fn instant(text: &str) -> Option<String> {
    let is_time = text.len() == TIME_LEN && text.as_bytes()[4] == b'-';
    if !is_time {
        return None;
    }
    let local = text.parse::<DateTime>().ok()?;
    Some(local.to_zoned_datetime(time_zone::local()).ok()?.timestamp().to_string())
}

/// `text` with its commands, which are in backticks, as code.
pub fn with_code(text: &str) -> Markup {
    let parts: Vec<&str> = text.split('`').collect();
    html! {
        @if parts.len() % 2 == 1 {
            @for (at, part) in parts.iter().enumerate() {
                @if at % 2 == 1 { code { (part) } } @else { (part) }
            }
        } @else { (text) }
    }
}

/// The address for the cell under `heading`, if its row has all cells that the address needs.
fn link(columns: &[Heading], row: &[String], heading: &str) -> Option<String> {
    let (_, template) = LINKS.iter().find(|(name, _)| *name == heading)?;
    let mut parts = template.split(['{', '}']);
    let mut address = parts.next()?.to_owned();
    while let (Some(name), Some(text)) = (parts.next(), parts.next()) {
        let at = columns.iter().position(|column| column.name == name)?;
        address.push_str(&encoded(&row[at]));
        address.push_str(text);
    }
    Some(address)
}

fn pages(options: &Asked, first: usize, count: usize) -> Markup {
    let before = first.saturating_sub(options.most_rows);
    let next = first + options.most_rows;
    let say = |text| options.language.say(text);
    html! {
        nav.pages aria-label=(say("Pages of this table")) {
            @if first > 0 { a href=(options.with(&[("from", &before.to_string())])) { (say("Previous")) } }
            span { (first + 1) " – " (next.min(count)) " / " (count) }
            @if next < count { a href=(options.with(&[("from", &next.to_string())])) { (say("Next")) } }
        }
    }
}

/// A result that is no table.
pub fn text(text: &str) -> Markup {
    html! { pre { @for line in text.split_inclusive('\n') { (with_times(line)) } } }
}

/// The body of a message. Indents JSON, and shows only the start of a long text.
pub fn body(text: &str) -> Markup {
    let json = serde_json::from_str::<Value>(text).ok().filter(|json| !json.is_number());
    let indented = json.and_then(|json| serde_json::to_string_pretty(&json).ok());
    let text = indented.as_deref().unwrap_or(text);
    let end = text.char_indices().nth(LONGEST_BODY).map(|(at, _)| at);
    html! {
        pre.body tabindex="0" { (&text[..end.unwrap_or(text.len())]) }
        @if end.is_some() { (note("Only the start of the body is shown. JSON has all of it.")) }
    }
}

/// A remark.
pub fn note(text: &str) -> Markup {
    html! { p.note { (with_times(text)) } }
}

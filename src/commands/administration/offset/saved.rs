//! Reads the offsets that `rmq offset show` has written into a file, as JSON, JSON lines or CSV.

use std::collections::BTreeMap;
use std::io::{self, Cursor};
use std::path::Path;

use serde::Deserialize;
use serde::de::IgnoredAny;

use rmq_cli::encoding::{TextEncoding, copy_lines};
use rmq_cli::error::{CommandError, CommandResult};
use rmq_cli::lines::Lines;
use rmq_cli::output::spreadsheet::unmarked;
use rmq_cli::table::Table;
use rmq_cli::table::layout::LayoutArgs;
use rmq_protocol::names::{MessageQueue, QueueId, QueueOffset};
use rmq_util::text::reading::read_bytes;

const MAX_FILE_LEN: u64 = 64 << 20;
/// Most rows of a CSV file. Rows of JSON are longer, so the size of the file limits them.
const MAX_ROWS: usize = 1_000_000;

/// `None` stands for a queue in which the group had no offset.
pub(super) type NamedOffsets = BTreeMap<MessageQueue, Option<QueueOffset>>;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SavedRow {
    topic: String,
    broker_name: String,
    queue_id: i32,
    /// The key is required, and its value is null if the group had no offset.
    #[serde(deserialize_with = "Option::deserialize")]
    offset: Option<i64>,
    #[serde(default)]
    error: Option<IgnoredAny>,
}

/// Returns the offsets in the file at `path`. Fails if a queue had an error when the file was written.
pub(super) fn read(path: &Path, encoding: TextEncoding) -> CommandResult<NamedOffsets> {
    let name = path.display();
    let text = read_text(path, encoding)
        .map_err(|error| CommandError::io(format!("reading {name}"), &error))?;
    parse(&text).map_err(|problem| {
        CommandError::failed(format!("cannot read the offsets in {name}"))
            .because(problem)
            .hint("`rmq offset show GROUP -o json` prints such a file")
    })
}

fn read_text(path: &Path, encoding: TextEncoding) -> io::Result<String> {
    let bytes = read_bytes(path, MAX_FILE_LEN)?;
    let mut text = Vec::new();
    copy_lines(Lines::new(&bytes[..], Some(encoding)), &mut text)?;
    let text = String::from_utf8(text).map_err(io::Error::other)?;
    // Files that were joined have a byte order mark in the middle.
    Ok(text.replace("\n\u{feff}", "\n"))
}

fn parse(text: &str) -> Result<NamedOffsets, String> {
    let mut offsets = BTreeMap::new();
    for SavedRow { topic, broker_name, queue_id, offset, error } in rows(text)? {
        let queue = MessageQueue {
            topic: topic.into(),
            broker_name: broker_name.into(),
            queue_id: QueueId(queue_id),
        };

        let label = format!("queue {}:{queue_id} of {}", queue.broker_name, queue.topic);
        if error.is_some() {
            return Err(format!("{label} had failed when the file was written"));
        }
        if let Some(offset @ ..0) = offset {
            return Err(format!("{label} has the negative offset {offset}"));
        }
        if offsets.insert(queue, offset.map(QueueOffset)).is_some() {
            return Err(format!("{label} appears twice"));
        }
    }

    if offsets.values().all(Option::is_none) {
        return Err("the file has no offsets".to_owned());
    }
    Ok(offsets)
}

fn rows(text: &str) -> Result<Vec<SavedRow>, String> {
    let invalid =
        |error| format!("the file is not JSON with the keys of `rmq offset show`: {error}");
    match text.trim_start().chars().next() {
        None => Ok(Vec::new()),
        Some('[') => serde_json::from_str(text).map_err(invalid),
        Some('{') => {
            let rows = serde_json::Deserializer::from_str(text).into_iter();
            rows.collect::<Result<_, _>>().map_err(invalid)
        }
        Some(_) => {
            let mut line = 1;
            csv_rows(text, &mut line).map_err(|problem| format!("line {line}: {problem}"))
        }
    }
}

/// Reads a CSV file. `line` is set to the line that was read last.
fn csv_rows(text: &str, line: &mut u64) -> Result<Vec<SavedRow>, String> {
    let input = Cursor::new(text.to_owned());
    let mut table = Table::open(input, LayoutArgs::default(), TextEncoding::default(), line)
        .map_err(|error| error.to_string())?;
    let columns = Columns::find(table.columns())?;

    let mut rows = Vec::new();
    while let Some(cells) = table.row(line).map_err(|error| error.to_string())? {
        if rows.len() == MAX_ROWS {
            return Err(format!("the file has more than {MAX_ROWS} rows"));
        }
        rows.push(columns.read(&cells)?);
    }
    Ok(rows)
}

/// The positions of the columns in a CSV file.
struct Columns {
    topic: usize,
    broker_name: usize,
    queue_id: usize,
    offset: usize,
    error: Option<usize>,
    /// Number of columns up to the last one that has a name.
    width: usize,
}

impl Columns {
    /// Finds the columns by their keys, in any letter case.
    fn find(header: &[String]) -> Result<Self, String> {
        let optional = |key: &str| {
            let mut positions =
                (0..header.len()).filter(|at| header[*at].eq_ignore_ascii_case(key));
            match (positions.next(), positions.next()) {
                (Some(_), Some(_)) => Err(format!("the header has two columns `{key}`")),
                (position, _) => Ok(position),
            }
        };
        let required = |key: &str| {
            optional(key)?.ok_or_else(|| {
                format!("the header has no column `{key}`; it needs topic, brokerName, queueId and offset")
            })
        };
        Ok(Self {
            topic: required("topic")?,
            broker_name: required("brokerName")?,
            queue_id: required("queueId")?,
            offset: required("offset")?,
            error: optional("error")?,
            width: header.iter().rposition(|name| !name.is_empty()).map_or(0, |last| last + 1),
        })
    }

    fn read(&self, cells: &[String]) -> Result<SavedRow, String> {
        // The last row of a file that was cut off can end in the middle of its offset.
        if cells.len() < self.width {
            return Err(format!("the row ends after column {} of {}", cells.len(), self.width));
        }

        let offset = cells[self.offset].trim();
        let has_failed = self.error.is_some_and(|at| !cells[at].trim().is_empty());
        Ok(SavedRow {
            topic: unmarked(cells[self.topic].trim().to_owned()),
            broker_name: unmarked(cells[self.broker_name].trim().to_owned()),
            queue_id: whole_number("queueId", cells[self.queue_id].trim())?,
            offset: if offset.is_empty() { None } else { Some(whole_number("offset", offset)?) },
            error: has_failed.then_some(IgnoredAny),
        })
    }
}

/// Parses a cell. pandas writes `7.0` in a column that has empty cells.
fn whole_number<T: std::str::FromStr>(column: &str, cell: &str) -> Result<T, String> {
    let digits = cell.strip_suffix(".0").unwrap_or(cell);
    digits.parse().map_err(|_| {
        format!("the {column} `{cell}` is no whole number; write all digits, without separators")
    })
}

#[cfg(test)]
mod tests {
    use super::parse;

    const ROW: &str = r#"{"topic":"T","brokerName":"a","queueId":1,"offset":7,"error":null}"#;
    const HEADER: &str = "topic,brokerName,queueId,offset,error\n";

    #[test]
    fn three_formats_give_the_same_offsets() {
        for text in [format!("[{ROW}]"), format!("{ROW}\n"), format!("{HEADER}T,a,0,,\nT,a,1,7,\n")]
        {
            let offsets = parse(&text)
                .unwrap()
                .into_iter()
                .filter_map(|(queue, offset)| Some((queue.queue_id.0, offset?.0)));
            assert_eq!(Vec::from_iter(offsets), [(1, 7)], "{text}");
        }
    }

    #[test]
    fn a_spreadsheet_can_save_the_file() {
        let saved = format!("{HEADER}T,a,0,,\nT,a,1,7,\n");
        for text in [
            saved.replace(',', ";"),
            saved.replace(',', "\t"),
            saved.replace(',', ", "),
            saved.replace("topic", "Topic"),
            saved.replace('7', "7.0"),
            format!("{saved}  \n,,,,\n"),
            format!("Offsets of billing\n\n{saved}"),
        ] {
            assert_eq!(parse(&text), Ok(parse(&saved).unwrap()), "{text}");
        }
    }

    #[test]
    fn a_file_that_is_incomplete_or_ambiguous_is_refused() {
        for (text, problem) in [
            (format!("{HEADER}T,a,0,,timeout\nT,a,1,7,\n"), "had failed"),
            (format!("{ROW}\n{ROW}"), "twice"),
            (format!("{HEADER}T,a,0,-1,\n"), "negative"),
            (ROW.replace("offset", "after"), "missing field `offset`"),
            (format!("[{ROW}"), "EOF"),
            (String::new(), "no offsets"),
            (format!("{HEADER}T,a,0,5,\nT,a,1,12"), "line 3: the row ends after column 4 of 5"),
            (format!("{HEADER}T,a,0,1.23457E+11,\n"), "`1.23457E+11` is no whole number"),
            (format!("{HEADER}T,a,0,7,\n").replace("offset", "after"), "no column `offset`"),
            (format!("{HEADER}T,a,0,7,8\n").replace("error", "Offset"), "two columns `offset`"),
        ] {
            let error = parse(&text).unwrap_err();
            assert!(error.contains(problem), "{error}");
        }
    }
}

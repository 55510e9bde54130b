//! Finds the separator and the header of a table, and turns the table into plain CSV.
//!
//! The first row is the header unless it clearly is a title. A table whose header is ambiguous is rejected.

use std::io::{self, BufRead, Cursor, Read};

use csv::{ByteRecord, ReaderBuilder};

use super::TableError;
use crate::lines::{drop_cr, is_fence, read_until};

/// Rows of the sample that are examined.
const SAMPLE_ROWS: usize = 100;
const SEPARATORS: &[u8] = b",;\t|";
/// The separator of a table with one column. No text has this byte.
const NONE: u8 = 0xff;

/// Options that replace the detection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::Args)]
pub struct LayoutArgs {
    /// Line with the header of --input csv [default: detected]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub header_line: Option<u32>,
    /// Separator of --input csv: a character, tab or none [default: detected]
    #[arg(long, value_name = "CHAR", value_parser = separator)]
    pub separator: Option<u8>,
}

fn separator(text: &str) -> Result<u8, &'static str> {
    match text.as_bytes() {
        b"tab" | b"\\t" => Ok(b'\t'),
        b"none" => Ok(NONE),
        [byte] if !b"\"\r\n".contains(byte) => Ok(*byte),
        _ => Err("expected one ASCII character, tab or none"),
    }
}

/// How a table is written.
#[derive(Clone, Copy, Default)]
pub(super) struct Layout {
    separator: u8,
    pub(super) header_line: usize,
    pub(super) has_title: bool,
    /// Whether the first column has values but no name, as pandas and R write it.
    pub(super) has_index: bool,
    /// Whether a line of dashes follows the header, and spaces align the cells.
    pub(super) is_markdown: bool,
    /// Whether a space follows each separator.
    is_spaced: bool,
    is_fenced: bool,
}

/// A row with text.
struct Row {
    line: usize,
    cells: ByteRecord,
}

impl Row {
    /// The cells with text, each with its column.
    fn filled(&self) -> impl Iterator<Item = (usize, &[u8])> {
        self.cells.iter().map(<[u8]>::trim_ascii).enumerate().filter(|(_, cell)| !cell.is_empty())
    }

    fn width(&self) -> usize {
        self.filled().last().map_or(0, |(at, _)| at + 1)
    }

    fn has_number(&self) -> bool {
        self.filled().any(|(_, cell)| cell[0].is_ascii_digit())
    }

    fn names_body(&self) -> bool {
        self.filled().any(|(_, cell)| cell.eq_ignore_ascii_case(b"body") || cell == b"bodyHex")
    }
}

/// How well a separator explains the sample. The fields are compared in this order, and the largest score wins.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Score {
    splits_header: bool,
    splits_rows: bool,
    has_clear_header: bool,
    /// Number of rows that have the usual number of cells.
    usual_rows: usize,
    /// The usual number of cells in a row.
    usual_len: usize,
}

impl Layout {
    /// Examines the start of the input.
    pub(super) fn of(sample: &[u8], given: LayoutArgs) -> Result<Self, TableError> {
        // Excel declares the separator in a first line `sep=;`.
        let mut lines = (1..).zip(sample.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii));
        let (line, first) = lines.find(|(_, text)| !text.is_empty()).unwrap_or_default();
        let declared = first.strip_prefix(b"sep=").map(|rest| *rest.first().unwrap_or(&b'\t'));
        let header_line =
            given.header_line.map_or(line + usize::from(declared.is_some()), |n| n as usize);
        let start = Self { header_line, is_fenced: is_fence(first), ..Self::default() };

        // Try each separator. They are reversed because `max_by_key` takes the last of equal scores.
        let only = given.separator.or(declared);
        let separators = if only.is_some() { only.as_slice() } else { SEPARATORS };
        let candidates = separators.iter().rev().map(|&separator| {
            let rows = Self { separator, is_spaced: true, ..start }.rows(sample);
            let frequency = |len: usize| rows.iter().filter(|row| row.cells.len() == len).count();
            // Titles have one cell, and can outnumber the rows of a short table.
            let lens = rows.iter().map(|row| row.cells.len());
            let len = lens.max_by_key(|len| (frequency(*len) * len.min(&2), *len)).unwrap_or(1);
            let header = if given.header_line.is_some() { Ok(0) } else { header(&rows, len) };
            let (Ok(at) | Err(at)) = header;
            let score = Score {
                splits_header: rows.get(at).is_some_and(|row| row.cells.len() > 1),
                splits_rows: len > 1,
                has_clear_header: header.is_ok(),
                usual_rows: frequency(len),
                usual_len: len,
            };
            (score, separator, header, rows)
        });
        let (score, separator, header, rows) =
            candidates.max_by_key(|(score, ..)| *score).expect("a separator");

        let at = header.map_err(|at| TableError::AmbiguousHeader {
            first: rows[0].line,
            other: rows[at].line,
        })?;
        let header_line = match rows.get(at) {
            Some(row) => row.line,
            None if given.header_line.is_none() => header_line,
            None => return Err(TableError::NoHeaderAt { line: header_line }),
        };

        let separator = only.unwrap_or(if score.splits_header { separator } else { NONE });
        let mut layout = Self { separator, header_line, has_title: at > 0, ..start };
        if let [header, below @ ..] = &layout.rows(sample)[..] {
            let has_first = |row: &Row| !row.cells[0].trim_ascii().is_empty();
            let is_rule = |row: &Row| {
                row.cells.iter().any(|cell| cell.windows(2).any(|two| two == b"--"))
                    && row.cells.as_slice().iter().all(|byte| b"-: ".contains(byte))
            };
            layout.has_index = !has_first(header) && below.iter().any(has_first);
            layout.is_markdown = separator == b'|' && below.first().is_some_and(is_rule);
            layout.is_spaced = header.width() > 1
                && header
                    .cells
                    .iter()
                    .take(header.width())
                    .skip(1)
                    .all(|cell| cell.starts_with(b" "));
        }
        Ok(layout)
    }

    fn rows(self, sample: &[u8]) -> Vec<Row> {
        let mut plain = Vec::new();
        self.plain(sample)
            .read_to_end(&mut plain)
            .expect("a sample is shorter than the longest line");

        let records = self.reader(&plain[..]).into_byte_records().map_while(Result::ok);
        let rows = records.filter_map(|cells| {
            // The position of a record is before the empty lines above it.
            let at = cells.position()?;
            let ends = plain[at.byte() as usize..].iter().take_while(|byte| b"\r\n".contains(byte));
            Some(Row {
                line: at.line() as usize + ends.filter(|byte| **byte == b'\n').count(),
                cells,
            })
        });
        rows.filter(|row| row.width() > 0).take(SAMPLE_ROWS).collect()
    }

    /// Empties the lines that are no rows, and drops the spaces that belong to separators and the
    /// CR that ends a row.
    pub(super) fn plain<R: BufRead>(self, input: R) -> impl Read + use<R> {
        Plain { input, layout: self, number: 0, is_quoted: false, line: Cursor::default() }
    }

    pub(super) fn reader<R: Read>(self, plain: R) -> csv::Reader<R> {
        ReaderBuilder::new()
            .has_headers(false)
            .flexible(true)
            .delimiter(self.separator)
            .from_reader(plain)
    }
}

/// Returns the index of the header in a table whose usual row has `len` cells. If the header is ambiguous,
/// the error is the index of the row that could be the header instead of the first row.
fn header(rows: &[Row], len: usize) -> Result<usize, usize> {
    // The candidate is the first row that is as wide as the table.
    let width = rows.iter().filter(|row| row.cells.len() == len).map(Row::width).max().unwrap_or(0);
    let at = rows.iter().position(|row| row.width() >= width).unwrap_or(0);
    let follows_gap = |at: usize| {
        let breaks = |row: &Row| row.cells.as_slice().iter().filter(|byte| **byte == b'\n').count();
        rows.get(at).is_some_and(|row| row.line > rows[at - 1].line + breaks(&rows[at - 1]) + 1)
    };
    let is_set_off = |at: usize| follows_gap(at) && !follows_gap(at + 1) && at + 1 < rows.len();

    if rows.first().is_none_or(Row::names_body) {
        return Ok(0);
    }
    if at == 0 {
        return if is_set_off(1) && !rows[1].has_number() { Err(1) } else { Ok(0) };
    }

    // The rows above the candidate are a title if an empty line sets them off. Short rows also are, if all
    // of them are marked, or if all rows below the candidate have numbers.
    let above = &rows[..at];
    let below = &rows[at + 1..];
    let is_marked =
        |row: &Row| row.cells[0].starts_with(b"#") || (width > 2 && row.cells.len() >= width);
    let heads_numbers = !below.is_empty() && below.iter().all(Row::has_number);
    let is_short = above.iter().all(|row| row.filled().count() * 2 <= width);
    let is_title = is_set_off(at) || (is_short && (heads_numbers || above.iter().all(is_marked)));
    if is_title && !rows[at].has_number() { Ok(at) } else { Err(at) }
}

/// The reader that [`Layout::plain`] returns.
struct Plain<R> {
    input: R,
    layout: Layout,
    number: usize,
    /// Whether the last line has ended within quotes.
    is_quoted: bool,
    line: Cursor<Vec<u8>>,
}

impl<R: BufRead> Read for Plain<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.line.fill_buf()?.is_empty() {
            let Layout { separator, header_line, is_markdown, is_spaced, is_fenced, .. } =
                self.layout;
            let (mut line, has_end) = read_until(&mut self.input, b"\n")?;
            self.number += 1;
            if self.number < header_line
                || (is_markdown && self.number == header_line + 1)
                || (is_fenced && !self.is_quoted && is_fence(&line))
            {
                line.clear();
            }

            // A quote opens at the start of a cell, or directly after a closing one.
            let mut may_open = true;
            let mut follows_separator = false;
            line.retain(|&byte| {
                if follows_separator && is_spaced && byte == b' ' {
                    return false;
                }
                let is_quote = byte == b'"' && (self.is_quoted || may_open);
                self.is_quoted ^= is_quote;
                follows_separator = byte == separator && !self.is_quoted;
                may_open = is_quote || follows_separator;
                true
            });
            if has_end {
                if !self.is_quoted {
                    drop_cr(&mut line);
                }
                line.push(b'\n');
            }
            self.line = Cursor::new(line);
        }
        self.line.read(buffer)
    }
}

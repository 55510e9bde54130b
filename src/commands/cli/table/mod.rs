//! Reads CSV as spreadsheets save it: with any usual separator, with title rows above
//! the header, and with empty rows. Every command that takes a CSV file reads it here.

pub mod layout;

use std::collections::HashSet;
use std::io::{Cursor, ErrorKind, Read, Take};

use csv::StringRecord;

use self::layout::{Layout, LayoutArgs};
use crate::encoding::TextEncoding;
use crate::lines::{Lines, MAX_LINE_LEN};
use rmq_util::text::INPUT_LOG;

/// Separator and header row are detected in this many bytes at the start of the input.
const SAMPLE_LEN: u64 = 64 << 10;
/// Most cells of a row. A sheet of Excel has as many columns.
const MAX_COLUMNS: usize = 16_384;
/// Appended to the input as a separate row. If this marker ends up inside a cell, a quote was not
/// closed.
const END: &str = "\n\0\n";

/// Why a table cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum TableError {
    #[error("the header can be line {first} or {other}")]
    AmbiguousHeader { first: usize, other: usize },
    #[error("--header-line {line} is not at the start of a table")]
    NoHeaderAt { line: usize },
    #[error("the header has two columns `{0}`")]
    RepeatedColumn(String),
    /// The column is counted from 1.
    #[error("column {0} has a value, but no name")]
    UnnamedColumn(usize),
    #[error("the row is longer than {} MiB", MAX_LINE_LEN >> 20)]
    LongRow,
    #[error("the row has {0} columns; the limit is {MAX_COLUMNS}")]
    WideRow(usize),
    #[error("a quote is not closed")]
    OpenQuote,
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Csv(#[from] csv::Error),
}

/// The rows below the header of a table.
pub struct Table {
    reader: csv::Reader<Take<Box<dyn Read + Send>>>,
    is_markdown: bool,
    columns: Vec<String>,
}

impl Table {
    /// Reads the input up to its header. `line` is set to the line that was read last.
    pub fn open(
        input: impl Read + Send + 'static,
        given: LayoutArgs,
        encoding: TextEncoding,
        line: &mut u64,
    ) -> Result<Self, TableError> {
        let mut input = Lines::new(input, Some(encoding));
        let mut sample = Vec::new();
        let layout = match input.by_ref().take(SAMPLE_LEN).read_to_end(&mut sample) {
            Ok(_) => Layout::of(&sample, given)?,
            // The rows above an invalid byte can be read, and the error occurs again at its line.
            Err(error) if error.kind() == ErrorKind::InvalidData => {
                let len = memchr::memrchr(b'\n', &sample).map_or(0, |at| at + 1);
                let Ok(layout) = Layout::of(&sample[..len], given) else {
                    *line = memchr::memchr_iter(b'\n', &sample).count() as u64 + 1;
                    return Err(error.into());
                };
                layout
            }
            Err(error) => return Err(error.into()),
        };

        // The reader starts at the sample again. `cells` sets the limit of `take` for each row.
        let input: Box<dyn Read + Send> =
            Box::new(layout.plain(Cursor::new(sample).chain(input)).chain(END.as_bytes()));
        let reader = layout.reader(input.take(0));
        let mut table = Self { reader, is_markdown: layout.is_markdown, columns: Vec::new() };

        table.columns =
            table.cells(line)?.iter().flatten().map(|name| name.trim().to_owned()).collect();
        if layout.has_index {
            let is_taken = table.columns.iter().any(|name| name == "index");
            table.columns[0] = if is_taken { "_index" } else { "index" }.to_owned();
        }
        if layout.has_title {
            tracing::warn!(target: INPUT_LOG, line = layout.header_line, "the rows above the header are skipped");
        }

        let mut seen = HashSet::new();
        match table.columns.iter().find(|name| !name.is_empty() && !seen.insert(*name)) {
            Some(name) => Err(TableError::RepeatedColumn(name.clone())),
            None => Ok(table),
        }
    }

    /// The names in the header. A column without values can have an empty name.
    pub fn columns(&self) -> &[String] {
        &self.columns
    }

    /// Returns the next row, which can have fewer cells than the header. `line` is set to its first
    /// line.
    pub fn row(&mut self, line: &mut u64) -> Result<Option<Vec<String>>, TableError> {
        let Some(cells) = self.cells(line)? else { return Ok(None) };
        let is_named = |at: usize| self.columns.get(at).is_some_and(|name| !name.is_empty());
        match (0..cells.len()).find(|at| !is_named(*at) && !cells[*at].trim().is_empty()) {
            Some(at) => Err(TableError::UnnamedColumn(at + 1)),
            None => Ok(Some(cells)),
        }
    }

    /// Returns the cells of the next row that is not empty.
    fn cells(&mut self, line: &mut u64) -> Result<Option<Vec<String>>, TableError> {
        let mut record = StringRecord::new();
        loop {
            self.reader.get_mut().set_limit(MAX_LINE_LEN as u64);
            let read = self.reader.read_record(&mut record);
            // The position of a record is above the empty lines before it, so count back from its end.
            let end = self.reader.position().line();
            *line = end - record.as_slice().matches('\n').count() as u64;

            if self.reader.get_ref().limit() == 0 {
                return Err(TableError::LongRow);
            }
            let is_row = read.inspect_err(|_| *line = end)?;
            if record.as_slice().ends_with(END) {
                return Err(TableError::OpenQuote);
            }
            // The end of a complete row is in the next line.
            *line -= 1;
            if !is_row || record.as_slice() == END.trim_ascii() {
                return Ok(None);
            }
            if record.len() > MAX_COLUMNS {
                return Err(TableError::WideRow(record.len()));
            }

            if record.iter().any(|cell| !cell.trim_ascii().is_empty()) {
                let text =
                    |cell: &str| if self.is_markdown { cell.trim_ascii() } else { cell }.to_owned();
                return Ok(Some(record.iter().map(text).collect()));
            }
        }
    }
}

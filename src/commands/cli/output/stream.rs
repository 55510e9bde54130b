//! Prints results as soon as they arrive. The complete output is one valid document.

use serde::Serialize;

use super::view::View;
use super::{Format, Printer};
use crate::error::{CommandError, CommandResult};

/// Prints views one after another in the format of the printer.
pub struct Stream<'p> {
    out: &'p Printer,
    written: u64,
}

impl<'p> Stream<'p> {
    /// Creates a stream that prints to `out`.
    pub fn new(out: &'p Printer) -> Self {
        Self { out, written: 0 }
    }

    /// Prints one view. If results are tables, prints `text` instead.
    pub fn push<T: View>(
        &mut self,
        view: impl FnOnce() -> T,
        text: impl FnOnce() -> Vec<u8>,
    ) -> CommandResult {
        let first = self.written == 0;
        self.written += 1;
        match self.out.format() {
            _ if self.out.kept.is_some() => self.out.list(&[view()]),
            Format::Table | Format::Wide => self.out.raw(&text()),
            Format::Json => self.out.raw(&json(&view(), self.separators())?),
            Format::Jsonl if self.out.view.columns.is_empty() => {
                self.out.raw(&json(&view(), self.separators())?)
            }
            Format::Csv if !first => {
                // Only the first row has a header.
                let both = self.out.csv(&[view()])?;
                self.out.raw(both.split_once('\n').map_or("", |(_, row)| row).as_bytes())
            }
            _ => self.out.list(&[view()]),
        }
    }

    /// Whether results are lines of text.
    pub fn is_text(&self) -> bool {
        self.out.is_table()
    }

    /// Prints a JSON value that is no view, or a line of text.
    pub fn push_json(&mut self, json: &[u8]) -> CommandResult {
        self.written += 1;
        let Separators { before, after } = self.separators();
        self.out.raw(&[before.as_bytes(), json, after.as_bytes()].concat())
    }

    /// The texts before and after the value that was counted last.
    fn separators(&self) -> Separators {
        match (self.out.format(), self.written) {
            (Format::Json, 1) => Separators { before: "[\n  ", after: "" },
            (Format::Json, _) => Separators { before: ",\n  ", after: "" },
            _ => Separators { before: "", after: "\n" },
        }
    }

    /// Ends the document.
    pub fn finish(self) -> CommandResult {
        match (self.out.format(), self.written) {
            (Format::Json, 0) => self.out.text("[]"),
            (Format::Json, _) => self.out.text("\n]"),
            _ => Ok(()),
        }
    }
}

/// Prints a list of any length in bounded memory. A long table is printed in parts.
pub struct Listing<'p, T> {
    stream: Stream<'p>,
    rows: Vec<T>,
    len: usize,
}

impl<'p, T: View> Listing<'p, T> {
    /// Bytes that a row takes besides its body, and that all waiting rows may take.
    const ROW_LEN: usize = 1 << 10;
    const MAX_LEN: usize = 16 << 20;

    pub fn new(out: &'p Printer) -> Self {
        Self { stream: Stream::new(out), rows: Vec::new(), len: 0 }
    }

    /// Adds a row whose body has `len` bytes.
    pub fn push(&mut self, row: T, len: usize) -> CommandResult {
        let view = &self.stream.out.view;
        // The options for rows and columns need the whole list.
        if self.len > Self::MAX_LEN && view.columns.is_empty() && view.sort_by.is_none() {
            self.flush()?;
        }
        self.rows.push(row);
        self.len += Self::ROW_LEN + len;
        Ok(())
    }

    fn flush(&mut self) -> CommandResult {
        self.len = 0;
        let rows = std::mem::take(&mut self.rows);
        if self.stream.is_text() {
            return self.stream.out.list(&rows);
        }
        rows.into_iter().try_for_each(|row| self.stream.push(|| row, Vec::new))
    }

    pub fn finish(mut self) -> CommandResult {
        if self.stream.written == 0 {
            return self.stream.out.list(&self.rows);
        }
        self.flush()?;
        self.stream.finish()
    }
}

/// The texts around a value in the output.
struct Separators {
    before: &'static str,
    after: &'static str,
}

/// Encodes `view` between its separators.
fn json(view: &impl Serialize, separators: Separators) -> CommandResult<Vec<u8>> {
    let Separators { before, after } = separators;
    // Enough for a short message, so that the buffer seldom grows.
    let mut text = Vec::with_capacity(1000);
    text.extend_from_slice(before.as_bytes());
    serde_json::to_writer(&mut text, view).map_err(|error| {
        CommandError::failed("the result cannot be written as JSON").because(error)
    })?;
    text.extend_from_slice(after.as_bytes());
    Ok(text)
}

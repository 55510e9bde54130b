//! Prints results as soon as they arrive. The complete output is one valid document.

use serde::Serialize;

use super::view::View;
use super::{Format, Printer};
use crate::commands::cli::error::{CommandError, CommandResult};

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
    pub(crate) fn is_text(&self) -> bool {
        self.out.is_table()
    }

    /// Prints a JSON value that is no view, or a line of text.
    pub(crate) fn push_json(&mut self, json: &[u8]) -> CommandResult {
        self.written += 1;
        let (before, after) = self.separators();
        self.out.raw(&[before.as_bytes(), json, after.as_bytes()].concat())
    }

    /// The texts before and after the value that was counted last.
    fn separators(&self) -> (&'static str, &'static str) {
        match (self.out.format(), self.written) {
            (Format::Json, 1) => ("[\n  ", ""),
            (Format::Json, _) => (",\n  ", ""),
            _ => ("", "\n"),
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

/// Encodes `view` between two texts.
fn json(view: &impl Serialize, (before, after): (&str, &str)) -> CommandResult<Vec<u8>> {
    // Enough for a short message, so that the buffer seldom grows.
    let mut text = Vec::with_capacity(1000);
    text.extend_from_slice(before.as_bytes());
    serde_json::to_writer(&mut text, view).map_err(|error| {
        CommandError::failed("the result cannot be written as JSON").because(error)
    })?;
    text.extend_from_slice(after.as_bytes());
    Ok(text)
}

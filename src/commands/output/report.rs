//! What a command has found out, before it is printed. Pages of the console get the same from the same function.

use super::Printer;
use super::view::View;
use crate::commands::cli::error::CommandResult;

pub(crate) struct Report<T> {
    pub(crate) found: T,
    /// An error if `found` is incomplete, or shows a problem.
    pub(crate) ending: CommandResult,
}

/// Rows, or the error because of which there are none.
pub(crate) type Rows<T> = CommandResult<Report<Vec<T>>>;

impl<T> Report<T> {
    pub(crate) fn whole(found: T) -> Self {
        Self { found, ending: Ok(()) }
    }
}

impl Printer {
    /// Prints the rows, and ends as the report does.
    pub(crate) fn report<T: View>(&self, report: Report<Vec<T>>) -> CommandResult {
        self.list(&report.found).and(report.ending)
    }
}

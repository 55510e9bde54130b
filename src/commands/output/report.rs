//! What a command has found out, before it is printed. Pages of the console get the same from the same function.

use std::collections::BTreeSet;

use super::Printer;
use super::view::View;
use crate::commands::cli::error::{CommandError, CommandResult, Kind};
use crate::engine::admin::Answers;

pub(crate) struct Report<T> {
    pub(crate) found: T,
    /// An error if `found` is incomplete ([`Answers::conclude`]), or shows a problem.
    pub(crate) ending: CommandResult,
}

/// Rows, or the error because of which there are none.
pub(crate) type Rows<T> = CommandResult<Report<Vec<T>>>;

impl<T> Report<T> {
    pub(crate) fn map<U>(self, change: impl FnOnce(T) -> U) -> Report<U> {
        Report { found: change(self.found), ending: self.ending }
    }

    pub(crate) fn whole(found: T) -> Self {
        Self { found, ending: Ok(()) }
    }
}

/// Joins the first of many lines.
pub(crate) fn abridged(mut lines: Vec<String>) -> String {
    const MOST: usize = 10;
    if let rest @ 2.. = lines.len().saturating_sub(MOST) {
        lines.truncate(MOST);
        lines.push(format!("and {rest} more"));
    }
    lines.join("\n")
}

impl Printer {
    /// Takes over the gaps of an inquiry, which decide how the command ends.
    pub(crate) fn note_gaps(&self, answers: Answers) {
        answers.cut.iter().for_each(|text| self.warn(text));
        let mut causes = BTreeSet::new();
        causes.extend(answers.gaps.into_iter().map(|gap| gap.failure.message));
        self.gaps.lock().extend(causes);
    }

    /// For a preview, which has to succeed so that the change can be made on the servers that answer.
    pub(crate) fn only_warn_of_gaps(&self) {
        let gaps = std::mem::take(&mut *self.gaps.lock());
        gaps.iter().for_each(|gap| self.warn(gap));
    }

    /// How a command ends that would have this `ending` without the noted gaps.
    pub(crate) fn ending_with_gaps(&self, ending: CommandResult) -> CommandResult {
        let mut gaps = std::mem::take(&mut *self.gaps.lock());
        match ending {
            _ if gaps.is_empty() => ending,
            Ok(()) => Err(CommandError::new(Kind::Partial, "the result is incomplete")
                .because(abridged(gaps))
                .hint("rmq doctor")),
            Err(error) if error.kind == Kind::NotFound => {
                gaps.splice(..0, error.cause.clone());
                Err(error
                    .because(abridged(gaps))
                    .hint("not all servers were searched; `rmq doctor` says why"))
            }
            failure => failure,
        }
    }

    /// Prints the rows, and ends as the report does.
    pub(crate) fn report<T: View>(&self, report: Report<Vec<T>>) -> CommandResult {
        self.list(&report.found).and(report.ending)
    }
}

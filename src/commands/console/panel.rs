//! Runs a command in this process, and collects its results for a page.

use clap::ArgMatches;
use maud::{Markup, PreEscaped, html};
use serde_json::{Value, json};

use crate::commands::cli::common_args::GlobalArgs;
use crate::commands::cli::error::{CommandError, CommandResult, Kind};
use crate::commands::cli::invocation::Cli;
use crate::commands::output::html::{Asked, encoded, note, with_code};
use crate::commands::output::language::Language;
use crate::commands::output::{Format, Printer};
use crate::commands::parser::{Help, Row, Table};

/// The results of a command, and its error.
pub struct Outcome {
    text: String,
    error: Option<CommandError>,
}

/// Runs a command of `table`. `asked` selects and sorts the rows of its results.
pub fn run(
    table: &Table,
    global: GlobalArgs,
    words: &[String],
    format: Format,
    asked: Asked,
) -> Outcome {
    run_with(table, global, words, format, asked, &|row, matches, cli| row.run(matches, cli))
}

/// Like [`run`], but calls `work` in place of the command.
pub fn run_with(
    table: &Table,
    global: GlobalArgs,
    words: &[String],
    format: Format,
    asked: Asked,
    work: &dyn Fn(&'static Row, &ArgMatches, &Cli) -> CommandResult,
) -> Outcome {
    let (row, matches) = match parsed(table, words) {
        Ok(parsed) => parsed,
        Err(error) => return Outcome { text: String::new(), error: Some(error) },
    };
    let mut view = row.view_args(&matches);
    let sort = asked.get("sort");
    if !sort.is_empty() {
        view.sort_by = Some(sort.to_owned());
    }
    let cli = Cli { global, out: Printer::for_browser(format, asked).with_view(view) };
    let ended = work(row, &matches, &cli);
    Outcome { text: cli.out.collected(), error: ended.err() }
}

/// Finds the command that `words` begin with, and parses its arguments.
fn parsed(table: &Table, words: &[String]) -> CommandResult<(&'static Row, ArgMatches)> {
    let is_called = |row: &&'static Row| {
        let mut words = words.iter();
        row.path.split(' ').all(|expected| words.next().is_some_and(|word| word == expected))
    };
    let row = table.rows().filter(is_called).max_by_key(|row| row.path.len());
    let row = row.ok_or_else(|| CommandError::usage("there is no such command"))?;
    let arguments = words.iter().skip(row.path.split(' ').count());
    let parser = row.parser(row.path, Help::Short).no_binary_name(true);
    let matches = parser.try_get_matches_from(arguments);
    Ok((row, matches.map_err(|error| CommandError::usage(error.to_string()))?))
}

impl Outcome {
    /// Results that no command has written.
    pub fn of(text: String) -> Self {
        Self { text, error: None }
    }

    /// For a command that did not run.
    pub fn refused(reason: &str) -> Self {
        Self { text: String::new(), error: Some(CommandError::usage(reason)) }
    }

    /// The results for a file, or the error if they are missing or incomplete. A command that fails
    /// because of what its results show, such as `doctor`, has complete results.
    pub fn into_file(self) -> CommandResult<String> {
        match self.error {
            Some(error) if error.kind != Kind::Failed || self.text.is_empty() => Err(error),
            _ => Ok(self.text),
        }
    }

    /// Whether the command has succeeded.
    pub fn is_done(&self) -> bool {
        self.error.is_none()
    }

    /// The results and the error for a page.
    pub fn html(&self, language: Language) -> Markup {
        let say = |text| language.say(text);
        html! {
            (PreEscaped(&self.text))
            @if self.text.is_empty() && self.error.is_none() { (note(say("Nothing"))) }
            @match &self.error {
                Some(error) if !error.headline.is_empty() => (problem(error, language)),
                _ => {}
            }
        }
    }

    /// The results and the error as JSON.
    pub fn json(&self) -> Value {
        let result: Value = serde_json::from_str(&self.text).unwrap_or_default();
        match &self.error {
            None => json!({ "result": result }),
            Some(CommandError { kind, headline, cause, hint }) => json!({
                "result": result,
                "error": { "message": headline, "cause": cause, "hint": hint, "exitCode": kind.exit_code() },
            }),
        }
    }
}

/// An error for a page. That something does not exist is no more than a remark.
fn problem(error: &CommandError, language: Language) -> Markup {
    let CommandError { kind, headline, cause, hint } = error;
    let is_remark = *kind == Kind::NotFound;
    html! {
        div class=(if is_remark { "note" } else { "error" }) {
            p { @if is_remark { (with_code(headline)) } @else { strong { (with_code(headline)) } } }
            @if let Some(cause) = cause { p { (cause) } }
            @if let Some(hint) = hint { p { (language.say("Hint:")) " " (with_code(hint)) } }
            @if !is_remark && *kind != Kind::Usage {
                @let text = cause.as_ref().unwrap_or(headline);
                p { a href=(format!("/explain?text={}", encoded(text))) { (language.say("Explain this")) } }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::parsed;
    use crate::commands::console::pages::PAGES;
    use crate::commands::console::template::{filled, gaps};
    use crate::commands::table::COMMANDS;

    /// Parses `command` with its necessary gaps, and once with each of the others too.
    fn check(command: &'static str, preview: &str, is_view: bool) {
        let value = |name| match name {
            "setting" | "permission" => "a=PUB",
            "from" | "until" | "time" => "10m",
            // Valid as a name and as a number.
            _ => "7",
        };
        let optional = gaps(command).filter(|gap| gap.is_optional).map(|gap| Some(gap.name));
        for chosen in optional.chain([None]) {
            let given = gaps(command).filter(|gap| !gap.is_optional || chosen == Some(gap.name));
            let values = given.map(|gap| (gap.name.to_owned(), value(gap.name).to_owned()));
            let mut words = filled(command, &values.collect::<BTreeMap<_, _>>()).unwrap();
            let end = words.iter().position(|word| word == "--").unwrap_or(words.len());
            words.splice(end..end, preview.split_whitespace().map(str::to_owned));
            let (row, _) = parsed(&COMMANDS, &words).unwrap_or_else(|e| panic!("{words:?}: {e}"));
            assert_eq!(row.is_view, is_view, "{command}");
        }
    }

    #[test]
    fn every_command_of_a_page_is_valid() {
        for page in PAGES {
            for panel in page.panels.iter().filter(|panel| !panel.is_chart) {
                check(panel.command, "", true);
            }
            for change in page.changes {
                check(change.command, if change.has_preview { "--dry-run" } else { "" }, false);
                if let Some(command) = change.filled_by {
                    check(command, "", true);
                }
            }
        }
    }
}

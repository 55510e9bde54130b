//! Runs a command in this process, and collects its results for a page.

use std::sync::Arc;

use clap::ArgMatches;
use maud::{Markup, PreEscaped, html};
use serde_json::{Value, json};

use super::expression;
use crate::commands::cli::error::{CommandError, CommandResult, Kind};
use crate::commands::cli::invocation::Cli;
use crate::commands::console::access::User;
use crate::commands::output::html::{Asked, encoded, note, with_code};
use crate::commands::output::language::Language;
use crate::commands::output::progress::Meter;
use crate::commands::output::{Format, Printer};
use crate::commands::parser::{Help, Row, Table};

/// The results of a command, and its error.
pub struct Outcome {
    pub text: String,
    pub error: Option<CommandError>,
    /// Notes and warnings, unless `text` is HTML and contains them.
    pub notes: Vec<String>,
}

/// Runs a command of `table`. `asked` selects and sorts the rows of its results.
pub fn run(table: &Table, user: &User, words: &[String], format: Format, asked: Asked) -> Outcome {
    run_with(table, user, words, format, asked, None, &|row, matches, cli| row.run(matches, cli))
}

/// Like [`run`], but calls `work` in place of the command, and reports the progress to `meter`.
pub fn run_with(
    table: &Table,
    user: &User,
    words: &[String],
    format: Format,
    asked: Asked,
    meter: Option<Arc<Meter>>,
    work: &dyn Fn(&'static Row, &ArgMatches, &Cli) -> CommandResult,
) -> Outcome {
    let (row, matches) = match parsed(table, words) {
        Ok(parsed) => parsed,
        Err(error) => return Outcome::failed(error),
    };
    let mut view = row.view_args(&matches);
    let sort = asked.get("sort");
    if !sort.is_empty() {
        view.sort_by = Some(sort.to_owned());
    }
    let mut out = Printer::for_browser(format, asked).with_view(view).with_meter(meter);
    out.browser = user.browser;
    let cli = Cli { global: user.global.clone(), out };
    let ended = work(row, &matches, &cli);
    Outcome { text: cli.out.collected(), error: ended.err(), notes: cli.out.collected_notes() }
}

/// Finds the command that `words` begin with, and parses its arguments.
pub fn parsed(table: &Table, words: &[String]) -> CommandResult<(&'static Row, ArgMatches)> {
    let is_called = |row: &&'static Row| {
        let mut words = words.iter();
        row.path.split(' ').all(|expected| words.next().is_some_and(|word| word == expected))
    };
    let row = table.rows().filter(is_called).max_by_key(|row| row.path.len());
    let row = row.ok_or_else(|| CommandError::usage("there is no such command"))?;
    let options = words.iter().take_while(|word| *word != "--");
    options.filter_map(|word| word.strip_prefix("--where=")).try_for_each(expression::check)?;
    let arguments = words.iter().skip(row.path.split(' ').count());
    let parser = row.parser(row.path, Help::Short).no_binary_name(true);
    let matches = parser.try_get_matches_from(arguments);
    let matches = matches.map_err(|error| {
        // The paragraphs after the first one are about the command line.
        let text = error.to_string();
        CommandError::usage(
            text.split("\n\n").next().unwrap_or_default().trim_start_matches("error: "),
        )
    });
    Ok((row, matches?))
}

impl Outcome {
    /// Results that no command has written.
    pub fn of(text: String) -> Self {
        Self { text, error: None, notes: Vec::new() }
    }

    /// For a command that did not run.
    pub fn failed(error: CommandError) -> Self {
        Self { error: Some(error), ..Self::of(String::new()) }
    }

    /// The results for a file, or the error if they are missing or incomplete. A command that fails
    /// because of what its results show, such as `doctor`, has complete results.
    pub fn into_file(self) -> CommandResult<String> {
        match self.error {
            Some(error) if error.kind != Kind::Failed || self.text.is_empty() => Err(error),
            _ => Ok(self.text),
        }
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

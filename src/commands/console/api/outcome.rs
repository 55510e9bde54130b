//! The output of a command that ran for a program or a download.

use maud::{Markup, PreEscaped, html};
use serde_json::{Value, json};

use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::output::html::{encoded, note, with_code};
use rmq_cli::output::language::Language;

/// The results of a command, and its error.
pub struct Outcome {
    pub text: String,
    pub error: Option<CommandError>,
}

impl Outcome {
    /// Wraps results that do not come from a command.
    pub fn of(text: String) -> Self {
        Self { text, error: None }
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
            Some(CommandError { kind, headline, cause, hint, .. }) => json!({
                "result": result,
                "error": { "message": headline, "cause": cause, "hint": hint, "exitCode": kind.exit_code() },
            }),
        }
    }
}

/// Renders an error for a page. "Not found" is shown as a note, not as an error.
fn problem(error: &CommandError, language: Language) -> Markup {
    let CommandError { kind, headline, cause, hint, .. } = error;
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

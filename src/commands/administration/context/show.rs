//! `rmq context show`: show one named cluster, by default the current one.

use super::list::ContextRow;
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::contexts::Contexts;
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;

/// Show the settings of a context
#[derive(Debug, clap::Args)]
pub struct ContextShow {
    /// Name of the context [default: the current one]
    name: Option<String>,
}

impl Command for ContextShow {
    const EXAMPLES: &'static [&'static str] =
        &["rmq context show", "rmq context show local -o json"];
    const EXITS: &'static [Kind] = &[Kind::Failed, Kind::NotFound];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<ContextRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        let contexts = Contexts::load()?;
        let named = self.name.or_else(|| cli.global.context.clone());
        let name = named.or_else(|| contexts.selected_name()).ok_or_else(|| {
            CommandError::not_found("no context is selected").hint("rmq context use NAME")
        })?;
        let context = contexts.named(&name)?;
        cli.out.list(&ContextRow::named(&contexts, &name).into_iter().collect::<Vec<_>>())?;
        for (topic, form) in &context.topics {
            cli.out.note(&format!("Bodies of topic {topic} are decoded with {form}"));
        }
        Ok(())
    }
}

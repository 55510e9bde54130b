//! `rmq context use`: choose the current cluster.

use rmq_cli::command::Command;
use rmq_cli::contexts::{Contexts, context_of_environment};
use rmq_cli::error::{CommandResult, Kind};
use rmq_cli::invocation::Cli;

/// Select the current context
///
/// The choice holds in all terminals. For one terminal only, use `export RMQ_CONTEXT=NAME`.
#[derive(Debug, clap::Args)]
pub struct ContextUse {
    /// Name of the context
    name: String,
}

impl Command for ContextUse {
    const EXAMPLES: &'static [&'static str] = &["rmq context use local", "rmq context use staging"];
    const EXITS: &'static [Kind] = &[Kind::Failed, Kind::NotFound];

    fn run(self, cli: &Cli) -> CommandResult {
        let namesrv = Contexts::change(|contexts| {
            let namesrv = contexts.named(&self.name)?.namesrv.clone();
            contexts.current = Some(self.name.clone());
            Ok(namesrv)
        })?;
        cli.out.note(&format!("Current context: {} ({namesrv})", self.name));
        if let Some(other) = context_of_environment().filter(|other| *other != self.name) {
            cli.out.warn(&format!("RMQ_CONTEXT is set, so this terminal stays with {other}"));
        } else if std::env::var_os("NAMESRV_ADDR").is_some_and(|text| !text.is_empty()) {
            cli.out.warn("NAMESRV_ADDR is set and overrides the current context");
        }
        Ok(())
    }
}

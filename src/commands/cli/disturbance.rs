//! Asks before a command disturbs the applications of a cluster.
//!
//! Unlike [`Cli::confirm`], these questions never stop a script: without a terminal, the command
//! continues after a warning.

use super::error::{CommandError, CommandResult};
use super::invocation::Cli;

impl Cli {
    /// Asks for the name of the context if it is protected. Otherwise asks for a yes if there are
    /// `warnings`, unless `--yes` is given. `action` continues the words "this command".
    pub fn confirm_disturbance(&self, action: &str, warnings: &[String]) -> CommandResult {
        for warning in warnings {
            self.out.warn(warning);
        }

        // `None` means that there is no terminal to ask on.
        let answer = match self.context()? {
            Some((name, context)) if context.protected => {
                self.out.warn(&format!("context {name} is protected, and this command {action}"));
                let typed = self.out.ask_for_text("To continue, type the name of the context");
                typed.map(|typed| typed.trim() == name)
            }
            _ if warnings.is_empty() || self.global.yes => return Ok(()),
            _ => self.out.ask("Continue?"),
        };
        if answer == Some(false) {
            return Err(CommandError::failed("not confirmed, nothing was changed"));
        }
        Ok(())
    }

    /// Asks for the name of a protected context before a benchmark uses `topic`.
    pub fn confirm_load(&self, topic: &str) -> CommandResult {
        self.confirm_disturbance(&format!("puts load on topic `{topic}`"), &[])
    }
}

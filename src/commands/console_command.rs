//! `rmq console`. The command is in this crate because the pages need the table of all commands.

use rmq_cli::error::CommandResult;
use rmq_cli::invocation::Cli;
use rmq_cli::parser::Table;
use rmq_console::ConsoleArgs;

/// Show a cluster in the browser
///
/// Shows brokers, topics, consumer groups and messages, keeps them up to date, and can change them. Only this
/// machine can connect, unless --bind is given. Everybody else then has to sign in, as `admin` or `viewer`
/// with a password that is printed at the first start, or with an account of the cluster. The same login is
/// necessary if the console itself uses an account. With `Accept: application/json`, pages answer as JSON.
#[derive(Debug, clap::Args)]
pub struct Console {
    #[command(flatten)]
    options: ConsoleArgs,
}

impl Console {
    /// Serves the console until a signal stops it. Its pages show results of the commands in `table`.
    pub fn serve(&self, table: &'static Table, cli: &Cli) -> CommandResult {
        self.options.serve(table, cli)
    }
}

//! `rmq completions`: print completion scripts for shells.

use clap_complete::Shell;
use clap_complete::env::Shells;

use super::live::VARIABLE;
use rmq_cli::command::Command;
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;

/// Print a completion script for a shell
///
/// The script runs rmq at each completion. It completes commands, options and their values, and the
/// names of topics, groups, brokers, clusters, nodes, contexts and settings. If the cluster does not answer within 200 ms, its names
/// are not completed. You can install the script as a file, because it stays the same when rmq gets
/// new commands. For packages, the scripts are also in `completions/` in the source tree.
#[derive(Debug, clap::Args)]
pub struct Completions {
    /// Shell that runs the script
    #[arg(value_enum, value_name = "SHELL")]
    shell: Shell,
}

/// Returns the completion script for `shell`.
pub fn script(shell: Shell) -> std::io::Result<Vec<u8>> {
    match shell {
        Shell::Bash => return Ok(include_bytes!("complete.bash").to_vec()),
        Shell::Zsh => return Ok(include_bytes!("complete.zsh").to_vec()),
        _ => {}
    }

    let shells = Shells::builtins();
    let name = shell.to_string();
    let unknown = || std::io::Error::other(format!("there is no completion for {name}"));
    let completer = shells.completer(&name).ok_or_else(unknown)?;
    let mut text = Vec::new();
    completer.write_registration(VARIABLE, "rmq", "rmq", "rmq", &mut text)?;
    Ok(text)
}

impl Command for Completions {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq completions bash >> ~/.bash_completion",
        "rmq completions fish > ~/.config/fish/completions/rmq.fish",
    ];
    const EXITS: &'static [Kind] = &[Kind::Failed];

    fn run(self, cli: &Cli) -> CommandResult {
        let text = script(self.shell);
        cli.out.bytes(&[&text.map_err(|error| CommandError::io("writing the script", &error))?])
    }
}

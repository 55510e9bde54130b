//! `rmq export`: write metadata, settings or metrics of a cluster into a file or to standard
//! output.

pub mod cluster;
pub mod configs;
pub mod metadata;
pub mod metrics;

use std::path::PathBuf;

use rmq_cli::error::{CommandError, CommandResult};
use rmq_cli::invocation::Cli;
use rmq_cli::output::view::View;

/// Where a document goes.
#[derive(Debug, clap::Args)]
pub struct PlaceArgs {
    /// File to write to, instead of standard output
    #[arg(short, long, value_name = "FILE")]
    file: Option<PathBuf>,
}

impl PlaceArgs {
    /// Writes `document` into the file, as JSON. Without a file, prints it in the format of `-o`,
    /// by default as JSON.
    fn write<T: View>(&self, cli: &Cli, document: &T) -> CommandResult {
        let json = serde_json::to_string_pretty(document).map_err(|error| {
            CommandError::failed("cannot encode the result as JSON").because(error)
        })?;
        let Some(path) = &self.file else { return cli.out.item(document, || json) };
        std::fs::write(path, json + "\n")
            .map_err(|error| CommandError::io(format!("writing {}", path.display()), &error))?;
        cli.out.note(&format!("Wrote {}", path.display()));
        Ok(())
    }
}

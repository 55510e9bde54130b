//! `rmq export`: write metadata, settings or metrics of a cluster into a file or to standard
//! output.

pub(crate) mod cluster;
pub mod configs;
pub mod metadata;
pub mod metrics;

use std::path::PathBuf;

use crate::commands::cli::error::{CommandError, CommandResult};
use crate::commands::cli::invocation::Cli;
use crate::commands::output::view::{Column, View};
use crate::engine::admin::export::configs::Configs;
use crate::engine::admin::export::metadata::Metadata;
use crate::engine::admin::export::metrics::Metrics;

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

/// Implements [`View`] for documents, which have no rows: a table shows their name only.
macro_rules! document {
    ($($view:ty => $name:literal,)*) => {$(
        impl View for $view {
            fn columns() -> Vec<Column<Self>> {
                vec![Column::text("DOCUMENT", |_: &Self| $name.to_owned())]
            }

            fn name(&self) -> String {
                $name.to_owned()
            }
        }
    )*};
}

document! {
    Metadata => "metadata",
    Configs => "configs",
    Metrics => "metrics",
}

//! A source fetches the data of a page with the same function as a command. Its arguments come from the address.

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::marker::PhantomData;
use std::str::FromStr;
use std::sync::Arc;

use tokio::time::Instant;

use super::cache::CommandOutput;
use super::clusters::Cluster;
use super::command::cli_of;
use super::template::{ZONE, gaps};
use crate::access::User;
use rmq_cli::error::{CommandError, CommandResult};
use rmq_cli::invocation::Cli;
use rmq_cli::output::Format;
use rmq_cli::output::html::Asked;
use rmq_cli::output::report::Report;
use rmq_cli::times::in_zone;
use rmq_cli::values::EitherTense;

/// Period of sources that are fetched once for each page.
pub const ON_DEMAND: u64 = 3600;

/// A source whose result is a `T`.
pub struct Source<T> {
    pub any: AnySource,
    pub result: PhantomData<T>,
}

/// The result of any source.
pub trait Found: Any + Send + Sync + erased_serde::Serialize {}

impl<T: Any + Send + Sync + serde::Serialize> Found for T {}

type AnyReport = Report<Box<dyn Found>>;

#[derive(Clone, Copy)]
pub struct AnySource {
    /// Name in the addresses of downloads.
    pub name: &'static str,
    /// The command that prints the same data, without `rmq`.
    pub command: &'static str,
    /// Seconds between two fetches while a page is open.
    pub period: u64,
    pub fetch: fn(&Cli, &Given) -> CommandResult<AnyReport>,
}

impl AnySource {
    /// Fetches the result. Blocks.
    pub fn run(
        self,
        user: User,
        cluster: Arc<Cluster>,
        mut values: BTreeMap<String, String>,
    ) -> CommandOutput {
        // Results are cached by their command, so they must depend on nothing else.
        values.retain(|name, value| {
            !value.is_empty() && (name == ZONE || gaps(self.command).any(|gap| gap.name == name))
        });

        let began = Instant::now();
        let cli = cli_of(&user, Format::Json, Asked::default());
        let fetched = (self.fetch)(&cli, &Given { user, cluster, values });
        let fetched = fetched.map_err(|error| cli.explain_missing_topic(error));
        let has_gaps = !cli.out.gaps.lock().causes().is_empty();
        let output = CommandOutput {
            has_gaps,
            notes: cli.out.collected_notes(),
            ..CommandOutput::since(began)
        };
        match fetched {
            Ok(Report { found, ending }) => {
                // Only the length of the JSON is kept. Pages use it to recognize an empty list.
                let json = serde_json::to_vec(&*found as &dyn erased_serde::Serialize);
                CommandOutput {
                    bytes: json.map_or(0, |json| json.len()),
                    result: Some(found),
                    error: cli.out.ending_with_gaps(ending).err(),
                    ..output
                }
            }
            Err(error) => {
                CommandOutput { error: cli.out.ending_with_gaps(Err(error)).err(), ..output }
            }
        }
    }
}

/// The arguments of a source: the user, the cluster, and the values for the gaps of the command.
pub struct Given {
    pub user: User,
    pub cluster: Arc<Cluster>,
    values: BTreeMap<String, String>,
}

impl Given {
    pub fn optional(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(String::as_str)
    }

    pub fn text(&self, name: &str) -> CommandResult<&str> {
        self.optional(name).ok_or_else(|| CommandError::usage("the address is incomplete"))
    }

    pub fn parsed<T: FromStr<Err: Display>>(&self, name: &str) -> CommandResult<Option<T>> {
        self.optional(name).map(str::parse).transpose().map_err(|error| self.invalid(name, &error))
    }

    /// A time in the zone of the page.
    pub fn time(&self, name: &str) -> CommandResult<Option<EitherTense>> {
        let Some(text) = self.optional(name) else { return Ok(None) };
        let text = self.optional(ZONE).map_or(text.to_owned(), |zone| in_zone(text, zone));
        text.parse().map(Some).map_err(|problem: String| self.invalid(name, &problem))
    }

    /// Fails if both values are given.
    pub fn either(&self, one: &str, other: &str) -> CommandResult {
        match self.optional(one).and(self.optional(other)) {
            Some(_) => Err(self.invalid(one, &format!("it cannot be used with --{other}"))),
            None => Ok(()),
        }
    }

    pub fn invalid(&self, name: &str, problem: &dyn Display) -> CommandError {
        let value = self.optional(name).unwrap_or_default();
        CommandError::usage(format!("invalid value '{value}' for '--{name}': {problem}"))
    }
}

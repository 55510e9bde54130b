//! `rmq backup restore`: restore backups into a running cluster.

use std::path::PathBuf;
use std::sync::Arc;

use serde::Serialize;

use super::{SiteArgs, explain, is_pipe, open, verify, with_bar};
use crate::commands::cli::command::{Command, JsonForm};
use crate::commands::cli::error::{CommandError, CommandResult, Kind};
use crate::commands::cli::invocation::Cli;
use crate::commands::cli::stopping::Stopping;
use crate::commands::cli::values::{or_dash, pair};
use crate::commands::output::progress::Bar;
use crate::commands::output::view::{Column, View};
use crate::commands::toolkit::check_too_late;
use crate::engine::admin::messages::transfer::backup::restore::{Options, Restore};
use crate::engine::admin::messages::transfer::copy::Meter;
use crate::engine::admin::messages::transfer::copy::names::Names;
use crate::engine::admin::messages::transfer::error::CopyError;
use crate::engine::admin::messages::transfer::site::Site;
use crate::engine::util::generics::CollectSorted;

/// Restore backups into a running cluster
///
/// Creates the missing topics and groups, sends the messages, and sets the offsets of the groups. The
/// cluster can have other brokers than the one of the backup. A file is checked before anything
/// changes, and a pipe while it is read. After an interruption, run the same command again: it sends
/// only what is missing. Name a full backup and those that continue it in one command, because only
/// the delayed messages of the last file are restored.
#[derive(Debug, clap::Args)]
pub(crate) struct BackupRestore {
    /// Backups, the oldest first, or - for standard input
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    /// Only this topic and its groups; * is any text; can be repeated
    #[arg(long = "topic", value_name = "NAME")]
    patterns: Vec<String>,
    /// New name of a topic; can be repeated
    #[arg(long, value_name = "OLD=NEW", value_parser = pair)]
    rename: Vec<(String, String)>,
    /// New name of a consumer group; can be repeated
    #[arg(long, value_name = "OLD=NEW", value_parser = pair)]
    rename_group: Vec<(String, String)>,
    /// Allow topics that have other messages
    #[arg(long)]
    append: bool,
    /// Show what would be restored, and change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    site: SiteArgs,
}

impl Command for BackupRestore {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq backup restore monday.rmq tuesday.rmq",
        "rmq backup restore monday.rmq --topic Orders --rename Orders=OldOrders",
        "rmq backup create - | rmq backup restore - --context staging",
    ];
    const EXITS: &'static [Kind] = &[
        Kind::Failed,
        Kind::NotFound,
        Kind::Partial,
        Kind::Unreachable,
        Kind::Refused,
        Kind::Interrupted,
    ];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<RestoreRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        let mut rows = Vec::new();
        let outcome =
            cli.run_to_end(async { Stopping::listen()?.or(self.restore(cli, &mut rows)).await });
        if !rows.is_empty() {
            cli.out.list(&rows)?;
        }
        outcome.map_err(|error| match error.kind {
            Kind::Interrupted => error.hint("the same command continues the restore"),
            _ => error,
        })
    }
}

impl BackupRestore {
    async fn restore(&self, cli: &Cli, rows: &mut Vec<RestoreRow>) -> CommandResult {
        let target = self.site.connect(cli).await?;
        let mut previous = None;
        for path in &self.files {
            // A pipe can be read only once.
            let is_file = !is_pipe(path) && (path.is_file() || !path.exists());
            let header = if is_file { Some(verify(cli, path).await?.header) } else { None };
            if let (Some(header), Some(previous)) = (&header, &previous)
                && header.previous.as_ref() != Some(previous)
            {
                let headline = format!("{} does not continue the file before it", path.display());
                return Err(CommandError::usage(headline)
                    .hint("`rmq backup show` tells which backup a file continues"));
            }
            previous = header.map(|header| header.id);
        }
        let mut too_late = 0;
        for (at, path) in self.files.iter().enumerate() {
            too_late += self.restore_one(cli, &target, (path, at), rows).await?;
        }
        check_too_late(too_late)
    }

    /// Restores the file with the number `at`. Returns how many delayed messages are due too late.
    async fn restore_one(
        &self,
        cli: &Cli,
        target: &Site,
        (path, at): (&PathBuf, usize),
        rows: &mut Vec<RestoreRow>,
    ) -> CommandResult<u64> {
        let names = Names {
            topics: self.rename.iter().cloned().collect_sorted(),
            groups: self.rename_group.iter().cloned().collect_sorted(),
        };
        // In a dry run, the target lacks the earlier files.
        let appends = self.append || (self.dry_run && at > 0);
        let options = Options { patterns: self.patterns.clone(), names, appends };
        let file = open(path).await?;
        let restore = Restore::plan(target, file.header(), &options).await?;
        for topic in &restore.left_out {
            cli.out.warn(&format!(
                "{topic} is left out, because its group keeps its name; see --rename-group"
            ));
        }
        let ((topics, groups), present) = (restore.size(), restore.present);
        let mut row = RestoreRow {
            file: path.display().to_string(),
            topics,
            groups,
            messages: restore.total - present,
            present,
            delayed: None,
            result: "would restore",
        };
        let mut too_late = 0;
        if !self.dry_run {
            let (meter, is_last) = (Arc::new(Meter::default()), at + 1 == self.files.len());
            let bar = |total| Bar::new(&cli.out, Some(total), true);
            let done = with_bar(&meter, bar, restore.run(file, is_last, &meter)).await;
            let done = done.map_err(|error| match error {
                CopyError::Damaged { .. } => explain(path, error).hint(
                    "the messages before this place were restored; an intact copy continues there",
                ),
                other => explain(path, other),
            })?;
            for group in &done.online {
                cli.out.warn(&format!("the offsets of {group} were not set, because it has members; stop them and run the command again"));
            }
            (row.messages, row.present, row.delayed) =
                (done.messages, done.present, Some(done.delayed));
            (row.result, too_late) = ("done", done.too_late);
        }
        rows.push(row);
        Ok(too_late)
    }
}

/// A restored file.
#[derive(Serialize, schemars::JsonSchema)]
struct RestoreRow {
    /// Path of the file.
    file: String,
    /// Number of topics.
    topics: usize,
    /// Number of consumer groups.
    groups: usize,
    /// Number of messages that were sent, or would be sent.
    messages: u64,
    /// Number of messages that an earlier attempt had restored.
    present: u64,
    /// Number of delayed messages that were sent; null in a dry run.
    delayed: Option<u64>,
    /// `done` or `would restore`.
    result: &'static str,
}

impl View for RestoreRow {
    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("FILE", Self::name),
            Column::number("TOPICS", |r| r.topics.to_string()),
            Column::number("GROUPS", |r| r.groups.to_string()),
            Column::number("MESSAGES", |r| r.messages.to_string()),
            Column::number("PRESENT", |r| r.present.to_string()),
            Column::number("DELAYED", |r| or_dash(r.delayed)),
            Column::text("RESULT", |r| r.result.to_owned()),
        ]
    }

    fn name(&self) -> String {
        self.file.clone()
    }
}

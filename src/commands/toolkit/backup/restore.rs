//! `rmq backup restore`: restore backups into a running cluster.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::Serialize;

use super::{ClusterArgs, explain, is_pipe, on_thread, open, verify, with_bar};
use crate::compare::check;
use crate::coverage::warn_of_partial;
use crate::omissions::Omissions;
use rmq_admin::toolkit::backup::Header;
use rmq_admin::toolkit::backup::chain::ReplacedQueues;
use rmq_admin::toolkit::backup::restore::{Chain, Options, Restore, Restored};
use rmq_admin::toolkit::compare::{Recording, Scope, Source};
use rmq_admin::toolkit::copy::Meter;
use rmq_admin::toolkit::copy::catalog::Catalog;
use rmq_admin::toolkit::copy::names::Names;
use rmq_admin::toolkit::coverage::Coverage;
use rmq_admin::toolkit::transfer::cluster_handle::ClusterHandle;
use rmq_admin::toolkit::transfer::error::CopyError;
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::progress::Bar;
use rmq_cli::output::view::{Column, View};
use rmq_cli::stopping::Stopping;
use rmq_cli::values::{or_dash, pair};

/// Restore backups into a running cluster
///
/// Creates the missing topics and groups, sends the messages, and sets the offsets of the groups. The
/// cluster can have other brokers than the one of the backup. A file is checked before anything
/// changes, and a pipe while it is read. After an interruption, run the same command again: it sends
/// only what is missing. Name a full backup and those that continue it in one command, because a
/// later file supersedes the delayed messages and open transactions of its topics. The restore ends with a quick `rmq compare`.
#[derive(Debug, clap::Args)]
pub struct BackupRestore {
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
    cluster: ClusterArgs,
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
    /// Restores the files in order, and then checks that the cluster has their messages. Adds a row
    /// to `rows` after each file, so that the caller can print the rows after a failure too.
    async fn restore(&self, cli: &Cli, rows: &mut Vec<RestoreRow>) -> CommandResult {
        let target = self.cluster.connect(cli, Coverage::default()).await?;

        let is_checked = self.check_files(cli).await?;

        let mut progress = RestoreProgress { is_checked, ..RestoreProgress::default() };
        for (at, path) in self.files.iter().enumerate() {
            rows.push(self.restore_one(cli, &target, at, path, &mut progress).await?);
        }
        let RestoreProgress {
            mut chain,
            recording,
            mut omissions,
            last: Restored { mut too_late, mut transactions, carried, .. },
            ..
        } = progress;

        if self.dry_run {
            return omissions.end(cli, Ok(()));
        }

        // Send the delayed messages of earlier files that no later file covers. A pipe cannot be
        // read again, so the comparison reports its messages as missing.
        let earlier = &self.files[..self.files.len() - 1];
        for (path, row) in earlier.iter().zip(rows) {
            if is_file(path) {
                let sent = chain.send_delayed(&target, open(path).await?).await;
                let sent = sent.map_err(|error| explain(path, error))?;
                row.delayed = Some(sent.delayed);
                too_late += sent.too_late;
                transactions += sent.transactions;
            }
        }
        if transactions > 0 {
            cli.out.note(&format!(
                "Open transactions, which their producers have to decide: {transactions}"
            ));
        }

        omissions.stranded_retries(&chain.stranded_retries(&target).await?);
        omissions.running_groups(cli, &carried);
        for group in carried.moved.keys() {
            cli.out
                .note(&format!("Group {group} keeps its offsets, which are newer than the backup"));
        }
        omissions.repeats(&carried, self.append);
        omissions.too_late(too_late);

        let scope = Scope {
            patterns: self.patterns.clone(),
            names: self.names(),
            moved: carried.online,
            ahead: carried.moved,
        };
        let checked =
            check(cli, Source::Backup(Box::new(recording)), &target, scope, too_late).await;
        omissions.end(cli, checked)
    }

    /// Checks all files and their order, before anything changes. Returns whether the names in the options
    /// are checked too, which a pipe prevents.
    async fn check_files(&self, cli: &Cli) -> CommandResult<bool> {
        let mut previous: Option<Header> = None;
        let mut catalog = Some(Catalog::default());
        for (at, path) in self.files.iter().enumerate() {
            let header = if is_file(path) { Some(verify(cli, path).await?.header) } else { None };
            if let (Some(header), Some(previous)) = (&header, &previous) {
                if header.previous.as_ref() != Some(&previous.id) {
                    let headline =
                        format!("{} does not continue the file before it", path.display());
                    return Err(CommandError::usage(headline)
                        .hint("`rmq backup show` tells which backup a file continues"));
                }
                let replaced = ReplacedQueues::between(previous, header, &self.patterns);
                if !self.append && !replaced.is_empty() {
                    refuse_replaced(replaced, &self.files[..at], path).await?;
                }
            }
            catalog = header.as_ref().zip(catalog).map(|(new, earlier)| new.catalog_after(earlier));
            previous = header;
        }
        let Some(catalog) = catalog else { return Ok(false) };
        self.options().check(catalog)?;
        Ok(true)
    }

    fn options(&self) -> Options {
        Options { patterns: self.patterns.clone(), names: self.names(), ..Options::default() }
    }

    fn names(&self) -> Names {
        Names::new(&self.rename, &self.rename_group)
    }

    /// Restores the file with the number `at`.
    async fn restore_one(
        &self,
        cli: &Cli,
        target: &ClusterHandle,
        at: usize,
        path: &Path,
        progress: &mut RestoreProgress,
    ) -> CommandResult<RestoreRow> {
        // In a dry run, the target lacks the earlier files.
        let appends = self.append || (self.dry_run && at > 0);
        let options = Options { appends, is_checked: progress.is_checked, ..self.options() };
        let file = open(path).await?;
        warn_of_partial(cli, file.header());
        let mut restore =
            Restore::plan(target, file.header(), &options, &mut progress.chain).await?;

        // A first pass finds the messages that the target already has by other means. A pipe cannot
        // be read twice.
        if is_file(path) && (self.dry_run || !appends) {
            restore.search(open(path).await?).await.map_err(|error| explain(path, error))?;
        }
        if !appends {
            // Fails if the first copies in a queue would follow other or newer messages.
            restore.check_vacant()?;
        }

        let (topics, groups) = restore.size();
        let (total, messages) = restore.messages();
        let name = path.display().to_string();
        let present = total.saturating_sub(messages);
        let row = RestoreRow {
            file: name,
            topics,
            groups,
            messages,
            present,
            delayed: None,
            result: "would restore",
        };
        if self.dry_run {
            if restore.may_leave_out_waiting_retries() {
                restore.find_waiting_retries(file).await.map_err(|error| explain(path, error))?;
            }
            progress.omissions.left_out(&restore.left_out);
            return Ok(row);
        }

        let meter = Arc::new(Meter::default());
        // The recording collects the content of all files for the final comparison.
        let is_last = at + 1 == self.files.len();
        progress.recording.begin(file.header());
        let recording = std::mem::take(&mut progress.recording);
        let run =
            restore.run((file, is_last), &mut progress.chain, (recording, Recording::add), &meter);
        let done = with_bar(&meter, |total| Bar::new(&cli.out, Some(total), true), run).await;
        (progress.last, progress.recording) = done.map_err(|error| match error {
            CopyError::Damaged { .. } => explain(path, error).hint(
                "the messages before this place were restored; an intact copy continues there",
            ),
            other => explain(path, other),
        })?;

        progress.omissions.left_out(&progress.last.left_out);
        progress.omissions.disorder(&progress.last.disordered);
        let Restored { messages, present, delayed, .. } = progress.last;
        Ok(RestoreRow { messages, present, delayed: Some(delayed), result: "done", ..row })
    }
}

/// Fails if the file at `path` replaces the messages that the `earlier` files have of a topic.
async fn refuse_replaced(
    mut replaced: ReplacedQueues,
    earlier: &[PathBuf],
    path: &Path,
) -> CommandResult {
    for path in earlier.iter().filter(|path| is_file(path)) {
        let file = open(path).await?;
        replaced = on_thread(path, move || replaced.read_earlier(file)).await?;
    }
    let file = open(path).await?;
    let Some(topic) = on_thread(path, move || replaced.topic_with_loss(file)).await? else {
        return Ok(());
    };

    let path = path.display();
    Err(CommandError::failed(format!(
        "topic {topic} was created again, or lost messages, before {path}"
    ))
    .because("the earlier files have messages that the topic no longer had; nothing was changed")
    .hint(format!(
        "use --topic to restore {topic} without the earlier files, and the other topics with them; \
             --append restores the old messages too"
    )))
}

/// Whether `path` can be read more than once.
fn is_file(path: &Path) -> bool {
    !is_pipe(path) && (path.is_file() || !path.exists())
}

/// The state that is carried from one file of a restore to the next.
#[derive(Default)]
struct RestoreProgress {
    chain: Chain,
    recording: Recording,
    omissions: Omissions,
    last: Restored,
    /// See [`Options::is_checked`].
    is_checked: bool,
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
    /// Number of messages that the cluster already had.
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

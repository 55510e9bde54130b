//! `rmq mirror`: copy a cluster into another one continuously.

use std::io::{Read, Seek, Write};
use std::time::{Duration, Instant};

use indicatif::{HumanCount, HumanDuration};
use serde::Serialize;

use super::admin_of;
use super::compare::check;
use super::mirror_preview::PreviewRow;
use super::omissions::{Omissions, note_purged};
use crate::coverage::CoverageArgs;
use rmq_admin::Admin;
use rmq_admin::toolkit::compare::{Scope, Source};
use rmq_admin::toolkit::copy::origin::digest;
use rmq_admin::toolkit::copy::state_records::DEFAULT_NAME;
use rmq_admin::toolkit::coverage::Coverage;
use rmq_admin::toolkit::mirror;
use rmq_admin::toolkit::mirror::Lag;
use rmq_admin::toolkit::transfer::cluster_handle::ClusterHandle;
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::progress::Status;
use rmq_cli::output::stream::Stream;
use rmq_cli::output::view::{Column, View};
use rmq_cli::stopping::Stopping;
use rmq_cli::values::{counted, duration};
use rmq_node::state_dir::state_dir;
use rmq_protocol::names::GroupName;
use rmq_util::clock::TimestampMs;
use rmq_util::file_lock::FileLock;

/// Copy a cluster continuously, to move without downtime
///
/// Creates the topics and consumer groups in the target, copies the messages in the order of each
/// queue, and translates the offsets of the groups every second. Brokers that fail are waited for.
/// After Ctrl-C or a kill, the same command continues after the last message that the target has.
///
/// To move: start the mirror. For each consumer group, stop its members, wait until the mirror shows
/// no group behind, and start them on the target. Stop the producers, run the mirror with --finish,
/// and start them on the target. Only --finish copies the delayed messages that still wait. It ends
/// with a quick `rmq compare`. A mirror in the other direction takes a move back.
#[derive(Debug, clap::Args)]
pub struct Mirror {
    /// The source: a context, or addresses of name servers
    #[arg(long, value_name = "CONTEXT")]
    from: String,
    /// The target: a context, or addresses of name servers
    #[arg(long, value_name = "CONTEXT")]
    to: String,
    /// Only this topic and its groups; * is any text; can be repeated
    #[arg(long = "topic", value_name = "NAME")]
    patterns: Vec<String>,
    /// End when the source is quiet and the target has everything
    #[arg(long)]
    finish: bool,
    /// Time without producers and consumers that --finish requires
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = duration, requires = "finish")]
    idle: Duration,
    /// Name that tells apart several mirrors into one target
    #[arg(long, value_name = "NAME", default_value = DEFAULT_NAME)]
    name: String,
    /// Accept that other messages in the target make groups repeat messages; implied by --name
    #[arg(long)]
    append: bool,
    /// Longest wait for a broker, and for the source to become quiet [default: no limit]
    #[arg(long, value_name = "TIME", value_parser = duration)]
    patience: Option<Duration>,
    /// Show what would be created and copied, and change nothing
    #[arg(long, conflicts_with = "finish")]
    dry_run: bool,
    #[command(flatten)]
    coverage: CoverageArgs,
}

impl Command for Mirror {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq mirror --from old --to new",
        "rmq mirror --from old --to new --finish",
        "rmq mirror --from 192.0.2.1:9876 --to localhost:9876 --topic 'Order*' -o jsonl",
    ];
    const EXITS: &'static [Kind] = &[
        Kind::Failed,
        Kind::NotFound,
        Kind::Partial,
        Kind::Unreachable,
        Kind::Refused,
        Kind::Interrupted,
    ];
    const JSON: &'static [JsonForm] =
        &[JsonForm::rows::<MirrorRow>(""), JsonForm::rows::<PreviewRow>("with --dry-run")];

    fn run(self, cli: &Cli) -> CommandResult {
        if cli.global.namesrv.is_some() || cli.global.context.is_some() {
            return Err(CommandError::usage(
                "a mirror takes its clusters from --from and --to only",
            ));
        }

        let source = admin_of(cli, &self.from)?;
        let target = admin_of(cli, &self.to)?;
        if self.dry_run {
            return cli.out.list(&cli.block_on(self.preview(source, target))?);
        }

        let mut display = MirrorDisplay::new(cli);
        let outcome = cli.run_to_end(async {
            let mut stopping = Stopping::listen()?;
            let (mut mirror, _lock) = stopping.or(self.start(cli, source, target)).await?;
            let outcome = stopping.or(self.copy(&mut mirror, &mut display)).await;
            mirror.stop().await;
            outcome
        });
        display.end()?;

        match outcome {
            Err(error) if error.kind == Kind::Interrupted && !self.finish => {
                cli.out
                    .note("Stopped. The same command continues the mirror; --finish ends the move");
                Ok(())
            }
            Err(error) if error.kind == Kind::Interrupted => {
                Err(error.hint("the same command continues the mirror"))
            }
            other => other,
        }
    }
}

impl Mirror {
    fn timeout(&self) -> Duration {
        self.patience.unwrap_or(Duration::MAX)
    }

    fn appends(&self) -> bool {
        self.append || self.name != DEFAULT_NAME
    }

    /// Returns the source and the target.
    async fn connect(
        &self,
        source: Admin,
        target: Admin,
        timeout: Duration,
    ) -> CommandResult<(ClusterHandle, ClusterHandle)> {
        let target = Coverage { patience: timeout, ..Coverage::default() }.connect(target).await?;
        let source = self.coverage.source_of(&target, &self.name, source, &self.patterns).await?;
        Ok((source, target))
    }

    async fn preview(&self, source: Admin, target: Admin) -> CommandResult<Vec<PreviewRow>> {
        let (source, target) =
            self.connect(source, target, self.patience.unwrap_or_default()).await?;
        let mirror =
            mirror::Mirror::open(source, target, &self.name, &self.patterns, self.appends())
                .await?;
        Ok(PreviewRow::all_of(&mirror).await)
    }

    async fn start(
        &self,
        cli: &Cli,
        source: Admin,
        target: Admin,
    ) -> CommandResult<(mirror::Mirror, FileLock)> {
        let (source, target) = self.connect(source, target, self.timeout()).await?;
        let lock = self.lock(&source, &target)?;
        let mirror = mirror::Mirror::start(
            source.clone(),
            target.clone(),
            &self.name,
            &self.patterns,
            self.appends(),
        )
        .await?;
        cli.out.note(&format!(
            "Copying from {} to {}",
            brokers(&source).join(", "),
            brokers(&target).join(", ")
        ));
        Ok((mirror, lock))
    }

    /// Locks this mirror against a second process on this machine. The lock file also lists the brokers,
    /// because a name server of Apache does not report a broker that is down.
    fn lock(&self, source: &ClusterHandle, target: &ClusterHandle) -> CommandResult<FileLock> {
        let servers = |cluster: &ClusterHandle| cluster.admin.session().config.namesrv.to_string();
        let key = [servers(source), servers(target), self.name.clone(), self.patterns.join(" ")]
            .join("\n");
        let folder = state_dir().join("mirrors");
        let path = folder.join(format!("{:016x}", digest(&key)));
        let failed = |error| {
            CommandError::failed(format!("writing {} failed", path.display())).because(error)
        };

        let lock = std::fs::create_dir_all(&folder)
            .and_then(|()| FileLock::try_lock(&path))
            .map_err(failed)?;
        let lock = lock.ok_or_else(|| {
            CommandError::failed("this mirror is already running")
                .hint("stop it with Ctrl-C; this command then continues it")
        })?;

        let mut file = lock.file();
        let mut known = String::new();
        file.take(1 << 20).read_to_string(&mut known).map_err(failed)?;
        let lines = |side: &str, cluster: &ClusterHandle| {
            cluster
                .brokers()
                .iter()
                .chain(&cluster.left_out())
                .map(|name| format!("{name} of the {side}\n"))
                .collect::<String>()
        };

        let now = lines("source", source) + &lines("target", target);
        if let Some(missing) =
            known.lines().find(|line| !now.lines().any(|current| current == *line))
        {
            return Err(CommandError::not_found(format!(
                "broker {missing} is not registered any more"
            ))
            .hint(format!("start it; if it was removed for good, delete {}", path.display())));
        }

        file.rewind().and_then(|()| file.write_all(now.as_bytes())).map_err(failed)?;
        Ok(lock)
    }

    /// Runs the mirror, and shows its state after each step. Without `--finish`, returns only
    /// after an error. With `--finish`, ends the mirror when the source is quiet and everything is
    /// copied, or fails after `--patience`.
    async fn copy(
        &self,
        mirror: &mut mirror::Mirror,
        display: &mut MirrorDisplay<'_>,
    ) -> CommandResult {
        // The timeout restarts whenever the lag reaches a new minimum, so catching up can take any time.
        let mut smallest_lag = u64::MAX;
        let mut last_progress = Instant::now();
        loop {
            let lag = mirror.step().await?;
            let obstacle = if self.finish { mirror.obstacle(&lag, self.idle).await? } else { None };
            if let Some(messages) = lag.messages
                && messages < smallest_lag
            {
                smallest_lag = messages;
                last_progress = Instant::now();
            }

            display.show(MirrorRow { waiting_for: obstacle, ..MirrorRow::new(lag) })?;
            match obstacle {
                None if self.finish => return self.end(mirror, display).await,
                Some(what)
                    if last_progress.elapsed().saturating_sub(self.idle) > self.timeout() =>
                {
                    return Err(CommandError::failed(format!("gave up waiting for {what}"))
                        .hint("the same command continues the mirror; --patience sets the time"));
                }
                _ => tokio::time::sleep(mirror.pause()).await,
            }
        }
    }

    /// Finishes the mirror, which copies the waiting delayed messages, and compares the clusters.
    /// Fails with `Partial` if the target lacks messages or something was left out.
    async fn end(
        &self,
        mirror: &mut mirror::Mirror,
        display: &mut MirrorDisplay<'_>,
    ) -> CommandResult {
        let cli = display.cli;
        let (lag, done) = mirror.finish().await?;
        let (source, target) = mirror.clusters();

        let scope = Scope {
            patterns: self.patterns.clone(),
            moved: done.carried.online.clone(),
            ahead: done.carried.moved.clone(),
            ..Scope::default()
        };
        let checked =
            check(cli, Source::Cluster(source.clone()), target, scope, done.too_late).await;

        display.show(MirrorRow {
            delayed: done.delayed,
            finished: checked.is_ok(),
            ..MirrorRow::new(lag)
        })?;

        let mut omissions = Omissions::default();
        omissions.repeats(&done.carried, self.appends());
        omissions.unsettled(&done.unsettled);
        omissions.expired(done.expired);
        note_purged(cli, done.purged);
        omissions.too_late(done.too_late);
        omissions.stranded_retries(&done.stranded);
        omissions.end(cli, checked)
    }
}

fn brokers(cluster: &ClusterHandle) -> Vec<String> {
    cluster.brokers().iter().map(ToString::to_string).collect()
}

/// Shows the state of the mirror whenever it changes.
struct MirrorDisplay<'c> {
    cli: &'c Cli,
    stream: Stream<'c>,
    /// `None` unless results are tables.
    status: Option<Status<'c>>,
    last: Option<(MirrorRow, Instant)>,
}

impl<'c> MirrorDisplay<'c> {
    fn new(cli: &'c Cli) -> Self {
        Self { cli, stream: Stream::new(&cli.out), status: None, last: None }
    }

    /// Updates the status line, or prints the last line of a finished mirror. In other formats than
    /// tables, prints `row` only if more than its time has changed.
    fn show(&mut self, row: MirrorRow) -> CommandResult {
        let last = self.last.replace((row.clone(), Instant::now()));
        if !self.cli.out.is_table() {
            let is_same = last.is_some_and(|(last, _)| MirrorRow { time: row.time, ..last } == row);
            return if is_same { Ok(()) } else { self.stream.push(|| row, Vec::new) };
        }
        if row.finished {
            self.status = None;
            let copied = HumanCount(row.copied);
            return self.cli.out.text(&format!(
                "Finished: copied {} and {} delayed in this run",
                counted(copied, "message"),
                row.delayed
            ));
        }

        // Extrapolates from how much the lag has shrunk since the last row.
        let time_left = last.and_then(|(last, at)| {
            let gained = last.behind?.checked_sub(row.behind?).filter(|gained| *gained > 0)?;
            Duration::try_from_secs_f64(
                at.elapsed().as_secs_f64() * row.behind? as f64 / gained as f64,
            )
            .ok()
        });
        self.status.get_or_insert_with(|| Status::new(&self.cli.out)).set(row.text(time_left));
        Ok(())
    }

    fn end(self) -> CommandResult {
        if self.last.is_some() { self.stream.finish() } else { Ok(()) }
    }
}

/// The state of a mirror at one moment.
#[derive(Clone, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
struct MirrorRow {
    /// The moment.
    time: TimestampMs,
    /// Number of messages that this process has copied.
    copied: u64,
    /// Number of messages that the target lacks; null while the queues are compared.
    behind: Option<u64>,
    /// Upper limit for the age of the oldest of them in ms; null if unknown or there is none.
    behind_ms: Option<i64>,
    /// Consumer groups that are further in the source than in the target.
    groups_behind: Vec<GroupName>,
    /// What --finish waits for; otherwise null.
    waiting_for: Option<&'static str>,
    /// Number of delayed messages that --finish has copied.
    delayed: u64,
    /// Whether the target has everything, after --finish.
    finished: bool,
}

impl MirrorRow {
    fn new(lag: Lag) -> Self {
        let Lag { copied, messages, age_ms, groups } = lag;
        let time = TimestampMs::now();
        let groups_behind = groups.into_iter().collect();
        Self {
            time,
            copied,
            behind: messages,
            behind_ms: age_ms,
            groups_behind,
            waiting_for: None,
            delayed: 0,
            finished: false,
        }
    }

    fn text(&self, time_left: Option<Duration>) -> String {
        let Some(behind) = self.behind else { return "Comparing the queues".to_owned() };
        let detail = match (time_left, self.waiting_for) {
            (Some(left), _) if behind > 0 => format!(", {:#} left", HumanDuration(left)),
            (_, Some(what)) if behind == 0 => format!("; waiting for {what}"),
            _ => String::new(),
        };
        format!(
            "Copied {}; behind: {}, {}{}",
            HumanCount(self.copied),
            counted(HumanCount(behind), "message"),
            counted(self.groups_behind.len(), "group"),
            detail
        )
    }
}

impl View for MirrorRow {
    fn columns() -> Vec<Column<Self>> {
        vec![Column::text("STATE", Self::name)]
    }

    fn name(&self) -> String {
        self.text(None)
    }
}

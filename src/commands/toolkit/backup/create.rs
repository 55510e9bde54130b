//! `rmq backup create`: write a backup of a running cluster.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::show::BackupView;
use super::{ClusterArgs, is_pipe, verify, with_bar};
use crate::coverage::CoverageArgs;
use crate::omissions::{Omissions, note_purged};
use rmq_admin::toolkit::backup::Summary;
use rmq_admin::toolkit::backup::create::{Scope, Snapshot, Written};
use rmq_admin::toolkit::copy::Meter;
use rmq_admin::toolkit::transfer::cluster_handle::ClusterHandle;
use rmq_admin::toolkit::transfer::error::CopyError;
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::{self, progress::Bar};
use rmq_cli::stopping::Stopping;
use rmq_cli::values::time;
use rmq_util::clock::TimestampMs;
use rmq_util::file_lock::FileLock;
use rmq_util::platform;
use rmq_util::text_file::sync_directory_of;

/// Write a backup of a running cluster
///
/// The backup has the topics and consumer groups, the messages with their ids and queues, the offsets
/// of the groups, their retries and dead letters, the delayed messages that wait, and the open
/// transactions. It has no accounts. The file gets its name only when it is complete. A master that is
/// down is waited for; with --allow-partial, the file says which masters it lacks.
#[derive(Debug, clap::Args)]
pub struct BackupCreate {
    /// File to write, or - for standard output
    file: PathBuf,
    /// Only this topic and its groups; * is any text; can be repeated
    #[arg(long = "topic", value_name = "NAME")]
    topics: Vec<String>,
    /// Only messages stored since this time, such as 2h or yesterday
    #[arg(long, value_name = "TIME", value_parser = time)]
    from: Option<TimestampMs>,
    /// Only messages stored before this time
    #[arg(long, value_name = "TIME", value_parser = time)]
    until: Option<TimestampMs>,
    /// Only messages stored after this earlier backup
    #[arg(long, value_name = "FILE", conflicts_with = "from")]
    since: Option<PathBuf>,
    #[command(flatten)]
    cluster: ClusterArgs,
    #[command(flatten)]
    coverage: CoverageArgs,
}

impl Command for BackupCreate {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq backup create monday.rmq",
        "rmq backup create tuesday.rmq --since monday.rmq",
        "rmq backup create - --topic 'Order*' --from yesterday | ssh vault 'cat > orders.rmq'",
    ];
    const EXITS: &'static [Kind] = &[
        Kind::Failed,
        Kind::NotFound,
        Kind::Partial,
        Kind::Unreachable,
        Kind::Refused,
        Kind::Interrupted,
    ];
    const JSON: &'static [JsonForm] = &[JsonForm::one::<BackupView>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        self.check(cli)?;
        let written = cli.run_to_end(async { Stopping::listen()?.or(self.write(cli)).await });
        let (Written { summary, expired, purged }, mut omissions) =
            written.map_err(|error| match error.kind {
                Kind::Interrupted => error.hint("no backup was written; run the command again"),
                _ => error,
            })?;

        omissions.expired(expired);
        note_purged(cli, purged);
        let view = BackupView::new(&summary);
        if is_pipe(&self.file) || cli.out.is_table() {
            cli.out.note(&format!("Wrote {}", view.contents()));
        } else {
            cli.out.item(&view, String::new)?;
        }
        omissions.end(cli, Ok(()))
    }
}

impl BackupCreate {
    fn check(&self, cli: &Cli) -> CommandResult {
        if self.from.zip(self.until).is_some_and(|(from, until)| from >= until) {
            return Err(CommandError::usage("--from must be before --until"));
        }
        if is_pipe(&self.file) && !(cli.out.is_piped() && cli.out.is_table()) {
            return Err(CommandError::usage(
                "`-` writes the backup to a pipe or a file, and takes no -o",
            ));
        }

        let real = |path: &PathBuf| path.canonicalize().ok();
        let continued = self.since.as_ref().and_then(real);
        if continued.is_some() && continued == real(&self.file) {
            return Err(CommandError::usage("a backup cannot replace the one that it continues"));
        }

        if self.replaces_file() {
            cli.confirm_protected(None, &format!("Replace {}?", self.file.display()))?;
        }
        Ok(())
    }

    /// Whether the backup overwrites an existing file.
    fn replaces_file(&self) -> bool {
        self.file.is_file() && !is_pipe(&self.file)
    }

    /// Connects to the cluster. Expects the brokers of the `earlier` backup, or else the brokers of the
    /// backup that is replaced.
    async fn connect(&self, cli: &Cli, earlier: Option<&Summary>) -> CommandResult<ClusterHandle> {
        let topics = match earlier {
            Some(earlier) if self.topics.is_empty() => &earlier.header.patterns,
            _ => &self.topics,
        };
        let mut coverage = self.coverage.of(topics, self.cluster.patience);

        let header = match earlier {
            Some(earlier) => Some(earlier.header.clone()),
            // The replaced file need not be a backup.
            None if self.replaces_file() => {
                super::open(&self.file).await.ok().map(|file| file.header().clone())
            }
            None => None,
        };
        if let Some(header) = header {
            coverage.earlier = [header.brokers, header.missing_brokers].concat();
        }
        self.cluster.connect(cli, coverage).await
    }

    /// Writes the backup, and returns its summary and what was left out. Fails if a broker of the
    /// backup of `--since` is neither registered nor explicitly left out.
    async fn write(&self, cli: &Cli) -> CommandResult<(Written, Omissions)> {
        let earlier = match &self.since {
            Some(path) => Some(verify(cli, path).await?),
            None => None,
        };

        let cluster = self.connect(cli, earlier.as_ref()).await?;
        let mut known = earlier.iter().flat_map(|earlier| &earlier.header.brokers);
        if let Some(broker) = known.find(|broker| {
            !cluster.brokers().contains(broker) && !cluster.left_out().contains(broker)
        }) {
            return Err(CommandError::not_found(format!(
                "broker {broker} of the earlier backup is not registered"
            ))
            .hint("start it, or create a full backup if it was removed"));
        }

        let scope =
            Scope { patterns: self.topics.clone(), from: self.from, until: self.until, earlier };
        let snapshot = Snapshot::take(cluster, scope).await?;
        let mut omissions = Omissions::default();
        omissions.unsettled(&snapshot.unsettled);

        // A closed pipe is a failure here: the reader has no complete backup.
        let failed = |error: io::Error| {
            let name = if is_pipe(&self.file) {
                "the backup".into()
            } else {
                self.file.display().to_string()
            };
            CommandError::failed(format!("writing {name} failed")).because(error)
        };

        let (out, partial) = destination(&self.file).map_err(failed)?;
        let meter = Arc::new(Meter::default());
        let bar = |total| Bar::new(&cli.out, Some(total), true);
        let written = with_bar(&meter, bar, snapshot.write(out, &meter)).await.map_err(
            |error| match error {
                CopyError::File(error) => failed(error),
                other => other.into(),
            },
        )?;
        if let Some(partial) = partial {
            partial.rename(&self.file).map_err(failed)?;
        }
        Ok((written, omissions))
    }
}

/// Opens `path` for writing. An ordinary file is written under another name first.
fn destination(path: &Path) -> io::Result<(Box<dyn Write + Send>, Option<Partial>)> {
    if is_pipe(path) {
        return Ok((output::data_stream(), None));
    }
    if path.exists() && !path.is_file() {
        return Ok((Box::new(File::options().write(true).open(path)?), None));
    }

    let mut name = path.as_os_str().to_owned();
    name.push(".partial");
    let lock = FileLock::try_lock(name.as_ref())?;
    let lock = lock.ok_or_else(|| io::Error::other("another process writes this backup"))?;
    let partial = Partial { path: Some(name.into()), lock };

    let file = partial.lock.file();
    platform::restrict_file(file)?;
    // A process that was killed may have left data in the file.
    file.set_len(0)?;
    Ok((Box::new(file.try_clone()?), Some(partial)))
}

/// An incomplete backup, which is deleted unless it is renamed.
struct Partial {
    path: Option<PathBuf>,
    lock: FileLock,
}

impl Partial {
    fn rename(mut self, to: &Path) -> io::Result<()> {
        self.lock.file().sync_all()?;
        if let Some(path) = &self.path {
            fs::rename(path, to)?;
        }
        self.path = None;
        sync_directory_of(to)
    }
}

impl Drop for Partial {
    fn drop(&mut self) {
        if let Some(path) = self.path.take() {
            // If this fails, the file has no trailer, so no command accepts it.
            drop(fs::remove_file(path));
        }
    }
}

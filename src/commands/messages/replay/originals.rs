//! Reads the messages that `rmq replay` copies, from a cluster or from backups, in the order of their store times.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio::sync::mpsc;

use crate::reading::{Reading, selected_queues};
use rmq_admin::Admin;
use rmq_admin::messages::cursor::{Cursor, Origin, Position};
use rmq_admin::toolkit::backup::Header;
use rmq_admin::toolkit::backup::by_time::TopicExtract;
use rmq_admin::toolkit::backup::format::Decoder;
use rmq_admin::toolkit::transfer::error::CopyError;
use rmq_cli::error::{CommandError, CommandResult};
use rmq_cli::invocation::Cli;
use rmq_cli::values::Start;
use rmq_client::consume::pull::PullConsumer;
use rmq_client::error::ClientError;
use rmq_client::session::config::ClientConfig;
use rmq_protocol::message::received::ReceivedMessage;
use rmq_protocol::name_rules::TOOLS_GROUP;
use rmq_protocol::names::{MessageQueue, QueueOffset, TopicName};
use rmq_util::clock::TimestampMs;
use rmq_util::tasks::{spawn, spawn_blocking};

/// Number of messages, and bytes of their bodies, from which they are passed to the thread that makes the copies.
const BATCH: usize = 512;
const BATCH_BYTES: usize = 1 << 20;

type Original = (MessageQueue, ReceivedMessage);

/// Returns the next message, or `None` after the last one. Blocks.
pub(super) type NextOriginal = Box<dyn FnMut() -> CommandResult<Option<Original>> + Send>;

/// The messages of one topic within a time range. They can be read several times.
pub(super) enum Originals<'c> {
    InCluster(Box<StoredTopic<'c>>),
    InBackups(TopicExtract),
}

pub(super) struct StoredTopic<'c> {
    cli: &'c Cli,
    admin: Admin,
    consumer: Arc<PullConsumer>,
    topic: TopicName,
    queues: Vec<MessageQueue>,
    times: Range<TimestampMs>,
}

impl<'c> Originals<'c> {
    pub(super) async fn in_cluster(
        cli: &'c Cli,
        topic: TopicName,
        times: Range<TimestampMs>,
    ) -> CommandResult<Self> {
        let config = ClientConfig { is_read_only: true, ..cli.client_config()? };
        let admin = cli.admin_with(config.clone()).for_queries_only();
        let consumer = Arc::new(PullConsumer::start(config, TOOLS_GROUP));
        let queues =
            selected_queues(&admin, &consumer, &Reading::all(topic.clone(), Start::First)).await?;
        Ok(Self::InCluster(Box::new(StoredTopic { cli, admin, consumer, topic, queues, times })))
    }

    /// Checks the whole `files`, so that a damaged one is noticed before a message is sent.
    pub(super) async fn in_backups(
        cli: &Cli,
        files: &[PathBuf],
        topic: TopicName,
        times: Range<TimestampMs>,
    ) -> CommandResult<Self> {
        let mut extract = TopicExtract::new(topic.clone(), times)
            .map_err(|error| CommandError::io("creating a temporary file", &error))?;
        let mut headers: Vec<Header> = Vec::new();
        for path in files {
            let owned = path.clone();
            let adding = spawn_blocking(move || {
                add_backup(&mut extract, &owned).map(|header| (extract, header))
            });
            let added = adding.await.unwrap_or_else(|error| Err(io::Error::other(error).into()));
            let header;
            (extract, header) = added.map_err(|error| match error {
                CopyError::File(error) => {
                    CommandError::io(format!("reading {}", path.display()), &error)
                }
                error => CommandError::failed(format!("{} is no intact backup", path.display()))
                    .because(error),
            })?;
            if headers.last().is_some_and(|last| header.previous.as_ref() != Some(&last.id)) {
                let headline = format!("{} does not continue the backup before it", path.display());
                return Err(CommandError::usage(headline)
                    .hint("name the files in the order in which they were made"));
            }
            if !header.missing_brokers.is_empty() {
                let cause = format!(
                    "{} was made without {}",
                    path.display(),
                    header.missing_brokers.join(", ")
                );
                cli.out.record_gap(&cause, "use a complete backup");
            }
            headers.push(header);
        }

        let topics = || {
            headers.iter().flat_map(|header| &header.spans).map(|span| span.queue.topic.as_str())
        };
        if !topics().any(|stored| stored == topic.as_str()) {
            let error = CommandError::not_found(format!("the backup has no topic `{topic}`"));
            return Err(error
                .hint("`rmq backup show FILE` lists its topics")
                .did_you_mean(&topic, topics()));
        }
        Ok(Self::InBackups(extract))
    }

    /// Fails if the topic `target` in the cluster of `cli` is the one that is read. Two contexts can name one cluster in
    /// different ways, so the addresses of the brokers decide.
    pub(super) async fn refuse_as_target(&self, cli: &Cli, target: &TopicName) -> CommandResult {
        let Self::InCluster(source) = self else { return Ok(()) };
        if *target != source.topic || cli.socks_proxy_name()? != source.cli.socks_proxy_name()? {
            return Ok(());
        }
        let written = match cli.read_only_admin()?.for_auxiliary_query().topic_route(target).await {
            Err(ClientError::NoRoute { .. }) => return Ok(()),
            route => route?.broker_datas,
        };
        let read = source.admin.for_auxiliary_query().topic_route(target).await?.broker_datas;
        let is_read = |address| {
            read.iter().any(|broker| broker.broker_addrs.values().any(|other| other == address))
        };
        let has_same_name_servers = cli.name_servers()? == source.cli.name_servers()?;
        if has_same_name_servers
            || written.iter().flat_map(|broker| broker.broker_addrs.values()).any(is_read)
        {
            return Err(CommandError::usage(format!("the copies would go into topic {target}, which is read"))
                .hint("name another topic with --to, or another source with --from-context or --from-backup"));
        }
        Ok(())
    }

    /// Begins to read at the first message.
    pub(super) async fn read(&self) -> CommandResult<NextOriginal> {
        match self {
            Self::InCluster(topic) => topic.read().await,
            Self::InBackups(extract) => {
                let failed = |error| CommandError::io("reading the messages of the backup", &error);
                let mut messages = extract.read().map_err(failed)?;
                Ok(Box::new(move || messages.next_message().map_err(failed)))
            }
        }
    }
}

fn add_backup(extract: &mut TopicExtract, path: &Path) -> Result<Header, CopyError> {
    let input: Box<dyn Read> = if path == Path::new("-") {
        Box::new(io::stdin())
    } else {
        Box::new(BufReader::new(File::open(path)?))
    };
    let backup = Decoder::new(input)?;
    let header = backup.header().clone();
    extract.add(backup).map(|()| header)
}

impl StoredTopic<'_> {
    /// Reads the queues up to their present ends, in a task of this runtime.
    async fn read(&self) -> CommandResult<NextOriginal> {
        let position = (self.times.start.0 > 0).then(|| Position::at(self.times.start));
        let origin = Origin { position, lowest: QueueOffset(0), is_forward: true };
        let (cursor, failure) =
            Cursor::open(&self.admin, self.consumer.clone(), self.queues.clone(), &origin).await;
        failure.map_or(Ok(()), Err)?;

        let (sender, mut batches) = mpsc::channel(2);
        let until = self.times.end;
        spawn(async move {
            if let Err(error) = pass_on(cursor.in_advance(), until, &sender).await {
                // Sending fails only if the command has ended.
                drop(sender.send(Err(error)).await);
            }
        });
        let mut batch = Vec::new().into_iter();
        Ok(Box::new(move || {
            while batch.len() == 0
                && let Some(next) = batches.blocking_recv()
            {
                batch = next?.into_iter();
            }
            Ok(batch.next())
        }))
    }
}

/// Sends the messages that were stored before `until` to `batches`.
async fn pass_on(
    mut cursor: Cursor,
    until: TimestampMs,
    batches: &mpsc::Sender<Result<Vec<Original>, ClientError>>,
) -> Result<(), ClientError> {
    let mut batch = Vec::new();
    let mut bytes = 0;
    while let Some((queue, message)) = cursor.next().await?
        && message.store_timestamp < until
    {
        bytes += message.body.len();
        batch.push((queue, message));
        if batch.len() >= BATCH || bytes >= BATCH_BYTES {
            bytes = 0;
            if batches.send(Ok(std::mem::take(&mut batch))).await.is_err() {
                return Ok(());
            }
        }
    }
    drop(batches.send(Ok(batch)).await);
    Ok(())
}

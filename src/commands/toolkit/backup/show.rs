//! `rmq backup show`: check a backup, and show what it contains.

use std::collections::BTreeMap;
use std::path::PathBuf;

use indicatif::HumanBytes;
use serde::Serialize;

use rmq_admin::toolkit::backup::Summary;
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::view::{Column, View};
use rmq_cli::values::{counted, local_time};
use rmq_protocol::names::{BrokerName, GroupName, TopicName};
use rmq_util::clock::TimestampMs;

/// Check a backup, and show what it contains
///
/// Reads the whole file and verifies all checksums. Needs no cluster.
#[derive(Debug, clap::Args)]
pub struct BackupShow {
    /// The backup, or - for standard input
    file: PathBuf,
}

impl Command for BackupShow {
    const EXAMPLES: &'static [&'static str] =
        &["rmq backup show monday.rmq", "rmq backup create - | rmq backup show - -o json"];
    const EXITS: &'static [Kind] = &[Kind::Failed, Kind::NotFound, Kind::Interrupted];
    const JSON: &'static [JsonForm] = &[JsonForm::one::<BackupView>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        let view = BackupView::new(&cli.block_on(super::verify(cli, &self.file))?);
        if !cli.out.is_table() {
            return cli.out.item(&view, String::new);
        }
        let previous = view.previous.as_ref().map(|id| format!(", continues {id}"));
        let id = &view.id;
        let created = local_time(view.created);
        let previous = previous.unwrap_or_default();
        cli.out.text(&format!("Backup {id} of {created}{previous}\n{}\n", view.contents()))?;
        cli.out.list(&view.topics)
    }
}

/// A backup.
#[derive(Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct BackupView {
    /// Random id of the backup.
    id: String,
    /// Id of the backup that this one continues; null for a full one.
    previous: Option<String>,
    /// Version of the file format.
    format: u16,
    /// When the backup began.
    created: TimestampMs,
    /// Size of the file in bytes.
    bytes: u64,
    /// Number of messages in all topics.
    messages: u64,
    /// Number of delayed messages that were waiting.
    delayed: u64,
    /// Number of open transactions.
    transactions: u64,
    /// Names of the brokers that were read.
    brokers: Vec<BrokerName>,
    /// The topics, with retry and dead-letter topics.
    topics: Vec<TopicRow>,
    /// Names of the consumer groups.
    groups: Vec<GroupName>,
    /// Names of the masters that were down and left out; empty unless the backup is partial.
    missing_brokers: Vec<BrokerName>,
    /// Whether the backup was made through a proxy, and so has only the messages of its topics.
    from_proxy: bool,
}

#[derive(Serialize, schemars::JsonSchema)]
struct TopicRow {
    /// Name of the topic.
    topic: TopicName,
    /// Number of queues on all brokers.
    queues: u64,
    /// Number of messages.
    messages: u64,
    /// The consumer groups that have offsets in the topic.
    groups: Vec<GroupName>,
}

impl BackupView {
    pub(super) fn new(summary: &Summary) -> Self {
        let Summary { version, header, trailer, len } = summary;
        let mut topics = BTreeMap::new();
        for (span, count) in header.spans.iter().zip(&trailer.counts) {
            let topic = span.queue.topic.clone();
            let new = TopicRow { topic: topic.clone(), queues: 0, messages: 0, groups: Vec::new() };
            let row = topics.entry(topic).or_insert(new);
            row.queues += 1;
            row.messages += count.messages;
        }

        for offset in &header.catalog.offsets {
            if header.catalog.groups.contains_key(&offset.group)
                && let Some(row) = topics.get_mut(&offset.queue.topic)
                && !row.groups.contains(&offset.group)
            {
                row.groups.push(offset.group.clone());
            }
        }

        Self {
            id: header.id.clone(),
            previous: header.previous.clone(),
            format: *version,
            created: header.created,
            bytes: *len,
            messages: topics.values().map(|row| row.messages).sum(),
            delayed: trailer.delayed,
            transactions: trailer.transactions,
            brokers: header.brokers.clone(),
            missing_brokers: header.missing_brokers.clone(),
            from_proxy: header.is_from_proxy,
            topics: topics.into_values().collect(),
            groups: header.catalog.groups.keys().cloned().collect(),
        }
    }

    pub(super) fn contents(&self) -> String {
        let brokers: Vec<&str> = self.brokers.iter().map(|broker| &**broker).collect();
        let missing = match self.missing_brokers.as_slice() {
            [] if self.from_proxy => "; partial, through a proxy".to_owned(),
            [] => String::new(),
            missing => format!("; partial, without {}", missing.join(", ")),
        };
        format!(
            "{} and {} delayed, {}, {}; {} from {}{missing}",
            counted(self.messages as usize, "message"),
            self.delayed,
            counted(self.topics.len(), "topic"),
            counted(self.groups.len(), "group"),
            HumanBytes(self.bytes),
            brokers.join(", ")
        )
    }
}

impl View for BackupView {
    fn columns() -> Vec<Column<Self>> {
        vec![Column::text("ID", Self::name), Column::number("MESSAGES", |v| v.messages.to_string())]
    }

    fn name(&self) -> String {
        self.id.clone()
    }
}

impl View for TopicRow {
    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("TOPIC", Self::name),
            Column::number("QUEUES", |r| r.queues.to_string()),
            Column::number("MESSAGES", |r| r.messages.to_string()),
            Column::text("GROUPS", |r| {
                if r.groups.is_empty() {
                    "-".to_owned()
                } else {
                    r.groups.iter().map(|group| &**group).collect::<Vec<_>>().join(", ")
                }
            }),
        ]
    }

    fn name(&self) -> String {
        self.topic.to_string()
    }
}

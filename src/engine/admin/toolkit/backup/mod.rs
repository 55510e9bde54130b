//! Backups: the settings, messages and offsets of a cluster in one file (`docs/backup.md`).

pub mod by_time;
pub mod chain;
pub mod create;
pub mod format;
pub mod restore;

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::copy::catalog::Catalog;
use super::copy::origin::LogId;
use rmq_protocol::names::{BrokerName, MessageQueue, QueueOffset};
use rmq_util::clock::TimestampMs;

/// The first block of a backup.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Header {
    /// Random; 16 hexadecimal digits.
    pub id: String,
    /// The id of the backup that this one continues.
    pub previous: Option<String>,
    pub created: TimestampMs,
    /// The patterns that have selected the topics.
    pub patterns: Vec<String>,
    /// Blocks name a broker by its position in this list.
    pub brokers: Vec<BrokerName>,
    /// The masters that were left out, because they were down. The backup is then partial.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing_brokers: Vec<BrokerName>,
    /// Whether it was made through a proxy. It then lacks groups, attributes of topics and delayed messages.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_from_proxy: bool,
    pub catalog: Catalog,
    /// Blocks name a queue by its position in this list.
    pub spans: Vec<Span>,
}

/// The part of a queue that a backup has.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Span {
    pub queue: MessageQueue,
    /// The same in all backups that continue each other, unless the queue was replaced meanwhile.
    log: LogId,
    pub(crate) from: QueueOffset,
    /// The offset after the last message.
    pub(crate) to: QueueOffset,
    /// The last message of the queue that the earlier backups have.
    pub(crate) after: Option<Mark>,
}

/// Identifies a message within its queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Mark {
    offset: QueueOffset,
    stored: TimestampMs,
}

/// The last block of a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trailer {
    /// One for each span.
    pub counts: Vec<Count>,
    /// Number of delayed messages.
    pub delayed: u64,
    /// Number of open transactions.
    #[serde(default)]
    pub transactions: u64,
}

/// The messages of a span.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Count {
    pub messages: u64,
    last: Option<Mark>,
}

/// What is known of a complete backup without its messages.
#[derive(Clone, Debug)]
pub struct Summary {
    /// The version of the format.
    pub version: u16,
    pub header: Header,
    pub trailer: Trailer,
    /// Length of the file in bytes.
    pub len: u64,
}

impl Span {
    fn len(&self) -> u64 {
        self.to.since(self.from).max(0) as u64
    }

    /// The offsets between the earlier backups and this one.
    fn gap(&self) -> Range<QueueOffset> {
        self.after.map_or(self.from, |after| after.offset.plus(1))..self.from
    }
}

impl Summary {
    /// Messages that were gone before they could be read: since the earlier backup, or during this one.
    fn unread(&self) -> u64 {
        let parts = self.header.spans.iter().zip(&self.trailer.counts);
        let unread = parts.map(|(span, count)| {
            let gap = span.from.since(span.gap().start).max(0);
            span.len().saturating_sub(count.messages).saturating_add(gap as u64)
        });
        unread.fold(0, u64::saturating_add)
    }
}

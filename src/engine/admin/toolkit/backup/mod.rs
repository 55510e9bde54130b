//! Backups: the settings, messages and offsets of a cluster in one file (`docs/backup.md`).

pub(crate) mod create;
pub(crate) mod format;
pub(crate) mod restore;

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::copy::catalog::Catalog;
use super::copy::origin::LogId;
use crate::engine::protocol::names::{BrokerName, MessageQueue, QueueOffset};
use crate::engine::util::clock::TimestampMs;

/// The first block of a backup.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Header {
    /// Random; 16 hexadecimal digits.
    pub(crate) id: String,
    /// The id of the backup that this one continues.
    pub(crate) previous: Option<String>,
    pub(crate) created: TimestampMs,
    /// The patterns that have selected the topics.
    pub(crate) patterns: Vec<String>,
    /// Blocks name a broker by its position in this list.
    pub(crate) brokers: Vec<BrokerName>,
    /// The masters that were left out, because they were down. The backup is then partial.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) missing_brokers: Vec<BrokerName>,
    /// Whether it was made through a proxy. It then lacks groups, attributes of topics and delayed messages.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_from_proxy: bool,
    pub(crate) catalog: Catalog,
    /// Blocks name a queue by its position in this list.
    pub(crate) spans: Vec<Span>,
}

/// The part of a queue that a backup has.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Span {
    pub(crate) queue: MessageQueue,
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
pub(crate) struct Trailer {
    /// One for each span.
    pub(crate) counts: Vec<Count>,
    /// Number of delayed messages.
    pub(crate) delayed: u64,
}

/// The messages of a span.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Count {
    pub(crate) messages: u64,
    last: Option<Mark>,
}

/// What is known of a complete backup without its messages.
#[derive(Clone, Debug)]
pub(crate) struct Summary {
    pub(crate) header: Header,
    pub(crate) trailer: Trailer,
    /// Length of the file in bytes.
    pub(crate) len: u64,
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

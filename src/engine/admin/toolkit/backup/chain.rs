//! Decides what a backup changes in the backups that it continues.
//!
//! Each backup has all offsets, delayed messages and open transactions of its topics, and supersedes the earlier ones.
//! A backup can cover less than an earlier one: fewer topics, fewer masters, or only what a proxy
//! shows. For the rest, the earlier backup stays in force.

use std::collections::{BTreeSet, HashMap};
use std::io::Read;

use super::Header;
use super::format::{Block, Decoder};
use crate::toolkit::copy::catalog::{Catalog, matches};
use crate::toolkit::copy::origin::content;
use crate::toolkit::transfer::error::Result;
use crate::toolkit::transfer::reading::records;
use rmq_protocol::names::{BrokerName, MessageQueue, TopicName};

/// The topics and brokers for which a backup supersedes an earlier one.
pub(crate) struct Superseded<'h> {
    topics: BTreeSet<TopicName>,
    missing_brokers: &'h [BrokerName],
}

impl Superseded<'_> {
    pub(crate) fn includes(&self, topic: &TopicName, broker: &BrokerName) -> bool {
        self.topics.contains(topic) && !self.missing_brokers.contains(broker)
    }
}

impl Header {
    /// The part of an earlier backup, whose catalog is `earlier`, that this backup supersedes.
    pub(crate) fn supersedes(&self, earlier: &Catalog) -> Superseded<'_> {
        let mut topics = BTreeSet::new();
        if !self.is_from_proxy {
            topics.extend(self.catalog.topics.keys().cloned());
        }

        // A whole backup also shows that the topics which it selects, and lacks, were deleted.
        if !self.is_from_proxy && self.missing_brokers.is_empty() {
            let mut selected = earlier.clone();
            selected.select(&self.patterns);
            topics.extend(selected.topics.into_keys());
        }
        Superseded { topics, missing_brokers: &self.missing_brokers }
    }

    /// The catalog of this backup, with the part of `earlier` that stays in force.
    pub fn catalog_after(&self, earlier: Catalog) -> Catalog {
        let superseded = self.supersedes(&earlier);
        let mut catalog = self.catalog.clone();
        let mut groups = BTreeSet::new();

        for (topic, parts) in &earlier.topics {
            for (broker, config) in parts {
                if !superseded.includes(topic, broker) {
                    let parts = catalog.topics.entry(topic.clone()).or_default();
                    parts.insert(broker.clone(), config.clone());
                    groups.extend(earlier.owner(topic).map(|(group, _)| group));
                }
            }
        }
        for offset in &earlier.offsets {
            if !superseded.includes(&offset.queue.topic, &offset.queue.broker_name) {
                catalog.offsets.push(offset.clone());
                groups.insert(offset.group.as_str());
            }
        }

        // A backup through a proxy has no settings at all.
        if self.is_from_proxy {
            catalog.orders.clone_from(&earlier.orders);
            groups.extend(earlier.groups.keys().map(|group| group.as_str()));
        }
        for group in groups {
            if !catalog.groups.contains_key(group)
                && let Some(settings) = earlier.group_settings(group)
            {
                catalog.add_group(group.into(), settings);
            }
        }
        catalog
    }
}

/// The queues that a backup has from their start, although the backups before it have messages of
/// them. Such a queue was deleted, has lost messages, or was restored meanwhile.
pub struct ReplacedQueues {
    /// The content of the last earlier message of each queue, once it is read.
    last: HashMap<MessageQueue, Option<u64>>,
}

impl ReplacedQueues {
    /// Compares two consecutive backups. `patterns` select the topics; none select all.
    pub fn between(previous: &Header, next: &Header, patterns: &[String]) -> Self {
        let spans: HashMap<_, _> = previous.spans.iter().map(|span| (&span.queue, span)).collect();
        let mut last = HashMap::new();
        for span in &next.spans {
            let Some(earlier) = spans.get(&span.queue) else { continue };
            let had_messages = earlier.len() > 0 || earlier.after.is_some();
            if !had_messages || earlier.log == span.log {
                continue;
            }

            let topic = &span.queue.topic;
            let is_selected =
                patterns.is_empty() || patterns.iter().any(|pattern| matches(pattern, topic));
            // Retry and dead-letter topics may have other messages.
            if is_selected && next.catalog.owner(topic).is_none() {
                last.insert(span.queue.clone(), None);
            }
        }
        Self { last }
    }

    pub fn is_empty(&self) -> bool {
        self.last.is_empty()
    }

    /// Reads one of the earlier backups. They must come in their order.
    pub fn read_earlier(mut self, mut file: Decoder<impl Read>) -> Result<Self> {
        while let Some(block) = file.next_block()? {
            if let Block::Messages(span, bytes) = block
                && let Some(last) = self.last.get_mut(&file.header().spans[span].queue)
                && let Some((record, _)) = records(&bytes).last()
            {
                *last = Some(content(&record));
            }
        }
        Ok(self)
    }

    /// Reads the later backup, and returns a topic in which it lacks the last earlier message.
    pub fn topic_with_loss(mut self, mut file: Decoder<impl Read>) -> Result<Option<TopicName>> {
        while let Some(block) = file.next_block()? {
            if let Block::Messages(span, bytes) = block
                && let Some(last) = self.last.get_mut(&file.header().spans[span].queue)
                && records(&bytes).any(|(record, _)| Some(content(&record)) == *last)
            {
                *last = None;
            }
        }
        self.last.retain(|_, last| last.is_some());
        Ok(self.last.into_keys().map(|queue| queue.topic).min())
    }
}

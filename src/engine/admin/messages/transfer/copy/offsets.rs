//! Translates the offsets of groups from the source to the target.
//!
//! Invariant: an offset in the target moves only over copies of messages that the group has consumed
//! in the source. It stops at any other message.

use std::collections::{BTreeMap, BTreeSet};

use super::origin::LogId;
use crate::engine::admin::for_all;
use crate::engine::admin::messages::transfer::reading::{Walk, records};
use crate::engine::admin::messages::transfer::site::Site;
use crate::engine::client::error::Result;
use crate::engine::protocol::headers::offsets::UpdateConsumerOffsetHeader;
use crate::engine::protocol::names::{GroupName, MessageQueue, QueueOffset};
use crate::engine::protocol::request::table::RequestCode;
use crate::engine::remoting::frame::Request;

/// How far a group is in a queue of the source.
#[derive(Clone, Debug)]
pub(crate) struct Consumed {
    /// The name of the group in the target.
    pub(crate) group: GroupName,
    /// The queue of the target.
    pub(crate) queue: MessageQueue,
    pub(crate) log: LogId,
    /// The offset in the source.
    pub(crate) offset: QueueOffset,
    /// Whether the group has moved backwards in the source, so that it may do so in the target.
    pub(crate) rewinds: bool,
}

impl Site {
    /// Moves the groups in this target. Returns the groups that stay where they are, because members
    /// are connected to the target.
    pub(crate) async fn carry_offsets(&self, all: Vec<Consumed>) -> Result<BTreeSet<GroupName>> {
        let (mut committed, mut asked, mut online) =
            (BTreeMap::new(), BTreeSet::new(), BTreeSet::new());
        for Consumed { group, queue, .. } in &all {
            let broker = &queue.broker_name;
            if !committed.contains_key(broker) {
                self.until_dispatched(broker).await?;
                committed.insert(broker.clone(), self.committed(broker).await?);
            }
            let members =
                |at: String| async move { self.admin.group_connections_at(group, &at).await };
            if asked.insert((group, broker))
                && self
                    .patiently(broker, members)
                    .await?
                    .is_some_and(|own| !own.connection_set.is_empty())
            {
                online.insert(group.clone());
            }
        }
        let offline = all.iter().filter(|consumed| !online.contains(&consumed.group));
        let moved = for_all(offline.cloned().collect::<Vec<_>>(), |consumed| {
            let MessageQueue { topic, broker_name, queue_id } = &consumed.queue;
            let key = (topic.clone(), consumed.group.clone());
            let current =
                committed.get(broker_name).and_then(|own| own.get(&key)?.get(queue_id)).copied();
            let site = self.clone();
            async move { site.carry(&consumed, current).await }
        });
        moved.await.into_iter().collect::<Result<()>>()?;
        Ok(online)
    }

    async fn carry(&self, consumed: &Consumed, current: Option<QueueOffset>) -> Result<()> {
        let Consumed { group, queue, rewinds, .. } = consumed;
        let (min, max) = self.ends(queue).await?;
        let start = current
            .filter(|offset| !rewinds && *offset <= max)
            .map_or(min, |offset| offset.max(min));
        let commit_offset = self.translate(consumed, (start, max)).await?;
        if current != Some(commit_offset) {
            let (topic, queue_id) = (queue.topic.clone(), queue.queue_id);
            let header = UpdateConsumerOffsetHeader {
                consumer_group: group.clone(),
                topic,
                queue_id,
                commit_offset,
            };
            self.ask(&queue.broker_name, &Request::new(RequestCode::UpdateConsumerOffset, &header))
                .await?;
        }
        Ok(())
    }

    /// Returns the offset of the first message from `start` on that is no copy of a consumed one.
    async fn translate(
        &self,
        Consumed { queue, log, offset, .. }: &Consumed,
        (start, max): (QueueOffset, QueueOffset),
    ) -> Result<QueueOffset> {
        if start >= max {
            return Ok(start);
        }
        let original_of = async |at| -> Result<_> {
            let bytes = self.record_at(queue, at).await?;
            Ok(records(&bytes).next().and_then(|(record, _)| log.offset_of(&record)))
        };
        let Some(first) = original_of(start).await?.filter(|first| first < offset) else {
            return Ok(start);
        };
        // Two copies that are as far apart as their originals have only copies between them.
        let count = offset.since(first).min(max.since(start));
        if original_of(start.plus(count - 1)).await? == Some(first.plus(count - 1)) {
            return Ok(start.plus(count));
        }
        let mut walk = Walk::new(self, queue, (start, max));
        while let Some(chunk) = walk.next().await? {
            let mut rest = records(&chunk).map(|(record, _)| record);
            if let Some(record) =
                rest.find(|record| log.offset_of(record).is_none_or(|own| own >= *offset))
            {
                return Ok(record.queue_offset);
            }
        }
        Ok(max)
    }
}

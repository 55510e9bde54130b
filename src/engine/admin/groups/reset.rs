//! Resets the offsets of a consumer group to a time, like Apache's tools.
//!
//! The brokers tell the members that are online to continue at the new offsets. If no member is
//! online, the new offsets are stored on the brokers. The result has a row for each queue.
//! [`super::offset`] contains the code that this module shares with `rmq offset reset`.

use super::offset::reset_request;
use crate::Admin;
use crate::groups::moving::OffsetChange;
use crate::topics::reports::topic_stats_request;
use crate::view::{OffsetReset, RollbackRow, TargetRow};
use rmq_client::error::{ClientError, Result};
use rmq_protocol::bodies::route::BrokerData;
use rmq_protocol::bodies::stats::{QueueProgress, TopicStatsTable};
use rmq_protocol::names::{GroupName, MessageQueue, QueueId, QueueOffset, TopicName};
use rmq_protocol::request::responses::ResponseCode;
use rmq_protocol::version::Language;
use rmq_util::clock::TimestampMs;

/// A reset of a group's offsets.
#[derive(Clone, Debug)]
pub struct Reset {
    /// The group.
    pub group: GroupName,
    /// The topic.
    pub topic: TopicName,
    /// The store time to continue at, or -1 for the end of the queues.
    pub time: TimestampMs,
    /// Whether offsets may also move forwards.
    pub force: bool,
    /// Whether the members are C++ clients, which need another format of the table of offsets.
    pub cpp: bool,
}

/// Who changes the offsets: the members, or the broker itself.
#[derive(Clone, Copy)]
pub enum Mover {
    Members,
    /// The broker moves the group, also without members, as in RocketMQ 5. Without `queue`, all
    /// queues move; without `offset`, they move to the time of the reset. A broker of RocketMQ 4
    /// notifies the members instead.
    Broker {
        queue: Option<QueueId>,
        offset: Option<QueueOffset>,
    },
}

impl Admin {
    /// Moves a group to another position in a topic. Members that are online are notified by their
    /// brokers (request code 222). If no member is online, the new offsets are stored (request code
    /// 15).
    pub async fn offsets_reset(&self, reset: &Reset) -> Result<OffsetReset> {
        let view = self.view_of_topic(&reset.topic).await?;
        // The result has no place for a master that has missed the reset.
        view.clone().require_all()?;
        self.reset_on(&view.masters().present_by_name(), reset, Mover::Members).await
    }

    /// Moves a group on `brokers`. If they can only move members and none is online, stores the offsets.
    #[doc(hidden)]
    pub async fn reset_on(
        &self,
        brokers: &[BrokerData],
        reset: &Reset,
        mover: Mover,
    ) -> Result<OffsetReset> {
        let mut rows = Vec::new();
        for address in brokers.iter().filter_map(BrokerData::any_addr) {
            match self.reset_at(address, reset, mover).await {
                Err(ClientError::Broker { code: ResponseCode::ConsumerNotOnline, .. }) => {
                    return Ok(OffsetReset::Stored(self.reset_stored(reset, brokers).await?));
                }
                // A broker refuses a group without offsets as if it did not exist.
                Err(ClientError::Broker { code: ResponseCode::SystemError, remark, .. })
                    if remark.contains("> not exist")
                        && self.awaits_start(address, reset).await? =>
                {
                    return Ok(OffsetReset::Stored(self.reset_stored(reset, brokers).await?));
                }
                moved => rows.extend(moved?),
            }
        }
        Ok(OffsetReset::Told(rows))
    }

    /// Whether the group of `reset` exists on the broker at `address`, and has no members.
    async fn awaits_start(&self, address: &str, Reset { group, .. }: &Reset) -> Result<bool> {
        let groups = self.group_table_at(address).await?.subscription_group_table;
        Ok(groups.contains_key(group) && self.members_at(group, address).await?.is_none())
    }

    /// Moves a group on the broker at `address`.
    #[doc(hidden)]
    pub async fn reset_at(
        &self,
        address: &str,
        reset: &Reset,
        mover: Mover,
    ) -> Result<Vec<TargetRow>> {
        let mut request = reset_request(&reset.group, &reset.topic, reset.time, reset.force);
        match mover {
            Mover::Members if reset.cpp => request.language = Language::Cpp,
            Mover::Members => {}
            Mover::Broker { queue, offset } => {
                request.fields.set("queueId", queue.unwrap_or(QueueId(-1)).to_string());
                request.fields.set("offset", offset.unwrap_or(QueueOffset(-1)).to_string());
            }
        }

        let body = self.send_reset(address, &request).await?;
        let rows = body.offset_table.into_iter().map(|(queue, offset)| TargetRow {
            broker_name: queue.broker_name,
            queue_id: queue.queue_id,
            offset,
        });
        Ok(rows.collect())
    }

    async fn reset_stored(
        &self,
        reset: &Reset,
        brokers: &[BrokerData],
    ) -> Result<Vec<RollbackRow>> {
        let route = self.for_auxiliary_query().topic_route(&reset.topic).await?;
        let mut rows = Vec::new();
        for broker in brokers {
            let Some(address) = broker.any_addr() else { continue };
            let queues = route.queue_datas.iter().find(|q| q.broker_name == broker.broker_name);
            let queues = queues.map_or(0, |queues| queues.read_queue_nums);
            for (queue, offsets) in self.places_in_stats(reset, address, queues).await? {
                rows.push(self.reset_queue(reset, &queue, offsets).await?);
            }
        }
        Ok(rows)
    }

    /// Returns the offsets of the group in the queues of the topic on the broker at `address`. If
    /// the group has none, returns the beginnings of the first `queues` queues.
    async fn places_in_stats(
        &self,
        reset: &Reset,
        address: &str,
        queues: i32,
    ) -> Result<Vec<(MessageQueue, QueueProgress)>> {
        let stats = self.group_stats_at(address, &reset.group).await?;
        let of_topic = |queue: &MessageQueue| queue.topic == reset.topic;
        let known: Vec<_> =
            stats.offset_table.0.into_iter().filter(|(queue, _)| of_topic(queue)).collect();
        if !known.is_empty() {
            return Ok(known);
        }

        let request = topic_stats_request(&reset.topic);
        let table: TopicStatsTable = self.body_of(address, None, &request, self.timeout()).await?;
        let is_readable = |queue: &MessageQueue| (0..queues).contains(&queue.queue_id.0);
        let ends = table.offset_table.0.into_iter().filter(|(queue, _)| is_readable(queue));
        Ok(ends
            .map(|(queue, ends)| {
                let offsets = QueueProgress {
                    broker_offset: ends.max_offset,
                    consumer_offset: ends.min_offset,
                    ..QueueProgress::default()
                };
                (queue, offsets)
            })
            .collect())
    }

    /// Stores the offset of the message nearest to the time of `reset`, and returns the row of the
    /// queue. Without `force`, an offset that would move forwards stays as it is.
    async fn reset_queue(
        &self,
        reset: &Reset,
        queue: &MessageQueue,
        offsets: QueueProgress,
    ) -> Result<RollbackRow> {
        let requested = self.offset_at(queue, reset.time).await?;
        let moves = reset.force || requested <= offsets.consumer_offset;
        if moves {
            let change = OffsetChange {
                queue: queue.clone(),
                before: Some(offsets.consumer_offset),
                after: requested,
            };
            self.move_offset(&reset.group, &change).await?;
        }

        Ok(RollbackRow {
            broker_name: queue.broker_name.clone(),
            queue_id: queue.queue_id,
            broker_offset: offsets.broker_offset,
            consumer_offset: offsets.consumer_offset,
            offset_of_time: requested,
            offset: if moves { requested } else { offsets.consumer_offset },
        })
    }
}

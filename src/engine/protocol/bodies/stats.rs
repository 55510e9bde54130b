//! Bodies of the responses to the requests 202, 208, 315 and 317, with offsets and rates of queues
//! and consumer groups.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::json::queue_map::QueueMap;
use crate::bodies::impl_body;
use crate::names::{GroupName, QueueOffset};
use rmq_util::clock::TimestampMs;

/// First and last offset of one queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct TopicOffset {
    /// Store time of the last message, 0 when there is none.
    pub last_update_timestamp: TimestampMs,
    /// Offset after the last message.
    pub max_offset: QueueOffset,
    /// Offset of the first message.
    pub min_offset: QueueOffset,
}

/// Body of the response to GET_TOPIC_STATS_INFO (202).
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct TopicStatsTable {
    /// Offsets by queue.
    pub offset_table: QueueMap<TopicOffset>,
    /// Messages stored per second. Only RocketMQ 5 has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic_put_tps: Option<f64>,
}

/// Progress of a group in one queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct QueueProgress {
    /// Offset after the last message of the queue.
    pub broker_offset: QueueOffset,
    /// Next offset that the group consumes.
    pub consumer_offset: QueueOffset,
    /// Store time of the last consumed message, 0 when unknown.
    pub last_timestamp: TimestampMs,
    /// Offset after the last delivered message. Only RocketMQ 5 has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pull_offset: Option<QueueOffset>,
    /// Number of messages after `consumer_offset` that do not wait for the group. Brokers of rmq send
    /// it if the request has the field `fieldsOf5`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub finished: Option<i64>,
    /// Number of unacknowledged messages before `consumer_offset`. Only Apache 5 has such messages, and
    /// does not send the number.
    #[serde(skip)]
    pub unacknowledged: i64,
}

impl QueueProgress {
    /// Number of messages that the group has not consumed. Every lag that a command shows is computed here.
    pub fn lag(&self) -> i64 {
        let after_offset = self.broker_offset.since(self.consumer_offset);
        let waiting = after_offset.saturating_sub(self.finished.unwrap_or(0)).max(0);
        waiting.saturating_add(self.unacknowledged)
    }

    /// Number of messages that are delivered and not acknowledged.
    pub fn in_flight(&self) -> i64 {
        let start = self.consumer_offset.max(QueueOffset(0));
        self.pull_offset.map_or(0, |delivered| delivered.since(start).max(0))
    }
}

/// Body of the response to GET_CONSUME_STATS (208).
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ConsumeStats {
    /// Consumed messages per second.
    pub consume_tps: f64,
    /// Progress by queue.
    pub offset_table: QueueMap<QueueProgress>,
}

impl ConsumeStats {
    /// Number of messages in all queues that the group has not consumed.
    pub fn lag(&self) -> i64 {
        self.offset_table.values().map(QueueProgress::lag).fold(0, i64::saturating_add)
    }

    /// Whether the brokers have counted the lag in all queues, as those of rmq do.
    pub fn is_counted(&self) -> bool {
        self.offset_table.values().all(|queue| queue.finished.is_some())
    }

    /// The form for tools that subtract the two offsets to get the lag.
    ///
    /// It lowers the end of each queue by the finished messages. The offset of the group must stay: such
    /// tools copy it to other groups, which would skip messages.
    pub fn for_apache_tools(mut self) -> Self {
        for queue in self.offset_table.values_mut() {
            let finished = queue.finished.take().unwrap_or(0);
            queue.broker_offset = queue.broker_offset.plus(finished.saturating_neg());
        }
        self
    }

    /// The form for tools of RocketMQ 4.
    pub fn for_rocketmq_4(self) -> Self {
        let mut stats = self.for_apache_tools();
        for queue in stats.offset_table.values_mut() {
            queue.pull_offset = None;
        }
        stats
    }

    /// The lag as Apache's tools compute it: the sum of the differences of the two offsets.
    pub fn total_diff(&self) -> i64 {
        self.offset_table
            .values()
            .map(|queue| queue.broker_offset.since(queue.consumer_offset))
            .fold(0, i64::saturating_add)
    }
}

/// Body of the response to GET_BROKER_CONSUME_STATS (317).
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ConsumeStatsList {
    /// Address of the broker.
    pub broker_addr: String,
    /// One map per group, with the statistics of each topic.
    pub consume_stats_list: Vec<BTreeMap<GroupName, Vec<ConsumeStats>>>,
    /// Number of messages that have not been consumed yet, over all groups.
    pub total_diff: i64,
}

/// One statistic over one period.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct BrokerStatsItem {
    /// Average per call.
    pub avgpt: f64,
    /// Sum.
    pub sum: i64,
    /// Rate per second.
    pub tps: f64,
}

/// Body of the response to VIEW_BROKER_STATS_DATA (315).
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct BrokerStatsData {
    /// Over the last day.
    pub stats_day: BrokerStatsItem,
    /// Over the last hour.
    pub stats_hour: BrokerStatsItem,
    /// Over the last minute.
    pub stats_minute: BrokerStatsItem,
}

impl_body!(TopicStatsTable, ConsumeStats, ConsumeStatsList, BrokerStatsData);

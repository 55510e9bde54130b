//! Bodies of the responses to the requests 200074 to 200078, which describe lite topics. A lite topic
//! is a light queue below a parent topic.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::bodies::impl_body;
use crate::bodies::stats::{QueueProgress, TopicOffset};
use crate::names::{ClientId, GroupName, TopicName};
use rmq_util::clock::TimestampMs;

/// Body of the response to GET_BROKER_LITE_INFO (200074).
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct LiteBroker {
    pub cq_table_size: i64,
    pub current_lmq_num: i64,
    pub event_map_size: i64,
    /// The groups of each parent topic.
    pub group_meta: BTreeMap<TopicName, Vec<GroupName>>,
    pub lite_subscription_count: i64,
    pub max_lmq_num: i64,
    pub offset_table_size: i64,
    pub order_info_count: i64,
    /// Only from rmq, and only if the broker has plain light queues.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub plain_queues: Option<PlainQueues>,
    pub store_type: String,
    /// Minutes after which an idle lite topic expires, by parent topic.
    pub topic_meta: BTreeMap<TopicName, i64>,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PlainQueues {
    pub count: u64,
    /// Number of committed offsets that are before a message which still exists.
    pub readers_behind: u64,
}

/// Body of the response to GET_PARENT_TOPIC_INFO (200075).
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ParentTopic {
    pub groups: Option<Vec<GroupName>>,
    pub lite_topic_count: i64,
    pub lmq_num: i64,
    pub topic: TopicName,
    pub ttl: i64,
}

/// Body of the response to GET_LITE_TOPIC_INFO (200076).
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct LiteTopic {
    pub lite_topic: String,
    pub parent_topic: TopicName,
    /// Whether producers choose this broker for the lite topic.
    pub sharding_to_broker: bool,
    pub subscriber: Vec<Subscriber>,
    pub topic_offset: TopicOffset,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Subscriber {
    pub client_id: ClientId,
    pub group: GroupName,
}

/// Body of the response to GET_LITE_CLIENT_INFO (200077).
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct LiteClient {
    pub client_id: ClientId,
    pub group: GroupName,
    pub last_access_time: TimestampMs,
    pub last_consume_time: TimestampMs,
    pub lite_topic_count: i64,
    pub lite_topic_set: Option<Vec<String>>,
    pub parent_topic: TopicName,
}

/// Body of the response to GET_LITE_GROUP_INFO (200078).
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct LiteGroup {
    /// Not positive if the group has consumed everything.
    pub earliest_unconsumed_timestamp: TimestampMs,
    pub group: GroupName,
    /// The lite topics with the most unconsumed messages.
    pub lag_count_top_k: Vec<LiteLag>,
    /// The lite topics with the oldest unconsumed messages.
    pub lag_timestamp_top_k: Vec<LiteLag>,
    pub lite_topic: Option<String>,
    /// Progress in the lite topic that the request names.
    pub lite_topic_offset_wrapper: Option<QueueProgress>,
    pub parent_topic: TopicName,
    pub total_lag_count: i64,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct LiteLag {
    pub earliest_unconsumed_timestamp: TimestampMs,
    pub lag_count: i64,
    pub lite_topic: String,
}

impl_body!(LiteBroker, ParentTopic, LiteTopic, LiteClient, LiteGroup);

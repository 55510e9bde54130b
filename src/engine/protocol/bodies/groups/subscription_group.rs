//! Configurations of consumer groups, as in the body of the request 200, the response to the request
//! 201, and the file `subscriptionGroup.json`.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::retry_policy::GroupRetryPolicy;
use crate::bodies::data_version::DataVersion;
use crate::bodies::impl_body;
use crate::bodies::topic_config::PERM_READ;
use crate::names::{GroupName, PhysicalOffset, TopicName};
use rmq_util::clock::TimestampMs;

/// Attribute with the percentage of a group's requests that receive high priorities first.
pub const PRIORITY_FACTOR: &str = "priority.factor";

/// Configuration of one consumer group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct SubscriptionGroupConfig {
    /// Attributes of RocketMQ 5, such as `priority.factor`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub attributes: BTreeMap<String, String>,
    /// Id of the broker that members read from.
    pub broker_id: i64,
    /// Whether members may consume in broadcasting mode.
    pub consume_broadcast_enable: bool,
    /// Whether members may consume.
    pub consume_enable: bool,
    /// Not used by brokers of version 4.9.
    pub consume_from_min_enable: bool,
    /// Whether messages of one message group are delivered in order (RocketMQ 5).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub consume_message_orderly: bool,
    /// Minutes for which a consumer may work on a message (RocketMQ 5).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consume_timeout_minute: Option<i32>,
    /// Only brokers of rmq exchange it, in `creations` of the table.
    #[serde(skip)]
    #[doc(hidden)]
    pub creation: Option<Creation>,
    /// Topics that the group must not read (request 353). The table lists them in `forbiddenTable`.
    #[serde(skip)]
    pub forbidden_topics: BTreeSet<TopicName>,
    /// Name of the consumer group.
    pub group_name: GroupName,
    /// Pauses between the attempts of gRPC push consumers (RocketMQ 5).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group_retry_policy: Option<GroupRetryPolicy>,
    /// Flags of RocketMQ 5, which have no effect.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group_sys_flag: Option<i32>,
    /// Whether the broker notifies the members when a member joins or leaves.
    pub notify_consumer_ids_changed_enable: bool,
    /// Topics whose queues all members share (request 401 of RocketMQ 5).
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub pop_topics: BTreeSet<TopicName>,
    /// Retries before a message becomes a dead-letter message.
    pub retry_max_times: i32,
    /// Number of queues of the retry topic.
    pub retry_queue_nums: i32,
    /// Id of the broker that members read from when they lag far behind.
    pub which_broker_when_consume_slowly: i64,
}

/// When a master has created a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[doc(hidden)]
pub struct Creation {
    /// Later messages of this master are from this log offset on, whatever its clock has done.
    pub log_end: PhysicalOffset,
    /// For other masters, which have other logs.
    pub time: TimestampMs,
}

impl Default for SubscriptionGroupConfig {
    /// The defaults of Apache's class, which also apply to missing fields.
    fn default() -> Self {
        Self {
            attributes: BTreeMap::new(),
            broker_id: 0,
            consume_broadcast_enable: true,
            consume_enable: true,
            consume_from_min_enable: true,
            consume_message_orderly: false,
            consume_timeout_minute: None,
            creation: None,
            forbidden_topics: BTreeSet::new(),
            group_name: GroupName::default(),
            group_retry_policy: None,
            group_sys_flag: None,
            notify_consumer_ids_changed_enable: true,
            pop_topics: BTreeSet::new(),
            retry_max_times: 16,
            retry_queue_nums: 1,
            which_broker_when_consume_slowly: 1,
        }
    }
}

impl SubscriptionGroupConfig {
    /// The default configuration of group `name`.
    pub fn new(name: impl Into<GroupName>) -> Self {
        Self { group_name: name.into(), ..Self::default() }
    }

    /// Percentage of the requests for messages that follow the priorities of a topic.
    #[doc(hidden)]
    pub fn priority_factor(&self) -> u8 {
        let factor = self.attributes.get(PRIORITY_FACTOR);
        factor.and_then(|factor| factor.parse().ok()).unwrap_or(100)
    }
}

/// All consumer groups of a broker.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, schemars::JsonSchema, Deserialize)]
#[serde(from = "StoredTable", into = "StoredTable")]
pub struct SubscriptionGroupTable {
    /// Version of the table.
    pub data_version: DataVersion,
    /// The groups by name.
    pub subscription_group_table: BTreeMap<GroupName, SubscriptionGroupConfig>,
}

/// All consumer groups of a broker.
#[derive(Default, Serialize, schemars::JsonSchema, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct StoredTable {
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(skip)]
    creations: BTreeMap<GroupName, Creation>,
    /// Version of the table.
    data_version: DataVersion,
    /// Permission bits that groups lack, by group and topic.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    forbidden_table: BTreeMap<GroupName, BTreeMap<TopicName, i32>>,
    /// The groups by name.
    subscription_group_table: BTreeMap<GroupName, SubscriptionGroupConfig>,
}

impl From<StoredTable> for SubscriptionGroupTable {
    fn from(stored: StoredTable) -> Self {
        let mut groups = stored.subscription_group_table;
        for (name, topics) in stored.forbidden_table {
            for (topic, _) in topics.into_iter().filter(|(_, bits)| bits & PERM_READ != 0) {
                let new = || SubscriptionGroupConfig::new(name.clone());
                groups.entry(name.clone()).or_insert_with(new).forbidden_topics.insert(topic);
            }
        }
        for (name, creation) in stored.creations {
            groups.entry(name).and_modify(|group| group.creation = Some(creation));
        }
        Self { data_version: stored.data_version, subscription_group_table: groups }
    }
}

impl From<SubscriptionGroupTable> for StoredTable {
    fn from(table: SubscriptionGroupTable) -> Self {
        let mut forbidden_table = BTreeMap::<_, BTreeMap<_, _>>::new();
        let mut creations = BTreeMap::new();
        for (name, group) in &table.subscription_group_table {
            creations.extend(group.creation.map(|creation| (name.clone(), creation)));
            for topic in &group.forbidden_topics {
                forbidden_table.entry(name.clone()).or_default().insert(topic.clone(), PERM_READ);
            }
        }
        let SubscriptionGroupTable { data_version, subscription_group_table } = table;
        Self { creations, data_version, forbidden_table, subscription_group_table }
    }
}

impl_body!(SubscriptionGroupConfig, SubscriptionGroupTable);

/// Body of the request 225.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct GroupConfigList {
    pub group_config_list: Vec<SubscriptionGroupConfig>,
}

impl_body!(GroupConfigList);

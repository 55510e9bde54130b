//! Content of the file `consumerFilter.json`, which stores the SQL filters of consumer groups.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::bodies::impl_body;
use crate::bodies::json::fastjson::on_one_line;
use crate::names::{GroupName, TopicName};
use rmq_util::clock::TimestampMs;

/// The bits that represent a group in the Bloom filters of a topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct BloomFilterData {
    /// Size of the Bloom filter in bits.
    pub bit_num: i32,
    /// Positions of the bits that represent the group.
    #[serde(serialize_with = "on_one_line")]
    pub bit_pos: Vec<i32>,
}

/// The filter of a group for one topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ConsumerFilterData {
    /// Bits of the group in the Bloom filters of the topic.
    pub bloom_filter_data: Option<BloomFilterData>,
    /// When the broker created the filter.
    pub born_time: TimestampMs,
    /// Version of the subscription.
    pub client_version: i64,
    /// The group.
    pub consumer_group: GroupName,
    /// Whether the group no longer uses the filter. Derived from `dead_time`.
    pub dead: bool,
    /// When the group stopped using the filter, or 0.
    pub dead_time: TimestampMs,
    /// The filter expression.
    pub expression: String,
    /// Type of the expression: `SQL92`.
    pub expression_type: String,
    /// The topic.
    pub topic: TopicName,
}

/// The filters of all groups for one topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct TopicFilters {
    /// Filters by group.
    pub group_filter_data: BTreeMap<GroupName, ConsumerFilterData>,
    /// The topic.
    pub topic: TopicName,
}

/// `consumerFilter.json`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ConsumerFilterFile {
    /// Filters by topic.
    pub filter_data_by_topic: BTreeMap<TopicName, TopicFilters>,
}

impl_body!(ConsumerFilterData, ConsumerFilterFile);

//! Topic configurations, as in the response to the request 21, the body of the request 103, and the
//! file `topics.json`.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::data_version::DataVersion;
use super::json::wire_enum::wire_enum;
use crate::bodies::impl_body;
use crate::names::TopicName;

/// Permission bit: readable.
pub const PERM_READ: i32 = 4;
/// Permission bit: writable.
pub const PERM_WRITE: i32 = 2;
/// Permission bit: new topics inherit from this one.
pub const PERM_INHERIT: i32 = 1;

/// Limit for the read queues and for the write queues of a topic on one broker, and for the queues
/// of a retry topic. Responses with an entry for each queue of a topic (202, 208, 303) then fit into
/// a frame.
pub const MAX_QUEUES: i32 = 32_768;

wire_enum! {
    /// How many tags a message may have. 4.9 brokers do not enforce it.
    TopicFilterType {
        /// One tag per message.
        #[default]
        SingleTag "SINGLE_TAG",
        /// Several tags per message.
        MultiTag "MULTI_TAG",
    }
}

wire_enum! {
    /// Type of the messages in a topic (RocketMQ 5).
    TopicType {
        /// Messages without special properties.
        #[default]
        Normal "NORMAL",
        /// Messages that are consumed in order.
        Fifo "FIFO",
        /// Messages that are delivered later.
        Delay "DELAY",
        /// Messages of transactions.
        Transaction "TRANSACTION",
        /// Messages that are delivered by their priority.
        Priority "PRIORITY",
    }
}

/// Attribute with the type of a topic.
pub const MESSAGE_TYPE: &str = "message.type";

/// Configuration of one topic on one broker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct TopicConfig {
    /// Attributes of RocketMQ 5, such as `message.type`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub attributes: BTreeMap<String, String>,
    /// Whether messages with the same key must stay in their queue when brokers fail.
    pub order: bool,
    /// Permission bits: 4 read, 2 write.
    pub perm: i32,
    /// Number of queues for reading.
    pub read_queue_nums: i32,
    /// Whether messages have a single tag or several.
    pub topic_filter_type: TopicFilterType,
    /// Name of the topic.
    pub topic_name: TopicName,
    /// Unit bits: 1 for a unit topic, 2 for a topic with unit subscribers.
    pub topic_sys_flag: i32,
    /// Number of queues for writing.
    pub write_queue_nums: i32,
}

impl Default for TopicConfig {
    /// The defaults of Apache's class, which also apply to missing fields.
    fn default() -> Self {
        Self {
            attributes: BTreeMap::new(),
            order: false,
            perm: PERM_READ | PERM_WRITE,
            read_queue_nums: 16,
            topic_filter_type: TopicFilterType::SingleTag,
            topic_name: TopicName::default(),
            topic_sys_flag: 0,
            write_queue_nums: 16,
        }
    }
}

impl TopicConfig {
    /// The number of queues that accept messages.
    #[doc(hidden)]
    pub fn writable_queues(&self) -> i32 {
        if self.perm & PERM_WRITE == 0 { 0 } else { self.write_queue_nums.max(0) }
    }

    /// A topic that can be read and written, with `queues` read queues and as many write queues.
    pub fn new(name: impl Into<TopicName>, queues: i32) -> Self {
        Self {
            topic_name: name.into(),
            read_queue_nums: queues,
            write_queue_nums: queues,
            ..Self::default()
        }
    }
}

impl TopicConfig {
    /// The type of the messages that the topic accepts; `None` if it accepts all.
    pub fn message_type(&self) -> Option<TopicType> {
        self.attributes.get(MESSAGE_TYPE).and_then(|name| TopicType::from_name(name))
    }
}

impl fmt::Display for TopicConfig {
    /// Formats the topic like Java's `TopicConfig.toString`, which is in errors of brokers and in
    /// the output of mqadmin.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let letter = |bit: i32, letter: char| if self.perm & bit != 0 { letter } else { '-' };
        write!(
            f,
            "TopicConfig [topicName={}, readQueueNums={}, writeQueueNums={}, perm={}{}{}, \
             topicFilterType={}, topicSysFlag={}, order={}]",
            self.topic_name,
            self.read_queue_nums,
            self.write_queue_nums,
            letter(PERM_READ, 'R'),
            letter(PERM_WRITE, 'W'),
            letter(PERM_INHERIT, 'X'),
            self.topic_filter_type.name(),
            self.topic_sys_flag,
            self.order
        )
    }
}

/// All topics of a broker.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, schemars::JsonSchema, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct TopicConfigTable {
    /// Version of the table.
    pub data_version: DataVersion,
    /// The topics by name.
    pub topic_config_table: BTreeMap<TopicName, TopicConfig>,
}

impl_body!(TopicConfig, TopicConfigTable);

/// Body of the request 18.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct TopicConfigList {
    pub topic_config_list: Vec<TopicConfig>,
}

impl_body!(TopicConfigList);

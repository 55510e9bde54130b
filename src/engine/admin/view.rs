//! Results of the operations on a cluster, as plain structs. In JSON, the names of fields are in
//! camelCase, times are in milliseconds since 1970, and unknown values are null.

use std::collections::BTreeMap;

use serde::Serialize;

use super::servers::BrokerAt;
use super::servers::outcome::{Failure, Outcome};
use rmq_protocol::bodies::acl::AclConfig;
use rmq_protocol::bodies::data_version::DataVersion;
use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use rmq_protocol::names::{
    BrokerName, ClientId, ClusterName, GroupName, MessageQueue, QueueId, QueueOffset, TopicName,
};
use rmq_util::clock::TimestampMs;

/// A broker and its load, as in `mqadmin clusterList`.
#[derive(Clone, Debug, PartialEq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BrokerRow {
    /// Cluster of the broker.
    pub cluster: ClusterName,
    /// Name of the broker.
    pub broker_name: BrokerName,
    /// Id of the broker; 0 is the master.
    pub broker_id: i64,
    /// Address of the broker, `ip:port`.
    pub address: String,
    /// For slaves: bytes of the commit log that the master has and the slave lacks. Null for masters.
    pub behind_bytes: Option<i64>,
    /// Place of the broker in a group with automatic failover; null without such a group.
    pub group: Option<GroupPlace>,
    /// Load of the broker; null if it did not answer.
    pub load: Option<BrokerLoad>,
    /// Why `load` is missing.
    pub error: Option<Failure>,
}

/// Place of a broker in a group with automatic failover.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct GroupPlace {
    /// The member that this broker is, such as `n0`.
    pub member: String,
    /// The term in which the current leader was elected.
    pub term: i64,
    /// All members.
    pub members: Vec<String>,
    /// Members that do not answer the leader. Only the leader knows them.
    pub silent: Vec<String>,
}

/// Load of a broker (`broker.md` 5.12). Values that the broker does not return are null.
#[derive(Clone, Debug, Default, PartialEq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BrokerLoad {
    /// Version of the broker, such as `V4_9_7`.
    pub version: Option<String>,
    /// Messages stored per second, over the last 10 s.
    pub in_tps: Option<f64>,
    /// Number of waiting send requests.
    pub send_queue_size: Option<i64>,
    /// How long the first of them has waited, in ms.
    pub send_queue_wait_ms: Option<i64>,
    /// Messages delivered per second, over the last 10 s.
    pub out_tps: Option<f64>,
    /// Number of waiting pull requests.
    pub pull_queue_size: Option<i64>,
    /// How long the first of them has waited, in ms.
    pub pull_queue_wait_ms: Option<i64>,
    /// How long the current append has been running, in ms.
    pub page_cache_lock_ms: Option<i64>,
    /// Store time of the oldest message; -1 if there are no messages.
    pub earliest_message_time: Option<TimestampMs>,
    /// Age of the oldest message in hours; null if there are no messages.
    pub retention_hours: Option<f64>,
    /// Used share of the disk of the commit log, from 0 to 1.
    pub disk_ratio: Option<f64>,
    /// Messages stored yesterday.
    pub in_total_yesterday: Option<i64>,
    /// Messages delivered yesterday.
    pub out_total_yesterday: Option<i64>,
    /// Messages stored today.
    pub in_total_today: Option<i64>,
    /// Messages delivered today.
    pub out_total_today: Option<i64>,
}

/// A topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TopicRow {
    /// Name of the topic.
    pub topic: TopicName,
    /// Only type of message that the topic accepts from clients of RocketMQ 5; null if it accepts all,
    /// or if the broker knows no types.
    pub message_type: Option<&'static str>,
    /// Clusters that have the topic.
    pub clusters: Vec<ClusterName>,
    /// Consumer groups of the topic.
    pub groups: Vec<GroupName>,
    /// Why clusters or consumer groups are missing.
    pub error: Option<Failure>,
}

/// A queue of a topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct QueueRow {
    /// Name of the broker.
    pub broker_name: BrokerName,
    /// Id of the queue.
    pub queue_id: QueueId,
    /// Offset of the oldest message.
    pub min_offset: QueueOffset,
    /// Offset after the newest message.
    pub max_offset: QueueOffset,
    /// Store time of the newest message; null if there are no messages.
    pub last_updated: Option<TimestampMs>,
}

/// Queues of a topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TopicStatus {
    /// Name of the topic.
    pub topic: TopicName,
    /// The queues, sorted by broker and id.
    pub queues: Vec<QueueRow>,
    /// Brokers that did not return their queues.
    pub failures: Vec<Outcome>,
}

/// Result of creating or changing a topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TopicCreated {
    /// Name of the topic.
    pub topic: TopicName,
    /// Number of queues for reading on each broker.
    pub read_queues: i32,
    /// Number of queues for writing on each broker.
    pub write_queues: i32,
    /// Permission bits: 4 read, 2 write.
    pub perm: i32,
    /// Result on each broker.
    pub brokers: Vec<Outcome>,
    /// Whether the name server returns the new settings for all these brokers.
    pub in_route: bool,
}

/// Result of deleting a topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TopicDeleted {
    /// Name of the topic.
    pub topic: TopicName,
    /// Result on each master.
    pub brokers: Vec<Outcome>,
    /// Result on each name server.
    pub name_servers: Vec<Outcome>,
}

/// Configuration of a name server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NamesrvConfigRow {
    /// Address of the name server.
    pub address: String,
    /// Keys and values, in the order of the name server.
    pub config: Vec<(String, String)>,
    /// Why `config` is empty.
    pub error: Option<Failure>,
}

/// Result of changing write permissions on one name server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct WritePermRow {
    /// Address of the name server.
    pub address: String,
    /// Number of changed topics.
    pub topics: i32,
    /// Why the change failed; null if it succeeded.
    pub error: Option<Failure>,
}

/// Configuration of a broker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BrokerConfigRow {
    /// Name of the broker; empty if the name server does not know the broker.
    pub broker_name: BrokerName,
    /// Id of the broker; 0 is the master.
    pub broker_id: i64,
    /// Address of the broker, `ip:port`.
    pub address: String,
    /// Keys and values, in the order of the broker.
    pub config: Vec<(String, String)>,
    /// Why `config` is empty.
    pub error: Option<Failure>,
}

/// Settings of a consumer group on one broker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct GroupConfigRow {
    /// Cluster of the broker.
    pub cluster: ClusterName,
    /// Name of the broker.
    pub broker_name: BrokerName,
    /// Address of the broker, `ip:port`.
    pub address: String,
    /// The settings; null if the broker did not return them.
    pub config: Option<SubscriptionGroupConfig>,
    /// Why `config` is missing.
    pub error: Option<Failure>,
}

/// State of a message in one consumer group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MessageTrack {
    /// Name of the consumer group.
    pub group: GroupName,
    /// State of the message.
    pub track: TrackType,
    /// Why the state is not known exactly.
    pub remark: Option<String>,
}

/// State of a message in a consumer group (Apache's `TrackType`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum TrackType {
    /// The group has consumed the message.
    Consumed,
    /// The group has skipped the message because of its tag.
    ConsumedButFiltered,
    /// Not known, because the members of the group are pull consumers.
    Pull,
    /// The group has not consumed the message yet.
    #[serde(rename = "NOT_CONSUME_YET")]
    NotConsumedYet,
    /// No member of the group is online.
    NotOnline,
    /// Not known because of an error.
    Unknown,
}

impl TrackType {
    /// Returns the name in Apache's Java enum.
    pub fn name(self) -> &'static str {
        match self {
            Self::Consumed => "CONSUMED",
            Self::ConsumedButFiltered => "CONSUMED_BUT_FILTERED",
            Self::Pull => "PULL",
            Self::NotConsumedYet => "NOT_CONSUME_YET",
            Self::NotOnline => "NOT_ONLINE",
            Self::Unknown => "UNKNOWN",
        }
    }
}

/// Offsets of a consumer group in one queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ProgressRow {
    /// Name of the topic.
    pub topic: TopicName,
    /// Name of the broker.
    pub broker_name: BrokerName,
    /// Id of the queue.
    pub queue_id: QueueId,
    /// Offset after the newest message of the queue.
    pub broker_offset: QueueOffset,
    /// Offset of the next message that the group consumes.
    pub consumer_offset: QueueOffset,
    /// Number of messages that the group has not consumed yet.
    pub diff: i64,
    /// Store time of the last consumed message; null if unknown.
    pub last_consumed: Option<TimestampMs>,
}

impl ProgressRow {
    /// Returns the queue of this row.
    pub fn queue(&self) -> MessageQueue {
        MessageQueue {
            topic: self.topic.clone(),
            broker_name: self.broker_name.clone(),
            queue_id: self.queue_id,
        }
    }
}

/// Offsets of a consumer group.
#[derive(Clone, Debug, PartialEq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct GroupProgress {
    /// Name of the consumer group.
    pub group: GroupName,
    /// Messages consumed per second, over all brokers.
    pub consume_tps: f64,
    /// Number of messages that the group has not consumed yet, over all queues.
    pub diff_total: i64,
    /// The queues, sorted by topic, broker and id.
    pub queues: Vec<ProgressRow>,
    /// Brokers that did not return their queues.
    pub failures: Vec<Outcome>,
}

/// A consumer group, as in `mqadmin consumerProgress`.
#[derive(Clone, Debug, PartialEq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct GroupRow {
    /// Name of the consumer group.
    pub group: GroupName,
    /// Number of members online.
    pub members: usize,
    /// Lowest protocol version of the members; null if none is online.
    pub version: Option<i32>,
    /// `PUSH` or `PULL`; null if no member is online.
    pub consume_type: Option<&'static str>,
    /// `CLUSTERING` or `BROADCASTING`; null if no member is online.
    pub message_model: Option<&'static str>,
    /// Messages consumed per second.
    pub consume_tps: f64,
    /// Number of messages that the group has not consumed yet.
    pub diff_total: i64,
    /// Age in ms of the last message that the group has consumed, in the queue where this is oldest;
    /// null if the group has consumed all messages, or if the time is unknown.
    pub behind_ms: Option<i64>,
    /// Why data is missing.
    pub error: Option<Failure>,
}

/// A client of a cluster, in one of its groups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ClientRow {
    /// Id of the client.
    pub client_id: ClientId,
    /// `producer` or `consumer`.
    pub kind: &'static str,
    /// The producer or consumer group.
    pub group: GroupName,
    /// Address of the client, `ip:port`.
    pub address: String,
    /// Language of the client library.
    pub language: &'static str,
    /// Protocol version of the client library, such as `V4_9_7`.
    pub version: String,
}

/// What a search can find.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum FoundKind {
    /// A topic.
    Topic,
    /// A consumer group.
    Group,
    /// A client.
    Client,
    /// A message.
    Message,
}

/// A result of a search.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Found {
    /// What was found.
    pub kind: FoundKind,
    /// The topic, also that of a message.
    pub topic: Option<TopicName>,
    /// The consumer group, or a group of the client.
    pub group: Option<GroupName>,
    /// Id of the client.
    pub client: Option<ClientId>,
    /// Id of the message.
    pub id: Option<String>,
}

impl Found {
    /// A result without names.
    #[doc(hidden)]
    pub fn new(kind: FoundKind) -> Self {
        Self { kind, topic: None, group: None, client: None, id: None }
    }
}

/// New offset of a queue that the online members were asked to apply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TargetRow {
    /// Name of the broker.
    pub broker_name: BrokerName,
    /// Id of the queue.
    pub queue_id: QueueId,
    /// Offset of the next message to consume.
    pub offset: QueueOffset,
}

/// New offset of a queue that was stored on the broker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RollbackRow {
    /// Name of the broker.
    pub broker_name: BrokerName,
    /// Id of the queue.
    pub queue_id: QueueId,
    /// Offset after the newest message of the queue.
    pub broker_offset: QueueOffset,
    /// Old offset of the group.
    pub consumer_offset: QueueOffset,
    /// Offset of the requested time.
    pub offset_of_time: QueueOffset,
    /// New offset of the group.
    pub offset: QueueOffset,
}

/// How the offsets of a consumer group were reset.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum OffsetReset {
    /// The online members were asked to change their offsets.
    Told(Vec<TargetRow>),
    /// No member was online, and the new offsets were stored on the brokers.
    Stored(Vec<RollbackRow>),
}

/// Lag of a consumer group in one topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Backlog {
    /// Name of the topic.
    pub topic: TopicName,
    /// Number of messages that the group has not consumed yet, over all queues.
    pub messages: i64,
    /// Largest lag of a queue, in messages.
    pub most_of_a_queue: i64,
    /// Largest difference between the store times of the newest and the last consumed message of a
    /// queue, in ms.
    pub delay_ms: i64,
}

/// Message rates of a topic.
#[derive(Clone, Debug, PartialEq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TopicTraffic {
    /// Name of the topic.
    pub topic: TopicName,
    /// Messages stored per second, over the last minute.
    pub in_tps: f64,
    /// Messages stored in the last day, as far as it was counted.
    pub in_day: i64,
    /// Consumer groups of the topic.
    pub groups: Vec<GroupTraffic>,
}

/// Message rates of a consumer group in one topic.
#[derive(Clone, Debug, PartialEq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct GroupTraffic {
    /// Name of the consumer group.
    pub group: GroupName,
    /// Number of messages that the group has not consumed yet.
    pub behind: i64,
    /// Messages delivered per second, over the last minute.
    pub out_tps: f64,
    /// Messages delivered in the last day, as far as it was counted.
    pub out_day: i64,
}

/// Kind of a traced step. The trace of a message shows what clients have done with the message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum TraceKind {
    /// A producer sent the message.
    Produced,
    /// A producer committed or rolled back the transaction of the message.
    Ended,
    /// A consumer received the message and has not finished it yet.
    Began,
    /// A consumer finished the message.
    Consumed,
}

/// Result of a traced step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum TraceStatus {
    /// The step succeeded.
    Success,
    /// The step failed. A message that could not be consumed is retried.
    Failed,
    /// The trace contains only the start of the step. The step is still running, or the client did
    /// not record its end.
    Open,
    /// The transaction was committed.
    Committed,
    /// The transaction was rolled back.
    RolledBack,
    /// The producer did not know the result of the transaction.
    Undecided,
}

/// A traced step of a message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TraceRow {
    /// Message id that the producer assigned; the ids of a batch are separated by commas.
    pub msg_id: String,
    /// Topic of the message, if the step contains it.
    pub topic: Option<TopicName>,
    /// Message keys, separated by spaces.
    pub keys: Option<String>,
    /// Kind of the step.
    pub kind: TraceKind,
    /// Group of the producer or consumer.
    pub group: GroupName,
    /// Host of the client that wrote the trace.
    pub client_host: String,
    /// Broker that stored the message, if the step contains it.
    pub store_host: Option<String>,
    /// Start of the step; 0 if an old client did not record it.
    pub time: TimestampMs,
    /// Duration in ms; null if it was not recorded.
    pub cost_ms: Option<i64>,
    /// Result of the step.
    pub status: TraceStatus,
    /// Number of previous attempts to consume the message.
    pub attempts_before: Option<i32>,
    /// Whether the broker had to check the transaction.
    pub from_check: Option<bool>,
    /// Id that connects the start and the end of a consumption.
    pub request_id: Option<String>,
}

/// Versions of the account files of one broker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AclVersionRow {
    /// Cluster of the broker.
    pub cluster: ClusterName,
    /// Name of the broker.
    pub broker_name: BrokerName,
    /// Address that the broker returned.
    pub broker_address: String,
    /// Address to which the request was sent.
    pub address: String,
    /// Version of each file.
    pub files: BTreeMap<String, DataVersion>,
    /// Why `files` is empty.
    pub error: Option<Failure>,
}

/// Accounts and white list of one broker. Contains secrets and must not be printed as it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AclConfigRow {
    /// The broker.
    pub broker: BrokerAt,
    /// The accounts, with their secrets, and the white list.
    pub config: Option<AclConfig>,
    /// Why `config` is missing.
    pub error: Option<Failure>,
}

super::impl_result_row! {
    BrokerRow: address, error;
    TopicRow: topic, error;
    NamesrvConfigRow: address, error;
    WritePermRow: address, error;
    BrokerConfigRow: address, error;
    GroupConfigRow: address, error;
    GroupRow: group, error;
    AclVersionRow: address, error;
    AclConfigRow: broker.address, error;
}

//! Messages that several calls share (`definition.proto`).

use std::collections::HashMap;

use prost::{Enumeration, Message as ProstMessage};
use prost_types::{Duration, Timestamp};

/// Result of a call or of a part of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum Code {
    Unspecified = 0,
    Ok = 20_000,
    MultipleResults = 30_000,
    BadRequest = 40_000,
    IllegalTopic = 40_002,
    IllegalConsumerGroup = 40_003,
    IllegalMessageTag = 40_004,
    IllegalMessageKey = 40_005,
    IllegalMessageGroup = 40_006,
    IllegalMessagePropertyKey = 40_007,
    InvalidTransactionId = 40_008,
    IllegalMessageId = 40_009,
    IllegalFilterExpression = 40_010,
    IllegalInvisibleTime = 40_011,
    IllegalDeliveryTime = 40_012,
    InvalidReceiptHandle = 40_013,
    MessagePropertyConflictWithType = 40_014,
    UnrecognizedClientType = 40_015,
    MessageCorrupted = 40_016,
    ClientIdRequired = 40_017,
    IllegalPollingTime = 40_018,
    IllegalLiteTopic = 40_020,
    Unauthorized = 40_100,
    Forbidden = 40_300,
    NotFound = 40_400,
    MessageNotFound = 40_401,
    TopicNotFound = 40_402,
    ConsumerGroupNotFound = 40_403,
    RequestTimeout = 40_800,
    MessageBodyTooLarge = 41_301,
    MessageBodyEmpty = 41_302,
    TooManyRequests = 42_900,
    LiteTopicQuotaExceeded = 42_901,
    LiteSubscriptionQuotaExceeded = 42_902,
    MessagePropertiesTooLarge = 43_101,
    InternalError = 50_000,
    InternalServerError = 50_001,
    HaNotAvailable = 50_002,
    ProxyTimeout = 50_400,
    MasterPersistenceTimeout = 50_401,
    SlavePersistenceTimeout = 50_402,
}

/// Result with an explanation.
#[derive(Clone, PartialEq, ProstMessage)]
pub struct Status {
    #[prost(enumeration = "Code", tag = "1")]
    pub code: i32,
    #[prost(string, tag = "2")]
    pub message: String,
}

/// Name of a topic or group.
#[derive(Clone, PartialEq, ProstMessage)]
pub struct Resource {
    #[prost(string, tag = "1")]
    pub resource_namespace: String,
    #[prost(string, tag = "2")]
    pub name: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum AddressScheme {
    Unspecified = 0,
    Ipv4 = 1,
    Ipv6 = 2,
    DomainName = 3,
}

#[derive(Clone, PartialEq, ProstMessage)]
pub struct Address {
    #[prost(string, tag = "1")]
    pub host: String,
    #[prost(int32, tag = "2")]
    pub port: i32,
}

#[derive(Clone, PartialEq, ProstMessage)]
pub struct Endpoints {
    #[prost(enumeration = "AddressScheme", tag = "1")]
    pub scheme: i32,
    #[prost(message, repeated, tag = "2")]
    pub addresses: Vec<Address>,
}

#[derive(Clone, PartialEq, ProstMessage)]
pub struct Broker {
    #[prost(string, tag = "1")]
    pub name: String,
    /// 0 for a master.
    #[prost(int32, tag = "2")]
    pub id: i32,
    #[prost(message, optional, tag = "3")]
    pub endpoints: Option<Endpoints>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum Permission {
    Unspecified = 0,
    None = 1,
    Read = 2,
    Write = 3,
    ReadWrite = 4,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum MessageType {
    Unspecified = 0,
    Normal = 1,
    Fifo = 2,
    Delay = 3,
    Transaction = 4,
    Lite = 5,
    Priority = 6,
}

#[derive(Clone, PartialEq, ProstMessage)]
pub struct MessageQueue {
    #[prost(message, optional, tag = "1")]
    pub topic: Option<Resource>,
    /// Queue id; -1 stands for all queues of the broker.
    #[prost(int32, tag = "2")]
    pub id: i32,
    #[prost(enumeration = "Permission", tag = "3")]
    pub permission: i32,
    #[prost(message, optional, tag = "4")]
    pub broker: Option<Broker>,
    #[prost(enumeration = "MessageType", repeated, tag = "5")]
    pub accept_message_types: Vec<i32>,
}

#[derive(Clone, PartialEq, ProstMessage)]
pub struct Assignment {
    #[prost(message, optional, tag = "1")]
    pub message_queue: Option<MessageQueue>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum FilterType {
    Unspecified = 0,
    Tag = 1,
    Sql = 2,
}

#[derive(Clone, PartialEq, ProstMessage)]
pub struct FilterExpression {
    #[prost(enumeration = "FilterType", tag = "1")]
    pub r#type: i32,
    #[prost(string, tag = "2")]
    pub expression: String,
}

#[derive(Clone, PartialEq, ProstMessage)]
pub struct SubscriptionEntry {
    #[prost(message, optional, tag = "1")]
    pub topic: Option<Resource>,
    #[prost(message, optional, tag = "2")]
    pub expression: Option<FilterExpression>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum DigestType {
    Unspecified = 0,
    Crc32 = 1,
    Md5 = 2,
    Sha1 = 3,
}

/// Checksum of a body, in hexadecimal.
#[derive(Clone, PartialEq, ProstMessage)]
pub struct Digest {
    #[prost(enumeration = "DigestType", tag = "1")]
    pub r#type: i32,
    #[prost(string, tag = "2")]
    pub checksum: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum Encoding {
    Unspecified = 0,
    Identity = 1,
    Gzip = 2,
}

#[derive(Clone, PartialEq, ProstMessage)]
pub struct SystemProperties {
    #[prost(string, optional, tag = "1")]
    pub tag: Option<String>,
    #[prost(string, repeated, tag = "2")]
    pub keys: Vec<String>,
    /// Unique id that the client has created.
    #[prost(string, tag = "3")]
    pub message_id: String,
    #[prost(message, optional, tag = "4")]
    pub body_digest: Option<Digest>,
    #[prost(enumeration = "Encoding", tag = "5")]
    pub body_encoding: i32,
    #[prost(enumeration = "MessageType", tag = "6")]
    pub message_type: i32,
    #[prost(message, optional, tag = "7")]
    pub born_timestamp: Option<Timestamp>,
    #[prost(string, tag = "8")]
    pub born_host: String,
    #[prost(message, optional, tag = "9")]
    pub store_timestamp: Option<Timestamp>,
    #[prost(string, tag = "10")]
    pub store_host: String,
    /// When a delayed message is due.
    #[prost(message, optional, tag = "11")]
    pub delivery_timestamp: Option<Timestamp>,
    /// Identifies one delivery of the message. Needed to acknowledge it.
    #[prost(string, optional, tag = "12")]
    pub receipt_handle: Option<String>,
    #[prost(int32, tag = "13")]
    pub queue_id: i32,
    #[prost(int64, optional, tag = "14")]
    pub queue_offset: Option<i64>,
    #[prost(message, optional, tag = "15")]
    pub invisible_duration: Option<Duration>,
    /// Number of this delivery, from 1.
    #[prost(int32, optional, tag = "16")]
    pub delivery_attempt: Option<i32>,
    /// Messages of one group are consumed in order.
    #[prost(string, optional, tag = "17")]
    pub message_group: Option<String>,
    #[prost(string, optional, tag = "18")]
    pub trace_context: Option<String>,
    /// Age at which the server asks for the result of an open transaction.
    #[prost(message, optional, tag = "19")]
    pub orphaned_transaction_recovery_duration: Option<Duration>,
    /// The name of the lite topic below the topic of the message.
    #[prost(string, optional, tag = "21")]
    pub lite_topic: Option<String>,
    /// From 0 on.
    #[prost(int32, optional, tag = "22")]
    pub priority: Option<i32>,
}

#[derive(Clone, PartialEq, ProstMessage)]
pub struct Message {
    #[prost(message, optional, tag = "1")]
    pub topic: Option<Resource>,
    #[prost(map = "string, string", tag = "2")]
    pub user_properties: HashMap<String, String>,
    #[prost(message, optional, tag = "3")]
    pub system_properties: Option<SystemProperties>,
    #[prost(bytes = "bytes", tag = "4")]
    pub body: bytes::Bytes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum ClientType {
    Unspecified = 0,
    Producer = 1,
    PushConsumer = 2,
    SimpleConsumer = 3,
    PullConsumer = 4,
    LitePushConsumer = 5,
    LiteSimpleConsumer = 6,
}

#[derive(Clone, PartialEq, ProstMessage)]
pub struct ExponentialBackoff {
    #[prost(message, optional, tag = "1")]
    pub initial: Option<Duration>,
    #[prost(message, optional, tag = "2")]
    pub max: Option<Duration>,
    #[prost(float, tag = "3")]
    pub multiplier: f32,
}

#[derive(Clone, PartialEq, ProstMessage)]
pub struct CustomizedBackoff {
    /// Pause after the first, second, ... attempt. The last one is repeated.
    #[prost(message, repeated, tag = "1")]
    pub next: Vec<Duration>,
}

#[derive(Clone, PartialEq, ProstMessage)]
pub struct RetryPolicy {
    #[prost(int32, tag = "1")]
    pub max_attempts: i32,
    #[prost(oneof = "Backoff", tags = "2, 3")]
    pub strategy: Option<Backoff>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Backoff {
    #[prost(message, tag = "2")]
    Exponential(ExponentialBackoff),
    #[prost(message, tag = "3")]
    Customized(CustomizedBackoff),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum Language {
    Unspecified = 0,
    Java = 1,
    Cpp = 2,
    DotNet = 3,
    Golang = 4,
    Rust = 5,
    Python = 6,
    Php = 7,
    NodeJs = 8,
    Ruby = 9,
    ObjectiveC = 10,
    Dart = 11,
    Kotlin = 12,
}

/// The program of a client.
#[derive(Clone, PartialEq, ProstMessage)]
pub struct UserAgent {
    #[prost(enumeration = "Language", tag = "1")]
    pub language: i32,
    #[prost(string, tag = "2")]
    pub version: String,
    #[prost(string, tag = "3")]
    pub platform: String,
    #[prost(string, tag = "4")]
    pub hostname: String,
}

/// Settings of a producer.
#[derive(Clone, PartialEq, ProstMessage)]
pub struct Publishing {
    #[prost(message, repeated, tag = "1")]
    pub topics: Vec<Resource>,
    /// Longest body in bytes.
    #[prost(int32, tag = "2")]
    pub max_body_size: i32,
    /// Whether the client compares the type of a message with the types that the topic accepts.
    #[prost(bool, tag = "3")]
    pub validate_message_type: bool,
}

/// Settings of a consumer.
#[derive(Clone, PartialEq, ProstMessage)]
pub struct Subscription {
    #[prost(message, optional, tag = "1")]
    pub group: Option<Resource>,
    #[prost(message, repeated, tag = "2")]
    pub subscriptions: Vec<SubscriptionEntry>,
    /// Whether the group consumes the messages of each message group in order.
    #[prost(bool, optional, tag = "3")]
    pub fifo: Option<bool>,
    #[prost(int32, optional, tag = "4")]
    pub receive_batch_size: Option<i32>,
    #[prost(message, optional, tag = "5")]
    pub long_polling_timeout: Option<Duration>,
    /// Maximum number of lite topics to which a client may subscribe.
    #[prost(int32, optional, tag = "6")]
    pub lite_subscription_quota: Option<i32>,
    /// Maximum number of bytes in the name of a lite topic.
    #[prost(int32, optional, tag = "7")]
    pub max_lite_topic_size: Option<i32>,
}

/// Where a client sends its own metrics.
#[derive(Clone, PartialEq, ProstMessage)]
pub struct Metric {
    #[prost(bool, tag = "1")]
    pub on: bool,
    #[prost(message, optional, tag = "2")]
    pub endpoints: Option<Endpoints>,
}

#[derive(Clone, PartialEq, ProstMessage)]
pub struct Settings {
    #[prost(enumeration = "ClientType", optional, tag = "1")]
    pub client_type: Option<i32>,
    #[prost(message, optional, tag = "2")]
    pub access_point: Option<Endpoints>,
    #[prost(message, optional, tag = "3")]
    pub backoff_policy: Option<RetryPolicy>,
    #[prost(message, optional, tag = "4")]
    pub request_timeout: Option<Duration>,
    #[prost(oneof = "Role", tags = "5, 6")]
    pub pub_sub: Option<Role>,
    #[prost(message, optional, tag = "7")]
    pub user_agent: Option<UserAgent>,
    #[prost(message, optional, tag = "8")]
    pub metric: Option<Metric>,
}

/// What a client does.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Role {
    #[prost(message, tag = "5")]
    Publishing(Publishing),
    #[prost(message, tag = "6")]
    Subscription(Subscription),
}

impl Endpoints {
    /// Parses an address such as `10.0.0.1:10911`.
    pub fn parse(address: &str) -> Option<Self> {
        let (host, port) = address.rsplit_once(':')?;
        let host = host.trim_matches(['[', ']']);
        let scheme = match host.parse::<std::net::IpAddr>() {
            Ok(ip) if ip.is_ipv4() => AddressScheme::Ipv4,
            Ok(_) => AddressScheme::Ipv6,
            Err(_) => AddressScheme::DomainName,
        };
        let address = Address { host: host.to_owned(), port: port.parse().ok()? };
        Some(Self { scheme: scheme.into(), addresses: vec![address] })
    }
}

impl Message {
    /// The message group or lite topic, which keeps this message in one queue with others.
    pub fn order_key(&self) -> Option<&str> {
        let system = self.system_properties.as_ref()?;
        let keys = [system.message_group.as_deref(), system.lite_topic.as_deref()];
        keys.into_iter().flatten().find(|key| !key.is_empty())
    }
}

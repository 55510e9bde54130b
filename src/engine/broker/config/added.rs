//! Defines the configuration keys of a broker that came after version 0.1.0. A new key is a row here.
//!
//! Programs can build a [`BrokerConfig`] field by field, so that struct gets no further field.

use std::ops::{Deref, DerefMut};
use std::path::PathBuf;
use std::time::Duration;

use super::BrokerConfig;
use super::rules::{ConfigError, Overruled};
use crate::engine::util::addresses::AddressList;
use crate::engine::util::config_keys::{Key, SetError, config_keys};

config_keys! {
    /// The keys of a broker that [`BrokerConfig`] does not have.
    #[non_exhaustive]
    pub struct AddedKeys;

    "scrubBytesPerSecond" scrub_bytes_per_second: u64 = 8 << 20, Bytes, Live, "Rate at which the broker checks its store for damage; 0 stops the check (rmq only).";
    "scrubIntervalHours" scrub_interval_hours: u64 = 24, Hours, Live, "Pause between two checks of the whole store, at least one hour (rmq only).";
    "transactionMaxUnaskedHours" transaction_max_unasked_hours: i32 = 24, Hours, Start, "Age at which a transaction is given up if no producer is online to be asked (rmq only).";
    "deleteUnreadWhenDiskFull" delete_unread_when_disk_full: bool = false, None, Live, "On a full disk, delete the unread messages that groups keep, instead of refusing sends (rmq only).";
    "diskSpaceEnoughBytes" disk_space_enough_bytes: u64 = 0, Bytes, Start, "Free space with which a disk does not count as full, unless one of the three disk ratios is lowered; 0 for none (rmq only).";
    "optionalGrpcPort" optional_grpc_port: u16 = 0, Port, Start, "A further port for gRPC clients, which the broker opens if it is free; 0 for none (rmq only).";
    "fetchNameSrvAddrByDnsLookup" fetch_name_srv_addr_by_dns_lookup: bool = false, None, Start, "Register at every address of each name in namesrvAddr. With TLS, the certificates must have these addresses (a key of Apache 5).";
    "autoJoinCluster" auto_join_cluster: bool = false, None, Start, "A broker with a new store gets the topics, groups and rights of the other masters before it takes messages (rmq only).";
    "gatherMessagesMillis" gather_messages_millis: u64 = 1, Milliseconds, Live, "Pause of a waiting consumer that finds only a few messages in a busy queue, so that it gets more at once. At most 100; 0 for none (rmq only).";
    "strictAuthorization" strict_authorization: bool = false, None, Start, "With access control, lists of all topics, groups, offsets and settings need a right (rmq only).";
    "trustedBalancers" trusted_balancers: Option<AddressList> = None, None, Start, "Load balancers and consoles whose word about the address of a client counts, separated by `;` (rmq only).";
    "grpcClientConsumerMinLongPollingTimeoutMillis" grpc_client_consumer_min_long_polling_timeout_millis: u64 = 5000, Milliseconds, Live, "Shortest wait of a gRPC consumer (a key of Apache 5).";
    "grpcClientConsumerMaxLongPollingTimeoutMillis" grpc_client_consumer_max_long_polling_timeout_millis: u64 = 20_000, Milliseconds, Live, "Longest wait of a gRPC consumer, at most an hour (a key of Apache 5).";
    "grpcClientConsumerLongPollingBatchSize" grpc_client_consumer_long_polling_batch_size: i32 = 32, Count, Live, "Messages that a gRPC push consumer asks for at once (a key of Apache 5).";
    "minInvisibleTimeMillsForRecv" min_invisible_time_mills_for_recv: u64 = 10_000, Milliseconds, Live, "Shortest invisible time for gRPC consumers (a key of Apache 5).";
    "grpcClientProducerMaxAttempts" grpc_client_producer_max_attempts: i32 = 3, Count, Live, "Attempts of a gRPC producer (a key of Apache 5).";
    "grpcClientProducerBackoffInitialMillis" grpc_client_producer_backoff_initial_millis: i64 = 10, Milliseconds, Live, "First pause of a gRPC producer (a key of Apache 5).";
    "grpcClientProducerBackoffMaxMillis" grpc_client_producer_backoff_max_millis: i64 = 1000, Milliseconds, Live, "Longest pause of a gRPC producer (a key of Apache 5).";
    "grpcClientProducerBackoffMultiplier" grpc_client_producer_backoff_multiplier: i32 = 2, None, Live, "Factor between the pauses of a gRPC producer (a key of Apache 5).";
    "userPropertyMaxNum" user_property_max_num: u64 = 128, Count, Live, "Most properties in a message of a gRPC producer (a key of Apache 5).";
    "maxUserPropertySize" max_user_property_size: u64 = 16_384, Bytes, Live, "Most bytes in these properties (a key of Apache 5).";
    "maxMessageGroupSize" max_message_group_size: u64 = 64, Bytes, Live, "Names of message groups must be shorter; 0 for no limit (a key of Apache 5).";
    "enableMessageBodyEmptyCheck" enable_message_body_empty_check: bool = true, None, Live, "Refuse empty bodies from gRPC producers (a key of Apache 5).";
    "maxLiteTopicSize" max_lite_topic_size: u64 = 64, Bytes, Live, "Longest name of a lite topic (a key of Apache 5).";
    "maxLiteSubscriptionCount" max_lite_subscription_count: u64 = 100_000, Count, Live, "Most pairs of a client and a lite topic to which it has subscribed (a key of Apache 5).";
    "minLiteTTl" min_lite_ttl: u64 = 900_000, Milliseconds, Live, "No lite topic expires sooner after its last message, or after the start of the broker (a key of Apache 5).";
    "liteTtlCheckInterval" lite_ttl_check_interval: u64 = 120_000, Milliseconds, Live, "Pause between two searches for expired lite topics, at least 100 (a key of Apache 5).";
    "enableLmqQuota" enable_lmq_quota: bool = false, None, Live, "maxLmqConsumeQueueNum limits the light queues and lite topics, in place of maxLightQueues (a key of Apache 5).";
    "maxLightQueues" max_light_queues: u64 = 4_000_000, Count, Live, "Most light queues and lite topics of a broker. Each takes about 100 bytes of memory, and a lite topic as much for each group that has not read it (rmq only).";
    "enableControllerMode" enable_controller_mode: bool = false, None, Start, "The brokers of this name form a failover group with a controller as their witness (a key of Apache 5).";
    "controllerAddr" controller_addr: Option<String> = None, None, Live, "Controller mode: the controllers, separated by `;` (a key of Apache 5).";
    "fetchControllerAddrByDnsLookup" fetch_controller_addr_by_dns_lookup: bool = false, None, Live, "Controller mode: each name in controllerAddr stands for all of its addresses (a key of Apache 5).";
    "allAckInSyncStateSet" all_ack_in_sync_state_set: bool = false, None, Live, "Controller mode: inSyncReplicas does not count. With either value, a send waits for a second copy while one keeps up (a key of Apache 5).";
    "haMaxTimeSlaveNotCatchup" ha_max_time_slave_not_catchup: Option<u64> = None, Milliseconds, Live, "Controller mode: time for which sends wait for a silent or slow copy before the master goes on alone, at least 100. Without a value, one second (a key of Apache 5).";
    "asyncLearner" async_learner: bool = false, None, Start, "Controller mode: a new broker copies all messages, but never votes or leads (a key of Apache 5).";
    "brokerElectionPriority" broker_election_priority: i32 = i32::MAX, None, Start, "Controller mode: of two new brokers with equal stores, the one with the lower value leads first (a key of Apache 5).";
    "brokerHeartbeatInterval" broker_heartbeat_interval: u64 = 1000, Milliseconds, Live, "Controller mode: pause between two announcements to the controllers, kept within 100 and 1000 (a key of Apache 5).";
    "storePathEpochFile" store_path_epoch_file: Option<PathBuf> = None, None, Start, "Controller mode: the file in which Apache has kept its epochs. Default: epochFileCheckpoint in the store (a key of Apache 5).";
    "storePathBrokerIdentity" store_path_broker_identity: Option<PathBuf> = None, None, Start, "Controller mode: the file in which Apache has kept the id of the broker. Default: brokerIdentity in the store (a key of Apache 5).";
}

impl AddedKeys {
    /// The key that limits the number of light queues, and its value.
    pub(crate) fn light_queue_limit(&self, config: &BrokerConfig) -> (&'static str, usize) {
        match self.enable_lmq_quota {
            true => (
                "maxLmqConsumeQueueNum",
                usize::try_from(config.max_lmq_consume_queue_num).unwrap_or(0),
            ),
            false => {
                ("maxLightQueues", usize::try_from(self.max_light_queues).unwrap_or(usize::MAX))
            }
        }
    }

    /// The shortest and the longest time that a gRPC consumer waits for a message.
    pub(crate) fn polling_limits(&self) -> (Duration, Duration) {
        let longest = self.grpc_client_consumer_max_long_polling_timeout_millis.min(3_600_000);
        let shortest = self.grpc_client_consumer_min_long_polling_timeout_millis.min(longest);
        (Duration::from_millis(shortest), Duration::from_millis(longest))
    }
}

/// All keys of a broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BrokerSettings {
    /// The keys of version 0.1.0.
    pub config: BrokerConfig,
    /// All later keys.
    pub added: AddedKeys,
}

impl BrokerSettings {
    /// The keys of both tables, without those that begin with `tls.`.
    pub fn keys() -> impl Iterator<Item = &'static Key> {
        BrokerConfig::KEYS.iter().chain(AddedKeys::KEYS)
    }

    pub(crate) fn key(name: &str) -> Option<&'static Key> {
        Self::keys().find(|key| key.name == name)
    }

    /// The names of all keys that can be set.
    pub fn key_names() -> impl Iterator<Item = &'static str> {
        BrokerConfig::key_names().chain(AddedKeys::key_names())
    }

    /// Sets the key called `name` from text. After an error, it keeps its old value.
    pub fn set(&mut self, name: &str, text: &str) -> Result<(), SetError> {
        match self.added.set(name, text) {
            Err(SetError::Unknown) => self.config.set(name, text),
            known => known,
        }
    }

    /// Like [`BrokerConfig::settle`], for a caller that knows whether `haListenPort` was set.
    pub(crate) fn settle_all(&mut self, has_ha_port: bool) -> Result<Vec<Overruled>, ConfigError> {
        self.config.settle_with(has_ha_port, self.added.enable_controller_mode)
    }

    /// The keys that have a value, with the value as text.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (&'static str, String)> {
        self.config.entries().chain(self.added.entries())
    }

    /// The value of a key as text; `None` if the key has no value or does not exist.
    pub fn value_of(&self, name: &str) -> Option<String> {
        self.added.value_of(name).or_else(|| self.config.value_of(name))
    }
}

impl From<BrokerConfig> for BrokerSettings {
    fn from(config: BrokerConfig) -> Self {
        Self { config, added: AddedKeys::default() }
    }
}

impl Deref for BrokerSettings {
    type Target = BrokerConfig;

    fn deref(&self) -> &BrokerConfig {
        &self.config
    }
}

impl DerefMut for BrokerSettings {
    fn deref_mut(&mut self) -> &mut BrokerConfig {
        &mut self.config
    }
}

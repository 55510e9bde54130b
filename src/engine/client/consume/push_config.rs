//! Settings of a push consumer, with Apache's defaults (`config.md` 6.7).

use std::path::PathBuf;
use std::time::Duration;

use super::queues::offset_store::{OffsetLocation, StartAt};
use super::queues::process_queue::FlowLimits;
use super::subscription::Filter;
use crate::assign::Strategy;
use crate::session::config::ClientConfig;
use crate::session::namespace::with_namespace;
use rmq_protocol::bodies::groups::heartbeat::{
    ConsumeFromWhere, ConsumeType, ConsumerData, MessageModel, SubscriptionData,
};
use rmq_protocol::names::{ClientId, GroupName, TopicName};
use rmq_util::platform;

/// Settings of a push consumer.
#[derive(Clone, Debug)]
pub struct PushConfig {
    /// Settings that all clients share.
    pub client: ClientConfig,
    /// Consumer group.
    pub group: GroupName,
    /// Subscribed topics and their filters.
    pub subscriptions: Vec<(TopicName, Filter)>,
    /// Start position if the group has no committed offset.
    pub start_at: StartAt,
    /// Whether the members of the group share the messages, or each member receives all.
    pub model: MessageModel,
    /// Whether offsets are committed.
    pub commit: bool,
    /// Whether a queue ends before a message that cannot be decoded. Otherwise, the message is skipped.
    #[doc(hidden)]
    pub stops_at_unreadable: bool,
    /// Limits for messages that are pulled but not consumed yet.
    pub limits: FlowLimits,
    /// Maximum number of messages per pull (`pullBatchSize`).
    pub pull_batch: i32,
    /// Whether the messages of each queue are consumed in order, one at a time
    /// (`MessageListenerOrderly`).
    pub orderly: bool,
    /// Maximum number of retries before a message becomes a dead letter (`maxReconsumeTimes`).
    /// `None` means 16, or no limit if `orderly` is set.
    pub max_reconsume_times: Option<i32>,
    /// Pause before an orderly consumer retries a message (`suspendCurrentQueueTimeMillis`).
    pub suspend_queue: Duration,
    /// Interval between renewals of queue locks (`rocketmq.client.rebalance.lockInterval`).
    pub lock_interval: Duration,
    /// Time after which a lock that was not renewed counts as lost
    /// (`rocketmq.client.rebalance.lockMaxLiveTime`). Must be less than 60 s, because after 60 s
    /// the broker may give the lock to another member.
    pub lock_life: Duration,
    /// Strategy that divides the queues among the members.
    pub strategy: Strategy,
    /// How long brokers hold a pull if there is no new message.
    pub suspend: Duration,
    /// Timeout of a pull, including `suspend`.
    pub pull_timeout: Duration,
    /// Interval between rebalances.
    pub rebalance_interval: Duration,
    /// Topic for message traces (`traceTopic`). `None` disables traces.
    pub trace: Option<TopicName>,
    /// Directory for offsets of broadcasting consumers. `None` is Apache's `~/.rocketmq_offsets`.
    pub local_offsets: Option<PathBuf>,
}

impl PushConfig {
    /// Apache's defaults, without subscriptions.
    pub fn new(client: ClientConfig, group: impl Into<GroupName>) -> Self {
        Self {
            client,
            group: group.into(),
            subscriptions: Vec::new(),
            start_at: StartAt::default(),
            model: MessageModel::Clustering,
            commit: true,
            stops_at_unreadable: false,
            limits: FlowLimits::default(),
            pull_batch: 32,
            orderly: false,
            max_reconsume_times: None,
            suspend_queue: Duration::from_secs(1),
            lock_interval: Duration::from_secs(20),
            lock_life: Duration::from_secs(30),
            strategy: Strategy::default(),
            suspend: Duration::from_secs(15),
            pull_timeout: Duration::from_secs(30),
            rebalance_interval: Duration::from_secs(20),
            trace: None,
            local_offsets: None,
        }
    }

    /// Adds a subscription.
    pub fn subscribe(mut self, topic: impl Into<TopicName>, filter: Filter) -> Self {
        self.subscriptions.push((topic.into(), filter));
        self
    }

    /// Maximum number of retries before a message becomes a dead letter.
    #[doc(hidden)]
    pub fn max_attempts(&self) -> i32 {
        self.max_reconsume_times.unwrap_or(if self.orderly { i32::MAX } else { 16 })
    }

    /// Whether the consumer locks its queues at the brokers: only if it is orderly and shares the
    /// messages with other members.
    #[doc(hidden)]
    pub fn locks_queues(&self) -> bool {
        self.orderly && self.model == MessageModel::Clustering
    }

    /// Adds the namespace to the names of the group and the topics.
    #[doc(hidden)]
    pub fn in_namespace(mut self) -> Self {
        let namespace = self.client.namespace.as_deref();
        self.group = with_namespace(namespace, &self.group).into();
        for (topic, _) in &mut self.subscriptions {
            *topic = with_namespace(namespace, topic).into();
        }
        self
    }

    /// Whether offsets are committed to the brokers.
    #[doc(hidden)]
    pub fn stores_offsets_at_brokers(&self) -> bool {
        self.commit && self.model == MessageModel::Clustering
    }

    /// Returns where the client `id` persists its offsets.
    #[doc(hidden)]
    pub fn offsets_place(&self, id: &ClientId) -> OffsetLocation {
        if self.stores_offsets_at_brokers() {
            return OffsetLocation::Brokers;
        }
        if !self.commit {
            return OffsetLocation::Nowhere;
        }

        let base = self.local_offsets.clone().unwrap_or_else(|| {
            let home = std::env::home_dir().unwrap_or_default();
            home.join(".rocketmq_offsets")
        });
        let client_folder = platform::folder_for(&base, id.as_str());
        OffsetLocation::File(platform::folder_for(&client_folder, &self.group).join("offsets.json"))
    }

    #[doc(hidden)]
    pub fn consumer_data(&self, subscriptions: Vec<SubscriptionData>) -> ConsumerData {
        ConsumerData {
            consume_from_where: match self.start_at {
                StartAt::Last => ConsumeFromWhere::LastOffset,
                StartAt::First => ConsumeFromWhere::FirstOffset,
                StartAt::Time(_) => ConsumeFromWhere::Timestamp,
            },
            consume_type: ConsumeType::Passively,
            group_name: self.group.clone(),
            message_model: self.model,
            subscription_data_set: subscriptions,
            unit_mode: false,
        }
    }
}

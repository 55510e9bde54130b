//! The snapshots in which servers of rmq report consumer groups, topics and absent brokers (`format.md`, "Surveys").

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::bodies::absence::{Absence, AbsentMaster};
use crate::bodies::groups::connections::{Connection, ConsumerConnection};
use crate::bodies::groups::heartbeat::{ConsumeType, MessageModel, SubscriptionData};
use crate::bodies::groups::subscription_group::SubscriptionGroupConfig;
use crate::bodies::growing::TopicAge;
use crate::bodies::impl_body;
use crate::bodies::policy::Limit;
use crate::bodies::route::MASTER_ID;
use crate::bodies::stats::{BrokerStatsData, QueueProgress};
use crate::bodies::{Body, BodyError};
use crate::names::{BrokerName, ClientId, ClusterName, GroupName, QueueId, QueueOffset, TopicName};
use rmq_util::clock::TimestampMs;

/// Why a group does not get messages.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "camelCase")]
pub enum LossCause {
    /// The broker has deleted their log file, or they have outlived the retention of their topic.
    Expired,
    /// They are in a queue that consumers do not read.
    Stranded,
    /// They were damaged, and no copy was intact.
    Damaged,
    /// An operator has moved the group past them.
    Skipped,
    /// An operator has deleted their topic.
    Deleted,
    /// An operator has moved them to the dead letters.
    Unblocked,
    /// An operator has purged them.
    Purged,
    /// A member wanted them, but the filter of the member that read them did not.
    Filtered,
    /// A cause that a later release has recorded.
    #[serde(other)]
    Other,
}

impl LossCause {
    /// The cause as a clause about one message.
    pub fn explanation(self) -> &'static str {
        match self {
            Self::Expired => "it expired before the group read it",
            Self::Stranded => "it is in a queue that consumers do not read",
            Self::Damaged => "it was damaged on the disk",
            Self::Skipped => "an operator has moved the group past it",
            Self::Deleted => "an operator has deleted its topic",
            Self::Unblocked => "an operator has moved it to the dead letters",
            Self::Purged => "an operator has purged it",
            Self::Filtered => {
                "one member wanted it, but the filter of the member that read it did not"
            }
            Self::Other => "the broker has recorded a cause that this release does not know",
        }
    }

    pub fn is_caused_by_operator(self) -> bool {
        matches!(self, Self::Skipped | Self::Deleted | Self::Unblocked | Self::Purged)
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Expired => "expired",
            Self::Stranded => "stranded",
            Self::Damaged => "damaged",
            Self::Skipped => "skipped",
            Self::Deleted => "deleted",
            Self::Unblocked => "unblocked",
            Self::Purged => "purged",
            Self::Filtered => "filtered",
            Self::Other => "other",
        }
    }
}

/// Messages of one queue that a group has not finished, and will not get.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Loss {
    pub cause: LossCause,
    /// Contains them, and possibly others. Empty after the topic was deleted, and for messages that were still waiting.
    pub offsets: Range<QueueOffset>,
    pub messages: i64,
    /// When the last of them was counted.
    pub time: TimestampMs,
    /// Whether the loss no longer has to be reported.
    pub acknowledged: bool,
}

/// A page of a snapshot, sorted by name.
#[derive(Serialize, Deserialize)]
pub struct SurveyPage<T> {
    pub entries: Vec<T>,
    /// The field `after` of the request for the next page, if there is one.
    pub next: Option<String>,
}

/// What the settings on one broker say about a consumer group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum GroupStatus {
    Enabled,
    /// Its members may not consume.
    Paused,
    /// The broker has no settings for the name. A deletion can have left offsets.
    Missing,
    /// The broker does not report it, or the account may not read the settings.
    #[default]
    #[serde(other)]
    Unknown,
}

impl GroupStatus {
    pub fn of(settings: Option<&SubscriptionGroupConfig>) -> Self {
        match settings {
            Some(settings) if settings.consume_enable => Self::Enabled,
            Some(_) => Self::Paused,
            None => Self::Missing,
        }
    }

    /// The status in a cluster, from those on two of its brokers. A group exists if any broker has it, and is
    /// paused if any broker has paused it.
    pub fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::Paused, _) | (_, Self::Paused) => Self::Paused,
            (Self::Unknown, _) | (_, Self::Unknown) => Self::Unknown,
            (Self::Enabled, _) | (_, Self::Enabled) => Self::Enabled,
            (Self::Missing, Self::Missing) => Self::Missing,
        }
    }

    /// `None` if that is not known.
    pub fn is_paused(self) -> Option<bool> {
        if self == Self::Unknown {
            return None;
        }
        Some(self == Self::Paused)
    }
}

/// A consumer group on one broker.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct GroupOnBroker {
    pub group: GroupName,
    pub status: GroupStatus,
    pub online: Option<ConsumerConnection>,
    pub topics: Vec<ConsumedTopic>,
    pub losses: Vec<(TopicName, QueueId, Loss)>,
    /// For each topic with filtered messages that nobody has acknowledged: when the first one was stored.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub filtered_since: BTreeMap<TopicName, TimestampMs>,
    /// The limits for receiving of the group and of its topics.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub limits: Vec<Limit>,
    /// How the members consume. `None` if the broker keeps only the last heartbeat of a group. Such a
    /// broker does not know the causes of stalls either.
    pub profiles: Option<Vec<MemberProfile>>,
    /// The live connections whose client id another one has too.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub shared_ids: Vec<Connection>,
    /// The topics that the settings of the group do not let it read.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub forbidden_topics: BTreeSet<TopicName>,
    /// Whether the settings of the group refuse broadcasting members.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub refuses_broadcast: bool,
}

impl GroupOnBroker {
    /// Takes over what the `settings` of the group say about reading.
    pub fn apply_settings(&mut self, settings: Option<&SubscriptionGroupConfig>) {
        self.status = GroupStatus::of(settings);
        self.forbidden_topics =
            settings.map(|group| group.forbidden_topics.clone()).unwrap_or_default();
        self.refuses_broadcast = settings.is_some_and(|group| !group.consume_broadcast_enable);
    }
}

/// A way to consume, and the members of a consumer group that use it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct MemberProfile {
    pub clients: Vec<ClientId>,
    pub consume_type: ConsumeType,
    pub message_model: MessageModel,
    pub is_grpc: bool,
    /// Sorted by topic. Each has only its topic, its expression and the type of the expression.
    pub subscriptions: Vec<SubscriptionData>,
}

impl MemberProfile {
    /// Reduces subscriptions to the form of [`MemberProfile::subscriptions`].
    pub fn essentials(subscriptions: &[SubscriptionData]) -> Vec<SubscriptionData> {
        let mut essentials =
            Vec::from_iter(subscriptions.iter().map(|subscription| SubscriptionData {
                topic: subscription.topic.clone(),
                expression_type: subscription.expression_type.clone(),
                sub_string: subscription.sub_string.clone(),
                ..SubscriptionData::default()
            }));
        essentials.sort_by(|a, b| a.topic.cmp(&b.topic));
        essentials
    }
}

/// Why a consumer group does not get past a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum StallCause {
    /// A listener has received the message, and hangs in it or fails again and again.
    Listener,
    /// The listener of the member hangs, but possibly in a message of another queue.
    OtherMessage,
    /// The members are working on other queues.
    Busy,
    /// A rate limit holds the message back.
    RateLimit,
    /// A client that is not online has locked the queue.
    Lock,
    /// No member asks for the messages of the queue.
    NoOwner,
    /// The application has to poll for its messages, and does not.
    NoPoll,
    /// The application has fetched the message, and has not committed it.
    NoCommit,
    /// The evidence does not show the cause.
    #[serde(other)]
    Unknown,
}

/// The progress of a group in a topic. The rates are those of the last minute.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ConsumedTopic {
    pub topic: TopicName,
    pub in_tps: f64,
    pub finished_tps: f64,
    pub queues: Vec<ConsumedQueue>,
    /// Whether the group is offline, and its last subscription selects none of the waiting messages.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub wants_none: bool,
    /// By how many messages the lag has grown, if it has grown during the whole last minute.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag_growth: Option<i64>,
    /// For a lite group: the lite topics that have waited longest for an acknowledgement.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub held_lite_topics: Vec<HeldLiteTopic>,
}

/// The first unfinished message of a lite topic, with its place in the parent. The other fields are those
/// of [`ConsumedQueue`].
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HeldLiteTopic {
    pub name: String,
    pub queue_id: QueueId,
    pub offset: QueueOffset,
    pub behind_ms: i64,
    pub blocked_ms: i64,
    pub cause: StallCause,
    pub holder: Option<ClientId>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ConsumedQueue {
    pub id: QueueId,
    /// The oldest message that exists and that the group has not finished.
    pub next: QueueOffset,
    pub end: QueueOffset,
    /// Number of finished messages after `next`. Groups that acknowledge each message have them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub finished: Option<i64>,
    /// See [`QueueProgress::unacknowledged`].
    #[serde(skip)]
    pub unacknowledged: i64,
    /// Age of the oldest unfinished message.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub behind_ms: Option<i64>,
    /// For how long that message has held up the online members.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blocked_ms: Option<i64>,
    /// What that message waits for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<StallCause>,
    /// The message in the listener, if the filter of the group rejects those from `next` up to it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_selected: Option<QueueOffset>,
    /// The client that has locked the queue or received that message.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub holder: Option<ClientId>,
    /// The member that pulls the queue.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub puller: Option<ClientId>,
    /// Whether the later messages wait for that one.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub in_order: bool,
}

impl ConsumedQueue {
    pub fn lag(&self) -> i64 {
        let progress = QueueProgress {
            broker_offset: self.end,
            consumer_offset: self.next,
            finished: self.finished,
            unacknowledged: self.unacknowledged,
            ..QueueProgress::default()
        };
        progress.lag()
    }

    /// Whether messages from `next` on wait for the group.
    pub fn has_waiting(&self) -> bool {
        self.lag() > self.unacknowledged
    }
}

/// A topic on one broker.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct TopicOnBroker {
    pub topic: TopicName,
    pub queues: usize,
    pub messages: i64,
    pub in_tps: f64,
    /// Whether a consumer has ever locked a queue, to consume it in order.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_locked: bool,
    /// The groups that have read the topic in broadcast mode.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub broadcast_to: Vec<GroupName>,
    /// The groups that have read the topic in order.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub in_order_to: Vec<GroupName>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub age: Option<TopicAge>,
}

/// A queue that has or had messages.
#[derive(Debug, Serialize, Deserialize)]
pub struct QueueOnBroker {
    pub topic: TopicName,
    pub id: QueueId,
    pub min: QueueOffset,
    pub max: QueueOffset,
}

/// The messages that one broker has stored in a topic, and has delivered to each group of the topic.
#[derive(Debug, Serialize, Deserialize)]
pub struct TrafficOnBroker {
    pub topic: TopicName,
    pub stored: MessageFlow,
    pub delivered: BTreeMap<GroupName, MessageFlow>,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct MessageFlow {
    /// Messages per second, over the last minute.
    pub tps: f64,
    /// Messages in the last day.
    pub day: i64,
}

impl MessageFlow {
    /// `None` is a statistic in which the broker has counted nothing. Apache's brokers update the sum of the
    /// day once an hour, so the sum of the last hour or minute can be higher.
    pub fn of(stats: Option<&BrokerStatsData>) -> Self {
        let Some(stats) = stats else { return Self::default() };
        let day = stats.stats_day.sum.max(stats.stats_hour.sum).max(stats.stats_minute.sum);
        Self { tps: stats.stats_minute.tps, day }
    }

    pub fn add(&mut self, other: Self) {
        self.tps += other.tps;
        self.day = self.day.saturating_add(other.day);
    }
}

/// The outcome of a message in a consumer group.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct MessageFate {
    /// `None` if the broker does not know.
    pub finished: Option<bool>,
    pub loss: Option<LossCause>,
    /// Recent repeated deliveries from its own queue, each with the number of earlier ones.
    pub retries: Vec<(TimestampMs, i32)>,
    /// The tag expression with which the group has read past the message, if the broker knows it.
    pub read_with: Option<String>,
    /// Whether the group began to read after the message.
    pub is_before_start: bool,
}

/// A broker that was registered at a name server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct AbsentBroker {
    pub cluster: ClusterName,
    pub name: BrokerName,
    pub id: i64,
    pub address: String,
    pub since: TimestampMs,
}

impl AbsentBroker {
    pub fn as_master(&self, why: Absence) -> AbsentMaster {
        let Self { cluster, name, address, .. } = self.clone();
        AbsentMaster { cluster, name, address, why, ..AbsentMaster::default() }
    }

    /// `broker-a` for a master, `broker-a:1` for a slave.
    pub fn label(&self) -> String {
        if self.id == MASTER_ID {
            self.name.to_string()
        } else {
            format!("{}:{}", self.name, self.id)
        }
    }

    /// Whether the broker with these data is this one, or takes its place.
    pub fn is_replaced_by(&self, name: &str, id: i64, address: &str) -> bool {
        *self.name == *name && (self.id == id || self.address == address)
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct NamesrvSurvey {
    /// Brokers that are gone without unregistering.
    pub vanished: Vec<AbsentBroker>,
    /// Brokers that have unregistered a moment ago, as they do for a restart.
    pub stopped: Vec<AbsentBroker>,
    /// Masters that have unregistered, and have neither returned nor been retired.
    pub stopped_masters: Vec<AbsentBroker>,
    /// The broker names without a master, whatever the reason.
    pub without_master: Vec<BrokerName>,
    /// Names of the brokers that are empty and about to be removed.
    pub retired: Vec<BrokerName>,
    pub shared_names: Vec<SharedName>,
    /// New brokers in controller mode that have no group yet.
    pub waiting: Vec<super::pair::WaitingBroker>,
    /// The faults of `rmq fault add` that can still strike, as text for users.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub active_faults: Vec<String>,
    pub certificate_expires: Option<TimestampMs>,
    /// Addresses of the strangers whose requests the name server has refused recently.
    pub refused_strangers: Vec<String>,
    /// Whether the list of vanished brokers was unreadable at the start.
    pub has_forgotten: bool,
}

impl NamesrvSurvey {
    /// Whether the name server expects the absent node with this [`AbsentBroker::label`].
    pub fn misses(&self, label: &str) -> bool {
        self.vanished.iter().chain(&self.stopped_masters).any(|node| node.label() == label)
            || self.without_master.iter().any(|name| **name == *label)
    }
}

/// A name and id with which several running brokers register.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SharedName {
    pub name: BrokerName,
    pub id: i64,
    /// The broker that has registered first comes first.
    pub addresses: Vec<String>,
}

impl<T: Serialize + serde::de::DeserializeOwned> Body for SurveyPage<T> {
    /// Pages are large, and standard JSON needs no tree in between.
    fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("all keys are texts")
    }

    fn decode(bytes: &[u8]) -> Result<Self, BodyError> {
        serde_json::from_slice(bytes).map_err(BodyError::new::<T>)
    }
}

impl_body!(MessageFate, NamesrvSurvey);

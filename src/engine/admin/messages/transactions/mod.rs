//! Lists the transactions that no producer has decided: open ones, and those that a broker has given up.
//!
//! A broker stores a half message again at each check, so a transaction can have several copies. The newest one
//! counts. Given-up transactions that were checked again are marked like handled dead letters.

pub mod deciding;

use std::collections::BTreeMap;

use serde::Serialize;

use crate::Admin;
use crate::servers::BrokerAt;
use crate::toolkit::transfer::cluster_handle::ClusterHandle;
use crate::toolkit::transfer::reading::{Walk, id_of, records};
use rmq_client::error::Result;
use rmq_protocol::message::properties::{property, property_values};
use rmq_protocol::message::record::Record;
use rmq_protocol::name_rules::CHECK_MAX_TIME_TOPIC;
use rmq_protocol::names::{
    BrokerName, GroupName, MessageQueue, PhysicalOffset, QueueId, QueueOffset, TopicName,
};
use rmq_util::clock::TimestampMs;
use rmq_util::properties;

/// Whether a transaction can still be decided.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum TransactionState {
    /// The broker asks the producers of its group for a decision.
    Open,
    /// The broker no longer asks, and will not deliver the message.
    GivenUp,
}

/// A transaction without a decision.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Transaction {
    /// Message id that the producer assigned.
    pub msg_id: String,
    /// The message keys.
    pub keys: Vec<String>,
    /// The topic to which a commit delivers the message.
    pub topic: TopicName,
    /// Group of the producer.
    pub producer_group: GroupName,
    /// Name of the broker.
    pub broker_name: BrokerName,
    /// Whether the transaction can still be decided.
    pub state: TransactionState,
    /// When the producer created the message.
    pub born_timestamp: TimestampMs,
    /// How often the broker has asked for a decision.
    pub checks: i64,
    /// After how many checks the broker gives up; null if that is not known.
    pub max_checks: Option<i64>,
    /// Number of producers of the group that are connected to the broker; null if it is not known.
    pub producers: Option<usize>,
    #[serde(skip)]
    copy: StoredCopy,
}

/// The place of the newest copy of a half message.
#[derive(Clone, Debug)]
struct StoredCopy {
    queue_offset: QueueOffset,
    physical_offset: PhysicalOffset,
    offset_msg_id: String,
    stored: TimestampMs,
    store_host: std::net::SocketAddr,
}

/// Tells transactions apart, and sorts them by their age.
pub type TransactionId = (TimestampMs, BrokerName, TopicName, String, TransactionState);

impl Transaction {
    fn of(broker: &BrokerAt, half: &Record<'_>, state: TransactionState) -> Self {
        let names = [
            property::KEYS,
            property::REAL_TOPIC,
            property::PRODUCER_GROUP,
            property::TRANSACTION_CHECK_TIMES,
        ];
        let [keys, topic, group, checks] =
            property_values(half.properties, names).map(Option::unwrap_or_default);
        Self {
            msg_id: id_of(half).into_owned(),
            keys: keys.split_whitespace().map(str::to_owned).collect(),
            topic: topic.into(),
            producer_group: group.into(),
            broker_name: broker.name.clone(),
            state,
            born_timestamp: half.born_timestamp,
            checks: checks.parse().unwrap_or(0),
            max_checks: None,
            producers: None,
            copy: StoredCopy {
                queue_offset: half.queue_offset,
                physical_offset: half.physical_offset,
                offset_msg_id: half.offset_message_id(),
                stored: half.store_timestamp,
                store_host: half.store_host,
            },
        }
    }

    pub fn id(&self) -> TransactionId {
        (
            self.born_timestamp,
            self.broker_name.clone(),
            self.topic.clone(),
            self.msg_id.clone(),
            self.state,
        )
    }

    /// Whether `name` is the id of the message, or one of its keys.
    pub fn is_named(&self, name: &str) -> bool {
        self.msg_id == name || self.keys.iter().any(|key| key == name)
    }
}

/// Selects transactions.
pub type IsWanted<'w> = &'w (dyn Fn(&Transaction) -> bool + Sync);

/// The oldest of some transactions.
pub struct Oldest {
    found: BTreeMap<TransactionId, Transaction>,
    most: usize,
    /// Whether newer ones were left out.
    pub has_more: bool,
}

impl Oldest {
    pub fn new(most: usize) -> Self {
        Self { found: BTreeMap::new(), most, has_more: false }
    }

    /// Replaces an earlier copy of `transaction`.
    fn add(&mut self, transaction: Transaction) {
        self.found.insert(transaction.id(), transaction);
        if self.found.len() > self.most {
            self.found.pop_last();
            self.has_more = true;
        }
    }

    pub fn add_all(&mut self, other: Self) {
        self.has_more |= other.has_more;
        other.found.into_values().for_each(|transaction| self.add(transaction));
    }

    pub fn into_list(self) -> Vec<Transaction> {
        self.found.into_values().collect()
    }
}

fn given_up_queue(broker: &BrokerAt) -> MessageQueue {
    MessageQueue {
        topic: CHECK_MAX_TIME_TOPIC.into(),
        broker_name: broker.name.clone(),
        queue_id: QueueId(0),
    }
}

#[doc(hidden)]
impl Admin {
    /// The `most` oldest transactions on `broker` that `is_wanted` accepts, with their producers.
    pub async fn transactions_on(
        &self,
        broker: &BrokerAt,
        is_wanted: IsWanted<'_>,
        most: usize,
    ) -> Result<Oldest> {
        let cluster = ClusterHandle::of_broker(self.clone(), broker);
        // A transaction that is given up meanwhile is found twice in this order, and never missed.
        let mut oldest = self.open_transactions_on(broker, is_wanted, most).await?;
        let (given_up, settings) = tokio::try_join!(
            self.given_up_on(broker, is_wanted, most),
            cluster.settings(&broker.name)
        )?;
        oldest.add_all(given_up);
        if properties::value(&settings, "transRocksDBEnable") == Some("true") {
            self.record_gap(&format!(
                "{} keeps transactions in RocksDB, and does not show them",
                broker.name
            ));
        }

        let max_checks =
            properties::value(&settings, "transactionCheckMax").and_then(|text| text.parse().ok());
        let mut producers = BTreeMap::new();
        for transaction in oldest.found.values_mut() {
            let group = &transaction.producer_group;
            if !producers.contains_key(group) {
                let online = self.if_available(
                    "the producers",
                    self.producer_group_at(&broker.address, group).await,
                )?;
                producers.insert(group.clone(), online.map(|online| online.connection_set.len()));
            }
            transaction.producers = producers[group];
            transaction.max_checks = max_checks;
        }
        Ok(oldest)
    }

    async fn open_transactions_on(
        &self,
        broker: &BrokerAt,
        is_wanted: IsWanted<'_>,
        most: usize,
    ) -> Result<Oldest> {
        let mut oldest = Oldest::new(most);
        let mut halves =
            ClusterHandle::of_broker(self.clone(), broker).open_halves(&broker.name).await?;
        while let Some(part) = halves.next().await? {
            let halves = part.iter().flat_map(|waiting| records(&waiting.record));
            let open =
                halves.map(|(half, _)| Transaction::of(broker, &half, TransactionState::Open));
            open.filter(is_wanted).for_each(|transaction| oldest.add(transaction));
        }
        Ok(oldest)
    }

    async fn given_up_on(
        &self,
        broker: &BrokerAt,
        is_wanted: IsWanted<'_>,
        most: usize,
    ) -> Result<Oldest> {
        let mut oldest = Oldest::new(most);
        let cluster = ClusterHandle::of_broker(self.clone(), broker);
        let queue = given_up_queue(broker);
        let (min, max) = cluster.ends(&queue).await?;
        if min >= max {
            return Ok(oldest);
        }

        let rechecked = self.handled_letters(&queue, (min, max)).await?;
        let mut walk = Walk::new(&cluster, &queue, rechecked.first_pending()..max);
        while let Some(chunk) = walk.next().await? {
            let halves = records(&chunk).filter(|(half, _)| !rechecked.contains(half.queue_offset));
            let given_up =
                halves.map(|(half, _)| Transaction::of(broker, &half, TransactionState::GivenUp));
            given_up.filter(is_wanted).for_each(|transaction| oldest.add(transaction));
        }
        Ok(oldest)
    }
}

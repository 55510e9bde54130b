//! The broker: stores messages, serves producers and consumers, and answers administrative
//! requests.

pub mod acl;
pub mod admin;
pub mod clients;
pub mod config;
pub mod delivery;
pub mod filter;
mod grpc;
mod operations;
pub mod peers;
mod progress;
mod pull;
pub mod requests;
mod schedule;
mod send;
pub mod start;
pub mod stats;
pub mod topics;
mod transactions;

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use self::acl::Acl;
use self::clients::consumers::Consumers;
use self::clients::order_lock::OrderLocks;
use self::clients::producers::Producers;
use self::config::live::{CurrentConfig, LiveConfig};
use self::delivery::delay::Delay;
use self::delivery::timer::Timers;
use self::filter::filters::Filters;
use self::operations::save_progress::Journal;
use self::peers::group::GroupPlace;
use self::peers::new_topics::NewTopics;
use self::peers::register::Registration;
use self::progress::Pops;
use self::pull::long_poll::LongPolls;
use self::requests::blocking::BlockingLanes;
use self::requests::room::Room;
use self::send::helpers::AppendHelpers;
use self::start::Serving;
use self::stats::Stats;
use self::topics::Topics;
use self::topics::groups::Groups;
use self::topics::offsets::Offsets;
use self::transactions::Transactions;
use crate::engine::protocol::message::record::OffsetMessageIds;
use crate::engine::protocol::names::{QueueId, QueueOffset};
use crate::engine::replication::acknowledged::Acknowledged;
use crate::engine::store::Store;

/// A running broker: its store and its tables. Request handlers get a reference to it.
pub struct Broker {
    /// The configuration.
    pub live_config: LiveConfig,
    /// Topics.
    pub topics: Topics,
    /// Settings of consumer groups.
    pub groups: Groups,
    /// Committed offsets of consumer groups.
    pub offsets: Offsets,
    /// Levels and delivery progress of delayed messages.
    pub delay: Arc<Delay>,
    /// Messages that are delivered at a time that their producer has set.
    pub timers: Arc<Timers>,
    /// Progress of groups that acknowledge messages one by one.
    pops: Arc<Pops>,
    /// What of that progress is in the commit log.
    journal: Journal,
    /// Decided transactions, and copies of open ones.
    transactions: Transactions,
    /// Online consumer groups.
    pub consumers: Consumers,
    /// SQL92 filters of consumer groups.
    pub filters: Arc<Filters>,
    /// Access control; `None` if `aclEnable` is off.
    pub acl: Option<Arc<Acl>>,
    /// Online producer groups.
    pub producers: Producers,
    /// Queues locked for ordered consumption.
    pub order_locks: OrderLocks,
    /// The message store.
    pub store: Arc<Store>,
    /// Submits the messages of producers to the store.
    append_helpers: AppendHelpers,
    /// Statistics.
    pub stats: Arc<Stats>,
    /// Registration with the name servers.
    pub registration: Registration,
    /// Replication progress of the slaves.
    pub acknowledged: Arc<Acknowledged>,
    /// The place of this broker in its group, if it belongs to one.
    group: OnceLock<GroupPlace>,
    /// On a slave: topics of the replicated messages.
    new_topics: Arc<NewTopics>,
    /// Pulls that wait for a message.
    long_polls: Arc<LongPolls>,
    /// Memory for requests that wait for the answer of another client.
    relayed: Room,
    /// Requests that wait for a thread that may access files.
    blocking: BlockingLanes,
    /// The address that clients use, which is also stored with every message.
    store_host: SocketAddr,
    /// Creates ids for the messages stored here. The ids contain that address.
    message_ids: OffsetMessageIds,
    serving: Mutex<Option<Serving>>,
}

impl Broker {
    /// The current configuration.
    pub fn config(&self) -> CurrentConfig {
        self.live_config.current()
    }

    /// Whether a new group should start at the first message of the queue: nothing was deleted, and
    /// the first message still counts as in memory (`broker.md` 5.7).
    pub fn is_young(&self, topic: &str, queue: QueueId) -> bool {
        let first = QueueOffset(0);
        self.store.min_offset(topic, queue) <= first && !self.store.is_on_disk(topic, queue, first)
    }
}

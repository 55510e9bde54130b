//! The broker: stores messages, serves producers and consumers, and handles administrative
//! requests.
//!
//! It has three layers, and imports point down only:
//! - `handlers` decode a request, call an operation and encode its result. `start` connects them to the ports.
//! - `operations` combines several kinds of state, once for all kinds of client.
//! - `state`, `acl`, `config`, `filter` and `stats` own the state, and know no [`Broker`].
//!
//! `timers`, `transactions`, `pop`, `lite` and `failover` have the same name in each layer that
//! they use.
//!
//! This is an internal crate of rmq, and any release can change its items. Programs use the crate
//! `rmq`. It may use `rmq-consensus`, `rmq-replication` and the crates that those use.

mod accessors;
pub mod acl;
pub mod config;
pub mod handlers;

pub mod filter;
pub mod operations;
pub mod simulated;
pub mod start;
pub mod state;
pub mod stats;

#[cfg(test)]
#[path = "../../../tests/support/isolation.rs"]
mod isolation;

pub use self::operations::light::apache::hand_over as hand_over_light_queues;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;

use self::acl::{Acl, Users};
use self::config::live::LiveConfig;
use self::filter::filters::Filters;
use self::state::appends::Appender;
use self::state::catalog::Topics;
use self::state::catalog::groups::Groups;
use self::state::catalog::new_topics::NewTopics;
use self::state::catalog::offsets::Offsets;
use self::state::failover::GroupPlace;
use self::state::lite::Lite;
use self::state::marks::Marks;
use self::state::online::consumers::Consumers;
use self::state::online::order_locks::OrderLocks;
use self::state::online::producers::Producers;
use self::state::pop::Pops;
use self::state::registration::Registration;
use self::state::registration::announcer::Announcer;
use self::state::state_logs::StateLogs;
use self::state::tables::Tables;
use self::state::timers::Timers;
use self::state::timers::levels::Delay;
use self::state::transactions::Transactions;
use self::state::waiting::long_poll::LongPolls;
use self::state::waiting::oneway::OnewayBacklogs;
use self::state::waiting::workers::BlockingWorkers;
use self::stats::Stats;
use crate::config::keys::BrokerConfig;
use crate::state::audit::Audit;
use crate::state::limiters::Limiters;
use crate::stats::paces::Paces;
use rmq_consensus::member::Member;
use rmq_protocol::message::record::OffsetMessageIds;
use rmq_protocol::names::QueueId;
use rmq_remoting::faults::Faults;
use rmq_remoting::gate::Gate;
use rmq_remoting::http::HttpService;
use rmq_remoting::limits::memory::MemoryBudget;
use rmq_remoting::tls::ServerTls;
use rmq_replication::acknowledged::Acknowledged;
use rmq_store::Store;
use rmq_util::config_keys::running::Current;

/// A running broker: its store and its tables. Request handlers get a reference to it.
pub struct Broker {
    /// The configuration.
    live_config: LiveConfig,
    /// Topics.
    topics: Topics,
    /// Settings of consumer groups.
    groups: Groups,
    /// Committed offsets of consumer groups.
    offsets: Offsets,
    /// Levels and delivery progress of delayed messages.
    delay: Arc<Delay>,
    /// Messages that are delivered at a time that their producer has set.
    timers: Arc<Timers>,
    /// Progress of groups that acknowledge messages one by one.
    pops: Arc<Pops>,
    /// The positions in the state logs.
    state_logs: StateLogs,
    /// Progress and members of the groups that consume lite topics.
    lite: Lite,
    /// Decided transactions, and copies of open ones.
    transactions: Transactions,
    /// Online consumer groups.
    consumers: Consumers,
    broadcasters: state::online::broadcasters::Broadcasters,
    /// SQL92 filters of consumer groups.
    filters: Arc<Filters>,
    /// Access control; `None` if it is off.
    acl: Option<Arc<Acl>>,
    /// The users of ACL 2.0. They can be managed before it is switched on.
    users: Option<Arc<Users>>,
    /// Online producer groups.
    producers: Producers,
    /// Queues locked for ordered consumption.
    order_locks: OrderLocks,
    /// The message store.
    store: Arc<Store>,
    /// Appends to the store, and counts what is stored.
    appender: Appender,
    /// Statistics.
    stats: Arc<Stats>,
    /// How fast the consumer groups finish messages.
    paces: Paces,
    /// A web console on the port of this broker, whose metrics are served with those of the broker.
    console: OnceLock<Arc<dyn HttpService>>,
    /// The marks of groups that keep their unread messages, as the log has them.
    marks: Marks,
    /// How much of each rate limit is used.
    limiters: Limiters,
    /// The audit log of changes and refusals.
    audit: Arc<Audit>,
    /// The faults that a test has added.
    faults: Faults,
    tls: Arc<ServerTls>,
    gate: Arc<Gate>,
    namespaces: operations::namespaces::Namespaces,
    /// Registration with the name servers.
    registration: Registration,
    /// Replication progress of the slaves.
    acknowledged: Arc<Acknowledged>,
    /// The place of this broker in its group, if it belongs to one.
    group: OnceLock<GroupPlace>,
    /// On a slave: topics of the replicated messages.
    new_topics: Arc<NewTopics>,
    /// Pulls that wait for a message.
    long_polls: Arc<LongPolls>,
    keeping_up: state::waiting::gathering::KeepingUp,
    /// Memory for requests that wait for the response of another client.
    relayed: MemoryBudget,
    /// Memory for responses that wait for a rate limit.
    held_responses: MemoryBudget,
    /// One-way sends that wait for a rate limit.
    oneway_backlogs: OnewayBacklogs,
    /// Requests that wait for a thread that may access files.
    blocking: BlockingWorkers,
    /// Creates ids for the messages stored here. The ids contain the address of the broker.
    message_ids: OffsetMessageIds,
    phase: watch::Sender<Phase>,
    /// Stops the ports and tasks when it is awaited. `None` if the broker does not serve.
    stopping: Mutex<Option<BoxFuture<'static, ()>>>,
}

/// How far a broker is with its stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Serving,
    /// The broker sends the clients of `groupAddress` to other members, and is still ready. A
    /// balancer closes the connections of a member that is not ready, with their requests open.
    MovingClients,
    /// The broker still serves, but wants no new clients.
    Leaving,
    /// Its ports accept no connections.
    Closing,
}

/// Longest time for which a stop waits until the one-way sends in memory are stored.
const LAST_ONEWAY_SENDS: Duration = Duration::from_secs(10);

impl Broker {
    /// Begins the stop with `phase`. Rate limits hold nothing back from now on.
    async fn begin_to_leave(&self, phase: Phase) {
        self.phase.send_replace(phase);
        self.oneway_backlogs.until_stored(LAST_ONEWAY_SENDS).await;
    }

    /// Waits for `time`, or until the broker begins to stop.
    fn pause_while_serving(&self, time: Duration) -> impl Future<Output = ()> + use<> {
        let mut phase = self.phase.subscribe();
        async move {
            drop(
                tokio::time::timeout(time, phase.wait_for(|phase| *phase != Phase::Serving)).await,
            );
        }
    }

    /// The current configuration.
    pub fn config(&self) -> Current<BrokerConfig> {
        self.live_config.current()
    }

    /// Accepts the faults and fast-forwards of tests from now on.
    pub fn allow_faults(&self) {
        self.faults.allow();
    }

    /// The member of a group that this broker is. Tests stop it to simulate a crash.
    pub fn group_member(&self) -> Option<Arc<Member>> {
        self.group.get().map(|group| group.member.clone())
    }

    /// The registry of the tables.
    fn tables(&self) -> Tables<'_> {
        Tables {
            topics: &self.topics,
            groups: &self.groups,
            offsets: &self.offsets,
            delay: &self.delay,
            filters: &self.filters,
            users: self.users.as_deref(),
            accounts: self.acl.as_deref().filter(|acl| acl.confirmed_file().is_some()),
            log: &*self.store,
        }
    }

    /// Creates topics so that the name servers know them, and reads routes.
    pub fn announcer(&self) -> Announcer<'_> {
        let Self { registration, live_config: config, topics, .. } = self;
        Announcer { registration, config, topics }
    }

    /// Whether a new group should start at the first message of the queue: nothing was deleted, and
    /// the first message still counts as in memory (`broker.md` 5.7). If the offsets are lost, no group
    /// is known to be new, and all start there.
    pub fn is_young(&self, topic: &str, queue: QueueId) -> bool {
        self.offsets.file.is_lost() || self.store.is_young(topic, queue)
    }
}

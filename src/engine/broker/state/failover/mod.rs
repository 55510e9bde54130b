//! The state of a broker as a member of a failover group.

pub mod addresses;
pub(crate) mod apache_epochs;
pub mod changes;
pub(crate) mod controllers;
pub mod cut_off;
pub mod fitness;
pub mod keys;
pub(crate) mod pair;

use std::collections::HashSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::watch;

use self::addresses::MemberAddresses;
use self::changes::Changes;
use self::cut_off::CutOff;
use self::keys::MemberKeys;
use self::pair::{Pair, Present, better_witness};
use crate::config::keys::BrokerConfig;
use crate::config::live::LiveConfig;
use rmq_consensus::leader::Leadership;
use rmq_consensus::member::Member;
use rmq_consensus::pair::{Contact, WitnessAt};
use rmq_consensus::types::timing::Timing;
use rmq_util::tasks::boxed;

/// The member that serves clients as the master.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Master {
    #[default]
    Unknown,
    Here,
    /// Another member, with its own address for clients.
    At(Arc<str>),
}

impl Master {
    pub fn address(&self) -> Option<&str> {
        match self {
            Self::At(address) => Some(address),
            Self::Unknown | Self::Here => None,
        }
    }
}

/// The facts that decide whether a member is ready, and how long it waits before it stops.
#[derive(Default)]
pub struct History {
    /// When this member last stopped being the master.
    pub led_until: Option<Instant>,
    /// When the last known master stopped being the master; `None` if there was none since the start.
    pub known_until: Option<Instant>,
    /// The open connections on which clients have sent or pulled at the own address of this member.
    pub users: HashSet<u64>,
}

/// The place of a broker in its group, for the requests that it handles.
#[derive(Clone)]
pub struct GroupPlace {
    pub(crate) member: Arc<Member>,
    pub(crate) leadership: watch::Receiver<Leadership>,
    pub(crate) changes: Arc<Changes>,
    pub(crate) keys: Arc<MemberKeys>,
    pub(crate) addresses: Arc<MemberAddresses>,
    pub(crate) master: watch::Sender<Master>,
    pub(crate) history: Arc<Mutex<History>>,
    pub(crate) cut_off: Arc<CutOff>,
    /// Set when the clients of `groupListenPort` should move to other members. Each connection has a
    /// receiver until it is sent away.
    pub(crate) sends_away: watch::Sender<bool>,
    /// Held during a hand-over, so that only one runs at a time.
    pub(crate) handing_over: Arc<tokio::sync::Mutex<()>>,
    pub(crate) held: Arc<HeldRequests>,
    /// The thread of the group.
    pub(crate) runtime: Handle,
    /// Only in controller mode.
    pub(crate) pair: Option<Arc<Pair>>,
}

impl GroupPlace {
    /// On a leader in controller mode: the witness that should replace the present one.
    pub(crate) fn better_witness(&self) -> Option<WitnessAt> {
        let is_reachable = self.member.redundancy()?.witness != Contact::Missing;
        let present = self.member.witness().map(|witness| Present { witness, is_reachable });
        let offers = self.pair.as_ref()?.offers.lock();
        better_witness(present.as_ref(), &offers, |ip| self.addresses.has(ip))
    }

    /// Configures how a member in controller mode behaves while its other copy is away.
    pub(crate) fn apply_rules_for_one_copy(&self, config: &LiveConfig) {
        let keys = config.current();
        let refuses_messages = keys.needs_two_copies();
        self.member.set_rules_for_one_copy(keys.longest_wait_for_copy(), refuses_messages);
    }

    /// Statistics about the group, for GET_BROKER_RUNTIME_INFO (28).
    pub fn statistics(&self) -> [(String, String); 4] {
        let names = |members: Vec<u64>| {
            let names: Vec<String> = members.iter().map(|id| format!("n{id}")).collect();
            names.join(",")
        };
        let members = self.member.members().into_keys().collect();
        [
            ("groupMember", format!("n{}", self.member.storage.member)),
            ("groupTerm", self.leadership.borrow().term.to_string()),
            ("groupMembers", names(members)),
            ("groupMembersSilent", names(self.member.silent_members())),
        ]
        .map(|(key, value)| (key.to_owned(), value))
    }

    /// The members with their addresses, in the form of `dLegerPeers`.
    pub(crate) fn peers(&self) -> String {
        let members = self.member.members().into_iter();
        members.map(|(id, address)| format!("n{id}-{address}")).collect::<Vec<_>>().join(";")
    }

    /// Whether a planned change of the leader is in progress. `is_slave` is the role of this broker.
    pub(crate) fn is_leader_changing(&self, is_slave: bool) -> bool {
        self.member.transferred_term().is_some_and(|old_term| {
            let now = *self.leadership.borrow();
            let serves = |leader| leader != self.member.storage.member || !is_slave;
            now.term <= old_term || !now.leader.is_some_and(serves)
        })
    }

    /// Whether this member has known no master for `time`, or none since its start.
    pub(crate) fn lacks_master_for(&self, time: Duration) -> bool {
        let is_unknown = *self.master.borrow() == Master::Unknown;
        is_unknown
            && self
                .history
                .lock()
                .known_until
                .is_none_or(|at| at.elapsed() > self.member.timing.scaled(time))
    }

    /// If this broker leads a group with other members, lets one of them take over. Returns whether that has
    /// happened.
    pub async fn hand_over(&self) -> bool {
        // The Raft library must be used on the thread of the group. A panic is already reported.
        self.runtime.spawn(boxed(leave(self.clone()))).await.unwrap_or(false)
    }
}

/// Longest wait for the next leader. The other members may be stopping too.
const LEAVING_TIME: Duration = Duration::from_secs(2);

/// See [`GroupPlace::hand_over`].
async fn leave(place: GroupPlace) -> bool {
    let member = &place.member;
    let _guard = place.handing_over.lock().await;
    if !member.raft.is_leader() || member.members().len() < 2 {
        return false;
    }

    // This member stops anyway, so any follower is better than none.
    let (fit, _) = place.fit_followers(|_| true).await;
    let handed_over = member.hand_over((!fit.is_empty()).then_some(&fit));
    let result = tokio::time::timeout(member.timing.scaled(LEAVING_TIME), handed_over).await;
    let result = result.unwrap_or_else(|elapsed| Err(elapsed.into()));
    if let Err(error) = &result {
        tracing::warn!(%error, "no other member has taken over");
    }
    result.is_ok()
}

/// Requests that wait for the next leader.
pub struct HeldRequests {
    /// Functions that handle the requests, oldest first.
    pub(crate) waiting: Mutex<Vec<Box<dyn FnOnce() + Send>>>,
    /// Not the thread of the group, which may wait for the disk.
    pub(crate) runtime: Handle,
}

impl HeldRequests {
    /// The requests will be handled on `runtime`.
    pub fn new(runtime: Handle) -> Self {
        Self { waiting: Mutex::default(), runtime }
    }
}

/// The time limits of a failover group, derived from `groupHeartbeatMillis`.
pub fn group_timing(config: &BrokerConfig) -> Timing {
    let ms = config.group_heartbeat_millis.clamp(10, 5000).unsigned_abs();
    Timing { heartbeat: Duration::from_millis(ms.into()) }
}

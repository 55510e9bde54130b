//! Starts and stops the membership of a broker in a group with automatic failover.

pub mod forwarding;
pub(crate) mod group_address;
pub(crate) mod master;
pub(crate) mod pair;
pub(crate) mod preference;
pub(crate) mod relay;
pub mod requests;
mod role;
pub mod settings;
pub(crate) mod shared;
pub mod thread;
pub(crate) mod wake_consumers;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{JoinHandle, JoinSet};

use self::pair::introductions::WithIntroductions;
use self::pair::node_slot::{NodeSlot, acquire_slot};
use self::pair::recovery::stop_if_left_behind;
use self::pair::upkeep::MemberUpkeep;
use self::settings::BrokerSettings;
use self::thread::{FlushThread, GroupThread};
use crate::Broker;
use crate::config::BrokerRole;
use crate::config::keys::BrokerConfig;
use crate::config::rules::GroupMember;
use crate::config::start_error::{StartError, listen_address, not_bound};
use crate::state::failover::addresses::MemberAddresses;
use crate::state::failover::keys::{MemberKeys, SigningDial};
use crate::state::failover::{GroupPlace, HeldRequests, group_timing};
use rmq_consensus::leader::Leadership;
use rmq_consensus::local::Work;
use rmq_consensus::member::Member;
use rmq_consensus::raft_log::RaftLog;
use rmq_consensus::storage::Storage;
use rmq_consensus::transport::MemberRouter;
use rmq_consensus::{catch_up, leader};
use rmq_protocol::frame::Frame;
use rmq_remoting::connection::Router;
use rmq_remoting::server::{Ending, Server};
use rmq_store::{Disk, GROUP_DIR, GROUP_MARKS_DIR, OsDisk};
use rmq_util::platform;
use rmq_util::tasks::{boxed, spawn};

/// Number of entries in a file of the Raft log.
const ENTRIES_PER_FILE: u64 = 1 << 20;
/// A connection between members without traffic for this long is closed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);
/// Time between attempts to remove old entries from the Raft log.
const CLEAN_INTERVAL: Duration = Duration::from_secs(10);
/// Time between flushes of the Raft log.
const FLUSH_INTERVAL: Duration = Duration::from_millis(500);
/// Name of the port in errors.
const GROUP_PORT: &str = "port for other members";
const CONTROLLER_MODE_STORE: &str = "the store belongs to a group in controller mode: set enableControllerMode=true, or start its leader once as a single master";

/// What a broker knows about its group before it opens its ports.
pub(crate) struct JoinPlan {
    group: GroupMember,
    raft_log: RaftLog,
    /// Only in controller mode.
    slot: Option<NodeSlot>,
}

impl JoinPlan {
    pub fn listed(config: &BrokerConfig, group: GroupMember) -> Result<Self, StartError> {
        let mut raft_log = open_raft_log(config).map_err(failed)?;
        if raft_log.pair().is_some() {
            return Err(failed(CONTROLLER_MODE_STORE));
        }
        // With another number, this broker would repeat the votes of one member as those of another.
        let owner = raft_log.owner_or(group.id);
        if owner != group.id {
            return Err(failed(format!(
                "dLegerSelfId is n{}, but the store belongs to n{owner}: set dLegerSelfId=n{owner}, or move the store to a safe place and start with an empty one",
                group.id
            )));
        }
        Ok(Self { group, raft_log, slot: None })
    }

    /// Waits until a new broker has founded its group or has been admitted to it. `was_master` is the role in its file.
    pub async fn by_controllers(
        broker: &Broker,
        was_master: bool,
        on_wait: Option<oneshot::Sender<()>>,
    ) -> Result<Self, StartError> {
        let mut raft_log = open_raft_log(&broker.config()).map_err(failed)?;
        let slot =
            acquire_slot(broker, &mut raft_log, was_master, on_wait).await.map_err(failed)?;
        broker.registration.pair.get_or_init(|| slot.pair.clone());
        let group = slot.group(broker.config().ha_address());
        broker.live_config.set_role(BrokerRole::Slave, group.follower_id());
        Ok(Self { group, raft_log, slot: Some(slot) })
    }
}

/// The running membership of a broker.
pub struct Membership {
    _thread: GroupThread,
    place: GroupPlace,
    server: Server,
    /// Tasks that can be aborted at any point.
    tasks: JoinSet<()>,
    /// Runs the tasks of the role until `stop` is set.
    role: JoinHandle<()>,
    stop: watch::Sender<bool>,
}

impl Membership {
    /// Joins the group, and keeps the role of `broker` up to date. `clients` handles the requests
    /// that other members pass on.
    pub async fn start(
        broker: &Arc<Broker>,
        group: GroupMember,
        clients: Arc<dyn Router>,
    ) -> Result<Self, StartError> {
        let join_plan = JoinPlan::listed(&broker.config(), group)?;
        Self::start_with(broker, join_plan, clients).await
    }

    /// Like [`Membership::start`], for a broker that has already opened its Raft log and knows its
    /// members.
    pub(crate) async fn start_with(
        broker: &Arc<Broker>,
        join_plan: JoinPlan,
        clients: Arc<dyn Router>,
    ) -> Result<Self, StartError> {
        let thread = GroupThread::start().map_err(failed)?;
        let stop = watch::Sender::new(false);
        let follower_id =
            *broker.registration.follower_id.get_or_init(|| join_plan.group.follower_id());
        let joining = Joining {
            broker: broker.clone(),
            join_plan,
            clients,
            held: Arc::new(HeldRequests::new(Handle::current())),
            runtime: thread.handle().clone(),
            stop: stop.subscribe(),
        };
        // The member runs on its own thread, so that the requests of clients cannot delay
        // heartbeats.
        let joined = thread.handle().spawn(boxed(joining.join())).await.map_err(failed)?;
        let (place, server, mut tasks) = joined?;

        // The broker starts only once.
        drop(broker.group.set(place.clone()));
        let role = role::keep(broker.clone(), place.clone(), follower_id, stop.subscribe());
        tasks.spawn(boxed(master::watch(broker.clone(), place.clone())));
        if broker.config().group_address.is_some() {
            tasks.spawn(boxed(wake_consumers::run(broker.clone(), place.clone())));
        }
        Ok(Self { _thread: thread, place, server, tasks, role: spawn(role), stop })
    }

    /// Leaves the group until the next start. Returns the member, which must know when the store is
    /// closed.
    pub async fn stop(mut self) -> Arc<Member> {
        // Handing over the leadership first keeps the interruption for clients short.
        self.place.hand_over().await;
        self.stop.send_replace(true);
        self.tasks.shutdown().await;
        self.place.member.stop().await;
        if let Err(error) = self.role.await {
            tracing::error!(%error, "the tasks of the role ended badly");
        }
        self.server.stop().await;
        self.place.member
    }
}

/// What a broker needs to join its group.
struct Joining {
    broker: Arc<Broker>,
    join_plan: JoinPlan,
    clients: Arc<dyn Router>,
    held: Arc<HeldRequests>,
    runtime: Handle,
    stop: watch::Receiver<bool>,
}

impl Joining {
    /// Starts the member, its server and its tasks on the current thread.
    async fn join(self) -> Result<(GroupPlace, Server, JoinSet<()>), StartError> {
        let Self { broker, join_plan, clients, held, runtime, stop } = self;
        let JoinPlan { group, raft_log, slot } = join_plan;
        let config = broker.config();
        let (work_queue, work) = mpsc::unbounded_channel();
        let settings = BrokerSettings::watch(&broker, work_queue.clone());
        let storage = storage_of(&broker, group.id, raft_log, &settings, work_queue.clone())?;

        let timing = group_timing(&config);
        let acl = broker.acl.clone();
        let dir = config.root().join(GROUP_DIR);
        let keys =
            Arc::new(MemberKeys::open(acl, broker.registration.tls(), &dir).map_err(failed)?);
        // The settings get the keys, so that the signatures between members follow changes of the
        // accounts.
        settings.keys.get_or_init(|| keys.clone()).refresh();
        let pair = slot.as_ref().map(|slot| slot.pair.clone());
        if let Some(pair) = &pair {
            keys.enter_controller_mode(pair.clone(), timing.lease());
        }

        let dial = SigningDial(keys.clone());
        let member = Member::start(storage, dial.clone(), timing);
        let member = Arc::new(member.await.map_err(failed)?);
        if let Some(slot) = &slot {
            slot.inform(&member);
        }

        let address = listen_address(&config, group.port())?;
        let mut tasks = JoinSet::new();
        // Resolves the addresses of the members periodically, for the admission check of this port.
        let members = Arc::<MemberAddresses>::default();
        tasks.spawn(boxed(
            members.clone().keep(group.members.values().cloned().collect(), member.clone()),
        ));

        let known = members.clone();
        let admission_keys = keys.clone();
        let admission =
            Box::new(move |frame: &Frame, peer| known.admit(&admission_keys, frame, peer));
        let router = Arc::new(MemberRouter { member: member.clone(), admission, clients });
        let router = WithIntroductions { broker: Arc::downgrade(&broker), members: router };
        let admission = broker.admission(IDLE_TIMEOUT);
        let server = Server::bind_ending(address, Arc::new(router), admission, Ending::Orderly);
        let server = server.map_err(|source| not_bound(GROUP_PORT, address, source))?;

        // Founds a new group, or finds out when this member may vote.
        tasks.spawn(boxed(catch_up::run(member.clone(), dial.clone(), group.members)));
        tasks.spawn(boxed(clean(member.clone(), work_queue, stop.clone())));
        tasks.spawn(boxed(flush(member.clone(), stop)));
        let (sender, leadership) = watch::channel(Leadership::default());
        tasks.spawn(boxed(leader::run(member.clone(), work, sender)));

        let place = GroupPlace {
            member,
            leadership,
            changes: settings.changes.clone(),
            keys,
            addresses: members,
            master: watch::Sender::default(),
            history: Arc::default(),
            cut_off: Arc::default(),
            sends_away: watch::Sender::default(),
            handing_over: Arc::default(),
            held,
            runtime,
            pair,
        };

        // Only controller mode has a node slot.
        if let Some(NodeSlot { pair, controllers, .. }) = slot {
            place.member.note_address(group.id, config.ha_address());
            tasks.spawn(boxed(stop_if_left_behind(place.member.clone(), pair.clone())));
            place.apply_rules_for_one_copy(&broker.live_config);
            tasks.spawn(boxed(MemberUpkeep::run(broker.clone(), place.clone(), pair, controllers)));
        }
        tasks.spawn(boxed(preference::run(broker, place.clone())));
        Ok((place, server, tasks))
    }
}

/// Connects the store of `broker` with its group. The pieces that it writes are sent to `work_queue`.
fn storage_of(
    broker: &Broker,
    member: u64,
    raft_log: RaftLog,
    settings: &Arc<BrokerSettings>,
    work_queue: UnboundedSender<Work>,
) -> Result<Storage, StartError> {
    let log = broker.store.group_log().ok_or_else(|| failed("the store has no group log"))?;
    log.on_written(move |piece| drop(work_queue.send(Work::Written(piece))));
    Ok(Storage {
        member,
        raft_log: Mutex::new(raft_log),
        log,
        settings: settings.clone(),
        applied: AtomicU64::default(),
        led: AtomicU64::default(),
        closing: AtomicBool::default(),
        flush: broker.store.config().flush,
        flusher: Arc::new(FlushThread::start().map_err(failed)?),
        pending_flushes: Mutex::default(),
        boot: platform::boot_id().map_err(failed)?,
    })
}

/// Opens the Raft log in the folder of the store. Only the owner can read it, since it contains the
/// passwords of accounts.
fn open_raft_log(config: &BrokerConfig) -> std::io::Result<RaftLog> {
    let dir = Path::new(config.root()).join(GROUP_DIR);
    OsDisk.create_dir(&dir)?;
    platform::restrict_path(&dir)?;
    let mut raft_log = RaftLog::open(Arc::new(OsDisk), dir, ENTRIES_PER_FILE)?;

    // This file is never replaced, so its creation time identifies the store.
    let mark = config.root().join(GROUP_MARKS_DIR).join("confirmed");
    if let Some(time) = platform::creation_time(&mark)? {
        raft_log.note_identity(time)?;
    }
    Ok(raft_log)
}

/// Removes the Raft log of a broker that belongs to no group any more. Otherwise the broker would remove
/// what it stores from now on if it joined the group again.
pub fn forget(config: &BrokerConfig) -> std::io::Result<()> {
    let dirs = [GROUP_DIR, GROUP_MARKS_DIR].map(|name| config.root().join(name));
    // Another folder of this name is not a Raft log.
    let has_state =
        |dir: &Path| Ok::<_, std::io::Error>(dir.is_dir() && dir.join("state.json").try_exists()?);
    let [log_dir, marks_dir] = &dirs;
    if has_state(log_dir)? || has_state(marks_dir)? {
        tracing::warn!("this broker no longer belongs to a group, and keeps all messages");
        dirs.iter().filter(|dir| dir.is_dir()).try_for_each(std::fs::remove_dir_all)?;
    }
    Ok(())
}

/// Removes old entries from the Raft log until `stop` is true.
async fn clean(
    member: Arc<Member>,
    work_queue: UnboundedSender<Work>,
    mut stop: watch::Receiver<bool>,
) {
    while tokio::time::timeout(CLEAN_INTERVAL, stop.wait_for(|stop| *stop)).await.is_err() {
        member.clean(&work_queue).await;
    }
}

/// Flushes the Raft log as often as the store flushes its commit log, until `stop` is true.
async fn flush(member: Arc<Member>, mut stop: watch::Receiver<bool>) {
    while tokio::time::timeout(FLUSH_INTERVAL, stop.wait_for(|stop| *stop)).await.is_err() {
        member.flush_raft_log();
    }
}

fn failed(error: impl ToString) -> StartError {
    StartError::Group(error.to_string())
}

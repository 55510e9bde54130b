//! Starts and stops a broker.
//!
//! At startup, the tables and the store are opened first, then the ports. The broker registers with
//! the name servers last, and only if everything before succeeded. At shutdown, the tasks are
//! stopped first. The broker unregisters before it closes its ports, so that name servers send no
//! more clients to it. The tables are saved and the store is closed last, so that everything the
//! broker has accepted is saved.

mod controller_mode;
mod housekeeping;
mod joining;
mod listener;

use std::num::NonZeroU64;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;

use self::listener::Listener;
use crate::config::BrokerRole;
use crate::config::keys::BrokerConfig;
use crate::config::live::LiveConfig;
use crate::config::ports::{MainPort, NeededPorts, exporter_address};
use crate::config::saved::SavedSettings;
use crate::config::start_error::{
    CLIENT_PORT, SECOND_CLIENT_PORT, STABLE_PORT, StartError, listen_address, not_bound,
};
use crate::config::startable::advertised;
use crate::handlers::failover::forwarding::ForwardedRequests;
use crate::handlers::failover::group_address::GroupAddressRouter;
use crate::handlers::failover::{JoinPlan, Membership};
use crate::handlers::grpc::Sessions;
use crate::handlers::peers::role_tasks::RoleTasks;
use crate::handlers::peers::{repair, replicate};
use crate::handlers::requests::admission;
use crate::handlers::requests::flow_control;
use crate::handlers::requests::http::BrokerHttp;
use crate::handlers::requests::router::{BrokerRouter, Port};
use crate::handlers::timers::delay;
use crate::handlers::{failover, grpc, pull};
use crate::operations::{lifecycle, light, state_logs};
use crate::operations::{pop::receive_modes, timers};
use crate::state::appends::Appender;
use crate::state::audit::Audit;
use crate::state::catalog::new_topics::NewTopics;
use crate::state::limiters::Limiters;
use crate::state::lite::Lite;
use crate::state::marks::Marks;
use crate::state::online::consumers::Consumers;
use crate::state::online::order_locks::OrderLocks;
use crate::state::online::producers::Producers;
use crate::state::pop::Pops;
use crate::state::registration::Registration;
use crate::state::registration::announcer::Announcer;
use crate::state::state_logs::StateLogs;
use crate::state::tables::opening::OpenedTables;
use crate::state::transactions::Transactions;
use crate::state::waiting::long_poll::{HeldPull, LongPolls, Wakeups};
use crate::state::waiting::oneway::OnewayBacklogs;
use crate::state::waiting::workers::BlockingWorkers;
use crate::stats::Stats;
use crate::stats::paces::Paces;
use crate::{Broker, Phase, acl};
use rmq_consensus::member::Member;
use rmq_protocol::bodies::events::{Event, EventKind};
use rmq_protocol::message::record::OffsetMessageIds;
use rmq_remoting::connection::Router;
use rmq_remoting::exporter;
use rmq_remoting::limits;
use rmq_remoting::limits::memory::MemoryBudget;
use rmq_remoting::server::idle_limit;
use rmq_remoting::server::{Admission, Ending, OnlyHttp, Server};
use rmq_remoting::tls::ServerTls;
use rmq_replication::master::Master;
use rmq_store::inspect::unconverted_log;
use rmq_store::{Disk, GROUP_DIR, Store, check_format, check_supported};
use rmq_util::clock::TimestampMs;
use rmq_util::tasks::{boxed, join_all, spawn_blocking};

/// Time for which a stopping broker refuses pulls before it resets its connections. A busy consumer
/// always has a pull on its way, and pauses only after a refusal.
const LAST_RESPONSES: Duration = Duration::from_millis(40);

/// Takes a broker and its router, and returns the one for the port that the broker shares.
pub type SharePort<'s> =
    &'s (dyn Fn(&Arc<Broker>, Arc<dyn Router>) -> Arc<dyn Router> + Send + Sync);

/// The ports and tasks of a running broker.
pub struct Serving {
    servers: Vec<Server>,
    /// The port behind `groupAddress`.
    stable: Option<(Server, Arc<GroupAddressRouter>)>,
    /// The port for slaves; `None` on a slave.
    replication_port: Option<Master>,
    /// Tasks that can be aborted at any point.
    tasks: JoinSet<()>,
    /// Tasks that must complete their current step. They end by themselves after `stop` was set.
    finishing: JoinSet<()>,
    /// The tasks of the role, or the membership in a group, which gives the role.
    role: Role,
    stop: watch::Sender<bool>,
}

/// Closes the store of a broker whose start fails or is cancelled before it serves.
struct Unstarted<'b>(&'b Broker);

impl Drop for Unstarted<'_> {
    fn drop(&mut self) {
        self.0.close_store();
    }
}

/// Where the role of a broker comes from.
enum Role {
    Fixed(RoleTasks),
    OfGroup(Box<Membership>),
}

impl Role {
    async fn stop(self) -> Option<Arc<Member>> {
        match self {
            Self::Fixed(mut tasks) => {
                tasks.stop().await;
                None
            }
            Self::OfGroup(membership) => Some(membership.stop().await),
        }
    }
}

impl Broker {
    /// Opens the tables and the store, and starts to serve. `config` must include the `saved`
    /// settings. With `share`, the broker opens a single port. If it cannot serve, the store is closed again.
    /// `on_wait` is notified if a new broker in controller mode has to wait for its group.
    ///
    /// The future is boxed, so that the tasks of the broker are compiled in this optimised crate.
    pub fn start(
        disk: Arc<dyn Disk>,
        mut config: BrokerConfig,
        saved: SavedSettings,
        share: Option<SharePort<'_>>,
        on_wait: Option<oneshot::Sender<()>>,
    ) -> BoxFuture<'_, Result<Arc<Self>, StartError>> {
        Box::pin(async move {
            // The store is checked before the tables are opened, which can rewrite them.
            check_format(&*disk, config.root())
                .and_then(|_| check_supported(config.root()))
                .map_err(|source| StartError::Store { path: config.root().to_owned(), source })?;
            controller_mode::check_store(&config)?;

            config.tls = config.tls.clone().with_file()?;
            config.use_tls |= config.tls.is_client();
            let tls = ServerTls::open(config.tls.clone())?;
            config.warn_of_settings();

            let long_polls = Arc::new(LongPolls::default());
            let (wakeups, woken) = Wakeups::new(long_polls.clone());
            let group = config.group_member().ok().flatten();
            let has_controller = config.enable_controller_mode;
            let was_master = !config.is_slave();
            let main_port = if share.is_some() { MainPort::Shared } else { MainPort::Own };
            NeededPorts::of(&config, main_port)?.check_distinct()?;
            let live_config = LiveConfig::new(config, saved, main_port);
            // A member of a failover group is a slave until it is elected.
            if has_controller {
                live_config.enter_controller_mode();
            } else if let Some(group) = &group {
                live_config.set_role(BrokerRole::Slave, group.follower_id());
            }

            let broker = Self::open(disk, live_config, wakeups, long_polls, tls)?;
            let unstarted = Unstarted(&broker);
            let join_plan = if has_controller {
                Some(JoinPlan::by_controllers(&broker, was_master, on_wait).await?)
            } else if let Some(group) = group {
                Some(JoinPlan::listed(&broker.config(), group)?)
            } else {
                None
            };
            // From here on, a failure closes the store explicitly.
            std::mem::forget(unstarted);

            if let Err(error) = broker.serve(woken, share, join_plan).await {
                // If only the port behind `groupAddress` has failed, everything else has started.
                broker.stop().await;
                broker.close_store();
                return Err(error);
            }
            Ok(broker)
        })
    }

    /// Opens the tables and the store, without serving requests yet.
    fn open(
        disk: Arc<dyn Disk>,
        live_config: LiveConfig,
        wakeups: Wakeups,
        long_polls: Arc<LongPolls>,
        server_tls: Arc<ServerTls>,
    ) -> Result<Arc<Self>, StartError> {
        let config = live_config.current();
        let store_host = advertised(&config)?;
        let OpenedTables { topics, groups, offsets, delay, filters, users, acl, wake } =
            OpenedTables::open(&*disk, &config)?;
        let (new_topics, stats) = (Arc::<NewTopics>::default(), Arc::new(Stats::new()));
        let listener = Listener {
            is_sync_master: config.broker_role == BrokerRole::SyncMaster,
            broker: Arc::default(),
            wakeups: wakeups.clone(),
            delay: delay.clone(),
            timers: Arc::default(),
            pops: Arc::new(Pops::new(disk.clone())),
            copies: config.is_slave().then(|| (new_topics.clone(), stats.clone())),
        };
        let Listener { broker: owner, timers, pops, .. } = listener.clone();
        let store = open_store(disk, &live_config, listener)?;
        let audit = Audit::new(config.root());
        let broker = Arc::new(Self {
            topics,
            groups,
            offsets,
            delay,
            timers,
            pops,
            state_logs: StateLogs::default(),
            lite: Lite::default(),
            transactions: Transactions::default(),
            new_topics,
            consumers: Consumers::new(config.group_address.is_some(), Some(audit.clone())),
            broadcasters: Default::default(),
            filters,
            registration: Registration::of(&config, wake, acl.clone())?,
            acl,
            users,
            producers: Producers::default(),
            order_locks: OrderLocks::default(),
            appender: Appender::new(store.clone(), stats.clone(), store_host),
            store,
            stats,
            paces: Paces::default(),
            console: OnceLock::new(),
            marks: Marks::default(),
            limiters: Limiters::default(),
            audit,
            faults: Default::default(),
            tls: server_tls,
            gate: admission::gate(&config, owner.clone()),
            acknowledged: Arc::default(),
            live_config,
            long_polls,
            keeping_up: Default::default(),
            namespaces: Default::default(),
            relayed: MemoryBudget::new(limits::RELAYED),
            held_responses: MemoryBudget::new(limits::HELD_RESPONSES),
            oneway_backlogs: OnewayBacklogs::new(limits::HELD_ONEWAY_SENDS),
            blocking: BlockingWorkers::new(),
            message_ids: OffsetMessageIds::of(store_host),
            group: OnceLock::new(),
            phase: watch::Sender::new(Phase::Serving),
            stopping: Mutex::new(None),
        });
        broker.check_and_activate(&owner, wakeups).map(|()| broker)
    }

    /// Checks the loaded state, and then lets the store, which knows the broker as `owner`, delete old files.
    /// Closes the store if it fails.
    fn check_and_activate(
        self: &Arc<Self>,
        owner: &OnceLock<Weak<Self>>,
        wakeups: Wakeups,
    ) -> Result<(), StartError> {
        let unstarted = Unstarted(self);
        self.groups.store.get_or_init(|| self.store.clone());
        light::index::begin(self, wakeups);
        let config = self.config();
        // A store that was used must have tables, so missing ones count as lost.
        let was_used = if config.enable_dleger_commit_log {
            config.root().join(GROUP_DIR).join("state.json").exists()
        } else {
            self.store.max_physical_offset().0 > 0
        };

        self.live_config.begin(!was_used);
        self.tables().check(was_used);
        // Adopts the offsets of light queues if Apache has run on this store since rmq.
        light::apache::take_over(self)?;
        self.begin_join(was_used);
        if !config.is_slave() {
            lifecycle::become_master(self);
        }

        drop(owner.set(Arc::downgrade(self)));
        self.timers.belong_to(self);
        // The checks have passed, so the store stays open.
        std::mem::forget(unstarted);
        Ok(())
    }

    /// Opens the ports, and starts the periodic tasks and the registration with the name servers.
    async fn serve(
        self: &Arc<Self>,
        woken: UnboundedReceiver<Vec<HeldPull>>,
        share: Option<SharePort<'_>>,
        join_plan: Option<JoinPlan>,
    ) -> Result<(), StartError> {
        let config = self.config();
        let admission = self.admission(idle_limit(config.server_channel_max_idle_time_seconds));
        let sessions = grpc::sessions(self);
        let http = Arc::new(BrokerHttp::new(self, sessions.clone()));
        let main: Arc<dyn Router> = BrokerRouter::with_http(self.clone(), http.clone());
        let main = match share {
            Some(share) => share(self, main),
            None => main,
        };

        let port = config.listen_port;
        let mut servers = vec![listen(&config, CLIENT_PORT, port, main.clone(), &admission)?];
        let others =
            open_http_ports(self, http, &admission, &mut servers).and_then(|()| match share {
                Some(_) => Ok(None),
                None => self.open_other_ports(&config, &admission, &mut servers),
            });
        let replication_port = match others {
            Ok(replication_port) => replication_port,
            Err(error) => {
                for server in servers {
                    server.stop().await;
                }
                return Err(error);
            }
        };

        self.audit.record(&Event::new(EventKind::Started));
        let stop = watch::Sender::new(false);
        let (tasks, finishing) = self.start_tasks(sessions, woken, &stop);
        let role = match join_plan {
            None => {
                // Removes the Raft log of a broker that has left its failover group.
                failover::forget(&config).map_err(StartError::FormerGroup)?;
                Role::Fixed(RoleTasks::start(self))
            }
            Some(join_plan) => {
                let clients = ForwardedRequests::to(
                    BrokerRouter::new(self.clone(), Port::Group),
                    self.clone(),
                );
                let member = Membership::start_with(self, join_plan, clients).await?;
                Role::OfGroup(Box::new(member))
            }
        };
        // An error is returned only after `stopping` is set, so that the caller can stop what has
        // started.
        let (stable, opened) = match self.open_stable_port(&config, main, admission) {
            Ok(stable) => (stable, Ok(())),
            Err(error) => (None, Err(error)),
        };

        let serving = Serving { servers, stable, replication_port, tasks, finishing, role, stop };
        // A strong reference would keep a broker alive that is dropped without a stop.
        let broker = Arc::downgrade(self);
        *self.stopping.lock() = Some(Box::pin(async move {
            if let Some(broker) = broker.upgrade() {
                broker.stop_serving(serving).await;
            }
        }));
        opened
    }

    /// Opens the port behind `groupAddress`, if this broker is a member of a failover group that
    /// has one.
    fn open_stable_port(
        self: &Arc<Self>,
        config: &BrokerConfig,
        main: Arc<dyn Router>,
        admission: Admission,
    ) -> Result<Option<(Server, Arc<GroupAddressRouter>)>, StartError> {
        let Some(group) = self.group.get() else { return Ok(None) };
        if config.group_address.is_none() {
            return Ok(None);
        }

        let router = GroupAddressRouter::new(self.clone(), group.clone(), main);
        let admission = Admission { sends_away: Some(group.sends_away.clone()), ..admission };
        let server =
            listen(config, STABLE_PORT, config.group_listen_port, router.clone(), &admission)?;
        Ok(Some((server, router)))
    }

    /// Starts the tasks that every role has: those that can be aborted, and those that end by `stop`.
    fn start_tasks(
        self: &Arc<Self>,
        sessions: Arc<Sessions>,
        woken: UnboundedReceiver<Vec<HeldPull>>,
        stop: &watch::Sender<bool>,
    ) -> (JoinSet<()>, JoinSet<()>) {
        let mut tasks = JoinSet::new();
        tasks.spawn(boxed(housekeeping::run(self.clone(), stop.subscribe())));
        tasks.spawn(boxed(housekeeping::purge_regularly(self.clone())));
        tasks.spawn(boxed(housekeeping::ask_for_readers(self.clone())));
        tasks.spawn(boxed(light::upkeep::run(self.clone())));
        tasks.spawn(boxed(flow_control::run(self.clone(), stop.subscribe())));
        tasks.spawn(boxed(grpc::expire(sessions)));
        if let Some(acl) = &self.acl {
            tasks.spawn(boxed(acl::run(acl.clone(), stop.subscribe())));
        }
        tasks.spawn(boxed(repair::run(self.clone())));
        tasks.spawn(boxed(joining::limit_wait(self.clone())));
        tasks.spawn(boxed(delay::keep_saved(self.clone())));
        tasks.spawn(boxed(Announcer::run(self.clone(), Self::announcer)));
        let mut finishing = JoinSet::new();
        finishing.spawn(boxed(pull::serve_held_pulls(self.clone(), woken, stop.subscribe())));
        (tasks, finishing)
    }

    /// Opens the second port for clients, which is added to `servers`, and the port for slaves.
    fn open_other_ports(
        self: &Arc<Self>,
        config: &BrokerConfig,
        admission: &Admission,
        servers: &mut Vec<Server>,
    ) -> Result<Option<Master>, StartError> {
        let vip = BrokerRouter::new(self.clone(), Port::Vip);
        let port = config.vip_port();
        servers.push(listen(config, SECOND_CLIENT_PORT, port, vip, admission)?);
        replicate::listen(self, config)
    }

    /// Unregisters from the name servers, stops serving, and saves everything to disk. A second
    /// call does nothing.
    pub async fn stop(&self) {
        let stopping = self.stopping.lock().take();
        if let Some(stopping) = stopping {
            stopping.await;
        }
    }

    /// Stops the broker in the order that the head of this file describes.
    async fn stop_serving(self: Arc<Self>, serving: Serving) {
        let Serving { servers, stable, replication_port, mut tasks, mut finishing, role, stop } =
            serving;
        self.begin_to_leave(Phase::Leaving).await;
        let saver = self.clone();
        // A panic is already reported.
        drop(spawn_blocking(move || state_logs::marks::save(&saver)).await);
        if let Some(group) = self.group.get() {
            group.hand_over().await;
        }
        if let Some((server, router)) = stable {
            server.stop_after(Box::pin(router.leave())).await;
        }

        stop.send_replace(true);
        tasks.abort_all();
        while tasks.join_next().await.is_some() {}
        while finishing.join_next().await.is_some() {}
        let member = role.stop().await;
        self.registration.unregister_all(&self.config()).await;

        // The ports close only after the broker has left the routes.
        let has_clients = servers.iter().any(|server| server.connections() > 0);
        let last_responses = || async {
            if has_clients {
                // gRPC clients are asked to leave first, so that they send their next call elsewhere.
                tokio::time::sleep(LAST_RESPONSES / 4).await;
                self.phase.send_replace(Phase::Closing);
                tokio::time::sleep(LAST_RESPONSES).await;
            }
        };
        join_all(servers.into_iter().map(|server| server.stop_after(Box::pin(last_responses()))))
            .await;
        if let Some(replication) = replication_port {
            replication.stop().await;
        }

        self.audit.record(&Event::new(EventKind::Stopped));
        self.audit.write();
        self.loss_counter().publish();
        self.save_filters();
        self.tables().save_all();
        // Writes the files that Apache needs to continue with this store.
        receive_modes::hand_over(&self.groups, &self.config());
        timers::apache::hand_over(&self);
        light::apache::save_offsets(&self);
        // Both steps need all data of the store on disk.
        if self.close_store() {
            if let Some(member) = member {
                member.closed();
            }
            light::apache::hand_over_if_quick(&self);
        }
    }

    /// Removes outdated filters of consumer groups, and saves the others.
    pub fn save_filters(&self) {
        let keep = self.config().filter_data_clean_time_span.max(0).unsigned_abs();
        self.filters.save(Duration::from_millis(keep), TimestampMs::now());
    }

    /// Closes the store. Returns whether all of its data is on disk.
    fn close_store(&self) -> bool {
        let closed = self.store.close();
        if let Err(error) = &closed {
            tracing::error!(%error, "the store did not close well");
        }
        closed.is_ok()
    }
}

fn open_store(
    disk: Arc<dyn Disk>,
    live_config: &LiveConfig,
    listener: Listener,
) -> Result<Arc<Store>, StartError> {
    let config = live_config.current();
    let enough_bytes = NonZeroU64::new(config.disk_space_enough_bytes);
    let store_config = config.store_config();
    if let Some(log) = unconverted_log(&store_config) {
        return Err(StartError::Dledger { log });
    }
    Store::open_with(disk, store_config, enough_bytes, Arc::new(listener))
        .map_err(|source| StartError::Store { path: config.root().to_owned(), source })
}

/// Opens the ports that only speak HTTP, as far as they are configured, and adds them to `servers`.
fn open_http_ports(
    broker: &Arc<Broker>,
    http: Arc<BrokerHttp>,
    admission: &Admission,
    servers: &mut Vec<Server>,
) -> Result<(), StartError> {
    let config = &broker.config();
    if let Some(address) = exporter_address(config)? {
        let bound = exporter::listen(broker, address, broker.gate.clone());
        servers
            .push(bound.map_err(|source| not_bound("metricsPromExporterPort", address, source))?);
    }
    let router = Arc::new(OnlyHttp(http));
    let open = |key, port: u16| listen(config, key, port.into(), router.clone(), admission);
    if config.grpc_server_port != 0 {
        servers.push(open("grpcServerPort", config.grpc_server_port)?);
    }
    if let Some(port) = broker.live_config.optional_grpc_port()? {
        match open("optionalGrpcPort", port) {
            Ok(server) => servers.push(server),
            Err(error) => tracing::info!(%error, "gRPC clients have to use another port"),
        }
    }
    Ok(())
}

fn listen(
    config: &BrokerConfig,
    what: &'static str,
    port: i32,
    router: Arc<dyn Router>,
    admission: &Admission,
) -> Result<Server, StartError> {
    let address = listen_address(config, port)?;
    let bound = Server::bind_ending(address, router, admission.clone(), Ending::Reset);
    bound.map_err(|source| not_bound(what, address, source))
}

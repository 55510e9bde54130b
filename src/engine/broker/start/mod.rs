//! Starts and stops a broker.
//!
//! At startup, the tables and the store are opened first, then the ports. The broker registers with
//! the name servers last, and only if everything before succeeded. At shutdown, the tasks are
//! stopped first. The broker unregisters before it closes its ports, so that name servers send no
//! more clients to it. The tables are saved and the store is closed last, so that everything the
//! broker has accepted is saved.

pub mod error;
mod housekeeping;
pub mod roles;

use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::sync::watch;
use tokio::task::JoinSet;

use self::error::{
    CLIENT_PORT, REPLICATION_PORT, SECOND_CLIENT_PORT, StartError, check_port, listen_address,
    not_bound,
};
use self::roles::RoleTasks;
use super::acl::{self, Acl};
use super::clients::consumers::Consumers;
use super::clients::order_lock::OrderLocks;
use super::clients::producers::Producers;
use super::config::live::LiveConfig;
use super::config::{BrokerConfig, BrokerRole};
use super::delivery::delay::{self, Delay};
use super::delivery::timer::Timers;
use super::filter::filters::Filters;
use super::grpc;
use super::operations::lifecycle;
use super::operations::save_progress::Journal;
use super::peers::group::{self, Membership};
use super::peers::new_topics::NewTopics;
use super::peers::register::{Registration, Wake};
use super::peers::replicate;
use super::progress::Pops;
use super::pull::long_poll::{HeldPull, LongPolls, Wakeups};
use super::requests::blocking::BlockingLanes;
use super::requests::flow_control;
use super::requests::http::BrokerHttp;
use super::requests::room::Room;
use super::requests::router::{BrokerRouter, Port};
use super::send::helpers::AppendHelpers;
use super::stats::Stats;
use super::topics::Topics;
use super::topics::groups::Groups;
use super::topics::offsets::Offsets;
use super::transactions::Transactions;
use super::{Broker, pull};
use crate::engine::consensus::member::Member;
use crate::engine::protocol::message::record::OffsetMessageIds;
use crate::engine::protocol::names::PhysicalOffset;
use crate::engine::remoting::connection::Router;
use crate::engine::remoting::server::Server;
use crate::engine::remoting::tls::{ClientTls, ServerTls};
use crate::engine::replication::master::Master;
use crate::engine::store::inspect::unconverted_log;
use crate::engine::store::{Arrival, ArrivalListener, Arrivals, Disk, OsDisk, Store};
use crate::engine::util::clock::TimestampMs;
use crate::engine::util::generics::boxed;

/// Maximum memory of requests that wait for the answer of another client, in bytes.
const MAX_RELAYED: usize = 128 * 1024 * 1024;

/// Notified by the store when messages become readable.
struct Listener {
    broker: Arc<OnceLock<Weak<Broker>>>,
    wakeups: Wakeups,
    delay: Arc<Delay>,
    timers: Arc<Timers>,
    pops: Arc<Pops>,
    /// On a slave only: notified of messages that were copied from the master.
    copies: Option<(Arc<NewTopics>, Arc<Stats>)>,
}

impl ArrivalListener for Listener {
    fn arrived(&self, arrivals: &[Arrivals], records: &dyn Fn(&Arrival) -> Option<Bytes>) {
        self.wakeups.arrived(arrivals, records);
        self.delay.arrived(arrivals);
        self.timers.arrived(arrivals);
        self.pops.arrived(arrivals);
        if let Some((new_topics, stats)) = &self.copies
            && new_topics.is_slave()
        {
            new_topics.arrived(arrivals);
            for queue in arrivals.iter().map(Arrivals::queue) {
                // The offsets that were copied from the master belong to the deleted topic.
                if queue.has_restarted.swap(false, Ordering::Relaxed)
                    && let Some(broker) = self.broker.get().and_then(Weak::upgrade)
                {
                    broker.offsets.restart_queue(queue.topic(), queue.id());
                }
            }
            let copied = arrivals.iter().flat_map(Arrivals::messages);
            let (messages, bytes) = copied.fold((0, 0), |(messages, bytes), arrival| {
                (messages + 1, bytes + u64::from(arrival.size))
            });
            stats.copied(messages, bytes);
        }
    }

    fn removing(&self, end: PhysicalOffset) -> bool {
        self.timers.keep_before(end)
    }
}

/// Takes the router of a broker, and returns the one for the port that the broker shares.
pub type SharePort<'s> = &'s (dyn Fn(Arc<dyn Router>) -> Arc<dyn Router> + Send + Sync);

/// The ports and tasks of a running broker.
pub struct Serving {
    servers: Vec<Server>,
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
    /// Opens the tables and the store, and starts to serve. Changes of the configuration are saved
    /// in `config_file`. If the broker cannot serve, the store is closed again.
    pub async fn start(
        config: BrokerConfig,
        config_file: Option<PathBuf>,
    ) -> Result<Arc<Self>, StartError> {
        Self::start_on(Arc::new(OsDisk), config, config_file).await
    }

    /// Like [`Broker::start`], with a store on `disk`.
    pub async fn start_on(
        disk: Arc<dyn Disk>,
        config: BrokerConfig,
        config_file: Option<PathBuf>,
    ) -> Result<Arc<Self>, StartError> {
        Self::start_with(disk, config, config_file, None).await
    }

    /// Like [`Broker::start`], but opens a single port, on which the router that `share` returns passes
    /// requests to this broker and others.
    pub async fn start_on_one_port(
        config: BrokerConfig,
        config_file: Option<PathBuf>,
        share: SharePort<'_>,
    ) -> Result<Arc<Self>, StartError> {
        Self::start_with(Arc::new(OsDisk), config, config_file, Some(share)).await
    }

    async fn start_with(
        disk: Arc<dyn Disk>,
        mut config: BrokerConfig,
        config_file: Option<PathBuf>,
        share: Option<SharePort<'_>>,
    ) -> Result<Arc<Self>, StartError> {
        config.tls = config.tls.with_file()?;
        config.use_tls |= config.tls.is_client();
        let tls = ServerTls::open(config.tls.clone())?;
        let long_polls = Arc::new(LongPolls::default());
        let (wakeups, woken) = Wakeups::new(long_polls.clone());
        let group = config.group_member().ok().flatten();
        let live_config = LiveConfig::new(config, config_file);
        if let Some(group) = group {
            live_config.set_role(BrokerRole::Slave, group.follower_id());
        }
        let broker = Self::open(disk, live_config, wakeups, long_polls)?;
        if let Err(error) = broker.serve(woken, tls, share).await {
            broker.close_store();
            return Err(error);
        }
        Ok(broker)
    }

    /// Opens the tables and the store, without serving requests yet.
    fn open(
        disk: Arc<dyn Disk>,
        live_config: LiveConfig,
        wakeups: Wakeups,
        long_polls: Arc<LongPolls>,
    ) -> Result<Arc<Self>, StartError> {
        let config = live_config.current();
        let store_host = advertised(&config)?;
        let acl = access_control(&config)?;
        let tls = if config.use_tls { Some(ClientTls::open(&config.tls)?) } else { None };
        let table_error = |file: &str| {
            let path = config.config_file(file);
            move |source| StartError::Table { path, source }
        };
        let wake = Wake::default();
        let topics = Topics::open(&config, wake.clone()).map_err(table_error("topics.json"))?;
        let groups = Groups::open(&config).map_err(table_error("subscriptionGroup.json"))?;
        let offsets = Offsets::open(&config).map_err(table_error("consumerOffset.json"))?;
        let filters = Filters::open(&config, TimestampMs::now())
            .map_err(table_error("consumerFilter.json"))?;
        let delay = Arc::new(Delay::open(&config).map_err(table_error("delayOffset.json"))?);
        let (new_topics, stats) = (Arc::<NewTopics>::default(), Arc::new(Stats::new()));
        let (timers, pops) = (Arc::<Timers>::default(), Arc::new(Pops::new(disk.clone())));
        let owner = Arc::<OnceLock<Weak<Self>>>::default();
        let listener = Listener {
            broker: owner.clone(),
            wakeups,
            delay: delay.clone(),
            timers: timers.clone(),
            pops: pops.clone(),
            copies: config.is_slave().then(|| (new_topics.clone(), stats.clone())),
        };
        let store = open_store(disk, &config, listener)?;
        let broker = Arc::new(Self {
            topics,
            groups,
            offsets,
            delay,
            timers,
            pops,
            journal: Journal::default(),
            transactions: Transactions::default(),
            new_topics,
            consumers: Consumers::default(),
            filters: Arc::new(filters),
            acl,
            producers: Producers::default(),
            order_locks: OrderLocks::default(),
            append_helpers: AppendHelpers::new(store.clone(), Handle::current()),
            store,
            stats,
            registration: Registration::new(&config, wake, tls),
            acknowledged: Arc::default(),
            live_config,
            long_polls,
            relayed: Room::new(MAX_RELAYED),
            blocking: BlockingLanes::new(),
            store_host,
            message_ids: OffsetMessageIds::of(store_host),
            group: OnceLock::new(),
            serving: Mutex::new(None),
        });
        if !config.is_slave() {
            lifecycle::become_master(&broker);
        }
        drop(owner.set(Arc::downgrade(&broker)));
        broker.timers.belong_to(&broker);
        Ok(broker)
    }

    /// Opens the ports, and starts the periodic tasks and the registration with the name servers.
    async fn serve(
        self: &Arc<Self>,
        woken: UnboundedReceiver<Vec<HeldPull>>,
        tls: Arc<ServerTls>,
        share: Option<SharePort<'_>>,
    ) -> Result<(), StartError> {
        let config = self.config();
        let idle = Duration::from_secs(
            config.server_channel_max_idle_time_seconds.max(1).unsigned_abs().into(),
        );
        let sessions = grpc::sessions(self, BrokerRouter::new(self.clone(), Port::Gateway));
        let http = BrokerHttp::new(self, sessions.clone());
        let main: Arc<dyn Router> = BrokerRouter::with_http(self.clone(), Arc::new(http));
        let main = match share {
            Some(share) => share(main),
            None => main,
        };
        let port = config.listen_port;
        let mut servers = vec![listen(&config, CLIENT_PORT, port, main, idle, &tls).await?];
        let others = match share {
            Some(_) => Ok(None),
            None => self.open_other_ports(&config, idle, &tls, &mut servers).await,
        };
        let replication_port = match others {
            Ok(replication_port) => replication_port,
            Err(error) => {
                for server in servers {
                    server.stop().await;
                }
                return Err(error);
            }
        };
        let stop = watch::Sender::new(false);
        let mut tasks = JoinSet::new();
        tasks.spawn(boxed(housekeeping::run(self.clone(), stop.subscribe())));
        tasks.spawn(boxed(flow_control::run(self.clone(), stop.subscribe())));
        tasks.spawn(boxed(grpc::expire(sessions)));
        if let Some(acl) = &self.acl {
            tasks.spawn(boxed(acl::run(acl.clone(), stop.subscribe())));
        }
        tasks.spawn(boxed(delay::keep_saved(self.clone())));
        Registration::spawn(self, &mut tasks);
        let mut finishing = JoinSet::new();
        finishing.spawn(boxed(pull::answer_held(self.clone(), woken, stop.subscribe())));
        let role = match config.group_member().ok().flatten() {
            None => {
                group::forget(&config).map_err(StartError::FormerGroup)?;
                Role::Fixed(RoleTasks::start(self))
            }
            Some(group) => {
                let clients = BrokerRouter::new(self.clone(), Port::Group);
                let member = Membership::start(self, group, &tls, clients).await?;
                Role::OfGroup(Box::new(member))
            }
        };
        let serving = Serving { servers, replication_port, tasks, finishing, role, stop };
        *self.serving.lock() = Some(serving);
        Ok(())
    }

    /// Opens the second port for clients, which is added to `servers`, and the port for slaves.
    async fn open_other_ports(
        self: &Arc<Self>,
        config: &BrokerConfig,
        idle: Duration,
        tls: &Arc<ServerTls>,
        servers: &mut Vec<Server>,
    ) -> Result<Option<Master>, StartError> {
        let vip = BrokerRouter::new(self.clone(), Port::Vip);
        let port = config.vip_port();
        servers.push(listen(config, SECOND_CLIENT_PORT, port, vip, idle, tls).await?);
        replicate::listen(self, config)
    }

    /// Unregisters from the name servers, stops serving, and saves everything to disk. A second
    /// call does nothing.
    pub async fn stop(&self) {
        let Some(serving) = self.serving.lock().take() else { return };
        let Serving { servers, replication_port, mut tasks, mut finishing, role, stop } = serving;
        stop.send_replace(true);
        tasks.abort_all();
        while tasks.join_next().await.is_some() {}
        while finishing.join_next().await.is_some() {}
        let member = role.stop().await;
        self.registration.leave(&self.config()).await;
        for server in servers {
            server.stop().await;
        }
        if let Some(replication) = replication_port {
            replication.stop().await;
        }
        lifecycle::save_offsets(self);
        self.save_filters();
        self.topics.save_if_behind();
        self.groups.save_if_behind();
        if self.close_store() {
            self.delay.save_all();
            if let Some(member) = member {
                member.closed();
            }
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

/// Checks whether a broker could start with `config`, except for the store and the tables. Blocks.
pub fn check(config: &BrokerConfig) -> Result<(), StartError> {
    advertised(config)?;
    access_control(config)?;
    if config.use_tls {
        ClientTls::open(&config.tls)?;
    }
    ports(config).into_iter().try_for_each(|(what, port)| check_port(config, what, port))
}

/// The ports that a broker opens, with their names. Slaves have no replication port.
fn ports(config: &BrokerConfig) -> Vec<(&'static str, i32)> {
    let mut ports =
        vec![(CLIENT_PORT, config.listen_port), (SECOND_CLIENT_PORT, config.vip_port())];
    if !config.is_slave() {
        ports.push((REPLICATION_PORT, config.ha_listen_port));
    }
    ports
}

fn open_store(
    disk: Arc<dyn Disk>,
    config: &BrokerConfig,
    listener: Listener,
) -> Result<Arc<Store>, StartError> {
    let store_config = config.store_config();
    if let Some(log) = unconverted_log(&store_config) {
        return Err(StartError::Dledger { log });
    }
    Store::open_on(disk, store_config, Arc::new(listener))
        .map_err(|source| StartError::Store { path: config.root().to_owned(), source })
}

fn access_control(config: &BrokerConfig) -> Result<Option<Arc<Acl>>, StartError> {
    if !config.acl_enable {
        return Ok(None);
    }
    let home = config.rocketmq_home.as_deref().ok_or(StartError::NoHome)?;
    Ok(Some(Arc::new(Acl::open(Path::new(home))?)))
}

/// The address that clients use.
fn advertised(config: &BrokerConfig) -> Result<SocketAddr, StartError> {
    let address = config.broker_address();
    let (host, port) = address.rsplit_once(':').unwrap_or((&address, ""));
    let found = host.trim_matches(['[', ']']).to_owned();
    let port = port.parse::<u16>().unwrap_or_default();
    let resolved = (found.as_str(), port).to_socket_addrs().and_then(|mut addresses| {
        addresses.next().ok_or_else(|| io::Error::other("the name has no address"))
    });
    resolved.map_err(|source| StartError::AdvertisedAddress { found, source })
}

async fn listen(
    config: &BrokerConfig,
    what: &'static str,
    port: i32,
    router: Arc<dyn Router>,
    idle: Duration,
    tls: &Arc<ServerTls>,
) -> Result<Server, StartError> {
    let address = listen_address(config, port)?;
    let bound = Server::bind_with(address, router, idle, tls.clone()).await;
    bound.map_err(|source| not_bound(what, address, source))
}

#[cfg(test)]
mod tests {
    use super::{BrokerConfig, CLIENT_PORT, REPLICATION_PORT, SECOND_CLIENT_PORT, ports};

    #[test]
    fn only_masters_have_a_replication_port() {
        let mut config = BrokerConfig::default();
        let clients = [(CLIENT_PORT, 10911), (SECOND_CLIENT_PORT, 10909)];
        assert_eq!(ports(&config), [&clients[..], &[(REPLICATION_PORT, 10912)]].concat());
        assert_eq!(config.set("brokerRole", "SLAVE"), Ok(()));
        assert_eq!(ports(&config), clients);
    }
}

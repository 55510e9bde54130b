//! Registers the broker with the name servers, so that its topics are part of the routes that
//! clients receive.
//!
//! Each name server has its own task, so that an unreachable name server does not delay the others.
//! A task registers the broker at startup, when its topics or settings have changed, when the
//! connection was lost, and every `registerNameServerPeriod` (default 30 s). At startup, a failed
//! attempt is repeated after 100 ms; later, after 1 s. The connection stays open between two
//! registrations, because a name server removes a broker whose connection ends (`remoting.md` 4.3).
//! The list of name servers comes from the configuration or from an address server
//! (`name_server_list.rs`).

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};

use super::name_server_list::NameServerList;
use crate::engine::broker::Broker;
use crate::engine::broker::config::BrokerConfig;
use crate::engine::broker::topics::settings::{Settings, Snapshot};
use crate::engine::broker::topics::system_topics::{PERM_READ_WRITE, plain_topic};
use crate::engine::protocol::bodies::Body;
use crate::engine::protocol::bodies::data_version::DataVersion;
use crate::engine::protocol::bodies::lists::KvTable;
use crate::engine::protocol::bodies::register_broker::RegisterBrokerBody;
use crate::engine::protocol::bodies::route::TopicRouteData;
use crate::engine::protocol::bodies::topic_config::{PERM_WRITE, TopicConfig, TopicConfigTable};
use crate::engine::protocol::headers::register::{
    BrokerIdentityHeader, QueryDataVersionReply, RegisterBrokerHeader, RegisterBrokerReply,
};
use crate::engine::protocol::headers::route::GetRouteInfoHeader;
use crate::engine::protocol::message::record::body_crc;
use crate::engine::protocol::names::{BrokerName, ClusterName, TopicName};
use crate::engine::protocol::request::responses::ResponseCode;
use crate::engine::protocol::request::table::RequestCode;
use crate::engine::remoting::client::Client;
use crate::engine::remoting::connection::{CallError, Connection, Router};
use crate::engine::remoting::frame::{Frame, Reply, Request};
use crate::engine::remoting::tls::ClientTls;
use crate::engine::util::generics::{CollectSorted, boxed};

/// Pause after a failed attempt at startup, when the name servers may still be starting.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
/// Pause after later failed attempts.
const LATER_PAUSE: Duration = Duration::from_secs(1);
/// Number of failed attempts, about 30 s, after which the longer pause applies.
const QUICK_ATTEMPTS: u32 = 300;
/// Limits of the pause between two registrations, in which changes are collected. Within these
/// limits the pause is [`PAUSE_FACTOR`] times as long as the last registration. This leaves most of
/// the time to other work if many topics are created on a broker that has many already.
const SHORTEST_GATHERING: Duration = Duration::from_millis(2);
const LONGEST_GATHERING: Duration = Duration::from_millis(500);
const PAUSE_FACTOR: u32 = 10;
/// Limits of `registerNameServerPeriod`, in ms.
const PERIOD_BOUNDS: (i32, i32) = (10_000, 60_000);
/// Maximum time that a request which creates a topic waits for the name servers to register it.
const ROUTE_PATIENCE: Duration = Duration::from_millis(200);
/// Time after startup in which a slave without a master registers again every [`FIRST_PAUSE`],
/// because the master may still be starting.
const MASTER_START: Duration = Duration::from_secs(10);
/// Pause between registrations of a slave that has no master after that time.
const MASTER_PAUSE: Duration = Duration::from_secs(1);
/// Number of topics from which a periodic registration leaves them out if the name server has them.
/// Name servers ignore the topics of a registration whose version they know.
const MANY_TOPICS: usize = 1000;
/// Timeout for unregistering from a name server.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(3);

/// Triggers a registration when something has changed that name servers must know.
#[derive(Clone, Debug)]
pub struct Wake(Arc<watch::Sender<u64>>);

impl Default for Wake {
    fn default() -> Self {
        Self(Arc::new(watch::Sender::new(0)))
    }
}

impl Wake {
    /// Triggers a registration with every name server, without waiting for it.
    pub fn wake(&self) {
        self.0.send_modify(|times| *times += 1);
    }
}

/// Handles connections to name servers: triggers a registration when one ends. Name servers send no
/// requests to brokers.
struct NameServerEnd(Wake);

impl Router for NameServerEnd {
    fn handle(&self, connection: &Arc<Connection>, frames: &mut Vec<Frame>) {
        for frame in frames.drain(..) {
            connection.reply(&frame, &Reply::not_supported(frame.code));
        }
    }

    fn closed(&self, _: &Arc<Connection>) {
        self.0.wake();
    }
}

/// Why a registration failed.
#[derive(Debug, thiserror::Error)]
enum RegisterError {
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("refused with {code}: {remark}")]
    Refused { code: ResponseCode, remark: String },
}

/// A name server, and whether the broker is registered there.
struct NameServer {
    address: String,
    /// Whether the broker is registered; `None` before the first attempt.
    knows: Option<bool>,
}

/// Registers a broker with its name servers, and keeps what they report about its master.
pub struct Registration {
    client: Arc<Client>,
    wake: Wake,
    /// The name servers in the order of their list.
    servers: Mutex<Vec<NameServer>>,
    /// On a slave: address of the master, as reported by the name servers.
    master: watch::Sender<Option<String>>,
    /// On a slave: replication address of the master, from `haMasterAddress` or the name servers.
    ha_master: watch::Sender<Option<String>>,
    /// The runtime for registrations that are started by blocking threads.
    runtime: OnceLock<Handle>,
    /// Topics that are registered without write permission.
    read_only: Mutex<BTreeSet<TopicName>>,
}

impl Registration {
    /// Sends nothing yet. `wake` triggers registrations. With `tls`, connections are encrypted.
    pub fn new(config: &BrokerConfig, wake: Wake, tls: Option<Arc<ClientTls>>) -> Self {
        let client = Client::secured(Arc::new(NameServerEnd(wake.clone())), None, tls);
        let (servers, master, runtime) =
            (Mutex::default(), watch::Sender::default(), OnceLock::new());
        let ha_master = watch::Sender::new(config.ha_master_address.clone());
        Self { client, wake, servers, master, ha_master, runtime, read_only: Mutex::default() }
    }

    /// Registers again soon, because something has changed.
    pub fn wake(&self) {
        self.wake.wake();
    }

    /// TLS settings for connections to other nodes; `None` if these are not encrypted.
    pub fn tls(&self) -> Option<Arc<ClientTls>> {
        self.client.tls()
    }

    /// The addresses of the name servers, and whether the broker is registered with each of them.
    pub fn status(&self) -> BTreeMap<String, bool> {
        let servers = self.servers.lock();
        let status = |server: &NameServer| (server.address.clone(), server.knows == Some(true));
        servers.iter().map(status).collect_sorted()
    }

    /// On a slave: address of the master, as last reported by the name servers.
    pub fn master(&self) -> watch::Receiver<Option<String>> {
        self.master.subscribe()
    }

    /// The address from which a slave replicates; `None` until it is known.
    pub fn ha_master(&self) -> watch::Receiver<Option<String>> {
        self.ha_master.subscribe()
    }

    /// Whether this broker is a slave that does not know its master yet.
    fn lacks_master(&self, config: &BrokerConfig) -> bool {
        config.is_slave() && self.master.borrow().is_none()
    }

    /// Asks a name server that knows this broker for the route of `topic`. `None` if there is no such
    /// name server, or if it knows no route.
    pub async fn route(&self, broker: &Broker, topic: &str) -> Option<TopicRouteData> {
        let known = self.status().into_iter().filter(|(_, knows)| *knows);
        let header = GetRouteInfoHeader { topic: topic.into(), accept_standard_json_only: None };
        let request = Request::new(RequestCode::GetRouteInfoByTopic, &header);
        let timeout = timeout_of(&broker.config());
        for (server, _) in known {
            if let Ok(answer) = self.client.call(&server, &request, timeout).await {
                return TopicRouteData::decode(accepted(answer).ok()?.body()).ok();
            }
        }
        None
    }

    /// Starts the tasks that keep `broker` registered.
    pub fn spawn(broker: &Arc<Broker>, tasks: &mut JoinSet<()>) {
        broker.registration.runtime.get_or_init(Handle::current);
        let broker = broker.clone();
        tasks.spawn(boxed(async move { Self::keep_all(&broker).await }));
    }

    /// Runs one task for each name server in the list, and follows changes of the list.
    async fn keep_all(broker: &Arc<Broker>) {
        // If this task is aborted, the set is dropped, which aborts all tasks in it.
        let (mut tasks, mut kept) = (JoinSet::new(), HashMap::<String, AbortHandle>::new());
        let mut list = NameServerList::new(&broker.config());
        loop {
            let addresses = list.next().await;
            let registration = &broker.registration;
            registration.take_list(&addresses);
            for (gone, task) in kept.extract_if(|kept, _| !addresses.contains(kept)) {
                task.abort();
                registration.client.disconnect(&gone).await;
            }
            for address in addresses.iter() {
                kept.entry(address.clone()).or_insert_with(|| {
                    let (broker, address) = (broker.clone(), address.clone());
                    tasks.spawn(boxed(
                        async move { broker.registration.keep(&broker, &address).await },
                    ))
                });
            }
        }
    }

    /// Replaces the list of name servers. Those that remain in it keep their state.
    fn take_list(&self, addresses: &[String]) {
        let mut servers = self.servers.lock();
        let knows = |address: &String| {
            servers.iter().find(|server| server.address == *address).and_then(|s| s.knows)
        };
        let new = addresses.iter().map(|address| {
            let knows = knows(address);
            NameServer { address: address.clone(), knows }
        });
        *servers = new.collect();
    }

    async fn keep(&self, broker: &Broker, server: &str) {
        let mut changes = self.wake.0.subscribe();
        let mut quick_attempts = QUICK_ATTEMPTS;
        // The connection of the last registration, as long as nothing has changed since.
        let mut unchanged_on = None;
        let began = Instant::now();
        loop {
            changes.mark_unchanged();
            let (started, version) = (Instant::now(), broker.topics.version());
            let result = self.register(broker, server, unchanged_on).await;
            unchanged_on = result.as_ref().ok().copied();
            let result = result.map(drop);
            let gathering =
                (started.elapsed() * PAUSE_FACTOR).clamp(SHORTEST_GATHERING, LONGEST_GATHERING);
            // Topics are only announced to name servers that know the broker.
            let lacks_topics = self.note(server, &result) && broker.topics.version() != version;
            let config = broker.config();
            let wait = if result.is_ok() {
                quick_attempts = 0;
                let (least, most) = PERIOD_BOUNDS;
                let period = config.register_name_server_period.clamp(least, most);
                match self.lacks_master(&config) {
                    _ if lacks_topics => gathering,
                    true if began.elapsed() < MASTER_START => FIRST_PAUSE,
                    true => MASTER_PAUSE,
                    false => Duration::from_millis(period.unsigned_abs().into()),
                }
            } else {
                self.drop_dead(server, &result).await;
                let pause = if quick_attempts > 0 { FIRST_PAUSE } else { LATER_PAUSE };
                quick_attempts = quick_attempts.saturating_sub(1);
                pause
            };
            let gathering = gathering.min(wait);
            tokio::time::sleep(gathering).await;
            let woken = tokio::time::timeout(wait - gathering, changes.changed()).await;
            unchanged_on = unchanged_on.filter(|_| woken.is_err());
        }
    }

    /// Closes a connection that failed or timed out. The next attempt then connects at once, and
    /// does not wait for the client's pause between attempts or for a late answer. A working
    /// connection is kept, because its end would wake the tasks of all name servers.
    async fn drop_dead(&self, server: &str, result: &Result<(), RegisterError>) {
        if let Err(RegisterError::Call(
            CallError::Connect { .. } | CallError::Handshake { .. } | CallError::Timeout { .. },
        )) = result
        {
            self.client.disconnect(server).await;
        }
    }

    /// Stores whether the broker is registered, and logs changes. Repeated failures are only logged
    /// at debug level. Returns whether the broker was not registered before.
    fn note(&self, server: &str, result: &Result<(), RegisterError>) -> bool {
        let before = self.now_knows(server, result.is_ok());
        match result {
            Ok(()) if before != Some(true) => tracing::info!(%server, "registered"),
            Err(error) if before == Some(false) => {
                tracing::debug!(%server, %error, "still not registered");
            }
            Err(error) => tracing::warn!(%server, %error, "not registered, trying again"),
            Ok(()) => {}
        }
        result.is_ok() && before != Some(true)
    }

    /// Sets whether the broker is registered with `server`, and returns the previous value.
    fn now_knows(&self, server: &str, knows: bool) -> Option<bool> {
        let mut servers = self.servers.lock();
        servers.iter_mut().find(|known| known.address == server)?.knows.replace(knows)
    }

    /// Registers the broker, and returns the id of the connection. `unchanged_on` is that of the last
    /// registration. Topics are left out only on the same connection: a name server forgets them when
    /// the connection ends.
    async fn register(
        &self,
        broker: &Broker,
        server: &str,
        unchanged_on: Option<u64>,
    ) -> Result<u64, RegisterError> {
        let (config, data_version) = (broker.config(), broker.topics.version());
        let timeout = timeout_of(&config);
        let connection = self.client.connection(server, timeout).await?;
        let has_topics = unchanged_on == Some(connection.id())
            && (!config.force_register || broker.topics.table().count() >= MANY_TOPICS)
            && knows_version(&connection, &config, &data_version).await?;
        let table = match has_topics {
            true if !config.force_register => return Ok(connection.id()),
            true => TopicConfigTable { data_version, ..TopicConfigTable::default() },
            false => TopicConfig::to_file(&broker.topics.snapshot()),
        };
        let request = self.register_request(&config, table);
        let answer = accepted(connection.call(&request, timeout).await?)?;
        if self.is_first_known(server) {
            self.take_over(broker, &config, &answer);
        }
        Ok(connection.id())
    }

    /// Whether this is the first name server in the list with which the broker is registered. Only
    /// the answers of that one are used.
    fn is_first_known(&self, server: &str) -> bool {
        let servers = self.servers.lock();
        let mut before = servers.iter().take_while(|known| known.address != server);
        before.all(|known| known.knows != Some(true))
    }

    /// Applies the answer to a registration: the addresses of a slave's master, and which topics
    /// are ordered.
    fn take_over(&self, broker: &Broker, config: &BrokerConfig, answer: &Frame) {
        if let Ok(reply) = answer.header::<RegisterBrokerReply>()
            && config.is_slave()
        {
            self.follow(config, reply);
        }
        if answer.body().is_empty() {
            return;
        }
        match KvTable::decode(answer.body()) {
            Ok(ordered) => broker.topics.set_ordered(|topic| ordered.table.contains_key(topic)),
            Err(error) => tracing::warn!(%error, "the list of ordered topics is unreadable"),
        }
    }

    /// Updates the addresses of a slave's master. If the name servers no longer report a
    /// replication address, the slave keeps the last one, because the master may return there.
    fn follow(&self, config: &BrokerConfig, reply: RegisterBrokerReply) {
        let some = |address: Option<String>| address.filter(|address| !address.is_empty());
        let other = |known: &watch::Sender<Option<String>>, address: Option<String>| {
            known.send_if_modified(|known| {
                let differs = *known != address;
                *known = address;
                differs
            })
        };
        let master = some(reply.master_addr);
        if other(&self.master, master.clone()) {
            tracing::info!(?master, "the name servers name another master");
        }
        if let (None, Some(address)) = (&config.ha_master_address, some(reply.ha_server_addr)) {
            other(&self.ha_master, Some(address));
        }
    }

    /// Registers new topics with all name servers that know this broker, so that clients find the
    /// routes as soon as this method returns. Waits no longer than `patience`. A name server that
    /// has not answered by then gets the topics with its next full registration, and later calls do
    /// not wait for it until then. Blocks.
    pub fn announce(&self, broker: &Broker, topics: &Snapshot<TopicConfig>, patience: Duration) {
        let Some(runtime) = self.runtime.get().filter(|_| !topics.entries.is_empty()) else {
            return;
        };
        let config = broker.config();
        let request = Arc::new(self.register_request(&config, TopicConfig::to_file(topics)));
        let timeout = timeout_of(&config);
        let (answered, answers) = std::sync::mpsc::channel();
        let known = self.status().into_iter().filter(|(_, knows)| *knows);
        let mut asked: BTreeSet<String> = known.map(|(server, _)| server).collect_sorted();
        for server in asked.clone() {
            let (client, request, answered) =
                (self.client.clone(), request.clone(), answered.clone());
            runtime.spawn(boxed(async move {
                let result = client.call(&server, &request, timeout).await;
                if let Err(error) = &result {
                    tracing::warn!(%server, %error, "a topic is not registered yet");
                }
                // The caller may have stopped waiting.
                let _ = answered.send(server);
            }));
        }
        drop(answered);
        let until = Instant::now() + patience.min(timeout);
        while !asked.is_empty() {
            let left = until.saturating_duration_since(Instant::now());
            match answers.recv_timeout(left) {
                Ok(server) => drop(asked.remove(&server)),
                Err(_) => break,
            }
        }
        for slow in &asked {
            tracing::warn!(server = slow, "a name server is slow: it gets new topics later");
            self.now_knows(slow, false);
        }
        if !asked.is_empty() {
            self.wake.wake();
        }
    }

    /// The settings of `topic`. If the topic does not exist, creates it with these values and
    /// registers it with the name servers, which blocks. `None` if it cannot be created.
    pub fn create_announced(
        &self,
        broker: &Broker,
        topic: &str,
        queues: i32,
        sys_flag: i32,
    ) -> Option<Arc<TopicConfig>> {
        if let Some(found) = broker.topics.get(topic) {
            return Some(found);
        }
        let new =
            TopicConfig { topic_sys_flag: sys_flag, ..plain_topic(topic, queues, PERM_READ_WRITE) };
        self.create_all_announced(broker, vec![new]);
        broker.topics.get(topic)
    }

    /// Creates those of `topics` that do not exist, with one write and one registration. Blocks.
    pub fn create_all_announced(&self, broker: &Broker, topics: Vec<TopicConfig>) {
        self.announce(broker, &broker.topics.create_all(topics), ROUTE_PATIENCE);
    }

    /// Builds a REGISTER_BROKER request (103).
    fn register_request(&self, config: &BrokerConfig, mut table: TopicConfigTable) -> Request {
        for topic in &*self.read_only.lock() {
            if let Some(topic) = table.topic_config_table.get_mut(topic) {
                topic.perm &= !PERM_WRITE;
            }
        }
        let body = RegisterBrokerBody {
            filter_server_list: Vec::new(),
            topic_config_serialize_wrapper: restricted(config, table),
        };
        let compressed = config.compressed_register;
        let body = if compressed { body.encode_compressed() } else { body.encode() };
        let BrokerIdentityHeader { broker_name, broker_addr, cluster_name, broker_id } =
            identity(config);
        let header = RegisterBrokerHeader {
            broker_name,
            broker_addr,
            cluster_name,
            broker_id,
            ha_server_addr: config.ha_address(),
            compressed,
            body_crc32: body_crc(&body),
            advertise: config.advertise.as_ref().map(|rules| rules.as_str().to_owned()),
        };
        Request::new(RequestCode::RegisterBroker, &header).with_body(body)
    }

    /// From now on, registers `topics` without write permission.
    pub fn close_for_producers(&self, topics: BTreeSet<TopicName>) {
        *self.read_only.lock() = topics;
    }

    /// Unregisters from all name servers that know this broker (104), and closes the connections.
    pub async fn leave(&self, config: &BrokerConfig) {
        let request = Arc::new(Request::new(RequestCode::UnregisterBroker, &identity(config)));
        let mut calls = JoinSet::new();
        let servers = std::mem::take(&mut *self.servers.lock());
        for NameServer { address: server, .. } in
            servers.into_iter().filter(|server| server.knows == Some(true))
        {
            let (client, request) = (self.client.clone(), request.clone());
            calls.spawn(boxed(async move {
                if let Err(error) = client.call(&server, &request, LEAVE_TIMEOUT).await {
                    tracing::warn!(%server, %error, "not unregistered");
                }
            }));
        }
        while calls.join_next().await.is_some() {}
        self.client.close().await;
    }
}

/// Asks a name server whether it has the broker's topics in `version` (322).
async fn knows_version(
    connection: &Connection,
    config: &BrokerConfig,
    version: &DataVersion,
) -> Result<bool, RegisterError> {
    let request = Request::new(RequestCode::QueryDataVersion, &identity(config));
    let request = request.with_body(version.encode());
    let answer = accepted(connection.call(&request, timeout_of(config)).await?)?;
    Ok(answer.header::<QueryDataVersionReply>().is_ok_and(|reply| !reply.changed))
}

fn accepted(answer: Frame) -> Result<Frame, RegisterError> {
    match answer.response_code() {
        ResponseCode::Success => Ok(answer),
        code => {
            Err(RegisterError::Refused { code, remark: answer.remark.clone().unwrap_or_default() })
        }
    }
}

fn timeout_of(config: &BrokerConfig) -> Duration {
    Duration::from_millis(config.register_broker_timeout_mills.max(1).unsigned_abs().into())
}

fn identity(config: &BrokerConfig) -> BrokerIdentityHeader {
    BrokerIdentityHeader {
        broker_name: BrokerName::from(config.broker_name.as_str()),
        broker_addr: config.broker_address(),
        cluster_name: ClusterName::from(config.broker_cluster_name.as_str()),
        broker_id: config.broker_id,
    }
}

/// Applies `brokerPermission`: if the broker must not be read or must not be written, all of its
/// topics are registered with the permission of the broker.
fn restricted(config: &BrokerConfig, mut table: TopicConfigTable) -> TopicConfigTable {
    let perm = config.broker_permission;
    if perm & PERM_READ_WRITE == PERM_READ_WRITE {
        return table;
    }
    for (name, topic) in &mut table.topic_config_table {
        *topic = TopicConfig {
            topic_name: name.clone(),
            read_queue_nums: topic.read_queue_nums,
            write_queue_nums: topic.write_queue_nums,
            perm,
            ..TopicConfig::default()
        };
    }
    table
}

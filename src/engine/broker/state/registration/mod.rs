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

pub mod announcer;
pub(crate) mod name_lookup;
pub mod name_server_list;
mod others;
pub(crate) mod routes;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use self::others::Others;
use crate::acl::Acl;
use crate::config::keys::BrokerConfig;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;

use super::catalog::system_topics::PERM_READ_WRITE;
use crate::state::failover::pair::Pair;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::data_version::DataVersion;
use rmq_protocol::bodies::pair::REGISTERED_GROUP_FIELD;
use rmq_protocol::bodies::register_broker::RegisterBrokerBody;
use rmq_protocol::bodies::topic_config::{PERM_WRITE, TopicConfig, TopicConfigTable};
use rmq_protocol::frame::{Frame, Request, Response};
use rmq_protocol::headers::register::{
    BrokerIdentityHeader, HAS_FAILOVER, IS_GROUP_ADDRESS, QueryDataVersionResponseHeader,
    RegisterBrokerHeader, RegisterBrokerResponseHeader,
};
use rmq_protocol::message::record::body_crc;
use rmq_protocol::names::{BrokerName, ClusterName, TopicName};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::client::Client;
use rmq_remoting::connection::{CallError, Connection, Router};
use rmq_remoting::forwarding::routes::Routes;
use rmq_remoting::tls::{ClientTls, TlsError};
use rmq_util::tasks::boxed;

/// Timeout for unregistering from a name server.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(3);

use crate::state::catalog::wake::Wake;

/// Handles connections to name servers: triggers a registration when one ends. Name servers send no
/// requests to brokers.
struct NameServerEnd(Wake);

impl Router for NameServerEnd {
    fn handle(&self, connection: &Arc<Connection>, frames: &mut Vec<Frame>) {
        for frame in frames.drain(..) {
            connection.reply(&frame, &Response::not_supported(frame.code));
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
#[derive(Clone, Default)]
struct NameServer {
    address: String,
    /// Whether the broker is registered; `None` before the first attempt.
    is_registered: Option<bool>,
    /// The latest version with which the name server has got all topics, at once or in parts.
    complete: Option<DataVersion>,
}

/// Registers a broker with its name servers, and keeps the addresses of its master that they report.
pub struct Registration {
    client: Arc<Client>,
    /// Signs the requests that change routes.
    acl: Option<Arc<Acl>>,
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
    routes: Routes,
    /// Notified when an attempt to register has ended.
    attempted: Notify,
    pub(crate) others: Others,
    /// Only in controller mode.
    pub(crate) pair: OnceLock<Arc<Pair>>,
    /// In a failover group or a pair: the broker id that this member has while it follows.
    pub(crate) follower_id: OnceLock<i64>,
}

impl Registration {
    /// Sends nothing yet. `wake` triggers registrations.
    pub(crate) fn of(
        config: &BrokerConfig,
        wake: Wake,
        acl: Option<Arc<Acl>>,
    ) -> Result<Self, TlsError> {
        let tls = if config.use_tls { Some(ClientTls::open(&config.tls)?) } else { None };
        let others = Others::new(tls.clone());
        let client = Client::secured(Arc::new(NameServerEnd(wake.clone())), None, tls);
        let servers = Mutex::default();
        let master = watch::Sender::default();
        let runtime = OnceLock::new();
        let ha_master = watch::Sender::new(config.ha_master_address.clone());
        Ok(Self {
            client,
            acl,
            wake,
            servers,
            attempted: Notify::new(),
            master,
            ha_master,
            runtime,
            read_only: Mutex::default(),
            routes: Routes::default(),
            others,
            pair: OnceLock::new(),
            follower_id: OnceLock::new(),
        })
    }

    /// `request` with a signature, if the broker has access control. A name server that shares the port of a
    /// broker checks it, and others ignore it.
    fn signed(&self, mut request: Request) -> Request {
        if let Some(acl) = &self.acl {
            acl.sign_registration(&mut request);
        }
        request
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
        let status =
            |server: &NameServer| (server.address.clone(), server.is_registered == Some(true));
        servers.iter().map(status).collect()
    }

    /// Whether no attempt to register has ended yet.
    fn is_beginning(&self) -> bool {
        self.servers.lock().iter().all(|server| server.is_registered.is_none())
    }

    /// The addresses of the name servers at which the last registration has failed.
    pub(crate) fn failing(&self) -> Vec<String> {
        let servers = self.servers.lock();
        let failing = servers.iter().filter(|server| server.is_registered == Some(false));
        failing.map(|server| server.address.clone()).collect()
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

    /// Replaces the list of name servers. Those that remain in it keep their state.
    fn take_list(&self, addresses: &[String]) {
        let mut servers = self.servers.lock();
        let new = addresses.iter().map(|address| {
            let old = servers.iter().find(|server| server.address == *address);
            NameServer { address: address.clone(), ..old.cloned().unwrap_or_default() }
        });
        *servers = new.collect();
    }

    /// Closes a connection that failed or timed out. The next attempt then connects at once, and
    /// does not wait for the client's pause between attempts or for a late response. A working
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
    fn record(&self, server: &str, result: &Result<(), RegisterError>) -> bool {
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
    fn now_knows(&self, server: &str, is_registered: bool) -> Option<bool> {
        let before = self.with_server(server, |known| known.is_registered.replace(is_registered));
        self.attempted.notify_waiters();
        before?
    }

    /// Calls `visit` with the state of `server`, unless that has left the list.
    fn with_server<T>(&self, server: &str, visit: impl FnOnce(&mut NameServer) -> T) -> Option<T> {
        self.servers.lock().iter_mut().find(|known| known.address == server).map(visit)
    }

    /// Whether this is the first name server in the list with which the broker is registered. Only
    /// the responses of that one are used.
    fn is_first_known(&self, server: &str) -> bool {
        let servers = self.servers.lock();
        let mut before = servers.iter().take_while(|known| known.address != server);
        before.all(|known| known.is_registered != Some(true))
    }

    /// Updates the addresses of a slave's master. If the name servers no longer report a
    /// replication address, the slave keeps the last one, because the master may return there.
    fn follow(&self, config: &BrokerConfig, reply: RegisterBrokerResponseHeader) {
        let non_empty = |address: Option<String>| address.filter(|address| !address.is_empty());
        let update = |known: &watch::Sender<Option<String>>, address: Option<String>| {
            known.send_if_modified(|known| {
                let differs = *known != address;
                *known = address;
                differs
            })
        };

        let master = non_empty(reply.master_addr);
        if update(&self.master, master.clone()) {
            tracing::info!(
                master = master.as_deref().unwrap_or("none"),
                "the name servers name another master"
            );
        }
        if config.ha_master_address.is_none()
            && let Some(address) = non_empty(reply.ha_server_addr)
        {
            update(&self.ha_master, Some(address));
        }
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

        let mut request =
            Request::with_header(RequestCode::RegisterBroker, &header).with_body(body);
        // The name server keeps such an address in the routes during an election.
        if group_address(config).is_some() {
            request.fields.set(IS_GROUP_ADDRESS, "true");
        }
        if config.enable_dleger_commit_log {
            request.fields.set(HAS_FAILOVER, "true");
        }
        // With this number, the name server refuses a broker whose failover group was recovered
        // without it.
        if let Some(pair) = self.pair.get() {
            request.fields.set(REGISTERED_GROUP_FIELD, pair.group().to_string());
        }
        request
    }

    /// From now on, registers `topics` without write permission.
    pub fn close_for_producers(&self, topics: BTreeSet<TopicName>) {
        *self.read_only.lock() = topics;
    }

    /// Unregisters from all name servers that know this broker (104), and closes the connections.
    pub(crate) async fn unregister_all(&self, config: &BrokerConfig) {
        let request = Arc::new(
            self.signed(Request::with_header(RequestCode::UnregisterBroker, &identity(config))),
        );
        let mut calls = JoinSet::new();
        let servers = std::mem::take(&mut *self.servers.lock());
        for NameServer { address: server, .. } in
            servers.into_iter().filter(|server| server.is_registered == Some(true))
        {
            let client = self.client.clone();
            let request = request.clone();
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
    registration: &Registration,
    connection: &Connection,
    config: &BrokerConfig,
    version: &DataVersion,
) -> Result<bool, RegisterError> {
    let request = Request::with_header(RequestCode::QueryDataVersion, &identity(config));
    let request = registration.signed(request.with_body(version.encode()));
    let response = accepted(connection.call(&request, timeout_of(config)).await?)?;
    Ok(response.header::<QueryDataVersionResponseHeader>().is_ok_and(|reply| !reply.changed))
}

fn accepted(response: Frame) -> Result<Frame, RegisterError> {
    match response.response_code() {
        ResponseCode::Success => Ok(response),
        code => Err(RegisterError::Refused {
            code,
            remark: response.remark.clone().unwrap_or_default(),
        }),
    }
}

fn timeout_of(config: &BrokerConfig) -> Duration {
    Duration::from_millis(config.register_broker_timeout_mills.max(1).unsigned_abs().into())
}

/// The address with which the leader of a group registers in place of its own.
fn group_address(config: &BrokerConfig) -> Option<String> {
    if config.is_slave() { None } else { config.group_address.clone() }
}

/// The request with which the leader removes the own address that it has registered as a follower.
fn unregister_follower(registration: &Registration, config: &BrokerConfig) -> Option<Request> {
    group_address(config)?;
    let broker_id = *registration.follower_id.get()?;
    let header = BrokerIdentityHeader {
        broker_addr: config.broker_address(),
        broker_id,
        ..identity(config)
    };
    Some(Request::with_header(RequestCode::UnregisterBroker, &header))
}

fn identity(config: &BrokerConfig) -> BrokerIdentityHeader {
    BrokerIdentityHeader {
        broker_name: BrokerName::from(config.broker_name.as_str()),
        broker_addr: group_address(config).unwrap_or_else(|| config.broker_address()),
        cluster_name: ClusterName::from(config.broker_cluster_name.as_str()),
        broker_id: config.broker_id,
    }
}

/// Applies `brokerPermission`: if the broker must not be read or must not be written, its
/// topics are registered without that permission.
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
            perm: topic.perm & perm,
            ..TopicConfig::default()
        };
    }
    table
}

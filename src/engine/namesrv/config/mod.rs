//! Defines the configuration keys of a name server, and handles the requests that change (request
//! code 318) or read (319) the configuration.
//!
//! The keys, their defaults and their order are the same as in Apache's `NamesrvConfig` and
//! `NettyServerConfig` (`config.md` 6.3, 6.6), except those in [`OWN_KEYS`], which only
//! rmq has.

pub(crate) mod controllers;

use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::path::PathBuf;
use std::sync::Arc;

use self::controllers::Controllers;
use crate::engine::namesrv::{NameServer, StartError};
use crate::engine::protocol::request::availability::{ABILITIES, REMEMBER_BROKERS, with_abilities};
use crate::engine::protocol::request::ext::FieldList;
use crate::engine::protocol::request::responses::ResponseCode;
use crate::engine::remoting::connection::Connection;
use crate::engine::remoting::frame::{Frame, Reply};
use crate::engine::remoting::tls::TlsSettings;
use crate::engine::util::addresses::AddressList;
use crate::engine::util::addresses::listening::{bindable, overlap};
use crate::engine::util::config_keys::running::ChangedKeys;
use crate::engine::util::config_keys::values::named_value;
use crate::engine::util::config_keys::{ConfigValue, apache, config_keys};
use crate::engine::util::{properties, text_file};

config_keys! {
    /// The configuration of a name server, with one field per key.
    pub struct NamesrvConfig with tls: TlsSettings;

    "rocketmqHome" rocketmq_home: String = std::env::var("ROCKETMQ_HOME").unwrap_or_default(), None, Never, "Apache's home directory.";
    "kvConfigPath" kv_config_path: PathBuf = user_home().join("namesrv/kvConfig.json"), None, Start, "File of the key-value configuration.";
    "configStorePath" config_store_path: PathBuf = user_home().join("namesrv/namesrv.properties"), None, Start, "File that keeps what is changed at run time; the -c file when one is given.";
    "productEnvName" product_env_name: String = "center".to_owned(), None, Never, "Name of the environment.";
    "clusterTest" cluster_test: bool = false, None, Never, "Look up unknown topics in another environment (Apache only).";
    "orderMessageEnable" order_message_enable: bool = false, None, Live, "Routes carry the topic's order configuration.";
    "listenPort" listen_port: u16 = 9876, Port, Start, "Port to listen on.";
    "serverWorkerThreads" server_worker_threads: i32 = 8, Count, Never, "Network threads (Apache only).";
    "serverCallbackExecutorThreads" server_callback_executor_threads: i32 = 0, Count, Never, "Network threads (Apache only).";
    "serverSelectorThreads" server_selector_threads: i32 = 3, Count, Never, "Network threads (Apache only).";
    "serverOnewaySemaphoreValue" server_oneway_semaphore_value: i32 = 256, Count, Never, "One-way requests under way (Apache only).";
    "serverAsyncSemaphoreValue" server_async_semaphore_value: i32 = 64, Count, Never, "Requests to clients under way (Apache only).";
    "serverChannelMaxIdleTimeSeconds" server_channel_max_idle_time_seconds: i32 = 120, Seconds, Start, "A connection is closed after so long without traffic.";
    "serverSocketSndBufSize" server_socket_snd_buf_size: i32 = 0, Bytes, Never, "Send buffer, 0 leaves it to the system (Apache only).";
    "serverSocketRcvBufSize" server_socket_rcv_buf_size: i32 = 0, Bytes, Never, "Receive buffer, 0 leaves it to the system (Apache only).";
    "writeBufferHighWaterMark" write_buffer_high_water_mark: i32 = 0, Bytes, Never, "Netty's water mark (Apache only).";
    "writeBufferLowWaterMark" write_buffer_low_water_mark: i32 = 0, Bytes, Never, "Netty's water mark (Apache only).";
    "serverSocketBacklog" server_socket_backlog: i32 = 1024, Count, Never, "Connections the system may queue (Apache only).";
    "serverPooledByteBufAllocatorEnable" server_pooled_byte_buf_allocator_enable: bool = true, None, Never, "Netty's allocator (Apache only).";
    "useEpollNativeSelector" use_epoll_native_selector: bool = false, None, Never, "Netty's selector (Apache only).";
    "bindAddress" bind_address: String = ANY_ADDRESS.to_owned(), None, Start, "Local address to listen on; `::` means all IPv4 and IPv6 addresses (rmq only).";
    "otherListenPorts" other_listen_ports: Option<PortList> = None, None, Start, "Further ports to listen on, separated by `;`. The key `advertise` of brokers can give their clients other addresses (rmq only).";
    "monitorEnable" monitor_enable: bool = true, None, Live, "Serve /metrics on listenPort; /healthz and /readyz are always served (rmq only).";
    "consolePort" console_port: u16 = 0, None, Start, "Serve the web console on this port of 127.0.0.1, or on the next free one; 0 for no console (rmq only).";
    "writeAllowList" write_allow_list: Option<AddressList> = None, None, Start, "Addresses that may register brokers and change routes and settings (rmq only). Default: all.";
}

config_keys! {
    /// The keys that [`NamesrvConfig`] does not have. A new key is a row here.
    #[non_exhaustive]
    pub struct AddedKeys;

    "trustedBalancers" trusted_balancers: Option<AddressList> = None, None, Start, "Load balancers whose word about the address of a client counts, separated by `;` (rmq only).";
    "routeOrderOfApache" route_order_of_apache: bool = false, None, Start, "List the brokers of a route in the order of Apache, and not by name, also for clients of RocketMQ 4. The Go client places ordered messages by this order (rmq only).";
    "configBlackList" config_black_list: Option<String> = None, None, Start, "Further keys that requests cannot change, separated by `;`.";
    "needWaitForService" need_wait_for_service: bool = false, None, Live, "Refuse requests for routes during waitSecondsForService after the start, so that clients keep their routes until all brokers have registered (a key of Apache 5).";
    "waitSecondsForService" wait_seconds_for_service: i32 = 45, Seconds, Live, "Seconds for which needWaitForService refuses routes. Brokers of Apache register every 30 s (a key of Apache 5).";
    "enableControllerInNamesrv" enable_controller_in_namesrv: bool = false, None, Start, "Also be a controller: the witness for brokers with enableControllerMode=true (a key of Apache 5).";
    "controllerStorePath" controller_store_path: Option<PathBuf> = None, None, Start, "Controller: its folder. Default: DLedgerController or jRaftController in the home directory (a key of Apache 5).";
    "controllerType" controller_type: ControllerType = ControllerType::DLedger, None, Start, "Controller: whether the keys of DLedger or those of jRaft name its port (a key of Apache 5).";
    "controllerDLegerGroup" controller_dleger_group: Option<String> = None, None, Start, "Controller: the name that tools show for all controllers (a key of Apache 5).";
    "controllerDLegerPeers" controller_dleger_peers: Option<String> = None, None, Start, "Controller: all controllers, such as n0-10.0.0.1:9878;n1-10.0.0.2:9878. It listens on the port of its own entry, or on 9878 (a key of Apache 5).";
    "controllerDLegerSelfId" controller_dleger_self_id: Option<String> = None, None, Start, "Controller: its entry in controllerDLegerPeers. Default: n0 (a key of Apache 5).";
    "jRaftGroupId" jraft_group_id: Option<String> = None, None, Start, "Controller with jRaft: the name that tools show for all controllers (a key of Apache 5).";
    "jRaftInitConf" jraft_init_conf: Option<String> = None, None, Start, "Controller with jRaft: all controllers, separated by `,` (a key of Apache 5).";
    "jRaftServerId" jraft_server_id: Option<String> = None, None, Start, "Controller with jRaft: its entry in jRaftInitConf (a key of Apache 5).";
    "jRaftControllerRPCAddr" jraft_controller_rpc_addr: Option<String> = None, None, Start, "Controller with jRaft: the address for brokers of each entry in jRaftInitConf (a key of Apache 5).";
}

named_value! {
    /// The library with which controllers of Apache agree. In rmq, it only selects keys.
    #[non_exhaustive]
    ControllerType, "DLedger or jRaft", str::eq_ignore_ascii_case,
    /// `controllerDLegerPeers` lists the controllers.
    DLedger "DLedger",
    /// `jRaftControllerRPCAddr` lists them.
    JRaft "jRaft"
}

/// Ports, separated by `;`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PortList(Vec<u16>);

impl ConfigValue for PortList {
    const EXPECTED: &'static str = "ports separated by `;`";
    // Clients could not connect to a port that was left out.
    const STRICT: bool = true;

    fn parse(text: &str) -> Option<Self> {
        text.split(';').map(|port| port.trim().parse().ok()).collect::<Option<_>>().map(Self)
    }

    fn text(&self) -> Option<String> {
        Some(self.0.iter().map(u16::to_string).collect::<Vec<_>>().join(";"))
    }
}

/// Keys that Apache does not have.
const OWN_KEYS: &[&str] =
    &["bindAddress", "otherListenPorts", "monitorEnable", "consolePort", "writeAllowList"];

/// The default of `bindAddress`.
const ANY_ADDRESS: &str = "::";

pub(crate) fn user_home() -> PathBuf {
    std::env::var_os("HOME").map(PathBuf::from).unwrap_or_else(std::env::temp_dir)
}

impl NamesrvConfig {
    /// The addresses on which to listen. The first one is that of `listenPort`.
    pub(super) fn addresses(&self) -> Result<Vec<SocketAddr>, StartError> {
        let bind: Result<IpAddr, _> = self.bind_address.parse();
        let bind = bind.map_err(|_| StartError::BindAddress(self.bind_address.clone()))?;
        let others = self.other_listen_ports.iter().flat_map(|ports| &ports.0);
        let ports = std::iter::once(&self.listen_port).chain(others);
        Ok(ports.map(|port| SocketAddr::new(bindable(bind), *port)).collect())
    }

    /// The addresses of the name server and of its controller. Fails if the keys of the controller
    /// are wrong, or if two addresses have the same port.
    fn needed_addresses(&self, added: &AddedKeys) -> Result<Vec<SocketAddr>, String> {
        let mut addresses = self.addresses().map_err(|error| error.to_string())?;
        if added.enable_controller_in_namesrv {
            let port = Controllers::read(added)?.own_port;
            addresses.push(SocketAddr::new(addresses[0].ip(), port));
        }
        for (at, address) in addresses.iter().enumerate() {
            if addresses[..at].iter().any(|other| overlap(*other, *address)) {
                return Err(format!(
                    "port {} is given twice: listenPort, otherListenPorts and a controller need different ports",
                    address.port()
                ));
            }
        }
        Ok(addresses)
    }

    /// Checks that a name server could listen with this configuration. A port in use is accepted,
    /// because this name server may be the one that uses it.
    fn check_start(&self, added: &AddedKeys) -> Result<(), String> {
        for address in self.needed_addresses(added)? {
            if let Err(source) = TcpListener::bind(address)
                && source.kind() != io::ErrorKind::AddrInUse
            {
                return Err(StartError::Listen { address, source }.to_string());
            }
        }
        Ok(())
    }

    /// The settings as lines `key=value`, for GET_NAMESRV_CONFIG (319). Like Apache, leaves out
    /// keys without a value. Also leaves out keys that Apache does not have, if they have their
    /// default value.
    pub fn to_text(&self) -> String {
        let defaults = Self::default();
        let default = |key: &str| defaults.value_of(key);
        self.entries()
            .filter(|(_, value)| !value.is_empty())
            .filter(|(key, value)| !OWN_KEYS.contains(key) || default(key).as_ref() != Some(value))
            .map(|(key, value)| format!("{key}={value}\n"))
            .collect()
    }
}

impl AddedKeys {
    /// The settings that differ from the defaults, as lines `key=value`.
    pub(crate) fn to_text(&self) -> String {
        let changed = self
            .entries()
            .filter(|(key, value)| Self::default().value_of(key).as_ref() != Some(value));
        changed.map(|(key, value)| format!("{key}={value}\n")).collect()
    }
}

/// Keys that UPDATE_NAMESRV_CONFIG (318) cannot change, with the remark of the refusal. For the
/// paths it is that of Apache 4.9.7, for the black list that of later versions.
const FIXED_KEYS: &[(&str, &str)] = &[
    ("configStorePath", "Can not update config path"),
    ("kvConfigPath", "Can not update config path"),
    ("controllerStorePath", "Can not update config path"),
    ("configBlackList", "Can not update config in black list."),
    ("rocketmqHome", "Can not update config in black list."),
    // Otherwise any client could lock out all others.
    ("writeAllowList", "writeAllowList can only be changed in the file of the name server"),
    ("trustedBalancers", "trustedBalancers can only be changed in the file of the name server"),
];

/// GET_NAMESRV_CONFIG.
pub fn get(server: &NameServer, _: &Arc<Connection>, request: &Frame) -> Reply {
    let is_asking = matches!(request.fields().get(ABILITIES), Ok(Some(_)));
    let fields = with_abilities(FieldList::default(), is_asking, &[REMEMBER_BROKERS]);
    let reply = Reply::with_body(text_of(&server.config.current(), &server.added.current()));
    if is_asking { reply.and_fields(fields) } else { reply }
}

fn text_of(config: &NamesrvConfig, added: &AddedKeys) -> String {
    config.to_text() + &added.to_text()
}

/// UPDATE_NAMESRV_CONFIG: applies all known keys, and saves them in `configStorePath`. Refuses
/// invalid values, which Apache ignores without an error.
pub fn update(server: &NameServer, connection: &Arc<Connection>, request: &Frame) -> Reply {
    let given = properties::parse(&String::from_utf8_lossy(request.body()));
    let listed = server.added.current().config_black_list.clone().unwrap_or_default();
    let listed = listed.split(';').map(|key| (key.trim(), "Can not update config in black list."));
    for (key, remark) in listed.chain(FIXED_KEYS.iter().map(|(key, remark)| (*key, *remark))) {
        if given.iter().any(|property| property.key == key) {
            return Reply::refuse(ResponseCode::NoPermission, remark);
        }
    }
    let refuse = |remark: String| Reply::refuse(ResponseCode::SystemError, remark);
    if let Some(setting) =
        apache::NAMESRV.unsupported(given.iter().map(|line| (&*line.key, &*line.value))).pop()
    {
        return refuse(setting.to_string());
    }
    let change = server.config.change(&given, NamesrvConfig::KEYS, NamesrvConfig::set);
    let (mut change, added) =
        match (change, server.added.change(&given, AddedKeys::KEYS, AddedKeys::set)) {
            (Ok(change), Ok(added)) => (change, added),
            (Err(error), _) | (_, Err(error)) => return refuse(error.to_string()),
        };
    change.include(&added);
    change.accept_unused(&given, &apache::NAMESRV);
    let at_start = change.keys.at_start.join(", ");
    if !at_start.is_empty()
        && let Err(problem) = change.next_start.check_start(&added.next_start)
    {
        return refuse(format!("the name server could not start with this: {problem}"));
    }
    let path = &change.next_start.config_store_path;
    let saved = match change.save(path) {
        // The first change creates the file, with the whole configuration.
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            text_file::replace(path, &text_of(&change.next_start, &added.next_start))
        }
        saved => saved,
    };
    if let Err(error) = saved {
        return refuse(format!("cannot write {}: {error}", path.display()));
    }
    let values = change.entries.iter().map(|(key, value)| format!("{key}={value}"));
    let (keys, values) = (&change.keys, Vec::from_iter(values).join(", "));
    tracing::info!(%keys, values, peer = %connection.peer(), "configuration changed");
    // The remark lists only the keys that a client cannot read back, so the usual answer has none, like Apache's.
    let shown = properties::parse(&text_of(&change.current, &added.current));
    let not_shown = |keys: &[String]| -> Vec<String> {
        keys.iter().filter(|key| properties::value(&shown, key).is_none()).cloned().collect()
    };
    let hidden = ChangedKeys {
        live: not_shown(&keys.live),
        at_start: keys.at_start.clone(),
        unused: not_shown(&keys.unused),
        ..ChangedKeys::default()
    }
    .to_string();
    change.apply();
    added.apply();
    // Cached routes may be outdated, because `orderMessageEnable` changes their content.
    server.routes.write().touch();
    let remark = (!hidden.is_empty()).then(|| hidden.into());
    Reply { remark, ..Reply::success() }
}

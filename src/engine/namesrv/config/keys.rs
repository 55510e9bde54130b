//! Defines the configuration keys of a name server.
//!
//! The table begins with the keys of `NamesrvConfig` and `NettyServerConfig` in Apache 4, with their
//! defaults and in their order (`config.md` 6.3, 6.6).

use std::path::PathBuf;

use super::{ControllerType, PortList, user_home};
use rmq_remoting::tls::TlsSettings;
use rmq_util::addresses::AddressList;
use rmq_util::config_keys;

/// The first key of the table that Apache 4 does not have.
const FIRST_OPTIONAL_KEY: &str = "bindAddress";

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
    "serverChannelMaxIdleTimeSeconds" server_channel_max_idle_time_seconds: i32 = 120, Seconds, Start, "A connection is closed after so long without traffic; 0 keeps it open.";
    "serverSocketSndBufSize" server_socket_snd_buf_size: i32 = 0, Bytes, Never, "Send buffer, 0 leaves it to the system (Apache only).";
    "serverSocketRcvBufSize" server_socket_rcv_buf_size: i32 = 0, Bytes, Never, "Receive buffer, 0 leaves it to the system (Apache only).";
    "writeBufferHighWaterMark" write_buffer_high_water_mark: i32 = 0, Bytes, Never, "Netty's water mark (Apache only).";
    "writeBufferLowWaterMark" write_buffer_low_water_mark: i32 = 0, Bytes, Never, "Netty's water mark (Apache only).";
    "serverSocketBacklog" server_socket_backlog: i32 = 1024, Count, Never, "Connections the system may queue (Apache only).";
    "serverPooledByteBufAllocatorEnable" server_pooled_byte_buf_allocator_enable: bool = true, None, Never, "Netty's allocator (Apache only).";
    "useEpollNativeSelector" use_epoll_native_selector: bool = false, None, Never, "Netty's selector (Apache only).";
    "bindAddress" bind_address: String = "::".to_owned(), None, Start, "Local address to listen on; `::` means all IPv4 and IPv6 addresses (rmq only).";
    "otherListenPorts" other_listen_ports: Option<PortList> = None, None, Start, "Further ports to listen on, separated by `;`. The key `advertise` of brokers can give their clients other addresses (rmq only).";
    "routesOnlyPorts" routes_only_ports: Option<PortList> = None, None, Start, "Ports of this name server that serve only routes, whatever the address of the client, separated by `;` (rmq only).";
    "monitorEnable" monitor_enable: bool = true, None, Live, "Serve /metrics on listenPort; /healthz and /readyz are always served (rmq only).";
    "consolePort" console_port: u16 = 0, None, Start, "Serve the web console on this port of 127.0.0.1, or on the next free one; 0 for no console (rmq only).";
    "writeAllowList" write_allow_list: Option<AddressList> = None, None, Start, "Addresses that may register brokers and change routes and settings (rmq only). Default: all that are no strangers.";
    "writeNeedsCertificate" write_needs_certificate: bool = false, None, Start, "Registrations and changes need a verified client certificate, or an address in writeAllowList (rmq only).";
    "trustedNetworks" trusted_networks: Option<AddressList> = None, None, Start, "Networks that are served like the private ones, separated by `;` (rmq only).";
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

impl NamesrvConfig {
    /// The settings as lines `key=value`, for GET_NAMESRV_CONFIG (319). Like Apache, leaves out keys without a value.
    pub fn to_text(&self) -> String {
        let usual = self.entries().take_while(|(key, _)| *key != FIRST_OPTIONAL_KEY);
        lines(usual) + &self.optional_keys_to_text()
    }

    /// Like [`NamesrvConfig::to_text`] for the keys that Apache 4 lacks, unless they have their defaults.
    pub fn optional_keys_to_text(&self) -> String {
        let defaults = Self::default();
        let optional = self.entries().skip_while(|(key, _)| *key != FIRST_OPTIONAL_KEY);
        lines(optional.filter(|(key, value)| defaults.value_of(key).as_ref() != Some(value)))
    }
}

fn lines(entries: impl Iterator<Item = (&'static str, String)>) -> String {
    entries
        .filter(|(_, value)| !value.is_empty())
        .map(|(key, value)| format!("{key}={value}\n"))
        .collect()
}

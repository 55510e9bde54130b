//! Creates the messages that a broker prints after its start: its addresses and where they come
//! from, its ports, and its memory.

use std::net::IpAddr;

use super::settings::Warning;
use super::settings::provenance::{Setting, Source};
use rmq_broker::config;
use rmq_broker::config::keys::BrokerConfig;
use rmq_util::addresses::listening::bindable;
use rmq_util::addresses::odd_address::OddAddress;
use rmq_util::platform;

/// Memory of an idle connection, in bytes (`benches/README.md`).
const BYTES_PER_CONNECTION: u64 = 6 << 10;
/// Number of connections for which the expected memory is printed.
const MANY_CONNECTIONS: u64 = 1000;

/// Returns the messages, one per line.
pub(super) fn lines(config: &BrokerConfig, settings: &[Setting]) -> Vec<String> {
    let mut lines = vec![format!(
        "address for clients: {} ({})",
        config.broker_address(),
        origin_of(settings, "brokerIP1")
    )];
    if !config.is_slave() {
        let line = format!(
            "address for slaves: {} ({})",
            config.ha_address(),
            origin_of(settings, "brokerIP2")
        );
        lines.push(line);
    }
    lines.extend(ports(config));
    if let Ok(ip) = config.bind_address.parse() {
        lines.push(format!("{}: bindAddress", listening(bindable(ip))));
    }
    lines.push(memory());
    lines
}

/// Warns if the broker gives clients an address that they cannot reach.
pub(super) fn warnings(config: &BrokerConfig) -> Vec<Warning> {
    let is_loopback = |address: &String| {
        let host = address.rsplit_once(':').map(|(host, _)| host);
        host.and_then(OddAddress::of) == Some(OddAddress::Loopback)
    };
    let name_servers = config.namesrv_addr.as_deref().unwrap_or_default();
    let is_local_cluster = config::addresses(name_servers).iter().all(is_loopback);

    let ip = &config.broker_ip1;
    match OddAddress::of(ip) {
        None => Vec::new(),
        // If all name servers are on this machine, the clients probably are too.
        Some(OddAddress::Loopback) if is_local_cluster => Vec::new(),
        Some(odd) => vec![Warning::Other(format!(
            "the address for clients is {ip}, {odd}; set brokerIP1 or --advertise to one that clients can reach"
        ))],
    }
}

/// Says which clients can reach a server that listens on `ip`.
pub fn listening(ip: IpAddr) -> String {
    match ip {
        _ if ip.is_unspecified() => format!("listening on all addresses of this machine ({ip})"),
        _ if ip.is_loopback() => format!("listening on {ip}, for this machine only"),
        _ => format!("listening on {ip}"),
    }
}

/// Describes the origin of an address.
fn origin_of(settings: &[Setting], key: &str) -> String {
    let setting = settings.iter().find(|setting| setting.key == key);
    let origin = setting.and_then(|setting| setting.origin.as_deref()).unwrap_or_default();
    match setting.map(|setting| setting.source) {
        Some(Source::File | Source::Environment) => format!("{key} in {origin}"),
        Some(Source::Option) => format!("{key} from {origin}"),
        _ => format!("{key} is not set; this is {origin}; this machine has {}", addresses()),
    }
}

/// Lists the addresses of this machine, such as `eth0 10.0.0.5, lo 127.0.0.1`.
fn addresses() -> String {
    let interfaces = platform::interfaces().into_iter().filter(|interface| interface.ip.is_ipv4());
    let listed =
        Vec::from_iter(interfaces.map(|interface| format!("{} {}", interface.name, interface.ip)));
    if listed.is_empty() { "none".to_owned() } else { listed.join(", ") }
}

/// Describes each port and the key from which it is derived (`remoting.md` 1.4).
fn ports(config: &BrokerConfig) -> Vec<String> {
    let port = config.listen_port;
    let mut lines = vec![
        format!("port {port} for clients: listenPort"),
        format!("port {} for clients with VIP channels: listenPort - 2", config.vip_port()),
    ];
    lines.extend(port_lines(config.grpc_server_port, config.remoting_listen_port));
    if let Some(address) = &config.group_address {
        let port = config.group_listen_port;
        lines.push(format!("port {port} for clients of {address}: groupListenPort"));
    }
    if !config.is_slave() {
        let key = if config.ha_listen_port == port + 1 { "listenPort + 1" } else { "haListenPort" };
        lines.push(format!("port {} for slaves: {key}", config.ha_listen_port));
    }
    lines
}

/// Describes the two ports of a proxy. Leaves out a port that is 0.
pub(crate) fn port_lines(grpc: u16, remoting: u16) -> Vec<String> {
    let ports = [
        (grpc, "gRPC clients: grpcServerPort"),
        (remoting, "clients of a proxy: remotingListenPort"),
    ];
    let open = ports.into_iter().filter(|(port, _)| *port != 0);
    open.map(|(port, what)| format!("port {port} for {what}")).collect()
}

fn memory() -> String {
    let limit = platform::memory_limit()
        .map_or_else(String::new, |limit| format!("; this container may use up to {}", mib(limit)));
    let usage = match platform::own_memory() {
        None => "memory:".to_owned(),
        Some(bytes) => {
            let with_many = bytes.saturating_add(MANY_CONNECTIONS * BYTES_PER_CONNECTION);
            format!(
                "memory: {} now, about {} with {MANY_CONNECTIONS} idle clients;",
                mib(bytes),
                mib(with_many)
            )
        }
    };
    format!("{usage} log, queues and index use the page cache, no heap is reserved{limit}")
}

fn mib(bytes: u64) -> String {
    format!("{} MiB", bytes.div_ceil(1 << 20))
}

#[cfg(test)]
mod tests {
    use super::warnings;
    use rmq_broker::config::keys::BrokerConfig;

    #[test]
    fn addresses_that_others_cannot_use_are_warned_of() {
        let warned = |ip: &str, namesrv: &str| {
            let mut config = BrokerConfig::default();
            assert_eq!(config.set("brokerIP1", ip), Ok(()));
            assert_eq!(config.set("namesrvAddr", namesrv), Ok(()));
            !warnings(&config).is_empty()
        };
        assert!(!warned("10.0.0.5", "10.0.1.1:9876"));
        assert!(warned("127.0.0.1", "10.0.1.1:9876"));
        assert!(warned("127.0.0.1", "localhost:9876;10.0.1.1:9876"));
        assert!(!warned("127.0.0.1", "localhost:9876;127.0.0.1:9877"));
        assert!(warned("172.17.0.2", "localhost:9876"));
    }
}

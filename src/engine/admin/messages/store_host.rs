//! Finds the broker that has stored a message, by the IP address in the message.

use std::net::{IpAddr, SocketAddr};

use crate::servers::BrokerAt;
use rmq_protocol::names::BrokerName;

/// Returns `brokers`, and a copy for each IP address of their host names, for [`broker_at`].
pub async fn resolved(brokers: &[BrokerAt]) -> Vec<BrokerAt> {
    let mut all = brokers.to_vec();
    for broker in brokers.iter().filter(|broker| broker.address.parse::<SocketAddr>().is_err()) {
        let addresses = tokio::net::lookup_host(&broker.address).await.into_iter().flatten();
        all.extend(addresses.map(|at| BrokerAt { address: at.to_string(), ..broker.clone() }));
    }
    all
}

/// Whether `address`, with which a broker has registered, is `host` in some spelling. Java writes
/// IPv6 addresses in full and without brackets.
pub(super) fn is_same(address: &str, host: SocketAddr) -> bool {
    let Some((ip, port)) = address.rsplit_once(':') else { return false };
    let ip = ip.trim_matches(['[', ']']).split('%').next().unwrap_or_default().parse::<IpAddr>();
    port.parse() == Ok(host.port())
        && ip.is_ok_and(|ip| ip.to_canonical() == host.ip().to_canonical())
}

/// The name of the broker that writes `host` into its messages, if its address shows that or there
/// is no other name.
pub fn broker_at(brokers: &[BrokerAt], host: SocketAddr) -> Option<&BrokerName> {
    let only = || brokers.first().filter(|first| brokers.iter().all(|b| b.name == first.name));
    brokers.iter().find(|broker| is_same(&broker.address, host)).or_else(only).map(|b| &b.name)
}

#[cfg(test)]
mod tests {
    use super::is_same;

    #[test]
    fn every_spelling_of_an_address_is_the_same() {
        let host = "[fd00::a]:10911".parse().unwrap();
        for address in ["[fd00::a]:10911", "FD00::A:10911", "[fd00:0:0:0:0:0:0:a%eth0]:10911"] {
            assert!(is_same(address, host), "{address}");
        }
        assert!(!is_same("[fd00::a]:10921", host) && !is_same("[fd00::b]:10911", host));
        assert!(is_same("::ffff:10.0.0.1:1", "10.0.0.1:1".parse().unwrap()));
    }
}

//! Opens TCP connections, directly or through a SOCKS5 proxy.

pub mod other_protocol;
pub mod socks;

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::net::TcpStream;

use self::socks::{SocksError, SocksProxy};
use rmq_util::addresses::Network;
use rmq_util::addresses::connecting::connect;

/// A proxy, and the servers that are reached through it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProxyRule {
    /// `None` matches every server, including those with a host name.
    pub network: Option<Network>,
    pub proxy: SocksProxy,
}

/// The result of the last attempt to connect to an address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Attempt {
    Connected,
    /// Also an attempt that is still running, or that a timeout has cancelled.
    Failed,
    FailedAtProxy(SocksError),
}

/// Decides how a client reaches each server. The default connects directly.
#[derive(Clone, Debug, Default)]
pub struct Dialer {
    /// The first rule that matches applies.
    rules: Arc<[ProxyRule]>,
    /// Shared by all clones. `None` records nothing.
    attempts: Option<Arc<Mutex<BTreeMap<String, Attempt>>>>,
}

impl Dialer {
    /// A dialer that reaches every server through `proxy`, which also resolves the host names.
    pub fn through(proxy: SocksProxy) -> Self {
        Self { rules: Arc::new([ProxyRule { network: None, proxy }]), attempts: None }
    }

    /// A dialer that follows `rules`, and records its attempts for [`Dialer::attempts`].
    #[doc(hidden)]
    pub fn new(rules: Vec<ProxyRule>) -> Self {
        Self { rules: rules.into(), attempts: Some(Arc::default()) }
    }

    /// The proxy for `address` (`host:port`); `None` for a direct connection.
    #[doc(hidden)]
    pub fn proxy_for(&self, address: &str) -> Option<&SocksProxy> {
        let ip = split_address(address).and_then(|(host, _)| host.parse::<IpAddr>().ok());
        let matches = |rule: &&ProxyRule| match rule.network {
            Some(network) => ip.is_some_and(|ip| network.contains(ip)),
            None => true,
        };
        self.rules.iter().find(matches).map(|rule| &rule.proxy)
    }

    /// Connects to `address`. The caller enforces `timeout`, see [`connect`].
    ///
    /// # Errors
    /// If a proxy applies, the error contains a [`SocksError`].
    #[doc(hidden)]
    pub async fn connect(&self, address: &str, timeout: Duration) -> io::Result<TcpStream> {
        self.record(address, Attempt::Failed);
        let stream = match self.proxy_for(address) {
            None => connect(address, timeout).await?,
            Some(proxy) => {
                let result = Box::pin(proxy.connect(address, timeout)).await;
                result.inspect_err(|error| {
                    self.record(address, Attempt::FailedAtProxy(error.clone()));
                })?
            }
        };
        self.record(address, Attempt::Connected);
        Ok(stream)
    }

    /// The IP addresses of `address`, as far as this machine can know them. A name behind a proxy is not
    /// looked up, because it can mean another machine here.
    #[doc(hidden)]
    pub async fn resolve(&self, address: &str) -> Vec<SocketAddr> {
        let is_localhost = split_address(address).is_some_and(|(host, _)| host == "localhost");
        if self.proxy_for(address).is_some() && !is_localhost {
            return Vec::from_iter(address.parse().ok());
        }
        tokio::net::lookup_host(address).await.into_iter().flatten().collect()
    }

    /// The last attempt for each address.
    #[doc(hidden)]
    pub fn attempts(&self) -> BTreeMap<String, Attempt> {
        self.attempts.as_ref().map(|attempts| attempts.lock().clone()).unwrap_or_default()
    }

    fn record(&self, address: &str, attempt: Attempt) {
        if let Some(attempts) = &self.attempts {
            attempts.lock().insert(address.to_owned(), attempt);
        }
    }
}

/// Splits `host:port`. The host has no brackets: Java writes IPv6 addresses without them.
fn split_address(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    Some((host.trim_matches(['[', ']']), port.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::{Dialer, Network, ProxyRule};

    #[test]
    fn the_first_matching_rule_chooses_the_proxy() {
        let rule = |network: Option<&str>, proxy: &str| ProxyRule {
            network: network.map(|network| Network::parse(network).unwrap()),
            proxy: proxy.parse().unwrap(),
        };
        let inner = rule(Some("10.0.0.0/8"), "inner:1");
        let proxy_for = |dialer: &Dialer, address| dialer.proxy_for(address).map(|p| p.to_string());

        let only_inner = Dialer::new(vec![inner.clone()]);
        assert_eq!(proxy_for(&only_inner, "10.1.2.3:9876").as_deref(), Some("inner:1"));
        assert_eq!(proxy_for(&only_inner, "11.1.2.3:9876"), None);
        assert_eq!(proxy_for(&only_inner, "namesrv:9876"), None);

        let both = Dialer::new(vec![inner, rule(None, "other:2")]);
        assert_eq!(proxy_for(&both, "10.1.2.3:9876").as_deref(), Some("inner:1"));
        assert_eq!(proxy_for(&both, "namesrv:9876").as_deref(), Some("other:2"));
    }
}

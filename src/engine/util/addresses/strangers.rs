//! Tells the addresses that a server knows from those of strangers.
//!
//! A server knows the networks that the internet cannot reach, its own address, and the addresses that its
//! settings name. A server without access control serves nobody else.

use std::net::IpAddr;

use super::{AddressList, Ends};

/// Whether `address` is in a network that the internet does not route.
pub fn is_private(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(address) => {
            // Carriers, VPNs and Kubernetes use 100.64/10, 198.18/15 and 240/4 as private networks.
            let is_reserved = matches!(
                address.octets(),
                [100, 64..=127, ..] | [198, 18..=19, ..] | [240..=255, ..]
            );
            address.is_loopback() || address.is_private() || address.is_link_local() || is_reserved
        }
        IpAddr::V6(address) => {
            address.is_loopback() || address.is_unique_local() || address.is_unicast_link_local()
        }
    }
}

/// Whether the client of a connection is known whatever the settings say.
pub fn is_near(Ends { peer, local }: Ends) -> bool {
    is_private(peer.ip()) || peer.ip().to_canonical() == local.ip().to_canonical()
}

/// Explains why a server refuses the stranger at `address`, and how its operator can change that.
pub fn refusal(address: IpAddr) -> String {
    format!(
        "{address} is outside the private networks, and has no account or certificate that this port \
         checks. Use access control (accounts at brokers, client certificates at name servers), or \
         restart the server with trustedNetworks={address}"
    )
}

/// The addresses that the settings of a server name.
#[derive(Clone, Debug, Default)]
pub struct NamedAddresses {
    lists: Vec<AddressList>,
    addresses: Vec<IpAddr>,
    host_names: Vec<String>,
}

impl NamedAddresses {
    pub fn add_lists<'a>(&mut self, lists: impl IntoIterator<Item = &'a Option<AddressList>>) {
        self.lists.extend(lists.into_iter().flatten().cloned());
    }

    /// Adds servers, each written as `HOST` or `HOST:PORT`.
    pub fn add_servers(&mut self, servers: impl IntoIterator<Item = impl AsRef<str>>) {
        for server in servers {
            let server = server.as_ref().trim();
            let address = |host: &str| host.trim_matches(['[', ']']).parse::<IpAddr>().ok();
            let host = server.rsplit_once(':').map_or(server, |(host, _)| host);
            match address(server).or_else(|| address(host)) {
                Some(address) => self.addresses.push(address.to_canonical()),
                None if host.is_empty() => {}
                None => self.host_names.push(host.to_owned()),
            }
        }
    }

    /// Whether a list or a server has `address`. Looks up no host names.
    pub fn contains(&self, address: IpAddr) -> bool {
        self.addresses.contains(&address.to_canonical())
            || self.lists.iter().any(|list| list.contains(address))
    }

    /// The servers that are not written as addresses.
    pub fn host_names(&self) -> &[String] {
        &self.host_names
    }
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use super::{AddressList, NamedAddresses, is_private};

    fn address(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    #[test]
    fn private_networks_end_at_their_borders() {
        let private = "127.9.9.9 10.0.0.1 172.16.0.0 172.31.255.255 192.168.0.1 100.64.0.0 100.127.255.255 \
            198.18.0.0 198.19.255.255 240.0.0.1 169.254.1.1 ::1 fc00::1 fdff::1 fe80::1 ::ffff:10.0.0.1";
        let public = "0.0.0.0 11.0.0.1 172.15.255.255 172.32.0.0 100.63.255.255 100.128.0.0 198.17.255.255 \
            198.20.0.0 203.0.113.7 239.255.255.255 :: 2001:db8::1 fec0::1 ::ffff:203.0.113.7";
        for text in private.split(' ') {
            assert!(is_private(address(text)), "{text}");
        }
        for text in public.split(' ') {
            assert!(!is_private(address(text)), "{text}");
        }
    }

    #[test]
    fn settings_name_lists_addresses_and_hosts() {
        let mut named = NamedAddresses::default();
        named.add_lists([&None, &AddressList::parse("203.0.113.0/28").ok()]);
        named.add_servers([
            "192.0.2.1",
            "192.0.2.2:9876",
            "[2001:db8::1]:1",
            "2001:db8::2",
            "a:1",
            "",
        ]);
        for text in ["203.0.113.7", "192.0.2.1", "::ffff:192.0.2.2", "2001:db8::1", "2001:db8::2"] {
            assert!(named.contains(address(text)), "{text}");
        }
        assert!(!named.contains(address("203.0.113.16")));
        assert_eq!(named.host_names(), ["a"]);
    }
}

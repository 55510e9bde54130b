//! The addresses of a broker for its callers. Behind a container's port or a load balancer, clients need
//! another address than clients in the same network.
//!
//! A broker registers its rules with the name servers, which apply them to each response. Apache's name
//! servers ignore them and give everybody the [default address](Advertised::default_address).

use std::net::SocketAddr;

use super::{Addresses, Ends, Network};
use crate::config_keys::ConfigValue;

/// Maximum length of the rules in bytes. A broker sends them with each registration.
const MAX_LEN: usize = 2048;

/// Rules such as `10.0.0.0/8=10.0.0.5:10911;:9877=broker.example.com:30911`. The first one that
/// matches the caller determines the address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Advertised {
    text: String,
    rules: Vec<Rule>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Rule {
    /// The rule as it was written.
    text: String,
    callers: Callers,
    /// `None` for the address at which the caller has reached the name server, written as `*`.
    host: Option<String>,
    port: u16,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Callers {
    All,
    Network(Network),
    Addresses(Addresses),
    /// Callers of this port of the name server.
    Port(u16),
}

impl Rule {
    fn parse(text: &str) -> Option<Self> {
        let (callers, address) = match text.split_once('=') {
            None => (Callers::All, text),
            Some((callers, address)) => (Callers::parse(callers.trim())?, address.trim()),
        };
        let (host, port) = address.rsplit_once(':')?;
        if host.is_empty() || host.contains(char::is_whitespace) {
            return None;
        }
        let port = port.parse().ok().filter(|port| *port > 0)?;
        let host = (host != "*").then(|| host.to_owned());
        Some(Self { text: text.to_owned(), callers, host, port })
    }

    /// The address; `None` if it depends on the caller.
    fn address(&self) -> Option<String> {
        self.host.as_ref().map(|host| format!("{host}:{}", self.port))
    }
}

impl Callers {
    fn parse(text: &str) -> Option<Self> {
        if let Some(port) = text.strip_prefix(':') {
            return port.parse().ok().map(Self::Port);
        }
        if text.contains('/') {
            return Network::parse(text).map(Self::Network);
        }
        Addresses::parse(text).ok().filter(|all| *all != Addresses::None).map(Self::Addresses)
    }

    fn contain(&self, caller: &Ends) -> bool {
        let from = || caller.peer.ip().to_canonical();
        match self {
            Self::All => true,
            Self::Network(network) => network.contains(from()),
            Self::Addresses(addresses) => addresses.contains(from()),
            Self::Port(port) => caller.local.port() == *port,
        }
    }
}

impl Advertised {
    /// The addresses of the broker in all rules.
    pub fn addresses(&self) -> impl Iterator<Item = String> {
        self.rules.iter().filter_map(Rule::address)
    }

    /// The address for a client that has the connection `caller` to a name server. `None` if no rule matches:
    /// then the registered address applies.
    pub fn address_for(&self, caller: &Ends) -> Option<String> {
        let rule = self.rules.iter().find(|rule| rule.callers.contain(caller))?;
        let reached = || SocketAddr::new(caller.local.ip().to_canonical(), rule.port).to_string();
        Some(rule.address().unwrap_or_else(reached))
    }

    /// The address for unknown callers: the address in the first rule that matches all callers.
    pub fn default_address(&self) -> Option<String> {
        self.rules.iter().find(|rule| rule.callers == Callers::All)?.address()
    }

    /// The first rule that gives callers `address`, as it was written.
    pub fn rule_for(&self, address: &str) -> Option<&str> {
        let (host, port) = address.rsplit_once(':')?;
        let gives = |rule: &&Rule| {
            rule.port.to_string() == port && rule.host.as_deref().is_none_or(|given| given == host)
        };
        self.rules.iter().find(gives).map(|rule| rule.text.as_str())
    }

    /// The rules as they were written.
    pub fn as_str(&self) -> &str {
        &self.text
    }
}

impl ConfigValue for Advertised {
    const EXPECTED: &'static str =
        "HOST:PORT, NETWORK=HOST:PORT or :PORT=HOST:PORT, separated by `;`";
    // With the default instead, clients would get an address that they cannot reach.
    const STRICT: bool = true;

    fn parse(text: &str) -> Option<Self> {
        let parts = text.split(';').map(str::trim).filter(|part| !part.is_empty());
        let rules = parts.map(Rule::parse).collect::<Option<Vec<_>>>()?;
        if text.len() > MAX_LEN || rules.is_empty() {
            return None;
        }
        Some(Self { text: text.to_owned(), rules })
    }

    fn text(&self) -> Option<String> {
        Some(self.text.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::{Advertised, ConfigValue, Ends};

    #[test]
    fn the_first_rule_that_matches_the_caller_counts() {
        let rules = "10.0.0.0/8=10.0.0.5:10911; 192.168.1.*=h:1 ;:9877=b.example.com:30911;*:9876";
        let rules = Advertised::parse(rules).unwrap();
        for (from, to, expected) in [
            ("10.9.9.9:1", "10.0.0.1:9876", "10.0.0.5:10911"),
            ("[::ffff:10.9.9.9]:1", "10.0.0.1:9877", "10.0.0.5:10911"),
            ("192.168.1.7:1", "10.0.0.1:9877", "h:1"),
            ("11.0.0.1:1", "10.0.0.1:9877", "b.example.com:30911"),
            ("127.0.0.1:1", "[::ffff:127.0.0.1]:9870", "127.0.0.1:9876"),
            ("[::1]:1", "[::1]:9870", "[::1]:9876"),
        ] {
            let caller = Ends { peer: from.parse().unwrap(), local: to.parse().unwrap() };
            assert_eq!(rules.address_for(&caller).as_deref(), Some(expected), "{from} {to}");
        }
        assert_eq!(rules.default_address(), None);
        assert_eq!(rules.rule_for("h:1"), Some("192.168.1.*=h:1"));
        assert_eq!(rules.rule_for("127.0.0.1:9876"), Some("*:9876"));
        assert_eq!(rules.rule_for("127.0.0.1:10911"), None);
        let rules = Advertised::parse("10.0.0.1=a:1;b:2;c:3").unwrap();
        assert_eq!(rules.default_address().as_deref(), Some("b:2"));
    }

    #[test]
    fn invalid_rules_are_rejected() {
        let long = "a:1;".repeat(600);
        for text in
            ["", ";", "a", "a:0", ":1", "a:x", "10.0.0.0/33=a:1", "x=a:1", ":x=a:1", "=a:1", &long]
        {
            assert_eq!(Advertised::parse(text), None, "{text}");
        }
    }
}

//! Matches IP addresses against patterns and lists of patterns, as in Apache's white lists
//! (`RemoteAddressStrategyFactory`). Networks in CIDR notation are a type of their own, because Apache's
//! lists cannot contain them.

pub mod advertised;
pub mod connecting;
pub mod listening;
pub mod odd_address;
pub mod strangers;

use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::ops::RangeInclusive;

use ipnet::IpNet;

/// The addresses of a connection.
#[derive(Clone, Copy, Debug)]
pub struct Ends {
    /// Address of the client.
    pub peer: SocketAddr,
    /// Address of the server.
    pub local: SocketAddr,
}

/// A pattern of IP addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Addresses {
    /// Matches no address.
    None,
    /// Matches all addresses.
    All,
    /// Matches the addresses in the list.
    Listed(Vec<IpAddr>),
    /// Matches IPv4 addresses that start with `head`, followed by an octet in `range`.
    V4 {
        /// The first octets.
        head: Vec<u8>,
        /// Values of the next octet.
        range: RangeInclusive<u8>,
    },
    /// Matches IPv6 addresses that start with `head`, followed by a segment in `range`.
    V6 {
        /// The first segments.
        head: Vec<u16>,
        /// Values of the next segment.
        range: RangeInclusive<u16>,
    },
}

impl Addresses {
    /// Parses an address, a list `a,b`, alternatives `10.0.0.{1,2}`, or a range such as
    /// `10.0.0.5-20` or `10.0.*.*`. A blank text matches no address, `*` matches all. The error
    /// contains the invalid text.
    pub fn parse(text: &str) -> Result<Self, String> {
        let wrong = || format!("invalid address, list or range `{text}`");
        if text.trim().is_empty() {
            return Ok(Self::None);
        }
        if matches!(text, "*" | "*.*.*.*" | "*:*:*:*:*:*:*:*") {
            return Ok(Self::All);
        }

        if let Some(inner) = text.strip_suffix('}') {
            let (head, last) = inner.split_once('{').ok_or_else(wrong)?;
            let ends = last.trim_end_matches(',').split(',');
            let addresses = ends.map(|end| address(&format!("{head}{}", end.trim())));
            return addresses.collect::<Option<_>>().map(Self::Listed).ok_or_else(wrong);
        }
        if text.contains(',') {
            let addresses = text.split(',').filter(|part| !part.is_empty()).map(address);
            return addresses.collect::<Option<_>>().map(Self::Listed).ok_or_else(wrong);
        }

        if !text.contains(['*', '-']) {
            return address(text).map(|one| Self::Listed(vec![one])).ok_or_else(wrong);
        }
        let range = if text.contains(':') { range_v6(text) } else { range_v4(text) };
        range.ok_or_else(wrong)
    }

    /// Whether the pattern matches `address`.
    pub fn contains(&self, address: IpAddr) -> bool {
        match (self, address.to_canonical()) {
            (Self::None, _) => false,
            (Self::All, _) => true,
            (Self::Listed(list), address) => list.contains(&address),
            (Self::V4 { head, range }, IpAddr::V4(address)) => {
                has_head_and_range(&address.octets(), head, range)
            }
            (Self::V6 { head, range }, IpAddr::V6(address)) => {
                has_head_and_range(&address.segments(), head, range)
            }
            (Self::V4 { .. } | Self::V6 { .. }, _) => false,
        }
    }
}

/// A network such as `10.0.0.0/8`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Network(IpNet);

impl Network {
    /// Parses an address and a number of bits.
    pub fn parse(text: &str) -> Option<Self> {
        // The parser of `ipnet` would accept `010.0.0.0/8`, which other programs read as octal.
        let (first, bits) = text.split_once('/')?;
        IpNet::new(first.parse().ok()?, bits.parse().ok()?).ok().map(Self)
    }

    /// Parses `near:ADDRESS`: the network of the size that clusters usually give their pods, around `ADDRESS`.
    fn parse_near(text: &str) -> Option<Self> {
        let address: IpAddr = text.strip_prefix("near:")?.parse().ok()?;
        IpNet::new(address, if address.is_ipv4() { 16 } else { 56 }).ok().map(Self)
    }

    /// Whether `address` belongs to the network.
    pub fn contains(&self, address: IpAddr) -> bool {
        self.0.contains(&address)
    }
}

impl From<IpAddr> for Network {
    fn from(address: IpAddr) -> Self {
        Self(address.to_canonical().into())
    }
}

/// A list of patterns and networks, separated by `;`, as the value of a configuration key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddressList {
    /// The list as it was written.
    text: String,
    patterns: Vec<Addresses>,
    networks: Vec<Network>,
}

impl AddressList {
    /// Parses a list such as `10.0.0.5;10.0.1.*;10.2.0.0/16`. The error contains the invalid pattern.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut list = Self { text: text.to_owned(), patterns: Vec::new(), networks: Vec::new() };
        for part in text.split(';').map(str::trim) {
            match Network::parse(part).or_else(|| Network::parse_near(part)) {
                Some(network) => list.networks.push(network),
                None => list.patterns.push(Addresses::parse(part)?),
            }
        }
        Ok(list)
    }

    /// Whether one of the patterns or networks matches `address`.
    pub fn contains(&self, address: IpAddr) -> bool {
        self.patterns.iter().any(|pattern| pattern.contains(address))
            || self.networks.iter().any(|network| network.contains(address.to_canonical()))
    }

    /// The list as it was written.
    pub fn as_str(&self) -> &str {
        &self.text
    }
}

fn has_head_and_range<N: PartialOrd>(parts: &[N], head: &[N], range: &RangeInclusive<N>) -> bool {
    parts.starts_with(head) && parts.get(head.len()).is_some_and(|part| range.contains(part))
}

fn address(text: &str) -> Option<IpAddr> {
    text.trim().parse::<IpAddr>().ok().map(|address| address.to_canonical())
}

/// Parses an IPv4 range. Everything after the first `*` or range is ignored, as in Apache.
fn range_v4(text: &str) -> Option<Addresses> {
    let parts: Vec<&str> = text.split('.').map(str::trim).collect();
    if parts.len() != 4 {
        return None;
    }

    let at = parts.iter().position(|part| part.contains(['*', '-'])).filter(|at| *at > 0)?;
    let head: Option<Vec<u8>> = parts.iter().take(at).map(|part| part.parse::<u8>().ok()).collect();
    let range = match parts.get(at)?.split_once('-') {
        None if parts.get(at) == Some(&"*") => 0..=u8::MAX,
        None => return None,
        Some((low, high)) => low.parse().ok()?..=high.parse().ok()?,
    };
    if range.is_empty() {
        return None;
    }
    Some(Addresses::V4 { head: head?, range })
}

/// Parses an IPv6 range: `head:5-9`, `head:*` or `head:5-9:*`. The head can contain `::`.
fn range_v6(text: &str) -> Option<Addresses> {
    let (mut rest, mut last) = text.rsplit_once(':')?;
    // The number of segments before the range, of the 8 segments of an address.
    let mut head_len = 7;
    if last == "*" && rest.contains('-') {
        (rest, last) = rest.rsplit_once(':')?;
        head_len = 6;
    } else if last == "*" && !rest.contains("::") && !rest.ends_with(':') {
        head_len = rest.split(':').count().min(head_len);
    }

    let range = match last.split_once('-') {
        None if last == "*" => 0..=u16::MAX,
        None => return None,
        Some((low, high)) => {
            u16::from_str_radix(low, 16).ok()?..=u16::from_str_radix(high, 16).ok()?
        }
    };

    // With zeros at the end, the head can be parsed as an address.
    let zeros = ":0".repeat(8 - head_len);
    let head = format!("{rest}{zeros}").parse::<Ipv6Addr>().ok()?.segments();
    if range.is_empty() {
        return None;
    }
    Some(Addresses::V6 { head: head[..head_len].to_vec(), range })
}

#[cfg(test)]
mod tests {
    use super::{AddressList, Addresses};

    #[test]
    fn patterns_select_what_apaches_select() {
        // Pattern, address that matches, address that does not.
        for (pattern, inside, outside) in [
            ("192.168.0.1", "192.168.0.1", "192.168.0.2"),
            ("192.168.0.1", "::ffff:192.168.0.1", "::1"),
            ("192.168.0.1,192.168.0.2", "192.168.0.2", "192.168.0.3"),
            ("192.168.0.{1,2}", "192.168.0.2", "192.168.0.12"),
            ("192.168.0.{1,2,}", "192.168.0.2", "192.168.0.3"),
            ("1050:0:0:0:*", "1050::5:600:300c:326b", "1050:0:0:1::"),
            ("192.168.0.*", "192.168.0.255", "192.168.1.0"),
            ("192.168.*.*", "192.168.7.9", "192.169.7.9"),
            ("192.168.1-3.*", "192.168.3.9", "192.168.4.9"),
            ("192.168.0.10-20", "192.168.0.20", "192.168.0.21"),
            ("192.*.*.*", "192.1.2.3", "193.1.2.3"),
            ("5::7:6:1-200:*", "5::7:6:100:9", "5::7:6:201:9"),
            ("1050:0:0:0:5:600:300c:1-20", "1050::5:600:300c:20", "1050::5:600:300c:21"),
            ("1050::5:600:300c:*", "1050::5:600:300c:ffff", "1050::5:600:300d:1"),
            ("1050::5:600:300c:{3,4}", "1050:0:0:0:5:600:300C:4", "1050::5:600:300c:5"),
            ("1050::5:600:300c:326b", "1050:0:0:0:5:600:300c:326B", "1050::1"),
        ] {
            let parsed = Addresses::parse(pattern).expect(pattern);
            let address = |text: &str| text.parse().expect("an address");
            assert!(parsed.contains(address(inside)), "{pattern} {inside}");
            assert!(!parsed.contains(address(outside)), "{pattern} {outside}");
        }
        for all in ["*", "*.*.*.*", "*:*:*:*:*:*:*:*"] {
            assert_eq!(Addresses::parse(all), Ok(Addresses::All));
        }
        assert_eq!(Addresses::parse(" "), Ok(Addresses::None));
        for wrong in [
            "192.168.0",
            "192.168.0.256",
            "192.168.0.{1,x}",
            "192.168.0.20-10",
            "192.168.0.-1",
            "*.168.0.1",
            "a",
            "192.168.0.1-300",
            "192.168.*",
            "5::7:6:*:1",
            "x:*",
            "{1}",
            "::{g}",
        ] {
            assert!(Addresses::parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_list_holds_several_patterns() {
        let list =
            AddressList::parse("10.0.0.1; 10.0.1.*;10.0.2.{1,2};::1;10.4.0.0/16").expect("a list");
        let contains = |text: &str| list.contains(text.parse().expect("an address"));
        assert!(
            ["10.0.0.1", "10.0.1.9", "10.0.2.2", "::1", "::ffff:10.4.9.9"]
                .into_iter()
                .all(contains)
        );
        assert!(!["10.0.0.2", "10.0.2.3", "::2"].into_iter().any(contains));
        assert!(AddressList::parse("10.0.0.1;here").is_err());
        assert!(AddressList::parse("10.0.0.0/33").is_err());
        for (near, inside, outside) in [
            ("near:203.0.113.7", "203.0.9.9", "203.1.0.0"),
            ("near:2001:db8:0:101::7", "2001:db8:0:1ff::1", "2001:db8:0:200::1"),
        ] {
            let list = AddressList::parse(near).expect("a list");
            let contains = |text: &str| list.contains(text.parse().expect("an address"));
            assert!(contains(inside) && !contains(outside), "{near}");
        }
        assert!(!AddressList::parse(";").expect("a list").contains([10, 0, 0, 1].into()));
    }
}

//! Rewrites the values in a configuration file that Apache accepts in more forms than rmq's parsers do.
//!
//! A value that the parser of its key accepts stays as it is. Options and changes at run time keep the
//! strict forms, because an error helps a user who is present.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};

use super::{Given, Origin, Warning};
use crate::proxy::keys::ProxyConfig;
use rmq_broker::config::HourList;
use rmq_broker::config::keys::BrokerConfig;
use rmq_namesrv::config::keys::NamesrvConfig;
use rmq_util::config_keys::{ConfigValue, protection};
use rmq_util::monitor::ConfiguredLabels;
use rmq_util::text::escaping::one_line;

/// The name of [`SLAVE_LAG`] in Apache 5.
const SLAVE_LAG_IN_5: &str = "haMaxGapNotInSync";
const SLAVE_LAG: &str = "haSlaveFallbehindMax";
/// Apache ignores a shorter `haMasterAddress`, such as `null`.
const SHORTEST_ADDRESS: usize = 6;

/// A value in the form that rmq's parser accepts.
enum Rewritten {
    /// Nothing of the original is lost.
    Equal(String),
    /// Apache ignores a part of the original, which its author may not know.
    Reduced(String),
}

/// Rewrites the settings that come from files. Returns a warning for each value of which a part is ignored.
pub(crate) fn rewrite(settings: &mut [Given]) -> Vec<Warning> {
    let has_old_name = settings.iter().any(|given| given.key == SLAVE_LAG);
    let mut warnings = Vec::new();
    for Given { key, value, origin } in settings {
        if !matches!(origin, Origin::File { .. }) {
            continue;
        }
        if key == SLAVE_LAG_IN_5 && !has_old_name {
            SLAVE_LAG.clone_into(key);
        }

        match rewritten(key, value.trim()) {
            Some(Rewritten::Equal(new)) => *value = new,
            Some(Rewritten::Reduced(new)) => {
                let text = format!("`{key}={value}` ({origin}) counts as `{new}`, as in Apache");
                warnings.push(Warning::Other(one_line(&text).into_owned()));
                *value = new;
            }
            None => {}
        }
    }
    warnings
}

/// The value of `key` in the form that rmq accepts; `None` if the value stays as it is.
fn rewritten(key: &str, value: &str) -> Option<Rewritten> {
    match key {
        "deleteWhen" => hours(value),
        "metricsLabel" => labels(value),
        // Apache also accepts the number of an exporter type.
        "metricsExporterType" => match value {
            "" | "0" => Some(Rewritten::Equal("DISABLE".to_owned())),
            "2" => Some(Rewritten::Equal("PROM".to_owned())),
            _ => None,
        },
        "bindAddress" | "metricsPromExporterHost" => resolved(value).map(Rewritten::Equal),
        "haMasterAddress"
            if (1..SHORTEST_ADDRESS).contains(&value.len()) && !value.contains(':') =>
        {
            Some(Rewritten::Reduced(String::new()))
        }
        "dLegerSelfId" | "preferredLeaderId" | "dLegerPeers" => {
            members(value).map(Rewritten::Equal)
        }
        // Apache reads every text except `true` as false. A text such as `yes` keeps the default here.
        _ if is_switch(key) && bool::parse(value).is_none() && !protection::may_be_on(value) => {
            Some(Rewritten::Reduced("false".to_owned()))
        }
        _ => None,
    }
}

/// Whether `key` takes `true` or `false`.
pub(crate) fn is_switch(key: &str) -> bool {
    let known = BrokerConfig::key(key).or(NamesrvConfig::key(key)).or(ProxyConfig::key(key));
    // rmq has added a third value to this switch.
    key == "cleanFileForciblyEnable"
        || known.is_some_and(|known| known.expected == bool::EXPECTED && !known.strict)
}

/// Rewrites a list of hours. Apache ignores a final `;`, and an hour such as 24 never matches.
fn hours(value: &str) -> Option<Rewritten> {
    if HourList::parse(value).is_some() {
        return None;
    }
    let parts = value.trim_end_matches(';').split(';');
    let numbers: Vec<i32> = parts.map(|part| part.trim().parse().ok()).collect::<Option<_>>()?;
    let valid = HourList(
        numbers
            .iter()
            .filter_map(|hour| u8::try_from(*hour).ok())
            .filter(|hour| *hour < 24)
            .collect(),
    );

    if valid.0.len() == numbers.len() {
        valid.text().map(Rewritten::Equal)
    } else {
        valid.text().map(Rewritten::Reduced)
    }
}

/// Rewrites a list of labels. Apache skips invalid labels, and uses the last label with each name.
fn labels(value: &str) -> Option<Rewritten> {
    if value.is_empty() || ConfiguredLabels::parse(value).is_some() {
        return None;
    }

    let parts = Vec::from_iter(value.split(',').filter(|part| !part.trim().is_empty()));
    let mut valid: Vec<(String, String)> = Vec::new();
    for ConfiguredLabels(label) in parts.iter().filter_map(|part| ConfiguredLabels::parse(part)) {
        valid.retain(|(earlier, _)| label.iter().all(|(name, _)| name != earlier));
        valid.extend(label);
    }

    match valid.len() {
        0 => None,
        count if count == parts.len() => ConfiguredLabels(valid).text().map(Rewritten::Equal),
        _ => ConfiguredLabels(valid).text().map(Rewritten::Reduced),
    }
}

/// The address of a host name. Like Java, prefers IPv4.
fn resolved(host: &str) -> Option<String> {
    let is_name = host.starts_with(|c: char| c.is_ascii_alphabetic())
        && host.chars().all(|c| c.is_ascii_alphanumeric() || ".-_".contains(c));
    if !is_name || host.parse::<IpAddr>().is_ok() {
        return None;
    }
    let address = (host, 0).to_socket_addrs().ok()?.min_by_key(SocketAddr::is_ipv6)?;
    Some(address.ip().to_string())
}

/// Rewrites a list of members. Apache accepts any letter before the number of a member, rmq only `n`.
fn members(list: &str) -> Option<String> {
    let mut numbers = BTreeSet::new();
    let mut members = Vec::new();
    for member in list.split(';').map(str::trim).filter(|member| !member.is_empty()) {
        let rest = member.strip_prefix(|c: char| c.is_ascii_alphabetic())?;
        let number: u64 = rest.split('-').next()?.parse().ok()?;
        if !numbers.insert(number) {
            return None;
        }
        members.push(format!("n{rest}"));
    }

    let has_other_letter =
        list.split(';').any(|member| member.trim().starts_with(|c: char| c != 'n'));
    if has_other_letter { Some(members.join(";")) } else { None }
}

#[cfg(test)]
mod tests {
    use super::{Given, Origin, rewrite};

    /// The lines after the rewrite, and the number of warnings.
    fn read(lines: &[&str], origin: &Origin) -> (Vec<String>, usize) {
        let given = |line: &&str| {
            let (key, value) = line.split_once('=').unwrap();
            Given { key: key.into(), value: value.into(), origin: origin.clone() }
        };
        let mut settings = Vec::from_iter(lines.iter().map(given));
        let warnings = rewrite(&mut settings).len();
        (settings.iter().map(|given| format!("{}={}", given.key, given.value)).collect(), warnings)
    }

    fn file() -> Origin {
        Origin::File { path: "broker.conf".into(), line: 1 }
    }

    #[test]
    fn a_value_in_a_file_means_what_it_means_to_apache() {
        for (line, meaning, warnings) in [
            ("autoCreateTopicEnable=false # production", "autoCreateTopicEnable=false", 1),
            ("cleanFileForciblyEnable=\"false\"", "cleanFileForciblyEnable=false", 1),
            ("traceOn=0", "traceOn=false", 1),
            ("deleteWhen=02;14;", "deleteWhen=02;14", 0),
            ("deleteWhen=02;24", "deleteWhen=02", 1),
            ("deleteWhen=-1", "deleteWhen=never", 1),
            ("metricsExporterType=2", "metricsExporterType=PROM", 0),
            ("metricsLabel=a:b,,c:d,", "metricsLabel=a:b,c:d", 0),
            ("metricsLabel=env:a,cluster:x,env:b", "metricsLabel=env:b", 1),
            ("metricsPromExporterHost=localhost", "metricsPromExporterHost=127.0.0.1", 0),
            ("bindAddress=localhost", "bindAddress=127.0.0.1", 0),
            ("haMasterAddress=null", "haMasterAddress=", 1),
            ("dLegerPeers=s0-a:1;s1-b-c:1;", "dLegerPeers=n0-a:1;n1-b-c:1", 0),
            ("dLegerSelfId=s1", "dLegerSelfId=n1", 0),
            ("haMaxGapNotInSync=5", "haSlaveFallbehindMax=5", 0),
        ] {
            assert_eq!(read(&[line], &file()), (vec![meaning.to_owned()], warnings), "{line}");
            assert_eq!(read(&[line], &Origin::Option("--set")), (vec![line.to_owned()], 0));
        }
    }

    #[test]
    fn other_values_stay() {
        let lines = [
            "autoCreateTopicEnable=FALSE",
            "autoCreateTopicEnable=yes",
            "aclEnable=true # on",
            "deleteWhen=4",
            "deleteWhen=04:00",
            "metricsLabel=cluster:x",
            "bindAddress=::",
            "haMasterAddress=a:1",
            "dLegerPeers=n0-a:1; n1-b:1;",
            "dLegerPeers=a0-a:1;b0-b:1",
            "haMaxGapNotInSync=5",
            "haSlaveFallbehindMax=6",
        ];
        assert_eq!(read(&lines, &file()), (lines.map(str::to_owned).to_vec(), 0));
    }
}

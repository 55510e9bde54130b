//! Policies: the retention of a topic, the mark of a group that keeps its unread messages, and rate limits.
//!
//! They are attributes of topics and groups, so they are saved, replicated and copied with those.

pub mod space;

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::name_rules::check_topic;
use crate::names::{GroupName, TopicName};
use rmq_util::text::size_text;

pub type Attributes = BTreeMap<String, String>;

pub const RETENTION: &str = "rmq.retention";
/// Its value is [`CONSUMED_TOPICS`], or names of topics with spaces between them.
pub const KEEP_UNREAD: &str = "rmq.keepUnread";
pub const CONSUMED_TOPICS: &str = "*";
/// The name of a [`Rate`] follows.
pub const LIMIT_PREFIX: &str = "rmq.limit.";
/// Accounts have no attributes in either of Apache's formats, so this entry of the table of groups has their
/// limits. A space and the account follow the name of each attribute.
pub const ACCOUNT_LIMITS: &str = "CID_RMQ_SYS_ACCOUNT_LIMITS";

/// Begins the remark of a request that a rate limit has refused.
pub const RATE_LIMIT: &str = "[RATE_LIMIT]";
/// Ends the remark of a request for a message that is purged.
pub const PURGED: &str = "the message is purged";

/// Field in the response to GET_MIN_OFFSET (31): the offset before which the queue is purged, if any.
pub const PURGED_TO: &str = "rmqPurgedTo";
/// Field in the response to GET_MIN_OFFSET (31): the offset before which the queue belonged to a deleted topic, if any.
pub const ORIGIN: &str = "rmqOrigin";

/// Consumers report their progress every 5 s. With a shorter retention, they would seem to lose every message.
const SHORTEST_RETENTION: Duration = Duration::from_secs(10);
const HIGHEST_LIMIT: u64 = 1 << 40;
const LONGEST_VALUE: usize = 4096;
const TIME_UNITS: [(&str, u64); 4] = [("d", 86_400), ("h", 3600), ("m", 60), ("s", 1)];
const SIZE_UNITS: [(&str, u64); 7] = [
    ("", 1),
    ("KiB", 1 << 10),
    ("MiB", 1 << 20),
    ("GiB", 1 << 30),
    ("KB", 1000),
    ("MB", 1_000_000),
    ("GB", 1_000_000_000),
];

/// What a policy belongs to.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    Hash,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    schemars::JsonSchema,
)]
#[serde(rename_all = "camelCase")]
pub enum OwnerKind {
    /// A topic.
    Topic,
    /// A consumer group.
    Group,
    /// An account, or a user of ACL 2.0.
    Account,
}

impl OwnerKind {
    pub const ALL: [Self; 3] = [Self::Topic, Self::Group, Self::Account];

    pub fn name(self) -> &'static str {
        match self {
            Self::Topic => "topic",
            Self::Group => "group",
            Self::Account => "account",
        }
    }

    pub fn named(self, name: &str) -> Owner {
        Owner { kind: self, name: name.to_owned() }
    }
}

impl FromStr for OwnerKind {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let known = Self::ALL.into_iter().find(|kind| kind.name() == name);
        known.ok_or_else(|| format!("expected topic, group or account, found {name:?}"))
    }
}

/// A topic, consumer group or account.
#[derive(
    Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize, schemars::JsonSchema,
)]
pub struct Owner {
    /// What has the setting.
    pub kind: OwnerKind,
    /// Its name.
    pub name: String,
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind.name(), self.name)
    }
}

/// What a limit counts in each second.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum Rate {
    /// Messages that producers send.
    SendMessages,
    /// Bytes in their bodies.
    SendBytes,
    /// Messages that consumers receive.
    ReceiveMessages,
    /// Bytes in their bodies.
    ReceiveBytes,
}

impl Rate {
    pub const SENDING: [Self; 2] = [Self::SendMessages, Self::SendBytes];
    pub const RECEIVING: [Self; 2] = [Self::ReceiveMessages, Self::ReceiveBytes];
    pub const ALL: [Self; 4] =
        [Self::SendMessages, Self::SendBytes, Self::ReceiveMessages, Self::ReceiveBytes];

    pub fn attribute(self) -> &'static str {
        match self {
            Self::SendMessages => "rmq.limit.sendMessages",
            Self::SendBytes => "rmq.limit.sendBytes",
            Self::ReceiveMessages => "rmq.limit.receiveMessages",
            Self::ReceiveBytes => "rmq.limit.receiveBytes",
        }
    }

    pub fn name(self) -> &'static str {
        &self.attribute()[LIMIT_PREFIX.len()..]
    }

    pub fn counts_bytes(self) -> bool {
        matches!(self, Self::SendBytes | Self::ReceiveBytes)
    }

    pub fn parse(self, text: &str) -> Result<u64, String> {
        let (units, example) = if self.counts_bytes() {
            (&SIZE_UNITS[..], "10MiB")
        } else {
            (&SIZE_UNITS[..1], "500")
        };
        match with_unit(text, units) {
            Some(0) => {
                Err("a limit of 0 would stop all messages; withdraw the permission instead"
                    .to_owned())
            }
            Some(limit @ ..=HIGHEST_LIMIT) => Ok(limit),
            Some(_) => Err(format!("a limit must be at most {HIGHEST_LIMIT}")),
            None => Err(format!(
                "`{text}` is no limit; write a whole number for each second, such as {example}"
            )),
        }
    }
}

fn with_unit(text: &str, units: &[(&str, u64)]) -> Option<u64> {
    let (number, unit) = text.split_at(text.bytes().take_while(u8::is_ascii_digit).count());
    let (_, factor) = units.iter().find(|(name, _)| *name == unit.trim_start())?;
    Some(number.parse::<u64>().ok()?.saturating_mul(*factor))
}

pub fn parse_retention(text: &str) -> Result<Duration, String> {
    match with_unit(text, &TIME_UNITS).map(Duration::from_secs) {
        Some(time) if time >= SHORTEST_RETENTION => Ok(time),
        Some(_) => Err(format!("a retention must be at least {SHORTEST_RETENTION:?}")),
        None => Err(format!("`{text}` is no retention; write 90s, 15m, 6h or 2d")),
    }
}

pub fn retention_of(topic: &Attributes) -> Option<Duration> {
    parse_retention(topic.get(RETENTION)?).ok()
}

/// The topics that the mark of a group names.
pub fn kept_by_name(group: &Attributes) -> impl Iterator<Item = &str> {
    let named = group.get(KEEP_UNREAD).filter(|topics| *topics != CONSUMED_TOPICS);
    named.into_iter().flat_map(|topics| topics.split(' '))
}

/// The value of a mark that covers `topics`, or all that the group has consumed if there are none.
pub fn mark_for(topics: &[String]) -> String {
    if topics.is_empty() { CONSUMED_TOPICS.to_owned() } else { topics.join(" ") }
}

/// Whether messages that the `old` policies of a topic or group keep can expire under the `new` ones.
pub fn keeps_less(old: &Attributes, new: &Attributes) -> bool {
    let is_kept =
        |topic| new.get(KEEP_UNREAD).is_some_and(|mark| mark.split(' ').any(|kept| kept == topic));
    let drops_a_mark = old.get(KEEP_UNREAD).is_some_and(|mark| !mark.split(' ').all(is_kept));
    let is_shorter =
        retention_of(new).is_some_and(|time| time < retention_of(old).unwrap_or(Duration::MAX));
    drops_a_mark || is_shorter
}

pub fn is_policy(attribute: &str) -> bool {
    [RETENTION, KEEP_UNREAD].contains(&attribute) || attribute.starts_with(LIMIT_PREFIX)
}

/// Whether brokers set the attribute `name` themselves. Tools neither copy nor remove such an attribute,
/// because the order of message groups depends on it.
pub fn is_set_by_broker(name: &str) -> bool {
    name.starts_with("rmq.") && !is_policy(name)
}

pub fn policies_in(attributes: &Attributes) -> Attributes {
    let mut policies = attributes.clone();
    policies.retain(|name, _| is_policy(name));
    policies
}

/// Checks that an owner of this `kind` can have a policy.
pub fn check(kind: OwnerKind, attribute: &str, value: &str) -> Result<(), String> {
    if value.len() > LONGEST_VALUE {
        return Err(format!("{attribute} is longer than {LONGEST_VALUE} bytes"));
    }

    let rate = Rate::ALL.into_iter().find(|rate| rate.attribute() == attribute);
    match (kind, attribute, rate) {
        (OwnerKind::Group, _, Some(Rate::SendMessages | Rate::SendBytes)) => {
            Err("a consumer group does not send; limit the topic or the account".to_owned())
        }
        (_, _, Some(rate)) => rate.parse(value).map(drop),
        (OwnerKind::Topic, RETENTION, _) => parse_retention(value).map(drop),
        (OwnerKind::Group, KEEP_UNREAD, _) if value == CONSUMED_TOPICS => Ok(()),
        (OwnerKind::Group, KEEP_UNREAD, _) => {
            value.split(' ').try_for_each(check_topic).map_err(|error| error.to_string())
        }
        _ => Err(match attribute.strip_prefix(LIMIT_PREFIX) {
            Some(name) => {
                format!("`{name}` is no limit; there are {}", Rate::ALL.map(Rate::name).join(", "))
            }
            None => format!("no {} has the setting {attribute}", kind.name()),
        }),
    }
}

/// An entry of SURVEY_POLICIES (51132).
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PoliciesOnBroker {
    pub owner: Owner,
    pub policies: Attributes,
    pub limits: Vec<Limit>,
    pub holds: Vec<Hold>,
    /// The existing topics that the mark of a group covers. `None` if the broker does not say.
    #[serde(default)]
    pub covered: Option<Vec<TopicName>>,
}

/// A rate limit on one broker.
#[derive(Clone, Debug, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Limit {
    #[serde(flatten)]
    pub owner: Owner,
    /// What is limited.
    pub rate: Rate,
    /// The limit for each second.
    pub limit: u64,
    /// How often a request has had to wait, since the limit was set or the broker has started.
    pub slowed: u64,
    /// Sends that were refused since then.
    pub refused: u64,
    /// One-way sends that were dropped since then.
    #[serde(default)]
    pub dropped: u64,
    /// Whether a request was slowed or refused in the last minute.
    pub reached: bool,
}

impl Limit {
    /// `500`, or `10.0 MiB`.
    pub fn amount(&self) -> String {
        if self.rate.counts_bytes() { size_text(self.limit as i64) } else { self.limit.to_string() }
    }
}

/// The unread messages for which a broker keeps its oldest log file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogHolder {
    pub topic: TopicName,
    /// The consumer group that still needs them; `None` if nobody has read them.
    pub group: Option<GroupName>,
}

impl LogHolder {
    /// The commands with which an operator frees the file.
    pub fn way_out(&self) -> String {
        let Self { topic, group } = self;
        match group {
            Some(group) => format!(
                "start its consumers, or skip the messages with `rmq offset reset {group} {topic} --to last`"
            ),
            None => format!("consume them, or remove them with `rmq topic purge {topic}`"),
        }
    }
}

impl fmt::Display for LogHolder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { topic, group } = self;
        write!(f, "the oldest log file has messages of {topic} that ")?;
        match group {
            Some(group) => write!(f, "the consumer group {group} has not read"),
            None => f.write_str("nobody has read"),
        }
    }
}

/// The unread messages of a marked group in one topic, and what they cost.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Hold {
    pub topic: TopicName,
    pub messages: i64,
    /// Length of the log from the oldest of them on.
    pub log_bytes: i64,
    pub age_ms: i64,
    /// Time until the disk is full, if the group reads nothing; `None` if it is unknown.
    pub left_ms: Option<i64>,
}

#[cfg(test)]
mod tests {
    use super::OwnerKind::{Account, Group, Topic};
    use super::{Attributes, KEEP_UNREAD, RETENTION, Rate, check, keeps_less};

    #[test]
    fn a_policy_that_makes_no_sense_is_refused() {
        assert_eq!(
            ["7", "2 KiB", "3MB"].map(|text| Rate::SendBytes.parse(text)),
            [Ok(7), Ok(2048), Ok(3_000_000)]
        );
        let sends = Rate::SendMessages.attribute();
        for (kind, name, value, reason) in [
            (Topic, sends, "0", "would stop"),
            (Topic, sends, "-1", "whole number"),
            (Topic, sends, "1KiB", "whole number"),
            (Topic, sends, "18446744073709551615", "at most"),
            (Group, sends, "1", "does not send"),
            (Account, "rmq.limit.send", "1", "there are"),
            (Topic, RETENTION, "9s", "at least"),
            (Topic, RETENTION, "72", "no retention"),
            (Group, RETENTION, "1h", "no group has"),
            (Group, KEEP_UNREAD, "A *", "illegal characters"),
        ] {
            let refusal = check(kind, name, value).unwrap_err();
            assert!(refusal.contains(reason), "{refusal}");
        }
    }

    #[test]
    fn a_narrower_mark_and_a_shorter_retention_keep_less() {
        for (name, old, new, expected) in [
            (KEEP_UNREAD, "", "A", false),
            (KEEP_UNREAD, "A", "B A", false),
            (KEEP_UNREAD, "A", "B", true),
            (KEEP_UNREAD, "A", "*", true),
            (KEEP_UNREAD, "*", "A", true),
            (KEEP_UNREAD, "*", "", true),
            (RETENTION, "", "2h", true),
            (RETENTION, "2h", "90m", true),
            (RETENTION, "2h", "1d", false),
            (RETENTION, "2h", "", false),
        ] {
            let with = |value: &str| {
                Attributes::from_iter((!value.is_empty()).then(|| (name.into(), value.into())))
            };
            assert_eq!(keeps_less(&with(old), &with(new)), expected, "{old} -> {new}");
        }
    }
}

//! Topics and consumer groups in a cluster file, and their forms in the protocol.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::limits::Limits;
use crate::topics::change::TopicSpec;
use rmq_protocol::bodies::groups::retry_policy::GroupRetryPolicy;
use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use rmq_protocol::bodies::policy::{
    KEEP_UNREAD, OwnerKind, RETENTION, is_set_by_broker, keeps_less, kept_by_name, mark_for,
    parse_retention,
};
use rmq_protocol::bodies::topic_config::{
    MAX_QUEUES, MESSAGE_TYPE, PERM_READ, PERM_WRITE, TopicConfig,
};
use rmq_protocol::frame::Request;
use rmq_protocol::headers::groups::GroupTopicHeader;
use rmq_protocol::name_rules::check_topic;
use rmq_protocol::request::codes::RequestCode;

/// Attributes with the values that a topic without them has.
pub(crate) const DEFAULT_ATTRIBUTES: [(&str, &str); 4] = [
    (MESSAGE_TYPE, "UNSPECIFIED"),
    (MESSAGE_TYPE, "MIXED"),
    ("queue.type", "SimpleCQ"),
    ("cleanup.policy", "DELETE"),
];

/// A topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub(crate) struct Topic {
    /// Number of queues on each broker.
    pub(super) queues: i32,
    /// Number of queues for reading, if it differs from `queues`.
    pub(super) read_queues: Option<i32>,
    /// Whether clients may read and write.
    perm: Perm,
    /// The only type of message that clients of RocketMQ 5 may send.
    #[serde(rename = "type")]
    kind: Option<Type>,
    /// Age at which messages are purged, such as `6h`; by default `fileReservedTime`.
    retention: Option<String>,
    /// Rate limits for each second and each broker.
    limits: Limits,
    /// Further attributes of RocketMQ 5.
    attributes: BTreeMap<String, String>,
    /// Names of the brokers that have the topic; by default all.
    pub(super) brokers: Option<Vec<String>>,
    /// Number of queues on brokers that differ from `queues`.
    pub(super) queues_on: BTreeMap<String, i32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum Perm {
    Rw,
    R,
    W,
    None,
}

const PERMS: [(Perm, i32); 4] = [
    (Perm::Rw, PERM_READ | PERM_WRITE),
    (Perm::R, PERM_READ),
    (Perm::W, PERM_WRITE),
    (Perm::None, 0),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum Type {
    Normal,
    Fifo,
    Delay,
    Transaction,
    Priority,
    Lite,
}

const TYPES: [(Type, &str); 6] = [
    (Type::Normal, "NORMAL"),
    (Type::Fifo, "FIFO"),
    (Type::Delay, "DELAY"),
    (Type::Transaction, "TRANSACTION"),
    (Type::Priority, "PRIORITY"),
    (Type::Lite, "LITE"),
];

impl Default for Topic {
    fn default() -> Self {
        Self::of(&TopicConfig::new("", 8))
    }
}

impl Topic {
    /// Describes a topic on one broker.
    pub(crate) fn of(config: &TopicConfig) -> Self {
        let bits = config.perm & (PERM_READ | PERM_WRITE);
        let kind = TYPES.iter().find(|(_, kind)| Some(*kind) == config.type_name());
        let mut attributes = config.attributes.clone();
        attributes.retain(|name, value| {
            !DEFAULT_ATTRIBUTES.contains(&(name, value)) && (name != MESSAGE_TYPE || kind.is_none())
        });
        attributes.retain(|name, _| !is_set_by_broker(name));

        Self {
            queues: config.write_queue_nums,
            read_queues: Some(config.read_queue_nums).filter(|n| *n != config.write_queue_nums),
            perm: PERMS
                .iter()
                .find(|(_, perm_bits)| *perm_bits == bits)
                .map_or(Perm::None, |(perm, _)| *perm),
            kind: kind.map(|(kind, _)| *kind),
            retention: attributes.remove(RETENTION),
            limits: Limits::take_from(&mut attributes),
            attributes,
            brokers: None,
            queues_on: BTreeMap::new(),
        }
    }

    /// The settings on `broker`, in the form of [`Topic::of`]; `None` if it must not have the topic.
    pub(super) fn on(&self, broker: &str) -> Option<Self> {
        if self.brokers.as_ref().is_some_and(|brokers| !brokers.iter().any(|name| name == broker)) {
            return None;
        }
        let queues = self.queues_on.get(broker).copied().unwrap_or(self.queues);
        let mut config = TopicConfig::new("", queues);
        config.read_queue_nums = self.read_queues.unwrap_or(queues);
        config.perm = self.perm_bits();
        config.attributes = self.all_attributes();
        Some(Self::of(&config))
    }

    pub(super) fn readable(&self) -> i32 {
        self.read_queues.unwrap_or(self.queues)
    }

    pub(super) fn keeps_less_than(&self, old: &Self) -> bool {
        keeps_less(&old.all_attributes(), &self.all_attributes())
    }

    /// Takes over the policies of `old` that this topic does not name. Returns their names in a file.
    pub(super) fn inherit_policies(&mut self, old: &Self) -> Vec<String> {
        let mut inherited = self.limits.inherit(&old.limits);
        if self.retention.is_none() && old.retention.is_some() {
            self.retention.clone_from(&old.retention);
            inherited.push("retention".to_owned());
        }
        inherited
    }

    fn perm_bits(&self) -> i32 {
        PERMS.iter().find(|(perm, _)| *perm == self.perm).map_or(0, |(_, bits)| *bits)
    }

    fn all_attributes(&self) -> BTreeMap<String, String> {
        let mut attributes = self.attributes.clone();
        attributes.extend(
            self.limits
                .attributes()
                .chain(self.retention.clone().map(|time| (RETENTION.to_owned(), time))),
        );
        let kind = TYPES.iter().find(|(kind, _)| Some(*kind) == self.kind);
        attributes.extend(kind.map(|(_, kind)| (MESSAGE_TYPE.to_owned(), (*kind).to_owned())));
        attributes
    }

    /// The request that turns `old` into this topic. It keeps the settings that a file cannot have.
    pub(crate) fn spec(&self, name: &str, old: Option<&TopicConfig>) -> TopicSpec {
        let before = old.map(|old| Self::of(old).all_attributes()).unwrap_or_default();
        let changes = attribute_changes(&before, &self.all_attributes());
        let change = |(name, value): (String, String)| {
            if name.starts_with('+') { format!("{name}={value}") } else { name }
        };
        let changes: Vec<String> = changes.into_iter().map(change).collect();
        TopicSpec {
            read_queues: self.readable(),
            write_queues: self.queues,
            perm: self.perm_bits(),
            order: old.is_some_and(|old| old.order),
            sys_flag: old.map_or(0, |old| old.topic_sys_flag),
            attributes: Some(changes.join(",")).filter(|changes| !changes.is_empty()),
            ..TopicSpec::new(name)
        }
    }

    /// Returns the key of a wrong value, and the problem.
    pub(super) fn check(&self) -> Result<(), (&'static str, String)> {
        self.limits.check(OwnerKind::Topic)?;
        self.retention
            .as_deref()
            .map(parse_retention)
            .transpose()
            .map_err(|problem| ("retention", problem))?;

        let counts = [("queues", self.queues), ("readQueues", self.readable())].into_iter();
        for (key, count) in counts.chain(self.queues_on.values().map(|count| ("queuesOn", *count)))
        {
            if !(0..=MAX_QUEUES).contains(&count) {
                return Err((key, format!("expected 0 to {MAX_QUEUES} queues, found {count}")));
            }
        }

        if self.brokers.as_ref().is_some_and(Vec::is_empty) {
            return Err(("brokers", "expected at least one broker".to_owned()));
        }
        if let Some(broker) = self.queues_on.keys().find(|broker| self.on(broker).is_none()) {
            return Err(("queuesOn", format!("`{broker}` is not in `brokers`")));
        }

        // A request has all attributes in one text, such as `+a=1,+b=2`.
        if self.attributes.iter().any(|(name, value)| format!("{name}{value}").contains([',', '=']))
        {
            Err(("attributes", "an attribute cannot contain `,` or `=`".to_owned()))
        } else {
            Ok(())
        }
    }
}

/// Returns `+name` with the value for each new or changed attribute, and `-name` for each removed one.
fn attribute_changes(
    old: &BTreeMap<String, String>,
    new: &BTreeMap<String, String>,
) -> BTreeMap<String, String> {
    let mut changes = BTreeMap::new();
    let set = new.iter().filter(|(name, value)| old.get(*name) != Some(value));
    changes.extend(set.map(|(name, value)| (format!("+{name}"), value.clone())));
    let removed = old.keys().filter(|name| !new.contains_key(*name));
    changes.extend(removed.map(|name| (format!("-{name}"), String::new())));
    changes
}

/// The request that allows or forbids `group` to read `topic`.
pub(crate) fn readable_change(group: &str, topic: &str, readable: bool) -> Request {
    let header =
        GroupTopicHeader { group: group.into(), topic: topic.into(), readable: Some(readable) };
    Request::with_header(RequestCode::UpdateGroupForbidden, &header)
}

/// A consumer group. All masters have it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub(crate) struct Group {
    /// Retries before a message becomes a dead-letter message.
    retries: i32,
    /// Number of queues of the retry topic on each broker.
    pub(super) retry_queues: i32,
    /// Whether members may consume.
    consume: bool,
    /// Whether members may consume in broadcasting mode.
    broadcast: bool,
    /// Whether clients of RocketMQ 5 get the messages of each message group in order.
    in_order: bool,
    /// Id of the broker that members read from; 0 is the master.
    read_from: i64,
    /// Id of the broker that members read from when they lag far behind.
    read_from_when_behind: i64,
    /// Pauses between the attempts of gRPC push consumers.
    retry_policy: Option<GroupRetryPolicy>,
    /// Whether the unread messages of the group are kept from expiring.
    #[serde(default)]
    keep_unread: Option<bool>,
    /// The only topics in which they are kept; by default all that the group has consumed.
    keep_topics: Vec<String>,
    /// Topics that the group must not read; without this key, they stay as they are.
    forbidden_topics: Option<BTreeSet<String>>,
    /// Rate limits for each second and each broker.
    limits: Limits,
    /// Attributes of RocketMQ 5, such as `priority.factor`.
    attributes: BTreeMap<String, String>,
}

impl Default for Group {
    fn default() -> Self {
        Self::of(&SubscriptionGroupConfig::default())
    }
}

impl Group {
    pub(crate) fn of(config: &SubscriptionGroupConfig) -> Self {
        let mut attributes = config.attributes.clone();
        let forbidden =
            BTreeSet::from_iter(config.forbidden_topics.iter().map(ToString::to_string));
        Self {
            retries: config.retry_max_times,
            retry_queues: config.retry_queue_nums,
            consume: config.consume_enable,
            broadcast: config.consume_broadcast_enable,
            in_order: config.consume_message_orderly,
            read_from: config.broker_id,
            read_from_when_behind: config.which_broker_when_consume_slowly,
            retry_policy: config
                .group_retry_policy
                .clone()
                .filter(|policy| *policy != GroupRetryPolicy::default()),
            keep_topics: kept_by_name(&attributes).map(str::to_owned).collect(),
            forbidden_topics: Some(forbidden).filter(|topics| !topics.is_empty()),
            keep_unread: Some(attributes.remove(KEEP_UNREAD).is_some()),
            limits: Limits::take_from(&mut attributes),
            attributes,
        }
    }

    /// The group in the form of [`Group::of`]. Keeps the forbidden topics of `old`, unless this group
    /// lists its own.
    pub(super) fn normalized(&self, old: Option<&SubscriptionGroupConfig>) -> Self {
        let forbidden_topics = match &self.forbidden_topics {
            Some(topics) => topics.iter().map(|topic| topic.as_str().into()).collect(),
            None => old.map(|old| old.forbidden_topics.clone()).unwrap_or_default(),
        };
        Self::of(&SubscriptionGroupConfig {
            attributes: self.all_attributes(),
            forbidden_topics,
            ..self.config("", None)
        })
    }

    /// The requests that turn the forbidden topics of `old` into those of this normalized group.
    pub(super) fn forbidden_changes(&self, name: &str, old: Option<&Self>) -> Vec<Request> {
        let before = old.and_then(|old| old.forbidden_topics.clone()).unwrap_or_default();
        let after = self.forbidden_topics.clone().unwrap_or_default();
        let changed = before.symmetric_difference(&after);
        changed.map(|topic| readable_change(name, topic, !after.contains(topic))).collect()
    }

    fn all_attributes(&self) -> BTreeMap<String, String> {
        let mut attributes = self.attributes.clone();
        attributes.extend(self.limits.attributes());
        if self.keep_unread == Some(true) {
            attributes.insert(KEEP_UNREAD.to_owned(), mark_for(&self.keep_topics));
        }
        attributes
    }

    pub(super) fn keeps_less_than(&self, old: &Self) -> bool {
        keeps_less(&old.all_attributes(), &self.all_attributes())
    }

    /// Takes over the policies of `old` that this group does not name. Returns their names in a file.
    pub(super) fn inherit_policies(&mut self, old: &Self) -> Vec<String> {
        let mut inherited = self.limits.inherit(&old.limits);
        match self.keep_unread {
            Some(false) => {}
            _ if !self.keeps_less_than(old) => {}
            // Both marks list topics, so the topics that only the old mark covers are added.
            Some(true) if !self.keep_topics.is_empty() && !old.keep_topics.is_empty() => {
                let others =
                    old.keep_topics.iter().filter(|topic| !self.keep_topics.contains(topic));
                let others = Vec::from_iter(others.cloned());
                self.keep_topics.extend(others);
                inherited.push("keepTopics".to_owned());
            }
            // No mark covers both the named and the consumed topics, so the file decides.
            Some(true) => {}
            None => {
                self.keep_unread = old.keep_unread;
                self.keep_topics.clone_from(&old.keep_topics);
                inherited.push("keepUnread".to_owned());
            }
        }
        inherited
    }

    /// The request that turns `old` into this group. It keeps the settings that a file cannot have.
    pub(crate) fn config(
        &self,
        name: &str,
        old: Option<&SubscriptionGroupConfig>,
    ) -> SubscriptionGroupConfig {
        let old = old.cloned().unwrap_or_else(|| SubscriptionGroupConfig::new(name));
        let reset = old.group_retry_policy.as_ref().map(|_| GroupRetryPolicy::default());
        SubscriptionGroupConfig {
            retry_max_times: self.retries,
            retry_queue_nums: self.retry_queues,
            consume_enable: self.consume,
            consume_broadcast_enable: self.broadcast,
            consume_message_orderly: self.in_order,
            broker_id: self.read_from,
            which_broker_when_consume_slowly: self.read_from_when_behind,
            group_retry_policy: self.retry_policy.clone().or(reset),
            attributes: attribute_changes(&old.attributes, &self.all_attributes()),
            ..old
        }
    }

    /// Returns the key of a wrong value, and the problem.
    pub(super) fn check(&self) -> Result<(), (&'static str, String)> {
        self.limits.check(OwnerKind::Group)?;
        self.keep_topics
            .iter()
            .try_for_each(|topic| check_topic(topic))
            .map_err(|error| ("keepTopics", error.to_string()))?;
        for topic in self.forbidden_topics.iter().flatten() {
            check_topic(topic).map_err(|error| ("forbiddenTopics", error.to_string()))?;
        }
        if self.keep_unread != Some(true) && !self.keep_topics.is_empty() {
            return Err(("keepTopics", "add `keepUnread: true`".to_owned()));
        }
        match (self.retries, self.retry_queues) {
            (..0, _) => Err(("retries", "expected a number from 0".to_owned())),
            (_, 0..=MAX_QUEUES) => Ok(()),
            _ => Err(("retryQueues", format!("expected 0 to {MAX_QUEUES} queues"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Group, Topic, TopicConfig};

    #[test]
    fn a_start_keeps_the_policies_that_its_file_does_not_name() {
        let group = |json: &str| serde_json::from_str::<Group>(json).expect("a group");
        let old =
            group(r#"{"keepUnread":true,"keepTopics":["A","B"],"limits":{"receiveBytes":"5"}}"#);
        for (file, mark, kept) in [
            ("{}", Some("A B"), "limits.receiveBytes keepUnread"),
            (
                r#"{"keepUnread":true,"keepTopics":["B","C"]}"#,
                Some("B C A"),
                "limits.receiveBytes keepTopics",
            ),
            (r#"{"keepUnread":false,"limits":{"receiveBytes":"9"}}"#, None, ""),
        ] {
            let mut new = group(file);
            assert_eq!(new.inherit_policies(&old).join(" "), kept);
            assert_eq!(new.all_attributes().get("rmq.keepUnread").map(String::as_str), mark);
        }
    }

    #[test]
    fn attributes_of_the_broker_are_not_removed() {
        let mut old = TopicConfig::new("A", 8);
        old.attributes
            .extend(["rmq.message.groups", "reserve.time"].map(|name| (name.into(), "1".into())));
        assert_eq!(
            Topic::default().spec("A", Some(&old)).attributes.as_deref(),
            Some("-reserve.time")
        );
    }
}

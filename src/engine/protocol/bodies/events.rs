//! The events of a broker, and the comparison of settings that finds them.
//!
//! A broker of rmq compares its settings before and after a request. For Apache's brokers, a command compares
//! the results of two polls.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::bodies::groups::heartbeat::{SUBSCRIBE_ALL, SubscriptionData};
use crate::bodies::groups::subscription_group::SubscriptionGroupConfig;
use crate::bodies::impl_body;
use crate::bodies::topic_config::TopicConfig;
use crate::names::{ClientId, GroupName, QueueId, QueueOffset, RETRY_TOPIC_PREFIX, TopicName};
use rmq_util::clock::TimestampMs;

/// Maximum number of events in a response.
pub const MAX_EVENTS: usize = 10_000;
/// Maximum number of characters of a value.
const MAX_VALUE_LEN: usize = 256;
/// Maximum number of topics in the event of a member.
const MAX_TOPICS: usize = 100;
/// The settings that the event of a creation or deletion shows.
const MAIN_SETTINGS: [&str; 4] = ["readQueueNums", "writeQueueNums", "perm", "retryMaxTimes"];

/// What has happened.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "camelCase")]
pub enum EventKind {
    /// A topic or consumer group was created. `after` has its main settings.
    Created,
    /// A topic or consumer group was deleted. `before` has its main settings.
    Deleted,
    /// A setting of a topic, consumer group or broker has changed.
    Changed,
    /// A consumer group was moved. `before` and `after` are the sums of its offsets in the moved queues.
    Moved,
    /// Any other request of an operator. `after` has its arguments.
    Request,
    /// A member has joined a consumer group. `after` has its topics and filters.
    Joined,
    /// A member has left a consumer group.
    Left,
    /// A member has changed its topics or filters.
    Resubscribed,
    /// A consumer group does not get messages. `setting` is the cause, and `after` their number.
    Loss,
    /// A broker has started.
    Started,
    /// A broker has stopped.
    Stopped,
    /// A broker has become the master of its name.
    Leads,
    /// A broker is no longer the master of its name.
    Follows,
    /// A broker could not record some events. `after` is their number.
    LeftOut,
    /// An event that a later release has recorded.
    #[default]
    #[serde(other)]
    Other,
}

/// An event on a broker.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(default, rename_all = "camelCase")]
pub struct Event {
    /// Time on the clock of the broker. For Apache's brokers, the time of the poll.
    pub time: TimestampMs,
    /// What has happened.
    pub kind: EventKind,
    /// The topic, or the topics of a member.
    pub topics: Vec<TopicName>,
    /// The consumer group.
    pub group: Option<GroupName>,
    /// Client id of the member.
    pub client_id: Option<ClientId>,
    /// Name of the setting.
    pub setting: Option<String>,
    /// The old value; `...` if it can be a secret.
    pub before: Option<String>,
    /// The new value; `...` if it can be a secret.
    pub after: Option<String>,
    /// Name of the request that has caused the event.
    pub request: Option<String>,
    /// Name of the response code, if the request has failed.
    pub failure: Option<String>,
    /// The account that has sent the request; null without access control, and unless an administrator asks.
    pub account: Option<String>,
    /// Address of the sender, the member or the broker.
    pub address: Option<String>,
}

/// The remark with which a broker refuses SURVEY_EVENTS (51141) to an account that has nothing to do with it.
pub const NO_TOPIC_OF_ACCOUNT: &str = "the account has no right to a topic of this broker";

/// The body of the response to SURVEY_EVENTS (51141).
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct EventList {
    /// The newest of the selected events, the oldest first.
    pub events: Vec<Event>,
    /// Whether older events were selected too.
    pub has_more: bool,
    /// The broker has deleted the events before this time, which is in the requested range.
    pub kept_since: Option<TimestampMs>,
    /// The end of the range on the clock of the broker. The next poll begins here.
    pub until: TimestampMs,
    /// The number of members in the failover group of the broker, each with its own events; 0 without a group.
    pub members: usize,
}

impl_body!(EventList);

impl Event {
    pub fn new(kind: EventKind) -> Self {
        Self { kind, ..Self::default() }
    }

    /// The event of a member whose subscriptions were `before`, and are `after`. `None` stands for a client that
    /// is no member. Returns `None` if nothing has changed.
    pub fn of_member(
        group: &GroupName,
        client_id: &ClientId,
        before: Option<&[SubscriptionData]>,
        after: Option<&[SubscriptionData]>,
    ) -> Option<Self> {
        let old = before.map(subscriptions_text);
        let new = after.map(subscriptions_text);
        let kind = match (&old, &new) {
            _ if old == new => return None,
            (None, _) => EventKind::Joined,
            (_, None) => EventKind::Left,
            _ => EventKind::Resubscribed,
        };

        let subscribed = before.into_iter().chain(after).flat_map(of_users);
        let topics = BTreeSet::from_iter(subscribed.map(|data| &data.topic));
        Some(Self {
            topics: topics.into_iter().take(MAX_TOPICS).cloned().collect(),
            group: Some(group.clone()),
            client_id: Some(client_id.clone()),
            before: old.as_deref().map(shortened),
            after: new.as_deref().map(shortened),
            ..Self::new(kind)
        })
    }

    pub fn is_of_member(&self) -> bool {
        self.client_id.is_some()
    }

    /// Whether the event concerns `topic` and `group`, as far as they are given. Events that were not recorded
    /// can concern anything.
    pub fn is_about(&self, topic: Option<&TopicName>, group: Option<&GroupName>) -> bool {
        let has_topic = topic.is_none_or(|topic| self.topics.contains(topic));
        let has_group = group.is_none() || self.group.as_ref() == group;
        (has_topic && has_group) || self.kind == EventKind::LeftOut
    }
}

fn of_users(subscriptions: &[SubscriptionData]) -> impl Iterator<Item = &SubscriptionData> {
    subscriptions.iter().filter(|data| !data.topic.starts_with(RETRY_TOPIC_PREFIX))
}

/// The topics with their filters, such as `Bills, Orders (paid || created)`.
pub fn subscriptions_text(subscriptions: &[SubscriptionData]) -> String {
    let texts = of_users(subscriptions).map(|data| match data.sub_string.trim() {
        "" | SUBSCRIBE_ALL => data.topic.to_string(),
        filter => format!("{} ({filter})", data.topic),
    });
    Vec::from_iter(texts).join(", ")
}

pub fn shortened(text: &str) -> String {
    text.chars().take(MAX_VALUE_LEN).collect()
}

/// The `value` of the broker's setting `key`, or `...` if it can be a secret.
pub fn shown_setting<'v>(key: &str, value: &'v str) -> &'v str {
    let name = key.to_ascii_lowercase();
    let is_named_secret =
        ["tls.", "password", "secret", "credential"].iter().any(|word| name.contains(word));
    let is_plain = value.parse::<i64>().is_ok()
        || value.parse::<bool>().is_ok()
        || ["flushDiskType", "brokerRole"].contains(&key);
    if is_plain && !is_named_secret { value } else { "..." }
}

/// Something that has settings.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Object {
    Broker,
    Topic(TopicName),
    Group(GroupName),
    /// Its settings are the offsets of the queues.
    Progress(GroupName, TopicName),
}

type Values = BTreeMap<String, String>;

/// Some of the settings of a broker, at one moment.
#[derive(Default)]
pub struct Settings(BTreeMap<Object, Values>);

impl Settings {
    pub fn add_topic(&mut self, topic: &TopicConfig) {
        self.0.insert(Object::Topic(topic.topic_name.clone()), values_of(topic));
    }

    pub fn add_group(&mut self, group: &SubscriptionGroupConfig) {
        let mut values = values_of(group);
        if !group.forbidden_topics.is_empty() {
            let topics = Vec::from_iter(group.forbidden_topics.iter().map(|topic| topic.as_str()));
            values.insert("forbiddenTopics".to_owned(), topics.join(","));
        }
        self.0.insert(Object::Group(group.group_name.clone()), values);
    }

    pub fn add_offset(
        &mut self,
        group: &GroupName,
        topic: &TopicName,
        queue: QueueId,
        offset: QueueOffset,
    ) {
        let progress = self.0.entry(Object::Progress(group.clone(), topic.clone())).or_default();
        progress.insert(queue.to_string(), offset.to_string());
    }

    pub fn add_of_broker(&mut self, key: String, value: String) {
        self.0.entry(Object::Broker).or_default().insert(key, value);
    }

    /// The events that lead from these settings to `later`, without times.
    pub fn events_until(&self, later: &Self) -> Vec<Event> {
        let mut events = Vec::new();
        for object in BTreeSet::from_iter(self.0.keys().chain(later.0.keys())) {
            let is_named = matches!(object, Object::Topic(_) | Object::Group(_));
            match (self.0.get(object), later.0.get(object)) {
                (None, Some(values)) if is_named => {
                    events.push(Event {
                        after: Some(summary(values)),
                        ..object.event(EventKind::Created)
                    });
                }
                (Some(values), None) if is_named => {
                    events.push(Event {
                        before: Some(summary(values)),
                        ..object.event(EventKind::Deleted)
                    });
                }
                (before, after) => object.add_changes(before, after, &mut events),
            }
        }
        events
    }
}

impl Object {
    fn event(&self, kind: EventKind) -> Event {
        let (topic, group) = match self {
            Self::Broker => (None, None),
            Self::Topic(topic) => (Some(topic), None),
            Self::Group(group) => (None, Some(group)),
            Self::Progress(group, topic) => (Some(topic), Some(group)),
        };
        Event { topics: Vec::from_iter(topic.cloned()), group: group.cloned(), ..Event::new(kind) }
    }

    fn add_changes(
        &self,
        before: Option<&Values>,
        after: Option<&Values>,
        events: &mut Vec<Event>,
    ) {
        let kind =
            if matches!(self, Self::Progress(..)) { EventKind::Moved } else { EventKind::Changed };
        for key in BTreeSet::from_iter(before.into_iter().chain(after).flat_map(Values::keys)) {
            let old = before.and_then(|values| values.get(key));
            let new = after.and_then(|values| values.get(key));
            if old == new {
                continue;
            }
            let shown = |value: &String| match self {
                Self::Broker => shortened(shown_setting(key, value)),
                _ => shortened(value),
            };
            events.push(Event {
                setting: Some(shortened(key)),
                before: old.map(shown),
                after: new.map(shown),
                ..self.event(kind)
            });
        }
    }
}

/// The fields of `settings` as texts. Each attribute counts as a field.
fn values_of(settings: &impl Serialize) -> Values {
    let Ok(Value::Object(mut fields)) = serde_json::to_value(settings) else {
        return Values::new();
    };
    if let Some(Value::Object(attributes)) = fields.remove("attributes") {
        fields.extend(attributes);
    }
    let text = |value| if let Value::String(text) = value { text } else { value.to_string() };
    fields.into_iter().map(|(key, value)| (key, text(value))).collect()
}

fn summary(values: &Values) -> String {
    let texts = MAIN_SETTINGS.iter().filter_map(|key| Some(format!("{key}={}", values.get(*key)?)));
    Vec::from_iter(texts).join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changes(before: &Settings, after: &Settings) -> Vec<String> {
        let text = |event: Event| {
            let [setting, before, after] =
                [event.setting, event.before, event.after].map(Option::unwrap_or_default);
            format!("{:?} {setting} {before}>{after}", event.kind)
        };
        before.events_until(after).into_iter().map(text).collect()
    }

    #[test]
    fn settings_differ_in_single_values() {
        let [none, mut old, mut new] = [(); 3].map(|()| Settings::default());
        let mut group = SubscriptionGroupConfig::new("billing");
        old.add_group(&group);
        group.retry_max_times = 5;
        group.attributes.insert("rmq.keepUnread".into(), "*".into());
        new.add_group(&group);

        assert_eq!(
            changes(&old, &new),
            ["Changed retryMaxTimes 16>5", "Changed rmq.keepUnread >*"]
        );
        assert_eq!(changes(&none, &new), ["Created  >retryMaxTimes=5"]);
        assert_eq!(changes(&old, &none), ["Deleted  retryMaxTimes=16>"]);
        assert_eq!(changes(&new, &new), [""; 0]);
    }

    #[test]
    fn a_changed_secret_is_an_event_without_its_values() {
        let [mut old, mut new] = [(); 2].map(|()| Settings::default());
        for key in ["initAuthenticationUser", "tls.server.keyPassword"] {
            let values = if key.starts_with("tls") { ["1234", "5678"] } else { ["one", "two"] };
            old.add_of_broker(key.into(), values[0].into());
            new.add_of_broker(key.into(), values[1].into());
        }
        assert_eq!(
            changes(&old, &new),
            ["Changed initAuthenticationUser ...>...", "Changed tls.server.keyPassword ...>..."]
        );
    }
}

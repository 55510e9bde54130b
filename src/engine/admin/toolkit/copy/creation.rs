//! Creates the topics and groups that a target lacks, and names the settings that it cannot keep.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::try_join_all;

use crate::namesrv::ORDER_TOPIC_CONFIG;
use crate::servers::BrokerAt;
use crate::servers::outcome::Failure;
use crate::toolkit::apply::catalog::{DEFAULT_ATTRIBUTES, readable_change};
use crate::toolkit::transfer::cluster_handle::{ClusterHandle, is_temporary};
use crate::toolkit::transfer::error::{CopyError, Result};
use crate::topics::change::TopicSpec;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::subscription_group::{PRIORITY_FACTOR, SubscriptionGroupConfig};
use rmq_protocol::bodies::policy::is_set_by_broker;
use rmq_protocol::bodies::topic_config::{MESSAGE_TYPE, PERM_READ, PERM_WRITE, TopicConfig};
use rmq_protocol::frame::Request;
use rmq_protocol::names::{BrokerName, DEAD_LETTER_TOPIC_PREFIX, GroupName, TopicName};
use rmq_protocol::request::codes::RequestCode;
use rmq_util::text::INPUT_LOG;

/// Single requests that are sent at the same time.
const REQUESTS_AT_ONCE: usize = 8;

type Attributes = BTreeMap<String, String>;

#[derive(Default)]
pub(super) struct Creation {
    pub(super) topics: Vec<(BrokerName, TopicConfig)>,
    pub(super) groups: Vec<(BrokerName, SubscriptionGroupConfig)>,
    pub(super) prohibitions: Vec<Prohibition>,
    /// Order configurations; `None` for one that does not fit the queues of the target.
    pub(super) orders: Vec<(TopicName, Option<String>)>,
}

/// A topic that a group must not read on a broker.
pub(super) struct Prohibition {
    pub(super) broker: BrokerName,
    pub(super) group: GroupName,
    pub(super) topic: TopicName,
}

impl Creation {
    /// Stores the order configurations, creates the groups and then the topics, and reads the
    /// groups and topics back. Stops at the first failure.
    pub(super) async fn run(self, target: &ClusterHandle) -> Result<()> {
        for (topic, order) in &self.orders {
            let what = format!("the order configuration of topic {topic}");
            let Some(order) = order else {
                tracing::warn!(target: INPUT_LOG, "{what} is left out: the target has other queues");
                continue;
            };
            let outcomes = target.admin.kv_put(ORDER_TOPIC_CONFIG, topic, order).await;
            if let Some(failure) = outcomes.into_iter().find_map(|outcome| outcome.error) {
                return Err(CopyError::NotCreated { what, failure });
            }
        }

        create_all(target, &self.groups).await?;
        self.forbid_topics(target).await?;
        create_all(target, &self.topics).await?;
        self.check(target).await
    }

    /// Sends the prohibitions, and reads them back. Warns of a broker that does not support them.
    async fn forbid_topics(&self, target: &ClusterHandle) -> Result<()> {
        let mut accepted = BTreeMap::<&BrokerName, Vec<&Prohibition>>::new();
        for prohibition @ Prohibition { broker, group, topic } in &self.prohibitions {
            match target.ask(broker, &readable_change(group, topic, false)).await {
                Ok(_) => accepted.entry(broker).or_default().push(prohibition),
                Err(error) if error.is_unsupported() => {
                    tracing::warn!(target: INPUT_LOG,
                        "consumer group {group} may read {topic} on {broker}, which cannot forbid topics");
                }
                Err(error) => return Err(error.into()),
            }
        }

        for (broker, prohibitions) in accepted {
            let existing = target.groups(broker).await?;
            for Prohibition { group, topic, .. } in prohibitions {
                if !existing.get(group).is_some_and(|kept| kept.forbidden_topics.contains(topic)) {
                    return Err(missing(
                        "the prohibition of",
                        &format!("{topic} for {group}"),
                        broker,
                    ));
                }
            }
        }
        Ok(())
    }

    /// Waits for the routes, reads everything back, and names the attributes that the brokers have
    /// refused or ignored.
    async fn check(&self, target: &ClusterHandle) -> Result<()> {
        let mut lost = BTreeMap::<String, BTreeSet<&str>>::new();
        let mut compare = |name, wanted, kept: &Attributes| {
            for (key, value) in settings(wanted) {
                if kept.get(key) != Some(value) {
                    lost.entry(format!("{key}={value}")).or_default().insert(name);
                }
            }
        };

        for broker in target.brokers() {
            let topics = self.topics.iter().filter(|(at, _)| *at == broker).map(|(_, topic)| topic);
            let groups = self.groups.iter().filter(|(at, _)| *at == broker).map(|(_, group)| group);
            if let Some(last) = topics.clone().next_back() {
                target.admin.wait_for_route(&spec(last), &[&target.address(&broker)?]).await?;
                let existing = target.topics(&broker).await?;
                for TopicConfig { topic_name: name, attributes, .. } in topics {
                    let created = existing
                        .get(name)
                        .ok_or_else(|| missing("topic", name.as_str(), &broker))?;
                    compare(name.as_str(), attributes, &created.attributes);
                }
            }
            if groups.clone().next().is_some() {
                let existing = target.groups(&broker).await?;
                for SubscriptionGroupConfig { group_name: name, attributes, .. } in groups {
                    let created = existing
                        .get(name)
                        .ok_or_else(|| missing("consumer group", name.as_str(), &broker))?;
                    compare(name.as_str(), attributes, &created.attributes);
                }
            }
        }

        for (attribute, names) in lost {
            let names = Vec::from_iter(names).join(", ");
            tracing::warn!(target: INPUT_LOG, "the target does not keep the attribute {attribute} of {names}");
        }
        Ok(())
    }
}

fn missing(kind: &str, name: &str, broker: &BrokerName) -> CopyError {
    CopyError::NotCreated {
        what: format!("{kind} {name} on {broker}"),
        failure: Failure::because("the broker has accepted it, but does not list it"),
    }
}

fn spec(topic: &TopicConfig) -> TopicSpec {
    let mut perm = topic.perm & (PERM_READ | PERM_WRITE);
    // Old brokers create this topic without the permission to read, which no operator has chosen.
    if topic.topic_name.starts_with(DEAD_LETTER_TOPIC_PREFIX) {
        perm |= PERM_READ;
    }
    TopicSpec { perm, ..TopicSpec::of(topic) }
}

/// The attributes that are neither defaults nor set by a broker itself.
fn settings(attributes: &Attributes) -> impl Iterator<Item = (&String, &String)> {
    attributes.iter().filter(|(k, v)| !is_set_by_broker(k) && !DEFAULT_ATTRIBUTES.contains(&(k, v)))
}

/// The settings of a topic or group.
trait Creatable {
    fn label(&self) -> String;
    fn attributes(&self) -> &Attributes;
    /// The request that creates it, with these `changes` of attributes.
    fn request(&self, changes: Attributes) -> Request;

    /// The changes that give it all its attributes.
    fn all_changes(&self) -> Attributes {
        // Copies need a queue in which each message has an entry.
        let is_wanted = |key: &str| !is_set_by_broker(key) && key != "queue.type";
        let wanted = self.attributes().iter().filter(|(key, _)| is_wanted(key));
        wanted.map(|(key, value)| (format!("+{key}"), value.clone())).collect()
    }
}

impl Creatable for TopicConfig {
    fn label(&self) -> String {
        format!("topic {}", self.topic_name)
    }

    fn attributes(&self) -> &Attributes {
        &self.attributes
    }

    fn request(&self, changes: Attributes) -> Request {
        let changes: Vec<_> = changes.iter().map(|(k, v)| format!("{k}={v}")).collect();
        let attributes = Some(changes.join(",")).filter(|text| !text.is_empty());
        let header = TopicSpec { attributes, ..spec(self) }.header(self.topic_filter_type);
        Request::with_header(RequestCode::UpdateAndCreateTopic, &header)
    }
}

impl Creatable for SubscriptionGroupConfig {
    fn label(&self) -> String {
        format!("consumer group {}", self.group_name)
    }

    fn attributes(&self) -> &Attributes {
        &self.attributes
    }

    fn request(&self, attributes: Attributes) -> Request {
        let body = Self { attributes, ..self.clone() }.encode();
        Request::of(RequestCode::UpdateAndCreateSubscriptionGroup).with_body(body)
    }
}

/// A broker writes its whole table for each request, so rmq's brokers get `objects` in lists. What fails there
/// is sent again by itself.
async fn create_all(
    target: &ClusterHandle,
    objects: &[(BrokerName, impl Creatable)],
) -> Result<()> {
    let mut by_broker = BTreeMap::<_, Vec<_>>::new();
    for (broker, object) in objects {
        by_broker.entry(broker).or_default().push(object);
    }

    for (broker, mut left) in by_broker {
        if target.abilities(broker).await?.is_rmq() {
            let server =
                BrokerAt { name: broker.clone(), ..BrokerAt::at(&target.address(broker)?) };
            let changes = left.iter().map(|object| vec![object.request(object.all_changes())]);
            let mut failures =
                target.admin.send_changes(&server, changes.collect()).await.into_iter();
            left.retain(|_| failures.next().flatten().is_some());
        }
        for chunk in left.chunks(REQUESTS_AT_ONCE) {
            try_join_all(chunk.iter().map(|object| create(target, broker, *object))).await?;
        }
    }
    Ok(())
}

/// Creates `object` with all attributes. If the broker rejects it, retries with only the attributes
/// that rmq supports, and then with none.
async fn create(
    target: &ClusterHandle,
    broker: &BrokerName,
    object: &impl Creatable,
) -> Result<()> {
    let mut changes = object.all_changes();
    while let Err(error) = target.ask(broker, &object.request(changes.clone())).await {
        if is_temporary(&error) {
            return Err(error.into());
        }
        if changes.is_empty() {
            let what = format!("{} on {broker}", object.label());
            return Err(CopyError::NotCreated { what, failure: (&error).into() });
        }
        let is_common = |key: &String| [MESSAGE_TYPE, PRIORITY_FACTOR].contains(&&key[1..]);
        let has_others = !changes.keys().all(is_common);
        changes.retain(|key, _| has_others && is_common(key));
    }
    Ok(())
}

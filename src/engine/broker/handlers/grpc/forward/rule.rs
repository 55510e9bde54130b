//! Finds out by which rule the message groups of a topic are placed.
//!
//! Another rule would let new messages overtake stored ones. So the newest message with a message group
//! decides, whichever version has stored it. Messages are replicated, so every later master decides in the same way.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::Broker;
use crate::handlers::failover::settings::confirm;
use crate::operations::blocking::blocking;
use crate::operations::caller::Refusal;
use crate::state::appends::hidden_messages::INDEXING;
use crate::state::catalog::offsets::Offsets;
use rmq_protocol::bodies::route::TopicRouteData;
use rmq_protocol::bodies::topic_config::TopicConfig;
use rmq_protocol::message::properties::{PLACED_BY_TOOL, property, property_values};
use rmq_protocol::message::record::Record;
use rmq_protocol::names::{GroupName, QueueId, QueueOffset, TopicName};
use rmq_remoting::forwarding::last_known::NoResponse;
use rmq_store::{Store, StoreError};

/// Apache's proxy gives this property to every message, and version 0.1.0 only to those of transactions.
pub const MARK: &str = property::PRODUCER_GROUP;
/// Topic attribute: the rule is [`Rule::Apache`], and need not be inferred from the messages.
const APACHE: &str = "rmq.placement";
/// Topic attribute of [`Rule::Early`]: the brokers choose the broker, and no longer the SDK.
const SPREAD: &str = "rmq.message.groups";
/// Maximum number of messages that are sampled from the end of each queue.
const SAMPLE: i64 = 256;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Rule {
    #[default]
    Apache,
    /// The rule of version 0.1.0: rendezvous hashing for the broker, and a remainder for the queue.
    Early,
}

/// Caches the inferred rule of each topic, until its settings change or it is deleted.
#[derive(Default)]
pub struct Rules(Mutex<HashMap<TopicName, (Weak<TopicConfig>, Rule)>>);

impl Rules {
    /// The rule of `topic`; `None` if nothing on this broker shows one.
    pub async fn here(
        &self,
        broker: &Arc<Broker>,
        topic: &Arc<TopicConfig>,
    ) -> Result<Option<Rule>, Refusal> {
        // Version 0.1.0 had no lite topics.
        if topic.attributes.contains_key(APACHE) || topic.is_lite() {
            return Ok(Some(Rule::Apache));
        }

        if let Some((settings, rule)) = self.0.lock().get(&topic.topic_name)
            && settings.as_ptr() == Arc::as_ptr(topic)
        {
            return Ok(Some(*rule));
        }

        let settings = topic.clone();
        let inferred =
            blocking(broker, move |broker| Ok(of_messages(&broker.store, &settings)?)).await?;

        let mut known = self.0.lock();
        known.retain(|_, (settings, _)| settings.strong_count() > 0);
        let rule = match inferred {
            None if topic.attributes.contains_key(SPREAD) => Some(Rule::Early),
            rule => rule,
        };
        if let Some(rule) = rule {
            known.insert(topic.topic_name.clone(), (Arc::downgrade(topic), rule));
        }
        Ok(rule)
    }
}

/// Infers the rule from the newest message that has a message group: with [`MARK`], it is Apache's. If the
/// samples have no such message but older ones exist, the mark on other messages decides. Blocks.
fn of_messages(store: &Store, topic: &TopicConfig) -> Result<Option<Rule>, StoreError> {
    let name = &topic.topic_name;
    let mut newest = None;
    let mut has_more = false;
    let mut is_of_apache = false;
    for queue in (0..topic.write_queue_nums).map(QueueId) {
        let first = store.min_offset(name, queue).0;
        let end = store.max_offset(name, queue).0;
        has_more |= end - first > SAMPLE;
        for offset in (first.max(end - SAMPLE)..end).rev().map(QueueOffset) {
            let Some(unit) = store.units(name, queue, offset, 1)?.pop() else { break };
            let bytes = store.record_of(&unit)?;
            let Some(Ok(record)) = bytes.as_deref().map(Record::decode) else { continue };
            match property_values(
                record.properties,
                [property::SHARDING_KEY, MARK, property::TRANSACTION_PREPARED],
            ) {
                // A command of rmq has placed this message, so it does not count as the newest one.
                [_, Some(PLACED_BY_TOOL), _] => is_of_apache = true,
                [Some(_), mark, None] => {
                    newest = newest.max(Some((unit.physical_offset, mark.is_some())));
                    break;
                }
                [None, Some(_), None] => is_of_apache = true,
                // The others show nothing. A message of a transaction has the mark under both
                // rules.
                _ => {}
            }
        }
    }

    let is_marked = match newest {
        Some((_, is_marked)) => is_marked,
        None if has_more => is_of_apache,
        None => return Ok(None),
    };
    Ok(Some(if is_marked { Rule::Apache } else { Rule::Early }))
}

/// The rule that the other brokers of `topic` follow.
pub async fn elsewhere(
    broker: &Broker,
    topic: &str,
    route: &TopicRouteData,
) -> Result<Rule, NoResponse> {
    let local_name = broker.config().broker_name.clone();
    for other in route.broker_datas.iter().filter(|other| *other.broker_name != *local_name) {
        let account = broker.acl.as_ref().and_then(|acl| acl.own_credentials());
        let Some(settings) = broker.registration.others.topic(other, topic, account).await? else {
            continue;
        };
        if settings.attributes.contains_key(APACHE) {
            break;
        }
        if settings.attributes.contains_key(SPREAD) {
            return Ok(Rule::Early);
        }
    }
    Ok(Rule::Apache)
}

/// Saves [`Rule::Apache`] in the topic. Later samples may contain no message with a message group.
pub async fn keep_apache(broker: &Arc<Broker>, topic: &TopicConfig) -> Result<(), Refusal> {
    if topic.attributes.contains_key(APACHE) {
        return Ok(());
    }
    let name = topic.topic_name.clone();
    blocking(broker, move |broker| set_attribute(broker, &name, APACHE, "apache")).await
}

/// For [`Rule::Early`]: whether this broker forwards message groups to other brokers. It keeps the choice of the
/// SDK until it has once found the topic consumed to its end.
pub async fn begin_to_spread(broker: &Arc<Broker>, topic: Arc<TopicConfig>) -> bool {
    if topic.attributes.contains_key(SPREAD) {
        return true;
    }
    if !is_consumed(&broker.store, &broker.offsets, &topic) {
        return false;
    }

    let setting = blocking(broker, move |broker| {
        if broker.store.wait_for_dispatch(INDEXING)
            && is_consumed(&broker.store, &broker.offsets, &topic)
        {
            set_attribute(broker, &topic.topic_name, SPREAD, "placed")?;
        }
        Ok(broker
            .topics
            .get(&topic.topic_name)
            .is_some_and(|current| current.attributes.contains_key(SPREAD)))
    });
    setting.await.unwrap_or(false)
}

fn set_attribute(broker: &Broker, topic: &str, name: &str, value: &str) -> Result<(), Refusal> {
    if let Some(current) =
        broker.topics.get(topic).filter(|current| !current.attributes.contains_key(name))
    {
        let mut changed = (*current).clone();
        changed.attributes.insert(name.to_owned(), value.to_owned());
        broker.topics.put(changed);
        confirm(broker)?;
    }
    Ok(())
}

/// Whether each queue is empty, or has consumer groups that are all at its end.
fn is_consumed(store: &Store, offsets: &Offsets, topic: &TopicConfig) -> bool {
    let name = &topic.topic_name;
    let groups = offsets.groups_of(&topic.topic_name);
    (0..topic.write_queue_nums.max(topic.read_queue_nums)).map(QueueId).all(|queue| {
        let end = store.max_offset(name, queue);
        let is_at_end = |group: &GroupName| offsets.get(group, name, queue) >= Some(end);
        store.min_offset(name, queue) >= end || (!groups.is_empty() && groups.iter().all(is_at_end))
    })
}

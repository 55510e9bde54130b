//! Moves a consumer group from its plain topic to the topic of the same name in a namespace.
//!
//! The group stays out while it has unread messages under its plain name, which nobody would read afterwards.
//! Then it begins at the first message in the namespace, wherever its running members were in the plain topic.

use std::collections::BTreeSet;

use parking_lot::Mutex;

use crate::Broker;
use crate::operations::lifecycle::move_group;
use crate::operations::progress::lag::Lag;
use crate::state::catalog::fences::fence::Stage;
use crate::state::catalog::offsets::key_of;
use rmq_protocol::bodies::health::in_any_namespace;
use rmq_protocol::frame::Response;
use rmq_protocol::names::{QueueId, RETRY_TOPIC_PREFIX, retry_topic};
use rmq_protocol::request::namespace::Namespace;
use rmq_protocol::request::responses::ResponseCode;
use rmq_util::text::escaping::quoted;

/// Maximum number of held groups that are remembered for the doctor.
const MAX_HELD: usize = 64;

/// Maximum number of missing topics that are remembered with their namespace, which clients choose freely.
const MAX_MISSING: usize = 1024;

/// What the broker has seen of clients with a namespace since its start.
#[derive(Default)]
pub struct Namespaces {
    /// The plain topics and groups that were refused a namespace. Its lock also orders the moves.
    held: Mutex<BTreeSet<(String, String)>>,
    /// The full names of topics in whose place clients have used the plain ones.
    missing: Mutex<BTreeSet<String>>,
}

/// Whether a client uses `full_topic` instead of the `plain` topic. That stays so after its deletion: while it is
/// created again, messages must not go to a topic that other namespaces share.
pub fn uses_own_topic(broker: &Broker, full_topic: &str, plain: &str) -> bool {
    let has_own = has_topic(broker, full_topic);
    if !has_own && broker.topics.get(plain).is_some() {
        let mut missing = broker.namespaces.missing.lock();
        if !missing.contains(full_topic) {
            let has_room = missing.len() < MAX_MISSING;
            missing.insert(if has_room { full_topic.to_owned() } else { in_any_namespace(plain) });
        }
    }
    has_own
}

fn has_topic(broker: &Broker, full_topic: &str) -> bool {
    broker.topics.get(full_topic).is_some() || broker.store.was_deleted(full_topic)
}

/// The topics whose creation would take clients away from a plain topic.
pub fn missing(broker: &Broker) -> Vec<String> {
    let mut missing = broker.namespaces.missing.lock();
    missing.retain(|topic| !has_topic(broker, topic));
    missing.iter().cloned().collect()
}

/// Lets the plain `group` consume the plain `topic` in `namespace`.
pub fn enter(
    broker: &Broker,
    namespace: &Namespace,
    topic: &str,
    group: &str,
) -> Result<(), Response> {
    let full_topic = namespace.full(topic);
    let full_group = namespace.full(group);
    let must_move = || {
        !broker.offsets.of_group(group, topic).is_empty()
            && broker.offsets.of_group(&full_group, &full_topic).is_empty()
    };
    if topic.starts_with(RETRY_TOPIC_PREFIX) || !must_move() {
        return Ok(());
    }

    let mut held = broker.namespaces.held.lock();
    if let Some((unread_topic, count)) = unread(broker, topic, group) {
        if held.len() < MAX_HELD && held.insert((topic.to_owned(), group.to_owned())) {
            tracing::warn!(group, topic, %namespace, "unread messages keep a group out of its namespace");
        }
        let remark = format!(
            "the topic {full_topic} exists, but the group {group} has {count} unread messages in \
             {unread_topic}. Consume them without the namespace, or skip them: rmq offset reset {} {} --to last",
            quoted(group),
            quoted(&unread_topic)
        );
        return Err(Response::refuse(ResponseCode::NoPermission, remark));
    }

    held.remove(&(topic.to_owned(), group.to_owned()));
    if must_move() && !broker.config().is_slave() {
        let queues = broker.topics.get(&full_topic).map_or(0, |settings| settings.read_queue_nums);
        for queue in (0..queues).map(QueueId) {
            let place = (&*full_group, &*full_topic, queue);
            let first = broker.store.min_offset(&full_topic, queue);
            move_group(broker, place, first, Some(Stage::NotNotified));
        }
    }
    Ok(())
}

/// The topic in which `group` has unread messages of `topic`, and their number. That can be its retry topic.
fn unread(broker: &Broker, topic: &str, group: &str) -> Option<(String, i64)> {
    [topic, &retry_topic(group)].into_iter().find_map(|topic| {
        let queues = broker.offsets.of_group(group, topic).into_keys();
        let count = queues.map(|queue| Lag::of(broker, (group, topic, queue)).messages).sum();
        (count > 0).then(|| (topic.to_owned(), count))
    })
}

/// `TOPIC@GROUP` for the unread messages that keep groups out of their namespaces.
pub fn held(broker: &Broker) -> Vec<String> {
    let held = broker.namespaces.held.lock().clone();
    let key =
        |(topic, group): &(String, String)| Some(key_of(&unread(broker, topic, group)?.0, group));
    held.iter().filter_map(key).collect()
}

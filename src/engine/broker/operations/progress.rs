//! Where consumer groups stand, for every kind of client.

use std::time::Instant;

use crate::engine::broker::Broker;
use crate::engine::broker::parts::catalog::groups::Groups;
use crate::engine::broker::parts::catalog::losses::GroupQueue;
use crate::engine::broker::parts::catalog::offsets::Offsets;
use crate::engine::broker::parts::online::consumers::Consumers;
use crate::engine::broker::stats::paces::QueueMark;
use crate::engine::protocol::bodies::groups::heartbeat::{ConsumeFromWhere, ConsumeType};
use crate::engine::protocol::bodies::policy::kept_by_name;
use crate::engine::protocol::bodies::topic_config::PERM_READ;
use crate::engine::protocol::name_rules::{BUILT_IN_GROUPS, is_system_group};
use crate::engine::protocol::names::{
    GroupName, QueueId, QueueOffset, RETRY_TOPIC_PREFIX, TopicName,
};
use crate::engine::store::Store;
use crate::engine::util::generics::SortIndirect;

/// The offset from which on a group has not finished a queue. It can be below the first one of the queue.
pub fn oldest_unfinished(
    offsets: &Offsets,
    store: &Store,
    place @ (group, topic, queue): GroupQueue<'_>,
) -> QueueOffset {
    let committed = offsets.get(group, topic, queue).filter(|offset| offset.0 >= 0);
    committed.unwrap_or_else(|| {
        offsets.starts.get(place).unwrap_or_default().max(store.min_offset(topic, queue))
    })
}

/// The offsets of the messages that exist and wait for a group.
pub fn waiting_offsets(
    offsets: &Offsets,
    store: &Store,
    place @ (_, topic, queue): GroupQueue<'_>,
) -> std::ops::Range<QueueOffset> {
    oldest_unfinished(offsets, store, place).max(store.min_offset(topic, queue))
        ..store.max_offset(topic, queue)
}

/// Brokers and tools keep offsets of their own, and a deleted group can leave some behind.
pub fn is_of_users(groups: &Groups, group: &str) -> bool {
    !is_system_group(group) && !BUILT_IN_GROUPS.contains(&group) && groups.get(group).is_some()
}

/// Whether the members of `group` are online for other topics only.
pub fn has_unsubscribed(consumers: &Consumers, group: &str, topic: &str) -> bool {
    // Members that acknowledge each message get their retries without a subscription.
    !topic.starts_with(RETRY_TOPIC_PREFIX)
        && consumers.topics_of(group).is_some_and(|own| !own.is_empty() && !own.contains(topic))
}

/// The topics and groups that have a lag: those with offsets or, while a group is online, those that
/// its members subscribe to and share.
pub fn consumed_topics(offsets: &Offsets, consumers: &Consumers) -> Vec<(TopicName, GroupName)> {
    let mut pairs = offsets.pairs();
    pairs.retain(|(topic, group)| !has_unsubscribed(consumers, group, topic));
    for group in consumers.online_groups() {
        let online = consumers.connections(&group);
        let topics = online.iter().flat_map(|online| online.shared_topics());
        pairs.extend(topics.map(|topic| (topic.clone(), group.clone())));
    }
    pairs.order();
    pairs.dedup();
    pairs
}

/// Where a member begins a queue for which its group has no offset. `None` leaves that to the member.
pub fn start_of(
    broker: &Broker,
    place @ (group, topic, queue): GroupQueue<'_>,
) -> Option<QueueOffset> {
    let Broker { offsets, store, .. } = broker;
    if broker
        .groups
        .get(group)
        .is_some_and(|own| kept_by_name(&own.attributes).any(|kept| kept == topic))
    {
        return Some(store.min_offset(topic, queue));
    }
    if broker.is_young(topic, queue) {
        return Some(store.purged_to(topic, queue));
    }
    let committed = offsets.of_group(group, topic);
    let wish = broker.consumers.connections(group).map(|online| online.consume_from_where);
    let is_from_first =
        matches!(wish, None | Some(ConsumeFromWhere::FirstOffset | ConsumeFromWhere::MinOffset));
    if committed.values().all(|offset| offset.0 < 0) {
        if !is_from_first && let Some(settings) = broker.topics.get(topic) {
            let is_from_end =
                |id| wish != Some(ConsumeFromWhere::Timestamp) && !broker.is_young(topic, id);
            let start =
                |id| if is_from_end(id) { store.max_offset(topic, id) } else { QueueOffset(0) };
            offsets.starts.note(
                group,
                topic,
                (0..settings.read_queue_nums).map(QueueId).map(start),
            );
        }
        return None;
    }
    // An application that pulls by itself can begin elsewhere than its heartbeat says.
    let began_at_ends = committed
        .iter()
        .all(|(id, offset)| offsets.starts.get((group, topic, *id)) <= Some(*offset));
    match offsets.starts.get(place).filter(|_| began_at_ends && !is_from_first) {
        Some(_) if wish == Some(ConsumeFromWhere::Timestamp) => None,
        start => Some(start.unwrap_or_default().max(store.min_offset(topic, queue))),
    }
}

/// Notes how far each group has come.
pub fn sample_paces(broker: &Broker, now: Instant) {
    let Broker { offsets, store, consumers, .. } = broker;
    for (topic, group) in consumed_topics(offsets, consumers) {
        let Some(settings) = broker.topics.get(&topic) else { continue };
        // An operator pauses consumers by withdrawing one of these.
        let may_consume = settings.perm & PERM_READ != 0
            && broker.groups.get(&group).is_some_and(|own| own.consume_enable);
        let is_served = may_consume
            && consumers.subscription(&group, &topic).is_some_and(|own| !own.broadcasting);
        let cursors = broker.pops.get(&topic, &group);
        // An application that pulls by itself may commit rarely, for example with each checkpoint.
        let pulls_itself = is_served
            && consumers
                .connections(&group)
                .is_some_and(|own| own.consume_type == ConsumeType::Actively);
        let pulled = |id| {
            pulls_itself.then(|| broker.stats.by_topic.pulled_to(&group, &topic, id)).flatten()
        };
        let mark = |id| {
            let waiting = waiting_offsets(offsets, store, (&group, &topic, id));
            let (oldest, first) = (waiting.start, store.min_offset(&topic, id));
            let of_cursor = cursors.as_ref().and_then(|own| {
                own.inspect(offsets, id, |cursor| {
                    // A message that waits for its retry holds nobody up, unless the order demands it.
                    let is_held = cursor.first_owner().is_some() || cursor.holds_back();
                    let front = if is_held { oldest } else { cursor.next().max(first) };
                    (cursor.next().plus(-(cursor.open().len() as i64)), front)
                })
            });
            let (finished, front) = of_cursor
                .unwrap_or_else(|| (oldest, pulled(id).map_or(oldest, |next| next.max(oldest))));
            QueueMark {
                first,
                finished,
                front: Some(front).filter(|front| is_served && *front < waiting.end),
            }
        };
        broker.paces.note(
            &group,
            &topic,
            (0..settings.read_queue_nums).map(QueueId).map(mark).collect(),
            now,
        );
    }
    broker.paces.forget_older(now);
}

//! Reports the progress of consumer groups, for every kind of client.

pub mod activity;
pub mod beginning;
pub mod first_reads;
pub mod kinds;
pub mod lag;
pub mod observer;

use std::time::Instant;

use std::collections::BTreeSet;

use self::observer::Observer;
use crate::Broker;
use crate::filter::message_filter::MessageFilter;
use crate::operations::read_checks::read_limits;
use crate::state::catalog::groups::Groups;
use crate::state::catalog::losses::GroupQueue;
use crate::state::catalog::offsets::Offsets;
use crate::state::online::consumers::Interest;
use rmq_protocol::bodies::groups::heartbeat::ConsumeFromWhere;
use rmq_protocol::bodies::policy::kept_by_name;
use rmq_protocol::message::record::Record;
use rmq_protocol::names::{GroupName, QueueId, QueueOffset, TopicName, retry_topic};
use rmq_store::Store;

pub use crate::state::catalog::groups::is_built_in;

/// The offset from which on a group has not finished a queue. It can be below the first one of the queue.
pub fn oldest_unfinished(offsets: &Offsets, store: &Store, place: GroupQueue<'_>) -> QueueOffset {
    let (group, topic, queue) = place;
    let committed = offsets.get(group, topic, queue).filter(|offset| offset.0 >= 0);
    committed.unwrap_or_else(|| {
        offsets.starts.get(place).unwrap_or_default().max(store.min_offset(topic, queue))
    })
}

/// The offsets of the messages that exist and wait for a group.
pub fn waiting_offsets(
    offsets: &Offsets,
    store: &Store,
    place: GroupQueue<'_>,
) -> std::ops::Range<QueueOffset> {
    let (_, topic, queue) = place;
    let start = oldest_unfinished(offsets, store, place).max(store.min_offset(topic, queue));
    start..store.max_offset(topic, queue)
}

/// Whether `group` exists and belongs to an application. Brokers and tools keep offsets too, and a
/// deleted group can leave offsets behind.
pub fn is_of_users(groups: &Groups, group: &str) -> bool {
    !is_built_in(group) && groups.get(group).is_some()
}

/// Whether an operator has named `topic` in the mark of `group`.
fn keeps_by_name(groups: &Groups, group: &str, topic: &str) -> bool {
    groups
        .get(group)
        .is_some_and(|settings| kept_by_name(&settings.attributes).any(|kept| kept == topic))
}

/// Whether `group` gets all messages of `topic` although it has no offsets there: its mark has kept them, or it
/// may read the topic on other masters.
pub fn begins_at_first(broker: &Broker, group: &str, topic: &str) -> bool {
    keeps_by_name(&broker.groups, group, topic)
        || broker.topics.ages.lacks_readers(topic)
        || (broker.marks.has_consumed(group, topic)
            && broker.offsets.of_group(group, topic).is_empty())
}

/// Each lite group with its parent. Such a group has a lag before it has offsets.
pub fn lite_bindings(groups: &Groups) -> Vec<(TopicName, GroupName)> {
    let bound = groups.table().select(|group| group.lite_parent().is_some());
    bound
        .iter()
        .filter_map(|group| Some((group.lite_parent()?.into(), group.group_name.clone())))
        .collect()
}

/// The topics and groups that have a lag: those with offsets, unless the group has left the topic,
/// their retry topics, those that online members subscribe to and share, and the lite groups with their parents.
pub fn consumed_topics(broker: &Broker) -> Vec<(TopicName, GroupName)> {
    let consumers = &broker.consumers;
    let mut pairs = begun_topics(broker);
    pairs.retain(|(topic, group)| !consumers.has_left(group, topic));
    for group in consumers.online_groups() {
        let online = consumers.connections(&group);
        let topics = online.iter().flat_map(|online| online.shared_topics());
        pairs.extend(topics.map(|topic| (topic.clone(), group.clone())));
    }
    pairs.extend(lite_bindings(&broker.groups));
    pairs.sort();
    pairs.dedup();
    pairs
}

/// The topics in which groups have offsets, and each [`retry_topic_without_offset`] of these groups.
pub fn begun_topics(broker: &Broker) -> Vec<(TopicName, GroupName)> {
    let mut pairs = broker.offsets.pairs();
    let groups = BTreeSet::from_iter(pairs.iter().map(|(_, group)| group.clone()));
    for group in groups {
        pairs.extend(retry_topic_without_offset(broker, &group).map(|topic| (topic, group)));
    }
    pairs
}

/// The retry topic of `group`, if it has had messages and the group has no offset there. A member
/// that stops soon after its start leaves it like that.
pub fn retry_topic_without_offset(broker: &Broker, group: &GroupName) -> Option<TopicName> {
    let topic = retry_topic(group);
    let is_used = broker.store.max_offset(&topic, QueueId(0)) > QueueOffset(0);
    (is_used && broker.offsets.of_group(group, &topic).is_empty()).then_some(topic)
}

/// Where a member begins a queue for which its group has no offset. `None` leaves that to the member.
pub fn start_of(broker: &Broker, place: GroupQueue<'_>) -> Option<QueueOffset> {
    let (group, topic, queue) = place;
    let Broker { offsets, store, .. } = broker;
    if begins_at_first(broker, group, topic) {
        return Some(store.min_offset(topic, queue));
    }
    // A queue is young if its first message still exists and is recent, or if the table of offsets
    // is lost. As in Apache, a new group then reads the whole queue.
    if broker.is_young(topic, queue) {
        return Some(store.min_offset(topic, queue));
    }

    let committed = offsets.of_group(group, topic);
    let start_from = broker.consumers.connections(group).map(|online| online.consume_from_where);
    let is_from_first = matches!(
        start_from,
        None | Some(ConsumeFromWhere::FirstOffset | ConsumeFromWhere::MinOffset)
    );

    // The group is new in this topic. The member chooses, and the ends of all queues are remembered
    // for later requests.
    if committed.values().all(|offset| offset.0 < 0) {
        if !is_from_first && let Some(settings) = broker.topics.get(topic) {
            let is_from_end =
                |id| start_from != Some(ConsumeFromWhere::Timestamp) && !broker.is_young(topic, id);
            let start =
                |id| if is_from_end(id) { store.max_offset(topic, id) } else { QueueOffset(0) };
            offsets.starts.record(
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
    let remembered = offsets.starts.get(place);
    let start = if began_at_ends && !is_from_first { remembered } else { None };
    // The group has offsets in other queues. It begins this queue at the remembered end, if that
    // applies, and otherwise at the first message. A start by time is left to the member.
    match start {
        Some(_) if start_from == Some(ConsumeFromWhere::Timestamp) => None,
        start => Some(start.unwrap_or_default().max(store.min_offset(topic, queue))),
    }
}

/// The first message from `from` on that the subscription of the online members selects. Blocks.
pub fn first_selected(
    broker: &Broker,
    place: GroupQueue<'_>,
    from: QueueOffset,
) -> Option<QueueOffset> {
    let (group, topic, queue) = place;
    let subscription = broker.consumers.subscription(group, topic)?.subscription;
    let expression = broker.filters.get(group, topic).and_then(|filter| filter.expression.clone());
    let filter = MessageFilter::new(subscription, expression);
    let read = broker.store.read(topic, queue, from, &read_limits(&broker.config(), 1), &filter);
    Record::decode(read.records.first()?).ok().map(|record| record.queue_offset)
}

/// Records the progress of each group, and which topics it has left.
pub fn sample_paces(broker: &Broker, now: Instant) {
    let Broker { offsets, consumers, .. } = broker;
    let interests = offsets.pairs().into_iter().map(|(topic, group)| {
        let interest = match consumers.interest(&group, &topic) {
            Interest::Ignores if keeps_by_name(&broker.groups, &group, &topic) => {
                Interest::Consumes
            }
            interest => interest,
        };
        (group, topic, interest)
    });
    consumers.left_topics.record(interests.collect(), now);

    for (topic, group) in consumed_topics(broker) {
        let Some(observer) = Observer::new(broker, &group, &topic, now) else { continue };
        let marks = observer.queue_ids().map(|id| observer.observe(id).mark);
        broker.paces.record(&group, &topic, marks.collect(), now);
        // A member drops the messages that the filter of another member has let through.
        if !consumers.agree(&group) {
            broker.stats.by_topic.forget_filters(&group, &topic);
        }
    }
    broker.paces.forget_older(now);
}

//! Stores a consumed message again, as a retry or as a dead letter.

use std::sync::Arc;

use super::caller::{Caller, Refusal};
use super::dead_letter::DEAD_LETTER_QUEUE;
use super::send::checks::group_not_exist;
use crate::Broker;
use crate::acl::Actions;
use crate::state::appends::{NotPut, Outcome};
use crate::state::waiting::workers::Class;
use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use rmq_protocol::bodies::growing::MOVED_UNREAD;
use rmq_protocol::bodies::policy::retention_of;
use rmq_protocol::message::properties::{property, property_value, with_properties};
use rmq_protocol::message::record::{MAX_PROPERTIES_LEN, MAX_TOPIC_LEN, Record, RecordLimit};
use rmq_protocol::name_rules::hides_messages;
use rmq_protocol::names::{
    DEAD_LETTER_TOPIC_PREFIX, PhysicalOffset, QueueId, RETRY_TOPIC_PREFIX, topic_of_pop_retries,
};
use rmq_protocol::request::responses::ResponseCode;
use rmq_store::{Kind, RefusedReason, Store};

/// Whether a purge has cancelled all further attempts with a message. A retention does not cancel
/// them: it can delete a message that is in a listener, and it keeps retries and dead letters.
pub fn is_withdrawn(broker: &Broker, record: &Record<'_>) -> bool {
    let has_retention = || {
        broker
            .topics
            .get(record.topic)
            .is_some_and(|topic| retention_of(&topic.attributes).is_some())
    };
    broker.store.is_purged(record)
        && (!has_retention()
            || broker.store.has_purged_waiting(record.topic, record.physical_offset))
}

/// Whether a failed message for the retry or dead-letter topic `topic` is stored although the disk is
/// full. Otherwise the group that has filled the disk could not get past the message. Retries leave
/// half of the remaining space to dead letters and to the files of the broker.
pub fn may_use_reserve(store: &Store, topic: &str) -> bool {
    if store.refusal() != Some(RefusedReason::DiskFull) {
        return false;
    }
    let full = store.config().disk_warning_ratio;
    let share = if topic.starts_with(DEAD_LETTER_TOPIC_PREFIX) { 0.9 } else { 0.5 };
    store.log_space_below(full + (1.0 - full) * share).is_ok_and(|bytes| bytes > 0)
}

/// Stores `record` in the dead-letter topic of `group`. Blocks.
pub fn move_to_dead_letters(
    broker: &Broker,
    group: &SubscriptionGroupConfig,
    record: &[u8],
) -> Result<(), NotPut> {
    let topic = broker.announcer().dead_letters(&group.group_name).ok_or(NotPut::Unknown)?;
    // The bytes are mapped, and can be damaged after they were read. The next read counts that loss.
    let record = Record::decode(record).map_err(|_| NotPut::Unknown)?;
    if is_withdrawn(broker, &record) {
        return Ok(());
    }
    // A resent dead letter goes to the consumers of the topic that the record names.
    let popped_topic = topic_of_pop_retries(&group.group_name, record.topic);
    let record = Record { topic: popped_topic.unwrap_or(record.topic), ..record };
    put_again(broker, &record, (&topic.topic_name, DEAD_LETTER_QUEUE), 0)?
        .first_blocking()
        .map(drop)
}

/// Stores the message at `offset` in the log as a dead letter of `group`, for `caller`. Blocks.
pub fn dead_letter_at(
    broker: &Arc<Broker>,
    caller: &Caller,
    group: &str,
    offset: PhysicalOffset,
) -> Result<(), Refusal> {
    let settings = broker.groups.get(group).ok_or_else(|| group_not_exist(group))?;
    let failed = |remark: String| Refusal::new(ResponseCode::SystemError, remark);
    let record = broker.store.record_at(offset, None).ok().flatten();
    let record = record.ok_or_else(|| failed(format!("there is no message at offset {offset}")))?;
    caller.check_record(&record, Actions::SUB)?;
    move_to_dead_letters(broker, &settings, &record).map_err(|error| failed(error.to_string()))
}

/// The topic from which a consumer group has first received `record`. The property `RETRY_TOPIC`
/// counts only in a retry: elsewhere, it is left from a retry that an application has sent on.
pub fn first_topic<'r>(record: &Record<'r>) -> &'r str {
    if !record.topic.starts_with(RETRY_TOPIC_PREFIX) && !hides_messages(record.topic) {
        return record.topic;
    }
    property_value(record.properties, property::RETRY_TOPIC).unwrap_or(record.topic)
}

/// Submits `record` again, to be delivered to `place` after the delay of `level`. Keeps its body,
/// flags, born host and store host.
pub fn put_again(
    broker: &Broker,
    record: &Record<'_>,
    place: (&str, QueueId),
    level: i32,
) -> Result<Outcome, NotPut> {
    let (target_topic, target_queue) = place;
    // The delivery of a delayed copy would fail.
    if target_topic.len() > MAX_TOPIC_LEN {
        return Err(RecordLimit::Topic(target_topic.len()).into());
    }

    let known = |name| property_value(record.properties, name);
    let origin_id = known(property::ORIGIN_MESSAGE_ID).map(str::to_owned);
    let origin_id = origin_id.unwrap_or_else(|| record.offset_message_id());
    let properties = with_properties(
        record.properties,
        &[
            (property::RETRY_TOPIC, Some(first_topic(record))),
            (property::ORIGIN_MESSAGE_ID, Some(&*origin_id)),
            (property::DELAY, Some(&*level.to_string())),
            (property::WAIT, Some("false")),
        ],
    );

    // A record with the flag of a prepared or rolled-back transaction gets no place in a queue, so
    // it cannot wait in the queue of a delay level.
    let is_queued = Kind::of_sys_flag(record.sys_flag).is_queued();
    let redirect = if is_queued { broker.delay.redirect(level, place, &properties) } else { None };
    let (topic, queue_id, properties) = match &redirect {
        Some(redirect) => (redirect.topic, redirect.queue_id, &*redirect.properties),
        None if properties.len() > MAX_PROPERTIES_LEN
            && target_topic.starts_with(DEAD_LETTER_TOPIC_PREFIX) =>
        {
            (target_topic, target_queue, &*fewest_properties(record))
        }
        None => (target_topic, target_queue, &*properties),
    };

    let puts = broker.appender.flushed().with_reserve(may_use_reserve(&broker.store, target_topic));
    let mut puts = puts.for_client(Class::Send.queue_timeout(&broker.config()));
    puts.add(&Record {
        topic,
        queue_id,
        properties,
        reconsume_times: record.reconsume_times.saturating_add(1),
        prepared_transaction_offset: PhysicalOffset::default(),
        ..record.clone()
    })?;
    let submitted = puts.submit()?;

    if let Some(group) = target_topic.strip_prefix(DEAD_LETTER_TOPIC_PREFIX) {
        broker.stats.events.dead_letter(first_topic(record), group);
    }
    Ok(submitted)
}

/// The properties for a dead letter whose usual properties would be too long. Those of the producer
/// are all kept.
fn fewest_properties(record: &Record<'_>) -> String {
    let topic = Some(first_topic(record));
    let changes =
        [(property::CLUSTER, None), (property::MSG_REGION, None), (property::RETRY_TOPIC, topic)];
    let with_topic = with_properties(record.properties, &changes);
    if with_topic.len() <= MAX_PROPERTIES_LEN { with_topic } else { record.properties.to_owned() }
}

/// Whether `record` in a retry topic is no retry, but an unread message that `rmq broker retire` has moved. The
/// filters of a group apply only to these: any other message there was meant for the group.
pub fn is_moved_unread(record: &Record<'_>) -> bool {
    let origin = property_value(record.properties, property::COPY_ORIGIN);
    record.reconsume_times <= 0 && origin.is_some_and(|origin| origin.starts_with(MOVED_UNREAD))
}

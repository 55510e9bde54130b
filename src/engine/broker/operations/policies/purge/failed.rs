//! Spares the messages that wait for their next attempt from a retention.
//!
//! A consumer that pulls sends a failed message to the retry topic of its group. With POP and gRPC,
//! the message stays open in its queue, so the retention must wait for it. If no member comes for its
//! next attempt, it moves to the retry topic too. The functions block on disk I/O.

use std::sync::Arc;

use crate::Broker;
use crate::operations::dead_letter::Failure;
use crate::operations::pop::receive::Message;
use crate::operations::retry::{move_to_dead_letters, put_again};
use crate::state::appends::NotPut;
use crate::state::pop::Progress;
use crate::state::pop::cursor::{Cursor, Open};
use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use rmq_protocol::message::record::Record;
use rmq_protocol::names::{ClientId, QueueId, QueueOffset, retry_topic};
use rmq_store::StoreError;
use rmq_util::clock::TimestampMs;

/// Milliseconds for which a message can be visible before it counts as abandoned. An active group
/// receives the message sooner, and so keeps its order.
const ABANDONED_MS: i64 = 30_000;
/// Maximum number of messages of a group and queue that one round moves.
const MAX_MOVED: usize = 256;

/// The first message before `end` that a group has received and not finished, or else `end`.
///
/// First moves the abandoned messages that would hold up the retention to the retry topics.
pub fn first_awaited(
    broker: &Broker,
    topic: &str,
    queue: QueueId,
    end: QueueOffset,
) -> QueueOffset {
    let groups = broker.pops.of_topic(topic);
    let first_open = |counts: &dyn Fn(&Progress, &Open) -> bool, end| {
        let stored = broker.store.min_offset(topic, queue)..end;
        let first_of_group = groups.iter().filter_map(|progress| {
            let first = |cursor: &Cursor| {
                let mut in_flight = cursor.in_flight_in(stored.clone());
                in_flight.find(|(_, open)| counts(progress, open)).map(|(offset, _)| offset)
            };
            progress.inspect(&broker.offsets, queue, first).flatten()
        });
        first_of_group.min().unwrap_or(end)
    };

    // A move breaks the order of a group, so it is made only for a message that then expires.
    let expiring = first_open(&|progress, open| !is_abandoned(broker, progress, open), end);
    for progress in &groups {
        if let Err(error) = move_abandoned(broker, progress, queue, expiring) {
            tracing::warn!(%error, topic, group = %progress.group, "a failed message holds up a retention");
        }
    }
    first_open(&|_, _| true, expiring)
}

/// Like [`first_awaited`], for the lite groups of `parent`. They have no retry topic, so their
/// abandoned messages expire.
pub fn first_awaited_in_lite_topics(
    broker: &Broker,
    parent: &str,
    queue: QueueId,
    end: QueueOffset,
) -> Result<QueueOffset, StoreError> {
    let mut first = end;
    for reading in broker.lite.all().iter().filter(|reading| *reading.parent == *parent) {
        let awaited = reading.backlog().first_awaited(abandoned_before(broker));
        if let Some(awaited) = awaited {
            first = first.min(broker.store.min_offset_after(parent, queue, awaited)?);
        }
    }
    Ok(first)
}

/// A message that has been visible since this time is abandoned.
fn abandoned_before(broker: &Broker) -> TimestampMs {
    TimestampMs(broker.pops.now().0 - ABANDONED_MS)
}

fn is_abandoned(broker: &Broker, progress: &Progress, open: &Open) -> bool {
    let is_online = |owner: &ClientId| broker.consumers.is_present(&progress.group, owner);
    open.visible <= abandoned_before(broker)
        && !open.recipient.owner.as_ref().is_some_and(is_online)
}

/// Moves the abandoned messages before `end` to the retry topic or the dead letters of their group.
fn move_abandoned(
    broker: &Broker,
    progress: &Arc<Progress>,
    queue: QueueId,
    end: QueueOffset,
) -> Result<(), NotPut> {
    let Progress { topic, group, .. } = &**progress;
    let Some(settings) = broker.groups.get(group) else { return Ok(()) };
    let abandoned = |cursor: &Cursor| {
        let in_flight = cursor.in_flight_in(broker.store.min_offset(topic, queue)..end);
        let abandoned = in_flight.filter(|(_, open)| is_abandoned(broker, progress, open));
        Vec::from_iter(abandoned.take(MAX_MOVED).map(|(offset, open)| (offset, open.clone())))
    };

    for (offset, open) in progress.inspect(&broker.offsets, queue, abandoned).unwrap_or_default() {
        let unit = broker.store.units(topic, queue, offset, 1).map_err(|_| NotPut::Unknown)?.pop();
        let record = match unit {
            Some(unit) => broker.store.record_of(&unit).map_err(|_| NotPut::Unknown)?,
            None => None,
        };
        match record {
            Some(record) => {
                // The copy counts one further attempt.
                let earlier_deliveries = open.deliveries - 1;
                let message = Message { queue, offset, record, earlier_deliveries };
                let failure = if settings.consume_message_orderly || open.is_in_order() {
                    Failure::AbandonedInOrder
                } else {
                    Failure::Abandoned { deliveries: open.deliveries }
                };
                if failure.is_dead_letter(settings.retry_max_times) {
                    move_to_dead_letters(broker, &settings, &message.counted_record())?
                } else {
                    put_in_retry_topic(broker, &settings, &message.counted_record())?
                }
            }
            None => broker.loss_counter().count_damaged((group, topic, queue), offset),
        }

        // If a member has just taken the message, it stays open, and arrives twice.
        progress.update(&broker.offsets, queue, |cursor| {
            cursor.close_unless_taken(offset, open.popped)
        });
    }
    Ok(())
}

fn put_in_retry_topic(
    broker: &Broker,
    group: &SubscriptionGroupConfig,
    record: &[u8],
) -> Result<(), NotPut> {
    let name = retry_topic(&group.group_name);
    let queues = group.retry_queue_nums.max(1);
    let topic = broker.announcer().create(&name, queues, 0).ok_or(NotPut::Unknown)?;
    let record = Record::decode(record).map_err(|_| NotPut::Unknown)?;
    put_again(broker, &record, (&topic.topic_name, QueueId(0)), 0)?.first_blocking()?;
    Ok(())
}

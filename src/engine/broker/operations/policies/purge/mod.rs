//! Purges or deletes the messages of a topic for an operator. `store/purges.rs` follows the state records that
//! this module writes. The functions block on disk I/O.

mod failed;
pub mod retention;
mod retries;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use self::retries::{DueRetries, due_retries, retry_queues};
use crate::Broker;
use crate::operations::policies::keeping::{kept_topics, marked_groups_of, readers_of};
use crate::operations::progress::lag::Lag;
use crate::operations::progress::waiting_offsets;
use crate::operations::rescue::hidden_queues;
use crate::state::appends::NotPut;
use crate::state::timers::schedule::Delivered;
use rmq_protocol::bodies::policy::space::{PurgeEffect, Unread};
use rmq_protocol::bodies::topic_config::TopicConfig;
use rmq_protocol::frame::Response;
use rmq_protocol::headers::rmq_only::PurgeHeader;
use rmq_protocol::name_rules::PURGE_TOPIC;
use rmq_protocol::names::{PhysicalOffset, QueueId, QueueOffset, retry_topic};
use rmq_protocol::request::responses::ResponseCode;
use rmq_store::{Purge, Purger, StoreError, topics_behind};
use rmq_util::clock::TimestampMs;

/// Longest wait until the whole log is in the consume queues.
const DISPATCH_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum number of queues in one entry of a state record.
const ENTRY_QUEUES: usize = 64;
/// Maximum number of bytes that such an entry has.
const ENTRY_LEN: u64 = 2048;
/// Maximum number of bytes in a state record.
const MAX_RECORD_LEN: u64 = 256 << 10;

/// Applies the new state records about purges, and counts what groups lose by them.
fn follow(broker: &Broker) -> Result<(), StoreError> {
    broker
        .store
        .follow_purges(&|purger, purges| broker.loss_counter().before_purges(purger, purges))
}

/// Like [`follow`]. After a failure, the next call tries again.
pub fn follow_or_warn(broker: &Broker) {
    if let Err(error) = follow(broker) {
        tracing::warn!(%error, "a purge has no effect yet");
    }
}

/// Returns the effect that [`purge`] would have.
pub fn preview(broker: &Broker, request: &PurgeHeader) -> Result<PurgeEffect, Response> {
    let mut timers = broker.timers.state.lock();
    let delivered = timers.get_or_insert_with(|| broker.load_timers()).delivered().clone();
    drop(timers);

    // The lock of the timers is not held during the search.
    let purge = plan(broker, request)?;
    let waiting = HiddenCounts::of_purge(broker, &delivered, &purge)?;
    Ok(effect(broker, &purge, &waiting, &due_retries(broker, &purge)?))
}

/// Purges messages. Returns when the state record is on disk, and in a failover group when a
/// majority has it.
pub fn purge(broker: &Broker, request: &PurgeHeader) -> Result<PurgeEffect, Response> {
    // A waiting message that was delivered or rescued meanwhile would escape.
    let mut timers = broker.timers.state.lock();
    let state = timers.get_or_insert_with(|| broker.load_timers());
    if let Err(error) = broker.rescue().restore(state) {
        return Err(unavailable(format!("nothing is purged: {error}")));
    }

    let purge = plan(broker, request)?;
    let waiting = HiddenCounts::of_purge(broker, state.delivered(), &purge)?;
    let effect = effect(broker, &purge, &waiting, &due_retries(broker, &purge)?);

    let unconfirmed = |error: NotPut| {
        unavailable(format!("the purge is not confirmed, and may be incomplete: {error}"))
    };
    store_for_operator(broker, &[purge]).map_err(unconfirmed)?;

    // A due retry is counted when its group passes it.
    for Unread { group, .. } in &effect.unread {
        broker
            .loss_counter()
            .count_unqueued((group, &request.topic), waiting.for_group(&request.topic, group));
    }
    follow(broker)?;
    broker.loss_counter().publish();
    Ok(effect)
}

/// Deletes the messages of `topics`, also the hidden ones. Their retries stay, because these can stem from the
/// topic on another master. Returns when the state record is on disk.
pub fn delete(broker: &Broker, topics: &[&str]) -> Result<(), Response> {
    if topics.is_empty() {
        return Ok(());
    }
    let store = &broker.store;
    let not_deleted = |cause: &dyn Display| {
        unavailable(format!("the messages of the topic are not deleted; try again: {cause}"))
    };
    // A waiting message that was delivered meanwhile would escape.
    let _timers = broker.timers.state.lock();
    if !store.wait_for_whole_log(DISPATCH_TIMEOUT) {
        return Err(not_deleted(&"the queues lag behind the log"));
    }

    let deletion_of = |topic: &&str| {
        let ends = store.queue_ids(topic).into_iter().map(|id| (id, store.max_offset(topic, id)));
        Purge {
            topic: (*topic).into(),
            starts: ends.collect(),
            waiting_before: PhysicalOffset(0),
            log_end: store.max_physical_offset(),
            is_deletion: true,
        }
    };
    store_for_operator(broker, &Vec::from_iter(topics.iter().map(deletion_of)))
        .map_err(|error| not_deleted(&error))?;
    follow(broker).map_err(|error| not_deleted(&error.without_paths()))
}

/// Stores each state record twice, so that one damaged record does not bring the messages back.
fn store_for_operator(broker: &Broker, purges: &[Purge]) -> Result<(), NotPut> {
    let records = encode_records(broker, purges);
    store_records(broker, Purger::Operator, &[records.clone(), records].concat())
}

fn unavailable(remark: String) -> Response {
    Response::refuse(ResponseCode::ServiceNotAvailable, remark)
}

/// Determines where each queue begins after the purge, and before which log offset the hidden
/// messages and retries of the topic are purged too. Changes nothing.
fn plan(broker: &Broker, request: &PurgeHeader) -> Result<Purge, Response> {
    let PurgeHeader { topic, queue_id, offset, timestamp } = request;
    let store = &broker.store;
    let Some(settings) = broker.topics.get(topic) else {
        let remark = format!("the topic {topic} does not exist");
        return Err(Response::refuse(ResponseCode::TopicNotExist, remark));
    };
    if !store.wait_for_whole_log(DISPATCH_TIMEOUT) {
        return Err(unavailable("nothing is purged: the queues lag behind the log".to_owned()));
    }

    let mut ids = store.queue_ids(topic);
    if let Some(only) = queue_id {
        if !ids.contains(only) && !(0..settings.read_queue_nums).contains(&only.0) {
            let remark = format!("the topic {topic} has no queue {only}");
            return Err(Response::refuse(ResponseCode::SystemError, remark));
        }
        ids.retain(|id| id == only);
    }

    let mut starts = Vec::new();
    for id in ids {
        // Each limit of the request can only make the purge smaller.
        let mut start = store.max_offset(topic, id);
        if let Some(time) = timestamp {
            start = start.min(store.first_stored_since((topic, id), *time)?);
        }
        if let Some(offset) = offset {
            start = start.min(*offset);
        }
        starts.push((id, start));
    }

    // Other copies can still have the messages that this copy has cleaned. Their times are unknown
    // here, so a purge by time includes all of them.
    starts.retain(|(id, start)| *start > store.purged_to(topic, *id));

    let waiting_before = match timestamp {
        // A waiting message has no offset in its queue yet.
        _ if queue_id.is_some() || offset.is_some() => PhysicalOffset(0),
        Some(time) => first_waiting_since(broker, *time)?,
        None => store.max_physical_offset(),
    };

    let purge = purge_up_to(broker, &settings, starts)
        .ok_or_else(|| unavailable("nothing is purged: the topic has just changed".to_owned()))?;
    Ok(Purge { waiting_before, ..purge })
}

/// The purge that makes the queues of `topic` begin at `starts`. `None` if the topic has changed meanwhile,
/// because the offsets could then belong to a deleted topic of the same name.
fn purge_up_to(
    broker: &Broker,
    topic: &Arc<TopicConfig>,
    starts: Vec<(QueueId, QueueOffset)>,
) -> Option<Purge> {
    let log_end = broker.store.max_physical_offset();
    let current = broker.topics.get(&topic.topic_name)?;
    Arc::ptr_eq(&current, topic).then(|| Purge {
        topic: topic.topic_name.clone(),
        starts,
        waiting_before: PhysicalOffset(0),
        log_end,
        is_deletion: false,
    })
}

/// The log offset of the first hidden message or retry that was stored at `time` or later.
fn first_waiting_since(broker: &Broker, time: TimestampMs) -> Result<PhysicalOffset, StoreError> {
    let store = &broker.store;
    let mut first = store.dispatched_to();
    let retries = retry_queues(store);
    let mut queues: Vec<(&str, QueueId)> = hidden_queues(store, &broker.delay).collect();
    queues.extend(retries.iter().map(|queue| (&*queue.topic, queue.id)));
    for (name, id) in queues {
        let offset = store.first_stored_since((name, id), time)?;
        if let Some(unit) = store.units(name, id, offset, 1)?.pop() {
            first = first.min(unit.physical_offset);
        }
    }
    Ok(first)
}

/// The number of hidden messages that a purge takes, by the topic for which they wait.
struct HiddenCounts(BTreeMap<String, i64>);

impl HiddenCounts {
    fn of_purge(broker: &Broker, delivered: &Delivered, purge: &Purge) -> Result<Self, StoreError> {
        let mut counts = BTreeMap::new();
        broker.rescue().visit_waiting(delivered, purge.waiting_before, |record| {
            if let topics @ [Some(real), _] = topics_behind(record)
                && topics.contains(&Some(&purge.topic))
            {
                *counts.entry(real.to_owned()).or_default() += 1;
            }
        })?;
        Ok(Self(counts))
    }

    /// The number of these messages that `group` would have received.
    fn for_group(&self, topic: &str, group: &str) -> i64 {
        let count = |topic: &str| self.0.get(topic).copied().unwrap_or(0);
        let retries = retry_topic(group);
        if *topic == *retries { count(topic) } else { count(topic) + count(&retries) }
    }
}

/// Counts the messages that `purge` removes, and how many of them each group has not finished.
/// `waiting` has the hidden messages, and `due` the messages in retry topics.
fn effect(broker: &Broker, purge: &Purge, waiting: &HiddenCounts, due: &DueRetries) -> PurgeEffect {
    let Purge { topic, starts, .. } = purge;
    let Broker { store, offsets, .. } = broker;
    let kept = kept_topics(broker);
    let mut in_queues = due.clone();
    for group in readers_of(broker, &kept, topic) {
        let mut count = 0;
        for (id, start) in starts {
            let place = (&*group, &**topic, *id);
            let oldest = waiting_offsets(offsets, store, place).start;
            count += Lag::within(broker, place, oldest..*start).messages;
        }
        *in_queues.entry(group).or_default() += count;
    }

    let mut unread = Vec::new();
    for (group, count) in in_queues {
        let messages = count + waiting.for_group(topic, &group);
        if messages > 0 {
            let is_kept = marked_groups_of(&kept, topic).any(|marked| *marked == group);
            unread.push(Unread { group, messages, is_kept });
        }
    }

    let purged = starts.iter().map(|(id, start)| start.since(store.min_offset(topic, *id)).max(0));
    PurgeEffect {
        stored: store.messages_in(topic),
        purged: purged.sum(),
        waiting: waiting.0.values().chain(due.values()).sum(),
        unread,
        time: Some(store.now()),
    }
}

/// The bodies of the state records for `purges`.
fn encode_records(broker: &Broker, purges: &[Purge]) -> Vec<Vec<u8>> {
    let mut entries = Vec::new();
    for purge in purges {
        debug_assert!(
            purge.waiting_before <= broker.store.max_physical_offset(),
            "invariant 10: a purge is not ahead of the log"
        );
        let without_queues = Purge { starts: Vec::new(), topic: purge.topic.clone(), ..*purge };
        for starts in purge.starts.chunks(ENTRY_QUEUES) {
            entries.push(Purge { starts: starts.to_vec(), ..without_queues.clone() });
        }
        if purge.starts.is_empty() {
            entries.push(without_queues);
        }
    }

    let record_len = MAX_RECORD_LEN.min(broker.store.log_file_size() / 2);
    let entries_per_record = (record_len / ENTRY_LEN).max(1) as usize;
    entries.chunks(entries_per_record).map(|chunk| Purge::encode(chunk.to_vec())).collect()
}

/// Returns when the state records are flushed and readable. They also fit onto a full disk, which a
/// purge can relieve.
fn store_records(broker: &Broker, purger: Purger, records: &[Vec<u8>]) -> Result<(), NotPut> {
    for record in records {
        broker.appender.append_state_record((PURGE_TOPIC, purger.queue()), record)?;
    }
    if broker.store.flush_log() && broker.store.wait_for_dispatch(DISPATCH_TIMEOUT) {
        Ok(())
    } else {
        Err(NotPut::Unknown)
    }
}

//! Purges messages of a topic for an operator. `store/purges.rs` follows the notes that this module writes.
//! The functions block on disk I/O.

mod failed;
pub mod retention;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::engine::broker::Broker;
use crate::engine::broker::operations::policies::keeping::{keepers_of, kept_topics, readers_of};
use crate::engine::broker::operations::progress::waiting_offsets;
use crate::engine::broker::operations::rescue::hidden_queues;
use crate::engine::broker::parts::appends::NotPut;
use crate::engine::broker::parts::timers::schedule::Delivered;
use crate::engine::protocol::bodies::policy::space::{PurgeEffect, Unread};
use crate::engine::protocol::bodies::topic_config::TopicConfig;
use crate::engine::protocol::headers::own::PurgeHeader;
use crate::engine::protocol::name_rules::PURGE_TOPIC;
use crate::engine::protocol::names::{PhysicalOffset, QueueId, QueueOffset, retry_topic};
use crate::engine::protocol::request::responses::ResponseCode;
use crate::engine::remoting::frame::Reply;
use crate::engine::store::{Purge, Purger, StoreError, topics_behind};
use crate::engine::util::clock::TimestampMs;

/// Longest wait until the whole log is in the consume queues.
const DISPATCH: Duration = Duration::from_secs(3);
/// Most queues in one entry of a note, and the most bytes that such an entry has.
const ENTRY: (usize, u64) = (64, 2048);
/// Most bytes in a note.
const NOTE_LEN: u64 = 256 << 10;

/// Applies the new notes about purges, and counts what groups lose by them.
fn follow(broker: &Broker) -> Result<(), StoreError> {
    broker.store.follow_purges(&|purger, purges| broker.bookkeeper().before_purges(purger, purges))
}

/// Like [`follow`]. After a failure, the next call tries again.
pub fn follow_or_warn(broker: &Broker) {
    if let Err(error) = follow(broker) {
        tracing::warn!(%error, "a purge has no effect yet");
    }
}

/// Tells what [`purge`] would take.
pub fn preview(broker: &Broker, asked: &PurgeHeader) -> Result<PurgeEffect, Reply> {
    let delivered =
        broker.timers.state.lock().get_or_insert_with(|| broker.load_timers()).delivered().clone();
    let purge = plan(broker, asked)?;
    Ok(effect(broker, &purge, &Waiting::count(broker, &delivered, &purge)?))
}

/// Purges messages. Returns when the note is on disk, and in a failover group when a majority has it.
pub fn purge(broker: &Broker, asked: &PurgeHeader) -> Result<PurgeEffect, Reply> {
    // A waiting message that was delivered or rescued meanwhile would escape.
    let mut timers = broker.timers.state.lock();
    let state = timers.get_or_insert_with(|| broker.load_timers());
    broker
        .rescue()
        .restore(state)
        .map_err(|error| unavailable(format!("nothing is purged: {error}")))?;
    let purge = plan(broker, asked)?;
    let waiting = Waiting::count(broker, state.delivered(), &purge)?;
    let effect = effect(broker, &purge, &waiting);
    let unconfirmed = |error: NotPut| {
        unavailable(format!("the purge is not confirmed, and may be incomplete: {error}"))
    };
    let notes = notes(broker, &[purge]);
    // Twice, so that one damaged record does not bring the messages back.
    store_notes(broker, Purger::Operator, &[&notes[..]; 2].concat()).map_err(unconfirmed)?;
    for Unread { group, .. } in &effect.unread {
        broker.bookkeeper().count_unqueued((group, &asked.topic), waiting.of(&asked.topic, group));
    }
    follow(broker)?;
    broker.bookkeeper().publish();
    Ok(effect)
}

fn unavailable(remark: String) -> Reply {
    Reply::refuse(ResponseCode::ServiceNotAvailable, remark)
}

fn plan(
    broker: &Broker,
    PurgeHeader { topic, queue_id, offset, timestamp }: &PurgeHeader,
) -> Result<Purge, Reply> {
    let (store, invalid) =
        (&broker.store, |remark| Reply::refuse(ResponseCode::SystemError, remark));
    let missing =
        || Reply::refuse(ResponseCode::TopicNotExist, format!("the topic {topic} does not exist"));
    let settings = broker.topics.get(topic).ok_or_else(missing)?;
    if !store.wait_for_whole_log(DISPATCH) {
        return Err(unavailable("nothing is purged: the queues lag behind the log".to_owned()));
    }
    let ids = store.queue_ids(topic);
    if let Some(id) =
        queue_id.filter(|id| !ids.contains(id) && !(0..settings.read_queue_nums).contains(&id.0))
    {
        return Err(invalid(format!("the topic {topic} has no queue {id}")));
    }
    let mut starts = Vec::new();
    for id in ids.into_iter().filter(|id| queue_id.is_none_or(|only| only == *id)) {
        let by_time =
            timestamp.map(|time| store.first_stored_since((topic, id), time)).transpose()?;
        starts.push((
            id,
            by_time.into_iter().chain(*offset).fold(store.max_offset(topic, id), Ord::min),
        ));
    }
    // Other copies can still have the messages that this one has cleaned. Their times are unknown
    // here, so a purge by time takes all of them.
    starts.retain(|(id, start)| *start > store.purged_to(topic, *id));
    let waiting_before = match timestamp {
        // A waiting message has no offset in its queue yet.
        _ if queue_id.is_some() || offset.is_some() => PhysicalOffset(0),
        Some(time) => first_waiting_since(broker, topic, *time)?,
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
    let (name, log_end) = (&topic.topic_name, broker.store.max_physical_offset());
    Arc::ptr_eq(&broker.topics.get(name)?, topic).then(|| Purge {
        topic: name.clone(),
        starts,
        waiting_before: PhysicalOffset(0),
        log_end,
    })
}

/// The log offset of the first hidden message or retry of `topic` that was stored at `time` or later.
fn first_waiting_since(
    broker: &Broker,
    topic: &str,
    time: TimestampMs,
) -> Result<PhysicalOffset, StoreError> {
    let (store, mut first) = (&broker.store, broker.store.dispatched_to());
    let retries =
        Vec::from_iter(broker.offsets.groups_of(topic).iter().map(|group| retry_topic(group)));
    let mut queues: Vec<(&str, QueueId)> = hidden_queues(store, &broker.delay).collect();
    queues.extend(
        retries
            .iter()
            .flat_map(|name| store.queue_ids(name).into_iter().map(move |id| (&**name, id))),
    );
    for (name, id) in queues {
        let unit = store.units(name, id, store.first_stored_since((name, id), time)?, 1)?.pop();
        first = unit.map_or(first, |unit| first.min(unit.physical_offset));
    }
    Ok(first)
}

/// The number of hidden messages that a purge takes, by the topic for which they wait.
struct Waiting(BTreeMap<String, i64>);

impl Waiting {
    fn count(broker: &Broker, delivered: &Delivered, purge: &Purge) -> Result<Self, StoreError> {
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

    /// Those that `group` would have got.
    fn of(&self, topic: &str, group: &str) -> i64 {
        let retries = retry_topic(group);
        self.0
            .iter()
            .filter(|(real, _)| [topic, &retries].contains(&real.as_str()))
            .map(|(_, count)| count)
            .sum()
    }
}

fn effect(broker: &Broker, Purge { topic, starts, .. }: &Purge, waiting: &Waiting) -> PurgeEffect {
    let (Broker { store, offsets, .. }, kept) = (broker, kept_topics(broker));
    let purged_from = |from: &dyn Fn(QueueId) -> QueueOffset| -> i64 {
        starts.iter().map(|(id, start)| start.since(from(*id)).max(0)).sum()
    };
    let unread = readers_of(broker, &kept, topic).into_iter().map(|group| Unread {
        messages: purged_from(&|id| waiting_offsets(offsets, store, (&group, topic, id)).start)
            + waiting.of(topic, &group),
        is_kept: keepers_of(&kept, topic).any(|keeper| *keeper == group),
        group,
    });
    PurgeEffect {
        stored: store.messages_in(topic),
        purged: purged_from(&|id| store.min_offset(topic, id)),
        waiting: waiting.0.values().sum(),
        unread: unread.filter(|unread| unread.messages > 0).collect(),
    }
}

/// The bodies of the notes for `purges`.
fn notes(broker: &Broker, purges: &[Purge]) -> Vec<Vec<u8>> {
    let mut entries = Vec::new();
    for purge in purges {
        let without_queues = Purge { starts: Vec::new(), topic: purge.topic.clone(), ..*purge };
        entries.extend(
            purge
                .starts
                .chunks(ENTRY.0)
                .map(|some| Purge { starts: some.to_vec(), ..without_queues.clone() }),
        );
        entries.extend(purge.starts.is_empty().then_some(without_queues));
    }
    let in_note = (NOTE_LEN.min(broker.store.log_file_size() / 2) / ENTRY.1).max(1);
    entries.chunks(in_note as usize).map(|some| Purge::encode(some.to_vec())).collect()
}

/// Returns when the notes are flushed and readable. They also fit onto a full disk, which a purge can relieve.
fn store_notes(broker: &Broker, purger: Purger, notes: &[Vec<u8>]) -> Result<(), NotPut> {
    notes.iter().try_for_each(|note| {
        broker.appender.store_note((PURGE_TOPIC, purger.queue()), note).map(drop)
    })?;
    if broker.store.flush_log() && broker.store.wait_for_dispatch(DISPATCH) {
        Ok(())
    } else {
        Err(NotPut::Unknown)
    }
}

//! Keeps the backlog of a lite group in line with the queues of its parent: adds new messages, passes
//! deleted ones, and commits the offsets. The functions block.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use super::find::pass_deleted;
use crate::Broker;
use crate::state::catalog::light_offsets::Reader;
use crate::state::lite::Reading;
use crate::state::lite::backlog::{Backlog, QueueProgress};
use rmq_protocol::light::{self, Digest};
use rmq_protocol::message::record::Record;
use rmq_protocol::names::{GroupName, PhysicalOffset, QueueId, QueueOffset, TopicName};
use rmq_store::{StoreError, Unit};

/// Maximum number of messages of one queue that one step scans.
const STEP: usize = 1024;

/// The progress of `group` in `parent`. A group without offsets begins at the first message.
pub fn reading_of(broker: &Broker, parent: &TopicName, group: &GroupName) -> Arc<Reading> {
    if let Some(reading) = broker.lite.get(parent, group) {
        return reading;
    }
    broker.lite.end(|reading| reading.group == *group && reading.parent != *parent);
    let reading = broker.lite.add(Reading::new(parent.clone(), group.clone(), Backlog::default()));
    begin_queues(broker, &reading);
    broker.lite.news.notify_one();
    reading
}

/// Gives a backlog to each lite group that has offsets in single names, which only Apache leaves.
pub fn begin_groups_of_apache(broker: &Broker) {
    let Ok(()) = broker.offsets.light.for_each::<!>(&mut |reader, _| {
        if let Some(parent) = light::lite_parent(reader.queue)
            && broker.lite.get(parent, reader.group).is_none()
            && broker.topics.get(parent).is_some()
            && broker.groups.get(reader.group).is_some_and(|group| group.is_bound_to(parent))
        {
            reading_of(broker, &parent.into(), &reader.group.into());
        }
        Ok(())
    });
}

/// Gives the group its progress in every queue that the parent has now.
fn begin_queues(broker: &Broker, reading: &Reading) {
    let Reading { parent, group, .. } = reading;
    let configured = broker.topics.get(parent).map_or(0, |topic| topic.read_queue_nums);
    let ids = (0..configured).map(QueueId).chain(broker.store.queue_ids(parent));
    let Some(mut backlog) = reading.live_backlog() else { return };
    for id in ids {
        backlog.queues.entry(id).or_insert_with(|| {
            let known = broker.offsets.get(group, parent, id).filter(|offset| offset.0 >= 0);
            let start = known.unwrap_or_else(|| broker.store.min_offset(parent, id));
            let start = start.min(broker.store.max_offset(parent, id));
            broker.offsets.commit(group, parent, id, start);
            QueueProgress { committed: start, next: start }
        });
    }
}

/// Ends the reading if its group is no longer bound to the parent, or if others have changed its offsets.
pub fn end_if_outdated(broker: &Broker, reading: &Reading) {
    let Reading { parent, group, .. } = reading;
    let is_bound = broker.groups.get(group).is_some_and(|group| group.is_bound_to(parent));
    let is_moved = reading.live_backlog().is_none_or(|backlog| {
        let mut queues = backlog.queues.iter();
        queues.any(|(id, queue)| broker.offsets.get(group, parent, *id) != Some(queue.committed))
    });
    if is_moved || !is_bound || broker.topics.get(parent).is_none() {
        broker.lite.end(|other| std::ptr::eq(other, reading));
    }
}

/// A message in a queue of the parent.
struct Arrival {
    queue: QueueId,
    offset: QueueOffset,
    unit: Unit,
    /// Its place in the order of the log. A lost message follows its predecessor.
    at: PhysicalOffset,
}

/// The next messages of all queues, in the order of the log.
struct Step {
    arrivals: Vec<Arrival>,
    /// `arrivals` has all new messages before this log offset.
    end: PhysicalOffset,
    is_last: bool,
}

/// Reads the units that the group has not scanned, at most [`STEP`] of each queue.
fn next_step(broker: &Broker, reading: &Reading) -> Result<Step, StoreError> {
    let store = &broker.store;
    let parent = &reading.parent;
    // A message is scanned only when both its queue and the index of light queues have it.
    let indexed = store.light().covered_to().min(store.dispatched_to());
    begin_queues(broker, reading);
    let queues = reading.backlog().queues.clone();

    let mut arrivals = Vec::new();
    let mut end = indexed;
    for (queue, progress) in queues {
        let first = progress.next.max(store.min_offset(parent, queue));
        if first >= store.max_offset(parent, queue) {
            continue;
        }
        let mut offset = first;
        let mut at = PhysicalOffset(-1);
        for unit in store.units(parent, queue, first, STEP)? {
            at = at.max(unit.physical_offset);
            arrivals.push(Arrival { queue, offset, unit, at });
            offset = offset.plus(1);
        }
        // This queue has further messages, so the step must end here for all queues.
        if offset < store.max_offset(parent, queue) {
            end = end.min(at.plus(1));
        }
    }

    arrivals.retain(|arrival| arrival.at < end);
    arrivals.sort_by_key(|arrival| arrival.at);
    Ok(Step { is_last: end == indexed || arrivals.is_empty(), arrivals, end })
}

/// The name that has got a message.
struct TargetName {
    digest: Digest,
    is_for_other_group: bool,
}

/// The lite topic of a message. `None` if no member can receive the message.
fn name_of(
    broker: &Broker,
    reading: &Reading,
    arrival: &Arrival,
) -> Result<Option<TargetName>, StoreError> {
    let store = &broker.store;
    let place = (&*reading.group, &*reading.parent, arrival.queue);
    let bytes = store.record_of(&arrival.unit)?;
    let Some(Ok(record)) = bytes.as_deref().map(Record::decode) else {
        // The loss of a cleaned message is already counted.
        if arrival.offset >= store.min_offset(&reading.parent, arrival.queue) {
            broker.loss_counter().count_damaged(place, arrival.offset);
        }
        return Ok(None);
    };

    let Some(light_place) = light::lite_place(&record) else {
        // It was stored before the topic became a parent.
        broker.loss_counter().count_filtered(place, &[arrival.offset]);
        return Ok(None);
    };
    let reader = Reader { queue: light_place.queue, group: &reading.group };
    if light_place.is_numbered_by_apache()
        && broker.offsets.light.get(reader) > Some(light_place.offset)
    {
        // The group has consumed it from Apache.
        return Ok(None);
    }

    let name = light_place.name;
    let queue = store.light().queue(name, arrival.at.plus(1))?;
    // The name has expired since this message, and may have begun again with a later one.
    let has_expired = queue.is_none_or(|queue| arrival.at < queue.head.first_at);
    let is_for_other_group = light::is_for_other_group(&record, &reading.group);
    Ok((!has_expired).then_some(TargetName { digest: name.digest, is_for_other_group }))
}

/// Adds the next messages of the parent to the backlog. Returns whether more are waiting.
pub fn read_on(broker: &Broker, reading: &Reading) -> Result<bool, StoreError> {
    let _guard = reading.read_lock.lock();
    let step = next_step(broker, reading)?;
    let mut names = Vec::with_capacity(step.arrivals.len());
    let mut arrivals = step.arrivals.iter();
    let result = arrivals
        .try_for_each(|arrival| name_of(broker, reading, arrival).map(|name| names.push(name)));

    let mut offered = Vec::new();
    let mut backlog = reading.backlog();
    let now = Instant::now();
    // The ledger has already counted doomed messages, which are about to be deleted. Their names
    // would count them again.
    if step.arrivals.iter().any(|arrival| backlog.is_doomed(arrival.queue, arrival.offset, now)) {
        return Ok(false);
    }

    // After a failed read, `names` is shorter, and only the messages before the failure are added.
    for (arrival, name) in step.arrivals.iter().zip(names) {
        // A name counts all messages after its first unfinished one, also those that it will skip.
        if let Some(TargetName { digest, is_for_other_group }) = name
            && (!is_for_other_group || backlog.name(digest).is_some())
            && backlog.add(digest, arrival.queue, arrival.at)
        {
            offered.push(digest);
        }
        backlog.queues.entry(arrival.queue).and_modify(|queue| queue.next = arrival.offset.plus(1));
    }

    if result.is_ok() {
        backlog.read_to = backlog.read_to.max(step.end);
    }
    drop(backlog);
    broker.lite.offer(&reading.group, offered);
    result.map(|()| !step.is_last)
}

/// Skips the unfinished messages that cleaning or a purge has deleted, and enters them into the
/// ledger.
pub fn pass_taken(broker: &Broker, reading: &Reading) -> Result<(), StoreError> {
    let store = &broker.store;
    let parent = &reading.parent;
    let ids = Vec::from_iter(reading.backlog().queues.keys().copied());
    let starts: BTreeMap<_, _> =
        ids.into_iter().map(|id| (id, store.min_offset(parent, id))).collect();
    // No queue has lost messages since the last complete pass.
    if starts == reading.backlog().checked_starts {
        return Ok(());
    }

    let mut starts_in_log = BTreeMap::new();
    for (id, start) in &starts {
        let first = store.units(parent, *id, *start, 1)?.pop();
        starts_in_log
            .insert(*id, first.map_or(PhysicalOffset(i64::MAX), |unit| unit.physical_offset));
    }

    let log_min = store.min_physical_offset();
    let mut after = None;
    let mut has_passed_all = true;
    loop {
        let page = Vec::from_iter(reading.backlog().names_after(after).take(STEP));
        let Some((last, _)) = page.last() else { break };
        after = Some(*last);
        for (digest, name) in page {
            let start = starts_in_log.get(&name.queue).map_or(log_min, |start| log_min.max(*start));
            if name.from < start {
                has_passed_all &= pass_deleted(broker, reading, digest)?;
            }
        }
    }
    // A name whose messages a member holds cannot be passed, so the next call must scan again.
    if has_passed_all {
        reading.backlog().checked_starts = starts;
    }
    Ok(())
}

/// Commits the offsets before the oldest unfinished message.
pub fn commit(broker: &Broker, reading: &Reading) -> Result<(), StoreError> {
    let Reading { parent, group, .. } = reading;
    // A rewind holds this lock too, so it cannot come between the floor and its commit.
    let _guard = reading.read_lock.lock();
    let (queues, floor, is_rewound) = {
        let mut backlog = reading.backlog();
        (backlog.queues.clone(), backlog.floor(), backlog.is_rewound)
    };

    for (id, queue) in queues {
        let first_needed = match floor {
            Some(floor) => broker.store.min_offset_after(parent, id, floor)?.min(queue.next),
            None => queue.next,
        };
        // A committed offset moves back only after a name was moved to earlier messages.
        let lowest = if is_rewound { QueueOffset(0) } else { queue.committed };
        let start = broker.store.min_offset(parent, id);
        let new = first_needed.max(lowest).max(start);

        let Some(mut backlog) = reading.live_backlog() else { return Ok(()) };
        // A master without the state records counts losses from the committed offset on, so that
        // offset stays before deleted messages until they are in the ledger.
        if queue.committed < start && backlog.checked_starts.get(&id) != Some(&start) {
            continue;
        }
        if new != queue.committed
            && broker.offsets.exchange(group, parent, id, (queue.committed, new))
        {
            backlog.queues.insert(id, QueueProgress { committed: new, next: queue.next.max(new) });
        }
    }
    reading.backlog().is_rewound = false;
    Ok(())
}

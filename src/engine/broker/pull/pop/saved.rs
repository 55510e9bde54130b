//! Saves the progress of groups that acknowledge messages one by one.
//!
//! Each change of a cursor is written to the topic `rmq_sys_pop_progress` within a second, as one
//! message with the whole cursor. The topic is part of the commit log, so slaves and the members of a
//! group have it too. Since a message about a cursor follows the messages of its queue in the log, it
//! never claims more than the log contains.
//!
//! Invariant: each message names the offset from which on the topic has the newest state of all
//! cursors with open messages. Cursors without open messages equal the committed offset of their
//! group.

use std::sync::Arc;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::cursor::Cursor;
use super::progress::Progress;
use crate::engine::broker::Broker;
use crate::engine::broker::delivery::put::{NotPut, Puts, own_record};
use crate::engine::protocol::message::record::Record;
use crate::engine::protocol::names::{GroupName, QueueId, QueueOffset, TopicName, check_len};
use crate::engine::store::ReadLimits;
use crate::engine::util::generics::spawn_blocking;

/// The topic with the saved cursors.
const TOPIC: &str = "rmq_sys_pop_progress";
const QUEUE: QueueId = QueueId(0);
/// Pause between two saves.
const PERIOD: Duration = Duration::from_secs(1);
/// A cursor with open messages is saved at least this often, so that a start reads little.
const REPEAT: Duration = Duration::from_secs(60);
/// Size in bytes at which cursors are submitted to the store.
const BATCH_BYTES: usize = 4 << 20;

/// A saved cursor.
#[derive(Serialize, Deserialize)]
struct Saved {
    topic: TopicName,
    group: GroupName,
    queue: QueueId,
    cursor: Cursor,
    /// A start reads the topic from this offset on.
    read_from: QueueOffset,
}

/// Loads the saved progress, and then saves changes until `stop` is true. Only for a master.
pub async fn run(broker: Arc<Broker>, mut stop: watch::Receiver<bool>) {
    let loading = broker.clone();
    // A panic is already reported. The groups then continue at their committed offsets.
    drop(spawn_blocking(move || load(&loading)).await);
    broker.pops.is_ready.send_replace(true);
    while tokio::time::timeout(PERIOD, stop.wait_for(|stop| *stop)).await.is_err() {
        save(&broker).await;
    }
    broker.pops.is_ready.send_replace(false);
    save(&broker).await;
    broker.pops.clear();
}

/// Reads the newest state of each cursor.
fn load(broker: &Broker) {
    let end = broker.store.max_offset(TOPIC, QUEUE);
    let Some(newest) = read(broker, end.plus(-1)).0.pop() else { return };
    let (mut at, mut loaded) = (newest.read_from, 0);
    while at < end {
        let (saved, next) = read(broker, at);
        if next <= at {
            break;
        }
        at = next;
        for Saved { topic, group, queue, cursor, .. } in saved {
            let progress = broker.pops.of(&topic, &group);
            broker.offsets.commit(&group, &topic, queue, cursor.next);
            let mut queues = progress.queues.lock();
            progress.queue(broker, &mut queues, queue).cursor = cursor;
            loaded += 1;
        }
    }
    tracing::info!(loaded, from = %newest.read_from, %end, "progress of groups loaded");
}

/// Reads saved cursors from `offset` on. Returns them with the offset of the next ones.
fn read(broker: &Broker, offset: QueueOffset) -> (Vec<Saved>, QueueOffset) {
    let limits = ReadLimits {
        max_messages: 1024,
        memory_count: 1024,
        disk_count: 1024,
        memory_bytes: BATCH_BYTES,
        disk_bytes: BATCH_BYTES,
    };
    let mut read = broker.store.read(TOPIC, QUEUE, offset, &limits, &|_| true);
    broker.store.check_cold(&mut read);
    let saved = read.records.iter().filter_map(|bytes| {
        let saved: Saved = serde_json::from_slice(Record::decode(bytes).ok()?.body).ok()?;
        let is_valid = check_len(&saved.topic).is_ok() && check_len(&saved.group).is_ok();
        is_valid.then_some(saved)
    });
    (saved.collect(), read.next_offset)
}

/// Saves all cursors that have changed.
async fn save(broker: &Arc<Broker>) {
    let mut batch = Vec::new();
    let mut read_from = broker.store.max_offset(TOPIC, QUEUE);
    for progress in broker.pops.all() {
        let mut queues = progress.queues.lock();
        let ids: Vec<QueueId> = queues.keys().copied().collect();
        for id in ids {
            // Notices offsets that others have committed.
            let queue = progress.queue(broker, &mut queues, id);
            let is_old = queue.saved.is_none_or(|(_, at)| at.elapsed() >= REPEAT);
            if queue.is_changed || (is_old && queue.cursor.has_open()) {
                queue.is_changed = false;
                let (topic, group) = (progress.topic.clone(), progress.group.clone());
                let (cursor, read_from) = (queue.cursor.clone(), QueueOffset(0));
                let saved = Saved { topic, group, queue: id, cursor, read_from };
                batch.push((progress.clone(), saved));
            } else if let Some((offset, at)) = queue.saved
                && (queue.cursor.has_open() || at.elapsed() < REPEAT)
            {
                read_from = read_from.min(offset);
            }
        }
    }
    if batch.is_empty() {
        return;
    }
    batch.iter_mut().for_each(|(_, saved)| saved.read_from = read_from);
    if let Err(error) = submit(broker, &batch).await {
        tracing::warn!(%error, "the progress of groups is not saved, trying again");
        for (progress, saved) in batch {
            if let Some(queue) = progress.queues.lock().get_mut(&saved.queue) {
                queue.is_changed = true;
            }
        }
    }
}

/// Appends `batch` to the topic, in parts of a limited size.
async fn submit(broker: &Arc<Broker>, batch: &[(Arc<Progress>, Saved)]) -> Result<(), NotPut> {
    let mut rest = batch.iter().peekable();
    while rest.peek().is_some() {
        let (mut puts, mut added) = (Puts::new(broker), Vec::new());
        while puts.bytes() < BATCH_BYTES
            && let Some((progress, saved)) = rest.next()
        {
            // Names, numbers and lists can always be written as JSON.
            let body = serde_json::to_vec(saved).unwrap_or_default();
            puts.add(&own_record(broker, (TOPIC, QUEUE), &body, ""))?;
            added.push((progress, saved.queue));
        }
        let results = puts.submit()?.all().await?;
        for ((progress, id), result) in added.into_iter().zip(results) {
            if !result.status.is_written() {
                return Err(NotPut::Failed(result.status));
            }
            if let Some(queue) = progress.queues.lock().get_mut(&id) {
                queue.saved = Some((result.queue_offset, Instant::now()));
            }
        }
    }
    Ok(())
}

//! Records the messages that a workload sent and the messages that the store acknowledged. Compares
//! the content of a store with these records.
//!
//! The records know nothing about files. They contain only messages with their ids, the
//! acknowledged positions, and deleted topics.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};

use parking_lot::Mutex;
use rmq_protocol::message::record::Record;
use rmq_protocol::names::{PhysicalOffset, QueueId, QueueOffset};
use rmq_store::{
    AppendSink, AppendStatus, Appended, Arrival, ArrivalListener, Arrivals, ReadLimits, ReadStatus,
    RefusedReason, Store, StoreConfig, tags_hash,
};
use rmq_util::clock::TimestampMs;

use crate::support::stores::{Message, group};
use crate::support::waiting::until;

/// The topic that is deleted from time to time.
pub const DELETED: &str = "D";

/// A message that was handed to the store.
#[derive(Clone, Debug)]
pub struct Sent {
    pub message: Message,
    /// How often its topic had been deleted before.
    generation: usize,
}

/// A message that was acknowledged or visible to readers.
#[derive(Clone, Debug)]
struct Acknowledged {
    id: String,
    place: Appended,
}

/// Everything that a workload has done.
#[derive(Default)]
pub struct Ledger {
    sent: Mutex<BTreeMap<String, Sent>>,
    acknowledged: Mutex<Vec<Acknowledged>>,
    outstanding: AtomicUsize,
    failed: Mutex<Vec<String>>,
    deletions_begun: AtomicUsize,
    deletions_done: AtomicUsize,
    flushed: AtomicI64,
    number: AtomicUsize,
}

/// What the store had acknowledged at a certain moment.
#[derive(Clone, Copy, Debug)]
pub struct Promise {
    acknowledged: usize,
    failed: usize,
    deletions_begun: usize,
    deletions_done: usize,
    /// End of the flushed log. Acknowledged messages before it must survive a power cut. A killed
    /// process loses none at all.
    flushed: PhysicalOffset,
}

/// Which of the acknowledged messages must exist after a crash.
#[derive(Clone, Copy, Debug)]
pub struct Expected {
    /// All acknowledged messages. Otherwise `durable_to`, `end` and [`Promise::flushed`] decide.
    pub all: bool,
    /// Messages with an earlier store time must exist.
    pub durable_to: TimestampMs,
    /// End of the log after the crash. Messages before it must exist.
    pub end: PhysicalOffset,
}

impl Promise {
    /// Whether a deletion has started but not finished.
    fn is_in_deletion(&self) -> bool {
        self.deletions_begun != self.deletions_done
    }
}

impl Expected {
    fn includes(&self, place: &Appended, promise: &Promise) -> bool {
        self.all
            || place.physical_offset < promise.flushed.max(self.end)
            || place.store_timestamp < self.durable_to
    }
}

struct Sink {
    ledger: Arc<Ledger>,
    ids: Vec<String>,
    open: usize,
}

impl AppendSink for Sink {
    fn done(&mut self, results: &[Appended]) {
        let mut acknowledged = self.ledger.acknowledged.lock();
        for result in results {
            match result.status {
                AppendStatus::Stored => acknowledged
                    .push(Acknowledged { id: self.ids[result.entry].clone(), place: *result }),
                status if status.is_written() => {}
                _ => self.ledger.failed.lock().push(self.ids[result.entry].clone()),
            }
        }
        self.open -= results.len();
        self.ledger.outstanding.fetch_sub(results.len(), Ordering::SeqCst);
    }
}

/// A message that a reader has seen must stay at its place.
impl ArrivalListener for Ledger {
    fn arrived(&self, arrivals: &[Arrivals], records: &dyn Fn(&Arrival) -> Option<bytes::Bytes>) {
        for bytes in arrivals.iter().flat_map(Arrivals::messages).filter_map(|one| records(&one)) {
            let record = Record::decode(&bytes).unwrap();
            let place = Appended {
                entry: 0,
                status: AppendStatus::Stored,
                physical_offset: record.physical_offset,
                queue_offset: record.queue_offset,
                store_timestamp: record.store_timestamp,
            };
            let id = id_of(record.body).to_owned();
            self.acknowledged.lock().push(Acknowledged { id, place });
        }
    }
}

impl Drop for Sink {
    fn drop(&mut self) {
        self.ledger.outstanding.fetch_sub(self.open, Ordering::SeqCst);
    }
}

impl Ledger {
    /// Builds a message with a unique id and key, and sometimes a tag.
    pub fn message(&self, topic: &str, queue: i32, filling: usize) -> Message {
        let number = self.number.fetch_add(1, Ordering::SeqCst);
        let id = format!("m{number}");
        let body = format!("{id} {}", "z".repeat(filling));
        let message = Message::new(topic, queue, body)
            .property("UNIQ_KEY", &id)
            .property("KEYS", &format!("key-{number}"));
        match number % 3 {
            0 => message,
            tag => message.property("TAGS", &format!("Tag{tag}")),
        }
    }

    /// Submits `messages` to the store.
    pub fn submit(
        self: &Arc<Self>,
        store: &Store,
        config: &StoreConfig,
        messages: &[Message],
    ) -> Result<(), RefusedReason> {
        let ids: Vec<String> = messages.iter().map(|m| id_of(&m.body).to_owned()).collect();
        let generation = self.deletions_done.load(Ordering::SeqCst);
        for (id, message) in ids.iter().zip(messages) {
            let sent = Sent { message: message.clone(), generation };
            self.sent.lock().insert(id.clone(), sent);
        }
        self.outstanding.fetch_add(ids.len(), Ordering::SeqCst);
        let (mut group, _) = group(store, config, messages);
        group.sink = Box::new(Sink { ledger: self.clone(), open: ids.len(), ids });
        store.submit(group).map_err(|refused| refused.reason)
    }

    /// Waits until the store has reported the result of every message.
    pub fn wait(&self) {
        until("the store answers", || self.outstanding.load(Ordering::SeqCst) == 0);
    }

    /// Returns the number of acknowledged messages.
    pub fn acknowledged(&self) -> usize {
        self.acknowledged.lock().len()
    }

    /// Records up to which offset the store reports its log as flushed.
    pub fn note_flushed(&self, store: &Store) {
        self.flushed.fetch_max(store.flushed_to().0, Ordering::SeqCst);
    }

    /// Deletes the topic [`DELETED`]. No message may be in progress.
    pub fn delete(&self, store: &Store) {
        self.deletions_begun.fetch_add(1, Ordering::SeqCst);
        if store.remove_topics(&[DELETED]).is_ok() {
            self.deletions_done.fetch_add(1, Ordering::SeqCst);
        }
    }

    /// Returns the ledger for a store that continues after a crash, without the messages that the
    /// crash was allowed to lose. `None` if the crash interrupted a deletion.
    pub fn after_crash(&self, promise: &Promise, expected: &Expected) -> Option<Self> {
        if promise.is_in_deletion() {
            return None;
        }
        let mut acknowledged = self.acknowledged.lock()[..promise.acknowledged].to_vec();
        acknowledged.retain(|message| expected.includes(&message.place, promise));
        Some(Self {
            sent: Mutex::new(self.sent.lock().clone()),
            acknowledged: Mutex::new(acknowledged),
            failed: Mutex::new(self.failed.lock()[..promise.failed].to_vec()),
            deletions_begun: AtomicUsize::new(promise.deletions_begun),
            deletions_done: AtomicUsize::new(promise.deletions_done),
            flushed: AtomicI64::new(promise.flushed.0),
            number: AtomicUsize::new(self.number.load(Ordering::SeqCst)),
            ..Self::default()
        })
    }

    /// Returns what the store has acknowledged so far.
    pub fn promise(&self) -> Promise {
        // The order matters: later acknowledgements must not be included.
        let flushed = PhysicalOffset(self.flushed.load(Ordering::SeqCst));
        let deletions_done = self.deletions_done.load(Ordering::SeqCst);
        let acknowledged = self.acknowledged.lock().len();
        let failed = self.failed.lock().len();
        let deletions_begun = self.deletions_begun.load(Ordering::SeqCst);
        Promise { acknowledged, failed, deletions_begun, deletions_done, flushed }
    }

    /// Checks a store that was opened after a crash against the acknowledged messages.
    pub fn check(&self, store: &Store, promise: &Promise, expected: &Expected) {
        let found = self.read_everything(store, promise);
        let acknowledged = self.acknowledged.lock();
        for Acknowledged { id, place } in &acknowledged[..promise.acknowledged] {
            let sent = self.sent.lock()[id].clone();
            let deleted =
                sent.message.topic == DELETED && sent.generation < promise.deletions_begun;
            if deleted || !expected.includes(place, promise) {
                continue;
            }
            if sent.message.kind_flag & 4 == 0 {
                let there = found.get(id);
                assert_eq!(there, Some(&place.physical_offset), "{id} at {place:?}, {expected:?}");
            }
            self.check_key(store, id, &sent, place.physical_offset);
        }
        drop(acknowledged);
        for id in &self.failed.lock()[..promise.failed] {
            assert!(!found.contains_key(id), "{id} was refused and is there");
        }
        for (id, offset) in &found {
            if promise.is_in_deletion() && self.sent.lock()[id].message.topic == DELETED {
                continue;
            }
            self.check_key(store, id, &self.sent.lock()[id], *offset);
        }
    }

    /// Asserts that both keys of a message lead to it. A rolled back message has no keys.
    fn check_key(&self, store: &Store, id: &str, sent: &Sent, offset: PhysicalOffset) {
        if store.index_failed() || sent.message.kind_flag & 12 == 12 {
            return;
        }
        for key in [id.to_owned(), id.replace('m', "key-")] {
            let topic = &sent.message.topic;
            let found = store.query_index(topic, &key, 32, TimestampMs(0), TimestampMs(i64::MAX)).0;
            let is_it = |bytes: &bytes::Bytes| {
                Record::decode(bytes).is_ok_and(|record| record.physical_offset == offset)
            };
            assert!(found.records.iter().any(is_it), "key {key} of {topic} does not find {offset}");
        }
    }

    /// Reads all queues. Asserts that offsets have no gaps, and that every message is intact, was
    /// sent, and exists only once. Returns their physical offsets by id.
    fn read_everything(
        &self,
        store: &Store,
        promise: &Promise,
    ) -> BTreeMap<String, PhysicalOffset> {
        let mut found = BTreeMap::new();
        let mut generations = HashSet::new();
        for (topic, queues) in store.topics() {
            for queue in queues {
                let mut at = store.min_offset(&topic, queue);
                // An interrupted deletion may or may not take effect after a restart.
                let unsure = topic.as_str() == DELETED && promise.is_in_deletion();
                assert!(at == QueueOffset(0) || unsure, "{topic}-{queue} begins at {at}");
                while at < store.max_offset(&topic, queue) {
                    let (id, offset) = self.read_one(store, &topic, queue, at);
                    if topic.as_str() == DELETED {
                        let generation = self.sent.lock()[&id].generation;
                        assert!(generation >= promise.deletions_done, "{id} was deleted");
                        generations.insert(generation);
                    }
                    assert_eq!(found.insert(id.clone(), offset), None, "{id} is there twice");
                    at = at.plus(1);
                }
            }
        }
        assert!(generations.len() <= 1, "messages from before and after a deletion");
        found
    }

    fn read_one(
        &self,
        store: &Store,
        topic: &str,
        queue: QueueId,
        at: QueueOffset,
    ) -> (String, PhysicalOffset) {
        let place = format!("{topic}-{queue} at {at}");
        let limits = ReadLimits { max_messages: 1, ..ReadLimits::default() };
        let code = parking_lot::Mutex::new(0);
        let read = store.read(topic, queue, at, &limits, &|tags_code| {
            *code.lock() = tags_code;
            true
        });
        assert_eq!(read.status, ReadStatus::Found, "{place}");
        assert_eq!(read.next_offset, at.plus(1), "{place}");
        let record = Record::decode(&read.records[0]).unwrap_or_else(|e| panic!("{place}: {e}"));
        record.check_body().unwrap_or_else(|e| panic!("{place}: {e}"));
        let id = id_of(record.body).to_owned();
        let sent = self.sent.lock().get(&id).cloned();
        let sent = sent.unwrap_or_else(|| panic!("{place}: nobody sent {id}"));
        let message = &sent.message;
        assert_eq!(record.body, message.body, "{place}");
        assert_eq!(record.properties, message.properties, "{place}");
        assert_eq!((record.topic, record.queue_id.0), (topic, message.queue), "{place}");
        assert_eq!((record.queue_id, record.queue_offset), (queue, at), "{place}");
        let tags = message.properties.split('\u{2}').find_map(|p| p.strip_prefix("TAGS\u{1}"));
        assert_eq!(*code.lock(), tags_hash(tags), "tags code, {place}");
        (id, record.physical_offset)
    }
}

fn id_of(body: &[u8]) -> &str {
    std::str::from_utf8(body).ok().and_then(|body| body.split(' ').next()).unwrap_or_default()
}

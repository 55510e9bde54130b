//! Appends messages that the broker itself writes: retries, delayed messages that are due, results
//! of transactions, replies and events.

pub mod copies;
pub mod helpers;
pub mod hidden_messages;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::runtime::Handle;
use tokio::sync::oneshot;

use self::helpers::AppendHelpers;
use self::hidden_messages::transaction_field;
use super::waiting::busy::busy_for;
use crate::stats::Stats;
use crate::stats::counter::Count;
use rmq_protocol::message::record::{Record, RecordLimit, body_crc};
use rmq_protocol::names::{PhysicalOffset, QueueId, QueueOffset, TopicName};
use rmq_store::{
    AppendSink, AppendStatus, Appended, Entries, Entry, Group, Kind, Queue, RefusedReason, Store,
    Ticket, key_hashes,
};
use rmq_util::clock::TimestampMs;
use rmq_util::tasks::wait_for_other_thread;

/// Records to be submitted to the append thread together.
pub struct Puts<'b> {
    appender: &'b Appender,
    waits_for_flush: bool,
    uses_reserve: bool,
    timeout: Option<Duration>,
    records: Vec<u8>,
    entries: Entries,
}

/// Why a record is not stored, or why the broker does not know whether it is.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub enum NotPut {
    /// The store refused the records.
    #[error("{0}")]
    Refused(#[from] RefusedReason),
    /// The append failed.
    #[error("appending ended with {0:?}")]
    Failed(AppendStatus),
    /// The store failed before it reported a result.
    #[error("the store failed; it is unknown whether the message was stored")]
    Unknown,
    /// The message is too long for a record.
    #[error("{0}")]
    Limit(#[from] RecordLimit),
}

/// The result of submitted [`Puts`], which arrives later.
pub struct Outcome(oneshot::Receiver<Result<Vec<Appended>, RefusedReason>>);

/// Appends records to the commit log, and counts them.
pub struct Appender {
    pub store: Arc<Store>,
    pub stats: Arc<Stats>,
    /// The address that clients use, which is also stored with every message.
    pub host: SocketAddr,
    /// Submits the messages of producers.
    pub helpers: AppendHelpers,
}

impl Appender {
    pub fn new(store: Arc<Store>, stats: Arc<Stats>, host: SocketAddr) -> Self {
        let helpers = AppendHelpers::new(store.clone(), Handle::current());
        Self { store, stats, host, helpers }
    }

    /// Starts without records. The result does not wait for a flush, even under SYNC_FLUSH
    /// (Apache's `setWaitStoreMsgOK(false)`).
    pub fn puts(&self) -> Puts<'_> {
        Puts {
            appender: self,
            waits_for_flush: false,
            uses_reserve: false,
            timeout: None,
            records: Vec::new(),
            entries: Entries::default(),
        }
    }

    /// Like [`Appender::puts`], but under SYNC_FLUSH the result arrives after the flush.
    pub fn flushed(&self) -> Puts<'_> {
        Puts { waits_for_flush: true, ..self.puts() }
    }

    /// Like [`Appender::puts`], but the store also accepts the records while the disk is nearly full.
    pub fn reserved(&self) -> Puts<'_> {
        Puts { uses_reserve: true, ..self.puts() }
    }

    /// A new message from the broker itself, for a queue of a topic. The append thread fills in its
    /// offsets and store time.
    pub fn record<'r>(
        &self,
        place: (&'r str, QueueId),
        body: &'r [u8],
        properties: &'r str,
    ) -> Record<'r> {
        let (topic, queue_id) = place;
        Record {
            body_crc: body_crc(body),
            queue_id,
            flag: 0,
            queue_offset: QueueOffset::default(),
            physical_offset: PhysicalOffset::default(),
            sys_flag: 0,
            born_timestamp: self.store.now(),
            born_host: self.host,
            store_timestamp: TimestampMs::default(),
            store_host: self.host,
            reconsume_times: 0,
            prepared_transaction_offset: PhysicalOffset::default(),
            body,
            topic,
            properties,
        }
    }

    /// Appends a state record of the broker to a queue, also while the disk is nearly full.
    /// Blocks until it is stored, and returns its offset in the queue.
    pub fn append_state_record(
        &self,
        queue: (&str, QueueId),
        body: &[u8],
    ) -> Result<QueueOffset, NotPut> {
        let mut puts = self.reserved();
        puts.add(&self.record(queue, body, ""))?;
        // A broker also appends state records while it starts and stops, which it does in a task.
        Ok(wait_for_other_thread(puts.submit()?.first())?.queue_offset)
    }
}

impl Puts<'_> {
    /// Limits how long the records may wait for the append thread, because a client waits for the
    /// response. After `timeout` they are rejected; `None` means no limit.
    pub fn for_client(self, timeout: Option<Duration>) -> Self {
        Self { timeout, ..self }
    }

    /// Lets the store accept the records while the disk is nearly full, if `uses_reserve` is true.
    pub(crate) fn with_reserve(self, uses_reserve: bool) -> Self {
        Self { uses_reserve, ..self }
    }

    /// Adds a record. The append thread fills in its offsets and store time.
    pub fn add(&mut self, record: &Record<'_>) -> Result<(), RecordLimit> {
        self.push(record, false)
    }

    /// Adds a record that is stored if and only if the previous one is.
    pub fn add_joined(&mut self, record: &Record<'_>) -> Result<(), RecordLimit> {
        self.push(record, true)
    }

    /// Encodes `record`, and adds its entry. With `joined`, the record is stored if and only if the
    /// previous one is.
    fn push(&mut self, record: &Record<'_>, joined: bool) -> Result<(), RecordLimit> {
        let store = &self.appender.store;
        // A message for light queues needs placeholders in its properties, into which the append
        // thread writes its offsets in those queues.
        let light_properties = store.light().properties_of_copy(record);
        let properties = light_properties.as_deref().unwrap_or(record.properties);
        let tag = store.unit_tag(record.topic, properties);
        // In a message with a delay level, this field holds the delay.
        let prepared_transaction_offset =
            transaction_field(tag, record.prepared_transaction_offset);
        let record = &Record { properties, prepared_transaction_offset, ..record.clone() };

        let before = self.records.len();
        record.encode(&mut self.records)?;
        let queue = self.entries.place(record.topic, record.queue_id, || {
            store
                .find_queue(record.topic, record.queue_id)
                .unwrap_or_else(|| store.queue(&TopicName::from(record.topic), record.queue_id))
        });
        self.entries.push(Entry {
            queue,
            len: (self.records.len() - before) as u32,
            tag,
            key_hashes: key_hashes(record.topic, record.properties),
            kind: Kind::of_sys_flag(record.sys_flag),
            waits_for_flush: self.waits_for_flush,
            joined,
        });
        if light_properties.is_some() {
            store.light().number(&mut self.entries, record, self.records.len());
        }
        Ok(())
    }

    /// Total size of the records in bytes.
    pub fn bytes(&self) -> usize {
        self.records.len()
    }

    /// Whether no records were added.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Submits the records to the append thread. They are stored even if the returned value is
    /// dropped.
    pub fn submit(self) -> Result<Outcome, NotPut> {
        let (sender, outcome) = oneshot::channel();
        let entries = self.entries.iter();
        let stored_in =
            entries.map(|entry| (self.entries.queue(entry).clone(), entry.len)).collect();
        let stats = self.appender.stats.clone();
        let ticket =
            Ticket { timeout: self.timeout, uses_reserve: self.uses_reserve, ..Ticket::own() };
        let sink = OutcomeSink { stats, stored_in, since: ticket.since, sender: Some(sender) };

        let records = self.records;
        let entries = self.entries;
        match self.appender.store.submit(Group { records, entries, sink: Box::new(sink), ticket }) {
            Ok(()) => Ok(Outcome(outcome)),
            Err(mut refused) => {
                refused.group.sink.refused(refused.reason);
                Err(refused.reason.into())
            }
        }
    }
}

impl Outcome {
    /// Waits for the results of all records, in order.
    pub async fn all(self) -> Result<Vec<Appended>, NotPut> {
        Ok(self.0.await.map_err(|_| NotPut::Unknown)??)
    }

    /// Like [`Outcome::all`], for blocking threads.
    pub fn all_blocking(self) -> Result<Vec<Appended>, NotPut> {
        Ok(self.0.blocking_recv().map_err(|_| NotPut::Unknown)??)
    }

    /// Waits for the result of the first record. Fails unless the record is stored.
    pub async fn first(self) -> Result<Appended, NotPut> {
        first(self.all().await?)
    }

    /// Like [`Outcome::first`], for blocking threads.
    pub fn first_blocking(self) -> Result<Appended, NotPut> {
        first(self.all_blocking()?)
    }
}

fn first(results: Vec<Appended>) -> Result<Appended, NotPut> {
    match results.into_iter().next() {
        Some(appended) if appended.status == AppendStatus::Stored => Ok(appended),
        Some(appended) => Err(NotPut::Failed(appended.status)),
        None => Err(NotPut::Unknown),
    }
}

impl NotPut {
    /// The name in Apache's `PutMessageStatus`, for remarks that contain it.
    pub fn apache_name(&self) -> &'static str {
        match self {
            Self::Refused(reason) if busy_for(*reason).is_some() => "OS_PAGECACHE_BUSY",
            Self::Refused(_) | Self::Failed(AppendStatus::DiskFull) => "SERVICE_NOT_AVAILABLE",
            Self::Failed(AppendStatus::FileFailed) => "CREATE_MAPEDFILE_FAILED",
            Self::Failed(AppendStatus::FlushTimedOut) => "FLUSH_DISK_TIMEOUT",
            Self::Failed(AppendStatus::TooLarge) => "MESSAGE_ILLEGAL",
            Self::Limit(RecordLimit::Properties(_)) => "PROPERTIES_SIZE_EXCEEDED",
            Self::Limit(_) => "MESSAGE_ILLEGAL",
            Self::Failed(_) | Self::Unknown => "UNKNOWN_ERROR",
        }
    }
}

/// Updates the statistics, and sends the results to [`Outcome`].
struct OutcomeSink {
    stats: Arc<Stats>,
    stored_in: Vec<(Arc<Queue>, u32)>,
    since: Instant,
    sender: Option<oneshot::Sender<Result<Vec<Appended>, RefusedReason>>>,
}

impl AppendSink for OutcomeSink {
    fn done(&mut self, results: &[Appended]) {
        let stats = &self.stats;
        let took_ms = i64::try_from(self.since.elapsed().as_millis()).unwrap_or(i64::MAX);
        stats.put_took(took_ms, results.len() as u64);
        for (result, (queue, len)) in results.iter().zip(&self.stored_in) {
            if result.status.is_written() {
                let count = Count::call(1, u64::from(*len));
                stats.put(queue.topic(), std::iter::once((queue.id(), count)));
            } else {
                stats.put_failed(1);
            }
        }

        if let Some(sender) = self.sender.take() {
            // The caller may have dropped its `Outcome`.
            drop(sender.send(Ok(results.to_vec())));
        }
    }

    fn refused(&mut self, reason: RefusedReason) {
        self.stats.put_failed(self.stored_in.len() as u64);
        if let Some(sender) = self.sender.take() {
            drop(sender.send(Err(reason)));
        }
    }
}

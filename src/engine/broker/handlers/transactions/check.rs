//! Asks producers about half messages that are neither committed nor rolled back (`broker.md` 5.9,
//! Apache's `TransactionalMessageServiceImpl.check`). Also handles request code 323, which puts a
//! half message back into the half topic so that it is checked again.
//!
//! Half messages are stored in the half topic. When a half message is committed or rolled back, it
//! is finished, and an *op record* about it is stored in the op topic. The progress of the checks in both
//! topics is persisted as the offsets of group `CID_RMQ_SYS_TRANS`. Java brokers do the same, so a
//! Java broker can continue where rmq stopped, and vice versa. Invariants:
//! - The offset in the half topic only moves past a half message that is finished, damaged or
//!   deleted, that was stored again at the end of its queue, or that was moved to
//!   `TRANS_CHECK_MAX_TIME_TOPIC`.
//! - The offset in the op topic only moves past an op record after the offset in the half topic has moved
//!   past the half message that the op record is about.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use tokio::sync::watch;

use crate::Broker;
use crate::acl::{Acl, Actions, VerifiedClient};
use crate::operations::transactions::half_messages;
use crate::operations::transactions::half_messages::{
    HALF_QUEUE, check_progress, finished_by, real_place,
};
use crate::state::appends::NotPut;
use crate::state::appends::hidden_messages::{is_withdrawn, records_with_id};
use crate::state::catalog::system_topics::PERM_READ_WRITE;
use crate::state::online::members::Member;
use crate::state::online::producers::Producers;
use crate::state::timers::state::NotDelivered;
use crate::state::transactions::{Half, Ledger, Pause, Standing};
use rmq_protocol::bodies::faults::FastForwarded;
use rmq_protocol::frame::{Frame, Request, Response};
use rmq_protocol::headers::messages::transaction::{
    CheckTransactionStateHeader, ResumeCheckHalfMessageHeader,
};
use rmq_protocol::message::properties::{property, property_value, with_properties};
use rmq_protocol::message::record::{Record, offset_message_id, parse_offset_message_id};
use rmq_protocol::name_rules::{CHECK_MAX_TIME_TOPIC, HALF_TOPIC, OP_HALF_TOPIC};
use rmq_protocol::names::{PhysicalOffset, QueueId, QueueOffset};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;
use rmq_store::{ReadLimits, ReadStatus, Store, StoreError};
use rmq_util::tasks::spawn_blocking;

/// The group whose offsets are the progress of the checks.
pub const CHECK_GROUP: &str = half_messages::CHECK_GROUP;
/// Maximum duration of a round over one queue.
const LONGEST_ROUND: Duration = Duration::from_secs(60);
/// Number of op records read at once.
const OPS_PER_READ: usize = 32;
const MS_PER_HOUR: i64 = 3_600_000;

/// Starts a round every `transactionCheckInterval` (default 60 s), until `stop` is true.
pub async fn run(broker: Arc<Broker>, mut stop: watch::Receiver<bool>) {
    let mut changes = broker.live_config.changes();
    let mut pause = broker.transactions.checks.pause.subscribe();
    broker.transactions.checks.pause.send_replace(Pause::begin());
    loop {
        let remaining = pause.borrow_and_update().remaining(interval(&broker));
        tokio::select! {
            () = tokio::time::sleep(remaining) => {}
            // The interval may have changed.
            _ = changes.changed() => continue,
            _ = pause.changed() => continue,
            _ = stop.wait_for(|stop| *stop) => return,
        }

        let working = broker.clone();
        let stop = stop.clone();
        // If a round panics, the panic is already reported, and the next round tries again.
        let round = spawn_blocking(move || {
            let _round = working.transactions.checks.round.lock();
            // A fast-forward may have run this round meanwhile.
            if !is_due(&working) {
                return;
            }
            working.topics.create_if_absent(HALF_TOPIC, 1, PERM_READ_WRITE, 0);
            if let Err(error) = check(&working, &|| *stop.borrow()) {
                tracing::warn!(%error, "a round of transaction checks ended early");
            }
        });
        if round.await.is_err() {
            broker.transactions.checks.pause.send_replace(Pause::begin());
        }
    }
}

fn interval(broker: &Broker) -> Duration {
    Duration::from_millis(broker.config().transaction_check_interval.max(1).unsigned_abs())
}

/// Brings the next round `ms` nearer, and runs it if it is then due. Blocks.
pub fn fast_forward(
    broker: &Arc<Broker>,
    ms: i64,
    counts: &mut FastForwarded,
) -> Result<(), NotDelivered> {
    let checks = &broker.transactions.checks;
    let _round = checks.round.lock();
    checks.pause.send_modify(|pause| pause.skipped += Duration::from_millis(ms.unsigned_abs()));
    if is_due(broker) {
        counts.checked = check(broker, &|| !*broker.pops.is_ready.borrow())?;
    }
    Ok(())
}

fn is_due(broker: &Broker) -> bool {
    broker.transactions.checks.pause.borrow().remaining(interval(broker)).is_zero()
}

/// Runs a round, and returns the number of transactions about which it has asked. The caller holds the lock of the
/// rounds. Blocks.
fn check(broker: &Arc<Broker>, must_stop: &dyn Fn() -> bool) -> Result<u64, NotDelivered> {
    let mut round = Round::start(broker, HALF_QUEUE);
    let asked = round.run(must_stop).map(|()| round.asked);
    round.save();
    broker.transactions.checks.pause.send_replace(Pause::begin());
    asked
}

/// The op records in the op topic about finished half messages.
#[derive(Default)]
struct OpRecords {
    /// Offset of each finished half message, and offset of its op record.
    done: HashMap<QueueOffset, QueueOffset>,
    /// Offset of the next op record to read.
    next: QueueOffset,
}

impl OpRecords {
    /// Reads all op records that were added since the last call. Blocks.
    fn read_new(&mut self, store: &Store, queue: QueueId) -> Result<(), StoreError> {
        loop {
            let limits = ReadLimits { max_messages: OPS_PER_READ, ..ReadLimits::default() };
            let read = store.try_read((OP_HALF_TOPIC, queue, self.next), &limits, &|_| true)?;
            if read.next_offset <= self.next {
                return Ok(());
            }
            for op in read.records.iter().filter_map(|bytes| Record::decode(bytes).ok()) {
                let halves = finished_by(store, &op)?;
                if halves.is_empty() {
                    tracing::warn!(at = %op.physical_offset, "no note about a half message");
                }
                self.done.extend(halves.into_iter().map(|half| (half, op.queue_offset)));
            }
            self.next = read.next_offset;
        }
    }

    /// Returns whether `half` is finished. If so, its op record is no longer needed for it.
    fn take(&mut self, half: QueueOffset) -> bool {
        self.done.remove(&half).is_some()
    }

    /// Offset of the first op record that is still needed.
    fn first_needed(&self) -> QueueOffset {
        self.done.values().copied().fold(self.next, QueueOffset::min)
    }
}

/// One round over one queue of half messages.
struct Round<'b> {
    broker: &'b Arc<Broker>,
    queue: QueueId,
    /// End of the queue in the half topic when the round began.
    end: QueueOffset,
    deadline: Instant,
    /// Progress in the half topic before the round.
    half_start: QueueOffset,
    /// Progress in the op topic before the round.
    op_start: QueueOffset,
    /// Offset of the current half message.
    at: QueueOffset,
    ops: OpRecords,
    /// Whether the round has seen all copies that earlier rounds stored. Op records about half messages
    /// from before the round are then no longer needed.
    saw_all: bool,
    /// Number of transactions about which the round has asked.
    asked: u64,
}

/// What the round does after it has checked a half message.
enum Verdict {
    /// Continues with the next half message.
    Pass,
    /// Ends, because this half message and those after it are too new to be checked.
    Wait,
}

impl<'b> Round<'b> {
    fn start(broker: &'b Arc<Broker>, queue: QueueId) -> Self {
        let first_op = broker.store.min_offset(OP_HALF_TOPIC, queue);
        let op_start = check_progress(&broker.store, &broker.offsets, OP_HALF_TOPIC).max(first_op);
        let half_start = check_progress(&broker.store, &broker.offsets, HALF_TOPIC);
        Self {
            broker,
            queue,
            end: broker.store.max_offset(HALF_TOPIC, queue),
            deadline: Instant::now() + LONGEST_ROUND,
            half_start,
            op_start,
            at: half_start,
            ops: OpRecords { next: op_start, ..OpRecords::default() },
            saw_all: false,
            asked: 0,
        }
    }

    /// Checks half messages in order, until one is too new, the queue ends, the round has taken
    /// [`LONGEST_ROUND`], or it `must_stop`.
    fn run(&mut self, must_stop: &dyn Fn() -> bool) -> Result<(), NotDelivered> {
        while Instant::now() < self.deadline && !must_stop() {
            self.ops.read_new(&self.broker.store, self.queue)?;
            if self.ops.take(self.at) {
                self.at = self.at.plus(1);
                continue;
            }

            let limits = ReadLimits { max_messages: 1, ..ReadLimits::default() };
            let store = &self.broker.store;
            let read = store.try_read((HALF_TOPIC, self.queue, self.at), &limits, &|_| true)?;
            match read.status {
                ReadStatus::Found => {}
                ReadStatus::OffsetOverflowOne | ReadStatus::NoMessageInQueue => {
                    self.saw_all = true;
                    return Ok(());
                }
                // The log no longer contains these messages. Rescued ones are appended again first.
                _ if read.next_offset != self.at && store.rescued().is_empty() => {
                    self.at = read.next_offset;
                    continue;
                }
                _ => return Ok(()),
            }

            let half = read.records.first().and_then(|bytes| Record::decode(bytes).ok());
            let Some(half) = half else {
                tracing::error!(at = %self.at, "a damaged half message is passed over");
                self.at = self.at.plus(1);
                continue;
            };
            // The read has skipped lost or cleaned messages.
            if half.queue_offset > self.at {
                if !store.rescued().is_empty() {
                    return Ok(());
                }
                self.at = half.queue_offset;
                continue;
            }

            match self.check_half(&half)? {
                Verdict::Pass => self.at = self.at.plus(1),
                Verdict::Wait => return Ok(()),
            }
        }
        Ok(())
    }

    /// Handles one half message that has no op record: asks a producer about it, discards it,
    /// stores it again for a later round, or ends the round because it is too new.
    fn check_half(&mut self, half: &Record<'_>) -> Result<Verdict, NotDelivered> {
        let broker = self.broker;
        let config = broker.config();
        let store = &broker.store;

        // The lock is held until the copy is recorded, so that no decision arrives in between.
        let mut ledger = broker.ledger()?;
        match ledger.standing(&Half::of(half)) {
            Standing::Open => {}
            // The op record about the decision is not readable yet.
            Standing::Ended(Some(_)) => return Ok(Verdict::Wait),
            Standing::Ended(None) | Standing::Copied => return Ok(Verdict::Pass),
        }

        // The topic was deleted. A copy would be newer than the deletion, and so would be delivered.
        if is_withdrawn(store, half) {
            ledger.end(half.queue_offset, None);
            return Ok(Verdict::Pass);
        }

        // Discards a half message that was checked too often, or is too old.
        let old_ms = store.trusted_now().since(half.born_timestamp);
        let times = property_value(half.properties, property::TRANSACTION_CHECK_TIMES);
        let times: Option<i32> = times.map(|times| times.parse().unwrap_or(-1));
        let is_exhausted = times.is_some_and(|times| times >= config.transaction_check_max);
        // Half messages outlast their log files, so a short `fileReservedTime` ends no transaction.
        let oldest_hours =
            config.file_reserved_time.value.max(config.transaction_max_unasked_hours);
        if is_exhausted || old_ms > i64::from(oldest_hours) * MS_PER_HOUR {
            self.discard(half, if is_exhausted { times } else { next_times(times) })?;
            ledger.end(half.queue_offset, None);
            return Ok(Verdict::Pass);
        }

        // The message was stored during this round, for example as a copy. The next round checks
        // it.
        if half.queue_offset >= self.end {
            self.saw_all = true;
            return Ok(Verdict::Wait);
        }

        // Waits until the transaction is old enough to be checked.
        let advance = broker.transactions.checks.advance_of(&Half::of(half));
        let age = store.now().since(half.born_timestamp).saturating_add(advance);
        let timeout = config.transaction_time_out;
        match property_value(half.properties, property::CHECK_IMMUNITY_SECONDS) {
            Some(seconds) => {
                let seconds = seconds.parse().ok().filter(|seconds| *seconds != -1);
                let immunity = seconds.map_or(timeout, |s: i64| s.saturating_mul(1000));
                // After the clock was set back, messages seem to come from the future. They are
                // only immune if they are less than `immunity` ahead.
                if age.saturating_abs() < immunity {
                    self.keep_unchecked(&mut ledger, half)?;
                    return Ok(Verdict::Pass);
                }
            }
            None if (0..timeout).contains(&age) => return Ok(Verdict::Wait),
            None => {}
        }

        let longest_ms = i64::from(broker.config().transaction_max_unasked_hours) * MS_PER_HOUR;
        match producer_for(&broker.producers, broker.acl.as_deref(), half) {
            Some(producer) => self.ask(&mut ledger, half, next_times(times), &producer)?,
            None if old_ms > longest_ms => {
                self.discard(half, times)?;
                ledger.end(half.queue_offset, None);
            }
            None => self.keep_unchecked(&mut ledger, half)?,
        }
        Ok(Verdict::Pass)
    }

    /// Whether `half` is a copy whose original message is finished. If so, its op record is no longer needed.
    fn take_finished_original(&mut self, half: &Record<'_>) -> bool {
        let first = property_value(half.properties, property::PREPARED_QUEUE_OFFSET);
        let first = first.and_then(|first| first.parse().ok());
        first.is_some_and(|first| self.ops.take(QueueOffset(first)))
    }

    /// Stores a copy of a half message that cannot be checked yet, unless the original message is
    /// finished.
    fn keep_unchecked(&mut self, ledger: &mut Ledger, half: &Record<'_>) -> Result<(), NotPut> {
        if self.take_finished_original(half) {
            return Ok(());
        }

        let first = property_value(half.properties, property::PREPARED_QUEUE_OFFSET);
        let offset = half.queue_offset.to_string();
        let changes = [(property::PREPARED_QUEUE_OFFSET, Some(first.unwrap_or(&offset)))];
        let properties = with_properties(half.properties, &changes);
        self.put_back(ledger, half, &properties).map(drop)
    }

    /// Stores a copy of a half message, and asks a producer of its group about the copy. Does
    /// neither if the original message is finished.
    fn ask(
        &mut self,
        ledger: &mut Ledger,
        half: &Record<'_>,
        times: Option<i32>,
        producer: &Connection,
    ) -> Result<(), NotPut> {
        if self.take_finished_original(half) {
            return Ok(());
        }

        let times = times.unwrap_or(1).to_string();
        let changes = [(property::TRANSACTION_CHECK_TIMES, Some(&*times))];
        let properties = with_properties(half.properties, &changes);
        let (queue_offset, physical_offset) = self.put_back(ledger, half, &properties)?;

        let properties = with_properties(&properties, &[(property::WAIT, Some("false"))]);
        let copy =
            Record { queue_offset, physical_offset, properties: &properties, ..half.clone() };
        ask_producer(producer, &copy);
        self.asked += 1;
        Ok(())
    }

    /// Stores a copy of a half message at the end of its queue. Returns the offsets of the copy.
    fn put_back(
        &self,
        ledger: &mut Ledger,
        half: &Record<'_>,
        properties: &str,
    ) -> Result<(QueueOffset, PhysicalOffset), NotPut> {
        // Under SYNC_FLUSH, the copy must be flushed before the progress passes the original.
        let mut puts = self.broker.appender.flushed();
        // Like Apache, does not keep the user's flag and the number of retries.
        let original = Half::of(half);
        puts.add(&Record {
            properties,
            flag: 0,
            reconsume_times: 0,
            prepared_transaction_offset: original.origin_field(),
            ..half.clone()
        })?;
        let put = puts.submit()?.first_blocking()?;
        ledger.copied(Half { offset: put.queue_offset, physical: put.physical_offset, ..original });
        Ok((put.queue_offset, put.physical_offset))
    }

    /// Moves a half message that no producer has decided about to `TRANS_CHECK_MAX_TIME_TOPIC`.
    fn discard(&self, half: &Record<'_>, times: Option<i32>) -> Result<(), NotPut> {
        tracing::warn!(at = %half.physical_offset, times,
            "a half message is given up and goes to {CHECK_MAX_TIME_TOPIC}");
        self.broker.announcer().create(CHECK_MAX_TIME_TOPIC, 1, 0);
        let times = times.map(|times| times.to_string());
        let changes = [(property::TRANSACTION_CHECK_TIMES, times.as_deref())];
        let properties = with_properties(half.properties, &changes);

        let mut puts = self.broker.appender.flushed();
        puts.add(&Record {
            topic: CHECK_MAX_TIME_TOPIC,
            queue_id: QueueId(0),
            properties: &properties,
            ..half.clone()
        })?;
        puts.submit()?.first_blocking().map(drop)
    }

    /// Saves the position that the round has reached as the group's offsets.
    fn save(mut self) {
        let offsets = &self.broker.offsets;
        if self.at != self.half_start {
            offsets.commit(CHECK_GROUP, HALF_TOPIC, self.queue, self.at);
            // A ledger that cannot be loaded now will begin at this offset.
            if let Ok(mut ledger) = self.broker.ledger() {
                ledger.pass(self.at);
                self.broker.transactions.unconfirmed.lock().retain(|half, _| *half >= self.at);
            }
        }

        if self.saw_all {
            let start = self.half_start;
            self.ops.done.retain(|half, _| *half >= start);
        }
        let next = self.ops.first_needed().max(self.op_start);
        if next != self.op_start {
            offsets.commit(CHECK_GROUP, OP_HALF_TOPIC, self.queue, next);
        }
    }
}

/// Number of the next check, after `times` checks. An unreadable number counts as -1.
fn next_times(times: Option<i32>) -> Option<i32> {
    Some(times.map_or(1, |times| times.saturating_add(1)))
}

/// An online producer that may decide about `half`.
fn producer_for(
    producers: &Producers,
    acl: Option<&Acl>,
    half: &Record<'_>,
) -> Option<Arc<Connection>> {
    let group = property_value(half.properties, property::PRODUCER_GROUP).unwrap_or_default();
    let (topic, _) = real_place(half)?;
    // The producer receives the message and decides about it, so it needs permission to publish it.
    let may_publish = |member: &Member| {
        acl.is_none_or(|acl| {
            let access_key = member.access_key.as_deref();
            let peer = member.connection.peer().ip();
            let checks = acl.checks(&|| RequestCode::EndTransaction.code().to_string());
            acl.check_topic(VerifiedClient { access_key, peer, checks }, topic, Actions::PUB)
                .is_ok()
        })
    };
    // A check that cannot arrive would count towards `transactionCheckMax`.
    let is_reachable = |member: &Member| member.connection.accepts_requests.load(Ordering::Relaxed);
    // Producers in different namespaces can have the same group.
    let is_foreign =
        |member: &Member| member.connection.namespace.get().is_some_and(|it| it.excludes(topic));
    producers
        .next(group, |member| is_reachable(member) && !is_foreign(member) && may_publish(member))
}

/// Sends CHECK_TRANSACTION_STATE (39). The body is the message with its real topic and queue.
fn ask_producer(producer: &Connection, half: &Record<'_>) {
    let Some((topic, queue_id)) = real_place(half) else { return };
    let unique_id = property_value(half.properties, property::UNIQUE_KEY).map(str::to_owned);
    let header = CheckTransactionStateHeader {
        tran_state_table_offset: half.queue_offset,
        commit_log_offset: half.physical_offset,
        msg_id: unique_id.clone(),
        transaction_id: unique_id,
        offset_msg_id: Some(offset_message_id(half.store_host, half.physical_offset)),
    };

    let real = Record { topic, queue_id, ..half.clone() };
    let mut body = Vec::new();
    if real.encode(&mut body).is_ok() {
        let request =
            Request::with_header(RequestCode::CheckTransactionState, &header).with_body(body);
        producer.send_oneway(&request);
    }
}

/// Whether `record` is a discarded half message that was put back before. A second copy would be a second
/// transaction, and its commit would deliver the message twice. Blocks.
fn is_resumed(store: &Store, record: &Record<'_>) -> Result<bool, StoreError> {
    let id = property_value(record.properties, property::UNIQUE_KEY);
    let (CHECK_MAX_TIME_TOPIC, Some(id)) = (record.topic, id) else { return Ok(false) };
    let copies = records_with_id(store, HALF_TOPIC, id)?;
    let mut copies = copies.iter().filter_map(|bytes| Record::decode(bytes).ok());
    Ok(copies.any(|copy| copy.physical_offset > record.physical_offset))
}

/// RESUME_CHECK_HALF_MESSAGE (323): puts a half message that was discarded back into the half topic,
/// so that it is checked again.
pub fn resume(
    broker: &Arc<Broker>,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let refuse = |remark: &'static str| Response::refuse(ResponseCode::SystemError, remark);
    let header: ResumeCheckHalfMessageHeader = request.header()?;
    let place = header.msg_id.as_deref().and_then(parse_offset_message_id);
    let bytes = place.and_then(|(_, offset)| broker.store.message_at(offset).ok().flatten());
    let record = bytes.as_ref().and_then(|bytes| Record::decode(bytes).ok());
    let Some(record) = record else {
        return Err(refuse(
            "Exception was thrown when putting message back to RMQ_SYS_TRANS_HALF_TOPIC.",
        ));
    };

    // The lock keeps two requests for the same message apart.
    let _ledger = broker.ledger()?;
    if is_resumed(&broker.store, &record)? {
        return Ok(Response::success());
    }

    // The count of checks begins again, so that the message is not discarded at once for too many
    // checks.
    let changes = [(property::TRANSACTION_CHECK_TIMES, Some("0"))];
    let properties = with_properties(record.properties, &changes);
    // Without its origin, the message begins a new transaction.
    let half = Record {
        topic: HALF_TOPIC,
        queue_id: HALF_QUEUE,
        properties: &properties,
        prepared_transaction_offset: PhysicalOffset(0),
        ..record
    };

    let mut puts = broker.appender.flushed();
    let put = puts.add(&half).map_err(NotPut::from).and_then(|()| puts.submit());
    put.and_then(|outcome| outcome.first_blocking()).map_err(|error| {
        tracing::warn!(%error, "a half message is not put back");
        refuse("Put message back to RMQ_SYS_TRANS_HALF_TOPIC failed.")
    })?;
    Ok(Response::success())
}

//! Commits transactions and rolls them back (`broker.md` 5.9, `store.md` 5.2).
//!
//! Everything is persisted in the commit log, in Apache's format. A commit stores the final message
//! for consumers. A commit or rollback also stores a state record that marks the half message as
//! finished. Only the first decision counts (`state/transactions.rs`).

pub mod half_messages;

use std::sync::Arc;

use tokio::sync::watch;

use super::caller::{Caller, Refusal};
use super::send::checks::message_illegal;
use super::transactions::half_messages::{DONE_TAG, HALF_QUEUE, real_place};
use crate::Broker;
use crate::acl::Actions;
use crate::config::keys::BrokerConfig;
use crate::state::appends::hidden_messages::{is_withdrawn, real_topic};
use crate::state::appends::{Appender, NotPut, Outcome, Puts};
use crate::state::timers;
use crate::state::timers::levels::Delay;
use crate::state::transactions::{Decision, DecisionResult, Half, Ledger, Standing};
use crate::state::waiting::busy::busy_for;
use crate::state::waiting::workers::Class;
use rmq_protocol::frame::Response;
use rmq_protocol::headers::messages::transaction::EndTransactionHeader;
use rmq_protocol::message::properties::{property, property_value, push_property, with_properties};
use rmq_protocol::message::record::{Record, RecordLimit};
use rmq_protocol::message::sys_flag;
use rmq_protocol::name_rules::{HALF_TOPIC, OP_HALF_TOPIC};
use rmq_protocol::names::{QueueId, QueueOffset};
use rmq_protocol::request::responses::{NO_REMARK, ResponseCode};
use rmq_store::{AppendStatus, StoreError};
use rmq_util::clock::TimestampMs;
use rmq_util::tasks::spawn_blocking;

/// A decision that is submitted to the append thread.
pub struct Submitted {
    broker: Arc<Broker>,
    append: Append,
}

/// The append that stores a decision.
enum Append {
    /// `half` is the offset of the current copy of the half message. Repetitions wait for `result`.
    Own { half: QueueOffset, outcome: Outcome, result: watch::Sender<DecisionResult> },
    /// The decision repeats an earlier decision that is not known to be stored.
    Earlier(watch::Receiver<DecisionResult>),
}

impl Submitted {
    /// Waits until the decision is stored. Do not drop the future: if the decision is not stored, the
    /// transaction must become open again.
    pub async fn stored(self) -> Result<(), Refusal> {
        let stored = match self.append {
            Append::Own { half, outcome, result } => {
                let stored = outcome.first().await.map(drop);
                match &stored {
                    Ok(()) => drop(self.broker.transactions.unconfirmed.lock().remove(&half)),
                    Err(error) if is_surely_missing(error) => {
                        let broker = self.broker.clone();
                        drop(spawn_blocking(move || reopen(&broker, half)).await);
                    }
                    // The log may contain the decision, so it stays valid, but is never confirmed.
                    Err(_) => {}
                }
                result.send_replace(Some(stored));
                stored
            }
            Append::Earlier(mut result) => {
                let known = result.wait_for(Option::is_some).await.ok().and_then(|known| *known);
                known.unwrap_or(Err(NotPut::Unknown))
            }
        };
        stored.map_err(|error| not_ended(&self.broker.config(), &error).into())
    }
}

/// Reopens the transaction of a decision that was not stored. Blocks.
fn reopen(broker: &Broker, half: QueueOffset) {
    if let Ok(mut ledger) = broker.ledger() {
        ledger.reopen(half);
        broker.transactions.unconfirmed.lock().remove(&half);
    }
}

/// Whether the log does not contain the records that failed with `error`, and never will.
fn is_surely_missing(error: &NotPut) -> bool {
    match error {
        NotPut::Refused(_) | NotPut::Limit(_) => true,
        NotPut::Failed(status) => !status.is_written() && *status != AppendStatus::NotCommitted,
        NotPut::Unknown => false,
    }
}

/// The response if the result of a transaction is not stored, as in
/// `EndTransactionProcessor.sendFinalMessage`.
fn not_ended(config: &BrokerConfig, error: &NotPut) -> Response {
    tracing::warn!(%error, "the end of a transaction is not stored");
    let refuse = |code, remark| Response::refuse(code, remark);
    match error {
        NotPut::Refused(reason) if busy_for(*reason).is_some() => {
            refuse(ResponseCode::SystemError, "OS page cache busy, please try another machine")
        }
        NotPut::Refused(_) | NotPut::Failed(AppendStatus::DiskFull) => {
            refuse(ResponseCode::ServiceNotAvailable, "Service not available now.")
        }
        NotPut::Failed(AppendStatus::FileFailed) => {
            refuse(ResponseCode::SystemError, "Create mapped file failed.")
        }
        NotPut::Failed(AppendStatus::TooLarge) | NotPut::Limit(_) => message_illegal(config),
        NotPut::Failed(_) | NotPut::Unknown => refuse(ResponseCode::SystemError, "UNKNOWN_ERROR"),
    }
}

/// Checks the half message that `header` names, and submits the records that `decision` requires to
/// the append thread. Returns `None` if the decision repeats one that is stored. Blocks.
pub fn decide(
    broker: &Arc<Broker>,
    caller: &Caller,
    header: &EndTransactionHeader,
    decision: Decision,
) -> Result<Option<Submitted>, Refusal> {
    if broker.config().is_slave() {
        return Err(Refusal::new(ResponseCode::SlaveNotAvailable, NO_REMARK));
    }
    // Cleaning may just have taken the half message out of the log. The next round of deliveries
    // reports a failure.
    if !broker.store.rescued().is_empty() {
        let mut state = broker.timers.state.lock();
        drop(broker.rescue().restore(state.get_or_insert_with(|| broker.load_timers())));
    }

    let mut ledger = broker.ledger()?;
    let read = |offset| match broker.store.record_at(offset, None) {
        // No record begins there.
        Err(StoreError::Record { .. }) => Ok(None),
        read => read,
    };
    let mut bytes = read(header.commit_log_offset)?;
    let is_named = bytes.is_some();
    // Cleaning may have deleted the first copy.
    if !is_named && let Some(newest) = ledger.newest(header.commit_log_offset) {
        bytes = read(newest.physical)?;
    }
    let bytes = bytes.ok_or_else(missing)?;
    submit(broker, &mut ledger, &checked_half(&bytes, caller, header, is_named)?, decision)
}

/// Like [`decide`] for a thread that must not block. `None` if the decision needs a blocking thread.
pub fn decide_at_once(
    broker: &Arc<Broker>,
    caller: &Caller,
    header: &EndTransactionHeader,
    decision: Decision,
) -> Option<Result<Option<Submitted>, Refusal>> {
    if broker.config().is_slave() || !broker.store.rescued().is_empty() {
        return None;
    }
    let bytes = broker.store.record_in_memory(header.commit_log_offset)?;
    let half = checked_half(&bytes, caller, header, true);
    let mut ledger = broker.transactions.try_lock()?;
    Some(half.and_then(|half| submit(broker, &mut ledger, &half, decision)))
}

/// Submits the records of `decision` for the half message `record`, and ends the transaction in
/// `ledger`. A repeated decision waits for the append of the first one, and gives `None` if that is
/// stored. Refuses any other decision for an ended transaction.
fn submit(
    broker: &Arc<Broker>,
    ledger: &mut Ledger,
    record: &Record<'_>,
    decision: Decision,
) -> Result<Option<Submitted>, Refusal> {
    let half = Half::of(record);
    let current = ledger.newest(half.origin).unwrap_or(half);
    match ledger.standing(&current) {
        Standing::Ended(Some(first)) if first == decision => {
            let earlier = broker.transactions.unconfirmed.lock().get(&current.offset).cloned();
            let append = earlier.map(Append::Earlier);
            return Ok(append.map(|append| Submitted { broker: broker.clone(), append }));
        }
        Standing::Ended(_) => return Err(refuse("the transaction was decided or given up before")),
        Standing::Open | Standing::Copied => {}
    }

    let mut puts =
        broker.appender.flushed().for_client(Class::Transaction.queue_timeout(&broker.config()));
    // A purge or deletion of the topic counts from the time of the send, not from that of a later
    // copy. The commit of such a message succeeds, but delivers nothing.
    let first_copy = Record { physical_offset: half.origin, ..record.clone() };
    let delivers = decision == Decision::Commit && !is_withdrawn(&broker.store, &first_copy);
    let mut added = Ok(());
    if delivers {
        let place = real_place(record).ok_or_else(missing)?;
        added = add_commit(&mut puts, &broker.delay, broker.store.now(), record, place);
    }
    let added =
        added.and_then(|()| add_done(&mut puts, &broker.appender, current.offset, delivers));
    let submitted = added.map_err(NotPut::from).and_then(|()| puts.submit());
    let outcome = submitted.map_err(|error| not_ended(&broker.config(), &error))?;

    ledger.end(current.offset, Some(decision));
    broker.stats.events.count(real_topic(record), |totals| match decision {
        Decision::Commit => totals.commits += 1,
        Decision::Rollback => totals.rollbacks += 1,
    });

    let (result, for_repetitions) = watch::channel(None);
    broker.transactions.unconfirmed.lock().insert(current.offset, for_repetitions);
    let append = Append::Own { half: current.offset, outcome, result };
    Ok(Some(Submitted { broker: broker.clone(), append }))
}

fn missing() -> Refusal {
    refuse("Find prepared transaction message failed")
}

fn refuse(remark: &'static str) -> Refusal {
    Refusal::new(ResponseCode::SystemError, remark)
}

/// Decodes the half message that `header` names, or a copy of it unless `is_named`.
fn checked_half<'b>(
    bytes: &'b [u8],
    caller: &Caller,
    header: &EndTransactionHeader,
    is_named: bool,
) -> Result<Record<'b>, Refusal> {
    caller.check_record(bytes, Actions::PUB)?;
    let half = Record::decode(bytes).map_err(|_| missing())?;
    // Every half message has a producer group. For other messages, Apache responds with an
    // exception.
    if property_value(half.properties, property::PRODUCER_GROUP) != Some(&*header.producer_group) {
        return Err(refuse("The producer group wrong"));
    }
    if is_named && half.queue_offset != header.tran_state_table_offset {
        return Err(refuse("The transaction state table offset wrong"));
    }
    if is_named && half.physical_offset != header.commit_log_offset {
        return Err(refuse("The commit log offset wrong"));
    }
    // Only half messages can be committed. Any other message would be stored a second time.
    if half.topic != HALF_TOPIC {
        return Err(missing());
    }
    Ok(half)
}

/// Adds the final message for `place`, its real topic and queue. A message with a delay level or a
/// future delivery time goes to the internal topic in which it waits.
fn add_commit(
    puts: &mut Puts<'_>,
    delay: &Delay,
    now: TimestampMs,
    half: &Record<'_>,
    place: (&str, QueueId),
) -> Result<(), RecordLimit> {
    let (topic, queue_id) = place;
    let level = property_value(half.properties, property::DELAY);
    let level = level.and_then(|level| level.parse().ok()).unwrap_or(0);

    // Like Apache, only changes the properties if the message is delayed.
    let undelayed = with_properties(half.properties, &[(property::TRANSACTION_PREPARED, None)]);
    let redirect = delay.redirect(level, (topic, queue_id), &undelayed);
    let timed = || timers::redirect((topic, queue_id), &undelayed, now).ok().flatten();
    let redirect = redirect.or_else(timed);
    let (topic, queue_id, properties) = match &redirect {
        Some(redirect) => (redirect.topic, redirect.queue_id, redirect.properties.as_str()),
        None => (topic, queue_id, half.properties),
    };
    puts.add(&Record {
        topic,
        queue_id,
        properties,
        sys_flag: half.sys_flag & !sys_flag::TRANSACTION_MASK | sys_flag::TRANSACTION_COMMIT,
        prepared_transaction_offset: half.physical_offset,
        ..half.clone()
    })
}

/// Adds the state record that a half message is finished. With `joined`, the state record is stored
/// if and only if the previous record is.
fn add_done(
    puts: &mut Puts<'_>,
    appender: &Appender,
    half: QueueOffset,
    joined: bool,
) -> Result<(), RecordLimit> {
    let body = half.to_string();
    let mut properties = String::new();
    push_property(&mut properties, property::WAIT, "true");
    push_property(&mut properties, property::TAGS, DONE_TAG);
    let place = (OP_HALF_TOPIC, HALF_QUEUE);
    let op_record = appender.record(place, body.as_bytes(), &properties);
    if joined { puts.add_joined(&op_record) } else { puts.add(&op_record) }
}

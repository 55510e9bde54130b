//! Handles transactions (`broker.md` 5.9, `store.md` 5.2). A half message is a message that
//! consumers cannot see until its transaction is committed. This module stores half messages.
//! On END_TRANSACTION (37), it commits them or rolls them back.
//!
//! Everything is persisted in the commit log, in Apache's format. A commit stores the final
//! message for consumers. A commit or rollback also stores a note in the op topic
//! (`RMQ_SYS_TRANS_OP_HALF_TOPIC`), which marks the half message as finished.
//! Only the first decision counts (`broker/transactions.rs`). `transaction_check.rs` handles half
//! messages that are neither committed nor rolled back.

use std::sync::Arc;

use super::hidden_messages::{Detour, real_topic, units_from};
use super::put::{NotPut, Outcome, Puts, own_record};
use super::timer;
use crate::engine::broker::Broker;
use crate::engine::broker::acl::{Permission, check_record};
use crate::engine::broker::config::BrokerConfig;
use crate::engine::broker::requests::blocking::{Class, run_blocking};
use crate::engine::broker::requests::busy::busy_for;
use crate::engine::broker::send::checks::message_illegal;
use crate::engine::broker::transactions::{Decision, Half, Ledger, Standing};
use crate::engine::protocol::headers::messages::transaction::EndTransactionHeader;
use crate::engine::protocol::message::properties::{
    property, property_value, push_property, with_properties,
};
use crate::engine::protocol::message::record::{Record, RecordLimit};
use crate::engine::protocol::message::sys_flag;
use crate::engine::protocol::name_rules::{HALF_TOPIC, OP_HALF_TOPIC};
use crate::engine::protocol::names::{PhysicalOffset, QueueId, QueueOffset};
use crate::engine::protocol::request::responses::{NO_REMARK, ResponseCode};
use crate::engine::remoting::connection::Connection;
use crate::engine::remoting::frame::{Frame, Reply};
use crate::engine::store::{AppendStatus, Store, Unit};
use crate::engine::util::generics::{spawn, spawn_blocking};

/// The queue in which new half messages are stored.
pub const HALF_QUEUE: QueueId = QueueId(0);
/// Tag of notes about finished half messages (`TransactionalMessageUtil.REMOVETAG`).
pub const DONE_TAG: &str = "d";

/// Where to store a half message, or the refusal if `rejectTransactionMessage` is on.
pub fn detour(
    config: &BrokerConfig,
    real_place: (&str, QueueId),
    properties: &str,
) -> Result<Detour, Reply> {
    if config.reject_transaction_message {
        let ip = &config.broker_ip1;
        let remark = format!("the broker[{ip}] sending transaction message is forbidden");
        return Err(Reply::refuse(ResponseCode::NoPermission, remark));
    }
    // The checks would take the note of another transaction for that of this one.
    let properties = with_properties(properties, &[(property::PREPARED_QUEUE_OFFSET, None)]);
    Ok(Detour::new((HALF_TOPIC, HALF_QUEUE), real_place, &properties))
}

/// The group whose offsets are the progress of the checks.
pub(super) const CHECK_GROUP: &str = "CID_RMQ_SYS_TRANS";

/// The progress of the checks in the topic of half messages or in that of their notes.
pub(in crate::engine::broker) fn check_progress(broker: &Broker, topic: &str) -> QueueOffset {
    let saved = broker.offsets.get(CHECK_GROUP, topic, HALF_QUEUE).unwrap_or_default();
    saved.clamp(QueueOffset(0), broker.store.max_offset(topic, HALF_QUEUE))
}

/// Builds the ledger from the log. Blocks.
pub(in crate::engine::broker) fn load_ledger(broker: &Broker) -> Ledger {
    let (store, mut ledger) = (&*broker.store, Ledger::default());
    // The progress in the notes is read first, because the checks move it last.
    let from = [OP_HALF_TOPIC, HALF_TOPIC].map(|topic| (topic, check_progress(broker, topic)));
    for (topic, from) in from {
        let units = units_from(store, (topic, HALF_QUEUE), from).map_while(Result::ok);
        for bytes in units.filter_map(|unit| store.record_of(&unit).ok().flatten()) {
            let Ok(record) = Record::decode(&bytes) else { continue };
            let half = Half::of(&record);
            if topic == OP_HALF_TOPIC {
                finished_by(store, &record).inspect(|offset| ledger.end(*offset, None));
            } else if half.origin != half.physical {
                ledger.copied(half);
            }
        }
    }
    ledger.pass(from[1].1);
    ledger
}

/// Whether the half message at `offset` was stored before `note` in the log. It was not if the queue
/// counts from 0 again, as on a slave that has copied notes but no half message.
fn is_before(store: &Store, offset: QueueOffset, note: PhysicalOffset) -> bool {
    let is_later = |units: Vec<Unit>| units.iter().any(|unit| unit.physical_offset > note);
    offset < store.min_offset(HALF_TOPIC, HALF_QUEUE)
        || (offset < store.max_offset(HALF_TOPIC, HALF_QUEUE)
            && !store.units(HALF_TOPIC, HALF_QUEUE, offset, 1).is_ok_and(is_later))
}

/// The offset of the half message that `note` marks as finished.
pub(super) fn finished_by(store: &Store, note: &Record<'_>) -> Option<QueueOffset> {
    let offset = std::str::from_utf8(note.body).ok()?.parse().ok()?;
    (property_value(note.properties, property::TAGS) == Some(DONE_TAG))
        .then_some(QueueOffset(offset))
        .filter(|half| is_before(store, *half, note.physical_offset))
}

/// A decision that is submitted to the append thread.
struct Submitted {
    decision: Decision,
    /// Offset of the current copy of the half message.
    half: QueueOffset,
    outcome: Outcome,
}

/// END_TRANSACTION (37). If the producer has not decided yet, there is no answer.
pub fn end(broker: &Arc<Broker>, connection: &Arc<Connection>, request: Frame) {
    run_blocking(broker, connection, request, |broker, connection, request| {
        let Submitted { decision, half, outcome } = match submit_end(broker, connection, &request) {
            Ok(Some(submitted)) => submitted,
            Ok(None) => return,
            Err(refusal) => return connection.reply(&request, &refusal),
        };
        let (broker, connection) = (broker.clone(), connection.clone());
        let request = request.for_answer();
        spawn(async move {
            let answer = match outcome.first().await {
                Ok(_) => ended(decision),
                Err(error) => {
                    let answer = not_ended(&broker, &error);
                    if is_surely_missing(&error) {
                        let reopen =
                            move || broker.transactions.lock(|| load_ledger(&broker)).reopen(half);
                        drop(spawn_blocking(reopen).await);
                    }
                    answer
                }
            };
            connection.reply(&request, &answer);
        });
    });
}

/// Whether the log does not contain the records that failed with `error`, and never will.
fn is_surely_missing(error: &NotPut) -> bool {
    match error {
        NotPut::Refused(_) | NotPut::Limit(_) => true,
        NotPut::Failed(status) => !status.is_written() && *status != AppendStatus::NotCommitted,
        NotPut::Unknown => false,
    }
}

/// Submits what the producer has decided. `None` if it has not decided yet.
fn submit_end(
    broker: &Arc<Broker>,
    connection: &Connection,
    request: &Frame,
) -> Result<Option<Submitted>, Reply> {
    let header: EndTransactionHeader = request.header()?;
    check_decision(request)?;
    if broker.config().is_slave() {
        return Err(Reply::refuse(ResponseCode::SlaveNotAvailable, NO_REMARK));
    }
    let decision = match header.commit_or_rollback {
        sys_flag::TRANSACTION_COMMIT => Decision::Commit,
        sys_flag::TRANSACTION_ROLLBACK => Decision::Rollback,
        _ => return Ok(None),
    };
    // Cleaning may just have taken the half message out of the log.
    broker.timers.restore_now(broker);
    decide(broker, connection, request, &header, decision).map(Some)
}

/// Refuses a request without the field for the decision. This is an error, not an open decision.
fn check_decision(request: &Frame) -> Result<(), Reply> {
    const FIELD: &str = "commitOrRollback";
    match request.fields().get(FIELD)? {
        Some(_) => Ok(()),
        None => {
            let remark = format!("the custom field <{FIELD}> is null");
            Err(Reply::refuse(ResponseCode::SystemError, remark))
        }
    }
}

fn ended(decision: Decision) -> Reply {
    match decision {
        Decision::Commit => Reply::success(),
        Decision::Rollback => Reply::refuse(ResponseCode::Success, NO_REMARK),
    }
}

/// The answer if the result of a transaction is not stored, as in
/// `EndTransactionProcessor.sendFinalMessage`.
fn not_ended(broker: &Broker, error: &NotPut) -> Reply {
    tracing::warn!(%error, "the end of a transaction is not stored");
    let refuse = |code, remark| Reply::refuse(code, remark);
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
        NotPut::Failed(AppendStatus::TooLarge) | NotPut::Limit(_) => {
            message_illegal(&broker.config())
        }
        NotPut::Failed(_) | NotPut::Unknown => refuse(ResponseCode::SystemError, "UNKNOWN_ERROR"),
    }
}

/// Checks the half message, and submits the records that the decision requires to the append
/// thread. The error is the answer if nothing was submitted, which is a success if the decision only
/// repeats the first one.
fn decide(
    broker: &Arc<Broker>,
    connection: &Connection,
    request: &Frame,
    header: &EndTransactionHeader,
    decision: Decision,
) -> Result<Submitted, Reply> {
    let missing = || wrong("Find prepared transaction message failed");
    let mut ledger = broker.transactions.lock(|| load_ledger(broker));
    let read = |offset| broker.store.record_at(offset, None).ok().flatten();
    let named = read(header.commit_log_offset);
    let is_named = named.is_some();
    // Cleaning may have deleted the first copy.
    let bytes = named.or_else(|| read(ledger.newest(header.commit_log_offset)?.physical));
    let bytes = bytes.ok_or_else(missing)?;
    check_record(broker, connection, request, &bytes, Permission::PUB)?;
    let record = Record::decode(&bytes).map_err(|_| missing())?;
    check_half(&record, header, is_named)?;
    let half = Half::of(&record);
    let current = ledger.newest(half.origin).unwrap_or(half);
    match ledger.standing(&current) {
        Standing::Ended(Some(first)) if first == decision => return Err(ended(decision)),
        Standing::Ended(_) => return Err(wrong("the transaction was decided or given up before")),
        Standing::Open | Standing::Copied => {}
    }
    let mut puts = Puts::flushed(broker).for_client(Class::Transaction.patience(&broker.config()));
    let delivers =
        decision == Decision::Commit && !broker.store.is_deleted(real_topic(&record), half.origin);
    let mut added = Ok(());
    if delivers {
        added = add_commit(&mut puts, broker, &record, real_place(&record).ok_or_else(missing)?);
    }
    let added = added.and_then(|()| add_done(&mut puts, broker, current.offset, delivers));
    let submitted = added.map_err(NotPut::from).and_then(|()| puts.submit());
    let outcome = submitted.map_err(|error| not_ended(broker, &error))?;
    ledger.end(current.offset, Some(decision));
    Ok(Submitted { decision, half: current.offset, outcome })
}

fn wrong(remark: &'static str) -> Reply {
    Reply::refuse(ResponseCode::SystemError, remark)
}

/// Checks that `half` is the half message that `header` names, or a copy of it unless `is_named`.
fn check_half(
    half: &Record<'_>,
    header: &EndTransactionHeader,
    is_named: bool,
) -> Result<(), Reply> {
    // Every half message has a producer group. For other messages, Apache answers with an
    // exception.
    if property_value(half.properties, property::PRODUCER_GROUP) != Some(&*header.producer_group) {
        return Err(wrong("The producer group wrong"));
    }
    if is_named && half.queue_offset != header.tran_state_table_offset {
        return Err(wrong("The transaction state table offset wrong"));
    }
    if is_named && half.physical_offset != header.commit_log_offset {
        return Err(wrong("The commit log offset wrong"));
    }
    // Only half messages can be committed. Any other message would be stored a second time.
    if half.topic != HALF_TOPIC {
        return Err(wrong("Find prepared transaction message failed"));
    }
    Ok(())
}

/// Adds the final message.
fn add_commit(
    puts: &mut Puts<'_>,
    broker: &Broker,
    half: &Record<'_>,
    (topic, queue_id): (&str, QueueId),
) -> Result<(), RecordLimit> {
    let level = property_value(half.properties, property::DELAY);
    let level = level.and_then(|level| level.parse().ok()).unwrap_or(0);
    // Like Apache, only changes the properties if the message is delayed.
    let undelayed = with_properties(half.properties, &[(property::TRANSACTION_PREPARED, None)]);
    let detour = broker.delay.detour(level, (topic, queue_id), &undelayed);
    let timed = || timer::detour((topic, queue_id), &undelayed, broker.store.now()).ok().flatten();
    let detour = detour.or_else(timed);
    let (topic, queue_id, properties) = match &detour {
        Some(detour) => (detour.topic, detour.queue_id, detour.properties.as_str()),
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

/// The topic and queue to which the producer sent a half message.
pub fn real_place<'a>(half: &Record<'a>) -> Option<(&'a str, QueueId)> {
    let topic = property_value(half.properties, property::REAL_TOPIC)?;
    let queue = property_value(half.properties, property::REAL_QUEUE_ID)?.parse().ok()?;
    Some((topic, QueueId(queue)))
}

/// Adds the note that a half message is finished. With `joined`, the note is stored if and only if
/// the previous record is.
fn add_done(
    puts: &mut Puts<'_>,
    broker: &Broker,
    half: QueueOffset,
    joined: bool,
) -> Result<(), RecordLimit> {
    let body = half.to_string();
    let mut properties = String::new();
    push_property(&mut properties, property::WAIT, "true");
    push_property(&mut properties, property::TAGS, DONE_TAG);
    let place = (OP_HALF_TOPIC, HALF_QUEUE);
    let note = own_record(broker, place, body.as_bytes(), &properties);
    if joined { puts.add_joined(&note) } else { puts.add(&note) }
}

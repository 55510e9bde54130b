//! Reads the state of transactions from the log (`broker.md` 5.9, `store.md` 5.2).
//!
//! A half message is a message that consumers cannot see until its transaction is committed. A
//! state record in the op topic (`RMQ_SYS_TRANS_OP_HALF_TOPIC`) marks it as finished.

use std::ops::DerefMut;

use crate::Broker;
use crate::config::keys::BrokerConfig;
use crate::state::appends::hidden_messages::{Redirect, units_from};
use crate::state::catalog::offsets::Offsets;
use crate::state::transactions::{Half, Ledger};
use rmq_protocol::frame::Response;
use rmq_protocol::message::properties::{property, property_value, with_properties};
use rmq_protocol::message::record::Record;
use rmq_protocol::name_rules::{HALF_TOPIC, OP_HALF_TOPIC};
use rmq_protocol::names::{PhysicalOffset, QueueId, QueueOffset};
use rmq_protocol::request::responses::ResponseCode;
use rmq_store::{Store, StoreError};

/// The queue in which new half messages are stored.
pub const HALF_QUEUE: QueueId = QueueId(0);
/// Tag of state records about finished half messages (`TransactionalMessageUtil.REMOVETAG`).
pub const DONE_TAG: &str = "d";

/// Where to store a half message, or the refusal if `rejectTransactionMessage` is on.
pub fn redirect(
    config: &BrokerConfig,
    real_place: (&str, QueueId),
    properties: &str,
) -> Result<Redirect, Response> {
    if config.reject_transaction_message {
        let ip = &config.broker_ip1;
        let remark = format!("the broker[{ip}] sending transaction message is forbidden");
        return Err(Response::refuse(ResponseCode::NoPermission, remark));
    }
    // Otherwise the checks would apply the state record of another transaction to this one.
    let properties = with_properties(properties, &[(property::PREPARED_QUEUE_OFFSET, None)]);
    Ok(Redirect::new((HALF_TOPIC, HALF_QUEUE), real_place, &properties))
}

/// The group whose offsets are the progress of the checks.
pub const CHECK_GROUP: &str = crate::state::transactions::CHECK_GROUP;

/// The progress of the checks in the topic of half messages or in that of their state records.
pub fn check_progress(store: &Store, offsets: &Offsets, topic: &str) -> QueueOffset {
    let saved = offsets.get(CHECK_GROUP, topic, HALF_QUEUE).unwrap_or_default();
    saved.clamp(QueueOffset(0), store.max_offset(topic, HALF_QUEUE))
}

/// Builds the ledger from the log. Blocks.
pub fn load_ledger(store: &Store, offsets: &Offsets) -> Result<Ledger, StoreError> {
    let mut ledger = Ledger::default();
    // The progress in the state records is read first, because the checks move it last.
    let op_from = check_progress(store, offsets, OP_HALF_TOPIC);
    let half_from = check_progress(store, offsets, HALF_TOPIC);

    for (topic, from) in [(OP_HALF_TOPIC, op_from), (HALF_TOPIC, half_from)] {
        for unit in units_from(store, (topic, HALF_QUEUE), from) {
            let Some(bytes) = store.record_of(&unit?)? else { continue };
            let Ok(record) = Record::decode(&bytes) else { continue };
            let half = Half::of(&record);
            if topic == OP_HALF_TOPIC {
                for offset in finished_by(store, &record)? {
                    ledger.end(offset, None);
                }
            } else if half.origin != half.physical {
                ledger.copied(half);
            }
        }
    }
    ledger.pass(half_from);
    Ok(ledger)
}

/// Whether the half message at `offset` was stored before `op_record` in the log. It was not if the
/// queue counts from 0 again, as on a slave that has copied state records but no half message.
fn is_before(
    store: &Store,
    offset: QueueOffset,
    op_record: PhysicalOffset,
) -> Result<bool, StoreError> {
    let unit = store.units(HALF_TOPIC, HALF_QUEUE, offset, 1)?.pop();
    Ok(unit.map_or_else(
        || offset < store.min_offset(HALF_TOPIC, HALF_QUEUE),
        |unit| unit.physical_offset <= op_record,
    ))
}

/// The offsets of the half messages that `op_record` marks as finished. A state record of Apache 5
/// lists several, each followed by a comma.
pub fn finished_by(store: &Store, op_record: &Record<'_>) -> Result<Vec<QueueOffset>, StoreError> {
    if property_value(op_record.properties, property::TAGS) != Some(DONE_TAG) {
        return Ok(Vec::new());
    }

    let listed = std::str::from_utf8(op_record.body).unwrap_or_default().split(',');
    let offsets = listed.filter_map(|offset| offset.parse().ok()).map(QueueOffset);
    let mut finished = Vec::new();
    for half in offsets {
        if is_before(store, half, op_record.physical_offset)? {
            finished.push(half);
        }
    }
    Ok(finished)
}

/// The topic and queue to which the producer sent a half message.
pub fn real_place<'a>(half: &Record<'a>) -> Option<(&'a str, QueueId)> {
    let topic = property_value(half.properties, property::REAL_TOPIC)?;
    let queue = property_value(half.properties, property::REAL_QUEUE_ID)?.parse().ok()?;
    Some((topic, QueueId(queue)))
}

impl Broker {
    /// Locks the ledger of transactions, and loads it if necessary. Blocks.
    pub(crate) fn ledger(&self) -> Result<impl DerefMut<Target = Ledger>, StoreError> {
        self.transactions.lock(|| load_ledger(&self.store, &self.offsets))
    }
}

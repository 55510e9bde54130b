//! Hides messages from consumers. The broker stores delayed messages and half messages (messages of
//! a transaction that is not committed yet) in system topics until consumers may see them. The
//! properties of a hidden message contain its real topic and queue (`store.md` 5.1, 5.2).

use std::time::Duration;

use bytes::Bytes;

use rmq_protocol::delay_level::delay_field;
use rmq_protocol::message::properties::{property, property_value, with_properties};
use rmq_protocol::message::record::Record;
use rmq_protocol::name_rules::hides_messages;
use rmq_protocol::names::{PhysicalOffset, QueueId, QueueOffset};
use rmq_store::{IndexQuery, Store, StoreError, Unit, UnitTag};
use rmq_util::clock::TimestampMs;

/// Time for queues and index to contain a message that was just stored.
pub const INDEXING: Duration = Duration::from_secs(1);
/// Maximum number of records with the same id that are scanned. Each check of a transaction stores
/// one.
const MAX_COPIES: usize = 32;
const UNITS_AT_ONCE: usize = 4096;

/// The topic that a stored message is for. The property `REAL_TOPIC` only counts in topics where
/// the broker sets it, because clients can send it too.
pub fn real_topic<'r>(record: &Record<'r>) -> &'r str {
    if !hides_messages(record.topic) {
        return record.topic;
    }
    property_value(record.properties, property::REAL_TOPIC).unwrap_or(record.topic)
}

/// The transaction offset for a new record with `tag`: its delay if it has a delay level, and otherwise `usual`.
pub(crate) fn transaction_field(tag: UnitTag, usual: PhysicalOffset) -> PhysicalOffset {
    match tag {
        UnitTag::DueAfterMs(delay) => delay_field(delay),
        UnitTag::Code(_) => usual,
    }
}

/// Whether the topic of a hidden message was deleted or purged after the message was stored.
pub fn is_withdrawn(store: &Store, record: &Record<'_>) -> bool {
    store.is_deleted(real_topic(record), record.physical_offset) || store.is_purged(record)
}

/// Finds the records of a hidden message in `topic` by its unique id, oldest first. Blocks.
pub fn records_with_id(store: &Store, topic: &str, id: &str) -> Result<Vec<Bytes>, StoreError> {
    let (records, failure) = readable_with_id(store, topic, id);
    failure.map_or(Ok(records), Err)
}

/// Like [`records_with_id`], but returns the records that can be read together with the error.
pub fn readable_with_id(store: &Store, topic: &str, id: &str) -> (Vec<Bytes>, Option<StoreError>) {
    store.wait_for_dispatch(INDEXING);
    let begin = TimestampMs(0);
    let end = TimestampMs(i64::MAX);
    let (IndexQuery { mut records, .. }, failure) =
        store.query_index(topic, id, MAX_COPIES, begin, end);
    records.retain(|bytes| {
        let record = Record::decode(bytes);
        record.is_ok_and(|r| property_value(r.properties, property::UNIQUE_KEY) == Some(id))
    });
    (records, failure)
}

/// The units of a queue from `from` on, or from its first one. Ends after an error. Blocks.
pub(crate) fn units_from<'s>(
    store: &'s Store,
    place: (&'s str, QueueId),
    from: QueueOffset,
) -> impl Iterator<Item = Result<Unit, StoreError>> + 's {
    let (topic, queue) = place;
    let mut next = Some(from.max(store.min_offset(topic, queue)));
    let pages = std::iter::from_fn(move || {
        let at = next.take()?;
        Some(match store.units(topic, queue, at, UNITS_AT_ONCE) {
            Ok(units) => {
                next = (!units.is_empty()).then(|| at.plus(units.len() as i64));
                units.into_iter().map(Ok).collect()
            }
            Err(error) => vec![Err(error)],
        })
    });
    pages.flatten()
}

/// Topic, queue and properties with which a hidden message is stored.
pub struct Redirect {
    pub topic: &'static str,
    pub queue_id: QueueId,
    pub properties: String,
}

impl Redirect {
    /// Stores a message for the topic and queue `real_place` in `hidden_place` instead.
    pub fn new(
        hidden_place: (&'static str, QueueId),
        real_place: (&str, QueueId),
        properties: &str,
    ) -> Self {
        let (topic, queue_id) = hidden_place;
        let (real_topic, real_queue) = real_place;
        let changes = [
            (property::REAL_TOPIC, Some(real_topic)),
            (property::REAL_QUEUE_ID, Some(&*real_queue.to_string())),
        ];
        Self { topic, queue_id, properties: with_properties(properties, &changes) }
    }
}

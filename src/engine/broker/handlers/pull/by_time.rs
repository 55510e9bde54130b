//! Finds messages by tag within a range of store times, for the tools of RocketMQ 5.

use bytes::Bytes;

use rmq_protocol::frame::Response;
use rmq_protocol::headers::messages::query::QueryMessageHeader;
use rmq_protocol::message::properties::{property, property_value};
use rmq_protocol::message::record::Record;
use rmq_protocol::names::QueueId;
use rmq_protocol::request::responses::ResponseCode;
use rmq_store::{Store, tags_hash};
use rmq_util::clock::TimestampMs;

/// Maximum number of queue units that one search by tag reads: 200 MB.
const MAX_SEARCHED: i64 = 10_000_000;
const UNITS_PER_READ: i64 = 4096;

/// The newest `limit` messages whose tag is the key of `query`. The index has no tags, so this searches
/// the `queues` of the topic. Blocks.
pub fn with_tag(
    store: &Store,
    query: &QueryMessageHeader,
    queues: i32,
    limit: usize,
) -> Result<Vec<Bytes>, Response> {
    let refuse = |remark: String| Response::refuse(ResponseCode::SystemError, remark);
    let topic = &*query.topic;
    let code = tags_hash(Some(&query.key));
    let mut found = Vec::new();
    let mut searched = 0;

    for queue in (0..queues).map(QueueId) {
        let start = store.first_stored_since((topic, queue), query.begin_timestamp)?;
        let after = TimestampMs(query.end_timestamp.0.saturating_add(1));
        let mut end = store.first_stored_since((topic, queue), after)?;
        let enough = found.len() + limit;

        // Reads the queue backwards, so that the newest messages are found first.
        while end > start && found.len() < enough {
            let len = end.since(start).min(UNITS_PER_READ);
            end = end.plus(-len);
            searched += len;
            if searched > MAX_SEARCHED {
                return Err(refuse("the time range has too many messages: narrow it".to_owned()));
            }
            let units = store.units(topic, queue, end, len as usize)?;
            found.extend(units.into_iter().filter(|unit| unit.tags_code == code));
        }

        found.sort_by_key(|unit| std::cmp::Reverse(unit.physical_offset));
        found.truncate(limit);
    }

    // The units contain only the hash of the tag.
    let has_tag = |bytes: &Bytes| {
        Record::decode(bytes).is_ok_and(|record| {
            property_value(record.properties, property::TAGS) == Some(&query.key)
        })
    };
    let records: Result<Vec<_>, _> = found.iter().rev().map(|unit| store.record_of(unit)).collect();
    Ok(records?.into_iter().flatten().filter(has_tag).collect())
}

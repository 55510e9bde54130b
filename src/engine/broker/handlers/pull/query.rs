//! Handles queries for stored messages, and for the offsets and store times of a queue (request
//! codes 12, 29 to 33, and 321).

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};

use super::by_time::with_tag;
use crate::Broker;
use crate::acl::Actions;
use crate::operations::blocking::run_blocking;
use crate::operations::caller::Caller;
use crate::operations::light::read::OpenQueue;
use crate::operations::positions::record_lookup;
use crate::state::appends::hidden_messages::is_withdrawn;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::consume_queue::{ConsumeQueueBody, ConsumeQueueData};
use rmq_protocol::bodies::policy::PURGED;
use rmq_protocol::bodies::policy::{ORIGIN, PURGED_TO};
use rmq_protocol::frame::{Frame, MAX_FRAME_LEN, Response};
use rmq_protocol::headers::messages::query::{
    QueryConsumeQueueHeader, QueryMessageHeader, QueryMessageResponseHeader, ViewMessageHeader,
};
use rmq_protocol::headers::offsets::{
    EarliestStoreTimeResponseHeader, OffsetResponseHeader, SearchOffsetHeader, TopicQueueHeader,
};
use rmq_protocol::headers::rmq_only::HAS_MORE;
use rmq_protocol::light::is_light_queue;
use rmq_protocol::message::record::Record;
use rmq_protocol::name_rules::hides_messages;
use rmq_protocol::names::QueueOffset;
use rmq_protocol::request::ext::Header;
use rmq_protocol::request::responses::{NO_REMARK, ResponseCode};
use rmq_protocol::version::VERSION_5;
use rmq_remoting::connection::Connection;
use rmq_store::{Store, StoreError, Unit};
use rmq_util::clock::TimestampMs;

/// Maximum time that a response waits for dispatch, which usually takes a few milliseconds.
const DISPATCH_TIMEOUT: Duration = Duration::from_millis(100);
/// Maximum number of queue units in a response, and of messages in the result of a query by key.
const MAX_UNITS: usize = 100_000;
/// Maximum number of messages with a key for a client that asks whether there are more.
const MAX_FOR_TOOLS: i32 = 10_000;
/// Bytes reserved for the header of a response.
const HEADER_RESERVE: usize = 64 * 1024;

/// QUERY_MESSAGE (12). With `indexType=T`, the key is a tag.
pub fn by_key(broker: &Broker, _: &Arc<Connection>, request: &Frame) -> Result<Response, Response> {
    let header: QueryMessageHeader = request.header()?;
    let config = broker.config();
    // A query by unique key ignores the number in the request.
    let wanted = match header.unique_key {
        Some(true) => config.default_query_max_num,
        _ => header.max_num,
    };
    // If the client asks whether more messages exist, the index is searched for one more than the
    // limit.
    let reports_more = request.fields().get(HAS_MORE)?.is_some();
    let allowed = config.max_msgs_num_batch.max(if reports_more { MAX_FOR_TOOLS } else { 0 });
    let limit = usize::try_from(wanted.min(allowed)).unwrap_or(0).min(MAX_UNITS);

    let begin = header.begin_timestamp;
    let end = header.end_timestamp;
    let is_tag = request.fields().get("indexType")?.is_some_and(|kind| kind == "T");
    // A search by tag reads the index only to report where it ends.
    let index_limit = if is_tag { 0 } else { limit + usize::from(reports_more) };
    let (mut found, failure) =
        broker.store.query_index(&header.topic, &header.key, index_limit, begin, end);
    if let Some(error) = failure {
        return Err(error.into());
    }

    if is_tag {
        let queues = broker.topics.get(&header.topic).map_or(0, |topic| topic.read_queue_nums);
        await_dispatch(&broker.store);
        found.records =
            with_tag(&broker.store, &header, queues, limit + usize::from(reports_more))?;
    }

    let body = joined(&found.records[found.records.len().saturating_sub(limit)..]);
    let has_more = body.len() < found.records.iter().map(Bytes::len).sum();
    let reply = if body.is_empty() {
        let remark = "can not find message, maybe time range not correct";
        Response::refuse(ResponseCode::QueryNotFound, remark)
    } else {
        Response::with_body(body)
    };

    let fields = QueryMessageResponseHeader {
        index_last_update_timestamp: found.last_update_timestamp,
        index_last_update_physical_offset: found.last_update_offset,
    };
    let empty = reply.code != ResponseCode::Success;
    let mut fields = fields.to_list();
    if reports_more {
        fields.set(HAS_MORE, has_more.to_string());
    }
    let reply = reply.and_fields(fields);
    // Like Apache, sends messages with a JSON header, even if that of the request was binary.
    Ok(if empty { reply } else { reply.in_json() })
}

/// Concatenates the records, as many as fit into one frame.
fn joined(records: &[Bytes]) -> Bytes {
    let mut body = BytesMut::new();
    for record in records {
        if body.len() + record.len() > MAX_FRAME_LEN - HEADER_RESERVE {
            break;
        }
        body.extend_from_slice(record);
    }
    body.freeze()
}

/// VIEW_MESSAGE_BY_ID (33): the record at an offset of the commit log.
pub fn by_id(
    broker: &Broker,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let ViewMessageHeader { offset } = request.header()?;
    let record = match broker.store.record_at(offset, None) {
        Ok(Some(record)) if is_unavailable(&broker.store, &record) => {
            let remark = format!("can not find message by the offset, {offset}: {PURGED}");
            return Err(Response::refuse(ResponseCode::SystemError, remark));
        }
        Ok(Some(record)) => record,
        Err(error @ (StoreError::Io { .. } | StoreError::Unavailable { .. })) => {
            return Err(error.into());
        }
        found => {
            // Clients can send any offset, so this is not an error of the store.
            if let Err(error) = found {
                tracing::debug!(%offset, %error, "no record starts there");
            }
            let remark = format!("can not find message by the offset, {offset}");
            return Err(Response::refuse(ResponseCode::SystemError, remark));
        }
    };

    // Only the record names the topic, so the permission for it is checked here.
    Caller::of(&broker.acl, connection, request)
        .check_record(&record, Actions::SUB.or(Actions::GET))?;
    // Apache responds with a JSON header, even if that of the request was binary.
    Ok(Response::with_body(record).in_json())
}

/// Whether a message is purged, or waits for a topic that was deleted.
fn is_unavailable(store: &Store, bytes: &[u8]) -> bool {
    Record::decode(bytes).is_ok_and(|record| {
        if hides_messages(record.topic) {
            is_withdrawn(store, &record)
        } else {
            store.is_purged(&record)
        }
    })
}

/// QUERY_CONSUME_QUEUE (321): the units of a queue, without their messages.
pub fn consume_queue(
    broker: &Broker,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let header: QueryConsumeQueueHeader = request.header()?;
    let QueryConsumeQueueHeader { topic, queue_id, index, count, consumer_group } = header;
    let Some(queue) = broker.store.find_queue(&topic, queue_id) else {
        let remark = format!("{queue_id}@{topic} is not exist!");
        return Err(Response::refuse(ResponseCode::SystemError, remark));
    };

    let limit = usize::try_from(count).unwrap_or(0).min(MAX_UNITS);
    let units = broker.store.units(&topic, queue_id, index, limit)?;
    if units.is_empty() {
        let remark = format!("Index {index} of {queue_id}@{topic} is not exist!");
        return Ok(Response::refuse(ResponseCode::Success, remark));
    }

    let data = |unit: Unit| ConsumeQueueData {
        physical_offset: unit.physical_offset,
        physical_size: unit.size,
        tags_code: unit.tags_code,
        ..ConsumeQueueData::default()
    };
    let mut body = ConsumeQueueBody {
        max_queue_index: queue.max(),
        min_queue_index: queue.start(),
        queue_data: Some(units.into_iter().map(data).collect()),
        ..ConsumeQueueBody::default()
    };

    if let Some(group) = consumer_group {
        match broker.consumers.subscription(&group, &topic) {
            Some(subscribed) => {
                body.subscription_data = Some(subscribed.subscription.data.clone());
            }
            None => body.filter_data = Some(format!("{group}@{topic} is not online!")),
        }
    }

    // A success with the remark that Apache sends.
    let mut reply = Response::refuse(ResponseCode::Success, NO_REMARK);
    reply.body = body.encode().into();
    Ok(reply)
}

/// SEARCH_OFFSET_BY_TIMESTAMP (29).
pub fn search_offset(
    broker: &Broker,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let SearchOffsetHeader { topic, queue_id, timestamp } = request.header()?;
    record_lookup(broker, connection, &topic, queue_id);
    let light = if is_light_queue(&topic) { Some(OpenQueue::open(broker, &topic)?) } else { None };
    let since = |time| match &light {
        Some(queue) => queue.first_stored_since(time),
        None => broker.store.first_stored_since((&topic, queue_id), time),
    };

    // Clients of RocketMQ 4 ask for the nearest message. Those of RocketMQ 5 ask for the first message
    // since the time, or for the last one until then; before 5.2, they name no boundary.
    Ok(offset_reply(match request.fields().get("boundaryType")? {
        None if request.version < VERSION_5 && light.is_none() => {
            broker.store.offset_by_time(&topic, queue_id, timestamp)?
        }
        Some(boundary) if boundary.eq_ignore_ascii_case("upper") => {
            since(TimestampMs(timestamp.0.saturating_add(1)))?.plus(-1).max(QueueOffset(0))
        }
        _ => since(timestamp)?,
    }))
}

/// Blocks until the queues contain all messages that were acknowledged before this call, but at
/// most for `DISPATCH_TIMEOUT`.
pub fn await_dispatch(store: &Store) {
    store.wait_for_dispatch(DISPATCH_TIMEOUT);
}

/// GET_MAX_OFFSET (30). Unlike Apache's, the result includes every message that was acknowledged
/// before the request, unless dispatch takes longer than `DISPATCH_TIMEOUT`. Under SYNC_FLUSH this
/// applies to messages whose producer waits for the flush.
pub fn max_offset(
    broker: &Broker,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let header: TopicQueueHeader = request.header()?;
    await_dispatch(&broker.store);
    let end = if is_light_queue(&header.topic) {
        OpenQueue::open(broker, &header.topic)?.end()
    } else {
        broker.store.max_offset(&header.topic, header.queue_id)
    };
    record_lookup(broker, connection, &header.topic, header.queue_id);
    Ok(offset_reply(end))
}

/// Serves GET_MIN_OFFSET (31). Only a light queue needs a blocking thread.
pub(crate) fn serve_min_offset(broker: &Arc<Broker>, connection: &Arc<Connection>, request: Frame) {
    let respond = |broker: &Arc<Broker>, connection: &Arc<Connection>, request: Frame| {
        connection.reply(&request, &min_offset(broker, connection, &request).into());
    };
    if request.header::<TopicQueueHeader>().is_ok_and(|header| is_light_queue(&header.topic)) {
        run_blocking(broker, connection, request, respond);
    } else {
        respond(broker, connection, request);
    }
}

/// GET_MIN_OFFSET (31).
pub fn min_offset(
    broker: &Broker,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let header: TopicQueueHeader = request.header()?;
    if is_light_queue(&header.topic) {
        return Ok(offset_reply(OpenQueue::open(broker, &header.topic)?.start()?));
    }
    let mut reply = offset_reply(broker.store.min_offset(&header.topic, header.queue_id));
    // Let tools distinguish purged messages and deleted topics from messages that have expired.
    let purged_to = broker.store.purged_to(&header.topic, header.queue_id);
    let origin = broker.store.origin(&header.topic, header.queue_id);
    for (name, offset) in [(PURGED_TO, purged_to), (ORIGIN, origin)] {
        if offset > QueueOffset(0) {
            reply.fields.get_or_insert_default().set(name, offset.to_string());
        }
    }
    Ok(reply)
}

/// GET_EARLIEST_MSG_STORETIME (32).
pub fn earliest_store_time(
    broker: &Broker,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let TopicQueueHeader { topic, queue_id } = request.header()?;
    let first = if is_light_queue(&topic) {
        OpenQueue::open(broker, &topic)?.store_time(QueueOffset(0))?
    } else {
        broker.store.earliest_store_time_of(&topic, queue_id)
    };
    let timestamp = first.unwrap_or(TimestampMs(-1));
    Ok(Response::with_header(&EarliestStoreTimeResponseHeader { timestamp }))
}

fn offset_reply(offset: QueueOffset) -> Response {
    Response::with_header(&OffsetResponseHeader { offset: Some(offset) })
}

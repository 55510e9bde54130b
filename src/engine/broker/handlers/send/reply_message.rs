//! Handles the reply that a consumer sends to a request message (request codes 324 and 325). The
//! broker pushes the reply to the client that waits for it (request code 326), and then stores the
//! reply if `storeReplyMessageEnable` is on (`remoting.md` 2.2, Apache's `ReplyMessageProcessor`).

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use super::outgoing;
use crate::Broker;
use crate::operations::blocking::run_blocking;
use crate::operations::send::checks::{
    Accepted, NotAccepted, accept, common_fields, create_topics, prepare,
};
use crate::state::appends::{Appender, NotPut};
use crate::state::online::producers::Producers;
use crate::state::waiting::busy::{OVERLOAD, busy};
use rmq_protocol::frame::{Frame, Request, Response};
use rmq_protocol::headers::messages::reply_message::ReplyMessageHeader;
use rmq_protocol::message::properties::{property, property_value, with_properties};
use rmq_protocol::message::record::{Record, body_crc, offset_message_id};
use rmq_protocol::names::{GroupName, PhysicalOffset, QueueOffset, TopicName};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;
use rmq_store::Appended;
use rmq_util::clock::TimestampMs;
use rmq_util::tasks::spawn;

/// Timeout for the waiting client to accept the reply.
const PUSH_TIMEOUT: Duration = Duration::from_secs(10);

/// Serves a reply: SEND_REPLY_MESSAGE (324), SEND_REPLY_MESSAGE_V2 (325).
pub fn serve(broker: &Arc<Broker>, connection: &Arc<Connection>, request: Frame) {
    let send = outgoing(connection, &request).map_err(NotAccepted::Refused);
    match send.and_then(|send| accept((&broker.topics, &broker.groups), &broker.config(), send)) {
        Ok(_) => start_forwarding(broker, connection, request),
        Err(NotAccepted::Refused(refusal)) => connection.reply(&request, &refusal),
        Err(NotAccepted::Unprepared) => {
            run_blocking(broker, connection, request, prepare_and_forward);
        }
    }
}

fn prepare_and_forward(broker: &Arc<Broker>, connection: &Arc<Connection>, request: Frame) {
    create_topics(broker.announcer(), request.header().into_iter());
    let send = outgoing(connection, &request);
    match send.and_then(|send| prepare(broker.announcer(), &broker.groups, &send)) {
        Ok(()) => start_forwarding(broker, connection, request),
        Err(refusal) => connection.reply(&request, &refusal),
    }
}

fn start_forwarding(broker: &Arc<Broker>, connection: &Arc<Connection>, request: Frame) {
    // Memory for the reply, and for the copy that is pushed to the waiting client.
    let Some(reservation) = broker.relayed.take(2 * request.wire_len()) else {
        return connection.reply(&request, &busy(OVERLOAD));
    };
    let forwarding = forward(broker.clone(), connection.clone(), request.detached());
    spawn(async move {
        forwarding.await;
        drop(reservation);
    });
}

/// Pushes the reply, stores it, and then responds. The response code only depends on the push. The
/// reply is stored even if the push fails.
async fn forward(broker: Arc<Broker>, connection: Arc<Connection>, request: Frame) {
    let config = broker.config();
    let send = outgoing(&connection, &request).map_err(NotAccepted::Refused);
    let reply = match send.and_then(|send| accept((&broker.topics, &broker.groups), &config, send))
    {
        Ok(reply) => reply,
        Err(NotAccepted::Refused(refusal)) => return connection.reply(&request, &refusal),
        Err(NotAccepted::Unprepared) => {
            let remark = "the topic was deleted meanwhile";
            return connection
                .reply(&request, &Response::refuse(ResponseCode::TopicNotExist, remark));
        }
    };

    let mut fields = common_fields(&config);
    let mut put_fields = |id: String, offset: QueueOffset| {
        fields.set("msgId", id);
        fields.set("queueId", reply.response_queue.to_string());
        fields.set("queueOffset", offset.to_string());
    };

    let response = match push(&broker.producers, broker.appender.host, &reply).await {
        Ok(()) => {
            // Placeholders, which are replaced below if the reply is stored.
            put_fields("0".to_owned(), QueueOffset(0));
            Response::success()
        }
        Err(remark) => {
            tracing::warn!(remark, "a reply is not passed on");
            Response::refuse(ResponseCode::SystemError, remark)
        }
    };

    if config.store_reply_message_enable {
        match store(&broker.appender, &reply).await {
            Ok(put) => put_fields(
                offset_message_id(broker.appender.host, put.physical_offset),
                put.queue_offset,
            ),
            Err(error) => tracing::warn!(%error, "a reply is not stored"),
        }
    }
    connection.reply(&request, &response.and_fields(fields));
}

/// Pushes the reply to the client that waits for it. The error is the remark of the response.
async fn push(producers: &Producers, host: SocketAddr, reply: &Accepted<'_>) -> Result<(), String> {
    let header = &reply.header;
    let sent = header.properties.as_deref().unwrap_or_default();
    let requester = property_value(sent, property::REPLY_TO_CLIENT).ok_or_else(|| {
        format!("reply message properties[{}] is null", property::REPLY_TO_CLIENT)
    })?;
    let target = producers
        .find(requester)
        .ok_or_else(|| format!("push reply message fail, channel of <{requester}> not found."))?;

    let now = TimestampMs::now();
    let pushed_at = now.to_string();
    let born = reply.producer;
    let store = host;
    let pushed = ReplyMessageHeader {
        producer_group: GroupName::from(&*header.producer_group),
        topic: TopicName::from(&*header.topic),
        default_topic: TopicName::from(&*header.default_topic),
        default_topic_queue_nums: header.default_topic_queue_nums,
        queue_id: header.queue_id,
        sys_flag: header.sys_flag,
        born_timestamp: header.born_timestamp,
        flag: header.flag,
        properties: Some(with_properties(sent, &[(property::PUSH_REPLY_TIME, Some(&*pushed_at))])),
        reconsume_times: header.reconsume_times,
        unit_mode: header.unit_mode,
        born_host: format!("{}:{}", born.ip(), born.port()),
        store_host: format!("{}:{}", store.ip(), store.port()),
        store_timestamp: now,
    };

    let push = Request::with_header(RequestCode::PushReplyMessageToClient, &pushed)
        .with_body(reply.body.to_vec());
    let failed = || format!("push reply message to {requester}fail.");
    let response = target.call(&push, PUSH_TIMEOUT).await.map_err(|_| failed())?;
    if response.response_code() == ResponseCode::Success { Ok(()) } else { Err(failed()) }
}

/// Stores the reply without changes.
async fn store(appender: &Appender, reply: &Accepted<'_>) -> Result<Appended, NotPut> {
    let header = &reply.header;
    let outcome = {
        let mut puts = appender.flushed();
        puts.add(&Record {
            body_crc: body_crc(reply.body),
            queue_id: reply.queue_id,
            flag: header.flag,
            queue_offset: QueueOffset::default(),
            physical_offset: PhysicalOffset::default(),
            sys_flag: header.sys_flag,
            born_timestamp: header.born_timestamp,
            born_host: reply.producer,
            store_timestamp: TimestampMs::default(),
            store_host: appender.host,
            reconsume_times: header.reconsume_times.unwrap_or(0),
            prepared_transaction_offset: PhysicalOffset::default(),
            body: reply.body,
            topic: &reply.topic.topic_name,
            properties: header.properties.as_deref().unwrap_or_default(),
        })?;
        puts.submit()?
    };
    outcome.first().await
}

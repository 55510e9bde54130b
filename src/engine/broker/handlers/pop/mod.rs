//! Handles the remoting requests of groups that share queues and acknowledge each message.
//! `operations/pop/` delivers the messages.

pub mod acknowledge;
pub mod peek;
pub(crate) mod receive_mode;

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::faults;
use super::pull::LONGEST_WAIT;
use crate::Broker;
use crate::operations::policies::limits::account_of;
use crate::operations::pop::receive::{Message, Receipt, ReceiveOptions, Subscription, receive};
use crate::state::pop::cursor::Recipient;
use crate::state::waiting::busy::{OVERLOAD, busy};
use rmq_protocol::frame::{Frame, Head, Response};
use rmq_protocol::headers::messages::pop::{
    ALL_QUEUES, PopMessageHeader, PopMessageResponseHeader,
};
use rmq_protocol::names::{ClientId, RETRY_TOPIC_PREFIX};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::ext::{FieldSink, Header, Spelling};
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;
use rmq_remoting::faults::Proceed;
use rmq_util::tasks::spawn;

/// Handles the requests that may wait for messages: POP_MESSAGE (200050), PEEK_MESSAGE (200052) and
/// NOTIFICATION (200054).
pub fn serve(broker: &Arc<Broker>, connection: &Arc<Connection>, request: Frame) {
    let Some(reservation) = broker.long_polls.room_for(request.wire_len()) else {
        return connection.reply(&request, &busy(OVERLOAD));
    };
    let broker = broker.clone();
    let connection = connection.clone();
    spawn(async move {
        let reply = match request.request_code() {
            RequestCode::PeekMessage => peek::peek(&broker, &connection, &request).await,
            RequestCode::Notification => peek::notify(&broker, &connection, &request).await,
            _ => match deliver(&broker, &connection, &request).await {
                Ok(()) => return drop(reservation),
                Err(refusal) => Err(refusal),
            },
        };
        connection.reply(&request, &reply.unwrap_or_else(|refusal| refusal));
        drop(reservation);
    });
}

fn arrival(request: &Frame) -> Instant {
    request.arrived.unwrap_or_else(Instant::now)
}

/// The end of a wait of `poll_ms` that begins now.
fn deadline(poll_ms: i64) -> Instant {
    Instant::now() + Duration::from_millis(u64::try_from(poll_ms).unwrap_or(0)).min(LONGEST_WAIT)
}

/// POP_MESSAGE (200050): waits for messages, and writes the response. The error is a response that
/// the caller must send, also when no message has arrived in time.
async fn deliver(
    broker: &Arc<Broker>,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<(), Response> {
    let header: PopMessageHeader<'_> = request.header()?;
    let subscription = Subscription {
        topic: &header.topic,
        group: &header.consumer_group,
        only: Some(header.queue_id).filter(|queue| *queue != ALL_QUEUES),
        filter: (header.expression_type.as_deref(), header.expression.as_deref()),
        peer: connection.peer(),
    };

    let options = ReceiveOptions {
        account: account_of(broker, request).map(String::from),
        max: header.max_msg_nums,
        invisible_ms: header.invisible_time,
        in_order: header.order,
        // Mode 0 asks for the oldest message.
        starts_at_first: header.init_mode == 0,
        recipient: Recipient {
            owner: header.renewed_for.as_deref().map(ClientId::from),
            attempt: header.attempt_id.as_deref().map(Into::into),
        },
        arrived: arrival(request),
        deadline: deadline(header.poll_time),
    };

    let received = receive(broker, subscription, options, connection).await?;
    let mut receipt = received.ok_or_else(|| {
        Response::refuse(ResponseCode::POLLING_TIMEOUT, "no message within the polling time")
    })?;
    let proceed = faults::before_delivery(broker, connection, request);
    if proceed == Proceed::Not {
        // The receipt gives its messages back.
        return Ok(());
    }
    let messages = receipt.hand_over();

    let header = PopMessageResponseHeader {
        rest_num: peek::unread(broker, subscription),
        ..reply_header(&receipt, &messages)
    };

    let fields = |sink: &mut dyn FieldSink| header.write(Spelling::Long, sink);
    // In the counted record, `reconsumeTimes` includes the earlier deliveries.
    let mut records: Vec<Bytes> = messages.iter().map(Message::counted_record).collect();
    if proceed == Proceed::WithMessagesTwice {
        records.extend_from_within(..);
    }
    let head = Head::answer(request, ResponseCode::Success, Some("FOUND"));
    let len = records.iter().map(Bytes::len).sum();
    connection.write_with_slices(|out| head.write(out, Some(&fields), len), records);
    connection.log_response(request, ResponseCode::Success);
    Ok(())
}

fn reply_header(receipt: &Receipt, messages: &[Message]) -> PopMessageResponseHeader {
    let retry = i32::from(receipt.topic().starts_with(RETRY_TOPIC_PREFIX));
    let mut starts = Vec::new();
    let mut offsets = Vec::new();
    for queue in messages.chunk_by(|a, b| a.queue == b.queue) {
        let Message { queue: id, offset: first, .. } = &queue[0];
        let all: Vec<String> = queue.iter().map(|message| message.offset.to_string()).collect();
        starts.push(format!("{retry} {id} {first}"));
        offsets.push(format!("{retry} {id} {}", all.join(",")));
    }
    PopMessageResponseHeader {
        pop_time: receipt.popped,
        invisible_time: receipt.invisible_ms,
        revive_qid: receipt.source(),
        rest_num: 0,
        start_offset_info: Some(starts.join(";")),
        msg_offset_info: Some(offsets.join(";")),
    }
}

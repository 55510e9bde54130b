//! Handles the send requests (request codes 10, 310 and 320). Requests that were read together are
//! stored together and acknowledged with one write.

mod oneway;
pub mod reply_message;
pub mod send_back;

use std::sync::Arc;
use std::time::{Duration, Instant};

use smallvec::SmallVec;

use crate::Broker;
use crate::config::keys::BrokerConfig;
use crate::operations::blocking::run_blocking_group;
use crate::operations::policies::limits::account_of;
use crate::operations::send::checks::{NotAccepted, Outgoing, create_topics, prepare};
use crate::operations::send::results::{Producer, Respond, Stored, When};
use crate::operations::send::{Pace, Sends, Terms};
use crate::state::limiters::{LONGEST_HOLD, REFUSAL_PAUSE};
use crate::state::waiting::busy::busy;
use crate::stats::requests::Exchange;
use rmq_protocol::frame::{FLAG_RESPONSE, Frame, Head, HeaderForm, Response};
use rmq_protocol::headers::messages::send::SendMessageHeader;
use rmq_protocol::message::properties::{property, property_value};
use rmq_protocol::message::record::OffsetMessageIds;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_protocol::version::{Language, VERSION_5};
use rmq_remoting::connection::Connection;
use rmq_util::tasks::boxed;

/// Approximate bytes of memory for a response that waits for a rate limit.
const HELD_RESPONSE_LEN: usize = 1024;

/// The fields of a send request that its response needs.
#[derive(Clone)]
struct SendContext {
    form: HeaderForm,
    opaque: i32,
    is_oneway: bool,
    code: RequestCode,
    /// The id of the message, which clients of RocketMQ 5 get as `transactionId`.
    id: Option<Box<str>>,
}

/// Writes the responses to a connection.
#[derive(Clone)]
struct ResponseWriter {
    broker: Arc<Broker>,
    connection: Arc<Connection>,
    arrived: Instant,
}

/// The sends that were read together, until they are submitted to the append thread.
pub struct SendGroup<'b> {
    broker: &'b Arc<Broker>,
    connection: &'b Arc<Connection>,
    sends: Sends<'b, SendContext>,
    /// Sends that need a new topic or group.
    unprepared: Vec<Frame>,
    /// Sends that exceed a rate limit, each with its response.
    refused: Vec<(Frame, Response)>,
    /// When the first of the sends has arrived.
    arrived: Option<Instant>,
}

/// SEND_MESSAGE (10, 310), SEND_BATCH_MESSAGE (320): adds a send to those that were read together
/// with it. A refused send gets its response at once. Sends that need a new topic or group are stored by a
/// blocking thread, which creates them first.
pub fn add(group: &mut SendGroup<'_>, request: Frame) {
    let broker = group.broker;
    let connection = group.connection;
    match group.add(&request) {
        Ok(()) if group.sends.is_large() => {
            std::mem::replace(group, SendGroup::new(broker, connection, &[])).submit();
        }
        Ok(()) => {}
        Err(NotAccepted::Refused(refusal)) => connection.reply(&request, &refusal),
        Err(NotAccepted::Unprepared) => group.unprepared.push(request),
    }
}

/// Decodes a send request.
pub fn outgoing<'f>(connection: &Connection, request: &'f Frame) -> Result<Outgoing<'f>, Response> {
    let header: SendMessageHeader<'f> = request.header()?;
    let code = request.request_code();
    let is_single = matches!(code, RequestCode::SendMessage | RequestCode::SendMessageV2);
    Ok(Outgoing {
        // The C++ client sends batches with the code of single messages.
        is_batch: header.batch || code == RequestCode::SendBatchMessage,
        header,
        body: request.body(),
        retrying_version: is_single.then_some(request.version),
        producer: connection.peer(),
    })
}

fn prepare_and_send(broker: &Arc<Broker>, connection: &Arc<Connection>, requests: Vec<Frame>) {
    create_topics(broker.announcer(), requests.iter().filter_map(|request| request.header().ok()));
    let mut group = SendGroup::new(broker, connection, &requests);
    for request in requests {
        let prepared = outgoing(connection, &request)
            .and_then(|send| prepare(broker.announcer(), &broker.groups, &send));
        match prepared.map_err(NotAccepted::Refused).and_then(|()| group.add(&request)) {
            Ok(()) => {}
            Err(NotAccepted::Refused(refusal)) => connection.reply(&request, &refusal),
            Err(NotAccepted::Unprepared) => {
                let remark = "the topic was deleted while it was being created";
                connection.reply(&request, &Response::refuse(ResponseCode::TopicNotExist, remark));
            }
        }
    }
    group.submit();
}

impl<'b> SendGroup<'b> {
    /// Creates an empty group for the sends in `frames`, which were read from `connection`.
    pub fn new(broker: &'b Arc<Broker>, connection: &'b Arc<Connection>, frames: &[Frame]) -> Self {
        let expected = (frames.len(), frames.iter().map(Frame::wire_len).sum());
        Self {
            broker,
            connection,
            sends: Sends::new(broker, expected),
            unprepared: Vec::new(),
            refused: Vec::new(),
            arrived: None,
        }
    }

    /// Adds a send to the group. If it exceeds a rate limit, a one-way send waits in a backlog, and
    /// any other send is refused when the group is submitted.
    fn add(&mut self, request: &Frame) -> Result<(), NotAccepted> {
        self.arrived = self.arrived.or(request.arrived);

        let is_oneway = request.is_oneway();
        let send = outgoing(self.connection, request)?;
        // A one-way send must not overtake earlier ones that wait for a rate limit.
        if is_oneway
            && oneway::join_backlog(self.broker, self.connection, &send.header.topic, request)
        {
            return Ok(());
        }

        let properties = send.header.properties.as_deref().unwrap_or_default();
        // The search is faster than parsing the properties of every message.
        if properties.contains(property::REPLY_TO_CLIENT)
            && let Some(requester) = property_value(properties, property::REPLY_TO_CLIENT)
        {
            self.broker.producers.expect_reply(requester, self.connection);
        }

        let id = match send.header.properties.as_deref() {
            Some(text) if request.version >= VERSION_5 => {
                property_value(text, property::UNIQUE_KEY).map(Box::from)
            }
            _ => None,
        };
        let context = SendContext {
            form: request.form,
            opaque: request.opaque,
            is_oneway,
            code: request.request_code(),
            id,
        };

        let account = account_of(self.broker, request);
        let terms = Terms {
            account: account.as_deref(),
            sender: self.connection.id(),
            has_response: !is_oneway,
            tolerated_debt: if is_oneway {
                oneway::tolerated_debt(self.broker)
            } else {
                LONGEST_HOLD
            },
        };

        match self.sends.add(send, context, terms)? {
            Pace::Exceeded(limit) if is_oneway => {
                let header: SendMessageHeader<'_> = request.header().map_err(Response::from)?;
                oneway::hold(self.broker, self.connection, &header.topic, request, limit);
            }
            Pace::Exceeded(limit) => {
                self.refused.push((request.for_response(), busy(limit.refuse())))
            }
            // A slowed send is stored at once, and only its response is delayed.
            Pace::Slowed(_) | Pace::Free => {}
        }
        Ok(())
    }

    /// Submits the group to the append thread, and the sends that need a new topic to a blocking
    /// thread.
    pub fn submit(self) {
        let Self { broker, connection, sends, unprepared, refused, arrived } = self;

        if !refused.is_empty() {
            write_after(broker, connection, REFUSAL_PAUSE, refused.len(), move |connection| {
                refused.iter().for_each(|(request, refusal)| connection.reply(request, refusal));
            });
        }
        if !unprepared.is_empty() {
            run_blocking_group(broker, connection, unprepared, prepare_and_send);
        }
        sends.submit(|| ResponseWriter {
            broker: broker.clone(),
            connection: connection.clone(),
            arrived: arrived.unwrap_or_else(Instant::now),
        });
    }
}

impl Producer for ResponseWriter {
    type Request = SendContext;

    fn respond(&self, when: When, all: impl FnOnce(Respond<'_, SendContext>)) {
        let config = self.broker.config();
        let ids = &self.broker.message_ids;
        // Sends that were read together mostly have the same response code, and are counted together.
        let mut series: SmallVec<(Exchange, u64), 2> = SmallVec::new();
        let mut held = Vec::new();

        let fill = |out: &mut Vec<u8>| {
            all(&mut |context, result| {
                let code =
                    result.as_ref().map_or_else(|refusal| refusal.code, |stored| stored.code);
                let exchange = Exchange::Remoting(context.code, code);
                match series.last_mut() {
                    Some((last, times)) if *last == exchange => *times += 1,
                    _ => series.push((exchange, 1)),
                }
                match result {
                    _ if context.is_oneway => {}
                    // A rate limit delays this response, to slow down the producer.
                    Ok(stored @ Stored { hold: Some(hold), .. }) => {
                        let mut response = Vec::new();
                        write_stored(&mut response, &config, ids, context, &stored);
                        held.push((hold, response));
                    }
                    Ok(stored) => write_stored(out, &config, ids, context, &stored),
                    Err(refusal) => {
                        let form =
                            if refusal.always_json { HeaderForm::Json } else { context.form };
                        refusal.encode_for(form, context.opaque, out);
                    }
                }
            });
        };

        match when {
            When::Now => self.connection.write(fill),
            When::Soon => self.connection.write_later(fill),
        }

        for (hold, response) in held {
            // The timeout of the producer also covers the flush and the replication.
            let hold = hold.saturating_sub(self.arrived.elapsed());
            write_after(&self.broker, &self.connection, hold, 1, move |connection| {
                connection.write(|out| out.extend(response))
            });
        }

        for (exchange, times) in series {
            self.broker.stats.requests.add(exchange, self.arrived.elapsed(), times);
        }
    }
}

/// Calls `write`, which writes `count` responses, after `hold`. Calls it at once if too many responses are
/// held, or when the broker begins to stop.
fn write_after(
    broker: &Broker,
    connection: &Arc<Connection>,
    hold: Duration,
    count: usize,
    write: impl FnOnce(&Connection) + Send + 'static,
) {
    let Some(reservation) = broker.held_responses.take(count * HELD_RESPONSE_LEN) else {
        return write(connection);
    };
    let connection = connection.clone();
    let pause = broker.pause_while_serving(hold);
    broker.appender.helpers.runtime.spawn(boxed(async move {
        pause.await;
        write(&connection);
        drop(reservation);
    }));
}

/// Appends the response to a stored send to `out`. For a batch, `msgId` has the ids of all
/// messages, and `queueOffset` is that of the first one.
fn write_stored(
    out: &mut Vec<u8>,
    config: &BrokerConfig,
    ids: &OffsetMessageIds,
    context: &SendContext,
    stored: &Stored<'_>,
) {
    let &SendContext { form, opaque, .. } = context;
    let code = stored.code.code();
    let head =
        Head { form, code, opaque, flag: FLAG_RESPONSE, remark: None, language: Language::Java };
    let queue_offset = stored.messages.first().map_or(0, |first| first.queue_offset.0);
    let ids = ids.joined(stored.messages.iter().map(|message| message.physical_offset));
    head.write(
        out,
        Some(&|sink| {
            sink.text("msgId", &ids);
            sink.number("queueId", i64::from(stored.queue_id.0));
            sink.number("queueOffset", queue_offset);
            if let Some(id) = &context.id {
                sink.text("transactionId", id);
            }
            if let Some(handle) = stored.recall_handle {
                sink.text("recallHandle", &handle.to_string());
            }
            // Clients use these two fields for message traces.
            sink.text("MSG_REGION", &config.region_id);
            sink.text("TRACE_ON", if config.trace_on { "true" } else { "false" });
        }),
        0,
    );
}

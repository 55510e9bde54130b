//! Exchanges commands with a client over its telemetry stream: its settings, and requests of the broker with
//! their responses. Operators request the stacks of its threads (request 307), or make it consume one
//! message (309).

use bytes::Bytes;
use tokio::sync::mpsc::Receiver;
use tokio::task::JoinSet;

use super::caller::Call;
use super::message::translate;
use super::session::{Ending, Session};
use super::settings::accept;
use super::status::ok;
use super::{forward, session, transaction};
use crate::Broker;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::running_info::{
    ConsumerRunningInfo, DirectConsumeOutcome, DirectConsumeResult, ProcessQueueInfo, property,
};
use rmq_protocol::bodies::json::queue_map::QueueMap;
use rmq_protocol::frame::{Frame, HeaderForm, Response};
use rmq_protocol::grpc::calls::{
    Command, PrintThreadStackTraceCommand, TelemetryCommand, VerifyMessageCommand,
};
use rmq_protocol::grpc::shared::{Code, Resource};
use rmq_protocol::headers::clients::ConsumerRunningInfoHeader;
use rmq_protocol::message::received::ReceivedMessage;
use rmq_protocol::names::{MessageQueue, QueueId};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::version::version_name;
use rmq_remoting::forwarding::streams::{ClientStream, Telemetry};
use rmq_util::tasks::{boxed, spawn};

/// Telemetry: responds to the settings of the client. Returns the stream of commands for the client.
pub fn open(
    call: Call,
    incoming: tonic::Streaming<TelemetryCommand>,
) -> Receiver<Result<TelemetryCommand, tonic::Status>> {
    let (telemetry, commands) = session::telemetry();
    spawn(async move {
        tokio::select! {
            () = read_commands(&call, incoming, &telemetry) => {}
            // A client that still runs then opens a stream for its next session.
            Ending::Silence = call.session.until_ended() => {
                drop(telemetry.try_send(Err(tonic::Status::unavailable("the session has expired"))));
            }
        }
        call.session.change_streams(|streams| streams.remove(&telemetry));
    });
    commands
}

/// Handles the commands of a client until its stream ends. Settings register the client and get a
/// response. Any other command is a response to a request of this or another broker.
async fn read_commands(
    call: &Call,
    mut incoming: tonic::Streaming<TelemetryCommand>,
    telemetry: &Telemetry,
) {
    let mut following = JoinSet::new();
    while let Ok(Some(TelemetryCommand { status, command })) = incoming.message().await {
        call.session.touch();
        let Some(Command::Settings(settings)) = command else {
            if let Some(response) =
                call.session.links.forward_response(TelemetryCommand { status, command })
            {
                handle_response(call, response);
            }
            continue;
        };

        let response = match accept(call, settings.clone()).await {
            Ok(completed) => {
                // The links to other brokers open copies of this stream with these headers. A copy
                // must not end at the deadline of the client's call.
                let mut headers = call.headers_for_next();
                headers.remove("grpc-timeout");
                let stream = ClientStream {
                    settings,
                    headers,
                    commands: telemetry.clone(),
                    has_settings_response: true,
                    hops: call.origin.hops,
                };
                call.session.change_streams(|streams| streams.add(stream));
                // Once for each stream: registers the client with the master too. Dropping the set
                // ends the task.
                if following.is_empty() {
                    following.spawn(boxed(forward::follow_master(call.clone())));
                }
                Ok(TelemetryCommand {
                    status: Some(ok()),
                    command: Some(Command::Settings(completed)),
                })
            }
            Err(refusal) => Err(tonic::Status::invalid_argument(refusal.message)),
        };
        if telemetry.send(response).await.is_err() {
            return;
        }
    }
}

/// Passes a request of the broker to the client.
pub fn send_request(broker: &Broker, session: &Session, request: &Frame) {
    // The client returns the nonce in its response, by which `respond` finds the request.
    let nonce = request.opaque.to_string();
    match request.request_code() {
        RequestCode::CheckTransactionState => {
            transaction::send_check(&broker.config().broker_name, session, request)
        }
        RequestCode::GetConsumerRunningInfo => {
            let header = request.header::<ConsumerRunningInfoHeader>();
            if header.is_ok_and(|header| header.jstack_enable) {
                let command = PrintThreadStackTraceCommand { nonce };
                session.command(Command::PrintThreadStackTrace(command));
            } else {
                respond(session, &nonce, &running_info(broker, session, None));
            }
        }
        RequestCode::ConsumeMessageDirectly => {
            let Ok(message) = ReceivedMessage::decode(&request.body_bytes()) else { return };
            let topic = Resource { name: message.topic.to_string(), ..Resource::default() };
            let message = Some(translate(&message, Some(topic)));
            let command = VerifyMessageCommand { nonce, message };
            session.command(Command::VerifyMessage(command));
        }
        // Clients of RocketMQ 5 ask for their assignment regularly.
        code => {
            tracing::debug!(code = code.name(), client = %session.client, "not passed on to the client")
        }
    }
}

/// Handles the client's response to a request of the broker.
fn handle_response(call: &Call, TelemetryCommand { status, command }: TelemetryCommand) {
    let broker = &call.broker;
    let session = &call.session;
    match command {
        Some(Command::ThreadStackTrace(trace)) => {
            let info = running_info(broker, session, trace.thread_stack_trace);
            respond(session, &trace.nonce, &info);
        }
        Some(Command::VerifyMessageResult(verified)) => {
            let status = status.unwrap_or_default();
            let is_consumed = status.code == i32::from(Code::Ok);
            let outcome = if is_consumed {
                DirectConsumeOutcome::Success
            } else {
                DirectConsumeOutcome::Later
            };
            let result = DirectConsumeResult {
                consume_result: Some(outcome),
                remark: if is_consumed { None } else { Some(status.message) },
                ..DirectConsumeResult::default()
            };
            respond(session, &verified.nonce, &result);
        }
        _ => {}
    }
}

/// Completes the request with the number `nonce`. Does nothing if no caller waits for the response.
fn respond(session: &Session, nonce: &str, body: &impl Body) {
    let Ok(opaque) = nonce.parse() else { return };
    let mut frame = Vec::new();
    Response::with_body(body.encode()).encode_for(HeaderForm::Json, opaque, &mut frame);
    if let Ok(frame) = Frame::decode(Bytes::from(frame).slice(4..)) {
        session.complete(frame);
    }
}

/// What the broker knows about a consumer. All members of its group share all queues.
fn running_info(broker: &Broker, session: &Session, jstack: Option<String>) -> ConsumerRunningInfo {
    let groups = session.groups.lock().clone();
    let consumer = groups.and_then(|groups| groups.consumer_data_set.first().cloned());
    let consumer = consumer.unwrap_or_default();
    let properties = [
        (property::SHARES_QUEUES, true.to_string()),
        (property::CLIENT_VERSION, version_name(session.version())),
        (property::CONSUME_TYPE, consumer.consume_type.name().to_owned()),
    ];

    // The client does not report its queues, so all queues of its topics are listed with the
    // committed offsets.
    let mut queues = QueueMap::default();
    let topics = consumer.subscription_data_set.iter();
    for topic in topics.filter_map(|subscription| broker.topics.get(&subscription.topic)) {
        for queue_id in (0..topic.read_queue_nums).map(QueueId) {
            let commit_offset =
                broker.offsets.get(&consumer.group_name, &topic.topic_name, queue_id);
            let commit_offset = commit_offset.unwrap_or_default();
            let held = ProcessQueueInfo { commit_offset, ..ProcessQueueInfo::default() };
            let queue = MessageQueue {
                topic: topic.topic_name.as_str().into(),
                broker_name: broker.config().broker_name.as_str().into(),
                queue_id,
            };
            queues.insert(queue, held);
        }
    }

    ConsumerRunningInfo {
        jstack,
        mq_table: queues,
        properties: properties.map(|(name, value)| (name.to_owned(), value)).into(),
        subscription_set: consumer.subscription_data_set,
        ..ConsumerRunningInfo::default()
    }
}

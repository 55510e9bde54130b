//! Sends calls to the gRPC service that no SDK sends, or only by mistake: each gets a status that tells
//! what is wrong, and nothing is stored or lost.

use std::time::{Duration, SystemTime};

use futures_util::stream;
use rmq_protocol::bodies::Body as _;
use rmq_protocol::bodies::groups::running_info::{
    ConsumerRunningInfo, DirectConsumeOutcome, DirectConsumeResult,
};
use rmq_protocol::frame::Request;
use rmq_protocol::grpc::calls::{
    AckMessageEntry, AckMessageRequest, AckMessageResponse, Command, HeartbeatRequest,
    NotifyClientTerminationRequest, ReceiveMessageRequest, ReceiveMessageResponse, Received,
    StatusResponse, TelemetryCommand, ThreadStackTrace, VerifyMessageResult,
};
use rmq_protocol::grpc::shared::{
    ClientType, Code, Digest, DigestType, Message, MessageQueue, Role, Settings, Status,
    Subscription, SubscriptionEntry, SystemProperties,
};
use rmq_protocol::headers::clients::{ConsumeMessageDirectlyHeader, ConsumerRunningInfoHeader};
use rmq_protocol::names::{QueueId, QueueOffset};
use rmq_protocol::request::codes::RequestCode;
use tokio::sync::mpsc;
use tonic::Streaming;
use tonic_prost::ProstCodec;

use crate::broker::grpc_client::{Client, code, message, path, resource};
use crate::broker::support::{TestBroker, TestClient};
use crate::support::requests::send;
use crate::support::waiting::PATIENCE;
use crate::support::waiting::in_task::until;

fn in_two_years() -> prost_types::Timestamp {
    (SystemTime::now() + Duration::from_secs(2 * 365 * 24 * 3600)).into()
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_messages_are_refused_and_none_is_stored() {
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), "").await;
    broker.broker.topics().create_if_absent("T", 8, 6, 0);
    broker.broker.topics().create_if_absent("Other", 8, 6, 0);
    let client = Client::connect(&broker, Some("c")).await;
    let with = |change: fn(&mut Message, &mut SystemProperties)| {
        let mut message = message("T");
        let mut system = message.system_properties.take().unwrap();
        change(&mut message, &mut system);
        Message { system_properties: Some(system), ..message }
    };
    let corrupted = with(|_, system| {
        let digest = Digest { r#type: DigestType::Crc32.into(), checksum: "1".to_owned() };
        system.body_digest = Some(digest);
    });
    let cases = [
        (vec![], Code::TopicNotFound),
        (vec![message("Unknown")], Code::TopicNotFound),
        (vec![message("T"), message("Other")], Code::BadRequest),
        (vec![message("T"), corrupted], Code::MessageCorrupted),
        (vec![with(|message, _| message.body.clear())], Code::MessageBodyEmpty),
        (
            vec![with(|message, _| message.body = vec![0; 5 << 20].into())],
            Code::MessageBodyTooLarge,
        ),
        (vec![with(|_, system| system.message_id.clear())], Code::IllegalMessageId),
        (
            vec![with(|_, system| system.message_id = "01\u{2}DELAY\u{1}3".to_owned())],
            Code::IllegalMessageId,
        ),
        (vec![with(|_, system| system.tag = Some("a||b".to_owned()))], Code::IllegalMessageTag),
        (vec![with(|_, system| system.keys = vec!["\u{1}".to_owned()])], Code::IllegalMessageKey),
        (
            vec![with(|_, system| system.message_group = Some("g".repeat(64)))],
            Code::IllegalMessageGroup,
        ),
        (
            vec![with(|_, system| system.delivery_timestamp = Some(in_two_years()))],
            Code::IllegalDeliveryTime,
        ),
    ];
    for (messages, expected) in cases {
        assert_eq!(client.send(messages).await, expected);
    }
    assert!((0..8).all(|queue| broker.stored("T", queue).is_empty()));
    assert_eq!(client.send(vec![message("T")]).await, Code::Ok);
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_without_what_they_need_are_refused() {
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), "").await;
    broker.broker.topics().create_if_absent("T", 8, 6, 0);
    let client = Client::connect(&broker, Some("c")).await;
    let first = |answers: Result<Vec<StatusResponse>, _>| {
        code(answers.unwrap().into_iter().next().unwrap().status)
    };
    // The client has sent no settings.
    let answer = client.call("Heartbeat", HeartbeatRequest::default(), None).await;
    assert_eq!(first(answer), Code::UnrecognizedClientType);
    let nameless = Client::connect(&broker, None).await;
    let answer = nameless.call("Heartbeat", HeartbeatRequest::default(), None).await;
    assert_eq!(first(answer), Code::ClientIdRequired);
    let unknown = client.call::<_, StatusResponse>("Unknown", HeartbeatRequest::default(), None);
    assert_eq!(unknown.await.unwrap_err().code(), tonic::Code::Unimplemented);

    let receive = ReceiveMessageRequest {
        group: resource("G"),
        message_queue: Some(MessageQueue { topic: resource("T"), ..MessageQueue::default() }),
        batch_size: 1,
        auto_renew: true,
        ..ReceiveMessageRequest::default()
    };
    // SDKs before 5.0.3 do not know ILLEGAL_POLLING_TIME. `client` names no version, and counts as one.
    let mut newer = Client::connect(&broker, Some("newer")).await;
    newer.headers.push(("x-mq-client-version", "5.1.0"));
    for (client, expected) in [(&client, Code::BadRequest), (&newer, Code::IllegalPollingTime)] {
        let answer =
            client.call("ReceiveMessage", receive.clone(), Some(Duration::from_secs(2))).await;
        let parts: Vec<ReceiveMessageResponse> = answer.unwrap();
        let Some(Received::Status(status)) = parts[0].content.clone() else { panic!("{parts:?}") };
        assert_eq!(code(Some(status)), expected);
    }

    let entry = |handle: &str| AckMessageEntry {
        message_id: "01".to_owned(),
        receipt_handle: handle.to_owned(),
    };
    let forged = "0 9223372036854775807 9223372036854775807 0 0 broker-a 0 9223372036854775807 0";
    let request = AckMessageRequest {
        group: resource("G"),
        topic: resource("T"),
        entries: ["", "forged", forged].map(entry).to_vec(),
    };
    let answer = client.call("AckMessage", request, None).await;
    let [answer]: [AckMessageResponse; 1] = answer.unwrap().try_into().unwrap();
    let codes: Vec<Code> = answer.entries.into_iter().map(|entry| code(entry.status)).collect();
    assert_eq!(codes, [Code::InvalidReceiptHandle; 3]);
    broker.broker.stop().await;
}

/// A receive call of the group `G` in the topic `T`.
fn receive_request(wait: Duration) -> ReceiveMessageRequest {
    ReceiveMessageRequest {
        group: resource("G"),
        message_queue: Some(MessageQueue { topic: resource("T"), ..MessageQueue::default() }),
        batch_size: 8,
        invisible_duration: Duration::from_secs(600).try_into().ok(),
        long_polling_timeout: wait.try_into().ok(),
        ..ReceiveMessageRequest::default()
    }
}

/// The system properties of the messages that `client` receives with one call.
async fn receive(client: &Client, wait: Duration) -> Vec<SystemProperties> {
    let parts: Vec<ReceiveMessageResponse> =
        client.call("ReceiveMessage", receive_request(wait), None).await.unwrap();
    let properties = |part: ReceiveMessageResponse| match part.content {
        Some(Received::Message(message)) => message.system_properties,
        _ => None,
    };
    parts.into_iter().filter_map(properties).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_goodbye_ends_the_receive_calls_of_the_client() {
    let root = tempfile::tempdir().unwrap();
    let settings = "grpcClientConsumerMaxLongPollingTimeoutMillis=3600000\n";
    let broker = TestBroker::start(root.path(), settings).await;
    broker.broker.topics().create_if_absent("T", 1, 6, 0);
    let leaving = Client::connect(&broker, Some("leaving")).await;
    let goodbye = async {
        until("the call waits", || broker.broker.offsets().get("G", "T", QueueId(0)).is_some())
            .await;
        let request = NotifyClientTerminationRequest::default();
        leaving.ask::<_, StatusResponse>("NotifyClientTermination", request).await
    };
    let call = tokio::time::timeout(PATIENCE, receive(&leaving, Duration::from_secs(3600)));
    let (received, _) = tokio::join!(call, goodbye);
    assert_eq!(received.unwrap(), []);

    let staying = Client::connect(&broker, Some("staying")).await;
    assert_eq!(staying.send(vec![message("T")]).await, Code::Ok);
    let [received] = receive(&staying, PATIENCE).await.try_into().unwrap();
    assert_eq!(received.delivery_attempt, Some(1));
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_learns_the_host_of_the_producer_and_the_end_of_a_delay() {
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), "").await;
    broker.broker.topics().create_if_absent("T", 1, 6, 0);
    broker.broker.offsets().commit("G", "T", QueueId(0), QueueOffset(0));
    let client = Client::connect(&broker, Some("c")).await;
    let mut named = message("T");
    named.system_properties.as_mut().unwrap().born_host = "shop-pod-7".to_owned();
    assert_eq!(client.send(vec![named]).await, Code::Ok);
    broker.store("T", 0, b"was delayed", "TIMER_DELAY_SEC\u{1}1\u{2}TIMER_OUT_MS\u{1}7000");
    let [named, delayed] = receive(&client, PATIENCE).await.try_into().unwrap();
    assert_eq!((&*named.born_host, named.delivery_timestamp), ("shop-pod-7", None));
    assert_eq!(delayed.delivery_timestamp.map(|time| time.seconds), Some(7));
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_body_that_cannot_be_decompressed_is_a_dead_letter_before_later_messages_arrive() {
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), "").await;
    broker.broker.topics().create_if_absent("T", 1, 6, 0);
    broker.broker.offsets().commit("G", "T", QueueId(0), QueueOffset(0));
    let mut wrongly_marked = send(("T", 0), 0, "not compressed".to_owned());
    wrongly_marked.fields.set("sysFlag", "1");
    TestClient::new(&broker.address).call(wrongly_marked).await;
    broker.store("T", 0, b"later", "");

    let client = Client::connect(&broker, Some("c")).await;
    let [later] = receive(&client, PATIENCE).await.try_into().unwrap();
    assert_eq!(later.queue_offset, Some(1));
    broker.dispatched();
    assert_eq!(broker.broker.store().max_offset("%DLQ%G", QueueId(0)), QueueOffset(1));
    broker.broker.stop().await;
}

/// The telemetry stream of a push consumer of `T` in group `G`.
struct Telemetry {
    commands: mpsc::Sender<TelemetryCommand>,
    answers: Streaming<TelemetryCommand>,
}

impl Telemetry {
    async fn open(client: &Client) -> Self {
        let subscription = Subscription {
            group: resource("G"),
            subscriptions: vec![SubscriptionEntry { topic: resource("T"), expression: None }],
            ..Subscription::default()
        };
        let settings = Settings {
            client_type: Some(ClientType::PushConsumer.into()),
            pub_sub: Some(Role::Subscription(subscription)),
            ..Settings::default()
        };
        let (commands, waiting) = mpsc::channel(8);
        let waiting = stream::unfold(waiting, |mut waiting| async move {
            waiting.recv().await.map(|command| (command, waiting))
        });
        let command = Some(Command::Settings(settings));
        commands.send(TelemetryCommand { status: None, command }).await.unwrap();
        let mut grpc = client.grpc();
        let answer = grpc.streaming(
            client.request(Box::pin(waiting)),
            path("Telemetry"),
            ProstCodec::default(),
        );
        let mut telemetry = Self { commands, answers: answer.await.unwrap().into_inner() };
        assert!(matches!(telemetry.next().await, Command::Settings(_)));
        telemetry
    }

    async fn next(&mut self) -> Command {
        self.answers.message().await.unwrap().unwrap().command.unwrap()
    }

    async fn answer(&self, code: Code, command: Command) {
        let status = Some(Status { code: code.into(), message: "why".to_owned() });
        self.commands.send(TelemetryCommand { status, command: Some(command) }).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn operators_ask_for_the_stacks_of_a_consumer_and_let_it_consume_a_message() {
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), "").await;
    broker.broker.topics().create_if_absent("T", 8, 6, 0);
    broker.store("T", 0, b"body", "");
    let client = Client::connect(&broker, Some("c")).await;
    let mut telemetry = Telemetry::open(&client).await;
    let operator = TestClient::new(&broker.address);
    let ask = |jstack_enable| {
        let header = ConsumerRunningInfoHeader {
            consumer_group: "G".into(),
            client_id: "c".into(),
            jstack_enable,
        };
        operator.call(Request::with_header(RequestCode::GetConsumerRunningInfo, &header))
    };
    let info = ConsumerRunningInfo::decode(ask(false).await.body()).unwrap();
    assert_eq!((info.mq_table.len(), info.subscription_set.len(), info.jstack), (8, 1, None));

    let client_answers = async {
        let Command::PrintThreadStackTrace(asked) = telemetry.next().await else { panic!() };
        for nonce in ["forged", "2147483648", &asked.nonce] {
            let nonce = nonce.to_owned();
            let trace = ThreadStackTrace { nonce, thread_stack_trace: Some("main".to_owned()) };
            telemetry.answer(Code::Ok, Command::ThreadStackTrace(trace)).await;
        }
    };
    let (answer, ()) = tokio::join!(ask(true), client_answers);
    assert_eq!(ConsumerRunningInfo::decode(answer.body()).unwrap().jstack.unwrap(), "main");

    let header = ConsumeMessageDirectlyHeader {
        consumer_group: "G".into(),
        client_id: Some("c".into()),
        msg_id: Some(broker.stored("T", 0)[0].offset_message_id()),
        ..ConsumeMessageDirectlyHeader::default()
    };
    let client_answers = async {
        let Command::VerifyMessage(asked) = telemetry.next().await else { panic!() };
        assert_eq!(asked.message.unwrap().body, "body");
        let result = Command::VerifyMessageResult(VerifyMessageResult { nonce: asked.nonce });
        telemetry.answer(Code::InternalServerError, result).await;
    };
    let consume = operator.call(Request::with_header(RequestCode::ConsumeMessageDirectly, &header));
    let (answer, ()) = tokio::join!(consume, client_answers);
    let result = DirectConsumeResult::decode(answer.body()).unwrap();
    assert_eq!(result.consume_result, Some(DirectConsumeOutcome::Later));
    assert_eq!(result.remark.as_deref(), Some("why"));
    broker.broker.stop().await;
}

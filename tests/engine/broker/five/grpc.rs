//! Tests retry policies, compressed bodies, priorities and namespaces of gRPC clients.

use std::io::Write;

use flate2::write::GzEncoder;
use futures_util::{StreamExt, stream};
use rmq_protocol::bodies::topic_config::TopicConfig;
use rmq_protocol::grpc::calls::{
    Command, ReceiveMessageRequest, ReceiveMessageResponse, Received, TelemetryCommand,
};
use rmq_protocol::grpc::shared::{
    Backoff, ClientType, Code, Encoding, Message, MessageQueue, Resource, Role, Settings,
    Subscription, SubscriptionEntry, SystemProperties,
};
use rmq_protocol::message::compression::deflate;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use serde_json::json;
use tonic_prost::ProstCodec;

use super::request;
use crate::broker::grpc_client::{Client, message, path, resource};
use crate::broker::support::{TestBroker, TestClient};
use crate::support::waiting::PATIENCE;

async fn start(root: &std::path::Path, settings: &str) -> (TestBroker, Client) {
    let broker = TestBroker::start(root, settings).await;
    broker.broker.topics().create_if_absent("T", 1, 6, 0);
    let client = Client::connect(&broker, Some("c")).await;
    (broker, client)
}

fn in_namespace(name: &str) -> Option<Resource> {
    Some(Resource { resource_namespace: "prod".to_owned(), name: name.to_owned() })
}

fn message_with(topic: &str, change: impl FnOnce(&mut SystemProperties)) -> Message {
    let mut message = message(topic);
    change(message.system_properties.as_mut().unwrap());
    message
}

/// The pauses that the broker gives to a push consumer.
async fn pauses(client: &Client, topic: Option<Resource>, group: Option<Resource>) -> Backoff {
    let subscriptions = vec![SubscriptionEntry { topic, expression: None }];
    let subscription = Subscription { group, subscriptions, ..Subscription::default() };
    let command = Some(Command::Settings(Settings {
        client_type: Some(ClientType::PushConsumer.into()),
        pub_sub: Some(Role::Subscription(subscription)),
        ..Settings::default()
    }));
    let commands = stream::iter([TelemetryCommand { status: None, command }]);
    let request = client.request(commands.chain(stream::pending()));
    let codec = ProstCodec::<TelemetryCommand, TelemetryCommand>::default();
    let mut answers = client.grpc().streaming(request, path("Telemetry"), codec).await.unwrap();
    let answer = answers.get_mut().message().await.unwrap().unwrap();
    let Some(Command::Settings(settings)) = answer.command else { panic!("{answer:?}") };
    settings.backoff_policy.unwrap().strategy.unwrap()
}

async fn receive(
    client: &Client,
    topic: Option<Resource>,
    group: Option<Resource>,
) -> Vec<Message> {
    let request = ReceiveMessageRequest {
        group,
        message_queue: Some(MessageQueue { topic, ..MessageQueue::default() }),
        batch_size: 32,
        auto_renew: true,
        ..ReceiveMessageRequest::default()
    };
    let parts: Vec<ReceiveMessageResponse> =
        client.call("ReceiveMessage", request, Some(PATIENCE)).await.unwrap();
    let messages = parts.into_iter().filter_map(|part| match part.content {
        Some(Received::Message(message)) => Some(*message),
        _ => None,
    });
    messages.collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn push_consumers_get_the_retry_policy_of_their_group() {
    let root = tempfile::tempdir().unwrap();
    let (broker, client) = start(root.path(), "").await;
    let peer = TestClient::new(&broker.address);
    let with_policy = async |policy| {
        let group = json!({"groupName": "G", "groupRetryPolicy": policy}).to_string();
        assert_eq!(
            peer.call(request(RequestCode::UpdateAndCreateSubscriptionGroup, "").with_body(group))
                .await
                .response_code(),
            ResponseCode::Success
        );
        let texts: Vec<String> = match pauses(&client, resource("T"), resource("G")).await {
            Backoff::Customized(list) => list.next.iter().map(ToString::to_string).collect(),
            Backoff::Exponential(growing) => {
                let initial = growing.initial.unwrap();
                let max = growing.max.unwrap();
                vec![format!("{initial} x{} {max}", growing.multiplier)]
            }
        };
        texts.join(" ")
    };
    let listed = json!({"type": "CUSTOMIZED", "customizedRetryPolicy": {"next": [2500, 4000]}});
    assert_eq!(with_policy(listed).await, "2.500s 4s");
    let growing = json!({"type": "EXPONENTIAL", "exponentialRetryPolicy": {"multiplier": 3}});
    assert_eq!(with_policy(growing).await, "5s x3 7200s");
    assert!(with_policy(json!({"type": "CUSTOMIZED"})).await.starts_with("1s 5s 10s 30s"));
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_body_with_the_label_gzip_can_be_zlib_and_only_its_compressed_size_counts() {
    let root = tempfile::tempdir().unwrap();
    let (broker, client) = start(root.path(), "maxMessageSize=1000").await;
    let gzip = |plain: &[u8]| {
        let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(plain).unwrap();
        encoder.finish().unwrap()
    };
    let send = async |body: Vec<u8>| {
        let message = message_with("T", |system| system.body_encoding = Encoding::Gzip.into());
        client.send(vec![Message { body: body.into(), ..message }]).await
    };
    let short = vec![7; 1000];
    let long = vec![7; 5000];
    for body in [deflate(&short), gzip(&short), deflate(&long), gzip(&long)] {
        assert_eq!(send(body).await, Code::Ok);
    }
    assert_eq!(send(b"neither".to_vec()).await, Code::MessageCorrupted);
    broker.dispatched();
    let received = receive(&client, resource("T"), resource("G")).await;
    let bodies: Vec<&[u8]> = received.iter().map(|message| &*message.body).collect();
    assert_eq!(bodies, [&short[..], &short, &long, &long]);
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn priorities_need_their_type_of_topic() {
    let root = tempfile::tempdir().unwrap();
    let (broker, client) = start(root.path(), "").await;
    let attributes = [("message.type".to_owned(), "PRIORITY".to_owned())].into();
    broker.broker.topics().put(TopicConfig { attributes, ..TopicConfig::new("P", 4) });
    let urgent = |topic, priority| message_with(topic, |system| system.priority = Some(priority));
    for (message, expected) in [
        (urgent("T", 1), Code::MessagePropertyConflictWithType),
        (message("P"), Code::MessagePropertyConflictWithType),
        (urgent("P", -1), Code::BadRequest),
        (urgent("P", 0), Code::Ok),
        (urgent("P", 2), Code::Ok),
    ] {
        assert_eq!(client.send(vec![message]).await, expected);
    }
    broker.dispatched();
    let received = receive(&client, resource("P"), resource("G")).await.into_iter();
    let priorities = received.map(|message| message.system_properties.unwrap().priority);
    assert_eq!(Vec::from_iter(priorities), [Some(2), Some(0)]);
    let unchecked =
        request(RequestCode::UpdateBrokerConfig, "").with_body("enableTopicMessageTypeCheck=false");
    assert_eq!(
        TestClient::new(&broker.address).call(unchecked).await.response_code(),
        ResponseCode::Success
    );
    assert_eq!(client.send(vec![message("P")]).await, Code::Ok);
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_namespace_without_its_own_topic_uses_the_plain_topic_and_group() {
    let root = tempfile::tempdir().unwrap();
    let (broker, client) = start(root.path(), "").await;
    for topic in ["Own", "prod%Own"] {
        broker.broker.topics().create_if_absent(topic, 1, 6, 0);
    }
    for (name, topic, group) in [("T", "T", "G"), ("Own", "prod%Own", "prod%G")] {
        let sent = Message { topic: in_namespace(name), ..message(name) };
        assert_eq!(client.send(vec![sent]).await, Code::Ok);
        assert_eq!(broker.stored(topic, 0).len(), 1);
        pauses(&client, in_namespace(name), in_namespace("G")).await;
        assert!(broker.broker.groups().get(group).is_some());
        let received = receive(&client, in_namespace(name), in_namespace("G")).await;
        assert_eq!(received[0].topic, in_namespace(name));
        assert_eq!(broker.broker.offsets().groups_of(topic), [group.into()]);
    }
    assert!(broker.stored("Own", 0).is_empty());
    broker.broker.stop().await;
}

/// Sends the settings of a consumer of the group G, and returns the open stream.
async fn introduce(client: &Client, settings: Settings) -> Result<impl Sized, tonic::Status> {
    let pub_sub =
        Some(Role::Subscription(Subscription { group: resource("G"), ..Subscription::default() }));
    let command = Some(Command::Settings(Settings { pub_sub, ..settings }));
    let request = client.request(
        stream::iter([TelemetryCommand { status: None, command }]).chain(stream::pending()),
    );
    let codec = ProstCodec::<TelemetryCommand, TelemetryCommand>::default();
    let mut answers = client.grpc().streaming(request, path("Telemetry"), codec).await.unwrap();
    answers.get_mut().message().await.map(|_| answers)
}

/// Such a client sets its deadline to the time to wait plus its timeout. Here the wait is zero.
#[tokio::test(flavor = "multi_thread")]
async fn a_receive_without_a_polling_time_leaves_half_of_the_timeout_of_the_client() {
    let root = tempfile::tempdir().unwrap();
    let limits = "grpcClientConsumerMinLongPollingTimeoutMillis=0\ngrpcClientConsumerMaxLongPollingTimeoutMillis=3600000";
    let (broker, client) = start(root.path(), limits).await;
    let settings = Settings {
        client_type: Some(ClientType::PushConsumer.into()),
        request_timeout: (2 * PATIENCE).try_into().ok(),
        ..Settings::default()
    };
    let _stream = introduce(&client, settings).await.unwrap();
    let received =
        tokio::time::timeout(PATIENCE / 2, receive(&client, resource("T"), resource("G"))).await;
    assert_eq!(received, Ok(Vec::new()));
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unknown_type_of_client_is_refused() {
    let root = tempfile::tempdir().unwrap();
    let (broker, client) = start(root.path(), "").await;
    let answer = introduce(&client, Settings { client_type: Some(7), ..Settings::default() }).await;
    assert!(answer.is_err_and(|status| status.message().contains("type of client 7")));
    broker.broker.stop().await;
}

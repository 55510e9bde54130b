//! A lite consumer that makes single calls, with its own definitions of the messages that lite topics add.

use std::time::Duration;

use futures_util::{StreamExt, stream};
use rmq_protocol::frame::Request;
use rmq_protocol::grpc::calls::{
    AckMessageEntry, AckMessageRequest, AckMessageResponse, ChangeInvisibleDurationResponse,
    Command, ReceiveMessageRequest, ReceiveMessageResponse, Received, SendMessageRequest,
    SendMessageResponse, StatusResponse, TelemetryCommand,
};
use rmq_protocol::grpc::shared::{
    Message, MessageQueue, Resource, Role, Settings, Status, Subscription, SubscriptionEntry,
};
use rmq_protocol::request::codes::RequestCode;
use serde_json::json;
use tonic::Streaming;
use tonic_prost::ProstCodec;

use crate::broker::five::request;
use crate::broker::grpc_client::{Client, message, path, resource};
use crate::broker::support::TestBroker;
use crate::support::lite_calls::Synchronization;
use crate::support::waiting::PATIENCE;

pub use crate::support::lite_calls::{Action, Start};

pub const PARENT: &str = "Sessions";
pub const GROUP: &str = "agents";
pub const OK: i32 = 20_000;
/// Time for which received messages are invisible.
pub const INVISIBLE: Duration = Duration::from_secs(60);
/// Settings of a broker that answers an empty receive at once, and looks for expired names all the time.
pub const QUICK: &str =
    "grpcClientConsumerMinLongPollingTimeoutMillis=0\nminLiteTTl=0\nliteTtlCheckInterval=100\n";

#[derive(Clone, PartialEq, prost::Message)]
struct Suspension {
    #[prost(message, optional, tag = "1")]
    group: Option<Resource>,
    #[prost(message, optional, tag = "2")]
    topic: Option<Resource>,
    #[prost(string, tag = "3")]
    handle: String,
    #[prost(message, optional, tag = "4")]
    time: Option<prost_types::Duration>,
    #[prost(bool, tag = "7")]
    suspend: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct Eviction {
    #[prost(string, tag = "1")]
    pub name: String,
}

/// A command of the server. Only an eviction has a field here.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Notice {
    #[prost(message, optional, tag = "9")]
    pub eviction: Option<Eviction>,
}

#[derive(Clone, Debug)]
pub struct Delivery {
    pub name: String,
    pub body: String,
    pub attempt: i32,
    pub offset: i64,
    pub handle: String,
}

/// Creates the parent with further attributes, such as `,+lite.topic.expiration=10`.
pub fn parent(queues: i32, more: &str) -> Request {
    request(
        RequestCode::UpdateAndCreateTopic,
        &format!(
            "topic={PARENT} defaultTopic=TBW102 readQueueNums={queues} writeQueueNums={queues} perm=6 \
             topicFilterType=SINGLE_TAG order=false attributes=+message.type=LITE{more}"
        ),
    )
}

/// Creates a lite group with further attributes.
pub fn group(name: &str, retries: i32, more: &[(&str, &str)]) -> Request {
    let mut attributes = json!({"+lite.bind.topic": PARENT});
    for (name, value) in more {
        attributes[format!("+{name}")] = json!(value);
    }
    let settings = json!({"groupName": name, "retryMaxTimes": retries, "attributes": attributes});
    request(RequestCode::UpdateAndCreateSubscriptionGroup, "").with_body(settings.to_string())
}

pub fn lite_message(name: &str, body: &str) -> Message {
    let mut message = Message { body: body.to_owned().into(), ..message(PARENT) };
    message.system_properties.as_mut().unwrap().lite_topic = Some(name.to_owned());
    message
}

fn code_of(status: Option<Status>) -> i32 {
    status.unwrap().code
}

pub struct LiteClient {
    pub client: Client,
    pub group: &'static str,
}

impl LiteClient {
    pub async fn connect(broker: &TestBroker, id: &'static str) -> Self {
        Self { client: Client::connect(broker, Some(id)).await, group: GROUP }
    }

    pub async fn try_send(&self, message: Message) -> i32 {
        let request = SendMessageRequest { messages: vec![message] };
        code_of(self.client.ask::<_, SendMessageResponse>("SendMessage", request).await.status)
    }

    /// Sends each body to the name that is its first letter.
    pub async fn send(&self, bodies: &str) {
        for body in bodies.split(' ') {
            assert_eq!(self.try_send(lite_message(&body[..1], body)).await, OK);
        }
    }

    pub async fn synchronize(&self, action: Action, names: &[&str], start: Option<Start>) -> i32 {
        let request = Synchronization::new(PARENT, self.group, action, names, start);
        code_of(self.client.ask::<_, StatusResponse>("SyncLiteSubscription", request).await.status)
    }

    pub async fn subscribe(&self, names: &[&str]) {
        assert_eq!(self.synchronize(Action::Add, names, None).await, OK);
    }

    /// Sends the settings of a consumer of this type. Returns the later commands, or the refusal.
    pub async fn introduce(&self, kind: i32) -> Result<Streaming<Notice>, String> {
        let subscriptions = vec![SubscriptionEntry { topic: resource(PARENT), expression: None }];
        let wanted =
            Subscription { group: resource(self.group), subscriptions, ..Subscription::default() };
        let settings = Settings {
            client_type: Some(kind),
            pub_sub: Some(Role::Subscription(wanted)),
            ..Settings::default()
        };
        let first = TelemetryCommand { status: None, command: Some(Command::Settings(settings)) };
        let request = self.client.request(stream::iter([first]).chain(stream::pending()));
        let codec = ProstCodec::<TelemetryCommand, Notice>::default();
        let mut notices = self
            .client
            .grpc()
            .streaming(request, path("Telemetry"), codec)
            .await
            .unwrap()
            .into_inner();
        notices.message().await.map_err(|refusal| refusal.message().to_owned())?;
        Ok(notices)
    }

    pub async fn receive_as(
        &self,
        max: i32,
        wait: Duration,
        attempt: Option<&str>,
    ) -> Vec<Delivery> {
        let request = ReceiveMessageRequest {
            group: resource(self.group),
            message_queue: Some(MessageQueue {
                topic: resource(PARENT),
                ..MessageQueue::default()
            }),
            batch_size: max,
            invisible_duration: INVISIBLE.try_into().ok(),
            long_polling_timeout: wait.try_into().ok(),
            attempt_id: attempt.map(str::to_owned),
            ..ReceiveMessageRequest::default()
        };
        let parts: Vec<ReceiveMessageResponse> =
            self.client.call("ReceiveMessage", request, None).await.unwrap();
        let delivery = |part: ReceiveMessageResponse| match part.content? {
            Received::Message(message) => {
                let system = message.system_properties.unwrap();
                Some(Delivery {
                    name: system.lite_topic.unwrap(),
                    body: String::from_utf8(message.body.to_vec()).unwrap(),
                    attempt: system.delivery_attempt.unwrap(),
                    offset: system.queue_offset.unwrap(),
                    handle: system.receipt_handle.unwrap(),
                })
            }
            Received::Status(status) => {
                assert!([OK, 40_401].contains(&status.code), "{status:?}");
                None
            }
            Received::DeliveryTimestamp(_) => None,
        };
        parts.into_iter().filter_map(delivery).collect()
    }

    /// Waits for messages.
    pub async fn receive(&self, max: i32) -> Vec<Delivery> {
        self.receive_as(max, PATIENCE, None).await
    }

    /// The messages that are deliverable now.
    pub async fn glance(&self) -> Vec<Delivery> {
        self.receive_as(32, Duration::ZERO, None).await
    }

    pub async fn try_acknowledge(&self, delivery: &Delivery) -> i32 {
        let entries = vec![AckMessageEntry {
            receipt_handle: delivery.handle.clone(),
            ..AckMessageEntry::default()
        }];
        let request =
            AckMessageRequest { group: resource(self.group), topic: resource(PARENT), entries };
        code_of(self.client.ask::<_, AckMessageResponse>("AckMessage", request).await.status)
    }

    pub async fn acknowledge(&self, deliveries: &[Delivery]) {
        for delivery in deliveries {
            assert_eq!(self.try_acknowledge(delivery).await, OK, "{delivery:?}");
        }
    }

    /// Receives and acknowledges so many messages. Returns their bodies, ordered by name.
    pub async fn take(&self, count: usize) -> String {
        let mut taken = Vec::new();
        while taken.len() < count {
            let received = self.receive(32).await;
            assert!(!received.is_empty(), "only {taken:?}");
            self.acknowledge(&received).await;
            taken.extend(received);
        }
        taken.sort_by_key(|delivery| delivery.name.clone());
        bodies(&taken)
    }

    /// Changes the invisible time. Returns the code, and gives `delivery` its new handle.
    pub async fn hide(&self, delivery: &mut Delivery, time: Duration, suspend: bool) -> i32 {
        let request = Suspension {
            group: resource(self.group),
            topic: resource(PARENT),
            handle: delivery.handle.clone(),
            time: time.try_into().ok(),
            suspend,
        };
        let answer: ChangeInvisibleDurationResponse =
            self.client.ask("ChangeInvisibleDuration", request).await;
        delivery.handle = answer.receipt_handle;
        code_of(answer.status)
    }
}

pub fn bodies(deliveries: &[Delivery]) -> String {
    Vec::from_iter(deliveries.iter().map(|delivery| &*delivery.body)).join(" ")
}

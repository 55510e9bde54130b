//! The calls of an application with a producer and two consumers. It repeats no call and no subscription.

use std::time::Duration;

use futures_util::{StreamExt, stream};
use rmq_protocol::grpc::calls::{
    AckMessageEntry, AckMessageRequest, AckMessageResponse, Command, EndTransactionRequest,
    HeartbeatRequest, ReceiveMessageRequest, ReceiveMessageResponse, Received, SendMessageRequest,
    SendMessageResponse, StatusResponse, TelemetryCommand, TransactionResolution,
};
use rmq_protocol::grpc::shared::{
    Broker, ClientType, Code, Message, MessageQueue, Publishing, Role, Settings, Subscription,
    SubscriptionEntry, SystemProperties,
};
use tokio::net::TcpStream;
use tonic::Streaming;
use tonic_prost::ProstCodec;

use super::cluster::{GROUP, LITE_GROUP, PARENT, TOPIC};
use crate::support::grpc_client::{Client, code, message, path, resource};
use crate::support::lite_calls::{Action, Start, Synchronization};

const LITE_SIMPLE_CONSUMER: i32 = 6;
const POLL: Duration = Duration::from_millis(50);
const INVISIBLE: Duration = Duration::from_secs(3);

#[derive(Clone, Copy)]
pub enum Part {
    Producer,
    Consumer,
    LiteConsumer,
}

#[derive(Debug)]
pub struct Delivery {
    pub body: String,
    pub broker: &'static str,
}

impl Part {
    pub async fn connect(self, port: u16) -> Option<Client> {
        let id = ["producer", "consumer", "lite-consumer"][self as usize];
        let stream = TcpStream::connect(("127.0.0.1", port)).await.ok()?;
        stream.set_nodelay(true).ok()?;
        Some(Client::over(stream, Some(id)).await)
    }

    fn topic(self) -> &'static str {
        if matches!(self, Self::LiteConsumer) { PARENT } else { TOPIC }
    }

    fn group(self) -> &'static str {
        if matches!(self, Self::LiteConsumer) { LITE_GROUP } else { GROUP }
    }

    /// Opens a telemetry stream. Its first command has the completed settings.
    pub async fn introduce(self, client: &Client) -> Option<Streaming<TelemetryCommand>> {
        let topic = resource(self.topic());
        let subscriptions = vec![SubscriptionEntry { topic: topic.clone(), expression: None }];
        let consuming = Role::Subscription(Subscription {
            group: resource(self.group()),
            subscriptions,
            ..Subscription::default()
        });
        let publishing =
            Role::Publishing(Publishing { topics: Vec::from_iter(topic), ..Publishing::default() });
        let (kind, role) = match self {
            Self::Producer => (ClientType::Producer.into(), publishing),
            Self::Consumer => (ClientType::SimpleConsumer.into(), consuming),
            Self::LiteConsumer => (LITE_SIMPLE_CONSUMER, consuming),
        };
        let settings =
            Settings { client_type: Some(kind), pub_sub: Some(role), ..Settings::default() };
        let first = TelemetryCommand { status: None, command: Some(Command::Settings(settings)) };
        let request = client.request(stream::iter([first]).chain(stream::pending()));
        let answer =
            client.grpc().streaming(request, path("Telemetry"), ProstCodec::default()).await;
        Some(answer.ok()?.into_inner())
    }

    /// Keeps a telemetry stream open, sends heartbeats, and commits the transactions that it is asked about.
    pub async fn stay_online(self, port: u16) {
        loop {
            self.serve_stream(port).await;
            tokio::time::sleep(POLL * 4).await;
        }
    }

    async fn serve_stream(self, port: u16) -> Option<()> {
        let client = self.connect(port).await?;
        let mut commands = self.introduce(&client).await?;
        let mut heartbeats = tokio::time::interval(Duration::from_secs(10));
        loop {
            let command = tokio::select! {
                command = commands.message() => command.ok()??.command,
                _ = heartbeats.tick() => {
                    let heartbeat = HeartbeatRequest::default();
                    client.call::<_, StatusResponse>("Heartbeat", heartbeat, None).await.ok()?;
                    continue;
                }
            };
            if let Some(Command::RecoverOrphanedTransaction(check)) = command {
                let commit = EndTransactionRequest {
                    topic: resource(TOPIC),
                    transaction_id: check.transaction_id,
                    resolution: TransactionResolution::Commit.into(),
                    ..EndTransactionRequest::default()
                };
                client
                    .call::<_, StatusResponse>("EndTransaction", commit, Some(INVISIBLE))
                    .await
                    .ok()?;
            }
        }
    }

    /// Receives once from `broker`, and acknowledges. A failed call gives no messages.
    pub async fn consume(self, port: u16, broker: &str) -> Vec<Delivery> {
        let client = self.connect(port).await.unwrap();
        let broker = Some(Broker { name: broker.to_owned(), ..Broker::default() });
        let request = ReceiveMessageRequest {
            group: resource(self.group()),
            message_queue: Some(MessageQueue {
                topic: resource(self.topic()),
                broker,
                ..MessageQueue::default()
            }),
            batch_size: 8,
            invisible_duration: INVISIBLE.try_into().ok(),
            long_polling_timeout: POLL.try_into().ok(),
            ..ReceiveMessageRequest::default()
        };
        let parts: Vec<ReceiveMessageResponse> =
            client.call("ReceiveMessage", request, None).await.unwrap();
        let mut deliveries = Vec::new();
        for part in parts {
            let Some(Received::Message(message)) = part.content else { continue };
            let receipt_handle = message.system_properties.unwrap().receipt_handle.unwrap();
            let broker = if receipt_handle.contains("broker-a") { "broker-a" } else { "broker-b" };
            deliveries
                .push(Delivery { body: String::from_utf8(message.body.to_vec()).unwrap(), broker });
            let entries = vec![AckMessageEntry { receipt_handle, ..AckMessageEntry::default() }];
            let request = AckMessageRequest {
                group: resource(self.group()),
                topic: resource(self.topic()),
                entries,
            };
            // After a refusal, the message comes again.
            let _: AckMessageResponse = client.ask("AckMessage", request).await;
        }
        deliveries
    }
}

/// A message for the parent if `change` names a lite topic, or else for the other topic.
pub fn message_with(body: &str, change: impl FnOnce(&mut SystemProperties)) -> Message {
    let mut system = SystemProperties {
        message_id: body.to_owned(),
        born_timestamp: Some(std::time::SystemTime::now().into()),
        ..SystemProperties::default()
    };
    change(&mut system);
    let topic = if system.lite_topic.is_some() { PARENT } else { TOPIC };
    Message { body: body.to_owned().into(), system_properties: Some(system), ..message(topic) }
}

pub async fn send(port: u16, messages: Vec<Message>) {
    let client = Part::Producer.connect(port).await.unwrap();
    let answer: SendMessageResponse =
        client.ask("SendMessage", SendMessageRequest { messages }).await;
    assert_eq!(code(answer.status.clone()), Code::Ok, "{answer:?}");
}

pub fn subscription(action: Action, names: &[&str], start: Option<Start>) -> Synchronization {
    Synchronization::new(PARENT, LITE_GROUP, action, names, start)
}

pub async fn synchronize(port: u16, request: Synchronization) {
    let client = Part::LiteConsumer.connect(port).await.unwrap();
    let answer: StatusResponse = client.ask("SyncLiteSubscription", request).await;
    assert_eq!(code(answer.status.clone()), Code::Ok, "{answer:?}");
}

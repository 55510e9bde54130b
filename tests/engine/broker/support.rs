//! Starts brokers in the test process, stores messages in them, and connects clients.

use std::path::Path;
use std::sync::Arc;

use rmq_broker::Broker;
use rmq_broker::config::keys::BrokerConfig;
use rmq_broker::config::saved::{Changer, SavedSettings, Written};
use rmq_broker::config::start_error::StartError;
use rmq_node::BrokerOptions;
use rmq_node::settings::broker_options::LoadedConfig;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::heartbeat::{ConsumerData, HeartbeatData, SubscriptionData};
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::message::received::ReceivedMessage;
use rmq_protocol::names::{ClientId, GroupName, QueueId, TopicName};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_protocol::request::signature::Credentials;
use rmq_remoting::client::Client;
use rmq_remoting::connection::{Connection, Router};
use rmq_store::{Appended, Disk, OsDisk, ReadLimits, ReadStatus};
use rmq_util::properties;

use crate::support::gated_disk::{Gate, GatedDisk};
use crate::support::node_process::ON_ANY_DISK;
use crate::support::ports::free_port;
use crate::support::stores::{Message, group};
use crate::support::waiting::{PATIENCE, until};
use rmq_broker::state::catalog::table_file::TableFolder;

pub const OPERATOR: Changer = Changer::Operator { is_master: true };

/// Parses lines of `key=value` into a configuration.
pub fn config(text: &str) -> BrokerConfig {
    let settings = properties::parse(text).into_iter().map(|line| (line.key, line.value)).collect();
    let options = BrokerOptions { settings, ..BrokerOptions::default() };
    let LoadedConfig { config, warnings, .. } = options.load().unwrap();
    assert_eq!(warnings, []);
    config
}

/// The folder with the tables of a broker that has `config`.
pub fn tables_of(config: &BrokerConfig) -> TableFolder {
    TableFolder::new(Arc::new(OsDisk), config)
}

/// Returns why a broker with `config` does not start.
pub async fn start_error(config: BrokerConfig) -> StartError {
    let started =
        Broker::start(Arc::new(OsDisk), config, SavedSettings::default(), None, None).await;
    started.err().expect("the broker has started")
}

/// A running broker and the address of its client port.
pub struct TestBroker {
    pub broker: Arc<Broker>,
    pub address: String,
}

impl TestBroker {
    /// Starts a broker on free ports with its store in `root` and the given additional properties.
    pub async fn start(root: &Path, properties: &str) -> Self {
        Self::start_with_file(root, properties, None).await
    }

    /// Like [`start`](Self::start), and also returns the gate that controls the clocks of the broker.
    pub async fn start_gated(root: &Path, properties: &str) -> (Self, Arc<Gate>) {
        let gate = Arc::default();
        (Self::start_with(&GatedDisk::behind(&gate), root, properties, None).await, gate)
    }

    /// Like [`start`](Self::start); changes of the configuration are saved in `file`.
    pub async fn start_with_file(root: &Path, properties: &str, file: Option<&Path>) -> Self {
        Self::start_on(free_port(), root, properties, file).await.unwrap()
    }

    /// Like [`start_with_file`](Self::start_with_file), with the store on `disk`.
    pub async fn start_with(
        disk: &Arc<dyn Disk>,
        root: &Path,
        properties: &str,
        file: Option<&Path>,
    ) -> Self {
        Self::try_start(disk.clone(), free_port(), root, properties, file).await.unwrap()
    }

    /// Starts a broker on `port` and the ports next to it.
    pub async fn start_on(
        port: u16,
        root: &Path,
        properties: &str,
        file: Option<&Path>,
    ) -> Result<Self, StartError> {
        let properties = format!("{}\n{properties}", ON_ANY_DISK.join("\n"));
        Self::try_start(Arc::new(OsDisk), port, root, &properties, file).await
    }

    /// Starts a broker on `port` with its store on `disk`.
    pub async fn try_start(
        disk: Arc<dyn Disk>,
        port: u16,
        root: &Path,
        properties: &str,
        file: Option<&Path>,
    ) -> Result<Self, StartError> {
        // On a busy machine, a test can leave a connection unused for minutes.
        let text = format!(
            "brokerName=broker-a\nbrokerIP1=127.0.0.1\nbrokerIP2=127.0.0.1\nbindAddress=127.0.0.1\n\
             listenPort={port}\nstorePathRootDir={}\nmappedFileSizeCommitLog=1048576\n\
             mappedFileSizeConsumeQueue=6000\nmaxHashSlotNum=500\nmaxIndexNum=2000\n\
             serverChannelMaxIdleTimeSeconds=3600\n{properties}",
            root.display()
        );
        let written = Written { file: file.map(Path::to_owned), ..Written::default() };
        let broker =
            Broker::start(disk, config(&text), SavedSettings::none(written), None, None).await?;
        Ok(Self { broker, address: format!("127.0.0.1:{port}") })
    }

    /// Restarts the broker on the same ports.
    pub async fn restart(self, root: &Path, properties: &str) -> Self {
        let port = self.broker.config().listen_port;
        self.broker.stop().await;
        drop(self);
        let port = u16::try_from(port).unwrap();
        Self::start_on(port, root, properties, None).await.unwrap()
    }

    /// Returns the address of the replication port.
    pub fn replication_address(&self) -> String {
        self.broker.config().ha_address()
    }

    /// Stores a message and waits until it can be read.
    pub fn store(&self, topic: &str, queue: i32, body: &[u8], properties: &str) -> Appended {
        let store = &self.broker.store();
        let config = self.broker.config().store_config();
        let message =
            Message { properties: properties.to_owned(), ..Message::new(topic, queue, body) };
        let (mut group, results) = group(store, &config, &[message]);
        group.entries[0].waits_for_flush = false;
        assert!(store.submit(group).is_ok());
        let appended = results.recv_timeout(PATIENCE).unwrap().remove(0);
        self.dispatched();
        appended
    }

    /// Waits until all stored messages can be read.
    pub fn dispatched(&self) {
        until("dispatch has caught up", || self.broker.store().dispatch_behind_bytes() == 0);
    }

    /// Returns all messages of a queue.
    pub fn stored(&self, topic: &str, queue: i32) -> Vec<ReceivedMessage> {
        self.dispatched();
        let store = &self.broker.store();
        let queue = QueueId(queue);
        let mut messages = Vec::new();
        let mut at = store.min_offset(topic, queue);
        while at < store.max_offset(topic, queue) {
            let read = store.read(topic, queue, at, &ReadLimits::default(), &|_| true);
            // Cleaning may delete a file meanwhile.
            let is_deleted =
                matches!(read.status, ReadStatus::MessageWasRemoving | ReadStatus::OffsetTooSmall);
            assert!(read.status == ReadStatus::Found || is_deleted, "{:?}", read.status);
            messages.extend(read.records.iter().map(|r| ReceivedMessage::decode(r).unwrap()));
            at = read.next_offset;
        }
        messages
    }
}

/// Passes requests from the broker to the test.
struct Inbox(tokio::sync::mpsc::UnboundedSender<Frame>);

impl Router for Inbox {
    fn handle(&self, _: &Arc<Connection>, frames: &mut Vec<Frame>) {
        for frame in frames.drain(..) {
            let _ = self.0.send(frame);
        }
    }
}

/// A client of the library with one connection to one broker.
pub struct TestClient {
    client: Arc<Client>,
    address: String,
    pushed: tokio::sync::mpsc::UnboundedReceiver<Frame>,
}

impl TestClient {
    pub fn new(address: &str) -> Self {
        Self::signing(address, None)
    }

    /// Creates a client that signs its requests.
    pub fn signing(address: &str, credentials: Option<Credentials>) -> Self {
        let (sender, pushed) = tokio::sync::mpsc::unbounded_channel();
        let client = Client::signing(Arc::new(Inbox(sender)), credentials);
        Self { client, address: address.to_owned(), pushed }
    }

    pub async fn call(&self, request: Request) -> Frame {
        self.client.call(&self.address, &request, PATIENCE).await.unwrap()
    }

    pub async fn heartbeat(&self, data: &HeartbeatData) {
        let request = Request::of(RequestCode::HeartBeat).with_body(data.encode());
        let reply = self.call(request).await;
        assert_eq!((reply.response_code(), reply.remark), (ResponseCode::Success, None));
    }

    /// Returns the next request that the broker sends to this client.
    pub async fn pushed(&mut self) -> Frame {
        tokio::time::timeout(PATIENCE, self.pushed.recv()).await.unwrap().unwrap()
    }

    /// Returns whether the broker has sent no request. It waits for the response to another request
    /// first, because the connection keeps the order.
    pub async fn heard_nothing(&mut self) -> bool {
        self.call(Request::of(RequestCode::GetSystemTopicListFromBroker)).await;
        self.pushed.is_empty()
    }

    pub async fn disconnect(&self) {
        self.client.disconnect(&self.address).await;
    }

    pub async fn local_address(&self) -> String {
        let connection = self.client.connection(&self.address, PATIENCE).await.unwrap();
        connection.local().to_string()
    }
}

/// Builds a heartbeat of `client` as a member of `group` with subscriptions to `topics`, all with
/// version 1.
pub fn consumer(client: &str, group: &str, topics: &[&str]) -> HeartbeatData {
    let subscription = |topic: &&str| SubscriptionData {
        topic: TopicName::from(*topic),
        sub_string: "*".to_owned(),
        sub_version: 1,
        ..SubscriptionData::default()
    };
    HeartbeatData {
        client_id: ClientId::from(client),
        consumer_data_set: vec![ConsumerData {
            group_name: GroupName::from(group),
            subscription_data_set: topics.iter().map(subscription).collect(),
            ..ConsumerData::default()
        }],
        producer_data_set: Vec::new(),
    }
}

//! Starts a name server for a test, and connects clients that exchange whole frames with it.

use std::path::PathBuf;

use rmq_namesrv::config::keys::NamesrvConfig;
use rmq_namesrv::{NameServer, Running};
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::data_version::DataVersion;
use rmq_protocol::bodies::register_broker::RegisterBrokerBody;
use rmq_protocol::bodies::route::TopicRouteData;
use rmq_protocol::bodies::topic_config::{TopicConfig, TopicConfigTable};
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::headers::register::RegisterBrokerHeader;
use rmq_protocol::headers::route::GetRouteInfoHeader;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_util::clock::TimestampMs;
use tokio::net::TcpSocket;

use crate::support::async_connection::AsyncPeer;

/// A name server with its own files.
pub struct TestServer {
    pub running: Running,
    pub directory: tempfile::TempDir,
}

impl TestServer {
    pub async fn start() -> Self {
        Self::start_with(|_| {}).await
    }

    pub async fn start_with(change: impl FnOnce(&mut NamesrvConfig)) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let mut config = NamesrvConfig {
            listen_port: 0,
            bind_address: "127.0.0.1".to_owned(),
            kv_config_path: directory.path().join("kvConfig.json"),
            config_store_path: directory.path().join("namesrv.properties"),
            ..NamesrvConfig::default()
        };
        change(&mut config);
        Self { running: NameServer::start(config).unwrap(), directory }
    }

    pub fn kv_file(&self) -> PathBuf {
        self.directory.path().join("kvConfig.json")
    }

    pub async fn peer(&self) -> AsyncPeer {
        self.peer_from([127, 0, 0, 1]).await
    }

    /// Connects from the given address of the loopback network.
    pub async fn peer_from(&self, address: [u8; 4]) -> AsyncPeer {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind((address, 0).into()).unwrap();
        let stream = socket.connect(self.running.local_addr()).await.unwrap();
        AsyncPeer::over(stream)
    }
}

/// The requests that the tests of the name server need most.
impl AsyncPeer {
    /// Registers a broker and expects success.
    pub async fn register(
        &mut self,
        who: &RegisterBrokerHeader,
        body: &RegisterBrokerBody,
    ) -> Frame {
        let request =
            Request::with_header(RequestCode::RegisterBroker, who).with_body(body.encode());
        let answer = self.call(&request).await;
        assert_eq!(answer.response_code(), ResponseCode::Success, "{:?}", answer.remark);
        answer
    }

    pub async fn route(&mut self, topic: &str) -> Option<TopicRouteData> {
        let header =
            GetRouteInfoHeader { topic: topic.into(), accept_standard_json_only: Some(true) };
        let answer =
            self.call(&Request::with_header(RequestCode::GetRouteInfoByTopic, &header)).await;
        match answer.response_code() {
            ResponseCode::Success => Some(TopicRouteData::decode(answer.body()).unwrap()),
            ResponseCode::TopicNotExist => None,
            code => panic!("code {code}: {:?}", answer.remark),
        }
    }
}

/// Builds the registration header of the master `name` at `address`.
pub fn master(name: &str, address: &str) -> RegisterBrokerHeader {
    RegisterBrokerHeader {
        broker_name: name.into(),
        broker_addr: address.to_owned(),
        cluster_name: "DefaultCluster".into(),
        ha_server_addr: format!("{address}1"),
        broker_id: 0,
        ..RegisterBrokerHeader::default()
    }
}

/// Builds a registration body with `topics` and data version `counter`.
pub fn table(counter: i64, topics: impl IntoIterator<Item = TopicConfig>) -> RegisterBrokerBody {
    let topics = topics.into_iter().map(|topic| (topic.topic_name.clone(), topic));
    RegisterBrokerBody {
        filter_server_list: Vec::new(),
        topic_config_serialize_wrapper: TopicConfigTable {
            data_version: DataVersion { counter, timestamp: TimestampMs(1_700_000_000_000) },
            topic_config_table: topics.collect(),
        },
    }
}

/// Builds a topic with `queues` readable and writable queues.
pub fn topic(name: &str, queues: i32) -> TopicConfig {
    TopicConfig::new(name, queues)
}

//! Simulated servers that answer from a script and record the requests.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rmq_client::produce::producer::ProducerConfig;
use rmq_client::session::config::{ClientConfig, NamesrvAddrs};
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::lists::ConsumerList;
use rmq_protocol::bodies::route::{BrokerData, QueueData, TopicRouteData};
use rmq_protocol::frame::{Frame, Request, Response};
use rmq_protocol::headers::messages::pull::PullMessageResponseHeader;
use rmq_protocol::headers::messages::send::SendMessageResponseHeader;
use rmq_protocol::headers::offsets::OffsetResponseHeader;
use rmq_protocol::message::record::{Record, body_crc};
use rmq_protocol::names::{PhysicalOffset, QueueId, QueueOffset, TopicName};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::{Connection, Router};
use rmq_remoting::server::Server;
use rmq_util::clock::TimestampMs;
use tokio::net::TcpSocket;

use crate::support::waiting::PATIENCE;
use crate::support::waiting::in_task::eventually;

/// Returns the response to a request, or `None` for no response.
type Script = Box<dyn Fn(&Frame) -> Option<Response> + Send + Sync>;

/// State that the server shares with its test.
struct Inner {
    script: Script,
    seen: Mutex<Vec<Frame>>,
    connections: Mutex<Vec<Arc<Connection>>>,
}

impl Router for Inner {
    fn handle(&self, connection: &Arc<Connection>, frames: &mut Vec<Frame>) {
        let mut connections = self.connections.lock();
        if !connections.iter().any(|known| known.id() == connection.id()) {
            connections.push(connection.clone());
        }
        for request in frames.drain(..) {
            self.seen.lock().push(request.clone());
            if let Some(reply) = (self.script)(&request) {
                connection.reply(&request, &reply);
            }
        }
    }
}

/// An address that refuses connections. The port stays taken, so that no other test gets it.
pub(crate) struct ClosedPort(TcpSocket);

impl ClosedPort {
    pub(crate) fn new() -> Self {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(SocketAddr::from(([127, 0, 0, 1], 0))).unwrap();
        Self(socket)
    }

    pub(crate) fn address(&self) -> String {
        self.0.local_addr().unwrap().to_string()
    }
}

/// A simulated server.
pub(crate) struct Fake {
    inner: Arc<Inner>,
    server: Server,
}

impl Fake {
    /// Starts a server on a free local port.
    pub(crate) async fn start(
        script: impl Fn(&Frame) -> Option<Response> + Send + Sync + 'static,
    ) -> Self {
        let inner = Arc::new(Inner {
            script: Box::new(script),
            seen: Mutex::default(),
            connections: Mutex::default(),
        });
        let any = SocketAddr::from(([127, 0, 0, 1], 0));
        let server = Server::bind(any, inner.clone(), Duration::from_secs(120)).await.unwrap();
        Self { inner, server }
    }

    /// The address on which the server listens.
    pub(crate) fn address(&self) -> String {
        self.server.local_addr().to_string()
    }

    /// Returns all requests with `code` so far.
    pub(crate) fn seen(&self, code: RequestCode) -> Vec<Frame> {
        let seen = self.inner.seen.lock();
        seen.iter().filter(|frame| frame.request_code() == code).cloned().collect()
    }

    /// Returns all requests so far.
    pub(crate) fn all_seen(&self) -> Vec<Frame> {
        self.inner.seen.lock().clone()
    }

    /// Waits until `count` requests with `code` have arrived, and returns them.
    pub(crate) async fn until_seen(&self, code: RequestCode, count: usize) -> Vec<Frame> {
        eventually(&format!("{count} requests {}", code.name()), || {
            Some(self.seen(code)).filter(|seen| seen.len() >= count)
        })
        .await
    }

    /// Returns the connections that clients have made.
    pub(crate) fn connections(&self) -> Vec<Arc<Connection>> {
        self.inner.connections.lock().clone()
    }

    /// Sends `request` to every client, like a broker.
    pub(crate) fn push(&self, request: &Request) {
        for connection in self.connections() {
            connection.send_oneway(request);
        }
    }
}

/// Returns the settings of a client with name servers at `addresses`.
pub(crate) fn config(addresses: &[String]) -> ClientConfig {
    ClientConfig::new(NamesrvAddrs::parse(&addresses.join(";")).unwrap())
}

/// Builds the settings of the producer group P, which waits long enough for a busy machine.
pub(crate) fn producer_config(addresses: &[String]) -> ProducerConfig {
    let mut client = config(addresses);
    client.call_timeout = PATIENCE;
    ProducerConfig { send_timeout: PATIENCE, ..ProducerConfig::new(client, "P") }
}

/// Builds the route of a topic with `queues` queues on each of `brokers` (name, address).
pub(crate) fn route(brokers: &[(&str, String)], queues: i32) -> TopicRouteData {
    let broker_datas = brokers.iter().map(|(name, address)| BrokerData {
        broker_addrs: [(0, address.clone())].into(),
        broker_name: (*name).into(),
        cluster: "C".into(),
        ..BrokerData::default()
    });
    let queue_datas = brokers.iter().map(|(name, _)| QueueData {
        broker_name: (*name).into(),
        perm: 6,
        read_queue_nums: queues,
        topic_sys_flag: 0,
        write_queue_nums: queues,
    });
    TopicRouteData {
        broker_datas: broker_datas.collect(),
        queue_datas: queue_datas.collect(),
        ..TopicRouteData::default()
    }
}

/// Starts a name server that only knows `routes`.
pub(crate) async fn name_server(routes: Vec<(&'static str, TopicRouteData)>) -> Fake {
    Fake::start(move |request| {
        assert_eq!(request.request_code(), RequestCode::GetRouteInfoByTopic);
        let topic = request.fields().get("topic").unwrap().unwrap().into_owned();
        Some(match routes.iter().find(|(name, _)| *name == topic) {
            Some((_, route)) => Response::with_body(route.encode()),
            None => Response::refuse(
                ResponseCode::TopicNotExist,
                format!("No topic route info in name server for the topic: {topic}"),
            ),
        })
    })
    .await
}

/// The response to a send of a stored message.
pub(crate) fn stored() -> Response {
    Response::with_header(&SendMessageResponseHeader {
        msg_id: "7F000001000051AF0000000000000409".to_owned(),
        queue_id: QueueId(1),
        queue_offset: QueueOffset(42),
        ..SendMessageResponseHeader::default()
    })
}

/// Builds the record of a stored message with `offset` in its queue.
pub(crate) fn record(topic: &str, offset: i64, body: &str, properties: &str) -> Vec<u8> {
    flagged_record(topic, offset, body, properties, 0)
}

pub(crate) fn flagged_record(
    topic: &str,
    offset: i64,
    body: &str,
    properties: &str,
    sys_flag: i32,
) -> Vec<u8> {
    let host = SocketAddr::from(([127, 0, 0, 1], 10911));
    let record = Record {
        body_crc: body_crc(body.as_bytes()),
        queue_id: QueueId(0),
        flag: 0,
        queue_offset: QueueOffset(offset),
        physical_offset: PhysicalOffset(1000 + offset),
        sys_flag,
        born_timestamp: TimestampMs(1),
        born_host: host,
        store_timestamp: TimestampMs(2),
        store_host: host,
        reconsume_times: 0,
        prepared_transaction_offset: PhysicalOffset(0),
        body: body.as_bytes(),
        topic,
        properties,
    };
    let mut bytes = Vec::new();
    record.encode(&mut bytes).unwrap();
    bytes
}

/// Builds the response to a pull.
pub(crate) fn pulled(code: ResponseCode, next: i64, records: Vec<u8>) -> Response {
    let header = PullMessageResponseHeader {
        suggest_which_broker_id: 0,
        next_begin_offset: QueueOffset(next),
        min_offset: QueueOffset(0),
        max_offset: QueueOffset(100),
    };
    Response { code, ..Response::with_header(&header) }.with_bytes(records)
}

/// Starts a broker whose group has one member, the sender of the last heartbeat. `pull` answers
/// pulls from `topic`. `other` may answer any request; the rest succeeds.
pub(crate) async fn broker(
    topic: &'static str,
    pull: impl Fn(i64) -> Option<Response> + Send + Sync + 'static,
    other: impl Fn(&Frame) -> Option<Response> + Send + Sync + 'static,
) -> Fake {
    let member = Mutex::new(String::new());
    Fake::start(move |request| {
        if let Some(reply) = other(request) {
            return Some(reply);
        }
        match request.request_code() {
            RequestCode::HeartBeat => {
                let body: serde_json::Value = serde_json::from_slice(request.body()).unwrap();
                *member.lock() = body["clientID"].as_str().unwrap().to_owned();
                Some(Response::success())
            }
            RequestCode::GetConsumerListByGroup => {
                let list = ConsumerList { consumer_id_list: vec![member.lock().as_str().into()] };
                Some(Response::with_body(list.encode()))
            }
            RequestCode::QueryConsumerOffset => {
                Some(Response::with_header(&OffsetResponseHeader { offset: Some(QueueOffset(0)) }))
            }
            RequestCode::PullMessage => {
                let asked = request.fields().get("topic").unwrap().unwrap();
                let offset = request.fields().get("queueOffset").unwrap().unwrap();
                if *asked == *TopicName::from(topic) { pull(offset.parse().unwrap()) } else { None }
            }
            _ => Some(Response::success()),
        }
    })
    .await
}

/// Returns a header field of a request, or an empty string when it is absent.
pub(crate) fn field(request: &Frame, name: &str) -> String {
    request.fields().get(name).unwrap().unwrap_or_default().into_owned()
}

/// Adds a body to a reply.
pub(crate) trait WithBytes {
    /// Returns this reply with `bytes` as its body.
    fn with_bytes(self, bytes: Vec<u8>) -> Self;
}

impl WithBytes for Response {
    fn with_bytes(mut self, bytes: Vec<u8>) -> Self {
        self.body = bytes.into();
        self
    }
}

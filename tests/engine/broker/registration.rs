//! Registration of a broker with its name servers.

use std::sync::Arc;
use std::time::Duration;

use rmq_namesrv::config::keys::NamesrvConfig;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::register_broker::RegisterBrokerBody;
use rmq_protocol::bodies::topic_config::{PERM_READ, PERM_WRITE, TopicConfig};
use rmq_protocol::frame::{Frame, Request, Response};
use rmq_protocol::headers::register::{
    BrokerIdentityHeader, QueryDataVersionResponseHeader, RegisterBrokerHeader,
};
use rmq_protocol::headers::topics::UpdateTopicHeader;
use rmq_protocol::message::record::body_crc;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::{Connection, Router};
use rmq_remoting::server::Server;
use rmq_util::properties;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use crate::broker::support::{OPERATOR, TestBroker, TestClient, start_error};
use crate::support::waiting::PATIENCE;
use crate::support::waiting::Wait;
use crate::support::waiting::in_task::until;

/// Accepts every registration and passes it to the test.
struct Registrar {
    seen: UnboundedSender<Frame>,
    body: &'static str,
}

impl Router for Registrar {
    fn handle(&self, connection: &Arc<Connection>, frames: &mut Vec<Frame>) {
        for frame in frames.drain(..) {
            let reply = match frame.request_code() {
                RequestCode::QueryDataVersion => {
                    Response::with_header(&QueryDataVersionResponseHeader { changed: false })
                }
                RequestCode::GetRouteInfoByTopic => {
                    connection.reply(&frame, &Response::not_supported(frame.code));
                    continue;
                }
                _ => Response::with_body(self.body),
            };
            connection.reply(&frame, &reply);
            let _ = self.seen.send(frame);
        }
    }
}

pub struct NameServer {
    server: Server,
    seen: UnboundedReceiver<Frame>,
}

impl NameServer {
    pub async fn start(address: &str, body: &'static str) -> Self {
        let (seen, receiver) = unbounded_channel();
        let router = Arc::new(Registrar { seen, body });
        let idle = Duration::from_secs(120);
        let server = Server::bind(address.parse().unwrap(), router, idle).await.unwrap();
        Self { server, seen: receiver }
    }

    pub fn address(&self) -> String {
        self.server.local_addr().to_string()
    }

    pub async fn next(&mut self) -> Frame {
        tokio::time::timeout(PATIENCE, self.seen.recv()).await.unwrap().unwrap()
    }
}

pub fn registration(frame: &Frame) -> (RegisterBrokerHeader, RegisterBrokerBody) {
    assert_eq!(frame.request_code(), RequestCode::RegisterBroker);
    let header: RegisterBrokerHeader = frame.header().unwrap();
    assert_eq!(header.body_crc32, body_crc(frame.body()));
    let body = if header.compressed {
        RegisterBrokerBody::decode_compressed(frame.body()).unwrap()
    } else {
        RegisterBrokerBody::decode(frame.body()).unwrap()
    };
    (header, body)
}

#[tokio::test(flavor = "multi_thread")]
async fn every_name_server_knows_the_broker_from_start_to_stop() {
    let root = tempfile::tempdir().unwrap();
    let mut one = NameServer::start("127.0.0.1:0", "").await;
    let mut two = NameServer::start("127.0.0.1:0", "").await;
    // A name that does not resolve and a server that is down do not delay the others.
    let servers = format!(
        "namesrvAddr=no.such.host.invalid:1;{},127.0.0.1:9;{}\n",
        one.address(),
        two.address()
    );
    let broker = TestBroker::start(root.path(), &servers).await;
    for server in [&mut one, &mut two] {
        let (header, body) = registration(&server.next().await);
        assert_eq!(header.broker_addr, broker.address);
        assert_eq!(header.broker_name.as_str(), "broker-a");
        assert_eq!(header.cluster_name.as_str(), "DefaultCluster");
        assert_eq!(header.broker_id, 0);
        assert!(!header.compressed);
        let ha_port = broker.broker.config().listen_port + 1;
        assert!(header.ha_server_addr.ends_with(&format!(":{ha_port}")));
        let table = body.topic_config_serialize_wrapper;
        assert_eq!(table.data_version, broker.broker.topics().version());
        assert_eq!(table.topic_config_table.len(), 8);
    }
    // A topic that the broker needs for itself is registered at once, together with all others.
    broker.broker.topics().create_if_absent("needed", 4, 6, 0).unwrap();
    for server in [&mut one, &mut two] {
        let (_, body) = registration(&server.next().await);
        assert!(body.topic_config_serialize_wrapper.topic_config_table.contains_key("needed"));
    }
    // A topic that an operator creates is registered on its own, before the response.
    let header = UpdateTopicHeader {
        topic: "made".into(),
        default_topic: "TBW102".into(),
        read_queue_nums: 2,
        write_queue_nums: 1,
        perm: 4,
        topic_filter_type: Some("SINGLE_TAG".to_owned()),
        ..UpdateTopicHeader::default()
    };
    let peer = TestClient::new(&broker.address);
    let reply = peer.call(Request::with_header(RequestCode::UpdateAndCreateTopic, &header)).await;
    assert_eq!(reply.response_code(), ResponseCode::Success);
    for server in [&mut one, &mut two] {
        let table = registration(&server.seen.try_recv().unwrap()).1.topic_config_serialize_wrapper;
        let made = &table.topic_config_table["made"];
        assert_eq!((made.read_queue_nums, made.write_queue_nums, made.perm), (2, 1, 4));
        assert_eq!(table.topic_config_table.len(), 1);
    }
    until("being known", || broker.broker.registration().status()[&two.address()]).await;
    broker.broker.stop().await;
    for server in [&mut one, &mut two] {
        let last = server.next().await;
        assert_eq!(last.request_code(), RequestCode::UnregisterBroker);
        let identity: BrokerIdentityHeader = last.header().unwrap();
        assert_eq!(identity.broker_addr, broker.address);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn new_addresses_for_clients_are_registered_at_once() {
    let root = tempfile::tempdir().unwrap();
    let mut server = NameServer::start("127.0.0.1:0", "").await;
    let settings = format!("namesrvAddr={}\n", server.address());
    let broker = TestBroker::start(root.path(), &settings).await;
    assert_eq!(registration(&server.next().await).0.advertise, None);
    let rules = "10.0.0.0/8=10.0.0.5:1;localhost:2";
    let change =
        Request::of(RequestCode::UpdateBrokerConfig).with_body(format!("advertise={rules}"));
    assert_eq!(
        TestClient::new(&broker.address).call(change).await.response_code(),
        ResponseCode::Success
    );
    let (header, _) = registration(&server.next().await);
    assert_eq!(header.advertise.as_deref(), Some(rules));
    assert_eq!(header.broker_addr, "localhost:2", "the address for all others");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_server_that_comes_later_or_again_is_told() {
    let root = tempfile::tempdir().unwrap();
    let server = NameServer::start("127.0.0.1:0", "").await;
    let address = server.address();
    server.server.stop().await;
    let broker = TestBroker::start(root.path(), &format!("namesrvAddr={address}\n")).await;
    for _ in 0..2 {
        let mut server = NameServer::start(&address, "").await;
        registration(&server.next().await);
        // The broker notices the closed connection; it does not wait for the periodic registration
        // every 30 s.
        server.server.stop().await;
    }
    broker.broker.stop().await;
}

/// Leaves the answers to the test.
struct Slow(UnboundedSender<(Arc<Connection>, Frame)>);

impl Router for Slow {
    fn handle(&self, connection: &Arc<Connection>, frames: &mut Vec<Frame>) {
        for frame in frames.drain(..) {
            let _ = self.0.send((connection.clone(), frame));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_is_created_during_the_first_registration_is_registered_too() {
    let root = tempfile::tempdir().unwrap();
    let (asked, mut requests) = unbounded_channel();
    let idle = Duration::from_secs(120);
    let server =
        Server::bind("127.0.0.1:0".parse().unwrap(), Arc::new(Slow(asked)), idle).await.unwrap();
    let properties =
        format!("namesrvAddr={}\nregisterNameServerPeriod=60000\n", server.local_addr());
    let broker = TestBroker::start(root.path(), &properties).await;
    let (connection, first) = requests.recv().await.unwrap();
    let late = broker.broker.clone();
    tokio::task::spawn_blocking(move || late.announcer().create("late", 4, 0)).await.unwrap();
    connection.reply(&first, &Response::success());
    let (connection, second) =
        tokio::time::timeout(PATIENCE, requests.recv()).await.unwrap().unwrap();
    let topics = registration(&second).1.topic_config_serialize_wrapper.topic_config_table;
    assert!(topics.contains_key("late"));
    connection.reply(&second, &Response::success());
    drop(requests);
    broker.broker.stop().await;
    server.stop().await;
}

/// A name server ignores the topics of a registration whose version it has seen last.
#[tokio::test(flavor = "multi_thread")]
async fn a_name_server_that_misses_a_new_topic_gets_all_topics_under_another_version() {
    let root = tempfile::tempdir().unwrap();
    let (asked, mut requests) = unbounded_channel();
    let idle = Duration::from_secs(120);
    let server =
        Server::bind("127.0.0.1:0".parse().unwrap(), Arc::new(Slow(asked)), idle).await.unwrap();
    let properties = format!("namesrvAddr={}\n", server.local_addr());
    let broker = TestBroker::start(root.path(), &properties).await;
    let mut answer_next = async |reply: Response| {
        let request = tokio::time::timeout(PATIENCE, requests.recv()).await;
        let (connection, frame) = request.unwrap().unwrap();
        connection.reply(&frame, &reply);
        registration(&frame).1.topic_config_serialize_wrapper
    };
    let is_registered = || broker.broker.registration().status().values().all(|knows| *knows);
    answer_next(Response::success()).await;
    until("the first registration", is_registered).await;

    let owner = broker.broker.clone();
    tokio::task::spawn_blocking(move || owner.announcer().create("new", 4, 0));
    let part = answer_next(Response::not_supported(0)).await;
    assert_eq!(part.topic_config_table.len(), 1);
    assert_ne!(part.data_version, broker.broker.topics().version());

    until("the refusal", || !is_registered()).await;
    let whole = answer_next(Response::success()).await;
    assert!(whole.topic_config_table.contains_key("new"));
    assert_eq!(whole.data_version, broker.broker.topics().version());
    server.stop().await;
    broker.broker.stop().await;
}

/// A name server that sees another version gives the topics their write permission back.
#[tokio::test(flavor = "multi_thread")]
async fn a_periodic_registration_has_a_new_version_only_if_the_name_server_lacks_a_topic() {
    async fn keeps_version(has_gap: bool) -> bool {
        let root = tempfile::tempdir().unwrap();
        let mut server = NameServer::start("127.0.0.1:0", "").await;
        let settings =
            format!("namesrvAddr={}\nregisterNameServerPeriod=10000\n", server.address());
        let broker = TestBroker::start(root.path(), &settings).await;
        let is_registered = || broker.broker.registration().status().values().any(|knows| *knows);
        until("the first registration", is_registered).await;
        if has_gap {
            broker.broker.topics().create_all(vec![TopicConfig::new("unannounced", 4)]);
        }
        let header = UpdateTopicHeader {
            topic: "made".into(),
            read_queue_nums: 1,
            write_queue_nums: 1,
            perm: 6,
            topic_filter_type: Some("SINGLE_TAG".to_owned()),
            ..UpdateTopicHeader::default()
        };
        let create = Request::with_header(RequestCode::UpdateAndCreateTopic, &header);
        assert_eq!(
            TestClient::new(&broker.address).call(create).await.response_code(),
            ResponseCode::Success
        );

        let mut next = async || registration(&server.next().await).1.topic_config_serialize_wrapper;
        let mut part = next().await;
        while part.topic_config_table.len() > 1 {
            part = next().await;
        }
        let whole = next().await;
        assert_eq!(whole.topic_config_table.len(), 9 + usize::from(has_gap));
        broker.broker.stop().await;
        whole.data_version == part.data_version
    }
    assert_eq!(tokio::join!(keeps_version(false), keeps_version(true)), (true, false));
}

#[tokio::test(flavor = "multi_thread")]
async fn many_topics_are_registered_again_only_on_a_new_connection() {
    let root = tempfile::tempdir().unwrap();
    let mut server = NameServer::start("127.0.0.1:0", "").await;
    let address = server.address();
    let settings = format!("namesrvAddr={address}\nregisterNameServerPeriod=10000\n");
    let broker = TestBroker::start(root.path(), &settings).await;
    let topics = &broker.broker.topics();
    topics
        .create_all((0..1000).map(|number| TopicConfig::new(&*format!("T{number}"), 4)).collect());
    broker.broker.registration().wake();
    while server.next().await.request_code() != RequestCode::QueryDataVersion {}
    let table = registration(&server.next().await).1.topic_config_serialize_wrapper;
    assert_eq!((table.data_version, table.topic_config_table.len()), (topics.version(), 0));

    server.server.stop().await;
    let mut server = NameServer::start(&address, "").await;
    let table = registration(&server.next().await).1.topic_config_serialize_wrapper;
    assert!(table.topic_config_table.contains_key("T999"));
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_answer_decides_which_topics_are_ordered() {
    let root = tempfile::tempdir().unwrap();
    let mut server =
        NameServer::start("127.0.0.1:0", r#"{"table":{"ordered":"broker-a:4"}}"#).await;
    let broker =
        TestBroker::start(root.path(), &format!("namesrvAddr={}\n", server.address())).await;
    registration(&server.next().await);
    let topics = &broker.broker.topics();
    topics.create_if_absent("ordered", 4, 6, 0).unwrap();
    until("being ordered", || topics.get("ordered").unwrap().order).await;
    assert!(!topics.get("TBW102").unwrap().order);
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restricted_broker_shows_all_topics_restricted() {
    let root = tempfile::tempdir().unwrap();
    let mut server = NameServer::start("127.0.0.1:0", "").await;
    let properties =
        format!("namesrvAddr={}\nbrokerPermission=4\ncompressedRegister=true\n", server.address());
    let broker = TestBroker::start(root.path(), &properties).await;
    let (header, body) = registration(&server.next().await);
    assert!(header.compressed);
    let topics = body.topic_config_serialize_wrapper.topic_config_table;
    assert_eq!(topics["BenchmarkTest"].read_queue_nums, 1024);
    assert!(topics.values().all(|topic| topic.perm == 4));
    // The broker's own table keeps the original permissions.
    assert_eq!(broker.broker.topics().get("BenchmarkTest").unwrap().perm, 6);

    // The permission of the broker opens no topic.
    broker.broker.topics().create_if_absent("WriteOnly", 1, 2, 0);
    let peer = crate::broker::support::TestClient::new(&broker.address);
    peer.call(Request::of(RequestCode::UpdateBrokerConfig).with_body("brokerPermission=4")).await;
    let registered = loop {
        let (_, body) = registration(&server.next().await);
        if let Some(topic) = body.topic_config_serialize_wrapper.topic_config_table.get("WriteOnly")
        {
            break topic.perm;
        }
    };
    assert_eq!(registered, 0);
    broker.broker.stop().await;
}

#[cfg_attr(
    any(feature = "portable", not(target_os = "linux")),
    ignore = "the process that has a port or lock is unknown"
)]
#[tokio::test(flavor = "multi_thread")]
async fn a_taken_port_is_named_with_its_holder() {
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), "").await;
    let port = broker.broker.config().listen_port;
    let other = tempfile::tempdir().unwrap();
    let text = format!(
        "bindAddress=127.0.0.1\nlistenPort={port}\nstorePathRootDir={}\n",
        other.path().display()
    );
    let config = crate::broker::support::config(&text);
    let error = start_error(config).await.to_string();
    let holder = format!("(pid {})", std::process::id());
    assert!(
        error.starts_with(&format!("cannot listen on 127.0.0.1:{port} (client port)")),
        "{error}"
    );
    assert!(error.ends_with(&holder), "{error}");
    broker.broker.stop().await;
}

/// Rejects every registration.
struct Refuser(UnboundedSender<Frame>);

impl Router for Refuser {
    fn handle(&self, connection: &Arc<Connection>, frames: &mut Vec<Frame>) {
        for frame in frames.drain(..) {
            connection
                .reply(&frame, &Response::refuse(ResponseCode::SystemError, "crc32 not match"));
            let _ = self.0.send(frame);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_server_that_refuses_is_asked_again_on_the_same_connection() {
    let root = tempfile::tempdir().unwrap();
    let (seen, mut refused) = unbounded_channel();
    let router = Arc::new(Refuser(seen));
    let idle = Duration::from_secs(120);
    let refuser = Server::bind("127.0.0.1:0".parse().unwrap(), router, idle).await.unwrap();
    let mut other = NameServer::start("127.0.0.1:0", "").await;
    let properties = format!("namesrvAddr={};{}\n", refuser.local_addr(), other.address());
    let broker = TestBroker::start(root.path(), &properties).await;
    for _ in 0..3 {
        tokio::time::timeout(PATIENCE, refused.recv()).await.unwrap().unwrap();
    }
    assert_eq!(refuser.connections(), 1);
    // The other name server received only one registration, because nothing changed.
    registration(&other.next().await);
    assert!(other.seen.try_recv().is_err());
    let status = broker.broker.registration().status();
    assert!(!status[&refuser.local_addr().to_string()]);
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn producers_leave_a_broker_that_will_stop_if_another_has_the_topic() {
    let root = tempfile::tempdir().unwrap();
    let mut config = NamesrvConfig::default();
    for (key, value) in [("listenPort", "0"), ("bindAddress", "127.0.0.1")] {
        config.set(key, value).unwrap();
    }
    config.kv_config_path = root.path().join("kvConfig.json");
    let name_server = rmq_namesrv::NameServer::start(config).unwrap();
    let start = async |name: &str, topics: &[&str]| {
        let settings = format!("namesrvAddr={}\nbrokerName={name}\n", name_server.local_addr());
        let broker = TestBroker::start(&root.path().join(name), &settings).await;
        for topic in topics {
            let created = broker.broker.clone();
            let topic = (*topic).to_owned();
            let created =
                tokio::task::spawn_blocking(move || created.announcer().create(&topic, 4, 0));
            assert!(created.await.unwrap().is_some());
        }
        broker
    };
    let leaving = start("broker-a", &["Shared", "Own"]).await.broker.clone();
    let staying = start("broker-b", &["Shared"]).await.broker.clone();
    let perm = async |topic: &str, broker: &str| {
        let route = staying.announcer().route(topic).await?;
        route.queue_datas.iter().find(|queues| *queues.broker_name == *broker).map(|q| q.perm)
    };
    let mut wait = Wait::begin();
    while perm("Shared", "broker-a").await.is_none() || perm("Shared", "broker-b").await.is_none() {
        wait.sleep("a broker is not registered").await;
    }
    let change = properties::parse("drainSeconds=3600");
    leaving.live_config().update(&change, OPERATOR, |_| Ok(()), |_| ()).unwrap();
    let draining = tokio::spawn(async move { leaving.drain().await });
    while perm("Shared", "broker-a").await != Some(PERM_READ) {
        assert!(!draining.is_finished());
        wait.sleep("the topic is still writable").await;
    }
    assert_eq!(perm("Shared", "broker-b").await, Some(PERM_READ | PERM_WRITE));
    assert_eq!(perm("Own", "broker-a").await, Some(PERM_READ | PERM_WRITE));
    draining.abort();
}

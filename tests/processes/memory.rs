//! Measures the memory of broker and name server processes. Requests must not take more memory than
//! necessary, and the memory must be released when the client disconnects.

use std::path::Path;
use std::process::Stdio;

use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::heartbeat::{ConsumerData, HeartbeatData};
use rmq_protocol::bodies::register_broker::RegisterBrokerBody;
use rmq_protocol::bodies::topic_config::{TopicConfig, TopicConfigTable};
use rmq_protocol::frame::Request;
use rmq_protocol::headers::clients::ConsumerRunningInfoHeader;
use rmq_protocol::headers::messages::pull::PullMessageHeader;
use rmq_protocol::headers::messages::send::SendMessageHeader;
use rmq_protocol::headers::register::RegisterBrokerHeader;
use rmq_protocol::names::QueueOffset;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

use crate::support::connection::Peer;
use crate::support::node_process::{self, NodeProcess};
use crate::support::ports::free_port;
use crate::support::runs::sized;

const MIB: usize = 1 << 20;
/// A request that every broker and name server answers.
const LAST: RequestCode = RequestCode::GetSystemTopicListFromBroker;

fn start_broker(root: &Path, port: u16) -> NodeProcess {
    let settings = ["mappedFileSizeCommitLog=16777216"];
    let mut command = node_process::broker(root, port, &root.join("store"), &settings);
    NodeProcess::spawn(command.env("RMQ_LOG", "error").stdout(Stdio::null())).listening(port)
}

/// Builds a pull that waits for the second message of a topic.
fn waiting_pull(topic: &str) -> Request {
    let header = PullMessageHeader {
        consumer_group: "G".into(),
        topic: topic.into(),
        queue_offset: QueueOffset(1),
        max_msg_nums: 1,
        // The broker may hold the pull, and the request contains its subscription.
        sys_flag: 6,
        suspend_timeout_millis: i64::MAX,
        subscription: Some("*".into()),
        ..PullMessageHeader::default()
    };
    Request::with_header(RequestCode::PullMessage, &header)
}

#[test]
fn a_held_pull_does_not_keep_its_body() {
    const PULLS: i32 = 60;
    let root = tempfile::tempdir().unwrap();
    let port = free_port();
    let broker = start_broker(root.path(), port);
    let mut peer = Peer::local(port);
    let send = Request::with_header(
        RequestCode::SendMessage,
        &SendMessageHeader {
            topic: "T".into(),
            default_topic: "TBW102".into(),
            default_topic_queue_nums: 1,
            ..SendMessageHeader::default()
        },
    );
    assert_eq!(peer.ask(&send.clone().with_body(&b"x"[..])).response_code(), ResponseCode::Success);
    // A successful pull shows that the group and the queue exist.
    let mut first = waiting_pull("T");
    first.fields.set("queueOffset", "0");
    while peer.ask(&first).response_code() != ResponseCode::Success {}
    let before = broker.memory();
    let pull = waiting_pull("T").with_body(vec![b'x'; 8 * MIB]);
    for opaque in 0..PULLS {
        peer.write(&pull.encode(100 + opaque, false)).unwrap();
    }
    // The broker reads the requests of a connection in order, so it has read all pulls.
    assert_eq!(peer.ask(&Request::of(LAST)).response_code(), ResponseCode::Success);
    broker.until_below(before + 200);
    // The pulls are still held: one message answers them all.
    assert_eq!(
        Peer::local(port).ask(&send.with_body(&b"x"[..])).response_code(),
        ResponseCode::Success
    );
    for _ in 0..PULLS {
        let answer = peer.frame().unwrap();
        assert_eq!(
            (answer.response_code(), answer.opaque >= 100),
            (ResponseCode::Success, true),
            "{:?}",
            answer.remark
        );
    }
}

#[test]
fn questions_to_a_silent_consumer_have_a_limit() {
    const QUESTIONS: i32 = 40;
    let root = tempfile::tempdir().unwrap();
    let port = free_port();
    let _broker = start_broker(root.path(), port);
    let mut silent = Peer::local(port);
    let heartbeat = HeartbeatData {
        client_id: "silent".into(),
        consumer_data_set: vec![ConsumerData { group_name: "G".into(), ..Default::default() }],
        producer_data_set: Vec::new(),
    };
    silent
        .write(&Request::of(RequestCode::HeartBeat).with_body(heartbeat.encode()).encode(1, false))
        .unwrap();
    while !silent.frame().unwrap().is_response() {}
    let header = ConsumerRunningInfoHeader {
        consumer_group: "G".into(),
        client_id: "silent".into(),
        ..Default::default()
    };
    let question = Request::with_header(RequestCode::GetConsumerRunningInfo, &header);
    let question = question.with_body(vec![b'x'; 8 * MIB]).encode(1, false);
    let mut asking = Peer::local(port);
    for number in 0..QUESTIONS {
        asking.write(&question).unwrap();
        // If the consumer read nothing, its connection could be closed before the limit is reached.
        while number < 12 && silent.frame().unwrap().body().is_empty() {}
    }
    // Some requests wait for the consumer until their time limit, the others are rejected at once.
    let mut codes = (0..QUESTIONS).map(|_| asking.frame().unwrap().response_code());
    let first_other = codes.find(|code| *code != ResponseCode::ConsumeMsgTimeout);
    assert_eq!(first_other, Some(ResponseCode::SystemBusy));
}

#[test]
fn a_name_server_gives_back_what_brokers_took() {
    const TOPICS: usize = 20_000;
    let count = sized(3, 12);
    let root = tempfile::tempdir().unwrap();
    let port = free_port();
    let mut command = node_process::name_server(root.path(), port);
    let server =
        NodeProcess::spawn(command.env("RMQ_LOG", "error").stdout(Stdio::null())).listening(port);
    let before = server.memory();
    let brokers: Vec<Peer> = (0..count)
        .map(|number| {
            let topics = (0..TOPICS).map(|topic| {
                let topic = TopicConfig::new(format!("topic-{number}-{topic}"), 4);
                (topic.topic_name.clone(), topic)
            });
            let topic_config_table = topics.collect();
            let body = RegisterBrokerBody {
                topic_config_serialize_wrapper: TopicConfigTable {
                    topic_config_table,
                    ..TopicConfigTable::default()
                },
                ..RegisterBrokerBody::default()
            };
            let header = RegisterBrokerHeader {
                broker_name: format!("broker-{number}").into(),
                broker_addr: format!("127.0.0.1:{number}"),
                cluster_name: "C".into(),
                ..RegisterBrokerHeader::default()
            };
            let mut peer = Peer::local(port);
            let request = Request::with_header(RequestCode::RegisterBroker, &header);
            assert_eq!(
                peer.ask(&request.with_body(body.encode())).response_code(),
                ResponseCode::Success
            );
            peer
        })
        .collect();
    drop(brokers);
    server.until_below(before + count * 10 / 3);
}

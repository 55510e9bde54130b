//! Measures the memory of a name server that knows many topics on many brokers.
//!
//! `cargo bench --bench routes -- ADDRESS PID TOPICS BROKERS` registers BROKERS brokers with the same
//! TOPICS topics each at the name server ADDRESS, all at once, and then twice more without a change.
//! PID is its process. Each line: how long a round took, the processor time and the memory of the name
//! server after it.

#![allow(clippy::print_stdout, reason = "a bench prints what it measured")]

use std::sync::Arc;
use std::time::{Duration, Instant};

use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::data_version::DataVersion;
use rmq_protocol::bodies::register_broker::RegisterBrokerBody;
use rmq_protocol::bodies::topic_config::{TopicConfig, TopicConfigTable};
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::headers::register::RegisterBrokerHeader;
use rmq_protocol::message::record::body_crc;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::client::Client;
use rmq_remoting::connection::{Connection, Router};
use tokio::task::JoinSet;

const PATIENCE: Duration = Duration::from_secs(60);

/// Name servers send no requests to brokers.
struct Deaf;

impl Router for Deaf {
    fn handle(&self, _: &Arc<Connection>, _: &mut Vec<Frame>) {}
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let words: Vec<String> = std::env::args().skip(1).filter(|word| word != "--bench").collect();
    let [address, pid, topics, brokers] = &words[..] else {
        // `cargo test --benches` runs this program without arguments.
        println!("usage: cargo bench --bench routes -- ADDRESS PID TOPICS BROKERS");
        return;
    };
    let number = |word: &String| word.parse::<usize>().expect("a number");
    let body = Arc::new(body(number(topics)));
    let client = |_| Client::new(Arc::new(Deaf));
    let clients: Vec<Arc<Client>> = (0..number(brokers)).map(client).collect();
    for round in ["first", "again", "again"] {
        let (began, used_before) = (Instant::now(), processor_time(pid));
        let mut calls = JoinSet::new();
        for (broker, client) in clients.iter().cloned().enumerate() {
            let (address, body) = (address.clone(), body.clone());
            calls.spawn(async move {
                let answer = client.call(&address, &request(broker, &body), PATIENCE).await;
                assert_eq!(answer.expect("an answer").response_code(), ResponseCode::Success);
            });
        }
        calls.join_all().await;
        let used = processor_time(pid) - used_before;
        println!("{round}: {:.2?}, {used:.2} s of processor, {}", began.elapsed(), memory(pid));
    }
}

fn body(topics: usize) -> Vec<u8> {
    let table = (0..topics).map(|number| TopicConfig::new(&*format!("topic-{number:06}"), 8));
    let topic_config_table = table.map(|topic| (topic.topic_name.clone(), topic)).collect();
    let data_version = DataVersion::start();
    let body = RegisterBrokerBody {
        topic_config_serialize_wrapper: TopicConfigTable { data_version, topic_config_table },
        ..RegisterBrokerBody::default()
    };
    body.encode()
}

fn request(broker: usize, body: &[u8]) -> Request {
    let header = RegisterBrokerHeader {
        broker_name: format!("broker-{broker:03}").as_str().into(),
        broker_addr: format!("10.0.0.{broker}:10911"),
        cluster_name: "Routes".into(),
        broker_id: 0,
        ha_server_addr: format!("10.0.0.{broker}:10912"),
        compressed: false,
        body_crc32: body_crc(body),
        advertise: None,
    };
    Request::with_header(RequestCode::RegisterBroker, &header).with_body(body.to_vec())
}

/// Processor time of a process so far, in seconds.
fn processor_time(pid: &str) -> f64 {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    let fields: Vec<&str> = stat.rsplit(") ").next().unwrap_or("").split(' ').collect();
    let ticks = |at: usize| fields.get(at).and_then(|field| field.parse::<f64>().ok());
    (ticks(11).unwrap_or(0.0) + ticks(12).unwrap_or(0.0)) / 100.0
}

fn memory(pid: &str) -> String {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let line = |key: &&str| status.lines().find(|line| line.starts_with(*key)).unwrap_or("");
    ["RssAnon", "VmHWM"].iter().map(line).collect::<Vec<_>>().join(" ").replace('\t', " ")
}

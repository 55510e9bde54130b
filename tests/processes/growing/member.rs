//! A consumer that stays online and keeps its positions in memory, like a push consumer of the Java client.

use std::collections::BTreeMap;
use std::io::Write;
use std::net::{Shutdown, TcpStream};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};

use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use serde_json::json;

use super::cluster::{GrowingCluster, label};
use crate::support::connection::read_frame;
use crate::support::requests::{commit, committed, field, pull, pulled, request};
use crate::support::waiting::{PATIENCE, until};

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Queue {
    broker: String,
    topic: String,
    id: i32,
}

pub type Positions = BTreeMap<Queue, i64>;

/// A connection to one broker.
struct Link {
    stream: TcpStream,
    answers: Receiver<Frame>,
}

pub struct Member {
    group: &'static str,
    pub id: &'static str,
    topics: Vec<String>,
    broadcasts: bool,
    links: BTreeMap<String, Link>,
    positions: Arc<Mutex<Positions>>,
}

impl Member {
    pub fn broadcasting(group: &'static str, id: &'static str, topic: &str) -> Self {
        let topics = vec![topic.to_owned()];
        Self {
            group,
            id,
            topics,
            broadcasts: true,
            links: BTreeMap::new(),
            positions: Arc::default(),
        }
    }

    pub fn sharing(group: &'static str, topic: &str) -> Self {
        let topics = vec![topic.to_owned(), format!("%RETRY%{group}")];
        Self { topics, broadcasts: false, ..Self::broadcasting(group, group, topic) }
    }

    /// Sends a heartbeat to each running broker.
    pub fn connect(&mut self, cluster: &GrowingCluster) {
        let topics = self.topics.iter().map(|topic| json!({"topic": topic, "subString": "*"}));
        let model = if self.broadcasts { "BROADCASTING" } else { "CLUSTERING" };
        let group = json!({"groupName": self.group, "consumeType": "CONSUME_PASSIVELY",
            "messageModel": model, "subscriptionDataSet": Vec::from_iter(topics)});
        let heartbeat = json!({"clientID": self.id, "consumerDataSet": [group]}).to_string();
        let running = cluster.running();
        self.links.retain(|broker, _| running.contains(broker));
        for broker in running {
            let open = || Link::open(cluster.port_of(&broker), self.positions.clone());
            let link = self.links.entry(broker.clone()).or_insert_with(open);
            let answer =
                link.ask(&Request::of(RequestCode::HeartBeat).with_body(heartbeat.clone()));
            assert_eq!(answer.response_code(), ResponseCode::Success, "{:?}", answer.remark);
        }
    }

    /// Connects, and asks for the messages of each new queue. Without a committed offset, it begins at the end.
    pub fn rebalance(&mut self, cluster: &GrowingCluster) {
        self.connect(cluster);
        for queue in cluster.running().iter().flat_map(|broker| self.queues(cluster, broker)) {
            if !self.positions().contains_key(&queue) {
                let start = self.start_of(cluster, &queue);
                self.positions.lock().unwrap().insert(queue.clone(), start);
                self.pull(&queue, start, 1);
            }
        }
    }

    /// Lets the member begin the queues of `broker` at their first message.
    pub fn begin_at_first(&self, cluster: &GrowingCluster, broker: &str) {
        let starts = self.queues(cluster, broker).into_iter().map(|queue| (queue, 0));
        self.positions.lock().unwrap().extend(starts);
    }

    /// Closes its connections, and waits until the brokers have noticed that.
    pub fn leave(&mut self, cluster: &GrowingCluster) {
        self.links.clear();
        let members = format!("consumerGroup={}", self.group);
        let members = request(RequestCode::GetConsumerConnectionList, &members);
        for broker in cluster.running() {
            until("the member has left", || {
                !String::from_utf8_lossy(cluster.peer(&broker).ask(&members).body())
                    .contains(self.id)
            });
        }
    }

    /// Consumes up to `most` messages of each queue of `broker`, and commits nothing.
    pub fn read(&self, cluster: &GrowingCluster, broker: &str, most: usize) -> Vec<String> {
        let mut all = Vec::new();
        for queue in self.queues(cluster, broker) {
            let mut labels = Vec::new();
            while labels.len() < most {
                let position = self.positions()[&queue];
                let (next, more) = self.pull(&queue, position, most - labels.len());
                labels.extend(more);
                self.positions.lock().unwrap().insert(queue.clone(), next);
                if next == position {
                    break;
                }
            }
            all.extend(labels);
        }
        all
    }

    pub fn positions(&self) -> Positions {
        self.positions.lock().unwrap().clone()
    }

    /// Commits those of `positions` that are on `broker`.
    pub fn commit(&self, broker: &str, positions: &Positions) {
        for (queue, offset) in positions.iter().filter(|(queue, _)| queue.broker == broker) {
            let answer =
                self.links[broker].ask(&commit(self.group, (&queue.topic, queue.id), *offset));
            assert_eq!(answer.response_code(), ResponseCode::Success, "{:?}", answer.remark);
        }
    }

    fn queues(&self, cluster: &GrowingCluster, broker: &str) -> Vec<Queue> {
        let mut queues = Vec::new();
        for topic in &self.topics {
            let ids = 0..cluster.queues(broker, topic);
            queues.extend(ids.map(|id| Queue {
                broker: broker.to_owned(),
                topic: topic.clone(),
                id,
            }));
        }
        queues
    }

    fn start_of(&self, cluster: &GrowingCluster, Queue { broker, topic, id }: &Queue) -> i64 {
        let mut ask = committed(self.group, (topic, *id));
        ask.fields.set("setZeroIfNotFound", "false");
        match field(&cluster.peer(broker).ask(&ask), "offset") {
            Some(offset) if !self.broadcasts => offset,
            _ if topic.starts_with("%RETRY%") => 0,
            _ => {
                let end =
                    request(RequestCode::GetMaxOffset, &format!("topic={topic},queueId={id}"));
                field(&cluster.ok(broker, &end), "offset").unwrap()
            }
        }
    }

    fn pull(&self, queue: &Queue, offset: i64, most: usize) -> (i64, Vec<String>) {
        let mut ask = pull(self.group, (&queue.topic, queue.id), offset);
        ask.fields.set("subscription", "*");
        ask.fields.set("maxMsgNums", most.min(32).to_string());
        let answer = self.links[&queue.broker].ask(&ask);
        let (next, messages) = pulled(&answer).unwrap_or_else(|| panic!("{:?}", answer.remark));
        (next, messages.iter().map(label).collect())
    }
}

impl Link {
    fn open(port: u16, positions: Arc<Mutex<Positions>>) -> Self {
        let stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
        let (sender, answers) = channel();
        let reading = stream.try_clone().unwrap();
        std::thread::spawn(move || receive(reading, &sender, &positions));
        Self { stream, answers }
    }

    fn ask(&self, request: &Request) -> Frame {
        (&self.stream).write_all(&request.encode(1, false)).unwrap();
        self.answers.recv_timeout(PATIENCE).unwrap()
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        // The broker may have closed the connection already.
        drop(self.stream.shutdown(Shutdown::Both));
    }
}

/// Passes answers on, and tells the broker the positions when it asks.
fn receive(mut stream: TcpStream, answers: &Sender<Frame>, positions: &Mutex<Positions>) {
    while let Ok(frame) = read_frame(&mut stream) {
        if frame.is_response() {
            drop(answers.send(frame));
        } else if frame.request_code() == RequestCode::GetConsumerStatusFromClient {
            let answer = status_answer(frame.opaque, &positions.lock().unwrap());
            drop(stream.write_all(&answer));
        }
    }
}

fn status_answer(opaque: i32, positions: &Positions) -> Vec<u8> {
    let entry = |(Queue { broker, topic, id }, offset): (&Queue, &i64)| {
        format!("{}:{offset}", json!({"brokerName": broker, "queueId": id, "topic": topic}))
    };
    let entries = Vec::from_iter(positions.iter().map(entry)).join(",");
    let body = format!(r#"{{"messageQueueTable":{{{entries}}}}}"#);
    let header = json!({"code": 0, "flag": 1, "language": "JAVA", "opaque": opaque, "version": 0})
        .to_string();
    let lengths =
        [4 + header.len() + body.len(), header.len()].map(|len| (len as u32).to_be_bytes());
    [&lengths.concat(), header.as_bytes(), body.as_bytes()].concat()
}

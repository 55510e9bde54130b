//! A cluster whose masters come and go, and the requests of its clients.

use std::collections::BTreeSet;
use std::process::{Command, Stdio};

use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::headers::messages::pop::{
    AckMessageHeader, PopMessageHeader, PopMessageResponseHeader,
};
use rmq_protocol::message::received::{ReceivedMessage, decode_records};
use rmq_protocol::names::QueueId;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use serde_json::Value;

use crate::support::connection::Peer;
use crate::support::harness::{Ending, Harness, Running};
use crate::support::ports::free_port;
use crate::support::requests::{commit, committed, create_topic, field, pull, pulled, request};
use crate::support::waiting::until;

pub const CLOSED: &str = "autoCreateSubscriptionGroup=false";
pub const AUTO_JOIN: &str = "autoJoinCluster=true";

pub struct GrowingCluster {
    harness: Harness,
    /// The names of the brokers, running or stopped.
    brokers: BTreeSet<String>,
    name_servers: Vec<String>,
    /// Options that every command gets.
    pub options: String,
}

impl GrowingCluster {
    /// Starts the masters `names` with these settings.
    pub fn start(names: &[&str], settings: &str) -> Self {
        Self::with_name_servers(1, names, settings)
    }

    /// Like [`GrowingCluster::start`], with `count` name servers.
    pub fn with_name_servers(count: usize, names: &[&str], settings: &str) -> Self {
        let mut harness = Harness::new();
        let name_servers = Vec::from_iter((0..count).map(|number| format!("namesrv-{number}")));
        for name in &name_servers {
            harness.start_and_wait(harness.name_server(name).with_own_home());
        }
        let mut cluster =
            Self { harness, brokers: BTreeSet::new(), name_servers, options: String::new() };
        names.iter().for_each(|name| cluster.add(name, settings));
        cluster
    }

    /// Starts a name server that is stopped.
    pub fn start_name_server(&mut self, number: usize) {
        self.harness.restart(&self.name_servers[number]);
    }

    pub fn stop_name_server(&mut self, number: usize) {
        assert!(self.harness.node(&self.name_servers[number]).stop());
    }

    pub fn add(&mut self, name: &str, settings: &str) {
        self.launch(name, settings);
        self.until_writable(name);
    }

    /// Starts a new broker, and waits only until it listens.
    pub fn launch(&mut self, name: &str, settings: &str) {
        let common = format!(
            "brokerName={name} namesrvAddr={} mappedFileSizeCommitLog=1048576 \
             mappedFileSizeConsumeQueue=6000 autoCreateTopicEnable=false timerMaxDelaySec=2592000",
            self.harness.name_servers()
        );
        let settings = Vec::from_iter(common.split(' ').chain(settings.split_whitespace()));
        self.brokers.insert(name.to_owned());
        // A new broker does not get the address of a removed broker with the same name.
        self.harness.set_port(name, free_port());
        self.harness.start_and_wait(self.harness.broker(name, &settings));
    }

    /// Starts a stopped broker, and waits until it is ready.
    pub fn resume(&mut self, name: &str) {
        self.start_process(name);
        self.until_writable(name);
    }

    pub fn start_process(&mut self, name: &str) {
        self.harness.restart(name);
    }

    pub fn until_writable(&self, name: &str) {
        let route = request(RequestCode::GetRouteInfoByTopic, &format!("topic={name}"));
        for server in self.name_servers.iter().filter(|server| self.harness.is_started(server)) {
            until("the broker is writable in the routes", || {
                let answer = self.harness.peer(server).ask(&route);
                String::from_utf8_lossy(answer.body()).contains(r#""perm":7"#)
            });
        }
    }

    pub fn stop(&mut self, name: &str) {
        assert!(self.harness.node(name).stop());
    }

    pub fn restart(&mut self, name: &str) {
        self.stop(name);
        self.resume(name);
    }

    /// Stops a broker for good.
    pub fn remove(&mut self, name: &str) {
        self.stop(name);
        self.brokers.remove(name);
        std::fs::remove_dir_all(self.harness.store(name)).unwrap();
    }

    pub fn running(&self) -> Vec<String> {
        self.brokers.iter().filter(|name| self.harness.is_started(name)).cloned().collect()
    }

    pub fn command(&self, line: &str) -> Command {
        let mut command = self.harness.command(&format!("{line} {}", self.options));
        command.args(["--yes", "-n", &self.harness.name_servers()]);
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    pub fn spawn(&self, line: &str) -> Running {
        println!("rmq {line} &");
        Running::spawn(&mut self.command(line))
    }

    pub fn rmq(&self, line: &str) -> Ending {
        let ending = Ending::of(&mut self.command(line));
        println!("rmq {line}: {}", ending.code);
        ending
    }

    #[track_caller]
    pub fn expect(&self, code: i32, line: &str) -> Ending {
        let ending = self.rmq(line);
        assert_eq!(ending.code, code, "rmq {line}\n{}{}", ending.out, ending.err);
        ending
    }

    #[track_caller]
    pub fn all_ok(&self, lines: &[&str]) {
        for line in lines {
            self.expect(0, line);
        }
    }

    #[track_caller]
    pub fn rows(&self, line: &str) -> Vec<Value> {
        let ending = self.rmq(&format!("{line} -o json"));
        serde_json::from_str(&ending.out).unwrap_or_else(|_| panic!("rmq {line}: {ending:?}"))
    }

    /// What the doctor finds with the rules about masters that do not fit together.
    pub fn findings(&self) -> Vec<Value> {
        let rules = ["masters-differ", "change-missed", "group-missing", "not-checked"];
        self.rows(&format!("doctor --rule {}", rules.join(" --rule ")))
    }

    pub fn port_of(&self, broker: &str) -> u16 {
        self.harness.port(broker)
    }

    pub fn peer(&self, broker: &str) -> Peer {
        self.harness.peer(broker)
    }

    #[track_caller]
    pub fn ok(&self, broker: &str, request: &Request) -> Frame {
        let answer = self.peer(broker).ask(request);
        assert_eq!(
            answer.response_code(),
            ResponseCode::Success,
            "{broker}, {:?}: {:?}",
            request.code,
            answer.remark
        );
        answer
    }

    fn table(&self, broker: &str, code: RequestCode) -> Value {
        serde_json::from_slice(self.ok(broker, &Request::of(code)).body()).unwrap()
    }

    /// Whether `broker` has not finished joining by itself.
    pub fn is_joining(&self, broker: &str) -> bool {
        self.table(broker, RequestCode::GetAllTopicConfig).to_string().contains("rmq.joining")
    }

    pub fn topics(&self, broker: &str) -> Value {
        self.table(broker, RequestCode::GetAllTopicConfig)["topicConfigTable"].take()
    }

    pub fn groups(&self, broker: &str) -> Value {
        self.table(broker, RequestCode::GetAllSubscriptionGroupConfig)["subscriptionGroupTable"]
            .take()
    }

    pub fn queues(&self, broker: &str, topic: &str) -> i32 {
        self.topics(broker)[topic]["readQueueNums"].as_i64().unwrap_or(0) as i32
    }

    /// Whether producers may send to `topic` on `broker`.
    pub fn is_open(&self, broker: &str, topic: &str) -> bool {
        self.topics(broker)[topic]["perm"] == 6
    }

    /// Sends a message whose id and body are `label`. `properties` are pairs such as `DELAY=3`.
    pub fn send(&self, broker: &str, queue: (&str, i32), label: &str, properties: &str) {
        let mut text = format!("UNIQ_KEY\u{1}{label}\u{2}");
        for pair in properties.split_whitespace() {
            text += &format!("{}\u{2}", pair.replace('=', "\u{1}"));
        }
        let (topic, id) = queue;
        let fields = format!(
            "producerGroup=P,topic={topic},queueId={id},defaultTopic=TBW102,sysFlag=0,flag=0,\
             defaultTopicQueueNums=1,bornTimestamp=1,properties={text}"
        );
        self.ok(broker, &request(RequestCode::SendMessage, &fields).with_body(label.to_owned()));
        until("the message is in its queue", || {
            self.table(broker, RequestCode::GetBrokerRuntimeInfo)["table"]["dispatchBehindBytes"]
                == "0"
        });
    }

    /// Consumes up to `most` messages of each queue like a push consumer that begins at the end.
    pub fn pull(&self, broker: &str, group: &str, topic: &str, most: usize) -> Vec<String> {
        let retries = format!("%RETRY%{group}");
        if self.queues(broker, &retries) == 0 {
            self.ok(broker, &create_topic(&retries));
        }
        let mut labels = Vec::new();
        for (topic, is_retry) in [(topic, false), (&retries, true)] {
            for id in 0..self.queues(broker, topic) {
                let mut ask = committed(group, (topic, id));
                ask.fields.set("setZeroIfNotFound", "false");
                let start = field(&self.peer(broker).ask(&ask), "offset").unwrap_or_else(|| {
                    let end =
                        request(RequestCode::GetMaxOffset, &format!("topic={topic},queueId={id}"));
                    if is_retry { 0 } else { field(&self.ok(broker, &end), "offset").unwrap() }
                });
                labels.extend(self.pull_queue(broker, group, (topic, id), start, most));
            }
        }
        labels
    }

    fn pull_queue(
        &self,
        broker: &str,
        group: &str,
        queue: (&str, i32),
        mut next: i64,
        most: usize,
    ) -> Vec<String> {
        let mut labels = Vec::new();
        let mut peer = self.peer(broker);
        while labels.len() < most {
            let mut ask = pull(group, queue, next);
            ask.fields.set("subscription", "*");
            ask.fields.set("maxMsgNums", (most - labels.len()).min(32).to_string());
            let answer = peer.ask(&ask);
            let (after, messages) =
                pulled(&answer).unwrap_or_else(|| panic!("{:?}", answer.remark));
            labels.extend(messages.iter().map(label));
            if std::mem::replace(&mut next, after) == after {
                break;
            }
        }
        let mut progress = commit(group, queue, next);
        progress.fields.set("isProgress", "true");
        self.ok(broker, &progress);
        labels
    }

    /// Receives once, like a consumer of RocketMQ 5. Acknowledges the messages that `accepts` selects and
    /// gives the others back. Returns the acknowledged ones; `None` if there was no message.
    pub fn pop(
        &self,
        broker: &str,
        group: &str,
        (topic, filter): (&str, &str),
        accepts: &mut dyn FnMut() -> bool,
    ) -> Option<Vec<String>> {
        let header = PopMessageHeader {
            consumer_group: group.into(),
            topic: topic.into(),
            queue_id: QueueId(-1),
            max_msg_nums: 8,
            invisible_time: 600_000,
            expression: Some(filter.into()),
            ..PopMessageHeader::default()
        };
        let mut peer = self.peer(broker);
        let answer = peer.ask(&Request::with_header(RequestCode::PopMessage, &header));
        assert!(
            [ResponseCode::Success, ResponseCode::POLLING_TIMEOUT]
                .contains(&answer.response_code()),
            "{broker}: {:?}",
            answer.remark
        );
        let reply: PopMessageResponseHeader = answer.header().unwrap();
        let messages = decode_records(answer.body_bytes()).0;
        let mut labels = Vec::new();
        for message in &messages {
            let header = AckMessageHeader {
                consumer_group: group.into(),
                topic: topic.into(),
                queue_id: message.queue_id,
                extra_info: reply.handle_of(message, broker).to_string(),
                offset: message.queue_offset,
            };
            let mut ending = Request::with_header(RequestCode::AckMessage, &header);
            if accepts() {
                labels.push(label(message));
            } else {
                ending.code = RequestCode::ChangeInvisibleTime;
                ending.fields.set("invisibleTime", "0");
            }
            let answer = peer.ask(&ending);
            assert_eq!(answer.response_code(), ResponseCode::Success, "{:?}", answer.remark);
        }
        (!messages.is_empty()).then_some(labels)
    }

    /// Receives and acknowledges until no message is left.
    pub fn pop_all(&self, broker: &str, group: &str, subscription: (&str, &str)) -> Vec<String> {
        std::iter::from_fn(|| self.pop(broker, group, subscription, &mut || true))
            .flatten()
            .collect()
    }
}

pub fn label(message: &ReceivedMessage) -> String {
    message.property("UNIQ_KEY").unwrap().to_owned()
}

//! A name server, controllers and the brokers of one name, as processes.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::PathBuf;

use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::lists::KvTable;
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

use crate::support::connection::Peer;
use crate::support::harness::{Ending, Harness, Log, Node};
use crate::support::ports::free_port;
use crate::support::requests::{create_topic, send};
use crate::support::waiting::{until, until_ok};

pub const QUEUE: (&str, i32) = ("T", 0);

/// Brokers and controllers are numbered from 0.
const BROKERS: usize = 4;
const CONTROLLERS: usize = 2;

pub struct PairCluster {
    harness: Harness,
    pub namesrv: String,
}

fn broker_name(broker: usize) -> String {
    format!("broker{broker}")
}

fn controller_name(number: usize) -> String {
    format!("controller{number}")
}

impl PairCluster {
    /// Starts the name server and the first controller.
    pub fn new() -> Self {
        let mut harness = Harness::new();
        harness.start_and_wait(harness.name_server("namesrv"));
        let mut cluster = Self { namesrv: harness.name_servers(), harness };
        cluster.start_controller(0);
        cluster
    }

    /// A whole pair with a topic, led by broker 0.
    pub fn with_pair(settings: &str) -> Self {
        let mut cluster = Self::new();
        cluster.start(0, settings);
        cluster.start(1, settings);
        cluster.until_whole(2);
        cluster.confirmed(0, &create_topic(QUEUE.0));
        cluster
    }

    pub fn controller(&self, number: usize) -> String {
        self.harness.address(&controller_name(number))
    }

    pub fn controller_store(&self, number: usize) -> PathBuf {
        self.harness.store(&controller_name(number))
    }

    pub fn start_controller(&mut self, number: usize) {
        self.start_controller_with(number, &[]);
    }

    pub fn start_controller_with(&mut self, number: usize, settings: &[String]) {
        let controller = self.harness.controller(&controller_name(number));
        self.harness.start_and_wait(controller.with_settings(settings));
    }

    pub fn kill_controllers(&mut self) {
        for number in 0..CONTROLLERS {
            self.harness.kill_if_started(&controller_name(number));
        }
    }

    pub fn broker(&self, broker: usize) -> &Node {
        self.harness.node(&broker_name(broker))
    }

    pub fn port(&self, broker: usize) -> u16 {
        self.harness.port(&broker_name(broker))
    }

    /// Gives the brokers 0 and 1 other ports for their next start.
    pub fn move_to_new_ports(&mut self) {
        for broker in [0, 1] {
            self.harness.set_port(&broker_name(broker), free_port());
        }
    }

    pub fn store(&self, broker: usize) -> PathBuf {
        self.harness.store(&broker_name(broker))
    }

    pub fn log(&self, broker: usize) -> String {
        self.broker(broker).log()
    }

    /// Starts a broker in controller mode. `settings` are separated by blanks.
    pub fn start(&mut self, broker: usize, settings: &str) {
        let controllers = format!("{};{}", self.controller(0), self.controller(1));
        let mode = format!(
            "enableControllerMode=true controllerAddr={controllers} brokerElectionPriority={broker} \
             brokerHeartbeatInterval=200 groupDrainSeconds=0"
        );
        self.start_plain(broker, &format!("{mode} {settings}"));
    }

    pub fn start_plain(&mut self, broker: usize, settings: &str) {
        let settings = format!(
            "namesrvAddr={} brokerName=pair brokerIP2=127.0.0.1 mappedFileSizeCommitLog=1048576 \
             slaveReadEnable=true {settings}",
            self.namesrv
        );
        let settings = Vec::from_iter(settings.split_whitespace());
        let spec = self.harness.broker(&broker_name(broker), &settings);
        self.harness.start(spec.with_log(Log::FileOfLastRun).with_log_level("info"));
    }

    pub fn kill(&mut self, broker: usize) {
        self.harness.kill_if_started(&broker_name(broker));
    }

    pub fn kill_brokers(&mut self) {
        for broker in 0..BROKERS {
            self.kill(broker);
        }
    }

    pub fn stop(&mut self, broker: usize) {
        assert!(self.broker(broker).stop());
    }

    fn started_brokers(&self) -> impl Iterator<Item = usize> {
        (0..BROKERS).filter(|broker| self.harness.is_started(&broker_name(*broker)))
    }

    /// Waits until the broker has ended by itself, and returns its log.
    pub fn refusal_of(&mut self, broker: usize) -> String {
        let status = self.broker(broker).until_exits();
        assert_eq!(status.code(), Some(1));
        self.log(broker)
    }

    pub fn until_logged(&self, broker: usize, text: &str) {
        until(text, || self.log(broker).contains(text));
    }

    pub fn rmq(&self, line: &str) -> Ending {
        self.harness.rmq(line)
    }

    /// Repeats a command until it ends with `code` and prints `text`.
    pub fn until_prints(&self, line: &str, code: i32, text: &str) {
        until_ok(|| match self.rmq(line) {
            ending if ending.code == code && ending.text().contains(text) => Ok(()),
            ending => Err(format!("{line}: {ending:?}")),
        });
    }

    /// The fix that the doctor prints for `rule`, as soon as it has such a finding.
    pub fn advice(&self, rule: &str) -> String {
        until_ok(|| {
            let ending = self.rmq(&format!("doctor --rule {rule} -o json"));
            let findings: serde_json::Value = serde_json::from_str(&ending.out).unwrap();
            findings[0]["fix"].as_str().map(str::to_owned).ok_or(findings.to_string())
        })
    }

    /// Runs the command in the advice for `rule` that begins with `start`, and confirms its question.
    pub fn follow_advice(&self, rule: &str, start: &str) -> Ending {
        // Just after the start of a member, the advice can be to wait for an election.
        let advice = until_ok(|| match self.advice(rule) {
            advice if advice.starts_with("Wait ") => Err(advice),
            advice => Ok(advice),
        });
        let mut commands = advice.split('`').filter_map(|text| text.strip_prefix("rmq "));
        let command = commands.find(|command| command.starts_with(start)).expect(&advice);
        let ending = self.rmq(&format!("{command} --yes"));
        assert_eq!(ending.code, 0, "{command}: {}", ending.text());
        ending
    }

    /// Waits until `copies` brokers are in sync, and the group can fail over.
    pub fn until_whole(&self, copies: usize) {
        until_ok(|| {
            let whole = |broker: &usize| {
                let figures = self.figures(*broker);
                figures.get("pairCopiesInSync") == Some(&copies.to_string())
                    && !figures.contains_key("pairWitnessMissing")
            };
            let logs = || Vec::from_iter(self.started_brokers().map(|id| self.log(id))).join("\n");
            self.started_brokers().find(whole).ok_or_else(logs)
        });
        self.until_prints(&format!("cluster health --brokers {copies}"), 0, "");
    }

    /// Empty while the broker does not listen, or waits for its group.
    pub fn figures(&self, broker: usize) -> BTreeMap<String, String> {
        let Some(mut peer) = self.connect(broker) else { return BTreeMap::new() };
        match peer.try_ask(&Request::of(RequestCode::GetBrokerRuntimeInfo)) {
            Ok(answer) if answer.response_code() == ResponseCode::Success => {
                KvTable::decode(answer.body()).unwrap().table
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => panic!("no answer: {error}"),
            // A broker that has waited for its group closes its connections before it serves.
            Ok(_) | Err(_) => BTreeMap::new(),
        }
    }

    /// `None` while the port is closed.
    pub fn try_ask(&self, broker: usize, request: &Request) -> Option<Frame> {
        Some(self.connect(broker)?.ask(request))
    }

    fn connect(&self, broker: usize) -> Option<Peer> {
        Peer::try_connect(([127, 0, 0, 1], self.port(broker))).ok()
    }

    /// Repeats `request` until the broker confirms it.
    pub fn confirmed(&self, broker: usize, request: &Request) {
        until_ok(|| match self.try_ask(broker, request) {
            Some(answer) if answer.response_code() == ResponseCode::Success => Ok(()),
            other => Err(format!("{:?}\n{}", other.map(|answer| answer.remark), self.log(broker))),
        });
    }

    pub fn send(&self, broker: usize, body: &str) {
        self.confirmed(broker, &send(QUEUE, 0, body.to_owned()));
    }

    /// Waits until the broker serves these messages, perhaps with repeats.
    pub fn until_serves(&self, broker: usize, expected: &[&str]) {
        until("the broker listens", || !self.figures(broker).is_empty());
        until_ok(|| {
            let messages = Peer::local(self.port(broker)).read_queue(QUEUE.0, QUEUE.1);
            let mut bodies =
                Vec::from_iter(messages.iter().map(|own| String::from_utf8_lossy(&own.body)));
            bodies.dedup();
            if bodies == expected { Ok(()) } else { Err(format!("{bodies:?}")) }
        });
    }
}

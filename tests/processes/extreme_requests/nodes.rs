//! Starts the broker and the name server under test, and sends requests to them.

use std::sync::Arc;

use rmq_protocol::frame::Request;
use rmq_protocol::headers::route::GetRouteInfoHeader;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

use crate::ordinary_client::{send_and_pull, until_success};
use crate::support::connection::Peer;
use crate::support::harness::{Harness, Log, Node};
use crate::support::waiting::Wait;

/// The last request on each connection. No node knows this code, so the rejection shows that the
/// node has read all requests before it.
const LAST: RequestCode = RequestCode::Other(29_999);
/// Requests that a node may leave unanswered: a pull waits for messages, and an undecided end of a
/// transaction has no response.
const MAYBE_UNANSWERED: [RequestCode; 2] = [RequestCode::PullMessage, RequestCode::EndTransaction];
/// Anonymous memory in MiB that a node may keep after the run.
const KEPT: u64 = 256;
/// Resident memory in MiB that a node may have at any moment, mapped files included.
const PEAK: u64 = 1536;

/// The two nodes that receive the extreme requests.
pub struct BrokerAndNameServer {
    harness: Harness,
    /// Name server and broker, in this order.
    nodes: [Arc<Node>; 2],
}

impl BrokerAndNameServer {
    /// Starts both nodes and waits until they listen.
    pub fn start() -> Self {
        let mut harness = Harness::new();
        let settings = [
            "brokerName=good".to_owned(),
            format!("namesrvAddr={}", harness.address("namesrv")),
            "mappedFileSizeCommitLog=67108864".to_owned(),
            "mappedFileSizeConsumeQueue=6000".to_owned(),
        ];
        let specs = [harness.name_server("namesrv"), harness.broker("broker", &settings)];
        let nodes = specs.map(|spec| {
            harness.start_and_wait(spec.with_log(Log::FileOfAllRuns).with_log_level("error"))
        });
        Self { harness, nodes }
    }

    /// Stops both nodes with SIGTERM and starts them again with the same files.
    pub fn restart(&mut self) {
        for node in &self.nodes {
            assert!(node.stop(), "{}", self.log());
        }
        for node in &self.nodes {
            self.harness.restart(&node.name);
        }
    }

    /// Sends a message to `topic`, pulls it, and queries the topic's route, like an ordinary
    /// client.
    pub fn serve(&mut self, topic: &str) {
        self.assert_run();
        let log = self.log();
        assert!(!log.contains("panicked"), "{log}");
        send_and_pull(self.harness.port("broker"), topic);
        let header = GetRouteInfoHeader { topic: topic.into(), accept_standard_json_only: None };
        let route = Request::with_header(RequestCode::GetRouteInfoByTopic, &header);
        until_success(&mut self.harness.peer("namesrv"), &route);
    }

    /// Sends `requests`, which all have `code`, to both nodes. Waits until each node has answered
    /// them or closed the connection. Returns the number of responses with code 0.
    pub fn bring(&mut self, code: RequestCode, requests: &[Request]) -> usize {
        let last = i32::try_from(requests.len()).unwrap();
        let is_answered = |request: &&Request| !MAYBE_UNANSWERED.contains(&request.code);
        let expected = requests.iter().filter(is_answered).count() + 1;
        let frames = (0..).zip(requests).map(|(id, request)| request.encode(id, false));
        let frames: Vec<_> = frames.chain([Request::of(LAST).encode(last, false)]).collect();
        let mut accepted = 0;
        for port in [self.harness.port("broker"), self.harness.port("namesrv")] {
            let mut writing = Peer::local(port);
            let mut reading = writing.duplicate();
            std::thread::scope(|scope| {
                scope.spawn(|| {
                    // The node may close the connection; the other thread handles that.
                    let _ = frames.iter().try_for_each(|frame| writing.write(frame));
                });
                let mut answers = 0;
                while answers < expected {
                    match reading.frame() {
                        Ok(answer) => {
                            let request = usize::try_from(answer.opaque).ok();
                            let request = request.and_then(|id| requests.get(id));
                            let is_success = answer.response_code() == ResponseCode::Success;
                            accepted += usize::from(is_success);
                            answers += usize::from(request.as_ref().is_none_or(is_answered));
                        }
                        Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {
                            panic!("{code:?} is not answered: {}", self.log());
                        }
                        Err(_) => break,
                    }
                }
            });
        }
        self.assert_run();
        let status = |node: &Node| node.with_process(|process| process.process().status().unwrap());
        let peaks = self.nodes.each_ref().map(|node| status(node).vmhwm.unwrap() >> 10);
        assert!(peaks.iter().all(|peak| *peak < PEAK), "{code:?}: a peak of {peaks:?} MiB");
        accepted
    }

    /// Anonymous memory of both nodes in MiB.
    pub fn memory(&self) -> Vec<u64> {
        self.nodes.iter().map(|node| node.with_process(|process| process.memory())).collect()
    }

    /// Waits until both nodes use less than [`KEPT`] MiB more than `before`.
    pub fn gives_back(&self, before: Vec<u64>) {
        let mut wait = Wait::begin();
        loop {
            let now = self.memory();
            if now.iter().zip(&before).all(|(now, before)| *now < before + KEPT) {
                return println!("{before:?} MiB before, {now:?} MiB after");
            }
            wait.pause(format!("{before:?} MiB before, {now:?} MiB after"));
        }
    }

    fn assert_run(&mut self) {
        for node in &self.nodes {
            let ended = node.exit_status();
            assert!(ended.is_none(), "a node ended by itself, {ended:?}: {}", self.log());
        }
    }

    fn log(&self) -> String {
        self.nodes.each_ref().map(|node| end_of_log(node)).join("\n")
    }
}

/// Returns the last lines that a node has logged.
fn end_of_log(node: &Node) -> String {
    let log = std::fs::read(&node.log_file).unwrap();
    let lines = String::from_utf8_lossy(&log);
    let short = |line: &str| line.chars().take(400).collect::<String>();
    let lines: Vec<String> = lines.lines().map(short).collect();
    lines[lines.len().saturating_sub(20)..].join("\n")
}

//! Collects the lag of a consumer group from every command, request and metric that shows it.

use std::collections::BTreeMap;
use std::io::Write;
use std::net::{SocketAddr, TcpStream};

use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::stats::ConsumeStats;
use rmq_protocol::request::codes::RequestCode;
use serde_json::Value;

use super::connection::Peer;
use super::node_process;
use super::requests::request;

/// The lags that a cluster with one broker and one consumer group shows.
pub struct Lags {
    namesrv: String,
    group: &'static str,
    /// By source. An error is an output without a lag.
    found: BTreeMap<String, Result<i64, String>>,
}

impl Lags {
    pub fn new(namesrv: &str, group: &'static str) -> Self {
        Self { namesrv: namesrv.to_owned(), group, found: BTreeMap::new() }
    }

    /// Adds the sources that show the lag of the whole group on a broker of rmq.
    pub fn of_group(mut self, broker: &str) -> Self {
        let group = self.group;
        self.add_sum(&format!("group lag {group}"), "/diffTotal");
        self.add_sum("group list", "/diffTotal");
        self.add_sum(&format!("group describe {group}"), "/total/diffTotal");
        self.add_sum(&format!("group progress {group}"), "/diff");
        self.add_sum("broker consume-stats", "/lag");
        self.add_number(&format!("mqadmin consumerProgress -g {group}"), "Diff Total: ");
        self.add_number(&format!("mqadmin brokerConsumeStats -b {broker}"), "Diff Total: ");
        self.found
            .insert("Apache's tools".into(), Ok(stats_for_apache(broker, group).total_diff()));
        self.found.insert("metrics".into(), Ok(in_metrics(broker, group)));
        self
    }

    /// Adds the commands that show the lag in `topic`.
    pub fn in_topic(mut self, topic: &str) -> Self {
        let group = self.group;
        self.add_sum(&format!("group progress {group} --topic {topic}"), "/diff");
        self.add_sum(&format!("offset show {group} {topic}"), "/lag");
        self.add_sum(&format!("stats {topic}"), "/behind");
        self.add_sum("topic list --usage", "/largestLag");
        self.add_number(&format!("topic purge {topic} --dry-run"), " loses ");
        self
    }

    /// Adds the sum of the field at `pointer` in all rows that the command `line` prints.
    pub fn add_sum(&mut self, line: &str, pointer: &str) {
        let [output, errors] = self.run(&format!("{line} -o json"));
        let rows: Vec<Value> = serde_json::from_str(&output).unwrap_or_default();
        let sum = rows.iter().filter_map(|row| row.pointer(pointer)?.as_i64()).reduce(|a, b| a + b);
        self.found.insert(line.to_owned(), sum.ok_or(output + &errors));
    }

    /// Adds the number that the command `line` prints after `label`.
    pub fn add_number(&mut self, line: &str, label: &str) {
        let text = self.run(line).concat();
        let word = text.split_once(label).and_then(|(_, rest)| rest.split_whitespace().next());
        let number = word.and_then(|word| word.parse().ok());
        self.found.insert(line.to_owned(), number.ok_or(text));
    }

    #[track_caller]
    pub fn assert_all(mut self, expected: i64) {
        self.found.retain(|_, lag| *lag != Ok(expected));
        assert!(self.found.is_empty(), "the lag is {expected}, but: {:#?}", self.found);
    }

    /// Returns standard output and standard error.
    fn run(&self, line: &str) -> [String; 2] {
        let home = tempfile::tempdir().unwrap();
        let mut command = node_process::command(home.path());
        let output =
            command.args(line.split(' ')).env("NAMESRV_ADDR", &self.namesrv).output().unwrap();
        [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap())
    }
}

/// The answer that Apache's `mqadmin` gets.
pub fn stats_for_apache(broker: &str, group: &str) -> ConsumeStats {
    let mut peer = Peer::connect(broker.parse::<SocketAddr>().unwrap());
    let answer =
        peer.ask(&request(RequestCode::GetConsumeStats, &format!("consumerGroup={group}")));
    ConsumeStats::decode(answer.body()).unwrap()
}

fn in_metrics(broker: &str, group: &str) -> i64 {
    let mut stream = TcpStream::connect(broker).unwrap();
    stream.write_all(b"GET /metrics HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n").unwrap();
    let page = std::io::read_to_string(stream).unwrap();
    let label = format!("consumer_group=\"{group}\"");
    let lines = page.lines().filter(|line| {
        line.starts_with("rocketmq_consumer_lag_messages{") && line.contains(&label)
    });
    lines.map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap() as i64).sum()
}

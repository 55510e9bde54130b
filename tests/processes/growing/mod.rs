//! Random histories of one cluster whose masters join, stop, return and retire, while topics, groups
//! and policies change.
//!
//! Each group gets exactly its messages, and delayed messages and dead letters are neither lost nor
//! doubled. The masters agree, or the doctor says that they do not. The test reads the tables of the
//! brokers itself, and knows nothing of how copies are marked.

mod added_queues;
mod applications;
mod cluster;
mod commands;
mod joining;
mod member;
mod missed_changes;
mod readers;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::Value;

use self::applications::{Applications, LATE};
use self::cluster::{AUTO_JOIN, CLOSED, GrowingCluster};
use crate::support::node_process::NodeProcess;
use crate::support::requests::create_topic;
use crate::support::runs::{Run, sized};
use crate::support::waiting::until;

const PULLS: &str = "billing";
const POPS: &str = "audit";
const LETTERS: &str = "%DLQ%billing";
const WEEK_MS: u128 = 7 * 86_400_000;

/// A name, a weight, and what happens.
type Event = (&'static str, u32, fn(&mut History));

const EVENTS: [Event; 13] = [
    ("send to applications", 4, History::send_to_applications),
    ("consume slowly", 3, History::consume_slowly),
    ("stop or start broadcast", 1, History::stop_or_start_broadcast),
    ("send", 6, History::send),
    ("pull", 2, History::pull),
    ("pop", 2, History::pop),
    ("delay", 2, History::delay),
    ("dead letter", 1, History::bury),
    ("change", 4, History::change),
    ("purge", 1, History::purge),
    ("join", 1, History::join),
    ("stop or return", 2, History::stop_or_return),
    ("retire", 2, History::retire),
];

struct History {
    random: StdRng,
    cluster: GrowingCluster,
    apps: Applications,
    settings: &'static str,
    topics: Vec<String>,
    groups: Vec<String>,
    /// The topic of each message that a group has yet to get, by group and label.
    owed: BTreeMap<(&'static str, String), String>,
    /// Messages that an interrupted command can have doubled.
    repeatable: BTreeSet<String>,
    /// Topic of each delayed message, and the due time of a timer message, by label.
    delayed: BTreeMap<String, (String, Option<u128>)>,
    letters: BTreeSet<String>,
    /// The broker that is stopped, and the commands that it has missed.
    stopped: Option<(String, Vec<String>)>,
    /// The last number in a name.
    number: u32,
}

#[test]
fn masters_come_and_go_and_each_group_gets_exactly_its_messages() {
    let short = Run { length: 0, seed: 3 };
    let run = Run::from_variables("RMQ_GROWING_SECONDS", "RMQ_GROWING_SECONDS_SEED", short);
    let began = Instant::now();
    for seed in run.seed.. {
        println!("RMQ_GROWING_SECONDS_SEED={seed}");
        History::new(seed).run(if run.length > 0 { 60 } else { sized(25, 60) });
        if began.elapsed().as_secs() >= run.length {
            break;
        }
    }
}

impl History {
    fn new(seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let settings = *["", CLOSED].choose(&mut random).unwrap();
        let mut history = Self {
            random,
            cluster: GrowingCluster::start(&["a", "b"], settings),
            apps: Applications::new(),
            settings,
            topics: Vec::new(),
            groups: vec![PULLS.to_owned(), POPS.to_owned()],
            owed: BTreeMap::new(),
            repeatable: BTreeSet::new(),
            delayed: BTreeMap::new(),
            letters: BTreeSet::new(),
            stopped: None,
            number: 0,
        };
        history.command(format!("group create {PULLS}"));
        history.command(format!("group create {POPS} --retries 1000"));
        history.create_topic();
        history.start_applications();
        history
    }

    fn run(mut self, steps: usize) {
        for _ in 0..steps {
            let (name, _, event) = EVENTS.choose_weighted(&mut self.random, |own| own.1).unwrap();
            println!("{name}");
            event(&mut self);
        }
        if self.stopped.is_some() {
            self.stop_or_return();
        }
        self.join();
        self.send_to_applications();
        self.consume_slowly();
        self.retire();
        self.finish_applications();
        for broker in self.cluster.running() {
            for topic in self.topics.clone() {
                self.got(PULLS, self.cluster.pull(&broker, PULLS, &topic, usize::MAX));
                self.got(POPS, self.cluster.pop_all(&broker, POPS, (&topic, "*")));
            }
        }
        assert_eq!(self.owed, BTreeMap::new(), "lost");
        self.check_waiting();
    }

    fn name(&mut self, kind: &str) -> String {
        self.number += 1;
        format!("{kind}{}", self.number)
    }

    fn any_broker(&mut self) -> String {
        self.cluster.running().choose(&mut self.random).unwrap().clone()
    }

    fn any_topic(&mut self) -> String {
        self.topics.choose(&mut self.random).unwrap().clone()
    }

    /// Returns the label and the topic.
    fn send_one(&mut self, kind: &str, properties: &str) -> (String, String) {
        let broker = self.any_broker();
        let topic = self.any_topic();
        let label = self.name(kind);
        let id = self.random.random_range(0..self.cluster.queues(&broker, &topic));
        self.cluster.send(&broker, (&topic, id), &label, properties);
        (label, topic)
    }

    fn send(&mut self) {
        for _ in 0..self.random.random_range(1..12) {
            let (label, topic) = self.send_one("m", "");
            self.owed.extend([PULLS, POPS].map(|group| ((group, label.clone()), topic.clone())));
        }
    }

    fn delay(&mut self) {
        let due = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() + WEEK_MS;
        let (label, topic) = self.send_one("timer", &format!("TIMER_DELIVER_MS={due}"));
        self.delayed.insert(label, (topic, Some(due)));
        let (label, topic) = self.send_one("level", "DELAY=18");
        self.delayed.insert(label, (topic, None));
    }

    fn bury(&mut self) {
        let broker = self.any_broker();
        let label = self.name("letter");
        self.cluster.ok(&broker, &create_topic(LETTERS));
        self.cluster.send(&broker, (LETTERS, 0), &label, "RETRY_TOPIC=T");
        self.letters.insert(label);
    }

    fn pull(&mut self) {
        let broker = self.any_broker();
        let topic = self.any_topic();
        let most = self.random.random_range(1..4);
        self.got(PULLS, self.cluster.pull(&broker, PULLS, &topic, most));
    }

    fn pop(&mut self) {
        let broker = self.any_broker();
        let topic = self.any_topic();
        let labels = self.cluster.pop(&broker, POPS, (&topic, "*"), &mut || self.random.random());
        self.got(POPS, labels.unwrap_or_default());
    }

    fn got(&mut self, group: &'static str, labels: Vec<String>) {
        for label in labels {
            let is_owed = self.owed.remove(&(group, label.clone())).is_some();
            assert!(is_owed || self.repeatable.contains(&label), "{group} gets {label} again");
        }
    }

    /// Runs a change of the whole cluster. It must name a stopped master, unless it only changes a topic
    /// that this master has never had.
    fn command(&mut self, line: String) {
        let Some((name, missed)) = &mut self.stopped else {
            self.cluster.expect(0, &line);
            return;
        };
        let mut new_topics =
            missed.iter().filter_map(|line| line.strip_prefix("topic create ")?.split(' ').next());
        let names_new_topic = new_topics.any(|topic| line.split(' ').any(|word| word == topic));
        if names_new_topic && !line.starts_with("group ") {
            self.cluster.expect(0, &line);
        } else {
            let ending = self.cluster.expect(4, &line);
            assert!(ending.err.contains(&format!("has not reached {name}")), "{}", ending.err);
        }
        missed.push(line);
    }

    fn create_topic(&mut self) {
        let topic = self.name("T");
        self.command(format!("topic create {topic} --queues 1"));
        for broker in self.cluster.running() {
            self.got(PULLS, self.cluster.pull(&broker, PULLS, &topic, 1));
            self.got(POPS, self.cluster.pop_all(&broker, POPS, (&topic, "*")));
        }
        self.topics.push(topic);
    }

    fn change(&mut self) {
        let topic = self.any_topic();
        let broker = self.any_broker();
        let group = self.groups.choose(&mut self.random).unwrap().clone();
        let number = self.random.random_range(500..1000);
        let line = match self.random.random_range(0..8) {
            0 => return self.create_topic(),
            1 => format!(
                "topic update {topic} --queues {}",
                self.cluster.queues(&broker, &topic) + 1
            ),
            2 => format!("topic retention {topic} {}h", number % 24 + 1),
            3 => format!("limit set topic {topic} --send-messages {number}00"),
            4 => format!("group keep {group} --topic {topic}"),
            5 => format!("group keep {group} --off"),
            6 => format!("group create {group} --retries {number} --update"),
            _ => {
                let group = self.name("g");
                self.groups.push(group.clone());
                format!("group create {group}")
            }
        };
        self.command(line);
    }

    fn purge(&mut self) {
        let topic = self.any_topic();
        // A purge takes what was stored before its millisecond.
        std::thread::park_timeout(Duration::from_millis(2));
        self.command(format!("topic purge {topic}"));
        self.owed.retain(|_, own| *own != topic);
        self.delayed.retain(|_, (own, _)| *own != topic);
    }

    fn join(&mut self) {
        if self.cluster.running().len() >= 4 {
            return;
        }
        let name = self.name("broker");
        // With a stopped master, a broker waits for some seconds before it joins by itself.
        if self.stopped.is_none() && self.random.random() {
            self.cluster.launch(&name, &format!("{} {AUTO_JOIN}", self.settings));
            self.meet_joining_broker(&name);
            self.cluster.until_writable(&name);
            // It accepts messages while it still waits for consumers, but is not compared with others.
            until("the broker has joined", || !self.cluster.is_joining(&name));
        } else {
            self.cluster.add(&name, self.settings);
            self.join_by_command(&name);
        }
        self.check_agreement();
    }

    fn join_by_command(&mut self, name: &str) {
        let line = format!("broker join {name}");
        let is_interrupted = self.random.random_ratio(1, 3);
        if is_interrupted {
            let interrupted = self.cluster.spawn(&line);
            std::thread::park_timeout(Duration::from_millis(self.random.random_range(20..300)));
            drop(interrupted);
        }
        let running = self.cluster.spawn(&line);
        self.meet_joining_broker(name);
        let ending = running.finish();
        match &self.stopped {
            Some((stopped, _)) => {
                let is_named = ending.err.contains(&format!("  {stopped} at "));
                assert!(ending.code == 4 && is_named, "{ending:?}");
            }
            None => assert_eq!(ending.code, 0, "{ending:?}"),
        }
        if !is_interrupted {
            self.check_join_warnings(&ending.err);
        }
    }

    fn stop_or_return(&mut self) {
        let Some((name, missed)) = self.stopped.take() else {
            if self.cluster.running().len() > 1 {
                let name = self.any_broker();
                self.cluster.stop(&name);
                self.stopped = Some((name, Vec::new()));
                self.rebalance();
            }
            return;
        };
        self.cluster.resume(&name);
        self.rebalance();
        let findings = self.cluster.findings();
        assert!(self.agree() || !findings.is_empty(), "the doctor misses a difference");
        let fixes = findings.iter().filter_map(|own| own["fix"].as_str()?.split('`').nth(1));
        for fix in fixes.filter(|fix| fix.starts_with("rmq topic purge")) {
            let (line, _name_servers) = fix.split_once(" -n ").unwrap_or((fix, ""));
            self.cluster.expect(0, line.trim_start_matches("rmq "));
        }
        let ending = self.cluster.rmq("cluster align");
        if ending.code != 0 {
            // Only a command of its own removes a mark or shortens a retention.
            assert!(ending.code == 4 && ending.err.contains("by hand"), "{ending:?}");
            for line in
                missed.iter().filter(|own| own.contains(" keep ") || own.contains("retention"))
            {
                self.cluster.expect(0, line);
            }
        }
        self.check_agreement();
    }

    fn retire(&mut self) {
        if self.cluster.running().len() < 2 {
            return;
        }
        let name = self.any_broker();
        // The groups that never consume are only marked, and do not show how they would read.
        // The others are offline, and only a stopped master may have seen how they read.
        let doubtful = &self.groups[if self.stopped.is_some() { 0 } else { 2 }..];
        let mut moves = Vec::from_iter(doubtful.iter().map(|group| format!("--move {group}")));
        moves.extend(self.stopped.is_some().then(|| format!("--move {LATE}")));
        let line = format!("broker retire {name} --idle 1ms --patience 30s {}", moves.join(" "));
        if self.random.random_ratio(1, 3) {
            let interrupted = NodeProcess::spawn(&mut self.cluster.command(&line));
            std::thread::park_timeout(Duration::from_millis(self.random.random_range(20..300)));
            drop(interrupted);
            if self.random.random() {
                self.repeatable.extend(self.owed.keys().map(|(_, label)| label.clone()));
                self.pull();
                self.pop();
            }
        }
        self.retire_as_told(&name, &line);
        self.cluster.remove(&name);
        self.check_agreement();
        self.check_waiting();
    }

    fn agree(&self) -> bool {
        let of = |broker: &String| {
            let topics = self.cluster.topics(broker);
            let groups = self.cluster.groups(broker);
            let topics = self.topics.iter().map(|topic| topics[topic].clone());
            Vec::from_iter(topics.chain(self.groups.iter().map(|group| groups[group].clone())))
        };
        let tables = Vec::from_iter(self.cluster.running().iter().map(of));
        tables.iter().all(|table| *table == tables[0] && !table.contains(&Value::Null))
    }

    fn check_agreement(&self) {
        assert_eq!(self.cluster.findings(), [Value::Null; 0]);
        assert!(self.agree(), "the masters differ");
    }

    fn check_waiting(&self) {
        let text = |row: &Value, key: &str| row[key].as_str().unwrap().to_owned();
        let mut expected = self.delayed.clone();
        for row in self.cluster.rows("message waiting --list --count 1000") {
            let (topic, due) = expected.remove(&text(&row, "msgId")).expect("waits once");
            assert_eq!(text(&row, "topic"), topic);
            assert!(due.is_none_or(|due| row["due"] == due as u64), "{row}");
        }
        assert_eq!(expected, BTreeMap::new(), "these delayed messages are lost");
        if !self.letters.is_empty() {
            let rows = self.cluster.rows(&format!("dlq list {PULLS} --count 1000"));
            let mut letters = Vec::from_iter(rows.iter().map(|row| text(row, "msgId")));
            letters.sort();
            assert_eq!(letters, Vec::from_iter(self.letters.clone()));
        }
    }
}

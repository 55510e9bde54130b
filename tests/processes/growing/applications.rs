//! The impolite consumers of a history: a slow one that commits late, two that broadcast, an ordered one
//! that is stopped, and one that is not deployed yet. Each has a topic of its own.
//!
//! The last three read on a retiring broker only if the command names them. Otherwise they lose its messages.

use std::collections::BTreeMap;

use rand::RngExt;
use rmq_protocol::frame::Request;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use serde_json::json;

use super::History;
use super::member::Member;
use crate::support::requests::{commit, committed};
use crate::support::waiting::until;

const SLOW: &str = "mailer";
const SLOW_TOPIC: &str = "Mails";
const BROADCASTS: &str = "caches";
const BROADCAST_TOPIC: &str = "Prices";
const ORDERED: &str = "ledger";
const ORDERED_TOPIC: &str = "Bookings";
pub const LATE: &str = "archive";
const LATE_TOPIC: &str = "Invoices";

pub struct Applications {
    slow: Member,
    /// The messages that the slow consumer has got and not committed, by broker.
    in_hand: BTreeMap<String, Vec<String>>,
    /// A label for each time that the slow consumer may get a message again.
    allowed_repeats: Vec<String>,
    caches: [Member; 2],
    are_caches_online: bool,
    /// The broker that gets the ordered messages, which all have one key.
    ordered_broker: String,
    /// The ordered messages that are not consumed yet, the oldest first.
    sequence: Vec<String>,
    /// The broker to which each message was sent.
    origins: BTreeMap<String, String>,
}

impl Applications {
    pub fn new() -> Self {
        Self {
            slow: Member::sharing(SLOW, SLOW_TOPIC),
            in_hand: BTreeMap::new(),
            allowed_repeats: Vec::new(),
            caches: ["cache-1", "cache-2"]
                .map(|id| Member::broadcasting(BROADCASTS, id, BROADCAST_TOPIC)),
            are_caches_online: true,
            ordered_broker: "a".to_owned(),
            sequence: Vec::new(),
            origins: BTreeMap::new(),
        }
    }
}

impl History {
    pub fn start_applications(&mut self) {
        self.command(format!(
            "topic create {SLOW_TOPIC} {BROADCAST_TOPIC} {ORDERED_TOPIC} {LATE_TOPIC} --queues 1"
        ));
        for group in [SLOW, BROADCASTS, ORDERED, LATE] {
            self.command(format!("group create {group}"));
        }
        self.rebalance();
        for broker in self.cluster.running() {
            self.apps.slow.commit(&broker, &self.apps.slow.positions());
            self.read_in_order(&broker);
        }
    }

    /// Lets the online members find the running brokers and their queues.
    pub fn rebalance(&mut self) {
        self.apps.slow.rebalance(&self.cluster);
        if self.apps.are_caches_online {
            self.apps.caches.iter_mut().for_each(|cache| cache.rebalance(&self.cluster));
        }
    }

    pub fn send_to_applications(&mut self) {
        for _ in 0..self.random.random_range(1..4) {
            let broker = self.any_broker();
            self.send_for(&broker, SLOW_TOPIC, &[SLOW]);
            if self.random.random() {
                self.send_broadcast(&broker);
            }
            if self.random.random() {
                self.send_for(&broker, LATE_TOPIC, &[LATE]);
            }
        }
        if self.cluster.running().contains(&self.apps.ordered_broker) {
            self.send_in_order();
        }
    }

    fn send_broadcast(&mut self, broker: &str) {
        let members = self.apps.caches.each_ref().map(|cache| cache.id);
        self.send_for(broker, BROADCAST_TOPIC, &members);
    }

    fn send_for(&mut self, broker: &str, topic: &str, readers: &[&'static str]) -> String {
        let label = self.name(topic);
        self.cluster.send(broker, (topic, 0), &label, "");
        self.owed.extend(readers.iter().map(|reader| ((*reader, label.clone()), topic.to_owned())));
        self.apps.origins.insert(label.clone(), broker.to_owned());
        label
    }

    pub fn consume_slowly(&mut self) {
        self.rebalance();
        let broker = self.any_broker();
        if self.random.random_ratio(1, 3) {
            self.apps.slow.commit(&broker, &self.apps.slow.positions());
            self.apps.in_hand.remove(&broker);
        }
        self.read_slowly(&broker, 2);
        if self.apps.are_caches_online {
            let cache = self.random.random_range(0..2);
            self.read_broadcast(cache, &broker, 2);
        }
    }

    fn read_slowly(&mut self, broker: &str, most: usize) {
        for label in self.apps.slow.read(&self.cluster, broker, most) {
            self.apps.in_hand.entry(broker.to_owned()).or_default().push(label.clone());
            match self.apps.allowed_repeats.iter().position(|allowed| *allowed == label) {
                Some(position) => drop(self.apps.allowed_repeats.swap_remove(position)),
                None => self.got(SLOW, vec![label]),
            }
        }
    }

    fn read_broadcast(&mut self, cache: usize, broker: &str, most: usize) {
        let cache = &self.apps.caches[cache];
        self.got(cache.id, cache.read(&self.cluster, broker, most));
    }

    pub fn stop_or_start_broadcast(&mut self) {
        self.apps.are_caches_online = !self.apps.are_caches_online;
        if !self.apps.are_caches_online {
            self.apps.caches.iter_mut().for_each(|cache| cache.leave(&self.cluster));
        }
        self.rebalance();
    }

    fn finish_broadcast(&mut self, broker: &str) {
        self.apps.are_caches_online = true;
        self.rebalance();
        for cache in 0..2 {
            self.read_broadcast(cache, broker, usize::MAX);
        }
    }

    /// The ordered consumer starts, consumes what `broker` has, and stops again.
    fn read_in_order(&mut self, broker: &str) {
        let queue = json!({"topic": ORDERED_TOPIC, "brokerName": broker, "queueId": 0});
        let lock =
            json!({"clientId": ORDERED, "consumerGroup": ORDERED, "mqSet": [queue]}).to_string();
        self.cluster.ok(broker, &Request::of(RequestCode::LockBatchMq).with_body(lock.clone()));
        let labels = self.cluster.pull(broker, ORDERED, ORDERED_TOPIC, usize::MAX);
        self.cluster.ok(broker, &Request::of(RequestCode::UnlockBatchMq).with_body(lock));
        assert!(
            self.apps.sequence.starts_with(&labels),
            "{labels:?} overtake {:?}",
            self.apps.sequence
        );
        self.apps.sequence.drain(..labels.len());
        self.got(ORDERED, labels);
    }

    /// The late consumer begins at the first message.
    fn read_late(&mut self, broker: &str) {
        let mut offset = committed(LATE, (LATE_TOPIC, 0));
        offset.fields.set("setZeroIfNotFound", "false");
        if self.cluster.peer(broker).ask(&offset).response_code() != ResponseCode::Success {
            self.cluster.ok(broker, &commit(LATE, (LATE_TOPIC, 0), 0));
        }
        self.got(LATE, self.cluster.pull(broker, LATE, LATE_TOPIC, usize::MAX));
    }

    /// A producer finds the joining `broker` before the consumers do, and sends as soon as it may.
    pub fn meet_joining_broker(&mut self, broker: &str) {
        until("the join has opened the topics without consumers", || {
            self.cluster.is_open(broker, LATE_TOPIC)
        });
        if !self.apps.are_caches_online {
            // The join has advised that.
            self.apps.caches.iter().for_each(|cache| cache.begin_at_first(&self.cluster, broker));
        }
        if self.cluster.is_open(broker, BROADCAST_TOPIC) {
            self.send_broadcast(broker);
        }
        self.rebalance();
    }

    /// Checks that a join has named the broadcasting group if it could not wait for it.
    pub fn check_join_warnings(&self, warnings: &str) {
        let is_named = warnings.contains(&format!("{BROADCASTS} broadcasts {BROADCAST_TOPIC}"));
        assert_eq!(is_named, !self.apps.are_caches_online, "{warnings}");
    }

    /// Runs the retirement `line` to its end, and does what the command asks for.
    pub fn retire_as_told(&mut self, broker: &str, line: &str) {
        self.rebalance();
        let mut line = line.to_owned();
        for _ in 0..5 {
            let mut running = self.cluster.spawn(&line);
            while let Some(note) = running.next_line() {
                self.follow_note(broker, &note);
            }
            let ending = running.finish();
            if ending.code == 0 {
                assert!(self.stopped.is_none(), "a stopped master may know further groups");
                return self.after_retirement(broker, &line);
            }
            assert_eq!(ending.code, 4, "{ending:?}");
            if ending.err.contains("for the groups of an absent master") {
                assert!(self.stopped.is_some(), "{ending:?}");
                self.stop_or_return();
                continue;
            }
            assert!(ending.err.contains("--give-up"), "{ending:?}");
            line += &self.follow_refusal(broker, &ending.err);
        }
        panic!("the advice of `rmq {line}` does not help");
    }

    fn follow_note(&mut self, broker: &str, note: &str) {
        if note.contains(&format!("Waiting for the unconsumed messages of {ORDERED} ")) {
            self.read_in_order(broker);
        }
        if note.contains(&format!("Waiting for the broadcast messages of {BROADCASTS} ")) {
            self.finish_broadcast(broker);
        }
    }

    /// Starts the consumers of the unread messages, or returns the options that give them up.
    fn follow_refusal(&mut self, broker: &str, refusal: &str) -> String {
        let mut options = String::new();
        for word in refusal.split([' ', '\n', '`', '\'']) {
            let Some((name, _count)) = word.split_once('=') else { continue };
            let topic = name.split('@').next().unwrap();
            if self.random.random() {
                options += &format!(" --give-up {word}");
                self.give_up(broker, topic);
            } else if topic == LATE_TOPIC {
                self.read_late(broker);
            } else {
                self.finish_broadcast(broker);
            }
        }
        options
    }

    /// The messages can still arrive, if a master that returns knows their group.
    fn give_up(&mut self, broker: &str, topic: &str) {
        let origins = &self.apps.origins;
        let is_given_up = |label: &String| label.starts_with(topic) && origins[label] == broker;
        self.repeatable.extend(origins.keys().filter(|label| is_given_up(label)).cloned());
        self.owed.retain(|(_, label), _| !is_given_up(label));
    }

    fn after_retirement(&mut self, broker: &str, line: &str) {
        self.apps.allowed_repeats.extend(self.apps.in_hand.remove(broker).unwrap_or_default());
        self.rebalance();
        if self.random.random() {
            // The slow consumer learns of the move, gets the moved messages, and only then commits its old offsets.
            let old = self.apps.slow.positions();
            for broker in self.cluster.running() {
                self.read_slowly(&broker, usize::MAX);
                self.apps.slow.commit(&broker, &self.apps.slow.positions());
                self.apps.in_hand.remove(&broker);
            }
            self.apps.slow.commit(broker, &old);
            let again = self.cluster.expect(0, line);
            assert!(!again.err.contains("Moved"), "{again:?}");
        }
        if self.apps.ordered_broker == broker {
            let has_topic =
                |other: &String| other != broker && self.cluster.is_open(other, ORDERED_TOPIC);
            self.apps.ordered_broker = self.cluster.running().into_iter().find(has_topic).unwrap();
            // A new message overtakes any that was moved.
            self.send_in_order();
        }
    }

    fn send_in_order(&mut self) {
        let broker = self.apps.ordered_broker.clone();
        let label = self.send_for(&broker, ORDERED_TOPIC, &[ORDERED]);
        self.apps.sequence.push(label);
    }

    pub fn finish_applications(&mut self) {
        self.read_in_order(&self.apps.ordered_broker.clone());
        for broker in self.cluster.running() {
            self.finish_broadcast(&broker);
            self.read_slowly(&broker, usize::MAX);
            self.read_late(&broker);
        }
    }
}

//! Random histories of two clusters, which are copied into each other by backups and mirrors.
//!
//! Whenever a command reports success, the target has each message once, and each group gets exactly
//! its rest (`verdict.rs`). A command may fail only after a disturbance, or if it would skip a message.
//! It must succeed after the topics of the target are deleted. The test knows nothing of how copies
//! are marked.

mod rare;
mod side;
mod verdict;

use std::collections::BTreeSet;
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, IteratorRandom};
use rand::{RngExt, SeedableRng};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

use self::side::{Place, Queue, Side, TOPICS, label};
use self::verdict::{Carried, Verdict};
use crate::support::node_process::{self, NodeProcess};
use crate::support::requests::{commit, create_group, purge, request, set_policy};
use crate::support::runs::{Run, sized};
use crate::support::waiting::until;

const GROUPS: [&str; 2] = ["billing", "audit"];
const BROKERS: [&[&str]; 5] = [&["a"], &["a", "b"], &["b"], &["a", "b"], &["x", "y"]];
const SOURCE: usize = 0;
const TARGET: usize = 1;

/// A name, a weight, and what happens.
type Event = (&'static str, u32, fn(&mut History));

/// Each history has the first two events, and about half of the others.
const EVENTS: [Event; 18] = [
    ("send", 6, |h| h.send(SOURCE, "m", "")),
    ("consume", 5, |h| h.consume(SOURCE)),
    ("reset", 3, History::reset),
    ("dead letter", 3, History::bury),
    ("send again", 2, History::send_again),
    ("long timer", 1, |h| h.send(SOURCE, "late", "TIMER_DELAY_SEC\u{1}7200\u{2}")),
    ("short timer", 1, |h| h.disturbed().send(SOURCE, "soon", "TIMER_DELAY_MS\u{1}400\u{2}")),
    ("foreign message", 1, |h| h.disturbed().send(TARGET, "foreign", "")),
    ("grow", 2, History::grow),
    ("delete", 1, |h| h.disturbed().delete()),
    ("clean", 2, |h| h.disturbed().clean()),
    ("purge in the source", 2, |h| h.purge(SOURCE)),
    ("purge in the target", 1, |h| h.disturbed().purge(TARGET)),
    ("retention", 2, History::expire),
    ("kill", 1, History::kill),
    ("backup", 1, History::back_up),
    ("mirror", 2, History::mirror_for_a_while),
    ("interrupted copy", 1, History::interrupt),
];

struct History {
    random: StdRng,
    mirror: Option<NodeProcess>,
    /// Source and target. They change places when the clients move.
    sides: [Side; 2],
    carried: [Carried; 2],
    home: tempfile::TempDir,
    /// A full backup of the source, and those that continue it.
    files: Vec<String>,
    /// What has made copies: the mirror of each direction, and each full backup.
    writers: BTreeSet<String>,
    /// The address of the side that has lost its topics after a mirror had copied from it.
    emptied: Option<String>,
    /// The last number in the name of a message or file.
    number: u32,
    /// Whether something has happened that a command may refuse or report.
    is_disturbed: bool,
    /// Numbers of checked successes, and of refusals.
    endings: [u32; 2],
}

#[test]
fn success_means_that_each_group_gets_its_rest() {
    let short = Run { length: 0, seed: 1000 };
    let run = Run::from_variables("RMQ_COPY_SECONDS", "RMQ_COPY_SECONDS_SEED", short);
    let began = Instant::now();
    for seed in run.seed.. {
        println!("RMQ_COPY_SECONDS_SEED={seed}");
        History::new(seed).run();
        if began.elapsed().as_secs() >= run.length {
            break;
        }
    }
}

impl History {
    fn new(seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let sides = [(); 2].map(|()| Side::start(BROKERS.choose(&mut random).unwrap()));
        println!("from {:?} to {:?}", sides[SOURCE].names, sides[TARGET].names);
        let topics = &TOPICS[..1 + usize::from(random.random_ratio(1, 4))];
        for broker in 0..sides[SOURCE].names.len() {
            let source = &sides[SOURCE];
            topics
                .iter()
                .for_each(|topic| source.create((topic, broker, random.random_range(1..3))));
            GROUPS.iter().for_each(|group| drop(source.ok(broker, &create_group(group))));
        }
        Self {
            random,
            mirror: None,
            sides,
            carried: Default::default(),
            home: tempfile::tempdir().unwrap(),
            files: Vec::new(),
            writers: BTreeSet::new(),
            emptied: None,
            number: 0,
            is_disturbed: false,
            endings: [0; 2],
        }
    }

    fn run(mut self) {
        let others = EVENTS[2..].iter().filter(|_| self.random.random());
        let events: Vec<_> = EVENTS[..2].iter().chain(others).collect();
        let mirrors = *[0.0, 0.5, 0.5, 1.0].choose(&mut self.random).unwrap();
        // Each round has a checked copy.
        for _ in 0..sized(2, 5) {
            for _ in 0..self.random.random_range(3..16) {
                let (name, _, event) = events.choose_weighted(&mut self.random, |e| e.1).unwrap();
                println!("{name}");
                event(&mut self);
            }
            self.copy(mirrors, false);
            if self.random.random_ratio(1, 4) {
                println!("the groups move");
                (0..4).for_each(|_| self.consume(TARGET));
                self.send(SOURCE, "m", "");
                self.copy(mirrors, true);
            }
            if self.random.random_ratio(1, 3) {
                println!("all clients move");
                self.sides.reverse();
                self.carried.reverse();
                self.files.clear();
                // A purge in the former source is now one in the target.
                self.is_disturbed |= !self.sides[TARGET].expired.is_empty();
            }
        }
        println!("{} successes, {} refusals", self.endings[0], self.endings[1]);
    }

    fn disturbed(&mut self) -> &mut Self {
        self.is_disturbed = true;
        self
    }

    fn name(&mut self, kind: &str) -> String {
        self.number += 1;
        format!("{kind}{}", self.number)
    }

    /// Any queue to which producers send.
    fn queue(&mut self, side: usize) -> (Place, Queue) {
        let queues = self.sides[side].queues().into_iter();
        let queue = queues.filter(|(place, _)| !place.0.starts_with('%')).choose(&mut self.random);
        queue.unwrap_or_else(|| {
            self.sides[side].create((TOPICS[0], 0, 1));
            self.queue(side)
        })
    }

    fn broker(&mut self) -> (&mut Side, usize) {
        let side = self.random.random_range(0..2);
        let broker = self.random.random_range(0..self.sides[side].names.len());
        println!("  broker {broker} of side {side}");
        (&mut self.sides[side], broker)
    }

    fn send(&mut self, side: usize, kind: &str, more: &str) {
        let (place, _) = self.queue(side);
        for _ in 0..if kind == "m" { self.random.random_range(1..40) } else { 1 } {
            let name = self.name(kind);
            let properties = format!("{more}UNIQ_KEY\u{1}{name}\u{2}label\u{1}{name}\u{2}");
            self.sides[side].send(place, &properties, name.as_bytes());
        }
        println!("  up to {} to {place:?}", self.number);
    }

    /// An application sends a message that it has received, with its id and its properties.
    fn send_again(&mut self) {
        let (place, queue) = self.queue(SOURCE);
        let name = self.name("again");
        let plain = queue.messages.iter().filter(|own| label(own).starts_with('m'));
        let Some(message) = plain.choose(&mut self.random) else { return };
        println!("  {} as {name}", label(message));
        let [old, new] = [label(message), &name].map(|name| format!("label\u{1}{name}"));
        self.sides[SOURCE].send(place, &message.properties.replace(&old, &new), &message.body);
    }

    fn commit(&mut self, side: usize, lowest: fn(&Queue, &str) -> i64) {
        let (place, queue) = self.queue(side);
        let group = GROUPS[self.random.random_range(0..2)];
        let lowest = lowest(&queue, group).clamp(queue.min, queue.max());
        let offset = self.random.random_range(lowest..queue.max() + 9).min(queue.max());
        println!("  {group} at {offset} of {place:?}");
        self.sides[side].ok(place.1, &commit(group, (place.0, place.2), offset));
    }

    fn consume(&mut self, side: usize) {
        self.commit(side, |queue, group| queue.offsets.get(group).map_or(0, |at| *at));
    }

    fn reset(&mut self) {
        self.commit(SOURCE, |_, _| 0);
    }

    /// A group gives up a message. No message becomes a dead letter twice.
    fn bury(&mut self) {
        let (place, queue) = self.queue(SOURCE);
        let group = GROUPS[self.random.random_range(0..2)];
        let Some(message) = queue.messages.choose(&mut self.random) else { return };
        if std::fs::File::create_new(self.home.path().join(label(message))).is_ok() {
            println!("  {} of {group}", label(message));
            let fields = format!("offset={},group={group},delayLevel=-1", message.physical_offset);
            let back = request(RequestCode::ConsumerSendMsgBack, &fields);
            until("the letter is stored", || {
                self.sides[SOURCE].ask(place.1, &back).response_code() == ResponseCode::Success
            });
        }
    }

    fn grow(&mut self) {
        let (side, broker) = self.broker();
        let count = side.queues().keys().filter(|at| (at.0, at.1) == (TOPICS[0], broker)).count();
        side.create((TOPICS[0], broker, count as i32 + 1));
    }

    /// Deletes a topic. The source gets it again; in the target, consumers store their offsets again.
    fn delete(&mut self) {
        let at = self.random.random_range(0..2);
        println!("  on side {at}");
        let side = &mut self.sides[at];
        let is_mirrored = self.mirror.is_some();
        side.waiting();
        let queues = side.queues();
        side.delete(TOPICS[0]);
        for ((topic, broker, id), queue) in queues.iter().filter(|(at, _)| at.0 == TOPICS[0]) {
            if at == SOURCE {
                side.create((topic, *broker, id + 1));
            } else if !is_mirrored {
                side.ask(*broker, &commit(GROUPS[0], (topic, *id), queue.max()));
            }
        }
    }

    fn clean(&mut self) {
        // A message that is copied and deleted at once would never be seen in the target.
        self.mirror = None;
        let (side, broker) = self.broker();
        side.waiting();
        side.clean(broker);
    }

    /// Purges a part of a queue. In the source, this is no disturbance.
    fn purge(&mut self, side: usize) {
        // A message that is copied and purged at once would never be seen in the target.
        self.mirror.take_if(|_| side == TARGET);
        self.sides[side].waiting();
        let ((topic, broker, id), queue) = self.queue(side);
        let offset = self.random.random_range(queue.min..=queue.max());
        println!("  before {offset} of {:?}", (topic, broker, id));
        let request = purge(&format!("topic={topic},queueId={id},offset={offset}"));
        self.sides[side].noting_losses(|side| drop(side.ok(broker, &request)));
    }

    /// Gives a topic of the source the shortest retention, for a moment.
    fn expire(&mut self) {
        // It would create the topic with that retention.
        self.mirror = None;
        self.sides[SOURCE].waiting();
        let ((topic, broker, _), _) = self.queue(SOURCE);
        self.sides[SOURCE].noting_losses(|side| {
            for change in ["+rmq.retention=10s", "-rmq.retention"] {
                side.ok(broker, &set_policy(&format!("topic {topic}"), change));
            }
        });
    }

    fn kill(&mut self) {
        let (side, broker) = self.broker();
        side.restart(broker);
    }

    fn command(&self, line: &str) -> Command {
        println!("  rmq {line}");
        let mut command = node_process::command(self.home.path());
        command.args(line.split(' ')).current_dir(self.home.path());
        command
    }

    fn spawn(&self, line: &str) -> NodeProcess {
        NodeProcess::spawn(self.command(line).stdout(Stdio::null()).stderr(Stdio::null()))
    }

    /// Lets the running commands work for a random time of less than `most` ms.
    fn let_run(&mut self, most: u64) {
        std::thread::park_timeout(Duration::from_millis(self.random.random_range(0..most)));
    }

    fn back_up(&mut self) {
        if self.random.random_ratio(1, 4) {
            self.files.clear();
        }
        let since = self.files.last().map_or(String::new(), |file| format!(" --since {file}"));
        let file = self.name("backup");
        let line = format!("backup create {file}{since} -n {}", self.sides[SOURCE].address);
        let output = self.command(&line).output().unwrap();
        let is_partial = self.is_disturbed && output.status.code() == Some(4);
        assert!(output.status.success() || is_partial, "{output:?}");
        self.files.push(file);
    }

    fn mirror_line(&mut self) -> String {
        self.writers.insert(self.sides[SOURCE].address.clone());
        format!("mirror --from {} --to {}", self.sides[SOURCE].address, self.sides[TARGET].address)
    }

    fn mirror_for_a_while(&mut self) {
        let line = self.mirror_line();
        self.mirror = self.mirror.take().or_else(|| Some(self.spawn(&line)));
        self.let_run(1300);
    }

    /// A command that copies the source as it is now: with the probability `mirrors`, a mirror.
    fn copy_line(&mut self, mirrors: f64) -> String {
        self.mirror = None;
        if self.random.random_bool(mirrors) {
            return format!("{} --finish --idle 1ms", self.mirror_line());
        }
        self.back_up();
        self.writers.insert(self.files[0].clone());
        format!("backup restore {} -n {}", self.files.join(" "), self.sides[TARGET].address)
    }

    fn interrupt(&mut self) {
        let line = self.copy_line(0.5);
        let _killed = self.spawn(&line);
        self.let_run(150);
    }

    /// Runs a command to its end. Sometimes, the disk of the target is full at first.
    fn complete(&mut self, line: &str) -> Output {
        let ballast = self.random.random_ratio(1, 10).then(|| self.sides[TARGET].fill_disk());
        let child = self.command(line).stdout(Stdio::null()).stderr(Stdio::piped()).spawn();
        if let Some(ballast) = ballast.flatten() {
            self.let_run(600);
            std::fs::remove_file(ballast).unwrap();
        }
        let mut child = NodeProcess(child.unwrap());
        until("the command ends", || child.0.try_wait().unwrap().is_some());
        let said = std::io::read_to_string(child.0.stderr.take().unwrap()).unwrap();
        print!("{said}");
        Output { status: child.0.wait().unwrap(), stdout: Vec::new(), stderr: said.into() }
    }

    /// Whether a command has stopped at a message of the target that the source has removed. It
    /// cannot tell such a message from a foreign one, unless it has made the copy itself.
    fn is_removed_in_the_way(&self, refusal: &Output) -> bool {
        let said = String::from_utf8_lossy(&refusal.stderr);
        if self.writers.len() < 2 || !said.contains("--append") {
            return false;
        }
        let is_occupied = said.contains("not from this backup");
        let removed = &self.sides[SOURCE].expired;
        self.sides[TARGET].queues().iter().any(|((topic, ..), queue)| {
            let is_removed = |name: &str| removed.contains(&(*topic, name.to_owned()));
            GROUPS.iter().any(|group| {
                let [consumed, rest] = queue.split(group);
                let consumed = consumed.into_iter().filter(|_| is_occupied);
                consumed.chain(rest).any(is_removed)
            })
        })
    }

    /// Whether a mirror has stopped because its source was emptied in the meantime, as a target.
    fn is_source_created_again(&self, refusal: &Output) -> bool {
        self.emptied.as_ref() == Some(&self.sides[SOURCE].address)
            && String::from_utf8_lossy(&refusal.stderr).contains("was created again")
    }

    /// Copies the source until a command reports success, and checks the target.
    fn copy(&mut self, mirrors: f64, groups_have_moved: bool) {
        let mut line = self.copy_line(mirrors);
        let before = self.sides[TARGET].queues();
        let mut output = self.complete(&line);
        if !output.status.success() {
            let has_reason = self.is_disturbed
                || self.is_removed_in_the_way(&output)
                || self.is_source_created_again(&output);
            assert!(has_reason, "the command has failed without a reason");
            self.endings[1] += 1;
            line += " --append";
            output = self.complete(&line);
        }
        if !output.status.success() {
            println!("the target is emptied");
            self.sides.iter().for_each(|side| drop(side.waiting()));
            TOPICS.iter().for_each(|topic| self.sides[TARGET].delete(topic));
            self.emptied = self.writers.get(&self.sides[TARGET].address).cloned();
            self.files = Vec::new();
            self.is_disturbed = false;
            return self.copy(mirrors, false);
        }
        let said = String::from_utf8_lossy(&output.stderr);
        let verdict = Verdict {
            source: &self.sides[SOURCE],
            target: &self.sides[TARGET],
            before: &before,
            carried: &self.carried[SOURCE],
            groups_have_moved,
            warnings: if line.ends_with("--append") { &said } else { "" },
            has_left_out_old: said.contains("older than the oldest of the target"),
        };
        let offsets = verdict.check();
        self.carried[SOURCE].extend(offsets);
        self.endings[0] += 1;
    }
}

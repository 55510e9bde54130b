//! Damages every kind of file of a store in every way, on a broker in every role. Prints for each
//! cell how many messages are lost, and whether the damage is mended and reported.
//!
//! The kinds are those that the brokers have written, so a new kind needs no change here.
//! `RMQ_DAMAGE=all` runs all cells, and `RMQ_DAMAGE='Leader Flip'` those with these words in their names.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use rand::{SeedableRng, rngs::StdRng};
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::lists::KvTable;
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::message::received::ReceivedMessage;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

use crate::support::connection::Peer;
use crate::support::damage::{Damage, Files, damaged_messages};
use crate::support::harness::{Ending, Harness, Log, Node};
use crate::support::node_process;
use crate::support::requests::{self, field, request};
use crate::support::runs::number;
use crate::support::waiting::{PATIENCE, Wait};

const QUEUE: (&str, i32) = ("T", 0);
/// Messages before the old copy is taken, and as many after it.
const HALF: usize = 50;
/// The cells of a short run.
const SAMPLE: &str = "Single Zeros commitlog older,Master Deletion commitlog newest,\
    Slave Flip consumequeue/ older,Single Flip index,Master OldCopy deletedTopics.copy,\
    Leader Flip commitlog older,Follower Truncation group/entries,Witness Flip";
/// Cells that need no report: files that rmq does not rely on, and what a crash or an older release leaves too.
const SILENT: &str = "audit/,lock,.bak,rescued/reserve,rmq.format,timercheck,timerlog,consumequeue_ext,\
    OldCopy checkpoint,OldCopy queueEnds,OldCopy .sealed,OldCopy group/applied,OldCopy group-marks/confirmed,\
    Deletion applied.copy,OldCopy .ages,Deletion .ages,Witness OldCopy,Witness Deletion";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Single,
    Master,
    Slave,
    Leader,
    Follower,
    PairFirst,
    PairSecond,
    Witness,
}

/// What is wrong.
type Checked<T = ()> = Result<T, String>;

#[test]
fn damage_loses_only_what_has_no_copy() {
    let wanted = &std::env::var("RMQ_DAMAGE").unwrap_or(SAMPLE.to_owned());
    let usual_seed = if wanted == SAMPLE { 0 } else { rand::random::<u32>().into() };
    let seed = number("RMQ_DAMAGE_SEED").unwrap_or(usual_seed);
    let roles = [
        Role::Single,
        Role::Master,
        Role::Slave,
        Role::Leader,
        Role::Follower,
        Role::PairFirst,
        Role::PairSecond,
        Role::Witness,
    ];
    let cells: Vec<bool> = std::thread::scope(|scope| {
        // Extensions change the entries of consume queues, so their cells have brokers of their own.
        let passes = if wanted == SAMPLE { &[false][..] } else { &[false, true] };
        let run = move |role| -> Vec<bool> {
            passes.iter().flat_map(|extends| run_cells(role, *extends, wanted, seed)).collect()
        };
        let threads = roles.map(|role| scope.spawn(move || run(role)));
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    });
    let failed = cells.iter().filter(|passes| !**passes).count();
    println!("{failed} of {} cells fail, RMQ_DAMAGE_SEED={seed}", cells.len());
    assert!(failed == 0 && cells.len() >= wanted.split(',').count());
}

fn run_cells(role: Role, extends: bool, wanted: &str, seed: u64) -> Vec<bool> {
    let mut brokers = Brokers::new(role, extends);
    let (old, _) = brokers.fill(0).unwrap();
    let (new, messages) = brokers.fill(HALF).unwrap();
    let mut kinds = Vec::from_iter(kinds(&brokers.store(brokers.victim), &old, &new));
    // Once this file is deleted, a member takes its store for a copy, and reports that in each cell.
    kinds.sort_by_key(|(kind, _)| kind == "group-marks/confirmed");
    let mut damages = Damage::ALL;
    let mut passes = Vec::new();
    damages.sort_by_key(|damage| *damage == Damage::Deletion);
    for (kind, path) in kinds {
        for damage in damages {
            let name = format!("{:10} {:10} {kind:38}", format!("{role:?}"), format!("{damage:?}"));
            let matches = |words: &str| words.split(' ').all(|word| name.contains(word));
            let is_wanted = wanted == "all" || wanted.split(',').any(matches);
            if !is_wanted || extends != kind.starts_with("consumequeue_ext") {
                continue;
            }
            new.restore(&brokers.stores());
            let seed = seed + u64::from(crc32fast::hash(name.as_bytes()));
            damage.inflict(&path, &old, &mut StdRng::seed_from_u64(seed));
            if Files::of(&brokers.stores()) == new {
                continue;
            }
            let outcome = brokers.judge(&path, &new, &messages, SILENT.split(',').any(matches));
            brokers.kill();
            passes.push(outcome.is_ok());
            let explain = |wrong| format!("FAILS: {wrong}\n{}", brokers.warnings());
            println!("{name} {}", outcome.unwrap_or_else(explain));
        }
    }
    passes
}

/// One file of each kind. Of numbered files, the newest one, and the one that was the newest in `old`.
fn kinds(store: &Path, old: &Files, new: &Files) -> BTreeMap<String, PathBuf> {
    let newest = |files: &Files| -> BTreeMap<String, PathBuf> {
        let used = files.iter().filter(|(_, content)| **content != vec![0; content.len()]);
        let named = used.filter_map(|(path, _)| {
            let name = path.strip_prefix(store).ok()?.to_str()?;
            let is_other_queue = name.starts_with("consumequeue") && !name.contains("/T/");
            (!is_other_queue).then(|| (name.trim_end_matches(char::is_numeric).into(), path.into()))
        });
        named.collect()
    };
    let mut older = newest(old);
    let mut kinds = BTreeMap::new();
    for (kind, path) in newest(new) {
        match older.remove(&kind).filter(|older| *older != path) {
            Some(older) => {
                kinds.extend([(format!("{kind} older"), older), (kind + " newest", path)])
            }
            None => kinds.extend([(kind, path)]),
        }
    }
    kinds
}

fn require(holds: bool, wrong: impl Into<String>) -> Checked {
    if holds { Ok(()) } else { Err(wrong.into()) }
}

const NODES: [&str; 3] = ["n0", "n1", "n2"];

/// One, two or three brokers. The first one is the master.
struct Brokers {
    harness: Harness,
    ports: Vec<u16>,
    victim: usize,
    extends: bool,
    running: Vec<Arc<Node>>,
    /// Of a pair. The controller has the store and the log with the number 2, and is the first to run.
    controller_port: Option<u16>,
}

impl Brokers {
    fn new(role: Role, extends: bool) -> Self {
        let (count, victim) =
            [(1, 0), (2, 0), (2, 1), (3, 0), (3, 1), (2, 0), (2, 1), (2, 2)][role as usize];
        let is_pair = matches!(role, Role::PairFirst | Role::PairSecond | Role::Witness);
        let mut harness = Harness::new();
        harness.start_and_wait(harness.name_server("namesrv").with_log(Log::FileOfLastRun));
        let ports = NODES.map(|name| harness.port(name));
        Self {
            harness,
            ports: ports[..count].to_vec(),
            victim,
            extends,
            running: Vec::new(),
            controller_port: is_pair.then_some(ports[2]),
        }
    }

    fn stores(&self) -> PathBuf {
        self.harness.stores()
    }

    fn store(&self, node: usize) -> PathBuf {
        self.harness.store(NODES[node])
    }

    fn log(&self, node: usize) -> String {
        self.harness.node(NODES[node]).log()
    }

    fn start(&mut self) -> Checked {
        self.launch()?;
        self.until_first_leads()
    }

    fn launch(&mut self) -> Checked {
        if self.controller_port.is_some() {
            let controller = self.harness.controller(NODES[2]).with_log(Log::FileOfLastRun);
            self.running.push(self.harness.start_and_wait(controller.with_log_level("info")));
        }
        for (node, name) in NODES.into_iter().enumerate().take(self.ports.len()) {
            let role = match (self.ports.len(), node, self.controller_port) {
                (_, _, Some(port)) => format!(
                    "enableControllerMode=true controllerAddr=127.0.0.1:{port} preferredLeaderId=n0 \
                     brokerElectionPriority={node} groupDrainSeconds=0"
                ),
                (2, 1, _) => "brokerRole=SLAVE brokerId=1".to_owned(),
                (3, ..) => format!(
                    "enableDLegerCommitLog=true preferredLeaderId=n0 groupDrainSeconds=0 \
                     dLegerSelfId=n{node} dLegerPeers={}",
                    self.harness.group_peers(&NODES)
                ),
                _ => String::new(),
            };
            let settings = format!(
                "{role} namesrvAddr={} brokerName=b brokerIP2=127.0.0.1 slaveReadEnable=true \
                 mappedFileSizeCommitLog=16384 mappedFileSizeConsumeQueue=800 \
                 enableConsumeQueueExt={} mappedFileSizeConsumeQueueExt=65536 \
                 autoCreateTopicEnable=false autoCreateSubscriptionGroup=false \
                 authenticationMetadataProvider=org.apache.rocketmq.Local",
                self.harness.name_servers(),
                self.extends
            );
            let settings: Vec<_> = settings.split_whitespace().collect();
            let broker = self.harness.broker(name, &settings).with_own_home();
            let broker = broker.with_log(Log::FileOfLastRun).with_log_level("info");
            self.running.push(self.harness.start(broker));
            // The first broker of a pair waits for the second.
            if self.controller_port.is_none() || node == 1 {
                self.soon(|brokers| brokers.figure(node, "commitLogMaxOffset"))?;
            }
        }
        Ok(())
    }

    fn until_first_leads(&mut self) -> Checked {
        self.soon(|brokers| brokers.lists(0, RequestCode::GetBrokerConfig, "brokerId=0\n"))
    }

    /// The master of a pair stops last, so its last entries have no copy. Without them, the pair must
    /// wait until an operator accepts that.
    fn recover_pair(&mut self) -> Checked {
        let line = format!("cluster recover b -n {}", self.harness.name_servers());
        self.soon(|brokers| {
            let question = Ending::of(&mut brokers.harness.command(&line)).err;
            require(question.contains("All members of b run"), question)
        })?;
        let ending = Ending::of(self.harness.command(&line).arg("--yes"));
        require(ending.code == 0, ending.err)
    }

    /// Stops the master last.
    fn stop(&mut self) -> Checked {
        let have_stopped = self.running.iter().rev().all(|node| node.stop());
        self.kill();
        require(have_stopped, "a stop fails")
    }

    /// Kills the controller and the brokers.
    fn kill(&mut self) {
        for node in self.running.drain(..) {
            node.kill_if_started();
        }
    }

    /// Repeats `check` until it succeeds, a broker exits, or it has taken too long.
    #[allow(clippy::disallowed_methods, reason = "a cell that fails must not end the others")]
    fn soon<T>(&mut self, mut check: impl FnMut(&Self) -> Checked<T>) -> Checked<T> {
        let seconds = std::env::var("RMQ_DAMAGE_PATIENCE").ok().map(|text| text.parse().unwrap());
        let wait = Wait::begin();
        let deadline = Instant::now() + seconds.map_or(PATIENCE, Duration::from_secs);
        loop {
            if let Some(node) = self.running.iter().find(|node| node.exit_status().is_some()) {
                return Err(format!("{} exits: {}", node.name, node.log()));
            }
            match check(self) {
                Err(_) if Instant::now() < deadline => std::thread::sleep(wait.interval()),
                result => return result,
            }
        }
    }

    fn ask(&self, node: usize, request: &Request) -> Checked<Frame> {
        let peer = Peer::try_connect(([127, 0, 0, 1], self.ports[node]));
        let answer = peer.and_then(|mut peer| peer.try_ask(request));
        answer.map_err(|error| format!("n{node}: {error}"))
    }

    fn confirmed(&self, node: usize, request: &Request) -> Checked<Frame> {
        let answer = self.ask(node, request)?;
        require(
            answer.response_code() == ResponseCode::Success,
            format!("n{node} refuses: {:?}", answer.remark),
        )
        .map(|()| answer)
    }

    fn lists(&self, node: usize, code: RequestCode, text: &str) -> Checked {
        let answer = self.confirmed(node, &Request::of(code))?;
        require(
            String::from_utf8_lossy(answer.body()).contains(text),
            format!("n{node} lacks {text:?}"),
        )
    }

    fn figure(&self, node: usize, name: &str) -> Checked<usize> {
        let answer =
            self.confirmed(node, &request(RequestCode::GetBrokerRuntimeInfo, "damage=true"))?;
        let figure = KvTable::decode(answer.body()).unwrap().table.remove(name);
        figure.and_then(|figure| figure.parse().ok()).ok_or(format!("n{node} has no {name}"))
    }

    /// Returns the offset of the message.
    fn send(&mut self, queue: (&str, i32), number: usize) -> Checked<i64> {
        let send = requests::send(queue, number, format!("<{number:03}>").repeat(60));
        Ok(field(&self.soon(|brokers| brokers.confirmed(0, &send))?, "queueOffset").unwrap())
    }

    /// Adds messages and settings. Returns the files of all stores, and all messages.
    fn fill(&mut self, first: usize) -> Checked<(Files, Vec<ReceivedMessage>)> {
        self.start()?;
        let name = format!("After{first}");
        let topics = ["T", "Deleted", &name].map(requests::create_topic);
        for change in topics.iter().chain(&["G", &name].map(requests::create_group)) {
            self.soon(|brokers| brokers.confirmed(0, change))?;
        }
        self.send(("Deleted", 0), 999)?;
        self.soon(Self::have_caught_up)?;
        let mut end = 0;
        for number in first..first + HALF {
            end = self.send(QUEUE, number)? + 1;
        }
        let mut timer = requests::send(("T", 1), 998, "tomorrow".to_owned());
        timer.fields.set("properties", "TIMER_DELAY_SEC\u{1}80000\u{2}");
        let deletion = request(RequestCode::DeleteTopicInBroker, "topic=Deleted");
        let user = request(RequestCode::CreateUser, &format!("username={name}"))
            .with_body(r#"{"password":"secret"}"#);
        for change in [user, timer, deletion, requests::commit("G", QUEUE, first as i64 + 7)] {
            self.soon(|brokers| brokers.confirmed(0, &change))?;
        }
        if self.ports.len() == 2 && self.controller_port.is_none() {
            // A slave copies the tables at its start, and then only every 10 s.
            self.stop().and_then(|()| self.start())?;
        }
        self.soon(|brokers| brokers.have_caught_up().and(brokers.have_settings(first)))?;
        let messages = self.read(0, end)?;
        self.stop().map(|()| (Files::of(&self.stores()), messages))
    }

    fn have_caught_up(&self) -> Checked {
        let ends = (0..self.ports.len()).map(|node| self.figure(node, "commitLogMaxOffset"));
        let ends = ends.collect::<Checked<BTreeSet<_>>>()?;
        let is_group = self.ports.len() == 3 || self.controller_port.is_some();
        let vote =
            !is_group || (0..self.ports.len()).all(|node| node_process::votes(&self.store(node)));
        if self.controller_port.is_some() {
            require(self.figure(0, "pairCopiesInSync")? == 2, "the master is alone")?;
            let lacks_witness = self.lists(0, RequestCode::GetBrokerRuntimeInfo, "WitnessMissing");
            require(lacks_witness.is_err(), "no witness answers")?;
        }
        require(ends.len() == 1 && vote, format!("the logs end at {ends:?}, all vote: {vote}"))
    }

    fn have_settings(&self, first: usize) -> Checked {
        (0..self.ports.len()).try_for_each(|node| {
            self.lists(node, RequestCode::GetAllTopicConfig, &format!("After{first}"))?;
            self.lists(node, RequestCode::GetAllSubscriptionGroupConfig, &format!("After{first}"))?;
            self.lists(node, RequestCode::ListUsers, &format!("After{first}"))?;
            let offset = field(&self.confirmed(node, &requests::committed("G", QUEUE))?, "offset");
            require(offset == Some(first as i64 + 7), format!("n{node} has the offset {offset:?}"))
        })
    }

    /// Reads like a consumer, which continues where the broker says.
    fn read(&mut self, node: usize, end: i64) -> Checked<Vec<ReceivedMessage>> {
        let mut at = 0;
        let mut all = Vec::new();
        while at < end {
            let (next, messages) = self.soon(|brokers| {
                let answer = brokers.ask(node, &requests::pull("G", QUEUE, at))?;
                let pulled = requests::pulled(&answer).filter(|(next, _)| *next > at);
                pulled.ok_or(format!("n{node} serves {at} of {end} messages: {:?}", answer.remark))
            })?;
            all.extend(messages);
            at = next;
        }
        Ok(all)
    }

    /// Runs the brokers after the file at `path` was damaged, and describes the outcome.
    fn judge(
        &mut self,
        path: &Path,
        intact: &Files,
        messages: &[ReceivedMessage],
        may_be_silent: bool,
    ) -> Checked<String> {
        let name = path.strip_prefix(self.store(self.victim)).unwrap().to_str().unwrap();
        // After damage to a witness, the master is examined.
        let victim = self.victim % self.ports.len();
        let end = messages.len() as i64;
        let mut lost = Vec::new();
        if self.ports.len() == 1 && name.starts_with("commitlog") {
            let (_, before) = intact.iter().find(|(at, _)| *at == path).unwrap();
            lost = damaged_messages(before, &fs::read(path).unwrap_or_default());
        }
        let (gone, left): (Vec<_>, Vec<_>) =
            messages.iter().cloned().partition(|m| lost.contains(m));
        self.launch()?;
        if self.controller_port.is_some() && self.victim == 0 && name.starts_with("group/entries") {
            self.recover_pair()?;
        }
        self.until_first_leads()?;
        for node in 0..self.ports.len() {
            let mut read = self.read(node, end)?;
            read.retain(|message| message.queue_offset.0 < end);
            require(
                read == left,
                format!(
                    "n{node} serves {} messages, not the {} intact ones",
                    read.len(),
                    left.len()
                ),
            )?;
        }
        let next = self.send(QUEUE, 997)?;
        require(next >= end, "an offset is used again")?;
        self.read(victim, next + 1)?;
        self.soon(|brokers| brokers.have_caught_up().and(brokers.have_settings(HALF)))?;
        self.soon(|brokers| {
            require(brokers.figure(victim, "scrubPasses")? > 0, "the log is not checked")?;
            require(brokers.figure(victim, "damagedBytes")? == 0, "damage is left")?;
            let log = brokers.log(victim);
            let is_indexed = log.rfind("index is damaged") <= log.rfind("index has caught up");
            require(is_indexed, "the index is not rebuilt")?;
            let counted = brokers.figure(victim, "lostMessages")?;
            require(
                (gone.len()..=lost.len()).contains(&counted),
                format!("{counted} of {} losses are counted", lost.len()),
            )
        })?;
        self.stop()?;
        let mut verify = self.harness.command("store verify");
        let verified = verify.arg(self.store(victim)).output().unwrap();
        let is_mended = verified.status.success();
        let signs = [name.rsplit('/').next().unwrap(), "damage", "rebuilt"];
        let is_reported = signs.iter().any(|sign| self.warnings().contains(sign));
        let outcome =
            format!("lost {:2}  mended {is_mended:5}  reported {is_reported:5}", gone.len());
        require(is_mended, format!("{outcome}\n{}", String::from_utf8_lossy(&verified.stdout)))?;
        require(is_reported || may_be_silent, &outcome)?;
        Ok(outcome)
    }

    fn warnings(&self) -> String {
        let log = self.log(self.victim);
        log.split_inclusive('\n')
            .filter(|line| line.contains("WARN") || line.contains("ERROR"))
            .collect()
    }
}

//! One of the two clusters of a history, and what its clients can see of it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::offsets::ConsumerOffsetTable;
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::message::received::ReceivedMessage;
use rmq_protocol::names::QueueOffset;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use serde_json::Value;

use crate::full_disk::SmallDisk;
use crate::support::harness::{Harness, Log};
use crate::support::requests::{field, pulled, request};
use crate::support::skipping::skipped;
use crate::support::waiting::until;

/// The first two are created by hand, the others by brokers.
pub const TOPICS: [&str; 4] = ["Orders", "SMS_REPLY_TOPIC", "%DLQ%billing", "%DLQ%audit"];
const LOG_FILE_LEN: usize = 1 << 16;

/// A topic, the number of a broker, and a queue id.
pub type Place = (&'static str, usize, i32);

pub struct Queue {
    pub min: i64,
    pub messages: Vec<ReceivedMessage>,
    pub offsets: BTreeMap<String, i64>,
}

/// The name of a message in a history. Unlike id and body, it changes when a client sends it again.
pub fn label(message: &ReceivedMessage) -> &str {
    message.property("label").unwrap()
}

impl Queue {
    pub fn max(&self) -> i64 {
        self.min + self.messages.len() as i64
    }

    /// The labels of the messages that `group` has consumed, and those of its rest.
    pub fn split(&self, group: &str) -> [Vec<&str>; 2] {
        let at = self.offsets.get(group).map_or(0, |at| *at).clamp(self.min, self.max());
        let (consumed, rest) = self.messages.split_at((at - self.min) as usize);
        [consumed, rest].map(|part| part.iter().map(label).collect())
    }
}

pub struct Side {
    pub names: &'static [&'static str],
    /// Declared before `disk`, so that the brokers end before their disk is removed.
    harness: Harness,
    pub address: String,
    disk: Option<SmallDisk>,
    /// Topics and labels of the messages that were cleaned or purged.
    pub expired: BTreeSet<(&'static str, String)>,
}

impl Side {
    pub fn start(names: &'static [&'static str]) -> Self {
        let mut harness = Harness::new();
        harness.start_and_wait(harness.name_server("namesrv").with_log(Log::Discarded));
        let mut side = Self {
            names,
            address: harness.name_servers(),
            harness,
            disk: SmallDisk::mount(),
            expired: BTreeSet::new(),
        };
        (0..names.len()).for_each(|broker| side.restart(broker));
        side
    }

    fn store(&self, broker: usize) -> PathBuf {
        let name = self.names[broker];
        match &self.disk {
            Some(disk) => disk.root.join(name),
            None => self.harness.store(name),
        }
    }

    /// Kills a broker, and starts it again. It loses the offsets of the last seconds.
    pub fn restart(&mut self, broker: usize) {
        let name = self.names[broker];
        let port = self.harness.port(name);
        let full_from = if self.disk.is_some() { 70 } else { 100 };
        let settings = format!(
            "brokerName={name} namesrvAddr={} mappedFileSizeCommitLog={LOG_FILE_LEN} \
             mappedFileSizeConsumeQueue=6000 cleanResourceInterval=50 autoCreateTopicEnable=false \
             deleteCommitLogFilesInterval=0 cleanFileForciblyEnable=false \
             diskSpaceWarningLevelRatio={full_from}",
            self.address
        );
        let settings: Vec<_> = settings.split(' ').collect();
        let spec = self.harness.broker_with_store(name, &self.store(broker), &settings);
        self.harness.start_and_wait(spec.with_log(Log::Discarded));
        until("the broker is registered", || {
            let mut server = self.harness.peer("namesrv");
            let brokers = server.ask(&Request::of(RequestCode::GetBrokerClusterInfo));
            String::from_utf8_lossy(brokers.body()).contains(&format!("1:{port}"))
        });
    }

    pub fn ask(&self, broker: usize, request: &Request) -> Frame {
        self.harness.peer(self.names[broker]).ask(request)
    }

    #[track_caller]
    pub fn ok(&self, broker: usize, request: &Request) -> Frame {
        let answer = self.ask(broker, request);
        assert_eq!(answer.response_code(), ResponseCode::Success, "{:?}", answer.remark);
        answer
    }

    /// Creates or grows a topic on one broker.
    pub fn create(&self, (topic, broker, queues): Place) {
        let fields = format!(
            "topic={topic},defaultTopic=TBW102,readQueueNums={queues},writeQueueNums={queues},\
             perm=6,topicFilterType=SINGLE_TAG,order=false"
        );
        self.ok(broker, &request(RequestCode::UpdateAndCreateTopic, &fields));
    }

    pub fn delete(&mut self, topic: &str) {
        for broker in 0..self.names.len() {
            self.ok(broker, &request(RequestCode::DeleteTopicInBroker, &format!("topic={topic}")));
        }
        self.expired.retain(|(own, _)| *own != topic);
    }

    /// Sends a message, and waits while the disk counts as full.
    pub fn send(&self, (topic, broker, id): Place, properties: &str, body: &[u8]) {
        let born = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis();
        let fields = format!(
            "producerGroup=P,topic={topic},queueId={id},defaultTopic=TBW102,sysFlag=0,flag=0,\
             defaultTopicQueueNums=1,bornTimestamp={born},properties={properties}"
        );
        let send = request(RequestCode::SendMessage, &fields).with_body(body.to_vec());
        until("the message is stored", || {
            self.ask(broker, &send).response_code() == ResponseCode::Success
        });
    }

    /// Fills the disk. Returns the file to delete.
    pub fn fill_disk(&self) -> Option<PathBuf> {
        let ballast = self.disk.as_ref().map(|disk| disk.ballast("ballast", 17 << 20));
        ballast.or_else(|| {
            skipped("this user cannot mount a disk that becomes full");
            None
        })
    }

    /// Makes the broker begin a new log file, and deletes the files before the last two.
    pub fn clean(&mut self, broker: usize) {
        self.noting_losses(|side| side.delete_old_files(broker));
    }

    /// Adds the messages that `action` removes to `expired`.
    pub fn noting_losses(&mut self, action: impl FnOnce(&mut Self)) {
        let before = self.labels();
        action(self);
        let after = self.labels();
        self.expired.extend(before.into_iter().filter(|own| !after.contains(own)));
    }

    fn delete_old_files(&mut self, broker: usize) {
        self.create(("Filler", broker, 1));
        (0..2).for_each(|_| self.send(("Filler", broker, 0), "", &[0; LOG_FILE_LEN / 2]));
        self.delete("Filler");
        let files = std::fs::read_dir(self.store(broker).join("commitlog")).unwrap();
        let files: BTreeSet<_> = files.map(|file| file.unwrap().path()).collect();
        for file in files.iter().take(files.len().saturating_sub(2)) {
            until("the file is deleted", || {
                self.ok(broker, &Request::of(RequestCode::DeleteExpiredCommitLog));
                std::fs::File::open(file)
                    .and_then(|f| f.set_modified(std::time::UNIX_EPOCH))
                    .is_err()
            });
        }
    }

    fn labels(&self) -> Vec<(&'static str, String)> {
        let queues = self.queues().into_iter();
        queues
            .flat_map(|(at, q)| q.messages.into_iter().map(move |m| (at.0, label(&m).into())))
            .collect()
    }

    /// Reads all queues.
    pub fn queues(&self) -> BTreeMap<Place, Queue> {
        let mut queues = BTreeMap::new();
        for (broker, name) in self.names.iter().enumerate() {
            let table = |code| self.ok(broker, &Request::of(code));
            let json = |code| serde_json::from_slice::<Value>(table(code).body()).unwrap();
            until("all messages are in their queues", || {
                json(RequestCode::GetBrokerRuntimeInfo)["table"]["dispatchBehindBytes"] == "0"
            });
            let topics = json(RequestCode::GetAllTopicConfig);
            let mut peer = self.harness.peer(name);
            let offsets = table(RequestCode::GetAllConsumerOffset);
            let offsets = ConsumerOffsetTable::decode(offsets.body()).unwrap().offset_table;
            for topic in TOPICS {
                let count = topics["topicConfigTable"][topic]["readQueueNums"].as_i64();
                for id in 0..count.unwrap_or(0) as i32 {
                    let offsets = offsets.iter().filter_map(|(key, own)| {
                        let offset = own.iter().find(|(queue, _)| queue.0 == id)?.1;
                        Some((key.strip_prefix(topic)?.strip_prefix('@')?.to_owned(), offset.0))
                    });
                    let mut queue = Queue { min: 0, messages: vec![], offsets: offsets.collect() };
                    until("the queue is read", || {
                        let answer = peer.pull(topic, id, QueueOffset(queue.max()), 32);
                        let Some((next, messages)) = pulled(&answer) else { return false };
                        queue.messages.extend(messages);
                        queue.min = next - queue.messages.len() as i64;
                        Some(next) == field(&answer, "maxOffset")
                    });
                    queues.insert((topic, broker, id), queue);
                }
            }
        }
        queues
    }

    /// Waits for the short timers. Returns the topics and ids of the messages that still wait.
    pub fn waiting(&self) -> Vec<[String; 2]> {
        let mut waiting = Vec::new();
        until("the short timers have ended", || {
            if !waiting.is_empty() {
                std::thread::park_timeout(std::time::Duration::from_millis(300));
            }
            let mut list = self.harness.command("message waiting --list -o json");
            list.args(["-n", &self.address]);
            let rows: Vec<Value> = serde_json::from_slice(&list.output().unwrap().stdout).unwrap();
            let pair =
                |row: &Value| ["topic", "msgId"].map(|key| row[key].as_str().unwrap().into());
            waiting = rows.iter().map(pair).collect();
            !waiting.iter().any(|[_, id]: &[String; 2]| id.starts_with("soon"))
        });
        waiting
    }
}

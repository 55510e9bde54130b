//! Writes the commit log and the tables of an Apache 5 broker. rmq builds the queues from the log.

use std::collections::HashMap;
use std::path::Path;

use bytes::BufMut;
use rmq_protocol::message::record::body_crc;
use rmq_util::clock::TimestampMs;
use serde_json::{Map, Value, json};

pub const TIMER: &str = "rmq_sys_wheel_timer";
pub const REVIVE: &str = "rmq_sys_REVIVE_LOG_DefaultCluster";
pub const LOG_FILE: &str = "commitlog/00000000000000000000";

/// Records in queue 0 of their topics.
#[derive(Default)]
pub struct ApacheStore {
    log: Vec<u8>,
    ends: HashMap<String, i64>,
}

impl ApacheStore {
    /// Appends a record, in format V2 if the topic is long. Returns its offset in the log.
    pub fn add(&mut self, topic: &str, body: &str, properties: &str) -> usize {
        let properties = super::properties(properties);
        let is_v2 = topic.len() > 127;
        let log = &mut self.log;
        let now = TimestampMs::now().0;
        let start = log.len();
        let end = self.ends.entry(topic.to_owned()).or_default();
        log.put_i32((91 + usize::from(is_v2) + body.len() + topic.len() + properties.len()) as i32);
        log.put_u32(if is_v2 { 0xDAA3_20AB } else { 0xDAA3_20A7 });
        log.put_i32(body_crc(body.as_bytes()));
        log.put_bytes(0, 8);
        log.put_i64(*end);
        log.put_i64(start as i64);
        log.put_i32(0);
        for _ in 0..2 {
            log.put_i64(now);
            log.put_slice(&[127, 0, 0, 1, 0, 0, 42, 159]);
        }
        log.put_bytes(0, 12);
        log.put_i32(body.len() as i32);
        log.put_slice(body.as_bytes());
        log.put_uint(topic.len() as u64, 1 + usize::from(is_v2));
        log.put_slice(topic.as_bytes());
        log.put_i16(properties.len() as i16);
        log.put_slice(properties.as_bytes());
        *end += 1;
        start
    }

    /// Appends a timer message for `T`, whose body is its id.
    pub fn timer(&mut self, id: &str, due: i64, more: &str) -> usize {
        let text = format!("UNIQ_KEY={id} TIMER_OUT_MS={due} REAL_TOPIC=T REAL_QID=0 {more}");
        self.add(TIMER, id, &text)
    }

    /// Writes the store with the group `G`. `offsets` are those of queue 0, by `topic@group`.
    pub fn write(&self, root: &Path, offsets: &[(&str, i64)]) {
        let mut log = self.log.clone();
        log.resize(1 << 20, 0);
        write(root, LOG_FILE, log);
        let topics = self.ends.keys().map(String::as_str).chain(["T", REVIVE]).map(|name| {
            (name.to_owned(), json!({"topicName": name, "readQueueNums": 1, "writeQueueNums": 1}))
        });
        let table = |name: &str, value: Value| write(root, name, value.to_string());
        table("config/topics.json", json!({"topicConfigTable": Map::from_iter(topics)}));
        let groups = json!({"subscriptionGroupTable": {"G": {"groupName": "G"}}});
        table("config/subscriptionGroup.json", groups);
        let offsets = offsets.iter().map(|(key, offset)| ((*key).to_owned(), json!({"0": offset})));
        table("config/consumerOffset.json", json!({"offsetTable": Map::from_iter(offsets)}));
    }
}

pub fn write(root: &Path, name: &str, content: impl AsRef<[u8]>) {
    let path = root.join(name);
    std::fs::create_dir_all(path.parent().unwrap()).unwrap();
    std::fs::write(path, content).unwrap();
}

/// Writes the checkpoint of the timers as Apache does: it leaves the end of the file as it is.
pub fn write_timer_checkpoint(root: &Path, read_time: i64, next: i64) {
    let mut bytes = std::fs::read(root.join("config/timercheck")).unwrap_or(vec![0; 4096]);
    let mut head = &mut bytes[..];
    [read_time, 0, next, next, 0, read_time, 1].into_iter().for_each(|number| head.put_i64(number));
    write(root, "config/timercheck", bytes);
}

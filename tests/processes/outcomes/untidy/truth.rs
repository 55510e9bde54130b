//! Stores a topic and its groups in a cluster, and remembers exactly what the cluster has.
//!
//! The body of a message says where it is: `b-2-7` is on `broker-b`, in queue 2, at offset 7.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::ops::Range;

use rmq_protocol::frame::Request;
use rmq_protocol::request::codes::RequestCode::*;
use serde_json::{Value, json};

use crate::outcomes::cluster::RelayedCluster;
use crate::outcomes::contents;
use crate::outcomes::dump::json;
use crate::outcomes::irregularity::Irregularity::*;
use crate::support::requests::{commit, field, purge, request, send};
use crate::support::waiting::until;

const MASTERS: [&str; 2] = ["broker-a", "broker-b"];
pub const QUEUES: i32 = 3;
/// More than one pull returns.
const MESSAGES_OF_QUEUE: i64 = 40;

pub struct Queue {
    pub broker: &'static str,
    pub id: i32,
    pub offsets: Range<i64>,
    /// Whether it is among the read queues of its topic. Only these count for a lag.
    pub is_assigned: bool,
    pub is_readable: bool,
}

impl Queue {
    pub fn body(&self, offset: i64) -> String {
        format!("{}-{}-{offset}", &self.broker["broker-".len()..], self.id)
    }
}

#[derive(Default)]
pub struct Group {
    /// The offset in all queues of a broker.
    pub offsets: BTreeMap<&'static str, i64>,
    pub is_paused: bool,
}

impl Group {
    /// The offsets of `queue` that the group has not consumed.
    pub fn unread(&self, queue: &Queue) -> Range<i64> {
        let stored = self.offsets.get(queue.broker).copied().unwrap_or(0);
        stored.max(queue.offsets.start)..queue.offsets.end
    }
}

pub struct Truth {
    /// Empty, or a namespace with its separator.
    prefix: &'static str,
    pub topic: String,
    pub queues: Vec<Queue>,
    pub groups: BTreeMap<String, Group>,
    /// A name that has offsets, and is no group any more.
    pub deleted_group: Option<String>,
}

impl Truth {
    pub fn store_in(cluster: &mut RelayedCluster) -> Self {
        let prefix = if cluster.setup.has(Namespace) { "shop%" } else { "" };
        let mut truth = Self {
            prefix,
            topic: format!("{prefix}Events"),
            queues: Vec::new(),
            groups: BTreeMap::new(),
            deleted_group: None,
        };
        truth.store_messages(cluster);
        truth.await_route(cluster, 6, QUEUES, QUEUES);
        truth.store_groups(cluster);
        truth.add_slave(cluster);
        truth.close_queues(cluster);
        truth
    }

    /// The full name of a group.
    pub fn group(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    pub fn lag(&self, group: &Group) -> usize {
        let assigned = self.queues.iter().filter(|queue| queue.is_assigned);
        assigned.map(|queue| group.unread(queue).count()).sum()
    }

    fn store_messages(&mut self, cluster: &mut RelayedCluster) {
        for broker in MASTERS {
            cluster.ask(broker, [self.topic_settings(6, QUEUES, QUEUES)]);
            for id in 0..QUEUES {
                let offsets = 0..MESSAGES_OF_QUEUE;
                let queue = Queue { broker, id, offsets, is_assigned: true, is_readable: true };
                cluster.ask(broker, queue.offsets.clone().map(|at| self.message(&queue, at)));
                until("the messages are dispatched", || self.has_queue(cluster, broker, id));
                self.queues.push(queue);
            }
        }
        if cluster.setup.has(DeletedMessages) {
            for queue in self.queues.iter_mut().filter(|queue| queue.broker == "broker-b") {
                queue.offsets.start = 10;
                let fields = format!("topic={},queueId={},offset=10", self.topic, queue.id);
                cluster.ask("broker-b", [purge(&fields)]);
            }
        }
    }

    fn message(&self, queue: &Queue, offset: i64) -> Request {
        let body = queue.body(offset);
        let mut request = send((&self.topic, queue.id), 0, body.clone());
        let id = contents::id(&body);
        let properties = format!("TAGS\u{1}tag\u{2}KEYS\u{1}{body}\u{2}UNIQ_KEY\u{1}{id}\u{2}");
        request.fields.set("properties", properties);
        request
    }

    fn has_queue(&self, cluster: &RelayedCluster, server: &str, id: i32) -> bool {
        let end = request(GetMaxOffset, &format!("topic={},queueId={id}", self.topic));
        field(&cluster.peer(server).ask(&end), "offset") == Some(MESSAGES_OF_QUEUE)
    }

    fn store_groups(&mut self, cluster: &mut RelayedCluster) {
        let both = |offset| [("broker-a", offset), ("broker-b", offset)];
        self.add_group(cluster, "readers", &both(15));
        if cluster.setup.has(GroupWithoutOffsetsOnB) {
            self.add_group(cluster, "late", &[("broker-a", 20)]);
        }
        if cluster.setup.has(GroupWithoutSettingsOnB) {
            let name = self.add_group(cluster, "partial", &[("broker-b", 21)]);
            cluster.ask("broker-b", [deletion(&name)]);
        }
        if cluster.setup.has(PausedGroup) {
            let name = self.add_group(cluster, "resting", &both(22));
            for broker in MASTERS {
                cluster.ask(broker, [group_settings(&name, false)]);
            }
            self.groups.get_mut(&name).unwrap().is_paused = true;
        }
        if cluster.setup.has(DeletedGroup) {
            let name = self.add_group(cluster, "former", &both(23));
            for broker in MASTERS {
                let retry_topic = contents::topic(&format!("%RETRY%{name}"), 1, "");
                cluster.ask(broker, [retry_topic, deletion(&name)]);
            }
            self.groups.remove(&name);
            self.deleted_group = Some(name);
        }

        let name = self.group("prepared");
        let line = if cluster.setup.has(ClonedGroup) {
            format!("offset clone {} {name} {}", self.group("readers"), self.topic)
        } else if cluster.setup.has(PreparedGroup) {
            format!("offset reset {name} {} --new --to @15", self.topic)
        } else {
            return;
        };
        // If the command fails, the questions about the group report it.
        cluster.run(&line);
        self.groups.insert(name, Group { offsets: both(15).into(), is_paused: false });
    }

    fn add_group(
        &mut self,
        cluster: &mut RelayedCluster,
        name: &str,
        offsets: &[(&'static str, i64)],
    ) -> String {
        let name = self.group(name);
        for broker in MASTERS {
            cluster.ask(broker, [group_settings(&name, true)]);
        }
        for (broker, offset) in offsets {
            cluster.ask(broker, (0..QUEUES).map(|id| commit(&name, (&self.topic, id), *offset)));
        }
        let offsets = offsets.iter().copied().collect();
        self.groups.insert(name.clone(), Group { offsets, is_paused: false });
        name
    }

    fn add_slave(&self, cluster: &mut RelayedCluster) {
        if cluster.setup.has(NewSlave) {
            cluster.ask("broker-b", [contents::topic("Padding", 1, "")]);
            let padding = (0..4).map(|number| send(("Padding", 0), number, "x".repeat(300_000)));
            cluster.ask("broker-b", padding);
            give_slave_the_last_file(cluster);
        }
        cluster.start_slave();
        if cluster.setup.has_any(&[NewSlave, SlaveBehind]) {
            until("the slave has the topic", || {
                let topics = json(&mut cluster.peer("slave-b"), GetAllTopicConfig);
                topics["topicConfigTable"].get(&self.topic).is_some()
            });
        }
    }

    fn close_queues(&mut self, cluster: &mut RelayedCluster) {
        let setup = cluster.setup.clone();
        let mut perm = 6;
        if setup.has(ReadOnlyTopic) {
            perm = 4;
        } else if setup.has(WriteOnlyTopic) {
            perm = 2;
        }
        let read_queues = QUEUES - i32::from(setup.has(FewerReadQueues));
        let write_queues = QUEUES - i32::from(setup.has(FewerWriteQueues));
        cluster.ask("broker-b", [self.topic_settings(perm, read_queues, write_queues)]);
        self.await_route(cluster, perm, read_queues, write_queues);
        for queue in self.queues.iter_mut().filter(|queue| queue.broker == "broker-b") {
            queue.is_assigned = queue.id < read_queues;
            queue.is_readable = queue.is_assigned && perm != 2;
        }

        if setup.has(WipedWritePermission) {
            cluster.ask("namesrv", [request(WipeWritePermOfBroker, "brokerName=broker-b")]);
        }
    }

    fn topic_settings(&self, perm: i32, read_queues: i32, write_queues: i32) -> Request {
        let fields = format!(
            "topic={},defaultTopic=TBW102,readQueueNums={read_queues},writeQueueNums={write_queues},\
             perm={perm},topicFilterType=SINGLE_TAG,topicSysFlag=0,order=false",
            self.topic
        );
        request(UpdateAndCreateTopic, &fields)
    }

    /// The queues of `broker` in the route, or null.
    pub fn route_on(&self, cluster: &RelayedCluster, broker: &str) -> Value {
        let fields = format!("topic={},acceptStandardJsonOnly=true", self.topic);
        let answer = cluster.peer("namesrv").ask(&request(GetRouteInfoByTopic, &fields));
        let route: Value = serde_json::from_slice(answer.body()).unwrap_or_default();
        let mut parts = route["queueDatas"].as_array().into_iter().flatten();
        parts.find(|part| part["brokerName"] == broker).cloned().unwrap_or_default()
    }

    fn await_route(
        &self,
        cluster: &RelayedCluster,
        perm: i32,
        read_queues: i32,
        write_queues: i32,
    ) {
        until("the route has the topic", || {
            let part = self.route_on(cluster, "broker-b");
            !self.route_on(cluster, "broker-a").is_null()
                && part["perm"] == perm
                && part["readQueueNums"] == read_queues
                && part["writeQueueNums"] == write_queues
        });
    }
}

fn group_settings(name: &str, may_consume: bool) -> Request {
    let settings = json!({"groupName": name, "consumeEnable": may_consume});
    Request::of(UpdateAndCreateSubscriptionGroup).with_body(settings.to_string())
}

/// Deletes the settings of a group, and keeps its offsets.
fn deletion(group: &str) -> Request {
    request(DeleteSubscriptionGroup, &format!("groupName={group},removeOffset=false"))
}

/// Lets the log of the slave begin with the last file of its master. A master of Apache does that itself.
fn give_slave_the_last_file(cluster: &RelayedCluster) {
    if cluster.setup.apache.is_some() {
        return;
    }
    let [from, to] =
        ["broker-b", "slave-b"].map(|name| cluster.harness.home(name).join("store/commitlog"));
    let files = fs::read_dir(&from).unwrap().map(|entry| entry.unwrap().file_name());
    // The master prepares an empty file after the one that it writes.
    let has_record = |name: &OsString| {
        fs::read(from.join(name)).is_ok_and(|bytes| bytes.iter().take(4).any(|byte| *byte != 0))
    };
    let last = files.filter(has_record).max().unwrap();
    fs::create_dir_all(&to).unwrap();
    fs::copy(from.join(&last), to.join(&last)).unwrap();
}

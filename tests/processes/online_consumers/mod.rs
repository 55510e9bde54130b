//! Consumers stay online while an operator restores, promotes, recovers and resets. They keep their
//! positions and repeat their last commits, as the Java clients do.

mod consumer;
mod deleted_topics;
mod moves;
mod shorter_logs;
mod whole_logs;

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use rmq_protocol::names::QueueOffset;
use rmq_protocol::request::codes::RequestCode;

use self::consumer::{Consumer, Kind};
use crate::pairs::cluster::{PairCluster, QUEUE};
use crate::support::connection::Peer;
use crate::support::requests::{committed, create_topic, field, pulled, request};
use crate::support::waiting::until;

const SLAVE: &str = "brokerId=1 brokerRole=SLAVE";

/// A cluster whose broker 0 is a master with the topic.
fn with_master() -> PairCluster {
    let mut cluster = PairCluster::new();
    start(&mut cluster, 0, "");
    cluster.confirmed(0, &create_topic(QUEUE.0));
    cluster
}

/// Starts a master or a slave, and waits until it serves.
fn start(cluster: &mut PairCluster, broker: usize, settings: &str) {
    cluster.start_plain(broker, settings);
    until("the broker serves", || !cluster.figures(broker).is_empty());
}

fn restart(cluster: &mut PairCluster, broker: usize) {
    cluster.stop(broker);
    start(cluster, broker, "");
}

/// Sends the messages `PREFIX-0` and so on, and returns their bodies when consumers can read them.
fn send(cluster: &PairCluster, broker: usize, prefix: &str, count: usize) -> Vec<String> {
    let bodies = Vec::from_iter((0..count).map(|number| format!("{prefix}-{number}")));
    for body in &bodies {
        cluster.send(broker, body);
    }
    until("the messages are in their queue", || {
        let last = QueueOffset(end_of_queue(cluster, broker) - 1);
        let answer = Peer::local(cluster.port(broker)).pull(QUEUE.0, QUEUE.1, last, 1);
        let (_, stored) = pulled(&answer).unwrap_or_default();
        stored.last().map(|message| &*message.body) == bodies.last().map(String::as_bytes)
    });
    bodies
}

/// Waits until a slave serves `count` messages of the topic.
fn until_copied(cluster: &PairCluster, slave: usize, count: usize) {
    until("the slave has the topic and its messages", || {
        let answer = Peer::local(cluster.port(slave)).pull(QUEUE.0, QUEUE.1, QueueOffset(0), 1);
        let ends = field(&answer, "minOffset").zip(field(&answer, "maxOffset"));
        ends.is_some_and(|(min, max)| max - min == count as i64)
    });
}

fn end_of_queue(cluster: &PairCluster, broker: usize) -> i64 {
    let fields = format!("topic={},queueId={}", QUEUE.0, QUEUE.1);
    let answer = cluster.try_ask(broker, &request(RequestCode::GetMaxOffset, &fields));
    field(&answer.unwrap(), "offset").unwrap()
}

/// The offset that `group` has on a broker.
fn offset_of(cluster: &PairCluster, broker: usize, group: &str) -> Option<i64> {
    let mut query = committed(group, QUEUE);
    query.fields.set("setZeroIfNotFound", "false");
    field(&cluster.try_ask(broker, &query)?, "offset")
}

/// Starts consumers of these `kinds`, which read the whole queue.
fn reading(kinds: &[Kind], cluster: &PairCluster, broker: usize) -> Vec<Consumer> {
    let mut consumers =
        Vec::from_iter(kinds.iter().map(|kind| Consumer::start(*kind, cluster, broker)));
    read_all(&mut consumers, cluster, broker);
    consumers
}

fn read_all(consumers: &mut [Consumer], cluster: &PairCluster, broker: usize) {
    for consumer in consumers {
        consumer.connect(cluster, broker);
        consumer.read();
    }
}

/// Lets the consumers return to a broker that already has the `new` messages.
#[track_caller]
fn assert_all_get(
    new: &[String],
    consumers: &mut [Consumer],
    cluster: &PairCluster,
    broker: usize,
) {
    let end = end_of_queue(cluster, broker);
    for consumer in consumers {
        consumer.connect(cluster, broker);
        consumer.commit();
        let bodies = consumer.read();
        assert!(bodies.ends_with(new), "{:?} gets {bodies:?}", consumer.kind);
        if consumer.kind != Kind::Broadcast {
            assert_eq!(
                offset_of(cluster, broker, &consumer.group),
                Some(end),
                "{:?}",
                consumer.kind
            );
        }
    }
}

/// A copy of a store, such as a backup of the disk.
struct Snapshot {
    store: PathBuf,
}

impl Snapshot {
    /// The broker must not run.
    fn of(cluster: &PairCluster, broker: usize) -> Self {
        let store = cluster.store(broker);
        let copied =
            Command::new("cp").arg("-a").arg(&store).arg(store.with_extension("copy")).status();
        assert!(copied.unwrap().success());
        Self { store }
    }

    fn put_back(self) {
        fs::remove_dir_all(&self.store).unwrap();
        fs::rename(self.store.with_extension("copy"), &self.store).unwrap();
    }
}

//! Simulates bit rot by changing one bit in the files of a stopped broker.
//!
//! The broker must neither skip the message nor serve it before its repair. Other faults can keep the
//! other copy away. The test then restores the byte itself, because the checks at the end of a run expect
//! undamaged stores. A consume queue needs no other copy, so the broker must always rebuild it.

use std::fs::{File, OpenOptions};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use rmq_protocol::message::record::{MESSAGE_MAGIC, Record, RecordHead};
use rmq_protocol::names::{BrokerName, MessageQueue, PhysicalOffset, QueueId, QueueOffset};

use crate::faults::cluster::{
    LOG_FILE_SIZE, LinkedCluster, PAIRS, QUEUE_FILE_SIZE, TOPIC, broker_name, other_of_pair,
    pair_of_seat, seat_of,
};
use crate::faults::groups::SeenByGroup;
use crate::faults::schedule::Kind;
use crate::support::connection::Peer;
use crate::support::requests::send;
use crate::support::waiting::{PATIENCE, Wait};

/// Bytes of an entry in a consume queue, and of its first part, which has offset and size of the
/// message.
const UNIT: u64 = 20;
const PLACE: u64 = 12;
/// Bytes at the end of the log that are never damaged: there, recovery and replication have rules
/// of their own.
const SPARED: u64 = 256 << 10;
/// Time that a broker gets to fetch the other copy.
const REPAIR: Duration = Duration::from_secs(3);

/// A message that all groups have finished.
struct Victim {
    queue: QueueId,
    offset: QueueOffset,
    physical: PhysicalOffset,
    /// Byte range of the body in its log file.
    body: Range<u64>,
}

impl Victim {
    /// Returns the file, and the byte range in it, in which a fault of this kind damages the
    /// message.
    fn target(&self, kind: Kind, store: &Path) -> (PathBuf, Range<u64>) {
        if kind == Kind::Rot {
            let base = self.physical.0 as u64 / LOG_FILE_SIZE * LOG_FILE_SIZE;
            return (store.join("commitlog").join(format!("{base:020}")), self.body.clone());
        }
        let unit = self.offset.0 as u64 * UNIT;
        let base = unit / QUEUE_FILE_SIZE * QUEUE_FILE_SIZE;
        let queue = store.join("consumequeue").join(TOPIC).join(self.queue.to_string());
        (queue.join(format!("{base:020}")), unit - base..unit - base + PLACE)
    }
}

/// A changed byte.
struct Damage {
    path: PathBuf,
    position: u64,
    before: u8,
}

impl Damage {
    fn inflict(path: PathBuf, position: u64, bit: u8) -> Self {
        let file = writable(&path);
        let mut byte = [0];
        file.read_exact_at(&mut byte, position).unwrap();
        file.write_all_at(&[byte[0] ^ (1 << bit)], position).unwrap();
        Self { path, position, before: byte[0] }
    }

    /// Whether the byte has its old value again.
    fn is_healed(&self) -> bool {
        let mut byte = [0];
        writable(&self.path).read_exact_at(&mut byte, self.position).is_ok()
            && byte[0] == self.before
    }

    /// Restores the byte durably: a power cut must not bring the damage back.
    fn heal(self) {
        let file = writable(&self.path);
        file.write_all_at(&[self.before], self.position).unwrap();
        file.sync_data().unwrap();
    }
}

fn writable(path: &Path) -> File {
    OpenOptions::new().read(true).write(true).open(path).unwrap()
}

/// Damages one message and one entry of a consume queue, if `kinds` has these faults. The faults of the
/// schedule can find no old message, most of all in a short run.
pub async fn each_kind_once(
    cluster: &LinkedCluster,
    seen: &SeenByGroup,
    kinds: &[Kind],
    seed: u64,
) {
    let in_pair = async |pair: usize, kind: Kind| {
        if !kinds.contains(&kind) {
            return;
        }
        let master = cluster.master(pair);
        // Moves the first messages away from the end of the log.
        let padding = send(("Padding", 0), 0, "z".repeat(SPARED as usize));
        let address = cluster.broker(master);
        tokio::task::spawn_blocking(move || Peer::connect(address).ask(&padding)).await.unwrap();
        let broker = broker_name(master);
        let mut wait = Wait::begin();
        while !seen.iter().all(|(_, seen)| seen.done_up_to(&queue_of(pair, QueueId(0))) > 1) {
            wait.sleep("the groups consume nothing").await;
        }
        let mut attempt = seed;
        while !rot(cluster, seen, &broker, kind, Duration::ZERO, attempt).await {
            wait.sleep(format!("{broker} has no old message")).await;
            cluster.until_listens(master).await;
            attempt = attempt.wrapping_add(1);
        }
    };
    tokio::join!(in_pair(0, Kind::Rot), in_pair(1, Kind::QueueRot));
}

fn queue_of(pair: usize, queue_id: QueueId) -> MessageQueue {
    let broker_name = BrokerName::from(format!("broker-{}", PAIRS[pair]));
    MessageQueue { topic: TOPIC.into(), broker_name, queue_id }
}

/// Stops or kills `broker`, damages a message or its consume queue entry, and runs the broker with
/// the damage. Returns `false` if there is no suitable message yet.
pub async fn rot(
    cluster: &LinkedCluster,
    seen: &SeenByGroup,
    broker: &str,
    kind: Kind,
    lasts: Duration,
    seed: u64,
) -> bool {
    let mut random = StdRng::seed_from_u64(seed);
    let node = cluster.nodes[broker].lock().await;
    if random.random_bool(0.5) {
        node.stop_in_task().await;
    } else {
        node.kill();
    }
    let Some(victim) = pick(cluster, seen, broker, kind, &mut random) else {
        node.start();
        return false;
    };
    let (path, bytes) = victim.target(kind, &cluster.store(broker));
    let position = random.random_range(bytes);
    let damage = Damage::inflict(path, position, random.random_range(0..8));
    let what = format!("{broker}: byte {position} of {}", damage.path.display());
    node.start();
    cluster.until_listens(seat_of(broker)).await;
    let offset = victim.offset;
    let end = Instant::now() + if kind == Kind::Rot { lasts + REPAIR } else { PATIENCE };
    while Instant::now() < end {
        if let Some(next) = next_served(cluster, broker, &victim).await {
            assert_eq!(next, offset, "{what}: the message is skipped");
            assert!(damage.is_healed(), "{what}: served without a repair");
            return true;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(kind, Kind::Rot, "{what}: the entry is not rebuilt");
    node.kill();
    damage.heal();
    node.start();
    true
}

/// Returns the offset of the first message that the broker serves from the victim's offset on.
async fn next_served(
    cluster: &LinkedCluster,
    broker: &str,
    victim: &Victim,
) -> Option<QueueOffset> {
    let queue = victim.queue;
    let offset = victim.offset;
    let address = cluster.broker(seat_of(broker));
    let ask = move || Peer::connect(address).next_message(TOPIC, queue.0, offset);
    tokio::task::spawn_blocking(ask).await.unwrap()
}

/// Picks a message from the first log file, far from the end of the log. For damage in the log, the other
/// broker must have the message too.
fn pick(
    cluster: &LinkedCluster,
    seen: &SeenByGroup,
    broker: &str,
    kind: Kind,
    random: &mut StdRng,
) -> Option<Victim> {
    let pair = pair_of_seat(seat_of(broker));
    let done = |queue_id| {
        let queue = queue_of(pair, queue_id);
        seen.iter().map(|(_, seen)| seen.done_up_to(&queue)).min().unwrap()
    };
    let log = cluster.store(broker).join("commitlog");
    let entries = std::fs::read_dir(log).unwrap().map(|entry| entry.unwrap().path());
    let mut files: Vec<PathBuf> = entries.filter(|path| path.is_file()).collect();
    files.sort_unstable();
    let copy = match kind {
        Kind::Rot => Some(read_copy(cluster, broker, files.first()?)?),
        _ => None,
    };
    let mut logs = files.into_iter().map(|path| std::fs::read(path).unwrap());
    // One file is enough, and the first file soon has a successor.
    let first = logs.next()?;
    let second = logs.next().unwrap_or_default();
    let is_last = second.iter().all(|byte| *byte == 0);
    let end = first.iter().rposition(|byte| *byte != 0)? as u64;
    let limit = if is_last { end.saturating_sub(SPARED) } else { end };
    // After a crash, damage in messages that are newer than the checkpoint looks like a torn write.
    let checkpoint = std::fs::read(cluster.store(broker).join("checkpoint")).ok()?;
    let flushed = i64::from_be_bytes(*checkpoint.first_chunk()?);
    let mut victims = Vec::new();
    let mut at = 0;
    while let Some(head) = RecordHead::read(&first[at..]).filter(|head| head.magic == MESSAGE_MAGIC)
    {
        let len = head.size as usize;
        let record = Record::decode(&first[at..at + len]).unwrap();
        let body = (record.body.as_ptr().addr() - first.as_ptr().addr()) as u64;
        at += len;
        let is_done = record.topic == TOPIC && record.queue_offset.0 + 1 < done(record.queue_id);
        let is_copied =
            copy.as_ref().is_none_or(|copy| copy.get(at - len..at) == first.get(at - len..at));
        let is_old = at as u64 <= limit && record.store_timestamp.0 < flushed;
        if is_old && is_done && is_copied && !record.body.is_empty() {
            victims.push(Victim {
                queue: record.queue_id,
                offset: record.queue_offset,
                physical: record.physical_offset,
                body: body..body + record.body.len() as u64,
            });
        }
    }
    let count = victims.len();
    (count > 0).then(|| victims.swap_remove(random.random_range(0..count)))
}

/// Reads the log file that the other broker of the pair has in place of `file`. `None` while it has a fault.
fn read_copy(cluster: &LinkedCluster, broker: &str, file: &Path) -> Option<Vec<u8>> {
    let other = broker_name(other_of_pair(seat_of(broker)));
    // Keeps a power cut from unmounting its disk.
    let _other = cluster.nodes[&other].try_lock().ok()?;
    std::fs::read(cluster.store(&other).join("commitlog").join(file.file_name()?)).ok()
}

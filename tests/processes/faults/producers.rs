//! Runs the producers that put load on the cluster. A producer sends one message after the other
//! through the client library, and records the result of each send.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};
use std::time::Duration;

use rand::{RngExt, SeedableRng, rngs::StdRng};
use rmq_client::error::ClientError;
use rmq_client::produce::outgoing::Message;
use rmq_client::produce::producer::{
    Producer, ProducerConfig, QueueChoice, SendResult, SendStatus,
};
use rmq_protocol::message::record::parse_offset_message_id;
use rmq_protocol::request::responses::ResponseCode;
use tokio::task::JoinSet;

use crate::faults::cluster::{LinkedCluster, PAIRS, SYNC_FLUSH_PAIR, TOPIC, pair_of_broker};
use crate::faults::extent::Extent;
use crate::faults::history::{Outcome, Place};
use crate::support::waiting::Wait;

const PRODUCERS: u16 = 8;
/// Number of retries for a message. Each attempt may have been stored too.
pub const RETRIES: usize = 2;
/// Mean pause between two sends of one producer. The messages of half an hour must fit on the disk.
const PAUSE: Duration = Duration::from_millis(8);

/// Identifies a message. All attempts to send it have the same id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Id {
    pub producer: u16,
    pub number: u32,
}

impl Id {
    /// Builds a body that contains the id, the length of the filler, and the filler.
    fn body(self, filler: usize) -> String {
        format!("{self} {filler} {}", "z".repeat(filler))
    }

    /// Parses the output of `Display`.
    pub fn of_text(text: &str) -> Option<Self> {
        let (producer, number) = text.split_once('.')?;
        Some(Self { producer: producer.parse().ok()?, number: number.parse().ok()? })
    }

    /// Returns the id of the message with this body, or `None` if the body is incomplete or from
    /// another producer.
    pub fn of_body(body: &[u8]) -> Option<Self> {
        let mut words = std::str::from_utf8(body).ok()?.split(' ');
        let id = Self::of_text(words.next()?)?;
        let filler = words.next()?.parse().ok()?;
        (id.body(filler).as_bytes() == body).then_some(id)
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.producer, self.number)
    }
}

/// A message that a master acknowledged, and where it is stored.
#[derive(Clone, Copy, Debug)]
pub struct Acknowledged {
    pub id: Id,
    /// Index of the pair of brokers.
    pub pair: usize,
    pub queue: usize,
    pub offset: usize,
    pub physical: i64,
    /// Whether the slave has the message too (code 0). Otherwise it is only in the log of the
    /// master, which loses no acknowledged message.
    pub is_replicated: bool,
}

impl Acknowledged {
    pub fn place(&self) -> Place {
        let pair = self.pair as u8;
        let queue = self.queue as u8;
        Place { pair, queue, offset: self.offset as u32 }
    }
}

/// The running producers.
pub struct Producers {
    stop: Arc<AtomicBool>,
    tasks: JoinSet<Vec<Acknowledged>>,
}

pub fn start(cluster: &Arc<LinkedCluster>, extent: Extent) -> Producers {
    let stop = Arc::new(AtomicBool::new(false));
    let mut tasks = JoinSet::new();
    for number in 0..PRODUCERS {
        let config = ProducerConfig {
            send_timeout: Duration::from_secs(1),
            retries: if number % 4 == 3 { 0 } else { RETRIES },
            ..ProducerConfig::new(cluster.client(), format!("Producers-{}", number % 2))
        };
        let random = StdRng::seed_from_u64(extent.seed.wrapping_add(u64::from(number)));
        let producer = Producer::start(config);
        let pause = extent.of_client(PAUSE);
        tasks.spawn(produce(cluster.clone(), producer, number, random, pause, stop.clone()));
    }
    Producers { stop, tasks }
}

/// For each pair, the newest message that its master reported as replicated, and the number of such
/// messages.
#[derive(Default)]
pub struct Promised {
    pairs: [AtomicI64; PAIRS.len()],
    times: AtomicUsize,
}

impl Promised {
    fn note(&self, told: &Acknowledged) {
        if told.is_replicated {
            self.pairs[told.pair].fetch_max(told.physical, Ordering::AcqRel);
            self.times.fetch_add(1, Ordering::AcqRel);
        }
    }

    /// Returns the log offset of the newest message that the slave of `pair` must have.
    pub fn of(&self, pair: usize) -> i64 {
        self.pairs[pair].load(Ordering::Acquire)
    }

    /// Waits until `count` messages are replicated.
    pub async fn until(&self, count: usize) {
        let mut wait = Wait::begin();
        while self.times.load(Ordering::Acquire) < count {
            wait.sleep("hardly anything can be sent").await;
        }
    }
}

impl Producers {
    /// Waits until every producer has finished its send, and returns the acknowledged messages.
    pub async fn stop(self) -> Vec<Acknowledged> {
        self.stop.store(true, Ordering::Release);
        self.tasks.join_all().await.into_iter().flatten().collect()
    }
}

/// Sends until `stop` is set. Each message waits for the result of the one before it.
async fn produce(
    cluster: Arc<LinkedCluster>,
    producer: Producer,
    own: u16,
    mut random: StdRng,
    pause: Duration,
    stop: Arc<AtomicBool>,
) -> Vec<Acknowledged> {
    let mut acknowledged = Vec::new();
    let mut number = 0;
    while !stop.load(Ordering::Acquire) {
        let count = if random.random_bool(0.1) { random.random_range(2..6) } else { 1 };
        let mut ids = Vec::new();
        let mut messages = Vec::new();
        for _ in 0..count {
            let id = Id { producer: own, number };
            number += 1;
            let filler = match random.random_range(0..20) {
                0 => random.random_range(0..20_000),
                _ => random.random_range(0..600),
            };
            messages.push(Message::new(TOPIC, id.body(filler)).with_keys([id.to_string()]));
            ids.push(id);
        }
        let choice = match random.random_range(0..4) {
            0 => QueueChoice::HashKey(format!("{}", random.random_range(0..50))),
            _ => QueueChoice::Any,
        };
        let began = cluster.history.tick();
        let sent = match messages.as_slice() {
            [one] => producer.send_to(one, &choice).await,
            several => producer.send_batch(several, &choice).await,
        };
        let outcome = match sent {
            Ok(result) if is_safe(&result) => {
                let told = places(&ids, &result);
                told.iter().for_each(|told| cluster.promised.note(told));
                let at = |told: &Acknowledged| (told.id, Outcome::Acknowledged(told.place()));
                cluster.history.sent(began, told.iter().map(at));
                acknowledged.extend(told);
                None
            }
            Err(error) => {
                // No disk is full and no flush fails, so this code can only come from a slave that
                // an outdated route leads to, or from a broker that has met damage at its start.
                let is_unavailable =
                    error.response_code() == Some(ResponseCode::ServiceNotAvailable);
                let text = error.to_string();
                let causes = ["a slave takes no messages", "waits for a repair"];
                assert!(
                    !is_unavailable || causes.iter().any(|cause| text.contains(cause)),
                    "{text}"
                );
                Some(if is_refused(&error) { Outcome::Refused } else { Outcome::Unknown })
            }
            Ok(_) => Some(Outcome::Unknown),
        };
        if let Some(outcome) = outcome {
            cluster.history.sent(began, ids.iter().map(|id| (*id, outcome)));
        }
        tokio::time::sleep(pause.mul_f64(random.random_range(0.0..2.0))).await;
    }
    producer.shutdown().await;
    acknowledged
}

/// Whether no fault may lose the message. With `SYNC_FLUSH`, it is on the master's disk. With
/// `ASYNC_FLUSH`, the slave must have it, because the slave replaces a master after a power cut.
fn is_safe(result: &SendResult) -> bool {
    match pair_of_broker(&result.queue.broker_name) {
        SYNC_FLUSH_PAIR => result.status != SendStatus::FlushDiskTimeout,
        _ => result.status == SendStatus::SendOk,
    }
}

/// Whether every attempt was answered with an error that means "not stored".
fn is_refused(error: &ClientError) -> bool {
    let ClientError::SendFailed { attempts, .. } = error else { return false };
    let is_refusal = |error: &ClientError| {
        use ResponseCode::{MessageIllegal, NoPermission, SystemBusy, TopicNotExist};
        let refusals = [MessageIllegal, NoPermission, SystemBusy, TopicNotExist];
        error.response_code().is_some_and(|code| refusals.contains(&code))
    };
    !attempts.is_empty() && attempts.iter().all(|attempt| is_refusal(&attempt.error))
}

fn places(ids: &[Id], result: &SendResult) -> Vec<Acknowledged> {
    let pair = pair_of_broker(&result.queue.broker_name);
    let offset_ids: Vec<&str> = result.offset_msg_id.split(',').collect();
    assert_eq!(offset_ids.len(), ids.len(), "{result:?}");
    let places = ids.iter().zip(offset_ids).enumerate();
    places
        .map(|(step, (id, offset_id))| Acknowledged {
            id: *id,
            pair,
            queue: usize::try_from(result.queue.queue_id.0).unwrap(),
            offset: usize::try_from(result.queue_offset.0).unwrap() + step,
            physical: parse_offset_message_id(offset_id).unwrap().1.0,
            is_replicated: result.status == SendStatus::SendOk,
        })
        .collect()
}

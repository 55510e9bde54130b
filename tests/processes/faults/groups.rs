//! Runs four consumer groups that read all messages while their members leave and join. Records the
//! messages that each group has consumed.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use rmq_client::consume::delivery::Delivery;
use rmq_client::consume::push::PushConsumer;
use rmq_client::consume::push_config::PushConfig;
use rmq_client::consume::queues::offset_store::StartAt;
use rmq_client::consume::subscription::Filter;
use rmq_protocol::names::{GroupName, MessageQueue};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::faults::cluster::{LinkedCluster, TOPIC, pair_of_broker};
use crate::faults::history::{self, History, Place};
use crate::faults::producers::{Acknowledged, Id};
use crate::support::waiting::Wait;

/// How a group consumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Manner {
    Plain,
    /// One message of a queue at a time, in order.
    InOrder,
    /// One member leaves and joins again and again.
    Restless,
    /// Some messages are sent back for a later retry.
    SendingBack,
}

const GROUPS: [(&str, Manner); 4] = [
    ("Plain", Manner::Plain),
    ("InOrder", Manner::InOrder),
    ("Restless", Manner::Restless),
    ("SendingBack", Manner::SendingBack),
];
const MEMBERS: usize = 2;

/// The messages that one group has consumed.
#[derive(Default)]
pub struct Seen {
    /// Ids of the consumed messages.
    ids: Mutex<HashSet<Id>>,
    /// Messages that were sent back, with the broker pair that received them.
    sent_back: Mutex<HashSet<(u8, Id)>>,
    queues: Mutex<BTreeMap<MessageQueue, Progress>>,
}

/// Offsets of a queue that a group has finished: all before `next`, and those in `later`.
#[derive(Default)]
struct Progress {
    next: i64,
    later: BTreeSet<i64>,
}

impl Seen {
    /// Returns the first offset that the group has not finished.
    pub fn done_up_to(&self, queue: &MessageQueue) -> i64 {
        self.queues.lock().get(queue).map_or(0, |progress| progress.next)
    }

    /// Records that the group has finished `delivery`, before the client acknowledges it.
    fn note(&self, delivery: &Delivery, in_order: bool) {
        let offset = delivery.message.queue_offset.0;
        let mut queues = self.queues.lock();
        let progress = queues.entry(delivery.queue().clone()).or_default();
        if in_order {
            let queue = delivery.queue();
            assert!(offset <= progress.next, "{queue:?}: {offset} before {}", progress.next);
        }
        if offset >= progress.next {
            progress.later.insert(offset);
        }
        while progress.later.remove(&progress.next) {
            progress.next += 1;
        }
    }
}

/// What each group has consumed, by its name.
pub type SeenByGroup = Vec<(GroupName, Arc<Seen>)>;

/// The running groups.
pub struct Groups {
    seen: SeenByGroup,
    stop: watch::Sender<bool>,
    members: JoinSet<()>,
}

/// Starts the members of all groups.
pub fn start(cluster: &Arc<LinkedCluster>, seed: u64) -> Groups {
    let (stop, stopped) = watch::channel(false);
    let mut groups = Groups { seen: Vec::new(), stop, members: JoinSet::new() };
    for (name, manner) in GROUPS {
        let seen = Arc::new(Seen::default());
        groups.seen.push((name.into(), seen.clone()));
        for number in 0..MEMBERS {
            let member = Member {
                cluster: cluster.clone(),
                number_of_group: groups.seen.len() as u8 - 1,
                group: name,
                manner,
                seen: seen.clone(),
                stopped: stopped.clone(),
                random: StdRng::seed_from_u64(seed ^ (number as u64 + 1).wrapping_mul(0x9E37)),
                is_restless: manner == Manner::Restless && number == 0,
            };
            groups.members.spawn(member.run());
        }
    }
    groups
}

impl Groups {
    pub fn seen(&self) -> SeenByGroup {
        self.seen.clone()
    }

    /// Waits until every group has consumed every message of `acknowledged` with code 0, except for
    /// those in `overlooked`.
    pub async fn until_all_seen(
        &self,
        acknowledged: &[Acknowledged],
        overlooked: &HashSet<(u8, Id)>,
    ) {
        let mut wait = Wait::begin();
        let of_group = |group: u8| {
            let awaited = |told: &&Acknowledged| {
                told.is_replicated && !overlooked.contains(&(group, told.id))
            };
            acknowledged.iter().filter(awaited).collect()
        };
        let mut left: Vec<Vec<&Acknowledged>> =
            (0..self.seen.len()).map(|group| of_group(group as u8)).collect();
        loop {
            for ((_, seen), left) in self.seen.iter().zip(&mut left) {
                let ids = seen.ids.lock();
                left.retain(|told| !ids.contains(&told.id));
            }
            let behind = self.seen.iter().zip(&left).find(|(_, left)| !left.is_empty());
            let Some(((group, seen), left)) = behind else { return };
            let missing = {
                let progress = seen.queues.lock();
                let at: Vec<_> = progress
                    .iter()
                    .map(|(queue, progress)| (queue, progress.next, progress.later.first()))
                    .collect();
                format!("{group} has not seen {} as {:?}; {at:?}", left.len(), left[0])
            };
            wait.sleep(missing).await;
        }
    }

    /// Returns messages that a power cut may have kept from a group. They include messages that a
    /// group sent back: a broker with `ASYNC_FLUSH` answers before it has flushed and replicated
    /// them.
    pub fn overlooked(&self, history: &History) -> HashSet<(u8, Id)> {
        let mut overlooked = history::overlooked(history);
        let was_cut = |of: u8| history.power_cuts.iter().any(|cut| cut.pair == of);
        for (group, (_, seen)) in (0..).zip(&self.seen) {
            let sent_back = seen.sent_back.lock();
            let lost = sent_back.iter().filter(|(pair, _)| was_cut(*pair));
            overlooked.extend(lost.map(|(_, id)| (group, *id)));
        }
        overlooked
    }

    /// Returns how many of `messages` did not reach their group.
    pub fn missed(&self, messages: &HashSet<(u8, Id)>) -> usize {
        let has_missed =
            |(group, id): &&(u8, Id)| !self.seen[usize::from(*group)].1.ids.lock().contains(id);
        messages.iter().filter(has_missed).count()
    }

    pub fn names(&self) -> Vec<GroupName> {
        self.seen.iter().map(|(group, _)| group.clone()).collect()
    }

    /// Lets all members leave their groups.
    pub async fn stop(self) {
        self.stop.send_replace(true);
        self.members.join_all().await;
    }
}

struct Member {
    cluster: Arc<LinkedCluster>,
    number_of_group: u8,
    group: &'static str,
    manner: Manner,
    seen: Arc<Seen>,
    stopped: watch::Receiver<bool>,
    random: StdRng,
    is_restless: bool,
}

impl Member {
    async fn run(mut self) {
        while !*self.stopped.borrow() {
            let Ok(consumer) = PushConsumer::start(self.config()).await else {
                // No name server was reachable.
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            };
            self.consume(consumer).await;
        }
    }

    fn config(&self) -> PushConfig {
        let mut config = PushConfig::new(self.cluster.client(), self.group);
        config.subscriptions.push((TOPIC.into(), Filter::All));
        config.start_at = StartAt::First;
        config.orderly = self.manner == Manner::InOrder;
        config.rebalance_interval = Duration::from_secs(2);
        config.suspend = Duration::from_secs(5);
        config.pull_timeout = Duration::from_secs(8);
        config
    }

    /// Adds a message to the history, unless it comes from the retry topic.
    fn record(&self, delivery: &Delivery) {
        if let Some(place) = place(delivery) {
            let id = Id::of_body(&delivery.message.body);
            self.cluster.history.read(self.number_of_group, place, id);
        }
    }

    /// Consumes until the test ends or a restless member leaves.
    async fn consume(&mut self, mut consumer: PushConsumer) {
        let stay = Duration::from_millis(self.random.random_range(500..4000));
        let leaves = tokio::time::Instant::now() + stay;
        let mut stopped = self.stopped.clone();
        let mut in_hand = JoinSet::new();
        loop {
            let delivery = tokio::select! {
                delivery = consumer.next() => delivery.unwrap(),
                () = tokio::time::sleep_until(leaves), if self.is_restless => break,
                _ = stopped.changed() => break,
            };
            self.record(&delivery);
            // While one message takes longer, later ones are finished.
            let takes_time = self.manner == Manner::Plain && self.random.random_bool(0.02);
            let time = if takes_time { self.random.random_range(0..1500) } else { 0 };
            let sends_back = self.manner == Manner::SendingBack && self.random.random_bool(0.01);
            let taking = take(delivery, self.seen.clone(), self.manner, sends_back);
            if takes_time {
                in_hand.spawn(async move {
                    tokio::time::sleep(Duration::from_millis(time)).await;
                    taking.await;
                });
            } else {
                taking.await;
            }
        }
        // Sometimes a member leaves without shutting down.
        if *self.stopped.borrow() || self.random.random_bool(0.7) {
            in_hand.join_all().await;
            consumer.shutdown().await;
        }
    }
}

/// Returns the place of a message in the topic, or `None` if it comes from the retry topic.
fn place(delivery: &Delivery) -> Option<Place> {
    let MessageQueue { topic, broker_name, queue_id } = delivery.queue();
    (topic.as_str() == TOPIC).then(|| Place {
        pair: pair_of_broker(broker_name) as u8,
        queue: queue_id.0 as u8,
        offset: delivery.message.queue_offset.0 as u32,
    })
}

async fn take(delivery: Delivery, seen: Arc<Seen>, manner: Manner, sends_back: bool) {
    let id = Id::of_body(&delivery.message.body);
    assert!(id.is_some() || delivery.message.body == "begin", "a body that nobody sent");
    seen.note(&delivery, manner == Manner::InOrder);
    if sends_back {
        let pair = pair_of_broker(&delivery.queue().broker_name) as u8;
        seen.sent_back.lock().extend(id.map(|id| (pair, id)));
        // The message is delivered again, even when no broker accepted it.
        let _ = delivery.retry(1).await;
        return;
    }
    if let Some(id) = id {
        seen.ids.lock().insert(id);
    }
    delivery.ack();
}

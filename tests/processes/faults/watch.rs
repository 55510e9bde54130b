//! Checks the cluster repeatedly during the faults: no group has committed an offset beyond what it
//! has consumed, and no slave lacks a message that its master reported as replicated.

use std::sync::Arc;
use std::time::Duration;

use rmq_client::consume::pull::PullConsumer;
use rmq_protocol::names::{BrokerName, GroupName, MessageQueue, QueueId};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::faults::cluster::{LinkedCluster, PAIRS, QUEUES, TOPIC, broker_name};
use crate::faults::extent::Extent;
use crate::faults::groups::SeenByGroup;
use crate::faults::stored::Queues;
use crate::support::connection::Peer;
use crate::support::waiting::Wait;

/// Pause between two checks.
const PERIOD: Duration = Duration::from_millis(100);

/// The running checks.
pub struct Watching {
    stop: watch::Sender<bool>,
    tasks: [JoinHandle<usize>; 2],
}

impl Watching {
    /// Stops the checks. Returns how many committed offsets and slave logs were compared.
    pub async fn stop(self) -> [usize; 2] {
        self.stop.send_replace(true);
        let [offsets, slaves] = self.tasks;
        [offsets.await.unwrap(), slaves.await.unwrap()]
    }
}

pub fn start(cluster: &Arc<LinkedCluster>, seen: SeenByGroup, extent: Extent) -> Watching {
    let (stop, stopped) = watch::channel(false);
    let eye = PullConsumer::start(cluster.client(), "Eye");
    let period = extent.of_client(PERIOD);
    let offsets = watch_offsets(eye, seen, period, stopped.clone());
    let slaves = watch_slaves(cluster.clone(), period, stopped);
    Watching { stop, tasks: [tokio::spawn(offsets), tokio::spawn(slaves)] }
}

async fn watch_offsets(
    eye: PullConsumer,
    seen: SeenByGroup,
    period: Duration,
    stopped: watch::Receiver<bool>,
) -> usize {
    let mut looks = 0;
    while !*stopped.borrow() {
        for (group, seen) in &seen {
            for queue in queues() {
                let Ok(committed) = eye.session().committed_offset(group, &queue).await else {
                    continue;
                };
                // Read after the response, because this offset only grows.
                let committed = committed.unwrap_or_default().0;
                let done = seen.done_up_to(&queue);
                assert!(committed <= done, "{group} {queue:?}: at {committed}, done to {done}");
                looks += usize::from(committed > 0);
            }
        }
        tokio::time::sleep(period).await;
    }
    eye.shutdown().await;
    looks
}

async fn watch_slaves(
    cluster: Arc<LinkedCluster>,
    period: Duration,
    stopped: watch::Receiver<bool>,
) -> usize {
    let mut looks = 0;
    while !*stopped.borrow() {
        for pair in 0..PAIRS.len() {
            let seat = cluster.slave(pair);
            // Whoever holds the lock may be removing data from the node or promoting it.
            let Ok(_node) = cluster.nodes[&broker_name(seat)].try_lock() else { continue };
            if cluster.slave(pair) != seat {
                continue;
            }
            // Read before the response, because a log only grows.
            let promised = cluster.promised.of(pair);
            let Some(end) = cluster.log_end(seat).await else { continue };
            assert!(promised == 0 || promised < end, "pair {pair}: {promised} is not before {end}");
            looks += usize::from(promised > 0);
        }
        tokio::time::sleep(period).await;
    }
    looks
}

fn queues() -> Vec<MessageQueue> {
    let of = |pair: &'static str| {
        (0..QUEUES).map(move |id| MessageQueue {
            topic: TOPIC.into(),
            broker_name: BrokerName::from(format!("broker-{pair}")),
            queue_id: QueueId(id),
        })
    };
    PAIRS.into_iter().flat_map(of).collect()
}

/// Waits until `groups` have committed the end offset of every queue in `masters`.
pub async fn until_all_committed(
    cluster: &LinkedCluster,
    masters: &[Queues],
    groups: &[GroupName],
) {
    let mut wait = Wait::begin();
    while let Some(behind) = behind(cluster, masters, groups) {
        wait.sleep(behind).await;
    }
}

/// Describes the first queue in `masters` whose end offset one of `groups` has not committed.
/// `None` if there is none.
pub fn behind(cluster: &LinkedCluster, masters: &[Queues], groups: &[GroupName]) -> Option<String> {
    for (pair, queues) in masters.iter().enumerate() {
        let mut peer = Peer::connect(cluster.broker(cluster.master(pair)));
        for group in groups {
            for (queue, entries) in (0..).zip(queues) {
                let committed = peer.committed(group, queue);
                let end = entries.len() as i64;
                if committed != end {
                    return Some(format!(
                        "{group} is at {committed} of pair {pair}, queue {queue}, not {end}"
                    ));
                }
            }
        }
    }
    None
}

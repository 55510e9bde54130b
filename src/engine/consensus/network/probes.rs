//! Measures the round trips to the other members, and drops the connections to those that do not respond.
//!
//! TCP repeats lost packets ever more rarely, and never learns that a name has a new address. Heartbeats
//! cannot judge a connection, since their timeout is shorter than an ordinary stall.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use openraft::type_config::alias::WatchReceiverOf;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::peers::{Dial, Peer, Request};
use crate::types::{MemberId, Types};
use rmq_util::tasks::join_all;

/// Number of probes of which the fastest one counts, so that a stall does not look like a slow link.
const SAMPLES: usize = 3;

/// The durations of the latest probes of each member that responds.
#[derive(Default)]
pub(crate) struct RoundTrips(Mutex<BTreeMap<MemberId, VecDeque<Duration>>>);

impl RoundTrips {
    /// The members whose round trip is longer than `limit`, each with this round trip.
    pub(crate) fn longer_than(&self, limit: Duration) -> BTreeMap<MemberId, Duration> {
        let mut slow = BTreeMap::new();
        for (id, samples) in self.0.lock().iter().filter(|(_, samples)| samples.len() == SAMPLES) {
            if let Some(fastest) = samples.iter().min().filter(|fastest| **fastest > limit) {
                slow.insert(*id, *fastest);
            }
        }
        slow
    }

    /// Records one round of probes, and forgets the members that have not responded.
    fn record(&self, round: BTreeMap<MemberId, Duration>) {
        let mut members = self.0.lock();
        members.retain(|id, _| round.contains_key(id));
        for (id, took) in round {
            let samples = members.entry(id).or_default();
            samples.push_front(took);
            samples.truncate(SAMPLES);
        }
    }
}

/// Probes all other members periodically, until the Raft library stops.
pub(crate) async fn run(
    metrics: WatchReceiverOf<Types, RaftServerMetrics<Types>>,
    dial: impl Dial,
    timeout: Duration,
    round_trips: Arc<RoundTrips>,
) {
    let mut changes = metrics.clone();
    let mut stopped = std::pin::pin!(async { while changes.changed().await.is_ok() {} });
    while tokio::time::timeout(timeout / 3, &mut stopped).await.is_err() {
        let now = metrics.borrow_watched().clone();
        let mut probes = Vec::new();
        for (id, node) in
            now.membership_config.membership().nodes().filter(|(id, _)| **id != now.id)
        {
            let peer = dial.dial(*id, &node.addr);
            probes.push(async move { Some((*id, probe(peer, timeout).await?)) });
        }
        round_trips.record(join_all(probes).await.into_iter().flatten().collect());
    }
}

/// Returns the round trip if the member responds.
async fn probe(mut peer: impl Peer, timeout: Duration) -> Option<Duration> {
    let began = Instant::now();
    if peer.call(Request::Progress, timeout).await.is_err() {
        peer.disconnect().await;
        return None;
    }
    Some(began.elapsed())
}

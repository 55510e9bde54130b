//! Followers replace a leader whose process has ended without waiting for a timeout, and no other.

use std::time::Duration;

use tokio::time::sleep;

use super::group::{Group, simulate};
use crate::store::disk::Crash;

/// The number and the term of the leader.
fn leader(group: &Group) -> Option<(u64, u64)> {
    group.leader().map(|node| (node.member.storage.member, node.leadership.borrow().term))
}

async fn started(mut group: Group) -> (Group, u64, u64) {
    group.start(0..group.size).await.unwrap();
    group.settle().await.unwrap();
    let (id, term) = leader(&group).unwrap();
    (group, id, term)
}

#[test]
fn a_killed_leader_is_replaced_within_three_heartbeats_of_simulated_time() {
    for (seed, size) in (0..10).zip([3, 5].into_iter().cycle()) {
        simulate(seed, size, async |group| {
            let (mut group, old, term) = started(group).await;
            group.stop(old, Some(Crash::Kill)).await;
            sleep(group.heartbeat * 3).await;
            assert_eq!(leader(&group).map(|(_, term)| term), Some(term + 1), "seed {seed}");
            group.settle().await.unwrap();
        });
    }
}

#[test]
fn a_follower_that_alone_is_refused_deposes_nobody() {
    simulate(1, 3, async |group| {
        let (mut group, id, term) = started(group).await;
        let follower = (id + 1) % 3;
        group.net.lock().refused.insert((follower, id));
        group.net.lock().cut.extend([(follower, id), (id, follower)]);
        sleep(Duration::from_secs(5)).await;
        group.net.lock().cut.clear();
        group.settle().await.unwrap();
        assert_eq!(leader(&group), Some((id, term)));
    });
}

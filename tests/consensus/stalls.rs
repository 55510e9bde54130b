//! A leader keeps its role while its followers stall, and gives it up when it is cut off.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::group::{Group, simulate};
use super::logs::records;
use crate::support::runs::sized;

const MILLISECOND: Duration = Duration::from_millis(1);

/// Starts all members, and returns the leader.
async fn start(group: &mut Group) -> u64 {
    group.start(0..group.size).await.unwrap();
    group.settle().await.unwrap();
    group.leader().unwrap().member.storage.member
}

/// Sends a message every few milliseconds.
async fn send_until(group: &mut Group, leader: u64, end: Instant) {
    while Instant::now() < end {
        assert!(group.nodes[&leader].log.send(group.next_message, 8), "the leader refuses a send");
        group.next_message += 1;
        sleep(MILLISECOND * 7).await;
    }
}

#[test]
fn sends_wait_in_order_while_no_follower_answers_for_up_to_two_seconds() {
    // After 440 ms, the library refuses proposals. Until then, it accepts them and they stay open.
    for (first_send, stall) in [(500, 600), (0, 1000), (435, 2000), (500, 2000)] {
        for seed in 0..sized(1, 10) {
            simulate(seed, 3, async |mut group| {
                let leader = start(&mut group).await;
                let mut leadership = group.nodes[&leader].leadership.clone();
                leadership.mark_unchanged();
                let first = group.next_message;

                // The followers still get the heartbeats, so they elect nobody.
                group.net.lock().cut.extend((0..3).map(|id| (id, leader)));
                let resumption = Instant::now() + MILLISECOND * stall;
                sleep(MILLISECOND * first_send).await;
                send_until(&mut group, leader, resumption).await;
                group.net.lock().cut.clear();
                send_until(&mut group, leader, resumption + MILLISECOND * 200).await;

                let sent = first..group.next_message;
                group.settle().await.unwrap();
                assert!(!leadership.has_changed().unwrap());
                let model = group.model.lock();
                assert!(sent.clone().all(|id| model.acked.contains(&id)));
                let stored = records(&model.log, 0).map(|(id, _)| id);
                assert!(stored.filter(|id| sent.contains(id)).eq(sent.clone()));
            });
        }
    }
}

#[test]
fn a_leader_that_is_cut_off_gives_up_within_three_seconds() {
    // An idle leader, one with an open proposal, and one with a refused proposal.
    for send_after in [None, Some(0), Some(500)] {
        simulate(0, 3, async |mut group| {
            let leader = start(&mut group).await;
            group.net.lock().cut.extend((0..3).flat_map(|id| [(id, leader), (leader, id)]));
            let limit = Instant::now() + Duration::from_secs(3);
            let message = group.next_message;
            group.next_message += 1;
            if let Some(pause) = send_after {
                sleep(MILLISECOND * pause).await;
                assert!(group.nodes[&leader].log.send(message, 8));
            }

            tokio::time::sleep_until(limit).await;
            let node = &group.nodes[&leader];
            assert!(!node.leadership.borrow().is_mine);
            assert!(!node.log.awaits(message));
            group.net.lock().cut.clear();
            group.settle().await.unwrap();
            assert!(!group.model.lock().acked.contains(&message));
        });
    }
}

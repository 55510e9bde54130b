//! A leader keeps its role during stalls and on slow links, and is replaced when it is frozen or cut off.

use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until};

use super::controllers::CONTROLLERS;
use super::group::{Group, simulate};
use super::logs::records;
use crate::support::runs::sized;

const MILLISECOND: Duration = Duration::from_millis(1);

/// Starts all members, and returns the leader.
pub async fn start(group: &mut Group) -> u64 {
    group.start(0..group.size).await.unwrap();
    if group.size == 2 {
        group.start_controllers();
        group.until_whole().await.unwrap();
    }
    group.settle().await.unwrap();
    leader_of(group).unwrap()
}

fn leader_of(group: &Group) -> Option<u64> {
    group.leader().map(|node| node.member.storage.member)
}

/// Sends a message every `pause`.
async fn send_until(group: &mut Group, leader: u64, pause: Duration, end: Instant) {
    while Instant::now() < end {
        assert!(group.nodes[&leader].log.send(group.next_message, 8), "the leader refuses a send");
        group.next_message += 1;
        sleep(pause).await;
    }
}

/// Checks that the leader keeps its role during `sending`, and stores all its messages in order.
async fn assert_undisturbed(group: &mut Group, leader: u64, sending: impl AsyncFnOnce(&mut Group)) {
    let mut leadership = group.nodes[&leader].leadership.clone();
    leadership.mark_unchanged();
    let first = group.next_message;
    sending(group).await;

    let sent = first..group.next_message;
    group.settle().await.unwrap();
    assert!(!leadership.has_changed().unwrap());
    let model = group.model.lock();
    assert!(sent.clone().all(|id| model.acked.contains(&id)));
    let stored = records(&model.log, 0).map(|(id, _)| id);
    assert!(stored.filter(|id| sent.contains(id)).eq(sent.clone()));
}

#[test]
fn sends_wait_in_order_during_a_stall_of_two_seconds() {
    let stalled: [fn(u64, u64) -> bool; 3] =
        [|id, leader| id == leader, |id, leader| id != leader, |_, _| true];
    // After 1.5 s, the library refuses proposals. Until then, it accepts them and they stay open.
    for (is_stalled, first_send) in stalled.into_iter().zip([0, 1495, 1600]) {
        for (seed, size) in (0..sized(2, 20)).zip([3, 2].into_iter().cycle()) {
            simulate(seed, size, async |mut group| {
                let leader = start(&mut group).await;
                assert_undisturbed(&mut group, leader, async |group| {
                    let stalled = (0..size).chain(CONTROLLERS).filter(|id| is_stalled(*id, leader));
                    group.net.lock().stall(stalled, MILLISECOND * 2000);
                    let end = Instant::now() + MILLISECOND * 2200;
                    sleep(MILLISECOND * first_send).await;
                    send_until(group, leader, MILLISECOND * 13, end).await;
                })
                .await;
            });
        }
    }
}

#[test]
fn a_group_with_round_trips_of_300_ms_is_founded_keeps_its_leader_and_replaces_it() {
    for (seed, size) in (0..sized(2, 20)).zip([3, 2].into_iter().cycle()) {
        simulate(seed, size, async |mut group| {
            group.net.lock().latency = MILLISECOND * 150;
            let leader = start(&mut group).await;
            // Only heartbeats keep the lease between these sends.
            assert_undisturbed(&mut group, leader, async |group| {
                send_until(
                    group,
                    leader,
                    MILLISECOND * 4000,
                    Instant::now() + MILLISECOND * 12_000,
                )
                .await;
            })
            .await;
            assert_eq!(group.nodes[&leader].member.slow_links(), [].into());

            let next = group.nodes[&leader].member.hand_over(None).await.unwrap();
            start(&mut group).await;
            group.stop(next, Some(crate::store::disk::Crash::Kill)).await;
            group.acknowledge("an acknowledgement by the next leader").await.unwrap();
        });
    }
}

#[test]
fn a_planned_change_of_the_leader_that_a_stall_delays_reports_its_outcome() {
    for delay in [50, 110, 160, 210, 260] {
        simulate(0, 3, async |mut group| {
            group.net.lock().latency = MILLISECOND * 50;
            let leader = start(&mut group).await;
            let member = group.nodes[&leader].member.clone();
            let next = [(leader + 1) % 3];
            let stall = async {
                sleep(MILLISECOND * delay).await;
                group.net.lock().stall(0..3, MILLISECOND * 2000);
            };
            let (result, ()) = tokio::join!(member.hand_over(Some(&next)), stall);
            let leads = start(&mut group).await == next[0];
            assert_eq!(result.is_ok(), leads, "a stall after {delay} ms: {result:?}");
        });
    }
}

#[test]
fn a_member_knows_which_links_are_too_slow() {
    simulate(0, 3, async |mut group| {
        let leader = start(&mut group).await;
        let member = group.nodes[&leader].member.clone();
        group.net.lock().stall(0..3, MILLISECOND * 2000);
        sleep(MILLISECOND * 2500).await;
        assert_eq!(member.slow_links(), [].into());

        group.net.lock().latency = MILLISECOND * 500;
        sleep(MILLISECOND * 8000).await;
        let seconds = Vec::from_iter(member.slow_links().values().map(Duration::as_secs));
        assert_eq!(seconds, [1, 1]);
    });
}

#[test]
fn a_leader_that_is_frozen_or_hears_nobody_is_replaced_within_four_seconds() {
    for seed in 0..sized(4, 40) {
        simulate(seed, if seed % 2 == 0 { 3 } else { 2 }, async |mut group| {
            let leader = start(&mut group).await;
            if seed % 4 < 2 {
                group.net.lock().stall([leader], MILLISECOND * 5000);
            } else {
                let everyone = (0..group.size).chain(CONTROLLERS);
                group.net.lock().cut.extend(everyone.map(|id| (id, leader)));
            }
            sleep(MILLISECOND * 4000).await;
            assert!(leader_of(&group).is_some_and(|next| next != leader), "seed {seed}");
        });
    }
}

#[test]
fn a_leader_that_is_cut_off_gives_up_when_the_others_have_elected() {
    // An idle leader, one with an open proposal, and one with a refused proposal.
    for send_after in [None, Some(0), Some(1600)] {
        simulate(0, 3, async |mut group| {
            let leader = start(&mut group).await;
            group.net.lock().cut.extend((0..3).flat_map(|id| [(id, leader), (leader, id)]));
            let limit = Instant::now() + MILLISECOND * 3300;
            let message = group.next_message;
            group.next_message += 1;
            if let Some(pause) = send_after {
                sleep(MILLISECOND * pause).await;
                assert!(group.nodes[&leader].log.send(message, 8));
            }

            sleep_until(limit).await;
            let node = &group.nodes[&leader];
            assert!(!node.leadership.borrow().is_mine);
            assert!(!node.log.awaits(message));
            group.net.lock().cut.clear();
            group.settle().await.unwrap();
            assert!(!group.model.lock().acked.contains(&message));
        });
    }
}

#[test]
fn a_group_that_restarts_waits_for_no_election_timeout() {
    for seed in 0..sized(2, 20) {
        simulate(seed, 3, async |mut group| {
            start(&mut group).await;
            for id in 0..3 {
                group.stop(id, None).await;
            }
            group.start(0..3).await.unwrap();
            sleep(MILLISECOND * 500).await;
            assert!(group.leader().is_some(), "seed {seed}");
        });
    }
}

/// A member in doubt helps to elect a leader only if nobody claims to lead.
#[test]
fn a_leader_whose_successor_fails_does_not_claim_to_lead() {
    simulate(0, 3, async |mut group| {
        let leader = start(&mut group).await;
        let member = group.nodes[&leader].member.clone();
        group.net.lock().stall((0..3).filter(|id| *id != leader), Duration::from_secs(20));
        member.resign((leader + 1) % 3).await.unwrap();
        sleep(Duration::from_secs(10)).await;
        assert!(member.raft.is_leader() && !member.progress().leads);
    });
}

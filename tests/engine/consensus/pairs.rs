//! What two copies and a witness promise, each in a short history.

use std::time::Duration;

use futures_util::FutureExt;
use openraft::ChangeMembers;
use openraft::async_runtime::WatchReceiver;
use rmq_consensus::local::LocalLog;
use rmq_consensus::pair::{Contact, FIRST_WITNESS, WitnessAt};
use rmq_store::FlushMode;
use tokio::time::{Instant, sleep, timeout};

use super::controllers::{CONTROLLERS, address_of, controller_at, host_of};
use super::group::{Group, Machine, simulate};
use crate::store::disk::{Crash, MemDisk};
use crate::support::runs::sized;

pub struct Pair {
    pub group: Group,
    pub leader: u64,
    pub follower: u64,
    /// The controller that is the witness.
    witness: u64,
}

/// Runs `history` for several seeds, with a whole pair that does not flush each message.
pub fn with_pair(history: impl AsyncFn(Pair)) {
    for seed in 0..sized(1, 3) {
        simulate(seed, 2, async |mut group| {
            group.flush = FlushMode::Async;
            group.start(0..2).await.unwrap();
            group.start_controllers();
            group.until_whole().await.unwrap();
            let member = group.leader().unwrap().member.clone();
            let leader = member.storage.member;
            let witness = controller_at(&member.witness().unwrap().address).unwrap();
            history(Pair { group, leader, follower: 1 - leader, witness }).await;
        });
    }
}

async fn acknowledge(group: &mut Group) {
    group.acknowledge("an acknowledgement").await.unwrap();
}

pub async fn assert_nobody_leads(group: &Group) {
    sleep(Duration::from_secs(20)).await;
    assert!(group.leader().is_none());
}

/// Lets the leader acknowledge a message without the follower.
async fn leave_alone(pair: &mut Pair) {
    pair.group.stop(pair.follower, Some(Crash::Kill)).await;
    acknowledge(&mut pair.group).await;
    assert_eq!(pair.group.leader().unwrap().member.redundancy().unwrap().in_sync, [0; 0]);
}

/// Lets the leader stay alone until it needs no controller.
pub async fn leave_alone_for_long(pair: &mut Pair) {
    leave_alone(pair).await;
    sleep(Duration::from_secs(5)).await;
    let witness = pair.group.nodes[&pair.leader].member.witness().unwrap();
    assert_eq!(host_of(&witness), Some(pair.leader));
}

pub fn stop_controllers(group: &mut Group) {
    CONTROLLERS.into_iter().for_each(|id| group.stop_controller(id, Crash::Kill));
}

/// Stops the member `id` in order, and moves its files to a new disk.
async fn copy_store(group: &mut Group, id: u64) {
    group.stop(id, None).await;
    group.machines.get_mut(&id).unwrap().identity += 1;
}

/// Returns in the first millisecond in which `is_done` holds.
async fn just_until(is_done: impl Fn() -> bool) {
    let waiting = async {
        while !is_done() {
            sleep(Duration::from_millis(1)).await;
        }
    };
    timeout(Duration::from_secs(60), waiting).await.unwrap();
}

#[test]
fn a_lone_leader_serves_and_restarts_without_any_controller() {
    with_pair(async |mut pair| {
        leave_alone_for_long(&mut pair).await;
        let Pair { mut group, leader, .. } = pair;
        stop_controllers(&mut group);
        for crash in [Crash::PowerCut, Crash::Kill] {
            acknowledge(&mut group).await;
            group.stop(leader, Some(crash)).await;
            group.start([leader]).await.unwrap();
        }
        group.settle().await.unwrap();
    });
}

#[test]
fn a_leader_refuses_no_message_while_it_takes_a_local_witness() {
    with_pair(async |mut pair| {
        leave_alone(&mut pair).await;
        let Pair { mut group, leader, .. } = pair;
        let node = &group.nodes[&leader];
        let first = group.next_message;

        // One message arrives before the change, and one before the new witness has responded.
        let mut metrics = node.member.raft.metrics();
        let mut previous = None;
        while node.member.needed_controller().is_some() {
            let witness = node.member.witness();
            if witness != previous {
                previous = witness;
                assert!(node.member.has_majority());
                assert!(node.log.send(group.next_message, 8));
                group.next_message += 1;
            }
            metrics.changed().await.unwrap();
        }

        sleep(Duration::from_secs(1)).await;
        let acked = &group.model.lock().acked;
        assert_eq!(acked.range(first..).count(), 2);
    });
}

#[test]
fn a_stale_copy_is_not_elected_beside_a_leader_with_a_local_witness() {
    with_pair(async |mut pair| {
        leave_alone_for_long(&mut pair).await;
        let Pair { mut group, leader, follower, .. } = pair;
        for other in CONTROLLERS.into_iter().chain([follower]) {
            group.net.lock().cut.extend([(leader, other), (other, leader)]);
        }
        group.start([follower]).await.unwrap();
        sleep(Duration::from_secs(20)).await;
        assert!(!group.nodes[&follower].member.raft.is_leader());
        acknowledge(&mut group).await;
        group.net.lock().cut.clear();
        group.until_whole().await.unwrap();
    });
}

#[test]
fn a_local_witness_votes_for_no_other_member() {
    with_pair(async |mut pair| {
        leave_alone_for_long(&mut pair).await;
        let Pair { mut group, leader, follower, .. } = pair;
        stop_controllers(&mut group);
        group.start([follower]).await.unwrap();
        group.settle().await.unwrap();
        group.net.lock().cut.extend([(leader, follower), (follower, leader)]);
        sleep(Duration::from_secs(20)).await;
        assert!(!group.nodes[&follower].member.raft.is_leader());
        group.net.lock().cut.clear();
        group.settle().await.unwrap();
    });
}

#[test]
fn a_copy_that_returns_to_a_lone_leader_can_take_over_again() {
    for is_empty in [false, true] {
        with_pair(async |mut pair| {
            leave_alone_for_long(&mut pair).await;
            let Pair { mut group, leader, follower, .. } = pair;
            if is_empty {
                group.machines.insert(follower, Machine::new());
            }
            group.start([follower]).await.unwrap();
            group.until_whole().await.unwrap();
            group.stop(leader, Some(Crash::Kill)).await;
            group.settle().await.unwrap();
        });
    }
}

#[test]
fn a_pair_fails_over_from_the_moment_that_its_leader_reports_it_whole() {
    with_pair(async |mut pair| {
        leave_alone(&mut pair).await;
        let Pair { mut group, leader, follower, .. } = pair;
        let member = group.nodes[&leader].member.clone();
        just_until(|| host_of(&member.witness().unwrap()) == Some(leader)).await;
        // The witness in the controller has answered a moment ago, and is chosen again.
        group.start([follower]).await.unwrap();
        just_until(move || {
            let known = member.redundancy().unwrap();
            known.in_sync == [follower] && known.witness == Contact::Answers
        })
        .await;
        group.stop(leader, Some(Crash::Kill)).await;
        group.settle().await.unwrap();
    });
}

#[test]
fn a_copy_that_has_just_returned_gets_a_witness_before_it_leads() {
    with_pair(async |mut pair| {
        leave_alone_for_long(&mut pair).await;
        let Pair { mut group, leader, follower, .. } = pair;
        let member = group.nodes[&leader].member.clone();
        group.start([follower]).await.unwrap();
        while member.most_complete_follower(None).is_none() {
            sleep(Duration::from_millis(1)).await;
        }
        member.hand_over(None).await.unwrap();
        group.stop(leader, None).await;
        group.settle().await.unwrap();
    });
}

#[test]
fn an_old_copy_of_a_lone_leader_does_not_elect_itself() {
    with_pair(async |mut pair| {
        leave_alone_for_long(&mut pair).await;
        let Pair { mut group, leader, follower, .. } = pair;
        copy_store(&mut group, leader).await;
        group.start([leader]).await.unwrap();
        assert_nobody_leads(&group).await;
        group.start([follower]).await.unwrap();
        assert_nobody_leads(&group).await;
    });
}

#[test]
fn a_pair_whose_files_were_all_copied_starts() {
    for was_alone in [false, true] {
        with_pair(async |mut pair| {
            if was_alone {
                leave_alone_for_long(&mut pair).await;
            }
            let mut group = pair.group;
            for id in 0..2 {
                copy_store(&mut group, id).await;
            }
            stop_controllers(&mut group);
            group.net.lock().controllers.values().for_each(|copy| copy.lock().identity += 1);
            group.start_controllers();
            group.start(0..2).await.unwrap();
            group.until_whole().await.unwrap();
        });
    }
}

#[test]
fn one_copied_store_waits_for_the_witness_also_on_another_boot() {
    with_pair(async |mut pair| {
        leave_alone(&mut pair).await;
        let Pair { mut group, leader, follower, .. } = pair;
        stop_controllers(&mut group);
        group.stop(leader, Some(Crash::Kill)).await;
        let mut old = group.machines[&follower].after(Crash::PowerCut, &mut group.random);
        old.identity += 1;
        // The old files of the leader were like those of the follower.
        group.machines.insert(leader, old);
        group.start(0..2).await.unwrap();
        assert_nobody_leads(&group).await;
    });
}

#[test]
fn the_last_copy_leads_without_a_witness_when_the_operator_gives_the_other_up() {
    for is_copied in [false, true] {
        with_pair(async |Pair { mut group, leader, follower, .. }| {
            stop_controllers(&mut group);
            group.stop(leader, Some(Crash::Kill)).await;
            if is_copied {
                copy_store(&mut group, follower).await;
                group.start([follower]).await.unwrap();
            }
            assert_nobody_leads(&group).await;
            group.nodes[&follower].recover_without([leader].into());
            group.settle().await.unwrap();
            group.stop(follower, Some(Crash::Kill)).await;
            group.start([follower]).await.unwrap();
            group.settle().await.unwrap();
        });
    }
}

#[test]
fn one_of_three_members_without_controllers_does_not_take_over() {
    simulate(0, 3, async |mut group| {
        group.start(0..3).await.unwrap();
        group.settle().await.unwrap();
        for id in [1, 2] {
            group.stop(id, Some(Crash::Kill)).await;
        }
        group.nodes[&0].recover_without([1, 2].into());
        assert_nobody_leads(&group).await;
    });
}

#[test]
fn the_follower_takes_over_from_a_busy_leader_at_once() {
    with_pair(async |Pair { mut group, leader, .. }| {
        for number in 1000..1500 {
            group.nodes[&leader].log.send(number, 100);
            sleep(Duration::from_millis(3)).await;
        }
        group.stop(leader, Some(Crash::Kill)).await;
        sleep(group.heartbeat * 3).await;
        assert!(group.leader().is_some());
        group.settle().await.unwrap();
    });
}

#[test]
fn a_frozen_broker_holds_the_other_up_for_a_moment() {
    for (is_leader, limit_ms) in [(true, 4000), (false, 1500)] {
        with_pair(async |Pair { mut group, leader, follower, witness }| {
            let frozen = if is_leader { leader } else { follower };
            for other in [1 - frozen, witness] {
                group.net.lock().cut.extend([(frozen, other), (other, frozen)]);
            }
            let began = Instant::now();
            acknowledge(&mut group).await;
            assert!(began.elapsed() < Duration::from_millis(limit_ms), "{:?}", began.elapsed());
            group.net.lock().cut.clear();
            group.until_whole().await.unwrap();
        });
    }
}

#[test]
fn a_cut_between_the_brokers_keeps_the_leader() {
    with_pair(async |Pair { mut group, leader, follower, .. }| {
        let before = *group.nodes[&leader].leadership.borrow();
        group.net.lock().cut.extend([(leader, follower), (follower, leader)]);
        group.net.lock().refused.insert((follower, leader));
        sleep(Duration::from_secs(10)).await;
        acknowledge(&mut group).await;
        assert_eq!(*group.nodes[&leader].leadership.borrow(), before);
    });
}

#[test]
fn a_leader_goes_on_if_the_follower_dies_during_a_hand_over() {
    with_pair(async |Pair { mut group, leader, follower, .. }| {
        group.stop(follower, Some(Crash::Kill)).await;
        group.nodes[&leader].member.raft.trigger().transfer_leader(follower).await.unwrap();
        acknowledge(&mut group).await;
    });
}

#[test]
fn a_stale_copy_leads_only_when_the_operator_gives_the_other_up() {
    with_pair(async |mut pair| {
        leave_alone(&mut pair).await;
        let Pair { mut group, leader, follower, .. } = pair;
        group.stop(leader, Some(Crash::Kill)).await;
        group.start([follower]).await.unwrap();
        assert_nobody_leads(&group).await;
        group.nodes[&follower].recover_without([leader].into());
        group.until("a leader", async |group| group.leader().is_some()).await.unwrap();
    });
}

#[test]
fn a_lone_leader_that_has_lost_its_disk_elects_nobody() {
    with_pair(async |mut pair| {
        leave_alone(&mut pair).await;
        let Pair { mut group, leader, .. } = pair;
        group.stop(leader, Some(Crash::Kill)).await;
        group.machines.insert(leader, Machine::new());
        group.start(0..2).await.unwrap();
        assert_nobody_leads(&group).await;
        group.nodes.values().for_each(|node| node.recover_without([].into()));
        group.until("a leader", async |group| group.leader().is_some()).await.unwrap();
    });
}

#[test]
fn a_lone_leader_returns_from_a_power_cut_by_itself() {
    with_pair(async |mut pair| {
        leave_alone(&mut pair).await;
        let Pair { mut group, leader, .. } = pair;
        for crash in [Crash::PowerCut, Crash::Kill, Crash::PowerCut] {
            group.stop(leader, Some(crash)).await;
            group.start([leader]).await.unwrap();
            group.settle().await.unwrap();
        }
    });
}

#[test]
fn a_leader_stops_flushing_each_entry_when_the_other_copy_is_back() {
    with_pair(async |mut pair| {
        let member = pair.group.leader().unwrap().member.clone();
        leave_alone(&mut pair).await;
        assert!(member.storage.raft_log.lock().is_alone());
        pair.group.start([pair.follower]).await.unwrap();
        pair.group.until_whole().await.unwrap();
        sleep(pair.group.heartbeat * 3).await;
        assert!(!member.storage.raft_log.lock().is_alone());
    });
}

#[test]
fn a_whole_pair_needs_no_controller_even_after_a_power_cut() {
    with_pair(async |Pair { mut group, .. }| {
        stop_controllers(&mut group);
        acknowledge(&mut group).await;
        for id in 0..2 {
            let node = &group.nodes[&id];
            node.log.flush().unwrap();
            node.member.storage.raft_log.lock().flush().unwrap();
            group.stop(id, Some(Crash::PowerCut)).await;
        }
        group.start(0..2).await.unwrap();
        group.settle().await.unwrap();
    });
}

#[test]
fn a_witness_that_is_gone_or_empty_is_replaced() {
    for returns_empty in [false, true] {
        with_pair(async |Pair { mut group, leader, witness, .. }| {
            let before = group.nodes[&leader].member.witness();
            group.stop_controller(witness, Crash::Kill);
            if returns_empty {
                group.net.lock().controllers[&witness].lock().disk = MemDisk::new(false);
                group.start_controllers();
            }
            sleep(Duration::from_secs(5)).await;
            assert_ne!(group.nodes[&leader].member.witness(), before);
            group.stop(leader, Some(Crash::Kill)).await;
            group.settle().await.unwrap();
        });
    }
}

fn absent_witness() -> WitnessAt {
    WitnessAt::new(FIRST_WITNESS, address_of(CONTROLLERS[0]))
}

#[test]
fn a_lone_leader_takes_no_witness_in_another_controller() {
    with_pair(async |mut pair| {
        leave_alone(&mut pair).await;
        let member = pair.group.leader().unwrap().member.clone();
        let before = member.witness();
        member.keep_voters(None, Some(absent_witness())).await.unwrap();
        assert_eq!(member.witness(), before);
        acknowledge(&mut pair.group).await;
    });
}

#[test]
fn only_two_copies_get_a_witness() {
    for size in [1, 3] {
        simulate(0, size, async |mut group| {
            group.start(0..size).await.unwrap();
            group.settle().await.unwrap();
            let member = &group.leader().unwrap().member;
            member.keep_voters(None, Some(absent_witness())).await.unwrap();
            assert_eq!(member.witness(), None);
        });
    }
}

#[test]
fn a_change_of_the_voters_that_was_interrupted_is_finished() {
    simulate(0, 5, async |mut group| {
        group.start(0..5).await.unwrap();
        group.settle().await.unwrap();
        let member = group.leader().unwrap().member.clone();
        let removed = [1, 2].map(|step| (member.storage.member + step) % 5);
        let removal = ChangeMembers::RemoveVoters(removed.into());
        // This proposes only the first of the two entries.
        assert!(member.raft.change_membership(removal, false).now_or_never().is_none());
        acknowledge(&mut group).await;
        sleep(group.heartbeat).await;
        assert_eq!(member.voters().len(), 3);
    });
}

//! Stores that were restored from backups which nothing marks, and pairs that were moved to new disks.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use rmq_consensus::local::LocalLog;
use tokio::time::sleep;

use super::controllers::{CONTROLLERS, controller_at};
use super::group::{Group, Machine, simulate};
use super::logs::{LOG_FILE, content, records};
use super::pairs::{Pair, assert_nobody_leads, leave_alone_for_long, stop_controllers, with_pair};
use crate::store::disk::Crash;

/// Time for several elections.
const ELECTIONS: Duration = Duration::from_secs(5);

fn back_up(group: &mut Group, id: u64) -> Machine {
    group.machines[&id].after(Crash::Kill, &mut group.random)
}

async fn acknowledge(group: &mut Group, count: usize) {
    for _ in 0..count {
        group.acknowledge("an acknowledgement").await.unwrap();
    }
}

fn messages(group: &Group, id: u64) -> BTreeSet<u64> {
    let log = &group.nodes[&id].log;
    records(&content(log.inner(), log.start()..log.end()), 0).map(|(id, _)| id).collect()
}

/// Backs up the leader while it is alone. The follower returns, takes over, and acknowledges ten messages
/// alone. In the end both are stopped, and the former leader has its backup.
async fn restore_lone_leader(pair: &mut Pair) {
    leave_alone_for_long(pair).await;
    let group = &mut pair.group;
    let backup = back_up(group, pair.leader);
    group.start([pair.follower]).await.unwrap();
    group.until_whole().await.unwrap();
    group.stop(pair.leader, Some(Crash::Kill)).await;
    acknowledge(group, 10).await;
    sleep(ELECTIONS).await;
    group.stop(pair.follower, None).await;
    group.machines.insert(pair.leader, backup);
}

#[test]
fn a_restored_lone_leader_learns_from_a_controller_that_it_must_wait() {
    with_pair(async |mut pair| {
        restore_lone_leader(&mut pair).await;
        let Pair { mut group, leader, follower, .. } = pair;
        group.start([leader]).await.unwrap();
        assert_nobody_leads(&group).await;

        // It does not forget that.
        stop_controllers(&mut group);
        group.stop(leader, Some(Crash::PowerCut)).await;
        group.start([leader]).await.unwrap();
        assert_nobody_leads(&group).await;
        assert!(group.nodes[&leader].member.abstention().unwrap().contains("restored"));

        group.start([follower]).await.unwrap();
        group.settle().await.unwrap();
    });
}

#[test]
fn a_restored_lone_leader_learns_from_the_other_broker_that_it_must_follow() {
    with_pair(async |mut pair| {
        restore_lone_leader(&mut pair).await;
        let Pair { mut group, leader, follower, .. } = pair;
        stop_controllers(&mut group);
        group.start([leader, follower]).await.unwrap();
        group.settle().await.unwrap();
        assert_eq!(group.leader().unwrap().log.member, follower);
    });
}

#[test]
fn a_restored_lone_leader_serves_when_the_operator_gives_the_other_broker_up() {
    with_pair(async |mut pair| {
        restore_lone_leader(&mut pair).await;
        let Pair { mut group, leader, follower, .. } = pair;
        group.model.lock().has_restores = true;
        group.start([leader]).await.unwrap();
        assert_nobody_leads(&group).await;
        group.nodes[&leader].recover_without([follower].into());
        acknowledge(&mut group, 1).await;

        group.stop(leader, Some(Crash::Kill)).await;
        group.start([leader]).await.unwrap();
        acknowledge(&mut group, 1).await;
    });
}

/// Lets the two brokers meet. Only `shorter` must stop, and it must not start again.
async fn expect_stop(group: &mut Group, shorter: u64) {
    let stored = [0, 1].map(|id| messages(group, id));
    group.net.lock().cut.clear();
    sleep(ELECTIONS).await;
    assert!(group.has_stopped_itself(shorter));
    assert!(!group.has_stopped_itself(1 - shorter));
    assert_eq!([0, 1].map(|id| messages(group, id)), stored);

    group.stop(shorter, None).await;
    assert!(group.start([shorter]).await.unwrap_err().contains("diverged"));
    acknowledge(group, 1).await;
}

#[test]
fn of_two_leaders_with_different_logs_the_one_with_the_shorter_log_stops() {
    // The restored broker leads in the same term as the other one, or in a later or earlier one.
    for restarts in 0..3 {
        for count in [2, 20] {
            with_pair(async |mut pair| {
                restore_lone_leader(&mut pair).await;
                let Pair { mut group, leader, follower, .. } = pair;
                group.model.lock().has_restores = true;
                stop_controllers(&mut group);
                group.net.lock().cut.extend([(0, 1), (1, 0)]);
                for _ in 0..=restarts {
                    group.stop(leader, None).await;
                    group.start([leader]).await.unwrap();
                    sleep(ELECTIONS).await;
                }
                acknowledge(&mut group, count).await;
                group.start([follower]).await.unwrap();
                sleep(ELECTIONS).await;
                expect_stop(&mut group, if count < 10 { leader } else { follower }).await;
            });
        }
    }
}

#[test]
fn a_term_that_was_led_twice_does_not_make_different_messages_equal() {
    with_pair(async |mut pair| {
        leave_alone_for_long(&mut pair).await;
        let Pair { mut group, leader, follower, .. } = pair;
        group.model.lock().has_restores = true;
        stop_controllers(&mut group);
        group.stop(leader, None).await;
        let backup = back_up(&mut group, leader);
        group.start([leader]).await.unwrap();
        acknowledge(&mut group, 3).await;
        group.start([follower]).await.unwrap();
        sleep(ELECTIONS).await;

        group.net.lock().cut.extend([(0, 1), (1, 0)]);
        group.stop(leader, None).await;
        group.machines.insert(leader, backup);
        group.start([leader]).await.unwrap();
        acknowledge(&mut group, 6).await;
        let terms = [0, 1].map(|id| group.nodes[&id].member.progress().last.unwrap().leader_id);
        assert_eq!(terms[0], terms[1]);
        expect_stop(&mut group, follower).await;
    });
}

#[test]
fn a_killed_follower_stops_instead_of_giving_up_a_committed_change_of_the_voters() {
    with_pair(async |mut pair| {
        leave_alone_for_long(&mut pair).await;
        let Pair { mut group, leader, follower, .. } = pair;
        group.model.lock().has_restores = true;
        let backup = back_up(&mut group, leader);
        // No message follows the backup, so only the memberships show what is committed.
        group.start([follower]).await.unwrap();
        sleep(ELECTIONS).await;
        let witness = group.nodes[&follower].member.witness().unwrap();
        assert!(controller_at(&witness.address).is_some());
        stop_controllers(&mut group);
        for id in [follower, leader] {
            group.stop(id, Some(Crash::Kill)).await;
        }

        group.net.lock().cut.extend([(0, 1), (1, 0)]);
        group.machines.insert(leader, backup);
        group.start([leader, follower]).await.unwrap();
        acknowledge(&mut group, 3).await;
        expect_stop(&mut group, follower).await;
    });
}

#[test]
fn a_restored_member_of_three_votes_for_no_candidate_that_lacks_what_another_member_has() {
    simulate(0, 3, async |mut group| {
        group.start(0..3).await.unwrap();
        group.settle().await.unwrap();
        group.stop(2, None).await;
        group.settle().await.unwrap();
        group.stop(1, None).await;
        let backup = back_up(&mut group, 1);
        group.start([1]).await.unwrap();
        acknowledge(&mut group, 5).await;
        for id in [0, 1] {
            group.stop(id, None).await;
        }

        group.machines.insert(1, backup);
        group.start(0..3).await.unwrap();
        // The only member with all messages is the last to stand for election.
        group.net.lock().muted_candidate = Some(0);
        sleep(Duration::from_secs(3)).await;
        assert!(group.leader().is_none());
        group.net.lock().muted_candidate = None;
        group.settle().await.unwrap();
    });
}

#[test]
fn a_pair_that_was_stopped_in_turn_and_moved_serves_after_starts_in_each_order() {
    for leader_starts_first in [true, false] {
        for has_new_controllers in [true, false] {
            with_pair(async |mut pair| {
                leave_alone_for_long(&mut pair).await;
                let Pair { mut group, leader, follower, .. } = pair;
                group.stop(leader, None).await;
                group.machines.values_mut().for_each(|machine| machine.identity += 1);
                if has_new_controllers {
                    stop_controllers(&mut group);
                    for id in CONTROLLERS {
                        group.net.lock().controllers[&id].lock().identity += 1;
                    }
                    group.start_controllers();
                }

                let first = if leader_starts_first { leader } else { follower };
                group.start([first]).await.unwrap();
                sleep(ELECTIONS).await;
                group.start([1 - first]).await.unwrap();
                // The former leader forgets what it has seen of the other broker.
                sleep(Duration::from_secs(1)).await;
                group.stop(leader, None).await;
                group.start([leader]).await.unwrap();
                group.until_whole().await.unwrap();
            });
        }
    }
}

#[test]
fn a_restored_lone_leader_finds_the_other_copy_at_an_address_that_is_newer_than_its_backup() {
    with_pair(async |mut pair| {
        leave_alone_for_long(&mut pair).await;
        let group = &mut pair.group;
        let backup = back_up(group, pair.leader);
        group.stop(pair.leader, None).await;
        group.moved.extend(0..2);
        group.start(0..2).await.unwrap();
        group.until_whole().await.unwrap();
        acknowledge(group, 3).await;
        group.settle().await.unwrap();

        group.stop(pair.leader, Some(Crash::Kill)).await;
        stop_controllers(group);
        group.machines.insert(pair.leader, backup);
        group.start([pair.leader]).await.unwrap();
        sleep(ELECTIONS).await;
        assert!(!group.has_stopped_itself(0) && !group.has_stopped_itself(1));
        group.start_controllers();
        group.until_whole().await.unwrap();
    });
}

#[test]
fn a_recovered_lone_leader_gets_the_messages_whose_entries_the_other_copy_has_lost() {
    for is_damaged in [false, true] {
        with_pair(async |mut pair| {
            let mut short_journal = back_up(&mut pair.group, pair.follower);
            leave_alone_for_long(&mut pair).await;
            let group = &mut pair.group;
            let backup = back_up(group, pair.leader);
            group.start([pair.follower]).await.unwrap();
            group.until_whole().await.unwrap();
            acknowledge(group, 3).await;
            group.settle().await.unwrap();
            let all = messages(group, pair.follower);
            for id in [pair.follower, pair.leader] {
                group.stop(id, None).await;
            }

            let newest = &group.machines[&pair.follower];
            let log = newest.disk.content(Path::new(LOG_FILE)).unwrap();
            short_journal.disk.put(Path::new(LOG_FILE), &log);
            short_journal.committed = newest.committed;
            // After a power cut, a short journal is no damage.
            short_journal.boots += u64::from(!is_damaged);
            group.machines.extend([(pair.leader, backup), (pair.follower, short_journal)]);
            group.start(0..2).await.unwrap();
            assert_nobody_leads(group).await;

            group.nodes[&pair.leader].recover_without([].into());
            sleep(Duration::from_millis(300)).await;
            group.nodes[&pair.follower].recover_without([].into());
            group.until_whole().await.unwrap();
            assert!(messages(group, pair.leader).is_superset(&all));
        });
    }
}

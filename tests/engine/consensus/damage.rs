//! Faults at the worst moment, which drawn histories rarely meet, and losses beyond a minority.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rmq_consensus::doubt::Doubt;
use rmq_consensus::local::LocalLog;
use rmq_consensus::raft_log::RaftLog;
use rmq_store::FlushMode;
use tokio::time::sleep;

use super::group::{Group, Machine, simulate};
use super::local::Files;
use super::logs::{LOG_FILE, records};
use super::settings::Table;
use crate::store::disk::Crash;
use crate::support::damage::Damage;
use crate::support::runs::sized;

const ENTRIES: &str = "/group/entries-00000000000000000000";
/// Time for several elections, also by a member that has lost its vote.
const ELECTIONS: Duration = Duration::from_secs(4);

/// Lets member 0 acknowledge messages that only member 1 has confirmed, and stops all members. Returns
/// an earlier copy of member 1.
async fn leave_member_2_behind(group: &mut Group, crash: Option<Crash>) -> Machine {
    group.start(0..3).await.unwrap();
    group.settle().await.unwrap();
    group.leader().unwrap().member.hand_over(Some(&[0])).await.unwrap();
    group.settle().await.unwrap();
    group.stop(2, None).await;
    group.stop(1, None).await;
    let old = group.machines[&1].after(Crash::Kill, &mut group.random);
    group.start([1]).await.unwrap();
    for _ in 0..5 {
        group.acknowledge("a message").await.unwrap();
    }
    group.settle().await.unwrap();
    group.stop(1, crash).await;
    group.stop(0, None).await;
    old
}

/// Members 1 and 2 get the chance to elect a leader before member 0 returns.
async fn restart(group: &mut Group) -> Result<(), String> {
    group.start([1, 2]).await?;
    sleep(ELECTIONS / 2).await;
    group.start([0]).await?;
    group.settle().await
}

/// Starts member 0, which must stop, keep its log, and confirm nothing to the leader.
async fn expect_refusal_by_member_0(group: &mut Group) {
    group.start([0]).await.unwrap();
    sleep(ELECTIONS).await;
    let leader = group.leader().unwrap().log.clone();
    group.stop(3 - leader.member, None).await;
    assert!(leader.send(100, 8));
    sleep(ELECTIONS).await;
    assert!(!group.model.lock().acked.contains(&100));
    assert!(group.has_stopped_itself(0));
    group.nodes[&0].log.check();
    group.check().unwrap();
}

/// The ids of the messages that the real store of a member has set aside.
fn set_aside(machine: &Machine) -> Vec<u64> {
    let mut files = machine.store.files(Path::new("/store"));
    files.retain(|file| file.to_string_lossy().contains("commitlog-cut-"));
    let bytes: Vec<u8> =
        files.iter().flat_map(|file| machine.store.content(file).unwrap()).collect();
    records(&bytes, 0).map(|(id, _)| id).collect()
}

#[test]
fn no_damage_to_a_file_or_folder_of_the_raft_log_loses_a_message() {
    let marks = ["/group-marks", "/group-marks/state.json", "/group-marks/confirmed"];
    let places =
        ["/group", "/group/state.json", "/group/applied", ENTRIES].into_iter().chain(marks);
    let cases = places.flat_map(|place| Damage::ALL.map(|damage| (place, damage)));
    let mut failures = Vec::new();
    // The step of a short run meets each kind of damage, and both kinds of stop.
    for (seed, (place, damage)) in (0..).zip(cases).skip(sized(1, 0)).step_by(sized(7, 1)) {
        let result = simulate(seed, 3, async |mut group| {
            let old =
                leave_member_2_behind(&mut group, (seed % 2 == 0).then_some(Crash::Kill)).await;
            let disk = &group.machines[&1].disk;
            let old = old.disk.image(Crash::Kill, &mut group.random);
            for file in disk.files(Path::new(place)) {
                disk.damage(&file, damage, &old, &mut group.random);
            }
            restart(&mut group).await
        });
        failures.extend(result.err().map(|problem| format!("{place} {damage:?}: {problem}")));
    }
    assert!(failures.is_empty(), "{failures:#?}");
}

#[test]
fn damage_to_one_file_makes_no_member_apply_old_entries_again() {
    simulate(0, 3, async |mut group| {
        let old = leave_member_2_behind(&mut group, None).await;
        let old = old.disk.image(Crash::Kill, &mut group.random);
        let disk = &group.machines[&1].disk;
        let open = || RaftLog::open(Arc::new(disk.clone()), "/group".into(), group.per_file);
        let (applied, _) = open().unwrap().applied();
        assert!(applied.is_some());
        // Each opening mends the damage.
        for damage in Damage::ALL {
            for file in ["/group/applied", "/group/applied.copy"] {
                disk.damage(Path::new(file), damage, &old, &mut group.random);
                assert_eq!(open().unwrap().applied().0, applied, "{file} {damage:?}");
            }
        }
    });
}

#[test]
fn a_member_judges_a_power_cut_by_the_flush_mode_that_it_had() {
    use FlushMode::{Async, Sync};
    for (then, now, doubt) in [(Async, Sync, Doubt::MayLack), (Sync, Async, Doubt::None)] {
        simulate(0, 3, async |mut group| {
            group.flush = then;
            leave_member_2_behind(&mut group, Some(Crash::PowerCut)).await;
            group.flush = now;
            group.start([1]).await.unwrap();
            assert_eq!(group.nodes[&1].member.doubt(), doubt);
        });
    }
}

#[test]
fn a_member_without_a_raft_log_keeps_its_messages_even_alone() {
    for (size, has_real_stores) in [(3, true), (1, true), (1, false)] {
        simulate(0, size, async |mut group| {
            group.has_real_stores = has_real_stores;
            group.start(0..size).await.unwrap();
            group.settle().await.unwrap();
            (100..120).for_each(|id| assert!(group.leader().unwrap().log.send(id, 2000)));
            group.settle().await.unwrap();
            if let Files::Simple(log) = &group.nodes[&0].log.files {
                log.delete_old_files(3).unwrap();
            }
            group.stop(0, None).await;
            group.machines[&0].disk.lose(Path::new("/group"));
            group.start([0]).await.unwrap();
            group.settle().await.unwrap();
            assert!(set_aside(&group.machines[&0]).is_empty());
        });
    }
}

#[test]
fn a_member_does_not_follow_a_leader_that_lacks_committed_entries() {
    simulate(0, 3, async |mut group| {
        let old = leave_member_2_behind(&mut group, None).await;
        group.machines.insert(1, old);
        group.start([1, 2]).await.unwrap();
        group.until("a leader", async |group| group.leader().is_some()).await.unwrap();
        expect_refusal_by_member_0(&mut group).await;
    });
}

#[test]
fn a_member_does_not_follow_the_second_leader_of_a_term() {
    let elect = async |group: &mut Group, ids: [u64; 2]| {
        group.start(ids).await.unwrap();
        group.nodes[&ids[0]].member.campaign().await;
        sleep(ELECTIONS).await;
        assert_eq!(group.leader().unwrap().log.member, ids[0]);
        group.nodes[&ids[0]].member.progress().term
    };
    for first in [[0, 1], [1, 0]] {
        simulate(0, 3, async |mut group| {
            let old = leave_member_2_behind(&mut group, None).await;
            let term = elect(&mut group, first).await;
            group.settle().await.unwrap();
            group.stop(1, None).await;
            group.stop(0, None).await;
            group.machines.insert(1, old);
            assert_eq!(elect(&mut group, [2, 1]).await, term);
            group.net.lock().problems.retain(|problem| problem != "member 1 votes twice");
            expect_refusal_by_member_0(&mut group).await;
        });
    }
}

/// Leaves member 0 with the only copy of some messages, and without their entries. Starts all members, and
/// recovers the group.
async fn recover_after_lost_entries(group: &mut Group) {
    group.machines[&0].disk.lose(Path::new(ENTRIES));
    group.machines.insert(1, Machine::new());
    group.start(0..3).await.unwrap();
    sleep(ELECTIONS).await;
    assert!(group.leader().is_none());
    group.nodes.values().for_each(|node| node.recover_without([].into()));
    sleep(ELECTIONS).await;
    assert!(group.nodes[&2].log.send(100, 8));
    sleep(ELECTIONS).await;
}

#[test]
fn a_recovery_keeps_the_messages_that_no_raft_log_has() {
    simulate(0, 3, async |mut group| {
        group.has_real_stores = true;
        leave_member_2_behind(&mut group, None).await;
        recover_after_lost_entries(&mut group).await;
        assert!(set_aside(&group.machines[&0]).is_empty());
        for node in group.nodes.values() {
            let Files::Real(real) = &node.log.files else { unreachable!() };
            let all = [0, 1, 2, 3, 4, 5, 6, 7, 100];
            crate::support::waiting::until("the queue is whole", || real.consume() == all);
        }
        group.check().unwrap();
    });
}

#[test]
fn acknowledged_messages_outlast_their_entries_also_before_they_are_in_queues() {
    simulate(0, 3, async |mut group| {
        leave_member_2_behind(&mut group, None).await;
        for id in [0, 1] {
            let machine = group.machines.get_mut(&id).unwrap();
            machine.disk.lose(Path::new(ENTRIES));
            machine.committed = 0;
        }
        group.start(0..3).await.unwrap();
        group.settle().await.unwrap();
        group.check().unwrap();
    });
}

#[test]
fn messages_that_are_on_one_disk_after_a_power_cut_outlast_their_entries() {
    simulate(0, 3, async |mut group| {
        group.flush = FlushMode::Async;
        group.start(0..3).await.unwrap();
        group.settle().await.unwrap();
        let [mut journal, far_behind] =
            [0, 2].map(|id| group.machines[&id].after(Crash::Kill, &mut group.random));
        group.acknowledge("a message").await.unwrap();
        group.settle().await.unwrap();
        let more_entries = group.machines[&1].after(Crash::Kill, &mut group.random);
        for _ in 0..3 {
            group.acknowledge("a message").await.unwrap();
        }
        group.settle().await.unwrap();
        for id in 0..3 {
            group.stop(id, None).await;
        }

        // Of the last messages, only the commit log of member 0 has reached a disk.
        let newest = group.machines.remove(&0).unwrap();
        journal.disk.put(Path::new(LOG_FILE), &newest.disk.content(Path::new(LOG_FILE)).unwrap());
        journal.committed = newest.committed;
        for (id, mut machine) in (0..).zip([journal, more_entries, far_behind]) {
            machine.boots += 1;
            group.machines.insert(id, machine);
        }
        group.start(0..3).await.unwrap();
        group.settle().await.unwrap();
        group.check().unwrap();
    });
}

#[test]
fn a_recovery_sets_messages_aside_if_the_new_leader_has_others_in_their_place() {
    simulate(0, 3, async |mut group| {
        group.has_real_stores = true;
        group.start(0..3).await.unwrap();
        group.settle().await.unwrap();
        group.leader().unwrap().member.hand_over(Some(&[2])).await.unwrap();
        group.settle().await.unwrap();
        group.net.lock().cut.extend([(2, 0), (2, 1), (0, 2), (1, 2)]);
        assert!(group.nodes[&2].log.send(50, 8));
        sleep(Duration::from_millis(100)).await;
        group.stop(2, None).await;
        group.net.lock().cut.clear();
        for _ in 0..3 {
            group.acknowledge("a message").await.unwrap();
        }
        group.settle().await.unwrap();
        group.stop(1, None).await;
        group.stop(0, None).await;

        recover_after_lost_entries(&mut group).await;
        assert_eq!(set_aside(&group.machines[&0]), [2, 3, 4, 5]);
        let Files::Real(real) = &group.nodes[&0].log.files else { unreachable!() };
        crate::support::waiting::until("the queue is cut", || real.consume() == [0, 1, 50, 100]);
    });
}

#[test]
fn members_replace_a_leader_that_cannot_hear_them() {
    simulate(0, 3, async |mut group| {
        group.start(0..3).await.unwrap();
        group.settle().await.unwrap();
        let deaf = group.leader().unwrap().log.member;
        group.net.lock().cut.extend((0..3).map(|id| (id, deaf)));
        group.acknowledge("another leader").await.unwrap();
    });
}

#[test]
fn a_member_catches_up_over_a_slow_link_after_all_have_moved() {
    simulate(0, 3, async |mut group| {
        leave_member_2_behind(&mut group, None).await;
        group.moved.extend(0..3);
        group.start(0..2).await.unwrap();
        group.settle().await.unwrap();
        // The first one alone takes longer than a timeout.
        for (id, len) in (100..).zip([30_000, 9000, 9000, 9000, 9000]) {
            assert!(group.leader().unwrap().log.send(id, len));
        }
        group.net.lock().slow = Some(2);
        group.net.lock().dead.extend([(0, 2), (1, 2)]);
        group.start([2]).await.unwrap();
        group.settle().await.unwrap();
    });
}

/// An entry with all settings has no offsets, and a follower copies them only once a second.
#[test]
fn a_member_does_not_lead_without_a_move_that_a_snapshot_has_replaced() {
    simulate(0, 3, async |mut group| {
        group.per_file = 8;
        group.start(0..3).await.unwrap();
        group.settle().await.unwrap();
        group.leader().unwrap().member.hand_over(Some(&[0])).await.unwrap();
        group.settle().await.unwrap();
        group.stop(2, None).await;
        let leader = group.nodes[&0].log.clone();
        assert!(leader.settings.change(Table::Moves, "moved", true));
        (100..120).for_each(|id| assert!(leader.send(id, 2000)));
        group.settle().await.unwrap();
        let Files::Simple(log) = &leader.files else { unreachable!() };
        log.delete_old_files(0).unwrap();
        for _ in 0..3 {
            group.clean(0);
            sleep(ELECTIONS).await;
        }

        group.start([2]).await.unwrap();
        sleep(ELECTIONS).await;
        assert!(group.nodes[&2].log.start() == leader.start(), "the member has got a snapshot");
        group.nodes[&0].member.raft.trigger().transfer_leader(2).await.unwrap();
        sleep(ELECTIONS).await;
        assert!(group.leader().unwrap().log.settings.names(Table::Moves).contains("moved"));

        group.settle().await.unwrap();
        group.leader().unwrap().member.hand_over(Some(&[2])).await.unwrap();
        group.settle().await.unwrap();
        assert_eq!(group.leader().unwrap().log.member, 2);
    });
}

/// The majority needs a member that lacks the deleted messages, so only a snapshot lets the group continue.
#[test]
fn a_member_that_deletes_files_right_after_a_kill_still_sends_a_snapshot() {
    simulate(0, 3, async |mut group| {
        group.start(0..3).await.unwrap();
        group.settle().await.unwrap();
        group.leader().unwrap().member.hand_over(Some(&[0])).await.unwrap();
        group.settle().await.unwrap();
        group.stop(2, None).await;
        let leader = group.nodes[&0].log.clone();
        (100..120).for_each(|id| assert!(leader.send(id, 2000)));
        sleep(ELECTIONS).await;
        let committed = leader.state.lock().committed;
        for id in [0, 1] {
            group.stop(id, Some(Crash::Kill)).await;
        }

        // Its queues know that the messages are committed, and its Raft log does not.
        group.machines.get_mut(&0).unwrap().committed = committed;
        group.start([0]).await.unwrap();
        let restarted = group.nodes[&0].log.clone();
        let Files::Simple(log) = &restarted.files else { unreachable!() };
        log.delete_old_files(0).unwrap();
        assert!(log.start() > group.nodes[&0].member.storage.raft_log.lock().applied().1);

        group.start([2]).await.unwrap();
        group.settle().await.unwrap();
    });
}

//! A change of the members that is interrupted at any step is completed, and is not reported as done before.

use std::time::Duration;

use openraft::ChangeMembers;
use rmq_consensus::members::Step;
use rmq_consensus::peers::Dial;
use tokio::time::{sleep, timeout};

use super::group::{Group, Machine, simulate};
use super::network::SimDial;
use super::stalls::start;
use crate::store::disk::Crash;
use crate::support::runs::sized;

const NEW: u64 = 3;
const ONE_WAY: Duration = Duration::from_millis(10);

/// Sends the operator's request once. Returns whether the leader reports the member as added.
async fn add(group: &Group) -> bool {
    let Some(leader) = group.leader() else { return false };
    let address = group.address(NEW);
    let dial = SimDial { from: leader.log.member, net: group.net.clone() };
    let step = leader.member.add(NEW, &address, &mut dial.dial(NEW, &address)).await;
    step.is_ok_and(|step| step == Step::Done)
}

/// Starts a group of three with a fourth member that has caught up, and does not vote yet.
async fn with_learner(group: &mut Group) -> u64 {
    group.net.lock().latency = ONE_WAY;
    let leader = start(group).await;
    group.machines.insert(NEW, Machine::new());
    group.start([NEW]).await.unwrap();
    assert!(!add(group).await);
    group.settle().await.unwrap();
    leader
}

/// The replacement of a voter has two entries, like each change that rmq 0.1.4 has begun.
#[test]
fn the_next_leader_completes_a_change_without_the_operator() {
    let mut completed = 0;
    // Each of the two entries takes a round trip.
    for step in (1..10).step_by(sized(2, 1)) {
        simulate(step.into(), 3, async |mut group| {
            let leader = with_learner(&mut group).await;
            let replaced = (leader + 1) % 3;
            let voters = (0..=NEW).filter(|id| *id != replaced).collect();
            let member = group.nodes[&leader].member.clone();
            let change =
                member.raft.change_membership(ChangeMembers::ReplaceAllVoters(voters), true);
            drop(timeout(ONE_WAY * step / 2, change).await);
            let was_joint = !member.former_voters().is_empty();
            drop(member);
            group.stop(leader, Some(Crash::Kill)).await;

            // Settled members have no joint configuration.
            group.settle().await.unwrap();
            let voters = group.leader().unwrap().member.voters();
            completed +=
                u32::from(was_joint && voters.contains(&NEW) && !voters.contains(&replaced));
        });
    }
    assert!(completed > 0);
}

#[test]
fn a_change_is_not_done_until_a_majority_has_it() {
    simulate(0, 3, async |mut group| {
        let leader = with_learner(&mut group).await;
        let followers = (0..3).filter(|id| *id != leader);
        group.net.lock().stall(followers, Duration::from_millis(2400));
        drop(timeout(ONE_WAY * 10, add(&group)).await);
        // The leader uses an entry with voters before it is committed.
        assert_eq!(group.nodes[&leader].member.voters().len(), 4);
        assert!(timeout(Duration::from_secs(2), add(&group)).await.is_err());

        sleep(Duration::from_secs(1)).await;
        assert!(add(&group).await);
    });
}

//! Collects the facts about consumer groups: online members and offsets. If the data of the brokers is
//! not enough, also fetches the running information of the members.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::facts::Group;
use rmq_admin::groups::snapshot::{GroupSnapshot, GroupState};
use rmq_admin::groups::trouble::stalls::Standstills;
use rmq_admin::servers::BrokerAt;
use rmq_admin::topics::tables::is_user_group;
use rmq_admin::{Admin, for_all};
use rmq_protocol::bodies::snapshots::StallCause;
use rmq_protocol::bodies::stats::QueueProgress;
use rmq_protocol::names::GroupName;
use rmq_remoting::budget::RequestBudget;

/// Time in which members take over the queues that another member has released.
const REBALANCE: Duration = Duration::from_secs(3);

/// Who examines a cluster.
#[derive(Clone, Copy)]
pub enum Examiner<'s> {
    /// A command, which may ask the members of consumer groups.
    Command,
    /// The console, which sends no requests to applications. It compares successive examinations instead.
    Console(&'s Standstills),
    /// The background task of the console, which collects its snapshot of the groups separately.
    Background { groups: &'s GroupSnapshot, budget: &'s Arc<RequestBudget> },
}

/// Returns the facts of all consumer groups of users that `brokers` know, and the snapshot from
/// which they are derived. Failed requests are gaps in the snapshot.
pub(super) async fn groups(
    admin: &Admin,
    brokers: Vec<BrokerAt>,
    examiner: Examiner<'_>,
) -> (Vec<Group>, GroupSnapshot) {
    let mut snapshot = match examiner {
        Examiner::Background { groups, .. } => groups.clone(),
        Examiner::Command | Examiner::Console(_) => {
            admin.group_snapshot_on(brokers.clone(), None).await
        }
    };
    snapshot.groups.retain(|name, _| is_user_group(name));

    match examiner {
        Examiner::Console(standstills) => standstills.measure(&mut snapshot.groups, Instant::now()),
        Examiner::Background { .. } => {}
        Examiner::Command => {
            let is_unclear =
                |state: &GroupState| state.may_hide_stall() || state.may_hide_disagreement();
            let unclear = snapshot.groups.iter_mut().filter(|(_, state)| is_unclear(state));
            let unclear =
                Vec::from_iter(unclear.map(|(name, state)| (name.clone(), std::mem::take(state))));
            let completed = for_all(unclear, |(name, state)| {
                let admin = admin.clone();
                let brokers = brokers.clone();
                async move { (name.clone(), with_member_reports(&admin, brokers, &name, state).await) }
            });
            snapshot.groups.extend(completed.await);
        }
    }

    let facts = snapshot.groups.iter().map(|(name, state)| group(name, state)).collect();
    (facts, snapshot)
}

/// Adds the running information of the members to `state`.
async fn with_member_reports(
    admin: &Admin,
    brokers: Vec<BrokerAt>,
    name: &GroupName,
    mut state: GroupState,
) -> GroupState {
    admin.ask_members(name, &mut state).await;
    if state.blockers().iter().all(|blocker| blocker.cause != StallCause::NoOwner) {
        return state;
    }

    // A queue may have had no owner only because of a rebalance, so check again.
    tokio::time::sleep(REBALANCE).await;
    let Some(mut later) = admin.group_snapshot_on(brokers, Some(name)).await.groups.remove(name)
    else {
        return state;
    };
    admin.ask_members(name, &mut later).await;
    later
}

fn group(name: &GroupName, state: &GroupState) -> Group {
    let queues = state.queues().map(|(queue, progress)| {
        let offsets = QueueProgress {
            broker_offset: progress.end,
            // The rules take the difference of the two offsets as the lag.
            consumer_offset: progress.end.plus(-progress.lag()),
            ..QueueProgress::default()
        };
        (queue, offsets)
    });
    Group {
        group: name.clone(),
        online: state.online().map(|(online, _)| online.clone()),
        members: state.answers.clone(),
        queues: queues.collect(),
    }
}

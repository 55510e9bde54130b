//! Collects the facts about consumer groups: online members, offsets and, where the brokers leave a
//! question open, the answers of the members.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::facts::Group;
use rmq_admin::groups::survey::{GroupState, Survey};
use rmq_admin::groups::trouble::standstills::Standstills;
use rmq_admin::servers::BrokerAt;
use rmq_admin::topics::tables::is_user_group;
use rmq_admin::{Admin, for_all};
use rmq_protocol::bodies::stats::OffsetWrapper;
use rmq_protocol::bodies::survey::StallCause;
use rmq_protocol::names::GroupName;
use rmq_remoting::budget::RequestBudget;

/// Time in which members take the queues that another member has given up.
const REBALANCE: Duration = Duration::from_secs(3);

/// Who examines a cluster.
#[derive(Clone, Copy)]
pub enum Examiner<'s> {
    /// A command, which may ask the members of consumer groups.
    Command,
    /// The console, which sends no request to applications. It compares its examinations instead.
    Console(&'s Standstills),
    /// The background work of the console, which surveys the groups at its own pace.
    Background { groups: &'s Survey, budget: &'s Arc<RequestBudget> },
}

/// Returns all groups of users that `brokers` know.
pub(super) async fn groups(
    admin: &Admin,
    brokers: Vec<BrokerAt>,
    examiner: Examiner<'_>,
) -> (Vec<Group>, Survey) {
    let mut survey = match examiner {
        Examiner::Background { groups, .. } => groups.clone(),
        Examiner::Command | Examiner::Console(_) => admin.survey_on(brokers.clone(), None).await,
    };
    survey.groups.retain(|name, _| is_user_group(name));
    match examiner {
        Examiner::Console(standstills) => standstills.measure(&mut survey.groups, Instant::now()),
        Examiner::Background { .. } => {}
        Examiner::Command => {
            let is_open =
                |state: &GroupState| state.may_hide_stall() || state.may_hide_disagreement();
            let open = survey.groups.iter_mut().filter(|(_, state)| is_open(state));
            let open =
                Vec::from_iter(open.map(|(name, state)| (name.clone(), std::mem::take(state))));
            let asked = for_all(open, |(name, state)| {
                let admin = admin.clone();
                let brokers = brokers.clone();
                async move { (name.clone(), with_answers(&admin, brokers, &name, state).await) }
            });
            survey.groups.extend(asked.await);
        }
    }
    let facts = survey.groups.iter().map(|(name, state)| group(name, state)).collect();
    (facts, survey)
}

async fn with_answers(
    admin: &Admin,
    brokers: Vec<BrokerAt>,
    name: &GroupName,
    mut state: GroupState,
) -> GroupState {
    admin.ask_members(name, &mut state).await;
    if state.blockers().iter().all(|blocker| blocker.cause != StallCause::NoOwner) {
        return state;
    }
    // The answers show one moment, which may have been that of a rebalance.
    tokio::time::sleep(REBALANCE).await;
    let Some(mut later) = admin.survey_on(brokers, Some(name)).await.groups.remove(name) else {
        return state;
    };
    admin.ask_members(name, &mut later).await;
    later
}

fn group(name: &GroupName, state: &GroupState) -> Group {
    let queues = state.queues().map(|(queue, own)| {
        let offsets = OffsetWrapper {
            broker_offset: own.end,
            // The rules take the difference of the two offsets as the lag.
            consumer_offset: own.end.plus(-own.lag()),
            ..OffsetWrapper::default()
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

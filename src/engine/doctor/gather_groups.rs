//! Collects the facts about consumer groups: online members, offsets and running information.

use std::collections::BTreeMap;

use super::facts::Group;
use crate::engine::admin::groups::survey::{GroupState, Survey};
use crate::engine::admin::servers::BrokerAt;
use crate::engine::admin::topics::tables::is_user_group;
use crate::engine::admin::{Admin, for_all};
use crate::engine::protocol::bodies::groups::heartbeat::MessageModel;
use crate::engine::protocol::bodies::stats::OffsetWrapper;
use crate::engine::protocol::names::GroupName;
use crate::engine::util::generics::CollectSorted;

/// Returns all groups of users that `brokers` know.
pub(super) async fn groups(admin: &Admin, brokers: Vec<BrokerAt>) -> (Vec<Group>, Survey) {
    let Survey { groups, failures } = admin.survey_on(brokers, None).await;
    let asked =
        for_all(groups.into_iter().filter(|(name, _)| is_user_group(name)), |(name, state)| {
            let admin = admin.clone();
            async move { (group(&admin, &name, &state).await, (name, state)) }
        });
    let (facts, groups) = asked.await.into_iter().unzip();
    (facts, Survey { groups, failures })
}

async fn group(admin: &Admin, name: &GroupName, state: &GroupState) -> Group {
    let online = state.online().map(|(online, _)| online.clone());
    // A single member without messages to consume can neither hang nor disagree with others.
    let is_asked = online.as_ref().is_some_and(|own| {
        own.connection_set.len() > 1
            || (state.lag() > 0 && own.message_model == MessageModel::Clustering)
    });
    let members = if is_asked { admin.member_infos(name, state).await } else { BTreeMap::new() };
    let queues = state.queues().map(|(queue, own)| {
        (
            queue,
            OffsetWrapper {
                broker_offset: own.end,
                consumer_offset: own.next,
                ..OffsetWrapper::default()
            },
        )
    });
    Group { group: name.clone(), online, members, queues: queues.collect_sorted() }
}

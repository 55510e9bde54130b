//! Collects the facts about consumer groups: online members, offsets and running information.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::facts::{Broker, Group};
use crate::engine::admin::groups::lag::MissingQueues;
use crate::engine::admin::servers::outcome::Failure;
use crate::engine::admin::{Admin, for_all};
use crate::engine::client::error::Result;
use crate::engine::protocol::bodies::groups::connections::ConsumerConnection;
use crate::engine::protocol::bodies::groups::heartbeat::MessageModel;
use crate::engine::protocol::bodies::groups::running_info::ConsumerRunningInfo;
use crate::engine::protocol::bodies::stats::ConsumeStats;
use crate::engine::protocol::names::{ClientId, GroupName};
use crate::engine::util::generics::CollectSorted;

/// Timeout for the running information of a member. The broker has to request it from the client.
const PATIENCE: Duration = Duration::from_secs(2);

/// Returns all groups of users that a master in `brokers` knows.
pub(super) async fn groups(admin: &Admin, brokers: &[Broker]) -> Vec<Group> {
    let told = brokers.iter().filter_map(|broker| Some((broker, broker.told.as_ref().ok()?)));
    let mut groups: BTreeMap<GroupName, (Group, Vec<String>)> = BTreeMap::new();
    for (broker, told) in told {
        for group in &told.groups {
            let entry = groups.entry(group.clone());
            let (row, addresses) = entry.or_insert_with(|| (empty(group.clone()), Vec::new()));
            addresses.push(broker.at.address.clone());
            let stats = told.progress.get(group).into_iter().flatten();
            row.queues.extend(stats.flat_map(|stats| stats.offset_table.0.clone()));
        }
    }
    let names: BTreeSet<_> = brokers.iter().map(|broker| &broker.at.name).collect_sorted();
    let missing = MissingQueues::new(admin, names.len());
    let asked = for_all(groups.into_values(), |(group, addresses)| {
        let (admin, missing) = (admin.clone(), missing.clone());
        async move { fill(&admin, group, &addresses, &missing).await }
    });
    asked.await
}

fn empty(group: GroupName) -> Group {
    Group { group, online: None, members: BTreeMap::new(), queues: BTreeMap::new() }
}

/// Adds the online members, and the queues without an offset. Asks one broker after the other until
/// one knows the members, because they register at all brokers.
async fn fill(
    admin: &Admin,
    mut group: Group,
    addresses: &[String],
    missing: &MissingQueues,
) -> Group {
    let mut found = None;
    for address in addresses {
        if let Ok(Some(online)) = admin.group_connections_at(&group.group, address).await {
            found = Some((online, address));
            break;
        }
    }
    let reported: Vec<_> = group.queues.keys().cloned().collect();
    let parts = missing.of(&group.group, &reported, found.as_ref().map(|(online, _)| online)).await;
    // A broker that does not answer is a finding of its own.
    group.queues.extend(
        parts.into_iter().flatten().flat_map(|stats| ConsumeStats::from(stats).offset_table),
    );
    if let Some((online, address)) = found {
        group.members = members(admin, &group, &online, address).await;
        group.online = Some(online);
    }
    group
}

/// Returns the running information of the members. A single member is asked only if there are
/// messages to consume, because it cannot disagree with others.
async fn members(
    admin: &Admin,
    group: &Group,
    online: &ConsumerConnection,
    address: &str,
) -> BTreeMap<ClientId, Result<ConsumerRunningInfo, Failure>> {
    let has_backlog = group.queues.values().any(|at| at.consumer_offset < at.broker_offset);
    let is_shared = online.message_model == MessageModel::Clustering;
    let ids: BTreeSet<ClientId> =
        online.connection_set.iter().map(|member| member.client_id.clone()).collect_sorted();
    if ids.len() < 2 && !(has_backlog && is_shared) {
        return BTreeMap::new();
    }
    let patience = PATIENCE.min(admin.session().config.call_timeout);
    let infos = for_all(ids, |client| {
        let (admin, group, address) = (admin.clone(), group.group.clone(), address.to_owned());
        async move {
            let info = admin.running_info_at(&address, &group, &client, patience).await;
            (client, info.map_err(|error| Failure::from(&error)))
        }
    });
    infos.await.into_iter().collect_sorted()
}

//! Lists all consumer groups with few requests: each broker returns the progress of all its groups at
//! once. Only the members are asked for group by group.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use super::lag::MissingQueues;
use crate::engine::admin::servers::BrokerAt;
use crate::engine::admin::servers::outcome::Failure;
use crate::engine::admin::topics::tables::is_user_group;
use crate::engine::admin::view::GroupRow;
use crate::engine::admin::{Admin, for_all};
use crate::engine::client::error::{ClientError, Result};
use crate::engine::protocol::bodies::groups::connections::ConsumerConnection;
use crate::engine::protocol::bodies::groups::heartbeat::{ConsumeType, MessageModel};
use crate::engine::protocol::bodies::stats::{ConsumeStats, OffsetWrapper};
use crate::engine::protocol::names::GroupName;
use crate::engine::util::clock::TimestampMs;
use crate::engine::util::generics::{CollectSorted, SortIndirect};

/// Progress of the groups of one broker, by topic.
type Progress = HashMap<GroupName, Vec<ConsumeStats>>;

impl Admin {
    /// Returns all groups that brokers know or that have a retry topic, with their members and their lag.
    pub async fn group_list(&self) -> Result<Vec<GroupRow>> {
        self.groups_with(false).await
    }

    /// Like [`Admin::group_list`]. `with_internal` adds the groups of the system.
    pub(super) async fn groups_with(&self, with_internal: bool) -> Result<Vec<GroupRow>> {
        let groups: Arc<[GroupName]> = self.group_names().await?.into();
        // The master of each name, or a slave in its place.
        let mut brokers = self.all_brokers().await?;
        brokers.order_by_key(|broker| (broker.name.clone(), broker.id));
        brokers.dedup_by(|next, first| next.name == first.name);
        let missing = MissingQueues::new(self, brokers.len());
        let parts = for_all(brokers, |broker| {
            let (admin, groups) = (self.clone(), groups.clone());
            async move {
                let progress = admin.progress_on(&broker, &groups).await;
                (broker, progress.map_err(|error| Failure::from(&error)))
            }
        });
        let parts = Arc::new(parts.await);
        let known = parts.iter().filter_map(|(_, progress)| progress.as_ref().ok());
        let known = known.flat_map(|progress| progress.keys());
        let known = known.filter(|group| with_internal || is_user_group(group));
        let groups: BTreeSet<GroupName> = groups.iter().chain(known).cloned().collect_sorted();
        let rows = for_all(groups, |group| {
            let (admin, parts, missing) = (self.clone(), parts.clone(), missing.clone());
            async move { admin.row_of(group, &parts, &missing).await }
        });
        Ok(rows.await)
    }

    async fn progress_on(&self, broker: &BrokerAt, groups: &[GroupName]) -> Result<Progress> {
        // The broker reads its commit log for the answer.
        let timeout = self.timeout() * 3;
        match self.consume_stats_of(&broker.address, false, timeout).await {
            Ok(list) => Ok(list.consume_stats_list.into_iter().flatten().collect()),
            // The answer can be too long for a frame.
            Err(ClientError::Broker { .. }) => {
                let mut progress = Progress::new();
                for group in groups {
                    let stats = self.group_stats_at(&broker.address, group).await?;
                    progress.insert(group.clone(), vec![stats]);
                }
                Ok(progress)
            }
            Err(error) => Err(error),
        }
    }

    async fn row_of(
        &self,
        group: GroupName,
        parts: &[(BrokerAt, std::result::Result<Progress, Failure>)],
        missing: &MissingQueues,
    ) -> GroupRow {
        let mut row = GroupRow {
            group: group.clone(),
            members: 0,
            version: None,
            consume_type: None,
            message_model: None,
            consume_tps: 0.0,
            diff_total: 0,
            behind_ms: None,
            error: None,
        };
        let now = TimestampMs::now();
        let (mut home, mut reported) = (None, Vec::new());
        for (broker, progress) in parts {
            let stats = match progress.as_ref().map(|progress| progress.get(&group)) {
                Ok(Some(stats)) => stats,
                Ok(None) => continue,
                Err(failure) => {
                    row.error = Some(failure.clone());
                    continue;
                }
            };
            home = home.or(Some(&broker.address));
            for stats in stats {
                reported.extend(stats.offset_table.keys().cloned());
                row.consume_tps += stats.consume_tps;
                row.diff_total = row.diff_total.saturating_add(stats.total_diff());
                let behind = stats.offset_table.values().filter_map(|queue| behind(queue, now));
                row.behind_ms = row.behind_ms.into_iter().chain(behind).max();
            }
        }
        // Members are connected to all brokers of the group.
        let Some(address) = home else { return row };
        let online = self.group_connections_at(&group, address).await.unwrap_or_else(|error| {
            row.error = Some(Failure::from(&error));
            None
        });
        online.iter().for_each(|online| add_members(&mut row, online));
        for part in missing.of(&group, &reported, online.as_ref()).await {
            match part.map(ConsumeStats::from) {
                Ok(stats) => row.diff_total = row.diff_total.saturating_add(stats.total_diff()),
                Err(failed) => row.error = failed.error,
            }
        }
        row
    }
}

/// Age of the last message that was consumed from a queue, if there are further messages.
fn behind(queue: &OffsetWrapper, now: TimestampMs) -> Option<i64> {
    let is_behind = queue.consumer_offset < queue.broker_offset && queue.last_timestamp.0 > 0;
    is_behind.then(|| now.since(queue.last_timestamp).max(0))
}

fn add_members(row: &mut GroupRow, online: &ConsumerConnection) {
    row.members = online.connection_set.len();
    row.version = online.connection_set.iter().map(|member| member.version).min();
    row.consume_type = Some(match online.consume_type {
        ConsumeType::Actively => "PULL",
        ConsumeType::Passively => "PUSH",
    });
    row.message_model = Some(match online.message_model {
        MessageModel::Broadcasting => "BROADCASTING",
        MessageModel::Clustering => "CLUSTERING",
    });
}

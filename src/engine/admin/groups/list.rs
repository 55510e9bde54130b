//! Lists all consumer groups with their members, their lag and their rates.

use std::borrow::Borrow;

use serde::Serialize;

use super::counting::Counting;
use super::snapshot::{GroupSnapshot, GroupState};
use crate::topics::tables::is_user_group;
use crate::view::GroupRow;
use crate::{Admin, for_all, impl_result_row};
use rmq_client::error::{ClientError, Result};
use rmq_protocol::bodies::groups::heartbeat::ConsumeType;
use rmq_protocol::names::GroupName;

/// A consumer group with its figures and its status.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
pub struct GroupSummary {
    #[serde(flatten)]
    pub row: GroupRow,
    /// Whether a broker has paused the group, so that its members may not consume; null if that is not known.
    pub paused: Option<bool>,
}

impl_result_row! { GroupSummary: row.group, row.error; }

impl Borrow<GroupRow> for GroupSummary {
    fn borrow(&self) -> &GroupRow {
        &self.row
    }
}

impl Admin {
    /// Like [`Admin::group_list`], with the status of each group.
    #[doc(hidden)]
    pub async fn group_summaries(&self) -> Result<Vec<GroupSummary>> {
        let groups = self.groups_with(false, &Counting::of(self)).await?;
        Ok(groups.into_iter().map(|(row, state)| state.summary(row.group)).collect())
    }

    /// Returns all groups that brokers know, with their members and their lag.
    pub async fn group_list(&self) -> Result<Vec<GroupRow>> {
        self.whole(|admin| async move {
            let groups = admin.groups_with(false, &Counting::of(&admin)).await?;
            Ok(groups.into_iter().map(|(row, _)| row).collect())
        })
        .await
    }

    /// Replaces the rate of finished messages in each row with that of received ones, which mqadmin shows.
    #[doc(hidden)]
    pub async fn with_received_rates(&self, rows: Vec<GroupRow>) -> Vec<GroupRow> {
        let rows = for_all(rows, |row| {
            let admin = self.clone();
            async move {
                let (consume_tps, error) = match admin.group_stats(&row.group, None).await {
                    Ok((stats, failed)) => {
                        (stats.consume_tps, failed.into_iter().find_map(|broker| broker.error))
                    }
                    // The group has never been online.
                    Err(ClientError::NoRoute { .. }) => (0.0, None),
                    Err(error) => (row.consume_tps, Some((&error).into())),
                };
                GroupRow { consume_tps, error: row.error.or(error), ..row }
            }
        });
        rows.await
    }

    /// Like [`Admin::group_list`], with the state of each group. `with_internal` adds the groups of the system.
    pub(super) async fn groups_with(
        &self,
        with_internal: bool,
        counting: &Counting,
    ) -> Result<Vec<(GroupRow, GroupState)>> {
        // The snapshot records the absent masters, so the query for the names need not.
        let auxiliary = self.for_auxiliary_query();
        let (names, GroupSnapshot { mut groups, gaps }) = tokio::try_join!(
            auxiliary.groups_with_retry_topic(),
            self.counted_group_snapshot(None, counting)
        )?;

        // `names` has the groups with a retry topic, sorted. These are listed even if internal.
        groups.retain(|group, _| {
            with_internal || is_user_group(group) || names.binary_search(group).is_ok()
        });

        // Apache's tool counts each retry topic as a group. If a broker has failed, such a group
        // may exist on that broker.
        if self.is_like_mqadmin || !gaps.is_empty() {
            for name in names {
                groups.entry(name).or_default();
            }
        }

        // The rows report the failed brokers. Without a user group, the result may have no row.
        if !groups.keys().any(|group| is_user_group(group)) {
            gaps.iter().for_each(|gap| self.add_gap(gap.clone()));
        }

        let rows = groups.into_iter().map(|(group, mut state)| {
            state.gap = gaps.last().cloned().or(state.gap);
            (state.row(group), state)
        });
        Ok(rows.collect())
    }
}

impl GroupState {
    pub fn summary(&self, group: GroupName) -> GroupSummary {
        GroupSummary { row: self.row(group), paused: self.status().is_paused() }
    }

    pub fn row(&self, group: GroupName) -> GroupRow {
        let online = self.online().map(|(online, _)| online);
        GroupRow {
            group,
            members: online.map_or(0, |online| online.connection_set.len()),
            version: online
                .and_then(|online| online.connection_set.iter().map(|member| member.version).min()),
            consume_type: online.map(|online| match online.consume_type {
                ConsumeType::Actively => "PULL",
                ConsumeType::Passively => "PUSH",
            }),
            message_model: online.map(|online| online.message_model.name()),
            consume_tps: self.topics().fold(0.0, |sum, (_, topic)| sum + topic.finished_tps),
            diff_total: self.lag(),
            behind_ms: self.behind_ms(),
            error: self.failure().cloned(),
        }
    }
}

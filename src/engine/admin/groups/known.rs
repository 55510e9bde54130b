//! Decides which consumer groups exist, and which are paused.
//!
//! A group exists if any broker has its settings. Offsets and retry topics do not make a group, because a
//! deletion leaves them behind. A snapshot of the groups reports the same status.

use std::collections::{BTreeMap, BTreeSet};

use crate::Admin;
use crate::servers::{BrokerAt, one_of_each_name};
use crate::toolkit::transfer::cluster_handle::ClusterHandle;
use crate::topics::tables::is_user_group;
use rmq_client::error::Result;
use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupTable;
use rmq_protocol::bodies::snapshots::GroupStatus;
use rmq_protocol::frame::Request;
use rmq_protocol::names::{BrokerName, GroupName};
use rmq_protocol::request::codes::RequestCode;
use rmq_util::tasks::join_all;
use rmq_util::text::escaping::quoted;

/// The status of all consumer groups. By default, nothing is known.
#[derive(Default)]
pub struct KnownGroups {
    statuses: BTreeMap<GroupName, GroupStatus>,
    /// The groups of each broker that has responded.
    on_brokers: BTreeMap<BrokerName, BTreeSet<GroupName>>,
    /// Whether all brokers have listed their groups.
    is_complete: bool,
}

impl KnownGroups {
    pub fn status(&self, group: &str) -> GroupStatus {
        match self.statuses.get(group) {
            Some(status) => *status,
            // Brokers and tools use their own groups without settings.
            None if self.is_complete && is_user_group(group) => GroupStatus::Missing,
            None => GroupStatus::Unknown,
        }
    }

    /// Whether `group` exists, or may exist.
    pub fn has(&self, group: &str) -> bool {
        self.status(group) != GroupStatus::Missing
    }

    /// The user groups whose settings other brokers have, but `broker` lacks.
    pub fn lacking_on(&self, broker: &BrokerName) -> BTreeSet<&GroupName> {
        let Some(present) = self.on_brokers.get(broker) else { return BTreeSet::new() };
        self.of_users().filter(|group| !present.contains(*group)).collect()
    }

    pub(super) fn of_users(&self) -> impl Iterator<Item = &GroupName> {
        self.statuses.keys().filter(|group| is_user_group(group))
    }
}

#[doc(hidden)]
impl Admin {
    /// Reads the groups of all brokers. Failures are not reported: the status is then unknown.
    pub async fn known_groups(&self) -> KnownGroups {
        if self.skips_group_tables {
            return KnownGroups::default();
        }
        // Without named topics, the view fails through a proxy, and the statuses stay unknown.
        let Ok(view) = self.about_topics(&[]).for_auxiliary_query().view().await else {
            return KnownGroups::default();
        };

        let is_complete = !view.is_empty() && view.absent().is_empty();
        let mut known = KnownGroups { is_complete, ..KnownGroups::default() };
        let brokers = one_of_each_name(view.present());
        let tables = brokers.iter().map(|broker| self.group_table_at(&broker.address));

        for (broker, table) in brokers.iter().zip(join_all(tables).await) {
            let Ok(table) = table else {
                known.is_complete = false;
                continue;
            };
            let names = table.subscription_group_table.keys().cloned().collect();
            known.on_brokers.insert(broker.name.clone(), names);
            for (group, settings) in table.subscription_group_table {
                // `Missing` is neutral when statuses are combined.
                let status = known.statuses.entry(group).or_insert(GroupStatus::Missing);
                *status = status.and(GroupStatus::of(Some(&settings)));
            }
        }
        known
    }

    /// Those of `groups` that have offsets on `broker`. Empty if the account may not list the
    /// offsets.
    pub async fn with_offsets_on(
        &self,
        broker: &BrokerAt,
        mut groups: BTreeSet<&GroupName>,
    ) -> Result<Vec<GroupName>> {
        if groups.is_empty() {
            return Ok(Vec::new());
        }
        let committed =
            match ClusterHandle::of_broker(self.clone(), broker).committed(&broker.name).await {
                Err(error) if error.is_beyond_account_or_version() => return Ok(Vec::new()),
                committed => committed?,
            };
        let readers = committed.into_keys().map(|(_, group)| group);
        Ok(readers.filter(|group| groups.remove(group)).collect())
    }

    /// The settings of all groups on the broker at `address`.
    pub(crate) async fn group_table_at(&self, address: &str) -> Result<SubscriptionGroupTable> {
        let request = Request::of(RequestCode::GetAllSubscriptionGroupConfig);
        self.body_of(address, None, &request, self.timeout()).await
    }

    /// Warns if `group` is paused or does not exist. For results that have no place for the status.
    pub fn warn_of_status(&self, group: &str, status: GroupStatus) {
        let word = quoted(group);
        match status {
            GroupStatus::Paused => self.warn(format!(
                "consumer group {group} is paused; `rmq group update {word} --consume true` resumes it"
            )),
            GroupStatus::Missing if is_user_group(group) => self.warn(format!(
                "consumer group {group} does not exist; `rmq group create {word}` creates it with these offsets"
            )),
            GroupStatus::Missing | GroupStatus::Enabled | GroupStatus::Unknown => {}
        }
    }
}

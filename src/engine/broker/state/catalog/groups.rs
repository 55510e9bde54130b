//! Keeps the settings of consumer groups.
//!
//! The settings are persisted in `config/subscriptionGroup.json` (`versioned_table.rs`). An unknown
//! group gets the default settings when the broker first sees it, unless
//! `autoCreateSubscriptionGroup` is off.

use std::io;
use std::sync::{Arc, OnceLock};

use super::settings::{Settings, Snapshot};
use super::table_file::TableFolder;
use super::versioned_table::VersionedTable;
use crate::config::keys::BrokerConfig;
use rmq_protocol::bodies::data_version::DataVersion;
use rmq_protocol::bodies::groups::assignment::{ReceiveMode, ReceiveModeBody, ReceiveModes};
use rmq_protocol::bodies::groups::subscription_group::{
    Creation, SubscriptionGroupConfig, SubscriptionGroupTable,
};
use rmq_protocol::bodies::topic_config::MAX_QUEUES;
use rmq_protocol::name_rules::{BUILT_IN_GROUPS, SYSTEM_GROUP_PREFIX, is_system_group};
use rmq_protocol::names::{GroupName, PhysicalOffset, check_len};
use rmq_store::Store;

/// Whether `group` belongs to the broker or its tools.
pub fn is_built_in(group: &str) -> bool {
    is_system_group(group) || BUILT_IN_GROUPS.contains(&group)
}

/// The consumer groups and their settings.
pub struct Groups {
    table: VersionedTable<SubscriptionGroupConfig>,
    /// The store in whose log groups are created. It is opened after the tables.
    pub(crate) store: OnceLock<Arc<Store>>,
}

impl Groups {
    pub fn open(folder: &TableFolder) -> io::Result<Self> {
        let built_in =
            BUILT_IN_GROUPS.map(|name| (GroupName::from(name), SubscriptionGroupConfig::new(name)));
        let file = folder.file("subscriptionGroup.json");
        Ok(Self { table: VersionedTable::open_file(file, built_in)?, store: OnceLock::new() })
    }

    /// The settings of `group`, if it has any.
    pub fn get(&self, group: &str) -> Option<Arc<SubscriptionGroupConfig>> {
        self.table.get(group)
    }

    /// The settings of `group`. Creates missing ones if that is allowed (`broker.md` 5.6), and then
    /// writes the file. `None` means code 26 (SUBSCRIPTION_GROUP_NOT_EXIST).
    pub fn get_or_create(
        &self,
        config: &BrokerConfig,
        group: &str,
    ) -> Option<Arc<SubscriptionGroupConfig>> {
        self.get_or_create_all(config, &[group]).pop().flatten()
    }

    /// Like [`Groups::get_or_create`] for several groups. Writes the file once for all new ones.
    pub(crate) fn get_or_create_all(
        &self,
        config: &BrokerConfig,
        groups: &[&str],
    ) -> Vec<Option<Arc<SubscriptionGroupConfig>>> {
        let is_new = |group: &&&str| {
            let allowed =
                config.auto_create_subscription_group || group.starts_with(SYSTEM_GROUP_PREFIX);
            allowed && check_len(group).is_ok() && self.table.get(group).is_none()
        };
        let new = groups.iter().filter(is_new);
        let new = Vec::from_iter(new.map(|group| (GroupName::from(*group), self.new_group(group))));
        if !new.is_empty() {
            self.table.add_missing(new);
        }
        groups.iter().map(|group| self.table.get(group)).collect()
    }

    /// The default settings for a `group` that is created now.
    pub(crate) fn new_group(&self, group: &str) -> SubscriptionGroupConfig {
        let creation = self
            .store
            .get()
            .map(|store| Creation { log_end: store.max_physical_offset(), time: store.now() });
        SubscriptionGroupConfig { creation, ..SubscriptionGroupConfig::new(group) }
    }

    /// Moves the creations that are after the end of the log to that `end`. Blocks.
    pub(crate) fn limit_creations_to(&self, end: PhysicalOffset) {
        self.table.change(|groups| {
            let mut is_changed = false;
            for group in groups.values_mut() {
                if let Some(creation) = group.creation.filter(|creation| creation.log_end > end) {
                    Arc::make_mut(group).creation = Some(Creation { log_end: end, ..creation });
                    is_changed = true;
                }
            }
            is_changed
        });
    }

    /// Creates or replaces the settings of a group.
    pub fn put(&self, settings: SubscriptionGroupConfig) {
        self.table.put(settings.group_name.clone(), settings);
    }

    /// Allows or forbids `group` to read `topic`.
    pub(crate) fn set_readable(&self, group: &str, topic: &str, readable: bool) {
        self.table.change(|groups| {
            let Some(group) = groups.get_mut(group) else { return false };
            let forbidden = &mut Arc::make_mut(group).forbidden_topics;
            if readable { forbidden.remove(topic) } else { forbidden.insert(topic.into()) }
        });
    }

    /// The topics and groups that receive by POP.
    pub(crate) fn receive_modes(&self) -> ReceiveModes {
        let mut modes = ReceiveModes::default();
        for (group, settings) in &self.snapshot().entries {
            for topic in &settings.pop_topics {
                let consumer_group = group.clone();
                let topic = topic.clone();
                let mode = ReceiveMode::Pop;
                let of_topic = modes.message_request_mode_map.entry(topic.clone()).or_default();
                of_topic.insert(group.clone(), ReceiveModeBody { consumer_group, mode, topic });
            }
        }
        modes
    }

    /// Replaces the table with that of the master. If both are equal, does nothing and returns false.
    pub fn adopt(&self, table: SubscriptionGroupTable) -> bool {
        self.table.adopt(SubscriptionGroupConfig::from_file(table))
    }

    /// The table, for sharing its changes with the other members of a group.
    pub fn table(&self) -> &VersionedTable<SubscriptionGroupConfig> {
        &self.table
    }

    /// Whether `subscriptionGroup.json` lacks new groups.
    pub fn has_recent(&self) -> bool {
        self.table.has_recent()
    }

    /// Writes `subscriptionGroup.json` if it lacks changes.
    pub fn save_if_behind(&self) {
        self.table.save_if_behind();
    }

    /// Removes the settings of `group`. Returns false if there were none.
    pub fn remove(&self, group: &str) -> bool {
        self.table.remove(group)
    }

    /// All groups, and the version of the table.
    pub fn snapshot(&self) -> Snapshot<SubscriptionGroupConfig> {
        self.table.snapshot()
    }
}

impl Settings for SubscriptionGroupConfig {
    type Name = GroupName;
    type File = SubscriptionGroupTable;

    fn to_file(table: &Snapshot<Self>) -> SubscriptionGroupTable {
        let groups = table.entries.iter();
        SubscriptionGroupTable {
            data_version: table.version,
            subscription_group_table: groups.map(|(n, g)| (n.clone(), (**g).clone())).collect(),
        }
    }

    fn from_file(file: SubscriptionGroupTable) -> (DataVersion, Vec<(GroupName, Self)>) {
        (file.data_version, file.subscription_group_table.into_iter().collect())
    }

    fn within_limits(mut self) -> Self {
        if self.retry_queue_nums > MAX_QUEUES {
            tracing::warn!(group = %self.group_name, found = self.retry_queue_nums,
                used = MAX_QUEUES, "the retry topic of the group has too many queues");
            self.retry_queue_nums = MAX_QUEUES;
        }
        self
    }
}

//! Keeps the settings of the topics of this broker.
//!
//! The table is persisted in `config/topics.json` (`versioned_table.rs`).

pub mod fences;
pub(crate) mod first_messages;
mod found_files;
mod group_queue_map;
pub mod groups;
mod joining;
pub mod light_offsets;
pub mod losses;
pub mod move_record;
pub mod moves;
pub mod new_topics;
pub mod offset_table;
pub mod offsets;
pub mod readers;
pub mod reading_modes;
mod recent_changes;
pub mod seal;
pub mod settings;
pub mod shortening;
pub mod slave_progress;
pub mod starts;
mod surviving_copy;
pub mod system_topics;
pub mod table_file;
pub(crate) mod topic_ages;
pub mod versioned_table;
pub mod wake;

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use self::first_messages::FirstMessages;
use self::settings::{Settings, Snapshot};
use self::system_topics::{PERM_READ_WRITE, SystemTopics, plain_topic};
use self::table_file::TableFolder;
use self::topic_ages::TopicAges;
use self::versioned_table::{Unsaved, VersionedTable};
use self::wake::Wake;
use super::letter_case::{Folders, LetterCase};
use crate::config::keys::BrokerConfig;
use rmq_protocol::bodies::data_version::DataVersion;
use rmq_protocol::bodies::topic_config::{MAX_QUEUES, PERM_INHERIT, TopicConfig, TopicConfigTable};
use rmq_protocol::light::is_light_queue;
use rmq_protocol::name_rules::AUTO_CREATE_TOPIC;
use rmq_protocol::names::{RETRY_TOPIC_PREFIX, TopicName};

/// Bit of `topicSysFlag`: the topic belongs to a unit.
pub const SYS_FLAG_UNIT: i32 = 1;
/// Bit of `topicSysFlag`: a unit subscribes to the topic.
pub const SYS_FLAG_UNIT_SUB: i32 = 2;

/// The table of topics.
pub struct Topics {
    table: VersionedTable<TopicConfig>,
    system: SystemTopics,
    registration: Wake,
    letter_case: LetterCase,
    /// See `joining.rs`.
    waits_for_join: AtomicBool,
    pub(crate) ages: TopicAges,
    pub(crate) first_messages: FirstMessages,
}

impl Topics {
    pub fn open(
        folder: &TableFolder,
        config: &BrokerConfig,
        registration: Wake,
    ) -> io::Result<Self> {
        let built_in = system_topics::built_in(config);
        let built_in = built_in.into_iter().map(|topic| (topic.topic_name.clone(), topic));
        let table = VersionedTable::open_file(folder.file("topics.json"), built_in)?;
        let letter_case = LetterCase::of_store(config.root());
        Ok(Self {
            ages: TopicAges::open(&table.file),
            first_messages: FirstMessages::default(),
            table,
            system: SystemTopics::of(config),
            registration,
            letter_case,
            waits_for_join: AtomicBool::new(false),
        })
    }

    /// Gives an age to each topic that has none, and drops the ages of other topics. Call it at the start,
    /// with whether the store `is_new`. Blocks.
    pub(crate) fn complete_ages(&self, is_new: bool) {
        let topics = self.snapshot().entries;
        self.ages.retain(&|topic| topics.contains_key(topic));
        self.ages.record(topics.keys(), is_new);
        self.ages.save();
    }

    /// On a disk that ignores letter case, returns the folders that new topics have to claim. Blocks.
    pub(crate) fn folders(&self) -> Option<Folders<'_>> {
        self.letter_case.folders(&|| self.snapshot().entries.keys().cloned().collect())
    }

    /// The other topics whose folders `new` ones would share on a disk that ignores letter case. Blocks.
    pub(crate) fn folders_like(&self, new: &[&TopicName]) -> Vec<TopicName> {
        let mut stored = self.letter_case.stored();
        stored.retain(|other| {
            new.iter().any(|name| *name != other && name.eq_ignore_ascii_case(other))
        });
        stored
    }

    /// Adds the built-in topics of `config` that are missing.
    pub(crate) fn create_built_in(&self, config: &BrokerConfig) {
        let built_in = system_topics::built_in(config);
        let is_changed = self.table.change(|topics| {
            let before = topics.len();
            for topic in built_in {
                topics.entry(topic.topic_name.clone()).or_insert_with(|| Arc::new(topic));
            }
            topics.len() != before
        });
        if is_changed {
            self.registration.wake();
        }
    }

    /// The settings of `topic`.
    pub fn get(&self, topic: &str) -> Option<Arc<TopicConfig>> {
        self.table.get(topic)
    }

    /// All topics and their version.
    pub fn snapshot(&self) -> Snapshot<TopicConfig> {
        self.table.snapshot()
    }

    /// Version of the table.
    pub fn version(&self) -> DataVersion {
        self.table.version()
    }

    /// The topic names that are reserved for the broker.
    pub fn system(&self) -> &SystemTopics {
        &self.system
    }

    /// The settings with which a send creates `topic`, if the rules in `broker.md` 5.3 allow that.
    pub fn created_by_send(
        &self,
        config: &BrokerConfig,
        topic: &str,
        default_topic: &str,
        queue_nums: i32,
        unit_mode: bool,
    ) -> Option<TopicConfig> {
        // A new broker creates no topic until it has the settings of its cluster (`joining.rs`).
        if self.keeps_producers_away() || is_light_queue(topic) {
            return None;
        }

        let sys_flag = if unit_mode { SYS_FLAG_UNIT } else { 0 };
        if let Some(inherited) =
            inherit(config, &self.table, topic, default_topic, queue_nums, sys_flag)
        {
            return Some(inherited);
        }

        // A retry topic is created even without a default topic.
        if !topic.starts_with(RETRY_TOPIC_PREFIX) {
            return None;
        }
        let topic_sys_flag = if unit_mode { SYS_FLAG_UNIT_SUB } else { 0 };
        Some(TopicConfig { topic_sys_flag, ..plain_topic(topic, 1, PERM_READ_WRITE) })
    }

    /// The settings of `topic`, for topics that the broker itself needs. Creates the topic with
    /// these values if it does not exist, which blocks on disk I/O.
    pub fn create_if_absent(
        &self,
        topic: &str,
        queues: i32,
        perm: i32,
        sys_flag: i32,
    ) -> Option<Arc<TopicConfig>> {
        if let Some(found) = self.get(topic) {
            return Some(found);
        }
        let topic = TopicConfig { topic_sys_flag: sys_flag, ..plain_topic(topic, queues, perm) };
        let name = topic.topic_name.clone();
        self.create_all(vec![topic]);
        self.registration.wake();
        self.get(&name)
    }

    /// Creates the missing `topics`, with one write. Returns the created topics, which
    /// the caller must announce to the name servers. Creates none if the table cannot be saved.
    pub fn create_all(&self, mut topics: Vec<TopicConfig>) -> Snapshot<TopicConfig> {
        let mut folders = if topics.is_empty() { None } else { self.folders() };
        if let Some(folders) = &mut folders {
            topics.retain(|topic| {
                let claimed = folders.claim(&topic.topic_name);
                claimed.inspect_err(|error| tracing::warn!(%error, "a topic is refused")).is_ok()
            });
        }

        let topics = topics.into_iter().map(|topic| (topic.topic_name.clone(), topic));
        let created = self.table.add_new(topics.collect(), Unsaved::Refuse);
        self.ages.record(created.entries.keys(), true);
        if let Some(first) = created.entries.keys().next() {
            tracing::info!(topic = %first, topics = created.entries.len(), "topics created");
        }
        created
    }

    /// Creates `topic` or replaces its settings. Returns it with the new version of the table.
    pub fn put(&self, topic: TopicConfig) -> Snapshot<TopicConfig> {
        self.table.put(topic.topic_name.clone(), topic)
    }

    /// Raises the version of the table, so that the name servers read it again.
    pub fn touch(&self) {
        self.table.change(|_| true);
        self.registration.wake();
    }

    /// Replaces the table with that of the master. If both are equal, does nothing and returns false.
    pub fn adopt(&self, table: TopicConfigTable) -> bool {
        let adopted = self.table.adopt(TopicConfig::from_file(table));
        if adopted {
            self.registration.wake();
        }
        adopted
    }

    /// The table, for sharing its changes with the other members of a group.
    pub fn table(&self) -> &VersionedTable<TopicConfig> {
        &self.table
    }

    /// Whether `topics.json` lacks new topics.
    pub fn has_recent(&self) -> bool {
        self.table.has_recent()
    }

    /// Writes `topics.json` if it lacks changes.
    pub fn save_if_behind(&self) {
        self.table.save_if_behind();
    }

    /// Removes `topic`. Returns false if it does not exist.
    pub fn remove(&self, topic: &str) -> bool {
        self.ages.remove(topic);
        self.table.remove(topic)
    }

    pub(crate) fn remove_all(&self, topics: &[&str]) {
        for topic in topics {
            self.ages.remove(topic);
        }
        self.table.remove_all(topics);
    }

    /// Marks the topics as ordered for which `is_ordered` returns true, and all others as not
    /// ordered.
    pub fn set_ordered(&self, is_ordered: impl Fn(&str) -> bool) {
        self.table.change(|topics| {
            let mut changed = false;
            for (name, topic) in topics.iter_mut() {
                let order = is_ordered(name);
                if topic.order != order {
                    *topic = Arc::new(TopicConfig { order, ..(**topic).clone() });
                    changed = true;
                }
            }
            changed
        });
    }
}

/// The settings with which `topic` is created from `default_topic`; `None` if that is not allowed.
fn inherit(
    config: &BrokerConfig,
    topics: &VersionedTable<TopicConfig>,
    topic: &str,
    default_topic: &str,
    queue_nums: i32,
    sys_flag: i32,
) -> Option<TopicConfig> {
    let parent = topics.get(default_topic)?;
    let closed = default_topic == AUTO_CREATE_TOPIC && !config.auto_create_topic_enable;
    if closed || parent.perm & PERM_INHERIT == 0 {
        return None;
    }
    let queues = queue_nums.min(parent.write_queue_nums).max(0);
    let perm = parent.perm & !PERM_INHERIT;
    let topic_filter_type = parent.topic_filter_type;
    Some(TopicConfig {
        topic_filter_type,
        topic_sys_flag: sys_flag,
        ..plain_topic(topic, queues, perm)
    })
}

impl Settings for TopicConfig {
    type Name = TopicName;
    type File = TopicConfigTable;

    fn to_file(table: &Snapshot<Self>) -> TopicConfigTable {
        let topics = table.entries.iter();
        TopicConfigTable {
            data_version: table.version,
            topic_config_table: topics.map(|(n, t)| (n.clone(), (**t).clone())).collect(),
        }
    }

    fn from_file(file: TopicConfigTable) -> (DataVersion, Vec<(TopicName, Self)>) {
        (file.data_version, file.topic_config_table.into_iter().collect())
    }

    fn within_limits(mut self) -> Self {
        for queues in [&mut self.read_queue_nums, &mut self.write_queue_nums] {
            if *queues > MAX_QUEUES {
                tracing::warn!(topic = %self.topic_name, found = *queues, used = MAX_QUEUES,
                    "the topic has too many queues");
                *queues = MAX_QUEUES;
            }
        }
        self
    }
}

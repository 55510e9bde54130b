//! The content of an entry with settings in a failover group.
//!
//! It is compressed, and has two parts: [`Content`] in the format of `postcard`, which cannot change, and
//! then [`Added`] as JSON. A member ignores the keys that its version does not know.

use std::collections::BTreeSet;
use std::mem;

use serde::{Deserialize, Serialize};

use super::NotApplied;
use crate::state::catalog::fences::saved::SavedGuards;
use crate::state::catalog::losses::LossList;
use crate::state::catalog::move_record::MoveRecord;
use crate::state::catalog::topic_ages::AgeTable;
use crate::state::failover::changes::{Changed, ChangedProgress, Changes};
use crate::state::online::order_locks::Owners;
use rmq_consensus::local::Scope;
use rmq_protocol::bodies::groups::connections::ConsumerConnection;
use rmq_protocol::bodies::groups::offsets::ConsumerOffsetTable;
use rmq_protocol::bodies::users::UserTable;
use rmq_protocol::message::compression::{Compression, deflate};
use rmq_protocol::names::{GroupName, PhysicalOffset, QueueId, QueueOffset, TopicName};
use rmq_store::Deletion;

/// The changes that the leader puts into its next entry.
pub struct Selection {
    pub scope: Scope,
    pub changed: Changed,
    pub progress: ChangedProgress,
}

impl Selection {
    /// Takes the changes that an entry with `scope` covers. The scope grows if a member has asked for
    /// all settings.
    pub fn take(changes: &Changes, scope: Scope) -> Self {
        let (changed, progress) = match scope {
            Scope::All | Scope::Changed => changes.take(),
            Scope::Progress => (Changed::default(), ChangedProgress::default()),
        };
        let scope = if progress.all_settings { Scope::All } else { scope };
        Self { scope, changed, progress }
    }

    /// Whether the entry has all locks, consumers and losses.
    pub fn is_whole(&self) -> bool {
        self.progress.is_whole || self.scope != Scope::Changed
    }

    /// Whether the entry has all accounts and users.
    pub fn has_accounts(&self) -> bool {
        self.changed.accounts || self.scope == Scope::All
    }
}

pub struct Entry {
    pub content: Content,
    pub added: Added,
}

/// Tables have the form in which slaves request them.
#[derive(Serialize, Deserialize)]
pub enum Content {
    Settings(SettingsContent),
    /// Precedes a planned change of the leader.
    Progress(ProgressContent),
}

#[derive(Default, Serialize, Deserialize)]
pub struct SettingsContent {
    pub topics: TablePart,
    pub groups: TablePart,
    /// Topics whose queues were removed, each with the log offset at which its records end.
    pub deleted: Vec<(String, PhysicalOffset)>,
    /// Consumer groups whose offsets were deleted.
    pub without_offsets: BTreeSet<String>,
    /// Path and text of account files.
    pub accounts: Vec<(String, String)>,
}

#[derive(Default, Serialize, Deserialize)]
pub struct ProgressContent {
    pub offsets: Vec<u8>,
    pub delay: Vec<u8>,
}

/// Entries of a table.
#[derive(Default, Serialize, Deserialize)]
pub struct TablePart {
    /// The names that this part covers; `None` for all. A name without an entry was removed.
    pub names: Option<BTreeSet<String>>,
    pub entries: Vec<u8>,
}

impl TablePart {
    pub fn covers(&self, name: &str) -> bool {
        self.names.as_ref().is_none_or(|names| names.contains(name))
    }
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Added {
    /// Whether `locks` and `consumers` name all consumer groups.
    pub is_whole: bool,
    pub locks: Owners,
    /// `None` for a consumer group that is offline.
    pub consumers: Vec<(GroupName, Option<ConsumerConnection>)>,
    /// Topics whose offsets were deleted. The log has the deletion of their messages.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub deleted_topics: BTreeSet<String>,
    /// The offsets that an operator has set.
    pub offsets: ConsumerOffsetTable,
    /// The guards of the moves in `offsets`.
    #[serde(flatten)]
    pub guards: SavedGuards,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub losses: Option<LossList>,
    /// For members whose log begins after the last message of a queue.
    pub queue_ends: Vec<(TopicName, QueueId, QueueOffset)>,
    /// For members whose log begins after the deletion of a topic.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub deletions: Vec<Deletion>,
    /// The ages of the topics in the entry.
    #[serde(skip_serializing_if = "AgeTable::is_empty")]
    pub(super) topic_ages: AgeTable,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) users: Option<UserTable>,
}

/// An entry of another leader.
pub struct DecodedEntry {
    pub entry: Entry,
    /// Why the JSON is left out.
    pub problem: Option<NotApplied>,
}

impl Entry {
    /// An entry to which no table has added its part yet.
    pub(super) fn new(scope: Scope) -> Self {
        let content = match scope {
            Scope::All | Scope::Changed => Content::Settings(SettingsContent::default()),
            Scope::Progress => Content::Progress(ProgressContent::default()),
        };
        Self { content, added: Added::default() }
    }

    pub fn settings(&mut self) -> Option<&mut SettingsContent> {
        match &mut self.content {
            Content::Settings(settings) => Some(settings),
            Content::Progress(_) => None,
        }
    }

    pub fn progress(&mut self) -> Option<&mut ProgressContent> {
        match &mut self.content {
            Content::Progress(progress) => Some(progress),
            Content::Settings(_) => None,
        }
    }

    pub(super) fn take_moves(&mut self) -> MoveRecord {
        let groups = self.settings().map(|settings| mem::take(&mut settings.without_offsets));
        MoveRecord {
            deleted_groups: groups.unwrap_or_default(),
            deleted_topics: mem::take(&mut self.added.deleted_topics),
            offsets: mem::take(&mut self.added.offsets),
            guards: mem::take(&mut self.added.guards),
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = postcard::to_vec(&self.content).expect("all lengths are known");
        serde_json::to_writer(&mut bytes, &self.added).expect("all keys are texts or numbers");
        deflate(&bytes)
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<DecodedEntry, NotApplied> {
        let bytes = Compression::Zlib.inflate(bytes)?;
        let (content, json) = postcard::take_from_bytes(&bytes)?;
        let mut decoded =
            DecodedEntry { entry: Self { content, added: Added::default() }, problem: None };
        // The first versions of rmq send no JSON.
        if !json.is_empty() {
            match serde_json::from_slice(json) {
                Ok(added) => decoded.entry.added = added,
                Err(error) => decoded.problem = Some(error.into()),
            }
        }
        Ok(decoded)
    }

    /// Whether `bytes` are an entry with all settings.
    pub fn has_all_settings(bytes: &[u8]) -> bool {
        let Ok(bytes) = Compression::Zlib.inflate(bytes) else { return false };
        postcard::from_bytes(&bytes).is_ok_and(|content: Content| content.is_all())
    }
}

impl Content {
    pub(super) fn is_all(&self) -> bool {
        matches!(self, Self::Settings(settings) if settings.topics.names.is_none())
    }
}

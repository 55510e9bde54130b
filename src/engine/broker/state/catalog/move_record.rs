//! The moves of consumer groups and the deletions of offsets, as records.
//!
//! A record has the result of a change, so it is harmless when applied twice. A master with slaves appends it
//! to the commit log (`operations/state_logs/moves.rs`), and a leader adds it to an entry of its group.
//! [`Offsets::apply_moves`] applies it on a slave, on a follower and at a start.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::fences::saved::SavedGuards;
use super::moves::Moved;
use super::offsets::{Offsets, key_of};
use rmq_protocol::bodies::groups::offsets::ConsumerOffsetTable;

#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct MoveRecord {
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub deleted_groups: BTreeSet<String>,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub deleted_topics: BTreeSet<String>,
    /// The offsets of the moved groups, and those that the deleted names have got again.
    pub offsets: ConsumerOffsetTable,
    pub guards: SavedGuards,
}

impl MoveRecord {
    pub fn is_empty(&self) -> bool {
        self.deleted_groups.is_empty()
            && self.deleted_topics.is_empty()
            && self.offsets.offset_table.is_empty()
    }

    pub fn covers(&self, group: &str, topic: &str) -> bool {
        self.deleted_groups.contains(group)
            || self.deleted_topics.contains(topic)
            || self.offsets.offset_table.contains_key(&key_of(topic, group))
    }
}

impl Offsets {
    /// The record with the present state of the `moved` names.
    pub(crate) fn record_of(&self, moved: &[Moved]) -> MoveRecord {
        let mut record = MoveRecord::default();
        let mut pairs = BTreeSet::new();
        for names in moved {
            match names {
                Moved::DeletedGroup(group) => {
                    record.deleted_groups.insert(group.to_string());
                    pairs.extend(self.topics_of(group).into_iter().map(|own| (own, group.clone())));
                }
                Moved::DeletedTopic(topic) => {
                    record.deleted_topics.insert(topic.to_string());
                    pairs.extend(self.groups_of(topic).into_iter().map(|own| (topic.clone(), own)));
                }
                Moved::InTopic(topic, group) => drop(pairs.insert((topic.clone(), group.clone()))),
            }
        }

        for (topic, group) in &pairs {
            let queues = self.of_group(group, topic);
            if !queues.is_empty() {
                record.offsets.offset_table.insert(key_of(topic, group), queues);
            }
        }
        if !pairs.is_empty() {
            record.guards = self
                .fences
                .guards(&|(group, topic, _)| pairs.contains(&(topic.into(), group.into())));
        }
        record
    }

    pub(crate) fn apply_moves(&self, record: MoveRecord) {
        for group in &record.deleted_groups {
            self.forget_group(group);
        }
        if !record.deleted_topics.is_empty() {
            self.forget_topics(&|topic| record.deleted_topics.contains(topic));
        }
        self.adopt_from_master(record.offsets, record.guards);
    }
}

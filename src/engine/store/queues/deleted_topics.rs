//! Remembers the deletions of topics (`format.md`, "Deleted topics").
//!
//! A [`Deletion`] keeps the queues, so that a new topic with the name continues their offsets. It comes from a
//! record in the log, and is saved because it outlives that record.
//!
//! A *removal* takes the queues away, and their offsets begin at 0 again. It has no record, so without this
//! list a replay of the log would restore the queues. Apache has no such list and ignores the file.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::Path;
use std::sync::Arc;

use parking_lot::{Mutex, RwLock};
use serde::{Deserialize, Serialize};

use crate::disk::Disk;
use crate::disk::sealed::ListCopies;
use crate::error::StoreError;
use crate::layout;
use rmq_protocol::names::{PhysicalOffset, QueueId, QueueOffset, TopicName};
use rmq_util::clock::TimestampMs;

/// The last deletion of a topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Deletion {
    pub topic: TopicName,
    /// The records of the deleted topic are before this log offset.
    pub log_end: PhysicalOffset,
    /// When this store has learnt of the deletion.
    pub since: TimestampMs,
    /// Where the queues ended.
    pub ends: BTreeMap<QueueId, QueueOffset>,
}

#[derive(Clone, Default)]
struct Table {
    deletions: BTreeMap<TopicName, Deletion>,
    /// For each topic, the log offset before which its records get no queue units.
    removals: BTreeMap<TopicName, PhysicalOffset>,
}

impl Table {
    fn parse(text: &str) -> Self {
        let mut table = Self::default();
        for line in text.lines() {
            if let Ok(deletion) = serde_json::from_str::<Deletion>(line) {
                table.deletions.insert(deletion.topic.clone(), deletion);
            } else if let Some((offset, topic)) = line.split_once(' ')
                && let Ok(offset) = offset.parse()
            {
                table.removals.insert(topic.into(), PhysicalOffset(offset));
            }
        }
        table
    }

    fn text(&self) -> String {
        let mut text = String::new();
        for (topic, end) in &self.removals {
            writeln!(text, "{end} {topic}").expect("a string takes any text");
        }
        for deletion in self.deletions.values() {
            text += &serde_json::to_string(deletion).expect("all keys are texts or numbers");
            text.push('\n');
        }
        text
    }
}

/// The deleted topics of one store.
pub struct DeletedTopics {
    file: ListCopies,
    /// Whether the file lacks changes. Locked during each change and save, before `table`.
    is_unsaved: Mutex<bool>,
    table: RwLock<Table>,
}

impl DeletedTopics {
    /// Reads the list in `root`. Without an intact copy, it counts as empty: removed messages may then
    /// return, whereas a wrong line would delete others.
    pub fn load(disk: Arc<dyn Disk>, root: &Path) -> Result<Self, StoreError> {
        let (file, text) = ListCopies::load(disk, root.join(layout::DELETED_TOPICS_FILE))?;
        let table = RwLock::new(Table::parse(&text.unwrap_or_default()));
        Ok(Self { file, is_unsaved: Mutex::default(), table })
    }

    /// Restores a damaged copy of the list.
    pub fn restore_copies(&self) {
        self.file.restore_copies(self.table.read().text());
    }

    /// Whether `topic` was deleted or removed after its record at `offset` was written.
    pub fn is_deleted(&self, topic: &str, offset: PhysicalOffset) -> bool {
        self.is_removed(topic, offset)
            || self.table.read().deletions.get(topic).is_some_and(|last| offset < last.log_end)
    }

    /// Whether the queues of `topic` were removed after its record at `offset` was written.
    pub fn is_removed(&self, topic: &str, offset: PhysicalOffset) -> bool {
        self.table.read().removals.get(topic).is_some_and(|end| offset < *end)
    }

    /// Reads the last deletion of `topic`.
    pub fn with_deletion<T>(&self, topic: &str, read: impl FnOnce(&Deletion) -> T) -> Option<T> {
        self.table.read().deletions.get(topic).map(read)
    }

    /// The deletions whose topics have no record from `log_min` on.
    pub fn deletions_before(&self, log_min: PhysicalOffset) -> Vec<Deletion> {
        let table = self.table.read();
        table.deletions.values().filter(|deletion| deletion.log_end < log_min).cloned().collect()
    }

    /// All removed topics, with the offset below which their records are not dispatched.
    pub fn removals(&self) -> Vec<(TopicName, PhysicalOffset)> {
        self.table.read().removals.iter().map(|(topic, end)| (topic.clone(), *end)).collect()
    }

    /// Records a deletion, or a part of its queues, in any order and any number of times. Continue with
    /// [`DeletedTopics::save`].
    pub fn add_deletion(&self, new: Deletion) {
        let mut is_unsaved = self.is_unsaved.lock();
        let deletions = &mut self.table.write().deletions;
        match deletions.get_mut(&new.topic) {
            Some(known) if known.log_end >= new.log_end => {
                let before = known.ends.len();
                if known.log_end == new.log_end {
                    known.ends.extend(new.ends);
                }
                *is_unsaved |= known.ends.len() > before;
            }
            Some(_) | None => {
                deletions.insert(new.topic.clone(), new);
                *is_unsaved = true;
            }
        }
    }

    /// Forgets `old`, unless its topic was deleted again. Continue with [`DeletedTopics::save`].
    pub fn forget(&self, old: &Deletion) {
        let mut is_unsaved = self.is_unsaved.lock();
        let deletions = &mut self.table.write().deletions;
        if deletions.get(&old.topic) == Some(old) {
            deletions.remove(&old.topic);
            *is_unsaved = true;
        }
    }

    /// Writes the file if it lacks changes.
    pub fn save(&self) -> Result<(), StoreError> {
        let mut is_unsaved = self.is_unsaved.lock();
        if *is_unsaved {
            let text = self.table.read().text();
            self.file.write(text)?;
            *is_unsaved = false;
        }
        Ok(())
    }

    /// Saves removed topics, each with the end of the log at its removal. Also drops the removals of topics
    /// whose records are all before `log_min`, the start of the log.
    pub fn add_removals(
        &self,
        removals: &[(&str, PhysicalOffset)],
        log_min: PhysicalOffset,
    ) -> Result<(), StoreError> {
        let _changing = self.is_unsaved.lock();
        let mut changed = self.table.read().clone();
        changed.removals.retain(|_, end| *end > log_min);
        for (topic, end) in removals {
            changed.removals.insert(TopicName::from(*topic), *end);
            if changed.deletions.get(*topic).is_some_and(|last| last.log_end <= *end) {
                changed.deletions.remove(*topic);
            }
        }
        self.file.write(changed.text())?;
        *self.table.write() = changed;
        Ok(())
    }

    /// Adapts the list to a log that ends at `log_end` after a crash: records appended from there
    /// on do not belong to a deleted topic. A deletion ends with its record.
    pub fn cut(&self, log_end: PhysicalOffset) -> Result<(), StoreError> {
        let mut is_unsaved = self.is_unsaved.lock();
        let mut table = self.table.write();
        let before = table.deletions.len();
        table.deletions.retain(|_, deletion| deletion.log_end < log_end);
        *is_unsaved |= table.deletions.len() < before;
        for end in table.removals.values_mut().filter(|end| **end > log_end) {
            *end = log_end;
            *is_unsaved = true;
        }
        drop((table, is_unsaved));
        self.save()
    }
}

#[cfg(test)]
mod tests {
    use super::{PhysicalOffset, QueueId, QueueOffset, Table};

    #[test]
    fn the_list_has_removals_and_deletions() {
        let text = "5 Gone\n{\"topic\":\"T\",\"logEnd\":900,\"since\":17,\"ends\":{\"2\":7}}\n";
        let table = Table::parse(text);
        assert_eq!(table.removals["Gone"], PhysicalOffset(5));
        assert_eq!(table.deletions["T"].ends[&QueueId(2)], QueueOffset(7));
        assert_eq!(table.text(), text);
    }
}

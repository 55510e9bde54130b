//! Keeps two topics from sharing a folder on a disk that ignores letter case, as those of macOS and
//! Windows do. Their queues would overwrite each other.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use parking_lot::{Mutex, MutexGuard};

use rmq_protocol::names::TopicName;

/// A new topic whose name differs from that of another one only in letter case.
#[derive(Debug, thiserror::Error)]
#[error(
    "topic {new} cannot be created beside {known}: the disk of the broker ignores letter case, so \
     both would have one folder"
)]
pub struct SharedFolder {
    new: TopicName,
    known: TopicName,
}

/// The rule for the names of new topics in one store.
pub struct LetterCase {
    /// The folder of the queues in capital letters. It exists only if the disk ignores case.
    probe: PathBuf,
    creating: Mutex<()>,
}

/// The folders that are taken. No other topic can be created while this exists.
pub struct Folders<'l> {
    by_lower_case: HashMap<String, TopicName>,
    _creating: MutexGuard<'l, ()>,
}

impl LetterCase {
    pub fn of_store(root: &Path) -> Self {
        Self { probe: root.join("CONSUMEQUEUE"), creating: Mutex::default() }
    }

    /// Returns `None` if the disk distinguishes letter case. Blocks.
    pub fn folders(&self, topics: &dyn Fn() -> Vec<TopicName>) -> Option<Folders<'_>> {
        if matches!(self.probe.try_exists(), Ok(false)) {
            return None;
        }
        let creating = self.creating.lock();
        let taken = self.stored().into_iter().chain(topics());
        let by_lower_case = taken.map(|topic| (topic.to_lowercase(), topic));
        Some(Folders { by_lower_case: by_lower_case.collect(), _creating: creating })
    }

    /// The topics that have a folder, such as deleted ones. Empty if the disk distinguishes letter case. Blocks.
    pub fn stored(&self) -> Vec<TopicName> {
        let folders = self.probe.read_dir().into_iter().flatten().flatten();
        folders.filter_map(|folder| Some(folder.file_name().to_str()?.into())).collect()
    }
}

impl Folders<'_> {
    /// Takes the folder for `topic`, unless another topic has it.
    pub fn claim(&mut self, topic: &TopicName) -> Result<(), SharedFolder> {
        let owner = self.by_lower_case.entry(topic.to_lowercase()).or_insert_with(|| topic.clone());
        if owner == topic {
            return Ok(());
        }
        Err(SharedFolder { new: topic.clone(), known: owner.clone() })
    }
}

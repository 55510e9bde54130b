//! Remembers since when the master has each topic.
//!
//! A joining broker needs the ages to distinguish a topic that was placed on only some masters from
//! a topic that is older than another new master. The age of `SELF_TEST_TOPIC` is the first start
//! of the master.
//!
//! The ages are saved in `config/topics.json.ages`, and slaves and followers get them with the topics. Invariant:
//! a lost age makes a topic look younger and no master look new, so a join then copies fewer topics.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::table_file::TableFile;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::data_version::DataVersion;
use rmq_protocol::bodies::growing::TopicAge;
use rmq_protocol::bodies::topic_config::TopicConfig;
use rmq_protocol::names::{PhysicalOffset, TopicName, is_group_topic};
use rmq_store::Disk;
use rmq_store::durable_file::{DurableFile, FileContent};
use rmq_store::envelope::{Envelope, Opened};
use rmq_util::text_file::with_suffix;

const SUFFIX: &str = ".ages";

pub type AgeTable = BTreeMap<TopicName, TopicAge>;

/// The response to GET_ALL_TOPIC_CONFIG (21) for a slave.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct TopicsWithAges {
    pub data_version: DataVersion,
    pub topic_config_table: BTreeMap<TopicName, TopicConfig>,
    /// Empty from a master of Apache.
    pub topic_ages: AgeTable,
    /// Topics whose queues were removed, each with the end of the log then. Empty from a master of Apache.
    pub deleted_topics: BTreeMap<TopicName, PhysicalOffset>,
}

impl Body for TopicsWithAges {}

pub struct TopicAges {
    ages: Mutex<AgeTable>,
    is_unsaved: AtomicBool,
    /// Locked during a save.
    file: Mutex<DurableFile>,
    clock: Arc<dyn Disk>,
}

impl TopicAges {
    /// Loads the file beside the table `topics`. An unreadable file does not stop the start. Blocks.
    pub fn open(topics: &TableFile) -> Self {
        let file = topics.durable(with_suffix(topics.path(), SUFFIX));
        let ages = read(&file).unwrap_or_else(|error| {
            tracing::warn!(path = %file.path().display(), %error, "the ages of the topics are lost");
            topics.mark_repaired(file.path());
            AgeTable::new()
        });
        Self {
            ages: Mutex::new(ages),
            is_unsaved: AtomicBool::new(false),
            file: Mutex::new(file),
            clock: topics.disk().clone(),
        }
    }

    /// Records that `topics` exist now, unless they have an age. With `are_new`, they did not exist
    /// before.
    pub fn record<'t>(&self, topics: impl Iterator<Item = &'t TopicName>, are_new: bool) {
        let age = TopicAge { since: self.clock.now(), is_exact: are_new, lacks_readers: false };
        let mut ages = self.ages.lock();
        for topic in topics {
            if !is_group_topic(topic) && !ages.contains_key(topic) {
                ages.insert(topic.clone(), age);
                self.is_unsaved.store(true, Ordering::Release);
            }
        }
    }

    pub fn get(&self, topic: &str) -> Option<TopicAge> {
        self.ages.lock().get(topic).copied()
    }

    /// See [`TopicAge::lacks_readers`].
    pub fn lacks_readers(&self, topic: &str) -> bool {
        self.get(topic).is_some_and(|age| age.lacks_readers)
    }

    pub fn lacking_readers(&self) -> Vec<TopicName> {
        let ages = self.ages.lock();
        ages.iter().filter(|(_, age)| age.lacks_readers).map(|(topic, _)| topic.clone()).collect()
    }

    /// Returns whether that is a change.
    pub fn set_lacks_readers(&self, topic: &str, lacks: bool) -> bool {
        let mut ages = self.ages.lock();
        let Some(age) = ages.get_mut(topic).filter(|age| age.lacks_readers != lacks) else {
            return false;
        };
        age.lacks_readers = lacks;
        self.is_unsaved.store(true, Ordering::Release);
        true
    }

    /// The ages of `topics` for a slave or follower.
    pub fn for_copy<'t>(&self, topics: impl Iterator<Item = &'t TopicName> + Clone) -> AgeTable {
        // A new topic is in its table a moment before it gets its age.
        self.record(topics.clone(), false);
        let ages = self.ages.lock();
        topics.filter_map(|topic| Some((topic.clone(), *ages.get(topic)?))).collect()
    }

    /// Replaces the ages of the topics that `is_covered` selects by those of the master.
    pub fn adopt(&self, of_master: AgeTable, is_covered: &dyn Fn(&str) -> bool) {
        self.retain(&|topic| of_master.contains_key(topic) || !is_covered(topic));
        let mut ages = self.ages.lock();
        for (topic, age) in of_master {
            if ages.insert(topic, age) != Some(age) {
                self.is_unsaved.store(true, Ordering::Release);
            }
        }
    }

    pub fn retain(&self, is_kept: &dyn Fn(&str) -> bool) {
        let mut ages = self.ages.lock();
        let before = ages.len();
        ages.retain(|topic, _| is_kept(topic));
        self.is_unsaved.fetch_or(ages.len() < before, Ordering::AcqRel);
    }

    pub fn remove(&self, topic: &str) {
        let was_known = self.ages.lock().remove(topic).is_some();
        self.is_unsaved.fetch_or(was_known, Ordering::AcqRel);
    }

    /// Writes the file if it lacks changes. After a failure, the next call tries again. Blocks.
    pub fn save(&self) {
        let file = self.file.lock();
        if !self.is_unsaved.swap(false, Ordering::AcqRel) {
            return;
        }
        let ages = self.ages.lock().clone();
        if let Err(error) = write(&file, &ages) {
            tracing::debug!(%error, "the ages of the topics are not saved yet");
            self.is_unsaved.store(true, Ordering::Release);
        }
    }
}

fn read(file: &DurableFile) -> io::Result<AgeTable> {
    let damaged = || io::Error::new(io::ErrorKind::InvalidData, "the file is damaged");
    let bytes = match file.read()? {
        FileContent::Missing => return Ok(AgeTable::new()),
        FileContent::BadSector => return Err(damaged()),
        FileContent::Bytes(bytes) => bytes,
    };
    match Envelope::LastLine.open(&bytes) {
        Opened::Intact(json) => Ok(serde_json::from_slice(json)?),
        Opened::WithoutChecksum(_) | Opened::Damaged => Err(damaged()),
    }
}

fn write(file: &DurableFile, ages: &AgeTable) -> io::Result<()> {
    let mut line = serde_json::to_vec(ages)?;
    line.push(b'\n');
    file.create_folder()?;
    file.replace(&Envelope::LastLine.wrap(line)?)
}

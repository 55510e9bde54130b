//! The state with which a slave repairs its master: where groups have consumed on the slave, and
//! how new the tables of the master were. It is saved with the offsets.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use rmq_protocol::names::{GroupName, QueueId, QueueOffset, TopicName};

/// A group, a topic and a queue.
pub type QueueKey = (GroupName, TopicName, QueueId);

pub fn queue_key(place: (&str, &str, QueueId)) -> QueueKey {
    let (group, topic, queue) = place;
    (group.into(), topic.into(), queue)
}

/// A part of a queue that a group has consumed on a slave.
#[derive(Clone, Serialize, Deserialize)]
pub struct Consumed {
    pub place: QueueKey,
    /// The offset that the group had before; `None` if the client has chosen where to begin.
    pub from: Option<QueueOffset>,
    pub to: QueueOffset,
    /// The first record of a move that the slave lacked when this part began (`move_record.rs`). `None` if its
    /// master had named none.
    #[serde(default, rename = "nextMove", skip_serializing_if = "Option::is_none")]
    pub next_move: Option<QueueOffset>,
}

/// The offset from which a consumer group reads a queue on a slave.
#[derive(Serialize, Deserialize)]
pub struct FirstPull {
    pub place: QueueKey,
    pub offset: QueueOffset,
}

impl Consumed {
    /// Whether a group with the offset `committed` misses no message if it continues after this part.
    pub fn continues(&self, committed: Option<QueueOffset>) -> bool {
        match self.from {
            Some(from) => (from..self.to).contains(&committed.unwrap_or_default()),
            None => committed.is_none(),
        }
    }
}

#[derive(Default)]
pub struct SlaveProgress {
    /// The parts that the master does not know yet.
    pub consumed: BTreeMap<QueueKey, Consumed>,
    /// `None` until tables were copied.
    pub master_versions: Option<MasterVersions>,
    /// The keys in the table of offsets that was last copied. They are not saved.
    pub master_keys: BTreeSet<String>,
}

/// The counters in the versions of the tables that were last copied.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "[i64; 2]", into = "[i64; 2]")]
pub struct MasterVersions {
    pub topics: i64,
    pub groups: i64,
}

impl MasterVersions {
    pub fn has_older_table_than(self, before: Self) -> bool {
        self.topics < before.topics || self.groups < before.groups
    }
}

impl From<[i64; 2]> for MasterVersions {
    fn from([topics, groups]: [i64; 2]) -> Self {
        Self { topics, groups }
    }
}

impl From<MasterVersions> for [i64; 2] {
    fn from(versions: MasterVersions) -> Self {
        [versions.topics, versions.groups]
    }
}

//! Encodes the progress of lite groups as state records, and replays them (`format.md`, "Light
//! queues").
//!
//! A save lists the changed names first, and then the progress in the queues as it was before they were
//! read. After any number of its state records, a loaded group therefore repeats messages at worst.

use std::collections::HashMap;

use serde::{Deserialize, Serialize};

use super::backlog::{Backlog, Queues, SavedName};
use rmq_protocol::light::Digest;
use rmq_protocol::names::{GroupName, PhysicalOffset, QueueOffset, TopicName};
use rmq_util::clock::TimestampMs;

/// First byte of a state record.
const FORMAT: u8 = 2;

/// The position and size of the state log of the backlogs.
#[derive(Default)]
pub struct Written {
    /// Offset in the queue from which on the state records describe all groups.
    pub read_from: QueueOffset,
    /// The end of the log when all groups were last written, and the bytes of those state records.
    pub whole_at: PhysicalOffset,
    pub whole_len: usize,
    /// Bytes of the changes since.
    pub changes_len: usize,
    /// Whether the state records lack a change, so that all groups must be written.
    pub is_incomplete: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Update {
    /// All earlier updates of the group are void.
    End,
    /// `None` stands for a finished name.
    Name(Digest, Option<SavedName>),
    Queues(TopicName, Queues),
}

impl Update {
    /// Approximate size in bytes.
    pub(crate) fn len(&self) -> usize {
        const NAME_LEN: usize = 48;
        const OPEN_LEN: usize = 32;
        match self {
            Self::End | Self::Name(_, None) => size_of::<Digest>(),
            Self::Name(_, Some(saved)) => {
                let open = saved.cursor.iter().flat_map(|change| &change.open);
                let owners =
                    open.map(|(_, open)| open.recipient.owner.as_deref().map_or(0, str::len));
                NAME_LEN + owners.map(|owner| OPEN_LEN + owner).sum::<usize>()
            }
            Self::Queues(topic, queues) => topic.len() + queues.len() * size_of::<[i64; 2]>(),
        }
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct StateRecord {
    /// Offset in the queue from which on the state records describe all groups.
    pub read_from: QueueOffset,
    pub groups: Vec<(GroupName, Vec<Update>)>,
}

impl StateRecord {
    pub fn push(&mut self, group: &GroupName, update: Update) {
        match self.groups.last_mut() {
            Some((last, updates)) if last == group => updates.push(update),
            _ => self.groups.push((group.clone(), vec![update])),
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut body = vec![FORMAT];
        postcard::to_extend(self, &mut body).expect("a vector takes names, numbers and lists");
        body
    }

    /// Returns `None` if `body` is damaged or has an unknown format.
    pub fn decode(body: &[u8]) -> Option<Self> {
        postcard::from_bytes(body.strip_prefix(&[FORMAT])?).ok()
    }
}

/// A group as the state records describe it.
#[derive(Default)]
pub struct Replayed {
    pub backlog: Backlog,
    /// `None` until the first save of the group is complete.
    pub parent: Option<TopicName>,
    /// Log offset of the last state record about the group.
    pub recorded_at: PhysicalOffset,
}

#[derive(Default)]
pub struct Replay(pub HashMap<GroupName, Replayed>);

impl Replay {
    pub fn apply(&mut self, record: StateRecord, recorded_at: PhysicalOffset, now: TimestampMs) {
        for (group, updates) in record.groups {
            let replayed = self.0.entry(group).or_default();
            for update in updates {
                match update {
                    Update::End => *replayed = Replayed::default(),
                    Update::Name(digest, saved) => replayed.backlog.load(digest, saved, now),
                    Update::Queues(parent, queues) => {
                        replayed.parent = Some(parent);
                        replayed.backlog.queues = queues;
                    }
                }
            }
            replayed.recorded_at = recorded_at;
        }
    }
}

//! The marks of consumer groups as the commit log has them, with the topics that each mark has covered.
//!
//! The table of groups decides which marks exist. This copy survives the deletion of a topic, and
//! the loss of the files with the groups and the offsets. `operations/state_logs/marks.rs` keeps it
//! current.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::RwLock;
use serde::{Deserialize, Serialize};

use rmq_protocol::bodies::policy::LogHolder;
use rmq_protocol::names::{GroupName, TopicName};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RecordedMark {
    /// Value of the attribute `rmq.keepUnread`.
    pub mark: String,
    /// For a mark that names no topic: the topics in which the group has had offsets.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub consumed: BTreeSet<TopicName>,
    /// Whether the table of groups was lost with this mark, which must be set again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_lost: bool,
}

pub type MarkList = BTreeMap<GroupName, RecordedMark>;

#[derive(Default)]
pub struct Marks {
    list: RwLock<MarkList>,
    /// Whether the log has a newer list, which cannot be read now.
    is_outdated: AtomicBool,
    /// The messages for which cleaning has last kept the oldest log file.
    holder: RwLock<Option<LogHolder>>,
}

impl Marks {
    pub fn holder(&self) -> Option<LogHolder> {
        self.holder.read().clone()
    }

    pub fn set_holder(&self, holder: Option<LogHolder>) {
        *self.holder.write() = holder;
    }

    pub fn is_outdated(&self) -> bool {
        self.is_outdated.load(Ordering::Acquire)
    }

    pub fn set_outdated(&self, is_outdated: bool) {
        self.is_outdated.store(is_outdated, Ordering::Release);
    }

    pub fn to_list(&self) -> MarkList {
        self.list.read().clone()
    }

    pub fn replace(&self, list: MarkList) {
        *self.list.write() = list;
    }

    /// The topics that the mark of `group` has covered because the group has consumed them.
    pub fn consumed(&self, group: &str) -> Vec<TopicName> {
        self.list.read().get(group).iter().flat_map(|mark| mark.consumed.iter().cloned()).collect()
    }

    pub fn has_consumed(&self, group: &str, topic: &str) -> bool {
        self.list.read().get(group).is_some_and(|mark| mark.consumed.contains(topic))
    }
}

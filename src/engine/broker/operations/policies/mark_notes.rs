//! Saves the marks of consumer groups as notes in the commit log, and restores them after the table
//! of groups was lost. Each note lists all marks. The functions block on disk I/O.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::engine::broker::Broker;
use crate::engine::broker::operations::lifecycle::notes;
use crate::engine::broker::parts::appends::NotPut;
use crate::engine::broker::parts::marks::{MarkList, NotedMark};
use crate::engine::protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use crate::engine::protocol::bodies::policy::{CONSUMED_TOPICS, KEEP_UNREAD};
use crate::engine::protocol::message::record::RecordLimit;
use crate::engine::protocol::names::{QueueOffset, RETRY_TOPIC_PREFIX};

const QUEUE: notes::Queue = notes::MARKS;

/// For a new master. Call it before log files can be deleted.
pub fn load(broker: &Broker) {
    follow(broker);
    // Outside a failover group, the next start would not know that the table is lost.
    if !broker.settings().enable_dleger_commit_log {
        save(broker);
    }
}

/// Reads the newest note unless it is known.
pub fn follow(broker: &Broker) {
    follow_from(broker, &mut broker.marks.notes_end.lock());
}

fn follow_from(broker: &Broker, known_end: &mut QueueOffset) {
    let stored = QUEUE.offsets(&broker.store);
    // Without any note, the list in memory stays.
    if stored.end == *known_end || stored.is_empty() {
        return;
    }
    let newest_first = (stored.start.0..stored.end.0).rev().map(QueueOffset);
    let mut lists = newest_first.map(|offset| {
        QUEUE.body_at(&broker.store, offset).and_then(|body| serde_json::from_slice(&body).ok())
    });
    match lists.find_map(|list| list) {
        Some(list) => broker.marks.replace(list),
        None => tracing::warn!("the saved marks of consumer groups are unreadable"),
    }
    *known_end = stored.end;
}

/// On a master: appends a note if the marks or their topics have changed. After a failure, the next
/// call tries again.
pub fn save(broker: &Broker) {
    let notes_end = &mut *broker.marks.notes_end.lock();
    if !*broker.pops.is_ready.borrow() && broker.settings().is_slave() {
        return follow_from(broker, notes_end);
    }
    let noted = broker.marks.to_list();
    if !broker.groups.table().file.is_lost() {
        restore_lost(broker, &noted);
    }
    let current = current_marks(broker, &noted);
    // The note that was appended last may not be in its queue yet.
    let is_deleted = !current.is_empty() && QUEUE.offsets(&broker.store).start >= *notes_end;
    if current == noted && !is_deleted {
        return;
    }
    let body = serde_json::to_vec(&current).expect("all keys are texts");
    broker.marks.replace(current);
    match append(broker, &body) {
        Ok(offset) => *notes_end = offset.plus(1),
        Err(error) => {
            tracing::warn!(%error, "the marks of consumer groups are not in the log yet");
            *notes_end = QueueOffset(0);
        }
    }
}

fn append(broker: &Broker, body: &[u8]) -> Result<QueueOffset, NotPut> {
    if body.len() as u64 > broker.store.log_file_size() / 2 {
        return Err(RecordLimit::Body(body.len()).into());
    }
    QUEUE.append(&broker.appender, body)
}

fn current_marks(broker: &Broker, noted: &MarkList) -> MarkList {
    let mut current = MarkList::new();
    if broker.groups.table().file.is_lost() {
        for (group, old) in noted {
            current.insert(group.clone(), NotedMark { is_lost: true, ..old.clone() });
        }
    }
    for group in broker.groups.table().select(|group| group.attributes.contains_key(KEEP_UNREAD)) {
        let name = &group.group_name;
        let mark = group.attributes[KEEP_UNREAD].clone();
        let mut consumed = BTreeSet::new();
        if mark == CONSUMED_TOPICS {
            consumed.extend(broker.offsets.topics_of(name));
            consumed.extend(noted.get(name).iter().flat_map(|old| old.consumed.iter().cloned()));
            consumed.retain(|topic| !topic.starts_with(RETRY_TOPIC_PREFIX));
        }
        current.insert(name.clone(), NotedMark { mark, consumed, is_lost: false });
    }
    current
}

/// Sets the marks that were lost with the table of groups, unless their groups have a mark again.
fn restore_lost(broker: &Broker, noted: &MarkList) {
    for (name, NotedMark { mark, .. }) in noted.iter().filter(|(_, own)| own.is_lost) {
        broker.groups.table().change(|groups| {
            let new_group = || Arc::new(SubscriptionGroupConfig::new(name.clone()));
            let group = groups.entry(name.clone()).or_insert_with(new_group);
            if group.attributes.contains_key(KEEP_UNREAD) {
                return false;
            }
            tracing::warn!(group = %name, mark, "the mark of a consumer group is restored from the log");
            Arc::make_mut(group).attributes.insert(KEEP_UNREAD.to_owned(), mark.clone());
            true
        });
    }
}

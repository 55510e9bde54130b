//! Saves the marks of consumer groups as state records in the commit log, and restores them after
//! the table of groups was lost. Each state record lists all marks. The functions block on disk
//! I/O.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::StateLog;
use super::records::{MissingRecord, StateLogQueue};
use crate::Broker;
use crate::state::appends::NotPut;
use crate::state::marks::{MarkList, RecordedMark};
use crate::state::state_logs::MarkLogState;
use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use rmq_protocol::bodies::policy::{CONSUMED_TOPICS, KEEP_UNREAD};
use rmq_protocol::message::record::RecordLimit;
use rmq_protocol::names::{PhysicalOffset, QueueOffset, RETRY_TOPIC_PREFIX};

const QUEUE: StateLogQueue = StateLogQueue::Marks;

pub(super) struct Marks;

impl StateLog for Marks {
    fn load(&self, broker: &Broker) -> Result<(), MissingRecord> {
        let result = read_newest(broker, &mut broker.state_logs.marks.lock());
        // Outside a failover group, the next start would not know that the table is lost.
        if !broker.config().enable_dleger_commit_log {
            save(broker);
        }
        result
    }

    fn fall_back(&self, broker: &Broker) -> &'static str {
        if broker.marks.is_outdated() {
            return "no message expires until the marks of consumer groups can be read";
        }
        "a mark may no longer cover a deleted topic that is created again"
    }

    fn save(&self, broker: &Broker) {
        save(broker);
    }

    fn hand_over(&self, broker: &Broker) {
        self.save(broker);
    }

    /// A slave keeps unread messages too.
    fn close(&self, _: &Broker) {}

    fn follow(&self, broker: &Broker) {
        follow_or_log(broker);
    }

    fn before_deletion(&self, broker: &Broker, log_start: PhysicalOffset) {
        save_from(broker, log_start);
    }

    /// A mark also covers a new topic with this name.
    fn forget_topics(&self, broker: &Broker, _: &BTreeSet<&str>) {
        save(broker);
    }

    /// A mark ends with the settings of its group, and not with the offsets.
    fn forget_group(&self, _: &Broker, _: &str) {}
}

/// Reads the newest state record unless it is known.
pub fn follow_or_log(broker: &Broker) {
    if let Err(cause) = read_newest(broker, &mut broker.state_logs.marks.lock()) {
        tracing::debug!(%cause, "the newest marks of consumer groups are unknown");
    }
}

/// Adopts the marks of the newest state record. Uses an older state record if the newest is lost.
/// Without any state record, the list in memory stays. If a state record cannot be read now, the
/// marks count as outdated, so that no message expires.
fn read_newest(broker: &Broker, known: &mut MarkLogState) -> Result<(), MissingRecord> {
    let stored = QUEUE.offsets(&broker.store);
    if stored.end == known.end {
        broker.marks.set_outdated(false);
        return Ok(());
    }

    let mut result = Ok(());
    for offset in (stored.start.0..stored.end.0).rev().map(QueueOffset) {
        match QUEUE.read(&broker.store, offset, |body| serde_json::from_slice(body).ok()) {
            Ok(stored) => {
                adopt(broker, stored.content);
                break;
            }
            Err(MissingRecord::Deleted) => break,
            Err(MissingRecord::Lost) => result = Err(MissingRecord::Lost),
            Err(MissingRecord::Unreadable(error)) => {
                broker.marks.set_outdated(true);
                return Err(error.into());
            }
        }
    }

    known.is_unsaved = result.is_err() || broker.marks.is_outdated();
    known.end = stored.end;
    broker.marks.set_outdated(false);
    result
}

fn adopt(broker: &Broker, mut recorded: MarkList) {
    if broker.marks.is_outdated() {
        // The groups may have consumed further topics while the state record was unreadable.
        for (group, mark) in &mut recorded {
            mark.consumed.extend(broker.marks.consumed(group));
        }
    }
    broker.marks.replace(recorded);
}

/// On a master: appends a state record if the marks or their topics have changed. After a failure,
/// the next call tries again.
pub fn save(broker: &Broker) {
    save_from(broker, broker.store.min_physical_offset());
}

/// Like [`save`], and also appends the marks if their state record is before `log_start`.
fn save_from(broker: &Broker, log_start: PhysicalOffset) {
    if !*broker.pops.is_ready.borrow() && broker.config().is_slave() {
        return follow_or_log(broker);
    }
    if broker.marks.is_outdated() {
        follow_or_log(broker);
    }

    let mut known = broker.state_logs.marks.lock();
    let recorded = broker.marks.to_list();
    if !broker.groups.table().file.is_lost() {
        restore_lost(broker, &recorded);
    }

    let current = current_marks(broker, &recorded);
    let is_deleted =
        !current.is_empty() && QUEUE.is_before(&broker.store, known.end.plus(-1), log_start);
    if current == recorded && !is_deleted && !known.is_unsaved {
        return;
    }

    let body = serde_json::to_vec(&current).expect("all keys are texts");
    broker.marks.replace(current);
    // A new state record would hide the unreadable one for good.
    if broker.marks.is_outdated() {
        return;
    }
    match append(broker, &body) {
        Ok(offset) => *known = MarkLogState { end: offset.plus(1), is_unsaved: false },
        Err(_) if known.is_unsaved => {}
        Err(error) => {
            tracing::warn!(%error, "the marks of consumer groups are not in the log yet");
            known.is_unsaved = true;
        }
    }
}

fn append(broker: &Broker, body: &[u8]) -> Result<QueueOffset, NotPut> {
    if body.len() as u64 > broker.store.log_file_size() / 2 {
        return Err(RecordLimit::Body(body.len()).into());
    }
    QUEUE.append(&broker.appender, body)
}

fn current_marks(broker: &Broker, recorded: &MarkList) -> MarkList {
    let mut current = MarkList::new();
    if broker.groups.table().file.is_lost() {
        for (group, old) in recorded {
            current.insert(group.clone(), RecordedMark { is_lost: true, ..old.clone() });
        }
    }
    for group in broker.groups.table().select(|group| group.attributes.contains_key(KEEP_UNREAD)) {
        let name = &group.group_name;
        let mark = group.attributes[KEEP_UNREAD].clone();
        let mut consumed = BTreeSet::new();
        if mark == CONSUMED_TOPICS {
            consumed.extend(broker.offsets.topics_of(name));
            consumed.extend(recorded.get(name).iter().flat_map(|old| old.consumed.iter().cloned()));
            consumed.retain(|topic| !topic.starts_with(RETRY_TOPIC_PREFIX));
        }
        current.insert(name.clone(), RecordedMark { mark, consumed, is_lost: false });
    }
    current
}

/// Sets the marks that were lost with the table of groups, unless their groups have a mark again.
fn restore_lost(broker: &Broker, recorded: &MarkList) {
    for (name, RecordedMark { mark, .. }) in recorded.iter().filter(|(_, mark)| mark.is_lost) {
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

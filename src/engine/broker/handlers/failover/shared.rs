//! Replicates the state that a new leader needs besides tables and messages: the deletions of messages and
//! offsets, the owners of queue locks, the online consumers, and the ends of queues.
//!
//! The leader adds this state to the entries with settings. Locks and consumers are kept in memory only,
//! so the leader sends all of them again when a member has restarted.

use std::collections::{BTreeMap, HashSet};
use std::mem;
use std::time::Instant;

use crate::Broker;
use crate::operations::{lifecycle, presence};
use crate::state::failover::changes::Changes;
use crate::state::online::consumers::Consumers;
use crate::state::tables::NotApplied;
use crate::state::tables::entry::{Entry, Selection, SettingsContent};
use rmq_consensus::local::Scope;
use rmq_protocol::bodies::groups::connections::ConsumerConnection;
use rmq_protocol::names::GroupName;

/// Adds the selected state to an entry that has the tables. Blocks.
pub fn write_entry(broker: &Broker, changes: &Changes, selection: Selection, entry: &mut Entry) {
    let is_whole = selection.is_whole();
    let Selection { scope, changed, progress } = selection;
    let is_deleted =
        |topic: &&String| broker.topics.get(topic).is_none() && broker.store.is_vacant(topic);
    entry.added.deleted_topics = changed.topics.iter().filter(is_deleted).cloned().collect();
    if let Some(settings) = entry.settings() {
        let deleted = broker.store.removed_topics().into_iter();
        let deleted = deleted.filter(|(topic, _)| settings.topics.covers(topic));
        settings.deleted = deleted.map(|(topic, end)| (topic.to_string(), end)).collect();
        settings.without_offsets = changed.without_offsets;
    }

    let added = &mut entry.added;
    added.is_whole = is_whole;
    added.locks = broker.order_locks.owners((!is_whole).then_some(&progress.locks));
    if scope == Scope::All {
        added.queue_ends = broker.store.queue_ends();
        added.deletions = broker.store.deletions_among(&added.queue_ends);
    }

    let known = changes.consumers.lock();
    let groups =
        if is_whole { known.keys().collect() } else { Vec::from_iter(&progress.consumers) };
    added.consumers =
        groups.into_iter().map(|name| (name.clone(), known.get(name).cloned())).collect();
}

/// Applies the state in an entry of another leader. Blocks.
pub fn apply_entry(
    broker: &Broker,
    changes: &Changes,
    entry: &mut Entry,
) -> Result<(), NotApplied> {
    let deleted = entry.settings().map_or(Ok(()), |settings| apply_removals(broker, settings));

    let added = &mut entry.added;
    broker.order_locks.adopt(mem::take(&mut added.locks), added.is_whole, Instant::now());

    let mut known = changes.consumers.lock();
    if added.is_whole {
        known.clear();
    }
    for (name, group) in mem::take(&mut added.consumers) {
        replace(&mut known, name, group);
    }
    drop(known);

    broker.store.continue_queues(&added.queue_ends)?;
    broker.store.adopt_deletions(mem::take(&mut added.deletions))?;
    deleted
}

fn apply_removals(broker: &Broker, settings: &SettingsContent) -> Result<(), NotApplied> {
    let removals =
        Vec::from_iter(settings.deleted.iter().map(|(topic, end)| (topic.as_str(), *end)));
    Ok(lifecycle::removals::follow_leader(broker, &removals)?)
}

fn replace(
    known: &mut BTreeMap<GroupName, ConsumerConnection>,
    name: GroupName,
    group: Option<ConsumerConnection>,
) {
    match group {
        Some(group) => known.insert(name, group),
        None => known.remove(&name),
    };
}

/// Takes over the locks and consumers of the previous leader.
pub fn inherit(broker: &Broker, changes: &Changes) {
    broker.order_locks.renew_all(Instant::now());
    let known = changes.consumers.lock().clone();
    for (name, group) in &known {
        presence::inherit(&broker.consumers, &broker.filters, name, group);
    }
    let mut all: HashSet<GroupName> = known.into_keys().collect();
    all.extend(broker.consumers.online_groups());
    record_consumers(&broker.consumers, changes, all);
}

/// On a leader, adds the changes of its consumers to the next entry. With `expires`, removes expired locks,
/// except on a follower, which does not see their renewals.
pub fn record_client_changes(broker: &Broker, now: Instant, expires: bool) {
    let group = broker.group.get();
    let changed = broker.consumers.take_changed();
    if group.is_some() && broker.config().is_slave() {
        return;
    }
    let unlocked = if expires { broker.order_locks.take_expired(now) } else { Vec::new() };
    if let Some(group) = group {
        record_consumers(&broker.consumers, &group.changes, changed);
        if !unlocked.is_empty() {
            group.changes.record_progress(|changed| changed.locks.extend(unlocked));
        }
    }
}

fn record_consumers(consumers: &Consumers, changes: &Changes, groups: HashSet<GroupName>) {
    if groups.is_empty() {
        return;
    }
    for name in &groups {
        replace(&mut changes.consumers.lock(), name.clone(), consumers.connections(name));
    }
    changes.record_progress(|changed| changed.consumers.extend(groups));
}

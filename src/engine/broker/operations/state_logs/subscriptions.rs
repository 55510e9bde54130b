//! Saves the subscriptions to lite topics as state records in the commit log.
//!
//! SDKs repeat their subscriptions only every 30 s, and some only to the address that they were
//! given. A state record lists changes. From time to time all subscriptions are written, so that a
//! start reads little.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::StateLog;
use super::records::{MissingRecord, StateLogQueue};
use crate::Broker;
use crate::state::appends::NotPut;
use crate::state::lite::members::{Members, NameSet, SubscriptionChange};
use crate::state::state_logs::SubscriptionLogState;
use rmq_protocol::light::LightName;
use rmq_protocol::names::{ClientId, GroupName, PhysicalOffset, QueueOffset};
use rmq_util::clock::TimestampMs;

const QUEUE: StateLogQueue = StateLogQueue::Subscriptions;
/// Size in bytes at which a state record ends.
const MAX_RECORD_LEN: u64 = 256 << 10;
/// Number of needed state records from which all subscriptions are written again.
const MAX_RECORDS: i64 = 10_000;
/// Approximate bytes of an entry without its texts.
const OVERHEAD: usize = 76;

#[derive(Serialize, Deserialize)]
struct StateRecord {
    /// Number of the state records before this one that are still needed.
    earlier: i64,
    changes: Vec<Entry>,
}

#[derive(Serialize, Deserialize)]
struct Entry {
    group: GroupName,
    client: ClientId,
    name: Box<str>,
    subscribed: bool,
    /// When the names of the client had last changed.
    #[serde(default)]
    at: TimestampMs,
}

pub(super) struct Subscriptions;

impl StateLog for Subscriptions {
    fn load(&self, broker: &Broker) -> Result<(), MissingRecord> {
        let mut state_log = broker.state_logs.subscriptions.lock();
        *broker.lite.members.lock() = Members::default();
        let offsets = QUEUE.offsets(&broker.store);
        let records = state_log.insert(SubscriptionLogState {
            needed: offsets.end..offsets.end,
            is_incomplete: !offsets.is_empty(),
        });
        if offsets.is_empty() {
            return Ok(());
        }

        let newest = offsets.end.plus(-1);
        let earlier = QUEUE.read(&broker.store, newest, decode)?.content.earlier;
        // The later state records alone lack subscriptions, but list none that has ended.
        let first = newest.plus(-earlier.clamp(0, newest.since(offsets.start)));
        let mut changes = Vec::new();
        for offset in (first.0..offsets.end.0).map(QueueOffset) {
            changes.extend(QUEUE.read(&broker.store, offset, decode)?.content.changes);
        }
        restore(broker, changes);
        *records = SubscriptionLogState { needed: first..offsets.end, is_incomplete: false };
        Ok(())
    }

    fn fall_back(&self, _: &Broker) -> &'static str {
        "the messages of lite topics wait until the clients repeat their subscriptions"
    }

    fn save(&self, broker: &Broker) {
        save(broker);
    }

    fn hand_over(&self, broker: &Broker) {
        save(broker);
    }

    fn close(&self, broker: &Broker) {
        *broker.state_logs.subscriptions.lock() = None;
        *broker.lite.members.lock() = Members::default();
    }

    /// The master writes all subscriptions again before it deletes their state records.
    fn follow(&self, _: &Broker) {}

    fn before_deletion(&self, broker: &Broker, log_start: PhysicalOffset) {
        if broker.lite.members.lock().subscriptions() == 0 {
            return;
        }
        if let Some(records) = broker.state_logs.subscriptions.lock().as_mut() {
            records.is_incomplete |=
                QUEUE.is_before(&broker.store, records.needed.start, log_start);
        }
        save(broker);
    }

    /// A client keeps its subscriptions, and uses them if the topic and the group are created again.
    fn forget_topics(&self, _: &Broker, _: &BTreeSet<&str>) {}

    fn forget_group(&self, _: &Broker, _: &str) {}
}

/// Saves the changes. Returns whether the log has them. After a failure, the next call writes everything.
pub fn save(broker: &Broker) -> bool {
    let mut state_log = broker.state_logs.subscriptions.lock();
    let Some(records) = state_log.as_mut() else { return false };
    let is_whole =
        records.is_incomplete || records.needed.end.since(records.needed.start) >= MAX_RECORDS;
    let entries = take_entries(&mut broker.lite.members.lock(), is_whole);
    if entries.is_empty() && !is_whole {
        return true;
    }

    let result = append(broker, records, entries, is_whole);
    if let Err(error) = &result {
        tracing::debug!(%error, "the subscriptions to lite topics are not saved yet");
    }
    records.is_incomplete = result.is_err();
    result.is_ok()
}

/// The changes since the last save, or with `is_whole` all subscriptions.
fn take_entries(members: &mut Members, is_whole: bool) -> Vec<Entry> {
    let mut entries = Vec::new();
    for (group, members) in members.groups() {
        let unsaved = std::mem::take(&mut members.unsaved);
        let mut add = |client, name, subscribed, at| {
            entries.push(Entry { group: group.clone(), client, name, subscribed, at })
        };
        if !is_whole {
            for SubscriptionChange { client, name, is_subscribed } in unsaved {
                let at = members.member(&client).map(|member| member.changed_at);
                add(client, name, is_subscribed, at.unwrap_or_default());
            }
            continue;
        }
        for member in members.members() {
            for name in member.names.values() {
                add(member.client.id.clone(), name.clone(), true, member.changed_at);
            }
        }
    }
    entries
}

fn append(
    broker: &Broker,
    records: &mut SubscriptionLogState,
    entries: Vec<Entry>,
    is_whole: bool,
) -> Result<(), NotPut> {
    let parts = split(entries, MAX_RECORD_LEN.min(broker.store.log_file_size() / 8) as usize);
    let last = parts.len() - 1;
    for (number, changes) in parts.into_iter().enumerate() {
        // The old state records stay needed until the new ones are complete.
        let earlier = if is_whole && number == last {
            last as i64
        } else {
            records.needed.end.since(records.needed.start)
        };
        let body =
            serde_json::to_vec(&StateRecord { earlier, changes }).expect("all keys are texts");
        let offset = QUEUE.append(&broker.appender, &body)?;
        records.needed = offset.plus(-earlier)..offset.plus(1);
    }
    Ok(())
}

/// Splits `entries` into at least one part of about `max_len` bytes.
fn split(entries: Vec<Entry>, max_len: usize) -> Vec<Vec<Entry>> {
    let mut parts = Vec::new();
    let mut part = Vec::new();
    let mut len = 0;
    for entry in entries {
        if len >= max_len {
            parts.push(std::mem::take(&mut part));
            len = 0;
        }
        len += OVERHEAD + entry.group.len() + entry.client.len() + entry.name.len();
        part.push(entry);
    }
    parts.push(part);
    parts
}

fn restore(broker: &Broker, changes: Vec<Entry>) {
    let mut saved = BTreeMap::<(GroupName, ClientId), (NameSet, TimestampMs)>::new();
    for Entry { group, client, name, subscribed, at } in changes {
        let Some(settings) = broker.groups.get(&group) else { continue };
        let Some(parent) = settings.lite_parent() else { continue };
        let digest = LightName::lite(parent, &name).digest;
        let (names, changed_at) = saved.entry((group, client)).or_default();
        *changed_at = at;
        if subscribed {
            names.insert(digest, name);
        } else {
            names.remove(&digest);
        }
    }
    saved.retain(|_, (names, _)| !names.is_empty());
    let mut members = broker.lite.members.lock();
    for ((group, client), (names, changed_at)) in saved {
        members.of(&group).restore(&client, names, changed_at, broker.store.now());
    }
}

fn decode(body: &[u8]) -> Option<StateRecord> {
    serde_json::from_slice(body).ok()
}

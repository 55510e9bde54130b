//! Follows the filters of groups whose members differ, and saves them as notes in the commit log.
//!
//! After a restart or a failover, the members connect one after the other. Without the notes, the
//! first one would skip the messages that only a later one wants. Each note lists all such groups.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::engine::broker::Broker;
use crate::engine::broker::filter::message_filter::{FilterText, MessageFilter};
use crate::engine::broker::operations::lifecycle::notes::FILTERS as QUEUE;
use crate::engine::broker::parts::appends::NotPut;
use crate::engine::broker::parts::pop::Progress;
use crate::engine::broker::parts::pop::journal::Written;
use crate::engine::broker::parts::pop::member_filters::Roster;
use crate::engine::protocol::bodies::groups::heartbeat::{EXPRESSION_TAG, SUBSCRIBE_ALL};
use crate::engine::protocol::names::{GroupName, RETRY_TOPIC_PREFIX, TopicName};
use crate::engine::store::Store;
use crate::engine::util::generics::SortIndirect;

/// Most bytes of a note.
const NOTE_LEN: u64 = 256 << 10;
/// Most bytes of the expressions of one group in one topic. Longer ones are saved as a filter that
/// selects everything.
const EXPRESSIONS_LEN: usize = 2048;
/// Approximate bytes of an entry or a filter without its texts.
const OVERHEAD: usize = 48;

#[derive(Serialize, Deserialize)]
struct Entry {
    topic: TopicName,
    group: GroupName,
    filters: Vec<SavedFilter>,
}

#[derive(Serialize, Deserialize)]
struct SavedFilter {
    #[serde(rename = "type")]
    kind: String,
    expression: String,
}

/// The filters of the online members of a group in a topic, if they differ.
pub fn roster(broker: &Broker, progress: &Progress) -> Option<Arc<Roster>> {
    let Progress { topic, group, member_filters, .. } = progress;
    let members = || {
        let mut members = broker.consumers.filters(group, topic);
        if !broker.settings().enable_property_filter {
            // The broker refuses the requests of these members.
            members
                .retain(|member| !member.filter.as_ref().is_some_and(MessageFilter::needs_record));
        }
        members
    };
    let before = member_filters.last_roster_id();
    let roster = member_filters.roster(broker.consumers.agree(group), members, broker.pops.now());
    if roster.as_ref().map(|roster| roster.id) != before {
        // Messages that were left for a member may be free now.
        progress.news.notify_waiters();
    }
    roster
}

/// Appends a note if the filters differ from the last one. Blocks.
pub fn save(broker: &Broker, written: &mut Written) -> Result<(), NotPut> {
    let store = &broker.store;
    let body = encode(current_entries(broker), NOTE_LEN.min(store.log_file_size() / 4) as usize);
    let is_deleted = !body.is_empty() && QUEUE.offsets(store).is_empty();
    if body != written.filters || is_deleted {
        QUEUE.append(&broker.appender, if body.is_empty() { b"[]" } else { &body })?;
        written.filters = body;
    }
    Ok(())
}

fn current_entries(broker: &Broker) -> Vec<Entry> {
    let mut entries = Vec::new();
    for progress in broker.pops.all() {
        // The filters for retries are those of their original topics.
        if progress.topic.starts_with(RETRY_TOPIC_PREFIX) {
            continue;
        }
        progress.member_filters.forget_gone(broker.pops.now());
        if let Some(roster) = roster(broker, &progress) {
            let topic = progress.topic.clone();
            let group = progress.group.clone();
            entries.push(Entry { topic, group, filters: saved_filters(&roster) });
        }
    }
    entries.order_by(|a, b| (&a.topic, &a.group).cmp(&(&b.topic, &b.group)));
    entries
}

fn saved_filters(roster: &Roster) -> Vec<SavedFilter> {
    let mut texts = Vec::from_iter(roster.filters.iter().map(MessageFilter::text));
    if texts.iter().map(|text| OVERHEAD + text.expression.len()).sum::<usize>() > EXPRESSIONS_LEN {
        texts = vec![FilterText { kind: EXPRESSION_TAG, expression: SUBSCRIBE_ALL }];
    }
    let to_save = |text: FilterText<'_>| SavedFilter {
        kind: text.kind.to_owned(),
        expression: text.expression.to_owned(),
    };
    texts.into_iter().map(to_save).collect()
}

/// The entries that fit into `max_len` bytes, as JSON. Without entries, the result is empty.
fn encode(mut entries: Vec<Entry>, max_len: usize) -> Vec<u8> {
    while !entries.is_empty() {
        let body = serde_json::to_vec(&entries).expect("all keys are texts");
        if body.len() <= max_len {
            return body;
        }
        entries.truncate(entries.len() * max_len / body.len());
    }
    Vec::new()
}

/// Lets the filters of the last note count until their members have connected. Returns the body of
/// that note, or nothing if it has no entries. Blocks.
pub fn load(broker: &Broker) -> Vec<u8> {
    let store = &broker.store;
    if QUEUE.offsets(store).is_empty() {
        return Vec::new();
    }
    let Some(entries) = last_note(store) else {
        tracing::warn!("the saved filters of consumer groups are unreadable");
        return Vec::new();
    };
    for Entry { topic, group, filters } in &entries {
        let compiled = filters.iter().filter_map(|SavedFilter { kind, expression }| {
            MessageFilter::of_text(topic, FilterText { kind, expression })
        });
        if let Some(progress) = broker.pops.get(topic, group) {
            progress.member_filters.expect(compiled.collect(), broker.pops.now());
        }
    }
    encode(entries, usize::MAX)
}

fn last_note(store: &Store) -> Option<Vec<Entry>> {
    serde_json::from_slice(&QUEUE.body_at(store, QUEUE.offsets(store).end.plus(-1))?).ok()
}

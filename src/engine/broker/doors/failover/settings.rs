//! The settings that all members of a group have: topics, consumer groups, accounts and users.
//!
//! The leader notes the names of changed settings, and proposes their current values as an entry. The
//! request that made a change is answered when a majority has this entry. A topic that a send creates
//! needs no such wait: its entry precedes the message, so that no member can have the message without
//! the topic.
//!
//! An entry always takes effect in memory, but counts as applied only when the tables are saved. A member
//! that has lost a table, or could not apply an entry, does not lead. Like every member after its start,
//! it asks the leader for all settings (`report.rs`).

use std::borrow::Borrow;
use std::collections::BTreeSet;
use std::error::Error;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Instant;

use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc::UnboundedSender;

use super::shared;
use super::shared::Shared;
use crate::engine::broker::Broker;
use crate::engine::broker::operations::lifecycle::{self, tables};
use crate::engine::broker::parts::catalog::offsets::MarkedTable;
use crate::engine::broker::parts::catalog::settings::Settings;
use crate::engine::broker::parts::catalog::table_file::TableFile;
use crate::engine::broker::parts::catalog::versioned_table::VersionedTable;
use crate::engine::broker::parts::failover::changes::{Changed, Changes, Standing};
use crate::engine::broker::parts::failover::group_timing;
use crate::engine::broker::parts::failover::keys::MemberKeys;
use crate::engine::consensus::local::{LocalSettings, Scope, Work};
use crate::engine::protocol::bodies::groups::offsets::ConsumerOffsetTable;
use crate::engine::protocol::bodies::{Body, BodyError};
use crate::engine::protocol::message::compression::{Compression, deflate};
use crate::engine::protocol::names::PhysicalOffset;
use crate::engine::remoting::frame::Reply;
use crate::engine::util::generics::{CollectSorted, spawn_blocking};

/// The settings in an entry. Tables have the form in which slaves request them.
#[derive(Serialize, Deserialize)]
enum Content {
    Settings {
        topics: TablePart,
        groups: TablePart,
        /// Deleted topics, each with the log offset before which its messages are deleted.
        deleted: Vec<(String, PhysicalOffset)>,
        without_offsets: BTreeSet<String>,
        /// Path and text of account files.
        accounts: Vec<(String, String)>,
    },
    Progress {
        offsets: Vec<u8>,
        delay: Vec<u8>,
    },
}

/// Entries of a table.
#[derive(Serialize, Deserialize)]
struct TablePart {
    /// The names that this part covers; `None` for all. A name without an entry was removed.
    names: Option<BTreeSet<String>>,
    entries: Vec<u8>,
}

impl TablePart {
    fn of<V: Settings>(table: &VersionedTable<V>, names: Option<BTreeSet<String>>) -> Self {
        let part = names.as_ref().map_or_else(|| table.snapshot(), |names| table.part(names));
        Self { names, entries: V::to_file(&part).encode() }
    }

    fn covers(&self, name: &str) -> bool {
        self.names.as_ref().is_none_or(|names| names.contains(name))
    }

    fn apply_to<V: Settings>(&self, table: &VersionedTable<V>) -> Result<(), BodyError> {
        let (_, entries) = V::from_file(Body::decode(&self.entries)?);
        // A removal copies the whole table, and most parts only add entries.
        if self.names.as_ref().is_none_or(|names| names.len() > entries.len()) {
            let kept: BTreeSet<&str> =
                entries.iter().map(|(name, _)| name.borrow()).collect_sorted();
            table.retain(|name| kept.contains(name) || !self.covers(name));
        }
        table.put_all(entries);
        Ok(())
    }
}

/// The settings of a broker, for its group.
pub struct BrokerSettings {
    broker: Weak<Broker>,
    pub(super) changes: Arc<Changes>,
    /// Follow the changes of the accounts.
    pub(super) keys: OnceLock<Arc<MemberKeys>>,
}

impl BrokerSettings {
    /// Watches the settings of `broker`, and reports changes to `to_do`.
    pub fn watch(broker: &Arc<Broker>, to_do: UnboundedSender<Work>) -> Arc<Self> {
        let this = Arc::new(Self {
            broker: Arc::downgrade(broker),
            changes: Arc::new(Changes::new(to_do, group_timing(&broker.config()))),
            keys: OnceLock::new(),
        });
        let listener = |names: fn(&mut Changed) -> &mut BTreeSet<String>| {
            let this = this.clone();
            Box::new(move |name: &str| {
                this.changes.note(|changed| names(changed).insert(name.to_owned()))
            })
        };
        broker.topics.table().on_change(listener(|changed| &mut changed.topics));
        broker.groups.table().on_change(listener(|changed| &mut changed.groups));
        let of_accounts = || {
            let this = this.clone();
            Box::new(move || {
                this.keys.get().inspect(|keys| keys.refresh());
                this.changes.note(|changed| changed.accounts = true);
            })
        };
        if let Some(acl) = &broker.acl {
            acl.on_change(of_accounts());
            let broker = this.broker.clone();
            acl.follow_role(Box::new(move || {
                let leader = broker.upgrade().filter(|broker| !broker.config().is_slave())?;
                Some(leader.group.get()?.member.voters().len())
            }));
        }
        broker.users.as_ref().inspect(|users| users.on_change(of_accounts()));
        this
    }

    /// Whether all entries were applied, and `holds` for all their tables.
    fn all_tables(&self, holds: fn(&TableFile) -> bool) -> bool {
        *self.changes.standing.lock() != Standing::Incomplete
            && self.broker.upgrade().is_some_and(|broker| tables::confirmed(&broker).all(holds))
    }

    /// Runs `work` on a blocking thread: large tables would delay the heartbeats of the group.
    async fn with_broker<T: Default + Send + 'static>(
        &self,
        work: impl FnOnce(&Broker) -> T + Send + 'static,
    ) -> T {
        let Some(broker) = self.broker.upgrade() else { return T::default() };
        // A panic is already reported.
        spawn_blocking(move || work(&broker)).await.unwrap_or_default()
    }
}

impl LocalSettings for BrokerSettings {
    fn encode(&self, scope: Scope) -> BoxFuture<'_, Vec<u8>> {
        let (changed, progress) = match scope {
            Scope::All | Scope::Changed => self.changes.take(),
            Scope::Progress => Default::default(),
        };
        let scope = if progress.all_settings { Scope::All } else { scope };
        let changes = self.changes.clone();
        Box::pin(self.with_broker(move |broker| {
            if scope == Scope::Progress {
                lifecycle::pause_for_next_leader(broker);
                shared::note_clients(broker, Instant::now(), false);
            }
            if scope == Scope::All {
                // A member with lost tables leads only if it is alone, or on the word of an operator.
                note_complete(broker, &changes);
                broker.offsets.file.note_complete();
            }
            let has_users = changed.accounts || scope == Scope::All;
            let users = broker.users.as_ref().filter(|_| has_users).map(|users| users.to_table());
            // Only a failed allocation would be an error.
            let mut entry =
                postcard::to_allocvec(&content(broker, scope, changed)).unwrap_or_default();
            let shared = Shared::of(broker, &changes, scope, progress).with_users(users);
            entry.extend(serde_json::to_vec(&shared).unwrap_or_default());
            deflate(&entry)
        }))
    }

    fn adopt(&self, content: Vec<u8>) -> BoxFuture<'_, ()> {
        let changes = self.changes.clone();
        let adopting = self.with_broker(move |broker| {
            let adopted = adopt(broker, &changes, &content);
            adopted
                .inspect_err(
                    |error| tracing::error!(%error, "settings of the group are not applied"),
                )
                .is_ok()
        });
        Box::pin(async {
            if !adopting.await {
                *self.changes.standing.lock() = Standing::Incomplete;
            }
        })
    }

    fn is_saved(&self) -> bool {
        self.all_tables(TableFile::is_saved)
    }

    fn is_complete(&self) -> bool {
        self.all_tables(|file| !file.is_lost())
    }

    fn is_all(&self, content: &[u8]) -> bool {
        let entry = Compression::Zlib.inflate(content).unwrap_or_default();
        matches!(postcard::from_bytes(&entry), Ok(Content::Settings { topics, .. }) if topics.names.is_none())
    }
}

fn content(broker: &Broker, scope: Scope, changed: Changed) -> Content {
    if scope == Scope::Progress {
        let (offsets, delay) = (broker.offsets.to_answer(), broker.delay.to_table().encode());
        return Content::Progress { offsets, delay };
    }
    let is_part = scope == Scope::Changed;
    let topics = TablePart::of(broker.topics.table(), is_part.then_some(changed.topics));
    let deleted = broker.store.deleted_topics().into_iter();
    let deleted = deleted.filter(|(topic, _)| topics.covers(topic));
    let acl = broker.acl.as_ref().filter(|_| changed.accounts || !is_part);
    Content::Settings {
        deleted: deleted.map(|(topic, end)| (topic.to_string(), end)).collect(),
        topics,
        groups: TablePart::of(broker.groups.table(), is_part.then_some(changed.groups)),
        without_offsets: changed.without_offsets,
        accounts: acl.map(|acl| acl.files()).unwrap_or_default(),
    }
}

fn adopt(broker: &Broker, changes: &Changes, entry: &[u8]) -> Result<(), Box<dyn Error>> {
    let entry = Compression::Zlib.inflate(entry)?;
    let (content, shared) = postcard::take_from_bytes(&entry)?;
    // Moves of groups are applied even after an error, because no later entry repeats them.
    let (mut results, mut is_all) = (Vec::<Result<(), Box<dyn Error>>>::new(), false);
    match content {
        Content::Settings { topics, groups, deleted, without_offsets, accounts } => {
            is_all = topics.names.is_none();
            topics.apply_to(broker.topics.table())?;
            groups.apply_to(broker.groups.table())?;
            if let Some(acl) = broker.acl.as_ref().filter(|_| !accounts.is_empty()) {
                results.push(acl.adopt_all(&accounts).map_err(Into::into));
            }
            for group in &without_offsets {
                lifecycle::forget_group(broker, group);
            }
            for (topic, end) in deleted {
                // The list also has earlier deletions, after which the topic may exist again.
                if end > broker.store.min_physical_offset()
                    && !broker.store.is_deleted(&topic, end.plus(-1))
                {
                    lifecycle::forget_topic(broker, &topic);
                }
                results
                    .push(broker.store.delete_messages(&topic, end).map(drop).map_err(Into::into));
            }
        }
        Content::Progress { offsets, delay } => {
            let MarkedTable { offset_table, resets, .. } = Body::decode(&offsets)?;
            shared::adopt_offsets(
                &broker.offsets,
                changes,
                ConsumerOffsetTable { offset_table },
                resets,
            );
            // The log contains all deliveries that this progress counts: they are earlier entries.
            broker.delay.adopt(Body::decode(&delay)?);
        }
    }
    if !shared.is_empty() {
        serde_json::from_slice::<Shared>(shared)?.adopt(broker, changes)?;
    }
    results.into_iter().collect::<Result<(), _>>()?;
    if is_all {
        note_complete(broker, changes);
    }
    Ok(())
}

/// Notes that this member has all settings of its group.
fn note_complete(broker: &Broker, changes: &Changes) {
    *changes.standing.lock() = Standing::Verified;
    let settings =
        tables::confirmed(broker).filter(|file| file.path() != broker.offsets.file.path());
    settings.for_each(TableFile::note_complete);
    tables::retry(broker);
}

/// Fails unless the settings that were changed are saved. In a group, waits until a majority has them.
pub fn confirm(broker: &Broker) -> Result<(), Reply> {
    tables::check_saved(broker)?;
    broker.group.get().map_or(Ok(()), |group| group.changes.confirm())
}

/// In a group: lets the other members repeat a deletion that `add` notes, and waits like [`confirm`].
pub fn share<T>(broker: &Broker, add: impl FnOnce(&mut Changed) -> T) -> Result<(), Reply> {
    if let Some(group) = broker.group.get() {
        group.changes.note(add);
    }
    confirm(broker)
}

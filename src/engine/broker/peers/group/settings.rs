//! The settings that all members of a group have: topics, consumer groups, accounts and users.
//!
//! The leader notes the names of changed settings, and proposes their current values as an entry. The
//! request that made a change is answered when a majority has this entry. A topic that a send creates
//! needs no such wait: its entry precedes the message, so that no member can have the message without
//! the topic.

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
use crate::engine::broker::operations::lifecycle;
use crate::engine::broker::parts::catalog::settings::Settings;
use crate::engine::broker::parts::catalog::versioned_table::VersionedTable;
use crate::engine::broker::parts::membership::changes::Changes;
use crate::engine::broker::parts::membership::keys::MemberKeys;
use crate::engine::consensus::local::{LocalSettings, Scope, Work};
use crate::engine::protocol::bodies::{Body, BodyError};
use crate::engine::protocol::message::compression::{Compression, deflate};
use crate::engine::protocol::names::PhysicalOffset;
use crate::engine::remoting::frame::Reply;
use crate::engine::util::generics::{CollectSorted, spawn_blocking};

pub use crate::engine::broker::parts::membership::changes::Changed;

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
            changes: Arc::new(Changes::new(to_do)),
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
        broker.acl.as_ref().inspect(|acl| acl.on_change(of_accounts()));
        broker.users.as_ref().inspect(|users| users.on_change(of_accounts()));
        this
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
        let changes = self.changes.clone();
        Box::pin(self.with_broker(move |broker| {
            if scope == Scope::Progress {
                lifecycle::pause_for_next_leader(broker);
                shared::note_clients(broker, Instant::now(), false);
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
        Box::pin(self.with_broker(move |broker| {
            if let Err(error) = adopt(broker, &changes, &content) {
                tracing::error!(%error, "settings of the group are not applied");
            }
        }))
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
    match content {
        Content::Settings { topics, groups, deleted, without_offsets, accounts } => {
            topics.apply_to(broker.topics.table())?;
            groups.apply_to(broker.groups.table())?;
            if let Some(acl) = broker.acl.as_ref().filter(|_| !accounts.is_empty()) {
                acl.adopt(&accounts);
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
                broker.store.delete_messages(&topic, end)?;
            }
        }
        Content::Progress { offsets, delay } => {
            shared::adopt_offsets(&broker.offsets, changes, Body::decode(&offsets)?);
            // The log contains all deliveries that this progress counts: they are earlier entries.
            broker.delay.adopt(Body::decode(&delay)?);
        }
    }
    if !shared.is_empty() {
        serde_json::from_slice::<Shared>(shared)?.adopt(broker, changes)?;
    }
    Ok(())
}

/// In a group: waits until a majority has the settings that were changed.
pub fn confirm(broker: &Broker) -> Result<(), Reply> {
    broker.group.get().map_or(Ok(()), |group| group.changes.confirm())
}

/// In a group: lets the other members repeat a deletion that `add` notes, and waits like [`confirm`].
pub fn share<T>(broker: &Broker, add: impl FnOnce(&mut Changed) -> T) -> Result<(), Reply> {
    if let Some(group) = broker.group.get() {
        group.changes.note(add);
    }
    confirm(broker)
}

//! Connects the tables of a broker (`state/tables/sharing.rs`) and its other shared state (`shared.rs`)
//! to its failover group.
//!
//! A request that changes a setting gets its response when a majority has the entry with this change. A topic
//! that a send creates needs no such wait: its entry precedes the message, so that no member can have
//! the message without the topic.
//!
//! After its start, and while its tables are incomplete, a member asks the leader for all settings
//! (`report.rs`).

use std::sync::{Arc, OnceLock, Weak};
use std::time::Instant;

use futures_util::future::BoxFuture;
use tokio::sync::mpsc::UnboundedSender;

use super::shared;
use crate::Broker;
use crate::operations::lifecycle;
use crate::state::failover::changes::{Changed, Changes, Completeness};
use crate::state::failover::group_timing;
use crate::state::failover::keys::MemberKeys;
use crate::state::tables::entry::{Entry, Selection};
use crate::state::tables::sharing::{SharedTables, Watcher};
use rmq_consensus::local::{LocalSettings, Scope, Work};
use rmq_protocol::frame::Response;
use rmq_util::tasks::spawn_blocking;

/// The settings of a broker, for its group.
pub struct BrokerSettings {
    broker: Weak<Broker>,
    pub(super) changes: Arc<Changes>,
    /// The keys of the members. They are refreshed when the accounts change.
    pub(super) keys: OnceLock<Arc<MemberKeys>>,
}

impl BrokerSettings {
    /// Watches the settings of `broker`, and reports changes to `work_queue`.
    pub fn watch(broker: &Arc<Broker>, work_queue: UnboundedSender<Work>) -> Arc<Self> {
        let this = Arc::new(Self {
            broker: Arc::downgrade(broker),
            changes: Arc::new(Changes::new(work_queue, group_timing(&broker.config()))),
            keys: OnceLock::new(),
        });

        let settings = this.clone();
        let on_new_accounts = Arc::new(move || {
            if let Some(keys) = settings.keys.get() {
                keys.refresh();
            }
        });
        let watcher = Watcher { changes: this.changes.clone(), on_new_accounts };
        broker.tables().watch(&watcher);

        if let Some(acl) = &broker.acl {
            let broker = this.broker.clone();
            acl.follow_role(Box::new(move || {
                let leader = broker.upgrade().filter(|broker| !broker.config().is_slave())?;
                Some(leader.group.get()?.member.voters().len())
            }));
        }
        this
    }

    /// Evaluates `condition` on the tables. False if the broker has been dropped.
    fn holds(&self, condition: fn(SharedTables<'_>) -> bool) -> bool {
        let Some(broker) = self.broker.upgrade() else { return false };
        condition(SharedTables { tables: broker.tables(), changes: &self.changes })
    }

    /// Runs `work` on a blocking thread: large tables would delay the heartbeats of the group. Returns
    /// `None` if the broker is gone, and after a panic, which is already reported.
    async fn with_broker<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Broker, SharedTables<'_>) -> T + Send + 'static,
    ) -> Option<T> {
        let broker = self.broker.upgrade()?;
        let changes = self.changes.clone();
        let working = spawn_blocking(move || {
            work(&broker, SharedTables { tables: broker.tables(), changes: &changes })
        });
        working.await.ok()
    }
}

impl LocalSettings for BrokerSettings {
    fn encode(&self, scope: Scope) -> BoxFuture<'_, Vec<u8>> {
        let selection = Selection::take(&self.changes, scope);
        let encoding = self.with_broker(move |broker, tables| {
            if selection.scope == Scope::Progress {
                lifecycle::pause_for_next_leader(broker);
                shared::record_client_changes(broker, Instant::now(), false);
            }
            let mut entry = tables.write_entry(&selection);
            shared::write_entry(broker, tables.changes, selection, &mut entry);
            entry.encode()
        });
        // The followers cannot apply an empty entry, and then ask for all settings.
        Box::pin(async { encoding.await.unwrap_or_default() })
    }

    fn adopt(&self, content: Vec<u8>) -> BoxFuture<'_, ()> {
        let adopting = self.with_broker(move |broker, tables| {
            tables
                .apply_entry(&content, &|entry| shared::apply_entry(broker, tables.changes, entry));
        });
        Box::pin(async {
            if adopting.await.is_none() {
                *self.changes.completeness.lock() = Completeness::Incomplete;
            }
        })
    }

    fn note_missed_entries(&self) {
        if let Some(broker) = self.broker.upgrade() {
            SharedTables { tables: broker.tables(), changes: &self.changes }.note_missed_entries();
        }
    }

    fn is_saved(&self) -> bool {
        self.holds(|tables| tables.is_saved())
    }

    fn is_complete(&self) -> bool {
        self.holds(|tables| tables.is_complete())
    }

    fn is_all(&self, content: &[u8]) -> bool {
        Entry::has_all_settings(content)
    }
}

/// Fails unless the settings that were changed are saved. In a group, waits until a majority has them.
pub fn confirm(broker: &Broker) -> Result<(), Response> {
    broker.tables().check_saved()?;
    broker.group.get().map_or(Ok(()), |group| group.changes.confirm())
}

/// In a failover group: replicates the deletion that `add` records, and waits like [`confirm`].
pub fn share<T>(broker: &Broker, add: impl FnOnce(&mut Changed) -> T) -> Result<(), Response> {
    if let Some(group) = broker.group.get() {
        group.changes.record(add);
    }
    confirm(broker)
}

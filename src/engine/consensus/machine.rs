//! The state machine of the Raft library: makes committed pieces visible to consumers.
//!
//! A snapshot contains no messages. It only says where the commit log of the group begins, because
//! the Raft log keeps an entry for every piece that the commit log still has. A new member gets the
//! snapshot, and then all pieces as entries.
//!
//! The messages of a broker that had a commit log before its group was founded have no entries. They
//! are copied before the snapshot is installed (`copying.rs`).

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::{Stream, StreamExt};
use openraft::entry::RaftEntry;
use openraft::storage::{
    EntryResponder, RaftSnapshotBuilder, RaftStateMachine, Snapshot, SnapshotMeta,
};
use openraft::{EntryPayload, OptionalSend};
use serde::{Deserialize, Serialize};

use super::storage::Storage;
use super::types::{EntryContent, LogId, StoredMembership, Types};
use rmq_protocol::names::PhysicalOffset;

/// Content of a snapshot: the offset where the first piece of the group begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogStart(pub PhysicalOffset);

type SnapshotOf = openraft::type_config::alias::SnapshotOf<Types, LogStart>;

/// Applies committed entries.
pub struct Machine {
    storage: Arc<Storage>,
    applied: Option<LogId>,
    membership: StoredMembership,
    /// The snapshot for members that lack removed entries.
    snapshot: Option<SnapshotOf>,
}

impl Machine {
    /// Continues after the entries that are known to be applied. The others are applied again once
    /// the group confirms that they are committed.
    pub fn new(storage: Arc<Storage>) -> io::Result<Self> {
        let mut raft_log = storage.raft_log.lock();
        let removed = raft_log.removed();
        let start = raft_log.removed_end();
        let snapshot =
            removed.map(|last| snapshot_at(last, raft_log.membership_at(removed), start));
        let (applied, end) = raft_log.applied();
        let membership = raft_log.membership_at(applied);
        raft_log.committed = applied;
        if raft_log.lacks_settings() {
            storage.settings.note_missed_entries();
        }
        drop(raft_log);
        storage.log.commit(end);
        Ok(Self { storage, applied, membership, snapshot })
    }

    /// Adopts the settings of an entry, unless this member has proposed it or applied it before: then it
    /// may have newer ones already.
    async fn adopt(&self, id: LogId, content: Vec<u8>) {
        let Storage { raft_log, settings, led, .. } = &*self.storage;
        let lacks_settings = raft_log.lock().lacks_settings();
        let completes = lacks_settings && settings.is_all(&content);
        let is_known = !lacks_settings && raft_log.lock().has_settings_of(id);
        if !is_known && led.load(Ordering::Acquire) != id.leader_id.term {
            settings.adopt(content).await;
        }
        raft_log.lock().has_all_settings |= completes;
        self.storage.record_applied(id);
    }

    /// Makes the Raft log and the commit log continue after the entry `last`, at `end`. The commit log
    /// changes first: after
    /// a crash in between, the member knows that it lacks entries.
    fn continue_after(&self, last: LogId, end: PhysicalOffset) -> io::Result<()> {
        let log = &self.storage.log;
        let mut raft_log = self.storage.raft_log.lock();
        let is_copied = raft_log.has_older_messages() && log.end() == end;
        if is_copied || log.committed() >= Some(end) || raft_log.contains(Some(last))? {
            // Nobody sends these messages again.
            log.flush()?;
            log.commit(end);
        } else {
            log.restart_at(end)?;
        }

        raft_log.skip_settings_to(last)?;
        if raft_log.lacks_settings() {
            self.storage.settings.note_missed_entries();
        }
        raft_log.committed = Some(last);
        raft_log.remove_to(last, end)
    }

    /// Makes a snapshot that replaces the entries of deleted commit log files.
    fn take_snapshot(&mut self) -> io::Result<Option<SnapshotOf>> {
        let raft_log = self.storage.raft_log.lock();
        let saved = if self.storage.settings.is_saved() {
            self.applied
        } else {
            self.applied.min(raft_log.applied().0)
        };

        let known = self.snapshot.as_ref().and_then(|snapshot| snapshot.meta.last_log_id);
        let removable = raft_log.last_removable(self.storage.log.start(), saved)?;
        if removable > known
            && let Some(last) = removable
        {
            let start = raft_log.end_after(last.index)?;
            self.snapshot = Some(snapshot_at(last, raft_log.membership_at(Some(last)), start));
        }
        Ok(self.snapshot.clone())
    }
}

fn snapshot_at(last: LogId, membership: StoredMembership, start: PhysicalOffset) -> SnapshotOf {
    let meta = SnapshotMeta { last_log_id: Some(last), last_membership: membership };
    Snapshot { meta, snapshot: LogStart(start) }
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotData = LogStart;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<Types>, io::Error>> + Unpin + OptionalSend,
    {
        // Consecutive pieces become visible to consumers with one commit, before any proposal gets
        // its result.
        let mut end = None;
        let mut responders = Vec::new();
        while let Some(next) = entries.next().await {
            let (entry, responder) = next?;
            let id = entry.log_id();
            assert!(Some(id) > self.applied, "entries are applied once, and in order");
            match entry.payload {
                EntryPayload::Normal(EntryContent::Piece(piece)) => end = Some(piece.end()),
                EntryPayload::Membership(membership) => {
                    self.membership = StoredMembership::new(Some(id), membership);
                }
                EntryPayload::Normal(EntryContent::Settings(content)) => {
                    // Settings can delete the messages before them.
                    if let Some(end) = end.take() {
                        self.storage.log.commit(end);
                    }
                    self.adopt(id, content).await;
                }
                EntryPayload::Blank | EntryPayload::Normal(EntryContent::Nothing) => {}
            }
            self.applied = Some(id);
            self.storage.applied.store(id.index, Ordering::Relaxed);
            responders.extend(responder);
        }

        if let Some(end) = end {
            debug_assert!(end <= self.storage.log.end(), "the log has the applied pieces");
            self.storage.log.commit(end);
        }

        for responder in responders {
            responder.send(());
        }
        Ok(())
    }

    /// A builder that fails would stop the Raft library. The next cleaning tries again.
    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder> {
        let snapshot = self.take_snapshot();
        if let Err(error) = &snapshot {
            tracing::warn!(%error, "old entries stay in the journal");
        }
        if force || matches!(snapshot, Ok(Some(_))) { Some(Builder(snapshot)) } else { None }
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        Builder(self.take_snapshot())
    }

    async fn install_snapshot(
        &mut self,
        meta: &openraft::type_config::alias::SnapshotMetaOf<Types>,
        snapshot: LogStart,
    ) -> Result<(), io::Error> {
        assert!(meta.last_log_id >= self.applied, "no applied entry overtakes a snapshot");
        if let Some(last) = meta.last_log_id {
            let install = || self.continue_after(last, snapshot.0);
            self.storage.until_done("installing a snapshot", install).await?;
        }
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.snapshot = Some(Snapshot { meta: meta.clone(), snapshot });
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<SnapshotOf>, io::Error> {
        Ok(self.snapshot.clone())
    }
}

/// Returns a snapshot that was made in advance, since it is only a number.
pub struct Builder(io::Result<Option<SnapshotOf>>);

impl RaftSnapshotBuilder<Types> for Builder {
    type SnapshotData = LogStart;

    async fn build_snapshot(&mut self) -> Result<SnapshotOf, io::Error> {
        let snapshot = std::mem::replace(&mut self.0, Ok(None))?;
        snapshot.ok_or_else(|| io::Error::other("nothing was removed from the journal"))
    }
}

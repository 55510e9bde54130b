//! The state machine of the Raft library: makes committed pieces visible to consumers.
//!
//! A snapshot contains no messages. It only says where the commit log of the group begins, because
//! the journal keeps an entry for every piece that the commit log still has. A new member gets the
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
use super::types::{Change, LogId, StoredMembership, Types};
use crate::engine::protocol::names::PhysicalOffset;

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
        let journal = storage.journal.lock();
        let (removed, start) = (journal.removed(), journal.removed_end());
        let snapshot = removed.map(|last| snapshot_at(last, journal.membership_at(removed), start));
        let (applied, end) = journal.applied();
        let membership = journal.membership_at(applied);
        drop(journal);
        storage.log.commit(end);
        Ok(Self { storage, applied, membership, snapshot })
    }

    /// Adopts the settings of an entry, unless this member has proposed it: then it may have newer
    /// ones already.
    async fn adopt(&self, id: LogId, content: Vec<u8>) {
        let lacks_settings = self.storage.journal.lock().lacks_settings();
        let completes = lacks_settings && self.storage.settings.is_all(&content);
        if self.storage.led.load(Ordering::Acquire) != id.leader_id.term {
            self.storage.settings.adopt(content).await;
        }
        let mut journal = self.storage.journal.lock();
        let noted = if completes { journal.set_lacks_settings(false) } else { Ok(()) };
        // Without this note, they are adopted again after a restart.
        if let Err(error) = noted.and_then(|()| journal.set_applied(id)) {
            tracing::warn!(%error, "the journal cannot be written");
        }
    }

    /// Makes a snapshot that replaces the entries of deleted commit log files.
    fn take_snapshot(&mut self) -> io::Result<Option<SnapshotOf>> {
        let journal = self.storage.journal.lock();
        if let Some(last) = journal.last_removable(self.storage.log.start(), self.applied)? {
            let start = journal.end_after(last.index)?;
            self.snapshot = Some(snapshot_at(last, journal.membership_at(Some(last)), start));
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
        let mut end = None;
        let mut responders = Vec::new();
        while let Some(next) = entries.next().await {
            let (entry, responder) = next?;
            let id = entry.log_id();
            match entry.payload {
                EntryPayload::Normal(Change::Piece(piece)) => end = Some(piece.end()),
                EntryPayload::Membership(membership) => {
                    self.membership = StoredMembership::new(Some(id), membership);
                }
                EntryPayload::Normal(Change::Settings(content)) => {
                    // Settings can delete the messages before them.
                    if let Some(end) = end.take() {
                        self.storage.log.commit(end);
                    }
                    self.adopt(id, content).await;
                }
                EntryPayload::Blank | EntryPayload::Normal(Change::Nothing) => {}
            }
            self.applied = Some(id);
            self.storage.applied.store(id.index, Ordering::Relaxed);
            responders.extend(responder);
        }
        if let Some(end) = end {
            self.storage.log.commit(end);
        }
        responders.into_iter().for_each(|responder| responder.send(()));
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        Builder(self.take_snapshot())
    }

    async fn install_snapshot(
        &mut self,
        meta: &openraft::type_config::alias::SnapshotMetaOf<Types>,
        snapshot: LogStart,
    ) -> Result<(), io::Error> {
        let (log, end) = (&self.storage.log, snapshot.0);
        let mut journal = self.storage.journal.lock();
        let is_copied = journal.has_older_messages() && log.end() == end;
        let has_all = is_copied || journal.contains(meta.last_log_id)?;
        if is_copied {
            // Nobody sends these messages again.
            log.flush()?;
        }
        if let Some(last) = meta.last_log_id {
            // The first entry contains no settings.
            if last.index > 0 {
                journal.set_lacks_settings(true)?;
            }
            journal.remove_to(last, end)?;
        }
        drop(journal);
        match has_all {
            true => log.commit(end),
            false => log.restart_at(end)?,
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

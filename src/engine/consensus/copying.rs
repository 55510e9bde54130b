//! Copies the parts of the commit log that have no entries.
//!
//! A leader copies the messages from before it founded its group. Before an election, a member copies the
//! messages whose entries it has lost to the member that will lead (`catch_up.rs`).
//!
//! A member that has a part of them already, for example because it was a slave of this broker, only
//! gets the rest. If a member has other messages than the sender, the copy fails and the member keeps
//! them.

use std::io;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::peers::{OlderMessages, Peer, Request, Response};
use super::storage::Storage;
use super::types::{Piece, Vote};
use rmq_protocol::names::PhysicalOffset;

/// Number of bytes at the end of the log that are compared.
const COMPARED: i64 = 64 << 10;

impl Storage {
    /// Describes the end of this member's log, for the member that copies the rest.
    pub fn older_messages(&self) -> OlderMessages {
        let start = self.log.start();
        let end = self.log.end();
        let mut at = end.plus(-COMPARED).max(start);
        let mut last = None;
        // The bytes must be in one file, so only the end of this range may be readable.
        while last.is_none() && at < end {
            let len = u32::try_from(end.since(at)).unwrap_or_default();
            last = self.log.read(at, len).map(|bytes| Piece::new(at, bytes));
            at = at.plus(end.since(at) / 2 + 1);
        }
        OlderMessages { end, last }
    }

    fn has_bytes_of(&self, piece: &Piece) -> bool {
        self.log.read(piece.start, piece.len).is_some_and(|ours| piece.describes(&ours))
    }

    /// Appends a piece that the member with `vote` copies to this member.
    pub fn take_copy(&self, vote: Vote, piece: &Piece) -> io::Result<()> {
        if vote.committed { self.take_older(vote, piece) } else { self.take_orphans(piece) }
    }

    /// Appends committed messages without entries. This member proposes entries for them when it is
    /// elected, and before that it can neither cut them off nor append to them.
    fn take_orphans(&self, piece: &Piece) -> io::Result<()> {
        let raft_log = self.raft_log.lock();
        let led = self.led.load(Ordering::Acquire);
        if raft_log.vote().is_some_and(|saved| saved.leader_id.term == led) {
            return Err(io::Error::other("this member is elected"));
        }
        self.append_copy(piece)?;
        self.log.flush()?;
        self.log.commit(piece.end());
        Ok(())
    }

    /// Appends messages from before the group, which the leader with `vote` has sent.
    fn take_older(&self, vote: Vote, piece: &Piece) -> io::Result<()> {
        let refuse = |reason| Err(io::Error::other(reason));
        let mut raft_log = self.raft_log.lock();
        if raft_log.last().is_some() {
            return refuse(
                "this member has messages of another group: move its store to a safe place, and give it an empty one",
            );
        }
        if raft_log.vote().is_some_and(|saved| saved.leader_id.term > vote.leader_id.term) {
            return refuse("another member leads");
        }

        raft_log.set_older_messages()?;
        self.append_copy(piece)
    }

    fn append_copy(&self, piece: &Piece) -> io::Result<()> {
        if self.log.start() == self.log.end() && self.log.end() != piece.start {
            self.log.restart_at(piece.start)?;
        }
        if self.log.end() != piece.start || !piece.is_intact() {
            return Err(io::Error::other("a copied piece does not fit"));
        }
        self.log.replicate(piece.start, &piece.bytes)
    }
}

/// Whether this member has the last piece of the log of `peer`, at the same offset. Records name their offsets
/// and times, so the earlier ones are taken to be equal too.
pub(super) async fn is_prefix(
    timeout: Duration,
    peer: &mut impl Peer,
    storage: &Storage,
) -> io::Result<bool> {
    let theirs = older_messages_of(peer, timeout).await?;
    Ok(theirs.last.is_none_or(|last| storage.has_bytes_of(&last)))
}

async fn older_messages_of(peer: &mut impl Peer, timeout: Duration) -> io::Result<OlderMessages> {
    match peer.call(Request::Older, timeout).await? {
        Response::Older(theirs) => Ok(theirs),
        _ => Err(io::ErrorKind::InvalidData.into()),
    }
}

/// Copies the messages before `end` that `peer` lacks. `timeout` applies to each piece.
///
/// # Errors
/// The kind is `InvalidData` if another attempt would fail too.
pub(super) async fn copy_to(
    timeout: Duration,
    peer: &mut impl Peer,
    storage: &Storage,
    vote: Vote,
    end: PhysicalOffset,
) -> io::Result<()> {
    let refusal = |reason: &str| io::Error::new(io::ErrorKind::InvalidData, reason);
    let log = &storage.log;
    if log.start() >= end {
        return Ok(());
    }

    let theirs = older_messages_of(peer, timeout).await?;
    let mut at = match &theirs.last {
        None => log.start(),
        Some(last) => {
            // The log of the member must be a prefix of the messages that are copied.
            if theirs.end > end || !storage.has_bytes_of(last) {
                return Err(refusal(
                    "the member has other messages than this group: move its store to a safe place, and give it an empty one",
                ));
            }
            theirs.end
        }
    };

    tracing::info!(from = %at, to = %end, "messages without entries are copied to a member");
    while at < end {
        let bytes = log.first_piece(&(at..end));
        let bytes =
            bytes.ok_or_else(|| refusal("old messages are deleted, or wait for a repair"))?;
        let piece = Piece::new(at, bytes);
        at = piece.end();
        match peer.call(Request::Copy(vote, piece), timeout).await? {
            Response::Copied => {}
            Response::Failed(reason) => return Err(refusal(&reason)),
            _ => return Err(io::ErrorKind::InvalidData.into()),
        }
    }
    Ok(())
}

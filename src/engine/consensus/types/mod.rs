//! The types of the Raft library, as this module uses them.

pub mod runtime;
pub mod timing;
mod watch;

use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use rmq_protocol::names::PhysicalOffset;
use rmq_store::has_lost_records;

openraft::declare_raft_types!(
    /// The configuration of the Raft library.
    pub Types:
        D = EntryContent,
        R = (),
        NodeId = u64,
        Node = openraft::BasicNode,
        LeaderId = openraft::impls::leader_id_std::LeaderId<u64, u64>,
        AsyncRuntime = runtime::Runtime,
);

/// Number of a member of the group.
pub type MemberId = u64;
/// Term and index of an entry.
pub type LogId = openraft::type_config::alias::LogIdOf<Types>;
/// An entry.
pub type Entry = openraft::type_config::alias::EntryOf<Types>;
/// The vote of a member.
pub type Vote = openraft::type_config::alias::VoteOf<Types>;
/// A membership with the entry that contains it.
pub type StoredMembership = openraft::type_config::alias::StoredMembershipOf<Types>;

/// What an entry changes.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum EntryContent {
    /// The commit log grows by a piece.
    Piece(Piece),
    /// The settings of the group (`local.rs`).
    Settings(Vec<u8>),
    /// Nothing. Replaces a piece that did not begin at the end of the log.
    Nothing,
}

/// A piece of the commit log: complete records, all in one file.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Piece {
    /// Offset of its first byte.
    pub start: PhysicalOffset,
    /// Length in bytes.
    pub len: u32,
    /// CRC-32 of its bytes.
    pub checksum: u32,
    /// The bytes. Empty except while the piece is sent to a follower.
    #[serde(skip)]
    pub bytes: Bytes,
}

impl Piece {
    /// The piece with these bytes. A frame has fewer than 4 GiB, and so has a piece.
    pub fn new(start: PhysicalOffset, bytes: Bytes) -> Self {
        let len = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
        Self { start, len, checksum: crc32fast::hash(&bytes), bytes }
    }

    /// Whether the bytes are those that the leader sent.
    pub fn is_intact(&self) -> bool {
        self.describes(&self.bytes)
    }

    /// Whether `bytes` have the length and the checksum of this piece. The checksum no longer holds
    /// once the store has replaced a message of which no copy was intact.
    pub(super) fn describes(&self, bytes: &[u8]) -> bool {
        bytes.len() == self.len as usize
            && (crc32fast::hash(bytes) == self.checksum || has_lost_records(bytes))
    }

    /// The offset after its last byte.
    pub fn end(&self) -> PhysicalOffset {
        self.start.plus(self.len.into())
    }
}

/// The piece that `entry` adds to the commit log.
pub(super) fn piece_of(entry: &Entry) -> Option<&Piece> {
    match &entry.payload {
        openraft::EntryPayload::Normal(EntryContent::Piece(piece)) => Some(piece),
        _ => None,
    }
}

/// Number of bytes of the piece or the settings of `entry`.
pub(super) fn bytes_of(entry: &Entry) -> usize {
    match &entry.payload {
        openraft::EntryPayload::Normal(EntryContent::Piece(piece)) => piece.len as usize,
        openraft::EntryPayload::Normal(EntryContent::Settings(content)) => content.len(),
        _ => 0,
    }
}

impl fmt::Debug for Piece {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}..{}", self.start, self.end())
    }
}

impl fmt::Debug for EntryContent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for EntryContent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Piece(piece) => write!(f, "{piece:?}"),
            Self::Settings(content) => write!(f, "{} bytes of settings", content.len()),
            Self::Nothing => f.write_str("nothing"),
        }
    }
}

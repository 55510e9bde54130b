//! The layout of an entry in the Raft log. All numbers are big-endian.
//!
//! | bytes | content |
//! |---|---|
//! | 8 | index |
//! | 8 | term |
//! | 8 | end of the commit log after the entry |
//! | 8 | end of the content in the Raft log file after the entry |
//! | 4 | length of the piece or the content |
//! | 4 | CRC-32 of the piece or the content |
//! | 4 | [`Kind`] |
//! | 4 | CRC-32 of the fields above |

use openraft::vote::leader_id_std::CommittedLeaderId;

use crate::types::{LogId, Piece};
use rmq_protocol::names::PhysicalOffset;

/// Length of a record in bytes.
pub const RECORD_LEN: usize = 48;

/// What an entry contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Blank = 1,
    Piece = 2,
    Nothing = 3,
    /// A membership or settings, which are stored after the records of the file.
    Content = 4,
}

/// The record of an entry.
#[derive(Clone, Copy, Debug)]
pub struct Record {
    pub id: LogId,
    pub end: PhysicalOffset,
    pub content_end: u64,
    pub len: u32,
    pub checksum: u32,
    pub kind: Kind,
}

impl Record {
    /// A record that only names an entry.
    pub fn blank(id: LogId) -> Self {
        Self { id, end: PhysicalOffset(0), content_end: 0, len: 0, checksum: 0, kind: Kind::Blank }
    }

    pub fn encode(&self) -> [u8; RECORD_LEN] {
        let mut bytes = [0; RECORD_LEN];
        bytes[..8].copy_from_slice(&self.id.index.to_be_bytes());
        bytes[8..16].copy_from_slice(&self.id.leader_id.term.to_be_bytes());
        bytes[16..24].copy_from_slice(&self.end.0.to_be_bytes());
        bytes[24..32].copy_from_slice(&self.content_end.to_be_bytes());
        bytes[32..36].copy_from_slice(&self.len.to_be_bytes());
        bytes[36..40].copy_from_slice(&self.checksum.to_be_bytes());
        bytes[40..44].copy_from_slice(&(self.kind as u32).to_be_bytes());
        let crc = crc32fast::hash(&bytes[..44]);
        bytes[44..].copy_from_slice(&crc.to_be_bytes());
        bytes
    }

    /// Returns `None` if `bytes` are not the record of an entry.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let u32_at = |at: usize| Some(u32::from_be_bytes(*bytes.get(at..)?.first_chunk()?));
        let u64_at = |at: usize| Some(u64::from_be_bytes(*bytes.get(at..)?.first_chunk()?));
        if crc32fast::hash(bytes.get(..44)?) != u32_at(44)? {
            return None;
        }
        let kinds = [Kind::Blank, Kind::Piece, Kind::Nothing, Kind::Content];
        let code = u32_at(40)?;
        Some(Self {
            id: LogId { leader_id: CommittedLeaderId { term: u64_at(8)? }, index: u64_at(0)? },
            end: PhysicalOffset(i64::try_from(u64_at(16)?).ok()?),
            content_end: u64_at(24)?,
            len: u32_at(32)?,
            checksum: u32_at(36)?,
            kind: kinds.into_iter().find(|kind| *kind as u32 == code)?,
        })
    }

    /// The piece of a [`Kind::Piece`], without its bytes.
    pub fn piece(&self) -> Piece {
        let start = self.end.plus(-i64::from(self.len));
        Piece { start, len: self.len, checksum: self.checksum, bytes: bytes::Bytes::new() }
    }
}

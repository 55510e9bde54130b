//! Encodes and decodes the data on a replication connection. The slave sends reports of its log
//! offset, and the master sends transfers, which contain a part of the log.

use rmq_protocol::names::PhysicalOffset;
use rmq_util::cursor::{Cursor, OutOfBytes};

/// Size of a report in bytes. A report is an offset: the slave has the log up to it, or requests
/// the log from it.
pub const REPORT_LEN: usize = 8;
/// Size of a transfer's header in bytes.
pub const HEAD_LEN: usize = 12;

/// Sent in place of the first report: the slave can sign. Apache's masters ignore it and wait for
/// the next report.
pub const CAN_SIGN: PhysicalOffset = PhysicalOffset(-1);
/// Sent before a slave's signature ([`admission`](super::admission)).
pub const SIGNED: PhysicalOffset = PhysicalOffset(-2);
/// Sent in place of a transfer's length: the offset is a number that the slave must sign. Only sent
/// to slaves that began with [`CAN_SIGN`].
pub const SIGN_THIS: i32 = -1;

/// Encodes a report.
pub fn report(offset: PhysicalOffset) -> [u8; REPORT_LEN] {
    offset.0.to_be_bytes()
}

/// The last complete report in `bytes`, and the total size of all complete reports.
pub fn newest_report(bytes: &[u8]) -> Option<(PhysicalOffset, usize)> {
    let (reports, _) = bytes.as_chunks::<REPORT_LEN>();
    let last = reports.last()?;
    Some((PhysicalOffset(i64::from_be_bytes(*last)), reports.len() * REPORT_LEN))
}

/// The header of a transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransferHead {
    /// Offset of the data in the log.
    pub offset: PhysicalOffset,
    /// Size of the data in bytes; 0 for a heartbeat.
    pub len: i32,
}

impl TransferHead {
    /// Encodes the header.
    pub fn encode(self) -> [u8; HEAD_LEN] {
        let mut bytes = [0; HEAD_LEN];
        let (offset, len) = bytes.split_at_mut(REPORT_LEN);
        offset.copy_from_slice(&self.offset.0.to_be_bytes());
        len.copy_from_slice(&self.len.to_be_bytes());
        bytes
    }

    /// Decodes the header at the start of `bytes`.
    pub fn decode(bytes: &[u8]) -> Result<Self, OutOfBytes> {
        let mut cursor = Cursor::new(bytes);
        Ok(Self { offset: PhysicalOffset(cursor.i64()?), len: cursor.i32()? })
    }
}

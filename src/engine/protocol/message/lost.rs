//! The record that replaces a message of which no intact copy exists (`format.md`, "Lost messages").
//!
//! It has the length of the damaged bytes, so the commit log stays well-formed: it can be scanned,
//! copied, and opened by Apache, which takes the record for the rollback of a transaction.

use std::net::{Ipv4Addr, SocketAddr};

use super::record::{MIN_RECORD_LEN, Record, body_crc};
use super::sys_flag;
use crate::names::{PhysicalOffset, QueueId, QueueOffset};
use rmq_util::clock::TimestampMs;

/// Topic, queue and offset of a message.
pub type Place<'a> = (&'a str, QueueId, QueueOffset);

/// Length of the shortest such record, which names no message.
pub const MIN_LOST_LEN: usize = MIN_RECORD_LEN + NO_TOPIC.len();

/// No real topic has this name.
const NO_TOPIC: &str = "?";
const NO_PLACE: Place<'static> = (NO_TOPIC, QueueId(0), QueueOffset(0));

/// Encodes the record for `len` bytes at `at`. `None` if the topic does not fit.
pub fn encode(at: PhysicalOffset, len: usize, place: Option<Place<'_>>) -> Option<Vec<u8>> {
    let (topic, queue_id, queue_offset) = place.unwrap_or(NO_PLACE);
    // Producers cannot forge the record, because the broker sets the store host.
    let nowhere = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0));
    let empty = Record {
        body_crc: 0,
        queue_id,
        flag: 0,
        queue_offset,
        physical_offset: at,
        sys_flag: sys_flag::TRANSACTION_ROLLBACK,
        born_timestamp: TimestampMs(0),
        born_host: nowhere,
        store_timestamp: TimestampMs(0),
        store_host: nowhere,
        reconsume_times: 0,
        prepared_transaction_offset: PhysicalOffset(0),
        body: &[],
        topic,
        properties: "",
    };

    let body = &vec![0; len.checked_sub(empty.encoded_len())?];
    // The checksum in `flag` is one of the signs by which `is_lost` recognizes the record.
    let record = Record { body, body_crc: body_crc(body), flag: place_crc(&empty), ..empty };
    let mut bytes = Vec::with_capacity(len);
    record.encode_in_any_format(&mut bytes).ok()?;
    Some(bytes)
}

fn place_crc(record: &Record<'_>) -> i32 {
    let Record { topic, queue_id, queue_offset, physical_offset, .. } = record;
    body_crc(format!("{topic} {queue_id} {queue_offset} {physical_offset}").as_bytes())
}

impl<'a> Record<'a> {
    /// Whether this record replaces a lost message.
    pub fn is_lost(&self) -> bool {
        self.sys_flag == sys_flag::TRANSACTION_ROLLBACK
            && self.store_host.port() == 0
            && self.flag == place_crc(self)
    }

    /// The place of the message in its queue. `None` for a record that belongs to no queue.
    pub fn place(&self) -> Option<Place<'a>> {
        let has_place =
            sys_flag::is_queued(self.sys_flag) || (self.is_lost() && self.topic != NO_TOPIC);
        has_place.then_some((self.topic, self.queue_id, self.queue_offset))
    }
}

//! Encodes and decodes message records (`remoting.md` 3.1, `store.md` 1.2).
//!
//! The bytes of a record are the same in the commit log, in pull responses and in the replication
//! stream. Only this module knows their layout.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use super::sys_flag;
use crate::names::{PhysicalOffset, QueueId, QueueOffset};
use rmq_util::clock::TimestampMs;
use rmq_util::cursor::{Cursor, OutOfBytes};

/// Magic number of a message record, `0xDAA320A7`.
pub const MESSAGE_MAGIC: i32 = -626_843_481;
/// Magic number of a record of format V2, `0xDAA320AB`. Apache 5 writes this format for topics that
/// are longer than [`MAX_TOPIC_LEN`]: the length of the topic has two bytes.
const MESSAGE_MAGIC_V2: i32 = -626_843_477;
/// Magic number of the blank record that fills the end of a commit log file, `0xCBD43194`.
pub const BLANK_MAGIC: i32 = -875_286_124;
/// Length in bytes of the head of a blank record: size and magic number.
pub const BLANK_HEAD_LEN: usize = 8;
/// Length in bytes of a record with IPv4 addresses and empty body, topic and properties.
pub const MIN_RECORD_LEN: usize = 91;
/// Longest topic, in bytes: its length is one signed byte.
pub const MAX_TOPIC_LEN: usize = 127;
/// Longest properties text, in bytes: its length is a signed 16-bit number.
pub const MAX_PROPERTIES_LEN: usize = 32_767;

/// Number of bytes from the start of a record to the end of its physical offset.
/// [`RecordHead::read`] needs them.
pub const RECORD_HEAD_LEN: usize = PHYSICAL_OFFSET_AT + 8;

const QUEUE_ID_AT: usize = 12;
const QUEUE_OFFSET_AT: usize = 20;
const PHYSICAL_OFFSET_AT: usize = 28;
const SYS_FLAG_AT: usize = 36;
const BORN_HOST_AT: usize = 48;

/// Whether `magic` is the magic number of a message record, in either format.
pub fn is_message_magic(magic: i32) -> bool {
    magic == MESSAGE_MAGIC || magic == MESSAGE_MAGIC_V2
}

/// Changes the physical offset in an encoded record.
pub fn set_physical_offset(record: &mut [u8], offset: PhysicalOffset) {
    if let Some(field) = record.get_mut(PHYSICAL_OFFSET_AT..RECORD_HEAD_LEN) {
        field.copy_from_slice(&offset.0.to_be_bytes());
    }
}

/// CRC-32 of a body, with the sign bit cleared as `UtilAll.crc32` does.
pub fn body_crc(body: &[u8]) -> i32 {
    (crc32fast::hash(body) & 0x7FFF_FFFF) as i32
}

/// Length in bytes of an encoded host: the IP address and 4 bytes for the port.
fn host_len(is_v6: bool) -> usize {
    if is_v6 { 20 } else { 8 }
}

/// A message record. Decoding an encoded record results in an equal value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record<'a> {
    /// CRC of `body` as [`body_crc`] gives it.
    pub body_crc: i32,
    /// Queue the record belongs to.
    pub queue_id: QueueId,
    /// Flag set by the application.
    pub flag: i32,
    /// Queue offset. Set by [`stamp`] during the append.
    pub queue_offset: QueueOffset,
    /// Commit log offset. Set by [`stamp`] during the append.
    pub physical_offset: PhysicalOffset,
    /// `sysFlag`. Encoding sets the two bits for IPv6 hosts according to the hosts.
    pub sys_flag: i32,
    /// When the client created the message.
    pub born_timestamp: TimestampMs,
    /// The client's address as the broker saw it.
    pub born_host: SocketAddr,
    /// When the broker stored the message. Set by [`stamp`] during the append.
    pub store_timestamp: TimestampMs,
    /// The broker's advertised address.
    pub store_host: SocketAddr,
    /// Number of failed attempts to consume the message.
    pub reconsume_times: i32,
    /// Commit log offset of the half message, for a committed one; otherwise 0.
    pub prepared_transaction_offset: PhysicalOffset,
    /// Body as stored.
    pub body: &'a [u8],
    /// Topic.
    pub topic: &'a str,
    /// Properties text.
    pub properties: &'a str,
}

/// Error returned when a record cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// The bytes end inside the record.
    #[error("the record is cut short: {0}")]
    Short(#[from] OutOfBytes),
    /// The magic number is not [`MESSAGE_MAGIC`], or that of format V2 for a long topic.
    #[error("magic is {found:#010x}, expected 0xDAA320A7")]
    Magic {
        /// The magic number in the record.
        found: i32,
    },
    /// The size of the record does not match the lengths of its fields.
    #[error("size says {declared} bytes, the fields take {computed}")]
    Size {
        /// Size according to the first field of the record.
        declared: i32,
        /// Size according to the lengths of the fields.
        computed: usize,
    },
    /// A length field is negative.
    #[error("negative length {found} of the {field}")]
    NegativeLength {
        /// Name of the field.
        field: &'static str,
        /// The negative length.
        found: i32,
    },
    /// The CRC of the body does not match the CRC in the record.
    #[error("body CRC is {computed}, the record says {declared}")]
    Crc {
        /// CRC in the record.
        declared: i32,
        /// CRC of the body.
        computed: i32,
    },
    /// Topic or properties are not UTF-8.
    #[error("the {field} is not UTF-8")]
    Text {
        /// Name of the field.
        field: &'static str,
    },
}

/// Error returned when a message does not fit into a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordLimit {
    /// The topic is longer than [`MAX_TOPIC_LEN`].
    #[error("the topic has {0} bytes, at most {MAX_TOPIC_LEN} fit")]
    Topic(usize),
    /// The properties are longer than [`MAX_PROPERTIES_LEN`].
    #[error("the properties have {0} bytes, at most {MAX_PROPERTIES_LEN} fit")]
    Properties(usize),
    /// The body does not fit a 32-bit record size.
    #[error("the body has {0} bytes")]
    Body(usize),
}

impl<'a> Record<'a> {
    /// Length of the encoded record in bytes.
    pub fn encoded_len(&self) -> usize {
        MIN_RECORD_LEN - 16
            + host_len(self.born_host.is_ipv6())
            + host_len(self.store_host.is_ipv6())
            + self.body.len()
            + usize::from(self.is_v2())
            + self.topic.len()
            + self.properties.len()
    }

    fn is_v2(&self) -> bool {
        self.topic.len() > MAX_TOPIC_LEN
    }

    /// Appends the record's bytes to `out`. Rejects topics that need format V2, which RocketMQ 4
    /// cannot read.
    pub fn encode(&self, out: &mut Vec<u8>) -> Result<(), RecordLimit> {
        if self.is_v2() {
            return Err(RecordLimit::Topic(self.topic.len()));
        }
        self.encode_in_any_format(out)
    }

    /// Like [`Record::encode`], but also writes format V2.
    pub fn encode_in_any_format(&self, out: &mut Vec<u8>) -> Result<(), RecordLimit> {
        let topic_len =
            i16::try_from(self.topic.len()).map_err(|_| RecordLimit::Topic(self.topic.len()))?;
        let properties_len = i16::try_from(self.properties.len())
            .map_err(|_| RecordLimit::Properties(self.properties.len()))?;
        let total =
            i32::try_from(self.encoded_len()).map_err(|_| RecordLimit::Body(self.body.len()))?;

        let mut sys_flag = self.sys_flag & !(sys_flag::BORN_HOST_V6 | sys_flag::STORE_HOST_V6);
        if self.born_host.is_ipv6() {
            sys_flag |= sys_flag::BORN_HOST_V6;
        }
        if self.store_host.is_ipv6() {
            sys_flag |= sys_flag::STORE_HOST_V6;
        }

        let start = out.len();
        out.reserve(self.encoded_len());
        out.extend_from_slice(&total.to_be_bytes());
        let magic = if self.is_v2() { MESSAGE_MAGIC_V2 } else { MESSAGE_MAGIC };
        out.extend_from_slice(&magic.to_be_bytes());
        out.extend_from_slice(&self.body_crc.to_be_bytes());
        out.extend_from_slice(&self.queue_id.0.to_be_bytes());
        out.extend_from_slice(&self.flag.to_be_bytes());
        out.extend_from_slice(&self.queue_offset.0.to_be_bytes());
        out.extend_from_slice(&self.physical_offset.0.to_be_bytes());
        out.extend_from_slice(&sys_flag.to_be_bytes());
        out.extend_from_slice(&self.born_timestamp.0.to_be_bytes());
        encode_host(self.born_host, out);
        out.extend_from_slice(&self.store_timestamp.0.to_be_bytes());
        encode_host(self.store_host, out);
        out.extend_from_slice(&self.reconsume_times.to_be_bytes());
        out.extend_from_slice(&self.prepared_transaction_offset.0.to_be_bytes());

        out.extend_from_slice(&(self.body.len() as i32).to_be_bytes());
        out.extend_from_slice(self.body);
        // Format V1 has only one byte for the length of the topic.
        let topic_len = topic_len.to_be_bytes();
        out.extend_from_slice(if self.is_v2() { &topic_len[..] } else { &topic_len[1..] });
        out.extend_from_slice(self.topic.as_bytes());
        out.extend_from_slice(&properties_len.to_be_bytes());
        out.extend_from_slice(self.properties.as_bytes());
        debug_assert_eq!(out.len() - start, self.encoded_len(), "invariant 2: one layout");
        Ok(())
    }

    /// Decodes the record at the start of `bytes`, without checking the body's CRC.
    pub fn decode(bytes: &'a [u8]) -> Result<Self, RecordError> {
        let mut cursor = Cursor::new(bytes);
        let declared = cursor.i32()?;
        let magic = cursor.i32()?;
        if !is_message_magic(magic) {
            return Err(RecordError::Magic { found: magic });
        }

        let body_crc = cursor.i32()?;
        let queue_id = QueueId(cursor.i32()?);
        let flag = cursor.i32()?;
        let queue_offset = QueueOffset(cursor.i64()?);
        let physical_offset = PhysicalOffset(cursor.i64()?);
        let sys_flag = cursor.i32()?;
        let born_timestamp = TimestampMs(cursor.i64()?);
        let born_host = decode_host(&mut cursor, sys_flag & sys_flag::BORN_HOST_V6 != 0)?;
        let store_timestamp = TimestampMs(cursor.i64()?);
        let store_host = decode_host(&mut cursor, sys_flag & sys_flag::STORE_HOST_V6 != 0)?;
        let reconsume_times = cursor.i32()?;
        let prepared_transaction_offset = PhysicalOffset(cursor.i64()?);

        let body_len = cursor.i32()?;
        let body = cursor.take(length("body", body_len)?)?;
        let is_v2 = magic == MESSAGE_MAGIC_V2;
        let topic_len = if is_v2 { i32::from(cursor.i16()?) } else { i32::from(cursor.i8()?) };
        let topic = text("topic", cursor.take(length("topic", topic_len)?)?)?;
        // `encoded_len` derives the format from the length of the topic, and would be wrong for
        // such a record.
        if is_v2 && topic.len() <= MAX_TOPIC_LEN {
            return Err(RecordError::Magic { found: magic });
        }
        let properties_len = i32::from(cursor.i16()?);
        let properties = text("properties", cursor.take(length("properties", properties_len)?)?)?;

        let computed = cursor.position();
        if usize::try_from(declared) != Ok(computed) {
            return Err(RecordError::Size { declared, computed });
        }
        Ok(Self {
            body_crc,
            queue_id,
            flag,
            queue_offset,
            physical_offset,
            sys_flag,
            born_timestamp,
            born_host,
            store_timestamp,
            store_host,
            reconsume_times,
            prepared_transaction_offset,
            body,
            topic,
            properties,
        })
    }

    /// Checks the body against the CRC in the record.
    pub fn check_body(&self) -> Result<(), RecordError> {
        let computed = body_crc(self.body);
        if computed == self.body_crc {
            Ok(())
        } else {
            Err(RecordError::Crc { declared: self.body_crc, computed })
        }
    }

    /// The offset message id of this record.
    pub fn offset_message_id(&self) -> String {
        offset_message_id(self.store_host, self.physical_offset)
    }
}

/// The first fields of a record. They show where the record ends, and whether it is at its right
/// position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordHead {
    /// Size in bytes, according to the record.
    pub size: i32,
    /// [`MESSAGE_MAGIC`] for a message.
    pub magic: i32,
    /// Commit log offset, according to the record. `None` if fewer than [`RECORD_HEAD_LEN`] bytes
    /// are available.
    pub physical_offset: Option<PhysicalOffset>,
}

impl RecordHead {
    /// Reads the head at the start of `bytes`. Returns `None` for fewer than [`BLANK_HEAD_LEN`]
    /// bytes.
    pub fn read(bytes: &[u8]) -> Option<Self> {
        let mut cursor = Cursor::new(bytes);
        let size = cursor.i32().ok()?;
        let magic = cursor.i32().ok()?;
        let skipped = cursor.take(PHYSICAL_OFFSET_AT - BLANK_HEAD_LEN);
        let physical_offset = skipped.and_then(|_| cursor.i64()).ok().map(PhysicalOffset);
        Some(Self { size, magic, physical_offset })
    }
}

/// Writes the offsets and the store time, which are known only during the append, into an encoded
/// record.
///
/// # Panics
/// If `record` is shorter than the fixed part of a record. An encoded record never is.
pub fn stamp(
    record: &mut [u8],
    queue_offset: QueueOffset,
    physical_offset: PhysicalOffset,
    store_timestamp: TimestampMs,
) {
    let sys_flag = i32::from_be_bytes([
        record[SYS_FLAG_AT],
        record[SYS_FLAG_AT + 1],
        record[SYS_FLAG_AT + 2],
        record[SYS_FLAG_AT + 3],
    ]);
    let store_timestamp_at = BORN_HOST_AT + host_len(sys_flag & sys_flag::BORN_HOST_V6 != 0);
    for (at, value) in [
        (QUEUE_OFFSET_AT, queue_offset.0),
        (PHYSICAL_OFFSET_AT, physical_offset.0),
        (store_timestamp_at, store_timestamp.0),
    ] {
        record[at..at + 8].copy_from_slice(&value.to_be_bytes());
    }
}

/// The head of the blank record that fills the last `remaining` bytes of a file.
pub fn blank_head(remaining: i32) -> [u8; BLANK_HEAD_LEN] {
    let mut head = [0; BLANK_HEAD_LEN];
    head[..4].copy_from_slice(&remaining.to_be_bytes());
    head[4..].copy_from_slice(&BLANK_MAGIC.to_be_bytes());
    head
}

/// The offset message id: IP address, port and `offset` in upper-case hexadecimal, as in
/// `MessageDecoder.createMessageId`.
pub fn offset_message_id(store_host: SocketAddr, offset: PhysicalOffset) -> String {
    OffsetMessageIds::of(store_host).one(offset)
}

/// Creates the offset message ids of one broker. Their common part, the address, is encoded only
/// once.
#[derive(Clone, Debug)]
pub struct OffsetMessageIds {
    host: String,
}

impl OffsetMessageIds {
    /// Ids of records stored by `store_host`.
    pub fn of(store_host: SocketAddr) -> Self {
        let mut bytes = Vec::with_capacity(20);
        encode_host(store_host, &mut bytes);
        Self { host: upper_hex(&bytes) }
    }

    /// The id of the record at `offset`.
    pub fn one(&self, offset: PhysicalOffset) -> String {
        self.joined(std::iter::once(offset))
    }

    /// The ids of the records at `offsets`, separated by commas.
    pub fn joined(&self, offsets: impl ExactSizeIterator<Item = PhysicalOffset>) -> String {
        let mut ids = String::with_capacity(offsets.len() * (self.host.len() + 17));
        for offset in offsets {
            if !ids.is_empty() {
                ids.push(',');
            }
            ids.push_str(&self.host);
            // Without link-time optimisation, `array::map` can cost two calls for each byte.
            let bytes = offset.0.to_be_bytes();
            let mut digits = [[0; 2]; 8];
            for at in 0..8 {
                digits[at] = hex_pair(bytes[at]);
            }
            ids.push_str(std::str::from_utf8(digits.as_flattened()).unwrap_or_default());
        }
        ids
    }
}

/// The store host and commit log offset in an offset message id, if `id` has that form.
pub fn parse_offset_message_id(id: &str) -> Option<(SocketAddr, PhysicalOffset)> {
    if !matches!(id.len(), 32 | 56) {
        return None;
    }
    let bytes = hex::decode(id).ok()?;
    let mut cursor = Cursor::new(&bytes);
    let host = decode_host(&mut cursor, id.len() == 56).ok()?;
    Some((host, PhysicalOffset(cursor.i64().ok()?)))
}

/// Bytes as upper-case hexadecimal digits. Each send calls this, and `hex::encode_upper` is slower.
pub fn upper_hex(bytes: &[u8]) -> String {
    let pairs: Vec<[u8; 2]> = bytes.iter().map(|byte| hex_pair(*byte)).collect();
    String::from_utf8(pairs.into_flattened()).expect("digits are ASCII")
}

fn hex_pair(byte: u8) -> [u8; 2] {
    const DIGITS: &[u8; 16] = b"0123456789ABCDEF";
    [DIGITS[usize::from(byte >> 4)], DIGITS[usize::from(byte & 15)]]
}

fn encode_host(host: SocketAddr, out: &mut Vec<u8>) {
    match host.ip() {
        IpAddr::V4(ip) => out.extend_from_slice(&ip.octets()),
        IpAddr::V6(ip) => out.extend_from_slice(&ip.octets()),
    }
    out.extend_from_slice(&i32::from(host.port()).to_be_bytes());
}

fn decode_host(cursor: &mut Cursor<'_>, is_v6: bool) -> Result<SocketAddr, OutOfBytes> {
    let ip: IpAddr = if is_v6 {
        Ipv6Addr::from(cursor.array::<16>()?).into()
    } else {
        Ipv4Addr::from(cursor.array::<4>()?).into()
    };
    // The port is stored as a 32-bit number, of which only the lower 16 bits are used.
    let port = cursor.i32()? as u16;
    Ok(SocketAddr::new(ip, port))
}

fn length(field: &'static str, found: i32) -> Result<usize, RecordError> {
    usize::try_from(found).map_err(|_| RecordError::NegativeLength { field, found })
}

fn text<'a>(field: &'static str, bytes: &'a [u8]) -> Result<&'a str, RecordError> {
    std::str::from_utf8(bytes).map_err(|_| RecordError::Text { field })
}

/// The `sysFlag` of a record, without decoding it. `None` if the record is cut short.
pub fn peek_sys_flag(record: &[u8]) -> Option<i32> {
    Some(i32::from_be_bytes(*record.get(SYS_FLAG_AT..)?.first_chunk()?))
}

/// Topic, queue and offset of a record, several times faster than [`Record::decode`]. Checks nothing
/// else. `None` if the record is cut short or belongs to no queue.
#[inline]
pub fn peek_place(record: &[u8]) -> Option<(&[u8], QueueId, QueueOffset)> {
    let int = |at: usize| Some(i32::from_be_bytes(*record.get(at..)?.first_chunk()?));
    let flags = peek_sys_flag(record).filter(|flags| sys_flag::is_queued(*flags))?;
    let hosts = host_len(flags & sys_flag::BORN_HOST_V6 != 0)
        + host_len(flags & sys_flag::STORE_HOST_V6 != 0);

    // Store time, number of retries and offset of the transaction lie between hosts and body.
    let body_len_at = BORN_HOST_AT + hosts + 8 + 4 + 8;
    let rest = record.get(body_len_at + 4 + usize::try_from(int(body_len_at)?).ok()?..)?;
    let topic = match (int(4)?, rest) {
        (MESSAGE_MAGIC, [len, rest @ ..]) => rest.get(..usize::from(*len))?,
        (MESSAGE_MAGIC_V2, [high, low, rest @ ..]) => {
            rest.get(..usize::from(u16::from_be_bytes([*high, *low])))?
        }
        _ => return None,
    };

    let offset = i64::from_be_bytes(*record.get(QUEUE_OFFSET_AT..)?.first_chunk()?);
    Some((topic, QueueId(int(QUEUE_ID_AT)?), QueueOffset(offset)))
}

/// Splits bytes of the commit log into records, and the head of a blank record if one ends them. Stops
/// at anything else.
pub fn split_log(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let head = RecordHead::read(bytes)?;
        if head.magic == BLANK_MAGIC {
            return std::mem::take(&mut bytes).get(..BLANK_HEAD_LEN);
        }
        if !is_message_magic(head.magic) {
            return None;
        }
        let len = usize::try_from(head.size).ok().filter(|len| *len >= MIN_RECORD_LEN)?;
        bytes.split_off(..len)
    })
}

//! Encodes and decodes backup files. `format.md` describes the layout.
//!
//! The checksum of each block includes that of the block before it, and the trailer repeats what the
//! blocks contain. Changed, missing, repeated and swapped blocks are therefore all noticed.

use std::io::{self, Read, Write};

use bytes::{Buf, Bytes};

use super::{Count, Header, Mark, Summary, Trailer};
use crate::toolkit::copy::Meter;
use crate::toolkit::transfer::error::{CopyError, Result};
use crate::toolkit::transfer::waiting::Waiting;
use rmq_protocol::message::record::Record;
use rmq_util::clock::TimestampMs;

const MAGIC: &[u8; 6] = b"RMQBAK";
/// The newest version of the format. A backup without open transactions has [`FIRST_VERSION`], which every
/// release reads.
const VERSION: u16 = 2;
const FIRST_VERSION: u16 = 1;
/// Kind, two lengths and the checksum.
const HEAD_LEN: usize = 13;
/// Maximum number of bytes in a block, compressed or not.
const MAX_BLOCK_LEN: usize = 256 << 20;
/// LZ4 cannot compress by a higher factor.
const MAX_FACTOR: usize = 255;

const HEADER: u8 = 1;
const MESSAGES: u8 = 2;
const DELAYED: u8 = 3;
const TRAILER: u8 = 4;
const HALVES: u8 = 5;

/// A block between the header and the trailer.
pub enum Block {
    /// Records of the span with this number, in order.
    Messages(usize, Bytes),
    /// Messages that the broker with this number holds back.
    Held(Hold, usize, Vec<Waiting>),
}

/// Why a message is not in its queue yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hold {
    Delay,
    Transaction,
}

impl Trailer {
    fn new(header: &Header) -> Self {
        Self { counts: vec![Count::default(); header.spans.len()], ..Self::default() }
    }

    /// Counts the messages of `block`, and checks that they are in order.
    fn add(&mut self, block: &Block) -> Result<(), String> {
        let (span, mut bytes) = match block {
            Block::Messages(span, bytes) => (*span, &bytes[..]),
            Block::Held(hold, _, messages) => {
                let count = match hold {
                    Hold::Delay => &mut self.delayed,
                    Hold::Transaction => &mut self.transactions,
                };
                *count += messages.len() as u64;
                return Ok(());
            }
        };

        let count = self.counts.get_mut(span).ok_or("a block names an unknown queue")?;
        while !bytes.is_empty() {
            let record = Record::decode(bytes).map_err(|error| error.to_string())?;
            if count.last.is_some_and(|last| last.offset >= record.queue_offset) {
                return Err("the messages of a queue are not in order".to_owned());
            }
            count.last = Some(Mark { offset: record.queue_offset, stored: record.store_timestamp });
            count.messages += 1;
            bytes = bytes.get(record.encoded_len()..).unwrap_or_default();
        }
        Ok(())
    }
}

fn checksum(previous: u32, head: &[u8], compressed: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new_with_initial(previous);
    hasher.update(head);
    hasher.update(compressed);
    hasher.finalize()
}

/// Writes a backup.
pub(super) struct Encoder<W> {
    out: W,
    checksum: u32,
    summary: Summary,
}

impl<W: Write> Encoder<W> {
    pub(super) fn new(mut out: W, header: Header, has_transactions: bool) -> io::Result<Self> {
        let version = if has_transactions { VERSION } else { FIRST_VERSION };
        let start = [&MAGIC[..], &version.to_be_bytes()].concat();
        out.write_all(&start)?;
        let json = serde_json::to_vec(&header)?;
        let summary =
            Summary { version, trailer: Trailer::new(&header), header, len: start.len() as u64 };
        let mut encoder = Self { out, checksum: 0, summary };
        encoder.put(HEADER, &json)?;
        Ok(encoder)
    }

    pub(super) fn write(&mut self, block: &Block) -> io::Result<()> {
        self.summary.trailer.add(block).map_err(io::Error::other)?;
        match block {
            Block::Messages(span, records) => {
                self.put(MESSAGES, &[&(*span as u32).to_be_bytes()[..], records].concat())
            }
            Block::Held(hold, broker, messages) => {
                let mut plain = (*broker as u32).to_be_bytes().to_vec();
                for message in messages {
                    plain.extend_from_slice(&message.due.0.to_be_bytes());
                    plain.extend_from_slice(&message.record);
                }
                self.put(if *hold == Hold::Delay { DELAYED } else { HALVES }, &plain)
            }
        }
    }

    /// Writes the trailer. Without it, no reader accepts the file.
    pub(super) fn finish(mut self) -> io::Result<Summary> {
        self.put(TRAILER, &serde_json::to_vec(&self.summary.trailer)?)?;
        self.out.flush()?;
        Ok(self.summary)
    }

    fn put(&mut self, kind: u8, plain: &[u8]) -> io::Result<()> {
        let compressed = lz4_flex::block::compress(plain);
        if plain.len().max(compressed.len()) > MAX_BLOCK_LEN {
            return Err(io::Error::other("the cluster has too many queues for one backup"));
        }

        let mut head = vec![kind];
        head.extend((compressed.len() as u32).to_be_bytes());
        head.extend((plain.len() as u32).to_be_bytes());
        self.checksum = checksum(self.checksum, &head, &compressed);
        head.extend(self.checksum.to_be_bytes());

        self.summary.len += (head.len() + compressed.len()) as u64;
        self.out.write_all(&head)?;
        self.out.write_all(&compressed)
    }
}

/// Reads a backup, and returns no block before it has checked it.
pub struct Decoder<R> {
    input: R,
    checksum: u32,
    /// What was read so far.
    summary: Summary,
    /// Position of the current block.
    at: u64,
}

impl<R: Read> Decoder<R> {
    /// Reads the header.
    pub fn new(input: R) -> Result<Self> {
        let summary =
            Summary { version: 0, header: Header::default(), trailer: Trailer::default(), len: 0 };
        let mut decoder = Self { input, checksum: 0, summary, at: 0 };
        let start = decoder.take(MAGIC.len() + 2).or_else(|error| match error {
            CopyError::Damaged { .. } => Ok(Vec::new()),
            other => Err(other),
        })?;

        match start.strip_prefix(MAGIC).map(|mut version| version.get_u16()) {
            Some(version @ FIRST_VERSION..=VERSION) => decoder.summary.version = version,
            Some(found) => {
                let problem =
                    format!("the format has version {found}, and this rmq reads up to {VERSION}");
                return Err(decoder.damaged(problem));
            }
            None => return Err(decoder.damaged("this is no file of `rmq backup create`")),
        }

        let (HEADER, json) = decoder.get()? else {
            return Err(decoder.damaged("the header is missing"));
        };
        decoder.summary.header = serde_json::from_slice(&json).map_err(|e| decoder.damaged(e))?;
        decoder.summary.trailer = Trailer::new(&decoder.summary.header);
        Ok(decoder)
    }

    pub fn header(&self) -> &Header {
        &self.summary.header
    }

    /// Reads and checks the rest of the file. `meter` counts its bytes.
    pub fn verify(mut self, meter: &Meter) -> Result<Summary> {
        let mut counted = 0;
        while self.next_block()?.is_some() {
            meter.add(self.summary.len - counted);
            counted = self.summary.len;
        }
        Ok(self.summary)
    }

    /// Returns the next block, or `None` after the trailer.
    pub fn next_block(&mut self) -> Result<Option<Block>> {
        let (kind, mut plain) = self.get()?;
        if kind == TRAILER {
            let trailer: Trailer = serde_json::from_slice(&plain).map_err(|e| self.damaged(e))?;
            if trailer != self.summary.trailer {
                return Err(self.damaged("the trailer counts other messages than the file has"));
            }
            self.at = self.summary.len;
            if self.input.read(&mut [0])? > 0 {
                return Err(self.damaged("other data follows the end of the backup"));
            }
            return Ok(None);
        }

        let number = plain.try_get_u32().map_err(|error| self.damaged(error))? as usize;
        let block = match kind {
            MESSAGES => Some(Block::Messages(number, plain)),
            DELAYED => self.held(Hold::Delay, number, plain),
            HALVES => self.held(Hold::Transaction, number, plain),
            _ => None,
        };
        let block = block.ok_or_else(|| self.damaged("a block is invalid"))?;
        self.summary.trailer.add(&block).map_err(|problem| self.damaged(problem))?;
        Ok(Some(block))
    }

    fn held(&self, hold: Hold, number: usize, mut plain: Bytes) -> Option<Block> {
        let broker = self.summary.header.brokers.get(number)?;
        let mut messages = Vec::new();
        while !plain.is_empty() {
            let due = TimestampMs(plain.try_get_i64().ok()?);
            let len = Record::decode(&plain).ok()?.encoded_len();
            messages.push(Waiting::new(broker, plain.split_to(len.min(plain.len())), due)?);
        }
        Some(Block::Held(hold, number, messages))
    }

    /// Returns the kind and the content of the next block.
    fn get(&mut self) -> Result<(u8, Bytes)> {
        self.at = self.summary.len;
        let head = self.take(HEAD_LEN)?;
        let mut fields = &head[..];
        let kind = fields.get_u8();
        let len = fields.get_u32() as usize;
        let plain_len = fields.get_u32() as usize;
        if len.max(plain_len) > MAX_BLOCK_LEN || plain_len / MAX_FACTOR > len {
            return Err(self.damaged("a block has an impossible length"));
        }

        let compressed = self.take(len)?;
        self.checksum = checksum(self.checksum, &head[..HEAD_LEN - 4], &compressed);
        if self.checksum != fields.get_u32() {
            return Err(self.damaged("the checksum of a block is wrong"));
        }

        let plain =
            lz4_flex::block::decompress(&compressed, plain_len).map_err(|e| self.damaged(e))?;
        Ok((kind, plain.into()))
    }

    /// Reads `len` bytes. Memory grows only with the bytes that arrive.
    fn take(&mut self, len: usize) -> Result<Vec<u8>> {
        let mut bytes = Vec::with_capacity(len.min(1 << 20));
        self.summary.len += self.input.by_ref().take(len as u64).read_to_end(&mut bytes)? as u64;
        if bytes.len() < len {
            return Err(self.damaged("the file ends before the backup does"));
        }
        Ok(bytes)
    }

    fn damaged(&self, problem: impl ToString) -> CopyError {
        CopyError::Damaged { at: self.at, problem: problem.to_string() }
    }
}

#[cfg(test)]
mod tests {
    use super::{Block, Decoder, Encoder, Header, Meter, Record, Summary, TimestampMs};
    use crate::toolkit::backup::Span;
    use crate::toolkit::copy::origin::LogId;
    use crate::toolkit::transfer::error::Result;
    use rmq_protocol::names::{MessageQueue, PhysicalOffset, QueueId, QueueOffset};

    fn block(offset: i64) -> Block {
        let host = ([127, 0, 0, 1], 1).into();
        let time = TimestampMs(5);
        let mut bytes = Vec::new();
        let record = Record {
            body_crc: 0,
            queue_id: QueueId(0),
            flag: 0,
            queue_offset: QueueOffset(offset),
            physical_offset: PhysicalOffset(0),
            sys_flag: 0,
            born_timestamp: time,
            born_host: host,
            store_timestamp: time,
            store_host: host,
            reconsume_times: 0,
            prepared_transaction_offset: PhysicalOffset(0),
            body: b"hello",
            topic: "T",
            properties: "",
        };
        record.encode(&mut bytes).expect("a short record");
        Block::Messages(0, bytes.into())
    }

    /// Returns a backup with two blocks, and the positions at which they begin and end.
    fn sample() -> (Vec<u8>, [usize; 3]) {
        let queue = MessageQueue::default();
        let mut file = Vec::new();
        let log = LogId::new("job", &queue);
        let from = QueueOffset(0);
        let to = QueueOffset(2);
        let header =
            Header { spans: vec![Span { queue, log, from, to, after: None }], ..Header::default() };
        let mut encoder = Encoder::new(&mut file, header, false).expect("memory");
        let mut ends = [encoder.summary.len as usize; 3];
        for offset in 0..2 {
            encoder.write(&block(offset)).expect("memory");
            ends[offset as usize + 1] = encoder.summary.len as usize;
        }
        encoder.finish().expect("memory");
        (file, ends)
    }

    fn verify(file: &[u8]) -> Result<Summary> {
        Decoder::new(file)?.verify(&Meter::default())
    }

    #[test]
    fn every_cut_and_every_changed_bit_is_noticed() {
        let (file, _) = sample();
        let summary = verify(&file).expect("intact");
        assert_eq!((summary.trailer.counts[0].messages, summary.len), (2, file.len() as u64));
        for at in 0..file.len() {
            assert!(verify(&file[..at]).is_err(), "cut at {at}");
            for bit in 0..8 {
                let mut changed = file.clone();
                changed[at] ^= 1 << bit;
                assert!(verify(&changed).is_err(), "bit {bit} at {at}");
            }
        }
    }

    #[test]
    fn missing_and_added_blocks_are_noticed() {
        let (file, [first, second, end]) = sample();
        for parts in
            [[&file[..first], &file[second..]], [&file[..end], &file[second..]], [&file, &file]]
        {
            assert!(verify(&parts.concat()).is_err());
        }
    }
}

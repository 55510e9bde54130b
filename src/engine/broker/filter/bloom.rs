//! Computes the bits that represent a consumer group in a bloom filter. Such a filter states which
//! groups may want a message (`store.md` 5.3, Apache's `BloomFilter`). The bits depend only on the
//! name of the group, the name of the topic and two configuration keys.

use crate::config::keys::BrokerConfig;
use rmq_protocol::bodies::groups::consumer_filter::BloomFilterData;

/// Size of the bit maps, and number of bits per group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Bloom {
    pub(super) bits: i32,
    hashes: i32,
}

impl Bloom {
    pub(super) fn new(config: &BrokerConfig) -> Self {
        let (bits, hashes) = config.bloom_filter_size();
        Self { bits, hashes }
    }

    /// The bits of `group` for `topic`.
    pub(super) fn of(self, group: &str, topic: &str) -> BloomFilterData {
        let hash = murmur3(format!("{group}#{topic}").as_bytes());
        let low = hash as i32;
        let high = (hash >> 32) as i32;
        let position = |i: i32| {
            let mixed = low.wrapping_add(i.wrapping_mul(high));
            (if mixed < 0 { !mixed } else { mixed }) % self.bits.max(1)
        };
        BloomFilterData { bit_num: self.bits, bit_pos: (1..=self.hashes).map(position).collect() }
    }

    /// Whether `data` was computed with the same sizes.
    pub(super) fn fits(self, data: Option<&BloomFilterData>) -> bool {
        data.is_some_and(|data| {
            data.bit_num == self.bits && Ok(self.hashes) == i32::try_from(data.bit_pos.len())
        })
    }
}

const C1: u64 = 0x87c3_7b91_1142_53d5;
const C2: u64 = 0x4cf5_ad43_2745_937f;

/// The first half of MurmurHash3 x64 128 with seed 0, as guava's `murmur3_128().asLong()`.
fn murmur3(bytes: &[u8]) -> u64 {
    let mut h1 = 0_u64;
    let mut h2 = 0_u64;
    let mix1 = |k: u64| k.wrapping_mul(C1).rotate_left(31).wrapping_mul(C2);
    let mix2 = |k: u64| k.wrapping_mul(C2).rotate_left(33).wrapping_mul(C1);

    let (blocks, tail) = bytes.as_chunks::<16>();
    for block in blocks {
        h1 ^= mix1(little_endian(&block[..8]));
        h1 = h1.rotate_left(27).wrapping_add(h2).wrapping_mul(5).wrapping_add(0x52dc_e729);
        h2 ^= mix2(little_endian(&block[8..]));
        h2 = h2.rotate_left(31).wrapping_add(h1).wrapping_mul(5).wrapping_add(0x3849_5ab5);
    }

    let (low, high) = tail.split_at(tail.len().min(8));
    h2 ^= mix2(little_endian(high));
    h1 ^= mix1(little_endian(low));

    h1 ^= bytes.len() as u64;
    h2 ^= bytes.len() as u64;
    h1 = h1.wrapping_add(h2);
    h2 = h2.wrapping_add(h1);
    finish(h1).wrapping_add(finish(h2))
}

/// Converts at most eight bytes to a number, lowest byte first.
fn little_endian(bytes: &[u8]) -> u64 {
    bytes.iter().rev().fold(0, |value, byte| value << 8 | u64::from(*byte))
}

fn finish(mut hash: u64) -> u64 {
    hash = (hash ^ hash >> 33).wrapping_mul(0xff51_afd7_ed55_8ccd);
    hash = (hash ^ hash >> 33).wrapping_mul(0xc4ce_b9fe_1a85_ec53);
    hash ^ hash >> 33
}

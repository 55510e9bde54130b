//! Strategy with consistent hashing: queues and members have positions on a ring of hashes, and
//! each queue is assigned to the next member on the ring.

use std::collections::BTreeMap;

use md5::{Digest, Md5};

use rmq_protocol::names::{ClientId, MessageQueue};

/// Returns the queues assigned to member `me`. Each member has `points` points on the ring.
pub(super) fn assign(
    points: usize,
    queues: &[MessageQueue],
    members: &[ClientId],
    me: &ClientId,
) -> Vec<MessageQueue> {
    let mut ring: BTreeMap<u32, &ClientId> = BTreeMap::new();
    for member in members {
        for point in 0..points {
            ring.insert(hash(&format!("{member}-{point}")), member);
        }
    }
    let owner = |queue: &MessageQueue| {
        let at = hash(&queue.to_string());
        ring.range(at..).next().or_else(|| ring.first_key_value()).map(|(_, member)| *member)
    };
    queues.iter().filter(|queue| owner(queue) == Some(me)).cloned().collect()
}

/// The first four bytes of the MD5 digest (`ConsistentHashRouter.MD5Hash`).
fn hash(key: &str) -> u32 {
    let digest: [u8; 16] = Md5::digest(key.as_bytes()).into();
    let [a, b, c, d, ..] = digest;
    u32::from_be_bytes([a, b, c, d])
}

//! Body of BATCH_ACK_MESSAGE (200151), with which proxies of RocketMQ 5 acknowledge many messages at once.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};

use crate::bodies::impl_body;
use crate::names::{GroupName, QueueId, QueueOffset, TopicName};
use rmq_util::clock::TimestampMs;

/// Longest accepted set of bits, in characters. A delivery has at most 32 messages, and Apache looks at no
/// more than 16,000 messages to find them.
const MAX_BITS: usize = 64 << 10;

/// All acknowledgements of one request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct BatchAckBody {
    /// One entry for each delivery.
    pub acks: Vec<BatchAck>,
    /// Name of the broker.
    pub broker_name: String,
}

/// Acknowledges messages of one queue that were delivered together.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BatchAck {
    /// The acknowledged messages: a set of bits in base64, whose first bit is the message at
    /// `start_offset`.
    #[serde(rename = "b")]
    pub bits: String,
    /// Consumer group.
    #[serde(rename = "c")]
    pub group: GroupName,
    /// Milliseconds for which the messages are invisible after the delivery.
    #[serde(rename = "it")]
    pub invisible_ms: i64,
    /// When the messages were delivered.
    #[serde(rename = "pt")]
    pub pop_time: TimestampMs,
    /// Queue.
    #[serde(rename = "q")]
    pub queue_id: QueueId,
    /// Offset of the first message of the delivery.
    #[serde(rename = "so")]
    pub start_offset: QueueOffset,
    /// Topic.
    #[serde(rename = "t")]
    pub topic: TopicName,
}

impl_body!(BatchAckBody);

impl BatchAck {
    /// Offsets of the acknowledged messages. `None` if the set is too long or cannot be decoded.
    pub fn offsets(&self) -> Option<impl Iterator<Item = QueueOffset>> {
        if self.bits.len() > MAX_BITS {
            return None;
        }
        let bytes = STANDARD.decode(&self.bits).ok()?;
        let bits = (0..bytes.len() * 8).filter(move |bit| bytes[bit / 8] >> (bit % 8) & 1 == 1);
        Some(bits.map(|bit| QueueOffset(self.start_offset.0.saturating_add(bit as i64))))
    }
}

#[cfg(test)]
mod tests {
    use super::{BatchAck, BatchAckBody};
    use crate::bodies::Body;

    /// The body that Apache 5.5.0 writes for the offsets 7, 9 and 16.
    const BODY: &str = r#"{"acks":[{"b":"BQI=","c":"G","it":30000,"pt":1750000000000,"q":1,"r":"0","rq":2,"so":7,"t":"T"}],"brokerName":"broker-a"}"#;

    #[test]
    fn the_offsets_of_apaches_body_are_read() {
        let [ack] = &BatchAckBody::decode(BODY.as_bytes()).unwrap().acks[..] else { panic!() };
        let offsets: Vec<i64> = ack.offsets().unwrap().map(|offset| offset.0).collect();
        assert_eq!((offsets, ack.queue_id.0, &*ack.topic), (vec![7, 9, 16], 1, "T"));
        let endless = BatchAck { bits: "/".repeat(1 << 20), ..ack.clone() };
        assert!(endless.offsets().is_none());
    }
}

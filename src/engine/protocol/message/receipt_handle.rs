//! Receipt handles of RocketMQ 5. A handle identifies one delivery of a message, and is needed to
//! acknowledge the message.

use std::fmt;

use smallvec::SmallVec;

use crate::names::{PhysicalOffset, QueueId, QueueOffset};
use rmq_util::clock::TimestampMs;

/// Number of fields that every handle has.
const FIELDS: usize = 8;

/// The parts of a handle, in their order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReceiptHandle {
    /// Offset of the first message that was delivered together with this one.
    pub start_offset: QueueOffset,
    /// When the message was delivered.
    pub pop_time: TimestampMs,
    /// Milliseconds for which the message is invisible after that time.
    pub invisible_ms: i64,
    /// Queue of Apache's revive topic; rmq writes 1 or 2 for the two forms of Apache's retry topics, otherwise 0.
    pub revive_queue: i32,
    /// 0 if the message is in the topic, 1 or 2 if it is in a retry topic.
    pub retry: i32,
    /// Name of the broker.
    pub broker_name: String,
    /// Queue of the message.
    pub queue_id: QueueId,
    /// Queue offset of the message.
    pub queue_offset: QueueOffset,
    /// Commit log offset of the message. Handles that clients build themselves have none.
    pub physical_offset: Option<PhysicalOffset>,
}

impl ReceiptHandle {
    /// The name of the broker in the handle `text`, whose other fields are not checked.
    pub fn broker_in(text: &str) -> Option<&str> {
        text.split(' ').nth(5)
    }

    /// Parses a handle; `None` if the text is none.
    pub fn parse(text: &str) -> Option<Self> {
        let fields: SmallVec<&str, { FIELDS + 2 }> = text.split(' ').take(FIELDS + 2).collect();
        if !(FIELDS..=FIELDS + 1).contains(&fields.len()) {
            return None;
        }

        let number = |at: usize| fields.get(at)?.parse::<i64>().ok();
        let small = |at: usize| i32::try_from(number(at)?).ok();
        Some(Self {
            start_offset: QueueOffset(number(0)?),
            pop_time: TimestampMs(number(1)?),
            invisible_ms: number(2)?,
            revive_queue: small(3)?,
            retry: small(4)?,
            broker_name: fields[5].to_owned(),
            queue_id: QueueId(small(6)?),
            queue_offset: QueueOffset(number(7)?),
            physical_offset: if fields.len() > FIELDS {
                Some(PhysicalOffset(number(FIELDS)?))
            } else {
                None
            },
        })
    }
}

impl fmt::Display for ReceiptHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { start_offset, pop_time, invisible_ms, revive_queue, retry, .. } = self;
        let Self { broker_name, queue_id, queue_offset, physical_offset, .. } = self;
        write!(
            f,
            "{start_offset} {pop_time} {invisible_ms} {revive_queue} {retry} {broker_name} \
             {queue_id} {queue_offset}"
        )?;
        physical_offset.map_or(Ok(()), |offset| write!(f, " {offset}"))
    }
}

#[cfg(test)]
mod tests {
    use super::ReceiptHandle;

    /// Handles of a running Apache 5.5.0, with and without the commit log offset.
    #[test]
    fn handles_of_apache_are_read_and_written() {
        for text in [
            "12 1750000000000 30000 3 0 broker-a 2 14 123456",
            "0 1750000000000 60000 999 1 broker-a 0 0",
        ] {
            assert_eq!(ReceiptHandle::parse(text).unwrap().to_string(), text);
        }
    }

    #[test]
    fn other_texts_are_no_handles() {
        for text in ["", "x", "1 2 3", "1 2 3 4 5 b 6 seven", "1 2 3 4 5 b 6 7 8 9"] {
            assert_eq!(ReceiptHandle::parse(text), None, "{text}");
        }
    }
}

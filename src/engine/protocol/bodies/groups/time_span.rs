//! Body of the response to QUERY_CONSUME_TIME_SPAN (303).

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::bodies::impl_body;
use crate::names::MessageQueue;
use rmq_util::clock::TimestampMs;
use rmq_util::time_zone;

/// Store times of the messages in a queue, and the progress of a group in it. The `..._str` fields
/// contain the same times as text in local time, because Apache's class has getters for them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct QueueTimeSpan {
    /// Store time of the last message consumed.
    pub consume_time_stamp: TimestampMs,
    /// `consume_time_stamp` as text.
    pub consume_time_stamp_str: String,
    /// Age of the next message to consume in milliseconds; 0 if there is none.
    pub delay_time: i64,
    /// Store time of the last message.
    pub max_time_stamp: TimestampMs,
    /// `max_time_stamp` as text.
    pub max_time_stamp_str: String,
    /// The queue.
    pub message_queue: MessageQueue,
    /// Store time of the first message.
    pub min_time_stamp: TimestampMs,
    /// `min_time_stamp` as text.
    pub min_time_stamp_str: String,
}

impl QueueTimeSpan {
    /// Creates the text fields from the times, which are those of the first, the last and the last
    /// consumed message.
    pub fn new(
        message_queue: MessageQueue,
        [min, max, consume]: [TimestampMs; 3],
        delay_time: i64,
    ) -> Self {
        Self {
            consume_time_stamp: consume,
            consume_time_stamp_str: local_text(consume),
            delay_time,
            max_time_stamp: max,
            max_time_stamp_str: local_text(max),
            message_queue,
            min_time_stamp: min,
            min_time_stamp_str: local_text(min),
        }
    }
}

/// Formats a time in local time, as `2026-11-20#23:39:21:724` (`UtilAll.formatDate` with
/// `YYYY_MM_DD_HH_MM_SS_SSS`).
fn local_text(time: TimestampMs) -> String {
    let time = Timestamp::from_millisecond(time.0).unwrap_or(Timestamp::UNIX_EPOCH);
    time.to_zoned_datetime(time_zone::local()).strftime("%Y-%m-%d#%H:%M:%S:%3f").to_string()
}

/// Body of the response to 303.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ConsumeTimeSpanBody {
    /// One entry for each queue.
    pub consume_time_span_set: Vec<QueueTimeSpan>,
}

impl_body!(ConsumeTimeSpanBody);

//! The responses to the requests 307 and 354, as far as only RocketMQ 5 has them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::bodies::impl_body;
use crate::bodies::json::queue_map::QueueMap;
use rmq_util::clock::TimestampMs;

/// Header field with which rmq, whose protocol version is 4.9.7, asks an rmq broker for the fields of
/// RocketMQ 5. Apache's brokers ignore it.
pub const FIELDS_OF_5: &str = "fieldsOf5";

/// The further fields in the response to GET_CONSUMER_RUNNING_INFO (307).
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RunningInfo5 {
    /// Queues from which the member pops. The id -1 stands for all queues of a broker.
    pub mq_pop_table: QueueMap<PopQueueInfo>,
    pub user_consumer_info: BTreeMap<String, String>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PopQueueInfo {
    /// `droped` is the spelling of Apache.
    #[serde(rename = "droped")]
    pub dropped: bool,
    pub last_pop_timestamp: TimestampMs,
    pub wait_ack_count: i32,
}

/// Body of the response to CHECK_ROCKSDB_CQ_WRITE_PROGRESS (354).
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct QueueCheck {
    pub check_result: String,
    pub check_status: i32,
}

impl QueueCheck {
    /// Whether the broker could not begin the check.
    pub fn is_error(&self) -> bool {
        self.check_status == 3
    }
}

impl_body!(RunningInfo5, QueueCheck);

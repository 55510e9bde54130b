//! Refuses to read the topics of Apache 5 that store a batch as one record (`queue.type=BatchCQ`).
//!
//! rmq does not unpack such a record. It would show and copy it as one binary message.

use rmq_protocol::frame::Frame;
use rmq_protocol::message::record::Record;
use rmq_protocol::message::sys_flag::PACKED_BATCH;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::version::version_number;

use crate::error::{ClientError, Result};

/// Fails if the `response` of the broker at `address` to a pull has such a record.
pub fn refuse_packed_batches(response: &Frame, address: &str) -> Result<()> {
    if !has_packed_batch(response) {
        return Ok(());
    }
    let problem = "the topic has queue.type=BatchCQ, whose batches rmq cannot unpack";
    Err(ClientError::bad_response(RequestCode::PullMessage, address, problem))
}

pub(crate) fn has_packed_batch(response: &Frame) -> bool {
    // Other brokers store the flags of a producer, but pack no batches.
    if response.version < version_number("5.0.0") {
        return false;
    }
    let mut records = response.body();
    while let Ok(record) = Record::decode(records) {
        if record.sys_flag & PACKED_BATCH == PACKED_BATCH {
            return true;
        }
        records = records.get(record.encoded_len()..).unwrap_or_default();
    }
    false
}

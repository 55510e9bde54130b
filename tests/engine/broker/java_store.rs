//! Starts a broker on the store of a stopped Java broker, and reads the stored messages.

use std::path::Path;

use rmq_protocol::message::received::ReceivedMessage;
use rmq_protocol::message::record::{Record, parse_offset_message_id};
use rmq_util::clock::TimestampMs;

use crate::broker::support::TestBroker;

/// The file size with which Java wrote the store, and a retention time that keeps its old files.
const SETTINGS: &str = "mappedFileSizeCommitLog=131072\nfileReservedTime=1000000\n";

/// Unpacks the store of a cleanly stopped Java broker into `root`.
pub fn unpack(root: &Path) {
    let archive =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/engine/store/java-4.9.7-clean.tar.gz");
    let file = std::fs::File::open(archive).unwrap();
    tar::Archive::new(flate2::read::GzDecoder::new(file)).unpack(root).unwrap();
}

/// Starts a broker on a store that was unpacked into `root`.
pub async fn start(root: &Path, properties: &str) -> TestBroker {
    TestBroker::start(&root.join("store"), &format!("{SETTINGS}{properties}")).await
}

/// Returns the record of a stored message as bytes.
pub fn bytes(broker: &TestBroker, message: &ReceivedMessage) -> Vec<u8> {
    broker.broker.store().record_at(message.physical_offset, None).unwrap().unwrap().to_vec()
}

/// Returns the record as bytes without the values that differ for every append: offsets and store
/// time.
pub fn timeless(broker: &TestBroker, message: &ReceivedMessage) -> Vec<u8> {
    let bytes = bytes(broker, message);
    let record = Record::decode(&bytes).unwrap();
    let mut out = Vec::new();
    Record {
        queue_offset: Default::default(),
        physical_offset: Default::default(),
        store_timestamp: TimestampMs(0),
        ..record
    }
    .encode(&mut out)
    .unwrap();
    out
}

/// Returns the physical offset in an offset message id.
pub fn place_of(id: &str) -> i64 {
    parse_offset_message_id(id).unwrap().1.0
}

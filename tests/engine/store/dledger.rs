//! Converts a store that an Apache broker wrote in DLedger mode. It has 180 messages in 4 queues.

use std::path::PathBuf;

use rmq_node::offline_store::{OfflineError, StoreOptions};
use rmq_store::StoreConfig;
use rmq_util::clock::TimestampMs;

use crate::store::golden::unpack;
use crate::support::stores::open;
use crate::support::waiting::until;

fn dledger_store() -> (tempfile::TempDir, StoreOptions) {
    let dir = tempfile::tempdir().unwrap();
    let store = unpack("java-4.9.7-dledger", dir.path());
    (dir, StoreOptions { dir: store, ..StoreOptions::default() })
}

#[test]
fn a_store_of_dledger_becomes_an_ordinary_one() {
    let (_dir, store) = dledger_store();
    let mut done = 0;
    let report = store.convert(|total| {
        assert!(total > 0);
        |bytes| done = bytes
    });
    let report = report.unwrap();
    assert_eq!((report.records, report.rebuilt.queues, report.rebuilt.messages), (180, 4, 180));
    assert!(done > 0);
    let checked = store.open().unwrap().verify(&mut |_| {}).unwrap();
    assert_eq!((checked.summary.records, checked.summary.units), (180, 180));
    assert_eq!(checked.count(rmq_store::inspect::Severity::Error), 0);
    // A second conversion would lose what was stored since.
    assert!(matches!(store.convert(|_| |_| {}), Err(OfflineError::Store(_))));
}

#[test]
fn a_broker_with_its_own_index_sizes_opens_the_converted_store() {
    let (_dir, options) = dledger_store();
    let config = StoreConfig {
        commit_log_file_size: 65_536,
        max_hash_slot_num: 500,
        max_index_num: 500,
        ..StoreConfig::at(&options.dir)
    };
    // Apache's index file for 500 slots and 500 entries.
    let index = options.dir.join("index");
    std::fs::create_dir(&index).unwrap();
    std::fs::write(index.join("20260101000000000"), vec![0; 40 + 500 * 4 + 500 * 20]).unwrap();

    options.convert(|_| |_| {}).unwrap();

    let store = open(config);
    let first_id = "C000020266BCA348F0577161D2F30000";
    until("the first message is found by its id", || {
        let found = store.query_index("T", first_id, 1, TimestampMs(0), TimestampMs(i64::MAX)).0;
        found.records.len() == 1
    });
}

#[test]
fn a_damaged_log_of_dledger_is_not_converted() {
    let (_dir, store) = dledger_store();
    let log: PathBuf = store.dir.join("dledger-n0/data/00000000000000000000");
    let mut content = std::fs::read(&log).unwrap();
    // The length of the first entry.
    content[4..8].copy_from_slice(&i32::MAX.to_be_bytes());
    std::fs::write(&log, content).unwrap();
    let error = store.convert(|_| |_| {}).unwrap_err().to_string();
    assert!(error.contains("an entry of DLedger with a wrong length"), "{error}");
    assert!(!store.dir.join("commitlog").exists());
}

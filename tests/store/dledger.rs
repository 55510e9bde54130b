//! Converts a store that an Apache broker wrote in DLedger mode. It has 180 messages in 4 queues.

use std::path::PathBuf;

use rmq::engine::node::offline_store::{OfflineError, StoreOptions};

use crate::store::golden::unpack;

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
    assert_eq!(checked.count(rmq::engine::store::inspect::Severity::Error), 0);
    // A second conversion would lose what was stored since.
    assert!(matches!(store.convert(|_| |_| {}), Err(OfflineError::Store(_))));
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

//! Checks that the store repairs consume queues that were changed between a clean stop and the next
//! start.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rmq_protocol::message::record::Record;
use rmq_protocol::names::{QueueId, QueueOffset};
use rmq_store::{ReadLimits, ReadStatus, Store, StoreConfig, StoreError};

use crate::store::waiting::{append, wait_dispatched};
use crate::support::stores::{Deaf, Message, open, small_config};

const MESSAGES: i64 = 40;

/// Stores two queues in many log files: all messages of the first queue are in the first file, the
/// second queue continues to the end.
fn stored(root: &Path) -> StoreConfig {
    let config = StoreConfig { commit_log_file_size: 8192, ..small_config(root) };
    let store = open(config.clone());
    for number in 0..MESSAGES {
        append(&store, &config, &[Message::new("Early", 0, format!("{number}"))]);
    }
    for number in 0..10 * MESSAGES {
        append(&store, &config, &[Message::new("Late", 0, format!("{number}"))]);
    }
    wait_dispatched(&store);
    store.close().unwrap();
    assert!(fs::read_dir(root.join("commitlog")).unwrap().count() > 5);
    config
}

fn early_file(root: &Path) -> PathBuf {
    root.join("consumequeue/Early/0/00000000000000000000")
}

fn change(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).unwrap();
    change(&mut bytes);
    fs::write(path, bytes).unwrap();
}

fn assert_whole(store: &Store, topic: &str, messages: i64) {
    assert_eq!(store.min_offset(topic, QueueId(0)), QueueOffset(0), "{topic}");
    assert_eq!(store.max_offset(topic, QueueId(0)), QueueOffset(messages), "{topic}");
    let mut at = QueueOffset(0);
    while at.0 < messages {
        let read = store.read(topic, QueueId(0), at, &ReadLimits::default(), &|_| true);
        assert_eq!(read.status, ReadStatus::Found, "{topic} {at}");
        for bytes in &read.records {
            let record = Record::decode(bytes).unwrap();
            assert_eq!(record.body, at.0.to_string().as_bytes(), "{topic}");
            at = at.plus(1);
        }
    }
}

/// Opens the changed store. Asserts that both queues are complete, and that new messages are
/// appended to them.
fn assert_mended(config: &StoreConfig, rebuilt: usize) {
    let store = open(config.clone());
    assert_eq!(store.recovery_report().queues_rebuilt, rebuilt);
    assert_whole(&store, "Early", MESSAGES);
    assert_whole(&store, "Late", 10 * MESSAGES);
    let placed = append(&store, config, &[Message::new("Early", 0, MESSAGES.to_string())]);
    assert_eq!(placed[0].queue_offset, QueueOffset(MESSAGES));
    wait_dispatched(&store);
    store.close().unwrap();
    drop(store);
    let store = open(config.clone());
    assert_whole(&store, "Early", MESSAGES + 1);
    assert_eq!(store.recovery_report().queues_rebuilt, 0);
    assert_eq!(store.recovery_report().replayed_from, None);
}

#[test]
fn only_the_log_behind_the_newest_unit_is_read_after_a_proper_stop() {
    let dir = tempfile::tempdir().unwrap();
    let config = stored(dir.path());
    let store = open(config);
    assert_eq!(store.recovery_report().records, 1);
    assert_whole(&store, "Early", MESSAGES);
}

#[test]
fn a_removed_queue_is_made_again_though_its_messages_are_old() {
    let dir = tempfile::tempdir().unwrap();
    let config = stored(dir.path());
    fs::remove_dir_all(dir.path().join("consumequeue/Early")).unwrap();
    assert_mended(&config, 0);
}

#[test]
fn a_queue_that_lost_units_is_completed() {
    for kept in [0, 1, 17, MESSAGES - 1] {
        let dir = tempfile::tempdir().unwrap();
        let config = stored(dir.path());
        change(&early_file(dir.path()), |units| units[kept as usize * 20..].fill(0));
        assert_mended(&config, usize::from(kept > 0));
    }
}

#[test]
fn a_last_unit_that_points_elsewhere_is_replaced() {
    let last = (MESSAGES as usize - 1) * 20;
    // The last entry points to a message of another queue, into the middle of a message, or beyond
    // the end of the log.
    let late_unit = |root: &Path| {
        let units = fs::read(root.join("consumequeue/Late/0/00000000000000000000")).unwrap();
        units[..20].to_vec()
    };
    for own_list in [true, false] {
        for case in 0..3 {
            let dir = tempfile::tempdir().unwrap();
            let config = stored(dir.path());
            let other = late_unit(dir.path());
            change(&early_file(dir.path()), |units| match case {
                0 => units[last..last + 20].copy_from_slice(&other),
                1 => units[last + 7] ^= 1,
                _ => units[last..last + 8].copy_from_slice(&(1i64 << 40).to_be_bytes()),
            });
            if !own_list {
                // Apache's broker writes no list of queue ends.
                fs::remove_file(dir.path().join("queueEnds")).unwrap();
                if case == 1 {
                    // Without the list, this looks like a valid entry for a damaged record.
                    continue;
                }
            }
            assert_mended(&config, 1);
        }
    }
}

#[test]
fn the_list_of_ends_is_not_believed_when_the_log_went_on_without_it() {
    let dir = tempfile::tempdir().unwrap();
    let config = stored(dir.path());
    let list = fs::read(dir.path().join("queueEnds")).unwrap();
    let store = open(config.clone());
    append(&store, &config, &[Message::new("Early", 0, MESSAGES.to_string())]);
    wait_dispatched(&store);
    store.close().unwrap();
    drop(store);
    fs::write(dir.path().join("queueEnds"), list).unwrap();
    let store = open(config);
    assert_eq!(store.recovery_report().queues_rebuilt, 0);
    assert_whole(&store, "Early", MESSAGES + 1);
}

#[test]
fn a_queue_that_went_on_into_further_files_without_the_list_is_whole() {
    let dir = tempfile::tempdir().unwrap();
    let config = stored(dir.path());
    let list = fs::read(dir.path().join("queueEnds")).unwrap();
    let per_file = config.consume_queue_file_size as i64 / 20;
    assert!(MESSAGES < per_file);
    let store = open(config.clone());
    for number in MESSAGES..per_file + 3 {
        append(&store, &config, &[Message::new("Early", 0, number.to_string())]);
    }
    store.close().unwrap();
    drop(store);
    fs::write(dir.path().join("queueEnds"), list).unwrap();
    let store = open(config);
    // Queues that were created after the list could be missing.
    assert!(store.recovery_report().replayed_from.is_some_and(|from| from.0 > 0));
    assert_whole(&store, "Early", per_file + 3);
}

#[test]
fn a_queue_file_with_another_size_is_reported_though_its_end_is_in_the_list() {
    let dir = tempfile::tempdir().unwrap();
    let config = stored(dir.path());
    change(&early_file(dir.path()), |units| units.extend([0; 20]));
    let error = Store::open(config, Arc::new(Deaf)).err().unwrap();
    assert!(matches!(error, StoreError::FileSize { .. }), "{error}");
}

#[test]
fn a_queue_offset_that_cannot_be_costs_its_message_only() {
    for absurd in [1_000_000_000i64, i64::MAX, 5000] {
        let dir = tempfile::tempdir().unwrap();
        let config = stored(dir.path());
        // Changes the queue offset of the third message. All these records have the same length.
        change(&dir.path().join("commitlog/00000000000000000000"), |log| {
            let len = i32::from_be_bytes(log[..4].try_into().unwrap()) as usize;
            log[2 * len + 20..2 * len + 28].copy_from_slice(&absurd.to_be_bytes());
        });
        fs::remove_dir_all(dir.path().join("consumequeue")).unwrap();
        let store = open(config);
        assert_eq!(store.max_offset("Early", QueueId(0)), QueueOffset(MESSAGES));
        let at = |offset| {
            let offset = QueueOffset(offset);
            store.read("Early", QueueId(0), offset, &ReadLimits::default(), &|_| true).status
        };
        assert_eq!((at(0), at(3)), (ReadStatus::Found, ReadStatus::Found));
        assert_whole(&store, "Late", 10 * MESSAGES);
    }
}

/// A power cut has spared later sectors of both files. The next message takes the first free offset.
#[test]
fn a_hole_in_a_queue_is_cut_off_with_the_log() {
    let dir = tempfile::tempdir().unwrap();
    let config = stored(dir.path());
    let checkpoint = fs::read(dir.path().join("checkpoint")).unwrap();
    let ends = fs::read(dir.path().join("queueEnds")).unwrap();
    let store = open(config.clone());
    let places = (0..3)
        .map(|_| append(&store, &config, &[Message::new("Early", 0, "x")])[0].physical_offset.0);
    let first = places.min().unwrap() as usize;
    wait_dispatched(&store);
    store.close().unwrap();
    drop(store);
    fs::write(dir.path().join("checkpoint"), checkpoint).unwrap();
    fs::write(dir.path().join("queueEnds"), ends).unwrap();
    fs::write(dir.path().join("abort"), "").unwrap();
    fs::remove_dir_all(dir.path().join("checksums")).unwrap();
    change(&dir.path().join(format!("commitlog/{:020}", first / 8192 * 8192)), |log| {
        log[first % 8192..][..8].fill(0)
    });
    change(&early_file(dir.path()), |units| units[MESSAGES as usize * 20..][..20].fill(0));
    assert_mended(&config, 0);
}

/// A consumer that has read the destroyed messages would skip new ones with the same offsets.
#[test]
fn the_offsets_of_destroyed_messages_are_not_used_again() {
    let losses = [&["checksums"][..], &["consumequeue"], &["checksums", "consumequeue"]];
    for (folders, destroyed) in
        losses.into_iter().flat_map(|lost| [(lost, 1), (lost, 3), (lost, MESSAGES)])
    {
        for (crashes, waits) in [(false, false), (false, true), (true, false), (true, true)] {
            println!("{destroyed} messages and {folders:?}, crashes: {crashes}, waits: {waits}");
            let dir = tempfile::tempdir().unwrap();
            let config = stored(dir.path());
            let units = fs::read(early_file(dir.path())).unwrap();
            change(&dir.path().join(format!("commitlog/{:020}", 0)), |log| {
                for unit in units.chunks(20).take(MESSAGES as usize).rev().take(destroyed as usize)
                {
                    let at = u64::from_be_bytes(unit[..8].try_into().unwrap()) as usize;
                    log[at..][..unit[11].into()].fill(0);
                }
            });
            folders.iter().for_each(|name| fs::remove_dir_all(dir.path().join(name)).unwrap());
            if crashes {
                fs::write(dir.path().join("abort"), "").unwrap();
            }
            if waits {
                // A slave waits for a copy of the messages.
                open(StoreConfig { is_replica: true, ..config.clone() }).close().unwrap();
            }
            for next in [MESSAGES, MESSAGES + 1].map(QueueOffset) {
                let store = open(config.clone());
                assert_eq!(
                    append(&store, &config, &[Message::new("Early", 0, "new")])[0].queue_offset,
                    next
                );
                wait_dispatched(&store);
                let read = store.read("Early", QueueId(0), next, &ReadLimits::default(), &|_| true);
                assert_eq!(Record::decode(&read.records[0]).unwrap().body, b"new");
                assert_whole(&store, "Late", 10 * MESSAGES);
                store.close().unwrap();
            }
        }
    }
}

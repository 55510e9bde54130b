//! Flips bits of stored messages on disk. The store must never serve a damaged message, and all
//! other messages must keep their offsets.

use std::io::IoSlice;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use rmq_protocol::message::record::Record;
use rmq_protocol::names::{PhysicalOffset, QueueId, QueueOffset};
use rmq_store::{Disk, EndCause, FlushMode, ReadLimits, ReadStatus, Store, StoreConfig};

use crate::store::disk::{Hook, MemDisk, Op, Verdict};
use crate::store::waiting::{append, wait_dispatched};
use crate::support::stores::{Deaf, Message, group, open, small_config};

/// Creates a store with 40 messages in one queue and two log files, with or without a proper stop.
/// Returns the physical offsets of the records.
fn stored(root: &Path, properly: bool) -> (StoreConfig, Vec<i64>) {
    let config = StoreConfig { commit_log_file_size: 8192, ..small_config(root) };
    let store = open(config.clone());
    let places = (0..40).map(|number| {
        let body = format!("number {number} {}", "x".repeat(100));
        append(&store, &config, &[Message::new("T", 0, body).property("KEYS", "k")])[0]
    });
    let places = places.map(|place| place.physical_offset.0).collect();
    wait_dispatched(&store);
    if properly {
        store.close().unwrap();
    }
    (config, places)
}

fn flip(config: &StoreConfig, at: i64) {
    let size = config.commit_log_file_size as i64;
    let name = format!("{:020}", at / size * size);
    let path = config.commit_log_dirs[0].join(name);
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[(at % size) as usize] ^= 4;
    std::fs::write(&path, bytes).unwrap();
}

/// Returns the numbers of the messages that a consumer of the queue receives.
fn served(store: &Store) -> Vec<i64> {
    let mut found = Vec::new();
    let mut at = QueueOffset(0);
    while at < store.max_offset("T", QueueId(0)) {
        let mut read = store.read("T", QueueId(0), at, &ReadLimits::default(), &|_| true);
        assert!(read.first_physical_offset.is_none_or(|first| store.is_maybe_cold(first)));
        store.check_cold(&mut read);
        assert_eq!(read.total_bytes, read.records.iter().map(|r| r.len()).sum::<usize>());
        assert!(read.next_offset > at);
        at = read.next_offset;
        for bytes in &read.records {
            let record = Record::decode(bytes).unwrap();
            let text = std::str::from_utf8(record.body).unwrap();
            let number = text.split(' ').nth(1).unwrap().parse().unwrap();
            assert_eq!(record.queue_offset.0, number);
            found.push(number);
        }
    }
    found
}

fn all_but(hurt: i64) -> Vec<i64> {
    (0..40).filter(|number| *number != hurt).collect()
}

#[test]
fn a_damaged_body_costs_its_message_only() {
    for properly in [true, false] {
        for hurt in [0, 7, 30, 38] {
            let dir = tempfile::tempdir().unwrap();
            let (config, places) = stored(dir.path(), properly);
            flip(&config, places[hurt as usize] + 120);
            for _ in 0..2 {
                let store = open(config.clone());
                let report = store.recovery_report();
                assert_eq!(report.end_cause, EndCause::Unwritten, "{properly} {hurt}");
                assert_eq!(report.set_aside, None);
                assert_eq!(served(&store), all_but(hurt), "{properly} {hurt}");
                let place = PhysicalOffset(places[hurt as usize]);
                assert_eq!(store.record_at(place, None).unwrap(), None);
                assert_eq!(store.max_offset("T", QueueId(0)).0, 40);
                store.close().unwrap();
            }
        }
    }
}

#[test]
fn a_damaged_head_in_a_store_that_was_stopped_properly_costs_its_message_only() {
    // Bytes of size, magic, queue, offsets, times, topic and properties.
    for byte in [2, 5, 15, 27, 33, 60, 199, 207] {
        let dir = tempfile::tempdir().unwrap();
        let (config, places) = stored(dir.path(), true);
        flip(&config, places[30] + byte);
        let store = open(config.clone());
        assert_eq!(store.recovery_report().end_cause, EndCause::Unwritten, "{byte}");
        assert_eq!(served(&store), all_but(30), "{byte}");
    }
}

#[test]
fn a_unit_that_points_beyond_the_log_does_not_lengthen_it() {
    let cases = [1024, 8192, 1 << 47].map(|excess| [(excess, true), (excess, false)]);
    for case @ (excess, has_ends) in cases.concat() {
        let dir = tempfile::tempdir().unwrap();
        let (config, _) = stored(dir.path(), true);
        let store = open(config.clone());
        let place = append(&store, &config, &[Message::new("U", 0, "only")])[0].physical_offset;
        wait_dispatched(&store);
        let end = store.max_physical_offset();
        store.close().unwrap();
        drop(store);
        let path = dir.path().join("consumequeue/U/0/00000000000000000000");
        let mut units = std::fs::read(&path).unwrap();
        units[..8].copy_from_slice(&(place.0 + excess).to_be_bytes());
        std::fs::write(path, units).unwrap();
        if !has_ends {
            // Apache saves no queue ends, and creates the next file of the log in advance.
            std::fs::remove_file(dir.path().join("queueEnds")).unwrap();
            std::fs::write(dir.path().join("commitlog/00000000000000016384"), [0; 8192]).unwrap();
        }
        let store = open(config);
        assert_eq!(store.max_physical_offset(), end, "{case:?}");
        let units = store.units("U", QueueId(0), QueueOffset(0), 9).unwrap();
        assert_eq!(
            Vec::from_iter(units.iter().map(|unit| unit.physical_offset)),
            [place],
            "{case:?}"
        );
    }
}

#[test]
fn a_damaged_unit_commits_nothing_in_a_group() {
    for (excess, properly) in [(1024, true), (1024, false), (1 << 47, true), (1 << 47, false)] {
        let dir = tempfile::tempdir().unwrap();
        let (config, places) = stored(dir.path(), true);
        let config = StoreConfig { is_in_group: true, ..config };
        let store = open(config.clone());
        let (sender, written) = std::sync::mpsc::channel();
        store.group_log().unwrap().on_written(move |piece| _ = sender.send(piece));
        store.group_log().unwrap().lead(1).unwrap();
        store.submit(group(&store, &config, &[Message::new("T", 0, "uncommitted")]).0).unwrap();
        written.recv_timeout(Duration::from_secs(30)).unwrap();
        if properly {
            store.close().unwrap();
        }
        drop(store);
        let size = config.consume_queue_file_size as usize;
        let at = 39 * 20;
        let path = dir.path().join(format!("consumequeue/T/0/{:020}", at / size * size));
        let mut units = std::fs::read(&path).unwrap();
        units[at % size..][..8].copy_from_slice(&(places[39] + excess).to_be_bytes());
        std::fs::write(path, units).unwrap();
        let store = open(config);
        assert_eq!(store.max_offset("T", QueueId(0)), QueueOffset(40), "{excess} {properly}");
        assert_eq!(served(&store), Vec::from_iter(0..40));
    }
}

#[test]
fn queues_made_anew_pass_over_a_damaged_message() {
    let dir = tempfile::tempdir().unwrap();
    let (config, places) = stored(dir.path(), true);
    flip(&config, places[7] + 120);
    std::fs::remove_dir_all(dir.path().join("consumequeue")).unwrap();
    let store = open(config);
    assert_eq!(served(&store), all_but(7));
    let read = store.read("T", QueueId(0), QueueOffset(7), &ReadLimits::default(), &|_| true);
    assert_eq!(read.status, ReadStatus::Found);
}

/// The log is read in parts of 1 MiB. This covers records that cross the border of two parts, span
/// several parts, or precede a damaged record.
#[test]
fn long_records_and_damaged_ones_among_them() {
    const SIZES: [usize; 8] = [100, 700_000, 1_300_000, 5000, 400_000, 2_500_000, 60_000, 900_000];
    for (properly, hurt) in [(false, [2, 5]), (false, [6, 15]), (true, [0, 12])] {
        let dir = tempfile::tempdir().unwrap();
        let config = StoreConfig { commit_log_file_size: 8 << 20, ..small_config(dir.path()) };
        let store = open(config.clone());
        let places: Vec<i64> = (0..24)
            .map(|number: usize| {
                let fill = char::from(b'a' + number as u8).to_string();
                let body = format!("number {number} {}", fill.repeat(SIZES[number % SIZES.len()]));
                append(&store, &config, &[Message::new("T", 0, body)])[0].physical_offset.0
            })
            .collect();
        wait_dispatched(&store);
        if properly {
            store.close().unwrap();
            std::fs::remove_dir_all(dir.path().join("consumequeue")).unwrap();
        }
        drop(store);
        for number in hurt {
            flip(&config, places[number as usize] + 150);
        }
        let expected: Vec<i64> = (0..24).filter(|number| !hurt.contains(number)).collect();
        let store = open(config.clone());
        assert_eq!(store.recovery_report().end_cause, EndCause::Unwritten, "{hurt:?}");
        assert_eq!(store.recovery_report().set_aside, None);
        assert_eq!(served(&store), expected);
        assert_eq!(store.max_offset("T", QueueId(0)).0, 24);
    }
}

/// Lets one flush of the commit log write a page to a wrong position.
struct WritesAstray(AtomicBool);

impl Hook for WritesAstray {
    fn before(&self, _: &MemDisk, op: Op, path: &Path) -> Verdict {
        let is_log = op == Op::SyncData && path.starts_with("/var/store/commitlog");
        if is_log && self.0.swap(false, Ordering::SeqCst) { Verdict::Astray } else { Verdict::Go }
    }
}

#[test]
fn a_page_written_to_a_wrong_place_is_never_served_and_what_follows_is_kept() {
    for length in [100, 700, 5000, 9000] {
        let disk = MemDisk::new(false);
        let hook = Arc::new(WritesAstray(AtomicBool::new(false)));
        disk.set_hook(hook.clone());
        let config =
            StoreConfig { flush: FlushMode::Sync, ..small_config(Path::new("/var/store")) };
        let open = |disk: &MemDisk| {
            Store::open_on(Arc::new(disk.clone()), config.clone(), Arc::new(Deaf)).unwrap()
        };
        let store = open(&disk);
        let mut damaged_from = 0;
        for number in 0..12 {
            if number == 8 {
                // The earliest page that can be overwritten is the one before the page in which
                // this message begins.
                damaged_from = store.max_physical_offset().0 - 2 * 4096;
                hook.0.store(true, Ordering::SeqCst);
            }
            let body = format!("number {number} {}", "x".repeat(length));
            append(&store, &config, &[Message::new("T", 0, body)]);
        }
        wait_dispatched(&store);
        drop(store);
        disk.drop_cache();
        let store = open(&disk);
        let found = served(&store);
        for number in 0..8 {
            let end = (number + 1) * (length as i64 + 120);
            assert!(end > damaged_from || found.contains(&number), "{number}: {found:?}");
        }
        let is_kept = store.recovery_report().set_aside.as_ref().is_some_and(|aside| {
            let files = disk.files(aside);
            let kept: Vec<u8> = files.iter().flat_map(|file| disk.content(file).unwrap()).collect();
            kept.windows(9).any(|word| word == b"number 11")
        });
        assert!(is_kept || found.contains(&11), "{found:?}");
    }
}

/// Counts the reads of the commit log.
#[derive(Default)]
struct LogReads(AtomicUsize);

impl Hook for LogReads {
    fn before(&self, _: &MemDisk, op: Op, path: &Path) -> Verdict {
        if op == Op::ReadAt && path.starts_with("/var/store/commitlog") {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
        Verdict::Go
    }
}

#[test]
fn recovery_finds_data_after_the_end_without_reading_the_holes() {
    const MIB: u64 = 1 << 20;
    let disk = MemDisk::new(false);
    let root = Path::new("/var/store");
    let config = StoreConfig { commit_log_file_size: 128 * MIB, ..small_config(root) };
    let open = || Store::open_on(Arc::new(disk.clone()), config.clone(), Arc::new(Deaf)).unwrap();
    let store = open();
    append(&store, &config, &[Message::new("T", 0, "kept")]);
    let end = store.max_physical_offset().0.unsigned_abs();
    drop(store);
    let log = disk.open(&root.join("commitlog/00000000000000000000")).unwrap();
    log.write_at(&mut [IoSlice::new(b"x")], 3 * MIB).unwrap();

    let reads = Arc::new(LogReads::default());
    disk.set_hook(reads.clone());
    let aside = open().recovery_report().set_aside.clone().unwrap();
    let copy = disk.content(&aside.join(format!("{end:020}"))).unwrap();
    assert_eq!((copy.len() as u64, copy.last()), (3 * MIB + 1 - end, Some(&b'x')));
    // Recovery reads 1 MiB at a time.
    assert!(reads.0.load(Ordering::Relaxed) < 32, "{:?} reads", reads.0);
}

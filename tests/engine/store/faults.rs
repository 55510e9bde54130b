//! Simulates disk errors. Acknowledged messages must stay readable, and the store must not
//! acknowledge a message that it has not stored.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rmq_protocol::message::record::Record;
use rmq_protocol::names::{QueueId, QueueOffset};
use rmq_store::{
    AppendStatus, AppendedBy, CleaningRules, Disk, DiskSpace, FlushMode, Moment, ReadLimits,
    RefusedReason, Store, StoreConfig, StoreError,
};
use rmq_util::clock::TimestampMs;

use crate::store::disk::{EIO, ENOSPC, Hook, MemDisk, Op, Verdict, Works};
use crate::store::waiting::{append, wait_dispatched};
use crate::support::stores::{Deaf, Message, group, open, small_config};
use crate::support::waiting::until;

/// The operations that currently fail, for files whose path contains `word`.
#[derive(Default)]
struct Switches {
    word: &'static str,
    write: AtomicBool,
    reserve: AtomicBool,
    sync: AtomicBool,
    create: AtomicBool,
    hold: AtomicBool,
    /// Blocks the creation of files, and then fails it once.
    hang: AtomicBool,
    is_hanging: AtomicBool,
    full: AtomicBool,
    /// Number of bytes that a failing write still writes.
    torn: AtomicUsize,
    /// Number of writes that have failed.
    failed_writes: AtomicUsize,
}

fn is_on(switch: &AtomicBool) -> bool {
    switch.load(Ordering::SeqCst)
}

impl Hook for Switches {
    fn before(&self, _: &MemDisk, op: Op, path: &Path) -> Verdict {
        if !path.to_string_lossy().contains(self.word) {
            return Verdict::Go;
        }
        match op {
            Op::WriteAt if is_on(&self.write) => {
                self.failed_writes.fetch_add(1, Ordering::SeqCst);
                Verdict::Torn(self.torn.load(Ordering::SeqCst), ENOSPC)
            }
            Op::Reserve if is_on(&self.reserve) => Verdict::Fail(ENOSPC),
            Op::Create if is_on(&self.create) => Verdict::Fail(ENOSPC),
            Op::Create if is_on(&self.hang) => {
                self.is_hanging.store(true, Ordering::SeqCst);
                until("let go", || !is_on(&self.hang));
                Verdict::Fail(EIO)
            }
            Op::SyncData if is_on(&self.sync) => Verdict::Fail(EIO),
            Op::SyncData if is_on(&self.hold) => {
                until("let go", || !is_on(&self.hold));
                Verdict::Go
            }
            _ => Verdict::Go,
        }
    }

    fn space(&self) -> DiskSpace {
        if is_on(&self.full) {
            DiskSpace { used: 95 << 30, available: 5 << 30 }
        } else {
            DiskSpace { used: 5 << 30, available: 95 << 30 }
        }
    }
}

struct Setup {
    disk: MemDisk,
    config: StoreConfig,
    switches: Arc<Switches>,
    store: Arc<Store>,
}

fn setup(word: &'static str, flush: FlushMode) -> Setup {
    setup_with(word, flush, Duration::from_secs(20))
}

fn setup_with(word: &'static str, flush: FlushMode, timeout: Duration) -> Setup {
    let config = StoreConfig {
        flush,
        sync_flush_timeout: timeout,
        disk_check_interval: Duration::from_millis(10),
        ..small_config(Path::new("/var/store"))
    };
    let switches = Arc::new(Switches { word, ..Switches::default() });
    let disk = MemDisk::new(true);
    disk.set_hook(switches.clone());
    let store = Store::open_on(Arc::new(disk.clone()), config.clone(), Arc::new(Deaf)).unwrap();
    Setup { disk, config, switches, store }
}

impl Setup {
    fn append(&self, body: &str) -> (AppendStatus, QueueOffset) {
        let [result] = append(&self.store, &self.config, &[Message::new("T", 0, body)])[..] else {
            panic!("one result")
        };
        (result.status, result.queue_offset)
    }

    /// Reopens the store in its current state, on a disk without errors.
    fn reopen(self) -> Arc<Store> {
        let Self { disk, config, store, .. } = self;
        drop(store);
        disk.set_hook(Arc::new(Works));
        Store::open_on(Arc::new(disk), config, Arc::new(Deaf)).unwrap()
    }

    fn set(&self, switch: impl Fn(&Switches) -> &AtomicBool, on: bool) {
        switch(&self.switches).store(on, Ordering::SeqCst);
    }
}

#[test]
fn a_failed_write_takes_no_offset_and_leaves_no_trace() {
    for torn in [0, 10, 100, 10_000] {
        let setup = setup("commitlog", FlushMode::Async);
        assert_eq!(setup.append("one"), (AppendStatus::Stored, QueueOffset(0)));
        let end = setup.store.max_physical_offset();
        setup.switches.torn.store(torn, Ordering::SeqCst);
        setup.set(|s| &s.write, true);
        let lost = [Message::new("T", 0, "lost 1"), Message::new("T", 0, "lost 2")];
        for result in append(&setup.store, &setup.config, &lost) {
            assert_eq!(result.status, AppendStatus::DiskFull);
        }
        assert_eq!(setup.store.max_physical_offset(), end);
        setup.set(|s| &s.write, false);
        // Shorter than the lost message, whose remains must not be found after it.
        assert_eq!(setup.append("2"), (AppendStatus::Stored, QueueOffset(1)));
        let store = setup.reopen();
        assert_eq!(store.max_offset("T", QueueId(0)), QueueOffset(2));
        assert_eq!(store.recovery_report().records, 2, "torn after {torn} bytes");
    }
}

#[test]
fn no_room_for_records_is_an_answer_and_passes() {
    let setup = setup("commitlog", FlushMode::Async);
    setup.set(|s| &s.reserve, true);
    assert_eq!(setup.append("no").0, AppendStatus::DiskFull);
    setup.set(|s| &s.reserve, false);
    assert_eq!(setup.append("yes"), (AppendStatus::Stored, QueueOffset(0)));
}

#[test]
fn no_next_file_is_an_answer_and_passes() {
    let setup = setup("commitlog", FlushMode::Async);
    setup.set(|s| &s.create, true);
    let body = "x".repeat(60_000);
    let mut placed = Vec::new();
    for _ in 0..20 {
        placed.push(setup.append(&body));
    }
    let failed = placed.iter().filter(|(status, _)| *status == AppendStatus::DiskFull).count();
    assert!(failed > 10, "{placed:?}");
    setup.set(|s| &s.create, false);
    let expected = QueueOffset((placed.len() - failed) as i64);
    assert_eq!(setup.append(&body), (AppendStatus::Stored, expected));
}

#[test]
fn a_failed_flush_stops_the_store() {
    let setup = setup("commitlog", FlushMode::Sync);
    assert_eq!(setup.append("one").0, AppendStatus::Stored);
    setup.set(|s| &s.sync, true);
    assert_eq!(setup.append("two").0, AppendStatus::FlushFailed);
    setup.set(|s| &s.sync, false);
    let (group, _) = group(&setup.store, &setup.config, &[Message::new("T", 0, "three")]);
    assert_eq!(setup.store.submit(group).unwrap_err().reason, RefusedReason::Poisoned);
    let why = setup.store.why(RefusedReason::Poisoned);
    assert!(why.contains("Input/output error") && !why.contains("/var"), "clients read it: {why}");
    assert!(matches!(setup.store.close(), Err(StoreError::Poisoned { .. })));
    // The next start checks which messages are stored.
    let store = setup.reopen();
    assert!(!store.recovery_report().clean);
    assert!(store.max_offset("T", QueueId(0)) >= QueueOffset(1));
}

/// A power cut could remove an unflushed message, and another one would get its offset.
#[test]
fn under_sync_flush_nobody_sees_what_is_not_flushed() {
    let setup = setup("commitlog", FlushMode::Sync);
    assert_eq!(setup.append("flushed"), (AppendStatus::Stored, QueueOffset(0)));
    setup.set(|s| &s.sync, true);
    assert_eq!(setup.append("not flushed").0, AppendStatus::FlushFailed);
    let flushed_to = setup.store.flushed_to();
    assert!(flushed_to < setup.store.max_physical_offset());
    assert_eq!(setup.store.log_bytes(flushed_to, 1), None, "a slave gets it");
    // Closing the store first dispatches all messages that may be dispatched.
    assert!(matches!(setup.store.close(), Err(StoreError::Poisoned { .. })));
    assert_eq!(setup.store.max_offset("T", QueueId(0)), QueueOffset(1), "a consumer gets it");
}

#[test]
fn what_a_failed_flush_lost_is_written_again_before_messages_are_taken() {
    for flush in [FlushMode::Sync, FlushMode::Async] {
        let setup = setup("commitlog", flush);
        let body = "x".repeat(9000);
        setup.append(&body);
        setup.set(|s| &s.sync, true);
        setup.append(&body);
        until("refused", || setup.store.refusal() == Some(RefusedReason::Poisoned));
        let disk = setup.disk.clone();
        let config = setup.config.clone();
        let store = setup.reopen();
        let end = store.max_physical_offset();
        assert_eq!((store.flushed_to(), store.max_offset("T", QueueId(0)).0), (end, 2));
        // The kernel frees memory: from now on, reads return the content of the device.
        disk.drop_cache();
        let [after] = append(&store, &config, &[Message::new("T", 0, "after")])[..] else {
            panic!("one result")
        };
        assert_eq!((after.status, after.queue_offset.0), (AppendStatus::Stored, 2));
        wait_dispatched(&store);
        for offset in 0..3 {
            let read =
                store.read("T", QueueId(0), QueueOffset(offset), &ReadLimits::default(), &|_| true);
            let record = Record::decode(&read.records[0]).unwrap();
            record.check_body().unwrap();
            assert_eq!(record.queue_offset.0, offset);
        }
    }
}

#[test]
fn messages_keep_their_order_whether_helpers_append_them_or_do_not_come() {
    [FlushMode::Async, FlushMode::Sync].into_iter().for_each(send_with_helpers);
}

fn send_with_helpers(flush: FlushMode) {
    let setup = setup("commitlog", flush);
    setup.store.allow_helpers(|| {});
    let send = |queue: i32| {
        let mut waiting = Vec::new();
        for number in 0..600 {
            let (group, result) =
                group(&setup.store, &setup.config, &[Message::new("T", queue, "x")]);
            let by = setup.store.submit_for(group, AppendedBy::Helper).unwrap();
            if by == AppendedBy::Helper && number % 50 != 0 {
                setup.store.help_append();
            }
            waiting.push((number, result));
            if number % 2 == 0 {
                for (number, result) in waiting.drain(..) {
                    let stored = result.recv_timeout(Duration::from_secs(20)).unwrap()[0];
                    assert_eq!(
                        (stored.status, stored.queue_offset.0),
                        (AppendStatus::Stored, number)
                    );
                }
            }
        }
    };
    std::thread::scope(|scope| (0..3).for_each(|queue| drop(scope.spawn(move || send(queue)))));
    setup.store.close().unwrap();
    assert!((0..3).all(|queue| setup.store.max_offset("T", QueueId(queue)) == QueueOffset(600)));
}

#[test]
fn appends_go_on_while_a_helper_hangs_in_its_dispatch_and_its_failure_skips_nothing() {
    let setup = setup("consumequeue/New", FlushMode::Async);
    let blocks = Arc::new(AtomicUsize::new(0));
    let counter = blocks.clone();
    setup.store.allow_helpers(move || _ = counter.fetch_add(1, Ordering::SeqCst));
    // The threads of the store take a message themselves if they happen to be awake.
    let mut attempt = 0;
    let topic = loop {
        attempt += 1;
        let topic = format!("New{attempt}");
        setup.set(|s| &s.is_hanging, false);
        setup.set(|s| &s.hang, true);
        let (first, _result) = group(&setup.store, &setup.config, &[Message::new(&topic, 0, "0")]);
        setup.store.submit_for(first, AppendedBy::Helper).unwrap();
        let has_hung = std::thread::scope(|scope| {
            let helper = scope.spawn(|| setup.store.help_append());
            until("dispatch hangs", || is_on(&setup.switches.is_hanging));
            until("the helper ends or is reported", || {
                helper.is_finished() || blocks.load(Ordering::SeqCst) > 0
            });
            let has_hung = !helper.is_finished();
            if has_hung {
                let later = append(&setup.store, &setup.config, &[Message::new(&topic, 0, "1")]);
                assert_eq!(later[0].status, AppendStatus::Stored);
                assert_eq!(setup.append("other"), (AppendStatus::Stored, QueueOffset(0)));
            }
            setup.set(|s| &s.hang, false);
            has_hung
        });
        wait_dispatched(&setup.store);
        until("accepted", || setup.store.refusal().is_none());
        if has_hung {
            break topic;
        }
        blocks.store(0, Ordering::SeqCst);
    };
    let read =
        setup.store.read(&topic, QueueId(0), QueueOffset(0), &ReadLimits::default(), &|_| true);
    let bodies: Vec<_> =
        read.records.iter().map(|bytes| Record::decode(bytes).unwrap().body).collect();
    assert_eq!(bodies, [b"0", b"1"]);
    assert_eq!(setup.store.max_offset("T", QueueId(0)), QueueOffset(1));
}

#[test]
fn only_who_waits_for_the_flush_hears_late() {
    let setup = setup_with("commitlog", FlushMode::Sync, Duration::from_millis(20));
    setup.set(|s| &s.hold, true);
    let messages = [Message::new("T", 0, "waits"), Message::new("T", 0, "does not")];
    let (mut group, receiver) = group(&setup.store, &setup.config, &messages);
    group.entries[1].waits_for_flush = false;
    setup.store.submit(group).unwrap();
    let next = || receiver.recv_timeout(Duration::from_secs(20)).unwrap();
    let [first] = next()[..] else { panic!("one result") };
    assert_eq!((first.entry, first.status), (1, AppendStatus::Stored));
    let [late] = next()[..] else { panic!("one result") };
    assert_eq!((late.entry, late.status), (0, AppendStatus::FlushTimedOut));
    assert!(setup.store.flushed_to() < setup.store.max_physical_offset());
    setup.set(|s| &s.hold, false);
    until("flushed", || setup.store.flushed_to() == setup.store.max_physical_offset());
    assert_eq!(setup.append("after").1, QueueOffset(2));
    assert!(receiver.recv_timeout(Duration::from_millis(1)).is_err(), "told twice");
}

#[test]
fn a_full_disk_refuses_and_recovers() {
    let setup = setup("commitlog", FlushMode::Async);
    setup.set(|s| &s.full, true);
    until("refused", || setup.store.refusal() == Some(RefusedReason::DiskFull));
    setup.set(|s| &s.full, false);
    until("accepted", || setup.store.refusal().is_none());
    assert_eq!(setup.append("one").0, AppendStatus::Stored);
}

#[test]
fn a_nearly_full_disk_loses_its_oldest_files_before_their_time() {
    let setup = setup("commitlog", FlushMode::Async);
    while setup.store.max_physical_offset().0 < 4 * 131_072 {
        setup.append(&"x".repeat(60_000));
    }
    wait_dispatched(&setup.store);
    let moment = Moment { time: TimestampMs::now(), hour: 3 };
    let rules = CleaningRules { log_pause: Duration::ZERO, ..CleaningRules::default() };
    let forbidden = CleaningRules { forcible: false, ..rules.clone() };
    let clean_by =
        |cleaning| setup.store.reconfigure(&StoreConfig { cleaning, ..setup.config.clone() });
    clean_by(forbidden);
    setup.set(|s| &s.full, true);
    assert_eq!(setup.store.clean(moment).unwrap().log_files, 0);
    clean_by(rules);
    until("only the last file is left", || {
        setup.store.clean(moment).unwrap();
        setup.store.min_physical_offset().0 == 4 * 131_072
    });
}

#[test]
fn queues_that_cannot_be_written_catch_up_later() {
    let setup = setup("consumequeue", FlushMode::Async);
    setup.append("one");
    wait_dispatched(&setup.store);
    setup.set(|s| &s.write, true);
    // The newest units may stay in memory.
    setup.append("two");
    wait_dispatched(&setup.store);
    let many: Vec<_> = (0..300).map(|_| Message::new("T", 0, "more")).collect();
    append(&setup.store, &setup.config, &many);
    until("refused", || setup.store.refusal() == Some(RefusedReason::QueueError));
    let why = setup.store.why(RefusedReason::QueueError);
    assert!(why.contains("No space left") && !why.contains('/'), "clients read it: {why}");
    assert_eq!(setup.store.max_offset("T", QueueId(0)), QueueOffset(2));
    setup.set(|s| &s.write, false);
    until("accepted", || setup.store.refusal().is_none());
    wait_dispatched(&setup.store);
    assert_eq!(setup.store.max_offset("T", QueueId(0)), QueueOffset(302));
    assert_eq!(setup.append("last"), (AppendStatus::Stored, QueueOffset(302)));
}

#[test]
fn queues_that_cannot_be_flushed_are_flushed_later() {
    let setup = setup("consumequeue", FlushMode::Async);
    for number in 0..20 {
        let message = Message::new("T", number % 10, "body");
        append(&setup.store, &setup.config, &[message]);
        // The first unit of a queue creates its file. Only a unit of a later round stays in memory.
        wait_dispatched(&setup.store);
    }
    setup.set(|s| &s.write, true);
    let flush_queues_interval = Duration::from_millis(1);
    setup.store.reconfigure(&StoreConfig { flush_queues_interval, ..setup.config.clone() });
    until("a flush fails", || setup.switches.failed_writes.load(Ordering::SeqCst) > 0);
    setup.set(|s| &s.write, false);
    setup.store.close().unwrap();
    let report = setup.reopen().recovery_report().clone();
    assert!(report.clean);
    assert_eq!((report.queues_rebuilt, report.replayed_from), (0, None));
}

/// Sends a message to a topic just before its directory is removed.
struct SendsMeanwhile(Mutex<Option<(Arc<Store>, StoreConfig)>>);

impl Hook for SendsMeanwhile {
    fn before(&self, _: &MemDisk, op: Op, path: &Path) -> Verdict {
        if op == Op::RemoveDir
            && path.ends_with("consumequeue/T")
            && let Some((store, config)) = self.0.lock().take()
        {
            append(&store, &config, &[Message::new("T", 0, "meanwhile")]);
            // Enough time for the dispatch to create a file in the directory, unless it waits for
            // the deletion.
            store.wait_for_dispatch(Duration::from_millis(300));
        }
        Verdict::Go
    }
}

#[test]
fn sends_to_a_topic_that_is_being_deleted_stop_no_other_topic() {
    let config = StoreConfig { max_open_queue_files: 1, ..small_config(Path::new("/var/store")) };
    let disk = MemDisk::new(true);
    let open = || Store::open_on(Arc::new(disk.clone()), config.clone(), Arc::new(Deaf)).unwrap();
    let store = open();
    append(&store, &config, &[Message::new("T", 0, "before")]);
    wait_dispatched(&store);
    disk.set_hook(Arc::new(SendsMeanwhile(Mutex::new(Some((store.clone(), config.clone()))))));
    store.remove_topics(&["T"]).unwrap();
    for topic in ["U", "T", "U"] {
        append(&store, &config, &[Message::new(topic, 0, "after")]);
        wait_dispatched(&store);
        assert_eq!(store.refusal(), None);
    }
    let ends = |store: &Store| ["T", "U"].map(|topic| store.max_offset(topic, QueueId(0)).0);
    assert_eq!(ends(&store), [2, 2]);
    drop(store);
    assert_eq!(ends(&open()), [2, 2]);
}

#[test]
fn an_index_without_room_is_rebuilt_at_the_next_start() {
    let setup = setup("index", FlushMode::Async);
    setup.set(|s| &s.reserve, true);
    let message = Message::new("T", 0, "one").property("KEYS", "key");
    append(&setup.store, &setup.config, &[message]);
    wait_dispatched(&setup.store);
    assert!(setup.store.index_failed());
    assert_eq!(setup.store.max_offset("T", QueueId(0)), QueueOffset(1));
    setup.store.close().unwrap();
    // On a real disk, a write through the mapping would end the process with SIGBUS.
    let dir = setup.config.root_dir.join("index");
    let file = dir.join(&setup.disk.list(&dir).unwrap()[0].name);
    assert!(setup.disk.read(&file).unwrap().unwrap().iter().all(|byte| *byte == 0));
    let store = setup.reopen();
    let found = store.query_index("T", "key", 32, TimestampMs(0), TimestampMs(i64::MAX)).0;
    assert_eq!(found.records.len(), 1);
}

#[test]
fn an_index_without_room_catches_up_when_there_is_some() {
    let setup = setup("index", FlushMode::Async);
    let append_key = |key: &str| {
        let message = Message::new("T", 0, key).property("KEYS", key);
        append(&setup.store, &setup.config, &[message]);
        wait_dispatched(&setup.store);
    };
    let found = |key: &str| {
        let from = TimestampMs(0);
        let to = TimestampMs(i64::MAX);
        setup.store.query_index("T", key, 32, from, to).0.records.len()
    };
    append_key("before");
    setup.set(|s| &s.create, true);
    // An index file has 1999 entries.
    let messages: Vec<Message> =
        (0..2000).map(|n| Message::new("T", 0, "x").property("KEYS", &format!("k{n}"))).collect();
    append(&setup.store, &setup.config, &messages);
    wait_dispatched(&setup.store);
    assert!(setup.store.index_failed());
    assert_eq!((found("before"), found("k1997"), found("k1999")), (1, 1, 0));
    assert_eq!(setup.store.max_offset("T", QueueId(0)), QueueOffset(2001), "messages go on");
    append_key("while it is behind");
    setup.set(|s| &s.create, false);
    until("caught up", || !setup.store.index_failed());
    append_key("after");
    for key in ["before", "k1999", "while it is behind", "after"] {
        let expected = if key.contains(' ') { 0 } else { 1 };
        assert_eq!(found(key), expected, "{key}");
    }
    // Keys are separated by spaces.
    assert_eq!(found("while"), 1);
    setup.store.close().unwrap();
}

#[test]
fn files_that_java_would_refuse_are_named() {
    let refused = |spoil: &dyn Fn(&Path) -> PathBuf| {
        let dir = tempfile::tempdir().unwrap();
        let config = small_config(dir.path());
        let store = open(config.clone());
        for _ in 0..5 {
            append(&store, &config, &[Message::new("T", 0, "x".repeat(60_000))]);
        }
        wait_dispatched(&store);
        store.close().unwrap();
        // As in a store of Apache, nothing then tells damage from a wrong setting.
        std::fs::remove_file(dir.path().join("checkpoint")).unwrap();
        let culprit = spoil(dir.path());
        let error = Store::open(config, Arc::new(Deaf)).map(|_| ()).unwrap_err();
        assert!(error.to_string().contains(culprit.to_str().unwrap()), "{error}");
        error
    };
    let short = refused(&|root| {
        let path = root.join("commitlog/00000000000000131072");
        std::fs::File::options().write(true).open(&path).unwrap().set_len(1000).unwrap();
        path
    });
    assert!(matches!(short, StoreError::FileSize { expected: 131_072, found: 1000, .. }));
    let stray = refused(&|root| {
        let path = root.join("commitlog/notes.txt");
        std::fs::write(&path, "notes").unwrap();
        path
    });
    assert!(matches!(stray, StoreError::Stray { .. }));
    let gap = refused(&|root| {
        let path = root.join("commitlog/00000000000000131072");
        std::fs::remove_file(&path).unwrap();
        path
    });
    assert!(matches!(gap, StoreError::Gap { .. }));
    let queue = refused(&|root| {
        let path = root.join("consumequeue/T/0/00000000000000000000");
        std::fs::write(&path, [0; 100]).unwrap();
        path
    });
    assert!(matches!(queue, StoreError::FileSize { expected: 6000, found: 100, .. }));
}

#[test]
fn a_shorter_flush_interval_counts_at_once() {
    let dir = tempfile::tempdir().unwrap();
    let hour = Duration::from_secs(3600);
    let config = StoreConfig {
        flush: FlushMode::Async,
        flush_interval: hour,
        flush_queues_interval: hour,
        ..small_config(dir.path())
    };
    let store = open(config.clone());
    append(&store, &config, &[Message::new("T", 0, "x")]);
    store.reconfigure(&StoreConfig { flush_interval: Duration::from_millis(1), ..config });
    until("the flush", || store.flushed_to() == store.max_physical_offset());
}

//! Runs a workload many times. In each run, a different disk operation fails. The store must not
//! panic, lose acknowledged messages, or show rejected messages. If it is safe, the store must
//! accept messages again without a restart.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use rmq_store::{FlushMode, RefusedReason, Store, StoreConfig};
use rmq_util::clock::TimestampMs;

use crate::store::disk::{Crash, EIO, ENOSPC, Hook, MemDisk, Op, Verdict, Works};
use crate::store::ledger::{Expected, Ledger, Promise};
use crate::store::waiting::wait_dispatched;
use crate::support::runs::Run;
use crate::support::stores::{Deaf, Message, small_config};
use crate::support::waiting::Wait;

/// Lets the operation with the number `at` fail.
struct Fails {
    at: usize,
    errno: i32,
    counted: AtomicUsize,
    hit: Mutex<Option<(Op, PathBuf)>>,
}

impl Fails {
    fn new(at: usize, errno: i32) -> Self {
        Self { at, errno, counted: AtomicUsize::new(0), hit: Mutex::new(None) }
    }
}

impl Hook for Fails {
    fn before(&self, _: &MemDisk, op: Op, path: &Path) -> Verdict {
        if matches!(op, Op::MidWrite | Op::Space) {
            return Verdict::Go;
        }
        if self.counted.fetch_add(1, Ordering::SeqCst) != self.at {
            return Verdict::Go;
        }
        *self.hit.lock() = Some((op, path.to_owned()));
        let mut random = StdRng::seed_from_u64(self.at as u64);
        Verdict::Torn(random.random_range(0..2000), self.errno)
    }
}

fn config(flush: FlushMode) -> StoreConfig {
    StoreConfig {
        flush,
        commit_log_file_size: 4096,
        consume_queue_file_size: 100,
        max_hash_slot_num: 20,
        max_index_num: 20,
        flush_interval: Duration::from_millis(1),
        flush_queues_interval: Duration::from_millis(2),
        disk_check_interval: Duration::from_millis(1),
        max_open_queue_files: 2,
        ..small_config(Path::new("/var/store"))
    }
}

fn some(ledger: &Ledger, random: &mut StdRng) -> Vec<Message> {
    let one = |random: &mut StdRng| {
        let (topic, queues) = [("A", 2), ("D", 1)][random.random_range(0..2)];
        ledger.message(topic, random.random_range(0..queues), random.random_range(0..400))
    };
    (0..random.random_range(1..4)).map(|_| one(random)).collect()
}

/// Sends messages. Returns `Ok` if the store accepts messages in the end, otherwise the reason for
/// the rejection.
fn work(store: &Store, config: &StoreConfig, ledger: &Arc<Ledger>) -> Result<(), RefusedReason> {
    let mut random = StdRng::seed_from_u64(1);
    for step in 0..14 {
        let messages = some(ledger, &mut random);
        // The ledger records rejections.
        let _ = ledger.submit(store, config, &messages);
        ledger.wait();
        if step == 7 {
            store.wait_for_dispatch(Duration::from_millis(100));
            ledger.delete(store);
        }
    }
    let mut wait = Wait::begin();
    loop {
        let before = ledger.acknowledged();
        let refused = ledger.submit(store, config, &some(ledger, &mut random)).err();
        ledger.wait();
        match refused {
            Some(RefusedReason::Poisoned) => return Err(RefusedReason::Poisoned),
            _ if ledger.acknowledged() > before => return Ok(()),
            _ => wait.pause(format!("still no message stored: {refused:?}")),
        }
    }
}

/// Runs the workload with one failing operation. Returns `false` if the workload has fewer
/// operations.
fn fail_at(at: usize, errno: i32, flush: FlushMode) -> bool {
    let config = config(flush);
    let ledger = Arc::new(Ledger::default());
    let disk = MemDisk::new(at.is_multiple_of(2));
    let hook = Arc::new(Fails::new(at, errno));
    disk.set_hook(hook.clone());
    let open = || Store::open_on(Arc::new(disk.clone()), config.clone(), Arc::new(Deaf));
    let store = match open() {
        Ok(store) => store,
        Err(error) => {
            let (op, path) = hook.hit.lock().clone().unwrap();
            let named = error.to_string();
            assert!(named.contains("/var"), "{op:?} of {}: {named}", path.display());
            open().unwrap()
        }
    };
    let outcome = work(&store, &config, &ledger);
    let hit = hook.hit.lock().clone();
    let outcome = match outcome {
        // The operation may have failed in the background after the last response.
        Ok(()) if poisons(&hit) => until_refused(&store, &config, &ledger),
        outcome => outcome,
    };
    let what = format!("{hit:?}, error {errno}, {flush:?}, {outcome:?}");
    assert_eq!(outcome.is_err(), poisons(&hit), "{what}");
    if let Some((Op::SyncData, path)) = &hit
        && poisons(&hit)
    {
        assert!(store.close().unwrap_err().to_string().contains(path.to_str().unwrap()));
    }
    let mut random = StdRng::seed_from_u64(at as u64);
    let promise = ledger.promise();
    let cut = disk.image(Crash::PowerCut, &mut random);
    let _ = store.close();
    drop(store);
    disk.set_hook(Arc::new(Works));
    for (disk, all) in [(disk, true), (MemDisk::from_image(&cut), flush == FlushMode::Sync)] {
        let checked = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            starts_well(&disk, &config, &ledger, (&promise, all));
        }));
        if let Err(panic) = checked {
            eprintln!("operation {at}: {what}");
            std::panic::resume_unwind(panic);
        }
    }
    hit.is_some()
}

/// Asserts that a store that is opened on `disk` has all acknowledged messages, and that everything
/// it serves from now on survives a power cut, whatever a failed flush lost before.
fn starts_well(
    disk: &MemDisk,
    config: &StoreConfig,
    ledger: &Arc<Ledger>,
    (promise, all): (&Promise, bool),
) {
    let open = |disk: &MemDisk| {
        Store::open_on(Arc::new(disk.clone()), config.clone(), Arc::new(Deaf)).unwrap()
    };
    let mut random = StdRng::seed_from_u64(3);
    let store = open(disk);
    let expected = Expected { all, durable_to: TimestampMs(0), end: store.max_physical_offset() };
    ledger.check(&store, promise, &expected);
    let cut_when_open = disk.image(Crash::PowerCut, &mut random);
    ledger.submit(&store, config, &some(ledger, &mut random)).unwrap();
    ledger.wait();
    wait_dispatched(&store);
    store.close().unwrap();
    let cut_when_closed = disk.image(Crash::PowerCut, &mut random);
    for cut in [cut_when_open, cut_when_closed] {
        ledger.check(&open(&MemDisk::from_image(&cut)), promise, &expected);
    }
}

/// Whether the store must not acknowledge messages any more, because the kernel may have dropped
/// data that it could not write. This applies to flushes of directories too.
fn poisons(hit: &Option<(Op, PathBuf)>) -> bool {
    match hit {
        // Lost checksums are computed again.
        Some((Op::SyncData, path)) => !path.starts_with("/var/store/checksums"),
        Some((Op::SyncDir, path)) => {
            path.starts_with("/var/store/consumequeue") || path.starts_with("/var/store/index")
        }
        _ => false,
    }
}

/// Sends until the store rejects messages because of a failed flush.
fn until_refused(
    store: &Store,
    config: &StoreConfig,
    ledger: &Arc<Ledger>,
) -> Result<(), RefusedReason> {
    let mut random = StdRng::seed_from_u64(2);
    let end = Instant::now() + Duration::from_secs(20);
    while Instant::now() < end {
        let refused = ledger.submit(store, config, &some(ledger, &mut random)).err();
        ledger.wait();
        if refused == Some(RefusedReason::Poisoned) {
            return Err(RefusedReason::Poisoned);
        }
    }
    Ok(())
}

/// The numbers of the operations that fail, one in each run: every 41st, or all with
/// `RMQ_FAIL_EVERY=1`.
fn places() -> impl Iterator<Item = usize> {
    let run = Run::from_variables("RMQ_FAIL_EVERY", "RMQ_FAIL_SEED", Run { length: 41, seed: 0 });
    let first = (run.seed % run.length) as usize;
    (first..).step_by(run.length as usize)
}

fn fail_everywhere(errno: i32, flush: FlushMode) {
    let end = places().find(|&at| !fail_at(at, errno, flush)).unwrap();
    assert!(end > 50, "only {end} operations");
}

#[test]
fn a_failing_device_costs_nothing_acknowledged() {
    fail_everywhere(EIO, FlushMode::Sync);
    fail_everywhere(EIO, FlushMode::Async);
}

#[test]
fn a_full_disk_costs_nothing_acknowledged() {
    fail_everywhere(ENOSPC, FlushMode::Sync);
    fail_everywhere(ENOSPC, FlushMode::Async);
}

#[test]
fn a_start_on_a_failing_disk_names_what_failed_and_spoils_nothing() {
    for flush in [FlushMode::Sync, FlushMode::Async] {
        let config = config(flush);
        let ledger = Arc::new(Ledger::default());
        let disk = MemDisk::new(true);
        let store = Store::open_on(Arc::new(disk.clone()), config.clone(), Arc::new(Deaf)).unwrap();
        work(&store, &config, &ledger).unwrap();
        let promise = ledger.promise();
        let mut random = StdRng::seed_from_u64(1);
        let left = [Crash::Kill, Crash::PowerCut].map(|crash| disk.image(crash, &mut random));
        drop(store);
        for (image, all) in left.into_iter().zip([true, flush == FlushMode::Sync]) {
            for at in places() {
                let disk = MemDisk::from_image(&image);
                let hook = Arc::new(Fails::new(at, EIO));
                disk.set_hook(hook.clone());
                let open =
                    || Store::open_on(Arc::new(disk.clone()), config.clone(), Arc::new(Deaf));
                let refused = open().map(drop).err();
                let Some((op, path)) = hook.hit.lock().clone() else { break };
                if let Some(error) = refused {
                    let error = error.to_string();
                    assert!(error.contains("/var/store"), "{op:?} {}: {error}", path.display());
                }
                let store = open().unwrap();
                let end = store.max_physical_offset();
                let expected = Expected { all, durable_to: TimestampMs(0), end };
                ledger.check(&store, &promise, &expected);
            }
        }
    }
}

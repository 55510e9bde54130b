//! Simulates crashes at any disk operation. A random workload runs on a simulated disk. During
//! writes, flushes and changes of file names, the test takes images: the data that a killed process
//! or a power cut would leave on the disk. A store that is opened on an image must have all
//! messages that were acknowledged before the image was taken. Only a power cut with asynchronous
//! flush may lose messages that were not flushed yet. The test takes more images while these stores
//! recover. Some workloads end on a disk whose flushes fail.
//!
//! `RMQ_CRASH_IMAGES=20000 cargo test --release --test engine crash -- --nocapture` checks 20,000
//! images instead of 30. A failure prints the seed of its workload and keeps the image.
//! `RMQ_CRASH_SEED=<seed>` starts with that workload; it repeats the random choices, but not the
//! timing.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use rmq_store::{FlushMode, Store, StoreConfig};
use rmq_util::clock::TimestampMs;

use crate::store::checkpoints::{self, Checkpoint};
use crate::store::disk::{Crash, EIO, Hook, Image, MemDisk, Op, Verdict};
use crate::store::ledger::{DELETED, Expected, Ledger, Promise};
use crate::store::waiting::wait_dispatched;
use crate::support::runs::Run;
use crate::support::stores::{Deaf, Message, small_config};

const ROOT: &str = "/var/store";
/// Maximum number of images of one workload.
const EACH: usize = 20;
/// Number of consecutive workloads on one disk, with a crash between them.
const LIVES: usize = 3;

/// The image of a crash, and what the store had acknowledged by then.
struct Picture {
    crash: Crash,
    at: (Op, PathBuf),
    promise: Promise,
    image: Image,
}

/// Takes images at random operations.
struct Camera {
    ledger: Arc<Ledger>,
    random: Mutex<StdRng>,
    chance: f64,
    left: AtomicUsize,
    pictures: Mutex<Vec<Picture>>,
    /// Whether flushes fail from now on.
    is_device_broken: AtomicBool,
}

impl Camera {
    fn new(ledger: &Arc<Ledger>, random: &mut StdRng, chance: f64, most: usize) -> Arc<Self> {
        Arc::new(Self {
            ledger: ledger.clone(),
            random: Mutex::new(StdRng::seed_from_u64(random.random())),
            chance,
            left: AtomicUsize::new(most),
            pictures: Mutex::default(),
            is_device_broken: AtomicBool::new(false),
        })
    }

    fn verdict(&self, op: Op) -> Verdict {
        if op == Op::SyncData && self.is_device_broken.load(Ordering::SeqCst) {
            Verdict::Fail(EIO)
        } else {
            Verdict::Go
        }
    }
}

impl Hook for Camera {
    fn before(&self, disk: &MemDisk, op: Op, path: &Path) -> Verdict {
        if !op.changes() || self.left.load(Ordering::SeqCst) == 0 {
            return self.verdict(op);
        }
        let mut random = self.random.lock();
        if random.random_bool(self.chance) {
            let crash = if random.random_bool(0.3) { Crash::Kill } else { Crash::PowerCut };
            let promise = self.ledger.promise();
            let image = disk.image(crash, &mut random);
            self.pictures.lock().push(Picture { crash, at: (op, path.to_owned()), promise, image });
            self.left.fetch_sub(1, Ordering::SeqCst);
        }
        self.verdict(op)
    }
}

/// Builds a configuration with small files, so that all kinds of files fill up, and with frequent
/// checkpoints.
fn config(random: &mut StdRng) -> StoreConfig {
    let flush = if random.random() { FlushMode::Sync } else { FlushMode::Async };
    let pick = |random: &mut StdRng, few: &[u64]| few[random.random_range(0..few.len())];
    StoreConfig {
        flush,
        commit_log_file_size: pick(random, &[4096, 8192, 20_000]),
        consume_queue_file_size: pick(random, &[100, 200, 6000]),
        max_hash_slot_num: 20,
        max_index_num: pick(random, &[8, 40, 300]) as u32,
        flush_interval: Duration::from_millis(pick(random, &[1, 20])),
        flush_queues_interval: Duration::from_millis(pick(random, &[1, 5, 50])),
        checkpoint_interval: pick(random, &[1, 3000, 1 << 20]) as i64,
        disk_check_interval: Duration::from_millis(1),
        max_waiting_dispatch: pick(random, &[4, 1000]) as usize,
        max_open_queue_files: 4,
        ..small_config(Path::new(ROOT))
    }
}

fn open(disk: &MemDisk, config: &StoreConfig) -> Arc<Store> {
    Store::open_on(Arc::new(disk.clone()), config.clone(), Arc::new(Deaf)).unwrap()
}

/// Builds a few messages of different kinds, single or as a batch.
fn messages(ledger: &Ledger, random: &mut StdRng, largest: usize) -> Vec<Message> {
    let joined = random.random_bool(0.2);
    (0..random.random_range(1..6))
        .map(|at| {
            let (topic, queues) = [("A", 3), ("B", 1), (DELETED, 2)][random.random_range(0..3)];
            let filling = random.random_range(0..largest);
            let message = ledger.message(topic, random.random_range(0..queues), filling);
            let kind_flag = match random.random_range(0..10) {
                // Prepared and rolled back transaction messages have no entry in a queue.
                0 if topic != DELETED => 4,
                1 if topic != DELETED => 12,
                2 => 8,
                _ => 0,
            };
            Message { kind_flag, joined: joined && at > 0, ..message }
        })
        .collect()
}

/// Sends, waits, deletes, stops and starts. In the end, flushes may fail.
fn work(disk: &MemDisk, camera: &Camera, config: &StoreConfig, random: &mut StdRng) {
    let ledger = &camera.ledger;
    let open = || {
        let disk = Arc::new(disk.clone());
        Store::open_on(disk, config.clone(), ledger.clone()).unwrap()
    };
    let mut store = open();
    for _ in 0..random.random_range(20..60) {
        match random.random_range(0..24) {
            0 => {
                ledger.wait();
                store.close().unwrap();
                drop(store);
                store = open();
            }
            1 => {
                ledger.wait();
                drop(store);
                store = open();
            }
            2 => {
                ledger.wait();
                wait_dispatched(&store);
                ledger.delete(&store);
            }
            3..8 => ledger.wait(),
            _ => {
                let messages = messages(ledger, random, 600);
                ledger.submit(&store, config, &messages).unwrap();
            }
        }
        ledger.note_flushed(&store);
    }
    ledger.wait();
    match random.random_range(0..6) {
        0..3 => {
            wait_dispatched(&store);
            store.close().unwrap();
        }
        3 | 4 => {
            camera.is_device_broken.store(true, Ordering::SeqCst);
            for _ in 0..random.random_range(1..10) {
                // Rejected after the first failed flush.
                let _ = ledger.submit(&store, config, &messages(ledger, random, 2000));
                ledger.wait();
            }
        }
        _ => {}
    }
}

/// The state of the checks for one workload.
struct Trial {
    config: StoreConfig,
    ledger: Arc<Ledger>,
    random: StdRng,
    /// The image that is being checked, with the operation at which it was taken.
    current: Option<(String, Image)>,
}

impl Trial {
    /// Opens a store on the image of a crash, and checks that it has everything that was
    /// acknowledged and works. `moved` is that of [`checkpoints::prepare`].
    fn check(&mut self, picture: Picture, mut moved: [i64; 2], depth: u32) -> Expected {
        let Picture { crash, at, promise, image } = picture;
        let checkpoint = Checkpoint::random(&mut self.random);
        let what = format!("{crash:?} before {at:?}, checkpoint {checkpoint:?}");
        self.current = Some((what, image.clone()));
        let flush = self.config.flush;
        let all = flush == FlushMode::Sync || crash == Crash::Kill;
        let disk = MemDisk::from_image(&image);
        let durable_to = checkpoints::prepare(&disk, Path::new(ROOT), checkpoint, &mut moved);
        let again = Camera::new(&self.ledger, &mut self.random, 0.05, usize::from(depth < 2));
        disk.set_hook(again.clone());
        let store = open(&disk, &self.config);
        disk.set_hook(Arc::new(crate::store::disk::Works));
        let expected = Expected { all, durable_to, end: store.max_physical_offset() };
        self.ledger.check(&store, &promise, &expected);
        if self.random.random_bool(0.2) {
            // Everything that a store serves after its start is on disk, whatever was flushed
            // before.
            let cut = MemDisk::from_image(&disk.image(Crash::PowerCut, &mut self.random));
            self.ledger.check(&open(&cut, &self.config), &promise, &expected);
        }
        if self.random.random_bool(0.2) {
            self.go_on(&disk, store, &promise, &expected);
        }
        for picture in again.pictures.lock().drain(..) {
            // With `ASYNC_FLUSH`, data that a killed process left in the page cache need not
            // survive a later power cut. In all other cases, the first crash determines what may be
            // missing.
            let crash = if all && flush == FlushMode::Async { picture.crash } else { crash };
            self.check(Picture { crash, promise, ..picture }, moved, depth + 1);
        }
        expected
    }

    /// Appends more messages, stops the store properly, and checks it again.
    fn go_on(&mut self, disk: &MemDisk, store: Arc<Store>, promise: &Promise, expected: &Expected) {
        let mut more = messages(&self.ledger, &mut self.random, 600);
        more.retain(|message| message.topic != DELETED);
        self.ledger.submit(&store, &self.config, &more).unwrap();
        self.ledger.wait();
        wait_dispatched(&store);
        store.close().unwrap();
        drop(store);
        let store = open(disk, &self.config);
        assert!(store.recovery_report().clean);
        self.ledger.check(&store, promise, expected);
    }
}

/// Runs a workload and checks its images, then runs the next workload on one of them, and so on.
/// Returns the number of images.
fn crash_at_random(seed: u64) -> usize {
    let mut random = StdRng::seed_from_u64(seed);
    let config = config(&mut random);
    let chance = [0.02, 0.1, 0.5][random.random_range(0..3)];
    let mut disk = MemDisk::new(random.random());
    let ledger = Arc::default();
    let mut trial = Trial { config, ledger, random, current: None };
    let mut taken = 0;
    let checked = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
        for _ in 0..LIVES {
            let camera = Camera::new(&trial.ledger, &mut trial.random, chance, EACH);
            disk.set_hook(camera.clone());
            work(&disk, &camera, &trial.config, &mut trial.random);
            let pictures = std::mem::take(&mut *camera.pictures.lock());
            taken += pictures.len();
            let mut next = None;
            for picture in pictures {
                let copy =
                    Picture { at: picture.at.clone(), image: picture.image.clone(), ..picture };
                let expected = trial.check(picture, [0; 2], 0);
                next =
                    trial.ledger.after_crash(&copy.promise, &expected).map(|l| (copy, l)).or(next);
            }
            let Some((picture, ledger)) = next else { break };
            disk = MemDisk::from_image(&picture.image);
            trial.ledger = Arc::new(ledger);
        }
    }));
    if let (Err(panic), Some((what, image))) = (checked, trial.current) {
        let kept = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("crash-{seed}"));
        let _ = std::fs::remove_dir_all(&kept);
        image.keep(&kept).unwrap();
        eprintln!("RMQ_CRASH_SEED={seed}: {what}, {:?}, see {}", trial.config, kept.display());
        std::panic::resume_unwind(panic);
    }
    taken
}

#[test]
fn crash_images_keep_what_was_promised() {
    let short = Run { length: 30, seed: 0 };
    let run = Run::from_variables("RMQ_CRASH_IMAGES", "RMQ_CRASH_SEED", short);
    let mut checked = 0;
    let mut seed = run.seed;
    while checked < run.length as usize {
        checked += crash_at_random(seed);
        seed += 1;
    }
    println!("{checked} images of the workloads RMQ_CRASH_SEED={} to {}", run.seed, seed - 1);
}

/// Opens a store that flushes its log only when it is closed, and fills at least six log files.
fn with_unflushed_files(disk: &MemDisk, ledger: &Arc<Ledger>) -> (Arc<Store>, StoreConfig) {
    let config = StoreConfig {
        flush: FlushMode::Async,
        flush_interval: Duration::from_secs(3600),
        commit_log_file_size: 16_384,
        ..small_config(Path::new(ROOT))
    };
    let store = open(disk, &config);
    let messages: Vec<_> = (0..50).map(|_| ledger.message("A", 0, 2000)).collect();
    ledger.submit(&store, &config, &messages).unwrap();
    ledger.wait();
    (store, config)
}

#[test]
fn a_start_saves_what_a_failed_flush_has_left_in_an_older_file() {
    for checkpoint in Checkpoint::ALL {
        let mut random = StdRng::seed_from_u64(0);
        let disk = MemDisk::new(true);
        let ledger = Arc::default();
        let (store, config) = with_unflushed_files(&disk, &ledger);
        let device = Camera::new(&ledger, &mut random, 0.0, 0);
        device.is_device_broken.store(true, Ordering::SeqCst);
        disk.set_hook(device);
        store.close().unwrap_err();

        let disk = MemDisk::from_image(&disk.image(Crash::Kill, &mut random));
        checkpoints::prepare(&disk, Path::new(ROOT), checkpoint, &mut [0; 2]);
        let store = open(&disk, &config);
        disk.drop_cache();
        let end = store.max_physical_offset();
        let expected = Expected { all: true, durable_to: TimestampMs(0), end };
        println!("checkpoint {checkpoint:?}");
        ledger.check(&store, &ledger.promise(), &expected);
    }
}

#[test]
fn recovery_begins_at_the_offset_of_a_checkpoint_unless_it_is_damaged() {
    let disk = MemDisk::new(true);
    let ledger = Arc::default();
    let (store, config) = with_unflushed_files(&disk, &ledger);
    store.close().unwrap();
    disk.put(&Path::new(ROOT).join("abort"), b"");
    let image = disk.image(Crash::Kill, &mut StdRng::seed_from_u64(0));
    let records_read = |checkpoint| {
        let disk = MemDisk::from_image(&image);
        checkpoints::prepare(&disk, Path::new(ROOT), checkpoint, &mut [0; 2]);
        open(&disk, &config).recovery_report().records
    };
    assert_eq!(records_read(Checkpoint::Intact), 0);
    assert_eq!(records_read(Checkpoint::Unsealed), 0);
    assert_eq!(records_read(Checkpoint::Damaged), 50);
}

/// Cuts the power in several ways before each flush of an index file.
#[derive(Default)]
struct CutsAtIndexFlush(Mutex<Vec<Image>>);

impl Hook for CutsAtIndexFlush {
    fn before(&self, disk: &MemDisk, op: Op, path: &Path) -> Verdict {
        if op == Op::SyncData && path.starts_with(Path::new(ROOT).join("index")) {
            let mut images = self.0.lock();
            let mut random = StdRng::seed_from_u64(images.len() as u64);
            images.extend((0..24).map(|_| disk.image(Crash::PowerCut, &mut random)));
        }
        Verdict::Go
    }
}

/// The time in the checkpoint covers the keys of the new files, but was saved for the lost ones.
#[test]
fn a_power_cut_during_a_rebuild_of_the_index_costs_no_key() {
    let config = StoreConfig {
        commit_log_file_size: 65_536,
        // A file has two pages, of which a power cut may keep only the one with the header.
        max_hash_slot_num: 1000,
        max_index_num: 50,
        ..small_config(Path::new(ROOT))
    };
    let disk = MemDisk::new(false);
    let ledger = Arc::<Ledger>::default();
    let store = open(&disk, &config);
    let messages: Vec<_> = (0..60).map(|_| ledger.message("A", 0, 10)).collect();
    ledger.submit(&store, &config, &messages).unwrap();
    ledger.wait();
    store.close().unwrap();
    let end = store.max_physical_offset();
    drop(store);

    disk.lose(&Path::new(ROOT).join("index"));
    let cuts = Arc::new(CutsAtIndexFlush::default());
    disk.set_hook(cuts.clone());
    open(&disk, &config).close().unwrap();

    let images = std::mem::take(&mut *cuts.0.lock());
    assert!(!images.is_empty());
    let expected = Expected { all: true, durable_to: TimestampMs(0), end };
    for image in images {
        let store = open(&MemDisk::from_image(&image), &config);
        ledger.check(&store, &ledger.promise(), &expected);
    }
}

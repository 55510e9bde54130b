//! A broker on a machine whose clock, disk and power the test controls. Store and tables are on the
//! simulated disk. The journal of a group is in real files, and meets its faults in `consensus/`.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use rand::{SeedableRng, rngs::StdRng};
use rmq_broker::config::start_error::StartError;
use rmq_store::{DiskSpace, Moment};
use rmq_util::clock::TimestampMs;
use tempfile::TempDir;

use super::steps::Stop;
use crate::broker::support::{TestBroker, TestClient};
use crate::store::disk::faults::Failing;
use crate::store::disk::{Crash, Hook, Image, MemDisk, Op, Verdict};
use crate::support::damage::{Files, RECORD_MAGIC};

/// With this setting, a machine cleans as by default.
pub const SPARES_UNREAD: &str = "cleanFileForciblyEnable=onlyRead\n";
/// Only the test cleans, a full disk deletes unread messages, and nobody is asked about open transactions.
const SETTINGS: &str = "cleanFileForciblyEnable=true\nmappedFileSizeCommitLog=8192\n\
    messageDelayLevel=1m\ncleanResourceInterval=3600000\ndeleteCommitLogFilesInterval=0\n\
    deleteConsumeQueueFilesInterval=0\ntransactionCheckInterval=3600000\nmessageIndexEnable=false\n\
    destroyMapedFileIntervalForcibly=0\n";

/// The time of all machines. Unless it is real, it only moves when the test says so.
pub struct Clock {
    now: AtomicI64,
    /// Milliseconds that have passed since `began`. Unlike `now`, they never go back.
    passed: AtomicI64,
    began: Instant,
    is_real: bool,
}

impl Clock {
    pub fn new() -> Arc<Self> {
        Self::begin(false)
    }

    pub fn real() -> Arc<Self> {
        Self::begin(true)
    }

    fn begin(is_real: bool) -> Arc<Self> {
        Arc::new(Self {
            now: TimestampMs::now().0.into(),
            passed: 0.into(),
            began: Instant::now(),
            is_real,
        })
    }

    pub fn now(&self) -> TimestampMs {
        if self.is_real { TimestampMs::now() } else { TimestampMs(self.now.load(Ordering::SeqCst)) }
    }

    pub fn passed(&self) -> i64 {
        self.passed.load(Ordering::SeqCst)
    }

    /// Lets time pass, or sets the wall clock back.
    pub fn shift(&self, ms: i64) {
        self.passed.fetch_add(ms.max(0), Ordering::SeqCst);
        self.now.fetch_add(ms, Ordering::SeqCst);
    }
}

pub struct Conditions {
    pub failing: Failing,
    clock: Arc<Clock>,
    is_full: AtomicBool,
    /// Whether nothing in `config/` can be changed.
    pub is_config_read_only: AtomicBool,
    /// How much of a full disk is used.
    pub full_percent: AtomicU64,
    /// How often a file of a consume queue of the topic `T` was read.
    pub queue_reads: AtomicU64,
}

impl Hook for Conditions {
    fn before(&self, disk: &MemDisk, op: Op, path: &Path) -> Verdict {
        let is_config = path.iter().any(|name| name == "config");
        if is_config && op.changes() && self.is_config_read_only.load(Ordering::SeqCst) {
            return Verdict::Fail(nix::libc::EROFS);
        }
        if op == Op::ReadAt && path.iter().any(|name| name == "T") {
            self.queue_reads.fetch_add(1, Ordering::SeqCst);
        }
        self.failing.before(disk, op, path)
    }

    fn space(&self) -> DiskSpace {
        let used: u64 = if self.is_full.load(Ordering::SeqCst) {
            self.full_percent.load(Ordering::SeqCst)
        } else {
            5
        };
        DiskSpace { used: used << 30, available: (100 - used) << 30 }
    }

    fn now(&self) -> TimestampMs {
        self.clock.now()
    }

    fn instant(&self) -> Instant {
        let passed = Duration::from_millis(self.clock.passed().unsigned_abs());
        if self.clock.is_real { Instant::now() } else { self.clock.began + passed }
    }
}

/// A copy of the real and the simulated files of a machine.
pub struct Backup {
    pub files: Files,
    pub image: Image,
}

pub struct Machine {
    pub running: TestBroker,
    pub peer: TestClient,
    /// Settings of the next start, besides [`SETTINGS`].
    pub role: String,
    pub conditions: Arc<Conditions>,
    pub disk: MemDisk,
    pub root: TempDir,
    port: u16,
}

async fn start(
    disk: &MemDisk,
    root: &Path,
    port: u16,
    role: &str,
) -> Result<TestBroker, StartError> {
    let settings = format!("{SETTINGS}{role}");
    TestBroker::try_start(Arc::new(disk.clone()), port, root, &settings, None).await
}

impl Machine {
    pub async fn start(clock: &Arc<Clock>, port: u16, role: String) -> Self {
        let conditions = Arc::new(Conditions {
            failing: Failing::default(),
            clock: clock.clone(),
            is_full: false.into(),
            is_config_read_only: false.into(),
            full_percent: 99.into(),
            queue_reads: 0.into(),
        });
        let disk = MemDisk::new(false);
        let root = tempfile::tempdir().unwrap();
        disk.set_hook(conditions.clone());
        let running = start(&disk, root.path(), port, &role).await.unwrap();
        Self {
            peer: TestClient::new(&running.address),
            running,
            role,
            conditions,
            disk,
            root,
            port,
        }
    }

    pub fn is_full(&self) -> bool {
        self.conditions.is_full.load(Ordering::SeqCst)
    }

    /// Fills or frees the disk, and lets the broker clean.
    pub async fn fill(&self, is_full: bool) {
        self.conditions.is_full.store(is_full, Ordering::SeqCst);
        let store = self.running.broker.store().clone();
        let now = self.conditions.now();
        // In the hour of `deleteWhen`, purged files would go too.
        let noon = Moment { time: now, hour: 12 };
        tokio::task::spawn_blocking(move || store.clean(noon).unwrap()).await.unwrap();
    }

    /// Like [`Machine::fill`], for a broker that is idle.
    pub async fn set_full(&self, is_full: bool) {
        self.fill(is_full).await;
        let broker = &self.running.broker;
        assert_eq!(broker.store().refusal().is_some(), is_full || broker.config().is_slave());
    }

    pub async fn restart(&mut self, stop: Stop) {
        self.stop(stop).await;
        self.start_again().await.unwrap();
    }

    pub async fn stop(&mut self, stop: Stop) {
        if stop == Stop::Clean {
            return self.running.broker.stop().await;
        }
        if let Some(member) = self.running.broker.group_member() {
            member.stop().await;
        }
        let left = self.left_by(if stop == Stop::Kill { Crash::Kill } else { Crash::PowerCut });
        self.running.broker.stop().await;
        self.restore(&left);
        if stop == Stop::LostProgress {
            let files = self.disk.files(self.root.path());
            let of_progress =
                files.iter().filter(|path| path.to_str().unwrap().contains("delayOffset"));
            of_progress.for_each(|path| self.disk.lose(path));
        }
    }

    pub async fn start_again(&mut self) -> Result<(), StartError> {
        self.running = start(&self.disk, self.root.path(), self.port, &self.role).await?;
        self.peer = TestClient::new(&self.running.address);
        Ok(())
    }

    pub fn backup(&self) -> Backup {
        self.left_by(Crash::Kill)
    }

    fn left_by(&self, crash: Crash) -> Backup {
        // The real files come first, so that the journal names nothing that log or tables lack.
        let files = Files::of(self.root.path());
        // The same history loses the same unflushed bytes.
        let seed = self.running.broker.store().max_physical_offset().0.unsigned_abs();
        Backup { files, image: self.disk.image(crash, &mut StdRng::seed_from_u64(seed)) }
    }

    pub fn restore(&mut self, backup: &Backup) {
        self.insert(&backup.files, MemDisk::from_image(&backup.image));
    }

    pub fn erase(&mut self) {
        self.insert(&Files::default(), MemDisk::new(false));
    }

    fn insert(&mut self, files: &Files, disk: MemDisk) {
        files.restore(self.root.path());
        disk.set_hook(self.conditions.clone());
        self.disk = disk;
    }

    /// The bytes of the records in each file of the log, as they are on the disk.
    pub fn records(&self) -> Vec<u8> {
        let mut records = Vec::new();
        for path in self.disk.files(&self.root.path().join("commitlog")) {
            let content = self.disk.content(&path).unwrap_or_default();
            let mut rest = &content[..];
            while rest.get(4..8) == Some(&RECORD_MAGIC) {
                let len = u32::from_be_bytes(rest[..4].try_into().unwrap()) as usize;
                records.extend_from_slice(rest.split_off(..len.clamp(8, rest.len())).unwrap());
            }
        }
        records
    }
}

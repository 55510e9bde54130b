//! A broker on a machine whose clock, disk and power the test controls. The tables of the broker
//! are real files.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::{Duration, Instant};

use rmq::engine::store::{DiskSpace, Moment};
use rmq::engine::util::clock::TimestampMs;
use tempfile::TempDir;

use super::steps::Stop;
use crate::broker::support::{Peer, TestBroker};
use crate::store::disk::{Crash, Hook, MemDisk, Op, Verdict};
use crate::support::waiting::until_ok;

/// Only the test cleans, and nobody is asked about open transactions.
const SETTINGS: &str = "flushDiskType=SYNC_FLUSH\nmappedFileSizeCommitLog=8192\n\
    messageDelayLevel=1m\ncleanResourceInterval=3600000\ndeleteCommitLogFilesInterval=0\n\
    deleteConsumeQueueFilesInterval=0\ntransactionCheckInterval=3600000\nmessageIndexEnable=false\n\
    destroyMapedFileIntervalForcibly=0\n";

/// The time of all machines. It only moves when the test says so.
pub struct Clock {
    now: AtomicI64,
    /// Milliseconds that have passed since `began`. Unlike `now`, they never go back.
    passed: AtomicI64,
    began: Instant,
}

impl Clock {
    pub fn new() -> Arc<Self> {
        Arc::new(Self { now: TimestampMs::now().0.into(), passed: 0.into(), began: Instant::now() })
    }

    pub fn now(&self) -> TimestampMs {
        TimestampMs(self.now.load(Ordering::SeqCst))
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

struct Conditions {
    clock: Arc<Clock>,
    is_full: AtomicBool,
}

impl Hook for Conditions {
    fn before(&self, _: &MemDisk, _: Op, _: &Path) -> Verdict {
        Verdict::Go
    }

    fn space(&self) -> DiskSpace {
        let used: u64 = if self.is_full.load(Ordering::SeqCst) { 99 } else { 5 };
        DiskSpace { used: used << 30, available: (100 - used) << 30 }
    }

    fn now(&self) -> TimestampMs {
        self.clock.now()
    }

    fn instant(&self) -> Instant {
        self.clock.began + Duration::from_millis(self.clock.passed().unsigned_abs())
    }
}

pub struct Machine {
    pub running: TestBroker,
    pub peer: Peer,
    /// Settings of the next start, besides [`SETTINGS`].
    pub role: String,
    conditions: Arc<Conditions>,
    disk: MemDisk,
    root: TempDir,
    port: u16,
}

async fn start(disk: &MemDisk, root: &Path, port: u16, role: &str) -> TestBroker {
    let settings = format!("{SETTINGS}{role}");
    TestBroker::try_start(Arc::new(disk.clone()), port, root, &settings, None).await.unwrap()
}

impl Machine {
    pub async fn start(clock: &Arc<Clock>, port: u16, role: String) -> Self {
        let conditions = Arc::new(Conditions { clock: clock.clone(), is_full: false.into() });
        let (disk, root) = (MemDisk::new(false), tempfile::tempdir().unwrap());
        disk.set_hook(conditions.clone());
        let running = start(&disk, root.path(), port, &role).await;
        Self { peer: Peer::new(&running.address), running, role, conditions, disk, root, port }
    }

    pub fn is_full(&self) -> bool {
        self.conditions.is_full.load(Ordering::SeqCst)
    }

    /// Fills or frees the disk, and lets the broker clean.
    pub async fn set_full(&self, is_full: bool) {
        self.conditions.is_full.store(is_full, Ordering::SeqCst);
        let (store, now) = (self.running.broker.store.clone(), self.conditions.now());
        tokio::task::spawn_blocking(move || store.clean(Moment::at(now)).unwrap()).await.unwrap();
        let broker = &self.running.broker;
        assert_eq!(broker.store.refusal().is_some(), is_full || broker.config().is_slave());
    }

    pub async fn restart(&mut self, stop: Stop) {
        if stop == Stop::Clean {
            self.running.broker.stop().await;
        } else {
            // The tables come first: the broker writes nothing into them that the log lacks.
            let (folder, mut tables) = (self.root.path().join("config"), self.tables());
            if stop == Stop::LostProgress {
                tables.retain(|(path, _)| !path.to_str().unwrap().contains("delayOffset"));
            }
            let crash = if stop == Stop::Kill { Crash::Kill } else { Crash::PowerCut };
            let image = self.disk.image(crash, &mut rand::make_rng());
            self.running.broker.stop().await;
            fs::remove_dir_all(&folder).unwrap();
            fs::create_dir(&folder).unwrap();
            tables.iter().for_each(|(path, content)| fs::write(path, content).unwrap());
            self.disk = MemDisk::from_image(&image);
            self.disk.set_hook(self.conditions.clone());
        }
        self.start_again().await;
    }

    /// Starts again with an empty disk.
    pub async fn replace_disk(&mut self) {
        self.running.broker.stop().await;
        fs::remove_dir_all(self.root.path()).unwrap();
        fs::create_dir(self.root.path()).unwrap();
        self.disk = MemDisk::new(false);
        self.disk.set_hook(self.conditions.clone());
        self.start_again().await;
    }

    async fn start_again(&mut self) {
        self.running = start(&self.disk, self.root.path(), self.port, &self.role).await;
        self.peer = Peer::new(&self.running.address);
    }

    /// The files in `config`, as they are at one moment.
    fn tables(&self) -> Vec<(PathBuf, Vec<u8>)> {
        let read = || -> Option<Vec<(PathBuf, Vec<u8>)>> {
            let files = fs::read_dir(self.root.path().join("config")).unwrap();
            let paths = files.map(|file| file.unwrap().path());
            paths.map(|path| fs::read(&path).ok().map(|content| (path, content))).collect()
        };
        until_ok(|| {
            read().filter(|first| read().as_ref() == Some(first)).ok_or("the tables keep changing")
        })
    }
}

//! Settings of the store, with Apache's defaults (`config.md` 6.5).

use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use arc_swap::ArcSwap;

use super::cleaning::rules::CleaningRules;
use super::error::StoreError;
use super::layout::UNIT_LEN;
use rmq_util::platform;

/// When a message is acknowledged as stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FlushMode {
    /// Once it is in the page cache. It is flushed in the background.
    #[default]
    Async,
    /// Once it is flushed to disk.
    Sync,
}

/// Settings of one store. Names in backticks are the configuration keys of Apache.
#[derive(Clone, Debug, PartialEq)]
pub struct StoreConfig {
    /// `storePathRootDir`.
    pub root_dir: PathBuf,
    /// `storePathCommitLog`: one folder, or several among which new files are distributed.
    pub commit_log_dirs: Vec<PathBuf>,
    /// `readOnlyCommitLogStorePaths`: folders with existing log files, in which none are created.
    pub read_only_commit_log_dirs: Vec<PathBuf>,
    /// `mappedFileSizeCommitLog`, bytes.
    pub commit_log_file_size: u64,
    /// `mappedFileSizeConsumeQueue`, bytes; rounded up to whole units.
    pub consume_queue_file_size: u64,
    /// `enableConsumeQueueExt`: whether new queue units get an extension.
    pub extend_consume_queues: bool,
    /// `mappedFileSizeConsumeQueueExt`, bytes.
    pub consume_queue_ext_file_size: u64,
    /// `maxHashSlotNum`: hash slots per index file.
    pub max_hash_slot_num: u32,
    /// `maxIndexNum`: entries per index file.
    pub max_index_num: u32,
    /// `messageIndexEnable`.
    pub index_enabled: bool,
    /// `flushDiskType`.
    pub flush: FlushMode,
    /// `flushIntervalCommitLog`.
    pub flush_interval: Duration,
    /// `flushCommitLogLeastPages`, pages of 4 KiB.
    pub flush_least_pages: u32,
    /// `flushCommitLogThoroughInterval`.
    pub flush_thorough_interval: Duration,
    /// `flushConsumeQueueThoroughInterval`: time between flushes of queues and checkpoint.
    pub flush_queues_interval: Duration,
    /// Log bytes after which queues, index and checkpoint are flushed early. This limits how much of
    /// the log is read at a start after a crash.
    pub checkpoint_interval: i64,
    /// `syncFlushTimeout`.
    pub sync_flush_timeout: Duration,
    /// `maxMessageSize`: largest message body, in bytes.
    pub max_message_size: i32,
    /// `checkCRCOnRecover`.
    pub check_crc_on_recover: bool,
    /// `diskSpaceWarningLevelRatio`: used share of a disk above which messages are refused, 0 to 1.
    pub disk_warning_ratio: f64,
    /// Time between checks of free disk space. While a disk is full, it is checked at least every
    /// second.
    pub disk_check_interval: Duration,
    /// When old files are deleted.
    pub cleaning: CleaningRules,
    /// The messages in this many bytes at the end of the log count as in memory. An older message
    /// counts if it is in the page cache. With 0, no message counts.
    pub in_memory_bytes: i64,
    /// `messageDelayLevel`: delays of levels 1, 2 and so on, in milliseconds.
    pub delay_levels_ms: Vec<i64>,
    /// Whether the store belongs to a slave: its log then only accepts data from the master.
    pub is_replica: bool,
    /// Whether the log belongs to a group of brokers, which decides what is committed. Consumers see
    /// committed records only.
    pub is_in_group: bool,
    /// Maximum number of bytes of messages that may wait for the append thread; `submit` refuses more.
    pub max_waiting_bytes: usize,
    /// `sendThreadPoolQueueCapacity`: most requests that may wait for the append thread; `submit`
    /// refuses more.
    pub max_waiting_requests: usize,
    /// Maximum number of messages that may wait in memory for dispatch. Beyond that, dispatch reads
    /// them from the log.
    pub max_waiting_dispatch: usize,
    /// Maximum number of consume queue files that are kept open.
    pub max_open_queue_files: usize,
}

/// Default of [`StoreConfig::disk_warning_ratio`].
const DISK_WARNING_RATIO: f64 = 0.90;

/// The settings of an open store. Read them at each use, since `Store::reconfigure` replaces them.
pub type LiveConfig = ArcSwap<StoreConfig>;

impl Default for StoreConfig {
    fn default() -> Self {
        let root_dir = PathBuf::from("store");
        Self {
            commit_log_dirs: vec![root_dir.join("commitlog")],
            read_only_commit_log_dirs: Vec::new(),
            root_dir,
            commit_log_file_size: 1 << 30,
            consume_queue_file_size: 300_000 * UNIT_LEN as u64,
            extend_consume_queues: false,
            consume_queue_ext_file_size: 48 << 20,
            max_hash_slot_num: 5_000_000,
            max_index_num: 20_000_000,
            index_enabled: true,
            flush: FlushMode::Async,
            flush_interval: Duration::from_millis(500),
            flush_least_pages: 0,
            flush_thorough_interval: Duration::from_secs(10),
            flush_queues_interval: Duration::from_secs(60),
            checkpoint_interval: 256 << 20,
            sync_flush_timeout: Duration::from_secs(5),
            max_message_size: 4 << 20,
            check_crc_on_recover: true,
            disk_warning_ratio: DISK_WARNING_RATIO,
            disk_check_interval: Duration::from_secs(10),
            cleaning: CleaningRules::default(),
            in_memory_bytes: share_of_memory(40),
            delay_levels_ms: default_delay_levels(),
            is_replica: false,
            is_in_group: false,
            max_waiting_bytes: 64 << 20,
            max_waiting_requests: 10_000,
            max_waiting_dispatch: 1 << 18,
            max_open_queue_files: share_of_open_files(),
        }
    }
}

impl StoreConfig {
    /// The default settings for a store below `root_dir`.
    pub fn at(root_dir: impl Into<PathBuf>) -> Self {
        let root_dir = root_dir.into();
        Self { commit_log_dirs: vec![root_dir.join("commitlog")], root_dir, ..Self::default() }
    }

    /// Whether the three limits for the used share of a disk have at least their defaults.
    pub(super) fn has_no_lowered_ratio(&self) -> bool {
        let usual = CleaningRules::default();
        self.disk_warning_ratio >= DISK_WARNING_RATIO
            && self.cleaning.forcible_ratio >= usual.forcible_ratio
            && self.cleaning.max_used_ratio >= usual.max_used_ratio
    }

    /// A hash of the settings that determine the sizes of files, and of the number of log folders.
    pub(super) fn sizes_hash(&self) -> u32 {
        let sizes = [
            self.commit_log_file_size,
            self.consume_queue_file_size,
            self.consume_queue_ext_file_size,
            self.max_hash_slot_num.into(),
            self.max_index_num.into(),
            self.log_dirs().len() as u64,
        ];
        crc32fast::hash(sizes.map(u64::to_be_bytes).as_flattened())
    }

    /// All folders of the commit log, without duplicates.
    pub(super) fn log_dirs(&self) -> Vec<&Path> {
        let mut dirs: Vec<&Path> = Vec::new();
        for dir in self.commit_log_dirs.iter().chain(&self.read_only_commit_log_dirs) {
            if !dirs.contains(&dir.as_path()) {
                dirs.push(dir);
            }
        }
        dirs
    }

    /// These settings, with the values of `new` for those that can change while a store is open.
    pub(super) fn with_changeable(&self, new: &Self) -> Self {
        Self {
            flush_interval: new.flush_interval,
            flush_least_pages: new.flush_least_pages,
            flush_thorough_interval: new.flush_thorough_interval,
            flush_queues_interval: new.flush_queues_interval,
            sync_flush_timeout: new.sync_flush_timeout,
            disk_warning_ratio: new.disk_warning_ratio,
            cleaning: new.cleaning.clone(),
            in_memory_bytes: new.in_memory_bytes,
            ..self.clone()
        }
    }

    /// Rounds sizes as Apache does, and rejects values that cannot work.
    pub(super) fn checked(mut self) -> Result<Self, StoreError> {
        self.consume_queue_file_size =
            self.consume_queue_file_size.next_multiple_of(UNIT_LEN as u64);
        let refuse = |key, found, why| Err(StoreError::Setting { key, found, why });

        if self.commit_log_file_size < 1024 || self.commit_log_file_size > i32::MAX as u64 {
            let found = self.commit_log_file_size;
            return refuse("mappedFileSizeCommitLog", found, "1 KiB to 2 GiB - 1 are");
        }
        let queue_size = self.consume_queue_file_size;
        if queue_size == 0 || queue_size > i32::MAX as u64 {
            return refuse("mappedFileSizeConsumeQueue", queue_size, "20 bytes to 2 GiB - 1 are");
        }
        let ext_size = self.consume_queue_ext_file_size;
        if !(64..=i32::MAX as u64).contains(&ext_size) {
            let why = "64 bytes to 2 GiB - 1 are";
            return refuse("mappedFileSizeConsumeQueueExt", ext_size, why);
        }
        if self.max_hash_slot_num == 0 || self.max_hash_slot_num > i32::MAX as u32 {
            let found = u64::from(self.max_hash_slot_num);
            return refuse("maxHashSlotNum", found, "1 to 2147483647 are");
        }
        // Entry 0 of an index file is never used.
        if self.max_index_num < 2 || self.max_index_num > i32::MAX as u32 {
            return refuse("maxIndexNum", u64::from(self.max_index_num), "2 to 2147483647 are");
        }
        Ok(self)
    }

    /// Delay of `level` in milliseconds; levels above the last one get the delay of the last one
    /// (`ScheduleMessageService`). `None` for levels below 1.
    pub fn delay_of_level(&self, level: i64) -> Option<i64> {
        let at = usize::try_from(level).ok()?.checked_sub(1)?;
        Some(self.delay_levels_ms.get(at).or(self.delay_levels_ms.last()).copied().unwrap_or(1000))
    }
}

/// A share of the memory of the container or, without a limit, of the machine, in bytes. If its size is
/// unknown, the largest number.
pub fn share_of_memory(percent: u8) -> i64 {
    static TOTAL: OnceLock<u64> = OnceLock::new();
    let total = *TOTAL.get_or_init(|| {
        platform::memory_limit().or_else(platform::total_memory).unwrap_or(u64::MAX)
    });
    i64::try_from(u128::from(total) * u128::from(percent) / 100).unwrap_or(i64::MAX)
}

/// An eighth of the process's limit of open files: most of them are needed for connections.
fn share_of_open_files() -> usize {
    let files = platform::open_files_limit().unwrap_or(1024);
    usize::try_from(files / 8).unwrap_or(usize::MAX).clamp(64, 65_536)
}

fn default_delay_levels() -> Vec<i64> {
    const SECOND: i64 = 1000;
    const MINUTE: i64 = 60 * SECOND;
    let seconds = [1, 5, 10, 30].map(|n| n * SECOND);
    let minutes = [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 20, 30, 60, 120].map(|n| n * MINUTE);
    seconds.into_iter().chain(minutes).collect()
}

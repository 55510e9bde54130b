//! Errors of the storage engine. Each error names the file or the setting, the expected value and
//! the value that was found.

use std::io;
use std::path::{Path, PathBuf};

use rmq_protocol::frame::Response;
use rmq_protocol::names::PhysicalOffset;
use rmq_protocol::request::responses::ResponseCode;
use rmq_util::platform;

/// An error of the storage engine.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// Another process uses this store.
    #[error("{} is in use by {}", path.display(), pid_text(*pid))]
    InUse {
        /// The root folder of the store.
        path: PathBuf,
        /// The process that holds the lock, if known.
        pid: Option<u32>,
    },
    /// The folder is not a store.
    #[error("{} is no store: there is no {}", path.display(), missing.display())]
    NoStore {
        /// The folder.
        path: PathBuf,
        /// The file or folder that every store has.
        missing: PathBuf,
    },
    /// The operating system reported an error.
    #[error("cannot {what} {}: {source}", path.display())]
    Io {
        /// The failed operation: a verb that follows "cannot".
        what: &'static str,
        /// The file or folder that it was applied to.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// The store is in a state in which it cannot serve a read.
    #[error("cannot read {}: {state}", path.display())]
    Unavailable {
        /// The file or folder that was to be read.
        path: PathBuf,
        state: Unavailable,
    },
    /// The size of a file does not match the configuration.
    #[error("{} has {found} bytes, expected {expected}: {hint}", path.display())]
    FileSize {
        /// The file.
        path: PathBuf,
        /// Required size in bytes.
        expected: u64,
        /// Actual size in bytes.
        found: u64,
        /// The configuration key that sets the size, and what to do.
        hint: &'static str,
    },
    /// A folder contains something that does not belong there.
    #[error("{} does not belong there, expected {expected}", path.display())]
    Stray {
        /// The file or folder.
        path: PathBuf,
        /// What the folder may contain.
        expected: &'static str,
    },
    /// A file is missing in a sequence of contiguous files.
    #[error("{} is missing: the next file there is {}", expected.display(), found.display())]
    Gap {
        /// The missing file.
        expected: PathBuf,
        /// The next file that exists.
        found: PathBuf,
    },
    /// An earlier flush failed. What the disk contains is unknown until the next start.
    #[error("the store stopped accepting messages: {reason}")]
    Poisoned {
        /// The error that stopped the store.
        reason: String,
    },
    /// A thread of the store panicked.
    #[error("the {name} thread of the store panicked")]
    Panicked {
        /// Name of the thread.
        name: &'static str,
    },
    /// The store is closed.
    #[error("the store is closed")]
    Closed,
    /// The value of a setting is not possible.
    #[error("{key} = {found} is not possible: {why}")]
    Setting {
        /// The configuration key.
        key: &'static str,
        /// Its value.
        found: u64,
        /// Which values are possible.
        why: &'static str,
    },
    /// The commit log contains something other than a record at this offset.
    #[error("commit log offset {offset}: {what}")]
    Record {
        /// Physical offset in the commit log.
        offset: PhysicalOffset,
        /// What was found, and what was expected.
        what: String,
    },
}

/// A state of the store in which it cannot serve a read.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub enum Unavailable {
    #[error("the commit log is damaged at offset {0}, and waits for a repair (see `rmq doctor`)")]
    AwaitsRepair(PhysicalOffset),
    #[error("the consume queue is being rebuilt from the commit log")]
    Rebuilding,
    #[error("the consume queues lag behind the commit log")]
    QueuesBehind,
    #[error("the message index is incomplete, and is being rebuilt")]
    IndexBehind,
    #[error("the index of the light queues is catching up with the commit log")]
    LightBehind,
    #[error("the index of the light queues is damaged, and is being rebuilt")]
    LightUnit,
    #[error("another program has removed the file")]
    Removed,
}

impl Unavailable {
    /// The error of a read in `path`.
    pub fn reading(self, path: &Path) -> StoreError {
        StoreError::Unavailable { path: path.to_owned(), state: self }
    }
}

impl StoreError {
    /// Whether a file is missing, short or unreadable. False if the process only lacks a resource.
    pub(super) fn is_damaged_file(&self) -> bool {
        let Self::Io { source, .. } = self else { return false };
        matches!(source.kind(), io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof)
            || platform::is_device_error(source)
    }

    pub(super) fn is_light_unit(&self) -> bool {
        matches!(self, Self::Unavailable { state: Unavailable::LightUnit, .. })
    }

    /// Whether a flush to disk failed. If a folder could not even be opened for it, nothing is lost.
    pub(super) fn is_failed_flush(&self) -> bool {
        let Self::Io { what: FLUSH, source, .. } = self else { return false };
        !platform::is_out_of_descriptors(source)
    }

    /// The error text for clients: contains no paths of this machine.
    pub fn without_paths(&self) -> String {
        match self {
            Self::Io { what, source, .. } => {
                format!("cannot {what} a file of the store: {source}")
            }
            Self::Unavailable { state, .. } => {
                format!("cannot read a file of the store: {state}")
            }
            Self::Panicked { .. } | Self::Closed | Self::Setting { .. } | Self::Record { .. } => {
                self.to_string()
            }
            Self::InUse { .. }
            | Self::NoStore { .. }
            | Self::FileSize { .. }
            | Self::Stray { .. }
            | Self::Gap { .. }
            | Self::Poisoned { .. } => {
                "the files of the store are not usable; the log of the broker names them".to_owned()
            }
        }
    }

    /// Whether a write failed because the disk or a quota is full.
    pub fn is_no_space(&self) -> bool {
        matches!(self, Self::Io { source, .. } if is_no_space(source))
    }
}

/// The operation named in the error when a flush fails.
const FLUSH: &str = "flush";

/// Whether `error` means that the disk or a quota is full.
pub(super) fn is_no_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

fn pid_text(pid: Option<u32>) -> String {
    pid.map_or_else(|| "another process".to_owned(), |pid| format!("process {pid}"))
}

/// Converts an `io::Error` into a [`StoreError`] with operation and path.
pub(super) trait IoContext<T> {
    /// Adds the failed operation (a verb that follows "cannot") and the path.
    fn or_io(self, what: &'static str, path: &Path) -> Result<T, StoreError>;
}

impl<T> IoContext<T> for io::Result<T> {
    fn or_io(self, what: &'static str, path: &Path) -> Result<T, StoreError> {
        self.map_err(|source| StoreError::Io { what, path: path.to_owned(), source })
    }
}

impl From<StoreError> for Response {
    fn from(error: StoreError) -> Self {
        Self::refuse(ResponseCode::SystemError, error.without_paths())
    }
}

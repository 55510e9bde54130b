//! Locks a store directory and detects whether it was shut down cleanly (`store.md` 2.5).

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::engine::store::disk::{Disk, DiskLock, LockOutcome, create_dir_durably};
use crate::engine::store::error::{IoContext, StoreError};
use crate::engine::store::layout;
use crate::engine::util::text::versioned;

/// The lock on a store directory, released when dropped.
pub struct Ownership {
    disk: Arc<dyn Disk>,
    root: PathBuf,
    was_clean: bool,
    lock: Box<dyn DiskLock>,
}

/// Returns the format that the store in `root` names, or 0. Fails if it is newer than this release.
pub(crate) fn check_format(disk: &dyn Disk, root: &Path) -> Result<u64, StoreError> {
    let path = root.join(layout::FORMAT_FILE);
    let text = disk.read(&path).or_io("read", &path)?.unwrap_or_default();
    let digits = text.iter().take_while(|byte| byte.is_ascii_digit());
    let found = digits
        .fold(0_u64, |sum, digit| sum.saturating_mul(10).saturating_add(u64::from(digit - b'0')));
    versioned::check_format(found, layout::STORE_FORMAT).or_io("use", &path)?;
    Ok(found)
}

/// Whether some release of rmq has opened the store in `root`.
pub(crate) fn was_served(root: &Path) -> bool {
    [layout::FORMAT_FILE, layout::QUEUE_ENDS_FILE, layout::PID_FILE]
        .iter()
        .any(|name| root.join(name).exists())
}

impl Ownership {
    /// Locks `root` before anything else in it is read or changed, and creates the `abort` file.
    pub fn take(disk: Arc<dyn Disk>, root: &Path) -> Result<Self, StoreError> {
        create_dir_durably(&*disk, root).or_io("create", root)?;
        let lock_path = root.join(layout::LOCK_FILE);
        let pid_path = root.join(layout::PID_FILE);
        let lock = match disk.lock(&lock_path).or_io("lock", &lock_path)? {
            LockOutcome::Taken(lock) => lock,
            LockOutcome::HeldBy(pid) => {
                // The system does not know which process holds a lock of rmq, so the id is read
                // from a file.
                let pid = pid.or_else(|| {
                    let text = disk.read(&pid_path).ok()??;
                    String::from_utf8(text).ok()?.trim().parse().ok()
                });
                return Err(StoreError::InUse { path: root.to_owned(), pid });
            }
        };
        if check_format(&*disk, root)? < layout::STORE_FORMAT {
            let path = root.join(layout::FORMAT_FILE);
            let scratch = root.join(format!("{}{}", layout::FORMAT_FILE, layout::UNFINISHED));
            let text = format!("{}\n", layout::STORE_FORMAT);
            if let Err(error) = disk.replace(&path, &scratch, text.as_bytes()) {
                // A store on a full disk must still open for reading.
                tracing::warn!(%error, path = %path.display(), "the format of the store is not noted");
            }
        }
        let scratch = root.join(format!("{}{}", layout::PID_FILE, layout::UNFINISHED));
        let pid = format!("{}\n", std::process::id());
        if let Err(error) = disk.replace(&pid_path, &scratch, pid.as_bytes()) {
            // The file is only informative, and a store on a full disk must still open for reading.
            tracing::warn!(%error, path = %pid_path.display(), "the owner's process id is not noted");
        }
        let abort = root.join(layout::ABORT_FILE);
        let was_clean = !disk.exists(&abort).or_io("look for", &abort)?;
        if was_clean {
            let scratch = root.join(format!("{}{}", layout::ABORT_FILE, layout::UNFINISHED));
            disk.create(&abort, &scratch, 0, true).or_io("create", &abort)?;
        } else {
            // The process that created the file may have been killed before its name was flushed.
            disk.sync_dir(root).or_io("flush", root)?;
        }
        Ok(Self { disk, root: root.to_owned(), was_clean, lock })
    }

    /// Whether the store was shut down cleanly before.
    pub fn was_clean(&self) -> bool {
        self.was_clean
    }

    /// Releases the lock. With `clean`, first removes the `abort` file.
    pub fn release(self, clean: bool) -> Result<(), StoreError> {
        if clean {
            let abort = self.root.join(layout::ABORT_FILE);
            self.disk.remove_file(&abort).or_io("remove", &abort)?;
            self.disk.sync_dir(&self.root).or_io("flush", &self.root)?;
        }
        let pid = self.root.join(layout::PID_FILE);
        self.disk.remove_file(&pid).or_io("remove", &pid)?;
        drop(self.lock);
        Ok(())
    }
}

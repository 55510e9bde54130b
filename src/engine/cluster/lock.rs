//! Locks between the commands that change local clusters.
//!
//! | lock file | who locks it |
//! |---|---|
//! | `DIR/cluster.lock` | a command while it starts or stops nodes of the cluster in `DIR` |
//! | `HOME/.ports/PORT` | a command while it starts a node that will listen on `PORT` |
//!
//! A command waits for a lock at most as long as it waits for a node to start or stop. To prevent
//! deadlocks, all commands lock in the same order: the directory, then the ports from the lowest to
//! the highest.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::time::Instant;

use super::plan::PlannedNode;
use super::state::{state_file, system_error};
use super::{ClusterError, Clusters};
use rmq_util::file_lock::FileLock;
use rmq_util::holder;

/// Pause between two attempts to lock a file.
const RETRY_PAUSE: Duration = Duration::from_millis(5);

/// Exclusive lock of the cluster in a directory.
pub(super) struct ClusterLock {
    dir: PathBuf,
    _lock: FileLock,
}

impl Drop for ClusterLock {
    fn drop(&mut self) {
        if !state_file(&self.dir).exists() {
            // The cluster was not created, or it was purged.
            drop(fs::remove_file(lock_file(&self.dir)));
        }
    }
}

fn lock_file(dir: &Path) -> PathBuf {
    dir.join("cluster.lock")
}

impl Clusters {
    /// Locks the cluster whose directory `find` returns.
    pub(super) async fn lock_cluster(
        &self,
        find: impl Fn() -> Result<PathBuf, ClusterError>,
    ) -> Result<ClusterLock, ClusterError> {
        loop {
            let dir = find()?;
            let lock = ClusterLock { _lock: self.lock_file(&lock_file(&dir)).await?, dir };
            // The command that had the lock may have purged the cluster.
            if find()? == lock.dir {
                return Ok(lock);
            }
        }
    }

    /// Locks the ports of `nodes`. Without these locks, two clusters that start at the same time
    /// could each get only some of the ports that both need.
    pub(super) async fn lock_ports(
        &self,
        nodes: &[&PlannedNode],
    ) -> Result<Vec<FileLock>, ClusterError> {
        let ports: BTreeSet<u16> =
            nodes.iter().flat_map(|node| &node.ports).map(|planned| planned.port).collect();
        let mut locks = Vec::new();
        for port in ports {
            locks.push(self.lock_file(&self.home.join(format!(".ports/{port}"))).await?);
        }
        Ok(locks)
    }

    async fn lock_file(&self, path: &Path) -> Result<FileLock, ClusterError> {
        let deadline = Instant::now() + self.timeout;
        loop {
            if let Some(lock) = try_lock(path).map_err(|error| system_error("lock", path, error))? {
                return Ok(lock);
            }
            if Instant::now() >= deadline {
                let holder = holder::lock_on(path).and_then(|locked| locked.holder);
                let path = path.to_owned();
                let after = self.timeout;
                return Err(ClusterError::Locked { path, after, holder });
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}

fn try_lock(path: &Path) -> io::Result<Option<FileLock>> {
    if let Some(directory) = path.parent() {
        fs::create_dir_all(directory)?;
    }
    match FileLock::try_lock(path) {
        // Another command has removed the directory since.
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result,
    }
}

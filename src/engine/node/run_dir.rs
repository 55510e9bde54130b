//! The run directory: one small JSON file (run record) per running node.
//!
//! A node writes its record after its start, keeps it locked while it runs, and removes it when it
//! stops cleanly. A record without a lock is stale; processes that read the directory remove it. If
//! a node runs in a container that shares the home directory of the host, other programs on the
//! host may not see its process, but the lock still shows them that it runs.

use std::fs;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::NodeKind;
use crate::host::process::ProcessId;
use crate::state_dir;
use rmq_util::clock::TimestampMs;
use rmq_util::file_lock::FileLock;
use rmq_util::text::INPUT_LOG;
use rmq_util::text::versioned;
use rmq_util::text_file;

/// The run record of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeRecord {
    /// Whether the node is a name server or a broker.
    #[serde(rename = "role")]
    pub kind: NodeKind,
    /// Process of the node.
    #[serde(flatten)]
    pub process: ProcessId,
    /// `brokerName`; `namesrv` for a name server.
    pub name: String,
    /// `brokerId`; `None` for a name server.
    pub broker_id: Option<i64>,
    /// The address that clients connect to.
    pub address: String,
    /// All addresses that the node listens on.
    pub listens: Vec<String>,
    /// Store directory; `None` for a name server.
    pub store: Option<PathBuf>,
    /// The `-c` file, if there was one.
    pub config: Option<PathBuf>,
    /// Address of the web console, if the node serves it.
    #[serde(default)]
    pub console: Option<String>,
    /// When the node had started.
    pub started_at: TimestampMs,
}

impl NodeRecord {
    fn parse(text: &str) -> io::Result<Self> {
        let mut record: Self = versioned::from_text(text)?;
        if record.kind == NodeKind::Namesrv && record.name == NodeKind::Controller.name() {
            record.kind = NodeKind::Controller;
        }
        Ok(record)
    }
}

/// The directory of the records.
#[derive(Clone, Debug)]
pub struct RunDir {
    path: PathBuf,
}

impl Default for RunDir {
    /// The run directory that the environment selects. Inside `rmq run`, this is the run directory of
    /// the throwaway cluster.
    fn default() -> Self {
        match std::env::var_os(state_dir::THROWAWAY_VARIABLE) {
            Some(cluster) => Self::of_throwaway(cluster.as_ref()),
            None => Self::at(state_dir::run_dir()),
        }
    }
}

/// A registered node. Dropping it removes the run record.
#[derive(Debug)]
pub struct Registration {
    file: PathBuf,
    _lock: FileLock,
}

impl Drop for Registration {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_file(&self.file) {
            tracing::debug!(file = %self.file.display(), %error, "the run record was gone");
        }
    }
}

/// What a node registers after its start.
#[derive(Clone, Debug)]
pub struct StartedNode<'a> {
    pub kind: NodeKind,
    /// `brokerName`; `namesrv` for a name server.
    pub name: String,
    /// `brokerId`; `None` for a name server.
    pub broker_id: Option<i64>,
    /// The address that clients connect to.
    pub address: String,
    /// All addresses that the node listens on.
    pub listens: Vec<String>,
    /// Store directory; `None` for a name server.
    pub store: Option<&'a Path>,
    /// The `-c` file, if there was one.
    pub config: Option<&'a Path>,
    /// Address of the web console, if the node serves it.
    pub console: Option<String>,
}

/// Registers this process in the run directory that the environment selects. If this fails, logs a
/// warning: the node works, but `rmq shutdown` does not find it.
pub fn register(node: StartedNode<'_>) -> Option<Registration> {
    let run = RunDir::default();
    let absolute = |path: &Path| std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let record = NodeRecord {
        kind: node.kind,
        process: ProcessId::own()?,
        name: node.name,
        broker_id: node.broker_id,
        address: node.address,
        listens: node.listens,
        store: node.store.map(absolute),
        config: node.config.map(absolute),
        console: node.console,
        started_at: TimestampMs::now(),
    };

    match run.register(&record) {
        Ok(registration) => Some(registration),
        Err(error) => {
            tracing::warn!(directory = %run.path().display(), %error, "no run record is kept");
            None
        }
    }
}

/// Returns `local`, or the loopback address if `local` is a wildcard address.
pub fn reachable(local: SocketAddr) -> SocketAddr {
    // A server on `::` accepts IPv4 too, and not every machine has `::1`.
    let ip = if local.ip().is_unspecified() { Ipv4Addr::LOCALHOST.into() } else { local.ip() };
    SocketAddr::new(ip, local.port())
}

impl RunDir {
    /// The run directory for the cluster of `rmq run` in the directory `cluster`.
    pub fn of_throwaway(cluster: &Path) -> Self {
        Self::at(cluster.join(".nodes"))
    }

    /// The run directory at `path`.
    pub fn at(path: impl Into<PathBuf>) -> Self {
        Self { path: path.into() }
    }

    /// Path of the directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Writes the record of this node. The record exists until the registration is dropped.
    pub fn register(&self, record: &NodeRecord) -> io::Result<Registration> {
        fs::create_dir_all(&self.path)?;
        let port = record.address.rsplit(':').next().unwrap_or_default();
        // Nodes in different containers may have the same pid.
        let ProcessId { pid, start_ticks } = record.process;
        let file =
            self.path.join(format!("{}-{pid}-{start_ticks}-{port}.json", record.kind.name()));
        let lock = text_file::publish(&file, &format!("{:#}", versioned::to_value(record)?))?;
        Ok(Registration { file, _lock: lock })
    }

    /// Returns the running nodes, sorted by start time. Removes stale records.
    pub fn running(&self) -> io::Result<Vec<NodeRecord>> {
        let entries = match fs::read_dir(&self.path) {
            Ok(entries) => entries,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            Err(error) => return Err(error),
        };

        let mut running = Vec::new();
        for entry in entries {
            let file = entry?.path();
            if file.extension().is_none_or(|extension| extension != "json") {
                continue;
            }
            // The file is gone if its node has stopped in the meantime.
            let Ok(text) = fs::read_to_string(&file) else { continue };
            match NodeRecord::parse(&text) {
                Ok(record) if record.process.is_alive() => running.push(record),
                Err(error) if versioned::is_newer(&error) => {
                    let file = file.display();
                    tracing::warn!(target: INPUT_LOG, %file, %error, "a node is left out");
                }
                _ => remove_unlocked(&file),
            }
        }
        running.sort_by_key(|record| (record.started_at, record.process.pid));
        Ok(running)
    }
}

/// Removes a record unless its node still holds the lock.
fn remove_unlocked(file: &Path) {
    match FileLock::try_lock(file) {
        Ok(Some(_lock)) => drop(fs::remove_file(file)),
        Ok(None) => {}
        Err(error) => {
            tracing::debug!(file = %file.display(), %error, "a stale run record is left");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{NodeKind, NodeRecord, ProcessId, RunDir};
    use rmq_util::clock::TimestampMs;

    fn record(process: ProcessId, name: &str) -> NodeRecord {
        NodeRecord {
            kind: NodeKind::Broker,
            process,
            name: name.to_owned(),
            broker_id: Some(0),
            address: "127.0.0.1:10911".to_owned(),
            listens: vec!["127.0.0.1:10911".to_owned()],
            store: None,
            config: None,
            console: None,
            started_at: TimestampMs::now(),
        }
    }

    #[test]
    fn stale_records_are_removed_and_live_ones_kept() -> Result<(), Box<dyn std::error::Error>> {
        let directory = tempfile::tempdir()?;
        let run = RunDir::at(directory.path().join("run"));
        assert_eq!(run.running()?, []);
        let own = ProcessId::own().ok_or("no /proc")?;
        let dead = ProcessId { start_ticks: own.start_ticks + 1, ..own };
        let live = record(own, "live");
        let kept = run.register(&live)?;
        let stale = serde_json::to_string(&record(dead, "stale"))?;
        std::fs::write(run.path().join("stale.json"), stale)?;
        std::fs::write(run.path().join("torn.json"), "{\"role\":")?;
        assert_eq!(run.running()?, [live]);
        assert_eq!(std::fs::read_dir(run.path())?.count(), 1);
        drop(kept);
        assert_eq!(run.running()?, []);
        Ok(())
    }

    /// Simulates a node in another PID namespace: it runs, but its process is not visible.
    #[test]
    fn a_record_stays_while_its_node_has_it_locked() -> Result<(), Box<dyn std::error::Error>> {
        let directory = tempfile::tempdir()?;
        let run = RunDir::at(directory.path());
        let unseen = ProcessId { pid: u32::MAX, start_ticks: 1 };
        let kept = run.register(&record(unseen, "elsewhere"))?;
        assert_eq!(run.running()?, []);
        assert!(kept.file.exists());
        Ok(())
    }
}

//! Promotes a slave to master, as an operator would do it. The old master returns as the slave of
//! the new master. Clients keep sending and reading meanwhile. No slave is promoted automatically.
//!
//! A planned promotion keeps every acknowledged message, because both logs are equal when the roles
//! change. The operator removes the write permission of the master, waits until the slave has all
//! messages, stops both brokers, and starts them with exchanged roles.
//!
//! After a power cut of the master, a promotion keeps all messages that were acknowledged with code
//! 0, because the slave has them. If the old master's log has messages that the slave's log lacks,
//! the old master cannot replicate from the new master. The operator then copies the new master's
//! store to the old master.

use std::ffi::OsString;
use std::fs::{File, remove_dir_all, remove_file};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::MutexGuard;

use crate::faults::cluster::{LOG_FILE_SIZE, LinkedCluster, POLL, broker_name};
use crate::support::harness::Node;

/// Longest wait for the slave. If a link is down for longer, the promotion is cancelled.
const DRAIN: Duration = Duration::from_secs(12);

/// Exchanges the roles of `pair`. Returns whether the slave was promoted.
pub async fn promote(cluster: &LinkedCluster, pair: usize) -> bool {
    let nodes = lock_pair(cluster, pair).await;
    let seats = [cluster.master(pair), cluster.slave(pair)];
    let [old, new] = seats.map(|seat| usize::from(seat / 2));

    cluster.until_listens(seats[0]).await;
    cluster.until_listens(seats[1]).await;
    cluster.set(seats[0], "brokerPermission", "4").await;
    let is_equal = slave_follows(cluster, seats).await;
    nodes[old].stop_in_task().await;
    // The master delivers delayed messages until it stops.
    let is_equal = is_equal && nothing_is_behind(cluster, seats).await;
    if is_equal {
        nodes[new].stop_in_task().await;
        cluster.exchange_roles(pair);
        nodes[new].start();
    } else {
        cluster.write_settings(seats[0]);
    }
    nodes[old].start();
    is_equal
}

/// Cuts the power of the master of `pair` and promotes its slave.
pub async fn fail_over(cluster: &LinkedCluster, pair: usize, lasts: Duration) {
    let nodes = lock_pair(cluster, pair).await;
    let seats = [cluster.master(pair), cluster.slave(pair)];
    let [old, new] = seats.map(|seat| usize::from(seat / 2));
    let names = seats.map(broker_name);

    nodes[old].kill();
    let disk = &cluster.disks[&names[0]];
    disk.cut_power();
    nodes[new].stop_in_task().await;
    let stores = names.map(|name| cluster.store(&name));
    if !is_prefix(&stores[0].join("commitlog"), &stores[1].join("commitlog")) {
        copy_folder(&stores[1], &stores[0]);
        // After a clean stop, a broker treats its files as flushed, so the copies must be on disk.
        disk.flush();
    }
    cluster.history.power_cut(pair);
    cluster.exchange_roles(pair);
    nodes[new].start();
    tokio::time::sleep(lasts).await;
    nodes[old].start();
    // Until then, the new slave lacks messages that it had acknowledged as a master.
    cluster.until_follows(pair).await;
}

/// Locks both nodes of a pair, always in the same order to prevent a deadlock.
async fn lock_pair(cluster: &LinkedCluster, pair: usize) -> [MutexGuard<'_, Arc<Node>>; 2] {
    let [first, second] = [pair as u8, pair as u8 + 2].map(broker_name);
    [cluster.nodes[&first].lock().await, cluster.nodes[&second].lock().await]
}

/// Whether the log in `folder` is a prefix of the log in `other`.
fn is_prefix(folder: &Path, other: &Path) -> bool {
    std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap()).all(|entry| {
        let Ok(bytes) = std::fs::read(entry.path()) else { return true };
        let written = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        let others = std::fs::read(other.join(entry.file_name())).unwrap_or_default();
        others.get(..written) == Some(&bytes[..written])
    })
}

/// Makes the content of `to` equal to that of `from`. Writes only files that differ.
fn copy_folder(from: &Path, to: &Path) {
    let names = |folder: &Path| -> Vec<OsString> {
        std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().file_name()).collect()
    };
    std::fs::create_dir_all(to).unwrap();
    for path in names(to).into_iter().filter(|name| !from.join(name).exists()).map(|n| to.join(n)) {
        let removed = if path.is_dir() { remove_dir_all(&path) } else { remove_file(&path) };
        removed.unwrap();
    }
    for name in names(from) {
        let from = from.join(&name);
        let to = to.join(&name);
        if from.is_dir() {
            copy_folder(&from, &to);
        } else if std::fs::read(&from).unwrap() != std::fs::read(&to).unwrap_or_default() {
            std::fs::copy(&from, &to).unwrap();
        }
    }
}

async fn slave_follows(cluster: &LinkedCluster, [master, slave]: [u8; 2]) -> bool {
    let deadline = Instant::now() + DRAIN;
    while Instant::now() < deadline {
        let ends = [cluster.log_end(master).await, cluster.log_end(slave).await];
        if ends[0].is_some() && ends[0] == ends[1] {
            return true;
        }
        tokio::time::sleep(POLL).await;
    }
    false
}

/// Whether the log of the stopped master ends where the slave's log ends.
async fn nothing_is_behind(cluster: &LinkedCluster, [master, slave]: [u8; 2]) -> bool {
    let Some(end) = cluster.log_end(slave).await else { return false };
    let position = end as u64 % LOG_FILE_SIZE;
    let name = format!("{:020}", end as u64 - position);
    let mut next = [0; 8];
    match File::open(cluster.store(&broker_name(master)).join("commitlog").join(name)) {
        // The next file of the log does not exist yet.
        Err(_) => true,
        Ok(file) => file.read_at(&mut next, position).unwrap() == 0 || next == [0; 8],
    }
}

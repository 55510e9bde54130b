//! Tests a cluster under load while faults happen. Two masters, two slaves (`2m-2s-sync`) and two
//! name servers run as real processes, with a proxy between every two of them.
//!
//! The test causes these faults (`schedule.rs`):
//!
//! - Links stall, slow down, refuse connections and break.
//! - Processes are killed, stopped and frozen.
//! - Brokers lose unflushed data in power cuts.
//! - Bytes in the files of brokers are flipped.
//! - The wall clocks of brokers are set an hour forward or back.
//! - Administrators change topics, settings and accounts.
//! - Slaves and masters exchange their roles.
//!
//! The test checks these rules:
//!
//! - All clients read the same messages in the same order, as if a single writer had written the log
//!   (`history.rs`).
//! - Every acknowledged message is stored where the response said, and every group has consumed it.
//! - No group committed an offset beyond the messages that it had consumed.
//! - A slave has every message that its master reported as replicated. In the end, the logs of
//!   slave and master are equal, byte for byte.
//!
//! The brokers form two pairs of a master and a slave. Pair a runs with `SYNC_FLUSH`: messages that
//! its master acknowledges or serves are on disk, and survive power cuts of both brokers. Pair b
//! runs with `ASYNC_FLUSH`: a power cut of its master may lose messages that the slave does not
//! have. Therefore, in pair b, only the response code 0 counts as an acknowledgement, and the slave
//! is promoted after a power cut of the master.
//!
//! ```text
//! RMQ_FAULTS_SECONDS=300 cargo test --test processes faults::        # five minutes instead of three seconds
//! RMQ_FAULTS_SEED=7 cargo test --test processes faults::             # the same faults at the same times
//! RMQ_FAULTS_ONLY=power,links cargo test --test processes faults::   # only these kinds (KINDS in schedule.rs)
//! RMQ_TEST_BINARY=target/release/rmq cargo test --test processes faults::
//! RMQ_FAULTS_KEEP=1 cargo test --test processes faults::             # keep stores and logs after a success
//! ```
//!
//! Power cuts need root, to mount a file system for each broker; without root, brokers are killed
//! instead. Clock jumps need libfaketime (Debian's package, or its path in `RMQ_FAULTS_FAKETIME`).
//! A run prints which faults it leaves out.
//!
//! The brokers have the shipped limits, so a send may be refused as busy. Such a message must not be stored.
//!
//! The short run has a fixed seed, and a run with `RMQ_FAULTS_SECONDS` draws one. The same seed and length
//! repeat the faults with their targets and times, but not the scheduling of threads by the machine. A
//! failed run keeps its directory and prints the path.
#![cfg(target_os = "linux")]

mod addresses;
mod administer;
mod checks;
mod cluster;
mod extent;
mod group;
mod groups;
mod history;
mod logs;
mod name_servers;
mod nodes;
mod power;
mod producers;
mod promote;
mod rot;
mod schedule;
mod stored;
mod watch;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use cluster::LinkedCluster;
use extent::Extent;
use schedule::{KINDS, Kind};

/// Number of acknowledged messages that a run needs at least, before the first fault and in all.
const FIRST: usize = 60;
const ENOUGH: usize = 500;

/// The kinds of fault that `RMQ_FAULTS_ONLY` names, or all kinds.
fn kinds_from_env() -> Vec<Kind> {
    let kind = |wanted: &str| {
        let known = KINDS.iter().find(|(name, _)| *name == wanted);
        known.unwrap_or_else(|| panic!("RMQ_FAULTS_ONLY: no fault `{wanted}` in {KINDS:?}")).1
    };
    match std::env::var("RMQ_FAULTS_ONLY") {
        Ok(only) => only.split(',').map(kind).collect(),
        Err(_) => KINDS.map(|(_, kind)| kind).into(),
    }
}

#[test]
fn nothing_acknowledged_is_lost_and_no_offset_runs_ahead() {
    let extent = Extent::from_env("RMQ_FAULTS_SECONDS");
    let kinds = kinds_from_env();
    // Must run before other threads start, because they inherit the mounts.
    let can_mount = kinds.contains(&Kind::Power) && power::can_mount();
    if kinds.contains(&Kind::Clock) && nodes::faketime().is_none() {
        crate::support::skipping::skipped_without("libfaketime, for clock jumps,");
    }
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let runtime = runtime.worker_threads(2).enable_all().build().unwrap();
    runtime.block_on(run(extent, &kinds, can_mount));
}

async fn run(extent: Extent, kinds: &[Kind], can_mount: bool) {
    let cluster = Arc::new(LinkedCluster::start(can_mount).await);
    let groups = groups::start(&cluster, extent.seed);
    let watching = watch::start(&cluster, groups.seen(), extent);
    let producers = producers::start(&cluster, extent);

    cluster.promised.until(FIRST).await;
    rot::each_kind_once(&cluster, &groups.seen(), kinds, extent.seed).await;
    let faults = schedule::plan(extent, kinds, &cluster.names());
    let done = schedule::carry_out(&cluster, &groups.seen(), faults).await;
    // A slow machine may not have acknowledged enough messages yet.
    cluster.promised.until(ENOUGH).await;
    let acknowledged = producers.stop().await;
    println!("{done}; {} messages acknowledged", acknowledged.len());
    cluster.until_all_listen().await;

    let overlooked = groups.overlooked(&cluster.history.gathered());
    groups.until_all_seen(&acknowledged, &overlooked).await;
    let looks = watching.stop().await;
    println!("{} looks at offsets, {} at logs of slaves", looks[0], looks[1]);
    assert!(looks.iter().all(|looks| *looks > 0), "nothing was looked at");
    cluster.until_slaves_have_all().await;
    let stored = stored::read(&cluster);
    watch::until_all_committed(&cluster, &stored.masters, &groups.names()).await;
    let missed = groups.missed(&overlooked);
    let possible = overlooked.len();
    println!("power cuts kept {missed} messages from a group, of {possible} that they could");
    let names = groups.names();
    groups.stop().await;
    // Members commit once more when they leave. These commits must not move offsets back.
    assert_eq!(watch::behind(&cluster, &stored.masters, &names), None);
    checks::acknowledged_is_stored(&acknowledged, &stored.masters);
    checks::slaves_serve_the_same(&stored);
    checks::history_is_of_a_log(&cluster.history.gathered());
    cluster.stop_nodes().await;
    logs::check(&cluster, &stored.masters);
    cluster.has_passed.store(true, Ordering::Release);
}

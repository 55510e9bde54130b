//! With `SYNC_FLUSH`, a group acknowledges a message only when a majority has flushed both the message
//! and its Raft log entry.

use std::path::Path;
use std::sync::Arc;

use rmq_consensus::local::LocalLog;
use rmq_store::FlushMode;

use super::group::{Group, simulate};
use super::logs::{LOG_FILE, StoreLog, record, records};
use crate::store::disk::{Crash, EIO, Hook, MemDisk, Op, Verdict};

/// Fails the flushes of the files below this path.
struct FailingFlush(&'static str);

impl Hook for FailingFlush {
    fn before(&self, _: &MemDisk, op: Op, path: &Path) -> Verdict {
        let fails = matches!(op, Op::SyncData) && path.starts_with(self.0);
        if fails { Verdict::Fail(EIO) } else { Verdict::Go }
    }
}

#[test]
fn a_member_whose_flush_fails_does_not_count_for_the_majority() {
    for path in [LOG_FILE, "/group"] {
        simulate(0, 3, async |mut group| {
            group.start(0..3).await.unwrap();
            group.settle().await.unwrap();
            let leader = group.leader().unwrap().log.clone();
            for (_, machine) in group.machines.iter().filter(|(id, _)| **id != leader.member) {
                machine.disk.set_hook(Arc::new(FailingFlush(path)));
            }
            let id = group.next_message;
            assert!(leader.send(id, 8));
            // The time is simulated.
            tokio::time::sleep(group.heartbeat * 20).await;
            assert!(!group.model.lock().acked.contains(&id), "{path}");
        });
    }
}

#[test]
fn an_acknowledged_message_survives_a_power_cut_of_all_members() {
    simulate(0, 3, async |mut group| {
        group.start(0..3).await.unwrap();
        group.settle().await.unwrap();
        let id = group.next_message;
        group.next_message += 1;
        // A power cut spares single pages that are not flushed, but not this many.
        assert!(group.leader().unwrap().log.send(id, 60_000));
        let is_acknowledged = async |group: &mut Group| group.model.lock().acked.contains(&id);
        group.until("the acknowledgement", is_acknowledged).await.unwrap();
        for member in 0..3 {
            group.stop(member, Some(Crash::PowerCut)).await;
        }
        let logs = group.machines.values().map(|machine| machine.disk.content(Path::new(LOG_FILE)));
        let copies = logs.flatten().filter(|log| records(log, 0).any(|(own, _)| own == id));
        assert!(copies.count() >= 2);
        group.start(0..3).await.unwrap();
        group.settle().await.unwrap();
    });
}

/// Linux does not write the pages of a failed flush again, and reports the next flush as a success.
#[test]
fn entries_whose_periodic_flush_has_failed_are_on_disk_after_a_clean_stop() {
    for seed in 0..4 {
        simulate(seed, 1, async |mut group| {
            group.flush = FlushMode::Async;
            group.per_file = 1024;
            group.start([0]).await.unwrap();
            for _ in 0..200 {
                group.acknowledge("an acknowledgement").await.unwrap();
            }
            let disk = group.machines[&0].disk.clone();
            disk.set_hook(Arc::new(FailingFlush("/group")));
            group.nodes[&0].member.flush_raft_log();
            tokio::time::sleep(group.heartbeat * 5).await;
            disk.set_hook(Arc::new(FailingFlush("/nothing")));
            let last = group.nodes[&0].member.progress().last;

            let node = &group.nodes[&0];
            node.log.flush().unwrap();
            node.member.closed();
            group.stop(0, Some(Crash::PowerCut)).await;
            group.start([0]).await.unwrap();
            let raft_log = group.nodes[&0].member.storage.raft_log.lock();
            assert!(raft_log.contains(last).unwrap(), "seed {seed}");
        });
    }
}

/// The simulated members of the other tests have no real store.
#[test]
fn the_flush_of_a_real_store_reaches_the_disk_or_fails() {
    let disk = MemDisk::new(false);
    let real = StoreLog::open(&disk);
    let log: &dyn LocalLog = &*real.log;
    log.lead(1).unwrap();
    real.append(&record(0, 8));
    log.flush().unwrap();
    assert_eq!(real.store.flushed_to(), log.end());
    disk.set_hook(Arc::new(FailingFlush("/store/commitlog")));
    real.append(&record(1, 8));
    assert!(log.flush().is_err());
    drop(real.store.close());
}

//! Runs the tests that the Raft library has for its storage on Raft log and state machine.
//!
//! Ten of them do not apply. Seven remove entries that the Raft log does not have, or leave holes. The
//! Raft log refuses that, because only a snapshot says where the commit log ends after such an entry. Three
//! expect a snapshot of all applied entries, whereas here it only replaces those of deleted files.

use std::sync::Arc;

use openraft::StorageError;
use openraft::entry::RaftEntry;
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::vote::leader_id_std::CommittedLeaderId;
use parking_lot::Mutex;
use rmq_consensus::machine::Machine;
use rmq_consensus::raft_log::RaftLog;
use rmq_consensus::storage::{LogStore, Storage};
use rmq_consensus::types::{Entry, LogId, Types};
use rmq_store::FlushMode;

use crate::consensus::local::SlowFlush;
use crate::consensus::logs::FileLog;
use crate::consensus::settings::{Role, SimSettings};
use crate::store::disk::MemDisk;

struct Empty;

impl StoreBuilder<Types, LogStore, Machine> for Empty {
    async fn build(&self) -> Result<((), LogStore, Machine), StorageError<Types>> {
        let disk = MemDisk::new(false);
        let log = FileLog::open(&disk, 0).unwrap();
        let (to_do, _) = tokio::sync::mpsc::unbounded_channel();
        let settings = SimSettings::open(&disk, Role::Member, None, Arc::default(), to_do).unwrap();
        let storage = Arc::new(Storage {
            member: 0,
            raft_log: Mutex::new(RaftLog::open(Arc::new(disk), "/consensus".into(), 8).unwrap()),
            log: Arc::new(log),
            settings: Arc::new(settings),
            applied: 0.into(),
            led: 0.into(),
            // Otherwise a write that fails is repeated forever.
            closing: true.into(),
            flush: FlushMode::Sync,
            flusher: Arc::new(SlowFlush::new(0)),
            pending_flushes: Mutex::default(),
            boot: String::new(),
        });
        Ok(((), LogStore(storage.clone()), Machine::new(storage).unwrap()))
    }
}

/// Defines tests whose first entry has the index `$first`. The Raft log gets those before it.
macro_rules! library_tests {
    ($first:literal: $($name:ident)*) => {$(
        #[tokio::test(start_paused = true)]
        async fn $name() {
            let (log, machine) = with_entries($first).await;
            Suite::<Types, LogStore, Machine, Empty, ()>::$name(log, machine).await.unwrap();
        }
    )*};
}

async fn with_entries(count: u64) -> (LogStore, Machine) {
    let ((), log, machine) = Empty.build().await.unwrap();
    for index in 0..count {
        let id = LogId { leader_id: CommittedLeaderId { term: 0 }, index };
        log.0.raft_log.lock().append(&Entry::new_blank(id)).unwrap();
    }
    (log, machine)
}

library_tests! { 0:
    last_membership_in_log_initial
    get_membership_initial
    get_membership_from_empty_log_and_sm
    get_initial_state_without_init
    get_initial_state_with_state
    get_initial_state_last_log_gt_sm
    save_vote
    get_log_entries
    limited_get_log_entries
    leader_bounded_stream
    entries_stream
    try_get_log_entry
    log_reader_reads_new_entries
    initial_logs
    get_log_id
    last_id_in_log
    last_applied_state
    purge_logs_upto_0
    purge_logs_upto_5
    delete_logs_after_5
    delete_logs_after_0
    delete_logs_after_none
    append_to_log
    snapshot_meta_optional
    apply_single
    apply_multiple
}

library_tests! { 1:
    last_membership_in_log
    last_membership_in_log_multi_step
    get_membership_from_log_and_empty_sm
    get_membership_from_log_le_sm_last_applied
    get_membership_from_log_gt_sm_last_applied_1
    get_membership_from_log_gt_sm_last_applied_2
}

library_tests! { 2:
    get_initial_state_inverted_log_order
    get_initial_state_conflict_at_same_index
    get_initial_state_re_apply_committed
}

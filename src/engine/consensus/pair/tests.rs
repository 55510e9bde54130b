//! Tests what the leader of a pair lets its witness know, and which copies it counts as in sync.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use openraft::entry::RaftEntry;
use openraft::vote::leader_id_std::CommittedLeaderId;
use openraft::{EntryPayload, Membership};
use parking_lot::Mutex;
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

use super::copies::CopyTracker;
use super::{Contact, FIRST_WITNESS};
use crate::local::{LocalLog, LocalSettings, Scope};
use crate::peers::AppendResponse::{Conflict, Success};
use crate::peers::Response;
use crate::raft_log::RaftLog;
use crate::storage::{FlushWork, Storage};
use crate::types::timing::Timing;
use crate::types::{Entry, LogId, Vote};
use rmq_protocol::names::PhysicalOffset;
use rmq_store::{FlushMode, OsDisk};

const TERM: u64 = 1;
const COPY: u64 = 1;
/// Index of the last entry of the leader.
const LAST: u64 = 5;
/// Simulated time after which a call counts as waiting.
const LONG: Duration = Duration::from_secs(5);

/// A broker without messages and settings.
#[derive(Default)]
struct EmptyBroker {
    /// Number of flushes that still succeed; `None` for all.
    flushes_left: Mutex<Option<u32>>,
    refuses_messages: AtomicBool,
}

impl LocalLog for EmptyBroker {
    fn flush(&self) -> io::Result<()> {
        if let Some(left) = &mut *self.flushes_left.lock() {
            *left = left.checked_sub(1).ok_or(ErrorKind::StorageFull)?;
        }
        Ok(())
    }
    fn set_too_few_copies(&self, are_too_few: bool) {
        self.refuses_messages.store(are_too_few, SeqCst);
    }
    fn start(&self) -> PhysicalOffset {
        PhysicalOffset(0)
    }
    fn end(&self) -> PhysicalOffset {
        PhysicalOffset(0)
    }
    fn first_piece(&self, _: &Range<PhysicalOffset>) -> Option<Bytes> {
        None
    }
    fn read(&self, _: PhysicalOffset, _: u32) -> Option<Bytes> {
        None
    }
    fn replicate(&self, _: PhysicalOffset, _: &Bytes) -> io::Result<()> {
        Ok(())
    }
    fn cut(&self, _: PhysicalOffset) -> io::Result<()> {
        Ok(())
    }
    fn restart_at(&self, _: PhysicalOffset) -> io::Result<()> {
        Ok(())
    }
    fn commit(&self, _: PhysicalOffset) {}
    fn is_dispatched(&self) -> bool {
        true
    }
    fn lead(&self, _: u64) -> io::Result<()> {
        Ok(())
    }
    fn follow(&self, _: u64) {}
}

impl LocalSettings for EmptyBroker {
    fn encode(&self, _: Scope) -> BoxFuture<'_, Vec<u8>> {
        Box::pin(async { Vec::new() })
    }
    fn adopt(&self, _: Vec<u8>) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }
}

impl FlushWork for EmptyBroker {
    fn run(&self, work: Box<dyn FnOnce() + Send>) {
        tokio::spawn(async { work() });
    }
}

fn entry(index: u64) -> LogId {
    LogId { leader_id: CommittedLeaderId { term: TERM }, index }
}

fn vote() -> Vote {
    Vote::new_committed(TERM, 0)
}

/// Member 0, which has not flushed its entries.
struct PairLeader {
    copies: CopyTracker,
    storage: Arc<Storage>,
    broker: Arc<EmptyBroker>,
    _dir: TempDir,
}

impl PairLeader {
    fn new(flush: FlushMode) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut raft_log = RaftLog::open(Arc::new(OsDisk), dir.path().join("group"), 16).unwrap();
        raft_log.save_vote(vote()).unwrap();
        let voters = BTreeSet::from([0, COPY, FIRST_WITNESS]);
        let payload = EntryPayload::Membership(Membership::new_with_defaults(vec![voters], []));
        raft_log.append(&Entry { log_id: entry(0), payload }).unwrap();
        for index in 1..=LAST {
            raft_log.append(&Entry::new_blank(entry(index))).unwrap();
        }
        let broker = Arc::new(EmptyBroker::default());
        let storage = Arc::new(Storage {
            member: 0,
            raft_log: raft_log.into(),
            log: broker.clone(),
            settings: broker.clone(),
            led: TERM.into(),
            applied: 0.into(),
            closing: false.into(),
            flush,
            flusher: broker.clone(),
            pending_flushes: Mutex::default(),
            boot: String::new(),
        });
        Self {
            copies: CopyTracker::new(storage.clone(), Timing::default()),
            storage,
            broker,
            _dir: dir,
        }
    }

    fn copy_responds(&self, index: u64, answer: &io::Result<Response>) {
        let sent = self.copies.sending(COPY, vote(), Some(entry(index)));
        self.copies.record_response(&sent, answer);
    }

    fn copy_confirms(&self, index: u64) {
        self.copy_responds(index, &Ok(Response::Append(Success)));
    }

    fn copy_fails(&self, kind: ErrorKind) {
        self.copy_responds(LAST, &Err(kind.into()));
    }

    fn lose_copy(&self) {
        self.copy_fails(ErrorKind::ConnectionRefused);
        self.copy_fails(ErrorKind::ConnectionRefused);
    }

    fn is_copy_in_sync(&self) -> bool {
        self.copies.in_sync(TERM) == [COPY]
    }

    /// The index that the witness may know; `TimedOut` if the witness has to wait for `least`.
    async fn report(&self, least: u64) -> Result<u64, ErrorKind> {
        let report = timeout(LONG, self.copies.next_report(FIRST_WITNESS, vote(), entry(least)));
        let report = report.await.map_err(|_| ErrorKind::TimedOut)?;
        report.map(|entry| entry.index).map_err(|error| error.kind())
    }

    async fn watch_for(&self, time: Duration) {
        timeout(time, self.copies.watch()).await.unwrap_err();
    }
}

#[tokio::test(start_paused = true)]
async fn the_witness_learns_only_of_entries_that_the_other_copy_has() {
    let leader = PairLeader::new(FlushMode::Async);
    assert_eq!(leader.report(1).await, Err(ErrorKind::TimedOut));
    leader.copy_confirms(3);
    assert_eq!(leader.report(1).await, Ok(3));
    assert_eq!(leader.report(4).await, Err(ErrorKind::TimedOut));
}

#[tokio::test(start_paused = true)]
async fn single_failures_and_timeouts_do_not_leave_the_leader_alone() {
    let leader = PairLeader::new(FlushMode::Async);
    leader.copy_fails(ErrorKind::ConnectionReset);
    leader.copy_confirms(3);
    leader.copy_fails(ErrorKind::ConnectionReset);
    leader.copy_fails(ErrorKind::TimedOut);
    assert!(leader.is_copy_in_sync());
    leader.copy_fails(ErrorKind::ConnectionReset);
    assert!(!leader.is_copy_in_sync());
}

#[tokio::test(start_paused = true)]
async fn the_witness_learns_of_no_entry_that_the_leader_has_not_flushed() {
    for flush in [FlushMode::Async, FlushMode::Sync] {
        let leader = PairLeader::new(flush);
        // Only with `SYNC_FLUSH` are confirmed entries on disk.
        let confirmed = if flush == FlushMode::Sync { 2 } else { LAST };
        leader.storage.raft_log.lock().confirm(Some(entry(confirmed))).unwrap();
        *leader.broker.flushes_left.lock() = Some(0);
        leader.copy_confirms(LAST);
        assert_eq!(leader.report(3).await, Err(ErrorKind::StorageFull));
        // Entries can arrive during the first flush of a lone leader, so it needs a second one.
        *leader.broker.flushes_left.lock() = Some(1);
        leader.lose_copy();
        assert_eq!(leader.report(3).await, Err(ErrorKind::StorageFull));
        assert!(!leader.storage.raft_log.lock().is_alone());
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_is_replaced_before_its_flush_reports_nothing() {
    let leader = PairLeader::new(FlushMode::Async);
    leader.copy_confirms(3);
    let mut report = pin!(leader.report(3));
    assert_eq!(report.as_mut().now_or_never(), None);
    leader.storage.raft_log.lock().save_vote(Vote::new(TERM + 1, COPY)).unwrap();
    assert_eq!(report.await, Err(ErrorKind::Other));
    assert_eq!(leader.report(4).await, Err(ErrorKind::Other));
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_stops_reports_nothing() {
    let leader = PairLeader::new(FlushMode::Async);
    leader.lose_copy();
    leader.storage.closing.store(true, SeqCst);
    assert_eq!(leader.report(1).await, Err(ErrorKind::Other));
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_returns_during_the_flush_is_not_left_behind() {
    let leader = PairLeader::new(FlushMode::Async);
    leader.lose_copy();
    let mut report = pin!(leader.report(1));
    assert_eq!(report.as_mut().now_or_never(), None);
    leader.copy_confirms(3);
    assert_eq!(report.await, Ok(3));
}

#[tokio::test(start_paused = true)]
async fn a_lone_leader_flushes_each_entry_until_the_copy_has_caught_up() {
    let leader = PairLeader::new(FlushMode::Async);
    leader.lose_copy();
    assert_eq!(leader.report(1).await, Ok(LAST));
    for index in [LAST - 1, LAST] {
        leader.copy_confirms(index);
        leader.watch_for(Duration::from_millis(200)).await;
        assert_eq!(leader.storage.raft_log.lock().is_alone(), index < LAST);
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_needs_two_copies_refuses_messages_before_it_commits_alone() {
    let leader = PairLeader::new(FlushMode::Async);
    leader.copies.rules.lock().refuses_messages = true;
    leader.lose_copy();
    assert_eq!(leader.report(1).await, Ok(LAST));
    assert!(leader.broker.refuses_messages.load(SeqCst));
    for index in [LAST - 1, LAST] {
        leader.copy_confirms(index);
        leader.copies.apply_rules(TERM);
        assert_eq!(leader.broker.refuses_messages.load(SeqCst), index < LAST);
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_has_lost_entries_is_in_sync_when_it_has_the_reported_ones_again() {
    let leader = PairLeader::new(FlushMode::Async);
    let overtaken = leader.copies.sending(COPY, vote(), Some(entry(LAST)));
    assert!(!leader.is_copy_in_sync());
    leader.copy_confirms(3);
    assert_eq!(leader.report(3).await, Ok(3));
    leader.copy_responds(3, &Ok(Response::Append(Conflict)));
    leader.copies.record_response(&overtaken, &Ok(Response::Append(Success)));
    leader.copy_confirms(2);
    assert!(!leader.is_copy_in_sync());
    leader.copy_confirms(3);
    assert!(leader.is_copy_in_sync());
}

#[tokio::test(start_paused = true)]
async fn a_silent_copy_is_not_in_sync_until_it_answers_quickly() {
    let leader = PairLeader::new(FlushMode::Async);
    leader.copy_confirms(LAST);
    let sent = leader.copies.sending(COPY, vote(), Some(entry(LAST)));
    leader.watch_for(LONG).await;
    leader.copies.record_response(&sent, &Ok(Response::Append(Success)));
    assert!(!leader.is_copy_in_sync());
    leader.copy_confirms(LAST);
    assert!(leader.is_copy_in_sync());
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_answers_only_heartbeats_is_not_in_sync() {
    let leader = PairLeader::new(FlushMode::Async);
    for _ in 0..20 {
        leader.watch_for(Duration::from_millis(100)).await;
        leader.copy_confirms(3);
    }
    assert!(!leader.is_copy_in_sync());
}

#[tokio::test(start_paused = true)]
async fn answers_of_an_earlier_term_do_not_count() {
    let leader = PairLeader::new(FlushMode::Async);
    // The second answers arrive after the next term has begun.
    for _ in 0..2 {
        leader.copy_confirms(LAST);
        leader.copies.record_report(FIRST_WITNESS, vote(), Some(entry(LAST)));
        assert!(leader.copies.in_sync(TERM + 1).is_empty());
        assert_eq!(
            leader.copies.recorded_by(FIRST_WITNESS, Vote::new_committed(TERM + 1, 0)),
            None
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_witness_counts_only_while_it_answers() {
    let copies = PairLeader::new(FlushMode::Async).copies;
    assert_eq!(copies.contact(TERM, FIRST_WITNESS), Contact::Awaited);
    copies.record_report(FIRST_WITNESS, vote(), None);
    assert_eq!(copies.contact(TERM, FIRST_WITNESS), Contact::Answers);
    sleep(LONG).await;
    assert_eq!(copies.contact(TERM, FIRST_WITNESS), Contact::Missing);
}

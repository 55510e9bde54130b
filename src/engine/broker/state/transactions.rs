//! Remembers which transactions are decided, and which copy of a half message is the current one.
//!
//! Each check stores a new copy of a half message, and a producer can name any copy in its
//! decision. All copies have the same *origin*: the log offset of the first one. The state record
//! about a decision always names the current copy, so that the checks of rmq and of Apache see it.
//!
//! The ledger is derived from the two topics of transactions, from the progress of the checks on.
//! Every half message before this progress is decided, is discarded, or has a later copy.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use tokio::sync::watch;

use super::appends::NotPut;
use rmq_protocol::message::record::Record;
use rmq_protocol::names::{PhysicalOffset, QueueOffset};

/// The consumer group whose offsets are the progress of the checks.
pub const CHECK_GROUP: &str = "CID_RMQ_SYS_TRANS";
/// Longest wait for the ledger. Another network thread makes its decision within this time.
const LOCK_TIMEOUT: Duration = Duration::from_micros(100);

/// The decision of a producer about a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    Commit,
    Rollback,
}

/// One copy of a half message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Half {
    pub origin: PhysicalOffset,
    pub offset: QueueOffset,
    pub physical: PhysicalOffset,
}

impl Half {
    /// Copies name their origin in a field that half messages do not use otherwise.
    pub fn of(record: &Record<'_>) -> Self {
        let offset = record.queue_offset;
        let physical = record.physical_offset;
        let named = record.prepared_transaction_offset;
        Self { origin: if named.0 > 0 { named.plus(-1) } else { physical }, offset, physical }
    }

    /// The value of that field in a copy. It is the origin plus 1, because 0 means none.
    pub fn origin_field(&self) -> PhysicalOffset {
        self.origin.plus(1)
    }
}

/// The state of a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    Open,
    /// There is a later copy.
    Copied,
    /// The transaction has ended, with this decision if it is known.
    Ended(Option<Decision>),
}

/// The transactions from the progress of the checks on.
#[derive(Default)]
pub struct Ledger {
    progress: QueueOffset,
    ended: BTreeMap<QueueOffset, Option<Decision>>,
    /// The newest copy for each origin that has copies.
    newest: HashMap<PhysicalOffset, Half>,
}

impl Ledger {
    /// The newest copy of the half message at `origin`, if it has copies.
    pub fn newest(&self, origin: PhysicalOffset) -> Option<Half> {
        self.newest.get(&origin).copied()
    }

    pub fn standing(&self, half: &Half) -> Standing {
        match self.ended.get(&half.offset) {
            _ if self.newest(half.origin).is_some_and(|copy| copy.physical > half.physical) => {
                Standing::Copied
            }
            Some(decision) => Standing::Ended(*decision),
            None if half.offset < self.progress => Standing::Ended(None),
            None => Standing::Open,
        }
    }

    /// Records a new copy.
    pub fn copied(&mut self, copy: Half) {
        debug_assert!(copy.origin != copy.physical);
        self.newest.insert(copy.origin, copy);
    }

    /// Records that the transaction whose current copy is at `offset` has ended.
    pub fn end(&mut self, offset: QueueOffset, decision: Option<Decision>) {
        self.ended.insert(offset, decision);
    }

    /// Undoes [`Ledger::end`], because the decision was not stored.
    pub fn reopen(&mut self, offset: QueueOffset) {
        self.ended.remove(&offset);
    }

    /// Forgets the copies before `progress`.
    pub fn pass(&mut self, progress: QueueOffset) {
        self.progress = progress;
        self.ended = self.ended.split_off(&progress);
        self.newest.retain(|_, copy| copy.offset >= progress);
    }
}

/// The result of the append of a decision; `None` until it is known.
pub type DecisionResult = Option<Result<(), NotPut>>;

/// When the broker asks producers about open transactions.
pub struct Checks {
    /// Held during a round of checks.
    pub round: Mutex<()>,
    pub pause: watch::Sender<Pause>,
    /// For each fast-forward, its place in the log and its time in ms. Earlier transactions count as that much older.
    advances: Mutex<Vec<(PhysicalOffset, i64)>>,
}

/// The time between two rounds of checks.
#[derive(Clone, Copy)]
pub struct Pause {
    began: Instant,
    /// The part that fast-forwards have skipped.
    pub skipped: Duration,
}

impl Pause {
    pub fn begin() -> Self {
        Self { began: Instant::now(), skipped: Duration::ZERO }
    }

    /// The time until the next round, if rounds are `interval` apart.
    pub fn remaining(self, interval: Duration) -> Duration {
        interval.saturating_sub(self.began.elapsed() + self.skipped)
    }
}

impl Default for Checks {
    fn default() -> Self {
        Self {
            round: Mutex::default(),
            pause: watch::Sender::new(Pause::begin()),
            advances: Mutex::default(),
        }
    }
}

impl Checks {
    /// Makes the transactions that began before `end` in the log `ms` older. `None` means that none is open.
    pub fn advance_ages(&self, end: Option<PhysicalOffset>, ms: i64) {
        let mut advances = self.advances.lock();
        match end {
            Some(end) => advances.push((end, ms)),
            None => advances.clear(),
        }
    }

    /// The milliseconds by which fast-forwards have aged the transaction of `half`.
    pub fn advance_of(&self, half: &Half) -> i64 {
        let advances = self.advances.lock();
        advances.iter().filter(|(end, _)| half.origin < *end).map(|(_, ms)| ms).sum()
    }
}

/// The ledger of a master. Blocking threads also hold it while they store a copy, so others must not wait for it.
#[derive(Default)]
pub struct Transactions {
    ledger: Mutex<Option<Ledger>>,
    /// The decisions in the ledger that are not known to be stored, by the offset of their half message.
    /// Locked after `ledger`.
    pub unconfirmed: Mutex<HashMap<QueueOffset, watch::Receiver<DecisionResult>>>,
    pub checks: Checks,
}

impl Transactions {
    /// Locks the ledger. Calls `load` if this is its first use since the broker became the master.
    pub fn lock<E>(
        &self,
        load: impl FnOnce() -> Result<Ledger, E>,
    ) -> Result<MappedMutexGuard<'_, Ledger>, E> {
        let mut ledger = self.ledger.lock();
        let loaded = ledger.take().map_or_else(load, Ok)?;
        Ok(MutexGuard::map(ledger, |ledger| ledger.insert(loaded)))
    }

    /// Locks the ledger if it is loaded and free.
    pub fn try_lock(&self) -> Option<MappedMutexGuard<'_, Ledger>> {
        MutexGuard::try_map(self.ledger.try_lock_for(LOCK_TIMEOUT)?, Option::as_mut).ok()
    }

    /// Drops the ledger, because another master may have changed the log.
    pub fn forget(&self) {
        let mut ledger = self.ledger.lock();
        *ledger = None;
        self.unconfirmed.lock().clear();
    }
}

#[cfg(test)]
mod tests {
    use super::{Decision, Half, Ledger, Standing};
    use rmq_protocol::names::{PhysicalOffset, QueueOffset};

    #[test]
    fn a_transaction_stays_ended_when_the_checks_pass_it() {
        let half = |offset| {
            let physical = PhysicalOffset(100 * offset);
            Half { origin: PhysicalOffset(0), offset: QueueOffset(offset), physical }
        };
        let mut ledger = Ledger::default();
        ledger.copied(half(5));
        ledger.pass(QueueOffset(1));
        assert_eq!([0, 5].map(|at| ledger.standing(&half(at))), [Standing::Copied, Standing::Open]);
        ledger.end(QueueOffset(5), Some(Decision::Rollback));
        assert_eq!(ledger.standing(&half(5)), Standing::Ended(Some(Decision::Rollback)));
        ledger.pass(QueueOffset(6));
        assert_eq!([0, 5].map(|at| ledger.standing(&half(at))), [Standing::Ended(None); 2]);
    }
}

//! Tracks how much of the log the slaves have acknowledged, and notifies send requests that wait
//! for a slave (`HAService.GroupTransferService`).
//!
//! Nothing is persisted. Invariants: `furthest`, the highest acknowledged offset, never decreases;
//! no send request waits for an offset that was already acknowledged; every waiting send request is
//! notified exactly once.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::slave_list::{Link, SlaveList};
use rmq_protocol::names::PhysicalOffset;

/// Interval at which waiters are checked for timeouts.
const EXPIRY_INTERVAL: Duration = Duration::from_millis(50);

/// Called once, with true if a slave has the data, and with false otherwise.
pub type OnCopied = Box<dyn FnOnce(bool) + Send>;

/// The progress that slaves have reported to a master.
#[derive(Default)]
pub struct Acknowledged {
    connected: AtomicUsize,
    pub slaves: SlaveList,
    /// On a slave: the connection on which it acknowledges.
    pub master: Mutex<Link>,
    /// The highest offset that any slave has acknowledged (`push2SlaveMaxOffset`).
    furthest: AtomicI64,
    /// The highest offset from which any slave has requested the log. It shows how far behind the
    /// slaves are, but acknowledges nothing: a slave may have messages before it that this master
    /// does not have.
    requested: AtomicI64,
    waiting: Mutex<Waiting>,
    /// Notified when the first waiter is added.
    someone_waits: Notify,
}

#[derive(Default)]
struct Waiting {
    /// Waiters by offset, and for the same offset in order of arrival.
    by_offset: BTreeMap<(PhysicalOffset, u64), Waiter>,
    next: u64,
}

struct Waiter {
    deadline: Instant,
    notify: OnCopied,
}

impl Acknowledged {
    /// Number of slaves that are connected and have requested the log.
    pub fn connected(&self) -> usize {
        self.connected.load(Ordering::Acquire)
    }

    /// The highest offset that any slave has acknowledged.
    pub fn furthest(&self) -> PhysicalOffset {
        PhysicalOffset(self.furthest.load(Ordering::Acquire))
    }

    /// Whether a slave will probably have the log up to `end` soon: at least one is connected, and
    /// the slaves are less than `fall_behind_max` bytes behind (`haSlaveFallbehindMax`).
    pub fn can_follow(&self, end: PhysicalOffset, fall_behind_max: i64) -> bool {
        let requested = PhysicalOffset(self.requested.load(Ordering::Acquire));
        self.connected() > 0 && end.since(self.furthest().max(requested)) < fall_behind_max
    }

    /// Calls `notify` with true as soon as a slave has the log up to `end`, or with false after
    /// `timeout`. May call it before returning.
    pub fn wait(&self, end: PhysicalOffset, timeout: Duration, notify: OnCopied) {
        {
            let mut waiting = self.waiting.lock();
            // Checked under the lock, so that no report is missed: `reported` first raises
            // `furthest`, then locks.
            if self.furthest() < end {
                let place = (end, waiting.next);
                waiting.next += 1;
                let waiter = Waiter { deadline: Instant::now() + timeout, notify };
                if waiting.by_offset.is_empty() {
                    self.someone_waits.notify_one();
                }
                waiting.by_offset.insert(place, waiter);
                return;
            }
        }
        notify(true);
    }

    /// A slave has acknowledged the log up to `offset`.
    pub(super) fn reported(&self, offset: PhysicalOffset) {
        let before = self.furthest.fetch_max(offset.0, Ordering::AcqRel);
        if before >= offset.0 {
            return;
        }
        let reached = {
            let mut waiting = self.waiting.lock();
            let later = waiting.by_offset.split_off(&(offset, u64::MAX));
            std::mem::replace(&mut waiting.by_offset, later)
        };
        for waiter in reached.into_values() {
            (waiter.notify)(true);
        }
    }

    /// Counts a slave as connected until the returned value is dropped. `requested` is the offset from
    /// which it requests the log.
    pub(super) fn connect(&self, requested: PhysicalOffset) -> Connected<'_> {
        self.requested.fetch_max(requested.0, Ordering::AcqRel);
        self.connected.fetch_add(1, Ordering::AcqRel);
        Connected(self)
    }

    /// Notifies waiters after their timeout. Never returns.
    pub(super) async fn expire(&self) {
        loop {
            self.someone_waits.notified().await;
            loop {
                tokio::time::sleep(EXPIRY_INTERVAL).await;
                let (late, is_empty) = self.take_expired(Instant::now());
                for waiter in late {
                    (waiter.notify)(false);
                }
                if is_empty {
                    break;
                }
            }
        }
    }

    fn take_expired(&self, now: Instant) -> (Vec<Waiter>, bool) {
        let mut waiting = self.waiting.lock();
        let waiters = waiting.by_offset.iter();
        let late: Vec<_> =
            waiters.filter(|(_, waiter)| waiter.deadline <= now).map(|(place, _)| *place).collect();
        let late = late.iter().filter_map(|place| waiting.by_offset.remove(place)).collect();
        (late, waiting.by_offset.is_empty())
    }

    /// Notifies all waiters that no slave has their data, because the master stops.
    pub(super) fn fail_all(&self) {
        let all = std::mem::take(&mut self.waiting.lock().by_offset);
        for waiter in all.into_values() {
            (waiter.notify)(false);
        }
    }
}

/// Counts one connected slave until it is dropped.
pub(super) struct Connected<'a>(&'a Acknowledged);

impl Drop for Connected<'_> {
    fn drop(&mut self) {
        self.0.connected.fetch_sub(1, Ordering::AcqRel);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use parking_lot::Mutex;

    use super::Acknowledged;
    use rmq_protocol::names::PhysicalOffset;

    type Outcomes = Arc<Mutex<Vec<(i64, bool)>>>;

    fn wait(acknowledged: &Acknowledged, outcomes: &Outcomes, end: i64, timeout: Duration) {
        let outcomes = outcomes.clone();
        let notify = Box::new(move |has| outcomes.lock().push((end, has)));
        acknowledged.wait(PhysicalOffset(end), timeout, notify);
    }

    #[test]
    fn a_report_notifies_all_waiters_up_to_its_offset() {
        let acknowledged = Acknowledged::default();
        let outcomes = Outcomes::default();
        for end in [30, 10, 20, 20] {
            wait(&acknowledged, &outcomes, end, Duration::from_secs(100));
        }
        acknowledged.reported(PhysicalOffset(9));
        assert_eq!(*outcomes.lock(), []);
        acknowledged.reported(PhysicalOffset(20));
        // The report of a slower slave does not lower the offset.
        acknowledged.reported(PhysicalOffset(5));
        assert_eq!(*outcomes.lock(), [(10, true), (20, true), (20, true)]);
        wait(&acknowledged, &outcomes, 15, Duration::ZERO);
        assert_eq!(outcomes.lock().last(), Some(&(15, true)));
        acknowledged.fail_all();
        assert_eq!(outcomes.lock().last(), Some(&(30, false)));
    }

    #[test]
    fn a_slave_that_is_missing_or_far_behind_is_not_waited_for() {
        let acknowledged = Acknowledged::default();
        assert!(!acknowledged.can_follow(PhysicalOffset(1), 100));
        let slave = acknowledged.connect(PhysicalOffset(50));
        assert!(acknowledged.can_follow(PhysicalOffset(149), 100));
        assert!(!acknowledged.can_follow(PhysicalOffset(150), 100));
        assert_eq!(acknowledged.furthest(), PhysicalOffset(0));
        acknowledged.reported(PhysicalOffset(51));
        assert!(acknowledged.can_follow(PhysicalOffset(150), 100));
        drop(slave);
        assert!(!acknowledged.can_follow(PhysicalOffset(60), 100));
    }

    #[tokio::test]
    async fn a_waiter_is_notified_after_its_timeout() {
        let acknowledged = Arc::new(Acknowledged::default());
        let outcomes = Outcomes::default();
        let expiring = tokio::spawn({
            let acknowledged = acknowledged.clone();
            async move { acknowledged.expire().await }
        });
        wait(&acknowledged, &outcomes, 1, Duration::from_secs(100));
        wait(&acknowledged, &outcomes, 2, Duration::ZERO);
        while outcomes.lock().is_empty() {
            tokio::task::yield_now().await;
        }
        assert_eq!(*outcomes.lock(), [(2, false)]);
        expiring.abort();
    }
}

//! Records what the replication connections of a broker have transferred, for operators.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use parking_lot::Mutex;

use rmq_protocol::names::PhysicalOffset;
use rmq_util::clock::TimestampMs;

/// The state of one connection between a master and a slave.
#[derive(Clone, Copy, Debug, Default)]
pub struct Link {
    /// The offset in the last report of the slave; `None` before the first.
    pub reported: Option<PhysicalOffset>,
    pub reported_at: TimestampMs,
    /// On a master: offset of the next byte to send.
    pub next: PhysicalOffset,
    /// When the last data or heartbeat of the master was sent or received.
    pub transferred_at: TimestampMs,
    /// On a slave: whether the master has the slave's log.
    pub comparison: Comparison,
    /// On a slave: whether it no longer connects, because its log does not match that of the master.
    pub has_stopped: bool,
    /// Bytes in the second of `transferred_at`, and in the second before.
    bytes: [i64; 2],
}

/// The result of comparing the log of a slave with that of its master.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Comparison {
    /// The master has sent nothing since the start of the slave.
    #[default]
    Never,
    /// The logs were equal at this time, on the connection that is still open.
    Equal(TimestampMs),
    /// The logs differ, or the master may have been replaced since they were equal.
    Doubtful,
}

impl Link {
    pub fn report(&mut self, offset: PhysicalOffset) {
        self.reported = Some(offset);
        self.reported_at = TimestampMs::now();
    }

    pub fn transfer(&mut self, bytes: usize, now: TimestampMs) {
        if self.seconds_until(now) != 0 {
            self.bytes = [0, self.bytes_per_second(now)];
        }
        self.bytes[0] += bytes as i64;
        self.transferred_at = now;
    }

    /// Bytes in the last complete second.
    pub fn bytes_per_second(&self, now: TimestampMs) -> i64 {
        match self.seconds_until(now) {
            0 => self.bytes[1],
            1 => self.bytes[0],
            _ => 0,
        }
    }

    fn seconds_until(&self, now: TimestampMs) -> i64 {
        now.0 / 1000 - self.transferred_at.0 / 1000
    }
}

/// The connections of a master to its slaves.
#[derive(Default)]
pub struct SlaveList(Mutex<BTreeMap<SocketAddr, Arc<Mutex<Link>>>>);

/// The row of one connection. It is removed when the value is dropped.
pub struct Row<'l> {
    list: &'l SlaveList,
    address: SocketAddr,
    pub link: Arc<Mutex<Link>>,
}

impl SlaveList {
    /// Adds the row of a slave.
    pub fn row(&self, address: SocketAddr) -> Row<'_> {
        let link = self.0.lock().entry(address).or_default().clone();
        Row { list: self, address, link }
    }

    /// Whether a connected slave has not copied the log up to `end` yet.
    pub fn any_lacks(&self, end: PhysicalOffset) -> bool {
        self.0.lock().values().any(|link| link.lock().reported.is_some_and(|copied| copied < end))
    }

    pub fn all(&self) -> Vec<(SocketAddr, Link)> {
        self.0.lock().iter().map(|(address, link)| (*address, *link.lock())).collect()
    }
}

impl Drop for Row<'_> {
    fn drop(&mut self) {
        self.list.0.lock().remove(&self.address);
    }
}

#[cfg(test)]
mod tests {
    use super::{Link, TimestampMs};

    #[test]
    fn the_rate_is_that_of_the_last_complete_second() {
        let mut link = Link::default();
        for (bytes, at) in [(1, 5100), (2, 5900), (40, 6000)] {
            link.transfer(bytes, TimestampMs(at));
        }
        assert_eq!([6999, 7000, 8000].map(|at| link.bytes_per_second(TimestampMs(at))), [3, 40, 0]);
    }
}

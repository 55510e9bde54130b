//! Unique message ids, which clients create (`remoting.md` 3.4, Apache's `MessageClientIDSetter`).
//!
//! | bytes | content |
//! |---|---|
//! | 4 or 16 | IP address of the client |
//! | 2 | lower half of the process id |
//! | 4 | number that distinguishes the generators of one process; Java uses a hash code |
//! | 4 | milliseconds since the start of the month, in the client's time zone |
//! | 2 | counter |
//!
//! An id is written in upper-case hexadecimal. The message ids that brokers assign are created in
//! `record.rs`.

use std::net::IpAddr;
use std::sync::atomic::{AtomicU16, Ordering};

use jiff::tz::TimeZone;
use jiff::{Span, Timestamp, ZonedDateTime};
use parking_lot::RwLock;

use super::record::upper_hex;
use rmq_util::clock::TimestampMs;
use rmq_util::time_zone;

/// Generates unique ids for one client.
#[derive(Debug)]
pub struct UniqueIds {
    prefix: Vec<u8>,
    zone: TimeZone,
    month: RwLock<Month>,
    counter: AtomicU16,
}

/// Start of a month and of the next one.
#[derive(Clone, Copy, Debug)]
struct Month {
    start: TimestampMs,
    end: TimestampMs,
}

/// If the clock is set back to more than this time before the start of the month, ids are based on
/// the earlier month (Java's limit). Otherwise, they would differ only in their 16-bit counter.
const LONGEST_STEP_BACK_MS: i64 = 1_000_000;

impl Month {
    fn of(now: TimestampMs, zone: &TimeZone) -> Self {
        let first = start_of_month(now, zone);
        let next = first.checked_add(Span::new().months(1)).unwrap_or_else(|_| first.clone());
        Self { start: millis(&first), end: millis(&next) }
    }
}

impl UniqueIds {
    /// Generates ids for the client at `address` with process id `pid`. `maker` distinguishes
    /// several generators in one process.
    pub fn new(address: IpAddr, pid: u32, maker: u32) -> Self {
        Self::in_zone(address, pid, maker, time_zone::local())
    }

    fn in_zone(address: IpAddr, pid: u32, maker: u32, zone: TimeZone) -> Self {
        let mut prefix = match address {
            IpAddr::V4(ip) => ip.octets().to_vec(),
            IpAddr::V6(ip) => ip.octets().to_vec(),
        };
        prefix.extend_from_slice(&(pid as u16).to_be_bytes());
        prefix.extend_from_slice(&maker.to_be_bytes());
        let month = RwLock::new(Month::of(TimestampMs::now(), &zone));
        Self { prefix, zone, month, counter: AtomicU16::new(0) }
    }

    /// The next id.
    pub fn next(&self) -> String {
        self.next_at(TimestampMs::now())
    }

    fn next_at(&self, now: TimestampMs) -> String {
        let mut month = *self.month.read();
        if now >= month.end || month.start.since(now) > LONGEST_STEP_BACK_MS {
            month = Month::of(now, &self.zone);
            *self.month.write() = month;
        }

        // A time shortly before the start of the month counts as its start.
        let elapsed = now.since(month.start).max(0) as u32;
        let counter = self.counter.fetch_add(1, Ordering::Relaxed);
        let mut id = Vec::with_capacity(self.prefix.len() + 6);
        id.extend_from_slice(&self.prefix);
        id.extend_from_slice(&elapsed.to_be_bytes());
        id.extend_from_slice(&counter.to_be_bytes());
        upper_hex(&id)
    }
}

fn start_of_month(time: TimestampMs, zone: &TimeZone) -> ZonedDateTime {
    let time = Timestamp::from_millisecond(time.0).unwrap_or(Timestamp::UNIX_EPOCH);
    let time = time.to_zoned_datetime(zone.clone());
    time.first_of_month().and_then(|first| first.start_of_day()).unwrap_or(time)
}

fn millis(time: &ZonedDateTime) -> TimestampMs {
    TimestampMs(time.timestamp().as_millisecond())
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use jiff::tz::TimeZone;

    use super::UniqueIds;
    use rmq_util::clock::TimestampMs;

    /// Unique id that a Java client 4.9.7 created in UTC. The message has a born timestamp 1 ms
    /// later.
    const ID: &str = "FD000000000000000000000000000002392A5FFD2B276723AB0A0000";
    const MADE: TimestampMs = TimestampMs(1_795_221_590_794);

    fn ids() -> UniqueIds {
        let address: IpAddr = "fd00::2".parse().unwrap();
        UniqueIds::in_zone(address, 0x392A, 0x5FFD_2B27, TimeZone::UTC)
    }

    #[test]
    fn an_id_is_made_as_java_makes_it() {
        let ids = ids();
        assert_eq!(ids.next_at(MADE), ID);
        assert!(ids.next_at(MADE).ends_with("0001"));
    }

    #[test]
    fn a_new_month_starts_from_zero() {
        let ids = ids();
        let december = TimestampMs(1_796_083_200_000);
        assert_eq!(&ids.next_at(december)[44..52], "00000000");
        assert_eq!(&ids.next_at(TimestampMs(december.0 - 1))[44..52], "00000000");
        let january = TimestampMs(december.0 + 31 * 86_400_000 + 5);
        assert_eq!(&ids.next_at(january)[44..52], "00000005");
    }
}

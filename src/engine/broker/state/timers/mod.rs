//! Delivers messages at any time that their producer sets, to the millisecond (timer messages of
//! RocketMQ 5).
//!
//! Until then, a message is in the topic `rmq_sys_wheel_timer`, as in Apache. The queue of this topic
//! is also the list of what is due when: the last field of each unit is the due time. `schedule/`
//! sorts this list, and `state.rs` delivers the messages. `operations/rescue.rs` keeps the messages
//! that still wait when their log file is deleted.

pub mod apache_files;
pub mod levels;
pub mod records;
pub mod schedule;
pub mod state;

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::timers::state::{QUEUE, State};
use crate::state::appends::hidden_messages::Redirect;
use rmq_protocol::frame::Response;
use rmq_protocol::message::properties::{property, property_values, with_properties};
use rmq_protocol::name_rules::TIMER_TOPIC;
use rmq_protocol::names::{PhysicalOffset, QueueId, QueueOffset};
use rmq_protocol::request::responses::ResponseCode;
use rmq_store::{Arrivals, Store};
use rmq_util::clock::TimestampMs;

/// Longest delay: a year.
const LONGEST_DELAY_MS: i64 = rmq_protocol::delay_level::LONGEST_DELAY.as_millis() as i64;
/// Share of the disk from which new timer messages are refused. Cleaning cannot free their space.
const DISK_PERCENT: u64 = 40;
/// Shortest time over which rates are computed.
const RATE_PERIOD: Duration = Duration::from_secs(10);

/// The timer messages of a broker.
#[derive(Default)]
pub struct Timers {
    /// The state of the delivery; `None` while this broker delivers nothing. Locked across disk
    /// I/O, by a round of deliveries or by cleaning.
    pub(crate) state: Mutex<Option<State>>,
    /// Number of waiting messages after the last round.
    waiting: AtomicUsize,
    /// The state after the last round, and two earlier ones, 10 s or more apart, for rates.
    samples: Mutex<Option<[Sample; 3]>>,
    /// Whether the waiting messages had reached their share of the disk after the last round.
    is_full: AtomicBool,
    /// Notified when a message arrives in the timer topic.
    pub(crate) news: Notify,
    /// Implements [`Timers::keep_before`]. It needs other state of the broker, so the broker sets it.
    pub(crate) rescue: OnceLock<Box<dyn Fn(PhysicalOffset) -> bool + Send + Sync>>,
}

/// The state of the delivery after a round.
#[derive(Clone, Copy)]
struct Sample {
    taken: Instant,
    /// Offset in the timer topic up to which messages were read.
    read: QueueOffset,
    waiting: usize,
    next_due: Option<TimestampMs>,
}

/// How the delivery of timer messages keeps up.
#[derive(Default)]
pub(crate) struct Pace {
    /// The due time of the next message, which may be a recalled one.
    pub next_due: Option<TimestampMs>,
    /// How long the next message is overdue.
    pub late_ms: i64,
    /// Messages in the timer topic that the delivery has not read yet.
    pub unread: i64,
    pub read_per_second: f64,
    pub delivered_per_second: f64,
}

impl Timers {
    /// Returns the pace over the last 10 to 20 seconds in which rounds took place.
    pub(crate) fn pace(&self, store: &Store) -> Pace {
        let Some([last, _, first]) = *self.samples.lock() else { return Pace::default() };
        let seconds = first.taken.elapsed().max(RATE_PERIOD).as_secs_f64();
        let read = last.read.since(first.read).max(0) as f64;
        let delivered = read + first.waiting as f64 - last.waiting as f64;
        Pace {
            next_due: last.next_due,
            late_ms: last.next_due.map_or(0, |due| store.now().since(due).max(0)),
            unread: store.max_offset(TIMER_TOPIC, QUEUE).since(last.read).max(0),
            read_per_second: read / seconds,
            delivered_per_second: delivered.max(0.0) / seconds,
        }
    }

    /// Rescues the timer, delayed and half messages that wait before `end` in the log. Returns
    /// whether the log may be deleted up to there. Blocks.
    pub fn keep_before(&self, end: PhysicalOffset) -> bool {
        // Cleaning can begin while the broker starts.
        self.rescue.get().is_some_and(|rescue| rescue(end))
    }

    /// Number of messages that wait for their delivery time.
    pub fn waiting(&self) -> usize {
        self.waiting.load(Ordering::Acquire)
    }

    /// Drops the state of the delivery, because another master may have changed the log. Blocks.
    pub(crate) fn forget(&self) {
        *self.state.lock() = None;
    }

    /// Publishes the statistics of `state` for threads that must not wait for its lock. Blocks.
    pub(crate) fn publish(&self, store: &Store, state: Option<&State>) {
        let bytes = state.map_or(0, State::waiting_bytes);
        let total = || store.commit_log_space().map_or(0, |space| space.total());
        let is_full = bytes > store.log_file_size().min(1 << 20)
            && (1..bytes * 100 / DISK_PERCENT).contains(&total());
        self.is_full.store(is_full, Ordering::Relaxed);
        self.waiting.store(state.map_or(0, State::waiting), Ordering::Release);

        let mut samples = self.samples.lock();
        *samples = state.map(|state| {
            let read = state.progress.next;
            let waiting = state.waiting();
            let next_due = state.next_due();
            let new = Sample { taken: Instant::now(), read, waiting, next_due };
            match *samples {
                Some([_, newer, _]) if newer.taken.elapsed() >= RATE_PERIOD => [new, new, newer],
                Some([_, newer, older]) => [new, newer, older],
                None => [new; 3],
            }
        });
    }

    /// Refuses a new timer message if the waiting ones have reached their share of the disk.
    pub(crate) fn check_disk_budget(&self) -> Result<(), Response> {
        if !self.is_full.load(Ordering::Relaxed) {
            return Ok(());
        }
        let remark = format!(
            "messages with a time are refused: those that wait take {DISK_PERCENT}% of the disk"
        );
        Err(Response::refuse(ResponseCode::ServiceNotAvailable, remark))
    }

    /// Wakes the delivery if one of `arrivals` is a timer message.
    pub fn arrived(&self, arrivals: &[Arrivals]) {
        if arrivals.iter().any(|arrival| &**arrival.queue().topic() == TIMER_TOPIC) {
            self.news.notify_one();
        }
    }
}

/// The delay of a message is not allowed.
#[derive(Debug, thiserror::Error)]
#[error("the time for the delivery of the message is not a number, or more than a year ahead")]
pub struct IllegalTime;

/// When a message with these `properties` is due, if its producer has set a time.
///
/// A message that has been a timer message before has the end of its delay in `TIMER_OUT_MS`. If it
/// is sent again, the delay does not begin again.
pub fn due(properties: &str, now: TimestampMs) -> Result<Option<TimestampMs>, IllegalTime> {
    let names = [
        property::TIMER_DELAY_SECONDS,
        property::TIMER_DELAY_MS,
        property::TIMER_DELIVER_MS,
        property::TIMER_OUT_MS,
    ];
    let number = |text: &str| text.trim().parse::<i64>().map_err(|_| IllegalTime);
    let due = match property_values(properties, names) {
        [None, None, None, _] => return Ok(None),
        [None, None, Some(time), _] => number(time)?,
        [_, _, _, Some(end_of_delay)] => number(end_of_delay)?,
        [Some(seconds), _, _, None] => now.0.saturating_add(number(seconds)?.saturating_mul(1000)),
        [None, Some(ms), _, None] => now.0.saturating_add(number(ms)?),
    };
    let due = TimestampMs(due);
    if due.since(now) > LONGEST_DELAY_MS { Err(IllegalTime) } else { Ok(Some(due)) }
}

/// Refuses a message with these `properties` if its time is no number, or later than
/// `timerMaxDelaySec` allows.
pub(crate) fn check_time(
    properties: &str,
    now: TimestampMs,
    longest_seconds: Option<i32>,
) -> Result<(), Response> {
    let illegal = |remark| Response::refuse(ResponseCode::MessageIllegal, remark);
    match (due(properties, now).map_err(|error| illegal(error.to_string()))?, longest_seconds) {
        (Some(due), Some(longest)) if due.since(now) > i64::from(longest) * 1000 => {
            Err(illegal(format!("the message is due in more than {longest} s (timerMaxDelaySec)")))
        }
        _ => Ok(()),
    }
}

/// Where to store a message until it is due. `None` if it has no time, or this time has passed.
pub fn redirect(
    real_place: (&str, QueueId),
    properties: &str,
    now: TimestampMs,
) -> Result<Option<Redirect>, IllegalTime> {
    let due = due(properties, now)?.filter(|due| *due > now);
    Ok(due.map(|due| {
        // A message that Apache has delivered keeps the number of its rolls, and can be sent again.
        let changes =
            [(property::TIMER_OUT_MS, Some(&*due.to_string())), (property::TIMER_ROLL_TIMES, None)];
        let text = with_properties(properties, &changes);
        Redirect::new((TIMER_TOPIC, QUEUE), real_place, &text)
    }))
}

#[cfg(test)]
mod tests {
    use super::due;
    use rmq_protocol::message::properties::push_property;
    use rmq_util::clock::TimestampMs;

    #[test]
    fn the_first_of_the_three_properties_counts_and_a_delay_only_once() {
        let due_of = |given: &[(&str, &str)]| {
            let mut text = String::new();
            given.iter().for_each(|(name, value)| push_property(&mut text, name, value));
            due(&text, TimestampMs(1000)).map(|due| due.map(|due| due.0)).map_err(|_| ())
        };
        assert_eq!(due_of(&[("TAGS", "a")]), Ok(None));
        assert_eq!(due_of(&[("TIMER_DELIVER_MS", "1234")]), Ok(Some(1234)));
        assert_eq!(due_of(&[("TIMER_DELIVER_MS", "9"), ("TIMER_DELAY_MS", "5")]), Ok(Some(1005)));
        assert_eq!(due_of(&[("TIMER_DELAY_MS", "5"), ("TIMER_DELAY_SEC", "2")]), Ok(Some(3000)));
        assert_eq!(due_of(&[("TIMER_DELAY_SEC", "soon")]), Err(()));
        assert_eq!(due_of(&[("TIMER_DELAY_SEC", "9223372036854775807")]), Err(()));
        assert_eq!(due_of(&[("TIMER_DELAY_SEC", "2"), ("TIMER_OUT_MS", "7")]), Ok(Some(7)));
        assert_eq!(due_of(&[("TIMER_DELIVER_MS", "9"), ("TIMER_OUT_MS", "7")]), Ok(Some(9)));
        assert_eq!(due_of(&[("TIMER_OUT_MS", "7")]), Ok(None));
    }
}

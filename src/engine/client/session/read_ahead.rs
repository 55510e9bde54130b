//! Keeps a window of pulls in flight, so that a distant broker costs few round trips.
//!
//! A reader first sends an ordinary pull, which waits for rate limits and finds another broker after a
//! failure. Its response shows how many offsets and bytes a pull covers. The following offsets are then
//! divided into ranges, and each range is pulled in advance, as far as the budget of the session allows.
//!
//! If a response covers only a part of its range, only the rest is requested again. If a pull fails, the
//! reader continues with an ordinary pull.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::Session;
use super::packed_batches::has_packed_batch;
use super::read_budget::{ReadBudget, Reservation};
use super::requests::for_broker;
use rmq_protocol::bodies::groups::heartbeat::SUBSCRIBE_ALL;
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::headers::messages::pull::{PullMessageHeader, PullMessageResponseHeader};
use rmq_protocol::light::is_light_queue;
use rmq_protocol::message::record::Record;
use rmq_protocol::message::sys_flag;
use rmq_protocol::names::{BrokerName, QueueOffset};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

/// Maximum number of bytes that are read ahead in one queue.
const MAX_BYTES_PER_QUEUE: usize = 2 << 20;
/// A smaller response counts as this many bytes.
const MIN_RESPONSE_BYTES: usize = 2 << 10;
/// The default limits of brokers for one response.
const MESSAGES_PER_RESPONSE: i64 = 32;
const BYTES_PER_RESPONSE: f64 = 262_144.0;
/// This many pulls for gaps may exceed the budget. The responses that use up the budget cannot be consumed
/// before the gaps are filled.
const URGENT_PULLS: usize = 2;

/// The response to a pull that has moved forward in its queue.
pub struct PulledPart {
    /// The requested offset.
    pub from: QueueOffset,
    pub reply: PullMessageResponseHeader,
    /// Empty if no message has matched the filter.
    pub records: Bytes,
}

/// Reads ahead for one reader of one queue.
pub struct ReadAhead {
    end: QueueOffset,
    /// `None` while there is nothing to read ahead. Most queues stay so.
    window: Option<Box<Window>>,
    /// Bytes after which no further range is begun, for a reader that does not read to `end`.
    bytes_left: Option<usize>,
}

impl ReadAhead {
    /// Reads ahead only before the offset `end`.
    pub fn until(end: QueueOffset) -> Self {
        Self { end, window: None, bytes_left: None }
    }

    /// Like [`ReadAhead::until`], but begins no further range after about `bytes`.
    pub fn within(end: QueueOffset, bytes: usize) -> Self {
        Self { end, window: None, bytes_left: Some(bytes) }
    }

    /// Whether it was made by [`ReadAhead::within`], so that its reader must take all responses.
    pub fn is_bounded(&self) -> bool {
        self.bytes_left.is_some()
    }

    /// Plans the next pulls from the response of the broker at `address` to an ordinary pull.
    pub fn plan_after(&mut self, session: &Session, address: &str, part: &PulledPart) {
        let next = part.reply.next_begin_offset;
        if next <= part.from || next >= self.end.min(part.reply.max_offset) {
            return self.forget();
        }

        // After a failover, the responses of the former master are discarded.
        self.window.take_if(|window| *window.address != *address);
        let window = self.window.get_or_insert_with(|| Box::new(Window::at(address)));
        window.learn(part);
        window.has_failed = false;
        session.read_budget.record_ordinary_pull(window.sizes.bytes_of(window.sizes.stride(false)));
    }

    /// Drops all responses, for example because the queue has become shorter.
    pub fn forget(&mut self) {
        self.window = None;
    }

    /// Lowers the number of messages in an ordinary pull from `offset`, so that it repeats no other pull.
    pub fn limit(&self, offset: QueueOffset, messages: i32) -> i32 {
        let following =
            self.window.as_ref().and_then(|window| window.requested.range(offset.plus(1)..).next());
        match following {
            Some((from, _)) => messages.min(i32::try_from(from.since(offset)).unwrap_or(i32::MAX)),
            None => messages,
        }
    }

    /// Moves the window to the offset in `header`, and returns the response to that pull. `None` means
    /// that the reader has to send the pull itself.
    pub async fn answer(
        &mut self,
        session: &Session,
        broker: &BrokerName,
        header: &PullMessageHeader<'_>,
    ) -> Option<PulledPart> {
        let window = self.window.as_mut()?;
        let offset = header.queue_offset;
        loop {
            while let Some(Ok(finished)) = window.running.try_join_next() {
                window.store(finished, &session.read_budget);
            }

            window.drop_passed(offset, is_light_queue(&header.topic));
            let max_bytes = self.bytes_left.unwrap_or(MAX_BYTES_PER_QUEUE);
            window.fill(session, broker, header, self.end, max_bytes);

            let first = window.requested.first_entry().filter(|first| *first.key() <= offset)?;
            if first.get().response.is_some() {
                let mut part = first.remove().response?;
                drop_records_before(&mut part, offset);
                if let Some(left) = &mut self.bytes_left {
                    *left = left.saturating_sub(part.records.len().max(MIN_RESPONSE_BYTES));
                }
                return Some(part);
            }
            let finished = window.running.join_next().await?.ok()?;
            window.store(finished, &session.read_budget);
        }
    }
}

/// The pulls that are in flight, and the responses that wait for the reader.
struct Window {
    address: Arc<str>,
    /// The end of the queue in the latest response.
    queue_end: QueueOffset,
    sizes: ResponseSizes,
    /// The pulls by their first offset.
    requested: BTreeMap<QueueOffset, RequestedRange>,
    running: JoinSet<FinishedPull>,
    /// Whether a pull has failed since the last ordinary one.
    has_failed: bool,
}

struct RequestedRange {
    /// The offset after the range: the expected one, and later that of the response.
    end: QueueOffset,
    reservation: Reservation,
    response: Option<PulledPart>,
}

struct FinishedPull {
    from: QueueOffset,
    /// `None` after any failure. The ordinary pull for the same offset then reports it, or waits.
    part: Option<PulledPart>,
    took: Duration,
}

impl Window {
    fn at(address: &str) -> Self {
        Self {
            address: address.into(),
            queue_end: QueueOffset(0),
            sizes: ResponseSizes::default(),
            requested: BTreeMap::new(),
            running: JoinSet::new(),
            has_failed: false,
        }
    }

    fn learn(&mut self, part: &PulledPart) {
        self.queue_end = part.reply.max_offset;
        self.sizes.add(part);
    }

    fn store(&mut self, finished: FinishedPull, budget: &ReadBudget) {
        let FinishedPull { from, part, took } = finished;
        let Some(part) = part else {
            self.requested.remove(&from);
            self.has_failed = true;
            return budget.record_failure();
        };

        let bytes = part.records.len().max(MIN_RESPONSE_BYTES);
        if !self.has_failed {
            budget.record_response(bytes, took);
        }

        self.learn(&part);
        if let Some(range) = self.requested.get_mut(&from) {
            range.end = part.reply.next_begin_offset;
            range.reservation.resize(bytes);
            range.response = Some(part);
        }
    }

    /// Drops the ranges that the reader at `offset` has passed.
    fn drop_passed(&mut self, offset: QueueOffset, is_light: bool) {
        // The records of a light queue have the offsets of another queue, so a part is used whole or not at all.
        while let Some(first) = self.requested.first_entry()
            && (first.get().end <= offset || (is_light && *first.key() < offset))
        {
            first.remove();
        }
    }

    /// Sends pulls for the offsets between the offset in `header` and `end` that are not requested yet.
    fn fill(
        &mut self,
        session: &Session,
        broker: &BrokerName,
        header: &PullMessageHeader<'_>,
        end: QueueOffset,
        max_bytes: usize,
    ) {
        if self.has_failed {
            return;
        }

        // Find the gaps between the requested ranges, and the offsets after the last range.
        let mut unrequested = Vec::new();
        let mut covered_to = header.queue_offset;
        let mut held_bytes = 0;
        for (from, range) in &self.requested {
            if covered_to < *from {
                unrequested.push(covered_to..*from);
            }
            covered_to = covered_to.max(range.end);
            held_bytes += range.reservation.bytes();
        }
        unrequested.push(covered_to..end.min(self.queue_end));

        let is_filtered = header.subscription.as_deref().is_some_and(|text| text != SUBSCRIBE_ALL);
        let stride = self.sizes.stride(is_filtered);
        for Range { mut start, end } in unrequested {
            while start < end {
                let count = stride.min(end.since(start));
                let bytes = self.sizes.bytes_of(count);
                let is_gap = start < covered_to;
                let reservation = if is_gap && self.running.len() < URGENT_PULLS {
                    Some(session.read_budget.overdraw(bytes))
                } else if held_bytes + bytes <= max_bytes {
                    session.read_budget.reserve(bytes)
                } else {
                    None
                };
                let Some(reservation) = reservation else { return };
                held_bytes += bytes;

                let mut header = header.clone();
                header.queue_offset = start;
                header.max_msg_nums = self.sizes.messages_in(count, is_filtered);
                // The broker must not hold such a pull, and must not commit an offset for it.
                header.sys_flag &= !(sys_flag::PULL_SUSPEND | sys_flag::PULL_COMMIT_OFFSET);
                self.send(session, broker, &header);
                self.requested.insert(
                    start,
                    RequestedRange { end: start.plus(count), reservation, response: None },
                );
                start = start.plus(count);
            }
        }
    }

    fn send(&mut self, session: &Session, broker: &BrokerName, header: &PullMessageHeader<'_>) {
        let request = for_broker(Request::with_header(RequestCode::PullMessage, header), broker);
        let from = header.queue_offset;
        let client = session.client.clone();
        let address = self.address.clone();
        let timeout = session.config.call_timeout;
        self.running.spawn(async move {
            let began = Instant::now();
            let response = client.call(&address, &request, timeout).await;
            let part = response.ok().and_then(|response| part_of(&response, from));
            FinishedPull { from, part, took: began.elapsed() }
        });
    }
}

/// What the recent responses for a queue have contained. Older responses count less.
#[derive(Default)]
struct ResponseSizes {
    offsets: f64,
    messages: f64,
    bytes: f64,
    /// The largest number of offsets that one response has covered.
    widest: i64,
}

impl ResponseSizes {
    fn add(&mut self, part: &PulledPart) {
        const WEIGHT_OF_OLDER: f64 = 0.875;
        let covered = part.reply.next_begin_offset.since(part.from);
        self.offsets = self.offsets * WEIGHT_OF_OLDER + covered as f64;
        self.messages = self.messages * WEIGHT_OF_OLDER + count_records(&part.records) as f64;
        self.bytes = self.bytes * WEIGHT_OF_OLDER + part.records.len() as f64;
        self.widest = self.widest.max(covered);
    }

    /// The number of offsets that one response is expected to cover.
    fn stride(&self, is_filtered: bool) -> i64 {
        let by_bytes = BYTES_PER_RESPONSE * self.offsets / self.bytes.max(1.0);
        let by_count = if is_filtered {
            let by_messages = MESSAGES_PER_RESPONSE as f64 * self.offsets / self.messages.max(1.0);
            // A gap costs a round trip, so the ranges are shorter than the usual response.
            0.75 * by_messages.min(self.widest as f64)
        } else {
            self.widest.max(MESSAGES_PER_RESPONSE) as f64
        };
        (by_count.min(by_bytes) as i64).max(1)
    }

    fn bytes_of(&self, offsets: i64) -> usize {
        ((offsets as f64 * self.bytes / self.offsets) as usize).max(MIN_RESPONSE_BYTES)
    }

    /// The number of messages to request, so that the response covers `offsets`. A pull cannot name its last offset.
    fn messages_in(&self, offsets: i64, is_filtered: bool) -> i32 {
        let mut messages = offsets;
        if is_filtered {
            let expected = offsets as f64 * self.messages / self.offsets;
            messages = offsets.min((expected * 1.25) as i64 + 2);
        }
        i32::try_from(messages).unwrap_or(i32::MAX)
    }
}

fn part_of(response: &Frame, from: QueueOffset) -> Option<PulledPart> {
    // The ordinary pull that follows reports the error.
    if has_packed_batch(response) {
        return None;
    }
    let reply: PullMessageResponseHeader = response.header().ok()?;
    let has_moved_forward = match response.response_code() {
        ResponseCode::Success | ResponseCode::PullRetryImmediately | ResponseCode::PullNotFound => {
            reply.next_begin_offset > from
        }
        _ => false,
    };
    has_moved_forward.then(|| PulledPart { from, reply, records: response.body_bytes() })
}

fn count_records(mut records: &[u8]) -> i64 {
    let mut count = 0;
    while let Ok(record) = Record::decode(records) {
        records = records.get(record.encoded_len()..).unwrap_or_default();
        count += 1;
    }
    count
}

/// Drops the records before `offset`. Keeps an invalid record, which the reader then reports.
fn drop_records_before(part: &mut PulledPart, offset: QueueOffset) {
    if part.from >= offset {
        return;
    }
    part.from = offset;
    while let Ok(record) = Record::decode(&part.records)
        && record.queue_offset < offset
    {
        let len = record.encoded_len().min(part.records.len());
        part.records.advance(len);
    }
}

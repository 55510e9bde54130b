//! Keeps many pulls of stored messages in flight, so that a distant broker costs few round trips.
//!
//! A reader sends one ordinary pull, which waits for limits and finds another broker after a failure. Its answer
//! shows how many offsets and bytes a pull covers. The pulls for the following offsets are then sent together.
//! They are never repeated: after a failure or a gap, the reader continues with an ordinary pull.
//!
//! All readers of a session share a [`ReadBudget`]. It grows while answers are quick, and shrinks if the
//! connection is slow, or if the broker is busy or has a limit.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::Session;
use super::requests::for_broker;
use rmq_protocol::frame::Request;
use rmq_protocol::headers::messages::pull::{PullMessageHeader, PullMessageReply};
use rmq_protocol::light::is_light_queue;
use rmq_protocol::message::record::Record;
use rmq_protocol::message::sys_flag;
use rmq_protocol::names::{BrokerName, QueueOffset};
use rmq_protocol::request::kinds::RequestKind;
use rmq_protocol::request::responses::ResponseCode;
use rmq_util::tasks::join_all;

/// Bytes that a new session reads ahead, and the most that any session does.
const FIRST_BUDGET: usize = 256 << 10;
const LARGEST_BUDGET: usize = 4 << 20;
/// Most bytes that are read ahead in one queue.
const MOST_BYTES_OF_QUEUE: usize = 1 << 20;
/// Most pulls of a session that are in flight, or whose answers wait for their reader.
const MOST_PULLS: usize = 128;
/// The size that is assumed for an answer with fewer bytes.
const SMALLEST_ANSWER: usize = 2 << 10;
/// Pulls that end sooner let the budget grow. Twice as many bytes still arrive well within the usual timeout of 3 s.
const QUICK: Duration = Duration::from_millis(700);
/// Pulls that take longer halve the budget.
const SLOW: Duration = Duration::from_millis(1200);

/// The answer to a pull that has moved forward in its queue.
pub struct PulledPart {
    /// The offset that was asked for.
    pub from: QueueOffset,
    pub reply: PullMessageReply,
    /// Empty if no message has matched the filter.
    pub records: Bytes,
}

/// How much the readers of one session may read ahead.
pub(super) struct ReadBudget {
    allowed_bytes: usize,
    reserved_bytes: usize,
    reserved_pulls: usize,
}

impl Default for ReadBudget {
    fn default() -> Self {
        Self { allowed_bytes: FIRST_BUDGET, reserved_bytes: 0, reserved_pulls: 0 }
    }
}

impl ReadBudget {
    /// Reserves up to `wanted` pulls with answers of `answer_len` bytes. Returns their number.
    fn reserve(&mut self, wanted: usize, answer_len: usize) -> usize {
        // After a broker was busy, ordinary pulls slowly restore the budget.
        if self.allowed_bytes < answer_len {
            self.grow(answer_len / 8);
        }
        let free_bytes = self.allowed_bytes.saturating_sub(self.reserved_bytes);
        let affordable = free_bytes.min(MOST_BYTES_OF_QUEUE) / answer_len;
        let pulls = wanted.min(affordable).min(MOST_PULLS - self.reserved_pulls);
        self.reserved_pulls += pulls;
        self.reserved_bytes += pulls * answer_len;
        pulls
    }

    fn grow(&mut self, bytes: usize) {
        self.allowed_bytes = (self.allowed_bytes + bytes).min(LARGEST_BUDGET);
    }

    /// Adapts the budget to pulls that were all answered, with `bytes` in the time `taken`.
    fn note_answers(&mut self, bytes: usize, taken: Duration) {
        if taken < QUICK {
            self.grow(bytes);
        } else if taken > SLOW {
            self.allowed_bytes /= 2;
        }
    }

    fn note_failure(&mut self) {
        self.allowed_bytes = 0;
    }
}

/// A part of the budget, which returns when this value is dropped.
struct Reservation {
    budget: Arc<Mutex<ReadBudget>>,
    pulls: usize,
    bytes: usize,
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut budget = self.budget.lock();
        budget.reserved_pulls -= self.pulls;
        budget.reserved_bytes -= self.bytes;
    }
}

/// The pulls that are expected to follow an ordinary one.
struct Plan {
    address: String,
    /// The distance between their offsets.
    stride: i64,
    /// Whether the answers skip offsets. They then overlap, so that few gaps remain.
    is_filtered: bool,
    answer_len: usize,
    end: QueueOffset,
}

/// The answers that one reader of a queue has got in advance.
pub struct ReadAhead {
    end: QueueOffset,
    plan: Option<Plan>,
    /// In the order of their offsets.
    parts: VecDeque<PulledPart>,
    reservation: Option<Reservation>,
}

impl ReadAhead {
    /// Reads ahead only before the offset `end`.
    pub fn until(end: QueueOffset) -> Self {
        Self { end, plan: None, parts: VecDeque::new(), reservation: None }
    }

    /// Learns from the answer that the broker at `address` has given to an ordinary pull.
    pub fn plan_after(&mut self, address: &str, part: &PulledPart) {
        let next = part.reply.next_begin_offset;
        let end = self.end.min(part.reply.max_offset);
        self.plan = None;
        if next <= part.from || next >= end {
            return;
        }
        let covered = next.since(part.from);
        let messages = count_records(&part.records);
        let is_filtered = messages < covered;
        self.plan = Some(Plan {
            address: address.to_owned(),
            stride: if is_filtered { (covered / 2).max(messages).max(1) } else { covered },
            is_filtered,
            answer_len: part.records.len().max(SMALLEST_ANSWER),
            end,
        });
    }

    /// Returns the answer to the pull with `header`, if reading ahead has it. The first call after
    /// [`ReadAhead::plan_after`] sends the pulls.
    pub async fn answer(
        &mut self,
        session: &Session,
        broker: &BrokerName,
        header: &PullMessageHeader<'_>,
    ) -> Option<PulledPart> {
        if let Some(plan) = self.plan.take()
            && self.parts.is_empty()
        {
            self.send(session, broker, header, &plan).await;
        }
        let part = self.take(header.queue_offset, is_light_queue(&header.topic));
        if self.parts.is_empty() {
            self.reservation = None;
        }
        part
    }

    async fn send(
        &mut self,
        session: &Session,
        broker: &BrokerName,
        header: &PullMessageHeader<'_>,
        plan: &Plan,
    ) {
        let left = u64::try_from(plan.end.since(header.queue_offset)).unwrap_or(0);
        let wanted = left.div_ceil(plan.stride.unsigned_abs()).min(MOST_PULLS as u64) as usize;
        let budget = &session.read_budget;
        let pulls = budget.lock().reserve(wanted, plan.answer_len);
        let bytes = pulls * plan.answer_len;
        self.reservation = Some(Reservation { budget: budget.clone(), pulls, bytes });

        let mut calls = Vec::new();
        let mut header = header.clone();
        header.sys_flag &= !(sys_flag::PULL_SUSPEND | sys_flag::PULL_COMMIT_OFFSET);
        for _ in 0..pulls {
            let from = header.queue_offset;
            if !plan.is_filtered {
                let count = plan.stride.min(plan.end.since(from));
                header.max_msg_nums = i32::try_from(count).unwrap_or(i32::MAX);
            }
            let request =
                for_broker(Request::with_header(RequestKind::PullMessage, &header), broker);
            calls.push(pull_once(session, &plan.address, request, from));
            header.queue_offset = from.plus(plan.stride);
        }

        let began = Instant::now();
        self.parts = join_all(calls).await.into_iter().flatten().collect();
        if self.parts.len() < pulls {
            budget.lock().note_failure();
        } else {
            budget.lock().note_answers(bytes, began.elapsed());
        }
    }

    /// Takes the part that has `offset`, without its records before that offset.
    fn take(&mut self, offset: QueueOffset, is_light: bool) -> Option<PulledPart> {
        // The records of a light queue have the offsets of another queue, so a part is used whole or not at all.
        let is_passed = |part: &PulledPart| {
            part.reply.next_begin_offset <= offset || (is_light && part.from < offset)
        };
        while self.parts.front().is_some_and(is_passed) {
            self.parts.pop_front();
        }
        if self.parts.front()?.from > offset {
            return None;
        }
        let mut part = self.parts.pop_front()?;
        if part.from < offset {
            drop_records_before(&mut part.records, offset);
            part.from = offset;
        }
        Some(part)
    }
}

/// Returns `None` after any failure. The ordinary pull for the same offset then reports it, or waits.
async fn pull_once(
    session: &Session,
    address: &str,
    request: Request,
    from: QueueOffset,
) -> Option<PulledPart> {
    let answer = session.client.call(address, &request, session.config.call_timeout).await.ok()?;
    let reply: PullMessageReply = answer.header().ok()?;
    let has_moved_forward = match answer.response_code() {
        ResponseCode::Success | ResponseCode::PullRetryImmediately | ResponseCode::PullNotFound => {
            reply.next_begin_offset > from
        }
        _ => false,
    };
    has_moved_forward.then(|| PulledPart { from, reply, records: answer.body_bytes() })
}

fn count_records(mut records: &[u8]) -> i64 {
    let mut count = 0;
    while let Ok(record) = Record::decode(records) {
        records = records.get(record.encoded_len()..).unwrap_or_default();
        count += 1;
    }
    count
}

/// Keeps an invalid record, which the reader then reports.
fn drop_records_before(records: &mut Bytes, offset: QueueOffset) {
    while let Ok(record) = Record::decode(records)
        && record.queue_offset < offset
    {
        let len = record.encoded_len().min(records.len());
        records.advance(len);
    }
}

#[cfg(test)]
mod tests {
    use super::{FIRST_BUDGET, LARGEST_BUDGET, MOST_PULLS, QUICK, ReadBudget, SLOW};

    const ANSWER: usize = 64 << 10;

    #[test]
    fn the_readers_of_a_session_share_its_bytes_and_its_pulls() {
        let mut budget = ReadBudget::default();
        assert_eq!(budget.reserve(3, ANSWER), 3);
        assert_eq!(budget.reserve(3, ANSWER), FIRST_BUDGET / ANSWER - 3);

        let mut budget = ReadBudget::default();
        assert_eq!(budget.reserve(1000, 1), MOST_PULLS);
        assert_eq!(budget.reserve(1, 1), 0);
    }

    #[test]
    fn the_budget_follows_the_speed_of_the_answers() {
        let mut budget = ReadBudget::default();
        budget.note_answers(usize::MAX / 2, QUICK / 2);
        assert_eq!(budget.allowed_bytes, LARGEST_BUDGET);
        budget.note_answers(ANSWER, SLOW * 2);
        assert_eq!(budget.allowed_bytes, LARGEST_BUDGET / 2);
    }

    #[test]
    fn after_a_failure_several_ordinary_pulls_precede_the_next_one_in_advance() {
        let mut budget = ReadBudget::default();
        budget.note_failure();
        let granted = Vec::from_iter((0..8).map(|_| budget.reserve(100, ANSWER)));
        assert_eq!(granted, [0, 0, 0, 0, 0, 0, 0, 1]);
    }
}

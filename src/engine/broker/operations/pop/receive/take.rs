//! Takes messages from the queues of one topic for a consumer.
//!
//! For each queue, the cursor makes a plan, the messages are read without the lock of the cursor,
//! and the cursor then records the deliveries if the plan is still valid. A message that only other
//! members want stays open for them.

use std::collections::HashSet;

use bytes::Bytes;

use crate::filter::message_filter::MessageFilter;
use crate::operations::dead_letter::Failure;
use crate::operations::losses::LossCounter;
use crate::operations::retry::is_moved_unread;
use crate::state::catalog::offsets::Offsets;
use crate::state::pop::Progress;
use crate::state::pop::cursor::{Cursor, Plan, PlanRequest, Recipient, Selection, Takers};
use crate::state::pop::member_filters::Roster;
use crate::stats::by_topic::TopicCounters;
use rmq_protocol::message::properties::{property, property_values};
use rmq_protocol::message::record::Record;
use rmq_protocol::names::{ClientId, QueueId, QueueOffset};
use rmq_store::{ReadLimits, ReadResult, ReadStatus, Store};
use rmq_util::clock::TimestampMs;
use rmq_util::java_hash::string_hash;

/// Milliseconds for which a message is invisible while it is moved to the dead-letter topic.
pub const DEAD_LETTER_INVISIBLE_MS: i64 = 10_000;

/// Milliseconds after which a waiting consumer repeats a failed read.
const RETRY_MS: i64 = 500;

/// Maximum number of plans for one queue in one search. It bounds the time for which the search
/// holds its thread.
const MAX_PLANS: usize = 64;

/// One search for messages.
pub struct Take<'a> {
    pub store: &'a Store,
    pub offsets: &'a Offsets,
    pub loss_counter: LossCounter<'a>,
    pub counters: &'a TopicCounters,
    pub progress: &'a Progress,
    /// The topic that the consumer has asked for. It differs from that of `progress` when the
    /// retry topic of the group is searched.
    pub topic: &'a str,
    pub filter: &'a MessageFilter,
    /// The filters of all members, if they differ.
    pub roster: Option<&'a Roster>,
    /// Selects the messages that any member wants.
    pub group_filter: &'a MessageFilter,
    pub selection: Selection,
    pub recipient: &'a Recipient,
    pub is_online: &'a dyn Fn(&ClientId) -> bool,
    pub limits: ReadLimits,
    pub invisible_ms: i64,
    /// `retryMaxTimes` of the consumer group.
    pub max_retries: i32,
    pub now: TimestampMs,
}

/// A message with its place in the topic.
pub struct Message {
    pub queue: QueueId,
    pub offset: QueueOffset,
    pub record: Bytes,
    pub earlier_deliveries: i32,
}

/// The result of a search.
#[derive(Default)]
pub struct Taken {
    pub messages: Vec<Message>,
    /// Messages that were delivered too often.
    pub dead: Vec<Message>,
    /// When to search again if no message arrives.
    pub next_visible: Option<TimestampMs>,
    /// Whether the search ended because it had enough messages.
    pub is_full: bool,
    /// Whether members with other filters may find a message now.
    pub concerns_others: bool,
    /// Number of open messages that were finished without a delivery.
    closed: usize,
    bytes: usize,
}

/// The action for a message that was read.
enum Step {
    Deliver(Bytes),
    Postpone,
    /// Only other members want the message.
    LeaveFor(Takers),
    /// No online member wants the message.
    Reject,
    /// The message is deleted or damaged.
    Skip,
}

/// Whether a read has applied a filter.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Filtered {
    No,
    ForGroup,
}

/// The messages that were read for a plan, each with its offset and key.
#[derive(Default)]
struct Read {
    /// Whether a message cannot be read now. It is tried again, not skipped.
    has_failed: bool,
    steps: Vec<(QueueOffset, i32, Step)>,
    next: QueueOffset,
    /// With [`Selection::InOrder`]: keys of the messages that are left for other members.
    left_keys: HashSet<i32>,
    /// Number and bytes of the messages for the consumer, including those of other queues.
    count: usize,
    bytes: usize,
}

impl Take<'_> {
    /// Adds messages of queue `id` to `taken`, first those that are visible again. May block on
    /// disk I/O.
    pub fn queue(&self, id: QueueId, taken: &mut Taken) {
        for _ in 0..MAX_PLANS {
            let closed_before = taken.closed;
            self.follow_plan(id, taken);
            // A plan can be filled with purged messages. A consumer that does not wait would then
            // get an empty response although other messages follow.
            if taken.closed == closed_before || !taken.messages.is_empty() {
                return;
            }
        }
    }

    /// Makes one plan for queue `id`, reads its messages, and records their delivery in `taken`.
    fn follow_plan(&self, id: QueueId, taken: &mut Taken) {
        let capacity = self.limits.max_messages.saturating_sub(taken.messages.len());
        let place = self.roster.map(|roster| roster.place_of(self.filter));
        let asker = PlanRequest { recipient: self.recipient, selection: self.selection, place };
        let first = self.roster.map(|_| self.store.min_offset(&self.progress.topic, id));
        let plan = |cursor: &mut Cursor| {
            // A deleted message would hold up its message group until the member that wanted it asks.
            if let Some(first) = first {
                cursor.forget_takers_before(first);
            }
            cursor.plan(self.now, capacity, asker, self.is_online)
        };
        let Some(plan) = self.progress.update(self.offsets, id, plan) else {
            return taken.search_again_at(Some(self.now));
        };
        taken.search_again_at(plan.next_visible);

        let count = taken.messages.len();
        let bytes = taken.bytes;
        let mut read = Read { next: plan.next, count, bytes, ..Read::default() };
        if self.read_open(id, &plan, &mut read) {
            self.read_new(id, &plan, &mut read);
        }
        if read.has_failed {
            taken.search_again_at(Some(TimestampMs(self.now.0 + RETRY_MS)));
        }
        if read.steps.is_empty() && read.next == plan.next {
            return;
        }

        taken.is_full = self.is_full(&read);
        let apply = |cursor: &mut Cursor| self.apply(cursor, id, &plan, read, taken);
        self.progress.update(self.offsets, id, apply);
        // If no message was taken, later ones may be deliverable now.
        taken.search_again_at(Some(self.now));
    }

    fn is_full(&self, read: &Read) -> bool {
        read.count >= self.limits.max_messages || read.bytes >= self.limits.memory_bytes
    }

    /// Reads the visible open messages. Returns false if it has not read all of them.
    fn read_open(&self, id: QueueId, plan: &Plan, read: &mut Read) -> bool {
        for &offset in &plan.again {
            if self.is_full(read) {
                return false;
            }
            let found = self.read(id, offset, 1, Filtered::No);
            if found.status == ReadStatus::OffsetFoundNull {
                read.has_failed = true;
                return false;
            }
            let record = found.records.first().and_then(|bytes| self.classify(bytes, Filtered::No));
            match record.filter(|(at, ..)| *at == offset) {
                Some((_, key, step)) => self.add(read, plan, offset, key, step),
                None => self.add(read, plan, offset, 0, Step::Skip),
            }
        }
        true
    }

    /// Reads messages that the group has not read yet.
    fn read_new(&self, id: QueueId, plan: &Plan, read: &mut Read) {
        // Each step can open a message, and the cursor limits the number of open messages.
        let max_steps = read.steps.len() + plan.capacity;
        let filtered = match self.selection {
            // The filter does not apply to the retries of other topics.
            Selection::OnlyKey(_) => Filtered::No,
            Selection::Any | Selection::InOrder => Filtered::ForGroup,
        };

        while !self.is_full(read) && read.steps.len() < max_steps {
            let found = self.read(id, read.next, self.limits.max_messages - read.count, filtered);
            read.has_failed = found.status == ReadStatus::OffsetFoundNull;
            if found.next_offset == read.next {
                return;
            }
            // The store returns an earlier offset if the cursor is beyond the end of the queue.
            // `apply` then resets the cursor.
            let has_moved_back = found.next_offset < read.next;
            read.next = found.next_offset;
            if has_moved_back {
                return;
            }

            for (offset, key, step) in
                found.records.iter().filter_map(|bytes| self.classify(bytes, filtered))
            {
                if !matches!(step, Step::Reject) {
                    self.add(read, plan, offset, key, step);
                }
            }
        }
    }

    /// Adds a step to `read`. A delivery is postponed if an earlier message with its key must go first.
    fn add(&self, read: &mut Read, plan: &Plan, offset: QueueOffset, key: i32, mut step: Step) {
        let is_blocked =
            read.left_keys.contains(&key) || (offset >= plan.next && plan.blocked.contains(&key));
        match &step {
            Step::Deliver(_) if is_blocked => step = Step::Postpone,
            Step::Deliver(record) => {
                read.count += 1;
                read.bytes += record.len();
            }
            Step::LeaveFor(_) if self.selection == Selection::InOrder => {
                read.left_keys.insert(key);
            }
            Step::LeaveFor(_) | Step::Postpone | Step::Reject | Step::Skip => {}
        }
        read.steps.push((offset, key, step));
    }

    fn read(
        &self,
        id: QueueId,
        offset: QueueOffset,
        max_messages: usize,
        filtered: Filtered,
    ) -> ReadResult {
        let topic = &self.progress.topic;
        let limits = ReadLimits { max_messages, ..self.limits };
        let place = (&*self.progress.group, &**topic, id);
        let filter = (filtered == Filtered::ForGroup).then_some(self.group_filter);
        self.store.read(topic, id, offset, &limits, &self.loss_counter.reading(place, filter))
    }

    /// Returns the offset and key of a message, and whether it is for this consumer.
    fn classify(&self, bytes: &Bytes, filtered: Filtered) -> Option<(QueueOffset, i32, Step)> {
        let record = Record::decode(bytes).ok()?;
        let names = [property::TAGS, property::SHARDING_KEY, property::RETRY_TOPIC];
        let [tag, message_group, first_topic] = property_values(record.properties, names);
        let is_retry = matches!(self.selection, Selection::OnlyKey(_));
        let first_topic = first_topic.unwrap_or(self.topic);
        let key = if is_retry { Some(first_topic) } else { message_group };
        let has_passed_filter = filtered == Filtered::ForGroup && self.roster.is_none();

        let step = if is_retry && first_topic != self.topic {
            Step::Postpone
        } else if self.filter.wants_tag(tag)
            && (has_passed_filter || self.filter.wants_record(bytes))
        {
            Step::Deliver(bytes.clone())
        } else if let Some(takers) = self.takers(bytes) {
            Step::LeaveFor(takers)
        } else if is_retry && !is_moved_unread(&record) {
            Step::Deliver(bytes.clone())
        } else {
            Step::Reject
        };
        Some((record.queue_offset, key.map_or(0, string_hash), step))
    }

    /// The filters of online members that select a record, if there are any.
    fn takers(&self, record: &[u8]) -> Option<Takers> {
        let Roster { id, filters } = self.roster?;
        let filters = Vec::from_iter((0..filters.len()).filter(|at| filters[*at].selects(record)));
        (!filters.is_empty()).then_some(Takers { roster: *id, filters })
    }

    /// Applies the steps of `read` to the cursor, and adds the deliveries to `taken`.
    fn apply(&self, cursor: &mut Cursor, id: QueueId, plan: &Plan, read: Read, taken: &mut Taken) {
        // The cursor has changed while the messages were read without its lock.
        if !cursor.allows(plan, self.now) {
            return;
        }
        if read.next < plan.next {
            // The cursor is beyond the end of the queue.
            return cursor.reset(read.next);
        }

        cursor.read_to(read.next);
        self.counters.update_reads(&self.progress.group, &self.progress.topic, id, |reads| {
            reads.record(plan.next..read.next, self.group_filter.tags());
        });
        taken.bytes = read.bytes;

        let of_other_queues = taken.messages.len();
        let mut unwanted = Vec::new();
        // The offset in a record has no checksum.
        for (offset, key, step) in read.steps.into_iter().filter(|(at, ..)| *at < read.next) {
            let record = match step {
                Step::Deliver(record) => record,
                Step::Postpone if offset < plan.next => continue,
                Step::Postpone => {
                    cursor.postpone(offset, key);
                    continue;
                }
                Step::LeaveFor(takers) => {
                    cursor.leave_for(offset, key, takers);
                    taken.concerns_others = true;
                    continue;
                }
                Step::Reject => {
                    if !cursor.is_acknowledged(offset) {
                        unwanted.push(offset);
                    }
                    self.close(cursor, offset, taken);
                    continue;
                }
                Step::Skip => {
                    self.close(cursor, offset, taken);
                    continue;
                }
            };

            let deliveries = cursor.deliveries(offset);
            let is_dead = Failure::NotAcknowledged { deliveries }.is_dead_letter(self.max_retries);
            // An acknowledged message is open only because of an earlier message of its message
            // group. It has not failed, so it becomes no dead letter.
            if is_dead && cursor.is_acknowledged(offset) {
                self.close(cursor, offset, taken);
                continue;
            }
            let (messages, invisible_ms, recipient) = if is_dead {
                (&mut taken.dead, DEAD_LETTER_INVISIBLE_MS, Recipient::default())
            } else {
                (&mut taken.messages, self.invisible_ms, self.recipient.clone())
            };
            cursor.deliver((offset, key), self.now, invisible_ms, recipient);
            // Storing a dead letter counts its last failure.
            let earlier_deliveries = if is_dead { deliveries - 1 } else { deliveries };
            messages.push(Message { queue: id, offset, record, earlier_deliveries });
        }

        if self.selection == Selection::InOrder {
            let delivered = taken.messages[of_other_queues..].iter().map(|message| message.offset);
            cursor.keep_order(&Vec::from_iter(delivered));
        }

        // These messages were open because a member wanted them. In a retry topic, they can also be
        // open because they belong to another topic.
        if *self.progress.topic == *self.topic {
            self.loss_counter.count_filtered((&self.progress.group, self.topic, id), &unwanted);
        }
    }

    /// Finishes an open message without a delivery. Messages for other members may have waited for it.
    fn close(&self, cursor: &mut Cursor, offset: QueueOffset, taken: &mut Taken) {
        cursor.close(offset);
        taken.closed += 1;
        taken.concerns_others |= self.roster.is_some();
    }
}

impl Taken {
    fn search_again_at(&mut self, time: Option<TimestampMs>) {
        self.next_visible = self.next_visible.into_iter().chain(time).min();
    }
}

impl Message {
    /// The record for the consumer, whose `reconsumeTimes` includes the earlier deliveries.
    pub fn counted_record(&self) -> Bytes {
        if self.earlier_deliveries > 0
            && let Ok(record) = Record::decode(&self.record)
        {
            let reconsume_times = record.reconsume_times.saturating_add(self.earlier_deliveries);
            let mut bytes = Vec::with_capacity(self.record.len());
            if (Record { reconsume_times, ..record }).encode_in_any_format(&mut bytes).is_ok() {
                return bytes.into();
            }
        }
        self.record.clone()
    }
}

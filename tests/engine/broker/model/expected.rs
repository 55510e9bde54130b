//! The model: which group must, may, or must not get each message.

use std::collections::{BTreeMap, BTreeSet};

use rmq_protocol::names::{PhysicalOffset, QueueId, QueueOffset};
use rmq_util::clock::TimestampMs;

use super::Finding;
use super::steps::{GROUPS, Group, selects};
use crate::broker::losses::has_loss;

/// Whether a message belongs into its queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// It may arrive from the first time on, and must from the second.
    Due(TimestampMs, TimestampMs),
    Undecided,
    /// Its transaction was rolled back, or its topic was deleted.
    Never,
    /// The broker has not confirmed the send.
    Unknown,
}

/// What a group can expect of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Claim {
    Owed,
    /// Owed, but invisible until this many milliseconds have passed.
    Held(i64),
    /// Acknowledged or skipped; it must not come again.
    Done,
    /// It may come or not.
    Free,
}

#[derive(Debug)]
pub struct Message {
    pub topic: &'static str,
    pub queue: QueueId,
    pub tag: &'static str,
    pub key: u8,
    pub fate: Fate,
    /// Where it is in its queue.
    pub copies: Vec<(QueueOffset, PhysicalOffset)>,
    /// Whether its log file was deleted, or it was purged, after it had arrived in its queue.
    is_cleaned: bool,
    /// Whether no copy of it may exist any more.
    is_purged: bool,
    /// The groups that have been marked ever since it was sent.
    pub kept_for: Vec<Group>,
    /// Whether it waits in the log before the broker copies it to its queue.
    pub is_deferred: bool,
    /// How many further copies it may have: one for each crash, if it is deferred.
    repeats: usize,
    /// The unacknowledged messages with its key that the ordered group got before it in the same answer.
    behind: Vec<usize>,
    claims: BTreeMap<Group, Claim>,
    /// The groups that have received it. A retention leaves them its next attempt.
    received_by: BTreeSet<Group>,
    /// The groups that must still get that attempt, although the message has left its queue.
    spared_for: BTreeSet<Group>,
    /// The groups that had not got it when it was cleaned or skipped, each with its offset.
    missed: BTreeMap<Group, QueueOffset>,
}

impl Message {
    pub fn new(
        topic: &'static str,
        queue: QueueId,
        tag: &'static str,
        key: u8,
        fate: Fate,
    ) -> Self {
        let wanting = GROUPS
            .into_iter()
            .filter(|group| group.filters(topic).iter().any(|own| selects(own, tag)));
        let claims = wanting.map(|group| (group, Claim::Owed)).collect();
        let copies = Vec::new();
        Self {
            topic,
            queue,
            tag,
            key,
            fate,
            copies,
            is_cleaned: false,
            is_purged: false,
            kept_for: Vec::new(),
            is_deferred: false,
            repeats: 0,
            behind: Vec::new(),
            missed: BTreeMap::new(),
            claims,
            received_by: BTreeSet::new(),
            spared_for: BTreeSet::new(),
        }
    }

    fn is_ordered_with(&self, other: &Self) -> bool {
        (self.topic, self.queue, self.key) == (other.topic, other.queue, other.key)
    }

    fn is_owed(&self, group: Group) -> bool {
        matches!(self.fate, Fate::Due(..))
            && !self.is_cleaned
            && matches!(self.claims.get(&group), Some(Claim::Owed | Claim::Held(_)))
    }

    /// Whether it is in its queue, or has no exact time and can arrive during the current step.
    fn may_be_stored(&self) -> bool {
        !self.copies.is_empty() || matches!(self.fate, Fate::Due(from, until) if from < until)
    }

    /// Notes that `group` will not get the message, if it is sure that it has not got it yet.
    fn miss(&mut self, group: Group) {
        if let ([(offset, _)], Some(Claim::Owed)) = (&self.copies[..], self.claims.get(&group))
            && self.is_owed(group)
            && self.repeats == 0
        {
            self.missed.insert(group, *offset);
        }
    }

    fn remove(&mut self) {
        GROUPS.into_iter().for_each(|group| self.miss(group));
        self.is_cleaned = true;
    }

    /// Like [`Message::remove`], for a retention.
    fn expire(&mut self) {
        for group in GROUPS {
            let is_held = matches!(self.claims.get(&group), Some(Claim::Held(_)));
            // A pull can finish the message.
            if is_held && self.is_owed(group) && group != Group::Mixed {
                self.spared_for.insert(group);
            }
            if self.received_by.contains(&group) {
                // The broker keeps a copy for the group, also if an earlier leader had cleaned the message.
                self.missed.remove(&group);
            } else {
                self.miss(group);
            }
        }
        self.is_cleaned = true;
    }

    fn check_not_kept(&self) -> Result<(), Finding> {
        let keeper = self.kept_for.iter().find(|group| self.is_owed(**group));
        keeper.map_or(Ok(()), |group| {
            Err(format!("has expired, although {group:?} keeps it: {self:?}"))
        })
    }

    fn set(&mut self, group: Group, claim: Claim) {
        self.claims.entry(group).and_modify(|old| *old = claim);
    }
}

#[derive(Default)]
pub struct Expected {
    /// By their numbers.
    pub messages: Vec<Message>,
    log_start: PhysicalOffset,
}

impl Expected {
    fn of(&mut self, topic: &str) -> impl Iterator<Item = &mut Message> {
        self.messages.iter_mut().filter(move |message| message.topic == topic)
    }

    fn find(&self, what: &str, is_wrong: impl Fn(&Message) -> bool) -> Result<(), Finding> {
        let wrong = self.messages.iter().position(is_wrong);
        wrong.map_or(Ok(()), |number| Err(format!("{what}: {number} {:?}", self.messages[number])))
    }

    /// Notes what the queues contain now, and checks it. `latest` is the latest time that the clock
    /// has shown.
    pub fn stored(
        &mut self,
        mut copies: BTreeMap<usize, Vec<(QueueOffset, PhysicalOffset)>>,
        log_start: PhysicalOffset,
        latest: TimestampMs,
    ) -> Result<(), Finding> {
        let has_cleaned = std::mem::replace(&mut self.log_start, log_start) != log_start;
        for (number, message) in self.messages.iter_mut().enumerate() {
            if has_cleaned {
                message.spared_for.clear();
            }
            if message.copies.iter().any(|(_, at)| *at < log_start) {
                message.check_not_kept()?;
                message.remove();
            }
            message.copies = copies.remove(&number).unwrap_or_default();
        }
        self.find("is purged, but in its queue", |m| m.is_purged && !m.copies.is_empty())?;
        self.find("stored too often", |m| m.copies.len() > 1 + m.repeats)?;
        self.find("must not be in its queue", |message| match message.fate {
            _ if message.copies.is_empty() => false,
            Fate::Due(earliest, _) => earliest > latest,
            fate => fate != Fate::Unknown,
        })
    }

    /// Notes that `count` messages have arrived in a queue and were cleaned between two checks. Only those
    /// without an exact time can do that.
    pub fn cleaned_unseen(&mut self, (topic, queue): (&str, QueueId), count: i64) {
        let unseen = self.of(topic).filter(|m| {
            m.queue == queue && m.copies.is_empty() && !m.is_cleaned && m.may_be_stored()
        });
        unseen.take(usize::try_from(count).unwrap_or(0)).for_each(|m| m.is_cleaned = true);
    }

    /// Checks that all messages that are due have arrived.
    pub fn arrived(&self, now: TimestampMs) -> Result<(), Finding> {
        self.find("is not in its queue", |m| {
            matches!(m.fate, Fate::Due(_, due) if due <= now)
                && m.copies.is_empty()
                && !m.is_cleaned
        })
    }

    /// Checks that a committed offset has passed no message that the group still needs.
    pub fn committed(
        &self,
        (group, topic, queue): (Group, &str, QueueId),
        offset: QueueOffset,
    ) -> Result<(), Finding> {
        self.find(&format!("{group:?} is at {offset}, beyond"), |m| {
            (m.topic, m.queue) == (topic, queue)
                && m.is_owed(group)
                && m.copies.last().is_some_and(|(at, _)| *at < offset)
        })
    }

    /// Checks that the group needs nothing more.
    pub fn all_consumed(&self, group: Group) -> Result<(), Finding> {
        self.find(&format!("{group:?} never got"), |message| {
            message.is_owed(group) || message.spared_for.contains(&group)
        })
    }

    /// Checks that the `survey` of a group has each message in its ledger that the group has passed without getting it.
    pub fn accounted_for(&self, group: Group, survey: &serde_json::Value) -> Result<(), Finding> {
        let list = |key: &str| survey[key].as_array().into_iter().flatten();
        self.find(&format!("is not in the ledger {} of {group:?}", survey["losses"]), |message| {
            let Some(offset) = message.missed.get(&group).filter(|_| message.fate != Fate::Never)
            else {
                return false;
            };
            let queue = message.queue.0;
            let is_passed = list("topics").any(|own| {
                own["topic"] == message.topic
                    && own["queues"][queue as usize]["next"].as_i64() > Some(offset.0)
            });
            is_passed && !has_loss(survey, (message.topic, queue), offset.0)
        })
    }

    /// Checks and notes one answer to a consumer that acknowledges each message.
    pub fn received(
        &mut self,
        (group, filter): (Group, &str),
        numbers: &[usize],
        (now, invisible_until): (i64, i64),
    ) -> Result<(), Finding> {
        for (index, &number) in numbers.iter().enumerate() {
            let message = &self.messages[number];
            let is_sure = matches!(message.fate, Fate::Due(..)) && message.copies.len() < 2;
            let wrong = match message.claims.get(&group) {
                None => Some("which its filters reject"),
                Some(_) if !selects(filter, message.tag) => Some("for another member"),
                Some(_) if message.is_purged && !message.received_by.contains(&group) => {
                    Some("which is purged")
                }
                Some(_) if !is_sure || message.is_cleaned => None,
                Some(Claim::Done) => Some("again"),
                Some(Claim::Held(until)) if *until > now => Some("while it is invisible"),
                Some(Claim::Owed | Claim::Held(_)) if group == Group::Ordered => {
                    if let Some(earlier) = self.overtaken(message, &numbers[..index]) {
                        let overtaken = &self.messages[earlier];
                        return Err(format!("{numbers:?} overtake {earlier}: {overtaken:?}"));
                    }
                    None
                }
                Some(_) => None,
            };
            if let Some(wrong) = wrong {
                return Err(format!("{group:?} got {number} {wrong}: {message:?}"));
            }
        }
        for (index, &number) in numbers.iter().enumerate() {
            if group == Group::Ordered {
                let earlier = numbers[..index].iter().copied();
                self.messages[number].behind = earlier
                    .filter(|n| self.messages[*n].is_ordered_with(&self.messages[number]))
                    .collect();
            }
            self.messages[number].missed.remove(&group);
            self.messages[number].received_by.insert(group);
            self.messages[number].spared_for.remove(&group);
            if self.messages[number].is_owed(group) {
                self.messages[number].set(group, Claim::Held(invisible_until));
            }
        }
        Ok(())
    }

    /// An earlier message with the same key that is neither finished nor in `before`.
    fn overtaken(&self, message: &Message, before: &[usize]) -> Option<usize> {
        self.messages.iter().enumerate().position(|(number, other)| {
            other.is_ordered_with(message)
                && other.is_owed(Group::Ordered)
                && !before.contains(&number)
                && other.copies.last().is_some_and(|at| Some(at) < message.copies.first())
        })
    }

    pub fn acknowledged(&mut self, group: Group, number: usize) {
        if group == Group::Ordered {
            self.messages
                .iter_mut()
                .for_each(|later| later.behind.retain(|earlier| *earlier != number));
        }
        let message = &mut self.messages[number];
        // It is repeated if one of the earlier messages is, so that the consumer handles them in order.
        message.missed.remove(&group);
        message.spared_for.remove(&group);
        let waits = group == Group::Ordered && !message.behind.is_empty();
        // After a crash, another copy of a delayed message can still arrive.
        let claim = if waits || message.repeats > 0 { Claim::Free } else { Claim::Done };
        message.set(group, claim);
    }

    /// A pull starts at the committed offset, so it and later receives can repeat what was
    /// acknowledged beyond that offset.
    pub fn pulled(&mut self, topic: &str, queue: QueueId, numbers: &[usize]) {
        for message in self.of(topic).filter(|message| message.queue == queue) {
            message.claims.entry(Group::Mixed).and_modify(Claim::forget);
        }
        numbers.iter().for_each(|&number| self.messages[number].set(Group::Mixed, Claim::Free));
        numbers.iter().for_each(|&number| _ = self.messages[number].missed.remove(&Group::Mixed));
    }

    pub fn reset(&mut self, group: Group, topic: &str, to_end: bool) {
        // A follower may have deleted what the group had finished.
        self.unmarked(group);
        for message in self.of(topic).filter(|message| message.may_be_stored()) {
            message.received_by.retain(|own| *own != group || message.is_cleaned);
            if to_end {
                message.miss(group);
            }
            let is_sure = message.repeats == 0 && !message.copies.is_empty();
            let skipped = if is_sure { Claim::Done } else { Claim::Free };
            message.set(group, if to_end { skipped } else { Claim::Owed });
        }
    }

    pub fn purged(&mut self, topic: &str) {
        for message in self.of(topic) {
            message.remove();
            message.is_purged = true;
            message.received_by.clear();
            message.spared_for.clear();
        }
    }

    /// Notes that a queue begins at `start` after a purge, or because its messages have `expired`.
    pub fn purged_to(
        &mut self,
        (topic, queue): (&str, QueueId),
        start: QueueOffset,
        expired: bool,
    ) -> Result<(), Finding> {
        for message in self
            .of(topic)
            .filter(|m| m.queue == queue && m.copies.iter().any(|(at, _)| *at < start))
        {
            if expired {
                message.check_not_kept()?;
                message.expire();
            } else {
                message.received_by.clear();
                message.remove();
            }
            // After a crash, a deferred message can be delivered again.
            message.is_purged = !message.is_deferred;
        }
        Ok(())
    }

    pub fn unmarked(&mut self, group: Group) {
        self.messages.iter_mut().for_each(|message| message.kept_for.retain(|own| *own != group));
    }

    pub fn topic_deleted(&mut self, topic: &str) {
        for message in self.of(topic) {
            message.fate = Fate::Never;
            message.spared_for.clear();
        }
    }

    pub fn group_deleted(&mut self, group: Group) {
        self.messages.iter_mut().for_each(|message| _ = message.missed.remove(&group));
        self.unmarked(group);
        let stored = self.messages.iter_mut().filter(|message| message.may_be_stored());
        stored.for_each(|message| message.set(group, Claim::Free));
    }

    /// A leader whose clock is ahead of that of the last one ends invisible times earlier.
    pub fn shorten_holds(&mut self, ms: i64) {
        for claim in self.messages.iter_mut().flat_map(|message| message.claims.values_mut()) {
            if let Claim::Held(until) = claim {
                *until -= ms;
            }
        }
    }

    /// After a crash, anything may come again until it is acknowledged again.
    pub fn crashed(&mut self) {
        for message in &mut self.messages {
            message.repeats += usize::from(message.is_deferred);
            message.claims.values_mut().for_each(Claim::forget);
        }
    }
}

impl Claim {
    fn forget(&mut self) {
        *self = match self {
            Self::Owed | Self::Held(_) => Self::Owed,
            Self::Done | Self::Free => Self::Free,
        };
    }
}

/// The queue that Apache's proxy gives to the message group `key` in a topic with that many `queues`.
pub fn queue_of_key(key: u8, queues: i32) -> QueueId {
    /// For each key, all results of Guava's `Hashing.consistentHash` for up to 1,024 queues.
    const CHOSEN: [&[i32]; 2] = [&[0, 2, 10, 46], &[0, 1, 3, 15, 28, 35, 37, 133, 571, 972]];
    QueueId(*CHOSEN[usize::from(key)].iter().rfind(|queue| **queue < queues).unwrap())
}

//! What the clients have sent and received, and the rules that each answer must follow.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use rmq_protocol::message::received::ReceivedMessage;

use super::clients::Tenure;
use crate::broker::model::Finding;

/// A topic, and the number of a queue.
pub type Queue = (&'static str, i32);
/// The last queue gets messages only at the beginning.
pub const QUEUES: [Queue; 3] = [("Busy", 0), ("Busy", 1), ("Quiet", 0)];
/// The dead letters of the group that acknowledges single messages.
pub const DEAD_LETTERS: Queue = ("%DLQ%Pops", 0);

pub struct Sent {
    pub queue: Queue,
    pub body: String,
    /// Known from the acknowledgement, or because a consumer has seen the message.
    pub offset: Option<i64>,
    /// Whether the only copy of its record is damaged.
    pub is_destroyed: bool,
    /// The offsets of its dead letters whose only copy is damaged.
    pub destroyed_letters: Vec<i64>,
    /// Whether the consumer of single messages has got it, or it has become a dead letter.
    pub is_finished: bool,
    /// The master that must not deliver it again, before this time or at all.
    pub hidden: Option<(Tenure, Option<Instant>)>,
}

#[derive(Default)]
pub struct Ledger {
    /// The messages by their numbers. No message is sent twice.
    pub sent: Vec<Sent>,
    places: BTreeMap<(Queue, i64), usize>,
    /// Offsets that a consumer was moved past without getting a message.
    skipped: BTreeSet<(Queue, i64)>,
    pub acknowledged: usize,
    /// The highest number that the consumer with its own offsets has got.
    pub newest_pulled: usize,
}

pub fn number_of(message: &ReceivedMessage) -> Option<usize> {
    message.property("UNIQ_KEY")?.parse().ok()
}

impl Ledger {
    pub fn add(&mut self, queue: Queue, len: usize) -> (usize, String) {
        let number = self.sent.len();
        let body = format!("<{number:06}>").repeat(len.div_ceil(8));
        let (offset, is_destroyed, is_finished, hidden) = Default::default();
        self.sent.push(Sent {
            queue,
            body: body.clone(),
            offset,
            is_destroyed,
            destroyed_letters: Vec::new(),
            is_finished,
            hidden,
        });
        (number, body)
    }

    /// A message has one offset for ever, and an offset has one message.
    pub fn place(&mut self, number: usize, offset: i64) -> Result<(), Finding> {
        let Sent { queue, offset: known, .. } = &mut self.sent[number];
        let first = *known.get_or_insert(offset);
        ensure!(first == offset, "message {number} is at {first} and at {offset} of {queue:?}");
        let owner = *self.places.entry((*queue, offset)).or_insert(number);
        ensure!(owner == number, "{offset} of {queue:?} was message {owner}, and is {number} now");
        let place = (*queue, offset);
        self.check_skip(place)
    }

    /// Compares a message with what was sent, and returns its number.
    pub fn identify(&self, message: &ReceivedMessage) -> Result<usize, Finding> {
        let is_intact = |&number: &usize| {
            self.sent.get(number).is_some_and(|sent| sent.body.as_bytes() == message.body)
                && (message.flag, message.born_timestamp.0) == (number as i32, number as i64)
                && message.tags() == Some("tag")
        };
        number_of(message).filter(is_intact).ok_or_else(|| format!("nobody has sent {message:?}"))
    }

    /// Like [`Ledger::identify`], for a message in the queue that it was sent to.
    pub fn received(&mut self, message: &ReceivedMessage) -> Result<usize, Finding> {
        let number = self.identify(message)?;
        let queue = self.sent[number].queue;
        ensure!(queue == (&*message.topic, message.queue_id.0), "not of {queue:?}: {message:?}");
        self.place(number, message.queue_offset.0).map(|()| number)
    }

    /// Checks an answer that moves a consumer from the offset `from` to `next`.
    pub fn pulled(
        &mut self,
        queue: Queue,
        (from, next): (i64, i64),
        messages: &[ReceivedMessage],
    ) -> Result<(), Finding> {
        let mut rest = messages.iter().peekable();
        for offset in from..next {
            if let Some(message) = rest.next_if(|message| message.queue_offset.0 == offset) {
                let number = self.received(message)?;
                ensure!(self.sent[number].queue == queue, "a pull of {queue:?} got {message:?}");
            } else {
                self.skipped.insert((queue, offset));
                self.check_skip((queue, offset))?;
            }
        }
        rest.next()
            .map_or(Ok(()), |stray| Err(format!("{from}..{next} of {queue:?} has {stray:?}")))
    }

    fn check_skip(&self, place: (Queue, i64)) -> Result<(), Finding> {
        let is_owed = self.places.get(&place).is_some_and(|at| !self.sent[*at].is_destroyed);
        ensure!(!is_owed || !self.skipped.contains(&place), "a consumer is moved past {place:?}");
        Ok(())
    }

    /// The offset after the last known message.
    pub fn end(&self, queue: Queue) -> i64 {
        self.places.range((queue, 0)..(queue, i64::MAX)).next_back().map_or(0, |(at, _)| at.1 + 1)
    }

    /// The messages before `end` that the consumer of single messages still lacks. Damage excuses a message
    /// only if the broker `has_counted` its place as lost.
    pub fn unfinished(&self, end: usize, has_counted: impl Fn(Queue, i64) -> bool) -> Vec<usize> {
        let is_open = |number: &usize| {
            let sent = &self.sent[*number];
            let Some(offset) = sent.offset.filter(|_| sent.queue.0 == "Busy") else { return false };
            let is_lost = sent.is_destroyed && has_counted(sent.queue, offset);
            let has_lost_letter =
                sent.destroyed_letters.iter().any(|at| has_counted(DEAD_LETTERS, *at));
            !(sent.is_finished || is_lost || has_lost_letter)
        };
        (0..end).filter(is_open).collect()
    }

    /// The messages that must not be lost, with their numbers.
    pub fn owed(&self) -> impl Iterator<Item = (usize, &Sent)> {
        self.sent.iter().enumerate().filter(|(_, sent)| sent.offset.is_some() && !sent.is_destroyed)
    }
}

//! Records the history of a run, and checks it against a model. The history contains every read,
//! and every send with its outcome.
//!
//! In the model, every queue is a list with one writer, and only grows at its end. `check` depends
//! on the history alone. Ticks are numbers that order all events: if one event ended before another
//! event began, the earlier event has the smaller tick.
//!
//! The model has one exception. A master with `ASYNC_FLUSH` serves messages before they are flushed
//! and replicated, as Apache's master does. A power cut can remove such a message after a group has
//! received it. The next message then gets the offset of the removed message. The group has already
//! consumed this offset, and may therefore never receive the next message (`Lost`).

use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::faults::producers::Id;

/// The position of a message in the topic: pair of brokers, queue and offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Place {
    pub pair: u8,
    pub queue: u8,
    pub offset: u32,
}

/// The result of a send for one message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The message is stored at this place.
    Acknowledged(Place),
    /// The message is not stored.
    Refused,
    /// The message may be stored, even several times, at unknown places.
    Unknown,
}

/// A message and the call that sent it, including all attempts. `began` and `ended` are ticks.
#[derive(Clone, Copy, Debug)]
pub struct Sent {
    pub id: Id,
    pub began: u64,
    pub ended: u64,
    pub outcome: Outcome,
}

/// A message that a member of a consumer group received.
#[derive(Clone, Copy, Debug)]
pub struct Read {
    pub group: u8,
    pub place: Place,
    /// `None` for a message that was sent before the producers started.
    pub id: Option<Id>,
    pub at: u64,
}

/// A moment at which a pair had no master, and the old master had lost messages that it had served.
#[derive(Clone, Copy, Debug)]
pub struct PowerCut {
    pub pair: u8,
    pub at: u64,
}

/// All sends in any order, and all reads ordered by tick.
#[derive(Clone, Debug, Default)]
pub struct History {
    pub sends: Vec<Sent>,
    pub reads: Vec<Read>,
    pub power_cuts: Vec<PowerCut>,
}

/// Something that cannot happen with a log that has one writer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Violation {
    /// Two messages were acknowledged with the same place.
    AcknowledgedTwice { place: Place, ids: [Id; 2] },
    /// A group received a message from a place that has, or had, another message.
    Changed { place: Place, group: u8, before: Option<Id>, now: Option<Id> },
    /// A group received a message without the one before it in the queue.
    Gap { place: Place, group: u8 },
    /// A group received a message that was rejected or not sent yet.
    NeverStored { place: Place, id: Id },
    /// `second` was sent after `first` was acknowledged, and is before it in their queue.
    OutOfOrder { first: Id, second: Id },
}

/// Returns everything in `history` that contradicts the model.
pub fn check(history: &History) -> Vec<Violation> {
    let mut violations = Vec::new();
    let acknowledged = acknowledged_once(history, &mut violations);
    in_real_time_order(history, &mut violations);
    reads_are_of_the_log(history, acknowledged, &mut violations);
    violations
}

/// Checks that every place was acknowledged for only one message. Returns the messages by place.
fn acknowledged_once(
    history: &History,
    violations: &mut Vec<Violation>,
) -> HashMap<Place, Option<Id>> {
    let mut by_place = HashMap::new();
    for sent in &history.sends {
        let Outcome::Acknowledged(place) = sent.outcome else { continue };
        if let Some(Some(first)) = by_place.insert(place, Some(sent.id)) {
            violations.push(Violation::AcknowledgedTwice { place, ids: [first, sent.id] });
        }
    }
    by_place
}

/// Checks that a message comes later in its queue than all messages that were acknowledged before
/// it was sent. This covers the order of each producer too.
fn in_real_time_order(history: &History, violations: &mut Vec<Violation>) {
    let mut queues: HashMap<(u8, u8), Vec<(Place, &Sent)>> = HashMap::new();
    for sent in &history.sends {
        if let Outcome::Acknowledged(place) = sent.outcome {
            queues.entry((place.pair, place.queue)).or_default().push((place, sent));
        }
    }
    for mut places in queues.into_values() {
        places.sort_unstable_by_key(|(place, _)| std::cmp::Reverse(*place));
        // Of the messages at higher offsets, the one that was acknowledged first.
        let mut first: Option<&Sent> = None;
        for (_, sent) in places {
            if let Some(first) = first.filter(|first| first.ended < sent.began) {
                violations.push(Violation::OutOfOrder { first: first.id, second: sent.id });
            }
            if first.is_none_or(|first| sent.ended < first.ended) {
                first = Some(sent);
            }
        }
    }
}

/// Checks that every group receives each queue without gaps, and that the message at a place never
/// changes.
fn reads_are_of_the_log(
    history: &History,
    mut contents: HashMap<Place, Option<Id>>,
    violations: &mut Vec<Violation>,
) {
    let lost = Lost::new(history);
    // For each group and queue, the first offset that the group has not received yet.
    let mut ends: HashMap<(u8, u8, u8), u32> = HashMap::new();
    for Read { group, place, id, at } in history.reads.iter().copied() {
        let content = contents.entry(place).or_insert(id);
        if *content != id {
            if lost.gave_way(place, *content, id) {
                *content = id;
            } else if !lost.gave_way(place, id, *content) {
                violations.push(Violation::Changed { place, group, before: *content, now: id });
            }
        }
        let end = ends.entry((group, place.pair, place.queue)).or_default();
        if place.offset > *end {
            violations.push(Violation::Gap { place, group });
        }
        *end = (*end).max(place.offset + 1);
        if let Some(id) = id {
            let is_possible = |sent: &&Sent| sent.began < at && sent.outcome != Outcome::Refused;
            if !lost.sends.get(&id).is_some_and(is_possible) {
                violations.push(Violation::NeverStored { place, id });
            }
        }
    }
}

/// Decides which messages a power cut may have removed.
struct Lost<'a> {
    sends: HashMap<Id, &'a Sent>,
    power_cuts: &'a [PowerCut],
}

impl<'a> Lost<'a> {
    fn new(history: &'a History) -> Self {
        let sends = history.sends.iter().map(|sent| (sent.id, sent)).collect();
        Self { sends, power_cuts: &history.power_cuts }
    }

    /// Whether a power cut may have removed `first` from `place`, so that `second` was stored
    /// there. Acknowledged messages are never lost.
    fn gave_way(&self, place: Place, first: Option<Id>, second: Option<Id>) -> bool {
        let sent = |id: Option<Id>| id.and_then(|id| self.sends.get(&id));
        let (Some(first), Some(second)) = (sent(first), sent(second)) else { return false };
        let here = Outcome::Acknowledged(place);
        let is_between = |cut: &PowerCut| {
            cut.pair == place.pair
                && first.began < cut.at
                && (second.outcome != here || cut.at < second.ended)
        };
        first.outcome != here && self.power_cuts.iter().any(is_between)
    }
}

/// Returns acknowledged messages that a group may never receive: the group had received another
/// message at the same place, which a power cut removed.
pub fn overlooked(history: &History) -> HashSet<(u8, Id)> {
    let at = |sent: &Sent| match sent.outcome {
        Outcome::Acknowledged(place) => Some((place, sent.id)),
        Outcome::Refused | Outcome::Unknown => None,
    };
    let acknowledged: HashMap<Place, Id> = history.sends.iter().filter_map(at).collect();
    let lost = Lost::new(history);
    let reads = history.reads.iter().filter_map(|read| {
        let id = *acknowledged.get(&read.place)?;
        lost.gave_way(read.place, read.id, Some(id)).then_some((read.group, id))
    });
    reads.collect()
}

/// Records the history while the clients run.
#[derive(Default)]
pub struct Recorder {
    ticks: AtomicU64,
    sends: Mutex<Vec<Sent>>,
    reads: Mutex<Vec<Read>>,
    power_cuts: Mutex<Vec<PowerCut>>,
}

impl Recorder {
    /// Returns the next tick.
    pub fn tick(&self) -> u64 {
        self.ticks.fetch_add(1, Ordering::AcqRel)
    }

    /// Records the messages of one call that began at `began` and has just ended.
    pub fn sent(&self, began: u64, outcomes: impl Iterator<Item = (Id, Outcome)>) {
        let ended = self.tick();
        let sent = outcomes.map(|(id, outcome)| Sent { id, began, ended, outcome });
        self.sends.lock().extend(sent);
    }

    /// Records a message that a member of `group` has just received.
    pub fn read(&self, group: u8, place: Place, id: Option<Id>) {
        let mut reads = self.reads.lock();
        let at = self.tick();
        reads.push(Read { group, place, id, at });
    }

    /// Records that the master of `pair` is down and has lost messages that it had served.
    pub fn power_cut(&self, pair: usize) {
        let at = self.tick();
        self.power_cuts.lock().push(PowerCut { pair: pair as u8, at });
    }

    /// Returns the history so far.
    pub fn gathered(&self) -> History {
        History {
            sends: self.sends.lock().clone(),
            reads: self.reads.lock().clone(),
            power_cuts: self.power_cuts.lock().clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: u32) -> Id {
        Id { producer: 0, number }
    }

    fn at(offset: u32) -> Place {
        Place { pair: 0, queue: 0, offset }
    }

    /// Message `number` at `offset`, sent from tick `10 * number` on for 5 ticks.
    fn stored(number: u32, offset: u32) -> Sent {
        let began = u64::from(number) * 10;
        Sent { id: id(number), began, ended: began + 5, outcome: Outcome::Acknowledged(at(offset)) }
    }

    fn read(number: u32, offset: u32) -> Read {
        Read { group: 0, place: at(offset), id: Some(id(number)), at: 1000 }
    }

    /// Three messages; a group receives the first two of them twice.
    fn good() -> History {
        History {
            sends: vec![stored(0, 0), stored(1, 1), stored(2, 2)],
            reads: vec![read(0, 0), read(1, 1), read(0, 0), read(1, 1), read(2, 2)],
            power_cuts: Vec::new(),
        }
    }

    #[test]
    fn a_good_history_has_no_violation() {
        assert_eq!(check(&good()), []);
        // Two messages that were sent at the same time may have either order.
        let mut history = good();
        history.sends[1].began = 0;
        history.sends[0].outcome = Outcome::Acknowledged(at(1));
        history.sends[1].outcome = Outcome::Acknowledged(at(0));
        history.reads.clear();
        assert_eq!(check(&history), []);
        // A message with unknown outcome may be stored, even several times.
        let mut history = good();
        history.sends[1].outcome = Outcome::Unknown;
        history.reads.push(read(1, 3));
        assert_eq!(check(&history), []);
    }

    #[test]
    fn a_place_acknowledged_for_two_messages_is_found() {
        let mut history = good();
        history.reads.clear();
        history.sends[2] = Sent { id: id(2), ..history.sends[1] };
        let ids = [id(1), id(2)];
        assert_eq!(check(&history), [Violation::AcknowledgedTwice { place: at(1), ids }]);
    }

    #[test]
    fn a_place_whose_content_changes_is_found() {
        let before = Some(id(1));
        let now = Some(id(2));
        let changed = [Violation::Changed { place: at(1), group: 0, before, now }];
        let mut history = good();
        history.reads = vec![read(0, 0), read(2, 1)];
        assert_eq!(check(&history), changed, "other than acknowledged");
        history.sends[1].outcome = Outcome::Unknown;
        history.sends[2].outcome = Outcome::Unknown;
        history.reads = vec![read(0, 0), read(1, 1), read(2, 1)];
        assert_eq!(check(&history), changed, "other than read before");
    }

    #[test]
    fn only_a_power_cut_takes_a_message_away_and_never_an_acknowledged_one() {
        // Message 1 was received and then lost. Message 2 got its place after the power cut.
        let mut history = good();
        history.sends[1].outcome = Outcome::Unknown;
        history.sends[2].outcome = Outcome::Acknowledged(at(1));
        history.reads = vec![read(0, 0), read(1, 1), read(2, 1)];
        history.power_cuts = vec![PowerCut { pair: 0, at: 19 }];
        assert_eq!(check(&history), []);
        assert_eq!(overlooked(&history), HashSet::from([(0, id(2))]));

        let before = Some(id(2));
        let now = Some(id(1));
        let changed = [Violation::Changed { place: at(1), group: 0, before, now }];
        history.power_cuts[0].at = 30;
        assert_eq!(check(&history), changed, "cut after both");
        history.power_cuts[0] = PowerCut { pair: 1, at: 19 };
        assert_eq!(check(&history), changed, "cut of another pair");
        assert_eq!(overlooked(&history), HashSet::new());

        let mut history = good();
        history.reads = vec![read(0, 0), read(2, 1)];
        history.sends[2].outcome = Outcome::Unknown;
        history.power_cuts = vec![PowerCut { pair: 0, at: 19 }];
        let before = Some(id(1));
        let now = Some(id(2));
        let changed = [Violation::Changed { place: at(1), group: 0, before, now }];
        assert_eq!(check(&history), changed, "an acknowledged one was lost");
    }

    #[test]
    fn a_gap_is_found_in_each_group_and_queue() {
        let mut history = good();
        history.reads.remove(1);
        history.reads.remove(2);
        assert_eq!(check(&history), [Violation::Gap { place: at(2), group: 0 }]);
        let mut history = good();
        history.reads.push(Read { group: 1, ..read(1, 1) });
        assert_eq!(check(&history), [Violation::Gap { place: at(1), group: 1 }]);
    }

    #[test]
    fn a_message_that_was_never_stored_is_found() {
        let never = [Violation::NeverStored { place: at(2), id: id(2) }];
        let mut history = good();
        history.sends[2].outcome = Outcome::Refused;
        assert_eq!(check(&history), never, "refused");
        let mut history = good();
        history.sends[2].began = 2000;
        history.sends[2].ended = 2005;
        assert_eq!(check(&history), never, "not sent yet");
        history.sends.pop();
        assert_eq!(check(&history), never, "sent by nobody");
    }

    #[test]
    fn a_message_before_an_older_one_is_found() {
        let mut history = good();
        history.reads.clear();
        history.sends.swap(0, 2);
        history.sends[0].outcome = Outcome::Acknowledged(at(0));
        history.sends[2].outcome = Outcome::Acknowledged(at(2));
        let before = |second| Violation::OutOfOrder { first: id(0), second };
        assert_eq!(check(&history), [before(id(1)), before(id(2))]);
    }
}

//! The ledger of the messages that consumer groups will not get.
//!
//! It is saved and replicated with the committed offsets, and copied after them, so a saved offset is never
//! past a loss that is not saved. Changes also become state records in the commit log
//! (`operations/state_logs/losses.rs`).
//!
//! Invariants:
//! - An offset is counted once, however often it is reported. The exception is a filtered message
//!   that is lost again before the group has committed it.
//! - The ledger includes all state records up to its version, and every state record with a higher version is newer than it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::state::catalog::slave_progress::QueueKey;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::snapshots::{Loss, LossCause};
use rmq_protocol::names::{QueueId, QueueOffset, TopicName};
use rmq_util::clock::TimestampMs;

/// Above this number of entries for a queue, old entries are merged.
const MAX_ENTRIES_IN_QUEUE: usize = 16;
/// How long an acknowledged loss is kept.
const KEPT_MS: i64 = 30 * 24 * 3_600_000;
/// Approximate size in bytes of one entry in a state record.
const ENTRY_LEN: usize = 160;

/// A group, a topic and a queue.
pub type GroupQueue<'a> = (&'a str, &'a str, QueueId);
/// The ledger as it is saved.
pub type LossList = Vec<(QueueKey, Vec<Loss>)>;

/// The whole ledger, or in a state record the queues that have changed. A queue without losses has
/// an empty list.
#[derive(Default, Serialize, Deserialize)]
pub struct VersionedLosses {
    /// The number of the newest state record that `losses` includes. Earlier versions of rmq write
    /// no state records, and have 0.
    pub version: u64,
    pub losses: LossList,
}

impl Body for VersionedLosses {}

#[derive(Default)]
pub struct Losses {
    ledger: Mutex<Ledger>,
    /// Whether the ledger has changed since [`Losses::take_news`].
    has_news: AtomicBool,
    /// Held while state records are written or replayed, so that they keep their order.
    pub writing: Mutex<()>,
}

#[derive(Default)]
struct Ledger {
    queues: BTreeMap<QueueKey, Vec<Loss>>,
    version: u64,
    /// The queues whose entries have changed since their last state record.
    unrecorded: BTreeSet<QueueKey>,
}

pub fn owned_key(place: GroupQueue<'_>) -> QueueKey {
    let (group, topic, queue) = place;
    (group.into(), topic.into(), queue)
}

impl Losses {
    /// Adds the offsets of `new` that the ledger lacks. `count` returns how many messages in a
    /// range the group has not finished. Returns the number of added messages.
    pub fn add(
        &self,
        place: GroupQueue<'_>,
        new: &Loss,
        count: impl Fn(Range<QueueOffset>) -> i64,
    ) -> i64 {
        let Ledger { queues, unrecorded, .. } = &mut *self.ledger.lock();
        let key = owned_key(place);
        let mut added = 0;
        for offsets in uncounted(queues.get(&key).map_or(&[], Vec::as_slice), new) {
            let messages = count(offsets.clone());
            if messages > 0 {
                append(
                    queues.entry(key.clone()).or_default(),
                    Loss { offsets, messages, ..new.clone() },
                );
                added += messages;
            }
        }
        debug_assert!(
            uncounted(queues.get(&key).map_or(&[], Vec::as_slice), new)
                .into_iter()
                .all(|rest| count(rest) <= 0),
            "invariant 14: the ledger has all lost messages"
        );
        if added > 0 {
            self.mark_changed(unrecorded, key);
        }
        added
    }

    /// Adds messages that never had an offset.
    pub fn add_unqueued(&self, names: (&str, &str), loss: Loss) {
        let (group, topic) = names;
        debug_assert!(loss.offsets.is_empty());
        let Ledger { queues, unrecorded, .. } = &mut *self.ledger.lock();
        let key = owned_key((group, topic, QueueId(0)));
        append(queues.entry(key.clone()).or_default(), loss);
        self.mark_changed(unrecorded, key);
    }

    fn mark_changed(&self, unrecorded: &mut BTreeSet<QueueKey>, key: QueueKey) {
        unrecorded.insert(key);
        self.has_news.store(true, Ordering::Release);
    }

    /// Removes the losses with one of `causes` from the offset `from` on, because the group can
    /// receive these messages after all.
    pub fn take_back(&self, place: GroupQueue<'_>, causes: &[LossCause], from: QueueOffset) {
        let Ledger { queues, unrecorded, .. } = &mut *self.ledger.lock();
        let Some(losses) = queues.get_mut(&owned_key(place)) else { return };
        for loss in
            losses.iter_mut().filter(|loss| causes.contains(&loss.cause) && loss.offsets.end > from)
        {
            loss.offsets.end = from;
            loss.messages = loss.messages.min(from.since(loss.offsets.start));
            self.mark_changed(unrecorded, owned_key(place));
        }
        losses.retain(|loss| loss.messages > 0);
    }

    /// Whether the queue has a loss with `cause` that nobody has acknowledged.
    pub fn has_unacknowledged(&self, place: GroupQueue<'_>, cause: LossCause) -> bool {
        let queues = &self.ledger.lock().queues;
        let mut losses = queues.get(&owned_key(place)).into_iter().flatten();
        losses.any(|loss| loss.cause == cause && !loss.acknowledged)
    }

    /// The entry whose offsets contain `offset`. Entries for filtered messages do not count, because
    /// they also contain the delivered messages in between.
    pub fn at(&self, place: GroupQueue<'_>, offset: QueueOffset) -> Option<Loss> {
        self.ledger
            .lock()
            .queues
            .get(&owned_key(place))?
            .iter()
            .find(|loss| loss.offsets.contains(&offset) && loss.cause != LossCause::Filtered)
            .cloned()
    }

    /// The queues that have a loss with `cause`.
    pub fn places_with(&self, cause: LossCause) -> Vec<QueueKey> {
        let queues = &self.ledger.lock().queues;
        let found =
            queues.iter().filter(|(_, losses)| losses.iter().any(|loss| loss.cause == cause));
        found.map(|(key, _)| key.clone()).collect()
    }

    pub fn of_group(&self, group: &str) -> Vec<(TopicName, QueueId, Loss)> {
        let queues = &self.ledger.lock().queues;
        let of_group = queues
            .range(owned_key((group, "", QueueId(i32::MIN)))..)
            .take_while(|((name, ..), _)| **name == *group);
        of_group
            .flat_map(|((_, topic, id), losses)| {
                losses.iter().map(|loss| (topic.clone(), *id, loss.clone()))
            })
            .collect()
    }

    /// Acknowledges the losses of `group` that `is_selected` accepts. That function gets the topic
    /// of each loss.
    pub fn acknowledge(&self, group: &str, is_selected: impl Fn(&str, &Loss) -> bool) {
        self.revise(|(name, topic, _), loss| {
            loss.acknowledged |= **name == *group && is_selected(topic, loss);
        });
    }

    /// Keeps only the numbers, because new queues with such a name have the same offsets.
    pub fn queues_removed(&self, topics: &BTreeSet<&str>) {
        self.revise(|(_, topic, _), loss| {
            if topics.contains(topic.as_str()) {
                loss.offsets = Range::default();
            }
        });
    }

    pub fn remove_group(&self, group: &str) {
        self.remove(|(name, ..), _| **name == *group);
    }

    pub fn remove_old(&self, now: TimestampMs) {
        self.remove(|_, loss| loss.acknowledged && now.since(loss.time) > KEPT_MS);
    }

    fn remove(&self, is_removed: impl Fn(&QueueKey, &Loss) -> bool) {
        self.revise(|key, loss| {
            if is_removed(key, loss) {
                loss.messages = 0;
            }
        });
    }

    /// Applies `change` to each entry, and drops those without messages.
    fn revise(&self, change: impl Fn(&QueueKey, &mut Loss)) {
        let Ledger { queues, unrecorded, .. } = &mut *self.ledger.lock();
        queues.retain(|key, losses| {
            losses.retain_mut(|loss| {
                let before = loss.clone();
                change(key, loss);
                if *loss != before {
                    self.mark_changed(unrecorded, key.clone());
                }
                loss.messages > 0
            });
            !losses.is_empty()
        });
    }

    pub fn to_list(&self) -> LossList {
        self.to_versioned().losses
    }

    pub fn to_versioned(&self) -> VersionedLosses {
        let Ledger { queues, version, .. } = &*self.ledger.lock();
        VersionedLosses { version: *version, losses: queues.clone().into_iter().collect() }
    }

    pub fn version(&self) -> u64 {
        self.ledger.lock().version
    }

    /// Replaces the ledger by a saved one, or by that of the master. Returns whether they differ.
    pub fn replace(&self, new: VersionedLosses) -> bool {
        let VersionedLosses { version, losses } = new;
        let _guard = self.writing.lock();
        let mut ledger = self.ledger.lock();
        let new = Ledger { queues: losses.into_iter().collect(), version, ..Ledger::default() };
        let old = std::mem::replace(&mut *ledger, new);
        old.version != ledger.version || old.queues != ledger.queues
    }

    /// Returns the next state record, with about `len` bytes of the changed queues. `None` if no
    /// queue has changed.
    pub fn take_record(&self, len: usize) -> Option<VersionedLosses> {
        let Ledger { queues, version, unrecorded } = &mut *self.ledger.lock();
        let mut losses = LossList::new();
        let mut used = 0;
        while used < len
            && let Some(key) = unrecorded.pop_first()
        {
            let entries = queues.get(&key).cloned().unwrap_or_default();
            let (group, topic, _) = &key;
            used += group.len() + topic.len() + ENTRY_LEN * entries.len().max(1);
            losses.push((key, entries));
        }

        if losses.is_empty() {
            return None;
        }
        *version = version.saturating_add(1);
        Some(VersionedLosses { version: *version, losses })
    }

    /// Call it if `record` was not stored. The next state record then includes its queues.
    pub fn return_record(&self, record: VersionedLosses) {
        self.ledger.lock().unrecorded.extend(record.losses.into_iter().map(|(key, _)| key));
    }

    /// For a failover group, which replicates the whole ledger without state records. Returns
    /// whether any queue has changed since the last call.
    pub fn take_unrecorded(&self) -> bool {
        !std::mem::take(&mut self.ledger.lock().unrecorded).is_empty()
    }

    /// Applies the `records` after the version of the ledger, oldest first.
    pub fn replay(&self, records: Vec<VersionedLosses>) {
        let Some(newest) = records.last().map(|record| record.version) else { return };
        let Ledger { queues, version, .. } = &mut *self.ledger.lock();
        let total = |losses: &[Loss]| {
            losses.iter().fold(0, |sum: i64, loss| sum.saturating_add(loss.messages))
        };

        let mut recorded = BTreeMap::new();
        for (key, losses) in records.into_iter().flat_map(|record| record.losses) {
            recorded.insert(key, losses);
        }

        for (key, losses) in recorded {
            let current = queues.entry(key).or_default();
            // The ledger of an earlier version of rmq can be newer than the state records, so the
            // higher count stays.
            if *version > 0 || total(&losses) >= total(current) {
                *current = losses;
            }
        }

        queues.retain(|_, losses| !losses.is_empty());
        *version = newest;
        self.has_news.store(true, Ordering::Release);
    }

    /// Adds the entries of a state record that was unreadable when its successors were replayed. Of
    /// two versions of an entry, the one with more messages stays.
    pub fn add_late(&self, recorded: LossList) {
        let Ledger { queues, unrecorded, .. } = &mut *self.ledger.lock();
        for (key, losses) in recorded {
            for loss in losses {
                let known = queues.entry(key.clone()).or_default();
                let is_same = |old: &&mut Loss| {
                    old.cause == loss.cause && old.offsets.start == loss.offsets.start
                };
                match known.iter_mut().find(is_same) {
                    Some(old) if old.messages >= loss.messages => continue,
                    Some(old) => *old = loss,
                    None => append(known, loss),
                }
                self.mark_changed(unrecorded, key.clone());
            }
        }
    }

    pub fn has_news(&self) -> bool {
        self.has_news.load(Ordering::Acquire)
    }

    pub fn take_news(&self) -> bool {
        self.has_news.swap(false, Ordering::AcqRel)
    }
}

/// The parts of the offsets of `new` that `losses` have not counted.
fn uncounted(losses: &[Loss], new: &Loss) -> Vec<Range<QueueOffset>> {
    // The messages between filtered ones can still be lost for another cause.
    let covers = |old: &&Loss| old.cause != LossCause::Filtered || new.cause == LossCause::Filtered;
    let mut parts = vec![new.offsets.clone()];
    for Loss { offsets: known, .. } in losses.iter().filter(covers) {
        let around = |part: Range<QueueOffset>| {
            [part.start..part.end.min(known.start), part.start.max(known.end)..part.end]
        };
        parts = parts.into_iter().flat_map(around).filter(|part| !part.is_empty()).collect();
    }
    parts
}

/// Adds `new` to the losses of a queue. Merges adjacent entries, and also others if there are too
/// many.
fn append(losses: &mut Vec<Loss>, new: Loss) {
    let is_alike = |a: &Loss, b: &Loss| {
        (a.cause, a.acknowledged, a.offsets.is_empty())
            == (b.cause, b.acknowledged, b.offsets.is_empty())
    };
    match losses.iter_mut().find(|old| is_alike(old, &new) && old.offsets.end == new.offsets.start)
    {
        Some(old) => merge(old, &new),
        None => losses.push(new),
    }

    if losses.len() > MAX_ENTRIES_IN_QUEUE {
        let mut pairs =
            (1..losses.len()).flat_map(|later| (0..later).map(move |earlier| (earlier, later)));
        if let Some((earlier, later)) = pairs.find(|(a, b)| is_alike(&losses[*a], &losses[*b])) {
            let later = losses.remove(later);
            merge(&mut losses[earlier], &later);
        }
    }
}

fn merge(loss: &mut Loss, other: &Loss) {
    loss.offsets =
        loss.offsets.start.min(other.offsets.start)..loss.offsets.end.max(other.offsets.end);
    loss.messages = loss.messages.saturating_add(other.messages);
    loss.time = loss.time.max(other.time);
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLACE: GroupQueue<'static> = ("g", "T", QueueId(0));

    fn add(losses: &Losses, cause: LossCause, offsets: Range<i64>) -> i64 {
        let time = TimestampMs(offsets.end);
        let offsets = QueueOffset(offsets.start)..QueueOffset(offsets.end);
        losses.add(
            PLACE,
            &Loss { cause, offsets, messages: 0, time, acknowledged: false },
            |part| part.end.since(part.start),
        )
    }

    fn counts(losses: &Losses) -> Vec<(i64, bool)> {
        losses.of_group("g").iter().map(|(.., loss)| (loss.messages, loss.acknowledged)).collect()
    }

    #[test]
    fn an_offset_is_counted_once_until_its_queue_is_removed() {
        let losses = Losses::default();
        assert_eq!(add(&losses, LossCause::Damaged, 4..5), 1);
        assert_eq!(add(&losses, LossCause::Expired, 0..10), 9);
        assert_eq!(add(&losses, LossCause::Expired, 0..12), 2);
        losses.queues_removed(&["T"].into());
        losses.take_back(PLACE, &[LossCause::Expired], QueueOffset(0));
        assert_eq!(add(&losses, LossCause::Expired, 0..3), 3);
        assert_eq!(counts(&losses), [1, 4, 7, 3].map(|count| (count, false)));
    }

    #[test]
    fn only_seen_losses_are_acknowledged_and_only_acknowledged_ones_expire() {
        let losses = Losses::default();
        add(&losses, LossCause::Expired, 0..10);
        losses.acknowledge("g", |_, loss| loss.time <= TimestampMs(10));
        add(&losses, LossCause::Expired, 0..15);
        losses.acknowledge("g", |_, loss| loss.time <= TimestampMs(10));
        assert_eq!(counts(&losses), [(10, true), (5, false)]);
        losses.remove_old(TimestampMs(2 * KEPT_MS));
        assert_eq!(counts(&losses), [(5, false)]);
    }

    #[test]
    fn records_bring_a_copy_up_to_date_also_after_a_failed_append() {
        let master = Losses::default();
        let slave = Losses::default();
        add(&master, LossCause::Skipped, 0..7);
        master.take_record(1).unwrap();
        slave.replace(master.to_versioned());
        master.take_back(PLACE, &[LossCause::Skipped], QueueOffset(3));
        add(&master, LossCause::Damaged, 5..6);
        master.return_record(master.take_record(1).unwrap());
        slave.replay(vec![master.take_record(1).unwrap()]);
        assert!(master.take_record(1).is_none());
        assert_eq!(counts(&slave), [(3, false), (1, false)]);
        assert_eq!(slave.version(), master.version());
    }

    #[test]
    fn old_records_remove_no_loss_that_an_earlier_version_has_counted() {
        let losses = Losses::default();
        add(&losses, LossCause::Expired, 0..2);
        let old = losses.take_record(1).unwrap();
        add(&losses, LossCause::Expired, 0..9);
        losses.replace(VersionedLosses { version: 0, losses: losses.to_list() });
        losses.replay(vec![old]);
        assert_eq!(counts(&losses), [(9, false)]);
    }

    #[test]
    fn scattered_losses_keep_their_total_in_a_bounded_number_of_entries() {
        let losses = Losses::default();
        (0..1000)
            .for_each(|at| assert_eq!(add(&losses, LossCause::Damaged, 2 * at..2 * at + 1), 1));
        let counts = counts(&losses);
        assert_eq!(
            (counts.len(), counts.iter().map(|(count, _)| count).sum()),
            (MAX_ENTRIES_IN_QUEUE, 1000)
        );
    }
}

//! The fences as they are saved and replicated with the offsets (`format.md`, "Sealed tables").

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::Fences;
use super::fence::{Lasting, Move, Stage, Takeover};
use crate::state::catalog::losses::GroupQueue;
use crate::state::catalog::slave_progress::{QueueKey, queue_key};
use rmq_protocol::names::{GroupName, QueueId, QueueOffset, TopicName};

/// Places with the targets of their moves.
pub type MoveList = Vec<(QueueKey, QueueOffset)>;
type Selection<'s> = &'s dyn Fn(GroupQueue<'_>) -> bool;

#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct SavedGuards {
    /// The moves that no member has followed yet.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub resets: MoveList,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub followed_moves: MoveList,
    /// The moves in the two other lists that hand messages over to other brokers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub releases: Vec<QueueKey>,
}

/// A consumer group that has not pulled some queues of a topic since a takeover.
#[derive(Serialize, Deserialize)]
pub struct UncheckedGroup {
    group: GroupName,
    topic: TopicName,
    /// The ends of these queues at the takeover.
    ends: Vec<(QueueId, QueueOffset)>,
}

impl Fences {
    /// The guards whose place `is_wanted` accepts.
    pub fn guards(&self, is_wanted: Selection<'_>) -> SavedGuards {
        let mut saved = SavedGuards::default();
        for (place, moved) in self.sorted(|lasting| lasting.moved, is_wanted) {
            if moved.is_hand_over {
                saved.releases.push(place.clone());
            }
            match moved.stage {
                Stage::Notified | Stage::NotNotified => saved.resets.push((place, moved.target)),
                Stage::Followed => saved.followed_moves.push((place, moved.target)),
            }
        }
        saved
    }

    /// Replaces the guards whose place `is_covered` accepts by `saved`. An equal guard keeps what members have
    /// pulled on this slave.
    pub fn adopt_guards(&self, saved: SavedGuards, is_covered: Selection<'_>) {
        let releases = BTreeSet::from_iter(saved.releases);
        let mut new = BTreeMap::new();
        for (moves, stage) in
            [(saved.followed_moves, Stage::Followed), (saved.resets, Stage::NotNotified)]
        {
            for (place, target) in moves {
                let is_hand_over = releases.contains(&place);
                new.insert(place, Move { target, is_hand_over, stage });
            }
        }

        self.end_moves(&|place, _| is_covered(place) && !new.contains_key(&queue_key(place)));
        for ((group, topic, queue), moved) in new {
            self.change((&group, &topic, queue), |fence| {
                if fence.lasting().moved != Some(moved) {
                    fence.moved(moved);
                }
            });
        }
    }

    pub fn unchecked_groups(&self) -> Vec<UncheckedGroup> {
        let mut ends = BTreeMap::<_, Vec<_>>::new();
        for ((group, topic, queue), end) in self.sorted(|lasting| lasting.open_check, &|_| true) {
            ends.entry((group, topic)).or_default().push((queue, end));
        }
        let group_of = |((group, topic), ends)| UncheckedGroup { group, topic, ends };
        ends.into_iter().map(group_of).collect()
    }

    /// Replaces the checks whose place `is_covered` accepts, or whose group and topic are in `saved`,
    /// by `saved`.
    pub fn adopt_checks(&self, saved: &[UncheckedGroup], is_covered: Selection<'_>) {
        let mut new = BTreeMap::new();
        for UncheckedGroup { group, topic, ends } in saved {
            new.insert((&**group, &**topic), BTreeMap::from_iter(ends.iter().copied()));
        }

        let mut table = self.table.lock();
        table.change_all(&mut |place @ (group, topic, queue), fence| {
            let is_outdated = match new.get(&(group, topic)) {
                Some(ends) => ends.get(&queue).copied() != fence.lasting().open_check,
                None => is_covered(place),
            };
            if is_outdated {
                fence.end_check();
            }
        });
        for ((group, topic), ends) in new {
            for (queue, shared_end) in ends {
                let takeover = Takeover { shared_end, had_topic: true, was_empty: false };
                table.change((group, topic, queue), |fence| {
                    if fence.lasting().open_check.is_none() {
                        fence.open_check(takeover, shared_end);
                    }
                });
            }
        }
    }

    fn sorted<T>(
        &self,
        part: fn(Lasting) -> Option<T>,
        is_wanted: Selection<'_>,
    ) -> BTreeMap<QueueKey, T> {
        let mut sorted = BTreeMap::new();
        self.table.lock().fences.for_each(&mut |place, fence| {
            if let Some(value) = part(fence.lasting()).filter(|_| is_wanted(place)) {
                sorted.insert(queue_key(place), value);
            }
        });
        sorted
    }
}

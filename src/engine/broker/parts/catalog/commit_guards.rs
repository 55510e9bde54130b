//! Keeps the late commits of consumers from undoing a reset or a release.
//!
//! A Java consumer that learns of a move commits its old offset for up to 10 s more. The guards are in
//! memory only; until the first pull, `resets.rs` also protects a move over a restart.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::slave_progress::QueueKey;
use crate::engine::protocol::names::{QueueId, QueueOffset};

/// How long a reset is guarded. An application may also seek by itself, and must be able to commit then.
const RESET_GUARDED: Duration = Duration::from_secs(30);

/// A group, a topic and a queue.
type Place<'a> = (&'a str, &'a str, QueueId);

enum Guard {
    /// Other brokers deliver the messages before this offset.
    Released(QueueOffset),
    Reset {
        target: QueueOffset,
        /// Members have pulled all messages from the target up to here.
        pulled_to: QueueOffset,
        until: Instant,
    },
}

#[derive(Default)]
pub struct CommitGuards {
    guards: Mutex<BTreeMap<QueueKey, Guard>>,
    /// Lets pulls skip the lock while there are no guards.
    has_any: AtomicBool,
}

impl CommitGuards {
    pub fn note_release(&self, place: Place<'_>, end: QueueOffset) {
        self.change(|guards| guards.insert(key(place), Guard::Released(end)));
    }

    /// Call it when the members are told of a move. The guard of a release stays.
    pub fn note_reset(&self, place: Place<'_>, target: QueueOffset, now: Instant) {
        self.change(|guards| {
            if !matches!(guards.get(&key(place)), Some(Guard::Released(_))) {
                guards.insert(
                    key(place),
                    Guard::Reset { target, pulled_to: target, until: now + RESET_GUARDED },
                );
            }
        });
    }

    pub fn note_pull(&self, place: Place<'_>, pulled: Range<QueueOffset>) {
        if self.has_any.load(Ordering::Acquire)
            && let Some(Guard::Reset { target, pulled_to, .. }) =
                self.guards.lock().get_mut(&key(place))
            && (*target..=*pulled_to).contains(&pulled.start)
        {
            *pulled_to = pulled.end.max(*pulled_to);
        }
    }

    /// Whether a member can have reached `offset` since the last move.
    pub fn admits(&self, place: Place<'_>, offset: QueueOffset) -> bool {
        if !self.has_any.load(Ordering::Acquire) {
            return true;
        }
        match self.guards.lock().get(&key(place)) {
            None => true,
            Some(Guard::Released(end)) => offset >= *end,
            Some(Guard::Reset { target, pulled_to, .. }) => {
                (*target..=*pulled_to).contains(&offset)
            }
        }
    }

    /// Call it when an operator moves the group again.
    pub fn remove(&self, place: Place<'_>) {
        self.change(|guards| guards.remove(&key(place)));
    }

    /// Keeps only the guards whose group and topic `is_kept` accepts.
    pub fn retain(&self, is_kept: impl Fn(&str, &str) -> bool) {
        self.change(|guards| guards.retain(|(group, topic, _), _| is_kept(group, topic)));
    }

    pub fn expire(&self, now: Instant) {
        self.change(|guards| {
            guards.retain(|_, guard| !matches!(guard, Guard::Reset { until, .. } if *until <= now))
        });
    }

    fn change<R>(&self, change: impl FnOnce(&mut BTreeMap<QueueKey, Guard>) -> R) {
        let mut guards = self.guards.lock();
        change(&mut guards);
        self.has_any.store(!guards.is_empty(), Ordering::Release);
    }
}

fn key((group, topic, queue): Place<'_>) -> QueueKey {
    (group.into(), topic.into(), queue)
}

#[cfg(test)]
mod tests {
    use super::{CommitGuards, Instant, QueueId, QueueOffset, RESET_GUARDED};

    #[test]
    fn the_guard_of_a_reset_follows_the_pulls_and_ends_and_that_of_a_release_stays() {
        let guards = CommitGuards::default();
        let place = ("g", "t", QueueId(0));
        let now = Instant::now();
        let admitted =
            || Vec::from_iter((0..6).filter(|offset| guards.admits(place, QueueOffset(*offset))));
        guards.note_reset(place, QueueOffset(1), now);
        guards.note_pull(place, QueueOffset(4)..QueueOffset(5));
        guards.expire(now);
        assert_eq!(admitted(), [1]);
        guards.note_pull(place, QueueOffset(1)..QueueOffset(3));
        assert_eq!(admitted(), [1, 2, 3]);
        guards.expire(now + RESET_GUARDED);
        assert_eq!(admitted().len(), 6);

        guards.note_release(place, QueueOffset(4));
        guards.note_reset(place, QueueOffset(4), now);
        guards.expire(now + RESET_GUARDED);
        assert_eq!(admitted(), [4, 5]);
    }
}

//! Derives from samples of their progress how fast groups finish messages, and where they stand still.

use std::collections::{HashMap, VecDeque};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::engine::protocol::names::{GroupName, QueueId, QueueOffset, TopicName};

/// The time that a rate covers.
const WINDOW: Duration = Duration::from_secs(60);

/// The progress of a group in a queue at one moment.
#[derive(Clone, Copy)]
pub struct QueueMark {
    /// The first offset of the queue.
    pub first: QueueOffset,
    /// Grows by one with each finished message.
    pub finished: QueueOffset,
    /// The message that online members have to take or finish next.
    pub front: Option<QueueOffset>,
}

#[derive(Default)]
struct Course {
    /// By queue id: the last mark, and since when its front is the same. `None` after a move.
    queues: Vec<Option<(QueueMark, Instant)>>,
    /// The sum of finished messages at each sample.
    totals: VecDeque<(Instant, i64)>,
}

#[derive(Default)]
pub struct Paces(Mutex<HashMap<(GroupName, TopicName), Course>>);

impl Paces {
    pub fn note(&self, group: &GroupName, topic: &TopicName, marks: Vec<QueueMark>, now: Instant) {
        let mut all = self.0.lock();
        let Course { queues, totals } = all.entry((group.clone(), topic.clone())).or_default();
        let mut total = totals.back().map_or(0, |(_, total)| *total);
        queues.resize(marks.len(), None);
        for (known, mark) in queues.iter_mut().zip(marks) {
            let (before, since) = known.unwrap_or((mark, now));
            total =
                total.saturating_add(mark.finished.since(before.finished.max(mark.first)).max(0));
            *known = Some((mark, if before.front == mark.front { since } else { now }));
        }
        totals.push_back((now, total));
        totals.retain(|(time, _)| now.duration_since(*time) <= WINDOW);
    }

    /// Forgets the groups and topics without a sample at `now`.
    pub fn forget_older(&self, now: Instant) {
        self.0
            .lock()
            .retain(|_, course| course.totals.back().is_some_and(|(time, _)| *time == now));
    }

    /// Keeps a move by an operator from counting as progress.
    pub fn moved(&self, (group, topic, queue): (&str, &str, QueueId)) {
        let mut all = self.0.lock();
        let course = all.get_mut(&(group.into(), topic.into()));
        if let Some(known) =
            course.and_then(|course| course.queues.get_mut(usize::try_from(queue.0).ok()?))
        {
            *known = None;
        }
    }

    /// The finished messages per second, and for each queue since when its members stand still.
    pub fn of(&self, group: &GroupName, topic: &TopicName) -> (f64, Vec<Option<Instant>>) {
        let all = self.0.lock();
        let Some(Course { queues, totals }) = all.get(&(group.clone(), topic.clone())) else {
            return Default::default();
        };
        let ends = totals.front().zip(totals.back()).filter(|(first, last)| first.0 < last.0);
        let rate = ends.map_or(0.0, |(first, last)| {
            (last.1 - first.1) as f64 / (last.0 - first.0).as_secs_f64()
        });
        (
            rate,
            queues
                .iter()
                .map(|known| known.and_then(|(mark, since)| mark.front.and(Some(since))))
                .collect(),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expired_and_skipped_messages_are_not_finished() {
        let (paces, began, group, topic) =
            (Paces::default(), Instant::now(), "g".into(), "T".into());
        let at = |seconds| began + Duration::from_secs(seconds);
        let note = |seconds, first, next| {
            let mark = QueueMark {
                first: QueueOffset(first),
                finished: QueueOffset(next),
                front: Some(QueueOffset(next)),
            };
            paces.note(&group, &topic, vec![mark], at(seconds));
            paces.of(&group, &topic)
        };
        assert_eq!(note(0, 0, 10).0, 0.0);
        assert_eq!(note(5, 0, 110).0, 20.0);
        assert_eq!(note(10, 500, 500).0, 10.0);
        paces.moved(("g", "T", QueueId(0)));
        assert_eq!(note(20, 500, 900).0, 5.0);
        assert_eq!(note(70, 500, 900), (0.0, vec![Some(at(20))]));
    }
}

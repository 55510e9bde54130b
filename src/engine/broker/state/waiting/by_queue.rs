//! Keeps requests by the queue that they wait for, and the queues by their first deadline. A search
//! for expired requests therefore costs nothing for the queues that have none.

use std::collections::{BTreeSet, HashMap};
use std::time::Instant;

use rmq_protocol::names::{QueueId, TopicName};

pub(super) trait HasDeadline {
    fn deadline(&self) -> Instant;
}

pub(super) struct ByQueue<T> {
    /// A queue is removed with its last request, and a topic with its last queue.
    topics: HashMap<TopicName, HashMap<QueueId, Queue<T>>>,
    /// The same queues, in the order of their first deadlines.
    agenda: BTreeSet<(Instant, TopicName, QueueId)>,
}

struct Queue<T> {
    topic: TopicName,
    requests: Vec<T>,
    /// The first deadline of the requests.
    due: Instant,
}

impl<T> Default for ByQueue<T> {
    fn default() -> Self {
        Self { topics: HashMap::new(), agenda: BTreeSet::new() }
    }
}

impl<T: HasDeadline> ByQueue<T> {
    pub(super) fn insert(&mut self, topic: &str, id: QueueId, request: T) {
        let due = request.deadline();
        let Some(queue) = self.topics.get_mut(topic).and_then(|queues| queues.get_mut(&id)) else {
            let topic = TopicName::from(topic);
            self.agenda.insert((due, topic.clone(), id));
            let queues = self.topics.entry(topic.clone()).or_default();
            queues.insert(id, Queue { topic, requests: vec![request], due });
            return;
        };

        queue.requests.push(request);
        if due < queue.due {
            self.agenda.remove(&(queue.due, queue.topic.clone(), id));
            self.agenda.insert((due, queue.topic.clone(), id));
            queue.due = due;
        }
    }

    /// Removes and returns some requests of one queue.
    pub(super) fn take_from(
        &mut self,
        topic: &str,
        id: QueueId,
        is_selected: impl Fn(&T) -> bool,
    ) -> Vec<T> {
        let Some(queues) = self.topics.get_mut(topic) else { return Vec::new() };
        let Some(queue) = queues.get_mut(&id) else { return Vec::new() };
        let taken: Vec<T> = queue.requests.extract_if(.., |request| is_selected(request)).collect();
        if taken.is_empty() {
            return taken;
        }

        self.agenda.remove(&(queue.due, queue.topic.clone(), id));
        if let Some(due) = queue.requests.iter().map(T::deadline).min() {
            self.agenda.insert((due, queue.topic.clone(), id));
            queue.due = due;
        } else if queues.len() > 1 {
            queues.remove(&id);
        } else {
            self.topics.remove(topic);
        }
        taken
    }

    /// Removes and returns the requests whose deadline has passed.
    pub(super) fn take_expired(&mut self, now: Instant) -> Vec<T> {
        let mut taken = Vec::new();
        while let Some((_, topic, id)) =
            self.agenda.first().filter(|(due, ..)| *due <= now).cloned()
        {
            taken.append(&mut self.take_from(&topic, id, |request| request.deadline() <= now));
        }
        taken
    }

    /// Removes and returns some requests of all queues. Visits every request.
    pub(super) fn take(&mut self, is_selected: impl Fn(&T) -> bool) -> Vec<T> {
        let places: Vec<(TopicName, QueueId)> = (self.topics.values().flatten())
            .filter(|(_, queue)| queue.requests.iter().any(&is_selected))
            .map(|(id, queue)| (queue.topic.clone(), *id))
            .collect();
        places.iter().flat_map(|(topic, id)| self.take_from(topic, *id, &is_selected)).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::time::Duration;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    struct Request<'a> {
        number: usize,
        deadline: Instant,
        visits: &'a Cell<usize>,
    }

    impl HasDeadline for Request<'_> {
        fn deadline(&self) -> Instant {
            self.visits.update(|visits| visits + 1);
            self.deadline
        }
    }

    #[test]
    fn a_search_for_expired_requests_visits_only_their_queues() {
        let start = Instant::now();
        let visits = Cell::new(0);
        let mut table = ByQueue::default();
        for number in 0..10_000 {
            let deadline = start + Duration::from_secs(number as u64);
            let request = Request { number, deadline, visits: &visits };
            table.insert(&format!("T{}", number / 4), QueueId(number as i32 % 4), request);
        }

        visits.set(0);
        assert_eq!(table.take_expired(start + Duration::from_secs(2)).len(), 3);
        assert_eq!(visits.get(), 3);
    }

    proptest! {
        #[test]
        fn the_table_agrees_with_a_list_and_keeps_nothing_in_the_end(
            steps in vec((0..6, prop::sample::select(&["A", "B"][..]), 0..3, 0..20_u64), 0..200),
        ) {
            let start = Instant::now();
            let visits = Cell::new(0);
            let mut table = ByQueue::<Request<'_>>::default();
            let mut list = Vec::new();
            for (number, (action, topic, id, secs)) in steps.into_iter().enumerate() {
                let id = QueueId(id);
                let time = start + Duration::from_secs(secs);
                let taken = match action {
                    0 => table.take_expired(time),
                    1 => table.take(|request| request.deadline == time),
                    2 => table.take_from(topic, id, |request| request.deadline >= time),
                    _ => {
                        table.insert(topic, id, Request { number, deadline: time, visits: &visits });
                        list.push((number, (topic, id), time));
                        continue;
                    }
                };
                let expected = list.extract_if(.., |(_, place, deadline)| match action {
                    0 => *deadline <= time,
                    1 => *deadline == time,
                    _ => *place == (topic, id) && *deadline >= time,
                });
                let mut numbers = Vec::from_iter(taken.iter().map(|request| request.number));
                numbers.sort_unstable();
                prop_assert_eq!(numbers, Vec::from_iter(expected.map(|(number, ..)| number)));
            }

            prop_assert_eq!(table.take_expired(start + Duration::from_secs(20)).len(), list.len());
            prop_assert!(table.topics.is_empty() && table.agenda.is_empty());
        }
    }
}

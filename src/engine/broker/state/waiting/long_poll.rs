//! Implements long polling: if a queue has no new message, the broker holds the pull until a
//! message arrives.
//!
//! Nothing is persisted: a held pull lives as long as its connection. A message can arrive after
//! the broker has found the queue empty, but before it has registered the pull. To find such a
//! message, the broker checks the queue again after the registration. A pull is removed exactly
//! once: when a message arrives, at its deadline, when its connection closes, or when the broker
//! stops.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Instant;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::mpsc::error::SendError;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::by_queue::{ByQueue, HasDeadline};
use crate::filter::message_filter::MessageFilter;
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::names::{QueueId, QueueOffset};
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;
use rmq_remoting::limits;
use rmq_remoting::limits::memory::{EXPRESSION_FACTOR, MemoryBudget, STEP, Taken};
use rmq_store::{Arrival, Arrivals};

/// A pull that found no message and waits for one.
pub struct HeldPull {
    pub connection: Arc<Connection>,
    pub frame: Frame,
    pub offset: QueueOffset,
    pub filter: MessageFilter,
    pub deadline: Instant,
    /// Its share of the memory for held pulls ([`LongPolls::room_for`]).
    pub room: Taken,
}

impl HasDeadline for HeldPull {
    fn deadline(&self) -> Instant {
        self.deadline
    }
}

/// The held pulls of every queue.
pub struct LongPolls {
    room: MemoryBudget,
    /// Number of held pulls. If it is 0, arrivals are handled without locking `queues`.
    held: AtomicUsize,
    queues: Mutex<Queues>,
    /// Whether the broker is stopping and holds no more pulls. Set while `queues` is locked.
    is_closed: AtomicBool,
}

#[derive(Default)]
struct Queues {
    pulls: ByQueue<HeldPull>,
    /// The connections that have had a held pull, by their id.
    connections: HashMap<u64, Weak<Connection>>,
}

impl Default for LongPolls {
    fn default() -> Self {
        Self {
            room: MemoryBudget::new(limits::HELD_PULLS),
            held: AtomicUsize::new(0),
            queues: Mutex::default(),
            is_closed: AtomicBool::new(false),
        }
    }
}

impl LongPolls {
    /// Reserves memory for a pull whose header has `len` bytes. A header beyond the usual length
    /// contains a long expression. `None` if the held pulls leave too little.
    pub fn room_for(&self, len: usize) -> Option<Taken> {
        self.room.take(len + len.saturating_sub(STEP) * EXPRESSION_FACTOR)
    }

    /// Registers a pull, or refuses it if the broker is stopping.
    pub fn hold(&self, topic: &str, queue: QueueId, pull: HeldPull) -> Result<(), Response> {
        let mut queues = self.queues.lock();
        self.check_open()?;
        self.held.fetch_add(1, Ordering::SeqCst);
        let connection = &pull.connection;
        queues.connections.entry(connection.id()).or_insert_with(|| Arc::downgrade(connection));
        queues.pulls.insert(topic, queue, pull);
        Ok(())
    }

    /// Refuses all held pulls and all later ones, because the broker is stopping.
    pub fn close(&self) {
        let queues = self.queues.lock();
        self.is_closed.store(true, Ordering::Relaxed);
        drop(queues);
        refuse_all(self.remove(|pulls| pulls.take(|_| true)));
    }

    /// Refuses a pull if the broker is stopping.
    pub fn check_open(&self) -> Result<(), Response> {
        if self.is_closed.load(Ordering::Relaxed) { Err(stopping()) } else { Ok(()) }
    }

    /// Removes and returns the pulls of one connection.
    pub fn take_of(&self, connection: u64) -> Vec<HeldPull> {
        self.remove(|pulls| pulls.take(|pull| pull.connection.id() == connection))
    }

    /// Removes and returns the pulls that select one of `arrivals`. If a record that a filter needs
    /// cannot be read, the pull is returned too.
    pub fn woken_by(
        &self,
        arrivals: &[Arrivals],
        records: &dyn Fn(&Arrival) -> Option<Bytes>,
    ) -> Vec<HeldPull> {
        let is_news = |pull: &HeldPull, arrival: &Arrival| {
            arrival.next_offset > pull.offset
                && pull.filter.wants_code(arrival.tags_code)
                && (!pull.filter.needs_record()
                    || records(arrival).is_none_or(|record| pull.filter.wants_record(&record)))
        };
        self.remove(|pulls| {
            let woken = arrivals.iter().flat_map(|arrivals| {
                let queue = arrivals.queue();
                pulls.take_from(queue.topic(), queue.id(), |pull| {
                    arrivals.messages().any(|arrival| is_news(pull, &arrival))
                })
            });
            woken.collect()
        })
    }

    /// Removes and returns some pulls of one queue.
    pub fn take_from(
        &self,
        place: (&str, QueueId),
        is_selected: impl Fn(&HeldPull) -> bool,
    ) -> Vec<HeldPull> {
        let (topic, queue) = place;
        self.remove(|pulls| pulls.take_from(topic, queue, is_selected))
    }

    /// Removes and returns the pulls whose deadline has passed. Also drops pulls whose connection
    /// is closed.
    pub fn expired(&self, now: Instant) -> Vec<HeldPull> {
        let has_ended = |known: &Weak<Connection>| known.upgrade().is_none_or(|it| it.is_closed());
        if self.queues.lock().connections.extract_if(|_, known| has_ended(known)).count() > 0 {
            drop(self.remove(|pulls| pulls.take(|pull| pull.connection.is_closed())));
        }
        self.remove(|pulls| pulls.take_expired(now))
    }

    fn remove(&self, take: impl FnOnce(&mut ByQueue<HeldPull>) -> Vec<HeldPull>) -> Vec<HeldPull> {
        if self.held.load(Ordering::SeqCst) == 0 {
            return Vec::new();
        }
        let mut queues = self.queues.lock();
        let taken = take(&mut queues.pulls);
        self.held.fetch_sub(taken.len(), Ordering::SeqCst);
        taken
    }
}

/// Receives arrivals from the store, and forwards the pulls that waited for them.
#[derive(Clone)]
pub struct Wakeups {
    polls: Arc<LongPolls>,
    woken: UnboundedSender<Vec<HeldPull>>,
}

impl Wakeups {
    /// Returns the listener for `polls`, and the receiver of the pulls that it wakes.
    pub fn new(polls: Arc<LongPolls>) -> (Self, UnboundedReceiver<Vec<HeldPull>>) {
        let (woken, pulls) = unbounded_channel();
        (Self { polls, woken }, pulls)
    }

    /// Forwards the pulls that select one of `arrivals`. Runs on the dispatch thread and must not
    /// block.
    pub fn arrived(&self, arrivals: &[Arrivals], records: &dyn Fn(&Arrival) -> Option<Bytes>) {
        self.forward(self.polls.woken_by(arrivals, records));
    }

    /// Forwards the pulls that wait for these light queues. Must not block.
    pub(crate) fn arrived_in_light_queues(&self, names: &mut dyn Iterator<Item = &str>) {
        if self.polls.held.load(Ordering::SeqCst) == 0 {
            return;
        }
        // Only its deadline wakes a pull that a rate limit holds.
        let waits_for_message = |pull: &HeldPull| pull.offset.0 < i64::MAX;
        let woken =
            names.flat_map(|name| self.polls.take_from((name, QueueId(0)), waits_for_message));
        self.forward(woken.collect());
    }

    fn forward(&self, pulls: Vec<HeldPull>) {
        if !pulls.is_empty() {
            // Without a receiver, the broker is stopping.
            if let Err(SendError(pulls)) = self.woken.send(pulls) {
                refuse_all(pulls);
            }
        }
    }
}

/// Refuses pulls that a stopping broker has held. Java clients do not notice that their connection
/// is closed: without a response, they would wait until their timeout of 30 s. After this response,
/// they pull again 3 s later.
pub fn refuse_all(pulls: Vec<HeldPull>) {
    for pull in pulls {
        refuse(&pull.connection, &pull.frame, stopping());
    }
}

fn stopping() -> Response {
    Response::refuse(ResponseCode::ServiceNotAvailable, "the broker is stopping")
}

/// Responds to a pull with `refusal`.
pub fn refuse(connection: &Connection, frame: &Frame, refusal: Response) {
    let fields = Some(refusal.fields.unwrap_or_default());
    connection.reply(frame, &Response { fields, ..refusal });
}

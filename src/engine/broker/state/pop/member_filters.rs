//! Keeps the filters with which the members of one group receive from one topic.
//!
//! A heartbeat can be minutes older than a change of a filter, so the last request of a member
//! overrides its heartbeat. `operations/state_logs/filters.rs` saves the filters while they differ.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;

use super::cursor::FilterPlace;
use crate::filter::message_filter::{FilterText, MessageFilter};
use crate::state::online::consumers::MemberFilter;
use rmq_protocol::bodies::groups::heartbeat::{EXPRESSION_TAG, SUBSCRIBE_ALL};
use rmq_protocol::names::TopicName;
use rmq_remoting::connection::Connection;
use rmq_remoting::limits::memory::Taken;
use rmq_util::clock::TimestampMs;

/// Milliseconds for which a filter counts without a heartbeat that confirms it: after the last
/// request with it, and after the first request to a new master. Java clients send a heartbeat every 30 s.
const UNCONFIRMED_MS: i64 = 35_000;

/// The different filters of the online members; at least two.
pub struct Roster {
    /// Changes whenever the filters change, and is unique in this process.
    pub id: u64,
    /// Sorted by their texts.
    pub filters: Arc<[MessageFilter]>,
}

impl Roster {
    pub fn place_of(&self, filter: &MessageFilter) -> FilterPlace {
        let filter = self.filters.iter().position(|known| known.is_same(filter));
        FilterPlace { roster: self.id, filter }
    }
}

/// The filter of a request counts while this value exists.
pub type OpenRequest = Arc<()>;

/// A request for messages.
pub struct FilterRequest<'a> {
    pub connection: &'a Arc<Connection>,
    /// Whether the client has joined the group with a heartbeat.
    pub is_member: bool,
    pub filter: &'a MessageFilter,
    pub now: TimestampMs,
}

/// A filter that requests have named.
struct Requested {
    filter: MessageFilter,
    open_requests: OpenRequest,
    _memory: Taken,
}

/// A client that has asked for messages.
struct Receiver {
    connection: Arc<Connection>,
    was_member: bool,
    last_request: TimestampMs,
    /// The newest filter is last. Earlier ones stay while they have open requests, because a proxy
    /// can use one connection for several clients.
    filters: Vec<Requested>,
}

#[derive(Default)]
struct FilterState {
    /// By connection id.
    receivers: HashMap<u64, Receiver>,
    /// Whether `receivers` may have different filters.
    requests_differ: bool,
    /// The filters of members that the previous master knew, and that may still connect.
    expected: Vec<MessageFilter>,
    /// `None` until a member asks for messages. Before that, the group may be unable to reach the broker.
    expected_until: Option<TimestampMs>,
    roster: Option<Arc<Roster>>,
}

#[derive(Default)]
pub struct MemberFilters {
    state: Mutex<FilterState>,
    has_roster: AtomicBool,
}

impl MemberFilters {
    /// Records the filter of a request. `reserve` provides the memory for a new filter; if it fails,
    /// the result is `None`.
    pub fn record_request(
        &self,
        request: FilterRequest<'_>,
        reserve: impl FnOnce() -> Option<Taken>,
    ) -> Option<OpenRequest> {
        let FilterRequest { connection, is_member, filter, now } = request;
        let state = &mut *self.state.lock();
        state.begin_wait(now);
        let any_filter = state.receivers.values().find_map(|receiver| receiver.filters.last());
        state.requests_differ |= any_filter.is_some_and(|known| !known.filter.is_same(filter));

        let receiver = state.receivers.entry(connection.id()).or_insert_with(|| Receiver {
            connection: connection.clone(),
            was_member: is_member,
            last_request: now,
            filters: Vec::new(),
        });
        receiver.was_member = is_member;
        receiver.last_request = now;

        let requested = match receiver
            .filters
            .iter()
            .position(|known_filter| known_filter.filter.is_same(filter))
        {
            Some(known) => receiver.filters.remove(known),
            None => Requested {
                filter: filter.clone(),
                open_requests: Arc::default(),
                _memory: reserve()?,
            },
        };

        let open = requested.open_requests.clone();
        receiver.filters.retain(Requested::is_open);
        receiver.filters.push(requested);
        Some(open)
    }

    /// Like [`MemberFilters::expect`], for members whose filters are unknown.
    pub fn expect_any(&self, topic: &TopicName) {
        let all = FilterText { kind: EXPRESSION_TAG, expression: SUBSCRIBE_ALL };
        self.expect(Vec::from_iter(MessageFilter::of_text(topic, all)));
    }

    /// Lets `filters` count until a member has asked for messages, and the others have had time to connect.
    pub fn expect(&self, filters: Vec<MessageFilter>) {
        let mut state = self.state.lock();
        state.expected = filters;
        state.expected_until = None;
    }

    /// Like [`MemberFilters::expect_any`], as if the first member had asked at `since`.
    pub fn expect_any_since(&self, topic: &TopicName, since: TimestampMs) {
        self.expect_any(topic);
        self.state.lock().begin_wait(since);
    }

    /// Whether the last roster had different filters.
    pub fn differ(&self) -> bool {
        self.has_roster.load(Ordering::SeqCst)
    }

    /// The id of the last roster.
    pub fn last_roster_id(&self) -> Option<u64> {
        self.state.lock().roster.as_ref().map(|roster| roster.id)
    }

    /// The current filters, or `None` if there is only one. `members` is called only if the filters
    /// may differ.
    pub fn roster(
        &self,
        heartbeats_agree: bool,
        members: impl FnOnce() -> Vec<MemberFilter>,
        now: TimestampMs,
    ) -> Option<Arc<Roster>> {
        let mut state = self.state.lock();
        if heartbeats_agree && !state.requests_differ && state.expected.is_empty() {
            state.roster = None;
        } else {
            let filters = state.current_filters(members(), now);
            state.set_roster(filters);
        }
        self.has_roster.store(state.roster.is_some(), Ordering::SeqCst);
        state.roster.clone()
    }

    /// Frees the memory of clients that are gone.
    pub fn forget_gone(&self, now: TimestampMs) {
        self.state.lock().receivers.retain(|_, receiver| {
            !receiver.connection.is_closed() && (receiver.was_member || receiver.is_recent(now))
        });
    }
}

impl FilterState {
    /// Begins the wait for the members with expected filters, unless it has begun.
    fn begin_wait(&mut self, now: TimestampMs) {
        self.expected_until.get_or_insert(TimestampMs(now.0.saturating_add(UNCONFIRMED_MS)));
    }

    /// Forgets the clients that are gone, and returns the filters of the others.
    fn current_filters(
        &mut self,
        members: Vec<MemberFilter>,
        now: TimestampMs,
    ) -> Vec<MessageFilter> {
        let mut by_heartbeat = HashMap::new();
        for MemberFilter { connection, filter } in members {
            by_heartbeat.insert(connection, filter);
        }
        self.receivers.retain(|id, receiver| match by_heartbeat.get(id) {
            _ if receiver.connection.is_closed() => false,
            // A member that subscribes to the topic can pause for any time.
            Some(Some(_)) => true,
            // The member has left the group.
            None if receiver.was_member => false,
            // Only its requests show that the client wants the topic.
            Some(None) | None => receiver.is_recent(now),
        });

        let mut filters = Vec::new();
        for (id, receiver) in &self.receivers {
            let Some((newest, earlier)) = receiver.filters.split_last() else { continue };
            let in_use =
                earlier.iter().filter(|known_filter| known_filter.is_open()).chain([newest]);
            filters.extend(in_use.map(|known_filter| known_filter.filter.clone()));
            by_heartbeat.remove(id);
        }

        self.requests_differ = self.has_different_requests();
        if self.expected_until.is_some_and(|until| now >= until) {
            self.expected.clear();
        }

        filters.extend(by_heartbeat.into_values().flatten());
        filters.extend(self.expected.iter().cloned());
        filters
    }

    fn has_different_requests(&mut self) -> bool {
        for receiver in self.receivers.values_mut() {
            let newest = receiver.filters.pop();
            receiver.filters.retain(Requested::is_open);
            receiver.filters.extend(newest);
        }
        let mut all = self.receivers.values().flat_map(|receiver| &receiver.filters);
        all.next().is_some_and(|first| all.any(|other| !other.filter.is_same(&first.filter)))
    }

    /// Keeps the roster and its id if it has just these filters.
    fn set_roster(&mut self, mut filters: Vec<MessageFilter>) {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        filters.sort_by(|a, b| a.text().cmp(&b.text()));
        filters.dedup_by(|a, b| a.is_same(b));
        let texts = filters.iter().map(MessageFilter::text);
        match &self.roster {
            _ if filters.len() < 2 => self.roster = None,
            Some(old) if old.filters.iter().map(MessageFilter::text).eq(texts) => {}
            _ => {
                let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
                self.roster = Some(Arc::new(Roster { id, filters: filters.into() }));
            }
        }
    }
}

impl Receiver {
    fn is_recent(&self, now: TimestampMs) -> bool {
        now.since(self.last_request) < UNCONFIRMED_MS || self.filters.iter().any(Requested::is_open)
    }
}

impl Requested {
    fn is_open(&self) -> bool {
        Arc::strong_count(&self.open_requests) > 1
    }
}

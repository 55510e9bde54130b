//! The state that a master keeps about the subscription calls of one client: the start positions that it has
//! applied, and the other brokers that have missed a change.
//!
//! Nothing is persisted, because a saved change could be outdated after a restart. A new master offers the other
//! ones its whole saved list instead, and they take it unless theirs has changed later.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use hyper::header::HeaderValue;
use parking_lot::Mutex;

use crate::operations::lite::subscribe::{Start, SubscriptionChange};
use crate::state::lite::members::SavedList;
use rmq_protocol::names::BrokerName;
use rmq_util::addresses::Ends;
use rmq_util::clock::TimestampMs;

/// Milliseconds for which a start position is remembered, unless it is the end. A later duplicate of the call
/// only causes redeliveries.
const COPIES_WITHIN_MS: i64 = 30_000;
/// Maximum number of remembered calls with a start position.
const MAX_MOVES: usize = 1024;
/// Maximum number of dropped lite topics that are remembered for a broker. The client's next complete list
/// drops the rest.
const MAX_DROPPED: usize = 4096;

pub type Names = BTreeSet<String>;

/// Identifies a subscription request, so that duplicates sent to several endpoints are applied once.
pub struct MoveCall {
    /// An SDK sends one copy to each of its endpoints.
    pub ends: Ends,
    /// A node that retries a call keeps its id.
    pub request_id: Option<HeaderValue>,
    pub at: TimestampMs,
}

struct AppliedMove {
    names_hash: u64,
    start: Start,
    call: MoveCall,
}

/// The changes that another broker has missed.
#[derive(Clone, Default)]
pub struct Missed {
    /// Names to which the client may no longer subscribe.
    pub dropped: Names,
    /// Number of missed changes. Shows whether another change was missed during a catch-up.
    count: u64,
}

/// For each other broker, the changes that it has missed; `None` if it is up to date.
type OtherBrokers = BTreeMap<BrokerName, Option<Missed>>;

/// The list with which this master has started, and the brokers that have got it.
struct Inherited {
    list: Arc<SavedList>,
    sent_to: BTreeSet<BrokerName>,
}

#[derive(Default)]
pub struct LiteSession {
    moves: Mutex<VecDeque<AppliedMove>>,
    /// By consumer group.
    others: Mutex<HashMap<String, OtherBrokers>>,
    /// By consumer group.
    inherited: Mutex<HashMap<String, Inherited>>,
    /// The consumer groups for which a task keeps the other brokers current.
    watched: Mutex<BTreeSet<String>>,
    /// Held while missed changes are sent, so that an older difference cannot overtake a newer one.
    pub catching_up: tokio::sync::Mutex<()>,
}

/// A change that is being sent to another broker. Unless it is confirmed, dropping it records it as missed.
pub struct ChangeDelivery<'a> {
    pub broker: BrokerName,
    session: &'a LiteSession,
    group: &'a str,
    dropped: &'a Names,
    is_confirmed: bool,
}

impl ChangeDelivery<'_> {
    pub fn confirm(mut self) {
        self.is_confirmed = true;
    }
}

impl Drop for ChangeDelivery<'_> {
    fn drop(&mut self) {
        if !self.is_confirmed {
            self.session.with_broker(self.group, &self.broker, |missed| {
                missed.get_or_insert_default().add(self.dropped)
            });
        }
    }
}

impl Missed {
    fn add(&mut self, dropped: &Names) {
        let capacity = MAX_DROPPED.saturating_sub(self.dropped.len());
        self.dropped.extend(dropped.iter().take(capacity).cloned());
        self.count += 1;
    }
}

impl LiteSession {
    /// Calls `apply` with `change`, but without its start if another copy of the call has applied that.
    /// A second move to the end would skip messages. Blocks.
    pub fn apply_with_start_once<E>(
        &self,
        call: MoveCall,
        change: SubscriptionChange,
        names: &[String],
        apply: impl FnOnce(SubscriptionChange) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut hasher = DefaultHasher::new();
        names.hash(&mut hasher);
        let names_hash = hasher.finish();

        let mut moves = self.moves.lock();
        moves.retain(|applied| {
            applied.start == Start::End || call.at.since(applied.call.at) < COPIES_WITHIN_MS
        });
        if change == SubscriptionChange::Remove {
            moves.retain(|applied| applied.names_hash != names_hash);
        }

        let SubscriptionChange::Add(Some(start)) = change else {
            drop(moves);
            return apply(change);
        };

        let equal = moves
            .iter()
            .filter(|applied| applied.names_hash == names_hash && applied.start == start);
        if call.is_copy_of(&Vec::from_iter(equal.map(|applied| &applied.call))) {
            apply(SubscriptionChange::Add(None))?;
        } else {
            apply(change)?;
            moves.retain(|applied| applied.names_hash != names_hash);
        }

        moves.truncate(MAX_MOVES - 1);
        moves.push_front(AppliedMove { names_hash, start, call });
        Ok(())
    }

    /// Call it before this master forwards a change in `group`. At the first one, the `others` have the earlier
    /// changes from another master. A broker that appears later has missed them.
    pub fn begin_forwarding(&self, group: &str, others: &BTreeSet<BrokerName>) {
        let current = || others.iter().map(|name| (name.clone(), None)).collect();
        self.others.lock().entry(group.to_owned()).or_insert_with(current);
    }

    /// Returns whether the caller has to start the task that keeps the other brokers current.
    pub fn begin_watching(&self, group: &str) -> bool {
        self.watched.lock().insert(group.to_owned())
    }

    pub fn inherit(&self, group: &str, list: SavedList) {
        let inherited = Inherited { list: Arc::new(list), sent_to: BTreeSet::new() };
        self.inherited.lock().insert(group.to_owned(), inherited);
    }

    /// The inherited list, unless `broker` has got it.
    pub fn unsent_list(&self, group: &str, broker: &BrokerName) -> Option<Arc<SavedList>> {
        let all = self.inherited.lock();
        let unsent = all.get(group).filter(|inherited| !inherited.sent_to.contains(broker));
        unsent.map(|inherited| inherited.list.clone())
    }

    pub fn record_sent_list(&self, group: &str, broker: &BrokerName) {
        if let Some(inherited) = self.inherited.lock().get_mut(group) {
            inherited.sent_to.insert(broker.clone());
        }
    }

    /// The deliveries of a change to the brokers that are up to date. For the other brokers, the change is recorded
    /// as missed.
    pub fn deliveries<'a>(&'a self, group: &'a str, dropped: &'a Names) -> Vec<ChangeDelivery<'a>> {
        let mut deliveries = Vec::new();
        for (broker, missed) in self.others.lock().get_mut(group).into_iter().flatten() {
            match missed {
                Some(missed) => missed.add(dropped),
                None => deliveries.push(ChangeDelivery {
                    broker: broker.clone(),
                    session: self,
                    group,
                    dropped,
                    is_confirmed: false,
                }),
            }
        }
        deliveries
    }

    pub fn missed(&self, group: &str, broker: &BrokerName) -> Option<Missed> {
        let forwards = self.others.lock().contains_key(group);
        forwards.then(|| self.with_broker(group, broker, |missed| missed.clone()))?
    }

    /// Records that `broker` has received the changes in `sent`. It stays behind if it has missed a change since.
    pub fn caught_up(&self, group: &str, broker: &BrokerName, sent: &Missed) {
        self.with_broker(group, broker, |missed| {
            missed.take_if(|missed| missed.count == sent.count)
        });
    }

    fn with_broker<T>(
        &self,
        group: &str,
        broker: &BrokerName,
        visit: impl FnOnce(&mut Option<Missed>) -> T,
    ) -> T {
        let mut groups = self.others.lock();
        let brokers = groups.entry(group.to_owned()).or_default();
        visit(brokers.entry(broker.clone()).or_insert_with(|| Some(Missed::default())))
    }
}

impl MoveCall {
    /// `earlier` are the copies of the last call with the same content.
    fn is_copy_of(&self, earlier: &[&Self]) -> bool {
        let has_same_ends = |other: &&&Self| {
            other.ends.peer == self.ends.peer && other.ends.local == self.ends.local
        };
        match earlier.iter().find(has_same_ends) {
            Some(other) => self.request_id.is_some() && other.request_id == self.request_id,
            None => !earlier.is_empty(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{BrokerName, LiteSession, Names};

    #[test]
    fn a_broker_stays_behind_if_it_misses_a_change_while_it_catches_up() {
        let session = LiteSession::default();
        let other = BrokerName::from("b");
        assert!(session.missed("g", &other).is_none());
        session.begin_forwarding("g", &[other.clone()].into());
        session.deliveries("g", &Names::new()).remove(0).confirm();
        assert!(session.missed("g", &other).is_none());

        drop(session.deliveries("g", &Names::new()));
        let first = session.missed("g", &other).unwrap();
        let dropped = Names::from(["x".to_owned()]);
        assert!(session.deliveries("g", &dropped).is_empty());
        session.caught_up("g", &other, &first);
        let second = session.missed("g", &other).unwrap();
        assert_eq!(second.dropped, dropped);
        session.caught_up("g", &other, &second);
        assert!(session.missed("g", &other).is_none());
        assert!(session.missed("g", &"new".into()).is_some());
    }
}

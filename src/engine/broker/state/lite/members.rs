//! The online members of lite groups, and the names to which each has subscribed.
//!
//! Only a master has members. `operations/state_logs/subscriptions.rs` saves their names for the next one.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Bound;
use std::sync::Arc;
use std::time::{Duration, Instant};

use smallvec::SmallVec;
use tokio::sync::Notify;

use rmq_protocol::light::Digest;
use rmq_protocol::names::{ClientId, GroupName};
use rmq_remoting::connection::Connection;
use rmq_util::clock::TimestampMs;

/// Number of responses to a member that are remembered, in case it repeats their requests.
const MAX_ATTEMPTS: usize = 8;

/// How long a new master keeps the saved names of a client that makes no call.
const RETURN_TIMEOUT: Duration = Duration::from_secs(60);

/// Names with their digests.
pub type NameSet = BTreeMap<Digest, Box<str>>;

/// A client that asks for lite topics.
#[derive(Clone)]
pub struct Client {
    pub id: ClientId,
    pub connection: Arc<Connection>,
    /// Notifies the client that another member has taken a name. Must not block.
    pub evict: Arc<dyn Fn(&str) + Send + Sync>,
}

/// A name to which a client has subscribed, or no longer subscribes.
pub struct SubscriptionChange {
    pub client: ClientId,
    pub name: Box<str>,
    pub is_subscribed: bool,
}

/// The names of a member as a new master has loaded them.
pub struct SavedList {
    pub names: Vec<String>,
    pub changed_at: TimestampMs,
}

pub struct Member {
    pub client: Client,
    pub names: NameSet,
    /// When the names have last changed. Where masters differ after a restart, the newer list counts.
    pub changed_at: TimestampMs,
    /// Whether the names are those of the state records, and other masters have yet to be offered them.
    is_inherited: bool,
    pub last_access: TimestampMs,
    pub last_consume: TimestampMs,
    /// Wakes a request that waits.
    pub news: Arc<Notify>,
    /// The names of the member that may be deliverable.
    offered: BTreeSet<Digest>,
    /// The names that only the state records list. Another member may have taken them while this
    /// broker was down.
    unconfirmed: BTreeSet<Digest>,
    /// Set while the member is known only from the state records.
    awaited_until: Option<Instant>,
    last_taken: Option<Digest>,
    /// The names in recent responses, by the ids of their requests.
    attempts: VecDeque<(Arc<str>, Vec<Digest>)>,
}

impl Member {
    pub fn has_confirmed(&self, digest: Digest) -> bool {
        !self.unconfirmed.contains(&digest)
    }

    /// Returns the saved names once, unless they have changed since.
    pub fn take_inherited(&mut self) -> Option<SavedList> {
        std::mem::take(&mut self.is_inherited).then(|| SavedList {
            names: self.names.values().map(ToString::to_string).collect(),
            changed_at: self.changed_at,
        })
    }

    fn record_change(&mut self) {
        self.changed_at = self.changed_at.max(self.last_access);
        self.is_inherited = false;
    }

    fn has_left(&self) -> bool {
        match self.awaited_until {
            Some(until) => until < Instant::now(),
            None => self.client.connection.is_closed(),
        }
    }

    pub fn has_offers(&self) -> bool {
        !self.offered.is_empty()
    }

    /// Removes and returns an offered name, in round-robin order.
    pub fn take_offer(&mut self) -> Option<Digest> {
        let later = (self.last_taken.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let next = *self.offered.range(later).next().or(self.offered.first())?;
        self.offered.remove(&next);
        self.last_taken = Some(next);
        Some(next)
    }

    /// Like [`Member::take_offer`], without moving the position of the round.
    pub fn take_first_offer(&mut self) -> Option<Digest> {
        self.offered.pop_first()
    }

    /// Offers a name again, without waking a request.
    pub fn return_offer(&mut self, digest: Digest) {
        if self.names.contains_key(&digest) {
            self.offered.insert(digest);
        }
    }

    pub fn record_attempt(&mut self, attempt: Arc<str>, names: Vec<Digest>) {
        self.attempts.truncate(MAX_ATTEMPTS - 1);
        self.attempts.push_front((attempt, names));
    }

    /// The names in the earlier response to the request `attempt`.
    pub fn take_attempt(&mut self, attempt: &str) -> Vec<Digest> {
        let index = self.attempts.iter().position(|(known, _)| **known == *attempt);
        index
            .and_then(|index| self.attempts.remove(index))
            .map_or_else(Vec::new, |(_, names)| names)
    }
}

/// The members of one group.
#[derive(Default)]
pub struct Group {
    members: HashMap<ClientId, Member>,
    subscribers: HashMap<Digest, SmallVec<ClientId, 1>>,
    /// The changes since the last save.
    pub unsaved: Vec<SubscriptionChange>,
    /// In a wildcard group: wakes a request of any member.
    pub news: Arc<Notify>,
}

impl Group {
    pub fn member(&mut self, client: &ClientId) -> Option<&mut Member> {
        self.members.get_mut(client)
    }

    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.members.values()
    }

    /// Returns the member for `client`, and adds it if necessary.
    pub fn join(&mut self, client: &Client, now: TimestampMs) -> &mut Member {
        if self.members.get(&client.id).is_some_and(Member::has_left) {
            self.leave(&client.id);
        }

        let member = self.members.entry(client.id.clone()).or_insert_with(|| Member {
            client: client.clone(),
            names: NameSet::new(),
            changed_at: TimestampMs(0),
            is_inherited: false,
            last_access: now,
            last_consume: TimestampMs(0),
            news: Arc::default(),
            offered: BTreeSet::new(),
            unconfirmed: BTreeSet::new(),
            awaited_until: None,
            last_taken: None,
            attempts: VecDeque::new(),
        });

        // The client has reconnected, or a restored member has returned. A late request from a
        // closed connection must not replace the current connection.
        if member.client.connection.id() != client.connection.id() && !client.connection.is_closed()
        {
            member.client = client.clone();
            member.awaited_until = None;
        }
        member.last_access = now;
        member
    }

    /// Adds a member of the previous master.
    pub fn restore(
        &mut self,
        id: &ClientId,
        names: NameSet,
        changed_at: TimestampMs,
        now: TimestampMs,
    ) {
        let nowhere = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0));
        let connection = Connection::in_process(nowhere, nowhere, Box::new(drop));
        // The client learns of an eviction when it next sends all its names.
        let member =
            self.join(&Client { id: id.clone(), connection, evict: Arc::new(|_| {}) }, now);
        member.awaited_until = Some(Instant::now() + RETURN_TIMEOUT);
        member.offered = names.keys().copied().collect();
        member.unconfirmed = member.offered.clone();
        member.names = names;
        member.changed_at = changed_at;
        member.is_inherited = true;
        for digest in member.offered.clone() {
            self.subscribers.entry(digest).or_default().push(id.clone());
        }
    }

    pub fn subscribers(&self, digest: Digest) -> impl Iterator<Item = &Member> {
        self.subscribers.get(&digest).into_iter().flatten().filter_map(|id| self.members.get(id))
    }

    /// Number of pairs of a member and a name.
    pub fn subscriptions(&self) -> usize {
        self.members.values().map(|member| member.names.len()).sum()
    }

    pub fn subscribe(&mut self, client: &ClientId, digest: Digest, name: Box<str>) {
        let Some(member) = self.members.get_mut(client) else { return };
        member.unconfirmed.remove(&digest);
        if member.names.insert(digest, name.clone()).is_none() {
            self.unsaved.push(SubscriptionChange {
                client: client.clone(),
                name,
                is_subscribed: true,
            });
            self.subscribers.entry(digest).or_default().push(client.clone());
            member.record_change();
            member.offered.insert(digest);
            member.news.notify_one();
        }
    }

    /// Returns whether the member had the name.
    pub fn unsubscribe(&mut self, client: &ClientId, digest: Digest) -> bool {
        let Some(member) = self.members.get_mut(client) else { return false };
        member.offered.remove(&digest);
        member.unconfirmed.remove(&digest);

        if let Some(subscribers) = self.subscribers.get_mut(&digest) {
            subscribers.retain(|subscriber| subscriber != client);
            if subscribers.is_empty() {
                self.subscribers.remove(&digest);
            }
        }

        let Some(name) = member.names.remove(&digest) else { return false };
        member.record_change();
        self.unsaved.push(SubscriptionChange {
            client: client.clone(),
            name,
            is_subscribed: false,
        });
        true
    }

    pub fn leave(&mut self, client: &ClientId) {
        let names =
            self.members.get(client).map(|member| Vec::from_iter(member.names.keys().copied()));
        for digest in names.unwrap_or_default() {
            self.unsubscribe(client, digest);
        }
        // A waiting request would not be woken by the next member with this id.
        if let Some(member) = self.members.remove(client) {
            member.news.notify_waiters();
        }
    }

    /// Notifies the members that want a name that it may be deliverable.
    pub fn offer(&mut self, digest: Digest) {
        self.news.notify_one();
        for client in self.subscribers.get(&digest).into_iter().flatten() {
            if let Some(member) = self.members.get_mut(client) {
                member.offered.insert(digest);
                member.news.notify_one();
            }
        }
    }

    /// Offers every member all its names.
    pub fn offer_all(&mut self) {
        self.news.notify_one();
        for member in self.members.values_mut() {
            member.offered = member.names.keys().copied().collect();
            member.news.notify_one();
        }
    }
}

#[derive(Default)]
pub struct Members(HashMap<GroupName, Group>);

impl Members {
    pub fn get(&mut self, group: &str) -> Option<&mut Group> {
        self.0.get_mut(group)
    }

    /// The members of `group`, which may be none.
    pub fn of(&mut self, group: &GroupName) -> &mut Group {
        self.0.entry(group.clone()).or_default()
    }

    pub fn groups(&mut self) -> impl Iterator<Item = (&GroupName, &mut Group)> {
        self.0.iter_mut()
    }

    pub fn subscriptions(&self) -> usize {
        self.0.values().map(Group::subscriptions).sum()
    }

    /// Removes the members whose clients have left.
    pub fn expire(&mut self) {
        self.0.retain(|_, group| {
            let gone = group.members().filter(|member| member.has_left());
            for client in Vec::from_iter(gone.map(|member| member.client.id.clone())) {
                group.leave(&client);
            }
            !group.members.is_empty() || !group.unsaved.is_empty()
        });
    }
}

//! The online members of lite groups, and the names to which each has subscribed.
//!
//! Subscriptions are in memory only: clients repeat them every 30 s.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

use smallvec::SmallVec;
use tokio::sync::Notify;

use crate::engine::protocol::light::Digest;
use crate::engine::protocol::names::{ClientId, GroupName};
use crate::engine::remoting::connection::Connection;
use crate::engine::util::clock::TimestampMs;

/// Answers to a member that are remembered, in case it repeats their requests.
const MAX_ATTEMPTS: usize = 8;

/// Names with their digests.
pub type NameSet = BTreeMap<Digest, Box<str>>;

/// A client that asks for lite topics.
#[derive(Clone)]
pub struct Client {
    pub id: ClientId,
    pub connection: Arc<Connection>,
    /// Tells the client that another member has taken a name. Must not block.
    pub evict: Arc<dyn Fn(&str) + Send + Sync>,
}

pub struct Member {
    pub client: Client,
    pub names: NameSet,
    pub last_access: TimestampMs,
    pub last_consume: TimestampMs,
    /// Wakes a request that waits.
    pub news: Arc<Notify>,
    /// Those of `names` that may be deliverable.
    offered: BTreeSet<Digest>,
    last_taken: Option<Digest>,
    /// The names in recent answers, by the ids of their requests.
    attempts: VecDeque<(Arc<str>, Vec<Digest>)>,
}

impl Member {
    pub fn has_offers(&self) -> bool {
        !self.offered.is_empty()
    }

    /// Removes an offered name. The names take turns.
    pub fn take_offer(&mut self) -> Option<Digest> {
        let later = (self.last_taken.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let next = *self.offered.range(later).next().or(self.offered.first())?;
        self.offered.remove(&next);
        self.last_taken = Some(next);
        Some(next)
    }

    /// Offers a name again, without waking a request.
    pub fn return_offer(&mut self, digest: Digest) {
        if self.names.contains_key(&digest) {
            self.offered.insert(digest);
        }
    }

    pub fn note_attempt(&mut self, attempt: Arc<str>, names: Vec<Digest>) {
        self.attempts.truncate(MAX_ATTEMPTS - 1);
        self.attempts.push_front((attempt, names));
    }

    /// The names in the earlier answer to the request `attempt`.
    pub fn take_attempt(&mut self, attempt: &str) -> Vec<Digest> {
        let index = self.attempts.iter().position(|(known, _)| **known == *attempt);
        index
            .and_then(|index| self.attempts.remove(index))
            .map_or_else(Vec::new, |(_, names)| names)
    }
}

/// The members of one group, by the ids of their connections.
#[derive(Default)]
pub struct Group {
    members: HashMap<u64, Member>,
    subscribers: HashMap<Digest, SmallVec<[u64; 1]>>,
    /// In a wildcard group: wakes a request of any member.
    pub news: Arc<Notify>,
}

impl Group {
    pub fn member(&mut self, connection: u64) -> Option<&mut Member> {
        self.members.get_mut(&connection)
    }

    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.members.values()
    }

    /// The member that `client` is, from now on.
    pub fn join(&mut self, client: &Client, now: TimestampMs) -> &mut Member {
        let member = self.members.entry(client.connection.id()).or_insert_with(|| Member {
            client: client.clone(),
            names: NameSet::new(),
            last_access: now,
            last_consume: TimestampMs(0),
            news: Arc::default(),
            offered: BTreeSet::new(),
            last_taken: None,
            attempts: VecDeque::new(),
        });
        member.last_access = now;
        member
    }

    pub fn subscribers(&self, digest: Digest) -> impl Iterator<Item = &Member> {
        self.subscribers.get(&digest).into_iter().flatten().filter_map(|id| self.members.get(id))
    }

    /// Number of pairs of a member and a name.
    pub fn subscriptions(&self) -> usize {
        self.members.values().map(|member| member.names.len()).sum()
    }

    pub fn subscribe(&mut self, connection: u64, digest: Digest, name: Box<str>) {
        let Some(member) = self.members.get_mut(&connection) else { return };
        if member.names.insert(digest, name).is_none() {
            self.subscribers.entry(digest).or_default().push(connection);
            member.offered.insert(digest);
            member.news.notify_one();
        }
    }

    /// Returns whether the member had the name.
    pub fn unsubscribe(&mut self, connection: u64, digest: Digest) -> bool {
        let Some(member) = self.members.get_mut(&connection) else { return false };
        member.offered.remove(&digest);
        if let Some(subscribers) = self.subscribers.get_mut(&digest) {
            subscribers.retain(|own| *own != connection);
            if subscribers.is_empty() {
                self.subscribers.remove(&digest);
            }
        }
        member.names.remove(&digest).is_some()
    }

    pub fn leave(&mut self, connection: u64) {
        let names = self
            .members
            .get(&connection)
            .map(|member| Vec::from_iter(member.names.keys().copied()));
        for digest in names.unwrap_or_default() {
            self.unsubscribe(connection, digest);
        }
        // A request that waits would not hear of the next member with this connection.
        self.members.remove(&connection).inspect(|member| member.news.notify_waiters());
    }

    /// Tells the members that want a name that it may be deliverable.
    pub fn offer(&mut self, digest: Digest) {
        self.news.notify_one();
        for connection in self.subscribers.get(&digest).into_iter().flatten() {
            if let Some(member) = self.members.get_mut(connection) {
                member.offered.insert(digest);
                member.news.notify_one();
            }
        }
    }

    /// Lets every member look at all its names.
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
            let has_left = |member: &&Member| member.client.connection.is_closed();
            let gone = group.members().filter(has_left).map(|member| member.client.connection.id());
            Vec::from_iter(gone).into_iter().for_each(|connection| group.leave(connection));
            !group.members.is_empty()
        });
    }
}

//! The members of a consumer or producer group. Each member is a client with its connection.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::engine::protocol::bodies::groups::connections;
use crate::engine::protocol::names::ClientId;
use crate::engine::protocol::version::Language;
use crate::engine::remoting::connection::Connection;
use crate::engine::util::generics::SortIndirect;

/// A client in a group.
#[derive(Clone, Debug)]
pub struct Member {
    /// Connection of the client.
    pub connection: Arc<Connection>,
    /// Client id.
    pub client_id: ClientId,
    /// Account that signed the last heartbeat; `None` without access control.
    pub access_key: Option<String>,
    /// Programming language of the client.
    pub language: Language,
    /// RocketMQ version of the client.
    pub version: i32,
    /// Time of the last heartbeat.
    pub last_seen: Instant,
}

/// Members by connection id.
#[derive(Debug, Default)]
pub struct Members(HashMap<u64, Member>);

impl Members {
    /// Adds or updates a member. Returns true if its connection is new in the group.
    pub fn insert(&mut self, member: Member) -> bool {
        self.0.insert(member.connection.id(), member).is_none()
    }

    /// Removes and returns the member on a connection.
    pub fn remove(&mut self, connection: u64) -> Option<Member> {
        self.0.remove(&connection)
    }

    /// Removes the entries of the client of `member` on other connections, if `which` accepts them.
    /// Returns whether there were any.
    pub(super) fn remove_twins(
        &mut self,
        member: &Member,
        which: impl Fn(&Member) -> bool,
    ) -> bool {
        let before = self.0.len();
        self.0.retain(|connection, other| {
            *connection == member.connection.id()
                || other.client_id != member.client_id
                || !which(other)
        });
        self.0.len() < before
    }

    /// Whether the group has no members.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// All members, in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = &Member> {
        self.0.values()
    }

    /// The member with the client id `client`.
    pub fn find(&self, client: &str) -> Option<&Member> {
        self.0.values().find(|member| member.client_id.as_str() == client)
    }

    /// The member on a connection.
    pub fn get(&self, connection: u64) -> Option<&Member> {
        self.0.get(&connection)
    }

    /// Connections of all members.
    pub fn connections(&self) -> Vec<Arc<Connection>> {
        self.0.values().map(|member| member.connection.clone()).collect()
    }

    /// Client ids of all members.
    pub fn client_ids(&self) -> Vec<ClientId> {
        self.0.values().map(|member| member.client_id.clone()).collect()
    }

    /// Removes and returns members that sent no heartbeat for longer than `silence` before `now`.
    pub fn take_expired(&mut self, now: Instant, silence: Duration) -> Vec<Member> {
        let is_silent = |member: &Member| now.saturating_duration_since(member.last_seen) > silence;
        self.0.extract_if(|_, member| is_silent(member)).map(|(_, member)| member).collect()
    }

    /// The members as GET_CONSUMER_CONNECTION_LIST (203) and GET_PRODUCER_CONNECTION_LIST (204)
    /// list them, sorted by client id.
    pub fn to_connections(&self) -> Vec<connections::Connection> {
        let mut list: Vec<_> = self
            .0
            .values()
            .map(|member| connections::Connection {
                client_addr: member.connection.peer().to_string(),
                client_id: member.client_id.clone(),
                language: member.language,
                version: member.version,
            })
            .collect();
        list.order_by(|a, b| a.client_id.cmp(&b.client_id));
        list
    }
}

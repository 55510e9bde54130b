//! Finds members that have moved to other addresses.
//!
//! The Raft log records the address with which a member has joined. If the configuration names another
//! one, either the member has moved, or it was replaced and the configuration is old. So both addresses
//! are asked for their member number before any other request is sent.
//!
//! In controller mode, no configuration has the addresses. Members announce theirs instead.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;

use crate::doubt::{Doubt, Progress};
use crate::pair::local_witness;
use crate::peers::{Dial, Peer, Request, Response};
use crate::storage::Storage;
use crate::types::MemberId;

/// Longest time for finding a member that is to be watched.
const SEARCH: Duration = Duration::from_secs(3);

/// A member with its recorded address.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct MemberAt {
    id: MemberId,
    address: String,
}

pub(crate) struct Addresses {
    storage: Arc<Storage>,
    pub configured: OnceLock<BTreeMap<MemberId, String>>,
    /// By member and recorded address: true if the member has responded at its configured address,
    /// false if at the recorded one.
    has_moved: Mutex<BTreeMap<MemberAt, bool>>,
    /// The address that each member has announced last.
    pub announced: Mutex<BTreeMap<MemberId, String>>,
}

impl Addresses {
    pub fn of(storage: Arc<Storage>) -> Self {
        Self {
            storage,
            configured: OnceLock::new(),
            has_moved: Mutex::default(),
            announced: Mutex::default(),
        }
    }

    /// The configured address of a member, unless it is the `recorded` one.
    fn other(&self, id: MemberId, recorded: &str) -> Option<&String> {
        self.configured.get()?.get(&id).filter(|configured| *configured != recorded)
    }

    /// The address at which a member is reached.
    pub fn current(&self, id: MemberId, recorded: String) -> String {
        if let Some(announced) = self.announced.lock().get(&id) {
            return announced.clone();
        }
        let has_stayed = || {
            let member = MemberAt { id, address: recorded.clone() };
            self.has_moved.lock().get(&member) == Some(&false)
        };
        match self.other(id, &recorded) {
            Some(configured) if !has_stayed() => configured.clone(),
            _ => recorded,
        }
    }
}

/// Dials members by their recorded addresses.
#[derive(Clone)]
pub(crate) struct Locating<D> {
    pub dial: D,
    pub addresses: Arc<Addresses>,
}

pub(crate) struct Located<D: Dial> {
    dial: D,
    addresses: Arc<Addresses>,
    /// An announced address replaces the recorded address.
    member: MemberAt,
    recorded: D::Peer,
    configured: Option<D::Peer>,
}

impl<D: Dial> Dial for Locating<D> {
    type Peer = Located<D>;

    fn dial(&self, id: MemberId, address: &str) -> Self::Peer {
        Located {
            dial: self.dial.clone(),
            addresses: self.addresses.clone(),
            member: MemberAt { id, address: address.to_owned() },
            recorded: self.dial.dial(id, address),
            configured: self.addresses.other(id, address).map(|other| self.dial.dial(id, other)),
        }
    }
}

impl<D: Dial> Located<D> {
    /// Returns the connection to the address at which the member is now.
    async fn locate(&mut self, timeout: Duration) -> io::Result<&mut D::Peer> {
        let Self { dial, addresses, member, recorded, configured } = self;
        if let Some(announced) = addresses.announced.lock().get(&member.id) {
            if *announced != member.address {
                member.address.clone_from(announced);
                *recorded = dial.dial(member.id, announced);
            }
            return Ok(recorded);
        }

        let Some(configured) = configured else { return Ok(recorded) };
        if let Some(has_moved) = addresses.has_moved.lock().get(member) {
            return Ok(if *has_moved { configured } else { recorded });
        }
        // Ask at the configured address first, then at the recorded address.
        let id = member.id;
        let address = &member.address;
        let own_id = addresses.storage.member;
        // A replaced member that still runs has not joined with the address of its successor, and lacks
        // the entry with that address. A member with later entries may have recorded its new address.
        let is_same = |other: Progress| {
            let is_ahead = other.last > addresses.storage.raft_log.lock().last();
            other.doubt != Doubt::None
                || other.members.get(&id) == Some(address)
                || (is_ahead && other.members.contains_key(&own_id))
        };
        // A copy of a group on new addresses must not talk to the original.
        let knows_this = |other: Progress| {
            other.members.get(&own_id).is_none_or(|at| addresses.other(own_id, at).is_none())
        };
        let has_moved = progress_of(id, configured, timeout / 2).await.is_some_and(is_same);
        if !has_moved && !progress_of(id, recorded, timeout / 2).await.is_some_and(knows_this) {
            let problem =
                format!("n{id} is neither at its address in dLegerPeers nor at {address}");
            return Err(io::Error::new(io::ErrorKind::NotConnected, problem));
        }

        tracing::info!(
            member = id,
            joined_at = address,
            has_moved,
            "a member has another address in dLegerPeers"
        );
        addresses.has_moved.lock().insert(member.clone(), has_moved);
        Ok(if has_moved { configured } else { recorded })
    }
}

/// The response of `peer`, if it is the member `id`.
pub(crate) async fn progress_of(
    id: MemberId,
    peer: &mut impl Peer,
    timeout: Duration,
) -> Option<Progress> {
    match peer.call(Request::Progress, timeout).await {
        Ok(Response::Progress(progress)) if progress.member == id => Some(progress),
        _ => None,
    }
}

impl<D: Dial> Peer for Located<D> {
    async fn call(&mut self, request: Request, timeout: Duration) -> io::Result<Response> {
        if let Some(host) = local_witness::host_of(self.member.id) {
            return local_witness::answer(host, self.addresses.storage.member, &request);
        }
        self.locate(timeout).await?.call(request, timeout).await
    }

    async fn disconnect(&mut self) {
        self.addresses.has_moved.lock().remove(&self.member);
        self.recorded.disconnect().await;
        if let Some(configured) = &mut self.configured {
            configured.disconnect().await;
        }
    }

    async fn until_dead(&mut self) {
        // Without a response, the timeouts of the group apply.
        match self.locate(SEARCH).await {
            Ok(peer) => peer.until_dead().await,
            Err(_) => std::future::pending().await,
        }
    }
}

//! The network between simulated members. It also checks what they promise each other.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use openraft::EntryPayload;
use parking_lot::Mutex;
use rand::RngExt;
use rand::rngs::StdRng;
use rmq_consensus::member::Member;
use rmq_consensus::peers::{Dial, Peer, Request, Response};
use rmq_consensus::types::{EntryContent, Piece};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::controllers::{CONTROLLERS, Controller, controller_at};

/// Bytes per millisecond on a slow link.
const SLOW_RATE: u32 = 8;

/// An answer that arrives when it is delivered. If it is dropped, its connection is reset.
pub struct HeldAnswer {
    pub from: u64,
    arrival: oneshot::Sender<()>,
}

impl HeldAnswer {
    pub fn deliver(self) {
        self.arrival.send(()).expect("the sender of the request still waits");
    }
}

/// Links are pairs of sender and receiver.
pub struct Net {
    /// The running members by their addresses.
    pub members: BTreeMap<String, Arc<Member>>,
    /// Only a pair uses them.
    pub controllers: BTreeMap<u64, Mutex<Controller>>,
    /// How long a witness votes for nobody after a heartbeat.
    pub lease: Duration,
    /// Links on which packets vanish.
    pub cut: BTreeSet<(u64, u64)>,
    /// Connections that stay silent until the sender drops them.
    pub dead: BTreeSet<(u64, u64)>,
    /// Links on which the sender takes a running member for dead, as behind a firewall that rejects.
    pub refused: BTreeSet<(u64, u64)>,
    /// A member behind a slow link.
    pub slow: Option<u64>,
    /// The time that each packet needs.
    pub latency: Duration,
    /// By member or controller: until when it reads and sends nothing. Its packets wait.
    pub stalled: BTreeMap<u64, Instant>,
    /// The shares of the packets that are lost, and that are late.
    pub noise: (f64, f64),
    /// By member: the kind of request whose next answer is put into `held`.
    pub to_hold: BTreeMap<u64, fn(&Request) -> bool>,
    pub held: Vec<HeldAnswer>,
    /// A member whose entries and heartbeats are lost.
    pub muted_leader: Option<u64>,
    /// A member whose requests for votes are lost.
    pub muted_candidate: Option<u64>,
    pub random: StdRng,
    /// The candidate that got the vote of a member in a term.
    votes: BTreeMap<(u64, u64), u64>,
    pub problems: Vec<String>,
}

impl Net {
    pub fn new(random: StdRng) -> Self {
        let (members, cut, dead, refused, votes, problems) = Default::default();
        Self {
            members,
            controllers: CONTROLLERS.map(|id| (id, Controller::new())).into(),
            lease: Duration::ZERO,
            cut,
            dead,
            refused,
            slow: None,
            latency: Duration::ZERO,
            stalled: BTreeMap::new(),
            noise: (0.0, 0.0),
            to_hold: BTreeMap::new(),
            held: Vec::new(),
            muted_leader: None,
            muted_candidate: None,
            random,
            votes,
            problems,
        }
    }

    pub fn stall(&mut self, ids: impl IntoIterator<Item = u64>, time: Duration) {
        self.stalled.extend(ids.into_iter().map(|id| (id, Instant::now() + time)));
    }

    /// When the packets that are on their way will have arrived, unless they are late.
    pub fn last_arrival(&self) -> Instant {
        self.stalled.values().copied().fold(Instant::now() + self.latency, Instant::max)
    }

    /// A voter that was restored can vote a second time in a term.
    pub fn forget_votes(&mut self) {
        self.votes.clear();
    }

    fn check_vote(&mut self, id: u64, request: &Request, answer: &Response) {
        if let (Request::Vote(rpc), Response::Vote(answer)) = (request, answer)
            && answer.vote_granted
        {
            let vote = rpc.vote.leader_id;
            if *self.votes.entry((id, vote.term)).or_insert(vote.voted_for) != vote.voted_for {
                self.problems.push(format!("member {id} votes twice"));
            }
        }
    }

    /// The answer of the witness `member` in `controller`.
    fn witness_answer(
        &mut self,
        controller: u64,
        member: u64,
        request: &Request,
    ) -> Option<Response> {
        if matches!(request, Request::Append(rpc) if !rpc.entries.is_empty()) {
            self.problems.push("a witness gets entries".to_owned());
        }
        let answer = self.controllers[&controller].lock().answer(member, request, self.lease)?;
        self.check_vote(member, request, &answer);
        Some(answer)
    }

    fn check(&mut self, member: &Member, request: &Request, answer: &Response) {
        let id = member.storage.member;
        let log = &member.storage.log;
        self.check_vote(id, request, answer);
        match (request, answer) {
            (Request::Append(rpc), Response::Append(answer)) if answer.is_success() => {
                let lacks = |piece: &&Piece| {
                    let stored = log.read(piece.start, piece.len);
                    piece.start >= log.start()
                        && stored.is_none_or(|bytes| crc32fast::hash(&bytes) != piece.checksum)
                };
                let is_current = member.storage.raft_log.lock().vote() == Some(rpc.vote);
                if is_current && pieces(request).iter().any(lacks) {
                    self.problems.push(format!("member {id} confirms what it has not stored"));
                }
            }
            _ => {}
        }
    }
}

fn pieces(request: &Request) -> Vec<&Piece> {
    let Request::Append(rpc) = request else { return Vec::new() };
    let pieces = rpc.entries.iter().filter_map(|entry| match &entry.payload {
        EntryPayload::Normal(EntryContent::Piece(piece)) => Some(piece),
        _ => None,
    });
    pieces.collect()
}

#[derive(Clone)]
pub struct SimDial {
    pub from: u64,
    pub net: Arc<Mutex<Net>>,
}

pub struct SimPeer {
    link: (u64, u64),
    target: u64,
    address: String,
    net: Arc<Mutex<Net>>,
}

impl Dial for SimDial {
    type Peer = SimPeer;
    fn dial(&self, member: u64, address: &str) -> SimPeer {
        let link = (self.from, controller_at(address).unwrap_or(member));
        SimPeer { link, target: member, address: address.to_owned(), net: self.net.clone() }
    }
}

impl SimPeer {
    /// Waits as long as `bytes` take on `link`.
    async fn travel(&self, link: (u64, u64), bytes: u32) -> io::Result<()> {
        let (delay, is_lost) = {
            let Net { random, noise, slow, .. } = &mut *self.net.lock();
            // Timers have a resolution of 1 ms, so that shorter times would not be repeatable.
            let most = if random.random_bool(noise.1) { 60 } else { 2 };
            let sending = if *slow == Some(link.1) { bytes / SLOW_RATE } else { 0 };
            (random.random_range(0..most) + sending, random.random_bool(noise.0))
        };
        let latency = self.net.lock().latency;
        tokio::time::sleep(latency + Duration::from_millis(delay.into())).await;
        for end in [link.0, link.1] {
            let resumption = self.net.lock().stalled.get(&end).copied();
            if let Some(resumption) = resumption {
                tokio::time::sleep_until(resumption).await;
            }
        }
        let is_dead = self.net.lock().dead.contains(&self.link);
        if is_dead || self.net.lock().cut.contains(&link) {
            std::future::pending::<()>().await;
        }
        if is_lost { Err(io::ErrorKind::ConnectionReset.into()) } else { Ok(()) }
    }

    async fn wait_if_held(&self, request: Request) -> io::Result<()> {
        if !self.net.lock().to_hold.get(&self.target).is_some_and(|is_held| is_held(&request)) {
            return Ok(());
        }
        self.net.lock().to_hold.remove(&self.target);
        let (arrival, arrived) = oneshot::channel();
        self.net.lock().held.push(HeldAnswer { from: self.target, arrival });
        arrived.await.map_err(|_| io::ErrorKind::ConnectionReset.into())
    }

    fn member(&self) -> Option<Arc<Member>> {
        self.net.lock().members.get(&self.address).cloned()
    }
}

impl Peer for SimPeer {
    async fn call(&mut self, request: Request, timeout: Duration) -> io::Result<Response> {
        let bytes = pieces(&request).iter().map(|piece| piece.bytes.len() as u32).sum();
        let call = async {
            self.travel(self.link, bytes).await?;
            let muted = match request {
                Request::Append(_) => self.net.lock().muted_leader,
                Request::Vote(_) | Request::PreVote(_) => self.net.lock().muted_candidate,
                _ => None,
            };
            if muted == Some(self.link.0) {
                return Err(io::ErrorKind::ConnectionReset.into());
            }
            if let Some(controller) = controller_at(&self.address) {
                let answer = self.net.lock().witness_answer(controller, self.target, &request);
                self.travel((self.link.1, self.link.0), 0).await?;
                return answer.ok_or(io::ErrorKind::ConnectionRefused.into());
            }
            let member = self.member().ok_or(io::ErrorKind::ConnectionRefused)?;
            let answer = member.answer(request.clone()).await;
            if !self.member().is_some_and(|now| Arc::ptr_eq(&now, &member)) {
                return Err(io::ErrorKind::ConnectionReset.into());
            }
            self.net.lock().check(&member, &request, &answer);
            self.travel((self.link.1, self.link.0), 0).await?;
            self.wait_if_held(request).await?;
            Ok(answer)
        };
        tokio::time::timeout(timeout, call).await.unwrap_or(Err(io::ErrorKind::TimedOut.into()))
    }

    async fn disconnect(&mut self) {
        self.net.lock().dead.remove(&self.link);
    }

    async fn until_dead(&mut self) {
        let mut was_open = false;
        loop {
            let is_running = self.member().is_some();
            let has_ended = {
                let Net { cut, refused, noise, random, .. } = &mut *self.net.lock();
                // On a bad network, it also happens by mistake.
                let is_mistake = noise.0 > 0.0 && random.random_bool(noise.0 / 10.0);
                let is_seen = was_open && !is_running && !cut.contains(&self.link);
                is_seen || is_mistake || refused.contains(&self.link)
            };
            if has_ended {
                return;
            }
            was_open = is_running;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

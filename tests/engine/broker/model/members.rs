//! The followers of a group with automatic failover, and the changes of its leader.
//!
//! The heartbeat is so long that a busy machine makes no leader step down. The steps therefore end the
//! timeouts of Raft themselves, instead of waiting for them.

use std::mem;
use std::sync::Arc;
use std::time::{Duration, Instant};

use openraft::async_runtime::WatchReceiver;
use openraft::raft::TransferLeaderRequest;
use rmq_consensus::doubt::Doubt;
use rmq_consensus::member::Member;
use rmq_consensus::pair::{Contact, Redundancy};
use rmq_protocol::frame::Request;
use rmq_protocol::headers::members::TransferLeaderHeader;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use tempfile::TempDir;

use super::machine::{Clock, Machine};
use super::steps::Stop;
use crate::broker::replication::caught_up;
use crate::support::node_process::{self, NodeProcess};
use crate::support::waiting::Wait;
use crate::support::waiting::in_task::until;

/// Time after which a step asks for an election or a heartbeat. It doubles, so that a slow election can end.
const PAUSE: Duration = Duration::from_millis(200);

/// The ports for clients and for the group of three brokers.
pub type Ports = [u16; 6];

/// Whether the next leader has been given the state of the previous one.
pub enum Change {
    Planned,
    Unplanned,
    /// The group has refused the change, and the leader stays.
    Refused,
}

pub struct Members {
    followers: Vec<Machine>,
    /// Of a pair, with its folder.
    controller: Option<(NodeProcess, TempDir)>,
    is_follower_away: bool,
}

fn member(machine: &Machine) -> Arc<Member> {
    machine.running.broker.group_member().unwrap()
}

pub fn term_of(machine: &Machine) -> u64 {
    member(machine).progress().term
}

fn is_master(machine: &Machine) -> bool {
    !machine.running.broker.config().is_slave() && member(machine).has_majority()
}

/// Ends the leases of `members`, as a silent leader would, and lets the most complete one ask for votes.
async fn hold_election(members: Vec<Arc<Member>>, turn: u64) {
    for member in &members {
        let vote = member.raft.metrics().borrow_watched().vote;
        let to_nobody = TransferLeaderRequest::new(vote, u64::MAX, None);
        member.raft.handle_transfer_leader(to_nobody).await.unwrap().unwrap();
    }
    let may_lead = |member: &&Arc<Member>| {
        matches!(member.doubt(), Doubt::None | Doubt::VotesFrom(_))
            && member.progress().last.is_some()
    };
    let rank = |member: &&Arc<Member>| (member.progress().last, (member.storage.member + turn) % 3);
    if let Some(candidate) = members.iter().filter(may_lead).max_by_key(rank) {
        candidate.campaign().await;
        // The call only queues the election. Until it begins, the group can look settled.
        let term = candidate.raft.with_raft_state(|state| state.vote_ref().leader_id.term);
        let term = term.await.unwrap();
        until("the election has begun", || candidate.progress().term >= term).await;
    }
}

impl Members {
    /// Returns the leader, and the others.
    pub async fn found(clock: &Arc<Clock>, ports: Ports, role: &str) -> (Machine, Self) {
        let peers = [0, 1, 2].map(|id| format!("n{id}-127.0.0.1:{}", ports[3 + id])).join(";");
        let mut followers = Vec::new();
        for (id, port) in ports.into_iter().take(3).enumerate() {
            let role = format!(
                "{role}enableDLegerCommitLog=true\ndLegerPeers={peers}\ndLegerSelfId=n{id}\n"
            );
            followers.push(Machine::start(clock, port, role).await);
        }
        let mut leader = followers.remove(0);
        let mut members = Self { followers, controller: None, is_follower_away: false };
        members.settle(&mut leader, 0).await;
        (leader, members)
    }

    /// Like [`Members::found`], for two brokers and a controller.
    pub async fn found_pair(clock: &Arc<Clock>, ports: Ports, role: &str) -> (Machine, Self) {
        let home = tempfile::tempdir().unwrap();
        let port = ports[5];
        let mut command = node_process::controller(home.path(), port, home.path());
        let controller = Some((NodeProcess::spawn(&mut command).listening(port), home));
        let start = |id: usize| {
            let role = format!(
                "{role}enableControllerMode=true\ncontrollerAddr=127.0.0.1:{port}\n\
                 brokerIP2=127.0.0.1\nhaListenPort={}\n",
                ports[3 + id]
            );
            Machine::start(clock, ports[id], role)
        };
        let (mut leader, follower) = tokio::join!(start(0), start(1));
        let mut members = Self { followers: vec![follower], controller, is_follower_away: false };
        members.settle(&mut leader, 0).await;
        (leader, members)
    }

    pub async fn leave_alone(&mut self) {
        self.followers[0].stop(Stop::Kill).await;
        self.is_follower_away = true;
    }

    pub async fn bring_back(&mut self, leader: &mut Machine) {
        if mem::take(&mut self.is_follower_away) {
            self.followers[0].start_again().await.unwrap();
            self.settle(leader, term_of(leader) - 1).await;
        }
    }

    fn follower(&self, which: u8) -> usize {
        usize::from(which) % self.followers.len()
    }

    pub fn followers(&self) -> &[Machine] {
        &self.followers
    }

    /// Stops the leader, and starts it again.
    pub async fn restart(&mut self, leader: &mut Machine, stop: Stop) -> Change {
        let term = term_of(leader);
        leader.restart(stop).await;
        if stop == Stop::Clean {
            return self.settle(leader, term).await;
        }
        // The followers can have noticed the stop. Deposing their leader would be a second failover.
        if self.followers.iter().all(|follower| term_of(follower) == term) {
            self.elect_follower(term).await;
        }
        self.settle(leader, term).await;
        Change::Unplanned
    }

    /// Lets a follower lead.
    pub async fn transfer(&mut self, leader: &mut Machine, to: u8) -> Change {
        let term = term_of(leader);
        let next = member(&self.followers[self.follower(to)]).storage.member;
        let header = TransferLeaderHeader { transferee_id: Some(format!("n{next}")) };
        let answer =
            leader.peer.call(Request::with_header(RequestCode::TransferLeader, &header)).await;
        let remark = answer.remark.clone().unwrap_or_default();
        // The leader would have stopped serving for the time of an election.
        assert!(!remark.contains("has not taken over"), "{remark}");
        match answer.response_code() {
            ResponseCode::Success => self.settle(leader, term).await,
            _ => Change::Refused,
        }
    }

    /// Lets the followers elect one of them without the leader, which steps down when it learns of that.
    pub fn elect_follower(&self, turn: u64) -> impl Future<Output = ()> + use<> {
        hold_election(self.followers.iter().map(member).collect(), turn)
    }

    /// Fills the disk of the leader until it has given way. It has no room to hand over its cursors.
    pub async fn fill(&mut self, leader: &mut Machine) -> Change {
        self.caught_up(leader).await;
        let term = term_of(leader);
        leader.set_full(true).await;
        until("the leader gives way", || self.followers.iter().any(is_master)).await;
        until("it follows", || leader.running.broker.config().is_slave()).await;
        leader.set_full(false).await;
        self.settle(leader, term).await;
        Change::Unplanned
    }

    pub async fn clean_follower(&self, leader: &Machine, which: u8) {
        self.caught_up(leader).await;
        let follower = &self.followers[self.follower(which)];
        follower.set_full(true).await;
        follower.set_full(false).await;
    }

    /// Gives a follower an empty disk, and waits until it votes again.
    pub async fn replace_follower(&mut self, leader: &Machine, which: u8) {
        let which = self.follower(which);
        let follower = &mut self.followers[which];
        follower.stop(Stop::Clean).await;
        follower.erase();
        follower.start_again().await.unwrap();
        let new = member(follower);
        // The member would do this itself when no vote of its former disk can be on its way any more.
        new.skip_terms_to(term_of(leader)).await.unwrap();
        new.set_doubt(Doubt::MayLack);
        let wait = Wait::begin();
        while new.doubt() != Doubt::None {
            member(leader).raft.trigger().heartbeat().await.unwrap();
            wait.check("the new member votes");
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn caught_up(&self, leader: &Machine) {
        for follower in &self.followers {
            caught_up(&leader.running, &follower.running).await;
        }
    }

    /// Waits until all members follow one master in a term after `old`, and puts it into `leader`.
    pub async fn settle(&mut self, leader: &mut Machine, old: u64) -> Change {
        let all: Vec<_> = self.followers.iter().chain([&*leader]).map(member).collect();
        let mut wait = Wait::begin();
        let mut pause = PAUSE;
        let mut began = Instant::now();
        while !self.has_agreed(leader, old) {
            let states: Vec<_> = all.iter().map(|member| member.progress()).collect();
            if began.elapsed() > pause {
                match states.iter().position(|state| state.leads && state.term > old) {
                    Some(elected) => all[elected].raft.trigger().heartbeat().await.unwrap(),
                    None => hold_election(all.clone(), old).await,
                }
                pause *= 2;
                began = Instant::now();
            }
            wait.sleep(format!("a master after term {old}: {states:?}")).await;
        }
        if let Some(next) = self.followers.iter_mut().find(|machine| is_master(machine)) {
            mem::swap(leader, next);
        }
        let elected = member(leader);
        let is_planned =
            elected.progress().term == old + 1 && elected.transferred_term() == Some(old);
        if is_planned { Change::Planned } else { Change::Unplanned }
    }

    fn has_agreed(&self, leader: &Machine, old: u64) -> bool {
        let all = || self.followers.iter().chain([leader]);
        let masters = all().filter(|machine| !machine.running.broker.config().is_slave());
        let [master] = masters.collect::<Vec<_>>()[..] else { return false };
        let term = member(master).progress().term;
        let mut states = all().map(|machine| member(machine).progress());
        let is_whole = |known: Redundancy| {
            let has_witness =
                known.witness == Contact::Answers && member(master).voters().len() == 2;
            has_witness && !known.in_sync.is_empty()
        };
        is_master(master)
            && (self.controller.is_none() || member(master).redundancy().is_some_and(is_whole))
            && term > old
            && member(master).silent_members().is_empty()
            && states.all(|state| state.term == term && state.doubt == Doubt::None)
    }
}

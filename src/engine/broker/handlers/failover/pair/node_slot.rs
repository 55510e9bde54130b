//! Finds the node slot of a starting broker in its failover group, and adopts a store from Apache's
//! controller mode.
//!
//! An adoption has three steps, in this order: truncate the messages that the group does not have, save the
//! identity, and rename Apache's epoch file. While that file has its old name, a Raft log counts as outdated,
//! so an interrupted adoption starts again.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::Instant;

use super::founding::{Awaited, Candidate, Step, next_step};
use super::recovery::left_behind;
use super::waiting::WaitNotice;
use super::{JoinError, announcement, introduce};
use crate::Broker;
use crate::config::rules::GroupMember;
use crate::state::failover::apache_epochs;
use crate::state::failover::controllers::{ControllerResponse, Controllers};
use crate::state::failover::keys::MemberKeys;
use crate::state::failover::pair::Pair;
use rmq_consensus::member::Member;
use rmq_consensus::raft_log::{PairIdentity, RaftLog};
use rmq_protocol::bodies::five::controller::Epoch;
use rmq_protocol::bodies::pair::{Caller, MAX_MEMBERS, Rank, Standing, Welcome, is_recovery_of};
use rmq_store::{GROUP_DIR, GroupLog};

/// Shortest and longest pause between two announcements of a broker that waits.
const SHORTEST_PAUSE: Duration = Duration::from_millis(10);
const LONGEST_PAUSE: Duration = Duration::from_millis(300);
/// Time after which a broker reports why it waits, and the pause until it logs the reason again.
const FIRST_REMINDER: Duration = Duration::from_secs(2);
const REMINDER: Duration = Duration::from_secs(30);

const DLEDGER_STORE: &str = "the store belongs to a group of dLegerPeers: start the leader of that group once as a single master, and give the others empty stores";

/// The identity and the controllers of a broker in controller mode.
pub struct NodeSlot {
    pub pair: Arc<Pair>,
    pub controllers: Controllers,
    /// The responses of the controllers at startup. Empty unless the broker was a member before.
    first_responses: Vec<ControllerResponse>,
}

impl NodeSlot {
    /// Passes the responses of the controllers to `member`, before it decides whether its log is current.
    pub fn inform(&self, member: &Member) {
        self.pair.inform(member, &self.first_responses);
    }

    pub fn group(&self, own_address: String) -> GroupMember {
        let identity = self.pair.identity();
        let mut members = identity.first_members.clone();
        members.insert(identity.member, own_address);
        GroupMember { id: identity.member, members }
    }
}

/// Waits until `broker` has a node slot, without a time limit. `was_master` is its configured role.
/// With `on_wait`, a broker that has to wait opens its client port, and then signals `on_wait`.
pub async fn acquire_slot(
    broker: &Broker,
    raft_log: &mut RaftLog,
    was_master: bool,
    on_wait: Option<oneshot::Sender<()>>,
) -> io::Result<NodeSlot> {
    let controllers = Controllers::new(broker.registration.tls());
    let mut first_responses = Vec::new();
    let identity = match raft_log.pair() {
        Some(known) => {
            first_responses = check_identity(broker, &controllers, known).await?;
            known.clone()
        }
        None if !raft_log.is_vote_lost() => return Err(io::Error::other(DLEDGER_STORE)),
        None => {
            let new_broker = NewBroker::new(broker, raft_log.is_new()?, was_master, on_wait)?;
            new_broker.enrol(&controllers, raft_log).await?
        }
    };
    Ok(NodeSlot { pair: Arc::new(Pair::new(identity)), controllers, first_responses })
}

/// Fails if the store belongs to another failover group of the same name, or if the group was recovered
/// without this broker. Returns the responses of the controllers.
async fn check_identity(
    broker: &Broker,
    controllers: &Controllers,
    known: &PairIdentity,
) -> io::Result<Vec<ControllerResponse>> {
    let name = broker.config().broker_name.clone();
    if known.broker_name != name {
        return Err(io::Error::other(format!(
            "the store belongs to {}, not to {name}: correct brokerName or storePathRootDir",
            known.broker_name
        )));
    }
    if known.is_left_behind {
        return Err(io::Error::other(left_behind(&name)));
    }

    // Without a rank, no other broker supports this one as a founder.
    let request = announcement(broker, Standing::New { rank: None, supports: None });
    let config = Arc::clone(&broker.config());
    let mut conflicting_controller = None;
    let mut is_confirmed = false;
    let responses = controllers.announce(&config, &request).await;
    for response in &responses {
        match response.bulletin.witness {
            Some(witness) if is_recovery_of(witness.group, known.group) => {
                let controller = &response.controller;
                let reason = format!("according to {controller}, {}", left_behind(&name));
                return Err(io::Error::other(reason));
            }
            Some(witness) if witness.group == known.group => is_confirmed = true,
            // This controller has not learned of the last recovery yet.
            Some(witness) if is_recovery_of(known.group, witness.group) => is_confirmed = true,
            Some(_) => conflicting_controller = Some(response.controller.clone()),
            None => {}
        }
    }

    if is_confirmed {
        return Ok(responses);
    }
    match conflicting_controller {
        None => Ok(responses),
        Some(controller) => Err(io::Error::other(format!(
            "the store belongs to another group than the {name} of the controller {controller}: give this broker its own store, or move this one to a safe place and start with an empty one. If that group is gone, run `{}`",
            cleanup_command(&controller, &name)
        ))),
    }
}

fn cleanup_command(controller: &str, name: &str) -> String {
    format!("mqadmin cleanBrokerMetadata -a {controller} -bn {name} -l")
}

/// A broker that belongs to no group yet.
struct NewBroker<'b> {
    broker: &'b Broker,
    log: Arc<GroupLog>,
    epochs: Vec<Epoch>,
    former_number: Option<u64>,
    candidate: Candidate,
    on_wait: Option<oneshot::Sender<()>>,
    notice: Option<WaitNotice>,
}

impl<'b> NewBroker<'b> {
    /// Ranks this broker as a founder by the content of its store. An asynchronous learner, or a
    /// broker whose Raft log is not new, gets no rank and never founds the group.
    fn new(
        broker: &'b Broker,
        has_new_raft_log: bool,
        was_master: bool,
        on_wait: Option<oneshot::Sender<()>>,
    ) -> io::Result<Self> {
        let config = broker.config();
        let log = broker.store.group_log().ok_or(io::ErrorKind::Unsupported)?;
        let epochs = apache_epochs::read(&config.epoch_file(), log.end())?;

        let offsets = broker.offsets.to_table().offset_table;
        let offsets = offsets.values().flat_map(|queues| queues.values());
        let rank = Rank {
            epoch: epochs.last().map_or(0, |last| last.epoch),
            log_end: log.end().0,
            was_master,
            table_entries: broker.topics.snapshot().entries.len()
                + broker.groups.snapshot().entries.len(),
            consumed: offsets.fold(0, |sum: i64, offset| sum.saturating_add(offset.0)),
            // Negated, because the highest rank wins, and the lowest `brokerElectionPriority` is
            // preferred.
            priority: -i64::from(config.broker_election_priority),
        };

        // The slaves of an ordinary master have no messages that it lacks, so it need not wait for them.
        let is_ordinary_master = was_master && epochs.is_empty() && rank.log_end > 0;
        let candidate = Candidate {
            address: config.ha_address(),
            rank: (has_new_raft_log && !config.async_learner).then_some(rank),
            supports: None,
            awaited: if is_ordinary_master { 1 } else { config.wanted_copies() },
        };

        // The number from Apache's identity file. The broker gets another number if this one is too
        // large.
        let former_number = apache_epochs::former_number(&config.identity_file())
            .filter(|number| *number < 100 * MAX_MEMBERS as u64);
        Ok(Self { broker, log, epochs, former_number, candidate, on_wait, notice: None })
    }

    /// Waits until this broker has founded or joined its group, and then adopts the store in the
    /// three steps that the head of this file lists.
    async fn enrol(
        mut self,
        controllers: &Controllers,
        raft_log: &mut RaftLog,
    ) -> io::Result<PairIdentity> {
        let welcome = self.wait(controllers).await;
        if let Some(notice) = self.notice.take() {
            notice.close().await;
        }
        let Welcome { group, member, members, epochs, term } = welcome?;

        if let Some(from) = apache_epochs::foreign_tail(&self.epochs, &epochs) {
            tracing::warn!(%from, "this store ends in messages of a master that Apache has replaced");
            self.log.cut(from).map_err(io::Error::other)?;
        }

        let config = self.broker.config();
        let broker_name = config.broker_name.clone();
        let identity = PairIdentity {
            broker_name,
            group,
            member,
            first_members: members,
            epochs,
            is_left_behind: false,
        };
        raft_log.enrol(identity.clone(), term, self.log.end() > self.log.start())?;
        apache_epochs::retire(&self.broker.config().epoch_file())?;
        Ok(identity)
    }

    /// Announces this broker to the controllers again and again, until it founds its group or a
    /// member admits it. Fails if a member refuses it.
    async fn wait(&mut self, controllers: &Controllers) -> io::Result<Welcome> {
        let broker = self.broker;
        let dir = broker.config().root().join(GROUP_DIR);
        let client =
            MemberKeys::open(broker.acl.clone(), broker.registration.tls(), &dir)?.client();
        let config = Arc::clone(&broker.config());
        let began = Instant::now();
        let mut reminder = began + FIRST_REMINDER;

        loop {
            let Candidate { rank, supports, .. } = &self.candidate;
            let request =
                announcement(broker, Standing::New { rank: *rank, supports: supports.clone() });
            let responses = controllers.announce(&config, &request).await;
            let mut reason = String::new();
            match next_step(&self.candidate, &responses) {
                Step::Found => return Ok(self.found()),
                Step::Support(founder) => {
                    reason = format!("the broker at {founder} has yet to found the group");
                    self.candidate.supports = Some(founder);
                }
                Step::Wait(wait) => reason = self.explain(&wait),
                Step::Join(members) => {
                    for member in members {
                        match introduce(broker, &client, &member, self.as_caller()).await {
                            Ok(welcome) => return Ok(welcome),
                            Err(JoinError::Refused(why)) => return Err(io::Error::other(why)),
                            Err(JoinError::NotNow(why)) => reason = why,
                        }
                        client.disconnect(&member).await;
                    }
                }
            }

            if Instant::now() >= reminder {
                tracing::warn!(reason, "this broker waits for its group, and serves no client yet");
                reminder += REMINDER;
            }
            if began.elapsed() >= FIRST_REMINDER {
                self.publish(reason).await?;
            }
            tokio::time::sleep((began.elapsed() / 10).clamp(SHORTEST_PAUSE, LONGEST_PAUSE)).await;
        }
    }

    async fn publish(&mut self, reason: String) -> io::Result<()> {
        if let Some(notice) = &self.notice {
            notice.set_reason(reason);
        } else if let Some(on_wait) = self.on_wait.take() {
            self.notice = Some(WaitNotice::open(self.broker, reason).await?);
            // The receiver is gone if the start was cancelled.
            _ = on_wait.send(());
        }
        Ok(())
    }

    fn as_caller(&self) -> Caller {
        Caller::New {
            former_number: self.former_number,
            epoch: self.epochs.last().map_or(0, |last| last.epoch),
            log_end: self.log.end().0,
        }
    }

    /// The founder is the only member at first. The others join it.
    fn found(&self) -> Welcome {
        tracing::info!("this broker founds its group");
        let member = self.former_number.unwrap_or(0);
        Welcome {
            group: rand::random(),
            member,
            members: [(member, self.candidate.address.clone())].into_iter().collect(),
            epochs: self.epochs.clone(),
            term: None,
        }
    }

    fn explain(&self, wait: &Awaited) -> String {
        let name = self.broker.config().broker_name.clone();
        match wait {
            Awaited::Controller => "no controller in controllerAddr answers".to_owned(),
            Awaited::Members(controller) => format!(
                "the controller {controller} knows a group {name} whose brokers are not running: start one of them. If their stores are gone, run `{}`",
                cleanup_command(controller, &name)
            ),
            Awaited::SecondBroker => format!(
                "the first start needs {} brokers with brokerName={name} that name the same controller. To start with one broker, set totalReplicas=1",
                self.candidate.awaited.max(2)
            ),
        }
    }
}

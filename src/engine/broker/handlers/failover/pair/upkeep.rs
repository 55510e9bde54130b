//! Keeps a running member known to its controllers and to the other members. On the leader, it also
//! replaces a lost witness, and executes the requests of operators.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::{JoinError, announcement, introduce};
use crate::Broker;
use crate::state::failover::GroupPlace;
use crate::state::failover::controllers::{ControllerResponse, Controllers};
use crate::state::failover::pair::{Offer, Pair};
use rmq_consensus::doubt::Doubt;
use rmq_consensus::pair::WitnessAt;
use rmq_protocol::bodies::pair::{Caller, Leading, OperatorRequest, Standing};
use rmq_util::tasks::join_all;

/// Pause between two checks whether this member has a change to announce.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// Pause between two introductions without a change, and between two checks of the voters.
const PERIOD: Duration = Duration::from_secs(1);

pub struct MemberUpkeep {
    broker: Arc<Broker>,
    place: GroupPlace,
    pair: Arc<Pair>,
    controllers: Controllers,
    /// The addresses at which the controllers know other members.
    hints: Mutex<BTreeSet<String>>,
}

impl MemberUpkeep {
    pub async fn run(
        broker: Arc<Broker>,
        place: GroupPlace,
        pair: Arc<Pair>,
        controllers: Controllers,
    ) {
        let upkeep = Self { broker, place, pair, controllers, hints: Mutex::default() };
        // The loops run concurrently, so a server that hangs delays only the loop that calls it.
        tokio::select! {
            never = upkeep.announce() => match never {},
            never = upkeep.introduce() => match never {},
            never = upkeep.keep_voters() => match never {},
        }
    }

    fn standing(&self) -> Standing {
        let member = &self.place.member;
        let leadership = *self.place.leadership.borrow();
        let serves = leadership.is_mine && !self.broker.config().is_slave();
        let leading = match member.redundancy() {
            Some(redundancy) if serves => Some(Leading {
                epoch: self.pair.epoch(leadership.term),
                members: member.members(),
                in_sync: [vec![member.storage.member], redundancy.in_sync].concat(),
            }),
            _ => None,
        };
        Standing::Member { group: self.pair.group(), member: member.storage.member, leading }
    }

    async fn announce(&self) -> ! {
        loop {
            let config = Arc::clone(&self.broker.config());
            let announced = announcement(&self.broker, self.standing());
            let next = Instant::now() + config.announcement_period();
            let responses = self.controllers.announce(&config, &announced).await;
            self.record(&responses);

            for request in responses.into_iter().filter_map(|response| response.bulletin.wish) {
                if let Err(error) = self.execute(&request).await {
                    tracing::warn!(%error, wish = ?request, "the request of an operator has failed");
                }
            }

            // A change of the standing is announced at once.
            while Instant::now() < next && self.standing() == announced.standing {
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
        }
    }

    /// Records the witnesses that the controllers offer, and the addresses at which they know other members.
    fn record(&self, responses: &[ControllerResponse]) {
        self.pair.inform(&self.place.member, responses);

        let group = self.pair.group();
        let mut offers = Vec::new();
        let mut hints = BTreeSet::new();
        for ControllerResponse { controller, ip, bulletin } in responses {
            if let Some(witness) = bulletin.witness {
                self.pair.record_group(witness.group, controller);
            }
            if let Some(witness) = bulletin.witness.filter(|witness| witness.group == group) {
                let witness = WitnessAt::new(witness.member, controller.clone());
                offers.push(Offer { witness, ip: *ip });
            }
            for other in &bulletin.others {
                if matches!(other.standing, Standing::Member { group: theirs, .. } if theirs == group)
                {
                    hints.insert(other.address.clone());
                }
            }
        }

        *self.pair.offers.lock() = offers;
        *self.hints.lock() = hints;
    }

    async fn execute(&self, request: &OperatorRequest) -> io::Result<()> {
        let member = &self.place.member;
        tracing::info!(wish = ?request, "a controller passes on the request of an operator");
        match request {
            OperatorRequest::HandOver(next) => {
                let _handover_guard = self.place.handing_over.lock().await;
                if let (_, Some(obstacle)) = self.place.fit_followers(|id| id == *next).await {
                    return Err(io::Error::other(obstacle));
                }
                member.hand_over(Some(&[*next])).await.map(drop)
            }
            OperatorRequest::Remove(ids) => {
                let _changing = self.pair.changing.lock().await;
                for id in ids {
                    if !member.silent_members().contains(id) {
                        return Err(io::Error::other(format!("n{id} answers its leader")));
                    }
                    member.remove(*id).await?;
                }
                Ok(())
            }
        }
    }

    /// Introduces this member to all others in each [`PERIOD`], and at once when it has caught up.
    /// The others learn its address in this way, and the leader makes it a voter.
    async fn introduce(&self) -> ! {
        let member = &self.place.member;
        let has_caught_up = || member.doubt() == Doubt::None;
        let mut logged = None;
        loop {
            let next = Instant::now() + PERIOD;
            let had_caught_up = has_caught_up();
            let caller = Caller::Member {
                group: self.pair.group(),
                member: member.storage.member,
                has_caught_up: had_caught_up,
                controllers: self.broker.config().controllers().join(";"),
            };

            let mut others = self.hints.lock().clone();
            others.extend(member.members().into_values());
            others.remove(&self.broker.config().ha_address());
            let client = self.place.keys.client();
            let introductions =
                others.iter().map(|to| introduce(&self.broker, &client, to, caller.clone()));
            let refusal =
                join_all(introductions).await.into_iter().find_map(|response| match response {
                    Err(JoinError::Refused(reason)) => Some(reason),
                    _ => None,
                });

            // A refusal is logged once, not in every round.
            if refusal != logged
                && let Some(reason) = &refusal
            {
                tracing::error!(reason, "another member refuses this broker");
            }
            logged = refusal;

            while Instant::now() < next && has_caught_up() == had_caught_up {
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
        }
    }

    async fn keep_voters(&self) -> ! {
        let member = &self.place.member;
        loop {
            let next = Instant::now() + PERIOD;
            let redundancy = member.redundancy();
            self.place.apply_rules_for_one_copy(&self.broker.live_config);
            if self.place.leadership.borrow().is_mine {
                let _changing = self.pair.changing.lock().await;
                if let Err(error) = member.keep_voters(None, self.place.better_witness()).await {
                    tracing::warn!(%error, "the voters of the group stay as they are");
                }
            }
            // A change is handled at once: a replica that has returned cannot be elected while the witness is local.
            while Instant::now() < next && member.redundancy() == redundancy {
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
        }
    }
}

//! Keeps a running member known to its controllers and to the other members. On the leader, it also
//! replaces a lost witness, and follows the wishes of operators.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::{JoinError, announcement, introduce};
use crate::Broker;
use crate::parts::failover::GroupPlace;
use crate::parts::failover::controllers::{Answer, Controllers};
use crate::parts::failover::pair::{Offer, Pair};
use rmq_consensus::doubt::Doubt;
use rmq_consensus::pair::WitnessAt;
use rmq_protocol::bodies::pair::{Caller, Leading, OperatorRequest, Standing};
use rmq_util::tasks::join_all;

/// Pause between two checks whether there is news for the others.
const CHECK: Duration = Duration::from_millis(50);
/// Pause between two introductions without news, and between two checks of the voters.
const PERIOD: Duration = Duration::from_secs(1);

pub struct Keeper {
    broker: Arc<Broker>,
    place: GroupPlace,
    pair: Arc<Pair>,
    controllers: Controllers,
    /// The addresses at which the controllers know other members.
    hints: Mutex<BTreeSet<String>>,
}

impl Keeper {
    pub async fn run(
        broker: Arc<Broker>,
        place: GroupPlace,
        pair: Arc<Pair>,
        controllers: Controllers,
    ) {
        let keeper = Self { broker, place, pair, controllers, hints: Mutex::default() };
        // A server that hangs delays only its own part.
        tokio::select! {
            never = keeper.announce() => match never {},
            never = keeper.introduce() => match never {},
            never = keeper.keep_voters() => match never {},
        }
    }

    fn standing(&self) -> Standing {
        let member = &self.place.member;
        let leadership = *self.place.leadership.borrow();
        let serves = leadership.is_mine && !self.broker.settings().is_slave();
        let leading = member.redundancy().filter(|_| serves).map(|redundancy| Leading {
            epoch: self.pair.epoch(leadership.term),
            members: member.members(),
            in_sync: [vec![member.storage.member], redundancy.in_sync].concat(),
        });
        Standing::Member { group: self.pair.group(), member: member.storage.member, leading }
    }

    async fn announce(&self) -> Infallible {
        loop {
            let keys = Arc::clone(&self.broker.settings());
            let own = announcement(&self.broker, self.standing());
            let next = Instant::now() + keys.announcement_period();
            let answers = self.controllers.announce(&keys, &own).await;
            self.note(&answers);
            for wish in answers.into_iter().filter_map(|answer| answer.bulletin.wish) {
                if let Err(error) = self.follow(&wish).await {
                    tracing::warn!(%error, ?wish, "the request of an operator has failed");
                }
            }
            while Instant::now() < next && self.standing() == own.standing {
                tokio::time::sleep(CHECK).await;
            }
        }
    }

    fn note(&self, answers: &[Answer]) {
        self.pair.inform(&self.place.member, answers);
        let group = self.pair.group();
        let mut offers = Vec::new();
        let mut hints = BTreeSet::new();
        for Answer { controller, ip, bulletin } in answers {
            if let Some(witness) = bulletin.witness {
                self.pair.note_group(witness.group, controller);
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

    async fn follow(&self, wish: &OperatorRequest) -> io::Result<()> {
        let member = &self.place.member;
        tracing::info!(?wish, "a controller passes on the request of an operator");
        match wish {
            OperatorRequest::HandOver(next) => {
                let _turn = self.place.handing_over.lock().await;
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

    async fn introduce(&self) -> Infallible {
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
                controllers: self.broker.settings().controllers().join(";"),
            };
            let mut others = self.hints.lock().clone();
            others.extend(member.members().into_values());
            others.remove(&self.broker.settings().ha_address());
            let client = self.place.keys.client();
            let asking =
                others.iter().map(|to| introduce(&self.broker, &client, to, caller.clone()));
            let refusal = join_all(asking).await.into_iter().find_map(|answer| match answer {
                Err(JoinError::Refused(reason)) => Some(reason),
                _ => None,
            });
            if let Some(reason) = refusal.as_ref().filter(|_| refusal != logged) {
                tracing::error!(reason, "another member refuses this broker");
            }
            logged = refusal;
            while Instant::now() < next && has_caught_up() == had_caught_up {
                tokio::time::sleep(CHECK).await;
            }
        }
    }

    async fn keep_voters(&self) -> Infallible {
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
            // A copy that has returned cannot be elected while the witness is local.
            while Instant::now() < next && member.redundancy() == redundancy {
                tokio::time::sleep(CHECK).await;
            }
        }
    }
}

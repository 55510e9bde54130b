//! The additional state of a member in controller mode. It is kept in memory.

use std::net::IpAddr;
use std::sync::Arc;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::controllers::ControllerResponse;
use rmq_consensus::member::Member;
use rmq_consensus::pair::WitnessAt;
use rmq_consensus::raft_log::PairIdentity;
use rmq_protocol::bodies::pair::{RECOVERED_GROUP_FIELD, Standing, is_recovery_of};
use rmq_protocol::frame::Frame;

pub struct Pair {
    /// As it is saved in the Raft log.
    pub identity: ArcSwap<PairIdentity>,
    /// The server that has reported that the group was recovered without this member.
    pub left_behind: watch::Sender<Option<String>>,
    /// The witnesses that the controllers have offered in their last responses.
    pub offers: Mutex<Vec<Offer>>,
    /// The `controllerAddr` of another member, if it has no controller in common with this one.
    pub other_controllers: Mutex<Option<String>>,
    /// Held while this member changes the members of the group by itself.
    pub changing: tokio::sync::Mutex<()>,
}

#[derive(Clone)]
pub struct Offer {
    pub witness: WitnessAt,
    pub ip: IpAddr,
}

/// The witness of a group.
pub struct Present {
    pub witness: WitnessAt,
    pub is_reachable: bool,
}

impl Pair {
    pub fn new(identity: PairIdentity) -> Self {
        Self {
            identity: ArcSwap::from_pointee(identity),
            left_behind: watch::Sender::default(),
            offers: Mutex::default(),
            other_controllers: Mutex::default(),
            changing: tokio::sync::Mutex::default(),
        }
    }

    pub fn identity(&self) -> Arc<PairIdentity> {
        self.identity.load_full()
    }

    pub fn group(&self) -> u64 {
        self.identity.load().group
    }

    /// Records that the server at `address` knows a group of this name by the number `group`.
    pub fn record_group(&self, group: u64, address: &str) {
        if is_recovery_of(group, self.group()) {
            self.left_behind.send_replace(Some(address.to_owned()));
        }
    }

    /// Records the number of the group if `response` has one.
    pub fn record_group_in(&self, response: &Frame, address: &str) {
        if let Ok(Some(text)) = response.fields().get(RECOVERED_GROUP_FIELD)
            && let Ok(group) = text.parse()
        {
            self.record_group(group, address);
        }
    }

    /// Passes to `member` the addresses of its witnesses, and the term in which another member
    /// serves.
    pub fn inform(&self, member: &Member, responses: &[ControllerResponse]) {
        let group = self.group();
        for ControllerResponse { controller, bulletin, .. } in responses {
            if let Some(witness) = bulletin.witness.filter(|witness| witness.group == group) {
                member.note_address(witness.member, controller.clone());
            }
            for other in &bulletin.others {
                if let Standing::Member { group: theirs, leading: Some(leading), .. } =
                    &other.standing
                    && *theirs == group
                    && let Ok(term) = u64::try_from(leading.epoch.saturating_sub(self.epoch(0)))
                {
                    member.record_serving_term(term);
                }
            }
        }
    }

    /// The number under which tools know `term`. It continues the epochs of Apache.
    pub fn epoch(&self, term: u64) -> i32 {
        let inherited = self.identity().epochs.last().map_or(0, |last| last.epoch);
        inherited.saturating_add(i32::try_from(term).unwrap_or(i32::MAX))
    }
}

/// The witness that should replace the `present` one; `None` if there is no better one. A witness on the
/// machine of a broker fails together with that broker.
pub fn better_witness(
    present: Option<&Present>,
    offers: &[Offer],
    has_broker: impl Fn(IpAddr) -> bool,
) -> Option<WitnessAt> {
    let is_present = |offer: &&Offer| {
        present.is_some_and(|present| present.witness.member == offer.witness.member)
    };
    let others = offers.iter().filter(|offer| !is_present(offer));
    // The numbers are random, so groups spread over the controllers.
    let best = others.min_by_key(|offer| (has_broker(offer.ip), offer.witness.member))?;
    let is_better = match present {
        None | Some(Present { is_reachable: false, .. }) => true,
        Some(_) => {
            let shares_machine = offers.iter().filter(is_present).any(|offer| has_broker(offer.ip));
            shares_machine && !has_broker(best.ip)
        }
    };
    is_better.then(|| best.witness.clone())
}

#[cfg(test)]
mod tests {
    use super::{IpAddr, Offer, Present, WitnessAt, better_witness};

    #[test]
    fn a_witness_is_replaced_if_it_is_silent_or_shares_a_machine() {
        let witness = |number: u8| WitnessAt::new(number.into(), String::new());
        let ip = |number: u8| IpAddr::from([10, 0, 0, number]);
        let choice = |present: Option<(u8, bool)>, offered: &[u8]| {
            let present =
                present.map(|(id, is_reachable)| Present { witness: witness(id), is_reachable });
            let offers = offered.iter().map(|id| Offer { witness: witness(*id), ip: ip(*id) });
            let has_broker = |machine| machine <= ip(2);
            better_witness(present.as_ref(), &Vec::from_iter(offers), has_broker)
                .map(|better| better.member)
        };
        assert_eq!(choice(None, &[1, 4, 3]), Some(3));
        assert_eq!(choice(Some((4, true)), &[1, 4, 3]), None);
        assert_eq!(choice(Some((1, true)), &[1, 2, 3]), Some(3));
        assert_eq!(choice(Some((2, true)), &[1, 2]), None);
        assert_eq!(choice(Some((3, false)), &[1, 3]), Some(1));
        assert_eq!(choice(Some((3, false)), &[3]), None);
    }
}

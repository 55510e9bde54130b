//! Decides what a broker without a group does next. Performs no I/O.
//!
//! Two brokers of one name must never found two failover groups. So a broker founds a group only if another
//! broker supports it, and a broker that supports another never founds a group. Brokers that do not see each
//! other, because they use different controllers, both wait.

use crate::state::failover::controllers::ControllerResponse;
use rmq_protocol::bodies::pair::{Announcement, Rank, Standing};

/// This broker, while it belongs to no failover group.
pub struct Candidate {
    pub address: String,
    /// `None` if it must not found the group.
    pub rank: Option<Rank>,
    /// The address of the broker that this broker supports as the founder.
    pub supports: Option<String>,
    /// The number of brokers, including this one, whose logs are compared before a group is founded.
    pub awaited: usize,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// Ask these running members for admission.
    Join(Vec<String>),
    /// Support the broker at this address as the founder.
    Support(String),
    Found,
    Wait(Awaited),
}

#[derive(Debug, PartialEq, Eq)]
pub enum Awaited {
    Controller,
    /// This controller remembers a group of the name, whose members are not running.
    Members(String),
    SecondBroker,
}

/// Another broker without a group.
struct OtherBroker<'a> {
    address: &'a str,
    rank: Option<Rank>,
    supports: Option<&'a str>,
}

/// Decides from the `responses` of the controllers. Running members are joined. A group is founded
/// only if no controller remembers one, and then by the broker with the highest rank.
pub fn next_step(local: &Candidate, responses: &[ControllerResponse]) -> Step {
    let mut members: Vec<String> = Vec::new();
    let mut others: Vec<OtherBroker<'_>> = Vec::new();
    for Announcement { address, standing, .. } in responses.iter().flat_map(|r| &r.bulletin.others)
    {
        match standing {
            Standing::Member { .. } if !members.contains(address) => members.push(address.clone()),
            Standing::New { rank, supports } if others.iter().all(|o| o.address != address) => {
                others.push(OtherBroker { address, rank: *rank, supports: supports.as_deref() });
            }
            _ => {}
        }
    }

    if responses.is_empty() {
        return Step::Wait(Awaited::Controller);
    }
    if !members.is_empty() {
        return Step::Join(members);
    }
    if let Some(response) = responses.iter().find(|response| response.bulletin.witness.is_some()) {
        return Step::Wait(Awaited::Members(response.controller.clone()));
    }

    // The supported broker may be founding the group at this moment.
    if let Some(supported) = others.iter().find(|o| Some(o.address) == local.supports.as_deref()) {
        return Step::Support(supported.address.to_owned());
    }
    if others.len() + 1 < local.awaited {
        return Step::Wait(Awaited::SecondBroker);
    }

    // Of equal brokers, the one with the lowest address wins.
    let order = |rank, address| (rank, std::cmp::Reverse(address));
    let best = others.iter().filter(|other| other.rank.is_some());
    let best = best.max_by_key(|other| order(other.rank, other.address));
    let is_supported = others.iter().any(|other| other.supports == Some(&local.address));

    match best {
        Some(best) if order(best.rank, best.address) > order(local.rank, &local.address) => {
            Step::Support(best.address.to_owned())
        }
        _ if local.rank.is_some() && (is_supported || local.awaited == 1) => Step::Found,
        _ => Step::Wait(Awaited::SecondBroker),
    }
}

#[cfg(test)]
mod tests {
    use super::{
        Announcement, Awaited, Candidate, ControllerResponse, Rank, Standing, Step, next_step,
    };
    use rmq_protocol::bodies::pair::{AnnouncementResponse, WitnessOf};

    fn rank(epoch: i32, log_end: i64) -> Option<Rank> {
        Some(Rank { epoch, log_end, ..Rank::default() })
    }

    fn new(address: &str, rank: Option<Rank>, supports: Option<&str>) -> Announcement {
        let standing = Standing::New { rank, supports: supports.map(Into::into) };
        let broker_name = Default::default();
        let client_address = Default::default();
        Announcement { broker_name, address: address.into(), client_address, standing }
    }

    fn response(others: Vec<Announcement>, witness: Option<WitnessOf>) -> [ControllerResponse; 1] {
        let bulletin =
            AnnouncementResponse { others, witness, wish: None, controllers: Vec::new() };
        [ControllerResponse { controller: "c".into(), ip: [127, 0, 0, 1].into(), bulletin }]
    }

    fn local(supports: Option<&str>, awaited: usize) -> Candidate {
        let supports = supports.map(Into::into);
        Candidate { address: "b".into(), rank: rank(2, 50), supports, awaited }
    }

    #[test]
    fn the_broker_with_the_latest_epoch_founds_the_group_once_it_is_supported() {
        let step = |other| next_step(&local(None, 2), &response(vec![other], None));
        assert_eq!(step(new("a", rank(1, 99), None)), Step::Wait(Awaited::SecondBroker));
        assert_eq!(step(new("a", rank(1, 99), Some("b"))), Step::Found);
        assert_eq!(step(new("c", rank(2, 51), None)), Step::Support("c".into()));
        assert_eq!(step(new("a", rank(2, 50), None)), Step::Support("a".into()));
    }

    #[test]
    fn a_supporter_neither_founds_a_group_nor_supports_another_broker() {
        let others = vec![new("a", rank(3, 0), None), new("c", rank(9, 0), Some("b"))];
        let step = next_step(&local(Some("a"), 2), &response(others, None));
        assert_eq!(step, Step::Support("a".into()));
    }

    #[test]
    fn a_single_broker_founds_a_group_only_if_one_broker_is_enough_and_the_name_is_free() {
        let witness = Some(WitnessOf { group: 1, member: 2 });
        let step =
            |awaited, witness| next_step(&local(None, awaited), &response(Vec::new(), witness));
        assert_eq!(step(2, None), Step::Wait(Awaited::SecondBroker));
        assert_eq!(step(1, None), Step::Found);
        assert_eq!(step(1, witness), Step::Wait(Awaited::Members("c".into())));
        assert_eq!(next_step(&local(None, 1), &[]), Step::Wait(Awaited::Controller));
    }
}

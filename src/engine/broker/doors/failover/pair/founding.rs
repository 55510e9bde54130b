//! Decides what a broker without a group does next. Performs no I/O.
//!
//! Two brokers of one name must never found two groups. So a broker founds one only if another broker
//! supports it, and a broker that supports another never founds one. Brokers that do not see each other,
//! because they name different controllers, both wait.

use crate::parts::failover::controllers::Answer;
use rmq_protocol::bodies::pair::{Announcement, Rank, Standing};

pub struct Candidate {
    pub address: String,
    /// `None` if it must not found the group.
    pub rank: Option<Rank>,
    pub supports: Option<String>,
    /// The number of brokers, with this one, whose logs are compared before one founds the group.
    pub awaited: usize,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// Ask these running members to be let in.
    Join(Vec<String>),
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
struct Other<'a> {
    address: &'a str,
    rank: Option<Rank>,
    supports: Option<&'a str>,
}

pub fn next_step(own: &Candidate, answers: &[Answer]) -> Step {
    let mut members: Vec<String> = Vec::new();
    let mut others: Vec<Other<'_>> = Vec::new();
    for Announcement { address, standing, .. } in answers.iter().flat_map(|a| &a.bulletin.others) {
        match standing {
            Standing::Member { .. } if !members.contains(address) => members.push(address.clone()),
            Standing::New { rank, supports } if others.iter().all(|o| o.address != address) => {
                others.push(Other { address, rank: *rank, supports: supports.as_deref() });
            }
            _ => {}
        }
    }
    if answers.is_empty() {
        return Step::Wait(Awaited::Controller);
    }
    if !members.is_empty() {
        return Step::Join(members);
    }
    if let Some(answer) = answers.iter().find(|answer| answer.bulletin.witness.is_some()) {
        return Step::Wait(Awaited::Members(answer.controller.clone()));
    }
    // The supported broker may be founding the group at this moment.
    if let Some(supported) = others.iter().find(|o| Some(o.address) == own.supports.as_deref()) {
        return Step::Support(supported.address.to_owned());
    }
    if others.len() + 1 < own.awaited {
        return Step::Wait(Awaited::SecondBroker);
    }
    // Of equal brokers, the one with the lowest address wins.
    let place = |rank, address| (rank, std::cmp::Reverse(address));
    let best = others.iter().filter(|other| other.rank.is_some());
    let best = best.max_by_key(|other| place(other.rank, other.address));
    let is_supported = others.iter().any(|other| other.supports == Some(&own.address));
    match best {
        Some(best) if place(best.rank, best.address) > place(own.rank, &own.address) => {
            Step::Support(best.address.to_owned())
        }
        _ if own.rank.is_some() && (is_supported || own.awaited == 1) => Step::Found,
        _ => Step::Wait(Awaited::SecondBroker),
    }
}

#[cfg(test)]
mod tests {
    use super::{Announcement, Answer, Awaited, Candidate, Rank, Standing, Step, next_step};
    use rmq_protocol::bodies::pair::{AnnouncementReply, WitnessOf};

    fn rank(epoch: i32, log_end: i64) -> Option<Rank> {
        Some(Rank { epoch, log_end, ..Rank::default() })
    }

    fn new(address: &str, rank: Option<Rank>, supports: Option<&str>) -> Announcement {
        let standing = Standing::New { rank, supports: supports.map(Into::into) };
        let (broker_name, client_address) = Default::default();
        Announcement { broker_name, address: address.into(), client_address, standing }
    }

    fn answer(others: Vec<Announcement>, witness: Option<WitnessOf>) -> [Answer; 1] {
        let bulletin = AnnouncementReply { others, witness, wish: None, controllers: Vec::new() };
        [Answer { controller: "c".into(), ip: [127, 0, 0, 1].into(), bulletin }]
    }

    fn own(supports: Option<&str>, awaited: usize) -> Candidate {
        let supports = supports.map(Into::into);
        Candidate { address: "b".into(), rank: rank(2, 50), supports, awaited }
    }

    #[test]
    fn the_latest_epoch_founds_the_group_once_the_other_broker_agrees() {
        let step = |other| next_step(&own(None, 2), &answer(vec![other], None));
        assert_eq!(step(new("a", rank(1, 99), None)), Step::Wait(Awaited::SecondBroker));
        assert_eq!(step(new("a", rank(1, 99), Some("b"))), Step::Found);
        assert_eq!(step(new("c", rank(2, 51), None)), Step::Support("c".into()));
        assert_eq!(step(new("a", rank(2, 50), None)), Step::Support("a".into()));
    }

    #[test]
    fn a_supporter_neither_founds_nor_changes_its_mind() {
        let others = vec![new("a", rank(3, 0), None), new("c", rank(9, 0), Some("b"))];
        let step = next_step(&own(Some("a"), 2), &answer(others, None));
        assert_eq!(step, Step::Support("a".into()));
    }

    #[test]
    fn a_lone_broker_founds_only_if_it_awaits_nobody_and_the_name_is_free() {
        let witness = Some(WitnessOf { group: 1, member: 2 });
        let step = |awaited, witness| next_step(&own(None, awaited), &answer(Vec::new(), witness));
        assert_eq!(step(2, None), Step::Wait(Awaited::SecondBroker));
        assert_eq!(step(1, None), Step::Found);
        assert_eq!(step(1, witness), Step::Wait(Awaited::Members("c".into())));
        assert_eq!(next_step(&own(None, 1), &[]), Step::Wait(Awaited::Controller));
    }
}

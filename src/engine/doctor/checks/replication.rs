//! Checks whether slaves have the same messages as their masters.

use std::collections::{BTreeMap, BTreeSet};

use super::bytes;
use crate::facts::{Broker, BrokerReport, ClusterFacts};
use crate::rule::{Hit, Severity};
use rmq_admin::cluster::{group_place, load, log_end};
use rmq_admin::servers::retention::Retention;
use rmq_admin::servers::setting_scope::has_failover;
use rmq_admin::view::GroupPlace;
use rmq_protocol::bodies::health::{Alone, CONTRADICTION, HealthReport, PairHealth};
use rmq_protocol::bodies::pair::WaitingBroker;
use rmq_protocol::names::BrokerName;

/// A slave that is this many bytes behind does not count for a `SYNC_MASTER`
/// (`haSlaveFallbehindMax`).
const TOO_FAR_BEHIND: i64 = 256 << 20;

const SEE_STOPPED: &str = "The slave cannot catch up: follow `rmq explain slave-stopped`";
const CHECK_LINKS: &str = "Wait 5 s for the election. If the finding stays, check that the members reach each other at their ports in dLegerPeers, or at haListenPort in a pair, and start the missing members";
const COMPLETE_CHANGE: &str = "Start the missing members. The next leader completes the change";
const RECOVER_DIVERGED: &str = "Run `rmq cluster recover <BROKER>`. The group then lacks the acknowledged messages that only the store of the diverged member has";

/// Finds the slaves whose commit log begins after that of their master, as long as the older messages have
/// not expired.
pub(crate) fn began_later(facts: &ClusterFacts) -> Vec<Hit> {
    let start_of = |report: &BrokerReport| report.figures.number("commitLogMinOffset");
    let mut hits = Vec::new();
    for (master, of_master) in facts.masters().filter(|(_, report)| !has_failover(&report.config)) {
        let retention = Retention::of(&of_master.config).hours as f64;
        let age = load(&of_master.figures.0).retention_hours;
        let Some(start) = start_of(of_master) else { continue };
        if age.is_none_or(|hours| hours >= retention) {
            continue;
        }
        for (slave, report) in facts.reports().filter(|(node, _)| node.at.name == master.at.name) {
            if let Some(later) = start_of(report).filter(|later| *later > start) {
                let lacking = bytes(later - start);
                let found =
                    format!("it lacks the oldest {lacking} of the commit log of its master");
                hits.push(Hit::new(Severity::Warning, slave.label(), found));
            }
        }
    }
    hits
}

/// Finds the slaves whose commit log ends before that of their master.
pub(crate) fn behind(facts: &ClusterFacts) -> Vec<Hit> {
    let mut hits = Vec::new();
    for (broker, report) in facts.reports() {
        let Some(replica) = report.replica.filter(|ends| ends.slave < ends.master) else {
            continue;
        };
        // `members_diverged` reports this failover group.
        if !diverged_members(facts, &broker.at.name).is_empty() {
            continue;
        }
        let behind = replica.master.saturating_sub(replica.slave);
        // Apache 5 has renamed the key.
        let limit = report.setting("haMaxGapNotInSync", TOO_FAR_BEHIND);
        let limit = report.setting("haSlaveFallbehindMax", limit);
        let severity = if behind >= limit { Severity::Error } else { Severity::Warning };

        let found = format!(
            "{} behind: its commit log ends at {}, the one of its master at {}",
            bytes(behind),
            replica.slave,
            replica.master
        );
        if why_stopped(facts, broker, report).is_some() {
            hits.push(Hit::new(Severity::Error, broker.label(), found).with_fix(SEE_STOPPED));
        } else {
            hits.push(Hit::new(severity, broker.label(), found));
        }
    }
    hits
}

pub(crate) fn stopped(facts: &ClusterFacts) -> Vec<Hit> {
    let mut hits = Vec::new();
    for (broker, report) in facts.reports() {
        if let Some(found) = why_stopped(facts, broker, report) {
            hits.push(Hit::new(Severity::Error, broker.label(), found));
        }
    }
    hits
}

/// Returns why a slave can never catch up. This does not apply to a member of a failover group,
/// which continues where its leader's log begins.
fn why_stopped(facts: &ClusterFacts, slave: &Broker, report: &BrokerReport) -> Option<String> {
    if slave.is_master() || group_place(&report.figures.0).is_some() {
        return None;
    }

    // This also holds for a slave that does not report its state, such as Apache's. An empty slave
    // begins where its master sends from.
    let master = facts.masters().find(|(master, _)| master.at.name == slave.at.name);
    if let Some(start) = master.and_then(|(_, report)| report.figures.number("commitLogMinOffset"))
        && let Some(end) = log_end(&report.figures.0)
        && report.replica.is_some()
        && (1..start).contains(&end)
    {
        return Some(format!(
            "its commit log ends at {end}, and its master has deleted everything before {start}"
        ));
    }

    let health = HealthReport::from_runtime_info(&report.figures.0).ok()?;
    let found = "it has stopped replicating, because its commit log does not match the master's";
    if health.has_stopped_replicating { Some(found.to_owned()) } else { None }
}

pub(crate) fn ahead(facts: &ClusterFacts) -> Vec<Hit> {
    let mut hits = Vec::new();
    for (broker, report) in facts.reports() {
        let Some(replica) = report.replica.filter(|ends| ends.slave > ends.master) else {
            continue;
        };
        // In a failover group, the leader removes such messages, or the member reports that it has diverged.
        if group_place(&report.figures.0).is_some() {
            continue;
        }
        let found = format!(
            "its commit log ends at {}, the one of its master at {}",
            replica.slave, replica.master
        );
        hits.push(Hit::new(Severity::Error, broker.label(), found));
    }
    hits
}

pub(crate) fn missing(facts: &ClusterFacts) -> Vec<Hit> {
    let mut hits = Vec::new();
    let waits = |report: &BrokerReport| {
        report.is_set("brokerRole", "SYNC_MASTER") && group_place(&report.figures.0).is_none()
    };
    for (master, _) in facts.masters().filter(|(_, report)| waits(report)) {
        let name = &master.at.name;
        let mut slaves = facts.brokers.iter().filter(|b| !b.is_master() && b.at.name == *name);
        if !slaves.any(|slave| slave.told.is_ok()) {
            let found = "brokerRole is SYNC_MASTER, but no slave answers";
            hits.push(Hit::new(Severity::Error, name, found).with("BROKER", name));
        }
    }
    hits
}

pub(crate) fn members_silent(facts: &ClusterFacts) -> Vec<Hit> {
    let mut hits = Vec::new();
    for (leader, report) in facts.masters() {
        let Some(group) = group_place(&report.figures.0) else { continue };
        if group.silent.is_empty() {
            continue;
        }
        let all = group.members.len();
        let remaining = all.saturating_sub(group.silent.len());

        let found = format!(
            "no answer from {} to the leader {}; {} of {all} members are left (term {})",
            group.silent.join(", "),
            group.member,
            remaining,
            group.term
        );
        // Whether one more failure would leave no majority.
        let is_last = remaining.saturating_sub(1) <= all / 2;
        let severity = if is_last { Severity::Error } else { Severity::Warning };
        let hit = Hit::new(severity, &leader.at.name, found).with("BROKER", &leader.at.name);
        hits.push(hit.with("MEMBER", &group.silent[0]));
    }
    hits
}

pub(crate) fn members_abstain(facts: &ClusterFacts) -> Vec<Hit> {
    let abstaining = facts.health().filter_map(|(broker, health)| {
        let member = broker.told.as_ref().ok()?.figures.0.get("groupMember")?;
        let reason = health.abstention.filter(|reason| !reason.starts_with(CONTRADICTION))?;
        let found = format!("{member}: {reason}");
        Some(Hit::new(Severity::Warning, &broker.at.name, found))
    });
    abstaining.collect()
}

pub(crate) fn slow_links(facts: &ClusterFacts) -> Vec<Hit> {
    // The slowest link of each failover group, which both of its ends report.
    let mut slowest: BTreeMap<&BrokerName, (u64, String, String)> = BTreeMap::new();
    for (broker, report) in facts.reports() {
        let Some(place) = group_place(&report.figures.0) else { continue };
        let Ok(health) = HealthReport::from_runtime_info(&report.figures.0) else { continue };
        for (other, ms) in health.slow_links {
            let link = slowest.entry(&broker.at.name).or_default();
            if ms > link.0 {
                *link = (ms, place.member.clone(), other);
            }
        }
    }

    let mut hits = Vec::new();
    for (name, (ms, member, other)) in slowest {
        let has_leader = facts.masters().any(|(master, _)| master.at.name == *name);
        let severity = if has_leader { Severity::Warning } else { Severity::Error };
        let found = format!("a round trip from {member} to {other} takes {ms} ms");
        hits.push(Hit::new(severity, name, found).with("BROKER", name).with("MILLIS", ms));
    }
    hits
}

pub(crate) fn members_diverged(facts: &ClusterFacts) -> Vec<Hit> {
    let mut names = Vec::from_iter(facts.reports().map(|(broker, _)| &broker.at.name));
    names.dedup();
    let mut hits = Vec::new();
    for name in names {
        for member in diverged_members(facts, name) {
            let found = format!("the log of {member} has diverged from the log of its group");
            hits.push(Hit::new(Severity::Error, name, found).with("MEMBER", member));
        }
    }
    hits
}

/// Returns the running members of the group `name` that refuse their leader's log. If there are none,
/// returns the members that others report as diverged.
fn diverged_members(facts: &ClusterFacts, name: &BrokerName) -> BTreeSet<String> {
    let has_leader = facts.masters().any(|(master, _)| master.at.name == *name);
    let mut refusing = BTreeSet::new();
    let mut reported = BTreeSet::new();
    for (_, report) in facts.reports().filter(|(broker, _)| broker.at.name == *name) {
        let Some(place) = group_place(&report.figures.0) else { continue };
        let Ok(health) = HealthReport::from_runtime_info(&report.figures.0) else { continue };
        let refuses = health.abstention.is_some_and(|reason| reason.starts_with(CONTRADICTION));
        if refuses && has_leader {
            refusing.insert(place.member);
        }
        reported.extend(health.diverged_members);
    }
    // While both members run, each reports the other as diverged.
    if refusing.is_empty() { reported } else { refusing }
}

/// Calls `check` for each member in controller mode.
fn of_pairs(
    facts: &ClusterFacts,
    check: impl Fn(PairHealth, &GroupPlace) -> Option<(Severity, String)>,
) -> Vec<Hit> {
    let hits = facts.health().filter_map(|(broker, health)| {
        let place = group_place(&broker.told.as_ref().ok()?.figures.0)?;
        let (severity, found) = check(health.pair?, &place)?;
        Some(Hit::new(severity, &broker.at.name, found).with("BROKER", &broker.at.name))
    });
    hits.collect()
}

pub(crate) fn alone(facts: &ClusterFacts) -> Vec<Hit> {
    of_pairs(facts, |pair, place| {
        let leader = &place.member;
        let found = match (pair.alone?, pair.witness) {
            (Alone::RefusesSends, _) => {
                "the master refuses sends until the other copy has caught up".to_owned()
            }
            (Alone::Serves, None) => format!(
                "the master acknowledges messages that no other broker has; the pair stops if {leader} fails"
            ),
            (Alone::Serves, Some(witness)) => format!(
                "the master acknowledges messages that no other broker has; the pair stops if {leader} or the controller at {witness} fails"
            ),
        };
        Some((Severity::Error, found))
    })
}

pub(crate) fn no_witness(facts: &ClusterFacts) -> Vec<Hit> {
    of_pairs(facts, |pair, place| {
        if !pair.lacks_witness {
            return None;
        }
        let members = place.members.join(", ");
        let found = match &pair.witness {
            Some(witness) => format!(
                "the witness at {witness} does not answer the master; the pair stops if one of {members} fails"
            ),
            None => format!(
                "no controller has become the witness; the pair stops if one of {members} fails"
            ),
        };
        Some((Severity::Warning, found))
    })
}

pub(crate) fn shared_machine(facts: &ClusterFacts) -> Vec<Hit> {
    of_pairs(facts, |pair, _| {
        let found = format!("the pair stops if the machine {} fails", pair.shared_machine?);
        Some((Severity::Warning, found))
    })
}

pub(crate) fn other_controllers(facts: &ClusterFacts) -> Vec<Hit> {
    of_pairs(facts, |pair, _| {
        let found = format!("another member has controllerAddr={}", pair.other_controllers?);
        Some((Severity::Warning, found))
    })
}

pub(crate) fn waiting(facts: &ClusterFacts) -> Vec<Hit> {
    let mut hits = Vec::new();
    for WaitingBroker { name, address, reason } in facts.waiting.values() {
        // The last report of a broker is still valid for a moment after the broker has registered.
        if facts.brokers.iter().any(|broker| broker.at.address == *address) {
            continue;
        }
        let found = format!("the broker at {address} waits: {reason}");
        hits.push(Hit::new(Severity::Error, name, found).with("BROKER", name));
    }
    hits
}

pub(crate) fn no_leader(facts: &ClusterFacts) -> Vec<Hit> {
    leaderless(facts, true)
}

pub(crate) fn no_majority(facts: &ClusterFacts) -> Vec<Hit> {
    leaderless(facts, false)
}

/// The members of a failover group that have responded, and the size of the group.
#[derive(Default)]
struct Responders {
    members: BTreeSet<String>,
    group_size: usize,
    /// The responding members that take part in an election.
    voting: BTreeSet<String>,
    /// The voters before a change of the members that is open.
    former_voters: Vec<String>,
}

/// Finds the failover groups without a responding leader. `has_majority` selects the groups in which a
/// majority responds, or the others.
fn leaderless(facts: &ClusterFacts, has_majority: bool) -> Vec<Hit> {
    let mut groups: BTreeMap<&BrokerName, Responders> = BTreeMap::new();
    for (broker, report) in facts.reports() {
        if let Some(place) = group_place(&report.figures.0) {
            let responders = groups.entry(&broker.at.name).or_default();
            responders.members.insert(place.member.clone());
            responders.group_size = responders.group_size.max(place.members.len());
            if let Ok(health) = HealthReport::from_runtime_info(&report.figures.0) {
                if health.abstention.is_none() {
                    responders.voting.insert(place.member);
                }
                if !health.former_voters.is_empty() {
                    responders.former_voters = health.former_voters;
                }
            }
        }
    }
    for (leader, _) in facts.masters() {
        groups.remove(&leader.at.name);
    }

    let pairs = facts.health().filter(|(_, health)| health.pair.is_some());
    let pairs = Vec::from_iter(pairs.map(|(broker, _)| &broker.at.name));

    let mut hits = Vec::new();
    for (name, Responders { members, group_size, voting, former_voters }) in groups {
        // In controller mode, one member is enough for a recovery.
        let has_enough = pairs.contains(&name) || members.len() > group_size / 2;
        if has_enough != has_majority {
            continue;
        }

        let mut found =
            format!("{} of {group_size} members answer, and none of them leads", members.len());
        let former_alive = former_voters.iter().filter(|voter| members.contains(*voter)).count();
        let lacks_former_majority = !pairs.contains(&name)
            && !former_voters.is_empty()
            && former_alive <= former_voters.len() / 2;
        if lacks_former_majority {
            let former = former_voters.join(", ");
            found =
                format!("a change of the members is open, and needs a majority of {former} too");
        }

        // The usual fix ends with a recovery, which can lose messages.
        let other_fix = if !has_majority {
            None
        } else if !diverged_members(facts, name).is_empty() {
            Some(RECOVER_DIVERGED)
        } else if lacks_former_majority {
            Some(COMPLETE_CHANGE)
        } else {
            (voting.len() > group_size / 2).then_some(CHECK_LINKS)
        };
        let mut hit = Hit::new(Severity::Error, name, found).with("BROKER", name);
        if let Some(fix) = other_fix {
            hit = hit.with_fix(fix);
        }
        hits.push(hit);
    }
    hits
}

//! The frozen public types of the doctor. The product uses `ClusterFacts` and `ClusterRule`.

use super::facts::{Broker, ClusterFacts, Group, Known, NameServer, Told};
use super::finding::Finding;
use super::rule::{ClusterRule, Hit};
use super::{Examination, Examiner, catalog, check_up};
use crate::engine::admin::Admin;
use crate::engine::client::error::Result;
use crate::engine::util::released::is_same_name;

/// State of a cluster.
#[derive(Debug, Default)]
pub struct Facts {
    /// The name servers, in the order given.
    pub name_servers: Vec<NameServer>,
    /// All brokers that any name server knows, sorted by cluster, name and id.
    pub brokers: Vec<Broker>,
    /// All consumer groups of users.
    pub groups: Vec<Group>,
}

impl Facts {
    /// The brokers that answered, with what they returned.
    pub fn told(&self) -> impl Iterator<Item = (&Broker, &Told)> {
        self.brokers.iter().filter_map(|broker| Some((broker, broker.told.as_ref().ok()?)))
    }

    /// The masters that answered, with what they returned.
    pub fn masters(&self) -> impl Iterator<Item = (&Broker, &Told)> {
        self.told().filter(|(broker, _)| broker.is_master())
    }

    /// The name servers that answered.
    pub fn known(&self) -> impl Iterator<Item = (&str, &Known)> {
        let servers = self.name_servers.iter();
        servers.filter_map(|server| Some((server.address.as_str(), server.known.as_ref().ok()?)))
    }

    fn hits(&self, code: &str) -> Vec<Hit> {
        let facts = ClusterFacts {
            name_servers: self.name_servers.clone(),
            brokers: self.brokers.clone(),
            groups: self.groups.clone(),
            ..ClusterFacts::default()
        };
        (in_catalog(code).check)(&facts)
    }
}

/// A rule finds one kind of problem.
pub struct Rule {
    /// Name of the rule for users and scripts.
    pub code: &'static str,
    /// Short description of the problem.
    pub title: &'static str,
    /// The most frequent cause.
    pub cause: &'static str,
    /// Commands or actions that solve the problem.
    pub fix: &'static str,
    /// Finds the places that have the problem.
    pub check: fn(&Facts) -> Vec<Hit>,
}

const fn in_catalog(code: &str) -> &'static ClusterRule {
    let mut index = 0;
    while !is_same_name(catalog::RULES[index].code, code) {
        index += 1;
    }
    &catalog::RULES[index]
}

const fn view(rule: &ClusterRule, check: fn(&Facts) -> Vec<Hit>) -> Rule {
    Rule { code: rule.code, title: rule.title, cause: rule.cause, fix: rule.fix, check }
}

impl Finding {
    /// Creates the finding for `hit` and fills the names into the fix of `rule`.
    pub fn new(rule: &Rule, hit: Hit) -> Self {
        let Rule { code, title, cause, fix, .. } = *rule;
        Self::of(&ClusterRule { code, title, cause, fix, check: |_| Vec::new() }, hit)
    }
}

/// Examines the cluster behind `admin` with the rules that `wanted` selects.
///
/// # Errors
/// No name server answers.
pub async fn examine(admin: &Admin, wanted: impl Fn(&Rule) -> bool) -> Result<Examination> {
    let is_wanted = move |rule: &ClusterRule| match rules::named(rule.code) {
        Some(listed) => wanted(listed),
        None => wanted(&view(rule, |_| Vec::new())),
    };
    let config = admin.session().config.clone();
    Ok(check_up(config, is_wanted, Ok(Vec::new()), Examiner::Command).await?.examination)
}

/// The table of rules.
pub mod rules {
    use super::{Rule, in_catalog, view};

    /// Returns the rule with this code. Ignores upper and lower case.
    pub fn named(code: &str) -> Option<&'static Rule> {
        RULES.iter().find(|rule| rule.code.eq_ignore_ascii_case(code))
    }

    /// A function pointer captures nothing, so each rule needs a closure of its own.
    macro_rules! views {
        ($($code:literal)*) => {
            &[$( view(in_catalog($code), |facts| facts.hits($code)), )*]
        };
    }

    /// First the rules for servers, then for topics and messages, then for consumer groups.
    pub static RULES: &[Rule] = views! {
        "namesrv-silent" "namesrv-unreached" "namesrv-brokers-differ" "namesrv-topics-differ"
        "no-broker" "broker-vanished" "broker-stopped" "change-missed" "masters-differ"
        "broker-name-shared" "broker-silent" "broker-refuses" "not-checked" "broker-address"
        "broker-no-master" "broker-not-writable" "clock-skew" "certificate-expires" "disk"
        "damage-waits" "messages-lost" "damage-repaired" "lists-open" "tables-damaged"
        "dispatch-behind" "slave-behind" "slave-ahead" "slave-missing" "member-gone"
        "member-abstains" "pair-alone" "pair-no-witness" "pair-shares-machine"
        "pair-controllers-differ" "pair-incomplete" "group-no-leader"
        "group-no-majority" "topic-unrouted" "topic-one-broker" "topic-queues-differ" "dead-letters"
        "transaction-stuck" "transaction-undecided" "transaction-given-up" "delay-stuck"
        "group-lost" "group-filtered" "queue-stranded" "group-expiring" "group-holds-disk"
        "mark-covers-nothing" "limit-reached" "policy-without-effect" "group-missing"
        "group-offline" "group-falling-behind" "group-client-id-shared" "group-subscriptions-differ"
        "group-models-differ" "group-kinds-differ" "queue-unowned" "queue-blocked" "queue-limited"
        "queue-locked" "queue-unpolled" "queue-stalled" "member-full" "member-silent"
        "member-not-asked" "group-clients-differ"
    };
}

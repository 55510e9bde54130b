//! Tests the fixes of all findings together: they warn before they destroy messages, and do not contradict
//! each other.

use super::*;
use rmq_protocol::bodies::health::CONTRADICTION;
use rmq_protocol::bodies::snapshots::SharedName;

fn codes(facts: &ClusterFacts) -> Vec<&'static str> {
    found(facts).into_iter().map(|(code, ..)| code).collect()
}

fn fix_of(facts: &ClusterFacts, code: &str) -> String {
    let all = findings(facts, |_| true);
    all.into_iter().find(|finding| finding.code == code).unwrap().fix
}

/// The brokers of `a` are the members `n0` and `n1` of a pair.
fn pair() -> ClusterFacts {
    let mut facts = healthy();
    for (at, member) in ["n0", "n1"].into_iter().enumerate() {
        set_statistic(&mut facts, at, "groupMember", member);
        set_statistic(&mut facts, at, "groupTerm", "1");
        set_statistic(&mut facts, at, "groupMembers", "n0,n1");
        set_statistic(&mut facts, at, "pairWitness", "");
    }
    facts
}

#[test]
fn a_fix_that_loses_messages_has_a_warning() {
    let drastic =
        ["storePathRootDir", "empty store", "cluster recover", "single master", "expired-log"];
    let warnings = ["only copy", "gives up", "are then lost", "even if they are unread"];
    for rule in RULES.iter().filter(|rule| drastic.iter().any(|step| rule.fix.contains(step))) {
        assert!(warnings.iter().any(|warning| rule.fix.contains(warning)), "{}", rule.code);
    }
}

#[test]
fn a_slave_that_can_never_catch_up_is_an_error() {
    let behind = || {
        let mut facts = healthy();
        report_of(&mut facts, 1).replica = Some(Replica { master: 5000, slave: 900 });
        set_statistic(&mut facts, 1, "commitLogMaxOffset", "900");
        facts
    };
    for (at, key, value) in [(0, "commitLogMinOffset", "1000"), (1, "replicationStopped", "true")] {
        let mut facts = behind();
        set_statistic(&mut facts, at, key, value);
        assert_eq!(found(&facts), [("slave-stopped", Error, "a:1".to_owned())]);
        let [only] = &findings(&facts, |rule| rule.code == "slave-behind")[..] else { panic!() };
        assert_eq!(only.severity, Error);
    }

    let mut facts = behind();
    set_statistic(&mut facts, 0, "commitLogMinOffset", "800");
    assert_eq!(found(&facts), [("slave-behind", Warning, "a:1".to_owned())]);
}

#[test]
fn a_stopped_slave_has_one_finding_whatever_the_length_of_its_log() {
    let mut facts = healthy();
    set_statistic(&mut facts, 1, "replicationStopped", "true");
    assert_eq!(codes(&facts), ["slave-stopped"]);
    report_of(&mut facts, 1).replica = Some(Replica { master: 900, slave: 1000 });
    assert_eq!(codes(&facts), ["slave-ahead"]);
}

#[test]
fn a_member_that_refuses_its_leader_has_one_finding_which_keeps_its_store() {
    for slave in [900, 1100] {
        let mut facts = pair();
        set_statistic(&mut facts, 0, "pairAlone", "serves");
        set_statistic(&mut facts, 0, "groupMembersSilent", "n1");
        set_statistic(&mut facts, 1, "groupAbstains", CONTRADICTION);
        report_of(&mut facts, 1).replica = Some(Replica { master: 1000, slave });
        assert_eq!(codes(&facts), ["member-diverged"]);
        assert!(fix_of(&facts, "member-diverged").starts_with("Do not delete the store of n1"));
    }
}

#[test]
fn no_fix_starts_a_diverged_member() {
    let mut facts = pair();
    facts.brokers.remove(0);
    assert!(fix_of(&facts, "group-no-leader").starts_with("Start the missing members"));
    assert!(!codes(&facts).contains(&"broker-no-master"));

    set_statistic(&mut facts, 0, "groupMembersDiverged", "n0");
    assert!(fix_of(&facts, "member-diverged").starts_with("Do not delete the store of n0"));
    assert!(fix_of(&facts, "group-no-leader").starts_with("Run `rmq cluster recover a`"));
}

#[test]
fn a_full_disk_is_not_cleaned_of_messages_that_another_finding_wants_to_keep() {
    let mut facts = healthy();
    set_statistic(&mut facts, 0, "commitLogDiskRatio", "0.82");
    assert!(fix_of(&facts, "disk").contains("a shorter fileReservedTime"));

    facts.group_states = with_group_state(r#","behindMs":3600000"#, &[]).group_states;
    assert!(fix_of(&facts, "group-expiring").contains("fileReservedTime=144"));
    assert!(fix_of(&facts, "disk").starts_with("Enlarge the disk"));
}

#[test]
fn two_leaders_of_a_pair_are_neither_renamed_nor_removed() {
    let mut facts = pair();
    set_statistic(&mut facts, 0, "pairAlone", "serves");
    set_statistic(&mut facts, 0, "groupMembersSilent", "n1");
    let addresses = vec!["10.0.0.1:10911".to_owned(), "10.0.0.2:10911".to_owned()];
    facts.shared_names.push(SharedName { name: "a".into(), id: 0, addresses });
    assert_eq!(codes(&facts), ["broker-name-shared"]);
    assert!(fix_of(&facts, "broker-name-shared").contains("Delete no store"));
}

#[test]
fn a_slow_link_is_named_with_the_heartbeat_that_suits_it() {
    let mut facts = pair();
    set_statistic(&mut facts, 0, "groupSlowLinks", "n1:800");
    set_statistic(&mut facts, 1, "groupSlowLinks", "n0:900,the witness:400");
    assert_eq!(found(&facts), [("member-slow-link", Warning, "a".to_owned())]);
    assert!(
        fix_of(&facts, "member-slow-link").contains("groupHeartbeatMillis=900 on all members of a")
    );
}

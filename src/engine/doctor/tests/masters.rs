//! Tests of the rules about masters that do not fit together.

use super::{details, healthy, surveyed};
use crate::engine::doctor::facts::AddedFacts;
use crate::engine::protocol::bodies::survey::SharedName;

#[test]
fn a_shared_name_is_reported_once_with_both_addresses() {
    let shared =
        SharedName { name: "a".into(), id: 0, addresses: vec!["h:1".into(), "h:2".into()] };
    let added = AddedFacts { shared_names: vec![shared.clone(), shared], ..AddedFacts::default() };
    assert_eq!(
        details(&healthy(), &added, "broker-name-shared"),
        ["error a: these addresses have broker id 0: h:1, h:2"]
    );
}

#[test]
fn a_master_with_the_topic_of_a_group_needs_the_group() {
    let facts = healthy();
    let masters: Vec<_> = facts.masters().map(|(broker, _)| broker.at.clone()).collect();
    let missing = |closed: &[(usize, &str)]| {
        let closed =
            closed.iter().map(|(at, group)| (masters[*at].clone(), [(*group).into()].into()));
        let added = AddedFacts { closed_masters: closed.collect(), ..surveyed("", &[]) };
        details(&facts, &added, "group-missing")
    };
    assert_eq!(missing(&[(0, "g"), (1, "other")]), ["error g: b lacks the group, but has T"]);
    assert!(missing(&[(0, "g"), (1, "g")]).is_empty());
    assert!(missing(&[(0, "g")]).is_empty(), "the second master creates the group itself");
    assert!(missing(&[(0, "other"), (1, "other")]).is_empty(), "the group is deleted");
}

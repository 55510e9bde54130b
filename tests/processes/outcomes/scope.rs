//! Compares dumps of both clusters before and after each command. They differ in all that the
//! command names, and in nothing else.

use crate::outcomes::case::{Case, batches, names_its_place};
use crate::outcomes::cluster::RelayedCluster;

use crate::outcomes::findings::{Findings, THREADS, Verdict, in_parallel};

use crate::outcomes::table;

const SAMPLE: &[&str] = &["dlq list", "group delete", "offset skip", "topic create"];

#[test]
fn every_command_changes_only_what_it_names() {
    let cases = table::sample(SAMPLE);
    let findings = Findings::default();
    let check_each =
        |cases: &[Case], condition: &str, check: fn(&mut RelayedCluster, &Case) -> Verdict| {
            in_parallel(THREADS, &batches(cases), |batch| {
                let mut cluster = RelayedCluster::start(&batch[0].setup);
                for case in batch {
                    findings.check(case, condition, || check(&mut cluster, case));
                }
            });
        };
    let native_changes = cases.iter().filter(|case| case.is_change() && !case.is_mqadmin());
    check_each(&cases, "undisturbed", undisturbed);
    check_each(&Vec::from_iter(native_changes.clone().cloned()), "--dry-run", dry_run);
    check_each(
        &Vec::from_iter(native_changes.filter_map(only_in_test)),
        "only in Test",
        undisturbed,
    );
    check_each(
        &Vec::from_iter(cases.iter().filter_map(in_both_clusters)),
        "in both clusters",
        asks_first,
    );
    findings.assert_none();
}

/// Checks that the command succeeds, with exactly its effects.
pub fn undisturbed(cluster: &mut RelayedCluster, case: &Case) -> Verdict {
    cluster.reset();
    let ending = cluster.run(&case.line);
    if !ending.is_success() {
        return Err(format!("needless failure: {ending}"));
    }
    cluster.check_done(case, &ending.stdout)
}

/// A command without this option rejects it, which changes nothing either.
fn dry_run(cluster: &mut RelayedCluster, case: &Case) -> Verdict {
    cluster.reset();
    cluster.run(&format!("{} --dry-run", case.line));
    cluster.check_scope(&[])
}

/// The change without the name of its cluster, while both clusters have its objects.
fn in_both_clusters(named: &Case) -> Option<Case> {
    let mut case = Case { line: named.line.replace(" -c Test", ""), ..named.clone() };
    if !case.is_change() || case.is_client || names_its_place(&case.line) {
        return None;
    }
    case.setup.has_namesakes = true;
    Some(case)
}

/// The change without the name of its cluster, while only `Test` has its topic or group.
fn only_in_test(named: &Case) -> Option<Case> {
    let mut case = in_both_clusters(named)?;
    let names_an_object = case.line.split(' ').any(|word| ["Orders", "billing"].contains(&word));
    // A creation could be meant for either cluster, and so could a fault, which needs no existing topic.
    let is_for_either = case.line.contains(" create ") || case.begins_with("fault add");
    if is_for_either || !names_an_object || case.line == named.line {
        return None;
    }
    case.setup.has_namesakes = false;
    Some(case)
}

/// Checks that a change reaches both clusters only after a question that names them.
fn asks_first(cluster: &mut RelayedCluster, case: &Case) -> Verdict {
    cluster.reset();
    let question = cluster.run_as_typed(&case.line, None);
    let names_both = question.mentions("Test") && question.mentions("Prod");
    // Scripts for Apache's tool cannot confirm, and a scrub changes no setting. Both get a warning.
    if names_both && (case.is_mqadmin() || case.begins_with("broker scrub")) {
        return Ok(());
    }
    if both_differ(cluster) {
        return Err(format!("both clusters changed without a question: {question}"));
    }
    if question.is_success() || names_both {
        return Ok(());
    }
    cluster.run(&case.line);
    if both_differ(cluster) {
        return Err(format!("both clusters changed, but the question names none: {question}"));
    }
    Ok(())
}

fn both_differ(cluster: &mut RelayedCluster) -> bool {
    let after = cluster.dump();
    let facts = cluster.initial.differences(&after);
    let differs = |broker| facts.iter().any(|fact| fact.starts_with(broker));
    differs("broker-p") && (differs("broker-a") || differs("broker-b"))
}

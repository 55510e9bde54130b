//! Runs each command while a master is killed, stopped or frozen. The result is that of the whole
//! cluster, or the command fails and names the master. A master that cannot affect the result does
//! not make a command fail.

use std::collections::HashMap;

use crate::outcomes::case::{Case, Dependence, batches};
use crate::outcomes::cluster::{Absence, Outage, RelayedCluster, Setup};
use crate::outcomes::findings::{Findings, THREADS, Verdict, in_parallel};
use crate::outcomes::running::Ending;
use crate::outcomes::table;
use crate::support::runs::sized;

const SAMPLE: &[&str] = &[
    "backup create",
    "group lag",
    "produce",
    "topic status",
    "topic purge",
    "mqadmin topicStatus",
];

#[test]
fn every_result_is_whole_or_names_the_absent_master() {
    let cases = table::sample(SAMPLE);
    let whole_answers = whole_answers(&cases);
    let findings = Findings::default();
    let check_each = |cases: &[Case], absence: Absence| {
        // With a frozen master, most runs wait for a timeout.
        let threads = if absence.outage == Outage::Frozen { 2 * THREADS } else { THREADS };
        let condition = format!("{} {:?}", absence.broker, absence.outage);
        in_parallel(threads, &batches(cases), |batch| {
            let setup = Setup { absence: Some(absence), ..batch[0].setup.clone() };
            let mut cluster = RelayedCluster::start(&setup);
            for case in batch {
                let whole = whole_answers.get(&case.line);
                findings.check(case, &condition, || check(&mut cluster, case, absence, whole));
            }
        });
    };
    let mut only_in_test = cases.clone();
    only_in_test.retain(|case| case.line.contains(" Test") && !case.line.contains("broker-p"));
    for outage in sized(vec![Outage::Killed], vec![Outage::Killed, Outage::Stopped, Outage::Frozen])
    {
        check_each(&cases, Absence { broker: "broker-b", outage });
        check_each(&only_in_test, Absence { broker: "broker-p", outage });
    }
    findings.assert_none();
}

/// The answers of a whole cluster to the command lines that may succeed without `broker-b`.
fn whole_answers(cases: &[Case]) -> HashMap<String, Ending> {
    let may_succeed =
        |case: &Case| matches!(case.dependence, Dependence::Replaceable | Dependence::Irrelevant);
    let mut answers = HashMap::new();
    for batch in batches(cases.iter().filter(|case| !case.is_change() && may_succeed(case))) {
        let mut cluster = RelayedCluster::start(&batch[0].setup);
        for case in batch {
            answers.insert(case.line.clone(), cluster.run(&case.line));
        }
    }
    answers
}

fn check(
    cluster: &mut RelayedCluster,
    case: &Case,
    absence: Absence,
    whole: Option<&Ending>,
) -> Verdict {
    let dependence = match case.dependence {
        _ if absence.broker != "broker-b" => Dependence::Irrelevant,
        Dependence::Avoidable | Dependence::Reported if absence.outage == Outage::Frozen => {
            Dependence::Replaceable
        }
        Dependence::Avoidable => Dependence::Irrelevant,
        dependence => dependence,
    };
    let mut line = case.line.clone();
    if absence.outage == Outage::Frozen
        && dependence != Dependence::Irrelevant
        && !case.is_mqadmin()
    {
        line += " --timeout 2s";
    }
    cluster.reset();
    let ending = cluster.run(&line);
    check_ending(case, dependence, &ending)?;

    // Times and rates differ from run to run, but the number of rows does not.
    let rows = |ending: &Ending| ending.stdout.lines().count();
    if ending.is_success() && whole.is_some_and(|whole| rows(&ending) < rows(whole)) {
        return Err(format!("false success: rows are missing; {ending}"));
    }

    if ending.is_success() {
        return cluster.check_done(case, &ending.stdout);
    }
    cluster.check_scope(&case.effects)
}

fn check_ending(case: &Case, dependence: Dependence, ending: &Ending) -> Verdict {
    // The standard output of `mqadmin` is Apache's, and has no room for an explanation.
    let is_named = if case.is_mqadmin() {
        ending.stderr.contains("broker-b")
    } else {
        ending.mentions("broker-b")
    };
    match dependence {
        Dependence::Needed if ending.is_success() => Err(format!("false success: {ending}")),
        Dependence::Irrelevant | Dependence::Waived if !ending.is_success() => {
            Err(format!("needless failure: {ending}"))
        }
        Dependence::Irrelevant | Dependence::Replaceable if ending.is_success() => Ok(()),
        _ if !is_named => Err(format!("broker not named: {ending}")),
        _ if ending.code == Some(3) => Err(format!("unknown reported as not found: {ending}")),
        _ => Ok(()),
    }
}

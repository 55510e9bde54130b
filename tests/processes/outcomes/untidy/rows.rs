//! Runs the rows of the table against irregular servers. They must have the results of tidy ones.

use crate::outcomes::case::{Case, batches};
use crate::outcomes::cluster::{RelayedCluster, Setup};
use crate::outcomes::findings::{Findings, THREADS, Verdict, in_parallel};
use crate::outcomes::irregularity::Irregularity::{self, *};
use crate::outcomes::table;

const COMMANDS: &[&str] =
    &["topic create", "topic delete", "group update", "topic list", "kv get", "acl set"];
const SAMPLE: &[&[Irregularity]] = &[&[BrokerOnOneNameServer, Slave]];

#[test]
fn every_row_has_its_result_on_irregular_servers() {
    let cases = table::sample(COMMANDS);
    let findings = Findings::default();
    super::for_each_cluster(SAMPLE, |mut irregularities, condition| {
        irregularities.retain(|irregularity| irregularity.is_about_servers());
        // Without it, the commands that change or examine all name servers rightly fail.
        irregularities.retain(|irregularity| *irregularity != DeadNameServer);
        let condition = format!("{condition} {irregularities:?}");

        in_parallel(THREADS, &batches(&cases), |batch| {
            let tidy_setup = &batch[0].setup;
            let setup = Setup { irregularities: irregularities.clone(), ..tidy_setup.clone() };
            let mut cluster = RelayedCluster::start(&setup);
            let mut tidy = (!batch[0].is_change()).then(|| RelayedCluster::start(tidy_setup));
            for case in batch {
                findings.check(case, &condition, || check(&mut cluster, tidy.as_mut(), case));
            }
        });
    });
    findings.assert_none();
}

fn check(cluster: &mut RelayedCluster, tidy: Option<&mut RelayedCluster>, case: &Case) -> Verdict {
    cluster.reset();
    let ending = cluster.run(&case.line);
    let is_diagnosis = case.begins_with("doctor") || case.begins_with("cluster health");
    if is_diagnosis && ending.code == Some(1) {
        return cluster.check_scope(&case.effects);
    }
    if !ending.is_success() {
        return Err(format!("needless failure: {ending}"));
    }

    // Times and addresses differ from cluster to cluster, but no row may be missing.
    if let Some(tidy) = tidy {
        let whole = tidy.run(&case.line);
        if ending.stdout.lines().count() < whole.stdout.lines().count() {
            return Err(format!("false success: rows are missing; {ending}"));
        }
    }
    cluster.check_done(case, &ending.stdout)
}

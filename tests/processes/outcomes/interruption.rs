//! Spoils one request in each run of a command that changes something. Exit code 0 means that the
//! state is right. After any other ending, a second run makes it right, and no message is lost.

use crate::outcomes::case::{Case, Dependence, batches};
use crate::outcomes::cluster::RelayedCluster;

use crate::outcomes::findings::{Findings, THREADS, Verdict, in_parallel};
use crate::outcomes::relay::{Call, Exchange, Fault, Plan};
use crate::outcomes::{scope, table};
use crate::support::runs::sized;

#[test]
fn every_change_is_done_or_a_second_run_finishes_it() {
    let mut cases = table::selected();
    cases.retain(|case| case.is_change() && case.dependence != Dependence::Waived);
    let findings = Findings::default();
    let one_by_one = cases.iter().map(|case| vec![case]).collect();
    in_parallel(THREADS, &sized(batches(&cases), one_by_one), |batch| {
        let mut cluster = RelayedCluster::start(&batch[0].setup);
        for case in batch {
            let mut plans = Vec::new();
            findings.check(case, "undisturbed", || {
                let exchanges = record(&mut cluster, case)?;
                plans = sized(one_refusal(&exchanges), all_plans(&exchanges));
                Ok(())
            });
            for plan in plans {
                let condition = format!("{} {:?}", plan.exchange.call, plan.fault);
                findings.check(case, condition, || check(&mut cluster, case, &plan));
            }
        }
    });
    findings.assert_none();
}

/// Returns the requests of an undisturbed run, in an order that does not depend on timing.
fn record(cluster: &mut RelayedCluster, case: &Case) -> Result<Vec<Exchange>, String> {
    scope::undisturbed(cluster, case)?;
    let mut exchanges = cluster.traffic.lock().lock().exchanges.clone();
    exchanges
        .sort_by_key(|Exchange { call, .. }| (call.is_change(), call.code.code(), call.server));
    Ok(exchanges)
}

/// Refuses the last send, or else a change on the last broker, or else one on the name server.
fn one_refusal(exchanges: &[Exchange]) -> Vec<Plan> {
    let rank = |call: Call| (call.is_change(), call.is_send(), call.server.starts_with("broker-"));
    let exchange = exchanges.iter().max_by_key(|exchange| rank(exchange.call)).unwrap();
    vec![Plan { exchange: exchange.clone(), fault: Fault::Refused }]
}

/// Spoils the first and the last request of each kind in each way.
fn all_plans(exchanges: &[Exchange]) -> Vec<Plan> {
    let mut plans = Vec::new();
    for kind in exchanges.chunk_by(|a, b| a.call.code == b.call.code) {
        for exchange in kind.first().into_iter().chain(kind[1..].last()) {
            for &fault in faults(exchange.call) {
                plans.push(Plan { exchange: exchange.clone(), fault });
            }
        }
    }
    plans
}

fn faults(call: Call) -> &'static [Fault] {
    use Fault::*;
    if !call.is_change() {
        // Whether a question was carried out makes no difference, and a kill during a question
        // leaves the same state as a kill after the previous change.
        return &[Refused, Lost];
    }
    if call.is_send() || call.is_trigger() {
        // A command has to believe these answers.
        return &[Refused, Lost, Unanswered, Killed];
    }
    &[Refused, Lost, Unanswered, Pretended, Killed]
}

fn check(cluster: &mut RelayedCluster, case: &Case, plan: &Plan) -> Verdict {
    cluster.reset();
    let first = cluster.run_spoiled(&case.line, Some(plan.clone()));
    if !first.traffic.lock().is_spoiled {
        println!("not sent in this run: rmq {} | {}", case.line, plan.exchange.call);
    }
    if first.is_success() {
        let verdict = cluster.check_done(case, &first.stdout);
        return verdict.map_err(|wrong| format!("false success, {wrong}; {first}"));
    }
    if !first.traffic.lock().has_forwarded_change {
        // A second run would be the undisturbed run again.
        return Ok(());
    }
    let lines =
        if case.is_repeatable { vec![case.line.as_str()] } else { printed_commands(&first.stderr) };
    let mut stdout = first.stdout.clone();
    let mut endings = first.to_string();
    for line in lines {
        // Only the state counts: a second `topic delete` may say that the topic does not exist.
        let next = cluster.run(line);
        stdout += &next.stdout;
        endings += &format!(", then {next}");
    }
    let verdict = cluster.check_done(case, &stdout);
    verdict.map_err(|wrong| format!("after the second run, {wrong}; {endings}"))
}

/// The arguments of each `rmq ...` that ends at a backtick or at the end of a line.
fn printed_commands(stderr: &str) -> Vec<&str> {
    stderr.split(['\n', '`']).filter_map(|part| Some(part.split_once("rmq ")?.1)).collect()
}

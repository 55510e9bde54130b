//! `rmq fault`: make the servers of a test misbehave.

pub mod add;
pub mod clear;
pub mod list;

use rmq_admin::Admin;
use rmq_admin::faults::FaultHost;
use rmq_cli::change::{ChangeRun, servers_of};
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::output::changes::{ChangeRow, UNCHANGED, conclude_outcomes};
use rmq_cli::target::TargetArgs;
use rmq_protocol::bodies::faults::{FaultChange, FaultList};

/// The selected brokers with their slaves, and the name servers unless one broker is selected.
async fn hosts(admin: &Admin, target: &TargetArgs) -> CommandResult<Vec<FaultHost>> {
    let mut hosts = Vec::from_iter(target.brokers(admin).await?.into_iter().map(FaultHost::Broker));
    if !target.is_one_broker() {
        hosts.extend(admin.name_servers().await?.into_iter().map(FaultHost::NameServer));
    }
    Ok(hosts)
}

/// Fails if one of the servers is not meant for tests. `what` names what it would have to accept.
pub(crate) fn check_allowed<'s>(
    mut servers: impl Iterator<Item = &'s (FaultHost, FaultList)>,
    what: &str,
) -> CommandResult {
    let Some((host, _)) = servers.find(|(_, list)| !list.are_allowed) else { return Ok(()) };
    Err(CommandError::new(Kind::Refused, format!("{} accepts no {what}; nothing was changed", host.name()))
        .because("only the servers of `rmq up` and `rmq run` do, and those of rmq that were started with --allow-faults")
        .hint("run the test with `rmq run -- COMMAND`"))
}

/// A change of the faults of one server.
struct Step {
    host: FaultHost,
    row: ChangeRow,
    change: FaultChange,
}

impl Step {
    fn new(
        host: &FaultHost,
        before: Option<String>,
        after: Option<String>,
        change: FaultChange,
    ) -> Self {
        let row = ChangeRow::planned(host.name(), host.address(), before, after);
        Self { host: host.clone(), row, change }
    }
}

/// Shows `steps` in a preview, and otherwise carries them out. A name server and a broker can have one address,
/// so each row keeps its own outcome.
async fn carry_out(run: &ChangeRun<'_>, steps: Vec<Step>) -> CommandResult {
    let plan = Vec::from_iter(steps.iter().map(|step| step.row.clone()));
    if run.is_preview {
        return run.cli.out.list(&plan);
    }
    run.confirm_with_cluster_check(&servers_of(&plan), None)?;

    let mut rows = Vec::new();
    let mut outcomes = Vec::new();
    for Step { host, mut row, change } in steps {
        if row.result != UNCHANGED {
            let outcome = run.admin.change_faults(&host, &change).await;
            row = row.with_outcome(&outcome);
            outcomes.push(outcome);
        }
        rows.push(row);
    }
    run.cli.out.list(&rows)?;
    conclude_outcomes(&outcomes)
}

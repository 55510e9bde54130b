//! `rmq cluster health`: check that every broker accepts messages and every slave is up to date.

use std::time::Duration;

use serde::Serialize;
use tokio::time::Instant;

use rmq_admin::Admin;
use rmq_admin::health::BrokerHealth;
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::progress::spinner;
use rmq_cli::output::view::{Column, View};
use rmq_cli::values::{duration, or_dash};
use rmq_protocol::bodies::route::MASTER_ID;

/// Pause between two checks with `--wait`.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Check that brokers are writable and slaves are in sync
///
/// A healthy master answers, accepts messages and has free disk space; a SYNC_MASTER also needs a
/// slave. A healthy slave has all
/// messages that its master had a moment ago; LAG(bytes) is the amount of data that is missing. The
/// exit code is 0 if all brokers are healthy, otherwise 1. -o wide also shows the member and term
/// of a broker in a group with automatic failover.
#[derive(Debug, clap::Args)]
pub struct ClusterHealth {
    /// Check only this cluster
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,
    /// Maximum time to wait until the cluster is healthy, such as 30s
    #[arg(long, value_name = "TIME", value_parser = duration)]
    wait: Option<Duration>,
    /// Minimum number of registered brokers
    #[arg(long, value_name = "N", default_value_t = 1)]
    brokers: usize,
}

impl Command for ClusterHealth {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq cluster health",
        "rmq cluster health --wait 30s",
        "rmq cluster health --brokers 2 -o json",
    ];
    const EXITS: &'static [Kind] = &[Kind::Failed, Kind::NotFound, Kind::Unreachable];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<HealthRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        let started = Instant::now();

        let waiting = self.wait.map(|_| spinner(&cli.out, "waiting for the cluster"));
        let found = cli.look(async |admin| {
            loop {
                let found = check_health(&admin, self.cluster.as_deref()).await;
                let is_healthy = found.as_ref().is_ok_and(|health| self.problem(health).is_none());
                if is_healthy || self.wait.is_none_or(|wait| started.elapsed() >= wait) {
                    return found;
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        });
        drop(waiting);

        let health = found?;
        cli.out.list(&health.rows)?;
        health.warnings.iter().for_each(|warning| cli.out.warn(warning));
        match self.problem(&health) {
            None => Ok(()),
            Some(problem) => {
                Err(CommandError::failed(problem).hint("`rmq doctor` says what to do"))
            }
        }
    }
}

/// The rows of one check, of which the first `registered` are about brokers that the name server lists.
struct Health {
    rows: Vec<HealthRow>,
    registered: usize,
    /// Risks of brokers that are healthy.
    warnings: Vec<String>,
}

async fn check_health(admin: &Admin, cluster: Option<&str>) -> CommandResult<Health> {
    // An absent master is a row here, and can return during `--wait`.
    let mut view = admin.for_auxiliary_query().view().await?.or_slaves();
    if let Some(cluster) = cluster {
        view = view.in_cluster(cluster)?;
    }

    let absent = Vec::from_iter(view.absent().iter().map(BrokerHealth::from));
    let checked = admin.health_of(view.present()).await;
    let warnings = checked.iter().filter_map(shared_machine_warning).collect();
    let registered = checked.len();
    let rows = checked.into_iter().chain(absent);
    Ok(Health { rows: rows.map(HealthRow).collect(), registered, warnings })
}

/// Returns a warning if a broker of a healthy pair runs on the same machine as the pair's witness.
fn shared_machine_warning(row: &BrokerHealth) -> Option<String> {
    if row.broker_id != MASTER_ID || row.problem.is_some() {
        return None;
    }
    let name = &row.broker_name;
    let machine = row.shared_machine.as_ref()?;
    Some(format!("{name} stops if the machine {machine} fails, which has a broker and the witness"))
}

impl ClusterHealth {
    /// Returns why the cluster is not healthy, or `None` if it is.
    fn problem(&self, Health { rows, registered, .. }: &Health) -> Option<String> {
        if *registered < self.brokers {
            return Some(format!("{registered} of {} brokers are registered", self.brokers));
        }
        let unhealthy = rows.iter().filter(|row| row.0.problem.is_some()).count();
        (unhealthy > 0).then(|| format!("{unhealthy} of {} brokers are unhealthy", rows.len()))
    }
}

/// Health of one broker.
#[derive(Serialize, schemars::JsonSchema)]
#[serde(transparent)]
struct HealthRow(BrokerHealth);

impl View for HealthRow {
    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("CLUSTER", |r: &Self| r.0.cluster.to_string()),
            Column::text("BROKER", |r| r.0.broker_name.to_string()),
            Column::number("ID", |r| r.0.broker_id.to_string()),
            Column::text("ADDRESS", |r| r.0.address.clone()),
            Column::text("HEALTH", |r| {
                if r.0.problem.is_none() { "ok" } else { "unhealthy" }.to_owned()
            }),
            Column::number("LAG(bytes)", |r| or_dash(r.0.behind_bytes)),
            Column::text("MEMBER", |r: &Self| or_dash(r.0.group.as_ref().map(|g| &g.member)))
                .wide(),
            Column::number("TERM", |r: &Self| or_dash(r.0.group.as_ref().map(|g| g.term))).wide(),
            Column::text("PROBLEM", |r| or_dash(r.0.problem.as_ref())),
        ]
    }

    fn name(&self) -> String {
        self.0.broker_name.to_string()
    }
}

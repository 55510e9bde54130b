//! `rmq cluster list`: list the brokers with their load.

use crate::commands::cli::command::{Command, JsonForm};
use crate::commands::cli::error::{CommandResult, Kind};
use crate::commands::cli::invocation::Cli;
use crate::commands::cli::values::or_dash;
use crate::commands::output::report::{Report, Rows};
use crate::commands::output::view::{Column, View};
use crate::engine::admin::Answers;
use crate::engine::admin::cluster::Listed;
use crate::engine::admin::view::{BrokerLoad, BrokerRow, GroupPlace};

/// Show the brokers of a cluster and their load
///
/// If a broker does not answer, its row shows no figures, and the exit code is 4. IN/s and OUT/s
/// are messages per second over the last 10 s. PCWAIT(ms) is how long the current write to the
/// commit log has been running. OLDEST(h) is the age of the oldest message in hours, DISK% is
/// the used share of the disk, and DISK is the same from 0 to 1. -o wide also shows waiting requests and daily totals,
/// how far a slave is behind its master, and the member and term of a broker in a group with
/// automatic failover. A warning names each pair that lacks its second copy or its witness.
#[derive(Debug, clap::Args)]
pub struct ClusterList {
    /// Show only this cluster
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,
}

impl Command for ClusterList {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq cluster list",
        "rmq cluster-list -n localhost:9876 -o wide",
        "rmq cluster list -o json",
    ];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<BrokerRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        cli.out.report(fetch(cli, self.cluster.as_deref())?)
    }
}

pub(crate) fn fetch(cli: &Cli, cluster: Option<&str>) -> Rows<BrokerRow> {
    let rows = cli.inquire(async |admin| {
        let mut view = admin.view().await?;
        if let Some(cluster) = cluster {
            view = view.in_cluster(cluster)?;
        }
        let (listed, vanished) =
            tokio::join!(admin.brokers_with_pairs(view.present()), admin.vanished_nodes());
        let mut rows = Vec::new();
        for Listed { row, pair, .. } in listed {
            if let (Some(pair), Some(place)) = (pair, &row.group)
                && let Some(problem) = pair.problem(&place.members)
            {
                cli.out.warn(&format!("{}: {problem}", row.broker_name));
            }
            rows.push(row);
        }
        for node in admin.or_gap(vanished).unwrap_or_default() {
            // The rows of a group with failover name its missing members themselves.
            if rows.iter().any(|row| row.broker_name == node.name && row.group.is_none()) {
                admin.note_gap(&format!("{} at {} has vanished", node.label(), node.address));
            }
        }
        Ok(rows)
    })?;
    if rows.is_empty() {
        cli.out.note("No brokers are registered with the name server");
    }

    let ending = Answers::of(&rows).conclude("brokers did not return their load");
    Ok(Report { found: rows, ending })
}

fn figure<T>(
    row: &BrokerRow,
    get: impl Fn(&BrokerLoad) -> Option<T>,
    show: impl Fn(T) -> String,
) -> String {
    row.load.as_ref().and_then(get).map_or_else(|| "-".to_owned(), show)
}

fn integer(row: &BrokerRow, get: impl Fn(&BrokerLoad) -> Option<i64>) -> String {
    figure(row, get, |n| n.to_string())
}

fn of_group(row: &BrokerRow, show: impl Fn(&GroupPlace) -> String) -> String {
    or_dash(row.group.as_ref().map(show))
}

/// Returns the age of the oldest message in hours, or `None` if there are no messages.
fn hours(load: &BrokerLoad) -> Option<f64> {
    load.earliest_message_time.filter(|at| at.0 > 0).and(load.retention_hours)
}

impl View for BrokerRow {
    const SPARE: &'static [&'static str] =
        &["DISK", "PCWAIT(ms)", "OLDEST(h)", "VERSION", "CLUSTER"];

    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("CLUSTER", |r: &Self| r.cluster.to_string()),
            Column::text("BROKER", |r| r.broker_name.to_string()),
            Column::number("ID", |r| r.broker_id.to_string()),
            Column::text("ADDRESS", |r| r.address.clone()),
            Column::text("VERSION", |r| figure(r, |l| l.version.clone(), |v| v)),
            Column::number("IN/s", |r| figure(r, |l| l.in_tps, |n| format!("{n:.2}"))),
            Column::number("OUT/s", |r| figure(r, |l| l.out_tps, |n| format!("{n:.2}"))),
            Column::number("PCWAIT(ms)", |r| integer(r, |l| l.page_cache_lock_ms)),
            Column::number("OLDEST(h)", |r| figure(r, hours, |n| format!("{n:.2}"))),
            Column::number("DISK", |r| figure(r, |l| l.disk_ratio, |n| format!("{n:.4}"))),
            Column::number("LAG(bytes)", |r: &Self| or_dash(r.behind_bytes)).wide(),
            Column::text("MEMBER", |r: &Self| of_group(r, |g| g.member.clone())).wide(),
            Column::number("TERM", |r: &Self| of_group(r, |g| g.term.to_string())).wide(),
            Column::number("SEND QUEUE", |r: &Self| integer(r, |l| l.send_queue_size)).wide(),
            Column::number("SEND WAIT(ms)", |r: &Self| integer(r, |l| l.send_queue_wait_ms)).wide(),
            Column::number("PULL QUEUE", |r: &Self| integer(r, |l| l.pull_queue_size)).wide(),
            Column::number("PULL WAIT(ms)", |r: &Self| integer(r, |l| l.pull_queue_wait_ms)).wide(),
            Column::number("IN YESTERDAY", |r: &Self| integer(r, |l| l.in_total_yesterday)).wide(),
            Column::number("OUT YESTERDAY", |r: &Self| integer(r, |l| l.out_total_yesterday))
                .wide(),
            Column::number("IN TODAY", |r: &Self| integer(r, |l| l.in_total_today)).wide(),
            Column::number("OUT TODAY", |r: &Self| integer(r, |l| l.out_total_today)).wide(),
            Column::number("DISK%", |r| {
                figure(r, |l| l.disk_ratio, |n| format!("{:.0}%", n * 100.0))
            }),
            Column::text("ROLE", |r| if r.broker_id == 0 { "master" } else { "slave" }.to_owned()),
        ]
    }

    fn name(&self) -> String {
        self.broker_name.to_string()
    }
}

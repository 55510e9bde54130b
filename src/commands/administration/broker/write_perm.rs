//! `rmq broker wipe-write` and `rmq broker add-write`: remove and restore the write permission of a
//! broker's topics at the name servers.

use rmq_admin::ResultSummary;
use rmq_admin::servers::outcome::Outcome;
use rmq_admin::view::WritePermRow;
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::changes::ChangeRow;
use rmq_cli::output::changes::Conclude;
use rmq_client::error::ClientError;
use rmq_protocol::names::BrokerName;
use rmq_util::text::counted;

/// Stop producers from sending to a broker
///
/// Removes the write permission of the broker's topics from all name servers. Consumers are not
/// affected. Producers can send again after `rmq broker add-write`, or when the broker registers
/// its topics again: after a restart, or after a change of a topic.
#[derive(Debug, clap::Args)]
pub struct WipeWrite {
    /// Name of the broker
    broker: String,
    /// Show the planned changes without applying them
    #[arg(long)]
    dry_run: bool,
}

/// Allow producers to send to a broker again
///
/// Reverts `rmq broker wipe-write`. A name server of Apache also opens the topics that are read-only or
/// write-only on the broker; the command then names them.
#[derive(Debug, clap::Args)]
pub struct AddWrite {
    /// Name of the broker
    broker: String,
    /// Show the planned changes without applying them
    #[arg(long)]
    dry_run: bool,
}

const EXITS: &[Kind] = &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable];

impl Command for WipeWrite {
    const EXAMPLES: &'static [&'static str] =
        &["rmq broker wipe-write broker-a --dry-run", "rmq broker wipe-write broker-a --yes"];
    const EXITS: &'static [Kind] = EXITS;
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<ChangeRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        change(cli, &self.broker, false, self.dry_run)
    }
}

impl Command for AddWrite {
    const EXAMPLES: &'static [&'static str] =
        &["rmq broker add-write broker-a", "rmq broker add-write broker-a --dry-run"];
    const EXITS: &'static [Kind] = EXITS;
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<ChangeRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        change(cli, &self.broker, true, self.dry_run)
    }
}

/// Sets or removes the write permission of the topics of `broker` on all name servers. Only the
/// removal needs a confirmation.
fn change(cli: &Cli, broker: &str, writable: bool, dry_run: bool) -> CommandResult {
    let broker = BrokerName::from(broker);
    cli.with_admin(async |admin| {
        let view = admin.view().await?.named(&broker);
        if view.is_empty() {
            return Err(view.explain(ClientError::NoBroker { broker: broker.clone() }.into()));
        }

        if dry_run {
            let snapshots = admin.name_server_snapshots().await;
            // A name server without a snapshot, such as Apache's, also opens the topics that the
            // broker has closed.
            if writable && snapshots.iter().any(|(_, snapshot)| matches!(snapshot, Ok(None))) {
                admin.warn_of_opened_topics(&broker).await;
            }

            let servers = admin.session().namesrv.addresses().await?;
            let after = if writable { "writable" } else { "not writable" };
            let plan: Vec<ChangeRow> = servers
                .iter()
                .map(|address| {
                    let after = Some(format!("topics of {broker} {after}"));
                    ChangeRow::planned("namesrv", address, None, after)
                })
                .collect();
            return cli.out.list(&plan);
        }

        if !writable {
            cli.confirm(&format!("Stop producers from sending to broker {broker}?"))?;
        }
        let rows = admin.write_perm(&broker, writable).await;
        let changes: Vec<ChangeRow> = rows.iter().map(|row| change_row(row, writable)).collect();
        cli.out.list(&changes)?;
        let opposite = if writable { "wipe-write" } else { "add-write" };
        cli.plan.offer_undo(["broker", opposite, "--", &broker]);
        ResultSummary::of(&rows).conclude("name servers did not change the permission")
    })
}

fn change_row(row: &WritePermRow, writable: bool) -> ChangeRow {
    let state = if writable { "writable" } else { "not writable" };
    let after = Some(format!("{} {state}", counted(row.topics, "topic")));
    let address = row.address.clone();
    let error = row.error.clone();
    let planned = ChangeRow::planned("namesrv", address.as_str(), None, after);
    planned.with_outcome(&Outcome { address, broker_name: None, error })
}

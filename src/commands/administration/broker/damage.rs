//! `rmq broker scrub` and `rmq broker skip-damaged`: find damage in the stores of running brokers, and give
//! up what cannot be repaired.

use std::time::Duration;

use indicatif::HumanBytes;
use serde::Serialize;

use rmq_admin::Admin;
use rmq_admin::servers::BrokerAt;
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::changes::{ChangeRow, conclude_outcomes};
use rmq_cli::output::progress::Status;
use rmq_cli::output::view::{Column, View};
use rmq_cli::target::TargetArgs;
use rmq_cli::values::duration;
use rmq_protocol::names::BrokerName;

const POLL: Duration = Duration::from_millis(250);

/// Number of polls after the end of the check for which a repair may make no progress.
const REPAIR_POLLS: u32 = 20;

const EXITS: &[Kind] =
    &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];

/// Check the stores of running brokers for damage, and repair it
///
/// Reads every message at the rate scrubBytesPerSecond, and waits for the result. Brokers also do this
/// after their start and every scrubIntervalHours. Fails if messages are lost or still damaged. After
/// Ctrl-C, the check continues.
#[derive(Debug, clap::Args)]
pub struct BrokerScrub {
    #[command(flatten)]
    target: TargetArgs,
    /// Show the current state without starting a check
    #[arg(long)]
    status: bool,
    /// Longest wait for the result [default: no limit]
    #[arg(long, value_name = "TIME", value_parser = duration, conflicts_with = "status")]
    patience: Option<Duration>,
}

/// Give up damaged messages that wait for a repair
///
/// Consumers then skip these messages. Use this only if the other copies of the broker are gone for good.
#[derive(Debug, clap::Args)]
pub struct BrokerSkipDamaged {
    #[command(flatten)]
    target: TargetArgs,
    /// Show the damaged bytes without giving them up
    #[arg(long)]
    dry_run: bool,
}

/// The damage in the store of one broker.
#[derive(Debug, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
struct DamageRow {
    /// Name of the broker.
    broker_name: BrokerName,
    /// Id of the broker; 0 is the master.
    broker_id: i64,
    /// Address of the broker.
    address: String,
    /// Bytes that the current check has yet to read.
    remaining_bytes: u64,
    /// Bytes of the commit log that wait for a repair.
    damaged_bytes: u64,
    /// Bytes that were repaired since the broker started.
    repaired_bytes: u64,
    /// Entries of consume queues that were rebuilt since the broker started.
    rebuilt_queue_entries: u64,
    /// Messages of which no copy was intact.
    lost_messages: u64,
}

impl View for DamageRow {
    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("BROKER", |r: &Self| r.broker_name.to_string()),
            Column::number("ID", |r| r.broker_id.to_string()),
            Column::number("UNCHECKED", |r| HumanBytes(r.remaining_bytes).to_string()),
            Column::number("DAMAGED", |r| HumanBytes(r.damaged_bytes).to_string()),
            Column::number("REPAIRED", |r| HumanBytes(r.repaired_bytes).to_string()),
            Column::number("REBUILT", |r| r.rebuilt_queue_entries.to_string()),
            Column::number("LOST", |r| r.lost_messages.to_string()),
            Column::text("ADDRESS", |r: &Self| r.address.clone()).wide(),
        ]
    }

    fn name(&self) -> String {
        self.address.clone()
    }
}

async fn damage_of(admin: &Admin, brokers: &[BrokerAt]) -> CommandResult<Vec<DamageRow>> {
    let mut rows = Vec::new();
    for broker in brokers.iter().cloned() {
        let health = admin.health_report(&broker.address).await?;
        let unknown = || {
            CommandError::failed(format!("{} does not check its store", broker.address))
            .hint("only brokers of rmq do this; `rmq store verify` checks the store of any stopped broker")
        };
        rows.push(DamageRow {
            remaining_bytes: health.scrub.ok_or_else(unknown)?.remaining_bytes,
            damaged_bytes: health.damaged_bytes,
            repaired_bytes: health.repaired_bytes,
            rebuilt_queue_entries: health.rebuilt_queue_entries,
            lost_messages: health.lost_messages,
            broker_name: broker.name,
            broker_id: broker.id,
            address: broker.address,
        });
    }
    Ok(rows)
}

/// Waits until the checks have ended, and the repairs are done or stuck.
async fn watch(cli: &Cli, admin: &Admin, brokers: &[BrokerAt]) -> CommandResult<Vec<DamageRow>> {
    let mut status = Status::new(&cli.out);
    let mut previous = (0, 0);
    let mut polls_unchanged = 0;
    status.set("Checking".to_owned());

    loop {
        tokio::time::sleep(POLL).await;
        let rows = damage_of(admin, brokers).await?;
        let left: u64 = rows.iter().map(|row| row.remaining_bytes).sum();
        let damaged: u64 = rows.iter().map(|row| row.damaged_bytes).sum();

        polls_unchanged = if (left, damaged) == previous { polls_unchanged + 1 } else { 0 };
        previous = (left, damaged);
        if left == 0 && (damaged == 0 || polls_unchanged >= REPAIR_POLLS) {
            return Ok(rows);
        }

        status.set(format!("Checking: {} left, {} damaged", HumanBytes(left), HumanBytes(damaged)));
    }
}

impl Command for BrokerScrub {
    const EXAMPLES: &'static [&'static str] =
        &["rmq broker scrub", "rmq broker scrub --broker broker-a --status"];
    const EXITS: &'static [Kind] = EXITS;
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<DamageRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        let rows = cli.with_admin(async |admin| {
            let brokers = self.target.brokers(&admin).await?;
            let rows = damage_of(&admin, &brokers).await?;
            if self.status {
                return Ok(rows);
            }

            cli.warn_of_clusters(&brokers)?;
            conclude_outcomes(&admin.scrub(&brokers).await)?;
            let limit = self.patience.unwrap_or(Duration::MAX);
            tokio::time::timeout(limit, watch(cli, &admin, &brokers)).await.map_err(|_| {
                CommandError::new(Kind::Partial, format!("the check still runs after {limit:?}"))
                    .hint("rmq broker scrub --status")
            })?
        })?;

        cli.out.list(&rows)?;
        if rows.iter().any(|row| row.damaged_bytes > 0 || row.lost_messages > 0) {
            return Err(CommandError::failed("messages are damaged or lost")
                .hint("`rmq doctor` names them, and says what to do"));
        }
        Ok(())
    }
}

impl Command for BrokerSkipDamaged {
    const EXAMPLES: &'static [&'static str] =
        &["rmq broker skip-damaged --dry-run", "rmq broker skip-damaged --broker broker-a --yes"];
    const EXITS: &'static [Kind] = EXITS;
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<ChangeRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        cli.change(self.dry_run, async |run| {
            let admin = &run.admin;
            let all = run.add_to_scope(self.target.view(admin).await?);
            let rows = damage_of(admin, &all).await?;

            let damaged = all.into_iter().zip(rows).filter(|(_, row)| row.damaged_bytes > 0);
            let (brokers, plan): (Vec<_>, Vec<_>) = damaged
                .map(|(broker, row)| {
                    let before = Some(format!("{} damaged", HumanBytes(row.damaged_bytes)));
                    (broker, ChangeRow::planned(&row.broker_name, row.address, before, None))
                })
                .unzip();
            if plan.is_empty() {
                return Err(CommandError::not_found("no messages wait for a repair"));
            }

            run.carry_out(
                plan,
                Some("Give up the damaged messages for good?"),
                admin.skip_damaged(&brokers),
            )
            .await
        })
    }
}

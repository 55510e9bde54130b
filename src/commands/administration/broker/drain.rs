//! `rmq broker drain`: stop the writes to a broker, and wait until it holds nothing that is needed.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use serde::Serialize;

use crate::commands::administration::cluster::node::members;
use crate::commands::cli::command::{Command, JsonForm};
use crate::commands::cli::error::{CommandError, CommandResult, Kind};
use crate::commands::cli::invocation::Cli;
use crate::commands::cli::values::{duration, or_dash};
use crate::commands::output::changes::conclude_outcomes;
use crate::commands::output::progress::Status;
use crate::commands::output::view::{AnyRow, Column, View};
use crate::engine::admin::Admin;
use crate::engine::admin::cluster::log_end;
use crate::engine::admin::servers::{BrokerAt, Target};
use crate::engine::admin::toolkit::transfer::holdings::{Holding, Reason};
use crate::engine::admin::toolkit::transfer::site::Site;
use crate::engine::client::error::Result;
use crate::engine::protocol::bodies::topic_config::{PERM_READ, PERM_WRITE};
use crate::engine::protocol::names::{BrokerName, TopicName};
use crate::engine::util::properties;
use crate::engine::util::text::escaping::quoted;

const PERMISSION: &str = "brokerPermission";
/// Pause between two looks at the broker.
const POLL: Duration = Duration::from_secs(1);

/// Take a broker out of service without losing messages
///
/// Sets brokerPermission=4 on the broker, which lasts through restarts, so that producers use the
/// other brokers. Then shows what the broker still holds: messages that consumer groups have not
/// consumed, delayed messages, open transactions, and pending dead letters. Topics without a consumer
/// group hold nothing. To undo it: `rmq broker config set brokerPermission=6 --broker NAME`.
#[derive(Debug, clap::Args)]
pub(crate) struct BrokerDrain {
    /// Name of the broker
    broker: String,
    /// Wait until the broker holds nothing and can be removed
    #[arg(long, conflicts_with = "dry_run")]
    wait: bool,
    /// Time without a new message that --wait requires; clients ask for routes every 30 s
    #[arg(long, value_name = "TIME", default_value = "35s", value_parser = duration, requires = "wait")]
    idle: Duration,
    /// Longest time for --wait [default: no limit]
    #[arg(long, value_name = "TIME", value_parser = duration, requires = "wait")]
    patience: Option<Duration>,
    /// Show what the broker holds, and change nothing
    #[arg(long)]
    dry_run: bool,
}

impl Command for BrokerDrain {
    const EXAMPLES: &'static [&'static str] =
        &["rmq broker drain broker-a --dry-run", "rmq broker drain broker-a --wait --yes"];
    const EXITS: &'static [Kind] = &[
        Kind::Failed,
        Kind::NotFound,
        Kind::Partial,
        Kind::Unreachable,
        Kind::Refused,
        Kind::Interrupted,
    ];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<HeldRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        let name = BrokerName::from(self.broker.as_str());
        let again = format!("to wait again: `rmq broker drain {} --wait`", quoted(&name));
        let drained = cli.with_admin(async |admin| {
            let (own, others): (Vec<_>, Vec<_>) =
                admin.all_brokers().await?.into_iter().partition(|broker| broker.name == name);
            if own.is_empty() {
                let headline = format!("no broker `{name}` is registered");
                return Err(CommandError::not_found(headline).hint("rmq broker list"));
            }
            let patience = if self.wait { Duration::MAX } else { Duration::ZERO };
            let site = Site::connect(admin.clone(), None, patience).await?;
            let only_here = only_on(&admin, &site.address(&name)?, &others).await?;
            if !only_here.is_empty() {
                let topics = only_here.iter().map(|topic| &**topic).collect::<Vec<_>>().join(", ");
                cli.out.warn(&format!(
                    "no other broker has these topics, so sends to them will fail: {topics}"
                ));
            }
            if !self.dry_run {
                let reached = own.len();
                stop_writes(cli, &admin, own).await?;
                // A broker outside a failover group has no members.
                if let Ok((_, Some(all))) = members(&admin, &name).await
                    && all.split(',').count() > reached
                {
                    cli.out.warn("a member is down and not drained; drain again when it is back");
                }
            }
            let limit = self.patience.unwrap_or(Duration::MAX);
            tokio::time::timeout(limit, self.report(cli, &site, &name)).await.map_err(|_| {
                let headline = format!("broker {name} is not drained after {limit:?}");
                CommandError::new(Kind::Partial, headline).hint(&again)
            })?
        });
        drained.map_err(|error| match error.kind {
            Kind::Interrupted if self.wait => error.hint(again),
            _ => error,
        })
    }
}

impl BrokerDrain {
    async fn report(&self, cli: &Cli, site: &Site, name: &BrokerName) -> CommandResult {
        let mut held = site.holdings(name).await?;
        if self.wait {
            if cli.out.is_table() && !held.is_empty() {
                print(cli, held)?;
            }
            self.wait(cli, site, name).await?;
            held = Vec::new();
        }
        let hidden = site.hidden_state(name).await?;
        if held.is_empty() && hidden.is_empty() {
            let advice = if self.wait { " and can be removed" } else { "" };
            cli.out.note(&format!("Broker {name} holds nothing{advice}"));
        }
        if !self.wait || !cli.out.is_table() {
            print(cli, held)?;
        }
        if hidden.is_empty() {
            return Ok(());
        }
        let headline = format!("broker {name} may hold {}", hidden.join(" and "));
        Err(CommandError::new(Kind::Partial, headline)
            .because("it keeps them in RocksDB, where no request shows them")
            .hint("keep the broker until its longest delay and invisible time have passed"))
    }

    async fn wait(&self, cli: &Cli, site: &Site, name: &BrokerName) -> CommandResult {
        let mut status = Status::new(&cli.out);
        let (mut end, mut changed) = (None, Instant::now());
        loop {
            let held = site.holdings(name).await?;
            let now = log_end(&site.figures(name).await?);
            if std::mem::replace(&mut end, now) != now {
                changed = Instant::now();
            }
            if held.is_empty() && changed.elapsed() >= self.idle {
                // A broker that was down at the start can be the master by now.
                let settings = site.admin.settings_at(&site.address(name)?).await?;
                if is_writable(properties::value(&settings, PERMISSION)) {
                    let headline = format!("broker {name} accepts messages again");
                    return Err(CommandError::failed(headline).hint("run the command again"));
                }
                return Ok(());
            }
            let reasons: BTreeSet<Reason> = held.iter().map(|holding| holding.reason).collect();
            let totals = reasons.into_iter().map(|reason| {
                let of_reason = held.iter().filter(|holding| holding.reason == reason);
                format!(
                    "{} {}",
                    of_reason.map(|holding| holding.messages).sum::<i64>(),
                    reason.words()
                )
            });
            status.set(match held.is_empty() {
                true => format!("Waiting for {:?} without a new message", self.idle),
                false => format!("Waiting for {}", totals.collect::<Vec<_>>().join(", ")),
            });
            tokio::time::sleep(POLL).await;
        }
    }
}

/// Returns the topics of the master at `address` that none of `others` has.
async fn only_on(admin: &Admin, address: &str, others: &[BrokerAt]) -> Result<Vec<TopicName>> {
    let mut topics = admin.user_topics(address, false).await?.topic_config_table;
    for other in others.iter().filter(|broker| broker.is_master()) {
        let there = admin.user_topics(&other.address, false).await?.topic_config_table;
        topics.retain(|topic, _| !there.contains_key(topic));
    }
    Ok(topics.into_keys().collect())
}

fn is_writable(permission: Option<&str>) -> bool {
    permission.and_then(|bits| bits.parse::<i32>().ok()).is_none_or(|bits| bits & PERM_WRITE != 0)
}

/// Changes the slaves too, because one of them can become the master.
async fn stop_writes(cli: &Cli, admin: &Admin, brokers: Vec<BrokerAt>) -> CommandResult {
    let mut writable = admin.configs_of(brokers).await;
    writable.retain(|row| {
        let permission = row.config.iter().find(|(key, _)| key == PERMISSION);
        is_writable(permission.map(|(_, bits)| bits.as_str()))
    });
    let Some(first) = writable.first() else { return Ok(()) };
    cli.confirm(&format!("Stop producers from sending to broker {}?", first.broker_name))?;
    let mut outcomes = Vec::new();
    for row in writable {
        let target = Target::Broker(row.address);
        outcomes
            .extend(admin.broker_config_set(&target, PERMISSION, &PERM_READ.to_string()).await?);
    }
    conclude_outcomes(&outcomes)?;
    cli.out.note("The broker accepts no new messages");
    Ok(())
}

fn print(cli: &Cli, held: Vec<Holding>) -> CommandResult {
    cli.out.list(&held.into_iter().map(HeldRow).collect::<Vec<_>>())
}

#[derive(Serialize, schemars::JsonSchema)]
#[serde(transparent)]
struct HeldRow(Holding);

impl View for HeldRow {
    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("HOLDS", |r: &Self| r.0.reason.words().to_owned()),
            Column::number("MESSAGES", |r| r.0.messages.to_string()),
            Column::text("GROUP", |r| or_dash(r.0.group.as_ref())),
            Column::text("TOPIC", |r| or_dash(r.0.topic.as_ref())),
        ]
    }

    fn name(&self) -> String {
        self.0.reason.words().to_owned()
    }

    fn for_console(&self) -> Option<AnyRow> {
        Some(Box::new(self.0.clone()))
    }
}

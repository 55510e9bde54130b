//! `rmq topic create`: create a topic.

use std::collections::BTreeMap;

use super::{confirm_stranding, parse_perm, state, state_of, with_type};
use crate::commands::cli::command::{Command, JsonForm};
use crate::commands::cli::error::{CommandError, CommandResult, Kind};
use crate::commands::cli::invocation::Cli;
use crate::commands::cli::target::TargetArgs;
use crate::commands::output::changes::{ChangeRow, UNCHANGED, conclude_outcomes, with_outcomes};
use crate::engine::admin::Admin;
use crate::engine::admin::servers::{Target, brokers_in};
use crate::engine::admin::topics::change::TopicSpec;
use crate::engine::admin::topics::stranded::Stranding;
use crate::engine::client::error::ClientError;
use crate::engine::protocol::bodies::route::{BrokerData, ClusterInfo, MASTER_ID, QueueData};
use crate::engine::protocol::bodies::topic_config::{MESSAGE_TYPE, PERM_WRITE, TopicType};
use crate::engine::protocol::name_rules::check_topic;
use crate::engine::protocol::names::{BrokerName, TopicName};

/// Create a topic on all masters of a cluster
///
/// Waits until clients can get the topic from the name server. Add --update to change the number of
/// queues, the permission or the type of an existing topic.
#[derive(Debug, clap::Args)]
pub struct TopicCreate {
    /// Name of the topic: letters, digits, `-`, `_`, `%` and `|`
    topic: String,
    #[command(flatten)]
    target: TargetArgs,
    /// Number of queues on each broker
    #[arg(long, value_name = "N", default_value_t = 8)]
    #[arg(value_parser = clap::value_parser!(i32).range(1..))]
    queues: i32,
    /// Number of queues for reading, if it differs from --queues
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    read_queues: Option<i32>,
    /// Number of queues for writing, if it differs from --queues
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    write_queues: Option<i32>,
    /// Permission: rw, r, w, or Apache's numbers 6, 4, 2
    #[arg(short, long, default_value = "rw", value_parser = parse_perm)]
    perm: i32,
    /// Only type of message for RocketMQ 5: normal, fifo, delay, transaction, priority
    #[arg(long = "type", value_name = "TYPE", value_parser = parse_type)]
    kind: Option<TopicType>,
    /// Change the topic if it exists
    #[arg(long)]
    update: bool,
    /// Show the planned changes without applying them
    #[arg(long)]
    dry_run: bool,
}

impl Command for TopicCreate {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq topic create Orders",
        "rmq topic create Orders --queues 16 --update --dry-run",
        "rmq topic create Payments --type fifo",
    ];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<ChangeRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        let admin = Admin::with_config(cli.client_config()?);
        let spec = TopicSpec {
            read_queues: self.read_queues.unwrap_or(self.queues),
            write_queues: self.write_queues.unwrap_or(self.queues),
            perm: self.perm,
            attributes: self.kind.map(|kind| format!("+{MESSAGE_TYPE}={}", kind.name())),
            ..TopicSpec::new(self.topic.as_str())
        };
        if self.perm & PERM_WRITE == 0 {
            cli.out.warn("producers cannot send to this topic: -p is the permission, --queues the number of queues");
        }
        cli.block_on(async {
            if self.dry_run {
                check_topic(&spec.topic).map_err(ClientError::from)?;
            }
            let info = admin.cluster_info().await?;
            let target = self.target.one(&info)?;
            refuse_slave(&info, &target)?;
            let before = before(&admin, &spec.topic).await?;
            let rows = planned(&spec, self.kind, &masters(&info, &target), &before);
            let other = rows.iter().find(|r| r.before.is_some() && r.before != r.after);
            if let (Some(row), false) = (other, self.update) {
                return Err(exists(&self.topic, row));
            }
            let mut stranding = Stranding::default();
            for master in brokers_in(&info)
                .iter()
                .filter(|own| rows.iter().any(|row| row.address == own.address))
            {
                let old = before.get(&master.name).map(|(old, _)| (old.read_queue_nums, old.perm));
                stranding.add(&admin, master, old, &spec).await;
            }
            confirm_stranding(cli, &stranding, self.dry_run)?;
            if self.dry_run || rows.iter().all(|row| row.result == UNCHANGED) && !rows.is_empty() {
                return cli.out.list(&rows);
            }
            let created = admin.topic_change(&spec, &target).await?;
            cli.out.list(&with_outcomes(&rows, &created.brokers))?;
            conclude_outcomes(&created.brokers)?;
            if !created.in_route {
                cli.out.warn("clients cannot get the topic from the name server yet");
            }
            Ok(())
        })
    }
}

/// Queues, permission and type of the topic on each broker that has it.
type Before = BTreeMap<BrokerName, (QueueData, Option<TopicType>)>;

async fn before(admin: &Admin, topic: &TopicName) -> CommandResult<Before> {
    let route = match admin.topic_route(topic).await {
        Ok(route) => route,
        Err(ClientError::NoRoute { .. }) => return Ok(Before::new()),
        Err(error) => return Err(error.into()),
    };
    let mut before = Before::new();
    for queues in &route.queue_datas {
        let broker = route.broker(&queues.broker_name);
        let kind = match broker.and_then(BrokerData::master_addr) {
            Some(address) => admin.topic_type(topic, address).await,
            None => None,
        };
        before.insert(queues.broker_name.clone(), (queues.clone(), kind));
    }
    Ok(before)
}

/// Parses the type of a topic.
fn parse_type(text: &str) -> Result<TopicType, String> {
    let known = TopicType::from_name(&text.to_ascii_uppercase());
    known.ok_or_else(|| "expected normal, fifo, delay, transaction or priority".to_owned())
}

/// Returns name and address of the selected masters.
fn masters(info: &ClusterInfo, target: &Target) -> Vec<(BrokerName, String)> {
    let masters = info.broker_addr_table.values().filter(|broker| match target {
        Target::Cluster(cluster) => broker.cluster == *cluster,
        Target::Broker(address) => broker.master_addr() == Some(address),
    });
    masters.filter_map(|b| Some((b.broker_name.clone(), b.master_addr()?.to_owned()))).collect()
}

/// Fails if `target` is a slave. Slaves copy the topics of their master.
fn refuse_slave(info: &ClusterInfo, target: &Target) -> CommandResult {
    let Target::Broker(address) = target else { return Ok(()) };
    let is_slave = |broker: &&BrokerData| {
        broker.broker_addrs.iter().any(|(id, known)| *id != MASTER_ID && known == address)
    };
    let Some(broker) = info.broker_addr_table.values().find(is_slave) else { return Ok(()) };
    let error = CommandError::usage(format!("the broker at `{address}` is a slave"))
        .because("topics are created on masters; slaves copy them");
    Err(match broker.master_addr() {
        Some(master) => error.hint(format!("use the address of its master: --broker {master}")),
        None => error.hint(format!("start the master of {} first", broker.broker_name)),
    })
}

fn planned(
    spec: &TopicSpec,
    kind: Option<TopicType>,
    masters: &[(BrokerName, String)],
    before: &Before,
) -> Vec<ChangeRow> {
    let after = state(spec.read_queues, spec.write_queues, spec.perm);
    let row = |(name, address): &(BrokerName, String)| {
        let known = before.get(name);
        let kept = known.and_then(|(_, kind)| *kind);
        let before = known.map(|(queues, kind)| with_type(state_of(queues), *kind));
        ChangeRow::planned(name, address, before, Some(with_type(after.clone(), kind.or(kept))))
    };
    masters.iter().map(row).collect()
}

fn exists(topic: &str, row: &ChangeRow) -> CommandError {
    let before = row.before.as_deref().unwrap_or_default();
    CommandError::failed(format!(
        "topic `{topic}` exists on {} with other settings: {before}",
        row.server
    ))
    .hint("add --update to change it; --dry-run shows what would change")
}

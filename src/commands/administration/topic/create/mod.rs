//! `rmq topic create`: create a topic.

mod like;

use std::collections::BTreeMap;

use super::retention::ON_APACHE;
use super::several::{self, TopicChange, WITH_SEVERAL};
use super::{confirm_stranding, parse_perm, state, state_of, with_type};
use crate::commands::administration::policies::only_on_rmq;
use crate::commands::administration::reach::Reach;
use crate::commands::cli::command::{Command, JsonForm};
use crate::commands::cli::error::{CommandError, CommandResult, Kind};
use crate::commands::cli::invocation::Cli;
use crate::commands::cli::target::TargetArgs;
use crate::commands::cli::values::duration;
use crate::commands::output::changes::{ChangeRow, UNCHANGED, conclude_outcomes, with_outcomes};
use crate::engine::admin::Admin;
use crate::engine::admin::servers::{BrokerAt, Target, brokers_in};
use crate::engine::admin::toolkit::masters::missed::Missed;
use crate::engine::admin::toolkit::masters::object::Kind as ObjectKind;
use crate::engine::admin::topics::change::TopicSpec;
use crate::engine::admin::topics::stranded::Stranding;
use crate::engine::client::error::ClientError;
use crate::engine::protocol::bodies::five::lite_settings::{
    EXPIRATION, LITE, LONGEST_EXPIRY_MINUTES,
};
use crate::engine::protocol::bodies::policy::{OwnerKind, RETENTION, parse_retention};
use crate::engine::protocol::bodies::route::{BrokerData, ClusterInfo, MASTER_ID, QueueData};
use crate::engine::protocol::bodies::topic_config::{MESSAGE_TYPE, PERM_WRITE, TopicType};
use crate::engine::protocol::name_rules::check_topic;
use crate::engine::protocol::names::{BrokerName, TopicName};

/// Create topics on all masters of a cluster
///
/// Waits until clients can get the topic from the name server. Add --update to change the number of
/// queues, the permission, the type or the retention of an existing topic. With --update, a pattern
/// such as 'Order*' names the existing topics that match it. --like adds an existing topic to the
/// masters that lack it, such as a new one, and changes no other master.
#[derive(Debug, clap::Args)]
pub struct TopicCreate {
    /// Names of the topics: letters, digits, `-`, `_`, `%` and `|`
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    #[command(flatten)]
    target: TargetArgs,
    /// Number of queues on each broker
    #[arg(long, value_name = "N", default_value_t = 8)]
    #[arg(value_parser = clap::value_parser!(i32).range(1..))]
    queues: i32,
    /// Queues for reading [default: --queues]
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    read_queues: Option<i32>,
    /// Queues for writing [default: --queues]
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    write_queues: Option<i32>,
    /// Permission: rw, r, w, or 6, 4, 2
    #[arg(short, long, default_value = "rw", value_parser = parse_perm)]
    perm: i32,
    /// Only type of message for RocketMQ 5: normal, fifo, delay, transaction, priority, lite
    #[arg(long = "type", value_name = "TYPE", value_parser = parse_type)]
    kind: Option<&'static str>,
    /// With --type lite: time after its last message at which a lite topic expires, in whole minutes up to
    /// 30d, or `never` [default: never]
    #[arg(long, value_name = "TIME", value_parser = lite_expiry, hide_short_help = true)]
    lite_expiry: Option<i64>,
    /// Age at which messages expire, such as 6h
    #[arg(long, value_name = "TIME", value_parser = retention)]
    retention: Option<String>,
    /// Take all settings from the topic on this broker
    #[arg(long, value_name = "BROKER")]
    #[arg(conflicts_with_all = ["queues", "read_queues", "write_queues", "perm", "kind", "lite_expiry", "retention", "update"])]
    like: Option<String>,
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
        "rmq topic create Payments Refunds --type fifo --retention 6h",
    ];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] =
        &[JsonForm::rows::<ChangeRow>(""), JsonForm::rows::<TopicChange>(WITH_SEVERAL)];

    fn run(self, cli: &Cli) -> CommandResult {
        if self.perm & PERM_WRITE == 0 {
            cli.out.warn("producers cannot send to this topic: -p is the permission, --queues the number of queues");
        }
        if !self.update && self.like.is_none() {
            self.topics.iter().try_for_each(|name| check_topic(name)).map_err(ClientError::from)?;
        }
        cli.with_admin(async |admin| {
            let info = admin.cluster_info().await?;
            let target = self.target.one(&info)?;
            refuse_slave(&info, &target)?;
            let masters = masters(&info, &target);
            let reach = Reach::begin(cli, &admin, &self.target, self.dry_run).await?;
            let creation = |topic: &TopicName| Missed::created(ObjectKind::Topic.named(topic));
            if let Some(source) = &self.like {
                let topics = several::expand(&admin, &self.topics).await?;
                let ending =
                    like::create(cli, &admin, &self.topics, source, &masters, self.dry_run).await;
                return reach.end(ending, &Vec::from_iter(topics.iter().map(creation))).await;
            }
            let mut stranding = Stranding::default();
            let mut plans = Vec::new();
            for topic in several::expand(&admin, &self.topics).await? {
                plans.push(self.plan(&admin, topic, &masters, &mut stranding).await?);
            }
            confirm_stranding(cli, &stranding, self.dry_run)?;
            if !self.dry_run && plans.iter().any(|plan| plan.expires_sooner) {
                cli.confirm("Let the messages of existing topics expire sooner?")?;
            }
            let changes = Vec::from_iter(plans.iter().map(|plan| creation(&plan.spec.topic)));
            reach.end(self.carry_out(cli, &admin, &target, plans).await, &changes).await
        })
    }
}

/// The change of one topic.
struct TopicPlan {
    spec: TopicSpec,
    rows: Vec<ChangeRow>,
    /// Whether an existing topic gets a shorter retention.
    expires_sooner: bool,
}

impl TopicCreate {
    fn spec(&self, topic: TopicName) -> TopicSpec {
        let kind = self.kind.map(|kind| format!("+{MESSAGE_TYPE}={kind}"));
        let expiry = self.lite_expiry.map(|minutes| format!("+{EXPIRATION}={minutes}"));
        let retention = self.retention.as_ref().map(|time| format!("+{RETENTION}={time}"));
        let attributes = Vec::from_iter(kind.into_iter().chain(expiry).chain(retention));
        TopicSpec {
            read_queues: self.read_queues.unwrap_or(self.queues),
            write_queues: self.write_queues.unwrap_or(self.queues),
            perm: self.perm,
            attributes: (!attributes.is_empty()).then(|| attributes.join(",")),
            ..TopicSpec::new(topic)
        }
    }

    /// Compares `topic` with the options. Changes nothing.
    async fn plan(
        &self,
        admin: &Admin,
        topic: TopicName,
        masters: &[BrokerAt],
        stranding: &mut Stranding,
    ) -> CommandResult<TopicPlan> {
        check_topic(&topic).map_err(ClientError::from)?;
        let existing = before(admin, &topic).await?;
        let spec = self.spec(topic);
        let mut rows = Vec::new();
        let mut expires_sooner = false;
        for master in masters {
            let known = existing.get(&master.name);
            let old = known.map(|(_, old)| *old).unwrap_or_default();
            let new = Typing {
                kind: self.kind.or(old.kind),
                lite_expiry: self.lite_expiry.or(old.lite_expiry),
            };
            if self.lite_expiry.is_some() && new.kind != Some(LITE) {
                return Err(CommandError::usage("--lite-expiry needs --type lite"));
            }
            expires_sooner |= known.is_some() && new.idle_minutes() < old.idle_minutes();
            let mut before = known.map(|(queues, _)| old.added_to(state_of(queues)));
            let mut after = new.added_to(state(spec.read_queues, spec.write_queues, spec.perm));
            if let Some(new) = &self.retention {
                let old = retention_on(admin, master, &spec.topic).await?;
                expires_sooner |= known.is_some() && is_shorter(new, old.as_deref());
                before = before.map(|state| with_retention(state, old.as_deref()));
                after = with_retention(after, Some(new));
            }
            let row = ChangeRow::planned(&master.name, &master.address, before, Some(after));
            if known.is_some() && row.result != UNCHANGED && !self.update {
                return Err(exists(&spec.topic, &row));
            }
            let old = known.map(|(old, _)| (old.read_queue_nums, old.perm));
            stranding.add(admin, master, old, &spec).await;
            rows.push(row);
        }
        Ok(TopicPlan { spec, rows, expires_sooner })
    }

    async fn carry_out(
        &self,
        cli: &Cli,
        admin: &Admin,
        target: &Target,
        plans: Vec<TopicPlan>,
    ) -> CommandResult {
        let mut done = Vec::new();
        let mut outcomes = Vec::new();
        let mut are_in_routes = true;
        for TopicPlan { spec, mut rows, .. } in plans {
            // A broker that no name server knows has no row.
            let is_unchanged = !rows.is_empty() && rows.iter().all(|row| row.result == UNCHANGED);
            if !self.dry_run && !is_unchanged {
                let created = match admin.topic_change(&spec, target).await {
                    Ok(created) => created,
                    Err(error) => return several::give_up(cli, &done, error.into()),
                };
                rows = with_outcomes(&rows, &created.brokers);
                are_in_routes &= created.in_route;
                outcomes.extend(created.brokers);
            }
            done.extend(TopicChange::all_of(&spec.topic, rows));
        }
        several::print(cli, &self.topics, done)?;
        conclude_outcomes(&outcomes)?;
        if !are_in_routes {
            cli.out.warn("clients cannot get the topic from the name server yet");
        }
        Ok(())
    }
}

/// Checks a retention, and keeps its text.
fn retention(text: &str) -> Result<String, String> {
    parse_retention(text).map(|_| text.to_owned())
}

/// Fails for a broker of Apache, which would ignore a retention.
async fn retention_on(
    admin: &Admin,
    master: &BrokerAt,
    topic: &str,
) -> CommandResult<Option<String>> {
    let all =
        admin.policies_on(master).await?.ok_or_else(|| only_on_rmq(master).hint(ON_APACHE))?;
    let owner = OwnerKind::Topic.named(topic);
    Ok(all
        .iter()
        .find(|own| own.owner == owner)
        .and_then(|own| own.policies.get(RETENTION).cloned()))
}

fn is_shorter(new: &str, old: Option<&str>) -> bool {
    match (parse_retention(new), old.map(parse_retention)) {
        (Ok(new), Some(Ok(old))) => new < old,
        _ => true,
    }
}

fn with_retention(state: String, retention: Option<&str>) -> String {
    match retention {
        Some(time) => format!("{state} for {time}"),
        None => state,
    }
}

/// The type of a topic, with the setting of a parent of lite topics.
#[derive(Clone, Copy, Default)]
struct Typing {
    kind: Option<&'static str>,
    /// Minutes; -1 for never.
    lite_expiry: Option<i64>,
}

impl Typing {
    fn idle_minutes(self) -> i64 {
        self.lite_expiry.filter(|minutes| *minutes > 0).unwrap_or(i64::MAX)
    }

    fn added_to(self, state: String) -> String {
        match (with_type(state, self.kind), self.idle_minutes()) {
            (state, i64::MAX) => state,
            (state, minutes) => format!("{state} idle {minutes}m"),
        }
    }
}

/// Parses the time after which a lite topic expires, to minutes.
fn lite_expiry(text: &str) -> Result<i64, String> {
    if text == "never" {
        return Ok(-1);
    }
    let seconds = i64::try_from(duration(text)?.as_secs()).unwrap_or(i64::MAX);
    match seconds / 60 {
        minutes @ 1..=LONGEST_EXPIRY_MINUTES if seconds % 60 == 0 => Ok(minutes),
        _ => Err("expected whole minutes from 1m to 30d, or never".to_owned()),
    }
}

/// Queues, permission and type of the topic on each broker that has it.
type Before = BTreeMap<BrokerName, (QueueData, Typing)>;

async fn before(admin: &Admin, topic: &TopicName) -> CommandResult<Before> {
    let route = match admin.topic_route(topic).await {
        Ok(route) => route,
        Err(ClientError::NoRoute { .. }) => return Ok(Before::new()),
        Err(error) => return Err(error.into()),
    };
    let mut before = Before::new();
    for queues in &route.queue_datas {
        let broker = route.broker(&queues.broker_name);
        let settings = match broker.and_then(BrokerData::master_addr) {
            Some(address) => admin.topic_config_at(address, topic).await,
            None => None,
        };
        let typing = settings
            .map(|own| Typing { kind: own.type_name(), lite_expiry: own.lite_expiry_minutes() });
        before.insert(queues.broker_name.clone(), (queues.clone(), typing.unwrap_or_default()));
    }
    Ok(before)
}

/// Parses the type of a topic.
fn parse_type(text: &str) -> Result<&'static str, String> {
    let name = text.to_ascii_uppercase();
    let known =
        TopicType::from_name(&name).map(|kind| kind.name()).or((name == LITE).then_some(LITE));
    known.ok_or_else(|| "expected normal, fifo, delay, transaction, priority or lite".to_owned())
}

/// Returns the selected masters.
fn masters(info: &ClusterInfo, target: &Target) -> Vec<BrokerAt> {
    let masters = brokers_in(info).into_iter().filter(BrokerAt::is_master);
    let selected = masters.filter(|master| match target {
        Target::Cluster(cluster) => master.cluster == *cluster,
        Target::Broker(address) => master.address == *address,
    });
    selected.collect()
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

fn exists(topic: &str, row: &ChangeRow) -> CommandError {
    let before = row.before.as_deref().unwrap_or_default();
    CommandError::failed(format!(
        "topic `{topic}` exists on {} with other settings: {before}",
        row.server
    ))
    .hint("add --update to change it; --dry-run shows what would change")
}

//! `rmq topic delete`: delete a topic.

use super::several::{self, TopicChange, WITH_SEVERAL};
use super::state_of;
use crate::commands::administration::reach::Reach;
use crate::commands::cli::command::{Command, JsonForm};
use crate::commands::cli::error::{CommandError, CommandResult, Kind};
use crate::commands::cli::invocation::Cli;
use crate::commands::cli::target::TargetArgs;
use crate::commands::output::changes::{ChangeRow, conclude_outcomes};
use crate::engine::admin::servers::outcome::Outcome;
use crate::engine::admin::toolkit::masters::missed::Missed;
use crate::engine::client::error::ClientError;
use crate::engine::protocol::bodies::route::TopicRouteData;
use crate::engine::protocol::name_rules::is_system_topic;
use crate::engine::protocol::names::{ClusterName, TopicName};
use crate::engine::util::generics::SortIndirect;

/// Delete topics with all their messages
///
/// The messages can no longer be consumed. Their disk space is freed when the log files that
/// contain them expire. A producer that still sends to the topic may create it again.
#[derive(Debug, clap::Args)]
pub struct TopicDelete {
    /// Names of the topics, or patterns such as 'test-*', which match no internal topic
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    /// Delete the topic only from this cluster
    #[arg(short, long, value_name = "NAME")]
    cluster: Option<String>,
    /// Show the planned changes without applying them
    #[arg(long)]
    dry_run: bool,
}

impl Command for TopicDelete {
    const EXAMPLES: &'static [&'static str] =
        &["rmq topic delete 'Order*' TopicTest --dry-run", "rmq topic delete Orders --yes"];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] =
        &[JsonForm::rows::<ChangeRow>(""), JsonForm::rows::<TopicChange>(WITH_SEVERAL)];

    fn run(self, cli: &Cli) -> CommandResult {
        if let Some(topic) = self.topics.iter().find(|topic| is_system_topic(topic)) {
            return Err(CommandError::usage(format!("system topic `{topic}` cannot be deleted"))
                .because("brokers need it"));
        }
        let cluster = self.cluster.as_deref().map(ClusterName::from);
        cli.with_admin(async |admin| {
            let topics = several::expand(&admin, &self.topics).await?;
            let mut plan = Vec::new();
            for topic in &topics {
                let rows = planned(&admin.topic_route(topic).await?, cluster.as_ref())?;
                plan.extend(TopicChange::all_of(topic, rows));
            }
            let target = TargetArgs::of_cluster(self.cluster.clone());
            let reach = Reach::begin(cli, &admin, &target, self.dry_run).await?;
            if self.dry_run {
                return reach.end(several::print(cli, &self.topics, plan), &[]).await;
            }
            cli.confirm(&question(&topics, &plan))?;
            let mut done = Vec::new();
            let mut outcomes = Vec::new();
            for topic in &topics {
                let deleted = match admin.topic_delete(topic, cluster.as_ref()).await {
                    Ok(deleted) => deleted,
                    Err(error) => return several::give_up(cli, &done, error.into()),
                };
                let before = |address: &str| {
                    let is_it =
                        |own: &&TopicChange| own.topic == *topic && own.change.address == address;
                    plan.iter().find(is_it)?.change.before.clone()
                };
                let brokers = deleted.brokers.iter().map(|own| row(own, before(&own.address)));
                let name_servers = deleted.name_servers.iter().map(|own| row(own, None));
                done.extend(TopicChange::all_of(topic, brokers.chain(name_servers).collect()));
                outcomes.extend(deleted.brokers);
                outcomes.extend(deleted.name_servers);
            }
            several::print(cli, &self.topics, done)?;
            let changes = Vec::from_iter(topics.iter().flat_map(Missed::topic_deleted));
            reach.end(conclude_outcomes(&outcomes), &changes).await
        })
    }
}

fn question(topics: &[TopicName], plan: &[TopicChange]) -> String {
    let mut brokers = Vec::from_iter(plan.iter().map(|row| row.change.server.as_str()));
    brokers.order();
    brokers.dedup();
    let brokers = brokers.join(", ");
    let names = topics.join(", ");
    match topics.len() {
        1 => format!("Delete topic {names} with all its messages on {brokers}?"),
        count => format!("Delete {count} topics ({names}) with all their messages on {brokers}?"),
    }
}

fn planned(route: &TopicRouteData, cluster: Option<&ClusterName>) -> CommandResult<Vec<ChangeRow>> {
    let brokers: Vec<_> =
        route.broker_datas.iter().filter(|b| cluster.is_none_or(|c| b.cluster == *c)).collect();
    if let (Some(cluster), true) = (cluster, brokers.is_empty()) {
        let known = route.broker_datas.iter().map(|b| b.cluster.to_string()).collect();
        return Err(ClientError::NoCluster { cluster: cluster.to_string(), known }.into());
    }
    let row = |broker: &&crate::engine::protocol::bodies::route::BrokerData| {
        let queues = route.queue_datas.iter().find(|q| q.broker_name == broker.broker_name);
        Some(ChangeRow {
            server: broker.broker_name.to_string(),
            address: broker.master_addr()?.to_owned(),
            before: queues.map(state_of),
            after: None,
            result: "would change",
            error: None,
        })
    };
    Ok(brokers.iter().filter_map(row).collect())
}

fn row(outcome: &Outcome, before: Option<String>) -> ChangeRow {
    let server = outcome.broker_name.as_ref().map_or("namesrv".to_owned(), ToString::to_string);
    let address = outcome.address.clone();
    let change = ChangeRow { server, address, before, after: None, result: "done", error: None };
    change.with_outcome(outcome)
}

//! `rmq topic route`: show the brokers and queues of a topic.

use std::collections::BTreeMap;

use serde::Serialize;

use super::perm_text;
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::report::{Report, Rows};
use rmq_cli::output::view::{Column, View};
use rmq_protocol::bodies::route::TopicRouteData;
use rmq_protocol::names::{BrokerName, ClusterName, TopicName};

/// Show the route that clients get; `describe` tells more
///
/// This is the route that clients get from the name server.
#[derive(Debug, clap::Args)]
pub struct TopicRoute {
    /// Name of the topic
    topic: String,
}

impl Command for TopicRoute {
    const EXAMPLES: &'static [&'static str] =
        &["rmq topic route TopicTest", "rmq topic route TopicTest -o yaml"];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<RouteRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        cli.out.report(fetch(cli, &self.topic)?)
    }
}

pub fn fetch(cli: &Cli, topic: &str) -> Rows<RouteRow> {
    let topic = TopicName::from(topic);
    let route = cli.look(async |admin| Ok(admin.topic_route(&topic).await?))?;
    // The command shows the route as clients get it, so an absent broker is only a warning.
    cli.out.only_warn_of_gaps();
    Ok(Report::whole(rows(route)))
}

/// A topic on one broker.
#[derive(Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RouteRow {
    /// Cluster of the broker.
    pub(crate) cluster: ClusterName,
    /// Name of the broker.
    pub broker_name: BrokerName,
    /// Addresses by broker id; 0 is the master.
    pub(crate) broker_addrs: BTreeMap<i64, String>,
    /// Number of queues for reading.
    pub read_queue_nums: i32,
    /// Number of queues for writing.
    pub(crate) write_queue_nums: i32,
    /// Permission bits: 4 read, 2 write.
    pub(crate) perm: i32,
}

fn rows(route: TopicRouteData) -> Vec<RouteRow> {
    let mut rows: Vec<RouteRow> = route
        .queue_datas
        .iter()
        .map(|queues| {
            let broker = route.broker(&queues.broker_name);
            RouteRow {
                cluster: broker.map(|b| b.cluster.clone()).unwrap_or_default(),
                broker_name: queues.broker_name.clone(),
                broker_addrs: broker.map(|b| b.broker_addrs.clone()).unwrap_or_default(),
                read_queue_nums: queues.read_queue_nums,
                write_queue_nums: queues.write_queue_nums,
                perm: queues.perm,
            }
        })
        .collect();
    rows.sort_by(|a, b| (&a.cluster, &a.broker_name).cmp(&(&b.cluster, &b.broker_name)));
    rows
}

impl View for RouteRow {
    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("CLUSTER", |r: &Self| r.cluster.to_string()),
            Column::text("BROKER", |r| r.broker_name.to_string()),
            Column::text("ADDRESSES", |r| {
                let pairs = r.broker_addrs.iter().map(|(id, address)| format!("{id}={address}"));
                pairs.collect::<Vec<_>>().join(",")
            }),
            Column::number("READ QUEUES", |r| r.read_queue_nums.to_string()),
            Column::number("WRITE QUEUES", |r| r.write_queue_nums.to_string()),
            Column::text("PERM", |r| perm_text(r.perm).to_owned()),
        ]
    }

    fn name(&self) -> String {
        self.broker_name.to_string()
    }
}

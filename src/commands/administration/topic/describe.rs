//! `rmq topic describe`: show the brokers, messages and consumer groups of a topic.

use serde::Serialize;

use super::perm_text;
use crate::policies::summary;
use rmq_admin::namesrv::ORDER_TOPIC_CONFIG;
use rmq_admin::view::{QueueRow, TopicStatus};
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::changes::conclude_outcomes;
use rmq_cli::output::report::Report;
use rmq_cli::output::view::{Column, View};
use rmq_cli::values::{local_time, or_dash};
use rmq_protocol::bodies::five::lite::ParentTopic;
use rmq_protocol::bodies::policy::{Attributes, policies_in};
use rmq_protocol::bodies::route::{BrokerData, QueueData, TopicRouteData};
use rmq_protocol::headers::five::LiteHeader;
use rmq_protocol::names::{BrokerName, ClusterName, GroupName, TopicName};
use rmq_util::clock::TimestampMs;

/// Show brokers, messages and consumer groups of a topic
///
/// MESSAGES is the number of messages that a broker stores for the topic, in all queues together.
/// `rmq topic status` shows each queue.
#[derive(Debug, clap::Args)]
pub struct TopicDescribe {
    /// Name of the topic
    topic: String,
}

impl Command for TopicDescribe {
    const EXAMPLES: &'static [&'static str] =
        &["rmq topic describe TopicTest", "rmq topic describe TopicTest -o yaml"];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] = &[JsonForm::one::<Description>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        let Report { found, ending } = fetch(cli, &self.topic)?;
        if !cli.out.is_table() {
            return cli.out.item(&found, String::new).and(ending);
        }

        cli.out.text(&format!("Topic:   {}", found.topic))?;
        cli.out.text(&format!("Groups:  {}", super::list::joined(&found.groups)))?;
        cli.out.text(&format!("Order:   {}\n", or_dash(found.order.as_ref())))?;
        cli.out.list(&found.brokers)?;

        for row in &found.brokers {
            if let Some(count) = row.lite_topics {
                let expiry = row
                    .lite_expiry_minutes
                    .map(|minutes| format!(", expiring after {minutes} idle minutes"))
                    .unwrap_or_default();
                cli.out.note(&format!("Lite topics on {}: {count}{expiry}", row.broker_name));
            }
            if let Some(text) = row.policies.as_ref().and_then(summary) {
                cli.out.note(&format!("On {}: {text}", row.broker_name));
            }
        }
        ending
    }
}

/// Returns the brokers, consumer groups and order configuration of `topic`. The report ends with an
/// error if a broker did not return its queues.
pub fn fetch(cli: &Cli, topic: &str) -> CommandResult<Report<Description>> {
    let topic = TopicName::from(topic);
    let (description, status) = cli.inquire(async |admin| {
        let route = admin.topic_route(&topic).await?;
        let (status, groups, order) = tokio::join!(
            admin.topic_status(&topic),
            admin.groups_of(&topic),
            admin.kv_get(ORDER_TOPIC_CONFIG, &topic)
        );
        let status = status?;
        // If a proxy cannot list the groups, the result is only incomplete.
        let mut groups = match groups {
            Err(error) if !error.is_from_proxy() => return Err(error.into()),
            groups => admin.or_gap(groups).unwrap_or_default(),
        };
        let order = admin.if_available("the order configuration", order)?.flatten();

        let mut brokers = rows(&route, &status);
        for row in &mut brokers {
            let broker = route.broker(&row.broker_name);
            if let Some(address) = broker.and_then(BrokerData::master_addr)
                && let Some(settings) = admin.topic_with_attributes(address, &topic).await
            {
                row.message_type = settings.type_name();
                row.policies = Some(policies_in(&settings.attributes));

                let header = LiteHeader { topic: Some(topic.clone()), ..LiteHeader::default() };
                if settings.is_lite()
                    && let Some(parent) = admin.lite_details::<ParentTopic>(address, &header).await
                {
                    row.lite_topics = Some(parent.lite_topic_count);
                    row.lite_expiry_minutes = settings.lite_expiry_minutes();
                    // Apache lists the lite groups only here.
                    let mut bound = parent.groups.unwrap_or_default();
                    bound.retain(|group| !groups.contains(group));
                    groups.extend(bound);
                }
            }
        }

        Ok((Description { topic: topic.clone(), order, groups, brokers }, status))
    })?;
    Ok(Report { found: description, ending: conclude_outcomes(&status.failures) })
}

/// A topic.
#[derive(Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Description {
    /// The topic.
    pub(crate) topic: TopicName,
    /// Number of queues on each broker if the topic is ordered, as `BROKER:QUEUES;...`.
    pub(crate) order: Option<String>,
    /// Consumer groups of the topic.
    pub(crate) groups: Vec<GroupName>,
    /// The topic on each broker.
    pub brokers: Vec<HoldRow>,
}

impl View for Description {
    fn columns() -> Vec<Column<Self>> {
        vec![Column::text("TOPIC", |d: &Self| d.topic.to_string())]
    }

    fn name(&self) -> String {
        self.topic.to_string()
    }
}

/// A topic on one broker.
#[derive(Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct HoldRow {
    /// Cluster of the broker.
    pub cluster: ClusterName,
    /// Name of the broker.
    pub broker_name: BrokerName,
    /// Number of queues for reading.
    pub read_queue_nums: i32,
    /// Number of queues for writing.
    pub write_queue_nums: i32,
    /// Permission bits: 4 read, 2 write.
    pub perm: i32,
    /// Unit bits: 1 for a unit topic, 2 for a topic with unit subscribers.
    pub(crate) topic_sys_flag: i32,
    /// Type of the messages that clients of RocketMQ 5 may send, such as `FIFO`; null for all.
    pub message_type: Option<&'static str>,
    /// Number of stored messages; null if the broker did not answer.
    pub messages: Option<i64>,
    /// Store time of the newest message.
    pub last_updated: Option<TimestampMs>,
    /// Retention and rate limits, as attributes; null if the broker does not tell them.
    policies: Option<Attributes>,
    /// Number of lite topics; null unless the topic is known to be their parent.
    pub lite_topics: Option<i64>,
    /// Minutes after its last message at which a lite topic expires; null for never.
    lite_expiry_minutes: Option<i64>,
}

fn rows(route: &TopicRouteData, status: &TopicStatus) -> Vec<HoldRow> {
    let row = |queues: &QueueData| {
        let broker = route.broker(&queues.broker_name);
        let on_broker: Vec<&QueueRow> =
            status.queues.iter().filter(|q| q.broker_name == queues.broker_name).collect();
        let counts = on_broker.iter().map(|queue| queue.max_offset.since(queue.min_offset));
        let messages = counts.fold(0, i64::saturating_add);
        HoldRow {
            cluster: broker.map(|broker| broker.cluster.clone()).unwrap_or_default(),
            broker_name: queues.broker_name.clone(),
            read_queue_nums: queues.read_queue_nums,
            write_queue_nums: queues.write_queue_nums,
            perm: queues.perm,
            topic_sys_flag: queues.topic_sys_flag,
            message_type: None,
            policies: None,
            lite_topics: None,
            lite_expiry_minutes: None,
            messages: (!on_broker.is_empty()).then_some(messages),
            last_updated: on_broker.iter().filter_map(|queue| queue.last_updated).max(),
        }
    };

    let mut rows: Vec<HoldRow> = route.queue_datas.iter().map(row).collect();
    rows.sort_by(|a, b| (&a.cluster, &a.broker_name).cmp(&(&b.cluster, &b.broker_name)));
    rows
}

impl View for HoldRow {
    const SPARE: &'static [&'static str] = &["CLUSTER", "TYPE", "LAST MESSAGE"];

    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("CLUSTER", |r: &Self| r.cluster.to_string()),
            Column::text("BROKER", |r| r.broker_name.to_string()),
            Column::number("READ QUEUES", |r| r.read_queue_nums.to_string()),
            Column::number("WRITE QUEUES", |r| r.write_queue_nums.to_string()),
            Column::text("PERM", |r| perm_text(r.perm).to_owned()),
            Column::text("TYPE", |r| or_dash(r.message_type)),
            Column::number("MESSAGES", |r| or_dash(r.messages)),
            Column::text("LAST MESSAGE", |r| or_dash(r.last_updated.map(local_time))),
        ]
    }

    fn name(&self) -> String {
        self.broker_name.to_string()
    }
}

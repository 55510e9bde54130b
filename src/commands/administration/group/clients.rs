//! `rmq group clients`: show the members of a consumer group that are online.

use std::collections::BTreeMap;

use serde::Serialize;

use super::progress::never_online;
use crate::commands::cli::command::{Command, JsonForm};
use crate::commands::cli::error::{CommandResult, Kind};
use crate::commands::cli::invocation::Cli;
use crate::commands::output::report::{Report, Rows};
use crate::commands::output::view::{Column, View};
use crate::engine::admin::groups::survey::MEMBER_PATIENCE;
use crate::engine::protocol::bodies::groups::connections::ConsumerConnection;
use crate::engine::protocol::names::{ClientId, GroupName, TopicName};
use crate::engine::protocol::version::version_name;
use crate::engine::util::generics::{CollectSorted, SortIndirect, join_all};
use crate::engine::util::text::escaping::one_line;

/// List the online members of a consumer group
///
/// SUBSCRIPTIONS are those that each member reports. They must be the same in all rows, or the members drop
/// messages for each other. If no member is online, the table is empty and the exit code is 0.
#[derive(Debug, clap::Args)]
pub struct GroupClients {
    /// Name of the consumer group
    group: String,
    /// Address of the broker to ask [default: the first broker that knows the group]
    #[arg(short, long, value_name = "ADDRESS")]
    broker: Option<String>,
}

impl Command for GroupClients {
    const EXAMPLES: &'static [&'static str] =
        &["rmq group clients my-group", "rmq group clients my-group -o json"];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<MemberRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        cli.out.report(fetch(cli, &self.group, self.broker.as_deref())?)
    }
}

pub(crate) fn fetch(cli: &Cli, group: &str, broker: Option<&str>) -> Rows<MemberRow> {
    let group = GroupName::from(group);
    let rows = cli.with_admin(async |admin| {
        let online = match broker {
            Some(address) => admin.group_connections_at(&group, address).await,
            None => admin.group_connections(&group).await,
        };
        let mut rows =
            online.map_err(|error| never_online(&group, error))?.map(rows).unwrap_or_default();
        // A broker keeps only the subscriptions of the last heartbeat.
        if rows.len() > 1 {
            let ask = |client| {
                tokio::time::timeout(MEMBER_PATIENCE, admin.running_info(&group, client, false))
            };
            let infos = join_all(rows.iter().map(|row| &row.client_id).map(ask)).await;
            for (row, info) in rows.iter_mut().zip(infos) {
                match info {
                    Ok(Ok(info)) => {
                        row.subscriptions = info
                            .subscription_set
                            .into_iter()
                            .map(|own| (own.topic, own.sub_string))
                            .collect_sorted()
                    }
                    _ => cli.out.warn(&format!(
                        "{} does not tell its subscriptions, and is shown with those of its group",
                        one_line(&row.client_id)
                    )),
                }
            }
        }
        Ok(rows)
    })?;
    if rows.is_empty() {
        cli.out.note(&format!("Consumer group {group} has no members online"));
    }
    Ok(Report::whole(rows))
}

/// A member of a consumer group.
#[derive(Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct MemberRow {
    /// Client id of the member.
    pub(crate) client_id: ClientId,
    /// Address of the member, `ip:port`.
    pub(crate) client_addr: String,
    /// Language of the client library.
    pub(crate) language: &'static str,
    /// Protocol version of the client library, such as `V4_9_7`.
    pub(crate) version: String,
    /// Whether the members are push or pull consumers.
    pub(crate) consume_type: &'static str,
    /// `CLUSTERING` or `BROADCASTING`.
    pub(crate) message_model: &'static str,
    /// Where a new consumer group starts.
    pub(crate) consume_from_where: &'static str,
    /// Filter expression for each topic.
    pub(crate) subscriptions: BTreeMap<TopicName, String>,
}

fn rows(online: ConsumerConnection) -> Vec<MemberRow> {
    let subscriptions: BTreeMap<TopicName, String> = online
        .subscription_table
        .into_iter()
        .map(|(topic, subscription)| (topic, subscription.sub_string))
        .collect_sorted();
    let row =
        |member: crate::engine::protocol::bodies::groups::connections::Connection| MemberRow {
            client_id: member.client_id,
            client_addr: member.client_addr,
            language: member.language.name(),
            version: version_name(member.version),
            consume_type: online.consume_type.name(),
            message_model: online.message_model.name(),
            consume_from_where: online.consume_from_where.name(),
            subscriptions: subscriptions.clone(),
        };
    let mut rows: Vec<MemberRow> = online.connection_set.into_iter().map(row).collect();
    rows.order_by(|a, b| a.client_id.cmp(&b.client_id));
    rows
}

impl View for MemberRow {
    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("CLIENT", |r: &Self| r.client_id.to_string()),
            Column::text("ADDRESS", |r| r.client_addr.clone()),
            Column::text("LANGUAGE", |r| r.language.to_owned()),
            Column::text("VERSION", |r| r.version.clone()),
            Column::text("MODEL", |r| r.message_model.to_owned()),
            Column::text("SUBSCRIPTIONS", |r| {
                let pairs = r.subscriptions.iter().map(|(topic, what)| format!("{topic}={what}"));
                pairs.collect::<Vec<_>>().join(",")
            }),
            Column::text("TYPE", |r: &Self| r.consume_type.to_owned()).wide(),
            Column::text("FROM", |r: &Self| r.consume_from_where.to_owned()).wide(),
        ]
    }

    fn name(&self) -> String {
        self.client_id.to_string()
    }
}

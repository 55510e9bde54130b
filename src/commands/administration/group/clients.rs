//! `rmq group clients`: show the members of a consumer group that are online.

use std::collections::BTreeMap;

use serde::Serialize;

use rmq_admin::Admin;
use rmq_cli::client_errors::never_online;
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::report::{Report, Rows};
use rmq_cli::output::view::{Column, View};
use rmq_protocol::bodies::groups::connections::ConsumerConnection;
use rmq_protocol::names::{ClientId, GroupName, TopicName};
use rmq_protocol::version::version_name;
use rmq_util::text::escaping::one_line;

/// List the online members of a consumer group
///
/// SUBSCRIPTIONS are those of each member. They must be the same in all rows, or the members drop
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
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<MemberRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        cli.out.report(fetch(cli, &self.group, self.broker.as_deref())?)
    }
}

pub fn fetch(cli: &Cli, group: &str, broker: Option<&str>) -> Rows<MemberRow> {
    let group = GroupName::from(group);
    let rows = cli.look(async |admin| {
        let online = match broker {
            Some(address) => admin.group_connections_at(&group, address).await,
            None => admin.group_connections(&group).await,
        };
        let mut rows =
            online.map_err(|error| never_online(&group, error))?.map(rows).unwrap_or_default();
        if rows.len() > 1 {
            add_profiles(cli, &admin, &group, &mut rows).await?;
        }
        Ok(rows)
    })?;

    if rows.is_empty() {
        cli.out.note(&format!("Consumer group {group} has no members online"));
    }
    Ok(Report::whole(rows))
}

/// Replaces the settings and subscriptions in each row by those of the member itself. Without this, each
/// row has the values from the last heartbeat of any member.
async fn add_profiles(
    cli: &Cli,
    admin: &Admin,
    group: &GroupName,
    rows: &mut [MemberRow],
) -> CommandResult {
    // No lag is needed here, so `Reported` skips the correction of Apache's offsets.
    let mut state = admin
        .with_reported_lag()
        .group_snapshot(Some(group))
        .await?
        .groups
        .remove(group)
        .unwrap_or_default();
    // Ask the members themselves if the brokers do not know the subscriptions of each member. The
    // console never asks applications.
    if cli.may_ask_members() && state.may_hide_disagreement() {
        admin.ask_members(group, &mut state).await;
    }

    let profiles = state.profiles();
    for row in rows {
        let Some(profile) =
            profiles.iter().find(|profile| profile.clients.contains(&row.client_id))
        else {
            let client = one_line(&row.client_id);
            cli.out.warn(&format!(
                "the subscriptions of {client} are not known; it is shown with those of its group"
            ));
            continue;
        };

        row.consume_type = profile.consume_type.name();
        row.message_model = profile.message_model.name();
        let subscriptions = profile.subscriptions.iter();
        row.subscriptions = subscriptions
            .map(|subscription| (subscription.topic.clone(), subscription.sub_string.clone()))
            .collect();
    }
    Ok(())
}

/// A member of a consumer group.
#[derive(Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MemberRow {
    /// Client id of the member.
    pub client_id: ClientId,
    /// Address of the member, `ip:port`.
    pub client_addr: String,
    /// Language of the client library.
    pub language: &'static str,
    /// Protocol version of the client library, such as `V4_9_7`.
    pub version: String,
    /// Whether the member is a push or a pull consumer.
    pub(crate) consume_type: &'static str,
    /// `CLUSTERING` or `BROADCASTING`.
    pub(crate) message_model: &'static str,
    /// Where a new consumer group starts.
    pub(crate) consume_from_where: &'static str,
    /// Filter expression for each topic.
    pub subscriptions: BTreeMap<TopicName, String>,
}

fn rows(online: ConsumerConnection) -> Vec<MemberRow> {
    let subscriptions: BTreeMap<TopicName, String> = online
        .subscription_table
        .into_iter()
        .map(|(topic, subscription)| (topic, subscription.sub_string))
        .collect();
    let row = |member: rmq_protocol::bodies::groups::connections::Connection| MemberRow {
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
    rows.sort_by(|a, b| a.client_id.cmp(&b.client_id));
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
                let pairs =
                    r.subscriptions.iter().map(|(topic, filter)| format!("{topic}={filter}"));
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

//! `rmq group delete`: delete a consumer group.

use super::describe::unknown;
use super::state;
use crate::commands::administration::reach::Reach;
use crate::commands::cli::command::{Command, JsonForm};
use crate::commands::cli::error::{CommandResult, Kind};
use crate::commands::cli::invocation::Cli;
use crate::commands::cli::target::TargetArgs;
use crate::commands::cli::values::counted;
use crate::commands::output::changes::{ChangeRow, Way, carry_out};
use crate::engine::admin::Admin;
use crate::engine::admin::servers::Target;
use crate::engine::admin::toolkit::masters::missed::Missed;
use crate::engine::admin::toolkit::masters::object::Kind as ObjectKind;
use crate::engine::client::error::ClientError;
use crate::engine::protocol::names::TopicName;
use crate::engine::protocol::names::{GroupName, dead_letter_topic};

/// Delete a consumer group
///
/// Deletes the group from all masters that have it. Offsets, retry topic and dead-letter topic are
/// kept unless you add --offsets or --topics. Stop all members first: the next heartbeat of a
/// member creates the group again.
#[derive(Debug, clap::Args)]
pub struct GroupDelete {
    /// Name of the consumer group
    group: String,
    #[command(flatten)]
    target: TargetArgs,
    /// Also delete the offsets of the consumer group
    #[arg(long)]
    offsets: bool,
    /// Also delete the retry topic and dead-letter topic of the group
    #[arg(long)]
    topics: bool,
    /// Show the planned changes without applying them
    #[arg(long)]
    dry_run: bool,
}

impl Command for GroupDelete {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq group delete my-group --dry-run",
        "rmq group delete my-group --offsets --topics --yes",
    ];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<ChangeRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        let group = GroupName::from(self.group.as_str());
        cli.with_admin(async |admin| {
            let masters = self.target.masters(&admin).await?;
            let mut known = admin.group_configs(&group).await?;
            known.retain(|row| masters.iter().any(|master| master.address == row.address));
            if known.is_empty() {
                return Err(unknown(&group));
            }
            let plan = known.iter().map(|row| {
                let before = row.config.as_ref().map_or("unknown".to_owned(), state);
                ChangeRow::planned(&row.broker_name, row.address.as_str(), Some(before), None)
            });
            let plan: Vec<ChangeRow> = plan.collect();
            let online = admin.group_connections(&group).await.ok().flatten();
            if let Some(online) = online.filter(|online| !online.connection_set.is_empty()) {
                let members = counted(online.connection_set.len(), "member");
                cli.out.warn(&format!(
                    "consumer group {group} has {members} online, which will create it again"
                ));
            }
            // Only the settings of the group show which topics have its POP retries.
            let mut topics = if self.topics { admin.retry_topics().await? } else { Vec::new() };
            topics.retain(|(_, owner)| *owner == group);
            let question = self.question(&plan);
            let way = Way { dry_run: self.dry_run, question: Some(&question) };
            let reach = Reach::begin(cli, &admin, &self.target, self.dry_run).await?;
            let changes = [Missed::deleted(ObjectKind::Group.named(&group))];
            let mut ending = carry_out(cli, plan.clone(), way, async {
                let mut outcomes = Vec::new();
                for row in &plan {
                    let broker = Target::Broker(row.address.clone());
                    outcomes.extend(admin.group_delete(&broker, &group, self.offsets).await?);
                }
                Ok(outcomes)
            })
            .await;
            if ending.is_ok() && self.topics && !self.dry_run {
                let retries = topics.into_iter().map(|(topic, _)| topic);
                ending = delete_topics(
                    cli,
                    &admin,
                    retries.chain([dead_letter_topic(&group)]).collect(),
                )
                .await;
            }
            reach.end(ending, &changes).await
        })
    }
}

async fn delete_topics(cli: &Cli, admin: &Admin, topics: Vec<TopicName>) -> CommandResult {
    for topic in topics {
        match admin.topic_route(&topic).await {
            // The topic does not exist. For example, a group has no dead-letter topic
            // before its first dead letter.
            Err(ClientError::NoRoute { .. }) => continue,
            route => drop(route?),
        }
        let deleted = admin.topic_delete(&topic, None).await?;
        crate::commands::output::changes::conclude_outcomes(&deleted.brokers)?;
        cli.out.note(&format!("Deleted topic {topic}"));
    }
    Ok(())
}

impl GroupDelete {
    fn question(&self, plan: &[ChangeRow]) -> String {
        let brokers: Vec<&str> = plan.iter().map(|row| row.server.as_str()).collect();
        let more = match (self.offsets, self.topics) {
            (true, true) => " with its offsets, retry topic and dead-letter topic",
            (true, false) => " with its offsets",
            (false, true) => " with its retry topic and dead-letter topic",
            (false, false) => "",
        };
        format!("Delete consumer group {}{more} on {}?", self.group, brokers.join(", "))
    }
}

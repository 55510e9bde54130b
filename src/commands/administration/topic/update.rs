//! `rmq topic update`: change the settings of existing topics.

use std::collections::BTreeSet;

use super::settings::TopicSettings;
use super::several::{TopicChange, TopicChanges, WITH_SEVERAL};
use crate::consumer_wait::SkipWait;
use crate::without_default;
use rmq_admin::toolkit::masters::missed::Missed;
use rmq_admin::toolkit::masters::object::Kind as ObjectKind;
use rmq_admin::topics::change::{self, TopicSpec};
use rmq_admin::{Admin, for_many};
use rmq_cli::change::{ChangeRun, servers_of};
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::changes::{ChangeRow, Way};
use rmq_cli::target::TargetArgs;
use rmq_cli::topic_patterns;
use rmq_protocol::names::TopicName;
use rmq_util::text::escaping::quoted;

/// Change the queues, permission, type or retention of topics
///
/// Settings that you do not specify stay as they are on each broker. To reduce the number of queues
/// without losing messages, first lower --write-queues. Lower --read-queues after consumers have
/// read the remaining messages. Producers get added queues when the online consumers read them, which
/// takes Java clients up to a minute.
///
/// With --retention, brokers purge older messages every 5 s, whether or not they were read. They spare the
/// unread messages of a group that is marked with `rmq group keep`. `rmq limit set` limits the rates of a topic.
#[derive(Debug, clap::Args)]
#[command(mut_group("settings", |group| group.required(true)), mut_args = without_default)]
#[command(mut_arg("queues", |queues| queues.conflicts_with_all(["read_queues", "write_queues"])))]
#[command(override_usage = "rmq topic update <OPTIONS> <TOPIC>...")]
pub struct TopicUpdate {
    /// Names of topics, or patterns such as 'Order*'
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    #[command(flatten)]
    target: TargetArgs,
    #[command(flatten)]
    settings: TopicSettings,
    #[command(flatten)]
    skip_wait: SkipWait,
    /// Show the planned changes without applying them
    #[arg(long)]
    dry_run: bool,
}

impl Command for TopicUpdate {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq topic update TopicTest --queues 16 --dry-run",
        "rmq topic update TopicTest --perm r",
        "rmq topic update 'Topic*' --retention 6h --yes",
    ];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] =
        &[JsonForm::rows::<ChangeRow>(""), JsonForm::rows::<TopicChange>(WITH_SEVERAL)];

    fn run(self, cli: &Cli) -> CommandResult {
        cli.change(self.dry_run, async |run| {
            let topics =
                topic_patterns::expand(&run.admin, &self.topics, self.target.cluster()).await?;
            let updates = existing(run, &self.target, &topics).await?;
            carry_out(run, &self.topics, &self.settings, &self.skip_wait, updates).await
        })
    }
}

/// Applies `change` to the settings of `topic` on each selected master that has the topic.
pub async fn update(
    cli: &Cli,
    admin: &Admin,
    topic: &TopicName,
    target: &TargetArgs,
    dry_run: bool,
    change: impl Fn(&mut TopicSpec),
) -> CommandResult {
    ChangeRun::with(cli, admin, dry_run, async |run| {
        let mut updates = existing(run, target, std::slice::from_ref(topic)).await?;
        updates.iter_mut().for_each(|update| change(&mut update.new));
        let words = [topic.to_string()];
        carry_out(run, &words, &TopicSettings::default(), &SkipWait::default(), updates).await
    })
    .await
}

/// Returns the current settings of `topics` on the selected masters that have them. `topics` must be sorted.
async fn existing(
    run: &ChangeRun<'_>,
    target: &TargetArgs,
    topics: &[TopicName],
) -> CommandResult<Vec<change::TopicUpdate>> {
    let admin = &run.admin;
    let views = for_many(topics.to_vec(), |topic| {
        let admin = admin.clone();
        async move { admin.view_of_topic(&topic).await }
    });
    let views = views.await.into_iter().collect::<Result<Vec<_>, _>>()?;
    // Through a proxy, the routes of the named topics are the only way to find the brokers.
    let selected = target.view_of_masters(&admin.about_topics(topics)).await?;

    let mut holders = BTreeSet::new();
    for (topic, view) in topics.iter().zip(&views) {
        let masters = run.add_to_scope(selected.clone().within(view));
        holders.extend(masters.into_iter().map(|master| (topic.clone(), master)));
        run.record_for_absent_masters([Missed::changed(ObjectKind::Topic.named(topic))]);
    }

    let masters = BTreeSet::from_iter(holders.iter().map(|(_, master)| master.clone()));
    let mut updates = admin.topic_updates(&Vec::from_iter(masters), topics).await?;
    updates.retain(|update| {
        update.old.is_some() && holders.contains(&(update.new.topic.clone(), update.master.clone()))
    });

    let found = BTreeSet::from_iter(updates.iter().map(|update| &update.new.topic));
    if let Some(topic) = topics.iter().find(|topic| !found.contains(topic)) {
        let headline = format!("topic `{topic}` does not exist on the selected masters");
        return Err(
            CommandError::not_found(headline).hint(format!("rmq topic route {}", quoted(topic)))
        );
    }
    Ok(updates)
}

async fn carry_out(
    run: &ChangeRun<'_>,
    words: &[String],
    settings: &TopicSettings,
    skip_wait: &SkipWait,
    mut updates: Vec<change::TopicUpdate>,
) -> CommandResult {
    let dry_run = run.is_preview;
    let rows = settings.plan(run, &mut updates).await?.confirm(run.cli, dry_run)?;
    let options = Way { dry_run, question: None };
    if !options.is_only_shown(&rows) {
        run.confirm_with_cluster_check(&servers_of(&rows), None)?;
    }
    TopicChanges { words, skip_wait, updates, rows }.apply(run, dry_run).await
}

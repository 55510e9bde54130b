//! `rmq topic delete`: delete a topic.

use std::collections::BTreeMap;

use super::several::{self, TopicChange, WITH_SEVERAL};
use super::state_of;
use super::unread::warn_of_deletions;
use crate::missing::nothing_to_delete;
use rmq_admin::for_many;
use rmq_admin::servers::BrokerAt;
use rmq_admin::servers::cluster_view::ClusterView;
use rmq_admin::servers::outcome::Outcome;
use rmq_admin::toolkit::masters::missed::Missed;
use rmq_admin::view::TopicDeleted;
use rmq_cli::change::ChangeRun;
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::changes::{ChangeRow, conclude_outcomes};
use rmq_cli::topic_patterns;
use rmq_client::error::ClientError;
use rmq_protocol::bodies::route::TopicRouteData;
use rmq_protocol::name_rules::is_system_topic;
use rmq_protocol::names::TopicName;
use rmq_util::text::escaping::quoted;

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
    /// Skip topics that do not exist, and patterns that match none
    #[arg(long)]
    if_exists: bool,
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

        cli.change(self.dry_run, async |run| self.delete(run).await)
    }
}

fn question(topics: &[TopicName], plan: &[TopicChange]) -> String {
    let mut brokers = Vec::from_iter(plan.iter().map(|row| row.change.server.as_str()));
    brokers.sort();
    brokers.dedup();
    let brokers = brokers.join(", ");
    let names = topics.join(", ");
    match topics.len() {
        1 => format!("Delete topic {names} with all its messages on {brokers}?"),
        count => format!("Delete {count} topics ({names}) with all their messages on {brokers}?"),
    }
}

impl TopicDelete {
    /// Deletes the named topics after one confirmation. Deletes nothing if one of them does not
    /// exist.
    async fn delete(&self, run: &ChangeRun<'_>) -> CommandResult {
        let ChangeRun { cli, admin, .. } = run;
        let cluster = self.cluster.as_deref();
        let topics = if self.if_exists {
            topic_patterns::resolve(admin, &self.topics, cluster).await?.topics
        } else {
            topic_patterns::expand(admin, &self.topics, cluster).await?
        };
        let routes = for_many(topics.clone(), |topic| {
            let admin = admin.clone();
            async move { admin.route_and_view(&topic).await }
        });

        let mut holders = BTreeMap::new();
        let mut plan = Vec::new();
        let mut unknown = None;
        for (topic, route) in topics.iter().zip(routes.await) {
            match route.and_then(|(route, view)| self.plan(run, &route, view)) {
                Ok((masters, rows)) => {
                    holders.insert(topic.clone(), masters);
                    plan.extend(TopicChange::all_of(topic, rows));
                }
                // The view of a topic lacks the clusters that do not have the topic.
                Err(error @ (ClientError::NoRoute { .. } | ClientError::NoCluster { .. })) => {
                    unknown.get_or_insert(error);
                }
                Err(error) => return Err(error.into()),
            }
        }

        if let Some(error) = unknown {
            if !self.if_exists {
                return Err(self.with_hint_for_existing(error.into(), holders.keys()));
            }
            // A misspelt cluster has no topics either, but is an error.
            if let Some(cluster) = cluster {
                drop(admin.for_auxiliary_query().view().await?.in_cluster(cluster)?);
            }
        }
        let topics = Vec::from_iter(holders.keys().cloned());
        if topics.is_empty() {
            let error =
                CommandError::not_found(format!("there is no topic {}", self.topics.join(" or ")));
            return nothing_to_delete(cli, self.if_exists, error);
        }
        if run.is_reviewed() {
            warn_of_deletions(cli, admin, &holders).await?;
        }
        if self.dry_run {
            return several::print(cli, &self.topics, plan);
        }

        let brokers = Vec::from_iter(plan.iter().map(|row| row.change.server.as_str()));
        run.confirm_with_cluster_check(&brokers, Some(&question(&topics, &plan)))?;
        run.record_for_absent_masters(topics.iter().flat_map(Missed::topic_deleted));
        self.report(cli, plan, admin.delete_topics_on(&holders).await)
    }

    /// Prints a row for each broker and name server in `results`, with the old state from `plan`.
    /// Fails if a deletion has failed; the error is `Partial` if a topic failed as a whole while
    /// other topics have results.
    fn report(
        &self,
        cli: &Cli,
        plan: Vec<TopicChange>,
        results: Vec<Result<TopicDeleted, ClientError>>,
    ) -> CommandResult {
        let mut before = BTreeMap::new();
        for TopicChange { topic, change } in plan {
            before.insert((topic, change.address), change.before);
        }

        let mut done = Vec::new();
        let mut outcomes = Vec::new();
        let mut first_error = None;
        for result in results {
            let TopicDeleted { topic, brokers, name_servers } = match result {
                Ok(deleted) => deleted,
                Err(error) => {
                    first_error.get_or_insert(error);
                    continue;
                }
            };
            for outcome in brokers.into_iter().chain(name_servers) {
                let before = before.remove(&(topic.clone(), outcome.address.clone())).flatten();
                done.push(TopicChange { topic: topic.clone(), change: row(&outcome, before) });
                outcomes.push(outcome);
            }
        }

        if let Some(error) = first_error {
            return several::fail_after(cli, &done, error.into());
        }
        several::print(cli, &self.topics, done)?;
        conclude_outcomes(&outcomes)
    }

    /// Returns the masters in the `route` of a topic, and a row for each.
    fn plan(
        &self,
        run: &ChangeRun<'_>,
        route: &TopicRouteData,
        mut view: ClusterView,
    ) -> Result<(Vec<BrokerAt>, Vec<ChangeRow>), ClientError> {
        if let Some(cluster) = &self.cluster {
            view = view.in_cluster(cluster)?;
        }
        let masters = run.add_to_scope(view.masters());
        let rows = masters.iter().map(|master| {
            let queues = route.queue_datas.iter().find(|queues| queues.broker_name == master.name);
            ChangeRow::planned(&master.name, &master.address, queues.map(state_of), None)
        });
        let rows = rows.collect();
        Ok((masters, rows))
    }

    /// Adds a hint with the command that deletes the `existing` topics. An interrupted run may have deleted the others.
    fn with_hint_for_existing<'t>(
        &self,
        error: CommandError,
        existing: impl Iterator<Item = &'t TopicName>,
    ) -> CommandError {
        let mut words = Vec::from_iter(existing.map(|topic| quoted(topic).to_string()));
        if words.is_empty() {
            return error;
        }
        words.extend(self.cluster.iter().map(|cluster| format!("--cluster {}", quoted(cluster))));
        error.hint(format!(
            "nothing was deleted; for the topics that exist: `rmq topic delete {}`",
            words.join(" ")
        ))
    }
}

fn row(outcome: &Outcome, before: Option<String>) -> ChangeRow {
    let server = outcome.broker_name.as_ref().map_or("namesrv".to_owned(), ToString::to_string);
    let address = outcome.address.clone();
    let change = ChangeRow { server, address, before, after: None, result: "done", error: None };
    change.with_outcome(outcome)
}

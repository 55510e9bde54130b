//! `rmq group losses` and `rmq group acknowledge`: list and acknowledge the messages that groups have lost.

use rmq_admin::Admin;
use rmq_admin::ResultSummary;
use rmq_admin::groups::snapshot::GroupState;
use rmq_admin::groups::trouble::LossRow;
use rmq_admin::servers::BrokerAt;
use rmq_admin::topics::tables::is_user_group;
use rmq_cli::change::ChangeRun;
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::changes::ChangeRow;
use rmq_cli::output::changes::Conclude;
use rmq_protocol::bodies::snapshots::{GroupOnBroker, Loss};
use rmq_protocol::headers::rmq_only::AcknowledgeLossesHeader;
use rmq_protocol::names::GroupName;
use rmq_util::tasks::join_all;

/// List the messages that consumer groups have not got, and why
///
/// CAUSE is expired (the broker deleted them), stranded (in a queue that consumers do not read), damaged
/// or filtered (a member wanted them, but the one that read them did not); or,
/// by an operator, skipped, purged, deleted (with their topic) or unblocked (now dead letters). Apache keeps no
/// ledger: it shows expired messages only until the group moves on.
#[derive(Debug, clap::Args)]
pub struct GroupLosses {
    /// Only this consumer group
    group: Option<String>,
}

impl Command for GroupLosses {
    const EXAMPLES: &'static [&'static str] =
        &["rmq group losses", "rmq group losses my-group -o json"];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<LossRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        let rows: Vec<LossRow> = cli.inquire(async |admin| {
            if let Some(group) = &self.group {
                let state = known_state(&admin, &group.as_str().into()).await?;
                warn_of_apache(&admin, &state);
                return Ok(state.losses());
            }

            let snapshot = admin.with_reported_lag().group_snapshot(None).await?;
            snapshot.groups.values().for_each(|state| warn_of_apache(&admin, state));
            snapshot.gaps.iter().for_each(|gap| admin.add_gap(gap.clone()));
            Ok(snapshot
                .groups
                .iter()
                .filter(|(group, _)| is_user_group(group))
                .flat_map(|(_, state)| state.losses())
                .collect())
        })?;

        if rows.is_empty() {
            cli.out.note("No losses are known");
        }
        cli.out.list(&rows)
    }
}

fn warn_of_apache(admin: &Admin, state: &GroupState) {
    if state.is_on_apache {
        admin.warn("Apache keeps no ledger: a loss shows only until its group moves on".to_owned());
    }
}

/// Returns the state of `group`. Fails if no broker that responds knows the group.
pub(crate) async fn known_state(admin: &Admin, group: &GroupName) -> CommandResult<GroupState> {
    known(group, admin.group_state(group).await?)
}

/// Like [`known_state`], for a change on the masters of `group`, or only on `broker`.
pub(super) async fn state_to_change(
    run: &ChangeRun<'_>,
    group: &GroupName,
    broker: Option<&str>,
) -> CommandResult<GroupState> {
    let mut view = run.admin.view_of_group(group).await?.masters();
    if let Some(broker) = broker {
        view = view.affected_by(&|master| *master.name == *broker);
    }
    let snapshot = run.admin.group_snapshot_on(run.add_to_scope(view), Some(group)).await;
    known(group, run.admin.state_in(snapshot, group))
}

fn known(group: &GroupName, state: GroupState) -> CommandResult<GroupState> {
    if state.parts.is_empty() {
        let mut responses = ResultSummary::default();
        responses.add(group, state.failure());
        responses.conclude("consumer groups have incomplete data")?;
        return Err(super::describe::unknown(group));
    }
    Ok(state)
}

/// Acknowledge the losses of a consumer group
///
/// `rmq doctor` then stops reporting them. `rmq group losses` lists them for 30 days.
#[derive(Debug, clap::Args)]
pub struct GroupAcknowledge {
    /// Name of the consumer group
    group: String,
    /// Only in this topic
    #[arg(short, long, value_name = "TOPIC")]
    topic: Option<String>,
    /// Only on the broker with this name
    #[arg(short, long, value_name = "NAME")]
    broker: Option<String>,
    /// Only with this cause
    #[arg(long, value_name = "CAUSE", value_parser = ["expired", "stranded", "damaged", "filtered", "other"])]
    cause: Option<String>,
    /// Show what would change, and change nothing
    #[arg(long)]
    dry_run: bool,
}

impl Command for GroupAcknowledge {
    const EXAMPLES: &'static [&'static str] =
        &["rmq group acknowledge my-group --dry-run", "rmq group acknowledge my-group"];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<ChangeRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        let group = GroupName::from(self.group.as_str());
        cli.change(self.dry_run, async |run| {
            let admin = &run.admin;
            let state = state_to_change(run, &group, self.broker.as_deref()).await?;

            let mut plan = Vec::new();
            let mut selections = Vec::new();
            for (broker, part) in &state.parts {
                let losses = self.selected(broker, part)?;
                // The request names the time of the newest selected loss, so that later losses stay
                // unacknowledged.
                let Some(until) = losses.iter().map(|loss| loss.time).max() else { continue };
                let lost = losses.iter().map(|loss| loss.messages).fold(0, i64::saturating_add);
                plan.push(ChangeRow::planned(
                    &broker.name,
                    &broker.address,
                    Some(format!("{lost} lost")),
                    Some("acknowledged".to_owned()),
                ));

                let topic = self.topic.as_deref().map(Into::into);
                let selection = AcknowledgeLossesHeader {
                    group: group.clone(),
                    until,
                    topic,
                    cause: self.cause.clone(),
                };
                selections.push((broker, selection));
            }

            if plan.is_empty() {
                warn_of_apache(admin, &state);
                cli.out.note("No new losses");
            }

            let ending = run.carry_out(plan, None, async {
                join_all(
                    selections
                        .into_iter()
                        .map(|(broker, selection)| admin.acknowledge_losses(broker, selection)),
                )
                .await
                .concat()
            });
            match ending.await {
                Err(error) if state.is_on_apache => Err(error.hint(
                    "Apache keeps no ledger: the finding ends when the group consumes again",
                )),
                ending => ending,
            }
        })
    }
}

impl GroupAcknowledge {
    /// Returns the unacknowledged losses on `broker` that the options select.
    fn selected<'p>(
        &self,
        broker: &BrokerAt,
        part: &'p GroupOnBroker,
    ) -> CommandResult<Vec<&'p Loss>> {
        if self.broker.as_deref().is_some_and(|name| *broker.name != *name) {
            return Ok(Vec::new());
        }

        let new = || part.losses.iter().filter(|(.., loss)| !loss.acknowledged);
        let selected = new().filter(|(topic, _, loss)| {
            self.topic.as_deref().is_none_or(|only| **topic == *only)
                && self.cause.as_deref().is_none_or(|only| loss.cause.name() == only)
        });
        let selected = Vec::from_iter(selected.map(|(.., loss)| loss));

        // A broker without profiles is older than the fields for topic and cause, and would ignore them.
        if part.profiles.is_none() && !selected.is_empty() && selected.len() < new().count() {
            let headline = format!("{} can only acknowledge all losses of a group", broker.name);
            return Err(CommandError::failed(headline).hint("leave out --topic and --cause"));
        }
        Ok(selected)
    }
}

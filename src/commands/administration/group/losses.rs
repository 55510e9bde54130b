//! `rmq group losses` and `rmq group acknowledge`: the ledger of the messages that groups have not got.

use crate::commands::cli::command::{Command, JsonForm};
use crate::commands::cli::error::{CommandResult, Kind};
use crate::commands::cli::invocation::Cli;
use crate::commands::cli::values::local_time;
use crate::commands::output::changes::{ChangeRow, Way, carry_out, conclude};
use crate::commands::output::view::{Column, View};
use crate::engine::admin::Admin;
use crate::engine::admin::groups::survey::GroupState;
use crate::engine::admin::groups::trouble::LossRow;
use crate::engine::admin::topics::tables::is_user_group;
use crate::engine::protocol::names::GroupName;
use crate::engine::util::generics::join_all;

/// List the messages that consumer groups have not got, and why
///
/// CAUSE is expired (the broker deleted them), stranded (in a queue that consumers do not read) or damaged; or,
/// by an operator, skipped, purged, deleted (with their topic) or unblocked (now dead letters). Apache keeps no
/// ledger: it shows expired messages only until the group moves on.
#[derive(Debug, clap::Args)]
pub(crate) struct GroupLosses {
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
                return Ok(known_state(&admin, &group.as_str().into()).await?.losses());
            }
            let survey = admin.survey(None).await?;
            survey.failures.iter().for_each(|(_, failure)| admin.note_gap(&failure.message));
            Ok(survey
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

/// Fails if no broker that answers knows `group`.
pub(in crate::commands::administration) async fn known_state(
    admin: &Admin,
    group: &GroupName,
) -> CommandResult<GroupState> {
    let state = admin.group_state(group).await?;
    if state.parts.is_empty() {
        conclude(
            "consumer groups have incomplete data",
            [(group.as_str(), state.failure.as_ref())].into_iter(),
        )?;
        return Err(super::describe::unknown(group));
    }
    Ok(state)
}

impl View for LossRow {
    const SPARE: &'static [&'static str] = &["LAST", "BROKER"];

    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("GROUP", |r: &Self| r.group.to_string()),
            Column::text("TOPIC", |r| r.topic.to_string()),
            Column::text("BROKER", |r| r.broker_name.to_string()),
            Column::text("CAUSE", |r| r.cause.name().to_owned()),
            Column::number("MESSAGES", |r| r.messages.to_string()),
            Column::text("LAST", |r| local_time(r.last)),
            Column::text("STATE", |r| if r.acknowledged { "known" } else { "new" }.to_owned()),
        ]
    }

    fn name(&self) -> String {
        self.group.to_string()
    }
}

/// Acknowledge the losses of a consumer group
///
/// `rmq doctor` then stops reporting them. `rmq group losses` lists them for 30 days.
#[derive(Debug, clap::Args)]
pub(crate) struct GroupAcknowledge {
    /// Name of the consumer group
    group: String,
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
        cli.inquire_and_change(self.dry_run, async |admin| {
            let (state, mut plan, mut seen) =
                (known_state(&admin, &group).await?, Vec::new(), Vec::new());
            for (broker, part) in &state.parts {
                let new =
                    || part.losses.iter().map(|(.., loss)| loss).filter(|loss| !loss.acknowledged);
                let Some(until) = new().map(|loss| loss.time).max() else { continue };
                let before = format!(
                    "{} lost",
                    new().map(|loss| loss.messages).fold(0, i64::saturating_add)
                );
                plan.push(ChangeRow::planned(
                    &broker.name,
                    &broker.address,
                    Some(before),
                    Some("acknowledged".to_owned()),
                ));
                seen.push((broker, until));
            }
            if plan.is_empty() {
                cli.out.note("No new losses");
            }
            let ending =
                carry_out(cli, plan, Way { dry_run: self.dry_run, question: None }, async {
                    Ok(join_all(
                        seen.into_iter()
                            .map(|(broker, until)| admin.acknowledge_losses(broker, &group, until)),
                    )
                    .await
                    .concat())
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

//! `rmq broker retire`: move the waiting messages of a broker to the other masters, so that it can be removed.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::Serialize;

use super::give_up::GivenUp;
use super::leaving::{Leaving, subject};
use crate::consumer_wait::{SkipWait, require_readers};
use rmq_admin::namesrv::ORDER_TOPIC_CONFIG;
use rmq_admin::toolkit::apply::plan::{Action, Difference};
use rmq_admin::toolkit::masters::join::order_without;
use rmq_admin::toolkit::masters::missed::Missed;
use rmq_admin::toolkit::masters::plan::{Plan, listed};
use rmq_admin::toolkit::masters::wait::DEFAULT_WAIT;
use rmq_admin::toolkit::masters::{Master, Masters};
use rmq_admin::toolkit::retire::obstacle::Obstacle;
use rmq_admin::toolkit::retire::{Retirement, RetirementOptions};
use rmq_admin::toolkit::transfer::cluster_handle::is_temporary;
use rmq_admin::toolkit::transfer::holdings::{Holding, Reason};
use rmq_admin::{Admin, ResultSummary};
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::changes::Conclude;
use rmq_cli::output::changes::conclude_outcomes;
use rmq_cli::output::report::abridged;
use rmq_cli::output::view::{Column, View};
use rmq_cli::values::{duration, or_dash};
use rmq_protocol::names::{GroupName, TopicName};
use rmq_util::text::escaping::quoted;

/// Empty a broker by moving its waiting messages to the other masters
///
/// Makes the broker read-only, as `rmq broker drain` does. Unread messages then move into the retry topics
/// of exactly the groups that have not read them. Delayed messages keep their times, and dead letters stay
/// dead letters. Ordered groups, broadcasts and open transactions are waited for. Messages that nobody
/// has read stay behind only with --give-up. Consumed messages are not moved, so they
/// cannot be replayed afterwards. After an interruption, run the command again.
#[derive(Debug, clap::Args)]
pub struct BrokerRetire {
    /// Name of the broker
    broker: String,
    /// Also move the messages of this group, which the preview waits for in doubt; can be repeated
    #[arg(long = "move", value_name = "GROUP")]
    forced: Vec<String>,
    /// Leave up to COUNT unread messages of TOPIC behind; TOPIC@GROUP for a broadcast; can be repeated
    #[arg(long, value_name = "TOPIC=COUNT", value_parser = GivenUp::parse)]
    give_up: Vec<GivenUp>,
    #[command(flatten)]
    wait: SkipWait,
    /// Time without a new message before the broker can go; clients ask for routes every 30 s
    #[arg(long, value_name = "TIME", default_value = "35s", value_parser = duration)]
    idle: Duration,
    /// Longest time for the command [default: no limit]
    #[arg(long, value_name = "TIME", value_parser = duration)]
    patience: Option<Duration>,
    /// Show what would be moved, waited for and lost, and change nothing
    #[arg(long)]
    dry_run: bool,
}

impl Command for BrokerRetire {
    const EXAMPLES: &'static [&'static str] =
        &["rmq broker retire broker-a --dry-run", "rmq broker retire broker-a --patience 1h --yes"];
    const EXITS: &'static [Kind] = &[
        Kind::Failed,
        Kind::NotFound,
        Kind::Partial,
        Kind::Unreachable,
        Kind::Refused,
        Kind::Interrupted,
    ];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<RetireRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        let retry_hint = format!("to continue: `rmq broker retire {}`", quoted(&self.broker));

        let retired = cli.with_admin(async |admin| {
            let mut leaving =
                Leaving::find(cli, admin, &self.broker, !self.dry_run, &self.give_up).await?;
            let forced = self.forced.iter().map(|group| GroupName::from(&**group)).collect();
            let terms = RetirementOptions { grace: self.idle, forced };
            let mut retirement =
                Retirement::new(leaving.cluster.clone(), leaving.name.clone(), terms).await?;

            let handover = self.preview(cli, &leaving, &retirement).await?;
            if self.dry_run {
                return Ok(());
            }

            cli.confirm(&format!("Retire broker {}?", leaving.name))?;
            let limit = self.patience.unwrap_or(Duration::MAX);
            let work = Box::pin(self.retire(cli, &mut leaving, &mut retirement, &handover));
            let ended = tokio::time::timeout(limit, work).await;
            ended.map_err(|_| {
                let headline = format!("broker {} is not empty after {limit:?}", self.broker);
                leaving.unfinished(headline, &retry_hint)
            })?
        });

        retired.map_err(|error| match error.kind {
            Kind::Interrupted if !self.dry_run => error.hint(retry_hint),
            _ => error,
        })
    }
}

impl BrokerRetire {
    /// Prints the planned actions. Returns the changes that the other masters need first.
    async fn preview(
        &self,
        cli: &Cli,
        leaving: &Leaving<'_>,
        retirement: &Retirement,
    ) -> CommandResult<Plan> {
        let masters = &retirement.masters;
        let master = masters.named(&leaving.name)?;
        self.check(&leaving.cluster.admin, masters, master).await?;

        let mut rows = Vec::new();
        for holding in leaving.cluster.holdings(&leaving.name).await? {
            let mut row = RetireRow::of(&holding, retirement.obstacle(&holding).await?);
            if leaving.is_given_up(&holding) {
                row.action = "give up";
                row.cause = None;
            }
            rows.push(row);
        }

        for (topic, messages) in &master.stored {
            if *messages > 0 && master.topic(topic).is_some() {
                rows.push(RetireRow::of_history(topic, *messages));
            }
        }
        cli.out.list(&rows)?;

        let handover = masters.plan_handover(master);
        let mut created = handover.differences();
        created.retain(|difference| difference.action == Action::Create);
        if !created.is_empty() {
            cli.out.note(&format!("The other masters get: {}", listed(created.iter().map(named))));
        }

        leaving.warn_of_order(masters)?;
        cli.out.note(&format!(
            "Afterwards, the consumed messages of {} cannot be replayed or found, and its delayed messages cannot be recalled by their handles",
            leaving.name
        ));
        Ok(handover)
    }

    /// Fails if no other master can take the messages, if `--move` names an unknown group, or if the broker has
    /// missed a change, such as a deletion, that decides which messages are moved.
    async fn check(&self, admin: &Admin, masters: &Masters, master: &Master) -> CommandResult {
        let name = master.name();
        if masters.successors_of(name).is_empty() {
            return Err(CommandError::failed(format!("{name} is the last writable master"))
                .hint("start another broker, and run `rmq broker join BROKER`"));
        }

        let is_unknown =
            |group: &&String| masters.all.iter().all(|other| other.group(group).is_none());
        if let Some(group) = self.forced.iter().find(is_unknown) {
            let headline = format!("consumer group `{group}` does not exist");
            return Err(CommandError::not_found(headline).hint("rmq group list"));
        }

        let mut overdue = masters.overdue(admin).await?;
        overdue.retain(|missed| {
            missed.broker == *name && !matches!(missed.change, Missed::Setting(_))
        });
        let mut causes = Vec::from_iter(overdue.iter().map(ToString::to_string));
        for drift in masters.drifts() {
            if drift.is_deleted && drift.was_missed_by(master) && !drift.subject.kind.is_of_rights()
            {
                causes.push(format!("{} was deleted, and is still on {name}", drift.subject));
            }
        }

        if causes.is_empty() {
            return Ok(());
        }
        Err(CommandError::failed(format!(
            "{name} has missed changes that decide what is to be moved"
        ))
        .because(abridged(causes))
        .hint("`rmq doctor --rule change-missed` shows the commands for them"))
    }

    /// Prepares the other masters with `handover`, makes the leaving broker read-only, moves its
    /// messages until none is needed, and marks the broker as retired.
    async fn retire(
        &self,
        cli: &Cli,
        leaving: &mut Leaving<'_>,
        retirement: &mut Retirement,
        handover: &Plan,
    ) -> CommandResult {
        // The other masters need the topics and groups before messages can move there.
        let admin = &leaving.cluster.admin.clone();
        let result =
            self.wait.carry_out(cli, admin, &retirement.masters, handover, DEFAULT_WAIT).await;
        require_readers(&result.awaited)?;
        let mut responses = ResultSummary::default();
        for (change, failure) in handover.differences().iter().zip(result.failures) {
            responses.add(&named(change), failure.as_ref());
        }
        responses.conclude("changes of the other masters failed")?;
        // From here on, the retirement takes the settings of groups only from the other masters.
        retirement.is_handed_over = true;

        leaving.stop_writes(leaving.writable_nodes().await).await?;
        let mut reported = BTreeSet::new();
        while let Some(held) = leaving.poll(self.idle).await? {
            if move_out(cli, retirement, &held, &mut reported).await? == 0 {
                leaving.pause().await;
            }
        }

        // Read the masters again, and give the groups an offset in their retry topics on another
        // master. A later retirement needs these offsets to see that offline groups read their
        // retries.
        retirement.refresh().await?;
        retirement.pass_on_readers().await?;
        let moved = retirement.moved.iter().filter(|(_, count)| **count > 0);
        let moved =
            Vec::from_iter(moved.map(|(reason, count)| format!("{count} {}", reason.words())));
        if !moved.is_empty() {
            cli.out.note(&format!("Moved {}", moved.join(", ")));
        }

        // Remove the broker from the queue lists of ordered topics.
        for (topic, order) in admin.kv_list(ORDER_TOPIC_CONFIG).await? {
            if let Some(rest) = order_without(&order, &leaving.name).filter(|rest| !rest.is_empty())
            {
                conclude_outcomes(&admin.kv_put(ORDER_TOPIC_CONFIG, &topic, &rest).await)?;
            }
        }

        leaving.declare_removable().await
    }
}

/// Moves all messages in `held` that can be moved, and returns their number. Prints each obstacle once.
async fn move_out(
    cli: &Cli,
    retirement: &mut Retirement,
    held: &[Holding],
    reported: &mut BTreeSet<String>,
) -> CommandResult<u64> {
    if held.is_empty() {
        return Ok(0);
    }
    // Read the current state of the masters. After a temporary error, the caller tries again.
    match retirement.refresh().await {
        Err(error) if is_temporary(&error) => return Ok(0),
        refreshed => refreshed?,
    }

    let mut count = 0;
    for holding in held {
        let Some(obstacle) = retirement.obstacle(holding).await? else {
            count += retirement.move_out(holding).await?;
            retirement.warnings.drain(..).for_each(|warning| cli.out.warn(&warning));
            continue;
        };
        let line = format!("Waiting for the {}: {}", subject(holding), explained(obstacle));
        if reported.insert(line.clone()) {
            cli.out.note(&line);
        }
    }
    Ok(count)
}

fn explained(obstacle: Obstacle) -> String {
    let advice = match obstacle {
        Obstacle::Broadcast | Obstacle::OfflineBroadcast | Obstacle::NoReader => " (see --give-up)",
        _ if obstacle.can_be_forced() => " (see --move)",
        _ => "",
    };
    format!("{}{advice}", obstacle.words())
}

/// `topic Orders on broker-b`.
fn named(Difference { kind, name, broker_name, .. }: &Difference) -> String {
    let place = broker_name.as_ref().map(|broker| format!(" on {broker}"));
    format!("{kind} {name}{}", place.unwrap_or_default())
}

/// Messages on the broker, and what happens to them.
#[derive(Serialize, schemars::JsonSchema)]
struct RetireRow {
    /// Why they are needed; null for the row with all stored messages of a topic.
    reason: Option<Reason>,
    /// Number of messages.
    messages: i64,
    /// The consumer group that needs them, if they are for one group.
    group: Option<GroupName>,
    /// Their topic; null for delayed messages and transactions.
    topic: Option<TopicName>,
    /// `move`, `wait`, `give up`, or `no replay` for the messages that go with the broker.
    action: &'static str,
    /// Why they are waited for.
    cause: Option<String>,
}

impl RetireRow {
    fn of(holding: &Holding, obstacle: Option<Obstacle>) -> Self {
        let Holding { reason, messages, group, topic } = holding.clone();
        let action = if obstacle.is_some() { "wait" } else { "move" };
        Self {
            reason: Some(reason),
            messages,
            group,
            topic,
            action,
            cause: obstacle.map(explained),
        }
    }

    fn of_history(topic: &TopicName, messages: i64) -> Self {
        let topic = Some(topic.clone());
        Self { reason: None, messages, group: None, topic, action: "no replay", cause: None }
    }
}

impl View for RetireRow {
    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("HOLDS", Self::name),
            Column::number("MESSAGES", |r| r.messages.to_string()),
            Column::text("GROUP", |r| or_dash(r.group.as_ref())),
            Column::text("TOPIC", |r| or_dash(r.topic.as_ref())),
            Column::text("ACTION", |r| match &r.cause {
                Some(cause) => format!("{}: {cause}", r.action),
                None => r.action.to_owned(),
            }),
        ]
    }

    fn name(&self) -> String {
        self.reason.map_or("stored messages", Reason::words).to_owned()
    }
}

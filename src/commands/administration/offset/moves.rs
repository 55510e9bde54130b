//! Plans, shows and applies changes to the offsets of a consumer group.

use std::collections::BTreeSet;

use serde::Serialize;

use super::new_group::NewGroup;
use super::received::{GroupProgress, Received};
use rmq_admin::Admin;
use rmq_admin::groups::moving::OffsetChange;
use rmq_admin::groups::offset::{Goal, Place};
use rmq_admin::servers::BrokerAt;
use rmq_admin::servers::outcome::Failure;
use rmq_admin::toolkit::masters::missed::Missed;
use rmq_admin::{ResultSummary, impl_result_row};
use rmq_cli::change::ChangeRun;
use rmq_cli::error::{CommandError, CommandResult};
use rmq_cli::invocation::Cli;
use rmq_cli::output::changes::Conclude;
use rmq_cli::output::changes::{UNCHANGED, WOULD_CHANGE};
use rmq_cli::output::view::{AnyRow, Column, View};
use rmq_cli::target::TargetArgs;
use rmq_cli::values::{counted, or_dash};
use rmq_client::error::ClientError;
use rmq_protocol::names::{BrokerName, GroupName, MessageQueue, QueueId, QueueOffset, TopicName};
use rmq_protocol::request::responses::ResponseCode;
use rmq_util::clock::TimestampMs;
use rmq_util::tasks::join_all;
use rmq_util::text::escaping::quoted;

/// Result for a queue whose offset the online members were asked to change.
const REQUESTED: &str = "told";

/// A queue in which the offset of a consumer group changes, or would change.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct OffsetMove {
    /// The topic.
    pub topic: TopicName,
    /// Name of the broker.
    pub broker_name: BrokerName,
    /// Id of the queue.
    pub queue_id: QueueId,
    /// Old offset; null if the group had none.
    pub before: Option<QueueOffset>,
    /// New offset.
    pub after: Option<QueueOffset>,
    /// Number of messages between the two offsets: skipped if positive, consumed again if negative.
    pub by: Option<i64>,
    /// `done`, `told` (online members were asked to change their offsets), `would change`,
    /// `unchanged` or `failed`.
    pub result: &'static str,
    /// Why the offset was not changed.
    pub error: Option<String>,
    #[serde(skip)]
    pub(crate) failure: Option<Failure>,
    /// The offset of the oldest message. A group without an offset has its lag from there on.
    #[serde(skip)]
    oldest: QueueOffset,
    /// The offset after the newest message.
    #[serde(skip)]
    end: QueueOffset,
    /// Number of received messages after the old offset that the change makes due again.
    #[serde(skip)]
    reopened: i64,
}

impl_result_row! { OffsetMove: broker_name, failure; }

impl OffsetMove {
    /// Creates the row for a planned change.
    pub fn planned(place: &Place, after: QueueOffset) -> Self {
        let before = place.stored;
        let result = if before == Some(after) { UNCHANGED } else { WOULD_CHANGE };
        let by = before.map(|before| after.since(before));
        let row = Self::failed(place.queue.clone(), None);
        Self { before, after: Some(after), by, result, oldest: place.min, end: place.max, ..row }
    }

    /// Creates the row for a queue whose offsets are not known because of `failure`.
    pub fn failed(queue: MessageQueue, failure: Option<Failure>) -> Self {
        let MessageQueue { topic, broker_name, queue_id } = queue;
        let error = failure.as_ref().map(|failure| failure.message.clone());
        Self {
            topic,
            broker_name,
            queue_id,
            before: None,
            after: None,
            by: None,
            result: "failed",
            error,
            failure,
            oldest: QueueOffset(0),
            end: QueueOffset(0),
            reopened: 0,
        }
    }

    /// The offset from which the group has its lag before the change.
    fn start(&self) -> QueueOffset {
        self.before.unwrap_or(self.oldest)
    }

    /// Cancels a planned change that would skip messages.
    fn keep_from_skipping(&mut self) {
        let skips =
            self.after.is_some() && self.before.is_none_or(|before| Some(before) < self.after);
        if skips {
            self.after = self.before;
            self.by = self.before.map(|_| 0);
            self.result = UNCHANGED;
        }
    }

    /// A group can be ahead of its stored offset. Online members commit late, and a gRPC or POP group
    /// keeps its offset at the first open message. A move to that offset makes the messages after it
    /// due again, so it is a change. So is a move `backward_only` to one of them; it goes to the
    /// offset, and skips no open message.
    fn reopen_received(&mut self, received: Received, backward_only: bool) {
        let (Some(before), Some(after)) = (self.before, self.after) else { return };
        let count = match received {
            Received::ByMembers { count } if before < self.end => count,
            Received::BeforeStop { count, acknowledged } if acknowledged > 0 => count,
            Received::ByMembers { .. } | Received::BeforeStop { .. } => return,
        };

        if after == before || (backward_only && (before..before.plus(count)).contains(&after)) {
            self.after = Some(before);
            self.by = Some(0);
            self.result = WOULD_CHANGE;
            self.reopened = match received {
                Received::ByMembers { count } => count,
                Received::BeforeStop { acknowledged, .. } => acknowledged,
            };
        }
    }

    /// Whether [`OffsetMove::reopen_received`] can change this row.
    fn may_reopen(&self, backward_only: bool) -> bool {
        self.by.is_some_and(|by| by == 0 || (backward_only && by > 0))
    }

    pub fn queue(&self) -> MessageQueue {
        let topic = self.topic.clone();
        let broker_name = self.broker_name.clone();
        MessageQueue { topic, broker_name, queue_id: self.queue_id }
    }

    /// `None` unless the row plans a change.
    fn change(&self) -> Option<OffsetChange> {
        if self.result != WOULD_CHANGE {
            return None;
        }
        Some(OffsetChange { queue: self.queue(), before: self.before, after: self.after? })
    }

    /// Records the outcome of the change. `success` is the result to show if there is no `failure`.
    fn record_outcome(&mut self, success: &'static str, failure: Option<Failure>) {
        self.result = if failure.is_some() { "failed" } else { success };
        self.error = failure.as_ref().map(|failure| failure.message.clone());
        if failure.is_some() {
            self.after = self.before;
            self.by = None;
        }
        self.failure = failure;
    }
}

impl View for OffsetMove {
    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("TOPIC", |r: &Self| r.topic.to_string()),
            Column::text("BROKER", |r| r.broker_name.to_string()),
            Column::number("QUEUE", |r| r.queue_id.to_string()),
            Column::number("BEFORE", |r| or_dash(r.before)),
            Column::number("AFTER", |r| or_dash(r.after)),
            Column::number("CHANGE", |r| or_dash(r.by.map(|by| format!("{by:+}")))),
            Column::text("RESULT", |r| match &r.error {
                Some(error) => format!("{}: {error}", r.result),
                // Scripts read `told` from the JSON output.
                None if r.result == REQUESTED => "requested".to_owned(),
                None => r.result.to_owned(),
            }),
        ]
    }

    fn name(&self) -> String {
        format!("{}:{}:{}", self.topic, self.broker_name, self.queue_id)
    }

    fn for_console(&self) -> Option<AnyRow> {
        Some(Box::new(self.clone()))
    }
}

/// The purpose of a plan, where it changes how the plan is applied.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Move,
    /// The new offsets are relative to the old ones. Such a plan must not be applied twice, so it needs all
    /// queues, and prints a command that completes it after an interruption.
    Shift,
    /// The group may be new, and is then created.
    Prepare,
    /// Like `Prepare`, but the user expects the group to exist.
    Restore,
}

/// A planned change of a group's offsets.
pub struct Plan<'p> {
    /// The group.
    pub group: &'p GroupName,
    /// The topics.
    pub topics: &'p [TopicName],
    /// The position to move to. `None` for offsets that were copied from another group, or that
    /// change in some queues only.
    pub goal: Option<Goal>,
    /// Whether queues in which the group has not reached `goal` stay as they are.
    pub backward_only: bool,
    /// Whether to show the plan and change nothing.
    pub dry_run: bool,
    /// The queues, with their old and new offsets.
    pub moves: Vec<OffsetMove>,
}

impl Plan<'_> {
    /// Shows the plan if this is a dry run or nothing changes. Otherwise asks for confirmation,
    /// changes the offsets, and shows the outcome for each queue.
    ///
    /// Online members of the group are asked to change their offsets themselves.
    ///
    /// # Errors
    /// The user does not confirm, a queue failed, or members are online and no request can move them to
    /// `goal`.
    pub async fn carry_out(self, cli: &Cli, admin: &Admin) -> CommandResult {
        ChangeRun::with(cli, admin, self.dry_run, async |run| {
            self.carry_out_in(run, &TargetArgs::of_cluster(None), Purpose::Move).await
        })
        .await
    }

    /// Like [`Plan::carry_out`], on the masters of `target`.
    pub(crate) async fn carry_out_in(
        mut self,
        run: &ChangeRun<'_>,
        target: &TargetArgs,
        purpose: Purpose,
    ) -> CommandResult {
        let ChangeRun { cli, admin, .. } = run;
        let is_shift = purpose == Purpose::Shift;
        let masters = self.select_masters(run, target, is_shift).await?;
        let has_members = self.adjust_to_group(admin, &masters).await?;
        // Apache's proxy does not list the members that connect to brokers directly.
        if !has_members && let Some(hidden) = admin.hidden_members(&masters[0].address).await {
            cli.out.warn(&format!("{}; they would undo this change", hidden.message));
        }

        let mut new_group = None;
        if matches!(purpose, Purpose::Prepare | Purpose::Restore) && !has_members {
            new_group = NewGroup::on(run, &masters, self.group, self.has_offsets()).await?;
        }
        if purpose == Purpose::Restore && new_group.as_ref().is_some_and(NewGroup::is_unknown) {
            let group = self.group;
            cli.out
                .warn(&format!("consumer group {group} does not exist; this command creates it"));
        }

        let moves_nothing = self.moves.iter().all(|row| row.result != WOULD_CHANGE);
        let changes_nothing = moves_nothing && new_group.is_none();
        // A shift is not applied if a queue has failed, because a second run would shift the other
        // queues twice.
        if self.dry_run || changes_nothing || (is_shift && self.conclude().is_err()) {
            cli.out.list(&self.moves)?;
            return self.conclude();
        }

        let brokers = Vec::from_iter(self.moves.iter().map(|row| row.broker_name.as_str()));
        run.confirm_with_cluster_check(&brokers, Some(&self.question()))?;

        let finish = is_shift.then(|| {
            let commands = self.commands_for(|row| row.after.unwrap_or(row.start()));
            format!("do not shift again; finish with {commands}")
        });
        if let Some(finish) = &finish {
            cli.out.note(&cli.suggestion(&format!("If this is interrupted, {finish}")));
        }

        let mut undo = self.commands_for(OffsetMove::start);
        if let Some(new_group) = new_group
            && new_group.create(run).await?
        {
            undo = new_group.undo(undo);
        }

        if has_members {
            self.notify_members(run, &masters).await;
        } else {
            self.store(run, &masters).await;
        }

        cli.out.list(&self.moves)?;
        let has_changed = self.moves.iter().any(|row| matches!(row.result, "done" | REQUESTED));
        if has_changed && !undo.is_empty() {
            let step = if has_members { "stop the members and run" } else { "run" };
            cli.out.note(&cli.suggestion(&format!("To undo this, {step} {undo}")));
        }
        self.conclude().map_err(|error| CommandError { hint: finish.or(error.hint), ..error })
    }

    /// Returns the masters of the topics within `target`, and drops the queues of other masters.
    async fn select_masters(
        &mut self,
        run: &ChangeRun<'_>,
        target: &TargetArgs,
        needs_all: bool,
    ) -> CommandResult<Vec<BrokerAt>> {
        let mut masters = BTreeSet::new();
        for topic in self.topics {
            let view = target.view_of_topic(&run.admin, topic).await?;
            if needs_all && !self.dry_run {
                view.clone().require_all()?;
            }
            masters.extend(run.add_to_scope(view));
            run.record_for_absent_masters([Missed::Offsets {
                group: self.group.clone(),
                topic: topic.clone(),
            }]);
        }

        self.moves.retain(|row| masters.iter().any(|master| master.name == row.broker_name));
        if self.moves.is_empty() {
            return Err(CommandError::not_found("the selected masters have no such queue")
                .hint("`rmq topic status TOPIC` shows the queues"));
        }
        Ok(Vec::from_iter(masters))
    }

    fn has_offsets(&self) -> bool {
        self.moves.iter().any(|row| row.before.is_some())
    }

    /// Adjusts the moves to what the group has received beyond its stored offsets, and to
    /// `backward_only`. Returns the result of [`Plan::check_members`].
    async fn adjust_to_group(
        &mut self,
        admin: &Admin,
        masters: &[BrokerAt],
    ) -> CommandResult<bool> {
        let Self { group, backward_only, .. } = *self;
        let may_reopen = self.moves.iter().filter(|row| row.may_reopen(backward_only));
        let names = BTreeSet::from_iter(may_reopen.map(|row| &row.broker_name));
        let asked = Vec::from_iter(masters.iter().filter(|master| names.contains(&master.name)));

        let (has_members, progress) = tokio::join!(
            self.check_members(admin, masters),
            GroupProgress::on_rmq(admin, group, &asked)
        );
        let has_members = has_members?;
        let mut progress = progress?;
        if has_members && backward_only {
            // Apache 5 also knows how far the members have read.
            progress = GroupProgress::on_all(admin, group, &asked).await?;
        }

        for row in &mut self.moves {
            row.reopen_received(progress.received(&row.queue(), has_members), backward_only);
            if backward_only {
                row.keep_from_skipping();
            }
        }
        Ok(has_members)
    }

    /// Returns whether the group has members on `masters`. Fails if it has members that cannot be asked to move.
    async fn check_members(&self, admin: &Admin, masters: &[BrokerAt]) -> CommandResult<bool> {
        let counts = masters.iter().map(|master| members_on(admin, self.group, &master.address));
        let mut members = 0;
        for count in join_all(counts).await {
            members = members.max(count?);
        }

        let can_notify = self.goal.is_some_and(Goal::can_be_told);
        if members > 0 && !can_notify {
            let group = self.group;
            let members = counted(members, "member");
            let headline = format!("consumer group `{group}` has {members} online");
            return Err(CommandError::failed(headline)
                .because("online members would overwrite the new offsets with their own")
                .hint(
                    "stop them first; --to TIME, --to first and --to last also work online, for all queues",
                ));
        }
        Ok(members > 0)
    }

    fn question(&self) -> String {
        let topics = match self.topics {
            [topic] => format!("topic {topic}"),
            topics => counted(topics.len(), "topic"),
        };

        let changes = self.moves.iter().filter_map(|row| Some(row.after?.since(row.start())));
        let skipped = changes.clone().filter(|by| *by > 0).fold(0, i64::saturating_add);
        let repeated = changes.filter(|by| *by < 0).fold(0, i64::saturating_sub);
        let repeated =
            self.moves.iter().map(|row| row.reopened).fold(repeated, i64::saturating_add);
        format!(
            "Change the offsets of consumer group {} in {topics}? Messages to skip: {skipped}, to consume again: {repeated}.",
            self.group
        )
    }

    /// Returns one `rmq offset reset` command in backticks for each topic. The commands are safe to repeat.
    /// They move each queue with a planned change to the offset that `offset_of` selects.
    fn commands_for(&self, offset_of: fn(&OffsetMove) -> QueueOffset) -> String {
        let changes = Vec::from_iter(self.moves.iter().filter(|row| row.result == WOULD_CHANGE));
        let commands = changes.chunk_by(|a, b| a.topic == b.topic).map(|rows| {
            let places = rows.iter().map(|row| (&row.broker_name, row.queue_id, offset_of(row)));
            reset_command(self.group, &rows[0].topic, places)
        });
        Vec::from_iter(commands).join(" and ")
    }

    /// Stores the new offsets on the brokers. The group must have no members online.
    async fn store(&mut self, run: &ChangeRun<'_>, masters: &[BrokerAt]) {
        let changes = Vec::from_iter(self.moves.iter().filter_map(OffsetMove::change));
        let mut failures = run.admin.move_offsets(self.group, &changes).await;

        // Apache 5.3 stores no offsets on a master that lacks the group.
        let lacks_group = Some(ResponseCode::SubscriptionGroupNotExist.code());
        let is_refused = |failure: &Option<Failure>| {
            failure.as_ref().is_some_and(|failure| failure.code == lacks_group)
        };
        if failures.iter().any(is_refused) && NewGroup::complete(run, masters, self.group).await {
            failures = run.admin.move_offsets(self.group, &changes).await;
        }

        let planned = self.moves.iter_mut().filter(|row| row.result == WOULD_CHANGE);
        for (row, failure) in planned.zip(failures) {
            row.record_outcome("done", failure);
        }
    }

    /// Asks the online members to move to the goal, with one request for each topic and master.
    async fn notify_members(&mut self, run: &ChangeRun<'_>, masters: &[BrokerAt]) {
        let ChangeRun { cli, admin, .. } = run;
        let goal = match self.goal {
            // Brokers map a time to the nearest message. For a future time, that would repeat the last message.
            Some(Goal::Time(time)) if time >= TimestampMs::now() => Goal::Latest,
            Some(goal) => goal,
            None => return,
        };

        let mut moves = std::mem::take(&mut self.moves);
        for rows in moves.chunk_by_mut(|a, b| a.topic == b.topic && a.broker_name == b.broker_name)
        {
            let Some(master) = masters.iter().find(|master| master.name == rows[0].broker_name)
            else {
                continue;
            };
            let failure =
                self.notify_members_on(admin, master, rows, goal).await.err().map(Failure::from);
            for row in rows.iter_mut().filter(|row| row.failure.is_none()) {
                row.record_outcome(REQUESTED, failure.clone());
            }
        }
        self.moves = moves;

        let check = match self.topics {
            [topic] => format!("offset show {} {}", quoted(self.group), quoted(topic)),
            _ => format!("group progress {}", quoted(self.group)),
        };
        cli.out.note(&format!(
            "The online members were asked to change their offsets. Check the result with `rmq {check}`"));
    }

    /// Asks the members to move in `rows`, which are the queues of one topic on `master`.
    async fn notify_members_on(
        &self,
        admin: &Admin,
        master: &BrokerAt,
        rows: &[OffsetMove],
        goal: Goal,
    ) -> Result<(), ClientError> {
        // Such a broker would also move forwards, so it gets only the queues that move back.
        if self.backward_only && admin.abilities(&master.address).await?.holds_resets() {
            for change in rows.iter().filter_map(OffsetMove::change) {
                admin.reset_queue_at(&master.address, self.group, &change).await?;
            }
            return Ok(());
        }
        admin.tell_members_on(master, self.group, &rows[0].topic, goal, !self.backward_only).await
    }

    fn conclude(&self) -> CommandResult {
        ResultSummary::of(&self.moves).conclude("queues failed")
    }
}

/// Returns the number of members of `group` on the broker at `address`.
async fn members_on(admin: &Admin, group: &GroupName, address: &str) -> Result<usize, ClientError> {
    match admin.members_at(group, address).await {
        // Without this right, the lack of a retry topic still shows that the group was never online.
        Err(error) if error.is_refused() => members(admin, group).await,
        online => Ok(online?.map_or(0, |online| online.connection_set.len())),
    }
}

/// Returns the number of members of `group` that are online; 0 if the group has never been online.
async fn members(admin: &Admin, group: &GroupName) -> Result<usize, ClientError> {
    match admin.group_connections(group).await {
        Ok(online) => Ok(online.map_or(0, |online| online.connection_set.len())),
        Err(ClientError::NoRoute { .. }) => Ok(0),
        Err(error) => Err(error),
    }
}

/// Runs `plan`, which reads offsets on all brokers of a topic. Absent brokers are reported here only if it
/// fails. Otherwise [`Plan::carry_out_in`] reports those that the change affects.
pub(super) async fn planning<T>(
    admin: &Admin,
    plan: impl AsyncFnOnce(&Admin) -> CommandResult<T>,
) -> CommandResult<T> {
    let side = admin.for_auxiliary_query();
    plan(&side).await.inspect_err(|_| admin.adopt_gaps(&side))
}

/// Plans to move `group` to `goal` in all queues of `topic`. `is_new` allows a group that has not
/// stored an offset in the topic yet.
///
/// # Errors
/// The group has not stored an offset in the topic, no member is online, and `is_new` is not set.
pub async fn to_goal(
    admin: &Admin,
    group: &GroupName,
    topic: &TopicName,
    goal: Goal,
    is_new: bool,
) -> CommandResult<Vec<OffsetMove>> {
    let places = admin.places(group, topic).await?;

    let has_stored = |place: &Place| place.stored.is_some();
    let known = places.iter().any(|(_, place)| place.as_ref().map_or(true, has_stored));
    if !known && !is_new && members(admin, group).await? == 0 {
        let headline = format!("consumer group `{group}` has no offsets in topic `{topic}`");
        return Err(CommandError::not_found(headline)
            .hint("check the name with `rmq group list`, or add --new for a new consumer group"));
    }

    let mut moves = Vec::new();
    for (queue, place) in places {
        let moved = match place {
            Ok(place) => match admin.offset_of_goal(&place, goal).await {
                Ok(after) => OffsetMove::planned(&place, after),
                Err(error) => OffsetMove::failed(queue, Some(Failure::from(&error))),
            },
            Err(failure) => OffsetMove::failed(queue, Some(failure)),
        };
        moves.push(moved);
    }
    Ok(moves)
}

/// Returns the `rmq offset reset` command, in backticks, that moves `group` to these places in `topic`.
pub(crate) fn reset_command<'p>(
    group: &str,
    topic: &str,
    places: impl Iterator<Item = (&'p BrokerName, QueueId, QueueOffset)>,
) -> String {
    let places = places.map(|(broker, queue, offset)| format!("{broker}:{queue}@{offset}"));
    let places = Vec::from_iter(places).join(",");
    format!(
        "`rmq offset reset {} {} --to-offsets {}`",
        quoted(group),
        quoted(topic),
        quoted(&places)
    )
}

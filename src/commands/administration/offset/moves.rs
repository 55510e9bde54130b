//! Plans, shows and applies changes to the offsets of a consumer group.

use std::collections::BTreeSet;

use super::new_group::NewGroup;
pub use super::queue_move::OffsetMove;
use super::queue_move::REQUESTED;
use super::received::GroupProgress;
use rmq_admin::Admin;
use rmq_admin::ResultSummary;
use rmq_admin::groups::offset::{Goal, Place};
use rmq_admin::groups::online_reset::OnlineReset;
use rmq_admin::servers::BrokerAt;
use rmq_admin::servers::outcome::Failure;
use rmq_admin::toolkit::masters::missed::Missed;
use rmq_cli::change::ChangeRun;
use rmq_cli::error::{CommandError, CommandResult};
use rmq_cli::invocation::Cli;
use rmq_cli::output::changes::Conclude;
use rmq_cli::output::changes::{UNCHANGED, WOULD_CHANGE};
use rmq_cli::target::TargetArgs;
use rmq_cli::values::counted;
use rmq_client::error::ClientError;
use rmq_protocol::names::{BrokerName, GroupName, QueueId, QueueOffset, TopicName};
use rmq_protocol::request::responses::ResponseCode;
use rmq_util::clock::TimestampMs;
use rmq_util::tasks::join_all;
use rmq_util::text::escaping::quoted;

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

/// Who takes the new offsets of a group.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Members {
    /// No member is online, so the brokers store them.
    Offline,
    /// The online members get any offsets from their brokers.
    TakeOffsets,
    /// A broker moves its members only to a time.
    TakeTimes,
}

/// The offsets that a preview has shown, in the order of the queues.
#[derive(Clone)]
struct ShownOffsets {
    offsets: Vec<Option<QueueOffset>>,
    goal: Option<Goal>,
    planned: TimestampMs,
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
        let planned = self.follow_preview(cli)?;
        let members = self.adjust_to_group(admin, &masters).await?;
        let has_members = members != Members::Offline;
        if members == Members::TakeTimes && matches!(self.goal, Some(Goal::Time(_))) {
            cli.out.note("Some brokers move online members only to a time, so these can get some earlier messages too");
        }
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
            let is_planned = |row: &OffsetMove| row.result == WOULD_CHANGE;
            let commands = self.commands_for(is_planned, |row| row.after.unwrap_or(row.start()));
            format!("do not shift again; finish with {commands}")
        });
        if let Some(finish) = &finish {
            cli.out.note(&cli.suggestion(&format!("If this is interrupted, {finish}")));
        }

        if let Some(group) = &new_group
            && !group.create(run).await?
        {
            new_group = None;
        }
        if has_members {
            self.notify_members(run, &masters, planned).await;
        } else {
            self.store(run, &masters).await;
        }

        cli.out.list(&self.moves)?;
        if self.moves.iter().any(is_moved) {
            let mut undo = self.commands_for(is_moved, OffsetMove::start);
            match new_group {
                Some(group) => undo = group.undo(undo),
                None => self.offer_undo(cli),
            }
            let step =
                if members == Members::TakeTimes { "stop the members and run" } else { "run" };
            cli.out.note(&cli.suggestion(&format!("To undo this, {step} {undo}")));
        }
        self.conclude().map_err(|error| CommandError { hint: finish.or(error.hint), ..error })
    }

    /// Takes the offsets that an earlier preview has shown, or records those of this one. Returns when they were
    /// planned.
    fn follow_preview(&mut self, cli: &Cli) -> CommandResult<TimestampMs> {
        let queues = self.moves.iter().map(|row| (row.queue(), row.after.is_some()));
        cli.plan.rely_on("the queues", format!("{:?}", Vec::from_iter(queues)))?;

        let Some(shown) = cli.plan.shown::<ShownOffsets>() else {
            let offsets = self.moves.iter().map(|row| row.after).collect();
            let planned = TimestampMs::now();
            cli.plan.show(ShownOffsets { offsets, goal: self.goal, planned });
            return Ok(planned);
        };
        self.goal = shown.goal;
        for (row, offset) in self.moves.iter_mut().zip(shown.offsets) {
            if let Some(offset) = offset {
                row.move_to(offset);
            }
        }
        Ok(shown.planned)
    }

    fn offer_undo(&self, cli: &Cli) {
        let moved = self.moves.iter().filter(|row| is_moved(row));
        let places = moved.map(|row| {
            format!("{}/{}:{}@{}", row.topic, row.broker_name, row.queue_id, row.start())
        });
        let offsets = format!("--to-offsets={}", Vec::from_iter(places).join(","));
        cli.plan.offer_undo(["offset", "reset", &offsets, "--", self.group]);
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
    ) -> CommandResult<Members> {
        let Self { group, backward_only, .. } = *self;
        let may_reopen = self.moves.iter().filter(|row| row.may_reopen(backward_only));
        let names = BTreeSet::from_iter(may_reopen.map(|row| &row.broker_name));
        let asked = Vec::from_iter(masters.iter().filter(|master| names.contains(&master.name)));

        let (members, progress) = tokio::join!(
            self.check_members(admin, masters),
            GroupProgress::on_rmq(admin, group, &asked)
        );
        let members = members?;
        let has_members = members != Members::Offline;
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
        Ok(members)
    }

    /// Finds the members of the group on `masters`. Fails if it has members that cannot be asked to move.
    async fn check_members(&self, admin: &Admin, masters: &[BrokerAt]) -> CommandResult<Members> {
        let counts = masters.iter().map(|master| members_on(admin, self.group, &master.address));
        let mut members = 0;
        for count in join_all(counts).await {
            members = members.max(count?);
        }

        if members == 0 {
            return Ok(Members::Offline);
        }
        let mut take_offsets = true;
        for master in masters {
            take_offsets &= admin.abilities(&master.address).await?.resets_to_offsets;
        }

        let group = self.group;
        let headline =
            format!("consumer group `{group}` has {} online", counted(members, "member"));
        if take_offsets && admin.has_proxy_members(group).await {
            let cause = "members behind a proxy of Apache would not learn of the new offsets";
            return Err(CommandError::failed(headline).because(cause).hint("stop them first"));
        }
        if take_offsets {
            return Ok(Members::TakeOffsets);
        }
        if !self.goal.is_some_and(Goal::can_be_told) {
            return Err(CommandError::failed(headline)
                .because("online members would overwrite the new offsets with their own")
                .hint(
                    "stop them first; --to TIME, --to first and --to last also work online, for all queues",
                ));
        }
        Ok(Members::TakeTimes)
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
    /// They move each queue that `is_chosen` to the offset that `offset_of` selects.
    fn commands_for(
        &self,
        is_chosen: fn(&OffsetMove) -> bool,
        offset_of: fn(&OffsetMove) -> QueueOffset,
    ) -> String {
        let changes = Vec::from_iter(self.moves.iter().filter(|row| is_chosen(row)));
        let commands = changes.chunk_by(|a, b| a.topic == b.topic).map(|rows| {
            let places = rows.iter().map(|row| (&row.broker_name, row.queue_id, offset_of(row)));
            reset_command(self.group, &rows[0].topic, places)
        });
        Vec::from_iter(commands).join(" and ")
    }

    /// Stores the new offsets on the brokers. The group must have no members online.
    async fn store(&mut self, run: &ChangeRun<'_>, masters: &[BrokerAt]) {
        let changes = Vec::from_iter(self.moves.iter().filter_map(|row| row.change(WOULD_CHANGE)));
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

    /// Asks the online members to move, with one request for each topic and master.
    async fn notify_members(
        &mut self,
        run: &ChangeRun<'_>,
        masters: &[BrokerAt],
        planned: TimestampMs,
    ) {
        let ChangeRun { cli, admin, .. } = run;
        for rows in
            self.moves.chunk_by_mut(|a, b| a.topic == b.topic && a.broker_name == b.broker_name)
        {
            let with_result =
                |result| Vec::from_iter(rows.iter().filter_map(|row| row.change(result)));
            let changes = with_result(WOULD_CHANGE);
            let master = masters.iter().find(|master| master.name == rows[0].broker_name);
            let Some(master) = master.filter(|_| !changes.is_empty()) else { continue };

            let reset = OnlineReset {
                address: &master.address,
                group: self.group,
                topic: &rows[0].topic,
                changes,
                unchanged: with_result(UNCHANGED),
                goal: self.goal.unwrap_or(Goal::Earliest),
                planned,
                may_skip: !self.backward_only,
            };
            let sent = admin.move_members(&reset).await.map_err(Failure::from);
            for row in rows.iter_mut().filter(|row| row.failure.is_none()) {
                let is_planned = row.result == WOULD_CHANGE;
                match sent.as_ref().map(|offsets| offsets.get(&row.queue())) {
                    Ok(Some(offset)) if is_planned || row.before != Some(*offset) => {
                        row.move_to(*offset);
                        row.record_outcome(REQUESTED, None);
                    }
                    Ok(None) if is_planned => {
                        row.record_outcome(
                            REQUESTED,
                            Some(Failure::because("the broker has left this queue out")),
                        );
                    }
                    Err(failure) if is_planned => {
                        row.record_outcome(REQUESTED, Some(failure.clone()))
                    }
                    Ok(_) | Err(_) => {}
                }
            }
        }

        let check = match self.topics {
            [topic] => format!("offset show {} {}", quoted(self.group), quoted(topic)),
            _ => format!("group progress {}", quoted(self.group)),
        };
        cli.out.note(&format!(
            "The online members were asked to change their offsets. Check the result with `rmq {check}`"));
    }

    fn conclude(&self) -> CommandResult {
        ResultSummary::of(&self.moves).conclude("queues failed")
    }
}

fn is_moved(row: &OffsetMove) -> bool {
    matches!(row.result, "done" | REQUESTED)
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

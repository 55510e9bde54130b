//! `rmq group delete`: delete a consumer group.

use std::collections::{BTreeMap, BTreeSet};

use super::describe::unknown;
use super::state;
use crate::missing::nothing_to_delete;
use crate::offset::moves::reset_command;
use rmq_admin::Admin;
use rmq_admin::groups::change::group_deletion;
use rmq_admin::servers::BrokerAt;
use rmq_admin::servers::outcome::Outcome;
use rmq_admin::toolkit::masters::missed::Missed;
use rmq_admin::toolkit::masters::object::Kind as ObjectKind;
use rmq_cli::change::{ChangeRun, servers_of};
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::changes::{ChangeRow, conclude_outcomes, with_outcomes};
use rmq_cli::target::TargetArgs;
use rmq_cli::values::counted;
use rmq_client::error::ClientError;
use rmq_protocol::bodies::stats::ConsumeStats;
use rmq_protocol::names::{GroupName, TopicName, dead_letter_topic, is_group_topic, retry_topic};
use rmq_util::tasks::join_all;
use rmq_util::text::escaping::quoted;

/// Delete a consumer group
///
/// Deletes the group and its offsets from all masters that have it, and prints the command that
/// restores the offsets. Its retry topic and dead-letter topic are kept unless you add --topics.
/// Stop all members first: the next heartbeat of a member creates the group again.
#[derive(Debug, clap::Args)]
pub struct GroupDelete {
    /// Name of the consumer group
    group: String,
    #[command(flatten)]
    target: TargetArgs,
    /// Delete the offsets although members are online
    #[arg(long)]
    offsets: bool,
    /// Keep the offsets; a new group of this name continues there
    #[arg(long, conflicts_with = "offsets")]
    keep_offsets: bool,
    /// Also delete the retry topic and dead-letter topic of the group
    #[arg(long)]
    topics: bool,
    /// Succeed if the consumer group does not exist
    #[arg(long)]
    if_exists: bool,
    /// Show the planned changes without applying them
    #[arg(long)]
    dry_run: bool,
}

impl Command for GroupDelete {
    const EXAMPLES: &'static [&'static str] =
        &["rmq group delete my-group --dry-run", "rmq group delete my-group --topics --yes"];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<ChangeRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        cli.change(self.dry_run, async |run| self.delete(run).await)
    }
}

/// What happens to the offsets of the group on a master.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Offsets {
    Deleted,
    /// The user has asked for that.
    Kept,
    /// The command cannot delete them, for this reason.
    Staying(&'static str),
}

/// A master that has the group, or only its offsets.
struct Holder {
    master: BrokerAt,
    /// The settings of the group, in words.
    state: String,
    offsets: Offsets,
    /// Empty if the account may not read it.
    progress: ConsumeStats,
    /// Number of members that are online.
    members: usize,
}

/// What an absent master misses even if the group is created again: it keeps the offsets of the deleted one.
fn deleted_offsets(group: &GroupName, holders: &[Holder]) -> BTreeSet<Missed> {
    let deleting = holders.iter().filter(|holder| holder.offsets == Offsets::Deleted);
    let queues = deleting.flat_map(|holder| holder.progress.offset_table.keys());
    queues
        .map(|queue| Missed::Offsets { group: group.clone(), topic: queue.topic.clone() })
        .collect()
}

/// The retry topics and the dead-letter topic of `group`, each with those of `masters` that have it.
async fn topics_of(
    admin: &Admin,
    masters: &[BrokerAt],
    group: &GroupName,
    holders: &[Holder],
) -> CommandResult<Vec<(TopicName, Vec<BrokerAt>)>> {
    // The caller has already reported the absent masters that the deletion affects.
    let side = admin.for_auxiliary_query();
    let mut retries = side.retry_topics().await?;
    for gap in side.take_gaps().gaps {
        admin.add_gap(gap);
    }
    // `%RETRY%A_B` has the POP retries of group A in topic B, or the retries of a deleted group A_B.
    // Only in the first case does A have an offset there.
    let queues = || holders.iter().flat_map(|holder| holder.progress.offset_table.keys());
    retries.retain(|(topic, owner)| {
        let is_ambiguous = topic[retry_topic(owner).len()..].starts_with('_');
        owner == group && (!is_ambiguous || queues().any(|queue| queue.topic == *topic))
    });

    let mut found = Vec::new();
    for topic in retries.into_iter().map(|(topic, _)| topic).chain([dead_letter_topic(group)]) {
        let mut routed = admin.routed_masters(&topic).await?;
        routed.retain(|master| masters.contains(master));
        if !routed.is_empty() {
            found.push((topic, routed));
        }
    }
    Ok(found)
}

/// Says which messages of `group` nobody has consumed yet.
async fn note_messages(run: &ChangeRun<'_>, group: &GroupName, holders: &[Holder]) {
    let note = |what: String| run.cli.out.note(&format!("Consumer group {group} has {what}"));
    let unread = holders.iter().map(|holder| holder.progress.lag()).sum::<i64>();
    if unread > 0 {
        note(counted(unread as usize, "unread message"));
    }
    if !run.is_reviewed() {
        return;
    }
    match run.admin.for_auxiliary_query().waiting_retries(group, usize::MAX).await {
        Ok(0) => {}
        Ok(1) => note("1 waiting retry, which stays with its retry topic".to_owned()),
        Ok(count) => note(format!("{count} waiting retries, which stay with its retry topic")),
        Err(error) if error.is_beyond_account_or_version() => {}
        Err(error) => run.cli.out.warn(&format!("waiting retries are not counted: {error}")),
    }
}

impl GroupDelete {
    /// Deletes the group on the selected masters that have it, and with `--topics` also its topics.
    /// Fails with `NotFound` if no such master has the group.
    async fn delete(&self, run: &ChangeRun<'_>) -> CommandResult {
        let ChangeRun { cli, admin, .. } = run;
        let group = GroupName::from(self.group.as_str());
        let view = self.target.view_of_masters(admin).await?;
        // An absent master makes the result partial only if that master may have the group.
        let concerned = admin.view_of_group(&group).await?;
        let mut masters =
            run.add_to_scope(view.affected_by(&|master| concerned.absent().contains(master)));
        run.record_for_absent_masters([Missed::deleted(ObjectKind::Group.named(&group))]);

        let found = join_all(masters.iter().map(|master| self.find(admin, master, &group))).await;
        let found = admin.responding_brokers(&masters, found)?;
        let holders = Vec::from_iter(found.into_iter().filter_map(|(_, holder)| holder));
        if holders.is_empty() {
            return nothing_to_delete(cli, self.if_exists, unknown(&group));
        }
        run.record_for_absent_masters(deleted_offsets(&group, &holders));
        let plan = Vec::from_iter(holders.iter().map(|Holder { master, state, .. }| {
            ChangeRow::planned(&master.name, &master.address, Some(state.clone()), None)
        }));

        self.check_members(cli, &holders)?;
        let mut deletions = Vec::new();
        for Holder { master, offsets, .. } in &holders {
            let deletion = group_deletion(&group, *offsets == Offsets::Deleted);
            // Fail before any change if a broker would accept the request without doing all of it.
            admin.refuse_ignored(&master.address, &deletion).await?;
            deletions.push((master.clone(), vec![deletion]));
            if let Offsets::Staying(reason) = offsets {
                cli.out.warn(&format!("the offsets on {} stay, because {reason}", master.name));
            }
        }
        note_messages(run, &group, &holders).await;
        masters.retain(|master| holders.iter().any(|it| it.master.cluster == master.cluster));
        let topics = if self.topics {
            topics_of(admin, &masters, &group, &holders).await?
        } else {
            Vec::new()
        };
        if self.dry_run {
            topics
                .iter()
                .for_each(|(topic, _)| cli.out.note(&format!("Would delete topic {topic}")));
            return cli.out.list(&plan);
        }

        run.confirm_with_cluster_check(&servers_of(&plan), Some(&self.question(&holders)))?;
        // The group is deleted last: after an interruption, the same command finds its topics through it.
        for (topic, routed) in &topics {
            let deleted = admin.delete_topic_on(routed, topic).await?;
            conclude_outcomes(&[deleted.brokers, deleted.name_servers].concat())?;
            cli.out.note(&format!("Deleted topic {topic}"));
        }

        let outcomes = admin.change_servers(deletions).await;
        cli.out.list(&with_outcomes(&plan, &outcomes))?;
        if outcomes.iter().any(Outcome::is_done)
            && let Some(undo) = self.undo(&holders)
        {
            let create = format!("`rmq group create {}` with the former settings", quoted(&group));
            cli.out.note(&cli.suggestion(&format!("To undo this, run {create}, and {undo}")));
        }
        conclude_outcomes(&outcomes)
    }

    /// Returns `None` if `master` has nothing that the command would delete.
    async fn find(
        &self,
        admin: &Admin,
        master: &BrokerAt,
        group: &GroupName,
    ) -> Result<Option<Holder>, ClientError> {
        let address = &master.address;
        // An account can have the right to delete the group, and not to read it.
        let settings = unless_refused(admin.group_config_at(address, group).await)?;
        let progress = unless_refused(admin.group_stats_at(address, group).await)?;
        let members = unless_refused(admin.members_at(group, address).await)?;

        let offsets = if self.keep_offsets {
            Offsets::Kept
        } else if self.offsets {
            Offsets::Deleted
        } else if !admin.abilities(address).await?.deletes_offsets() {
            Offsets::Staying("its release of Apache RocketMQ cannot delete them")
        } else if members.is_none() {
            Offsets::Staying("this account cannot see whether members are online; add --offsets")
        } else {
            Offsets::Deleted
        };
        let progress = progress.unwrap_or_default();
        let state = match settings {
            None => "unknown".to_owned(),
            Some(Some(settings)) => state(&settings),
            Some(None) if offsets == Offsets::Deleted && !progress.offset_table.is_empty() => {
                "only offsets".to_owned()
            }
            Some(None) => return Ok(None),
        };
        let members = members.flatten().map_or(0, |online| online.connection_set.len());
        Ok(Some(Holder { master: master.clone(), state, offsets, progress, members }))
    }

    /// Members that stay online create the group again. Without its offsets, they can skip messages at their
    /// next start, so the user has to choose.
    fn check_members(&self, cli: &Cli, holders: &[Holder]) -> CommandResult {
        let Some(count @ 1..) = holders.iter().map(|holder| holder.members).max() else {
            return Ok(());
        };
        let members = counted(count, "member");
        let online = format!(
            "consumer group {} has {members} online, which will create it again",
            self.group
        );
        if !self.offsets && holders.iter().any(|holder| holder.offsets == Offsets::Deleted) {
            return Err(CommandError::usage(online)
                .hint("stop the members, or add --keep-offsets or --offsets"));
        }
        cli.out.warn(&online);
        Ok(())
    }

    fn question(&self, holders: &[Holder]) -> String {
        let brokers = Vec::from_iter(holders.iter().map(|holder| holder.master.name.as_str()));
        let with_offsets = holders.iter().any(|holder| holder.offsets == Offsets::Deleted);
        let more = match (with_offsets, self.topics) {
            (true, true) => " with its offsets, retry topic and dead-letter topic",
            (true, false) => " with its offsets",
            (false, true) => " with its retry topic and dead-letter topic",
            (false, false) => "",
        };
        format!("Delete consumer group {}{more} on {}?", self.group, brokers.join(", "))
    }

    /// The commands that restore the deleted offsets; `None` if there were none.
    fn undo(&self, holders: &[Holder]) -> Option<String> {
        let mut by_topic = BTreeMap::<_, Vec<_>>::new();
        for holder in holders.iter().filter(|holder| holder.offsets == Offsets::Deleted) {
            for (queue, progress) in holder.progress.offset_table.iter() {
                let place = (&queue.broker_name, queue.queue_id, progress.consumer_offset);
                by_topic.entry(&queue.topic).or_default().push(place);
            }
        }
        by_topic.retain(|topic, _| !(self.topics && is_group_topic(topic)));
        let commands = by_topic
            .into_iter()
            .map(|(topic, places)| reset_command(&self.group, topic, places.into_iter()));
        Some(Vec::from_iter(commands).join(" and ")).filter(|commands| !commands.is_empty())
    }
}

/// Turns a refusal for lack of rights into `None`.
fn unless_refused<T>(result: Result<T, ClientError>) -> Result<Option<T>, ClientError> {
    match result {
        Err(error) if error.is_refused() => Ok(None),
        result => result.map(Some),
    }
}

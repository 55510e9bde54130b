//! Events that concern several kinds of broker state: the broker becomes the master, a group is
//! moved, a topic or the offsets of a group are deleted. Each event has one implementation for all
//! kinds of client. The functions block on disk I/O.

pub mod deletions;
pub mod new_queues;
pub mod removals;

use std::collections::BTreeSet;
use std::time::Duration;

use super::pop::apache_deliveries;
use super::{light, lite, positions};
use crate::Broker;
use crate::operations::policies::purge;
use crate::operations::progress::kinds::GroupProgress;
use crate::operations::state_logs;
use crate::state::catalog::fences::fence::{Move, Stage};
use crate::state::catalog::losses::GroupQueue;
use crate::state::catalog::moves::Moved;
use rmq_protocol::frame::Response;
use rmq_protocol::names::{GroupName, QueueOffset, TopicName};
use rmq_protocol::request::responses::ResponseCode;

/// Longest wait until the whole log is in the consume queues.
const DISPATCH_TIMEOUT: Duration = Duration::from_secs(3);

/// Loads the state of a master and checks it against the log. Call it before messages are accepted:
/// new messages would make progress that is ahead of the log look valid.
pub fn become_master(broker: &Broker) {
    // State records are read through their queues, and lite groups through the index of light queues.
    broker.store.wait_for_whole_log(DISPATCH_TIMEOUT);
    take_over_light_queues(broker);
    reset_waiting_messages(broker);
    if let Some(users) = &broker.users {
        users.create_deferred();
    }

    // A purge counts what the groups lose, so it needs their progress and the ledger.
    state_logs::load(broker);
    purge::follow_or_warn(broker);

    // The state records have set the offsets that they know. The others come from a table, or from
    // Apache.
    positions::take_over(broker);
    limit_offsets_to_log(broker);
    broker.groups.limit_creations_to(broker.store.max_physical_offset());
    lite::follow::begin_groups_of_apache(broker);
    broker.pops.is_ready.send_replace(true);
    apache_deliveries::take_over(broker);

    // Only the final progress shows which messages this copy of the log lacks.
    broker.loss_counter().check_against_log();
    broker.loss_counter().publish();
}

fn take_over_light_queues(broker: &Broker) {
    broker.store.light().take_over();
    light::index::keep_and_wait(broker);
    light::plain::open(broker);
}

/// Another master may have decided transactions and delivered delayed messages.
fn reset_waiting_messages(broker: &Broker) {
    broker.transactions.forget();
    broker.timers.forget();
    broker.delay.check_against(&broker.store);
}

/// Also saves the new checks of positions, so that a crash cannot lose them.
fn limit_offsets_to_log(broker: &Broker) {
    let lowered =
        broker.offsets.limit_to(&|topic: &str, queue| broker.store.max_offset(topic, queue));
    if lowered > 0 {
        tracing::warn!(lowered, "committed offsets were beyond the ends of their queues");
    }
    if lowered > 0 || broker.offsets.fences.has_changed() {
        broker.offsets.save_behind(&broker.store);
    }
}

/// Makes a group receive every message of a queue from `offset` on. With a `fence`, its running members cannot
/// undo that. [`confirm_moves`] saves the move.
pub fn move_group(
    broker: &Broker,
    place @ (group, topic, queue): GroupQueue<'_>,
    offset: QueueOffset,
    fence: Option<Stage>,
) {
    broker.offsets.fences.change(place, |own| match fence {
        Some(stage) => own.moved(Move::reset(offset, stage)),
        // The guard of an earlier move would redirect the members.
        None => drop(own.end_move(|earlier| earlier.target != offset)),
    });
    broker.loss_counter().before_move(place, offset);
    GroupProgress::of(broker, group, topic).move_to(queue, offset);
}

/// Saves the move of `group` in `topics`. In a failover group, waits until a majority has it.
pub fn confirm_moves(
    broker: &Broker,
    group: &GroupName,
    topics: &[TopicName],
) -> Result<(), Response> {
    if broker.groups.get(group).is_some_and(|settings| settings.lite_parent().is_some()) {
        // Messages that the group has consumed from Apache may be due again.
        broker.offsets.light.retain(|reader| *reader.group != **group);
    }
    confirm_progress(broker, group, topics)
}

/// Like [`confirm_moves`], for a change that makes no finished message due again.
pub fn confirm_progress(
    broker: &Broker,
    group: &GroupName,
    topics: &[TopicName],
) -> Result<(), Response> {
    broker.offsets.touch();
    let has_cursors_saved = save_moves(broker);
    if let Some(place) = broker.group.get()
        && !broker.config().is_slave()
    {
        let moved = topics.iter().map(|topic| (topic.clone(), group.clone()));
        place.changes.record_progress(|changed| changed.offsets.extend(moved));
        place.changes.confirm()?;
    }

    // After a restart, the saved cursors would move the group back.
    let is_in_log = topics.iter().any(|topic| GroupProgress::of(broker, group, topic).is_in_log());
    if is_in_log && !has_cursors_saved {
        let remark =
            "the broker cannot save the progress of the group, so a restart may undo the move";
        return Err(Response::refuse(ResponseCode::ServiceNotAvailable, remark));
    }
    broker.tables().check_saved()
}

/// Stops delivering, and appends the progress of cursors and timers, so that the next leader repeats
/// nothing. If this broker stays the master, setting [`Pops::is_ready`] ends the pause.
///
/// [`Pops::is_ready`]: crate::parts::pop::Pops::is_ready
pub fn pause_for_next_leader(broker: &Broker) {
    broker.pops.is_ready.send_replace(false);
    for progress in broker.pops.all() {
        // Waits for a consumer that is taking messages.
        drop(progress.search_lock.blocking_lock());
    }
    state_logs::hand_over(broker);

    if let Some(state) = broker.timers.state.lock().as_mut()
        && let Err(error) = state.save(&broker.appender, &broker.delay)
    {
        tracing::warn!(%error, "the latest timer messages will be delivered again");
    }
}

/// Saves offsets and cursors after an operator has changed them. Returns whether the log has the cursors.
fn save_moves(broker: &Broker) -> bool {
    broker.loss_counter().publish();
    state_logs::moves::save(broker);
    let has_cursors = state_logs::cursors::save(broker, None);
    let has_backlogs = state_logs::backlogs::save(broker);
    broker.offsets.save_behind(&broker.store);
    has_cursors && has_backlogs
}

/// Forgets the progress of all groups in `topics`, and counts their unread messages as deleted.
pub fn forget_topics(broker: &Broker, topics: &[&str]) {
    if topics.is_empty() {
        return;
    }
    let names: BTreeSet<&str> = topics.iter().copied().collect();
    state_logs::forget_topics(broker, &names);
    let offsets = &broker.offsets;
    let deleted = topics.iter().map(|topic| Moved::DeletedTopic((*topic).into()));
    offsets.moves.make(deleted, || offsets.forget_topics(&|topic| names.contains(topic)));
    save_moves(broker);
}

/// Forgets the progress of `group` in all topics.
pub fn forget_group(broker: &Broker, group: &str) {
    state_logs::forget_group(broker, group);
    let offsets = &broker.offsets;
    offsets.moves.make([Moved::DeletedGroup(group.into())], || offsets.forget_group(group));
    if !broker.consumers.is_online(group) {
        offsets.fences.end_checks(&|(name, _, _), _| name == group);
    }
    save_moves(broker);
}

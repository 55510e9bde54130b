//! Decides whether the position and the commits of a pulling consumer count, or are outdated by a move
//! of its consumer group or by a log that has got shorter.
//!
//! `state/catalog/move_guards.rs` and `state/catalog/positions.rs` have the state and the rules.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

use crate::Broker;
use crate::operations::light::read::OpenQueue;
use crate::operations::progress::is_built_in;
use crate::state::catalog::light_offsets::Reader;
use crate::state::catalog::losses::GroupQueue;
use crate::state::catalog::move_guards::{Pull, Stage};
use crate::state::catalog::positions::{Claim, History, LookupClient, Unexplained};
use crate::state::catalog::reading_modes::ReadingMode;
use rmq_protocol::headers::messages::pull::PullMessageHeader;
use rmq_protocol::light::is_light_queue;
use rmq_protocol::message::sys_flag;
use rmq_protocol::names::{PhysicalOffset, QueueId, QueueOffset};
use rmq_remoting::connection::Connection;
use rmq_store::StoreError;
use rmq_util::clock::TimestampMs;

/// Where a consumer continues instead of the offset that it has asked for.
pub enum Redirect {
    /// The consumer drops the messages that it has fetched, and begins at the offset of its group.
    Restart(QueueOffset),
    /// The consumer keeps these messages. Only it knows which of them it has finished.
    Continue(QueueOffset),
}

/// How the broker treats the commit of a consumer.
pub enum CommitVerdict {
    Accept,
    /// The offset is from before a move, or from a deleted topic.
    Ignore,
    /// The offset is from a longer log. It proves only that the messages before this offset are finished.
    AdvanceTo(QueueOffset),
}

/// Begins the checks of a new master. Call it before messages are accepted, and before the committed
/// offsets are lowered to the ends of their queues.
pub fn take_over(broker: &Broker) {
    let offsets = &broker.offsets;
    let committed = |(group, topic, queue): GroupQueue<'_>| offsets.get(group, topic, queue);
    let history = offsets.positions.take_over(&committed);
    match history {
        History::Led => return,
        History::Followed => offsets.light_positions.take_over(None),
        History::Started | History::Recovered => begin_checks(broker),
    }
    offsets.shortening.take_over(TimestampMs::now(), history == History::Recovered);
}

fn begin_checks(broker: &Broker) {
    let Broker { offsets, store, .. } = broker;
    offsets.light_positions.take_over(Some(store.max_physical_offset()));

    let mut ends = HashMap::new();
    for topic in broker.topics.table().select(|_| true) {
        ends.insert(topic.topic_name.clone(), BTreeMap::new());
    }
    for (topic, queue, end) in store.queue_ends() {
        ends.entry(topic).or_default().insert(queue, end);
    }

    for (topic, group) in offsets.pairs() {
        // The progress of cursors is in the log, and gets shorter with it.
        let has_cursors = broker.pops.get(&topic, &group).is_some();
        if !ends.contains_key(&topic) || is_built_in(&group) || has_cursors {
            continue;
        }
        for (queue, offset) in offsets.of_group(&group, &topic) {
            let end = store.max_offset(&topic, queue);
            offsets.positions.keep_checking((&group, &topic, queue), end, offset);
        }
    }
    offsets.positions.check_all(ends);
}

/// Checks the offset of a pull. Returns `None` if the pull may read there. `was_held` says whether
/// the pull has waited for a message. Does not block.
pub fn check_pull(
    broker: &Broker,
    connection: &Connection,
    header: &PullMessageHeader<'_>,
    was_held: bool,
) -> Option<Redirect> {
    let offsets = &broker.offsets;
    let place = (&*header.consumer_group, &*header.topic, header.queue_id);
    let pull = Pull { offset: header.queue_offset, connection: connection.id(), was_held };

    // A slave leaves the redirect to its master. It only keeps such commits out of its table.
    if needs_check(broker, connection, place) && offsets.positions.has_led() {
        // A pending move replaces the position anyway.
        let unexplained = if offsets.guards.is_pending(place) {
            None
        } else {
            unexplained_pull(broker, connection, header)
        };
        let committed = offsets.get(&header.consumer_group, &header.topic, header.queue_id);
        offsets.positions.trust(place, connection.id(), committed);

        if let Some(unexplained) = unexplained {
            tracing::warn!(group = %header.consumer_group, topic = %header.topic,
                queue = %header.queue_id, asked = %header.queue_offset, end = %unexplained.shared_end,
                "a consumer is taken back: it has read on a slave, or has read messages that the log has lost");
            offsets.shortening.record_consumer_ahead(&header.topic);
            if broadcasts(broker, header) {
                return Some(Redirect::Continue(unexplained.shared_end));
            }
            rewind_group(broker, header, unexplained);
        }
    }

    // A move of the group, also the rewind above, redirects a pull at an outdated offset.
    let target = offsets.guards.redirect(place, pull)?;
    offsets.forget_pull_on_slave(place);
    Some(Redirect::Restart(target))
}

fn needs_check(broker: &Broker, connection: &Connection, place: GroupQueue<'_>) -> bool {
    let (group, _, _) = place;
    !broker.offsets.positions.is_trusted(place, connection.id()) && !is_built_in(group)
}

fn unexplained_pull(
    broker: &Broker,
    connection: &Connection,
    header: &PullMessageHeader<'_>,
) -> Option<Unexplained> {
    let place = (&*header.consumer_group, &*header.topic, header.queue_id);
    let claim = claim_of(broker, connection, place, header.queue_offset);
    let is_before_queue = claim.offset <= broker.store.min_offset(&header.topic, header.queue_id);
    if is_before_queue || !continues_reading(broker, header, &claim) {
        return None;
    }

    broker.offsets.positions.check(place, &claim).err()
}

/// Whether a pull continues where a consumer has stopped. Tools choose their offsets freely.
fn continues_reading(broker: &Broker, header: &PullMessageHeader<'_>, claim: &Claim) -> bool {
    let positions = &broker.offsets.positions;
    let place = (&*header.consumer_group, &*header.topic, header.queue_id);
    if header.sys_flag & sys_flag::PULL_LITE != 0 {
        return true;
    }
    if carried_commit(header).is_some() {
        // A new store rarely replaces another store. If it does, the commits of its push consumers
        // show that: they arrive every 5 s, while the pulls fail until the next heartbeat.
        return claim.offset > claim.queue_end || !positions.lacks_history(place);
    }

    if claim.offset > claim.queue_end && broadcasts(broker, header) {
        return true;
    }

    // These signs also fit a program that has been given an offset, so they count only where it can
    // have read before the takeover.
    let uses_heartbeats = header.sys_flag & sys_flag::PULL_SUBSCRIPTION == 0;
    (uses_heartbeats || claim.committed.is_some()) && positions.can_be_outdated(place)
}

fn carried_commit(header: &PullMessageHeader<'_>) -> Option<QueueOffset> {
    let has_commit = header.sys_flag & sys_flag::PULL_COMMIT_OFFSET != 0;
    (has_commit && header.commit_offset > QueueOffset(0)).then_some(header.commit_offset)
}

fn broadcasts(broker: &Broker, header: &PullMessageHeader<'_>) -> bool {
    let PullMessageHeader { consumer_group: group, topic, .. } = header;
    if let Some(subscribed) = broker.consumers.subscription(group, topic) {
        return subscribed.broadcasting;
    }
    // A lite pull consumer pulls before its first heartbeat.
    let broadcasting = broker.offsets.modes.groups(&(**topic).into(), ReadingMode::Broadcast);
    broadcasting.iter().any(|name| **name == **group)
}

/// Moves the group of a pull to the first message that it has not certainly finished.
fn rewind_group(broker: &Broker, header: &PullMessageHeader<'_>, unexplained: Unexplained) {
    let PullMessageHeader { consumer_group: group, topic, queue_id: queue, .. } = header;
    let offsets = &broker.offsets;

    let mut by_group = offsets.get(group, topic, *queue);
    if !offsets.positions.can_be_outdated((group, topic, *queue)) {
        // `check_against_log` may have accepted an offset of the lost log.
        by_group = by_group.map(|offset| offset.min(unexplained.delivered_to));
    }
    let by_member = carried_commit(header).map(|offset| offset.min(unexplained.shared_end));
    let target = by_group.max(by_member).unwrap_or(unexplained.shared_end).max(QueueOffset(0));

    offsets.guards.guard_reset((group, topic, *queue), target, Stage::NotNotified);
    offsets.commit(group, topic, *queue, target);
}

/// Like [`check_pull`] for the light `queue`. Blocks.
pub fn check_light_pull(
    broker: &Broker,
    connection: &Connection,
    header: &PullMessageHeader<'_>,
    queue: &OpenQueue<'_>,
) -> Result<Option<Redirect>, StoreError> {
    if !broker.offsets.positions.has_led() {
        return Ok(None);
    }
    let positions = &broker.offsets.light_positions;
    let reader = Reader { queue: &header.topic, group: &header.consumer_group };
    // Each reader is checked only until it passes once after a takeover. The messages from
    // `log_end` on were written by this master, so an earlier master cannot have delivered them.
    let Some(log_end) = positions.open_check(reader) else { return Ok(None) };

    let shared_end = queue.first_written_from(log_end)?;
    // A client that has looked up an offset of the queue may pull anywhere in it.
    let is_seek = || {
        let askers =
            [LookupClient::Connection(connection.id()), LookupClient::Host(connection.peer().ip())];
        askers.into_iter().any(|asker| positions.has_lookup(&header.topic, asker))
    };
    let is_from_consumer =
        carried_commit(header).is_some() || header.sys_flag & sys_flag::PULL_LITE != 0;
    if header.queue_offset <= shared_end || !is_from_consumer || is_seek() {
        positions.mark_checked(reader);
        return Ok(None);
    }

    let finished = broker.offsets.light.get(reader).max(carried_commit(header));
    let target = finished.map_or(shared_end, |offset| offset.clamp(QueueOffset(0), shared_end));
    broker.offsets.light.limit_to(reader, target);
    Ok(Some(Redirect::Restart(target)))
}

/// Records the offsets that a pull has read.
pub fn record_read(broker: &Broker, place: GroupQueue<'_>, read: Range<QueueOffset>) {
    if broker.config().is_slave() {
        broker.offsets.record_pull_on_slave(place, read.start);
    }
    broker.offsets.positions.record_read(place, read.clone());
    broker.offsets.guards.record_read(place, read);
}

/// On a master: records that a member reads on a slave from `offset` on, so that it can return with
/// any later offset. The slave has the same log.
pub fn record_read_on_slave(
    broker: &Broker,
    slave: &Connection,
    place: GroupQueue<'_>,
    offset: QueueOffset,
) {
    let offsets = &broker.offsets;
    offsets.guards.record_read_on_slave(place, offset);
    if offsets.positions.check(place, &claim_of(broker, slave, place, offset)).is_ok() {
        offsets.positions.record_read(place, offset..QueueOffset(i64::MAX));
    }
}

/// Checks an offset that a consumer commits. Does not block.
pub fn check_commit(
    broker: &Broker,
    connection: &Connection,
    place: GroupQueue<'_>,
    offset: QueueOffset,
) -> CommitVerdict {
    // A consumer goes on committing after the deletion of its topic. The group would count as its reader.
    let (_, topic, _) = place;
    if broker.topics.get(topic).is_none() && broker.store.is_deleted(topic, PhysicalOffset(-1)) {
        return CommitVerdict::Ignore;
    }
    if !broker.offsets.guards.admit_commit(place, offset) {
        return CommitVerdict::Ignore;
    }
    check_against_log(broker, connection, place, offset)
}

/// Like [`check_commit`], without regard to moves.
pub fn check_against_log(
    broker: &Broker,
    connection: &Connection,
    place: GroupQueue<'_>,
    offset: QueueOffset,
) -> CommitVerdict {
    let offsets = &broker.offsets;
    if !needs_check(broker, connection, place) {
        return CommitVerdict::Accept;
    }
    // Clients can commit for any names. The limit of the table of offsets also limits the positions.
    let claim = claim_of(broker, connection, place, offset);
    if claim.committed.is_none() && offsets.is_full() {
        return CommitVerdict::Accept;
    }

    match offsets.positions.check(place, &claim) {
        Err(unexplained) if offsets.positions.can_be_outdated(place) => {
            CommitVerdict::AdvanceTo(unexplained.shared_end)
        }
        // In a newer topic, the offset is more likely the choice of an application. If a consumer pulls
        // there without having asked for it, the pull takes the group back.
        Err(_) | Ok(()) => CommitVerdict::Accept,
    }
}

/// Records that a client has asked for an offset of a queue, and may now pull or commit anywhere in
/// it.
pub fn record_lookup(broker: &Broker, connection: &Connection, topic: &str, queue: QueueId) {
    let asker = if i32::from(connection.local().port()) == broker.config().vip_port() {
        LookupClient::Host(connection.peer().ip())
    } else {
        LookupClient::Connection(connection.id())
    };
    if is_light_queue(topic) {
        broker.offsets.light_positions.record_lookup(topic, asker);
    } else if broker.store.max_offset(topic, queue) > QueueOffset(0) {
        broker.offsets.positions.record_lookup(topic, queue, asker);
    }
}

fn claim_of(
    broker: &Broker,
    connection: &Connection,
    place: GroupQueue<'_>,
    offset: QueueOffset,
) -> Claim {
    let (group, topic, queue) = place;
    Claim {
        offset,
        connection: connection.id(),
        host: connection.peer().ip(),
        committed: broker.offsets.get(group, topic, queue),
        queue_end: broker.store.max_offset(topic, queue),
    }
}

//! Presents the pulls and commits of consumers to their fences, and carries out the verdicts.
//! `state/catalog/fences/fence.rs` has the rules.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::Broker;
use crate::operations::light::read::OpenQueue;
use crate::operations::progress::is_built_in;
use crate::operations::progress::kinds::GroupProgress;
use crate::state::catalog::fences::fence::{
    Claim, CommitVerdict, Fence, Pull, Puller, Redirect, Takeover,
};
use crate::state::catalog::fences::lookups::Asker;
use crate::state::catalog::fences::{History, QueueEnds};
use crate::state::catalog::light_offsets::Reader;
use crate::state::catalog::losses::GroupQueue;
use crate::state::catalog::reading_modes::ReadingMode;
use crate::state::online::broadcasters::Position;
use rmq_protocol::headers::messages::pull::PullMessageHeader;
use rmq_protocol::light::is_light_queue;
use rmq_protocol::message::sys_flag;
use rmq_protocol::names::{PhysicalOffset, QueueId, QueueOffset};
use rmq_remoting::connection::Connection;
use rmq_store::StoreError;
use rmq_util::clock::TimestampMs;

/// Begins the checks of a new master. Call it before messages are accepted, and before the committed
/// offsets are lowered to the ends of their queues.
pub fn take_over(broker: &Broker) {
    let offsets = &broker.offsets;
    let history = offsets.fences.take_over(&|(group, topic, id)| offsets.get(group, topic, id));
    match history {
        History::Led => return,
        History::Followed => offsets.fences.light.take_over(None),
        History::Started | History::Recovered => begin_checks(broker),
    }
    offsets.fences.lookups.clear();
    offsets.shortening.take_over(TimestampMs::now(), history == History::Recovered);
}

fn begin_checks(broker: &Broker) {
    let Broker { offsets, store, .. } = broker;
    offsets.fences.light.take_over(Some(store.max_physical_offset()));

    let mut ends = QueueEnds::new();
    for topic in broker.topics.table().select(|_| true) {
        ends.insert(topic.topic_name.clone(), BTreeMap::new());
    }
    for (topic, queue, end) in store.queue_ends() {
        ends.entry(topic).or_default().insert(queue, end);
    }
    let mut readers = offsets.pairs();
    // Progress that is in the log gets shorter with it.
    readers.retain(|(topic, group)| {
        ends.contains_key(topic)
            && !is_built_in(group)
            && !GroupProgress::of(broker, group, topic).is_in_log()
    });

    offsets.fences.check_all(ends);
    for (topic, group) in readers {
        for (queue, offset) in offsets.of_group(&group, &topic) {
            let end = store.max_offset(&topic, queue);
            offsets.fences.open_check((&group, &topic, queue), end, offset);
        }
    }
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
    let place @ (group, topic, queue) = (&*header.consumer_group, &*header.topic, header.queue_id);
    if let Some(position) = broker.broadcasters.begin(connection.id(), place)
        && let first = broker.store.min_offset(topic, queue)
        && header.queue_offset > first
    {
        return Some(match position {
            Position::Missing => Redirect::Continue(first),
            // Only a restart lowers the offset that the member has saved.
            Position::Foreign => Redirect::Restart(first),
        });
    }
    if offsets.fences.lets_through(place, connection.id()) {
        return None;
    }

    let pull = Pull {
        claim: claim_of(broker, connection, place, header.queue_offset),
        puller: puller_of(header),
        broadcasts: broadcasts(broker, group, topic),
        was_held,
        is_at_master: offsets.fences.has_led(),
    };
    let verdict = offsets.fences.check(place, pull.claim.committed, |fence| fence.pull(&pull));
    if verdict.was_ahead {
        tracing::warn!(group, topic, %queue, asked = %header.queue_offset, to = ?verdict.redirect,
            "a consumer is taken back: it has read on a slave, or has read messages that the log has lost");
        offsets.shortening.record_consumer_ahead(topic);
    }
    if let Some(offset) = verdict.rewind {
        offsets.commit(group, topic, queue, offset);
    }
    verdict.redirect.inspect(|_| offsets.forget_pull_on_slave(place))
}

/// Like [`check_pull`] for the light `queue`. Blocks.
pub fn check_light_pull(
    broker: &Broker,
    connection: &Connection,
    header: &PullMessageHeader<'_>,
    queue: &OpenQueue<'_>,
) -> Result<Option<Redirect>, StoreError> {
    let offsets = &broker.offsets;
    let reader = Reader { queue: &header.topic, group: &header.consumer_group };
    let log_end = offsets.fences.light.open_check(reader).filter(|_| offsets.fences.has_led());
    let Some(log_end) = log_end else { return Ok(None) };

    // The messages from `log_end` on were written by this master, so no earlier one has delivered them.
    let shared_end = queue.first_written_from(log_end)?;
    let claim = Claim {
        offset: header.queue_offset,
        connection: connection.id(),
        has_looked_up: has_looked_up(broker, connection, (&header.topic, QueueId(0))),
        committed: offsets.light.get(reader).map(|offset| offset.min(shared_end)),
        queue_start: QueueOffset(0),
        queue_end: QueueOffset(i64::MAX),
    };
    let puller = puller_of(header);
    let pull = Pull { claim, puller, broadcasts: false, was_held: false, is_at_master: true };
    let mut fence = Fence::default();
    fence.taken_over(Takeover { shared_end, had_topic: false, was_empty: false });

    let verdict = fence.pull(&pull);
    match verdict.rewind {
        Some(offset) => offsets.light.limit_to(reader, offset),
        None => offsets.fences.light.mark_checked(reader),
    }
    Ok(verdict.redirect)
}

fn puller_of(header: &PullMessageHeader<'_>) -> Puller {
    let has_flag = |flag| header.sys_flag & flag != 0;
    if has_flag(sys_flag::PULL_COMMIT_OFFSET) && header.commit_offset > QueueOffset(0) {
        Puller::Committing(header.commit_offset)
    } else if has_flag(sys_flag::PULL_LITE) {
        Puller::LitePull
    } else if has_flag(sys_flag::PULL_SUBSCRIPTION) {
        Puller::Unknown
    } else {
        Puller::Member
    }
}

fn broadcasts(broker: &Broker, group: &str, topic: &str) -> bool {
    if let Some(subscribed) = broker.consumers.subscription(group, topic) {
        return subscribed.broadcasting;
    }
    // A lite pull consumer pulls before its first heartbeat.
    let broadcasting = broker.offsets.modes.groups(&topic.into(), ReadingMode::Broadcast);
    broadcasting.iter().any(|name| **name == *group)
}

/// Records the offsets that a pull has read.
pub fn record_read(broker: &Broker, place: GroupQueue<'_>, read: &Range<QueueOffset>) {
    if broker.config().is_slave() {
        broker.offsets.record_pull_on_slave(place, read.start);
    }
    broker.offsets.fences.record_read(place, read);
}

/// On a master: records that a member reads on a slave from `offset` on.
pub fn record_read_on_slave(
    broker: &Broker,
    connection: &Connection,
    place: GroupQueue<'_>,
    offset: QueueOffset,
) {
    let claim = claim_of(broker, connection, place, offset);
    broker.offsets.fences.check(place, claim.committed, |fence| fence.read_on_slave(&claim));
}

/// Checks an offset that a consumer commits. Does not block.
pub fn check_commit(
    broker: &Broker,
    connection: &Connection,
    place: GroupQueue<'_>,
    offset: QueueOffset,
) -> CommitVerdict {
    judge_commit(broker, place, &claim_of(broker, connection, place, offset), Fence::commit)
}

/// Like [`check_commit`] for the progress that a `slave` reports. The slave has checked it against the moves
/// that it knows.
pub fn check_progress_on_slave(
    broker: &Broker,
    slave: &Connection,
    place: GroupQueue<'_>,
    offset: QueueOffset,
) -> CommitVerdict {
    judge_commit(broker, place, &claim_of(broker, slave, place, offset), |fence, claim| {
        let verdict =
            fence.proven_end(claim).map_or(CommitVerdict::Accept, CommitVerdict::AdvanceTo);
        if fence.is_pending() { CommitVerdict::Ignore } else { verdict }
    })
}

fn judge_commit(
    broker: &Broker,
    place: GroupQueue<'_>,
    claim: &Claim,
    judge: fn(&mut Fence, &Claim) -> CommitVerdict,
) -> CommitVerdict {
    // A consumer goes on committing after the deletion of its topic. The group would count as its reader.
    let (_, topic, _) = place;
    let Broker { store, topics, .. } = broker;
    let is_deleted =
        || store.is_deleted(topic, PhysicalOffset(-1)) && store.messages_in(topic) == 0;
    if topics.get(topic).is_none() && is_deleted() {
        return CommitVerdict::Ignore;
    }
    // Clients can commit for any names. The limit of the table of offsets also limits the fences.
    if claim.committed.is_none() && broker.offsets.is_full() {
        return CommitVerdict::Accept;
    }
    broker.offsets.fences.check(place, claim.committed, |fence| judge(fence, claim))
}

/// Records that a client has asked for an offset of a queue, and may now pull or commit anywhere in
/// it.
pub fn record_lookup(broker: &Broker, connection: &Connection, topic: &str, queue: QueueId) {
    let asker = if i32::from(connection.local().port()) == broker.config().vip_port() {
        Asker::Host(connection.peer().ip())
    } else {
        Asker::Connection(connection.id())
    };
    if is_light_queue(topic) {
        broker.offsets.fences.lookups.record((topic, QueueId(0)), asker);
    } else if broker.store.max_offset(topic, queue) > QueueOffset(0) {
        broker.offsets.fences.lookups.record((topic, queue), asker);
    }
}

fn has_looked_up(broker: &Broker, connection: &Connection, queue: (&str, QueueId)) -> bool {
    let askers = [Asker::Connection(connection.id()), Asker::Host(connection.peer().ip())];
    askers.into_iter().any(|asker| broker.offsets.fences.lookups.contains(queue, asker))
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
        has_looked_up: has_looked_up(broker, connection, (topic, queue)),
        committed: broker.offsets.get(group, topic, queue),
        queue_start: broker.store.min_offset(topic, queue),
        queue_end: broker.store.max_offset(topic, queue),
    }
}

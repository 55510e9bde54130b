//! Enters the losses of consumer groups into the ledger, at the moment at which they occur.
//!
//! Only masters count. A send or a read that loses nothing does not reach this module.

use std::collections::BTreeSet;
use std::ops::Range;

use crate::Broker;
use crate::filter::message_filter::MessageFilter;
use crate::operations::policies::keeping::{kept_topics, readers_of, waits_for_operator};
use crate::operations::progress::activity::first_unread;
use crate::operations::progress::kinds::GroupProgress;
use crate::operations::progress::{is_of_users, oldest_unfinished};
use crate::operations::state_logs;
use crate::state::appends::hidden_messages::is_withdrawn;
use crate::state::catalog::losses::GroupQueue;
use crate::state::lite::Reading;
use rmq_protocol::bodies::policy::retention_of;
use rmq_protocol::bodies::snapshots::{Loss, LossCause};
use rmq_protocol::message::record::Record;
use rmq_protocol::name_rules::{TOOLS_GROUP, hides_messages};
use rmq_protocol::names::{
    DEAD_LETTER_TOPIC_PREFIX, PhysicalOffset, QueueId, QueueOffset, RETRY_TOPIC_PREFIX,
};
use rmq_store::{Purge, Purger, Wanted};

/// Counts the messages that consumer groups lose, and enters them into the ledger.
#[derive(Clone, Copy)]
pub struct LossCounter<'b>(&'b Broker);

impl Broker {
    pub(crate) fn loss_counter(&self) -> LossCounter<'_> {
        LossCounter(self)
    }
}

/// A filter that rejects purged copies and the hidden messages of deleted topics. It counts the
/// purged copies and the damaged messages that a read skips.
pub struct CountingFilter<'b> {
    loss_counter: LossCounter<'b>,
    place: GroupQueue<'b>,
    filter: Option<&'b MessageFilter>,
    /// Whether the queue has messages of other topics, which a purge of those topics can remove.
    has_copies: bool,
}

impl CountingFilter<'_> {
    #[cold]
    fn count_if_purged(&self, record: &[u8]) -> bool {
        let Ok(copy) = Record::decode(record) else { return false };
        let is_purged = self.loss_counter.0.store.is_purged(&copy);
        if is_purged {
            let offsets = copy.queue_offset..copy.queue_offset.plus(1);
            self.loss_counter.count(self.place, LossCause::Purged, offsets);
        }
        is_purged || (hides_messages(copy.topic) && is_withdrawn(&self.loss_counter.0.store, &copy))
    }
}

impl Wanted for CountingFilter<'_> {
    fn by_tags_code(&self, tags_code: i64) -> bool {
        self.filter.is_none_or(|filter| filter.by_tags_code(tags_code))
    }

    fn by_record(&self, record: &[u8]) -> bool {
        !(self.has_copies && self.count_if_purged(record))
            && self.filter.is_none_or(|filter| filter.by_record(record))
    }

    fn misses(&self, offset: QueueOffset) {
        self.loss_counter.count_damaged(self.place, offset);
        let (_, topic, queue) = self.place;
        if let Some(owner) = topic.strip_prefix(DEAD_LETTER_TOPIC_PREFIX) {
            self.loss_counter.count_dead_letter((owner, topic, queue), offset);
        }
    }
}

impl<'b> LossCounter<'b> {
    /// The filter for a read of the group at `place`, which applies `filter` and counts losses.
    pub fn reading(
        self,
        place: GroupQueue<'b>,
        filter: Option<&'b MessageFilter>,
    ) -> CountingFilter<'b> {
        let (_, topic, _) = place;
        let has_copies = topic.starts_with(RETRY_TOPIC_PREFIX) || hides_messages(topic);
        CountingFilter { loss_counter: self, place, filter, has_copies }
    }

    /// Counts the messages at `offsets` that the group has not finished. Does not block.
    pub fn count(self, place: GroupQueue<'_>, cause: LossCause, offsets: Range<QueueOffset>) {
        let (group, topic, queue) = place;
        let broker = self.0;
        let from = offsets.start.max(oldest_unfinished(&broker.offsets, &broker.store, place));
        let offsets = from..offsets.end.min(broker.store.max_offset(topic, queue));
        if offsets.is_empty() || !self.counts_losses_of(group) {
            return;
        }

        let finished =
            GroupProgress::of(broker, group, topic).before_loss(queue, cause, offsets.end);
        let offsets = finished.covered(offsets, cause);
        let unfinished = |part| finished.lost_in(part, cause);

        // Nobody has to acknowledge a loss that an operator has caused, or one in a topic that the
        // group has left.
        let acknowledged = cause.is_caused_by_operator() || broker.consumers.has_left(group, topic);
        let loss = Loss { cause, offsets, messages: 0, time: broker.store.now(), acknowledged };
        let messages = broker.offsets.losses.add(place, &loss, unfinished);
        if messages > 0 {
            tracing::warn!(group, topic, %queue, messages, cause = cause.name(), "a consumer group does not get messages");
        }
    }

    /// Counts the messages at the sorted `offsets`, which a member has wanted and which the group
    /// skips because of a filter. Does not block, and locks no cursor.
    pub fn count_filtered(self, place: GroupQueue<'_>, offsets: &[QueueOffset]) {
        let (group, topic, queue) = place;
        let (Some(first), Some(last)) = (offsets.first(), offsets.last()) else { return };
        if !self.counts_losses_of(group) {
            return;
        }

        let cause = LossCause::Filtered;
        let losses = &self.0.offsets.losses;
        let is_known = losses.has_unacknowledged(place, cause);
        let time = self.0.store.now();
        let loss =
            Loss { cause, offsets: *first..last.plus(1), messages: 0, time, acknowledged: false };
        let count =
            |part: Range<QueueOffset>| offsets.iter().filter(|at| part.contains(at)).count() as i64;

        // Every read can lose messages, so only the first loss is logged.
        if losses.add(place, &loss, count) > 0 && !is_known {
            tracing::warn!(group, topic, %queue, cause = cause.name(), "a consumer group does not get messages");
        }
    }

    pub fn count_damaged(self, place: GroupQueue<'_>, offset: QueueOffset) {
        self.count(place, LossCause::Damaged, offset..offset.plus(1));
    }

    /// Counts a damaged dead letter for the group that owns it, which does not read its dead letters itself.
    fn count_dead_letter(self, place: GroupQueue<'_>, offset: QueueOffset) {
        let (_, topic, queue) = place;
        // The dead letters before this offset were resent or discarded.
        let handled_to = self.0.offsets.get(TOOLS_GROUP, topic, queue);
        if handled_to.is_none_or(|handled_to| handled_to <= offset) {
            self.count_damaged(place, offset);
        }
    }

    fn is_master(self) -> bool {
        !self.0.config().is_slave() || *self.0.pops.is_ready.borrow()
    }

    fn counts_losses_of(self, group: &str) -> bool {
        self.is_master() && is_of_users(&self.0.groups, group)
    }

    /// Calls `visit` for each stored queue of each topic in which a group has offsets, or which it keeps.
    fn for_each_queue(self, mut visit: impl FnMut(GroupQueue<'_>)) {
        for (topic, group) in self.0.offsets.pairs().into_iter().chain(kept_topics(self.0)) {
            for queue in self.0.store.queue_ids(&topic) {
                visit((&group, &topic, queue));
            }
        }
    }

    /// Counts the unread messages before `end` in the log as expired. Call it before they are
    /// deleted, because consumers skip them at once afterwards. Blocks.
    pub fn before_cleaning(self, end: PhysicalOffset) {
        let Broker { offsets, store, .. } = self.0;
        if self.0.config().is_slave() {
            self.begin_unknown_queues();
        }
        self.for_each_queue(|place @ (_, topic, queue)| {
            if oldest_unfinished(offsets, store, place) < store.max_offset(topic, queue) {
                let kept = self.first_kept(topic, queue, end);
                self.count(place, LossCause::Expired, QueueOffset(0)..kept);
            }
        });
        self.count_unhandled(end);

        state_logs::before_deletion(self.0, end);
        self.publish();
    }

    /// The first offset of a queue when the log begins at `end`.
    fn first_kept(self, topic: &str, queue: QueueId, end: PhysicalOffset) -> QueueOffset {
        let store = &self.0.store;
        store.min_offset_after(topic, queue, end).unwrap_or_else(|error| {
            tracing::warn!(%error, topic, %queue, "all unread messages of a queue count as expired");
            store.max_offset(topic, queue)
        })
    }

    /// Counts the pending dead letters before `end` for their groups. Given-up transactions belong to no
    /// consumer group, and count for that of the tools.
    fn count_unhandled(self, end: PhysicalOffset) {
        let Broker { offsets, store, .. } = self.0;
        let topics = store.topics().into_iter().map(|(topic, _)| topic);
        for topic in topics.filter(|topic| waits_for_operator(topic)) {
            let owner = topic.strip_prefix(DEAD_LETTER_TOPIC_PREFIX);
            if !self.is_master() || owner.is_some_and(|owner| !self.counts_losses_of(owner)) {
                continue;
            }
            let group = owner.unwrap_or(TOOLS_GROUP);
            for queue in store.queue_ids(&topic) {
                let lost = first_unread(self.0, &topic, queue)..self.first_kept(&topic, queue, end);
                if lost.is_empty() {
                    continue;
                }
                let cause = LossCause::Expired;
                let time = store.now();
                let loss = Loss { cause, offsets: lost, messages: 0, time, acknowledged: false };
                let count = |part: Range<QueueOffset>| part.end.since(part.start);
                let messages = offsets.losses.add((group, &topic, queue), &loss, count);
                tracing::warn!(%topic, messages, "messages expire that no operator has handled");
            }
        }
    }

    /// On a slave: gives groups their first offset in the queues that the master has added since
    /// the tables were copied. After a promotion, this offset shows which of their messages
    /// cleaning has deleted. Blocks.
    fn begin_unknown_queues(self) {
        let Broker { offsets, store, topics, groups, .. } = self.0;
        let mut is_changed = false;
        self.for_each_queue(|(group, topic, queue)| {
            let is_unknown =
                topics.get(topic).is_some_and(|settings| queue.0 >= settings.read_queue_nums);
            if is_unknown
                && offsets.get(group, topic, queue).is_none()
                && is_of_users(groups, group)
            {
                offsets.advance(group, topic, queue, store.min_offset(topic, queue));
                is_changed = true;
            }
        });

        if is_changed {
            offsets.save_behind(store);
        }
    }

    /// Counts the unread messages that `purges` remove. Call it before they take effect, because
    /// consumers skip the messages at once afterwards. Blocks.
    pub fn before_purges(self, purger: Purger, purges: &[Purge]) {
        let kept = kept_topics(self.0);
        for Purge { topic, starts, is_deletion, .. } in purges {
            let cause = match purger {
                Purger::Operator if *is_deletion => LossCause::Deleted,
                Purger::Operator => LossCause::Purged,
                Purger::Retention => LossCause::Expired,
            };
            for group in readers_of(self.0, &kept, topic) {
                for (queue, start) in starts {
                    self.count(
                        (&group, topic, *queue),
                        cause,
                        self.0.store.min_offset(topic, *queue)..*start,
                    );
                }
            }
        }

        state_logs::before_deletion(self.0, self.0.store.min_physical_offset());
        self.publish();
    }

    /// Counts purged messages that had not reached their queues.
    pub fn count_unqueued(self, names: (&str, &str), messages: i64) {
        if messages > 0 {
            let offsets = Range::default();
            let time = self.0.store.now();
            self.0.offsets.losses.add_unqueued(
                names,
                Loss { cause: LossCause::Purged, offsets, messages, time, acknowledged: true },
            );
        }
    }

    /// Counts messages of lite topics. Their offsets in the parent are unknown. Does not block, and locks
    /// no backlog.
    pub fn count_in_lite_topics(self, reading: &Reading, cause: LossCause, messages: u32) {
        if messages > 0 {
            let Reading { group, parent, .. } = reading;
            let offsets = Range::default();
            let time = self.0.store.now();
            let acknowledged = cause.is_caused_by_operator();
            let loss = Loss { cause, offsets, messages: messages.into(), time, acknowledged };
            // A million names can expire at once, so only the first loss is logged.
            if !acknowledged
                && !self.0.offsets.losses.has_unacknowledged((group, parent, QueueId(0)), cause)
            {
                tracing::warn!(%group, topic = %parent, cause = cause.name(), "a consumer group does not get messages");
            }
            self.0.offsets.losses.add_unqueued((group, parent), loss);
        }
    }

    /// Corrects the ledger on a new master, whose log can begin before or after that of the
    /// previous master.
    pub fn check_against_log(self) {
        let Broker { offsets, store, .. } = self.0;
        self.for_each_queue(|place @ (group, topic, queue)| {
            let min = store.min_offset(topic, queue);
            // A crash can also undo a move.
            let causes = [LossCause::Expired, LossCause::Skipped, LossCause::Purged];
            // An open message holds the committed offset back while the cursor passes lost ones.
            let from = GroupProgress::of(self.0, group, topic).unfinished_from(queue);
            offsets.losses.take_back(place, &causes, from.max(min));

            if self
                .0
                .topics
                .get(topic)
                .is_some_and(|settings| retention_of(&settings.attributes).is_none())
            {
                self.count(place, LossCause::Purged, QueueOffset(0)..store.purged_to(topic, queue));
            }
            self.count(place, LossCause::Expired, QueueOffset(0)..min);
        });
    }

    /// Counts the messages in queues that consumers do not read, and takes back those that are readable again.
    pub fn check_queues(self) {
        let Broker { offsets, store, topics, .. } = self.0;
        let is_read = |topic: &str, queue: QueueId| {
            topics.get(topic).is_none_or(|topic| queue.0 < topic.read_queue_nums)
        };
        self.for_each_queue(|place @ (_, topic, queue)| {
            if !is_read(topic, queue) {
                self.count(
                    place,
                    LossCause::Stranded,
                    store.min_offset(topic, queue)..QueueOffset(i64::MAX),
                );
            }
        });

        for (group, topic, queue) in offsets.losses.places_with(LossCause::Stranded) {
            let place = (&*group, &*topic, queue);
            // Members read a removed queue until they get the new route.
            let is_finished =
                oldest_unfinished(offsets, store, place) >= store.max_offset(&topic, queue);
            if is_read(&topic, queue) || is_finished {
                offsets.losses.take_back(
                    place,
                    &[LossCause::Stranded],
                    store.min_offset(&topic, queue),
                );
            }
        }
    }

    /// Counts the messages that a move skips. Call it before an operator moves a group to `to`.
    pub fn before_move(self, place: GroupQueue<'_>, to: QueueOffset) {
        let (group, topic, queue) = place;
        let Broker { offsets, store, paces, .. } = self.0;
        let min = store.min_offset(topic, queue);
        let causes = [LossCause::Skipped, LossCause::Unblocked, LossCause::Filtered];
        offsets.losses.take_back(place, &causes, to.max(min));

        // If the group has no offset and no member, the move only sets its start, and skips nothing.
        if offsets.get(group, topic, queue).is_some()
            || self.0.consumers.subscription(group, topic).is_some()
        {
            self.count(place, LossCause::Skipped, min..to);
        }
        paces.moved(place);
    }

    /// Counts the unread messages of `topics` as deleted. Call it before their offsets are deleted.
    pub fn before_deletion(self, topics: &BTreeSet<&str>) {
        let Broker { offsets, store, .. } = self.0;
        let all = QueueOffset(0)..QueueOffset(i64::MAX);
        for topic in topics {
            for group in offsets.groups_of(topic) {
                for queue in store.queue_ids(topic) {
                    self.count((&group, topic, queue), LossCause::Deleted, all.clone());
                }
            }
        }
    }

    /// Replicates and saves the changes of the ledger. Blocks.
    pub fn publish(self) {
        let Broker { offsets, store, .. } = self.0;
        let has_news = offsets.losses.take_news();
        if let Err(error) = state_logs::losses::replicate(self.0) {
            tracing::warn!(%error, "changes of the ledger of losses are not in the log yet");
        }
        if has_news {
            offsets.touch();
            offsets.save_behind(store);
        }
    }
}

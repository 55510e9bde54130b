//! Moves the online members of a consumer group to planned offsets.
//!
//! Brokers of rmq and Apache 5 take offsets. Other brokers take only a time, and choose the nearest message. They
//! get a time at which no queue is beyond its planned offset, so members can repeat messages, but skip none.

use super::moving::OffsetChange;
use super::offset::{END_OF_QUEUES, Goal, reset_request};
use crate::{Admin, for_all};
use rmq_client::error::Result;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::offsets::ResetOffsetBody;
use rmq_protocol::bodies::json::queue_map::QueueMap;
use rmq_protocol::names::{GroupName, QueueOffset, TopicName};
use rmq_util::clock::TimestampMs;

/// The planned offsets of a group in one topic on one master.
pub struct OnlineReset<'r> {
    pub address: &'r str,
    pub group: &'r GroupName,
    pub topic: &'r TopicName,
    /// The queues that move.
    pub changes: Vec<OffsetChange>,
    /// The other queues, which a broker that takes only a time moves too.
    pub unchanged: Vec<OffsetChange>,
    pub goal: Goal,
    /// When the offsets were planned.
    pub planned: TimestampMs,
    /// Whether the members may move forwards.
    pub may_skip: bool,
}

#[doc(hidden)]
impl Admin {
    /// Returns the offsets to which the members were sent.
    pub async fn move_members(&self, reset: &OnlineReset<'_>) -> Result<QueueMap<QueueOffset>> {
        let OnlineReset { address, group, topic, changes, .. } = reset;
        let mut offset_table = QueueMap::default();
        for change in changes {
            offset_table.insert(change.queue.clone(), change.after);
        }

        let abilities = self.abilities(address).await?;
        if abilities.holds_resets() {
            for change in changes {
                self.reset_queue_at(address, group, change).await?;
            }
            return Ok(offset_table);
        }
        let request = if abilities.resets_to_offsets {
            // A broker that has been replaced by an older one would only repeat messages.
            let request = reset_request(group, topic, TimestampMs(0), false);
            request.with_body(ResetOffsetBody { offset_table }.encode())
        } else {
            reset_request(group, topic, self.time_without_skips(reset).await?, reset.may_skip)
        };
        Ok(self.send_reset(address, &request).await?.offset_table)
    }

    async fn time_without_skips(&self, reset: &OnlineReset<'_>) -> Result<TimestampMs> {
        let mut time = match reset.goal {
            // Of several messages with one store time, a broker chooses any.
            Goal::Time(time) if time < reset.planned => {
                TimestampMs(time.0.saturating_sub(1).max(0))
            }
            Goal::Time(_) | Goal::Latest => END_OF_QUEUES,
            Goal::Earliest | Goal::Offset(_) | Goal::Shift(_) => TimestampMs(0),
        };

        // The clock of the broker can differ, so the steps grow.
        let mut step = 1;
        while time != TimestampMs(0) && self.would_skip(reset, time).await? {
            let later = if time == END_OF_QUEUES { reset.planned } else { time };
            time = TimestampMs((later.0 - step).max(0));
            step *= 2;
        }
        Ok(time)
    }

    async fn would_skip(&self, reset: &OnlineReset<'_>, time: TimestampMs) -> Result<bool> {
        let mut moving = reset.changes.clone();
        if reset.may_skip {
            moving.extend(reset.unchanged.iter().cloned());
        }
        let skips = for_all(moving, |OffsetChange { queue, after, .. }| {
            let admin = self.clone();
            async move { Ok(admin.offset_at(&queue, time).await? > after) }
        });
        Ok(skips.await.into_iter().collect::<Result<Vec<_>>>()?.contains(&true))
    }
}

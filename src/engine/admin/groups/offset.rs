//! Shows, computes and changes the offsets of consumer groups.

use std::collections::BTreeMap;

use crate::servers::outcome::Failure;
use crate::{Admin, for_all};
use rmq_client::consume::pull::first_offset_since;
use rmq_client::error::Result;
use rmq_protocol::bodies::route::{BrokerData, MASTER_ID};
use rmq_protocol::frame::Request;
use rmq_protocol::headers::offsets::ResetOffsetHeader;
use rmq_protocol::name_rules::TOOLS_GROUP;
use rmq_protocol::names::{BrokerName, GroupName, MessageQueue, QueueOffset, TopicName};
use rmq_protocol::request::codes::RequestCode;
use rmq_util::clock::TimestampMs;
use rmq_util::text::INPUT_LOG;

/// A time that stands for the end of every queue.
pub const END_OF_QUEUES: TimestampMs = TimestampMs(-1);

/// The position to which a group moves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    /// The oldest message of each queue.
    Earliest,
    /// The end of each queue, after its newest message.
    Latest,
    /// The first message stored at or after this time.
    Time(TimestampMs),
    /// This offset. If it is outside the queue, the nearer end of the queue.
    Offset(QueueOffset),
    /// This number of messages after the current offset, or before it if negative, but within the
    /// queue.
    Shift(i64),
}

impl Goal {
    /// Whether Apache's brokers can move online members to this goal. They take only a time.
    pub fn can_be_told(self) -> bool {
        !matches!(self, Self::Offset(_) | Self::Shift(_))
    }
}

/// A queue, and the offset of a group in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// The queue.
    pub queue: MessageQueue,
    /// Offset of the oldest message.
    pub min: QueueOffset,
    /// Offset after the newest message.
    pub max: QueueOffset,
    /// Offset of the next message that the group consumes. `None` if the group has not stored an
    /// offset.
    pub stored: Option<QueueOffset>,
}

/// Creates the request that makes a broker tell the members of `group` to continue in `topic` at
/// `moment` (request code 222). Without `force`, offsets only move backwards.
pub fn reset_request(
    group: &GroupName,
    topic: &TopicName,
    moment: TimestampMs,
    force: bool,
) -> Request {
    let group = group.clone();
    let topic = topic.clone();
    let header = ResetOffsetHeader { topic, group, timestamp: moment, is_force: force };
    Request::with_header(RequestCode::InvokeBrokerToResetOffset, &header)
}

#[doc(hidden)]
impl Admin {
    /// Returns the offsets of `group` in each queue of `topic` that it consumes, sorted by broker and queue
    /// id. A queue whose offsets cannot be read has its failure instead.
    pub async fn places(
        &self,
        group: &GroupName,
        topic: &TopicName,
    ) -> Result<Vec<(MessageQueue, Result<Place, Failure>)>> {
        let route = self.route_with_queues(topic).await?;
        let has_group = self.brokers_knowing_group(group, topic, &route.data.broker_datas).await;
        let places = for_all(route.consumed_queues(topic), |queue| {
            let admin = self.clone();
            let group = group.clone();
            let is_known = has_group.get(&queue.broker_name).copied();
            async move {
                let place = admin.place(&group, &queue, is_known).await;
                (queue, place.map_err(|error| Failure::from(&error)))
            }
        });
        Ok(places.await)
    }

    /// Returns whether each broker knows `group` in `topic` (request code 300). Brokers that do not
    /// allow or support the request are left out.
    ///
    /// A broker without the group must not be asked for its offset. If no offset is stored, a
    /// broker returns 0 as long as the queue still has its first message (Apache's
    /// `ConsumerManageProcessor`).
    async fn brokers_knowing_group(
        &self,
        group: &GroupName,
        topic: &TopicName,
        brokers: &[BrokerData],
    ) -> BTreeMap<BrokerName, bool> {
        let results = for_all(brokers.to_vec(), |broker| {
            let admin = self.clone();
            let group = group.clone();
            let topic = topic.clone();
            async move {
                match admin.groups_of_topic(&broker, &topic).await {
                    Ok(groups) => Some((broker.broker_name, groups.contains(&group))),
                    Err(error) if error.is_beyond_account_or_version() => None,
                    // The request for the offset also tries the slaves, or reports the failure.
                    Err(_) => Some((broker.broker_name, true)),
                }
            }
        });
        results.await.into_iter().flatten().collect()
    }

    /// Reads the offsets of one queue. `is_known` says whether its broker knows the group, and is
    /// `None` if the broker does not allow or support that query.
    async fn place(
        &self,
        group: &GroupName,
        queue: &MessageQueue,
        is_known: Option<bool>,
    ) -> Result<Place> {
        let session = self.session();
        let (min, max) = tokio::join!(session.min_offset(queue), session.max_offset(queue));
        let min = min?;
        let max = max?;

        let stored = match is_known {
            Some(true) => session.committed_offset(group, queue).await?,
            Some(false) => None,
            None => {
                let (address, _) = session.routes.reading_address(&queue.broker_name, MASTER_ID)?;
                self.stored_offset_at(&address, group, queue).await?
            }
        };
        Ok(Place { queue: queue.clone(), min, max, stored })
    }

    /// Returns the offset for `goal` in the queue of `place`.
    pub async fn offset_of_goal(&self, place: &Place, goal: Goal) -> Result<QueueOffset> {
        let Place { queue, min, max, stored } = place;
        let offset = match goal {
            Goal::Earliest => *min,
            Goal::Latest => *max,
            Goal::Time(time) => self.offset_since(queue, time).await?,
            Goal::Offset(offset) => offset,
            Goal::Shift(count) => stored.unwrap_or(*min).plus(count),
        };
        Ok(offset.clamp(*min, *max.max(min)))
    }

    /// Returns the offset of the first message in `queue` that was stored at or after `time`, or the
    /// end of the queue.
    async fn offset_since(&self, queue: &MessageQueue, time: TimestampMs) -> Result<QueueOffset> {
        if time == END_OF_QUEUES {
            return self.offset_at(queue, time).await;
        }
        match first_offset_since(self.session(), &TOOLS_GROUP.into(), queue, time).await {
            Err(error) if error.is_refused() => {
                let broker = &queue.broker_name;
                let id = queue.queue_id;
                tracing::warn!(target: INPUT_LOG, %broker, queue = %id, %error, "the nearest message is used, which can be before the time");
                self.offset_at(queue, time).await
            }
            found => found,
        }
    }

    /// Returns the offset of the message in `queue` that was stored nearest to `moment`, as mqadmin
    /// does, or the end of the queue for [`END_OF_QUEUES`].
    pub async fn offset_at(
        &self,
        queue: &MessageQueue,
        moment: TimestampMs,
    ) -> Result<QueueOffset> {
        match moment {
            END_OF_QUEUES => self.session().max_offset(queue).await,
            time => self.session().search_offset(queue, time).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Goal;
    use rmq_protocol::names::QueueOffset;

    #[test]
    fn online_members_can_only_be_moved_to_a_time() {
        assert!(Goal::Latest.can_be_told() && Goal::Earliest.can_be_told());
        assert!(!Goal::Offset(QueueOffset(7)).can_be_told() && !Goal::Shift(-1).can_be_told());
    }
}

//! Finds stored messages that consumers cannot receive yet: delayed messages and open transactions.

use std::collections::BTreeMap;

use crate::servers::BrokerAt;
use crate::toolkit::transfer::cluster_handle::ClusterHandle;
use crate::{Admin, for_all};
use rmq_client::error::{ClientError, Result, none_if_unsupported};
use rmq_client::session::abilities::ServerKind;
use rmq_protocol::bodies::consume_queue::ConsumeQueueData;
use rmq_protocol::bodies::five::timers::TimerMetrics;
use rmq_protocol::bodies::stats::ConsumeStats;
use rmq_protocol::frame::Request;
use rmq_protocol::headers::messages::query::QueryConsumeQueueHeader;
use rmq_protocol::message::properties::property;
use rmq_protocol::message::received::{ReceivedMessage, decode_records};
use rmq_protocol::name_rules::{HALF_TOPIC, SCHEDULE_TOPIC};
use rmq_protocol::names::{GroupName, MessageQueue, QueueId, QueueOffset, TopicName, retry_topic};
use rmq_protocol::request::codes::RequestCode;
use rmq_util::clock::TimestampMs;

/// The consumer group of transaction checks (Apache's `TransactionalMessageUtil`).
pub(crate) const CHECKING_GROUP: &str = "CID_RMQ_SYS_TRANS";
/// Prefix of the runtime statistics of delay levels.
const DELAY_STATISTIC: &str = "scheduleMessageOffset_";

/// The half message that the broker checks next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Half {
    /// Number of half messages from this one on. Some may be committed or rolled back already.
    pub waiting: i64,
    /// When the producer created the message.
    pub born: TimestampMs,
    /// When the message was last stored. Each check stores it again.
    pub stored: TimestampMs,
    /// Number of checks so far.
    pub checks: i64,
}

/// A delay level with messages that are not delivered yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delay {
    /// The level, starting at 1.
    pub level: i32,
    /// Offset of the next message to deliver.
    pub next: QueueOffset,
    /// One past the offset of the last message.
    pub max: QueueOffset,
    /// Delivery time of the next message, or `None` if the queue does not contain it.
    pub due: Option<TimestampMs>,
}

#[doc(hidden)]
impl Admin {
    /// Counts the messages that `group` has sent back and that are not due yet, until there are more than `enough`.
    pub async fn waiting_retries(&self, group: &GroupName, enough: usize) -> Result<usize> {
        let retries = retry_topic(group);
        let mut count = 0;
        for master in self.view_of_group(group).await?.masters().present() {
            let cluster = ClusterHandle::of_broker(self.clone(), &master);
            let mut backlog = cluster.backlog(&master.name).await?.of_levels();
            while count <= enough
                && let Some(messages) = backlog.next().await?
            {
                count += messages.iter().filter(|message| message.queue.topic == retries).count();
            }

            // A fast-forward, a shorter level and an expired log file turn retries into timer messages.
            if self.abilities(&master.address).await?.kind == ServerKind::Rmq {
                let request = Request::of(RequestCode::GetTimerMetrics);
                let timers =
                    self.body_of::<TimerMetrics>(&master.address, None, &request, self.timeout());
                let timers = none_if_unsupported(timers.await)?.unwrap_or_default();
                count += timers
                    .timing_count
                    .get(retries.as_str())
                    .map_or(0, |timers| timers.count as usize);
            }
        }
        Ok(count)
    }

    /// Returns the half message that the broker at `address` checks next.
    pub async fn half_messages(&self, address: &str) -> Option<Half> {
        let group = GroupName::from(CHECKING_GROUP);
        let progress = self.or_gap(self.group_stats_at(address, &group).await)?;
        let (waiting, queue, next) = furthest_behind(&progress)?;
        let message = self.half_message(address, queue, next).await?;
        let checks = message.property(property::TRANSACTION_CHECK_TIMES);
        Some(Half {
            waiting,
            born: message.born_timestamp,
            stored: message.store_timestamp,
            checks: checks.and_then(|text| text.parse().ok()).unwrap_or_default(),
        })
    }

    /// Reads through the consume queue entry, which needs no permission to pull. Old brokers do not
    /// return entries, so they get a pull.
    async fn half_message(
        &self,
        address: &str,
        queue: &MessageQueue,
        offset: QueueOffset,
    ) -> Option<ReceivedMessage> {
        if self.session.check_support(address, RequestCode::QueryConsumeQueue).await.is_err() {
            let broker = BrokerAt { name: queue.broker_name.clone(), ..BrokerAt::at(address) };
            let record = self.or_gap(
                ClusterHandle::of_broker(self.clone(), &broker).record_at(queue, offset).await,
            )?;
            return decode_records(record).0.pop();
        }
        let unit = self.unit(address, &queue.topic, queue.queue_id, offset).await?;
        self.or_gap(self.message_on(address, unit.physical_offset).await)?
    }

    /// Returns the delay levels with messages that are not delivered yet. `statistics` is the runtime
    /// information of the broker at `address`.
    pub async fn delays(&self, address: &str, statistics: &BTreeMap<String, String>) -> Vec<Delay> {
        let topic = TopicName::from(SCHEDULE_TOPIC);
        // A level has no statistic before its first delivery.
        let mut levels = self.or_gap(self.delay_level_ends(address).await).unwrap_or_default();
        // The statistic of a level is `next,max`, and replaces the ends of its queue.
        for (key, value) in statistics {
            let level =
                key.strip_prefix(DELAY_STATISTIC).and_then(|level| level.parse::<i32>().ok());
            let offsets = value.split_once(',').and_then(|(next, max)| {
                let offset = |text: &str| text.trim().parse().ok().map(QueueOffset);
                Some((offset(next)?, offset(max)?))
            });
            levels.extend(level.zip(offsets));
        }
        levels.retain(|_, (next, max)| next != max);

        let delays = for_all(levels, |(level, (next, max))| {
            let admin = self.clone();
            let address = address.to_owned();
            let topic = topic.clone();
            async move {
                let queue = QueueId(level.saturating_sub(1));
                let unit = admin.unit(&address, &topic, queue, next).await;
                // For delayed messages, queues contain the delivery time in place of the tag's hash.
                Delay { level, next, max, due: unit.map(|unit| TimestampMs(unit.tags_code)) }
            }
        });
        delays.await
    }

    /// The first offset and the end of the queue of each delay level.
    async fn delay_level_ends(
        &self,
        address: &str,
    ) -> Result<BTreeMap<i32, (QueueOffset, QueueOffset)>> {
        if let Some(stats) = self.topic_ends_at(address, &SCHEDULE_TOPIC.into()).await? {
            let levels = stats
                .offset_table
                .iter()
                .map(|(queue, ends)| (queue.queue_id.0 + 1, (ends.min_offset, ends.max_offset)));
            return Ok(levels.collect());
        }
        // Apache before 4.7.1 has the queues without the topic.
        let broker = BrokerAt::at(address);
        let parts =
            ClusterHandle::of_broker(self.clone(), &broker).delay_queues(&broker.name).await?;
        let levels = parts.iter().filter(|part| *part.queue.topic == *SCHEDULE_TOPIC);
        Ok(levels.map(|part| (part.queue.queue_id.0 + 1, (part.start, part.end))).collect())
    }

    /// Returns the number of waiting timer messages. `statistics` is the runtime information of the
    /// broker at `address`.
    pub async fn timers(
        &self,
        address: &str,
        statistics: &BTreeMap<String, String>,
    ) -> Result<i64> {
        // This statistic of rmq includes recalled messages, so the request is preferred.
        let with_recalled = statistics.get("timerMessages").and_then(|count| count.parse().ok());
        // Apache 4 has no timers.
        if with_recalled.is_none() && self.abilities(address).await?.kind != ServerKind::Apache5 {
            return Ok(0);
        }
        let request = Request::of(RequestCode::GetTimerMetrics);
        match self.body_of::<TimerMetrics>(address, None, &request, self.timeout()).await {
            Ok(metrics) => Ok(metrics.of_producers()),
            Err(error) if error.is_refused() => with_recalled.ok_or(error),
            // The timers are off, or the broker does not know the request.
            Err(ClientError::Broker { .. } | ClientError::Unsupported { .. }) => {
                Ok(with_recalled.unwrap_or(0))
            }
            Err(error) => Err(error),
        }
    }

    /// Returns the entry at `index` of a queue on the broker at `address`.
    pub(crate) async fn unit(
        &self,
        address: &str,
        topic: &TopicName,
        queue_id: QueueId,
        index: QueueOffset,
    ) -> Option<ConsumeQueueData> {
        let topic = topic.clone();
        let count = 1;
        let consumer_group = None;
        let header = QueryConsumeQueueHeader { topic, queue_id, index, count, consumer_group };
        let body = match self.consume_queue_units(address, &header).await {
            Err(error) if error.is_unsupported() => {
                self.warn(format!("the times of waiting messages are unknown: {error}"));
                return None;
            }
            body => self.or_gap(body)??,
        };
        body.queue_data?.into_iter().next()
    }
}

/// Returns the queue with the most unchecked half messages, with their number and the first offset.
fn furthest_behind(progress: &ConsumeStats) -> Option<(i64, &MessageQueue, QueueOffset)> {
    let queues = progress.offset_table.iter().filter(|(queue, _)| &*queue.topic == HALF_TOPIC);
    let waiting = queues
        .map(|(queue, at)| (at.broker_offset.since(at.consumer_offset), queue, at.consumer_offset));
    waiting.filter(|(count, ..)| *count > 0).max_by_key(|(count, ..)| *count)
}

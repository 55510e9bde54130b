//! Finds the delayed messages that a broker has not delivered yet: those with a delay level, and
//! timer messages.
//!
//! A broker reports its progress with a small lag. A message that was delivered in the last second
//! can therefore be found too, but a waiting one is never missed.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::time::Duration;

use bytes::{Buf, Bytes};

use super::cluster_handle::{ClusterHandle, PRODUCER_GROUP};
use super::reading::{Walk, id_of, records};
use rmq_client::error::{ClientError, Result};
use rmq_protocol::bodies::groups::offsets::DelayOffsetTable;
use rmq_protocol::delay_level::{DelayLevels, stored_delay_ms};
use rmq_protocol::frame::Request;
use rmq_protocol::headers::messages::recall::RecallMessageHeader;
use rmq_protocol::message::properties::{property, property_value, property_values};
use rmq_protocol::message::recall_handle::RecallHandle;
use rmq_protocol::message::record::Record;
use rmq_protocol::name_rules::{REVIVE_TOPIC_PREFIX, SCHEDULE_TOPIC, TIMER_TOPIC};
use rmq_protocol::names::{BrokerName, MessageQueue, QueueId, QueueOffset, TopicName};
use rmq_protocol::request::codes::RequestCode;
use rmq_util::clock::TimestampMs;
use rmq_util::properties;

/// GET_TIMER_CHECK_POINT of Apache 5.
const TIMER_CHECKPOINT: i32 = 60;
/// Maximum number of delay levels that are read.
const MAX_LEVELS: i32 = 1024;

/// How a broker delays messages.
#[derive(Clone, Debug)]
pub(crate) struct DelaySettings {
    pub(crate) levels: DelayLevels,
    pub(crate) has_timers: bool,
}

/// A delayed message, or the half message of a transaction.
#[derive(Clone, Debug)]
pub struct Waiting {
    /// The record in the internal topic.
    pub record: Bytes,
    /// The topic and the queue to which the message will be delivered.
    pub queue: MessageQueue,
    pub due: TimestampMs,
    /// `None` for a timer message.
    pub level: Option<i32>,
}

impl Waiting {
    /// Returns `None` if the record names no queue.
    pub(crate) fn new(broker: &BrokerName, record: Bytes, due: TimestampMs) -> Option<Self> {
        let decoded = Record::decode(&record).ok()?;
        let [topic, id] =
            property_values(decoded.properties, [property::REAL_TOPIC, property::REAL_QUEUE_ID]);
        let topic = TopicName::from(topic?);
        let queue_id = QueueId(id?.parse().ok()?);
        let level = (decoded.topic == SCHEDULE_TOPIC).then(|| decoded.queue_id.0.saturating_add(1));
        let queue = MessageQueue { topic, broker_name: broker.clone(), queue_id };
        Some(Self { record, queue, due, level })
    }

    /// The id that users see.
    pub fn id(&self) -> String {
        Record::decode(&self.record).map(|record| id_of(&record).into_owned()).unwrap_or_default()
    }

    /// Whether `id` is the unique id of the message, or its offset id.
    pub fn has_id(&self, id: &str) -> bool {
        Record::decode(&self.record).is_ok_and(|r| id_of(&r) == id || r.offset_message_id() == id)
    }
}

/// A part of an internal queue with delayed messages.
#[derive(Clone, Debug)]
pub(crate) struct DelayQueue {
    pub(crate) queue: MessageQueue,
    pub(crate) start: QueueOffset,
    pub(crate) end: QueueOffset,
    /// The delay of the messages whose records contain none. `None` for the queue of timer messages.
    delay: Option<Duration>,
}

/// The timer messages before the offset `next` that are due until `until` are delivered.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Delivered {
    next: QueueOffset,
    until: TimestampMs,
}

impl Delivered {
    pub(super) fn includes(self, record: &Record<'_>) -> bool {
        record.queue_offset < self.next
            && copy_of(record).is_some_and(|(key, _)| key.due <= self.until)
    }
}

/// The messages that waited on a broker at one moment. Reads them from the broker part by part.
pub struct Backlog {
    cluster: ClusterHandle,
    parts: VecDeque<DelayQueue>,
    delivered: Delivered,
    /// For each recalled or rolled timer message, the lowest number of a copy that is still valid.
    /// `None` until the timer topic was searched for them.
    outdated: Option<HashMap<TimerKey, u32>>,
    /// Whether the POP state records of Apache 5 are read instead of messages.
    of_pop_records: bool,
}

/// Identifies a timer message and all its copies.
#[derive(PartialEq, Eq, Hash)]
struct TimerKey {
    topic: String,
    id: String,
    due: TimestampMs,
}

impl ClusterHandle {
    /// Returns the delay settings of `broker`.
    pub(crate) async fn delay_settings(&self, broker: &BrokerName) -> Result<DelaySettings> {
        let settings = self.settings(broker).await?;
        let value = |key| properties::value(&settings, key);
        let levels = value("messageDelayLevel").and_then(|text| DelayLevels::parse(text).ok());
        let has_timers = value("timerWheelEnable").is_some_and(|on| on == "true");
        Ok(DelaySettings { levels: levels.unwrap_or_default(), has_timers })
    }

    /// Returns the internal queues of `broker` that have messages, delivered or not.
    pub(crate) async fn delay_queues(&self, broker: &BrokerName) -> Result<Vec<DelayQueue>> {
        if self.is_behind_proxy {
            return Ok(Vec::new());
        }
        let progress = self.delay_progress(broker).await?;
        self.delay_queues_with(broker, &progress).await
    }

    async fn delay_progress(&self, broker: &BrokerName) -> Result<DelayOffsetTable> {
        self.body(broker, &Request::of(RequestCode::GetAllDelayOffset)).await
    }

    /// The queues of the delay levels and the timer queue, as far as they have messages. Includes
    /// the levels that only `progress` has: they were removed from the settings of `broker`.
    async fn delay_queues_with(
        &self,
        broker: &BrokerName,
        progress: &DelayOffsetTable,
    ) -> Result<Vec<DelayQueue>> {
        let configured = self.delay_settings(broker).await?.levels;
        let highest = progress.offset_table.keys().copied().fold(configured.max(), i32::max);
        let delay_of =
            |level: i32| configured.delay(level.min(configured.max())).unwrap_or_default();
        let levels = 1..=highest.min(MAX_LEVELS);
        // Level 1 is stored in queue 0.
        let levels = levels.map(|level| (SCHEDULE_TOPIC, level - 1, Some(delay_of(level))));

        let mut queues = Vec::new();
        let mut delays = Vec::new();
        for (topic, id, delay) in levels.chain([(TIMER_TOPIC, 0, None)]) {
            let topic = TopicName::from(topic);
            let broker_name = broker.clone();
            queues.push(MessageQueue { topic, broker_name, queue_id: QueueId(id) });
            delays.push(delay);
        }
        let all_ends = self.all_ends(queues.clone()).await?;
        let mut parts = Vec::new();
        for ((queue, delay), (start, end)) in queues.into_iter().zip(delays).zip(all_ends) {
            if start < end {
                parts.push(DelayQueue { queue, start, end, delay });
            }
        }
        Ok(parts)
    }

    /// Records which messages wait on `broker` now. Empty through a proxy, which hides waiting
    /// messages.
    pub async fn backlog(&self, broker: &BrokerName) -> Result<Backlog> {
        let empty = Backlog {
            cluster: self.clone(),
            parts: VecDeque::new(),
            delivered: Delivered::default(),
            outdated: None,
            of_pop_records: false,
        };
        if self.is_behind_proxy {
            return Ok(empty);
        }

        // Waiting messages of deleted log files are in no queue until the broker appends them
        // again.
        self.until_rescued(broker).await?;
        let progress = self.delay_progress(broker).await?;
        let delivered = match progress.timer {
            Some(timer) => Delivered { next: timer.next, until: timer.until },
            None => self.delivered_by_apache(broker).await?,
        };

        let mut parts = self.delay_queues_with(broker, &progress).await?;
        let levels: BTreeMap<i32, QueueOffset> = progress.offset_table;
        for part in &mut parts {
            let next = match part.delay {
                Some(_) => levels.get(&(part.queue.queue_id.0 + 1)).copied(),
                None => progress.timer.map(|timer| timer.kept),
            };
            part.start = part.start.max(next.unwrap_or_default());
        }
        Ok(Backlog { parts: parts.into(), delivered, ..empty })
    }

    /// Recalls a timer message.
    pub async fn recall(&self, message: &Waiting) -> Result<()> {
        let MessageQueue { topic, broker_name, .. } = &message.queue;
        // Apache rounds the time of a handle down to the step before it.
        let after = TimestampMs(message.due.0.saturating_add(1));
        let header = RecallMessageHeader {
            producer_group: PRODUCER_GROUP.into(),
            topic: topic.as_str().into(),
            recall_handle: RecallHandle::new(topic, broker_name, after, &message.id()).to_string(),
        };
        self.ask(broker_name, &Request::with_header(RequestCode::RecallMessage, &header))
            .await
            .map(drop)
    }

    /// Reads the checkpoint of Apache 5. Other brokers have delivered no timer message if they do not
    /// report it with their delay levels.
    pub(super) async fn delivered_by_apache(&self, broker: &BrokerName) -> Result<Delivered> {
        let response = match self.ask(broker, &Request::of(TIMER_CHECKPOINT.into())).await {
            Err(error @ (ClientError::Broker { .. } | ClientError::Unsupported { .. }))
                if !error.is_refused() =>
            {
                return Ok(Delivered::default());
            }
            response => response?,
        };
        let Some(mut numbers) = response.body().get(..24) else { return Ok(Delivered::default()) };
        let read_time = numbers.get_i64();
        let _ = numbers.get_i64();
        let next = numbers.get_i64();
        Ok(Delivered { next: QueueOffset(next), until: TimestampMs(read_time.saturating_sub(1)) })
    }
}

impl Backlog {
    /// Returns the number of messages.
    pub(crate) async fn count(mut self) -> Result<i64> {
        let of_levels = self.parts.iter().filter(|part| part.delay.is_some());
        let mut count = of_levels.map(|part| part.end.since(part.start).max(0)).sum();
        self.parts.retain(|part| part.delay.is_none());
        while let Some(messages) = self.next().await? {
            count += messages.len() as i64;
        }
        Ok(count)
    }

    /// Selects the messages with a delay level.
    pub(crate) fn of_levels(mut self) -> Self {
        self.parts.retain(|part| part.delay.is_some());
        self
    }

    /// Selects the POP state records of Apache 5, which wait like timer messages.
    pub(crate) fn pop_records(mut self) -> Self {
        self.parts.retain(|part| part.delay.is_none());
        Self { of_pop_records: true, ..self }
    }

    /// Returns the next messages, or `None` after the last ones.
    pub async fn next(&mut self) -> Result<Option<Vec<Waiting>>> {
        while let Some(part) = self.parts.front().cloned() {
            let delivered = self.delivered;
            // In the timer queue of rmq, the tag code of a message is its due time.
            let is_wanted = move |code: i64| {
                part.delay.is_some()
                    || part.start >= delivered.next
                    || !(i64::from(i32::MAX) + 1..=delivered.until.0).contains(&code)
            };
            if part.delay.is_none() && self.outdated.is_none() {
                self.outdated = Some(self.find_outdated(&part).await?);
            }

            // Only timer messages before `delivered.next` can be delivered, so a read stops there,
            // and `is_wanted` skips no later message.
            let end = match part.delay {
                None if part.start < delivered.next => part.end.min(delivered.next),
                _ => part.end,
            };
            let mut walk =
                Walk::new(&self.cluster, &part.queue, part.start..end).wanting(&is_wanted);
            let chunk = walk.next().await?.unwrap_or_default();
            let next = records(&chunk).last().map_or(end, |(last, _)| last.queue_offset.plus(1));
            let waiting = records(&chunk).filter_map(|(record, bytes)| {
                let due = self.due(&part, &record)?;
                Waiting::new(&part.queue.broker_name, chunk.slice_ref(bytes), due)
            });
            let waiting: Vec<Waiting> = waiting.collect();

            let mut end = part.end;
            let (min, _) = self.cluster.ends(&part.queue).await?;
            if min > part.start {
                // The cleanup of old files has overtaken this read, and moves waiting messages to
                // the end of the queue.
                self.cluster.until_rescued(&part.queue.broker_name).await?;
                (_, end) = self.cluster.ends(&part.queue).await?;
            }

            self.parts.pop_front();
            if part.start < next && next < end {
                self.parts.push_front(DelayQueue { start: next, end, ..part });
            }
            if !waiting.is_empty() {
                return Ok(Some(waiting));
            }
        }
        Ok(None)
    }

    /// Finds the records that make earlier ones obsolete: recall records, and the copies that
    /// Apache stores of messages that wait for days.
    async fn find_outdated(&self, part: &DelayQueue) -> Result<HashMap<TimerKey, u32>> {
        // rmq marks the tag code of a state record with a high bit.
        let is_state_record = |code: i64| !(i64::from(i32::MAX) + 1..1 << 48).contains(&code);
        let mut walk =
            Walk::new(&self.cluster, &part.queue, part.start..part.end).wanting(&is_state_record);
        let mut outdated = HashMap::new();
        while let Some(chunk) = walk.next().await? {
            for (key, number) in records(&chunk).filter_map(|(record, _)| copy_of(&record)) {
                if number > 0 {
                    let known: &mut u32 = outdated.entry(key).or_default();
                    *known = number.max(*known);
                }
            }
        }
        Ok(outdated)
    }

    /// When the message is due; `None` if the record is no waiting message.
    fn due(&self, part: &DelayQueue, record: &Record<'_>) -> Option<TimestampMs> {
        if let Some(delay) = part.delay {
            let configured = i64::try_from(delay.as_millis()).unwrap_or(i64::MAX);
            let delay = stored_delay_ms(record).unwrap_or(configured);
            return Some(TimestampMs(record.store_timestamp.0.saturating_add(delay)));
        }
        self.timer_due(record)
    }

    /// Whether a record between two messages that [`Backlog::next`] has returned waits too.
    pub(crate) fn has(&self, record: &Record<'_>) -> bool {
        record.topic == SCHEDULE_TOPIC || self.timer_due(record).is_some()
    }

    fn timer_due(&self, record: &Record<'_>) -> Option<TimestampMs> {
        let (key, number) = copy_of(record)?;
        let first_valid = self.outdated.as_ref().and_then(|outdated| outdated.get(&key));
        let is_obsolete = number == RECALLED || first_valid.is_some_and(|first| number < *first);
        let is_delivered =
            record.queue_offset < self.delivered.next && key.due <= self.delivered.until;
        let is_selected = key.topic.starts_with(REVIVE_TOPIC_PREFIX) == self.of_pop_records;
        if is_obsolete || is_delivered || !is_selected {
            return None;
        }
        Some(key.due)
    }
}

/// The copy number of a recall record. It is higher than that of any copy.
const RECALLED: u32 = u32::MAX;

/// The message of which a record of the timer topic is a copy, and the number of this copy.
fn copy_of(record: &Record<'_>) -> Option<(TimerKey, u32)> {
    let value = |name| property_value(record.properties, name);
    let topic = value(property::REAL_TOPIC)?;
    let due = TimestampMs(value(property::TIMER_OUT_MS)?.parse().ok()?);
    let (id, number) = match value(property::TIMER_DELETED_KEY) {
        Some(key) => (key.strip_prefix(&format!("{topic}+")).unwrap_or(key), RECALLED),
        None => {
            let rolls = value(property::TIMER_ROLL_TIMES).and_then(|n| n.parse::<u16>().ok());
            (value(property::UNIQUE_KEY).unwrap_or_default(), rolls.map_or(0, u32::from))
        }
    };
    Some((TimerKey { topic: topic.to_owned(), id: id.to_owned(), due }, number))
}

//! Reconstructs what happened to a message from its copies on the brokers. Needs no traces.

use serde::Serialize;

use super::by_id::is_expected;
use super::by_id::waits_for;
use crate::engine::admin::Admin;
use crate::engine::admin::messages::fate::StateInGroup;
use crate::engine::admin::messages::message::KeyQuery;
use crate::engine::admin::topics::tables::is_user_group;
use crate::engine::admin::view::{MessageTrack, TrackType};
use crate::engine::client::error::Result;
use crate::engine::protocol::bodies::survey::LossCause;
use crate::engine::protocol::message::properties::property;
use crate::engine::protocol::message::received::ReceivedMessage;
use crate::engine::protocol::name_rules::{HALF_TOPIC, SCHEDULE_TOPIC, TIMER_TOPIC};
use crate::engine::protocol::names::{
    DEAD_LETTER_TOPIC_PREFIX, GroupName, RETRY_TOPIC_PREFIX, TopicName, dead_letter_topic,
    pop_retry_topics, retry_topic,
};
use crate::engine::util::clock::TimestampMs;
use crate::engine::util::generics::SortIndirect;

/// What happened to a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) enum StepKind {
    /// The producer created the message.
    Sent,
    /// The broker held the message back until its delivery time.
    Delayed,
    /// The broker held the message back until the end of its transaction.
    Prepared,
    /// The broker stored the message in its topic.
    Stored,
    /// A consumer group failed to consume the message, and the broker scheduled a retry.
    Failed,
    /// The broker offered the message to a consumer group again.
    Retried,
    /// The message became a dead letter of a consumer group.
    DeadLetter,
    /// The consumer group has consumed the message.
    Consumed,
    /// The consumer group has skipped the message because of its tag.
    Filtered,
    /// The consumer group has not consumed the message yet.
    Pending,
    /// The producer or an operator took the message back before its delivery time.
    Recalled,
    /// An operator has moved the consumer group past the message.
    Skipped,
    /// The message is in a queue that consumers do not read.
    Stranded,
    /// Each member of the consumer group gets the message, and keeps its progress to itself.
    Broadcast,
    /// The state in the consumer group is not known.
    Unknown,
}

/// A step of a message, or its state in a consumer group.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Step {
    /// What happened.
    pub(crate) step: StepKind,
    /// Time of the step; null for the state in a consumer group.
    pub(crate) time: Option<TimestampMs>,
    /// The consumer group.
    pub(crate) group: Option<GroupName>,
    /// Number of failed attempts of the consumer group so far.
    pub(crate) attempts: Option<i32>,
    /// Address of the producer or the broker.
    pub(crate) host: Option<String>,
    /// In the step `sent`: the message to which this step and the following ones belong.
    pub(crate) message: Option<SentMessage>,
}

/// Tells the messages with the same key apart.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct SentMessage {
    /// Message id that the producer assigned.
    pub(crate) msg_id: String,
    /// The topic.
    pub(crate) topic: TopicName,
    /// The tag.
    pub(crate) tag: Option<String>,
}

impl Step {
    /// The step that `copy` of a message proves.
    fn of(copy: &ReceivedMessage, first_topic: &str) -> Self {
        let (topic, is_held) =
            waits_for(copy).map_or((copy.topic.as_str(), false), |to| (to, true));
        // Apache 5 has a retry topic for each topic of a group that pops, and marks the copies.
        let of_pop = topic.strip_suffix(first_topic).and_then(|rest| rest.strip_suffix(['_', '+']));
        let retry = of_pop
            .filter(|_| copy.property("1ST_POP_TIME").is_some())
            .unwrap_or(topic)
            .strip_prefix(RETRY_TOPIC_PREFIX);
        let dead = topic.strip_prefix(DEAD_LETTER_TOPIC_PREFIX);
        let step = match (retry, dead, is_held) {
            _ if copy.property(property::TIMER_DELETED_KEY).is_some() => StepKind::Recalled,
            (_, Some(_), _) => StepKind::DeadLetter,
            (Some(_), _, true) => StepKind::Failed,
            (Some(_), _, false) => StepKind::Retried,
            (.., true) if copy.topic.as_str() == HALF_TOPIC => StepKind::Prepared,
            (.., true) => StepKind::Delayed,
            _ => StepKind::Stored,
        };
        let group = retry.or(dead).map(GroupName::from);
        let attempts = group.as_ref().map(|_| copy.reconsume_times);
        let (time, host) = (Some(copy.store_timestamp), Some(copy.store_host.to_string()));
        Self { step, time, group, attempts, host, message: None }
    }

    /// The deliveries that the broker has repeated without storing a copy.
    fn repeats(state: &StateInGroup) -> impl Iterator<Item = Self> {
        state.fate.retries.iter().map(|(time, attempts)| Self {
            step: StepKind::Retried,
            time: Some(*time),
            group: Some(state.track.group.clone()),
            attempts: Some(*attempts),
            host: None,
            message: None,
        })
    }

    fn state(state: StateInGroup) -> Self {
        let MessageTrack { group, track, .. } = state.track;
        let step = match track {
            _ if state.is_broadcast => StepKind::Broadcast,
            _ if state.fate.loss == Some(LossCause::Skipped) => StepKind::Skipped,
            _ if state.fate.loss == Some(LossCause::Stranded) => StepKind::Stranded,
            TrackType::Consumed => StepKind::Consumed,
            TrackType::ConsumedButFiltered => StepKind::Filtered,
            TrackType::NotConsumedYet => StepKind::Pending,
            TrackType::Pull | TrackType::NotOnline | TrackType::Unknown => StepKind::Unknown,
        };
        Self { step, time: None, group: Some(group), attempts: None, host: None, message: None }
    }
}

impl Admin {
    /// Returns the steps of `message` in the order of time, followed by its state in each consumer
    /// group for which no retry is scheduled. Copies in topics that the account may not read are missing.
    pub(crate) async fn message_timeline(&self, message: &ReceivedMessage) -> Result<Vec<Step>> {
        let id = message.message_id();
        let topic = message.property(property::RETRY_TOPIC).or(waits_for(message));
        let topic = TopicName::from(topic.unwrap_or(&message.topic));
        let original = match topic == message.topic {
            true => Some(message.clone()),
            false => self.copies_in(vec![topic.clone()], &id).await.into_iter().next(),
        };
        let mut states = match &original {
            Some(original) => self.message_states(original).await?,
            None => Vec::new(),
        };
        // Tools keep offsets in dead-letter topics, without consuming them.
        states.retain(|state| is_user_group(&state.track.group));
        let step_of = |copy: &ReceivedMessage| Step::of(copy, &topic);
        let own = step_of(message).group;
        let groups = states.iter().map(|state| &state.track.group).chain(&own);
        let topics = groups.flat_map(|group| {
            [retry_topic(group), dead_letter_topic(group)]
                .into_iter()
                .chain(pop_retry_topics(group, &topic).map(TopicName::from))
        });
        let topics = topics.chain([SCHEDULE_TOPIC, TIMER_TOPIC, HALF_TOPIC].map(TopicName::from));
        let mut copies = self.copies_in(topics.collect(), &id).await;
        if original.is_none() {
            copies.extend(self.recalls_of(&id).await);
        }
        let first = original.as_ref().unwrap_or(message);
        let (time, host) = (Some(first.born_timestamp), Some(first.born_host.to_string()));
        let tag = first.tags().map(str::to_owned);
        let sent = Some(SentMessage { msg_id: id, topic: topic.clone(), tag });
        let mut steps = vec![Step {
            step: StepKind::Sent,
            time,
            group: None,
            attempts: None,
            host,
            message: sent,
        }];
        copies.extend(original.into_iter().chain([message.clone()]));
        copies.order_by_key(|copy| (copy.store_timestamp, copy.store_host, copy.physical_offset));
        copies.dedup_by_key(|copy| (copy.store_host, copy.physical_offset));
        steps.extend(copies.iter().map(step_of));
        steps.extend(states.iter().flat_map(Step::repeats));
        steps[1..].order_by_key(|step| step.time);
        for state in states {
            // After a failure, the offset of a group is past the message too. Its last copy decides.
            let is_own =
                |copy: &&ReceivedMessage| step_of(copy).group.as_ref() == Some(&state.track.group);
            match copies.iter().rfind(is_own) {
                None => steps.push(Step::state(state)),
                Some(copy) if step_of(copy).step == StepKind::Retried => {
                    let states = self.message_states(copy).await?.into_iter();
                    steps.extend(
                        states.filter(|own| own.track.group == state.track.group).map(Step::state),
                    );
                }
                Some(_) => {}
            }
        }
        Ok(steps)
    }

    async fn copies_in(&self, topics: Vec<TopicName>, id: &str) -> Vec<ReceivedMessage> {
        let (copies, errors) = self.with_unique_id(topics, id).await;
        errors.iter().filter(|error| !is_expected(error)).for_each(|error| self.note_gap(error));
        copies
    }

    async fn recalls_of(&self, id: &str) -> Vec<ReceivedMessage> {
        let query = KeyQuery {
            topic: TIMER_TOPIC.into(),
            key: id.to_owned(),
            unique: false,
            max: 32,
            begin: TimestampMs(0),
            end: TimestampMs(i64::MAX),
        };
        let is_note = |note: &ReceivedMessage| {
            note.property(property::TIMER_DELETED_KEY).is_some_and(|key| key.ends_with(id))
        };
        match self.indexed_messages(&query, is_note).await {
            Err(error) if error.is_refused() => Vec::new(),
            notes => self.or_gap(notes).unwrap_or_default(),
        }
    }
}

//! Finds messages by id, key and offset, and determines which consumer groups have consumed them.

use std::collections::HashSet;
use std::net::SocketAddr;

use super::store_host::StoreHosts;
use crate::messages::unread::Unread;
use crate::view::{MessageTrack, TrackType};
use crate::{Admin, for_all};
use rmq_client::error::{ClientError, Result};
use rmq_protocol::bodies::groups::heartbeat::ConsumeType;
use rmq_protocol::bodies::groups::running_info::DirectConsumeResult;
use rmq_protocol::bodies::route::BrokerData;
use rmq_protocol::frame::Request;
use rmq_protocol::headers::clients::ConsumeMessageDirectlyHeader;
use rmq_protocol::headers::messages::query::{QueryMessageHeader, ViewMessageHeader};
use rmq_protocol::headers::rmq_only::HAS_MORE;
use rmq_protocol::message::received::{
    MAX_LISTED_LEN, ReceivedMessage, decode_records, decode_some,
};
use rmq_protocol::name_rules::hides_messages;
use rmq_protocol::names::{ClientId, GroupName, PhysicalOffset, TopicName};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_util::clock::TimestampMs;

/// Maximum number of messages with a key that Apache returns by default (`maxMsgsNumBatch`).
const MAX_OF_APACHE: i32 = 64;

/// A search in the index of the brokers.
#[derive(Clone, Debug)]
pub struct KeyQuery {
    /// The topic.
    pub topic: TopicName,
    /// One of the message's keys, or a unique message id.
    pub key: String,
    /// Whether `key` is a unique message id.
    pub unique: bool,
    /// Maximum number of messages from each broker.
    pub max: i32,
    /// Whether a result that reaches `max` is complete.
    pub limit: KeyLimit,
    /// Earliest store time, inclusive.
    pub begin: TimestampMs,
    /// Latest store time, inclusive.
    pub end: TimestampMs,
}

/// What [`KeyQuery::max`] is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyLimit {
    /// The caller wants no more messages.
    Chosen,
    /// The caller wants all messages, so the result is incomplete if there are more.
    Own,
}

impl Admin {
    /// Returns the message at `offset` of the commit log on the broker at `address`. Returns `None`
    /// if there is none.
    pub async fn message_at(
        &self,
        address: SocketAddr,
        offset: PhysicalOffset,
    ) -> Result<Option<ReceivedMessage>> {
        self.message_on(&address.to_string(), offset).await
    }

    /// Like [`Admin::message_at`], for an address as a broker has registered it.
    pub(crate) async fn message_on(
        &self,
        address: &str,
        offset: PhysicalOffset,
    ) -> Result<Option<ReceivedMessage>> {
        let code = RequestCode::ViewMessageById;
        let request = Request::with_header(code, &ViewMessageHeader { offset });
        let response = match self.session().ask(address, None, &request).await {
            Ok(response) => response,
            Err(ClientError::Broker { code: ResponseCode::SystemError, .. }) => return Ok(None),
            Err(error) => return Err(error),
        };
        let (messages, error) = decode_records(response.body_bytes());
        match (messages.into_iter().next(), error) {
            (None, Some(error)) => Err(ClientError::bad_response(code, address, error)),
            (found, _) => Ok(found),
        }
    }

    /// Returns the messages with a key from all brokers of the topic.
    ///
    /// The index of a broker contains only hashes. Messages with another key of the same hash are
    /// therefore removed here, as in every client. A broker that fails is only an error if no other
    /// broker finds a message.
    pub async fn messages_by_key(&self, query: &KeyQuery) -> Result<Vec<ReceivedMessage>> {
        self.whole(|admin| async move {
            let is_wanted = |message: &ReceivedMessage| {
                if query.unique {
                    message.message_id() == query.key
                } else {
                    message.keys().any(|key| key == query.key)
                }
            };
            admin.search_index(query, is_wanted).await
        })
        .await
    }

    /// Like [`Admin::messages_by_key`], but `is_wanted` selects among the messages that the index
    /// contains under this key.
    #[doc(hidden)]
    pub async fn indexed_messages(
        &self,
        query: &KeyQuery,
        is_wanted: impl Fn(&ReceivedMessage) -> bool,
    ) -> Result<Vec<ReceivedMessage>> {
        self.search_index(query, is_wanted).await
    }

    /// Searches the index on each broker of the topic, and returns the messages that `is_wanted`
    /// selects. A broker that fails is a gap, or the error if no message is found.
    async fn search_index(
        &self,
        query: &KeyQuery,
        is_wanted: impl Fn(&ReceivedMessage) -> bool,
    ) -> Result<Vec<ReceivedMessage>> {
        // Every broker has the topics for waiting messages, but does not register all of them.
        let brokers = if hides_messages(&query.topic) {
            self.view().await?.or_slaves().present_by_name()
        } else {
            self.topic_route(&query.topic).await?.broker_datas
        };

        let parts = for_all(brokers, |broker| {
            let admin = self.clone();
            let query = query.clone();
            async move { admin.messages_by_key_of(&broker, &query).await }
        });

        let mut messages = Vec::new();
        let mut errors = Vec::new();
        for part in parts.await {
            match part {
                Ok(found) => messages.extend(found),
                Err(error) => errors.push(error),
            }
        }

        messages.retain(|message| {
            message.topic == query.topic
                && (query.begin..=query.end).contains(&message.store_timestamp)
                && is_wanted(message)
        });

        if messages.is_empty()
            && let Some(error) = errors.pop()
        {
            return Err(error);
        }
        for error in errors {
            self.record_gap(&error);
        }
        Ok(messages)
    }

    /// The messages that the index of one broker has for `query`, which can include other keys and
    /// times. A search that has stopped at a limit causes a warning or a gap.
    async fn messages_by_key_of(
        &self,
        broker: &BrokerData,
        query: &KeyQuery,
    ) -> Result<Vec<ReceivedMessage>> {
        let code = RequestCode::QueryMessage;
        let Some(address) = broker.any_addr() else { return Ok(Vec::new()) };
        let header = QueryMessageHeader {
            topic: query.topic.clone(),
            key: query.key.clone(),
            max_num: query.max,
            // The index rounds times down to whole seconds.
            begin_timestamp: TimestampMs(query.begin.0.saturating_sub(999).max(0)),
            end_timestamp: query.end,
            unique_key: Some(query.unique),
        };

        let mut request = Request::with_header(code, &header);
        // With this field, rmq can exceed `maxMsgsNumBatch`, and reports whether more messages
        // match.
        if self.gaps.is_some() {
            request.fields.set(HAS_MORE, true.to_string());
        }

        // The broker reads its commit log for the response. Apache's tools also wait three times as
        // long as usual.
        let timeout = self.timeout() * 3;
        let name = Some(&broker.broker_name);
        let response = match self.session().ask_within(address, name, &request, timeout).await {
            Ok(response) => response,
            Err(ClientError::Broker { code: ResponseCode::QueryNotFound, .. }) => {
                return Ok(Vec::new());
            }
            Err(error) => return Err(error),
        };

        let mut records = response.body_bytes();
        // Decoding stops at the limit for decompressed bodies, and leaves the rest in `records`.
        let (messages, error) = decode_some(&mut records, MAX_LISTED_LEN);
        let has_more = match response.fields().get(HAS_MORE) {
            Ok(Some(text)) => text == "true",
            _ => messages.len() as i64 >= query.max.min(MAX_OF_APACHE).into(),
        };

        if has_more {
            let count = messages.len();
            let text = format!(
                "the search in {} on {} has stopped at {count} messages; older ones can be missing",
                query.topic, broker.broker_name
            );
            let has_enough = query.unique || count as i64 >= query.max.into();
            match &self.gaps {
                Some(gaps) if query.limit == KeyLimit::Chosen && has_enough => {
                    gaps.lock().warnings.insert(text);
                }
                _ => self.record_unread(Unread::BeyondLimit(text)),
            }
        }

        match error {
            None if !records.is_empty() => {
                let limit = MAX_LISTED_LEN >> 20;
                let problem = format!(
                    "the compressed bodies grow by more than {limit} MiB; ask for fewer messages"
                );
                Err(ClientError::bad_response(code, address, problem))
            }
            Some(error) if messages.is_empty() => {
                Err(ClientError::bad_response(code, address, error))
            }
            Some(error) => {
                self.record_gap(&ClientError::bad_response(code, address, error));
                Ok(messages)
            }
            None => Ok(messages),
        }
    }

    /// Returns the groups that consume `topic` on any of its brokers.
    ///
    /// # Errors
    /// No broker responds. If only some fail, the groups of the others are returned.
    #[doc(hidden)]
    pub async fn groups_of(&self, topic: &TopicName) -> Result<Vec<GroupName>> {
        let (groups, known) = tokio::join!(self.readers_of(topic), self.known_groups());
        let mut groups = groups?;
        groups.retain(|group| known.has(group));
        Ok(groups)
    }

    /// Like [`Admin::groups_of`], with the deleted groups that have left offsets.
    pub(crate) async fn readers_of(&self, topic: &TopicName) -> Result<Vec<GroupName>> {
        let route = self.topic_route(topic).await?;
        let responses = for_all(route.broker_datas, |broker| {
            let admin = self.clone();
            let topic = topic.clone();
            async move { admin.groups_of_topic(&broker, &topic).await }
        });
        let mut responses = responses.await;
        if responses.iter().all(Result::is_err)
            && let Some(Err(error)) = responses.pop()
        {
            return Err(error);
        }

        let mut groups: Vec<GroupName> = Vec::new();
        for response in responses {
            match response {
                Ok(found) => groups.extend(found),
                Err(error) => self.record_gap(&error),
            }
        }

        let mut seen = HashSet::new();
        groups.retain(|group| seen.insert(group.clone()));
        Ok(groups)
    }

    /// Returns for each group that consumes the topic of `message` whether it has consumed the
    /// message.
    pub async fn message_tracks(&self, message: &ReceivedMessage) -> Result<Vec<MessageTrack>> {
        self.whole(|admin| async move {
            let mut tracks = Vec::new();
            for group in admin.groups_of(&message.topic).await? {
                let (track, remark) = match admin.track(message, &group).await {
                    Ok(TrackType::NotOnline) => {
                        // Apache's tool shows the refusal of the broker.
                        let code = ResponseCode::ConsumerNotOnline.code();
                        let remark =
                            format!("CODE:{code} DESC:the consumer group[{group}] not online");
                        (TrackType::NotOnline, Some(remark))
                    }
                    Ok(track) => (track, None),
                    Err(ClientError::Broker { code, remark, .. }) => {
                        let track = match code {
                            ResponseCode::ConsumerNotOnline => TrackType::NotOnline,
                            _ => TrackType::Unknown,
                        };
                        (track, Some(format!("CODE:{} DESC:{remark}", code.code())))
                    }
                    Err(error) => (TrackType::Unknown, Some(error.to_string())),
                };
                tracks.push(MessageTrack { group, track, remark });
            }
            Ok(tracks)
        })
        .await
    }

    async fn track(&self, message: &ReceivedMessage, group: &GroupName) -> Result<TrackType> {
        let Some(online) = self.group_connections(group).await? else {
            return Ok(TrackType::NotOnline);
        };
        if online.consume_type == ConsumeType::Actively {
            return Ok(TrackType::Pull);
        }
        if self.is_past(message, group).await? != Some(true) {
            return Ok(TrackType::NotConsumedYet);
        }
        Ok(match online.subscription_table.get(&message.topic) {
            Some(subscription) if !takes(&subscription.tags_set, message.tags()) => {
                TrackType::ConsumedButFiltered
            }
            _ => TrackType::Consumed,
        })
    }

    /// Whether the committed offset of `group` is after `message`; `None` if it is not known.
    pub(super) async fn is_past(
        &self,
        message: &ReceivedMessage,
        group: &GroupName,
    ) -> Result<Option<bool>> {
        let progress = self.with_reported_lag().group_progress(group, None).await?;
        let brokers = self.for_auxiliary_query().view().await?.present();
        let broker = StoreHosts::new(self, &brokers).await.find(message).await;
        let queue = progress.queues.iter().find(|queue| {
            queue.topic == message.topic
                && queue.queue_id == message.queue_id
                && Some(&queue.broker_name) == broker.as_ref()
        });
        Ok(queue.map(|queue| queue.consumer_offset > message.queue_offset))
    }

    /// Makes `client`, a member of `group`, consume `message` again (request code 309).
    #[doc(hidden)]
    pub async fn consume_directly(
        &self,
        message: &ReceivedMessage,
        group: &GroupName,
        client: &ClientId,
    ) -> Result<DirectConsumeResult> {
        let header = ConsumeMessageDirectlyHeader {
            consumer_group: group.clone(),
            client_id: Some(client.clone()),
            msg_id: Some(message.offset_message_id()),
            broker_name: None,
        };
        let request = Request::with_header(RequestCode::ConsumeMessageDirectly, &header);
        let address = message.store_host.to_string();
        self.body_of(&address, None, &request, self.timeout() * 3).await
    }
}

/// Whether a subscription to `tags` selects a message with `tag`.
pub(super) fn takes(tags: &[String], tag: Option<&str>) -> bool {
    tags.is_empty() || tags.iter().any(|wanted| wanted == "*" || Some(wanted.as_str()) == tag)
}

//! Searches the index of a topic with the options of RocketMQ 5: by tag, in one cluster, page by page.

use super::topic::failed;
use crate::messages::message::KeyQuery;
use crate::servers::maintenance::with_field;
use crate::servers::outcome::Outcome;
use crate::{Admin, for_all};
use rmq_client::error::{ClientError, Result, none_on};
use rmq_protocol::frame::Request;
use rmq_protocol::headers::messages::query::QueryMessageHeader;
use rmq_protocol::message::received::{MAX_LISTED_LEN, ReceivedMessage, decode_some};
use rmq_protocol::name_rules::LIGHT_QUEUE_PREFIX;
use rmq_protocol::name_rules::hides_messages;
use rmq_protocol::names::TopicName;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

/// A search in the index of some brokers.
pub struct Search<'s> {
    pub query: KeyQuery,
    /// Whether the key of the query is a tag.
    pub by_tag: bool,
    /// Selects the brokers, see [`Admin::brokers_with`].
    pub place: Option<&'s str>,
    /// The index key of the last message of the previous page. Only an index in RocksDB has pages.
    pub last_key: Option<&'s str>,
}

impl Search<'_> {
    /// The letter of the index type.
    pub fn index_type(&self) -> &'static str {
        if self.by_tag {
            "T"
        } else if self.query.unique {
            "U"
        } else {
            "K"
        }
    }

    /// The messages of a light queue are stored and indexed under its parent topic.
    fn indexed_topic(&self) -> TopicName {
        match self.place {
            Some(parent) if self.query.topic.starts_with(LIGHT_QUEUE_PREFIX) => parent.into(),
            _ => self.query.topic.clone(),
        }
    }

    fn request(&self) -> Request {
        let header = QueryMessageHeader {
            topic: self.indexed_topic(),
            key: self.query.key.clone(),
            max_num: self.query.max,
            begin_timestamp: self.query.begin,
            end_timestamp: self.query.end,
            unique_key: Some(self.query.unique),
        };
        let request = Request::with_header(RequestCode::QueryMessage, &header);
        let request = with_field(request, "indexType", self.index_type());
        match self.last_key {
            Some(key) => with_field(request, "lastKey", key),
            None => request,
        }
    }

    /// The index contains only hashes, so that brokers also return messages with other keys.
    fn matches(&self, message: &ReceivedMessage) -> bool {
        let key = self.query.key.as_str();
        if self.by_tag {
            message.tags() == Some(key)
        } else if self.query.unique {
            message.message_id() == key
        } else {
            message.keys().any(|candidate| candidate == key)
        }
    }
}

impl Admin {
    /// Returns the messages that `search` finds, and the brokers that failed.
    #[doc(hidden)]
    pub async fn search(
        &self,
        search: &Search<'_>,
    ) -> Result<(Vec<ReceivedMessage>, Vec<Outcome>)> {
        let topic = &search.query.topic;
        // Every broker has the topics for waiting messages, but does not register all of them.
        let brokers = if hides_messages(topic) && search.place.is_none() {
            self.view().await?.or_slaves().present_by_name()
        } else {
            self.brokers_with(topic, search.place).await?.or_slaves().present_by_name()
        };

        let parts = for_all(brokers, |broker| {
            let admin = self.clone();
            let request = search.request();
            async move {
                let found = admin.indexed_at(broker.any_addr().unwrap_or_default(), &request).await;
                found.map_err(|error| failed(&broker, &error))
            }
        });

        let mut messages = Vec::new();
        let mut failures = Vec::new();
        for part in parts.await {
            match part {
                Ok(found) => messages.extend(found),
                Err(failure) => failures.push(failure),
            }
        }

        let topic = search.indexed_topic();
        messages.retain(|message| message.topic == topic && search.matches(message));
        Ok((messages, failures))
    }

    async fn indexed_at(&self, address: &str, request: &Request) -> Result<Vec<ReceivedMessage>> {
        // The broker reads its commit log for the response.
        let response = self.session().ask_within(address, None, request, self.timeout() * 3).await;
        let Some(response) = none_on(ResponseCode::QueryNotFound, response)? else {
            return Ok(Vec::new());
        };

        let mut records = response.body_bytes();
        let problem = match decode_some(&mut records, MAX_LISTED_LEN) {
            (messages, None) if records.is_empty() => return Ok(messages),
            (_, None) => "the compressed bodies are too large; ask for fewer messages".to_owned(),
            (_, Some(error)) => error.to_string(),
        };
        Err(ClientError::bad_response(request.code, address, problem))
    }
}

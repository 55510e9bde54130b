//! Defines the filters of subscriptions. The client sends these filters to brokers, and checks the
//! tags of received messages again.

use crate::error::{ClientError, Result};
use crate::session::Session;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::heartbeat::{
    CheckClientBody, EXPRESSION_SQL92, EXPRESSION_TAG, SUBSCRIBE_ALL, SubscriptionData, tags_of,
};
use rmq_protocol::bodies::route::MASTER_ID;
use rmq_protocol::frame::Request;
use rmq_protocol::message::received::ReceivedMessage;
use rmq_protocol::names::{GroupName, TopicName};
use rmq_protocol::request::codes::RequestCode;
use rmq_util::clock::TimestampMs;

/// Subscription to one topic: the filter for this client and the data for brokers.
pub struct Subscription {
    pub filter: Filter,
    pub data: SubscriptionData,
}

impl Subscription {
    pub fn new(topic: &TopicName, filter: Filter) -> Self {
        Self { data: filter.subscription(topic), filter }
    }
}

/// Selects messages of a topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Filter {
    /// All messages.
    #[default]
    All,
    /// Messages with one of these tags.
    Tags(Vec<String>),
    /// Messages whose properties match this SQL92 expression.
    Sql(String),
}

impl Filter {
    /// Parses a tag expression such as `A || B`. `*` and an empty text select all messages
    /// (`FilterAPI.buildSubscriptionData`).
    ///
    /// # Errors
    /// The expression contains separators but no tag.
    pub fn tags(expression: &str) -> Result<Self> {
        let expression = expression.trim();
        if expression.is_empty() || expression == SUBSCRIBE_ALL {
            return Ok(Self::All);
        }
        let tags: Vec<String> = tags_of(expression).map(str::to_owned).collect();
        if tags.is_empty() {
            return Err(ClientError::Illegal {
                what: "tag expression",
                value: expression.to_owned(),
                problem: "names no tag".to_owned(),
            });
        }
        Ok(Self::Tags(tags))
    }

    /// Type and text of the filter expression, as sent to brokers.
    #[doc(hidden)]
    pub fn expression(&self) -> (&'static str, String) {
        match self {
            Self::All => (EXPRESSION_TAG, SUBSCRIBE_ALL.to_owned()),
            Self::Tags(tags) => (EXPRESSION_TAG, tags.join(" || ")),
            Self::Sql(expression) => (EXPRESSION_SQL92, expression.clone()),
        }
    }

    /// Creates the subscription to `topic` with this filter. Its version is the current time.
    #[doc(hidden)]
    pub fn subscription(&self, topic: &TopicName) -> SubscriptionData {
        let (kind, text) = self.expression();
        let version = TimestampMs::now().0;
        if kind == EXPRESSION_TAG
            && let Some(by_tags) = SubscriptionData::by_tags(topic, &text, version)
        {
            return by_tags;
        }

        SubscriptionData {
            expression_type: kind.to_owned(),
            sub_string: text,
            sub_version: version,
            topic: topic.clone(),
            ..SubscriptionData::default()
        }
    }

    /// Lets a broker of `topic` check an SQL92 expression for `group`. With an invalid expression,
    /// consumers would receive no messages or all. Does nothing for other filters.
    ///
    /// # Errors
    /// The expression is invalid (code 23), or the broker does not support SQL92 (code 1).
    #[doc(hidden)]
    pub async fn check(
        &self,
        session: &Session,
        group: &GroupName,
        topic: &TopicName,
    ) -> Result<()> {
        if !matches!(self, Self::Sql(_)) {
            return Ok(());
        }

        let route = session.routes.get(&session.namesrv, topic).await?;
        let Some(queue) = route.readable.first() else { return Ok(()) };
        let (address, _) = session.routes.reading_address(&queue.broker_name, MASTER_ID)?;

        let body = CheckClientBody {
            client_id: session.id.clone(),
            group: group.clone(),
            subscription_data: self.subscription(topic),
        };
        let request = Request::of(RequestCode::CheckClientConfig).with_body(body.encode());
        session.ask(&address, Some(&queue.broker_name), &request).await.map(drop)
    }

    /// Whether the filter selects `message`. Brokers compare only the hashes of tags, so the client
    /// removes messages with another tag of the same hash. Only brokers evaluate SQL92 expressions.
    #[doc(hidden)]
    pub fn wants(&self, message: &ReceivedMessage) -> bool {
        match self {
            Self::Tags(tags) => {
                message.tags().is_some_and(|tag| tags.iter().any(|wanted| wanted == tag))
            }
            Self::All | Self::Sql(_) => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Filter;
    use rmq_protocol::names::TopicName;

    #[test]
    fn expressions_are_split_like_apaches() {
        assert_eq!(Filter::tags("*").ok(), Some(Filter::All));
        assert_eq!(Filter::tags(" ").ok(), Some(Filter::All));
        let two = Filter::tags("TagA || TagB").expect("legal");
        assert_eq!(two, Filter::Tags(vec!["TagA".to_owned(), "TagB".to_owned()]));
        assert!(Filter::tags("||").is_err());
        let data = two.subscription(&TopicName::from("T"));
        // Printed by a JVM: "TagA".hashCode(), "TagB".hashCode().
        assert_eq!(data.code_set, [2_598_919, 2_598_920]);
        assert_eq!(data.sub_string, "TagA || TagB");
    }
}

//! Selects the messages that a pull returns. Messages are selected by their tags or by an SQL92
//! expression. For a retried message, the expression for its original topic applies (Apache's
//! `ExpressionMessageFilter` and `ExpressionForRetryMessageFilter`).

use std::sync::Arc;

use super::Expression;
use super::filters::Filters;
use super::subscription::Subscription;
use crate::engine::protocol::bodies::groups::heartbeat::{SUBSCRIBE_ALL, tags_of};
use crate::engine::protocol::message::properties::{property, property_value};
use crate::engine::protocol::message::record::Record;
use crate::engine::protocol::names::RETRY_TOPIC_PREFIX;
use crate::engine::store::Wanted;

/// The filter of a pull.
#[derive(Clone)]
pub struct MessageFilter {
    subscription: Arc<Subscription>,
    by: By,
}

/// What is checked in addition to the tags code.
#[derive(Clone)]
enum By {
    Nothing,
    Expression(Arc<Expression>),
    /// The filter for the original topic of each message, which is looked up in these filters.
    RealTopic(Arc<Filters>),
}

impl MessageFilter {
    /// Filters by `subscription` and its compiled `expression`, which is ignored for tags.
    pub fn new(subscription: Arc<Subscription>, expression: Option<Arc<Expression>>) -> Self {
        let is_tag = subscription.data.is_tag();
        let by = expression.filter(|_| !is_tag).map_or(By::Nothing, By::Expression);
        Self { subscription, by }
    }

    /// On a retry topic, checks each message with the filter for its original topic instead
    /// (`filterSupportRetry`).
    pub fn with_retry(mut self, filters: &Arc<Filters>) -> Self {
        if self.subscription.data.topic.starts_with(RETRY_TOPIC_PREFIX) {
            self.by = By::RealTopic(filters.clone());
        }
        self
    }

    /// Whether a message with this tags code may be selected.
    pub fn wants_code(&self, tags_code: i64) -> bool {
        !self.subscription.data.is_tag() || self.subscription.wants_code(tags_code)
    }

    /// Whether a message with `tag` may be selected. Unlike the tags code, this tells tags with the
    /// same hash apart.
    pub(in crate::engine::broker) fn wants_tag(&self, tag: Option<&str>) -> bool {
        let Subscription { data, .. } = &*self.subscription;
        !data.is_tag()
            || self.subscription.wants_all()
            || tags_of(&data.sub_string).any(|wanted| Some(wanted) == tag)
    }

    /// The tag expression, if it alone decides which messages are selected.
    pub(in crate::engine::broker) fn tags(&self) -> Option<&str> {
        match &*self.subscription {
            _ if self.needs_record() => None,
            subscription if subscription.wants_all() => Some(SUBSCRIBE_ALL),
            Subscription { data, .. } => data.is_tag().then_some(&data.sub_string),
        }
    }

    /// Whether the record must be checked too.
    pub fn needs_record(&self) -> bool {
        !matches!(self.by, By::Nothing) && !self.subscription.data.class_filter_mode
    }

    /// Whether a record is selected. A record that cannot be decoded counts as one without
    /// properties.
    pub fn wants_record(&self, record: &[u8]) -> bool {
        if !self.needs_record() {
            return true;
        }
        let record = Record::decode(record);
        let properties = record.as_ref().map_or("", |record| record.properties);
        match &self.by {
            By::Nothing => true,
            By::Expression(expression) => expression.selects(properties),
            By::RealTopic(filters) => {
                let group = self.subscription.data.topic.strip_prefix(RETRY_TOPIC_PREFIX);
                let topic = property_value(properties, property::RETRY_TOPIC);
                let filter = filters.get(group.unwrap_or_default(), topic.unwrap_or_default());
                let expression = filter.and_then(|filter| filter.expression.clone());
                expression.is_none_or(|expression| expression.selects(properties))
            }
        }
    }
}

impl Wanted for MessageFilter {
    fn by_tags_code(&self, tags_code: i64) -> bool {
        self.wants_code(tags_code)
    }

    fn by_record(&self, record: &[u8]) -> bool {
        self.wants_record(record)
    }
}

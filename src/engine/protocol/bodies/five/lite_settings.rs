//! The attributes that make a topic the parent of lite topics, and a group their consumer.

use std::collections::BTreeMap;

use crate::bodies::groups::subscription_group::SubscriptionGroupConfig;
use crate::bodies::policy::is_set_by_broker;
use crate::bodies::topic_config::{MESSAGE_TYPE, TopicConfig, TopicType};
use crate::name_rules::check_topic;

/// The `message.type` of a parent topic.
pub const LITE: &str = "LITE";
/// Attribute of a parent: minutes after its last message at which a name expires; -1 for never.
pub const EXPIRATION: &str = "lite.topic.expiration";
/// 30 days.
pub const LONGEST_EXPIRY_MINUTES: i64 = 43_200;

/// Attributes of a group.
pub const BIND_TOPIC: &str = "lite.bind.topic";
pub const MODEL: &str = "lite.sub.model";
/// Its presence enables the wildcard mode, whatever its value.
pub const WILDCARD: &str = "lite.sub.wildcard";
const RESET_AT_TAKEOVER: &str = "lite.sub.reset.offset.exclusive";
const RESET_AT_UNSUBSCRIPTION: &str = "lite.sub.reset.offset.unsubscribe";
const QUOTA: &str = "lite.sub.client.quota";
/// The length of a list in Apache's broker, which limits nothing that a client sees.
const EVENT_COUNT: &str = "lite.sub.client.max.event.cnt";

pub const SHARED: &str = "Shared";
pub const EXCLUSIVE: &str = "Exclusive";
const DEFAULT_QUOTA: usize = 2000;

/// Which members of a lite group get the messages of a lite topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sharing {
    /// Any member that has subscribed to the lite topic.
    Shared,
    /// The member that has subscribed to the lite topic last.
    Exclusive,
    /// Any member, without a subscription.
    Wildcard,
}

impl Sharing {
    /// The value of `--lite-mode`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Shared => "shared",
            Self::Exclusive => "exclusive",
            Self::Wildcard => "wildcard",
        }
    }
}

/// When a group can return to the first message of a lite topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rewind {
    AtTakeover,
    AtUnsubscription,
}

fn number(attributes: &BTreeMap<String, String>, name: &str) -> Option<i64> {
    attributes.get(name)?.parse().ok()
}

impl TopicConfig {
    /// Whether the topic is a parent of lite topics.
    pub fn is_lite(&self) -> bool {
        self.attributes.get(MESSAGE_TYPE).is_some_and(|kind| kind == LITE)
    }

    /// Whether these settings show that producers send in order. Brokers set attributes of their own in a
    /// topic that has got messages with a message group.
    #[doc(hidden)]
    pub fn has_ordered_messages(&self) -> bool {
        self.order
            || self.is_lite()
            || self.message_type() == Some(TopicType::Fifo)
            || self.attributes.keys().any(|name| is_set_by_broker(name))
    }

    /// `None` if its lite topics never expire.
    pub fn lite_expiry_minutes(&self) -> Option<i64> {
        number(&self.attributes, EXPIRATION)
            .filter(|minutes| (1..=LONGEST_EXPIRY_MINUTES).contains(minutes))
    }

    /// The name of [`TopicConfig::message_type`], or `LITE`.
    pub fn type_name(&self) -> Option<&'static str> {
        if self.is_lite() { Some(LITE) } else { self.message_type().map(|kind| kind.name()) }
    }
}

#[doc(hidden)]
impl SubscriptionGroupConfig {
    /// The topic whose lite topics the group consumes; `None` for an ordinary group.
    pub fn lite_parent(&self) -> Option<&str> {
        self.attributes.get(BIND_TOPIC).map(String::as_str).filter(|parent| !parent.is_empty())
    }

    pub fn is_bound_to(&self, parent: &str) -> bool {
        self.lite_parent() == Some(parent)
    }

    pub fn lite_sharing(&self) -> Sharing {
        if self.attributes.contains_key(WILDCARD) {
            return Sharing::Wildcard;
        }
        match self.attributes.get(MODEL).map(String::as_str) {
            Some(EXCLUSIVE) => Sharing::Exclusive,
            _ => Sharing::Shared,
        }
    }

    pub fn lite_rewinds(&self, when: Rewind) -> bool {
        let name = match when {
            Rewind::AtTakeover => RESET_AT_TAKEOVER,
            Rewind::AtUnsubscription => RESET_AT_UNSUBSCRIPTION,
        };
        self.attributes.get(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// The number of lite topics to which one client may subscribe.
    pub fn lite_quota(&self) -> usize {
        let quota = number(&self.attributes, QUOTA).and_then(|quota| usize::try_from(quota).ok());
        quota.unwrap_or(DEFAULT_QUOTA)
    }
}

pub fn check_expiration(value: &str) -> Result<(), String> {
    match value.parse() {
        Ok(-1..=LONGEST_EXPIRY_MINUTES) => Ok(()),
        _ => Err(format!(
            "{EXPIRATION} must be -1 or at most {LONGEST_EXPIRY_MINUTES} minutes, found {value:?}"
        )),
    }
}

/// Checks the value of an attribute of a lite group. `None` if there is no such attribute.
pub fn check_group_attribute(name: &str, value: &str) -> Option<Result<(), String>> {
    let (is_valid, expected) = match name {
        BIND_TOPIC => (check_topic(value).is_ok(), "the name of a topic"),
        MODEL => ([SHARED, EXCLUSIVE].contains(&value), "Shared or Exclusive"),
        WILDCARD => (true, ""),
        RESET_AT_TAKEOVER | RESET_AT_UNSUBSCRIPTION => (
            ["true", "false"].iter().any(|known| known.eq_ignore_ascii_case(value)),
            "true or false",
        ),
        QUOTA | EVENT_COUNT => {
            (value.parse().is_ok_and(|count: i64| count >= -1), "a number from -1 on")
        }
        _ => return None,
    };
    Some(if is_valid { Ok(()) } else { Err(format!("{name} must be {expected}, found {value:?}")) })
}

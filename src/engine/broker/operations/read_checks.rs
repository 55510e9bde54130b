//! Before the broker reads messages for a pull, checks whether the pull is allowed. The order of the
//! checks is the same as in Apache's broker (`broker.md` 5.5).

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use crate::Broker;
use crate::config::keys::BrokerConfig;
use crate::filter::filters::{Filters, compile};
use crate::filter::message_filter::MessageFilter;
use crate::filter::subscription::Subscription;
use crate::operations::light;
use crate::state::catalog::groups::Groups;
use crate::state::online::consumers::Consumers;
use rmq_protocol::bodies::groups::heartbeat::EXPRESSION_TAG;
use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use rmq_protocol::bodies::topic_config::{PERM_READ, TopicConfig};
use rmq_protocol::frame::{MAX_FRAME_LEN, Response};
use rmq_protocol::headers::messages::pull::PullMessageHeader;
use rmq_protocol::light::is_light_queue;
use rmq_protocol::message::sys_flag;
use rmq_protocol::name_rules::LIGHT_QUEUE_PREFIX;
use rmq_protocol::request::responses::ResponseCode;
use rmq_store::ReadLimits;

/// Some remarks end with this text, as in Apache's broker.
const FAQ: &str = "\nSee http://rocketmq.apache.org/docs/faq/ for further details.";

/// Maximum number of messages that a pull can request. Also limits how many queue units are
/// searched for messages that match its filter.
const MAX_MESSAGES: usize = 32_768;
/// Maximum size in bytes of the messages in a response: a frame, minus 64 KiB for the header.
const MAX_RESPONSE_LEN: usize = MAX_FRAME_LEN - 64 * 1024;

/// Why a pull is not served at once.
pub enum NotServed {
    /// The pull is refused with this response.
    Refused(Response),
    /// The consumer group does not exist. Creating it writes a file, which needs a blocking thread.
    UnknownGroup,
    /// The queue units, or the records that the filter needs, may have to be loaded from disk,
    /// which needs a blocking thread.
    MayWait,
}

impl<R: Into<Response>> From<R> for NotServed {
    fn from(refusal: R) -> Self {
        Self::Refused(refusal.into())
    }
}

/// How a consumer reads.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ReadMode {
    Pull,
    /// Also gRPC. As in Apache, `enablePropertyFilter` does not apply.
    Pop,
}

/// Runs all checks. Returns the settings of topic and consumer group, and the filter of the pull.
pub fn check(
    broker: &Broker,
    config: &BrokerConfig,
    header: &PullMessageHeader<'_>,
    consumer: SocketAddr,
    mode: ReadMode,
) -> Result<(Arc<TopicConfig>, Arc<SubscriptionGroupConfig>, MessageFilter), NotServed> {
    let group_name = &*header.consumer_group;
    let topic_name = &*header.topic;
    let refuse = |code, remark: String| Err(Response::refuse(code, remark).into());

    if config.broker_permission & PERM_READ == 0 {
        let remark = format!("the broker[{}] pulling message is forbidden", config.broker_ip1);
        return refuse(ResponseCode::NoPermission, remark);
    }

    let is_light = is_light_queue(topic_name);
    let group = match broker.groups.get(group_name) {
        Some(group) => group,
        // There can be such a group for each device, so it gets no settings of its own.
        None if is_light && is_light_queue(group_name) => {
            Arc::new(SubscriptionGroupConfig::new(LIGHT_QUEUE_PREFIX))
        }
        None => return Err(NotServed::UnknownGroup),
    };
    if !group.consume_enable {
        let remark = format!("subscription group no permission, {group_name}");
        return refuse(ResponseCode::NoPermission, remark);
    }

    let topic = if is_light {
        Some(light::read::settings(broker, topic_name)?)
    } else {
        broker.topics.get(topic_name)
    };
    let Some(topic) = topic else {
        let remark = format!("topic[{topic_name}] not exist, apply first please! {FAQ}");
        return refuse(ResponseCode::TopicNotExist, remark);
    };
    if topic.perm & PERM_READ == 0 {
        let remark = format!("the topic[{topic_name}] pulling message is forbidden");
        return refuse(ResponseCode::NoPermission, remark);
    }
    if group.forbidden_topics.contains(&topic.topic_name) {
        let remark =
            format!("the consumer group[{group_name}] is forbidden for topic[{topic_name}]");
        return refuse(ResponseCode::NoPermission, remark);
    }

    let queue = header.queue_id;
    if !(0..topic.read_queue_nums).contains(&queue.0) {
        let remark = format!(
            "queueId[{queue}] is illegal, topic:[{topic_name}] \
             topicConfig.readQueueNums:[{}] consumer:[/{consumer}]",
            topic.read_queue_nums
        );
        return refuse(ResponseCode::SystemError, remark);
    }

    let filter = filter(&broker.consumers, &broker.filters, config, header, &group, mode)?;
    Ok((topic, group, filter))
}

/// Whether a request that has waited since it `arrived` may have lost its right to `topic` or `group`. It then ends
/// without messages, and the next request of its client passes all checks, including that of the signature.
pub fn may_have_lost_rights(broker: &Broker, arrived: Instant, topic: &str, group: &str) -> bool {
    let is_closed = |group: Arc<SubscriptionGroupConfig>| {
        !group.consume_enable || group.forbidden_topics.contains(topic)
    };
    has_other_accounts(broker, arrived)
        || broker.config().broker_permission & PERM_READ == 0
        || broker.groups.get(group).is_some_and(is_closed)
        || broker.topics.get(topic).is_some_and(|topic| topic.perm & PERM_READ == 0)
}

/// The part of [`may_have_lost_rights`] that [`check`] does not cover.
pub fn has_other_accounts(broker: &Broker, arrived: Instant) -> bool {
    broker.acl.as_ref().is_some_and(|acl| acl.has_changed_since(arrived))
}

/// Creates the consumer group of a pull, or returns the refusal if that is not allowed. Blocks on
/// disk I/O.
pub fn create_group(groups: &Groups, config: &BrokerConfig, group: &str) -> Result<(), Response> {
    groups.get_or_create(config, group).map(drop).ok_or_else(|| {
        let remark = format!("subscription group [{group}] does not exist, {FAQ}");
        Response::refuse(ResponseCode::SubscriptionGroupNotExist, remark)
    })
}

/// The filter for messages, from the pull's header or from the heartbeats of its group.
fn filter(
    consumers: &Consumers,
    filters: &Arc<Filters>,
    config: &BrokerConfig,
    header: &PullMessageHeader<'_>,
    group: &SubscriptionGroupConfig,
    mode: ReadMode,
) -> Result<MessageFilter, Response> {
    let filter = if header.sys_flag & sys_flag::PULL_SUBSCRIPTION != 0 {
        filter_of_header(config, header, mode)?
    } else {
        filter_of_group(consumers, filters, config, header, group)?
    };
    Ok(if config.filter_support_retry { filter.with_retry(filters) } else { filter })
}

fn filter_of_header(
    config: &BrokerConfig,
    header: &PullMessageHeader<'_>,
    mode: ReadMode,
) -> Result<MessageFilter, Response> {
    let kind = header.expression_type.as_deref().unwrap_or(EXPRESSION_TAG);
    let text = header.subscription.as_deref();
    let subscription = Subscription::from_header(&header.topic, kind, text, header.sub_version);
    let subscription = subscription.map(Arc::new).ok_or_else(|| {
        let remark = "parse the consumer's subscription failed";
        Response::refuse(ResponseCode::SubscriptionParseFailed, remark)
    })?;

    if subscription.data.is_tag() {
        return Ok(MessageFilter::new(subscription, None));
    }
    if mode == ReadMode::Pull {
        check_supported(config, &subscription)?;
    }
    let expression = compile(kind, &subscription.data.sub_string).map_err(|error| {
        let remark = format!("parse the consumer's subscription failed: {error}");
        Response::refuse(ResponseCode::SubscriptionParseFailed, remark)
    })?;
    Ok(MessageFilter::new(subscription, Some(expression)))
}

/// Refuses expressions if `enablePropertyFilter` is off.
fn check_supported(config: &BrokerConfig, subscription: &Subscription) -> Result<(), Response> {
    if config.enable_property_filter {
        return Ok(());
    }
    let kind = &subscription.data.expression_type;
    let remark = format!("The broker does not support consumer to filter message by {kind}");
    Err(Response::refuse(ResponseCode::SystemError, remark))
}

/// The filter from the heartbeats of the group, for a pull that carries no subscription. Refuses
/// the pull if the broker lacks the subscription, or has an older version than the client.
fn filter_of_group(
    consumers: &Consumers,
    filters: &Filters,
    config: &BrokerConfig,
    header: &PullMessageHeader<'_>,
    group: &SubscriptionGroupConfig,
) -> Result<MessageFilter, Response> {
    let refuse = |code, remark: &str| Err(Response::refuse(code, remark.to_owned()));
    let group_name = &*header.consumer_group;
    let topic = &*header.topic;

    let Some(subscribed) = consumers.subscription(group_name, topic) else {
        let what = if consumers.is_online(group_name) { "subscription" } else { "group info" };
        let remark = format!("the consumer's {what} not exist{FAQ}");
        return refuse(ResponseCode::SubscriptionNotExist, &remark);
    };
    if subscribed.broadcasting && !group.consume_broadcast_enable {
        let remark = format!("the consumer group[{group_name}] can not consume by broadcast way");
        return refuse(ResponseCode::NoPermission, &remark);
    }
    if subscribed.subscription.data.sub_version < header.sub_version {
        let remark = "the consumer's subscription not latest";
        return refuse(ResponseCode::SubscriptionNotLatest, remark);
    }

    if subscribed.subscription.data.is_tag() {
        return Ok(MessageFilter::new(subscribed.subscription, None));
    }
    let Some(filter) = filters.get(group_name, topic) else {
        let remark = "The broker's consumer filter data is not exist!Your expression may be wrong!";
        return refuse(ResponseCode::FilterDataNotExist, remark);
    };
    if filter.data.client_version < header.sub_version {
        let remark = "the consumer's consumer filter data not latest";
        return refuse(ResponseCode::FilterDataNotLatest, remark);
    }
    check_supported(config, &subscribed.subscription)?;
    Ok(MessageFilter::new(subscribed.subscription, filter.expression.clone()))
}

/// The limits of one response if a consumer has `requested` this number of messages.
pub fn read_limits(config: &BrokerConfig, requested: i32) -> ReadLimits {
    let size = |value: i32| usize::try_from(value).unwrap_or(0);
    let bytes = |value: i32| size(value).min(MAX_RESPONSE_LEN);
    ReadLimits {
        max_messages: size(requested).min(MAX_MESSAGES),
        memory_bytes: bytes(config.max_transfer_bytes_on_message_in_memory),
        memory_count: size(config.max_transfer_count_on_message_in_memory),
        disk_bytes: bytes(config.max_transfer_bytes_on_message_in_disk),
        disk_count: size(config.max_transfer_count_on_message_in_disk),
    }
}

//! Exchanges settings with clients, and registers the clients in their groups.

use std::collections::BTreeMap;
use std::sync::Arc;

use prost_types::Duration;

use super::caller::Call;
use super::durations::{duration, ms};
use super::forward;
use super::lite::member::check_bound;
use super::routes::names::{full_name, plain_name, topic_and_group, topic_name};
use super::status::{ok, refused, status};
use crate::Broker;
use crate::acl::Actions;
use crate::operations::blocking::blocking;
use crate::operations::pop::receive::LONGEST_INVISIBLE_MS;
use crate::operations::presence::join;
use rmq_protocol::bodies::groups::heartbeat::{
    ConsumeType, ConsumerData, EXPRESSION_SQL92, HeartbeatData, ProducerData, SubscriptionData,
};
use rmq_protocol::bodies::groups::retry_policy::{GroupRetryPolicy, RetryPolicyType};
use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use rmq_protocol::delay_level::DelayLevels;
use rmq_protocol::frame::Response;
use rmq_protocol::grpc::calls::{HeartbeatRequest, NotifyClientTerminationRequest, StatusResponse};
use rmq_protocol::grpc::shared::{
    Backoff, ClientType, Code, CustomizedBackoff, ExponentialBackoff, FilterExpression, FilterType,
    Metric, Resource, RetryPolicy, Role, Settings, Status, Subscription, SubscriptionEntry,
};
use rmq_protocol::names::{GroupName, TopicName, retry_topic};
use rmq_remoting::limits;
use rmq_util::clock::TimestampMs;

/// Checks that a consumer is a lite consumer if and only if its group is a lite group. Returns the number of lite
/// topics to which a lite consumer may subscribe.
fn lite_quota(
    call: &Call,
    kind: ClientType,
    consumer: &ConsumerData,
    group: Option<Arc<SubscriptionGroupConfig>>,
) -> Result<Option<i32>, Status> {
    let name = &consumer.group_name;
    if !matches!(kind, ClientType::LitePushConsumer | ClientType::LiteSimpleConsumer) {
        return match group.filter(|group| group.lite_parent().is_some()) {
            Some(_) => Err(status(
                Code::IllegalConsumerGroup,
                format!("{name} is a lite group, whose members are lite consumers"),
            )),
            None => Ok(None),
        };
    }
    let [subscription] = &consumer.subscription_data_set[..] else {
        return Err(status(Code::IllegalTopic, "a lite consumer has one parent topic"));
    };
    let group = check_bound(call, &subscription.topic, name, group)?;
    Ok(Some(group.lite_quota().try_into().unwrap_or(i32::MAX)))
}

/// The settings of the group `name`. A slave asks its master, because its own copy is up to 10 s old, and
/// clients keep their settings for minutes.
async fn current_group(broker: &Broker, name: &GroupName) -> Option<Arc<SubscriptionGroupConfig>> {
    let others = &broker.registration.others;
    let master = broker.registration.master().borrow().clone();
    if broker.config().is_slave()
        && broker.group.get().is_none()
        && let Some(master) = master
        && others.liveness.may_respond(&master)
    {
        let account = broker.acl.as_ref().and_then(|acl| acl.own_credentials());
        if let Ok(settings) = Box::pin(others.group(&master, name, account)).await {
            return Some(settings);
        }
    }
    broker.groups.get(name)
}

/// Completes the settings of a client, and registers it.
pub async fn accept(call: &Call, mut settings: Settings) -> Result<Settings, Status> {
    let broker = &call.broker;
    let config = Arc::clone(&broker.config());
    let kind = settings.client_type.unwrap_or_default();
    let Ok(kind) = ClientType::try_from(kind) else {
        return Err(status(
            Code::UnrecognizedClientType,
            format!("the type of client {kind} is unknown"),
        ));
    };

    let groups = Arc::new(groups_of(call, &settings).await?);
    check_rights(call, &groups)?;
    let mut group = None;
    let mut quota = None;
    if let Some(consumer) = groups.consumer_data_set.first() {
        group = current_group(broker, &consumer.group_name).await;
        quota = lite_quota(call, kind, consumer, group.clone())?;
    }
    register(call, groups.clone()).await?;

    match &mut settings.pub_sub {
        Some(Role::Publishing(publishing)) => {
            publishing.max_body_size = config.longest_body();
            publishing.validate_message_type = broker.config().enable_topic_message_type_check;
            let backoff = ExponentialBackoff {
                initial: Some(pause(config.grpc_client_producer_backoff_initial_millis)),
                max: Some(pause(config.grpc_client_producer_backoff_max_millis)),
                multiplier: config.grpc_client_producer_backoff_multiplier.max(1) as f32,
            };
            let strategy = Some(Backoff::Exponential(backoff));
            settings.backoff_policy = Some(RetryPolicy {
                max_attempts: config.grpc_client_producer_max_attempts.max(1),
                strategy,
            });
        }
        Some(Role::Subscription(subscription)) => {
            let name = groups.consumer_data_set.first().map(|data| data.group_name.clone());
            let name = name.unwrap_or_default();
            // The registration can have created the group.
            let group = group.or_else(|| broker.groups.get(&name)).ok_or_else(|| {
                status(Code::ConsumerGroupNotFound, format!("the group {name} does not exist"))
            })?;
            // Otherwise an SDK would consume the messages of one lite topic at the same time.
            subscription.fifo =
                Some(group.consume_message_orderly || group.lite_parent().is_some());
            let longest_name = config.max_lite_topic_size.try_into().unwrap_or(i32::MAX);
            subscription.lite_subscription_quota = quota;
            subscription.max_lite_topic_size = quota.and(Some(longest_name));
            subscription.receive_batch_size =
                Some(config.grpc_client_consumer_long_polling_batch_size.max(1));
            let (_, longest_poll) = config.polling_limits();
            subscription.long_polling_timeout = Some(pause(ms(longest_poll)));
            settings.backoff_policy = Some(RetryPolicy {
                // Attempts include the first delivery, and retries do not.
                max_attempts: group.retry_max_times.saturating_add(1),
                strategy: Some(backoff(&group.group_retry_policy.clone().unwrap_or_default())),
            });
        }
        None => return Err(status(Code::UnrecognizedClientType, "neither producer nor consumer")),
    }

    settings.metric.get_or_insert(Metric::default());
    *call.session.groups.lock() = Some(groups);
    if let Some(timeout) = &settings.request_timeout {
        *call.session.request_timeout.lock() = duration(timeout);
    }
    Ok(settings)
}

fn pause(ms: i64) -> Duration {
    let ms = ms.clamp(0, LONGEST_INVISIBLE_MS);
    Duration { seconds: ms / 1000, nanos: (ms % 1000) as i32 * 1_000_000 }
}

/// The pauses between attempts to consume a message.
fn backoff(policy: &GroupRetryPolicy) -> Backoff {
    if policy.kind == RetryPolicyType::Exponential {
        let pauses = policy.exponential_retry_policy.unwrap_or_default();
        return Backoff::Exponential(ExponentialBackoff {
            initial: Some(pause(pauses.initial)),
            max: Some(pause(pauses.max)),
            multiplier: pauses.multiplier.max(1) as f32,
        });
    }
    let next = match policy.customized_retry_policy.as_ref().filter(|list| !list.next.is_empty()) {
        Some(list) => list.next.iter().copied().map(pause).collect(),
        None => DelayLevels::default().iter().map(|(_, delay)| pause(ms(delay))).collect(),
    };
    Backoff::Customized(CustomizedBackoff { next })
}

fn check_rights(call: &Call, groups: &HeartbeatData) -> Result<(), Status> {
    call.caller.check_known().map_err(refused)?;
    for group in &groups.consumer_data_set {
        call.caller.check(&retry_topic(&group.group_name), Actions::SUB).map_err(refused)?;
        let mut topics = group.subscription_data_set.iter().map(|subscription| &subscription.topic);
        topics.try_for_each(|topic| call.caller.check(topic, Actions::SUB)).map_err(refused)?;
    }
    for producer in &groups.producer_data_set {
        call.caller.check_policy(&producer.group_name, Actions::PUB).map_err(refused)?;
    }
    Ok(())
}

/// Registers the client in its groups. The caller must have checked its rights.
async fn register(call: &Call, groups: Arc<HeartbeatData>) -> Result<(), Status> {
    let member = call.session.member();
    let joining = blocking(&call.broker, move |broker| {
        join(broker, &member, groups.consumer_data_set.clone(), &groups.producer_data_set)
    });
    joining.await.map_err(refused)
}

/// The groups in the settings of a client, as in a heartbeat of RocketMQ 4.
async fn groups_of(call: &Call, settings: &Settings) -> Result<HeartbeatData, Status> {
    let client_id = call.session.client.clone();
    let mut data = HeartbeatData { client_id, ..HeartbeatData::default() };
    match &settings.pub_sub {
        // A producer has no group. Transactions use the name of the topic.
        Some(Role::Publishing(publishing)) => {
            check_lookups(publishing.topics.iter())?;
            for topic in &publishing.topics {
                let group_name = GroupName::from(topic_name(call, Some(topic)).await);
                data.producer_data_set.push(ProducerData { group_name });
            }
        }
        Some(Role::Subscription(subscription)) => {
            let is_push = matches!(
                settings.client_type(),
                ClientType::PushConsumer | ClientType::LitePushConsumer
            );
            let kind = if is_push { ConsumeType::Passively } else { ConsumeType::Actively };
            data.consumer_data_set = consumers_of(call, subscription, kind).await?;
        }
        None => {}
    }
    data.check_names().map_err(|error| refused(Response::from(error)))?;
    Ok(data)
}

fn check_lookups<'t>(topics: impl Iterator<Item = &'t Resource>) -> Result<(), Status> {
    if topics.filter(|topic| !topic.resource_namespace.is_empty()).count() > limits::MAX_LOOKUPS {
        let reason = format!("a client may use {} topics of a namespace", limits::MAX_LOOKUPS);
        return Err(status(Code::BadRequest, reason));
    }
    Ok(())
}

/// The settings of a consumer, as in a heartbeat of RocketMQ 4. It has two groups if only some of its
/// topics exist in its namespace.
async fn consumers_of(
    call: &Call,
    subscription: &Subscription,
    consume_type: ConsumeType,
) -> Result<Vec<ConsumerData>, Status> {
    check_lookups(subscription.subscriptions.iter().filter_map(|entry| entry.topic.as_ref()))?;
    // The settings carry no version, so the current time makes these subscriptions the newest ones.
    let version = TimestampMs::now().0;
    let group = subscription.group.as_ref();
    let mut groups: BTreeMap<String, Vec<SubscriptionData>> = BTreeMap::new();
    for entry in &subscription.subscriptions {
        let (topic, group) = topic_and_group(call, entry.topic.as_ref(), group).await;
        groups.entry(group).or_default().push(subscribed(entry, topic.into(), version)?);
    }

    // Without a topic, the name of the group decides: its namespace is dropped if only the plain
    // name exists.
    if groups.is_empty() {
        let full = full_name(group);
        let plain = plain_name(group);
        let is_plain =
            call.broker.groups.get(&full).is_none() && call.broker.groups.get(plain).is_some();
        groups.insert(if is_plain { plain.to_owned() } else { full }, Vec::new());
    }

    let consumers = groups.into_iter().map(|(name, subscription_data_set)| ConsumerData {
        group_name: name.into(),
        consume_type,
        subscription_data_set,
        ..ConsumerData::default()
    });
    Ok(consumers.collect())
}

fn subscribed(
    entry: &SubscriptionEntry,
    topic: TopicName,
    version: i64,
) -> Result<SubscriptionData, Status> {
    let all = FilterExpression::default();
    let filter = entry.expression.as_ref().unwrap_or(&all);
    if filter.r#type == i32::from(FilterType::Sql) {
        return Ok(SubscriptionData {
            topic,
            sub_string: filter.expression.clone(),
            sub_version: version,
            expression_type: EXPRESSION_SQL92.to_owned(),
            ..SubscriptionData::default()
        });
    }
    let illegal = || status(Code::IllegalFilterExpression, "the tag expression has no tags");
    SubscriptionData::by_tags(&topic, &filter.expression, version).ok_or_else(illegal)
}

/// Heartbeat.
pub async fn heartbeat(call: Call, request: HeartbeatRequest) -> Result<StatusResponse, Status> {
    call.caller.check_known().map_err(refused)?;
    let groups = call.session.groups.lock().clone();
    forward::repeat(call.clone(), "Heartbeat", request);
    let missing = || status(Code::UnrecognizedClientType, "the client has sent no settings");
    let groups = groups.ok_or_else(missing)?;
    check_rights(&call, &groups)?;
    register(&call, groups).await?;
    Ok(StatusResponse { status: Some(ok()) })
}

/// NotifyClientTermination.
pub async fn terminate(
    call: Call,
    request: NotifyClientTerminationRequest,
) -> Result<StatusResponse, Status> {
    call.sessions.forget(&call.identity);
    forward::repeat(call, "NotifyClientTermination", request);
    Ok(StatusResponse { status: Some(ok()) })
}

//! Exchanges settings with clients, and registers the clients in their groups.

use std::sync::Arc;

use prost_types::Duration;

use super::caller::Call;
use super::forward;
use super::routes::full_name;
use super::status::{ok, refused, status};
use crate::engine::broker::acl::Permission;
use crate::engine::broker::operations::blocking::blocking;
use crate::engine::broker::operations::presence::join;
use crate::engine::protocol::bodies::groups::heartbeat::{
    ConsumeType, ConsumerData, EXPRESSION_SQL92, HeartbeatData, ProducerData, SubscriptionData,
};
use crate::engine::protocol::delay_level::DelayLevels;
use crate::engine::protocol::grpc::definition::{
    Backoff, ClientType, Code, CustomizedBackoff, ExponentialBackoff, FilterExpression, FilterType,
    Metric, RetryPolicy, Role, Settings, Status, SubscriptionEntry,
};
use crate::engine::protocol::grpc::service::{
    HeartbeatRequest, NotifyClientTerminationRequest, StatusResponse,
};
use crate::engine::protocol::names::{ClientId, GroupName, TopicName, check_len, retry_topic};
use crate::engine::remoting::frame::Reply;
use crate::engine::util::clock::TimestampMs;

/// Attempts of a producer to send a message.
const SEND_ATTEMPTS: i32 = 3;
/// Messages that a push consumer asks for at once.
const RECEIVE_BATCH: i32 = 32;
/// How long a consumer waits for messages.
const POLLING: Duration = Duration { seconds: 20, nanos: 0 };

/// Completes the settings of a client, and registers it.
pub async fn accept(call: &Call, mut settings: Settings) -> Result<Settings, Status> {
    let broker = &call.broker;
    let groups = Arc::new(groups_of(&call.session.client, &settings)?);
    register(call, groups.clone()).await?;
    match &mut settings.pub_sub {
        Some(Role::Publishing(publishing)) => {
            publishing.max_body_size = broker.config().max_message_size;
            publishing.validate_message_type = true;
            let backoff = ExponentialBackoff {
                initial: Some(Duration { seconds: 0, nanos: 10_000_000 }),
                max: Some(Duration { seconds: 1, nanos: 0 }),
                multiplier: 2.0,
            };
            let strategy = Some(Backoff::Exponential(backoff));
            settings.backoff_policy = Some(RetryPolicy { max_attempts: SEND_ATTEMPTS, strategy });
        }
        Some(Role::Subscription(subscription)) => {
            let name = full_name(subscription.group.as_ref());
            let group = broker.groups.get(&name).ok_or_else(|| {
                status(Code::ConsumerGroupNotFound, format!("the group {name} does not exist"))
            })?;
            subscription.fifo = Some(group.consume_message_orderly);
            subscription.receive_batch_size = Some(RECEIVE_BATCH);
            subscription.long_polling_timeout = Some(POLLING);
            settings.backoff_policy = Some(RetryPolicy {
                max_attempts: group.retry_max_times.saturating_add(1),
                strategy: Some(Backoff::Customized(pauses())),
            });
        }
        None => return Err(status(Code::UnrecognizedClientType, "neither producer nor consumer")),
    }
    settings.metric.get_or_insert(Metric::default());
    *call.session.groups.lock() = Some(groups);
    Ok(settings)
}

/// The pauses between attempts to consume a message.
fn pauses() -> CustomizedBackoff {
    let levels = DelayLevels::default();
    let pause = |(_, delay): (i32, std::time::Duration)| Duration {
        seconds: i64::try_from(delay.as_secs()).unwrap_or(i64::MAX),
        nanos: 0,
    };
    CustomizedBackoff { next: levels.iter().map(pause).collect() }
}

/// Registers the client in its groups.
async fn register(call: &Call, groups: Arc<HeartbeatData>) -> Result<(), Status> {
    call.caller.check_known().map_err(refused)?;
    for group in &groups.consumer_data_set {
        call.caller.check(&retry_topic(&group.group_name), Permission::SUB).map_err(refused)?;
        let mut topics = group.subscription_data_set.iter().map(|wanted| &wanted.topic);
        topics.try_for_each(|topic| call.caller.check(topic, Permission::SUB)).map_err(refused)?;
    }
    let member = call.session.member();
    let joining = blocking(&call.broker, move |broker| {
        join(broker, &member, groups.consumer_data_set.clone(), &groups.producer_data_set)
    });
    joining.await.map_err(refused)
}

/// The groups in the settings of a client, as in a heartbeat of RocketMQ 4.
fn groups_of(client: &ClientId, settings: &Settings) -> Result<HeartbeatData, Status> {
    let mut data = HeartbeatData { client_id: client.clone(), ..HeartbeatData::default() };
    match &settings.pub_sub {
        // A producer has no group. Transactions use the name of the topic.
        Some(Role::Publishing(publishing)) => {
            let groups = publishing.topics.iter().map(|topic| full_name(Some(topic)));
            let groups = groups.map(|group| ProducerData { group_name: GroupName::from(group) });
            data.producer_data_set = groups.collect();
        }
        Some(Role::Subscription(_)) => {
            data.consumer_data_set = consumer_of(settings).into_iter().collect::<Result<_, _>>()?;
        }
        None => {}
    }
    data.check_names().map_err(|error| refused(Reply::from(error)))?;
    Ok(data)
}

/// The settings of a consumer, as in a heartbeat of RocketMQ 4. `None` for a producer.
fn consumer_of(settings: &Settings) -> Option<Result<ConsumerData, Status>> {
    let Some(Role::Subscription(subscription)) = &settings.pub_sub else { return None };
    let version = TimestampMs::now().0;
    let subscriptions = subscription.subscriptions.iter().map(|entry| subscribed(entry, version));
    let is_push = settings.client_type == Some(ClientType::PushConsumer.into());
    Some(subscriptions.collect::<Result<_, _>>().map(|subscription_data_set| ConsumerData {
        group_name: GroupName::from(full_name(subscription.group.as_ref())),
        consume_type: if is_push { ConsumeType::Passively } else { ConsumeType::Actively },
        subscription_data_set,
        ..ConsumerData::default()
    }))
}

fn subscribed(entry: &SubscriptionEntry, version: i64) -> Result<SubscriptionData, Status> {
    let topic = TopicName::from(full_name(entry.topic.as_ref()));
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
    let group = full_name(request.group.as_ref());
    if request.client_type == i32::from(ClientType::PushConsumer)
        && check_len(&group).is_ok()
        && call.caller.check(&retry_topic(&group), Permission::SUB).is_ok()
    {
        call.session.consume_in(&call.broker.consumers, &group);
    }
    forward::repeat(call.clone(), "Heartbeat", request);
    let groups = call.session.groups.lock().clone();
    let missing = || status(Code::UnrecognizedClientType, "the client has sent no settings");
    register(&call, groups.ok_or_else(missing)?).await?;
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

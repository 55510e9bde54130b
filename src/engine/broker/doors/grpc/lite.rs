//! Handles the subscriptions of lite consumers, and checks that such a consumer fits its group.

use std::sync::Arc;

use super::caller::Call;
use super::forward::{self, Passed};
use super::routes::names::topic_and_group;
use super::status::{ok, refused, status};
use crate::engine::broker::operations::blocking::blocking;
use crate::engine::broker::operations::lite::subscribe::{Change, Start, Subscriber};
use crate::engine::broker::operations::send::light::not_a_parent;
use crate::engine::broker::parts::lite::members::Client;
use crate::engine::protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use crate::engine::protocol::grpc::calls::{
    Command, NotifyUnsubscribeLiteCommand, OffsetChoice, OffsetPolicy, StatusResponse,
    SubscriptionAction, SyncLiteSubscriptionRequest,
};
use crate::engine::protocol::grpc::shared::{Code, Status};
use crate::engine::protocol::light::check_lite_name;
use crate::engine::protocol::names::{QueueOffset, TopicName};
use crate::engine::remoting::passing::origin::Origin;
use crate::engine::util::clock::TimestampMs;
use crate::engine::util::generics::join_all;

const CALL: &str = "SyncLiteSubscription";

/// The caller as a member of a lite group.
pub fn client(call: &Call) -> Client {
    let session = Arc::downgrade(&call.session);
    let evict = move |name: &str| {
        if let Some(session) = session.upgrade() {
            session.command(Command::NotifyUnsubscribeLite(NotifyUnsubscribeLiteCommand {
                name: name.to_owned(),
            }));
        }
    };
    Client {
        id: call.session.client.clone(),
        connection: call.session.connection().clone(),
        evict: Arc::new(evict),
    }
}

/// The settings of `group`, if it consumes the lite topics of `parent`.
pub fn bound_group(
    call: &Call,
    parent: &str,
    group: &str,
) -> Result<Arc<SubscriptionGroupConfig>, Status> {
    let Some(settings) = call.broker.groups.get(group).filter(|own| own.lite_parent().is_some())
    else {
        let reason =
            format!("{group} is no lite group: create one with `rmq group create --lite {parent}`");
        return Err(status(Code::IllegalConsumerGroup, reason));
    };
    if !settings.is_bound_to(parent) {
        let bound = settings.lite_parent().unwrap_or_default();
        return Err(status(
            Code::IllegalTopic,
            format!("the group {group} is bound to {bound}, not to {parent}"),
        ));
    }
    if call.broker.topics.get(parent).is_some_and(|topic| !topic.is_lite()) {
        return Err(status(Code::IllegalTopic, not_a_parent(parent)));
    }
    Ok(settings)
}

/// SyncLiteSubscription. The first broker passes it to all brokers of the parent, because a name can have
/// messages on each.
pub async fn synchronize(
    call: Call,
    request: SyncLiteSubscriptionRequest,
) -> Result<StatusResponse, Status> {
    let (parent, group) =
        topic_and_group(&call, request.topic.as_ref(), request.group.as_ref()).await;
    call.caller.check_consumer(&parent, &group).map_err(refused)?;
    let mut brokers = vec![call.broker.settings().broker_name.as_str().into()];
    if !call.origin.is_placed {
        let unknown = |_| {
            status(Code::ProxyTimeout, format!("no name server has sent the route of {parent}"))
        };
        if let Some(route) =
            call.broker.announcer().certain_route(&parent).await.map_err(unknown)?
        {
            brokers = route.broker_datas.iter().map(|broker| broker.broker_name.clone()).collect();
        }
    }
    let call = Call { origin: Origin { is_placed: true, ..call.origin }, ..call };
    let calls = brokers.iter().map(|broker| {
        let passed = Passed { name: CALL, request: &request, topic: &parent, broker };
        forward::serve_unary(&call, passed, || change_here(&call, &parent, &group, &request))
    });
    for answer in join_all(calls).await {
        if let Some(refusal) = answer?.status.filter(|own| own.code != i32::from(Code::Ok)) {
            return Err(refusal);
        }
    }
    Ok(StatusResponse { status: Some(ok()) })
}

async fn change_here(
    call: &Call,
    parent: &str,
    group: &str,
    request: &SyncLiteSubscriptionRequest,
) -> Result<StatusResponse, Status> {
    // In this call, Apache has one code for all groups that are not bound to the parent.
    let unbound = |refusal| Status { code: Code::IllegalTopic.into(), ..refusal };
    let group = bound_group(call, parent, group).map_err(unbound)?;
    if call.broker.topics.get(parent).is_none() {
        return Err(status(Code::TopicNotFound, format!("the topic {parent} does not exist")));
    }
    let change = change_of(request)?;
    let keys = Arc::clone(&call.broker.settings());
    if request.names.len() as u64 > keys.max_lite_subscription_count {
        return Err(status(
            Code::LiteSubscriptionQuotaExceeded,
            "the request has more names than maxLiteSubscriptionCount",
        ));
    }
    let checked =
        request.names.iter().try_for_each(|name| check_lite_name(name, keys.max_lite_topic_size));
    checked.map_err(|error| status(Code::IllegalLiteTopic, error.to_string()))?;
    let (parent, client, names) = (TopicName::from(parent), client(call), request.names.clone());
    let changing = blocking(&call.broker, move |broker| {
        Ok(Subscriber { broker, parent: &parent, group: &group, client: &client }
            .change(change, &names)?)
    });
    changing.await.map_err(refused)?;
    Ok(StatusResponse { status: Some(ok()) })
}

fn change_of(request: &SyncLiteSubscriptionRequest) -> Result<Change, Status> {
    let choice = request.offset_option.as_ref().and_then(|option| option.choice);
    match SubscriptionAction::try_from(request.action) {
        Ok(SubscriptionAction::PartialAdd) => Ok(Change::Add(choice.map_or(Ok(None), start_of)?)),
        Ok(SubscriptionAction::PartialRemove) => Ok(Change::Remove),
        Ok(SubscriptionAction::CompleteAdd) => Ok(Change::Replace),
        Ok(SubscriptionAction::CompleteRemove) => Ok(Change::Leave),
        Err(_) => {
            Err(status(Code::BadRequest, format!("the action {} is unknown", request.action)))
        }
    }
}

/// `None` if the group stays where it is.
fn start_of(choice: OffsetChoice) -> Result<Option<Start>, Status> {
    let bad = || status(Code::BadRequest, "the offset option is unknown or negative");
    match choice {
        OffsetChoice::Policy(policy) => match OffsetPolicy::try_from(policy).map_err(|_| bad())? {
            OffsetPolicy::Last => Ok(None),
            OffsetPolicy::Min => Ok(Some(Start::First)),
            OffsetPolicy::Max => Ok(Some(Start::End)),
        },
        OffsetChoice::Offset(offset @ 0..) => Ok(Some(Start::Offset(QueueOffset(offset)))),
        OffsetChoice::Tail(count @ 0..) => Ok(Some(Start::Back(count))),
        OffsetChoice::Timestamp(time @ 0..) => Ok(Some(Start::Time(TimestampMs(time)))),
        OffsetChoice::Offset(_) | OffsetChoice::Tail(_) | OffsetChoice::Timestamp(_) => Err(bad()),
    }
}

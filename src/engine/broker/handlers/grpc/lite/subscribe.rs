//! Changes the subscriptions of a lite consumer on all brokers of the parent topic, because a name can
//! have messages on each.
//!
//! The first master that gets a call applies the change, and forwards it. A broker that is down or new gets
//! the difference from that master when it is in the route and reachable. A master that has restarted knows no
//! differences, and offers the others the list that it had saved.

use std::collections::BTreeSet;
use std::future::ready;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hyper::header::HeaderValue;

use super::member::{bound_group, client};
use super::state::{MoveCall, Names};
use crate::Phase;
use crate::handlers::grpc::caller::Call;
use crate::handlers::grpc::forward::{self, RoutedCall, Target};
use crate::handlers::grpc::routes::names::topic_and_group;
use crate::handlers::grpc::status::{is_temporary, ok, refused, status};
use crate::operations::blocking::blocking;
use crate::operations::lite::subscribe::{Start, Subscriber, SubscriptionChange};
use crate::state::lite::members::Member;
use rmq_protocol::bodies::route::TopicRouteData;
use rmq_protocol::bodies::topic_config::PERM_READ;
use rmq_protocol::grpc::calls::{
    OffsetChoice, OffsetPolicy, ReceiveMessageRequest, StatusResponse, SubscriptionAction,
    SyncLiteSubscriptionRequest,
};
use rmq_protocol::grpc::shared::{Code, Resource, Status};
use rmq_protocol::light::check_lite_name;
use rmq_protocol::names::{BrokerName, QueueOffset, TopicName};
use rmq_util::clock::TimestampMs;
use rmq_util::tasks::{join_all, spawn};

const CALL: &str = "SyncLiteSubscription";
/// Header of a saved list: the time of its last change, in milliseconds.
const CHANGED_AT: &str = "x-rmq-changed-at";
/// How long a call waits for another broker before that broker counts as behind.
const TIMEOUT: Duration = Duration::from_secs(1);
/// How long a call waits for brokers that were behind before it. They may still be frozen.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(250);
/// Pause between two checks for brokers that are behind.
const CATCH_UP_PERIOD: Duration = Duration::from_millis(500);

/// SyncLiteSubscription: changes the lite topics to which a consumer subscribes.
pub async fn synchronize(
    call: Call,
    request: SyncLiteSubscriptionRequest,
) -> Result<StatusResponse, Status> {
    let (parent, group) =
        topic_and_group(&call, request.topic.as_ref(), request.group.as_ref()).await;
    call.caller.check_consumer(&parent, &group).map_err(refused)?;

    let is_elsewhere = !call.origin.is_placed && call.broker.topics.get(&parent).is_none();
    let target =
        if is_elsewhere { Target::OtherMaster(PERM_READ) } else { Target::AnyMaster(PERM_READ) };
    let here = || async {
        // A placed call comes from the master that forwards the change to all brokers.
        if call.origin.is_placed {
            return change_here(&call, &parent, &group, &request).await;
        }
        let consumer = LiteConsumer {
            call: call.placed(),
            template: template_of(request.topic.as_ref(), request.group.as_ref()),
            parent: parent.clone(),
            group: group.clone(),
        };
        consumer.change_everywhere(&request).await
    };
    forward::serve_unary(
        &call,
        RoutedCall { name: CALL, request: &request, topic: &parent, target },
        here,
    )
    .await
}

/// Call it when a lite consumer asks for messages. If it has just returned to a new master, the other masters are
/// offered its saved names.
pub fn welcome_back(call: &Call, request: &ReceiveMessageRequest, parent: &str, group: &str) {
    if take_inherited(call, group) {
        let topic = request.message_queue.as_ref().and_then(|queue| queue.topic.as_ref());
        let template = template_of(topic, request.group.as_ref());
        let (parent, group) = (parent.to_owned(), group.to_owned());
        LiteConsumer { call: call.placed(), template, parent, group }.watch_others();
    }
}

fn template_of(topic: Option<&Resource>, group: Option<&Resource>) -> SyncLiteSubscriptionRequest {
    SyncLiteSubscriptionRequest {
        topic: topic.cloned(),
        group: group.cloned(),
        ..Default::default()
    }
}

/// Moves the saved names of the client into its session. Returns whether it had any.
fn take_inherited(call: &Call, group: &str) -> bool {
    let mut all = call.broker.lite.members.lock();
    let member = all.get(group).and_then(|group| group.member(&call.session.client));
    let list = member.and_then(Member::take_inherited);
    list.map(|list| call.session.lite.inherit(group, list)).is_some()
}

/// A client whose changes this master forwards.
#[derive(Clone)]
struct LiteConsumer {
    call: Call,
    /// Topic and group as the client calls them.
    template: SyncLiteSubscriptionRequest,
    parent: String,
    group: String,
}

impl LiteConsumer {
    /// Applies the change on this master, and forwards it to the other brokers of the parent topic.
    /// A broker that cannot be reached gets the change later, unless it must apply a start
    /// position.
    async fn change_everywhere(
        &self,
        request: &SyncLiteSubscriptionRequest,
    ) -> Result<StatusResponse, Status> {
        let Self { call, parent, group, .. } = self;
        let unknown = |_| {
            status(Code::ProxyTimeout, format!("no name server has sent the route of {parent}"))
        };
        let route = call.broker.announcer().certain_route(parent).await.map_err(unknown)?;
        let route = &route.unwrap_or_default();
        let others = self.other_brokers(route);

        // The saved list must arrive before this change, which would make it look outdated.
        if take_inherited(call, group) {
            let present = others.iter().filter(|other| has_master(route, other));
            let sending = join_all(present.map(|other| self.send_inherited(other)));
            let _ = tokio::time::timeout(CATCH_UP_TIMEOUT, sending).await;
        }

        // A start position cannot be applied later, so the brokers that store these lite topics must respond now.
        let mut moved = BTreeSet::new();
        if let Ok(SubscriptionChange::Add(Some(_))) = change_of(request) {
            moved.extend(
                request.names.iter().filter_map(|name| others.get(&route.queue_for(name)?.0)),
            );
        }
        for broker in &moved {
            self.forward_to(call, broker, request).await?;
        }

        // The names that a broker which misses this change may have to remove when it catches up.
        let dropped = match change_of(request) {
            Ok(SubscriptionChange::Remove) => request.names.iter().cloned().collect(),
            Ok(SubscriptionChange::Replace | SubscriptionChange::Leave) => self.names(),
            Ok(SubscriptionChange::Add(_) | SubscriptionChange::Inherit(_)) | Err(_) => {
                Names::new()
            }
        };
        let response = change_here(call, parent, group, request).await?;

        call.session.lite.begin_forwarding(group, &others);
        self.watch_others();

        let timed = &call.clone().within(TIMEOUT);
        let moved = &moved;
        let forwarding =
            call.session.lite.deliveries(group, &dropped).into_iter().map(|delivery| async move {
                if !has_master(route, &delivery.broker) {
                    return Ok(());
                }
                if !moved.contains(&delivery.broker) {
                    self.forward_to(timed, &delivery.broker, request).await?;
                }
                delivery.confirm();
                Ok(())
            });
        let mut refusals = join_all(forwarding).await.into_iter().filter_map(Result::err);
        if let Some(refusal) = refusals.find(|refusal| !is_temporary(refusal)) {
            return Err(refusal);
        }

        // Only this master knows what another broker has missed, and this master can fail right after its response.
        let _ = tokio::time::timeout(CATCH_UP_TIMEOUT, self.catch_up_masters(others)).await;
        Ok(response)
    }

    /// Brings those of `brokers` up to date that have a master now. It does not wait for the others.
    async fn catch_up_masters(&self, mut brokers: BTreeSet<BrokerName>) {
        let Call { broker, session, .. } = &self.call;
        brokers.retain(|other| session.lite.missed(&self.group, other).is_some());
        if brokers.is_empty() {
            return;
        }
        let current = broker.announcer().known_route(&self.parent, Some(Duration::ZERO)).await;
        if let Ok(Some(route)) = current {
            brokers.retain(|other| has_master(&route, other));
        }
        if !brokers.is_empty() {
            self.catch_up_all(&brokers).await;
        }
    }

    fn other_brokers(&self, route: &TopicRouteData) -> BTreeSet<BrokerName> {
        let names = route.broker_datas.iter().map(|broker| broker.broker_name.clone());
        names.filter(|name| **name != *self.call.broker.config().broker_name).collect()
    }

    /// The subscriptions of the client on this master.
    fn names(&self) -> Names {
        let mut all = self.call.broker.lite.members.lock();
        let member = all.get(&self.group).and_then(|group| group.member(&self.call.session.client));
        member
            .into_iter()
            .flat_map(|member| member.names.values())
            .map(ToString::to_string)
            .collect()
    }

    async fn forward_to(
        &self,
        call: &Call,
        broker: &str,
        request: &SyncLiteSubscriptionRequest,
    ) -> Result<(), Status> {
        let routed =
            RoutedCall { name: CALL, request, topic: &self.parent, target: Target::Named(broker) };
        let gone =
            || ready(Err(status(Code::ProxyTimeout, format!("{broker} has left the route"))));
        let response: StatusResponse = forward::serve_unary(call, routed, gone).await?;
        match response.status {
            Some(status) if status.code != i32::from(Code::Ok) => Err(status),
            _ => Ok(()),
        }
    }

    fn watch_others(&self) {
        if self.call.session.lite.begin_watching(&self.group) {
            spawn(self.clone().keep_others_current());
        }
    }

    /// Runs until the client has left, or the broker stops.
    async fn keep_others_current(self) {
        let Call { broker, session, .. } = &self.call;
        let repeating = async {
            loop {
                tokio::time::sleep(CATCH_UP_PERIOD).await;
                if let Ok(Some(route)) = broker.announcer().known_route(&self.parent, None).await {
                    self.catch_up_all(&self.other_brokers(&route)).await;
                }
            }
        };
        let mut phase = broker.phase.subscribe();
        tokio::select! {
            () = repeating => {}
            _ = session.until_ended() => {}
            _ = phase.wait_for(|phase| *phase == Phase::Closing) => {}
        }
    }

    async fn catch_up_all(&self, others: &BTreeSet<BrokerName>) {
        let _catch_up_guard = self.call.session.lite.catching_up.lock().await;
        join_all(others.iter().map(|other| self.catch_up(other))).await;
    }

    /// Returns whether `broker` has been offered the inherited list, if there is one.
    async fn send_inherited(&self, broker: &BrokerName) -> bool {
        let lite = &self.call.session.lite;
        let Some(list) = lite.unsent_list(&self.group, broker) else { return true };
        let mut call = Call { deadline: Some(Instant::now() + TIMEOUT), ..self.call.clone() };
        call.headers.insert(CHANGED_AT, HeaderValue::from(list.changed_at.0));
        let request = SyncLiteSubscriptionRequest {
            action: SubscriptionAction::CompleteAdd.into(),
            names: list.names.clone(),
            ..self.template.clone()
        };
        let is_delayed = self
            .forward_to(&call, broker, &request)
            .await
            .is_err_and(|refusal| is_temporary(&refusal));
        if !is_delayed {
            lite.record_sent_list(&self.group, broker);
        }
        !is_delayed
    }

    /// Sends `broker` the changes that it has missed. That broker keeps the lite topics that only another master
    /// has sent to it.
    async fn catch_up(&self, broker: &BrokerName) {
        if !self.send_inherited(broker).await {
            return;
        }
        let Some(missed) = self.call.session.lite.missed(&self.group, broker) else { return };
        let names = self.names();
        // Only a master has the subscriptions.
        if !forward::is_master(&self.call.broker) {
            return;
        }

        let call = Call { deadline: Some(Instant::now() + TIMEOUT), ..self.call.clone() };
        let changes = [
            (SubscriptionAction::PartialRemove, &missed.dropped - &names),
            (SubscriptionAction::PartialAdd, names),
        ];
        for (action, names) in changes.into_iter().filter(|(_, names)| !names.is_empty()) {
            let request = SyncLiteSubscriptionRequest {
                action: action.into(),
                names: Vec::from_iter(names),
                ..self.template.clone()
            };
            if let Err(refusal) = self.forward_to(&call, broker, &request).await {
                tracing::debug!(%broker, refusal.message, "a broker still lacks subscriptions");
                return;
            }
        }
        call.session.lite.caught_up(&self.group, broker, &missed);
    }
}

fn has_master(route: &TopicRouteData, broker: &BrokerName) -> bool {
    route.broker(broker).is_some_and(|broker| broker.master_addr().is_some())
}

/// Checks the request, and applies the change on this broker only.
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

    let changed_at = call.headers.get(CHANGED_AT).and_then(|time| time.to_str().ok()?.parse().ok());
    let change = match (change_of(request)?, changed_at) {
        (SubscriptionChange::Replace, Some(time)) => SubscriptionChange::Inherit(TimestampMs(time)),
        (change, _) => change,
    };
    let config = Arc::clone(&call.broker.config());
    if request.names.len() as u64 > config.max_lite_subscription_count {
        return Err(status(
            Code::LiteSubscriptionQuotaExceeded,
            "the request has more names than maxLiteSubscriptionCount",
        ));
    }
    let checked =
        request.names.iter().try_for_each(|name| check_lite_name(name, config.max_lite_topic_size));
    checked.map_err(|error| status(Code::IllegalLiteTopic, error.to_string()))?;

    let parent = TopicName::from(parent);
    let client = client(call);
    let names = request.names.clone();
    let session = call.session.clone();
    // An SDK sends a copy of the call to each of its endpoints. A start position must be applied
    // only once.
    let copy = MoveCall {
        ends: call.origin.ends,
        request_id: call.headers.get("x-mq-request-id").cloned(),
        at: call.broker.pops.now(),
    };
    let changing = blocking(&call.broker, move |broker| {
        let subscriber = Subscriber { broker, parent: &parent, group: &group, client: &client };
        Ok(session.lite.apply_with_start_once(copy, change, &names, |change| {
            subscriber.change(change, &names)
        })?)
    });
    changing.await.map_err(refused)?;
    Ok(StatusResponse { status: Some(ok()) })
}

fn change_of(request: &SyncLiteSubscriptionRequest) -> Result<SubscriptionChange, Status> {
    let choice = request.offset_option.as_ref().and_then(|option| option.choice);
    match SubscriptionAction::try_from(request.action) {
        Ok(SubscriptionAction::PartialAdd) => {
            Ok(SubscriptionChange::Add(choice.map_or(Ok(None), start_of)?))
        }
        Ok(SubscriptionAction::PartialRemove) => Ok(SubscriptionChange::Remove),
        Ok(SubscriptionAction::CompleteAdd) => Ok(SubscriptionChange::Replace),
        Ok(SubscriptionAction::CompleteRemove) => Ok(SubscriptionChange::Leave),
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

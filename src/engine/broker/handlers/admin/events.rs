//! Lists the events of the broker that the caller may see: those of the audit log, and the losses in the ledger.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use crate::Broker;
use crate::acl::Actions;
use crate::operations::caller::Caller;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::events::{Event, EventKind, MAX_EVENTS, NO_TOPIC_OF_ACCOUNT};
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::headers::rmq_only::EventsHeader;
use rmq_protocol::name_rules::is_system_topic;
use rmq_protocol::names::retry_topic;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;
use rmq_util::clock::TimestampMs;

/// SURVEY_EVENTS (51141).
pub fn list(
    broker: &Broker,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let EventsHeader { from, until, topic, group, count } = request.header()?;
    let count = usize::try_from(count).unwrap_or(0).min(MAX_EVENTS);
    let now = TimestampMs::now();
    let times = from..until.map_or(now, |until| until.min(now));

    let caller = Caller::of(&broker.acl, connection, request);
    let sees_all = is_administrator(broker, connection, request);
    let is_wanted = |event: &Event| {
        event.is_about(topic.as_ref(), group.as_ref()) && (sees_all || may_see(&caller, event))
    };

    let mut list = broker.audit.events(times.clone(), count, &is_wanted).map_err(|error| {
        let remark = format!("the audit log cannot be read: {error}");
        Response::refuse(ResponseCode::SystemError, remark)
    })?;
    list.events.extend(losses(broker, &times).filter(is_wanted));
    list.events.sort_by_key(|event| event.time);
    let surplus = list.events.len().saturating_sub(count);
    list.events.drain(..surplus);
    list.has_more = surplus > 0;
    list.members = broker.group.get().map_or(0, |group| group.member.members().len());

    if !sees_all {
        // A topic of the account can be deleted, so an event about it counts too.
        let is_own = |event: &Event| event.group.is_some() || !event.topics.is_empty();
        if !list.events.iter().any(is_own) && !knows_any_topic(broker, &caller) {
            return Err(Response::refuse(ResponseCode::NoPermission, NO_TOPIC_OF_ACCOUNT));
        }
        for event in list.events.iter_mut().filter(|event| event.request.is_some()) {
            event.account = None;
            event.address = None;
        }
    }
    Ok(Response::with_body(list.encode()))
}

/// Whether the sender of `request` may change the configuration of the broker.
fn is_administrator(broker: &Broker, connection: &Connection, request: &Frame) -> bool {
    let Some(acl) = &broker.acl else { return true };
    let mut change = request.detached();
    change.code = RequestCode::UpdateBrokerConfig.code();
    acl.check_verified(&change, connection.peer().ip()).is_ok()
}

fn knows(caller: &Caller, topic: &str) -> bool {
    [Actions::SUB.or(Actions::GET), Actions::PUB]
        .iter()
        .any(|any| caller.check(topic, *any).is_ok())
}

fn knows_any_topic(broker: &Broker, caller: &Caller) -> bool {
    let mut topics = broker.topics.snapshot().entries.into_keys();
    topics.any(|topic| !is_system_topic(&topic) && knows(caller, &topic))
}

/// Whether an account that is no administrator may see `event`.
fn may_see(caller: &Caller, event: &Event) -> bool {
    let knows = |topic: &str| knows(caller, topic);
    match &event.group {
        // The list of the members of a group has their topics too.
        Some(group) if event.is_of_member() => knows(&retry_topic(group)),
        Some(group) if !knows(&retry_topic(group)) => false,
        // The settings and accounts of the broker are for administrators. Its role is in every route.
        None if event.topics.is_empty() => event.request.is_none(),
        _ => event.topics.iter().all(|topic| knows(topic)),
    }
}

/// An event for each group, topic and cause that has a loss in `times`. A slave has a copy of its master's ledger.
fn losses(broker: &Broker, times: &Range<TimestampMs>) -> impl Iterator<Item = Event> {
    let ledger =
        if broker.config().is_slave() { Vec::new() } else { broker.offsets.losses.to_list() };
    let mut sums = BTreeMap::new();
    for ((group, topic, _), losses) in ledger {
        for loss in losses.iter().filter(|loss| times.contains(&loss.time)) {
            let (last, messages) =
                sums.entry((group.clone(), topic.clone(), loss.cause)).or_insert((loss.time, 0));
            *last = loss.time.max(*last);
            *messages = loss.messages.saturating_add(*messages);
        }
    }
    sums.into_iter().map(|((group, topic, cause), (time, messages))| Event {
        time,
        topics: vec![topic],
        group: Some(group),
        setting: Some(cause.name().to_owned()),
        after: Some(messages.to_string()),
        ..Event::new(EventKind::Loss)
    })
}

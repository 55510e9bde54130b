//! Tells the state of all consumer groups or topics in a few answers.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use crate::engine::broker::Broker;
use crate::engine::broker::doors::pull::query::await_dispatch;
use crate::engine::broker::operations::policies::limits::report;
use crate::engine::broker::operations::progress::{
    consumed_topics, oldest_unfinished, waiting_offsets,
};
use crate::engine::broker::stats::Stats;
use crate::engine::protocol::bodies::Body;
use crate::engine::protocol::bodies::policy::{OwnerKind, Rate};
use crate::engine::protocol::bodies::survey::{
    ConsumedQueue, ConsumedTopic, GroupOnBroker, MessageFate, SurveyPage, TopicOnBroker,
};
use crate::engine::protocol::headers::clients::ConsumerGroupHeader;
use crate::engine::protocol::headers::own::{MessageOfGroupHeader, SurveyHeader};
use crate::engine::protocol::names::{
    BrokerName, ClientId, GroupName, MessageQueue, QueueId, QueueOffset, TopicName,
};
use crate::engine::remoting::connection::Connection;
use crate::engine::remoting::frame::{Frame, Reply};
use crate::engine::util::generics::SortIndirect;

/// Most entries in a page. A group also counts once for each of its queues, members, subscriptions and losses.
const PAGE: usize = 10_000;

/// SURVEY_GROUPS (51128).
pub fn groups(broker: &Broker, _: &Arc<Connection>, request: &Frame) -> Result<Reply, Reply> {
    let SurveyHeader { after } = request.header()?;
    let names = broker.groups.snapshot().entries.into_keys();
    Ok(page_of_groups(
        broker,
        names.filter(|name| Some(name.as_str()) > after.as_deref()).collect(),
    ))
}

/// SURVEY_GROUP (51122).
pub fn group(broker: &Broker, _: &Arc<Connection>, request: &Frame) -> Result<Reply, Reply> {
    let ConsumerGroupHeader { consumer_group: group } = request.header()?;
    let is_known =
        broker.groups.get(&group).is_some() || !broker.offsets.topics_of(&group).is_empty();
    Ok(page_of_groups(broker, Vec::from_iter(is_known.then_some(group))))
}

fn page_of_groups(broker: &Broker, mut names: Vec<GroupName>) -> Reply {
    await_dispatch(&broker.store);
    names.order();
    let mut topics = HashMap::<GroupName, Vec<TopicName>>::new();
    for (topic, group) in consumed_topics(&broker.offsets, &broker.consumers) {
        topics.entry(group).or_default().push(topic);
    }
    let (mut page, mut size) = (SurveyPage { entries: Vec::new(), next: None }, 0);
    for group in names {
        let own = topics.remove(&group).unwrap_or_default();
        let topics: Vec<_> =
            own.into_iter().filter_map(|topic| progress_in(broker, &group, topic)).collect();
        let (online, losses) =
            (broker.consumers.connections(&group), broker.offsets.losses.of_group(&group));
        size += 1 + losses.len() + topics.iter().map(|topic| topic.queues.len()).sum::<usize>();
        size += online
            .as_ref()
            .map_or(0, |own| own.connection_set.len() + own.subscription_table.len());
        page.next = (size >= PAGE).then(|| group.to_string());
        let owners = topics
            .iter()
            .map(|own| (OwnerKind::Topic, &*own.topic))
            .chain([(OwnerKind::Group, &*group)]);
        let limits = owners.flat_map(|owner| report(broker, owner, Rate::RECEIVING)).collect();
        page.entries.push(GroupOnBroker { group, online, topics, losses, limits });
        if page.next.is_some() {
            break;
        }
    }
    Reply::with_body(page.encode())
}

fn progress_in(broker: &Broker, group: &GroupName, topic: TopicName) -> Option<ConsumedTopic> {
    let (Broker { offsets, store, .. }, count) =
        (broker, broker.topics.get(&topic)?.read_queue_nums);
    let (finished_tps, standstills) = broker.paces.of(group, &topic);
    let (cursors, broker_name) =
        (broker.pops.get(&topic, group), BrokerName::from(broker.config().broker_name.as_str()));
    let state = |(id, since): (QueueId, Option<Instant>)| {
        let waiting = waiting_offsets(offsets, store, (group, &topic, id));
        let mut queue =
            ConsumedQueue { id, next: waiting.start, end: waiting.end, ..ConsumedQueue::default() };
        if waiting.is_empty() {
            return queue;
        }
        queue.behind_ms =
            store.store_time_at(&topic, id, queue.next).map(|time| store.now().since(time).max(0));
        queue.blocked_ms = Some(since.map_or(0, |since| since.elapsed().as_millis() as i64));
        let of_cursor = cursors.as_ref().and_then(|own| {
            own.inspect(offsets, id, |cursor| (cursor.first_owner(), cursor.holds_back()))
        });
        (queue.holder, queue.in_order) = match of_cursor {
            // The name of a connection is the client id and two further words.
            Some((owner, holds_back)) => {
                (owner.and_then(|name| name.rsplitn(3, ' ').last().map(ClientId::from)), holds_back)
            }
            None => {
                let locked = MessageQueue {
                    broker_name: broker_name.clone(),
                    queue_id: id,
                    topic: topic.clone(),
                };
                // A lock outlasts a member that was killed.
                let owner = broker
                    .order_locks
                    .owner(group, &locked)
                    .filter(|owner| broker.consumers.member(group, owner).is_some());
                (owner.clone(), owner.is_some())
            }
        };
        queue
    };
    let queues: Vec<_> = (0..count)
        .map(QueueId)
        .zip(standstills.into_iter().chain(std::iter::repeat(None)))
        .map(state)
        .collect();
    let in_tps = rate_into(&broker.stats, &topic);
    let wants_none = wants_none(broker, group, &topic, &queues);
    Some(ConsumedTopic { in_tps, finished_tps, queues, wants_none, topic })
}

/// See [`ConsumedTopic::wants_none`]. False in doubt, and for a lag that is too long to look at.
fn wants_none(broker: &Broker, group: &str, topic: &str, queues: &[ConsumedQueue]) -> bool {
    const LONGEST_LAG: usize = 256;
    let lag = |queue: &ConsumedQueue| usize::try_from(queue.end.since(queue.next)).unwrap_or(0);
    if broker.consumers.is_online(group) || queues.iter().map(lag).sum::<usize>() > LONGEST_LAG {
        return false;
    }
    let Some(codes) = broker.consumers.last_tags.of(group, topic) else { return false };
    // A larger number is no hash code, but an address in the extension of the queue.
    let is_other = |code: i64| i32::try_from(code).is_ok_and(|code| !codes.contains(&code));
    queues.iter().filter(|queue| lag(queue) > 0).all(|queue| {
        broker.store.units(topic, queue.id, queue.next, lag(queue)).is_ok_and(|units| {
            units.len() == lag(queue) && units.iter().all(|unit| is_other(unit.tags_code))
        })
    })
}

fn rate_into(stats: &Stats, topic: &str) -> f64 {
    stats.by_topic.figures("TOPIC_PUT_NUMS", topic).map_or(0.0, |puts| puts.stats_minute.tps)
}

/// SURVEY_TOPICS (51121).
pub fn topics(broker: &Broker, _: &Arc<Connection>, request: &Frame) -> Result<Reply, Reply> {
    await_dispatch(&broker.store);
    let all = broker.topics.snapshot().entries.into_iter();
    page_of(request, all.map(|own| (own.0.to_string(), own)), |(topic, settings)| {
        let (queues, messages) = (
            usize::try_from(settings.write_queue_nums).unwrap_or(0),
            broker.store.messages_in(&topic),
        );
        Ok(TopicOnBroker { queues, messages, in_tps: rate_into(&broker.stats, &topic), topic })
    })
}

/// Answers with the page of `all` that `request` asks for. Each item has the name by which it is sorted.
pub(super) fn page_of<I, T>(
    request: &Frame,
    all: impl Iterator<Item = (String, I)>,
    describe: impl Fn(I) -> Result<T, Reply>,
) -> Result<Reply, Reply>
where
    SurveyPage<T>: Body,
{
    let SurveyHeader { after } = request.header()?;
    let mut all = Vec::from_iter(all.filter(|(name, _)| Some(name) > after.as_ref()));
    all.order_by(|a, b| a.0.cmp(&b.0));
    let next = all.get(PAGE - 1).map(|(name, _)| name.clone());
    let entries =
        all.into_iter().take(PAGE).map(|(_, item)| describe(item)).collect::<Result<_, _>>()?;
    Ok(Reply::with_body(SurveyPage { entries, next }.encode()))
}

/// SURVEY_MESSAGE (51123).
pub fn message(broker: &Broker, _: &Arc<Connection>, request: &Frame) -> Result<Reply, Reply> {
    let MessageOfGroupHeader { group, topic, queue_id, offset } = request.header()?;
    let (offsets, cursors) = (&broker.offsets, broker.pops.get(&topic, &group));
    let place = (&*group, &*topic, queue_id);
    let retries = cursors.as_ref().map(|own| own.repeats.of(queue_id, offset)).unwrap_or_default();
    let (finished, loss) = match offsets.losses.at(place, offset) {
        Some(loss) if loss.messages == loss.offsets.end.since(loss.offsets.start) => {
            (Some(false), Some(loss.cause))
        }
        Some(_) => (None, None),
        None if offsets.starts.get(place) > Some(offset) => (None, None),
        None => {
            let only = offset..QueueOffset(offset.0.saturating_add(1));
            let of_cursor = cursors.and_then(|own| {
                own.inspect(offsets, queue_id, |cursor| cursor.unfinished_in(only) == 0)
            });
            (
                of_cursor
                    .or_else(|| Some(offset < oldest_unfinished(offsets, &broker.store, place))),
                None,
            )
        }
    };
    Ok(Reply::with_body(MessageFate { finished, loss, retries }.encode()))
}

//! Gives the groups of a topic an offset in its new queues. No client then begins them at their end, and every
//! later master can count their losses.
//!
//! Only other brokers know the groups of a topic that is new on this broker. Until all of them have responded,
//! every group begins the topic at its first message.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use tokio::time::timeout;

use crate::Broker;
use crate::operations::progress::is_of_users;
use rmq_protocol::bodies::growing::Readers;
use rmq_protocol::bodies::route::BrokerData;
use rmq_protocol::names::{GroupName, QueueId, QueueOffset, TopicName, is_group_topic};
use rmq_util::tasks::spawn_and_wait;

/// Timeout of the requests about one topic to other brokers. The operator waits for this time.
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout of these requests when the broker repeats them in the background.
const RETRY_TIMEOUT: Duration = Duration::from_secs(5);
/// Number of topics about which other brokers are asked at the same time.
const QUERIES_AT_ONCE: usize = 64;

/// Gives the groups of each topic an offset in its new queues.
/// `added` has the ids of the new queues of each topic. Call it before they are in routes. Blocks.
pub fn begin(broker: &Arc<Broker>, added: Vec<(TopicName, Range<i32>)>) {
    begin_within(broker, added, QUERY_TIMEOUT);
}

fn begin_within(broker: &Arc<Broker>, mut added: Vec<(TopicName, Range<i32>)>, limit: Duration) {
    added.retain(|(topic, ids)| !ids.is_empty() && !is_group_topic(topic));
    let new_topics = added.iter().filter(|(_, ids)| ids.start == 0).map(|(topic, _)| topic.clone());
    let mut elsewhere = ask_other_brokers(broker.clone(), new_topics.collect(), limit);

    let mut is_changed = false;
    let mut asked = Vec::new();
    for (topic, ids) in added {
        let mut groups = broker.offsets.groups_of(&topic);
        if ids.start == 0 {
            let others = elsewhere.remove(&topic).unwrap_or_default();
            asked.push((topic.clone(), !others.is_complete));
            // The group is created as at its first request, if that is allowed.
            let is_allowed =
                |group: &GroupName| broker.groups.get_or_create(&broker.config(), group).is_some();
            groups.extend(others.groups.into_iter().filter(is_allowed));
        }
        for group in groups.iter().filter(|group| is_of_users(&broker.groups, group)) {
            begin_at_first(broker, group, &topic, ids.clone());
            is_changed = true;
        }
    }
    if is_changed {
        broker.offsets.save_behind(&broker.store);
    }

    if let Some((topic, _)) = asked.iter().find(|(_, lacks_readers)| *lacks_readers) {
        tracing::warn!(%topic, "another broker has not named its groups, so new groups read all messages");
    }
    // After the offsets, which replace this protection.
    for (topic, lacks_readers) in asked {
        if broker.topics.ages.set_lacks_readers(&topic, lacks_readers)
            && let Some(place) = broker.group.get()
        {
            place.changes.record(|changed| changed.topics.insert(topic.to_string()));
        }
    }
}

/// On a master: asks again about the `topics` whose readers it lacks. Blocks.
pub fn complete(broker: &Arc<Broker>, topics: Vec<TopicName>) {
    let queues_of = |topic: &str| broker.topics.get(topic).map_or(0, |own| own.read_queue_nums);
    let added = topics.into_iter().map(|topic| {
        let ids = 0..queues_of(&topic);
        (topic, ids)
    });
    begin_within(broker, added.collect(), RETRY_TIMEOUT);
}

/// Gives `readers` an offset in each queue in which they have none. Blocks.
pub fn begin_readers(broker: &Broker, readers: &Readers, queues_of: &dyn Fn(&TopicName) -> i32) {
    for (topic, groups) in readers {
        for group in groups.iter().filter(|group| is_of_users(&broker.groups, group)) {
            begin_at_first(broker, group, topic, 0..queues_of(topic));
        }
    }
    broker.offsets.save_behind(&broker.store);
}

fn begin_at_first(broker: &Broker, group: &GroupName, topic: &TopicName, ids: Range<i32>) {
    begin_group(broker, group, topic, ids, &|id| broker.store.min_offset(topic, id));
}

/// Gives `group` the offset `start` in each of the queues `ids` in which it has none.
pub fn begin_group(
    broker: &Broker,
    group: &GroupName,
    topic: &TopicName,
    ids: Range<i32>,
    start: &dyn Fn(QueueId) -> QueueOffset,
) {
    // An offset below the first message stays, because it shows what the group has lost.
    let known = broker.offsets.of_group(group, topic);
    for id in ids.map(QueueId).filter(|id| known.get(id).is_none_or(|offset| offset.0 < 0)) {
        broker.offsets.advance(group, topic, id, start(id));
    }
    if let Some(place) = broker.group.get() {
        place
            .changes
            .record_progress(|changed| changed.offsets.insert((topic.clone(), group.clone())));
    }
}

/// The groups that read a topic on other brokers.
#[derive(Default)]
struct OtherReaders {
    groups: Vec<GroupName>,
    /// Whether all other brokers of the topic have responded.
    is_complete: bool,
}

/// The readers of each of `topics`. Stops at the first timeout, so that a stalled broker costs only one. Blocks.
fn ask_other_brokers(
    broker: Arc<Broker>,
    topics: Vec<TopicName>,
    limit: Duration,
) -> HashMap<TopicName, OtherReaders> {
    if topics.is_empty() {
        return HashMap::new();
    }
    let query = move |topic: TopicName| {
        let broker = broker.clone();
        async move {
            let mut groups = Vec::new();
            let asking = add_groups_of_others(&broker, &topic, &mut groups);
            let result = timeout(limit, asking).await;
            (topic, OtherReaders { groups, is_complete: result == Ok(true) }, result.is_err())
        }
    };
    let all = async move {
        let mut responses = stream::iter(topics).map(query).buffer_unordered(QUERIES_AT_ONCE);
        let mut found = HashMap::new();
        while let Some((topic, readers, has_timed_out)) = responses.next().await {
            found.insert(topic, readers);
            if has_timed_out {
                break;
            }
        }
        found
    };
    spawn_and_wait(all).unwrap_or_default()
}

/// Returns whether all other brokers of `topic` have responded.
async fn add_groups_of_others(
    broker: &Broker,
    topic: &TopicName,
    groups: &mut Vec<GroupName>,
) -> bool {
    let config = broker.config();
    let mut is_complete = true;
    let Ok(route) = broker.announcer().current_route(topic).await else { return false };
    let brokers = route.map(|route| route.broker_datas.clone()).unwrap_or_default();
    for address in brokers
        .iter()
        .filter(|other| *other.broker_name != *config.broker_name)
        .filter_map(BrokerData::any_addr)
    {
        let account = broker.acl.as_ref().and_then(|acl| acl.own_credentials());
        let found = broker.registration.others.groups_in(address, topic, account).await;
        is_complete &= found.is_ok();
        groups.extend(found.into_iter().flatten());
    }
    is_complete
}

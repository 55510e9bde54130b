//! Gives the groups of a topic an offset in its new queues. No client then begins them at their end, and every
//! later master can count their losses.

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
use rmq_protocol::names::{GroupName, QueueId, TopicName, is_group_topic};
use rmq_util::tasks::spawn_and_wait;

/// Timeout of the requests about one topic to other brokers. The operator waits for this time.
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);
/// Number of topics about which other brokers are asked at the same time.
const QUERIES_AT_ONCE: usize = 64;

/// Gives the groups of each topic an offset in its new queues.
/// `added` has the ids of the new queues of each topic. Call it before they are in routes. Blocks.
pub fn begin(broker: &Arc<Broker>, mut added: Vec<(TopicName, Range<i32>)>) {
    let Broker { offsets, store, .. } = &**broker;
    added.retain(|(topic, ids)| !ids.is_empty() && !is_group_topic(topic));
    // Only other brokers know the groups of a topic that is new on this broker.
    let new_topics = added.iter().filter(|(_, ids)| ids.start == 0).map(|(topic, _)| topic.clone());
    let mut elsewhere = ask_other_brokers(broker.clone(), new_topics.collect());

    let mut incomplete_topics = 0;
    let mut is_changed = false;
    for (topic, ids) in added {
        let mut groups = offsets.groups_of(&topic);
        if ids.start == 0 {
            let others = elsewhere.remove(&topic).unwrap_or_default();
            incomplete_topics += usize::from(!others.is_complete);
            // The group is created as at its first request, if that is allowed.
            let is_allowed =
                |group: &GroupName| broker.groups.get_or_create(&broker.config(), group).is_some();
            groups.extend(others.groups.into_iter().filter(is_allowed));
        }
        for group in groups.into_iter().filter(|group| is_of_users(&broker.groups, group)) {
            begin_group(broker, group, &topic, ids.clone());
            is_changed = true;
        }
    }

    if incomplete_topics > 0 {
        tracing::warn!(
            topics = incomplete_topics,
            "groups that read new topics on other brokers may count as new here"
        );
    }
    if is_changed {
        offsets.save_behind(store);
    }
}

/// Gives `readers` an offset in each queue in which they have none. Blocks.
pub fn begin_readers(broker: &Broker, readers: &Readers, queues_of: &dyn Fn(&TopicName) -> i32) {
    for (topic, groups) in readers {
        for group in groups.iter().filter(|group| is_of_users(&broker.groups, group)) {
            begin_group(broker, group.clone(), topic, 0..queues_of(topic));
        }
    }
    broker.offsets.save_behind(&broker.store);
}

fn begin_group(broker: &Broker, group: GroupName, topic: &TopicName, ids: Range<i32>) {
    // An offset below the first message stays, because it shows what the group has lost.
    let known = broker.offsets.of_group(&group, topic);
    for id in ids.map(QueueId).filter(|id| known.get(id).is_none_or(|offset| offset.0 < 0)) {
        broker.offsets.advance(&group, topic, id, broker.store.min_offset(topic, id));
    }
    if let Some(place) = broker.group.get() {
        place.changes.record_progress(|changed| changed.offsets.insert((topic.clone(), group)));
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
) -> HashMap<TopicName, OtherReaders> {
    if topics.is_empty() {
        return HashMap::new();
    }
    let query = move |topic: TopicName| {
        let broker = broker.clone();
        async move {
            let mut groups = Vec::new();
            let asking = add_groups_of_others(&broker, &topic, &mut groups);
            let result = timeout(QUERY_TIMEOUT, asking).await;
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
    let brokers = broker.announcer().route(topic).await.unwrap_or_default().broker_datas;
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

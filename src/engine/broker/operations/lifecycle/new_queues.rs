//! Gives the groups of a topic an offset in its new queues. No client then begins them at their end, and every
//! later master can count their losses.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use crate::Broker;
use crate::operations::progress::is_of_users;
use rmq_protocol::bodies::growing::Readers;
use rmq_protocol::bodies::route::BrokerData;
use rmq_protocol::names::{GroupName, QueueId, TopicName, is_group_topic};
use rmq_util::tasks::spawn_and_wait;

/// Timeout of the requests to other brokers. The operator waits for this time.
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);

/// Gives the groups of each topic an offset in its new queues.
/// `added` has the ids of the new queues of each topic. Call it before they are in routes. Blocks.
pub fn begin(broker: &Arc<Broker>, added: Vec<(TopicName, Range<i32>)>) {
    let Broker { offsets, store, .. } = &**broker;
    let deadline = Instant::now() + QUERY_TIMEOUT;
    let mut incomplete_topics = 0;
    let mut is_changed = false;
    for (topic, ids) in added {
        if ids.is_empty() || is_group_topic(&topic) {
            continue;
        }
        let mut groups = offsets.groups_of(&topic);
        // The topic is new on this broker, so only other brokers know its groups.
        if ids.start == 0 {
            let others = ask_other_brokers(broker.clone(), topic.clone(), deadline);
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

/// Blocks until `deadline` at most.
fn ask_other_brokers(broker: Arc<Broker>, topic: TopicName, deadline: Instant) -> OtherReaders {
    if Instant::now() > deadline {
        return OtherReaders::default();
    }
    let query = async move {
        let mut groups = Vec::new();
        let result = timeout_at(deadline, add_groups_of_others(&broker, &topic, &mut groups)).await;
        OtherReaders { groups, is_complete: result == Ok(true) }
    };
    spawn_and_wait(query).unwrap_or_default()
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

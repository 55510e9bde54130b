//! Finds out whether a consumer group has begun to read the queues of a topic that are still closed to producers.

use super::kinds::GroupProgress;
use crate::Broker;
use rmq_protocol::bodies::growing::FirstReads;
use rmq_protocol::names::QueueId;

pub fn first_reads(broker: &Broker, group: &str, topic: &str) -> FirstReads {
    let closed =
        broker.topics.get(topic).map_or(0..0, |own| own.writable_queues()..own.read_queue_nums);
    let counters = &broker.stats.by_topic;
    let mut members = broker.consumers.members(group);
    let mut are_all_pulled = true;
    for id in closed.map(QueueId) {
        are_all_pulled &= counters.last_pull(group, topic, id).is_some();
        let pullers = counters.early_pullers(group, topic, id);
        members.retain(|member| pullers.contains(&member.connection.id()));
    }
    FirstReads {
        covers_all_queues: are_all_pulled
            || GroupProgress::of(broker, group, topic).shares_all_queues(),
        members_in_all_queues: members.into_iter().map(|member| member.client_id).collect(),
    }
}

//! After a topic is deleted and created again, consumers get every message of the new topic.

use rmq_protocol::request::codes::RequestCode;

use super::consumer::{ALL_KINDS, COMMITTING_KINDS, Consumer, Kind};
use super::{
    SLAVE, assert_all_get, offset_of, reading, restart, send, start, until_copied, with_master,
};
use crate::pairs::cluster::{PairCluster, QUEUE};
use crate::support::requests::{create_topic, request};
use crate::support::waiting::until;

const OLD: usize = 10;
/// More than the old messages, so that an old position lies within the new queue.
const NEW: usize = 20;

/// Running consumers of these `kinds` that have read the old messages on broker 0.
fn reading_old(kinds: &[Kind], cluster: &PairCluster) -> Vec<Consumer> {
    send(cluster, 0, "old", OLD);
    let mut consumers = reading(kinds, cluster, 0);
    consumers.iter_mut().for_each(Consumer::heartbeat);
    consumers
}

fn delete_topic(cluster: &PairCluster) {
    cluster.confirmed(0, &request(RequestCode::DeleteTopicInBroker, "topic=T"));
}

/// Creates the topic again on `broker`, and returns its messages.
fn create_again(cluster: &PairCluster, broker: usize) -> Vec<String> {
    cluster.confirmed(broker, &create_topic(QUEUE.0));
    send(cluster, broker, "new", NEW)
}

#[test]
fn running_consumers_continue_in_the_new_topic() {
    let cluster = with_master();
    let mut consumers = reading_old(&ALL_KINDS, &cluster);
    delete_topic(&cluster);
    let new = create_again(&cluster, 0);
    assert_all_get(&new, &mut consumers, &cluster, 0);
}

#[test]
fn a_commit_after_the_deletion_leaves_no_offset() {
    let cluster = with_master();
    let mut consumers = reading_old(&COMMITTING_KINDS, &cluster);
    delete_topic(&cluster);
    for consumer in &mut consumers {
        consumer.commit();
        assert_eq!(offset_of(&cluster, 0, &consumer.group), None);
    }
}

#[test]
fn an_old_commit_in_the_new_topic_misleads_no_new_member() {
    let cluster = with_master();
    let mut consumers = reading_old(&COMMITTING_KINDS, &cluster);
    delete_topic(&cluster);
    let new = create_again(&cluster, 0);
    for consumer in &mut consumers {
        consumer.commit();
        assert_eq!(Consumer::start(consumer.kind, &cluster, 0).read(), new);
    }
}

#[test]
fn offsets_continue_after_a_restart() {
    let mut cluster = with_master();
    let mut consumers = reading_old(&COMMITTING_KINDS, &cluster);
    delete_topic(&cluster);
    let new = create_again(&cluster, 0);
    restart(&mut cluster, 0);
    assert_all_get(&new, &mut consumers, &cluster, 0);
}

#[test]
fn offsets_continue_after_a_failover() {
    let mut cluster = PairCluster::with_pair("");
    // Without heartbeats, the follower does not know of the members.
    send(&cluster, 0, "old", OLD);
    let mut consumers = reading(&COMMITTING_KINDS, &cluster, 0);
    until("the follower has the offsets", || {
        consumers.iter().all(|consumer| offset_of(&cluster, 1, &consumer.group).is_some())
    });
    delete_topic(&cluster);
    cluster.kill(0);

    let new = create_again(&cluster, 1);
    assert_all_get(&new, &mut consumers, &cluster, 1);
}

#[test]
fn a_slave_drops_the_old_messages_and_the_progress_in_them() {
    let mut cluster = with_master();
    drop(reading_old(&[Kind::Push], &cluster));
    start(&mut cluster, 1, SLAVE);
    until_copied(&cluster, 1, OLD);
    until("the slave has the offset", || offset_of(&cluster, 1, "Push") == Some(OLD as i64));

    delete_topic(&cluster);
    cluster.confirmed(0, &create_topic(QUEUE.0));
    // A slave copies the tables at its start, and otherwise only every 10 s.
    cluster.stop(1);
    start(&mut cluster, 1, SLAVE);
    until_copied(&cluster, 1, 0);

    let new = send(&cluster, 0, "new", NEW);
    until_copied(&cluster, 1, NEW);
    cluster.kill(0);
    restart(&mut cluster, 1);
    for kind in [Kind::Broadcast, Kind::Push] {
        assert_eq!(Consumer::start(kind, &cluster, 1).read(), new, "{kind:?}");
    }
}

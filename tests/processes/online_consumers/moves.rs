//! A reset or a release lasts, however long a running consumer repeats its old commit.

use rmq_protocol::frame::Request;
use rmq_protocol::request::codes::RequestCode;

use super::consumer::{COMMITTING_KINDS, Consumer, Kind};
use super::{SLAVE, offset_of, restart, send, start, until_copied, with_master};
use crate::pairs::cluster::{PairCluster, QUEUE};
use crate::support::requests::{commit, create_topic, request};
use crate::support::waiting::until;

/// Moves a group as the tools of RocketMQ 5 do.
fn reset(cluster: &PairCluster, group: &str, offset: i64) {
    let fields =
        format!("topic=T,group={group},timestamp=0,isForce=true,queueId=0,offset={offset}");
    cluster.confirmed(0, &request(RequestCode::InvokeBrokerToResetOffset, &fields));
}

/// A consumer that has read 2 of 10 messages.
fn with_backlog(cluster: &PairCluster, kind: Kind) -> Consumer {
    send(cluster, 0, "read", 2);
    let mut consumer = Consumer::start(kind, cluster, 0);
    consumer.read();
    send(cluster, 0, "backlog", 8);
    consumer
}

/// A lite pull consumer that has followed a reset to offset 10, and still commits 2.
fn after_skipped_backlog(cluster: &PairCluster) -> Consumer {
    let mut consumer = with_backlog(cluster, Kind::LitePull);
    reset(cluster, &consumer.group, 10);
    assert!(consumer.read().is_empty());
    consumer
}

/// Checks that the old commit of `consumer` changes nothing, and that its next progress counts.
#[track_caller]
fn assert_stays_at_10(consumer: &mut Consumer, cluster: &PairCluster, broker: usize) {
    // Only a master confirms this.
    cluster.confirmed(broker, &create_topic("Other"));
    consumer.connect(cluster, broker);
    consumer.commit();
    assert!(consumer.read().is_empty());
    assert_eq!(offset_of(cluster, broker, &consumer.group), Some(10));

    let new = send(cluster, broker, "new", 1);
    assert_eq!(consumer.read(), new);
    assert_eq!(offset_of(cluster, broker, &consumer.group), Some(11));
}

#[test]
fn a_reset_survives_a_restart() {
    let mut cluster = with_master();
    let mut consumer = after_skipped_backlog(&cluster);
    restart(&mut cluster, 0);
    assert_stays_at_10(&mut consumer, &cluster, 0);
}

#[test]
fn a_reset_survives_a_planned_change_of_the_leader() {
    let mut cluster = PairCluster::with_pair("");
    let mut consumer = after_skipped_backlog(&cluster);
    cluster.stop(0);
    assert_stays_at_10(&mut consumer, &cluster, 1);
}

#[test]
fn a_push_consumer_that_misses_the_request_of_a_reset_is_redirected_after_a_failover() {
    let mut cluster = PairCluster::with_pair("");
    let mut consumer = with_backlog(&cluster, Kind::Push);
    consumer.read();
    let fields = "topic=T,group=Push,timestamp=0,isForce=true";
    cluster.confirmed(0, &request(RequestCode::InvokeBrokerToResetOffset, fields));

    cluster.kill(0);
    send(&cluster, 1, "new", 1);
    consumer.connect(&cluster, 1);
    consumer.commit();
    assert_eq!(consumer.read().len(), 11);
}

#[test]
fn a_redirect_is_repeated_until_a_member_follows_it() {
    for kind in COMMITTING_KINDS {
        let cluster = with_master();
        let mut consumer = with_backlog(&cluster, kind);
        reset(&cluster, &consumer.group, 0);
        consumer.lose_answer(&cluster, 0);
        assert_eq!(consumer.read().len(), 10, "{kind:?}");
    }
}

#[test]
fn an_application_that_seeks_after_a_reset_commits_there() {
    let cluster = with_master();
    let mut consumer = after_skipped_backlog(&cluster);
    consumer.seek(1);
    assert_eq!(consumer.pull().unwrap().len(), 4);
    consumer.commit();
    assert_eq!(offset_of(&cluster, 0, &consumer.group), Some(5));
}

#[test]
fn a_release_survives_a_restart() {
    for kind in COMMITTING_KINDS {
        let mut cluster = with_master();
        let mut consumer = with_backlog(&cluster, kind);
        let ends = r#"[{"id":0,"end":10}]"#;
        let release = format!(r#"{{"unread":{{"group":"{kind:?}","topic":"T","ends":{ends}}}}}"#);
        cluster.confirmed(0, &Request::of(RequestCode::ReleaseMessages).with_body(release));
        assert!(consumer.read().is_empty());

        restart(&mut cluster, 0);
        assert_stays_at_10(&mut consumer, &cluster, 0);
    }
}

#[test]
fn a_guard_ends_with_its_topic() {
    let cluster = with_master();
    let consumer = with_backlog(&cluster, Kind::LitePull);
    reset(&cluster, &consumer.group, 10);
    cluster.confirmed(0, &request(RequestCode::DeleteTopicInBroker, "topic=T"));

    cluster.confirmed(0, &create_topic(QUEUE.0));
    let new = send(&cluster, 0, "new", 12);
    assert_eq!(Consumer::start(Kind::LitePull, &cluster, 0).read(), new);
}

#[test]
fn a_guard_ends_with_its_group() {
    let cluster = with_master();
    let consumer = with_backlog(&cluster, Kind::LitePull);
    reset(&cluster, &consumer.group, 10);
    let fields = "groupName=LitePull,removeOffset=true";
    cluster.confirmed(0, &request(RequestCode::DeleteSubscriptionGroup, fields));

    assert_eq!(Consumer::start(Kind::LitePull, &cluster, 0).read().len(), 10);
}

#[test]
fn progress_on_a_slave_does_not_undo_a_reset_from_before_a_restart() {
    let mut cluster = with_master();
    start(&mut cluster, 1, SLAVE);
    send(&cluster, 0, "first", 10);
    until_copied(&cluster, 1, 10);
    cluster.stop(0);
    assert_eq!(Consumer::start(Kind::Push, &cluster, 1).read().len(), 10);
    cluster.stop(1);

    start(&mut cluster, 0, "");
    cluster.confirmed(0, &commit("Push", QUEUE, 5));
    cluster.confirmed(0, &commit("Push", QUEUE, 0));
    restart(&mut cluster, 0);

    // The slave reports its progress before it copies this offset.
    cluster.confirmed(0, &commit("Marker", QUEUE, 7));
    start(&mut cluster, 1, SLAVE);
    until("the slave has copied the offsets", || offset_of(&cluster, 1, "Marker") == Some(7));
    assert_eq!(offset_of(&cluster, 0, "Push"), Some(0));
}

//! A backup is copied back over the store of a broker, and a pair is moved to new disks.

use std::fs;

use rmq_protocol::request::responses::ResponseCode;

use super::cluster::{PairCluster, QUEUE};
use super::last_copy::without;
use crate::support::damage::Files;
use crate::support::requests::{create_topic, send};
use crate::support::waiting::until;

const SLAVE: &str = "brokerRole=SLAVE brokerId=1";

fn until_needs_no_controller(cluster: &PairCluster) {
    cluster.until_prints("cluster health", 1, "the pair stops if it fails");
}

/// Both brokers are stopped. Broker 0 has a backup from a time when it was alone, and only broker 1 has
/// the message `later`.
fn with_restored_leader() -> PairCluster {
    let mut cluster = PairCluster::with_pair("");
    cluster.send(0, "both");
    cluster.stop(1);
    until_needs_no_controller(&cluster);
    cluster.stop(0);
    let store = cluster.store(0);
    let backup = Files::of(&store);

    cluster.start(0, "");
    cluster.start(1, "");
    cluster.until_whole(2);
    cluster.kill(0);
    cluster.send(1, "later");
    until_needs_no_controller(&cluster);
    cluster.stop(1);
    backup.restore(&store);
    cluster
}

fn expect_waiting(cluster: &PairCluster) {
    cluster.until_prints("doctor --rule member-abstains", 0, "may have been restored");
    let answer = cluster.try_ask(0, &send(QUEUE, 0, "refused".to_owned())).unwrap();
    assert_ne!(answer.response_code(), ResponseCode::Success);
}

#[test]
fn a_restored_leader_waits_for_the_broker_that_has_the_later_messages() {
    let mut cluster = with_restored_leader();
    cluster.start(0, "");
    expect_waiting(&cluster);

    cluster.start(1, "");
    cluster.until_whole(2);
    cluster.send(1, "after");
    for broker in [0, 1] {
        cluster.until_serves(broker, &["both", "later", "after"]);
    }
}

#[test]
fn a_restored_leader_learns_of_the_other_leader_from_a_new_controller() {
    let mut cluster = with_restored_leader();
    cluster.kill_controllers();
    cluster.start_controller(1);
    // The brokers do not reach each other: both have moved, and refuse introductions.
    cluster.move_to_new_ports();
    cluster.start(1, "slaveAllowList=10.0.0.1");
    let states = format!("mqadmin getSyncStateSet -a {} -b pair", cluster.controller(1));
    cluster.until_prints(&states, 0, &format!("#MasterAddr\t127.0.0.1:{}", cluster.port(1)));
    cluster.start(0, "slaveAllowList=10.0.0.1");
    until("it knows that it lacks entries", || cluster.figures(0).contains_key("groupAbstains"));
    expect_waiting(&cluster);
}

#[test]
fn a_restored_leader_that_has_served_unwarned_stops_when_it_meets_a_longer_log() {
    let mut cluster = with_restored_leader();
    cluster.start(0, &without("controllerAddr"));
    cluster.send(0, "own");
    cluster.start(1, "");
    assert!(cluster.refusal_of(0).contains("have diverged"));
    cluster.send(1, "after");
    cluster.until_serves(1, &["both", "later", "after"]);
    assert!(cluster.advice("member-diverged").contains("only copy"));
    assert!(!cluster.rmq("doctor").text().contains("Start the"));

    cluster.start(0, "");
    assert!(cluster.refusal_of(0).contains("have diverged"));

    // The steps of the advice.
    fs::rename(cluster.store(0), cluster.store(2)).unwrap();
    cluster.start(0, "");
    cluster.until_whole(2);
    cluster.until_serves(0, &["both", "later", "after"]);
    assert!(!cluster.rmq("doctor").text().contains("member-diverged"));
    cluster.start_plain(2, "brokerName=rescue brokerClusterName=rescue");
    cluster.until_serves(2, &["both", "own"]);
}

#[test]
fn a_pair_that_was_stopped_in_turn_serves_on_new_disks() {
    let mut cluster = PairCluster::with_pair("");
    cluster.send(0, "both");
    cluster.stop(1);
    cluster.send(0, "alone");
    until_needs_no_controller(&cluster);
    cluster.stop(0);
    for broker in [0, 1] {
        let store = cluster.store(broker);
        let files = Files::of(&store);
        fs::rename(&store, store.with_extension("old")).unwrap();
        fs::create_dir(&store).unwrap();
        files.restore(&store);
    }

    cluster.start(0, "");
    until("the first broker runs", || !cluster.figures(0).is_empty());
    cluster.start(1, "");
    cluster.send(0, "moved");
    cluster.until_serves(1, &["both", "alone", "moved"]);
}

#[test]
fn the_slave_of_a_restored_master_is_an_error_although_it_is_only_a_little_behind() {
    let mut cluster = PairCluster::new();
    cluster.start_plain(0, "");
    cluster.confirmed(0, &create_topic(QUEUE.0));
    cluster.send(0, "both");
    cluster.stop(0);
    let backup = Files::of(&cluster.store(0));
    cluster.start_plain(0, "");
    cluster.start_plain(1, SLAVE);
    cluster.send(0, "later");
    let log_end = |broker| cluster.figures(broker).remove("commitLogMaxOffset");
    until("the slave has both messages", || log_end(1) == log_end(0));
    cluster.stop(1);
    cluster.stop(0);

    backup.restore(&cluster.store(0));
    cluster.start_plain(0, "");
    cluster.send(0, "another");
    cluster.send(0, "history");
    cluster.start_plain(1, SLAVE);
    assert!(cluster.advice("slave-stopped").contains("only copy"));
    let report = cluster.rmq("doctor");
    assert_eq!(report.code, 1);
    assert!(!report.text().contains("slave-behind"), "{report:?}");
}

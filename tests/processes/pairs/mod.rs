//! Brokers in controller mode: how they find each other, fail over, and refuse what would be unsafe.

pub mod cluster;
mod last_copy;
mod restores;

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use rmq_protocol::frame::Request;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

use self::cluster::{PairCluster, QUEUE};
use crate::support::damage::Files;
use crate::support::link::Link;
use crate::support::ports::free_port;
use crate::support::requests::{create_topic, send};
use crate::support::waiting::{until, until_ok};

fn metrics(port: u16) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.write_all(b"GET /metrics HTTP/1.1\r\nHost: pair\r\nConnection: close\r\n\r\n").unwrap();
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    text
}

#[test]
fn the_other_copy_takes_over_with_messages_and_settings_and_says_that_it_is_alone() {
    let mut cluster = PairCluster::with_pair("");
    cluster.send(0, "before");
    cluster.confirmed(0, &create_topic("Late"));
    cluster.kill(0);
    cluster.send(1, "alone");
    cluster.until_prints("topic list", 0, "Late");
    cluster.until_prints("cluster list", 0, "pair: it is alone");
    cluster.until_prints("cluster health", 1, "it is alone");
    cluster.until_prints("doctor --rule pair-alone", 1, "no other broker has");
    let text = metrics(cluster.port(1));
    let copies = text.lines().find(|line| line.starts_with("rmq_group_copies_in_sync"));
    assert!(copies.unwrap().ends_with(" 1.0"), "{copies:?}");

    // The lost broker returns with an empty store.
    fs::remove_dir_all(cluster.store(0)).unwrap();
    cluster.start(0, "");
    cluster.until_whole(2);
    until("it votes", || !cluster.figures(0).contains_key("groupAbstains"));
    cluster.kill(1);
    cluster.send(0, "after");
    cluster.until_serves(0, &["before", "alone", "after"]);
}

#[test]
fn a_stale_copy_leads_only_after_a_recovery() {
    let mut cluster = PairCluster::with_pair("");
    cluster.send(0, "both");
    cluster.kill(1);
    cluster.send(0, "one");
    cluster.kill(0);
    cluster.start(1, "");
    cluster.until_prints("doctor --rule group-no-leader", 1, "1 of 2 members answer");
    let elect = format!("mqadmin electMaster -a {} -c c -bn pair -b 2", cluster.controller(0));
    cluster.until_prints(&elect, 1, "rmq cluster recover pair");
    cluster.until_prints("cluster recover pair", 2, "while it was alone are lost");
    cluster.until_prints("cluster recover pair --yes", 0, "");
    cluster.send(1, "new");
    cluster.until_serves(1, &["both", "new"]);
}

#[test]
fn no_message_is_acknowledged_with_one_copy_if_two_are_demanded() {
    let mut cluster = PairCluster::with_pair("minInSyncReplicas=2");
    cluster.send(0, "both");
    cluster.kill(1);
    until_ok(|| {
        let answer = cluster.try_ask(0, &send(QUEUE, 0, "both".to_owned())).unwrap();
        assert_ne!(answer.response_code(), ResponseCode::Success);
        let remark = answer.remark.unwrap_or_default();
        if remark.contains("in-sync replicas not enough") { Ok(()) } else { Err(remark) }
    });
    cluster.confirmed(0, &create_topic("StillPossible"));
    cluster.until_prints("cluster health", 1, "refuses sends");
    cluster.start(1, "minInSyncReplicas=2");
    cluster.send(0, "again");
    cluster.until_serves(1, &["both", "again"]);
}

#[test]
fn a_running_master_follows_the_number_of_copies_that_is_demanded() {
    let mut cluster = PairCluster::with_pair("");
    cluster.kill(1);
    for (setting, accepts) in
        [("minInSyncReplicas=2", false), ("minInSyncReplicas=1", true), ("inSyncReplicas=2", false)]
    {
        cluster.confirmed(0, &Request::of(RequestCode::UpdateBrokerConfig).with_body(setting));
        until_ok(|| {
            let answer = cluster.try_ask(0, &send(QUEUE, 0, "alone".to_owned())).unwrap();
            let remark = answer.remark.clone().unwrap_or_default();
            let is_refused = remark.contains("in-sync replicas not enough");
            let is_expected =
                if accepts { answer.response_code() == ResponseCode::Success } else { is_refused };
            if is_expected { Ok(()) } else { Err(format!("{setting}: {} {remark}", answer.code)) }
        });
    }
}

#[test]
fn a_lost_controller_is_replaced_by_another_or_by_an_empty_one() {
    let mut cluster = PairCluster::with_pair("");
    cluster.kill_controllers();
    cluster.send(0, "without");
    cluster.until_prints("doctor --rule pair-no-witness", 0, "does not answer");
    fs::remove_dir_all(cluster.controller_store(0)).unwrap();
    for number in [0, 1] {
        cluster.kill_controllers();
        cluster.start_controller(number);
        until("the new witness", || {
            cluster.figures(1)["pairWitness"] == cluster.controller(number)
        });
        cluster.until_whole(2);
    }
    cluster.kill(0);
    cluster.send(1, "after");
    cluster.until_serves(1, &["without", "after"]);
}

#[test]
fn brokers_that_name_different_controllers_both_wait() {
    let mut cluster = PairCluster::new();
    cluster.start_controller(1);
    for broker in [0, 1] {
        cluster.start(broker, &format!("controllerAddr={}", cluster.controller(broker)));
    }
    for broker in [0, 1] {
        cluster.until_logged(broker, "that name the same controller");
        assert!(cluster.figures(broker).is_empty());
    }
    assert!(!cluster.broker(1).stop());
    assert!(!cluster.store(1).join("abort").exists());
    cluster.start(1, "");
    cluster.until_whole(2);
}

#[test]
fn a_first_broker_says_that_it_waits_for_the_second() {
    let mut cluster = PairCluster::new();
    cluster.start(0, "");
    let banners = |cluster: &PairCluster| cluster.log(0).matches("boot success").count();
    until("the banner", || banners(&cluster) == 1);
    cluster.until_prints("ready", 1, "it waits for its group: the first start needs 2 brokers");
    assert!(cluster.advice("pair-incomplete").contains("the other broker of pair"));
    cluster.start(1, "");
    cluster.until_whole(2);
    cluster.until_prints("ready", 0, "ready");
    assert!(!cluster.rmq("doctor").text().contains("pair-incomplete"));
    assert_eq!(banners(&cluster), 1);
}

#[test]
fn a_third_broker_joins_only_on_request_and_leaves_again() {
    let mut cluster = PairCluster::with_pair("");
    cluster.send(0, "two");
    cluster.start(2, "");
    assert!(cluster.refusal_of(2).contains("pair already has 2 brokers"));
    cluster.start(2, "totalReplicas=3");
    cluster.until_whole(3);
    until("the witness leaves", || cluster.figures(0)["pairWitness"].is_empty());
    cluster.until_prints("cluster node remove pair n0", 0, "n1,n2");
    cluster.stop(0);
    cluster.until_whole(2);
    cluster.kill(1);
    cluster.send(2, "after");
    cluster.until_serves(2, &["two", "after"]);
}

#[test]
fn a_store_of_another_group_is_refused() {
    let mut other = PairCluster::with_pair("");
    other.stop(1);
    let mut cluster = PairCluster::with_pair("");
    fs::rename(other.store(1), cluster.store(2)).unwrap();
    cluster.start(2, "");
    assert!(cluster.refusal_of(2).contains("the store belongs to another group"));
    cluster.start(2, "brokerName=third");
    assert!(cluster.refusal_of(2).contains("the store belongs to pair, not to third"));

    // Two empty stores do not replace a group whose brokers are only stopped.
    cluster.kill_brokers();
    fs::remove_dir_all(cluster.store(2)).unwrap();
    cluster.start(2, "");
    cluster.start(3, "");
    cluster.until_logged(2, "whose brokers are not running");
    let forget = format!("mqadmin cleanBrokerMetadata -a {} -bn pair -l", cluster.controller(0));
    cluster.until_prints(&forget, 0, "success");
    cluster.until_whole(2);
}

#[test]
fn members_find_each_other_at_new_addresses() {
    let mut cluster = PairCluster::with_pair("");
    cluster.send(0, "before");
    cluster.kill_brokers();
    cluster.move_to_new_ports();
    cluster.start(0, "");
    cluster.start(1, "");
    cluster.until_whole(2);
    cluster.send(1, "after");
    cluster.until_serves(0, &["before", "after"]);
}

#[test]
fn a_master_and_its_slave_become_a_pair() {
    const SLAVE: &str = "brokerRole=SLAVE brokerId=1";
    let mut cluster = PairCluster::new();
    cluster.start_plain(0, "brokerRole=SYNC_MASTER");
    cluster.start_plain(1, SLAVE);
    cluster.confirmed(0, &create_topic(QUEUE.0));
    cluster.send(0, "classic");
    cluster.stop(0);
    cluster.start(0, "brokerRole=SYNC_MASTER");
    cluster.send(0, "between");
    cluster.stop(1);
    cluster.start(1, SLAVE);
    cluster.until_whole(2);
    cluster.kill(0);
    cluster.send(1, "pair");
    cluster.until_serves(1, &["classic", "between", "pair"]);
}

#[test]
fn the_store_with_the_latest_epoch_of_apache_wins_over_a_longer_one() {
    let mut cluster = PairCluster::new();
    cluster.start_plain(0, "");
    cluster.confirmed(0, &create_topic(QUEUE.0));
    cluster.send(0, "common");
    let parted = cluster.figures(0)["commitLogMaxOffset"].clone();
    cluster.stop(0);
    for (path, content) in Files::of(&cluster.store(0)).iter() {
        let copy = cluster.store(1).join(path.strip_prefix(cluster.store(0)).unwrap());
        fs::create_dir_all(copy.parent().unwrap()).unwrap();
        fs::write(copy, content).unwrap();
    }
    for (broker, body, epochs) in [
        (0, "only the old master has this long one", "1\n0\n1-0\n".to_owned()),
        (1, "newer", format!("2\n0\n1-0\n2-{parted}\n")),
    ] {
        cluster.start_plain(broker, "");
        cluster.send(broker, body);
        cluster.stop(broker);
        let store = cluster.store(broker);
        fs::write(store.join("epochFileCheckpoint"), epochs).unwrap();
        fs::write(store.join("brokerIdentity"), format!("c#pair#{}", broker + 4)).unwrap();
    }
    cluster.start_plain(0, "");
    assert!(cluster.refusal_of(0).contains("Set enableControllerMode=true"));
    for broker in [0, 1] {
        cluster.start(broker, "brokerRole=SLAVE brokerId=-1");
    }
    cluster.until_whole(2);
    cluster.until_serves(0, &["common", "newer"]);
    let mut names = fs::read_dir(cluster.store(0)).unwrap().map(|entry| entry.unwrap().file_name());
    assert!(names.any(|name| name.to_string_lossy().starts_with("commitlog-cut-")));

    let controller = cluster.controller(0);
    let states = format!("mqadmin getSyncStateSet -a {controller} -b pair");
    cluster.until_prints(&states, 0, "#MasterBrokerId\t5");
    let second = format!("epoch=2, startOffset={parted},");
    cluster.until_prints("mqadmin getBrokerEpoch -b pair", 0, &second);
    let elect = format!("mqadmin electMaster -a {controller} -c c -bn pair -b 4");
    cluster.until_prints(&elect, 0, &format!("#BrokerMasterAddr\t127.0.0.1:{}", cluster.port(0)));
    let forget = format!("mqadmin cleanBrokerMetadata -a {controller} -c c -bn pair -b 5");
    cluster.until_prints(&forget, 1, "broker 5 is running");
    cluster.kill(1);
    cluster.until_prints(&forget, 0, "success");
    cluster.until_prints(&format!("mqadmin getControllerMetaData -a {controller}"), 0, &controller);
}

#[tokio::test(flavor = "multi_thread")]
async fn brokers_that_a_balancer_connects_to_different_controllers_form_a_pair() {
    let mut cluster = PairCluster::new();
    cluster.kill_controllers();
    let peers =
        format!("controllerDLegerPeers=n0-{};n1-{}", cluster.controller(0), cluster.controller(1));
    let mut balancers = Vec::new();
    for number in 0..2 {
        cluster.start_controller_with(
            number,
            &[peers.clone(), format!("controllerDLegerSelfId=n{number}")],
        );
        let front = SocketAddr::from(([127, 0, 0, 1], free_port()));
        balancers.push(Link::new(front, cluster.controller(number).parse().unwrap()).await);
        cluster.start(number, &format!("controllerAddr={front}"));
    }
    cluster.until_whole(2);
    cluster.confirmed(0, &create_topic(QUEUE.0));
    cluster.kill(0);
    cluster.send(1, "after the failover");
}

/// Only Linux has the address 127.0.0.2 without further steps.
#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn a_machine_with_the_witness_and_one_broker_is_named() {
    let mut cluster = PairCluster::new();
    let port = cluster.port(1) + 1;
    let other_machine = SocketAddr::from(([127, 0, 0, 2], port));
    let _link = Link::new(other_machine, SocketAddr::from(([127, 0, 0, 1], port))).await;
    cluster.start(0, "");
    cluster.start(1, "brokerIP2=127.0.0.2");
    cluster.until_whole(2);
    for command in ["cluster health", "doctor"] {
        cluster.until_prints(command, 0, "stops if the machine 127.0.0.1 fails");
    }
}

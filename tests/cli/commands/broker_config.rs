//! Checks which nodes `rmq broker config set` reaches, and that it reads the change back.

use crate::common::apache_broker::{SKIPPED_TO_END, run_on_apache};
use crate::common::output::values_at;
use crate::common::processes::words;
use crate::support::waiting::until;
use crate::world::{World, assert_ends};

/// The number of nodes that show `value` for `key`.
fn nodes_with(world: &World, key: &str, value: &str) -> usize {
    let rows = world.ok(&format!("broker config get {key}"));
    rows.lines().filter(|row| row.ends_with(&format!(" {value}"))).count()
}

fn address_of_follower(world: &World) -> String {
    let rows: Vec<serde_json::Value> =
        serde_json::from_str(&world.ok("broker list -o json")).unwrap();
    let follower = rows.iter().find(|row| row["brokerId"] != 0).unwrap();
    follower["address"].as_str().unwrap().to_owned()
}

#[test]
fn all_members_of_a_failover_group_get_a_setting_and_a_missing_one_is_reported() {
    let world = World::without_cluster();
    world.ok("up --topology dledger");
    world.ok("cluster transfer-leader RaftNode00 --to n0");
    world.ok("cluster health --brokers 3 --wait 60s");
    world.ok("broker config set fileReservedTime=168");
    assert_eq!(nodes_with(&world, "fileReservedTime", "168"), 3);
    let of_one_node = world.ok("broker config set brokerIP2=127.0.0.9 --dry-run -o jsonl");
    assert_eq!(of_one_node.lines().count(), 1);

    let findings = || String::from_utf8(world.run("doctor -o jsonl").stdout).unwrap();
    assert!(!findings().contains("members-differ"), "{}", findings());
    world.ok(&format!("broker config set fileReservedTime=9 -b {}", address_of_follower(&world)));
    assert_eq!(nodes_with(&world, "fileReservedTime", "9"), 1);
    assert!(findings().contains("members-differ"), "{}", findings());

    world.ok("stop broker-n2");
    until("the member has left", || world.ok("broker list -o jsonl").lines().count() == 2);
    assert_ends(&world.run("broker config set fileReservedTime=48"), 4, "1 of the 3 members");
    assert_eq!(nodes_with(&world, "fileReservedTime", "48"), 2);
}

#[test]
fn both_brokers_of_a_pair_get_a_setting() {
    let world = World::without_cluster();
    // The name servers of a pair take more ports than the world leaves below its first broker.
    world.ok(&format!("up --copies 2 --failover --base-port {}", world.base_port() + 10));
    world.ok("cluster health --brokers 2 --wait 60s");
    world.ok("broker config set fileReservedTime=168 --broker broker-a");
    assert_eq!(nodes_with(&world, "fileReservedTime", "168"), 2);
    let findings = String::from_utf8(world.run("doctor -o jsonl").stdout).unwrap();
    assert!(!findings.contains("members-differ"), "{findings}");
}

#[test]
fn a_key_of_one_node_is_not_copied_to_slaves() {
    let world = World::with_cluster();
    assert_ends(&world.run("broker config set brokerId=0 --slaves"), 2, "belongs to one node");
}

/// The recipe of Testcontainers calls `mqadmin updateBrokerConfig` once for each key.
#[test]
fn a_broker_without_a_file_announces_the_mapped_port_at_once() {
    let world = World::with_name_server();
    let port = world.base_port();
    let settings = format!("--set listenPort={port} --set bindAddress=127.0.0.1");
    let line = format!("broker {settings} --set brokerIP1=127.0.0.1 --set storePathRootDir=store");
    let mut broker = world.command(&words(&line)).spawn().unwrap();
    let announces = |address: &str| {
        world.tried("topic route TBW102").is_ok_and(|route| route.contains(address))
    };
    until("the broker has registered", || announces(&world.broker()));

    assert_ends(&world.run("broker config set listenPort=2 --yes"), 1, "is read at the start only");

    for setting in ["-k brokerIP1 -v localhost", "-k listenPort -v 1"] {
        world.ok(&format!("mqadmin updateBrokerConfig -b {} {setting}", world.broker()));
    }
    until("the route has the mapped port", || announces("localhost:1"));
    broker.kill().unwrap();
    broker.wait().unwrap();
}

#[test]
fn a_change_that_is_accepted_and_not_kept_fails() {
    run_on_apache(
        SKIPPED_TO_END,
        "broker config set fileReservedTime=48",
        1,
        "fileReservedTime has another value",
    );
}

#[test]
fn several_settings_are_changed_together_or_not_at_all() {
    let world = World::with_cluster();
    let current = || values_at(&world, "broker config get deleteWhen fileReservedTime", "/value");
    let before = current();
    for (second, code, problem) in [
        ("fileReservedTime=soon", 1, "must be a 32-bit integer"),
        ("fileReserveTime=9", 3, "did you mean `fileReservedTime`"),
        ("deleteWhen=05", 2, "given twice"),
        ("listenPort=1", 2, "belongs to one node"),
    ] {
        assert_ends(
            &world.run(&format!("broker config set deleteWhen=03 {second}")),
            code,
            problem,
        );
        assert_eq!(current(), before, "{second}");
    }

    let keys = values_at(&world, "broker config set deleteWhen=03 fileReservedTime=9", "/key");
    assert_eq!(keys, ["deleteWhen", "fileReservedTime"]);
    assert_eq!(current(), ["03", "9"]);
    let both = "namesrv-config set orderMessageEnable=true productEnvName=shop";
    assert_eq!(values_at(&world, both, "/result"), ["done"; 2]);
    assert_eq!(values_at(&world, both, "/result"), ["unchanged"; 2]);
}

#[test]
fn a_key_with_its_default_is_known_but_not_changed() {
    let world = World::with_cluster();
    world.ok("broker config set deleteWhen=03");
    let keys = values_at(&world, "broker config get --changed deleteWhen maxMessageSize", "/key");
    assert_eq!(keys, ["deleteWhen"]);
}

#[test]
fn two_brokers_get_neither_one_port_nor_one_name() {
    let world = World::without_cluster();
    world.ok("up --masters 2");
    for setting in [format!("listenPort={}", world.base_port()), "brokerName=one".to_owned()] {
        assert_ends(&world.run(&format!("broker config set {setting}")), 2, "--broker");
    }
    world.ok("down");
    world.ok("up");
}

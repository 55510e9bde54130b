//! Tests that a changed setting of a broker without a configuration file stays what it was set to.

use serde_json::Value;

use crate::support::harness::{Harness, Log};
use crate::support::waiting::until;

const NONE: [&str; 0] = [];

fn value_on(cluster: &Harness, node: &str, key: &str) -> String {
    let ending = cluster.rmq(&format!("mqadmin getBrokerConfig -b {}", cluster.address(node)));
    let mut lines = ending.out.lines().filter_map(|line| line.split_once('='));
    let found = lines.find(|(name, _)| name.trim() == key);
    found.map(|(_, value)| value.trim().to_owned()).unwrap_or_default()
}

fn succeed(cluster: &Harness, line: &str) {
    let ending = cluster.rmq(line);
    assert_eq!(ending.code, 0, "{line}: {}", ending.text());
}

fn start_broker(cluster: &mut Harness, node: &str, settings: &[&str]) {
    let name_servers = format!("namesrvAddr={}", cluster.name_servers());
    let spec = cluster.broker(node, &[&[name_servers.as_str()], settings].concat());
    cluster.start_and_wait(spec);
}

fn with_name_server() -> Harness {
    let mut cluster = Harness::new();
    cluster.start_and_wait(cluster.name_server("namesrv"));
    cluster
}

#[test]
fn a_change_outlasts_a_kill_until_an_option_changes() {
    let mut cluster = with_name_server();
    start_broker(&mut cluster, "a", &["fileReservedTime=48"]);
    let address = cluster.address("a");
    succeed(
        &cluster,
        &format!("broker config set fileReservedTime=720 maxMessageSize=5000 --broker {address}"),
    );

    for (option, expected) in [("48", "720"), ("24", "24"), ("48", "48")] {
        start_broker(&mut cluster, "a", &[&format!("fileReservedTime={option}")]);
        assert_eq!(value_on(&cluster, "a", "fileReservedTime"), expected);
        assert_eq!(value_on(&cluster, "a", "maxMessageSize"), "5000");
    }
}

#[test]
fn a_store_keeps_the_name_of_its_first_machine_and_the_drain_of_an_earlier_version() {
    let mut cluster = with_name_server();
    cluster.start_and_wait(cluster.broker("a", &NONE));
    let first_name = value_on(&cluster, "a", "brokerName");
    cluster.node("a").kill();

    let folder = cluster.store("a").join("config");
    let saved = std::fs::read(folder.join("settings.json")).unwrap();
    let mut saved: Value = serde_json::from_slice(&saved).unwrap();
    assert_eq!(saved["brokerName"], first_name);
    saved["brokerName"] = "former-host".into();
    std::fs::write(folder.join("settings.json"), saved.to_string()).unwrap();
    std::fs::write(folder.join("drained"), "").unwrap();
    for _ in 0..2 {
        cluster.start_and_wait(cluster.broker("a", &NONE));
        assert_eq!(value_on(&cluster, "a", "brokerName"), "former-host");
        assert_eq!(value_on(&cluster, "a", "brokerPermission"), "4");
        assert!(!folder.join("drained").exists());
    }

    cluster.node("a").kill();
    std::fs::write(folder.join("settings.json"), "{").unwrap();
    let broker = cluster.start(cluster.broker("a", &NONE).with_log(Log::FileOfLastRun));
    assert!(!broker.until_exits().success());
    assert!(broker.log().contains("cannot read the changed settings"), "{}", broker.log());
}

#[test]
fn a_slave_that_comes_later_copies_the_changes_except_the_permission() {
    let mut cluster = with_name_server();
    start_broker(&mut cluster, "master", &["brokerName=a"]);
    let changes = "fileReservedTime=720 deleteWhen=05 brokerPermission=4";
    succeed(
        &cluster,
        &format!("broker config set {changes} --broker {}", cluster.address("master")),
    );

    let slave = ["brokerName=a", "brokerId=1", "brokerRole=SLAVE", "deleteWhen=06"];
    start_broker(&mut cluster, "slave", &slave);
    until("the slave has the value", || value_on(&cluster, "slave", "fileReservedTime") == "720");

    cluster.node("master").kill();
    start_broker(&mut cluster, "slave", &["brokerName=a", "deleteWhen=06"]);
    let keys = ["fileReservedTime", "deleteWhen", "brokerPermission"];
    assert_eq!(keys.map(|key| value_on(&cluster, "slave", key)), ["720", "06", "6"]);
}

#[test]
fn a_change_that_deletes_messages_needs_a_confirmation() {
    let mut cluster = with_name_server();
    start_broker(&mut cluster, "a", &["brokerName=a"]);
    succeed(&cluster, "cluster health --wait 60s --brokers 1");
    succeed(&cluster, "produce Orders first");
    succeed(&cluster, "broker config set fileReservedTime=1");

    let refused = cluster.rmq("broker config set fileReservedTime=0");
    assert_ne!(refused.code, 0);
    assert!(refused.err.contains("will delete"), "{}", refused.err);
    assert_eq!(value_on(&cluster, "a", "fileReservedTime"), "1");
    succeed(&cluster, "broker config set fileReservedTime=0 --yes");
}

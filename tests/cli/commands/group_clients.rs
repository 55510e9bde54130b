//! Checks the members and subscriptions that `rmq group clients` shows.

use serde_json::json;

use crate::common::clusters::with_billing;
use crate::support::node_process::NodeProcess;
use crate::support::waiting::until_ok;
use crate::world::{World, assert_ends};

/// Stores what a proxy of Apache stores for each heartbeat of a member.
fn store_heartbeat(world: &World, kind: &str) {
    let heartbeat = json!({
        "heartbeatType": kind,
        "group": "billing",
        "clientId": "app@1",
        "channelData": json!({"remoteAddress": "10.1.2.3:4000"}).to_string(),
        "subscriptionDataSet": [{"topic": "Orders", "subString": "*"}],
    });
    let stored = world.rmq(&["produce", "DefaultHeartBeatSyncerTopic", &heartbeat.to_string()]);
    assert!(stored.status.success());
}

#[test]
fn members_behind_a_proxy_of_apache_are_shown_and_stop_a_change_of_offsets() {
    let world = with_billing();
    world.ok("topic create DefaultHeartBeatSyncerTopic --queues 1");
    world.ok("produce DefaultHeartBeatSyncerTopic no-heartbeat");
    store_heartbeat(&world, "REGISTER");

    for line in ["group clients billing", "client list", "group describe billing -o json"] {
        assert!(world.ok(line).contains("app@1"), "{line}");
    }
    assert!(world.ok("group list -o jsonl").contains(r#""members":1,"#));
    let reset = "offset reset billing Orders --to @0 --yes";
    assert_ends(&world.run(reset), 1, "has 1 member online");
    let reading = "consume Orders --group billing --count 1";
    assert_ends(&world.run(reading), 2, "add --yes");
    assert_ends(&world.run(&format!("{reading} --yes")), 0, "has members online");

    store_heartbeat(&world, "UNREGISTER");
    world.ok(reset);
}

#[test]
fn each_member_is_shown_with_its_own_subscription() {
    let world = World::with_cluster();
    world.ok("topic create Orders");
    let _members = ["paid", "shipped"].map(|tag| {
        NodeProcess(
            world.command(&["consume", "Orders", "--group", "g", "--tag", tag]).spawn().unwrap(),
        )
    });
    until_ok(|| {
        let table = world.tried("group clients g")?;
        if table.contains("Orders=paid") && table.contains("Orders=shipped") {
            Ok(())
        } else {
            Err(table)
        }
    });
}

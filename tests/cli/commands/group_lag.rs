//! Checks that `rmq group lag` and all other commands show the same, correct lag, and that `--wait`
//! and `--max-lag` act on it. `tests/engine/broker/lite/operating.rs` checks the lag of lite groups.

use std::io::Write;
use std::net::TcpStream;
use std::time::{Duration, Instant};

use rmq_protocol::frame::{Request, Response};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

use crate::common::clusters::two_masters_with_orders;
use crate::common::messages::send_requests;
use crate::common::output::{json_when_ready, sum};
use crate::common::pop_server::{QUEUE, start_pop_server};
use crate::support::connection::Peer;
use crate::support::lags::{Lags, stats_for_apache};
use crate::support::requests::{commit, field, request, send};
use crate::support::waiting::{until, until_ok};
use crate::world::{World, assert_ends};

/// Starts a cluster with the group `billing`, and ten messages in the topic `Orders`.
fn with_orders(up: &str) -> World {
    let world = World::without_cluster();
    world.ok(up);
    world.ok("topic create Orders --queues 1");
    world.ok("group create billing");
    until_ok(|| world.tried("produce Orders x --count 10"));
    world.ok("consume Orders --count 10 --within 90s");
    world
}

fn lags_of_group(world: &World) -> Lags {
    let mut lags = Lags::new(&world.namesrv(), "billing").of_group(&world.broker());
    lags.add_number("doctor --rule group-offline", "lag of ");
    lags
}

fn lags_in_orders(world: &World) -> Lags {
    let mut lags = lags_of_group(world).in_topic("Orders");
    lags.add_number("topic update Orders --perm W --dry-run", "become unreadable: ");
    lags.add_sum("broker drain broker-a --dry-run", "/messages");
    lags
}

#[test]
fn a_group_that_pulls_lags_from_its_offset() {
    let world = with_orders("up");
    send_requests(&world, [commit("billing", ("Orders", 0), 3)]);
    lags_in_orders(&world).assert_all(7);
}

#[test]
fn a_group_that_pops_lags_by_its_unacknowledged_and_undelivered_messages() {
    let world = with_orders("up");
    send_requests(&world, [commit("billing", ("Orders", 0), 0)]);
    let queue = "consumerGroup=billing,topic=Orders,queueId=0";
    let pop =
        request(RequestCode::PopMessage, &format!("{queue},maxMsgNums=8,invisibleTime=3600000"));
    let time = field(&Peer::local(world.base_port()).ask(&pop), "popTime").unwrap();
    let acknowledge = |offset| {
        let handle = format!("{offset} {time} 3600000 0 0 broker-a 0 {offset}");
        request(RequestCode::AckMessage, &format!("{queue},offset={offset},extraInfo={handle}"))
    };
    send_requests(&world, [0, 2, 3, 4, 5, 6, 7].map(acknowledge));
    lags_in_orders(&world).assert_all(3);

    // Apache's `cloneGroupOffset` copies this offset, so it must not pass the open message.
    let stats = stats_for_apache(&world.broker(), "billing").offset_table;
    let (_, offsets) = stats.iter().find(|(queue, _)| queue.topic.as_str() == "Orders").unwrap();
    assert_eq!(offsets.consumer_offset.0, 1);
    let mut end = Lags::new(&world.namesrv(), "billing");
    end.add_sum("group progress billing", "/brokerOffset");
    end.assert_all(10);
}

fn send_to_light_queues(names: &str) -> Request {
    let mut request = send(("Orders", 0), 0, "x".into());
    request.fields.set("properties", format!("INNER_MULTI_DISPATCH\u{1}{names}\u{2}"));
    request
}

#[test]
fn light_queues_count_even_if_they_are_too_many_to_list() {
    let world = with_orders("up --set enableLmq=true --set enableMultiDispatch=true");
    let mut peer = Peer::local(world.base_port());
    until("the index is ready", || {
        peer.ask(&send_to_light_queues("%LMQ%unread")).response_code() == ResponseCode::Success
    });
    send_requests(&world, (0..10).map(|_| send_to_light_queues("%LMQ%z")));
    send_requests(&world, [commit("billing", ("%LMQ%z", 0), 4)]);
    lags_of_group(&world).assert_all(6);
    assert_ends(&world.run("group lag billing --max-lag 5"), 1, "is 6, more than 5");
    world.ok("group lag billing --max-age 1h");

    let names = Vec::from_iter((0..1010).map(|number| format!("%LMQ%d{number}")));
    send_requests(&world, names.chunks(10).map(|names| send_to_light_queues(&names.join(","))));
    send_requests(&world, names.iter().map(|name| commit("billing", (name, 0), 0)));
    lags_of_group(&world).assert_all(1016);
    assert_eq!(stats_for_apache(&world.broker(), "billing").offset_table.len(), 1001);
    let mut unlisted = Lags::new(&world.namesrv(), "billing");
    unlisted.add_sum("group progress billing --topic %LMQ%z", "/diff");
    unlisted.assert_all(6);

    send_requests(&world, [commit("billing", ("Orders", 0), 3)]);
    world.ok("offset reset billing --all-topics --to last --yes");
}

#[test]
fn a_group_that_has_not_started_is_waited_for() {
    let world = with_orders("up");
    assert!(world.ok("group lag billing").contains("not started"));
    assert_ends(&world.run("group lag billing --max-lag 100"), 0, "has not started");
    let wait_for =
        |group| world.command(&["group", "lag", group, "--wait", "90s"]).spawn().unwrap();
    let waiting = ["billing", "new"].map(wait_for);
    assert_ends(&world.run("group lag billing --wait 500ms"), 1, "has not started");
    for group in ["billing", "new"] {
        world.ok(&format!("consume Orders --group {group} --from first --count 10"));
    }
    for command in waiting {
        let output = command.wait_with_output().unwrap();
        assert_ends(&output, 0, "");
        assert!(String::from_utf8_lossy(&output.stdout).contains("up to date"));
    }
}

#[test]
fn a_missing_broker_is_waited_for() {
    let world = with_orders("up --topology 2m-noslave");
    world.ok("offset reset billing Orders --new --to last --yes");
    world.ok("kill broker-b");
    let waiting = world.command(&["group", "lag", "billing", "--wait", "90s"]).spawn().unwrap();
    assert_eq!(world.run("group lag billing --wait 500ms").status.code(), Some(4));
    world.ok("start broker-b");
    // The kill can have lost the offsets.
    until_ok(|| world.tried("offset reset billing Orders --new --to last --yes"));
    assert_ends(&waiting.wait_with_output().unwrap(), 0, "");
}

fn native_lags(address: &str) -> Lags {
    let mut lags = Lags::new(address, "billing");
    lags.add_sum("group lag billing", "/diffTotal");
    lags.add_sum("group list", "/diffTotal");
    lags.add_sum("group progress billing", "/diff");
    lags.add_sum("offset show billing Orders", "/lag");
    lags.add_sum("broker consume-stats", "/lag");
    lags.add_sum("stats Orders", "/behind");
    lags.add_sum("topic list --usage", "/largestLag");
    lags
}

#[test]
fn unacknowledged_messages_count_except_in_mqadmin() {
    let address = start_pop_server(|_| None);
    native_lags(&address).assert_all(5);
    let mut lags = Lags::new(&address, "billing");
    lags.add_number("mqadmin consumerProgress -g billing", "Diff Total: ");
    lags.add_number("mqadmin statsAll", "billing");
    lags.assert_all(2);
    let list = World::without_cluster().ok(&format!("mqadmin consumerProgress -n {address}"));
    assert!(list.trim_end().ends_with(" 2"), "{list}");
}

#[test]
fn deleted_messages_do_not_count() {
    let address = start_pop_server(|code| match code {
        RequestCode::GetBrokerConfig => Some(Response::with_body("brokerClusterName=C\n")),
        RequestCode::GetTopicStatsInfo => Some(Response::with_body(format!(
            r#"{{"offsetTable":{{{QUEUE}:{{"minOffset":9,"maxOffset":10}}}}}}"#
        ))),
        _ => None,
    });
    native_lags(&address).assert_all(1);
}

#[test]
fn deliveries_that_cannot_be_read_cause_a_warning() {
    let refusing = start_pop_server(|code| {
        (code == RequestCode::PullMessage)
            .then(|| Response::refuse(ResponseCode::NoPermission, "no right"))
    });
    let hiding = start_pop_server(|code| {
        (code == RequestCode::GetBrokerConfig).then(|| {
            Response::with_body(
                "popConsumerKVServiceEnable=true\nbrokerClusterName=C\nreviveQueueNum=1\nsyncBrokerMetadataPeriod=5000\n",
            )
        })
    });
    for address in [refusing, hiding] {
        let output = World::without_cluster().run(&format!("group lag billing -n {address}"));
        assert_ends(&output, 0, "can lack unacknowledged messages");
    }
}

#[test]
fn a_stopped_master_counts_only_for_the_groups_that_read_its_topics() {
    let world = two_masters_with_orders("");
    world.ok("topic create Solo --broker broker-a");
    world.ok("produce Solo x");
    world.ok("consume Solo --group solo --from first --pull --count 1");
    world.ok("consume Orders --group billing --from first --exit-at-end");
    world.ok("stop broker-b");
    assert_ends(&world.run("doctor --rule broker-vanished"), 0, "broker-b has just stopped");
    world.ok("restart namesrv");
    until("broker-a is registered", || world.tried("topic status Solo").is_ok());
    world.ok("group lag solo --max-lag 0");
    assert_ends(&world.run("group lag billing --max-lag 0"), 4, "is stopped");
}

#[test]
fn a_drained_master_adds_nothing_to_the_lag_but_still_has_messages() {
    let world = two_masters_with_orders("");
    world.ok("consume Orders --group billing --from first --exit-at-end");
    assert_ends(&world.run("broker drain broker-b --yes"), 0, "holds nothing");
    world.ok("stop broker-b");
    world.ok("group lag billing --max-lag 0");
    assert_ends(&world.run("consume Orders --exit-at-end"), 4, "is stopped");
}

#[test]
fn lag_includes_queues_without_an_offset() {
    let world = World::without_cluster();
    world.ok("up --topology 2m-noslave");
    world.ok("topic create Lag --queues 1 -b broker-a");
    until_ok(|| world.tried("produce Lag x --count 10"));
    world.ok("consume Lag --group late --from first --count 4 --pull");
    world.ok("topic create Lag --queues 2 --update");
    until_ok(|| match sum(&json_when_ready(&world, "topic route Lag"), "readQueueNums") {
        4 => Ok(()),
        queues => Err(queues),
    });
    world.ok("produce Lag y --count 100");
    for (line, key) in [
        ("group progress late", "diff"),
        ("group progress late -t Lag", "diff"),
        ("group list", "diffTotal"),
        ("stats Lag", "behind"),
        ("offset show late Lag", "lag"),
        ("broker consume-stats", "lag"),
    ] {
        assert_eq!(sum(&json_when_ready(&world, line), key), 106, "{line}");
    }
    assert!(world.ok("doctor -o json").contains("106 messages"));
    // This broker has half of the new messages.
    let mut page = TcpStream::connect(world.broker()).unwrap();
    page.write_all(b"GET /metrics HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n").unwrap();
    let page = std::io::read_to_string(page).unwrap();
    let lag = page.lines().find(|line| line.starts_with("rocketmq_consumer_lag_messages{"));
    assert_eq!(lag.and_then(|line| line.rsplit(' ').next()?.parse().ok()), Some(56.0), "{page}");
    world.ok("group create unused");
    assert!(!world.ok("mqadmin consumerProgress").contains("unused"));
}

#[test]
fn a_script_can_require_messages_and_bound_a_lag() {
    let world = World::with_cluster();
    world.ok("topic create Orders --queues 1");
    let orders = "{\"id\":1}\n{\"id\":2}\n{\"id\":3}\n";
    std::fs::write(world.path().join("orders"), orders).unwrap();
    assert_ends(&world.run("produce Orders --file orders --input jsonl"), 1, "--input lines");
    let began = Instant::now();
    world.ok("produce Orders --file orders --input lines --rate 2");
    assert!(began.elapsed() >= Duration::from_secs(1));

    assert_eq!(world.ok("consume Orders --count 3 --within 90s"), orders);
    assert_ends(&world.run("consume Orders --count 4 --within 90s --exit-at-end"), 1, "3 of 4");
    let unmatched = "consume Orders --where .body.id==4 --count 1 --within 200ms";
    assert_ends(&world.run(unmatched), 1, "0 of 1 expected messages");

    assert_eq!(world.ok("consume Orders --group G --from first --count 1"), "{\"id\":1}\n");
    world.ok("group lag G --max-lag 2 --max-age 1h --wait 90s");
    assert_ends(&world.run("group lag G --max-lag 1"), 1, "is 2, more than 1");
    assert_ends(&world.run("group lag G --max-age 1ms"), 1, "more than 1ms");
    assert_ends(&world.run("group lag G --wait 100ms"), 1, "is 2, more than 0");
    assert_ends(&world.run("group lag Missing --wait 100ms"), 3, "Missing");
    assert_ends(&world.run("offset reset G Orders --to last"), 2, "skip: 2, to consume again: 0");
    let waiting = world.command(&["group", "lag", "G", "--wait", "90s"]).spawn().unwrap();
    world.ok("consume Orders --group G --exit-at-end");
    assert_ends(&waiting.wait_with_output().unwrap(), 0, "");
}

#[test]
fn retries_count_before_the_group_has_an_offset_for_them() {
    let world = with_orders("up");
    world.ok("consume Orders --group billing --from first --count 10 --reject dead-letter");
    world.ok("dlq resend billing --all --yes");
    lags_of_group(&world).assert_all(10);
}

//! Checks `rmq offset reset`: times and positions, files of offsets, online members, and brokers of
//! Apache.

use std::fs;
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;

use nix::sys::signal::Signal;
use rmq_protocol::frame::Request;
use rmq_protocol::request::codes::RequestCode;
use serde_json::json;

use crate::common::apache_broker::{ApacheBroker, SKIPPED_TO_END, run_on_apache};
use crate::common::clusters::{group_names, with_billing};
use crate::common::disguise::Disguise;
use crate::common::messages::{send_requests, until_stored};
use crate::common::output::{assert_code, json_when_ready, sum, text, values_at};
use crate::common::processes::send_signal;
use crate::support::connection::Peer;
use crate::support::requests::{field, pull, request};
use crate::world::{World, assert_ends};

#[test]
fn a_file_without_offsets_in_the_named_topic_moves_nothing() {
    let world = World::with_cluster();
    for topic in ["Saved", "Unsaved"] {
        world.ok(&format!("topic create {topic} --queues 1"));
        world.ok(&format!("produce {topic} m --count 3"));
    }
    world.ok("consume Saved --group billing --from first --count 2");
    std::fs::write(world.path().join("saved"), world.ok("offset show billing -o json")).unwrap();
    world.ok("consume Unsaved --group billing --from first --count 2");
    let offsets = || world.ok("offset show billing --columns TOPIC,OFFSET -o csv");
    let before = offsets();

    let reset = world.run("offset reset billing Unsaved --from-file saved --yes");
    assert_eq!(offsets(), before);
    assert_ends(&reset, 3, "has no offsets in topic `Unsaved`");
}

#[test]
fn offsets_return_from_a_file_and_by_the_printed_command() {
    let world = World::with_cluster();
    for topic in ["A", "B"] {
        world.ok(&format!("topic create {topic} --queues 1"));
        world.ok(&format!("produce {topic} m --count 5"));
    }
    world.ok("consume A --group billing --from first --count 2");
    world.ok("consume B --group billing --from first --count 3");
    let offsets = || world.ok("offset show billing --columns TOPIC,OFFSET -o csv");
    let original = offsets();

    for format in ["json", "csv"] {
        let saved = world.ok(&format!("offset show billing -o {format}"));
        std::fs::write(world.path().join("saved"), saved).unwrap();
        world.ok("offset reset billing --all-topics --to last --yes");
        assert_ne!(offsets(), original);
        world.ok("offset reset billing --from-file saved --yes");
        assert_eq!(offsets(), original, "{format}");
    }

    let reset = world.run("offset reset billing A --to first --yes");
    assert_ne!(offsets(), original);
    let stderr = String::from_utf8(reset.stderr).unwrap();
    let undo = stderr.split("To undo this, run `rmq ").nth(1).expect(&stderr);
    world.ok(&format!("{} --yes", undo.split('`').next().unwrap()));
    assert_eq!(offsets(), original);

    std::fs::write(world.path().join("other"), "[{\"topic\": \"A\"}]").unwrap();
    assert_ends(&world.run("offset reset billing --from-file other --yes"), 1, "cannot read");
    assert_eq!(offsets(), original);
}

#[test]
fn a_second_reset_replaces_the_one_that_the_broker_holds() {
    assert_eq!(
        run_on_apache(SKIPPED_TO_END, "offset reset billing Orders --to first --yes", 0, ""),
        [0, 0]
    );
}

#[test]
fn backward_only_leaves_a_queue_that_is_behind() {
    let broker = ApacheBroker { held: [100, 10], has_member: true };
    assert_eq!(
        run_on_apache(broker, "offset reset billing Orders --to 1h --backward-only --yes", 0, ""),
        [50, 10]
    );
}

#[test]
fn a_time_selects_no_earlier_message() {
    let world = World::with_cluster();
    world.ok("produce Timed one --queue 0");
    let stored =
        json_when_ready(&world, "message list Timed")[0]["storeTimestamp"].as_i64().unwrap();
    for (time, bodies, offset) in [(stored, "one\n", 0), (stored + 1, "", 1)] {
        assert_eq!(world.ok(&format!("consume Timed --exit-at-end --from {time}")), bodies);
        let moves =
            json_when_ready(&world, &format!("offset reset g Timed --new --dry-run --to {time}"));
        assert_eq!(sum(&moves, "after"), offset);
    }
    assert_eq!(world.ok("consume Timed --to now"), "one\n");
    for (place, offset) in
        [("first", 0), ("earliest", 0), ("last", 1), ("@1", 1), ("1h", 0), ("now", 1)]
    {
        let moves = json_when_ready(
            &world,
            &format!("offset reset -g g -t Timed --new --dry-run --to {place}"),
        );
        assert_eq!(sum(&moves, "after"), offset, "{place}");
    }
    assert_eq!(
        sum(&json_when_ready(&world, "message ls Timed --from first --to last"), "bodySize"),
        3
    );
    for (group, place) in [("behind", "first"), ("done", "last")] {
        world.ok(&format!("group create {group}"));
        world.ok(&format!("offset reset {group} Timed --new --yes --to {place}"));
    }
    assert_eq!(
        ["behind", "done"]
            .map(|group| sum(&json_when_ready(&world, &format!("group lag {group}")), "diffTotal")),
        [1, 0]
    );
    let future = world.rmq(&["message", "list", "Timed", "--from", "20990101080000", "-o", "name"]);
    let stderr = String::from_utf8_lossy(&future.stderr);
    assert!(
        future.stdout.is_empty() && stderr.starts_with("--from is 2099-01-01 08:00:00.000 +00:00")
    );
}

#[test]
fn the_first_offset_of_a_new_group_is_stored_before_the_others() {
    let world = World::with_cluster();
    world.ok("topic create Orders --queues 4");
    let apache = Disguise::start(&world, "4.9.7", |_| None);
    world.ok(&apache.line("offset reset billing Orders --to first --new --yes"));
    let codes = apache.take_codes();
    let first_commit =
        codes.iter().position(|code| *code == RequestCode::UpdateConsumerOffset).unwrap();
    assert_eq!(
        codes[first_commit..][..3],
        [
            RequestCode::UpdateConsumerOffset,
            RequestCode::QueryConsumerOffset,
            RequestCode::UpdateConsumerOffset
        ]
    );
}

#[test]
fn a_file_that_does_not_fit_is_reported_before_the_question() {
    let world = with_billing();
    let file = "topic,brokerName,queueId,offset\nOrders,broker-a,0,400\n";
    fs::write(world.path().join("saved.csv"), file).unwrap();

    let unconfirmed = world.run("offset reset biling --from-file saved.csv");
    for warning in [
        "broker-a:0 has the offsets 0 to 5, and not 400",
        "the file lacks 1 queue of topic Orders",
        "consumer group biling does not exist",
    ] {
        assert_ends(&unconfirmed, 2, warning);
    }
    assert_eq!(group_names(&world), "billing\n");
}

#[test]
fn online_members_move_exactly_to_the_new_offsets() {
    let world = World::with_cluster();
    let produced = ["produce", "Moves", "m%i", "--count", "3", "--queue", "0"];
    assert_code(&world.rmq(&produced), 0);
    let mut member = world
        .command(&["consume", "Moves", "--group", "online", "--from", "first"])
        .spawn()
        .expect("rmq starts");
    let mut line = String::new();
    let mut out = BufReader::new(member.stdout.take().expect("a pipe"));
    out.read_line(&mut line).expect("a message");

    let listed = text(&world.rmq(&["group", "clients", "online", "-o", "json"]).stdout);
    let members: serde_json::Value = serde_json::from_str(&listed).expect("JSON");
    assert_eq!(members[0]["subscriptions"]["Moves"], "*", "{listed}");
    assert_eq!(members[0]["messageModel"], "CLUSTERING");

    out.read_line(&mut line).expect("a message");
    out.read_line(&mut line).expect("a message");
    world.ok("group lag online --wait 90s");
    world.ok("offset reset online Moves --to-offsets broker-a:0@1 --yes");
    while !line.ends_with("m3\nm2\nm3\n") {
        assert_ne!(out.read_line(&mut line).expect("a message"), 0, "{line}");
    }
    assert_eq!(line.matches("m1").count(), 1, "{line}");
    let warned = world.rmq(&["group", "delete", "online", "--dry-run"]);
    assert!(text(&warned.stderr).contains("online has 1 member online"));

    send_signal(&member, Signal::SIGINT);
    assert_code(&member.wait_with_output().expect("rmq ends"), 0);
    let shifted = ["offset", "reset", "online", "Moves", "--shift-by", "-9", "--yes", "-o", "json"];
    let moved = world.rmq(&shifted);
    assert_code(&moved, 0);
    let rows: serde_json::Value = serde_json::from_str(&text(&moved.stdout)).expect("JSON");
    let first = rows.as_array().and_then(|rows| rows.iter().find(|r| r["queueId"] == 0));
    assert_eq!(first.map(|row| row["after"].clone()), Some(0.into()), "{rows}");
    let again = world.rmq(&["consume", "Moves", "--group", "online", "--exit-at-end"]);
    assert_eq!(text(&again.stdout), "m1\nm2\nm3\n");
}

#[test]
fn a_reset_to_the_first_open_message_makes_the_acknowledged_ones_due_again() {
    const POP: i32 = 200_050;
    const ACKNOWLEDGE: i32 = 200_051;
    let world = World::with_cluster();
    world.ok("topic create Orders --queues 1");
    world.ok("group create billing");
    world.ok("produce Orders x --count 4");
    until_stored(&world, "Orders", 4);
    let place = "consumerGroup=billing,topic=Orders,queueId=0";
    let mut broker = Peer::connect(world.broker().parse::<SocketAddr>().unwrap());

    for goal in ["first", "@2 --backward-only"] {
        let pop =
            format!("{place},maxMsgNums=9,invisibleTime=600000,pollTime=0,bornTime=0,initMode=0");
        let popped = field(&broker.ask(&request(POP.into(), &pop)), "popTime").unwrap();
        let acknowledgements = (1..4).map(|offset| {
            let handle = format!("0 {popped} 600000 0 0 broker-a 0 {offset}");
            request(ACKNOWLEDGE.into(), &format!("{place},offset={offset},extraInfo={handle}"))
        });
        send_requests(&world, acknowledgements);
        let lag = || values_at(&world, "offset show billing Orders", "/lag");
        assert_eq!(lag(), [1]);

        let reset = format!("offset reset billing Orders --to {goal}");
        assert_ends(&world.run(&reset), 2, "to consume again: 3");
        world.ok(&format!("{reset} --yes"));
        assert_eq!(lag(), [4]);
    }
}

#[test]
fn online_members_are_told_although_the_stored_offset_is_the_goal() {
    let world = World::with_cluster();
    world.ok("topic create Orders --queues 1");
    world.ok("produce Orders x --count 4");
    until_stored(&world, "Orders", 4);
    world.ok("offset reset billing Orders --new --to first --yes");

    // The member has read all messages, and has not committed yet.
    let consumer = json!({"groupName": "billing", "subscriptionDataSet": [{"topic": "Orders"}]});
    let heartbeat = json!({"clientID": "member", "consumerDataSet": [consumer]}).to_string();
    let mut member = Peer::local(world.base_port());
    member.ask(&Request::of(RequestCode::HeartBeat).with_body(heartbeat));
    member.ask(&pull("billing", ("Orders", 0), 0));

    let apache = Disguise::start(&world, "4.9.7", |_| None);
    let plan = "offset reset billing Orders --dry-run --to";
    for (line, result) in [
        (format!("{plan} first"), "would change"),
        (apache.line(&format!("{plan} first")), "would change"),
        (format!("{plan} 1h --backward-only"), "would change"),
        (format!("{plan} last --backward-only"), "unchanged"),
    ] {
        assert_eq!(values_at(&world, &line, "/result"), [result], "{line}");
    }
    let results = values_at(&world, "offset reset billing Orders --to first --yes", "/result");
    assert_eq!(results, ["told"]);
}

//! Commands that send or copy messages keep each message group and lite topic together, and in order.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use super::*;
use crate::outcomes::contents::topic;

/// The words that a successful command prints.
#[track_caller]
fn words(cluster: &mut RelayedCluster, line: &str) -> Vec<String> {
    let ending = cluster.run(line);
    assert!(ending.is_success(), "{line}: {ending}");
    ending.stdout.split_whitespace().map(str::to_owned).collect()
}

/// The queues of `Orders` that have each message group.
fn queues_by_group(cluster: &mut RelayedCluster) -> BTreeMap<String, BTreeSet<String>> {
    let mut queues = BTreeMap::<_, BTreeSet<_>>::new();
    for word in words(cluster, "consume Orders --exit-at-end -f %p{__SHARDINGKEY}=%b:%q") {
        let (group, queue) = word.split_once('=').unwrap();
        queues.entry(group.to_owned()).or_default().insert(queue.to_owned());
    }
    queues.remove("");
    queues
}

/// Writes a file with the message groups `g1` to `g8`. Each line also has the JSON fields `more`.
fn write_events(cluster: &RelayedCluster, file: &str, more: &str) {
    let line =
        |n| format!("{{{more}\"body\":\"x\",\"properties\":{{\"__SHARDINGKEY\":\"g{n}\"}}}}\n");
    fs::write(cluster.directory().join(file), String::from_iter((1..=8).map(line))).unwrap();
}

#[test]
fn every_way_to_send_places_a_message_by_its_group() {
    let mut cluster = shop();
    let ids = words(&mut cluster, "produce Orders x --count 8 --message-group g%i -o name");
    let expected = queues_by_group(&mut cluster);
    write_events(&cluster, "new", "");
    write_events(&cluster, "exported", r#""queueId":1,"queueOffset":7,"#);
    for options in [
        "--input jsonl --file new",
        "--input jsonl --file exported",
        "--input jsonl --file new --oneway",
        "--input jsonl --file new --transaction commit",
        "x --count 8 --property __SHARDINGKEY=g%i --batch 4",
    ] {
        words(&mut cluster, &format!("produce Orders {options}"));
        assert_eq!(queues_by_group(&mut cluster), expected, "{options}");
    }
    for id in ids {
        words(&mut cluster, &format!("message resend {id} -t Orders"));
    }
    assert_eq!(queues_by_group(&mut cluster), expected);
}

#[test]
fn a_queue_that_the_user_names_wins_over_the_group() {
    let mut cluster = shop();
    write_events(&cluster, "new", "");
    write_events(&cluster, "named", r#""queueId":1,"#);
    words(&mut cluster, "produce Orders --input jsonl --file new --queue 1");
    words(&mut cluster, "produce Orders --input jsonl --file named");
    let queues = Vec::from_iter(queues_by_group(&mut cluster).into_values().flatten());
    assert_eq!(queues, ["broker-a:1"; 8]);
}

#[test]
fn messages_without_order_leave_a_busy_or_frozen_master() {
    let mut cluster = shop();
    let ending = cluster.run_scripted("produce Orders x --count 8", |call, request| {
        // The short name of the field with the broker.
        if call.is_send() && request.fields().get("n").unwrap().as_deref() == Some("broker-b") {
            answer(ResponseCode::SystemBusy, "a=b")
        } else {
            Handling::Forward
        }
    });
    assert_eq!(ending.stdout.matches("broker-a").count(), 8, "{ending}");
    cluster.take_down("broker-b", Outage::Frozen);
    let ending = cluster.run("produce Orders --size 5000 --count 40 --timeout 2s");
    assert_eq!(ending.stdout.matches("broker-a").count(), 40, "{ending}");
}

#[test]
fn a_retirement_moves_a_delayed_message_to_the_queue_of_its_group() {
    let mut cluster = shop();
    let delayed = |n| {
        message(
            "Orders",
            0,
            &format!("m{n}"),
            &format!("DELAY\u{1}2\u{2}__SHARDINGKEY\u{1}g{n}\u{2}"),
        )
    };
    cluster.ask("broker-b", (1..=8).map(delayed));
    words(&mut cluster, RETIRE);
    words(&mut cluster, "produce Orders x --count 8 --message-group g%i");
    for (group, queues) in queues_by_group(&mut cluster) {
        let queue = queues.first().unwrap().replace("broker-a:", "REAL_QID=");
        cluster.wait_for(&format!("broker-a timer Orders m{}", &group[1..]));
        let ending =
            cluster.run_scripted(&format!("message get #m{} -t Orders", &group[1..]), |call, _| {
                // The retired broker still has the original.
                if call.server == "broker-b" && call.code == QueryMessage {
                    answer(ResponseCode::QueryNotFound, "a=b")
                } else {
                    Handling::Forward
                }
            });
        assert!(ending.mentions(&queue), "{queue}: {}", ending.stdout);
    }
}

const TURNS: i32 = 120;

/// A source whose lite topic `room` changes its queue after every 10 messages, and an empty target.
fn with_scattered_lite_topic() -> RelayedCluster {
    let mut cluster =
        RelayedCluster::start(&Setup { extra: Some(Extra::Target), ..Setup::default() });
    cluster.ask("broker-a", [topic("Chats", 3, "+message.type=LITE")]);
    let turn = |n: i32| message("Chats", n / 10 % 3, &n.to_string(), "__LITE_TOPIC\u{1}room\u{2}");
    cluster.ask("broker-a", (0..TURNS).map(turn));
    cluster.wait_for("broker-a route Chats perm");
    cluster
}

/// Lets `line` fail in the middle, runs it again, and checks the order in the target.
fn copy_with_interruption(cluster: &mut RelayedCluster, line: &str) {
    let ending = cluster.run_scripted(line, |call, _| {
        if call.is_send() && call.number > 4 { refusal() } else { Handling::Forward }
    });
    words(cluster, line);
    let turns = words(cluster, "consume Chats --lite room --exit-at-end -n $target");
    assert_eq!(turns, Vec::from_iter((0..TURNS).map(|turn| turn.to_string())));
    assert_fails(&ending, "the relay refuses");
}

#[test]
fn a_restore_keeps_the_order_of_a_lite_topic_in_several_queues() {
    let mut cluster = with_scattered_lite_topic();
    words(&mut cluster, "backup create chats.rmq -c Test -t Chats");
    copy_with_interruption(&mut cluster, "backup restore chats.rmq -n $target");
}

#[test]
fn a_mirror_keeps_the_order_of_a_lite_topic_in_several_queues() {
    let line = "mirror --from $namesrv --to $target -t Chats --finish --idle 100ms";
    copy_with_interruption(&mut with_scattered_lite_topic(), line);
}

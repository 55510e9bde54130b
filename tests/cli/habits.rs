//! Tests the daily jobs that users know from other tools.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;

use rmq::engine::protocol::request::table::RequestCode;
use serde_json::Value;

use crate::support::connection::Peer;
use crate::support::requests::request;
use crate::support::waiting::until;
use crate::world::{World, assert_ends};

fn rows(world: &World, line: &str) -> Vec<Value> {
    serde_json::from_str(&world.ok(&format!("{line} -o json"))).unwrap()
}

#[test]
fn the_last_messages_are_those_of_the_whole_topic() {
    let world = World::with_cluster();
    world.ok("topic create Orders --queues 2");
    // Each command takes longer than the millisecond in which store times are counted.
    for (number, queue) in [0, 0, 0, 1, 0, 1].into_iter().enumerate() {
        world.ok(&format!("produce Orders m{number} --key k{} --queue {queue}", number % 2));
    }

    assert_eq!(world.ok("consume Orders --tail 3"), "m3\nm4\nm5\n");
    assert_eq!(world.ok("consume Orders --tail 2 --key k0"), "m2\nm4\n");
    assert_eq!(world.ok("consume Orders --tail 9 --queue 1"), "m3\nm5\n");
    assert_eq!(rows(&world, "message list Orders --key k1").len(), 3);

    let follow = ["consume", "Orders", "--tail", "1", "--follow", "--count", "2"];
    let mut follower = world.command(&follow).spawn().unwrap();
    let mut lines = BufReader::new(follower.stdout.take().unwrap()).lines();
    assert_eq!(lines.next().unwrap().unwrap(), "m5");
    world.ok("produce Orders new");
    assert_eq!(lines.next().unwrap().unwrap(), "new");
    assert!(follower.wait().unwrap().success());
}

#[test]
fn a_pattern_selects_the_topics_to_consume() {
    let world = World::with_cluster();
    for topic in ["OrderA", "OrderB", "Other"] {
        world.ok(&format!("produce {topic} {topic}"));
    }
    let printed = world.ok("consume Order* --exit-at-end");
    assert_eq!(BTreeSet::from_iter(printed.lines()), BTreeSet::from(["OrderA", "OrderB"]));
    assert_ends(&world.run("consume None* --exit-at-end"), 3, "None*");
}

#[test]
fn the_bytes_of_a_file_come_out_as_they_went_in() {
    let world = World::with_cluster();
    let bytes = Vec::from_iter((0..=255).cycle().take(9000).chain(*b"%i\r\n\n"));
    let mut produce = world.command(&["produce", "Files", "--file", "-"]);
    let mut producer = produce.stdin(Stdio::piped()).spawn().unwrap();
    producer.stdin.take().unwrap().write_all(&bytes).unwrap();
    assert!(producer.wait().unwrap().success());

    assert_eq!(world.run("consume Files --tail 1 --raw").stdout, bytes);
}

#[test]
fn the_key_of_each_line_chooses_its_queue() {
    let world = World::with_cluster();
    let lines = String::from_iter((0..40).map(|number| format!("user{},%k\n", number % 8)));
    std::fs::write(world.path().join("lines"), lines).unwrap();
    for (topic, options) in [
        ("Hashed", "--hash-key %k"),
        ("Batched", "--hash-key %k --batch 10"),
        ("Grouped", "--message-group %k"),
    ] {
        world.ok(&format!("topic create {topic} --queues 4"));
        world.ok(&format!(r"produce {topic} --file lines -f %k,%v\n {options} --quiet"));
        let printed = world.ok(&format!("consume {topic} --exit-at-end -f %k,%q,%v"));
        let mut queues = BTreeMap::new();
        for line in printed.lines() {
            let [key, queue, "%k"] = line.split(',').collect::<Vec<_>>()[..] else {
                panic!("{line}")
            };
            assert_eq!(*queues.entry(key).or_insert(queue), queue, "{options}: {key}");
        }
        assert_eq!(printed.lines().count(), 40);
        assert!(BTreeSet::from_iter(queues.values()).len() > 1, "{options}: {queues:?}");
    }
    assert_ends(&world.run("produce Hashed body --hash-key %k"), 1, "has no value for `%k`");
}

#[test]
fn a_delay_that_equals_a_level_can_be_recalled() {
    let world = World::with_cluster();
    world.ok("topic create Later");
    let id = world.ok("produce Later m --delay 10m -o name");
    world.ok(&format!("message recall {} --yes", id.trim()));
}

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
    let said = String::from_utf8(reset.stderr).unwrap();
    let undo = said.split("To undo this, run `rmq ").nth(1).expect(&said);
    world.ok(&format!("{} --yes", undo.split('`').next().unwrap()));
    assert_eq!(offsets(), original);

    std::fs::write(world.path().join("other"), "[{\"topic\": \"A\"}]").unwrap();
    assert_ends(&world.run("offset reset billing --from-file other --yes"), 1, "cannot read");
    assert_eq!(offsets(), original);
}

#[test]
fn the_environment_selects_a_context_for_one_terminal() {
    let world = World::with_cluster();
    world.ok(&format!("context add here -n {}", world.namesrv()));
    world.ok("context add away -n 127.0.0.1:1");
    world.ok("context use away");
    let list_in = |context: &str, namesrv: &str| {
        let mut command = world.command(&["cluster", "list"]);
        command.env("RMQ_CONTEXT", context).env("NAMESRV_ADDR", namesrv).output().unwrap()
    };

    assert_ends(&list_in("here", ""), 0, "");
    assert_ends(&list_in("", ""), 5, "127.0.0.1:1");
    assert_ends(&list_in("nowhere", ""), 3, "nowhere");
    assert_ends(&list_in("here", "127.0.0.1:2"), 2, "NAMESRV_ADDR is 127.0.0.1:2");
}

#[test]
fn a_dry_run_of_a_mirror_counts_the_rest_and_changes_nothing() {
    let source = World::with_cluster();
    let target = World::with_cluster();
    source.ok("produce Orders m --count 7");
    source.ok("consume Orders --group billing --from first --count 1 --pull");
    let mirror = format!("mirror --from {} --to {} -t Orders", source.namesrv(), target.namesrv());
    let preview = || {
        let rows = rows(&source, &format!("{mirror} --dry-run"));
        Vec::from_iter(
            rows.iter().map(|row| format!("{} {} {}", row["name"], row["action"], row["messages"])),
        )
    };
    let state = || [target.ok("topic list"), target.ok("group list")];
    let untouched = state();

    assert_eq!(preview(), [r#""Orders" "create" 7"#, r#""billing" "create" null"#]);
    assert_eq!(state(), untouched);

    source.ok(&format!("{mirror} --finish --idle 1ms"));
    source.ok("produce Orders m --count 2");
    assert_eq!(preview(), [r#""Orders" "keep" 2"#, r#""billing" "keep" null"#]);
}

/// The recipe of Testcontainers calls `mqadmin updateBrokerConfig` once for each key.
#[test]
fn a_broker_without_a_file_announces_the_mapped_port_at_once() {
    let world = World::with_name_server();
    let port = world.base_port();
    let settings = format!("--set listenPort={port} --set bindAddress=127.0.0.1");
    let line = format!("broker {settings} --set brokerIP1=127.0.0.1 --set storePathRootDir=store");
    let mut broker = world.command(&Vec::from_iter(line.split(' '))).spawn().unwrap();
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
fn a_rejected_message_waits_for_its_retry_or_becomes_a_dead_letter() {
    let world = World::with_cluster();
    world.ok("produce Jobs m%i --key k%i --count 2 --queue 0");
    let consume = "consume Jobs --from first --key k2 --count 1 --group";

    assert_eq!(world.ok(&format!("{consume} strict --reject dead-letter")), "m2\n");
    until("the dead letter is listed", || {
        world.tried("dlq list strict").is_ok_and(|list| list.contains("k2") && !list.contains("k1"))
    });
    world.ok(&format!("{consume} patient --nak"));
    until("the retry waits", || world.ok("message waiting --list").contains("%RETRY%patient"));
}

#[test]
fn offsets_without_a_group_can_be_deleted() {
    let world = World::with_cluster();
    world.ok("produce Orders m");
    world.ok("consume Orders --group billing --exit-at-end --from first");
    world.ok("offset clone billing copy Orders --yes");

    world.ok("group delete copy --offsets --yes");
    assert_ends(&world.run("offset show copy Orders"), 3, "has no offsets");
    assert_ends(&world.run("group delete copy --offsets --yes"), 3, "does not exist");
}

#[test]
fn the_last_messages_of_one_millisecond_are_those_that_were_stored_last() {
    let world = World::with_cluster();
    world.ok("topic create Burst --queues 4");
    let sends = Vec::from_iter((0..40).map(|number| {
        let header = "producerGroup=P,topic=Burst,defaultTopic=TBW102,defaultTopicQueueNums=4,sysFlag=0,flag=0";
        let fields = format!("{header},bornTimestamp=1,queueId={}", number % 4);
        request(RequestCode::SendMessage, &fields).with_body(number.to_string())
    }));
    Peer::local(world.base_port()).ask_at_once(&sends);

    until("the last three are printed", || world.ok("consume Burst --tail 3") == "37\n38\n39\n");
}

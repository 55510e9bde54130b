//! Checks that `rmq compare` finds each kind of difference in copies that the tests make
//! themselves.

use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_util::clock::TimestampMs;
use serde_json::Value;

use crate::common::messages::{produce_numbered, send_requests, until_stored};
use crate::common::output::jsonl_rows;
use crate::common::processes::{run_with_input, start_in_background, words};
use crate::support::connection::Peer;
use crate::support::requests::{commit, create_group, create_topic, request, send};
use crate::support::waiting::{until, until_ok};
use crate::world::{World, assert_ends};

fn clusters() -> (World, World) {
    (World::with_cluster(), World::with_cluster())
}

/// Creates a topic, and sends it messages with these ids. A negative id has another body.
fn store(world: &World, queue: (&str, i32), ids: impl IntoIterator<Item = i32>) {
    let message = |id: i32| send(queue, id.unsigned_abs() as usize, id.to_string());
    let sends: Vec<_> = ids.into_iter().map(message).collect();
    let count = sends.len() as u64;
    send_requests(world, [create_topic(queue.0)]);
    let mut peer = Peer::local(world.base_port());
    for sends in sends.chunks(100) {
        for response in peer.ask_at_once(sends) {
            assert_eq!(response.response_code(), ResponseCode::Success, "{:?}", response.remark);
        }
    }
    until_stored(world, queue.0, count);
}

fn line(source: &World, target: &World) -> String {
    format!("compare --from {} --to {}", source.namesrv(), target.namesrv())
}

/// Checks the exit code, and the lines below the summary.
#[track_caller]
fn assert_finds(world: &World, line: &str, code: i32, expected: &[&str]) {
    let output = world.run(line);
    let text = String::from_utf8_lossy(&output.stdout);
    let found: Vec<_> = text.lines().skip_while(|line| !line.is_empty()).skip(1).collect();
    assert_eq!(found, expected, "{line}: {}", String::from_utf8_lossy(&output.stderr));
    assert_ends(&output, code, "");
}

#[test]
fn missing_repeated_changed_and_reordered_messages_are_found() {
    let (source, target) = clusters();
    for (topic, middle) in [
        ("Same", &[50, 51][..]),
        ("Missing", &[50]),
        ("Repeated", &[50, 50, 51]),
        ("Changed", &[-50, 51]),
        ("Reordered", &[51, 50]),
        ("Balanced", &[51, 51]),
    ] {
        store(&source, (topic, 0), 0..100);
        store(&target, (topic, 1), (0..50).chain(middle.iter().copied()).chain(52..100));
    }
    let all = [
        "queue broker-a:0 of Balanced: 1 missing, 1 repeated (first at offset 50)",
        "queue broker-a:0 of Changed: 1 changed (first at offset 50)",
        "queue broker-a:0 of Missing: 1 missing (first at offset 51)",
        "queue broker-a:0 of Reordered: 1 out of order (first at offset 51)",
        "queue broker-a:0 of Repeated: 1 repeated",
    ];
    source.ok("backup create all.rmq");
    for line in [line(&source, &target), format!("compare all.rmq --to {}", target.namesrv())] {
        assert_finds(&source, &format!("{line} --full"), 1, &all);
        assert_finds(&source, &line, 1, &[all[2], all[4]]);
        let same = jsonl_rows(&source, &format!("{line} --full --topic Same"));
        let keys = ["part", "queue", "targetQueue", "source", "target", "result"];
        let row = Value::from_iter(keys.map(|key| same[1][key].clone()));
        assert_eq!(row.to_string(), r#"["queue","broker-a:0","broker-a:1",100,100,"agrees"]"#);
    }
}

#[test]
fn both_forms_count_alike_at_the_ends_of_long_queues() {
    let (source, target) = clusters();
    let topics = [("Behind", 0..1000), ("Empty", 0..0), ("Late", 100..1100), ("Used", 0..1105)];
    for (topic, copied) in topics {
        store(&source, (topic, 0), 0..1100);
        store(&target, (topic, 0), copied);
    }
    store(&source, ("Twice", 0), 0..1100);
    store(&target, ("Twice", 0), (0..1100).chain(0..1100));
    for form in ["", " --full"] {
        let output = source.run(&format!("{}{form} -o json", line(&source, &target)));
        let mut rows: Vec<Value> = serde_json::from_slice(&output.stdout).expect("JSON");
        rows.retain(|row| row["result"] != "agrees");
        let counts = |row: &Value| ["missing", "repeated", "extra"].map(|key| row[key].clone());
        let counts: Vec<_> = rows.iter().map(counts).collect();
        assert_eq!(counts, [[100, 0, 0], [1100, 0, 0], [100, 0, 0], [0, 1100, 0], [0, 0, 5]]);
    }
}

#[test]
fn a_wrong_offset_is_found_unless_the_group_consumes_in_the_target() {
    let (source, target) = clusters();
    let queue = ("Orders", 0);
    store(&source, queue, 0..100);
    store(&target, queue, 0..100);
    for (group, there) in [("back", Some(57)), ("new", None), ("on", Some(61)), ("ok", Some(60))] {
        send_requests(&source, [create_group(group), commit(group, queue, 60)]);
        send_requests(
            &target,
            [create_group(group)].into_iter().chain(there.map(|at| commit(group, queue, at))),
        );
    }
    let line = line(&source, &target);
    let found = [
        "group new in Orders: 40 can be skipped: no offset in the target",
        "group on in Orders: 1 would be skipped",
        "group back in Orders: 3 would be consumed again",
    ];
    assert_finds(&source, &line, 1, &found);
    assert_finds(&source, &format!("{line} --full"), 1, &found);
    send_requests(&target, ["back", "new"].map(|group| commit(group, queue, 60)));
    let moved = ["group on in Orders: 1 consumed in the target"];
    assert_finds(&source, &format!("{line} --moved on"), 0, &moved);
    let _member = start_in_background(&target, "consume Orders --group on");
    until_ok(|| source.tried(&line));
}

#[test]
fn settings_dead_letters_and_delayed_messages_are_compared() {
    let (source, target) = clusters();
    source.ok("topic create Orders --queues 2");
    source.ok("group create billing");
    store(&source, ("%DLQ%billing", 0), 0..5);
    source.ok("produce Orders reminder --at 2h");
    let line = line(&source, &target);
    source.ok(&format!("{} --finish --idle 1ms", line.replace("compare", "mirror")));
    assert_finds(&source, &line, 0, &[]);
    source.ok("produce Orders forgotten --delay-level 18");
    source.ok("dlq discard billing --where .body==3 --yes");
    source.ok("topic create Audit");
    let half = "producerGroup=P,topic=Orders,queueId=0,defaultTopic=TBW102,defaultTopicQueueNums=1,\
                sysFlag=4,flag=0,properties=TRAN_MSG\u{1}true\u{2}PGROUP\u{1}P\u{2},bornTimestamp=";
    let half = request(RequestCode::SendMessage, &format!("{half}{}", TimestampMs::now()));
    send_requests(&source, [half.with_body("undecided")]);
    target.ok("group create billing --update --retries 3");
    let found = [
        "delayed messages of Orders: 1 missing",
        "topic Audit: not in the target",
        "group billing: retries is 3 instead of 16",
        "dead letters of billing: 1 pending again",
        "source of Orders: 1 in open transactions on broker-a",
    ];
    assert_finds(&source, &line, 1, &found);
}

#[test]
fn appended_renamed_and_piped_backups_agree() {
    let world = World::with_cluster();
    world.ok("topic create Orders --queues 1");
    produce_numbered(&world, "Orders", 0..100);
    world.ok("backup create 1.rmq");
    produce_numbered(&world, "Orders", 100..150);
    world.ok("backup create 2.rmq --since 1.rmq");
    world.ok("topic create Mixed --queues 1");
    produce_numbered(&world, "Mixed", 0..7);
    let part = "--topic Orders --rename Orders=Mixed";
    world.ok(&format!("backup restore 1.rmq 2.rmq {part} --append"));
    for form in ["", " --full"] {
        let more = ["queue broker-a:0 of Mixed: 7 only in the target"];
        assert_finds(&world, &format!("compare 1.rmq 2.rmq {part}{form}"), 0, &more);
    }
    assert_ends(&world.run("compare 2.rmq 1.rmq"), 2, "does not continue");
    let file = world.run("backup create -").stdout;
    assert_ends(&run_with_input(&world, "compare - --full", &file), 0, "Both sides agree");
    assert_ends(
        &run_with_input(&world, "compare -", &file[..file.len() - 1]),
        1,
        "no intact backup",
    );
}

#[test]
fn copies_with_new_ids_are_matched_by_content() {
    let (source, target) = clusters();
    for world in [&source, &target] {
        world.ok("topic create Orders --queues 1");
        produce_numbered(world, "Orders", 0..50);
        world.ok("produce Orders compressed --size 5000 --count 3");
    }
    assert_ends(&source.run(&line(&source, &target)), 1, "add --ignore-ids");
    let line = format!("{} --ignore-ids --full", line(&source, &target));
    assert_finds(&source, &line, 0, &[]);
    source.ok("produce Orders compressed --size 5000");
    assert_finds(
        &source,
        &line,
        1,
        &["queue broker-a:0 of Orders: 1 missing (first at offset 53)"],
    );
}

#[test]
fn a_side_that_cannot_be_seen_never_agrees() {
    let [source, target] = [(); 2].map(|()| World::without_cluster());
    let line = format!("{} --patience 1ms", line(&source, &target));
    for world in [&target, &source] {
        assert_ends(&world.run(&line), 5, &world.namesrv());
        world.ok("up --topology 2m-noslave");
    }
    assert_ends(&source.rmq(&["compare", "--from", &source.namesrv()]), 2, "both clusters");
    source.ok("topic create Orders --broker broker-b");
    produce_numbered(&source, "Orders", 0..10);
    let file = source.run("backup create -").stdout;
    assert_ends(&run_with_input(&target, "backup restore -", &file), 0, "");
    assert_finds(&source, &line, 0, &[]);
    source.ok("kill broker-b");
    until("the broker is missed", || {
        let output = source.run(&line);
        assert!(!output.status.success());
        String::from_utf8_lossy(&output.stderr).contains("has vanished")
    });
    source.ok("broker forget broker-b");
    let output = source.run(&line);
    assert!(!output.status.success());
    assert!(String::from_utf8_lossy(&output.stdout).contains("brokers: broker-b has messages"));
}

#[test]
#[ignore = "long: only more than 131,072 messages need a temporary file"]
fn a_large_restore_needs_no_temporary_folder() {
    let world = World::with_cluster();
    world.ok("topic create Orders --queues 2");
    world.ok("produce Orders m --count 132000 --batch 1000 --quiet");
    until_stored(&world, "Orders", 132_000);
    world.ok("backup create all.rmq");
    let mut restore = world.command(&words("backup restore all.rmq --rename Orders=Copy"));
    let restored = restore.env("TMPDIR", world.path().join("absent")).output().expect("rmq runs");
    assert_ends(&restored, 0, "TMPDIR cannot be written");
    assert_finds(&world, "compare all.rmq --topic Orders --rename Orders=Copy", 0, &[]);
}

#[test]
fn retries_count_before_their_group_has_an_offset_for_them() {
    const RETRIES: (&str, i32) = ("%RETRY%billing", 0);
    let (source, target) = clusters();
    for world in [&source, &target] {
        world.ok("group create billing");
        store(world, RETRIES, 1..4);
    }
    source.ok(&line(&source, &target));

    send_requests(&target, [commit("billing", RETRIES, 3)]);
    assert_ends(&source.run(&line(&source, &target)), 1, "would skip");
}

//! Checks `rmq produce`: input formats, the choice of queues, transactions, requests and delays.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::Write;
use std::process::Stdio;

use nix::sys::signal::Signal;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use serde_json::json;

use crate::common::files::utf16;
use crate::common::messages::{bodies, produce_numbered, until_stored};
use crate::common::output::{assert_code, jsonl_rows, rows, text, values_at};
use crate::common::processes::{Running, run_with_input};
use crate::support::runs::sized;
use crate::support::waiting::until_ok;
use crate::world::{World, assert_ends};

#[test]
fn a_transaction_shows_what_it_commits() {
    let world = World::with_cluster();
    assert_code(&world.rmq(&["topic", "create", "Tx", "--queues", "1"]), 0);
    for (end, state) in [("commit", "COMMIT"), ("rollback", "ROLLBACK"), ("unknown", "UNKNOW")] {
        let arguments = ["produce", "Tx", end, "--transaction", end, "-o", "jsonl"];
        let sent = world.rmq(&arguments);
        assert_code(&sent, 0);
        assert!(text(&sent.stdout).contains(state), "{}", text(&sent.stdout));
    }
    let together = ["produce", "Tx", "x", "--transaction", "commit", "--batch", "2"];
    assert_code(&world.rmq(&together), 2);
    assert_eq!(bodies(&world, "Tx"), ["commit"]);
}

#[test]
fn a_request_gets_its_reply() {
    let world = World::with_cluster();
    assert_code(&world.rmq(&["topic", "create", "Ask", "--queues", "1"]), 0);
    let nobody = world.rmq(&["produce", "Ask", "first", "--request", "--timeout", "2s"]);
    assert_code(&nobody, 1);
    assert!(text(&nobody.stderr).contains("reply"), "{}", text(&nobody.stderr));
    let group = ["consume", "Ask", "--group", "G", "--from", "first", "--reply", "got %v (%g)"];
    let mut replier = Running::start(&world, &group);
    assert_eq!(replier.line(), "first", "it is a member of the group by now");
    let asked = world.rmq(&["produce", "Ask", "%i?", "--tag", "T", "--count", "2", "--request"]);
    assert_code(&asked, 0);
    assert_eq!(text(&asked.stdout), "got 1? (T)\ngot 2? (T)\n");
    assert_eq!([replier.line(), replier.line()], ["1?", "2?"]);
    assert_eq!(replier.end(Signal::SIGTERM), Some(0));
}

#[test]
fn lines_are_sent_as_they_come() {
    let world = World::with_cluster();
    let mut typing = Running::start(&world, &["produce", "Typed"]);
    for line in ["one\n", "two\n"] {
        typing.type_line(line);
        assert!(typing.line().contains("SEND_OK"), "{line} waits for no other");
    }
    assert_eq!(typing.end(Signal::SIGINT), Some(130));
    assert_eq!(bodies(&world, "Typed").len(), 2);
}

#[test]
fn namespaces_keep_names_apart() {
    let world = World::with_cluster();
    let other = ["--namespace", "NS"];
    assert_code(&world.rmq(&["produce", "Name", "outside"]), 0);
    let inside = world.rmq(&[&["produce", "Name", "inside"][..], &other].concat());
    assert_code(&inside, 0);
    assert!(text(&inside.stdout).contains("topic=Name,"), "{}", text(&inside.stdout));
    assert_eq!(bodies(&world, "Name"), ["outside"]);
    assert_eq!(bodies(&world, "NS%Name"), ["inside"]);
    let group = ["consume", "Name", "--group", "G", "--from", "first", "--count", "1"];
    let read = world.rmq(&[&group[..], &["-f", "%t %v"], &other].concat());
    assert_code(&read, 0);
    assert_eq!(text(&read.stdout), "Name inside\n");
}

#[test]
fn a_delay_that_cannot_be_recalled_follows_the_levels_of_the_broker() {
    let world = World::without_cluster();
    let settings = ["--set", "messageDelayLevel=9d 3h", "--set", "timerMaxDelaySec=9000"];
    assert_code(&world.rmq(&[&["up", "--topic", "Later"], &settings[..]].concat()), 0);
    for delay in ["3h", "2h"] {
        world.ok(&format!("produce Later x --delay {delay}"));
    }
    until_ok(|| {
        let rows = rows(&world, "message waiting");
        let rows = rows.iter().filter(|row| row["messages"] == 1);
        let found = serde_json::Value::from_iter(rows.map(|row| row["level"].clone()));
        (found == serde_json::json!([2, null])).then_some(()).ok_or(found.to_string())
    });
}

#[test]
fn delayed_messages_go_in_batches_and_keep_their_delay_and_order() {
    let world = World::with_cluster();
    for (topic, delay) in [("Level", "1s"), ("Timer", "1500ms")] {
        world.ok(&format!("topic create {topic} --queues 1"));
        world.ok(&format!("produce {topic} %i --count 600 --delay {delay}"));
        let lines = world.ok(&format!("consume {topic} --from first --count 600 -o jsonl"));
        let messages =
            lines.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap());
        let number = |message: serde_json::Value| {
            assert!(
                message["storeTimestamp"].as_i64().unwrap()
                    - message["bornTimestamp"].as_i64().unwrap()
                    >= 1000,
                "{message}"
            );
            assert!(!message.to_string().contains("OWN_DELAYS"));
            message["body"].as_str().unwrap().parse().unwrap()
        };
        assert!(messages.map(number).is_sorted_by(|a: &i64, b| a + 1 == *b));
    }
    let mut broker = std::net::TcpStream::connect(world.broker()).unwrap();
    broker.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
    let metrics = std::io::read_to_string(broker).unwrap();
    assert!(
        metrics.lines().any(|line| line.contains("send_batch_message") && line.contains("success")),
        "{metrics}"
    );
}

#[test]
fn json_lines_copy_binary_bodies_queues_and_order() {
    let world = World::with_cluster();
    world.ok("topic create From --queues 3");
    world.ok("topic create To --queues 3");
    let count = sized(300, 5000);
    produce_numbered(&world, "From", 0..count);
    fs::write(world.path().join("binary"), b"\xff\0\n\r").expect("a file");
    world.ok("produce From --file binary --property a=b");
    until_stored(&world, "From", count + 1);
    let lines = world.ok("consume From --exit-at-end -o jsonl");
    assert_ends(&run_with_input(&world, "produce To --input jsonl", lines.as_bytes()), 0, "");
    until_stored(&world, "To", count + 1);
    let contents = |topic| {
        let select = "[.queueId,.queueOffset,.tag,.keys,.properties,.body,.bodyHex]";
        let text = world.ok(&format!("consume {topic} --exit-at-end --select {select}"));
        let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
        lines.sort();
        lines
    };
    assert!(contents("To").iter().any(|line| line.to_lowercase().contains("ff000a0d")));
    assert_eq!(contents("To"), contents("From"));
}

#[test]
fn the_lines_of_a_pipe_keep_their_order() {
    let world = World::with_cluster();
    world.ok("topic create Lines --queues 1");
    let lines: String = (0..20_000).map(|number| format!("{number}\n")).collect();
    assert_ends(&run_with_input(&world, "produce Lines", lines.as_bytes()), 0, "");
    until_stored(&world, "Lines", 20_000);
    assert!(world.ok("consume Lines --exit-at-end") == lines);
}

#[test]
fn a_spreadsheet_becomes_json_bodies() {
    let world = World::with_cluster();
    world.ok("topic create Sheet --queues 1");
    let sheet = b"Orders in May\r\n\r\nid;name\r\n007;\"a;b\"\r\n;\r\n2;\xd5\xc5\xc8\xfd\r\n";
    assert_ends(&run_with_input(&world, "produce Sheet --input csv --encoding gbk", sheet), 0, "");
    until_stored(&world, "Sheet", 2);
    let bodies = jsonl_rows(&world, "consume Sheet --exit-at-end --select .body");
    assert_eq!(bodies, [json!({"id": "007", "name": "a;b"}), json!({"id": "2", "name": "张三"})]);
}

#[test]
fn protobuf_bodies_are_encoded_filtered_and_shown() {
    let world = World::with_cluster();
    let proto = "syntax = 'proto3'; package shop; message Order { int32 amount = 1; }";
    fs::write(world.path().join("order.proto"), utf16(proto)).expect("a file");
    let typed = "Orders --proto order.proto --type shop.Order";
    world.ok("topic create Orders --queues 1");
    world.ok("produce Orders garbage");
    let input = b"{\"amount\": 7}\n{\"amount\": 120}\n";
    assert_ends(&run_with_input(&world, &format!("produce {typed}"), input), 0, "");
    until_stored(&world, "Orders", 3);
    assert_eq!(world.ok("consume Orders --exit-at-end"), "garbage\n\x08\x07\n\x08\x78\n");
    let large = world.run(&format!("consume {typed} --where .body.amount>100 --exit-at-end"));
    assert_ends(&large, 4, "do not decode");
    assert_eq!(large.stdout, b"{\"amount\":120}\n");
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
fn produce_sends_all_messages_or_says_why_not() {
    let world = World::with_cluster();
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let mut produce = world.command(&["produce", "Unread", "x", "--count", "500", "-o", "json"]);
    assert!(produce.stdout(writer).status().unwrap().success());
    assert_eq!(world.ok("consume Unread --exit-at-end").lines().count(), 500);
    let nothing = world.rmq(&["produce", "Unread"]);
    assert!(String::from_utf8_lossy(&nothing.stderr).contains("no messages were sent"));
    assert!(world.tried("produce Unread --size 3000000000").unwrap_err().contains("4 MiB"));
}

#[test]
fn what_consume_writes_produce_reads() {
    let world = World::with_cluster();
    let body = b"a\nb\0\xff|c";
    let sent = run_with_input(&world, "produce Bytes --file body --tag T", b"");
    assert_code(&sent, 3);
    std::fs::write(world.path().join("body"), body).expect("a file");
    let file = ["produce", "Bytes", "--file", "body", "--tag", "T", "--key", "k1", "--key", "k2"];
    assert_code(&world.rmq(&[&file[..], &["--property", "a=b"]].concat()), 0);
    let format = "%g|%k|%h|%v{hex}";
    let copied = world.rmq(&["consume", "Bytes", "--exit-at-end", "-f", format]);
    assert_code(&copied, 0);
    assert_code(&run_with_input(&world, &format!("produce Copy -f {format}"), &copied.stdout), 0);
    let again = world.rmq(&["consume", "Copy", "--exit-at-end", "-f", format]);
    assert_eq!(text(&again.stdout), text(&copied.stdout));
    assert_eq!(text(&copied.stdout), "T|k1 k2|{\"a\":\"b\"}|610a6200ff7c63\n");
}

#[test]
fn a_message_group_keeps_its_queue() {
    let world = World::with_cluster();
    world.ok("topic create Orders --type fifo");
    let queues = |group| {
        let mut all = values_at(
            &world,
            &format!("produce Orders x --count 8 --message-group {group}"),
            "/queueId",
        );
        all.dedup();
        all.len()
    };
    assert_eq!(queues("customer"), 1);
    let groups = values_at(&world, "consume Orders --count 8", "/properties/__SHARDINGKEY");
    assert_eq!(groups, ["customer"; 8]);
    assert!(queues("customer-%i") > 1);
}

#[test]
fn a_table_has_a_limit_of_columns() {
    let world = World::with_cluster();
    let produce = |columns: usize| {
        let header = Vec::from_iter((0..columns).map(|number| format!("c{number}")));
        let table = format!("{}\n{}\n", header.join(","), vec!["1"; columns].join(","));
        std::fs::write(world.path().join("wide.csv"), table).unwrap();
        world.run("produce Wide --file wide.csv --input csv")
    };
    assert_ends(&produce(16_385), 1, "16385 columns; the limit is 16384");
    assert_ends(&produce(16_384), 0, "");
    assert_eq!(world.ok("consume Wide --count 1 --within 90s --select .body|length"), "16384\n");
}

#[test]
fn a_priority_selects_the_queue_of_a_priority_topic() {
    let world = World::with_cluster();
    world.ok("topic create Plain");
    world.ok("topic create Jobs --type priority --queues 4");
    assert_ends(&world.run("produce Plain x --priority 1"), 1, "would ignore the priority");
    assert_ends(&world.run("produce Missing x --priority 1"), 3, "--type priority");
    assert_eq!(values_at(&world, "produce Jobs x --count 3 --priority 2", "/queueId"), [2; 3]);
    assert_ends(&world.run("produce Jobs x --priority 9"), 0, "last priority, 3");
    until_stored(&world, "Jobs", 4);
    assert_eq!(values_at(&world, "topic status Jobs", "/maxOffset"), [0, 0, 3, 1]);
}

#[test]
fn a_body_of_the_largest_size_is_sent_although_it_cannot_be_compressed() {
    let world = World::with_cluster();
    world.ok("topic create Orders --queues 1");
    let mut body = vec![0; 4 << 20];
    StdRng::seed_from_u64(0).fill_bytes(&mut body);
    let file = world.path().join("body");
    fs::write(&file, &body).unwrap();
    world.ok(&format!("produce Orders --file {}", file.display()));
    assert!(world.run("consume Orders --count 1 --raw").stdout == body);
}

#[test]
fn a_key_with_a_space_gets_a_warning() {
    let world = World::with_cluster();
    let sent = world.rmq(&["produce", "Orders", "m", "--key", "two words"]);
    assert_ends(&sent, 0, "`two words` is stored as several keys");
}

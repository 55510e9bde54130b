//! Checks which messages `rmq consume` prints, and when it ends. `consume_group.rs` checks the
//! option `--group`.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read};
use std::sync::Arc;
use std::time::Duration;

use rmq_protocol::frame::Request;
use rmq_protocol::headers::messages::send::SendMessageHeader;
use rmq_protocol::message::sys_flag;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::client::Client;
use rmq_remoting::connection::NoRequests;

use crate::common::clusters::group_names;
use crate::common::disguise::Disguise;
use crate::common::messages::{send_requests, until_stored};
use crate::common::output::{assert_code, rows, text};
use crate::common::processes::{Running, run_with_input};
use crate::support::connection::Peer;
use crate::support::requests::{request, send};
use crate::support::waiting::until;
use crate::world::{World, assert_ends};

const MESSAGES: usize = 3000;

fn tag_of(number: usize) -> &'static str {
    // Long runs without a match alternate with runs in which every message matches.
    if number % 1000 < 100 || number.is_multiple_of(97) { "rare" } else { "common" }
}

/// Stores messages whose sizes vary, so that the responses of the broker cover different numbers of offsets.
fn fill_with_mixed_sizes(world: &World) {
    let mut lines = String::new();
    for number in 0..MESSAGES {
        let padding = if number % 700 < 40 { 20_000 } else { 10 };
        lines += &format!("{},{number},{}\n", tag_of(number), "x".repeat(padding));
    }
    std::fs::write(world.path().join("lines"), lines).unwrap();
    world.ok("topic create Mixed --queues 1");
    world.ok("broker config set maxTransferBytesOnMessageInMemory=3000 --yes");
    world.ok(r"produce Mixed --file lines -f %g,%k,%v\n --batch 50 --quiet");
}

fn keys(world: &World, options: &str) -> Vec<usize> {
    let printed = world.ok(&format!("consume Mixed -f %k {options}"));
    printed.lines().map(|key| key.parse().unwrap()).collect()
}

#[test]
fn a_queue_is_read_whole_and_in_order_whatever_its_answers_cover() {
    let world = World::with_cluster();
    fill_with_mixed_sizes(&world);

    assert_eq!(keys(&world, "--exit-at-end"), Vec::from_iter(0..MESSAGES));
    assert_eq!(keys(&world, "--from @690 --until @2345"), Vec::from_iter(690..2345));
    let rare = Vec::from_iter((0..MESSAGES).filter(|number| tag_of(*number) == "rare"));
    assert_eq!(keys(&world, "--exit-at-end --tag rare"), rare);

    world.ok("backup create all.rmq");
    world.ok("backup restore all.rmq --rename Mixed=Copy --yes");
    let copied = world.ok("consume Copy -f %k --exit-at-end");
    assert!(copied.lines().map(|key| key.parse::<usize>().unwrap()).eq(0..MESSAGES));
}

#[test]
fn a_limit_of_the_topic_slows_the_reader_and_hides_no_message() {
    let world = World::with_cluster();
    world.ok("topic create Mixed --queues 1");
    world.ok("produce Mixed m --key %i --count 900 --batch 50 --quiet");
    world.ok("limit set topic Mixed --receive-messages 600");

    assert_eq!(keys(&world, "--exit-at-end"), Vec::from_iter(1..=900));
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

#[test]
fn order_is_kept_within_each_queue() {
    let world = World::with_cluster();
    let numbers: String = (1..=1000).map(|n| format!("{n}\n")).collect();
    assert_code(&run_with_input(&world, "produce Many", numbers.as_bytes()), 0);
    let read = world.rmq(&["consume", "Many", "--exit-at-end", "-f", "%q %o %v"]);
    assert_code(&read, 0);
    let mut last = std::collections::HashMap::new();
    let mut seen = 0;
    for line in text(&read.stdout).lines() {
        let numbers: Vec<i64> = line.split(' ').filter_map(|n| n.parse().ok()).collect();
        let [queue, offset, number] = numbers[..] else { panic!("{line}") };
        let before = last.insert(queue, (offset, number));
        assert!(before.is_none_or(|(o, n)| o + 1 == offset && n < number), "{line}: {before:?}");
        seen += 1;
    }
    assert_eq!(seen, 1000);
    assert!(last.len() > 1, "one queue only");
}

#[test]
fn an_expression_selects_what_is_shown() {
    let world = World::with_cluster();
    for (body, size) in [("small", "size=1"), ("large", "size=9"), ("none", "colour=red")] {
        assert_code(&world.rmq(&["produce", "Sized", body, "--property", size]), 0);
    }
    let read = |sql: &str| world.rmq(&["consume", "Sized", "--exit-at-end", "--sql", sql]);
    assert_eq!(text(&read("size > 5").stdout), "large\n");
    assert_eq!(text(&read("size IS NULL").stdout), "none\n");
    let group = ["consume", "Sized", "--group", "g", "--from", "first", "--count", "1"];
    let joined = world.rmq(&[&group[..], &["--sql", "size < 5"]].concat());
    assert_eq!(text(&joined.stdout), "small\n");
    for broken in [&["--exit-at-end"][..], &["--group", "h"]] {
        let output = world.rmq(&[&["consume", "Sized", "--sql", "size >"], broken].concat());
        assert_code(&output, 2);
        let error = text(&output.stderr);
        assert!(error.contains("Invalid MessageSelector") && error.contains("hint:"), "{error}");
    }
}

fn next_line(input: &mut impl Read) -> String {
    let mut line = String::new();
    BufReader::with_capacity(1, input).read_line(&mut line).unwrap();
    line
}

#[test]
fn a_topic_is_read_on_each_broker_as_soon_as_it_appears() {
    let world = World::without_cluster();
    world.ok("up --topology 2m-noslave");
    for options in ["A", "B --from last", "C --group member", "D --group reader --pull"] {
        let line = format!("consume {options} --count 2 --within 90s");
        let words = Vec::from_iter(line.split(' '));
        let topic = words[1];
        let mut consumer = world.command(&words).spawn().unwrap();
        let note = next_line(consumer.stderr.as_mut().unwrap());
        assert_eq!(note, format!("Topic {topic} does not exist yet; waiting\n"));
        for broker in ["broker-a", "broker-b"] {
            world.ok(&format!("topic create {topic} --broker {broker}"));
            world.ok(&format!("mqadmin sendMessage -t {topic} -p {broker} -b {broker} -i 0"));
            assert_eq!(next_line(consumer.stdout.as_mut().unwrap()).trim(), broker, "{line}");
        }
        assert_ends(&consumer.wait_with_output().unwrap(), 0, "");
    }
    assert_eq!(world.ok("consume Never A --count 2 --within 90s").lines().count(), 2);
    for options in ["--within 300ms", "--within 300ms --group G", "--within 90s --exit-at-end"] {
        assert_ends(&world.run(&format!("consume Never --count 1 {options}")), 3, "Never");
    }
}

/// Sends a message that is marked as compressed but is not.
fn send_damaged(world: &World, topic: &str) {
    let header = SendMessageHeader {
        producer_group: "P".into(),
        topic: topic.into(),
        default_topic: "TBW102".into(),
        default_topic_queue_nums: 4,
        sys_flag: sys_flag::COMPRESSED,
        ..SendMessageHeader::default()
    };
    let request =
        Request::with_header(RequestCode::SendMessage, &header).with_body("no zlib stream");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime").block_on(async {
        let client = Client::new(Arc::new(NoRequests));
        let response = client.call(&world.broker(), &request, Duration::from_secs(20)).await;
        let response = response.expect("a response");
        assert_eq!(response.response_code(), ResponseCode::Success, "{:?}", response.remark);
    });
}

#[test]
fn a_damaged_message_is_reported_and_stops_a_group() {
    let world = World::with_cluster();
    let produce = |body| world.rmq(&["produce", "Damaged", body, "--queue", "0"]);
    assert!(produce("before").status.success());
    send_damaged(&world, "Damaged");
    assert!(produce("after").status.success());
    let joined = ["--group", "g", "--from", "first", "--count", "2"];
    // A group must not commit past a message that it has not got.
    for (how, expected) in [(&["--exit-at-end"][..], "before\nafter\n"), (&joined, "before\n")] {
        let read = world.rmq(&[&["consume", "Damaged"], how].concat());
        let shown = String::from_utf8_lossy(&read.stdout);
        let stderr = String::from_utf8_lossy(&read.stderr);
        assert_eq!(shown, expected, "{stderr}");
        assert!(stderr.contains("offset=1") && stderr.contains("Zlib"), "{stderr}");
        assert_eq!(read.status.code(), Some(1), "{stderr}");
    }
    // The reader can have met the damaged message already, but has skipped nothing.
    assert_eq!(world.ok("consume Damaged --group h --from first --count 1"), "before\n");
}

#[test]
fn a_broker_that_dies_does_not_look_like_a_quiet_one() {
    let world = World::without_cluster();
    world.ok("up --topology 2m-noslave --topic Orders");
    // The consumer cannot become idle while it waits to print the second line of this message.
    world.ok("produce Orders first\nsecond --size 200000");
    let mut consumer = world.command(&["consume", "Orders", "--idle", "8s"]).spawn().unwrap();
    let mut printed = BufReader::new(consumer.stdout.as_mut().unwrap()).lines();
    assert_eq!(printed.next().unwrap().unwrap(), "first");
    world.ok("kill broker-b");
    let output = consumer.wait_with_output().unwrap();
    assert!(matches!(output.status.code(), Some(3 | 5)), "{}", output.status);
}

#[test]
fn a_namespace_needs_no_group_for_reading_unless_the_account_does() {
    let world = World::with_users();
    world.ok("topic create shop%Orders --queues 1");
    world.ok("produce shop%Orders order");
    let read = "consume Orders --namespace shop --from 1h --exit-at-end";
    assert_eq!(world.ok(read), "order\n");
    assert_eq!(group_names(&world), "");

    world.ok(
        "acl set team --secret team-secret --allow Topic:shop%*=Sub,Get --allow Group:shop%*=Sub",
    );
    assert_eq!(world.ok(&format!("{read} --access-key team --secret-key team-secret")), "order\n");
}

#[test]
fn a_range_of_offsets_is_read() {
    let world = World::with_cluster();
    assert_code(&world.rmq(&["topic", "create", "Range", "--queues", "1"]), 0);
    assert_code(&world.rmq(&["produce", "Range", "%i", "--count", "9"]), 0);
    let read = |from: &str, to: &str| {
        let read = world.rmq(&["consume", "Range", "--from", from, "--to", to, "-f", "%o"]);
        assert_code(&read, 0);
        text(&read.stdout).lines().collect::<Vec<_>>().join(" ")
    };
    assert_eq!(read("@2", "@5"), "2 3 4");
    assert_eq!(read("first", "last"), "0 1 2 3 4 5 6 7 8");
    assert_eq!(read("-2", "last"), "7 8");
    assert_eq!(read("1h", "1h"), "");
    let arguments = ["consume", "Range", "--from", "@8", "--to", "@10", "-f", "%o"];
    let mut waiting = Running::start(&world, &arguments);
    assert_eq!(waiting.line(), "8");
    assert_code(&world.rmq(&["produce", "Range", "more", "--count", "2"]), 0);
    assert_eq!(waiting.line(), "9");
    assert_eq!(waiting.child.wait().expect("it ends").code(), Some(0));
}

#[test]
fn an_idle_consumer_ends() {
    let world = World::with_cluster();
    world.ok("topic create Quiet");
    assert_eq!(world.ok("consume Quiet --idle 200ms"), "");
}

#[test]
fn a_topic_that_is_named_twice_is_read_once() {
    let world = World::with_cluster();
    world.ok("produce shop%Orders one");
    until_stored(&world, "shop%Orders", 1);
    for topics in ["shop%Orders shop%Orders", "Orders shop%Orders --namespace shop"] {
        assert_eq!(world.ok(&format!("consume {topics} --exit-at-end")), "one\n", "{topics}");
    }
}

#[test]
fn a_waiting_command_reads_a_queue_that_is_added() {
    let world = World::with_cluster();
    world.ok("topic create Orders --queues 1");
    world.ok("produce Orders first");
    let mut reader =
        Running::start(&world, &["consume", "Orders", "--count", "2", "--within", "90s"]);
    assert_eq!(reader.line(), "first");
    world.ok("topic update Orders --queues 2");
    world.ok("produce Orders added --queue 1");
    assert_eq!(reader.line(), "added");
    assert!(reader.child.wait().unwrap().success());
}

#[test]
fn a_start_beyond_the_end_skips_the_messages_before_it() {
    let world = World::with_cluster();
    world.ok("topic create Orders --queues 1");
    let mut reader =
        Running::start(&world, &["consume", "Orders", "--from", "@40", "--count", "1", "-f", "%o"]);
    until("the reader has its message", || {
        world.ok("produce Orders x --count 3");
        reader.child.try_wait().unwrap().is_some()
    });
    assert_eq!(reader.line(), "40");
}

#[test]
fn a_batch_that_apache_5_has_stored_as_one_record_is_not_taken_for_a_message() {
    let world = World::with_cluster();
    world.ok("topic create Orders --queues 1");
    let mut packed = send(("Orders", 0), 1, "packed".to_owned());
    packed.fields.set("sysFlag", "192");
    send_requests(&world, [packed]);
    until_stored(&world, "Orders", 1);

    let apache = Disguise::start(&world, "5.5.0", |_| None);
    for line in ["consume Orders --exit-at-end", "backup create all.rmq"] {
        assert_ends(&world.run(&apache.line(line)), 1, "queue.type=BatchCQ");
    }
    assert_eq!(world.ok("consume Orders --exit-at-end"), "packed\n");
}

//! Tests answers that must be exact: what `produce` sends, times, lag, and the search by id.

use std::io::Write;
use std::net::TcpStream;

use rmq::engine::protocol::message::compression::{DEFLATED_FLAGS, deflate};
use serde_json::Value;

use crate::support::connection::Peer;
use crate::support::requests::send;
use crate::support::waiting::{until, until_ok};
use crate::world::World;

fn json(world: &World, line: &str) -> Value {
    serde_json::from_str(&until_ok(|| world.tried(&format!("{line} -o json")))).unwrap()
}

fn sum(rows: &Value, key: &str) -> i64 {
    rows.as_array().unwrap().iter().filter_map(|row| row[key].as_i64()).sum()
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
fn a_time_selects_no_earlier_message() {
    let world = World::with_cluster();
    world.ok("produce Timed one --queue 0");
    let stored = json(&world, "message list Timed")[0]["storeTimestamp"].as_i64().unwrap();
    for (time, bodies, offset) in [(stored, "one\n", 0), (stored + 1, "", 1)] {
        assert_eq!(world.ok(&format!("consume Timed --exit-at-end --from {time}")), bodies);
        let moves = json(&world, &format!("offset reset g Timed --new --dry-run --to-time {time}"));
        assert_eq!(sum(&moves, "after"), offset);
    }
    assert_eq!(world.ok("consume Timed --to now"), "one\n");
    for (place, offset) in
        [("first", 0), ("earliest", 0), ("last", 1), ("@1", 1), ("1h", 0), ("now", 1)]
    {
        let moves =
            json(&world, &format!("offset reset -g g -t Timed --new --dry-run --to {place}"));
        assert_eq!(sum(&moves, "after"), offset, "{place}");
    }
    assert_eq!(sum(&json(&world, "message ls Timed --from first --to last"), "bodySize"), 3);
    for (group, place) in [("behind", "first"), ("done", "last")] {
        world.ok(&format!("group create {group}"));
        world.ok(&format!("offset reset {group} Timed --new --yes --to {place}"));
    }
    assert_eq!(
        ["behind", "done"]
            .map(|group| sum(&json(&world, &format!("group lag {group}")), "diffTotal")),
        [1, 0]
    );
    let future = world.rmq(&["message", "list", "Timed", "--from", "20990101080000", "-o", "name"]);
    let said = String::from_utf8_lossy(&future.stderr);
    assert!(
        future.stdout.is_empty() && said.starts_with("--from is 2099-01-01 08:00:00.000 +00:00")
    );
}

#[test]
fn lag_includes_queues_without_an_offset() {
    let world = World::without_cluster();
    world.ok("up --topology 2m-noslave");
    world.ok("topic create Lag --queues 1 -b broker-a");
    until_ok(|| world.tried("produce Lag x --count 10"));
    world.ok("consume Lag --group late --from first --count 4 --pull");
    world.ok("topic create Lag --queues 2 --update");
    until_ok(|| match sum(&json(&world, "topic route Lag"), "readQueueNums") {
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
        assert_eq!(sum(&json(&world, line), key), 106, "{line}");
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
fn waiting_messages_are_found_by_their_ids() {
    let world = World::with_cluster();
    for (option, topic) in [
        ("--at 10m", "rmq_sys_wheel_timer"),
        ("--delay-level 18", "SCHEDULE_TOPIC_XXXX"),
        ("--transaction unknown", "RMQ_SYS_TRANS_HALF_TOPIC"),
    ] {
        let id = world.ok(&format!("produce Later x --key k {option} -o name"));
        for line in ["message get", "message get -t Later"] {
            assert_eq!(json(&world, &format!("{line} {}", id.trim()))["topic"], topic);
        }
        assert!(world.ok(&format!("mqadmin queryMsgByKey -t {topic} -k k")).contains(id.trim()));
        world.ok(&format!("mqadmin topicRoute -t {topic}"));
    }
    assert_eq!(world.ok("consume Later --exit-at-end"), "");
}

#[test]
fn the_state_in_an_offline_group_follows_from_its_offset() {
    let world = World::with_cluster();
    let ids = world.ok("produce Tracked x --count 2 --queue 0 -o name");
    world.ok("consume Tracked --group away --from first --count 1 --pull");
    let state = |id| json(&world, &format!("message get {id}"))["tracks"][0]["track"].clone();
    assert_eq!(ids.lines().map(state).collect::<Vec<_>>(), ["CONSUMED", "NOT_CONSUME_YET"]);
}

#[test]
fn a_listing_inflates_no_more_than_its_limit() {
    let world = World::with_cluster();
    let mut large = send(("Large", 0), 0, String::new()).with_body(deflate(&vec![b'x'; 4_000_000]));
    large.fields.set("sysFlag", DEFLATED_FLAGS.to_string());
    let answers = Peer::local(world.base_port()).ask_at_once(&vec![large; 70]);
    assert!(answers.iter().all(|answer| answer.code == 0));
    until("all are readable", || json(&world, "topic status Large")[0]["maxOffset"] == 70);
    assert!(world.tried("message list Large --count 70 -o name").unwrap_err().contains("256 MiB"));
    assert_eq!(
        world.ok("consume Large --from @62 --exit-at-end -f %o"),
        (62..70).map(|n| format!("{n}\n")).collect::<String>()
    );
}

#[test]
fn text_of_users_stays_text() {
    let world = World::with_cluster();
    let id = world.ok("produce Text a\x1b[2J --tag t\x1b[1m --key k\n1 -o name");
    assert_eq!(world.ok("consume Text --exit-at-end"), "a\x1b[2J\n");
    assert!(world.ok("message list Text").ends_with("t\\x1b[1m  k\\n1  a\\x1b[2J\n"));
    let shown = until_ok(|| world.tried(&format!("message get {}", id.trim())));
    assert!(!shown.contains('\x1b') && shown.contains(" k\\n1\n"), "{shown}");
    assert!(world.tried("topic status a|b").unwrap_err().contains("rmq topic create 'a|b'"));
    world.ok("group create a|b");
    world.ok("offset reset a|b Text --new --to-earliest --yes");
    assert!(world.ok("doctor").contains("`rmq group delete 'a|b'`"));
    assert!(world.rmq(&["kv", "put", "n", "k", "=v  "]).status.success());
    assert!(world.ok("kv list n -o csv").ends_with(",'=v  \n"));
}

#[test]
fn old_names_are_aliases() {
    let world = World::with_cluster();
    // The figures can change between two calls.
    until_ok(|| {
        let [old, new] = ["HOURS,IN", "OLDEST(h),IN/s"]
            .map(|names| world.ok(&format!("cluster list --columns {names}")));
        if old == new { Ok(()) } else { Err(format!("{old} differs from {new}")) }
    });
    assert_eq!(world.ok("completions bash --static"), world.ok("completions bash"));
}

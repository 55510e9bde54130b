//! Stores messages for a test, and reads them back.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Range;

use rmq_protocol::frame::Request;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

use crate::common::output::{assert_code, jsonl_rows, text, total};
use crate::common::processes::run_with_input;
use crate::support::connection::Peer;
use crate::support::requests::{field, request};
use crate::support::waiting::until_ok;
use crate::world::{World, assert_ends};

/// Sends `requests` to the first broker, one after the other. Each must succeed.
pub fn send_requests(world: &World, requests: impl IntoIterator<Item = Request>) {
    let mut peer = Peer::connect(world.broker().parse::<SocketAddr>().expect("an address"));
    for request in requests {
        let response = peer.ask(&request);
        assert_eq!(response.response_code(), ResponseCode::Success, "{:?}", response.remark);
    }
}

/// Returns the number of messages that `topic` has ever had, or 0 if the topic is unknown. If it was created
/// again, it must have one queue.
pub fn stored(world: &World, topic: &str) -> u64 {
    let status = format!("topic status {topic}");
    let end = total(world, &status, "maxOffset");
    let Ok(mut broker) =
        Peer::try_connect(world.broker().parse::<SocketAddr>().expect("an address"))
    else {
        return end;
    };
    let first =
        broker.ask(&request(RequestCode::GetMinOffset, &format!("topic={topic},queueId=0")));
    end.saturating_sub(field(&first, "rmqOrigin").map_or(0, i64::unsigned_abs))
}

/// Starts the only broker with an empty store. Its topics then begin at offset 0, as they do when Apache has
/// deleted them.
pub fn replace_store(world: &World) {
    let nodes = jsonl_rows(world, "ps");
    let broker = nodes.iter().find(|node| node["role"] == "broker").expect("a broker");
    world.ok("stop broker-a");
    std::fs::remove_dir_all(broker["store"].as_str().expect("a path")).unwrap();
    world.ok("start broker-a");
}

/// Waits until the queues of `topic` have `count` messages.
#[track_caller]
pub fn until_stored(world: &World, topic: &str, count: u64) {
    until_ok(|| match stored(world, topic) {
        found if found == count => Ok(()),
        found => Err(format!("{topic} has {found} of {count} messages")),
    });
}

/// Sends the messages with these `numbers` to a topic that has those before them.
pub fn produce_numbered(world: &World, topic: &str, numbers: Range<u64>) {
    let line =
        |n| format!("{{\"body\":{{\"n\":{n}}},\"tag\":\"t{}\",\"keys\":[\"k{n}\"]}}\n", n % 3);
    let input: String = numbers.clone().map(line).collect();
    assert_ends(
        &run_with_input(world, &format!("produce {topic} --input jsonl"), input.as_bytes()),
        0,
        "",
    );
    until_stored(world, topic, numbers.end);
}

/// The messages of each queue in their order, with the queues in the order of brokers and ids.
pub fn messages_by_queue(world: &World, topic: &str) -> Vec<Vec<String>> {
    let mut queues = BTreeMap::<_, Vec<_>>::new();
    for row in jsonl_rows(world, &format!("consume {topic} --exit-at-end")) {
        let content =
            ["msgId", "tag", "keys", "properties", "body"].map(|key| row[key].to_string());
        let queue = (row["brokerName"].to_string(), row["queueId"].as_u64());
        queues.entry(queue).or_default().push(content.join(" "));
    }
    queues.into_values().collect()
}

/// The ids of the messages that `group` still gets.
pub fn unconsumed_ids(world: &World, group: &str, topic: &str) -> Vec<String> {
    let line = format!("consume {topic} --group {group} --pull --no-commit --exit-at-end");
    let mut ids: Vec<_> =
        jsonl_rows(world, &line).iter().map(|row| row["msgId"].to_string()).collect();
    ids.sort();
    ids
}

/// Returns the bodies of all messages in a topic.
pub fn bodies(world: &World, topic: &str) -> Vec<String> {
    let read = world.rmq(&["consume", topic, "--exit-at-end", "-q"]);
    assert_code(&read, 0);
    text(&read.stdout).lines().map(str::to_owned).collect()
}

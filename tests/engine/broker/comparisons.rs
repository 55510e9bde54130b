//! Runs `rmq compare` on two brokers that differ in one detail. The command must not call them equal.

use rmq_namesrv::Running;
use rmq_protocol::frame::Request;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use serde_json::{Value, json};

use crate::broker::losses::{FIRST, Shop};
use crate::broker::replication::start_namesrv;
use crate::broker::support::TestClient;
use crate::support::node_process::command;
use crate::support::requests::{commit, request, send};
use crate::support::waiting::Wait;

/// A name server with one broker.
struct Side {
    address: String,
    shop: Shop,
    _namesrv: Running,
}

impl Side {
    async fn with(sends: impl IntoIterator<Item = Request>) -> Self {
        let namesrv = start_namesrv().await;
        let address = namesrv.local_addr().to_string();
        let shop = Shop::open(&format!("namesrvAddr={address}\n")).await;
        for send in sends {
            shop.ok(send).await;
        }
        shop.running.dispatched();
        let peer = TestClient::new(&address);
        let mut wait = Wait::begin();
        while peer.call(request(RequestCode::GetRouteInfoByTopic, "topic=T")).await.response_code()
            != ResponseCode::Success
        {
            wait.sleep("the topic is registered").await;
        }
        Self { address, shop, _namesrv: namesrv }
    }
}

fn message(id: usize) -> Request {
    send(FIRST, id, "order".to_owned())
}

/// Runs the quick form, which must fail. Returns the differences of the row about `part`.
async fn differences(source: Side, target: Side, part: &str) -> Value {
    let mut compare = command(source.shop.root.path());
    compare.args(["compare", "--from", &source.address, "--to", &target.address, "-o", "json"]);
    let output = tokio::task::block_in_place(|| compare.output()).unwrap();
    assert_eq!(output.status.code(), Some(1), "{}", String::from_utf8_lossy(&output.stderr));
    for side in [source, target] {
        side.shop.running.broker.stop().await;
    }
    let rows: Vec<Value> = serde_json::from_slice(&output.stdout).unwrap();
    rows.iter().find(|row| row["part"] == part).unwrap()["differences"].clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn another_flag_tag_key_or_property_is_a_change() {
    let mut copies = [0, 1, 2, 3].map(message);
    copies[0].fields.set("flag", "7");
    copies[1].fields.set("properties", "TAGS\u{1}other\u{2}UNIQ_KEY\u{1}1");
    copies[2].fields.set("properties", "TAGS\u{1}tag\u{2}UNIQ_KEY\u{1}2\u{2}KEYS\u{1}key");
    copies[3].fields.set("properties", "TAGS\u{1}tag\u{2}UNIQ_KEY\u{1}3\u{2}colour\u{1}red");
    let source = Side::with((0..4).map(message)).await;
    let target = Side::with(copies).await;
    assert_eq!(differences(source, target, "queue").await, json!(["4 changed"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn long_queues_of_equal_length_differ_if_one_end_does() {
    for replaced in [0, 39] {
        let source = Side::with((0..40).map(message)).await;
        let ids = (0..40).map(|id| if id == replaced { 99 } else { id });
        let target = Side::with(ids.map(message)).await;
        let expected = json!(["1 missing", "1 only in the target"]);
        assert_eq!(differences(source, target, "queue").await, expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_oldest_message_is_missing_unless_the_target_has_deleted_messages() {
    let source = Side::with((0..3).map(message)).await;
    let target = Side::with((1..3).map(message)).await;
    assert_eq!(differences(source, target, "queue").await, json!(["1 missing"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_would_skip_only_the_newest_message_is_found() {
    let source = Side::with([message(0), message(1), commit("g", FIRST, 1)]).await;
    let target = Side::with([message(0), message(1), commit("g", FIRST, 2)]).await;
    assert_eq!(differences(source, target, "group").await, json!(["1 would be skipped"]));
}

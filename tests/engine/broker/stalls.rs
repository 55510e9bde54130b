//! Tests what a broker knows about the members of a group, and about the cause of a stall. It asks no member.

use rmq_protocol::bodies::groups::heartbeat::{
    ConsumeType, HeartbeatData, MessageModel, SubscriptionData,
};
use rmq_protocol::frame::Request;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use serde_json::{Value, json};

use crate::broker::losses::{FIRST, SECOND, Shop, expect, survey};
use crate::broker::support::{TestClient, consumer};
use crate::support::requests::{commit, pull, request, send, set_policy};
use crate::support::waiting::in_task::until;

async fn join(shop: &Shop, heartbeat: &HeartbeatData) -> TestClient {
    let member = TestClient::new(&shop.running.address);
    member.heartbeat(heartbeat).await;
    member
}

/// The group `g` in a queue of `T`.
async fn queue(shop: &Shop, id: usize) -> Value {
    let group = survey(&shop.peer, "g").await;
    let topic = group["topics"].as_array().unwrap().iter().find(|own| own["topic"] == "T");
    topic.unwrap()["queues"][id].clone()
}

async fn cause(shop: &Shop, id: usize) -> Value {
    let queue = queue(shop, id).await;
    json!([queue["cause"], queue["holder"]])
}

#[tokio::test(flavor = "multi_thread")]
async fn the_pulls_and_locks_of_a_queue_show_what_its_oldest_message_waits_for() {
    let shop = Shop::open("").await;
    shop.fill(FIRST, 2).await;
    shop.fill(SECOND, 2).await;
    let listener = join(&shop, &consumer("listener", "g", &["T"])).await;
    assert_eq!(cause(&shop, 0).await, json!(["noOwner", null]));

    let queues = [
        json!({"topic": "T", "brokerName": shop.running.broker.config().broker_name, "queueId": 0}),
    ];
    let lock = json!({"consumerGroup": "g", "clientId": "killed", "mqSet": queues}).to_string();
    shop.ok(Request::of(RequestCode::LockBatchMq).with_body(lock.clone())).await;
    assert_eq!(cause(&shop, 0).await, json!(["lock", "killed"]));
    shop.ok(Request::of(RequestCode::UnlockBatchMq).with_body(lock)).await;

    listener.call(pull("g", FIRST, 0)).await;
    assert_eq!(cause(&shop, 0).await, json!(["listener", "listener"]));

    let mut heartbeat = consumer("puller", "g", &["T"]);
    heartbeat.consumer_data_set[0].consume_type = ConsumeType::Actively;
    let puller = join(&shop, &heartbeat).await;
    puller.call(pull("g", SECOND, 0)).await;
    assert_eq!(cause(&shop, 1).await, json!(["noCommit", "puller"]));
    shop.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_that_waits_for_a_limit_is_not_blamed_on_its_listener() {
    let shop = Shop::open("").await;
    for queue in [FIRST, SECOND] {
        shop.ok(send(queue, 0, "x".repeat(1000))).await;
    }
    shop.running.dispatched();
    shop.ok(set_policy("group g", "+rmq.limit.receiveBytes=1")).await;
    let member = join(&shop, &consumer("one", "g", &["T"])).await;
    member.call(pull("g", FIRST, 0)).await;
    let mut waiting = pull("g", SECOND, 0);
    waiting.fields.set("sysFlag", "6");
    waiting.fields.set("suspendTimeoutMillis", "1");
    assert_eq!(member.call(waiting).await.response_code(), ResponseCode::PullRetryImmediately);
    assert_eq!(cause(&shop, 1).await, json!(["rateLimit", null]));
    shop.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_message_in_the_listener_is_unblocked_and_not_a_rejected_one_before_it() {
    let shop = Shop::open("").await;
    shop.running.store("T", 0, b"unwanted", "TAGS\u{1}other\u{2}");
    shop.fill(FIRST, 2).await;
    let mut heartbeat = consumer("one", "g", &[]);
    heartbeat.consumer_data_set[0].subscription_data_set =
        vec![SubscriptionData::by_tags(&"T".into(), "tag", 1).unwrap()];
    let member = join(&shop, &heartbeat).await;
    member.call(pull("g", FIRST, 0)).await;
    assert_eq!(queue(&shop, 0).await["firstSelected"], 1);

    let unblock =
        |offset| request(51_125.into(), &format!("group=g,topic=T,queueId=0,offset={offset}"));
    assert_eq!(shop.peer.call(unblock(2)).await.response_code(), ResponseCode::SystemError);
    shop.ok(unblock(1)).await;
    until("the dead letter is stored", || shop.running.stored("%DLQ%g", 0).len() == 1).await;
    assert_eq!(shop.running.stored("%DLQ%g", 0)[0].body, "order");
    member.call(commit("g", FIRST, 0)).await;
    assert_eq!(queue(&shop, 0).await["next"], 2);
    shop.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_id_is_shared_only_if_both_connections_live() {
    let shop = Shop::open("").await;
    let heartbeat = consumer("same", "g", &["T"]);
    let first = join(&shop, &heartbeat).await;
    let second = join(&shop, &heartbeat).await;
    second.heartbeat(&heartbeat).await;
    assert_eq!(survey(&shop.peer, "g").await["sharedIds"], Value::Null, "it may have reconnected");
    first.heartbeat(&heartbeat).await;
    let group = survey(&shop.peer, "g").await;
    assert_eq!(group["sharedIds"].as_array().unwrap().len(), 2);
    assert_eq!(group["profiles"].as_array().unwrap().len(), 1);
    shop.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_has_no_lag_and_no_loss_only_if_none_of_its_members_shares_the_topic() {
    let shop = Shop::open("").await;
    shop.fill(FIRST, 3).await;
    shop.ok(commit("g", FIRST, 1)).await;
    let has_lag =
        async || survey(&shop.peer, "g").await["topics"].to_string().contains(r#""topic":"T""#);
    let mut heartbeat = consumer("one", "g", &["T"]);
    heartbeat.consumer_data_set[0].message_model = MessageModel::Broadcasting;
    let member = join(&shop, &heartbeat).await;
    assert!(!has_lag().await);
    member.heartbeat(&consumer("one", "g", &["T"])).await;
    let _other = join(&shop, &consumer("two", "g", &["U"])).await;
    assert!(has_lag().await, "the last heartbeat does not speak for all members");
    shop.expire().await;
    expect(&shop.peer, &["2 expired!"]).await;
    member.heartbeat(&consumer("one", "g", &["U"])).await;
    assert!(!has_lag().await);
    expect(&shop.peer, &["2 expired"]).await;
    shop.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_named_losses_are_acknowledged() {
    let shop = Shop::open("").await;
    shop.fill(FIRST, 3).await;
    shop.ok(commit("g", FIRST, 1)).await;
    shop.expire().await;
    for (selection, left) in [
        ("topic=U", "2 expired!"),
        ("topic=T,cause=stranded", "2 expired!"),
        ("topic=T,cause=expired", "2 expired"),
    ] {
        shop.ok(request(51_124.into(), &format!("group=g,until={},{selection}", i64::MAX))).await;
        expect(&shop.peer, &[left]).await;
    }
    shop.running.broker.stop().await;
}

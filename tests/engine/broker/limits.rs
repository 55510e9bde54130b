//! Tests how each kind of client meets a rate limit. One message uses up these limits for many minutes.

use crate::support::async_connection::AsyncPeer;
use rmq_protocol::frame::Request;
use rmq_protocol::grpc::shared::Code;
use rmq_protocol::names::QueueId;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use serde_json::Value;

use crate::broker::grpc_client::{Client, message};
use crate::broker::losses::{FIRST, SECOND, Shop, survey};
use crate::support::requests::{create_topic, pull, pulled, request, send, set_policy};
use crate::support::waiting::in_task::until;

fn large() -> Request {
    send(FIRST, 0, "x".repeat(1000))
}

#[tokio::test(flavor = "multi_thread")]
async fn producers_above_a_limit_are_refused_and_other_topics_go_on() {
    let shop = Shop::open("").await;
    for request in [create_topic("U"), set_policy("topic T", "+rmq.limit.sendBytes=1"), large()] {
        shop.ok(request).await;
    }
    let grpc = Client::connect(&shop.running, Some("producer")).await;
    let (refusal, code, _) = tokio::join!(
        shop.peer.call(large()),
        grpc.send(vec![message("T"); 2]),
        shop.fill(("U", 0), 3)
    );
    assert_eq!((refusal.response_code(), code), (ResponseCode::SystemBusy, Code::TooManyRequests));
    assert!(refusal.remark.unwrap().contains("topic T is limited to 1 bytes"));
    assert_eq!(first_limit(&shop).await["refused"], 2);
    assert_eq!(shop.running.stored("T", 0).len() + shop.running.stored("T", 1).len(), 1);
    shop.ok(set_policy("topic T", "-rmq.limit.sendBytes")).await;
    shop.ok(large()).await;
    shop.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn consumers_wait_where_they_are_and_other_groups_go_on() {
    let shop = Shop::open("").await;
    for request in [large(), large(), set_policy("group g", "+rmq.limit.receiveBytes=1")] {
        shop.ok(request).await;
    }
    shop.running.dispatched();
    let ask = async |request| {
        pulled(&shop.peer.call(request).await).map(|(next, messages)| (next, messages.len()))
    };
    let waiting = |ms: &str| {
        let mut request = pull("g", FIRST, 1);
        request.fields.set("sysFlag", "6");
        request.fields.set("suspendTimeoutMillis", ms);
        request
    };
    assert_eq!(ask(pull("g", FIRST, 0)).await, Some((1, 1)));
    let meanwhile = async {
        assert_eq!(ask(waiting("200")).await, Some((1, 0)));
        assert_eq!(
            shop.peer.call(pull("g", FIRST, 1)).await.response_code(),
            ResponseCode::SystemBusy,
            "not the end of the queue"
        );
        let pop = "consumerGroup=g,topic=T,queueId=0,maxMsgNums=1,invisibleTime=600000,pollTime=100,bornTime=0,initMode=0";
        assert_eq!(
            shop.peer.call(request(RequestCode::PopMessage, pop)).await.response_code(),
            ResponseCode::POLLING_TIMEOUT
        );
        assert_eq!(ask(pull("other", FIRST, 0)).await, Some((2, 2)));
        assert_eq!(survey(&shop.peer, "g").await["limits"][0]["reached"], true);
        shop.ok(set_policy("group g", "-rmq.limit.receiveBytes")).await;
    };
    assert_eq!(tokio::join!(ask(waiting("600000")), meanwhile).0, Some((2, 1)));
    shop.running.broker.stop().await;
}

async fn first_limit(shop: &Shop) -> Value {
    let all: Value =
        serde_json::from_slice(shop.ok(Request::of(51_132.into())).await.body()).unwrap();
    all["entries"][0]["limits"][0].clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn oneway_sends_wait_in_order_and_hold_up_nothing_else_of_their_connection() {
    let shop = Shop::open("").await;
    for request in [create_topic("U"), set_policy("topic T", "+rmq.limit.sendBytes=1")] {
        shop.ok(request).await;
    }
    let mut producer = AsyncPeer::connect(&shop.running.address).await;
    for number in 0..300 {
        producer.write(&send(FIRST, number, "x".repeat(1000)).encode(1, true)).await;
    }
    assert_eq!(
        producer.ask(&send(("U", 0), 0, "other".to_owned()), 2).await.response_code(),
        ResponseCode::Success
    );
    producer.leave().await;
    assert_eq!(shop.running.stored("T", 0).len(), 1);
    assert_eq!(first_limit(&shop).await["slowed"], 299);
    shop.ok(set_policy("topic T", "-rmq.limit.sendBytes")).await;
    until("all are stored", || shop.running.stored("T", 0).len() == 300).await;
    assert!(shop.running.stored("T", 0).iter().map(|message| message.flag).eq(0..300));
    shop.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn oneway_sends_beyond_the_memory_are_counted_and_a_stop_stores_the_others() {
    const SMALL_FILES: &str = "mappedFileSizeCommitLog=16777216\n";
    let shop = Shop::open(SMALL_FILES).await;
    shop.ok(set_policy("topic T", "+rmq.limit.sendBytes=1")).await;
    let mut flood = AsyncPeer::connect(&shop.running.address).await;
    let huge = send(FIRST, 0, "x".repeat(4_000_000)).encode(1, true);
    for _ in 0..20 {
        flood.write(&huge).await;
    }
    let mut modest = AsyncPeer::connect(&shop.running.address).await;
    for producer in [&mut flood, &mut modest] {
        producer.ask(&Request::of(RequestCode::GetSystemTopicListFromBroker), 2).await;
    }
    modest.write(&send(SECOND, 0, "x".repeat(4_000_000)).encode(1, true)).await;
    modest.ask(&Request::of(RequestCode::GetSystemTopicListFromBroker), 2).await;
    // One is stored, and 16 fit into half of the memory.
    assert_eq!(first_limit(&shop).await["dropped"], 3);
    let shop = shop.restart(SMALL_FILES).await;
    let ends = [0, 1].map(|id| shop.running.broker.store().max_offset("T", QueueId(id)).0);
    assert_eq!(ends, [17, 1]);
    shop.running.broker.stop().await;
}

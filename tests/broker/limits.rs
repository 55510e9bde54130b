//! Tests how each kind of client meets a rate limit. One message uses up these limits for many minutes.

use crate::broker::support::Raw;
use rmq::engine::protocol::grpc::definition::Code;
use rmq::engine::protocol::request::table::RequestCode;
use rmq::engine::remoting::frame::Request;
use serde_json::Value;

use crate::broker::grpc_client::{Client, message};
use crate::broker::losses::{FIRST, Shop, survey};
use crate::support::requests::{create_topic, pull, pulled, request, send, set_policy};
use crate::support::waiting::in_task::until;

fn large() -> Request {
    send(FIRST, 0, "x".repeat(1000))
}

#[tokio::test(flavor = "multi_thread")]
async fn producers_are_refused_only_if_they_learn_of_it() {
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
    assert_eq!((refusal.code, code), (2, Code::TooManyRequests));
    assert!(refusal.remark.unwrap().contains("topic T is limited to 1 bytes"));
    let mut oneway = Raw::connect(&shop.running.address).await;
    oneway.write(&large().encode(1, true)).await;
    until("the send without an answer is stored", || shop.running.stored("T", 0).len() == 2).await;
    let all: Value =
        serde_json::from_slice(shop.ok(Request::bare(51_132.into())).await.body()).unwrap();
    assert_eq!(all["entries"][0]["limits"][0]["refused"], 2);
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
        assert_eq!(shop.peer.call(pull("g", FIRST, 1)).await.code, 2, "not the end of the queue");
        let pop = "consumerGroup=g,topic=T,queueId=0,maxMsgNums=1,invisibleTime=600000,pollTime=100,bornTime=0,initMode=0";
        assert_eq!(shop.peer.call(request(RequestCode::PopMessage, pop)).await.code, 210);
        assert_eq!(ask(pull("other", FIRST, 0)).await, Some((2, 2)));
        assert_eq!(survey(&shop.peer, "g").await["limits"][0]["reached"], true);
        shop.ok(set_policy("group g", "-rmq.limit.receiveBytes")).await;
    };
    assert_eq!(tokio::join!(ask(waiting("600000")), meanwhile).0, Some((2, 1)));
    shop.running.broker.stop().await;
}

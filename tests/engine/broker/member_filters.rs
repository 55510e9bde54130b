//! Tests consumer groups whose members subscribe differently, as during a rolling deployment.

use rmq_protocol::bodies::groups::heartbeat::SubscriptionData;
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::headers::messages::pop::{AckMessageHeader, PopMessageResponseHeader};
use rmq_protocol::message::received::decode_records;
use rmq_protocol::names::QueueId;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

use crate::broker::failing_disk::message;
use crate::broker::losses::{FIRST, SMALL, Shop, expect, survey};
use crate::broker::support::{TestBroker, TestClient, consumer};
use crate::support::requests::{commit, field, pull, pulled, request};
use crate::support::waiting::in_task::until;

/// A member of the group `g` for the topic `T`, with a connection of its own.
pub struct Member {
    peer: TestClient,
    name: &'static str,
    filter: &'static str,
    in_order: bool,
    unacknowledged: Vec<AckMessageHeader>,
}

fn bodies(answer: &Frame) -> String {
    let messages = decode_records(answer.body_bytes()).0;
    Vec::from_iter(messages.iter().map(|own| String::from_utf8_lossy(&own.body))).join(" ")
}

impl Member {
    /// A `filter` with `>` is an SQL92 expression.
    pub async fn join(broker: &TestBroker, name: &'static str, filter: &'static str) -> Self {
        let peer = TestClient::new(&broker.address);
        let member = Self { peer, name, filter, in_order: false, unacknowledged: Vec::new() };
        let mut heartbeat = consumer(name, "g", &[]);
        let mut subscription = SubscriptionData::by_tags(&"T".into(), filter, 1).unwrap();
        subscription.expression_type = member.filter_type().to_owned();
        heartbeat.consumer_data_set[0].subscription_data_set.push(subscription);
        member.peer.heartbeat(&heartbeat).await;
        member
    }

    fn filter_type(&self) -> &'static str {
        if self.filter.contains('>') { "SQL92" } else { "TAG" }
    }

    async fn leave(&self) {
        let fields = format!("clientID={},consumerGroup=g", self.name);
        assert_eq!(
            self.peer.call(request(RequestCode::UnregisterClient, &fields)).await.response_code(),
            ResponseCode::Success
        );
    }

    /// Returns the bodies, with spaces between them. They are invisible for a minute.
    pub async fn receive(&mut self) -> String {
        self.receive_within(0).await
    }

    async fn receive_within(&mut self, ms: i64) -> String {
        let fields = format!(
            "consumerGroup=g,topic=T,queueId=-1,maxMsgNums=32,invisibleTime=60000,pollTime={ms},\
             bornTime=0,initMode=0,order={},expType={},exp={}",
            self.in_order,
            self.filter_type(),
            self.filter
        );
        let answer = self.peer.call(request(RequestCode::PopMessage, &fields)).await;
        assert!(
            [ResponseCode::Success, ResponseCode::POLLING_TIMEOUT]
                .contains(&answer.response_code()),
            "{:?}",
            answer.remark
        );
        let reply: PopMessageResponseHeader = answer.header().unwrap();
        for message in decode_records(answer.body_bytes()).0 {
            self.unacknowledged.push(AckMessageHeader {
                consumer_group: "g".into(),
                topic: "T".into(),
                queue_id: message.queue_id,
                extra_info: reply.handle_of(&message, "broker-a").to_string(),
                offset: message.queue_offset,
            });
        }
        bodies(&answer)
    }

    pub async fn acknowledge(&mut self) {
        for header in std::mem::take(&mut self.unacknowledged) {
            assert_eq!(
                self.peer
                    .call(Request::with_header(RequestCode::AckMessage, &header))
                    .await
                    .response_code(),
                ResponseCode::Success
            );
        }
    }

    /// Pulls as a push consumer does, which names no filter.
    async fn pull(&self, offset: i64) -> Frame {
        let mut request = pull("g", FIRST, offset);
        request.fields.set("sysFlag", "0");
        self.peer.call(request).await
    }
}

/// Sends messages such as `paid1`: a tag, and a digit that is also the property `amount`.
async fn send_all(shop: &Shop, bodies: &str) {
    for body in bodies.split(' ') {
        let (tag, digit) = body.split_at(body.len() - 1);
        shop.ok(message(body, &format!("TAGS\u{1}{tag}\u{2}amount\u{1}{digit}"))).await;
    }
    shop.running.dispatched();
}

fn committed(shop: &Shop) -> i64 {
    shop.running.broker.offsets().get("g", "T", QueueId(0)).unwrap().0
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_goes_to_the_member_that_wants_it() {
    let shop = Shop::open("enablePropertyFilter=true\n").await;
    let mut old = Member::join(&shop.running, "old", "paid").await;
    let mut new = Member::join(&shop.running, "new", "paid || refunded").await;
    let mut large = Member::join(&shop.running, "large", "amount > 7").await;
    send_all(&shop, "paid1 refunded2 lost3 paid4 lost8 refunded5").await;
    assert_eq!(old.receive().await, "paid1 paid4");
    assert_eq!(old.receive().await, "");
    assert_eq!(new.receive().await, "refunded2 refunded5");
    assert_eq!(large.receive().await, "lost8");
    for member in [&mut old, &mut new, &mut large] {
        member.acknowledge().await;
    }
    assert_eq!(committed(&shop), 6);
    expect(&shop.peer, &[]).await;
    shop.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_overrides_the_heartbeat_of_its_member() {
    let shop = Shop::open("").await;
    let mut old = Member::join(&shop.running, "old", "paid").await;
    let mut changed = Member::join(&shop.running, "changed", "paid").await;
    changed.filter = "refunded";
    assert_eq!(changed.receive().await, "");
    send_all(&shop, "refunded1 paid2").await;
    assert_eq!(old.receive().await, "paid2");
    assert_eq!(changed.receive().await, "refunded1");
    shop.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_with_different_filters_keep_the_order_and_wake_each_other() {
    let shop = Shop::open("").await;
    let mut payments = Member::join(&shop.running, "payments", "paid").await;
    let mut refunds = Member::join(&shop.running, "refunds", "refunded").await;
    payments.in_order = true;
    refunds.in_order = true;
    send_all(&shop, "paid1 refunded2 paid3").await;
    assert_eq!(refunds.receive().await, "");
    let first_payment = async {
        assert_eq!(payments.receive().await, "paid1");
        payments.acknowledge().await;
        assert_eq!(payments.receive().await, "");
    };
    assert_eq!(tokio::join!(refunds.receive_within(600_000), first_payment).0, "refunded2");
    assert_eq!(tokio::join!(payments.receive_within(600_000), refunds.acknowledge()).0, "paid3");
    shop.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_whose_last_member_has_left_is_in_the_ledger() {
    let shop = Shop::open("").await;
    let mut old = Member::join(&shop.running, "old", "paid").await;
    let new = Member::join(&shop.running, "new", "paid || refunded").await;
    old.in_order = true;
    send_all(&shop, "refunded1 paid2").await;
    assert_eq!(old.receive().await, "");
    assert_eq!(tokio::join!(old.receive_within(600_000), new.leave()).0, "paid2");
    old.acknowledge().await;
    send_all(&shop, "refunded3").await;
    assert_eq!((old.receive().await, committed(&shop)), (String::new(), 3));
    expect(&shop.peer, &["1 filtered!"]).await;
    shop.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_restart_the_first_member_skips_nothing_that_a_later_one_wants() {
    let shop = Shop::open("").await;
    let mut old = Member::join(&shop.running, "old", "paid").await;
    let _new = Member::join(&shop.running, "new", "paid || refunded").await;
    send_all(&shop, "refunded1").await;
    assert_eq!(old.receive().await, "");
    let shop = shop.restart("").await;
    send_all(&shop, "refunded2 paid3").await;
    assert_eq!(Member::join(&shop.running, "old", "paid").await.receive().await, "paid3");
    let mut new = Member::join(&shop.running, "new", "paid || refunded").await;
    assert_eq!(new.receive().await, "refunded1 refunded2");
    shop.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn saved_filters_wait_for_the_first_member_however_late_it_returns() {
    const HOUR_MS: i64 = 3_600_000;
    let shop = Shop::open("").await;
    let mut old = Member::join(&shop.running, "old", "paid").await;
    let _new = Member::join(&shop.running, "new", "paid || refunded").await;
    send_all(&shop, "refunded1").await;
    assert_eq!(old.receive().await, "");
    shop.running.broker.stop().await;

    // No member returns before the next restart.
    let (unused, clock) = TestBroker::start_gated(shop.root.path(), SMALL).await;
    clock.skip(HOUR_MS);
    unused.broker.stop().await;

    let (running, clock) = TestBroker::start_gated(shop.root.path(), SMALL).await;
    clock.skip(HOUR_MS);
    assert_eq!(Member::join(&running, "old", "paid").await.receive().await, "");
    let mut new = Member::join(&running, "new", "paid || refunded").await;
    assert_eq!(new.receive().await, "refunded1");
    running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_request_takes_no_message_after_its_member_has_left() {
    let shop = Shop::open("").await;
    let leaving = Member::join(&shop.running, "leaving", "*").await;
    let fields = "consumerGroup=g,topic=T,queueId=-1,maxMsgNums=1,invisibleTime=600000,pollTime=600000,bornTime=0,initMode=0";
    let goodbye = async {
        let waiting = || request(RequestCode::PollingInfo, "consumerGroup=g,topic=T,queueId=-1");
        while field(&shop.ok(waiting()).await, "pollingNum") != Some(1) {}
        leaving.leave().await;
        send_all(&shop, "paid1").await;
    };
    assert_eq!(
        tokio::join!(leaving.peer.call(request(RequestCode::PopMessage, fields)), goodbye)
            .0
            .response_code(),
        ResponseCode::POLLING_TIMEOUT
    );
    assert_eq!(Member::join(&shop.running, "staying", "*").await.receive().await, "paid1");
    shop.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_ledger_counts_what_the_owner_of_a_queue_rejects_and_another_member_wants() {
    let shop = Shop::open("").await;
    let new = Member::join(&shop.running, "new", "paid || refunded").await;
    let old = Member::join(&shop.running, "old", "paid").await;
    send_all(&shop, "lost1 refunded2 paid3 refunded4 lost5").await;
    assert_eq!(bodies(&new.pull(0).await), "refunded2 paid3 refunded4");
    expect(&shop.peer, &[]).await;
    for _ in 0..2 {
        assert_eq!(bodies(&old.pull(0).await), "paid3");
    }
    let only_foreign = old.pull(3).await;
    assert_eq!(
        (only_foreign.response_code(), pulled(&only_foreign).unwrap().0),
        (ResponseCode::PullRetryImmediately, 5)
    );
    expect(&shop.peer, &["2 filtered!"]).await;
    let stored = shop.running.stored("T", 0)[1].store_timestamp.0;
    assert_eq!(survey(&shop.peer, "g").await["filteredSince"]["T"], stored);

    old.peer.disconnect().await;
    until("the old member is gone", || shop.running.broker.consumers().members("g").len() == 1)
        .await;
    let mut consumed = commit("g", FIRST, 5);
    consumed.fields.set("isProgress", "true");
    shop.ok(consumed).await;
    let replay = format!("topic=T,group=g,timestamp={},isForce=false", stored - 1);
    shop.ok(request(RequestCode::InvokeBrokerToResetOffset, &replay)).await;
    assert!(committed(&shop) <= 1);
    expect(&shop.peer, &[]).await;
    shop.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_pulls_gets_its_own_filter_after_another_one_has_left() {
    let shop = Shop::open("").await;
    let canary = Member::join(&shop.running, "canary", "paid").await;
    let staying = Member::join(&shop.running, "staying", "paid || refunded").await;
    canary.leave().await;
    send_all(&shop, "refunded1 paid2").await;
    assert_eq!(bodies(&staying.pull(0).await), "refunded1 paid2");
    shop.running.broker.stop().await;
}

//! Tests the cases in which Apache RocketMQ loses or hides messages without a word.

use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::lists::KvTable;
use rmq_protocol::frame::Request;
use rmq_protocol::names::{QueueId, dead_letter_topic};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_util::clock::TimestampMs;

use crate::broker::losses::{FIRST, SECOND, Shop};
use crate::broker::replication::start_namesrv;
use crate::broker::support::{TestBroker, TestClient, consumer};
use crate::support::requests::{
    commit, committed, create_topic, field, pull, pulled, request, send,
};
use crate::support::waiting::in_task::until;

fn with(mut request: Request, fields: &[(&'static str, &str)]) -> Request {
    fields.iter().for_each(|(name, value)| request.fields.set(*name, *value));
    request
}

fn send_with(topic: &str, properties: &str) -> Request {
    with(
        send((topic, 0), 0, "order".to_owned()),
        &[("properties", &properties.replace('=', "\u{1}").replace(',', "\u{2}"))],
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_with_an_offset_begins_other_queues_where_they_ended_at_its_start() {
    let shop = Shop::open("").await;
    shop.fill(FIRST, 1).await;
    shop.fill(SECOND, 1).await;
    shop.expire().await;
    shop.fill(SECOND, 2).await;
    shop.peer.heartbeat(&consumer("one", "g", &["T"])).await;
    assert_eq!(
        shop.peer.call(committed("g", FIRST)).await.response_code(),
        ResponseCode::QueryNotFound
    );
    shop.ok(commit("g", FIRST, 1)).await;
    shop.fill(SECOND, 4).await;
    assert_eq!(field(&shop.ok(committed("g", SECOND)).await, "offset"), Some(3));
    let shop = shop.restart("").await;
    assert_eq!(
        field(&shop.ok(committed("g", SECOND)).await, "offset"),
        Some(1),
        "in doubt, at the first message"
    );
    shop.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_of_a_removed_delay_level_are_delivered_in_time() {
    let shop = Shop::open("messageDelayLevel=1s 2s 3s\n").await;
    shop.ok(send_with("T", "DELAY=3")).await;
    let shop = shop.restart("messageDelayLevel=1s\n").await;
    until("the message is delivered", || shop.running.stored("T", 0).len() == 1).await;
    let [sent, delivered] = [("SCHEDULE_TOPIC_XXXX", 2), FIRST]
        .map(|(topic, id)| shop.running.stored(topic, id)[0].store_timestamp);
    assert!(delivered.since(sent) >= 3000);
    shop.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_letter_has_no_delay_and_always_fits() {
    let shop = Shop::open("").await;
    shop.ok(create_topic("%RETRY%g")).await;
    shop.ok(with(send_with("%RETRY%g", "DELAY=18"), &[("reconsumeTimes", "17")])).await;
    shop.ok(send_with("T", &format!("large={}", "x".repeat(32_730)))).await;
    shop.fill(SECOND, 1).await;
    let long = "g".repeat(200);
    for (group, queue, letters) in [("g", 0, 2), (&*long, 1, 1)] {
        let at = shop.running.stored("T", queue)[0].physical_offset;
        let back = |level| {
            request(
                RequestCode::ConsumerSendMsgBack,
                &format!("offset={at},group={group},delayLevel={level},unitMode=false"),
            )
        };
        assert_eq!(
            shop.peer.call(back(1)).await.response_code(),
            ResponseCode::SystemError,
            "the consumer keeps a retry that does not fit"
        );
        shop.ok(back(-1)).await;
        until("the dead letters are stored", || {
            shop.running.stored(&dead_letter_topic(group), 0).len() == letters
        })
        .await;
    }
    let letter = &shop.running.stored("%DLQ%g", 0)[1];
    assert_eq!(
        (letter.property("large").map(str::len), letter.property("RETRY_TOPIC")),
        (Some(32_730), Some("T"))
    );
    shop.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_retry_that_does_not_fit_becomes_a_dead_letter() {
    let root = tempfile::tempdir().unwrap();
    let (running, clock) = TestBroker::start_gated(root.path(), "").await;
    let shop = Shop { peer: TestClient::new(&running.address), root, running };
    shop.ok(create_topic("T")).await;
    shop.ok(send_with("T", &format!("large={}", "x".repeat(32_730)))).await;
    shop.running.dispatched();
    clock.skip(31_000);
    let at = shop.running.stored("T", 0)[0].physical_offset;
    let fields = format!("offset={at},group=g,delayLevel=1,unitMode=false");
    shop.ok(request(RequestCode::ConsumerSendMsgBack, &fields)).await;
    until("it is a dead letter", || shop.running.stored("%DLQ%g", 0).len() == 1).await;
    shop.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_round_without_a_producer_is_no_check() {
    let shop =
        Shop::open("transactionCheckInterval=10\ntransactionTimeOut=1\ntransactionCheckMax=1\n")
            .await;
    for age_hours in [0, 25] {
        let born = (TimestampMs::now().0 - age_hours * 3_600_000).to_string();
        shop.ok(with(
            send_with("T", &format!("TRAN_MSG=true,PGROUP=P,UNIQ_KEY={age_hours}")),
            &[("sysFlag", "4"), ("bornTimestamp", &born)],
        ))
        .await;
    }
    let given_up = || shop.running.stored("TRANS_CHECK_MAX_TIME_TOPIC", 0);
    until("ten rounds pass", || {
        shop.running.stored("RMQ_SYS_TRANS_HALF_TOPIC", 0).len() > 10 && !given_up().is_empty()
    })
    .await;
    assert_eq!(given_up().iter().map(|message| message.message_id()).collect::<Vec<_>>(), ["25"]);
    let mut producer = TestClient::new(&shop.running.address);
    producer
        .call(
            Request::of(RequestCode::HeartBeat)
                .with_body(r#"{"clientID":"p","producerDataSet":[{"groupName":"P"}]}"#),
        )
        .await;
    assert_eq!(producer.pushed().await.request_code(), RequestCode::CheckTransactionState);
    shop.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_longest_message_fits_into_the_answer_to_a_pull() {
    let shop = Shop::open("maxMessageSize=33554432\nmappedFileSizeCommitLog=67108864\n").await;
    let longest = (16 << 20) - (128 << 10);
    assert_eq!(
        shop.peer.call(send(FIRST, 0, "x".repeat(longest + 1))).await.response_code(),
        ResponseCode::MessageIllegal
    );
    shop.ok(send(FIRST, 0, "x".repeat(longest))).await;
    shop.running.dispatched();
    assert_eq!(pulled(&shop.ok(pull("g", FIRST, 0)).await).unwrap().1[0].body.len(), longest);
    shop.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_tells_when_its_certificate_expires() {
    let files = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/remoting/certificates/server");
    let shop = Shop::open(&format!("tls.test.mode.enable=false\ntls.server.keyPath={files}.key\ntls.server.certPath={files}.pem\n")).await;
    let figures = <KvTable as Body>::decode(
        shop.ok(Request::of(RequestCode::GetBrokerRuntimeInfo)).await.body(),
    )
    .unwrap()
    .table;
    let end: jiff::Timestamp = "2126-10-28T07:59:03Z".parse().unwrap();
    assert_eq!(figures["certificateExpires"], end.as_millisecond().to_string());
    shop.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn added_queues_and_brokers_begin_at_their_first_message() {
    let namesrv = start_namesrv().await;
    let names = format!("namesrvAddr={}\nbrokerName=", namesrv.local_addr());
    let [old, new] =
        [Shop::open(&format!("{names}old")).await, Shop::open(&format!("{names}new")).await];
    old.ok(create_topic("U")).await;
    old.ok(commit("g", ("U", 0), 0)).await;
    old.peer.heartbeat(&consumer("one", "only-online", &["U"])).await;
    for shop in [&old, &new] {
        shop.ok(with(create_topic("U"), &[("readQueueNums", "3")])).await;
        let offsets = ["g", "only-online"]
            .map(|group| shop.running.broker.offsets().get(group, "U", QueueId(2)).map(|at| at.0));
        assert_eq!(offsets, [Some(0), None]);
    }
    for shop in [old, new] {
        shop.running.broker.stop().await;
    }
}

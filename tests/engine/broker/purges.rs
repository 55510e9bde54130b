//! Tests that purged messages are out of reach. The model tests add crashes and failovers.

use rmq_protocol::frame::Request;
use rmq_protocol::message::received::decode_records;
use rmq_protocol::names::QueueId;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_store::Moment;
use rmq_util::clock::TimestampMs;
use serde_json::{Value, json};

use crate::broker::losses::{FIRST, SECOND, SMALL, Shop, expect};
use crate::broker::replication::slave_of;
use crate::broker::support::{TestBroker, TestClient, consumer};
use crate::support::requests::{commit, field, pull, pulled, purge, request, send, set_policy};
use crate::support::waiting::Wait;
use crate::support::waiting::in_task::until;

fn offsets(shop: &Shop, (topic, id): (&str, i32)) -> Vec<i64> {
    shop.running.stored(topic, id).iter().map(|message| message.queue_offset.0).collect()
}

async fn misses_purges(peer: &TestClient) -> bool {
    let figures = peer.call(Request::of(RequestCode::GetBrokerRuntimeInfo)).await;
    assert_eq!(figures.response_code(), ResponseCode::Success, "{:?}", figures.remark);
    String::from_utf8_lossy(figures.body()).contains("purgesMissed")
}

#[tokio::test(flavor = "multi_thread")]
async fn no_request_finds_a_purged_message_even_after_a_rebuild() {
    let mut shop = Shop::open("").await;
    shop.fill(FIRST, 5).await;
    shop.ok(commit("g", FIRST, 1)).await;
    shop.ok(set_policy("group g", "+rmq.keepUnread=*")).await;
    let at = shop.running.stored("T", 0)[2].physical_offset;
    let queries = [
        request(RequestCode::ViewMessageById, &format!("offset={at}")),
        request(
            RequestCode::QueryMessage,
            &format!("topic=T,key=2,maxNum=9,beginTimestamp=0,endTimestamp={}", i64::MAX),
        ),
        pull("g", FIRST, 2),
    ];
    let preview: Value =
        serde_json::from_slice(shop.ok(request(51_130.into(), "topic=T,offset=3")).await.body())
            .unwrap();
    assert_eq!(preview["unread"], json!([{"group": "g", "messages": 2, "isKept": true}]));
    for wrong in [
        "topic=T,offset=x",
        "topic=T,timestamp=",
        "topic=T,queueId=7",
        "topic=U",
        "topic=SCHEDULE_TOPIC_XXXX",
    ] {
        assert_ne!(
            shop.peer.call(purge(wrong)).await.response_code(),
            ResponseCode::Success,
            "{wrong}"
        );
    }
    for query in &queries {
        assert!(!shop.ok(query.clone()).await.body().is_empty());
    }
    shop.ok(purge("topic=T,offset=3")).await;
    for _ in 0..2 {
        for query in &queries {
            assert!(shop.peer.call(query.clone()).await.body().is_empty());
        }
        assert_eq!(offsets(&shop, FIRST), [3, 4]);
        expect(&shop.peer, &["2 purged"]).await;
        shop.running.broker.stop().await;
        ["consumequeue", "index"]
            .iter()
            .for_each(|name| std::fs::remove_dir_all(shop.root.path().join(name)).unwrap());
        shop = shop.restart("").await;
    }
    assert_eq!(decode_records(shop.pop(1).await.body_bytes()).0[0].queue_offset.0, 3);
    shop.peer.heartbeat(&consumer("one", "g", &["T"])).await;
    let answer = shop.peer.call(pull("g", FIRST, 1)).await;
    assert_eq!(
        (answer.response_code(), field(&answer, "nextBeginOffset")),
        (ResponseCode::PullRetryImmediately, Some(3)),
        "a member keeps its queue"
    );
    assert_eq!(
        shop.peer.call(pull("g", FIRST, -1)).await.response_code(),
        ResponseCode::PullOffsetMoved,
        "as with Apache"
    );
    shop.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_purge_takes_retries_and_waiting_messages_but_no_dead_letters() {
    let shop = Shop::open("messageDelayLevel=1s 1h\n").await;
    shop.fill(FIRST, 1).await;
    shop.ok(commit("g", FIRST, 1)).await;
    let at = shop.running.stored("T", 0)[0].physical_offset;
    let send_back = |level| {
        request(
            RequestCode::ConsumerSendMsgBack,
            &format!("group=g,offset={at},delayLevel={level}"),
        )
    };
    let mut delayed = send(FIRST, 1, "later".to_owned());
    delayed.fields.set("properties", "DELAY\u{1}2\u{2}");
    for request in [send_back(1), send_back(2), send_back(-1), delayed] {
        shop.ok(request).await;
    }
    let retries = ("%RETRY%g", 0);
    until("the first retry is due", || offsets(&shop, retries) == [0]).await;
    shop.ok(purge("topic=T")).await;
    shop.ok(send_back(-1)).await;
    assert_eq!(offsets(&shop, ("%DLQ%g", 0)), [0]);
    let (next, messages) = pulled(&shop.peer.call(pull("g", retries, 0)).await).unwrap();
    assert_eq!((next, messages.len()), (1, 0));
    expect(&shop.peer, &["1 purged", "2 purged"]).await;
    shop.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_purge_spares_a_new_topic_whose_predecessor_apache_has_deleted() {
    let shop = Shop::open("").await;
    shop.fill(FIRST, 2).await;
    shop.fill(SECOND, 2).await;
    shop.ok(purge("topic=T")).await;
    tokio::task::block_in_place(|| shop.running.broker.store().remove_topics(&["T"])).unwrap();
    shop.fill(FIRST, 3).await;
    shop.fill(SECOND, 1).await;
    shop.running.broker.stop().await;
    let files = shop.root.path().read_dir().unwrap().map(Result::unwrap);
    let lists = files.filter(|file| file.file_name().to_string_lossy().starts_with("deleted"));
    assert_eq!(lists.inspect(|file| std::fs::remove_file(file.path()).unwrap()).count(), 2);
    let shop = shop.restart("").await;
    assert_eq!((offsets(&shop, FIRST), offsets(&shop, SECOND)), (vec![0, 1, 2], vec![0]));
    shop.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_purge_reaches_a_queue_that_is_written_after_its_note() {
    let shop = Shop::open("").await;
    let root = tempfile::tempdir().unwrap();
    let role = slave_of(&shop.running.replication_address());
    let slave = TestBroker::start(root.path(), &format!("{SMALL}{role}")).await;
    let obstacle = root.path().join("consumequeue/T");
    std::fs::create_dir_all(obstacle.parent().unwrap()).unwrap();
    std::fs::write(&obstacle, "").unwrap();
    shop.fill(FIRST, 3).await;
    shop.ok(purge("topic=T,offset=2")).await;
    let peer = TestClient::new(&slave.address);
    let mut wait = Wait::begin();
    while !misses_purges(&peer).await {
        wait.sleep("the slave reports that the purge has to wait").await;
    }
    std::fs::remove_file(obstacle).unwrap();
    until("the slave purges", || slave.broker.store().min_offset("T", QueueId(0)).0 == 2).await;
    slave.broker.stop().await;
    shop.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_purge_takes_what_only_another_copy_still_has() {
    for (bound, left) in [("", &[][..]), (",timestamp=1", &[2]), (",offset=1", &[1, 2])] {
        let shop = Shop::open("").await;
        shop.fill(FIRST, 2).await;
        shop.fill(SECOND, 1).await;
        let file = shop.expire_first_file();
        if !left.is_empty() {
            shop.fill(FIRST, 1).await;
        }
        shop.ok(purge(&format!("topic=T,queueId=0{bound}"))).await;
        let shop = shop.with_first_file(&file).await;
        assert_eq!(offsets(&shop, FIRST), left, "{bound}");
        assert_eq!(offsets(&shop, SECOND), [0]);
        shop.running.broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_file_goes_early_only_when_all_its_messages_are_purged() {
    let shop = Shop::open("").await;
    shop.fill(SECOND, 1).await;
    (0..3).for_each(|_| _ = shop.running.store("T", 0, &[0; 100_000], ""));
    let store = &shop.running.broker.store();
    for (fields, files) in
        [("topic=T,queueId=0,offset=1", 0), ("topic=T,queueId=1", 1), ("topic=T", 2)]
    {
        shop.ok(purge(fields)).await;
        tokio::task::block_in_place(|| store.clean(Moment { time: TimestampMs::now(), hour: 4 }))
            .unwrap();
        assert_eq!(store.min_physical_offset().0, files * store.log_file_size() as i64);
    }
    shop.fill(FIRST, 1).await;
    assert_eq!(offsets(&shop, FIRST), [3]);
    shop.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_note_of_format_1_is_followed_and_an_unknown_one_is_reported() {
    let mut shop = Shop::open("").await;
    shop.fill(FIRST, 3).await;
    let end = shop.running.broker.store().max_physical_offset().0;
    for format in [1, 2] {
        let purge =
            json!({"topic": "T", "starts": [[0, format]], "waitingBefore": 0, "logEnd": end});
        let note = json!({"format": format, "purges": [purge]}).to_string();
        shop.running.store("rmq_sys_purges", 0, note.as_bytes(), "");
        shop = shop.restart("").await;
        assert_eq!(offsets(&shop, FIRST), [1, 2]);
        assert_eq!(misses_purges(&shop.peer).await, format == 2);
    }
    shop.running.broker.stop().await;
}

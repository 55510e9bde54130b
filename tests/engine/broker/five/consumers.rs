//! Checks what remoting clients get, with the values that Apache 5.5.1 gives.

use rmq_protocol::frame::Request;
use rmq_protocol::headers::messages::pop::PopMessageResponseHeader;
use rmq_protocol::message::received::decode_records;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use serde_json::json;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::TcpListener;

use super::{HOUR, bodies, field, json, properties, request};
use crate::broker::replication::start_namesrv;
use crate::broker::support::{TestBroker, TestClient, consumer};
use crate::support::async_connection::AsyncPeer;
use crate::support::waiting::{PATIENCE, Wait};

const SEND: &str = "topic=T producerGroup=P defaultTopic=TBW102 queueId=0";

async fn start() -> (tempfile::TempDir, TestBroker, TestClient) {
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), "").await;
    broker.broker.topics().create_if_absent("T", 3, 6, 0);
    let peer = TestClient::new(&broker.address);
    (root, broker, peer)
}

/// Returns the offset and the number of earlier deliveries of each message, and its acknowledgement.
async fn pop_in_order(peer: &TestClient, attempt: &str) -> (Vec<(i64, i32)>, Vec<Request>) {
    let names = "consumerGroup=G topic=T queueId=0";
    let answer = peer.call(request(RequestCode::PopMessage, &format!("{names} maxMsgNums=3 invisibleTime={HOUR} order=true initMode=0 attemptId={attempt}"))).await;
    decode_records(answer.body_bytes())
        .0
        .iter()
        .map(|message| {
            let mut ack = request(
                RequestCode::AckMessage,
                &format!("{names} offset={}", message.queue_offset),
            );
            ack.fields.set(
                "extraInfo",
                answer
                    .header::<PopMessageResponseHeader>()
                    .unwrap()
                    .handle_of(message, "broker-a")
                    .to_string(),
            );
            ((message.queue_offset.0, message.reconsume_times), ack)
        })
        .unzip()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ordered_group_repeats_everything_from_the_first_unacknowledged_message() {
    let root = tempfile::tempdir().unwrap();
    let (broker, clock) = TestBroker::start_gated(root.path(), "").await;
    broker.broker.topics().create_if_absent("T", 1, 6, 0);
    for _ in 0..4 {
        broker.store("T", 0, b"x", &properties("__SHARDINGKEY=account"));
    }
    broker.dispatched();
    clock.skip(HOUR);
    let peer = TestClient::new(&broker.address);
    pop_in_order(&peer, "a").await;
    let (got, mut acks) = pop_in_order(&peer, "a").await;
    assert_eq!(got, [(0, 0), (1, 0), (2, 0)]);
    acks.remove(1);
    for ack in acks {
        assert_eq!(peer.call(ack).await.response_code(), ResponseCode::Success);
    }
    assert_eq!(pop_in_order(&peer, "b").await.0, []);
    clock.skip(HOUR + 1);
    let (got, acks) = pop_in_order(&peer, "c").await;
    assert_eq!(got, [(1, 1), (2, 1), (3, 0)]);
    for ack in acks.into_iter().rev() {
        assert_eq!(peer.call(ack).await.response_code(), ResponseCode::Success);
    }
    assert_eq!(
        field(
            &peer
                .call(request(
                    RequestCode::QueryConsumerOffset,
                    "consumerGroup=G topic=T queueId=0"
                ))
                .await,
            "offset"
        )
        .unwrap(),
        "4"
    );
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn filters_compare_parts_of_texts() {
    let (_root, broker, peer) = start().await;
    for text in ["sku=red-shoe", "sku=dark-red", "sku=blue", "contains=x"] {
        broker.store("T", 0, b"x", &properties(text));
    }
    broker.dispatched();
    for (filter, expected) in [
        ("sku CONTAINS 'red'", &[0, 1][..]),
        ("sku startswith 'red'", &[0]),
        ("sku ENDSWITH 'red'", &[1]),
        ("sku NOT CONTAINS 'red'", &[2]),
        ("contains = 'x'", &[3]),
    ] {
        let mut pull = request(
            RequestCode::PullMessage,
            "topic=T consumerGroup=G queueId=0 queueOffset=0 maxMsgNums=9 sysFlag=4 expressionType=SQL92",
        );
        pull.fields.set("subscription", filter);
        let got = decode_records(peer.call(pull).await.body_bytes()).0;
        assert_eq!(
            Vec::from_iter(got.iter().map(|message| message.queue_offset.0)),
            expected,
            "{filter}"
        );
    }
    broker.broker.stop().await;
}

/// Apache stores such a batch as one unreadable message.
#[tokio::test(flavor = "multi_thread")]
async fn a_batch_of_the_cpp_client_is_taken_apart() {
    let (_root, broker, peer) = start().await;
    let entry =
        |body: u8| [[23, 0, 0, 0, 1].map(i32::to_be_bytes).as_flattened(), &[body, 0, 0]].concat();
    assert_eq!(
        peer.call(
            request(RequestCode::SendMessage, &format!("{SEND} batch=1"))
                .with_body([entry(b'a'), entry(b'b')].concat())
        )
        .await
        .response_code(),
        ResponseCode::Success
    );
    assert_eq!(bodies(&broker, "T"), ["a", "b"]);
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn producers_of_version_5_get_a_transaction_id() {
    let (_root, broker, _) = start().await;
    let mut raw = AsyncPeer::connect(&broker.address).await;
    for (version, expected) in [(407, None), (515, Some("AB01"))] {
        let fields = json!({"topic": "T", "producerGroup": "P", "defaultTopic": "TBW102", "queueId": "0", "properties": properties("UNIQ_KEY=AB01")});
        let head = json!({"code": 10, "language": "JAVA", "version": version, "opaque": 1, "flag": 0, "extFields": fields}).to_string();
        let len = head.len() as u32;
        raw.write(
            &[[len + 5, len].map(u32::to_be_bytes).as_flattened(), head.as_bytes(), b"x"].concat(),
        )
        .await;
        let answer = raw.frame().await;
        assert_eq!(
            (answer.response_code(), field(&answer, "transactionId").as_deref()),
            (ResponseCode::Success, expected)
        );
    }
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_of_topics_is_deleted_whole_or_not_at_all() {
    let (_root, broker, peer) = start().await;
    for (other, is_deleted) in [("TBW102", false), ("Absent", true)] {
        let answer = peer
            .call(
                request(RequestCode::DeleteTopicList, "")
                    .with_body(json!({"topicList": ["T", other]}).to_string()),
            )
            .await;
        assert_eq!(
            (
                answer.response_code() == ResponseCode::Success,
                broker.broker.topics().get("T").is_none()
            ),
            (is_deleted, is_deleted)
        );
    }
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_follows_a_new_name_server_and_divides_the_queues_of_its_route() {
    let (_root, broker, peer) = start().await;
    let namesrv = start_namesrv().await;
    assert_eq!(
        peer.call(
            request(RequestCode::UpdateBrokerConfig, "")
                .with_body(format!("namesrvAddr={}", namesrv.local_addr()))
        )
        .await
        .response_code(),
        ResponseCode::Success
    );
    let names = TestClient::new(&namesrv.local_addr().to_string());
    let mut wait = Wait::begin();
    while names.call(request(RequestCode::GetRouteInfoByTopic, "topic=T")).await.response_code()
        != ResponseCode::Success
    {
        wait.sleep("the broker has registered").await;
    }
    let other = TestClient::new(&broker.address);
    peer.heartbeat(&consumer("a", "G", &["T"])).await;
    other.heartbeat(&consumer("b", "G", &["T"])).await;
    for (strategy, expected) in [("AVG", 2), ("AVG_BY_CIRCLE", 1)] {
        let body = json!({"topic": "T", "consumerGroup": "G", "clientId": "b", "strategyName": strategy, "messageModel": "CLUSTERING"});
        let answer = json(
            &other
                .call(request(RequestCode::QueryAssignment, "").with_body(body.to_string()))
                .await,
        );
        let queues = answer["messageQueueAssignments"]
            .as_array()
            .unwrap()
            .iter()
            .map(|one| one["messageQueue"]["queueId"].clone());
        assert_eq!(Vec::from_iter(queues), [expected]);
    }
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_broker_asks_a_new_address_server() {
    let (_root, broker, peer) = start().await;
    let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let domain = format!("rmqAddressServerDomain={}", server.local_addr().unwrap());
    let keys = [&domain, "rmqAddressServerSubGroup=blue", "fetchNamesrvAddrByAddressServer=true"];
    assert_eq!(
        peer.call(request(RequestCode::UpdateBrokerConfig, "").with_body(keys.join("\n")))
            .await
            .response_code(),
        ResponseCode::Success
    );
    let (stream, _) = tokio::time::timeout(PATIENCE, server.accept()).await.unwrap().unwrap();
    let asked = BufReader::new(stream).lines().next_line().await.unwrap().unwrap();
    assert!(asked.contains("/rocketmq/blue"), "{asked}");
    drop(server);
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_broker_reverses_its_priorities() {
    let (_root, broker, peer) = start().await;
    let topic = "topic=P readQueueNums=2 writeQueueNums=2 perm=6 topicFilterType=SINGLE_TAG attributes=+message.type=PRIORITY";
    assert_eq!(
        peer.call(request(RequestCode::UpdateAndCreateTopic, topic)).await.response_code(),
        ResponseCode::Success
    );
    for queue in [0, 0, 1, 1] {
        broker.store("P", queue, b"x", "");
    }
    broker.dispatched();
    let pop = format!("consumerGroup=G topic=P queueId=-1 maxMsgNums=1 invisibleTime={HOUR}");
    for (key, queue) in [("priorityOrderAsc=false", 0), ("priorityOrderAsc=true", 1)] {
        assert_eq!(
            peer.call(request(RequestCode::UpdateBrokerConfig, "").with_body(key))
                .await
                .response_code(),
            ResponseCode::Success
        );
        let got =
            decode_records(peer.call(request(RequestCode::PopMessage, &pop)).await.body_bytes()).0;
        assert_eq!(got[0].queue_id.0, queue, "{key}");
    }
    broker.broker.stop().await;
}

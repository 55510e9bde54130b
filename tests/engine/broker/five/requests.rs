//! Sends the requests of the remoting clients and tools of RocketMQ 5.

use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::offsets::ResetOffsetBody;
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::message::received::decode_records;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use serde_json::{Value, json};

use super::{field, json, properties, request};
use crate::broker::replication::{caught_up, slave_of};
use crate::broker::support::{TestBroker, TestClient, consumer};
use crate::support::async_connection::AsyncPeer;
use crate::support::waiting::Wait;

/// A broker with five messages in each of the two queues of `T`, and the group `G` at their ends.
async fn broker_with_messages(root: &std::path::Path) -> (TestBroker, TestClient) {
    let broker = TestBroker::start(root, "").await;
    broker.broker.topics().create_if_absent("T", 2, 6, 0);
    let peer = TestClient::new(&broker.address);
    assert_eq!(
        peer.call(with_json(
            RequestCode::UpdateAndCreateSubscriptionGroup,
            &json!({"groupName": "G"})
        ))
        .await
        .response_code(),
        ResponseCode::Success
    );
    for number in 0..10 {
        let tag = properties(if number % 3 == 0 { "TAGS=A" } else { "TAGS=B" });
        broker.store("T", number % 2, number.to_string().as_bytes(), &tag);
    }
    for queue in 0..2 {
        assert_eq!(peer.call(commit(queue, 5)).await.response_code(), ResponseCode::Success);
    }
    (broker, peer)
}

fn with_json(code: impl Into<RequestCode>, body: &Value) -> Request {
    request(code, "").with_body(body.to_string())
}

fn commit(queue: i32, offset: i64) -> Request {
    request(
        RequestCode::UpdateConsumerOffset,
        &format!("consumerGroup=G topic=T queueId={queue} commitOffset={offset}"),
    )
}

fn pull(code: impl Into<RequestCode>, queue: i32, offset: i64) -> Request {
    let place = format!("consumerGroup=G topic=T queueId={queue} queueOffset={offset}");
    request(code, &format!("{place} maxMsgNums=32 sysFlag=20 subscription=*"))
}

fn bodies(answer: &Frame) -> Vec<String> {
    let messages = decode_records(answer.body_bytes()).0.into_iter();
    messages.map(|message| String::from_utf8(message.body.to_vec()).unwrap()).collect()
}

/// Sends a request as a client of version 5.5.0.
async fn ask_as_5(broker: &TestBroker, code: impl Into<RequestCode>, fields: Value) -> Frame {
    let head = json!({"code": code.into().code(), "version": 513, "language": "JAVA", "extFields": fields});
    let head = head.to_string().into_bytes();
    let len = head.len() as u32;
    let mut raw = AsyncPeer::connect(&broker.address).await;
    raw.write(&[&(len + 4).to_be_bytes()[..], &len.to_be_bytes(), &head].concat()).await;
    raw.frame().await
}

/// Without the region, the consumers of RocketMQ 5 write no trace.
#[tokio::test(flavor = "multi_thread")]
async fn only_the_messages_of_producers_of_version_5_get_the_region() {
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), "").await;
    broker.broker.topics().create_if_absent("T", 1, 6, 0);
    let short = "a=P b=T c=TBW102 d=1 e=0 f=0 g=1 h=0";
    let fields = short.split(' ').filter_map(|field| field.split_once('='));
    assert_eq!(
        ask_as_5(&broker, RequestCode::SendMessageV2, fields.collect()).await.response_code(),
        ResponseCode::Success
    );
    assert_eq!(
        TestClient::new(&broker.address)
            .call(request(RequestCode::SendMessageV2, short))
            .await
            .response_code(),
        ResponseCode::Success
    );
    let stored = broker.stored("T", 0);
    let regions = stored.iter().map(|message| message.property("MSG_REGION"));
    assert_eq!(Vec::from_iter(regions), [Some("DefaultRegion"), None]);
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lite_pull_is_served_like_a_pull() {
    let root = tempfile::tempdir().unwrap();
    let (broker, peer) = broker_with_messages(root.path()).await;
    assert_eq!(bodies(&peer.call(pull(RequestCode::LitePullMessage, 1, 3)).await), ["7", "9"]);
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_broker_resets_one_queue_whether_or_not_the_group_is_online() {
    let root = tempfile::tempdir().unwrap();
    let (broker, operator) = broker_with_messages(root.path()).await;
    let reset = async |fields: &str| {
        let answer = operator
            .call(request(
                RequestCode::InvokeBrokerToResetOffset,
                &format!("group=G topic=T {fields}"),
            ))
            .await;
        let moved = (answer.response_code() == ResponseCode::Success)
            .then(|| ResetOffsetBody::decode(answer.body()).unwrap());
        moved.map(|moved| moved.offset_table.values().map(|at| at.0).collect::<Vec<_>>())
    };
    let offsets =
        || Vec::from_iter(broker.broker.offsets().of_group("G", "T").values().map(|o| o.0));
    assert_eq!(reset("queueId=1 offset=4 timestamp=0").await, Some(vec![4]));
    for wrong in ["queueId=0 offset=7", "queueId=0 offset=-2", "queueId=2 offset=0"] {
        assert_eq!(reset(wrong).await, None);
    }
    assert_eq!(offsets(), [5, 4]);
    assert_eq!(reset("queueId=-1 timestamp=0").await, Some(vec![0, 0]));
    assert_eq!(reset("queueId=-1 timestamp=9000000000000").await, Some(vec![5, 5]));

    let member = TestClient::new(&broker.address);
    member.heartbeat(&consumer("c", "G", &["T"])).await;
    assert_eq!(reset("queueId=0 offset=2 timestamp=0").await, Some(vec![2]));
    // The member still has its old offset.
    assert_eq!(member.call(commit(0, 5)).await.response_code(), ResponseCode::Success);
    assert_eq!(offsets(), [2, 5]);
    assert_eq!(
        member.call(pull(RequestCode::PullMessage, 1, 5)).await.response_code(),
        ResponseCode::PullNotFound
    );
    let moved = member.call(pull(RequestCode::PullMessage, 0, 5)).await;
    assert_eq!(
        (moved.response_code(), field(&moved, "nextBeginOffset").as_deref()),
        (ResponseCode::PullOffsetMoved, Some("2"))
    );
    assert_eq!(bodies(&member.call(pull(RequestCode::PullMessage, 0, 2)).await), ["4", "6", "8"]);
    assert_eq!(member.call(commit(0, 3)).await.response_code(), ResponseCode::Success);
    assert_eq!(offsets(), [3, 5]);
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn all_settings_of_a_group_are_kept() {
    let root = tempfile::tempdir().unwrap();
    let (broker, peer) = broker_with_messages(root.path()).await;
    let policy = json!({"exponentialRetryPolicy": {"initial": 7000, "max": 60000, "multiplier": 3},
        "type": "EXPONENTIAL"});
    let group = json!({"groupName": "G", "groupRetryPolicy": policy, "consumeTimeoutMinute": 33,
        "groupSysFlag": 1, "attributes": {"+priority.factor": "50"}});
    assert_eq!(
        peer.call(with_json(
            RequestCode::UpdateAndCreateGroupList,
            &json!({"groupConfigList": [group]})
        ))
        .await
        .response_code(),
        ResponseCode::Success
    );
    let forbidden = peer
        .call(request(RequestCode::UpdateGroupForbidden, "group=G topic=T readable=false"))
        .await;
    assert_eq!(json(&forbidden), json!({"group": "G", "readable": false, "topic": "T"}));
    // A tool of RocketMQ 4 knows none of these settings.
    assert_eq!(
        peer.call(with_json(
            RequestCode::UpdateAndCreateSubscriptionGroup,
            &json!({"groupName": "G"})
        ))
        .await
        .response_code(),
        ResponseCode::Success
    );
    for wrong in [
        json!({"groupName": "G", "attributes": {"+lite.sub.model": "Random"}}),
        json!({"groupName": "G", "attributes": {"+priority.factor": "101"}}),
        json!({"groupName": "G", "groupRetryPolicy": {"customizedRetryPolicy": {"next": [-1]}}}),
        json!({"groupName": "G", "groupRetryPolicy": {"type": "RANDOM"}}),
    ] {
        let list = json!({"groupConfigList": [{"groupName": "New"}, wrong]});
        assert_eq!(
            peer.call(with_json(RequestCode::UpdateAndCreateGroupList, &list))
                .await
                .response_code(),
            ResponseCode::SystemError
        );
    }
    assert!(broker.broker.groups().get("New").is_none());

    let broker = broker.restart(root.path(), "").await;
    let peer = TestClient::new(&broker.address);
    let table = json(&peer.call(request(RequestCode::GetAllSubscriptionGroupConfig, "")).await);
    assert_eq!(table["forbiddenTable"], json!({"G": {"T": 4}}));
    let kept = &table["subscriptionGroupTable"]["G"];
    for key in ["groupRetryPolicy", "consumeTimeoutMinute", "groupSysFlag"] {
        assert_eq!(kept[key], group[key]);
    }
    assert_eq!(kept["attributes"], json!({"priority.factor": "50"}));
    assert_eq!(
        peer.call(pull(RequestCode::PullMessage, 0, 0)).await.response_code(),
        ResponseCode::NoPermission
    );
    assert_eq!(
        peer.call(request(RequestCode::UpdateGroupForbidden, "group=G topic=T readable=true"))
            .await
            .response_code(),
        ResponseCode::Success
    );
    assert_eq!(
        peer.call(pull(RequestCode::PullMessage, 0, 0)).await.response_code(),
        ResponseCode::Success
    );
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_of_topics_is_created_whole_or_not_at_all() {
    let root = tempfile::tempdir().unwrap();
    let (broker, peer) = broker_with_messages(root.path()).await;
    let list = |kind: &str| {
        let typed = json!({"topicName": "B", "attributes": {"+message.type": kind}});
        with_json(
            RequestCode::UpdateAndCreateTopicList,
            &json!({"topicConfigList": [{"topicName": "A", "readQueueNums": 3}, typed]}),
        )
    };
    assert_eq!(peer.call(list("HEAVY")).await.response_code(), ResponseCode::SystemError);
    assert!(broker.broker.topics().get("A").is_none());
    assert_eq!(peer.call(list("MIXED")).await.response_code(), ResponseCode::Success);
    assert_eq!(broker.broker.topics().get("A").unwrap().read_queue_nums, 3);
    assert_eq!(broker.broker.topics().get("B").unwrap().attributes["message.type"], "MIXED");
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tools_get_the_figures_and_subscriptions_that_they_read() {
    let root = tempfile::tempdir().unwrap();
    let (broker, peer) = broker_with_messages(root.path()).await;
    let figures =
        &json(&ask_as_5(&broker, RequestCode::GetBrokerRuntimeInfo, json!({})).await)["table"];
    assert!(figures["getTransferredTps"].is_string() && figures["brokerActive"] == "true");
    assert!(json(&ask_as_5(&broker, RequestCode::GetTopicStatsInfo, json!({"topic": "T"})).await)["topicPutTps"].is_f64());
    assert_eq!(peer.call(commit(0, 1)).await.response_code(), ResponseCode::Success);
    let pop = "consumerGroup=G topic=T queueId=0 maxMsgNums=3 invisibleTime=3600000";
    assert_eq!(
        peer.call(request(RequestCode::PopMessage, pop)).await.response_code(),
        ResponseCode::Success
    );
    let stats = ask_as_5(
        &broker,
        RequestCode::GetConsumeStats,
        json!({"consumerGroup": "G", "topicList": "T;X;T"}),
    )
    .await;
    let rows = json(&stats)["offsetTable"].as_object().unwrap().clone();
    let rows = rows.values().map(|row| json!([row["consumerOffset"], row["pullOffset"]]));
    assert_eq!(Value::from_iter(rows), json!([[1, 4], [5, 5]]));

    assert_eq!(
        json(&peer.call(request(RequestCode::QueryTopicsByConsumer, "group=G")).await)["topicList"],
        json!(["T"])
    );
    let subscription = async || {
        json(&peer.call(request(RequestCode::QuerySubscriptionByConsumer, "group=G topic=T")).await)
    };
    assert_eq!(subscription().await, json!({"group": "G", "topic": "T"}));
    peer.heartbeat(&consumer("c", "G", &["T"])).await;
    assert_eq!(subscription().await["subscriptionData"]["subString"], "*");
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_newest_messages_with_a_tag_are_found() {
    let root = tempfile::tempdir().unwrap();
    let (broker, peer) = broker_with_messages(root.path()).await;
    let find = async |rest: &str| {
        peer.call(request(RequestCode::QueryMessage, &format!("topic=T indexType=T {rest}"))).await
    };
    let ever = format!("beginTimestamp=0 endTimestamp={}", i64::MAX);
    assert_eq!(bodies(&find(&format!("key=A maxNum=3 {ever}")).await), ["3", "6", "9"]);
    assert_eq!(
        find(&format!("key=C maxNum=3 {ever}")).await.response_code(),
        ResponseCode::QueryNotFound
    );
    assert_eq!(
        find("key=A maxNum=3 beginTimestamp=0 endTimestamp=1000").await.response_code(),
        ResponseCode::QueryNotFound
    );
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_search_by_time_with_a_boundary_does_not_cross_it() {
    let root = tempfile::tempdir().unwrap();
    let (broker, peer) = broker_with_messages(root.path()).await;
    for (time, lower, upper) in [(0, "0", "0"), (i64::MAX, "5", "4")] {
        for (boundary, offset) in [("LOWER", lower), ("UPPER", upper)] {
            let search = format!("topic=T queueId=0 timestamp={time} boundaryType={boundary}");
            let found = field(
                &peer.call(request(RequestCode::SearchOffsetByTimestamp, &search)).await,
                "offset",
            );
            assert_eq!(found.as_deref(), Some(offset), "{search}");
        }
    }
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_master_lists_its_slaves() {
    let [root, copy] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let (master, peer) = broker_with_messages(root.path()).await;
    let slave = TestBroker::start(copy.path(), &slave_of(&master.replication_address())).await;
    caught_up(&master, &slave).await;
    let until_listed = async |expected: Value| {
        let mut wait = Wait::begin();
        loop {
            let status = json(&peer.call(request(RequestCode::GetReplicationStatus, "")).await);
            let offset = &status["haConnectionInfo"][0]["slaveAckOffset"];
            if json!([status["inSyncSlaveNums"], offset]) == expected {
                return;
            }
            wait.sleep(status).await;
        }
    };
    let end = master.broker.store().max_physical_offset().0;
    until_listed(json!([1, end])).await;
    let status = json(
        &TestClient::new(&slave.address).call(request(RequestCode::GetReplicationStatus, "")).await,
    );
    let link = &status["haClientRuntimeInfo"];
    assert_eq!(json!([status["master"], link["maxOffset"]]), json!([false, end]));
    assert_eq!(link["masterAddr"], master.replication_address());
    slave.broker.stop().await;
    until_listed(json!([0, null])).await;
    master.broker.stop().await;
}

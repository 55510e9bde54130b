//! Tests clients that name their namespace in each request, as Java's `namespaceV2` does.

use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::heartbeat::MessageModel;
use rmq_protocol::bodies::lists::KvTable;
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

use crate::broker::five::users::{ON, add_user, as_user, root};
use crate::broker::support::{TestBroker, TestClient, consumer};
use crate::support::requests::{commit, create_group, create_topic, pull, pulled, request, send};

const QUEUE: (&str, i32) = ("Orders", 0);

async fn call_in(namespace: &str, client: &TestClient, mut request: Request) -> Frame {
    request.fields.set("ns", namespace);
    request.fields.set("nsd", "true");
    client.call(request).await
}

async fn all_succeed(client: &TestClient, requests: impl IntoIterator<Item = Request>) {
    for request in requests {
        let response = client.call(request).await;
        assert_eq!(response.response_code(), ResponseCode::Success, "{:?}", response.remark);
    }
}

/// `TOPIC BODY` of each message.
fn messages(response: &Frame) -> Vec<String> {
    let (_, messages) = pulled(response).unwrap_or_else(|| panic!("{:?}", response.remark));
    messages
        .iter()
        .map(|it| format!("{} {}", it.topic, String::from_utf8_lossy(&it.body)))
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_namespace_has_its_own_topic_and_group_and_sees_plain_names() {
    let dir = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(dir.path(), "").await;
    let operator = TestClient::new(&broker.address);
    all_succeed(&operator, ["Orders", "dev%Orders", "test%Orders"].map(create_topic)).await;

    // `prod` has no topic of its own.
    let clients =
        ["dev", "test", "prod"].map(|namespace| (namespace, TestClient::new(&broker.address)));
    for (namespace, client) in &clients {
        assert_eq!(
            call_in(namespace, client, send(QUEUE, 1, (*namespace).to_owned())).await.code,
            0
        );
        let heartbeat = consumer(namespace, "billing", &["Orders", "%RETRY%billing"]).encode();
        let heartbeat = Request::of(RequestCode::HeartBeat).with_body(heartbeat);
        assert_eq!(call_in(namespace, client, heartbeat).await.code, 0);
    }
    broker.dispatched();
    for (namespace, client) in &clients {
        let response = call_in(namespace, client, pull("billing", QUEUE, 0)).await;
        assert_eq!(messages(&response), [format!("Orders {namespace}")]);

        let members = request(RequestCode::GetConsumerListByGroup, "consumerGroup=billing");
        let members = call_in(namespace, client, members).await;
        assert_eq!(members.body(), format!(r#"{{"consumerIdList":["{namespace}"]}}"#).as_bytes());

        let queue = r#"{"brokerName":"a","queueId":0,"topic":"Orders"}"#;
        let lock =
            format!(r#"{{"consumerGroup":"billing","clientId":"{namespace}","mqSet":[{queue}]}}"#);
        let locked =
            call_in(namespace, client, Request::of(RequestCode::LockBatchMq).with_body(lock)).await;
        assert_eq!(locked.body(), format!(r#"{{"lockOKMQSet":[{queue}]}}"#).as_bytes());
    }
    assert_eq!(broker.stored("dev%Orders", 0)[0].body, "dev");
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sends_stay_in_the_namespace_while_its_topic_is_deleted() {
    let dir = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(dir.path(), "").await;
    let operator = TestClient::new(&broker.address);
    all_succeed(&operator, ["Orders", "prod%Orders"].map(create_topic)).await;
    all_succeed(&operator, [request(RequestCode::DeleteTopicInBroker, "topic=prod%Orders")]).await;

    let client = TestClient::new(&broker.address);
    assert_eq!(call_in("prod", &client, send(QUEUE, 1, "own".to_owned())).await.code, 0);
    broker.dispatched();
    assert!(broker.stored("Orders", 0).is_empty());
    assert_eq!(broker.stored("prod%Orders", 0)[0].body, "own");
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_enters_its_namespace_when_it_has_read_all_and_then_skips_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(dir.path(), "").await;
    let operator = TestClient::new(&broker.address);
    let dev = TestClient::new(&broker.address);
    let old = |number| send(QUEUE, number, "old".to_owned());
    all_succeed(&operator, [create_topic("Orders"), create_group("billing"), old(1), old(2)]).await;
    broker.dispatched();
    assert_eq!(call_in("dev", &dev, commit("billing", QUEUE, 1)).await.code, 0);

    all_succeed(&operator, [create_topic("dev%Orders")]).await;
    for number in 0..3 {
        call_in("dev", &dev, send(QUEUE, number, format!("new {number}"))).await;
    }
    broker.dispatched();
    let refused = call_in("dev", &dev, pull("billing", QUEUE, 1)).await;
    assert!(refused.remark.unwrap().contains("rmq offset reset billing Orders --to last"));
    let held = async || {
        let info = operator.call(Request::of(RequestCode::GetBrokerRuntimeInfo)).await;
        KvTable::decode(info.body()).unwrap().table.remove("heldInNamespaces")
    };
    assert_eq!(held().await.as_deref(), Some("Orders@billing"));

    // The running member still has its position in the plain topic.
    all_succeed(&operator, [commit("billing", QUEUE, 2)]).await;
    let heartbeat = consumer("dev", "billing", &["Orders"]).encode();
    call_in("dev", &dev, Request::of(RequestCode::HeartBeat).with_body(heartbeat)).await;
    call_in("dev", &dev, commit("billing", QUEUE, 2)).await;
    let (next, skipping) = pulled(&call_in("dev", &dev, pull("billing", QUEUE, 2)).await).unwrap();
    assert_eq!((next, skipping.len()), (0, 0));
    assert_eq!(messages(&call_in("dev", &dev, pull("billing", QUEUE, 0)).await).len(), 3);
    assert_eq!(held().await, None);
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broadcasting_member_leaves_its_position_in_the_plain_topic() {
    let dir = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(dir.path(), "").await;
    let (operator, dev) = (TestClient::new(&broker.address), TestClient::new(&broker.address));
    all_succeed(&operator, [create_topic("Orders")]).await;
    let mut heartbeat = consumer("dev", "cache", &["Orders"]);
    heartbeat.consumer_data_set[0].message_model = MessageModel::Broadcasting;
    let heartbeat = || Request::of(RequestCode::HeartBeat).with_body(heartbeat.encode());
    call_in("dev", &dev, heartbeat()).await;

    all_succeed(&operator, [create_topic("dev%Orders")]).await;
    for number in 0..3 {
        call_in("dev", &dev, send(QUEUE, number, format!("new {number}"))).await;
    }
    broker.dispatched();
    call_in("dev", &dev, heartbeat()).await;
    let (next, skipping) = pulled(&call_in("dev", &dev, pull("cache", QUEUE, 2)).await).unwrap();
    assert_eq!((next, skipping.len()), (0, 0));
    assert_eq!(messages(&call_in("dev", &dev, pull("cache", QUEUE, 0)).await).len(), 3);
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rights_apply_to_the_name_in_the_namespace() {
    let dir = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(dir.path(), ON).await;
    all_succeed(&root(&broker.address), ["Orders", "dev%Orders"].map(create_topic)).await;
    for (user, topic, code) in [
        ("plain", "Orders", ResponseCode::NoPermission),
        ("inside", "dev%Orders", ResponseCode::Success),
    ] {
        add_user(&broker.address, user, &format!("+Topic:{topic}=Pub")).await;
        let sent =
            call_in("dev", &as_user(&broker.address, user), send(QUEUE, 1, "x".to_owned())).await;
        assert_eq!(sent.response_code(), code, "{user}");
    }
    broker.broker.stop().await;
}

//! Tests a proxy in front of two brokers, with clients that know only its address.

use std::collections::BTreeSet;
use std::process::Stdio;

use futures_util::{StreamExt, stream};
use rmq_node::ThrowawayBroker;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::route::{ClusterInfo, TopicRouteData};
use rmq_protocol::frame::{Frame, Request, Response};
use rmq_protocol::grpc::calls::{
    AckMessageEntry, AckMessageRequest, AckMessageResponse, Command, QueryAssignmentRequest,
    QueryAssignmentResponse, ReceiveMessageRequest, ReceiveMessageResponse, Received,
    TelemetryCommand,
};
use rmq_protocol::grpc::shared::{ClientType, Code, Publishing, Role, Settings, SystemProperties};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_protocol::request::signature::Credentials;
use tonic_prost::ProstCodec;

use super::decisions::grpc_client;
use super::users::{ON, add_user, as_user, root};
use super::{json, request};
use crate::broker::grpc_client::{Client, code, message, path, resource};
use crate::broker::support::{TestBroker, TestClient, consumer};
use crate::client::fake::{self, Fake};
use crate::support::node_process::{self, NodeProcess};
use crate::support::ports::free_port;
use crate::support::waiting::{PATIENCE, Wait};

/// `broker-a` with a name server and a proxy, and `broker-b`. Both have the topic T and the group G.
struct Cluster {
    first: ThrowawayBroker,
    second: TestBroker,
    proxy: String,
    dir: tempfile::TempDir,
}

impl Cluster {
    async fn start(of_first: &str, of_second: &str) -> Self {
        let port = free_port().to_string();
        let dir = tempfile::tempdir().unwrap();
        let mut settings: Vec<_> =
            of_first.lines().filter_map(|line| line.split_once('=')).collect();
        // The second broker may have no account.
        settings.extend([("remotingListenPort", &*port), ("writeAllowList", "127.0.0.1")]);
        let first = ThrowawayBroker::with_settings(&settings).await.unwrap();
        let second = TestBroker::start(dir.path(), &Self::second(&first, of_second)).await;
        for address in [first.address().to_string(), second.address.clone()] {
            let topic =
                "topic=T readQueueNums=1 writeQueueNums=1 perm=6 topicFilterType=SINGLE_TAG";
            assert_eq!(
                root(&address)
                    .call(request(RequestCode::UpdateAndCreateTopic, topic))
                    .await
                    .response_code(),
                ResponseCode::Success
            );
            assert_eq!(
                root(&address)
                    .call(
                        request(RequestCode::UpdateAndCreateSubscriptionGroup, "")
                            .with_body(r#"{"groupName":"G"}"#)
                    )
                    .await
                    .response_code(),
                ResponseCode::Success
            );
        }
        let names = TestClient::new(&first.address().to_string());
        let mut wait = Wait::begin();
        while TopicRouteData::decode(
            names.call(request(RequestCode::GetRouteInfoByTopic, "topic=T")).await.body(),
        )
        .map_or(0, |route| route.queue_datas.len())
            < 2
        {
            wait.sleep("both brokers have the topic").await;
        }
        Self { first, second, proxy: format!("127.0.0.1:{port}"), dir }
    }

    fn second(first: &ThrowawayBroker, settings: &str) -> String {
        format!("brokerName=broker-b\nnamesrvAddr={}\n{settings}", first.address())
    }

    async fn stop(self) {
        self.second.broker.stop().await;
        self.first.stop().await;
    }
}

fn send(broker: &str) -> Request {
    let fields = format!("topic=T producerGroup=P defaultTopic=TBW102 queueId=0 bname={broker}");
    request(RequestCode::SendMessage, &fields).with_body(broker.to_owned())
}

/// The first answer that has `code`.
async fn until_answered(
    peer: &TestClient,
    request: impl Fn() -> Request,
    code: ResponseCode,
) -> Frame {
    let mut wait = Wait::begin();
    loop {
        match peer.call(request()).await {
            answer if answer.response_code() == code => return answer,
            answer => wait.sleep(format!("{code}, not {} {:?}", answer.code, answer.remark)).await,
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn remoting_clients_reach_each_broker_by_its_name() {
    let mut cluster = Cluster::start("", "").await;
    let mut client = TestClient::new(&cluster.proxy);
    let other = TestClient::new(&cluster.proxy);
    let route = TopicRouteData::decode(
        client.call(request(RequestCode::GetRouteInfoByTopic, "topic=T")).await.body(),
    )
    .unwrap();
    let addresses: Vec<_> =
        route.broker_datas.iter().filter_map(|data| data.master_addr()).collect();
    assert_eq!(addresses, [cluster.proxy.as_str(); 2]);
    client.heartbeat(&consumer("one", "G", &["T"])).await;
    for broker in ["broker-a", "broker-b"] {
        assert_eq!(client.call(send(broker)).await.response_code(), ResponseCode::Success);
        let pull =
            format!("topic=T consumerGroup=G queueId=0 queueOffset=0 maxMsgNums=9 bname={broker}");
        let pulled = until_answered(
            &client,
            || request(RequestCode::PullMessage, &pull),
            ResponseCode::Success,
        )
        .await;
        assert_eq!(pulled.body().windows(8).filter(|text| *text == broker.as_bytes()).count(), 1);
    }
    // The brokers tell a member about another one.
    other.heartbeat(&consumer("two", "G", &["T"])).await;
    assert_eq!(client.pushed().await.request_code(), RequestCode::NotifyConsumerIdsChanged);
    until_answered(
        &client,
        || request(RequestCode::GetConsumerConnectionList, "consumerGroup=G"),
        ResponseCode::Success,
    )
    .await;
    for (request, expected) in [
        (send(""), ResponseCode::VersionNotSupported),
        (send("broker-c"), ResponseCode::ServiceNotAvailable),
        (
            request(RequestCode::UpdateBrokerConfig, "bname=broker-a"),
            ResponseCode::RequestCodeNotSupported,
        ),
        (request(RequestCode::GetRouteInfoByTopic, "topic=U"), ResponseCode::TopicNotExist),
    ] {
        assert_eq!(client.call(request).await.response_code(), expected);
    }

    let settings = Cluster::second(&cluster.first, "");
    cluster.second = cluster.second.restart(cluster.dir.path(), &settings).await;
    until_answered(&client, || send("broker-b"), ResponseCode::Success).await;
    let members = json(
        &TestClient::new(&cluster.second.address)
            .call(request(RequestCode::GetConsumerListByGroup, "consumerGroup=G"))
            .await,
    );
    assert_eq!(members["consumerIdList"], serde_json::json!(["one"]));
    client.disconnect().await;
    until_answered(
        &TestClient::new(&cluster.second.address),
        || request(RequestCode::GetConsumerConnectionList, "consumerGroup=G"),
        ResponseCode::ConsumerNotOnline,
    )
    .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_check_of_a_transaction_names_its_broker() {
    // The message was born in 1970, and the first round of checks can come before the heartbeat.
    let checks = "fileReservedTime=1000000\ntransactionCheckInterval=50\ntransactionTimeOut=0\n\
                  transactionCheckMax=1000000\ntransactionMaxUnaskedHours=1000000";
    let cluster = Cluster::start("", checks).await;
    let mut producer = TestClient::new(&cluster.proxy);
    let half = || {
        let mut half = send("broker-b");
        half.fields.set("sysFlag", "4");
        half.fields.set("properties", "TRAN_MSG\u{1}true\u{2}PGROUP\u{1}P\u{2}");
        half
    };
    until_answered(&producer, half, ResponseCode::Success).await;
    let groups = r#"{"clientID":"p","producerDataSet":[{"groupName":"P"}]}"#;
    assert_eq!(
        producer.call(request(RequestCode::HeartBeat, "").with_body(groups)).await.response_code(),
        ResponseCode::Success
    );
    let check = producer.pushed().await;
    assert_eq!(
        (check.request_code(), check.is_oneway()),
        (RequestCode::CheckTransactionState, true)
    );
    assert_eq!(check.fields().get("bname").unwrap().as_deref(), Some("broker-b"));
    cluster.stop().await;
}

/// Sends the settings of a producer of T, and checks the answer. The stream lives as long as the result.
async fn open_telemetry(client: &Client) -> tonic::Response<tonic::Streaming<TelemetryCommand>> {
    let publishing = Publishing { topics: Vec::from_iter(resource("T")), ..Publishing::default() };
    let client_type = Some(ClientType::Producer.into());
    let pub_sub = Some(Role::Publishing(publishing));
    let command = Some(Command::Settings(Settings { client_type, pub_sub, ..Settings::default() }));
    let commands =
        stream::iter([TelemetryCommand { status: None, command }]).chain(stream::pending());
    let codec = ProstCodec::<TelemetryCommand, TelemetryCommand>::default();
    let mut answers =
        client.grpc().streaming(client.request(commands), path("Telemetry"), codec).await.unwrap();
    let answer = answers.get_mut().message().await.unwrap().unwrap();
    assert!(
        matches!(answer.command, Some(Command::Settings(settings)) if settings.backoff_policy.is_some())
    );
    answers
}

/// The proxy fetches routes and the list of brokers at different times.
#[tokio::test(flavor = "multi_thread")]
async fn a_client_reaches_a_broker_that_only_the_route_names() {
    let broker = ThrowawayBroker::with_settings(&[]).await.unwrap();
    let route = fake::route(&[("broker-a", broker.address().to_string())], 1);
    let names = Fake::start(move |request| match request.request_code() {
        RequestCode::GetRouteInfoByTopic => Some(Response::with_body(route.encode())),
        _ => Some(Response::with_body(ClusterInfo::default().encode())),
    })
    .await;
    let topic = "topic=T readQueueNums=1 writeQueueNums=1 perm=6 topicFilterType=SINGLE_TAG";
    assert_eq!(
        root(&broker.address().to_string())
            .call(request(RequestCode::UpdateAndCreateTopic, topic))
            .await
            .response_code(),
        ResponseCode::Success
    );

    let home = tempfile::tempdir().unwrap();
    let port = free_port();
    let mut proxy = node_process::command(home.path());
    proxy.args(["proxy", "--set", "bindAddress=127.0.0.1", "--set", "remotingListenPort=0"]);
    proxy.args(["--set", &format!("grpcServerPort={port}")]).env("NAMESRV_ADDR", names.address());
    let _proxy =
        NodeProcess::spawn(proxy.stdout(Stdio::null()).stderr(Stdio::piped())).listening(port);

    open_telemetry(&grpc_client(&format!("127.0.0.1:{port}"), None).await).await;
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn grpc_clients_use_all_brokers_through_the_proxy() {
    let cluster = Cluster::start("", "").await;
    let client = grpc_client(&cluster.proxy, None).await;
    let answers = open_telemetry(&client).await;

    let topic = resource("T");
    let group = resource("G");
    let asked =
        QueryAssignmentRequest { topic: topic.clone(), group: group.clone(), endpoints: None };
    let queues: QueryAssignmentResponse = client.ask("QueryAssignment", asked).await;
    let mut sent = BTreeSet::new();
    for number in 0..40 {
        let mut message = message("T");
        let message_id = format!("{number:02}");
        let message_group = Some(format!("order-{number}"));
        sent.insert(message_id.clone());
        message.system_properties =
            Some(SystemProperties { message_id, message_group, ..Default::default() });
        assert_eq!(client.send(vec![message]).await, Code::Ok);
    }
    let mut received = BTreeSet::new();
    let mut brokers = BTreeSet::new();
    let mut queues = queues.assignments.into_iter().flat_map(|one| one.message_queue).cycle();
    while received != sent {
        let queue = queues.next().unwrap();
        let broker = queue.broker.clone().unwrap();
        assert!(cluster.proxy.ends_with(&broker.endpoints.unwrap().addresses[0].port.to_string()));
        let invisible_duration = Some(prost_types::Duration { seconds: 600, nanos: 0 });
        let long_polling_timeout = Some(prost_types::Duration { seconds: 5, nanos: 0 });
        let group = group.clone();
        let message_queue = Some(queue);
        let asked = ReceiveMessageRequest {
            group: group.clone(),
            message_queue,
            batch_size: 32,
            invisible_duration,
            long_polling_timeout,
            ..Default::default()
        };
        let parts: Vec<ReceiveMessageResponse> =
            client.call("ReceiveMessage", asked, Some(PATIENCE)).await.unwrap();
        for part in parts {
            let Some(Received::Message(message)) = part.content else { continue };
            let SystemProperties { message_id, receipt_handle, .. } =
                message.system_properties.unwrap();
            assert!(received.insert(message_id.clone()));
            brokers.insert(broker.name.clone());
            let entries =
                vec![AckMessageEntry { message_id, receipt_handle: receipt_handle.unwrap() }];
            let asked = AckMessageRequest { group: group.clone(), topic: topic.clone(), entries };
            assert_eq!(
                code(client.ask::<_, AckMessageResponse>("AckMessage", asked).await.status),
                Code::Ok
            );
        }
    }
    assert_eq!(brokers.len(), 2);
    drop(answers);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn brokers_check_the_client_and_its_address_and_an_open_broker_is_not_used() {
    let cluster = Cluster::start(ON, "").await;
    let first = cluster.first.address().to_string();
    add_user(&first, "app", "+Topic:T=Pub@127.0.0.1").await;
    add_user(&first, "other", "+Topic:U=Pub").await;
    until_answered(&as_user(&cluster.proxy, "app"), || send("broker-a"), ResponseCode::Success)
        .await;
    let wrong = TestClient::signing(&cluster.proxy, Some(Credentials::new("app", "wrong")));
    for stranger in [TestClient::new(&cluster.proxy), wrong, as_user(&cluster.proxy, "other")] {
        assert_eq!(
            stranger.call(send("broker-a")).await.response_code(),
            ResponseCode::NoPermission
        );
    }
    let stranger = TestClient::new(&cluster.proxy);
    let mut wait = Wait::begin();
    loop {
        let answer = stranger.call(send("broker-b")).await;
        assert_eq!(answer.response_code(), ResponseCode::ServiceNotAvailable);
        if answer.remark.unwrap().contains("needs authenticationEnabled=true") {
            break;
        }
        wait.sleep("the proxy knows the second broker").await;
    }
    let through =
        async |user| grpc_client(&cluster.proxy, user).await.send(vec![message("T")]).await;
    assert_eq!(through(Some(("app", "secret"))).await, Code::Ok);
    assert_eq!(through(None).await, Code::Unauthorized);
    assert!(cluster.second.stored("T", 0).is_empty());
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_is_reached_as_soon_as_it_has_registered() {
    let cluster = Cluster::start("", "").await;
    let client = TestClient::new(&cluster.proxy);
    assert_ne!(client.call(send("broker-c")).await.response_code(), ResponseCode::Success);

    let third = Fake::start(|_| Some(Response::success())).await;
    let fields = format!(
        "brokerName=broker-c brokerAddr={} clusterName=DefaultCluster haServerAddr=- brokerId=0",
        third.address()
    );
    let names = TestClient::new(&cluster.first.address().to_string());
    let registered = names.call(request(RequestCode::RegisterBroker, &fields)).await;
    assert_eq!(registered.response_code(), ResponseCode::Success);
    assert_eq!(client.call(send("broker-c")).await.response_code(), ResponseCode::Success);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tool_learns_through_the_proxy_that_a_master_is_absent() {
    let Cluster { first, second, proxy, dir: _dir } = Cluster::start("", "").await;
    second.broker.stop().await;
    let asked = request(RequestCode::GetRouteInfoByTopic, "topic=T absentMasters=true");
    let route = TestClient::new(&proxy).call(asked).await;
    let absent = route.fields().get("absentMasters").unwrap().unwrap_or_default().into_owned();
    assert!(absent.contains("broker-b"), "{absent}");
    first.stop().await;
}

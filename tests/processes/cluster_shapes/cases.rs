//! Single situations with several entrances, which random histories do not reach or cannot judge.

use std::collections::BTreeSet;
use std::net::{Shutdown, TcpStream};
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::route::TopicRouteData;
use rmq_protocol::frame::Request;
use rmq_protocol::grpc::calls::{
    Command, QueryRouteRequest, QueryRouteResponse, ReceiveMessageRequest, ReceiveMessageResponse,
    Received, SendMessageRequest, SendMessageResponse, StatusResponse, TelemetryCommand,
};
use rmq_protocol::grpc::shared::{Broker, Code, Message, MessageQueue, MessageType, Role};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

use super::application::{Part, message_with, send, subscription, synchronize};
use super::cluster::{Entrance, GROUP, LITE_GROUP, PARENT, Shape, ShapedCluster, TOPIC};
use crate::support::connection::Peer;
use crate::support::grpc_client::{Client, code, resource};
use crate::support::lite_calls::{Action, Start};
use crate::support::requests::{field, request};
use crate::support::waiting::{PATIENCE, Wait, until};

const NAMES: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

/// A producer with a telemetry stream. Dropping it breaks its connection.
struct OnlineProducer {
    socket: TcpStream,
    commands: tonic::Streaming<TelemetryCommand>,
}

impl OnlineProducer {
    async fn connect(port: u16) -> Self {
        let socket = TcpStream::connect(("127.0.0.1", port)).unwrap();
        socket.set_nonblocking(true).unwrap();
        let client =
            Client::over(socket.try_clone().unwrap().try_into().unwrap(), Some("producer")).await;
        Self { socket, commands: Part::Producer.introduce(&client).await.unwrap() }
    }
}

impl Drop for OnlineProducer {
    fn drop(&mut self) {
        self.socket.shutdown(Shutdown::Both).unwrap();
    }
}

/// One message for each name, with the name and `suffix` as its body.
fn for_each_name(suffix: &str) -> Vec<Message> {
    let lite = |name: &str| {
        message_with(&format!("{name}{suffix}"), |system| system.lite_topic = Some(name.to_owned()))
    };
    NAMES.map(lite).to_vec()
}

fn open_transaction() -> Vec<Message> {
    vec![message_with("half", |system| system.message_type = MessageType::Transaction.into())]
}

/// Receives from each broker until so many lite messages have come. Returns them as `BODY@BROKER`.
async fn take(port: u16, count: usize) -> BTreeSet<String> {
    let wait = Wait::begin();
    let mut taken = BTreeSet::new();
    while taken.len() < count {
        wait.check(format!("{count} messages, not only {taken:?}"));
        for broker in ["broker-a", "broker-b"] {
            let deliveries = Part::LiteConsumer.consume(port, broker).await;
            taken.extend(deliveries.iter().map(|got| format!("{}@{}", got.body, got.broker)));
        }
    }
    taken
}

/// The number of names to which the lite consumer has subscribed on a node.
fn subscriptions(cluster: &ShapedCluster, node: usize) -> u64 {
    let answer =
        Peer::local(cluster.nodes[node].port).ask(&Request::of(RequestCode::GetBrokerLiteInfo));
    let info: serde_json::Value = serde_json::from_slice(answer.body()).unwrap();
    info["liteSubscriptionCount"].as_u64().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_producer_is_asked_through_another_broker_when_its_own_stream_has_ended() {
    let cluster = ShapedCluster::start(Shape::TwoMasters, Entrance::Broker);
    let mut streams = Vec::new();
    for node in &cluster.nodes {
        streams.push(OnlineProducer::connect(node.port).await);
    }
    // Each master passes some of these to the other one.
    for node in &cluster.nodes {
        for message in for_each_name("") {
            send(node.port, vec![message]).await;
        }
    }
    send(cluster.nodes[0].port, open_transaction()).await;
    for mut producer in streams {
        let asked = async {
            while !matches!(
                producer.commands.message().await.unwrap().unwrap().command,
                Some(Command::RecoverOrphanedTransaction(_))
            ) {}
        };
        tokio::time::timeout(PATIENCE, asked).await.expect("the producer is asked");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_producer_without_a_stream_uses_up_no_check() {
    let cluster = ShapedCluster::start(Shape::OneBroker, Entrance::Broker);
    let port = cluster.nodes[0].port;
    drop(OnlineProducer::connect(port).await);
    cluster.rmq("broker config set transactionCheckMax=3 --yes");
    send(port, open_transaction()).await;
    // Each round of checks appends the half message again, until it is given up.
    let end = request(RequestCode::GetMaxOffset, "topic=RMQ_SYS_TRANS_HALF_TOPIC,queueId=0");
    until("six rounds have passed", || field(&Peer::local(port).ask(&end), "offset") > Some(6));
}

#[tokio::test(flavor = "multi_thread")]
async fn each_message_of_a_batch_goes_to_the_broker_of_its_name() {
    let cluster = ShapedCluster::start(Shape::TwoMasters, Entrance::GrpcServerPort);
    let port = cluster.nodes[0].entrance;
    synchronize(port, subscription(Action::Add, &NAMES, None)).await;
    for name in NAMES {
        cluster.rmq(&format!("produce {PARENT} --lite {name} {name}"));
    }
    let of_command = take(port, NAMES.len()).await;
    send(port, for_each_name("")).await;
    assert_eq!(take(port, NAMES.len()).await, of_command);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_that_is_sent_to_every_endpoint_moves_the_group_once() {
    let cluster = ShapedCluster::start(Shape::TwoMasters, Entrance::Broker);
    let [first, second] = [0, 1].map(|node| cluster.nodes[node].port);
    let at_the_end = || subscription(Action::Add, &NAMES, Some(Start::Policy(2)));
    synchronize(first, at_the_end()).await;
    send(first, for_each_name("1")).await;
    synchronize(second, at_the_end()).await;
    take(first, NAMES.len()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_of_a_start_that_arrives_after_a_restart_skips_nothing() {
    let mut cluster = ShapedCluster::start(Shape::OneBroker, Entrance::Broker);
    let port = cluster.nodes[0].port;
    let at_the_end = || subscription(Action::Add, &NAMES, Some(Start::Policy(2)));
    synchronize(port, at_the_end()).await;
    send(port, for_each_name("1")).await;
    cluster.kill(0);
    cluster.run(0);
    cluster.until_whole();
    synchronize(port, at_the_end()).await;
    assert_eq!(Part::LiteConsumer.consume(port, "broker-a").await.len(), NAMES.len());
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_restart_the_newer_list_of_subscriptions_counts_on_all_masters() {
    let mut cluster = ShapedCluster::start(Shape::TwoMasters, Entrance::Broker);
    let ports = [0, 1].map(|node| cluster.nodes[node].port);
    synchronize(ports[0], subscription(Action::Add, &["x", "y"], None)).await;
    send(ports[0], for_each_name("1")).await;
    cluster.kill(1);
    synchronize(ports[0], subscription(Action::Add, &NAMES, None)).await;
    synchronize(ports[0], subscription(Action::Remove, &["x", "y"], None)).await;
    cluster.kill(0);
    cluster.run(0);
    cluster.run(1);
    cluster.until_whole();

    for port in [ports[1], ports[0]] {
        tokio::spawn(Part::LiteConsumer.stay_online(port));
    }
    let taken = take(ports[1], NAMES.len()).await;
    assert!(taken.iter().any(|message| message.ends_with("@broker-b")), "{taken:?}");
    assert_eq!([0, 1].map(|node| subscriptions(&cluster, node)), [6, 6]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_frozen_master_holds_up_no_call_and_gets_the_subscriptions_later() {
    let cluster = ShapedCluster::start(Shape::TwoMasters, Entrance::Proxy);
    let port = cluster.nodes[0].entrance;
    tokio::spawn(Part::LiteConsumer.stay_online(port));
    synchronize(port, subscription(Action::Add, &["x", "y"], None)).await;
    until("the broker has both names", || subscriptions(&cluster, 1) == 2);
    cluster.signal(1, Signal::SIGSTOP);
    for _ in 0..20 {
        send(port, vec![message_with("plain", |_| ())]).await;
    }
    synchronize(port, subscription(Action::Replace, &["x"], None)).await;
    synchronize(port, subscription(Action::Remove, &["x"], None)).await;
    synchronize(port, subscription(Action::Add, &NAMES, None)).await;
    cluster.signal(1, Signal::SIGCONT);
    until("the broker has only the new names", || subscriptions(&cluster, 1) == 6);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_change_reaches_a_master_that_has_missed_one_before_it_is_answered() {
    /// After this time, the first master answers without the other one.
    const SECOND_CHANCE: Duration = Duration::from_millis(250);
    let cluster = ShapedCluster::start(Shape::TwoMasters, Entrance::Broker);
    let port = cluster.nodes[0].port;
    tokio::spawn(Part::LiteConsumer.stay_online(port));
    synchronize(port, subscription(Action::Add, &["x"], None)).await;
    cluster.signal(1, Signal::SIGSTOP);
    synchronize(port, subscription(Action::Add, &["y"], None)).await;
    cluster.signal(1, Signal::SIGCONT);

    let began = Instant::now();
    synchronize(port, subscription(Action::Add, &["z"], None)).await;
    if began.elapsed() < SECOND_CHANCE {
        assert_eq!(subscriptions(&cluster, 1), 3);
    }
    until("the broker has all names", || subscriptions(&cluster, 1) == 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_is_refused_while_the_master_of_its_name_is_down() {
    let mut cluster = ShapedCluster::start(Shape::TwoMastersWithSlaves, Entrance::Broker);
    cluster.kill(1);
    let client = Part::LiteConsumer.connect(cluster.nodes[0].port).await.unwrap();
    let request = subscription(Action::Add, &NAMES, Some(Start::Policy(1)));
    let mut answer: Vec<StatusResponse> = client
        .call("SyncLiteSubscription", request, Some(Duration::from_millis(500)))
        .await
        .unwrap();
    assert_eq!(code(answer.remove(0).status), Code::ProxyTimeout);
    assert_eq!(subscriptions(&cluster, 0), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_master_gets_the_subscriptions_and_stands_in_as_an_endpoint() {
    let mut cluster = ShapedCluster::start(Shape::OneBroker, Entrance::Broker);
    let port = cluster.nodes[0].port;
    tokio::spawn(Part::LiteConsumer.stay_online(port));
    synchronize(port, subscription(Action::Add, &NAMES, None)).await;
    cluster.add("broker-b", "");
    cluster.until_whole();
    cluster.rmq(&format!("broker join broker-b --topic {PARENT} --yes"));

    let mut java = Part::Producer.connect(port).await.unwrap();
    java.headers.push(("x-mq-language", "JAVA"));
    let route: QueryRouteResponse = java
        .ask("QueryRoute", QueryRouteRequest { topic: resource(PARENT), endpoints: None })
        .await;
    let endpoints =
        route.message_queues.into_iter().map(|queue| queue.broker.unwrap().endpoints.unwrap());
    until("the new broker has the names", || subscriptions(&cluster, 1) == 6);
    assert_eq!(Vec::from_iter(endpoints.map(|endpoint| endpoint.addresses.len())), [2; 4]);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_endpoint_of_a_parent_outlives_a_whole_pair() {
    let cluster = ShapedCluster::start(Shape::TwoPairs, Entrance::Broker);
    let mut java = Part::Producer.connect(cluster.nodes[0].port).await.unwrap();
    java.headers.push(("x-mq-language", "JAVA"));
    let route: QueryRouteResponse = java
        .ask("QueryRoute", QueryRouteRequest { topic: resource(PARENT), endpoints: None })
        .await;
    let name_at = |port| {
        let node = cluster.nodes.iter().find(|node| i32::from(node.port) == port);
        node.unwrap().name
    };
    assert_eq!(route.message_queues.len(), 4);
    for queue in route.message_queues {
        let addresses = queue.broker.unwrap().endpoints.unwrap().addresses;
        let names = BTreeSet::from_iter(addresses.iter().map(|address| name_at(address.port)));
        assert_eq!(names, BTreeSet::from(["broker-a", "broker-b"]));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_members_of_every_lite_group_are_told_to_keep_the_order() {
    let cluster = ShapedCluster::start(Shape::OneBroker, Entrance::Broker);
    let port = cluster.nodes[0].port;
    let settings =
        serde_json::json!({"groupName": LITE_GROUP, "attributes": {"+lite.bind.topic": PARENT}});
    assert_eq!(
        Peer::local(port)
            .ask(
                &Request::of(RequestCode::UpdateAndCreateSubscriptionGroup)
                    .with_body(settings.to_string())
            )
            .response_code(),
        ResponseCode::Success
    );
    let client = Part::LiteConsumer.connect(port).await.unwrap();
    let answer =
        Part::LiteConsumer.introduce(&client).await.unwrap().message().await.unwrap().unwrap();
    let Some(Command::Settings(settings)) = answer.command else { panic!("{answer:?}") };
    assert!(
        matches!(settings.pub_sub, Some(Role::Subscription(wanted)) if wanted.fifo == Some(true))
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_local_proxy_reaches_a_topic_that_only_another_broker_on_its_machine_has() {
    let cluster = ShapedCluster::start(Shape::TwoMasters, Entrance::GrpcServerPort);
    cluster.rmq("topic create Placed --broker broker-b");
    let message = Message { topic: resource("Placed"), ..message_with("placed", |_| ()) };
    send(cluster.nodes[0].entrance, vec![message]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_route_of_a_parent_begins_with_the_broker_that_was_asked() {
    let cluster = ShapedCluster::start(Shape::TwoMasters, Entrance::Broker);
    for node in &cluster.nodes {
        let client = Part::LiteConsumer.connect(node.port).await.unwrap();
        let mut route: QueryRouteResponse = client
            .ask("QueryRoute", QueryRouteRequest { topic: resource(PARENT), endpoints: None })
            .await;
        assert_eq!(route.message_queues.remove(0).broker.unwrap().name, node.name);
    }
}

/// Whether the broker on `port` tells `part` to keep the order. `None` if it refuses the consumer.
async fn is_told_to_keep_order(part: Part, port: u16) -> Option<bool> {
    let client = part.connect(port).await.unwrap();
    let answer = part.introduce(&client).await?.message().await.ok()??;
    let Some(Command::Settings(settings)) = answer.command else { panic!("{answer:?}") };
    let Some(Role::Subscription(wanted)) = settings.pub_sub else { panic!("{settings:?}") };
    wanted.fifo
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slave_tells_consumers_the_settings_that_its_master_has_now() {
    let mut cluster = ShapedCluster::start(Shape::OneBroker, Entrance::Broker);
    for group in [GROUP, LITE_GROUP] {
        cluster.rmq(&format!("group delete {group} --yes"));
    }
    cluster.add("broker-a", "brokerId=1 brokerRole=SLAVE");
    cluster.until_whole();
    let slave = cluster.nodes[1].port;
    // After its first copy of the tables, the slave pauses for 10 s.
    let topics = Request::of(RequestCode::GetAllTopicConfig);
    until("the slave has the tables", || {
        String::from_utf8_lossy(Peer::local(slave).ask(&topics).body()).contains(PARENT)
    });

    assert_eq!(is_told_to_keep_order(Part::LiteConsumer, slave).await, None);
    assert!(!cluster.rmq("group list").contains(LITE_GROUP));

    cluster.rmq(&format!("group create {LITE_GROUP} --lite {PARENT}"));
    cluster.rmq(&format!("group create {GROUP} --in-order true"));
    assert_eq!(is_told_to_keep_order(Part::LiteConsumer, slave).await, Some(true));
    assert_eq!(is_told_to_keep_order(Part::Consumer, slave).await, Some(true));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_order_configuration_keeps_message_groups_on_a_broker_that_is_down() {
    let mut cluster = ShapedCluster::start(Shape::TwoMasters, Entrance::Broker);
    cluster.rmq("namesrv-config set orderMessageEnable=true --yes");
    let order = format!("namespace=ORDER_TOPIC_CONFIG,key={TOPIC},value=broker-a:2;broker-b:2");
    Peer::local(cluster.namesrv).ask(&request(RequestCode::PutKvConfig, &order));
    let produce = |name: &str| format!("produce {TOPIC} m --message-group {name}");
    let stays_reachable = NAMES.map(|name| cluster.rmq(&produce(name)).contains("broker-a"));
    assert!(stays_reachable.contains(&true) && stays_reachable.contains(&false));

    cluster.kill(1);
    until("the route lacks the broker", || {
        let route = request(RequestCode::GetRouteInfoByTopic, &format!("topic={TOPIC}"));
        let answer = Peer::local(cluster.namesrv).ask(&route);
        TopicRouteData::decode(answer.body()).unwrap().broker_datas.len() == 1
    });
    assert_eq!(NAMES.map(|name| cluster.try_rmq(&produce(name)).is_ok()), stays_reachable);
    let client = Part::Producer.connect(cluster.nodes[0].entrance).await.unwrap();
    for (name, is_reachable) in NAMES.into_iter().zip(stays_reachable) {
        let messages =
            vec![message_with("m", |system| system.message_group = Some(name.to_owned()))];
        let answer: SendMessageResponse =
            client.ask("SendMessage", SendMessageRequest { messages }).await;
        assert_eq!(code(answer.status) == Code::Ok, is_reachable, "{name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_group_stays_on_a_broker_that_leaves_the_route_during_its_send() {
    let mut cluster = ShapedCluster::start(Shape::TwoMasters, Entrance::Broker);
    let is_on_b = |name: &&str| {
        cluster.rmq(&format!("produce {TOPIC} m --message-group {name}")).contains("broker-b")
    };
    let name = NAMES.into_iter().find(is_on_b).unwrap();
    let client = Part::Producer.connect(cluster.nodes[0].entrance).await.unwrap();
    let send = async || {
        let messages =
            vec![message_with("m", |system| system.message_group = Some(name.to_owned()))];
        let answer: SendMessageResponse =
            client.ask("SendMessage", SendMessageRequest { messages }).await;
        code(answer.status)
    };

    assert_eq!(send().await, Code::Ok);
    cluster.kill(1);
    assert_eq!(send().await, Code::ProxyTimeout);
}

/// Receives from `broker-a` as a push consumer does, whose messages stay invisible while it is online.
async fn receive_once(
    client: &Client,
    group: &str,
    attempt: &str,
    timeout: Duration,
) -> Vec<String> {
    let broker = Some(Broker { name: "broker-a".to_owned(), ..Broker::default() });
    let request = ReceiveMessageRequest {
        group: resource(group),
        message_queue: Some(MessageQueue {
            topic: resource(TOPIC),
            broker,
            ..MessageQueue::default()
        }),
        batch_size: 8,
        auto_renew: true,
        attempt_id: Some(attempt.to_owned()),
        long_polling_timeout: timeout.try_into().ok(),
        ..ReceiveMessageRequest::default()
    };
    let parts: Vec<ReceiveMessageResponse> =
        client.call("ReceiveMessage", request, Some(timeout)).await.unwrap();
    let bodies = parts.into_iter().filter_map(|part| match part.content {
        Some(Received::Message(message)) => String::from_utf8(message.body.to_vec()).ok(),
        _ => None,
    });
    bodies.collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_push_consumer_that_repeats_its_request_gets_the_messages_of_the_lost_answer() {
    let cluster = ShapedCluster::start(Shape::OneBroker, Entrance::Proxy);
    let client = Part::Consumer.connect(cluster.nodes[0].entrance).await.unwrap();
    cluster.rmq("group create unordered");
    cluster.rmq(&format!("offset reset unordered {TOPIC} --to first --new --yes"));
    cluster.rmq(&format!("produce {TOPIC} m"));

    for _ in 0..2 {
        assert_eq!(
            receive_once(&client, "unordered", "first", Duration::from_secs(8)).await,
            ["m"]
        );
    }
    assert!(receive_once(&client, "unordered", "second", Duration::from_secs(1)).await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_receive_that_the_proxy_repeats_ends_at_the_deadline_of_the_client() {
    const TIMEOUT: Duration = Duration::from_secs(4);
    let mut cluster = ShapedCluster::start(Shape::OneBroker, Entrance::Proxy);
    let client = Part::Consumer.connect(cluster.nodes[0].entrance).await.unwrap();
    cluster.rmq(&format!("offset reset {GROUP} {TOPIC} --to first --new --yes"));
    let deadline = tokio::time::Instant::now() + TIMEOUT;
    let receiving =
        tokio::spawn(async move { receive_once(&client, GROUP, "only", TIMEOUT).await });

    tokio::time::sleep_until(deadline - TIMEOUT / 2).await;
    cluster.kill(0);
    cluster.run(0);
    cluster.until_whole();
    tokio::time::sleep_until(deadline).await;
    cluster.rmq(&format!("produce {TOPIC} late"));
    assert_eq!(receiving.await.unwrap(), [""; 0]);
}

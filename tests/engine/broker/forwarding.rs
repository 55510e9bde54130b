//! Sends gRPC calls to another broker than the one that they are for.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use crate::broker::five::request;
use crate::support::gated_disk::{Fault, Gate};
use rmq_protocol::frame::Request;
use rmq_protocol::grpc::calls::{
    AckMessageEntry, AckMessageRequest, AckMessageResponse, EndTransactionRequest,
    QueryRouteRequest, QueryRouteResponse, RecallMessageRequest, RecallMessageResponse,
    ReceiveMessageRequest, ReceiveMessageResponse, Received, SendMessageRequest,
    SendMessageResponse, StatusResponse, TransactionResolution,
};
use rmq_protocol::grpc::shared::{
    Broker, Code, Message, MessageQueue, MessageType, SystemProperties,
};
use rmq_protocol::headers::messages::pop::AckMessageHeader;
use rmq_protocol::names::{QueueId, QueueOffset};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_store::Moment;
use rmq_util::clock::TimestampMs;
use tokio::net::TcpSocket;

use crate::broker::grpc_client::{Client, code, message, resource};
use crate::broker::replication::{SLAVE, start_namesrv};
use crate::broker::support::{TestBroker, TestClient};
use crate::support::waiting::Wait;
use crate::support::waiting::in_task::until;

/// `broker-a` and a second broker with the `second` settings, both with the topic `T` and a client.
struct Pair {
    brokers: [TestBroker; 2],
    clients: [Client; 2],
    first_disk: Arc<Gate>,
    namesrv: rmq_namesrv::Running,
    _roots: [tempfile::TempDir; 2],
}

impl Pair {
    async fn start(second: &str) -> Self {
        let namesrv = start_namesrv().await;
        let roots = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let common = format!("namesrvAddr={}\n", namesrv.local_addr());
        let (a, first_disk) = TestBroker::start_gated(roots[0].path(), &common).await;
        let b = TestBroker::start(roots[1].path(), &format!("{common}{second}")).await;
        for broker in [&a, &b].into_iter().filter(|one| !one.broker.config().is_slave()) {
            broker.broker.topics().create_if_absent("T", 1, 6, 0);
        }
        let clients = [Client::connect(&a, Some("c")).await, Client::connect(&b, Some("c")).await];
        let masters = if second == SLAVE { 1 } else { 2 };
        for (client, broker) in clients.iter().zip([&a, &b]) {
            until("the broker is registered", || {
                broker.broker.registration().status().values().any(|is| *is)
            })
            .await;
            let mut wait = Wait::begin();
            let request = QueryRouteRequest { topic: resource("T"), endpoints: None };
            while client
                .ask::<_, QueryRouteResponse>("QueryRoute", request.clone())
                .await
                .message_queues
                .len()
                < masters
            {
                wait.sleep("the route is complete").await;
            }
        }
        Self { brokers: [a, b], clients, first_disk, namesrv, _roots: roots }
    }

    async fn of_masters() -> Self {
        Self::start("brokerName=broker-b\n").await
    }

    fn committed(&self, broker: usize) -> Option<i64> {
        self.brokers[broker].broker.offsets().get("G", "T", QueueId(0)).map(|offset| offset.0)
    }
}

fn with(body: &str, change: impl FnOnce(&mut SystemProperties)) -> Message {
    let mut message = Message { body: body.to_owned().into(), ..message("T") };
    change(message.system_properties.as_mut().unwrap());
    message
}

async fn receive(client: &Client, broker: &str) -> Vec<Message> {
    messages_for(client, ReceiveMessageRequest { auto_renew: true, ..receiving(broker) }).await
}

/// Receives as a simple consumer, and waits for up to `seconds`.
async fn receive_simply(client: &Client, broker: &str, seconds: i64) -> Vec<Message> {
    let time = |seconds| Some(prost_types::Duration { seconds, nanos: 0 });
    let request = ReceiveMessageRequest {
        invisible_duration: time(600),
        long_polling_timeout: time(seconds),
        ..receiving(broker)
    };
    messages_for(client, request).await
}

fn receiving(broker: &str) -> ReceiveMessageRequest {
    let broker = Some(Broker { name: broker.to_owned(), ..Broker::default() });
    ReceiveMessageRequest {
        group: resource("G"),
        message_queue: Some(MessageQueue {
            topic: resource("T"),
            broker,
            ..MessageQueue::default()
        }),
        batch_size: 32,
        ..ReceiveMessageRequest::default()
    }
}

async fn messages_for(client: &Client, request: ReceiveMessageRequest) -> Vec<Message> {
    let parts: Vec<ReceiveMessageResponse> =
        client.call("ReceiveMessage", request, None).await.unwrap();
    let messages = parts.into_iter().filter_map(|part| match part.content? {
        Received::Message(message) => Some(*message),
        _ => None,
    });
    messages.collect()
}

fn handle_of(message: &Message) -> String {
    message.system_properties.clone().unwrap().receipt_handle.unwrap()
}

async fn acknowledge(client: &Client, messages: &[&Message]) -> Code {
    let entry = |message: &&Message| AckMessageEntry {
        receipt_handle: handle_of(message),
        message_id: "01".into(),
    };
    let request = AckMessageRequest {
        group: resource("G"),
        topic: resource("T"),
        entries: messages.iter().map(entry).collect(),
    };
    code(client.ask::<_, AckMessageResponse>("AckMessage", request).await.status)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_receipt_handle_acts_on_the_broker_that_it_names() {
    let pair = Pair::of_masters().await;
    let [a, b] = &pair.clients;
    assert_eq!(a.send(vec![with("of a", |_| ())]).await, Code::Ok);
    assert_eq!(b.send(vec![with("of b", |_| ())]).await, Code::Ok);
    pair.brokers.iter().for_each(TestBroker::dispatched);
    let of_a = receive(a, "broker-a").await.remove(0);
    let of_b = receive(a, "broker-b").await.remove(0);
    assert_eq!([&of_a.body, &of_b.body], ["of a", "of b"]);

    let header = AckMessageHeader {
        consumer_group: "G".into(),
        topic: "T".into(),
        queue_id: QueueId(0),
        extra_info: handle_of(&of_a).replace("broker-a", "broker-b"),
        offset: QueueOffset(0),
    };
    let answer = TestClient::new(&pair.brokers[0].address)
        .call(Request::with_header(RequestCode::AckMessage, &header))
        .await;
    assert_eq!(answer.remark.as_deref(), Some("the receipt handle is of another broker"));

    let of_absent = with("", |system| {
        system.receipt_handle = Some(handle_of(&of_a).replace("broker-a", "broker-c"))
    });
    assert_eq!(acknowledge(a, &[&of_absent]).await, Code::ProxyTimeout);
    assert_eq!(acknowledge(a, &[&of_b]).await, Code::Ok);
    assert_eq!([pair.committed(0), pair.committed(1)], [Some(0), Some(1)]);
    assert_eq!(acknowledge(b, &[&of_b, &of_a]).await, Code::Ok);
    assert_eq!([pair.committed(0), pair.committed(1)], [Some(1), Some(1)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn recalls_and_commits_reach_the_broker_that_has_the_message() {
    let pair = Pair::of_masters().await;
    let [a, b] = &pair.clients;
    let due = Some((SystemTime::now() + Duration::from_secs(3600)).into());
    let half = with("half", |system| system.message_type = MessageType::Transaction.into());
    let messages = vec![with("timer", |system| system.delivery_timestamp = due), half];
    let sent: SendMessageResponse = b.ask("SendMessage", SendMessageRequest { messages }).await;

    let request = RecallMessageRequest {
        topic: resource("T"),
        recall_handle: sent.entries[0].recall_handle.clone(),
    };
    let recalled: RecallMessageResponse = a.ask("RecallMessage", request).await;
    assert_eq!((code(recalled.status), &*recalled.message_id), (Code::Ok, "01"));
    let request = EndTransactionRequest {
        topic: resource("T"),
        transaction_id: sent.entries[1].transaction_id.clone(),
        resolution: TransactionResolution::Commit.into(),
        ..EndTransactionRequest::default()
    };
    let transaction_id = request.transaction_id.replace("broker-b", "broker-c");
    let of_absent = EndTransactionRequest { transaction_id, ..request.clone() };
    assert_eq!(
        code(b.ask::<_, StatusResponse>("EndTransaction", of_absent).await.status),
        Code::ProxyTimeout
    );
    assert_eq!(code(a.ask::<_, StatusResponse>("EndTransaction", request).await.status), Code::Ok);
    assert_eq!(pair.brokers[1].stored("T", 0)[0].body, "half");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_group_has_one_broker_once_earlier_messages_are_consumed() {
    let pair = Pair::of_masters().await;
    let send_to = async |entry: usize| {
        for group in (0..20).map(|n| format!("order-{n}")) {
            let message = with(&group, |system| system.message_group = Some(group.clone()));
            assert_eq!(pair.clients[entry].send(vec![message]).await, Code::Ok);
        }
    };
    pair.brokers[0].store("T", 0, b"from an earlier release", "__SHARDINGKEY\u{1}order-0");
    pair.brokers[0].dispatched();
    send_to(0).await;
    assert_eq!(pair.brokers.each_ref().map(|broker| broker.stored("T", 0).len()), [21, 0]);

    pair.brokers[0].broker.offsets().commit("G", "T", QueueId(0), QueueOffset(21));
    send_to(0).await;
    send_to(1).await;
    let placed = [pair.brokers[0].stored("T", 0).split_off(21), pair.brokers[1].stored("T", 0)];
    assert_eq!(placed[0].len() + placed[1].len(), 40);
    for messages in placed {
        let bodies: Vec<_> = messages.into_iter().map(|message| message.body).collect();
        let (first, second) = bodies.split_at(bodies.len() / 2);
        assert!(!first.is_empty() && first == second, "{bodies:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slave_passes_calls_on_with_the_address_of_the_client() {
    let pair = Pair::start(SLAVE).await;
    let socket = TcpSocket::new_v4().unwrap();
    let stream = socket.connect(pair.brokers[1].address.parse().unwrap()).await.unwrap();
    let own = stream.local_addr().unwrap();
    let client = Client::over(stream, Some("other")).await;
    assert_eq!(client.send(vec![message("T")]).await, Code::Ok);
    assert_eq!(pair.brokers[0].stored("T", 0)[0].born_host, own);
    let received = receive(&client, "broker-a").await;
    assert_eq!(acknowledge(&client, &[&received[0]]).await, Code::Ok);
    assert_eq!(pair.committed(0), Some(1));
    for one in pair.brokers.iter().rev() {
        one.broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_route_is_served_without_name_servers() {
    let pair = Pair::of_masters().await;
    let route = async |topic| -> QueryRouteResponse {
        pair.clients[0]
            .ask("QueryRoute", QueryRouteRequest { topic: resource(topic), endpoints: None })
            .await
    };
    let before = route("T").await;
    pair.namesrv.stop().await;
    assert_eq!((before.message_queues.len(), route("T").await), (2, before));
    assert_eq!(code(route("NeverAskedFor").await.status), Code::ProxyTimeout);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_that_has_never_had_the_route_refuses_only_message_groups() {
    let root = tempfile::tempdir().unwrap();
    let absent = format!("namesrvAddr=127.0.0.1:{}\n", crate::support::ports::free_port());
    let broker = TestBroker::start(root.path(), &absent).await;
    broker.broker.topics().create_if_absent("T", 1, 6, 0);
    let client = Client::connect(&broker, Some("c")).await;
    let ordered = with("ordered", |system| system.message_group = Some("k".into()));
    assert_eq!(client.send(vec![ordered]).await, Code::ProxyTimeout);
    assert_eq!(client.send(vec![with("plain", |_| ())]).await, Code::Ok);
    assert_eq!(broker.stored("T", 0).len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_is_renewed_only_while_its_path_lives() {
    let root = tempfile::tempdir().unwrap();
    let (broker, clock) = TestBroker::start_gated(root.path(), "").await;
    broker.broker.topics().create_if_absent("T", 1, 6, 0);
    let connect = || Client::connect(&broker, Some("c"));
    let kept = connect().await;
    let closed = connect().await;
    let mut frozen = connect().await;
    frozen.headers.push(("x-rmq-origin", "127.0.0.1:1 127.0.0.1:2 1 false"));
    for (client, body) in [(&kept, "kept"), (&closed, "closed"), (&frozen, "frozen")] {
        broker.store("T", 0, body.as_bytes(), "");
        assert_eq!(receive(client, "broker-a").await[0].body, body);
    }
    drop(closed);
    let next = connect().await;
    let mut again = Vec::new();
    let wait = Wait::begin();
    while again.len() < 2 {
        wait.check("two messages come again");
        clock.skip(30_000);
        again.extend(receive(&next, "broker-a").await.into_iter().map(|message| message.body));
    }
    again.sort();
    assert_eq!(again, ["closed", "frozen"]);
    broker.broker.stop().await;
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn neither_a_client_id_nor_a_header_gives_the_rights_of_a_white_listed_address() {
    let root = tempfile::tempdir().unwrap();
    std::fs::create_dir(root.path().join("conf")).unwrap();
    let rules = "globalWhiteRemoteAddresses: [127.0.0.1]\n";
    std::fs::write(root.path().join("conf/plain_acl.yml"), rules).unwrap();
    let settings = format!("aclEnable=true\nrocketmqHome={}\n", root.path().display());
    let broker = TestBroker::start(&root.path().join("store"), &settings).await;
    broker.broker.topics().create_if_absent("T", 1, 6, 0);
    assert_eq!(Client::connect(&broker, Some("c")).await.send(vec![message("T")]).await, Code::Ok);

    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.2:0".parse().unwrap()).unwrap();
    let mut stranger =
        Client::over(socket.connect(broker.address.parse().unwrap()).await.unwrap(), Some("c"))
            .await;
    assert_eq!(stranger.send(vec![message("T")]).await, Code::Forbidden);
    stranger.headers.push(("x-rmq-origin", "127.0.0.1:1 127.0.0.1:2 1 false"));
    assert_eq!(stranger.send(vec![message("T")]).await, Code::Forbidden);
    assert_eq!(broker.stored("T", 0).len(), 1);
}

/// The expected queues come from `Hashing.consistentHash` of Guava, which Apache's proxy calls.
#[tokio::test(flavor = "multi_thread")]
async fn message_groups_are_spread_over_all_brokers_as_by_the_proxy_of_apache() {
    let pair = Pair::of_masters().await;
    for broker in &pair.brokers {
        broker.broker.topics().create_if_absent("F", 4, 6, 0);
    }
    let mut wait = Wait::begin();
    let route = QueryRouteRequest { topic: resource("F"), endpoints: None };
    for client in &pair.clients {
        while client
            .ask::<_, QueryRouteResponse>("QueryRoute", route.clone())
            .await
            .message_queues
            .len()
            < 8
        {
            wait.sleep("the route is complete").await;
        }
    }
    assert_eq!(placed(&pair.clients[1], &pair.brokers).await, "032761046117");
}

#[tokio::test(flavor = "multi_thread")]
async fn message_groups_stay_where_the_previous_owner_of_the_store_has_put_them() {
    for (mark, expected) in [("\u{2}PGROUP\u{1}F", "032321003111"), ("", "321032103223")] {
        let root = tempfile::tempdir().unwrap();
        let broker = TestBroker::start(root.path(), "").await;
        broker.broker.topics().create_if_absent("F", 4, 6, 0);
        broker.store("F", 0, b"earlier", &format!("__SHARDINGKEY\u{1}other{mark}"));
        let brokers = [broker.restart(root.path(), "").await];
        assert_eq!(
            placed(&Client::connect(&brokers[0], Some("c")).await, &brokers).await,
            expected
        );
        brokers[0].broker.stop().await;
    }
}

/// Sends twelve message groups to the topic F, and returns the number of the queue of each.
async fn placed(client: &Client, brokers: &[TestBroker]) -> String {
    let mut places = String::new();
    for group in (0..12).map(|n| format!("order-{n}")) {
        let message = Message {
            topic: resource("F"),
            ..with(&group, |system| system.message_group = Some(group.clone()))
        };
        assert_eq!(client.send(vec![message]).await, Code::Ok);
        let mut queues =
            brokers.iter().flat_map(|broker| (0..4).map(|queue| broker.stored("F", queue)));
        places += &queues
            .position(|stored| stored.iter().any(|message| message.body == group))
            .unwrap()
            .to_string();
    }
    places
}

#[tokio::test(flavor = "multi_thread")]
async fn a_route_has_the_type_of_a_topic_that_only_another_broker_has() {
    let pair = Pair::of_masters().await;
    let create = request(
        RequestCode::UpdateAndCreateTopic,
        "topic=P readQueueNums=1 writeQueueNums=1 perm=6 topicFilterType=SINGLE_TAG attributes=+message.type=PRIORITY",
    );
    assert_eq!(
        TestClient::new(&pair.brokers[1].address).call(create).await.response_code(),
        ResponseCode::Success
    );
    let mut wait = Wait::begin();
    let route = QueryRouteRequest { topic: resource("P"), endpoints: None };
    loop {
        match pair.clients[0]
            .ask::<_, QueryRouteResponse>("QueryRoute", route.clone())
            .await
            .message_queues
            .pop()
        {
            Some(queue) => {
                break assert_eq!(queue.accept_message_types, [MessageType::Priority as i32]);
            }
            None => wait.sleep("the topic has a route").await,
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_master_with_a_full_disk_passes_on_a_message_without_order() {
    let pair = Pair::of_masters().await;
    pair.first_disk.set_fault(Some(Fault::Full));
    // A round of cleaning measures the free space.
    let moment = Moment { time: TimestampMs::now(), hour: 12 };
    tokio::task::block_in_place(|| pair.brokers[0].broker.store().clean(moment)).unwrap();
    assert_eq!(pair.clients[0].send(vec![message("T")]).await, Code::Ok);
    assert_eq!(pair.brokers.each_ref().map(|broker| broker.stored("T", 0).len()), [0, 1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_broker_renews_nothing_for_a_client_behind_a_proxy() {
    let root = tempfile::tempdir().unwrap();
    for is_restarted in [false, true] {
        let (broker, clock) = TestBroker::start_gated(root.path(), "").await;
        broker.broker.topics().create_if_absent("T", 1, 6, 0);
        if is_restarted {
            clock.skip(30_000);
        } else {
            broker.store("T", 0, b"open", "");
        }
        let mut client = Client::connect(&broker, Some("c")).await;
        client.headers.push(("x-rmq-origin", "127.0.0.1:1 127.0.0.1:2 1 false"));
        assert_eq!(receive(&client, "broker-a").await.len(), 1);
        broker.broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_simple_consumer_that_names_an_empty_master_gets_the_messages_of_the_other() {
    let pair = Pair::of_masters().await;
    let [a, b] = &pair.clients;
    assert_eq!(b.send(vec![with("stored", |_| ())]).await, Code::Ok);
    let stored = receive_simply(a, "broker-a", 20).await;
    assert_eq!(Vec::from_iter(stored.iter().map(|message| &message.body)), ["stored"]);

    // Two calls wait, and each message is delivered once, as its first attempt.
    let sending = async {
        for body in ["first", "second"] {
            tokio::time::sleep(Duration::from_millis(200)).await;
            assert_eq!(b.send(vec![with(body, |_| ())]).await, Code::Ok);
        }
    };
    let one = || receive_simply(a, "broker-a", 20);
    let (first, second, ()) = tokio::join!(one(), one(), sending);
    let attempt = |message: &Message| message.system_properties.as_ref()?.delivery_attempt;
    let mut received =
        Vec::from_iter(first.iter().chain(&second).map(|m| (m.body.clone(), attempt(m))));
    received.sort();
    assert_eq!(received, [("first".into(), Some(1)), ("second".into(), Some(1))]);
    assert_eq!(acknowledge(a, &[&stored[0]]).await, Code::Ok);
    assert_eq!(pair.committed(1), Some(1));
}

//! Tests how a name server answers requests that depend on earlier requests, according to
//! `remoting.md` 2.1 and 4.

use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::lists::KvTable;
use rmq_protocol::bodies::route::ClusterInfo;
use rmq_protocol::frame::Request;
use rmq_protocol::headers::kv::{KvConfigKeyHeader, KvNamespaceHeader, PutKvConfigHeader};
use rmq_protocol::headers::register::{BrokerNameHeader, RegisterBrokerHeader};
use rmq_protocol::headers::route::GetRouteInfoHeader;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_util::addresses::AddressList;

use crate::namesrv::server::{TestServer, master, table, topic};
use crate::support::async_connection::AsyncPeer;
use crate::support::waiting::Wait;

async fn cluster_info(peer: &mut AsyncPeer) -> ClusterInfo {
    let answer = peer.call(&Request::of(RequestCode::GetBrokerClusterInfo)).await;
    ClusterInfo::decode(answer.body()).unwrap()
}

async fn until_gone(peer: &mut AsyncPeer, broker: &str) {
    let mut wait = Wait::begin();
    while cluster_info(peer).await.broker_addr_table.contains_key(broker) {
        wait.sleep("the broker stays").await;
    }
}

#[tokio::test]
async fn a_broker_goes_with_its_connection() {
    let server = TestServer::start().await;
    let mut client = server.peer().await;
    let mut one = server.peer().await;
    let mut other = server.peer().await;
    one.register(&master("broker-a", "127.0.0.1:10911"), &table(1, [topic("both", 4)])).await;
    other
        .register(
            &master("broker-b", "127.0.0.1:10921"),
            &table(1, [topic("both", 4), topic("only-b", 1)]),
        )
        .await;
    assert_eq!(client.route("both").await.unwrap().broker_datas.len(), 2);
    drop(other);
    until_gone(&mut client, "broker-b").await;
    assert_eq!(client.route("only-b").await, None);
    let left = client.route("both").await.unwrap();
    assert_eq!(left.queue_datas.len(), 1);
    assert_eq!(&*left.broker_datas[0].broker_name, "broker-a");
}

#[tokio::test]
async fn a_registration_on_a_new_connection_outlives_the_old_one() {
    let server = TestServer::start().await;
    let mut client = server.peer().await;
    let who = master("broker-a", "127.0.0.1:10911");
    let mut old = server.peer().await;
    old.register(&who, &table(1, [topic("t", 4)])).await;
    let mut gone = server.peer().await;
    gone.register(&master("broker-b", "127.0.0.1:10921"), &table(1, [])).await;
    let mut new = server.peer().await;
    new.register(&who, &table(1, [topic("t", 4)])).await;
    drop(old);
    // The name server notices ended connections in their order: when it has noticed the later one,
    // it has noticed the earlier one too.
    drop(gone);
    until_gone(&mut client, "broker-b").await;
    assert!(client.route("t").await.is_some());
}

#[tokio::test]
async fn unknown_codes_are_answered() {
    let server = TestServer::start().await;
    let mut peer = server.peer().await;
    for code in [4711, RequestCode::SendMessage.code(), RequestCode::PullMessage.code()] {
        let answer = peer.call(&Request::of(RequestCode::from(code))).await;
        assert_eq!(answer.response_code(), ResponseCode::RequestCodeNotSupported);
        assert_eq!(answer.remark, Some(format!(" request type {code} not supported")));
    }
}

#[tokio::test]
async fn a_body_that_does_not_match_its_crc_is_refused() {
    let server = TestServer::start().await;
    let mut peer = server.peer().await;
    let who = RegisterBrokerHeader { body_crc32: 4711, ..master("broker-a", "127.0.0.1:10911") };
    let body = table(1, [topic("t", 4)]).encode();
    let request = Request::with_header(RequestCode::RegisterBroker, &who).with_body(body);
    let answer = peer.call(&request).await;
    assert_eq!(
        (answer.response_code(), answer.remark.as_deref()),
        (ResponseCode::SystemError, Some("crc32 not match"))
    );
    assert_eq!(peer.route("t").await, None);
}

#[tokio::test]
async fn a_compressed_registration_says_the_same() {
    let server = TestServer::start().await;
    let mut peer = server.peer().await;
    let who = RegisterBrokerHeader { compressed: true, ..master("broker-a", "127.0.0.1:10911") };
    let body = table(1, [topic("one", 3), topic("two", 5)]);
    let request = Request::with_header(RequestCode::RegisterBroker, &who);
    let answer = peer.call(&request.with_body(body.encode_compressed())).await;
    assert_eq!(answer.response_code(), ResponseCode::Success);
    assert_eq!(peer.route("two").await.unwrap().queue_datas[0].write_queue_nums, 5);
    let garbage = Request::with_header(RequestCode::RegisterBroker, &who).with_body(body.encode());
    assert_eq!(peer.call(&garbage).await.response_code(), ResponseCode::SystemError);
    assert!(peer.route("one").await.is_some(), "the connection and the routes stay");
}

#[tokio::test]
async fn new_clients_get_standard_json_and_old_ones_what_they_know() {
    let server = TestServer::start().await;
    let mut peer = server.peer().await;
    peer.register(&master("broker-a", "127.0.0.1:10911"), &table(1, [topic("t", 4)])).await;
    let body_for = async |peer: &mut AsyncPeer, version: i32, standard: bool| {
        let standard = if standard { r#","acceptStandardJsonOnly":"true""# } else { "" };
        let header = format!(
            r#"{{"code":105,"extFields":{{"topic":"t"{standard}}},"opaque":1,"version":{version}}}"#
        );
        let length = header.len() as u32;
        let mut frame = (length + 4).to_be_bytes().to_vec();
        frame.extend_from_slice(&length.to_be_bytes());
        frame.extend_from_slice(header.as_bytes());
        peer.write(&frame).await;
        let answer = peer.frame().await;
        String::from_utf8(answer.body().to_vec()).unwrap()
    };
    let old = r#""brokerAddrs":{0:"#;
    let new = r#""brokerAddrs":{"0":"#;
    assert!(body_for(&mut peer, 400, false).await.contains(old));
    assert!(body_for(&mut peer, 401, false).await.contains(new));
    assert!(body_for(&mut peer, 317, true).await.contains(new));
    assert!(body_for(&mut peer, 317, false).await.contains(old));
}

async fn write_permission(peer: &mut AsyncPeer, code: RequestCode) {
    let header = BrokerNameHeader { broker_name: "broker-a".into() };
    assert_eq!(
        peer.call(&Request::with_header(code, &header)).await.response_code(),
        ResponseCode::Success
    );
}

#[tokio::test]
async fn wiped_permission_lasts_until_the_version_changes() {
    let server = TestServer::start().await;
    let mut peer = server.peer().await;
    let who = master("broker-a", "127.0.0.1:10911");
    let mut inherited = topic("t", 4);
    inherited.perm = 7;
    let perm = async |peer: &mut AsyncPeer| peer.route("t").await.unwrap().queue_datas[0].perm;
    peer.register(&who, &table(1, [inherited.clone()])).await;
    assert_eq!(perm(&mut peer).await, 7);
    write_permission(&mut peer, RequestCode::WipeWritePermOfBroker).await;
    assert_eq!(perm(&mut peer).await, 5);
    peer.register(&who, &table(1, [inherited.clone()])).await;
    assert_eq!(perm(&mut peer).await, 5);
    write_permission(&mut peer, RequestCode::AddWritePermOfBroker).await;
    assert_eq!(perm(&mut peer).await, 6);
    peer.register(&who, &table(2, [inherited])).await;
    assert_eq!(perm(&mut peer).await, 7);
}

async fn set_order(peer: &mut AsyncPeer, value: &str) {
    let header = PutKvConfigHeader {
        namespace: Some("ORDER_TOPIC_CONFIG".to_owned()),
        key: Some("t".to_owned()),
        value: Some(value.to_owned()),
    };
    assert_eq!(
        peer.call(&Request::with_header(RequestCode::PutKvConfig, &header)).await.response_code(),
        ResponseCode::Success
    );
}

#[tokio::test]
async fn routes_carry_the_order_configuration_when_asked_to() {
    let server = TestServer::start().await;
    let mut peer = server.peer().await;
    let who = master("broker-a", "127.0.0.1:10911");
    peer.register(&who, &table(1, [topic("t", 4)])).await;
    set_order(&mut peer, "broker-a:4").await;
    let order = async |peer: &mut AsyncPeer| peer.route("t").await.unwrap().order_topic_conf;
    assert_eq!(order(&mut peer).await, None);
    let update = Request::of(RequestCode::UpdateNamesrvConfig);
    let answer = peer.call(&update.with_body("orderMessageEnable = true \n")).await;
    assert_eq!(answer.response_code(), ResponseCode::Success);
    assert_eq!(order(&mut peer).await.as_deref(), Some("broker-a:4"));
    set_order(&mut peer, "broker-a:8").await;
    assert_eq!(order(&mut peer).await.as_deref(), Some("broker-a:8"));
    let answer = peer.register(&who, &table(1, [])).await;
    assert_eq!(answer.body(), br#"{"table":{"t":"broker-a:8"}}"#);
}

#[tokio::test]
async fn the_key_value_configuration_is_kept_as_apache_keeps_it() {
    let server = TestServer::start().await;
    let mut peer = server.peer().await;
    set_order(&mut peer, "broker-a:4").await;
    let text = std::fs::read_to_string(server.kv_file()).unwrap();
    assert_eq!(text, r#"{"configTable":{"ORDER_TOPIC_CONFIG":{"t":"broker-a:4"}}}"#);
    server.running.stop().await;

    let kv = server.directory.path().join("kvConfig.json");
    let directory = server.directory;
    let again = TestServer::start_with(|config| config.kv_config_path = kv.clone()).await;
    let mut peer = again.peer().await;
    let header =
        KvConfigKeyHeader { namespace: "ORDER_TOPIC_CONFIG".to_owned(), key: "t".to_owned() };
    let get = Request::with_header(RequestCode::GetKvConfig, &header);
    let answer = peer.call(&get).await;
    assert_eq!(answer.fields().get("value").unwrap().as_deref(), Some("broker-a:4"));
    assert_eq!(
        peer.call(&Request::with_header(RequestCode::DeleteKvConfig, &header))
            .await
            .response_code(),
        ResponseCode::Success
    );
    assert_eq!(peer.call(&get).await.response_code(), ResponseCode::QueryNotFound);
    let text = std::fs::read_to_string(&kv).unwrap();
    assert_eq!(text, r#"{"configTable":{"ORDER_TOPIC_CONFIG":{}}}"#);
    drop(directory);
}

#[tokio::test]
async fn the_key_value_configuration_stays_short_enough_for_an_answer() {
    let server = TestServer::start().await;
    let mut peer = server.peer().await;
    let request = |key: &str, len: usize| {
        let header = PutKvConfigHeader {
            namespace: Some("N".to_owned()),
            key: Some(key.to_owned()),
            value: Some("v".repeat(len)),
        };
        Request::with_header(RequestCode::PutKvConfig, &header)
    };
    assert_eq!(
        peer.call(&request("long", 2_000_000)).await.response_code(),
        ResponseCode::SystemError
    );
    for number in 0..8 {
        assert_eq!(
            peer.call(&request(&number.to_string(), 1_000_000)).await.response_code(),
            ResponseCode::Success
        );
    }
    let answer = peer.call(&request("8", 1_000_000)).await;
    assert_eq!(answer.response_code(), ResponseCode::SystemError);
    let list = Request::with_header(
        RequestCode::GetKvListByNamespace,
        &KvNamespaceHeader { namespace: "N".to_owned() },
    );
    assert_eq!(KvTable::decode(peer.call(&list).await.body()).unwrap().table.len(), 8);
    // A shorter value is accepted, and makes space for others.
    assert_eq!(peer.call(&request("0", 1)).await.response_code(), ResponseCode::Success);
    assert_eq!(peer.call(&request("8", 1_000_000)).await.response_code(), ResponseCode::Success);
}

#[tokio::test]
async fn a_configuration_change_touches_its_line_only() {
    let server = TestServer::start().await;
    let file = server.directory.path().join("namesrv.properties");
    std::fs::write(&file, "# ours\nlistenPort=9876\norderMessageEnable=false\nclusterTest=false\n")
        .unwrap();
    let mut peer = server.peer().await;
    let update = |text: &'static str| Request::of(RequestCode::UpdateNamesrvConfig).with_body(text);
    assert_eq!(
        peer.call(&update("orderMessageEnable=true\nnoSuchKey=1")).await.response_code(),
        ResponseCode::Success
    );
    let now = "# ours\nlistenPort=9876\norderMessageEnable=true\nclusterTest=false\n";
    assert_eq!(std::fs::read_to_string(&file).unwrap(), now);
    for (text, code) in [
        ("kvConfigPath=/tmp/x", ResponseCode::NoPermission),
        ("configStorePath=/tmp/x", ResponseCode::NoPermission),
        ("rocketmqHome=/tmp/x", ResponseCode::NoPermission),
        ("orderMessageEnable=yes", ResponseCode::SystemError),
        ("listenPort=9999\notherListenPorts=9999", ResponseCode::SystemError),
        ("listenPort=9878\nenableControllerInNamesrv=true", ResponseCode::SystemError),
        ("enableControllerInNamesrv=true\ncontrollerDLegerPeers=n0", ResponseCode::SystemError),
        ("bindAddress=here", ResponseCode::SystemError),
        ("bindAddress=192.0.2.1", ResponseCode::SystemError),
    ] {
        let answer = peer.call(&update(text)).await;
        assert_eq!(answer.response_code(), code, "{text}");
        assert!(answer.remark.is_some());
    }
    assert_eq!(std::fs::read_to_string(&file).unwrap(), now);
    // A setting that takes effect at the next start is not shown before.
    let answer = peer.call(&update("listenPort=9999")).await;
    assert_eq!(
        (answer.response_code(), answer.remark.as_deref()),
        (ResponseCode::Success, Some("at the next start: listenPort"))
    );
    assert!(std::fs::read_to_string(&file).unwrap().contains("listenPort=9999"));
    let shown = peer.call(&Request::of(RequestCode::GetNamesrvConfig)).await;
    assert!(!std::str::from_utf8(shown.body()).unwrap().contains("9999"));
}

#[tokio::test]
async fn a_header_field_of_the_wrong_type_is_refused_by_name() {
    let server = TestServer::start().await;
    let mut peer = server.peer().await;
    let mut request = Request::with_header(
        RequestCode::GetRouteInfoByTopic,
        &GetRouteInfoHeader { topic: "t".into(), accept_standard_json_only: None },
    );
    request.code = RequestCode::RegisterBroker;
    request.fields.set("brokerId", "first");
    let answer = peer.call(&request).await;
    assert_eq!(answer.response_code(), ResponseCode::SystemError);
    assert!(answer.remark.unwrap().contains("brokerId"));
}

#[tokio::test]
async fn a_write_allow_list_keeps_strangers_from_changing_anything() {
    let list = AddressList::parse("127.0.0.2;127.0.1.*").unwrap();
    let server = TestServer::start_with(|config| config.write_allow_list = Some(list)).await;
    let who = master("broker-a", "127.0.0.1:10911");
    let body = table(1, [topic("t", 4)]);
    let mut broker = server.peer_from([127, 0, 0, 2]).await;
    broker.register(&who, &body).await;
    let mut stranger = server.peer().await;
    let impostor = RegisterBrokerHeader { broker_addr: "127.0.0.1:6666".to_owned(), ..who };
    let requests = [
        Request::with_header(RequestCode::RegisterBroker, &impostor).with_body(body.encode()),
        Request::with_header(RequestCode::UnregisterBroker, &impostor),
        Request::with_header(RequestCode::QueryDataVersion, &impostor),
        Request::of(RequestCode::WipeWritePermOfBroker),
        Request::of(RequestCode::AddWritePermOfBroker),
        Request::of(RequestCode::DeleteTopicInNamesrv),
        Request::of(RequestCode::RegisterTopicInNamesrv),
        Request::of(RequestCode::BrokerHeartbeat),
        Request::of(RequestCode::PutKvConfig),
        Request::of(RequestCode::DeleteKvConfig),
        Request::of(RequestCode::UpdateNamesrvConfig).with_body("writeAllowList=*"),
    ];
    for request in requests {
        let answer = stranger.call(&request).await;
        let remark = "127.0.0.1 is not in writeAllowList of this name server";
        assert_eq!(
            (answer.response_code(), answer.remark.as_deref()),
            (ResponseCode::NoPermission, Some(remark))
        );
    }
    // Every client may read.
    let route = stranger.route("t").await.unwrap();
    assert_eq!(route.broker_datas[0].broker_addrs[&0], "127.0.0.1:10911");
    // The list itself can only be changed in the file.
    let update = Request::of(RequestCode::UpdateNamesrvConfig).with_body("writeAllowList=*");
    let mut operator = server.peer_from([127, 0, 1, 7]).await;
    assert_eq!(operator.call(&update).await.response_code(), ResponseCode::NoPermission);
}

#[tokio::test]
async fn a_broker_of_rocketmq_5_registers_one_topic_and_finds_its_members() {
    let server = TestServer::start().await;
    let mut broker = server.peer().await;
    broker.register(&master("broker-a", "127.0.0.1:10911"), &table(1, [topic("old", 4)])).await;
    let request = |kind: RequestCode, name: &'static str, value: &'static str| {
        let mut request = Request::of(kind);
        request.fields.set(name, value);
        request
    };
    for (name, code) in
        [("broker-b", ResponseCode::SystemError), ("broker-a", ResponseCode::Success)]
    {
        let queues = format!(r#"{{"queueDatas":[{{"brokerName":"{name}","readQueueNums":3}}]}}"#);
        assert_eq!(
            broker
                .call(
                    &request(RequestCode::RegisterTopicInNamesrv, "topic", "new").with_body(queues)
                )
                .await
                .response_code(),
            code
        );
    }
    let queues = broker.route("new").await.unwrap().queue_datas;
    assert_eq!((queues.len(), queues[0].read_queue_nums), (1, 3));
    assert_eq!(
        broker
            .call(&request(RequestCode::BrokerHeartbeat, "brokerAddr", "127.0.0.1:10911"))
            .await
            .response_code(),
        ResponseCode::Success
    );
    let members =
        broker.call(&request(RequestCode::GetBrokerMemberGroup, "brokerName", "broker-a")).await;
    let members = String::from_utf8_lossy(members.body());
    assert!(members.starts_with(r#"{"brokerMemberGroup":{"brokerAddrs":{0:"127.0.0.1:10911"}"#));
}

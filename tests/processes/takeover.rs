//! What the next leader of a group knows, and what clients of `groupAddress` notice of the change.
//!
//! A busy machine can cause elections at any time, so requests are repeated until a leader confirms them.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;

use nix::sys::signal::Signal;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::heartbeat::{
    ConsumeType, ConsumerData, HeartbeatData, MessageModel, SubscriptionData,
};
use rmq_protocol::bodies::groups::lock_batch::{LockBatchBody, LockBatchResponse};
use rmq_protocol::bodies::lists::ConsumerList;
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::headers::acl::UpdateAclConfigHeader;
use rmq_protocol::headers::clients::ConsumerGroupHeader;
use rmq_protocol::headers::members::{ChangeMembersHeader, TransferLeaderHeader};
use rmq_protocol::headers::messages::pull::PullMessageHeader;
use rmq_protocol::headers::offsets::{
    OffsetResponseHeader, QueryConsumerOffsetHeader, TopicQueueHeader, UpdateConsumerOffsetHeader,
};
use rmq_protocol::message::received::decode_records;
use rmq_protocol::message::sys_flag;
use rmq_protocol::names::{MessageQueue, QueueId, QueueOffset};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_protocol::request::signature::Credentials;
use rmq_protocol::version::Language;
use rmq_remoting::client::Client;
use rmq_remoting::connection::NoRequests;
use tokio::runtime::Runtime;

use crate::failover::{Group, message};
use crate::support::connection::Peer;
use crate::support::requests;
use crate::support::waiting::{PATIENCE, eventually, until, until_ok};

/// Sends requests to the members of a group.
struct Caller {
    runtime: Runtime,
    client: Arc<Client>,
    ports: Vec<u16>,
}

impl Caller {
    fn of(group: &Group, secret: Option<&str>) -> Self {
        group.until_all_vote();
        let account = secret.map(|secret| Credentials::new("administrator", secret));
        let client = Client::signing(Arc::new(NoRequests), account);
        Self { runtime: Runtime::new().unwrap(), client, ports: group.ports.clone() }
    }

    fn call(&self, port: u16, request: &Request) -> Option<Frame> {
        self.runtime
            .block_on(self.client.call(&format!("127.0.0.1:{port}"), request, PATIENCE))
            .ok()
    }

    fn has_text(&self, port: u16, code: RequestCode, text: &str) -> bool {
        let answer = self.call(port, &Request::of(code));
        answer.is_some_and(|answer| String::from_utf8_lossy(answer.body()).contains(text))
    }

    /// The port of the member that is the master.
    fn leader(&self) -> u16 {
        let leads = |port: &u16| self.has_text(*port, RequestCode::GetBrokerConfig, "brokerId=0\n");
        eventually("a member leads", || self.ports.iter().copied().find(leads))
    }

    /// Repeats `request` until a leader confirms it.
    fn confirmed(&self, request: &Request) -> Frame {
        until_ok(|| match self.call(self.leader(), request) {
            Some(answer) if answer.response_code() == ResponseCode::Success => Ok(answer),
            answer => Err(format!("{:?}", answer.map(|answer| answer.remark))),
        })
    }

    fn follower(&self) -> u16 {
        let leader = self.leader();
        self.ports.iter().copied().find(|port| *port != leader).unwrap()
    }

    fn name_of(&self, port: u16) -> String {
        format!("n{}", self.ports.iter().position(|known| *known == port).unwrap())
    }

    fn transfer_to(&self, port: u16) {
        let header = TransferLeaderHeader { transferee_id: Some(self.name_of(port)) };
        until("the member leads", || {
            self.confirmed(&Request::with_header(RequestCode::TransferLeader, &header));
            self.leader() == port
        });
    }
}

fn lock(client: &str) -> Request {
    let queue = MessageQueue {
        topic: "Failover".into(),
        broker_name: "group".into(),
        queue_id: QueueId(0),
    };
    let body =
        LockBatchBody { client_id: client.into(), consumer_group: "G".into(), mq_set: vec![queue] };
    Request::of(RequestCode::LockBatchMq).with_body(body.encode())
}

fn offset_in(answer: &Frame) -> i64 {
    answer.header::<OffsetResponseHeader>().unwrap().offset.unwrap().0
}

#[test]
fn locks_and_moved_offsets_survive_the_death_of_the_leader() {
    let mut group = Group::start();
    let caller = Caller::of(&group, None);
    (0..5).for_each(|_| drop(caller.confirmed(&message(0, "x"))));
    let locked = |client| {
        LockBatchResponse::decode(caller.confirmed(&lock(client)).body())
            .unwrap()
            .lock_ok_mq_set
            .len()
    };
    assert_eq!(locked("first"), 1);
    let consumer_group = "G".into();
    let topic = "Failover".into();
    let queue_id = QueueId(0);
    let query = QueryConsumerOffsetHeader { consumer_group, topic, queue_id };
    let QueryConsumerOffsetHeader { consumer_group, topic, .. } = query.clone();
    let commit = UpdateConsumerOffsetHeader {
        consumer_group,
        topic,
        queue_id,
        commit_offset: QueueOffset(3),
    };
    let mut port = caller.leader();
    caller.confirmed(&Request::with_header(RequestCode::UpdateConsumerOffset, &commit));
    for _ in 0..2 {
        let member = group.kill(port);
        assert_eq!([locked("second"), locked("first")], [0, 1]);
        let committed =
            caller.confirmed(&Request::with_header(RequestCode::QueryConsumerOffset, &query));
        assert_eq!(offset_in(&committed), 3);
        group.run(member);
        caller.transfer_to(port);
        assert_eq!(locked("second"), 0);
        port = caller.leader();
    }
}

#[test]
fn a_late_member_continues_the_queues_whose_messages_are_deleted() {
    let mut group = Group::start_with(|_, _| vec!["fileReservedTime=0".to_owned()]);
    let caller = Caller::of(&group, None);
    caller.confirmed(&message(1, "quiet"));
    (0..4).for_each(|_| drop(caller.confirmed(&message(0, "busy").with_body(vec![0; 600_000]))));
    let queue = TopicQueueHeader { topic: "Failover".into(), queue_id: QueueId(1) };
    let end =
        offset_in(&caller.confirmed(&Request::with_header(RequestCode::GetMaxOffset, &queue)));
    for (member, port) in group.ports.iter().enumerate() {
        until("the entries of the first file are removed", || {
            caller.call(*port, &Request::of(RequestCode::DeleteExpiredCommitLog));
            let state = std::fs::read(group.store_of(member).join("group/state.json")).unwrap();
            serde_json::from_slice::<serde_json::Value>(&state).unwrap()["removed_end"].as_i64()
                > Some(0)
        });
    }
    let late = caller.follower();
    let member = group.kill(late);
    std::fs::remove_dir_all(group.store_of(member)).unwrap();
    group.run(member);
    group.until_all_vote();
    caller.transfer_to(late);
    let sent = caller.confirmed(&message(1, "new"));
    let offset: i64 = sent.fields().get("queueOffset").unwrap().unwrap().parse().unwrap();
    assert!(end > 0 && offset >= end, "{offset} after {end}");
}

#[test]
fn the_removal_of_a_member_that_the_majority_needs_is_refused() {
    let mut group = Group::start();
    let caller = Caller::of(&group, None);
    let dead = caller.follower();
    group.kill(dead);
    let silent = format!("\"groupMembersSilent\":\"{}\"", caller.name_of(dead));
    let refusal = eventually("a leader refuses the removal", || {
        let leader = caller.leader();
        caller.has_text(leader, RequestCode::GetBrokerRuntimeInfo, &silent).then_some(())?;
        let alive = caller.ports.iter().find(|port| ![dead, leader].contains(port))?;
        let header =
            ChangeMembersHeader { remove: Some(caller.name_of(*alive)), ..Default::default() };
        let answer =
            caller.call(leader, &Request::with_header(RequestCode::ChangeGroupMembers, &header))?;
        (answer.response_code() != ResponseCode::ServiceNotAvailable)
            .then(|| answer.remark.unwrap_or_default())
    });
    assert!(refusal.contains("for a majority"), "{refusal}");
    caller.confirmed(&message(0, "x"));
}

fn with_accounts(home: &Path, _: u16) -> Vec<String> {
    let file = home.join("conf/plain_acl.yml");
    if !file.exists() {
        std::fs::create_dir_all(home.join("conf")).unwrap();
        let accounts =
            "accounts:\n- {accessKey: administrator, secretKey: first-secret, admin: true}\n";
        std::fs::write(file, accounts).unwrap();
    }
    vec!["aclEnable=true".to_owned(), format!("rocketmqHome={}", home.display())]
}

#[test]
fn a_new_secret_reaches_a_member_that_was_down() {
    let mut group = Group::start_with(with_accounts);
    let old = Caller::of(&group, Some("first-secret"));
    let new = Caller::of(&group, Some("second-secret"));
    let down = old.follower();
    let member = group.kill(down);
    let header = UpdateAclConfigHeader {
        access_key: "administrator".into(),
        secret_key: Some("second-secret".into()),
        admin: true,
        ..Default::default()
    };
    until("the running members have the new secret", || {
        let is_changed = |port: &u16| {
            old.call(*port, &Request::with_header(RequestCode::UpdateAndCreateAclConfig, &header));
            new.has_text(*port, RequestCode::GetBrokerConfig, "brokerId")
        };
        group.ports.iter().filter(|port| **port != down).filter(|port| is_changed(port)).count()
            == 2
    });
    new.confirmed(&message(0, "x"));
    group.run(member);
    new.transfer_to(down);
    new.confirmed(&message(0, "y"));
}

fn with_users(_: &Path, _: u16) -> Vec<String> {
    let user = r#"initAuthenticationUser={"username":"administrator","password":"first-secret"}"#;
    ["authenticationEnabled=true", "authorizationEnabled=true", user].map(str::to_owned).into()
}

#[test]
fn users_reach_a_member_that_was_down_and_outlive_the_leader() {
    let mut group = Group::start_with(with_users);
    let admin = Caller::of(&group, Some("first-secret"));
    let change = |code, field: &'static str, value: &str, body: &'static str| {
        let mut request = Request::of(code).with_body(body);
        request.fields.set(field, value.to_owned());
        request
    };
    admin.confirmed(&change(RequestCode::CreateUser, "username", "former", r#"{"password":"p"}"#));
    let down = admin.follower();
    let member = group.kill(down);
    // Tools send each change to all members.
    for port in group.ports.iter().filter(|port| **port != down) {
        let creation = change(RequestCode::CreateUser, "username", "shop", r#"{"password":"p"}"#);
        until("the member accepts the user", || {
            admin.call(*port, &creation).is_some_and(|a| a.response_code() == ResponseCode::Success)
        });
    }
    let policy = r#"{"policies":[{"entries":[{"resource":"Topic:Orders","actions":["Pub"],"decision":"Allow"}]}]}"#;
    admin.confirmed(&change(RequestCode::CreateAcl, "subject", "User:shop", policy));
    admin.confirmed(&change(RequestCode::DeleteUser, "username", "former", ""));
    group.run(member);
    admin.transfer_to(down);
    assert!(admin.has_text(down, RequestCode::ListAcls, "Topic:Orders"));
    assert!(!admin.has_text(down, RequestCode::ListUsers, "former"));
}

/// Every member names its own port as the address of the group: the test has no load balancer.
fn with_stable_port(_: &Path, port: u16) -> Vec<String> {
    vec![format!("groupAddress=127.0.0.1:{}", port - 1), format!("groupListenPort={}", port - 1)]
}

/// A pull that relies on the subscription in a heartbeat.
fn pull(offset: i64) -> Request {
    let header = PullMessageHeader {
        consumer_group: "G".into(),
        topic: "Failover".into(),
        queue_id: QueueId(2),
        queue_offset: QueueOffset(offset),
        max_msg_nums: 1,
        sys_flag: sys_flag::PULL_SUSPEND,
        suspend_timeout_millis: 120_000,
        ..PullMessageHeader::default()
    };
    Request::with_header(RequestCode::PullMessage, &header)
}

/// The next answer on the connection.
fn answer(peer: &mut Peer) -> std::io::Result<Frame> {
    std::iter::repeat_with(|| peer.frame())
        .find(|frame| frame.as_ref().map_or(true, Frame::is_response))
        .unwrap()
}

/// Joins the group `G` at `port` as the Java push consumer `c`.
fn push_consumer(port: u16) -> Peer {
    let subscription = SubscriptionData::by_tags(&"Failover".into(), "*", 1).unwrap();
    let consumer = ConsumerData {
        group_name: "G".into(),
        consume_type: ConsumeType::Passively,
        message_model: MessageModel::Clustering,
        subscription_data_set: vec![subscription],
        ..Default::default()
    };
    let data = HeartbeatData {
        client_id: "c".into(),
        consumer_data_set: vec![consumer],
        ..Default::default()
    };
    let heartbeat = Request::of(RequestCode::HeartBeat).with_body(data.encode());
    until("the port is open", || TcpStream::connect(("127.0.0.1", port)).is_ok());
    let mut peer = Peer::local(port);
    peer.write(&Request { language: Language::Java, ..heartbeat }.encode(1, false)).unwrap();
    assert_eq!(answer(&mut peer).unwrap().response_code(), ResponseCode::Success);
    peer
}

/// Whether an entry in the folder `journal` contains `text`. Entries are compressed with zlib.
fn has_entry_with(journal: &Path, text: &str) -> bool {
    let has_text = |from: &[u8]| {
        let mut entry = Vec::new();
        let read = std::io::copy(&mut flate2::read::ZlibDecoder::new(from), &mut entry);
        read.is_ok() && String::from_utf8_lossy(&entry).contains(text)
    };
    std::fs::read_dir(journal).unwrap().flatten().any(|file| {
        let bytes = std::fs::read(file.path()).unwrap_or_default();
        memchr::memchr_iter(0x78, &bytes).any(|at| has_text(&bytes[at..]))
    })
}

#[test]
fn a_consumer_whose_member_has_died_is_made_to_rebalance() {
    let mut group = Group::start_with(with_stable_port);
    let caller = Caller::of(&group, None);
    let header = ConsumerGroupHeader { consumer_group: "G".into() };
    let list = Request::with_header(RequestCode::GetConsumerListByGroup, &header);
    let listed = || ConsumerList::decode(caller.confirmed(&list).body()).unwrap().consumer_id_list;
    for kills_leader in [false, true] {
        let entry = if kills_leader { caller.leader() } else { caller.follower() };
        let lost = push_consumer(entry - 1);
        let other = eventually("a follower", || {
            let leader = caller.leader();
            caller.ports.iter().copied().find(|port| ![entry, leader].contains(port))
        });
        let mut direct = push_consumer(other);
        // A leader writes its consumers once a second. The lock is confirmed after this entry.
        let journals = [0, 1, 2].map(|member| group.store_of(member).join("group"));
        until("a journal has the consumer", || {
            journals.iter().any(|journal| has_entry_with(journal, &lost.address()))
        });
        caller.confirmed(&lock("c"));
        let member = group.kill(entry);
        until("the consumer has an alias", || listed() == ["c!".into()]);
        for _ in 0..3 {
            assert_eq!(
                direct.frame().unwrap().request_code(),
                RequestCode::NotifyConsumerIdsChanged
            );
        }
        let _back = push_consumer(other - 1);
        until("the consumer has its id again", || listed() == ["c".into()]);
        group.run(member);
        group.until_all_vote();
    }
}

#[test]
fn a_pull_at_the_address_of_the_group_outlives_the_leader_and_is_released_by_a_stop() {
    let mut group = Group::start_with(with_stable_port);
    let caller = Caller::of(&group, None);
    caller.confirmed(&message(0, "creates the topic"));
    let leader = caller.leader();
    let entry = caller.ports.iter().copied().find(|port| *port != leader).unwrap();
    let mut peer = push_consumer(entry - 1);
    peer.write(&pull(0).encode(2, false)).unwrap();

    let member = group.kill(leader);
    caller.confirmed(&message(2, "after the failover"));
    let pulled = answer(&mut peer).unwrap();
    assert_eq!(
        (pulled.opaque, pulled.response_code()),
        (2, ResponseCode::Success),
        "{:?}",
        pulled.remark
    );
    assert_eq!(decode_records(pulled.body_bytes()).0[0].body, "after the failover");

    group.run(member);
    let queue = TopicQueueHeader { topic: "Failover".into(), queue_id: QueueId(2) };
    let end = Request::with_header(RequestCode::GetMaxOffset, &queue);
    peer.write(&pull(offset_in(&caller.confirmed(&end))).encode(3, false)).unwrap();
    peer.write(&end.encode(4, false)).unwrap();
    assert_eq!(answer(&mut peer).unwrap().opaque, 4);
    group.signal(entry, Signal::SIGTERM);
    let released = answer(&mut peer).unwrap();
    assert_eq!((released.opaque, released.response_code()), (3, ResponseCode::FlowControl));
    assert_eq!(answer(&mut peer).unwrap_err().kind(), std::io::ErrorKind::ConnectionReset);
}

fn with_slow_stop(home: &Path, port: u16) -> Vec<String> {
    [with_stable_port(home, port), vec!["drainSeconds=600".to_owned()]].concat()
}

/// A balancer that notices the stop closes the connection, and the messages on their way stay invisible.
#[test]
fn a_member_sends_grpc_clients_away_when_its_stop_begins() {
    const PREFACE_AND_SETTINGS: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
    const PING: u8 = 6;
    const GOAWAY: u8 = 7;
    let group = Group::start_with(with_slow_stop);
    let stopping = Caller::of(&group, None).leader();
    let mut stream = until_ok(|| TcpStream::connect(("127.0.0.1", stopping - 1)));
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream.write_all(PREFACE_AND_SETTINGS).unwrap();
    let mut kinds = std::iter::repeat_with(|| {
        let mut head = [0; 9];
        stream.read_exact(&mut head).unwrap();
        let length = u32::from_be_bytes([0, head[0], head[1], head[2]]);
        stream.read_exact(&mut vec![0; length as usize]).unwrap();
        head[3]
    });
    kinds.next();
    group.signal(stopping, Signal::SIGTERM);
    // A connection that is merely idle gets a ping first.
    assert_eq!(kinds.find(|kind| [PING, GOAWAY].contains(kind)), Some(GOAWAY));
}

fn readiness(port: u16) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.write_all(b"GET /readyz HTTP/1.0\r\n\r\n").unwrap();
    std::io::read_to_string(stream).unwrap()
}

/// A consumer follows each answer with a new pull. If that pull crossed the end of the connection, a
/// Java client behind HAProxy would wait 30 s for its answer.
#[test]
fn a_member_that_stops_moves_its_consumers_first_and_delivers_no_more() {
    let group = Group::start_with(with_slow_stop);
    let caller = Caller::of(&group, None);
    caller.confirmed(&message(2, "waits"));
    let stopping = caller.leader();
    let mut first = push_consumer(stopping - 1);
    group.signal(stopping, Signal::SIGTERM);
    until("the member is not ready", || readiness(stopping).contains("is stopping"));
    let has_moved = first.write(&pull(0).encode(2, false)).is_err();
    assert!(has_moved, "a balancer would close this connection with its requests open");

    // The balancer has not noticed the stop yet.
    let mut second = Peer::local(stopping - 1);
    let mut held = requests::pull("G", ("Failover", 2), 0);
    held.fields.set("subscription", "*");
    held.fields.set("sysFlag", (sys_flag::PULL_SUSPEND | sys_flag::PULL_SUBSCRIPTION).to_string());
    second.write(&[held.encode(1, false), lock("c").encode(2, false)].concat()).unwrap();
    let mut answers = std::iter::from_fn(|| answer(&mut second).ok());
    let pulled = answers.find(|answer| answer.opaque == 1).unwrap();
    assert_eq!(pulled.response_code(), ResponseCode::FlowControl, "{:?}", pulled.remark);
}

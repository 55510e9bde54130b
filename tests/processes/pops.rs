//! A broker process is killed while eight members of a group share its queues and acknowledge each
//! message: a broker that is started again, or the leader of a group of brokers, which is replaced. No message is lost, and a message does not come again if its acknowledgement was saved
//! before the kill. All the time, one early message stays open.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;

use rmq_protocol::frame::Request;
use rmq_protocol::headers::messages::pop::{
    AckMessageHeader, PopMessageHeader, PopMessageResponseHeader,
};
use rmq_protocol::headers::messages::send::SendMessageHeader;
use rmq_protocol::headers::offsets::{OffsetResponseHeader, TopicQueueHeader};
use rmq_protocol::message::receipt_handle::ReceiptHandle;
use rmq_protocol::message::received::decode_records;
use rmq_protocol::names::QueueId;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::client::Client;
use rmq_remoting::connection::NoRequests;
use tokio::runtime::Runtime;

use crate::failover::{Group, leader, port_of};
use crate::support::connection::Peer;
use crate::support::node_process::{self, NodeProcess};
use crate::support::ports::free_port;
use crate::support::runs::sized;
use crate::support::waiting::{eventually, until_ok};

const MEMBERS: usize = 8;
/// Milliseconds until an open message comes again.
const INVISIBLE: i64 = 1000;
const HOUR: i64 = 3_600_000;

fn start(root: &Path, port: u16) -> NodeProcess {
    let settings = ["brokerName=group", "mappedFileSizeCommitLog=1048576"];
    let mut command = node_process::broker(root, port, &root.join("store"), &settings);
    let command = command.env("RMQ_LOG", "error").stdout(Stdio::null());
    NodeProcess::spawn(command).listening(port)
}

fn send(peer: &mut Peer, topic: &str, body: &str) {
    let header = SendMessageHeader {
        producer_group: "P".into(),
        topic: topic.into(),
        default_topic: "TBW102".into(),
        default_topic_queue_nums: 4,
        queue_id: QueueId(-1),
        ..SendMessageHeader::default()
    };
    let request = Request::with_short_header(RequestCode::SendMessageV2, &header);
    assert_eq!(
        peer.ask(&request.with_body(body.to_owned())).response_code(),
        ResponseCode::Success
    );
}

fn pop(topic: &str, max: i32, invisible_time: i64) -> Request {
    let header = PopMessageHeader {
        consumer_group: "G".into(),
        topic: topic.into(),
        queue_id: QueueId(-1),
        max_msg_nums: max,
        invisible_time,
        poll_time: 200,
        ..PopMessageHeader::default()
    };
    Request::with_header(RequestCode::PopMessage, &header)
}

/// Receives messages of `topic`: their bodies, and the requests that acknowledge them.
pub fn receive(
    peer: &mut Peer,
    topic: &str,
    max: i32,
    invisible_time: i64,
) -> Vec<(String, Request)> {
    let answer = peer.ask(&pop(topic, max, invisible_time));
    let reply: PopMessageResponseHeader = answer.header().unwrap();
    let (messages, error) = decode_records(answer.body_bytes());
    assert!(error.is_none());
    let received = messages.into_iter().map(|message| {
        let handle = reply.handle_of(&message, "group");
        // Clients build handles without the last part.
        let handle = ReceiptHandle { physical_offset: None, ..handle };
        let header = AckMessageHeader {
            consumer_group: "G".into(),
            topic: topic.into(),
            queue_id: message.queue_id,
            extra_info: handle.to_string(),
            offset: message.queue_offset,
        };
        let body = String::from_utf8(message.body.to_vec()).unwrap();
        (body, Request::with_header(RequestCode::AckMessage, &header))
    });
    received.collect()
}

/// All members receive messages until there are none for the moment. They acknowledge them, except for
/// every `skipped`-th one. Returns what was received and what was acknowledged.
fn consume(port: u16, skipped: usize) -> (BTreeSet<String>, BTreeSet<String>) {
    let member = || {
        let mut peer = Peer::local(port);
        let mut all = BTreeSet::new();
        let mut done = BTreeSet::new();
        loop {
            let received = receive(&mut peer, "T", 8, INVISIBLE);
            if received.is_empty() {
                return (all, done);
            }
            for (body, acknowledge) in received {
                all.insert(body.clone());
                if !all.len().is_multiple_of(skipped)
                    && peer.ask(&acknowledge).response_code() == ResponseCode::Success
                {
                    done.insert(body);
                }
            }
        }
    };
    std::thread::scope(|scope| {
        let members: Vec<_> = (0..MEMBERS).map(|_| scope.spawn(member)).collect();
        let mut total = (BTreeSet::new(), BTreeSet::new());
        for member in members {
            let (all, done) = member.join().unwrap();
            total.0.extend(all);
            total.1.extend(done);
        }
        total
    })
}

/// Waits until the broker has saved the progress of all groups twice. The second time includes
/// everything that happened before the call.
fn until_saved(peer: &mut Peer) {
    let mut saved = || {
        let header =
            TopicQueueHeader { topic: "rmq_sys_pop_progress".into(), queue_id: QueueId(0) };
        let answer = peer.ask(&Request::with_header(RequestCode::GetMaxOffset, &header));
        let end = answer.header::<OffsetResponseHeader>().unwrap().offset.unwrap().0;
        // Another group changes its progress, so that there is always something to save.
        send(peer, "Tick", "tick");
        receive(peer, "Tick", 1, HOUR);
        end
    };
    for _ in 0..2 {
        let before = saved();
        while saved() == before {}
    }
}

/// Uses the broker on `port`, which `kill` kills several times. `kill` returns the port of the broker
/// that replaces it.
fn check(mut port: u16, mut kill: impl FnMut(u16) -> u16) {
    let between_kills = sized(120, 400);
    let mut sent = BTreeSet::new();
    let mut acknowledged = BTreeSet::new();
    let mut others = BTreeSet::new();
    send(&mut Peer::local(port), "T", "open");
    while receive(&mut Peer::local(port), "T", 1, HOUR).is_empty() {}
    for round in 0..sized(2, 4) {
        let mut peer = Peer::local(port);
        for n in 0..between_kills {
            let body = format!("{round}-{n}");
            send(&mut peer, "T", &body);
            sent.insert(body);
        }
        let (received, done) = consume(port, 5);
        let again: Vec<_> = received.intersection(&acknowledged).collect();
        assert!(again.is_empty(), "received again after kill {round}: {again:?}");
        assert!(done.len() > between_kills / 2);
        acknowledged.extend(done);
        until_saved(&mut peer);
        // These acknowledgements may be lost.
        others.extend(consume(port, 2).1);
        port = kill(port);
    }
    let mut lately = BTreeSet::new();
    // Open messages can still be invisible, so an empty answer is not the end.
    until_ok(|| {
        while let (received, done) = consume(port, usize::MAX)
            && !received.is_empty()
        {
            lately.extend(done);
        }
        let is_lost = |body: &&String| {
            ![&acknowledged, &others, &lately].iter().any(|set| set.contains(*body))
        };
        sent.iter().find(is_lost).map_or(Ok(()), |body| Err(format!("{body} is lost")))
    });
    let again: Vec<_> = lately.intersection(&acknowledged).collect();
    assert!(again.is_empty(), "received again: {again:?}");
    assert!(!lately.contains("open"));
}

#[test]
fn a_killed_broker_loses_no_message_and_keeps_saved_acknowledgements() {
    let root = tempfile::tempdir().unwrap();
    let port = free_port();
    let mut broker = start(root.path(), port);
    check(port, |port| {
        broker.0.kill().unwrap();
        broker.0.wait().unwrap();
        broker = start(root.path(), port);
        port
    });
}

#[test]
fn a_new_leader_knows_the_saved_acknowledgements() {
    let mut group = Group::start();
    let runtime = Runtime::new().unwrap();
    let client = Client::new(Arc::new(NoRequests));
    let namesrv = group.namesrv.clone();
    // Waits until a member other than the one on port `old` leads and delivers messages.
    let next = |old| {
        eventually("a new leader delivers", || {
            let port = port_of(&runtime.block_on(leader(&client, &namesrv))?);
            let delivers = || {
                [ResponseCode::Success, ResponseCode::POLLING_TIMEOUT]
                    .contains(&Peer::local(port).ask(&pop("Tick", 1, HOUR)).response_code())
            };
            (port != old && delivers()).then_some(port)
        })
    };
    send(&mut Peer::local(port_of(&group.leader_after(None))), "Tick", "");
    check(next(0), |port| {
        let member = group.kill(port);
        let port = next(port);
        group.run(member);
        port
    });
}

//! A broker process is killed again and again while producers send. After the next start, every
//! acknowledged message is stored exactly once, in the queue and at the offsets of its response.
//! Messages that a `SYNC_MASTER` acknowledged are on its slave too.
//!
//! `RMQ_KILLS=100` kills each broker 100 times instead of 3. A run prints its seed, and
//! `RMQ_KILL_SEED` repeats its random choices, but not its timing. With an odd seed, the commit log
//! files are so small that many of them fill up between two kills.

use std::collections::HashMap;
use std::path::Path;
use std::process::Stdio;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use rmq_protocol::frame::Request;
use rmq_protocol::headers::messages::send::{SendMessageHeader, SendMessageResponseHeader};
use rmq_protocol::headers::topics::UpdateTopicHeader;
use rmq_protocol::message::batch::BatchMessage;
use rmq_protocol::message::record::parse_offset_message_id;
use rmq_protocol::names::QueueId;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

use crate::support::connection::Peer;
use crate::support::node_process::{self, NodeProcess};
use crate::support::ports::free_port;
use crate::support::runs::{Run, sized};
use crate::support::waiting::PATIENCE;
use crate::support::waiting::Wait;

const QUEUES: i32 = 4;
const PRODUCERS: usize = 4;

/// Settings that are the same at every start.
struct Setup {
    flush: &'static str,
    log_file_size: u32,
    /// Replication settings.
    role: Vec<String>,
}

/// Starts a broker on the store in `root` and waits until it listens.
fn start(root: &Path, port: u16, setup: &Setup, checkpoint_ms: u32) -> NodeProcess {
    spawn(root, port, setup, checkpoint_ms).listening(port)
}

/// Starts a broker on the store in `root`. `checkpoint_ms` is the interval between checkpoints. It
/// determines where recovery starts to read the log: at its beginning if there is no checkpoint
/// yet, otherwise at one of the last files.
fn spawn(root: &Path, port: u16, setup: &Setup, checkpoint_ms: u32) -> NodeProcess {
    let mut settings = vec![
        format!("flushDiskType={}", setup.flush),
        format!("flushConsumeQueueThoroughInterval={checkpoint_ms}"),
        "flushIntervalCommitLog=10".to_owned(),
        "brokerName=broker-a".to_owned(),
        format!("mappedFileSizeCommitLog={}", setup.log_file_size),
        "mappedFileSizeConsumeQueue=6000".to_owned(),
    ];
    settings.extend_from_slice(&setup.role);
    let mut command = node_process::broker(root, port, &root.join("store"), &settings);
    NodeProcess::spawn(command.env("RMQ_LOG", "warn").stdout(Stdio::null()))
}

/// Kills the process with SIGKILL.
fn kill(mut broker: NodeProcess) {
    broker.assert_runs();
    broker.0.kill().unwrap();
    broker.0.wait().unwrap();
}

/// Queue id, queue offset and physical offset of a message.
type Place = (i32, i64, i64);

/// Id of an acknowledged message, and its place according to the response.
type Acknowledged = (String, Place);

/// An encoded send, and the ids of its messages.
struct OnItsWay {
    ids: Vec<String>,
    bytes: Vec<u8>,
}

/// Builds a send of one or several messages, each with a unique id.
fn make(random: &mut StdRng, topic: &str, name: &str, opaque: i32) -> OnItsWay {
    let header = SendMessageHeader {
        producer_group: "P".into(),
        topic: topic.into(),
        default_topic: "TBW102".into(),
        default_topic_queue_nums: QUEUES,
        queue_id: QueueId(random.random_range(0..QUEUES)),
        ..SendMessageHeader::default()
    };
    let count = if random.random_bool(0.2) { random.random_range(1..9) } else { 0 };
    let ids: Vec<String> = (0..count.max(1)).map(|n| format!("{topic}-{name}-{n}")).collect();
    let body = |id: &str, length: usize| format!("{id} {}", "z".repeat(length));
    if count == 0 {
        let properties = Some(format!("UNIQ_KEY\u{1}{}", ids[0]).into());
        let header = SendMessageHeader { properties, ..header };
        let body = body(&ids[0], random.random_range(0..3000));
        let request =
            Request::with_short_header(RequestCode::SendMessageV2, &header).with_body(body);
        return OnItsWay { ids, bytes: request.encode(opaque, false) };
    }
    let mut batch = Vec::new();
    for id in &ids {
        let properties = format!("UNIQ_KEY\u{1}{id}");
        let body = body(id, 100);
        let message = BatchMessage { flag: 0, body: body.as_bytes(), properties: &properties };
        message.encode(&mut batch).unwrap();
    }
    let request =
        Request::with_short_header(RequestCode::SendBatchMessage, &header).with_body(batch);
    OnItsWay { ids, bytes: request.encode(opaque, false) }
}

/// Sends until the connection ends, and passes on the acknowledged messages. No message is sent
/// twice.
fn produce(
    mut peer: Peer,
    topic: &str,
    producer: usize,
    seed: u64,
    acknowledged: &Sender<Acknowledged>,
) {
    let mut random = StdRng::seed_from_u64(seed);
    let mut waiting = HashMap::new();
    let mut opaque = 0;
    loop {
        let mut bytes = Vec::new();
        for _ in 0..random.random_range(1..30) {
            opaque += 1;
            let send = make(&mut random, topic, &format!("{producer}-{opaque}"), opaque);
            bytes.extend(send.bytes);
            waiting.insert(opaque, send.ids);
        }
        // Responses that arrived before the end count even if the write failed.
        let written = peer.write(&bytes);
        while !waiting.is_empty() {
            let Ok(answer) = peer.frame() else { return };
            let ids = waiting.remove(&answer.opaque).expect("an answer nobody waits for");
            // The message is stored, but the master could not confirm that the slave has it.
            let unconfirmed = [ResponseCode::SlaveNotAvailable, ResponseCode::FlushSlaveTimeout];
            if unconfirmed.contains(&answer.response_code()) {
                continue;
            }
            assert_eq!((answer.response_code(), &answer.remark), (ResponseCode::Success, &None));
            let reply: SendMessageResponseHeader = answer.header().unwrap();
            assert_eq!(reply.msg_id.split(',').count(), ids.len());
            let offsets = reply.queue_offset.0..;
            for ((id, message_id), offset) in ids.iter().zip(reply.msg_id.split(',')).zip(offsets) {
                let (_, physical) = parse_offset_message_id(message_id).unwrap();
                let place = (reply.queue_id.0, offset, physical.0);
                acknowledged.send((id.clone(), place)).unwrap();
            }
        }
        if written.is_err() {
            return;
        }
    }
}

/// Returns the places of all messages in `topic` by id. Fails on gaps, duplicates and wrong
/// checksums.
fn read_all(port: u16, topic: &str) -> HashMap<String, Place> {
    let mut peer = Peer::local(port);
    let mut found = HashMap::new();
    for message in (0..QUEUES).flat_map(|queue| peer.read_queue(topic, queue)) {
        let place = (message.queue_id.0, message.queue_offset.0, message.physical_offset.0);
        let id = message.property("UNIQ_KEY").unwrap().to_owned();
        assert!(
            message.body.starts_with(format!("{id} z").as_bytes())
                || message.body == format!("{id} ")
        );
        let before = found.insert(id.clone(), place);
        assert_eq!(before, None, "{id} is there twice, again at {place:?}");
    }
    found
}

/// Lets producers send until a random number of messages is acknowledged, then kills the broker.
/// Returns all acknowledged messages.
fn send_and_kill(
    broker: NodeProcess,
    port: u16,
    topic: &str,
    random: &mut StdRng,
) -> HashMap<String, Place> {
    let enough = random.random_range(1..sized(600, 3000));
    let (sender, receiver): (_, Receiver<Acknowledged>) = channel();
    // Connect all producers before the first message is sent, because the broker may be killed
    // soon.
    let peers: Vec<(Peer, u64)> =
        (0..PRODUCERS).map(|_| (Peer::local(port), random.random())).collect();
    std::thread::scope(|scope| {
        for (producer, (peer, seed)) in peers.into_iter().enumerate() {
            let sender = sender.clone();
            scope.spawn(move || produce(peer, topic, producer, seed, &sender));
        }
        drop(sender);
        let next = || receiver.recv_timeout(PATIENCE).expect("no more acknowledgements");
        let mut acknowledged: HashMap<_, _> = (0..enough).map(|_| next()).collect();
        kill(broker);
        acknowledged.extend(receiver.iter());
        acknowledged
    })
}

/// Returns the number of kills and the seed. A short run has `short_seed`.
fn run_with(short_seed: u64) -> Run {
    Run::from_variables("RMQ_KILLS", "RMQ_KILL_SEED", Run { length: 3, seed: short_seed })
}

fn kill_again_and_again(flush: &'static str, short_seed: u64) {
    let Run { length: rounds, seed } = run_with(short_seed);
    let log_file_size = if seed.is_multiple_of(2) { 262_144 } else { 16_384 };
    let setup = Setup { flush, log_file_size, role: Vec::new() };
    let mut random = StdRng::seed_from_u64(seed);
    let root = tempfile::tempdir().unwrap();
    let port = free_port();
    let mut all: Vec<(String, HashMap<String, Place>)> = Vec::new();
    for round in 0..rounds {
        if random.random_bool(0.4) {
            // Kill the broker while it starts.
            let broker = spawn(root.path(), port, &setup, 10);
            let moment = Instant::now() + Duration::from_millis(random.random_range(0..150));
            while let Some(left) = moment.checked_duration_since(Instant::now()) {
                std::thread::park_timeout(left);
            }
            kill(broker);
        }
        let checkpoint_ms = if random.random_bool(0.7) { 10 } else { 60_000 };
        let broker = start(root.path(), port, &setup, checkpoint_ms);
        check(port, &all[all.len().saturating_sub(3)..]);
        // A new topic in each round, because its creation must survive the kill too.
        let topic = format!("T{round}");
        let acknowledged = send_and_kill(broker, port, &topic, &mut random);
        println!("round {round}: {} acknowledged", acknowledged.len());
        all.push((topic, acknowledged));
    }
    let broker = start(root.path(), port, &setup, 10);
    check(port, &all);
    kill(broker);
}

fn check(port: u16, all: &[(String, HashMap<String, Place>)]) {
    for (topic, acknowledged) in all {
        let found = read_all(port, topic);
        for (id, place) in acknowledged {
            let there = found.get(id);
            assert_eq!(there, Some(place), "{id}, {} of {}", found.len(), acknowledged.len());
        }
    }
}

#[test]
fn acknowledged_messages_survive_a_killed_broker_sync() {
    kill_again_and_again("SYNC_FLUSH", 0);
}

#[test]
fn acknowledged_messages_survive_a_killed_broker_async() {
    kill_again_and_again("ASYNC_FLUSH", 1);
}

/// A synchronous master is killed in each round. Its slave, restarted as a master, has all
/// acknowledged messages.
#[test]
fn what_a_killed_master_acknowledged_is_on_its_slave() {
    let Run { length: rounds, seed } = run_with(0);
    let mut random = StdRng::seed_from_u64(seed);
    let root = tempfile::tempdir().unwrap();
    let slave_root = tempfile::tempdir().unwrap();
    let port = free_port();
    let slave_port = free_port();
    let setup = |role: &[String]| Setup {
        flush: "ASYNC_FLUSH",
        log_file_size: 262_144,
        role: role.to_vec(),
    };
    let master = setup(&["brokerRole=SYNC_MASTER".to_owned()]);
    let slave = setup(&[
        "brokerRole=SLAVE".to_owned(),
        "brokerId=1".to_owned(),
        format!("haMasterAddress=127.0.0.1:{}", port + 1),
    ]);
    let alone = setup(&[]);
    let mut all: Vec<(String, HashMap<String, Place>)> = Vec::new();
    for round in 0..rounds {
        let master = start(root.path(), port, &master, 10);
        let copying = start(slave_root.path(), slave_port, &slave, 10);
        let topic = format!("T{round}");
        await_slave(port, &topic);
        let acknowledged = send_and_kill(master, port, &topic, &mut random);
        println!("round {round}: {} acknowledged", acknowledged.len());
        all.push((topic, acknowledged));
        kill(copying);
        let promoted = start(slave_root.path(), slave_port, &alone, 10);
        create(slave_port, &all[round as usize].0);
        check(slave_port, &all[all.len().saturating_sub(3)..]);
        kill(promoted);
    }
}

/// Sends until a response confirms that the slave has the message.
fn await_slave(port: u16, topic: &str) {
    let mut peer = Peer::local(port);
    let mut wait = Wait::begin();
    for opaque in 1.. {
        let properties = format!("UNIQ_KEY\u{1}{topic}-first-{opaque}");
        let header = SendMessageHeader {
            topic: topic.into(),
            default_topic: "TBW102".into(),
            default_topic_queue_nums: QUEUES,
            properties: Some(properties.into()),
            ..SendMessageHeader::default()
        };
        let body = format!("{topic}-first-{opaque} ");
        let request =
            Request::with_short_header(RequestCode::SendMessageV2, &header).with_body(body);
        if peer.ask(&request).response_code() == ResponseCode::Success {
            return;
        }
        wait.pause("no slave comes");
    }
}

fn create(port: u16, topic: &str) {
    let header = UpdateTopicHeader {
        topic: topic.into(),
        default_topic: "TBW102".into(),
        read_queue_nums: QUEUES,
        write_queue_nums: QUEUES,
        perm: 6,
        topic_filter_type: Some("SINGLE_TAG".to_owned()),
        ..UpdateTopicHeader::default()
    };
    let mut peer = Peer::local(port);
    let request = Request::with_header(RequestCode::UpdateAndCreateTopic, &header);
    assert_eq!(peer.ask(&request).response_code(), ResponseCode::Success);
}

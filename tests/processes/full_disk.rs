//! Tests a broker whose file system becomes full. The broker must not crash, and must reject sends
//! with the reason. Acknowledged messages stay readable. When there is free space again, the broker
//! accepts messages again.
//!
//! The store is on a small tmpfs, which a child process mounts in its own mount namespace. The test
//! accesses the files through `/proc/PID/root` of this process. If the current user cannot mount a
//! tmpfs, the tests are reported as skipped. `tests/engine/store/faults.rs` tests the same with
//! simulated errors.

use std::collections::HashMap;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};

use rmq_protocol::frame::Request;
use rmq_protocol::headers::messages::send::{SendMessageHeader, SendMessageResponseHeader};
use rmq_protocol::names::{QueueId, QueueOffset};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

use crate::support::connection::Peer;
use crate::support::node_process::{self, NodeProcess};
use crate::support::ports::free_port;
use crate::support::runs::sized;
use crate::support::skipping::skipped;
use crate::support::waiting::until;

const PRODUCERS: usize = 4;
const QUEUES: i32 = 4;
/// Size of the file system in bytes.
const DISK: usize = 24 << 20;

/// A small file system. Dropping the value unmounts it.
pub struct SmallDisk {
    holder: Child,
    _stdin: ChildStdin,
    pub root: PathBuf,
    _dir: tempfile::TempDir,
}

impl SmallDisk {
    /// Mounts the file system. Returns `None` if this user cannot mount, with or without a user
    /// namespace.
    pub fn mount() -> Option<Self> {
        [&["--mount"][..], &["--user", "--map-root-user", "--mount"]]
            .into_iter()
            .find_map(Self::mount_with)
    }

    fn mount_with(namespaces: &[&str]) -> Option<Self> {
        let dir = tempfile::tempdir().unwrap();
        let script = format!(
            "mount -t tmpfs -o size={DISK} rmq-test {} && echo mounted && exec cat",
            dir.path().display()
        );
        let mut command = Command::new("unshare");
        command.args(namespaces).args(["sh", "-c", &script]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut holder = command.spawn().ok()?;
        let stdin = holder.stdin.take().unwrap();
        let mut said = String::new();
        let mut out = BufReader::new(holder.stdout.take().unwrap());
        let mounted = out.read_line(&mut said).is_ok() && said == "mounted\n";
        let inside = dir.path().strip_prefix("/").unwrap();
        let root = PathBuf::from(format!("/proc/{}/root", holder.id())).join(inside);
        let disk = Self { holder, _stdin: stdin, root, _dir: dir };
        // The file system may be inaccessible from outside the user namespace.
        (mounted && std::fs::write(disk.root.join("probe"), "x").is_ok()).then_some(disk)
    }

    /// Writes a file of `bytes` bytes, or as large as the file system allows, and returns its path.
    pub fn ballast(&self, name: &str, bytes: usize) -> PathBuf {
        let path = self.root.join(name);
        let mut file = std::fs::File::create(&path).unwrap();
        let mut left = bytes;
        let chunk = [1; 4096];
        while left > 0 && file.write_all(&chunk).is_ok() {
            left = left.saturating_sub(chunk.len());
        }
        path
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = self.holder.kill().and_then(|()| self.holder.wait());
    }
}

/// A running broker and its port.
struct Broker {
    process: NodeProcess,
    port: u16,
}

impl Broker {
    fn start(disk: &SmallDisk, outside: &Path, settings: &[&str]) -> Self {
        let port = free_port();
        let fixed = [
            "brokerName=broker-a",
            "mappedFileSizeCommitLog=4194304",
            "mappedFileSizeConsumeQueue=6000",
            "cleanFileForciblyEnable=false",
        ];
        let store = disk.root.join("store");
        let settings = [&fixed, settings].concat();
        let mut command = node_process::broker(outside, port, &store, &settings);
        command.env("RMQ_LOG", "off").stdout(Stdio::null());
        Self { process: NodeProcess::spawn(&mut command).listening(port), port }
    }
}

/// Larger messages fill the disk sooner.
fn body_len() -> usize {
    sized(20_000, 2000)
}

/// Sends one message. Returns queue id and queue offset, or code and remark of the error.
fn send(peer: &mut Peer, id: &str, queue: i32) -> Result<(i32, QueueOffset), (i32, String)> {
    let header = SendMessageHeader {
        producer_group: "P".into(),
        topic: "T".into(),
        default_topic: "TBW102".into(),
        default_topic_queue_nums: QUEUES,
        queue_id: QueueId(queue),
        properties: Some(format!("UNIQ_KEY\u{1}{id}").into()),
        ..SendMessageHeader::default()
    };
    let body = format!("{id} {}", "z".repeat(body_len()));
    let request = Request::with_short_header(RequestCode::SendMessageV2, &header).with_body(body);
    let answer = peer.ask(&request);
    if answer.response_code() != ResponseCode::Success {
        return Err((answer.code, answer.remark.unwrap_or_default()));
    }
    let reply: SendMessageResponseHeader = answer.header().unwrap();
    Ok((reply.queue_id.0, reply.queue_offset))
}

type Places = HashMap<String, (i32, QueueOffset)>;

/// Sends from several producers until each has been rejected 20 times. Returns the acknowledged
/// messages and all error remarks.
fn fill(port: u16, round: &str) -> (Places, Vec<String>) {
    let producer = |number: usize| {
        let mut peer = Peer::local(port);
        let mut places = Places::new();
        let mut refusals = Vec::new();
        for message in 0.. {
            let id = format!("{round}-{number}-{message}");
            match send(&mut peer, &id, message % QUEUES) {
                Ok(place) => assert_eq!(places.insert(id, place), None),
                Err((code, remark)) => {
                    assert_eq!(
                        ResponseCode::from(code),
                        ResponseCode::ServiceNotAvailable,
                        "{remark}"
                    );
                    refusals.push(remark);
                }
            }
            if refusals.len() == 20 {
                break;
            }
        }
        (places, refusals)
    };
    let mut places = Places::new();
    let mut refusals = Vec::new();
    std::thread::scope(|scope| {
        let producer = &producer;
        let threads: Vec<_> =
            (0..PRODUCERS).map(|number| scope.spawn(move || producer(number))).collect();
        for thread in threads {
            let (some, reasons) = thread.join().unwrap();
            places.extend(some);
            refusals.extend(reasons);
        }
    });
    (places, refusals)
}

/// Returns every message that can be pulled.
fn read_all(port: u16) -> Places {
    let mut peer = Peer::local(port);
    let mut found = Places::new();
    for message in (0..QUEUES).flat_map(|queue| peer.read_queue("T", queue)) {
        let id = message.property("UNIQ_KEY").unwrap().to_owned();
        assert!(message.body.starts_with(format!("{id} z").as_bytes()));
        let place = (message.queue_id.0, message.queue_offset);
        assert_eq!(found.insert(id, place), None, "a message is there twice");
    }
    found
}

fn assert_all_there(found: &Places, acknowledged: &Places) {
    for (id, place) in acknowledged {
        assert_eq!(found.get(id), Some(place), "{id}");
    }
}

/// Runs the whole test. The broker rejects messages when `limit` percent of the disk are in use.
fn fills_up_and_recovers(limit: u32) {
    let Some(disk) = SmallDisk::mount() else {
        return skipped("this user cannot mount a file system");
    };
    println!("running on a mounted file system of {DISK} bytes, limit {limit} %");
    let outside = tempfile::tempdir().unwrap();
    let setting = format!("diskSpaceWarningLevelRatio={limit}");
    let settings = [setting.as_str()];
    let ballast = disk.ballast("ballast", 6 << 20);
    let mut broker = Broker::start(&disk, outside.path(), &settings);

    let (mut acknowledged, refusals) = fill(broker.port, "first");
    assert!(acknowledged.len() * body_len() > 1_000_000, "{} were taken", acknowledged.len());
    let store = disk.root.join("store").display().to_string();
    for remark in &refusals {
        assert!(remark.starts_with("service not available now: "), "{remark}");
        assert!(remark.contains("% used") && remark.contains("B free"), "{remark}");
        assert!(!remark.contains(&store), "the remark names the server's directory: {remark}");
    }
    if limit < 100 {
        // The remaining space is reserved for the consume queues, so all messages can be read
        // although the disk is full.
        until("queues are written", || read_all(broker.port).len() >= acknowledged.len());
        assert_all_there(&read_all(broker.port), &acknowledged);
    }

    // No space is left: sends are rejected, pulls continue.
    let rest = disk.ballast("rest", DISK);
    let before = read_all(broker.port);
    // Without a limit, a message can still fit into space that the broker has reserved or freed.
    // It must then be stored like any other.
    let (late, _) = fill(broker.port, "late");
    assert!(limit == 100 || late.is_empty(), "{late:?}");
    acknowledged.extend(late);
    assert_all_there(&read_all(broker.port), &before);
    broker.process.assert_runs();

    std::fs::remove_file(&rest).unwrap();
    std::fs::remove_file(&ballast).unwrap();
    let mut peer = Peer::local(broker.port);
    let mut tries = 0;
    until("sends are taken again", || {
        tries += 1;
        let id = format!("again-{tries}");
        let sent = send(&mut peer, &id, 0);
        sent.map(|place| acknowledged.insert(id, place)).is_ok()
    });
    until("all queues are written", || read_all(broker.port).len() >= acknowledged.len());
    assert_all_there(&read_all(broker.port), &acknowledged);

    assert!(broker.process.stop());
    let broker = Broker::start(&disk, outside.path(), &settings);
    assert_all_there(&read_all(broker.port), &acknowledged);
    acknowledged.extend(fill(broker.port, "second").0);
    // The broker is killed and started again on the full disk.
    drop(broker);
    let broker = Broker::start(&disk, outside.path(), &settings);
    let found = read_all(broker.port);
    if limit < 100 {
        assert_all_there(&found, &acknowledged);
    }
}

#[test]
fn a_mounted_disk_fills_up_to_the_limit() {
    fills_up_and_recovers(90);
}

#[test]
fn a_mounted_disk_fills_up_to_the_last_byte() {
    fills_up_and_recovers(100);
}

//! Sends randomly changed frames to a broker process. A changed frame may close its own connection,
//! but must not cause a panic or a hang. The broker must release the memory of the frames.
//!
//! `RMQ_MUTATED=1000000` sends a million frames instead of 20,000. A run prints its seed, and
//! `RMQ_MUTATED_SEED` repeats its frames, but not the order in which they arrive.

use std::io::ErrorKind;
use std::sync::atomic::{AtomicU64, Ordering};

use procfs::process::FDTarget;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::request::codes::RequestCode;

use crate::ordinary_client;
use crate::support::captured_frames;
use crate::support::connection::Peer;
use crate::support::node_process::{self, NodeProcess};
use crate::support::ports::free_port;
use crate::support::random_input::mutate;
use crate::support::runs::Run;
use crate::support::waiting::Wait;

const CLIENTS: u64 = 4;
/// Frames on each connection. The first invalid one ends it.
const FRAMES: usize = 4;
/// The request after these frames, if their lengths are correct, and its id.
const LAST: RequestCode = RequestCode::GetSystemTopicListFromBroker;
const LAST_OPAQUE: i32 = 0x7a57_f4a3;
/// Number of connections between two checks that the broker serves an ordinary client.
const ROUNDS: usize = 1000;
/// Anonymous memory in MiB that the broker may keep. A million frames create thousands of groups,
/// and request lists of all of them at the same time. The allocator keeps part of the memory of
/// such responses.
const MEMORY: u64 = 512;

/// A broker with its port and its files.
struct Broker {
    process: NodeProcess,
    port: u16,
    root: tempfile::TempDir,
}

impl Broker {
    fn start() -> Self {
        let root = tempfile::tempdir().unwrap();
        let port = free_port();
        let settings = ["mappedFileSizeCommitLog=16777216"];
        let store = root.path().join("store");
        let mut command = node_process::broker(root.path(), port, &store, &settings);
        let words = std::fs::File::create(root.path().join("words")).unwrap();
        command.env("RMQ_LOG", "error").stdout(words.try_clone().unwrap()).stderr(words);
        let process = NodeProcess::spawn(&mut command).listening(port);
        Self { process, port, root }
    }

    /// Returns the output of the broker, including panics.
    fn words(&self) -> String {
        std::fs::read_to_string(self.root.path().join("words")).unwrap()
    }

    /// Returns the anonymous memory of the broker in MiB and its number of sockets.
    fn holds(&self) -> (u64, usize) {
        let files = self.process.process().fd().unwrap().flatten();
        let sockets = files.filter(|file| matches!(file.target, FDTarget::Socket(_)));
        (self.process.memory(), sockets.count())
    }

    fn serves(&self, topic: &str) {
        ordinary_client::send_and_pull(self.port, topic);
    }

    /// Sends `frames` and waits until the broker has answered the request after them or closed the
    /// connection. Returns the number of frames that the broker sent.
    fn bring(&self, frames: &Frames) -> u64 {
        let mut peer = Peer::local(self.port);
        // The broker may close the connection after the first frame.
        let brought = peer.write(&frames.bytes).and_then(|()| {
            if frames.framed {
                peer.write(&Request::of(LAST).encode(LAST_OPAQUE, false))
            } else {
                peer.finish_writing()
            }
        });
        let mut answers = 0;
        loop {
            match peer.frame() {
                Ok(answer) if answer.is_response() && answer.opaque == LAST_OPAQUE => break,
                Ok(_) => answers += 1,
                Err(error) => {
                    let hangs = matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut);
                    let shown = frames.bytes.escape_ascii();
                    assert!(!hangs, "the broker neither answers nor closes: {brought:?} {shown}");
                    break;
                }
            }
        }
        answers
    }
}

/// The bytes that are sent on one connection.
struct Frames {
    bytes: Vec<u8>,
    /// Whether all lengths are correct, so that another request can follow.
    framed: bool,
}

impl Frames {
    fn new(seeds: &[Vec<u8>], random: &mut StdRng) -> Self {
        let framed = random.random_ratio(15, 16);
        let mut bytes = Vec::new();
        for _ in 0..FRAMES {
            bytes.extend(mutated(seeds, framed, random));
        }
        Self { bytes, framed }
    }
}

/// Returns a request with random changes in its frame, its body or one of its fields. Changes of
/// the configuration and of numbers of queues are left out, because an administrator may set any
/// value.
fn mutated(seeds: &[Vec<u8>], framed: bool, random: &mut StdRng) -> Vec<u8> {
    loop {
        let seed = any(seeds, random);
        let mut bytes = match random.random_range(0..4) {
            0 => changed(seed, seeds, random),
            part => changed_inside(seed, part == 1, seeds, random),
        };
        let Some((length, rest)) = bytes.split_first_chunk_mut::<4>() else { continue };
        if framed {
            *length = i32::try_from(rest.len()).unwrap().to_be_bytes();
        }
        let code = Frame::decode(rest.to_vec().into()).map(|frame| frame.request_code());
        if !matches!(
            code,
            Ok(RequestCode::UpdateBrokerConfig
                | RequestCode::UpdateAndCreateTopic
                | RequestCode::UpdateAndCreateSubscriptionGroup)
        ) {
            return bytes;
        }
    }
}

fn changed(bytes: &[u8], seeds: &[Vec<u8>], random: &mut StdRng) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    mutate(&mut bytes, random, |random| any(seeds, random));
    bytes
}

/// Returns a valid frame that differs from `seed` in its body or in one of its fields.
fn changed_inside(seed: &[u8], body: bool, seeds: &[Vec<u8>], random: &mut StdRng) -> Vec<u8> {
    let frame = captured_frames::frame(seed);
    let mut fields = frame.fields().to_list().unwrap();
    let mut bytes = frame.body().to_vec();
    if body || fields.0.is_empty() {
        bytes = changed(&bytes, seeds, random);
    } else {
        let number = random.random_range(0..fields.0.len());
        let value = &mut fields.0[number].1;
        *value = String::from_utf8_lossy(&changed(value.as_bytes(), seeds, random)).into_owned();
    }
    let request = Request { fields, ..Request::of(frame.request_code()) };
    request.with_body(bytes).encode(frame.opaque, frame.is_oneway())
}

fn any<'s>(seeds: &'s [Vec<u8>], random: &mut StdRng) -> &'s [u8] {
    &seeds[random.random_range(0..seeds.len())]
}

#[test]
fn a_broker_outlives_mutated_frames() {
    let short = Run { length: 4_000, seed: 0 };
    let Run { length: wanted, seed } =
        Run::from_variables("RMQ_MUTATED", "RMQ_MUTATED_SEED", short);
    let seeds: Vec<_> =
        captured_frames::exchanges().into_iter().map(|exchange| exchange.request).collect();
    let mut broker = Broker::start();
    broker.serves("Before");
    let (memory, sockets) = broker.holds();
    let answered = AtomicU64::new(0);
    std::thread::scope(|scope| {
        for client in 0..CLIENTS {
            let broker = &broker;
            let seeds = &seeds;
            let answered = &answered;
            scope.spawn(move || {
                let mut random = StdRng::seed_from_u64(seed ^ client << 32);
                let connections = (wanted / CLIENTS) as usize / FRAMES;
                for connection in 0..connections {
                    let answers = broker.bring(&Frames::new(seeds, &mut random));
                    answered.fetch_add(answers, Ordering::Relaxed);
                    if connection % ROUNDS == 0 {
                        broker.serves(&format!("Between-{client}-{connection}"));
                    }
                }
            });
        }
    });
    broker.serves("After");
    assert_eq!(broker.process.0.try_wait().unwrap(), None, "{}", broker.words());
    assert!(!broker.words().contains("panicked"), "{}", broker.words());
    let mut wait = Wait::begin();
    while broker.holds().1 > sockets {
        wait.pause(format!("{sockets} sockets before, now {}", broker.holds().1));
    }
    // The broker may still be working on some responses, although the clients are gone.
    broker.process.until_below(memory + MEMORY);
    let after = broker.process.memory();
    let answered = answered.into_inner();
    println!("{answered} answers; memory {memory} MiB before, {after} MiB after");
    assert!(answered > wanted / 5, "{answered} answers: hardly a frame was read");
}

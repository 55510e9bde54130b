//! The load generator. Every load prints `begin` and `end` around the measured time, so that the
//! driver can read the CPU time of the servers, and then its result as one line of JSON.

mod application;
mod connection;
mod grpc;
mod grpc_client;
mod nats;
mod pulls;
mod schedule;
mod sends;
mod tally;

use std::net::SocketAddr;
use std::time::{Duration, Instant, SystemTime};

use crate::Result;

#[derive(Clone, Copy, clap::ValueEnum)]
enum Kind {
    /// Only create the topic, and a consumer group with the same name
    Create,
    /// Send --messages with a tag and a key, one write for each, and consume them
    Application,
    /// Send with the remoting protocol
    Send,
    /// Pull the last --count messages of the topic
    Pull,
    /// Send at --rate to one queue, which --connections groups pull
    Deliver,
    /// Send with gRPC
    GrpcSend,
    /// Store --count messages, then receive and acknowledge them with gRPC
    GrpcReceive,
    /// Send at --rate to a group of --connections gRPC consumers
    GrpcDeliver,
    /// Publish to a stream of NATS JetStream with one replica on each server
    NatsSend,
}

#[derive(clap::Args)]
pub struct Options {
    kind: Kind,
    /// Address of the broker; for NATS, one for each server
    #[arg(long, required = true)]
    address: Vec<SocketAddr>,
    /// Address for gRPC calls [default: --address]
    #[arg(long)]
    grpc_address: Option<SocketAddr>,
    #[arg(long, default_value = "FiguresShared")]
    topic: String,
    /// Number of topics; with more than one, a number is appended to --topic
    #[arg(long, default_value_t = 1)]
    topics: usize,
    #[arg(long, default_value_t = 4)]
    connections: usize,
    /// Requests in flight on each connection
    #[arg(long, default_value_t = 64)]
    window: usize,
    /// Size of a message body [bytes]
    #[arg(long, default_value_t = 128)]
    size: usize,
    /// What the application sends
    #[arg(long, default_value = "plain")]
    messages: application::Messages,
    /// Messages in a request
    #[arg(long, default_value_t = 1)]
    batch: usize,
    /// Stop after this number of messages
    #[arg(long, default_value_t = usize::MAX, hide_default_value = true)]
    count: usize,
    /// Stop after this time [seconds]
    #[arg(long, default_value_t = 5.0)]
    secs: f64,
    /// Messages per second [default: 1000; for the application: as many as possible]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    rate: Option<u32>,
    /// Pull the same messages again until the time is over
    #[arg(long)]
    repeat: bool,
    /// Await the answer to each gRPC acknowledgement before the next one is sent
    #[arg(long)]
    serial: bool,
    /// The server is the floor, which counts all messages in one queue
    #[arg(long)]
    floor: bool,
}

/// Queues of a topic.
const QUEUES: usize = 4;

impl Options {
    fn deadline(&self) -> Instant {
        Instant::now() + Duration::from_secs_f64(self.secs)
    }

    fn topic_names(&self) -> Vec<String> {
        match self.topics {
            1 => vec![self.topic.clone()],
            topics => (0..topics).map(|number| format!("{}{number}", self.topic)).collect(),
        }
    }
}

fn now_ms() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64
}

pub fn run(options: Options) -> Result<()> {
    // Linux delays timers by 50 µs, which would count as latency. New threads inherit the setting.
    drop(std::fs::write("/proc/self/timerslack_ns", "1"));
    let options: &Options = Box::leak(Box::new(options));
    // Half of the cores remain for the server.
    let threads = (std::thread::available_parallelism()?.get() / 2).max(1);
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(threads).enable_all().build()?;
    let load = runtime.spawn(async move {
        match options.kind {
            Kind::Create => grpc::prepare(options).await.map(|_| tally::Tally::default()),
            Kind::Application => application::run(options).await,
            Kind::Send => sends::run(options).await,
            Kind::Pull => pulls::read_stored(options).await,
            Kind::Deliver => pulls::deliver(options).await,
            Kind::GrpcSend => grpc::send(options).await,
            Kind::GrpcReceive => grpc::receive(options).await,
            Kind::GrpcDeliver => grpc::deliver(options).await,
            Kind::NatsSend => nats::send(options).await,
        }
    });
    println!("{}", runtime.block_on(load)??.into_json());
    Ok(())
}

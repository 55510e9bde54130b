//! Tests three name servers and a broker as real processes. Name servers are killed or frozen. The
//! broker and its clients find the name servers through an address server.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use rmq_client::produce::outgoing::Message;
use rmq_client::produce::producer::{Producer, ProducerConfig};
use rmq_client::session::config::{ClientConfig, NamesrvAddrs};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::JoinSet;

use crate::faults::nodes::{self, ANY_DISK};
use crate::support::harness::{Harness, Node};
use crate::support::waiting::PATIENCE;
use crate::support::waiting::Wait;

/// Messages that each producer sends between two faults.
const ROUND: usize = 20;
/// A request timeout that exceeds the duration of every test.
const FOREVER: Duration = Duration::from_secs(600);

/// Three name servers, and a broker that registers with them.
struct ThreeNameServers {
    nodes: [Arc<Node>; 3],
    addresses: [String; 3],
    harness: Harness,
}

impl ThreeNameServers {
    fn start() -> Self {
        let mut harness = Harness::new();
        let names = ["ns-0", "ns-1", "ns-2"];
        let nodes = names.map(|name| {
            let port = harness.port(name).to_string();
            let kv = format!("kvConfigPath={}", harness.home(name).join("kv.json").display());
            let arguments = ["namesrv", "--bind", "127.0.0.1", "--port", &port, "--set", &kv];
            harness.start(nodes::with_own_clock(&harness, name, &arguments))
        });
        Self { nodes, addresses: names.map(|name| harness.address(name)), harness }
    }

    fn list(&self) -> String {
        self.addresses.join(";")
    }

    /// Starts a broker. The options `how` tell it where its name servers are.
    fn broker(&mut self, how: &[&str]) -> Arc<Node> {
        let home = self.harness.home("broker");
        let ip = "127.0.0.1";
        let port = self.harness.port("broker").to_string();
        let store = format!("storePathRootDir={}", home.join("store").display());
        let mut arguments = vec!["broker", "--bind", ip, "--advertise", ip, "--port", &port];
        arguments.extend([
            "--set",
            &store,
            "--set",
            "maxHashSlotNum=500",
            "--set",
            "maxIndexNum=2000",
        ]);
        arguments.extend(ANY_DISK.into_iter().flat_map(|setting| ["--set", setting]));
        arguments.extend(["--set", "mappedFileSizeCommitLog=1048576"]);
        arguments.extend(how);
        self.harness.start(nodes::with_own_clock(&self.harness, "broker", &arguments))
    }
}

fn producer(namesrv: &str, call_timeout: Duration) -> Producer {
    let client = ClientConfig {
        call_timeout,
        poll_namesrv_interval: Duration::from_millis(50),
        ..ClientConfig::new(NamesrvAddrs::parse(namesrv).unwrap())
    };
    let send_timeout = call_timeout;
    Producer::start(ProducerConfig { send_timeout, ..ProducerConfig::new(client, "Producers") })
}

/// Sends to `topic` until a send succeeds, because the cluster has just been started.
async fn until_sent(namesrv: &str, topic: &str) {
    let mut wait = Wait::begin();
    let producer = producer(namesrv, Duration::from_secs(3));
    while let Err(error) = producer.send(&Message::new(topic, "first")).await {
        wait.sleep(error).await;
    }
    producer.shutdown().await;
}

/// Waits until each server of `namesrv` has a route for `topic`.
async fn until_all_know(namesrv: &str, topic: &str) {
    for server in namesrv.split(';') {
        let mut wait = Wait::begin();
        let producer = producer(server, Duration::from_secs(3));
        while !producer.queues(&topic.into()).await.is_ok_and(|queues| !queues.is_empty()) {
            wait.sleep(format!("{server} has no route of {topic}")).await;
        }
        producer.shutdown().await;
    }
}

/// No send fails while two of three name servers are killed, neither to a known topic nor to new
/// ones.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_of_three_name_servers_die_and_no_send_fails() {
    let mut servers = ThreeNameServers::start();
    let list = servers.list();
    servers.broker(&["-n", &list]);
    until_sent(&list, "Known").await;
    until_all_know(&list, "Known").await;
    let stop = Arc::new(AtomicBool::new(false));
    let counts: Vec<_> = (0..4).map(|_| Arc::new(AtomicUsize::new(0))).collect();
    let longest_ms = Arc::new(AtomicU64::new(0));
    let mut producing = JoinSet::new();
    for (number, count) in counts.iter().cloned().enumerate() {
        let list = list.clone();
        let stop = stop.clone();
        let longest_ms = longest_ms.clone();
        producing.spawn(async move {
            // The timeout is long, because the test measures whether a request waits for a dead
            // server.
            let producer = producer(&list, Duration::from_secs(20));
            for turn in 0.. {
                if stop.load(Ordering::Acquire) {
                    break;
                }
                let topic =
                    if turn % 10 == 0 { format!("New-{number}-{turn}") } else { "Known".into() };
                let began = Instant::now();
                producer.send(&Message::new(topic, "x")).await.unwrap();
                let took = u64::try_from(began.elapsed().as_millis()).unwrap();
                longest_ms.fetch_max(took, Ordering::AcqRel);
                count.fetch_add(1, Ordering::AcqRel);
            }
            producer.shutdown().await;
        });
    }
    for killed in [Some(0), Some(1), None] {
        let before: Vec<_> = counts.iter().map(|count| count.load(Ordering::Acquire)).collect();
        let mut wait = Wait::begin();
        while counts
            .iter()
            .zip(&before)
            .any(|(now, before)| now.load(Ordering::Acquire) < before + ROUND)
        {
            assert!(producing.try_join_next().is_none(), "a producer ended");
            wait.sleep(format!("{before:?} {counts:?}")).await;
        }
        if let Some(killed) = killed {
            servers.nodes[killed].kill();
        }
    }
    stop.store(true, Ordering::Release);
    producing.join_all().await;
    println!("the longest send took {} ms", longest_ms.load(Ordering::Acquire));
}

/// The frozen name server accepts connections and never answers. A request that waited for it would
/// take ten minutes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_frozen_name_server_delays_nobody() {
    let mut servers = ThreeNameServers::start();
    let list = servers.list();
    let broker = servers.broker(&["-n", &list]);
    until_sent(&list, "Known").await;
    until_all_know(&list, "Known").await;
    servers.nodes[1].freeze();
    let all = async {
        // Clients start with different name servers of the list.
        for number in 0..12 {
            let producer = producer(&list, FOREVER);
            for topic in ["Known", &format!("New-{number}")] {
                producer.send(&Message::new(topic, "x")).await.unwrap();
            }
            producer.shutdown().await;
        }
        // A broker that starts meanwhile registers with the other name servers.
        broker.kill();
        broker.start();
        let others = format!("{};{}", servers.addresses[0], servers.addresses[2]);
        until_all_know(&others, "Known").await;
        until_sent(&list, "Later").await;
    };
    tokio::time::timeout(PATIENCE, all).await.expect("nobody waits");
    servers.nodes[1].thaw();
    until_all_know(&list, "Later").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn broker_and_clients_find_name_servers_through_an_address_server() {
    let mut servers = ThreeNameServers::start();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let domain = listener.local_addr().unwrap().to_string();
    // The first name does not resolve and is skipped. With its empty label, no DNS server is asked.
    let page = format!("no-such-host..invalid:9876;{}", servers.list());
    let serving = tokio::spawn(async move {
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut asked = vec![0; 1000];
            let len = stream.read(&mut asked).await.unwrap();
            assert!(asked[..len].starts_with(b"GET /rocketmq/nsaddr HTTP/1."));
            let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", page.len());
            stream.write_all(format!("{head}{page}").as_bytes()).await.unwrap();
        }
    });
    let setting = format!("rmqAddressServerDomain={domain}");
    let how = ["--set", "fetchNamesrvAddrByAddressServer=true", "--set", &setting];
    let broker = servers.broker(&how);
    let url = format!("http://{domain}");
    until_sent(&url, "Found").await;
    until_all_know(&servers.list(), "Found").await;
    // Now with the URL in place of the list, for the broker and on the command line.
    broker.kill();
    let page = format!("{url}/rocketmq/nsaddr");
    servers.broker(&["-n", &page]);
    until_all_know(&servers.list(), "Found").await;
    let shown = routes(servers.harness.directory(), &page);
    assert!(shown.contains(&servers.harness.address("broker")), "{shown}");
    serving.abort();
}

/// Returns the output of `rmq topic route`.
fn routes(home: &Path, namesrv: &str) -> String {
    let mut command = nodes::command(&home.join("client"));
    let output = command.args(["topic", "route", "Found", "-n", namesrv]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

//! Checks the HTTP addresses and the metrics of brokers, name servers, proxies and the console.

use std::collections::HashMap;
use std::io::{Read, Write};
use std::net::TcpStream;

use rmq_protocol::frame::Request;
use rmq_protocol::request::codes::RequestCode;
use serde_json::{Value, json};

use super::{assert_reported, check, list, run};
use crate::support::connection::Peer;
use crate::support::node_process::NodeProcess;
use crate::support::ports::free_port;
use crate::support::waiting::{PATIENCE, until, until_ok};
use crate::world::World;

/// A cluster, a console and a proxy.
struct Servers {
    _console: NodeProcess,
    console_port: u16,
    _proxy: NodeProcess,
    proxy_port: u16,
    world: World,
}

impl Servers {
    fn around(world: World) -> Self {
        let port = free_port();
        let mut command = world.command(&["console", "--port", &port.to_string()]);
        let console = NodeProcess::spawn(&mut command).listening(port);
        let proxy_port = free_port();
        let listen = format!("--set=remotingListenPort={proxy_port}");
        let line = ["proxy", &listen, "--set=grpcServerPort=0", "--set=bindAddress=127.0.0.1"];
        let proxy = NodeProcess::spawn(&mut world.command(&line)).listening(proxy_port);
        Self { _console: console, console_port: port, _proxy: proxy, proxy_port, world }
    }

    /// Returns the status and the body of the answer.
    fn ask(&self, server: &str, method: &str, path: &str) -> (u16, String) {
        let address = match server {
            "broker" => self.world.broker(),
            "pair" => {
                let route = self.world.ok("topic route Orders -o json");
                let route: Value = serde_json::from_str(&route).unwrap();
                let Some(leader) = route[0]["brokerAddrs"]["0"].as_str() else {
                    return (503, "the pair has no leader yet".to_owned());
                };
                leader.to_owned()
            }
            "namesrv" => self.world.namesrv(),
            "console" => format!("127.0.0.1:{}", self.console_port),
            "proxy" => format!("127.0.0.1:{}", self.proxy_port),
            _ => panic!("`{server}` is no kind of server"),
        };
        let mut connection = TcpStream::connect(&address).unwrap();
        connection.set_read_timeout(Some(PATIENCE)).unwrap();
        let request = format!(
            "{method} {path} HTTP/1.1\r\nHost: {address}\r\nOrigin: http://{address}\r\n\
             Content-Type: application/x-www-form-urlencoded\r\nContent-Length: 0\r\n\
             Connection: close\r\n\r\n"
        );
        connection.write_all(request.as_bytes()).unwrap();
        let mut answer = String::new();
        connection.read_to_string(&mut answer).unwrap();
        let (head, body) = answer.split_once("\r\n\r\n").unwrap();
        (head.split(' ').nth(1).unwrap().parse().unwrap(), body.to_owned())
    }

    fn address(&self, line: &str) -> bool {
        let ["address", server, method, path] = line.split(' ').collect::<Vec<_>>()[..] else {
            return false;
        };
        let (status, body) = self.ask(server, method, &path.replace(['{', '}'], ""));
        match (method, status) {
            // A broker takes an unknown path for a gRPC call, and answers 200 without a body.
            ("GET", 200) => !body.is_empty(),
            ("GET", _) => (300..400).contains(&status),
            // A server may reject the empty form of a POST request.
            _ => ![404, 405].contains(&status),
        }
    }

    /// Returns a check for lines about metrics. The check fetches the metrics of each server once.
    fn metrics(&self) -> impl FnMut(&str) -> bool {
        let mut pages = HashMap::new();
        move |line| {
            let ["metric", server, name, labels] = line.split(' ').collect::<Vec<_>>()[..] else {
                return false;
            };
            let page = pages.entry(server.to_owned());
            let (_, page) = page.or_insert_with(|| self.ask(server, "GET", "/metrics"));
            let mut samples = page.lines().filter_map(|sample| sample.split_once('{'));
            samples.any(|(found, rest)| {
                let has = |label| format!(",{rest}").contains(&format!(",{label}=\""));
                found == name && labels.split(',').all(has)
            })
        }
    }
}

/// Connects a producer and a member of the group `G`.
fn connect_clients(port: u16) -> Peer {
    let consumer = json!({
        "groupName": "G",
        "consumeType": "CONSUME_ACTIVELY",
        "messageModel": "CLUSTERING",
        "consumeFromWhere": "CONSUME_FROM_FIRST_OFFSET",
        "subscriptionDataSet": [{"topic": "Orders", "subString": "*"}],
    });
    let heartbeat = json!({
        "clientID": "client",
        "consumerDataSet": [consumer],
        "producerDataSet": [{"groupName": "P"}],
    });
    let request = Request::of(RequestCode::HeartBeat).with_body(heartbeat.to_string());
    let mut peer = Peer::local(port);
    peer.write(&request.encode(1, true)).unwrap();
    peer
}

#[test]
fn addresses_remain_and_invented_ones_are_reported() {
    let servers = Servers::around(World::with_cluster());
    // The pages of unknown names have the status 404.
    run(&servers.world, "group create group");
    let id = servers.world.ok("produce topic x -o name");
    until_ok(|| servers.world.tried(&format!("message get --topic topic {}", id.trim())));
    let named = |line: &str| line.replace("{id}", id.trim()).replace("{broker}", "broker-a");
    until_ok(|| check(&list(&["address"]), |line| servers.address(&named(line))));
    let invented = [
        "address console GET /invented",
        "address console GET /topics/{topic}/invented",
        "address console POST /console.css",
        "address namesrv GET /invented",
        "address broker GET /invented",
    ];
    assert_reported(&invented, |line| servers.address(line));
}

/// Returns the lines about the metrics that only a pair has, or all other lines.
fn metric_lines(of_pair: bool) -> Vec<&'static str> {
    let mut lines = list(&["metric"]);
    lines.retain(|line| line.starts_with("metric pair ") == of_pair && exists_on_this_system(line));
    lines
}

/// Only the code for Linux knows the memory of its process.
fn exists_on_this_system(metric: &str) -> bool {
    let is_linux = cfg!(all(target_os = "linux", not(feature = "portable")));
    is_linux || !metric.contains("process_resident_memory_bytes")
}

#[test]
fn metrics_of_a_pair_remain() {
    let world = World::without_cluster();
    // The controller takes the second port after that of the name server.
    let port = world.base_port() + 4;
    run(&world, &format!("up --masters 1 --copies 2 --failover --topic Orders --base-port {port}"));
    let servers = Servers::around(world);
    until_ok(|| check(&metric_lines(true), servers.metrics()));
}

#[test]
fn metrics_remain_and_invented_ones_are_reported() {
    // Some metrics appear only with slaves, clients, offsets, timers, dead letters, marks or limits.
    let world = World::without_cluster();
    run(&world, "up --topology 2m-2s-async");
    for topic in ["Orders", "%DLQ%G"] {
        run(&world, &format!("topic create {topic} --broker broker-a"));
        run(&world, &format!("produce {topic} x --count 8"));
    }
    run(&world, "consume Orders --group G --from first --count 2");
    run(&world, "group create G");
    run(&world, "group create Paused --consume false");
    run(&world, "group keep G --topic Orders");
    run(&world, "limit set topic Orders --send-messages 1000");
    run(&world, "produce Orders x --delay 2s");
    let _clients = connect_clients(world.base_port());
    // The console takes a sample every 30 s. Its first one must already find the rate of a topic.
    until("the broker knows the rate of the topic", || {
        run(&world, "produce Orders x");
        let stats = world.rmq(&["stats", "Orders", "-o", "json"]).stdout;
        let stats: Value = serde_json::from_slice(&stats).unwrap_or_default();
        stats[0]["inTps"].as_f64() > Some(0.0)
    });
    let servers = Servers::around(world);
    let lines = metric_lines(false);
    until_ok(|| check(&lines, servers.metrics()));
    let invented = [
        "metric broker rocketmq_invented node_type",
        "metric broker rocketmq_messages_in node_type",
        "metric broker rocketmq_messages_in_total node_type,type",
        "metric namesrv rocketmq_messages_in_total node_type",
    ];
    assert_reported(&invented, servers.metrics());
}

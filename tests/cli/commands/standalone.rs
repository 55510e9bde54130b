//! Checks `rmq standalone`: all services on one port, clean stops, and the address that clients
//! get.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::Child;

use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use nix::sys::signal::Signal;
use serde_json::Value;

use crate::common::output::json;
use crate::common::processes::send_signal;
use crate::support::waiting::until;
use crate::world::{World, assert_ends};

/// A running server. Dropping it kills the process.
struct Server(Child);

impl Server {
    /// Starts a server on the name server's port of `world`, and waits until it is ready.
    fn start(world: &World, options: &[&str]) -> Self {
        let port = world.namesrv().rsplit(':').next().unwrap().to_owned();
        let store = format!("storePathRootDir={}", world.path().join("data").display());
        let fixed = ["standalone", "--port", &port, "--bind", "127.0.0.1", "--set", &store];
        let mut process = world.command(&[&fixed, options].concat()).spawn().unwrap();
        let mut lines = BufReader::new(process.stdout.as_mut().unwrap()).lines();
        assert!(lines.any(|line| line.unwrap().starts_with("rmq is ready on ")));
        Self(process)
    }

    fn stop(&mut self) {
        send_signal(&self.0, Signal::SIGTERM);
        assert!(self.0.wait().unwrap().success());
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

/// The addresses of the broker, as the name server tells them to this machine.
fn address(world: &World) -> Value {
    json(world, "topic route TopicTest")[0]["brokerAddrs"]["0"].clone()
}

fn page(world: &World, path: &str) -> String {
    let mut connection = TcpStream::connect(world.namesrv()).unwrap();
    write!(connection, "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
        .unwrap();
    let mut response = String::new();
    connection.read_to_string(&mut response).unwrap();
    response
}

#[test]
fn one_port_serves_everything_and_keeps_the_messages() {
    let world = World::without_cluster();
    let mut server = Server::start(&world, &["--set", "routeOrderOfApache=true"]);
    assert!(world.ok("namesrv-config get routeOrderOfApache").contains("true"));
    world.ok("topic create TopicTest");
    world.ok("produce TopicTest first");
    assert_eq!(address(&world), world.namesrv());
    assert_eq!(world.ok("ready"), "ready\n");
    assert!(page(&world, "/readyz").ends_with("ok\n"));
    assert!(page(&world, "/metrics").contains("rocketmq_topic_number"));
    assert!(page(&world, "/").contains("<html"));
    until("the findings are served", || page(&world, "/metrics").contains("rmq_doctor_up{"));
    world.ok("kv put CONFIG key value --yes");
    server.stop();

    let _server = Server::start(&world, &["--no-console", "--advertise", "127.0.0.0/8=localhost"]);
    let port = world.namesrv().rsplit(':').next().unwrap().to_owned();
    assert_eq!(address(&world), format!("localhost:{port}"));
    world.ok("produce TopicTest second");
    let mut read: Vec<String> = world
        .ok("consume TopicTest --from first --exit-at-end")
        .lines()
        .map(str::to_owned)
        .collect();
    read.sort();
    assert_eq!(read, ["first", "second"]);
    assert!(world.ok("kv get CONFIG key").contains("value"));
    assert!(!page(&world, "/").contains("<html"));
}

#[test]
fn a_broker_without_a_file_stays_drained_until_that_is_undone() {
    let world = World::without_cluster();
    let mut server = Server::start(&world, &["--set", "brokerName=a", "--topic", "Orders"]);
    for (line, accepts) in
        [("broker drain a --yes", false), ("broker config set brokerPermission=6 --yes", true)]
    {
        world.ok(line);
        server.stop();
        server = Server::start(&world, &["--set", "brokerName=a"]);
        assert_eq!(world.tried("produce Orders x").is_ok(), accepts, "{line}");
    }
}

#[test]
fn an_account_that_cannot_mark_dead_letters_on_the_name_server_resends_none() {
    let world = World::without_cluster();
    let user = r#"initAuthenticationUser={"username":"root","password":"root-secret"}"#;
    let _server = Server::start(&world, &["--set", "authorizationEnabled=true", "--set", user]);
    let run = |account: &str, line: &str| {
        world.run(&format!("{line} --access-key {account} --secret-key {account}-secret"))
    };
    for line in [
        "group create billing",
        "topic create %DLQ%billing %RETRY%billing --queues 1",
        "produce %DLQ%billing m%i --count 3",
        "acl set shop --secret shop-secret --allow Topic:*=All --allow Group:*=All --allow Cluster:*=Get,List",
    ] {
        assert_ends(&run("root", line), 0, "");
    }

    // A letter after a pending one is marked on the name server.
    let refused = run("shop", "dlq resend billing --body m2 --yes");
    assert_ends(&refused, 6, "nothing was sent");
    assert!(refused.stdout.is_empty());
    assert_ends(&run("shop", "dlq resend billing --all --yes"), 0, "");
}

#[test]
fn routes_are_refused_while_the_name_server_waits_for_its_brokers() {
    let world = World::without_cluster();
    let keys = ["--set", "needWaitForService=true", "--set", "waitSecondsForService=3600"];
    let _server = Server::start(&world, &keys);
    assert!(world.ok("cluster list").contains("DefaultCluster"));
    for topic in ["DefaultCluster", "Unknown"] {
        let refused = world.rmq(&["topic", "route", topic]);
        let error = String::from_utf8_lossy(&refused.stderr);
        assert!(!refused.status.success());
        assert!(error.contains("name server not ready"), "{error}");
    }
    let diagnosis = world.rmq(&["doctor", "route", "DefaultCluster"]);
    let diagnosis = String::from_utf8_lossy(&diagnosis.stdout);
    assert!(diagnosis.contains("name server not ready"), "{diagnosis}");

    world.ok("namesrv-config set waitSecondsForService=0 --yes");
    assert!(world.ok("topic route DefaultCluster").contains(&world.namesrv()));
}

/// With TLS, browsers choose HTTP/2, which has no header `Host`.
#[tokio::test]
async fn the_console_answers_over_http_2() {
    let world = World::without_cluster();
    let _server = Server::start(&world, &[]);
    let stream = tokio::net::TcpStream::connect(world.namesrv()).await.unwrap();
    let (mut sender, connection) =
        http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await.unwrap();
    tokio::spawn(connection);
    for (host, status) in [(world.namesrv(), 200), ("other.example".to_owned(), 421)] {
        let request = hyper::Request::get(format!("http://{host}/console.js")).body(String::new());
        assert_eq!(sender.send_request(request.unwrap()).await.unwrap().status(), status);
    }
}

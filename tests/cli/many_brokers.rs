//! Tests the command line with twenty brokers. Three brokers are dead: one refuses connections, and
//! two accept connections but never answer. The other 17 brokers are simulated.

use std::io::Read;
use std::net::{SocketAddr, TcpListener};
use std::process::Output;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rmq_namesrv::config::keys::NamesrvConfig;
use rmq_namesrv::{NameServer, Running};
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::lists::KvTable;
use rmq_protocol::bodies::register_broker::RegisterBrokerBody;
use rmq_protocol::frame::{Frame, Request, Response};
use rmq_protocol::headers::register::RegisterBrokerHeader;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::client::Client;
use rmq_remoting::connection::{Connection, Router};
use rmq_remoting::server::Server;
use serde_json::Value;

use crate::support::ports::free_port;
use crate::support::waiting::{PATIENCE, Wait};
use crate::world::World;

const BROKERS: usize = 20;

/// A broker that only answers requests for its runtime information.
struct Script;

impl Router for Script {
    fn handle(&self, connection: &Arc<Connection>, frames: &mut Vec<Frame>) {
        for request in frames.drain(..) {
            let reply = match request.request_code() {
                RequestCode::GetBrokerRuntimeInfo => {
                    let statistics = [("brokerVersionDesc", "V4_9_7"), ("putTps", "1.0 1.0 1.0")];
                    let table = statistics.map(|(key, value)| (key.to_owned(), value.to_owned()));
                    Response::with_body(KvTable { table: table.into() }.encode())
                }
                _ => Response::refuse(ResponseCode::RequestCodeNotSupported, "a script"),
            };
            connection.reply(&request, &reply);
        }
    }
}

/// What happened at a silent broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Event {
    Asked(usize),
    LeftAlone(usize),
}

type Events = Arc<Mutex<Vec<Event>>>;

/// Accepts connections on a free port and never answers.
fn silent(number: usize, events: &Events) -> SocketAddr {
    let listener = TcpListener::bind(("127.0.0.1", 0)).expect("a port");
    let address = listener.local_addr().expect("an address");
    let events = events.clone();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.expect("a connection");
            let events = events.clone();
            std::thread::spawn(move || {
                let mut bytes = [0; 4096];
                while stream.read(&mut bytes).is_ok_and(|read| read > 0) {
                    events.lock().push(Event::Asked(number));
                }
                events.lock().push(Event::LeftAlone(number));
            });
        }
    });
    address
}

/// The name server with its brokers.
struct Cluster {
    namesrv: Running,
    brokers: Vec<Server>,
    silent: Events,
    /// Keeps the connection open on which the brokers registered: the name server removes them when
    /// it ends.
    _registrar: Arc<Client>,
}

impl Cluster {
    async fn start(world: &World) -> Self {
        let config = NamesrvConfig {
            listen_port: 0,
            bind_address: "127.0.0.1".to_owned(),
            kv_config_path: world.path().join("kvConfig.json"),
            config_store_path: world.path().join("namesrv.properties"),
            ..NamesrvConfig::default()
        };
        let namesrv = NameServer::start(config).expect("a name server");
        let events = Events::default();
        let refusing = SocketAddr::from(([127, 0, 0, 1], free_port()));
        let mut addresses = vec![refusing, silent(1, &events), silent(2, &events)];
        let mut brokers = Vec::new();
        for _ in addresses.len()..BROKERS {
            let any = SocketAddr::from(([127, 0, 0, 1], 0));
            let server = Server::bind(any, Arc::new(Script), Duration::from_secs(120)).await;
            let server = server.expect("a port");
            addresses.push(server.local_addr());
            brokers.push(server);
        }
        let client = Client::new(Arc::new(Script));
        for (number, address) in addresses.into_iter().enumerate() {
            let who = RegisterBrokerHeader {
                broker_name: format!("broker-{number:02}").into(),
                broker_addr: address.to_string(),
                cluster_name: "Many".into(),
                ha_server_addr: address.to_string(),
                ..RegisterBrokerHeader::default()
            };
            let body = RegisterBrokerBody::default().encode();
            let request = Request::with_header(RequestCode::RegisterBroker, &who).with_body(body);
            let response = client.call(&namesrv.local_addr().to_string(), &request, PATIENCE).await;
            assert_eq!(response.expect("a response").response_code(), ResponseCode::Success);
        }
        Self { namesrv, brokers, silent: events, _registrar: client }
    }

    async fn rmq(&self, world: &World, arguments: &[&str]) -> Output {
        let namesrv = self.namesrv.local_addr().to_string();
        let mut command = world.command(arguments);
        command.args(["-n", namesrv.as_str(), "--timeout", "3s", "-o", "json"]);
        let output = tokio::task::spawn_blocking(move || command.output());
        output.await.expect("no panic").expect("rmq starts")
    }

    /// Asserts that both silent brokers got their request before either connection was closed, so
    /// that the timeouts ran at the same time.
    async fn assert_asked_at_once(&self) {
        let both = |event: fn(usize) -> Event, events: &[Event]| {
            [1, 2].iter().all(|number| events.contains(&event(*number)))
        };
        // The connections may end shortly after the command.
        let mut wait = Wait::begin();
        while !both(Event::LeftAlone, &self.silent.lock()) {
            wait.sleep(format!("{:?}", self.silent.lock())).await;
        }
        let events = std::mem::take(&mut *self.silent.lock());
        let first_left = events.iter().position(|event| matches!(event, Event::LeftAlone(_)));
        let before = events.get(..first_left.unwrap_or_default()).unwrap_or_default();
        assert!(both(Event::Asked, before), "{events:?}");
    }

    async fn stop(self) {
        for broker in self.brokers {
            broker.stop().await;
        }
        self.namesrv.stop().await;
    }
}

fn rows_of(output: &Output) -> Vec<Value> {
    serde_json::from_slice(&output.stdout).expect("a JSON array")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_brokers_cost_one_timeout_and_keep_their_rows() {
    let world = World::without_cluster();
    let cluster = Cluster::start(&world).await;

    let listed = cluster.rmq(&world, &["cluster-list"]).await;
    let stderr = String::from_utf8_lossy(&listed.stderr);
    assert_eq!(listed.status.code(), Some(4), "{stderr}");
    assert!(stderr.contains("3 of 20 brokers did not return their load"), "{stderr}");
    let shown = rows_of(&listed);
    for (number, row) in shown.iter().enumerate() {
        let is_dead = number < 3;
        assert_eq!(row["brokerName"], format!("broker-{number:02}"));
        assert_eq!(row["load"].is_null(), is_dead, "{row}");
        assert_eq!(row["error"]["unreachable"] == true, is_dead, "{row}");
    }
    assert_eq!(shown.len(), BROKERS);
    cluster.assert_asked_at_once().await;

    let examined = cluster.rmq(&world, &["doctor", "--rule", "broker-silent"]).await;
    assert_eq!(examined.status.code(), Some(1), "{}", String::from_utf8_lossy(&examined.stderr));
    let places: Vec<String> = rows_of(&examined)
        .iter()
        .map(|row| row["where"].as_str().unwrap_or("").to_owned())
        .collect();
    assert_eq!(places, ["broker-00", "broker-01", "broker-02"]);
    cluster.assert_asked_at_once().await;

    cluster.stop().await;
}

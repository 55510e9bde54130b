//! Replaces the `rmq` binary for the nodes of a test cluster. The replacement is a script that runs
//! this test program.
//!
//! The test program runs a real name server, but only a simulated broker. The simulated broker
//! listens on its ports, locks its store, registers with the name servers, and writes a run record.

use std::fs::Permissions;
use std::io::Write;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rmq_node::host::signals::StopSignals;
use rmq_node::run_dir::{self, StartedNode};
use rmq_node::{NamesrvNode, NamesrvOptions, NodeKind};
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::register_broker::RegisterBrokerBody;
use rmq_protocol::bodies::topic_config::TopicConfig;
use rmq_protocol::frame::Request;
use rmq_protocol::headers::register::RegisterBrokerHeader;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::client::Client;
use rmq_remoting::connection::NoRequests;
use rmq_remoting::server::Server;
use rmq_util::file_lock::FileLock;
use rmq_util::properties::{self, Property};

/// Configuration key that tells the simulated broker how to behave. The key has no other meaning
/// for it.
pub const BEHAVIOUR: &str = "msgTraceTopicName";

const ARGUMENTS: &str = "RMQ_TEST_STAND_IN";

/// Writes the script to `directory`. Its arguments are passed to [`stand_in`].
pub fn binary(directory: &Path) -> PathBuf {
    let script = directory.join("rmq");
    let test = std::env::current_exe().unwrap();
    let text = format!(
        "#!/bin/sh\n{ARGUMENTS}=\"$*\" exec '{}' --exact cluster::stand_in::stand_in --nocapture\n",
        test.display()
    );
    std::fs::write(&script, text).unwrap();
    std::fs::set_permissions(&script, Permissions::from_mode(0o755)).unwrap();
    script
}

/// Runs a node when the script calls it. Does nothing in an ordinary test run.
#[tokio::test]
async fn stand_in() {
    let Ok(arguments) = std::env::var(ARGUMENTS) else { return };
    let words: Vec<&str> = arguments.split(' ').collect();
    let ["namesrv" | "broker", "-c", config, "--allow-faults"] = words[..] else {
        panic!("{arguments}")
    };
    if words[0] == "namesrv" {
        let options = NamesrvOptions { config: Some(config.into()), ..Default::default() };
        NamesrvNode::start(&options).await.unwrap().run().await;
    } else {
        broker(Path::new(config)).await;
    }
}

async fn broker(config: &Path) {
    let mut signals = StopSignals::new().unwrap();
    let settings = properties::parse(&std::fs::read_to_string(config).unwrap());
    let get = |key: &str| properties::value(&settings, key).unwrap_or_default().to_owned();
    if get(BEHAVIOUR) == "fails" {
        let mut log = std::io::stderr();
        writeln!(log, "the stand-in was told to fail").unwrap();
        std::process::exit(1);
    }
    let store = PathBuf::from(get("storePathRootDir"));
    std::fs::create_dir_all(&store).unwrap();
    let _lock = FileLock::try_lock(&store.join("lock")).unwrap().unwrap();
    let port: u16 = get("listenPort").parse().unwrap();
    let mut servers = Vec::new();
    for port in [port, port - 2, port + 1] {
        let address = SocketAddr::from(([127, 0, 0, 1], port));
        let forever = Duration::from_secs(3600);
        servers.push(Server::bind(address, Arc::new(NoRequests), forever).await.unwrap());
    }
    let client = Client::new(Arc::new(NoRequests));
    if get(BEHAVIOUR) != "silent" {
        register(&client, &settings).await;
    }
    let record = run_dir::register(StartedNode {
        kind: NodeKind::Broker,
        name: get("brokerName"),
        broker_id: get("brokerId").parse().ok(),
        address: format!("127.0.0.1:{port}"),
        listens: Vec::new(),
        store: Some(&store),
        config: Some(config),
        console: None,
    });
    while get(BEHAVIOUR) == "stubborn" {
        signals.next().await;
    }
    signals.next().await;
    drop(record);
}

async fn register(client: &Client, settings: &[Property]) {
    let get = |key: &str| properties::value(settings, key).unwrap_or_default().to_owned();
    let address = format!("{}:{}", get("brokerIP1"), get("listenPort"));
    let header = RegisterBrokerHeader {
        broker_name: get("brokerName").into(),
        broker_addr: address,
        cluster_name: get("brokerClusterName").into(),
        broker_id: get("brokerId").parse().unwrap(),
        ..RegisterBrokerHeader::default()
    };
    let mut body = RegisterBrokerBody::default();
    let topic = TopicConfig::new("SELF_TEST_TOPIC", 1);
    let table = &mut body.topic_config_serialize_wrapper.topic_config_table;
    table.insert(topic.topic_name.clone(), topic);
    let request =
        Request::with_header(RequestCode::RegisterBroker, &header).with_body(body.encode());
    for namesrv in get("namesrvAddr").split(';') {
        let answer = client.call(namesrv, &request, Duration::from_secs(20)).await.unwrap();
        assert_eq!(answer.response_code(), ResponseCode::Success, "{:?}", answer.remark);
    }
}

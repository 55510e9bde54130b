//! Requests the pages for monitoring as Prometheus and Kubernetes do.

use std::collections::{BTreeMap, BTreeSet};

use rmq::engine::protocol::names::{QueueId, QueueOffset};
use rmq::engine::util::properties;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::broker::support::{Peer, TestBroker, consumer};

/// Type, name and labels of the figures of a 5.5.0 broker, as its exporter for Prometheus wrote them.
const OF_APACHE: &str = include_str!("metrics-of-apache.txt");

/// Figures that Apache's broker only has after events which did not happen in the capture. The names
/// are from its class `BrokerMetricsConstant`.
const NOT_CAPTURED: &[&str] = &["rocketmq_send_to_dlq_messages_total"];

/// Returns head and body of the answer.
async fn get(address: &str, path: &str, accept: &str) -> (String, String) {
    let mut stream = TcpStream::connect(address).await.unwrap();
    let request = format!(
        "GET {path} HTTP/1.1\r\nHost: {address}\r\nAccept: {accept}\r\nConnection: close\r\n\r\n"
    );
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    (head.to_owned(), body.to_owned())
}

/// The labels in a line such as `name{a="b",c="d"} 1`.
fn labels(line: &str) -> BTreeSet<&str> {
    let Some((_, labels)) = line.split_once('{') else { return BTreeSet::new() };
    labels.split("\",").filter_map(|label| Some(label.split_once("=\"")?.0)).collect()
}

#[cfg_attr(feature = "portable", ignore = "the memory of the process is unknown")]
#[tokio::test(flavor = "multi_thread")]
async fn figures_have_the_names_and_labels_of_rocketmq_5() {
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), "").await;
    broker.broker.topics.create_if_absent("T", 1, 6, 0);
    for body in ["a", "b\"\n", "c"] {
        broker.store("T", 0, body.as_bytes(), "");
    }
    broker.dispatched();
    let peer = Peer::new(&broker.address);
    peer.heartbeat(&consumer("c1", "G", &["T"])).await;
    broker.broker.offsets.commit("G", "T", QueueId(0), QueueOffset(1));
    broker.broker.offsets.commit("gone", "T", QueueId(0), QueueOffset(3));

    let (head, text) = get(&broker.address, "/metrics", "*/*").await;
    assert!(head.contains("text/plain; version=0.0.4"), "{head}");
    let types = text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '));
    let types: BTreeMap<&str, &str> = types.collect();
    let apaches: BTreeMap<&str, (&str, BTreeSet<&str>)> = OF_APACHE
        .lines()
        .map(|line| {
            let mut words = line.split(' ');
            let (kind, name) = (words.next().unwrap(), words.next().unwrap());
            (name, (kind, words.collect()))
        })
        .collect();
    for line in text.lines().filter(|line| line.starts_with("rocketmq_")) {
        let name = line.split(['{', ' ']).next().unwrap();
        if NOT_CAPTURED.contains(&name) {
            continue;
        }
        // Apache documents the names without the unit, which its exporter appends.
        let with_unit = format!("{name}_milliseconds");
        let (kind, known) = apaches.get(name).unwrap_or_else(|| &apaches[with_unit.as_str()]);
        assert_eq!(types[name], *kind, "{line}");
        assert!(labels(line).is_subset(known), "{line}: only {known:?}");
    }
    let value = |name: &str, label: &str| {
        let line = text.lines().find(|line| line.starts_with(name) && line.contains(label));
        line.and_then(|line| line.rsplit(' ').next()).map(|value| value.parse::<f64>().unwrap())
    };
    assert_eq!(value("rocketmq_consumer_lag_messages", "consumer_group=\"G\""), Some(2.0));
    assert_eq!(value("rocketmq_consumer_lag_messages", "consumer_group=\"gone\""), Some(0.0));
    assert!(value("rocketmq_consumer_lag_latency", "\"G\"").is_some());
    assert_eq!(value("rocketmq_consumer_lag_latency", "\"gone\""), None);
    assert_eq!(value("rocketmq_consumer_connections", "\"G\""), Some(1.0));
    assert!(value("process_resident_memory_bytes", "").is_some_and(|bytes| bytes > 1e6));

    let (head, text) = get(&broker.address, "/metrics", "application/openmetrics-text").await;
    assert!(head.contains("application/openmetrics-text; version=1.0.0"), "{head}");
    assert!(text.ends_with("# EOF\n"), "{text}");
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_pages_tell_whether_a_broker_is_ready_and_can_be_switched_off() {
    let root = tempfile::tempdir().unwrap();
    // Nothing listens on port 1.
    let broker = TestBroker::start(root.path(), "namesrvAddr=127.0.0.1:1\n").await;
    let status = async |path| get(&broker.address, path, "*/*").await.0;
    assert!(status("/healthz").await.starts_with("HTTP/1.1 200 "));
    assert!(status("/readyz").await.starts_with("HTTP/1.1 503 "));
    let off = properties::parse("monitorEnable=false");
    broker.broker.live_config.change(&off, |_| Ok(()), |_| ()).unwrap();
    assert!(status("/metrics").await.starts_with("HTTP/1.1 404 "));
    assert!(status("/healthz").await.starts_with("HTTP/1.1 200 "));
    assert!(status("/readyz").await.starts_with("HTTP/1.1 503 "));
    broker.broker.stop().await;
}

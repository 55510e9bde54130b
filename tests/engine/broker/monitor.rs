//! Requests the pages for monitoring as Prometheus and Kubernetes do.

use std::collections::{BTreeMap, BTreeSet};

use rmq_protocol::names::{QueueId, QueueOffset};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_util::properties;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::broker::five::request;
use crate::broker::support::{OPERATOR, TestBroker, TestClient, consumer};
use crate::support::ports::free_port;
use crate::support::waiting::Wait;

/// Type, name and labels of the figures of a 5.5.0 broker, as its exporter for Prometheus wrote them.
const OF_APACHE: &str = include_str!("metrics-of-apache.txt");

/// Figures that Apache's broker only has after events which did not happen in the capture. The names
/// are from its class `BrokerMetricsConstant`.
const NOT_CAPTURED: &[&str] = &[
    "rocketmq_send_to_dlq_messages_total",
    "rocketmq_half_messages",
    "rocketmq_commit_messages_total",
    "rocketmq_rollback_messages_total",
];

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

#[cfg_attr(
    any(feature = "portable", not(target_os = "linux")),
    ignore = "the memory of the process is unknown"
)]
#[tokio::test(flavor = "multi_thread")]
async fn figures_have_the_names_and_labels_of_rocketmq_5() {
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), "").await;
    broker.broker.topics().create_if_absent("T", 1, 6, 0);
    for body in ["a", "b\"\n", "c"] {
        broker.store("T", 0, body.as_bytes(), "");
    }
    broker.dispatched();
    let peer = TestClient::new(&broker.address);
    peer.heartbeat(&consumer("c1", "G", &["T"])).await;
    broker.broker.offsets().commit("G", "T", QueueId(0), QueueOffset(1));
    broker.broker.offsets().commit("gone", "T", QueueId(0), QueueOffset(3));
    let paused = request(RequestCode::UpdateAndCreateSubscriptionGroup, "")
        .with_body(r#"{"groupName":"gone","consumeEnable":false}"#);
    assert_eq!(peer.call(paused).await.response_code(), ResponseCode::Success);
    broker.broker.offsets().commit("deleted", "T", QueueId(0), QueueOffset(1));

    let (head, text) = get(&broker.address, "/metrics", "*/*").await;
    assert!(head.contains("text/plain; version=0.0.4"), "{head}");
    let types = text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '));
    let types: BTreeMap<&str, &str> = types.collect();
    let apaches: BTreeMap<&str, (&str, BTreeSet<&str>)> = OF_APACHE
        .lines()
        .map(|line| {
            let mut words = line.split(' ');
            let kind = words.next().unwrap();
            let name = words.next().unwrap();
            (name, (kind, words.collect()))
        })
        .collect();
    for line in text.lines().filter(|line| line.starts_with("rocketmq_")) {
        let name = line.split(['{', ' ']).next().unwrap();
        let of_histogram =
            ["_bucket", "_sum", "_count"].iter().find_map(|end| name.strip_suffix(end));
        let name = of_histogram.unwrap_or(name);
        if NOT_CAPTURED.contains(&name) {
            continue;
        }
        // Apache documents the names without the unit, which its exporter appends.
        let with_unit = format!("{name}_milliseconds");
        let (kind, known) = apaches.get(name).unwrap_or_else(|| &apaches[with_unit.as_str()]);
        assert_eq!(types[name], *kind, "{line}");
        assert!(
            labels(line).iter().all(|label| *label == "le" || known.contains(label)),
            "{line}: only {known:?}"
        );
    }
    let value = |name: &str, label: &str| {
        let line = text.lines().find(|line| line.starts_with(name) && line.contains(label));
        line.and_then(|line| line.rsplit(' ').next()).map(|value| value.parse::<f64>().unwrap())
    };
    assert_eq!(value("rocketmq_consumer_lag_messages", "consumer_group=\"G\""), Some(2.0));
    assert_eq!(value("rocketmq_consumer_lag_messages", "consumer_group=\"gone\""), Some(0.0));
    assert_eq!(value("rocketmq_consumer_lag_messages", "\"deleted\""), None);
    assert_eq!(value("rmq_consumer_group_paused", "\"gone\""), Some(1.0));
    assert_eq!(value("rmq_consumer_group_paused", "\"G\""), None);
    assert!(value("rocketmq_consumer_lag_latency", "\"G\"").is_some());
    assert_eq!(value("rocketmq_consumer_lag_latency", "\"gone\""), None);
    assert_eq!(value("rocketmq_consumer_connections", "\"G\""), Some(1.0));
    assert!(value("process_resident_memory_bytes", "").is_some_and(|bytes| bytes > 1e6));

    let (head, text) = get(&broker.address, "/metrics", "application/openmetrics-text").await;
    assert!(head.contains("application/openmetrics-text; version=1.0.0"), "{head}");
    assert!(text.ends_with("# EOF\n"), "{text}");
    let histograms = text
        .lines()
        .filter(|line| {
            line.contains("_count{")
                && text.contains(&format!(
                    "# TYPE {} histogram",
                    line.split("_count{").next().unwrap()
                ))
        })
        .count();
    assert!(histograms > 0 && text.matches("le=\"+Inf\"").count() == histograms, "{text}");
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
    broker.broker.live_config().update(&off, OPERATOR, |_| Ok(()), |_| ()).unwrap();
    assert!(status("/metrics").await.starts_with("HTTP/1.1 404 "));
    assert!(status("/healthz").await.starts_with("HTTP/1.1 200 "));
    assert!(status("/readyz").await.starts_with("HTTP/1.1 503 "));
    broker.broker.stop().await;
}

/// The sum of the series `name` that have all of `labels`.
fn sum(text: &str, name: &str, labels: &str) -> f64 {
    let is_wanted = |line: &&str| {
        let pairs = labels.split(' ').filter_map(|label| label.split_once('='));
        line.starts_with(&format!("rocketmq_{name}{{"))
            && pairs.into_iter().all(|(name, value)| line.contains(&format!("{name}=\"{value}\"")))
    };
    text.lines()
        .filter(is_wanted)
        .map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap())
        .sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_exporter_of_rocketmq_5_shows_what_clients_have_done() {
    let root = tempfile::tempdir().unwrap();
    let port = free_port();
    let settings = format!(
        "monitorEnable=false\nmetricsExporterType=PROM\nmetricsPromExporterPort={port}\nmetricsLabel=zone:north"
    );
    let broker = TestBroker::start(root.path(), &settings).await;
    broker.broker.topics().create_if_absent("T", 1, 6, 0);
    let client = TestClient::new(&broker.address);
    client.heartbeat(&consumer("c", "G", &["T"])).await;
    let ask = async |code, fields: &str, body: usize| {
        let answer = client.call(request(code, fields).with_body("x".repeat(body))).await;
        assert_eq!(answer.response_code(), ResponseCode::Success, "{fields}: {:?}", answer.remark);
        answer
    };
    let send = "topic=T producerGroup=P defaultTopic=TBW102 queueId=0";
    for size in [1, 1, 2000] {
        ask(10, send, size).await;
    }
    ask(10, &format!("{send} properties=TIMER_DELAY_SEC\u{1}3000\u{2}UNIQ_KEY\u{1}A"), 1).await;
    let half = format!("{send} sysFlag=4 properties=TRAN_MSG\u{1}true\u{2}PGROUP\u{1}P");
    let (first, _) = (ask(10, &half, 1).await, ask(10, &half, 1).await);
    let id = first.fields().get("msgId").unwrap().unwrap();
    let offset = i64::from_str_radix(&id[id.len() - 16..], 16).unwrap();
    broker.dispatched();
    ask(
        37,
        &format!(
            "producerGroup=P tranStateTableOffset=0 commitLogOffset={offset} commitOrRollback=12"
        ),
        0,
    )
    .await;
    ask(15, "topic=T consumerGroup=G queueId=0 commitOffset=0", 0).await;
    ask(11, "topic=T consumerGroup=G queueId=0 queueOffset=0 maxMsgNums=2", 0).await;
    ask(36, "group=G offset=0 delayLevel=-1", 0).await;
    let expected = [
        ("consumer_lag_messages", "topic=T zone=north", 3),
        ("consumer_inflight_messages", "topic=T", 2),
        ("consumer_ready_messages", "topic=T", 1),
        ("consumer_connections", "consume_mode=push protocol_type=remoting", 1),
        ("message_size_bucket", "topic=T le=1024", 2),
        ("message_size_bucket", "topic=T le=4096", 3),
        ("timing_messages", "topic=T", 1),
        ("timing_messages", "", 1),
        ("timer_message_snapshot", "timer_bound_s=3600", 1),
        ("timer_enqueue_total", "topic=T", 1),
        ("half_messages", "topic=T", 1),
        ("rollback_messages_total", "topic=T", 1),
        ("commit_messages_total", "", 0),
        ("send_to_dlq_messages_total", "topic=T consumer_group=G", 1),
        ("rpc_latency_milliseconds_count", "request_code=send_message response_code=success", 6),
        ("rpc_latency_milliseconds_count", "request_code=pull_message is_long_polling=true", 1),
    ];
    // Some figures are counted just after the answer.
    let mut wait = Wait::begin();
    loop {
        let (_, text) = get(&format!("127.0.0.1:{port}"), "/metrics", "*/*").await;
        let found = expected
            .map(|(name, labels, value)| (name, sum(&text, name, labels) - f64::from(value)));
        match found.iter().find(|(_, difference)| *difference != 0.0) {
            Some(wrong) => wait.sleep(format!("no difference, but {wrong:?}")).await,
            None => break,
        }
    }
    let waiting: serde_json::Value = serde_json::from_slice(ask(61, "", 0).await.body()).unwrap();
    assert_eq!(waiting["timingCount"]["T"]["count"], 1);
    assert_eq!(ask(60, "", 0).await.body().len(), 56);
    assert_eq!(
        client
            .call(request(RequestCode::UpdateBrokerConfig, "").with_body("metricsLabel=zone:south"))
            .await
            .response_code(),
        ResponseCode::Success
    );
    let (_, text) = get(&format!("127.0.0.1:{port}"), "/metrics", "*/*").await;
    assert_eq!(sum(&text, "timing_messages", "topic=T zone=south"), 1.0);
    let labels = text
        .lines()
        .filter_map(|line| line.split_once('{'))
        .flat_map(|(_, labels)| labels.split(','));
    let names: std::collections::BTreeSet<_> =
        labels.filter_map(|label| Some(label.split_once('=')?.0)).collect();
    assert!(names.contains("version"));
    for name in names {
        let twice = request(RequestCode::UpdateBrokerConfig, "")
            .with_body(format!("metricsLabel=zone:south,{name}:x"));
        assert_ne!(
            client.call(twice).await.response_code(),
            ResponseCode::Success,
            "{name} would be on a sample twice"
        );
    }
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slave_leaves_the_lag_to_its_master() {
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), "").await;
    broker.broker.topics().create_if_absent("T", 1, 6, 0);
    broker.store("T", 0, b"body", "");
    broker.dispatched();
    let group = request(RequestCode::UpdateAndCreateSubscriptionGroup, "")
        .with_body(r#"{"groupName":"G"}"#);
    let commit = request(
        RequestCode::UpdateConsumerOffset,
        "topic=T consumerGroup=G queueId=0 commitOffset=0",
    );
    for change in [group, commit] {
        assert_eq!(
            TestClient::new(&broker.address).call(change).await.response_code(),
            ResponseCode::Success
        );
    }
    assert_eq!(
        sum(&get(&broker.address, "/metrics", "*/*").await.1, "consumer_lag_messages", ""),
        1.0
    );
    let slave = broker.restart(root.path(), "brokerRole=SLAVE\nbrokerId=1").await;
    assert_eq!(
        sum(&get(&slave.address, "/metrics", "*/*").await.1, "consumer_lag_messages", ""),
        0.0
    );
    slave.broker.stop().await;
}

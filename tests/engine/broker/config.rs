//! Tests the request that changes the configuration of a running broker (request code 25).

use std::fs;

use rmq_broker::config::keys::BrokerConfig;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::data_version::DataVersion;
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

use crate::broker::support::{TestBroker, TestClient};
use crate::support::ports::free_port;
use crate::support::runs::sized;

async fn update(peer: &TestClient, text: &str) -> (ResponseCode, String) {
    let request = Request::of(RequestCode::UpdateBrokerConfig).with_body(text.to_owned());
    let answer = peer.call(request).await;
    (answer.response_code(), answer.remark.clone().unwrap_or_default().to_string())
}

async fn shown(peer: &TestClient) -> Frame {
    peer.call(Request::of(RequestCode::GetBrokerConfig)).await
}

fn has_line(answer: &Frame, line: &str) -> bool {
    std::str::from_utf8(answer.body()).unwrap().lines().any(|found| found == line)
}

const FILE: &str = "# ours\nbrokerName=broker-a\n\n! kept short\nmaxMsgsNumBatch = 64\n";

#[tokio::test(flavor = "multi_thread")]
async fn a_change_says_what_became_of_each_key() {
    let root = tempfile::tempdir().unwrap();
    let conf = tempfile::tempdir().unwrap();
    let file = conf.path().join("broker.conf");
    fs::write(&file, FILE).unwrap();
    let broker = TestBroker::start_with_file(root.path(), "", Some(&file)).await;
    let peer = TestClient::new(&broker.address);

    let text =
        "maxMsgsNumBatch=7\ndefaultTopicQueueNums=3\nhighSpeedMode=true\nmaxMsgsNumBatsh=8\n";
    let (code, remark) = update(&peer, text).await;
    assert_eq!(code, ResponseCode::Success, "{remark}");
    for part in [
        "in force: maxMsgsNumBatch;",
        "at the next start: defaultTopicQueueNums;",
        "not used by rmq: highSpeedMode;",
        "unknown key: maxMsgsNumBatsh (did you mean maxMsgsNumBatch?)",
        &format!("kept in {}", file.display()),
    ] {
        assert!(remark.contains(part), "{part} is missing in: {remark}");
    }
    let answer = shown(&peer).await;
    assert!(has_line(&answer, "maxMsgsNumBatch=7"));
    // A key that takes effect at the next start is shown with its current value.
    assert!(has_line(&answer, "defaultTopicQueueNums=8"));
    let version = answer.fields().get("version").unwrap().unwrap();
    assert_eq!(DataVersion::decode(version.as_bytes()).unwrap().counter, 1);
    assert_eq!(
        fs::read_to_string(&file).unwrap(),
        "# ours\nbrokerName=broker-a\n\n! kept short\nmaxMsgsNumBatch=7\ndefaultTopicQueueNums=3\n\
         highSpeedMode=true\n"
    );
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_cannot_be_taken_changes_nothing() {
    let root = tempfile::tempdir().unwrap();
    let conf = tempfile::tempdir().unwrap();
    let file = conf.path().join("broker.conf");
    fs::write(&file, FILE).unwrap();
    let properties = "configBlackList=traceOn;regionId\n";
    let broker = TestBroker::start_with_file(root.path(), properties, Some(&file)).await;
    let peer = TestClient::new(&broker.address);
    let before = shown(&peer).await.body().to_vec();
    for (text, code, words) in [
        (
            "maxMsgsNumBatch=7\ntraceOn=false\n",
            ResponseCode::NoPermission,
            "`traceOn` cannot be changed",
        ),
        ("rocketmqHome=/x\n", ResponseCode::NoPermission, "`rocketmqHome` cannot be changed"),
        (
            "maxMsgsNumBatch=many\n",
            ResponseCode::SystemError,
            "`maxMsgsNumBatch` must be a 32-bit integer, found `many`",
        ),
        (
            "flushDiskType=SYNC\n",
            ResponseCode::SystemError,
            "`flushDiskType` must be ASYNC_FLUSH or SYNC_FLUSH",
        ),
        (
            "storePathRootDir=/x\n",
            ResponseCode::NoPermission,
            "`storePathRootDir` cannot be changed",
        ),
        (
            "mappedFileSizeCommitLog=4096\n",
            ResponseCode::NoPermission,
            "`mappedFileSizeCommitLog` cannot be changed",
        ),
        (
            "aclEnable=true\n",
            ResponseCode::SystemError,
            "could not start with this: aclEnable=true needs rocketmqHome",
        ),
        (
            "bindAddress=here\n",
            ResponseCode::SystemError,
            "could not start with this: bindAddress must be an IP address",
        ),
        // No machine has this address.
        (
            "bindAddress=192.0.2.1\n",
            ResponseCode::SystemError,
            "could not start with this: cannot listen on 192.0.2.1",
        ),
        ("brokerId=3\n", ResponseCode::SystemError, "`brokerId=3` has no effect"),
        (
            "brokerRole=SLAVE\n",
            ResponseCode::SystemError,
            "could not start with this: brokerRole=SLAVE needs brokerId > 0",
        ),
        (
            "maxmsgsnumbatch=1\n",
            ResponseCode::SystemError,
            "unknown key: maxmsgsnumbatch (did you mean maxMsgsNumBatch?)",
        ),
    ] {
        let (found, remark) = update(&peer, text).await;
        assert_eq!(found, code, "{text}: {remark}");
        assert!(remark.contains(words), "{remark}");
    }
    assert_eq!(shown(&peer).await.body(), before);
    assert_eq!(fs::read_to_string(&file).unwrap(), FILE);

    // When the file cannot be written, the change is rejected: a restart would lose it.
    fs::remove_file(&file).unwrap();
    let (code, remark) = update(&peer, "maxMsgsNumBatch=7\n").await;
    assert!(
        code == ResponseCode::SystemError && remark.contains("cannot write"),
        "{code} {remark}"
    );
    assert_eq!(shown(&peer).await.body(), before);
    broker.broker.stop().await;
}

/// Changes every key to the same value. Whatever the broker accepts must be a configuration with
/// which it starts.
#[tokio::test(flavor = "multi_thread")]
async fn no_change_prevents_the_next_start() {
    let root = tempfile::tempdir().unwrap();
    let conf = tempfile::tempdir().unwrap();
    let file = conf.path().join("broker.conf");
    let values = ["0", "2147483647", "-1", "1", "9223372036854775807", "true", "", "x y"];
    for value in &values[..sized(2, values.len())] {
        fs::write(&file, "").unwrap();
        let broker = TestBroker::start_with_file(root.path(), "", Some(&file)).await;
        let peer = TestClient::new(&broker.address);
        for key in BrokerConfig::KEYS {
            update(&peer, &format!("{}={value}\n", key.name)).await;
        }
        broker.broker.stop().await;
        let changed = fs::read_to_string(&file).unwrap();
        assert!(!changed.is_empty());
        let broker = TestBroker::start(root.path(), &changed).await;
        broker.broker.stop().await;
    }
}

/// A change is checked together with earlier changes that also wait for the next start.
#[tokio::test(flavor = "multi_thread")]
async fn changes_that_only_a_start_reads_have_to_go_together() {
    let root = tempfile::tempdir().unwrap();
    let conf = tempfile::tempdir().unwrap();
    let file = conf.path().join("broker.conf");
    fs::write(&file, "").unwrap();
    let broker = TestBroker::start_with_file(root.path(), "", Some(&file)).await;
    let peer = TestClient::new(&broker.address);
    assert_eq!(update(&peer, "brokerRole=SLAVE\nbrokerId=1\n").await.0, ResponseCode::Success);
    let (code, remark) = update(&peer, "brokerId=0\n").await;
    assert!(
        code == ResponseCode::SystemError && remark.contains("needs brokerId > 0"),
        "{code} {remark}"
    );
    assert_eq!(fs::read_to_string(&file).unwrap(), "brokerRole=SLAVE\nbrokerId=1\n");
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_cannot_give_one_port_two_purposes() {
    let root = tempfile::tempdir().unwrap();
    let conf = tempfile::tempdir().unwrap();
    let file = conf.path().join("broker.conf");
    fs::write(&file, "").unwrap();
    let broker = TestBroker::start_with_file(root.path(), "", Some(&file)).await;
    let peer = TestClient::new(&broker.address);
    let main = broker.broker.config().listen_port;
    let for_slaves = free_port();
    let accepted = format!("haListenPort={for_slaves}\n");
    assert_eq!(update(&peer, &accepted).await.0, ResponseCode::Success);
    for (text, other) in [
        (format!("haListenPort={main}"), "client port"),
        (format!("remotingListenPort={}", main - 2), "second client port"),
        (format!("grpcServerPort={for_slaves}"), "replication port"),
        (format!("metricsExporterType=PROM\nmetricsPromExporterPort={main}"), "client port"),
    ] {
        let (code, remark) = update(&peer, &text).await;
        assert_eq!(code, ResponseCode::SystemError, "{text}: {remark}");
        assert!(remark.ends_with(&format!("and {other} must differ")), "{remark}");
    }
    assert_eq!(fs::read_to_string(&file).unwrap(), accepted);
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_names_both_purposes_of_a_port() {
    let root = tempfile::tempdir().unwrap();
    let port = free_port();
    let properties = format!("grpcServerPort={port}\n");
    let started = TestBroker::start_on(port, root.path(), &properties, None).await;
    let error = started.err().unwrap().to_string();
    assert!(error.ends_with("grpcServerPort and client port must differ"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_optional_port_gives_way_to_a_needed_one() {
    let root = tempfile::tempdir().unwrap();
    let port = free_port();
    let properties = format!("haListenPort={port}\noptionalGrpcPort={port}\n");
    let broker = TestBroker::start(root.path(), &properties).await;
    assert_eq!(broker.replication_address(), format!("127.0.0.1:{port}"));
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_file_only_live_keys_change() {
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), "").await;
    let peer = TestClient::new(&broker.address);
    let topics = broker.broker.topics().version();
    let (code, remark) = update(&peer, "brokerPermission=4\n").await;
    assert_eq!(code, ResponseCode::Success, "{remark}");
    assert!(remark.ends_with("kept in the broker's store"), "{remark}");
    // The version of the topics has changed, so that name servers accept the new registration.
    assert_eq!(broker.broker.topics().version().counter, topics.counter + 1);
    let (code, remark) = update(&peer, "brokerClusterName=other\n").await;
    assert!(
        code == ResponseCode::SystemError && remark.contains("read at the start only"),
        "{code} {remark}"
    );
    broker.broker.stop().await;
}

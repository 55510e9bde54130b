//! Opens stores of Apache 5, or refuses them.

use std::path::{Path, PathBuf};

use rmq_node::BrokerOptions;
use rmq_node::settings::config_lint::lint;
use rmq_protocol::names::{QueueId, QueueOffset};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_store::inspect::{Inspector, Severity};
use rmq_store::{UnitTag, key_hash, tags_hash};

use super::apache_store::{ApacheStore, LOG_FILE, TIMER, write};
use super::{bodies, request};
use crate::broker::replication::{caught_up, slave_of};
use crate::broker::support::{TestBroker, TestClient};
use crate::support::ports::free_port;
use crate::support::stores::{Message, group, open, small_config};
use crate::support::waiting::PATIENCE;
use crate::support::waiting::in_task::until;

fn long_topic() -> String {
    format!("%RETRY%G_{}", "t".repeat(127))
}

#[tokio::test(flavor = "multi_thread")]
async fn records_of_format_v2_are_recovered_replicated_and_verified() {
    let [root, copy] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let mut store = ApacheStore::default();
    store.add(&long_topic(), "long", "");
    store.add("T", "after", "");
    store.write(root.path(), &[]);
    write(root.path(), "abort", "");
    let master = TestBroker::start(root.path(), "").await;
    let slave = TestBroker::start(copy.path(), &slave_of(&master.replication_address())).await;
    caught_up(&master, &slave).await;
    for broker in [slave, master] {
        until("the log is dispatched", || !bodies(&broker, "T").is_empty()).await;
        assert_eq!([bodies(&broker, &long_topic()), bodies(&broker, "T")], [["long"], ["after"]]);
        broker.broker.stop().await;
        let inspector = Inspector::open(broker.broker.config().store_config()).unwrap();
        let findings = inspector.verify(&mut |_| {}).unwrap().findings;
        assert!(findings.iter().all(|found| found.severity == Severity::Info), "{findings:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_of_format_v2_is_found_after_damage() {
    let root = tempfile::tempdir().unwrap();
    let mut store = ApacheStore::default();
    store.add("T", "first", "");
    let damaged = store.add("Other", "damaged", "");
    store.add(&long_topic(), "long", "");
    store.write(root.path(), &[]);
    let broker = TestBroker::start(root.path(), "").await;
    broker.broker.stop().await;
    let mut log = std::fs::read(root.path().join(LOG_FILE)).unwrap();
    log[damaged + 4] = 7;
    write(root.path(), LOG_FILE, log);
    let config = broker.broker.config().store_config();
    Inspector::open(config).unwrap().rebuild(&mut |_| {}).unwrap();
    let broker = broker.restart(root.path(), "").await;
    assert_eq!(bodies(&broker, &long_topic()), ["long"]);
    broker.broker.stop().await;
}

/// The errors that `verify` finds if a timer message has this unit and this further index entry.
fn errors_with(code: i64, key: &str) -> usize {
    let root = tempfile::tempdir().unwrap();
    let config = small_config(root.path());
    let store = open(config.clone());
    let message = Message::new(TIMER, 0, "x").property("TAGS", "A");
    let message = message.property("TIMER_OUT_MS", "1800000000000");
    let (mut group, results) = group(&store, &config, &[message]);
    group.entries[0].tag = UnitTag::Code(code);
    group.entries[0].key_hashes.push(key_hash(TIMER, key));
    assert!(store.submit(group).is_ok());
    results.recv_timeout(PATIENCE).unwrap();
    store.close().unwrap();
    let findings = Inspector::open(config).unwrap().verify(&mut |_| {}).unwrap().findings;
    findings.iter().filter(|found| found.severity == Severity::Error).count()
}

#[test]
fn verify_accepts_index_entries_of_tags_and_timer_units_without_a_time() {
    assert_eq!(errors_with(tags_hash(Some("A")), "T#A"), 0);
    assert_eq!(errors_with(tags_hash(Some("B")), "T#A"), 1);
    assert_eq!(errors_with(tags_hash(Some("A")), "T#B"), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_note_finishes_several_transactions() {
    const HALF: &str = "RMQ_SYS_TRANS_HALF_TOPIC";
    const OP: &str = "RMQ_SYS_TRANS_OP_HALF_TOPIC";
    let root = tempfile::tempdir().unwrap();
    let mut store = ApacheStore::default();
    for id in ["a", "b", "open", "c"] {
        let text = format!("TRAN_MSG=true PGROUP=P UNIQ_KEY={id} REAL_TOPIC=T REAL_QID=0");
        store.add(HALF, id, &text);
    }
    store.add(OP, "0,1,3,", "TAGS=d");
    store.write(root.path(), &[]);
    let settings = "transactionCheckInterval=10\ntransactionTimeOut=1\n";
    let broker = TestBroker::start(root.path(), settings).await;
    let progress = |topic| broker.broker.offsets().get("CID_RMQ_SYS_TRANS", topic, QueueId(0));
    until("the checks have passed all", || {
        progress(HALF) >= Some(QueueOffset(5)) && progress(OP) >= Some(QueueOffset(1))
    })
    .await;
    // Each round stores a copy.
    let mut stored = bodies(&broker, HALF);
    stored.dedup();
    assert_eq!(stored, ["a", "b", "open", "c", "open"]);
    broker.broker.stop().await;
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().map(|e| e.unwrap().path());
    entries.flat_map(|path| files(&path).into_iter().chain([path])).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_with_a_missing_feature_is_refused_and_stays_as_it_is() {
    let topic =
        |attribute| format!(r#"{{"topicConfigTable":{{"X":{{"attributes":{{{attribute}}}}}}}}}"#);
    let mapping = r#"{"topicQueueMappingInfoMap":{"X":{"hostedQueues":{0:[]}}}}"#;
    for (file, content, way_out) in [
        ("config/topics/CURRENT", String::new(), "rocksDBConfigToJson"),
        ("config/rdb/CURRENT", String::new(), "rocksDBConfigToJson"),
        ("consumequeue/CURRENT", String::new(), "rmq store rebuild"),
        ("kvStore/CURRENT", String::new(), "exportPopRecord"),
        ("batchconsumequeue/X/0/00000000000000000000", String::new(), "BatchCQ"),
        ("config/topics.json", topic(r#""queue.type":"BatchCQ""#), "deleteTopic"),
        ("config/topics.json", topic(r#""cleanup.policy":"COMPACTION""#), "deleteTopic"),
        ("config/topicQueueMapping.json", mapping.to_owned(), "deleteTopic"),
    ] {
        let root = tempfile::tempdir().unwrap();
        write(root.path(), file, content);
        std::fs::create_dir(root.path().join("commitlog")).unwrap();
        let before = files(root.path());
        let started = TestBroker::start_on(free_port(), root.path(), "", None).await;
        let inspector = || Inspector::open(small_config(root.path())).unwrap();
        let errors = [
            started.err().expect(file).to_string(),
            inspector().rebuild(&mut |_| {}).expect_err(file).to_string(),
            inspector().repair(false).expect_err(file).to_string(),
        ];
        assert!(errors.iter().all(|error| error.contains(way_out)), "{errors:?}");
        assert_eq!(files(root.path()), before);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_setting_for_a_missing_feature_is_refused() {
    let load = |settings: &[(&str, &str)]| {
        let settings = settings.iter().map(|(key, value)| ((*key).into(), (*value).into()));
        let options = BrokerOptions { settings: settings.collect(), ..BrokerOptions::default() };
        options.load().map(drop).map_err(|error| error.to_string())
    };
    for (key, on, off) in [
        ("storeType", "tiered", "defaultRocksDB"),
        ("configManagerVersion", "v2", "v1"),
        ("enableRemoteEscape", "TRUE", "false"),
        ("timerRocksDBEnable", "true", "false"),
        ("popConsumerKVServiceEnable", "true", "false"),
        ("inSyncReplicas", "3", "2"),
        ("enableSlaveActingMaster", "true", "false"),
    ] {
        let error = load(&[(key, on)]).unwrap_err();
        assert!(error.starts_with(&format!("`{key}={on}` is not supported")), "{error}");
        assert_eq!(load(&[(key, on), (key, off)]), Ok(()));
    }
    let root = tempfile::tempdir().unwrap();
    write(root.path(), "broker.conf", "enableRemoteEscape=true\n");
    let problems = lint(&[root.path().join("broker.conf")]).unwrap();
    assert_eq!(
        Vec::from_iter(problems.iter().map(|problem| problem.code)),
        ["missing-feature", "changed-default", "strangers-refused"]
    );
    // The broker would save the setting, and not start again.
    let broker = TestBroker::start(root.path(), "").await;
    let change = request(RequestCode::UpdateBrokerConfig, "").with_body("enableRemoteEscape=true");
    assert_ne!(
        TestClient::new(&broker.address).call(change).await.response_code(),
        ResponseCode::Success
    );
    broker.broker.stop().await;
}

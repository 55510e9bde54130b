//! Creation, deletion and storage of topics.

use std::fs::File;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use nix::sys::stat::Mode;
use rmq_broker::config::keys::BrokerConfig;
use rmq_broker::state::catalog::Topics;
use rmq_broker::state::catalog::wake::Wake;
use rmq_protocol::bodies::topic_config::TopicConfig;
use rmq_protocol::frame::Request;
use rmq_protocol::headers::topics::TopicHeader;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

use crate::broker::support::{TestBroker, TestClient, tables_of};

fn open(root: &std::path::Path, properties: &str) -> (BrokerConfig, Topics) {
    let text = format!("brokerName=b\nstorePathRootDir={}\n{properties}", root.display());
    let config = crate::broker::support::config(&text);
    let topics = Topics::open(&tables_of(&config), &config, Wake::default()).unwrap();
    (config, topics)
}

/// Makes the table so large that new entries go to the second file.
fn fill(topics: &Topics) {
    topics.create_all(
        (0..1000).map(|number| TopicConfig::new(format!("old{number}").as_str(), 1)).collect(),
    );
}

/// What a send does that needs a new topic: creates `topic` after `default_topic`, if that is allowed.
fn send(
    (config, topics): &(BrokerConfig, Topics),
    topic: &str,
    default_topic: &str,
    queues: i32,
    unit_mode: bool,
) -> Option<Arc<TopicConfig>> {
    topics.create_all(vec![topics.created_by_send(
        config,
        topic,
        default_topic,
        queues,
        unit_mode,
    )?]);
    topics.get(topic)
}

/// The rules of `broker.md` 5.3: the number of queues is the smaller one of the requested number
/// and that of the default topic; the permission loses its inherit bit.
#[test]
fn a_send_creates_a_topic_after_the_default_topic() {
    let root = tempfile::tempdir().unwrap();
    let opened = open(root.path(), "");
    let made = |topic: &str, queues: i32| {
        let made = send(&opened, topic, "TBW102", queues, false).unwrap();
        (made.read_queue_nums, made.write_queue_nums, made.perm)
    };
    assert_eq!(made("four", 4), (4, 4, 6));
    assert_eq!(made("many", 100), (8, 8, 6));
    assert_eq!(made("none", -3), (0, 0, 6));
    // The topic exists now, so the requested number has no effect.
    assert_eq!(made("four", 2), (4, 4, 6));
    assert_eq!(opened.1.version().counter, 3);
    let unit = send(&opened, "unit", "TBW102", 4, true).unwrap();
    assert_eq!(unit.topic_sys_flag, 1);
}

#[test]
fn what_exists_waits_for_no_write() {
    let root = tempfile::tempdir().unwrap();
    let (config, topics) = open(root.path(), "");
    let topic = |name| topics.created_by_send(&config, name, "TBW102", 4, false).unwrap();
    let known = topic("known");
    let new = topic("new");
    fill(&topics);
    topics.create_all(vec![known.clone()]);
    topics.save_if_behind();
    // Like a disk that hangs: who opens the file for writing waits for a reader.
    let file = root.path().join("config/topics.json.recent");
    nix::unistd::mkfifo(&file, Mode::S_IRWXU).unwrap();
    let (done, is_done) = mpsc::channel();
    thread::scope(|scope| {
        scope.spawn(|| topics.create_all(vec![new]));
        let topics = &topics;
        let known = &known;
        scope.spawn(move || {
            for _ in 0..200 {
                topics.create_all(vec![known.clone()]);
                thread::park_timeout(Duration::from_millis(2));
            }
            done.send(()).unwrap();
        });
        let finished = is_done.recv_timeout(Duration::from_secs(30));
        let _reader = File::open(&file).unwrap();
        assert!(finished.is_ok(), "it waited for the other topic");
    });
}

#[test]
fn a_send_creates_nothing_where_it_must_not() {
    let root = tempfile::tempdir().unwrap();
    let opened = open(root.path(), "");
    // The default topic does not exist, or cannot be inherited.
    assert!(send(&opened, "x", "missing", 4, false).is_none());
    assert!(send(&opened, "x", "BenchmarkTest", 4, false).is_none());
    // A retry topic is still created, with one queue.
    let retry = send(&opened, "%RETRY%g", "missing", 4, false).unwrap();
    assert_eq!((retry.write_queue_nums, retry.perm), (1, 6));

    let root = tempfile::tempdir().unwrap();
    let opened = open(root.path(), "autoCreateTopicEnable=false\n");
    assert!(opened.1.get("TBW102").is_none());
    assert!(send(&opened, "x", "TBW102", 4, false).is_none());
    // An earlier version may have left the default topic in the file. It is no longer inherited.
    opened.1.put(TopicConfig { perm: 7, ..TopicConfig::new("TBW102", 8) });
    assert!(send(&opened, "x", "TBW102", 4, false).is_none());
    // Other topics can still be inherited, such as the one named after the broker.
    assert!(send(&opened, "x", "b", 4, false).is_some());
}

#[test]
fn topics_survive_a_restart() {
    let root = tempfile::tempdir().unwrap();
    let opened = open(root.path(), "");
    send(&opened, "kept", "TBW102", 4, false).unwrap();
    send(&opened, "deleted", "TBW102", 4, false).unwrap();
    let topics = opened.1;
    assert!(topics.remove("deleted"));
    assert!(!topics.remove("deleted"));
    topics.set_ordered(|topic| topic == "kept");
    let version = topics.version();
    let (_, topics) = open(root.path(), "");
    assert!(topics.get("kept").unwrap().order);
    assert!(topics.get("deleted").is_none());
    assert_eq!(topics.version(), version);
    // Without a change, the version stays the same.
    topics.set_ordered(|topic| topic == "kept");
    assert_eq!(topics.version(), version);
}

/// Apache reads only the first file.
#[test]
fn a_small_table_and_every_replaced_entry_are_written_at_once() {
    let root = tempfile::tempdir().unwrap();
    let table = || std::fs::read_to_string(root.path().join("config/topics.json")).unwrap();
    let (_, topics) = open(root.path(), "");
    for name in ["first", "second", "third"] {
        topics.create_all(vec![TopicConfig::new(name, 1)]);
        assert!(table().contains(name));
    }
    fill(&topics);
    topics.create_all(vec![TopicConfig::new("fourth", 1)]);
    assert!(!table().contains("fourth"));
    topics.put(TopicConfig::new("first", 5));
    assert!(table().contains("fourth") && !topics.has_recent());
}

#[test]
fn new_topics_survive_a_kill_after_which_apache_has_rewritten_the_table() {
    let root = tempfile::tempdir().unwrap();
    let (_, topics) = open(root.path(), "");
    fill(&topics);
    topics.create_all(vec![TopicConfig::new("ours", 1), TopicConfig::new("both", 1)]);
    let other = tempfile::tempdir().unwrap();
    let (_, apache) = open(other.path(), "");
    apache.create_all(vec![TopicConfig::new("theirs", 2)]);
    apache.create_all(vec![TopicConfig::new("both", 2)]);
    apache.put(TopicConfig::new("both", 3));
    let file = "config/topics.json";
    std::fs::copy(other.path().join(file), root.path().join(file)).unwrap();

    let (_, topics) = open(root.path(), "");
    let queues = |name| topics.get(name).map(|topic| topic.write_queue_nums);
    assert_eq!(["ours", "theirs", "both", "old0"].map(queues), [Some(1), Some(2), Some(3), None]);
    // Slaves and name servers must see that the table differs from Apache's.
    assert_eq!(topics.version().counter, apache.version().counter + 1);
    assert!(topics.remove("ours"));
    assert!(open(root.path(), "").1.get("ours").is_none());
}

/// New entries of a large table are in a second file until the whole table is written. The same state
/// must result if the broker is killed at any point between.
#[test]
fn new_topics_survive_a_kill() {
    let root = tempfile::tempdir().unwrap();
    let table = root.path().join("config/topics.json");
    let recent = root.path().join("config/topics.json.recent");
    let create = |topics: &Topics, name: &str| {
        topics.create_all(vec![TopicConfig::new(name, 1)]);
        topics.version()
    };
    let reopened = |version| {
        let (_, topics) = open(root.path(), "");
        assert_eq!(topics.version(), version);
        let known = ["a", "b", "c", "d"].map(|name| topics.get(name).is_some());
        (known, topics.get("a").map(|topic| topic.write_queue_nums))
    };
    let (_, topics) = open(root.path(), "");
    fill(&topics);
    assert!(table.exists() && !recent.exists(), "the first change writes the table");
    create(&topics, "b");
    let version = topics.put(TopicConfig::new("a", 5)).version;
    let old_table = std::fs::read(&table).unwrap();
    assert_eq!(reopened(version), ([true, true, false, false], Some(5)));
    // The last write was cut off in the middle.
    let complete = std::fs::read(&recent).unwrap();
    create(&topics, "c");
    let with_c = std::fs::read(&recent).unwrap();
    std::fs::write(&recent, &with_c[..with_c.len() - 1]).unwrap();
    assert_eq!(reopened(version), ([true, true, false, false], Some(5)));
    // The table was written, but the second file is still there.
    std::fs::write(&recent, &with_c).unwrap();
    let version = create(&topics, "d");
    let with_d = std::fs::read(&recent).unwrap();
    topics.save_if_behind();
    assert!(!recent.exists());
    for left in [&complete, &with_c, &with_d] {
        std::fs::write(&recent, left).unwrap();
        assert_eq!(reopened(version), ([true; 4], Some(5)));
    }
    // All changes count after the table that they followed.
    std::fs::write(&table, old_table).unwrap();
    assert_eq!(reopened(version), ([true; 4], Some(5)));
}

#[test]
fn names_of_the_system_are_refused() {
    let root = tempfile::tempdir().unwrap();
    let (_, topics) = open(root.path(), "brokerClusterName=C\n");
    for name in ["TBW102", "RMQ_SYS_TRACE_TOPIC", "C", "b", "C_REPLY_TOPIC", "rmq_sys_anything"] {
        let refusal = topics.system().check(name).unwrap_err().to_string();
        assert_eq!(refusal, format!("The topic[{name}] is conflict with system topic."));
    }
    assert!(topics.system().check("mine").is_ok());
}

/// The dashboard of RocketMQ 5 sends this request (351). The responses are those of
/// `AdminBrokerProcessor.getTopicConfig`.
#[tokio::test(flavor = "multi_thread")]
async fn the_settings_of_one_topic() {
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), "").await;
    let settings =
        TopicConfig { read_queue_nums: 3, perm: 4, topic_sys_flag: 1, ..TopicConfig::new("T", 2) };
    broker.broker.topics().put(settings);
    let peer = TestClient::new(&broker.address);
    let ask = |topic: &str| {
        let header = TopicHeader { topic: topic.into() };
        peer.call(Request::with_header(RequestCode::GetTopicConfig, &header))
    };
    let answer = ask("T").await;
    assert_eq!((answer.response_code(), &answer.remark), (ResponseCode::Success, &None));
    let body: serde_json::Value = serde_json::from_slice(answer.body()).unwrap();
    let expected = serde_json::json!({
        "topicName": "T", "readQueueNums": 3, "writeQueueNums": 2, "perm": 4,
        "topicFilterType": "SINGLE_TAG", "topicSysFlag": 1, "order": false,
    });
    assert_eq!(body, expected);
    let answer = ask("none").await;
    let remark = "No topic in this broker. topic: none";
    assert_eq!(
        (answer.response_code(), answer.remark.as_deref()),
        (ResponseCode::TopicNotExist, Some(remark))
    );
    broker.broker.stop().await;
}

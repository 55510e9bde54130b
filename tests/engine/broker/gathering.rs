//! Tests `gatherMessagesMillis`: a consumer that finds only a few messages in a busy queue pauses for more.

use std::time::{Duration, Instant};

use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::headers::messages::pop::PopMessageHeader;
use rmq_protocol::headers::messages::pull::PullMessageHeader;
use rmq_protocol::headers::offsets::TopicQueueHeader;
use rmq_protocol::message::received::decode_records;
use rmq_protocol::message::sys_flag::PULL_COMMIT_OFFSET;
use rmq_protocol::names::{QueueId, QueueOffset};
use rmq_protocol::request::codes::RequestCode;

use crate::broker::pulls::{header, held, pull};
use crate::broker::support::TestBroker;
use crate::support::async_connection::AsyncPeer;

const PAUSE: Duration = Duration::from_millis(100);

/// A broker with the longest pause, the group `G`, and the topic `T` of one queue.
async fn broker(root: &tempfile::TempDir) -> TestBroker {
    let broker = TestBroker::start(root.path(), "").await;
    let change = Request::of(RequestCode::UpdateBrokerConfig).with_body("gatherMessagesMillis=100");
    assert_eq!(AsyncPeer::connect(&broker.address).await.call(&change).await.code, 0);
    broker.broker.topics().create_if_absent("T", 1, 6, 0).unwrap();
    broker.broker.groups().get_or_create(&broker.broker.config(), "G");
    broker
}

fn store(broker: &TestBroker, messages: usize) {
    for _ in 0..messages {
        broker.store("T", 0, b"news", "");
    }
    broker.dispatched();
}

fn count(answer: &Frame) -> usize {
    decode_records(answer.body_bytes()).0.len()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pull_for_a_quiet_or_long_queue_and_a_pull_that_does_not_wait_are_answered_at_once() {
    let root = tempfile::tempdir().unwrap();
    let broker = broker(&root).await;
    store(&broker, 20);
    let mut raw = AsyncPeer::connect(&broker.address).await;
    let queue = TopicQueueHeader { topic: "T".into(), queue_id: QueueId(0) };
    let later = Request::with_header(RequestCode::GetMaxOffset, &queue);
    for (asked, messages) in [(held("T", 19), 1), (held("T", 4), 16), (header("T", 17), 3)] {
        raw.send(&pull(&asked), 1).await;
        raw.send(&later, 2).await;
        let first = raw.frame().await;
        assert_eq!((first.opaque, count(&first)), (1, messages));
        raw.frame().await;
    }
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pull_that_finds_a_few_messages_pauses_and_commits_its_offset() {
    let root = tempfile::tempdir().unwrap();
    let broker = broker(&root).await;
    store(&broker, 5);
    let mut raw = AsyncPeer::connect(&broker.address).await;
    let asked = held("T", 2);
    let sys_flag = asked.sys_flag | PULL_COMMIT_OFFSET;
    let asked = PullMessageHeader { sys_flag, commit_offset: QueueOffset(2), ..asked };
    let began = Instant::now();
    assert_eq!(count(&raw.ask(&pull(&asked), 1).await), 3);
    assert!(began.elapsed() >= PAUSE);
    assert_eq!(broker.broker.offsets().get("G", "T", QueueId(0)), Some(QueueOffset(2)));
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_receive_that_finds_a_few_messages_pauses() {
    let root = tempfile::tempdir().unwrap();
    let broker = broker(&root).await;
    let mut raw = AsyncPeer::connect(&broker.address).await;
    let asked = PopMessageHeader {
        consumer_group: "G".into(),
        topic: "T".into(),
        queue_id: QueueId(-1),
        max_msg_nums: 32,
        invisible_time: 3_600_000,
        poll_time: 60_000,
        ..PopMessageHeader::default()
    };
    let receive = Request::with_header(RequestCode::PopMessage, &asked);
    store(&broker, 1);
    assert_eq!(count(&raw.ask(&receive, 1).await), 1);
    store(&broker, 3);
    let began = Instant::now();
    assert_eq!(count(&raw.ask(&receive, 2).await), 3);
    assert!(began.elapsed() >= PAUSE);
    broker.broker.stop().await;
}

//! Checks that delayed messages and transaction checks are on time, even if the wall clock is
//! changed while the broker runs.

use std::collections::BTreeSet;
use std::sync::Arc;

use rmq_protocol::frame::Request;
use rmq_protocol::headers::messages::send::SendMessageHeader;
use rmq_protocol::message::properties::property_value;
use rmq_protocol::names::QueueId;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_util::clock::TimestampMs;

use crate::broker::delays::message;
use crate::broker::support::TestBroker;
use crate::broker::transactions::{checked, producer};
use crate::support::async_connection::AsyncPeer;
use crate::support::gated_disk::{Gate, GatedDisk};
use crate::support::waiting::in_task::until;

const HOUR: i64 = 3_600_000;
const TEN_YEARS: i64 = 10 * 365 * 24 * HOUR;
/// Successive settings of the clock, in milliseconds ahead of the correct time.
const JUMPS: [i64; 5] = [-HOUR, HOUR, TEN_YEARS, -TEN_YEARS, 0];

#[tokio::test(flavor = "multi_thread")]
async fn delayed_messages_come_whatever_the_clock_is_set_to() {
    let root = tempfile::tempdir().unwrap();
    let gate = Arc::new(Gate::default());
    let disk = GatedDisk::behind(&gate);
    let start = "messageDelayLevel=1s\n";
    let broker = TestBroker::start_with(&disk, root.path(), start, None).await;
    let mut raw = AsyncPeer::connect(&broker.address).await;
    let mut ahead = 0;
    let mut sent = 0;
    for jump in JUMPS {
        // The second message has a timestamp 500 ms after the first one. Once the broker has
        // delivered the first message, it knows the due time of the second one and waits for it.
        for later in [0, 500] {
            gate.set_clock_ahead(ahead + later);
            sent += 1;
            assert_eq!(
                raw.ask(&message("DELAY\u{1}1"), sent).await.response_code(),
                ResponseCode::Success
            );
        }
        let delivered = || broker.broker.store().max_offset("T", QueueId(3)).0;
        until("the first message", || delivered() >= i64::from(sent) - 1).await;
        ahead = jump;
        gate.set_clock_ahead(ahead);
        until(&format!("the second message, clock {ahead} ms ahead"), || {
            delivered() == i64::from(sent)
        })
        .await;
    }
    broker.broker.stop().await;
}

/// Builds a half message of group `PG` that was born `later` milliseconds from now.
fn half(later: i64, properties: &str) -> Request {
    let properties = format!("TRAN_MSG\u{1}true\u{2}PGROUP\u{1}PG\u{2}{properties}");
    let header = SendMessageHeader {
        producer_group: "PG".into(),
        topic: "T".into(),
        default_topic: "TBW102".into(),
        default_topic_queue_nums: 1,
        born_timestamp: TimestampMs(TimestampMs::now().0 + later),
        properties: Some(properties.into()),
        ..SendMessageHeader::default()
    };
    Request::with_short_header(RequestCode::SendMessageV2, &header).with_body(&b"half"[..])
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_are_checked_whatever_the_clock_is_set_to() {
    let root = tempfile::tempdir().unwrap();
    let gate = Arc::new(Gate::default());
    let disk = GatedDisk::behind(&gate);
    let start = "transactionCheckInterval=3600000\ntransactionTimeOut=0\n";
    let broker = TestBroker::start_with(&disk, root.path(), start, None).await;
    let mut producer = producer(&broker).await;
    let mut raw = AsyncPeer::connect(&broker.address).await;
    // Both messages are born and stored before the clock is set back. The second one must not be
    // checked during its first minute.
    gate.set_clock_ahead(TEN_YEARS);
    for properties in ["", "CHECK_IMMUNITY_TIME_IN_SECONDS\u{1}60"] {
        assert_eq!(
            raw.ask(&half(TEN_YEARS, properties), 1).await.response_code(),
            ResponseCode::Success
        );
    }
    gate.set_clock_ahead(0);
    let change = Request::of(RequestCode::UpdateBrokerConfig);
    let change = change.with_body("transactionCheckInterval=20");
    assert_eq!(raw.ask(&change, 2).await.response_code(), ResponseCode::Success);
    let mut asked = BTreeSet::new();
    while asked.len() < 2 {
        let (_, half) = checked(&producer.pushed().await);
        asked.insert(property_value(&half.properties, "CHECK_IMMUNITY_TIME_IN_SECONDS").is_some());
    }
    // No transaction expires when the clock jumps ten years ahead.
    gate.set_clock_ahead(TEN_YEARS);
    producer.pushed().await;
    producer.pushed().await;
    assert_eq!(broker.broker.store().max_offset("TRANS_CHECK_MAX_TIME_TOPIC", QueueId(0)).0, 0);
    broker.broker.stop().await;
}

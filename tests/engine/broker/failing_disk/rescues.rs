//! The log file of waiting messages expires while the disk fails.

use rmq_protocol::frame::Request;
use rmq_protocol::headers::messages::recall::RecallMessageHeader;
use rmq_protocol::message::recall_handle::RecallHandle;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_util::clock::TimestampMs;

use super::{COMMIT, GatedShop, HOUR, LEVEL, ORDER, TIMER, end_transaction, message};
use crate::broker::losses::FIRST;
use crate::support::gated_disk::Fault;
use crate::support::requests::{create_topic, request};
use crate::support::waiting::in_task::until;

const TIMER_PROGRESS_TOPIC: &str = "rmq_sys_timer_progress";

/// Returns a broker whose oldest log file has a message that waits with these `properties`.
async fn with_waiting_message(properties: &str) -> GatedShop {
    let shop = GatedShop::open("").await;
    shop.ok(message(ORDER, properties)).await;
    shop.add_log_files();
    shop
}

// A rescued message with a delay level becomes a timer message, so all tests wait for timers.

#[tokio::test(flavor = "multi_thread")]
async fn a_log_file_stays_until_its_waiting_messages_are_rescued() {
    for properties in [TIMER, LEVEL] {
        let shop = with_waiting_message(properties).await;
        shop.set_fault(Some(Fault::Rescues));
        assert!(!shop.expire_oldest_file(), "{properties:?}");
        shop.set_fault(None);
        assert!(shop.expire_oldest_file());
        assert_eq!(shop.delivered(TIMER).await, [ORDER], "{properties:?}");
        shop.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rescued_message_is_kept_until_it_is_appended_again() {
    for properties in [TIMER, LEVEL] {
        let shop = with_waiting_message(properties).await;
        shop.set_fault(Some(Fault::WritesOf(ORDER)));
        assert!(shop.expire_oldest_file());
        shop.skip(0);
        shop.until_an_append_fails().await;
        let shop = shop.restart().await;
        assert_eq!(shop.delivered(TIMER).await, [ORDER], "{properties:?}");
        shop.stop().await;
    }
}

/// Sends a message that is due in an hour, and recalls it in a later log file. Returns the property
/// with its time.
async fn send_and_recall(shop: &GatedShop) -> String {
    let due = TimestampMs(TimestampMs::now().0 + HOUR);
    let timer = format!("TIMER_DELIVER_MS\u{1}{due}");
    shop.ok(message("recalled", &format!("{timer}\u{2}UNIQ_KEY\u{1}id"))).await;
    shop.add_log_files();
    let recall_handle = RecallHandle::new("T", "broker-a", due, "id").to_string();
    let header =
        RecallMessageHeader { producer_group: "P".into(), topic: "T".into(), recall_handle };
    shop.ok(Request::with_header(RequestCode::RecallMessage, &header)).await;
    timer
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recall_outlives_its_log_file_until_the_progress_is_saved() {
    let shop = GatedShop::open("").await;
    send_and_recall(&shop).await;
    let store = &shop.broker().store();
    let end_of_recall = store.max_physical_offset();
    shop.add_log_files();
    // The message gets a copy after its recall.
    assert!(shop.expire_oldest_file());
    shop.skip(0);
    let has_progress = || !shop.running.stored(TIMER_PROGRESS_TOPIC, 0).is_empty();
    until("the copy is noted", has_progress).await;

    shop.set_fault(Some(Fault::WritesOf(TIMER_PROGRESS_TOPIC)));
    shop.skip(HOUR);
    until("the copy is dropped", || shop.broker().timers().waiting() == 0).await;
    while store.min_physical_offset() < end_of_recall {
        assert!(shop.expire_oldest_file());
    }
    let shop = shop.restart().await;
    assert_eq!(shop.delivered(TIMER).await, [""; 0]);
    shop.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recalled_message_stays_away_when_it_is_rescued_during_a_failing_delivery() {
    let shop = GatedShop::open("").await;
    let timer = send_and_recall(&shop).await;
    shop.ok(message(ORDER, &timer)).await;
    shop.running.dispatched();

    shop.set_fault(Some(Fault::WritesOf(ORDER)));
    shop.skip(HOUR);
    shop.until_an_append_fails().await;
    assert!(shop.expire_oldest_file());
    shop.set_fault(None);
    assert_eq!(shop.delivered(TIMER).await, [ORDER]);
    shop.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rescued_half_message_is_committed_when_appends_work_again() {
    let shop = GatedShop::open("").await;
    let commit = end_transaction(&shop.begin_transaction().await, COMMIT);
    shop.add_log_files();
    shop.set_fault(Some(Fault::WritesOf(ORDER)));
    assert!(shop.expire_oldest_file());
    assert_ne!(shop.code_of(commit.clone()).await, ResponseCode::Success);
    shop.set_fault(None);
    shop.ok(commit).await;
    assert_eq!(shop.bodies(FIRST), [ORDER]);
    shop.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rescued_message_is_kept_when_another_one_in_its_file_is_finished() {
    let shop = GatedShop::open("").await;
    shop.ok(create_topic("Deleted")).await;
    let mut other = message(ORDER, TIMER);
    other.fields.set("topic", "Deleted");
    shop.ok(other).await;
    shop.ok(message(ORDER, TIMER)).await;
    shop.add_log_files();
    shop.set_fault(Some(Fault::WritesOf(ORDER)));
    assert!(shop.expire_oldest_file());
    shop.ok(request(RequestCode::DeleteTopicInBroker, "topic=Deleted")).await;
    assert!(shop.expire_oldest_file());
    shop.set_fault(None);
    assert_eq!(shop.delivered(TIMER).await, [ORDER]);
    shop.stop().await;
}

//! Timer messages and messages with a delay level become due while the disk fails.

use std::collections::BTreeSet;

use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::lists::KvTable;
use rmq_protocol::frame::Request;
use rmq_protocol::headers::messages::recall::RecallMessageHeader;
use rmq_protocol::message::recall_handle::RecallHandle;
use rmq_protocol::names::QueueOffset;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_util::clock::TimestampMs;

use super::{APPEND_FAULTS, GatedShop, HOUR, LEVEL, ORDER, TIMER, message};
use crate::support::gated_disk::Fault;
use crate::support::requests::request;
use crate::support::waiting::Wait;

/// Returns a broker that has failed to deliver a message with these `properties`.
async fn after_failed_delivery(properties: &str, fault: Fault) -> GatedShop {
    let shop = GatedShop::open("").await;
    shop.ok(message(ORDER, properties)).await;
    shop.running.dispatched();
    shop.set_fault(Some(fault));
    shop.skip(HOUR);
    shop.until_an_append_fails().await;
    shop
}

async fn is_delivered_after_the_fault(properties: &str) {
    for fault in APPEND_FAULTS {
        let shop = after_failed_delivery(properties, fault).await;
        shop.set_fault(None);
        assert_eq!(shop.delivered(properties).await, [ORDER], "{fault:?}");
        shop.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_due_timer_is_delivered_when_appends_work_again() {
    is_delivered_after_the_fault(TIMER).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_due_delayed_message_is_delivered_when_appends_work_again() {
    is_delivered_after_the_fault(LEVEL).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_delivery_is_not_saved_as_progress() {
    for properties in [TIMER, LEVEL] {
        let shop = after_failed_delivery(properties, Fault::WritesOf(ORDER)).await.restart().await;
        assert_eq!(shop.delivered(properties).await, [ORDER], "{properties:?}");
        shop.stop().await;
    }
}

/// The copies do not fit into one log file, so each has its own write.
#[tokio::test(flavor = "multi_thread")]
async fn a_failed_delivery_is_repeated_although_its_neighbours_are_stored() {
    for properties in [TIMER, LEVEL] {
        let shop = GatedShop::open("").await;
        let names = ["before", ORDER, "after"];
        for name in names {
            shop.ok(message(&format!("{name}{}", " ".repeat(70_000)), properties)).await;
        }
        shop.running.dispatched();
        shop.set_fault(Some(Fault::WritesOf(ORDER)));
        shop.skip(HOUR);
        shop.until_an_append_fails().await;
        shop.set_fault(None);
        let bodies = shop.delivered(properties).await;
        let delivered: BTreeSet<_> = bodies.iter().map(|body| body.trim_end()).collect();
        assert_eq!(delivered, BTreeSet::from(names), "{properties:?}");
        shop.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recall_that_is_not_stored_is_refused() {
    let shop = GatedShop::open("").await;
    let due = TimestampMs(TimestampMs::now().0 + HOUR);
    shop.ok(message(ORDER, &format!("TIMER_DELIVER_MS\u{1}{due}\u{2}UNIQ_KEY\u{1}id"))).await;
    let recall_handle = RecallHandle::new("T", "broker-a", due, "id").to_string();
    let header =
        RecallMessageHeader { producer_group: "P".into(), topic: "T".into(), recall_handle };
    shop.set_fault(Some(Fault::WritesOf("rmq_sys_wheel_timer")));
    assert_ne!(
        shop.code_of(Request::with_header(RequestCode::RecallMessage, &header)).await,
        ResponseCode::Success
    );
    assert_eq!(shop.failed_appends(), 1);
    shop.stop().await;
}

async fn has_found_damage(shop: &GatedShop) -> bool {
    let figures = shop.ok(request(RequestCode::GetBrokerRuntimeInfo, "damage=true")).await;
    KvTable::decode(figures.body()).unwrap().table["damagedBytes"] != "0"
}

/// A synchronous master expects that its slave has a copy, so it does not give up a damaged record.
async fn waits_for_its_repair(properties: &str, hidden_topic: &str) {
    let shop = GatedShop::open("brokerRole=SYNC_MASTER\n").await;
    shop.ok(message(ORDER, &format!("{properties}\u{2}WAIT\u{1}false"))).await;
    let waiting = shop.running.stored(hidden_topic, 0).remove(0);
    shop.flip_body(&waiting);
    shop.skip(HOUR);
    let mut wait = Wait::begin();
    while !has_found_damage(&shop).await {
        wait.sleep("the delivery meets the damage").await;
    }
    shop.flip_body(&waiting);
    assert_eq!(shop.delivered(properties).await, [ORDER]);
    shop.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unreadable_due_timer_waits_for_its_repair() {
    waits_for_its_repair(TIMER, "rmq_sys_wheel_timer").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unreadable_delayed_message_waits_for_its_repair() {
    waits_for_its_repair(LEVEL, "SCHEDULE_TOPIC_XXXX").await;
}

/// A crash has removed the end of the log, but not the saved progress.
#[tokio::test(flavor = "multi_thread")]
async fn a_level_whose_progress_is_ahead_of_the_log_begins_again() {
    let shop = GatedShop::open("").await;
    shop.ok(message(ORDER, LEVEL)).await;
    shop.broker().delay().delivered_to(1, QueueOffset(5));
    let shop = shop.restart().await;
    assert_eq!(shop.delivered(LEVEL).await, [ORDER]);
    shop.stop().await;
}

//! Decisions and checks of transactions meet a failing disk.

use rmq_protocol::bodies::groups::heartbeat::{HeartbeatData, ProducerData};
use rmq_protocol::frame::Request;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_util::clock::TimestampMs;

use super::{
    APPEND_FAULTS, COMMIT, GatedShop, HALF, HALF_TOPIC, HOUR, ORDER, ROLLBACK, end_transaction,
    message,
};
use crate::broker::losses::FIRST;
use crate::support::async_connection::AsyncPeer;
use crate::support::gated_disk::Fault;
use crate::support::waiting::in_task::until;

const NOTES: &str = "RMQ_SYS_TRANS_OP_HALF_TOPIC";

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_that_is_not_stored_fails_and_can_be_repeated() {
    for fault in APPEND_FAULTS {
        let shop = GatedShop::open("").await;
        let commit = end_transaction(&shop.begin_transaction().await, COMMIT);
        shop.set_fault(Some(fault));
        for _ in 0..2 {
            assert_ne!(shop.code_of(commit.clone()).await, ResponseCode::Success, "{fault:?}");
        }
        assert!(shop.bodies((NOTES, 0)).is_empty(), "the transaction is still open");
        shop.set_fault(None);
        for _ in 0..2 {
            shop.ok(commit.clone()).await;
            assert_eq!(shop.bodies(FIRST), [ORDER], "{fault:?}");
        }
        shop.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_that_is_not_stored_fails_and_can_be_repeated() {
    let shop = GatedShop::open("").await;
    let rollback = end_transaction(&shop.begin_transaction().await, ROLLBACK);
    shop.set_fault(Some(Fault::WritesOf(NOTES)));
    assert_ne!(shop.code_of(rollback.clone()).await, ResponseCode::Success);
    shop.set_fault(None);
    shop.ok(rollback).await;
    assert_eq!(shop.bodies((NOTES, 0)), ["0"]);
    assert!(shop.bodies(FIRST).is_empty());
    shop.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_commit_fails_if_the_first_was_not_flushed() {
    let shop = GatedShop::open("flushDiskType=SYNC_FLUSH\n").await;
    let commit = end_transaction(&shop.begin_transaction().await, COMMIT);
    shop.set_fault(Some(Fault::Flushes));
    for attempt in 0..2 {
        assert_ne!(shop.code_of(commit.clone()).await, ResponseCode::Success, "attempt {attempt}");
    }
    shop.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_commit_gets_the_result_of_the_first_that_is_still_being_written() {
    for fault in [None, Some(Fault::WritesOf(ORDER))] {
        let shop = GatedShop::open("").await;
        let commit = end_transaction(&shop.begin_transaction().await, COMMIT);
        shop.set_fault(fault);
        let mut raw = AsyncPeer::connect(&shop.running.address).await;
        let shut = shop.gate.shut();
        raw.send(&commit, 1).await;
        until("the write has begun", || shop.gate.waiting() == 1).await;
        raw.send(&commit, 2).await;
        // Fails if a commit is answered first.
        raw.ask(&Request::of(RequestCode::GetAllDelayOffset), 3).await;
        drop(shut);
        for _ in 0..2 {
            assert_eq!(raw.frame().await.response_code() == ResponseCode::Success, fault.is_none());
        }
        shop.set_fault(None);
        shop.ok(commit).await;
        assert_eq!(shop.bodies(FIRST), [ORDER]);
        shop.stop().await;
    }
}

/// Starts the checks on a failing disk, and asserts that a whole round leaves the half message open.
async fn fail_a_check(shop: &GatedShop) {
    shop.set_fault(Some(Fault::WritesOf(ORDER)));
    let settings = "transactionCheckInterval=10\ntransactionTimeOut=0";
    shop.ok(Request::of(RequestCode::UpdateBrokerConfig).with_body(settings)).await;
    let progress = || shop.committed("CID_RMQ_SYS_TRANS", HALF_TOPIC);
    until("the first round has ended", || shop.failed_appends() > 1 || progress() > 0).await;
    assert_eq!(progress(), 0);
    shop.set_fault(None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_check_that_cannot_store_its_copy_leaves_the_transaction_open() {
    for has_producer in [false, true] {
        let shop = GatedShop::open("transactionCheckMax=1000000\n").await;
        let half = shop.begin_transaction().await;
        if has_producer {
            let producer_data_set = vec![ProducerData { group_name: "P".into() }];
            let client_id = "producer".into();
            let data = HeartbeatData { client_id, producer_data_set, ..HeartbeatData::default() };
            shop.peer.heartbeat(&data).await;
        }
        fail_a_check(&shop).await;
        shop.ok(end_transaction(&half, COMMIT)).await;
        assert_eq!(shop.bodies(FIRST), [ORDER]);
        shop.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_is_given_up_only_when_its_message_is_stored() {
    // Older than `transactionMaxUnaskedHours`, and older than `fileReservedTime`.
    for hours in [2, 100] {
        let shop = GatedShop::open("transactionMaxUnaskedHours=1\n").await;
        let mut half = message(ORDER, HALF);
        half.fields.set("bornTimestamp", (TimestampMs::now().0 - hours * HOUR).to_string());
        shop.ok(half).await;
        fail_a_check(&shop).await;
        let given_up = || shop.bodies(("TRANS_CHECK_MAX_TIME_TOPIC", 0)) == [ORDER];
        until("the transaction is given up", given_up).await;
        shop.stop().await;
    }
}

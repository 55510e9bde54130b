//! Retries, dead letters, acknowledgements, moves and purges meet a failing disk.

use rmq_protocol::grpc::calls::{ForwardMessageToDeadLetterQueueRequest, StatusResponse};
use rmq_protocol::grpc::shared::Code;
use rmq_protocol::headers::messages::pop::PopMessageResponseHeader;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

use super::{APPEND_FAULTS, GatedShop, HOUR, ORDER, Popped, message, send_back};
use crate::broker::grpc_client::{Client, code, resource};
use crate::broker::losses::{FIRST, expect};
use crate::support::gated_disk::Fault;
use crate::support::requests::{commit, purge, request};
use crate::support::waiting::Wait;

const CURSOR_NOTES: Fault = Fault::WritesOf("rmq_sys_pop_progress");
const DEAD_LETTERS: (&str, i32) = ("%DLQ%g", 0);

impl GatedShop {
    async fn acknowledge(&self, popped: &Popped, offset: i64) {
        let handle = format!("0 {} 600000 0 0 broker-a 0 {offset}", popped.time);
        let fields =
            format!("consumerGroup=g,topic=T,queueId=0,offset={offset},extraInfo={handle}");
        self.ok(request(RequestCode::AckMessage, &fields)).await;
    }

    /// Makes the broker try to save all cursors now, as it does after each move of a group.
    async fn save_cursors(&self) {
        for offset in [1, 0] {
            self.ok(commit("other", FIRST, offset)).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_or_dead_letter_that_is_not_stored_is_refused() {
    let shop = GatedShop::open("").await;
    shop.ok(message(ORDER, "")).await;
    let consumed = shop.running.stored("T", 0).remove(0);
    for fault in APPEND_FAULTS {
        shop.set_fault(Some(fault));
        for level in [1, -1] {
            assert_eq!(
                shop.code_of(send_back(&consumed, level)).await,
                ResponseCode::SystemError,
                "{fault:?} {level}"
            );
        }
    }
    shop.set_fault(None);
    shop.ok(send_back(&consumed, -1)).await;
    assert_eq!(shop.bodies(DEAD_LETTERS), [ORDER]);
    shop.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_popped_message_stays_open_until_its_dead_letter_is_stored() {
    for fault in APPEND_FAULTS {
        let shop = GatedShop::open("").await;
        shop.store_all(&[ORDER]);
        shop.set_fault(Some(fault));
        let mut wait = Wait::begin();
        while shop.committed("g", "T") == 0 {
            if shop.failed_appends() > 2 {
                shop.set_fault(None);
            }
            shop.skip(HOUR);
            shop.receive(1).await;
            wait.sleep("the message is finished").await;
        }
        assert!(shop.bodies(DEAD_LETTERS).contains(&ORDER.to_owned()), "{fault:?}");
        shop.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_of_a_grpc_consumer_stays_open_if_its_dead_letter_is_not_stored() {
    let shop = GatedShop::open("").await;
    shop.store_all(&[ORDER]);
    let reply: PopMessageResponseHeader = shop.pop(1).await.header().unwrap();
    let handle = reply.handle_of(&shop.running.stored("T", 0)[0], "broker-a");
    let bury = ForwardMessageToDeadLetterQueueRequest {
        topic: resource("T"),
        group: resource("g"),
        receipt_handle: handle.to_string(),
        ..ForwardMessageToDeadLetterQueueRequest::default()
    };
    shop.set_fault(Some(Fault::WritesOf(ORDER)));
    let client = Client::connect(&shop.running, Some("consumer")).await;
    let answer: StatusResponse = client.ask("ForwardMessageToDeadLetterQueue", bury).await;
    assert_ne!(code(answer.status), Code::Ok);
    assert_eq!((shop.failed_appends(), shop.committed("g", "T")), (1, 0));
    shop.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unblocked_message_is_skipped_only_if_its_dead_letter_is_stored() {
    let shop = GatedShop::open("").await;
    shop.store_all(&[ORDER]);
    shop.ok(commit("g", FIRST, 0)).await;
    shop.set_fault(Some(Fault::WritesOf(ORDER)));
    let unblock = request(51_125.into(), "group=g,topic=T,queueId=0,offset=0");
    assert_ne!(shop.code_of(unblock).await, ResponseCode::Success);
    assert_eq!((shop.failed_appends(), shop.committed("g", "T")), (1, 0));
    expect(&shop.peer, &[]).await;
    shop.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deliveries_and_acknowledgements_of_a_failed_note_are_in_the_next_note() {
    let shop = GatedShop::open("").await;
    shop.store_all(&["a", "b", "c", "d"]);
    let first = shop.receive(2).await;
    shop.save_cursors().await;
    shop.set_fault(Some(CURSOR_NOTES));
    shop.acknowledge(&first, 1).await;
    assert_eq!(shop.receive(1).await.bodies, ["c"]);
    shop.save_cursors().await;
    shop.until_an_append_fails().await;
    shop.set_fault(None);
    assert_eq!(shop.receive(1).await.bodies, ["d"]);
    let shop = shop.restart().await;
    shop.skip(HOUR);
    assert_eq!(shop.receive(9).await.bodies, ["a", "c", "d"]);
    shop.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unreadable_open_message_is_not_skipped() {
    // A synchronous master expects that its slave has a copy, so it does not give up the record.
    let shop = GatedShop::open("brokerRole=SYNC_MASTER\n").await;
    shop.store_all(&[ORDER]);
    assert_eq!(shop.receive(1).await.bodies, [ORDER]);
    shop.flip_body(&shop.running.stored("T", 0)[0]);
    shop.skip(HOUR);
    assert!(shop.receive(1).await.bodies.is_empty());
    assert_eq!(shop.committed("g", "T"), 0);
    shop.stop().await;
}

/// Returns a broker whose group has acknowledged two messages, and whose cursors cannot be saved again.
async fn with_unsaved_cursors() -> GatedShop {
    let shop = GatedShop::open("").await;
    shop.store_all(&["a", "b"]);
    let popped = shop.receive(2).await;
    for offset in 0..2 {
        shop.acknowledge(&popped, offset).await;
    }
    shop.save_cursors().await;
    shop.set_fault(Some(CURSOR_NOTES));
    shop
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_whose_cursor_is_not_saved_is_refused() {
    let shop = with_unsaved_cursors().await;
    assert_eq!(shop.code_of(commit("g", FIRST, 0)).await, ResponseCode::ServiceNotAvailable);
    shop.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_move_is_confirmed_only_when_it_survives_a_restart() {
    let shop = with_unsaved_cursors().await;
    for attempt in 0..2 {
        assert_ne!(
            shop.code_of(commit("g", FIRST, 0)).await,
            ResponseCode::Success,
            "attempt {attempt}"
        );
    }
    shop.set_fault(None);
    shop.ok(commit("g", FIRST, 0)).await;
    shop.set_fault(Some(CURSOR_NOTES));
    let shop = shop.restart().await;
    assert_eq!(shop.receive(9).await.bodies, ["a", "b"]);
    shop.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_purge_whose_note_is_not_on_the_disk_is_refused() {
    let shop = GatedShop::open("").await;
    shop.store_all(&[ORDER]);
    shop.set_fault(Some(Fault::WritesOf("rmq_sys_purges")));
    assert_eq!(shop.code_of(purge("topic=T")).await, ResponseCode::ServiceNotAvailable);
    assert_eq!(shop.bodies(FIRST), [ORDER]);
    shop.set_fault(Some(Fault::Flushes));
    assert_eq!(shop.code_of(purge("topic=T")).await, ResponseCode::ServiceNotAvailable);
    shop.stop().await;
}

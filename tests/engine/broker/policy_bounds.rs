//! Tests that a mark keeps every unread message of its group, and that a purge takes no message
//! beyond its bounds.

use rmq_protocol::request::codes::RequestCode;

use crate::broker::failing_disk::{GatedShop, LEVEL, TIMER, message, send_back};
use crate::broker::losses::{FIRST, SECOND};
use crate::support::requests::{commit, purge, request, set_policy};

async fn with_marked_group() -> GatedShop {
    let shop = GatedShop::open("").await;
    shop.ok(set_policy("group g", "+rmq.keepUnread=T")).await;
    shop
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mark_keeps_the_log_from_the_oldest_unread_message_of_all_queues() {
    for (older, newer) in [(FIRST, SECOND), (SECOND, FIRST)] {
        let shop = with_marked_group().await;
        shop.fill(older, 1).await;
        shop.add_log_files();
        shop.fill(newer, 1).await;
        assert!(!shop.expire_oldest_file());
        shop.ok(commit("g", older, 1)).await;
        assert!(shop.expire_oldest_file());
        shop.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mark_keeps_the_retries_of_its_group() {
    let shop = with_marked_group().await;
    shop.running.store("%RETRY%g", 0, b"retry", "RETRY_TOPIC\u{1}T");
    shop.add_log_files();
    assert!(!shop.expire_oldest_file());
    shop.ok(commit("g", ("%RETRY%g", 0), 1)).await;
    assert!(shop.expire_oldest_file());
    shop.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_purge_of_a_queue_or_up_to_an_offset_or_of_another_topic_spares_waiting_messages() {
    for properties in [TIMER, LEVEL] {
        let shop = GatedShop::open("").await;
        shop.broker().topics().create_if_absent("Other", 1, 6, 0);
        shop.fill(SECOND, 2).await;
        shop.ok(message("waiting", properties)).await;
        for bounds in ["topic=T,offset=1", "topic=T,queueId=1", "topic=Other"] {
            shop.ok(purge(bounds)).await;
        }
        assert_eq!(shop.delivered(properties).await, ["waiting"], "{properties:?}");
        shop.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_message_after_a_purge_can_be_viewed_and_sent_back() {
    let shop = GatedShop::open("").await;
    shop.fill(FIRST, 2).await;
    shop.ok(purge("topic=T,offset=1")).await;
    let [first] = shop.running.stored("T", 0).try_into().unwrap();
    shop.ok(send_back(&first, -1)).await;
    assert_eq!(shop.running.stored("%DLQ%g", 0).len(), 1);
    shop.ok(request(RequestCode::ViewMessageById, &format!("offset={}", first.physical_offset)))
        .await;
    shop.stop().await;
}

//! Tests the moment at which a consumer group moves past a message: the group has finished the message,
//! or the loss is already in the ledger.

use rmq_protocol::request::codes::RequestCode;

use crate::broker::failing_disk::{GatedShop, HOUR};
use crate::broker::losses::{FIRST, survey};
use crate::broker::support::consumer;
use crate::support::requests::{commit, pull, pulled, purge, request};

async fn with_two_unread_messages() -> GatedShop {
    let shop = GatedShop::open("").await;
    shop.fill(FIRST, 2).await;
    shop.ok(commit("g", FIRST, 0)).await;
    shop
}

/// Asserts without waiting that the ledger has exactly one entry, and stops the broker.
async fn assert_lost(shop: GatedShop, messages: i64, cause: &str) {
    let group = survey(&shop.peer, "g").await;
    let losses = group["losses"].as_array().into_iter().flatten().map(|entry| &entry[2]);
    let found = losses.map(|loss| (loss["messages"].as_i64(), loss["cause"].as_str()));
    assert_eq!(found.collect::<Vec<_>>(), [(Some(messages), Some(cause))]);
    shop.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_messages_are_in_the_ledger_when_their_file_is_deleted() {
    let shop = with_two_unread_messages().await;
    shop.add_log_files();
    assert!(shop.expire_oldest_file());
    assert_lost(shop, 2, "expired").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unread_messages_are_in_the_ledger_when_their_topic_is_deleted() {
    let shop = with_two_unread_messages().await;
    shop.ok(request(RequestCode::DeleteTopicInBroker, "topic=T")).await;
    assert_lost(shop, 2, "deleted").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_message_is_in_the_ledger_when_a_pull_passes_it() {
    let shop = with_two_unread_messages().await;
    shop.flip_body(&shop.running.stored("T", 0)[0]);
    assert_eq!(pulled(&shop.peer.call(pull("g", FIRST, 0)).await).unwrap().0, 2);
    assert_lost(shop, 1, "damaged").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_purged_retry_is_in_the_ledger_when_a_pull_passes_it() {
    const RETRIES: (&str, i32) = ("%RETRY%g", 0);
    let shop = GatedShop::open("").await;
    shop.broker().topics().create_if_absent(RETRIES.0, 1, 6, 0);
    shop.running.store(RETRIES.0, 0, b"retry", "TAGS\u{1}tag\u{2}RETRY_TOPIC\u{1}T");
    shop.ok(commit("g", RETRIES, 0)).await;
    shop.ok(purge("topic=T")).await;
    assert_eq!(pulled(&shop.peer.call(pull("g", RETRIES, 0)).await).unwrap().0, 1);
    assert_lost(shop, 1, "purged").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_commit_of_a_pulling_member_finishes_only_the_popped_messages_before_it() {
    let shop = GatedShop::open("").await;
    shop.store_all(&["a", "b", "c"]);
    assert_eq!(shop.receive(3).await.bodies, ["a", "b", "c"]);
    shop.peer.heartbeat(&consumer("member", "g", &["T"])).await;
    shop.ok(commit("g", FIRST, 1)).await;
    shop.skip(HOUR);
    assert_eq!(shop.receive(3).await.bodies, ["b", "c"]);
    shop.stop().await;
}

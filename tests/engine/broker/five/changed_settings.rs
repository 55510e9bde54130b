//! Opens stores of Apache 5 with other settings than Apache had.

use rmq_protocol::names::{QueueId, QueueOffset};

use super::apache_store::{ApacheStore, REVIVE, write};
use super::pops::pop_all;
use crate::broker::support::{TestBroker, TestClient};

#[tokio::test(flavor = "multi_thread")]
async fn unacknowledged_messages_come_again_in_a_cluster_with_another_name() {
    let root = tempfile::tempdir().unwrap();
    let mut store = ApacheStore::default();
    store.add("T", "unacknowledged", "");
    store.add("T", "new", "");
    store.add(REVIVE, r#"{"t":"T","c":"G","q":0,"pt":1,"so":0,"n":1,"d":[0],"it":5}"#, "TAGS=ck");
    store.write(root.path(), &[("T@G", 1)]);

    let broker = TestBroker::start(root.path(), "brokerClusterName=Other").await;
    let peer = TestClient::new(&broker.address);
    assert_eq!(pop_all(&peer, "T", 32).await.0, ["unacknowledged", "new"]);
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_offsets_that_apache_has_saved_with_light_queues_count_without_them() {
    let root = tempfile::tempdir().unwrap();
    let mut store = ApacheStore::default();
    for body in ["0", "1", "2", "3"] {
        store.add("T", body, "");
    }
    store.write(root.path(), &[("T@in-both", 1)]);
    let offsets = r#"{"offsetTable":{"T@in-both":{0:3},"T@G":{0:2}}}"#;
    write(root.path(), "config/lmqConsumerOffset.json", offsets);
    let committed =
        |broker: &TestBroker, group| broker.broker.offsets().get(group, "T", QueueId(0));

    let broker = TestBroker::start(root.path(), "").await;
    assert_eq!(committed(&broker, "G"), Some(QueueOffset(2)));
    // Nothing shows which file Apache has written last.
    assert_eq!(committed(&broker, "in-both"), Some(QueueOffset(1)));
    broker.broker.offsets().commit("later", "T", QueueId(0), QueueOffset(1));

    // Apache's file is outdated by now.
    let broker = broker.restart(root.path(), "enableLmq=true").await;
    assert_eq!(committed(&broker, "later"), Some(QueueOffset(1)));
    assert_eq!(committed(&broker, "in-both"), Some(QueueOffset(1)));
    broker.broker.stop().await;
}

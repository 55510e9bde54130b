//! Makes changes like an administrator while the cluster is under load: changes topics, settings
//! and accounts, and deletes old files.
//!
//! A change may fail, because the broker may be down. It must not disturb other topics, and must
//! not keep a broker from starting again.

use std::time::Duration;

use rand::{RngExt, SeedableRng, rngs::StdRng};
use rmq_admin::Admin;
use rmq_admin::broker::Cleaning;
use rmq_admin::servers::Target;
use rmq_admin::topics::change::TopicSpec;
use rmq_client::produce::outgoing::Message;
use rmq_client::produce::producer::{Producer, ProducerConfig};
use rmq_protocol::bodies::acl::PlainAccessConfig;

use crate::faults::cluster::{LinkedCluster, seat_of};

/// Number of messages to a topic that is deleted meanwhile.
const SENDS: usize = 60;

/// Makes one random change on `broker`. Topics are changed on both masters.
pub async fn change(cluster: &LinkedCluster, broker: &str, seed: u64) {
    let mut random = StdRng::seed_from_u64(seed);
    let seat = seat_of(broker);
    let admin = Admin::with_config(cluster.client());
    let target = Target::Broker(cluster.broker(seat).to_string());
    match random.random_range(0..4) {
        0 => delete_busy_topic(cluster, &admin, seed).await,
        1 => {
            let elsewhere = cluster.home(broker).join("elsewhere").display().to_string();
            let settings = [
                ("flushIntervalCommitLog", "50"),
                ("maxTransferCountOnMessageInMemory", "7"),
                // The broker must reject this: the next start would find no messages.
                ("storePathRootDir", &elsewhere),
            ];
            for (key, value) in settings {
                cluster.set(seat, key, value).await;
            }
        }
        2 => {
            let account = PlainAccessConfig {
                access_key: Some(format!("Account{}", seed % 10)),
                secret_key: Some("12345678".to_owned()),
                topic_perms: Some(vec!["Side=PUB|SUB".to_owned()]),
                ..PlainAccessConfig::default()
            };
            let _ = admin.acl_account_put(&target, &account).await;
            if random.random_bool(0.5) {
                let name = account.access_key.unwrap();
                let _ = admin.acl_account_delete(&target, &name).await;
            }
        }
        _ => {
            let view = admin.view_of_masters(&target).await;
            let masters = view.map(|view| view.present()).unwrap_or_default();
            for what in
                [Cleaning::ExpiredConsumeQueues, Cleaning::ExpiredCommitLog, Cleaning::UnusedTopics]
            {
                let _ = admin.clean(&masters, what).await;
            }
        }
    }
    admin.shutdown().await;
}

/// Creates a topic and deletes it while messages are sent to it.
async fn delete_busy_topic(cluster: &LinkedCluster, admin: &Admin, seed: u64) {
    let topic = format!("Side{}", seed % 1000);
    let whole_cluster = Target::Cluster("DefaultCluster".into());
    let _ = admin.topic_create(&TopicSpec::new(topic.as_str()), &whole_cluster).await;
    let producer = Producer::start(ProducerConfig::new(cluster.client(), "Side"));
    let sending = async {
        for _ in 0..SENDS {
            let _ = producer.send(&Message::new(topic.as_str(), "side")).await;
        }
    };
    let deleting = async {
        tokio::time::sleep(Duration::from_millis(50)).await;
        let _ = admin.topic_delete(&topic.as_str().into(), None).await;
    };
    tokio::join!(sending, deleting);
    producer.shutdown().await;
}

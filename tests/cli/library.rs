//! Checks that no method of [`Admin`] gives a program a part of a result as the whole.

use rmq::engine::admin::groups::reset::Reset;
use rmq::engine::admin::messages::message::{KeyLimit, KeyQuery};
use rmq::engine::admin::servers::Target;
use rmq::engine::admin::servers::outcome::Outcome;
use rmq::engine::admin::topics::change::TopicSpec;
use rmq::engine::protocol::names::{GroupName, TopicName};
use rmq::engine::util::clock::TimestampMs;
use rmq::{Admin, ClientConfig, ClientError, NamesrvAddrs};

use crate::common::clusters::two_masters_with_orders;
use crate::support::waiting::PATIENCE;
use crate::world::World;

/// Two masters with 16 messages in `Orders`, which `billing` has consumed, and a client of them.
fn cluster() -> (World, Admin) {
    let world = two_masters_with_orders("");
    world.ok("consume Orders --group billing --from first --exit-at-end");
    let namesrv = NamesrvAddrs::parse(&world.namesrv()).unwrap();
    let config = ClientConfig { call_timeout: PATIENCE, ..ClientConfig::new(namesrv) };
    (world, Admin::with_config(config))
}

fn to_the_beginning() -> Reset {
    Reset {
        group: "billing".into(),
        topic: "Orders".into(),
        time: TimestampMs(0),
        force: true,
        cpp: false,
    }
}

/// The errors of the queries whose results have no place for an absent broker. `group_connections` needs
/// only one broker, because members send heartbeats to all.
async fn query_errors(admin: &Admin) -> Vec<(&'static str, Option<ClientError>)> {
    let cluster = Target::Cluster("DefaultCluster".into());
    let topic = TopicName::from("Orders");
    let group = GroupName::from("billing");
    let query = KeyQuery {
        topic: topic.clone(),
        key: "order-1".to_owned(),
        unique: false,
        max: 32,
        limit: KeyLimit::Own,
        begin: TimestampMs(0),
        end: TimestampMs(i64::MAX),
    };
    vec![
        ("cluster_list", admin.cluster_list().await.err()),
        ("brokers_of", admin.brokers_of(&cluster).await.err()),
        ("broker_configs", admin.broker_configs(&cluster).await.err()),
        ("acl_configs", admin.acl_configs(&cluster).await.err()),
        ("topic_names", admin.topic_names().await.err()),
        ("topic_route", admin.topic_route(&topic).await.err()),
        ("topic_clusters", admin.topic_clusters(&topic).await.err()),
        ("topic_list_with_groups", admin.topic_list_with_groups().await.err()),
        ("traffic", admin.traffic(None).await.err()),
        ("group_list", admin.group_list().await.err()),
        ("group_names", admin.group_names().await.err()),
        ("group_configs", admin.group_configs(&group).await.err()),
        ("clients", admin.clients().await.err()),
        ("messages_by_key", admin.messages_by_key(&query).await.err()),
        ("find", admin.find("order-1").await.err()),
    ]
}

#[tokio::test]
async fn a_query_fails_while_a_master_is_absent() {
    let (world, admin) = cluster();
    for (method, error) in query_errors(&admin).await {
        assert!(error.is_none(), "{method}: {error:?}");
    }

    world.ok("stop broker-b");
    let mut errors = query_errors(&admin).await;
    errors.retain(|(_, error)| {
        !matches!(error, Some(ClientError::Incomplete { causes })
            if causes.iter().any(|cause| cause.contains("broker-b")))
    });
    assert!(errors.is_empty(), "these do not name the absent master: {errors:?}");
}

#[tokio::test]
async fn results_with_outcomes_name_the_absent_master() {
    let (world, admin) = cluster();
    world.ok("stop broker-b");
    let failed = |outcomes: Vec<Outcome>| {
        let failed = outcomes.into_iter().filter(|outcome| !outcome.is_done());
        Vec::from_iter(failed.map(|outcome| outcome.broker_name.unwrap().to_string()))
    };

    let status = admin.topic_status(&"Orders".into()).await.unwrap();
    assert_eq!(failed(status.failures), ["broker-b"]);
    let progress = admin.group_progress(&"billing".into(), None).await.unwrap();
    assert_eq!(failed(progress.failures), ["broker-b"]);
    let cluster = Target::Cluster("DefaultCluster".into());
    let created = admin.topic_create(&TopicSpec::new("Refunds"), &cluster).await.unwrap();
    assert_eq!(failed(created.brokers), ["broker-b"]);
}

#[tokio::test]
async fn a_reset_moves_a_group_on_all_masters_or_on_none() {
    let (world, admin) = cluster();
    let lag = async || admin.group_progress(&"billing".into(), None).await.unwrap().diff_total;

    world.ok("stop broker-b");
    let refused = admin.offsets_reset(&to_the_beginning()).await.unwrap_err();
    assert!(refused.to_string().contains("broker-b"), "{refused}");
    assert_eq!(lag().await, 0);

    world.ok("start broker-b");
    admin.offsets_reset(&to_the_beginning()).await.unwrap();
    assert_eq!(lag().await, 16);
}

//! Lite topics: order, subscriptions, limits, expiry, and what the ledger and the tools learn of them.
//! `model/lite/` adds kills, failovers and damage.

pub mod client;
mod commands;
mod operating;
pub mod plain;

use std::sync::Arc;
use std::time::Duration;

use rmq_namesrv::Running;
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::grpc::shared::Message;
use rmq_protocol::names::QueueId;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_store::Store;
use tempfile::TempDir;

pub use self::operating::standing;

use self::client::{
    Action, GROUP, INVISIBLE, LiteClient, OK, PARENT, QUICK, Start, bodies, group, lite_message,
    parent,
};
use crate::broker::five::request;
use crate::broker::grpc_client::{message, resource};
use crate::broker::replication::start_namesrv;
use crate::broker::support::{TestBroker, TestClient};
use crate::support::gated_disk::Gate;
use crate::support::requests::set_policy;
use crate::support::waiting::Wait;
use crate::support::waiting::in_task::until;

const LITE_PUSH_CONSUMER: i32 = 5;
const SIMPLE_CONSUMER: i32 = 3;

/// Lets time pass in small steps, because nothing expires through a jump of the clock.
pub fn pass_gradually(ms: i64, stores: &[&Store], shift: impl Fn(i64)) {
    const STEP_MS: i64 = 10_000;
    for _ in 0..ms / STEP_MS {
        for store in stores {
            store.trusted_now();
        }
        shift(STEP_MS);
    }
}

/// A broker with a parent topic and a lite group.
struct Scene {
    broker: TestBroker,
    clock: Arc<Gate>,
    peer: TestClient,
    first: LiteClient,
    second: LiteClient,
    namesrv: Running,
    root: TempDir,
}

impl Scene {
    async fn new(keys: &str, attributes: &[(&str, &str)]) -> Self {
        let root = tempfile::tempdir().unwrap();
        let namesrv = start_namesrv().await;
        let keys = format!("namesrvAddr={}\n{QUICK}{keys}", namesrv.local_addr());
        let (broker, clock) = TestBroker::start_gated(root.path(), &keys).await;
        let first = LiteClient::connect(&broker, "first").await;
        let second = LiteClient::connect(&broker, "second").await;
        let scene = Self {
            peer: TestClient::new(&broker.address),
            broker,
            clock,
            first,
            second,
            namesrv,
            root,
        };
        scene.ok(parent(4, "")).await;
        scene.ok(group(GROUP, 2, attributes)).await;
        scene
    }

    async fn ok(&self, request: Request) -> Frame {
        let answer = self.peer.call(request).await;
        assert_eq!(answer.response_code(), ResponseCode::Success, "{:?}", answer.remark);
        answer
    }

    fn let_handles_expire(&self) {
        self.clock.skip(INVISIBLE.as_millis() as i64 + 1);
    }

    async fn end(self) {
        self.broker.broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_name_keeps_its_order_and_blocks_no_other() {
    let scene = Scene::new("", &[]).await;
    let client = &scene.first;
    client.send("a0 b0 a1 c0 a2").await;
    client.subscribe(&["a"]).await;
    let held = client.receive(1).await;
    assert_eq!(bodies(&held), "a0");
    client.subscribe(&["b"]).await;
    assert_eq!(client.take(1).await, "b0");
    client.send("b1").await;
    assert_eq!(client.take(1).await, "b1");
    assert_eq!(bodies(&client.glance().await), "");
    client.acknowledge(&held).await;
    assert_eq!(client.take(2).await, "a1 a2");
    assert_eq!(client.synchronize(Action::Replace, &["c"], None).await, OK);
    client.send("a3 c1").await;
    assert_eq!(client.take(2).await, "c0 c1");
    assert_eq!(bodies(&client.glance().await), "");
    scene.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_has_the_properties_from_which_apache_builds_its_light_queues() {
    let scene = Scene::new("", &[]).await;
    scene.first.send("a0 b0 a1").await;
    let mut stored = Vec::from_iter((0..4).flat_map(|queue| scene.broker.stored(PARENT, queue)));
    stored.sort_by_key(|message| message.physical_offset);
    let places = stored.iter().map(|message| {
        let offset: i64 = message.property("INNER_MULTI_QUEUE_OFFSET").unwrap().parse().unwrap();
        format!("{} {offset}", message.property("INNER_MULTI_DISPATCH").unwrap())
    });
    assert_eq!(
        Vec::from_iter(places),
        ["%LMQ%$Sessions$a 0", "%LMQ%$Sessions$b 0", "%LMQ%$Sessions$a 1"]
    );
    assert_eq!(stored[0].queue_id, stored[2].queue_id);
    scene.ok(parent(1, "")).await;
    scene.first.send("d0 c0").await;
    scene.first.subscribe(&["c"]).await;
    assert_eq!(scene.first.receive(1).await[0].offset, 0);
    scene.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retention_spares_a_delivered_message_until_it_is_abandoned() {
    let scene = Scene::new("", &[]).await;
    let store = scene.broker.broker.store();
    let retain_for = async |ms: i64| {
        pass_gradually(ms, &[store], |step| scene.clock.skip(step));
        scene.ok(set_policy(&format!("topic {PARENT}"), "+rmq.retention=10s")).await;
        scene.broker.dispatched();
        (0..4).map(|queue| store.min_offset(PARENT, QueueId(queue)).0).sum::<i64>()
    };
    scene.first.send("a0 a1").await;
    scene.first.subscribe(&["a"]).await;
    assert_eq!(bodies(&scene.first.receive(1).await), "a0");

    assert_eq!(retain_for(20_000).await, 0);
    let mut wait = Wait::begin();
    while retain_for(60_000).await < 2 {
        wait.sleep("the abandoned messages expire").await;
    }
    scene.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_for_another_topic_cannot_end_a_name() {
    let scene = Scene::new("", &[]).await;
    scene.first.send("a0").await;
    let forged = "INNER_MULTI_DISPATCH\u{1}%LMQ%$Sessions$a\u{2}INNER_MULTI_QUEUE_OFFSET\u{1}0";
    scene.broker.store("Other", 0, b"forged", forged);
    scene.first.send("a1").await;
    scene.first.subscribe(&["a"]).await;
    assert_eq!(scene.first.take(2).await, "a0 a1");
    scene.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn attempts_end_in_a_dead_letter_and_a_suspension_uses_up_none() {
    let scene = Scene::new("", &[]).await;
    let client = &scene.first;
    client.send("a0 a1").await;
    client.subscribe(&["a"]).await;
    for _ in 0..4 {
        let [mut first] = client.receive(1).await.try_into().unwrap();
        assert_eq!((&*first.body, first.attempt), ("a0", 1));
        for _ in 0..2 {
            assert_eq!(client.hide(&mut first, INVISIBLE, true).await, OK);
        }
        assert_eq!(bodies(&client.glance().await), "");
        scene.let_handles_expire();
    }
    for attempt in 1..=3 {
        let [first] = client.receive(1).await.try_into().unwrap();
        assert_eq!((&*first.body, first.attempt), ("a0", attempt));
        scene.let_handles_expire();
    }
    assert_eq!(client.take(1).await, "a1");
    let [dead] = scene.broker.stored("%DLQ%agents", 0).try_into().unwrap();
    assert_eq!((&*dead.body, dead.property("__LITE_TOPIC")), (&b"a0"[..], Some("a")));
    scene.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_request_gets_the_lost_answer() {
    let scene = Scene::new("", &[]).await;
    scene.first.send("a0").await;
    scene.first.subscribe(&["a"]).await;
    for _ in 0..2 {
        let [same] =
            scene.first.receive_as(32, INVISIBLE, Some("request-1")).await.try_into().unwrap();
        assert_eq!((&*same.body, same.attempt), ("a0", 1));
    }
    assert!(scene.first.receive_as(32, Duration::ZERO, Some("request-2")).await.is_empty());
    scene.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_moves_the_group_in_one_name() {
    let scene = Scene::new("", &[]).await;
    let client = &scene.first;
    client.send("a0 a1 b0").await;
    scene.clock.skip(60_000);
    let later = scene.broker.broker.store().now().0 - 30_000;
    client.send("a2 a3").await;
    for (start, expected) in [
        (Start::Policy(2), ""),
        (Start::Back(1), "a3"),
        (Start::Offset(1), "a1 a2 a3"),
        (Start::Time(later), "a2 a3"),
        (Start::Back(i64::MAX), "a0 a1 a2 a3"),
        (Start::Offset(i64::MAX), ""),
        (Start::Policy(1), "a0 a1 a2 a3"),
    ] {
        scene.broker.dispatched();
        assert_eq!(client.synchronize(Action::Add, &["a"], Some(start)).await, OK);
        let received = client.glance().await;
        assert_eq!(bodies(&received), expected);
        client.acknowledge(&received).await;
    }
    client.subscribe(&["b"]).await;
    assert_eq!(client.take(1).await, "b0");
    scene.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_copy_of_a_move_to_the_end_skips_nothing() {
    let scene = Scene::new("", &[]).await;
    let client = &scene.first;
    let end = || Some(Start::Policy(2));
    assert_eq!(client.synchronize(Action::Add, &["a"], end()).await, OK);
    client.send("a0").await;
    scene.broker.dispatched();
    scene.clock.skip(60_000);
    let other_endpoint = LiteClient::connect(&scene.broker, "first").await;
    assert_eq!(other_endpoint.synchronize(Action::Add, &["a"], end()).await, OK);
    assert_eq!(bodies(&client.glance().await), "a0");
    scene.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_subscriber_of_an_exclusive_group_takes_a_name() {
    let attributes = [("lite.sub.model", "Exclusive"), ("lite.sub.reset.offset.exclusive", "true")];
    let scene = Scene::new("", &attributes).await;
    let Scene { first, second, .. } = &scene;
    let mut notices = first.introduce(LITE_PUSH_CONSUMER).await.unwrap();
    first.subscribe(&["a"]).await;
    first.send("a0").await;
    assert_eq!(first.take(1).await, "a0");
    second.subscribe(&["a"]).await;
    assert_eq!(first.synchronize(Action::Replace, &["a"], None).await, OK);
    for _ in 0..2 {
        assert_eq!(notices.message().await.unwrap().unwrap().eviction.unwrap().name, "a");
    }
    first.send("a1").await;
    assert_eq!(bodies(&first.glance().await), "");
    assert_eq!(second.take(2).await, "a0 a1");
    scene.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_members_of_a_wildcard_group_share_all_names() {
    let scene = Scene::new("", &[("lite.sub.wildcard", "true")]).await;
    let Scene { first, second, .. } = &scene;
    assert_eq!(first.synchronize(Action::Add, &["a"], None).await, 40_300);
    let (held, ()) = tokio::join!(first.receive(1), second.send("a0"));
    second.send("a1 b0 c0").await;
    assert_eq!(second.take(2).await, "b0 c0");
    first.acknowledge(&held).await;
    assert_eq!(second.take(1).await, "a1");
    scene.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_exceeds_a_limit_gets_its_code_and_stores_nothing() {
    let scene = Scene::new(
        "maxLightQueues=2\nmaxLiteSubscriptionCount=3\n",
        &[("lite.sub.client.quota", "2")],
    )
    .await;
    let Scene { first, second, .. } = &scene;
    scene.broker.broker.topics().create_if_absent("Plain", 1, 6, 0);
    first.send("a0 b0").await;
    first.subscribe(&["a", "b"]).await;
    assert_eq!(first.take(2).await, "a0 b0");
    let mut grouped = lite_message("a", "x");
    grouped.system_properties.as_mut().unwrap().message_group = Some("g".to_owned());
    for (message, code) in [
        (lite_message("c", "x"), 42_901),
        (lite_message("a,b", "x"), 40_020),
        (lite_message(&"a".repeat(65), "x"), 40_020),
        (message(PARENT), 40_014),
        (grouped, 40_014),
        (Message { topic: resource("Plain"), ..lite_message("a", "x") }, 40_014),
    ] {
        assert_eq!(first.try_send(message).await, code);
    }
    scene
        .ok(request(RequestCode::UpdateBrokerConfig, "")
            .with_body("maxLmqConsumeQueueNum=3\nenableLmqQuota=true"))
        .await;
    first.send("c0 a1").await;
    assert_eq!(first.try_send(lite_message("d", "x")).await, 42_901);
    assert_eq!((0..4).flat_map(|queue| scene.broker.stored(PARENT, queue)).count(), 4);
    assert_eq!(first.synchronize(Action::Add, &["c"], None).await, 42_902);
    assert_eq!(second.synchronize(Action::Replace, &["c", "d"], None).await, 42_902);
    assert_eq!(second.synchronize(Action::Add, &["c d"], None).await, 40_020);
    assert_eq!(bodies(&second.glance().await), "");
    assert_eq!(first.synchronize(Action::Remove, &["b"], None).await, OK);
    first.subscribe(&["c"]).await;
    assert_eq!(first.take(2).await, "a1 c0");
    scene.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lite_consumers_and_lite_groups_belong_together() {
    let mut scene = Scene::new("", &[]).await;
    assert!(scene.first.introduce(SIMPLE_CONSUMER).await.unwrap_err().contains("is a lite group"));
    scene.second.group = "ordinary";
    assert!(
        scene
            .second
            .introduce(LITE_PUSH_CONSUMER)
            .await
            .unwrap_err()
            .contains("rmq group create --lite")
    );
    assert_eq!(scene.second.synchronize(Action::Add, &["a"], None).await, 40_002);
    assert!(scene.broker.broker.groups().get("ordinary").is_none());
    scene.ok(group("ordinary", 2, &[("lite.bind.topic", "Other")])).await;
    assert_eq!(scene.second.synchronize(Action::Add, &["a"], None).await, 40_002);
    scene.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subscription_reaches_every_broker_of_the_parent() {
    let scene = Scene::new("", &[("lite.sub.model", "Exclusive")]).await;
    let root = tempfile::tempdir().unwrap();
    let keys = format!("namesrvAddr={}\nbrokerName=broker-b\n{QUICK}", scene.namesrv.local_addr());
    let other = TestBroker::start(root.path(), &keys).await;
    // Only the topics of a registered broker are in the routes when their creation is confirmed.
    let servers = || other.broker.registration().status();
    until("the broker is registered", || servers().into_values().any(|knows| knows)).await;
    for request in [parent(4, ""), group(GROUP, 2, &[("lite.sub.model", "Exclusive")])] {
        assert_eq!(
            TestClient::new(&other.address).call(request).await.response_code(),
            ResponseCode::Success
        );
    }
    let there = LiteClient::connect(&other, "first").await;
    let names = ["a", "b", "c", "d", "e", "f"];
    there.subscribe(&names).await;
    there.send("a0 b0 c0 d0 e0 f0").await;
    let counts =
        [&scene.broker, &other].map(|own| (0..4).flat_map(|id| own.stored(PARENT, id)).count());
    assert!(counts[0] > 0 && counts[1] > 0, "{counts:?}");
    assert_eq!(there.take(6).await, "a0 b0 c0 d0 e0 f0");
    other.broker.stop().await;
    scene.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_saved_subscription_yields_to_the_list_of_another_member() {
    let mut scene = Scene::new("", &[("lite.sub.model", "Exclusive")]).await;
    scene.first.subscribe(&["a", "b", "c"]).await;
    assert_eq!(scene.first.synchronize(Action::Remove, &["c"], None).await, OK);
    scene.broker = scene.broker.restart(scene.root.path(), QUICK).await;
    let first = LiteClient::connect(&scene.broker, "first").await;
    let second = LiteClient::connect(&scene.broker, "second").await;
    assert_eq!(second.synchronize(Action::Replace, &["b"], None).await, OK);
    first.send("c0 b0 a0").await;
    assert_eq!(first.take(1).await, "a0");
    assert_eq!(second.take(1).await, "b0");
    scene.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_notification_for_a_lite_consumer_is_about_its_names() {
    let scene = Scene::new("", &[]).await;
    scene.first.subscribe(&["a"]).await;
    scene.second.subscribe(&["b"]).await;
    scene.first.send("a0").await;
    for (client, wait, expected) in [("first", 60_000, "true"), ("second", 1, "false")] {
        let fields = format!(
            "consumerGroup={GROUP},topic={PARENT},queueId=-1,pollTime={wait},isLiteConsumer=true,clientId={client}"
        );
        let answer =
            scene.ok(crate::support::requests::request(RequestCode::Notification, &fields)).await;
        assert_eq!(answer.fields().get("hasMsg").unwrap().unwrap(), expected, "{client}");
    }
    assert_eq!(scene.first.take(1).await, "a0");
    scene.end().await;
}

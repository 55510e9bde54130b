//! What operators see of lite topics, and what their commands do to them.

use rmq_protocol::grpc::shared::Message;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use serde_json::{Value, json};

use super::client::{GROUP, LiteClient, OK, PARENT, bodies, group, lite_message, parent};
use super::{Scene, pass_gradually};
use crate::broker::damaged_store::flip;
use crate::broker::five::request;
use crate::broker::grpc_client::resource;
use crate::broker::losses::survey;
use crate::broker::support::{TestBroker, TestClient};
use crate::support::gated_disk::Fault;
use crate::support::lags::Lags;
use crate::support::requests::{purge, set_policy};
use crate::support::waiting::Wait;
use crate::support::waiting::in_task::until;

const MINUTE: i64 = 60_000;

/// The lag of a group in the parent, and its losses by cause.
pub async fn standing(peer: &TestClient, group: &str) -> Value {
    let survey = survey(peer, group).await;
    let number = |value: &Value| value.as_i64().unwrap_or(0);
    let queues = survey["topics"][0]["queues"].as_array().into_iter().flatten();
    let lag: i64 = queues
        .map(|own| number(&own["end"]) - number(&own["next"]) - number(&own["finished"]))
        .sum();
    let mut standing = json!({"lag": lag});
    for loss in survey["losses"].as_array().unwrap() {
        let sum = &mut standing[loss[2]["cause"].as_str().unwrap()];
        *sum = json!(number(sum) + number(&loss[2]["messages"]));
    }
    standing
}

impl Scene {
    pub(super) async fn until_standing(&self, group: &str, expected: Value) {
        let mut wait = Wait::begin();
        loop {
            let found = standing(&self.peer, group).await;
            if found == expected {
                return;
            }
            wait.sleep(format!("{expected}, found {found}")).await;
        }
    }

    async fn report(&self, code: RequestCode, fields: &str) -> Value {
        serde_json::from_slice(self.ok(request(code, fields)).await.body()).unwrap()
    }

    async fn until_names(&self, count: i64) {
        self.until_names_in(PARENT, count).await;
    }

    async fn until_names_in(&self, parent: &str, count: i64) {
        let mut wait = Wait::begin();
        while self.report(RequestCode::GetParentTopicInfo, &format!("topic={parent}")).await["liteTopicCount"]
            != count
        {
            wait.sleep(format!("{count} names")).await;
        }
    }

    /// The group finishes the name `a`, and leaves `b` with two older messages unread.
    async fn leave_one_name_unread(&self) {
        self.first.send("b0 b1 a0 a1 a2").await;
        self.first.subscribe(&["a"]).await;
        assert_eq!(self.first.take(3).await, "a0 a1 a2");
        self.until_standing(GROUP, json!({"lag": 2})).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_name_expires_into_the_ledger_unless_a_marked_group_needs_it() {
    let mut scene = Scene::new("", &[]).await;
    scene.ok(parent(4, ",+lite.topic.expiration=10")).await;
    scene.ok(group("archive", 2, &[])).await;
    scene.ok(set_policy("group archive", &format!("+rmq.keepUnread={PARENT}"))).await;
    scene.leave_one_name_unread().await;
    scene.second.group = "archive";
    scene.second.subscribe(&["a"]).await;
    assert_eq!(scene.second.take(3).await, "a0 a1 a2");
    pass_gradually(11 * MINUTE, &[scene.broker.broker.store()], |ms| scene.clock.skip(ms));
    scene.until_names(1).await;
    scene.until_standing(GROUP, json!({"lag": 2})).await;
    scene.second.subscribe(&["b"]).await;
    assert_eq!(scene.second.take(2).await, "b0 b1");
    scene.until_names(0).await;
    scene.until_standing(GROUP, json!({"lag": 0, "expired": 2})).await;
    scene.until_standing("archive", json!({"lag": 0})).await;

    scene.first.subscribe(&["b"]).await;
    scene.first.send("b2").await;
    assert_eq!(scene.first.take(1).await, "b2");
    let name = scene
        .report(RequestCode::GetLiteTopicInfo, &format!("parentTopic={PARENT} liteTopic=b"))
        .await;
    assert_eq!(name["topicOffset"]["maxOffset"], 1);
    scene.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_name_expires_before_a_marked_group_has_begun_to_read() {
    const UNMARKED: &str = "Unmarked";
    let mut scene = Scene::new("", &[]).await;
    let mut expiring = parent(4, ",+lite.topic.expiration=10");
    scene.ok(expiring.clone()).await;
    expiring.fields.set("topic", UNMARKED);
    scene.ok(expiring).await;
    scene.ok(group("archive", 2, &[])).await;
    scene.ok(set_policy("group archive", &format!("+rmq.keepUnread={PARENT}"))).await;
    scene.first.send("a0 a1").await;

    // Between three expiries in the other parent, the broker has looked at all parents.
    for _ in 0..3 {
        let message = Message { topic: resource(UNMARKED), ..lite_message("u", "u0") };
        assert_eq!(scene.first.try_send(message).await, OK);
        scene.until_names_in(UNMARKED, 1).await;
        pass_gradually(11 * MINUTE, &[scene.broker.broker.store()], |ms| scene.clock.skip(ms));
        scene.until_names_in(UNMARKED, 0).await;
    }

    assert_eq!(
        scene.report(RequestCode::GetParentTopicInfo, &format!("topic={PARENT}")).await["liteTopicCount"],
        1
    );
    scene.second.group = "archive";
    scene.second.subscribe(&["a"]).await;
    assert_eq!(scene.second.take(2).await, "a0 a1");
    scene.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn all_commands_count_only_the_unread_names() {
    let scene = Scene::new("", &[]).await;
    scene.leave_one_name_unread().await;
    let namesrv = scene.namesrv.local_addr().to_string();
    let routes = TestClient::new(&namesrv);
    let mut wait = Wait::begin();
    while routes
        .call(request(RequestCode::GetRouteInfoByTopic, &format!("topic={PARENT}")))
        .await
        .response_code()
        != ResponseCode::Success
    {
        wait.sleep("the route of the parent").await;
    }
    Lags::new(&namesrv, GROUP).of_group(&scene.broker.address).in_topic(PARENT).assert_all(2);
    scene.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_purge_counts_only_what_is_unread() {
    let scene = Scene::new("", &[]).await;
    scene.leave_one_name_unread().await;
    scene.ok(purge(&format!("topic={PARENT}"))).await;
    scene.until_standing(GROUP, json!({"lag": 0, "purged": 2})).await;
    scene.first.send("b2").await;
    scene.first.subscribe(&["b"]).await;
    assert_eq!(scene.first.take(1).await, "b2");
    scene.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reset_in_the_parent_moves_all_names() {
    let scene = Scene::new("", &[]).await;
    scene.leave_one_name_unread().await;
    let reset = |time| {
        request(
            RequestCode::InvokeBrokerToResetOffset,
            &format!("topic={PARENT} group={GROUP} queueId=-1 timestamp={time} isForce=true"),
        )
    };
    scene.ok(reset(0)).await;
    assert_eq!(scene.first.take(3).await, "a0 a1 a2");
    scene.until_standing(GROUP, json!({"lag": 2})).await;
    scene.ok(reset(-1)).await;
    scene.until_standing(GROUP, json!({"lag": 0, "skipped": 2})).await;
    scene.first.subscribe(&["b"]).await;
    scene.first.send("b2").await;
    assert_eq!(scene.first.take(1).await, "b2");
    scene.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_parent_with_the_name_of_a_deleted_one_is_empty() {
    let scene = Scene::new("", &[]).await;
    scene.leave_one_name_unread().await;
    scene.ok(request(RequestCode::DeleteTopicInBroker, &format!("topic={PARENT}"))).await;
    scene.ok(parent(4, "")).await;
    scene.until_names(0).await;
    scene.first.subscribe(&["b"]).await;
    scene.first.send("a3 b2").await;
    assert_eq!(scene.first.take(2).await, "a3 b2");
    scene.until_standing(GROUP, json!({"lag": 0, "deleted": 2})).await;
    scene.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_keeps_the_progress_in_each_name_and_the_open_messages() {
    let scene = Scene::new("", &[]).await;
    scene.leave_one_name_unread().await;
    scene.first.send("a3").await;
    let held = scene.first.receive(1).await;
    let keys = format!("namesrvAddr={}\n{}", scene.namesrv.local_addr(), super::QUICK);
    let broker = scene.broker.restart(scene.root.path(), &keys).await;
    let client = LiteClient::connect(&broker, "first").await;
    client.subscribe(&["a", "b"]).await;
    client.send("a4").await;
    assert_eq!(client.take(2).await, "b0 b1");
    assert_eq!(bodies(&client.glance().await), "");
    client.acknowledge(&held).await;
    assert_eq!(client.take(1).await, "a4");
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_reports_name_subscribers_and_lags() {
    let scene = Scene::new("", &[]).await;
    scene.leave_one_name_unread().await;
    let broker = scene.report(RequestCode::GetBrokerLiteInfo, "").await;
    assert_eq!([&broker["currentLmqNum"], &broker["liteSubscriptionCount"]], [2, 1]);
    assert_eq!(broker["groupMeta"], json!({PARENT: [GROUP]}));
    let name = scene
        .report(RequestCode::GetLiteTopicInfo, &format!("parentTopic={PARENT} liteTopic=a"))
        .await;
    assert_eq!(name["subscriber"], json!([{"clientId": "first", "group": GROUP}]));
    let client = scene
        .report(
            RequestCode::GetLiteClientInfo,
            &format!("parentTopic={PARENT} group={GROUP} clientId=first"),
        )
        .await;
    assert_eq!(client["liteTopicSet"], json!(["%LMQ%$Sessions$a"]));
    let lags = scene.report(RequestCode::GetLiteGroupInfo, &format!("group={GROUP} topK=5")).await;
    assert_eq!([&lags["totalLagCount"], &lags["lagCountTopK"][0]["lagCount"]], [2, 2]);
    assert_eq!(lags["lagTimestampTopK"][0]["liteTopic"], "b");
    let position = scene
        .report(RequestCode::GetLiteGroupInfo, &format!("group={GROUP} liteTopic=a topK=0"))
        .await;
    assert_eq!(position["liteTopicOffsetWrapper"]["consumerOffset"], 3);
    scene.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_without_a_parent_has_no_index_of_light_queues() {
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), super::QUICK).await;
    broker.store("T", 0, b"body", "");
    broker.restart(root.path(), "").await.broker.stop().await;
    assert!(!root.path().join("light").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_committed_offsets_stay_before_an_unread_name() {
    let scene = Scene::new("", &[]).await;
    scene.ok(parent(1, "")).await;
    scene.leave_one_name_unread().await;
    scene.broker.broker.stop().await;
    let offsets = scene.broker.broker.offsets().of_group(GROUP, PARENT);
    assert_eq!(offsets.values().map(|offset| offset.0).max(), Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn notes_about_a_deleted_parent_finish_nothing_in_its_successor() {
    let scene = Scene::new("", &[]).await;
    scene.first.send("a0").await;
    scene.first.subscribe(&["a"]).await;
    assert_eq!(scene.first.take(1).await, "a0");
    // The deletion of any topic saves the progress.
    scene.ok(request(RequestCode::DeleteTopicInBroker, "topic=Other")).await;

    scene.clock.set_fault(Some(Fault::WritesOf("rmq_sys_pop_progress")));
    scene.ok(request(RequestCode::DeleteTopicInBroker, &format!("topic={PARENT}"))).await;
    scene.ok(parent(4, "")).await;
    for body in ["a1", "a2"] {
        // A message fails too if it is written together with a note.
        let mut wait = Wait::begin();
        while scene.first.try_send(lite_message("a", body)).await != OK {
            wait.sleep("the message is stored").await;
        }
    }
    let broker = scene.broker.restart(scene.root.path(), super::QUICK).await;
    let client = LiteClient::connect(&broker, "first").await;
    client.subscribe(&["a"]).await;
    assert_eq!(bodies(&client.receive(1).await), "a1");
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_stays_until_its_dead_letter_is_stored() {
    let scene = Scene::new("", &[]).await;
    scene.ok(group(GROUP, 0, &[])).await;
    scene.first.send("a0 a1").await;
    scene.first.subscribe(&["a"]).await;
    assert_eq!(bodies(&scene.first.receive(1).await), "a0");
    scene.clock.set_fault(Some(Fault::WritesOf("%DLQ%")));
    scene.let_handles_expire();
    let recovery = async {
        until("the append fails", || scene.broker.broker.stats().totals().put_failures > 0).await;
        scene.clock.set_fault(None);
        scene.let_handles_expire();
    };
    assert_eq!(bodies(&tokio::join!(scene.first.receive(1), recovery).0), "a1");
    assert_eq!(scene.broker.stored(&format!("%DLQ%{GROUP}"), 0).len(), 1);
    scene.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_message_is_counted_and_its_successors_arrive() {
    let scene = Scene::new("", &[]).await;
    scene.ok(parent(1, "")).await;
    scene.leave_one_name_unread().await;
    let first = scene.broker.stored(PARENT, 0)[0].physical_offset;
    flip(&scene.root.path().join(format!("commitlog/{:020}", 0)), first.0 + 88);
    scene.first.subscribe(&["b"]).await;
    assert_eq!(scene.first.take(1).await, "b1");
    scene.until_standing(GROUP, json!({"lag": 0, "damaged": 1})).await;
    scene.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_whose_name_is_unknown_are_counted() {
    let scene = Scene::new("", &[]).await;
    scene.ok(parent(1, "")).await;
    scene.broker.store(PARENT, 0, b"without a name", "");
    scene.first.send("a0 b0").await;
    let damaged = scene.broker.stored(PARENT, 0)[1].physical_offset;
    flip(&scene.root.path().join(format!("commitlog/{:020}", 0)), damaged.0 + 88);
    scene.first.subscribe(&["a", "b"]).await;
    assert_eq!(scene.first.take(1).await, "b0");
    scene.until_standing(GROUP, json!({"lag": 0, "damaged": 1, "filtered": 1})).await;
    scene.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_handle_of_another_broker_finishes_nothing() {
    let scene = Scene::new("", &[]).await;
    scene.first.send("a0").await;
    scene.first.subscribe(&["a"]).await;
    let mut held = scene.first.receive(1).await.remove(0);
    held.handle = held.handle.replace("broker-a", "broker-z");
    assert_ne!(scene.first.try_acknowledge(&held).await, OK);
    scene.let_handles_expire();
    assert_eq!(scene.first.take(1).await, "a0");
    scene.end().await;
}

//! The everyday commands show lite topics, find a stuck one, and free it.

use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

use super::client::{GROUP, PARENT, bodies, group, parent};
use super::{Scene, TestBroker, TestClient, request};
use crate::broker::five::users::{ON, add_user, as_user, root};
use crate::support::lags::Lags;
use crate::support::node_process;
use crate::support::waiting::Wait;

impl Scene {
    /// Returns whether the command has succeeded, and all that it has printed.
    fn rmq(&self, line: &str) -> (bool, String) {
        let home = tempfile::tempdir().unwrap();
        let mut command = node_process::command(home.path());
        command.args(line.split(' ')).env("NAMESRV_ADDR", self.namesrv.local_addr().to_string());
        let output = command.output().unwrap();
        (
            output.status.success(),
            String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
        )
    }

    #[track_caller]
    fn assert_prints(&self, line: &str, text: &str) {
        let (is_success, printed) = self.rmq(line);
        assert!(is_success && printed.contains(text), "{line}: {printed}");
    }

    async fn until_routed(&self, topic: &str) {
        let routes = TestClient::new(&self.namesrv.local_addr().to_string());
        let mut wait = Wait::begin();
        while routes
            .call(request(RequestCode::GetRouteInfoByTopic, &format!("topic={topic}")))
            .await
            .response_code()
            != ResponseCode::Success
        {
            wait.sleep("the route").await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_views_show_lite_topics_and_a_group_that_has_not_begun() {
    let scene = Scene::new("", &[]).await;
    scene.until_routed(PARENT).await;
    scene.assert_prints("produce Sessions x --lite room-42 --count 7", "SEND_OK");
    Lags::new(&scene.namesrv.local_addr().to_string(), GROUP)
        .of_group(&scene.broker.address)
        .assert_all(7);
    for (line, text) in [
        ("message list Sessions -o wide", "room-42"),
        ("find room-42", PARENT),
        ("topic describe Sessions", GROUP),
        ("topic describe Sessions", "Lite topics on broker-a: 1"),
        ("group describe agents", "lite topics of Sessions (shared)"),
        ("mqadmin getLiteGroupInfo -p Sessions -g agents", "Total Lag Count: 7"),
    ] {
        scene.assert_prints(line, text);
    }
    scene.first.subscribe(&["room-42"]).await;
    scene.first.receive(1).await;
    scene.assert_prints("group describe agents", "Largest lags: room-42 7");
    scene.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stuck_name_is_found_and_freed_and_no_other_name_moves() {
    let scene = Scene::new("", &[]).await;
    scene.ok(parent(1, "")).await;
    scene.until_routed(PARENT).await;
    let client = &scene.first;
    client.send("u0 a0 a1 b0").await;
    client.subscribe(&["b"]).await;
    assert_eq!(client.take(1).await, "b0");
    client.subscribe(&["a"]).await;
    assert_eq!(bodies(&client.receive(1).await), "a0");
    assert!(!scene.rmq("group unblock agents --force --yes").0);
    scene.let_handles_expire();
    assert_eq!(bodies(&client.receive(1).await), "a0");

    let (_, findings) = scene.rmq("doctor -o json");
    assert!(findings.contains("offset 1 of Sessions broker-a:0 (a)"), "{findings}");
    let second =
        request(RequestCode::UnblockQueue, "group=agents topic=Sessions queueId=0 offset=2");
    assert_ne!(scene.peer.call(second).await.response_code(), ResponseCode::Success);
    scene.assert_prints("group unblock agents --yes", "(lite topic a)");
    client.subscribe(&["u"]).await;
    assert_eq!(client.take(2).await, "a1 u0");
    scene.until_standing(GROUP, serde_json::json!({"lag": 0, "unblocked": 1})).await;
    assert_eq!(scene.broker.stored("%DLQ%agents", 0).len(), 1);
    scene.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resent_letter_reaches_only_its_lite_group() {
    let mut scene = Scene::new("", &[]).await;
    scene.ok(group(GROUP, 0, &[])).await;
    scene.ok(group("archive", 2, &[])).await;
    scene.second.group = "archive";
    let Scene { first: agents, second: archive, .. } = &scene;
    agents.send("a0 a1").await;
    agents.subscribe(&["a"]).await;
    assert_eq!(bodies(&agents.receive(1).await), "a0");
    scene.let_handles_expire();
    assert_eq!(agents.take(1).await, "a1");
    scene.until_routed("%DLQ%agents").await;

    // The other group is behind at the first resend, and up to date at the second one.
    for of_archive in ["a0 a1 a2", "a2"] {
        scene.assert_prints("dlq resend agents --all --handled --yes", "SEND_OK");
        agents.send("a2").await;
        assert_eq!(agents.take(2).await, "a0 a2");
        archive.subscribe(&["a"]).await;
        assert_eq!(archive.take(of_archive.split(' ').count()).await, of_archive);
        scene.until_standing("archive", serde_json::json!({"lag": 0})).await;
    }
    scene.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_reports_need_only_the_right_to_read() {
    let directory = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(directory.path(), ON).await;
    for creation in [parent(1, ""), group(GROUP, 2, &[])] {
        assert_eq!(
            root(&broker.address).call(creation).await.response_code(),
            ResponseCode::Success
        );
    }
    add_user(&broker.address, "monitor", "+*=Get").await;
    let monitor = as_user(&broker.address, "monitor");
    let fields = "topic=Sessions parentTopic=Sessions group=agents liteTopic=a";
    for code in 200_074..=200_079 {
        let is_denied =
            monitor.call(request(code, fields)).await.response_code() == ResponseCode::NoPermission;
        assert_eq!(is_denied, code == 200_079, "{code}");
    }
    broker.broker.stop().await;
}

//! Tests the record of changes and refusals.

use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::signature::Credentials;
use serde_json::{Value, json};

use crate::broker::support::{TestBroker, TestClient};
use crate::support::requests::{commit, committed, create_group, create_topic, request};

#[tokio::test(flavor = "multi_thread")]
async fn changes_and_refusals_are_recorded_without_secrets_and_within_bounds() {
    let home = tempfile::tempdir().unwrap();
    std::fs::create_dir(home.path().join("conf")).unwrap();
    std::fs::write(home.path().join("conf/plain_acl.yml"), "accounts:\n- {accessKey: operator, secretKey: first-secret, admin: true, defaultTopicPerm: SUB, defaultGroupPerm: SUB}\n").unwrap();
    let running = TestBroker::start(
        &home.path().join("store"),
        &format!("aclEnable=true\nrocketmqHome={}\n", home.path().display()),
    )
    .await;
    let [operator, stranger] = ["first-secret", "guess"].map(|secret| {
        TestClient::signing(&running.address, Some(Credentials::new("operator", secret)))
    });
    let account = request(
        RequestCode::UpdateAndCreateAclConfig,
        "accessKey=newcomer,secretKey=second-secret,admin=false",
    );
    for request in [
        create_topic("T"),
        create_topic("no name"),
        create_group("g"),
        commit("g", ("T", 0), 0),
        committed("g", ("T", 0)),
        account,
    ] {
        operator.call(request).await;
    }
    for _ in 0..500 {
        stranger.call(create_topic("U")).await;
    }
    let address = operator.local_address().await;
    running.broker.stop().await;

    let [changes, refusals] = ["changes", "refusals"].map(|name| {
        let text =
            std::fs::read_to_string(home.path().join(format!("store/audit/{name}.jsonl"))).unwrap();
        assert!(!text.contains("-secret"));
        text.lines().map(|line| serde_json::from_str(line).unwrap()).collect::<Vec<Value>>()
    });
    let line = |key: &str, value: Value| {
        changes.iter().find(|line| line["subject"][key] == value).unwrap()
    };
    assert_eq!(changes.len(), 5);
    assert!(changes.iter().all(|line| line["account"] == "operator"
        && line["address"] == address
        && line["time"].is_string()));
    assert_eq!(line("topic", json!("no name"))["result"], "SYSTEM_ERROR");
    assert_eq!(line("names", json!(["g"]))["result"], "SUCCESS");
    assert_eq!(line("commitOffset", json!("0"))["request"], "UPDATE_CONSUMER_OFFSET");
    assert!(refusals.len() < 400 && refusals[0]["account"] == "operator");
    assert_eq!(refusals.iter().map(|line| line["leftOut"].as_i64().unwrap_or(1)).sum::<i64>(), 500);
}

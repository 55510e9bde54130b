//! Tests how the users of ACL 2.0 are configured, changed, stored and replicated.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use rmq_protocol::frame::Request;
use rmq_protocol::grpc::shared::Code;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_protocol::request::signature::Credentials;
use serde_json::{Value, json};

use super::decisions::grpc_client;
use super::{json, request};
use crate::broker::acl::Place;
use crate::broker::grpc_client::message;
use crate::broker::replication::{caught_up, start_namesrv};
use crate::broker::support::{TestBroker, TestClient, config, start_error};
use crate::support::waiting::Wait;

pub const ON: &str = r#"authenticationEnabled=true
authorizationEnabled=true
initAuthenticationUser={"username":"root","password":"root-secret"}
"#;
const ACCOUNTS: &str = "
accounts:
- {accessKey: operator, secretKey: operator-secret, admin: true}
- {accessKey: reader1, secretKey: reader-secret, defaultTopicPerm: SUB, topicPerms: [T=DENY, U=PUB|SUB]}
";

pub fn root(address: &str) -> TestClient {
    TestClient::signing(address, Some(Credentials::new("root", "root-secret")))
}

pub fn as_user(address: &str, name: &str) -> TestClient {
    TestClient::signing(address, Some(Credentials::new(name, "secret")))
}

/// Creates a user anew. An entry is `+RESOURCE=ACTIONS[@SOURCES]`, with `-` to deny, and after `~` in the
/// default policy.
pub async fn add_user(address: &str, name: &str, entries: &str) {
    let root = root(address);
    let user = format!("username={name} subject=User:{name}");
    assert_eq!(
        root.call(request(RequestCode::DeleteUser, &user)).await.response_code(),
        ResponseCode::Success
    );
    assert_eq!(
        root.call(request(RequestCode::CreateUser, &user).with_body(r#"{"password":"secret"}"#))
            .await
            .response_code(),
        ResponseCode::Success
    );
    for entry in entries.split_whitespace() {
        let (policy, entry) =
            entry.strip_prefix('~').map_or(("Custom", entry), |rest| ("Default", rest));
        let (resource, rest) = entry[1..].split_once('=').unwrap();
        let (actions, sources) = rest.split_once('@').unwrap_or((rest, ""));
        let list = |text: &str| Value::from_iter(text.split(',').filter(|item| !item.is_empty()));
        let decision = if entry.starts_with('+') { "Allow" } else { "Deny" };
        let entry = json!({"resource": resource, "actions": list(actions), "sourceIps": list(sources), "decision": decision});
        let acl = json!({"subject": format!("User:{name}"), "policies": [{"policyType": policy, "entries": [entry]}]});
        let answer =
            root.call(request(RequestCode::CreateAcl, &user).with_body(acl.to_string())).await;
        assert_eq!(answer.response_code(), ResponseCode::Success, "{:?}", answer.remark);
    }
}

async fn may_get(user: &TestClient, topic: &str) -> bool {
    user.call(request(RequestCode::GetMinOffset, &format!("topic={topic} queueId=0")))
        .await
        .response_code()
        == ResponseCode::Success
}

async fn refusal(root: &Path, settings: &str) -> String {
    let settings = format!("storePathRootDir={}\n{settings}", root.display());
    start_error(config(&settings)).await.to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn users_are_changed_field_by_field_and_outlive_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(dir.path(), ON).await;
    add_user(&broker.address, "app", "+topic:A*=get,PUB +Topic:B=Get ~+Topic:*=Sub").await;
    let admin = root(&broker.address);
    for (code, fields, body, expected) in [
        (
            RequestCode::CreateUser,
            "username=app",
            r#"{"password":"secret"}"#,
            ResponseCode::NoPermission,
        ),
        (RequestCode::CreateUser, "username=new", "{}", ResponseCode::NoPermission),
        (
            RequestCode::CreateUser,
            "username=new",
            r#"{"password":"p","userType":"Boss"}"#,
            ResponseCode::NoPermission,
        ),
        (RequestCode::UpdateUser, "username=new", "{}", ResponseCode::NoPermission),
        (
            RequestCode::UpdateUser,
            "username=app",
            r#"{"userType":"normal"}"#,
            ResponseCode::Success,
        ),
        (
            RequestCode::UpdateUser,
            "username=root",
            r#"{"password":"changed"}"#,
            ResponseCode::Success,
        ),
    ] {
        assert_eq!(
            admin.call(request(code, fields).with_body(body)).await.response_code(),
            expected,
            "{body}"
        );
    }
    let file = dir.path().join("config/users.json");
    assert_eq!(fs::metadata(file).unwrap().permissions().mode() & 0o777, 0o600);
    let broker = broker.restart(dir.path(), ON).await;
    assert_eq!(
        root(&broker.address)
            .call(request(RequestCode::GetBrokerRuntimeInfo, ""))
            .await
            .response_code(),
        ResponseCode::NoPermission
    );
    let admin = TestClient::signing(&broker.address, Some(Credentials::new("root", "changed")));
    assert_eq!(
        admin
            .call(request(RequestCode::DeleteAcl, "subject=User:app resource=Topic:B"))
            .await
            .response_code(),
        ResponseCode::Success
    );
    let entries = json!([{"actions": ["Get", "Pub"], "decision": "Allow", "resource": "Topic:A*"}]);
    let listed = json(&admin.call(request(RequestCode::ListAcls, "resourceFilter=A")).await);
    assert_eq!(
        listed,
        json!([{"subject": "User:app", "policies": [{"entries": entries, "policyType": "Custom"}]}])
    );
    let app = as_user(&broker.address, "app");
    assert!(may_get(&app, "Alpha").await && !may_get(&app, "B").await);
    let shown = admin.call(request(RequestCode::GetBrokerConfig, "")).await;
    assert!(!String::from_utf8_lossy(shown.body()).contains("root-secret"));
    assert_eq!(
        admin.call(request(RequestCode::DeleteUser, "username=app")).await.response_code(),
        ResponseCode::Success
    );
    assert!(!may_get(&app, "Alpha").await);
    assert!(admin.call(request(RequestCode::ListAcls, "")).await.body().is_empty());
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_right_to_read_reveals_no_password() {
    let dir = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(dir.path(), ON).await;
    add_user(&broker.address, "manager", "+*=All").await;
    add_user(&broker.address, "monitor", "+*=Get").await;
    let monitor = as_user(&broker.address, "monitor");
    let users = json(&monitor.call(request(RequestCode::ListUsers, "")).await);
    let passwords = users.as_array().unwrap().iter().map(|user| &user["password"]);
    assert_eq!(Vec::from_iter(passwords), [&Value::Null; 3]);
    let user = json(&monitor.call(request(RequestCode::GetUser, "username=manager")).await);
    assert_eq!((&user["username"], &user["password"]), (&json!("manager"), &Value::Null));
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_super_users_see_and_change_super_users() {
    let dir = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(dir.path(), ON).await;
    add_user(&broker.address, "manager", "+*=All").await;
    let manager = as_user(&broker.address, "manager");
    let users = json(&manager.call(request(RequestCode::ListUsers, "")).await);
    assert_eq!((&users[0]["password"], &users[1]["password"]), (&json!("secret"), &Value::Null));
    for (code, name, body) in [
        (RequestCode::CreateUser, "boss", r#"{"password":"p","userType":"Super"}"#),
        (RequestCode::UpdateUser, "manager", r#"{"userType":"Super"}"#),
        (RequestCode::UpdateUser, "root", r#"{"userType":"Normal"}"#),
        (RequestCode::DeleteUser, "root", ""),
        (
            RequestCode::UpdateBrokerConfig,
            "",
            r#"initAuthenticationUser={"username":"boss","password":"p"}"#,
        ),
    ] {
        let answer = manager.call(request(code, &format!("username={name}")).with_body(body)).await;
        assert_eq!(answer.response_code(), ResponseCode::NoPermission, "{code:?} {body}");
    }
    // A wildcard does not open the topics that hold the messages of other topics.
    let pull = "topic=SCHEDULE_TOPIC_XXXX consumerGroup=G queueId=0 queueOffset=0 maxMsgNums=1";
    assert_eq!(
        manager.call(request(RequestCode::PullMessage, pull)).await.response_code(),
        ResponseCode::NoPermission
    );
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_switch_has_its_own_effect_and_its_own_white_list() {
    let dir = tempfile::tempdir().unwrap();
    let mut broker = TestBroker::start(dir.path(), ON).await;
    broker.broker.topics().create_if_absent("T", 1, 6, 0);
    add_user(&broker.address, "none", "").await;
    add_user(&broker.address, "all", "+*=All").await;
    let send = "apache.rocketmq.v2.SendMessageRequest";
    // Whether these pass: no user, a user with all rights and a wrong password, a user without rights.
    for (settings, expected) in [
        (String::new(), [false, false, false]),
        ("authorizationEnabled=false".to_owned(), [false, false, true]),
        ("authenticationEnabled=false".to_owned(), [false, true, false]),
        (format!("authorizationWhitelist=31,{send}"), [false, false, true]),
        (format!("authenticationWhitelist=31, {send}"), [false, true, false]),
        (format!("authenticationWhitelist=31,{send}\nauthorizationWhitelist=31,{send}"), [true; 3]),
        ("authenticationWhitelist=30\nauthorizationWhitelist=30".to_owned(), [false; 3]),
    ] {
        broker = broker.restart(dir.path(), &format!("{ON}{settings}")).await;
        for (user, expected) in
            [None, Some(("all", "wrong")), Some(("none", "secret"))].into_iter().zip(expected)
        {
            let peer = TestClient::signing(
                &broker.address,
                user.map(|(name, secret)| Credentials::new(name, secret)),
            );
            let sent = grpc_client(&broker.address, user).await.send(vec![message("T")]).await;
            assert_eq!(
                [may_get(&peer, "T").await, sent == Code::Ok],
                [expected; 2],
                "{settings} {user:?}"
            );
        }
    }
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_caller_that_hides_its_address_meets_every_denial() {
    let dir = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(dir.path(), ON).await;
    broker.broker.topics().create_if_absent("T", 1, 6, 0);
    add_user(&broker.address, "app", "+*=All -Topic:T=All@127.0.0.1").await;
    let mut client = grpc_client(&broker.address, Some(("app", "secret"))).await;
    client.headers.push(("x-rmq-origin", "10.0.0.1:1 10.0.0.2:1 1 false"));
    assert_eq!(client.send(vec![message("T")]).await, Code::Forbidden);
    let app = as_user(&broker.address, "app");
    assert_eq!(
        app.call(request(51_120, "client=10.0.0.1:1")).await.response_code(),
        ResponseCode::Success
    );
    assert!(!may_get(&app, "T").await && may_get(&app, "U").await);
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn accounts_count_beside_users_or_become_users() {
    let place = Place::new(ACCOUNTS);
    let broker = place.start_with(ON).await;
    add_user(&broker.address, "app", "+Topic:T=Get").await;
    let reader = |broker: &TestBroker| {
        TestClient::signing(&broker.address, Some(Credentials::new("reader1", "reader-secret")))
    };
    let query = |topic| {
        request(
            RequestCode::QueryMessage,
            &format!("topic={topic} key=k maxNum=1 beginTimestamp=0 endTimestamp=1"),
        )
    };
    assert!(may_get(&as_user(&broker.address, "app"), "T").await);
    assert_eq!(reader(&broker).call(query("T")).await.response_code(), ResponseCode::NoPermission);
    assert_eq!(reader(&broker).call(query("V")).await.response_code(), ResponseCode::QueryNotFound);
    broker.broker.stop().await;
    drop(broker);

    let broker =
        place.start_with(&format!("{ON}aclEnable=false\nmigrateAuthFromV1Enabled=true")).await;
    let operator =
        TestClient::signing(&broker.address, Some(Credentials::new("operator", "operator-secret")));
    assert_eq!(
        json(&operator.call(request(RequestCode::GetUser, "username=root")).await)["password"],
        "root-secret"
    );
    for (topic, expected) in [
        ("T", ResponseCode::NoPermission),
        ("U", ResponseCode::QueryNotFound),
        ("V", ResponseCode::QueryNotFound),
    ] {
        assert_eq!(reader(&broker).call(query(topic)).await.response_code(), expected, "{topic}");
    }
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_cannot_be_followed_is_refused_without_showing_a_password() {
    let dir = tempfile::tempdir().unwrap();
    for (settings, named) in [
        (r#"initAuthenticationUser={"username":"root","password":hidden}"#, "must be JSON"),
        ("authenticationProvider=com.example.Ldap", "rmq runs no Java code"),
        ("migrateAuthFromV1Enabled=true\nrocketmqHome=", "needs rocketmqHome"),
    ] {
        let refusal = refusal(dir.path(), &format!("{ON}{settings}")).await;
        assert!(refusal.contains(named) && !refusal.contains("hidden"), "{refusal}");
    }
    fs::create_dir_all(dir.path().join("config/users")).unwrap();
    fs::write(dir.path().join("config/users/CURRENT"), "MANIFEST-000005\n").unwrap();
    assert!(refusal(dir.path(), ON).await.contains("rmq acl copy --from"));
    let file = dir.path().join("config/users.json");
    fs::write(&file, r#"{"format":1,"users":"hidden"}"#).unwrap();
    let damaged = refusal(dir.path(), ON).await;
    assert!(damaged.contains("users.json") && !damaged.contains("hidden"), "{damaged}");
    fs::write(&file, r#"{"format":2,"users":[]}"#).unwrap();
    assert!(refusal(dir.path(), ON).await.contains("newer release"));
    let format_1 = r#"{"format":1,"users":[{"password":"secret","userStatus":"enable","userType":"Normal",
        "username":"app","policies":[{"entries":[{"actions":["Get"],"decision":"Allow",
        "resource":"Topic:T","sourceIps":["127.0.0.0/8"]}],"policyType":"Custom"}]}]}"#;
    fs::write(&file, format_1).unwrap();
    let broker = TestBroker::start(dir.path(), ON).await;
    assert!(may_get(&as_user(&broker.address, "app"), "T").await);
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slave_copies_the_log_and_the_users() {
    let first = tempfile::tempdir().unwrap();
    let second = tempfile::tempdir().unwrap();
    let namesrv = start_namesrv().await;
    let shared = format!("{ON}namesrvAddr={}\n", namesrv.local_addr());
    let master = TestBroker::start(first.path(), &shared).await;
    add_user(&master.address, "app", "+Topic:T=Get").await;
    master.store("T", 0, b"body", "");
    let slave =
        TestBroker::start(second.path(), &format!("{shared}brokerRole=SLAVE\nbrokerId=1")).await;
    let app = as_user(&slave.address, "app");
    let mut wait = Wait::begin();
    while !may_get(&app, "T").await {
        wait.sleep("the slave knows the user").await;
    }
    assert!(!may_get(&app, "U").await);
    caught_up(&master, &slave).await;
    // Tools send a change to the slave too, which may have it already.
    let again =
        request(RequestCode::CreateUser, "username=app").with_body(r#"{"password":"secret"}"#);
    assert_eq!(root(&slave.address).call(again).await.response_code(), ResponseCode::Success);
    slave.broker.stop().await;
    master.broker.stop().await;
    namesrv.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn half_of_the_switches_give_no_false_protection() {
    let without = |switch: &str| ON.replace(&format!("{switch}=true\n"), "");
    let dir = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(dir.path(), &without("authenticationEnabled")).await;
    let guessing = TestClient::signing(&broker.address, Some(Credentials::new("root", "guessed")));
    let refused = guessing.call(Request::of(RequestCode::GetBrokerConfig)).await;
    assert_eq!(refused.response_code(), ResponseCode::NoPermission);

    let broker = broker.restart(dir.path(), &without("authorizationEnabled")).await;
    let rule = r#"{"subject":"User:root","policies":[{"entries":[{"resource":"Topic:T","actions":["All"],"decision":"Deny"}]}]}"#;
    let refused =
        root(&broker.address).call(Request::of(RequestCode::CreateAcl).with_body(rule)).await;
    assert!(refused.remark.unwrap().contains("set authorizationEnabled=true"));
    broker.broker.stop().await;
}

//! Fills brokers with topics, groups, messages and rights whose settings are not the defaults.
//!
//! The body of a message says where it is: `order-b-0-2` is on `broker-b`, in queue 0, at offset 2.

use rmq_protocol::frame::Request;
use rmq_protocol::request::codes::RequestCode::*;
use serde_json::{Value, json};

use crate::support::requests::{commit, request, send};

/// The white list lets commands and dumps work without a signature.
pub const ACCOUNTS: &str = "
globalWhiteRemoteAddresses: [127.0.0.1]
accounts: [{accessKey: operator, secretKey: operator-secret, admin: true}]
";

/// The files in the working directory of the commands.
pub const FILES: [(&str, &str); 4] = [
    ("cluster.yaml", "{topics: {Fresh: {queues: 3}}, groups: {fresh: {retries: 4}}}"),
    ("one-group.yaml", "groups: {fresh: {retries: 4}}"),
    ("topics.json", r#"[{"topicName":"Fresh","readQueueNums":3,"writeQueueNums":3,"perm":6}]"#),
    ("groups.json", r#"[{"groupName":"fresh","retryMaxTimes":4}]"#),
];

pub fn key_values() -> Vec<Request> {
    let entries = ["namespace=shop,key=colour,value=red", "namespace=shop,key=size,value=large"];
    entries.map(|fields| request(PutKvConfig, fields)).into()
}

/// The topic `Orders` with three messages in each of two queues, and a delayed message. The group
/// `billing` is at offset 1 and has two dead letters. The group `audit` has consumed everything.
pub fn shop(letter: &str) -> Vec<Request> {
    let mut requests = vec![
        topic("Orders", 2, "+rmq.retention=2d,+rmq.limit.sendMessages=9000"),
        topic("%RETRY%billing", 2, ""),
        topic("%DLQ%billing", 1, ""),
        group("billing", json!({"+rmq.limit.receiveMessages": "8000"})),
        group("audit", json!({})),
        message("Orders", 0, &format!("later-{letter}"), "TIMER_DELAY_SEC\u{1}7200\u{2}"),
    ];
    for queue in 0..2 {
        for offset in 0..3 {
            requests.push(message(
                "Orders",
                queue,
                &format!("order-{letter}-{queue}-{offset}"),
                "",
            ));
        }
        requests.push(commit("billing", ("Orders", queue), 1));
        requests.push(commit("billing", ("%RETRY%billing", queue), 0));
        requests.push(commit("audit", ("Orders", queue), 3));
    }
    for offset in 0..2 {
        let body = format!("dead-{letter}-{offset}");
        requests.push(message("%DLQ%billing", 0, &body, "RETRY_TOPIC\u{1}Orders\u{2}"));
    }
    requests
}

/// A topic that only one broker has, with one message.
pub fn own_topic(name: &str) -> Vec<Request> {
    vec![topic(name, 1, ""), message(name, 0, "single", "")]
}

/// The parent topic `Chats` with the lite topic `room`, and the group `chat`.
pub fn lite(letter: &str) -> Vec<Request> {
    vec![
        topic("Chats", 1, "+message.type=LITE"),
        group("chat", json!({"+lite.bind.topic": "Chats"})),
        message("Chats", 0, &format!("chat-{letter}"), "__LITE_TOPIC\u{1}room\u{2}"),
    ]
}

/// The topic `Payments` with the open transaction `pay-a` or `pay-b`, which has had so many `checks`.
pub fn transaction(letter: &str, checks: u32) -> Vec<Request> {
    let properties = format!(
        "TRAN_MSG\u{1}true\u{2}PGROUP\u{1}shop\u{2}TRANSACTION_CHECK_TIMES\u{1}{checks}\u{2}"
    );
    let mut half = message("Payments", 0, &format!("pay-{letter}"), &properties);
    half.fields.set("sysFlag", "4");
    vec![topic("Payments", 1, ""), half]
}

/// The account `shop-app`, and a second address in the white list.
pub fn account() -> Vec<Request> {
    let fields = "accessKey=shop-app,secretKey=shop-secret,whiteRemoteAddress=127.0.0.7,admin=true,\
        defaultTopicPerm=SUB,defaultGroupPerm=SUB,topicPerms=Orders=PUB,groupPerms=billing=SUB";
    let mut white_list = Request::of(UpdateGlobalWhiteAddrsConfig);
    white_list.fields.set("globalWhiteAddrs", "127.0.0.1,127.0.0.8");
    vec![request(UpdateAndCreateAclConfig, fields), white_list]
}

/// A user of ACL 2.0 who may send to `Orders`.
pub fn user(name: &str) -> Vec<Request> {
    let user = json!({"username": name, "password": "old-secret", "userType": "Normal"});
    let entry = json!({"resource": "Topic:Orders", "actions": ["Pub"], "decision": "Allow"});
    let acl = json!({"subject": format!("User:{name}"), "policies": [{"entries": [entry]}]});
    vec![
        request(CreateUser, &format!("username={name}")).with_body(user.to_string()),
        request(CreateAcl, &format!("subject=User:{name}")).with_body(acl.to_string()),
    ]
}

/// Makes the connection a member of the producer group `shop`.
pub fn producer() -> Request {
    let heartbeat = json!({"clientID": "shop@1", "producerDataSet": [{"groupName": "shop"}]});
    Request::of(HeartBeat).with_body(heartbeat.to_string())
}

/// A trace that says that `order-b-0-0` was sent.
pub fn trace() -> Request {
    let id = id("order-b-0-0");
    let fields = format!("Pub 1 region shop Orders {id} tag key 127.0.0.1:1 11 1 0 {id} true\u{2}");
    let mut request = send(("RMQ_SYS_TRACE_TOPIC", 0), 0, fields.replace(' ', "\u{1}"));
    request.fields.set("properties", format!("KEYS\u{1}{id}\u{2}"));
    request
}

/// The id of the message with `body`.
pub fn id(body: &str) -> String {
    format!("7F0000010001{:08X}000000000001", crc32fast::hash(body.as_bytes()))
}

pub fn topic(name: &str, queues: u32, attributes: &str) -> Request {
    let fields = format!(
        "topic={name},defaultTopic=TBW102,readQueueNums={queues},writeQueueNums={queues},perm=6,\
         topicFilterType=MULTI_TAG,topicSysFlag=2,order=false"
    );
    let mut request = request(UpdateAndCreateTopic, &fields);
    request.fields.set("attributes", attributes);
    request
}

pub fn group(name: &str, attributes: Value) -> Request {
    let settings = json!({
        "groupName": name,
        "retryMaxTimes": 5,
        "retryQueueNums": 2,
        "consumeBroadcastEnable": false,
        "consumeFromMinEnable": false,
        "consumeTimeoutMinute": 7,
        "notifyConsumerIdsChangedEnable": false,
        "whichBrokerWhenConsumeSlowly": 2,
        "attributes": attributes,
    });
    Request::of(UpdateAndCreateSubscriptionGroup).with_body(settings.to_string())
}

pub fn message(topic: &str, queue: i32, body: &str, properties: &str) -> Request {
    let mut request = send((topic, queue), 0, body.to_owned());
    let common = format!("TAGS\u{1}tag\u{2}KEYS\u{1}key\u{2}UNIQ_KEY\u{1}{}\u{2}", id(body));
    request.fields.set("properties", common + properties);
    request
}

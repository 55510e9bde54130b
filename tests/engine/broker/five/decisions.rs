//! Checks the decisions of ACL 2.0 against tables that hold for Apache 5.5.0 too, except that the
//! requests 29, 30, 5002 and 5003 follow 5.5.1.
//!
//! To run them on another broker, set `RMQ_TEST_ACL_PEER=BROKER:PORT,GRPC:PORT`. It must belong to
//! `DefaultCluster`, and have the super user `root` with the password `root-secret`.

use rmq_protocol::frame::Request;
use rmq_protocol::grpc::calls::{
    AckMessageEntry, AckMessageRequest, EndTransactionRequest, QueryAssignmentRequest,
    QueryRouteRequest, RecallMessageRequest, ReceiveMessageRequest, SendMessageRequest,
    StatusResponse,
};
use rmq_protocol::grpc::shared::{Code, MessageQueue};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_protocol::request::signature::Credentials;
use serde_json::{Value, json};
use tokio::net::TcpStream;

use super::request;
use super::users::{ON, add_user, as_user, root};
use crate::broker::grpc_client::{Client, code, message, resource};
use crate::broker::support::{TestBroker, TestClient};

/// The users of the first two tables, each with its entries.
const USERS: [(&str, &str); 10] = [
    ("none", ""),
    ("pub", "+*=Pub"),
    ("sub", "+*=Sub"),
    ("create", "+*=Create"),
    ("update", "+*=Update"),
    ("delete", "+*=Delete"),
    ("get", "+*=Get"),
    ("notT", "+*=All -Topic:T=All"),
    ("notG", "+*=All -Group:G=All"),
    ("notC", "+*=All -Cluster:DefaultCluster=All"),
];
const ALL: &str = "none pub sub create update delete get notT notG notC";

/// Request codes, and the users that may send them for the topic T and the group G.
const REQUESTS: &[(&[i32], &str)] = &[
    (&[10, 310, 320, 37, 370], "pub notG notC"),
    (&[11, 34, 41, 42, 309, 200_050, 200_051, 200_052, 200_053, 200_054], "sub notC"),
    (&[35, 36], "sub notT notC"),
    (&[12, 29, 30], "sub get notG notC"),
    (&[14], "sub get notC"),
    (&[15], "sub update notC"),
    (&[38], "sub get notT notC"),
    (&[105], "pub sub get notG notC"),
    (&[31, 32, 33, 202, 300, 351], "get notG notC"),
    (&[203, 307, 343, 352], "get notT notC"),
    (&[208, 223, 303, 308, 321, 345, 200_055], "get notC"),
    (&[222, 314, 353], "update notC"),
    (&[323], "update notG notC"),
    (&[207, 5003], "delete notT notC"),
    (&[215, 5002], "delete notG notC"),
    (&[17], "create notG notC"),
    (&[204, 315, 317, 328, 3004, 3005, 3009, 3010], "get notT notG"),
    (&[3001, 3002, 3003, 3006, 3007, 3008], "update notT notG"),
    (&[21, 26, 28, 43, 45, 46, 60, 61, 201, 305, 400, 402, 907], ALL),
];

/// Requests that Apache allows to every user, and the users that rmq allows them to.
const STRICTER: &[(&[i32], &str)] = &[
    (&[361, 200_151], "sub notC"),
    (&[324, 325], "pub notG notC"),
    (&[18], "create notG notC"),
    (&[200, 225, 401], "create update notT notC"),
    (&[25, 306, 316, 329], "update notT notG"),
    (&[50, 51, 53, 54], ""),
];

/// gRPC calls, and the users that may make them.
const CALLS: [(&str, &str); 7] = [
    ("QueryRoute", "pub sub notG notC"),
    ("QueryAssignment", "sub notC"),
    ("SendMessage", "pub notG notC"),
    ("RecallMessage", "pub notG notC"),
    ("EndTransaction", "pub notG notC"),
    ("ReceiveMessage", "sub notC"),
    ("AckMessage", "sub notC"),
];

/// Entries of a user, and whether they let it send to the topic Orders from 127.0.0.1. An entry that
/// begins with `~` is in the default policy.
const ORDER: &[(&str, bool)] = &[
    ("+Topic:Orders=Pub", true),
    ("+Topic:Order=Pub", false),
    ("+Topic:orders=Pub", false),
    ("+Group:Orders=Pub +Namespace:*=All +Cluster:*=All", false),
    ("+Topic:Orders=Sub,Get,List,Create,Update,Delete", false),
    ("+Topic:Ord*=All", true),
    ("+Topic:*=Pub -*=All", true),
    ("-Topic:*=Pub +*=All", false),
    ("+Topic:*=Pub -Topic:O*=Pub", false),
    ("-Topic:O*=Pub +Topic:Or*=Pub", true),
    ("+Topic:O*=Pub -Topic:Or*=Pub", false),
    ("-Topic:Orders*=Pub +Topic:Orders=Pub", true),
    ("+Topic:Orders*=Pub -Topic:Orders=Pub", false),
    ("+Topic:*=Pub -Topic:Orders=Sub", true),
    ("-Topic:Orders=Pub +Topic:Orders=Pub", true),
    ("~+Topic:*=Pub", true),
    ("~+Topic:Orders=Pub -*=All", false),
    ("~-Topic:Orders=Pub +*=All", true),
    ("~+Topic:*=Pub -Topic:Orders=Sub", true),
    ("+Topic:Orders=Pub@127.0.0.1", true),
    ("+Topic:Orders=Pub@10.0.0.1,127.0.0.0/8", true),
    ("+Topic:Orders=Pub@10.0.0.0/8", false),
    ("+Topic:*=Pub -Topic:Orders=Pub@10.0.0.0/8", true),
    ("+Topic:*=Pub -Topic:Orders=Pub@127.0.0.0/24", false),
];

const FIELDS: &str = "topic=T b=T a=P producerGroup=P consumerGroup=G group=G groupName=G queueId=0 \
    queueOffset=0 offset=0 maxMsgNums=1 sysFlag=0 commitOffset=0 suspendTimeoutMillis=0 subVersion=0 key=k \
    maxNum=1 beginTimestamp=0 endTimestamp=1 timestamp=0 defaultTopic=TBW102 readQueueNums=1 \
    writeQueueNums=1 perm=6 topicFilterType=SINGLE_TAG order=false clientID=c clientId=c delayLevel=0 \
    tranStateTableOffset=0 commitLogOffset=0 commitOrRollback=12 msgId=x isForce=false jstackEnable=false \
    srcGroup=S destGroup=G compareGroup=G statsName=a statsKey=b isOrder=false index=0 count=1 \
    invisibleTime=10000 pollTime=0 bornTime=0 initMode=0 extraInfo=x recallHandle=x username=nobody \
    subject=User:nobody defaultTopicQueueNums=1 bornTimestamp=0 flag=0";

fn sample(code: i32) -> Request {
    let queue = json!({"topic": "T", "brokerName": "b", "queueId": 0});
    let group = json!({"groupName": "G"});
    let subscription = json!({"topic": "T", "subString": "*"});
    let body = match code {
        18 => {
            json!({"topicConfigList": [{"topicName": "T", "readQueueNums": 1, "writeQueueNums": 1}]})
        }
        200 => group,
        5002 => json!({"topicList": ["T"]}),
        5003 => json!({"groupNameList": ["G"]}),
        225 => json!({"groupConfigList": [group]}),
        34 => {
            json!({"clientID": "c", "consumerDataSet": [{"groupName": "G", "subscriptionDataSet": [subscription]}]})
        }
        41 | 42 => json!({"consumerGroup": "G", "clientId": "c", "mqSet": [queue]}),
        46 => json!({"clientId": "c", "group": "G", "subscriptionData": subscription}),
        400 | 401 => json!({"topic": "T", "consumerGroup": "G", "mode": "PULL"}),
        200_151 => json!({"acks": [{"c": "G", "t": "T", "r": "0", "b": "AQ=="}]}),
        _ => Value::Null,
    };
    let mut request = request(code, FIELDS);
    if code == 36 {
        // No message is there. rmq would also check the topic of the message.
        request.fields.set("offset", "1");
    }
    request.with_body(if body.is_null() { String::new() } else { body.to_string() })
}

async fn is_allowed(user: &TestClient, request: Request) -> bool {
    let answer = user.call(request).await;
    let is_denial =
        |remark: &str| remark.contains("has no permission to") || remark.contains("only a super");
    answer.response_code() != ResponseCode::NoPermission
        || !answer.remark.as_deref().is_some_and(is_denial)
}

/// The broker under test.
struct Subject {
    broker: String,
    grpc: String,
    own: Option<(TestBroker, tempfile::TempDir)>,
}

impl Subject {
    async fn start() -> Self {
        if let Ok(peer) = std::env::var("RMQ_TEST_ACL_PEER") {
            let (broker, grpc) = peer.split_once(',').unwrap();
            return Self { broker: broker.to_owned(), grpc: grpc.to_owned(), own: None };
        }
        let root = tempfile::tempdir().unwrap();
        // The table has the decisions of Apache 5.5.0. Another test has those that rmq adds by default.
        let broker =
            TestBroker::start(root.path(), &format!("{ON}strictAuthorization=false")).await;
        Self {
            broker: broker.address.clone(),
            grpc: broker.address.clone(),
            own: Some((broker, root)),
        }
    }

    async fn stop(self) {
        if let Some((own, _root)) = self.own {
            own.broker.stop().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_request_and_call_needs_its_right() {
    let subject = Subject::start().await;
    let mut users = Vec::new();
    let mut wrong = Vec::new();
    for (name, entries) in USERS {
        add_user(&subject.broker, name, entries).await;
        users.push((name, as_user(&subject.broker, name)));
    }
    let is_apache = subject.own.is_none();
    let stricter =
        STRICTER.iter().map(|(codes, users)| (*codes, if is_apache { ALL } else { users }));
    for (codes, expected) in REQUESTS.iter().copied().chain(stricter) {
        for code in codes {
            let mut allowed = Vec::new();
            for (name, user) in &users {
                allowed.extend(is_allowed(user, sample(*code)).await.then_some(*name));
            }
            wrong.extend((allowed.join(" ") != expected).then(|| format!("{code}: {allowed:?}")));
        }
    }
    assert_eq!(root(&subject.broker).call(sample(17)).await.response_code(), ResponseCode::Success);
    for (call, expected) in CALLS {
        let mut allowed = Vec::new();
        for (name, _) in USERS {
            let code = make_call(&subject.grpc, call, Some((name, "secret"))).await;
            allowed.extend((!matches!(code, Code::Forbidden | Code::Unauthorized)).then_some(name));
        }
        wrong.extend((allowed.join(" ") != expected).then(|| format!("{call}: {allowed:?}")));
        for stranger in [None, Some(("notC", "wrong")), Some(("nobody", "secret"))] {
            assert_eq!(
                make_call(&subject.grpc, call, stranger).await,
                Code::Unauthorized,
                "{call}"
            );
        }
    }
    assert_eq!(wrong, [""; 0]);
    subject.stop().await;
}

/// A gRPC client of a user, with its name and password.
pub async fn grpc_client(address: &str, user: Option<(&str, &str)>) -> Client {
    let id = format!("client-{}", user.map_or("", |(name, _)| name)).leak();
    let mut client = Client::over(TcpStream::connect(address).await.unwrap(), Some(id)).await;
    client.headers.push(("x-mq-language", "JAVA"));
    if let Some((name, password)) = user {
        client.sign_as(&Credentials::new(name, password));
    }
    client
}

/// Returns the status of a call that is allowed at once or fails for another reason.
async fn make_call(address: &str, name: &str, user: Option<(&str, &str)>) -> Code {
    async fn ask<Q: prost::Message + 'static>(client: &Client, name: &str, request: Q) -> Code {
        let parts: Vec<StatusResponse> = client.call(name, request, None).await.unwrap();
        code(parts.into_iter().find_map(|part| part.status))
    }
    let client = &grpc_client(address, user).await;
    let topic = resource("T");
    let group = resource("G");
    match name {
        "QueryRoute" => ask(client, name, QueryRouteRequest { topic, endpoints: None }).await,
        "QueryAssignment" => {
            ask(client, name, QueryAssignmentRequest { topic, group, endpoints: None }).await
        }
        "SendMessage" => {
            ask(client, name, SendMessageRequest { messages: vec![message("T")] }).await
        }
        "RecallMessage" => {
            ask(client, name, RecallMessageRequest { topic, recall_handle: "x".into() }).await
        }
        "EndTransaction" => {
            ask(client, name, EndTransactionRequest { topic, resolution: 1, ..Default::default() })
                .await
        }
        "AckMessage" => {
            ask(
                client,
                name,
                AckMessageRequest { topic, group, entries: vec![AckMessageEntry::default()] },
            )
            .await
        }
        _ => {
            // Without an invisible time, it is refused instead of waiting.
            let message_queue = Some(MessageQueue { topic, ..MessageQueue::default() });
            ask(client, name, ReceiveMessageRequest { group, message_queue, ..Default::default() })
                .await
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_most_specific_entry_decides() {
    let subject = Subject::start().await;
    let mut wrong = Vec::new();
    for (number, (entries, expected)) in ORDER.iter().enumerate() {
        let name = format!("order{number}");
        add_user(&subject.broker, &name, entries).await;
        let send = request(RequestCode::SendMessage, &FIELDS.replace("=T ", "=Orders "));
        let is_right = is_allowed(&as_user(&subject.broker, &name), send).await == *expected;
        wrong.extend((!is_right).then_some(*entries));
    }
    // A request that needs one of two actions can match two entries only through their resources.
    add_user(&subject.broker, "either", "+Topic:*=Get -Topic:T=Sub").await;
    assert!(!is_allowed(&as_user(&subject.broker, "either"), sample(12)).await);
    assert_eq!(wrong, [""; 0]);
    subject.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn strangers_and_disabled_users_are_refused_with_code_16() {
    let subject = Subject::start().await;
    add_user(&subject.broker, "off", "+*=All").await;
    let disabling =
        request(RequestCode::UpdateUser, "username=off").with_body(r#"{"userStatus":"disable"}"#);
    assert_eq!(root(&subject.broker).call(disabling).await.response_code(), ResponseCode::Success);
    for (user, reason) in [
        (None, "username cannot be null."),
        (Some(("root", "wrong")), "check signature failed."),
        (Some(("stranger", "secret")), "User:stranger is not found."),
        (Some(("off", "secret")), "User:off is disabled."),
    ] {
        let credentials = user.map(|(name, password)| Credentials::new(name, password));
        let answer = TestClient::signing(&subject.broker, credentials)
            .call(request(RequestCode::GetBrokerRuntimeInfo, ""))
            .await;
        assert_eq!(
            (answer.response_code(), answer.remark.as_deref()),
            (ResponseCode::NoPermission, Some(reason))
        );
    }
    subject.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn by_default_lists_need_a_right() {
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), ON).await;
    for (entries, expected) in [
        ("+Topic:T=All +Group:G=All", &[46, 400][..]),
        ("+Topic:*=List", &[21, 305]),
        ("+*=List", &[21, 201, 305, 402]),
        ("+Cluster:*=Get", &[26, 28, 43, 45]),
    ] {
        add_user(&broker.address, "app", entries).await;
        for code in [21, 26, 28, 43, 45, 46, 201, 305, 400, 402] {
            assert_eq!(
                is_allowed(&as_user(&broker.address, "app"), sample(code)).await,
                expected.contains(&code),
                "{entries} {code}"
            );
        }
    }
    broker.broker.stop().await;
}

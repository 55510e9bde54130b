//! Checks that an account with rights to one topic and one group has no access to the topics,
//! groups and messages of other accounts.

use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::heartbeat::{HeartbeatData, ProducerData};
use rmq_protocol::bodies::groups::lock_batch::{LockBatchBody, LockBatchResponse};
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::headers::messages::query::QueryMessageHeader;
use rmq_protocol::headers::messages::transaction::EndTransactionHeader;
use rmq_protocol::headers::offsets::ResetOffsetHeader;
use rmq_protocol::message::received::ReceivedMessage;
use rmq_protocol::message::record::offset_message_id;
use rmq_protocol::names::{
    ClientId, GroupName, MessageQueue, PhysicalOffset, QueueId, QueueOffset, TopicName,
};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_protocol::request::signature::Credentials;
use rmq_util::clock::TimestampMs;

use crate::broker::acl::{Place, refused, send, with};
use crate::broker::support::{TestBroker, TestClient, consumer};
use crate::support::waiting::in_task::until;

/// Topics `mine` and `theirs` with one account and one consumer group each. `BB` belongs to the
/// first account and `Aa` to the second one: names with the same Java hash.
const ACCOUNTS: &str = "
accounts:
- accessKey: my-account
  secretKey: my-secret
  topicPerms: [mine=PUB|SUB, BB=SUB]
  groupPerms: [mine=SUB]
- accessKey: their-account
  secretKey: their-secret
  topicPerms: [theirs=PUB|SUB, Aa=SUB]
  groupPerms: [theirs=SUB]
- accessKey: reader-of-most
  secretKey: reader-secret
  defaultTopicPerm: SUB
  defaultGroupPerm: SUB
  topicPerms: [theirs=DENY]
- accessKey: operator
  secretKey: operator-secret
  admin: true
";

const SCHEDULE: &str = "SCHEDULE_TOPIC_XXXX";
const HALF: &str = "RMQ_SYS_TRANS_HALF_TOPIC";
const NO_TOPIC: &str = "No default permission for topic:theirs";
const NO_GROUP: &str = "No default permission for group:theirs";

struct World {
    broker: TestBroker,
    me: TestClient,
    them: TestClient,
    _place: Place,
}

impl World {
    async fn start() -> Self {
        let place = Place::new(ACCOUNTS);
        let broker = place.start().await;
        for topic in ["mine", "theirs"] {
            broker.broker.topics().create_if_absent(topic, 1, 6, 0).unwrap();
        }
        let me = account(&broker, "my-account", "my-secret");
        let them = account(&broker, "their-account", "their-secret");
        Self { broker, me, them, _place: place }
    }

    async fn end(self) {
        self.broker.broker.stop().await;
    }

    /// Sends a message as the owner of `topic` and returns it as it was stored under `stored_in`.
    async fn sent(&self, topic: &str, stored_in: (&str, i32), properties: &str) -> ReceivedMessage {
        let owner = if topic == "mine" { &self.me } else { &self.them };
        let answer =
            owner.call(send_with(RequestCode::SendMessageV2, topic, "P", properties)).await;
        assert_eq!((answer.response_code(), answer.remark), (ResponseCode::Success, None));
        self.broker.stored(stored_in.0, stored_in.1).pop().unwrap()
    }
}

fn account(broker: &TestBroker, name: &str, secret: &str) -> TestClient {
    TestClient::signing(&broker.address, Some(Credentials::new(name, secret)))
}

fn send_with(code: RequestCode, topic: &str, group: &str, properties: &str) -> Request {
    let mut request = send(code, topic);
    let names = if code == RequestCode::SendMessage || code == RequestCode::SendReplyMessage {
        ["producerGroup", "properties"]
    } else {
        ["a", "i"]
    };
    request.fields.set(names[0], group);
    request.fields.set(names[1], properties);
    request
}

fn view(offset: PhysicalOffset) -> Request {
    with(RequestCode::ViewMessageById, &[("offset", &offset.to_string())])
}

fn accepted(answer: &Frame) {
    assert_eq!(answer.response_code(), ResponseCode::Success, "{:?}", answer.remark);
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_of_others_are_not_read_by_their_place() {
    let world = World::start().await;
    let delayed = "DELAY\u{1}18\u{2}";
    let half = "TRAN_MSG\u{1}true\u{2}PGROUP\u{1}P\u{2}";
    for (place, properties) in [(("", 0), ""), ((SCHEDULE, 17), delayed), ((HALF, 0), half)] {
        for (topic, reader) in [("mine", &world.me), ("theirs", &world.them)] {
            let place = if place.0.is_empty() { (topic, 0) } else { place };
            let message = world.sent(topic, place, properties).await;
            accepted(&reader.call(view(message.physical_offset)).await);
            if topic == "theirs" {
                refused(&world.me.call(view(message.physical_offset)).await, NO_TOPIC);
            }
        }
    }
    // A `REAL_TOPIC` property that the sender has set does not change the owner of the message.
    let forged = world.sent("theirs", ("theirs", 0), "REAL_TOPIC\u{1}mine\u{2}").await;
    refused(&world.me.call(view(forged.physical_offset)).await, NO_TOPIC);
    let retried = world.broker.store("%RETRY%theirs", 0, b"secret", "");
    refused(&world.me.call(view(retried.physical_offset)).await, NO_GROUP);
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_of_others_are_not_copied_to_an_own_group() {
    let mut world = World::start().await;
    let message = world.sent("theirs", ("theirs", 0), "").await;
    let own = world.sent("mine", ("mine", 0), "").await;
    let back = |message: &ReceivedMessage| {
        let offset = message.physical_offset.to_string();
        with(RequestCode::ConsumerSendMsgBack, &[("group", "mine"), ("offset", &offset)])
    };
    world.me.heartbeat(&consumer("me", "mine", &["mine"])).await;
    assert_eq!(world.me.pushed().await.request_code(), RequestCode::NotifyConsumerIdsChanged);
    refused(&world.me.call(back(&message)).await, NO_TOPIC);
    accepted(&world.me.call(back(&own)).await);
    // The broker does not pass the message to a consumer of another account either.
    let store_host = world.broker.address.parse().unwrap();
    let consume = |message: &ReceivedMessage, group: &str| {
        let id = offset_message_id(store_host, message.physical_offset);
        let fields = [("consumerGroup", group), ("clientId", "me"), ("msgId", &id)];
        with(RequestCode::ConsumeMessageDirectly, &fields)
    };
    refused(&world.me.call(consume(&message, "mine")).await, NO_TOPIC);
    refused(&world.me.call(consume(&own, "theirs")).await, NO_GROUP);
    assert!(world.me.heard_nothing().await);
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_query_by_key_finds_messages_of_its_topic_only() {
    let world = World::start().await;
    world.broker.store("Aa", 0, b"secret", "KEYS\u{1}order-1\u{2}");
    let query = |topic: &str| {
        let header = QueryMessageHeader {
            topic: TopicName::from(topic),
            key: "order-1".to_owned(),
            max_num: 32,
            begin_timestamp: TimestampMs(0),
            end_timestamp: TimestampMs(i64::MAX),
            unique_key: None,
        };
        Request::with_header(RequestCode::QueryMessage, &header)
    };
    accepted(&world.them.call(query("Aa")).await);
    let answer = world.me.call(query("BB")).await;
    assert_eq!((answer.response_code(), answer.body()), (ResponseCode::QueryNotFound, &b""[..]));
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_topics_that_hide_messages_are_read_by_name_only() {
    let world = World::start().await;
    let reader = account(&world.broker, "reader-of-most", "reader-secret");
    world.sent("theirs", (SCHEDULE, 17), "DELAY\u{1}18\u{2}").await;
    let pull = |topic: &str, queue: &str| {
        let fields = [
            ("consumerGroup", "any"),
            ("topic", topic),
            ("queueId", queue),
            ("queueOffset", "0"),
            ("maxMsgNums", "1"),
            ("sysFlag", "4"),
            ("subscription", "*"),
        ];
        with(RequestCode::PullMessage, &fields)
    };
    world.sent("mine", ("mine", 0), "").await;
    accepted(&reader.call(pull("mine", "0")).await);
    let reason = format!("No default permission for topic:{SCHEDULE}");
    refused(&reader.call(pull(SCHEDULE, "17")).await, &reason);
    let operator = account(&world.broker, "operator", "operator-secret");
    accepted(&operator.call(pull(SCHEDULE, "17")).await);
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn retries_go_to_groups_one_may_subscribe_as() {
    let world = World::start().await;
    let codes =
        [RequestCode::SendMessage, RequestCode::SendMessageV2, RequestCode::SendBatchMessage];
    for code in codes {
        let retry = send_with(code, "%RETRY%theirs", "mine", "");
        refused(&world.me.call(retry).await, NO_GROUP);
    }
    // A Java consumer whose send-back fails sends the message to the retry topic itself, with a
    // producer group of its own.
    world.me.heartbeat(&consumer("me", "mine", &["mine"])).await;
    for code in [RequestCode::SendMessage, RequestCode::SendMessageV2] {
        let retry = send_with(code, "%RETRY%mine", "CLIENT_INNER_PRODUCER", "");
        accepted(&world.me.call(retry).await);
    }
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_concerns_the_whole_broker_is_for_administrators() {
    let world = World::start().await;
    for code in [
        RequestCode::CleanExpiredConsumeQueue,
        RequestCode::CloneGroupOffset,
        RequestCode::CleanUnusedTopic,
        RequestCode::ResumeCheckHalfMessage,
        RequestCode::DeleteExpiredCommitLog,
    ] {
        let answer = world.me.call(Request::of(code)).await;
        let code = code.code();
        let reason = format!(
            "Need admin permission for request code={code}, but accessKey=my-account is not"
        );
        refused(&answer, &reason);
    }
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn queues_are_locked_for_own_groups_only() {
    let world = World::start().await;
    let lock = |code, group: &str| {
        let queue = MessageQueue { topic: TopicName::from(group), ..MessageQueue::default() };
        let body = LockBatchBody {
            client_id: ClientId::from("client"),
            consumer_group: GroupName::from(group),
            mq_set: vec![queue],
        };
        Request::of(code).with_body(body.encode())
    };
    for code in [RequestCode::LockBatchMq, RequestCode::UnlockBatchMq] {
        refused(&world.me.call(lock(code, "theirs")).await, NO_GROUP);
        accepted(&world.me.call(lock(code, "mine")).await);
    }
    let answer = world.them.call(lock(RequestCode::LockBatchMq, "theirs")).await;
    assert_eq!(LockBatchResponse::decode(answer.body()).unwrap().lock_ok_mq_set.len(), 1);
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_of_other_groups_are_not_commanded() {
    let mut world = World::start().await;
    world.them.heartbeat(&consumer("them", "theirs", &["theirs"])).await;
    assert_eq!(world.them.pushed().await.request_code(), RequestCode::NotifyConsumerIdsChanged);
    world.broker.broker.offsets().commit("theirs", "theirs", QueueId(0), QueueOffset(0));
    let reset = ResetOffsetHeader {
        topic: TopicName::from("theirs"),
        group: GroupName::from("theirs"),
        timestamp: TimestampMs(0),
        is_force: true,
    };
    let group = [("consumerGroup", "theirs"), ("clientId", "them")];
    for (request, reason) in [
        (Request::with_header(RequestCode::InvokeBrokerToResetOffset, &reset), NO_TOPIC),
        (with(RequestCode::InvokeBrokerToGetConsumerStatus, &[("group", "theirs")]), NO_GROUP),
        (with(RequestCode::GetConsumerRunningInfo, &group), NO_GROUP),
    ] {
        refused(&world.me.call(request).await, reason);
    }
    assert!(world.them.heard_nothing().await);
    accepted(
        &world
            .them
            .call(Request::with_header(RequestCode::InvokeBrokerToResetOffset, &reset))
            .await,
    );
    assert_eq!(world.them.pushed().await.request_code(), RequestCode::ResetConsumerClientOffset);
    world.end().await;
}

fn producer(client: &str) -> HeartbeatData {
    HeartbeatData {
        client_id: ClientId::from(client),
        producer_data_set: vec![ProducerData { group_name: GroupName::from("P") }],
        ..HeartbeatData::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_are_ended_by_who_may_publish() {
    let world = World::start().await;
    let half = "TRAN_MSG\u{1}true\u{2}PGROUP\u{1}P\u{2}";
    for (topic, owner) in [("theirs", &world.them), ("mine", &world.me)] {
        let half = world.sent(topic, (HALF, 0), half).await;
        let end = |decision| {
            let header = EndTransactionHeader {
                producer_group: GroupName::from("P"),
                tran_state_table_offset: half.queue_offset,
                commit_log_offset: half.physical_offset,
                commit_or_rollback: decision,
                ..EndTransactionHeader::default()
            };
            Request::with_header(RequestCode::EndTransaction, &header)
        };
        if topic == "theirs" {
            refused(&world.me.call(end(12)).await, NO_TOPIC);
            refused(&world.me.call(end(8)).await, NO_TOPIC);
            assert!(world.broker.stored(topic, 0).is_empty());
        }
        accepted(&owner.call(end(8)).await);
        assert_eq!(world.broker.stored(topic, 0).len(), 1);
    }
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_are_checked_with_who_may_publish() {
    let place = Place::new(ACCOUNTS);
    let properties = "fileReservedTime=1000000\ntransactionCheckInterval=50\ntransactionTimeOut=0\ntransactionCheckMax=1000000\ntransactionMaxUnaskedHours=1000000\n";
    let broker = place.start_with(properties).await;
    broker.broker.topics().create_if_absent("theirs", 1, 6, 0).unwrap();
    let mut me = account(&broker, "my-account", "my-secret");
    let mut them = account(&broker, "their-account", "their-secret");
    me.heartbeat(&producer("me")).await;
    let half = "TRAN_MSG\u{1}true\u{2}PGROUP\u{1}P\u{2}";
    accepted(&them.call(send_with(RequestCode::SendMessageV2, "theirs", "P", half)).await);
    // Only a producer of another account is connected.
    until("two rounds", || broker.stored(HALF, 0).len() > 2).await;
    them.heartbeat(&producer("them")).await;
    assert_eq!(them.pushed().await.request_code(), RequestCode::CheckTransactionState);
    assert!(me.heard_nothing().await);
    broker.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replies_reach_the_account_that_waits() {
    let mut world = World::start().await;
    world.them.heartbeat(&producer("them")).await;
    // Another account connects later with the same client id.
    world.me.heartbeat(&producer("them")).await;
    let reply = |topic: &str| {
        let properties = "REPLY_TO_CLIENT\u{1}them\u{2}CORRELATION_ID\u{1}1\u{2}";
        send_with(RequestCode::SendReplyMessageV2, topic, "P", properties)
    };
    let answer = async {
        let pushed = world.them.pushed().await;
        assert_eq!(pushed.request_code(), RequestCode::PushReplyMessageToClient);
    };
    let replier = account(&world.broker, "my-account", "my-secret");
    // Every account may reply, although none has a right to the topic for replies.
    let request = replier.call(reply("DefaultCluster_REPLY_TOPIC"));
    tokio::select! {
        () = answer => {}
        answer = request => panic!("not pushed: {:?}", answer.remark),
    }
    refused(&replier.call(reply("theirs")).await, NO_TOPIC);
    assert!(world.broker.stored("theirs", 0).is_empty());
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reply_reaches_a_requester_that_has_sent_no_heartbeat() {
    let mut world = World::start().await;
    let properties = "REPLY_TO_CLIENT\u{1}them\u{2}CORRELATION_ID\u{1}1\u{2}";
    let sent = world.them.call(send_with(RequestCode::SendMessageV2, "theirs", "PT", properties));
    assert_eq!(sent.await.response_code(), ResponseCode::Success);

    let replier = account(&world.broker, "my-account", "my-secret");
    let topic = "DefaultCluster_REPLY_TOPIC";
    let reply = replier.call(send_with(RequestCode::SendReplyMessageV2, topic, "P", properties));
    tokio::select! {
        pushed = world.them.pushed() => {
            assert_eq!(pushed.request_code(), RequestCode::PushReplyMessageToClient);
        }
        response = reply => panic!("not pushed: {:?}", response.remark),
    }
    world.end().await;
}

//! Every configuration key that is marked as changeable takes effect without a restart.

use rmq_broker::config::keys::BrokerConfig;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::heartbeat::{CheckClientBody, SubscriptionData};
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::headers::messages::pull::PullMessageResponseHeader;
use rmq_protocol::headers::messages::query::QueryMessageHeader;
use rmq_protocol::headers::messages::send::SendMessageHeader;
use rmq_protocol::headers::topics::TopicHeader;
use rmq_protocol::message::received::decode_records;
use rmq_protocol::names::{QueueId, QueueOffset};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_util::clock::TimestampMs;
use rmq_util::config_keys::When;
use tokio::io::AsyncReadExt;

use crate::broker::flow_control::gated;
use crate::broker::pulls::{header, held, pull};
use crate::broker::registration::{NameServer, registration};
use crate::broker::support::{TestBroker, TestClient, consumer};
use crate::broker::sync_sends::slave_of;
use crate::broker::transactions::{checked, producer};
use crate::support::async_connection::AsyncPeer;
use crate::support::waiting::in_task::until;

/// Keys whose effect another test checks by changing them on a running broker, with the file of
/// that test.
const SEEN_ELSEWHERE: &[(&str, &str)] = &[
    ("advertise", include_str!("registration.rs")),
    ("deleteUnreadWhenDiskFull", include_str!("keeping.rs")),
    ("drainSeconds", include_str!("registration.rs")),
    ("enableTopicMessageTypeCheck", include_str!("five/grpc.rs")),
    ("filterSupportRetry", include_str!("filters.rs")),
    ("gatherMessagesMillis", include_str!("gathering.rs")),
    ("inSyncReplicas", include_str!("../../processes/pairs/mod.rs")),
    ("minInSyncReplicas", include_str!("../../processes/pairs/mod.rs")),
    ("maxLmqConsumeQueueNum", include_str!("lite/mod.rs")),
    ("metricsLabel", include_str!("monitor.rs")),
    ("namesrvAddr", include_str!("five/consumers.rs")),
    ("fetchNamesrvAddrByAddressServer", include_str!("five/consumers.rs")),
    ("rmqAddressServerDomain", include_str!("five/consumers.rs")),
    ("rmqAddressServerSubGroup", include_str!("five/consumers.rs")),
    ("priorityOrderAsc", include_str!("five/consumers.rs")),
    ("monitorEnable", include_str!("monitor.rs")),
    ("osPageCacheBusyTimeOutMills", include_str!("flow_control.rs")),
    ("preferredLeaderId", include_str!("../../processes/group_members.rs")),
    ("slaveAllowList", include_str!("slave_admission.rs")),
    ("storeReplyMessageEnable", include_str!("relays.rs")),
    ("timerMaxDelaySec", include_str!("timers.rs")),
    ("timerWheelEnable", include_str!("timers.rs")),
    ("transactionCheckInterval", include_str!("clocks.rs")),
    ("transactionTimeOut", include_str!("transactions.rs")),
    ("waitTimeMillsInSendQueue", include_str!("flow_control.rs")),
    ("waitTimeMillsInTransactionQueue", include_str!("flow_control.rs")),
];

/// Keys whose effect takes too long, or too many clients, for a test. The source file named here
/// reads the key each time it is used.
const READ_WHERE_USED: &[(&str, &str)] = &[
    ("allAckInSyncStateSet", "pair/upkeep.rs, each period"),
    ("brokerHeartbeatInterval", "pair/upkeep.rs, each announcement"),
    ("controllerAddr", "failover/controllers.rs, each announcement"),
    ("enableLmqQuota", "config/keys.rs, for each new light queue"),
    ("enableMessageBodyEmptyCheck", "grpc/send.rs, each message"),
    ("fetchControllerAddrByDnsLookup", "failover/controllers.rs, each announcement"),
    ("filterDataCleanTimeSpan", "start.rs, each time that filters are saved"),
    ("forceRegister", "register.rs, each period"),
    ("groupDrainSeconds", "drain.rs, at the stop"),
    ("grpcClientConsumerLongPollingBatchSize", "grpc/settings.rs, for each client"),
    ("grpcClientConsumerMaxLongPollingTimeoutMillis", "config/keys.rs, each request"),
    ("grpcClientConsumerMinLongPollingTimeoutMillis", "config/keys.rs, each request"),
    ("grpcClientProducerBackoffInitialMillis", "grpc/settings.rs, for each client"),
    ("grpcClientProducerBackoffMaxMillis", "grpc/settings.rs, for each client"),
    ("grpcClientProducerBackoffMultiplier", "grpc/settings.rs, for each client"),
    ("grpcClientProducerMaxAttempts", "grpc/settings.rs, for each client"),
    ("haMaxTimeSlaveNotCatchup", "pair/upkeep.rs, each period"),
    ("liteTtlCheckInterval", "light/upkeep.rs, each period"),
    ("maxLightQueues", "config/keys.rs, for each new light queue"),
    ("maxLiteSubscriptionCount", "lite/subscribe.rs, each subscription"),
    ("maxLiteTopicSize", "grpc/send.rs, each message"),
    ("maxMessageGroupSize", "grpc/send.rs, each message"),
    ("maxUserPropertySize", "grpc/send.rs, each message"),
    ("minInvisibleTimeMillsForRecv", "grpc/receive.rs, each request"),
    ("minLiteTTl", "light/upkeep.rs, each period"),
    ("registerBrokerTimeoutMills", "register.rs, each registration"),
    ("scrubBytesPerSecond", "repair/mod.rs, each period"),
    ("scrubIntervalHours", "repair/mod.rs, each period"),
    ("userPropertyMaxNum", "grpc/send.rs, each message"),
    ("waitTimeMillsInHeartbeatQueue", "blocking.rs, as waitTimeMillsInSendQueue"),
    ("waitTimeMillsInPullQueue", "blocking.rs, as waitTimeMillsInSendQueue"),
];

/// A running broker and a connection to it.
struct Running {
    broker: TestBroker,
    raw: AsyncPeer,
    _root: tempfile::TempDir,
}

impl Running {
    async fn start(properties: &str) -> Self {
        let root = tempfile::tempdir().unwrap();
        let broker = TestBroker::start(root.path(), properties).await;
        broker.broker.topics().create_if_absent("T", 1, 6, 0);
        let raw = AsyncPeer::connect(&broker.address).await;
        Self { broker, raw, _root: root }
    }

    async fn change(&mut self, text: &str) {
        let request = Request::of(RequestCode::UpdateBrokerConfig).with_body(text.to_owned());
        let answer = self.raw.ask(&request, 1).await;
        assert_eq!(answer.response_code(), ResponseCode::Success, "{text}: {:?}", answer.remark);
        let key = text.split('=').next().unwrap();
        let remark = answer.remark.unwrap();
        assert!(remark.starts_with(&format!("in force: {key}")), "{remark}");
    }

    async fn send(&mut self, topic: &str, properties: &str) -> Frame {
        self.raw.ask(&send(topic, properties), 2).await
    }

    /// Sends three messages with the same keys.
    async fn with_messages(mut self) -> Self {
        for _ in 0..3 {
            assert_eq!(
                self.send("T", "KEYS\u{1}k\u{2}UNIQ_KEY\u{1}k\u{2}WAIT\u{1}false")
                    .await
                    .response_code(),
                ResponseCode::Success
            );
        }
        self.broker.dispatched();
        self
    }

    /// Returns the number of messages in a pull response, and the broker id that it suggests.
    async fn pulled(&mut self) -> (usize, i64) {
        let answer = self.raw.ask(&pull(&header("T", 0)), 3).await;
        let reply: PullMessageResponseHeader = answer.header().unwrap();
        (decode_records(answer.body_bytes()).0.len(), reply.suggest_which_broker_id)
    }

    /// Returns the number of messages that a query by key finds.
    async fn found(&mut self, unique_key: Option<bool>) -> usize {
        let header = QueryMessageHeader {
            topic: "T".into(),
            key: "k".to_owned(),
            max_num: 32,
            begin_timestamp: TimestampMs(0),
            end_timestamp: TimestampMs(i64::MAX),
            unique_key,
        };
        let answer =
            self.raw.ask(&Request::with_header(RequestCode::QueryMessage, &header), 4).await;
        decode_records(answer.body_bytes()).0.len()
    }
}

fn send(topic: &str, properties: &str) -> Request {
    let header = SendMessageHeader {
        producer_group: "P".into(),
        topic: topic.into(),
        default_topic: "TBW102".into(),
        default_topic_queue_nums: 1,
        properties: Some(properties.into()),
        ..SendMessageHeader::default()
    };
    Request::with_short_header(RequestCode::SendMessageV2, &header).with_body(&b"body"[..])
}

fn field(answer: &Frame, name: &str) -> String {
    answer.fields().get(name).unwrap().unwrap_or_default().into_owned()
}

/// Checks the effect of `key` on sends. Returns `false` if the key has none.
async fn changes_sends(key: &str) -> bool {
    let mut running = Running::start("").await;
    match key {
        "brokerPermission" => {
            running.change("brokerPermission=2").await;
            assert_eq!(
                running.raw.ask(&pull(&header("T", 0)), 5).await.response_code(),
                ResponseCode::NoPermission
            );
        }
        "regionId" => {
            running.change("regionId=here").await;
            assert_eq!(field(&running.send("T", "").await, "MSG_REGION"), "here");
        }
        "traceOn" => {
            running.change("traceOn=false").await;
            assert_eq!(field(&running.send("T", "").await, "TRACE_ON"), "false");
            running.send("T", "TRACE_ON\u{1}true").await;
            running.broker.dispatched();
            let stored = running.raw.ask(&pull(&header("T", 0)), 3).await;
            let (messages, _) = decode_records(stored.body_bytes());
            let switches = Vec::from_iter(messages.iter().map(|m| m.property("TRACE_ON")));
            assert_eq!(switches, [Some("false"); 2]);
        }
        "rejectTransactionMessage" => {
            running.change("rejectTransactionMessage=true").await;
            assert_eq!(
                running.send("T", "TRAN_MSG\u{1}true").await.response_code(),
                ResponseCode::NoPermission
            );
        }
        "startAcceptSendRequestTimeStamp" => {
            running.change(&format!("startAcceptSendRequestTimeStamp={}", i64::MAX)).await;
            assert_eq!(running.send("T", "").await.response_code(), ResponseCode::SystemError);
        }
        "autoCreateTopicEnable" => {
            let mut running = Running::start("autoCreateTopicEnable=false\n").await;
            assert_eq!(running.send("New", "").await.response_code(), ResponseCode::TopicNotExist);
            running.change("autoCreateTopicEnable=true").await;
            assert_eq!(running.send("New", "").await.response_code(), ResponseCode::Success);
            running.change("autoCreateTopicEnable=false").await;
            assert_eq!(
                running.send("Newer", "").await.response_code(),
                ResponseCode::TopicNotExist
            );
        }
        "brokerFastFailureEnable" => {
            let root = tempfile::tempdir().unwrap();
            let slow = "brokerFastFailureEnable=false\nwaitTimeMillsInSendQueue=1\n";
            let (broker, gate) = gated(&root, slow).await;
            let raw = AsyncPeer::connect(&broker.address).await;
            let mut running = Running { broker, raw, _root: root };
            assert_eq!(running.send("T", "").await.response_code(), ResponseCode::Success);
            let shut = gate.shut();
            let mut stuck = AsyncPeer::connect(&running.broker.address).await;
            stuck.send(&send("T", ""), 1).await;
            until("a write hangs", || gate.waiting() == 1).await;
            running.change("brokerFastFailureEnable=true").await;
            assert_eq!(running.send("T", "").await.response_code(), ResponseCode::SystemBusy);
            drop(shut);
        }
        _ => return false,
    }
    true
}

/// Checks the effect of `key` on pulls and queries. Returns `false` if the key has none.
async fn changes_reads(key: &str) -> bool {
    let cold = "accessMessageInMemoryMaxRatio=0\n";
    match key {
        "maxTransferBytesOnMessageInMemory" | "maxTransferCountOnMessageInMemory" => {
            let mut running = Running::start("").await.with_messages().await;
            running.change(&format!("{key}=1")).await;
            assert_eq!(running.pulled().await.0, 1);
        }
        "maxTransferBytesOnMessageInDisk" | "maxTransferCountOnMessageInDisk" => {
            let mut running = Running::start(cold).await.with_messages().await;
            running.change(&format!("{key}=1")).await;
            assert_eq!(running.pulled().await.0, 1);
        }
        "slaveReadEnable" => {
            let start = format!("{cold}maxTransferCountOnMessageInDisk=1\n");
            let mut running = Running::start(&start).await.with_messages().await;
            assert_eq!(running.pulled().await.1, 0);
            running.change("slaveReadEnable=true").await;
            assert_eq!(running.pulled().await.1, 1);
        }
        "defaultQueryMaxNum" | "maxMsgsNumBatch" => {
            let mut running = Running::start("").await.with_messages().await;
            let is_unique = Some(key == "defaultQueryMaxNum");
            assert_eq!(running.found(is_unique).await, 3);
            running.change(&format!("{key}=1")).await;
            assert_eq!(running.found(is_unique).await, 1);
        }
        "longPollingEnable" | "shortPollingTimeMills" => {
            // With these settings, the broker holds a pull for an hour, whatever timeout the pull
            // has.
            let start = "longPollingEnable=false\nshortPollingTimeMills=3600000\n";
            let mut running = Running::start(start).await;
            let (value, wait) =
                if key == "longPollingEnable" { ("true", 1) } else { ("1", 60_000) };
            running.change(&format!("{key}={value}")).await;
            let mut held = held("T", 0);
            held.suspend_timeout_millis = wait;
            assert_eq!(
                running.raw.ask(&pull(&held), 5).await.response_code(),
                ResponseCode::PullNotFound
            );
        }
        "offsetCheckInSlave" => {
            let start = "brokerRole=SLAVE\nbrokerId=1\nhaMasterAddress=127.0.0.1:9\n";
            let mut running = Running::start(start).await;
            assert_eq!(
                running.raw.ask(&pull(&header("T", 5)), 5).await.response_code(),
                ResponseCode::PullRetryImmediately
            );
            running.change("offsetCheckInSlave=true").await;
            assert_eq!(
                running.raw.ask(&pull(&header("T", 5)), 5).await.response_code(),
                ResponseCode::PullOffsetMoved
            );
        }
        _ => return false,
    }
    true
}

/// Checks the effect of `key` on groups and their members. Returns `false` if the key has none.
async fn changes_groups(key: &str) -> bool {
    match key {
        "autoCreateSubscriptionGroup" => {
            let mut running = Running::start("autoCreateSubscriptionGroup=false\n").await;
            assert_eq!(
                running.raw.ask(&pull(&header("T", 0)), 5).await.response_code(),
                ResponseCode::SubscriptionGroupNotExist
            );
            running.change("autoCreateSubscriptionGroup=true").await;
            assert_eq!(
                running.raw.ask(&pull(&header("T", 0)), 5).await.response_code(),
                ResponseCode::PullNotFound
            );
        }
        "notifyConsumerIdsChangedEnable" => {
            let mut running = Running::start("notifyConsumerIdsChangedEnable=false\n").await;
            running.change("notifyConsumerIdsChangedEnable=true").await;
            let mut peer = TestClient::new(&running.broker.address);
            peer.heartbeat(&consumer("1", "G", &["T"])).await;
            assert_eq!(peer.pushed().await.request_code(), RequestCode::NotifyConsumerIdsChanged);
        }
        "enablePropertyFilter" => {
            let mut running = Running::start("enablePropertyFilter=false\n").await;
            let subscription_data = SubscriptionData {
                topic: "T".into(),
                sub_string: "a = 1".to_owned(),
                expression_type: "SQL92".to_owned(),
                ..SubscriptionData::default()
            };
            let body =
                CheckClientBody { client_id: "c".into(), group: "G".into(), subscription_data };
            let check = Request::of(RequestCode::CheckClientConfig).with_body(body.encode());
            assert_eq!(running.raw.ask(&check, 5).await.response_code(), ResponseCode::SystemError);
            running.change("enablePropertyFilter=true").await;
            assert_eq!(running.raw.ask(&check, 5).await.response_code(), ResponseCode::Success);
        }
        "flushConsumerOffsetInterval" => {
            let mut running = Running::start("flushConsumerOffsetInterval=3600000\n").await;
            running.broker.broker.offsets().commit("G", "T", QueueId(0), QueueOffset(1));
            running.change("flushConsumerOffsetInterval=1").await;
            let file = running.broker.broker.config().config_file("consumerOffset.json");
            until("the file of the offsets", || file.exists()).await;
        }
        "autoDeleteUnusedStats" => {
            let mut running =
                Running::start("autoDeleteUnusedStats=false\n").await.with_messages().await;
            running.change("autoDeleteUnusedStats=true").await;
            let stats = &running.broker.broker.stats();
            assert!(stats.statistics("", "TOPIC_PUT_NUMS", "T").is_some());
            let header = TopicHeader { topic: "T".into() };
            let delete = Request::with_header(RequestCode::DeleteTopicInBroker, &header);
            assert_eq!(running.raw.ask(&delete, 5).await.response_code(), ResponseCode::Success);
            assert!(stats.statistics("", "TOPIC_PUT_NUMS", "T").is_none());
        }
        "transactionCheckMax" => {
            let start = "fileReservedTime=1000000\ntransactionCheckInterval=20\n\
                         transactionTimeOut=0\ntransactionCheckMax=2147483647\n";
            let mut running = Running::start(start).await;
            // Without a producer, the broker would give the message up because of its age.
            let mut producer = producer(&running.broker).await;
            assert_eq!(
                running.send("T", "TRAN_MSG\u{1}true\u{2}PGROUP\u{1}PG").await.response_code(),
                ResponseCode::Success
            );
            checked(&producer.pushed().await);
            running.change("transactionCheckMax=1").await;
            let store = running.broker.broker.store().clone();
            let given_up = || store.max_offset("TRANS_CHECK_MAX_TIME_TOPIC", QueueId(0)).0 == 1;
            until("giving up", given_up).await;
        }
        _ => return false,
    }
    true
}

/// Checks the effect of `key` on slaves and name servers. Returns `false` if the key has none.
async fn changes_others(key: &str) -> bool {
    let master = "brokerRole=SYNC_MASTER\nslaveTimeout=600000\n";
    match key {
        "slaveTimeout" => {
            let mut running = Running::start(master).await;
            let _slave = slave_of(&running.broker, 0).await;
            running.change("slaveTimeout=1").await;
            assert_eq!(
                running.send("T", "").await.response_code(),
                ResponseCode::FlushSlaveTimeout
            );
        }
        "haSlaveFallbehindMax" => {
            let mut running = Running::start(master).await;
            let _slave = slave_of(&running.broker, 0).await;
            running.change("haSlaveFallbehindMax=1").await;
            assert_eq!(
                running.send("T", "").await.response_code(),
                ResponseCode::SlaveNotAvailable
            );
        }
        "haTransferBatchSize" => {
            let mut running = Running::start(master).await.with_messages().await;
            running.change("haTransferBatchSize=10").await;
            let mut slave = slave_of(&running.broker, 0).await;
            assert_eq!((slave.read_i64().await.unwrap(), slave.read_i32().await.unwrap()), (0, 10));
        }
        "compressedRegister" => {
            let mut server = NameServer::start("127.0.0.1:0", "").await;
            let start = format!("namesrvAddr={}\n", server.address());
            let mut running = Running::start(&start).await;
            running.change("compressedRegister=true").await;
            running.broker.broker.topics().touch();
            while !registration(&server.next().await).0.compressed {}
        }
        _ => return false,
    }
    true
}

/// Returns another valid value for a key that has `value`.
fn another(value: &str) -> String {
    match value {
        "true" => "false".to_owned(),
        "false" | "onlyRead" => "true".to_owned(),
        _ => value.parse::<i64>().map_or_else(|_| format!("{value}x"), |n| format!("{:02}", n + 1)),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_said_to_be_in_force_is() {
    // Each of these limits can still be raised.
    let limits =
        "diskMaxUsedSpaceRatio=94\ndiskSpaceCleanForciblyRatio=99\ndiskSpaceWarningLevelRatio=99";
    let mut running = Running::start(limits).await;
    let mut unseen = Vec::new();
    for key in BrokerConfig::KEYS.iter().filter(|key| key.when == When::Live).map(|key| key.name) {
        if let Some((_, test)) = SEEN_ELSEWHERE.iter().find(|(seen, _)| *seen == key) {
            assert!(test.contains(&format!("\"{key}=")), "{key} is not changed there");
            continue;
        }
        if READ_WHERE_USED.iter().any(|(read, _)| *read == key) {
            continue;
        }
        let store = running.broker.broker.store().clone();
        let before = store.config();
        let config = running.broker.broker.config().clone();
        let mut after = config.as_ref().clone();
        let value = config.value_of(key).unwrap_or_else(|| "0".to_owned());
        assert_eq!(after.set(key, &another(&value)), Ok(()), "{key}");
        if after.store_config() != config.store_config() {
            running.change(&format!("{key}={}", after.value_of(key).unwrap())).await;
            assert_ne!(store.config(), before, "the store does not take {key}");
            assert_eq!(*store.config(), after.store_config(), "{key}");
            continue;
        }
        let is_seen = changes_sends(key).await
            || changes_reads(key).await
            || changes_groups(key).await
            || changes_others(key).await;
        if !is_seen {
            unseen.push(key);
        }
    }
    assert!(unseen.is_empty(), "no test sees that {unseen:?} take effect while the broker runs");
    running.broker.broker.stop().await;
}

//! A broker with a waiting message of each kind and progress of each kind.

use std::path::Path;
use std::sync::Arc;

use rmq_broker::config::start_error::StartError;
use rmq_namesrv::Running;
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::headers::messages::pop::PopMessageResponseHeader;
use rmq_protocol::message::received::{ReceivedMessage, decode_records};
use rmq_protocol::names::QueueId;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_util::clock::TimestampMs;
use tempfile::TempDir;

use crate::broker::five::request;
use crate::broker::lite::client::{self as lite, LiteClient};
use crate::broker::lite::plain;
use crate::broker::replication::start_namesrv;
use crate::broker::support::{TestBroker, TestClient};
use crate::support::gated_disk::{Gate, GatedDisk};
use crate::support::ports::free_port;
use crate::support::requests::{self, commit, committed, create_topic, field, pull, pulled};
use crate::support::waiting::Wait;
use crate::support::waiting::in_task::until;

const HOUR: i64 = 3_600_000;
/// Time for which every message waits.
const WAIT_MS: i64 = 2 * HOUR;
/// Every list of delay levels in these tests begins with `0s`, for [`Shop::finish_round`].
const KEYS: &str = "messageDelayLevel=0s 2h 2h 2h\nmappedFileSizeCommitLog=65536\n\
                    transactionCheckInterval=3600000\n";

/// The queue to which the waiting messages are delivered.
const LATER: (&str, i32) = ("Later", 0);
const RETRIES: (&str, i32) = ("%RETRY%billing", 0);
const ORDERS: (&str, i32) = ("Orders", 0);
const LIGHT_QUEUE: (&str, i32) = ("%LMQ%Devices%a%", 0);
const DEVICE: &str = "%LMQ%fleet";

/// What the clients need for their later requests about the waiting messages.
pub struct Handles {
    recall: String,
    open_transaction: ReceivedMessage,
}

pub struct Shop {
    pub broker: TestBroker,
    peer: TestClient,
    place: Place,
}

/// What stays when the broker restarts.
struct Place {
    root: TempDir,
    clock: Arc<Gate>,
    namesrv: Running,
}

impl Place {
    /// `ROOT` in `keys` stands for the folder of the store.
    async fn start(&self, keys: &str) -> Result<TestBroker, StartError> {
        let root = self.root.path();
        let keys = format!(
            "namesrvAddr={}\n{KEYS}{}{}{}",
            self.namesrv.local_addr(),
            lite::QUICK,
            plain::KEYS,
            keys.replace("ROOT", root.to_str().unwrap())
        );
        TestBroker::try_start(GatedDisk::behind(&self.clock), free_port(), root, &keys, None).await
    }
}

pub fn message(queue: (&str, i32), body: &str, properties: &str) -> Request {
    let mut request = requests::send(queue, 0, body.to_owned());
    let text = format!("TAGS=tag UNIQ_KEY={body} {properties}");
    request.fields.set("properties", text.replace('=', "\u{1}").replace(' ', "\u{2}"));
    request.fields.set("bornTimestamp", TimestampMs::now().0.to_string());
    request
}

pub fn commit_transaction(half: &ReceivedMessage) -> Request {
    let fields = format!(
        "producerGroup=PG tranStateTableOffset={} commitLogOffset={} commitOrRollback=8 msgId={}",
        half.queue_offset,
        half.physical_offset,
        half.message_id()
    );
    request(RequestCode::EndTransaction, &fields)
}

fn sorted_bodies(messages: &[ReceivedMessage]) -> Vec<String> {
    let text = |message: &ReceivedMessage| String::from_utf8(message.body.to_vec()).unwrap();
    let mut bodies = Vec::from_iter(messages.iter().map(text));
    bodies.sort();
    bodies
}

impl Shop {
    pub async fn open(keys: &str) -> Self {
        let root = tempfile::tempdir().unwrap();
        let place = Place { root, clock: Arc::default(), namesrv: start_namesrv().await };
        let broker = place.start(keys).await.unwrap();
        Self { peer: TestClient::new(&broker.address), broker, place }
    }

    pub fn root(&self) -> &Path {
        self.place.root.path()
    }

    pub async fn stop(&self) {
        self.broker.broker.stop().await;
    }

    /// Stops the broker if it runs, and starts it with `keys` on another port.
    pub async fn restart(&mut self, keys: &str) {
        self.try_restart(keys).await.unwrap();
    }

    pub async fn try_restart(&mut self, keys: &str) -> Result<(), StartError> {
        self.stop().await;
        self.broker = self.place.start(keys).await?;
        self.peer = TestClient::new(&self.broker.address);
        Ok(())
    }

    pub async fn ok(&self, request: Request) -> Frame {
        let answer = self.peer.call(request).await;
        assert_eq!(answer.response_code(), ResponseCode::Success, "{:?}", answer.remark);
        answer
    }

    /// The bodies in a queue, in alphabetical order.
    pub fn bodies(&self, (topic, queue): (&str, i32)) -> Vec<String> {
        sorted_bodies(&self.broker.stored(topic, queue))
    }

    /// Appends messages until the commit log begins its next file.
    pub fn fill_log_file(&self) {
        let store = &self.broker.broker.store();
        let file = || store.max_physical_offset().0.unsigned_abs() / store.log_file_size();
        let first = file();
        while file() == first {
            self.broker.store("Padding", 0, &[b'x'; 8000], "");
        }
    }

    /// Needs `fileReservedTime=0`.
    pub async fn delete_first_log_file(&self) {
        let store = &self.broker.broker.store();
        until("the first log file is deleted", || {
            store.clean_by_hand();
            store.min_physical_offset().0 > 0
        })
        .await;
    }

    pub async fn open_transaction(&self, body: &str, properties: &str) -> ReceivedMessage {
        self.ok(message(LATER, body, &format!("TRAN_MSG=true PGROUP=PG {properties}"))).await;
        self.broker.stored("RMQ_SYS_TRANS_HALF_TOPIC", 0).pop().unwrap()
    }

    pub async fn add_waiting_messages(&self) -> Handles {
        self.ok(create_topic(LATER.0)).await;
        self.ok(message(LATER, "level", "DELAY=2")).await;
        self.ok(message(LATER, "last-level", "DELAY=4")).await;

        let timer = format!("TIMER_DELAY_MS={WAIT_MS}");
        self.ok(message(LATER, "timer", &timer)).await;
        let answer = self.ok(message(LATER, "recalled", &timer)).await;
        let recall = answer.fields().get("recallHandle").unwrap().unwrap().to_string();

        let failed = self.broker.store("Failed", 0, b"retry", "").physical_offset;
        self.ok(request(
            RequestCode::ConsumerSendMsgBack,
            &format!("group=billing offset={failed} delayLevel=3"),
        ))
        .await;

        let delayed = self.open_transaction("delayed-commit", "DELAY=2").await;
        self.ok(commit_transaction(&delayed)).await;
        Handles { recall, open_transaction: self.open_transaction("late-commit", "").await }
    }

    /// Adds groups of each kind, each with one finished and one unfinished message.
    pub async fn add_progress(&self) {
        self.ok(create_topic(ORDERS.0)).await;
        for body in ["finished", "unfinished"] {
            self.ok(message(ORDERS, body, "")).await;
        }
        self.broker.dispatched();
        self.ok(commit("pulling", ORDERS, 1)).await;

        let answer = self.ok(pop()).await;
        let reply: PopMessageResponseHeader = answer.header().unwrap();
        let [finished, _] = decode_records(answer.body_bytes()).0.try_into().unwrap();
        let mut ack = request(
            RequestCode::AckMessage,
            "consumerGroup=popping topic=Orders queueId=0 offset=0",
        );
        ack.fields.set("extraInfo", reply.handle_of(&finished, "broker-a").to_string());
        self.ok(ack).await;

        self.ok(create_topic(plain::TOPIC)).await;
        for body in ["finished", "unfinished"] {
            self.ok(plain::listing(&[LIGHT_QUEUE.0], body, "")).await;
        }
        self.broker.dispatched();
        self.ok(commit(DEVICE, LIGHT_QUEUE, 1)).await;

        self.ok(lite::parent(1, "")).await;
        self.ok(lite::group(lite::GROUP, 2, &[])).await;
        let client = LiteClient::connect(&self.broker, "first").await;
        client.send("b0 a0").await;
        client.subscribe(&["a"]).await;
        assert_eq!(client.take(1).await, "a0");
    }

    /// Waits until the delivery has looked at all delay levels and timers since this call.
    pub async fn finish_round(&self) {
        // The second message is delivered in a later round than the first one.
        for _ in 0..2 {
            let end = || self.broker.broker.store().max_offset("Rounds", QueueId(0));
            let before = end();
            self.ok(message(("Rounds", 0), "round", "DELAY=1")).await;
            until("a message without a delay is delivered", || end() > before).await;
        }
    }

    pub async fn pass_waiting_time(&self) {
        self.place.clock.skip(WAIT_MS);
        self.finish_round().await;
    }

    /// Returns when the index of light queues has the message.
    pub async fn add_lite_message(&self) {
        let client = LiteClient::connect(&self.broker, "first").await;
        client.send("c0").await;
        client.subscribe(&["c"]).await;
        assert_eq!(client.take(1).await, "c0");
    }

    /// Lets the time of the waiting messages pass. Each must be delivered then, and not earlier.
    pub async fn check_waiting_messages(&self, handles: &Handles) {
        self.finish_round().await;
        self.ok(request(
            RequestCode::RecallMessage,
            &format!("topic=Later recallHandle={}", handles.recall),
        ))
        .await;

        self.place.clock.skip(WAIT_MS - HOUR / 2);
        self.finish_round().await;
        assert_eq!(self.bodies(LATER), [""; 0], "delivered too early");
        assert_eq!(self.bodies(RETRIES), [""; 0], "retried too early");
        self.ok(commit_transaction(&handles.open_transaction)).await;

        self.place.clock.skip(HOUR / 2);
        self.finish_round().await;
        let all = ["delayed-commit", "last-level", "late-commit", "level", "timer"];
        assert_eq!(self.bodies(LATER), all);
        assert_eq!(self.bodies(RETRIES), ["retry"]);
    }

    /// Each group must get its unfinished message, and no other. Call it when the waiting time has passed.
    pub async fn check_progress(&self) {
        assert_eq!(self.pull_from_committed("pulling", ORDERS).await, ["unfinished"]);
        assert_eq!(self.pull_from_committed(DEVICE, LIGHT_QUEUE).await, ["unfinished"]);

        let popped = decode_records(self.ok(pop()).await.body_bytes()).0;
        assert_eq!(sorted_bodies(&popped), ["unfinished"]);

        let client = LiteClient::connect(&self.broker, "first").await;
        client.subscribe(&["a", "b"]).await;
        assert_eq!(client.take(1).await, "b0");
        assert_eq!(lite::bodies(&client.glance().await), "");
    }

    async fn pull_from_committed(&self, group: &str, queue: (&str, i32)) -> Vec<String> {
        let offset = field(&self.ok(committed(group, queue)).await, "offset").unwrap();
        sorted_bodies(&pulled(&self.ok(pull(group, queue, offset)).await).unwrap().1)
    }

    /// Waits until the index of light queues is current, and returns the end of the light queue.
    pub async fn end_of_light_queue(&self) -> i64 {
        let fields = format!("topic={} queueId=0", LIGHT_QUEUE.0);
        let mut wait = Wait::begin();
        loop {
            let answer = self.peer.call(request(RequestCode::GetMaxOffset, &fields)).await;
            if answer.response_code() == ResponseCode::Success {
                return field(&answer, "offset").unwrap();
            }
            wait.sleep(format!("{:?}", answer.remark)).await;
        }
    }
}

fn pop() -> Request {
    let fields = "consumerGroup=popping topic=Orders queueId=-1 maxMsgNums=32 initMode=0";
    request(RequestCode::PopMessage, &format!("{fields} invisibleTime={WAIT_MS}"))
}

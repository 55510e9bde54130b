//! Lets one write, flush or read fail exactly when the broker needs it. The broker must report the
//! failure, move no progress past the message, and deliver the message when the disk works again.

mod consumers;
mod deliveries;
mod flushes;
mod rescues;
mod transactions;

use std::ops::Deref;
use std::sync::Arc;

use rmq_broker::Broker;
use rmq_protocol::frame::Request;
use rmq_protocol::headers::messages::transaction::EndTransactionHeader;
use rmq_protocol::message::received::{ReceivedMessage, decode_records};
use rmq_protocol::names::QueueId;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_store::Moment;
use rmq_util::clock::TimestampMs;
use tempfile::TempDir;

use crate::broker::damaged_store::flip;
use crate::broker::losses::{FIRST, SMALL, Shop};
use crate::broker::support::{TestBroker, TestClient};
use crate::support::gated_disk::{Fault, Gate, GatedDisk};
use crate::support::requests::{create_group, create_topic, field, request, send};
use crate::support::waiting::in_task::until;

pub const HOUR: i64 = 3_600_000;
/// Properties of a message that is due in an hour.
pub const TIMER: &str = "TIMER_DELAY_SEC\u{1}3600";
pub const LEVEL: &str = "DELAY\u{1}1";
/// Properties of a half message.
const HALF: &str = "TRAN_MSG\u{1}true\u{2}PGROUP\u{1}P";
const HALF_TOPIC: &str = "RMQ_SYS_TRANS_HALF_TOPIC";
const COMMIT: i32 = 8;
const ROLLBACK: i32 = 12;

/// The body of the message that meets the fault.
const ORDER: &str = "the order";
/// The two ways in which an append fails: the write is attempted, or the store refuses it.
const APPEND_FAULTS: [Fault; 2] = [Fault::WritesOf(ORDER), Fault::Full];

/// The broker neither cleans, flushes nor checks transactions unless the test causes that.
const QUIET: &str = "messageDelayLevel=1h\ncleanResourceInterval=3600000\n\
    deleteCommitLogFilesInterval=0\ndeleteConsumeQueueFilesInterval=0\n\
    flushIntervalCommitLog=3600000\ntransactionCheckInterval=3600000\n";

/// The messages of one POP request.
pub struct Popped {
    pub bodies: Vec<String>,
    time: i64,
}

/// A [`Shop`] whose disk and clock the test controls.
pub struct GatedShop {
    shop: Shop,
    gate: Arc<Gate>,
}

impl Deref for GatedShop {
    type Target = Shop;

    fn deref(&self) -> &Shop {
        &self.shop
    }
}

impl GatedShop {
    pub async fn open(more: &str) -> Self {
        let shop = Self::start(tempfile::tempdir().unwrap(), Arc::default(), more).await;
        shop.ok(create_topic("T")).await;
        shop.ok(create_group("g")).await;
        shop
    }

    async fn start(root: TempDir, gate: Arc<Gate>, more: &str) -> Self {
        let disk = GatedDisk::behind(&gate);
        let settings = format!("{SMALL}{QUIET}{more}");
        let running = TestBroker::start_with(&disk, root.path(), &settings, None).await;
        Self { shop: Shop { peer: TestClient::new(&running.address), root, running }, gate }
    }

    /// Stops the broker during the fault, and starts it on a disk that works.
    async fn restart(self) -> Self {
        self.stop().await;
        self.gate.set_fault(None);
        Self::start(self.shop.root, self.gate, "").await
    }

    pub async fn stop(&self) {
        self.broker().stop().await;
    }

    pub fn broker(&self) -> &Broker {
        &self.running.broker
    }

    async fn code_of(&self, request: Request) -> ResponseCode {
        self.peer.call(request).await.response_code()
    }

    fn set_fault(&self, fault: Option<Fault>) {
        self.gate.set_fault(fault);
        // A round of cleaning measures the free space.
        self.clean(12);
    }

    /// Runs a round of cleaning at this hour of the day, and returns the number of deleted log files.
    fn clean(&self, hour: u8) -> usize {
        let moment = Moment { time: TimestampMs::now(), hour };
        tokio::task::block_in_place(|| self.broker().store().clean(moment)).unwrap().log_files
    }

    /// Appends messages until the log has two more files.
    pub fn add_log_files(&self) {
        for _ in 0..3 {
            self.running.store("Filler", 0, &[0; 100_000], "");
        }
    }

    /// Lets the oldest log file expire, and returns whether the broker deletes it.
    pub fn expire_oldest_file(&self) -> bool {
        let start = self.broker().store().min_physical_offset().0;
        let file = std::fs::File::open(self.root.path().join(format!("commitlog/{start:020}")));
        file.unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
        self.clean(4) == 1
    }

    /// Damages or restores the body of a message in the first log file.
    pub fn flip_body(&self, message: &ReceivedMessage) {
        let file = self.root.path().join(format!("commitlog/{:020}", 0));
        flip(&file, message.physical_offset.0 + 88);
    }

    fn failed_appends(&self) -> u64 {
        self.broker().stats().totals().put_failures
    }

    async fn until_an_append_fails(&self) {
        until("an append fails", || self.failed_appends() > 0).await;
    }

    /// Lets time pass, and wakes the delivery of due messages.
    pub fn skip(&self, ms: i64) {
        self.gate.skip(ms);
        self.broker().delay().news.notify_one();
    }

    fn bodies(&self, (topic, id): (&str, i32)) -> Vec<String> {
        self.running.stored(topic, id).iter().map(body_of).collect()
    }

    fn committed(&self, group: &str, topic: &str) -> i64 {
        self.broker().offsets().get(group, topic, QueueId(0)).unwrap_or_default().0
    }

    /// Returns the bodies in the first queue after all waiting messages with these `properties` are
    /// delivered. A last message that is due later shows when that is the case.
    pub async fn delivered(&self, properties: &str) -> Vec<String> {
        const LAST: &str = "last";
        self.skip(1);
        // A broker with the role `SYNC_MASTER` answers without a slave.
        self.ok(message(LAST, &format!("{properties}\u{2}WAIT\u{1}false"))).await;
        self.running.dispatched();
        self.skip(HOUR);
        until("the last message arrives", || self.bodies(FIRST).iter().any(|body| body == LAST))
            .await;
        self.bodies(FIRST).into_iter().filter(|body| body != LAST).collect()
    }

    pub fn store_all(&self, bodies: &[&str]) {
        for body in bodies {
            self.running.store("T", 0, body.as_bytes(), "");
        }
    }

    /// Receives at most `count` messages, which are then invisible for ten minutes.
    pub async fn receive(&self, count: i32) -> Popped {
        let fields = format!(
            "consumerGroup=g,topic=T,queueId=0,maxMsgNums={count},invisibleTime=600000,pollTime=0,\
             bornTime=0,initMode=0"
        );
        let answer = self.peer.call(request(RequestCode::PopMessage, &fields)).await;
        let bodies = decode_records(answer.body_bytes()).0.iter().map(body_of).collect();
        Popped { bodies, time: field(&answer, "popTime").unwrap_or_default() }
    }

    /// Sends a half message, and returns it as it is stored.
    async fn begin_transaction(&self) -> ReceivedMessage {
        self.ok(message(ORDER, HALF)).await;
        self.running.stored(HALF_TOPIC, 0).pop().unwrap()
    }
}

/// Builds a send to the first queue.
pub fn message(body: &str, properties: &str) -> Request {
    let mut request = send(FIRST, 0, body.to_owned());
    request.fields.set("properties", properties);
    request.fields.set("bornTimestamp", TimestampMs::now().to_string());
    request
}

/// Builds the request for a retry of `message` by the group `g`. The level -1 asks for a dead letter.
pub fn send_back(message: &ReceivedMessage, level: i32) -> Request {
    let fields = format!("group=g,offset={},delayLevel={level}", message.physical_offset);
    request(RequestCode::ConsumerSendMsgBack, &fields)
}

fn end_transaction(half: &ReceivedMessage, decision: i32) -> Request {
    let header = EndTransactionHeader {
        producer_group: "P".into(),
        tran_state_table_offset: half.queue_offset,
        commit_log_offset: half.physical_offset,
        commit_or_rollback: decision,
        ..EndTransactionHeader::default()
    };
    Request::with_header(RequestCode::EndTransaction, &header)
}

fn body_of(message: &ReceivedMessage) -> String {
    String::from_utf8(message.body.to_vec()).unwrap()
}

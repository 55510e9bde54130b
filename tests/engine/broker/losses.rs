//! Tests the ledger of losses, and what operators do for a group in trouble.

use std::os::unix::fs::FileExt;

use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::stats::ConsumeStats;
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::names::QueueId;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_store::Moment;
use rmq_util::clock::TimestampMs;
use serde_json::Value;
use tempfile::TempDir;

use crate::broker::replication::{SLAVE, caught_up, slave_of, start_namesrv};
use crate::broker::support::{TestBroker, TestClient, consumer};
use crate::support::requests::{
    commit, committed, create_group, create_topic, field, pull, pulled, purge, request, send,
};
use crate::support::waiting::Wait;
use crate::support::waiting::in_task::until;

pub const FIRST: (&str, i32) = ("T", 0);
pub const SECOND: (&str, i32) = ("T", 1);

/// A broker with the topic `T` and the group `g`.
pub struct Shop {
    pub root: TempDir,
    pub running: TestBroker,
    pub peer: TestClient,
}

const FIRST_FILE: &str = "commitlog/00000000000000000000";
pub const SMALL: &str = "mappedFileSizeCommitLog=131072\ncleanResourceInterval=20\n";

impl Shop {
    pub async fn open(more: &str) -> Self {
        let root = tempfile::tempdir().unwrap();
        let running = TestBroker::start(root.path(), &format!("{SMALL}{more}")).await;
        let shop = Self { peer: TestClient::new(&running.address), root, running };
        shop.ok(create_topic("T")).await;
        shop.ok(create_group("g")).await;
        shop
    }

    pub async fn restart(self, more: &str) -> Self {
        self.running.broker.stop().await;
        let running = self.running.restart(self.root.path(), &format!("{SMALL}{more}")).await;
        Self { peer: TestClient::new(&running.address), root: self.root, running }
    }

    pub async fn ok(&self, request: Request) -> Frame {
        let answer = self.peer.call(request).await;
        assert_eq!(answer.response_code(), ResponseCode::Success, "{:?}", answer.remark);
        answer
    }

    pub async fn fill(&self, queue: (&str, i32), count: usize) {
        for number in 0..count {
            self.ok(send(queue, number, "order".to_owned())).await;
        }
        self.running.dispatched();
    }

    /// Deletes the log file with all messages that were sent so far.
    pub async fn expire(&self) {
        let store = &self.running.broker.store();
        (0..3).for_each(|_| _ = self.running.store("Filler", 0, &[0; 100_000], ""));
        let keep = |hours| {
            Request::of(RequestCode::UpdateBrokerConfig)
                .with_body(format!("fileReservedTime={hours}"))
        };
        self.ok(keep(0)).await;
        let mut wait = Wait::begin();
        while [0, 1]
            .map(QueueId)
            .iter()
            .any(|id| store.min_offset("T", *id) < store.max_offset("T", *id))
        {
            self.ok(Request::of(RequestCode::DeleteExpiredCommitLog)).await;
            wait.sleep("the messages expire").await;
        }
        self.ok(keep(72)).await;
    }

    /// Deletes only the first log file. Returns its content.
    pub fn expire_first_file(&self) -> Vec<u8> {
        self.fill_first_file();
        self.delete_first_file()
    }

    fn fill_first_file(&self) {
        (0..3).for_each(|_| _ = self.running.store("Filler", 0, &[0; 100_000], ""));
    }

    fn delete_first_file(&self) -> Vec<u8> {
        self.running.dispatched();
        let store = &self.running.broker.store();
        let path = self.root.path().join(FIRST_FILE);
        let content = std::fs::read(&path).unwrap();
        std::fs::File::open(&path).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
        tokio::task::block_in_place(|| store.clean(Moment { time: TimestampMs::now(), hour: 4 }))
            .unwrap();
        assert_eq!(store.min_physical_offset().0, content.len() as i64);
        content
    }

    /// Like a failover to a member that has cleaned less.
    pub async fn with_first_file(self, content: &[u8]) -> Self {
        self.running.broker.stop().await;
        std::fs::write(self.root.path().join(FIRST_FILE), content).unwrap();
        std::fs::remove_dir_all(self.root.path().join("consumequeue")).unwrap();
        self.restart("").await
    }

    pub async fn pop(&self, count: i32) -> Frame {
        let fields = format!(
            "consumerGroup=g,topic=T,queueId=0,maxMsgNums={count},invisibleTime=600000,pollTime=0,bornTime=0,initMode=0"
        );
        self.ok(request(RequestCode::PopMessage, &fields)).await
    }

    /// Changes a byte in the body of a message.
    fn damage(&self, (topic, queue): (&str, i32), offset: usize) {
        let at = self.running.stored(topic, queue)[offset].physical_offset.0 as u64;
        let log = std::fs::File::options().write(true).open(self.root.path().join(FIRST_FILE));
        log.unwrap().write_all_at(b"X", at + 90).unwrap();
    }

    /// Starts a slave with the current tables of `master`. Without a name server, it then gets only the log.
    async fn slave_of(master: &Self) -> Self {
        let root = tempfile::tempdir().unwrap();
        master.running.broker.offsets().save();
        std::fs::create_dir(root.path().join("config")).unwrap();
        for table in ["topics.json", "subscriptionGroup.json", "consumerOffset.json"] {
            let [from, to] =
                [&master.root, &root].map(|root| root.path().join("config").join(table));
            std::fs::copy(from, to).unwrap();
        }
        let role = slave_of(&master.running.replication_address());
        let running = TestBroker::start(root.path(), &format!("{SMALL}{role}")).await;
        caught_up(&master.running, &running).await;
        Self { peer: TestClient::new(&running.address), root, running }
    }

    /// Takes three messages, and acknowledges the second.
    async fn finish_second(&self) {
        let popped = field(&self.pop(3).await, "popTime").unwrap();
        let name = &self.running.broker.config().broker_name;
        self.ok(request(RequestCode::AckMessage, &format!("consumerGroup=g,topic=T,queueId=0,offset=1,extraInfo=0 {popped} 600000 0 0 {name} 0 1"))).await;
    }
}

pub async fn survey(peer: &TestClient, group: &str) -> Value {
    let answer =
        peer.call(request(RequestCode::SurveyGroup, &format!("consumerGroup={group}"))).await;
    serde_json::from_slice::<Value>(answer.body()).unwrap()["entries"][0].clone()
}

/// Whether the ledger in the `survey` of a group has the message at `offset`.
pub fn has_loss(survey: &Value, (topic, queue): (&str, i32), offset: i64) -> bool {
    let entries = survey["losses"].as_array().into_iter().flatten();
    let mut ranges =
        entries.filter(|own| own[0] == topic && own[1] == queue).map(|own| &own[2]["offsets"]);
    ranges.any(|range| (range["start"].as_i64()..range["end"].as_i64()).contains(&Some(offset)))
}

/// Waits until the ledger of `g` has these entries. One that is not acknowledged ends with `!`.
pub async fn expect(peer: &TestClient, expected: &[&str]) {
    let mut wait = Wait::begin();
    loop {
        let group = survey(peer, "g").await;
        let losses = group["losses"].as_array().into_iter().flatten().map(|entry| &entry[2]);
        let text = |loss: &Value| {
            format!(
                "{} {}{}",
                loss["messages"],
                loss["cause"].as_str().unwrap(),
                if loss["acknowledged"] == true { "" } else { "!" }
            )
        };
        let found: Vec<_> = losses.map(text).collect();
        if found == expected {
            return;
        }
        wait.sleep(format!("{found:?} is not {expected:?}")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_messages_are_counted_once_and_are_no_lag() {
    let shop = Shop::open("").await;
    shop.fill(FIRST, 10).await;
    shop.fill(SECOND, 2).await;
    shop.ok(commit("g", FIRST, 3)).await;
    shop.expire().await;
    shop.fill(FIRST, 1).await;
    let stats = shop.ok(request(RequestCode::GetConsumeStats, "consumerGroup=g")).await;
    assert_eq!(<ConsumeStats as Body>::decode(stats.body()).unwrap().total_diff(), 1);
    let shop = shop.restart("").await;
    expect(&shop.peer, &["7 expired!", "2 expired!"]).await;
    shop.ok(request(51_124.into(), &format!("group=g,until={}", i64::MAX))).await;
    shop.expire().await;
    let shop = shop.restart("").await;
    expect(&shop.peer, &["7 expired", "1 expired!", "2 expired"]).await;
    shop.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_that_was_acknowledged_out_of_order_is_not_lost() {
    let shop = Shop::open("").await;
    shop.fill(FIRST, 5).await;
    shop.finish_second().await;
    shop.expire().await;
    expect(&shop.peer, &["4 expired!"]).await;
    shop.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_longer_log_takes_back_only_what_the_group_has_not_passed() {
    for (has_passed, ledger) in [(false, &[][..]), (true, &["5 expired!"])] {
        let shop = Shop::open("").await;
        shop.fill(FIRST, 5).await;
        shop.pop(1).await;
        let file = shop.expire_first_file();
        shop.fill(FIRST, 1).await;
        expect(&shop.peer, &["5 expired!"]).await;
        if has_passed {
            shop.pop(1).await;
        }
        let shop = shop.with_first_file(&file).await;
        assert_eq!(shop.running.stored("T", 0).len(), 6);
        expect(&shop.peer, ledger).await;
        shop.running.broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_operators_skip_and_delete_is_recorded_and_reaches_the_slave() {
    let namesrv = start_namesrv().await;
    let names = format!("namesrvAddr={}\n", namesrv.local_addr());
    let shop = Shop::open(&names).await;
    shop.fill(FIRST, 10).await;
    for (offset, ledger) in [(2, &[][..]), (9, &["7 skipped"]), (5, &["3 skipped"])] {
        shop.ok(commit("g", FIRST, offset)).await;
        expect(&shop.peer, ledger).await;
    }
    let mut progress = commit("g", FIRST, 6);
    progress.fields.set("isProgress", "true");
    shop.ok(progress).await;
    shop.ok(request(RequestCode::DeleteTopicInBroker, "topic=T")).await;
    let root = tempfile::tempdir().unwrap();
    let slave = TestBroker::start(root.path(), &format!("{SMALL}{SLAVE}{names}")).await;
    expect(&TestClient::new(&slave.address), &["3 skipped", "4 deleted"]).await;
    slave.broker.stop().await;
    shop.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_in_a_removed_queue_are_lost_until_it_returns() {
    let shop = Shop::open("").await;
    shop.fill(SECOND, 4).await;
    shop.ok(commit("g", SECOND, 1)).await;
    let mut fewer = create_topic("T");
    fewer.fields.set("readQueueNums", "1");
    shop.ok(fewer).await;
    expect(&shop.peer, &["3 stranded!"]).await;
    shop.ok(create_topic("T")).await;
    expect(&shop.peer, &[]).await;
    shop.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_message_is_counted_for_the_group_that_passes_it() {
    let shop = Shop::open("").await;
    shop.fill(FIRST, 3).await;
    shop.damage(FIRST, 1);
    for _ in 0..2 {
        assert_eq!(pulled(&shop.ok(pull("g", FIRST, 1)).await).unwrap().1[0].queue_offset.0, 2);
    }
    expect(&shop.peer, &["1 damaged!"]).await;
    shop.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_oldest_message_is_unblocked_and_its_member_cannot_undo_that() {
    let shop = Shop::open("").await;
    shop.fill(FIRST, 5).await;
    shop.finish_second().await;
    let mut member = TestClient::new(&shop.running.address);
    member.heartbeat(&consumer("one", "g", &["T"])).await;
    member.pushed().await;
    let unblock =
        |offset| request(51_125.into(), &format!("group=g,topic=T,queueId=0,offset={offset}"));
    assert_eq!(shop.peer.call(unblock(2)).await.response_code(), ResponseCode::SystemError);
    shop.ok(unblock(0)).await;
    assert_eq!(shop.peer.call(unblock(0)).await.response_code(), ResponseCode::SystemError);
    assert_eq!(member.pushed().await.request_code(), RequestCode::ResetConsumerClientOffset);
    member.call(commit("g", FIRST, 0)).await;
    assert_eq!(field(&shop.ok(committed("g", FIRST)).await, "offset"), Some(2));
    until("the dead letter is stored", || shop.running.stored("%DLQ%g", 0).len() == 1).await;
    expect(&shop.peer, &["1 unblocked"]).await;
    shop.running.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_promoted_slave_knows_the_losses_that_a_cursor_has_passed() {
    for slave_cleans in [false, true] {
        let master = Shop::open("").await;
        master.fill(FIRST, 5).await;
        master.pop(1).await;
        let slave = Shop::slave_of(&master).await;
        master.ok(purge("topic=T")).await;
        master.fill(FIRST, 1).await;
        master.fill_first_file();
        master.ok(commit("g", FIRST, 5)).await;
        // This acknowledges no loss, but saves the cursor at once.
        master.ok(request(51_124.into(), "group=g,until=0")).await;
        caught_up(&master.running, &slave.running).await;
        if slave_cleans {
            slave.delete_first_file();
        }
        let promoted = slave.restart("").await;
        assert_eq!(field(&promoted.ok(committed("g", FIRST)).await, "offset"), Some(5));
        expect(
            &promoted.peer,
            if slave_cleans { &["5 purged", "1 expired!"] } else { &["5 purged"] },
        )
        .await;
        tokio::join!(promoted.running.broker.stop(), master.running.broker.stop());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_promoted_slave_counts_what_it_has_cleaned_from_a_queue_that_it_did_not_know() {
    let master = Shop::open("").await;
    master.fill(FIRST, 1).await;
    master.ok(commit("g", FIRST, 1)).await;
    let slave = Shop::slave_of(&master).await;
    let mut more = create_topic("T");
    more.fields.set("readQueueNums", "3");
    more.fields.set("writeQueueNums", "3");
    master.ok(more).await;
    master.fill(("T", 2), 4).await;
    master.fill_first_file();
    caught_up(&master.running, &slave.running).await;
    slave.delete_first_file();
    let promoted = slave.restart("").await;
    expect(&promoted.peer, &["4 expired!"]).await;
    tokio::join!(promoted.running.broker.stop(), master.running.broker.stop());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_dead_letter_is_counted_for_its_group_unless_it_was_handled() {
    let letters = ("%DLQ%g", 0);
    let shop = Shop::open("").await;
    shop.fill(FIRST, 3).await;
    for message in shop.running.stored("T", 0) {
        let fields = format!("group=g,offset={},delayLevel=-1", message.physical_offset);
        shop.ok(request(RequestCode::ConsumerSendMsgBack, &fields)).await;
    }
    // `rmq dlq resend` reads as this group, and commits the letters that it has handled.
    shop.ok(commit("TOOLS_CONSUMER", letters, 1)).await;
    shop.damage(letters, 1);
    let answer = shop.ok(pull("TOOLS_CONSUMER", letters, 1)).await;
    assert_eq!(pulled(&answer).unwrap().1[0].queue_offset.0, 2);
    shop.damage(letters, 0);
    shop.ok(pull("TOOLS_CONSUMER", letters, 0)).await;
    expect(&shop.peer, &["1 damaged!"]).await;
    assert!(has_loss(&survey(&shop.peer, "g").await, letters, 1));
    shop.running.broker.stop().await;
}

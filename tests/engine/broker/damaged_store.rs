//! Damages the store of a running or stopped broker. With an intact copy nothing may be lost. Without one,
//! exactly the damaged messages are missing, and the broker names them.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::lists::KvTable;
use rmq_protocol::frame::Request;
use rmq_protocol::message::record::Record;
use rmq_protocol::names::{QueueId, QueueOffset};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_store::{ReadLimits, ReadStatus, Store, tags_hash};
use rmq_util::clock::TimestampMs;
use tempfile::TempDir;

use crate::broker::delays::message;
use crate::broker::pulls::{header, pull};
use crate::broker::replication::{SLAVE, caught_up, start_namesrv};
use crate::broker::support::{TestBroker, TestClient};
use crate::store::disk::MemDisk;
use crate::store::disk::faults::{Calls, Failing};
use crate::store::waiting::append;
use crate::support::stores::{Deaf, Message, small_config};
use crate::support::waiting::Wait;
use crate::support::waiting::in_task::until;

const SMALL: &str = "mappedFileSizeCommitLog=16384\nmappedFileSizeConsumeQueue=400\n";
const COUNT: i64 = 100;

struct Node {
    root: TempDir,
    properties: String,
    running: TestBroker,
}

impl Node {
    async fn start(more: &str) -> Self {
        let root = tempfile::tempdir().unwrap();
        let properties = format!("{SMALL}{more}");
        Self { running: TestBroker::start(root.path(), &properties).await, root, properties }
    }

    async fn stop(&self) {
        self.running.broker.stop().await;
    }

    async fn start_again(self) -> Self {
        Self { running: self.running.restart(self.root.path(), &self.properties).await, ..self }
    }

    fn store(&self) -> &Store {
        self.running.broker.store()
    }

    /// Stores messages in three log files, and returns their log offsets.
    fn fill(&self, numbers: std::ops::Range<i64>) -> Vec<i64> {
        self.running.broker.topics().create_if_absent("T", 4, 6, 0).unwrap();
        let store = |n| self.running.store("T", 0, &body(n), &properties(n)).physical_offset.0;
        let places = numbers.map(store).collect();
        self.running.dispatched();
        places
    }

    fn path(&self, folder: &str, base: i64) -> PathBuf {
        self.root.path().join(format!("{folder}/{base:020}"))
    }

    fn flip_log(&self, at: i64) {
        flip(&self.path("commitlog", at - at % 16384), at % 16384);
    }

    async fn call(&self, kind: RequestCode) {
        let answer = TestClient::new(&self.running.address).call(Request::of(kind)).await;
        assert_eq!(answer.response_code(), ResponseCode::Success, "{:?}", answer.remark);
    }

    /// Waits until the runtime figure `key` has a value for which `holds` is true.
    async fn figures(&self, key: &str, holds: impl Fn(i64) -> bool) -> BTreeMap<String, String> {
        let peer = TestClient::new(&self.running.address);
        let mut wait = Wait::begin();
        loop {
            let mut request = Request::of(RequestCode::GetBrokerRuntimeInfo);
            request.fields.set("damage", "true".to_owned());
            let answer = peer.call(request).await;
            let table = KvTable::decode(answer.body()).unwrap().table;
            if holds(table[key].parse().unwrap()) {
                return table;
            }
            wait.sleep(format!("{key} is {}", table[key])).await;
        }
    }

    async fn scrub(&self) -> BTreeMap<String, String> {
        self.call(RequestCode::ScrubStore).await;
        self.figures("scrubRemainingBytes", |left| left == 0).await;
        self.figures("damagedBytes", |damaged| damaged == 0).await;
        // A repair can start another pass.
        self.figures("scrubRemainingBytes", |left| left == 0).await
    }

    /// Consumes the queue with a tag filter, checks each message, and returns the offsets that never came.
    async fn missing(&self) -> Vec<i64> {
        let mut missing = Vec::from_iter(0..COUNT);
        let mut at = QueueOffset(0);
        until("the consumer reaches the end", || {
            let read = self.store().read("T", QueueId(0), at, &ReadLimits::default(), &|code| {
                code == tags_hash(Some("a"))
            });
            for record in read.records.iter().map(|bytes| Record::decode(bytes).unwrap()) {
                let n = record.queue_offset.0;
                assert_eq!((record.body, record.properties), (&*body(n), &*properties(n)));
                missing.retain(|other| *other != n);
            }
            at = read.next_offset;
            at.0 == COUNT
        })
        .await;
        missing
    }
}

fn body(number: i64) -> Vec<u8> {
    format!("{number:x>300}").into_bytes()
}

fn properties(number: i64) -> String {
    format!("TAGS\u{1}a\u{2}KEYS\u{1}k{number}")
}

pub fn flip(path: &Path, at: i64) {
    let byte = fs::read(path).unwrap()[at as usize] ^ 1;
    File::options().write(true).open(path).unwrap().write_all_at(&[byte], at as u64).unwrap();
}

fn truncate(path: &Path, len: u64) {
    File::options().write(true).open(path).unwrap().set_len(len).unwrap();
}

/// A name server, and a master and its slave with the same messages.
async fn pair() -> (impl Sized, Node, Node, Vec<i64>) {
    let namesrv = start_namesrv().await;
    let names = format!("namesrvAddr={}\n", namesrv.local_addr());
    let master = Node::start(&names).await;
    let slave = Node::start(&format!("{SLAVE}{names}")).await;
    let mut places = master.fill(0..1);
    caught_up(&master.running, &slave.running).await;
    places.extend(master.fill(1..COUNT));
    caught_up(&master.running, &slave.running).await;
    let health = master.root.path().join("health");
    until("the master notes its slave", || {
        fs::read_to_string(&health).is_ok_and(|text| text.contains("\"copies\":1"))
    })
    .await;
    (namesrv, master, slave, places)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_broker_names_exactly_the_damaged_messages() {
    let node = Node::start("").await;
    let places = node.fill(0..COUNT);
    // A property, a length and a body.
    [places[8] - 1, places[8] + 2, places[70] + 200].into_iter().for_each(|at| node.flip_log(at));
    assert_eq!(
        node.scrub().await["lostMessagesAt"],
        "T queue 0 offsets 7 to 8; T queue 0 offset 70"
    );
    assert_eq!(node.missing().await, [7, 8, 70]);
    let kept = fs::read_dir(node.root.path().join("damaged"))
        .unwrap()
        .map(|file| file.unwrap().metadata().unwrap().len());
    assert_eq!(kept.sum::<u64>() as i64, places[9] - places[7] + places[71] - places[70]);

    node.stop().await;
    fs::remove_file(node.root.path().join("health")).unwrap();
    fs::remove_dir_all(node.root.path().join("consumequeue")).unwrap();
    let node = node.start_again().await;
    assert_eq!(node.scrub().await["lostMessages"], "3");
    assert_eq!(node.missing().await, [7, 8, 70]);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn master_and_slave_repair_each_other_and_lose_only_what_both_lack() {
    let (_namesrv, master, slave, places) = pair().await;
    [10, 11].into_iter().for_each(|n| master.flip_log(places[n] + 60));
    [11, 12].into_iter().for_each(|n| slave.flip_log(places[n] + 200));
    for node in [&master, &slave] {
        assert_eq!(node.missing().await, [11]);
        assert_eq!(node.scrub().await["repairedBytes"], (places[11] - places[10]).to_string());
    }
    tokio::join!(master.stop(), slave.stop());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_master_gets_its_lost_log_files_back() {
    let (_namesrv, mut master, slave, _) = pair().await;
    for is_all in [false, true] {
        master.stop().await;
        fs::remove_file(master.path("commitlog", 16384)).unwrap();
        truncate(&master.path("commitlog", 32768), 1000);
        if is_all {
            for folder in ["commitlog", "consumequeue"] {
                fs::remove_dir_all(master.root.path().join(folder)).unwrap();
            }
        }
        master = master.start_again().await;
        assert_eq!(master.missing().await, [0; 0]);
        assert_eq!(master.scrub().await["lostMessages"], "0");
    }
    until("the master accepts messages", || master.store().refusal().is_none()).await;
    assert_eq!(master.running.store("T", 0, b"next", "").queue_offset.0, COUNT);
    caught_up(&master.running, &slave.running).await;
    tokio::join!(master.stop(), slave.stop());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_file_is_repaired_without_its_checksums_and_queue_entries() {
    for base in [16384, 32768] {
        let (_namesrv, master, slave, _) = pair().await;
        master.stop().await;
        for folder in ["commitlog", "checksums"] {
            truncate(&master.path(folder, base), 0);
        }
        fs::remove_dir_all(master.root.path().join("consumequeue")).unwrap();
        let master = master.start_again().await;
        assert_eq!(master.missing().await, [0; 0], "file {base}");
        assert_eq!(master.scrub().await["lostMessages"], "0");
        tokio::join!(master.stop(), slave.stop());
    }
}

/// A power cut can take checksums and pages of a queue, which then say nothing about a copy.
#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_queue_entry_does_not_outweigh_an_intact_copy() {
    for (log_file, queue_file) in [(16384, 800), (32768, 1600)] {
        let (_namesrv, master, slave, _) = pair().await;
        master.stop().await;
        for folder in ["commitlog", "checksums"] {
            truncate(&master.path(folder, log_file), 0);
        }
        let entries = master.path("consumequeue/T/0", queue_file);
        File::options().write(true).open(&entries).unwrap().write_all_at(&[0; 60], 100).unwrap();
        if log_file == 16384 {
            // The log offset in another entry.
            flip(&entries, 247);
        }
        let master = master.start_again().await;
        assert_eq!(master.missing().await, [0; 0], "file {log_file}");
        assert_eq!(master.scrub().await["lostMessages"], "0");
        tokio::join!(master.stop(), slave.stop());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_file_that_ends_inside_an_entry_costs_no_message() {
    let mut node = Node::start("").await;
    node.running.broker.topics().create_if_absent("T", 4, 6, 0).unwrap();
    for _ in 0..30 {
        node.running.store("T", 0, b"body", "TAGS\u{1}ordered");
    }
    node.running.dispatched();
    for (base, len) in [(0, 57), (0, 59), (400, 18), (400, 59)] {
        node.stop().await;
        truncate(&node.path("consumequeue/T/0", base), len);
        node = node.start_again().await;
        let mut count = 0;
        let mut at = QueueOffset(0);
        until("the consumer reaches the end", || {
            let is_wanted = |code| code == tags_hash(Some("ordered"));
            let read = node.store().read("T", QueueId(0), at, &ReadLimits::default(), &is_wanted);
            count += read.records.len();
            at = read.next_offset;
            at.0 == 30
        })
        .await;
        assert_eq!(count, 30, "file {base} with {len} bytes");
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn consumers_wait_for_a_slave_that_is_down_until_it_returns_or_an_operator_decides() {
    let (_namesrv, master, mut slave, places) = pair().await;
    for (number, returns) in [(20, true), (30, false)] {
        slave.stop().await;
        master.flip_log(places[number] + 200);
        let answer =
            TestClient::new(&master.running.address).call(pull(&header("T", number as i64))).await;
        assert!(
            answer.response_code() == ResponseCode::SystemError
                && answer.remark.as_ref().unwrap().contains("waits for a repair"),
            "{:?}",
            answer.remark
        );
        if returns {
            slave = slave.start_again().await;
        } else {
            master.call(RequestCode::SkipDamaged).await;
        }
        assert_eq!(master.missing().await, if returns { vec![] } else { vec![30] });
    }
    master.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_page_that_cannot_be_read_does_not_end_the_process() {
    let (_namesrv, master, slave, _) = pair().await;
    // Like a bad sector, this makes the system send SIGBUS to a reader of the mapping.
    truncate(&master.path("commitlog", 0), 4096);
    assert_eq!(master.missing().await, [0; 0]);
    tokio::join!(master.stop(), slave.stop());
}

#[tokio::test(flavor = "multi_thread")]
async fn no_bit_of_a_queue_entry_costs_a_message() {
    let node = Node::start("").await;
    node.fill(0..COUNT);
    let node = node.start_again().await;
    let path = node.path("consumequeue/T/0", 400);
    let next = node.path("consumequeue/T/0", 800);
    let intact = fs::read(&path).unwrap();
    fs::remove_file(&next).unwrap();
    // Another byte in each of the 20 entries.
    (0..20).for_each(|entry| flip(&path, 21 * entry));
    assert_eq!(node.missing().await, [0; 0]);
    assert_eq!(node.scrub().await["lostMessages"], "0");
    assert_eq!(fs::read(&path).unwrap(), intact);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tags_code_that_looks_like_the_address_of_an_extension_is_mended() {
    const SIGN_OF_SECOND_CODE: u64 = 32;
    let node = Node::start("").await;
    node.fill(0..COUNT);
    let node = node.start_again().await;
    let path = node.path("consumequeue/T/0", 400);
    let intact = fs::read(&path).unwrap();
    let file = File::options().write(true).open(&path).unwrap();
    file.write_all_at(&[0x80], SIGN_OF_SECOND_CODE).unwrap();
    assert_eq!(node.missing().await, [0; 0]);
    node.scrub().await;
    assert_eq!(fs::read(&path).unwrap(), intact);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn index_and_checksums_are_made_again() {
    let node = Node::start("").await;
    node.fill(0..COUNT);
    node.stop().await;
    let sums = node.path("checksums", 32768);
    let intact = fs::read(&sums).unwrap();
    flip(&sums, 33);
    truncate(
        &fs::read_dir(node.root.path().join("index")).unwrap().next().unwrap().unwrap().path(),
        50,
    );
    let node = node.start_again().await;
    assert_eq!(node.scrub().await["lostMessages"], "0");
    assert_eq!(fs::read(&sums).unwrap(), intact);
    let finds = |n| {
        node.store()
            .query_index("T", &format!("k{n}"), 9, TimestampMs(0), TimestampMs(i64::MAX))
            .0
            .records
            .len()
            == 1
    };
    until("all keys are found", || (0..COUNT).all(finds)).await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_index_file_is_made_again_after_damage_outside_its_chains() {
    const END_TIME: i64 = 8;
    const UNUSED_ENTRY: i64 = 40 + 50 * 4;
    // A time begins with the bytes 0, 0, 1, so these flips make it too late and too early.
    for at in [END_TIME + 1, END_TIME + 2, UNUSED_ENTRY + 9] {
        let node = Node::start("maxHashSlotNum=50\nmaxIndexNum=400\n").await;
        node.fill(0..COUNT);
        node.stop().await;
        let folder = node.root.path().join("index");
        let file = || Some(fs::read_dir(&folder).unwrap().next()?.unwrap().path());
        let damaged = file().unwrap();
        let intact = fs::read(&damaged).unwrap();
        let node = node.start_again().await;
        node.scrub().await;
        node.stop().await;
        assert!(damaged.exists(), "an intact file is removed");

        flip(&damaged, at);
        let node = node.start_again().await;
        node.scrub().await;
        assert!(!damaged.exists(), "damage at {at} is not found");
        let is_intact = |path| fs::read(path).unwrap() == intact;
        until("the file is made again", || file().is_some_and(is_intact)).await;
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_checksum_of_a_blank_record_is_made_again() {
    let node = Node::start("").await;
    node.fill(0..COUNT);
    node.stop().await;
    let full_files = [0, 16384].map(|base| node.path("checksums", base));
    let read = || full_files.each_ref().map(|path| fs::read(path).unwrap());
    let intact = read();
    flip(&full_files[0], intact[0].len() as i64 - 1);
    fs::remove_file(&full_files[1]).unwrap();
    let node = node.start_again().await;
    node.scrub().await;
    assert_eq!(read(), intact);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_log_file_replaces_lost_messages() {
    restore_after_loss_of(&[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_log_file_needs_no_checksums() {
    restore_after_loss_of(&["checksums"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_log_file_needs_no_checksums_and_no_queue_entries() {
    restore_after_loss_of(&["checksums", "consumequeue"]).await;
}

/// A single broker loses the content of a log file and `folders`. Later it gets only the log file back.
async fn restore_after_loss_of(folders: &[&str]) {
    for kept_len in [0, 1000] {
        let node = Node::start("").await;
        node.fill(0..COUNT);
        node.stop().await;
        let path = node.path("commitlog", 16384);
        let backup = fs::read(&path).unwrap();
        truncate(&path, kept_len);
        for folder in folders {
            fs::remove_dir_all(node.root.path().join(folder)).unwrap();
        }
        let node = node.start_again().await;
        node.scrub().await;
        assert!(!node.missing().await.is_empty());
        // This pass finds the records that have replaced the messages.
        node.scrub().await;
        node.stop().await;

        fs::write(&path, &backup).unwrap();
        let node = node.start_again().await;
        node.scrub().await;
        assert!(fs::read(&path).unwrap() == backup, "overwritten; {kept_len} bytes were kept");
        assert_eq!(node.missing().await, [0; 0], "{kept_len} bytes were kept");
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_format_is_not_taken_for_a_newer_one() {
    let node = Node::start("").await;
    node.fill(0..COUNT);
    node.stop().await;
    let path = node.root.path().join("rmq.format");
    let intact = fs::read(&path).unwrap();
    fs::write(&path, [b"6", &intact[1..]].concat()).unwrap();
    let node = node.start_again().await;
    assert!(node.missing().await.is_empty());
    assert_eq!(fs::read(&path).unwrap(), intact);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_oldest_log_files_may_be_removed_by_hand() {
    let node = Node::start("cleanResourceInterval=50\n").await;
    let places = node.fill(0..COUNT);
    fs::remove_file(node.path("commitlog", 16384)).unwrap();
    until("the file is written again", || node.path("commitlog", 16384).exists()).await;
    fs::remove_file(node.path("commitlog", 0)).unwrap();
    until("the file is closed", || node.store().min_physical_offset().0 == 16384).await;
    fs::remove_file(node.path("commitlog", 32768)).unwrap();
    until("sends are refused", || node.store().refusal().is_some()).await;
    let node = node.start_again().await;
    assert_eq!(
        node.missing().await,
        Vec::from_iter((0..COUNT).filter(|n| places[*n as usize] < 16384))
    );
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_timer_message_keeps_its_time_and_waits_for_its_repair() {
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), "").await;
    let due = format!("TIMER_DELIVER_MS\u{1}{}", TimestampMs::now().0 + 3_600_000);
    assert_eq!(
        TestClient::new(&broker.address).call(message(&due)).await.response_code(),
        ResponseCode::Success
    );
    broker.broker.stop().await;
    let file = |folder: &str| root.path().join(format!("{folder}/{:020}", 0));
    flip(&file("consumequeue/rmq_sys_wheel_timer/0"), 13);
    flip(&file("commitlog"), 88);
    let (running, clock) = TestBroker::start_gated(root.path(), "brokerRole=SYNC_MASTER\n").await;
    clock.skip(3_600_000);
    let log = file("commitlog");
    let node = Node { root, properties: String::new(), running };
    node.figures("damagedBytes", |damaged| damaged > 0).await;
    flip(&log, 88);
    until("the message is delivered", || node.store().max_offset("T", QueueId(3)).0 == 1).await;
    node.stop().await;
}

#[test]
fn a_failed_open_or_read_moves_no_reader() {
    let disk = MemDisk::new(false);
    let failing = Arc::new(Failing::default());
    disk.set_hook(failing.clone());
    let config = small_config(Path::new("/var/store"));
    let open = || Store::open_on(Arc::new(disk.clone()), config.clone(), Arc::new(Deaf)).unwrap();
    let store = open();
    append(&store, &config, &Vec::from_iter((0..10).map(|n| Message::new("T", 0, body(n)))));
    store.close().unwrap();
    for calls in [Calls::Opens, Calls::Reads] {
        let store = open();
        let read =
            || store.read("T", QueueId(0), QueueOffset(3), &ReadLimits::default(), &|_| true);
        failing.begin(calls, 1.0, 0);
        assert_eq!((read().status, read().next_offset.0), (ReadStatus::OffsetFoundNull, 3));
        assert!(store.offset_by_time("T", QueueId(0), TimestampMs(0)).is_err());
        failing.end();
        assert_eq!(read().records.len(), 7);
        store.close().unwrap();
    }
}

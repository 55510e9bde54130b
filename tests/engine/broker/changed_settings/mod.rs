//! Restarts a broker with other values of the keys on which stored data depends. Waiting messages and
//! the progress of consumer groups must keep their meaning. `five/changed_settings.rs` does the same for
//! stores of Apache 5.

mod shop;

use std::fs;

use self::shop::{Handles, Shop, commit_transaction, message};
use crate::broker::replication::{caught_up, slave_of};
use crate::broker::transactions::{checked, producer};

const SHORTER_LEVELS: &str = "messageDelayLevel=0s 1m 1m 1m";
const LONGER_LEVELS: &str = "messageDelayLevel=0s 9h 9h 9h";
const FEWER_LEVELS: &str = "messageDelayLevel=0s";
const EXTENDED: &str = "enableConsumeQueueExt=true\nmappedFileSizeConsumeQueueExt=128";

/// What happens between the run with the old values and the run with the new ones.
enum Between {
    Nothing,
    /// The store is left as after a kill before the first checkpoint, so that all queues are written again.
    Kill,
    /// The broker runs with these keys.
    Run(&'static str),
    /// The broker does not start with this key.
    Refused(&'static str),
}

use Between::{Kill, Nothing, Refused, Run};

/// Makes a test of each row `name: old keys, between, new keys;`.
macro_rules! changes {
    ($($name:ident: $old:expr, $between:expr, $new:expr;)*) => {$(
        #[tokio::test(flavor = "multi_thread")]
        async fn $name() {
            everything_keeps_its_meaning($old, $between, $new).await;
        }
    )*};
}

changes! {
    shorter_delay_levels: "", Nothing, SHORTER_LEVELS;
    shorter_delay_levels_after_a_kill: "", Kill, SHORTER_LEVELS;
    shorter_delay_levels_for_one_run: "", Run(SHORTER_LEVELS), "";
    longer_delay_levels: "", Nothing, LONGER_LEVELS;
    longer_delay_levels_after_a_kill: "", Kill, LONGER_LEVELS;
    fewer_delay_levels: "", Nothing, FEWER_LEVELS;
    fewer_delay_levels_after_a_kill: "", Kill, FEWER_LEVELS;
    timers_off: "", Nothing, "timerWheelEnable=false\ntimerMaxDelaySec=1";
    other_timer_files: "", Nothing, "timerPrecisionMs=100\nmappedFileSizeTimerLog=4096";
    stricter_transactions: "", Nothing,
        "transactionCheckMax=1\ntransactionTimeOut=0\ntransactionCheckInterval=100\nrejectTransactionMessage=true";
    smaller_messages: "", Nothing, "maxMessageSize=5";
    other_names: "", Nothing, "brokerName=broker-z\nbrokerClusterName=Other\nregionId=north";
    other_role_and_flush: "", Run("brokerRole=SLAVE\nbrokerId=1"), "flushDiskType=SYNC_FLUSH";
    light_queues_off_for_one_run: "", Run("enableLmq=false\nenableMultiDispatch=false"), "";
    fewer_light_queues: "", Nothing, "maxLightQueues=1";
    queue_extensions_on: "", Nothing, EXTENDED;
    queue_extensions_off: EXTENDED, Nothing, "mappedFileSizeConsumeQueueExt=4096";
    index_off: "", Nothing, "messageIndexEnable=false";
    index_on: "messageIndexEnable=false", Nothing, "";
    other_index_slots_in_files_of_the_same_size: "", Nothing, "maxHashSlotNum=1000\nmaxIndexNum=1900";
    other_log_folder: "", Nothing, "storePathCommitLog=ROOT/other";
    other_log_folder_for_one_run: "", Run("storePathCommitLog=ROOT/other"), "";
    one_log_folder_more: "", Nothing, "storePathCommitLog=ROOT/commitlog,ROOT/other";
    without_the_folder_of_the_oldest_file: "storePathCommitLog=ROOT/a,ROOT/b", Nothing, "storePathCommitLog=ROOT/b";
    without_the_folder_of_the_newest_file: "storePathCommitLog=ROOT/a,ROOT/b", Nothing, "storePathCommitLog=ROOT/a";
    other_log_file_size: "", Refused("mappedFileSizeCommitLog=131072"), "";
    other_queue_file_size: "", Refused("mappedFileSizeConsumeQueue=12000"), "";
    other_extension_file_size: EXTENDED,
        Refused("mappedFileSizeConsumeQueueExt=256\nenableConsumeQueueExt=true"), EXTENDED;
    other_index_file_size: "", Refused("maxHashSlotNum=1000"), "";
}

/// The waiting messages are in the first log file, and the progress in the second one.
async fn filled(shop: &Shop) -> Handles {
    let handles = shop.add_waiting_messages().await;
    shop.fill_log_file();
    shop.add_progress().await;
    handles
}

async fn everything_keeps_its_meaning(old: &str, between: Between, new: &str) {
    let mut shop = Shop::open(old).await;
    let handles = filled(&shop).await;
    shop.stop().await;

    match between {
        Nothing => {}
        Kill => {
            fs::write(shop.root().join("abort"), "").unwrap();
            fs::remove_file(shop.root().join("checkpoint")).unwrap();
        }
        Run(keys) => {
            shop.restart(keys).await;
            if !shop.broker.broker.config().is_slave() {
                shop.finish_round().await;
            }
        }
        Refused(keys) => {
            let refusal = shop.try_restart(keys).await.unwrap_err().to_string();
            assert!(refusal.contains(keys.split('=').next().unwrap()), "{refusal}");
        }
    }

    shop.restart(new).await;
    shop.check_waiting_messages(&handles).await;
    shop.check_progress().await;
    shop.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_promoted_slave_with_other_delay_levels_delivers_at_the_time_of_the_master() {
    for levels in [SHORTER_LEVELS, LONGER_LEVELS, FEWER_LEVELS] {
        let master = Shop::open("").await;
        let role = slave_of(&master.broker.replication_address());
        let mut slave = Shop::open(&format!("{role}{levels}")).await;
        let handles = master.add_waiting_messages().await;
        caught_up(&master.broker, &slave.broker).await;
        master.stop().await;

        slave.restart(levels).await;
        slave.check_waiting_messages(&handles).await;
        slave.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rescued_messages_keep_the_delay_with_which_they_were_stored() {
    let mut shop = Shop::open("").await;
    let handles = filled(&shop).await;
    shop.restart(&format!("{LONGER_LEVELS}\nfileReservedTime=0")).await;
    shop.delete_first_log_file().await;
    shop.check_waiting_messages(&handles).await;
    shop.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_messages_of_a_shortened_level_do_not_wait_behind_the_old_ones() {
    const QUEUE: (&str, i32) = ("Soon", 0);
    let mut shop = Shop::open("").await;
    shop.ok(message(QUEUE, "old", "DELAY=2")).await;
    // Apache and earlier releases store no delay in the record.
    let without_delay = "DELAY\u{1}2\u{2}REAL_TOPIC\u{1}Soon\u{2}REAL_QID\u{1}0";
    shop.broker.store("SCHEDULE_TOPIC_XXXX", 1, b"older", without_delay);

    shop.restart("messageDelayLevel=0s 0s").await;
    shop.ok(message(QUEUE, "new", "DELAY=2")).await;
    shop.finish_round().await;
    assert_eq!(shop.bodies(QUEUE), ["new"]);

    shop.pass_waiting_time().await;
    assert_eq!(shop.bodies(QUEUE), ["new", "old", "older"]);
    shop.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_index_gets_the_messages_that_were_stored_while_it_was_off() {
    let mut shop = Shop::open("").await;
    shop.ok(message(("Early", 0), "indexed", "")).await;
    shop.restart("messageIndexEnable=false").await;
    let handles = shop.add_waiting_messages().await;

    // A recall finds its message in the index.
    shop.restart("scrubBytesPerSecond=0").await;
    shop.check_waiting_messages(&handles).await;
    shop.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_short_retention_of_log_files_gives_up_no_young_transaction() {
    let mut shop = Shop::open("").await;
    let half = shop.open_transaction("young", "").await;
    let checks = "transactionTimeOut=0\ntransactionCheckInterval=20\ntransactionCheckMax=1000000";
    shop.restart(&format!("fileReservedTime=0\n{checks}")).await;

    let mut producer = producer(&shop.broker).await;
    assert_eq!(checked(&producer.pushed().await).1.body, half.body);
    shop.ok(commit_transaction(&half)).await;
    assert_eq!(shop.bodies(("Later", 0)), ["young"]);
    shop.stop().await;
}

/// A reader that keeps its own offset would skip the next messages of a queue that begins at 0 again.
#[tokio::test(flavor = "multi_thread")]
async fn an_empty_light_queue_keeps_its_end_while_light_queues_are_off() {
    let mut shop = Shop::open("fileReservedTime=0").await;
    shop.add_progress().await;
    shop.fill_log_file();
    shop.delete_first_log_file().await;

    shop.restart("enableLmq=false\nenableMultiDispatch=false").await;
    shop.add_lite_message().await;
    shop.restart("").await;
    assert_eq!(shop.end_of_light_queue().await, 2);
    shop.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_of_a_store_does_not_use_the_log_folders_of_the_original() {
    let original = Shop::open("storePathCommitLog=ROOT/other").await;
    original.ok(message(("Orders", 0), "original", "")).await;
    original.stop().await;

    let mut copy = Shop::open("").await;
    copy.stop().await;
    fs::remove_dir_all(copy.root().join("commitlog")).unwrap();
    fs::copy(original.root().join("logFolders"), copy.root().join("logFolders")).unwrap();
    copy.restart("").await;
    assert_eq!(copy.bodies(("Orders", 0)), [""; 0]);
    copy.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_was_copied_to_its_new_folder_leaves_the_former_folder_alone() {
    const FILE: &str = "00000000000000000000";
    let mut shop = Shop::open("").await;
    shop.ok(message(("Orders", 0), "first", "")).await;
    shop.stop().await;
    let former = shop.root().join("commitlog").join(FILE);
    let before = fs::read(&former).unwrap();
    fs::create_dir(shop.root().join("other")).unwrap();
    fs::write(shop.root().join("other").join(FILE), &before).unwrap();

    shop.restart("storePathCommitLog=ROOT/other").await;
    shop.ok(message(("Orders", 0), "second", "")).await;
    assert_eq!(shop.bodies(("Orders", 0)), ["first", "second"]);
    shop.stop().await;
    assert!(fs::read(&former).unwrap() == before);
}

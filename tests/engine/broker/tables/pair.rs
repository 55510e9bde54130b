//! A master and its slave mend each other's tables.

use std::fs;

use rmq_broker::state::catalog::settings::Settings;
use rmq_namesrv::Running;
use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use rmq_protocol::request::codes::RequestCode;

use super::{Files, Node, commit, files_in, request, restore, send, topic};
use crate::broker::replication::{SLAVE, start_namesrv};
use crate::support::waiting::in_task::until;

async fn master() -> (Node, Running) {
    let names = start_namesrv().await;
    (Node::started(&format!("namesrvAddr={}\n", names.local_addr())).await, names)
}

async fn slave_of(master: &Node, names: &Running) -> Node {
    let slave = Node::started(&format!("{SLAVE}namesrvAddr={}\n", names.local_addr())).await;
    let end = |node: &Node| node.broker().store().max_physical_offset();
    until("the slave has everything", || slave.is_filled() && end(&slave) == end(master)).await;
    slave
}

#[tokio::test(flavor = "multi_thread")]
async fn progress_on_the_slave_survives_unless_the_master_has_moved_the_group_back() {
    let (mut master, names) = master().await;
    master.fill().await;
    for group in ["Before", "After"] {
        master.confirm(commit(group, 4)).await;
    }
    let mut slave = slave_of(&master, &names).await;
    slave.stop().await;
    master.confirm(commit("Before", 2)).await;
    master.stop().await;
    slave.start().await;
    let groups = ["G", "New", "Before", "After"];
    for group in groups {
        slave.confirm(commit(group, 9)).await;
    }
    slave.stop().await;
    master.start().await;
    master.confirm(commit("After", 5)).await;
    slave.start().await;
    until("the slave follows the moves", || slave.offset("After") == Some(5)).await;
    for mut node in [slave, master] {
        assert_eq!(groups.map(|group| node.offset(group)), [9, 9, 2, 5].map(Some));
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slave_that_is_promoted_before_its_next_copy_has_the_moves_and_deletions() {
    let (mut master, names) = master().await;
    master.confirm(commit("Deleted", 0)).await;
    master.fill().await;
    let mut slave = slave_of(&master, &names).await;
    slave.stop().await;
    let copied = files_in(&slave.path("config"));

    master.reset().await;
    let deletion = "groupName=Deleted removeOffset=true";
    master.confirm(request(RequestCode::DeleteSubscriptionGroup, deletion)).await;
    slave.start().await;
    let end = |node: &Node| node.broker().store().max_physical_offset();
    until("the slave has the log", || end(&slave) == end(&master)).await;
    slave.stop().await;
    master.stop().await;

    restore(&slave.path("config"), &copied);
    slave.settings = slave.settings.replace(SLAVE, "");
    slave.start().await;
    assert_eq!([slave.offset("G"), slave.offset("Deleted")], [Some(1), None]);
    // The member has not followed the reset.
    slave.member().await.call(commit("G", 8)).await;
    assert_eq!(slave.offset("G"), Some(1));
    slave.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_slave_drops_the_offsets_of_a_group_that_was_deleted_in_its_absence() {
    let (mut master, names) = master().await;
    master.fill().await;
    let mut former = slave_of(&master, &names).await;
    former.stop().await;

    // The table of a former follower has no state of a slave.
    let table = r#"{"offsetTable":{"T@Deleted":{0:3},"T@G":{0:4}}}"#;
    fs::write(former.path("config/consumerOffset.json"), table).unwrap();
    fs::remove_file(former.path("config/consumerOffset.json.sealed")).unwrap();
    former.start().await;
    until("the slave drops the offsets", || former.offset("Deleted").is_none()).await;
    assert_eq!(former.offset("G"), Some(4));
    former.stop().await;
    master.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_table_gets_the_later_moves_unless_an_operator_has_restored_it() {
    let (mut master, names) = master().await;
    master.fill().await;
    slave_of(&master, &names).await.stop().await;
    master.stop().await;
    let folder = master.path("config");
    let old = files_in(&folder);
    master.start().await;
    master.confirm(commit("G", 2)).await;

    for (has_seal, expected) in [(true, 2), (false, 4)] {
        master.stop().await;
        restore(&folder, &old);
        if !has_seal {
            fs::remove_file(folder.join("consumerOffset.json.sealed")).unwrap();
        }
        master.start().await;
        assert_eq!(master.offset("G"), Some(expected));
    }
    master.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_of_the_master_is_adopted_although_the_slave_has_reached_its_version() {
    let mut node = Node::started("").await;
    node.fill().await;
    let groups = node.broker().groups();
    let mut of_master = SubscriptionGroupConfig::to_file(&groups.snapshot());
    assert!(!groups.adopt(of_master.clone()));
    of_master.subscription_group_table.retain(|name, _| **name != *"G");
    assert!(groups.adopt(of_master));
    assert!(groups.get("G").is_none());
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_master_gets_lost_and_outdated_tables_back() {
    let (mut master, names) = master().await;
    let folder = master.path("config");
    master.confirm(topic("T", 1)).await;
    master.stop().await;
    let old = files_in(&folder);
    master.start().await;
    master.fill().await;
    let mut slave = slave_of(&master, &names).await;
    for files in [old, Files::new()] {
        slave.stop().await;
        master.stop().await;
        restore(&folder, &files);
        master.start().await;
        assert!(!master.is_filled());
        slave.start().await;
        until("the master has its tables", || master.is_filled()).await;
        assert!(slave.is_filled());
    }
    slave.stop().await;
    master.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_returned_topic_hides_no_message_that_was_sent_while_it_was_lost() {
    let (mut master, names) = master().await;
    master.fill().await;
    let mut slave = slave_of(&master, &names).await;
    slave.stop().await;
    master.stop().await;
    restore(&master.path("config"), &Files::new());
    master.start().await;
    let mut to_new_queue = send("T");
    to_new_queue.fields.set("defaultTopicQueueNums", "4");
    to_new_queue.fields.set("queueId", "3");
    master.confirm(to_new_queue).await;
    slave.start().await;
    let written = || master.broker().topics().get("T").unwrap().write_queue_nums;
    until("the master has its topic", || written() == 3).await;
    assert_eq!(master.queues("T"), Some(4));
    slave.stop().await;
    master.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_table_passes_between_brokers_with_different_logs() {
    let (mut master, names) = master().await;
    master.fill().await;
    let mut slave = slave_of(&master, &names).await;
    slave.stop().await;
    master.stop().await;
    fs::remove_dir_all(master.dir.path()).unwrap();
    master.start().await;
    // The new log is longer, and the new table of topics has a higher version.
    for number in 0..20 {
        master.confirm(send(&format!("Other{number}"))).await;
    }
    slave.start().await;
    // Longer than a slave waits for the comparison of the logs.
    let changed = until("a table changes", || !slave.is_filled() || master.queues("T").is_some());
    assert!(tokio::time::timeout(std::time::Duration::from_secs(5), changed).await.is_err());
    slave.stop().await;
    master.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slave_keeps_the_ages_of_the_topics_of_its_master() {
    let (mut master, names) = master().await;
    master.fill().await;
    let ages = master.ages().await;
    assert!(ages.iter().all(|age| age["isExact"] == true), "{ages:?}");
    let mut slave = slave_of(&master, &names).await;
    master.stop().await;
    slave.start().await;
    assert_eq!(slave.ages().await, ages);
    slave.stop().await;
}

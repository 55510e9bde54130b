//! A single broker mends its tables from their sealed copies.

use std::fs;

use rand::SeedableRng;
use rand::rngs::StdRng;
use rmq_broker::state::catalog::Topics;
use rmq_protocol::bodies::topic_config::TopicConfig;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_util::text_file;

use super::{Node, commit, files_in, replace_in, request, restore, send, super_user, topic};
use crate::broker::five::users::{ON, as_user};
use crate::broker::support::tables_of;
use crate::support::damage::Damage;
use crate::support::runs::sized;

#[tokio::test(flavor = "multi_thread")]
async fn no_damage_to_one_file_changes_a_table() {
    let mut node = Node::started(ON).await;
    let folder = node.path("config");
    let mut random = StdRng::seed_from_u64(1);
    for change in [topic("T", 1), commit("G", 8), super_user("former")] {
        node.confirm(change).await;
    }
    node.stop().await;
    let old = files_in(&folder);
    node.start().await;
    node.fill().await;
    node.confirm(request(RequestCode::DeleteUser, "username=former")).await;
    node.confirm(super_user("current")).await;
    node.stop().await;
    let good = files_in(&folder);
    let cases = good.keys().flat_map(|path| Damage::ALL.map(|damage| (path, damage)));
    for (path, damage) in cases.step_by(sized(3, 1)) {
        restore(&folder, &good);
        match damage.apply(&good[path], old.get(path).map(Vec::as_slice), &mut random) {
            Some(bytes) if bytes == good[path] => continue,
            Some(bytes) => fs::write(path, bytes).unwrap(),
            None => fs::remove_file(path).unwrap(),
        }
        node.start().await;
        let case = format!("{damage:?} of {}", path.display());
        assert!(node.is_filled(), "{case}");
        for (user, code) in
            [("former", ResponseCode::NoPermission), ("current", ResponseCode::Success)]
        {
            assert_eq!(
                as_user(&node.address(), user)
                    .call(request(RequestCode::GetBrokerRuntimeInfo, ""))
                    .await
                    .response_code(),
                code,
                "{case}"
            );
        }
        // An old backup is no damage, and an old sealed copy is what Apache leaves.
        let is_leftover = match damage {
            Damage::OldCopy => path.extension().unwrap() != "json",
            // Apache and earlier releases write no ages.
            Damage::Deletion => path.extension().unwrap() == "ages",
            Damage::Flip | Damage::Truncation | Damage::Zeros => false,
        };
        if !is_leftover {
            let reported = node.reported("tablesMended").await + &node.reported("tablesLost").await;
            assert!(!reported.is_empty() && case.contains(&reported), "{case}: {reported}");
        }
        node.start().await;
        assert!(node.is_filled() && node.reported("tablesMended").await.is_empty(), "{case}");
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn another_digit_in_an_offset_counts_only_if_a_broker_or_an_operator_has_written_it() {
    let mut node = Node::started("").await;
    let path = node.path("config/consumerOffset.json");
    node.fill().await;
    node.stop().await;
    replace_in(&path, "0:4", "0:6");
    node.start().await;
    assert_eq!(node.offset("G"), Some(4));
    node.stop().await;
    // Saves like Apache.
    let changed = fs::read_to_string(node.path("config/consumerOffset.json.damaged")).unwrap();
    text_file::replace(&path, &changed).unwrap();
    node.start().await;
    assert_eq!((node.offset("G"), &*node.reported("tablesMended").await), (Some(6), ""));
    node.stop().await;
    replace_in(&path, "0:6", "0:7");
    fs::remove_file(node.path("config/consumerOffset.json.sealed")).unwrap();
    node.start().await;
    assert_eq!(node.offset("G"), Some(7));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_any_copy_groups_begin_again_and_no_queue_is_deleted() {
    let mut node = Node::started("accessMessageInMemoryMaxRatio=0\n").await;
    let query = || request(RequestCode::QueryConsumerOffset, "consumerGroup=G topic=T queueId=0");
    node.confirm(send("T")).await;
    node.start().await;
    assert_eq!(node.call(query()).await.response_code(), ResponseCode::QueryNotFound);
    node.stop().await;
    fs::remove_dir_all(node.path("config")).unwrap();
    node.start().await;
    assert!(node.reported("tablesLost").await.contains("topics.json"));
    assert_eq!(node.call(query()).await.fields().get("offset").unwrap().as_deref(), Some("0"));
    assert_eq!(
        node.call(request(RequestCode::CleanUnusedTopic, "")).await.response_code(),
        ResponseCode::ServiceNotAvailable
    );
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_line_of_recent_topics_is_left_out_and_reported() {
    let mut node = Node::new("");
    let config = crate::broker::support::config(&format!(
        "storePathRootDir={}\n",
        node.dir.path().display()
    ));
    let topics = Topics::open(&tables_of(&config), &config, Default::default()).unwrap();
    topics.create_all((0..1001).map(|n| TopicConfig::new(format!("old{n}"), 1)).collect());
    for (name, queues) in [("A", 3), ("B", 5)] {
        topics.create_all(vec![TopicConfig::new(name, queues)]);
    }
    replace_in(&node.path("config/topics.json.recent"), "readQueueNums\":3", "readQueueNums\":1");
    node.start().await;
    assert_eq!([node.queues("A"), node.queues("B")], [None, Some(5)]);
    assert!(node.reported("tablesLost").await.contains("topics.json"));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_that_is_not_saved_is_not_confirmed() {
    let mut node = Node::started("").await;
    node.fill().await;
    for (file, change, code) in [
        ("topics.json", topic("U", 1), ResponseCode::ServiceNotAvailable),
        ("topics.json.sealed", topic("U", 2), ResponseCode::ServiceNotAvailable),
        ("topics.json", send("V"), ResponseCode::TopicNotExist),
        (
            "topics.json",
            request(RequestCode::DeleteTopicInBroker, "topic=U"),
            ResponseCode::ServiceNotAvailable,
        ),
        (
            "subscriptionGroup.json",
            request(RequestCode::UpdateAndCreateSubscriptionGroup, "")
                .with_body(r#"{"groupName":"H"}"#),
            ResponseCode::ServiceNotAvailable,
        ),
        (
            "subscriptionGroup.json",
            request(RequestCode::DeleteSubscriptionGroup, "groupName=H"),
            ResponseCode::ServiceNotAvailable,
        ),
        ("consumerOffset.json", commit("G", 2), ResponseCode::ServiceNotAvailable),
    ] {
        let blocked = node.block(&format!("config/{file}"));
        for _also_when_repeated in 0..2 {
            assert_eq!(node.call(change.clone()).await.response_code(), code, "{change:?}");
        }
        assert_eq!(node.reported("tablesUnsaved").await, file.trim_end_matches(".sealed"));
        fs::remove_dir(blocked).unwrap();
        node.confirm(change).await;
        assert_eq!(node.reported("tablesUnsaved").await, "");
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reset_that_no_member_has_followed_survives_a_restart() {
    let mut node = Node::started("").await;
    node.fill().await;
    node.reset().await;
    node.start().await;
    node.assert_reset_holds().await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sealed_copy_of_format_1_is_read() {
    let mut node = Node::new(crate::broker::replication::SLAVE);
    fs::create_dir(node.path("config")).unwrap();
    fs::write(node.path("config/consumerOffset.json.sealed"), include_str!("format-1.sealed"))
        .unwrap();
    node.start().await;
    assert_eq!(node.offset("G"), Some(4));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_file_with_the_ages_of_topics_makes_no_broker_new() {
    let mut node = Node::started("").await;
    node.fill().await;
    node.stop().await;
    fs::write(node.path("config/topics.json.ages"), "damaged").unwrap();
    node.start().await;
    assert_eq!(node.ages().await.map(|age| age["isExact"] == false), [true; 2]);
    node.stop().await;
}

//! Checks each difference between the releases of Apache against a relay. `tests/apache/run
//! versions` uses the real releases.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;

use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

use crate::common::disguise::{Disguise, denied, header_field};
use crate::common::old_name_server::old_name_server;
use crate::common::output::json;
use crate::common::scripted::with_numbers;
use crate::support::waiting::until;
use crate::world::{World, assert_ends};

/// Gives `Orders` ten messages, of which the group `billing` has consumed three.
fn with_orders(world: World) -> World {
    world.ok("topic create Orders --queues 1");
    world.ok("produce Orders body-%i --count 10 --key order-%i");
    until("the messages are readable", || {
        world.ok("consume Orders --exit-at-end").lines().count() == 10
    });
    world.ok("consume Orders --group billing --from first --pull --count 3");
    world
}

fn lag(world: &World, line: &str) -> i64 {
    json(world, line)[0]["diffTotal"].as_i64().unwrap()
}

/// The codes of the requests that only rmq has begin here.
const FIRST_CODE_OF_RMQ: i32 = 51_000;

/// Whether Apache has added the request after 4.2. The ranges include codes that rmq has no name for.
fn is_unknown_to_4_2(code: RequestCode) -> bool {
    matches!(code.code(), 18 | 50..=61 | 225 | 321..)
}

fn like_4_2(request: &Frame) -> Option<Response> {
    is_unknown_to_4_2(request.request_code()).then(|| Response::not_supported(request.code))
}

#[test]
fn an_old_release_gets_no_request_that_it_would_leave_unanswered() {
    let world = with_orders(World::with_cluster());
    let apache = Disguise::start(&world, "4.2.0", like_4_2);
    assert_eq!(lag(&world, &apache.line("group lag")), 7);
    assert!(world.ok(&apache.line("find order-4")).contains("body-4"));
    let backup = format!("backup create {}", world.path().join("all.rmq").display());
    for line in [
        "group describe billing",
        "topic list --usage",
        "message timeline order-4",
        "export cluster",
        "cluster align --dry-run",
        &backup,
    ] {
        world.ok(&apache.line(line));
    }
    assert_ends(&world.run(&apache.line("client list")), 0, "cannot read the producers");
    assert_ends(&world.run(&apache.line("broker producers")), 1, "needs Apache RocketMQ 4.9.4");
    assert_ends(&world.run(&apache.line("acl list")), 1, "plain_acl.yml");
    let mut codes = apache.take_codes();
    codes.retain(|code| is_unknown_to_4_2(*code));
    assert!(codes.is_empty(), "{codes:?}");
}

#[test]
fn an_unknown_newer_release_is_treated_like_the_newest() {
    let world = with_orders(World::with_cluster());
    let apache = Disguise::start(&world, "5.9.9", |_| None);
    assert_eq!(lag(&world, &apache.line("group lag billing")), 7);
    world.ok(&apache.line("topic create Steps --type fifo"));
    assert!(world.ok("topic describe Steps -o json").contains("FIFO"));
    assert!(apache.take_codes().iter().all(|code| code.code() < FIRST_CODE_OF_RMQ));
}

#[test]
fn a_setting_that_the_release_would_ignore_changes_nothing() {
    let world = with_orders(World::with_cluster());
    let apache = Disguise::start(&world, "4.7.1", |_| None);
    for line in [
        "topic create Steps --type fifo",
        "group create steps --in-order true",
        "group delete billing --offsets --yes",
    ] {
        assert_ends(&world.run(&apache.line(line)), 1, "4.7.1 does not support");
    }
    // Apache logs an exception for these requests, and does not answer.
    assert_ends(&world.run(&apache.line("acl list")), 1, "aclEnable=true");
    let forbidden = [
        RequestCode::UpdateAndCreateTopic,
        RequestCode::GetBrokerClusterAclConfig,
        RequestCode::UpdateAndCreateSubscriptionGroup,
        RequestCode::DeleteSubscriptionGroup,
    ];
    assert!(apache.take_codes().iter().all(|code| !forbidden.contains(code)));

    let deletion = world.run(&apache.line("group delete billing --yes"));
    assert_ends(&deletion, 0, "the offsets on broker-a stay");
}

#[test]
fn a_deletion_that_would_only_reset_the_group_is_refused() {
    let world = with_orders(World::with_cluster());
    let apache = Disguise::start(&world, "5.5.0", |_| None);
    let deletion = apache.line("group delete billing --keep-offsets --topics --yes");
    assert_ends(&world.run(&deletion), 1, "5.5.0 would create the group again");
    let by_mqadmin = apache.line("mqadmin deleteSubGroup -c DefaultCluster -g billing");
    assert_ends(&world.run(&by_mqadmin), 1, "-r true");
    let forbidden = [RequestCode::DeleteSubscriptionGroup, RequestCode::DeleteTopicInBroker];
    assert!(apache.take_codes().iter().all(|code| !forbidden.contains(code)));
    world.ok(&apache.line("group delete billing --offsets --yes"));

    world.ok("group create audit");
    world
        .ok(&Disguise::start(&world, "5.5.1", |_| None)
            .line("group delete audit --keep-offsets --yes"));

    world.ok("group create billing");
    world.ok("broker config set autoCreateSubscriptionGroup=false --yes");
    world.ok(&deletion);
}

#[test]
fn a_topic_that_appears_after_the_answer_is_created() {
    let world = World::with_cluster();
    let reads = AtomicUsize::new(0);
    let apache = Disguise::start(&world, "4.4.0", move |request| {
        let is_early = request.request_code() == RequestCode::GetAllTopicConfig
            && reads.fetch_add(1, Ordering::Relaxed) < 2;
        is_early.then(|| Response::with_body(r#"{"topicConfigTable":{}}"#))
    });
    assert!(world.ok(&apache.line("topic create Orders")).contains("done"));
}

#[test]
fn dead_letters_are_read_from_a_topic_that_is_only_writable() {
    let world = World::with_cluster();
    world.ok("topic create %DLQ%billing --queues 1 --perm w");
    world.ok("produce %DLQ%billing letter-%i --count 3");
    until("the letters are counted", || world.ok("dlq list -o json").contains("\"messages\": 3"));
    assert_eq!(world.ok("consume %DLQ%billing --exit-at-end"), "letter-1\nletter-2\nletter-3\n");
    assert!(world.ok("dlq list billing -o json").contains("letter-3"));
    let apache = Disguise::start(&world, "4.4.0", |_| None);
    assert_ends(&world.run(&apache.line("dlq list billing")), 1, "rmq topic perm %DLQ%billing rw");
    world.ok("group create billing");
    world.ok("topic create %RETRY%billing --queues 1");
    // `l` is the short name of `maxReconsumeTimes`.
    let apache = Disguise::start(&world, "4.7.1", |request| {
        (request.request_code() == RequestCode::SendMessageV2
            && header_field(request, "l").is_empty())
        .then(|| Response::refuse(ResponseCode::SystemError, "null"))
    });
    world.ok(&apache.line("dlq resend billing --all --yes"));
    assert!(world.ok("dlq list -o json").contains("\"messages\": 0"));
    assert!(world.ok("topic describe %DLQ%billing -o json").contains("\"perm\": 2"));
}

#[test]
fn delayed_messages_are_counted_where_their_queues_have_no_topic() {
    let world = with_orders(World::with_cluster());
    world.ok("produce Orders later --delay-level 17");
    until("the message waits", || world.ok("message waiting --list").contains("later"));
    let apache = Disguise::start(&world, "4.4.0", |request| match request.request_code() {
        RequestCode::GetBrokerRuntimeInfo => Some(Response::with_body(r#"{"table":{}}"#)),
        RequestCode::GetTopicStatsInfo => Some(Response::refuse(ResponseCode::TopicNotExist, "")),
        _ => None,
    });
    let waiting = world.ok(&apache.line("message waiting -o json"));
    assert!(waiting.contains("\"messages\": 1"), "{waiting}");
}

#[test]
fn a_signed_search_has_no_field_that_the_release_leaves_out_of_the_signature() {
    let world = with_orders(World::with_accounts());
    for (release, flag) in [("4.9.7", ""), ("5.1.4", "false")] {
        let apache = Disguise::start(&world, release, move |request| {
            if request.request_code() == RequestCode::QueryMessage
                && header_field(request, "_UNIQUE_KEY_QUERY") != flag
            {
                return denied();
            }
            None
        });
        assert!(world.ok(&apache.line("message by-key Orders order-4")).contains("body-4"));
    }
}

#[test]
fn accounts_are_changed_where_they_cannot_be_listed() {
    let world = with_orders(World::with_accounts());
    let apache = Disguise::start(&world, "5.3.1", |request| {
        (request.request_code() == RequestCode::GetBrokerClusterAclConfig)
            .then(|| Response::not_supported(request.code))
    });
    let set = "acl set new-team --secret new-secret --topic Orders=SUB";
    assert_ends(&world.run(&apache.line(set)), 2, "cannot list its accounts");
    assert_ends(&world.run(&apache.line(&format!("{set} --yes"))), 0, "unconfirmed");
    assert!(world.ok("acl show new-team").contains("Orders"));
    world.ok(&apache.line("acl delete new-team --yes"));
    assert!(!world.ok("acl list").contains("new-team"));
    for line in ["export cluster", "cluster align --dry-run"] {
        assert_ends(&world.run(&apache.line(line)), 0, "accounts and the white list are not read");
    }
    assert!(!apache.take_codes().contains(&RequestCode::ListUsers));
}

#[test]
fn a_team_needs_only_the_rights_for_its_own_topic_and_group() {
    let world = with_orders(World::with_users());
    world.ok("consume Orders --group audit --from first --count 1");
    world.ok(
        "acl set developer --secret team-secret --allow Topic:Orders=Get --allow Group:billing=Get",
    );
    let apache = Disguise::start(&world, "5.5.0", |_| None);
    let line = "group lag billing --access-key developer --secret-key team-secret";
    assert_eq!(lag(&world, line), 7);
    assert_eq!(lag(&world, &apache.line(line)), 7);
    for request in apache.take_requests() {
        assert!(
            ![RequestCode::GetAllTopicListFromNameserver, RequestCode::GetBrokerConsumeStats]
                .contains(&request.request_code()),
            "{}",
            request.code
        );
        assert_ne!(header_field(&request, "consumerGroup"), "audit");
    }
    // Only the table of all groups tells whether one is paused.
    let strict = Disguise::start(&world, "5.5.0", |request| {
        if request.request_code() == RequestCode::GetAllSubscriptionGroupConfig {
            denied()
        } else {
            None
        }
    });
    let row = world.ok(&strict.line(&format!("{line} -o jsonl")));
    assert!(row.contains(r#""diffTotal":7,"#) && row.contains(r#""paused":null"#), "{row}");
    world.ok("topic sizes Orders --access-key developer --secret-key team-secret");
    assert_ends(
        &world.run("topic sizes --access-key developer --secret-key team-secret"),
        6,
        "developer",
    );
    world.ok("topic purge Orders --dry-run --access-key developer --secret-key team-secret");
    assert_ends(
        &world.run("topic purge Orders --yes --access-key developer --secret-key team-secret"),
        6,
        "developer",
    );
}

#[test]
fn a_consumer_needs_no_right_to_ask_for_the_ends_of_queues() {
    let world = with_orders(World::with_cluster());
    let apache = Disguise::start(&world, "5.5.0", |request| match request.request_code() {
        RequestCode::SearchOffsetByTimestamp
        | RequestCode::GetMaxOffset
        | RequestCode::GetMinOffset => denied(),
        _ => None,
    });
    assert_eq!(
        world.ok(&apache.line("consume Orders --group billing --exit-at-end")).lines().count(),
        7
    );
}

#[test]
fn a_table_that_changes_between_its_pages_is_read_again() {
    let world = World::with_users();
    let pages = AtomicUsize::new(0);
    let apache = Disguise::start(&world, "5.5.1", move |request| {
        if request.request_code() != RequestCode::GetAllSubscriptionGroupConfig {
            return None;
        }
        let version = pages.fetch_add(1, Ordering::Relaxed).min(1);
        let start: usize = header_field(request, "groupSeq").parse().unwrap();
        let group = [["deleted", "first"], ["first", "second"]][version][start];
        let body = serde_json::json!({"dataVersion": {"counter": version}, "subscriptionGroupTable": {group: {"groupName": group}}});
        Some(with_numbers(Response::with_body(body.to_string()), &[("totalGroupNum", 2)]))
    });
    let exported = world.ok(&apache.line("export metadata"));
    assert_eq!(
        ["deleted", "first", "second"].map(|group| exported.contains(group)),
        [false, true, true]
    );
}

fn like_a_proxy(request: &Frame) -> Option<Response> {
    match request.request_code() {
        RequestCode::PullMessage
        | RequestCode::QueryConsumerOffset
        | RequestCode::UpdateConsumerOffset
        | RequestCode::SearchOffsetByTimestamp
        | RequestCode::GetMaxOffset
        | RequestCode::GetMinOffset
            if header_field(request, "bname").is_empty() =>
        {
            Some(Response::refuse(ResponseCode::VersionNotSupported, "bname is missing"))
        }
        RequestCode::PullMessage
        | RequestCode::QueryConsumerOffset
        | RequestCode::UpdateConsumerOffset
        | RequestCode::SearchOffsetByTimestamp
        | RequestCode::GetMaxOffset
        | RequestCode::GetMinOffset
        | RequestCode::HeartBeat
        | RequestCode::UnregisterClient
        | RequestCode::GetConsumerListByGroup
        | RequestCode::GetRouteInfoByTopic
        | RequestCode::GetConsumerConnectionList
        | RequestCode::SendMessageV2
        | RequestCode::SendBatchMessage => None,
        _ => Some(Response::not_supported(request.code)),
    }
}

fn two_masters() -> World {
    let world = World::without_cluster();
    world.ok("up --masters 2");
    with_orders(world)
}

#[test]
fn a_proxy_shows_the_messages_and_the_lag_of_all_brokers() {
    let world = two_masters();
    let proxy = Disguise::start(&world, "5.5.0", like_a_proxy);
    for line in [
        "message list Orders",
        "message by-offset Orders broker-b 0 4",
        "offset show billing Orders",
    ] {
        assert_eq!(world.ok(&proxy.line(line)), world.ok(line), "{line}");
    }
    assert_eq!(lag(&world, &proxy.line("group lag billing --topic Orders --max-age 1h")), 7);
    assert_ends(&world.run(&proxy.line("group lag billing")), 1, "--topic");
    assert_ends(&world.run("group lag billing --topic Ordres --max-lag 0"), 3, "Ordres");
    world.ok("topic create %RETRY%billing --queues 1 --update");
    assert_ends(&world.run(&proxy.line("group clients billing")), 4, "connect to brokers directly");
    assert_ends(&world.run(&proxy.line("topic list")), 1, "address of a name server");
    assert_eq!(
        world.ok(&proxy.line("consume Orders --group billing --exit-at-end")).lines().count(),
        7
    );
    assert_eq!(lag(&world, "group lag billing"), 0);
}

#[test]
fn a_copy_through_a_proxy_has_the_messages_and_says_what_it_lacks() {
    let world = two_masters();
    let proxy = Disguise::start(&world, "5.5.0", like_a_proxy);
    let file = world.path().join("orders.rmq").display().to_string();
    assert_ends(&world.run(&proxy.line(&format!("backup create {file}"))), 1, "--topic");
    let backup = proxy.line(&format!("backup create {file} --topic Orders --yes"));
    assert_ends(&world.run(&backup), 4, "hides consumer groups");
    assert_ends(&world.run(&format!("{backup} --allow-partial")), 0, "10 messages");
    assert!(world.ok(&format!("backup show {file} -o json")).contains("\"fromProxy\": true"));

    let target = World::with_cluster();
    target.ok(&format!(
        "mirror --from {} --to {} --topic Orders --finish --idle 1ms --allow-partial",
        proxy.address,
        target.namesrv()
    ));
    assert_eq!(target.ok("consume Orders --exit-at-end").lines().count(), 10);
}

#[test]
fn no_command_sends_a_request_that_the_name_server_would_leave_unanswered() {
    let world = World::with_cluster();
    let (dropped, codes) = mpsc::channel();
    let address = old_name_server(world.namesrv(), dropped);
    for line in [
        "cluster health",
        "cluster list",
        "topic create Orders",
        "group create billing",
        "produce Orders hello",
        "group lag billing",
        "cluster align --dry-run",
        "doctor --rule broker-vanished",
        "group delete billing --yes",
        "topic delete Orders --yes",
    ] {
        let result = world.tried(&format!("{line} -n {address}"));
        assert_eq!(codes.try_recv().ok(), None, "{line}");
        result.unwrap();
    }
}

#[test]
fn a_backup_through_a_proxy_leaves_earlier_offsets_and_delayed_messages_in_force() {
    let world = with_orders(World::with_cluster());
    let waiting = |world: &World| world.ok("message waiting --list -o jsonl").lines().count();
    world.ok("produce Orders later --at 2h");
    until("the message waits", || waiting(&world) == 1);
    world.ok("backup create 1.rmq --topic Orders");
    let proxy = Disguise::start(&world, "5.5.0", like_a_proxy);
    world.ok(&proxy.line("backup create 2.rmq --since 1.rmq --allow-partial"));
    let target = World::with_cluster();

    world.ok(&format!("backup restore 1.rmq 2.rmq -n {}", target.namesrv()));
    assert_eq!(waiting(&target), 1);
    assert_eq!(lag(&target, "group lag"), 7);
}

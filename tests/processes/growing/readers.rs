//! Retiring and joining under consumers that start later, broadcast, stop, or commit late.

use rmq_protocol::frame::Request;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use serde_json::json;

use super::cluster::GrowingCluster;
use super::member::Member;
use crate::support::connection::Peer;
use crate::support::node_process::NodeProcess;
use crate::support::requests::{commit, committed, field, pull, request};
use crate::support::waiting::until;

const QUEUE: (&str, i32) = ("T", 0);
const RETIRE: &str = "broker retire a --idle 1ms --patience 60s";
const POP: &str = "consumerGroup=g,topic=T,queueId=0,maxMsgNums=1,invisibleTime=60000,pollTime=0,\
                   bornTime=0,initMode=0";

/// Two masters with the group `g`, and three messages on `a`.
fn with_messages() -> GrowingCluster {
    let cluster = GrowingCluster::start(&["a", "b"], "notifyConsumerIdsChangedEnable=false");
    cluster.all_ok(&["topic create T --queues 1", "group create g"]);
    for label in ["1", "2", "3"] {
        cluster.send("a", QUEUE, label, "");
    }
    cluster
}

/// A push consumer of `g` on `a`.
fn member(cluster: &GrowingCluster, model: &str) -> Peer {
    let topics = ["T", "%RETRY%g"].map(|topic| json!({"topic": topic, "subString": "*"}));
    let group = json!({"groupName": "g", "consumeType": "CONSUME_PASSIVELY",
        "messageModel": model, "subscriptionDataSet": topics});
    let heartbeat = json!({"clientID": "member", "consumerDataSet": [group]});
    let mut peer = cluster.peer("a");
    assert_eq!(
        peer.ask(&Request::of(RequestCode::HeartBeat).with_body(heartbeat.to_string()))
            .response_code(),
        ResponseCode::Success
    );
    peer
}

fn offset(cluster: &GrowingCluster) -> Option<i64> {
    field(&cluster.ok("a", &committed("g", QUEUE)), "offset")
}

#[test]
fn an_unread_topic_stays_behind_only_by_name_and_count() {
    let cluster = with_messages();
    for command in [RETIRE, "broker drain a --wait --idle 1ms"] {
        for option in ["", "--give-up T=2", "--give-up U=3 --give-up T@g=3"] {
            let refusal = cluster.expect(4, &format!("{command} {option}")).err;
            assert!(refusal.contains("`--give-up T=3`"), "{refusal}");
        }
    }
    let ending = cluster.expect(0, &format!("{RETIRE} --give-up T=3"));
    assert!(ending.err.contains("gave up 3 unread messages in T"), "{ending:?}");
}

#[test]
fn a_broadcast_is_remembered_after_a_restart_and_forgotten_with_its_group() {
    let mut cluster = with_messages();
    cluster.expect(0, "group create finished");
    cluster.ok("a", &commit("finished", QUEUE, 3));
    drop(member(&cluster, "BROADCASTING"));
    cluster.stop("a");
    cluster.resume("a");
    assert!(cluster.expect(4, RETIRE).err.contains("`--give-up T@g=3`"));
    cluster.all_ok(&["group delete g", RETIRE]);
}

#[test]
fn a_broadcast_holds_the_messages_until_every_member_tells_that_it_has_them() {
    let cluster = with_messages();
    let _consumer =
        NodeProcess::spawn(&mut cluster.command("consume T --group g --broadcast --from first"));
    until("the consumer has all messages", || cluster.rows("broker drain a --dry-run").is_empty());
    let _silent = member(&cluster, "BROADCASTING");
    let held = json!({"reason": "broadcast", "messages": 3, "group": "g", "topic": "T"});
    assert_eq!(cluster.rows("broker drain a --dry-run"), [held]);
}

#[test]
fn a_stopped_group_that_has_locked_queues_keeps_its_order() {
    let mut cluster = with_messages();
    cluster.ok("a", &commit("g", QUEUE, 0));
    cluster.pull("a", "g", "T", 1);
    let queue = json!({"topic": "T", "brokerName": "a", "queueId": 0});
    let lock = json!({"clientId": "member", "consumerGroup": "g", "mqSet": [queue]});
    cluster.ok("a", &Request::of(RequestCode::LockBatchMq).with_body(lock.to_string()));
    cluster.stop("a");
    cluster.resume("a");
    assert_eq!(
        cluster.rows("broker retire a --dry-run")[0]["cause"],
        "the group has consumed in order (see --move)"
    );
    cluster.add("c", "");
    cluster.expect(0, "broker join c");
    assert_eq!(cluster.queues("c", "T"), 0);
}

#[test]
fn a_late_commit_undoes_no_release() {
    let cluster = with_messages();
    let mut slow = member(&cluster, "CLUSTERING");
    slow.ask(&commit("g", QUEUE, 0));
    cluster.expect(0, RETIRE);
    slow.ask(&pull("g", QUEUE, 2));
    slow.ask(&commit("g", QUEUE, 1));
    assert_eq!(offset(&cluster), Some(3));
}

#[test]
fn a_member_can_go_back_after_the_retirement_is_cancelled() {
    let cluster = with_messages();
    let mut seeking = member(&cluster, "CLUSTERING");
    seeking.ask(&commit("g", QUEUE, 0));
    cluster.expect(0, RETIRE);
    cluster.expect(0, "broker config set brokerPermission=6 --broker a");
    seeking.ask(&pull("g", QUEUE, 0));
    seeking.ask(&commit("g", QUEUE, 1));
    assert_eq!(offset(&cluster), Some(1));
}

#[test]
fn a_broadcasting_member_that_has_not_reconnected_yet_holds_the_messages() {
    let mut cluster = with_messages();
    let mut late = Member::broadcasting("g", "late", "T");
    late.connect(&cluster);
    cluster.restart("a");
    let mut quick = Member::broadcasting("g", "quick", "T");
    quick.rebalance(&cluster);
    let held = json!({"reason": "broadcast", "messages": 3, "group": "g", "topic": "T"});
    assert_eq!(cluster.rows("broker drain a --dry-run"), [held]);

    late.leave(&cluster);
    assert!(cluster.rows("broker drain a --dry-run").is_empty());
}

#[test]
fn a_late_commit_undoes_no_reset() {
    let cluster = with_messages();
    let mut slow = member(&cluster, "CLUSTERING");
    slow.ask(&commit("g", QUEUE, 3));
    let fields = "topic=T,group=g,timestamp=0,isForce=true,queueId=0,offset=1";
    cluster.ok("a", &request(RequestCode::InvokeBrokerToResetOffset, fields));
    slow.ask(&pull("g", QUEUE, 3));
    slow.ask(&commit("g", QUEUE, 3));
    assert_eq!(offset(&cluster), Some(1));
    slow.ask(&pull("g", QUEUE, 1));
    slow.ask(&commit("g", QUEUE, 3));
    assert_eq!(offset(&cluster), Some(3));
}

#[test]
fn a_broadcast_that_only_another_master_has_seen_holds_the_messages() {
    let cluster = with_messages();
    cluster.send("b", QUEUE, "4", "");
    let _member = member(&cluster, "BROADCASTING");
    let held = json!({"reason": "unread", "messages": 1, "group": "g", "topic": "T"});
    assert_eq!(cluster.rows("broker drain b --dry-run"), [held]);
}

#[test]
fn a_group_that_has_popped_in_order_keeps_its_order() {
    let cluster = with_messages();
    cluster.ok("a", &request(RequestCode::PopMessage, &format!("{POP},order=true")));
    assert_eq!(
        cluster.rows("broker retire a --dry-run")[0]["cause"],
        "the group has consumed in order (see --move)"
    );
}

#[test]
fn a_retirement_says_that_no_heir_has_the_group() {
    let cluster = GrowingCluster::start(&["a", "b", "c"], "");
    cluster.all_ok(&["topic create T --queues 1", "group create g --broker c"]);
    cluster.pull("c", "g", "T", 1);
    cluster.expect(0, "broker drain c");
    cluster.send("a", QUEUE, "1", "");
    assert_eq!(
        cluster.rows("broker retire a --dry-run")[0]["cause"],
        "no other master has a retry queue for the group"
    );
}

#[test]
fn unread_trace_records_hold_no_broker() {
    let cluster = GrowingCluster::start(&["a", "b"], "traceTopicEnable=true");
    cluster.send("a", ("RMQ_SYS_TRACE_TOPIC", 0), "trace", "");
    cluster.expect(0, RETIRE);
}

#[test]
fn giving_up_a_broadcast_does_not_give_up_the_shared_backlog_of_the_same_group() {
    let cluster = with_messages();
    cluster.ok("a", &commit("g", QUEUE, 0));
    assert_eq!(cluster.pull("a", "g", "T", 1), ["1"]);
    let mut visitor = Member::broadcasting("g", "visitor", "T");
    visitor.connect(&cluster);
    visitor.leave(&cluster);
    cluster.expect(0, &format!("{RETIRE} --give-up T@g=3 --move g"));
    assert_eq!(cluster.pull("b", "g", "T", 9), ["2", "3"]);
}

#[test]
fn a_drain_names_the_groups_whose_order_it_can_break() {
    let cluster = with_messages();
    cluster.expect(0, "group create g --update --in-order true");
    cluster.ok("a", &commit("g", QUEUE, 0));
    let warning = cluster.expect(0, "broker drain a").err;
    assert!(warning.contains("ordered topics get other queues: T (read by g)"), "{warning}");
}

#[test]
fn a_member_that_pulls_its_retry_topic_does_not_get_moved_messages_by_pop_too() {
    let cluster = GrowingCluster::start(&["a", "b"], "notifyConsumerIdsChangedEnable=false");
    cluster.all_ok(&["topic create T --queues 1", "group create g"]);
    cluster.pop_all("b", "g", ("T", "*"));
    cluster.send("b", QUEUE, "moved", "");
    cluster.expect(0, "broker retire b --idle 1ms");
    let mut popping = member(&cluster, "CLUSTERING");
    let answer = popping.ask(&request(RequestCode::PopMessage, POP));
    assert!(answer.body().is_empty(), "{:?}", answer.remark);
    assert_eq!(cluster.pull("a", "g", "T", 9), ["moved"]);
}

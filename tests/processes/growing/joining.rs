//! A master joins while consumers are online, and while other masters are new too.

use rmq_protocol::frame::Request;
use rmq_protocol::request::codes::RequestCode;
use serde_json::{Value, json};

use super::cluster::{AUTO_JOIN, GrowingCluster};
use super::member::Member;
use crate::support::requests::create_topic;
use crate::support::waiting::until;

/// Ends after one look at the consumers.
const JOIN: &str = "broker join c --patience 0s";

/// One master with the topics `T` and `Idle`, and the group `g`.
fn one_master() -> GrowingCluster {
    let cluster = GrowingCluster::start(&["a"], "");
    cluster.all_ok(&["topic create T Idle --queues 2", "group create g"]);
    cluster
}

#[test]
fn a_topic_opens_only_when_each_broadcasting_member_reads_it() {
    let mut cluster = one_master();
    let mut members = ["first", "second"].map(|id| Member::broadcasting("g", id, "T"));
    members.iter_mut().for_each(|member| member.rebalance(&cluster));
    cluster.add("c", "");
    let refusal = cluster.expect(4, JOIN).err;
    assert!(refusal.contains("g (T on c)") && refusal.contains("`--skip-wait g`"), "{refusal}");
    assert!(cluster.is_open("c", "Idle") && !cluster.is_open("c", "T"));
    let advice = cluster.expect(4, "cluster align").err;
    assert!(advice.contains("`rmq broker join c --topic T`"), "{advice}");

    let [first, second] = &mut members;
    first.rebalance(&cluster);
    second.connect(&cluster);
    cluster.expect(4, JOIN);
    let mut running = cluster.spawn("broker join c");
    let note = running.next_line().unwrap();
    assert!(note.contains("Waiting for consumers") && note.contains("g (T on c)"), "{note}");
    assert!(!cluster.is_open("c", "T"));
    second.rebalance(&cluster);
    assert_eq!(running.finish().code, 0);
    assert!(cluster.is_open("c", "T"));
}

#[test]
fn a_join_waits_for_pulls_and_pops_but_not_for_groups_that_are_paused_skipped_or_gone() {
    let mut cluster = one_master();
    cluster.all_ok(&[
        "group create pops",
        "group create paused",
        "group create idle",
        "group create gone",
    ]);
    let mut members =
        ["g", "pops", "paused", "idle", "gone"].map(|group| Member::sharing(group, "T"));
    members.iter_mut().for_each(|member| member.connect(&cluster));
    cluster.expect(0, "group create paused --update --consume false");
    cluster.add("c", "");
    let refusal = cluster.expect(4, JOIN).err;
    let words = Vec::from_iter(refusal.split_whitespace()).join(" ");
    assert!(
        words.contains("`--skip-wait g --skip-wait gone --skip-wait idle --skip-wait pops`"),
        "{words}"
    );

    let [pulling, .., gone] = &mut members;
    pulling.rebalance(&cluster);
    cluster.pop_all("c", "pops", ("T", "*"));
    gone.leave(&cluster);
    assert!(cluster.expect(4, JOIN).err.contains("`--skip-wait idle`"));
    cluster.expect(0, &format!("{JOIN} --skip-wait idle"));
    assert!(cluster.is_open("c", "T"));
}

#[test]
fn a_broker_that_joins_by_itself_continues_its_wait_after_a_restart() {
    let mut cluster = one_master();
    let mut member = Member::broadcasting("g", "member", "T");
    member.rebalance(&cluster);
    cluster.launch("c", AUTO_JOIN);
    until("the topic without consumers is open", || cluster.is_open("c", "Idle"));
    cluster.stop("c");
    cluster.start_process("c");
    assert!(!cluster.is_open("c", "T"));
    member.rebalance(&cluster);
    cluster.until_writable("c");
    assert!(cluster.is_open("c", "T"));
}

#[test]
fn a_join_fails_while_the_only_other_master_is_joining_itself() {
    let mut cluster = one_master();
    let mut member = Member::broadcasting("g", "member", "T");
    member.rebalance(&cluster);
    cluster.launch("c", AUTO_JOIN);
    until("the topic without consumers is open", || cluster.is_open("c", "Idle"));
    member.connect(&cluster);
    cluster.stop("a");
    cluster.expect(0, "broker forget a");
    cluster.add("d", "");
    assert!(cluster.expect(1, "broker join d").err.contains("c is still joining itself"));
}

#[test]
fn a_topic_that_is_read_only_on_purpose_stays_so() {
    let mut cluster = one_master();
    cluster.add("c", "");
    cluster.expect(0, "broker join c");
    cluster.send("c", ("T", 0), "stored", "");
    cluster.expect(0, "topic update T --perm r --broker c");
    assert!(cluster.expect(0, "broker join c").err.contains("c keeps its own settings of topic T"));
    assert!(!cluster.is_open("c", "T"));
}

#[test]
fn a_retiring_broker_stays_writable_until_consumers_read_its_topic_on_the_heir() {
    let cluster = GrowingCluster::start(&["a", "b"], "");
    cluster.all_ok(&["topic create T --queues 1 --broker a", "group create g"]);
    let mut member = Member::broadcasting("g", "member", "T");
    member.rebalance(&cluster);
    // The second run finds the topic on the heir already.
    let [interrupted, running] = [(); 2].map(|()| {
        let mut running = cluster.spawn("broker retire a --idle 1ms");
        while !running.next_line().unwrap().contains("g (T on b)") {}
        running
    });
    drop(interrupted);
    assert!(!cluster.is_open("b", "T"));
    cluster.send("a", ("T", 0), "meanwhile", "");
    member.rebalance(&cluster);
    assert_eq!(member.read(&cluster, "a", 9), ["meanwhile"]);
    let ending = running.finish();
    assert!(
        ending.code == 0 && ending.err.contains("broadcasting groups were asked: g"),
        "{ending:?}"
    );
    assert!(cluster.is_open("b", "T"));
}

#[test]
fn two_new_brokers_get_the_old_topics_one_after_the_other() {
    let mut cluster = GrowingCluster::start(&["a", "b"], "");
    cluster.all_ok(&[
        "topic create Old Reapplied --queues 1",
        "topic create Placed --queues 1 --broker a",
    ]);
    cluster.add("c", "");
    cluster.add("d", "");
    cluster.expect(0, "topic create Fresh Reapplied --queues 1 --update");
    for broker in ["c", "d"] {
        cluster.expect(0, &format!("broker join {broker}"));
        assert_eq!(["Old", "Placed"].map(|topic| cluster.is_open(broker, topic)), [true, false]);
    }

    // A master that has joined counts like the old ones.
    for broker in ["a", "b", "c"] {
        cluster.ok(broker, &create_topic("NotOnD"));
    }
    cluster.add("e", "");
    cluster.expect(0, "broker join e");
    assert_eq!(cluster.queues("e", "NotOnD"), 0);
}

#[test]
fn the_second_new_broker_is_still_new_after_all_brokers_have_restarted() {
    let mut cluster = GrowingCluster::start(&["a", "b"], "");
    cluster.all_ok(&["topic create Old --queues 1", "topic create Placed --queues 1 --broker a"]);
    cluster.add("c", "");
    cluster.add("d", "");
    cluster.expect(0, "topic create Fresh --queues 1");
    for broker in cluster.running() {
        cluster.restart(&broker);
    }
    cluster.expect(0, "broker join c");
    assert_eq!(["Old", "Placed"].map(|topic| cluster.is_open("c", topic)), [true, false]);
}

#[test]
fn a_master_that_has_just_restarted_does_not_prove_that_a_broadcast_is_offline() {
    let mut cluster = one_master();
    let mut member = Member::broadcasting("g", "member", "T");
    member.rebalance(&cluster);
    cluster.add("c", "");
    // The member keeps running, and sends its next heartbeat only later.
    cluster.restart("a");
    assert!(cluster.expect(4, JOIN).err.contains("g (T on c)"));
    assert!(cluster.is_open("c", "Idle") && !cluster.is_open("c", "T"));
    cluster.expect(0, &format!("{JOIN} --skip-wait g"));
}

#[test]
fn a_new_broker_gets_the_consume_mode_with_each_topic() {
    let mut cluster = GrowingCluster::start(&["a", "b"], "");
    cluster.all_ok(&[
        "topic create T --queues 1",
        "topic create Placed --broker a",
        "group create g",
    ]);
    for (broker, topic) in [("a", "T"), ("b", "T"), ("a", "Placed")] {
        let mode = json!({"consumerGroup": "g", "topic": topic, "mode": "POP"});
        cluster.ok(broker, &Request::of(RequestCode::SetReceiveMode).with_body(mode.to_string()));
    }
    cluster.add("c", "");
    cluster.expect(0, "broker join c");
    assert_eq!(cluster.groups("c")["g"]["popTopics"], json!(["T"]));
    assert_eq!(cluster.findings(), [Value::Null; 0]);
    assert!(cluster.expect(0, "broker join c").err.contains("Nothing is left to copy"));
    cluster.expect(0, "broker join c --topic Placed");
    assert_eq!(cluster.groups("c")["g"]["popTopics"], json!(["Placed", "T"]));
}

#[test]
fn an_offline_broadcast_is_named_by_a_join_and_outlasts_the_brokers_that_have_seen_it() {
    let mut cluster = one_master();
    let mut member = Member::broadcasting("g", "member", "T");
    member.rebalance(&cluster);
    member.leave(&cluster);
    cluster.add("c", "");
    assert!(cluster.expect(0, "broker join c").err.contains("g broadcasts T, and is offline"));
    cluster.expect(0, "broker retire a --idle 1ms");
    cluster.remove("a");
    cluster.send("c", ("T", 0), "unread", "");
    assert_eq!(cluster.rows("broker drain c --dry-run")[0]["group"], "g");
}

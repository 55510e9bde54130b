//! Checks that a command which has lost, altered or left out something does not end with exit code 0.

use rmq_protocol::request::codes::RequestCode;

use crate::common::clusters::{billing_lag, source_and_target};
use crate::common::messages::{send_requests, stored, until_stored};
use crate::common::output::{json, rows, text, total};
use crate::common::processes::run_with_input;
use crate::support::requests::request;
use crate::support::waiting::until;
use crate::world::{World, assert_ends};

fn fill(world: &World, topic: &str, lines: &str) {
    world.ok(&format!("topic create {topic} --queues 1"));
    assert_ends(&run_with_input(world, &format!("produce {topic}"), lines.as_bytes()), 0, "");
    until_stored(world, topic, lines.lines().count() as u64);
}

#[test]
fn a_group_commits_no_message_that_an_error_has_kept_from_the_output() {
    let world = World::with_cluster();
    fill(&world, "Orders", "{\"n\":1}\n{\"n\":\"2\"}\n{\"n\":3}\n");
    let consume = |options: &str| {
        world.run(&format!("consume Orders -g billing --from first --exit-at-end {options}"))
    };

    assert_ends(&consume("--select .n"), 2, "which no message has");
    let failed = consume("--select .body.n+1");
    assert!(!failed.status.success() && text(&failed.stdout) == "2\n", "{failed:?}");
    assert_eq!(billing_lag(&world), 2);
    assert_eq!(text(&consume("--where .body.n==3").stdout), "{\"n\":3}\n");
    assert_eq!(billing_lag(&world), 0);

    // Without a group nothing is lost, so reading goes on.
    let partial = world.run("consume Orders --exit-at-end --select .body.n+1");
    assert_eq!((partial.status.code(), text(&partial.stdout).as_str()), (Some(4), "2\n4\n"));
}

#[test]
fn the_end_includes_due_retries_but_not_those_of_another_topic() {
    let world = World::without_cluster();
    world.ok("up --set messageDelayLevel=0s");
    fill(&world, "Orders", "order\n");
    fill(&world, "Refunds", "refund\n");
    world.ok("consume Orders -g billing --from first --count 1 --reject retry");
    until_stored(&world, "%RETRY%billing", 1);

    drop(world.run("consume Refunds -g billing --from first --exit-at-end"));
    assert_eq!(world.ok("consume Orders -g billing --exit-at-end"), "order\n");
}

#[test]
fn a_wait_for_a_group_includes_retries_that_are_not_due() {
    let world = World::without_cluster();
    world.ok("up --set messageDelayLevel=1h");
    fill(&world, "Orders", "order\n");
    world.ok("consume Orders -g billing --from first --count 1 --reject retry");
    until("the retry waits", || total(&world, "message waiting", "messages") == 1);
    assert_ends(&world.run("group lag billing --wait 300ms"), 1, "not due yet");
}

#[test]
fn a_read_that_leaves_out_closed_queues_is_partial() {
    let world = World::with_cluster();
    world.ok("topic create Orders --queues 2");
    world.ok("produce Orders closed --queue 1");
    until_stored(&world, "Orders", 1);
    world.ok("topic update Orders --read-queues 1 --yes");
    assert_ends(&world.run("consume Orders --exit-at-end"), 4, "Orders");
    assert_ends(&world.run("consume Orders --exit-at-end --allow-partial"), 0, "Orders");
}

#[test]
fn sending_goes_on_without_the_promised_copy() {
    let world = World::without_cluster();
    world.ok("up --copies 2 --replication sync --topic Orders --set syncFlushTimeout=100");
    world.ok("freeze broker-a-s");
    assert_ends(&world.run("produce Orders x --count 3"), 4, "all messages are stored");
    world.ok("thaw broker-a-s");
    until_stored(&world, "Orders", 3);
}

#[test]
fn without_brokers_a_topic_is_not_missing() {
    let world = World::with_cluster();
    fill(&world, "Orders", "order\n");
    assert_ends(&world.run("topic status Ordres"), 3, "did you mean `Orders`?");
    world.ok("stop broker-a");
    assert_ends(&world.run("produce Orders x"), 5, "no broker is registered");
}

#[test]
fn a_restore_opens_the_transactions_that_no_later_backup_has_decided() {
    let (source, target) = source_and_target();
    source.ok("topic create Payments --queues 1");
    let sent = json(&source, "produce Payments open --transaction unknown --group till");
    until("the transaction is open", || total(&source, "message waiting", "messages") == 1);
    assert_ends(&source.run("backup create 1.rmq -t Payments"), 0, "");

    let restore = |files: &str, topic: &str| {
        let line =
            format!("backup restore {files} --rename Payments={topic} -n {}", target.namesrv());
        assert_ends(&source.run(&line), 0, "");
    };
    restore("1.rmq", "Open");
    until("the copy is open", || total(&target, "message waiting", "messages") == 1);
    assert_eq!(stored(&target, "Open"), 0);

    let id = &sent[0]["offsetMsgId"];
    let place = i64::from_str_radix(&id.as_str().unwrap()[16..], 16).unwrap();
    let fields = format!(
        "producerGroup=till,tranStateTableOffset=0,commitLogOffset={place},commitOrRollback=8"
    );
    send_requests(&source, [request(RequestCode::EndTransaction, &fields)]);
    until_stored(&source, "Payments", 1);
    until("the decision is stored", || total(&source, "message waiting", "messages") == 0);
    assert_ends(&source.run("backup create 2.rmq -t Payments --since 1.rmq"), 0, "");
    restore("1.rmq 2.rmq", "Decided");
    until_stored(&target, "Decided", 1);
    assert_eq!(total(&target, "message waiting", "messages"), 1);
}

#[test]
fn a_backup_of_format_2_is_restored() {
    let world = World::with_cluster();
    let file = include_bytes!("toolkit/toolkit.in/format2.rmq");
    assert_ends(&run_with_input(&world, "backup restore -", file), 0, "");
    until_stored(&world, "Payments", 1);
    until("the transaction is open", || {
        rows(&world, "message waiting")
            .iter()
            .any(|row| row["cause"] == "transaction" && row["messages"] == 1)
    });
}

#[test]
fn a_table_has_the_columns_of_all_its_rows() {
    let world = World::without_cluster();
    world.ok("context add a -n 127.0.0.1:1 --socks 127.0.0.1:2");
    world.ok("context add b -n 127.0.0.1:1 --expect-masters 7");
    let table = world.ok("context list -o csv");
    let lines = Vec::from_iter(table.lines().map(|line| Vec::from_iter(line.split(','))));
    let column = |name| lines[0].iter().position(|heading| *heading == name).unwrap();
    let of_b = lines.iter().find(|line| line[column("name")] == "b").unwrap();
    assert_eq!([of_b[column("socks")], of_b[column("expectMasters")]], ["", "7"]);
}

//! Checks that commands send and do what was typed, or what their question has shown.

use crate::common::clusters::billing_lag;
use crate::common::files::write_file;
use crate::common::messages::{bodies, stored, until_stored};
use crate::common::output::{json, rows, text};
use crate::common::processes::run_with_input;
use crate::common::terminal::on_terminal_with;
use crate::support::waiting::until;
use crate::world::{World, assert_ends};

fn with_orders(count: u64) -> World {
    let world = World::with_cluster();
    world.ok("topic create Orders --queues 1");
    world.ok(&format!("produce Orders old-%i --count {count}"));
    until_stored(&world, "Orders", count);
    world
}

#[test]
fn only_a_count_makes_templates() {
    let world = World::with_cluster();
    world.ok("topic create Queries --queues 1");
    world.ok("produce Queries %iphone%% --key %i --property p=%i");
    world.ok("produce Queries %iphone%% --key %i --property p=%i --count 1");
    world.ok("produce Queries unsent --dry-run");
    until_stored(&world, "Queries", 2);
    let printed = world.ok("consume Queries --exit-at-end --select [.body,.keys[0],.properties.p]");
    assert_eq!(printed, "[\"%iphone%%\",\"%i\",\"%i\"]\n[\"1phone%\",\"1\",\"1\"]\n");
}

#[test]
fn a_body_keeps_its_bytes_through_a_selection_and_a_pipe() {
    let world = World::with_cluster();
    let typed = "\"order-1\"\nnull\n{ \"a\": 1.0 }\nplain\n";
    world.ok("topic create Orders --queues 1");
    world.ok("topic create Copy --queues 1");
    assert_ends(&run_with_input(&world, "produce Orders", typed.as_bytes()), 0, "");
    until_stored(&world, "Orders", 4);

    let selected = world.ok("consume Orders --exit-at-end --select .properties.copy=\"1\"");
    assert_ends(&run_with_input(&world, "produce Copy --input jsonl", selected.as_bytes()), 0, "");
    until_stored(&world, "Copy", 4);
    assert_eq!(world.ok("consume Copy --exit-at-end"), typed);
}

#[test]
fn a_message_without_a_required_field_is_not_sent() {
    let world = with_orders(1);
    let schema =
        "syntax = \"proto2\"; message Order { required int64 id = 1; optional Order next = 2; }";
    write_file(&world, "order.proto", schema);
    for body in ["{}", r#"{"id":1,"next":{}}"#] {
        let sent = world.run(&format!("produce Orders {body} --proto order.proto --type Order"));
        assert!(!sent.status.success() && text(&sent.stderr).contains("required"), "{sent:?}");
    }
    assert_eq!(stored(&world, "Orders"), 1);
}

#[test]
fn an_answer_acts_on_the_positions_of_its_question() {
    let world = with_orders(3);
    world.ok("group create billing");
    world.ok("offset reset billing Orders --to first --new --yes");
    let send = |count| {
        world.ok("produce Orders new");
        until_stored(&world, "Orders", count);
    };

    assert_eq!(
        on_terminal_with(&world, "offset reset billing Orders --to last", "[y/", "y\n", || send(4)),
        0
    );
    assert_eq!(billing_lag(&world), 1);
    assert_eq!(
        on_terminal_with(&world, "topic purge Orders", "Purge 4 messages", "y\n", || send(5)),
        0
    );
    assert_eq!(bodies(&world, "Orders"), ["new"]);
}

#[test]
fn a_time_that_mqadmin_cannot_read_as_meant_moves_no_group() {
    let world = with_orders(4);
    world.ok("group create billing");
    let reset = |time: &str, zone: &str| {
        world.ok("offset reset billing Orders --to @2 --new --yes");
        let mut command = world.command(&[
            "mqadmin",
            "resetOffsetByTime",
            "-g",
            "billing",
            "-t",
            "Orders",
            "-s",
            time,
        ]);
        let ending = command.env("JAVA_OPT", format!("-Duser.timezone={zone}")).output().unwrap();
        (ending.status.success(), billing_lag(&world))
    };

    assert_eq!(reset("0", "UTC"), (true, 4));
    assert_eq!(reset("now", "UTC"), (true, 0));
    assert_eq!(reset("-5", "UTC"), (false, 2));
    assert_eq!(reset("2020-01-31#08:00:00:000", "Asia/Beijing"), (false, 2));
    // These seconds are in the year 2096. As milliseconds, they would be in 1970.
    assert_ne!(reset("4000000000", "UTC").1, 4);
}

#[test]
fn mqadmin_consumes_up_to_its_end_and_its_count() {
    let world = World::with_cluster();
    world.ok("topic create Orders --queues 4");
    world.ok("produce Orders inside --count 6");
    until_stored(&world, "Orders", 6);
    let times = rows(&world, "message list Orders");
    let end = times.iter().map(|row| row["storeTimestamp"].as_i64().unwrap()).max().unwrap();
    until("the clock has moved on", || rmq_util::clock::TimestampMs::now().0 > end + 1);
    world.ok("produce Orders later --count 8");
    until_stored(&world, "Orders", 14);

    let window = world.ok(&format!("mqadmin consumeMessage -t Orders -s 0 -e {} -c 100", end + 1));
    assert_eq!([window.matches("inside").count(), window.matches("later").count()], [6, 0]);
    assert_eq!(world.ok("mqadmin consumeMessage -t Orders -c 9").matches("BODY").count(), 9);
}

#[test]
fn an_order_configuration_follows_its_topic() {
    let world = with_orders(1);
    assert_ends(&world.run("topic order Orders --set broker-a:1"), 4, "ignores the order");
    world.ok("namesrv-config set orderMessageEnable=true");
    world.ok("topic update Orders --queues 3");
    assert_eq!(world.ok("kv get ORDER_TOPIC_CONFIG Orders").trim(), "broker-a:3");
    world.ok("topic delete Orders --yes");
    assert_ends(&world.run("kv get ORDER_TOPIC_CONFIG Orders"), 3, "");
}

#[test]
fn the_copy_of_a_dead_letter_reaches_its_group_and_counts_as_handled() {
    let world = with_orders(2);
    world.ok("consume Orders -g billing --from first --count 2 --reject dead-letter");
    until_stored(&world, "%DLQ%billing", 2);
    let letters = json(&world, "message browse %DLQ%billing --body old-1");
    let id = letters["messages"][0]["offsetMsgId"].as_str().unwrap();

    world.ok(&format!("message resend {id} -t %DLQ%billing --body mended"));
    until_stored(&world, "%RETRY%billing", 1);
    assert_eq!(world.ok("consume Orders -g billing --exit-at-end"), "mended\n");
    assert_ends(
        &world.run(&format!("dlq resend billing --pending --id {id} --yes")),
        1,
        "already resent",
    );

    world.ok("dlq discard billing --body old-2 --yes");
    let id =
        &json(&world, "message browse %DLQ%billing --body old-2")["messages"][0]["offsetMsgId"];
    let steps = rows(&world, &format!("message timeline {} -t %DLQ%billing", id.as_str().unwrap()));
    assert!(steps.iter().any(|step| step["step"] == "handled"), "{steps:?}");
}

//! Checks `rmq mirror`: kills of the mirror and of brokers, clusters that others change too, and
//! clusters that cannot be used. `tests/processes/copies/` mixes these cases.

use std::fs;
use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::process::Output;
use std::time::Duration;

use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

use crate::common::clusters::{billing_lag, commit_billing, source_and_target};
use crate::common::messages::{
    messages_by_queue, produce_numbered, stored, unconsumed_ids, until_stored,
};
use crate::common::output::{jsonl_rows, rows, total};
use crate::common::pop_server::with_open_deliveries;
use crate::common::processes::{start_in_background, words};
use crate::support::connection::Peer;
use crate::support::node_process::NodeProcess;
use crate::support::requests::request;
use crate::support::runs::sized;
use crate::support::waiting::until;
use crate::world::{World, assert_ends};

fn finish(source: &World, target: &World, more: &str) -> Output {
    source.run(&format!("{} --finish --idle 1ms{more}", mirror_line(source, target)))
}

/// Sends the message at `offset` of `from` to `to` with all its properties, and with `more`.
fn forward(from: &World, offset: usize, to: &World, more: &str) {
    let message = &Peer::local(from.base_port()).read_queue("Orders", 0)[offset];
    let fields = format!(
        "producerGroup=P,topic=Orders,queueId=0,defaultTopic=TBW102,defaultTopicQueueNums=1,\
         sysFlag=0,flag=0,bornTimestamp=1,properties={more}{}",
        message.properties
    );
    let send = request(RequestCode::SendMessage, &fields).with_body(message.body.clone());
    assert_eq!(Peer::local(to.base_port()).ask(&send).response_code(), ResponseCode::Success);
}

#[test]
fn a_message_is_copied_neither_twice_nor_back() {
    let (old, new) = source_and_target();
    // More than the 1024 messages that a copy searches in one step.
    let end = sized(1100, 3000);
    produce_numbered(&old, "Orders", 100..end);
    old.ok("produce Orders reminder --at 2h");
    old.ok("backup create all.rmq");
    old.ok(&format!("backup restore all.rmq -n {}", new.namesrv()));
    produce_numbered(&old, "Orders", end..end + 10);
    assert_ends(&finish(&old, &new, ""), 0, "");
    // This is a new message, although it has the mark of a copy.
    forward(&new, end as usize + 5, &new, "");
    produce_numbered(&new, "Orders", end + 11..end + 20);
    commit_billing(&new, end as i64 + 15);
    for _ in 0..2 {
        assert_ends(&finish(&new, &old, ""), 0, "");
        assert_ends(&finish(&old, &new, ""), 0, "");
    }
    assert_eq!(messages_by_queue(&old, "Orders"), messages_by_queue(&new, "Orders"));
    for world in [old, new] {
        until_stored(&world, "Orders", end + 20);
        assert_eq!(
            (billing_lag(&world), jsonl_rows(&world, "message waiting --list").len()),
            (5, 1)
        );
    }
}

#[test]
fn a_mirror_with_the_short_marks_of_an_earlier_release_continues() {
    let (source, target) = source_and_target();
    target.ok("topic create Orders --queues 1");
    for at in 0..40 {
        forward(&source, at, &target, &format!("RMQ_ORIGIN\u{1}6bb12869b6dce44a@{at}\u{2}"));
    }
    assert_ends(&finish(&source, &target, ""), 0, "");
    assert_ends(&finish(&target, &source, ""), 0, "");
    assert_eq!(messages_by_queue(&target, "Orders"), messages_by_queue(&source, "Orders"));
    assert_eq!((messages_by_queue(&source, "Orders")[0].len(), billing_lag(&target)), (100, 10));
}

#[test]
fn a_group_follows_the_side_on_which_it_has_changed() {
    let (source, target) = source_and_target();
    // Unchanged, reset in the source, consumed in the target, reset again, lost by the target.
    for (world, offset, expected) in [
        (&source, 90, 10),
        (&source, 40, 60),
        (&target, 95, 5),
        (&source, 30, 70),
        (&target, 0, 70),
    ] {
        commit_billing(world, offset);
        assert_ends(&finish(&source, &target, ""), 0, "");
        assert_eq!(billing_lag(&target), expected);
    }
    let _mirror = start_in_background(&source, &mirror_line(&source, &target));
    for _ in 0..2 {
        commit_billing(&target, 0);
        until("the offset is set again", || total(&target, "group progress billing", "diff") == 70);
    }
}

#[test]
fn a_group_that_has_no_offset_in_the_source_any_more_stays_where_it_is_in_the_target() {
    let (source, target) = source_and_target();
    assert_ends(&finish(&source, &target, ""), 0, "");
    commit_billing(&target, 95);
    source.ok("group delete billing --yes");
    source.ok("group create billing");
    assert_ends(&finish(&source, &target, ""), 0, "");
    assert_eq!(billing_lag(&target), 5);
}

#[test]
fn a_message_in_the_way_of_a_group_is_refused_or_named() {
    let (source, target) = source_and_target();
    target.ok("topic create Orders --queues 1");
    produce_numbered(&target, "Orders", 0..1);
    assert_ends(&finish(&source, &target, ""), 1, "which group billing has not consumed");
    assert!(
        messages_by_queue(&target, "Orders")[0].len() == 1
            && !target.ok("group list").contains("billing")
    );
    assert_ends(&finish(&source, &target, " --append"), 0, "90 would be consumed again");
    assert_ends(&finish(&source, &target, ""), 4, "billing will receive again: 90");
    assert_eq!(billing_lag(&target), 101);
    commit_billing(&target, 1);
    assert_ends(&finish(&source, &target, ""), 0, "");
    assert_eq!(billing_lag(&target), 10);
}

#[test]
fn a_topic_that_is_created_again_is_another_topic() {
    let (source, target) = source_and_target();
    let mut running = start_in_background(&source, &mirror_line(&source, &target));
    for (world, numbers) in [(&target, 100..110), (&source, 0..150)] {
        until_stored(&target, "Orders", stored(&source, "Orders"));
        assert_eq!(messages_by_queue(&target, "Orders"), messages_by_queue(&source, "Orders"));
        world.ok("topic delete Orders --yes");
        world.ok("topic create Orders --queues 1");
        produce_numbered(&source, "Orders", numbers);
    }
    until("the mirror fails", || {
        running.0.try_wait().unwrap().is_some_and(|end| end.code() == Some(1))
    });
    assert_ends(&finish(&source, &target, " --name second"), 0, "");
    assert_eq!(
        messages_by_queue(&target, "Orders")[0][110..],
        messages_by_queue(&source, "Orders")[0]
    );
}

#[test]
fn a_queue_keeps_its_place_when_others_are_added() {
    let source = World::without_cluster();
    let target = World::with_cluster();
    source.ok("up --topology 2m-noslave");
    source.ok("topic create Orders --queues 1 --broker broker-b");
    produce_numbered(&source, "Orders", 0..10);
    source.ok("backup create 1.rmq");
    source.ok("topic create Orders --queues 2 --broker broker-a");
    produce_numbered(&source, "Orders", 10..40);
    source.ok("backup create 2.rmq --since 1.rmq");
    source.ok(&format!("backup restore 1.rmq 2.rmq -n {}", target.namesrv()));
    produce_numbered(&target, "Orders", 40..70);
    assert_ends(&finish(&target, &source, ""), 0, "");
    let [mut old, mut new] = [&source, &target].map(|world| messages_by_queue(world, "Orders"));
    old.sort();
    new.sort();
    assert_eq!((old.concat().len(), old), (70, new));
}

#[test]
fn a_mirror_waits_only_for_its_own_topics_and_within_its_patience() {
    let (source, target) = source_and_target();
    source.ok("topic create Reminders --queues 1");
    let mut busy = start_in_background(&source, "produce Reminders --at 2h");
    let mut pipe = busy.0.stdin.take().unwrap();
    std::thread::spawn(move || {
        while pipe.write_all(b"call back\n").is_ok() {
            std::thread::park_timeout(Duration::from_millis(50));
        }
    });
    until("the producer works", || !jsonl_rows(&source, "message waiting --list").is_empty());
    let line = format!("{} --finish --idle 3s", mirror_line(&source, &target));
    source.ok(&format!("{line} --topic Orders --patience 60s"));
    assert_eq!(billing_lag(&target), 10);
    assert_ends(&source.run(&format!("{line} --patience 1s")), 1, "gave up waiting");
    let mut running =
        start_in_background(&source, &format!("{} --patience 2s", mirror_line(&source, &target)));
    produce_numbered(&source, "Orders", 100..101);
    until_stored(&target, "Orders", 101);
    target.ok("kill broker-a");
    until("the mirror ends", || {
        running.0.try_wait().unwrap().is_some_and(|end| end.code() == Some(5))
    });
}

fn mirror_line(source: &World, target: &World) -> String {
    format!("mirror --from {} --to {}", source.namesrv(), target.namesrv())
}

#[test]
fn a_killed_mirror_continues_and_finishes() {
    let source = World::with_cluster();
    let target = World::with_cluster();
    let line = mirror_line(&source, &target);
    source.ok("topic create Orders --queues 3");
    source.ok("group create billing");
    let step = sized(150, 1500);
    for first in [0, 2 * step] {
        let _killed = start_in_background(&source, &line);
        produce_numbered(&source, "Orders", first..first + step);
        until_stored(&target, "Orders", first + step);
        produce_numbered(&source, "Orders", first + step..first + 2 * step);
    }
    // The group has 100 messages left in each of the three queues.
    let offset = 4 * step / 3 - 100;
    source.ok(&format!("offset reset billing Orders --to @{offset} --new --yes"));
    source.ok("produce Orders reminder --at 2h");
    let states = jsonl_rows(&source, &format!("{line} --finish --idle 1s"));
    let last = states.last().expect("a state");
    assert!(last["finished"] == true && last["delayed"] == 1, "{last}");
    until_stored(&target, "Orders", 4 * step);
    assert_eq!(messages_by_queue(&target, "Orders"), messages_by_queue(&source, "Orders"));
    assert_eq!(unconsumed_ids(&target, "billing", "Orders").len(), 300);
    assert_eq!(
        unconsumed_ids(&target, "billing", "Orders"),
        unconsumed_ids(&source, "billing", "Orders")
    );
    until("the reminder waits", || target.ok("message waiting --list").contains("reminder"));
}

#[test]
fn a_mirror_waits_for_brokers_and_follows_topics_and_offsets() {
    let source = World::with_cluster();
    let target = World::with_cluster();
    let line = mirror_line(&source, &target);
    let _mirror = start_in_background(&source, &line);
    source.ok("topic create Orders --queues 2");
    produce_numbered(&source, "Orders", 0..100);
    until_stored(&target, "Orders", 100);
    assert_ends(&source.run(&line), 1, "already running");
    target.ok("kill broker-a");
    produce_numbered(&source, "Orders", 100..200);
    target.ok("start broker-a");
    until_stored(&target, "Orders", 200);
    source.ok("kill broker-a");
    source.ok("start broker-a");
    produce_numbered(&source, "Orders", 200..300);
    until_stored(&target, "Orders", 300);
    assert_eq!(messages_by_queue(&target, "Orders"), messages_by_queue(&source, "Orders"));
    source.ok("group create billing");
    for offset in [100, 40] {
        source.ok(&format!("offset reset billing Orders --to @{offset} --new --yes"));
        let lag = || total(&target, "group progress billing", "diff");
        until("the group has moved", || lag() == 300 - 2 * offset);
    }
}

#[test]
fn the_lag_grows_while_the_target_is_down() {
    let source = World::with_cluster();
    let target = World::with_cluster();
    source.ok("topic create Orders --queues 1");
    let states = source.path().join("states");
    let mut command =
        source.command(&words(&format!("{} -o jsonl", mirror_line(&source, &target))));
    let _mirror = NodeProcess(command.stdout(File::create(&states).unwrap()).spawn().unwrap());
    produce_numbered(&source, "Orders", 0..1);
    until_stored(&target, "Orders", 1);
    target.ok("kill broker-a");
    for end in [2, 50] {
        produce_numbered(&source, "Orders", stored(&source, "Orders")..end);
        let behind = format!("\"behind\":{},", end - 1);
        until("the lag is shown", || fs::read_to_string(&states).unwrap().contains(&behind));
    }
    target.ok("start broker-a");
    until_stored(&target, "Orders", 50);
}

#[test]
fn each_context_signs_with_its_own_account() {
    let source = World::with_accounts();
    let target = World::with_users();
    target.ok("acl set mover --secret mover-secret --admin true");
    source.ok("topic create Orders --queues 2");
    produce_numbered(&source, "Orders", 0..10);
    source.ok(&format!("context add old -n {}", source.namesrv()));
    let account = "--access-key mover --secret-key mover-secret";
    source.ok(&format!("context add new -n {} {account}", target.namesrv()));
    source.ok("mirror --from old --to new --finish --idle 1ms");
    until_stored(&target, "Orders", 10);
    target.ok("acl delete mover --yes");
    assert_ends(&source.run("mirror --from old --to new"), 6, "mover");
}

#[test]
fn another_source_is_not_taken_for_the_first() {
    let source = World::with_cluster();
    let target = World::with_cluster();
    let finish = format!("{} --finish --idle 1ms", mirror_line(&source, &target));
    for (code, text) in [(0, ""), (1, "Orders")] {
        source.ok("topic create Orders --queues 1");
        produce_numbered(&source, "Orders", 0..10);
        assert_ends(&source.run(&finish), code, text);
        until_stored(&target, "Orders", 10);
        source.ok("topic delete Orders --yes");
    }
}

#[test]
fn topics_that_continue_deleted_ones_are_mirrored_like_new_ones() {
    let (source, target) = (World::with_cluster(), World::with_cluster());
    for (world, old) in [(&source, 3), (&target, 7)] {
        world.ok("topic create Orders --queues 1");
        produce_numbered(world, "Orders", 0..old);
        world.ok("topic delete Orders --yes");
    }
    source.ok("topic create Orders --queues 1");
    for numbers in [0..5, 5..8] {
        produce_numbered(&source, "Orders", numbers);
        assert_ends(&finish(&source, &target, ""), 0, "");
        assert_eq!(messages_by_queue(&target, "Orders"), messages_by_queue(&source, "Orders"));
    }
}

#[test]
fn a_cluster_that_cannot_be_used_is_named() {
    let world = World::with_cluster();
    let ends = |source: &World, code, text: &str| {
        assert_ends(&world.run(&mirror_line(source, &world)), code, text);
    };
    ends(&world, 2, &world.broker());
    ends(&World::with_name_server(), 3, "there is none");
    let down = World::without_cluster();
    ends(&down, 5, &down.namesrv());
    let guarded = World::with_accounts();
    ends(&guarded, 6, &guarded.broker());
}

#[test]
fn a_dry_run_of_a_mirror_counts_the_rest_and_changes_nothing() {
    let source = World::with_cluster();
    let target = World::with_cluster();
    source.ok("produce Orders m --count 7");
    source.ok("consume Orders --group billing --from first --count 1 --pull");
    let mirror = format!("mirror --from {} --to {} -t Orders", source.namesrv(), target.namesrv());
    let preview = || {
        let rows = rows(&source, &format!("{mirror} --dry-run"));
        Vec::from_iter(
            rows.iter().map(|row| format!("{} {} {}", row["name"], row["action"], row["messages"])),
        )
    };
    let state = || [target.ok("topic list"), target.ok("group list")];
    let untouched = state();

    assert_eq!(preview(), [r#""Orders" "create" 7"#, r#""billing" "create" null"#]);
    assert_eq!(state(), untouched);

    source.ok(&format!("{mirror} --finish --idle 1ms"));
    source.ok("produce Orders m --count 2");
    assert_eq!(preview(), [r#""Orders" "keep" 2"#, r#""billing" "keep" null"#]);
}

#[test]
fn a_mirror_shows_a_group_with_unacknowledged_messages_as_behind() {
    let source = World::with_cluster();
    let apache = with_open_deliveries(&source);
    let target = World::with_cluster();
    let mut mirror = target
        .command(&["mirror", "--from", &apache.address, "--to", &target.namesrv(), "-o", "jsonl"])
        .spawn()
        .unwrap();
    let mut rows = BufReader::new(mirror.stdout.take().unwrap()).lines().map(Result::unwrap);
    rows.find(|row| row.contains(r#""copied":10,"behind":0"#));
    // In the next row, the offset of the group is copied for certain.
    source.ok("produce Orders x");
    let row = rows.find(|row| row.contains(r#""copied":11"#));
    mirror.kill().unwrap();
    mirror.wait().unwrap();
    assert!(row.unwrap().contains(r#""groupsBehind":["billing"]"#));
}

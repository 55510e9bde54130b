//! Checks `rmq backup`: round trips, interruptions, damaged files, absent masters and policies.

use std::fs;
use std::io::Write;
use std::path::Path;

use crate::common::clusters::{
    billing_lag, commit_billing, source_and_target, two_masters_with_orders,
};
use crate::common::files::{POLICIES, apply_text};
use crate::common::messages::{
    messages_by_queue, produce_numbered, stored, unconsumed_ids, until_stored,
};
use crate::common::output::{code_and_text, jsonl_rows, rows};
use crate::common::processes::{run_with_input, start_in_background};
use crate::support::node_process::NodeProcess;
use crate::support::runs::sized;
use crate::support::waiting::until;
use crate::world::{RMQ, World, assert_ends};

/// The number of messages in `Orders`.
fn orders() -> u64 {
    sized(780, 3000)
}

/// Returns a cluster with messages in `Orders`, and its backup.
fn backed_up(world: World) -> (World, Vec<u8>) {
    world.ok("topic create Orders --queues 3");
    produce_numbered(&world, "Orders", 0..orders());
    world.ok("group create billing");
    world.ok("offset reset billing Orders --to @123 --new --yes");
    let file = world.run("backup create -");
    assert_ends(&file, 0, &format!("Wrote {} messages", orders()));
    (world, file.stdout)
}

#[test]
fn two_brokers_are_restored_into_one() {
    let source = World::without_cluster();
    source.ok("up --topology 2m-noslave");
    let (source, _) = backed_up(source);
    let target = World::with_cluster();
    source.ok("produce Orders reminder --at 2h");
    source.ok("produce Orders level --delay-level 18");
    source.ok("topic create %DLQ%billing --queues 1");
    produce_numbered(&source, "%DLQ%billing", 0..2);
    let due = |world| {
        let waiting = jsonl_rows(world, "message waiting --list");
        let mut due: Vec<_> =
            waiting.iter().map(|row| format!("{} {}", row["msgId"], row["due"])).collect();
        due.sort();
        due
    };
    until("both messages wait", || due(&source).len() == 2);
    source.ok("backup create all.rmq");
    for _ in 0..2 {
        source.ok(&format!("backup restore all.rmq -n {}", target.namesrv()));
        for (topic, count) in [("Orders", orders()), ("%DLQ%billing", 2)] {
            until_stored(&target, topic, count);
            assert_eq!(messages_by_queue(&target, topic), messages_by_queue(&source, topic));
        }
        until("the same messages wait", || due(&target) == due(&source));
    }
    assert_eq!(unconsumed_ids(&target, "billing", "Orders").len(), orders() as usize - 6 * 123);
    assert_eq!(
        unconsumed_ids(&target, "billing", "Orders"),
        unconsumed_ids(&source, "billing", "Orders")
    );
}

#[test]
fn properties_that_are_too_long_for_a_batch_are_sent_and_restored() {
    let world = World::with_cluster();
    let value = "v".repeat(32_550);
    world.ok("topic create Orders --queues 1");
    world.ok(&format!("produce Orders %i --count 3 --property long={value}"));
    until_stored(&world, "Orders", 3);

    world.ok("backup create all.rmq");
    world.ok("backup restore all.rmq --rename Orders=Copy");

    let copies = world.ok("consume Copy --from first --count 3 -f %v:%p{long}");
    assert_eq!(copies, format!("1:{value}\n2:{value}\n3:{value}\n"));
}

#[test]
fn a_killed_restore_continues_without_duplicates() {
    let (source, file) = backed_up(World::with_cluster());
    let target = World::with_cluster();
    let mut restore = start_in_background(&target, "backup restore -");
    let pipe = restore.0.stdin.as_mut().expect("a pipe");
    pipe.write_all(&file[..file.len() / 2]).expect("rmq reads");
    until("a part is restored", || stored(&target, "Orders") > 0);
    drop(restore);
    assert!(stored(&target, "Orders") < orders());
    assert_ends(&run_with_input(&target, "backup restore -", &file), 0, "");
    until_stored(&target, "Orders", orders());
    assert_eq!(messages_by_queue(&target, "Orders"), messages_by_queue(&source, "Orders"));
    assert_eq!(
        unconsumed_ids(&target, "billing", "Orders"),
        unconsumed_ids(&source, "billing", "Orders")
    );
}

#[test]
fn offsets_wait_until_the_copies_are_in_their_queues() {
    let source = World::with_cluster();
    let target = World::with_cluster();
    source.ok("topic create Orders --queues 1");
    // One request, so that all copies have the same born time and are restored with one request too.
    source.ok("produce Orders %i --count 10 --batch 10");
    until_stored(&source, "Orders", 10);
    source.ok("group create billing");
    source.ok("offset reset billing Orders --to @7 --new --yes");
    source.ok("backup create all.rmq");
    // While this file has the name of their folder, the broker cannot create the queues.
    let store = jsonl_rows(&target, "broker config get storePathRootDir");
    let obstacle = Path::new(store[0]["value"].as_str().unwrap()).join("consumequeue/Orders");
    fs::write(&obstacle, "").unwrap();
    let log = source.path().join("restore.log");
    let mut restore = source.command(&["backup", "restore", "all.rmq", "-n", &target.namesrv()]);
    let mut restore = NodeProcess(restore.stderr(fs::File::create(&log).unwrap()).spawn().unwrap());
    until("the restore waits", || fs::read_to_string(&log).unwrap().contains("their queues"));
    fs::remove_file(&obstacle).unwrap();
    assert!(restore.0.wait().unwrap().success());
    assert_eq!(unconsumed_ids(&target, "billing", "Orders").len(), 3);
}

#[test]
fn a_damaged_file_changes_nothing() {
    let (world, file) = backed_up(World::with_cluster());
    let mut changed = file.clone();
    changed[file.len() * 3 / 4] ^= 1;
    for (bytes, problem) in [(&changed[..], "at byte"), (&file[..file.len() - 1], "the file ends")]
    {
        fs::write(world.path().join("bad.rmq"), bytes).expect("a file");
        let restore = world.run("backup restore bad.rmq --rename Orders=Copy");
        assert_ends(&restore, 1, problem);
        assert!(!world.ok("topic list").contains("Copy"));
    }
    let piped = run_with_input(&world, "backup restore - --rename Orders=Copy", &changed);
    assert_ends(&piped, 1, "an intact copy continues there");
}

#[test]
fn a_backup_continues_an_earlier_one() {
    let (source, file) = backed_up(World::with_cluster());
    let target = World::with_cluster();
    fs::write(source.path().join("1.rmq"), file).expect("a file");
    produce_numbered(&source, "Orders", orders()..orders() + 100);
    source.ok(&format!("offset reset billing Orders --to @{} --yes", orders() / 3 + 10));
    assert_eq!(jsonl_rows(&source, "backup create 2.rmq --since 1.rmq")[0]["messages"], 100);
    let restore = |files| source.run(&format!("backup restore {files} -n {}", target.namesrv()));
    assert_ends(&restore("2.rmq"), 1, "Orders");
    assert_ends(&restore("2.rmq 1.rmq"), 2, "does not continue");
    assert_ends(&restore("1.rmq 2.rmq"), 0, "");
    until_stored(&target, "Orders", orders() + 100);
    assert_eq!(messages_by_queue(&target, "Orders"), messages_by_queue(&source, "Orders"));
    assert_eq!(
        unconsumed_ids(&target, "billing", "Orders"),
        unconsumed_ids(&source, "billing", "Orders")
    );
}

#[test]
fn a_group_skips_no_other_messages_of_the_topic() {
    let (world, file) = backed_up(World::with_cluster());
    world.ok("topic create Mixed --queues 3");
    produce_numbered(&world, "Mixed", 0..30);
    let restore = "backup restore - --rename Orders=Mixed";
    assert_ends(&run_with_input(&world, restore, &file), 1, "--append");
    assert_ends(&run_with_input(&world, &format!("{restore} --append"), &file), 0, "");
    until_stored(&world, "Mixed", orders() + 30);
    assert_eq!(unconsumed_ids(&world, "billing", "Mixed").len() as u64, orders() + 30);
}

#[test]
fn a_failed_backup_keeps_the_old_file() {
    let (world, file) = backed_up(World::with_cluster());
    let path = world.path().join("old.rmq");
    fs::write(&path, &file).expect("a file");
    // A limit on the size of files stands in for a full disk.
    let script = "trap '' XFSZ; ulimit -f 8; exec \"$0\" backup create old.rmq --yes";
    let mut shell = std::process::Command::new("sh");
    shell.args(["-c", script, RMQ]).envs(world.environment());
    assert_ends(
        &shell.current_dir(world.path()).output().expect("sh"),
        1,
        "writing old.rmq failed",
    );
    assert!(fs::read(&path).expect("the old file") == file);
    assert!(!world.path().join("old.rmq.partial").exists());
}

#[test]
fn a_backup_of_format_1_is_restored() {
    let world = World::with_cluster();
    let file = include_bytes!("../toolkit/toolkit.in/format1.rmq");
    assert_ends(&run_with_input(&world, "backup restore -", file), 0, "");
    // The delayed message is overdue.
    until_stored(&world, "Orders", 7);
    let bodies = world.ok("consume Orders --exit-at-end --queue 0");
    assert_eq!(bodies, "order 1\norder 2\norder 3\nreminder\n");
    assert_eq!(unconsumed_ids(&world, "billing", "Orders").len(), 5);
    until_stored(&world, "%DLQ%billing", 1);
}

#[test]
fn a_backup_has_the_policies_and_none_of_the_purged_messages() {
    let source = World::with_cluster();
    let target = World::with_cluster();
    assert_eq!(apply_text(&source, POLICIES).0, 0);
    for (right, wrong, reason) in [
        ("6h", "1h", "--yes"),
        ("6h", "0s", "at least"),
        ("receiveMessages", "sendMessages", "does not send"),
    ] {
        let (code, text) = apply_text(&source, &POLICIES.replace(right, wrong));
        assert!(code != 0 && text.contains(reason), "{text}");
    }
    for body in ["old", "new"] {
        source.ok("topic purge Orders --yes");
        for delay in ["", " --delay 2h", " --delay 5h"] {
            source.ok(&format!("produce Orders {body}{delay}"));
        }
    }
    let backup = source.path().join("backup");
    source.ok(&format!("backup create {}", backup.display()));
    target.ok(&format!("backup restore {} --yes", backup.display()));
    for world in [&source, &target] {
        assert!(apply_text(world, POLICIES).1.contains("matches"));
        assert_eq!(
            Vec::from_iter(
                rows(world, "message list Orders").iter().map(|row| row["body"].clone())
            ),
            ["new"]
        );
        assert_eq!(rows(world, "message waiting --list").len(), 2);
        assert_eq!(rows(world, "topic sizes Orders")[0]["keptBy"][0], "billing");
    }
    assert_eq!(rows(&source, "group losses")[0]["messages"], 3);
    source.ok("broker config set fileReservedTime=0 --yes");
    assert!(code_and_text(&source, "doctor").1.contains("group-holds-disk"));
}

#[test]
fn purged_messages_are_no_omission_of_a_backup() {
    let world = World::with_cluster();
    let backup = |name: &str| world.path().join(name).display().to_string();
    world.ok("topic create Orders --queues 1");
    world.ok("produce Orders first");
    world.ok(&format!("backup create {}", backup("monday")));
    world.ok("produce Orders purged --count 3");
    world.ok("topic purge Orders --yes");
    let (code, printed) = code_and_text(
        &world,
        &format!("backup create {} --since {}", backup("tuesday"), backup("monday")),
    );
    assert!(code == 0 && printed.contains("took before they were read: 3"), "{code} {printed}");
}

#[test]
fn a_deleted_topic_returns_into_its_cluster() {
    let (world, _) = source_and_target();
    world.ok("topic create %DLQ%billing --queues 1");
    produce_numbered(&world, "%DLQ%billing", 0..5);
    world.ok("backup create all.rmq");
    commit_billing(&world, 95);
    assert_eq!(jsonl_rows(&world, "backup restore all.rmq")[0]["present"], 105);
    assert_eq!(billing_lag(&world), 5);
    let file = std::fs::read(world.path().join("all.rmq")).unwrap();
    for _ in 0..2 {
        world.ok("topic delete Orders --yes");
        // A consumer stores its offset once more.
        commit_billing(&world, 99);
        assert_ends(&run_with_input(&world, "backup restore - --topic Orders", &file), 0, "");
        assert_eq!(
            (billing_lag(&world), messages_by_queue(&world, "%DLQ%billing")[0].len()),
            (10, 5)
        );
    }
    let renamed = run_with_input(&world, "backup restore - --rename Orders=Copy", &file);
    assert_ends(&renamed, 4, "%DLQ%billing is left out");
}

#[test]
fn a_delivered_timer_stays_out_of_backups_after_a_kill() {
    let (world, _) = source_and_target();
    world.ok("produce Orders reminder --at 2s");
    until_stored(&world, "Orders", 101);
    let has_none = || jsonl_rows(&world, "backup create all.rmq --yes")[0]["delayed"] == 0;
    until("the delivery is noted", has_none);
    world.ok("kill broker-a");
    world.ok("start broker-a");
    until("the delivery is still noted", has_none);
}

#[test]
fn a_partial_backup_says_what_it_lacks() {
    let world = two_masters_with_orders("");
    world.ok("stop broker-b");
    assert_ends(&world.run("backup create night --patience 1ms"), 4, "is stopped");
    assert!(!world.path().join("night").exists());
    world.ok("backup create night --allow-partial");
    let shown: serde_json::Value =
        serde_json::from_str(&world.ok("backup show night -o json")).unwrap();
    assert_eq!(shown["messages"], 8);
    assert_eq!(shown["missingBrokers"], serde_json::json!(["broker-b"]));
    world.ok("start broker-b");
    assert_ends(
        &world.run("backup restore night --rename Orders=Copy"),
        0,
        "is partial: it lacks broker-b",
    );
}

//! Tests local clusters of any shape, secure ones, and those in unusual directories.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};

use crate::support::waiting::until;
use crate::world::{World, assert_ends};

const CLUSTER: &str = "state/rmq/clusters/default";

#[test]
fn a_cluster_grows_while_it_runs_and_a_smaller_shape_says_what_it_hides() {
    let world = World::without_cluster();
    world.ok("up");
    world.ok("topic create Orders --queues 4");
    let before = world.ok("ps -o jsonl");
    assert_ends(&world.run("up --masters 2 --topic Orders"), 0, "Started broker-b in");
    assert_ends(&world.run("up --copies 2"), 0, "Started broker-a-s, broker-b-s in");
    assert!(world.ok("ps -o jsonl").starts_with(&before));
    world.ok("produce Orders x --count 32");
    world.ok("cluster health --brokers 4 --wait 90s");
    for change in ["--masters 1", "--replication sync"] {
        assert_ends(&world.run(&format!("up {change}")), 1, "topology is 2m-2s-async");
    }

    world.ok("down");
    let smaller = world.run("up --topology single");
    assert_ends(&smaller, 0, "brokers:\n  broker-b: 16 messages\nTo get");
    let readable = || world.ok("consume Orders --exit-at-end").lines().count();
    assert_eq!(readable(), 16);
    for advice in String::from_utf8(smaller.stderr).unwrap().split('`').skip(1).step_by(2) {
        world.ok(advice.strip_prefix("rmq ").unwrap());
    }
    assert_eq!(readable(), 32);

    world.ok("stop broker-b-s");
    world.ok("kill broker-b");
    until("the master is missed", || {
        let health = world.run("cluster health");
        !health.status.success() && String::from_utf8_lossy(&health.stdout).contains("has vanished")
    });
}

#[test]
fn a_node_is_frozen_thawed_and_restarted() {
    let world = World::without_cluster();
    world.ok("up --topic Orders");
    assert!(world.ok("freeze broker-a").contains(" frozen "));
    assert_ends(&world.run("topic status Orders --timeout 300ms"), 5, "");
    assert!(!world.ok("thaw broker-a").contains("frozen"));
    for node in ["namesrv", "broker-a"] {
        let before = world.ok("ps");
        world.ok(&format!("restart {node}"));
        assert_ne!(world.ok("ps"), before);
        world.ok("produce Orders x");
    }
    world.ok("freeze broker-a");
    assert!(world.ok("stop broker-a").contains(" down "));
    assert!(!world.path().join(CLUSTER).join("store/broker-a/abort").exists());
}

#[test]
fn a_secure_cluster_needs_its_authority_and_an_account() {
    let world = World::without_cluster();
    assert_ends(&world.run("up --secure --set authorizationEnabled=false"), 2, "with --secure");
    let started = world.run("up --secure --copies 2 --topic Orders");
    assert_ends(&started, 0, "rmq cluster list --context default");
    let said = String::from_utf8(started.stderr).unwrap();
    let password = said.split('"').nth(3).unwrap();
    let send = |options: &str| world.run(&format!("produce Orders x {options}"));
    let authority = format!("--ca {CLUSTER}/conf/tls/ca.pem");
    let account = format!("--access-key admin --secret-key {password}");
    assert_ends(&send(&authority), 6, "");
    assert_ends(&send(&account), 5, "");
    assert_ends(&send(&format!("{authority} {account}")), 0, "");
    world.ok("cluster health --brokers 2 --wait 90s --context default");
    for secret in ["cluster.json", "conf/broker.conf", "conf/tls/server.key"] {
        let file = world.path().join(CLUSTER).join(secret).metadata().unwrap();
        assert_eq!(file.permissions().mode() & 0o077, 0, "{secret}");
    }

    assert_ends(&world.run("up --secure"), 0, password);
    world.ok("down");
    world.ok("context remove default --yes");
    world.ok("up");
    assert_ends(&send(&authority), 6, "");
    assert_eq!(world.ok("consume Orders --exit-at-end --context default"), "x\n");
}

#[test]
fn a_purge_keeps_the_directories_that_were_in_use_before() {
    let world = World::without_cluster();
    let project = world.path().join("project");
    fs::create_dir_all(project.join("logs")).unwrap();
    fs::write(project.join("logs/shop.log"), "mine").unwrap();
    world.ok("up --dir project");
    assert_ends(&world.run("down --dir project --purge --yes"), 0, "logs stays");
    assert_eq!(fs::read_to_string(project.join("logs/shop.log")).unwrap(), "mine");
    assert_eq!(project.read_dir().unwrap().count(), 1);
}

#[test]
fn topics_never_share_a_folder_on_a_disk_that_ignores_letter_case() {
    let world = World::without_cluster();
    world.ok("up --topic Orders --topic Bills");
    world.ok("produce bills x");
    // From now on, the disk looks to the broker like one that ignores case.
    symlink("consumequeue", world.path().join(CLUSTER).join("store/broker-a/CONSUMEQUEUE"))
        .unwrap();
    for line in ["topic create orders", "produce ORDERS x"] {
        assert!(world.tried(line).unwrap_err().contains("beside Orders"), "{line}");
    }
    world.ok("topic update Orders --queues 9");
    world.ok("topic delete Orders --yes");
    world.ok("produce orders x");
}

#[test]
fn the_context_of_a_cluster_has_the_account_with_which_it_was_started() {
    let world = World::without_cluster();
    let user = r#"initAuthenticationUser={"username":"me","password":"mine"}"#;
    world.ok(&format!(
        "up --set authenticationEnabled=true --set {user} --access-key me --secret-key mine"
    ));
    assert_ends(&world.run("topic create Orders"), 6, "");
    world.ok("topic create Orders --context default");
}

//! Runs the snapshots that need prepared servers or data, or whose arguments differ between runs.
//! trycmd replaces variables only in the output, so each test runs a filled copy, and
//! `just snapshots` does not update the files.

use std::path::Path;

use crate::common::failover::{cut_power, until_recover_says};
use crate::common::stores::{java_store, world_with_damage};
use crate::support::node_process::NodeProcess;
use crate::support::ports::free_port;
use crate::support::waiting::{until, until_ok};
use crate::world::{RMQ, World};

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cli/prepared");

/// Returns the test cases of `file`, with the values of `names` and of `world` filled in.
fn filled(world: &World, file: &str, names: &[(&str, String)]) -> trycmd::TestCases {
    let mut text = std::fs::read_to_string(Path::new(FOLDER).join(file)).unwrap();
    for (name, value) in names.iter().chain(&world.names()) {
        text = text.replace(name, value.trim());
    }
    let copy = world.path().join(file);
    std::fs::write(&copy, text).unwrap();
    let cases = crate::cases_without_variables(world);
    cases.case(copy);
    cases
}

#[test]
fn commands_with_ids_and_paths() {
    let world = World::without_cluster();
    world.ok("up --masters 2");
    world.ok("topic create Orders %RETRY%billing %DLQ%billing --queues 1 --broker broker-a");
    world.ok("group create billing");
    world.ok("produce Orders paid --key order-1");
    world.ok("produce Orders later --delay 90m");
    world.ok("produce %DLQ%billing letter-%i --count 2");
    world.ok("consume %DLQ%billing --count 2");
    world.ok("offset reset billing Orders --to first --new --yes");
    until("the delayed message waits", || world.ok("message waiting").contains("delivery time"));
    let target = World::with_cluster();

    let names = [
        ("[ID]", world.ok("consume Orders --count 1 -f %m")),
        ("[DELAYED]", world.ok("message waiting --list -o name")),
        ("[TARGET]", target.namesrv()),
        ("[STORE]", "[DIR]/state/rmq/clusters/default/store/broker-a".to_owned()),
    ];
    // Each file continues with the state that the files before it have left.
    for file in [
        "message.trycmd",
        "dlq.trycmd",
        "group-unblock.trycmd",
        "message-resend.trycmd",
        "mirror.trycmd",
        "broker-retire-forget.trycmd",
        "store.trycmd",
        "shims.trycmd",
    ] {
        filled(&world, file, &names).run();
    }
}

#[test]
fn commands_that_serve_until_a_signal() {
    let world = World::with_cluster();
    let names = ["[STANDALONE]", "[CONSOLE]", "[GRPC]", "[REMOTING]"];
    let ports = names.map(|name| (name, free_port().to_string()));
    for file in ["console.trycmd", "proxy.trycmd", "standalone.trycmd"] {
        filled(&world, file, &ports)
            .register_bin("rmq", Path::new(FOLDER).join("stop-when-ready.sh"))
            .env("RMQ_TEST_BINARY", RMQ)
            .run();
    }
}

#[test]
fn benchmarks() {
    let world = World::with_cluster();
    world.ok("topic create Load --queues 1");
    filled(&world, "bench.trycmd", &[]).run();
}

#[test]
fn requests_to_an_online_consumer() {
    let world = World::with_cluster();
    world.ok("topic create Orders %RETRY%billing --queues 1");
    world.ok("produce Orders paid");
    let id = world.ok("consume Orders --count 1 -f %m");
    let consume = ["consume", "Orders", "--group", "billing", "--from", "first"];
    let _consumer = NodeProcess::spawn(&mut world.command(&consume));
    until_ok(|| {
        let table = world
            .tried("group running-info billing --columns cachedMsgCount,commitOffset -o csv")?;
        // The consumer has the retry queue, and has finished the message in the other queue.
        if table.lines().skip(1).eq(["0,0", "0,1"]) { Ok(()) } else { Err(table) }
    });
    let names = [("[ID]", id), ("[CLIENT]", world.ok("group clients billing -o name"))];
    for file in ["group-running-info.trycmd", "message-consume-directly.trycmd"] {
        filled(&world, file, &names).run();
    }
}

#[test]
fn a_damaged_message_is_skipped() {
    let world = world_with_damage();
    filled(&world, "broker-skip-damaged.trycmd", &[]).run();
    world.ok("down --purge --yes");
}

#[test]
fn a_store_of_dledger_is_converted() {
    let world = World::without_cluster();
    java_store(&world, "java-4.9.7-dledger");
    filled(&world, "store-convert.trycmd", &[]).run();
}

#[test]
fn a_failover_group_is_changed() {
    let world = World::without_cluster();
    world.ok("up --topology dledger");
    world.ok("cluster transfer-leader RaftNode00 --to n0");
    let address = |offset: u16| format!("127.0.0.1:{}", world.base_port() + offset);
    let names = [("[N1]", address(10)), ("[PEER0]", address(1)), ("[PEER2]", address(21))];
    for file in ["cluster-transfer-leader.trycmd", "cluster-node.trycmd"] {
        filled(&world, file, &names).run();
    }
    world.ok("down --purge --yes");
}

#[test]
fn a_failover_group_is_recovered() {
    let world = World::without_cluster();
    world.ok("up --topology dledger --set flushDiskType=ASYNC_FLUSH");
    world.ok("cluster health --wait 90s --brokers 3");
    cut_power(&world);
    world.ok("start broker-n1");
    world.ok("start broker-n2");
    until_recover_says(&world, "only n0 had on disk");
    filled(&world, "cluster-recover.trycmd", &[]).run();
    world.ok("down --purge --yes");
}

#[test]
fn a_mirror_cannot_read_its_source() {
    let target = World::with_cluster();
    let run = |file: &str, source: World| {
        let names = [("[SOURCE]", source.namesrv()), ("[SOURCE_BROKER]", source.broker())];
        filled(&target, file, &names).run();
    };
    run("mirror-empty.trycmd", World::with_name_server());
    run("mirror-unreachable.trycmd", World::without_cluster());
    run("mirror-refused.trycmd", World::with_accounts());
}

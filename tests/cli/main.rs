//! Tests the command line with snapshots of help, results and errors (`*.trycmd`), and with tests
//! in Rust for everything else.
//!
//! `commands/` has the Rust tests of each command, in a file with its name. The files beside this
//! one check subjects that concern many commands, and `common/` has the shared helpers.
//!
//! A snapshot file has the name of its command or family of commands. The files of one folder run in
//! parallel, so a step may depend only on earlier steps of its file. The folders differ in the
//! servers that their snapshots need:
//!
//! - none: `help/`, `plain/`, `unreachable/`, `context/`
//! - a cluster that the test starts on free ports: `cluster/`, `doctor/`, `policies/`, `testing/`, `toolkit/`
//! - a cluster with access control, called with an account (`accounts/`) and without one
//!   (`refused/`, after `refused/setup/` has created its topics)
//! - a cluster with ACL 2.0: `users/`
//! - a name server without brokers: `empty/`
//! - a cluster that has no topics of users, and creates none: `missing/`
//! - a cluster that the snapshot itself starts and stops: `life/`
//! - servers and data that `prepared.rs` creates for each file: `prepared/`
//!
//! `just snapshots` rewrites the expected output. With `RMQ_TEST_PEER=host:port,host:port` (name
//! server, broker), `cluster/` runs against that cluster instead, for example to compare the
//! snapshots with an Apache broker.

mod absent_masters;
mod apache_releases;
mod as_typed;
mod cluster_selection;
mod commands;
mod common;
mod confirmation;
mod connecting;
mod credentials;
mod decoding;
mod encodings;
mod endings;
mod escaping;
mod expectations;
mod expressions;
mod java_settings;
mod json;
mod json_schema;
mod library;
mod logging;
mod many_brokers;
mod options;
mod prepared;
mod read_only;
mod released;
mod signals_and_pipes;
#[path = "../support/mod.rs"]
mod support;
mod terminal;
mod tls;
mod watch;
mod whole_results;
mod world;

use world::World;

/// Returns the test cases with the environment of `world`.
fn cases_without_variables(world: &World) -> trycmd::TestCases {
    let cases = trycmd::TestCases::new();
    for (name, value) in world.environment() {
        cases.env(name, value);
    }
    // Help texts are wrapped to the width of the terminal.
    cases.env("COLUMNS", "100");
    cases
}

/// Returns the test cases with the environment and the variables of `world`.
fn cases(world: &World) -> trycmd::TestCases {
    let cases = cases_without_variables(world);
    for (name, value) in world.names() {
        cases.insert_var(name, value).expect("a valid name");
    }
    cases
}

#[test]
fn help() {
    cases(&World::without_cluster()).case("tests/cli/help/*.trycmd").run();
}

#[test]
fn plain() {
    cases(&World::without_cluster())
        .case("tests/cli/plain/*.trycmd")
        .case("tests/cli/plain/*.toml");
}

#[test]
fn cluster() {
    let world = World::with_cluster();
    cases(&world).case("tests/cli/cluster/*.trycmd").run();
}

#[test]
fn keep_purge_and_limit() {
    let world = World::with_cluster();
    cases(&world).case("tests/cli/policies/*.trycmd").run();
}

#[test]
fn faults_and_test_data() {
    let world = World::with_cluster();
    cases(&world).case("tests/cli/testing/*.trycmd").run();
}

#[test]
fn ill_and_well() {
    let world = World::with_cluster();
    cases(&world).case("tests/cli/doctor/*.trycmd").run();
}

#[test]
fn files_and_backups() {
    let world = World::with_cluster();
    cases(&world).case("tests/cli/toolkit/*.trycmd").run();
}

#[test]
fn accounts() {
    let world = World::with_accounts();
    cases(&world).case("tests/cli/accounts/*.trycmd").run();
}

#[test]
fn users() {
    let world = World::with_users();
    let source = World::with_users();
    source
        .ok("acl set billing --secret billing-secret --topic Bills=SUB --allow Group:billing=Sub");
    let add = format!("context add -n {}", source.namesrv());
    world.ok(&format!("{add} source --access-key snap-admin --secret-key snap-admin-secret"));
    world.ok(&format!("{add} stranger --access-key snap-admin --secret-key wrong"));
    let cases = cases(&world);
    cases.insert_var("[SOURCE]", source.broker()).unwrap();
    cases.case("tests/cli/users/*.trycmd").run();
    let show = |world: &World| world.ok("acl show billing --columns RESOURCE,NAME,PERMISSION");
    assert_eq!(show(&world), show(&source));
    let file = world.path().join("users.json");
    world.ok(&format!("acl copy --from source --to-file {}", file.display()));
    assert!(std::fs::read_to_string(file).unwrap().contains("billing-secret"));
}

#[test]
fn refused() {
    let world = World::with_accounts().unsigned();
    cases(&world).case("tests/cli/refused/setup/*.trycmd").run();
    cases(&world).case("tests/cli/refused/*.trycmd").run();
}

#[test]
fn empty() {
    let world = World::with_name_server();
    cases(&world).case("tests/cli/empty/*.trycmd").run();
}

#[test]
fn missing() {
    let world = World::without_cluster();
    world.ok("up --set autoCreateTopicEnable=false --set traceTopicEnable=false");
    cases(&world).case("tests/cli/missing/*.trycmd").run();
}

#[test]
fn unreachable() {
    cases(&World::without_cluster()).case("tests/cli/unreachable/*.trycmd").run();
}

#[test]
fn context() {
    cases(&World::without_cluster()).case("tests/cli/context/*.trycmd").run();
}

#[cfg_attr(
    any(feature = "portable", not(target_os = "linux")),
    ignore = "the process that has a port or lock is unknown"
)]
#[test]
fn life() {
    let world = World::without_cluster();
    cases(&world).case("tests/cli/life/*.trycmd").run();
}

//! Checks that control characters and formulas in the data of users are escaped in tables, hints
//! and the log.

use crate::common::files::write_file;
use crate::support::waiting::until_ok;
use crate::world::World;

#[test]
fn text_of_users_stays_text() {
    let world = World::with_cluster();
    let id = world.ok("produce Text a\x1b[2J --tag t\x1b[1m --key k\n1 -o name");
    assert_eq!(world.ok("consume Text --exit-at-end"), "a\x1b[2J\n");
    assert!(world.ok("message list Text").ends_with("t\\x1b[1m  k\\n1  a\\x1b[2J\n"));
    let shown = until_ok(|| world.tried(&format!("message get {}", id.trim())));
    assert!(!shown.contains('\x1b') && shown.contains(" k\\n1\n"), "{shown}");
    assert!(world.tried("topic status a|b").unwrap_err().contains("rmq topic create 'a|b'"));
    world.ok("group create a|b");
    world.ok("offset reset a|b Text --new --to first --yes");
    assert!(world.ok("doctor").contains("`rmq group delete 'a|b'`"));
    assert!(world.rmq(&["kv", "put", "n", "k", "=v  "]).status.success());
    assert!(world.ok("kv list n -o csv").ends_with(",'=v  \n"));
}

#[test]
fn a_value_in_the_log_stays_on_its_line() {
    let world = World::without_cluster();
    write_file(&world, "a\n\x1b[2J/contexts.toml", "unknown = 1");
    let output = world.command(&["context", "list"]).env("RMQ_CONFIG_DIR", "a\n\x1b[2J").output();
    let log = String::from_utf8(output.unwrap().stderr).unwrap();
    assert!(log.contains(r"(path=a\n\x1b[2J/contexts.toml "), "{log}");
}

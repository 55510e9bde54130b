//! Runs the snapshots whose arguments differ between runs. trycmd replaces variables only in the output, so
//! the test runs a filled copy, and `just snapshots` does not update the file.

use crate::support::waiting::until;
use crate::world::World;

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

    let mut names = vec![
        ("[ID]", world.ok("consume Orders --count 1 -f %m")),
        ("[DELAYED]", world.ok("message waiting --list -o name")),
        ("[TARGET]", target.namesrv()),
        ("[STORE]", "[DIR]/state/rmq/clusters/default/store/broker-a".to_owned()),
    ];
    names.extend(world.names());
    let mut text = std::fs::read_to_string("tests/cli/prepared/prepared.trycmd").unwrap();
    for (name, value) in names {
        text = text.replace(name, value.trim());
    }
    let file = world.path().join("prepared.trycmd");
    std::fs::write(&file, text).unwrap();
    let cases = trycmd::TestCases::new();
    for (name, value) in world.environment() {
        cases.env(name, value);
    }
    cases.case(file).run();
}

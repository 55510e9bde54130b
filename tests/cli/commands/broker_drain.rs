//! Checks that `rmq broker drain` makes a broker read-only, and counts its remaining messages.

use crate::common::messages::produce_numbered;
use crate::common::output::total;
use crate::common::pop_server::with_open_deliveries;
use crate::world::{World, assert_ends};

#[test]
fn a_broker_holds_its_unacknowledged_messages() {
    let source = World::with_cluster();
    let apache = with_open_deliveries(&source);
    let held =
        source.ok(&format!("broker drain broker-a --dry-run -o jsonl -n {}", apache.address));
    assert!(held.contains(r#""reason":"unacknowledged","messages":3"#), "{held}");
}

#[test]
fn a_drained_broker_stays_read_only_and_ends_empty() {
    let world = World::with_cluster();
    world.ok("topic create Orders --queues 2");
    produce_numbered(&world, "Orders", 0..10);
    world.ok("group create billing");
    world.ok("offset reset billing Orders --to @2 --new --yes");
    assert_eq!(total(&world, "broker drain broker-a --yes", "messages"), 6);
    assert_ends(&world.run("broker drain broker-a --wait --patience 100ms"), 4, "not drained");
    world.ok("down");
    world.ok("up");
    assert!(world.tried("produce Orders late").is_err());
    world.ok("offset reset billing --all-topics --queue 0 --to last --yes");
    assert_eq!(total(&world, "broker drain broker-a", "messages"), 3);
    world.ok("offset reset billing --all-topics --to last --yes");
    world.ok("broker drain broker-a --wait --idle 1ms");
}

//! Checks `rmq cluster transfer-leader` during an election and after deletions.

use crate::common::failover::message_count;
use crate::common::output::rows;
use crate::world::World;

#[test]
fn a_planned_change_waits_for_the_end_of_an_election() {
    let world = World::without_cluster();
    world.ok("up --topology dledger");
    // A member votes without restrictions once it has led.
    for member in ["n2", "n1", "n0"] {
        world.ok(&format!("cluster transfer-leader RaftNode00 --to {member}"));
    }
    world.ok("kill broker-n0");
    let changed = rows(&world, "cluster transfer-leader RaftNode00 --to n2");
    assert_eq!(changed[0]["after"], "n2");
    world.ok("down --purge --yes");
}

#[test]
fn deleted_messages_and_offsets_do_not_return_with_another_leader() {
    let world = World::without_cluster();
    world.ok("up --topology dledger");
    for topic in ["Deleted", "Kept"] {
        world.ok(&format!("produce {topic} old --count 8"));
    }
    world.ok("consume Kept --group Readers --from first --count 8");
    // A planned change gives the offsets to all members.
    world.ok("cluster transfer-leader RaftNode00 --to n1");
    world.ok("offset show Readers Kept");
    world.ok("group delete Readers --offsets --yes");
    world.ok("topic delete Deleted --yes");
    world.ok("produce Deleted new");
    world.ok("cluster transfer-leader RaftNode00 --to n2");
    assert_eq!((message_count(&world, "Deleted"), message_count(&world, "Kept")), (1, 8));
    world.ok("group create Readers");
    let shown = world.rmq(&["offset", "show", "Readers", "Kept"]);
    assert!(String::from_utf8_lossy(&shown.stderr).contains("has no offsets"), "{shown:?}");
    world.ok("down --purge --yes");
}

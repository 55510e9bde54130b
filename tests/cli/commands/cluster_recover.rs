//! Checks when `rmq cluster recover` restarts a failover group without one of its members.

use crate::common::failover::{cut_power, message_count, until_recover_says};
use crate::common::output::rows;
use crate::support::waiting::until;
use crate::world::World;

#[test]
fn an_operator_gives_up_a_member_that_does_not_return_after_a_power_cut() {
    let world = World::without_cluster();
    world.ok("up --topology dledger --set flushDiskType=ASYNC_FLUSH");
    world.ok("produce Orders paid --count 8");
    until_recover_says(&world, "has a master and needs no recovery");
    cut_power(&world);
    world.ok("start broker-n1");
    until_recover_says(&world, "no majority of the members");
    world.ok("start broker-n2");
    until_recover_says(&world, "Acknowledged messages that only n0 had on disk are lost");
    let changed = rows(&world, "cluster recover RaftNode00 --yes");
    assert_eq!(changed[0]["after"], "n1,n2");
    world.ok("produce Orders shipped");
    until("the topic has 9 messages", || message_count(&world, "Orders") == 9);
    world.ok("down --purge --yes");
}

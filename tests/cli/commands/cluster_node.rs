//! Checks that `rmq cluster node` removes, replaces and adds members of a failover group.

use serde_json::Value;

use crate::common::output::rows;
use crate::support::waiting::until_ok;
use crate::world::World;

#[test]
fn the_leader_and_the_members_of_a_group_change() {
    let world = World::without_cluster();
    world.ok("up --topology dledger");
    let ids = |brokers: &[Value]| -> Vec<i64> {
        brokers.iter().map(|broker| broker["brokerId"].as_i64().expect("an id")).collect()
    };
    assert_eq!(rows(&world, "cluster list").len(), 3);
    world.ok("cluster transfer-leader RaftNode00 --to n1");
    // The leader has id 0, and each follower one more than its number.
    let brokers = until_ok(|| {
        let brokers = rows(&world, "cluster list");
        if ids(&brokers) == [0, 1, 3] { Ok(brokers) } else { Err(format!("{brokers:?}")) }
    });
    let leader = &brokers[0];
    let follower = &brokers[2];
    assert_eq!(
        (&leader["group"]["member"], &follower["group"]["member"]),
        (&"n1".into(), &"n2".into())
    );

    let port = world.base_port() + 2 * 10 + 1;
    let member = format!("n2-127.0.0.1:{port}");
    let changed = rows(&world, "cluster node remove RaftNode00 n2");
    assert_eq!(changed[0]["after"], "n0,n1");
    let changed = rows(&world, &format!("cluster node replace RaftNode00 n0 {member}"));
    assert_eq!(changed[0]["after"], "n1,n2");
    let member = format!("n0-127.0.0.1:{}", world.base_port() + 1);
    let changed = rows(&world, &format!("cluster node add RaftNode00 {member}"));
    assert_eq!(changed[0]["after"], "n0,n1,n2");
    world.ok("down --purge --yes");
}

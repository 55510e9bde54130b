//! Starts clusters that have the topics, messages and consumer groups that several tests need.

use rmq_protocol::request::responses::ResponseCode;

use crate::common::messages::{produce_numbered, unconsumed_ids};
use crate::common::output::text;
use crate::support::connection::Peer;
use crate::support::requests::commit;
use crate::support::waiting::until;
use crate::world::World;

/// A source with 100 messages in one queue, of which `billing` has consumed 90, and an empty target.
pub fn source_and_target() -> (World, World) {
    let source = World::with_cluster();
    source.ok("topic create Orders --queues 1");
    source.ok("group create billing");
    produce_numbered(&source, "Orders", 0..100);
    commit_billing(&source, 90);
    (source, World::with_cluster())
}

/// Commits the offset of `billing` in the only queue of `Orders`.
pub fn commit_billing(world: &World, offset: i64) {
    let response = Peer::local(world.base_port()).ask(&commit("billing", ("Orders", 0), offset));
    assert_eq!(response.response_code(), ResponseCode::Success);
}

/// Returns the number of messages in `Orders` that `billing` has not consumed.
pub fn billing_lag(world: &World) -> usize {
    unconsumed_ids(world, "billing", "Orders").len()
}

/// A cluster whose topic `Orders` has two queues with five messages each. `billing` has read two of each.
pub fn with_billing() -> World {
    let world = World::with_cluster();
    world.ok("topic create Orders --queues 2");
    world.ok("produce Orders x --count 10");
    world.ok("offset reset billing Orders --new --to @2 --yes");
    world
}

/// Returns the names of all consumer groups, one on each line.
pub fn group_names(world: &World) -> String {
    world.ok("group list -o name")
}

/// A cluster in which each of two masters has 8 messages of `Orders`.
pub fn two_masters_with_orders(options: &str) -> World {
    let world = World::without_cluster();
    world.ok(&format!("up --masters 2 --topic Orders{options}"));
    world.ok("produce Orders x --count 16");
    until("the messages are readable", || {
        world.ok("consume Orders --exit-at-end").lines().count() == 16
    });
    world
}

/// Returns the rows of `rmq ps`.
pub fn nodes(world: &World) -> Vec<serde_json::Value> {
    let listed = world.rmq(&["ps", "-o", "json"]);
    assert!(listed.status.success(), "{}", text(&listed.stderr));
    serde_json::from_slice(&listed.stdout).expect("JSON")
}

/// The folder of the local cluster `default`, relative to the directory of a world.
pub const CLUSTER_FOLDER: &str = "state/rmq/clusters/default";

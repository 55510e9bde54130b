//! Prepares stores of a Java broker, and a store with a damaged message.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use crate::support::waiting::until;
use crate::world::World;

/// Unpacks a Java store into `world` and returns its root directory.
pub fn java_store(world: &World, name: &str) -> PathBuf {
    let archive =
        Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/engine/store/{name}.tar.gz"));
    let bytes = flate2::read::GzDecoder::new(fs::File::open(archive).expect("an archive"));
    tar::Archive::new(bytes).unpack(world.path()).expect("room for a store");
    world.path().join("store")
}

/// Starts a cluster in which the first of three messages of topic `T` is damaged on `broker-a`.
/// The slave is down, so the repair waits.
pub fn world_with_damage() -> World {
    let world = World::without_cluster();
    world.ok("up --topology 2m-2s-sync");
    world.ok("topic create T --queues 1 --broker broker-a");
    world.ok("produce T body-%i --count 3");
    world.ok("kill broker-a-s");
    let log = "state/rmq/clusters/default/store/broker-a/commitlog/00000000000000000000";
    let log = fs::File::options().write(true).open(world.path().join(log)).unwrap();
    // In the body of the first record.
    log.write_all_at(b"X", 90).unwrap();
    until("the damage is found", || world.tried("broker scrub --broker broker-a").is_err());
    world
}

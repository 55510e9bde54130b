//! Starts a failover group, and simulates a power cut.

use std::path::Path;

use serde_json::Value;

use crate::common::output::rows;
use crate::support::waiting::until_ok;
use crate::world::World;

/// The number of messages in `topic`.
pub fn message_count(world: &World, topic: &str) -> i64 {
    let queues = rows(world, &format!("topic status {topic}"));
    let offset = |queue: &Value, key: &str| queue[key].as_i64().expect("an offset");
    queues.iter().map(|queue| offset(queue, "maxOffset") - offset(queue, "minOffset")).sum()
}

/// Kills all brokers, and leaves their files as after a restart of the machine.
pub fn cut_power(world: &World) {
    for node in rows(world, "ps").iter().filter(|node| node["role"] == "broker") {
        world.ok(&format!("kill {}", node["node"].as_str().unwrap()));
        // The state of the Raft log now names an earlier start of the machine.
        let path = Path::new(node["store"].as_str().unwrap()).join("group/state.json");
        let mut state: Value = serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
        state["complete"] = serde_json::json!({"InMemory": "before the power cut"});
        std::fs::write(path, state.to_string()).unwrap();
    }
}

/// Waits until `rmq cluster recover`, without a confirmation, prints `text`.
pub fn until_recover_says(world: &World, text: &str) {
    until_ok(|| {
        let stderr = String::from_utf8(world.run("cluster recover RaftNode00").stderr).unwrap();
        if stderr.contains(text) { Ok(()) } else { Err(stderr) }
    });
}

//! Registers a node that has a frozen [`Role`].

use std::path::Path;

use rmq_node::Role;
use rmq_node::run_dir::{self, Registration, StartedNode};

/// What a node registers after its start.
#[derive(Clone, Debug)]
pub struct Announcement<'a> {
    /// Whether the node is a name server or a broker.
    pub role: Role,
    /// `brokerName`; `namesrv` for a name server.
    pub name: String,
    /// `brokerId`; `None` for a name server.
    pub broker_id: Option<i64>,
    /// The address that clients connect to.
    pub address: String,
    /// All addresses that the node listens on.
    pub listens: Vec<String>,
    /// Store directory; `None` for a name server.
    pub store: Option<&'a Path>,
    /// The `-c` file, if there was one.
    pub config: Option<&'a Path>,
    /// Address of the web console, if the node serves it.
    pub console: Option<String>,
}

/// Registers this process in the run directory that the environment selects. Logs a failure.
pub fn announce(node: Announcement<'_>) -> Option<Registration> {
    let Announcement { role, name, broker_id, address, listens, store, config, console } = node;
    let kind = role.kind_of(&name);
    run_dir::register(StartedNode {
        kind,
        name,
        broker_id,
        address,
        listens,
        store,
        config,
        console,
    })
}

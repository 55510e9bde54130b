//! Tells the keys of a broker that describe one node, or its place in a cluster, from the others.

/// Keys that identify a node, or say where it is.
const KEYS_OF_NODE: [&str; 16] = [
    "advertise",
    "asyncLearner",
    "bindAddress",
    "brokerElectionPriority",
    "brokerIP1",
    "brokerIP2",
    "brokerId",
    "brokerRole",
    "dLegerSelfId",
    "haMasterAddress",
    "metricsLabel",
    "metricsPromExporterHost",
    "regionId",
    "remotingAccessAddr",
    "rocketmqHome",
    "useEpollNativeSelector",
];

/// Keys that a node shares with others, and that say to which cluster and group it belongs.
const KEYS_OF_PLACE: [&str; 13] = [
    "brokerClusterName",
    "brokerName",
    "controllerAddr",
    "dLegerGroup",
    "dLegerPeers",
    "enableControllerMode",
    "enableDLegerCommitLog",
    "fetchNameSrvAddrByDnsLookup",
    "fetchNamesrvAddrByAddressServer",
    "groupAddress",
    "namesrvAddr",
    "rmqAddressServerDomain",
    "rmqAddressServerSubGroup",
];

/// The key with which an operator drains one broker.
pub const PERMISSION: &str = "brokerPermission";

/// Whether `key` has another value on each node: its identity, addresses, ports and paths.
pub fn belongs_to_node(key: &str) -> bool {
    KEYS_OF_NODE.contains(&key)
        || key.ends_with("Port")
        || key.ends_with("Ports")
        || key.contains("Path")
}

/// Whether a store saves a changed value of `key`. A store can move to another node or cluster, so it
/// saves no identity, address, port, path or role.
pub fn is_saved_in_store(key: &str) -> bool {
    !belongs_to_node(key) && !KEYS_OF_PLACE.contains(&key)
}

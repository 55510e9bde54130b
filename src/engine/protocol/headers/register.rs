//! Headers of requests to a name server about brokers (103, 104, 205, 322 and 327).

use crate::names::{BrokerName, ClusterName};
use crate::request::header_macro::header;

header! {
    /// REGISTER_BROKER (103).
    RegisterBrokerHeader {
        /// Name shared by a master and its slaves.
        broker_name: BrokerName = "brokerName",
        /// `brokerIP1:listenPort`.
        broker_addr: String = "brokerAddr",
        /// Cluster.
        cluster_name: ClusterName = "clusterName",
        /// Where slaves replicate from: `brokerIP2:haListenPort`.
        ha_server_addr: String = "haServerAddr",
        /// Broker id; 0 for the master.
        broker_id: i64 = "brokerId",
        /// Whether the body has the compressed form (`remoting.md` 4.2).
        compressed: bool = "compressed",
        /// CRC of the body as sent, see `record::body_crc`; 0 leaves it unchecked.
        body_crc32: i32 = "bodyCrc32",
        /// Addresses for different callers (`util/addresses/advertised.rs`). Apache ignores this field.
        advertise: Option<String> = "advertise",
    }
}

header! {
    /// Response to REGISTER_BROKER.
    RegisterBrokerResponseHeader {
        /// Replication address of the master, for a slave.
        ha_server_addr: Option<String> = "haServerAddr",
        /// Address of the master, for a slave.
        master_addr: Option<String> = "masterAddr",
    }
}

header! {
    /// UNREGISTER_BROKER (104) and QUERY_DATA_VERSION (322): the broker that sends the request.
    BrokerIdentityHeader {
        /// Name shared by a master and its slaves.
        broker_name: BrokerName = "brokerName",
        /// `brokerIP1:listenPort`.
        broker_addr: String = "brokerAddr",
        /// Cluster.
        cluster_name: ClusterName = "clusterName",
        /// Broker id; 0 for the master.
        broker_id: i64 = "brokerId",
    }
}

header! {
    /// Response to QUERY_DATA_VERSION.
    QueryDataVersionResponseHeader {
        /// Whether the name server has another version of the broker's topics.
        changed: bool = "changed",
    }
}

header! {
    /// WIPE_WRITE_PERM_OF_BROKER (205) and ADD_WRITE_PERM_OF_BROKER (327).
    BrokerNameHeader {
        /// Broker whose topics change.
        broker_name: BrokerName = "brokerName",
    }
}

header! {
    /// Response to WIPE_WRITE_PERM_OF_BROKER.
    WipeWritePermResponseHeader {
        /// Number of topics that changed.
        wipe_topic_count: i32 = "wipeTopicCount",
    }
}

header! {
    /// Response to ADD_WRITE_PERM_OF_BROKER.
    AddWritePermResponseHeader {
        /// Number of topics that changed.
        add_topic_count: i32 = "addTopicCount",
    }
}

/// With this field (rmq only), ADD_WRITE_PERM_OF_BROKER opens only the topics that WIPE_WRITE_PERM_OF_BROKER has
/// closed. The response repeats the field.
pub const ONLY_WIPED: &str = "onlyWiped";

/// Field of a registration (rmq only): its address leads to any member of a group with failover.
pub const IS_GROUP_ADDRESS: &str = "isGroupAddress";

/// Field of a registration (rmq only): the broker is a member of a group with failover.
pub const HAS_FAILOVER: &str = "hasFailover";

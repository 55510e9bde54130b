//! Headers of the requests for controllers, and for features that only Apache RocketMQ 5 has: broker
//! containers, lite topics and RocksDB.

use crate::names::{BrokerName, ClientId, ClusterName, GroupName, TopicName};
use crate::request::header_macro::header;
use rmq_util::clock::TimestampMs;

header! {
    /// Response to CONTROLLER_GET_METADATA_INFO (1005).
    ControllersResponseHeader {
        /// Name of the group of controllers.
        group: Option<String> = "group",
        /// Absent during an election.
        leader_id: Option<String> = "controllerLeaderId",
        /// Absent during an election.
        leader_address: Option<String> = "controllerLeaderAddress",
        is_leader: bool = "isLeader",
        /// The members, separated by semicolons.
        peers: Option<String> = "peers",
    }
}

header! {
    /// CONTROLLER_ELECT_MASTER (1002).
    ElectMasterHeader {
        cluster: ClusterName = "clusterName",
        broker_name: BrokerName = "brokerName",
        /// The id that the controller has given to the broker.
        broker_id: i64 = "brokerId",
        /// Whether only this broker may be elected.
        designated: bool = "designateElect",
        invoked: TimestampMs = "invokeTime",
    }
}

header! {
    /// Response to CONTROLLER_ELECT_MASTER.
    ElectMasterResponseHeader {
        master_broker_id: Option<i64> = "masterBrokerId",
        master_address: String = "masterAddress",
        master_epoch: i32 = "masterEpoch",
        sync_state_set_epoch: i32 = "syncStateSetEpoch",
    }
}

header! {
    /// CLEAN_BROKER_DATA (1011).
    ForgetBrokersHeader {
        cluster: Option<ClusterName> = "clusterName",
        broker_name: BrokerName = "brokerName",
        /// Separated by semicolons. Absent for all brokers of the name.
        ids: Option<String> = "brokerControllerIdsToClean",
        /// Whether brokers that are running are included.
        with_living: bool = "isCleanLivingBroker",
        invoked: TimestampMs = "invokeTime",
    }
}

header! {
    /// REMOVE_BROKER (903).
    RemoveBrokerHeader {
        cluster: ClusterName = "brokerClusterName",
        broker_name: BrokerName = "brokerName",
        broker_id: i64 = "brokerId",
    }
}

header! {
    /// The requests about lite topics (200075 to 200079). Each reads only some of the fields.
    LiteHeader {
        /// The parent topic in 200075.
        topic: Option<TopicName> = "topic",
        parent_topic: Option<TopicName> = "parentTopic",
        lite_topic: Option<String> = "liteTopic",
        group: Option<GroupName> = "group",
        client_id: Option<ClientId> = "clientId",
        /// Length of the list in the response to 200077.
        max_count: Option<i32> = "maxCount",
        /// Length of the lists in the response to 200078.
        top: Option<i32> = "topK",
    }
}

header! {
    /// CHECK_ROCKSDB_CQ_WRITE_PROGRESS (354).
    CheckQueuesHeader {
        /// Empty for all topics.
        topic: String = "topic",
        /// Older messages are not compared.
        since: TimestampMs = "checkStoreTime",
    }
}

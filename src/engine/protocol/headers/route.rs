//! Headers of requests to a name server about topics (105, 216 and 224).

use crate::names::{ClusterName, TopicName};
use crate::request::header_macro::header;

header! {
    /// GET_ROUTEINFO_BY_TOPIC (105).
    GetRouteInfoHeader {
        /// Topic.
        topic: TopicName = "topic",
        /// Requests standard JSON, regardless of the client's version.
        accept_standard_json_only: Option<bool> = "acceptStandardJsonOnly",
    }
}

header! {
    /// DELETE_TOPIC_IN_NAMESRV (216).
    DeleteTopicInNamesrvHeader {
        /// Topic.
        topic: TopicName = "topic",
        /// Limits the deletion to the brokers of this cluster.
        cluster_name: Option<ClusterName> = "clusterName",
    }
}

header! {
    /// GET_TOPICS_BY_CLUSTER (224).
    GetTopicsByClusterHeader {
        /// Cluster.
        cluster: ClusterName = "cluster",
    }
}

/// Field of a request for a route (rmq only): the remote and the local address of the client on whose
/// behalf a broker asks, separated by a space.
pub const FOR_CLIENT: &str = "forClient";

/// Field of a request for a route (rmq only): the route should also have the queues of absent brokers.
pub const WITH_ABSENT_QUEUES: &str = "withAbsentQueues";

//! Headers of the requests 50, 51 and 53, which change the access control of a broker, and of the
//! response to the request 52.

use crate::names::{BrokerName, ClusterName};
use crate::request::header_macro::header;

header! {
    /// UPDATE_AND_CREATE_ACL_CONFIG (50).
    UpdateAclConfigHeader {
        /// Name of the account.
        access_key: String = "accessKey",
        /// Secret of the account.
        secret_key: Option<String> = "secretKey",
        /// Addresses from which the account needs no signature.
        white_remote_address: Option<String> = "whiteRemoteAddress",
        /// Whether the account is an administrator.
        admin: bool = "admin",
        /// Permission for topics that are not in `topic_perms`.
        default_topic_perm: Option<String> = "defaultTopicPerm",
        /// Permission for groups that are not in `group_perms`.
        default_group_perm: Option<String> = "defaultGroupPerm",
        /// Permissions for topics, as comma-separated `topic=PERM`.
        topic_perms: Option<String> = "topicPerms",
        /// Permissions for groups, as comma-separated `group=PERM`.
        group_perms: Option<String> = "groupPerms",
    }
}

header! {
    /// DELETE_ACL_CONFIG (51).
    DeleteAclConfigHeader {
        /// Name of the account.
        access_key: String = "accessKey",
    }
}

header! {
    /// Response to GET_BROKER_CLUSTER_ACL_INFO (52).
    AclInfoResponseHeader {
        /// Data version of the default file, as JSON text.
        version: String = "version",
        /// JSON object with the data version of each file.
        all_acl_file_version: Option<String> = "allAclFileVersion",
        /// Name of the broker.
        broker_name: BrokerName = "brokerName",
        /// Address of the broker.
        broker_addr: String = "brokerAddr",
        /// Cluster of the broker.
        cluster_name: ClusterName = "clusterName",
    }
}

header! {
    /// UPDATE_GLOBAL_WHITE_ADDRS_CONFIG (53).
    UpdateGlobalWhiteAddrsHeader {
        /// Comma-separated addresses.
        global_white_addrs: String = "globalWhiteAddrs",
        /// Path of the file to change. Without it, the default file is changed.
        acl_file_full_path: Option<String> = "aclFileFullPath",
    }
}

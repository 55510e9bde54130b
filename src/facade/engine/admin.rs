//! Operations on a running cluster. Each operation returns a view: a plain struct that a command
//! can print.
//!
//! Requests to several servers are sent in parallel, each with the call timeout. If a server fails,
//! its row in the result contains the [`outcome::Failure`]. The rows of the other servers are
//! complete.

pub use rmq_admin::{ADMIN_TIMEOUT, Admin};

/// Requests to single brokers: settings, runtime figures, deletion of old files, producers,
/// progress of consumer groups.
pub mod broker {
    pub use rmq_admin::broker::Cleaning;
}

/// Lists the brokers of a cluster with their load.
pub mod cluster {
    pub use rmq_admin::cluster::{group_place, log_end};
}

/// Exports metadata, settings and metrics of a cluster as documents, in the format of mqadmin's
/// export commands.
pub mod export {
    /// Exports the settings of a cluster that are needed to set up a similar cluster.
    pub mod configs {
        pub use rmq_admin::export::configs::{Configs, Scale};
    }

    /// Exports the topics and consumer groups of a cluster, so that a similar cluster can be set up.
    pub mod metadata {
        pub use rmq_admin::export::metadata::Metadata;
    }

    /// Exports the load and the size of a cluster.
    pub mod metrics {
        pub use rmq_admin::export::metrics::{
            DaySums, DiskRatio, Metrics, Report, RuntimeEnv, RuntimeQuota, RuntimeVersion,
            TotalTps, Totals, Tps,
        };
    }
}

/// Consumer groups: settings, members and offsets.
pub mod groups {
    /// Shows and changes the settings of consumer groups, and deletes groups.
    pub mod change {}

    /// Lists the clients of a cluster: producers, and members of consumer groups.
    pub mod clients {}

    /// Requests about consumer groups: progress, members, running info.
    pub mod group {}

    /// Lists all consumer groups with their members, their lag and their rates.
    pub mod list {}

    /// Collects the running info of a consumer group's members, and finds problems in it.
    pub mod members {
        pub use rmq_admin::groups::members::{Trouble, subscriptions_agree, troubles};
    }

    /// Shows, computes and changes the offsets of consumer groups.
    pub mod offset {
        pub use rmq_admin::groups::offset::{END_OF_QUEUES, Goal, Place, reset_request};
    }

    /// Resets the offsets of a consumer group to a time, like Apache's tools.
    pub mod reset {
        pub use rmq_admin::groups::reset::Reset;
    }
}

/// Checks whether masters accept messages and slaves are up to date.
pub mod health {
    pub use rmq_admin::health::BrokerHealth;
}

/// Planned changes of the leader and of the members of a group of brokers (request codes 51005 and
/// 51010).
pub mod members {}

/// Finds messages, and reads their traces.
pub mod messages {
    /// Finds topics, consumer groups, clients and messages by a text.
    pub mod find {}

    /// Finds messages by id, key and offset, and determines which consumer groups have consumed them.
    pub mod message {
        pub use rmq_admin::messages::message::KeyQuery;
    }

    /// Reads message traces, which clients send as messages to a separate topic.
    pub mod trace {
        pub use rmq_admin::messages::trace::as_way;
    }

    /// Finds stored messages that consumers cannot receive yet: delayed messages and open transactions.
    pub mod waiting {
        pub use rmq_admin::messages::waiting::{Delay, Half};
    }
}

/// Shows and changes the data of the name servers: key-value configuration, settings, and write
/// permissions of brokers.
pub mod namesrv {
    pub use rmq_admin::namesrv::ORDER_TOPIC_CONFIG;
}

/// Selects the servers for an operation, and sends them a request.
pub mod servers {
    pub use rmq_admin::servers::{BrokerAt, Target, brokers_in};

    /// Requests to a particular name server or broker.
    pub mod one_server {}

    /// Result of a request to one of several servers. `view.rs` describes how results are written as
    /// JSON.
    pub mod outcome {
        pub use rmq_admin::servers::outcome::{Failure, Outcome};
    }
}

/// Shows, creates, changes and deletes topics.
pub mod topics {
    /// Creates, changes and deletes topics.
    pub mod change {
        pub use rmq_admin::topics::change::TopicSpec;
    }

    /// Reads the topics and consumer groups of a broker, without system topics and system groups.
    pub mod tables {
        pub use rmq_admin::topics::tables::is_user_group;
    }

    /// Requests about topics: names, routes, queues, clusters and consumer groups.
    pub mod topic {
        pub use rmq_admin::topics::topic::failed;
    }
}

/// Message rates of topics and consumer groups, from the statistics of the brokers (request code
/// 315).
pub mod traffic {
    pub use rmq_admin::traffic::{TOPIC_PUT_NUMS, day_sum};
}

/// Results of the operations on a cluster, as plain structs. In JSON, the names of fields are in
/// camelCase, times are in milliseconds since 1970, and unknown values are null.
pub mod view {
    pub use rmq_admin::view::{
        AclConfigRow, AclVersionRow, Backlog, BrokerConfigRow, BrokerLoad, BrokerRow, ClientRow,
        Found, FoundKind, GroupConfigRow, GroupPlace, GroupProgress, GroupRow, GroupTraffic,
        MessageTrack, NamesrvConfigRow, OffsetReset, ProgressRow, QueueRow, RollbackRow, TargetRow,
        TopicCreated, TopicDeleted, TopicRow, TopicStatus, TopicTraffic, TraceKind, TraceRow,
        TraceStatus, TrackType, WritePermRow,
    };
}

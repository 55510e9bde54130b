//! Everything that the library offers. The root of the crate repeats the most common types.

/// Producers and consumers.
pub mod client {
    /// Strategies that divide the queues of a topic among the members of a consumer group.
    pub mod assign {
        pub use rmq_client::assign::{Rooms, Strategy};
    }

    /// Consumes messages.
    pub mod consume {
        /// A consumer that pulls from the queues and offsets that the application chooses.
        pub mod pull {
            pub use rmq_client::consume::pull::{PullConsumer, PullResult, PullStatus};
        }

        /// A consumer that joins a consumer group, pulls from its share of the queues in the
        /// background, and commits the offsets.
        pub mod push {
            pub use rmq_client::consume::delivery::{Delivery, Outcome};
            pub use rmq_client::consume::push::PushConsumer;
            pub use rmq_client::consume::push_config::PushConfig;
            pub use rmq_client::consume::queues::offset_store::StartAt;
            pub use rmq_client::consume::queues::process_queue::FlowLimits;
        }

        /// Selects the messages of a topic by tag or by SQL92 expression.
        pub mod subscription {
            pub use rmq_client::consume::subscription::Filter;
        }
    }

    /// Reaches a cluster through a SOCKS5 proxy.
    pub mod dial {
        pub use rmq_remoting::dial::Dialer;
        pub use rmq_remoting::dial::socks::SocksProxy;
    }

    /// Errors of producers, consumers and [`Admin`](crate::Admin).
    pub mod error {
        pub use rmq_client::error::{ClientError, Obstacle, QueueAccess, Result, SendAttempt};
        pub use rmq_remoting::address_server::FetchError;
        pub use rmq_remoting::connection::CallError;
    }

    /// Sends messages.
    pub mod produce {
        /// A message to send.
        pub mod outgoing {
            pub use rmq_client::produce::outgoing::{MAX_BODY_LEN, Message};
        }

        /// Sends single messages, batches, and requests that expect a reply.
        pub mod producer {
            pub use rmq_client::produce::producer::{
                Producer, ProducerConfig, QueueChoice, SendResult, SendStatus,
            };
        }

        /// Sends messages that consumers see only if a local transaction commits.
        pub mod transaction {
            pub use rmq_client::produce::transaction::{
                LocalState, TransactionProducer, TransactionSent,
            };
        }
    }

    /// The connection of a client to its cluster.
    pub mod session {
        /// Settings that all clients share.
        pub mod config {
            pub use rmq_client::session::config::{
                ClientConfig, DEFAULT_NAMESRV_PORT, NamesrvAddrs,
            };
            pub use rmq_remoting::address_server::AddressServer;
        }
    }

    /// Encrypts the connections of a client.
    pub mod tls {
        pub use rmq_remoting::tls::{
            ClientTls, Dialling, Files, Named, ServerTrust, TlsError, certificates,
        };
        pub use rmq_util::config_keys::values::Secret;
    }
}

/// Queries and changes a running cluster.
pub mod admin {
    pub use rmq_admin::{ADMIN_TIMEOUT, Admin};

    /// Consumer groups.
    pub mod groups {
        /// Moves a consumer group to another time in a topic.
        pub mod reset {
            pub use rmq_admin::groups::reset::Reset;
        }
    }

    /// Whether masters accept messages and slaves are up to date.
    pub mod health {
        pub use rmq_admin::health::BrokerHealth;
    }

    /// Stored messages.
    pub mod messages {
        /// Finds topics, consumer groups, clients and messages by a text.
        pub mod find {
            pub use rmq_admin::messages::find::Match;
        }

        /// Finds messages by key or id.
        pub mod message {
            pub use rmq_admin::messages::message::{KeyLimit, KeyQuery};
        }
    }

    /// Selects the brokers for an operation.
    pub mod servers {
        pub use rmq_admin::servers::{BrokerAt, Target};

        /// The result of a request to one of several servers.
        pub mod outcome {
            pub use rmq_admin::servers::outcome::{Failure, Outcome};
        }
    }

    /// Topics.
    pub mod topics {
        /// Creates and changes topics.
        pub mod change {
            pub use rmq_admin::topics::change::TopicSpec;
        }
    }

    /// The results of operations, as plain structs.
    pub mod view {
        pub use rmq_admin::view::{
            AclConfigRow, BrokerConfigRow, BrokerLoad, BrokerRow, ClientRow, Found, FoundKind,
            GroupConfigRow, GroupPlace, GroupProgress, GroupRow, GroupTraffic, MessageTrack,
            NamesrvConfigRow, OffsetReset, ProgressRow, QueueRow, RollbackRow, TargetRow,
            TopicCreated, TopicDeleted, TopicRow, TopicStatus, TopicTraffic, TraceKind, TraceRow,
            TraceStatus, TrackType, WritePermRow,
        };
    }
}

/// The names, messages and settings that clients exchange with servers.
pub mod protocol {
    /// Settings and reports of brokers, with the field names of Apache RocketMQ.
    pub mod bodies {
        /// Accounts and their rights.
        pub mod acl {
            pub use rmq_protocol::bodies::acl::{AclConfig, PlainAccessConfig};
        }

        /// Consumer groups.
        pub mod groups {
            /// The members that are online.
            pub mod connections {
                pub use rmq_protocol::bodies::groups::connections::{
                    Connection, ConsumerConnection, ProducerConnection,
                };
            }

            /// What members tell brokers about themselves.
            pub mod heartbeat {
                pub use rmq_protocol::bodies::groups::heartbeat::{
                    ConsumeFromWhere, ConsumeType, MessageModel, SubscriptionData,
                };
            }

            /// The pauses between the attempts to consume a message.
            pub mod retry_policy {
                pub use rmq_protocol::bodies::groups::retry_policy::{
                    CustomizedPauses, ExponentialPauses, GroupRetryPolicy, RetryPolicyType,
                };
            }

            /// The state of a running member.
            pub mod running_info {
                pub use rmq_protocol::bodies::groups::running_info::{
                    ConsumeStatus, ConsumerRunningInfo, ProcessQueueInfo,
                };
            }

            /// The settings of a consumer group.
            pub mod subscription_group {
                pub use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
            }
        }

        /// Containers in the reports.
        pub mod json {
            /// A map whose keys are queues.
            pub mod queue_map {
                pub use rmq_protocol::bodies::json::queue_map::QueueMap;
            }
        }

        /// The brokers and queues of a topic.
        pub mod route {
            pub use rmq_protocol::bodies::route::{
                BrokerData, MASTER_ID, QueueData, TopicRouteData,
            };
        }

        /// The permissions and the message type of a topic.
        pub mod topic_config {
            pub use rmq_protocol::bodies::topic_config::{PERM_READ, PERM_WRITE, TopicType};
        }
    }

    /// Messages.
    pub mod message {
        /// A message that a broker has stored.
        pub mod received {
            pub use rmq_protocol::message::received::ReceivedMessage;
        }
    }

    /// Why a name is not valid.
    pub mod name_rules {
        pub use rmq_protocol::name_rules::NameError;
    }

    /// Names, ids and offsets. Each has its own type, so that they cannot be confused.
    pub mod names {
        pub use rmq_protocol::names::{
            BrokerName, ClientId, ClusterName, GroupName, MessageQueue, PhysicalOffset, QueueId,
            QueueOffset, TopicName,
        };
    }

    /// Requests, as far as errors name them, and the account that signs them.
    pub mod request {
        /// What a request asks for.
        pub mod codes {
            pub use rmq_protocol::request::codes::RequestCode;
        }

        /// How a server has responded.
        pub mod responses {
            pub use rmq_protocol::request::responses::ResponseCode;
        }

        /// The account of a client.
        pub mod signature {
            pub use rmq_protocol::request::signature::Credentials;
        }
    }

    /// What a client is written in.
    pub mod version {
        pub use rmq_protocol::version::Language;
    }
}

/// Basic types.
pub mod util {
    /// Points in time.
    pub mod clock {
        pub use rmq_util::clock::TimestampMs;
    }
}

//! Producers, consumers and the session that they share: connections, routes and heartbeats.

/// Strategies that divide the queues of a topic among the members of a consumer group. Every member
/// computes the division itself. The result therefore depends only on the arguments: the sorted
/// queues, the sorted members and the id of the calling member.
pub mod assign {
    pub use rmq_client::assign::{Rooms, Strategy, VIRTUAL_NODES};

    /// The default strategy: each member gets a range of consecutive queues, and all ranges have nearly
    /// the same length (Apache's `AllocateMessageQueueAveragely`).
    pub mod averagely {
        pub use rmq_client::assign::averagely::assign;
    }
}

#[doc(hidden)]
pub mod config {
    pub use rmq_client::session::config::{ClientConfig, DEFAULT_NAMESRV_PORT, NamesrvAddrs};
}

/// Consumes messages: pulls them from queues, and divides the queues among the members of a
/// consumer group.
pub mod consume {
    /// Sends the pull requests of all consumers. This module also contains the pull consumer, which
    /// only pulls messages when the application calls it.
    pub mod pull {
        pub use rmq_client::consume::pull::{Pull, PullConsumer, PullResult, PullStatus, pull};
    }

    /// Implements the push consumer, which joins a consumer group and pulls messages from its assigned
    /// queues in the background. It delivers the messages to the application and commits the offsets.
    pub mod push {
        pub use rmq_client::consume::delivery::{Delivery, Outcome};
        pub use rmq_client::consume::push::PushConsumer;
        pub use rmq_client::consume::push_config::PushConfig;
        pub use rmq_client::consume::queues::offset_store::StartAt;
        pub use rmq_client::consume::queues::process_queue::FlowLimits;
    }

    /// Defines the filters of subscriptions. The client sends these filters to brokers, and checks the
    /// tags of received messages again.
    pub mod subscription {
        pub use rmq_client::consume::subscription::{Filter, Subscription};
    }
}

/// Errors of clients, with the details that a user needs to find the cause.
pub mod error {
    pub use rmq_client::error::{ClientError, Obstacle, Result, SendAttempt};
}

#[doc(hidden)]
pub mod namespace {
    pub use rmq_client::session::namespace::{with_namespace, without_namespace};
}

#[doc(hidden)]
pub mod namesrv {
    pub use rmq_client::session::namesrv::NameServers;
}

#[doc(hidden)]
pub mod outgoing {
    pub use rmq_client::produce::outgoing::{MAX_BODY_LEN, Message};
}

#[doc(hidden)]
pub mod process_queue {
    pub use rmq_client::consume::queues::process_queue::FlowLimits;
}

/// Sends single messages, batches, transactional messages, and requests that expect a reply.
pub mod produce {
    /// Defines the messages that a producer sends, and checks their limits (`remoting.md` 3.3, 3.6).
    pub mod outgoing {
        pub use rmq_client::produce::outgoing::{MAX_BODY_LEN, Message};
    }

    /// Encodes a message or a batch once, so that every attempt to send it uses the same data.
    pub mod prepared {
        pub use rmq_client::produce::prepared::{Prepared, REPLY};
    }

    /// Implements the producer, which sends messages and batches. If a send fails, the producer retries
    /// it on another broker.
    pub mod producer {
        pub use rmq_client::produce::producer::{
            Producer, ProducerConfig, QueueChoice, SendResult, SendStatus, start_tracer,
        };
    }

    /// Implements request-reply: sends a message and waits for the reply that the consumer of the
    /// message sends to this client (request codes 324 to 326, `MessageUtil`, `RequestFutureHolder`).
    pub mod request_reply {}

    /// Copies a received message to a new message that can be sent.
    pub mod resend {}

    /// Implements the producer for transactional messages. It sends a half message, runs a local
    /// transaction, and then commits or rolls back the message (request code 37, `broker.md` 5.9). If
    /// the broker does not receive the outcome of the transaction, the broker asks the producer group
    /// (request code 39).
    pub mod transaction {
        pub use rmq_client::produce::transaction::{
            LocalState, TransactionProducer, TransactionSent,
        };
    }
}

#[doc(hidden)]
pub mod producer {
    pub use rmq_client::produce::producer::{
        Producer, ProducerConfig, QueueChoice, SendResult, SendStatus, start_tracer,
    };
}

#[doc(hidden)]
pub mod pull {
    pub use rmq_client::consume::pull::{Pull, PullConsumer, PullResult, PullStatus, pull};
}

#[doc(hidden)]
pub mod push {
    pub use rmq_client::consume::delivery::{Delivery, Outcome};
    pub use rmq_client::consume::push::PushConsumer;
    pub use rmq_client::consume::push_config::PushConfig;
    pub use rmq_client::consume::queues::offset_store::StartAt;
    pub use rmq_client::consume::queues::process_queue::FlowLimits;
}

#[doc(hidden)]
pub mod route {
    pub use rmq_client::session::route::{
        DEFAULT_TOPIC_QUEUES, RouteTable, TopicRoute, fetch_route,
    };
}

/// Implements the session of a client, which manages connections, name servers, routes and
/// heartbeats.
pub mod session {
    pub use rmq_client::session::Session;

    /// Settings that all clients share, with Apache's defaults (`config.md` 6.7).
    pub mod config {
        pub use rmq_client::session::config::{ClientConfig, DEFAULT_NAMESRV_PORT, NamesrvAddrs};
    }

    /// Sends heartbeats, which register this client and its groups at brokers.
    pub mod heartbeats {
        pub use rmq_client::session::heartbeats::Heartbeats;
    }

    /// Determines the IP address of this client, and creates unique ids for its messages from this
    /// address.
    pub mod identity {
        pub use rmq_client::session::identity::{local_ip, unique_id};
    }

    /// Keeps a list of the consumers and producers in this client that handle requests from brokers.
    pub mod listeners {
        pub use rmq_client::session::listeners::{
            AwaitedReply, ConsumerListener, Listeners, Pending, TransactionListener,
        };
    }

    /// Adds and removes namespaces. A namespace is a prefix in the names of topics and groups that
    /// separates tenants (Apache's `NamespaceUtil`). Names have the form `NAMESPACE%NAME` or
    /// `%RETRY%NAMESPACE%GROUP`.
    pub mod namespace {
        pub use rmq_client::session::namespace::{with_namespace, without_namespace};
    }

    /// Sends requests to name servers. The client first tries the name server that answered the
    /// previous request.
    pub mod namesrv {
        pub use rmq_client::session::namesrv::NameServers;
    }

    /// Requests the offsets of a queue or of a consumer group from brokers.
    pub mod queue_offsets {}

    /// Fetches the routes of topics from the name servers.
    pub mod route {
        pub use rmq_client::session::route::{
            DEFAULT_TOPIC_QUEUES, RouteTable, TopicRoute, fetch_route,
        };
    }
}

#[doc(hidden)]
pub mod subscription {
    pub use rmq_client::consume::subscription::{Filter, Subscription};
}

/// Encrypts connections with TLS, compatible with Apache. A server detects TLS by the first byte of
/// a connection. A client only uses TLS if it is configured to do so.
pub mod tls {
    pub use rmq_remoting::tls::{
        Accepted, ClientTls, Dialling, Files, HANDSHAKE, Mode, Named, Refusal, ServerTls,
        ServerTrust, TlsError, TlsSettings, certificates,
    };
    pub use rmq_util::config_keys::values::Secret;
}

/// Sends message traces, which are events about sent and consumed messages, to a trace topic
/// (Apache's `AsyncTraceDispatcher` and its hooks). A background task collects the events in
/// batches, and a producer sends the batches. When too many events wait, new events are dropped.
pub mod trace {
    pub use rmq_client::trace::{Batch, Consumption, Tracer};

    /// Encodes trace events as text, with one line per event (Apache's `TraceDataEncoder`). The byte
    /// 0x01 separates the fields of an event, and the byte 0x02 ends a line. A missing value is written
    /// as `null`, as in Java.
    pub mod encode {
        pub use rmq_client::trace::encode::{Consumed, Line, Published, Subject, TransactionEnd};
    }
}

#[doc(hidden)]
pub mod transaction {
    pub use rmq_client::produce::transaction::{LocalState, TransactionProducer, TransactionSent};
}

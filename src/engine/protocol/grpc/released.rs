//! The public paths of the messages, and the frozen versions of those that lack a field or a value. The
//! public accessors that prost generates for enumerations return the frozen types too.

/// Messages that several calls share (`definition.proto`).
pub mod definition {
    use prost::{Enumeration, Message as ProstMessage};
    use prost_types::Duration;

    pub use crate::engine::protocol::grpc::shared::{
        Address, AddressScheme, Assignment, Backoff, Broker, CustomizedBackoff, Digest, DigestType,
        Encoding, Endpoints, ExponentialBackoff, FilterExpression, FilterType, Language, Message,
        MessageQueue, Metric, Permission, Publishing, Resource, RetryPolicy, Status,
        SubscriptionEntry, SystemProperties, UserAgent,
    };

    /// Result of a call or of a part of it.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
    #[repr(i32)]
    pub enum Code {
        Unspecified = 0,
        Ok = 20_000,
        MultipleResults = 30_000,
        BadRequest = 40_000,
        IllegalTopic = 40_002,
        IllegalConsumerGroup = 40_003,
        IllegalMessageTag = 40_004,
        IllegalMessageKey = 40_005,
        IllegalMessageGroup = 40_006,
        IllegalMessagePropertyKey = 40_007,
        InvalidTransactionId = 40_008,
        IllegalMessageId = 40_009,
        IllegalFilterExpression = 40_010,
        IllegalInvisibleTime = 40_011,
        IllegalDeliveryTime = 40_012,
        InvalidReceiptHandle = 40_013,
        MessagePropertyConflictWithType = 40_014,
        UnrecognizedClientType = 40_015,
        MessageCorrupted = 40_016,
        ClientIdRequired = 40_017,
        IllegalPollingTime = 40_018,
        Unauthorized = 40_100,
        Forbidden = 40_300,
        NotFound = 40_400,
        MessageNotFound = 40_401,
        TopicNotFound = 40_402,
        ConsumerGroupNotFound = 40_403,
        RequestTimeout = 40_800,
        MessageBodyTooLarge = 41_301,
        MessageBodyEmpty = 41_302,
        TooManyRequests = 42_900,
        MessagePropertiesTooLarge = 43_101,
        InternalError = 50_000,
        InternalServerError = 50_001,
        HaNotAvailable = 50_002,
        ProxyTimeout = 50_400,
        MasterPersistenceTimeout = 50_401,
        SlavePersistenceTimeout = 50_402,
    }

    #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
    #[repr(i32)]
    pub enum MessageType {
        Unspecified = 0,
        Normal = 1,
        Fifo = 2,
        Delay = 3,
        Transaction = 4,
        Priority = 6,
    }

    #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
    #[repr(i32)]
    pub enum ClientType {
        Unspecified = 0,
        Producer = 1,
        PushConsumer = 2,
        SimpleConsumer = 3,
        PullConsumer = 4,
    }

    /// Settings of a consumer.
    #[derive(Clone, PartialEq, ProstMessage)]
    pub struct Subscription {
        #[prost(message, optional, tag = "1")]
        pub group: Option<Resource>,
        #[prost(message, repeated, tag = "2")]
        pub subscriptions: Vec<SubscriptionEntry>,
        /// Whether the group consumes the messages of each message group in order.
        #[prost(bool, optional, tag = "3")]
        pub fifo: Option<bool>,
        #[prost(int32, optional, tag = "4")]
        pub receive_batch_size: Option<i32>,
        #[prost(message, optional, tag = "5")]
        pub long_polling_timeout: Option<Duration>,
    }

    #[derive(Clone, PartialEq, ProstMessage)]
    pub struct Settings {
        #[prost(enumeration = "ClientType", optional, tag = "1")]
        pub client_type: Option<i32>,
        #[prost(message, optional, tag = "2")]
        pub access_point: Option<Endpoints>,
        #[prost(message, optional, tag = "3")]
        pub backoff_policy: Option<RetryPolicy>,
        #[prost(message, optional, tag = "4")]
        pub request_timeout: Option<Duration>,
        #[prost(oneof = "Role", tags = "5, 6")]
        pub pub_sub: Option<Role>,
        #[prost(message, optional, tag = "7")]
        pub user_agent: Option<UserAgent>,
        #[prost(message, optional, tag = "8")]
        pub metric: Option<Metric>,
    }

    /// What a client does.
    #[derive(Clone, PartialEq, prost::Oneof)]
    pub enum Role {
        #[prost(message, tag = "5")]
        Publishing(Publishing),
        #[prost(message, tag = "6")]
        Subscription(Subscription),
    }
}

/// Requests and answers of the calls (`service.proto`).
pub mod service {
    use prost::Message as ProstMessage;
    use prost_types::Duration;

    use super::definition::{Resource, Settings, Status};
    pub use crate::engine::protocol::grpc::calls::{
        AckMessageEntry, AckMessageRequest, AckMessageResponse, AckMessageResultEntry,
        ChangeInvisibleDurationResponse, EndTransactionRequest,
        ForwardMessageToDeadLetterQueueRequest, HeartbeatRequest, NotifyClientTerminationRequest,
        PrintThreadStackTraceCommand, QueryAssignmentRequest, QueryAssignmentResponse,
        QueryRouteRequest, QueryRouteResponse, RecallMessageRequest, RecallMessageResponse,
        ReceiveMessageRequest, ReceiveMessageResponse, Received, RecoverOrphanedTransactionCommand,
        SendMessageRequest, SendMessageResponse, SendResultEntry, StatusResponse, ThreadStackTrace,
        TransactionResolution, TransactionSource, VerifyMessageCommand, VerifyMessageResult,
    };

    #[derive(Clone, PartialEq, ProstMessage)]
    pub struct ChangeInvisibleDurationRequest {
        #[prost(message, optional, tag = "1")]
        pub group: Option<Resource>,
        #[prost(message, optional, tag = "2")]
        pub topic: Option<Resource>,
        #[prost(string, tag = "3")]
        pub receipt_handle: String,
        #[prost(message, optional, tag = "4")]
        pub invisible_duration: Option<Duration>,
        #[prost(string, tag = "5")]
        pub message_id: String,
    }

    /// What client and server send each other on the telemetry stream.
    #[derive(Clone, PartialEq, ProstMessage)]
    pub struct TelemetryCommand {
        #[prost(message, optional, tag = "1")]
        pub status: Option<Status>,
        #[prost(oneof = "Command", tags = "2, 3, 4, 5, 6, 7")]
        pub command: Option<Command>,
    }

    #[derive(Clone, PartialEq, prost::Oneof)]
    pub enum Command {
        #[prost(message, tag = "2")]
        Settings(Settings),
        #[prost(message, tag = "3")]
        ThreadStackTrace(ThreadStackTrace),
        #[prost(message, tag = "4")]
        VerifyMessageResult(VerifyMessageResult),
        #[prost(message, tag = "5")]
        RecoverOrphanedTransaction(RecoverOrphanedTransactionCommand),
        #[prost(message, tag = "6")]
        PrintThreadStackTrace(PrintThreadStackTraceCommand),
        #[prost(message, tag = "7")]
        VerifyMessage(VerifyMessageCommand),
    }
}

//! Messages of the gRPC protocol of RocketMQ 5, `apache.rocketmq.v2`.
//!
//! Names and numbers are those of Apache's `.proto` files. Messages and fields that neither clients
//! nor this server use are left out; unknown fields of a request are ignored.

pub mod calls;
pub mod shared;

/// The calls that brokers serve.
pub const CALLS: [&str; 13] = [
    "SendMessage",
    "ReceiveMessage",
    "AckMessage",
    "ChangeInvisibleDuration",
    "ForwardMessageToDeadLetterQueue",
    "EndTransaction",
    "RecallMessage",
    "QueryRoute",
    "QueryAssignment",
    "SyncLiteSubscription",
    "Heartbeat",
    "Telemetry",
    "NotifyClientTermination",
];

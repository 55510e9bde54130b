//! The gRPC messages that lite topics have added or extended. Those in `grpc/` are frozen.

use bytes::Bytes;
use prost::{Enumeration, Message, Oneof};
use prost_types::Duration;

use super::grpc::definition::{Resource, Role, Settings, Status};
use super::grpc::service::{
    PrintThreadStackTraceCommand, RecoverOrphanedTransactionCommand, VerifyMessageCommand,
};

/// The value of `MessageType`.
pub const LITE_MESSAGE: i32 = 5;
/// The values of `ClientType`.
pub const LITE_PUSH_CONSUMER: i32 = 5;
pub const LITE_SIMPLE_CONSUMER: i32 = 6;

/// Further values of `Code`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LiteCode {
    IllegalName = 40_020,
    TooManyNames = 42_901,
    TooManySubscriptions = 42_902,
}

impl LiteCode {
    pub fn status(self, message: impl Into<String>) -> Status {
        Status { code: self as i32, message: message.into() }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum SubscriptionAction {
    PartialAdd = 0,
    PartialRemove = 1,
    CompleteAdd = 2,
    CompleteRemove = 3,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum OffsetPolicy {
    /// Where the group stands.
    Last = 0,
    Min = 1,
    Max = 2,
}

#[derive(Clone, PartialEq, Message)]
pub struct OffsetOption {
    #[prost(oneof = "OffsetChoice", tags = "1, 2, 3, 4")]
    pub choice: Option<OffsetChoice>,
}

#[derive(Clone, Copy, PartialEq, Oneof)]
pub enum OffsetChoice {
    #[prost(enumeration = "OffsetPolicy", tag = "1")]
    Policy(i32),
    #[prost(int64, tag = "2")]
    Offset(i64),
    #[prost(int64, tag = "3")]
    Tail(i64),
    #[prost(int64, tag = "4")]
    Timestamp(i64),
}

#[derive(Clone, PartialEq, Message)]
pub struct SyncLiteSubscriptionRequest {
    #[prost(enumeration = "SubscriptionAction", tag = "1")]
    pub action: i32,
    /// The parent.
    #[prost(message, optional, tag = "2")]
    pub topic: Option<Resource>,
    #[prost(message, optional, tag = "3")]
    pub group: Option<Resource>,
    #[prost(string, repeated, tag = "4")]
    pub names: Vec<String>,
    #[prost(message, optional, tag = "6")]
    pub offset_option: Option<OffsetOption>,
}

/// `ChangeInvisibleDurationRequest` with the field `suspend`.
#[derive(Clone, PartialEq, Message)]
pub struct HideRequest {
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
    /// Whether the delivery of a lite message uses up no attempt.
    #[prost(bool, tag = "7")]
    pub suspend: bool,
}

/// A `TelemetryCommand` as a server sends it.
#[derive(Clone, PartialEq, Message)]
pub struct ServerCommand {
    #[prost(message, optional, tag = "1")]
    pub status: Option<Status>,
    #[prost(oneof = "Instruction", tags = "2, 5, 6, 7, 9")]
    pub instruction: Option<Instruction>,
}

#[derive(Clone, PartialEq, Oneof)]
pub enum Instruction {
    /// Encoded, so that the nodes which pass them on keep all fields.
    #[prost(bytes = "bytes", tag = "2")]
    Settings(Bytes),
    #[prost(message, tag = "5")]
    RecoverOrphanedTransaction(RecoverOrphanedTransactionCommand),
    #[prost(message, tag = "6")]
    PrintThreadStackTrace(PrintThreadStackTraceCommand),
    #[prost(message, tag = "7")]
    VerifyMessage(VerifyMessageCommand),
    #[prost(message, tag = "9")]
    Unsubscribe(UnsubscribeCommand),
}

/// Another member of an exclusive group has taken this name.
#[derive(Clone, PartialEq, Message)]
pub struct UnsubscribeCommand {
    #[prost(string, tag = "1")]
    pub name: String,
}

/// The fields of `Subscription` for lite consumers.
#[derive(Clone, PartialEq, Message)]
pub struct LiteLimits {
    /// Names to which a client may subscribe.
    #[prost(int32, optional, tag = "6")]
    pub quota: Option<i32>,
    /// Bytes of a name.
    #[prost(int32, optional, tag = "7")]
    pub longest_name: Option<i32>,
}

/// The field `subscription` of `Settings`.
#[derive(Clone, PartialEq, Message)]
struct EncodedSubscription {
    #[prost(bytes = "vec", tag = "6")]
    subscription: Vec<u8>,
}

impl Instruction {
    /// The fields of two encoded messages add up when their bytes are joined.
    pub fn settings(mut settings: Settings, limits: Option<LiteLimits>) -> Self {
        let consumer = settings.pub_sub.take_if(|role| matches!(role, Role::Subscription(_)));
        let mut bytes = settings.encode_to_vec();
        if let Some(Role::Subscription(known)) = consumer {
            let subscription =
                [known.encode_to_vec(), limits.unwrap_or_default().encode_to_vec()].concat();
            bytes.extend(EncodedSubscription { subscription }.encode_to_vec());
        }
        Self::Settings(bytes.into())
    }
}

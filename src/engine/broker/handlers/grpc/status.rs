//! Translates response codes of the broker to the codes that clients of RocketMQ 5 expect.

use crate::operations::caller::Refusal;
use crate::operations::pop::acknowledge::NotAcknowledged;
use rmq_protocol::frame::Response;
use rmq_protocol::grpc::calls::{
    AckMessageResponse, ChangeInvisibleDurationResponse, QueryAssignmentResponse,
    QueryRouteResponse, RecallMessageResponse, ReceiveMessageResponse, Received,
    SendMessageResponse, StatusResponse,
};
use rmq_protocol::grpc::shared::{Code, Status};
use rmq_protocol::request::responses::ResponseCode;

/// A status with a code and an explanation.
pub fn status(code: Code, message: impl Into<String>) -> Status {
    Status { code: code.into(), message: message.into() }
}

/// The status of a successful call.
pub fn ok() -> Status {
    status(Code::Ok, "OK")
}

/// The status of a call with several results: their common status, if all have the same.
pub fn overall<'s>(mut results: impl Iterator<Item = &'s Option<Status>>) -> Status {
    let first = results.next().cloned().flatten().unwrap_or_else(ok);
    if results.all(|result| result.as_ref() == Some(&first)) {
        first
    } else {
        status(Code::MultipleResults, "the messages have different results")
    }
}

/// A response that can consist of a status only.
pub trait CallResponse: prost::Message + Default + 'static {
    fn refused(status: Status) -> Self;

    /// The status, if this part of a response has one.
    fn status(&self) -> Option<&Status>;
}

macro_rules! impl_for_responses {
    ($($response:ident),*) => {$(
        impl CallResponse for $response {
            fn refused(status: Status) -> Self {
                let mut response = Self::default();
                response.status.replace(status);
                response
            }

            fn status(&self) -> Option<&Status> {
                self.status.as_ref()
            }
        }
    )*};
}

impl_for_responses!(
    QueryRouteResponse,
    QueryAssignmentResponse,
    SendMessageResponse,
    AckMessageResponse,
    ChangeInvisibleDurationResponse,
    RecallMessageResponse,
    StatusResponse
);

impl CallResponse for ReceiveMessageResponse {
    fn refused(status: Status) -> Self {
        Self { content: Some(Received::Status(status)) }
    }

    fn status(&self) -> Option<&Status> {
        match &self.content {
            Some(Received::Status(status)) => Some(status),
            _ => None,
        }
    }
}

/// The status for the refusal of an operation.
pub fn refused(refusal: impl Into<Refusal>) -> Status {
    match refusal.into() {
        Refusal::Forbidden(reason) => status(Code::Forbidden, reason),
        Refusal::Rejected(reply) => of_code(reply.code, reply.remark.unwrap_or_default().into()),
    }
}

/// The status for a receipt handle that had no effect.
pub fn not_acknowledged(error: NotAcknowledged) -> Status {
    let code = match error {
        NotAcknowledged::NotServing => return refused(Response::from(error)),
        // Its broker is not in the route. The SDK must repeat the call, or the message would stay open.
        NotAcknowledged::Foreign => Code::ProxyTimeout,
        _ => Code::InvalidReceiptHandle,
    };
    Status { code: code.into(), ..refused(Response::from(error)) }
}

/// The status for a response code.
pub fn of_code(code: ResponseCode, remark: String) -> Status {
    let code = match code {
        ResponseCode::Success => return ok(),
        ResponseCode::LIGHT_QUEUE_QUOTA => Code::LiteTopicQuotaExceeded,
        ResponseCode::LITE_SUBSCRIPTION_QUOTA => Code::LiteSubscriptionQuotaExceeded,
        ResponseCode::SystemBusy | ResponseCode::FlowControl => Code::TooManyRequests,
        ResponseCode::FlushDiskTimeout => Code::MasterPersistenceTimeout,
        ResponseCode::FlushSlaveTimeout => Code::SlavePersistenceTimeout,
        ResponseCode::SlaveNotAvailable => Code::HaNotAvailable,
        ResponseCode::MessageIllegal => Code::MessageBodyTooLarge,
        ResponseCode::NoPermission => Code::Forbidden,
        ResponseCode::TopicNotExist => Code::TopicNotFound,
        ResponseCode::SubscriptionGroupNotExist => Code::ConsumerGroupNotFound,
        ResponseCode::SubscriptionParseFailed => Code::IllegalFilterExpression,
        _ => Code::InternalServerError,
    };
    status(code, remark)
}

/// Whether a broker was not reached, is busy, or is changing its role.
pub fn is_temporary(status: &Status) -> bool {
    matches!(
        Code::try_from(status.code),
        Ok(Code::ProxyTimeout | Code::TooManyRequests | Code::InternalServerError)
    )
}

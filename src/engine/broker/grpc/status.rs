//! Translates response codes of the broker to the codes that clients of RocketMQ 5 expect.

use crate::engine::protocol::grpc::definition::{Code, Status};
use crate::engine::protocol::request::responses::ResponseCode;
use crate::engine::remoting::frame::{Frame, Reply};

/// A status with a code and an explanation.
pub fn status(code: Code, message: impl Into<String>) -> Status {
    Status { code: code.into(), message: message.into() }
}

/// The status of a successful call.
pub fn ok() -> Status {
    status(Code::Ok, "OK")
}

/// The status of a call with several results: that of the results if it is the same for all.
pub fn overall<'s>(mut results: impl Iterator<Item = &'s Option<Status>>) -> Status {
    let first = results.next().cloned().flatten().unwrap_or_else(ok);
    match results.all(|result| result.as_ref() == Some(&first)) {
        true => first,
        false => status(Code::MultipleResults, "the messages have different results"),
    }
}

/// The status for the code of `answer`.
pub fn of(answer: &Frame) -> Status {
    translated(answer.response_code(), answer.remark.clone().unwrap_or_default())
}

/// The status for the refusal of an operation.
pub fn of_reply(refusal: &Reply) -> Status {
    translated(refusal.code, refusal.remark.as_deref().unwrap_or_default().to_owned())
}

fn translated(code: ResponseCode, remark: String) -> Status {
    let code = match code {
        ResponseCode::Success => return ok(),
        ResponseCode::SystemBusy | ResponseCode::FlowControl => Code::TooManyRequests,
        ResponseCode::FlushDiskTimeout => Code::MasterPersistenceTimeout,
        ResponseCode::FlushSlaveTimeout => Code::SlavePersistenceTimeout,
        ResponseCode::SlaveNotAvailable => Code::HaNotAvailable,
        ResponseCode::MessageIllegal => Code::MessageBodyTooLarge,
        ResponseCode::NoPermission => Code::Forbidden,
        ResponseCode::TopicNotExist => Code::TopicNotFound,
        ResponseCode::SubscriptionGroupNotExist => Code::ConsumerGroupNotFound,
        ResponseCode::SubscriptionParseFailed => Code::IllegalFilterExpression,
        ResponseCode::SystemError if remark.contains("AclException") => Code::Forbidden,
        _ => Code::InternalServerError,
    };
    status(code, remark)
}

/// The status for the answer to a request with a receipt handle.
pub fn of_receipt(answer: &Frame) -> Status {
    match answer.response_code() {
        ResponseCode::MessageIllegal => {
            status(Code::InvalidReceiptHandle, answer.remark.clone().unwrap_or_default())
        }
        _ => of(answer),
    }
}

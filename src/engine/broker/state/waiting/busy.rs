//! Builds the SYSTEM_BUSY responses that an overloaded broker sends (`broker.md` 5.1).

use std::fmt::Display;
use std::time::Duration;

use rmq_protocol::frame::Response;
use rmq_protocol::request::responses::ResponseCode;
use rmq_store::{RefusedReason, Waited};

/// Remark of the response if too many requests wait.
pub const OVERLOAD: &str = "[OVERLOAD]system busy, start flow control for a while";
/// Remark of the response if the append thread is stuck in a write.
const REJECT_REQUEST: &str = "[REJECTREQUEST]system busy, start flow control for a while";

/// Builds a SYSTEM_BUSY response. Its header is always JSON, as in Apache's remoting framework.
pub fn busy(remark: impl Into<String>) -> Response {
    Response::refuse(ResponseCode::SystemBusy, remark.into()).in_json()
}

/// The response to a request that waited too long; `left` requests still waited behind it.
pub fn timeout_clean_queue(waited: Duration, left: usize) -> Response {
    cleaned("TIMEOUT_CLEAN_QUEUE", waited.as_millis(), left)
}

fn cleaned(mark: &str, waited_ms: impl Display, left: impl Display) -> Response {
    busy(format!(
        "[{mark}]broker busy, start flow control for a while, period in queue: {waited_ms}ms, \
         size of queue: {left}"
    ))
}

/// The response to a request whose messages the store refused because of overload. `None` for other
/// reasons.
pub fn busy_for(reason: RefusedReason) -> Option<Response> {
    match reason {
        RefusedReason::TooManyWaiting => Some(busy(OVERLOAD)),
        RefusedReason::Stuck => Some(busy(REJECT_REQUEST)),
        RefusedReason::WaitedStuck(Waited { waited_ms, behind }) => {
            Some(cleaned("PCBUSY_CLEAN_QUEUE", waited_ms, behind))
        }
        RefusedReason::WaitedTooLong(Waited { waited_ms, behind }) => {
            Some(cleaned("TIMEOUT_CLEAN_QUEUE", waited_ms, behind))
        }
        _ => None,
    }
}

//! Applies the faults that a test has added to gRPC calls.

use std::future::pending;
use std::time::Duration;

use super::status::of_code;
use crate::Broker;
use rmq_protocol::bodies::faults::{Effect, means_stored};
use rmq_protocol::grpc::shared::Status;
use rmq_remoting::faults::{REMARK, Subject};
use rmq_remoting::http::Lifeline;

/// The effect of a fault on a gRPC call that is still carried out.
#[derive(Clone, Copy, Default)]
#[must_use]
pub struct CallFault(Option<Effect>);

impl CallFault {
    /// Lets a fault strike a call on the connection `lifeline`. Fails if the call must not be carried out.
    pub async fn strike(
        broker: &Broker,
        lifeline: &Lifeline,
        subject: Subject<'_>,
    ) -> Result<Self, Status> {
        match broker.faults.strike(subject) {
            Some(Effect::Error(code)) if !means_stored(code) => Err(error(code)),
            Some(Effect::Close) => {
                lifeline.cut();
                // The call is dropped with its connection.
                pending().await
            }
            effect => Ok(Self(effect)),
        }
    }

    pub fn has_messages_twice(self) -> bool {
        self.0 == Some(Effect::Duplicate)
    }

    /// Returns when the response may be sent. Fails with the status that replaces it.
    pub async fn before_response(self) -> Result<(), Status> {
        match self.0 {
            Some(Effect::Error(code)) => return Err(error(code)),
            // The client cancels the call at its deadline.
            Some(Effect::LoseResponse) => pending().await,
            // The box keeps the futures of all calls small.
            Some(Effect::Delay(ms)) => {
                Box::pin(tokio::time::sleep(Duration::from_millis(ms))).await
            }
            Some(Effect::Duplicate | Effect::Close) | None => {}
        }
        Ok(())
    }
}

fn error(code: i32) -> Status {
    of_code(code.into(), REMARK.to_owned())
}

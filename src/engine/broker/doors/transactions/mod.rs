//! Handles END_TRANSACTION (37). `check.rs` handles half messages that are neither
//! committed nor rolled back.

pub mod check;

use std::sync::Arc;

use crate::engine::broker::Broker;
use crate::engine::broker::operations::blocking::run_blocking;
use crate::engine::broker::operations::caller::Caller;
use crate::engine::broker::operations::transactions::decide;
use crate::engine::broker::parts::transactions::Decision;
use crate::engine::protocol::headers::messages::transaction::EndTransactionHeader;
use crate::engine::protocol::message::sys_flag;
use crate::engine::protocol::request::responses::{NO_REMARK, ResponseCode};
use crate::engine::remoting::connection::Connection;
use crate::engine::remoting::frame::{Frame, Reply};
use crate::engine::util::generics::spawn;

/// END_TRANSACTION (37). If the producer has not decided yet, there is no answer.
pub fn end(broker: &Arc<Broker>, connection: &Arc<Connection>, request: Frame) {
    run_blocking(broker, connection, request, |broker, connection, request| {
        let submit = || -> Result<_, Reply> {
            let header: EndTransactionHeader = request.header()?;
            check_decision(&request)?;
            let decision = match header.commit_or_rollback {
                sys_flag::TRANSACTION_COMMIT => Decision::Commit,
                sys_flag::TRANSACTION_ROLLBACK => Decision::Rollback,
                _ if broker.config().is_slave() => {
                    return Err(Reply::refuse(ResponseCode::SlaveNotAvailable, NO_REMARK));
                }
                _ => return Ok(None),
            };
            let caller = Caller::of(&broker.acl, connection, &request);
            Ok(Some((decision, decide(broker, &caller, &header, decision)?)))
        };
        match submit() {
            Ok(None) => {}
            Err(refusal) => connection.reply(&request, &refusal),
            Ok(Some((decision, None))) => connection.reply(&request, &ended(decision)),
            Ok(Some((decision, Some(submitted)))) => {
                let (connection, request) = (connection.clone(), request.for_answer());
                spawn(async move {
                    let answer =
                        submitted.stored().await.map_or_else(Reply::from, |()| ended(decision));
                    connection.reply(&request, &answer);
                });
            }
        }
    });
}

/// Refuses a request without the field for the decision. This is an error, not an open decision.
fn check_decision(request: &Frame) -> Result<(), Reply> {
    const FIELD: &str = "commitOrRollback";
    match request.fields().get(FIELD)? {
        Some(_) => Ok(()),
        None => {
            let remark = format!("the custom field <{FIELD}> is null");
            Err(Reply::refuse(ResponseCode::SystemError, remark))
        }
    }
}

fn ended(decision: Decision) -> Reply {
    match decision {
        Decision::Commit => Reply::success(),
        Decision::Rollback => Reply::refuse(ResponseCode::Success, NO_REMARK),
    }
}

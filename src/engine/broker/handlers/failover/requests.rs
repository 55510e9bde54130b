//! Handles the requests of operators to a group: LEADERSHIP_TRANSFER (51005) lets another member lead,
//! and CHANGE_GROUP_MEMBERS (51010) adds or removes a member, or declares members lost.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use super::pair::recovery::recover;
use crate::Broker;
use crate::config::rules::{member_address, member_id};
use crate::state::failover::GroupPlace;
use crate::state::failover::keys::SigningDial;
use rmq_consensus::members::Step;
use rmq_consensus::peers::Dial;
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::headers::members::{
    ChangeMembersHeader, ChangeMembersResponseHeader, TransferLeaderHeader,
    TransferLeaderResponseHeader,
};
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;
use rmq_util::tasks::boxed;

/// LEADERSHIP_TRANSFER (51005).
pub fn transfer(broker: &Arc<Broker>, connection: &Arc<Connection>, request: Frame) {
    respond_async(broker, connection, request, |group, request| {
        let header: TransferLeaderHeader = request.header()?;
        let to = header.transferee_id.map(|name| member(&name)).transpose()?;
        Ok(async move {
            let _handover_guard = group.handing_over.lock().await;
            let candidates = match group.fit_followers(|id| to.is_none_or(|to| to == id)).await {
                (fit, _) if !fit.is_empty() => Some(fit),
                (_, Some(reason)) => {
                    return Err(Response::refuse(ResponseCode::ServiceNotAvailable, reason));
                }
                // Either the leader itself is named, or `hand_over` returns the reason for the failure.
                (_, None) => to.map(|to| vec![to]),
            };

            let leader = group.member.hand_over(candidates.as_deref()).await;
            let leader = format!("n{}", leader.map_err(failed)?);
            Ok(Response::with_header(&TransferLeaderResponseHeader { leader }))
        })
    });
}

/// CHANGE_GROUP_MEMBERS (51010). Without `is_done` in the response, the change is incomplete: the
/// new member still copies messages, or the member to remove has only handed over the leadership.
pub fn change_members(broker: &Arc<Broker>, connection: &Arc<Connection>, request: Frame) {
    respond_async(broker, connection, request, |group, request| {
        let header: ChangeMembersHeader = request.header()?;
        let new = header.add.map(|new| member_address(&new).ok_or_else(|| invalid(&new)));
        let new = new.transpose()?;
        let old = header.remove.map(|name| member(&name)).transpose()?;
        let lost = header.lost.iter().flat_map(|names| names.split_terminator(','));
        let lost: BTreeSet<u64> = lost.map(member).collect::<Result<_, _>>()?;
        let is_recovery = header.lost.is_some();
        // After a recovery, this member can lead without all messages, so the positions of
        // consumers can be ahead of its log.
        if is_recovery {
            broker.offsets.fences.record_recovery();
        }

        Ok(async move {
            let step = match (new, old) {
                (Some((id, address)), _) => {
                    let mut peer = SigningDial(group.keys.clone()).dial(id, &address);
                    group.member.add(id, &address, &mut peer).await
                }
                (None, Some(id)) => group.member.remove(id).await,
                (None, None) if !is_recovery => Err(io::Error::other("no member is named")),
                (None, None) => recover(&group, lost).map(|()| Step::Done),
            };

            let (is_done, behind_bytes) = match step.map_err(failed)? {
                Step::Done => (true, None),
                Step::Moved => (false, None),
                Step::Copying(behind) => (false, Some(behind)),
            };
            Ok(Response::with_header(&ChangeMembersResponseHeader { is_done, behind_bytes }))
        })
    });
}

/// Responds to `request` with the result of the future that `begin` returns. The future runs on the thread
/// of the failover group.
fn respond_async<F>(
    broker: &Arc<Broker>,
    connection: &Arc<Connection>,
    request: Frame,
    begin: impl FnOnce(GroupPlace, &Frame) -> Result<F, Response>,
) where
    F: Future<Output = Result<Response, Response>> + Send + 'static,
{
    let Some(group) = broker.group.get().cloned() else {
        let remark = "this broker does not belong to a group (enableDLegerCommitLog=false)";
        return connection.reply(&request, &Response::refuse(ResponseCode::SystemError, remark));
    };

    let runtime = group.runtime.clone();
    match begin(group, &request) {
        Err(refusal) => connection.reply(&request, &refusal),
        Ok(handling) => {
            let connection = connection.clone();
            let request = request.for_response();
            runtime.spawn(boxed(async move {
                let (Ok(reply) | Err(reply)) = handling.await;
                connection.reply(&request, &reply);
            }));
        }
    }
}

fn member(name: &str) -> Result<u64, Response> {
    member_id(name).ok_or_else(|| invalid(name))
}

fn invalid(found: &str) -> Response {
    let remark = format!("a member is named n0, n1 and so on, found `{found}`");
    Response::refuse(ResponseCode::SystemError, remark)
}

fn failed(error: io::Error) -> Response {
    let code = match error.kind() {
        io::ErrorKind::ResourceBusy => ResponseCode::ServiceNotAvailable,
        _ => ResponseCode::SystemError,
    };
    Response::refuse(code, error.to_string())
}

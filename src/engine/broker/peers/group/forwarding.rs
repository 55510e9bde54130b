//! Passes requests of clients on to the leader of the group.
//!
//! Clients ask for a new route every 30 s. Until then, they send messages and offsets to the member
//! that led before. This member passes them on, and returns the answers of the leader. It does the same
//! with changes of accounts, which `mqadmin` sends to all brokers.

use std::sync::Arc;
use std::time::Duration;

use super::GroupPlace;
use crate::engine::broker::Broker;
use crate::engine::broker::clients::relay::verbatim;
use crate::engine::broker::requests::busy::{OVERLOAD, busy};
use crate::engine::consensus::transport::CLIENT_REQUEST;
use crate::engine::protocol::headers::members::ChangeMembersHeader;
use crate::engine::protocol::request::responses::ResponseCode;
use crate::engine::protocol::request::table::RequestCode;
use crate::engine::remoting::connection::Connection;
use crate::engine::remoting::frame::{Frame, Reply, Request};

/// Timeout for the answer of the leader, as the send timeout of clients.
const PATIENCE: Duration = Duration::from_secs(3);

impl GroupPlace {
    /// The address of the leader for `request`, if another member has to handle it.
    pub fn leader_for(&self, request: &Frame) -> Option<String> {
        if !is_for_leader(request) {
            return None;
        }
        let leader = self.leadership.borrow().leader?;
        (leader != self.member.storage.member).then(|| self.member.members().remove(&leader))?
    }

    /// Passes `request` on to `leader`, and answers it with the answer of the leader.
    pub fn pass_on(
        &self,
        broker: &Broker,
        connection: &Arc<Connection>,
        request: &Frame,
        leader: &str,
    ) {
        let Some(room) = broker.relayed.take(request.wire_len()) else {
            return connection.reply(request, &busy(OVERLOAD));
        };
        let code = RequestCode::Unknown(CLIENT_REQUEST);
        let passed_on = Request::bare(code).with_body(request.detached().into_bytes());
        let (client, leader) = (self.client.clone(), leader.to_owned());
        let (connection, request) = (connection.clone(), request.for_answer());
        tokio::spawn(async move {
            if request.is_oneway() {
                drop(client.oneway(&leader, &passed_on, PATIENCE).await);
            } else {
                let reply = match client.call(&leader, &passed_on, PATIENCE).await {
                    Ok(answer) => verbatim(&answer),
                    Err(error) => {
                        let remark = format!("the leader of the group does not answer: {error}");
                        Reply::refuse(ResponseCode::ServiceNotAvailable, remark)
                    }
                };
                connection.reply(&request, &reply);
            }
            drop(room);
        });
    }
}

/// Whether only the leader can handle `request`. Other requests for the leader come to it
/// by the route of the clients.
fn is_for_leader(request: &Frame) -> bool {
    let code = request.request_code();
    if code == RequestCode::ChangeGroupMembers {
        // The last known leader can be among the lost members.
        return request.header::<ChangeMembersHeader>().is_ok_and(|change| change.lost.is_none());
    }
    matches!(
        code,
        RequestCode::SendMessage
            | RequestCode::SendMessageV2
            | RequestCode::SendBatchMessage
            | RequestCode::ConsumerSendMsgBack
            | RequestCode::EndTransaction
            | RequestCode::UpdateConsumerOffset
            | RequestCode::AckMessage
            | RequestCode::BatchAckMessage
            | RequestCode::ChangeInvisibleTime
            | RequestCode::RecallMessage
            | RequestCode::UpdateAndCreateAclConfig
            | RequestCode::DeleteAclConfig
            | RequestCode::UpdateGlobalWhiteAddrsConfig
            | RequestCode::TransferLeader
    )
}

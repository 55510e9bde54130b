//! Planned changes of the leader and of the members of a group of brokers (request codes 51005 and
//! 51010).

use std::time::Duration;

use tokio::time::Instant;

use super::Admin;
use rmq_client::error::{ClientError, Result, unreadable};
use rmq_protocol::frame::Request;
use rmq_protocol::headers::members::{
    ChangeMembersHeader, ChangeMembersResponseHeader, TransferLeaderHeader,
    TransferLeaderResponseHeader,
};
use rmq_protocol::names::BrokerName;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::ext::Header;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::CallError;

/// How long a request is repeated while the group has no leader. A failover takes up to 4 s.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause between two attempts.
const PAUSE: Duration = Duration::from_millis(100);

impl Admin {
    /// Lets `to` lead `group`, or its most complete follower. Returns the new leader.
    pub async fn transfer_leader(&self, group: &BrokerName, to: Option<&str>) -> Result<String> {
        let header = TransferLeaderHeader { transferee_id: to.map(str::to_owned) };
        let code = RequestCode::TransferLeader;
        let response: TransferLeaderResponseHeader = self.ask_leader(group, code, &header).await?;
        Ok(response.leader)
    }

    /// Adds a member to `group` or removes one. If the change takes longer, the response says so, and
    /// this must be called again.
    #[doc(hidden)]
    pub async fn change_members(
        &self,
        group: &BrokerName,
        change: &ChangeMembersHeader,
    ) -> Result<ChangeMembersResponseHeader> {
        self.ask_leader(group, RequestCode::ChangeGroupMembers, change).await
    }

    /// Tells the member at `address` not to wait for the members `lost` after a power cut.
    #[doc(hidden)]
    pub async fn declare_lost(&self, address: &str, lost: &[String]) -> Result<()> {
        let header = ChangeMembersHeader { lost: Some(lost.join(",")), ..Default::default() };
        let request = Request::with_header(RequestCode::ChangeGroupMembers, &header);
        self.session().ask(address, None, &request).await.map(drop)
    }

    /// Sends a request to the leader of `group`, and repeats it while the group elects one.
    async fn ask_leader<'h, A: for<'a> Header<'a>>(
        &self,
        group: &BrokerName,
        code: RequestCode,
        header: &impl Header<'h>,
    ) -> Result<A> {
        let deadline = Instant::now() + ELECTION_TIMEOUT;
        loop {
            match self.ask_any_member(group, code, header).await {
                Err(
                    ClientError::Broker { code: ResponseCode::ServiceNotAvailable, .. }
                    | ClientError::Remoting(CallError::Connect { .. }),
                ) if Instant::now() < deadline => {}
                result => return result,
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn ask_any_member<'h, A: for<'a> Header<'a>>(
        &self,
        group: &BrokerName,
        code: RequestCode,
        header: &impl Header<'h>,
    ) -> Result<A> {
        // Each member passes the request on to the leader, so the group may lack a master.
        let members = self.for_auxiliary_query().view().await?.named(group).present();
        let address = members.first().map(|member| &member.address);
        let address = address.ok_or_else(|| ClientError::NoBroker { broker: group.clone() })?;
        let response =
            self.session().ask(address, Some(group), &Request::with_header(code, header)).await?;
        response.header().map_err(unreadable(code, address))
    }
}

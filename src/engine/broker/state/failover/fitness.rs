//! Asks other members whether they could serve as the leader.

use super::GroupPlace;
use rmq_consensus::transport::for_broker;
use rmq_protocol::frame::Request;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_util::tasks::join_all;

/// Request code, sent with [`for_broker`].
pub const ASK_FIT: i32 = 51_140;

impl GroupPlace {
    /// If this member leads: the followers that are `wanted`, in sync and able to serve. If a
    /// follower is in sync but unable to serve, also returns the reason.
    pub(crate) async fn fit_followers(
        &self,
        wanted: impl Fn(u64) -> bool,
    ) -> (Vec<u64>, Option<String>) {
        let mut members = self.member.members();
        members.retain(|id, _| {
            wanted(*id) && self.member.most_complete_follower(Some(&[*id])).is_some()
        });

        let obstacles = join_all(members.values().map(|address| self.obstacle_of(address))).await;
        let mut fit = Vec::new();
        let mut reason = None;
        for (id, obstacle) in members.into_keys().zip(obstacles) {
            match obstacle {
                None => fit.push(id),
                Some(obstacle) => reason = Some(format!("n{id} cannot lead now: {obstacle}")),
            }
        }
        (fit, reason)
    }

    /// Why the member at `address` cannot lead; `None` if it can.
    async fn obstacle_of(&self, address: &str) -> Option<String> {
        let request = for_broker(&Request::of(RequestCode::Other(ASK_FIT)));
        match self.keys.client().call(address, &request, self.member.timing.response()).await {
            Ok(response) if response.response_code() != ResponseCode::ServiceNotAvailable => None,
            Ok(response) => Some(response.remark.as_deref().unwrap_or_default().to_owned()),
            Err(error) => Some(error.to_string()),
        }
    }
}

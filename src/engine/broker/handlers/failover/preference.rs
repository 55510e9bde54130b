//! Transfers the leadership to a better member: to any member that can store messages if the leader cannot,
//! or to a member in `preferredLeaderId` that can.

use std::sync::Arc;
use std::time::Duration;

use crate::Broker;
use crate::config::rules::member_id;
use crate::state::failover::GroupPlace;
use rmq_protocol::frame::Response;
use rmq_protocol::request::responses::ResponseCode;
use rmq_store::Store;

/// Time between checks whether another member should lead.
const PERIOD: Duration = Duration::from_secs(1);

/// While this member leads, hands over the leadership if it cannot store messages or is not in
/// `preferredLeaderId`, and a suitable follower exists. Never returns.
pub async fn run(broker: Arc<Broker>, place: GroupPlace) {
    let member = &place.member;
    loop {
        tokio::time::sleep(PERIOD).await;
        let config = broker.config();
        let names = config.preferred_leader_id.as_deref().unwrap_or_default().split(';');
        let preferred: Vec<u64> = names.filter_map(member_id).collect();
        drop(config);

        let is_unfit = obstacle(&broker.store).is_some();
        let is_wanted = preferred.is_empty() || preferred.contains(&member.storage.member);
        if !member.raft.is_leader() || (is_wanted && !is_unfit) {
            continue;
        }

        let (better, _) = place.fit_followers(|id| is_unfit || preferred.contains(&id)).await;
        if better.is_empty() {
            continue;
        }
        let _handover_guard = place.handing_over.lock().await;
        match member.hand_over(Some(&better)).await {
            Ok(next) => tracing::info!(next, is_unfit, "another member has taken over"),
            Err(error) => tracing::warn!(%error, "no other member takes over"),
        }
    }
}

fn obstacle(store: &Store) -> Option<String> {
    store.group_log()?.obstacle().map(|reason| reason.to_string())
}

/// Handles `fitness::ASK_FIT`: succeeds if this member is able to lead.
pub fn handle_fitness_request(place: &GroupPlace, store: &Store) -> Response {
    match obstacle(store).or_else(|| place.member.abstention()) {
        Some(reason) => Response::refuse(ResponseCode::ServiceNotAvailable, reason),
        None => Response::success(),
    }
}

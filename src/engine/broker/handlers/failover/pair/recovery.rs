//! Recovers a group from its last copy, and stops a member that such a recovery has left behind.
//!
//! The last copy gives the group a later number before it becomes the leader. Every request between members
//! and to a witness contains that number, so the old members can no longer change the group. An old member
//! stops permanently when it learns the later number from the survivor, a controller or a name server.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use crate::state::failover::GroupPlace;
use crate::state::failover::pair::Pair;
use rmq_consensus::member::Member;
use rmq_consensus::raft_log::PairIdentity;
use rmq_consensus::types::MemberId;
use rmq_protocol::bodies::pair::recovered_group;

/// Lets the group continue without the members `lost`.
pub fn recover(place: &GroupPlace, lost: BTreeSet<MemberId>) -> io::Result<()> {
    place.member.recover_after(lost, || {
        let Some(pair) = &place.pair else { return Ok(()) };
        let group = recovered_group(pair.group(), rand::random());
        save(&place.member, pair, PairIdentity { group, ..PairIdentity::clone(&pair.identity()) })
    })
}

/// Waits until the group is known to have been recovered without `member`, and then stops it.
pub async fn stop_if_left_behind(member: Arc<Member>, pair: Arc<Pair>) {
    let mut reports = pair.left_behind.subscribe();
    let Ok(Some(source)) = reports.wait_for(Option::is_some).await.map(|source| source.clone())
    else {
        return;
    };
    let identity = PairIdentity { is_left_behind: true, ..PairIdentity::clone(&pair.identity()) };
    let reason = format!("according to {source}, {}", left_behind(&identity.broker_name));
    if let Err(error) = save(&member, &pair, identity) {
        tracing::error!(%error, "this broker cannot save that it was left behind");
    }
    member.dismiss(reason);
}

/// Why a broker of the group `name` does not serve.
pub fn left_behind(name: &str) -> String {
    format!(
        "{name} was recovered without this broker, whose store may have the only copy of acknowledged messages: move the store to a safe place, and give the broker an empty one"
    )
}

fn save(member: &Member, pair: &Pair, identity: PairIdentity) -> io::Result<()> {
    member.storage.raft_log.lock().save_pair(identity.clone())?;
    pair.identity.store(Arc::new(identity));
    Ok(())
}

//! Finds the consumers that a failed member has cut off, and notifies them through all members
//! (`state/failover/cut_off.rs`).

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::Broker;
use crate::state::failover::GroupPlace;
use crate::state::failover::cut_off::CutOff;
use crate::state::online::consumers::Consumers;
use rmq_consensus::transport::for_broker;
use rmq_protocol::frame::{Frame, Request, Response};
use rmq_protocol::names::{ClientId, GroupName};
use rmq_protocol::request::codes::RequestCode;
use rmq_util::tasks::spawn;

/// Request code, sent with [`for_broker`]: asks a member to notify the consumers in the body.
pub const WAKE: i32 = 51_105;
/// Pause between two notifications.
const PAUSE: Duration = Duration::from_millis(100);
/// Timeout for the response of a member.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);
/// Maximum number of consumers in one request.
const BATCH: usize = 10_000;

/// Runs on each member with `groupAddress`. Only a leader has consumers that are cut off.
pub async fn run(broker: Arc<Broker>, place: GroupPlace) {
    loop {
        tokio::time::sleep(PAUSE).await;

        let silent = place.member.silent_members();
        let mut lost = Vec::new();
        if !silent.is_empty() {
            let mut relays = place.cut_off.relays.lock();
            lost.extend(relays.extract_if(|_, member| silent.contains(member)));
        }
        for (connection, _) in lost {
            record_cut_off(&broker.consumers, &place.cut_off, connection);
        }

        for batch in place.cut_off.due(Instant::now()).chunks(BATCH) {
            batch.iter().for_each(|(group, client)| broker.consumers.notify(group, client));
            notify_other_members(&place, batch);
        }
    }
}

/// Records that the clients on a relayed connection are cut off.
pub fn record_cut_off(consumers: &Consumers, cut_off: &CutOff, connection: u64) {
    for (name, client) in consumers.on_connection(connection) {
        if let Some(group) = consumers.connections(&name) {
            cut_off.add((&name, &group), |other| *other == client, Instant::now());
        }
    }
}

fn notify_other_members(place: &GroupPlace, batch: &[(GroupName, ClientId)]) {
    let Ok(body) = serde_json::to_vec(batch) else { return };
    let request = for_broker(&Request::of(RequestCode::Other(WAKE)).with_body(body));
    let local_id = place.member.storage.member;
    let silent = place.member.silent_members();

    for (member, address) in place.member.members() {
        if member != local_id && !silent.contains(&member) {
            let client = place.keys.client();
            let request = request.clone();
            // A failure is ignored, because the next round repeats the request.
            spawn(async move { drop(client.call(&address, &request, REQUEST_TIMEOUT).await) });
        }
    }
}

/// Handles [`WAKE`].
pub fn handle_wake_request(consumers: &Consumers, request: &Frame) -> Response {
    let clients: Vec<(GroupName, ClientId)> =
        serde_json::from_slice(request.body()).unwrap_or_default();
    clients.iter().for_each(|(group, client)| consumers.notify(group, client));
    Response::success()
}

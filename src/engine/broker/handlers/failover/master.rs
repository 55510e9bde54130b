//! Finds out at which address the leader serves clients, and admits the connections that other members
//! relay to it.

use std::future::pending;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::Broker;
use crate::config::keys::BrokerConfig;
use crate::state::failover::{GroupPlace, Master};
use rmq_consensus::leader::Leadership;
use rmq_consensus::transport::{CLIENT_ADDRESS, for_broker};
use rmq_consensus::types::MemberId;
use rmq_protocol::frame::{Frame, Request, Response};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;

/// Request code, sent with [`for_broker`]: asks the leader for its address. The leader responds once it serves.
const ASK_MASTER: i32 = 51_102;
/// Request code on the port for clients: all further requests are those of the named client.
pub const BEGIN_RELAY: i32 = 51_103;
/// Field of [`BEGIN_RELAY`] with the number of the member that relays.
pub const RELAYING_MEMBER: &str = "member";
/// Request code on a relayed connection: the client has left.
pub const END_RELAY: i32 = 51_104;
/// Request code on a relayed connection: the client has all responses, and moves to another member.
pub const MOVE_RELAY: i32 = 51_106;
/// Shortest and longest pause before the leader is asked again.
const MIN_PAUSE: Duration = Duration::from_millis(2);
const MAX_PAUSE: Duration = Duration::from_millis(500);

/// Keeps [`GroupPlace::master`] up to date.
pub async fn watch(broker: Arc<Broker>, place: GroupPlace) {
    let mut leadership = place.leadership.clone();
    let mut roles = broker.live_config.changes();
    // The term and the leader for which the published address is valid.
    let mut resolved = None;
    loop {
        let Leadership { term, leader, .. } = *leadership.borrow_and_update();
        roles.mark_unchanged();

        let remote_leader = leader.filter(|leader| *leader != place.member.storage.member);
        if remote_leader.is_none() || resolved != Some((term, remote_leader)) {
            let serves = leader.is_some() && remote_leader.is_none() && !broker.config().is_slave();
            publish(&place, if serves { Master::Here } else { Master::Unknown });
            resolved = None;
        }

        let resolving = async {
            if let Some(leader) = remote_leader
                && resolved.is_none()
            {
                let address = address_of(&place, leader).await;
                publish(&place, Master::At(address.into()));
                resolved = Some((term, remote_leader));
            }
            // This future never ends, so only a change of the role or the leader starts the next
            // round.
            pending::<()>().await;
        };
        tokio::select! {
            () = resolving => {}
            _ = roles.changed() => {}
            changed = leadership.changed() => if changed.is_err() { return },
        }
    }
}

fn publish(place: &GroupPlace, new: Master) {
    let old = place.master.borrow().clone();
    if old == new {
        return;
    }

    let mut history = place.history.lock();
    if old != Master::Unknown {
        history.known_until = Some(Instant::now());
    }
    if old == Master::Here {
        history.led_until = Some(Instant::now());
    }
    drop(history);

    if new != Master::Unknown {
        place.member.end_recovery();
    }
    place.master.send_replace(new);
}

/// Requests the client address of `leader`, and retries until that succeeds.
async fn address_of(place: &GroupPlace, leader: MemberId) -> String {
    let request = for_broker(&Request::of(RequestCode::Other(ASK_MASTER)));
    let mut pause = MIN_PAUSE;
    loop {
        tokio::time::sleep(pause).await;
        pause = (pause * 5 / 4).min(MAX_PAUSE);

        let Some(peer) = place.member.members().remove(&leader) else { continue };
        let Ok(response) =
            place.keys.client().call(&peer, &request, place.member.timing.response()).await
        else {
            continue;
        };

        if response.response_code() == ResponseCode::Success
            && let Ok(address) = String::from_utf8(response.body().to_vec())
        {
            return address;
        }
    }
}

/// Handles the request for the leader's address; `None` for any other request.
pub fn handle_address_request(
    place: &GroupPlace,
    config: &BrokerConfig,
    request: &Frame,
) -> Option<Response> {
    if request.code != ASK_MASTER {
        return None;
    }
    if config.is_slave() {
        return Some(Response::refuse(
            ResponseCode::ServiceNotAvailable,
            "this member does not serve",
        ));
    }

    // The requesting member may have restarted, and lost the progress that it kept in memory.
    place.changes.record_progress(|changed| changed.is_whole = true);
    Some(Response::with_body(config.broker_address()))
}

/// Handles [`BEGIN_RELAY`].
pub fn begin_relay(
    place: &GroupPlace,
    connection: &Connection,
    request: &Frame,
) -> Result<Response, Response> {
    let refuse = |reason: String| Response::refuse(ResponseCode::NoPermission, reason);
    place.addresses.admit(&place.keys, request, connection.peer().ip()).map_err(refuse)?;

    let client = request.fields().get(CLIENT_ADDRESS)?.and_then(|address| address.parse().ok());
    connection
        .relay_for(client.ok_or_else(|| refuse("the address of the client is missing".into()))?);
    if let Some(member) = request.fields().get(RELAYING_MEMBER)?.and_then(|id| id.parse().ok()) {
        place.cut_off.relays.lock().insert(connection.id(), member);
    }
    Ok(Response::success())
}

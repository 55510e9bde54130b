//! Answers the commands of `mqadmin` for controllers. The member `nN` has the id N + 1 there.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::registry::{BrokerRegistry, GroupView};
use super::{ControllerSettings, ControllerState, failed};
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::five::controller::{Replica, SyncState, SyncStates};
use rmq_protocol::bodies::pair::OperatorRequest;
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::headers::five::{
    ControllersResponseHeader, ElectMasterHeader, ElectMasterResponseHeader, ForgetBrokersHeader,
};
use rmq_protocol::names::BrokerName;
use rmq_protocol::request::controller::{ELECTION_FAILED, NOT_FORGOTTEN, UNKNOWN_NAME};
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;
use rmq_util::tasks::spawn_blocking;

/// Time within which a leader must carry out an operator request. `mqadmin` waits for 3 s.
const OPERATOR_TIMEOUT: Duration = Duration::from_millis(2700);
/// Pause between two checks whether the request is carried out.
const PAUSE: Duration = Duration::from_millis(20);

/// Controllers have no leader, so each names itself.
pub fn controllers(settings: &ControllerSettings, connection: &Connection) -> Response {
    let entry = settings.peers.iter().find(|(id, _)| *id == settings.own_id);
    let address =
        entry.map_or_else(|| connection.local().to_string(), |(_, address)| address.clone());
    let peers = match &settings.peers[..] {
        [] => format!("{}:{address};", settings.own_id),
        all => all.iter().map(|(id, address)| format!("{id}:{address};")).collect(),
    };
    Response::with_header(&ControllersResponseHeader {
        group: settings.group.clone(),
        leader_id: Some(settings.own_id.clone()),
        leader_address: Some(address),
        is_leader: true,
        peers: Some(peers),
    })
}

/// Leaves unknown names out.
pub fn sync_states(registry: &BrokerRegistry, request: &Frame) -> Result<Response, Response> {
    let mut states = SyncStates::default();
    for name in Vec::<BrokerName>::decode(request.body())? {
        if let Some(view) = registry.view(&name) {
            states.replicas_info_table.insert(name.clone(), sync_state(&name, &view));
        }
    }
    Ok(Response::with_body(states.encode()))
}

fn sync_state(name: &BrokerName, view: &GroupView) -> SyncState {
    let leader = view.leader.and_then(|leader| view.members.get(&leader));
    let mut state = SyncState {
        master_address: leader.map(|leader| leader.address.clone()),
        master_broker_id: view.leader.map(broker_id),
        master_epoch: view.leading.as_ref().map_or(0, |leading| leading.epoch),
        sync_state_set_epoch: view.changes,
        ..SyncState::default()
    };

    for (id, member) in &view.members {
        let replica = Replica {
            alive: member.is_running,
            broker_address: member.address.clone(),
            broker_id: broker_id(*id),
            broker_name: name.clone(),
        };
        if view.leading.as_ref().is_some_and(|leading| leading.in_sync.contains(id)) {
            state.in_sync_replicas.push(replica)
        } else {
            state.not_in_sync_replicas.push(replica)
        }
    }
    state
}

/// Asks the leader to hand over to the broker in `header`, and waits until that broker leads.
/// Refuses if the group has no leader, or if the broker is not in sync.
pub async fn elect(
    state: Arc<ControllerState>,
    header: ElectMasterHeader,
) -> Result<Response, Response> {
    let ElectMasterHeader { broker_name: name, broker_id: id, .. } = header;
    let view = known(&state.registry, &name)?;
    let refuse = |remark: String| refusal(ELECTION_FAILED, remark);
    if view.leader.is_none() {
        return Err(refuse(format!(
            "{name} has no master; if the broker with the newest messages is lost, run `rmq cluster recover {name}`"
        )));
    }

    let in_sync = view.leading.map(|leading| leading.in_sync).unwrap_or_default();
    let next = in_sync.into_iter().find(|member| broker_id(*member) == id);
    let next = next.ok_or_else(|| refuse(format!("{name} has no broker {id} that is in sync")))?;

    let view = until(&state.registry, &name, OperatorRequest::HandOver(next), |view| {
        view.leader == Some(next)
    });
    let view = view.await.ok_or_else(|| {
        refuse(format!("broker {id} has not taken over in time; see the log of the master"))
    })?;

    let elected = sync_state(&name, &view);
    let reply = Response::with_header(&ElectMasterResponseHeader {
        master_broker_id: elected.master_broker_id,
        master_address: elected.master_address.unwrap_or_default(),
        master_epoch: elected.master_epoch,
        sync_state_set_epoch: elected.sync_state_set_epoch,
    });
    let ids = Vec::from_iter(elected.in_sync_replicas.iter().map(|replica| replica.broker_id));
    let body = serde_json::json!({ "syncStateSet": ids }).to_string();
    Ok(Response { body: body.into(), ..reply })
}

/// With ids, asks the leader to remove these members. Without, forgets a name whose brokers have stopped.
pub async fn forget(
    state: Arc<ControllerState>,
    header: ForgetBrokersHeader,
) -> Result<Response, Response> {
    let name = header.broker_name;
    let refuse = |remark: String| refusal(NOT_FORGOTTEN, remark);
    let Some(ids) = header.ids.filter(|ids| !ids.is_empty()) else {
        let view = state.registry.view(&name);
        if view.is_none() && state.witnesses.of(&name).is_none() {
            return Err(unknown(&name));
        }
        if view.is_some_and(|view| view.members.values().any(|member| member.is_running)) {
            return Err(refuse(format!("members of {name} are running; stop them first")));
        }

        state.registry.forget(&name);
        let removed = spawn_blocking(move || state.witnesses.remove(&name)).await;
        let removed = removed.map_err(|error| failed(error.to_string()))?;
        return removed.map(|()| Response::success()).map_err(|error| failed(error.to_string()));
    };

    let view = known(&state.registry, &name)?;
    let mut members = Vec::new();
    for id in ids.split_terminator(';') {
        match view.members.iter().find(|(member, _)| id.parse() == Ok(broker_id(**member))) {
            Some((member, known)) if !known.is_running => members.push(*member),
            Some((member, _)) => {
                return Err(refuse(format!(
                    "broker {id} is running; stop it, or run `rmq cluster node remove {name} n{member}`"
                )));
            }
            None => return Err(refuse(format!("{name} has no broker `{id}`"))),
        }
    }

    let are_gone = |view: &GroupView| members.iter().all(|id| !view.members.contains_key(id));
    match until(&state.registry, &name, OperatorRequest::Remove(members.clone()), are_gone).await {
        Some(_) => Ok(Response::success()),
        None => Err(refuse(format!("no master of {name} has removed them in time; see its log"))),
    }
}

/// Forwards `request` to the leader unless it `is_fulfilled` already, and waits until it is fulfilled.
/// Returns `None` after the timeout.
async fn until(
    registry: &BrokerRegistry,
    name: &str,
    request: OperatorRequest,
    is_fulfilled: impl Fn(&GroupView) -> bool,
) -> Option<GroupView> {
    let end = Instant::now() + OPERATOR_TIMEOUT;
    let mut unsent = Some(request);
    while Instant::now() < end {
        if let Some(view) = registry.view(name).filter(&is_fulfilled) {
            return Some(view);
        }
        if let Some(request) = unsent.take() {
            registry.forward(name, request, end);
        }
        tokio::time::sleep(PAUSE).await;
    }
    None
}

fn known(registry: &BrokerRegistry, name: &str) -> Result<GroupView, Response> {
    registry.view(name).ok_or_else(|| unknown(name))
}

fn unknown(name: &str) -> Response {
    refusal(UNKNOWN_NAME, format!("no broker with the name {name} has announced itself here"))
}

fn refusal(code: i32, remark: String) -> Response {
    Response::refuse(ResponseCode::Unknown(code), remark)
}

fn broker_id(member: u64) -> i64 {
    i64::try_from(member).unwrap_or(i64::MAX).saturating_add(1)
}

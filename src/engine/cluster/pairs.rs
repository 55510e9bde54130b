//! Turns the masters and slaves of a local cluster into pairs that fail over. Each name server is then a
//! controller too.

use std::time::Duration;

use super::shape::invalid;
use super::slots::NodeSlot;
use super::spec::{PlanError, Spec, Topology};
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::five::controller::SyncStates;
use rmq_protocol::frame::Request;
use rmq_protocol::names::BrokerName;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::controller::GET_SYNC_STATES;
use rmq_remoting::client::Client;

/// The setting of the cluster that `--failover` stands for.
pub const CONTROLLER_MODE: &str = "enableControllerMode";

pub(super) fn is_on(value: Option<&str>) -> bool {
    value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

impl Spec {
    /// Whether any broker is in controller mode.
    pub(super) fn has_controllers(&self) -> bool {
        self.has_switch(CONTROLLER_MODE)
    }

    /// Whether brokers elect their master.
    pub fn has_failover(&self) -> bool {
        self.topology == Topology::Group
            || self.has_controllers()
            || self.has_switch("enableDLegerCommitLog")
    }

    fn has_switch(&self, switch: &str) -> bool {
        let mut keys = self.conf.iter().flat_map(|file| &file.keys).chain(&self.settings);
        keys.any(|(key, value)| key == switch && is_on(Some(value)))
    }

    /// The port of the controller in the name server with this index. One name server on 9876 has
    /// Apache's 9878.
    pub(super) fn controller_port(&self, index: usize) -> Option<u16> {
        u16::try_from(usize::from(self.namesrv_port) + self.namesrvs + 1 + index).ok()
    }

    /// With `--failover`, removes the fixed ids, so that each failover group assigns them. A broker
    /// whose file already has a role and an id keeps both there, because they show which store is newer.
    pub(super) fn pair_up(&self, slots: &mut [NodeSlot]) -> Result<(), PlanError> {
        if !is_on(self.setting(CONTROLLER_MODE)) {
            return Ok(());
        }
        if self.topology == Topology::Group {
            return Err(invalid("the topology", "one with slaves for --failover", "dledger"));
        }
        for at in 0..slots.len() {
            let name = &slots[at].broker_name;
            let copies = slots.iter().filter(|slot| slot.broker_name == *name).count();
            if copies < 2 {
                return Err(invalid("--copies", "at least 2 with --failover", "1"));
            }
            // The master of the topology leads first.
            let priority = slots[at].broker_id.take().unwrap_or(0);
            slots[at].keys.push(("brokerElectionPriority".to_owned(), priority.to_string()));
            if copies > 2 {
                slots[at].keys.push(("totalReplicas".to_owned(), copies.to_string()));
            }
        }
        Ok(())
    }
}

/// Returns why the broker at `address` cannot become the master of the failover group `name`, or
/// `None` if it can.
pub(super) async fn sync_gap(
    client: &Client,
    controller: &str,
    name: &str,
    address: &str,
    timeout: Duration,
) -> Option<String> {
    let names = vec![BrokerName::from(name)];
    let request = Request::of(RequestCode::Other(GET_SYNC_STATES)).with_body(names.encode());
    let states = match client.call(controller, &request, timeout).await {
        Ok(response) => SyncStates::decode(response.body()),
        Err(error) => return Some(error.to_string()),
    };
    let states = match states {
        Ok(states) => states.replicas_info_table,
        Err(error) => return Some(format!("{controller} answers {error}")),
    };
    let mut in_sync = states.values().flat_map(|state| &state.in_sync_replicas);
    let is_in_sync = in_sync.any(|replica| replica.broker_address == address);
    if is_in_sync { None } else { Some(format!("it has not caught up with the master of {name}")) }
}

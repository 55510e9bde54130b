//! Starts replication: a master listens for slaves, and a slave copies the log of its master.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use crate::Broker;
use crate::config::keys::BrokerConfig;
use crate::config::start_error::{REPLICATION_PORT, StartError, listen_address, not_bound};
use rmq_replication::admission::Admission;
use rmq_replication::master::{Master, MasterSettings};
use rmq_replication::slave;
use rmq_replication::slave::SlaveSettings;
use rmq_util::addresses::Ends;

/// Listens for slaves. Returns `None` if this broker is a slave itself, or
/// belongs to a group.
pub fn listen(broker: &Arc<Broker>, config: &BrokerConfig) -> Result<Option<Master>, StartError> {
    if config.is_slave() || config.enable_dleger_commit_log {
        return Ok(None);
    }

    let address = listen_address(config, config.ha_listen_port)?;
    let settings = {
        let broker = broker.clone();
        move || master_settings(&broker.config())
    };
    let store = broker.store.clone();
    let acknowledged = broker.acknowledged.clone();
    let admission = {
        let broker = broker.clone();
        move |ends| admission(&broker, ends)
    };

    let bound = Master::bind(address, store, acknowledged, settings, admission);
    bound.map(Some).map_err(|source| not_bound(REPLICATION_PORT, address, source))
}

/// Whether the slave at the other end of a connection may copy the log, and whether it must sign.
fn admission(broker: &Broker, ends: Ends) -> Admission {
    let peer = ends.peer.ip().to_canonical();
    let list = &broker.config().slave_allow_list.clone();
    match (list, broker.acl.clone()) {
        (Some(list), _) if list.contains(peer) => Admission::Free,
        (None, Some(acl)) if acl.is_white_listed(peer) => Admission::Free,
        (_, Some(acl)) => Admission::Signed(Box::new(move |signature| acl.check_slave(signature))),
        (Some(_), None) => {
            Admission::Refused("the address of the slave is not in slaveAllowList".to_owned())
        }
        // This port has no TLS.
        (None, None) if broker.tls.demands_certificates() => Admission::Refused(format!(
            "clients of this master need a certificate, so a slave needs an account or \
             slaveAllowList={peer}"
        )),
        (None, None) if broker.gate.knows(ends) => Admission::Free,
        (None, None) => Admission::Refused(broker.gate.refuse(peer)),
    }
}

fn master_settings(config: &BrokerConfig) -> MasterSettings {
    MasterSettings {
        heartbeat: ms(config.ha_send_heartbeat_interval),
        housekeeping: ms(config.ha_housekeeping_interval),
        batch: usize::try_from(config.ha_transfer_batch_size).unwrap_or_default().max(1),
    }
}

/// Returns a function that copies the master's log until `stop` is true or its sender is dropped.
/// The function blocks, so it needs its own thread.
pub fn following(broker: &Broker, stop: watch::Receiver<bool>) -> impl FnOnce() + Send + 'static {
    let config = broker.config();
    let settings = SlaveSettings {
        heartbeat: ms(config.ha_send_heartbeat_interval),
        housekeeping: ms(config.ha_housekeeping_interval),
    };
    let store = broker.store.clone();
    let master = broker.registration.ha_master();
    let acl = broker.acl.clone();
    let acknowledged = broker.acknowledged.clone();

    move || {
        // Called for each connection, because the accounts may have changed.
        let account = move || acl.as_ref().and_then(|acl| acl.own_credentials());
        if let Err(error) =
            slave::follow_recorded(&store, master, settings, (&account, &acknowledged.master), stop)
        {
            tracing::error!(%error, "this slave cannot follow its master");
        }
    }
}

fn ms(ms: i32) -> Duration {
    Duration::from_millis(ms.max(1).unsigned_abs().into())
}

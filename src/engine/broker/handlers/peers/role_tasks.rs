//! The tasks that depend on the role of the broker: a master delivers delayed messages and checks
//! transactions, a slave copies the tables of its master.

use std::sync::Arc;

use tokio::sync::watch;
use tokio::task::JoinSet;

use super::{replicate, slave_sync};
use crate::Broker;
use crate::handlers::timers::delay_delivery;
use crate::handlers::transactions::check;
use crate::operations::{lite, state_logs};
use rmq_util::tasks::{boxed, spawn_blocking};

/// The running tasks of one role.
pub struct RoleTasks {
    /// They complete their current step after `stop` was set.
    tasks: JoinSet<()>,
    stop: watch::Sender<bool>,
}

impl RoleTasks {
    /// Starts the tasks of the role that `broker` has now.
    pub fn start(broker: &Arc<Broker>) -> Self {
        let stop = watch::Sender::new(false);
        let mut tasks = JoinSet::new();
        let config = broker.config();
        if config.is_slave() {
            // The log of a group is not copied from a master.
            if !config.enable_dleger_commit_log {
                tasks.spawn_blocking(replicate::following(broker, stop.subscribe()));
            }
            tasks.spawn(boxed(slave_sync::run(broker.clone(), stop.subscribe())));
        } else {
            tasks.spawn(boxed(delay_delivery::run(broker.clone(), stop.subscribe())));
            tasks.spawn(boxed(check::run(broker.clone(), stop.subscribe())));
            tasks.spawn(boxed(keep_progress(broker.clone(), stop.subscribe())));
        }
        Self { tasks, stop }
    }

    /// Stops the tasks, and waits until they have ended.
    pub async fn stop(&mut self) {
        self.stop.send_replace(true);
        while self.tasks.join_next().await.is_some() {}
    }
}

/// Follows the lite topics and saves the state logs until `stop` is true.
async fn keep_progress(broker: Arc<Broker>, stop: watch::Receiver<bool>) {
    tokio::join!(
        lite::upkeep::run(broker.clone(), stop.clone()),
        state_logs::save_regularly(&broker, stop)
    );
    // A panic is already reported.
    drop(spawn_blocking(move || state_logs::close(&broker)).await);
}

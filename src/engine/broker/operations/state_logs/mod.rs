//! The registry of the state that a master appends to the commit log as state records.
//!
//! A state record follows the records that it refers to, so it is never ahead of the log, and every
//! copy of the log has it at once. Invariant: a missing state record can repeat messages, and skips
//! none.
//!
//! Each event iterates over [`STATE_LOGS`]. A request whose response depends on one state log calls
//! the `save` of its module. To add a state log, give it a [`notes::StateLogQueue`], implement
//! [`StateLog`], and let the scenario of `tests/engine/broker/state_logs.rs` write its records. The
//! functions block on disk I/O.

pub mod backlogs;
pub mod cursors;
mod filters;
pub mod losses;
pub mod marks;
pub mod moves;
mod records;
pub mod subscriptions;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use self::records::MissingRecord;
use crate::Broker;
use rmq_protocol::names::PhysicalOffset;
use rmq_util::tasks::spawn_blocking;

/// Pause between two saves.
const PERIOD: Duration = Duration::from_secs(1);

/// The losses are first: they count by the progress that the others forget, and a copy must get them
/// before the progress that passes them. Cursors and backlogs are newer than the moves of their groups. Filters
/// and marks refer to the offsets that the progress sets.
const STATE_LOGS: [&dyn StateLog; 7] = [
    &losses::Losses,
    &moves::Moves,
    &cursors::Cursors,
    &backlogs::Backlogs,
    &filters::Filters,
    &marks::Marks,
    &subscriptions::Subscriptions,
];

/// The events that a state log handles. No method has a default, so that no event is forgotten.
trait StateLog {
    /// On a new master: loads the state from the readable state records. Fails if any are missing.
    fn load(&self, broker: &Broker) -> Result<(), MissingRecord>;

    /// Makes the state safe after [`StateLog::load`] has failed. Returns the consequence for the log.
    fn fall_back(&self, broker: &Broker) -> &'static str;

    /// On a master: appends the changes. A failure is logged, and the next call tries again.
    fn save(&self, broker: &Broker);

    /// Like [`StateLog::save`], before a planned change of the leader.
    fn hand_over(&self, broker: &Broker);

    /// The broker is no longer the master.
    fn close(&self, broker: &Broker);

    /// On a slave that may delete a log file: reads the state records that it would need as a master.
    fn follow(&self, broker: &Broker);

    /// Messages are about to be deleted or purged, and the log will begin at `log_start`. A full disk must
    /// not prevent that, so a failure is only logged.
    fn before_deletion(&self, broker: &Broker, log_start: PhysicalOffset);

    /// The offsets in `topics` are about to be deleted.
    fn forget_topics(&self, broker: &Broker, topics: &BTreeSet<&str>);

    /// The offsets of `group` are about to be deleted.
    fn forget_group(&self, broker: &Broker, group: &str);
}

/// For a new master, before it serves consumers.
pub fn load(broker: &Broker) {
    for state_log in STATE_LOGS {
        load_one(broker, state_log);
    }
}

/// For a master that has got an older ledger from its slave.
pub fn reload_losses(broker: &Broker) {
    load_one(broker, &losses::Losses);
}

fn load_one(broker: &Broker, state_log: &dyn StateLog) {
    if let Err(cause) = state_log.load(broker) {
        let consequence = state_log.fall_back(broker);
        tracing::warn!(%cause, "notes are missing, so {consequence}");
    }
}

/// On a master: saves until `stop` is true, and then stops the deliveries. Does not block.
pub async fn save_regularly(broker: &Arc<Broker>, mut stop: watch::Receiver<bool>) {
    while tokio::time::timeout(PERIOD, stop.wait_for(|stop| *stop)).await.is_err() {
        let broker = broker.clone();
        // A panic is already reported.
        drop(spawn_blocking(move || save(&broker)).await);
    }
    broker.pops.is_ready.send_replace(false);
}

fn save(broker: &Broker) {
    for state_log in STATE_LOGS {
        state_log.save(broker);
    }
}

pub fn hand_over(broker: &Broker) {
    for state_log in STATE_LOGS {
        state_log.hand_over(broker);
    }
}

/// Saves for the last time, and drops the state that only a master has.
pub fn close(broker: &Broker) {
    save(broker);
    for state_log in STATE_LOGS {
        state_log.close(broker);
    }
}

pub fn follow(broker: &Broker) {
    for state_log in STATE_LOGS {
        state_log.follow(broker);
    }
}

pub fn before_deletion(broker: &Broker, log_start: PhysicalOffset) {
    for state_log in STATE_LOGS {
        state_log.before_deletion(broker, log_start);
    }
}

pub fn forget_topics(broker: &Broker, topics: &BTreeSet<&str>) {
    for state_log in STATE_LOGS {
        state_log.forget_topics(broker, topics);
    }
}

pub fn forget_group(broker: &Broker, group: &str) {
    for state_log in STATE_LOGS {
        state_log.forget_group(broker, group);
    }
}

//! Keeps messages that wait longer than their log file exists.

use super::Timers;
use super::deliver::State;
use crate::engine::broker::Broker;
use crate::engine::broker::operations::{lifecycle, rescue};
use crate::engine::protocol::names::PhysicalOffset;

impl Timers {
    /// Rescues the timer, delayed and half messages that wait before `end` in the log. Returns
    /// whether the log may be deleted up to there. Blocks.
    pub fn keep_before(&self, end: PhysicalOffset) -> bool {
        // Cleaning can begin while the broker starts.
        let Some(broker) = self.broker.get().and_then(std::sync::Weak::upgrade) else {
            return false;
        };
        // The log may have the only record of where a new group has started.
        lifecycle::save_offsets(&broker);
        let state = self.state.lock();
        rescue::before_deletion(&broker, state.as_ref(), end).unwrap_or_else(|error| {
            tracing::warn!(%error, "a log file stays, because waiting messages cannot be rescued");
            false
        })
    }

    /// Appends the rescued messages to the log without waiting for the next round of deliveries.
    /// Only for a master. A failure is reported by that round. Blocks.
    pub(in crate::engine::broker) fn restore_now(&self, broker: &Broker) {
        if !broker.store.rescued().is_empty() {
            let mut state = self.state.lock();
            drop(rescue::restore(broker, state.get_or_insert_with(|| State::load(broker))));
        }
    }
}

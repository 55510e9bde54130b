//! Passes the events of the store to the state of the broker.

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock, Weak};

use bytes::Bytes;

use crate::Broker;
use crate::operations::policies::{keeping, purge};
use crate::operations::state_logs;
use crate::state::catalog::new_topics::NewTopics;
use crate::state::pop::Pops;
use crate::state::timers::Timers;
use crate::state::timers::levels::Delay;
use crate::state::waiting::long_poll::Wakeups;
use crate::stats::Stats;
use rmq_protocol::names::PhysicalOffset;
use rmq_store::{Arrival, ArrivalListener, Arrivals, Spared};

/// Notified by the store when messages become readable.
#[derive(Clone)]
pub(super) struct Listener {
    pub is_sync_master: bool,
    pub broker: Arc<OnceLock<Weak<Broker>>>,
    pub wakeups: Wakeups,
    pub delay: Arc<Delay>,
    pub timers: Arc<Timers>,
    pub pops: Arc<Pops>,
    /// On a slave only: notified of messages that were copied from the master.
    pub copies: Option<(Arc<NewTopics>, Arc<Stats>)>,
}

impl ArrivalListener for Listener {
    fn arrived(&self, arrivals: &[Arrivals], records: &dyn Fn(&Arrival) -> Option<Bytes>) {
        // Wakes the held pulls, the delivery of delayed and timer messages, and the waiting POP
        // requests.
        self.wakeups.arrived(arrivals, records);
        self.delay.arrived(arrivals);
        self.timers.arrived(arrivals);
        self.pops.arrived(arrivals);

        if let Some((new_topics, stats)) = &self.copies
            && new_topics.is_slave()
        {
            // A message of an unknown topic makes the slave copy the master's tables at once.
            new_topics.arrived(arrivals);
            for queue in arrivals.iter().map(Arrivals::queue) {
                // The offsets that were copied from the master belong to the deleted topic.
                if queue.has_restarted.swap(false, Ordering::Relaxed)
                    && let Some(broker) = self.broker.get().and_then(Weak::upgrade)
                {
                    broker.offsets.restart_queue(queue.topic(), queue.id());
                }
            }
            let mut messages = 0;
            let mut bytes = 0;
            for arrival in arrivals.iter().flat_map(Arrivals::messages) {
                messages += 1;
                bytes += u64::from(arrival.size);
            }
            stats.copied(messages, bytes);
        }
    }

    fn removing(&self, end: PhysicalOffset, spared: Spared) -> bool {
        // Cleaning can begin while the broker starts.
        let Some(broker) = self.broker.get().and_then(Weak::upgrade) else { return false };
        // A slave that misses a file can never catch up, so only a full disk is more urgent.
        if broker.acknowledged.slaves.any_lacks(end) && !broker.store.is_short_of_room() {
            return false;
        }
        if broker.config().is_slave() {
            state_logs::follow(&broker);
        }
        // The file may have the state record that purges a rescued message. A damaged state record
        // must not fill the disk.
        purge::follow_or_warn(&broker);

        let may_delete = !keeping::holds_log(&broker, end, spared) && self.timers.keep_before(end);
        if may_delete {
            broker.loss_counter().before_cleaning(end);
        }
        may_delete
    }

    fn expects_slave(&self) -> bool {
        self.is_sync_master
    }
}

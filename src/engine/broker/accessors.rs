//! The parts of a [`Broker`] that the process around it, and tests, can reach.

use std::sync::Arc;

use crate::Broker;
use crate::acl::Acl;
use crate::config::live::LiveConfig;
use crate::filter::filters::Filters;
use crate::state::catalog::Topics;
use crate::state::catalog::groups::Groups;
use crate::state::catalog::offsets::Offsets;
use crate::state::online::consumers::Consumers;
use crate::state::online::producers::Producers;
use crate::state::registration::Registration;
use crate::state::timers::Timers;
use crate::state::timers::levels::Delay;
use crate::stats::Stats;
use rmq_remoting::http::HttpService;
use rmq_replication::acknowledged::Acknowledged;
use rmq_store::Store;

impl Broker {
    /// The configuration, and its changes.
    pub fn live_config(&self) -> &LiveConfig {
        &self.live_config
    }

    /// The message store.
    pub fn store(&self) -> &Arc<Store> {
        &self.store
    }

    /// The topics.
    pub fn topics(&self) -> &Topics {
        &self.topics
    }

    /// The settings of consumer groups.
    pub fn groups(&self) -> &Groups {
        &self.groups
    }

    /// The committed offsets of consumer groups.
    pub fn offsets(&self) -> &Offsets {
        &self.offsets
    }

    /// The SQL92 filters of consumer groups.
    pub fn filters(&self) -> &Filters {
        &self.filters
    }

    /// The levels and the delivery progress of delayed messages.
    pub fn delay(&self) -> &Delay {
        &self.delay
    }

    /// The messages that wait for a delivery time.
    pub fn timers(&self) -> &Timers {
        &self.timers
    }

    /// The online consumer groups.
    pub fn consumers(&self) -> &Consumers {
        &self.consumers
    }

    /// The online producer groups.
    pub fn producers(&self) -> &Producers {
        &self.producers
    }

    /// The statistics.
    pub fn stats(&self) -> &Stats {
        &self.stats
    }

    /// The registration with the name servers.
    pub fn registration(&self) -> &Registration {
        &self.registration
    }

    /// The replication progress of the slaves.
    pub fn acknowledged(&self) -> &Acknowledged {
        &self.acknowledged
    }

    /// Access control; `None` if it is off.
    pub fn acl(&self) -> Option<&Arc<Acl>> {
        self.acl.as_ref()
    }

    /// Serves the metrics of `console`, which shares the port of this broker, with those of the broker.
    pub fn add_console(&self, console: Arc<dyn HttpService>) {
        self.console.get_or_init(|| console);
    }
}

//! Begins and ends the time in which a new broker waits for the settings of its cluster.

use std::sync::Arc;
use std::time::Duration;

use crate::handlers::failover::settings::confirm;
use crate::operations::presence;
use crate::{Broker, Phase};
use rmq_util::tasks::spawn_blocking;

/// Longest time for which producers are kept away. Without topics, the broker gets no message of the
/// other masters anyway, so a join that cannot end yet must not keep it from serving.
const WITHOUT_PRODUCERS: Duration = Duration::from_secs(10);

impl Broker {
    /// Call it at the start, with whether a broker has served with this store before. Blocks.
    pub(super) fn begin_join(&self, was_used: bool) {
        let config = self.config();
        let may_lead = !config.is_slave() || config.enable_dleger_commit_log;
        let is_new = !was_used && self.topics.table().file.was_absent();
        self.topics.complete_ages(is_new);
        if !is_new {
            presence::await_members(self);
        }
        if is_new && may_lead && self.config().auto_join_cluster {
            self.topics.set_joining(true);
        }
        self.topics.close_while_joining();
    }

    /// Whether the broker serves, and has yet to get the settings of its cluster.
    pub fn is_joining(&self) -> bool {
        *self.phase.borrow() == Phase::Serving && self.topics.is_joining()
    }

    /// On a master: ends the join.
    pub async fn end_join(self: &Arc<Self>) {
        let broker = self.clone();
        let ending = spawn_blocking(move || {
            broker.topics.set_joining(false);
            // If the change is lost, the next master joins again, which changes nothing.
            drop(confirm(&broker));
        });
        // A panic is already reported.
        drop(ending.await);
    }
}

/// Accepts producers if the join takes too long.
pub(super) async fn limit_wait(broker: Arc<Broker>) {
    if broker.topics.is_joining() {
        tokio::time::sleep(WITHOUT_PRODUCERS).await;
    }
    if broker.topics.is_joining() {
        // A panic is already reported.
        drop(spawn_blocking(move || broker.topics.open_while_joining()).await);
    }
}

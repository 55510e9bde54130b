//! Delays the routes that would lack the master of a failover group, while this group elects one.
//!
//! Clients keep a route for 30 s, and an election takes a fraction of that. The state is in memory only.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::NameServer;
use crate::routes::Routes;
use rmq_protocol::bodies::route::MASTER_ID;
use rmq_protocol::names::BrokerName;

/// Longest time for which routes wait after a master has left. Clients wait 3 s for a route, and a
/// failover group that needs longer has probably lost its majority.
const LONGEST_WAIT: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub struct Elections {
    /// The failover groups whose master has left lately, each with the end of the wait.
    running: Mutex<BTreeMap<BrokerName, Instant>>,
    /// Wakes the waiting requests when a master registers.
    elected: Notify,
}

impl Elections {
    /// Records the failover groups that have lost or got a master since the last call.
    pub fn record(&self, routes: &mut Routes, now: Instant) {
        let mut running = self.running.lock();
        running
            .extend(routes.take_lost_leaders().into_iter().map(|name| (name, now + LONGEST_WAIT)));

        let before = running.len();
        running.retain(|name, end| {
            let members = routes.members_of(name);
            *end > now && !members.is_empty() && !members.contains_key(&MASTER_ID)
        });
        if running.len() < before {
            self.elected.notify_waiters();
        }
    }

    /// Whether any route may have to wait.
    pub fn are_running(&self) -> bool {
        !self.running.lock().is_empty()
    }
}

impl NameServer {
    /// Until when the route of `topic` waits; `None` if it need not.
    pub(crate) fn election_end(&self, topic: &str) -> Option<Instant> {
        let routes = self.routes.read();
        let running = self.elections.running.lock();
        let of_topic = running.iter().filter(|(name, _)| routes.has_topic(name, topic));
        of_topic.map(|(_, end)| *end).filter(|end| *end > Instant::now()).max()
    }

    /// Waits until no failover group with `topic` elects, or until `deadline`.
    pub(crate) async fn until_elected(&self, topic: &str, deadline: Instant) {
        let elected = async {
            loop {
                let registered = self.elections.elected.notified();
                if self.election_end(topic).is_none() {
                    return;
                }
                registered.await;
            }
        };
        // The route without the master is better than none.
        drop(tokio::time::timeout_at(deadline.into(), elected).await);
    }
}

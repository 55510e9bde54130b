//! Lets producers leave a broker that is about to stop, so that no send fails.
//!
//! Producers fetch new routes every 30 s. The broker therefore registers its topics as read-only, and keeps
//! serving until all producers have noticed that. Topics that no other broker can accept stay writable,
//! and so do topics with ordered messages, whose keys would move to other queues.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::config::keys::BrokerConfig;
use crate::state::failover::{GroupPlace, Master};
use crate::{Broker, Phase};
use rmq_protocol::bodies::route::TopicRouteData;
use rmq_protocol::bodies::topic_config::PERM_WRITE;

/// Time in which a load balancer notices that `/readyz` fails.
const BALANCER_DELAY: Duration = Duration::from_millis(1500);
/// Longest time for which a stopping member stays ready while its clients move to other members.
const MOVE_TIMEOUT: Duration = Duration::from_secs(3);
/// Time in which a consumer that was sent away connects again.
const RECONNECT_TIME: Duration = Duration::from_millis(100);
/// A member that knows no leader for this long cannot serve its clients.
const NO_LEADER_TIMEOUT: Duration = Duration::from_secs(1);
/// Pause between two checks whether the clients have left.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

impl Broker {
    /// Lets producers leave for `drainSeconds`. Ends at once if that is 0, if no other broker takes their
    /// messages, and on a slave. The leader of a group hands over, and then serves the clients that still
    /// use its address, for up to `groupDrainSeconds`.
    pub async fn drain(self: &Arc<Self>) {
        let config = self.config();
        let time = Duration::from_secs(config.drain_seconds.max(0).unsigned_abs().into());
        let until = Instant::now() + time;
        if let Some(group) = self.group.get() {
            return leave_group(self, group, &config, until).await;
        }
        if time.is_zero() || config.is_slave() {
            return;
        }

        // Finds the topics that producers can also send to another broker.
        let mut elsewhere = BTreeSet::new();
        for (topic, settings) in &self.topics.snapshot().entries {
            if settings.has_ordered_messages() {
                continue;
            }
            // The rest of the time is for the producers.
            if until.saturating_duration_since(Instant::now()) < time / 2 {
                break;
            }
            let route = self.announcer().route(topic).await;
            if route.is_some_and(|route| has_other_writable(&route, &config.broker_name)) {
                elsewhere.insert(topic.clone());
            }
        }
        if elsewhere.is_empty() {
            return;
        }

        let topics = elsewhere.len();
        let seconds = time.as_secs();
        tracing::info!(topics, seconds, "producers are asked to leave before the broker stops");
        self.registration.close_for_producers(elsewhere);
        // Name servers ignore topics whose version they know.
        self.topics.touch();
        tokio::time::sleep_until(until).await;
    }
}

/// Disconnects the clients of `groupListenPort` until the balancer has routed each of them to another member.
async fn move_clients(group: &GroupPlace) {
    group.sends_away.send_replace(true);
    while !group.sends_away.is_closed() {
        group.sends_away.closed().await;
        tokio::time::sleep(RECONNECT_TIME).await;
    }
}

/// Transfers the leadership, and waits while clients may still need this member. A former leader waits at
/// least until `until`.
async fn leave_group(broker: &Broker, group: &GroupPlace, config: &BrokerConfig, until: Instant) {
    let has_balancer = config.group_address.is_some();
    broker.begin_to_leave(if has_balancer { Phase::MovingClients } else { Phase::Leaving }).await;
    let has_led = group.hand_over().await;
    if has_led {
        // Waits for the change of the role, which records the end of the leadership in the history.
        let mut master = group.master.subscribe();
        drop(
            tokio::time::timeout(
                NO_LEADER_TIMEOUT,
                master.wait_for(|current| *current != Master::Here),
            )
            .await,
        );
    }

    if has_balancer && *group.master.borrow() != Master::Here {
        drop(tokio::time::timeout(MOVE_TIMEOUT, move_clients(group)).await);
    }

    // `/readyz` fails from here on. A balancer needs a moment to notice that.
    broker.phase.send_replace(Phase::Leaving);
    let noticed = Instant::now() + if has_balancer { BALANCER_DELAY } else { Duration::ZERO };
    tokio::time::sleep_until(if has_led { noticed.max(until) } else { noticed }).await;

    // Clients with an old route still send to this member, which forwards their requests.
    let limit = Duration::from_secs(config.group_drain_seconds.max(0).unsigned_abs().into());
    let is_needed = || {
        let has_other_leader =
            *group.master.borrow() != Master::Here && !group.lacks_master_for(NO_LEADER_TIMEOUT);
        let history = group.history.lock();
        has_other_leader
            && !history.users.is_empty()
            && history.led_until.is_some_and(|at| at.elapsed() < limit)
    };
    if is_needed() {
        tracing::info!(
            ?limit,
            "serving the clients that do not know the new leader yet; a second signal stops at once"
        );
    }
    while is_needed() {
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Whether a master of another name accepts messages for the topic.
fn has_other_writable(route: &TopicRouteData, local_name: &str) -> bool {
    route.queue_datas.iter().any(|queues| {
        let has_master = || {
            let broker = route.broker(&queues.broker_name);
            broker.is_some_and(|broker| broker.master_addr().is_some())
        };
        *queues.broker_name != *local_name && queues.perm & PERM_WRITE != 0 && has_master()
    })
}

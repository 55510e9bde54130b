//! Determines the queues assigned to this member, and starts and stops their pull loops.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::pull_loop::PullLoops;
use super::queues::assigned_queues::AssignedQueues;
use super::queues::lock::QueueLocks;
use super::queues::offset_store::OffsetStore;
use super::queues::process_queue::ProcessQueue;
use super::refusals::Attempt;
use super::subscription::Subscription;
use crate::assign::Strategy;
use crate::error::{ClientError, Result, unreadable_body};
use crate::session::Session;
use crate::session::route::TopicRoute;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::lists::ConsumerList;
use rmq_protocol::frame::Request;
use rmq_protocol::headers::clients::ConsumerGroupHeader;
use rmq_protocol::names::{BrokerName, ClientId, MessageQueue, TopicName};
use rmq_protocol::request::codes::RequestCode;

/// An incomplete rebalance is repeated after a pause. The first pause is twice this value. Each
/// further pause is twice as long as the previous one, but not longer than the rebalance interval.
const FIRST_PAUSE: Duration = Duration::from_millis(500);

/// How long the release of a queue waits for a message that is being consumed in order
/// (`RebalancePushImpl.removeUnnecessaryMessageQueue`).
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);

/// Divides the queues of the subscribed topics among the members of a group.
pub struct Rebalance {
    pub session: Arc<Session>,
    pub subscriptions: HashMap<TopicName, Arc<Subscription>>,
    /// `None` if every member consumes all queues.
    pub strategy: Option<Strategy>,
    pub queues: Arc<AssignedQueues>,
    pub offsets: Arc<OffsetStore>,
    /// `None` if this member does not lock its queues.
    pub locks: Option<Arc<QueueLocks>>,
    pub pull_loops: Arc<PullLoops>,
}

impl Rebalance {
    /// Rebalances at every interval, and whenever the members of the group change.
    pub async fn run(self, interval: Duration) {
        let mut pause = FIRST_PAUSE;
        loop {
            let is_complete = self.rebalance().await;
            pause = if is_complete { interval } else { (pause * 2).min(interval) };
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                () = self.queues.rebalance_requested() => {}
            }
            if is_complete {
                pause = FIRST_PAUSE;
            }
        }
    }

    /// Rebalances all topics. Returns false if this must be repeated soon.
    async fn rebalance(&self) -> bool {
        let mut is_complete = true;
        for (topic, subscription) in &self.subscriptions {
            let attempt = Attempt::Rebalance(topic.clone());
            match self.assigned(topic).await {
                Ok(assigned) => {
                    self.pull_loops.refusals.clear(&attempt);
                    is_complete &= self.apply(topic, subscription, assigned).await;
                }
                Err(error) => {
                    tracing::debug!(%topic, group = %self.queues.group, %error, "not divided");
                    self.pull_loops.refusals.record(attempt, error);
                    is_complete = false;
                }
            }
        }
        is_complete
    }

    /// Releases the queues of `topic` that are not in `assigned` and starts the new ones. Returns false
    /// if a queue could not be started or released yet.
    async fn apply(
        &self,
        topic: &TopicName,
        subscription: &Arc<Subscription>,
        assigned: Vec<MessageQueue>,
    ) -> bool {
        let mut is_complete = true;
        // This includes assigned queues whose pull loop has ended. They are started again below.
        for process in self.queues.to_release(topic, &assigned.iter().collect()) {
            is_complete &= self.release(&process).await;
        }

        let mut added = assigned;
        added.retain(|queue| self.queues.get(queue).is_none());
        if let Some(locks) = &self.locks {
            let locked = locks.lock(&added).await;
            let before = added.len();
            added.retain(|queue| locked.contains(queue));
            // Another member still holds the locks of the other queues and will release them.
            is_complete &= added.len() == before;
        }

        for (queue, first) in self.offsets.begin(added).await {
            match first {
                Ok(offset) => {
                    tracing::info!(queue = %queue.short(), group = %self.queues.group, %offset, "queue taken over");
                    let pull_loops = self.pull_loops.clone();
                    let subscription = subscription.clone();
                    self.queues
                        .start(queue, |process| pull_loops.run(subscription, process, offset));
                }
                Err(error) => {
                    tracing::warn!(queue = %queue.short(), %error, "cannot tell where to start");
                    is_complete = false;
                }
            }
        }
        is_complete
    }

    /// Releases a queue. Returns false if this must be repeated soon, because one of its messages
    /// is still being consumed in order, or its state was replaced in the meantime.
    async fn release(&self, process: &Arc<ProcessQueue>) -> bool {
        process.close();

        // Wait for a message that is being consumed in order. The guard prevents the next one from starting.
        let _idle = match &self.locks {
            Some(_) => match tokio::time::timeout(RELEASE_TIMEOUT, process.until_idle()).await {
                Ok(guard) => Some(guard),
                Err(_) => return false,
            },
            None => None,
        };

        if !self.queues.remove(process) {
            return false;
        }
        let queue = &process.queue;
        tracing::info!(queue = %queue.short(), group = %self.queues.group, "queue released");
        self.offsets.store_progress(std::slice::from_ref(process)).await;
        if let Some(locks) = &self.locks {
            locks.unlock([queue.clone()]).await;
        }
        true
    }

    /// Returns the queues of `topic` that are assigned to this member of the group.
    async fn assigned(&self, topic: &TopicName) -> Result<Vec<MessageQueue>> {
        let route = self.session.routes.get(&self.session.namesrv, topic).await?;
        match &self.strategy {
            None => Ok(route.readable.clone()),
            Some(strategy) => {
                let members = self.members(topic, &route).await?;
                Ok(strategy.assign(&route.readable, &members, &self.session.id))
            }
        }
    }

    /// Returns the sorted members of the group. If a broker does not list this member, sends it a
    /// heartbeat and tries the next broker: with such a list, this member would release all its
    /// queues.
    async fn members(&self, topic: &TopicName, route: &TopicRoute) -> Result<Vec<ClientId>> {
        let session = &self.session;
        let code = RequestCode::GetConsumerListByGroup;
        let header = ConsumerGroupHeader { consumer_group: self.queues.group.clone() };
        let request = Request::with_header(code, &header);
        let mut last_error = ClientError::no_readable_queue(topic);

        // Slaves know the members too, in case the master is down.
        let mut addresses: Vec<(&BrokerName, &str)> = Vec::new();
        for broker in &route.data.broker_datas {
            for address in broker.broker_addrs.values() {
                addresses.push((&broker.broker_name, address.as_str()));
            }
        }

        for (broker, address) in addresses {
            session.heartbeats.register(address).await;
            let sent_at = Instant::now();
            last_error = match session.ask(address, Some(broker), &request).await {
                Ok(response) => {
                    let list = ConsumerList::decode(response.body());
                    let mut members =
                        list.map_err(unreadable_body(code, address))?.consumer_id_list;
                    if members.contains(&session.id) {
                        // Each member computes its own share, so all members need the same order.
                        members.sort();
                        members.dedup();
                        return Ok(members);
                    }
                    ClientError::bad_response(code, address, "this member is not in the list")
                }
                Err(error) => error,
            };

            if !last_error.is_unreachable() {
                session.heartbeats.register_again(address, sent_at).await;
            }
        }
        Err(last_error)
    }
}

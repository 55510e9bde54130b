//! Requests queue locks from brokers for orderly consumers (request codes 41 and 42, `broker.md`
//! 5.8). Only the member that holds the lock can consume the queue, even if several members
//! consider the queue theirs for a short time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::assigned_queues::AssignedQueues;
use super::process_queue::ProcessQueue;
use crate::error::{Result, unreadable_body};
use crate::session::Session;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::lock_batch::{LockBatchBody, LockBatchResponse};
use rmq_protocol::frame::Request;
use rmq_protocol::names::{BrokerName, GroupName, MessageQueue};
use rmq_protocol::request::codes::RequestCode;

/// Timeout of lock requests (`RebalanceImpl.lock`).
const TIMEOUT: Duration = Duration::from_secs(1);

/// Locks queues at their brokers for this member.
pub struct QueueLocks {
    session: Arc<Session>,
    group: GroupName,
    /// Time after which a lock that was not renewed counts as lost.
    life: Duration,
}

impl QueueLocks {
    pub fn new(session: Arc<Session>, group: GroupName, life: Duration) -> Self {
        Self { session, group, life }
    }

    /// Whether this member still holds the lock of a queue.
    pub fn is_held(&self, process: &ProcessQueue) -> bool {
        process.is_locked(self.life)
    }

    /// Locks `queues` at their brokers. Returns the queues that are now locked for this member.
    pub async fn lock(&self, queues: &[MessageQueue]) -> BTreeSet<MessageQueue> {
        let mut locked = BTreeSet::new();
        for (broker, queues) in by_broker(queues.iter().cloned()) {
            match self.request(&broker, queues, RequestCode::LockBatchMq).await {
                Ok(granted) => locked.extend(granted),
                Err(error) => tracing::warn!(%broker, %error, "queues not locked"),
            }
        }
        locked
    }

    /// Releases the locks of `queues`. A lock that cannot be released expires after 60 s.
    pub async fn unlock(&self, queues: impl IntoIterator<Item = MessageQueue>) {
        for (broker, queues) in by_broker(queues) {
            if let Err(error) = self.request(&broker, queues, RequestCode::UnlockBatchMq).await {
                tracing::warn!(%broker, %error, "queues not unlocked");
            }
        }
    }

    /// Renews the locks of all `assigned` queues at every interval, and drops queues that another
    /// member has locked. Locks from a broker that does not respond expire.
    pub async fn renew(self: Arc<Self>, assigned: Arc<AssignedQueues>, interval: Duration) {
        loop {
            tokio::time::sleep(interval).await;
            // A renewal could otherwise lock a queue again after its lock was released.
            let kept = assigned.all().into_iter().filter(|process| !process.is_dropped());
            for (broker, queues) in by_broker(kept.map(|process| process.queue.clone())) {
                match self.request(&broker, queues.clone(), RequestCode::LockBatchMq).await {
                    Ok(granted) => apply_renewal(&assigned, &queues, &granted),
                    Err(error) => tracing::warn!(%broker, %error, "locks not renewed"),
                }
            }
        }
    }

    /// Sends a lock request to the master of `broker`. Slaves have no locks. Returns the locked
    /// queues.
    async fn request(
        &self,
        broker: &BrokerName,
        queues: Vec<MessageQueue>,
        code: RequestCode,
    ) -> Result<BTreeSet<MessageQueue>> {
        let address = self.session.routes.master_address(broker)?;
        let body = LockBatchBody {
            client_id: self.session.id.clone(),
            consumer_group: self.group.clone(),
            mq_set: queues,
        };
        let request = Request::of(code).with_body(body.encode());
        let response = self.session.ask_within(&address, Some(broker), &request, TIMEOUT).await?;

        if code == RequestCode::UnlockBatchMq {
            return Ok(BTreeSet::new());
        }
        let reply =
            LockBatchResponse::decode(response.body()).map_err(unreadable_body(code, &address))?;
        Ok(reply.lock_ok_mq_set.into_iter().collect())
    }
}

/// Renews the `granted` locks, and drops the other `requested` queues.
fn apply_renewal(
    assigned: &AssignedQueues,
    requested: &[MessageQueue],
    granted: &BTreeSet<MessageQueue>,
) {
    for queue in requested {
        match assigned.get(queue) {
            Some(process) if granted.contains(queue) => process.renew_lock(),
            Some(process) => assigned.lose(&process),
            None => {}
        }
    }
}

fn by_broker(
    queues: impl IntoIterator<Item = MessageQueue>,
) -> BTreeMap<BrokerName, Vec<MessageQueue>> {
    let mut by_broker: BTreeMap<BrokerName, Vec<MessageQueue>> = BTreeMap::new();
    for queue in queues {
        by_broker.entry(queue.broker_name.clone()).or_default().push(queue);
    }
    by_broker
}

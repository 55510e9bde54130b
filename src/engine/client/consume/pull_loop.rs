//! Pulls the messages of one queue for a push consumer until the queue is released.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use super::delivery::orderly::OrderlyDelivery;
use super::delivery::waiting_message::{ToApplication, WaitingMessage, restore_topic};
use super::pull::{Pull, PullResult, PullStatus, pull};
use super::push_config::PushConfig;
use super::queues::assigned_queues::AssignedQueues;
use super::queues::process_queue::ProcessQueue;
use super::rates::Rates;
use super::refusals::{Attempt, Refusals};
use super::subscription::Subscription;
use crate::error::{ClientError, Result};
use crate::session::Session;
use rmq_protocol::bodies::route::MASTER_ID;
use rmq_protocol::message::received::ReceivedMessage;
use rmq_protocol::names::QueueOffset;
use rmq_protocol::request::responses::ResponseCode;

/// Pause after a failed pull (`pullTimeDelayMillsWhenException`).
const PAUSE_AFTER_ERROR: Duration = Duration::from_secs(1);
/// Pause after the broker rejected a pull with FLOW_CONTROL.
const PAUSE_AFTER_FLOW_CONTROL: Duration = Duration::from_millis(20);
/// Pause after a response that came at once without any progress, to avoid a busy loop.
const PAUSE_WITHOUT_PROGRESS: Duration = Duration::from_millis(100);

/// The state that the pull loops of one consumer share.
pub struct PullLoops {
    pub session: Arc<Session>,
    pub config: Arc<PushConfig>,
    pub queues: Arc<AssignedQueues>,
    pub to_application: ToApplication,
    /// Delivers the messages if the consumer is orderly.
    pub orderly: Option<Arc<OrderlyDelivery>>,
    pub rates: Arc<Rates>,
    /// Number of messages that cannot be decoded.
    pub unreadable: watch::Sender<u64>,
    pub refusals: Refusals,
}

impl PullLoops {
    /// Pulls the queue of `process`, starting at `offset`.
    pub async fn run(
        self: Arc<Self>,
        subscription: Arc<Subscription>,
        process: Arc<ProcessQueue>,
        offset: QueueOffset,
    ) {
        let in_order = self.orderly.as_ref().map(|orderly| orderly.start(&process));
        let limits = self.config.limits;
        let mut pull_loop = PullLoop {
            common: self,
            subscription,
            process,
            offset,
            broker_id: MASTER_ID,
            failed: false,
            in_order,
        };

        loop {
            // Taken again in each round, because `restart_at_new_offset` replaces the process
            // queue.
            let process = pull_loop.process.clone();
            process.until_below_limits(&limits).await;
            if process.is_dropped() {
                break;
            }
            tokio::select! {
                () = process.until_dropped() => break,
                () = pull_loop.step() => {}
            }
        }
        pull_loop.common.refusals.clear(&pull_loop.attempt());
    }
}

struct PullLoop {
    common: Arc<PullLoops>,
    subscription: Arc<Subscription>,
    process: Arc<ProcessQueue>,
    offset: QueueOffset,
    broker_id: i64,
    /// Whether the last pull failed.
    failed: bool,
    /// Task that delivers the messages in order. `None` if the consumer is not orderly.
    in_order: Option<mpsc::UnboundedSender<ReceivedMessage>>,
}

impl PullLoop {
    fn attempt(&self) -> Attempt {
        Attempt::Pull(self.process.queue.clone())
    }

    /// Sends one pull and handles the result.
    async fn step(&mut self) {
        let started = Instant::now();
        let from = self.offset;
        let pulled = self.pull();
        let pulled = if self.failed {
            // A broker refuses a pull at once, and holds one that it accepts until a message arrives.
            let forget_refusal = async {
                tokio::time::sleep(PAUSE_AFTER_ERROR).await;
                self.common.refusals.clear(&self.attempt());
                std::future::pending().await
            };
            tokio::select! { result = pulled => result, never = forget_refusal => never }
        } else {
            pulled.await
        };

        match pulled {
            Ok(result) => {
                if std::mem::take(&mut self.failed) {
                    self.common.refusals.clear(&self.attempt());
                }
                if result.status == PullStatus::Found {
                    let topic = &self.process.queue.topic;
                    self.common.rates.pulled(topic, result.messages.len(), started.elapsed());
                }

                let is_idle = result.status != PullStatus::Found && result.next_offset == from;
                let unreadable = result.unreadable;
                self.accept(result);
                if unreadable > 0 {
                    self.report_unreadable(unreadable).await;
                }
                if is_idle && started.elapsed() < PAUSE_WITHOUT_PROGRESS {
                    tokio::time::sleep(PAUSE_WITHOUT_PROGRESS).await;
                }
            }
            Err(ClientError::Broker { code: ResponseCode::FlowControl, .. }) => {
                tokio::time::sleep(PAUSE_AFTER_FLOW_CONTROL).await;
            }
            Err(error) => {
                self.handle_failure(&error, started).await;
                self.common.refusals.record(self.attempt(), error);
                tokio::time::sleep(PAUSE_AFTER_ERROR).await;
            }
        }
    }

    /// Handles a failed pull, which began at `started`: chooses the broker for the next pull, and
    /// sends a heartbeat if the broker does not know the subscription.
    async fn handle_failure(&mut self, error: &ClientError, started: Instant) {
        let queue = &self.process.queue;
        let has_failed_before = std::mem::replace(&mut self.failed, true);
        if has_failed_before {
            tracing::debug!(queue = %queue.short(), %error, "pull failed again");
        } else {
            tracing::warn!(queue = %queue.short(), %error, "pull failed");
        }

        let session = &self.common.session;
        // While the master is unreachable, the loop pulls from its slaves.
        self.broker_id = if error.is_unreachable() {
            session.routes.next_id(&queue.broker_name, self.broker_id)
        } else {
            MASTER_ID
        };

        if let ClientError::Broker { code, address, .. } = error
            && matches!(
                code,
                ResponseCode::SubscriptionNotExist
                    | ResponseCode::SubscriptionNotLatest
                    | ResponseCode::FilterDataNotExist
                    | ResponseCode::FilterDataNotLatest
            )
        {
            // A restarted broker has no subscriptions until it receives a heartbeat.
            session.heartbeats.register_again(address, started).await;
        }
    }

    async fn pull(&self) -> Result<PullResult> {
        let config = &self.common.config;
        let commits = config.stores_offsets_at_brokers() && self.broker_id == MASTER_ID;
        let request = Pull {
            group: &config.group,
            queue: &self.process.queue,
            offset: self.offset,
            max: config.pull_batch,
            commit: self.process.consumed().filter(|offset| commits && offset.0 > 0),
            suspend: Some(config.suspend),
            subscription: &self.subscription.data,
            with_subscription: false,
            broker_id: self.broker_id,
            timeout: config.pull_timeout,
        };
        pull(&self.common.session, &request).await
    }

    /// Records the result of a pull, and passes its messages on for delivery.
    fn accept(&mut self, result: PullResult) {
        self.broker_id = result.suggested_broker;
        let requested = std::mem::replace(&mut self.offset, result.next_offset);
        if result.status == PullStatus::OffsetIllegal {
            self.restart_at_new_offset(requested);
            return;
        }

        self.process.set_ends(result.min_offset, result.max_offset);
        let namespace = self.common.session.config.namespace.as_deref();
        // Brokers compare only the hashes of tags, which different tags can share.
        let wanted = |message: &_| self.subscription.filter.wants(message);
        for mut message in result.messages.into_iter().filter(wanted) {
            restore_topic(&mut message, namespace);
            // `put` returns false if the process queue already holds this offset.
            if !self.process.put(message.queue_offset, message.body.len()) {
                continue;
            }
            match &self.in_order {
                // Fails if the task has ended, which stops the delivery of this queue.
                Some(in_order) => drop(in_order.send(message)),
                None => {
                    let process = self.process.clone();
                    let waiting = WaitingMessage { message, process, result: None };
                    // Fails after a shutdown. The message will be delivered again.
                    drop(self.common.to_application.send(waiting));
                }
            }
        }

        // Lets the committed offset pass the messages that did not match the filter.
        let kept = if self.common.config.stops_at_unreadable { result.unreadable } else { 0 };
        self.process.advance(result.next_offset.plus(-kept.cast_signed()));
    }

    /// Counts messages that cannot be decoded. A consumer that stops at them first consumes the earlier
    /// ones, so that its offset names the message, and then waits for the release of the queue.
    async fn report_unreadable(&self, more: u64) {
        let count = || self.common.unreadable.send_modify(|count| *count += more);
        if !self.common.config.stops_at_unreadable {
            return count();
        }
        self.process.until_empty().await;
        count();
        self.process.until_dropped().await;
    }

    /// Handles an offset that is outside the queue: discards the pulled messages and continues at
    /// the offset that the broker returned. If the queue ends before `requested`, as on a slave whose
    /// master has just failed, the loop pulls all messages again that are not consumed yet, because
    /// no offset after them may be committed.
    fn restart_at_new_offset(&mut self, requested: QueueOffset) {
        if self.offset < requested
            && let Some(first) = self.process.held().first
        {
            self.offset = self.offset.min(first);
        }

        let fresh = Arc::new(ProcessQueue::at(self.process.queue.clone(), self.offset));
        if !self.common.queues.replace(&self.process, &fresh) {
            return;
        }
        tracing::warn!(queue = %fresh.queue.short(), asked = %requested, from = %self.offset, "offset moved");
        self.in_order = self.common.orderly.as_ref().map(|orderly| orderly.start(&fresh));
        self.process = fresh;
    }
}

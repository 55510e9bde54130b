//! Sends message traces, which are events about sent and consumed messages, to a trace topic
//! (Apache's `AsyncTraceDispatcher` and its hooks). A background task collects the events in
//! batches, and a producer sends the batches. When too many events wait, new events are dropped.

pub mod encode;
mod gather;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use encode::{Consumed, Line, Published, Subject, TransactionEnd};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::session::identity::unique_id;
use super::session::namespace::without_namespace;
use rmq_protocol::headers::messages::send::SendMessageResponseHeader;
use rmq_protocol::message::properties::property;
use rmq_protocol::message::received::ReceivedMessage;
use rmq_protocol::names::{GroupName, TopicName};
use rmq_util::clock::TimestampMs;
use rmq_util::tasks::spawn;
use rmq_util::text::INPUT_LOG;

pub use self::gather::Batch;

/// Maximum number of events that wait to be sent.
const MAX_WAITING: usize = 1 << 16;
/// Timeout for sending a batch, and for the last batches when a client shuts down.
pub(super) const SEND_TIMEOUT: Duration = Duration::from_secs(5);
/// Region of a broker that reports none (`MixAll.DEFAULT_TRACE_REGION_ID`).
const DEFAULT_REGION: &str = "DefaultRegion";
/// `ConsumeReturnType` of a consumed message.
const RETURNED_SUCCESS: u8 = 0;
/// `ConsumeReturnType` of a message that is retried.
const RETURNED_FAILED: u8 = 4;

/// Records events and sends them in batches until [`Tracer::finish`].
pub struct Tracer {
    /// The group, without namespace.
    group: String,
    namespace: Option<String>,
    topic: TopicName,
    lines: Mutex<Option<mpsc::Sender<Line>>>,
    task: Mutex<Option<JoinHandle<()>>>,
    dropped_events: AtomicU64,
}

/// A sent message, with the data for its event.
pub(super) struct Sent<'a> {
    pub msg_id: &'a str,
    pub offset_msg_id: &'a str,
    /// Whether the status of the send was `SEND_OK`.
    pub is_ok: bool,
    pub response: &'a SendMessageResponseHeader,
    pub topic: &'a str,
    pub tags: Option<&'a str>,
    pub keys: Option<&'a str>,
    pub address: &'a str,
    pub body_len: usize,
    pub kind: u8,
    pub at: TimestampMs,
    pub cost: Duration,
}

/// The end of a transaction, with the data for its event.
pub(super) struct Ended<'a> {
    pub topic: &'a str,
    pub msg_id: &'a str,
    pub tags: Option<&'a str>,
    pub keys: Option<&'a str>,
    pub address: &'a str,
    pub region: Option<&'a str>,
    pub transaction_id: Option<&'a str>,
    /// Name of the state, such as `COMMIT_MESSAGE`.
    pub state: &'a str,
    pub from_check: bool,
}

/// A message that is being consumed. The event for the start of the consumption is already
/// recorded.
pub struct Consumption {
    tracer: Arc<Tracer>,
    request_id: String,
    began: Instant,
}

impl Tracer {
    /// Creates a tracer for `group`. `send` sends a batch of events to `topic`.
    pub(super) fn start<F>(
        group: &GroupName,
        namespace: Option<&str>,
        topic: TopicName,
        send: impl Fn(Batch) -> F + Send + 'static,
    ) -> Arc<Self>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let (sender, lines) = mpsc::channel(MAX_WAITING);
        let task = spawn(gather::run(lines, send));
        Arc::new(Self {
            group: without_namespace(namespace, group),
            namespace: namespace.map(str::to_owned),
            topic,
            lines: Mutex::new(Some(sender)),
            task: Mutex::new(Some(task)),
            dropped_events: AtomicU64::new(0),
        })
    }

    /// Sends the remaining events. Later events are ignored.
    pub(super) async fn finish(&self) {
        drop(self.lines.lock().take());
        let task = self.task.lock().take();
        if let Some(task) = task
            && tokio::time::timeout(SEND_TIMEOUT, task).await.is_err()
        {
            tracing::warn!(target: INPUT_LOG, "the last traces were not sent");
        }

        let count = self.dropped_events.load(Ordering::Relaxed);
        if count > 0 {
            tracing::warn!(target: INPUT_LOG, "{count} steps are missing in the traces");
        }
    }

    fn record(&self, line: Line) {
        if let Some(lines) = &*self.lines.lock()
            && lines.try_send(line).is_err()
            && self.dropped_events.fetch_add(1, Ordering::Relaxed) == 0
        {
            tracing::warn!(target: INPUT_LOG, "traces are left out, because they arise faster than they are sent");
        }
    }

    fn without_namespace(&self, topic: &str) -> String {
        without_namespace(self.namespace.as_deref(), topic)
    }

    /// Records that a message was sent, unless the broker has disabled traces.
    ///
    /// Messages to the trace topic, and to topics whose names begin with it, get no event.
    pub(super) fn sent(&self, sent: &Sent<'_>) {
        if sent.topic.starts_with(self.topic.as_str())
            || sent.response.trace_on.as_deref() == Some("false")
        {
            return;
        }

        let region = sent.response.region.as_deref().filter(|region| !region.is_empty());
        self.record(
            Published {
                subject: Subject {
                    at: sent.at,
                    region: Some(region.unwrap_or(DEFAULT_REGION)),
                    group: &self.group,
                    topic: &self.without_namespace(sent.topic),
                    msg_id: sent.msg_id,
                    tags: sent.tags,
                    keys: sent.keys,
                },
                address: sent.address,
                body_len: sent.body_len,
                cost_ms: sent.cost.as_millis(),
                kind: sent.kind,
                offset_msg_id: sent.offset_msg_id,
                success: sent.is_ok,
            }
            .line(),
        );
    }

    /// Records the end of a transaction.
    pub(super) fn ended(&self, ended: &Ended<'_>) {
        let end = TransactionEnd {
            subject: Subject {
                at: TimestampMs::now(),
                region: Some(ended.region.unwrap_or(DEFAULT_REGION)),
                group: &self.group,
                topic: &self.without_namespace(ended.topic),
                msg_id: ended.msg_id,
                tags: ended.tags,
                keys: ended.keys,
            },
            address: ended.address,
            transaction_id: ended.transaction_id,
            state: ended.state,
            from_check: ended.from_check,
        };
        self.record(end.line());
    }

    /// Records that a consumer starts a message. Returns `None` if the broker has disabled traces.
    pub(super) fn consuming(self: &Arc<Self>, message: &ReceivedMessage) -> Option<Consumption> {
        if message.property(property::TRACE_ON) == Some("false") {
            return None;
        }
        let tracer = self.clone();
        let request_id = unique_id();
        let consumption = Consumption { tracer, request_id, began: Instant::now() };
        consumption.record(message, |consumed| consumed.before(message.reconsume_times));
        Some(consumption)
    }
}

impl Consumption {
    /// Records that the consumer has finished the message.
    pub(super) fn finished(&self, message: &ReceivedMessage, success: bool) {
        let cost = self.began.elapsed().as_millis();
        let code = if success { RETURNED_SUCCESS } else { RETURNED_FAILED };
        self.record(message, |consumed| consumed.after(cost, success, code));
    }

    fn record(&self, message: &ReceivedMessage, line: impl FnOnce(Consumed<'_>) -> Line) {
        let id = message.message_id();
        let subject = Subject {
            at: TimestampMs::now(),
            region: message.property(property::MSG_REGION),
            group: &self.tracer.group,
            topic: &message.topic,
            msg_id: &id,
            tags: message.tags(),
            keys: message.property(property::KEYS),
        };
        self.tracer.record(line(Consumed { subject, request_id: &self.request_id }));
    }
}

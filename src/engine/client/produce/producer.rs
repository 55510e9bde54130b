//! Implements the producer, which sends messages and batches. If a send fails, the producer retries
//! it on another broker.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::outgoing::Message;
use super::prepared::Prepared;
use super::slow_brokers::SlowBrokers;
use crate::error::{ClientError, QueueAccess, Result, SendAttempt, unreadable};
use crate::produce::prepared::topic_in;
use crate::session::Session;
use crate::session::config::ClientConfig;
use crate::session::namespace::{with_namespace, without_namespace};
use crate::session::route::TopicRoute;
use crate::trace::{self, Sent, Tracer};
use rmq_protocol::frame::Frame;
use rmq_protocol::headers::messages::send::SendMessageResponseHeader;
use rmq_protocol::message::properties::{property, property_values};
use rmq_protocol::names::{BrokerName, GroupName, MessageQueue, QueueId, QueueOffset, TopicName};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_util::java_hash::string_hash;
use rmq_util::text::INPUT_LOG;

/// Settings of a producer.
#[derive(Clone, Debug)]
pub struct ProducerConfig {
    /// Settings that all clients share.
    pub client: ClientConfig,
    /// Producer group.
    pub group: GroupName,
    /// Timeout for one message, including retries (`sendMsgTimeout`).
    pub send_timeout: Duration,
    /// Number of retries after a failed attempt (`retryTimesWhenSendFailed`).
    pub retries: usize,
    /// Message bodies of at least this many bytes are compressed (`compressMsgBodyOverHowmuch`).
    pub compress_from: usize,
    /// Topic for message traces (`traceTopic`). `None` disables traces.
    pub trace: Option<TopicName>,
}

impl ProducerConfig {
    /// Apache's defaults.
    pub fn new(client: ClientConfig, group: impl Into<GroupName>) -> Self {
        Self {
            client,
            group: group.into(),
            send_timeout: Duration::from_secs(3),
            retries: 2,
            compress_from: 4096,
            trace: None,
        }
    }
}

/// The queue to send a message to. Only [`QueueChoice::Any`] is retried on another broker.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub enum QueueChoice {
    /// The next queue in round-robin order.
    #[default]
    Any,
    /// The first queue with this id, on any broker.
    Id(QueueId),
    /// Exactly this queue.
    Queue(MessageQueue),
    /// The queue selected by the hash of this key, as in Apache's `SelectMessageQueueByHash`. While the
    /// master of that queue is away, the send fails instead of overtaking earlier messages with the key.
    HashKey(String),
}

/// What a broker did with a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, schemars::JsonSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum SendStatus {
    /// Stored as durably as the broker is configured.
    SendOk,
    /// Stored, but not flushed in time.
    FlushDiskTimeout,
    /// Stored, but not replicated in time.
    FlushSlaveTimeout,
    /// Stored, but there is no slave to replicate to.
    SlaveNotAvailable,
}

impl SendStatus {
    /// Name of the status in Apache's client, such as `SEND_OK`.
    pub fn name(self) -> &'static str {
        match self {
            Self::SendOk => "SEND_OK",
            Self::FlushDiskTimeout => "FLUSH_DISK_TIMEOUT",
            Self::FlushSlaveTimeout => "FLUSH_SLAVE_TIMEOUT",
            Self::SlaveNotAvailable => "SLAVE_NOT_AVAILABLE",
        }
    }

    fn of(code: ResponseCode) -> Option<Self> {
        match code {
            ResponseCode::Success => Some(Self::SendOk),
            ResponseCode::FlushDiskTimeout => Some(Self::FlushDiskTimeout),
            ResponseCode::FlushSlaveTimeout => Some(Self::FlushSlaveTimeout),
            ResponseCode::SlaveNotAvailable => Some(Self::SlaveNotAvailable),
            _ => None,
        }
    }
}

/// Result of a successful send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SendResult {
    /// Status reported by the broker.
    pub status: SendStatus,
    /// Unique id of the message. For a batch, all ids joined by commas.
    pub msg_id: String,
    /// Id with broker address and commit log offset. For a batch, all ids joined by commas.
    pub offset_msg_id: String,
    /// The queue in which the message is stored.
    pub queue: MessageQueue,
    /// Offset in the queue. For a batch, the offset of the first message.
    pub queue_offset: QueueOffset,
}

struct ProducerState {
    session: Arc<Session>,
    config: ProducerConfig,
    tracer: Option<Arc<Tracer>>,
    slow_brokers: SlowBrokers,
}

/// A producer of one group. Clones share the connections.
#[derive(Clone)]
pub struct Producer {
    inner: Arc<ProducerState>,
}

impl Producer {
    /// Joins the group until [`Producer::shutdown`]. Connects on the first send.
    pub fn start(mut config: ProducerConfig) -> Self {
        config.group = with_namespace(config.client.namespace.as_deref(), &config.group).into();
        let session = Session::new(config.client.clone());
        session.heartbeats.join_as_producer(&config.group);
        session.start_background();
        Self::within(session, config)
    }

    /// Creates a producer that uses the session of another client.
    #[doc(hidden)]
    pub fn within(session: Arc<Session>, config: ProducerConfig) -> Self {
        let trace = config.trace.clone();
        let tracer = trace.map(|topic| start_tracer(&session, topic, &config.group, "PRODUCE"));
        Self {
            inner: Arc::new(ProducerState {
                session,
                config,
                tracer,
                slow_brokers: SlowBrokers::default(),
            }),
        }
    }

    /// Name of the producer group, including the namespace.
    pub fn group(&self) -> &GroupName {
        &self.inner.config.group
    }

    /// Recorder of message traces, if traces are enabled.
    #[doc(hidden)]
    pub fn tracer(&self) -> Option<&Arc<Tracer>> {
        self.inner.tracer.as_ref()
    }

    fn namespace(&self) -> Option<&str> {
        self.inner.session.config.namespace.as_deref()
    }

    fn prepared(&self, message: &Message) -> Prepared {
        Prepared::single(message, self.inner.config.compress_from, self.namespace())
    }

    pub(super) fn prepared_batch<'m>(
        &self,
        messages: impl Iterator<Item = &'m Message> + Clone,
        are_delayed: bool,
    ) -> Result<Prepared> {
        Prepared::batch_of(messages, are_delayed, self.namespace())
    }

    /// Sends `message` to the next queue in round-robin order and waits until it is stored.
    pub async fn send(&self, message: &Message) -> Result<SendResult> {
        self.send_to(message, &QueueChoice::Any).await
    }

    /// Sends `message` to the queue selected by `choice` and waits until it is stored.
    ///
    /// # Errors
    /// The message is invalid, the topic has no route, no queue matches `choice`, or all attempts
    /// failed ([`ClientError::SendFailed`]). If other brokers would reject the message too, the
    /// error of the first broker is returned without a retry.
    pub async fn send_to(&self, message: &Message, choice: &QueueChoice) -> Result<SendResult> {
        message.check()?;
        self.send_prepared(&self.prepared(message), choice).await
    }

    /// Sends `messages` as one batch. Either all are stored in one queue in this order, or none.
    ///
    /// # Errors
    /// The same as [`Producer::send_to`]. Messages of different topics, delayed messages and
    /// messages to a retry topic cannot be part of a batch.
    pub async fn send_batch(
        &self,
        messages: &[Message],
        choice: &QueueChoice,
    ) -> Result<SendResult> {
        let prepared = Prepared::batch(messages, self.namespace())?;
        self.send_prepared(&prepared, choice).await
    }

    /// Sends `message` without waiting for a response. Waits only for the connection, or while too
    /// many bytes are queued for it.
    pub async fn send_oneway(&self, message: &Message, choice: &QueueChoice) -> Result<()> {
        message.check()?;
        let prepared = self.prepared(message);
        let route = self.route_for_sending(&prepared.topic).await?;
        let queue = self.next_queue(&route, &prepared.topic, choice, None)?;

        let result = self.attempt_oneway(&prepared, &queue).await;
        if result.is_err() && *choice == QueueChoice::Any {
            let other =
                self.next_queue(&route, &prepared.topic, choice, Some(&queue.broker_name))?;
            if other.broker_name != queue.broker_name {
                return self.attempt_oneway(&prepared, &other).await;
            }
        }
        result
    }

    async fn attempt_oneway(&self, prepared: &Prepared, queue: &MessageQueue) -> Result<()> {
        let ProducerState { session, config, slow_brokers, .. } = &*self.inner;
        let address = session.routes.master_address(&queue.broker_name)?;
        let request = prepared.request(&config.group, queue);

        let began = Instant::now();
        if let Err(error) = session.client.oneway(&address, &request, config.send_timeout).await {
            let error = ClientError::from(error);
            slow_brokers.record_failure(&queue.broker_name, &error, began.elapsed());
            return Err(error);
        }
        self.inner.session.heartbeats.register_in_background(&address);
        Ok(())
    }

    /// The session of this producer, for requests about single queues.
    #[doc(hidden)]
    pub fn session(&self) -> &Arc<Session> {
        &self.inner.session
    }

    /// Returns the queues of `topic` that accept messages.
    pub async fn queues(&self, topic: &TopicName) -> Result<Vec<MessageQueue>> {
        let namespace = self.namespace();
        let topic = with_namespace(namespace, topic).into();
        let queues = self.route_for_sending(&topic).await?.writable.clone();
        Ok(queues.into_iter().map(|queue| strip_namespace(namespace, queue)).collect())
    }

    /// Registers the producer at the brokers of `topic` before its first message.
    pub async fn announce(&self, topic: &TopicName) -> Result<()> {
        let route = self.route_for_sending(topic).await?;
        for broker in &route.data.broker_datas {
            if let Some(address) = broker.master_addr() {
                self.inner.session.heartbeats.register(address).await;
            }
        }
        Ok(())
    }

    /// Sends the remaining traces, leaves the group and closes the connections, also for clones.
    pub async fn shutdown(self) {
        if let Some(tracer) = &self.inner.tracer {
            tracer.finish().await;
        }
        self.inner.session.close().await;
    }

    /// Returns the route for sending, also if the first message will create the topic.
    #[doc(hidden)]
    pub async fn route_for_sending(&self, topic: &TopicName) -> Result<Arc<TopicRoute>> {
        let session = &self.inner.session;
        let topic = &topic_in(self.namespace(), topic);
        session.routes.get_for_sending(&session.namesrv, topic).await
    }

    /// Sends an encoded message or batch, and waits until it is stored. With [`QueueChoice::Any`],
    /// retries within `send_timeout`, on another broker if possible. An error that a retry cannot
    /// solve is returned as it is; otherwise the error is [`ClientError::SendFailed`].
    #[doc(hidden)]
    pub async fn send_prepared(
        &self,
        prepared: &Prepared,
        choice: &QueueChoice,
    ) -> Result<SendResult> {
        let started = Instant::now();
        let route = self.route_for_sending(&prepared.topic).await?;
        let max_attempts =
            if *choice == QueueChoice::Any { 1 + self.inner.config.retries } else { 1 };

        let mut attempts: Vec<SendAttempt> = Vec::new();
        for _ in 0..max_attempts {
            let began = Instant::now();
            let time_left = self.inner.config.send_timeout.saturating_sub(began - started);
            if time_left.is_zero() {
                break;
            }

            let not_on = attempts.last().map(|attempt| &attempt.queue.broker_name);
            let queue = self.next_queue(&route, &prepared.topic, choice, not_on)?;
            let result = self.attempt(prepared, &queue, time_left).await;
            if let Err(error) = &result {
                // After a network error or a busy response, `next_queue` avoids this broker for a
                // while.
                self.inner.slow_brokers.record_failure(&queue.broker_name, error, began.elapsed());
            }
            match result {
                Ok(result) => return Ok(result),
                Err(error) if !is_retriable(&error) => return Err(error),
                Err(error) => {
                    tracing::debug!(%error, broker = %queue.broker_name, "send failed");
                    attempts.push(SendAttempt { queue, error });
                }
            }
        }

        let topic = prepared.topic.clone();
        let elapsed = started.elapsed();
        Err(ClientError::SendFailed { topic, attempts, elapsed })
    }

    /// Whether `broker` has recently timed out or been busy.
    pub(super) fn avoids(&self, broker: &BrokerName) -> bool {
        self.inner.slow_brokers.contains(broker)
    }

    /// Like [`choose`], but [`QueueChoice::Any`] skips slow brokers if the route has another broker.
    fn next_queue(
        &self,
        route: &TopicRoute,
        topic: &TopicName,
        choice: &QueueChoice,
        not_on: Option<&BrokerName>,
    ) -> Result<MessageQueue> {
        let chosen = choose(route, topic, choice, not_on)?;
        if *choice != QueueChoice::Any || !self.avoids(&chosen.broker_name) {
            return Ok(chosen);
        }
        let mut following = route.writable.iter().filter_map(|_| route.next_queue(not_on));
        Ok(following.find(|queue| !self.avoids(&queue.broker_name)).cloned().unwrap_or(chosen))
    }

    /// Sends `prepared` once to the master that holds `queue`, and records the traces. The topic in
    /// the result has no namespace.
    async fn attempt(
        &self,
        prepared: &Prepared,
        queue: &MessageQueue,
        timeout: Duration,
    ) -> Result<SendResult> {
        let address = self.inner.session.routes.master_address(&queue.broker_name)?;
        let (code, header, body) = prepared.parts(&self.inner.config.group, queue);
        let traced = self
            .inner
            .tracer
            .as_ref()
            .map(|tracer| (tracer, header.born_timestamp, Instant::now()));
        // These request codes use the one-letter names of the header fields.
        let frame =
            self.inner.session.client.call_short(&address, code, &header, body, timeout).await?;
        // A broker learns of the producer group from a heartbeat, which must not delay the send.
        self.inner.session.heartbeats.register_in_background(&address);
        let (result, response) = decode_response(&frame, code, prepared, queue, &address)?;

        if let Some((tracer, at, began)) = traced {
            // Each message of a batch gets an event, so that its id and its keys find the trace.
            let mut offset_ids = response.msg_id.split(',');
            for message in prepared.messages() {
                let names = [property::UNIQUE_KEY, property::TAGS, property::KEYS];
                let [id, tags, keys] = property_values(message.properties, names);
                tracer.sent(&Sent {
                    msg_id: id.unwrap_or(&result.msg_id),
                    offset_msg_id: offset_ids.next().unwrap_or(&response.msg_id),
                    is_ok: result.status == SendStatus::SendOk,
                    response: &response,
                    topic: &prepared.topic,
                    tags,
                    keys,
                    address: &address,
                    body_len: message.body.len(),
                    kind: prepared.kind(),
                    at,
                    cost: began.elapsed(),
                });
            }
        }
        Ok(SendResult { queue: strip_namespace(self.namespace(), result.queue), ..result })
    }
}

/// Starts a tracer for a client of `group` that uses `session`. The events are sent to `topic` as
/// messages. `side` is `PRODUCE` or `CONSUME`.
pub fn start_tracer(
    session: &Arc<Session>,
    topic: TopicName,
    group: &GroupName,
    side: &str,
) -> Arc<Tracer> {
    let namespace = session.config.namespace.as_deref();
    let short_name = without_namespace(namespace, group);
    let trace_group = format!("_INNER_TRACE_PRODUCER-{short_name}-{side}-1");
    let mut config = ProducerConfig::new(session.config.clone(), trace_group);
    config.send_timeout = trace::SEND_TIMEOUT;
    let producer = Producer::within(session.clone(), config);

    Tracer::start(group, namespace, topic.clone(), move |batch| {
        let message = Message::new(topic.clone(), batch.text).with_keys(&batch.keys);
        let producer = producer.clone();
        async move {
            if let Err(error) = producer.send(&message).await {
                tracing::warn!(target: INPUT_LOG, %error, "traces not sent");
            }
        }
    })
}

fn decode_response(
    response: &Frame,
    request: RequestCode,
    prepared: &Prepared,
    queue: &MessageQueue,
    address: &str,
) -> Result<(SendResult, SendMessageResponseHeader)> {
    let Some(status) = SendStatus::of(response.response_code()) else {
        return Err(ClientError::refused(request, response, address, Some(&queue.broker_name)));
    };
    let header: SendMessageResponseHeader =
        response.header().map_err(unreadable(request, address))?;
    let result = SendResult {
        status,
        msg_id: prepared.msg_id.clone(),
        offset_msg_id: header.msg_id.clone(),
        queue: MessageQueue { queue_id: header.queue_id, ..queue.clone() },
        queue_offset: header.queue_offset,
    };
    Ok((result, header))
}

/// Removes the namespace from the topic of `queue`.
fn strip_namespace(namespace: Option<&str>, queue: MessageQueue) -> MessageQueue {
    match namespace {
        None => queue,
        Some(_) => {
            MessageQueue { topic: without_namespace(namespace, &queue.topic).into(), ..queue }
        }
    }
}

/// Whether another broker may accept the message after this error (`retryResponseCodes`). Each attempt
/// may use all of the time that is left, so that there is no other attempt after a timeout.
fn is_retriable(error: &ClientError) -> bool {
    match error {
        ClientError::Remoting(_) | ClientError::NoBroker { .. } => true,
        ClientError::Broker { code, .. } => matches!(
            code,
            ResponseCode::TopicNotExist
                | ResponseCode::ServiceNotAvailable
                | ResponseCode::SystemError
                | ResponseCode::NoPermission
                | ResponseCode::NoBuyerId
                | ResponseCode::NotInCurrentUnit
        ),
        _ => false,
    }
}

/// Returns the queue of `route` for `choice`, if possible not on the broker `not_on`.
pub fn choose(
    route: &TopicRoute,
    topic: &TopicName,
    choice: &QueueChoice,
    not_on: Option<&BrokerName>,
) -> Result<MessageQueue> {
    let mut queues = route.writable.iter();
    let is_ordered = route.data.order_topic_conf.as_ref().is_some_and(|order| !order.is_empty());
    let found = match choice {
        QueueChoice::Any => route.next_queue(not_on),
        QueueChoice::Id(id) => queues.find(|queue| queue.queue_id == *id),
        QueueChoice::Queue(wanted) => queues.find(|queue| {
            queue.broker_name == wanted.broker_name && queue.queue_id == wanted.queue_id
        }),
        QueueChoice::HashKey(key) if is_ordered => by_hash(&route.writable, key),
        QueueChoice::HashKey(key) => match route.data.queue_at(|queues| index_of(key, queues)) {
            Some((broker, id)) => {
                let queue =
                    queues.find(|queue| (&queue.broker_name, queue.queue_id.0) == (&broker, id));
                Some(queue.ok_or(ClientError::NoBroker { broker })?)
            }
            None => None,
        },
    };

    found.cloned().ok_or_else(|| {
        let topic = topic.clone();
        let access = QueueAccess::Write;
        match choice {
            QueueChoice::Any | QueueChoice::HashKey(_) => ClientError::NoQueue { topic, access },
            QueueChoice::Id(id) => {
                ClientError::NoSuchQueue { topic, access, queue_id: *id, broker: None }
            }
            QueueChoice::Queue(queue) => {
                let broker = Some(queue.broker_name.clone());
                ClientError::NoSuchQueue { topic, access, queue_id: queue.queue_id, broker }
            }
        }
    })
}

/// The index of a queue as Java selects it: the key's hash code modulo the number of `queues`, without its
/// sign.
fn index_of(key: &str, queues: i32) -> i32 {
    (string_hash(key) % queues).abs()
}

fn by_hash<'q>(queues: &'q [MessageQueue], key: &str) -> Option<&'q MessageQueue> {
    let count = i32::try_from(queues.len()).ok().filter(|count| *count > 0)?;
    let index = index_of(key, count);
    queues.get(usize::try_from(index).ok()?)
}

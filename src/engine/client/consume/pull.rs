//! Sends the pull requests of all consumers. This module also contains the pull consumer, which
//! only pulls messages when the application calls it.

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

use super::subscription::Filter;
use crate::error::{ClientError, Result, unreadable};
use crate::session::Session;
use crate::session::config::ClientConfig;
use crate::session::entries::{EntryRecords, is_reserved_retry_topic, is_unreadable_topic};
use crate::session::namespace::{with_namespace, without_namespace};
use crate::session::packed_batches::refuse_packed_batches;
use crate::session::read_ahead::{PulledPart, ReadAhead};
use crate::session::requests::for_broker;
use rmq_protocol::bodies::groups::heartbeat::{EXPRESSION_TAG, SubscriptionData};
use rmq_protocol::bodies::route::MASTER_ID;
use rmq_protocol::frame::Request;
use rmq_protocol::headers::messages::pull::{PullMessageHeader, PullMessageResponseHeader};
use rmq_protocol::light::{is_light_queue, offset_in};
use rmq_protocol::message::properties::property;
use rmq_protocol::message::received::{ReceiveError, ReceivedMessage, decode_some};
use rmq_protocol::message::record::Record;
use rmq_protocol::message::sys_flag;
use rmq_protocol::name_rules::TOOLS_GROUP;
use rmq_protocol::names::{
    DEAD_LETTER_TOPIC_PREFIX, GroupName, MessageQueue, QueueOffset, TopicName,
};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::CallError;
use rmq_util::clock::TimestampMs;

/// A pull result ends after the message with which decompression has added this many bytes.
const MAX_INFLATED_LEN: usize = 16 << 20;
/// Number of messages per pull in the search for the first message after a given time.
const SEARCH_BATCH: i32 = 8;
/// Pause at the end of a queue whose broker cannot hold the request.
const POLL_PAUSE: Duration = Duration::from_secs(1);

/// How a pull ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PullStatus {
    /// The response contains messages (code 0).
    Found,
    /// The offset is the end of the queue (code 19).
    NoNewMessage,
    /// The broker skipped messages that do not match the filter (code 20).
    NoMatchedMessage,
    /// The offset is outside the queue (code 21).
    OffsetIllegal,
}

/// Result of a pull.
#[derive(Clone, Debug)]
pub struct PullResult {
    /// Status of the response.
    pub status: PullStatus,
    /// Offset of the next pull.
    pub next_offset: QueueOffset,
    /// First offset of the queue.
    pub min_offset: QueueOffset,
    /// One past the last offset of the queue.
    pub max_offset: QueueOffset,
    /// Broker id for the next pull; 0 is the master.
    pub suggested_broker: i64,
    /// The messages, in queue order.
    pub messages: Vec<ReceivedMessage>,
    /// Number of messages that were skipped because they cannot be decoded.
    pub unreadable: u64,
}

/// Parameters of a pull.
pub struct Pull<'p> {
    pub group: &'p GroupName,
    pub queue: &'p MessageQueue,
    pub offset: QueueOffset,
    pub max: i32,
    /// Consumer offset that the broker commits with this pull.
    pub commit: Option<QueueOffset>,
    /// How long the broker holds the request if there is no new message.
    pub suspend: Option<Duration>,
    pub subscription: &'p SubscriptionData,
    /// Whether the request contains the subscription. Otherwise, the broker needs it from a
    /// heartbeat, which is sent first if the broker does not know this client.
    pub with_subscription: bool,
    pub broker_id: i64,
    pub timeout: Duration,
}

/// Pulls messages from the master of a queue or from one of its slaves.
pub async fn pull(session: &Session, pull: &Pull<'_>) -> Result<PullResult> {
    Ok(fetch(session, pull).await?.decode(pull))
}

/// The response to a pull, with its records still compressed.
struct Fetched {
    status: PullStatus,
    header: PullMessageResponseHeader,
    records: Bytes,
    /// Address of the broker that has responded. `None` if the following messages cannot be read ahead.
    address: Option<String>,
    is_from_slave: bool,
}

impl From<PulledPart> for Fetched {
    fn from(PulledPart { reply, records, .. }: PulledPart) -> Self {
        let status =
            if records.is_empty() { PullStatus::NoMatchedMessage } else { PullStatus::Found };
        Self { status, header: reply, records, address: None, is_from_slave: false }
    }
}

/// Sends the pull request, and checks the response. Does not decode the records.
async fn fetch(session: &Session, pull: &Pull<'_>) -> Result<Fetched> {
    let code = RequestCode::PullMessage;
    let Session { routes, namesrv, .. } = session;
    let broker = &pull.queue.broker_name;
    let (address, id) = match routes.reading_address(broker, pull.broker_id) {
        Ok(found) => found,
        Err(_) => {
            routes.refresh(namesrv, &pull.queue.topic).await?;
            routes.reading_address(broker, pull.broker_id)?
        }
    };
    if !pull.with_subscription {
        // The broker needs the subscription from a heartbeat.
        session.heartbeats.register(&address).await;
    }

    // A proxy forwards the request by the name of the broker.
    let request = for_broker(Request::with_header(code, &pull_header(pull, id)), broker);
    // This repeats the pull for as long as a rate limit rejects it.
    let response = match session.pull_within_limits(&address, &request, pull.timeout).await {
        Ok(response) => response,
        Err(error) => {
            // The master may have failed, and the name server may have a newer route.
            if let Err(error) = routes.refresh(namesrv, &pull.queue.topic).await {
                tracing::debug!(%error, "route not refreshed");
            }
            return Err(error.into());
        }
    };

    let mut status = match response.response_code() {
        ResponseCode::Success => PullStatus::Found,
        ResponseCode::PullNotFound => PullStatus::NoNewMessage,
        ResponseCode::PullRetryImmediately => PullStatus::NoMatchedMessage,
        ResponseCode::PullOffsetMoved => PullStatus::OffsetIllegal,
        _ => {
            let error = ClientError::refused(code, &response, &address, Some(broker));
            if pull.may_read_entries_after(&error) {
                return Box::pin(fetch_by_entries(session, pull, &address)).await;
            }
            return Err(error);
        }
    };

    refuse_packed_batches(&response, &address)?;
    let mut header: PullMessageResponseHeader =
        response.header().map_err(unreadable(code, &address))?;
    let is_from_slave = id != MASTER_ID;
    let mut records = response.body_bytes();
    if is_from_slave {
        session.record_slave_response(broker);
    }
    if is_from_slave && is_outside(pull.offset, &header) {
        // A slave can be new or behind. Only the master decides that an offset is outside the queue.
        status = PullStatus::NoNewMessage;
        header.next_begin_offset = pull.offset;
        header.suggest_which_broker_id = MASTER_ID;
        records.clear();
    }

    let is_in_queue = matches!(status, PullStatus::Found | PullStatus::NoMatchedMessage);
    let address = is_in_queue.then_some(address);
    Ok(Fetched { status, header, records, address, is_from_slave })
}

fn is_outside(offset: QueueOffset, header: &PullMessageResponseHeader) -> bool {
    !(header.min_offset..=header.max_offset).contains(&offset)
}

/// The error for an offset that only the absent master of `queue` can have.
pub fn only_on_master(queue: &MessageQueue, offset: QueueOffset) -> ClientError {
    let MessageQueue { topic, broker_name, queue_id } = queue;
    let cause = format!("its slave lacks offset {offset} in queue {queue_id} of topic {topic}");
    let source = std::io::Error::new(std::io::ErrorKind::NotConnected, cause);
    CallError::Connect { address: format!("the master of {broker_name}"), source }.into()
}

impl Pull<'_> {
    /// Whether the entries of the queue may serve this pull, which the broker has rejected with `error`. Only
    /// a tool reads them, and only with a filter that the client can apply itself.
    fn may_read_entries_after(&self, error: &ClientError) -> bool {
        if **self.group != *TOOLS_GROUP || self.subscription.expression_type != EXPRESSION_TAG {
            return false;
        }
        if self.queue.topic.starts_with(DEAD_LETTER_TOPIC_PREFIX) {
            // Apache before 4.9.2 creates these topics without the permission to read.
            return is_unreadable_topic(error);
        }
        is_reserved_retry_topic(error)
    }
}

/// Serves `pull` for a topic that the tools cannot pull, by reading the entries of its queue.
async fn fetch_by_entries(session: &Session, pull: &Pull<'_>, address: &str) -> Result<Fetched> {
    let min_offset = session.min_offset(pull.queue).await?;
    let max_offset = session.max_offset(pull.queue).await?.max(min_offset);
    let mut read =
        EntryRecords { next: pull.offset.clamp(min_offset, max_offset), ..EntryRecords::default() };

    let status = if read.next != pull.offset {
        PullStatus::OffsetIllegal
    } else if pull.offset == max_offset {
        tokio::time::sleep(pull.suspend.unwrap_or_default().min(POLL_PAUSE)).await;
        PullStatus::NoNewMessage
    } else {
        let offsets = pull.offset..pull.offset.plus(pull.max.into());
        read = session.read_by_entries(address, pull.queue, offsets, &|_| true).await?;
        PullStatus::Found
    };

    let header = PullMessageResponseHeader {
        suggest_which_broker_id: MASTER_ID,
        next_begin_offset: read.next,
        min_offset,
        max_offset,
    };
    Ok(Fetched { status, header, records: read.records, address: None, is_from_slave: false })
}

impl Fetched {
    fn decode(self, pull: &Pull<'_>) -> PullResult {
        let Self { status, header, mut records, .. } = self;
        let (mut messages, error) = decode_some(&mut records, MAX_INFLATED_LEN);
        if is_light_queue(&pull.queue.topic) {
            for message in &mut messages {
                set_light_queue_offset(&pull.queue.topic, message);
            }
        }

        let (next_offset, unreadable) = match (error, messages.last()) {
            (Some(error), _) => after_unreadable(pull, &messages, &error),
            (None, Some(last)) if !records.is_empty() => (last.queue_offset.plus(1), 0),
            (None, _) => (header.next_begin_offset, 0),
        };

        PullResult {
            status,
            next_offset,
            min_offset: header.min_offset,
            max_offset: header.max_offset,
            suggested_broker: header.suggest_which_broker_id,
            messages,
            unreadable,
        }
    }
}

/// Gives `message` its offset in the light queue from which it was pulled.
fn set_light_queue_offset(queue: &str, message: &mut ReceivedMessage) {
    let queues = message.property(property::INNER_MULTI_DISPATCH).unwrap_or_default();
    let offsets = message.property(property::INNER_MULTI_QUEUE_OFFSET).unwrap_or_default();
    message.queue_offset = offset_in(queue, queues, offsets).unwrap_or(message.queue_offset);
}

/// Returns the offset of the first message in `queue` that was stored at or after `time`, or the end
/// of the queue. Brokers only find the nearest message, so its store time is read as `group`.
pub async fn first_offset_since(
    session: &Session,
    group: &GroupName,
    queue: &MessageQueue,
    time: TimestampMs,
) -> Result<QueueOffset> {
    // Of several messages with the same store time, Apache's brokers return any.
    let before = TimestampMs(time.0.saturating_sub(1).max(0));
    let mut request = Pull {
        group,
        queue,
        offset: session.search_offset(queue, before).await?,
        max: 1,
        commit: None,
        suspend: None,
        subscription: &Filter::All.subscription(&queue.topic),
        with_subscription: true,
        broker_id: MASTER_ID,
        timeout: session.config.call_timeout,
    };

    loop {
        let Fetched { header, mut records, .. } = fetch(session, &request).await?;
        while let Ok(record) = Record::decode(&records) {
            if record.store_timestamp >= time {
                return Ok(record.queue_offset);
            }
            records = records.slice(record.encoded_len()..);
        }

        // A pull without progress has reached the end of the queue.
        if header.next_begin_offset <= request.offset {
            return Ok(request.offset);
        }
        request.offset = header.next_begin_offset;
        request.max = SEARCH_BATCH;
    }
}

/// Returns the offset of the next pull after a response that contains an unreadable message, and
/// the number of messages that it skips. `messages` are the messages before it.
fn after_unreadable(
    pull: &Pull<'_>,
    messages: &[ReceivedMessage],
    error: &ReceiveError,
) -> (QueueOffset, u64) {
    let offset = match (error, messages.last()) {
        // The error has the offset in the queue of the topic, and not that in a light queue.
        (ReceiveError::Body { offset, .. }, _) if !is_light_queue(&pull.queue.topic) => *offset,
        // The next pull begins with the unreadable record, and then skips it.
        (_, Some(last)) => return (last.queue_offset.plus(1), 0),
        (_, None) => pull.offset,
    };

    let MessageQueue { topic, broker_name, queue_id } = pull.queue;
    tracing::error!(%topic, broker = %broker_name, queue = %queue_id, %offset, %error,
        "a message cannot be read");
    (offset.plus(1), 1)
}

/// Builds the header of a pull from the broker with this id. Slaves do not commit offsets.
fn pull_header<'p>(pull: &Pull<'p>, id: i64) -> PullMessageHeader<'p> {
    let flags = [
        (pull.commit.is_some() && id == MASTER_ID, sys_flag::PULL_COMMIT_OFFSET),
        (pull.suspend.is_some(), sys_flag::PULL_SUSPEND),
        (pull.with_subscription, sys_flag::PULL_SUBSCRIPTION),
    ];

    let subscription: &'p SubscriptionData = pull.subscription;
    PullMessageHeader {
        consumer_group: Cow::Borrowed(pull.group),
        topic: Cow::Borrowed(&pull.queue.topic),
        queue_id: pull.queue.queue_id,
        queue_offset: pull.offset,
        max_msg_nums: pull.max,
        sys_flag: flags.iter().filter(|(is_set, _)| *is_set).map(|(_, bit)| bit).sum(),
        commit_offset: pull.commit.unwrap_or_default(),
        suspend_timeout_millis: pull
            .suspend
            .map_or(0, |suspend| i64::try_from(suspend.as_millis()).unwrap_or(i64::MAX)),
        subscription: pull
            .with_subscription
            .then_some(Cow::Borrowed(subscription.sub_string.as_str())),
        sub_version: subscription.sub_version,
        expression_type: Some(Cow::Borrowed(subscription.expression_type.as_str())),
    }
}

/// Pulls queues on demand. Sends no heartbeats, so brokers do not list it as a member of its group.
pub struct PullConsumer {
    session: Arc<Session>,
    /// The full name of the group.
    group: GroupName,
    /// Whether the consumer pulls as the tools' group without a namespace, and not as `group`. That group
    /// exists on every broker, whereas one in a namespace would have to be created. Cleared when a broker
    /// denies access, because an account may have rights only for `group`.
    pulls_as_tools: AtomicBool,
    /// Broker id for the next pull of the queues that are not read from their master, because a pull
    /// has failed there.
    broker_ids: Mutex<HashMap<MessageQueue, i64>>,
    unreadable: AtomicU64,
}

impl PullConsumer {
    /// Creates a consumer that pulls messages and commits offsets for `group`.
    pub fn start(config: ClientConfig, group: impl Into<GroupName>) -> Self {
        let group: GroupName = group.into();
        let pulls_as_tools = AtomicBool::new(*group == *TOOLS_GROUP && config.namespace.is_some());
        let group = with_namespace(config.namespace.as_deref(), &group).into();
        let session = Session::new(config);
        session.client.wait_while_receiving();
        let broker_ids = Mutex::default();
        let unreadable = AtomicU64::new(0);
        Self { session, group, pulls_as_tools, broker_ids, unreadable }
    }

    /// Pulls as the tools' group from now on, if the account may. Offsets are still those of the own group.
    #[doc(hidden)]
    pub fn pull_as_tools(&self) {
        self.pulls_as_tools.store(true, Ordering::Relaxed);
    }

    fn reading_group(&self) -> GroupName {
        if self.pulls_as_tools.load(Ordering::Relaxed) {
            TOOLS_GROUP.into()
        } else {
            self.group.clone()
        }
    }

    /// Switches to the consumer's own group if `error` denies access to `group`, that of the tools. Returns
    /// whether the request must be repeated.
    fn falls_back_to_own_group(&self, group: &GroupName, error: &ClientError) -> bool {
        if *group == self.group || !error.is_refused() {
            return false;
        }
        self.pulls_as_tools.store(false, Ordering::Relaxed);
        true
    }

    /// Returns the queues of `topic`, sorted. Their topic includes the namespace.
    pub async fn queues(&self, topic: &TopicName) -> Result<Vec<MessageQueue>> {
        let namespace = self.session.config.namespace.as_deref();
        let topic = &with_namespace(namespace, topic).into();
        let route = self.session.routes.refresh(&self.session.namesrv, topic).await?;
        Ok(route.readable.clone())
    }

    /// Lets a broker of `topic` check the SQL92 expression of `filter`.
    ///
    /// # Errors
    /// The broker rejects the expression or cannot be reached.
    pub async fn check_filter(&self, topic: &TopicName, filter: &Filter) -> Result<()> {
        let topic = with_namespace(self.session.config.namespace.as_deref(), topic).into();
        filter.check(&self.session, &self.group, &topic).await
    }

    /// Pulls up to `max` messages of `queue` that match `filter`, starting at `offset`. If there is
    /// no new message, the broker holds the request for the time `wait`.
    pub async fn pull(
        &self,
        queue: &MessageQueue,
        offset: QueueOffset,
        max: i32,
        filter: &Filter,
        wait: Option<Duration>,
    ) -> Result<PullResult> {
        let mut nothing_ahead = ReadAhead::until(offset);
        let pulled =
            self.pull_when(queue, (offset, max), filter, wait, &mut nothing_ahead, async {});
        let (result, ()) = pulled.await?;
        Ok(result)
    }

    /// Like [`PullConsumer::pull`], but can take the response from `ahead`. Decompresses the messages only
    /// after `capacity` is ready, and also returns its output.
    #[doc(hidden)]
    pub async fn pull_when<R>(
        &self,
        queue: &MessageQueue,
        (offset, max): (QueueOffset, i32),
        filter: &Filter,
        wait: Option<Duration>,
        ahead: &mut ReadAhead,
        capacity: impl Future<Output = R>,
    ) -> Result<(PullResult, R)> {
        let subscription = filter.subscription(&queue.topic);
        let group = self.reading_group();
        let mut request = Pull {
            group: &group,
            queue,
            offset,
            max,
            commit: None,
            suspend: wait,
            subscription: &subscription,
            with_subscription: true,
            broker_id: self.broker_ids.lock().get(queue).copied().unwrap_or(MASTER_ID),
            timeout: wait.unwrap_or_default() + self.session.config.call_timeout,
        };

        let header = pull_header(&request, request.broker_id);
        // Without a response that was read ahead, an ordinary pull is sent.
        let fetched = match ahead.answer(&self.session, &queue.broker_name, &header).await {
            Some(part) => part.into(),
            None => {
                // The pull must not repeat offsets that are already requested in advance.
                request.max = ahead.limit(offset, max);
                let fetched = match self.fetch_from_any_copy(&request).await {
                    Err(error) if self.falls_back_to_own_group(&group, &error) => {
                        request.group = &self.group;
                        Box::pin(self.fetch_from_any_copy(&request)).await?
                    }
                    fetched => fetched?,
                };
                self.plan_ahead(ahead, offset, &fetched);
                fetched
            }
        };

        let capacity = capacity.await;
        let mut result = fetched.decode(&request);
        self.unreadable.fetch_add(result.unreadable, Ordering::Relaxed);
        // Brokers compare only the hashes of tags, which different tags can share.
        result.messages.retain(|message| filter.wants(message));

        if let Some(namespace) = self.session.config.namespace.as_deref() {
            for message in &mut result.messages {
                message.topic = without_namespace(Some(namespace), &message.topic).into();
            }
        }
        Ok((result, capacity))
    }

    fn plan_ahead(&self, ahead: &mut ReadAhead, from: QueueOffset, fetched: &Fetched) {
        // A broker reports a reset to a consumer group only once, in the response to any pull. A response
        // that was read ahead can be discarded, so only tools read ahead.
        match &fetched.address {
            Some(address) if *self.reading_group() == *TOOLS_GROUP => {
                let reply = fetched.header.clone();
                let part = PulledPart { from, reply, records: fetched.records.clone() };
                ahead.plan_after(&self.session, address, &part);
            }
            _ => ahead.forget(),
        }
    }

    /// Pulls from the master, even if it suggests a slave, which may lack messages. If the chosen broker is
    /// unreachable, tries the broker with the next id.
    async fn fetch_from_any_copy(&self, request: &Pull<'_>) -> Result<Fetched> {
        let queue = request.queue;
        let mut fetched = match fetch(&self.session, request).await {
            Err(error) if error.is_unreachable() => {
                let next = self.session.routes.next_id(&queue.broker_name, request.broker_id);
                self.broker_ids.lock().insert(queue.clone(), next);
                // The route has no other broker to try.
                if next == request.broker_id {
                    return Err(error);
                }
                fetch(&self.session, &Pull { broker_id: next, ..*request }).await?
            }
            fetched => fetched?,
        };

        // The slave lacks the offset. The master may be back, so refresh the route and try it.
        if fetched.is_from_slave && is_outside(request.offset, &fetched.header) {
            self.session.routes.refresh(&self.session.namesrv, &queue.topic).await?;
            fetched = fetch(&self.session, &Pull { broker_id: MASTER_ID, ..*request }).await?;
            if fetched.is_from_slave && is_outside(request.offset, &fetched.header) {
                return Err(only_on_master(queue, request.offset));
            }
        }

        let mut broker_ids = self.broker_ids.lock();
        if fetched.is_from_slave {
            broker_ids.insert(queue.clone(), fetched.header.suggest_which_broker_id);
        } else {
            broker_ids.remove(queue);
        }
        Ok(fetched)
    }

    /// First offset of `queue`.
    pub async fn min_offset(&self, queue: &MessageQueue) -> Result<QueueOffset> {
        match self.session.min_offset(queue).await {
            Err(error) if error.is_refused() => Ok(self.pull_for_ends(queue).await?.min_offset),
            offset => offset,
        }
    }

    /// One past the last offset of `queue`.
    pub async fn max_offset(&self, queue: &MessageQueue) -> Result<QueueOffset> {
        match self.session.max_offset(queue).await {
            Err(error) if error.is_refused() => Ok(self.pull_for_ends(queue).await?.max_offset),
            offset => offset,
        }
    }

    /// Reads the ends of a queue from a pull response. With ACL 2.0, a consumer can lack the right to request
    /// them directly.
    async fn pull_for_ends(&self, queue: &MessageQueue) -> Result<PullResult> {
        Box::pin(self.pull(queue, QueueOffset(0), 1, &Filter::All, None)).await
    }

    /// Offset of the message stored nearest to `time`.
    pub async fn search_offset(
        &self,
        queue: &MessageQueue,
        time: TimestampMs,
    ) -> Result<QueueOffset> {
        self.session.search_offset(queue, time).await
    }

    /// Offset of the first message stored at or after `time`, or the end of the queue.
    #[doc(hidden)]
    pub async fn first_offset_since(
        &self,
        queue: &MessageQueue,
        time: TimestampMs,
    ) -> Result<QueueOffset> {
        let group = self.reading_group();
        match first_offset_since(&self.session, &group, queue, time).await {
            Err(error) if self.falls_back_to_own_group(&group, &error) => {
                first_offset_since(&self.session, &self.group, queue, time).await
            }
            found => found,
        }
    }

    /// Returns the committed offset of the group in `queue`, or `None` if there is none.
    pub async fn committed(&self, queue: &MessageQueue) -> Result<Option<QueueOffset>> {
        self.session.committed_offset(&self.group, queue).await
    }

    /// Commits `offset`, from which the group will continue in `queue`.
    pub async fn commit(&self, queue: &MessageQueue, offset: QueueOffset) -> Result<()> {
        self.session.commit_offset(&self.group, queue, offset).await
    }

    /// Number of messages that were skipped because they cannot be decoded.
    pub fn unreadable(&self) -> u64 {
        self.unreadable.load(Ordering::Relaxed)
    }

    /// The session of this consumer.
    #[doc(hidden)]
    pub fn session(&self) -> &Arc<Session> {
        &self.session
    }

    /// Closes the connections.
    pub async fn shutdown(self) {
        self.session.close().await;
    }
}

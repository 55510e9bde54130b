//! Handles the requests about messages that a group has not received yet: PEEK_MESSAGE (200052),
//! NOTIFICATION (200054) and POLLING_INFO (200055). They change nothing.

use std::future::ready;
use std::ops::Range;
use std::sync::Arc;

use super::{arrival, deadline};
use crate::Broker;
use crate::config::keys::BrokerConfig;
use crate::operations::lite::receive::until_deliverable;
use crate::operations::pop::receive::{
    MAX_MESSAGES, ReceiveOptions, SearchResult, Subscription, admit, inherited, poll,
};
use crate::operations::progress::beginning::Beginning;
use crate::operations::read_checks::read_limits;
use crate::state::lite::members::Client;
use crate::state::pop::Progress;
use crate::state::pop::cursor::Recipient;
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::headers::messages::pop::{
    ALL_QUEUES, NotificationHeader, NotificationResponseHeader, PeekMessageHeader,
    PollingInfoHeader, PollingInfoResponseHeader, PopMessageResponseHeader,
};
use rmq_protocol::names::{QueueId, QueueOffset, retry_topic};
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;
use rmq_util::clock::TimestampMs;
use rmq_util::tasks::spawn_blocking;

/// A subscription to all messages in `queue`, which can be [`ALL_QUEUES`].
fn unfiltered_subscription<'a>(
    connection: &Connection,
    topic: &'a str,
    group: &'a str,
    queue: QueueId,
) -> Subscription<'a> {
    let only = Some(queue).filter(|queue| *queue != ALL_QUEUES);
    Subscription { topic, group, only, filter: (None, None), peer: connection.peer() }
}

/// PEEK_MESSAGE (200052): the next messages for the group, without delivering them.
pub async fn peek(
    broker: &Arc<Broker>,
    connection: &Connection,
    request: &Frame,
) -> Result<Response, Response> {
    let PeekMessageHeader { consumer_group, topic, queue_id, max_msg_nums } = request.header()?;
    let subscription = unfiltered_subscription(connection, &topic, &consumer_group, queue_id);
    admit(broker, subscription).await?;

    let progress = broker.pops.of(&topic, &consumer_group);
    let only = subscription.only;
    let broker = broker.clone();
    let max = max_msg_nums.clamp(1, MAX_MESSAGES);
    let read =
        spawn_blocking(move || Backlog::of(&broker, &progress).read(only, max, &broker.config()))
            .await;
    let (body, rest_num) =
        read.map_err(|panic| Response::refuse(ResponseCode::SystemError, panic.to_string()))?;

    if body.is_empty() {
        return Err(Response::refuse(ResponseCode::PullNotFound, "NO_MESSAGE_IN_QUEUE"));
    }
    let header = PopMessageResponseHeader { rest_num, ..PopMessageResponseHeader::default() };
    Ok(Response {
        body: body.into(),
        remark: Some("FOUND".into()),
        ..Response::with_header(&header)
    })
}

/// The number of messages that the group has not received yet, in the queues where it has begun.
pub(super) fn unread(
    broker: &Broker,
    Subscription { topic, group, only, .. }: Subscription<'_>,
) -> i64 {
    let progress = broker.pops.of(topic, group);
    let rest = |id| {
        let next = progress.update(&broker.offsets, id, |cursor| cursor.next())?;
        Some(broker.store.max_offset(topic, id).since(next).max(0))
    };
    Backlog::of(broker, &progress).queues(only).filter_map(rest).sum()
}

/// The messages of a topic that a group has yet to receive.
struct Backlog<'a> {
    broker: &'a Broker,
    progress: &'a Progress,
}

impl<'a> Backlog<'a> {
    fn of(broker: &'a Broker, progress: &'a Progress) -> Self {
        Self { broker, progress }
    }

    /// Reads at most `max` messages that the group has not received yet. Also returns how many there are.
    fn read(&self, only: Option<QueueId>, max: i32, config: &BrokerConfig) -> (Vec<u8>, i64) {
        let mut body = Vec::new();
        let mut rest = 0;
        let mut remaining = max;
        for id in self.queues(only) {
            let unread = self.unread(id);
            rest += unread.end.since(unread.start);
            let limits = read_limits(config, remaining);
            if remaining > 0 && !unread.is_empty() && body.len() < limits.memory_bytes {
                let read = self.broker.store.read(
                    &self.progress.topic,
                    id,
                    unread.start,
                    &limits,
                    &|_| true,
                );

                remaining -= i32::try_from(read.records.len()).unwrap_or(remaining);
                read.records.iter().for_each(|record| body.extend_from_slice(record));
            }
        }
        (body, rest)
    }

    fn queues(&self, only: Option<QueueId>) -> impl Iterator<Item = QueueId> {
        let count =
            self.broker.topics.get(&self.progress.topic).map_or(0, |topic| topic.read_queue_nums);
        (0..count).map(QueueId).filter(move |id| only.is_none_or(|only| only == *id))
    }

    /// The offsets of queue `id` that the group has not received yet.
    fn unread(&self, id: QueueId) -> Range<QueueOffset> {
        let next = self.progress.update(&self.broker.offsets, id, |cursor| cursor.next());
        let next = next.or_else(|| self.progress.committed(&self.broker.offsets, id));
        let Progress { group, topic, .. } = self.progress;
        let next = next.unwrap_or_else(|| {
            Beginning::of(self.broker, group, topic).offset_in(&self.broker.store, topic, id)
        });
        next..self.broker.store.max_offset(&self.progress.topic, id).max(next)
    }

    /// Succeeds if the group has a new message, or one whose invisible time is over.
    fn has_message(&self, only: Option<QueueId>, now: TimestampMs) -> SearchResult<()> {
        if self.queues(only).any(|id| !self.unread(id).is_empty()) {
            return Ok(());
        }
        let expiry =
            |id| self.progress.update(&self.broker.offsets, id, |cursor| cursor.first_expiry())?;
        match self.queues(only).filter_map(expiry).min() {
            Some(first) if first <= now => Ok(()),
            first => Err(first),
        }
    }
}

/// NOTIFICATION (200054): waits until there is a message for the group.
pub async fn notify(
    broker: &Arc<Broker>,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let NotificationHeader {
        consumer_group,
        topic,
        queue_id,
        poll_time,
        is_lite_consumer,
        client_id,
    } = request.header()?;
    let subscription = unfiltered_subscription(connection, &topic, &consumer_group, queue_id);
    let (arrived, deadline) = (arrival(request), deadline(poll_time));
    if is_lite_consumer == Some(true) {
        let id = client_id.as_deref().unwrap_or_default().into();
        let client = Client { id, connection: connection.clone(), evict: Arc::new(|_| {}) };
        let options = ReceiveOptions {
            max: 1,
            invisible_ms: 0,
            in_order: None,
            starts_at_first: false,
            recipient: Recipient::default(),
            arrived,
            deadline,
            account: None,
        };
        return Ok(notification(
            until_deliverable(broker, subscription, options, client).await?.is_some(),
        ));
    }
    admit(broker, subscription).await?;

    let progress_in_topic = broker.pops.of(&topic, &consumer_group);
    let retries = broker.pops.of(&retry_topic(&consumer_group), &consumer_group);
    // The progress in retry topics that Apache 5 has created for this group.
    let inherited = inherited(broker, subscription);

    let check_for_message = || {
        let has_message =
            |progress, only| Backlog::of(broker, progress).has_message(only, broker.pops.now());
        let in_topic = has_message(&progress_in_topic, subscription.only);
        let has_retry = || inherited.iter().chain([&retries]).any(|p| has_message(p, None).is_ok());
        ready(in_topic.or_else(|time| if has_retry() { Ok(()) } else { Err(time) }))
    };

    let found = poll(
        broker,
        [&progress_in_topic, &retries],
        arrived..deadline,
        &|| connection.is_closed(),
        check_for_message,
    )
    .await;
    if found.is_some() {
        // A notification takes no message, so the wake-up is passed to a consumer that waits.
        progress_in_topic.wake();
    }
    Ok(notification(found.is_some()))
}

fn notification(has_msg: bool) -> Response {
    Response::with_header(&NotificationResponseHeader { has_msg, polling_full: false })
}

/// POLLING_INFO (200055): how many requests wait for messages of the group.
pub fn waiting(
    broker: &Broker,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let PollingInfoHeader { consumer_group, topic, .. } = request.header()?;
    let progress = broker.pops.get(&topic, &consumer_group);
    let count = progress.map_or(0, |progress| progress.waiting.count());
    let polling_num = i32::try_from(count).unwrap_or(i32::MAX);
    Ok(Response::with_header(&PollingInfoResponseHeader { polling_num }))
}

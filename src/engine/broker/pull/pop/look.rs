//! Handles the requests about messages that a group has not received yet: PEEK_MESSAGE (200052),
//! NOTIFICATION (200054) and POLLING_INFO (200055). They change nothing.

use std::future::ready;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::progress::Progress;
use super::{Broker, LONGEST_WAIT, Looked, MAX_MESSAGES, checked, poll, read_limits, until_ready};
use crate::engine::protocol::headers::messages::pop::{
    ALL_QUEUES, NotificationHeader, NotificationReply, PeekMessageHeader, PollingInfoHeader,
    PollingInfoReply, PopMessageHeader, PopMessageReply,
};
use crate::engine::protocol::names::{QueueId, QueueOffset};
use crate::engine::protocol::request::responses::ResponseCode;
use crate::engine::remoting::connection::Connection;
use crate::engine::remoting::frame::{Frame, Reply};
use crate::engine::util::generics::spawn_blocking;

/// The progress of the group in `header`, after the checks of a pull. Waits until `deadline` for a broker
/// that starts.
async fn progress_for(
    broker: &Arc<Broker>,
    connection: &Connection,
    header: &PopMessageHeader<'_>,
    deadline: Instant,
) -> Result<Arc<Progress>, Reply> {
    until_ready(broker, deadline).await?;
    checked(broker, connection, header).await?;
    Ok(broker.pops.of(&header.topic, &header.consumer_group))
}

/// PEEK_MESSAGE (200052): the next messages for the group, without delivering them.
pub async fn peek(
    broker: &Arc<Broker>,
    connection: &Connection,
    request: &Frame,
) -> Result<Reply, Reply> {
    let PeekMessageHeader { consumer_group, topic, queue_id, max_msg_nums } = request.header()?;
    let header = PopMessageHeader { consumer_group, topic, queue_id, ..Default::default() };
    let progress = progress_for(broker, connection, &header, Instant::now()).await?;
    let (broker, max) = (broker.clone(), max_msg_nums.clamp(1, MAX_MESSAGES));
    let read = spawn_blocking(move || read(&broker, &progress, queue_id, max)).await;
    let (body, rest_num) =
        read.map_err(|panic| Reply::refuse(ResponseCode::SystemError, panic.to_string()))?;
    if body.is_empty() {
        return Err(Reply::refuse(ResponseCode::PullNotFound, "NO_MESSAGE_IN_QUEUE"));
    }
    let header = PopMessageReply { rest_num, ..PopMessageReply::default() };
    Ok(Reply { body: body.into(), ..Reply::with_header(&header) })
}

/// Reads at most `max` messages that the group has not received yet. Also returns how many there are.
fn read(broker: &Broker, progress: &Progress, only: QueueId, max: i32) -> (Vec<u8>, i64) {
    let (mut body, mut rest, mut left) = (Vec::new(), 0, max);
    for (id, unread) in unread(broker, progress, only) {
        rest += unread.end.since(unread.start);
        if left > 0 && !unread.is_empty() {
            let limits = read_limits(&broker.config(), left);
            let mut read = broker.store.read(&progress.topic, id, unread.start, &limits, &|_| true);
            broker.store.check_cold(&mut read);
            left -= i32::try_from(read.records.len()).unwrap_or(left);
            read.records.iter().for_each(|record| body.extend_from_slice(record));
        }
    }
    (body, rest)
}

/// The offsets of each queue that the group has not received yet; of `only` one queue unless it is
/// [`ALL_QUEUES`].
fn unread(
    broker: &Broker,
    progress: &Progress,
    only: QueueId,
) -> Vec<(QueueId, Range<QueueOffset>)> {
    let count = broker.topics.get(&progress.topic).map_or(0, |topic| topic.read_queue_nums);
    let ids = (0..count).map(QueueId).filter(|id| only == ALL_QUEUES || only == *id);
    let mut queues = progress.queues.lock();
    let unread = ids.map(|id| {
        let next = progress.queue(broker, &mut queues, id).cursor.next;
        (id, next..broker.store.max_offset(&progress.topic, id).max(next))
    });
    unread.collect()
}

/// NOTIFICATION (200054): waits until there is a message that the group has not received yet.
pub async fn notify(
    broker: &Arc<Broker>,
    connection: &Connection,
    request: &Frame,
) -> Result<Reply, Reply> {
    let began = Instant::now();
    let header: NotificationHeader<'_> = request.header()?;
    let NotificationHeader { consumer_group, topic, queue_id, poll_time } = header;
    let wait = Duration::from_millis(u64::try_from(poll_time).unwrap_or(0)).min(LONGEST_WAIT);
    let header = PopMessageHeader { consumer_group, topic, queue_id, ..Default::default() };
    let progress = progress_for(broker, connection, &header, began + wait).await?;
    let look = |_| {
        let unread = unread(broker, &progress, queue_id);
        let has_msg = unread.iter().any(|(_, offsets)| !offsets.is_empty());
        ready(Looked { found: has_msg, is_found: has_msg, next_visible: None })
    };
    let has_msg = poll(broker, &progress, connection, began + wait, look).await;
    if has_msg {
        // The message is still there for a consumer that waits.
        progress.news.notify_one();
    }
    Ok(Reply::with_header(&NotificationReply { has_msg, polling_full: false }))
}

/// POLLING_INFO (200055): how many requests wait for messages of the group.
pub fn waiting(broker: &Broker, _: &Arc<Connection>, request: &Frame) -> Result<Reply, Reply> {
    let PollingInfoHeader { consumer_group, topic, .. } = request.header()?;
    let progress = broker.pops.get(&topic, &consumer_group);
    let count = progress.map_or(0, |progress| progress.waiting.count());
    let polling_num = i32::try_from(count).unwrap_or(i32::MAX);
    Ok(Reply::with_header(&PollingInfoReply { polling_num }))
}

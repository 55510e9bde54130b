//! Handles POP_MESSAGE (200050): the members of a group share the queues of a topic, and acknowledge
//! each message. A message that is not acknowledged in time is delivered again, and after too many
//! deliveries it becomes a dead letter.
//!
//! Apache copies such a message to a retry topic. rmq delivers it again from its own queue.

pub mod acknowledge;
pub mod cursor;
pub mod look;
pub mod mode;
pub mod progress;
pub mod saved;
mod take;

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use self::cursor::Recipient;
use self::progress::Progress;
use self::take::{Taken, Wish};
use super::checks::{NotServed, check, create_group};
use super::{Broker, LONGEST_WAIT, read_limits};
use crate::engine::broker::delivery::send_back::bury;
use crate::engine::broker::filter::message_filter::MessageFilter;
use crate::engine::broker::requests::busy::{OVERLOAD, busy};
use crate::engine::protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use crate::engine::protocol::headers::messages::pop::{
    ALL_QUEUES, PopMessageHeader, PopMessageReply,
};
use crate::engine::protocol::headers::messages::pull::PullMessageHeader;
use crate::engine::protocol::message::sys_flag;
use crate::engine::protocol::names::{ClientId, QueueId, QueueOffset};
use crate::engine::protocol::request::ext::{FieldSink, Header, Spelling};
use crate::engine::protocol::request::responses::ResponseCode;
use crate::engine::protocol::request::table::RequestCode;
use crate::engine::remoting::connection::Connection;
use crate::engine::remoting::frame::{Frame, Head, Reply};
use crate::engine::util::clock::TimestampMs;
use crate::engine::util::generics::{spawn, spawn_blocking};

/// Most messages in one answer (Apache's limit).
const MAX_MESSAGES: i32 = 32;
/// Longest time for which a message can be invisible: 12 hours, as in Apache's proxy.
const LONGEST_INVISIBLE_MS: i64 = 12 * 60 * 60 * 1000;

/// Handles the requests that may wait for messages: POP_MESSAGE (200050), PEEK_MESSAGE (200052) and
/// NOTIFICATION (200054).
pub fn serve(broker: &Arc<Broker>, connection: &Arc<Connection>, request: Frame) {
    let Some(room) = broker.long_polls.room_for(request.wire_len()) else {
        return connection.reply(&request, &busy(OVERLOAD));
    };
    let (broker, connection) = (broker.clone(), connection.clone());
    spawn(async move {
        let reply = match request.request_code() {
            RequestCode::PeekMessage => look::peek(&broker, &connection, &request).await,
            RequestCode::Notification => look::notify(&broker, &connection, &request).await,
            _ => match deliver(&broker, &connection, &request).await {
                Ok(()) => return drop(room),
                Err(refusal) => Err(refusal),
            },
        };
        connection.reply(&request, &reply.unwrap_or_else(|refusal| refusal));
        drop(room);
    });
}

/// POP_MESSAGE (200050).
async fn deliver(
    broker: &Arc<Broker>,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<(), Reply> {
    let began = Instant::now();
    let header: PopMessageHeader<'_> = request.header()?;
    let poll_ms = u64::try_from(header.poll_time).unwrap_or(0);
    let deadline = began + Duration::from_millis(poll_ms).min(LONGEST_WAIT);
    until_ready(broker, deadline).await?;
    let (group, filter) = checked(broker, connection, &header).await?;
    let in_order = header.order.unwrap_or(group.consume_message_orderly);
    let pop = Pop {
        broker: broker.clone(),
        progress: broker.pops.of(&header.topic, &header.consumer_group),
        only: Some(header.queue_id).filter(|queue| *queue != ALL_QUEUES),
        max: header.max_msg_nums.clamp(1, MAX_MESSAGES),
        invisible_ms: header.invisible_time.clamp(0, LONGEST_INVISIBLE_MS),
        recipient: Recipient {
            owner: header.renewed_for.as_deref().map(ClientId::from),
            attempt: header.attempt_id.as_deref().filter(|_| in_order).map(Into::into),
        },
        in_order,
        group,
        filter,
    };
    let pop = Arc::new(pop);
    let (now, taken) = pop.wait(connection, deadline).await;
    if taken.messages.is_empty() {
        let remark = "no message within the polling time";
        return Err(Reply::refuse(ResponseCode::POLLING_TIMEOUT, remark));
    }
    let header = pop.header(now, &taken.messages);
    let fields = |sink: &mut dyn FieldSink| header.write(Spelling::Long, sink);
    let records: Vec<_> = taken.messages.into_iter().map(|(_, _, record)| record).collect();
    let head = Head::answer(request, ResponseCode::Success, None);
    let len = records.iter().map(bytes::Bytes::len).sum();
    connection.write_with_slices(|out| head.write(out, Some(&fields), len), records);
    Ok(())
}

/// Waits until the saved progress is loaded after a start.
async fn until_ready(broker: &Broker, deadline: Instant) -> Result<(), Reply> {
    let refuse = |remark: &'static str| Reply::refuse(ResponseCode::ServiceNotAvailable, remark);
    if broker.config().is_slave() {
        return Err(refuse("a slave delivers no messages that are acknowledged one by one"));
    }
    let mut is_ready = broker.pops.is_ready.subscribe();
    let ready = is_ready.wait_for(|ready| *ready);
    let ready = tokio::time::timeout_at(deadline.into(), ready).await;
    ready.map(drop).map_err(|_| refuse("the broker is starting or stopping"))
}

/// Runs the checks of a pull, and creates the group if necessary.
async fn checked(
    broker: &Arc<Broker>,
    connection: &Connection,
    header: &PopMessageHeader<'_>,
) -> Result<(Arc<SubscriptionGroupConfig>, MessageFilter), Reply> {
    let pull = PullMessageHeader {
        consumer_group: header.consumer_group.clone(),
        topic: header.topic.clone(),
        queue_id: header.queue_id.max(QueueId(0)),
        sys_flag: sys_flag::PULL_SUBSCRIPTION,
        subscription: header.expression.clone(),
        expression_type: header.expression_type.clone(),
        ..PullMessageHeader::default()
    };
    let check = || check(broker, &broker.config(), &pull, connection.peer());
    match check() {
        Err(NotServed::UnknownGroup) => {
            let (broker, group) = (broker.clone(), header.consumer_group.to_string());
            let created = move || create_group(&broker, &broker.config(), &group);
            let created = spawn_blocking(created).await;
            created
                .map_err(|panic| Reply::refuse(ResponseCode::SystemError, panic.to_string()))??;
        }
        Err(NotServed::Refused(refusal)) => return Err(refusal),
        Ok(checked) => return Ok(checked),
        Err(NotServed::MayWait) => {}
    }
    check().map_err(|reason| match reason {
        NotServed::Refused(refusal) => refusal,
        _ => Reply::refuse(ResponseCode::SubscriptionGroupNotExist, "the group was deleted"),
    })
}

/// What a waiting request has found.
struct Looked<T> {
    found: T,
    /// Whether that is enough to answer the request.
    is_found: bool,
    /// When an open message becomes visible.
    next_visible: Option<TimestampMs>,
}

/// Looks for messages with `look` until it finds some, or until `deadline`. Looks again when a message
/// arrives or becomes visible.
async fn poll<T, F: Future<Output = Looked<T>>>(
    broker: &Broker,
    progress: &Progress,
    connection: &Connection,
    deadline: Instant,
    look: impl Fn(TimestampMs) -> F,
) -> T {
    let pops = &broker.pops;
    let mut is_ready = pops.is_ready.subscribe();
    let _waiting = (pops.waiting.add(), progress.waiting.add());
    loop {
        // Messages that arrive while this request looks for others wake it at once.
        let mut news = pin!(progress.news.notified());
        news.as_mut().enable();
        let now = pops.now();
        let Looked { found, is_found, next_visible } = look(now).await;
        let is_done = is_found || Instant::now() >= deadline;
        if is_done || connection.is_closed() || !*is_ready.borrow() {
            return found;
        }
        let visible = next_visible.map(|at| at.since(now).max(1).unsigned_abs());
        let visible = visible.map(|ms| Instant::now() + Duration::from_millis(ms));
        let until = visible.map_or(deadline, |visible| visible.min(deadline));
        tokio::select! {
            () = news => {}
            () = tokio::time::sleep_until(until.into()) => {}
            _ = is_ready.wait_for(|ready| !*ready) => {}
        }
    }
}

/// A request for messages that passed all checks.
struct Pop {
    broker: Arc<Broker>,
    progress: Arc<Progress>,
    group: Arc<SubscriptionGroupConfig>,
    filter: MessageFilter,
    /// The only queue to read from.
    only: Option<QueueId>,
    max: i32,
    invisible_ms: i64,
    in_order: bool,
    recipient: Recipient,
}

impl Pop {
    /// Takes messages, or waits for them until `deadline`. Returns the time of the delivery too.
    async fn wait(
        self: &Arc<Self>,
        connection: &Connection,
        deadline: Instant,
    ) -> (TimestampMs, Taken) {
        let look = |now| self.clone().look(now);
        let outcome = poll(&self.broker, &self.progress, connection, deadline, look).await;
        if outcome.1.has_more {
            self.progress.news.notify_one();
        }
        outcome
    }

    async fn look(self: Arc<Self>, now: TimestampMs) -> Looked<(TimestampMs, Taken)> {
        let mut taken = self.take(now).await;
        for dead in taken.dead.drain(..) {
            spawn(self.clone().bury(dead));
        }
        let (is_found, next_visible) = (!taken.messages.is_empty(), taken.next_visible);
        Looked { found: (now, taken), is_found, next_visible }
    }

    async fn take(self: &Arc<Self>, now: TimestampMs) -> Taken {
        if !self.may_block() {
            return self.take_now(now);
        }
        let this = self.clone();
        // After a panic, which is already reported, the consumer receives nothing.
        spawn_blocking(move || this.take_now(now)).await.unwrap_or_default()
    }

    /// Whether the next messages may have to be loaded from disk.
    fn may_block(&self) -> bool {
        let (store, topic) = (&self.broker.store, &self.progress.topic);
        let queues = self.progress.queues.lock();
        let mut nexts = queues.iter().map(|(id, queue)| (*id, queue.cursor.next));
        self.filter.needs_record()
            || queues.is_empty()
            || nexts.any(|(id, next)| store.is_queue_maybe_cold(topic, id, next))
    }

    fn take_now(&self, now: TimestampMs) -> Taken {
        let mut taken = Taken::default();
        let broker = &self.broker;
        let Some(topic) = broker.topics.get(&self.progress.topic) else { return taken };
        let wish = Wish {
            group: &self.group,
            filter: &self.filter,
            limits: read_limits(&broker.config(), self.max),
            invisible_ms: self.invisible_ms,
            in_order: self.in_order,
            recipient: &self.recipient,
        };
        let count = topic.read_queue_nums.max(1);
        // Starts at another queue each time, so that all queues are consumed.
        let first = rand::random_range(0..count);
        let ids = (0..count).map(|id| QueueId((first + id) % count));
        let ids = ids.filter(|id| self.only.is_none_or(|only| only == *id));
        let mut queues = self.progress.queues.lock();
        for id in ids {
            let queue = self.progress.queue(broker, &mut queues, id);
            wish.take(broker, &self.progress, (id, queue), now, &mut taken);
            if taken.has_more {
                break;
            }
        }
        taken
    }

    /// Moves a message that was delivered too often to the dead-letter topic.
    async fn bury(self: Arc<Self>, (id, offset, record): (QueueId, QueueOffset, bytes::Bytes)) {
        let this = self.clone();
        let buried = move || bury(&this.broker, &this.group, &record);
        let buried = spawn_blocking(buried).await;
        match buried {
            Ok(Ok(())) => {
                let mut queues = self.progress.queues.lock();
                if let Some(queue) = queues.get_mut(&id) {
                    queue.cursor.remove(offset);
                    queue.is_changed = true;
                }
            }
            // The message becomes visible again, and the next delivery tries again.
            Ok(Err(error)) => tracing::warn!(%error, "a dead letter is not stored yet"),
            Err(panic) => tracing::error!(%panic, "storing a dead letter"),
        }
    }

    fn header(
        &self,
        now: TimestampMs,
        messages: &[(QueueId, QueueOffset, bytes::Bytes)],
    ) -> PopMessageReply {
        let (mut starts, mut offsets) = (Vec::new(), Vec::new());
        for queue in messages.chunk_by(|a, b| a.0 == b.0) {
            let (id, first, _) = &queue[0];
            let all: Vec<String> = queue.iter().map(|(_, offset, _)| offset.to_string()).collect();
            starts.push(format!("0 {id} {first}"));
            offsets.push(format!("0 {id} {}", all.join(",")));
        }
        PopMessageReply {
            pop_time: now,
            invisible_time: self.invisible_ms,
            revive_qid: 0,
            rest_num: 0,
            start_offset_info: Some(starts.join(";")),
            msg_offset_info: Some(offsets.join(";")),
        }
    }
}

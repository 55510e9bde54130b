//! Handles PULL_MESSAGE (11) and LITE_PULL_MESSAGE (361): returns messages, or holds the request
//! until a message arrives (`broker.md` 5.5).

pub mod by_time;
mod gathering;
mod light;
mod limited;
mod member_filter;
mod moved;
pub mod offset_moved;
pub mod query;
mod recompress;

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::mpsc::UnboundedReceiver;
use tokio::sync::watch;
use tokio::time::MissedTickBehavior;

use self::light::LightPull;
use self::member_filter::PullFilters;
use crate::Broker;
use crate::config::keys::BrokerConfig;
use crate::filter::message_filter::MessageFilter;
use crate::handlers::faults;
use crate::operations::blocking::run_blocking;
use crate::operations::policies::limits::{account_of, for_pulling};
use crate::operations::positions;
use crate::operations::read_checks::{
    NotServed, ReadMode::Pull, check, create_group, has_other_accounts, read_limits,
};
use crate::state::catalog::fences::fence::Redirect;
use crate::state::waiting::busy::{OVERLOAD, busy};
use crate::state::waiting::long_poll::{HeldPull, refuse, refuse_all};
use crate::stats::counter::Count;
use crate::stats::reads::LastPull;
use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use rmq_protocol::bodies::route::MASTER_ID;
use rmq_protocol::bodies::topic_config::TopicConfig;
use rmq_protocol::frame::{Frame, Head, HeaderForm, Response};
use rmq_protocol::headers::messages::pull::{PullMessageHeader, PullMessageResponseHeader};
use rmq_protocol::light::is_light_queue;
use rmq_protocol::message::sys_flag;
use rmq_protocol::names::QueueOffset;
use rmq_protocol::request::ext::{FieldSink, Header, Spelling};
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;
use rmq_remoting::faults::Proceed;
use rmq_store::{ReadLimits, ReadResult, ReadStatus, StoreError};
use rmq_util::tasks::spawn;

/// Interval at which held pulls are checked for timeouts.
const TICK: Duration = Duration::from_millis(100);
/// Maximum time that a pull is held, even if it asks for more. Clients ask for 20 s or less, and
/// pull again if there was no message.
pub(super) const LONGEST_WAIT: Duration = Duration::from_secs(120);

/// Maximum number of held pulls that one task serves. A message for more consumers is sent by several threads.
const PULLS_PER_TASK: usize = 64;

/// Whether a pull runs for the first time, which decides what it may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Attempt {
    /// The pull was just received: it may commit an offset, and may be held.
    First,
    /// The pull has paused for more messages, after it committed its offset. It may still be held.
    Gathered,
    /// The pull was held before: it waits for no further message.
    Woken,
}

/// PULL_MESSAGE (11). Does not block: data that may have to be loaded from disk is read on a blocking
/// thread before it is written to the socket.
pub fn serve(broker: &Arc<Broker>, connection: &Arc<Connection>, request: Frame) {
    serve_on(broker, connection, request, Attempt::First, Thread::OfConnection);
}

/// The thread that runs a pull.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Thread {
    /// A thread that serves connections and must not block.
    OfConnection,
    /// A thread that may block on disk I/O.
    Blocking,
}

fn serve_on(
    broker: &Arc<Broker>,
    connection: &Arc<Connection>,
    frame: Frame,
    attempt: Attempt,
    thread: Thread,
) {
    match run(broker, connection, &frame, attempt, thread) {
        Ok(Outcome::Held) => {}
        Ok(Outcome::PullResponse(mut response))
            if recompress::is_needed(&frame, &response.read.records) =>
        {
            run_blocking(broker, connection, frame, move |broker, connection, frame| {
                match recompress::to_zlib(&mut response.read) {
                    Ok(()) => write(broker, connection, &frame, response),
                    Err(refusal) => refuse(connection, &frame, refusal),
                }
            });
        }
        Ok(Outcome::PullResponse(response)) => write(broker, connection, &frame, response),
        Err(NotServed::Refused(refusal)) => refuse(connection, &frame, refusal),
        Err(NotServed::UnknownGroup) => create_group_and_serve(broker, connection, frame, attempt),
        Err(NotServed::MayWait) => {
            run_blocking(broker, connection, frame, move |broker, connection, frame| {
                serve_on(broker, connection, frame, attempt, Thread::Blocking);
            });
        }
    }
}

fn create_group_and_serve(
    broker: &Arc<Broker>,
    connection: &Arc<Connection>,
    frame: Frame,
    attempt: Attempt,
) {
    run_blocking(broker, connection, frame, move |broker, connection, frame| {
        let created =
            frame.header::<PullMessageHeader<'_>>().map_err(Response::from).and_then(|header| {
                create_group(&broker.groups, &broker.config(), &header.consumer_group)
            });
        match created {
            Ok(()) => serve_on(broker, connection, frame, attempt, Thread::OfConnection),
            Err(refusal) => refuse(connection, &frame, refusal),
        }
    });
}

enum Outcome {
    Held,
    PullResponse(PullResponse),
}

struct PullResponse {
    form: HeaderForm,
    code: ResponseCode,
    header: PullMessageResponseHeader,
    read: ReadResult,
}

/// Runs one attempt of a pull: returns its response, or holds it. `NotServed::MayWait` asks the
/// caller to repeat the attempt on a blocking thread.
fn run(
    broker: &Arc<Broker>,
    connection: &Arc<Connection>,
    frame: &Frame,
    attempt: Attempt,
    thread: Thread,
) -> Result<Outcome, NotServed> {
    let header: PullMessageHeader<'_> = frame.header()?;

    check_admitted(broker, frame, &header, attempt)?;
    let config = broker.config();
    let (topic_config, group, filter) = check(broker, &config, &header, connection.peer(), Pull)?;
    if is_light_queue(&header.topic) {
        let pull = LightPull { broker, connection, frame, header: &header, attempt, thread };
        return pull.run(&config, &topic_config, &group, filter);
    }

    let is_first = attempt == Attempt::First;
    check_position(broker, connection, &header, is_first)?;
    let filters = PullFilters::of(broker, connection.id(), &header, filter);
    let commit = || {
        if is_first && !config.is_slave() {
            commit_from_pull(broker, &header);
        }
    };

    let began = Instant::now();
    let pulled = |next| LastPull { connection: connection.id(), time: began, next };
    let record_empty_pull =
        || record_pull(broker, &header, &topic_config, pulled(header.queue_offset), None);

    let meter = for_pulling(broker, &topic_config, &group, account_of(broker, frame).as_deref());
    // A rate limit holds only a pull that would get messages.
    if meter.has_limits()
        && header.queue_offset < broker.store.max_offset(&header.topic, header.queue_id)
        && let Some(debt) = meter.pause()
    {
        commit();
        record_empty_pull();
        limited::hold(broker, connection, frame, &header, filters.of_read, debt)?;
        return Ok(Outcome::Held);
    }

    let limits = meter.narrow(read_limits(&config, header.max_msg_nums));
    if is_first && gathering::delay(broker, connection, frame, &header, &limits) {
        commit();
        return Ok(Outcome::Held);
    }

    let mut read = match thread {
        Thread::Blocking => read_from_disk(broker, &header, &filters.of_read, &limits)
            .inspect_err(|_| record_empty_pull())?,
        Thread::OfConnection => {
            read_in_memory(broker, &header, &filters.of_read, &limits).ok_or(NotServed::MayWait)?
        }
    };
    // Drops the messages that only other members want, and those moved from another topic that no
    // member would have received there.
    filters.remove_foreign(broker, &header, &mut read);
    moved::remove_unwanted(broker, &header, &mut read);
    let code = response_code(broker, &config, &header, &mut read);

    commit();
    meter.charge_records(read.records.iter());
    count(broker, &header, &read, began);
    record_pull(broker, &header, &topic_config, pulled(read.next_offset), filters.tags());

    let was_held = attempt == Attempt::Woken;
    let may_wait = !was_held && header.sys_flag & sys_flag::PULL_SUSPEND != 0;
    if may_wait && code == ResponseCode::PullNotFound {
        hold(broker, &config, connection, frame, &header, filters.of_read)?;
        return Ok(Outcome::Held);
    }

    if code == ResponseCode::PullOffsetMoved {
        report_out_of_range(broker, &config, &header, &read);
    }
    // Apache responds to a held pull with a JSON header.
    let form = if was_held { HeaderForm::Json } else { frame.form };
    let reply = reply_header(&config, &group, &read);
    record_suggested_slave(broker, connection, &header, &reply);
    Ok(Outcome::PullResponse(PullResponse { form, code, header: reply, read }))
}

/// Refuses a pull while the broker stops. Lets the consumer repeat a held one if the accounts have changed since.
fn check_admitted(
    broker: &Broker,
    frame: &Frame,
    header: &PullMessageHeader<'_>,
    attempt: Attempt,
) -> Result<(), Response> {
    broker.long_polls.check_open()?;
    let held_since = frame.arrived.filter(|_| attempt == Attempt::Woken);
    if !held_since.is_some_and(|arrived| has_other_accounts(broker, arrived)) {
        return Ok(());
    }
    Err(if header.sys_flag & sys_flag::PULL_SUSPEND == 0 {
        // A tool would treat an empty response as the end of the queue.
        busy("the accounts have changed while the pull was held")
    } else {
        redirect(broker, header, Redirect::Continue(header.queue_offset))
    })
}

/// `None` if the read may have to wait for the disk.
fn read_in_memory(
    broker: &Broker,
    header: &PullMessageHeader<'_>,
    filter: &MessageFilter,
    limits: &ReadLimits,
) -> Option<ReadResult> {
    let PullMessageHeader { consumer_group, topic, queue_id, queue_offset, .. } = header;
    if filter.needs_record() && broker.store.max_offset(topic, *queue_id) > *queue_offset {
        return None;
    }
    let wanted = broker.loss_counter().reading((consumer_group, topic, *queue_id), Some(filter));
    broker.store.read_in_memory((topic, *queue_id, *queue_offset), limits, &wanted)
}

fn read_from_disk(
    broker: &Broker,
    header: &PullMessageHeader<'_>,
    filter: &MessageFilter,
    limits: &ReadLimits,
) -> Result<ReadResult, StoreError> {
    let PullMessageHeader { consumer_group, topic, queue_id, queue_offset, .. } = header;
    let wanted = broker.loss_counter().reading((consumer_group, topic, *queue_id), Some(filter));
    broker.store.load_queue(topic, *queue_id, *queue_offset);
    broker.store.try_read((topic, *queue_id, *queue_offset), limits, &wanted)
}

fn reply_header(
    config: &BrokerConfig,
    group: &SubscriptionGroupConfig,
    read: &ReadResult,
) -> PullMessageResponseHeader {
    PullMessageResponseHeader {
        suggest_which_broker_id: suggested_broker(config, group, read),
        next_begin_offset: read.next_offset,
        min_offset: read.min_offset,
        max_offset: read.max_offset,
    }
}

fn report_out_of_range(
    broker: &Broker,
    config: &BrokerConfig,
    header: &PullMessageHeader<'_>,
    read: &ReadResult,
) {
    let group = &*header.consumer_group;
    let topic = &*header.topic;
    let queue = header.queue_id;
    tracing::info!(group, topic, %queue, asked = %header.queue_offset,
        next = %read.next_offset, status = ?read.status, "a pull asked for an offset out of range");
    offset_moved::store_event(
        &broker.appender,
        config,
        group,
        topic,
        queue,
        header.queue_offset,
        read.next_offset,
    );
}

/// The id of the broker from which the consumer should pull next.
fn suggested_broker(
    config: &BrokerConfig,
    group: &SubscriptionGroupConfig,
    read: &ReadResult,
) -> i64 {
    if !config.slave_read_enable {
        0
    } else if read.slow_consumer {
        group.which_broker_when_consume_slowly
    } else {
        group.broker_id
    }
}

/// Returns the response code, and corrects the offset at which the consumer continues.
fn response_code(
    broker: &Broker,
    config: &BrokerConfig,
    header: &PullMessageHeader<'_>,
    read: &mut ReadResult,
) -> ResponseCode {
    let mut code = code_of(read.status, header.queue_offset);
    if config.is_slave() && !config.offset_check_in_slave {
        code = keep_offset(read, code, header.queue_offset);
    }

    let (store, topic, queue) = (&broker.store, &header.topic, header.queue_id);
    let purged = || QueueOffset(0)..store.purged_to(topic, queue).max(store.origin(topic, queue));
    let is_purged =
        read.status == ReadStatus::OffsetTooSmall && purged().contains(&header.queue_offset);
    // After PULL_OFFSET_MOVED, a member would drop the queue for up to 30 s.
    if is_purged && broker.consumers.subscription(&header.consumer_group, &header.topic).is_some() {
        code = ResponseCode::PullRetryImmediately;
        read.next_offset = read.min_offset;
    }
    code
}

fn count(broker: &Broker, header: &PullMessageHeader<'_>, read: &ReadResult, began: Instant) {
    if read.records.is_empty() {
        return broker.stats.missed();
    }
    let group = &*header.consumer_group;
    let topic = &*header.topic;
    let queue = header.queue_id;
    let took_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
    let count = Count::call(read.records.len() as u64, read.total_bytes as u64);
    broker.stats.got(group, topic, queue, Count { took_ms, ..count });
}

/// Remembers who has pulled the queue, how far, and with which tag expression.
fn record_pull(
    broker: &Broker,
    header: &PullMessageHeader<'_>,
    settings: &TopicConfig,
    pull: LastPull,
    tags: Option<&str>,
) {
    let PullMessageHeader { consumer_group, topic, queue_id, queue_offset, .. } = header;
    positions::record_read(broker, (consumer_group, topic, *queue_id), &(*queue_offset..pull.next));
    broker.stats.by_topic.update_reads(consumer_group, topic, *queue_id, |reads| {
        reads.record_pull(pull, queue_id.0 < settings.writable_queues());
        reads.record(*queue_offset..pull.next, tags);
    });
}

/// Commits the offset that a pull carries, if it has one.
fn commit_from_pull(broker: &Broker, header: &PullMessageHeader<'_>) {
    let PullMessageHeader { consumer_group, topic, queue_id, commit_offset, .. } = header;
    let place = (&**consumer_group, &**topic, *queue_id);
    if header.sys_flag & sys_flag::PULL_COMMIT_OFFSET != 0
        && !faults::refuse_commits(broker, topic, consumer_group)
        && broker.offsets.fences.change(place, |fence| fence.commit_in_pull(*commit_offset))
    {
        broker.offsets.advance(consumer_group, topic, *queue_id, *commit_offset);
    }
}

/// Redirects a consumer whose position is outdated.
fn check_position(
    broker: &Broker,
    connection: &Connection,
    header: &PullMessageHeader<'_>,
    is_first: bool,
) -> Result<(), Response> {
    match positions::check_pull(broker, connection, header, !is_first) {
        Some(target) => Err(redirect(broker, header, target)),
        None => Ok(()),
    }
}

fn redirect(broker: &Broker, header: &PullMessageHeader<'_>, target: Redirect) -> Response {
    let min = broker.store.min_offset(&header.topic, header.queue_id);
    let max = broker.store.max_offset(&header.topic, header.queue_id);
    redirect_reply(target, min..max)
}

/// Records that a consumer continues on a slave, if `reply` suggests that.
fn record_suggested_slave(
    broker: &Broker,
    connection: &Connection,
    header: &PullMessageHeader<'_>,
    reply: &PullMessageResponseHeader,
) {
    if reply.suggest_which_broker_id != MASTER_ID && !broker.config().is_slave() {
        let place = (&*header.consumer_group, &*header.topic, header.queue_id);
        positions::record_read_on_slave(broker, connection, place, reply.next_begin_offset);
    }
}

/// A response without messages, which moves the consumer to another offset. `queue` has the offsets of
/// the queue.
fn redirect_reply(redirect: Redirect, queue: Range<QueueOffset>) -> Response {
    let (code, next) = match redirect {
        Redirect::Restart(next) => (ResponseCode::PullOffsetMoved, next),
        Redirect::Continue(next) => (ResponseCode::PullRetryImmediately, next),
    };
    let header = PullMessageResponseHeader {
        suggest_which_broker_id: 0,
        next_begin_offset: next,
        min_offset: queue.start,
        max_offset: queue.end,
    };
    Response { code, ..Response::with_header(&header) }
}

/// Makes the consumer continue at the `requested` offset if that is out of range. Used on slaves
/// with `offsetCheckInSlave` off: they may not have all messages of the master yet.
fn keep_offset(read: &mut ReadResult, code: ResponseCode, requested: QueueOffset) -> ResponseCode {
    let read_something = matches!(
        read.status,
        ReadStatus::Found | ReadStatus::NoMatchedMessage | ReadStatus::MessageWasRemoving
    );
    if !read_something {
        read.next_offset = requested;
    }
    match code {
        ResponseCode::PullOffsetMoved => ResponseCode::PullRetryImmediately,
        code => code,
    }
}

fn write(broker: &Broker, connection: &Arc<Connection>, frame: &Frame, response: PullResponse) {
    if frame.is_oneway() {
        return;
    }
    let PullResponse { form, code, header, mut read } = response;
    if code == ResponseCode::Success {
        match faults::before_delivery(broker, connection, frame) {
            Proceed::AsUsual => {}
            Proceed::WithMessagesTwice => {
                read.records.extend_from_within(..);
                read.total_bytes *= 2;
            }
            Proceed::Not => return,
        }
    }

    let status = match read.status {
        ReadStatus::NoMatchedLogicQueue => ReadStatus::NoMessageInQueue,
        status => status,
    };
    let head = Head { form, ..Head::answer(frame, code, Some(status.name())) };
    let fields = |sink: &mut dyn FieldSink| header.write(Spelling::Long, sink);
    connection
        .write_with_slices(|out| head.write(out, Some(&fields), read.total_bytes), read.records);
    connection.log_response(frame, code);
}

/// Registers the pull as held. Then checks the queue once more, for messages that arrived before
/// the registration. Refuses the pull if the broker holds too many.
fn hold(
    broker: &Arc<Broker>,
    config: &BrokerConfig,
    connection: &Arc<Connection>,
    frame: &Frame,
    header: &PullMessageHeader<'_>,
    filter: MessageFilter,
) -> Result<(), Response> {
    let wait_ms = if config.long_polling_enable {
        header.suspend_timeout_millis
    } else {
        config.short_polling_time_mills
    };
    let wait = Duration::from_millis(u64::try_from(wait_ms).unwrap_or(0)).min(LONGEST_WAIT);

    let frame = frame.without_body();
    let reservation = broker.long_polls.room_for(frame.wire_len()).ok_or_else(|| busy(OVERLOAD))?;
    let pull = HeldPull {
        connection: connection.clone(),
        frame,
        offset: header.queue_offset,
        filter,
        deadline: Instant::now() + wait,
        room: reservation,
    };
    let topic = &*header.topic;
    let queue = header.queue_id;
    broker.long_polls.hold(topic, queue, pull)?;

    let max_offset = if is_light_queue(topic) {
        light::end_or_max(broker, topic)
    } else {
        broker.store.max_offset(topic, queue)
    };
    if max_offset > header.queue_offset {
        wake(broker, broker.long_polls.take_from((topic, queue), |pull| pull.offset < max_offset));
    }
    Ok(())
}

/// Serves held pulls when messages arrive or their time has passed. When `stop` is true, refuses
/// all of them and ends.
pub async fn serve_held_pulls(
    broker: Arc<Broker>,
    mut woken: UnboundedReceiver<Vec<HeldPull>>,
    mut stop: watch::Receiver<bool>,
) {
    let mut tick = tokio::time::interval(TICK);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            Some(pulls) = woken.recv() => wake(&broker, pulls),
            _ = tick.tick() => wake(&broker, broker.long_polls.expired(Instant::now())),
            _ = stop.wait_for(|stop| *stop) => break,
        }
    }

    broker.long_polls.close();
    woken.close();
    while let Some(pulls) = woken.recv().await {
        refuse_all(pulls);
    }
}

/// Runs held pulls again. They get their response now, even without messages, unless a rate limit holds them.
fn wake(broker: &Arc<Broker>, mut pulls: Vec<HeldPull>) {
    while pulls.len() > PULLS_PER_TASK {
        let broker = broker.clone();
        let batch = pulls.split_off(pulls.len() - PULLS_PER_TASK);
        spawn(async move { wake(&broker, batch) });
    }
    for HeldPull { connection, frame, room, .. } in pulls {
        serve_on(broker, &connection, frame, Attempt::Woken, Thread::OfConnection);
        drop(room);
    }
}

/// The response code for the result of a read, as in Apache's `PullMessageProcessor`.
fn code_of(status: ReadStatus, requested: QueueOffset) -> ResponseCode {
    match status {
        ReadStatus::Found => ResponseCode::Success,
        ReadStatus::MessageWasRemoving | ReadStatus::NoMatchedMessage => {
            ResponseCode::PullRetryImmediately
        }
        ReadStatus::NoMatchedLogicQueue | ReadStatus::NoMessageInQueue if requested.0 != 0 => {
            ResponseCode::PullOffsetMoved
        }
        ReadStatus::NoMatchedLogicQueue
        | ReadStatus::NoMessageInQueue
        | ReadStatus::OffsetFoundNull
        | ReadStatus::OffsetOverflowOne => ResponseCode::PullNotFound,
        ReadStatus::OffsetOverflowBadly | ReadStatus::OffsetTooSmall => {
            ResponseCode::PullOffsetMoved
        }
    }
}

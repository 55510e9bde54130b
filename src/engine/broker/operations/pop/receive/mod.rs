//! Delivers messages to the members of a group that share the queues of a topic and acknowledge
//! each message.
//!
//! A message that is not acknowledged in time is delivered again from its own queue, and after too
//! many deliveries it becomes a dead letter. A consumer also receives the messages for its topic
//! from the retry topic of the group: resent dead letters, and retries of consumers that pull.
//! A member that pulls the retry topic itself gets them only in that way. Retries that Apache 5 has
//! left in its retry topics are delivered from there.

mod peek;
mod take;

use std::net::SocketAddr;
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use self::take::{Take, Taken};
use crate::Broker;
use crate::filter::message_filter::MessageFilter;
use crate::operations::policies::limits;
use crate::operations::pop::roster::roster;
use crate::operations::presence::record_mode;
use crate::operations::progress::beginning::Beginning;
use crate::operations::read_checks::{
    NotServed, ReadMode, check, create_group, may_have_lost_rights, read_limits,
};
use crate::operations::retry::move_to_dead_letters;
use crate::operations::state_logs::cursors;
use crate::state::catalog::reading_modes::ReadingMode;
use crate::state::pop::Progress;
use crate::state::pop::cursor::{Cursor, Delivery, MAX_ATTEMPT_ID_LEN, Recipient, Selection};
use crate::state::pop::member_filters::{FilterRequest, OpenRequest, Roster};
use crate::state::waiting::busy::{OVERLOAD, busy};
use crate::state::waiting::gathering::Arriving;
use crate::stats::counter::Count;
use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use rmq_protocol::bodies::topic_config::TopicType;
use rmq_protocol::frame::Response;
use rmq_protocol::headers::messages::pull::PullMessageHeader;
use rmq_protocol::light::is_light_queue;
use rmq_protocol::message::sys_flag;
use rmq_protocol::names::{
    ClientId, QueueId, TopicName, pop_retry_topics, retry_topic, topic_of_pop_retries,
};
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;
use rmq_util::clock::TimestampMs;
use rmq_util::java_hash::string_hash;
use rmq_util::tasks::{spawn, spawn_blocking};

pub use self::peek::until_deliverable;
pub use self::take::{DEAD_LETTER_INVISIBLE_MS, Message};

/// Maximum number of messages in one response (Apache's limit).
pub const MAX_MESSAGES: i32 = 32;
/// Longest time for which a message can be invisible: 12 hours, as in Apache's proxy.
pub const LONGEST_INVISIBLE_MS: i64 = 12 * 60 * 60 * 1000;

/// The messages that a consumer asks for.
#[derive(Clone, Copy)]
pub struct Subscription<'a> {
    pub topic: &'a str,
    pub group: &'a str,
    /// The only queue to read from.
    pub only: Option<QueueId>,
    /// Type (`TAG` by default) and text of the filter expression.
    pub filter: (Option<&'a str>, Option<&'a str>),
    pub peer: SocketAddr,
}

/// How a consumer wants to receive messages.
pub struct ReceiveOptions {
    pub max: i32,
    pub invisible_ms: i64,
    /// Whether the messages of a message group come in order; `None` for the setting of the group.
    pub in_order: Option<bool>,
    /// Whether a new group begins with the oldest message, and not with recent ones.
    pub starts_at_first: bool,
    pub recipient: Recipient,
    /// A time before the rights of the consumer were checked.
    pub arrived: Instant,
    /// End of the wait for a message.
    pub deadline: Instant,
    /// The account whose rate limits apply.
    pub account: Option<String>,
}

/// Messages that were taken for a consumer. Unless [`Receipt::hand_over`] is called, dropping the
/// value makes them visible again at once.
pub struct Receipt {
    pub popped: TimestampMs,
    pub invisible_ms: i64,
    messages: Vec<Message>,
    broker: Arc<Broker>,
    progress: Arc<Progress>,
}

impl Receipt {
    /// Returns the messages, which are all of one topic, and counts them as delivered.
    pub fn hand_over(&mut self) -> Vec<Message> {
        let Progress { group, topic, .. } = &*self.progress;
        for queue in self.messages.chunk_by(|a, b| a.queue == b.queue) {
            let bytes = queue.iter().map(|message| message.record.len() as u64).sum();
            let count = Count::call(queue.len() as u64, bytes);
            self.broker.stats.got(group, topic, queue[0].queue, count);
        }

        for repeated in self.messages.iter().filter(|message| message.earlier_deliveries > 0) {
            self.progress.repeats.record(
                repeated.queue,
                repeated.offset,
                self.popped,
                repeated.earlier_deliveries,
            );
        }
        std::mem::take(&mut self.messages)
    }

    /// The field `revive_queue` of the receipt handles: 1 or 2 for the two forms of a retry topic of
    /// Apache 5, otherwise 0.
    pub fn source(&self) -> i32 {
        let Progress { group, topic, .. } = &*self.progress;
        match topic_of_pop_retries(group, topic) {
            None => 0,
            Some(_) if topic.contains('+') => 2,
            Some(_) => 1,
        }
    }

    /// The topic in which the messages are stored.
    pub fn topic(&self) -> &str {
        &self.progress.topic
    }
}

impl Drop for Receipt {
    fn drop(&mut self) {
        for Message { queue, offset, .. } in &self.messages {
            let delivery = Delivery::new(*offset, self.popped, self.invisible_ms);
            let give_back = |cursor: &mut Cursor| cursor.change(delivery, self.popped, -1);
            self.progress.update(&self.broker.offsets, *queue, give_back);
            self.progress.wake();
        }
    }
}

/// Takes messages for the client on `connection`, or waits for them. Returns `None` at the deadline,
/// or when the client has left. The future can be dropped at any time.
pub async fn receive(
    broker: &Arc<Broker>,
    subscription: Subscription<'_>,
    options: ReceiveOptions,
    connection: &Arc<Connection>,
) -> Result<Option<Receipt>, Response> {
    let (arrived, deadline) = (options.arrived, options.deadline);
    let request = admitted(broker, subscription, options, connection).await?;
    request.take_back_lost_response();
    if let Some(pause) = request.pause_to_gather(deadline) {
        tokio::time::sleep(pause).await;
    }
    request.poll(connection, arrived..deadline, || request.search()).await
}

/// Checks a request for messages, and records the filter of its consumer.
async fn admitted(
    broker: &Arc<Broker>,
    subscription: Subscription<'_>,
    options: ReceiveOptions,
    connection: &Arc<Connection>,
) -> Result<Arc<Request>, Response> {
    let (group, filter) = admit(broker, subscription).await?;
    if group.is_bound_to(subscription.topic) {
        let remark =
            format!("{} is a lite group, whose members are lite consumers", group.group_name);
        return Err(Response::refuse(ResponseCode::NoPermission, remark));
    }

    // Cursors follow a reset of offsets by themselves, so its guards need not wait for a pull.
    broker.offsets.fences.record_cursors(subscription.group, subscription.topic);
    let in_order = options.in_order.unwrap_or(group.consume_message_orderly);
    if in_order && !group.consume_message_orderly {
        let topic = TopicName::from(subscription.topic);
        record_mode(broker, &group.group_name, std::iter::once(&topic), ReadingMode::InOrder);
    }
    // Other deliveries block no later messages, and expire by themselves.
    let needs_attempt = in_order || options.recipient.owner.is_some();
    let attempt = options
        .recipient
        .attempt
        .filter(|attempt| needs_attempt && attempt.len() <= MAX_ATTEMPT_ID_LEN);

    let main = broker.pops.of(subscription.topic, subscription.group);
    let was_member = broker.consumers.is_member(subscription.group, connection.id());
    let filter_request = FilterRequest {
        connection,
        is_member: was_member,
        filter: &filter,
        now: broker.pops.now(),
    };
    // Other members do not skip the messages that this filter selects. The request is refused as
    // busy if there is no memory for a new filter.
    let open = main
        .member_filters
        .record_request(filter_request, || broker.consumers.reserve_for_filter(filter.text()));

    Ok(Arc::new(Request {
        _open: open.ok_or_else(|| busy(OVERLOAD))?,
        broker: broker.clone(),
        main,
        retries: broker.pops.of(&retry_topic(subscription.group), subscription.group),
        inherited: inherited(broker, subscription),
        connection: connection.id(),
        only: subscription.only,
        starts_at_first: options.starts_at_first,
        max: options.max.clamp(1, MAX_MESSAGES),
        invisible_ms: options.invisible_ms.clamp(0, LONGEST_INVISIBLE_MS),
        selection: if in_order { Selection::InOrder } else { Selection::Any },
        recipient: Recipient { owner: options.recipient.owner, attempt },
        account: options.account,
        group,
        filter,
        was_member,
    }))
}

/// The progress in the retry topics that Apache 5 has created for the subscription. The retry topic
/// of another group can have the same name, but this group has no offset there.
pub fn inherited(broker: &Broker, subscription: Subscription<'_>) -> Vec<Arc<Progress>> {
    let Subscription { topic, group, .. } = subscription;
    let topics = pop_retry_topics(group, topic);
    let with_offset =
        topics.iter().filter(|topic| broker.offsets.get(group, topic, QueueId(0)).is_some());
    with_offset.map(|topic| broker.pops.of(topic, group)).collect()
}

/// The response while the cursors are not loaded, or are being handed over to another broker.
pub fn not_serving() -> Response {
    let remark = "the broker is starting or stopping, or it is a slave";
    Response::refuse(ResponseCode::ServiceNotAvailable, remark)
}

/// Checks that this broker serves consumers, and runs the checks of a pull. Creates the group if
/// necessary.
pub async fn admit(
    broker: &Arc<Broker>,
    subscription: Subscription<'_>,
) -> Result<(Arc<SubscriptionGroupConfig>, MessageFilter), Response> {
    if broker.config().is_slave() {
        let remark = "a slave delivers no messages that are acknowledged one by one";
        return Err(Response::refuse(ResponseCode::ServiceNotAvailable, remark));
    }
    if !*broker.pops.is_ready.borrow() {
        return Err(not_serving());
    }
    let Subscription { topic, group, only, filter: (kind, expression), peer } = subscription;
    if is_light_queue(topic) {
        let remark = "a light queue can only be pulled, not received by POP or gRPC";
        return Err(Response::refuse(ResponseCode::RequestCodeNotSupported, remark));
    }

    // The checks take the header of a pull. The flag makes them use the filter of this request
    // instead of the filter in the group's heartbeats.
    let pull = PullMessageHeader {
        consumer_group: group.into(),
        topic: topic.into(),
        queue_id: only.unwrap_or_default(),
        sys_flag: sys_flag::PULL_SUBSCRIPTION,
        subscription: expression.map(Into::into),
        expression_type: kind.map(Into::into),
        ..PullMessageHeader::default()
    };

    let check = || check(broker, &broker.config(), &pull, peer, ReadMode::Pop);
    let mut checked = check();
    if matches!(checked, Err(NotServed::UnknownGroup)) {
        let broker = broker.clone();
        let group = group.to_owned();
        let created =
            spawn_blocking(move || create_group(&broker.groups, &broker.config(), &group)).await;
        created
            .map_err(|panic| Response::refuse(ResponseCode::SystemError, panic.to_string()))??;
        checked = check();
    }

    checked.map(|(_, group, filter)| (group, filter)).map_err(|reason| match reason {
        NotServed::Refused(refusal) => refusal,
        _ => Response::refuse(ResponseCode::SubscriptionGroupNotExist, "the group was deleted"),
    })
}

/// The result of one search: what was found, or when to search again if no message arrives.
pub type SearchResult<T> = Result<T, Option<TimestampMs>>;

/// Searches with `search` until it finds something. Searches again when a message arrives in one of
/// `sources` or becomes visible.
///
/// Returns `None` at the deadline, when the client `is_gone` or may have lost its rights, when a source is
/// deleted, or when this broker stops being the master.
pub async fn poll<T, F: Future<Output = SearchResult<T>>>(
    broker: &Broker,
    sources: [&Arc<Progress>; 2],
    Range { start: arrived, end: deadline }: Range<Instant>,
    is_gone: &(dyn Fn() -> bool + Sync),
    search: impl Fn() -> F,
) -> Option<T> {
    let pops = &broker.pops;
    let [main, retries] = sources;
    let mut is_ready = pops.is_ready.subscribe();
    // Arriving messages wake requests only while some are counted as waiting.
    let _waiting = (pops.waiting.add(), main.waiting.add());
    let mut relay = WakeRelay { progress: main, is_woken: false };
    loop {
        // Messages that arrive during the search wake this request at once.
        let mut news = pin!(main.news.notified());
        let retried = retries.news.notified();
        news.as_mut().enable();
        if is_gone() || !*is_ready.borrow() || !sources.iter().all(|source| pops.contains(source)) {
            return None;
        }

        let result = search().await;
        // If the client has left, another request must get the wake-up.
        relay.is_woken = is_gone();
        let next_visible = match result {
            Ok(_) if relay.is_woken => return None,
            Ok(found) => return Some(found),
            Err(_) if Instant::now() >= deadline => return None,
            Err(next_visible) => next_visible,
        };

        let pause = next_visible.map(|at| at.since(pops.now()).max(1).unsigned_abs());
        let visible = pause.map(|ms| Instant::now() + Duration::from_millis(ms));
        let until = visible.map_or(deadline, |visible| visible.min(deadline));
        tokio::select! {
            () = news => relay.is_woken = true,
            () = retried => {}
            () = tokio::time::sleep_until(until.into()) => {}
            _ = is_ready.wait_for(|ready| !*ready) => {}
        }
        if may_have_lost_rights(broker, arrived, &main.topic, &main.group) {
            return None;
        }
    }
}

/// Wakes another request if this one ends after it was woken and before it has searched.
struct WakeRelay<'p> {
    progress: &'p Progress,
    is_woken: bool,
}

impl Drop for WakeRelay<'_> {
    fn drop(&mut self) {
        if self.is_woken {
            self.progress.wake();
        }
    }
}

/// A request for messages that has passed all checks.
struct Request {
    broker: Arc<Broker>,
    /// The progress in the requested topic.
    main: Arc<Progress>,
    /// The progress in the retry topic of the group.
    retries: Arc<Progress>,
    /// The progress in the retry topics that Apache 5 has left for this group and topic.
    inherited: Vec<Arc<Progress>>,
    group: Arc<SubscriptionGroupConfig>,
    filter: MessageFilter,
    connection: u64,
    /// Whether the client was a member of the group when it sent the request.
    was_member: bool,
    only: Option<QueueId>,
    starts_at_first: bool,
    max: i32,
    invisible_ms: i64,
    selection: Selection,
    recipient: Recipient,
    account: Option<String>,
    _open: OpenRequest,
}

impl Request {
    /// Runs [`poll`] for the client on `connection`.
    async fn poll<T, F: Future<Output = SearchResult<T>>>(
        &self,
        connection: &Connection,
        time: Range<Instant>,
        search: impl Fn() -> F,
    ) -> Result<Option<T>, Response> {
        let Broker { consumers, pops, .. } = &*self.broker;
        let has_left =
            || self.was_member && !consumers.is_member(&self.main.group, self.connection);
        let is_gone = || connection.is_closed() || has_left();
        match poll(&self.broker, [&self.main, &self.retries], time, &is_gone, search).await {
            None if !*pops.is_ready.borrow() => Err(not_serving()),
            found => Ok(found),
        }
    }

    /// Which open messages of `progress` the request gets.
    fn selection_in(&self, progress: &Arc<Progress>) -> Selection {
        if Arc::ptr_eq(progress, &self.main) {
            self.selection
        } else if Arc::ptr_eq(progress, &self.retries) {
            // All topics of the group share its retry topic, where the key of a message is the hash of
            // its original topic.
            Selection::OnlyKey(string_hash(&self.main.topic))
        } else {
            Selection::Any
        }
    }

    /// Makes the messages of a lost response visible again when the client repeats its attempt id.
    /// Covers all queues, because a search ends as soon as it has enough messages.
    fn take_back_lost_response(&self) {
        let Some(attempt) = &self.recipient.attempt else { return };
        let now = self.broker.pops.now();
        for progress in [&self.main, &self.retries].into_iter().chain(&self.inherited) {
            for id in self.queues(progress) {
                progress.update(&self.broker.offsets, id, |cursor| cursor.take_back(attempt, now));
            }
        }
    }

    /// How long the request waits for more messages before its first search.
    fn pause_to_gather(&self, deadline: Instant) -> Option<Duration> {
        // The next message of a message group comes only after an acknowledgement, so a pause would add up.
        if self.selection == Selection::InOrder {
            return None;
        }

        let Broker { store, offsets, .. } = &*self.broker;
        let waiting_in = |id| {
            let next = self.main.inspect(offsets, id, Cursor::next)?;
            Some(store.max_offset(&self.main.topic, id).since(next))
        };
        let wanted = i64::from(self.max);
        let mut waiting = 0;
        for id in self.queues(&self.main).filter(|id| self.only.is_none_or(|only| only == *id)) {
            waiting += waiting_in(id)?;
            if waiting >= wanted {
                return None;
            }
        }

        let setting_ms = self.broker.config().gather_messages_millis;
        let arriving = Arriving { wanted, waiting };
        let pause = self.broker.keeping_up.pause(&self.group.group_name, arriving, setting_ms)?;
        (Instant::now() + pause < deadline).then_some(pause)
    }

    /// Searches the retry topics, and then the topic itself.
    async fn search(self: &Arc<Self>) -> SearchResult<Receipt> {
        let mut next_visible = None;
        for retries in std::iter::once(&self.retries).chain(&self.inherited) {
            if !self.has_retries(retries) || self.is_pulled_by_member(retries) {
                continue;
            }
            // Otherwise a group that gets only retries would skip the messages that reach the topic
            // meanwhile.
            if self.lacks_offsets() {
                self.begin().await;
            }
            match self.search_in(retries).await {
                Ok(receipt) => {
                    // This request may have been woken for a message of the topic itself.
                    self.main.wake();
                    return Ok(receipt);
                }
                Err(time) => next_visible = time.into_iter().chain(next_visible).min(),
            }
        }
        self.search_in(&self.main).await.map_err(|time| time.into_iter().chain(next_visible).min())
    }

    fn queues(&self, progress: &Progress) -> impl Iterator<Item = QueueId> + use<> {
        let topic = self.broker.topics.get(&progress.topic);
        (0..topic.map_or(0, |topic| topic.read_queue_nums)).map(QueueId)
    }

    fn lacks_offsets(&self) -> bool {
        self.queues(&self.main).any(|id| self.main.committed(&self.broker.offsets, id).is_none())
    }

    fn has_retries(&self, retries: &Progress) -> bool {
        let broker = &self.broker;
        let is_behind = |id| {
            let committed = retries.committed(&broker.offsets, id).unwrap_or_default();
            committed < broker.store.max_offset(&retries.topic, id)
        };
        retries.topic != self.main.topic && self.queues(retries).any(is_behind)
    }

    /// A push consumer of the remoting client pulls the retry topic also in POP mode.
    fn is_pulled_by_member(&self, retries: &Progress) -> bool {
        self.broker.consumers.pulls_topic(&retries.group, &retries.topic, self.connection)
    }

    /// Gives the group its offsets in the topic, and takes no message.
    async fn begin(self: &Arc<Self>) {
        let search_lock = self.main.search_lock.clone().lock_owned().await;
        if *self.broker.pops.is_ready.borrow() {
            let this = self.clone();
            let subscribing = spawn_blocking(move || {
                let _guard = search_lock;
                this.subscribe(&this.main);
            });
            // A panic is already reported.
            drop(subscribing.await);
        }
    }

    async fn search_in(self: &Arc<Self>, progress: &Arc<Progress>) -> SearchResult<Receipt> {
        let search_lock = progress.search_lock.clone().lock_owned().await;
        if !*self.broker.pops.is_ready.borrow() {
            return Err(None);
        }

        let roster = roster(&self.broker, &self.main);
        if !self.may_block(progress, roster.as_deref()) {
            return self.take(progress, roster.as_deref());
        }
        let this = self.clone();
        let progress = progress.clone();
        let taking = spawn_blocking(move || {
            let _guard = search_lock;
            this.subscribe(&progress);
            this.take(&progress, roster.as_deref())
        });
        // After a panic, which is already reported, the consumer receives nothing.
        taking.await.unwrap_or(Err(None))
    }

    /// Whether a cursor is missing, or messages may have to be loaded from disk.
    fn may_block(&self, progress: &Progress, roster: Option<&Roster>) -> bool {
        let store = &self.broker.store;
        let topic = &progress.topic;
        let mut filters = roster.iter().flat_map(|roster| &*roster.filters).chain([&self.filter]);
        let needs_record = filters.any(MessageFilter::needs_record);
        self.queues(progress).any(|id| {
            let floor = progress.update(&self.broker.offsets, id, |cursor| cursor.floor());
            floor.is_none_or(|floor| {
                floor < store.max_offset(topic, id)
                    && (needs_record
                        || store.is_queue_maybe_cold(topic, id, floor)
                        || store.is_on_disk(topic, id, floor))
            })
        })
    }

    /// Gives the group a cursor and an offset in every queue. Blocks.
    fn subscribe(&self, progress: &Arc<Progress>) {
        let broker = &self.broker;
        let topic = &progress.topic;
        let beginning = if self.starts_at_first || *topic == self.retries.topic {
            Beginning::First
        } else {
            Beginning::of(broker, &progress.group, topic).in_cluster(broker, &progress.group, topic)
        };

        let mut has_started = false;
        for id in self.queues(progress) {
            // The empty update only tests whether the queue has a cursor and an offset. A progress
            // that was deleted meanwhile gets no new offsets.
            if progress.update(&broker.offsets, id, |_| ()).is_none()
                && broker.pops.contains(progress)
            {
                let committed = progress.committed(&broker.offsets, id);
                let start =
                    committed.unwrap_or_else(|| beginning.offset_in(&broker.store, topic, id));
                has_started |= progress.add(&broker.offsets, id, Cursor::at(start));
            }
        }
        if has_started {
            beginning.extend_to_other_topics(broker, &progress.group, topic);
            // Otherwise, the group could start at a later message after a crash.
            cursors::save(broker, Some(progress));
            broker.store.flush_log();
        }
    }

    /// Decides in which order the queues are searched. In a topic with priorities, the number of a
    /// queue is the priority of its messages.
    fn put_in_order(&self, ids: &mut [QueueId], progress: &Progress) {
        let kind = self.broker.topics.get(&progress.topic).and_then(|topic| topic.message_type());
        let is_by_priority = kind == Some(TopicType::Priority)
            && self.selection == Selection::Any
            && rand::random_range(0..100) < self.group.priority_factor();
        if !is_by_priority {
            // Starts at another queue each time, so that all queues are consumed.
            ids.rotate_left(rand::random_range(0..ids.len().max(1)));
        } else if self.broker.config().priority_order_asc {
            ids.reverse();
        }
    }

    /// Takes messages from the queues of `progress`, within the rate limits, and starts to store
    /// the dead letters among them. `roster` has the filters of the members if they differ. Without
    /// messages, returns when to search again.
    fn take(&self, progress: &Arc<Progress>, roster: Option<&Roster>) -> SearchResult<Receipt> {
        let broker = &self.broker;
        let is_main_topic = Arc::ptr_eq(progress, &self.main);
        let meter = limits::for_receiving(
            broker,
            &self.main.topic,
            &progress.group,
            self.account.as_deref(),
        );
        if let Some(debt) = meter.pause() {
            // The random part lets the members take turns. The limit can change meanwhile.
            let ms = debt.as_millis().min(1000) as i64 + rand::random_range(1..50);
            return Err(Some(TimestampMs(broker.pops.now().0 + ms)));
        }

        let is_online = |client: &ClientId| broker.consumers.is_present(&progress.group, client);
        let of_all_members = roster.map(|roster| self.filter.or(roster.filters.clone()));
        let take = Take {
            store: &broker.store,
            offsets: &broker.offsets,
            loss_counter: broker.loss_counter(),
            counters: &broker.stats.by_topic,
            progress,
            topic: &self.main.topic,
            filter: &self.filter,
            roster,
            group_filter: of_all_members.as_ref().unwrap_or(&self.filter),
            selection: self.selection_in(progress),
            recipient: &self.recipient,
            is_online: &is_online,
            limits: meter.narrow(read_limits(&broker.config(), self.max)),
            invisible_ms: self.invisible_ms,
            max_retries: self.group.retry_max_times,
            now: broker.pops.now(),
        };

        let is_wanted = |id: &QueueId| !is_main_topic || self.only.is_none_or(|only| only == *id);
        let mut ids: Vec<QueueId> = self.queues(progress).filter(is_wanted).collect();
        self.put_in_order(&mut ids, progress);
        let mut taken = Taken::default();
        for id in ids {
            take.queue(id, &mut taken);
            if taken.is_full {
                // More messages may be left for another waiting request.
                progress.wake();
                break;
            }
        }

        if taken.concerns_others {
            progress.news.notify_waiters();
        }
        for dead in taken.dead {
            let broker = broker.clone();
            let group = self.group.clone();
            spawn(dead_letter_later(broker, group, progress.clone(), dead, take.now));
        }

        meter.charge_records(taken.messages.iter().map(|message| &message.record));
        if taken.messages.is_empty() {
            return Err(taken.next_visible);
        }
        let broker = broker.clone();
        let progress = progress.clone();
        let popped = take.now;
        let invisible_ms = self.invisible_ms;
        Ok(Receipt { popped, invisible_ms, messages: taken.messages, broker, progress })
    }
}

/// Moves a message that was delivered too often to the dead-letter topic. After a failure, the
/// message becomes visible again, and the next consumer tries again.
async fn dead_letter_later(
    broker: Arc<Broker>,
    group: Arc<SubscriptionGroupConfig>,
    progress: Arc<Progress>,
    dead: Message,
    popped: TimestampMs,
) {
    let storing = spawn_blocking(move || {
        if let Err(error) = move_to_dead_letters(&broker, &group, &dead.counted_record()) {
            return tracing::warn!(%error, "a dead letter is not stored yet");
        }
        let delivery = Delivery::new(dead.offset, popped, DEAD_LETTER_INVISIBLE_MS);
        progress.update(&broker.offsets, dead.queue, |cursor| cursor.acknowledge(delivery, popped));
        progress.wake();
    });
    // A panic is already reported.
    drop(storing.await);
}

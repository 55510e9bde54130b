//! Delivers the messages of lite topics to a member of a lite group.
//!
//! One response can have messages of many names. After a delivery, a name delivers no further
//! messages until the delivered ones are acknowledged or visible again.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::Notify;

use super::acknowledge::LiteDeliveries;
use super::find::{Found, ReadBudget, Stored, find_and_pass};
use super::follow::reading_of;
use crate::Broker;
use crate::operations::dead_letter::Failure;
use crate::operations::policies::limits;
use crate::operations::pop::receive::{
    DEAD_LETTER_INVISIBLE_MS, LONGEST_INVISIBLE_MS, MAX_MESSAGES, Message, ReceiveOptions,
    Subscription, admit, not_serving,
};
use crate::operations::read_checks::{may_have_lost_rights, read_limits};
use crate::operations::retry::move_to_dead_letters;
use crate::state::lite::Reading;
use crate::state::lite::backlog::{Batch, Name, in_cursor};
use crate::state::lite::members::{Client, Member};
use crate::state::pop::cursor::{Delivery, MAX_ATTEMPT_ID_LEN, Recipient};
use crate::stats::counter::Count;
use rmq_protocol::bodies::five::lite_settings::Sharing;
use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use rmq_protocol::frame::Response;
use rmq_protocol::light::Digest;
use rmq_protocol::names::{PhysicalOffset, TopicName};
use rmq_store::StoreError;
use rmq_util::clock::TimestampMs;
use rmq_util::tasks::spawn_blocking;

/// Pause after which a waiting consumer repeats a failed read.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// Maximum number of names that one search scans.
const MAX_NAMES_PER_SEARCH: usize = 4096;

/// Messages that were taken for a consumer. Unless [`LiteReceipt::hand_over`] is called, dropping the value
/// makes them visible again at once.
pub struct LiteReceipt {
    pub popped: TimestampMs,
    pub invisible_ms: i64,
    messages: Vec<(PhysicalOffset, Message)>,
    broker: Arc<Broker>,
    reading: Arc<Reading>,
}

impl LiteReceipt {
    /// Returns the messages, and counts them as delivered.
    pub fn hand_over(&mut self) -> Vec<Message> {
        let messages = Vec::from_iter(self.messages.drain(..).map(|(_, message)| message));
        for queue in messages.chunk_by(|a, b| a.queue == b.queue) {
            let bytes = queue.iter().map(|message| message.record.len() as u64).sum();
            let count = Count::call(queue.len() as u64, bytes);
            self.broker.stats.got(&self.reading.group, &self.reading.parent, queue[0].queue, count);
        }
        messages
    }
}

impl Drop for LiteReceipt {
    fn drop(&mut self) {
        if !self.messages.is_empty() {
            let delivery = |at| Delivery::new(in_cursor(at), self.popped, self.invisible_ms);
            let open = LiteDeliveries { broker: &self.broker, reading: self.reading.clone() };
            open.give_back(self.messages.iter().map(|(at, _)| delivery(*at)));
        }
    }
}

/// Takes messages for `client`, or waits for them. Returns `None` at the deadline, or when the client has
/// left. The future can be dropped at any time.
pub async fn receive(
    broker: &Arc<Broker>,
    subscription: Subscription<'_>,
    options: ReceiveOptions,
    client: Client,
) -> Result<Option<LiteReceipt>, Response> {
    let deadline = options.deadline;
    let request = admitted(broker, subscription, options, client).await?;
    search_until(&request, deadline, || request.search()).await
}

/// Like [`receive`], but takes no messages.
pub async fn until_deliverable(
    broker: &Arc<Broker>,
    subscription: Subscription<'_>,
    options: ReceiveOptions,
    client: Client,
) -> Result<Option<()>, Response> {
    let deadline = options.deadline;
    let request = admitted(broker, subscription, options, client).await?;
    let search = || async {
        if !request.has_deliverable() {
            return Err(None);
        }
        // The client may take from another broker instead.
        request.signal().notify_one();
        Ok(())
    };
    search_until(&request, deadline, search).await
}

async fn admitted(
    broker: &Arc<Broker>,
    subscription: Subscription<'_>,
    options: ReceiveOptions,
    client: Client,
) -> Result<Arc<Request>, Response> {
    let (group, _) = admit(broker, subscription).await?;
    let attempt = options.recipient.attempt.filter(|attempt| attempt.len() <= MAX_ATTEMPT_ID_LEN);
    let request = Arc::new(Request {
        broker: broker.clone(),
        parent: subscription.topic.into(),
        is_wildcard: group.lite_sharing() == Sharing::Wildcard,
        group,
        client,
        max: options.max.clamp(1, MAX_MESSAGES),
        invisible_ms: options.invisible_ms.clamp(0, LONGEST_INVISIBLE_MS),
        recipient: Recipient { owner: options.recipient.owner, attempt },
        account: options.account,
        arrived: options.arrived,
    });
    request.repeat_lost_response();
    Ok(request)
}

/// Calls `search` whenever messages may have become deliverable, until it finds some.
///
/// Returns `None` at the deadline, when the client may have lost its rights, or when it, its topic or its group
/// is gone. Fails if this broker stops being the master.
async fn search_until<T, F: Future<Output = SearchResult<T>>>(
    request: &Request,
    deadline: Instant,
    search: impl Fn() -> F,
) -> Result<Option<T>, Response> {
    let mut is_ready = request.broker.pops.is_ready.subscribe();
    loop {
        if !*is_ready.borrow() {
            return Err(not_serving());
        }
        if request.is_obsolete() {
            return Ok(None);
        }

        let signal = request.signal();
        let mut news = pin!(signal.notified());
        // Registers before the search, so that a message that arrives meanwhile ends the wait.
        news.as_mut().enable();
        let pause = match search().await {
            Ok(found) => return Ok(Some(found)),
            Err(_) if Instant::now() >= deadline => return Ok(None),
            Err(pause) => pause,
        };

        let until = pause.map_or(deadline, |pause| deadline.min(Instant::now() + pause));
        tokio::select! {
            () = news => {}
            () = tokio::time::sleep_until(until.into()) => {}
            _ = is_ready.wait_for(|ready| !*ready) => {}
        }
        let Request { broker, arrived, parent, group, .. } = request;
        if may_have_lost_rights(broker, *arrived, parent, &group.group_name) {
            // Another request must get the wake-up.
            signal.notify_one();
            return Ok(None);
        }
    }
}

/// The result of one search: messages, or after which pause to search again if nothing is offered.
type SearchResult<T = LiteReceipt> = Result<T, Option<Duration>>;

/// A request for messages that has passed all checks.
struct Request {
    broker: Arc<Broker>,
    parent: TopicName,
    group: Arc<SubscriptionGroupConfig>,
    is_wildcard: bool,
    client: Client,
    max: i32,
    invisible_ms: i64,
    recipient: Recipient,
    account: Option<String>,
    arrived: Instant,
}

/// The result of an attempt to take messages from one name.
enum Outcome {
    Delivered,
    /// The name is finished or blocked. It is offered again when that changes.
    Nothing,
    /// The name may be deliverable, but not now.
    Later,
}

impl Request {
    fn reading(&self) -> Arc<Reading> {
        reading_of(&self.broker, &self.parent, &self.group.group_name)
    }

    /// Whether the client has left, or its topic or its group is gone.
    fn is_obsolete(&self) -> bool {
        let group = self.broker.groups.get(&self.group.group_name);
        self.client.connection.is_closed()
            || self.broker.topics.get(&self.parent).is_none()
            || group.is_none_or(|group| !group.is_bound_to(&self.parent))
    }

    fn with_member<T>(&self, change: impl FnOnce(&mut Member) -> T) -> T {
        let mut members = self.broker.lite.members.lock();
        change(members.of(&self.group.group_name).join(&self.client, self.broker.store.now()))
    }

    /// The notification that wakes this request.
    fn signal(&self) -> Arc<Notify> {
        let of_member = self.with_member(|member| member.news.clone());
        if self.is_wildcard {
            self.broker.lite.members.lock().of(&self.group.group_name).news.clone()
        } else {
            of_member
        }
    }

    fn repeat_lost_response(&self) {
        let Some(attempt) = &self.recipient.attempt else { return };
        let names = self.with_member(|member| member.take_attempt(attempt));
        if !names.is_empty() {
            LiteDeliveries { broker: &self.broker, reading: self.reading() }
                .repeat(names, &self.recipient);
        }
    }

    fn may_find(&self, reading: &Reading) -> bool {
        let may_find = reading
            .live_backlog()
            .is_some_and(|backlog| backlog.has_capacity() && backlog.has_deliverable());
        may_find && (self.is_wildcard || self.with_member(|member| member.has_offers()))
    }

    /// Whether one of the client's names has a message. The others are offered again when they get one.
    fn has_deliverable(&self) -> bool {
        let reading = self.reading();
        while self.may_find(&reading) {
            if self.is_wildcard {
                return true;
            }
            let Some(digest) = self.with_member(Member::take_first_offer) else { break };
            if reading.backlog().deliverable(digest).is_some() {
                self.with_member(|member| member.return_offer(digest));
                return true;
            }
        }
        false
    }

    async fn search(self: &Arc<Self>) -> SearchResult {
        let reading = self.reading();
        if !self.may_find(&reading) {
            return Err(None);
        }
        let this = self.clone();
        // After a panic, which is already reported, the consumer receives nothing.
        spawn_blocking(move || this.take(reading)).await.unwrap_or(Err(None))
    }

    fn next_name(&self, reading: &Reading) -> Option<Digest> {
        if self.is_wildcard {
            reading.backlog().next_deliverable()
        } else {
            self.with_member(Member::take_offer)
        }
    }

    /// Takes messages from the deliverable names, as many as the request and the rate limits allow.
    /// Without messages, returns the pause before the next search. Blocks.
    fn take(&self, reading: Arc<Reading>) -> SearchResult {
        let broker = &self.broker;
        let meter =
            limits::for_receiving(broker, &self.parent, &reading.group, self.account.as_deref());
        if let Some(debt) = meter.pause() {
            // The random part lets the members take turns. The limit can change meanwhile.
            let spread = Duration::from_millis(rand::random_range(1..50));
            return Err(Some(debt.min(Duration::from_secs(1)) + spread));
        }

        let limits = meter.narrow(read_limits(&broker.config(), self.max));
        let mut budget =
            ReadBudget { messages: limits.max_messages, bytes: limits.memory_bytes.max(1) };
        let mut receipt = LiteReceipt {
            popped: broker.pops.now(),
            invisible_ms: self.invisible_ms,
            messages: Vec::new(),
            broker: broker.clone(),
            reading: reading.clone(),
        };

        let mut delivered = Vec::new();
        let mut later = Vec::new();
        for _ in 0..MAX_NAMES_PER_SEARCH {
            if budget.messages == 0 || budget.bytes == 0 {
                break;
            }
            let Some(digest) = self.next_name(&reading) else { break };
            // A wildcard group gets its names round-robin, so a repeated name ends the round.
            if later.contains(&digest) {
                break;
            }
            match self.take_from(digest, &mut budget, &mut receipt) {
                Ok(Outcome::Delivered) => delivered.push(digest),
                Ok(Outcome::Nothing) => {}
                Ok(Outcome::Later) => later.push(digest),
                Err(error) => {
                    tracing::debug!(%error, topic = %self.parent, "a lite consumer has to wait");
                    later.push(digest);
                }
            }
        }

        // Another request can take the remaining messages.
        if later.is_empty() && self.may_find(&reading) {
            self.signal().notify_one();
        }
        self.with_member(|member| {
            later.iter().for_each(|digest| member.return_offer(*digest));
            if !delivered.is_empty() {
                member.last_consume = broker.store.now();
                // If the response is lost, the client repeats this id and gets these names again.
                if let Some(attempt) = &self.recipient.attempt {
                    member.record_attempt(attempt.clone(), delivered);
                }
            }
        });

        meter.charge_records(receipt.messages.iter().map(|(_, message)| &message.record));
        if receipt.messages.is_empty() {
            return Err((!later.is_empty()).then_some(RETRY_PAUSE));
        }
        Ok(receipt)
    }

    /// Adds the first messages of a name to `receipt`.
    fn take_from(
        &self,
        digest: Digest,
        budget: &mut ReadBudget,
        receipt: &mut LiteReceipt,
    ) -> Result<Outcome, StoreError> {
        let reading = receipt.reading.clone();
        let Some((name, found)) = find_and_pass(&self.broker, &reading, digest, *budget)? else {
            return Ok(self.offer_if_deliverable(&reading, digest));
        };
        if found.messages.is_empty() {
            return Ok(self.offer_if_deliverable(&reading, digest));
        }
        // `0` is the first unfinished message of the name, which holds up all later ones.
        let failure = Failure::NotAcknowledged { deliveries: name.deliveries_of(0) };
        if failure.is_dead_letter(self.group.retry_max_times) {
            return Ok(self.dead_letter_first(reading, digest, &name, found));
        }

        let places = Vec::from_iter(found.messages.iter().map(|message| message.at));
        let batch = Batch {
            messages: &places,
            next: found.next,
            now: receipt.popped,
            invisible_ms: self.invisible_ms,
            recipient: &self.recipient,
        };
        if let Some(outcome) = self.try_deliver(&reading, digest, &name, &batch) {
            return Ok(outcome);
        }

        for (index, stored) in found.messages.into_iter().enumerate() {
            budget.messages -= 1;
            budget.bytes = budget.bytes.saturating_sub(stored.record.len());
            receipt.messages.push((stored.at, counted(stored, name.deliveries_of(index))));
        }
        Ok(Outcome::Delivered)
    }

    /// For a name that has changed while it was read: offers it again if it is still deliverable.
    fn offer_if_deliverable(&self, reading: &Reading, digest: Digest) -> Outcome {
        let is_deliverable =
            reading.live_backlog().is_some_and(|backlog| backlog.deliverable(digest).is_some());
        if is_deliverable {
            self.broker.lite.offer(&reading.group, [digest]);
        }
        Outcome::Nothing
    }

    /// Records the delivery of `batch`, or returns why it cannot be made.
    fn try_deliver(
        &self,
        reading: &Reading,
        digest: Digest,
        seen: &Name,
        batch: &Batch<'_>,
    ) -> Option<Outcome> {
        // The guard delays a hand-over until the delivery is recorded.
        let is_ready = self.broker.pops.is_ready.borrow();
        let Some(mut backlog) = reading.live_backlog() else { return Some(Outcome::Later) };
        if !*is_ready || !backlog.has_capacity() {
            return Some(Outcome::Later);
        }
        if backlog.still(digest, seen).is_none() {
            drop(backlog);
            return Some(self.offer_if_deliverable(reading, digest));
        }
        backlog.deliver(digest, batch);
        None
    }

    /// Moves the first message of a name to the dead-letter topic. After a failure, the message becomes
    /// visible again, and the next consumer tries again.
    fn dead_letter_first(
        &self,
        reading: Arc<Reading>,
        digest: Digest,
        name: &Name,
        mut found: Found,
    ) -> Outcome {
        let dead = found.messages.remove(0);
        let at = dead.at;
        let now = self.broker.pops.now();
        let next = found.start();
        // A delivery to no client keeps the name from other members until the dead letter is
        // stored.
        let recipient = &Recipient::default();
        let batch =
            Batch { messages: &[at], next, now, invisible_ms: DEAD_LETTER_INVISIBLE_MS, recipient };
        if let Some(outcome) = self.try_deliver(&reading, digest, name, &batch) {
            return outcome;
        }

        match move_to_dead_letters(
            &self.broker,
            &self.group,
            &counted(dead, name.deliveries).counted_record(),
        ) {
            Ok(()) => {
                let open = LiteDeliveries { broker: &self.broker, reading };
                // If this comes too late, the message becomes a dead letter twice.
                drop(open.finish(Delivery::new(in_cursor(at), now, DEAD_LETTER_INVISIBLE_MS)));
            }
            Err(error) => tracing::warn!(%error, "a dead letter is not stored yet"),
        }
        Outcome::Nothing
    }
}

fn counted(stored: Stored, earlier_deliveries: i32) -> Message {
    let Stored { queue, offset, record, .. } = stored;
    Message { queue, offset, record, earlier_deliveries }
}

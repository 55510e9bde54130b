//! Checks and encodes the messages of producers, and passes them to the append thread.
//!
//! Sends that arrive together are encoded into one [`Group`], appended together, and get their
//! responses together (`results.rs`). Nothing in this module blocks.

pub mod checks;
pub mod light;
pub mod results;

use std::sync::Arc;
use std::time::{Duration, Instant};

use smallvec::SmallVec;

use self::checks::{Accepted, NotAccepted, Outgoing, accept, common_fields, message_illegal};
use self::results::{Producer, Results, Waiting};
use super::retry::may_use_reserve;
use super::transactions::half_messages;
use crate::Broker;
use crate::config::keys::BrokerConfig;
use crate::operations::policies::limits;
use crate::state::appends::hidden_messages::{Redirect, transaction_field};
use crate::state::limiters::{Exceeded, LONGEST_HOLD};
use crate::state::timers;
use crate::state::waiting::busy::busy_for;
use crate::state::waiting::workers::Class;
use rmq_protocol::frame::Response;
use rmq_protocol::light::has_light_queues;
use rmq_protocol::message::batch::decode_batch;
use rmq_protocol::message::properties::{
    PROPERTY_SEPARATOR, properties, property, property_value, property_values, push_property,
    with_properties,
};
use rmq_protocol::message::recall_handle::RecallHandle;
use rmq_protocol::message::record::Record;
use rmq_protocol::message::{record, sys_flag};
use rmq_protocol::name_rules::{HALF_TOPIC, TIMER_TOPIC};
use rmq_protocol::names::{
    DEAD_LETTER_TOPIC_PREFIX, PhysicalOffset, QueueId, QueueOffset, RETRY_TOPIC_PREFIX, TopicName,
    is_group_topic,
};
use rmq_protocol::request::responses::ResponseCode;
use rmq_store::{
    Entries, Entry, Group, KeyHashes, Kind, RefusedReason, Ticket, UnitTag, key_hash, key_hashes,
    resembles_lost_sector,
};
use rmq_util::clock::TimestampMs;
use rmq_util::config_keys::running::Current;
use rmq_util::java_hash::string_hash;

/// A group is submitted once its records have this size in bytes, even if more sends were read with
/// it.
const LARGE_GROUP: usize = 8 << 20;
/// Maximum size in bytes of the records of one batch. Each record repeats the topic and the
/// properties of the batch, so a small request could otherwise fill the memory.
const MAX_BATCH_RECORDS: usize = 64 << 20;
/// Bytes by which a hidden message can grow when the broker copies it, with the state record that
/// follows it.
const COPY_OVERHEAD: usize = 256;

/// Bytes reserved for the cluster name, which the broker adds as a property. Enough for most names.
const CLUSTER_NAME_CAPACITY: usize = 32;

/// The sender of a send, and how rate limits and slaves affect it.
pub struct Terms<'a> {
    pub account: Option<&'a str>,
    /// Id of the connection. Each one has its share of a rate limit.
    pub sender: u64,
    /// A send without a response does not wait for slaves.
    pub has_response: bool,
    /// The send is not added if a rate limit has a larger debt.
    pub tolerated_debt: Duration,
}

/// The effect of the rate limits on a valid send.
pub enum Pace {
    Free,
    /// The send is added, and exceeds a limit by this time.
    Slowed(Duration),
    /// The send is not added.
    Exceeded(Exceeded),
}

/// Sends of one producer, until they are submitted to the append thread. `R` identifies a send in its
/// response.
pub struct Sends<'b, R> {
    broker: &'b Arc<Broker>,
    config: Current<BrokerConfig>,
    records: Vec<u8>,
    entries: Entries,
    waiting: SmallVec<Waiting<R>, 1>,
    /// An upper estimate of the number of sends, and of their total size in bytes.
    expected: (usize, usize),
    /// Properties of the current message, encoded.
    text: String,
    /// Bytes in the bodies of the current send.
    body_bytes: usize,
    /// Whether all sends are failed messages of consumers that may be stored on a full disk.
    uses_reserve: bool,
}

impl<'b, R> Sends<'b, R> {
    /// Starts without sends. `expected` is their number and total size in bytes.
    pub fn new(broker: &'b Arc<Broker>, expected: (usize, usize)) -> Self {
        Self {
            broker,
            config: broker.config(),
            records: Vec::new(),
            entries: Entries::default(),
            waiting: SmallVec::new(),
            expected,
            text: String::new(),
            body_bytes: 0,
            uses_reserve: true,
        }
    }

    /// Reserves memory for all expected sends, when the first one is added.
    fn reserve_capacity(&mut self) {
        if self.records.capacity() == 0 {
            let (sends, bytes) = self.expected;
            self.records = self.broker.store.spare_buffer();
            self.records.reserve(bytes.min(LARGE_GROUP));
            self.entries.reserve(sends);
            self.waiting.reserve(sends);
        }
    }

    /// Checks a send and adds its records. If the send is not accepted, the group stays as it was.
    pub fn add(
        &mut self,
        send: Outgoing<'_>,
        request: R,
        terms: Terms<'_>,
    ) -> Result<Pace, NotAccepted> {
        // This check comes first, so that a busy broker does no work for the send
        // (`SendMessageProcessor.rejectRequest`).
        if self.broker.store.is_stuck()
            && let Some(busy) = busy_for(RefusedReason::Stuck)
        {
            return Err(NotAccepted::Refused(busy));
        }
        let send = accept((&self.broker.topics, &self.broker.groups), &self.config, send)?;

        let meter = limits::for_sending(self.broker, &send.topic, terms.account, terms.sender);
        if let Some(meter) = &meter
            && let Err(exceeded) = meter.admit(terms.tolerated_debt)
        {
            return Ok(Pace::Exceeded(exceeded));
        }

        self.body_bytes = 0;
        self.reserve_capacity();
        let records_before = self.records.len();
        let entries_before = self.entries.len();
        let encoded =
            if send.is_batch { self.encode_batch(&send) } else { self.encode_single(&send) };
        if let Err(refusal) = encoded {
            self.records.truncate(records_before);
            self.entries.truncate(entries_before);
            return Err(NotAccepted::Refused(refusal.and_fields(common_fields(&self.config))));
        }

        let entries = &self.entries[entries_before..];
        let queue = entries.first().map(|entry| self.entries.queue(entry));
        // A delayed or half message is stored in an internal topic, and is counted there.
        let topic = match queue.map(|queue| queue.topic()) {
            Some(redirect) if *redirect != send.topic.topic_name => redirect.clone(),
            _ => send.topic.topic_name.clone(),
        };

        // A client sends a dead letter to the retry topic of its group, and `accept` has changed
        // the topic.
        if let Some(group) = topic.strip_prefix(DEAD_LETTER_TOPIC_PREFIX) {
            let [first] = property_values(&self.text, [property::RETRY_TOPIC]);
            self.broker.stats.events.dead_letter(first.unwrap_or(&topic), group);
        }

        let name = &send.topic.topic_name;
        self.uses_reserve =
            self.uses_reserve && is_group_topic(name) && may_use_reserve(&self.broker.store, name);
        let is_timer_message = *topic == *TIMER_TOPIC && !send.is_batch;
        let recall_handle = if is_timer_message { self.recall_handle(&send) } else { None };

        let mut pause = None;
        if let Some(meter) = meter {
            meter.charge(entries.len(), self.body_bytes);
            if terms.has_response {
                pause = meter.pause();
            }
        }

        self.waiting.push(Waiting {
            hold: pause.map(|pause| pause.min(LONGEST_HOLD)),
            recall_handle,
            request,
            stored_in: queue.map_or(send.response_queue, |queue| queue.id()),
            queue_id: send.response_queue,
            entries: entries.len(),
            log_len: self.records.len() - records_before,
            waits: terms.has_response && entries.iter().any(|entry| entry.waits_for_flush),
            topic,
        });
        Ok(pause.map_or(Pace::Free, Pace::Slowed))
    }

    /// The handle of the timer message that was encoded last.
    fn recall_handle(&self, send: &Accepted<'_>) -> Option<Box<RecallHandle>> {
        let topic = &send.topic.topic_name;
        if topic.starts_with(RETRY_TOPIC_PREFIX) {
            return None;
        }
        let [due, id] = property_values(&self.text, [property::TIMER_OUT_MS, property::UNIQUE_KEY]);
        let due = TimestampMs(due?.parse().ok()?);
        Some(Box::new(RecallHandle::new(topic, &self.config.broker_name, due, id?)))
    }

    /// Encodes a send with one message. Adds the broker's properties, and redirects a half, delayed
    /// or timer message to its internal topic.
    fn encode_single(&mut self, send: &Accepted<'_>) -> Result<(), Response> {
        let mut known = KnownProperties::default();
        let text = send.header.properties.as_deref().unwrap_or_default();
        self.text.clear();
        self.text.reserve(text.len() + CLUSTER_NAME_CAPACITY);
        for (name, value) in properties(text) {
            known.read(&send.topic.topic_name, name, value);
            let is_replaced =
                self.is_dropped(name) || (send.needs_region && name == property::MSG_REGION);
            // `WAIT` only says whether the send waits for the flush. Apache does not store it either.
            if name != property::WAIT && !is_replaced {
                push_property(&mut self.text, name, value);
            }
        }
        // Java consumers of RocketMQ 5 write a trace only for messages with a region.
        if send.needs_region {
            push_property(&mut self.text, property::MSG_REGION, &self.config.region_id);
        }
        push_broker_properties(&mut self.text, &self.config);

        let part = MessagePart { body: send.body, flag: send.header.flag, joined: false };
        if (known.is_half() || known.delay_level() > 0 || known.is_timed)
            && let Some(redirect) = self.redirect(send, text, &known)?
        {
            return self.push_redirected(send, &part, redirect, known.waits);
        }
        self.push(&Place::of(send), send, &part, known)
    }

    /// Whether the producer's property `name` is not stored. [`push_broker_properties`] replaces two
    /// of them. A POP receipt comes with a received message that is sent on; the next POP consumer
    /// would take it for its own, and drop the message as timed out.
    fn is_dropped(&self, name: &str) -> bool {
        name == property::CLUSTER
            || name == property::POP_RECEIPT
            || (name == property::TRACE_ON && !self.config.trace_on)
    }

    /// Where to store a half message or a delayed message until consumers may see it. `None` if the
    /// message goes to its own topic.
    fn redirect(
        &self,
        send: &Accepted<'_>,
        sent: &str,
        known: &KnownProperties,
    ) -> Result<Option<Redirect>, Response> {
        if send.topic.is_lite() {
            return Err(light::refuse_redirect());
        }
        if known.names_lite_topic {
            light::check_copy(self.broker, &send.topic.topic_name)?;
        }
        let listed = known.lists_light_queues && has_light_queues(&send.topic.topic_name);
        let with_places =
            if listed { Some(light::in_listed_queues(self.broker, sent)?) } else { None };
        let sent = with_places.as_deref().unwrap_or(sent);

        let cluster = self.config.broker_cluster_name.as_str();
        let region = self.config.region_id.as_str();

        // Like Apache, keeps the property `WAIT` here.
        let mut added = vec![(property::CLUSTER, Some(cluster)), (property::POP_RECEIPT, None)];
        if send.needs_region {
            added.push((property::MSG_REGION, Some(region)));
        }
        if !self.config.trace_on {
            added.push((property::TRACE_ON, Some("false")));
        }
        let text = with_properties(sent, &added);

        let real_place = (send.topic.topic_name.as_str(), send.queue_id);
        let now = self.broker.store.now();
        // A delay level takes precedence over a time.
        if known.is_timed && known.delay_level() <= 0 {
            if !self.config.timer_wheel_enable {
                let remark = "messages with a time are refused: timerWheelEnable is false";
                return Err(Response::refuse(ResponseCode::SystemError, remark));
            }
            timers::check_time(&text, now, self.config.timer_max_delay_sec)?;
        }

        if known.is_half() {
            return half_messages::redirect(&self.config, real_place, &text).map(Some);
        }
        // A record with the flag of a prepared or rolled-back transaction gets no place in a queue,
        // so it cannot be delayed.
        if !Kind::of_sys_flag(send.sys_flag).is_queued() {
            return Ok(None);
        }
        if let Some(redirect) = self.broker.delay.redirect(known.delay_level(), real_place, &text) {
            return Ok(Some(redirect));
        }

        let timed = timers::redirect(real_place, &text, now).ok().flatten();
        if timed.is_some() {
            self.broker.timers.check_disk_budget()?;
        }
        Ok(timed)
    }

    /// Like [`Self::push`], for the internal topic and the properties of `redirect`. `waits` is the
    /// producer's property `WAIT`.
    fn push_redirected(
        &mut self,
        send: &Accepted<'_>,
        part: &MessagePart<'_>,
        redirect: Redirect,
        waits: Option<bool>,
    ) -> Result<(), Response> {
        let topic = TopicName::from(redirect.topic);
        let text = redirect.properties;
        let known = KnownProperties {
            tag: Some(self.broker.store.unit_tag(&topic, &text)),
            key_hashes: key_hashes(&topic, &text),
            waits,
            ..KnownProperties::default()
        };

        // As in Apache, a half message is stored without a transaction type, so that it gets an
        // offset in its queue (`store.md` 5.2).
        let sys_flag = if topic.as_str() == HALF_TOPIC {
            send.sys_flag & !sys_flag::TRANSACTION_MASK
        } else {
            send.sys_flag
        };
        self.text = text;
        let place = Place { topic: &topic, queue_id: redirect.queue_id, sys_flag };
        let before = self.records.len();
        self.push(&place, send, part, known)?;
        // The message must also fit into a log file when it is stored in its own topic.
        let len = self.records.len() - before + send.topic.topic_name.len() + COPY_OVERHEAD;
        if len as u64 > self.broker.store.log_file_size() {
            return Err(message_illegal(&self.config));
        }
        Ok(())
    }

    /// Encodes the messages of a batch, which are stored all or none. Refuses an empty batch and
    /// half messages. Delayed messages are allowed only with the property `OWN_DELAYS`, and then
    /// every message must have a delay.
    fn encode_batch(&mut self, send: &Accepted<'_>) -> Result<(), Response> {
        let mut shared = String::new();
        let mut shared_known = KnownProperties::default();
        let mut waits = true;
        let of_batch = send.header.properties.as_deref().unwrap_or_default();
        // A client of RocketMQ 5 gives the batch an id, and may give it the keys of all its messages.
        // Each message keeps its own id and keys.
        let has_id = property_value(of_batch, property::UNIQUE_KEY).is_some();
        let has_own_delays = property_value(of_batch, property::OWN_DELAYS).is_some();
        let is_delay_marker =
            |name| has_own_delays && [property::DELAY, property::OWN_DELAYS].contains(&name);
        for (name, value) in properties(of_batch).filter(|(name, _)| !is_delay_marker(*name)) {
            waits &= name != property::WAIT || value.eq_ignore_ascii_case("true");
            let names_batch = has_id && [property::UNIQUE_KEY, property::KEYS].contains(&name);
            if !self.is_dropped(name) && !names_batch {
                shared_known.read(&send.topic.topic_name, name, value);
                push_property(&mut shared, name, value);
            }
        }
        push_broker_properties(&mut shared, &self.config);

        let mut joined = false;
        let before = self.records.len();
        let mut hidden_in = None;
        for message in decode_batch(send.body) {
            let message = message.map_err(|_| message_illegal(&self.config))?;
            let mut known = KnownProperties::default();
            for (name, value) in properties(message.properties) {
                known.read(&send.topic.topic_name, name, value);
            }
            // The properties of the batch are stored after those of the message, and override them.
            known.add(&shared_known);
            known.waits = Some(waits);
            if known.is_half() || (known.delay_level() > 0 || known.is_timed) != has_own_delays {
                return Err(message_illegal(&self.config));
            }

            self.text.clear();
            if known.has_pop_receipt {
                self.text = with_properties(message.properties, &[(property::POP_RECEIPT, None)]);
            } else {
                self.text.push_str(message.properties);
            }
            if !self.text.is_empty() && !self.text.ends_with(PROPERTY_SEPARATOR) {
                self.text.push(PROPERTY_SEPARATOR);
            }
            self.text.push_str(&shared);

            let part = MessagePart { body: message.body, flag: message.flag, joined };
            if has_own_delays {
                // The response has the offset of the first message only, so all must wait in one
                // queue.
                let redirect = self.redirect(send, &self.text, &known)?.filter(|redirect| {
                    let queue = (redirect.topic, redirect.queue_id);
                    *hidden_in.get_or_insert(queue) == queue
                });
                self.push_redirected(
                    send,
                    &part,
                    redirect.ok_or_else(|| message_illegal(&self.config))?,
                    known.waits,
                )?;
            } else {
                self.push(&Place::of(send), send, &part, known)?;
            }

            joined = true;
            if self.records.len() - before > MAX_BATCH_RECORDS {
                return Err(message_illegal(&self.config));
            }
        }
        if joined { Ok(()) } else { Err(message_illegal(&self.config)) }
    }

    /// Encodes one message with the properties in `text`, and adds its entry.
    fn push(
        &mut self,
        place: &Place<'_>,
        send: &Accepted<'_>,
        part: &MessagePart<'_>,
        known: KnownProperties,
    ) -> Result<(), Response> {
        // Recovery would take a whole sector of zeros for a torn write, and cut the log there.
        if resembles_lost_sector(&self.text) {
            let remark =
                "a property has 512 or more NUL characters in a row; put binary data into the body";
            return Err(Response::refuse(ResponseCode::MessageIllegal, remark));
        }

        let is_light = self.add_light_places(send, &known)?;
        self.body_bytes += part.body.len();
        let header = &send.header;
        let before = self.records.len();
        let tag = known.tag.unwrap_or(UnitTag::Code(0));
        // The append thread fills in the offsets and the store time. In a message with a delay
        // level, the transaction offset holds the delay.
        let record = Record {
            body_crc: record::body_crc(part.body),
            queue_id: place.queue_id,
            flag: part.flag,
            queue_offset: QueueOffset::default(),
            physical_offset: PhysicalOffset::default(),
            sys_flag: place.sys_flag,
            born_timestamp: header.born_timestamp,
            born_host: send.producer,
            store_timestamp: TimestampMs::default(),
            store_host: self.broker.appender.host,
            reconsume_times: header.reconsume_times.unwrap_or(0),
            prepared_transaction_offset: transaction_field(tag, PhysicalOffset::default()),
            body: part.body,
            topic: place.topic,
            properties: &self.text,
        };
        record.encode(&mut self.records).map_err(|_| message_illegal(&self.config))?;

        let store = &self.broker.store;
        let queue = self
            .entries
            .place(place.topic, place.queue_id, || store.queue(place.topic, place.queue_id));
        self.entries.push(Entry {
            queue,
            len: (self.records.len() - before) as u32,
            tag,
            key_hashes: known.key_hashes,
            kind: Kind::of_sys_flag(place.sys_flag),
            waits_for_flush: known.waits.unwrap_or(true),
            joined: part.joined,
        });
        // The append thread also writes the offsets in the light queues into the properties.
        if is_light {
            store.light().number(&mut self.entries, &record, self.records.len());
        }
        Ok(())
    }

    /// Adds the places of a message in light queues to `text`. Returns whether it may have any.
    fn add_light_places(
        &mut self,
        send: &Accepted<'_>,
        known: &KnownProperties,
    ) -> Result<bool, Response> {
        if send.topic.is_lite() {
            self.text = light::in_lite_topic(self.broker, &send.topic, &self.text, send.sys_flag)?;
            return Ok(true);
        }
        if known.names_lite_topic {
            light::check_copy(self.broker, &send.topic.topic_name)?;
        }
        let is_listed = known.lists_light_queues && has_light_queues(&send.topic.topic_name);
        if is_listed {
            self.text = light::in_listed_queues(self.broker, &self.text)?;
        }
        Ok(is_listed)
    }

    /// Whether the group is large enough to be submitted.
    pub fn is_large(&self) -> bool {
        self.records.len() >= LARGE_GROUP
    }

    /// Submits the sends to the append thread. If the store refuses them, all get their responses
    /// now.
    pub fn submit<P: Producer<Request = R>>(self, producer: impl FnOnce() -> P) {
        if self.waiting.is_empty() {
            return;
        }

        let since = Instant::now();
        let requests = self.waiting.len();
        let ticket = Ticket {
            since,
            timeout: Class::Send.queue_timeout(&self.config),
            requests,
            uses_reserve: self.uses_reserve,
        };

        let results = Results::new(self.broker.clone(), producer(), self.waiting, since);
        let records = self.records;
        let entries = self.entries;
        let group = Group { records, entries, sink: Box::new(results), ticket };
        if let Err(mut refused) = self.broker.appender.helpers.submit(group) {
            refused.group.sink.refused(refused.reason);
        }
    }
}

/// Where the messages of a send are stored, and with which flags.
struct Place<'a> {
    topic: &'a TopicName,
    queue_id: QueueId,
    sys_flag: i32,
}

impl<'a> Place<'a> {
    fn of(send: &'a Accepted<'_>) -> Self {
        let topic = &send.topic.topic_name;
        Self { topic, queue_id: send.queue_id, sys_flag: send.sys_flag }
    }
}

/// The parts of a send that differ from message to message.
struct MessagePart<'f> {
    body: &'f [u8],
    flag: i32,
    joined: bool,
}

/// Appends the properties that the broker gives to every message.
fn push_broker_properties(text: &mut String, config: &BrokerConfig) {
    // Consumers write traces unless the message forbids it.
    if !config.trace_on {
        push_property(text, property::TRACE_ON, "false");
    }
    push_property(text, property::CLUSTER, &config.broker_cluster_name);
}

/// The message properties that the broker evaluates; `None` if a property is missing.
#[derive(Default)]
struct KnownProperties {
    tag: Option<UnitTag>,
    key_hashes: KeyHashes,
    waits: Option<bool>,
    is_half: Option<bool>,
    delay_level: Option<i32>,
    /// Whether the producer has set a time for the delivery.
    is_timed: bool,
    names_lite_topic: bool,
    lists_light_queues: bool,
    has_pop_receipt: bool,
}

impl KnownProperties {
    fn read(&mut self, topic: &str, name: &str, value: &str) {
        let is_true = || Some(value.eq_ignore_ascii_case("true"));
        match name {
            property::TAGS => self.tag = Some(UnitTag::Code(i64::from(string_hash(value)))),
            property::UNIQUE_KEY => self.key_hashes.push(key_hash(topic, value)),
            property::KEYS => {
                for key in value.split(' ').filter(|key| !key.is_empty()) {
                    self.key_hashes.push(key_hash(topic, key));
                }
            }
            property::WAIT => self.waits = is_true(),
            property::TRANSACTION_PREPARED => self.is_half = is_true(),
            property::DELAY => self.delay_level = Some(value.parse().unwrap_or(0)),
            property::TIMER_DELAY_SECONDS
            | property::TIMER_DELAY_MS
            | property::TIMER_DELIVER_MS => self.is_timed = true,
            property::LITE_TOPIC => self.names_lite_topic = true,
            property::INNER_MULTI_DISPATCH => self.lists_light_queues = true,
            property::POP_RECEIPT => self.has_pop_receipt = true,
            _ => {}
        }
    }

    /// Adds later properties. They override earlier ones, except for keys, which are all kept.
    fn add(&mut self, later: &Self) {
        self.tag = later.tag.or(self.tag);
        for hash in later.key_hashes.as_slice() {
            self.key_hashes.push(*hash);
        }
        self.waits = later.waits.or(self.waits);
        self.is_half = later.is_half.or(self.is_half);
        self.delay_level = later.delay_level.or(self.delay_level);
        self.is_timed |= later.is_timed;
        self.names_lite_topic |= later.names_lite_topic;
        self.lists_light_queues |= later.lists_light_queues;
    }

    fn is_half(&self) -> bool {
        self.is_half == Some(true)
    }

    /// The delay level; 0 or less means no delay.
    fn delay_level(&self) -> i32 {
        self.delay_level.unwrap_or(0)
    }
}

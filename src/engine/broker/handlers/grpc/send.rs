//! Stores messages of producers, and recalls delayed ones.

use std::collections::BTreeMap;
use std::future::ready;
use std::io::Read;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use flate2::read::{GzDecoder, ZlibDecoder};
use md5::{Digest as _, Md5};
use sha1::Sha1;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

use super::caller::Call;
use super::forward;
use super::forward::placement::Placement;
use super::forward::{RoutedCall, Target};
use super::message::{is_reserved, milliseconds, type_of};
use super::routes::names::topic_name;
use super::status::{of_code, ok, overall, refused, status};
use super::transaction::transaction_id;
use crate::Broker;
use crate::acl::Actions;
use crate::config::keys::BrokerConfig;
use crate::operations::blocking::blocking;
use crate::operations::send::checks::{NotAccepted, Outgoing};
use crate::operations::send::light::not_a_parent;
use crate::operations::send::results::{Producer, Respond, Stored, When};
use crate::operations::send::{Pace, Sends, Terms};
use crate::operations::timers::recall;
use crate::state::limiters::{LONGEST_HOLD, REFUSAL_PAUSE};
use crate::state::timers;
use rmq_protocol::bodies::faults::Operation;
use rmq_protocol::bodies::topic_config::{PERM_WRITE, TopicConfig, TopicType};
use rmq_protocol::grpc::calls::{
    RecallMessageRequest, RecallMessageResponse, SendMessageRequest, SendMessageResponse,
    SendResultEntry,
};
use rmq_protocol::grpc::shared::{
    Code, DigestType, Encoding, Message, MessageType, Status, SystemProperties,
};
use rmq_protocol::headers::messages::send::SendMessageHeader;
use rmq_protocol::light::check_lite_name;
use rmq_protocol::message::compression::{DEFLATED_FLAGS, MAX_PLAIN_LEN, deflate};
use rmq_protocol::message::properties::{
    NAME_VALUE_SEPARATOR, PROPERTY_SEPARATOR, property, push_property,
};
use rmq_protocol::message::recall_handle::RecallHandle;
use rmq_protocol::message::record::upper_hex;
use rmq_protocol::message::sys_flag;
use rmq_protocol::names::{QueueId, RETRY_TOPIC_PREFIX};
use rmq_protocol::request::responses::ResponseCode;
use rmq_store::Appended;
use rmq_util::clock::TimestampMs;

const SEND: &str = "SendMessage";
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

/// SendMessage: stores messages of one topic, or forwards them to the master that must store them.
pub async fn send(call: Call, request: SendMessageRequest) -> Result<SendMessageResponse, Status> {
    let Some(first) = request.messages.first() else {
        return Err(status(Code::TopicNotFound, "the request has no message"));
    };
    if request.messages.iter().any(|message| message.topic != first.topic) {
        return Err(status(Code::BadRequest, "the messages have different topics"));
    }

    let topic = &topic_name(&call, first.topic.as_ref()).await;
    // Consumers publish to the retry topic of their group, so the right to subscribe covers that
    // topic.
    let is_retry = topic.starts_with(RETRY_TOPIC_PREFIX);
    call.caller
        .check(topic, if is_retry { Actions::SUB } else { Actions::PUB })
        .map_err(refused)?;

    let is_ordered = request.messages.iter().any(|message| message.order_key().is_some());
    let target = Placement::first_target(&call, topic, is_ordered).await?;
    let send_here = || async {
        if is_ordered {
            return Box::pin(send_ordered(&call, topic, &request.messages)).await;
        }
        let response = store(&call, topic, &Placement::default(), &request.messages).await;
        let status = response.as_ref().ok().and_then(|response| response.status.as_ref());
        let is_stored = status.is_some_and(|status| status.code == i32::from(Code::Ok));
        // Another master gets the messages only if this broker lacks the topic or cannot store, and
        // no other broker has chosen this one.
        if is_stored || call.origin.is_placed || takes_messages(&call.broker, topic) {
            return response;
        }
        Box::pin(send_to_other_master(&call, topic, &request, response)).await
    };
    let here = || async {
        let fault = call.fault(Operation::Send, topic, "").await?;
        let response = send_here().await?;
        fault.before_response().await.map(|()| response)
    };
    forward::serve_unary(&call, RoutedCall { name: SEND, request: &request, topic, target }, here)
        .await
}

fn takes_messages(broker: &Broker, topic: &str) -> bool {
    broker.topics.get(topic).is_some() && broker.store.refusal().is_none()
}

/// Forwards unordered messages. If no other master is available, returns the `refusal` of this broker.
async fn send_to_other_master(
    call: &Call,
    topic: &str,
    request: &SendMessageRequest,
    refusal: Result<SendMessageResponse, Status>,
) -> Result<SendMessageResponse, Status> {
    let routed = RoutedCall { name: SEND, request, topic, target: Target::OtherMaster(PERM_WRITE) };
    forward::serve_unary(&call.placed(), routed, || ready(refusal.clone())).await
}

/// Sends each message to the broker of its message group or lite topic, with one call for each broker.
async fn send_ordered(
    call: &Call,
    topic: &str,
    messages: &[Message],
) -> Result<SendMessageResponse, Status> {
    let placement = Placement::of(call, topic).await?;
    let mut by_broker = BTreeMap::<_, Vec<usize>>::new();
    // A message without a message group or lite topic goes with the first message that has one.
    let first_key = messages.iter().find_map(Message::order_key).unwrap_or_default();
    for (index, message) in messages.iter().enumerate() {
        let other = placement.other_broker(message.order_key().unwrap_or(first_key))?;
        by_broker.entry(other).or_default().push(index);
    }

    if by_broker.keys().all(Option::is_none) {
        return store(call, topic, &placement, messages).await;
    }

    let call = call.placed();
    let mut entries = vec![SendResultEntry::default(); messages.len()];
    for (other, indexes) in by_broker {
        let messages = indexes.iter().map(|index| messages[*index].clone()).collect();
        let request = &SendMessageRequest { messages };
        let target = other.as_deref().map_or(Target::OwnMaster, Target::Named);
        // The other broker can leave the route while the call waits for it.
        let here = async || match &other {
            Some(other) => Err(Placement::is_down(other)),
            None => store(&call, topic, &placement, &request.messages).await,
        };
        let response =
            forward::serve_unary(&call, RoutedCall { name: SEND, request, topic, target }, here)
                .await?;
        if response.entries.len() != indexes.len() {
            // The broker has refused its whole call.
            return Ok(response);
        }
        for (index, entry) in indexes.into_iter().zip(response.entries) {
            entries[index] = entry;
        }
    }

    let status = Some(overall(entries.iter().map(|entry| &entry.status)));
    Ok(SendMessageResponse { status, entries })
}

fn message_group(system: &SystemProperties) -> Option<&str> {
    system.message_group.as_deref().filter(|group| !group.is_empty())
}

fn lite_topic(system: &SystemProperties) -> Option<&str> {
    system.lite_topic.as_deref().filter(|name| !name.is_empty())
}

/// Receives the result of each message with its index: where the message is stored, or the refusal.
#[derive(Clone)]
struct Collector(UnboundedSender<(usize, Result<Appended, Status>)>);

impl Producer for Collector {
    type Request = usize;

    fn respond(&self, _: When, all: impl FnOnce(Respond<'_, usize>)) {
        all(&mut |index, result| {
            let result = match result {
                Ok(Stored { code: ResponseCode::Success, messages: [message], .. }) => Ok(*message),
                Ok(Stored { code, .. }) => Err(of_code(code, String::new())),
                Err(refusal) => Err(refused(refusal.clone())),
            };
            // The client may have cancelled its call.
            drop(self.0.send((*index, result)));
        });
    }
}

/// Stores messages on this broker. One invalid message, or an exceeded rate limit, fails the whole
/// call. Otherwise the response has a result for each message.
async fn store(
    call: &Call,
    topic: &str,
    placement: &Placement,
    messages: &[Message],
) -> Result<SendMessageResponse, Status> {
    let missing = || status(Code::TopicNotFound, format!("the topic {topic} does not exist"));
    let settings = call.broker.topics.get(topic).ok_or_else(missing)?;
    let max_body = usize::try_from(call.broker.config().longest_body()).unwrap_or(0);
    let checks_type = call.broker.config().enable_topic_message_type_check;

    let mut limits = CallLimits {
        max_body,
        inflate_budget: MAX_PLAIN_LEN,
        checks_type,
        config: Arc::clone(&call.broker.config()),
    };
    let prepared =
        messages.iter().map(|message| Prepared::of(message, &settings, placement, &mut limits));
    let prepared: Vec<Prepared<'_>> = prepared.collect::<Result<_, _>>()?;

    let (collector, mut results) = unbounded_channel();
    let mut hold = None;
    let size = prepared.iter().map(|message| message.body.len()).sum();
    let mut sends = Sends::new(&call.broker, (prepared.len(), size));
    for (index, Prepared { header, body, .. }) in prepared.iter().enumerate() {
        let header = header.clone();
        let producer = call.caller.peer;
        let send = Outgoing { header, body, is_batch: false, retrying_version: None, producer };
        // SDKs repeat a whole call, so its first message decides.
        let terms = Terms {
            account: call.caller.account.as_deref(),
            sender: call.session.connection().id(),
            has_response: true,
            tolerated_debt: if index == 0 { LONGEST_HOLD } else { Duration::MAX },
        };
        let refusal = match sends.add(send, index, terms) {
            Ok(Pace::Free) => continue,
            // The message is stored, and the response is delayed to slow down the producer.
            Ok(Pace::Slowed(debt)) => {
                hold = Some(debt);
                continue;
            }
            Ok(Pace::Exceeded(limit)) => {
                let remark = limit.refuse();
                wait_for_limit(call, REFUSAL_PAUSE).await;
                return Err(status(Code::TooManyRequests, remark));
            }
            Err(NotAccepted::Refused(refusal)) => refused(refusal),
            // gRPC sends create no topics.
            Err(NotAccepted::Unprepared) => missing(),
        };
        drop(collector.send((index, Err(refusal))));
    }

    sends.submit(move || Collector(collector));
    let mut entries = vec![None; prepared.len()];
    for _ in &prepared {
        let Some((index, result)) = results.recv().await else { break };
        entries[index] = Some(match result {
            Ok(stored) => prepared[index].entry(&stored, &call.broker.config().broker_name),
            Err(refusal) => SendResultEntry { status: Some(refusal), ..SendResultEntry::default() },
        });
    }

    if let Some(debt) = hold {
        wait_for_limit(call, debt).await;
    }
    let unknown = || status(Code::InternalServerError, "the store has not answered");
    let entries: Vec<SendResultEntry> =
        entries.into_iter().collect::<Option<_>>().ok_or_else(unknown)?;
    let status = Some(overall(entries.iter().map(|entry| &entry.status)));
    Ok(SendMessageResponse { status, entries })
}

/// Holds the response for `debt`, but at most for half of the client's remaining time, and not while the broker
/// stops.
async fn wait_for_limit(call: &Call, debt: Duration) {
    let timeout =
        call.deadline.map_or(debt, |end| end.saturating_duration_since(Instant::now()) / 2);
    call.broker.pause_while_serving(debt.min(timeout).min(LONGEST_HOLD)).await;
}

/// Limits for the messages of one call. Sizes are in bytes.
struct CallLimits {
    /// Whether a message must have the type of its topic.
    checks_type: bool,
    max_body: usize,
    config: Arc<BrokerConfig>,
    /// Bytes that decompression may still produce in this call.
    inflate_budget: usize,
}

/// A checked message.
struct Prepared<'m> {
    header: SendMessageHeader<'m>,
    body: Bytes,
    id: &'m str,
    kind: MessageType,
    /// When a delayed message is due.
    due: Option<TimestampMs>,
}

impl<'m> Prepared<'m> {
    /// Checks a message, and converts it to the header and the body of a remoting send.
    fn of(
        message: &'m Message,
        topic: &'m TopicConfig,
        placement: &Placement,
        limits: &mut CallLimits,
    ) -> Result<Self, Status> {
        let system = message.system_properties.as_ref();
        let Some(system) = system.filter(|system| !system.message_id.trim().is_empty()) else {
            return Err(status(Code::IllegalMessageId, "the message has no id"));
        };
        let (body, compression) = body(message.body.clone(), system, limits)?;

        let mut properties = user_properties(&message.user_properties, &limits.config)?;
        push_system_properties(&mut properties, system, &topic.topic_name, &limits.config)?;
        let due = match system.delivery_timestamp {
            Some(_) => due(&properties)?,
            None => None,
        };
        let kind = type_of(&properties);
        check_lite(topic, system, kind)?;
        if limits.checks_type {
            check_type(topic, kind)?;
        }

        let group = message.order_key();
        // With queue -1, the broker chooses a queue.
        let queue = group.map_or(-1, |group| placement.queue(group, topic));
        let is_half = kind == MessageType::Transaction;
        // The mark shows later masters by which rule the message group was placed. A half message
        // already has that property.
        if group.is_some() && !is_half {
            placement.mark(&mut properties, topic);
        }

        let header = SendMessageHeader {
            // A gRPC producer has no group, and is registered under the name of its topic.
            producer_group: topic.topic_name.as_str().into(),
            topic: topic.topic_name.as_str().into(),
            queue_id: QueueId(queue),
            sys_flag: compression | if is_half { sys_flag::TRANSACTION_PREPARED } else { 0 },
            born_timestamp: system.born_timestamp.as_ref().map(milliseconds).unwrap_or_default(),
            properties: Some(properties.into()),
            ..SendMessageHeader::default()
        };
        Ok(Self { header, body, id: &system.message_id, kind, due })
    }

    /// The result for the client.
    fn entry(&self, stored: &Appended, broker: &str) -> SendResultEntry {
        let handle = |due| RecallHandle::new(&self.header.topic, broker, due, self.id).to_string();
        let transaction_id = if self.kind == MessageType::Transaction {
            transaction_id(self.id, stored.queue_offset, stored.physical_offset, broker)
        } else {
            self.id.to_owned()
        };
        SendResultEntry {
            status: Some(ok()),
            message_id: self.id.to_owned(),
            transaction_id,
            offset: stored.queue_offset.0,
            recall_handle: self.due.map(handle).unwrap_or_default(),
        }
    }
}

/// When a message with these properties is due, if that time is in the future.
fn due(properties: &str) -> Result<Option<TimestampMs>, Status> {
    let now = TimestampMs::now();
    let due = timers::due(properties, now)
        .map_err(|error| status(Code::IllegalDeliveryTime, error.to_string()))?;
    Ok(due.filter(|due| *due > now))
}

/// Checks and decompresses the body. Also returns its bits of `sysFlag`: a body that only fits when it
/// is compressed is stored with zlib.
fn body(
    body: Bytes,
    system: &SystemProperties,
    limits: &mut CallLimits,
) -> Result<(Bytes, i32), Status> {
    let max = limits.max_body;
    let too_large = || status(Code::MessageBodyTooLarge, format!("a body may have {max} bytes"));
    if body.is_empty() && limits.config.enable_message_body_empty_check {
        return Err(status(Code::MessageBodyEmpty, "the message has no body"));
    }
    if body.len() > max {
        return Err(too_large());
    }
    check_digest(&body, system)?;

    if system.body_encoding != i32::from(Encoding::Gzip) {
        return Ok((body, 0));
    }

    // The C++ SDK sends the zlib format with this label.
    let is_gzip = body.starts_with(&GZIP_MAGIC);
    let decoder: Box<dyn Read> =
        if is_gzip { Box::new(GzDecoder::new(&*body)) } else { Box::new(ZlibDecoder::new(&*body)) };
    let mut plain = Vec::new();
    let limited = decoder.take(limits.inflate_budget as u64 + 1).read_to_end(&mut plain);
    limited.map_err(|error| status(Code::MessageCorrupted, error.to_string()))?;
    limits.inflate_budget = limits.inflate_budget.checked_sub(plain.len()).ok_or_else(|| {
        let reason =
            format!("the bodies of a call may have {MAX_PLAIN_LEN} bytes when decompressed");
        status(Code::MessageBodyTooLarge, reason)
    })?;

    Ok(if plain.len() <= max {
        (plain.into(), 0)
    } else if is_gzip {
        (deflate(&plain).into(), DEFLATED_FLAGS)
    } else {
        (body, DEFLATED_FLAGS)
    })
}

fn check_digest(body: &[u8], system: &SystemProperties) -> Result<(), Status> {
    let Some(digest) = &system.body_digest else { return Ok(()) };
    let actual = match DigestType::try_from(digest.r#type) {
        Ok(DigestType::Crc32) => upper_hex(&crc32fast::hash(body).to_be_bytes()),
        Ok(DigestType::Md5) => upper_hex(&Md5::digest(body)),
        Ok(DigestType::Sha1) => upper_hex(&Sha1::digest(body)),
        _ => return Ok(()),
    };
    // Some clients write the checksum as a number, without leading zeros.
    let significant = |text: &str| text.trim_start_matches('0').to_ascii_uppercase();
    if digest.checksum.is_empty() || significant(&digest.checksum) == significant(&actual) {
        return Ok(());
    }
    Err(status(Code::MessageCorrupted, "the body does not match its checksum"))
}

fn user_properties(
    given: &std::collections::HashMap<String, String>,
    config: &BrokerConfig,
) -> Result<String, Status> {
    let max_count = config.user_property_max_num;
    let max_bytes = config.max_user_property_size;
    let len: usize = given.iter().map(|(name, value)| name.len() + value.len()).sum();
    if given.len() as u64 > max_count || len as u64 > max_bytes {
        let limits = format!("a message may have {max_count} properties with {max_bytes} bytes");
        return Err(status(Code::MessagePropertiesTooLarge, limits));
    }

    let mut text = String::new();
    for (name, value) in given {
        if is_reserved(name) || has_separator(name) || has_separator(value) {
            let reason = format!("the property {name:?} is reserved or has control characters");
            return Err(status(Code::IllegalMessagePropertyKey, reason));
        }
        push_property(&mut text, name, value);
    }
    Ok(text)
}

fn has_separator(text: &str) -> bool {
    text.contains([NAME_VALUE_SEPARATOR, PROPERTY_SEPARATOR])
}

/// Checks the system properties of a gRPC message, and appends them to `text` in stored form.
fn push_system_properties(
    text: &mut String,
    system: &SystemProperties,
    topic: &str,
    config: &BrokerConfig,
) -> Result<(), Status> {
    let is_illegal = |value: &str| value.trim().is_empty() || has_separator(value);
    if has_separator(&system.message_id) {
        return Err(status(Code::IllegalMessageId, "the message id has control characters"));
    }
    push_property(text, property::UNIQUE_KEY, &system.message_id);
    if let Some(tag) = system.tag.as_deref().filter(|tag| !tag.is_empty()) {
        if is_illegal(tag) || tag.contains('|') {
            return Err(status(Code::IllegalMessageTag, format!("the tag {tag:?} is not allowed")));
        }
        push_property(text, property::TAGS, tag);
    }
    if !system.keys.is_empty() {
        if let Some(key) = system.keys.iter().find(|key| is_illegal(key)) {
            return Err(status(Code::IllegalMessageKey, format!("the key {key:?} is not allowed")));
        }
        push_property(text, property::KEYS, &system.keys.join(" "));
    }
    if let Some(group) = message_group(system) {
        let limit = config.max_message_group_size;
        // A limit of 0 means no limit. Otherwise the name must be shorter than the limit.
        if is_illegal(group) || (1..=group.len() as u64).contains(&limit) {
            let reason =
                format!("a message group has less than {limit} bytes and no control characters");
            return Err(status(Code::IllegalMessageGroup, reason));
        }
        push_property(text, property::SHARDING_KEY, group);
    }
    if let Some(name) = lite_topic(system) {
        let checked = check_lite_name(name, config.max_lite_topic_size);
        checked.map_err(|error| status(Code::IllegalLiteTopic, error.to_string()))?;
        push_property(text, property::LITE_TOPIC, name);
    }
    if let Some(priority) = system.priority {
        if priority < 0 {
            return Err(status(Code::BadRequest, format!("the priority {priority} is negative")));
        }
        push_property(text, property::PRIORITY, &priority.to_string());
    }
    if let Some(due) = &system.delivery_timestamp {
        push_property(text, property::TIMER_DELIVER_MS, &milliseconds(due).to_string());
    }
    if let Some(context) = system.trace_context.as_deref().filter(|context| !is_illegal(context)) {
        push_property(text, property::TRACE_CONTEXT, context);
    }
    if !is_illegal(&system.born_host) {
        push_property(text, property::BORN_HOST, &system.born_host);
    }
    if system.message_type == i32::from(MessageType::Transaction) {
        push_property(text, property::TRANSACTION_PREPARED, "true");
        // Transaction checks find a producer by this group. gRPC producers are registered under the
        // names of their topics.
        push_property(text, property::PRODUCER_GROUP, topic);
        if let Some(age) = &system.orphaned_transaction_recovery_duration {
            push_property(text, property::CHECK_IMMUNITY_SECONDS, &age.seconds.to_string());
        }
    }
    Ok(())
}

/// Checks that exactly the messages for a parent topic name a lite topic, whether or not types are checked.
fn check_lite(
    topic: &TopicConfig,
    system: &SystemProperties,
    kind: MessageType,
) -> Result<(), Status> {
    let reason = match (topic.is_lite(), lite_topic(system), kind) {
        (false, None, _) | (true, Some(_), MessageType::Normal) => return Ok(()),
        (false, Some(_), _) => not_a_parent(&topic.topic_name),
        (true, None, _) => {
            "the topic is a parent of lite topics, and the message names none".to_owned()
        }
        (true, Some(_), kind) => format!("a message for a lite topic cannot be a {kind:?} message"),
    };
    Err(status(Code::MessagePropertyConflictWithType, reason))
}

/// Refuses messages that the topic does not accept.
fn check_type(topic: &TopicConfig, kind: MessageType) -> Result<(), Status> {
    let accepted = match topic.message_type() {
        None if kind == MessageType::Priority => {
            let reason = "priorities need a topic of that type: `rmq topic create --type priority`";
            return Err(status(Code::MessagePropertyConflictWithType, reason));
        }
        None => return Ok(()),
        Some(TopicType::Priority) => MessageType::Priority,
        Some(TopicType::Normal) => MessageType::Normal,
        Some(TopicType::Fifo) => MessageType::Fifo,
        Some(TopicType::Delay) => MessageType::Delay,
        Some(TopicType::Transaction) => MessageType::Transaction,
    };
    if kind == accepted {
        return Ok(());
    }
    let reason = format!("the topic accepts {accepted:?} messages, this is a {kind:?} message");
    Err(status(Code::MessagePropertyConflictWithType, reason))
}

/// RecallMessage: cancels a delayed message on the broker that its recall handle names.
pub async fn recall(
    call: Call,
    request: RecallMessageRequest,
) -> Result<RecallMessageResponse, Status> {
    let topic = topic_name(&call, request.topic.as_ref()).await;
    call.caller.check(&topic, Actions::PUB).map_err(refused)?;
    let handle = RecallHandle::parse(&request.recall_handle);
    // An invalid handle goes to the master of this broker, which refuses it.
    let broker = handle.as_ref().map_or("", |handle| &handle.broker_name);
    let here = || async {
        let topic = topic.clone();
        let handle = request.recall_handle.clone();
        let recalling =
            blocking(&call.broker, move |broker| recall::recall(broker, &topic, &handle));
        Ok(RecallMessageResponse {
            status: Some(ok()),
            message_id: recalling.await.map_err(refused)?,
        })
    };
    let routed = RoutedCall {
        name: "RecallMessage",
        request: &request,
        topic: &topic,
        target: Target::Named(broker),
    };
    forward::serve_unary(&call, routed, here).await
}

//! Checks whether a send request is allowed before its messages are stored (`broker.md` 5.2, 5.3).

use std::net::SocketAddr;
use std::sync::Arc;

use rand::RngExt;

use crate::config::keys::BrokerConfig;
use crate::operations::dead_letter::{ClientLimit, DEAD_LETTER_QUEUE, Failure};
use crate::state::catalog::Topics;
use crate::state::catalog::groups::Groups;
use crate::state::registration::announcer::Announcer;
use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use rmq_protocol::bodies::topic_config::{PERM_WRITE, TopicConfig, TopicFilterType};
use rmq_protocol::frame::Response;
use rmq_protocol::headers::messages::send::SendMessageHeader;
use rmq_protocol::message::properties::{property, property_values, with_properties};
use rmq_protocol::message::record::MAX_PROPERTIES_LEN;
use rmq_protocol::message::sys_flag;
use rmq_protocol::name_rules::{NameError, check_open_to_send, check_topic};
use rmq_protocol::names::{QueueId, RETRY_TOPIC_PREFIX, TopicName, dead_letter_topic};
use rmq_protocol::request::ext::FieldList;
use rmq_protocol::request::responses::ResponseCode;
use rmq_protocol::version::VERSION_5;
use rmq_util::clock::TimestampMs;

/// Some remarks end with this text, as in Apache's broker.
const FAQ: &str = "\nSee http://rocketmq.apache.org/docs/faq/ for further details.";

/// Messages as a producer has sent them.
pub struct Outgoing<'f> {
    pub header: SendMessageHeader<'f>,
    pub body: &'f [u8],
    /// Whether the body is a batch of messages.
    pub is_batch: bool,
    /// The version of the client, if a message for a retry topic counts as a retry. Consumers send such
    /// messages if CONSUMER_SEND_MSG_BACK (36) has failed.
    pub retrying_version: Option<i32>,
    pub producer: SocketAddr,
}

impl Outgoing<'_> {
    /// The consumer group if this is a retry.
    fn retried_group(&self) -> Option<&str> {
        self.retrying_version.and(self.header.topic.strip_prefix(RETRY_TOPIC_PREFIX))
    }

    /// Whether a retry has reached the maximum number of retries.
    fn is_dead_letter(&self, group: &SubscriptionGroupConfig) -> bool {
        let client = ClientLimit {
            version: self.retrying_version.unwrap_or_default(),
            max_reconsume_times: self.header.max_reconsume_times,
        };
        let failure =
            Failure::SentToRetryTopic { reconsume_times: self.header.reconsume_times, client };
        failure.is_dead_letter(group.retry_max_times)
    }
}

/// A send that has passed all checks.
pub struct Accepted<'f> {
    pub header: SendMessageHeader<'f>,
    /// Topic in which to store the messages: the requested one, or the dead-letter topic of the
    /// group.
    pub topic: Arc<TopicConfig>,
    /// Queue in which to store the messages.
    pub queue_id: QueueId,
    /// `sysFlag` of the messages.
    pub sys_flag: i32,
    /// Queue id that the response contains. Differs from `queue_id` for dead letters.
    pub response_queue: QueueId,
    pub body: &'f [u8],
    pub is_batch: bool,
    /// Whether the message gets the property `MSG_REGION`. Without it, the Java consumers of RocketMQ 5
    /// write no trace. Messages of other producers do not pay for these bytes.
    pub needs_region: bool,
    pub producer: SocketAddr,
}

/// Why a send is not accepted at once.
pub enum NotAccepted {
    /// The send is refused with this response.
    Refused(Response),
    /// A topic or group that the send needs does not exist. Creating it writes a file, which needs
    /// a blocking thread ([`prepare`]).
    Unprepared,
}

impl<R: Into<Response>> From<R> for NotAccepted {
    fn from(refusal: R) -> Self {
        Self::Refused(refusal.into())
    }
}

/// Runs all checks, in Apache's order.
pub fn accept<'f>(
    tables: (&Topics, &Groups),
    config: &BrokerConfig,
    send: Outgoing<'f>,
) -> Result<Accepted<'f>, NotAccepted> {
    let (topics, groups) = tables;
    check(topics, groups, config, send).map_err(|reason| match reason {
        NotAccepted::Refused(reply) => {
            NotAccepted::Refused(reply.and_fields(common_fields(config)))
        }
        NotAccepted::Unprepared => NotAccepted::Unprepared,
    })
}

/// Fields in every response to a send with a readable header, including refusals.
pub fn common_fields(config: &BrokerConfig) -> FieldList {
    let mut fields = FieldList::default();
    fields.set("MSG_REGION", config.region_id.as_str());
    fields.set("TRACE_ON", config.trace_on.to_string());
    fields
}

/// The checks of [`accept`], which adds the common fields to a refusal. Also chooses the queue, and
/// the dead-letter topic for a message that has had its last retry.
fn check<'f>(
    topics: &Topics,
    groups: &Groups,
    config: &BrokerConfig,
    send: Outgoing<'f>,
) -> Result<Accepted<'f>, NotAccepted> {
    let Outgoing { ref header, body, is_batch, producer, .. } = send;
    check_accepting(config)?;
    check_master(config)?;

    let illegal = |code| move |why: NameError| Response::refuse(code, why.to_string());
    check_topic(&header.topic).map_err(illegal(ResponseCode::SystemError))?;
    check_open_to_send(&header.topic).map_err(illegal(ResponseCode::NoPermission))?;
    let mut topic = topics.get(&header.topic).ok_or(NotAccepted::Unprepared)?;
    check_order_topic(config, &topic)?;

    let chosen = choose_queue(&topic, header.queue_id, producer)?;
    let properties = header.properties.as_deref().unwrap_or_default();
    let response_queue = queue_by_priority(&topic, properties).unwrap_or(chosen);

    // After its last retry, a message goes to the dead-letter topic, without a delay.
    let mut queue_id = response_queue;
    let mut without_delay = None;
    if let Some(group) = send.retried_group() {
        let group = groups.get(group).ok_or(NotAccepted::Unprepared)?;
        if send.is_dead_letter(&group) {
            let dead_letters = dead_letter_topic(&group.group_name);
            topic = topics.get(&dead_letters).ok_or(NotAccepted::Unprepared)?;
            queue_id = DEAD_LETTER_QUEUE;
            without_delay = Some(
                with_properties(properties, &property::DELAYS.map(|name| (name, None))).into(),
            );
        }
    }

    let max_body = usize::try_from(config.longest_body()).unwrap_or(0);
    if body.len() > max_body || properties.len() > MAX_PROPERTIES_LEN {
        return Err(message_illegal(config).into());
    }

    let mut sys_flag = header.sys_flag;
    if topic.topic_filter_type == TopicFilterType::MultiTag {
        sys_flag |= sys_flag::MULTI_TAGS;
    }
    Ok(Accepted {
        needs_region: send.retrying_version.is_some_and(|version| version >= VERSION_5),
        header: SendMessageHeader {
            properties: without_delay.or(send.header.properties),
            ..send.header
        },
        topic,
        queue_id,
        sys_flag,
        response_queue,
        body,
        is_batch,
        producer,
    })
}

/// Creates the missing topics of `sends`, as far as that is allowed, with one write and one
/// registration: a client that knows that its message is stored must also find the topic's route.
/// Blocks.
pub fn create_topics<'f>(
    announcer: Announcer<'_>,
    sends: impl Iterator<Item = SendMessageHeader<'f>>,
) {
    let config = announcer.config.current();
    let topics = announcer.topics;
    let new = sends.filter_map(|header| {
        let default_topic = &header.default_topic;
        let queues = header.default_topic_queue_nums;
        match topics.get(&header.topic) {
            Some(_) => None,
            None => {
                let unit_mode = header.unit_mode;
                topics.created_by_send(&config, &header.topic, default_topic, queues, unit_mode)
            }
        }
    });
    announcer.create_all(new.collect());
}

/// Creates the group and the dead-letter topic that a send needs, or returns the refusal. Blocks on
/// disk I/O.
pub fn prepare(
    announcer: Announcer<'_>,
    groups: &Groups,
    send: &Outgoing<'_>,
) -> Result<(), Response> {
    let config = announcer.config.current();
    let header = &send.header;
    // The topic was not created by `create_topics`. On a disk that ignores letter case, the cause
    // can be another topic with the same folder, which the remark then names.
    if announcer.topics.get(&header.topic).is_none() {
        let topic = TopicName::from(&*header.topic);
        let (default_topic, queues) = (&header.default_topic, header.default_topic_queue_nums);
        let may_create = announcer
            .topics
            .created_by_send(&config, &topic, default_topic, queues, false)
            .is_some();
        let remark = match announcer.topics.folders().map(|mut folders| folders.claim(&topic)) {
            Some(Err(shared)) => shared.to_string(),
            _ if may_create => format!(
                "topic[{topic}] cannot be saved, maybe disk full; see the log of the broker"
            ),
            _ => format!("topic[{topic}] not exist, apply first please!{FAQ}"),
        };
        let refusal = Response::refuse(ResponseCode::TopicNotExist, remark);
        return Err(refusal.and_fields(common_fields(&config)));
    }

    if let Some(group) = send.retried_group() {
        let group = groups
            .get_or_create(&config, group)
            .ok_or_else(|| group_not_exist(group).and_fields(common_fields(&config)))?;
        if send.is_dead_letter(&group) {
            announcer.dead_letters(&group.group_name);
        }
    }
    Ok(())
}

/// Code 26 (SUBSCRIPTION_GROUP_NOT_EXIST), the response to messages for the retry topic of an unknown
/// group.
pub fn group_not_exist(group: &str) -> Response {
    let remark = format!("subscription group not exist, {group} {FAQ}");
    Response::refuse(ResponseCode::SubscriptionGroupNotExist, remark)
}

/// Code 13 (MESSAGE_ILLEGAL), with the remark of Apache's `SendMessageProcessor`.
pub fn message_illegal(config: &BrokerConfig) -> Response {
    let remark = format!(
        "the message is illegal, maybe msg body or properties length not matched. \
         msg body length limit {}B, msg properties length limit 32KB.",
        config.longest_body()
    );
    Response::refuse(ResponseCode::MessageIllegal, remark)
}

fn check_accepting(config: &BrokerConfig) -> Result<(), Response> {
    let start = config.start_accept_send_request_time_stamp;
    if start > 0 && TimestampMs::now().0 < start {
        let start = TimestampMs(start).local_text("%Y-%m-%d %H:%M:%S,%3f");
        let remark = format!("broker unable to service, until {start}");
        return Err(Response::refuse(ResponseCode::SystemError, remark));
    }
    Ok(())
}

fn check_master(config: &BrokerConfig) -> Result<(), Response> {
    if config.is_slave() {
        // A member that knows its leader passes sends on.
        let remark = if config.enable_dleger_commit_log {
            "service not available now: the failover group elects a leader, or lacks a majority"
        } else {
            "service not available now: a slave takes no messages from producers"
        };
        return Err(Response::refuse(ResponseCode::ServiceNotAvailable, remark));
    }
    Ok(())
}

fn check_order_topic(config: &BrokerConfig, topic: &TopicConfig) -> Result<(), Response> {
    if topic.order && config.broker_permission & PERM_WRITE == 0 {
        let remark = format!("the broker[{}] sending message is forbidden", config.broker_ip1);
        return Err(Response::refuse(ResponseCode::NoPermission, remark));
    }
    Ok(())
}

/// The queue of a message with a priority.
fn queue_by_priority(topic: &TopicConfig, properties: &str) -> Option<QueueId> {
    // Faster than parsing the properties of every message.
    if !properties.contains(property::PRIORITY) {
        return None;
    }
    let [priority, message_group] =
        property_values(properties, [property::PRIORITY, property::SHARDING_KEY]);
    // The messages of a message group must stay in their queue.
    if message_group.is_some() {
        return None;
    }

    let priority: i32 = priority?.parse().ok()?;
    let last_queue = topic.write_queue_nums.max(1) - 1;
    (priority >= 0).then_some(QueueId(priority.min(last_queue)))
}

fn choose_queue(
    topic: &TopicConfig,
    wanted: QueueId,
    producer: SocketAddr,
) -> Result<QueueId, Response> {
    if wanted.0 < 0 {
        let queues = topic.write_queue_nums.max(1);
        return Ok(QueueId(rand::rng().random_range(0..queues)));
    }
    if wanted.0 >= topic.write_queue_nums.max(topic.read_queue_nums) {
        let remark = format!("request queueId[{wanted}] is illegal, {topic} Producer: {producer}");
        return Err(Response::refuse(ResponseCode::SystemError, remark));
    }
    Ok(wanted)
}

//! Handles CONSUMER_SEND_MSG_BACK (36), which a consumer sends when it could not process a message.
//! The broker stores the message in the retry topic of the consumer group. The delay grows with
//! each retry. After the last retry, the message goes to the dead-letter topic (`broker.md` 5.4).

use std::sync::Arc;

use rand::RngExt;

use crate::Broker;
use crate::acl::Actions;
use crate::operations::blocking::run_blocking;
use crate::operations::caller::Caller;
use crate::operations::dead_letter::{ClientLimit, DEAD_LETTER_QUEUE, Failure};
use crate::operations::retry::{first_topic, is_withdrawn, put_again};
use crate::operations::send::checks::group_not_exist;
use crate::state::appends::{NotPut, Outcome};
use crate::state::catalog::SYS_FLAG_UNIT_SUB;
use crate::state::registration::announcer::Announcer;
use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use rmq_protocol::bodies::topic_config::{PERM_WRITE, TopicConfig};
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::headers::messages::send_back::SendMessageBackHeader;
use rmq_protocol::message::record::Record;
use rmq_protocol::names::{GroupName, QueueId, TopicName, retry_topic};
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;
use rmq_util::tasks::spawn;

/// Delay level of the first retry, by default 10 s. Each further retry uses the next level.
const FIRST_RETRY_LEVEL: i32 = 3;

/// The message of a request, after it was passed to the append thread.
struct Submitted {
    outcome: Outcome,
    group: GroupName,
    /// The topic from which the group first received the message.
    topic: TopicName,
}

/// Serves one request on a blocking thread, because it may create topics and reads the log. Responds
/// when the message is stored.
pub fn serve(broker: &Arc<Broker>, connection: &Arc<Connection>, request: Frame) {
    run_blocking(broker, connection, request, |broker, connection, request| {
        match send_back(broker, connection, &request) {
            Err(response) => connection.reply(&request, &response),
            Ok(Submitted { outcome, group, topic }) => {
                let broker = broker.clone();
                let connection = connection.clone();
                let request = request.for_response();
                spawn(async move {
                    let response = match outcome.first().await {
                        Ok(_) => {
                            // Producers can set this topic in a property, so it may not exist.
                            if broker.topics.get(&topic).is_some() {
                                broker.stats.sent_back(&group, &topic);
                            }
                            Response::success()
                        }
                        Err(error) => refuse_unstored(error),
                    };
                    connection.reply(&request, &response);
                });
            }
        }
    });
}

/// Submits the message to the retry or dead-letter topic. The error is the response if nothing was
/// submitted, which can be a success.
fn send_back(
    broker: &Arc<Broker>,
    connection: &Connection,
    request: &Frame,
) -> Result<Submitted, Response> {
    let header: SendMessageBackHeader = request.header()?;
    let config = broker.config();
    let group = Some(&header.group).filter(|group| !group.is_empty());
    let group = group.and_then(|group| broker.groups.get_or_create(&config, group));
    let group = group.ok_or_else(|| group_not_exist(&header.group))?;

    if config.broker_permission & PERM_WRITE == 0 {
        let remark = format!("the broker[{}] sending message is forbidden", config.broker_ip1);
        return Err(Response::refuse(ResponseCode::NoPermission, remark));
    }
    // As in Apache, a group without retry queues drops the message.
    if group.retry_queue_nums <= 0 {
        return Err(Response::success());
    }
    if config.is_slave() {
        return Err(Response::refuse(ResponseCode::SystemError, "SERVICE_NOT_AVAILABLE"));
    }
    let retries = retries(broker.announcer(), &group, header.unit_mode)?;

    let bytes = broker.store.record_at(header.offset, None).ok().flatten();
    if let Some(bytes) = &bytes {
        Caller::of(&broker.acl, connection, request).check_record(bytes, Actions::SUB)?;
    }
    let record = bytes.as_ref().and_then(|bytes| Record::decode(bytes).ok());
    let Some(record) = record else {
        let remark = format!("look message by offset failed, {}", header.offset);
        return Err(Response::refuse(ResponseCode::SystemError, remark));
    };
    // The message was purged. After a refusal, the consumer would send it again by itself.
    if is_withdrawn(broker, &record) {
        return Err(Response::success());
    }

    // The version of the client decides whether its own retry limit counts instead of the group's.
    let failure = Failure::SentBack {
        reconsume_times: record.reconsume_times,
        delay_level: header.delay_level,
        client: ClientLimit {
            version: request.version,
            max_reconsume_times: header.max_reconsume_times,
        },
    };
    let outcome = if failure.is_dead_letter(group.retry_max_times) {
        put_dead_letter(broker, &group, &record)?
    } else {
        // The topic keeps its queues when the setting of the group is raised, and consumers read
        // only those.
        let queues = group.retry_queue_nums.min(retries.read_queue_nums).max(1);
        let queue = QueueId(rand::rng().random_range(0..queues));
        let level = match header.delay_level {
            0 => FIRST_RETRY_LEVEL.saturating_add(record.reconsume_times),
            level => level,
        };
        let too_large =
            || Failure::RetryTooLarge { age_ms: broker.store.now().since(record.store_timestamp) };
        match put_again(broker, &record, (&retries.topic_name, queue), level) {
            // The retry does not fit into a record. A young message is refused instead, and its
            // consumer repeats it by itself.
            Err(NotPut::Limit(error)) if too_large().is_dead_letter(group.retry_max_times) => {
                tracing::warn!(%error, group = %header.group, "a retry does not fit into a record, and becomes a dead letter");
                put_dead_letter(broker, &group, &record)?
            }
            put => put.map_err(refuse_unstored)?,
        }
    };

    Ok(Submitted { outcome, group: header.group, topic: TopicName::from(first_topic(&record)) })
}

/// Submits `record` to the dead-letter topic of `group`, which is created if it does not exist.
fn put_dead_letter(
    broker: &Broker,
    group: &SubscriptionGroupConfig,
    record: &Record<'_>,
) -> Result<Outcome, Response> {
    let topic = broker.announcer().dead_letters(&group.group_name);
    let topic = topic.ok_or_else(|| cannot_create("%DLQ%", group))?;
    put_again(broker, record, (&topic.topic_name, DEAD_LETTER_QUEUE), 0).map_err(refuse_unstored)
}

/// The retry topic of the group, which is created if it does not exist.
fn retries(
    announcer: Announcer<'_>,
    group: &SubscriptionGroupConfig,
    unit_mode: bool,
) -> Result<Arc<TopicConfig>, Response> {
    let name = retry_topic(&group.group_name);
    let flag = if unit_mode { SYS_FLAG_UNIT_SUB } else { 0 };
    let queues = group.retry_queue_nums;
    let topic = announcer.create(&name, queues, flag);
    let topic = topic.ok_or_else(|| cannot_create("%RETRY%", group))?;
    if topic.perm & PERM_WRITE == 0 {
        let remark = format!("the topic[{name}] sending message is forbidden");
        return Err(Response::refuse(ResponseCode::NoPermission, remark));
    }
    Ok(topic)
}

fn cannot_create(prefix: &str, group: &SubscriptionGroupConfig) -> Response {
    let remark = format!("topic[{prefix}{}] not exist", group.group_name);
    Response::refuse(ResponseCode::SystemError, remark)
}

fn refuse_unstored(error: NotPut) -> Response {
    tracing::warn!(%error, "a message sent back is not stored");
    Response::refuse(ResponseCode::SystemError, error.apache_name())
}

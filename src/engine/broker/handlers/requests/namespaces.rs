//! Puts the names in a request into the namespace that it names, as for gRPC calls.
//!
//! A topic is in the namespace if it exists there, or was deleted there. A consumer group is in the namespace for
//! exactly these topics, and so are its retries. The connection removes the namespace from all that the
//! client receives.

use std::sync::atomic::Ordering;

use crate::Broker;
use crate::operations::namespaces::{self, enter};
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::assignment::QueryAssignmentBody;
use rmq_protocol::bodies::groups::batch_ack::BatchAckBody;
use rmq_protocol::bodies::groups::heartbeat::{CheckClientBody, ConsumerData, HeartbeatData};
use rmq_protocol::bodies::groups::lock_batch::LockBatchBody;
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::message::properties::{property, property_value, with_properties};
use rmq_protocol::names::{GroupName, RETRY_TOPIC_PREFIX, TopicName};
use rmq_protocol::request::codes::{Execution, RequestCode};
use rmq_protocol::request::ext::FieldList;
use rmq_protocol::request::namespace::{GROUP_FIELDS, Namespace};
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;

/// A request with the names that the broker uses.
pub struct Resolved {
    pub request: Frame,
    /// The plain names of the topic and the group, if the request consumes them in the namespace.
    consumed: Option<(String, String)>,
}

impl Resolved {
    /// Lets the group of the request continue in the namespace. Call it after the rights are checked.
    pub fn enter(self, broker: &Broker, connection: &Connection) -> Result<Frame, Response> {
        if let Some(((topic, group), namespace)) = self.consumed.zip(connection.namespace.get()) {
            enter(broker, namespace, &topic, &group)?;
        }
        Ok(self.request)
    }
}

/// Returns `None` if `request` names no namespace, or nothing that is in it.
pub fn resolve(
    broker: &Broker,
    connection: &Connection,
    request: &Frame,
) -> Result<Option<Resolved>, Response> {
    let Some(named) = Namespace::of(request) else { return Ok(None) };
    let namespace = connection.namespace.get_or_init(|| named.clone());
    if *namespace != named {
        let remark = format!(
            "this connection is in the namespace {namespace}; give each namespace its own instanceName"
        );
        return Err(Response::refuse(ResponseCode::SystemError, remark));
    }

    let mut names = Names { broker, connection, namespace, is_changed: false };
    let mut fields = request.fields().to_list()?;
    let consumed = names.in_fields(request.request_code(), &mut fields);
    let body = names.in_body(request)?;
    if !names.is_changed {
        return Ok(None);
    }

    connection.needs_plain_names.store(true, Ordering::Relaxed);
    Namespace::remove_from(&mut fields);
    let request = request.with_content(&fields, body.as_deref().unwrap_or(request.body()));
    let request =
        request.map_err(|error| Response::refuse(ResponseCode::SystemError, error.to_string()))?;
    Ok(Some(Resolved { request, consumed }))
}

/// Resolves the names of one request.
struct Names<'a> {
    broker: &'a Broker,
    connection: &'a Connection,
    namespace: &'a Namespace,
    is_changed: bool,
}

impl Names<'_> {
    fn has_topic(&self, topic: &str) -> bool {
        match topic.strip_prefix(RETRY_TOPIC_PREFIX) {
            Some(group) => self.has_group(group),
            None => namespaces::uses_own_topic(self.broker, &self.namespace.full(topic), topic),
        }
    }

    /// For requests without a topic: whether the client has joined `group` in the namespace, or can still do so.
    fn has_group(&self, group: &str) -> bool {
        let full = self.namespace.full(group);
        let is_member = |group: &str| self.broker.consumers.is_member(group, self.connection.id());
        is_member(&full) || (self.broker.groups.get(&full).is_some() && !is_member(group))
    }

    fn full(&mut self, name: &str) -> String {
        self.is_changed = true;
        self.namespace.full(name)
    }

    fn topic_and_group(&mut self, topic: &mut TopicName, group: &mut GroupName) {
        if self.has_topic(topic) {
            *topic = self.full(topic).as_str().into();
            *group = self.full(group).as_str().into();
        }
    }

    /// Returns the plain names of the topic and the group, if the request consumes them in the namespace.
    fn in_fields(&mut self, code: RequestCode, fields: &mut FieldList) -> Option<(String, String)> {
        let is_send = code.execution() == Execution::Send;
        // The compact header of a send has `b` for the topic, and `i` for the properties.
        let find = |names: &[&'static str]| {
            names.iter().find_map(|name| Some((*name, fields.get(name)?.to_owned())))
        };
        let topic = find(if is_send { &["topic", "b"] } else { &["topic"] });
        let group = find(&GROUP_FIELDS);
        let properties = find(if is_send { &["properties", "i"] } else { &[] });

        let is_inside = match (&topic, &group) {
            (Some((_, topic)), _) => self.has_topic(topic),
            (None, Some((_, group))) => self.has_group(group),
            (None, None) => false,
        };
        if !is_inside {
            return None;
        }
        for (field, name) in topic.iter().chain(&group) {
            fields.set(*field, self.full(name));
        }
        // A consumer that sends a retry itself names the original topic.
        if let Some((field, properties)) = properties
            && let Some(retried) = property_value(&properties, property::RETRY_TOPIC)
            && self.has_topic(retried)
        {
            let change = (property::RETRY_TOPIC, Some(&*self.full(retried)));
            fields.set(field, with_properties(&properties, &[change]));
        }

        let consumes = code.execution() == Execution::Pull
            || matches!(
                code,
                RequestCode::PopMessage
                    | RequestCode::QueryConsumerOffset
                    | RequestCode::UpdateConsumerOffset
            );
        let ((_, topic), (_, group)) = topic.zip(group).filter(|_| consumes)?;
        Some((topic, group))
    }

    /// Returns the new body of a request whose body has names.
    fn in_body(&mut self, request: &Frame) -> Result<Option<Vec<u8>>, Response> {
        let body = request.body();
        Ok(Some(match request.request_code() {
            RequestCode::HeartBeat => {
                let mut heartbeat = HeartbeatData::decode(body)?;
                let groups = std::mem::take(&mut heartbeat.consumer_data_set);
                heartbeat.consumer_data_set =
                    groups.into_iter().flat_map(|group| self.split(group)).collect();
                heartbeat.encode()
            }
            RequestCode::LockBatchMq | RequestCode::UnlockBatchMq => {
                let mut lock = LockBatchBody::decode(body)?;
                for queue in &mut lock.mq_set {
                    if self.has_topic(&queue.topic) {
                        queue.topic = self.full(&queue.topic).as_str().into();
                    }
                }
                if self.is_changed {
                    lock.consumer_group = self.full(&lock.consumer_group).as_str().into();
                }
                lock.encode()
            }
            RequestCode::QueryAssignment => {
                let mut query = QueryAssignmentBody::decode(body)?;
                self.topic_and_group(&mut query.topic, &mut query.consumer_group);
                query.encode()
            }
            RequestCode::CheckClientConfig => {
                let mut check = CheckClientBody::decode(body)?;
                self.topic_and_group(&mut check.subscription_data.topic, &mut check.group);
                check.encode()
            }
            RequestCode::BatchAckMessage => {
                let mut batch = BatchAckBody::decode(body)?;
                for ack in &mut batch.acks {
                    self.topic_and_group(&mut ack.topic, &mut ack.group);
                }
                batch.encode()
            }
            _ => return Ok(None),
        }))
    }

    /// Makes one group of the topics in the namespace and the retries, and one of the other topics.
    fn split(&mut self, mut plain: ConsumerData) -> Vec<ConsumerData> {
        let is_retry = |topic: &str| topic.starts_with(RETRY_TOPIC_PREFIX);
        let is_inside = |topic: &str| !is_retry(topic) && self.has_topic(topic);
        if !plain.subscription_data_set.iter().any(|subscription| is_inside(&subscription.topic)) {
            return vec![plain];
        }

        let moved = plain
            .subscription_data_set
            .extract_if(.., |it| is_retry(&it.topic) || is_inside(&it.topic));
        let mut subscription_data_set = Vec::from_iter(moved);
        for subscription in &mut subscription_data_set {
            subscription.topic = self.full(&subscription.topic).as_str().into();
        }
        let group_name = self.full(&plain.group_name).as_str().into();
        let inside = ConsumerData { group_name, subscription_data_set, ..plain.clone() };
        if plain.subscription_data_set.is_empty() { vec![inside] } else { vec![inside, plain] }
    }
}

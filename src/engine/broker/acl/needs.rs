//! Determines the permissions that a request needs. The rule for each request code is in
//! `protocol/request/acl_rule.rs`.

use std::borrow::Cow;
use std::collections::HashMap;

use super::permission::Permission;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::batch_ack::BatchAckBody;
use rmq_protocol::bodies::groups::heartbeat::HeartbeatData;
use rmq_protocol::bodies::groups::lock_batch::LockBatchBody;
use rmq_protocol::frame::Frame;
use rmq_protocol::headers::messages::send::SendMessageHeader;
use rmq_protocol::light::lite_parent;
use rmq_protocol::name_rules::is_reply_topic;
use rmq_protocol::names::{RETRY_TOPIC_PREFIX, retry_topic, topic_of_pop_retries};
use rmq_protocol::request::acl_rule::AclRule;
use rmq_protocol::request::codes::RequestCode;

/// Header fields of a request. If a field is repeated, the last one counts, as in the handlers.
pub(super) type Fields<'f> = HashMap<String, Cow<'f, str>>;

/// Permissions that a request needs.
#[derive(Debug, Default)]
pub(super) struct Needs {
    /// Whether the account must be an administrator.
    pub(super) admin: bool,
    /// Topics and the permission needed for each. Groups are named by their retry topics.
    pub(super) resources: Vec<(String, Permission)>,
}

impl Needs {
    /// Determines what `request` needs. Fails if the header or the body cannot be decoded.
    pub(super) fn of(request: &Frame, fields: &Fields<'_>) -> Result<Self, String> {
        let field = |name: &str| fields.get(name).map(|value| &**value);
        let mut needs = Self::default();
        match request.request_code().acl_rule() {
            AclRule::Signed => {}
            AclRule::Admin => needs.admin = true,
            rule @ (AclRule::Publish | AclRule::Reply) => {
                // Decodes the header like the handler, because each field has a long and a short
                // name.
                let header: SendMessageHeader<'_> = request.header().map_err(|e| e.to_string())?;
                // Consumers publish to the retry topic of their group when they cannot send a
                // message back.
                let is_retry = header.topic.starts_with(RETRY_TOPIC_PREFIX);
                let right = if is_retry { Permission::SUB } else { Permission::PUB };
                // A reply to the reply topic of a cluster needs no permission.
                if rule == AclRule::Publish || !is_reply_topic(&header.topic) {
                    needs.add(Some(&header.topic), right);
                }
            }
            AclRule::Subscribe { topic, group } => {
                let topic = topic.and_then(field);
                let group = group.and_then(field);
                needs.add(topic_behind(request, topic, group).or(topic), Permission::SUB);
                needs.group(group);
            }
            AclRule::Heartbeat => {
                let data = HeartbeatData::decode(request.body()).map_err(|e| e.to_string())?;
                for group in data.consumer_data_set {
                    needs.group(Some(&group.group_name));
                    for subscription in group.subscription_data_set {
                        needs.add(Some(&subscription.topic), Permission::SUB);
                    }
                }
            }
            AclRule::Lock => {
                let body = LockBatchBody::decode(request.body()).map_err(|e| e.to_string())?;
                needs.group(Some(&body.consumer_group));
            }
            AclRule::Acknowledge => {
                let body = BatchAckBody::decode(request.body()).map_err(|e| e.to_string())?;
                for ack in &body.acks {
                    needs.add(Some(&ack.topic), Permission::SUB);
                    needs.group(Some(&ack.group));
                }
            }
        }
        Ok(needs)
    }

    fn add(&mut self, resource: Option<&str>, right: Permission) {
        self.resources.extend(resource.map(|resource| (resource.to_owned(), right)));
    }

    fn group(&mut self, group: Option<&str>) {
        self.add(group.map(retry_topic).as_deref(), Permission::SUB);
    }
}

/// The topic whose permissions apply to `topic`: the parent of a lite topic, or the original topic of a retry
/// that a client acknowledges in `%RETRY%group_topic`.
pub(super) fn topic_behind<'t>(
    request: &Frame,
    topic: Option<&'t str>,
    group: Option<&str>,
) -> Option<&'t str> {
    if let Some(parent) = topic.and_then(lite_parent) {
        return Some(parent);
    }
    let code = request.request_code();
    let is_about_delivery =
        matches!(code, RequestCode::AckMessage | RequestCode::ChangeInvisibleTime);
    if !is_about_delivery {
        return None;
    }
    topic_of_pop_retries(group?, topic?)
}

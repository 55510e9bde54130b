//! How one member of a consumer group consumes, according to its last heartbeat.
//!
//! Members that agree share one profile, so a group pays only for its differences.

use std::sync::Arc;

use crate::engine::protocol::bodies::groups::heartbeat::{ConsumerData, MessageModel};
use crate::engine::protocol::bodies::survey::MemberProfile;
use crate::engine::protocol::names::RETRY_TOPIC_PREFIX;
use crate::engine::remoting::limits::room::Taken;

#[derive(Debug)]
pub struct Profile {
    /// Its list of clients is empty.
    pub data: MemberProfile,
    /// Memory reserved for the heartbeat that first had this profile.
    _room: Arc<Taken>,
}

impl Profile {
    pub fn new(heartbeat: &ConsumerData, is_grpc: bool, room: &Arc<Taken>) -> Self {
        let data = MemberProfile {
            clients: Vec::new(),
            consume_type: heartbeat.consume_type,
            message_model: heartbeat.message_model,
            is_grpc,
            subscriptions: MemberProfile::essentials(&heartbeat.subscription_data_set),
        };
        Self { data, _room: room.clone() }
    }

    /// Whether the member can move the offsets of its group in `topic`.
    pub fn may_consume(&self, topic: &str) -> bool {
        let MemberProfile { message_model, subscriptions, .. } = &self.data;
        // An application that chooses its queues subscribes to nothing. Members that acknowledge each
        // message get their retries without a subscription.
        let is_wanted = subscriptions.is_empty()
            || topic.starts_with(RETRY_TOPIC_PREFIX)
            || subscriptions.binary_search_by(|own| own.topic.as_str().cmp(topic)).is_ok();
        is_wanted && *message_model == MessageModel::Clustering
    }
}

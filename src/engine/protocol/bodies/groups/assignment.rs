//! Bodies of the requests with which a broker tells clients of RocketMQ 5 how to receive the messages of
//! a topic: by pulling from their own queues, or by popping (request 200050) from all queues.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::bodies::impl_body;
use crate::names::{GroupName, MessageQueue, TopicName};

/// How the members of a group receive messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum ReceiveMode {
    /// Each member pulls from its own queues.
    #[default]
    Pull,
    /// All members share all queues.
    Pop,
}

/// Body of QUERY_ASSIGNMENT (400).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct QueryAssignmentBody {
    /// Consumer group.
    pub consumer_group: GroupName,
    /// Topic.
    pub topic: TopicName,
}

/// Queues that a member receives messages from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct QueueAssignment {
    /// A queue; with the id -1, all queues of the broker.
    pub message_queue: MessageQueue,
    /// How to receive the messages.
    pub mode: ReceiveMode,
}

/// Body of the response to QUERY_ASSIGNMENT.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct AssignmentResponse {
    /// The queues of the client.
    pub message_queue_assignments: Vec<QueueAssignment>,
}

/// Body of SET_MESSAGE_REQUEST_MODE (401).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ReceiveModeBody {
    /// Consumer group.
    pub consumer_group: GroupName,
    /// How its members receive messages from now on.
    pub mode: ReceiveMode,
    /// Topic.
    pub topic: TopicName,
}

/// Body of the response to GET_ALL_MESSAGE_REQUEST_MODE (402).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ReceiveModes {
    /// The modes by topic and group.
    pub message_request_mode_map: BTreeMap<TopicName, BTreeMap<GroupName, ReceiveModeBody>>,
}

impl_body!(ReceiveModes, QueryAssignmentBody, AssignmentResponse, ReceiveModeBody);

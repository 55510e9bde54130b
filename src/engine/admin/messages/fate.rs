//! Finds out what has become of a message in each consumer group.

use super::message::takes;
use crate::engine::admin::Admin;
use crate::engine::admin::messages::store_host::{broker_at, resolved};
use crate::engine::admin::view::{MessageTrack, TrackType};
use crate::engine::client::error::{Result, none_on};
use crate::engine::protocol::bodies::groups::heartbeat::{ConsumeType, MessageModel};
use crate::engine::protocol::bodies::survey::MessageFate;
use crate::engine::protocol::headers::own::MessageOfGroupHeader;
use crate::engine::protocol::message::received::ReceivedMessage;
use crate::engine::protocol::names::GroupName;
use crate::engine::protocol::request::responses::ResponseCode;
use crate::engine::protocol::request::table::RequestCode;
use crate::engine::remoting::frame::Request;

/// The state of a message in one group.
pub(crate) struct StateInGroup {
    pub(crate) track: MessageTrack,
    pub(crate) is_broadcast: bool,
    pub(crate) fate: MessageFate,
}

impl Admin {
    /// Unlike [`Admin::message_tracks`], also judges groups that are offline or that pull, and calls no message
    /// consumed that a group has only passed.
    pub(crate) async fn message_states(
        &self,
        message: &ReceivedMessage,
    ) -> Result<Vec<StateInGroup>> {
        let mut states = Vec::new();
        for group in self.groups_of(&message.topic).await? {
            states.push(self.state_in(&group, message).await.unwrap_or_else(|error| {
                let track = MessageTrack {
                    group,
                    track: TrackType::Unknown,
                    remark: Some(error.to_string()),
                };
                StateInGroup { track, is_broadcast: false, fate: MessageFate::default() }
            }));
        }
        Ok(states)
    }

    async fn state_in(&self, group: &GroupName, message: &ReceivedMessage) -> Result<StateInGroup> {
        let (online, fate) =
            (self.group_connections(group).await?, self.fate_in(group, message).await?);
        let is_broadcast = online
            .as_ref()
            .is_some_and(|online| online.message_model == MessageModel::Broadcasting);
        let subscription =
            online.as_ref().and_then(|online| online.subscription_table.get(&message.topic));
        let is_rejected = subscription.is_some_and(|own| !takes(&own.tags_set, message.tags()));
        let basis = match online.map(|online| online.consume_type) {
            None => Some("offline; by its committed offset".to_owned()),
            Some(ConsumeType::Actively) => Some("by its committed offset".to_owned()),
            Some(ConsumeType::Passively) => None,
        };
        let (track, remark) = match (fate.loss, fate.finished) {
            _ if is_broadcast => (
                TrackType::Unknown,
                Some("broadcast; each member keeps its own offsets".to_owned()),
            ),
            (Some(cause), _) => {
                (TrackType::Unknown, Some(format!("not delivered: {}", cause.name())))
            }
            (_, Some(true)) if is_rejected => (TrackType::ConsumedButFiltered, basis),
            (_, Some(true)) => (TrackType::Consumed, basis),
            (_, Some(false)) => (TrackType::NotConsumedYet, basis),
            (_, None) => (TrackType::Unknown, None),
        };
        Ok(StateInGroup {
            track: MessageTrack { group: group.clone(), track, remark },
            is_broadcast,
            fate,
        })
    }

    async fn fate_in(&self, group: &GroupName, message: &ReceivedMessage) -> Result<MessageFate> {
        let brokers = self.all_brokers().await?;
        let name = broker_at(&resolved(&brokers).await, message.store_host).cloned();
        if let Some(broker) = brokers.iter().find(|broker| Some(&broker.name) == name.as_ref()) {
            let header = MessageOfGroupHeader {
                group: group.clone(),
                topic: message.topic.clone(),
                queue_id: message.queue_id,
                offset: message.queue_offset,
            };
            let fate = self
                .body_of(
                    &broker.address,
                    name.as_ref(),
                    &Request::new(RequestCode::SurveyMessage, &header),
                    self.timeout(),
                )
                .await;
            if let Some(fate) = none_on(ResponseCode::RequestCodeNotSupported, fate)? {
                return Ok(fate);
            }
        }
        Ok(MessageFate { finished: self.is_past(message, group).await?, ..MessageFate::default() })
    }
}

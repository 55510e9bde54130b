//! What a consumer group has lost and what holds it up, and the remedies.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::engine::admin::Admin;
use crate::engine::admin::groups::survey::{GroupState, MemberInfos};
use crate::engine::admin::servers::BrokerAt;
use crate::engine::admin::servers::outcome::Outcome;
use crate::engine::protocol::bodies::survey::{Loss, LossCause};
use crate::engine::protocol::headers::own::{AcknowledgeLossesHeader, MessageOfGroupHeader};
use crate::engine::protocol::names::{
    BrokerName, ClientId, GroupName, MessageQueue, QueueOffset, TopicName,
};
use crate::engine::protocol::request::table::RequestCode;
use crate::engine::remoting::frame::Request;
use crate::engine::util::clock::TimestampMs;

/// From this time on, a queue counts as blocked. Members of a healthy group rebalance, wait for messages and
/// commit within less.
pub(crate) const BLOCKED_MS: i64 = 40_000;

/// Messages of a topic that a consumer group has not got.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct LossRow {
    /// The consumer group.
    pub(crate) group: GroupName,
    /// The topic.
    pub(crate) topic: TopicName,
    /// The broker.
    pub(crate) broker_name: BrokerName,
    /// Why the group has not got them.
    pub(crate) cause: LossCause,
    /// Their number, including those that the filter of the group would have rejected.
    pub(crate) messages: i64,
    /// When the last one was counted.
    pub(crate) last: TimestampMs,
    /// Whether an operator has asked for the loss, or acknowledged it.
    pub(crate) acknowledged: bool,
}

/// The oldest unfinished message of a queue.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Blocker {
    #[serde(flatten)]
    pub(crate) queue: MessageQueue,
    /// Offset of the message.
    pub(crate) offset: QueueOffset,
    /// Its id; null if the account may not read it.
    pub(crate) msg_id: Option<String>,
    /// For how long it has held up the online members, in ms.
    pub(crate) blocked_ms: i64,
    /// The member that holds it; null if none is known to.
    pub(crate) client_id: Option<ClientId>,
    /// Whether later messages wait for it.
    pub(crate) in_order: bool,
}

impl Blocker {
    pub(crate) fn place(&self) -> String {
        format!("{} queue {} offset {}", self.queue.topic, self.queue.queue_id, self.offset)
    }
}

impl GroupState {
    /// The ledger, summed over the queues.
    pub(crate) fn losses(&self) -> Vec<LossRow> {
        let mut rows = BTreeMap::new();
        for (broker, part) in &self.parts {
            for (topic, _, Loss { cause, messages, time, acknowledged, .. }) in
                part.losses.iter().cloned()
            {
                let (group, broker_name) = (part.group.clone(), broker.name.clone());
                let row = rows.entry((acknowledged, topic.clone(), &broker.name, cause));
                let row = row.or_insert(LossRow {
                    group,
                    topic,
                    broker_name,
                    cause,
                    messages: 0,
                    last: time,
                    acknowledged,
                });
                (row.messages, row.last) =
                    (row.messages.saturating_add(messages), row.last.max(time));
            }
        }
        rows.into_values().collect()
    }

    /// The oldest message of each queue with a lag, if it has held up the group for `least_ms`.
    pub(crate) fn blockers(&self, members: &MemberInfos, least_ms: i64) -> Vec<Blocker> {
        let now = TimestampMs::now();
        let blockers = self.queues().filter(|(.., own)| own.lag() > 0).map(|(queue, own)| {
            let holder = members.iter().find_map(|(client, info)| {
                let info = info.as_ref().ok()?;
                let held = info.mq_table.get(&queue).filter(|held| !held.dropped)?;
                (held.cached_msg_count > 0 || held.transaction_msg_count > 0)
                    .then_some((client, held))
            });
            // Apache does not watch the progress.
            let estimate = holder.map_or(0, |(_, held)| now.since(held.last_consume_timestamp));
            Blocker {
                offset: own.next,
                msg_id: None,
                blocked_ms: own
                    .blocked_ms
                    .unwrap_or(estimate.min(own.behind_ms.unwrap_or(0)))
                    .max(0),
                client_id: own.holder.as_ref().or(holder.map(|(client, ..)| client)).cloned(),
                in_order: own.in_order || holder.is_some_and(|(.., held)| held.locked),
                queue,
            }
        });
        blockers.filter(|blocker| blocker.blocked_ms >= least_ms).collect()
    }

    pub(crate) fn broker(&self, name: &str) -> Option<&BrokerAt> {
        self.parts.iter().map(|(broker, _)| broker).find(|broker| *broker.name == *name)
    }
}

impl Admin {
    /// Adds the id of the message, if it can be read.
    pub(crate) async fn identify(&self, state: &GroupState, blocker: &mut Blocker) -> Option<()> {
        let (Blocker { queue, offset, .. }, address) =
            (&*blocker, &state.broker(&blocker.queue.broker_name)?.address);
        let unit = self.unit(address, &queue.topic, queue.queue_id, *offset).await?;
        blocker.msg_id =
            Some(self.message_on(address, unit.physical_offset).await.ok()??.message_id());
        Some(())
    }

    /// Moves the message of `blocker` to the dead letters of `group`.
    pub(crate) async fn unblock(
        &self,
        broker: &BrokerAt,
        group: &GroupName,
        blocker: &Blocker,
    ) -> Vec<Outcome> {
        let MessageQueue { topic, queue_id, .. } = blocker.queue.clone();
        let header =
            MessageOfGroupHeader { group: group.clone(), topic, queue_id, offset: blocker.offset };
        self.on_each(std::slice::from_ref(broker), Request::new(RequestCode::UnblockQueue, &header))
            .await
    }

    /// Acknowledges the losses of `group` that have not grown after `until`.
    pub(crate) async fn acknowledge_losses(
        &self,
        broker: &BrokerAt,
        group: &GroupName,
        until: TimestampMs,
    ) -> Vec<Outcome> {
        let header = AcknowledgeLossesHeader { group: group.clone(), until };
        self.on_each(
            std::slice::from_ref(broker),
            Request::new(RequestCode::AcknowledgeLosses, &header),
        )
        .await
    }
}

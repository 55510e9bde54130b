//! Finds the readers of a topic that no committed offset shows: groups that broadcast, and groups that
//! are online and have not committed yet.

use std::collections::BTreeMap;
use std::time::Duration;

use super::cluster_handle::ClusterHandle;
use crate::servers::BrokerAt;
use rmq_client::error::{ClientError, Result};
use rmq_protocol::bodies::groups::connections::ConsumerConnection;
use rmq_protocol::bodies::groups::heartbeat::MessageModel;
use rmq_protocol::bodies::groups::offsets::ConsumerStatusBody;
use rmq_protocol::bodies::growing::Readers;
use rmq_protocol::bodies::lists::GroupList;
use rmq_protocol::bodies::route::MASTER_ID;
use rmq_protocol::bodies::snapshots::TopicOnBroker;
use rmq_protocol::frame::Request;
use rmq_protocol::headers::clients::ConsumerStatusHeader;
use rmq_protocol::headers::topics::TopicHeader;
use rmq_protocol::names::{BrokerName, GroupName, MessageQueue, QueueOffset, TopicName};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

/// The broker waits 5 s for the offsets of a member.
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(8);

/// How a group reads a topic.
pub(super) enum ReaderKind {
    /// The broker has its offsets, or will get them.
    Sharing,
    Broadcasting(ConsumerConnection),
    /// The group has broadcast, and no member is online to report its offsets.
    OfflineBroadcast,
}

/// The consumers of one broker at one time.
pub(super) struct Consumers<'s> {
    cluster: &'s ClusterHandle,
    broker: &'s BrokerName,
    /// The groups that have broadcast each topic. Apache remembers none.
    broadcasts: Readers,
    /// The members of the groups that were looked up so far.
    online: BTreeMap<GroupName, Option<ConsumerConnection>>,
}

impl<'s> Consumers<'s> {
    pub(super) async fn of(handle: &'s ClusterHandle, broker: &'s BrokerName) -> Result<Self> {
        let mut broadcasts = Readers::new();
        // A group that is offline may have been seen only by the other masters.
        for name in &handle.brokers() {
            let snapshot = |address| async move {
                let at = BrokerAt {
                    cluster: Default::default(),
                    name: name.clone(),
                    id: MASTER_ID,
                    address,
                };
                handle
                    .admin
                    .snapshot_of::<TopicOnBroker>(&at, Request::of(RequestCode::SurveyTopics))
                    .await
            };
            for known in handle.with_retry(name, snapshot).await?.into_iter().flatten() {
                broadcasts.entry(known.topic).or_default().extend(known.broadcast_to);
            }
        }
        Ok(Self { cluster: handle, broker, broadcasts, online: BTreeMap::new() })
    }

    /// The groups that subscribe to `topic` now, or have broadcast it.
    pub(super) async fn readers_of(
        &mut self,
        topic: &TopicName,
    ) -> Result<BTreeMap<GroupName, ReaderKind>> {
        let mut readers = BTreeMap::new();
        for group in self.broadcasts.get(topic).into_iter().flatten() {
            readers.insert(group.clone(), ReaderKind::OfflineBroadcast);
        }

        let request = Request::with_header(
            RequestCode::QueryTopicConsumeByWho,
            &TopicHeader { topic: topic.clone() },
        );
        let listed: GroupList = self.cluster.body(self.broker, &request).await?;
        // The list also has groups that only have offsets. A subscribed group replaces its entry as
        // an offline one.
        for group in listed.group_list {
            let members = self.members(&group).await?;
            let Some(mut members) =
                members.filter(|members| members.subscription_table.contains_key(topic))
            else {
                continue;
            };
            if members.message_model == MessageModel::Broadcasting {
                self.add_members_elsewhere(&group, &mut members).await?;
                readers.insert(group, ReaderKind::Broadcasting(members));
            } else {
                readers.insert(group, ReaderKind::Sharing);
            }
        }
        Ok(readers)
    }

    async fn members(&mut self, group: &GroupName) -> Result<Option<ConsumerConnection>> {
        if !self.online.contains_key(group) {
            self.online.insert(group.clone(), self.members_on(self.broker, group).await?);
        }
        Ok(self.online[group].clone())
    }

    async fn members_on(
        &self,
        broker: &BrokerName,
        group: &GroupName,
    ) -> Result<Option<ConsumerConnection>> {
        let admin = &self.cluster.admin;
        let request = |address: String| async move { admin.members_at(group, &address).await };
        self.cluster.with_retry(broker, request).await
    }

    /// Adds the members that only other masters know. After a restart, a broker knows a member only from
    /// its next heartbeat on.
    async fn add_members_elsewhere(
        &self,
        group: &GroupName,
        members: &mut ConsumerConnection,
    ) -> Result<()> {
        let known = &mut members.connection_set;
        for other in self.cluster.brokers().iter().filter(|other| *other != self.broker) {
            let Some(online) = self.members_on(other, group).await? else { continue };
            for member in online.connection_set {
                if known.iter().all(|other| other.client_id != member.client_id) {
                    known.push(member);
                }
            }
        }
        Ok(())
    }

    /// Counts the messages in `queues` that some member has not consumed. A member that does not
    /// report its offset needs them all.
    pub(super) async fn unconsumed_broadcast(
        &self,
        group: &GroupName,
        members: &ConsumerConnection,
        queues: &[MessageQueue],
        ends: &[(QueueOffset, QueueOffset)],
    ) -> Result<i64> {
        let Some(first) = queues.first() else { return Ok(0) };
        let header = ConsumerStatusHeader {
            topic: first.topic.clone(),
            group: group.clone(),
            client_addr: None,
        };
        let request = &Request::with_header(RequestCode::InvokeBrokerToGetConsumerStatus, &header);
        let timeout = MEMBERS_TIMEOUT * members.connection_set.len().clamp(1, 10) as u32;
        let get_status = |address: String| async move {
            self.cluster.admin.body_of(&address, Some(self.broker), request, timeout).await
        };

        let status: ConsumerStatusBody =
            match self.cluster.with_retry(self.broker, get_status).await {
                // The members have left meanwhile, or are too old for the request.
                Err(ClientError::Broker { code: ResponseCode::SystemError, .. }) => {
                    ConsumerStatusBody::default()
                }
                response => response?,
            };

        let mut count = 0_i64;
        for (queue, (min, max)) in queues.iter().zip(ends) {
            let offsets = members.connection_set.iter().map(|member| {
                let offsets = status.consumer_table.get(&member.client_id);
                offsets.and_then(|offsets| offsets.get(queue)).unwrap_or(min)
            });
            let slowest = offsets.min().unwrap_or(min).max(min);
            count = count.saturating_add(max.since(*slowest).max(0));
        }
        Ok(count)
    }
}

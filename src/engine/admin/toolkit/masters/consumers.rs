//! Finds the consumers that are online, and checks whether they read the new queues of a master.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Masters;
use crate::servers::BrokerAt;
use crate::{Admin, for_all};
use rmq_client::error::Result;
use rmq_protocol::bodies::groups::connections::ConsumerConnection;
use rmq_protocol::bodies::groups::heartbeat::MessageModel;
use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use rmq_protocol::bodies::growing::Reader;
use rmq_protocol::bodies::topic_config::PERM_WRITE;
use rmq_protocol::frame::Request;
use rmq_protocol::headers::groups::GroupTopicHeader;
use rmq_protocol::names::{ClientId, GroupName, TopicName};
use rmq_protocol::request::codes::RequestCode;

/// Time after which a Java client reads a new queue: it fetches routes every 30 s, and rebalances every 20 s.
const TIME_TO_FIND_QUEUES: Duration = Duration::from_secs(55);

/// The online members of a consumer group that subscribes to a topic.
#[derive(Debug, Default)]
pub(super) struct OnlineGroup {
    broadcasts: bool,
    members: BTreeSet<ClientId>,
}

/// The online consumer groups of each topic.
#[derive(Debug, Default)]
pub(super) struct Subscribers(BTreeMap<TopicName, BTreeMap<GroupName, OnlineGroup>>);

impl Subscribers {
    /// Asks `masters` for the members of the groups that `is_wanted` selects.
    pub(super) async fn read(
        admin: &Admin,
        masters: &[BrokerAt],
        is_wanted: &(dyn Fn(&GroupName) -> bool + Sync),
    ) -> Result<Self> {
        let mut subscribers = Self::default();
        for master in masters {
            let mut groups = admin.user_groups(&master.address).await?.subscription_group_table;
            groups.retain(|name, settings| settings.consume_enable && is_wanted(name));
            let responses = for_all(Vec::from_iter(groups.keys().cloned()), |group| {
                let admin = admin.clone();
                let address = master.address.clone();
                async move { admin.members_at(&group, &address).await }
            });
            for (settings, response) in groups.values().zip(responses.await) {
                if let Some(online) = response? {
                    subscribers.add(settings, &online);
                }
            }
        }
        Ok(subscribers)
    }

    fn add(&mut self, settings: &SubscriptionGroupConfig, online: &ConsumerConnection) {
        for topic in online.subscription_table.keys() {
            if settings.forbidden_topics.contains(topic) {
                continue;
            }
            let of_topic = self.0.entry(topic.clone()).or_default();
            let group = of_topic.entry(settings.group_name.clone()).or_default();
            group.broadcasts |= online.message_model == MessageModel::Broadcasting;
            group
                .members
                .extend(online.connection_set.iter().map(|member| member.client_id.clone()));
        }
    }

    pub(super) fn of(&self, topic: &str) -> Option<&BTreeMap<GroupName, OnlineGroup>> {
        self.0.get(topic)
    }
}

/// The queues that a master has had for the time `age`.
pub(super) struct NewQueues<'q> {
    pub(super) master: &'q BrokerAt,
    pub(super) topic: &'q TopicName,
    pub(super) age: Duration,
}

impl NewQueues<'_> {
    pub(super) async fn are_read_by(
        &self,
        admin: &Admin,
        name: &GroupName,
        group: &OnlineGroup,
    ) -> Result<bool> {
        let reader = reader(admin, self.master, name, self.topic).await?;
        match reader.map(|reader| reader.first_reads) {
            // Each member keeps its own offsets, and may begin a queue at its end.
            Some(reads) if group.broadcasts => {
                Ok(group.members.is_subset(&reads.members_in_all_queues))
            }
            Some(reads) => Ok(reads.covers_all_queues),
            // Apache does not show pulls. Members that are connected have had the time to find the queues.
            None if self.age < TIME_TO_FIND_QUEUES => Ok(false),
            None => {
                let online = admin.members_at(name, &self.master.address).await?;
                let connected = online.into_iter().flat_map(|online| online.connection_set);
                let connected: BTreeSet<_> = connected.map(|member| member.client_id).collect();
                Ok(group.members.is_subset(&connected))
            }
        }
    }
}

/// Whether a master that serves `topic` would know each running member of `group`. After a restart, a
/// master knows a member only from its next heartbeat on.
pub(super) async fn are_members_known(
    admin: &Admin,
    masters: &Masters,
    group: &GroupName,
    topic: &TopicName,
) -> Result<bool> {
    let mut is_any_awaiting = false;
    for master in &masters.all {
        // The members may not have found a queue that is still read-only.
        if master.topic(topic).is_none_or(|settings| settings.perm & PERM_WRITE == 0) {
            continue;
        }
        match reader(admin, &master.at, group, topic).await? {
            Some(reader) if reader.awaits_members => is_any_awaiting = true,
            Some(_) | None => return Ok(true),
        }
    }
    Ok(!is_any_awaiting)
}

/// `None` from a broker of Apache.
async fn reader(
    admin: &Admin,
    master: &BrokerAt,
    group: &GroupName,
    topic: &TopicName,
) -> Result<Option<Reader>> {
    if !admin.abilities(&master.address).await?.is_rmq() {
        return Ok(None);
    }
    let header = GroupTopicHeader { group: group.clone(), topic: topic.clone(), readable: None };
    let request = Request::with_header(RequestCode::SurveyReader, &header);
    admin.body_of(&master.address, master.named(), &request, admin.timeout()).await.map(Some)
}

//! Finds the members of consumer groups that use a separate proxy of Apache 5.
//!
//! Brokers do not know these members. The proxies share them through a system topic, in which a
//! proxy stores a message for each heartbeat and each unregistration. A broken connection leaves no
//! message, so its member counts until its last heartbeat has expired, as it does in the other
//! proxies.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde::Deserialize;
use tokio::sync::Mutex;

use crate::Admin;
use crate::servers::BrokerAt;
use crate::toolkit::transfer::cluster_handle::ClusterHandle;
use crate::toolkit::transfer::reading::{Walk, records};
use rmq_client::error::{ClientError, Result};
use rmq_client::session::abilities::ServerKind;
use rmq_protocol::bodies::groups::connections::{Connection, ConsumerConnection};
use rmq_protocol::bodies::groups::heartbeat::{
    ConsumeFromWhere, ConsumeType, MessageModel, SubscriptionData,
};
use rmq_protocol::names::{ClientId, GroupName, MessageQueue, TopicName};
use rmq_protocol::version::Language;
use rmq_util::clock::TimestampMs;
use rmq_util::tasks::join_all;

const HEARTBEAT_TOPIC: &str = "DefaultHeartBeatSyncerTopic";
/// Apache's `channelExpiredTimeout`.
const HEARTBEAT_LIFETIME_MS: i64 = 120_000;
/// Maximum number of messages that are read from the end of each queue.
const MAX_HEARTBEATS: i64 = 20_000;
/// A command that asks about many groups reads the topic at most this often.
const CACHE_LIFETIME: Duration = Duration::from_secs(1);

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Heartbeat {
    /// `REGISTER` or `UNREGISTER`.
    heartbeat_type: String,
    group: GroupName,
    client_id: ClientId,
    language: Language,
    version: i32,
    consume_type: ConsumeType,
    message_model: MessageModel,
    consume_from_where: ConsumeFromWhere,
    subscription_data_set: Vec<SubscriptionData>,
    /// A JSON object with the key `remoteAddress`.
    channel_data: String,
    #[serde(skip)]
    stored: TimestampMs,
}

impl Heartbeat {
    fn address(&self) -> String {
        let channel: serde_json::Value =
            serde_json::from_str(&self.channel_data).unwrap_or_default();
        channel["remoteAddress"].as_str().unwrap_or_default().to_owned()
    }
}

/// The members behind proxies, by group.
#[derive(Default)]
pub(crate) struct ProxyMembers(BTreeMap<GroupName, ConsumerConnection>);

impl ProxyMembers {
    /// Builds the members from the newest heartbeat of each client in each group. A client whose
    /// newest heartbeat is an unregistration is left out.
    fn from_heartbeats(mut heartbeats: Vec<Heartbeat>) -> Self {
        heartbeats.sort_by_key(|heartbeat| heartbeat.stored);
        let mut newest = BTreeMap::new();
        for heartbeat in heartbeats {
            let member = (heartbeat.group.clone(), heartbeat.client_id.clone());
            newest.insert(member, heartbeat);
        }

        let mut groups = BTreeMap::<GroupName, ConsumerConnection>::new();
        for heartbeat in newest.into_values() {
            if heartbeat.heartbeat_type != "REGISTER" {
                continue;
            }
            let online = groups.entry(heartbeat.group.clone()).or_default();
            online.connection_set.push(Connection {
                client_addr: heartbeat.address(),
                client_id: heartbeat.client_id,
                language: heartbeat.language,
                version: heartbeat.version,
            });
            online.consume_type = heartbeat.consume_type;
            online.message_model = heartbeat.message_model;
            online.consume_from_where = heartbeat.consume_from_where;
            for subscription in heartbeat.subscription_data_set {
                online.subscription_table.insert(subscription.topic.clone(), subscription);
            }
        }
        Self(groups)
    }

    pub(crate) fn groups(&self) -> impl Iterator<Item = (&GroupName, &ConsumerConnection)> {
        self.0.iter()
    }

    /// Adds the members of `group` to those that a broker knows, and returns the ids of the added ones.
    pub(crate) fn add_to(
        &self,
        group: &GroupName,
        online: &mut Option<ConsumerConnection>,
    ) -> Vec<ClientId> {
        let Some(hidden) = self.0.get(group) else { return Vec::new() };
        let online = online.get_or_insert_with(|| ConsumerConnection {
            connection_set: Vec::new(),
            ..hidden.clone()
        });
        for (topic, subscription) in &hidden.subscription_table {
            online.subscription_table.entry(topic.clone()).or_insert_with(|| subscription.clone());
        }

        let mut added = Vec::new();
        for member in &hidden.connection_set {
            if online.connection_set.iter().all(|known| known.client_id != member.client_id) {
                online.connection_set.push(member.clone());
                added.push(member.client_id.clone());
            }
        }
        added
    }
}

/// The cached members behind proxies, which the clones of an [`Admin`] share.
#[derive(Default)]
pub(crate) struct RecentProxyMembers(Mutex<CachedMembers>);

#[derive(Default)]
struct CachedMembers {
    time: Option<Instant>,
    members: Arc<ProxyMembers>,
}

impl Admin {
    /// Like [`Admin::group_connections_at`], with the members behind proxies.
    #[doc(hidden)]
    pub async fn members_at(
        &self,
        group: &GroupName,
        address: &str,
    ) -> Result<Option<ConsumerConnection>> {
        let (online, hidden) =
            tokio::join!(self.group_connections_at(group, address), self.proxy_members());
        let mut online = online?;
        hidden.add_to(group, &mut online);
        Ok(online)
    }

    /// Whether `group` has members behind a proxy of Apache. No broker can send them a request.
    #[doc(hidden)]
    pub async fn has_proxy_members(&self, group: &GroupName) -> bool {
        let mut members = None;
        self.proxy_members().await.add_to(group, &mut members);
        members.is_some()
    }

    /// If the heartbeats cannot be read, warns and returns the members that were found before.
    pub(crate) async fn proxy_members(&self) -> Arc<ProxyMembers> {
        let mut last = self.proxy_members.0.lock().await;
        let is_recent = last.time.is_some_and(|time| time.elapsed() < CACHE_LIFETIME);
        if is_recent || self.is_like_mqadmin {
            return last.members.clone();
        }

        match Box::pin(self.for_auxiliary_query().heartbeats_of_proxies()).await {
            Ok(heartbeats) => last.members = Arc::new(ProxyMembers::from_heartbeats(heartbeats)),
            // The request that needs the members reports this.
            Err(ClientError::NoNameServer { .. } | ClientError::AddressServer(_)) => {}
            Err(error) => Self { auxiliary_gaps: None, ..self.clone() }
                .warn(format!("consumers that use a proxy may be missing: {error}")),
        }

        last.time = Some(Instant::now());
        last.members.clone()
    }

    async fn heartbeats_of_proxies(&self) -> Result<Vec<Heartbeat>> {
        let route = match self.route_with_queues(&TopicName::from(HEARTBEAT_TOPIC)).await {
            Err(ClientError::NoRoute { .. }) => return Ok(Vec::new()),
            // Only a proxy refuses a route, and a proxy lists the members of all proxies itself.
            Err(error) if error.is_refused() => return Ok(Vec::new()),
            route => route?,
        };

        let of_queues = route.readable.iter().map(async |queue| {
            let broker = route.broker(&queue.broker_name).and_then(|broker| broker.any_addr());
            match broker {
                Some(address) => self.heartbeats_in(queue, address).await,
                None => Err(ClientError::NoBroker { broker: queue.broker_name.clone() }),
            }
        });

        let mut heartbeats = Vec::new();
        for of_queue in join_all(Vec::from_iter(of_queues)).await {
            heartbeats.extend(of_queue?);
        }
        Ok(heartbeats)
    }

    /// The heartbeats in `queue` that have not expired. Empty if the server at `address` is a
    /// proxy, which lists the members of all proxies itself.
    async fn heartbeats_in(&self, queue: &MessageQueue, address: &str) -> Result<Vec<Heartbeat>> {
        if self.abilities(address).await?.kind == ServerKind::Proxy {
            return Ok(Vec::new());
        }

        let since = TimestampMs(TimestampMs::now().0 - HEARTBEAT_LIFETIME_MS);
        let (start, end) = tokio::try_join!(
            self.session.search_offset(queue, since),
            self.session.max_offset(queue)
        )?;
        let start = start.max(end.plus(-MAX_HEARTBEATS));

        let broker = BrokerAt { name: queue.broker_name.clone(), ..BrokerAt::at(address) };
        let cluster = ClusterHandle::of_broker(self.clone(), &broker);
        let mut walk = Walk::new(&cluster, queue, start..end);
        let mut heartbeats = Vec::new();
        while let Some(bytes) = walk.next().await? {
            for (record, _) in records(&bytes) {
                let stored = record.store_timestamp;
                // Any producer can store other messages in the topic.
                if let Ok(heartbeat) = serde_json::from_slice(record.body)
                    && stored >= since
                {
                    heartbeats.push(Heartbeat { stored, ..heartbeat });
                }
            }
        }
        Ok(heartbeats)
    }
}

#[cfg(test)]
mod tests {
    use super::{Heartbeat, ProxyMembers, TimestampMs};

    fn heartbeat(kind: &str, client: &str, stored: i64) -> Heartbeat {
        let body = format!(
            r#"{{"heartbeatType":"{kind}","group":"shop","clientId":"{client}","language":"JAVA",
                "channelData":"{{\"remoteAddress\":\"10.0.0.1:4000\"}}",
                "subscriptionDataSet":[{{"topic":"Orders","subString":"*"}}]}}"#
        );
        Heartbeat { stored: TimestampMs(stored), ..serde_json::from_str(&body).unwrap() }
    }

    #[test]
    fn the_newest_message_about_a_member_counts() {
        let members = ProxyMembers::from_heartbeats(vec![
            heartbeat("UNREGISTER", "left", 2),
            heartbeat("REGISTER", "left", 1),
            heartbeat("REGISTER", "returned", 4),
            heartbeat("UNREGISTER", "returned", 3),
        ]);

        let mut online = None;
        assert_eq!(members.add_to(&"shop".into(), &mut online), ["returned".into()]);
        assert_eq!(members.add_to(&"shop".into(), &mut online), []);
        let online = online.unwrap();
        assert_eq!(online.connection_set[0].client_addr, "10.0.0.1:4000");
        assert!(online.subscription_table.contains_key("Orders"));
    }
}

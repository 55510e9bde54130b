//! Bodies of the responses to the requests 105 and 106, which contain the addresses of brokers
//! (`remoting.md` 4.1).

use std::collections::BTreeMap;

use md5::{Digest as _, Md5};
use serde::{Deserialize, Serialize};

use super::five::static_topic::RouteMapping;
use super::topic_config::PERM_WRITE;
use crate::bodies::impl_body;
use crate::names::{BrokerName, ClusterName};
use rmq_util::java_hash::{hash_map_order, jump_hash};

/// Broker id of a master.
pub const MASTER_ID: i64 = 0;

/// A topic's queues on one broker.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct QueueData {
    /// The broker.
    pub broker_name: BrokerName,
    /// Permission bits, see `topic_config`.
    pub perm: i32,
    /// Number of read queues.
    pub read_queue_nums: i32,
    /// Unit flags. Named `topicSynFlag` before 4.9.
    #[serde(alias = "topicSynFlag")]
    pub topic_sys_flag: i32,
    /// Number of write queues.
    pub write_queue_nums: i32,
}

/// A master and its slaves, which share a broker name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct BrokerData {
    /// Addresses (`ip:port`) by broker id. The master has id 0.
    pub broker_addrs: BTreeMap<i64, String>,
    /// The shared broker name.
    pub broker_name: BrokerName,
    /// Name of the cluster.
    pub cluster: ClusterName,
    /// Whether a slave may act as the master. Only Apache 5 sends it.
    #[doc(hidden)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub enable_acting_master: Option<bool>,
    /// The zone of the broker. Only Apache 5 sends it.
    #[doc(hidden)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zone_name: Option<String>,
}

impl BrokerData {
    /// Address of the master, if it is registered.
    pub fn master_addr(&self) -> Option<&str> {
        self.broker_addrs.get(&MASTER_ID).map(String::as_str)
    }

    /// Address of the master or, without a master, of the slave with the lowest id.
    pub fn any_addr(&self) -> Option<&str> {
        self.broker_addrs.values().next().map(String::as_str)
    }

    /// The address for a request after `failed` attempts: the master first, then the other members in order.
    #[doc(hidden)]
    pub fn address_for(&self, failed: usize) -> Option<&str> {
        self.broker_addrs
            .values()
            .nth(failed.checked_rem(self.broker_addrs.len())?)
            .map(String::as_str)
    }
}

/// Route of a topic: its queues and the brokers that hold them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct TopicRouteData {
    /// Every broker that has queues of the topic.
    pub broker_datas: Vec<BrokerData>,
    /// Filter servers by broker address. Always empty, because 4.9 has none.
    pub filter_server_table: BTreeMap<String, Vec<String>>,
    /// Number of queues on each broker for an ordered topic, such as `brokerA:4;brokerB:4`.
    pub order_topic_conf: Option<String>,
    /// The queues on each broker.
    pub queue_datas: Vec<QueueData>,
    /// Only the static topics of Apache 5 have it.
    #[doc(hidden)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic_queue_mapping_by_broker: Option<BTreeMap<BrokerName, RouteMapping>>,
    /// The number of writable queues on each broker that has left the route, or whose write permission
    /// was wiped; `None` if the number is unknown. Only name servers of rmq send it, and only on request.
    #[doc(hidden)]
    #[serde(rename = "rmqAbsentQueues", skip_serializing_if = "BTreeMap::is_empty")]
    pub absent_queues: BTreeMap<BrokerName, Option<i32>>,
}

impl TopicRouteData {
    /// The route without the fields that only Apache 5 sends.
    #[doc(hidden)]
    pub fn for_rocketmq_4(mut self) -> Self {
        self.topic_queue_mapping_by_broker = None;
        for broker in &mut self.broker_datas {
            broker.enable_acting_master = None;
            broker.zone_name = None;
        }
        self
    }

    /// The broker and the queue in which Apache's proxy in cluster mode places the message group `key`.
    /// Unlike there, a broker counts while it has no master or is absent, so that neither a failover nor a
    /// restart moves a message group.
    #[doc(hidden)]
    pub fn queue_for(&self, key: &str) -> Option<(BrokerName, i32)> {
        let configured = self.order_topic_conf.iter().flat_map(|text| text.split(';'));
        let mut brokers = Vec::from_iter(configured.filter_map(|part| {
            let (name, queues) = part.split_once(':')?;
            Some((name, queues.parse().ok()?))
        }));
        if brokers.is_empty() {
            return self.queue_at(|queues| jump_hash(key, queues));
        }
        brokers.retain(|(_, queues)| *queues > 0);
        brokers.sort();
        queue_among(&brokers, |queues| jump_hash(key, queues))
    }

    /// The queue at the `index` for the number of writable queues, including those of absent brokers. While
    /// that number is unknown, the result is an absent broker, so that the send fails.
    #[doc(hidden)]
    pub fn queue_at(&self, index: impl FnOnce(i32) -> i32) -> Option<(BrokerName, i32)> {
        let mut brokers = Vec::new();
        for (name, queues) in self.writable_brokers() {
            match queues {
                Some(queues) => brokers.push((name.as_str(), queues)),
                None => return Some((name.clone(), 0)),
            }
        }
        queue_among(&brokers, index)
    }

    /// The brokers with writable queues, present or absent, and the numbers of these queues.
    fn writable_brokers(&self) -> BTreeMap<&BrokerName, Option<i32>> {
        let absent = self.absent_queues.iter().map(|(name, queues)| (name, *queues));
        let writable = self.queue_datas.iter().filter(|data| data.perm & PERM_WRITE != 0);
        let present = writable.map(|data| (&data.broker_name, Some(data.write_queue_nums)));
        let mut brokers = BTreeMap::from_iter(absent);
        brokers.extend(present);
        brokers.retain(|_, queues| queues.is_none_or(|queues| queues > 0));
        brokers
    }

    /// Lists the queues in the order of Apache's name server. Some clients place message groups by it.
    #[doc(hidden)]
    pub fn order_like_apache(&mut self) {
        self.queue_datas =
            hash_map_order(std::mem::take(&mut self.queue_datas), |data| &data.broker_name);
    }

    /// The broker on which version 0.1.0 places the message group `key`: the writable one with the highest
    /// score (rendezvous hashing).
    #[doc(hidden)]
    pub fn writable_broker_for(&self, key: &str) -> Option<&BrokerName> {
        let names = self.writable_brokers().into_keys();
        names.max_by_key(|name| <[u8; 16]>::from(Md5::digest(format!("{name} {key}"))))
    }

    /// The addresses of the broker `name`.
    pub fn broker(&self, name: &str) -> Option<&BrokerData> {
        self.broker_datas.iter().find(|broker| broker.broker_name.as_str() == name)
    }
}

/// Counts through the queues of `brokers` up to the `index` for their total number.
fn queue_among(
    brokers: &[(&str, i32)],
    index: impl FnOnce(i32) -> i32,
) -> Option<(BrokerName, i32)> {
    let total = brokers.iter().map(|(_, queues)| *queues).fold(0, i32::saturating_add);
    if total == 0 {
        return None;
    }
    let mut index = index(total);
    for (name, queues) in brokers {
        if index < *queues {
            return Some(((*name).into(), index));
        }
        index -= queues;
    }
    None
}

/// Every broker and cluster a name server knows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ClusterInfo {
    /// Brokers by name.
    pub broker_addr_table: BTreeMap<BrokerName, BrokerData>,
    /// Broker names by cluster.
    pub cluster_addr_table: BTreeMap<ClusterName, Vec<BrokerName>>,
}

impl_body!(TopicRouteData, ClusterInfo);

#[cfg(test)]
mod tests {
    use super::{PERM_WRITE, QueueData, TopicRouteData};

    fn route(names: &[&str]) -> TopicRouteData {
        let queues = names.iter().map(|name| QueueData {
            broker_name: (*name).into(),
            perm: PERM_WRITE,
            write_queue_nums: 4,
            ..QueueData::default()
        });
        TopicRouteData { queue_datas: queues.collect(), ..TopicRouteData::default() }
    }

    #[test]
    fn only_the_message_groups_of_a_removed_broker_move() {
        let three = route(&["a", "b", "c"]);
        let two = route(&["a", "b"]);
        let keys: Vec<String> = (0..3000).map(|n| format!("order-{n}")).collect();
        let (moved, kept): (Vec<_>, Vec<_>) =
            keys.iter().partition(|key| three.writable_broker_for(key).unwrap().as_str() == "c");
        assert!((900..1100).contains(&moved.len()), "{}", moved.len());
        assert!(
            kept.iter().all(|key| three.writable_broker_for(key) == two.writable_broker_for(key))
        );
    }
}

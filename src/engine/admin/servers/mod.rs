//! Selects the servers for an operation, and sends them a request.

pub(super) mod answers;
mod controller;
mod inquiry;
pub(crate) mod maintenance;
pub mod one_server;
pub mod outcome;
pub(crate) mod policies;

use self::outcome::{Failure, Outcome};
use super::{Admin, for_all};
use crate::engine::client::error::{ClientError, Result};
use crate::engine::protocol::bodies::route::{ClusterInfo, MASTER_ID};
use crate::engine::protocol::names::{BrokerName, ClusterName, TopicName};
use crate::engine::remoting::frame::{Frame, Request};
use crate::engine::util::generics::SortIndirect;

/// The brokers to which an operation applies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// All masters of this cluster. Operations that slaves can carry out also include the slaves.
    Cluster(ClusterName),
    /// The broker at this address.
    Broker(String),
}

/// A broker with its data from the name server. If the name server does not know the broker, only
/// the address is set.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BrokerAt {
    /// Cluster of the broker.
    pub cluster: ClusterName,
    /// Name of the broker.
    pub name: BrokerName,
    /// Id of the broker; [`MASTER_ID`] for a master.
    pub id: i64,
    /// `ip:port`.
    pub address: String,
}

impl BrokerAt {
    /// Whether the broker is a master.
    pub fn is_master(&self) -> bool {
        self.id == MASTER_ID
    }

    pub(super) fn named(&self) -> Option<&BrokerName> {
        Some(&self.name).filter(|name| !name.is_empty())
    }
}

/// Returns all brokers in `info`, sorted by cluster, name and id.
pub fn brokers_in(info: &ClusterInfo) -> Vec<BrokerAt> {
    let mut brokers = Vec::new();
    for (cluster, names) in &info.cluster_addr_table {
        for name in names {
            let Some(data) = info.broker_addr_table.get(name) else { continue };
            brokers.extend(data.broker_addrs.iter().map(|(id, address)| BrokerAt {
                cluster: cluster.clone(),
                name: name.clone(),
                id: *id,
                address: address.clone(),
            }));
        }
    }
    brokers.order();
    brokers
}

/// The master of each broker name, or a slave in its place.
pub(crate) fn one_of_each_name(mut brokers: Vec<BrokerAt>) -> Vec<BrokerAt> {
    brokers.order_by_key(|broker| (broker.name.clone(), broker.id));
    brokers.dedup_by(|next, first| next.name == first.name);
    brokers
}

impl Admin {
    /// Returns all brokers that the name server knows, sorted by cluster, name and id.
    pub async fn all_brokers(&self) -> Result<Vec<BrokerAt>> {
        Ok(brokers_in(&self.cluster_info().await?))
    }

    /// Returns all masters that the name server knows, sorted by cluster and name.
    pub async fn all_masters(&self) -> Result<Vec<BrokerAt>> {
        let mut brokers = self.all_brokers().await?;
        brokers.retain(BrokerAt::is_master);
        Ok(brokers)
    }

    /// Returns the brokers of `target`, including slaves.
    ///
    /// # Errors
    /// The name server does not know the cluster.
    pub async fn brokers_of(&self, target: &Target) -> Result<Vec<BrokerAt>> {
        match target {
            Target::Cluster(cluster) => {
                let mut brokers = self.all_brokers().await?;
                let mut known: Vec<String> =
                    brokers.iter().map(|broker| broker.cluster.to_string()).collect();
                brokers.retain(|broker| broker.cluster == *cluster);
                if brokers.is_empty() {
                    known.dedup();
                    return Err(ClientError::NoCluster { cluster: cluster.to_string(), known });
                }
                Ok(brokers)
            }
            Target::Broker(address) => {
                // A failure is ignored: the broker can also be asked without its name.
                let all = self.all_brokers().await.unwrap_or_default();
                let known = all.into_iter().find(|broker| broker.address == *address);
                Ok(vec![known.unwrap_or_else(|| BrokerAt {
                    cluster: ClusterName::default(),
                    name: BrokerName::default(),
                    id: MASTER_ID,
                    address: address.clone(),
                })])
            }
        }
    }

    /// Returns the masters of a cluster, or the broker that `target` names.
    pub async fn masters_of(&self, target: &Target) -> Result<Vec<BrokerAt>> {
        let mut brokers = self.brokers_of(target).await?;
        if matches!(target, Target::Cluster(_)) {
            brokers.retain(BrokerAt::is_master);
        }
        Ok(brokers)
    }

    /// Returns the masters in the route of `topic`.
    pub async fn masters_of_topic(&self, topic: &TopicName) -> Result<Vec<BrokerAt>> {
        let route = self.topic_route(topic).await?;
        let brokers = route.broker_datas.into_iter();
        Ok(brokers
            .filter_map(|broker| {
                let address = broker.master_addr()?.to_owned();
                Some(BrokerAt {
                    cluster: broker.cluster,
                    name: broker.broker_name,
                    id: MASTER_ID,
                    address,
                })
            })
            .collect())
    }

    /// Returns the address of the first master in the route of `topic`.
    pub async fn first_master_of(&self, topic: &TopicName) -> Result<String> {
        let masters = self.masters_of_topic(topic).await?;
        let no_queue =
            || ClientError::NoQueue { topic: topic.clone(), wanted: "readable".to_owned() };
        Ok(masters.into_iter().next().ok_or_else(no_queue)?.address)
    }

    /// Sends `request` to each of `brokers`. Returns their outcomes in the same order.
    pub async fn on_each(&self, brokers: &[BrokerAt], request: Request) -> Vec<Outcome> {
        let rows = for_all(brokers.to_vec(), |broker| {
            let (admin, request) = (self.clone(), request.clone());
            async move {
                let asked = admin.session().ask(&broker.address, broker.named(), &request).await;
                let error = asked.err().as_ref().map(Failure::from);
                let broker_name = broker.named().cloned();
                Outcome { address: broker.address, broker_name, error }
            }
        });
        rows.await
    }

    /// Sends `request` to every name server. Returns their addresses and answers.
    pub async fn ask_each_namesrv(&self, request: Request) -> Vec<(String, Result<Frame>)> {
        let addresses = match self.session().namesrv.addresses().await {
            Ok(addresses) => addresses,
            // The failure of the address server is the result for all name servers.
            Err(error) => return vec![(self.session().config.namesrv.to_string(), Err(error))],
        };
        let rows = for_all(addresses.to_vec(), |address| {
            let (admin, request) = (self.clone(), request.clone());
            async move {
                let answer = admin.session().ask(&address, None, &request).await;
                (address, answer)
            }
        });
        rows.await
    }

    /// Sends `request` to every name server. Returns their outcomes.
    pub async fn on_each_namesrv(&self, request: Request) -> Vec<Outcome> {
        let answers = self.ask_each_namesrv(request).await;
        answers
            .into_iter()
            .map(|(address, answer)| {
                let error = answer.err().as_ref().map(Failure::from);
                Outcome { address, broker_name: None, error }
            })
            .collect()
    }
}

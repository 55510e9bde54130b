//! Selects the servers for an operation, and sends them a request.

pub(super) mod absent_masters;
pub mod cluster_view;
mod controller;
mod gaps;
pub mod maintenance;
pub mod one_server;
pub mod outcome;
pub(super) mod pages;
pub mod policies;
mod proxy;
pub(super) mod result_summary;
pub mod retention;
pub mod setting_scope;

use self::outcome::{Failure, Outcome};
use super::{Admin, for_all};
use rmq_client::error::{ClientError, Result};
use rmq_protocol::bodies::route::{ClusterInfo, MASTER_ID};
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::names::{BrokerName, ClusterName, TopicName};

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

    /// A broker of which only the address is known.
    #[doc(hidden)]
    pub fn at(address: &str) -> Self {
        Self {
            cluster: ClusterName::default(),
            name: BrokerName::default(),
            id: MASTER_ID,
            address: address.to_owned(),
        }
    }

    #[doc(hidden)]
    pub fn outcome(&self, error: Option<Failure>) -> Outcome {
        Outcome { address: self.address.clone(), broker_name: self.named().cloned(), error }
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
    brokers.sort();
    brokers
}

/// The master of each broker name, or a slave in its place.
pub(crate) fn one_of_each_name(mut brokers: Vec<BrokerAt>) -> Vec<BrokerAt> {
    brokers.sort_by_key(|broker| (broker.name.clone(), broker.id));
    brokers.dedup_by(|next, first| next.name == first.name);
    brokers
}

impl Admin {
    /// Returns the brokers of `target`, including slaves, sorted by name and id.
    pub async fn brokers_of(&self, target: &Target) -> Result<Vec<BrokerAt>> {
        self.whole(|admin| async move { Ok(admin.view_of(target).await?.present()) }).await
    }

    /// Returns the address of the first master in the route of `topic`.
    #[doc(hidden)]
    pub async fn first_master_of(&self, topic: &TopicName) -> Result<String> {
        let masters = self.for_auxiliary_query().view_of_topic(topic).await?.masters().present();
        let no_queue = || ClientError::no_readable_queue(topic);
        Ok(masters.into_iter().next().ok_or_else(no_queue)?.address)
    }

    /// Sends `request` to every name server. Returns their addresses and responses.
    #[doc(hidden)]
    pub async fn ask_each_namesrv(&self, request: Request) -> Vec<(String, Result<Frame>)> {
        let addresses = match self.session().namesrv.addresses().await {
            Ok(addresses) => addresses,
            // The failure of the address server is the result for all name servers.
            Err(error) => return vec![(self.session().config.namesrv.to_string(), Err(error))],
        };
        let rows = for_all(addresses.to_vec(), |address| {
            let admin = self.clone();
            let request = request.clone();
            async move {
                let response = admin.session().ask(&address, None, &request).await;
                (address, response)
            }
        });
        rows.await
    }
}

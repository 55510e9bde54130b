//! Selects the brokers to which a command applies.

use super::error::{CommandError, CommandResult};
use crate::engine::admin::Admin;
use crate::engine::admin::servers::{BrokerAt, Target};
use crate::engine::client::error::ClientError;
use crate::engine::protocol::bodies::route::ClusterInfo;
use crate::engine::protocol::names::ClusterName;

/// Options that choose brokers.
#[derive(Debug, clap::Args)]
pub struct TargetArgs {
    /// The cluster; only needed when there are several
    #[arg(short, long, value_name = "NAME")]
    cluster: Option<String>,
    /// Only the broker with this name or at this address
    #[arg(short, long, value_name = "BROKER", conflicts_with = "cluster")]
    broker: Option<String>,
}

impl TargetArgs {
    /// Selects `cluster`, for commands that apply to whole clusters only.
    pub(crate) fn of_cluster(cluster: Option<String>) -> Self {
        Self { cluster, broker: None }
    }

    pub(crate) fn of_broker(broker: &str) -> Self {
        Self { cluster: None, broker: Some(broker.to_owned()) }
    }

    /// Whether `--broker` is given.
    pub(crate) fn is_one_broker(&self) -> bool {
        self.broker.is_some()
    }

    pub(crate) fn cluster(&self) -> Option<&str> {
        self.cluster.as_deref()
    }

    /// Returns the selected cluster or broker. Without a selection, returns the only cluster.
    ///
    /// # Errors
    /// The selected cluster or broker does not exist. Without a selection: there is no cluster, or
    /// more than one.
    pub fn one(&self, info: &ClusterInfo) -> CommandResult<Target> {
        if let Some(target) = self.named(info)? {
            return Ok(target);
        }
        let known: Vec<&ClusterName> = info.cluster_addr_table.keys().collect();
        match known.as_slice() {
            [only] => Ok(Target::Cluster((*only).clone())),
            [] => Err(no_broker()),
            known => {
                let names: Vec<String> = known.iter().map(ToString::to_string).collect();
                Err(CommandError::usage("there are several clusters")
                    .hint(format!("add --cluster with one of {}", names.join(", "))))
            }
        }
    }

    /// Returns the selected brokers, including slaves. Without a selection, returns all brokers.
    ///
    /// # Errors
    /// There are no brokers, or the selected cluster or broker does not exist.
    pub async fn brokers(&self, admin: &Admin) -> CommandResult<Vec<BrokerAt>> {
        let all = admin.all_brokers().await;
        if self.cluster.is_none() && self.broker.is_none() {
            let all = all?;
            return if all.is_empty() { Err(no_broker()) } else { Ok(all) };
        }
        if let Some(address) = self.address() {
            return Ok(admin.brokers_of(&Target::Broker(address.to_owned())).await?);
        }
        let info = admin.cluster_info().await?;
        let target = self.named(&info)?;
        let brokers = all?.into_iter().filter(|broker| match &target {
            Some(Target::Cluster(cluster)) => broker.cluster == *cluster,
            Some(Target::Broker(address)) => broker.address == *address,
            None => true,
        });
        Ok(brokers.collect())
    }

    /// Returns the selected masters. A broker that `--broker` selects may also be a slave.
    pub async fn masters(&self, admin: &Admin) -> CommandResult<Vec<BrokerAt>> {
        let mut brokers = self.brokers(admin).await?;
        if self.broker.is_none() {
            brokers.retain(BrokerAt::is_master);
        }
        Ok(brokers)
    }

    /// Returns the value of `--broker` if it is an address.
    fn address(&self) -> Option<&str> {
        self.broker.as_deref().filter(|broker| broker.contains(':'))
    }

    fn named(&self, info: &ClusterInfo) -> CommandResult<Option<Target>> {
        if let Some(address) = self.address() {
            return Ok(Some(Target::Broker(address.to_owned())));
        }
        if let Some(name) = &self.broker {
            let broker = info.broker_addr_table.get(name.as_str());
            let address = broker.and_then(|broker| broker.master_addr());
            let address =
                address.ok_or_else(|| ClientError::NoBroker { broker: name.as_str().into() })?;
            return Ok(Some(Target::Broker(address.to_owned())));
        }
        let Some(name) = &self.cluster else { return Ok(None) };
        if info.cluster_addr_table.contains_key(name.as_str()) {
            return Ok(Some(Target::Cluster(ClusterName::from(name.as_str()))));
        }
        let known = info.cluster_addr_table.keys().map(ToString::to_string).collect();
        Err(ClientError::NoCluster { cluster: name.clone(), known }.into())
    }
}

fn no_broker() -> CommandError {
    CommandError::not_found("no broker is registered with the name server")
        .hint("`rmq up`, or `rmq broker -n ADDRS`")
}

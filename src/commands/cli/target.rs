//! Selects the brokers to which a command applies.

use super::error::{CommandError, CommandResult};
use rmq_admin::Admin;
use rmq_admin::servers::cluster_view::ClusterView;
use rmq_admin::servers::{BrokerAt, Target};
use rmq_client::error::ClientError;
use rmq_protocol::bodies::route::ClusterInfo;
use rmq_protocol::names::{ClusterName, TopicName};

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
    pub fn of_cluster(cluster: Option<String>) -> Self {
        Self { cluster, broker: None }
    }

    pub fn of_broker(broker: &str) -> Self {
        Self { cluster: None, broker: Some(broker.to_owned()) }
    }

    /// The option that makes this selection.
    pub fn option(&self) -> Option<String> {
        let broker = self.broker.as_ref().map(|name| format!("--broker={name}"));
        broker.or_else(|| Some(format!("--cluster={}", self.cluster.as_ref()?)))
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
        only_cluster(&Vec::from_iter(info.cluster_addr_table.keys().cloned()))
    }

    /// Like [`TargetArgs::one`], with the brokers that the name server knows.
    pub async fn resolve(&self, admin: &Admin) -> CommandResult<Target> {
        self.only_target(self.view(admin).await?)
    }

    /// Like [`TargetArgs::resolve`], for a caller that has the view of all clusters.
    pub fn resolve_in(&self, all: ClusterView) -> CommandResult<Target> {
        self.only_target(self.select(all)?)
    }

    fn only_target(&self, view: ClusterView) -> CommandResult<Target> {
        if self.broker.is_some() {
            return Ok(Target::Broker(view.present().remove(0).address));
        }

        let clusters = view.clusters();
        // Without --cluster, the user may have meant a cluster that is down.
        view.affected_by(&|master| !clusters.contains(&master.cluster)).require_all()?;
        only_cluster(&clusters)
    }

    /// Returns the selected brokers, including slaves, of which at least one is registered. Without a selection, returns all.
    pub async fn view(&self, admin: &Admin) -> CommandResult<ClusterView> {
        if let Some(address) = self.address() {
            return Ok(admin.view_of(&Target::Broker(address.to_owned())).await?);
        }
        self.select(admin.view().await?)
    }

    fn select(&self, view: ClusterView) -> CommandResult<ClusterView> {
        if let Some(cluster) = &self.cluster {
            return Ok(view.in_cluster(cluster)?);
        }
        let (view, error) = match self.broker.as_deref() {
            Some(name) => {
                (view.named(name).masters(), ClientError::NoBroker { broker: name.into() }.into())
            }
            None => (view, no_broker()),
        };

        if view.is_empty() { Err(view.explain(error)) } else { Ok(view) }
    }

    /// Like [`TargetArgs::view`], without slaves, unless `--broker` has the address of one.
    pub async fn view_of_masters(&self, admin: &Admin) -> CommandResult<ClusterView> {
        let view = self.view(admin).await?;
        Ok(if self.broker.is_some() { view } else { view.masters() })
    }

    /// The selected masters that have `topic`.
    pub async fn view_of_topic(
        &self,
        admin: &Admin,
        topic: &TopicName,
    ) -> CommandResult<ClusterView> {
        let having = admin.view_of_topic(topic).await?;
        let admin = &admin.about_topics(std::slice::from_ref(topic));
        Ok(self.view_of_masters(admin).await?.within(&having))
    }

    /// Returns the selected brokers, including slaves. Without a selection, returns all brokers.
    ///
    /// # Errors
    /// There are no brokers, or the selected cluster or broker does not exist.
    pub async fn brokers(&self, admin: &Admin) -> CommandResult<Vec<BrokerAt>> {
        Ok(self.view(admin).await?.present())
    }

    /// Returns the selected masters. A broker that `--broker` selects may also be a slave.
    pub async fn masters(&self, admin: &Admin) -> CommandResult<Vec<BrokerAt>> {
        Ok(self.view_of_masters(admin).await?.present())
    }

    /// The value of `--cluster`.
    pub fn cluster(&self) -> Option<&str> {
        self.cluster.as_deref()
    }

    /// Whether `--cluster` or `--broker` is given.
    pub fn is_named(&self) -> bool {
        self.cluster.is_some() || self.broker.is_some()
    }

    /// Whether `--broker` is given.
    pub fn is_one_broker(&self) -> bool {
        self.broker.is_some()
    }

    /// Returns the value of `--broker` if it is an address.
    pub fn address(&self) -> Option<&str> {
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

fn only_cluster(known: &[ClusterName]) -> CommandResult<Target> {
    match known {
        [only] => Ok(Target::Cluster(only.clone())),
        [] => Err(no_broker()),
        known => Err(CommandError::usage("there are several clusters")
            .hint(format!("add --cluster with one of {}", known.join(", ")))),
    }
}

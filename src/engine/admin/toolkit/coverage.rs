//! Decides which masters a backup, a mirror or a comparison needs, and waits for them.

use std::time::{Duration, Instant};

use super::copy::catalog::matches;
use super::transfer::cluster_handle::RETRY_PAUSE;
use super::transfer::error::{CopyError, Result};
use crate::servers::cluster_view::ClusterView;
use crate::servers::outcome::Failure;
use crate::toolkit::transfer::cluster_handle::ClusterHandle;
use crate::{Admin, Gap};
use rmq_client::error::ClientError;
use rmq_protocol::bodies::absence::{Absence, AbsentMaster};
use rmq_protocol::names::{BrokerName, ClusterName, TopicName};
use rmq_protocol::request::codes::RequestCode;
use rmq_util::text::INPUT_LOG;

/// The part of a cluster that a job promises.
#[derive(Default)]
pub struct Coverage {
    /// `None` for all clusters of the name servers.
    pub cluster: Option<ClusterName>,
    /// Names of topics, in which `*` is any text; none for all.
    pub patterns: Vec<String>,
    /// How long to wait for a broker.
    pub patience: Duration,
    /// Whether the job leaves out the masters that are absent or silent at its start.
    pub allows_partial: bool,
    /// The number of masters that the operator expects. It takes precedence over `earlier`.
    pub expected_masters: Option<usize>,
    /// The brokers of an earlier run, for name servers that remember none.
    pub earlier: Vec<BrokerName>,
}

impl Coverage {
    /// Returns the cluster handle as soon as it has all masters that can affect the result. With
    /// `allows_partial`, leaves out the absent and silent masters instead of waiting. Fails if
    /// fewer masters than expected remain.
    pub async fn connect(&self, mut admin: Admin) -> Result<ClusterHandle> {
        if self.expected_masters.is_some() {
            // The option takes precedence over the number in the context.
            admin = admin.expecting(None);
        }

        let cluster = match ClusterHandle::connect(
            admin.clone(),
            self.cluster.clone(),
            self.patience,
        )
        .await
        {
            Err(error @ ClientError::NoCluster { .. }) => {
                // `explain` records the absent masters as a possible cause of the error.
                return Err(self.view(&admin).await?.explain(error).into());
            }
            Err(error) if error.is_from_proxy() => self.connect_through_proxy(admin, error).await?,
            cluster => cluster?,
        };

        let began = Instant::now();
        let mut view = self.needed(&cluster).await?;
        if !self.allows_partial {
            for master in view.absent() {
                tracing::warn!(target: INPUT_LOG, "{master}; waiting for it");
            }
            while !view.absent().is_empty() && began.elapsed() < self.patience {
                tokio::time::sleep(RETRY_PAUSE).await;
                view = self.needed(&cluster).await?;
            }
            view.clone().require_all()?;
        }

        // Drop the absent masters from the view, because `present_by_name` would record them as
        // gaps.
        cluster.add(view.clone().affected_by(&|_| false).present_by_name());
        let forgotten = self.forgotten(&cluster, &view);
        if self.allows_partial {
            let silent = silent_masters(&cluster).await?;
            for master in view.absent().iter().chain(&forgotten).chain(&silent) {
                tracing::warn!(target: INPUT_LOG, "{master}; it is left out");
                cluster.leave_out(&master.name);
            }
        } else if let Some(master) = forgotten.into_iter().next() {
            return Err(CopyError::EarlierBroker {
                name: master.name,
                registered: cluster.brokers().len(),
            });
        }

        let found = cluster.brokers();
        let expected = self.expected_masters.unwrap_or(1);
        if found.len() < expected {
            return Err(CopyError::TooFewMasters { found, expected });
        }
        Ok(cluster)
    }

    /// A proxy lists nothing, so the job must name its topics, and gets only their messages.
    async fn connect_through_proxy(
        &self,
        admin: Admin,
        refusal: ClientError,
    ) -> Result<ClusterHandle> {
        if self.patterns.is_empty() || self.patterns.iter().any(|pattern| pattern.contains('*')) {
            let reason = "a proxy cannot be a target, and as a source it needs the exact name of each \
                          topic in --topic; otherwise use the address of a name server";
            let address = refusal.server().unwrap_or_default();
            return Err(ClientError::unsupported(
                RequestCode::GetBrokerClusterInfo,
                address,
                reason.to_owned(),
            )
            .into());
        }

        let topics =
            Vec::from_iter(self.patterns.iter().map(|name| TopicName::from(name.as_str())));
        let mut cluster = ClusterHandle::connect(
            admin.about_topics(&topics),
            self.cluster.clone(),
            self.patience,
        )
        .await?;
        cluster.is_behind_proxy = true;
        tracing::warn!(target: INPUT_LOG, "the source is a proxy, so only the messages in its topics are read");
        if !self.allows_partial {
            let message =
                "a proxy hides consumer groups, topic types and waiting messages".to_owned();
            admin.add_gap(Gap { subject: None, failure: Failure { message, ..refusal.into() } });
        }
        Ok(cluster)
    }

    async fn view(&self, admin: &Admin) -> Result<ClusterView, ClientError> {
        let view = admin.view().await?;
        match &self.cluster {
            Some(cluster) => view.in_cluster(cluster),
            None => Ok(view),
        }
    }

    /// The cluster, without the absent masters that have none of the topics, and no retries or dead letters of their groups.
    async fn needed(&self, cluster: &ClusterHandle) -> Result<ClusterView> {
        let view = cluster.with_name_server_retry(|| self.view(&cluster.admin)).await?;
        let is_named = |topic: &str| self.patterns.iter().any(|pattern| matches(pattern, topic));
        let is_unknown = |master: &AbsentMaster| master.topics.is_none();
        if self.patterns.is_empty()
            || view.absent().is_empty()
            || view.absent().iter().any(is_unknown)
        {
            return Ok(view);
        }

        let mut catalog = cluster.catalog().await?;
        catalog.select(&self.patterns);
        let is_of_group = |topic: &str| {
            catalog.owner(topic).is_some_and(|(group, _)| catalog.groups.contains_key(group))
        };
        Ok(view
            .affected_by(&|master| master.may_have(&|topic| is_named(topic) || is_of_group(topic))))
    }

    /// The brokers of the earlier run that the name server lacks. If it has none of them, that run was about another cluster.
    fn forgotten(&self, cluster: &ClusterHandle, view: &ClusterView) -> Vec<AbsentMaster> {
        let registered = cluster.brokers();
        let is_same_cluster = self.earlier.iter().any(|name| registered.contains(name));
        if view.remembers_brokers || self.expected_masters.is_some() || !is_same_cluster {
            return Vec::new();
        }
        let missing = self.earlier.iter().filter(|name| !registered.contains(name));
        missing.map(|name| AbsentMaster { name: name.clone(), ..AbsentMaster::default() }).collect()
    }
}

/// The masters of `cluster` that are registered, and do not respond.
async fn silent_masters(cluster: &ClusterHandle) -> Result<Vec<AbsentMaster>> {
    let mut silent = Vec::new();
    for name in cluster.brokers() {
        // A broker without an address is among the absent masters.
        let Ok(address) = cluster.address(&name) else { continue };
        match cluster.admin.abilities(&address).await {
            Ok(_) => {}
            Err(error) if error.is_unreachable() => silent.push(AbsentMaster {
                name,
                address,
                why: Absence::Silent,
                ..AbsentMaster::default()
            }),
            Err(error) => return Err(error.into()),
        }
    }
    Ok(silent)
}

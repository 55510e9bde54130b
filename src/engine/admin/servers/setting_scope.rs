//! Decides which nodes a change of the broker configuration reaches.
//!
//! Any member of a failover group can become its leader, and any slave can be promoted, so they all get a
//! setting, unless the key belongs to one node. Slaves get `brokerPermission` only on request.

use std::collections::BTreeMap;

use super::BrokerAt;
use super::outcome::{Failure, Outcome};
use crate::Admin;
use crate::cluster::group_place;
use rmq_client::error::Result;
use rmq_util::config_keys::scope::{PERMISSION, belongs_to_node};

/// Whether a broker with this configuration is a member of a failover group.
pub fn has_failover(config: &BTreeMap<String, String>) -> bool {
    let is_on = |key: &str| config.get(key).is_some_and(|value| value == "true");
    is_on("enableDLegerCommitLog") || is_on("enableControllerMode")
}

/// Whether a change of `brokerPermission` includes the slaves of masters without failover.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Slaves {
    Included,
    LeftOut,
}

#[derive(Default)]
pub struct SettingScope {
    /// The nodes that get the setting, each master before its copies.
    pub nodes: Vec<BrokerAt>,
    /// A failure for each failover group that has a member which the change cannot reach.
    pub incomplete: Vec<Outcome>,
}

impl Admin {
    /// The scope of a change of `key` that is meant for `masters` with their copies.
    #[doc(hidden)]
    pub async fn setting_scope(
        &self,
        masters: Vec<BrokerAt>,
        key: &str,
        slaves: Slaves,
    ) -> Result<SettingScope> {
        if belongs_to_node(key) {
            return Ok(SettingScope { nodes: masters, ..SettingScope::default() });
        }
        let all_nodes = self.for_auxiliary_query().view().await?.present();
        let configs = self.configs_of(masters.clone()).await;

        let mut scope = SettingScope::default();
        for (master, row) in masters.into_iter().zip(configs) {
            let is_copy = |node: &&BrokerAt| node.name == master.name && !node.is_master();
            let copies = Vec::from_iter(all_nodes.iter().filter(is_copy).cloned());
            let config = BTreeMap::from_iter(row.config);
            if has_failover(&config) {
                scope.incomplete.extend(self.lack_of_members(&master, &config, copies.len()).await);
            }

            scope.nodes.push(master);
            if has_failover(&config) || key != PERMISSION || slaves == Slaves::Included {
                scope.nodes.extend(copies);
            }
        }
        Ok(scope)
    }

    /// A failure if the group of `leader` has more followers than the `registered` ones.
    async fn lack_of_members(
        &self,
        leader: &BrokerAt,
        config: &BTreeMap<String, String>,
        registered: usize,
    ) -> Option<Outcome> {
        let (_, statistics) = self.statistics_of_each(vec![leader.clone()], None).await.pop()?;
        let members = match statistics.ok().as_ref().and_then(group_place) {
            Some(place) => place.members.len(),
            // Apache has the members only in its configuration.
            None => config.get("dLegerPeers")?.split(';').filter(|peer| !peer.is_empty()).count(),
        };

        let missing = members.checked_sub(registered + 1).filter(|missing| *missing > 0)?;
        let cause = format!(
            "{missing} of the {members} members of {} are not registered and keep the old value; repeat the \
             change after their return",
            leader.name
        );
        Some(leader.outcome(Some(Failure::because(cause))))
    }
}

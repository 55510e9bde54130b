//! Exports the settings of a cluster that are needed to set up a similar cluster.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::Admin;
use crate::servers::Target;
use crate::view::BrokerConfigRow;
use rmq_client::error::Result;
use rmq_protocol::bodies::route::MASTER_ID;

/// The exported keys.
const KEYS: [&str; 16] = [
    "brokerClusterName",
    "brokerId",
    "brokerName",
    "brokerRole",
    "fileReservedTime",
    "filterServerNums",
    "flushDiskType",
    "maxMessageSize",
    "messageDelayLevel",
    "msgTraceTopicName",
    "slaveReadEnable",
    "traceOn",
    "traceTopicEnable",
    "useTLS",
    "autoCreateTopicEnable",
    "autoCreateSubscriptionGroup",
];

/// Exported configuration of a cluster, as in `mqadmin exportConfigs`.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Configs {
    /// Configuration of each master, by broker name.
    pub broker_configs: BTreeMap<String, BTreeMap<String, String>>,
    /// Number of servers.
    pub cluster_scale: Scale,
}

/// Number of servers of a cluster.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Scale {
    /// Number of name servers.
    pub namesrv_size: usize,
    /// Number of masters.
    pub master_broker_size: usize,
    /// Number of slaves.
    pub slave_broker_size: usize,
}

impl Admin {
    /// Returns the exported settings of the masters of `target`, and the complete response of each
    /// master.
    #[doc(hidden)]
    pub async fn export_configs(&self, target: &Target) -> Result<(Configs, Vec<BrokerConfigRow>)> {
        let (masters, slaves): (Vec<_>, Vec<_>) = self
            .broker_configs(target)
            .await?
            .into_iter()
            .partition(|broker| broker.broker_id == MASTER_ID);
        let cluster_scale = Scale {
            namesrv_size: self.session().namesrv.addresses().await?.len(),
            master_broker_size: masters.len(),
            slave_broker_size: slaves.len(),
        };
        let configs = masters.iter().map(|broker| {
            let is_wanted = |(key, _): &&(String, String)| KEYS.contains(&key.as_str());
            let config = broker.config.iter().filter(is_wanted).cloned().collect();
            (broker.broker_name.to_string(), config)
        });
        Ok((Configs { broker_configs: configs.collect(), cluster_scale }, masters))
    }
}

//! Exports the topics and consumer groups of a cluster, so that a similar cluster can be set up.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::Admin;
use crate::servers::Target;
use rmq_client::error::Result;
use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use rmq_protocol::bodies::topic_config::TopicConfig;
use rmq_protocol::names::{GroupName, TopicName};
use rmq_util::clock::TimestampMs;

/// Exported topics and consumer groups of all masters, as in `mqadmin exportMetadata`. Each name
/// appears once, with the total number of its queues. A part that was not requested is null.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Metadata {
    /// Time of the export.
    pub export_time: TimestampMs,
    /// The topics by name.
    pub topic_config_table: Option<BTreeMap<TopicName, TopicConfig>>,
    /// The consumer groups by name.
    pub subscription_group_table: Option<BTreeMap<GroupName, SubscriptionGroupConfig>>,
}

impl Admin {
    /// Returns the topics and consumer groups of all masters of `target`, without those of the
    /// system. `with_retries` adds retry and dead-letter topics.
    ///
    /// # Errors
    /// A master does not respond. An incomplete export could be mistaken for a complete one.
    #[doc(hidden)]
    pub async fn export_metadata(&self, target: &Target, with_retries: bool) -> Result<Metadata> {
        let mut topics: BTreeMap<TopicName, TopicConfig> = BTreeMap::new();
        let mut groups: BTreeMap<GroupName, SubscriptionGroupConfig> = BTreeMap::new();
        for master in self.view_of_masters(target).await?.present() {
            let table = self.user_topics(&master.address, with_retries).await?.topic_config_table;
            for (name, mut topic) in table {
                if let Some(elsewhere) = topics.get(&name) {
                    add(&mut topic.write_queue_nums, elsewhere.write_queue_nums);
                    add(&mut topic.read_queue_nums, elsewhere.read_queue_nums);
                }
                topics.insert(name, topic);
            }
            let table = self.user_groups(&master.address).await?.subscription_group_table;
            for (name, mut group) in table {
                if let Some(elsewhere) = groups.get(&name) {
                    add(&mut group.retry_queue_nums, elsewhere.retry_queue_nums);
                }
                groups.insert(name, group);
            }
        }
        Ok(Metadata {
            export_time: TimestampMs::now(),
            topic_config_table: Some(topics),
            subscription_group_table: Some(groups),
        })
    }
}

/// Adds two numbers of queues. The sum saturates, because brokers can return any number.
fn add(queues: &mut i32, elsewhere: i32) {
    *queues = queues.saturating_add(elsewhere);
}

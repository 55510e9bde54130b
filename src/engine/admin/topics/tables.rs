//! Reads the topics and consumer groups of a broker, without system topics and system groups.

use std::time::Duration;

use crate::Admin;
use crate::topics::kind::TopicKind;
use rmq_client::error::Result;
use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupTable;
use rmq_protocol::bodies::lists::TopicList;
use rmq_protocol::bodies::topic_config::TopicConfigTable;
use rmq_protocol::frame::Request;
use rmq_protocol::name_rules::{BUILT_IN_GROUPS, is_system_group};
use rmq_protocol::names::TopicName;
use rmq_protocol::request::codes::RequestCode;

/// Maximum time to wait for a whole table (`ExportMetadataCommand`).
pub(crate) const TABLE_TIMEOUT: Duration = Duration::from_secs(10);
/// Groups that clients create for their own purposes (`DefaultMQAdminExtImpl`), besides
/// [`BUILT_IN_GROUPS`].
const GROUPS_OF_CLIENTS: [&str; 6] = [
    "DEFAULT_CONSUMER",
    "DEFAULT_PRODUCER",
    "__MONITOR_CONSUMER",
    "CLIENT_INNER_PRODUCER",
    "SELF_TEST_P_GROUP",
    "SCHEDULE_CONSUMER",
];

#[doc(hidden)]
impl Admin {
    /// Returns the topics of the broker at `address` (request code 21) without those of the system
    /// (request code 305). `with_retries` adds retry and dead-letter topics.
    pub async fn user_topics(&self, address: &str, with_retries: bool) -> Result<TopicConfigTable> {
        let request = Request::of(RequestCode::GetAllTopicConfig);
        let mut table: TopicConfigTable =
            self.body_of(address, None, &request, TABLE_TIMEOUT).await?;
        let system = self.system_topics(address).await?;
        table.topic_config_table.retain(|topic, _| {
            match TopicKind::given(topic, system.contains(topic)) {
                TopicKind::User => true,
                TopicKind::System => false,
                TopicKind::Retry | TopicKind::DeadLetter => with_retries,
            }
        });
        Ok(table)
    }

    /// Returns the topics that the broker at `address` reserves (request code 305).
    pub(crate) async fn system_topics(&self, address: &str) -> Result<Vec<TopicName>> {
        let request = Request::of(RequestCode::GetSystemTopicListFromBroker);
        let system: TopicList = self.body_of(address, None, &request, TABLE_TIMEOUT).await?;
        Ok(system.topic_list)
    }

    /// Returns the consumer groups of the broker at `address` (request code 201) without those of
    /// the system.
    pub async fn user_groups(&self, address: &str) -> Result<SubscriptionGroupTable> {
        let request = Request::of(RequestCode::GetAllSubscriptionGroupConfig);
        let mut table: SubscriptionGroupTable =
            self.body_of(address, None, &request, TABLE_TIMEOUT).await?;
        table.subscription_group_table.retain(|group, _| is_user_group(group));
        Ok(table)
    }
}

/// Whether users have created `group`, and not the system.
pub fn is_user_group(group: &str) -> bool {
    !is_system_group(group)
        && !BUILT_IN_GROUPS.contains(&group)
        && !GROUPS_OF_CLIENTS.contains(&group)
}

//! Summarizes each topic: its size, its rate, and the lag of its consumer groups.

use serde::Serialize;

use crate::engine::admin::servers::outcome::Failure;
use crate::engine::admin::topics::kind::TopicKind;
use crate::engine::admin::{Admin, for_all};
use crate::engine::client::error::Result;
use crate::engine::protocol::names::{GroupName, TopicName};

/// Size, rate and lag of a topic.
#[derive(Clone, Debug, Default, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct TopicUsage {
    /// Name of the topic.
    pub(crate) topic: TopicName,
    /// Whether brokers have created the topic for their own purposes.
    pub(crate) internal: bool,
    /// Number of queues on all brokers.
    pub(crate) queues: usize,
    /// Number of stored messages.
    pub(crate) messages: i64,
    /// Messages stored per second, over the last minute.
    pub(crate) in_tps: f64,
    /// Number of consumer groups.
    pub(crate) groups: usize,
    /// Largest lag of a consumer group, in messages.
    pub(crate) largest_lag: i64,
    /// The consumer group with this lag; null if no group has a lag.
    pub(crate) slowest_group: Option<GroupName>,
    /// Why figures are missing.
    pub(crate) error: Option<Failure>,
}

impl Admin {
    /// Returns the usage of the topics of users and, if `with_internal` is true, of all others.
    pub(crate) async fn topic_usage(&self, with_internal: bool) -> Result<Vec<TopicUsage>> {
        let brokers = self.all_brokers().await?;

        let rows = self.topic_names().await?.into_iter().map(|topic| TopicUsage {
            internal: TopicKind::of(&topic, &brokers) != TopicKind::User,
            topic,
            ..TopicUsage::default()
        });
        let rows = for_all(rows.filter(|row| with_internal || !row.internal), |mut row| {
            let admin = self.clone();
            async move {
                if let Err(error) = admin.fill_usage(&mut row).await {
                    row.error = Some(Failure::from(&error));
                }
                row
            }
        });
        Ok(rows.await)
    }

    async fn fill_usage(&self, row: &mut TopicUsage) -> Result<()> {
        let status = self.topic_status(&row.topic).await?;
        let sizes = status.queues.iter().map(|queue| queue.max_offset.since(queue.min_offset));
        (row.queues, row.messages) = (status.queues.len(), sizes.fold(0, i64::saturating_add));
        row.error = status.failures.into_iter().find_map(|outcome| outcome.error);
        let traffic = self.topic_traffic(&row.topic).await?;
        (row.in_tps, row.groups) = (traffic.in_tps, traffic.groups.len());
        let behind = traffic.groups.into_iter().filter(|group| group.behind > 0);
        if let Some(slowest) = behind.max_by_key(|group| group.behind) {
            (row.largest_lag, row.slowest_group) = (slowest.behind, Some(slowest.group));
        }
        Ok(())
    }
}

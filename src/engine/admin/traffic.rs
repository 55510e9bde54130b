//! Message rates of topics and consumer groups, from the statistics of the brokers (request code
//! 315).

use std::sync::Arc;

use super::groups::counting::Counting;
use super::groups::known::KnownGroups;
use super::view::{GroupTraffic, TopicTraffic};
use super::{Admin, ResultSummary, for_all};
use rmq_client::error::{ClientError, Result, none_on};
use rmq_protocol::bodies::snapshots::MessageFlow;
use rmq_protocol::bodies::stats::BrokerStatsData;
use rmq_protocol::frame::Request;
use rmq_protocol::headers::admin::ViewBrokerStatsHeader;
use rmq_protocol::names::{GroupName, TopicName, is_group_topic};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

/// Name of the statistic of stored messages; the key is a topic.
pub const TOPIC_PUT_NUMS: &str = "TOPIC_PUT_NUMS";
/// Name of the statistic of delivered messages; the key is a topic and a group.
pub(super) const GROUP_GET_NUMS: &str = "GROUP_GET_NUMS";

/// Returns the number of messages in the last day. Apache's brokers update this sum once an hour,
/// so the sum of the last hour or minute can be higher, and is then returned.
pub fn day_sum(statistics: &BrokerStatsData) -> i64 {
    MessageFlow::of(Some(statistics)).day
}

impl Admin {
    /// Returns the statistic `name` for `key` from the broker at `address`. Returns `None` if the
    /// broker has counted nothing for it.
    #[doc(hidden)]
    pub async fn statistic(
        &self,
        address: &str,
        name: &str,
        key: &str,
    ) -> Result<Option<BrokerStatsData>> {
        let header =
            ViewBrokerStatsHeader { stats_name: name.to_owned(), stats_key: key.to_owned() };
        let request = Request::with_header(RequestCode::ViewBrokerStatsData, &header);
        let outcome = self.body_of(address, None, &request, self.timeout()).await;
        match outcome {
            Err(error) if error.is_refused() => Err(error),
            outcome => none_on(ResponseCode::SystemError, outcome),
        }
    }

    /// Returns the message rates of all topics, or only of the topic `only`. Retry and dead-letter
    /// topics are left out.
    ///
    /// # Errors
    /// No name server responds. If a topic fails, its entry contains the error.
    pub async fn traffic(
        &self,
        only: Option<&str>,
    ) -> Result<Vec<(TopicName, Result<TopicTraffic>)>> {
        self.whole(|admin| async move {
            let counting = Counting::of(&admin);
            let (topics, known) = tokio::join!(admin.topic_names(), admin.known_groups());
            let known = Arc::new(known);
            let mut topics = topics?;
            topics.retain(|topic| {
                !is_group_topic(topic) && only.is_none_or(|only| topic.as_str() == only)
            });

            let traffic = for_all(topics, |topic| {
                let admin = admin.clone();
                let counting = counting.clone();
                let known = known.clone();
                async move {
                    let traffic = admin.topic_traffic(&topic, &known, &counting).await;
                    (topic, traffic)
                }
            });
            Ok(traffic.await)
        })
        .await
    }

    /// Returns the message rates of `topic`, and of each group that consumes it.
    async fn topic_traffic(
        &self,
        topic: &TopicName,
        known: &KnownGroups,
        counting: &Counting,
    ) -> Result<TopicTraffic> {
        let mut groups = self.readers_of(topic).await?;
        groups.retain(|group| known.has(group));

        let (in_tps, in_day) = self.sum_of_masters(topic, TOPIC_PUT_NUMS, topic).await?;
        let groups = for_all(groups, |group| {
            let admin = self.clone();
            let topic = topic.clone();
            let counting = counting.clone();
            async move { admin.group_traffic(&topic, group, &counting).await }
        });
        let groups: Result<Vec<GroupTraffic>> = groups.await.into_iter().collect();
        Ok(TopicTraffic { topic: topic.clone(), in_tps, in_day, groups: groups? })
    }

    async fn group_traffic(
        &self,
        topic: &TopicName,
        group: GroupName,
        counting: &Counting,
    ) -> Result<GroupTraffic> {
        let key = format!("{topic}@{group}");
        let (out_tps, out_day) = self.sum_of_masters(topic, GROUP_GET_NUMS, &key).await?;
        // A group without offsets and without a retry topic has no progress.
        let behind = match self.counted_progress(&group, Some(topic), counting).await {
            Err(ClientError::NoRoute { .. }) => 0,
            progress => {
                let progress = progress?;
                for gap in ResultSummary::of(&progress.failures).gaps {
                    self.add_gap(gap);
                }
                progress.diff_total
            }
        };
        Ok(GroupTraffic { group, behind, out_tps, out_day })
    }

    /// Returns the sum of a statistic over all masters of `topic`: messages per second, and
    /// messages per day.
    async fn sum_of_masters(&self, topic: &TopicName, name: &str, key: &str) -> Result<(f64, i64)> {
        let mut tps = 0.0;
        let mut day = 0_i64;
        for master in self.view_of_topic(topic).await?.masters().present() {
            if let Some(statistics) = self.statistic(&master.address, name, key).await? {
                tps += statistics.stats_minute.tps;
                day = day.saturating_add(day_sum(&statistics));
            }
        }
        Ok((tps, day))
    }
}

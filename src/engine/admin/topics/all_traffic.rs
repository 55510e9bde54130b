//! Collects the message rates of all topics, broker by broker. A broker of rmq returns them for one
//! request.

use std::collections::{BTreeMap, HashMap};

use crate::groups::snapshot::GroupSnapshot;
use crate::servers::{BrokerAt, one_of_each_name};
use crate::topics::kind::TopicKind;
use crate::topics::tables::is_user_group;
use crate::traffic::{GROUP_GET_NUMS, TOPIC_PUT_NUMS};
use crate::view::{GroupTraffic, TopicTraffic};
use crate::{Admin, Gap, for_all, for_many};
use rmq_client::error::Result;
use rmq_protocol::bodies::lists::GroupList;
use rmq_protocol::bodies::snapshots::{GroupStatus, MessageFlow, TrafficOnBroker};
use rmq_protocol::frame::Request;
use rmq_protocol::headers::topics::TopicHeader;
use rmq_protocol::names::{GroupName, TopicName, is_group_topic};
use rmq_protocol::request::codes::RequestCode;
use rmq_util::tasks::join_all;

type ByTopic<T> = Vec<(TopicName, Result<T>)>;
/// The lag of each group in each of its topics.
type Lags<'s> = HashMap<(&'s GroupName, &'s TopicName), i64>;

impl Admin {
    /// Like [`Admin::traffic`] for the topics of users and, if `with_internal` is true, of the system.
    /// A broker that fails is a gap, unless all fail.
    #[doc(hidden)]
    pub async fn all_traffic(&self, with_internal: bool) -> Result<ByTopic<TopicTraffic>> {
        let (view, mut topics) = tokio::try_join!(self.view(), self.topic_names())?;
        let nodes = view.present();
        topics.retain(|topic| {
            !is_group_topic(topic)
                && (with_internal || TopicKind::of(topic, &nodes) == TopicKind::User)
        });

        let brokers = one_of_each_name(nodes.clone());
        let parts = join_all(brokers.iter().map(|broker| self.traffic_on(broker, &topics)));
        let (mut parts, snapshot) = tokio::join!(parts, self.group_snapshot_on(nodes, None));
        if parts.iter().all(Result::is_err)
            && let Some(Err(error)) = parts.pop()
        {
            return Err(error);
        }

        let mut sums = BTreeMap::new();
        for (topic, part) in parts.into_iter().filter_map(|part| self.or_gap(part)).flatten() {
            let sum = match sums.remove(&topic) {
                Some(sum) => added(sum, part),
                None => part,
            };
            sums.insert(topic, sum);
        }

        let gaps_of_groups = snapshot.groups.values().filter_map(|state| state.gap.as_ref());
        snapshot.gaps.iter().chain(gaps_of_groups).for_each(|gap| self.add_gap(Gap::clone(gap)));

        let lags = lags_in(&snapshot);
        let with_lags = sums
            .into_iter()
            .map(|(topic, sum)| (topic, sum.map(|sum| with_lags(sum, &snapshot, &lags))));
        Ok(with_lags.collect())
    }

    /// The traffic statistics of those `topics` that `broker` may have. `topics` must be sorted.
    async fn traffic_on(
        &self,
        broker: &BrokerAt,
        topics: &[TopicName],
    ) -> Result<ByTopic<TrafficOnBroker>> {
        if let Some(mut all) = self
            .optional_snapshot::<TrafficOnBroker>(broker, Request::of(RequestCode::SurveyTraffic))
            .await?
        {
            all.retain(|traffic| topics.binary_search(&traffic.topic).is_ok());
            return Ok(all
                .into_iter()
                .map(|traffic| (traffic.topic.clone(), Ok(traffic)))
                .collect());
        }

        // Without the snapshot, as on Apache, each topic takes several requests.
        let all = for_many(topics.to_vec(), |topic| {
            let admin = self.clone();
            let broker = broker.clone();
            async move {
                let traffic = admin.traffic_of_topic_on(&broker, &topic).await;
                (topic, traffic)
            }
        });
        Ok(all.await)
    }

    /// The rates of `topic` and of each of its groups, from the single statistics of `broker`. A
    /// statistic that the broker does not have counts as 0.
    async fn traffic_of_topic_on(
        &self,
        broker: &BrokerAt,
        topic: &TopicName,
    ) -> Result<TrafficOnBroker> {
        let header = TopicHeader { topic: topic.clone() };
        let request = Request::with_header(RequestCode::QueryTopicConsumeByWho, &header);
        let (groups, stored) = tokio::try_join!(
            self.body_of::<GroupList>(
                &broker.address,
                Some(&broker.name),
                &request,
                self.timeout()
            ),
            self.statistic(&broker.address, TOPIC_PUT_NUMS, topic)
        )?;

        let delivered = for_all(groups.group_list, |group| {
            let admin = self.clone();
            let address = broker.address.clone();
            let key = format!("{topic}@{group}");
            async move {
                let statistic = admin.statistic(&address, GROUP_GET_NUMS, &key).await?;
                Ok((group, MessageFlow::of(statistic.as_ref())))
            }
        });
        let delivered: Vec<_> = delivered.await.into_iter().collect::<Result<_>>()?;

        Ok(TrafficOnBroker {
            topic: topic.clone(),
            stored: MessageFlow::of(stored.as_ref()),
            delivered: delivered.into_iter().collect(),
        })
    }
}

fn added(sum: Result<TrafficOnBroker>, part: Result<TrafficOnBroker>) -> Result<TrafficOnBroker> {
    let mut sum = sum?;
    let part = part?;
    sum.stored.add(part.stored);
    for (group, flow) in part.delivered {
        sum.delivered.entry(group).or_default().add(flow);
    }
    Ok(sum)
}

fn with_lags(traffic: TrafficOnBroker, snapshot: &GroupSnapshot, lags: &Lags<'_>) -> TopicTraffic {
    let TrafficOnBroker { topic, stored, delivered } = traffic;
    let mut groups = Vec::new();
    for (group, flow) in delivered {
        if is_user_group(&group) && snapshot.status(&group) == GroupStatus::Missing {
            continue;
        }
        let behind = lags.get(&(&group, &topic)).copied().unwrap_or(0);
        groups.push(GroupTraffic { group, behind, out_tps: flow.tps, out_day: flow.day });
    }
    TopicTraffic { topic, in_tps: stored.tps, in_day: stored.day, groups }
}

fn lags_in(snapshot: &GroupSnapshot) -> Lags<'_> {
    let mut lags = Lags::new();
    for (group, state) in &snapshot.groups {
        for (_, consumed) in state.topics() {
            let lag = lags.entry((group, &consumed.topic)).or_default();
            for queue in &consumed.queues {
                *lag = lag.saturating_add(queue.lag());
            }
        }
    }
    lags
}

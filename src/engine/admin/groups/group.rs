//! Requests about consumer groups: progress, members, running info.

use std::collections::BTreeMap;
use std::time::Duration;

use super::counting::Counting;
use super::lag::MissingQueues;
use super::members::RunningReport;
use crate::servers::outcome::Outcome;
use crate::topics::reports::{Part, total};
use crate::view::{GroupProgress, ProgressRow};
use crate::{Admin, Gap};
use rmq_client::error::{ClientError, Result, none_on, unreadable_body};
use rmq_protocol::bodies::groups::connections::{ConsumerConnection, ProducerConnection};
use rmq_protocol::bodies::groups::running_info::ConsumerRunningInfo;
use rmq_protocol::bodies::route::{BrokerData, TopicRouteData};
use rmq_protocol::bodies::stats::ConsumeStats;
use rmq_protocol::frame::Request;
use rmq_protocol::headers::clients::{
    ConsumerGroupHeader, ConsumerRunningInfoHeader, ProducerGroupHeader,
};
use rmq_protocol::light::is_light_queue;
use rmq_protocol::names::{BrokerName, ClientId, GroupName, TopicName, retry_topic};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

impl Admin {
    /// Returns the progress of `group` in the queues of `topic`, or of all its topics.
    ///
    /// # Errors
    /// The group has no offsets and its retry topic has no route, because it has never been online.
    pub async fn group_progress(
        &self,
        group: &GroupName,
        topic: Option<&TopicName>,
    ) -> Result<GroupProgress> {
        let query = |admin: Self| async move {
            admin.counted_progress(group, topic, &Counting::of(&admin)).await
        };
        self.with_failures(query, |progress| &mut progress.failures).await
    }

    #[doc(hidden)]
    pub(crate) async fn counted_progress(
        &self,
        group: &GroupName,
        topic: Option<&TopicName>,
        counting: &Counting,
    ) -> Result<GroupProgress> {
        let (mut stats, failures) = self.group_stats(group, topic).await?;
        if let Counting::Corrected(corrections) = counting {
            corrections.correct_stats(group, &mut stats).await?;
        }

        let diff_total = stats.lag();
        let consume_tps = stats.consume_tps;
        let mut queues = Vec::from_iter(progress_rows(stats));
        queues.sort_by_cached_key(ProgressRow::queue);
        Ok(GroupProgress { group: group.clone(), consume_tps, diff_total, queues, failures })
    }

    /// Like [`Admin::group_progress`], with all statistics, and the brokers that failed.
    #[doc(hidden)]
    pub async fn group_stats(
        &self,
        group: &GroupName,
        topic: Option<&TopicName>,
    ) -> Result<(ConsumeStats, Vec<Outcome>)> {
        let route = match self.for_auxiliary_query().topic_route(&retry_topic(group)).await {
            // A pull consumer has no retry topic, and on Apache 5 neither has a group that pops.
            unknown @ Err(ClientError::NoRoute { .. }) => unknown,
            route => Ok(route?),
        };

        // Through a proxy, the route of `topic` is needed to find the brokers.
        let about = self.about_topics(topic.cloned().as_slice());
        let parts = about.progress_parts(group, topic, route.as_ref().ok()).await?;
        let has_offsets = parts.iter().flatten().any(|stats| !stats.offset_table.is_empty());
        if !has_offsets {
            if route.is_err() {
                // The offsets may be on a broker that has failed.
                for failure in parts.iter().filter_map(|part| part.as_ref().err()?.error.as_ref()) {
                    self.record_gap(&failure.message);
                }
            }
            route?;
        }

        Ok(total(match topic {
            Some(queue) if is_light_queue(queue) => {
                self.parts_of_light_queue(group, queue, parts).await?
            }
            Some(topic) => self.parts_of_topic(group, topic, parts).await,
            None => parts,
        }))
    }

    /// Like [`Admin::parts_of_topic`]. A light queue has no route, so this asks the brokers on which the
    /// group reads any light queue.
    async fn parts_of_light_queue(
        &self,
        group: &GroupName,
        name: &TopicName,
        mut parts: Vec<Part>,
    ) -> Result<Vec<Part>> {
        let mut all: BTreeMap<_, _> = self
            .for_auxiliary_query()
            .view()
            .await?
            .present_by_name()
            .into_iter()
            .map(|broker| (broker.broker_name.clone(), broker))
            .collect();

        let queues = parts.iter().flatten().flat_map(|stats| stats.offset_table.keys());
        let light_queues = queues.filter(|queue| is_light_queue(&queue.topic));
        let brokers = light_queues.filter_map(|queue| all.remove(&queue.broker_name)).collect();

        parts.retain(Part::is_err);
        parts.extend(self.group_stats_on(brokers, group, Some(name)).await);
        Ok(parts)
    }

    /// Asks all brokers for the progress of `group`. `route` is the route of its retry topic. Only
    /// failures of the brokers in that route are returned, because the others may be unrelated to
    /// the group. The parts cover all topics. `topic` only decides which absent masters count as
    /// gaps.
    async fn progress_parts(
        &self,
        group: &GroupName,
        topic: Option<&TopicName>,
        route: Option<&TopicRouteData>,
    ) -> Result<Vec<Part>> {
        let view = self.view_of_progress(group).await?;
        let is_wanted = |name: &str| topic.is_none_or(|topic| **topic == *name);
        let brokers = view.affected_by(&|master| master.may_have(&is_wanted)).present_by_name();
        let missing = MissingQueues::new(self, brokers.len());
        let brokers_of_group = route.map_or(&brokers, |route| &route.broker_datas).clone();

        let mut parts = self.group_stats_on(brokers, group, None).await;
        let has_group = |name: &Option<BrokerName>| {
            route.is_none_or(|route| {
                route.broker_datas.iter().any(|b| Some(&b.broker_name) == name.as_ref())
            })
        };
        parts
            .retain(|part| part.as_ref().err().is_none_or(|failed| has_group(&failed.broker_name)));

        let online = self.members_on(group, &brokers_of_group).await;
        // A broker that fails here has usually failed above.
        let online = if parts.iter().all(Part::is_ok) { self.or_gap(online) } else { online.ok() };
        let online = online.flatten().map(|(online, _)| online);

        // Add the queues in which the group has no offset yet. Each failed broker is listed once.
        let reported = parts.iter().flatten().flat_map(|stats| stats.offset_table.keys().cloned());
        for part in missing.of(group, &reported.collect::<Vec<_>>(), online.as_ref()).await {
            let address = |part: &Part| part.as_ref().err().map(|failed| failed.address.clone());
            if part.is_ok() || parts.iter().all(|known| address(known) != address(&part)) {
                parts.push(part);
            }
        }
        Ok(parts)
    }

    /// Replaces the progress in all topics by that in `topic`, with the rates of this topic alone.
    async fn parts_of_topic(
        &self,
        group: &GroupName,
        topic: &TopicName,
        mut parts: Vec<Part>,
    ) -> Vec<Part> {
        let queues = parts.iter().flatten().flat_map(|stats| stats.offset_table.keys());
        let is_consumed = queues.map(|queue| &queue.topic).any(|consumed| consumed == topic);
        match self.for_auxiliary_query().topic_route(topic).await {
            Ok(route) if is_consumed => {
                self.group_stats_on(route.broker_datas, group, Some(topic)).await
            }
            _ => {
                parts.retain(Part::is_err);
                parts
            }
        }
    }

    /// Returns the members of `group` that are online, and its subscriptions. Returns `None` if no
    /// member is online.
    pub async fn group_connections(&self, group: &GroupName) -> Result<Option<ConsumerConnection>> {
        self.whole(|admin| async move { Ok(admin.members(group).await?.map(|(online, _)| online)) })
            .await
    }

    /// Like [`Admin::group_connections`], with the address of the broker that knows the members.
    async fn members(&self, group: &GroupName) -> Result<Option<(ConsumerConnection, String)>> {
        let no_route = match self.for_auxiliary_query().topic_route(&retry_topic(group)).await {
            Err(error @ ClientError::NoRoute { .. }) => error,
            route => {
                let brokers = route?.broker_datas;
                let members = self.members_on(group, &brokers).await?;
                // Apache's proxy does not list the members that connect to brokers directly.
                if members.is_none()
                    && let Some(address) = brokers.first().and_then(BrokerData::any_addr)
                    && let Some(failure) = self.hidden_members(address).await
                {
                    self.add_gap(Gap { subject: None, failure });
                }
                return Ok(members);
            }
        };

        // A pull consumer has no retry topic, and on Apache 5 neither has a group that pops. A broker
        // that fails may have nothing to do with the group.
        let brokers = match self.about_topics(&[]).for_auxiliary_query().view().await {
            Err(error) if error.is_from_proxy() => {
                let address = error.server().unwrap_or_default();
                let online = self.group_connections_at(group, address).await?;
                return Ok(online.map(|online| (online, address.to_owned())));
            }
            view => view?.present_by_name(),
        };

        if let Ok(Some(online)) = self.members_on(group, &brokers).await {
            return Ok(Some(online));
        }

        // Offsets show that the group is only offline. Without any, the missing route is the error.
        let parts = self.group_stats_on(brokers, group, None).await;
        let has_offsets = parts.iter().flatten().any(|stats| !stats.offset_table.is_empty());
        if has_offsets { Ok(None) } else { Err(no_route) }
    }

    /// Like [`Admin::group_connections`], but asks only the broker at `address`.
    #[doc(hidden)]
    pub async fn group_connections_at(
        &self,
        group: &GroupName,
        address: &str,
    ) -> Result<Option<ConsumerConnection>> {
        let header = ConsumerGroupHeader { consumer_group: group.clone() };
        let request = Request::with_header(RequestCode::GetConsumerConnectionList, &header);
        let outcome = self.body_of(address, None, &request, self.timeout()).await;
        none_on(ResponseCode::ConsumerNotOnline, outcome)
    }

    /// Returns the members of the producer group `group` that are connected to a broker of `topic`.
    pub async fn producer_connections(
        &self,
        group: &GroupName,
        topic: &TopicName,
    ) -> Result<ProducerConnection> {
        let route = self.for_auxiliary_query().topic_route(topic).await?;
        let no_queue = || ClientError::no_readable_queue(topic);
        let broker = route.broker_datas.first().ok_or_else(no_queue)?;
        let name = &broker.broker_name;
        let no_broker = || ClientError::NoBroker { broker: name.clone() };
        let address = broker.any_addr().ok_or_else(no_broker)?;

        let header = ProducerGroupHeader { producer_group: group.clone() };
        let request = Request::with_header(RequestCode::GetProducerConnectionList, &header);
        self.body_of(address, Some(name), &request, self.timeout()).await
    }

    /// Returns the running info of member `client` of `group` (request code 307). The broker
    /// requests it from the member.
    pub async fn running_info(
        &self,
        group: &GroupName,
        client: &ClientId,
        with_stacks: bool,
    ) -> Result<ConsumerRunningInfo> {
        Ok(self.running_report(group, client, with_stacks).await?.merged())
    }

    /// Like [`Admin::running_info`], with the fields of RocketMQ 5 apart.
    #[doc(hidden)]
    pub async fn running_report(
        &self,
        group: &GroupName,
        client: &ClientId,
        with_stacks: bool,
    ) -> Result<RunningReport> {
        let address = match self.members(group).await? {
            Some((_, address)) => address,
            None => self.first_master_of(&retry_topic(group)).await?,
        };
        self.ask_running_info(&address, group, client, with_stacks, self.timeout() * 3).await
    }

    /// Like [`Admin::running_info`], through the broker at `address` and without thread stacks.
    #[doc(hidden)]
    pub async fn running_info_at(
        &self,
        address: &str,
        group: &GroupName,
        client: &ClientId,
        timeout: Duration,
    ) -> Result<ConsumerRunningInfo> {
        Ok(self.ask_running_info(address, group, client, false, timeout).await?.merged())
    }

    async fn ask_running_info(
        &self,
        address: &str,
        group: &GroupName,
        client: &ClientId,
        with_stacks: bool,
        timeout: Duration,
    ) -> Result<RunningReport> {
        let header = ConsumerRunningInfoHeader {
            consumer_group: group.clone(),
            client_id: client.clone(),
            jstack_enable: with_stacks,
        };
        let request = Request::with_header(RequestCode::GetConsumerRunningInfo, &header);
        let response = self.session().ask_within(address, None, &request, timeout).await?;
        RunningReport::decode(response.body()).map_err(unreadable_body(request.code, address))
    }

    /// The members that `brokers` or proxies know, and the address of a broker that may know them.
    async fn members_on(
        &self,
        group: &GroupName,
        brokers: &[BrokerData],
    ) -> Result<Option<(ConsumerConnection, String)>> {
        let (direct, behind_proxies) =
            tokio::join!(self.direct_members_on(group, brokers), self.proxy_members());
        let (mut online, address) = direct?.unzip();
        behind_proxies.add_to(group, &mut online);
        let any_address = || brokers.iter().find_map(BrokerData::any_addr).map(str::to_owned);
        Ok(online.zip(address.or_else(any_address)))
    }

    /// Asks one broker after the other until one knows members. Members send heartbeats to all
    /// brokers, so that one response is enough.
    async fn direct_members_on(
        &self,
        group: &GroupName,
        brokers: &[BrokerData],
    ) -> Result<Option<(ConsumerConnection, String)>> {
        let header = ConsumerGroupHeader { consumer_group: group.clone() };
        let request = Request::with_header(RequestCode::GetConsumerConnectionList, &header);

        let mut failed = None;
        for broker in brokers {
            let Some(address) = broker.any_addr() else { continue };
            let name = Some(&broker.broker_name);
            match self.body_of(address, name, &request, self.timeout()).await {
                Ok(connections) => return Ok(Some((connections, address.to_owned()))),
                Err(ClientError::Broker { code: ResponseCode::ConsumerNotOnline, .. }) => {}
                Err(error) => failed = Some(error),
            }
        }
        failed.map_or(Ok(None), Err)
    }
}

fn progress_rows(stats: ConsumeStats) -> impl Iterator<Item = ProgressRow> {
    stats.offset_table.into_iter().map(|(queue, offsets)| ProgressRow {
        topic: queue.topic,
        broker_name: queue.broker_name,
        queue_id: queue.queue_id,
        broker_offset: offsets.broker_offset,
        consumer_offset: offsets.consumer_offset,
        diff: offsets.lag(),
        last_consumed: Some(offsets.last_timestamp).filter(|at| at.0 > 0),
    })
}

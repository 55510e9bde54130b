//! Creates, changes and deletes topics.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::holders::Holders;
use super::order::QueueChange;
use crate::servers::outcome::Outcome;
use crate::servers::{BrokerAt, Target};
use crate::view::{TopicCreated, TopicDeleted};
use crate::{Admin, ResultSummary, for_many};
use rmq_client::error::{ClientError, Result};
use rmq_protocol::bodies::policy::is_set_by_broker;
use rmq_protocol::bodies::route::{QueueData, TopicRouteData};
use rmq_protocol::bodies::topic_config::{PERM_READ, PERM_WRITE, TopicConfig, TopicFilterType};
use rmq_protocol::frame::Request;
use rmq_protocol::headers::route::DeleteTopicInNamesrvHeader;
use rmq_protocol::headers::topics::{TopicHeader, UpdateTopicHeader};
use rmq_protocol::name_rules::{AUTO_CREATE_TOPIC, check_topic};
use rmq_protocol::names::is_group_topic;
use rmq_protocol::names::{ClusterName, TopicName};
use rmq_protocol::request::codes::RequestCode;
use rmq_util::tasks::join_all;

/// Maximum time to wait until the route shows a new or changed topic.
pub(crate) const ROUTE_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause between two checks of the route.
const ROUTE_PAUSE: Duration = Duration::from_millis(50);

/// The wanted settings of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicSpec {
    /// Name of the topic.
    pub topic: TopicName,
    /// Number of queues for reading on each broker.
    pub read_queues: i32,
    /// Number of queues for writing on each broker.
    pub write_queues: i32,
    /// Permission bits: 4 read, 2 write.
    pub perm: i32,
    /// Whether messages with the same key must stay in their queue when brokers fail. Brokers
    /// ignore this value; only the order configuration of the name servers has an effect
    /// (`remoting.md` 2.2, request code 17).
    pub order: bool,
    /// Unit bits: 1 for a unit topic, 2 for a topic with unit subscribers.
    pub sys_flag: i32,
    /// Changes of attributes (RocketMQ 5), such as `+message.type=FIFO`, separated by commas. Brokers
    /// of version 4.9 ignore them.
    pub attributes: Option<String>,
}

impl TopicSpec {
    /// Creates the settings with the defaults of `mqadmin updateTopic`: 8 queues, readable and
    /// writable.
    pub fn new(topic: impl Into<TopicName>) -> Self {
        let perm = PERM_READ | PERM_WRITE;
        Self {
            topic: topic.into(),
            read_queues: 8,
            write_queues: 8,
            perm,
            order: false,
            sys_flag: 0,
            attributes: None,
        }
    }

    /// The settings of an existing topic. Its attributes stay as they are.
    pub(crate) fn of(config: &TopicConfig) -> Self {
        Self {
            topic: config.topic_name.clone(),
            read_queues: config.read_queue_nums,
            write_queues: config.write_queue_nums,
            perm: config.perm,
            order: config.order,
            sys_flag: config.topic_sys_flag,
            attributes: None,
        }
    }

    pub(crate) fn request(&self, filter: TopicFilterType) -> Request {
        Request::with_header(RequestCode::UpdateAndCreateTopic, &self.header(filter))
    }

    pub(crate) fn header(&self, filter: TopicFilterType) -> UpdateTopicHeader {
        UpdateTopicHeader {
            topic: self.topic.clone(),
            default_topic: TopicName::from(AUTO_CREATE_TOPIC),
            read_queue_nums: self.read_queues,
            write_queue_nums: self.write_queues,
            perm: self.perm,
            topic_filter_type: Some(filter.name().to_owned()),
            topic_sys_flag: Some(self.sys_flag),
            order: self.order,
            attributes: self.attributes.clone(),
        }
    }
}

/// The change of a topic on one master. It starts from that master's current settings, so that
/// other settings are kept.
pub struct TopicUpdate {
    pub master: BrokerAt,
    /// `None` if the master does not have the topic.
    pub old: Option<TopicConfig>,
    pub new: TopicSpec,
    /// For a master without the topic: those that have it. [`Admin::find_holders`] sets it.
    pub holders: Option<Holders>,
    filter: TopicFilterType,
}

impl TopicUpdate {
    /// Takes all settings of `source`, which is the topic on another broker.
    pub fn copy(&mut self, source: &TopicConfig) {
        let settings = source.attributes.iter().filter(|(name, _)| !is_set_by_broker(name));
        let changes = Vec::from_iter(settings.map(|(name, value)| format!("+{name}={value}")));
        let attributes = if changes.is_empty() { None } else { Some(changes.join(",")) };
        self.new = TopicSpec { attributes, ..TopicSpec::of(source) };
        self.filter = source.topic_filter_type;
    }
}

/// The request that removes masters from the route of a topic.
struct RouteRemoval {
    request: Request,
    /// The masters that keep the topic.
    other_masters: Vec<BrokerAt>,
}

impl Admin {
    /// Creates or changes a topic, and waits until the route shows it.
    ///
    /// # Errors
    /// The name is invalid, the cluster is unknown, or no name server responds. A broker that fails
    /// is a row of the result.
    pub async fn topic_create(&self, spec: &TopicSpec, target: &Target) -> Result<TopicCreated> {
        check_topic(&spec.topic)?;
        let masters = self.view_of_masters(target).await?;
        self.topic_created(
            spec,
            self.change_all(masters, spec.request(TopicFilterType::SingleTag)).await,
        )
        .await
    }

    /// Creates or changes a topic on the masters of `target`. `change` gets the settings that each master has,
    /// or the defaults. Also returns the new settings of the first master.
    #[doc(hidden)]
    pub async fn topic_change(
        &self,
        target: &Target,
        topic: &TopicName,
        change: impl Fn(&mut TopicSpec),
    ) -> Result<(Vec<Outcome>, TopicSpec)> {
        check_topic(topic)?;
        let masters = self.view_of_masters(target).await?.present();
        let mut updates = self.topic_updates(&masters, std::slice::from_ref(topic)).await?;
        updates.iter_mut().for_each(|update| change(&mut update.new));

        let mut shown = updates
            .first()
            .map_or_else(|| TopicSpec::new(topic.clone()), |first| first.new.clone());
        change(&mut shown);
        Ok((self.update_topics(&Vec::from_iter(&updates)).await, shown))
    }

    /// Reads `topics` on `masters`, and returns an update for each that changes nothing yet, sorted by topic. A master that cannot
    /// be read is a gap.
    ///
    /// # Errors
    /// None of the masters can be read.
    #[doc(hidden)]
    pub async fn topic_updates(
        &self,
        masters: &[BrokerAt],
        topics: &[TopicName],
    ) -> Result<Vec<TopicUpdate>> {
        let tables =
            join_all(masters.iter().map(|master| self.topics_to_change(master, topics))).await;

        let mut updates = Vec::new();
        for (master, mut table) in self.responding_brokers(masters, tables)? {
            for topic in topics {
                let old = table.remove(topic);
                let new = old.as_ref().map_or_else(|| TopicSpec::new(topic.clone()), TopicSpec::of);
                let filter = old.as_ref().map(|old| old.topic_filter_type).unwrap_or_default();
                let master = master.clone();
                updates.push(TopicUpdate { master, old, new, holders: None, filter });
            }
        }
        updates.sort_by_cached_key(|update| (update.new.topic.clone(), update.master.clone()));
        Ok(updates)
    }

    /// Sets [`TopicUpdate::holders`] in the `updates` that create a topic, or find it without writable queues, as
    /// an interrupted creation leaves it. They must be sorted by topic.
    #[doc(hidden)]
    pub async fn find_holders(&self, updates: &mut [TopicUpdate]) -> Result<()> {
        let is_closed = |old: &TopicConfig| old.write_queue_nums == 0;
        let creations = updates.iter_mut().filter(|own| own.old.as_ref().is_none_or(is_closed));
        let mut creations = Vec::from_iter(creations);
        let mut topics = Vec::from_iter(creations.iter().map(|own| own.new.topic.clone()));
        topics.dedup();
        let found = for_many(topics, |topic| {
            let admin = self.clone();
            async move { admin.holders_of(&topic).await }
        });
        let found = found.await;

        for (of_topic, holders) in
            creations.chunk_by_mut(|a, b| a.new.topic == b.new.topic).zip(found)
        {
            let holders = self.if_available("the route of the topic", holders)?.flatten();
            of_topic.iter_mut().for_each(|own| own.holders.clone_from(&holders));
        }
        Ok(())
    }

    /// Reads the settings of `topics` on `master`. If the account may change a topic but not read
    /// it, takes the settings from the route, which has most of them.
    async fn topics_to_change(
        &self,
        master: &BrokerAt,
        topics: &[TopicName],
    ) -> Result<BTreeMap<TopicName, TopicConfig>> {
        match self.topic_configs_at(&master.address, topics).await {
            Err(error) if error.is_refused() => {}
            table => return table,
        }

        let mut table = BTreeMap::new();
        for topic in topics {
            let settings = match self.topic_config_at(&master.address, topic).await {
                Err(error) if error.is_refused() => self.topic_in_route(master, topic).await?,
                settings => settings?,
            };
            table.extend(settings.map(|settings| (topic.clone(), settings)));
        }
        Ok(table)
    }

    async fn topic_in_route(
        &self,
        master: &BrokerAt,
        topic: &TopicName,
    ) -> Result<Option<TopicConfig>> {
        let route = match self.for_auxiliary_query().topic_route(topic).await {
            Err(ClientError::NoRoute { .. }) => return Ok(None),
            route => route?,
        };

        let Some(queues) =
            route.queue_datas.iter().find(|queues| queues.broker_name == master.name)
        else {
            return Ok(None);
        };

        self.warn(format!(
            "this account cannot read topic {topic}; a change resets its order flag and filter type"
        ));
        Ok(Some(settings_in_route(topic, queues)))
    }

    /// Makes `updates`, and waits until the routes show them. Returns their outcomes in the same order.
    #[doc(hidden)]
    pub async fn update_topics(&self, updates: &[&TopicUpdate]) -> Vec<Outcome> {
        let changes = updates
            .iter()
            .map(|update| (update.master.clone(), vec![update.new.request(update.filter)]));
        let outcomes = self.change_servers(changes.collect()).await;

        let done = updates.iter().zip(&outcomes).filter(|(_, outcome)| outcome.is_done());
        let resized = done.clone().filter_map(|(TopicUpdate { master, old, new, .. }, _)| {
            let before = old.as_ref()?.write_queue_nums;
            let after = Some(new.write_queues).filter(|after| *after != before)?;
            Some(QueueChange {
                topic: &new.topic,
                broker: &master.name,
                before,
                after: Some(after),
            })
        });
        self.follow_in_orders(resized.collect()).await;

        let done = done.map(|(update, _)| (update.new.clone(), update.master.address.clone()));
        let deadline = Instant::now() + ROUTE_TIMEOUT;
        let waits = for_many(Vec::from_iter(done), |(spec, address)| {
            let admin = self.clone();
            async move { admin.wait_for_route_until(&spec, &[&address], deadline).await }
        });
        if !waits.await.iter().all(|is_shown| matches!(is_shown, Ok(true))) {
            self.warn("clients cannot get the topic from the name server yet".to_owned());
        }
        outcomes
    }

    /// Creates or changes the topics in `list`, a JSON array of their settings, on the masters of
    /// `target`.
    #[doc(hidden)]
    pub async fn topics_put(&self, target: &Target, list: &str) -> Result<Vec<Outcome>> {
        let body = format!(r#"{{"topicConfigList":{list}}}"#);
        let request = Request::of(RequestCode::UpdateAndCreateTopicList).with_body(body);
        Ok(self.change_all(self.view_of_masters(target).await?, request).await)
    }

    /// Waits until the route shows the topic on the `brokers` that have accepted it.
    async fn topic_created(&self, spec: &TopicSpec, brokers: Vec<Outcome>) -> Result<TopicCreated> {
        let done = |outcome: &&Outcome| outcome.is_done();
        let addresses: Vec<&str> =
            brokers.iter().filter(done).map(|outcome| outcome.address.as_str()).collect();
        let in_route = !addresses.is_empty() && self.wait_for_route(spec, &addresses).await?;
        Ok(TopicCreated {
            topic: spec.topic.clone(),
            read_queues: spec.read_queues,
            write_queues: spec.write_queues,
            perm: spec.perm,
            brokers,
            in_route,
        })
    }

    /// Deletes a topic from every master of `cluster`, and from every name server. Without
    /// `cluster`, deletes it from all its clusters.
    ///
    /// # Errors
    /// The cluster is unknown, or no name server responds. Without `cluster`: the topic has no
    /// route.
    pub async fn topic_delete(
        &self,
        topic: &TopicName,
        cluster: Option<&ClusterName>,
    ) -> Result<TopicDeleted> {
        let view = match cluster {
            Some(cluster) => self
                .view()
                .await?
                .in_cluster(cluster)?
                .affected_by(&|master| master.may_have(&|name| *name == **topic)),
            None => self.view_of_topic(topic).await?,
        };

        let absent = view.absent_outcomes();
        let mut deleted = self.delete_topic_on(&view.masters().present(), topic).await?;
        deleted.brokers.extend(absent);
        Ok(deleted)
    }

    /// Deletes `topic` on `masters`, and removes them from its route.
    #[doc(hidden)]
    pub async fn delete_topic_on(
        &self,
        masters: &[BrokerAt],
        topic: &TopicName,
    ) -> Result<TopicDeleted> {
        let holders = BTreeMap::from([(topic.clone(), masters.to_vec())]);
        self.delete_topics_on(&holders).await.remove(0)
    }

    /// Like [`Admin::delete_topic_on`], for each topic in `holders` with its masters. Keeps their order.
    #[doc(hidden)]
    pub async fn delete_topics_on(
        &self,
        holders: &BTreeMap<TopicName, Vec<BrokerAt>>,
    ) -> Vec<Result<TopicDeleted>> {
        let mut changes = Vec::new();
        for (topic, masters) in holders {
            let header = TopicHeader { topic: topic.clone() };
            let request = Request::with_header(RequestCode::DeleteTopicInBroker, &header);
            changes.extend(masters.iter().map(|master| (master.clone(), vec![request.clone()])));
        }
        let outcomes = self.change_servers(changes).await;

        let places =
            holders.iter().flat_map(|(topic, masters)| masters.iter().map(move |it| (topic, it)));
        let mut deleted = Vec::new();
        for ((topic, master), outcome) in places.zip(&outcomes) {
            if outcome.is_done() && !is_group_topic(topic) {
                deleted.push(QueueChange { topic, broker: &master.name, before: 0, after: None });
            }
        }
        self.follow_in_orders(deleted).await;

        let mut outcomes = outcomes.into_iter();
        let deletions = Vec::from_iter(holders.iter().map(|(topic, masters)| {
            let brokers = Vec::from_iter(outcomes.by_ref().take(masters.len()));
            (
                TopicDeleted { topic: topic.clone(), brokers, name_servers: Vec::new() },
                masters.clone(),
            )
        }));
        let deletions = for_many(deletions, |(deleted, masters)| {
            let admin = self.clone();
            async move { Ok((admin.route_removal(&deleted, &masters).await?, deleted)) }
        });
        let deletions: Vec<Result<_>> = deletions.await;

        let removals = deletions.iter().flatten().filter_map(|(removal, _)| removal.as_ref());
        let requests = removals.map(|removal| removal.request.clone()).collect();
        let mut outcomes = self.make_on_name_servers(requests).await.into_iter();

        let mut results = Vec::new();
        for deletion in deletions {
            results.push(match deletion {
                Ok((Some(removal), mut deleted)) => {
                    deleted.name_servers = outcomes.next().unwrap_or_default();
                    // A name server removes a whole cluster from the route, also the masters that
                    // keep the topic.
                    self.restore_route(removal.other_masters, &deleted.topic)
                        .await
                        .map(|()| deleted)
                }
                other => other.map(|(_, deleted)| deleted),
            });
        }
        results
    }

    /// Plans to remove `masters` from the route of a topic that they have deleted. Returns `None`
    /// if one of them has failed.
    async fn route_removal(
        &self,
        deleted: &TopicDeleted,
        masters: &[BrokerAt],
    ) -> Result<Option<RouteRemoval>> {
        // After a failure the route stays, so that a second attempt finds the brokers in it. Name
        // servers also check no permissions, so they would accept a deletion that a broker has
        // refused.
        if masters.is_empty() || !deleted.brokers.iter().all(Outcome::is_done) {
            return Ok(None);
        }
        let mut other_masters = self.routed_masters(&deleted.topic).await?;
        other_masters.retain(|other| masters.iter().all(|master| master.address != other.address));

        let cluster = &masters[0].cluster;
        let is_one_cluster = masters.iter().all(|master| master.cluster == *cluster);
        let cluster_name = is_one_cluster.then(|| cluster.clone());
        let header = DeleteTopicInNamesrvHeader { topic: deleted.topic.clone(), cluster_name };
        let request = Request::with_header(RequestCode::DeleteTopicInNamesrv, &header);
        Ok(Some(RouteRemoval { request, other_masters }))
    }

    /// Makes those of `masters` that are missing from the route of `topic` register it again. A
    /// name server removes at least a whole cluster from a route, and an old name server removes
    /// all clusters.
    async fn restore_route(&self, mut masters: Vec<BrokerAt>, topic: &TopicName) -> Result<()> {
        if masters.is_empty() {
            return Ok(());
        }
        let routed = self.routed_masters(topic).await?;
        masters.retain(|master| !routed.contains(master));
        let updates = self.topic_updates(&masters, std::slice::from_ref(topic)).await?;
        let existing = Vec::from_iter(updates.iter().filter(|update| update.old.is_some()));
        let outcomes = self.update_topics(&existing).await;
        for gap in ResultSummary::of(&outcomes).gaps {
            self.add_gap(gap);
        }
        Ok(())
    }

    /// The registered masters in the route of `topic`; none if it has no route.
    #[doc(hidden)]
    pub async fn routed_masters(&self, topic: &TopicName) -> Result<Vec<BrokerAt>> {
        match self.for_auxiliary_query().view_of_topic(topic).await {
            Err(ClientError::NoRoute { .. }) => Ok(Vec::new()),
            view => Ok(view?.masters().present()),
        }
    }

    /// Waits until the route has the settings of `spec` for every broker of `addresses`. Returns
    /// false if this takes longer than [`ROUTE_TIMEOUT`].
    pub(crate) async fn wait_for_route(
        &self,
        spec: &TopicSpec,
        addresses: &[&str],
    ) -> Result<bool> {
        self.wait_for_route_until(spec, addresses, Instant::now() + ROUTE_TIMEOUT).await
    }

    pub(crate) async fn wait_for_route_until(
        &self,
        spec: &TopicSpec,
        addresses: &[&str],
        deadline: Instant,
    ) -> Result<bool> {
        loop {
            match self.for_auxiliary_query().topic_route(&spec.topic).await {
                Ok(route) => {
                    if addresses.iter().all(|address| route_shows(&route, address, spec)) {
                        return Ok(true);
                    }
                }
                Err(ClientError::NoRoute { .. }) => {}
                Err(error) => return Err(error),
            }

            if Instant::now() >= deadline {
                return Ok(false);
            }
            tokio::time::sleep(ROUTE_PAUSE).await;
        }
    }
}

/// Whether `route` has the queues and the permission of `spec` for the broker at `address`.
fn route_shows(route: &TopicRouteData, address: &str, spec: &TopicSpec) -> bool {
    let mut brokers = route.broker_datas.iter();
    let broker = brokers.find(|broker| broker.broker_addrs.values().any(|at| at == address));
    let Some(broker) = broker else { return false };
    route.queue_datas.iter().any(|queues| {
        queues.broker_name == broker.broker_name
            && queues.read_queue_nums == spec.read_queues
            && queues.write_queue_nums == spec.write_queues
            && queues.perm == spec.perm
    })
}

/// Splits `+name=value,-name` into the names, with their signs, and the values.
pub fn attribute_changes(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let changes = text.split(',').map(str::trim).filter(|change| !change.is_empty());
    changes.map(|change| change.split_once('=').unwrap_or((change, "")))
}

/// The settings of `topic` that its route shows. The others have their defaults.
pub(crate) fn settings_in_route(topic: &TopicName, queues: &QueueData) -> TopicConfig {
    TopicConfig {
        perm: queues.perm,
        topic_sys_flag: queues.topic_sys_flag,
        write_queue_nums: queues.write_queue_nums,
        ..TopicConfig::new(topic.clone(), queues.read_queue_nums)
    }
}

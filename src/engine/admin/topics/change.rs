//! Creates, changes and deletes topics.

use std::time::Duration;

use tokio::time::Instant;

use crate::engine::admin::servers::outcome::Outcome;
use crate::engine::admin::servers::{BrokerAt, Target};
use crate::engine::admin::view::{TopicCreated, TopicDeleted};
use crate::engine::admin::{Admin, for_all};
use crate::engine::client::error::{ClientError, Result};
use crate::engine::protocol::bodies::policy::is_set_by_broker;
use crate::engine::protocol::bodies::topic_config::{
    PERM_READ, PERM_WRITE, TopicConfig, TopicFilterType,
};
use crate::engine::protocol::headers::route::DeleteTopicInNamesrvHeader;
use crate::engine::protocol::headers::topics::{TopicHeader, UpdateTopicHeader};
use crate::engine::protocol::name_rules::{AUTO_CREATE_TOPIC, check_topic};
use crate::engine::protocol::names::{ClusterName, TopicName};
use crate::engine::protocol::request::table::RequestCode;
use crate::engine::remoting::frame::Request;

/// Maximum time to wait until the route shows a new or changed topic.
const ROUTE_PATIENCE: Duration = Duration::from_secs(10);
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

impl Admin {
    /// Creates or changes a topic, and waits until the route shows it.
    ///
    /// # Errors
    /// The name is invalid, the cluster is unknown, or no name server answers. A broker that fails
    /// is a row of the result.
    pub async fn topic_create(&self, spec: &TopicSpec, target: &Target) -> Result<TopicCreated> {
        check_topic(&spec.topic)?;
        let masters = self.masters_of(target).await?;
        let header = spec.header(TopicFilterType::SingleTag);
        let request = Request::new(RequestCode::UpdateAndCreateTopic, &header);
        self.topic_created(spec, self.on_each(&masters, request).await).await
    }

    /// Like [`Admin::topic_create`], but a broker that has the topic keeps the settings that no command
    /// of rmq sets: the order flag, the unit bits and the filter type.
    pub(crate) async fn topic_change(
        &self,
        spec: &TopicSpec,
        target: &Target,
    ) -> Result<TopicCreated> {
        check_topic(&spec.topic)?;
        let outcomes = for_all(self.masters_of(target).await?, |master| {
            let (admin, spec) = (self.clone(), spec.clone());
            async move {
                let header = match admin.topic_config_at(&master.address, &spec.topic).await {
                    Some(old) => {
                        TopicSpec { order: old.order, sys_flag: old.topic_sys_flag, ..spec }
                            .header(old.topic_filter_type)
                    }
                    None => spec.header(TopicFilterType::SingleTag),
                };
                let request = Request::new(RequestCode::UpdateAndCreateTopic, &header);
                admin.on_each(&[master], request).await
            }
        });
        self.topic_created(spec, outcomes.await.concat()).await
    }

    /// Creates a topic on `master` with all settings of `source`, which is its copy on another broker.
    pub(crate) async fn topic_copy(
        &self,
        source: &TopicConfig,
        master: &BrokerAt,
    ) -> Result<TopicCreated> {
        let settings = source.attributes.iter().filter(|(name, _)| !is_set_by_broker(name));
        let changes = Vec::from_iter(settings.map(|(name, value)| format!("+{name}={value}")));
        let attributes = (!changes.is_empty()).then(|| changes.join(","));
        let spec = TopicSpec { attributes, ..TopicSpec::of(source) };
        let request =
            Request::new(RequestCode::UpdateAndCreateTopic, &spec.header(source.topic_filter_type));
        self.topic_created(&spec, self.on_each(std::slice::from_ref(master), request).await).await
    }

    /// Creates or changes the topics in `list`, a JSON array of their settings, on the masters of
    /// `target`.
    pub(crate) async fn topics_put(&self, target: &Target, list: &str) -> Result<Vec<Outcome>> {
        let body = format!(r#"{{"topicConfigList":{list}}}"#);
        let request = Request::bare(RequestCode::UpdateAndCreateTopicList).with_body(body);
        Ok(self.on_each(&self.masters_of(target).await?, request).await)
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
    /// The cluster is unknown, or no name server answers. Without `cluster`: the topic has no
    /// route.
    pub async fn topic_delete(
        &self,
        topic: &TopicName,
        cluster: Option<&ClusterName>,
    ) -> Result<TopicDeleted> {
        let masters = match cluster {
            Some(cluster) => self.masters_of(&Target::Cluster(cluster.clone())).await?,
            None => self.masters_of_topic(topic).await?,
        };
        let header = TopicHeader { topic: topic.clone() };
        let request = Request::new(RequestCode::DeleteTopicInBroker, &header);
        let brokers = self.on_each(&masters, request).await;
        let header =
            DeleteTopicInNamesrvHeader { topic: topic.clone(), cluster_name: cluster.cloned() };
        let request = Request::new(RequestCode::DeleteTopicInNamesrv, &header);
        // Name servers do not check permissions. A user whom a broker refuses must not be able to
        // delete the topic from its route.
        let is_refused =
            |outcome: &Outcome| outcome.error.as_ref().is_some_and(|error| error.refused);
        let name_servers = match brokers.iter().any(is_refused) {
            true => Vec::new(),
            false => self.on_each_namesrv(request).await,
        };
        Ok(TopicDeleted { topic: topic.clone(), brokers, name_servers })
    }

    /// Waits until the route has the settings of `spec` for every broker of `addresses`. Returns
    /// false if this takes longer than [`ROUTE_PATIENCE`].
    pub(crate) async fn wait_for_route(
        &self,
        spec: &TopicSpec,
        addresses: &[&str],
    ) -> Result<bool> {
        let deadline = Instant::now() + ROUTE_PATIENCE;
        loop {
            match self.topic_route(&spec.topic).await {
                Ok(route) => {
                    let shows = |address: &&str| {
                        let mut brokers = route.broker_datas.iter();
                        let broker =
                            brokers.find(|b| b.broker_addrs.values().any(|a| a == address));
                        broker.is_some_and(|broker| {
                            route.queue_datas.iter().any(|queues| {
                                queues.broker_name == broker.broker_name
                                    && queues.read_queue_nums == spec.read_queues
                                    && queues.write_queue_nums == spec.write_queues
                                    && queues.perm == spec.perm
                            })
                        })
                    };
                    if addresses.iter().all(shows) {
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

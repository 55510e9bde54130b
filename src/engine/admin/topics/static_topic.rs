//! Reads a static topic from the brokers of an Apache cluster, and writes a plan to them.

use std::collections::{BTreeMap, HashMap};

use super::change::TopicSpec;
use super::static_plan::StaticTopic;
use crate::Admin;
use crate::servers::maintenance::with_field;
use rmq_client::error::{ClientError, Result, none_on};
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::five::static_topic::MappedTopic;
use rmq_protocol::frame::Request;
use rmq_protocol::headers::topics::TopicHeader;
use rmq_protocol::names::{BrokerName, TopicName};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

#[doc(hidden)]
impl Admin {
    /// Returns what all masters know about `topic`.
    pub async fn static_topic(&self, topic: &TopicName) -> Result<StaticTopic> {
        let header = TopicHeader { topic: topic.clone() };
        let request =
            with_field(Request::with_header(RequestCode::GetTopicConfig, &header), "lo", true);
        let mut found = StaticTopic { topic: topic.clone(), ..StaticTopic::default() };
        for master in self.view().await?.masters().present() {
            let response = self.body_of(&master.address, None, &request, self.timeout()).await;
            if let Some(hosted) = none_on::<MappedTopic>(ResponseCode::TopicNotExist, response)? {
                found.epoch = found.epoch.max(hosted.mapping_detail.epoch);
                found.broker_config_map.insert(master.name, hosted);
            }
        }
        Ok(found)
    }

    /// Like [`Admin::static_topic`]; `None` if the route is not that of a static topic.
    pub async fn topic_if_static(&self, topic: &TopicName) -> Result<Option<StaticTopic>> {
        let mappings =
            self.topic_route(topic).await.map(|route| route.topic_queue_mapping_by_broker);
        match mappings {
            Ok(Some(mappings)) if !mappings.is_empty() => self.static_topic(topic).await.map(Some),
            _ => Ok(None),
        }
    }

    /// Writes `plan` to its brokers, and to the other brokers of their clusters. With `force`, they
    /// accept it even if it contradicts their mapping. A plan that was interrupted can be written again.
    pub async fn put_static_topic(&self, mut plan: StaticTopic, force: bool) -> Result<()> {
        let view = self.view().await?.masters();
        let mut present = Vec::new();
        for cluster in view.clusters() {
            let cluster = view.clone().in_cluster(&cluster)?;
            if plan.broker_config_map.keys().any(|name| !cluster.clone().named(name).is_empty()) {
                present.extend(cluster.require_all()?);
            }
        }

        plan.include(present.iter().map(|master| &master.name));
        let mut masters = BTreeMap::new();
        for name in plan.broker_config_map.keys() {
            let master = present.iter().find(|master| master.name == *name);
            let master = master.ok_or_else(|| ClientError::NoBroker { broker: name.clone() })?;
            masters.insert(name.clone(), master.address.as_str());
        }

        // The new segments must exist before the old ones stop to accept messages.
        for name in plan.broker_to_map_in.iter().chain(&plan.broker_to_map_out) {
            self.put_mapping(&plan, name, &masters, force).await?;
        }

        // The old segments are closed at this point, so their ends decide where the new ones begin.
        self.finish_moves(&mut plan, &masters).await?;
        for name in masters.keys() {
            self.put_mapping(&plan, name, &masters, force).await?;
        }
        Ok(())
    }

    /// Sets the logical offsets of the new segments from the ends of the old ones.
    async fn finish_moves(
        &self,
        plan: &mut StaticTopic,
        masters: &BTreeMap<BrokerName, &str>,
    ) -> Result<()> {
        let moves: Vec<_> = plan.moves().map(|(id, old)| (id, old.clone())).collect();
        let mut ends = HashMap::new();
        for (id, old) in moves {
            let no_broker = || ClientError::NoBroker { broker: old.bname.clone() };
            let address = *masters.get(&old.bname).ok_or_else(no_broker)?;
            let queue = old.queue(&plan.topic);
            if !ends.contains_key(&queue) {
                let table = self.topic_ends_at(address, &plan.topic).await?;
                ends.extend(table.unwrap_or_default().offset_table);
            }

            let lacks = || {
                let problem = format!("it lacks queue {}", old.queue_id);
                ClientError::bad_response(RequestCode::GetTopicStatsInfo, address, problem)
            };
            plan.finish_move(id, old.logical(ends.get(&queue).ok_or_else(lacks)?.max_offset));
        }
        Ok(())
    }

    async fn put_mapping(
        &self,
        plan: &StaticTopic,
        name: &BrokerName,
        masters: &BTreeMap<BrokerName, &str>,
        force: bool,
    ) -> Result<()> {
        let found = plan.broker_config_map.get(name).zip(masters.get(name));
        let (hosted, address) =
            found.ok_or_else(|| ClientError::NoBroker { broker: name.clone() })?;
        let header = TopicSpec::of(&hosted.config).header(hosted.config.topic_filter_type);
        let request = with_field(
            Request::with_header(RequestCode::UpdateStaticTopic, &header),
            "force",
            force,
        );
        let request = request.with_body(hosted.mapping_detail.encode());
        self.session().ask(address, Some(name), &request).await.map(drop)
    }
}

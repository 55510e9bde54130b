//! Finds the masters that have a topic, for a change that gives it to one more master. That adds queues to the
//! topic, so it can move message groups, and consumers must find the queues.

use crate::Admin;
use crate::servers::BrokerAt;
use crate::toolkit::transfer::cluster_handle::ClusterHandle;
use crate::toolkit::transfer::tables::queues_of;
use rmq_client::error::{ClientError, Result};
use rmq_protocol::bodies::topic_config::TopicConfig;
use rmq_protocol::names::TopicName;

#[derive(Clone)]
pub struct Holders {
    pub(crate) masters: Vec<BrokerAt>,
    pub(crate) has_ordered_messages: bool,
}

impl Holders {
    /// The masters in `settings` that have the topic. `None` if there are none.
    pub(crate) fn among<'m>(
        settings: impl Iterator<Item = (&'m BrokerAt, Option<&'m TopicConfig>)>,
    ) -> Option<Self> {
        let mut holders = Self { masters: Vec::new(), has_ordered_messages: false };
        for (master, topic) in settings {
            if let Some(topic) = topic {
                holders.masters.push(master.clone());
                holders.has_ordered_messages |= topic.has_ordered_messages();
            }
        }
        (!holders.masters.is_empty()).then_some(holders)
    }
}

impl Admin {
    /// Whether an interrupted creation has left `topic` on `master`: no queue is writable, and none has ever had
    /// a message. The second condition tells it from a topic that an operator has closed.
    #[doc(hidden)]
    pub async fn is_unopened(&self, master: &BrokerAt, topic: &TopicConfig) -> Result<bool> {
        if topic.write_queue_nums > 0 {
            return Ok(false);
        }
        let cluster = ClusterHandle::of_broker(self.clone(), master);
        for queue in queues_of(&master.name, topic) {
            let (_, end) = cluster.ends(&queue).await?;
            if end > cluster.origin(&queue).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The masters in the route of `topic`. `None` if it has no route.
    pub(super) async fn holders_of(&self, topic: &TopicName) -> Result<Option<Holders>> {
        let admin = self.for_auxiliary_query();
        let masters = match admin.route_and_view(topic).await {
            Err(ClientError::NoRoute { .. }) => return Ok(None),
            found => found?.1.masters().present(),
        };
        if masters.is_empty() {
            return Ok(None);
        }
        let current = admin.topic_updates(&masters, std::slice::from_ref(topic)).await?;
        Ok(Holders::among(current.iter().map(|own| (&own.master, own.old.as_ref()))))
    }
}

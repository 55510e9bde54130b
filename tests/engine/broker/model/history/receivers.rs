//! The members of the groups whose members have different filters. All are online whenever one receives.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use rmq_broker::Broker;
use rmq_protocol::bodies::groups::heartbeat::SubscriptionData;

use crate::broker::model::steps::{Group, TOPICS};
use crate::broker::support::{TestBroker, TestClient, consumer};

#[derive(Default)]
pub struct Receivers {
    /// The broker to which `peers` connect.
    broker: Weak<Broker>,
    peers: BTreeMap<Group, Vec<TestClient>>,
}

impl Receivers {
    /// Lets all members of `group` join at `master`, and returns their connections.
    pub async fn online(
        &mut self,
        master: &TestBroker,
        group: Group,
        topic: &str,
    ) -> &[TestClient] {
        if self.broker.as_ptr() != Arc::as_ptr(&master.broker) {
            *self = Self { broker: Arc::downgrade(&master.broker), peers: BTreeMap::new() };
        }
        let new =
            || group.filters(topic).iter().map(|_| TestClient::new(&master.address)).collect();
        let peers = self.peers.entry(group).or_insert_with(new);
        for (member, peer) in peers.iter().enumerate() {
            let mut heartbeat = consumer(&format!("member {member}"), &group.name(), &[]);
            for topic in TOPICS {
                let filters = group.filters(topic);
                let subscription =
                    SubscriptionData::by_tags(&topic.into(), filters[member % filters.len()], 1);
                heartbeat.consumer_data_set[0].subscription_data_set.extend(subscription);
            }
            peer.heartbeat(&heartbeat).await;
        }
        peers
    }
}

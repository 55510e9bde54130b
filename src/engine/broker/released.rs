//! Public items of earlier releases that the broker itself no longer uses. Each forwards to the code that
//! does its job, and is hidden in the documentation.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::task::JoinSet;

use crate::engine::broker::Broker;
use crate::engine::broker::parts::appends::copies::{Undeliverable, check_stored, with_real_place};
use crate::engine::broker::parts::appends::hidden_messages::readable_with_id;
use crate::engine::broker::parts::appends::{NotPut, Puts};
use crate::engine::broker::parts::catalog::settings::Snapshot;
use crate::engine::broker::parts::delayed::timer_records::entry_of;
use crate::engine::broker::parts::delayed::timer_state::{NotDelivered, State};
use crate::engine::broker::parts::registration::Registration;
use crate::engine::broker::parts::registration::announcer::Announcer;
use crate::engine::protocol::bodies::route::TopicRouteData;
use crate::engine::protocol::bodies::topic_config::TopicConfig;
use crate::engine::protocol::message::record::Record;
use crate::engine::protocol::names::{QueueId, QueueOffset};
use crate::engine::store::Unit;
use crate::engine::util::clock::TimestampMs;
use crate::engine::util::generics::boxed;

#[doc(hidden)]
impl<'b> Puts<'b> {
    pub fn new(broker: &'b Arc<Broker>) -> Self {
        broker.appender.puts()
    }

    pub fn flushed(broker: &'b Arc<Broker>) -> Self {
        broker.appender.flushed()
    }

    pub fn reserved(broker: &'b Arc<Broker>) -> Self {
        broker.appender.reserved()
    }
}

#[doc(hidden)]
pub fn own_record<'r>(
    broker: &Broker,
    place: (&'r str, QueueId),
    body: &'r [u8],
    properties: &'r str,
) -> Record<'r> {
    broker.appender.record(place, body, properties)
}

#[doc(hidden)]
pub fn find_by_id(broker: &Broker, topic: &str, id: &str) -> Vec<Bytes> {
    readable_with_id(&broker.store, topic, id).0
}

#[doc(hidden)]
pub fn add_due(
    broker: &Arc<Broker>,
    unit: &Unit,
    puts: &mut Puts<'_>,
) -> Result<(), Undeliverable> {
    let bytes = broker.store.record_of(unit)?.ok_or(Undeliverable::Gone)?;
    Ok(puts.add(&with_real_place(Record::decode(&bytes)?)?)?)
}

#[doc(hidden)]
pub fn store_all(copies: Puts<'_>) -> Result<(), NotPut> {
    if copies.is_empty() {
        return Ok(());
    }
    copies.submit()?.all_blocking()?.iter().try_for_each(check_stored)
}

#[doc(hidden)]
impl State {
    pub fn round(&mut self, broker: &Arc<Broker>) -> Result<Option<TimestampMs>, NotDelivered> {
        self.deliver_due(&broker.appender)
    }

    pub fn sort_new(&mut self, broker: &Broker) -> Result<(), NotDelivered> {
        self.read_new(&broker.store)
    }

    pub fn is_waiting(&self, broker: &Broker, _offset: QueueOffset, unit: &Unit) -> bool {
        entry_of(&broker.store, unit).is_some_and(|entry| !self.delivered().covers(&entry))
    }
}

#[doc(hidden)]
impl Registration {
    pub fn spawn(broker: &Arc<Broker>, tasks: &mut JoinSet<()>) {
        tasks.spawn(boxed(Announcer::run(broker.clone(), Broker::announcer)));
    }

    pub async fn route(&self, broker: &Broker, topic: &str) -> Option<TopicRouteData> {
        Announcer { registration: self, ..broker.announcer() }.route(topic).await
    }

    pub fn announce(&self, broker: &Broker, topics: &Snapshot<TopicConfig>, patience: Duration) {
        Announcer { registration: self, ..broker.announcer() }.announce(topics, patience);
    }

    pub fn create_announced(
        &self,
        broker: &Broker,
        topic: &str,
        queues: i32,
        sys_flag: i32,
    ) -> Option<Arc<TopicConfig>> {
        Announcer { registration: self, ..broker.announcer() }.create(topic, queues, sys_flag)
    }

    pub fn create_all_announced(&self, broker: &Broker, topics: Vec<TopicConfig>) {
        Announcer { registration: self, ..broker.announcer() }.create_all(topics);
    }
}

//! Public paths and items of earlier releases that the broker itself does not use. Each leads to the code
//! that does its job.

pub(super) mod configured;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::task::JoinSet;

use crate::engine::broker::Broker;
use crate::engine::broker::parts::appends::copies::{Undeliverable, check_stored, with_real_place};
use crate::engine::broker::parts::appends::hidden_messages::readable_with_id;
use crate::engine::broker::parts::appends::{NotPut, Puts};
use crate::engine::broker::parts::catalog::settings::Snapshot;
use crate::engine::broker::parts::registration::Registration;
use crate::engine::broker::parts::registration::announcer::Announcer;
use crate::engine::broker::parts::timers::records::entry_of;
use crate::engine::broker::parts::timers::state::{NotDelivered, State};
use crate::engine::protocol::bodies::route::TopicRouteData;
use crate::engine::protocol::bodies::topic_config::TopicConfig;
use crate::engine::protocol::message::record::Record;
use crate::engine::protocol::names::{QueueId, QueueOffset};
use crate::engine::store::Unit;
use crate::engine::util::clock::TimestampMs;
use crate::engine::util::generics::boxed;

/// Administrative requests.
pub mod admin {
    pub use crate::engine::broker::doors::admin::{
        acl, check_master, cleaning, config, groups, progress, runtime, stats, topics,
    };
}

/// Requests about clients.
pub mod clients {
    pub use crate::engine::broker::doors::clients::{
        all_producers, check_config, closed, consumer_connections, consumer_list, expire,
        heartbeat, producer_connections, unregister,
    };
    pub use crate::engine::broker::doors::offsets::reset_offsets;
    pub use crate::engine::broker::parts::online::{consumers, members, producers};
    pub mod order_lock {
        pub use crate::engine::broker::doors::clients::order_lock::{lock, unlock};
        pub use crate::engine::broker::parts::online::order_locks::OrderLocks;
    }
    pub mod relay {
        pub use crate::engine::broker::doors::clients::relay::{consume_directly, running_info};
        pub use crate::engine::remoting::passing::upstream::verbatim;
    }
}

/// Delayed messages, retries and transactions.
pub mod delivery {
    pub use crate::engine::broker::doors::send::reply_message;
    pub use crate::engine::broker::doors::transactions::check as transaction_check;
    pub mod delay {
        pub use crate::engine::broker::doors::timers::delay::{all, keep_saved};
        pub use crate::engine::broker::parts::timers::levels::{Delay, queue_of};
    }
    pub mod delay_delivery {
        pub use crate::engine::broker::doors::timers::delay_delivery::run;
        pub use crate::engine::broker::parts::appends::copies::Undeliverable;
        pub use crate::engine::broker::released::{add_due, store_all};
    }
    pub mod hidden_messages {
        pub use crate::engine::broker::parts::appends::hidden_messages::{
            Detour, INDEXING, real_topic,
        };
        pub use crate::engine::broker::released::find_by_id;
    }
    pub mod put {
        pub use crate::engine::broker::parts::appends::{NotPut, Outcome, Puts};
        pub use crate::engine::broker::released::own_record;
    }
    pub mod send_back {
        pub use crate::engine::broker::doors::send::send_back::serve;
        pub use crate::engine::broker::operations::retry::bury;
    }
    pub mod timer {
        pub use crate::engine::broker::doors::timers::recall;
        pub use crate::engine::broker::parts::timers::{IllegalTime, Timers, detour, due};
        pub mod deliver {
            pub use crate::engine::broker::doors::timers::delay_delivery::run;
            pub use crate::engine::broker::parts::timers::records::recall_key;
            pub use crate::engine::broker::parts::timers::state::{
                BATCH_BYTES, NotDelivered, State, UNITS,
            };
        }
        #[doc(hidden)]
        pub mod keep {}
    }
    pub mod transaction {
        pub use crate::engine::broker::doors::transactions::end;
        pub use crate::engine::broker::operations::transactions::half_messages::{
            DONE_TAG, HALF_QUEUE, real_place,
        };
        pub use crate::engine::broker::released::configured::detour;
    }
}

/// Name servers, slaves and groups with failover.
pub mod peers {
    pub use crate::engine::broker::doors::peers::slave_sync;
    pub use crate::engine::broker::parts::catalog::new_topics;
    pub use crate::engine::broker::parts::registration::name_server_list;
    pub mod group {
        pub use crate::engine::broker::doors::failover::{Membership, requests, thread};
        pub use crate::engine::broker::parts::failover::GroupPlace;
        pub use crate::engine::broker::released::configured::forget;
        pub mod forwarding {
            pub use crate::engine::broker::parts::failover::HeldRequests;
        }
        pub mod settings {
            pub use crate::engine::broker::doors::failover::settings::{
                BrokerSettings, confirm, share,
            };
            pub use crate::engine::broker::parts::failover::changes::Changed;
        }
    }
    pub mod replicate {
        pub use crate::engine::broker::doors::peers::replicate::following;
        pub use crate::engine::broker::released::configured::listen;
    }
    pub mod register {
        pub use crate::engine::broker::parts::registration::{Registration, Wake};
    }
}

/// The way of a request to its handler.
pub mod requests {
    pub use crate::engine::broker::doors::requests::{flow_control, http, router};
    pub use crate::engine::broker::parts::waiting::busy;
    pub use crate::engine::remoting::limits::room;
    pub mod blocking {
        pub use crate::engine::broker::operations::blocking::{run_blocking, run_blocking_group};
        pub use crate::engine::broker::parts::waiting::lanes::{BlockingLanes, Class};
    }
}

pub mod start {
    pub use crate::engine::broker::released::configured::check;
    pub mod error {
        pub use crate::engine::broker::config::start_error::{
            CLIENT_PORT, REPLICATION_PORT, SECOND_CLIENT_PORT, StartError, not_bound,
        };
        pub use crate::engine::broker::released::configured::{check_port, listen_address};
    }
    pub mod roles {
        pub use crate::engine::broker::doors::peers::role_tasks::RoleTasks;
    }
}

/// Topics, consumer groups and their committed offsets.
pub mod topics {
    pub use crate::engine::broker::parts::catalog::{
        SYS_FLAG_UNIT, SYS_FLAG_UNIT_SUB, Topics, groups, settings, versioned_table,
    };
    pub mod system_topics {
        pub use crate::engine::broker::parts::catalog::system_topics::{
            PERM_READ_WRITE, SystemTopics, plain_topic,
        };
        pub use crate::engine::broker::released::configured::built_in;
    }
    pub mod offsets {
        pub use crate::engine::broker::doors::offsets::{commit, query, reset_offsets, update};
        pub use crate::engine::broker::parts::catalog::offsets::Offsets;
    }
}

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

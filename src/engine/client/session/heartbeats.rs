//! Sends heartbeats, which register this client and its groups at brokers.
//!
//! Two lists are kept in memory only: the producer and consumer groups of this client, and the
//! brokers that know these groups. Invariant: if several tasks need a heartbeat to the same broker
//! at the same time, the client sends only one heartbeat.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::error::ClientError;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::heartbeat::{ConsumerData, HeartbeatData, ProducerData};
use rmq_protocol::frame::Request;
use rmq_protocol::headers::clients::UnregisterClientHeader;
use rmq_protocol::names::{ClientId, GroupName};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::client::Client;
use rmq_util::tasks::{boxed, spawn};

/// Producer group that every client joins, so that brokers can send requests to it (`MixAll`).
const INNER_PRODUCER_GROUP: &str = "CLIENT_INNER_PRODUCER";

/// The groups of one client, and their registration at brokers.
pub struct Heartbeats {
    client: Arc<Client>,
    client_id: ClientId,
    timeout: Duration,
    groups: Mutex<Groups>,
    /// The registration at each broker, by the broker's address.
    brokers: Mutex<HashMap<String, Arc<Registration>>>,
}

#[derive(Default)]
struct Groups {
    producers: BTreeSet<GroupName>,
    consumers: Vec<ConsumerData>,
}

/// Registration of the client at one broker.
#[derive(Default)]
struct Registration {
    /// Whether the broker responded to the last heartbeat.
    has_responded: AtomicBool,
    /// Why the broker has refused the last heartbeat, until somebody takes the error.
    refusal: Mutex<Option<ClientError>>,
    /// When the last heartbeat ended. Locked while a heartbeat is being sent.
    last: Arc<tokio::sync::Mutex<Option<Instant>>>,
}

impl Registration {
    fn has_responded(&self) -> bool {
        self.has_responded.load(Ordering::Acquire)
    }
}

impl Heartbeats {
    /// Creates the state of a client without groups.
    pub fn new(client: Arc<Client>, client_id: ClientId, timeout: Duration) -> Arc<Self> {
        let groups = Mutex::default();
        let brokers = Mutex::default();
        Arc::new(Self { client, client_id, timeout, groups, brokers })
    }

    /// Joins a producer group. Brokers learn about it from the next heartbeat.
    pub fn join_as_producer(&self, group: &GroupName) {
        self.groups.lock().producers.insert(group.clone());
    }

    /// Joins a consumer group. Brokers learn about it from the next heartbeat.
    pub fn join_as_consumer(&self, data: ConsumerData) {
        self.groups.lock().consumers.push(data);
    }

    /// Whether the client belongs to a consumer group.
    pub fn has_consumers(&self) -> bool {
        !self.groups.lock().consumers.is_empty()
    }

    /// Sends a heartbeat to each of `addresses` and to all other brokers that know this client.
    pub async fn send_to_all(self: &Arc<Self>, mut addresses: BTreeSet<String>) {
        for (address, registration) in &*self.brokers.lock() {
            if registration.has_responded() {
                addresses.insert(address.clone());
            }
        }

        let started = Instant::now();
        let mut calls = JoinSet::new();
        for address in addresses {
            let heartbeats = self.clone();
            calls.spawn(boxed(async move { heartbeats.register_again(&address, started).await }));
        }
        while calls.join_next().await.is_some() {}
    }

    /// Sends a heartbeat to the broker at `address`, unless the broker knows this client.
    pub async fn register(&self, address: &str) {
        if !self.is_registered(address) {
            self.register_again(address, Instant::now()).await;
        }
    }

    /// Sends a heartbeat to a broker that did not know this client at the time `since`, for example
    /// after a restart. Does nothing if another heartbeat has ended since then.
    pub async fn register_again(&self, address: &str, since: Instant) {
        let registration = self.registration(address);
        let mut last = registration.last.lock().await;
        if last.is_none_or(|last| last < since) {
            self.send(address, &registration, &mut last).await;
        }
    }

    /// Sends a heartbeat in the background, unless the broker knows this client or a heartbeat is
    /// being sent. If the heartbeat fails, the next regular one replaces it.
    pub fn register_in_background(self: &Arc<Self>, address: &str) {
        if self.is_registered(address) {
            return;
        }
        let registration = self.registration(address);
        let Ok(mut last) = registration.last.clone().try_lock_owned() else { return };
        let heartbeats = self.clone();
        let address = address.to_owned();
        spawn(async move { heartbeats.send(&address, &registration, &mut last).await });
    }

    /// Why access control has refused the last heartbeat to some broker, if it has.
    pub(crate) fn take_denial(&self) -> Option<ClientError> {
        let brokers = self.brokers.lock();
        brokers
            .values()
            .find_map(|broker| broker.refusal.lock().take_if(|error| error.is_refused()))
    }

    fn is_registered(&self, address: &str) -> bool {
        self.brokers.lock().get(address).is_some_and(|registration| registration.has_responded())
    }

    fn registration(&self, address: &str) -> Arc<Registration> {
        self.brokers.lock().entry(address.to_owned()).or_default().clone()
    }

    async fn send(&self, address: &str, registration: &Registration, last: &mut Option<Instant>) {
        let request = Request::of(RequestCode::HeartBeat).with_body(self.body());
        let outcome = self.client.call(address, &request, self.timeout).await;
        registration.has_responded.store(outcome.is_ok(), Ordering::Release);
        *last = Some(Instant::now());

        registration.refusal.lock().take();
        match outcome {
            Ok(response) if response.response_code() == ResponseCode::Success => {}
            Ok(response) => {
                let remark = response.remark.as_deref().unwrap_or_default();
                tracing::warn!(address, code = %response.response_code(), remark, "heartbeat refused");
                let error = ClientError::refused(RequestCode::HeartBeat, &response, address, None);
                *registration.refusal.lock() = Some(error);
            }
            Err(error) => tracing::debug!(address, %error, "heartbeat not delivered"),
        }
    }

    fn body(&self) -> Vec<u8> {
        let groups = self.groups.lock();
        let inner = GroupName::from(INNER_PRODUCER_GROUP);
        let names = std::iter::once(&inner).chain(&groups.producers);
        let data = HeartbeatData {
            client_id: self.client_id.clone(),
            consumer_data_set: groups.consumers.clone(),
            producer_data_set: names
                .map(|name| ProducerData { group_name: name.clone() })
                .collect(),
        };
        data.encode()
    }

    /// Leaves all groups and unregisters the client at the brokers.
    pub async fn unregister(&self) {
        let Groups { producers, consumers } = std::mem::take(&mut *self.groups.lock());
        let leave = |producer_group, consumer_group| {
            let client_id = self.client_id.clone();
            let header = UnregisterClientHeader { client_id, producer_group, consumer_group };
            Request::with_header(RequestCode::UnregisterClient, &header)
        };
        // Every heartbeat has also registered the inner producer group.
        let mut requests = vec![leave(Some(GroupName::from(INNER_PRODUCER_GROUP)), None)];
        requests.extend(producers.into_iter().map(|group| leave(Some(group), None)));
        requests.extend(consumers.into_iter().map(|data| leave(None, Some(data.group_name))));

        let brokers = std::mem::take(&mut *self.brokers.lock());
        let mut calls = JoinSet::new();
        for (address, registration) in brokers {
            // A heartbeat that is still being sent may register the client.
            if !registration.has_responded() && registration.last.try_lock().is_ok() {
                continue;
            }

            let client = self.client.clone();
            let timeout = self.timeout;
            let requests = requests.clone();
            calls.spawn(boxed(async move {
                for request in requests {
                    if let Err(error) = client.call(&address, &request, timeout).await {
                        // The broker removes a disconnected client by itself.
                        tracing::debug!(address, %error, "not unregistered");
                        return;
                    }
                }
            }));
        }
        while calls.join_next().await.is_some() {}
    }
}

//! Repairs damaged bytes of the commit log with those of the other copies: the members of the group, or
//! the master and its slaves.
//!
//! All copies have the same bytes at the same offsets, and the store verifies the bytes that it receives, so a
//! repair needs no leader. Invariant: messages are declared lost only when every copy has responded without
//! intact bytes. While a copy cannot be reached, the repair waits.

pub mod requests;

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::Broker;
use rmq_consensus::transport::for_broker;
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::headers::messages::query::ViewMessageHeader;
use rmq_protocol::headers::rmq_only::ReadLogHeader;
use rmq_protocol::names::PhysicalOffset;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::client::Client;
use rmq_remoting::connection::{CallError, NoRequests};
use rmq_store::{History, Store, StoreError};
use rmq_util::tasks::spawn_blocking;

/// Pause between two checks for damage.
const PERIOD: Duration = Duration::from_millis(500);

/// Timeout for each request.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Why a repair has to wait.
#[derive(Debug, thiserror::Error)]
enum RepairError {
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("{0} refuses to send its copy: {1}")]
    Refused(String, String),
    #[error("a broker with a copy is not registered at the name servers, or does not answer")]
    Absent,
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Ended(#[from] tokio::task::JoinError),
}

/// The brokers with another copy of the log.
struct Replicas {
    client: Arc<Client>,
    addresses: BTreeSet<String>,
    /// Whether the addresses are those of `dLegerPeers`.
    are_members: bool,
    /// Whether `addresses` has all copies that are known to exist.
    is_complete: bool,
}

/// Repairs damage, and passes the settings of the scrubber on to the store. Never returns.
pub async fn run(broker: Arc<Broker>) {
    let maintenance = broker.store.repairer();
    let mut last_logged = None;
    loop {
        let config = broker.config().clone();
        maintenance.set_scrubbing(
            config.scrub_bytes_per_second,
            Duration::from_secs(config.scrub_interval_hours.max(1).saturating_mul(3600)),
        );

        tokio::time::sleep(PERIOD).await;
        count_copies(&broker).await;
        if maintenance.repair.health_file.is_alone() || maintenance.repair.wanted().is_empty() {
            continue;
        }

        let cause = repair_all(&broker).await.err().map(|error| error.to_string());
        if cause != last_logged
            && let Some(cause) = &cause
        {
            tracing::warn!(cause, "damaged messages wait for their repair");
        }
        last_logged = cause;
    }
}

/// Outside a failover group, records how many copies exist. Otherwise a slave that is down would be unknown.
async fn count_copies(broker: &Broker) {
    let health_file = &broker.store.repairer().repair.health_file;
    let config = broker.config();
    let seen = broker.acknowledged.connected().max(config.is_slave().into());
    if config.enable_dleger_commit_log || seen <= health_file.get().copies {
        return;
    }
    // A slave can have two connections for a moment.
    let copies = if seen == 1 { 1 } else { registered(broker).await.len().max(1) };
    health_file.raise_copies(copies);
}

/// The addresses of the other brokers with this name, as far as the name servers know them.
async fn registered(broker: &Broker) -> BTreeSet<String> {
    let config = broker.config().clone();
    // Every broker has a topic with its name.
    let route = broker.announcer().route(&config.broker_name).await;
    let brokers = route.into_iter().flat_map(|route| route.broker_datas);
    let same_name = brokers.filter(|data| data.broker_name.as_str() == config.broker_name);
    same_name
        .flat_map(|data| data.broker_addrs)
        .filter(|(id, _)| *id != config.broker_id)
        .map(|(_, address)| address)
        .collect()
}

/// Repairs damaged ranges, or declares them lost, until a round changes nothing.
async fn repair_all(broker: &Arc<Broker>) -> Result<(), RepairError> {
    let repair = &broker.store.repairer().repair;
    let mut copies = Replicas::of(broker).await;
    let mut wanted = Vec::new();
    let mut result = Ok(());
    while std::mem::replace(&mut wanted, repair.wanted()) != wanted {
        for range in &wanted {
            result = result.and(copies.repair(broker, range.clone()).await);
        }
    }
    if !copies.are_members {
        copies.client.close().await;
    }
    result
}

impl Replicas {
    async fn of(broker: &Broker) -> Self {
        if let Some(group) = broker.group.get() {
            let mut members = group.member.members();
            // A member that has lost its Raft log does not know the group yet.
            let is_complete = members.remove(&group.member.storage.member).is_some();
            return Self {
                client: group.keys.client(),
                addresses: members.into_values().collect(),
                are_members: true,
                is_complete,
            };
        }

        let mut addresses = registered(broker).await;
        if addresses.is_empty() && broker.config().is_slave() {
            addresses.extend(broker.registration.master().borrow().clone());
        }
        let known = broker.store.repairer().repair.health_file.get().copies;
        let is_complete =
            addresses.len() >= known.max(1) && !broker.config().enable_dleger_commit_log;
        let credentials = broker.acl.as_ref().and_then(|acl| acl.own_credentials());
        let client = Client::secured(Arc::new(NoRequests), credentials, broker.registration.tls());
        Self { client, addresses, are_members: false, is_complete }
    }

    /// Repairs at least a part of `range`, or declares it lost. A replica that does not respond is not asked again.
    async fn repair(
        &mut self,
        broker: &Broker,
        range: Range<PhysicalOffset>,
    ) -> Result<(), RepairError> {
        let mut obstacle = (!self.is_complete).then_some(RepairError::Absent);
        for address in self.addresses.clone() {
            match self.repair_from(&address, &broker.store, &range).await {
                Ok(true) => return Ok(()),
                Ok(false) => {}
                Err(error) => {
                    if matches!(error, RepairError::Call(_)) {
                        self.addresses.remove(&address);
                        self.is_complete = false;
                    }
                    obstacle = Some(error);
                }
            }
        }

        // The range is declared lost only if every replica has responded.
        if let Some(error) = obstacle {
            return Err(error);
        }
        let store = broker.store.clone();
        // `false`: no operator has asked for this, so a failed read of the disk declares nothing
        // lost.
        Ok(spawn_blocking(move || store.repairer().repair.mark_lost(range, false)).await??)
    }

    /// Returns whether the broker at `address` had intact bytes of `range`.
    async fn repair_from(
        &self,
        address: &str,
        store: &Arc<Store>,
        range: &Range<PhysicalOffset>,
    ) -> Result<bool, RepairError> {
        let start = range.start;
        let bytes = Bytes::from(self.fetch(address, range).await?);
        let patch = |history: History| {
            let store = store.clone();
            let bytes = bytes.clone();
            spawn_blocking(move || store.repairer().repair.patch(start, &bytes, history))
        };
        if patch(History::NotCompared).await?? {
            return Ok(true);
        }

        // The bytes alone did not prove that they belong here. Compare the next intact bytes of both logs.
        let store = store.clone();
        let next = spawn_blocking(move || store.repairer().repair.next_intact(start)).await??;
        // Without a later intact record, nothing in this log can contradict the copy.
        let Some((at, local_bytes)) = next else {
            return Ok(patch(History::Uncontradicted).await??);
        };
        if self.fetch(address, &(at..at.plus(local_bytes.len() as i64))).await? != local_bytes {
            return Ok(false);
        }
        Ok(patch(History::Shared).await??)
    }

    /// The bytes that the broker at `address` has from the start of `range` on. They end early if
    /// that broker has no more.
    async fn fetch(
        &self,
        address: &str,
        range: &Range<PhysicalOffset>,
    ) -> Result<Vec<u8>, RepairError> {
        let mut bytes = Vec::new();
        while let offset = range.start.plus(bytes.len() as i64)
            && offset < range.end
        {
            let header = ReadLogHeader { offset, length: range.end.since(offset) };
            let mut response =
                self.call(address, Request::with_header(RequestCode::ReadLog, &header)).await?;
            if response.response_code() == ResponseCode::RequestCodeNotSupported {
                // Apache can send one record at a time.
                response = self
                    .call(
                        address,
                        Request::with_header(
                            RequestCode::ViewMessageById,
                            &ViewMessageHeader { offset },
                        ),
                    )
                    .await?;
                if response.response_code() != ResponseCode::Success && !bytes.is_empty() {
                    break;
                }
            }

            if response.response_code() != ResponseCode::Success {
                return Err(RepairError::Refused(
                    address.to_owned(),
                    response.remark.unwrap_or_default().to_string(),
                ));
            }
            if response.body().is_empty() {
                break;
            }
            bytes.extend_from_slice(response.body());
        }
        Ok(bytes)
    }

    async fn call(&self, address: &str, request: Request) -> Result<Frame, CallError> {
        let request = if self.are_members { for_broker(&request) } else { request };
        self.client.call(address, &request, TIMEOUT).await
    }
}

//! Sends the requests of a long job to the masters of a cluster, and waits for masters that fail.
//!
//! A cluster handle remembers every broker name that it has seen. A broker that disappears from the
//! name server is therefore waited for, and never silently left out.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::Admin;
use crate::servers::BrokerAt;
use rmq_client::error::{ClientError, Result, unreadable, unreadable_body};
use rmq_client::session::abilities::Abilities;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::route::BrokerData;
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::headers::offsets::{OffsetResponseHeader, TopicQueueHeader};
use rmq_protocol::names::{BrokerName, ClusterName, MessageQueue, QueueOffset};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_util::text::INPUT_LOG;

/// The producer group in requests that need one.
pub(crate) const PRODUCER_GROUP: &str = "rmq-toolkit";
/// Pause before a failed request is repeated.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// A handle to the masters of a cluster. Clones share the connections.
#[derive(Clone)]
pub struct ClusterHandle {
    pub admin: Admin,
    /// `None` for all clusters of the name servers.
    cluster: Option<ClusterName>,
    /// The retry timeout: how long a request to a failing broker is retried.
    pub patience: Duration,
    /// Whether the handle shows only the queues of the topics in [`Admin::about_topics`].
    pub(crate) is_behind_proxy: bool,
    masters: Arc<Mutex<KnownMasters>>,
}

#[derive(Default)]
struct KnownMasters {
    /// `None` while a broker has had no master.
    addresses: BTreeMap<BrokerName, Option<String>>,
    /// Brokers whose last request failed.
    failing: BTreeSet<BrokerName>,
    /// Brokers that the job does without, also if they return.
    left_out: Vec<BrokerName>,
}

/// Counts the time for which one operation has failed.
#[derive(Default)]
pub(crate) struct Attempts {
    first_failure: Option<Instant>,
}

impl ClusterHandle {
    /// Asks the name server for the registered brokers. Fails at once if there is no response or no broker. A job
    /// that needs the absent ones too connects through `coverage.rs`.
    pub async fn connect(
        admin: Admin,
        cluster: Option<ClusterName>,
        patience: Duration,
    ) -> Result<Self> {
        let handle =
            Self { admin, cluster, patience, is_behind_proxy: false, masters: Arc::default() };
        let known = handle.refresh().await?;
        if handle.brokers().is_empty() {
            let cluster = handle.cluster.as_deref().unwrap_or("DefaultCluster").to_owned();
            return Err(ClientError::NoCluster { cluster, known });
        }
        Ok(handle)
    }

    /// A handle to one broker, whose failed requests are not retried.
    pub fn of_broker(admin: Admin, broker: &BrokerAt) -> Self {
        let handle = Self {
            admin,
            cluster: None,
            patience: Duration::ZERO,
            is_behind_proxy: false,
            masters: Arc::default(),
        };
        handle.masters.lock().addresses.insert(broker.name.clone(), Some(broker.address.clone()));
        handle
    }

    /// The same masters for a caller that repeats failed requests itself.
    pub(crate) fn without_waiting(&self) -> Self {
        Self { patience: Duration::ZERO, ..self.clone() }
    }

    /// Updates the addresses of the masters. Returns the names of all clusters.
    pub(crate) async fn refresh(&self) -> Result<Vec<String>> {
        let view = self.admin.for_auxiliary_query().view().await?;
        let clusters = view.clusters();
        self.add(view.present_by_name());
        Ok(clusters.iter().map(ToString::to_string).collect())
    }

    /// Remembers those of `brokers` that belong to the cluster, and the addresses of their masters.
    pub(crate) fn add(&self, brokers: Vec<BrokerData>) {
        let mut masters = self.masters.lock();
        for broker in brokers {
            let name = &broker.broker_name;
            let is_in_cluster =
                self.cluster.as_ref().is_none_or(|cluster| *cluster == broker.cluster);
            if is_in_cluster && !masters.left_out.contains(name) {
                let address = masters.addresses.entry(name.clone()).or_default();
                *address = broker.master_addr().map(str::to_owned).or(address.take());
            }
        }
    }

    /// The address of a master that belongs to `other` too.
    pub async fn shared_master(&self, other: &Self) -> Option<String> {
        let others = other.master_addresses();
        for address in self.master_addresses() {
            if others.contains(&address) && !self.is_other_server(other, &address).await {
                return Some(address);
            }
        }
        None
    }

    fn master_addresses(&self) -> Vec<String> {
        self.masters.lock().addresses.values().flatten().cloned().collect()
    }

    /// Whether `address` is known to be another broker for `other`. Private networks can use the same
    /// addresses, but two proxies can also lead into one network. The start times tell these cases apart.
    async fn is_other_server(&self, other: &Self, address: &str) -> bool {
        if self.admin.dialer().proxy_for(address) == other.admin.dialer().proxy_for(address) {
            return false;
        }
        let start_time = async |cluster: &Self| {
            cluster.admin.broker_runtime(address, None).await.ok()?.remove("bootTimestamp")
        };
        match (start_time(self).await, start_time(other).await) {
            (Some(first), Some(second)) => first != second,
            _ => false,
        }
    }

    pub(crate) fn leave_out(&self, broker: &BrokerName) {
        let mut masters = self.masters.lock();
        masters.addresses.remove(broker);
        masters.left_out.push(broker.clone());
    }

    /// The brokers whose part the result lacks.
    pub fn left_out(&self) -> Vec<BrokerName> {
        self.masters.lock().left_out.clone()
    }

    /// The names of the brokers, sorted.
    pub fn brokers(&self) -> Vec<BrokerName> {
        self.masters.lock().addresses.keys().cloned().collect()
    }

    /// The last known address of the master of `broker`.
    pub fn address(&self, broker: &BrokerName) -> Result<String> {
        let address = self.masters.lock().addresses.get(broker).cloned().flatten();
        address.ok_or_else(|| ClientError::NoBroker { broker: broker.clone() })
    }

    /// Runs `operation` with the address of `broker` until it succeeds, fails for a lasting reason,
    /// or has failed for too long. The operation must be safe to repeat.
    pub(crate) async fn with_retry<T, F: Future<Output = Result<T>>>(
        &self,
        broker: &BrokerName,
        operation: impl Fn(String) -> F,
    ) -> Result<T> {
        let mut attempts = Attempts::default();
        loop {
            let error = match self.address(broker).map(&operation) {
                Ok(attempt) => match attempt.await {
                    Ok(value) => {
                        self.record_success(broker);
                        return Ok(value);
                    }
                    Err(error) => error,
                },
                Err(error) => error,
            };
            self.wait_after(broker, error, &mut attempts).await?;
        }
    }

    /// Like [`ClusterHandle::with_retry`], for a request to the name servers.
    pub(crate) async fn with_name_server_retry<T, F: Future<Output = Result<T>>>(
        &self,
        operation: impl Fn() -> F,
    ) -> Result<T> {
        let began = Instant::now();
        loop {
            match operation().await {
                Err(error) if is_temporary(&error) && began.elapsed() < self.patience => {
                    if began.elapsed() < RETRY_PAUSE {
                        tracing::warn!(target: INPUT_LOG, %error, "waiting for a name server");
                    }
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                outcome => return outcome,
            }
        }
    }

    /// Records that `broker` works.
    pub(crate) fn record_success(&self, broker: &BrokerName) {
        if self.masters.lock().failing.remove(broker) {
            tracing::warn!(target: INPUT_LOG, %broker, "the broker works again");
        }
    }

    /// Waits until the next attempt. Returns `error` if there will be none.
    pub(crate) async fn wait_after(
        &self,
        broker: &BrokerName,
        error: ClientError,
        attempts: &mut Attempts,
    ) -> Result<()> {
        let since = *attempts.first_failure.get_or_insert_with(Instant::now);
        if !is_temporary(&error) {
            return Err(error);
        }

        if self.masters.lock().failing.insert(broker.clone()) {
            tracing::warn!(target: INPUT_LOG, %broker, %error, "waiting for the broker");
        }
        if since.elapsed() >= self.patience {
            return Err(error);
        }

        tokio::time::sleep(RETRY_PAUSE).await;
        // Without a name server, the known address is tried again.
        drop(self.refresh().await);
        Ok(())
    }

    /// Sends a request that is safe to repeat. A response code other than success is an error.
    pub(crate) async fn ask(&self, broker: &BrokerName, request: &Request) -> Result<Frame> {
        let session = self.admin.session();
        self.with_retry(broker, |at| async move { session.ask(&at, Some(broker), request).await })
            .await
    }

    pub(crate) async fn abilities(&self, broker: &BrokerName) -> Result<Abilities> {
        self.with_retry(broker, |address| async move { self.admin.abilities(&address).await }).await
    }

    /// Like [`ClusterHandle::ask`], and decodes the body of the response.
    pub(crate) async fn body<B: Body>(&self, broker: &BrokerName, request: &Request) -> Result<B> {
        let response = self.ask(broker, request).await?;
        B::decode(response.body()).map_err(unreadable_body(request.code, broker))
    }

    /// Returns the offset of the first message of `queue`, and that after the last one.
    pub(crate) async fn ends(&self, queue: &MessageQueue) -> Result<(QueueOffset, QueueOffset)> {
        let header = TopicQueueHeader { topic: queue.topic.clone(), queue_id: queue.queue_id };
        let request_offset = async |code| {
            let response =
                self.ask(&queue.broker_name, &Request::with_header(code, &header)).await?;
            let offsets: OffsetResponseHeader =
                response.header().map_err(unreadable(code, &queue.broker_name))?;
            Ok::<_, ClientError>(offsets.offset.unwrap_or_default().max(QueueOffset(0)))
        };
        let (min, max) = tokio::join!(
            request_offset(RequestCode::GetMinOffset),
            request_offset(RequestCode::GetMaxOffset)
        );
        let min = min?;
        Ok((min, max?.max(min)))
    }
}

/// Whether a restart, a failover or less load can end `error`.
pub fn is_temporary(error: &ClientError) -> bool {
    let is_busy = matches!(
        error.response_code(),
        Some(ResponseCode::SystemBusy | ResponseCode::ServiceNotAvailable)
    );
    is_busy
        || error.is_unreachable()
        || matches!(error, ClientError::NoBroker { .. } | ClientError::Stalled { .. })
        || is_status_of_starting_broker(error)
}

/// A broker of Apache throws this exception until it has taken the first sample of its rates,
/// about a second after its start.
fn is_status_of_starting_broker(error: &ClientError) -> bool {
    let ClientError::Broker { request, code: ResponseCode::SystemError, remark, .. } = error else {
        return false;
    };
    *request == RequestCode::GetBrokerRuntimeInfo
        && remark.starts_with("java.util.NoSuchElementException")
}

#[cfg(test)]
mod tests {
    use super::{ClientError, RequestCode, ResponseCode, is_temporary};

    fn system_error(request: RequestCode, remark: &str) -> ClientError {
        ClientError::Broker {
            request,
            code: ResponseCode::SystemError,
            remark: remark.to_owned(),
            broker: None,
            address: String::new(),
        }
    }

    #[test]
    fn a_broker_of_apache_that_has_just_started_is_waited_for() {
        let no_sample = "java.util.NoSuchElementException, java.util.LinkedList.getLast";
        let status = RequestCode::GetBrokerRuntimeInfo;

        assert!(is_temporary(&system_error(status, no_sample)));
        assert!(!is_temporary(&system_error(status, "java.lang.NullPointerException")));
        assert!(!is_temporary(&system_error(RequestCode::SendMessageV2, no_sample)));
    }
}

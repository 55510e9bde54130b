//! Operations on a running cluster. Each operation returns a view: a plain struct that a command
//! can print.
//!
//! Requests to several servers are sent in parallel, each with the call timeout. If a server fails,
//! its row in the result contains the [`outcome::Failure`]. The rows of the other servers are
//! complete.
//!
//! This is an internal crate of rmq, and any release can change its items. Programs use the crate
//! `rmq`. It may use `rmq-client` and the crates that the client uses, but no server and no store.

pub mod access;
pub mod broker;
pub(crate) mod change;
pub mod cluster;
pub mod events;
pub mod export;
pub mod faults;
pub mod groups;
pub mod health;
pub mod members;
pub mod messages;
pub mod namesrv;
pub mod servers;
pub mod toolkit;
pub mod topics;
pub mod traffic;
pub mod view;

#[cfg(test)]
#[path = "../../../tests/support/isolation.rs"]
mod isolation;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::task::JoinSet;

use self::groups::proxy_members::RecentProxyMembers;
use self::servers::pages::Paging;
pub use self::servers::result_summary::{Gap, GapLog, ResultRow, ResultSummary};
use rmq_client::error::{Result, unreadable_body};
use rmq_client::session::Session;
use rmq_client::session::abilities::Abilities;
use rmq_client::session::config::{ClientConfig, NamesrvAddrs};
use rmq_client::session::merged_responses::Merge;
use rmq_protocol::bodies::Body;
use rmq_protocol::frame::Request;
use rmq_protocol::names::{BrokerName, TopicName};
use rmq_remoting::dial::Dialer;

/// Default time to wait for a response, as in Apache's admin client (`DefaultMQAdminExt`).
pub const ADMIN_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of items that [`for_all`] handles at the same time.
const MAX_AT_ONCE: usize = 32;
/// Maximum number of items that [`for_many`] handles at the same time.
const MANY_AT_ONCE: usize = 256;

/// Client for the administration of the cluster behind some name servers. It joins no group and has
/// no background tasks.
///
/// No method ignores an absent master. A change has an [`Outcome`](servers::outcome::Outcome) for each
/// broker, and that of an absent master is a failure. A query either names the brokers that it lacks
/// in its result, or fails with [`ClientError::Incomplete`](rmq_client::error::ClientError::Incomplete).
#[derive(Clone)]
pub struct Admin {
    session: Arc<Session>,
    /// Collects what the results of a command lack. Without it, gaps are logged.
    gaps: Option<GapLog>,
    /// Set for an auxiliary query, whose gaps are collected separately.
    auxiliary_gaps: Option<GapLog>,
    /// The topics that a command names. Through a proxy, their routes are the only way to find brokers.
    named_topics: Arc<[TopicName]>,
    /// The number of masters that the user expects behind the name servers.
    expected_masters: Option<usize>,
    /// Whether results are those of Apache's tool, without what further requests could add.
    is_like_mqadmin: bool,
    /// Whether a lag stays as Apache's brokers report it, without the requests that would correct it.
    keeps_reported_lag: bool,
    /// Whether the status of groups stays unknown where it needs the whole table of a broker.
    skips_group_tables: bool,
    proxy_members: Arc<RecentProxyMembers>,
}

impl Admin {
    /// Creates a client with Apache's timeout of 5 s for each response.
    pub fn new(namesrv: NamesrvAddrs) -> Self {
        Self::with_config(ClientConfig {
            call_timeout: ADMIN_TIMEOUT,
            ..ClientConfig::new(namesrv)
        })
    }

    /// Creates a client with other settings.
    pub fn with_config(config: ClientConfig) -> Self {
        let session = Session::new(config);
        // A change must not miss the brokers of a slow name server.
        session.namesrv.set_awaits_all(true);
        session.client.wait_while_receiving();
        Self::on_session(session)
    }

    /// For a client that changes nothing. It waits only briefly for further name servers.
    #[doc(hidden)]
    pub fn for_queries_only(self) -> Self {
        self.session.namesrv.set_awaits_all(false);
        self
    }

    /// The same client, whose results are those of Apache's tool.
    #[doc(hidden)]
    pub fn like_mqadmin(self) -> Self {
        Self { is_like_mqadmin: true, ..self.without_group_tables() }
    }

    /// The same client for a caller that uses no lag, or shows the lag as Apache's tool does.
    #[doc(hidden)]
    pub fn with_reported_lag(&self) -> Self {
        Self { keeps_reported_lag: true, ..self.clone() }
    }

    /// The same client for a query that is repeated often, and does not need the status of a group.
    #[doc(hidden)]
    pub fn without_group_tables(self) -> Self {
        Self { skips_group_tables: true, ..self }
    }

    /// The same client, for which a master is absent while fewer than `masters` are known.
    #[doc(hidden)]
    pub fn expecting(self, masters: Option<usize>) -> Self {
        Self { expected_masters: masters, ..self }
    }

    /// Creates a client that shares the connections and routes of a consumer.
    #[doc(hidden)]
    pub fn on_session(session: Arc<Session>) -> Self {
        Self {
            session,
            gaps: None,
            auxiliary_gaps: None,
            named_topics: Arc::default(),
            expected_masters: None,
            is_like_mqadmin: false,
            keeps_reported_lag: false,
            skips_group_tables: false,
            proxy_members: Arc::default(),
        }
    }

    /// Returns the underlying session, for requests about single queues.
    #[doc(hidden)]
    pub fn session(&self) -> &Arc<Session> {
        &self.session
    }

    /// How this client reaches the servers.
    #[doc(hidden)]
    pub fn dialer(&self) -> &Dialer {
        self.session.client.dialer()
    }

    /// Closes the connections.
    pub async fn shutdown(self) {
        self.session.client.close().await;
    }

    /// Sends a request to all name servers, and merges the bodies of their responses.
    async fn body_of_name_servers<B: Merge>(&self, request: &Request) -> Result<B> {
        Box::pin(self.session.namesrv.call_all(request)).await?.body()
    }

    /// Sends a request to a broker, and decodes the body of the response.
    async fn body_of<B: Body>(
        &self,
        address: &str,
        broker: Option<&BrokerName>,
        request: &Request,
        timeout: Duration,
    ) -> Result<B> {
        let body = Box::pin(self.whole_body(address, broker, request, timeout)).await?;
        B::decode(&body).map_err(unreadable_body(request.code, address))
    }

    fn whole_body<'a>(
        &'a self,
        address: &'a str,
        broker: Option<&'a BrokerName>,
        request: &'a Request,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Bytes>> {
        Box::pin(async move {
            if let Some(paging) = Paging::of(request.code)
                && self.session.config.credentials.is_some()
                && self.abilities(address).await?.lists_in_pages()
            {
                return self.joined_pages(address, paging, timeout).await;
            }
            Ok(self.session.ask_within(address, broker, request, timeout).await?.body_bytes())
        })
    }

    /// What the broker at `address` can do.
    #[doc(hidden)]
    pub async fn abilities(&self, address: &str) -> Result<Abilities> {
        self.session.abilities(address).await
    }

    fn timeout(&self) -> Duration {
        self.session.config.call_timeout
    }
}

/// Runs `work` for every item, at most [`MAX_AT_ONCE`] at a time, and returns the results in the
/// order of the items. A panic of `work` continues in the caller.
pub async fn for_all<I, T, W, F>(items: impl IntoIterator<Item = I>, work: W) -> Vec<T>
where
    T: Send + 'static,
    W: Fn(I) -> F,
    F: Future<Output = T> + Send + 'static,
{
    run_up_to(MAX_AT_ONCE, items, work).await
}

/// Like [`for_all`], with [`MANY_AT_ONCE`] items at a time. For queries that cost a server little, and
/// have short responses.
pub async fn for_many<I, T, W, F>(items: impl IntoIterator<Item = I>, work: W) -> Vec<T>
where
    T: Send + 'static,
    W: Fn(I) -> F,
    F: Future<Output = T> + Send + 'static,
{
    run_up_to(MANY_AT_ONCE, items, work).await
}

/// Runs `work` for every item, each in its own task, at most `at_once` at a time. Returns the
/// results in the order of the items.
async fn run_up_to<I, T, W, F>(
    at_once: usize,
    items: impl IntoIterator<Item = I>,
    work: W,
) -> Vec<T>
where
    T: Send + 'static,
    W: Fn(I) -> F,
    F: Future<Output = T> + Send + 'static,
{
    let mut running = JoinSet::new();
    let mut results = Vec::new();
    for item in items {
        if running.len() >= at_once {
            join_next(&mut running).await;
        }

        let work = work(item);
        let result = Arc::new(Mutex::new(None));
        results.push(result.clone());
        // All tasks have the same type, so that their code is compiled once.
        let task: BoxFuture<'static, ()> = Box::pin(async move {
            let value = work.await;
            *result.lock() = Some(value);
        });
        running.spawn(task);
    }

    while !running.is_empty() {
        join_next(&mut running).await;
    }
    results.iter().filter_map(|result| result.lock().take()).collect()
}

async fn join_next(running: &mut JoinSet<()>) {
    if let Some(Err(error)) = running.join_next().await {
        match error.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            // The runtime is shutting down, and drops the caller too.
            Err(_) => std::future::pending().await,
        }
    }
}

#[cfg(test)]
mod tests {
    #[tokio::test]
    #[should_panic = "the second"]
    async fn a_panic_of_a_task_reaches_the_caller() {
        super::for_all(1..4, |number| async move { assert!(number != 2, "the second") }).await;
    }
}

//! Takes a call to the master that owns its queue.
//!
//! The clients were written for a proxy: they send a call to any address that they know, and the call
//! names the broker. While that broker has no master, the call waits. If the connection to the master
//! breaks, the call is repeated, so a message can be stored twice.

pub mod paths;
pub mod placement;
pub mod rule;

use std::future::pending;
use std::time::{Duration, Instant};

use futures_util::TryFutureExt;
use futures_util::future::BoxFuture;
use hyper::HeaderMap;
use prost::Message;
use tokio::sync::watch;

use super::caller::Call;
use super::status::{Answer, status};
use crate::engine::broker::Broker;
use crate::engine::broker::parts::failover::{GroupPlace, Master};
use crate::engine::protocol::grpc::calls::StatusResponse;
use crate::engine::protocol::grpc::shared::{Code, Status};
use crate::engine::remoting::passing::link::Link;
use crate::engine::util::generics::{join_all, spawn};

/// Most brokers that pass one call on. Brokers can disagree about the master for a moment.
const MAX_HOPS: u8 = 4;
/// How long a call without a deadline waits for a master.
const PATIENCE: Duration = Duration::from_secs(5);
/// Shortest and longest pause between two attempts.
const PAUSE: (Duration, Duration) = (Duration::from_millis(2), Duration::from_millis(200));
/// Age from which a route is fetched again if it does not lead to the broker.
const DOUBTFUL: Duration = Duration::from_millis(500);

/// A call as it is passed on.
pub struct Passed<'a, Q> {
    pub name: &'static str,
    pub request: &'a Q,
    pub topic: &'a str,
    /// Name of the broker that the call is for. If the topic has no such broker, it is this one.
    pub broker: &'a str,
}

/// Runs `here` if this broker is the master that the call is for. Otherwise passes the call on. Returns
/// the parts of the answer.
pub async fn serve<Q: Message + Clone + 'static, A: Answer, F>(
    call: &Call,
    passed: Passed<'_, Q>,
    here: impl Fn() -> F,
) -> Result<Vec<A>, Status>
where
    F: Future<Output = Result<Vec<A>, Status>>,
{
    let has_code = |parts: &[A], code: Code| {
        parts.first().and_then(A::status).is_some_and(|status| status.code == i32::from(code))
    };
    let mut search = Search::new(call, passed.topic, passed.broker);
    loop {
        match search.next().await? {
            None => match here().await {
                Ok(parts) if has_code(&parts, Code::Ok) => return Ok(parts),
                result if is_master(&call.broker) => return result,
                _ => search.problem = "this broker is no longer the master".to_owned(),
            },
            Some(link) => {
                let calling = link.call(passed.name, search.headers(), passed.request.clone());
                match search.unless_replaced(Box::pin(calling)).await {
                    Some(Ok(parts)) if !has_code(&parts, Code::ProxyTimeout) => return Ok(parts),
                    Some(Err(error)) => search.problem = error.message().to_owned(),
                    _ => search.problem = "the master does not answer".to_owned(),
                }
            }
        }
    }
}

/// Like [`serve`] for a call whose answer has one part.
pub async fn serve_unary<Q: Message + Clone + 'static, A: Answer, F>(
    call: &Call,
    passed: Passed<'_, Q>,
    here: impl Fn() -> F,
) -> Result<A, Status>
where
    F: Future<Output = Result<A, Status>>,
{
    let mut parts = serve(call, passed, || here().map_ok(|answer| vec![answer])).await?;
    parts.pop().ok_or_else(|| status(Code::InternalServerError, "the master has sent no answer"))
}

/// Sends a copy of a heartbeat or a goodbye to the master of this broker, and to every broker that has
/// served calls of the client through this one. Does not wait for their answers.
pub fn repeat<Q: Message + Clone + 'static>(call: Call, name: &'static str, request: Q) {
    if is_master(&call.broker) {
        call.session.links.remove(&call.broker.settings().broker_name);
        if call.session.links.all().is_empty() {
            return;
        }
    }
    spawn(async move {
        link_to_master(&call).await;
        let links = if call.origin.hops < MAX_HOPS { call.session.links.all() } else { Vec::new() };
        let calls = links.iter().map(|link| {
            link.call::<Q, StatusResponse>(name, call.headers_for_next(), request.clone())
        });
        // The next heartbeat tries again, and the session of a silent client expires.
        drop(tokio::time::timeout(PATIENCE, join_all(calls)).await);
    });
}

/// If this broker is a slave, connects the client with its master.
pub async fn link_to_master(call: &Call) {
    let call = Call { deadline: None, ..call.clone() };
    if let Err(refusal) = Search::new(&call, "", "").next().await {
        tracing::debug!(client = %call.session.client, refusal.message, "not known to the master");
    }
}

/// Whether `broker` stores messages and delivers them now.
fn is_master(broker: &Broker) -> bool {
    let serves =
        |group: &GroupPlace| *broker.pops.is_ready.borrow() && !group.is_leader_changing(false);
    !broker.settings().is_slave() && broker.group.get().is_none_or(serves)
}

/// The attempts to reach the master of a broker.
struct Search<'a> {
    call: &'a Call,
    topic: &'a str,
    /// The name of the broker; `None` for that of this one.
    other: Option<&'a str>,
    deadline: Instant,
    attempts: u32,
    /// In a group: the master as the last attempt has seen it.
    master: Option<watch::Receiver<Master>>,
    /// Why the last attempt has failed.
    problem: String,
}

impl<'a> Search<'a> {
    fn new(call: &'a Call, topic: &'a str, broker: &'a str) -> Self {
        let is_other = !broker.is_empty() && broker != call.broker.settings().broker_name;
        let deadline = call.deadline.unwrap_or_else(|| Instant::now() + PATIENCE);
        let (other, problem) = (is_other.then_some(broker), String::new());
        Self { call, topic, other, deadline, attempts: 0, master: None, problem }
    }

    /// The link for the next attempt; `None` if this broker is the master.
    async fn next(&mut self) -> Result<Option<Link>, Status> {
        let Call { broker, session, origin, .. } = self.call;
        loop {
            self.pause().await?;
            let address = match self.other {
                Some(name) => Box::pin(self.address_of(name)).await,
                None => None,
            };
            if address.is_none() {
                self.other = None;
                if is_master(broker) {
                    return Ok(None);
                }
            }
            if origin.hops >= MAX_HOPS {
                return Err(status(Code::ProxyTimeout, "the brokers disagree about the master"));
            }
            let Some(address) = address.or_else(|| self.own_master()) else {
                self.problem = "no master is known".to_owned();
                continue;
            };
            let name =
                self.other.map_or_else(|| broker.settings().broker_name.clone(), str::to_owned);
            let opening = Box::pin(session.links.to(&name, &address, broker.registration.tls()));
            match self.unless_replaced(opening).await {
                Some(Ok(link)) => return Ok(Some(link)),
                Some(Err(error)) => self.problem = format!("{address}: {error}"),
                None => self.problem = format!("{address} does not answer"),
            }
        }
    }

    /// Waits before each attempt but the first one. Fails at the deadline.
    async fn pause(&mut self) -> Result<(), Status> {
        self.attempts += 1;
        if self.attempts == 1 {
            return Ok(());
        }
        let pause = (PAUSE.0 * (self.attempts - 1)).min(PAUSE.1);
        if Instant::now() + pause >= self.deadline {
            let reason = format!("the master of the broker cannot be reached: {}", self.problem);
            return Err(status(Code::ProxyTimeout, reason));
        }
        match &mut self.master {
            Some(master) => drop(tokio::time::timeout(pause, master.changed()).await),
            None => tokio::time::sleep(pause).await,
        }
        Ok(())
    }

    /// An address of another broker: first that of its master, then those of its slaves in turn.
    async fn address_of(&self, name: &str) -> Option<String> {
        let announcer = self.call.broker.announcer();
        let mut route = announcer.known_route(self.topic, None).await.ok()?;
        if self.attempts > 1 || route.as_ref().is_none_or(|route| route.broker(name).is_none()) {
            route = announcer.known_route(self.topic, Some(DOUBTFUL)).await.ok()?;
        }
        let route = route?;
        let address = route.broker(name)?.address_for(self.attempts as usize - 1)?;
        let (others, port) =
            (&announcer.registration.others, announcer.config.in_use().grpc_server_port);
        Some(Box::pin(others.grpc_address(&route, address, port)).await)
    }

    fn own_master(&mut self) -> Option<String> {
        let broker = &self.call.broker;
        let Some(group) = broker.group.get() else {
            return broker.registration.master().borrow().clone();
        };
        let master = self.master.get_or_insert_with(|| group.master.subscribe());
        master.borrow_and_update().address().map(str::to_owned)
    }

    /// Waits for `work`. Returns `None` at the deadline, or if the group has replaced a leader that does
    /// not answer. After a planned change, the former leader still answers.
    async fn unless_replaced<T>(&mut self, work: BoxFuture<'_, T>) -> Option<T> {
        let (group, master) = (self.call.broker.group.get(), self.master.clone());
        let replaced = async {
            let Some((group, mut master)) = group.zip(master) else { return pending().await };
            while master.changed().await.is_ok() && group.member.transferred_term().is_some() {}
        };
        tokio::select! {
            done = work => Some(done),
            () = replaced => None,
            () = tokio::time::sleep_until(self.deadline.into()) => None,
        }
    }

    /// The headers of the call, with the time that is left.
    fn headers(&self) -> HeaderMap {
        let mut headers = self.call.headers_for_next();
        let left = self.deadline.saturating_duration_since(Instant::now()).as_millis();
        // The header has at most 8 digits.
        if let Ok(timeout) = format!("{}m", left.min(99_999_999)).parse() {
            headers.insert("grpc-timeout", timeout);
        }
        headers
    }
}

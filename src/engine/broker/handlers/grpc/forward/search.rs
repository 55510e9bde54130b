//! Finds the master for a call, attempt by attempt.

use std::future::pending;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use hyper::HeaderMap;
use rand::seq::IndexedRandom;
use tokio::sync::watch;

use crate::Broker;
use crate::handlers::grpc::caller::Call;
use crate::handlers::grpc::status::status;
use crate::state::failover::{GroupPlace, Master};
use rmq_protocol::bodies::route::{BrokerData, TopicRouteData};
use rmq_protocol::grpc::shared::{Code, Status};
use rmq_remoting::forwarding::deadline::set_deadline;
use rmq_remoting::forwarding::link::Link;
use rmq_remoting::forwarding::liveness::{Liveness, NodeAddress};
use rmq_remoting::forwarding::origin::MAX_HOPS;

/// How long a call without a deadline waits for a master.
pub const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5);
/// Shortest and longest pause between two attempts.
const MIN_PAUSE: Duration = Duration::from_millis(2);
const MAX_PAUSE: Duration = Duration::from_millis(200);
/// Age from which a route is fetched again if it does not lead to the broker.
const REFETCH_AGE: Duration = Duration::from_millis(500);

/// The master that a call is for. If the topic has no such broker, the master of this broker gets the call.
#[derive(Clone, Copy)]
pub enum Target<'a> {
    Named(&'a str),
    OwnMaster,
    /// The master of this broker while it responds, or else another master with this permission for the topic.
    AnyMaster(i32),
    /// Another master with this permission for the topic.
    OtherMaster(i32),
}

/// The node that gets one attempt.
struct NextHop {
    broker: String,
    node: NodeAddress,
}

/// Whether `broker` stores messages and delivers them now.
pub fn is_master(broker: &Broker) -> bool {
    let serves =
        |group: &GroupPlace| *broker.pops.is_ready.borrow() && !group.is_leader_changing(false);
    !broker.config().is_slave() && broker.group.get().is_none_or(serves)
}

/// The attempts to reach the master of a broker.
pub struct Search<'a> {
    call: &'a Call,
    topic: &'a str,
    target: Target<'a>,
    deadline: Instant,
    /// How long after the deadline a running attempt may still get its response.
    pub grace: Duration,
    attempts: u32,
    /// In a group: the master as the last attempt has seen it.
    master: Option<watch::Receiver<Master>>,
    /// The node of the last attempt.
    node: NodeAddress,
    /// Why the last attempt has failed.
    pub problem: String,
}

impl<'a> Search<'a> {
    pub fn new(call: &'a Call, topic: &'a str, target: Target<'a>) -> Self {
        let target = match target {
            Target::Named(name) if name.is_empty() || name == call.broker.config().broker_name => {
                Target::OwnMaster
            }
            Target::AnyMaster(_) if call.origin.is_placed => Target::OwnMaster,
            target => target,
        };
        let deadline = call.deadline.unwrap_or_else(|| Instant::now() + DEFAULT_TIMEOUT);
        Self {
            call,
            topic,
            target,
            deadline,
            grace: Duration::ZERO,
            attempts: 0,
            master: None,
            node: NodeAddress::default(),
            problem: String::new(),
        }
    }

    /// The link for the next attempt; `None` if this broker is the master. Fails at the deadline,
    /// and if the call was already forwarded [`MAX_HOPS`] times.
    pub async fn next(&mut self) -> Result<Option<Link>, Status> {
        let Call { broker, session, origin, .. } = self.call;
        loop {
            self.pause().await?;

            let target = self.target;
            let other = match target {
                Target::Named(name) => Box::pin(self.named(name)).await,
                Target::OtherMaster(permission) => Box::pin(self.other_master(permission)).await,
                Target::AnyMaster(permission) if !is_master(broker) && self.needs_substitute() => {
                    Box::pin(self.substitute(permission)).await
                }
                Target::AnyMaster(_) | Target::OwnMaster => None,
            };

            if other.is_none() && is_master(broker) {
                return Ok(None);
            }
            if origin.hops >= MAX_HOPS {
                return Err(status(Code::ProxyTimeout, "the brokers disagree about the master"));
            }

            // `own_master` sets the field again if this attempt goes to the leader of this broker's
            // group.
            self.master = None;
            let Some(hop) = other.or_else(|| self.own_master()) else {
                self.problem = "no master is known".to_owned();
                continue;
            };

            self.node = hop.node.clone();
            let opening = session.links.to(&hop.broker, &hop.node.grpc, broker.registration.tls());
            match self.unless_replaced(Box::pin(opening)).await {
                Some(Ok(link)) => return Ok(Some(link)),
                Some(Err(error)) => self.problem = format!("{}: {error}", hop.node.grpc),
                None => self.problem = format!("{} does not answer", hop.node.grpc),
            }
        }
    }

    /// Waits before each attempt but the first one. Fails at the deadline.
    async fn pause(&mut self) -> Result<(), Status> {
        self.attempts += 1;
        if self.attempts == 1 {
            return Ok(());
        }
        let pause = (MIN_PAUSE * (self.attempts - 1)).min(MAX_PAUSE);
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

    fn liveness(&self) -> &'a Liveness {
        &self.call.broker.registration.others.liveness
    }

    async fn route(&self, wants_fresh: bool) -> Option<Arc<TopicRouteData>> {
        let max_age = wants_fresh.then_some(REFETCH_AGE);
        self.call.broker.announcer().known_route(self.topic, max_age).await.ok()?
    }

    /// First the master of the broker `name`, then its slaves in turn.
    async fn named(&self, name: &str) -> Option<NextHop> {
        let mut route = self.route(self.attempts > 1).await;
        if route.as_ref().is_none_or(|route| route.broker(name).is_none()) {
            route = self.route(true).await;
        }
        let route = route?;
        self.hop_to(&route, route.broker(name)?, self.attempts as usize - 1).await
    }

    /// Whether this attempt should avoid the master of this broker. After failures, every second attempt does.
    fn needs_substitute(&mut self) -> bool {
        let may_respond = self
            .own_master()
            .is_some_and(|master| self.liveness().may_respond(&master.node.in_routes));
        !may_respond || self.attempts.is_multiple_of(2)
    }

    /// Another master that may be reachable.
    async fn substitute(&self, permission: i32) -> Option<NextHop> {
        let route = self.route(self.attempts > 2).await?;
        let other = self.liveness().any_master(
            &route,
            permission,
            &self.call.broker.config().broker_name,
        )?;
        self.hop_to(&route, other, 0).await
    }

    /// Another master. If none is reachable and this broker is not in the route, a member of any other broker.
    async fn other_master(&self, permission: i32) -> Option<NextHop> {
        if let Some(hop) = self.substitute(permission).await {
            return Some(hop);
        }
        let route = self.route(true).await?;
        if route.broker(&self.call.broker.config().broker_name).is_some() {
            return None;
        }
        let allowed =
            Vec::from_iter(route.queue_datas.iter().filter(|queues| queues.perm & permission != 0));
        let chosen = allowed.choose(&mut rand::rng())?;
        self.named(&chosen.broker_name).await
    }

    async fn hop_to(
        &self,
        route: &TopicRouteData,
        broker: &BrokerData,
        failed: usize,
    ) -> Option<NextHop> {
        let member = self.liveness().member_of(broker, failed)?;
        let config = Arc::clone(&self.call.broker.config());
        let address =
            self.call.broker.registration.others.grpc_address(route, member, &config).await;
        Some(NextHop {
            broker: broker.broker_name.to_string(),
            node: NodeAddress { in_routes: member.to_owned(), grpc: address },
        })
    }

    fn own_master(&mut self) -> Option<NextHop> {
        let broker = &self.call.broker;
        let node = match broker.group.get() {
            Some(group) => NodeAddress::of(
                self.master.insert(group.master.subscribe()).borrow_and_update().address()?,
            ),
            None => NodeAddress::of(broker.registration.master().borrow().as_deref()?),
        };
        Some(NextHop { broker: broker.config().broker_name.clone(), node })
    }

    /// Waits for `work`. Returns `None` at the deadline, if the node hangs, or if the group has replaced a
    /// leader that does not respond. After a planned change, the former leader still responds.
    pub async fn unless_replaced<T>(&mut self, work: BoxFuture<'_, T>) -> Option<T> {
        let group = self.call.broker.group.get();
        let master = self.master.clone();
        let replaced = async {
            let Some((group, mut master)) = group.zip(master) else { return pending().await };
            while master.changed().await.is_ok() && group.member.transferred_term().is_some() {}
        };
        tokio::select! {
            done = Box::pin(self.liveness().unless_hanging(&self.node, work)) => done,
            () = replaced => None,
            () = tokio::time::sleep_until((self.deadline + self.grace).into()) => None,
        }
    }

    /// The headers of the call, with the time that is left.
    pub fn headers(&self) -> HeaderMap {
        let mut headers = self.call.headers_for_next();
        set_deadline(&mut headers, self.deadline);
        headers
    }
}

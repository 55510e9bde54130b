//! Remembers the routes of topics, so that a call need not wait for a name server.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::engine::broker::Broker;
use crate::engine::broker::parts::registration::announcer::Announcer;
use crate::engine::protocol::bodies::route::TopicRouteData;
use crate::engine::protocol::name_rules::check_topic;
use crate::engine::protocol::names::TopicName;
use crate::engine::util::generics::spawn;

/// Age from which a route is fetched again in the background.
const FRESH: Duration = Duration::from_secs(5);
/// Age at which the route of a topic that nobody uses is forgotten.
const UNUSED: Duration = Duration::from_secs(120);
/// Longest wait for the name servers.
const PATIENCE: Duration = Duration::from_secs(1);
/// Most topics that are remembered.
const MAX_TOPICS: usize = 100_000;

/// A route; `None` if no name server knew the topic.
pub type Route = Option<Arc<TopicRouteData>>;

/// The routes, each with the time at which it was last asked for at a name server.
#[derive(Clone, Default)]
pub struct Directory(Arc<Mutex<HashMap<TopicName, (Route, Instant)>>>);

impl Directory {
    /// The route of `topic`, which may be a few seconds old.
    pub async fn route(&self, broker: &Arc<Broker>, topic: &str) -> Route {
        match self.known(topic, FRESH) {
            None => self.fetch(broker.announcer(), topic).await,
            Some((route, false)) => route,
            Some((route, true)) => {
                let (this, broker, topic) = (self.clone(), broker.clone(), topic.to_owned());
                spawn(async move { drop(this.fetch(broker.announcer(), &topic).await) });
                route
            }
        }
    }

    /// The route of `topic`, fetched again if it is older than `age`.
    pub async fn recent_route(
        &self,
        announcer: Announcer<'_>,
        topic: &str,
        age: Duration,
    ) -> Route {
        match self.known(topic, age) {
            Some((route, false)) => route,
            _ => self.fetch(announcer, topic).await,
        }
    }

    /// The remembered route, and whether it is older than `age`, so that the caller must fetch it.
    fn known(&self, topic: &str, age: Duration) -> Option<(Route, bool)> {
        let mut routes = self.0.lock();
        let (route, asked) = routes.get_mut(topic)?;
        let is_old = asked.elapsed() > age;
        if is_old {
            *asked = Instant::now();
        }
        Some((route.clone(), is_old))
    }

    /// Asks the name servers. Without an answer, the previous route stays.
    async fn fetch(&self, announcer: Announcer<'_>, topic: &str) -> Route {
        check_topic(topic).ok()?;
        let fetched = tokio::time::timeout(PATIENCE, announcer.route(topic)).await;
        let fetched = fetched.ok().flatten().map(Arc::new);
        let mut routes = self.0.lock();
        let route = fetched.or_else(|| routes.get(topic)?.0.clone());
        if routes.len() < MAX_TOPICS || routes.contains_key(topic) {
            routes.insert(topic.into(), (route.clone(), Instant::now()));
        }
        route
    }

    /// Forgets the routes that were not used for a while before `now`.
    pub fn expire(&self, now: Instant) {
        self.0.lock().retain(|_, (_, asked)| now.saturating_duration_since(*asked) < UNUSED);
    }
}

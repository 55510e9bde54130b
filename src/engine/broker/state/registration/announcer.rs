//! Sends the topics of a broker to the name servers.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::runtime::Handle;
use tokio::task::{AbortHandle, JoinSet};

use super::name_lookup::NameLookup;
use super::name_server_list::NameServerList;
use super::{
    NameServer, RegisterError, Registration, accepted, knows_version, timeout_of,
    unregister_follower,
};
use crate::config::keys::BrokerConfig;
use crate::config::live::LiveConfig;
use crate::state::catalog::Topics;
use crate::state::catalog::settings::{Settings, Snapshot};
use crate::state::catalog::system_topics::{PERM_READ_WRITE, plain_topic};
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::data_version::DataVersion;
use rmq_protocol::bodies::lists::KvTable;
use rmq_protocol::bodies::topic_config::{PERM_WRITE, TopicConfig, TopicConfigTable};
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::headers::register::RegisterBrokerResponseHeader;
use rmq_protocol::names::dead_letter_topic;
use rmq_util::clock::TimestampMs;
use rmq_util::tasks::boxed;

/// Pause after a failed attempt at startup, when the name servers may still be starting.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
/// Pause after later failed attempts.
const LATER_PAUSE: Duration = Duration::from_secs(1);
/// Number of failed attempts, about 30 s, after which the longer pause applies.
const QUICK_ATTEMPTS: u32 = 300;
/// Limits of the pause between two registrations, in which changes are collected. Within these
/// limits the pause is [`PAUSE_FACTOR`] times as long as the last registration. This leaves most of
/// the time to other work if many topics are created on a broker that has many already.
const SHORTEST_GATHERING: Duration = Duration::from_millis(2);
const LONGEST_GATHERING: Duration = Duration::from_millis(500);
const PAUSE_FACTOR: u32 = 10;
/// Limits of `registerNameServerPeriod`, in ms.
const MIN_PERIOD_MS: i32 = 10_000;
const MAX_PERIOD_MS: i32 = 60_000;
/// Maximum time that a request which creates a topic waits for the name servers to register it.
const ROUTE_TIMEOUT: Duration = Duration::from_millis(200);
/// Time after startup in which a slave without a master registers again every [`FIRST_PAUSE`],
/// because the master may still be starting.
const MASTER_START: Duration = Duration::from_secs(10);
/// Pause between registrations of a slave that has no master after that time.
const MASTER_PAUSE: Duration = Duration::from_secs(1);
/// Number of topics from which a periodic registration leaves them out if the name server has them.
/// Name servers ignore the topics of a registration whose version they know.
const MANY_TOPICS: usize = 1000;

/// The registration of a broker, with the configuration and the topics that it registers.
#[derive(Clone, Copy)]
pub struct Announcer<'a> {
    pub registration: &'a Registration,
    pub config: &'a LiveConfig,
    pub topics: &'a Topics,
}

impl Announcer<'_> {
    /// Runs one task for each name server in the list, and follows changes of the list.
    /// `of` returns the announcer of `owner`.
    pub async fn run<O: Send + Sync + 'static>(owner: Arc<O>, of: fn(&O) -> Announcer<'_>) {
        let Announcer { registration, config, .. } = of(&owner);
        registration.runtime.get_or_init(Handle::current);
        // If this task is aborted, the set is dropped, which aborts all tasks in it.
        let mut tasks = JoinSet::new();
        let mut kept = HashMap::<String, AbortHandle>::new();
        let mut changes = config.changes();
        let configured = || {
            let looks_up = config.current().fetch_name_srv_addr_by_dns_lookup;
            NameLookup::new(NameServerList::of(&config.current()), looks_up)
        };
        let mut list = configured();

        loop {
            let addresses = tokio::select! {
                addresses = list.next() => addresses,
                Ok(()) = changes.changed() => {
                    list = configured();
                    continue;
                }
            };

            registration.take_list(&addresses);
            for (gone, task) in kept.extract_if(|kept, _| !addresses.contains(kept)) {
                task.abort();
                registration.client.disconnect(&gone).await;
            }
            for address in addresses.iter() {
                kept.entry(address.clone()).or_insert_with(|| {
                    let owner = owner.clone();
                    let address = address.clone();
                    tasks.spawn(boxed(async move { of(&owner).keep_registered(&address).await }))
                });
            }
        }
    }

    /// Keeps the broker registered with `server` until the task is aborted.
    async fn keep_registered(&self, server: &str) {
        let mut changes = self.registration.wake.subscribe();
        let mut quick_attempts = QUICK_ATTEMPTS;
        // The connection of the last registration, as long as nothing has changed since.
        let mut unchanged_on = None;
        let began = Instant::now();
        loop {
            changes.mark_unchanged();
            let started = Instant::now();
            let version = self.topics.version();
            let result = self.register(server, unchanged_on).await;
            unchanged_on = result.as_ref().ok().copied();
            let result = result.map(drop);

            let gathering =
                (started.elapsed() * PAUSE_FACTOR).clamp(SHORTEST_GATHERING, LONGEST_GATHERING);
            // Topics are only announced to name servers that know the broker.
            let lacks_topics =
                self.registration.record(server, &result) && self.topics.version() != version;

            let config = self.config.current();
            let wait = if result.is_ok() {
                quick_attempts = 0;
                let period = config.register_name_server_period.clamp(MIN_PERIOD_MS, MAX_PERIOD_MS);
                if lacks_topics {
                    gathering
                } else if !self.registration.lacks_master(&config) {
                    Duration::from_millis(period.unsigned_abs().into())
                } else if began.elapsed() < MASTER_START {
                    FIRST_PAUSE
                } else {
                    MASTER_PAUSE
                }
            } else {
                self.registration.drop_dead(server, &result).await;
                let pause = if quick_attempts > 0 { FIRST_PAUSE } else { LATER_PAUSE };
                quick_attempts = quick_attempts.saturating_sub(1);
                pause
            };

            let gathering = gathering.min(wait);
            tokio::time::sleep(gathering).await;
            let woken = tokio::time::timeout(wait - gathering, changes.changed()).await;
            if woken.is_ok() {
                unchanged_on = None;
            }
        }
    }

    /// Registers the broker, and returns the id of the connection. `unchanged_on` is that of the last
    /// registration. Topics are left out only on the same connection: a name server forgets them when
    /// the connection ends.
    async fn register(
        &self,
        server: &str,
        unchanged_on: Option<u64>,
    ) -> Result<u64, RegisterError> {
        let config = self.config.current();
        let timeout = timeout_of(&config);
        let connection = self.registration.client.connection(server, timeout).await?;
        let is_unchanged = unchanged_on == Some(connection.id());

        let complete = self.registration.with_server(server, |known| known.complete).flatten();
        let complete = if is_unchanged { complete } else { None };
        let version_for = |current| version_to_register(current, complete);
        let data_version = version_for(self.topics.version());
        // Whether the name server has all topics already. With `forceRegister`, the broker
        // registers anyway, but leaves a large table out.
        let has_topics = is_unchanged
            && (!config.force_register || self.topics.table().count() >= MANY_TOPICS)
            && knows_version(self.registration, &connection, &config, &data_version).await?;
        if has_topics && !config.force_register {
            return Ok(connection.id());
        }

        let table = if has_topics {
            TopicConfigTable { data_version, ..TopicConfigTable::default() }
        } else {
            let all = TopicConfig::to_file(&self.topics.snapshot());
            TopicConfigTable { data_version: version_for(all.data_version), ..all }
        };

        let registered = table.data_version;
        let request = self.register_request(&config, table);
        let response = connection.call(&request, timeout).await?;
        // A refusal can name the failover group that was recovered without this broker, so the
        // response is read before its code is checked.
        if let Some(pair) = self.registration.pair.get() {
            pair.record_group_in(&response, server);
        }
        let response = accepted(response)?;

        self.registration.with_server(server, |known| known.complete = Some(registered));
        if unchanged_on.is_none()
            && let Some(request) = unregister_follower(self.registration, &config)
        {
            connection.call(&self.registration.signed(request), timeout).await?;
        }
        if self.registration.is_first_known(server) {
            self.take_over(&config, &response);
        }
        Ok(connection.id())
    }

    fn register_request(&self, config: &BrokerConfig, mut table: TopicConfigTable) -> Request {
        if self.topics.keeps_producers_away() {
            for topic in table.topic_config_table.values_mut() {
                topic.perm &= !PERM_WRITE;
            }
        }
        self.registration.signed(self.registration.register_request(config, table))
    }

    /// Applies the response to a registration: the addresses of a slave's master, and which topics
    /// are ordered.
    fn take_over(&self, config: &BrokerConfig, response: &Frame) {
        if let Ok(reply) = response.header::<RegisterBrokerResponseHeader>()
            && config.is_slave()
        {
            self.registration.follow(config, reply);
        }
        if response.body().is_empty() {
            return;
        }
        match KvTable::decode(response.body()) {
            Ok(ordered) => self.topics.set_ordered(|topic| ordered.table.contains_key(topic)),
            Err(error) => tracing::warn!(%error, "the list of ordered topics is unreadable"),
        }
    }

    /// Registers new topics with all name servers that know this broker, so that clients find the
    /// routes as soon as this method returns. Waits no longer than `max_wait`. A name server that
    /// has not accepted the topics by then gets a full registration, and later calls do not wait for
    /// it until then. Blocks.
    pub fn announce(&self, topics: &Snapshot<TopicConfig>, max_wait: Duration) {
        // Before `run` has started, there is nothing to do: the first registration has all topics.
        let Some(runtime) = self.registration.runtime.get() else { return };
        if topics.entries.is_empty() {
            return;
        }

        let config = self.config.current();
        let mut part = TopicConfig::to_file(topics);
        part.data_version = version_of_part(topics.version);
        let request = Arc::new(self.register_request(&config, part));
        let timeout = timeout_of(&config);

        let (sender, accepted_by) = std::sync::mpsc::channel();
        let known = self.registration.status().into_iter().filter(|(_, knows)| *knows);
        let mut pending: BTreeSet<String> = known.map(|(server, _)| server).collect();
        for server in pending.clone() {
            let client = self.registration.client.clone();
            let request = request.clone();
            let sender = sender.clone();
            runtime.spawn(boxed(async move {
                let response = client.call(&server, &request, timeout).await;
                match response.map_err(RegisterError::from).and_then(accepted) {
                    // The caller may have stopped waiting.
                    Ok(_) => drop(sender.send(server)),
                    Err(error) => tracing::warn!(%server, %error, "a topic is not registered yet"),
                }
            }));
        }

        drop(sender);
        let until = Instant::now() + max_wait.min(timeout);
        while !pending.is_empty() {
            let left = until.saturating_duration_since(Instant::now());
            match accepted_by.recv_timeout(left) {
                Ok(server) => {
                    self.registration.with_server(&server, |known| known.add_part(topics.version));
                    pending.remove(&server);
                }
                Err(_) => break,
            }
        }

        for server in &pending {
            tracing::warn!(server, "a name server has not accepted new topics: it gets them later");
            self.registration.now_knows(server, false);
        }
        if !pending.is_empty() {
            self.registration.wake.wake();
        }
    }

    /// The settings of `topic`. If the topic does not exist, creates it with these values and
    /// registers it with the name servers, which blocks. `None` if it cannot be created.
    pub fn create(&self, topic: &str, queues: i32, sys_flag: i32) -> Option<Arc<TopicConfig>> {
        if let Some(found) = self.topics.get(topic) {
            return Some(found);
        }
        let new =
            TopicConfig { topic_sys_flag: sys_flag, ..plain_topic(topic, queues, PERM_READ_WRITE) };
        self.create_all(vec![new]);
        self.topics.get(topic)
    }

    /// Creates the missing `topics`, with one write and one registration. Blocks.
    pub fn create_all(&self, topics: Vec<TopicConfig>) {
        self.announce(&self.topics.create_all(topics), ROUTE_TIMEOUT);
    }

    /// The dead-letter topic of `group`, which is created if it does not exist. Creating it blocks.
    pub fn dead_letters(&self, group: &str) -> Option<Arc<TopicConfig>> {
        self.create(&dead_letter_topic(group), 1, 0)
    }
}

impl NameServer {
    /// Records that the name server has accepted the topics whose change led to `version`.
    fn add_part(&mut self, version: DataVersion) {
        let has_all_before = |old: DataVersion| old.next().counter >= version.counter;
        if self.complete.is_some_and(has_all_before) {
            self.complete = Some(version_of_part(version));
        }
    }
}

/// The version under which the whole table with the version `current` is registered at a name server
/// whose topics were `complete` in some version.
///
/// A name server that has got every change in parts keeps the version of the last part. Another
/// version would make it read all topics again, which ends the effect of `wipeWritePerm`.
fn version_to_register(current: DataVersion, complete: Option<DataVersion>) -> DataVersion {
    complete.filter(|complete| *complete == version_of_part(current)).unwrap_or(current)
}

/// The version under which a part of the table with the version `whole` is registered.
///
/// A name server ignores the topics of a registration whose version it has seen last. If a part had
/// the version of the table, a name server that lacks an earlier topic would never get that topic.
fn version_of_part(whole: DataVersion) -> DataVersion {
    DataVersion { timestamp: TimestampMs(whole.timestamp.0.wrapping_sub(1)), ..whole }
}

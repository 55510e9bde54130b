//! Keeps the clusters, brokers and topics of a name server in tables, and records which brokers are
//! alive. This module does no I/O and reads no clock.
//!
//! Nothing is persisted: every broker registers again within 30 s. Invariants after every method:
//! - Every broker name has at least one address, and is in at least one cluster. Clusters contain
//!   no other names.
//! - Every topic has queues on at least one broker, and only on brokers that are registered.
//! - The generation, a counter, grows with every change that clients can see.
//!
//! The maps are sorted, because clients treat a route as changed even if only its order differs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use super::claims::{Claim, shared_names};
use rmq_protocol::bodies::data_version::DataVersion;
use rmq_protocol::bodies::lists::TopicList;
use rmq_protocol::bodies::route::{BrokerData, ClusterInfo, MASTER_ID, QueueData, TopicRouteData};
use rmq_protocol::bodies::snapshots::SharedName;
use rmq_protocol::bodies::topic_config::{
    MAX_QUEUES, PERM_READ, PERM_WRITE, TopicConfig, TopicConfigTable,
};
use rmq_protocol::name_rules::{HALF_TOPIC, SCHEDULE_TOPIC, TIMER_TOPIC};
use rmq_protocol::names::{BrokerName, ClusterName, TopicName, check_len};
use rmq_util::addresses::Ends;
use rmq_util::addresses::advertised::Advertised;

/// A broker counts as dead if it has not registered for longer than this (`remoting.md` 4.3).
pub const BROKER_LIFETIME: Duration = Duration::from_secs(120);
/// Bit of `topicSysFlag`: the topic belongs to a unit.
const UNIT: i32 = 1;
/// Bit of `topicSysFlag`: a unit subscribes to the topic.
const UNIT_SUB: i32 = 2;

/// The connection on which a broker has registered (`Connection::id`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ConnectionId(pub u64);

/// A broker that registers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registration {
    /// Name of the cluster.
    pub cluster: ClusterName,
    /// Name of the broker.
    pub broker: BrokerName,
    /// Id of the broker; 0 for the master.
    pub id: i64,
    /// Address for clients.
    pub address: String,
    /// Address for slaves that replicate from this broker.
    pub ha_address: String,
    /// Addresses for clients that need another one than `address`.
    pub advertised: Option<Advertised>,
    /// Whether the broker is a member of a failover group.
    pub has_failover: bool,
    /// The connection on which the broker registers.
    pub connection: ConnectionId,
}

/// The addresses of a slave's master.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Master {
    /// Address for clients.
    pub address: String,
    /// Address for replication.
    pub ha_address: String,
}

/// A change of write permission (205, 327).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WritePermission {
    /// Removes the write permission.
    Wipe,
    /// Sets the permission to read and write, without any other bits.
    Add,
}

/// The topics that requests 311 to 313 return.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnitTopics {
    /// Topics that belong to a unit.
    Unit,
    /// Topics to which a unit subscribes.
    Subscribed,
    /// Topics to which a unit subscribes, and which do not belong to a unit.
    SubscribedOfNoUnit,
}

/// The last registration of a broker that is alive.
#[derive(Clone, Debug)]
struct LiveBroker {
    claim: Claim,
    version: DataVersion,
    connection: ConnectionId,
    ha_address: String,
    advertised: Option<Advertised>,
    has_failover: bool,
}

impl LiveBroker {
    /// The name of the failover group that the broker leads.
    fn led_group(&self) -> Option<BrokerName> {
        (self.has_failover && self.claim.id == MASTER_ID).then(|| self.claim.name.clone())
    }
}

/// The queues of a topic, sorted by broker. Most topics are on few brokers, and a name server may
/// know millions of topics, for which maps would need ten times the memory.
#[derive(Debug, Default)]
struct TopicQueues(Vec<QueueData>);

impl TopicQueues {
    fn find(&self, broker: &str) -> Result<usize, usize> {
        self.0.binary_search_by(|queues| queues.broker_name.as_str().cmp(broker))
    }

    /// Adds or replaces the queues on one broker. Returns whether that is a change.
    fn put(&mut self, queues: QueueData) -> bool {
        match self.find(&queues.broker_name) {
            Ok(at) if self.0[at] == queues => return false,
            Ok(at) => self.0[at] = queues,
            Err(at) => {
                self.0.reserve_exact(1);
                self.0.insert(at, queues);
            }
        }
        true
    }

    fn get_mut(&mut self, broker: &str) -> Option<&mut QueueData> {
        let at = self.find(broker).ok()?;
        self.0.get_mut(at)
    }
}

/// The tables of a name server.
#[derive(Debug, Default)]
pub struct Routes {
    topics: BTreeMap<TopicName, TopicQueues>,
    brokers: BTreeMap<BrokerName, BrokerData>,
    clusters: BTreeMap<ClusterName, BTreeSet<BrokerName>>,
    live: BTreeMap<String, LiveBroker>,
    filter_servers: BTreeMap<String, Vec<String>>,
    /// Addresses that lead to any member of a group.
    group_addresses: BTreeSet<String>,
    /// The topics of each broker that are not writable only because the permission was wiped.
    wiped: BTreeMap<BrokerName, BTreeSet<TopicName>>,
    /// The topics of the brokers that the last removal has removed, by broker name.
    removed_topics: BTreeMap<BrokerName, BTreeSet<TopicName>>,
    /// The failover groups whose master has left or become a follower, until they are taken.
    lost_leaders: Vec<BrokerName>,
    generation: u64,
    brokers_removed: u64,
}

impl Routes {
    /// Number of broker names that were removed since the start.
    pub fn brokers_removed(&self) -> u64 {
        self.brokers_removed
    }

    /// Grows with every change that clients can see.
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// Starts a new generation, which makes all earlier responses outdated.
    pub fn touch(&mut self) {
        self.generation += 1;
    }

    /// Registers a broker, or records that it is alive. For a slave, returns its master if the master
    /// is alive. If a master has a new data version, its topics are added to the known topics. No topic
    /// is removed, because a registration may contain only the new topics.
    pub fn register(
        &mut self,
        who: &Registration,
        topics: &TopicConfigTable,
        filter_servers: Option<&[String]>,
        now: Instant,
    ) -> Option<Master> {
        let claim = self.renew_claim(who, now);
        let is_new = self.add_address(who);

        let version = topics.data_version;
        if who.id == MASTER_ID && (is_new || self.version_of(&who.address) != Some(version)) {
            let has_too_many = |topic: &&TopicConfig| {
                topic.read_queue_nums.max(topic.write_queue_nums) > MAX_QUEUES
            };
            let table = &topics.topic_config_table;
            if let Some(topic) = table.values().find(has_too_many) {
                tracing::warn!(broker = %who.broker, topic = %topic.topic_name, used = MAX_QUEUES,
                    "the broker registers a topic with too many queues");
            }
            for topic in table.values() {
                match check_len(&topic.topic_name) {
                    Ok(()) => self.put_queues(&who.broker, topic),
                    Err(error) => tracing::warn!(broker = %who.broker, %error, "topic left out"),
                }
            }
        }

        let ha_address = who.ha_address.clone();
        let advertised = who.advertised.clone();
        let Registration { connection, has_failover, .. } = *who;
        let live = LiveBroker { claim, version, connection, ha_address, advertised, has_failover };
        let before = self.live.insert(who.address.clone(), live);
        if who.id != MASTER_ID {
            self.lost_leaders.extend(before.as_ref().and_then(LiveBroker::led_group));
        }
        if before.is_none() {
            tracing::info!(broker = %who.broker, id = who.id, address = %who.address, "registered");
        }
        // Other `advertise` rules change the addresses that clients get.
        if before.and_then(|before| before.advertised) != who.advertised {
            self.touch();
        }
        self.put_filter_servers(&who.address, filter_servers);

        if who.id == MASTER_ID {
            return None;
        }
        let address = self.brokers.get(&who.broker)?.master_addr()?.to_owned();
        let ha_address = self.live.get(&address)?.ha_address.clone();
        Some(Master { address, ha_address })
    }

    /// Returns the claim of a broker that registers. Logs a warning if the broker takes the route
    /// from another running broker.
    fn renew_claim(&self, who: &Registration, now: Instant) -> Claim {
        let before = self.live.get(&who.address).map(|live| &live.claim);
        let since = before
            .filter(|claim| claim.is_for(&who.broker, who.id))
            .map_or(now, |claim| claim.since);
        let claim = Claim { name: who.broker.clone(), id: who.id, since, seen: now };
        let routed = self.brokers.get(&who.broker).and_then(|data| data.broker_addrs.get(&who.id));
        if let Some(other) = routed.filter(|routed| **routed != who.address)
            && self.live.get(other).is_some_and(|live| live.claim.is_rival_of(&claim))
        {
            tracing::warn!(broker = %who.broker, id = who.id, address = %who.address, other,
                "two running brokers have the same name and id, and take the route from each other");
        }
        claim
    }

    /// The names and ids that several running brokers use.
    pub(super) fn shared_names(&self) -> Vec<SharedName> {
        shared_names(
            self.live.iter().map(|(address, live)| (address.as_str(), &live.claim)).collect(),
        )
    }

    /// Adds or replaces queues of `topic`. Returns false, and changes nothing, if one of their brokers
    /// is unknown.
    pub(super) fn add_topic(&mut self, topic: &TopicName, queues: &[QueueData]) -> bool {
        if !queues.iter().all(|queues| self.brokers.contains_key(&queues.broker_name)) {
            return false;
        }
        for queues in queues {
            let settings = TopicConfig {
                perm: queues.perm,
                topic_sys_flag: queues.topic_sys_flag,
                write_queue_nums: queues.write_queue_nums,
                ..TopicConfig::new(topic.clone(), queues.read_queue_nums)
            };
            self.put_queues(&queues.broker_name, &settings);
        }
        true
    }

    /// Whether producers can send to any topic on `broker`.
    pub(super) fn is_writable(&self, broker: &str) -> bool {
        self.topics.values().any(|brokers| {
            brokers.find(broker).is_ok_and(|at| brokers.0[at].perm & PERM_WRITE != 0)
        })
    }

    pub(super) fn has_topic(&self, broker: &str, topic: &str) -> bool {
        self.topics.get(topic).is_some_and(|brokers| brokers.find(broker).is_ok())
    }

    /// Whether a master of `broker` has registered its topics. Each broker has a topic with its own name.
    pub(super) fn knows_topics_of(&self, broker: &str) -> bool {
        self.has_topic(broker, broker)
            || self.brokers.get(broker).is_some_and(|data| data.master_addr().is_some())
    }

    pub(super) fn queues_of(&self, topic: &str) -> &[QueueData] {
        self.topics.get(topic).map_or(&[], |on_brokers| &on_brokers.0)
    }

    pub(super) fn cluster_of(&self, broker: &str) -> Option<&ClusterName> {
        self.brokers.get(broker).map(|data| &data.cluster)
    }

    /// Each topic with the number of writable queues on each broker that has any, also if the permission
    /// was wiped.
    pub(super) fn write_queues(
        &self,
    ) -> impl Iterator<Item = (&TopicName, Vec<(&BrokerName, i32)>)> {
        self.topics.iter().map(|(topic, on_brokers)| {
            let is_writable = |queues: &&QueueData| {
                queues.perm & PERM_WRITE != 0 || self.is_wiped(&queues.broker_name, topic)
            };
            let writable = on_brokers.0.iter().filter(is_writable);
            (topic, writable.map(|queues| (&queues.broker_name, queues.write_queue_nums)).collect())
        })
    }

    /// Whether `topic` is read-only on `broker` only because the permission was wiped.
    pub(super) fn is_wiped(&self, broker: &str, topic: &str) -> bool {
        self.wiped.get(broker).is_some_and(|topics| topics.contains(topic))
    }

    pub(super) fn take_removed_topics(&mut self) -> BTreeMap<BrokerName, BTreeSet<TopicName>> {
        std::mem::take(&mut self.removed_topics)
    }

    pub(super) fn take_lost_leaders(&mut self) -> Vec<BrokerName> {
        std::mem::take(&mut self.lost_leaders)
    }

    /// The registered addresses of `broker`, by broker id.
    pub(super) fn members_of(&self, broker: &str) -> BTreeMap<i64, String> {
        self.brokers.get(broker).map(|data| data.broker_addrs.clone()).unwrap_or_default()
    }

    /// Whether a broker is registered with this `version` of its topics. Registering it again then
    /// needs no topics.
    pub fn is_registered(&self, who: &Registration, version: DataVersion) -> bool {
        let addresses = self.brokers.get(&who.broker).map(|data| &data.broker_addrs);
        addresses.and_then(|known| known.get(&who.id)) == Some(&who.address)
            && self.version_of(&who.address) == Some(version)
    }

    /// Adds the broker's address to the tables. Returns whether its id was free.
    fn add_address(&mut self, who: &Registration) -> bool {
        let in_cluster = self.clusters.entry(who.cluster.clone()).or_default();
        let mut changed = in_cluster.insert(who.broker.clone());
        let data = self.brokers.entry(who.broker.clone()).or_insert_with(|| BrokerData {
            broker_addrs: BTreeMap::new(),
            broker_name: who.broker.clone(),
            cluster: who.cluster.clone(),
            ..BrokerData::default()
        });
        // A slave that became a master registers the same address with a new id.
        let before = data.broker_addrs.len();
        data.broker_addrs.retain(|id, address| *address != who.address || *id == who.id);
        changed |= data.broker_addrs.len() != before;
        let old = data.broker_addrs.insert(who.id, who.address.clone());
        changed |= old.as_ref() != Some(&who.address);
        if changed {
            self.touch();
        }
        old.is_none()
    }

    /// Stores the queues of a topic. Clients allocate memory for every queue in a route, so larger
    /// numbers are lowered to [`MAX_QUEUES`].
    fn put_queues(&mut self, broker: &BrokerName, topic: &TopicConfig) {
        let queues = QueueData {
            broker_name: broker.clone(),
            perm: topic.perm,
            read_queue_nums: topic.read_queue_nums.min(MAX_QUEUES),
            topic_sys_flag: topic.topic_sys_flag,
            write_queue_nums: topic.write_queue_nums.min(MAX_QUEUES),
        };
        if let Some(wiped) = self.wiped.get_mut(broker) {
            wiped.remove(&topic.topic_name);
        }
        if self.topics.entry(topic.topic_name.clone()).or_default().put(queues) {
            self.touch();
        }
    }

    fn put_filter_servers(&mut self, address: &str, servers: Option<&[String]>) {
        let Some(servers) = servers else { return };
        let old = match servers {
            [] => self.filter_servers.remove(address),
            servers => self.filter_servers.insert(address.to_owned(), servers.to_vec()),
        };
        if old.as_deref().unwrap_or_default() != servers {
            self.touch();
        }
    }

    /// The data version with which the broker at `address` last registered.
    pub fn version_of(&self, address: &str) -> Option<DataVersion> {
        self.live.get(address).map(|live| live.version)
    }

    /// Records that the broker at `address` is alive.
    pub fn heard_of(&mut self, address: &str, now: Instant) {
        if let Some(live) = self.live.get_mut(address) {
            live.claim.seen = now;
        }
    }

    /// Keeps `address` in the routes as long as any member of its group is registered. A client that
    /// asks during an election would otherwise know no master until it asks again.
    pub(super) fn keep_for_group(&mut self, address: &str) {
        self.group_addresses.insert(address.to_owned());
    }

    /// Removes the broker at `address`, because it has unregistered.
    pub fn unregister(&mut self, address: &str) {
        self.forget(&BTreeSet::from([address.to_owned()]), "it unregistered");
    }

    /// Removes all brokers that have registered on `connection`, because it has ended.
    pub fn disconnected(&mut self, connection: ConnectionId) {
        let uses_connection = |live: &LiveBroker| live.connection == connection;
        self.forget(&self.addresses_of(uses_connection), "its connection ended");
    }

    /// Removes all brokers that have not registered for [`BROKER_LIFETIME`]. Returns their
    /// connections, which the caller must close.
    pub fn expire(&mut self, now: Instant) -> Vec<ConnectionId> {
        let dead =
            |live: &LiveBroker| now.saturating_duration_since(live.claim.seen) > BROKER_LIFETIME;
        let dead = self.addresses_of(dead);
        let connection = |address: &String| self.live.get(address).map(|live| live.connection);
        let connections = dead.iter().filter_map(connection).collect();
        self.forget(&dead, "it was silent for too long");
        connections
    }

    fn addresses_of(&self, wanted: impl Fn(&LiveBroker) -> bool) -> BTreeSet<String> {
        let matching = self.live.iter().filter(|(_, live)| wanted(live));
        matching.map(|(address, _)| address.clone()).collect()
    }

    /// Removes brokers in a single pass, because one connection may have registered thousands.
    fn forget(&mut self, addresses: &BTreeSet<String>, why: &str) {
        if addresses.is_empty() {
            return;
        }

        for address in addresses {
            if let Some(live) = self.live.remove(address) {
                self.lost_leaders.extend(live.led_group());
                tracing::info!(%address, why, "broker removed");
            }
            self.filter_servers.remove(address);
        }

        // Collects the broker names that have no address left.
        let mut removed_names = BTreeSet::new();
        self.brokers.retain(|name, data| {
            let is_alive = data.broker_addrs.values().any(|known| self.live.contains_key(known));
            data.broker_addrs.retain(|_, known| {
                if !self.group_addresses.contains(known) {
                    return !addresses.contains(known);
                }
                // The address of a failover group stays while any member is alive.
                if !is_alive {
                    self.group_addresses.remove(known);
                }
                is_alive
            });
            if data.broker_addrs.is_empty() {
                removed_names.insert(name.clone());
            }
            !data.broker_addrs.is_empty()
        });

        if !removed_names.is_empty() {
            self.brokers_removed += removed_names.len() as u64;
            self.clusters.retain(|_, names| {
                names.retain(|name| !removed_names.contains(name));
                !names.is_empty()
            });
            // The caller takes these topics, to remember which of them the absent masters have.
            self.removed_topics.clear();
            self.topics.retain(|topic, on_brokers| {
                for queues in on_brokers
                    .0
                    .extract_if(.., |queues| removed_names.contains(&queues.broker_name))
                {
                    self.removed_topics
                        .entry(queues.broker_name)
                        .or_default()
                        .insert(topic.clone());
                }
                !on_brokers.0.is_empty()
            });
        }
        self.touch();
    }

    /// The route of `topic`; `None` if no broker has the topic.
    pub fn route(&self, topic: &str) -> Option<TopicRouteData> {
        // Tools look for waiting messages in these topics, which every broker has.
        let is_internal = [TIMER_TOPIC, HALF_TOPIC].contains(&topic);
        let on_brokers = match self.topics.get(topic) {
            Some(on_brokers) => on_brokers,
            // Every broker registers the topic of delayed messages, so its route lists all brokers.
            None if is_internal => self.topics.get(SCHEDULE_TOPIC)?,
            None => return None,
        };

        let broker_datas: Vec<BrokerData> = on_brokers
            .0
            .iter()
            .filter_map(|on| self.brokers.get(&on.broker_name).cloned())
            .collect();

        let addresses = broker_datas.iter().flat_map(|data| data.broker_addrs.values());
        let filter_server_table = addresses
            .filter_map(|address| self.filter_servers.get_key_value(address))
            .map(|(address, servers)| (address.clone(), servers.clone()))
            .collect();
        Some(TopicRouteData {
            broker_datas,
            filter_server_table,
            // The caller adds this field from the key-value configuration.
            order_topic_conf: None,
            queue_datas: on_brokers.0.clone(),
            ..TopicRouteData::default()
        })
    }

    /// Replaces `address`, with which a broker has registered, by its address for `caller`. Returns
    /// whether callers get different addresses.
    pub fn adapt(&self, address: &mut String, caller: &Ends) -> bool {
        let live = self.live.get(address.as_str());
        let Some(advertised) = live.and_then(|live| live.advertised.as_ref()) else { return false };
        if let Some(other) = advertised.address_for(caller) {
            *address = other;
        }
        true
    }

    /// Like [`Routes::adapt`], for all addresses in `brokers`.
    pub fn adapt_all<'b>(
        &self,
        brokers: impl IntoIterator<Item = &'b mut BrokerData>,
        caller: &Ends,
    ) -> bool {
        let addresses = brokers.into_iter().flat_map(|broker| broker.broker_addrs.values_mut());
        let mut depends_on_caller = false;
        for address in addresses {
            depends_on_caller |= self.adapt(address, caller);
        }
        depends_on_caller
    }

    /// All brokers and clusters.
    pub fn cluster_info(&self) -> ClusterInfo {
        let names = |names: &BTreeSet<BrokerName>| names.iter().cloned().collect();
        ClusterInfo {
            broker_addr_table: self.brokers.clone(),
            cluster_addr_table: self
                .clusters
                .iter()
                .map(|(cluster, brokers)| (cluster.clone(), names(brokers)))
                .collect(),
        }
    }

    /// Changes the write permission of all topics on `broker`, and returns their number. The change
    /// lasts until the broker registers with another data version.
    pub fn set_write_permission(&mut self, broker: &str, change: WritePermission) -> i32 {
        let mut topics = 0;
        for (topic, on_brokers) in &mut self.topics {
            let Some(queues) = on_brokers.get_mut(broker) else { continue };
            if change == WritePermission::Wipe && queues.perm & PERM_WRITE != 0 {
                self.wiped.entry(broker.into()).or_default().insert(topic.clone());
            }
            queues.perm = match change {
                WritePermission::Wipe => queues.perm & !PERM_WRITE,
                WritePermission::Add => PERM_READ | PERM_WRITE,
            };
            topics += 1;
        }
        self.touch();
        topics
    }

    /// Reverts [`WritePermission::Wipe`], and returns the number of writable topics on `broker`.
    pub(super) fn restore_write_permission(&mut self, broker: &str) -> i32 {
        let wiped = self.wiped.remove(broker).unwrap_or_default();
        let mut writable = 0;
        for (topic, on_brokers) in &mut self.topics {
            let Some(queues) = on_brokers.get_mut(broker) else { continue };
            if wiped.contains(topic) {
                queues.perm |= PERM_WRITE;
            }
            writable += i32::from(queues.perm & PERM_WRITE != 0);
        }
        self.touch();
        writable
    }

    /// Removes `topic`, or only its queues on the brokers of `cluster`.
    pub fn delete_topic(&mut self, topic: &str, cluster: Option<&str>) {
        match cluster {
            None => drop(self.topics.remove(topic)),
            Some(cluster) => {
                let Some(brokers) = self.clusters.get(cluster) else { return };
                let Some(on_brokers) = self.topics.get_mut(topic) else { return };
                on_brokers.0.retain(|queues| !brokers.contains(&queues.broker_name));
                if on_brokers.0.is_empty() {
                    self.topics.remove(topic);
                }
            }
        }
        self.touch();
    }

    /// All topics.
    pub fn topics(&self) -> TopicList {
        TopicList { broker_addr: None, topic_list: self.topics.keys().cloned().collect() }
    }

    /// The topics with queues on a broker of `cluster`.
    pub fn topics_of_cluster(&self, cluster: &str) -> TopicList {
        let brokers = self.clusters.get(cluster);
        let is_in_cluster = |on_brokers: &[QueueData]| {
            brokers.is_some_and(|names| on_brokers.iter().any(|on| names.contains(&on.broker_name)))
        };
        self.topics_where(is_in_cluster)
    }

    /// The names of all clusters and brokers, which are system topics too, and the address of a
    /// broker that can list the others (304).
    pub fn system_topics(&self) -> TopicList {
        let clusters = self.clusters.keys().map(|name| TopicName::from(name.as_str()));
        let brokers = self.brokers.keys().map(|name| TopicName::from(name.as_str()));
        let broker_addr = self.brokers.values().next().and_then(BrokerData::any_addr);
        TopicList {
            broker_addr: broker_addr.map(str::to_owned),
            topic_list: clusters.chain(brokers).collect(),
        }
    }

    /// Topics with the given unit flags. As in Apache, only the flags on the first broker count.
    pub fn unit_topics(&self, which: UnitTopics) -> TopicList {
        let wanted = |flag: i32| match which {
            UnitTopics::Unit => flag & UNIT != 0,
            UnitTopics::Subscribed => flag & UNIT_SUB != 0,
            UnitTopics::SubscribedOfNoUnit => flag & UNIT == 0 && flag & UNIT_SUB != 0,
        };
        self.topics_where(|on| on.first().is_some_and(|queues| wanted(queues.topic_sys_flag)))
    }

    fn topics_where(&self, wanted: impl Fn(&[QueueData]) -> bool) -> TopicList {
        let topics = self.topics.iter().filter(|(_, on_brokers)| wanted(&on_brokers.0));
        TopicList {
            broker_addr: None,
            topic_list: topics.map(|(topic, _)| topic.clone()).collect(),
        }
    }
}

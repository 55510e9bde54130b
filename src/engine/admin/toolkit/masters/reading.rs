//! Reads what the masters of a cluster have. The number of requests does not depend on the number of
//! topics or groups.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::missed::Missed;
use super::object::{Kind, Object, Subject};
use super::{Detail, Master, Masters};
use crate::Admin;
use crate::namesrv::ORDER_TOPIC_CONFIG;
use crate::servers::BrokerAt;
use crate::toolkit::apply::export::{Accounts, accounts_at};
use crate::toolkit::apply::limits::Limits;
use crate::toolkit::transfer::cluster_handle::ClusterHandle;
use crate::topics::kind::TopicKind;
use crate::topics::tables::TABLE_TIMEOUT;
use rmq_client::error::{ClientError, Result};
use rmq_client::session::abilities::ServerKind;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::absence::AbsentMaster;
use rmq_protocol::bodies::groups::assignment::{ReceiveMode, ReceiveModes};
use rmq_protocol::bodies::growing::{GroupModes, JOINING};
use rmq_protocol::bodies::policy::OwnerKind;
use rmq_protocol::bodies::snapshots::TopicOnBroker;
use rmq_protocol::bodies::topic_config::TopicConfig;
use rmq_protocol::frame::Request;
use rmq_protocol::name_rules::SELF_TEST_TOPIC;
use rmq_protocol::names::{BrokerName, TopicName};
use rmq_protocol::request::codes::RequestCode;
use rmq_util::tasks::join_all;

/// The response to GET_ALL_TOPIC_CONFIG (21), with the static topics of Apache 5.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct AllTopics {
    topic_config_table: BTreeMap<TopicName, TopicConfig>,
    topic_queue_mapping_detail_map: Option<BTreeMap<TopicName, Mapping>>,
}

#[derive(Serialize, Deserialize)]
struct Mapping {}

impl Body for AllTopics {}

impl Masters {
    /// Reads the cluster of the master `name`.
    pub async fn around(admin: &Admin, name: &BrokerName, detail: Detail) -> Result<Self> {
        let view = admin.view().await?;
        let master = view.clone().named(name).masters().require_all()?.pop();
        let master = master.ok_or_else(|| ClientError::NoBroker { broker: name.clone() })?;
        let cluster = view.in_cluster(&master.cluster)?;
        let mut masters = Self::read(admin, cluster.clone().present(), detail).await?;
        masters.add_absent(admin, cluster.absent()).await?;
        Ok(masters)
    }

    /// Finds the topics that only seem to be on all masters, because the others are `absent`.
    pub async fn add_absent(&mut self, admin: &Admin, absent: &[AbsentMaster]) -> Result<()> {
        let subjects = self.all.iter().flat_map(|master| master.objects.keys());
        let topics = Vec::from_iter(subjects.filter(|subject| subject.kind == Kind::Topic));
        for master in absent.iter().filter(|master| !master.is_drained) {
            let Some(known) = &master.topics else { continue };
            let lacked = Vec::from_iter(
                topics.iter().copied().filter(|topic| !known.contains(topic.name.as_str())),
            );
            // An empty master lacks topics by accident.
            if lacked.len() == topics.len() {
                continue;
            }

            let records = admin
                .missed_changes()
                .await?
                .into_iter()
                .filter(|record| record.broker == master.name);
            let missed = Vec::from_iter(records.flat_map(|record| record.changes));
            for topic in lacked {
                if !missed.contains(&Missed::created(topic.clone())) {
                    self.lacked_by_absent.insert(topic.clone());
                }
            }
        }
        Ok(())
    }

    /// Reads the masters among `nodes`, which are of one cluster. Fails if one of them does not respond.
    pub async fn read(admin: &Admin, nodes: Vec<BrokerAt>, detail: Detail) -> Result<Self> {
        let masters = nodes.iter().filter(|node| node.is_master());
        let reads = masters.map(|at| {
            let is_copy = |node: &&BrokerAt| node.name == at.name && node.address != at.address;
            let copies = nodes.iter().filter(is_copy).cloned().collect();
            Master::read(admin, at.clone(), copies, detail)
        });
        let mut all = join_all(reads).await.into_iter().collect::<Result<Vec<_>>>()?;
        all.sort_by_key(|master| master.name().clone());

        let mut records = admin.missed_changes().await?;
        records.retain(|record| all.iter().any(|master| *master.name() == record.broker));
        Ok(Self::new(all, records, admin.kv_list(ORDER_TOPIC_CONFIG).await?))
    }
}

impl Master {
    pub fn empty(at: BrokerAt) -> Self {
        Self {
            at,
            copies: Vec::new(),
            config: BTreeMap::new(),
            objects: BTreeMap::new(),
            group_topics: BTreeMap::new(),
            kinds: [Kind::Group, Kind::Topic].into_iter().collect(),
            committed: BTreeMap::new(),
            stored: BTreeMap::new(),
            locked: BTreeSet::new(),
            modes: GroupModes::default(),
            ages: BTreeMap::new(),
            mapped: BTreeSet::new(),
            is_joining: false,
            can_release_messages: false,
        }
    }

    /// Reads one master: its configuration, objects and offsets, and what rmq reports about its
    /// topics. `copies` are its slaves or followers, which are not asked.
    async fn read(
        admin: &Admin,
        at: BrokerAt,
        copies: Vec<BrokerAt>,
        detail: Detail,
    ) -> Result<Self> {
        let mut master = Self { copies, ..Self::empty(at) };
        for setting in admin.settings_at(&master.at.address).await? {
            master.config.insert(setting.key, setting.value);
        }
        master.can_release_messages = admin.abilities(&master.at.address).await?.is_rmq();

        master.read_catalog(admin).await?;
        master.read_limits(admin).await?;
        if detail == Detail::WithRights {
            master.read_rights(admin).await?;
        }

        let cluster = ClusterHandle::of_broker(admin.clone(), &master.at);
        master.committed = cluster.committed(master.name()).await?;
        let snapshot =
            admin.snapshot_of(&master.at, Request::of(RequestCode::SurveyTopics)).await?;
        for topic in snapshot.into_iter().flatten() {
            master.add_topic_snapshot(topic);
        }
        Ok(master)
    }

    fn add_topic_snapshot(&mut self, snapshot: TopicOnBroker) {
        let TopicOnBroker { topic, messages, is_locked, broadcast_to, in_order_to, age, .. } =
            snapshot;
        if is_locked {
            self.locked.insert(topic.clone());
        }
        if !broadcast_to.is_empty() {
            self.modes.broadcast.insert(topic.clone(), broadcast_to.into_iter().collect());
        }
        if !in_order_to.is_empty() {
            self.modes.in_order.insert(topic.clone(), in_order_to.into_iter().collect());
        }
        self.ages.extend(age.map(|age| (topic.clone(), age)));
        self.stored.insert(topic, messages);
    }

    /// Reads the topics before the groups. A joining master gets its topics last, so no group of a
    /// listed topic is missing.
    pub(super) async fn read_catalog(&mut self, admin: &Admin) -> Result<()> {
        let address = &self.at.address;
        let request = Request::of(RequestCode::GetAllTopicConfig);
        let topics: AllTopics = admin.body_of(address, None, &request, TABLE_TIMEOUT).await?;
        let reserved = admin.system_topics(address).await?;
        self.mapped.extend(topics.topic_queue_mapping_detail_map.unwrap_or_default().into_keys());

        for (name, topic) in topics.topic_config_table {
            // A new broker has this attribute until it has got the settings of its cluster.
            self.is_joining |= *name == *SELF_TEST_TOPIC && topic.attributes.contains_key(JOINING);
            match TopicKind::given(&name, reserved.contains(&name)) {
                TopicKind::User => {
                    self.objects.insert(Kind::Topic.named(&name), Object::Topic(topic));
                }
                TopicKind::Retry | TopicKind::DeadLetter => {
                    self.group_topics.insert(name, topic);
                }
                TopicKind::System => {}
            }
        }

        for (name, group) in admin.user_groups(address).await?.subscription_group_table {
            self.objects.insert(Kind::Group.named(&name), Object::Group(group));
        }
        if admin.abilities(address).await?.kind == ServerKind::Apache5 {
            self.read_receive_modes(admin).await?;
        }
        Ok(())
    }

    /// Apache 5 keeps the topics that a group receives by POP outside the settings of the group.
    async fn read_receive_modes(&mut self, admin: &Admin) -> Result<()> {
        let request = Request::of(RequestCode::GetAllReceiveModes);
        let modes: ReceiveModes =
            admin.body_of(&self.at.address, None, &request, TABLE_TIMEOUT).await?;
        for (topic, of_topic) in modes.message_request_mode_map {
            for (name, body) in of_topic {
                if body.mode == ReceiveMode::Pop
                    && let Some(Object::Group(group)) =
                        self.objects.get_mut(&Kind::Group.named(&name))
                {
                    group.pop_topics.insert(topic.clone());
                }
            }
        }
        Ok(())
    }

    async fn read_limits(&mut self, admin: &Admin) -> Result<()> {
        let Some(all) = admin.policies_on(&self.at).await? else { return Ok(()) };
        self.kinds.insert(Kind::AccountLimits);
        for mut of_account in
            all.into_iter().filter(|of_account| of_account.owner.kind == OwnerKind::Account)
        {
            let limits = Object::Limits(Limits::take_from(&mut of_account.policies));
            self.objects.insert(Kind::AccountLimits.named(&of_account.owner.name), limits);
        }
        Ok(())
    }

    async fn read_rights(&mut self, admin: &Admin) -> Result<()> {
        if self.is_set("aclEnable", "true")
            && let Some(Accounts { accounts, white_list }) =
                accounts_at(admin, &self.at.address).await?
        {
            self.kinds.extend([Kind::Account, Kind::WhiteList]);
            self.objects.insert(Subject::white_list(), Object::WhiteList(white_list));
            for (name, account) in accounts {
                self.objects.insert(Kind::Account.named(&name), Object::Account(account));
            }
        }
        if self.is_set("authenticationEnabled", "true")
            || self.is_set("authorizationEnabled", "true")
        {
            self.kinds.insert(Kind::User);
            for user in admin.user_table_at(&self.at.address).await?.users {
                self.objects.insert(Kind::User.named(&user.user.username), Object::User(user));
            }
        }
        Ok(())
    }
}

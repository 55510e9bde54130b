//! Reads the state of a cluster, and describes it as a cluster file.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use serde_json::{Map, Value};

use super::limits::Limits;
use super::orders::KnownBrokers;
use super::rights::{Account, User};
use super::{ClusterFile, Group, Topic, VERSION};
use crate::Admin;
use crate::namesrv::ORDER_TOPIC_CONFIG;
use crate::servers::{BrokerAt, Target};
use rmq_client::error::{Result, unreadable_body};
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::acl::{AclConfig, PlainAccessConfig};
use rmq_protocol::bodies::users::user_in;
use rmq_protocol::frame::Request;
use rmq_protocol::headers::users::ListAclsHeader;
use rmq_protocol::request::codes::RequestCode;
use rmq_util::properties;

#[derive(Default)]
pub(crate) struct Accounts {
    pub(crate) accounts: BTreeMap<String, PlainAccessConfig>,
    pub(crate) white_list: Vec<String>,
}

/// Returns `None`, and warns, if the release of the broker cannot list its accounts.
pub(crate) async fn accounts_at(admin: &Admin, address: &str) -> Result<Option<Accounts>> {
    let code = RequestCode::GetBrokerClusterAclConfig;
    let response = match admin.session().ask(address, None, &Request::of(code)).await {
        Err(error) if error.is_unsupported() => {
            admin.warn(format!("existing accounts and the white list are not read: {error}"));
            return Ok(None);
        }
        response => response?,
    };
    let config = AclConfig::decode(response.body()).map_err(unreadable_body(code, address))?;
    let accounts = config.plain_access_configs.into_iter().flatten();
    let accounts = accounts.filter_map(|account| Some((account.access_key.clone()?, account)));
    Ok(Some(Accounts {
        accounts: accounts.collect(),
        white_list: config.global_white_addrs.unwrap_or_default(),
    }))
}

/// Returns the users of a broker by name, each with the password.
pub(super) async fn users_at(
    admin: &Admin,
    address: &str,
) -> Result<BTreeMap<String, (User, Option<String>)>> {
    let users = admin.users_at(address, None).await?;
    let acls = admin.acls_at(address, &ListAclsHeader::default()).await?;
    let described = users.into_iter().map(|user| {
        let acl = acls.iter().find(|acl| user_in(&acl.subject) == Some(&user.username));
        (user.username.clone(), (User::of(&user, acl), user.password))
    });
    Ok(described.collect())
}

/// A description of a cluster.
pub struct Export {
    file: ClusterFile,
    /// The objects that differ between the brokers in a way that the file cannot express.
    pub uneven: Vec<String>,
    /// Topics with unit flags, for which the file has no key.
    pub flagged: BTreeSet<String>,
}

impl Export {
    /// Describes the masters of `target`, and the keys in `namespaces` and in that of ordered topics.
    /// Leaves out the order configurations that name no broker of `target`.
    pub async fn of(admin: &Admin, target: &Target, namespaces: &[String]) -> Result<Self> {
        let file = ClusterFile { version: Some(VERSION), ..ClusterFile::default() };
        let masters = admin.view_of_masters(target).await?.present();
        let mut export = Self { file, uneven: Vec::new(), flagged: BTreeSet::new() };
        export.add_topics(admin, &masters).await?;

        for master @ BrokerAt { address, .. } in &masters {
            let groups = admin.user_groups(address).await?.subscription_group_table;
            let groups = groups.iter().map(|(name, group)| (name.to_string(), Group::of(group)));
            add("group", &mut export.file.groups, groups, &mut export.uneven);
            export.add_rights(admin, address).await?;
            let limits = Limits::of_accounts(admin, master).await?;
            if !limits.is_empty() {
                add(
                    "the limits of",
                    &mut export.file.account_limits,
                    limits.into_iter(),
                    &mut export.uneven,
                );
            }
        }

        for namespace in namespaces.iter().map(String::as_str).chain([ORDER_TOPIC_CONFIG]) {
            let mut keys = admin.kv_list(namespace).await?;
            if namespace == ORDER_TOPIC_CONFIG && !keys.is_empty() {
                let brokers = KnownBrokers::read(admin, target).await?;
                keys.retain(|_, order| brokers.concerns_cluster(order));
            }
            if !keys.is_empty() || namespace != ORDER_TOPIC_CONFIG {
                export.file.kv.get_or_insert_default().insert(namespace.to_owned(), keys);
            }
        }
        Ok(export)
    }

    /// Adds the user topics of `masters` to the file. The first master that has a topic decides its
    /// settings. A topic that differs elsewhere in more than its number of queues is uneven.
    async fn add_topics(&mut self, admin: &Admin, masters: &[BrokerAt]) -> Result<()> {
        let topics = self.file.topics.get_or_insert_default();
        for master in masters {
            let broker = master.name.to_string();
            for (name, config) in
                admin.user_topics(&master.address, false).await?.topic_config_table
            {
                if config.topic_sys_flag != 0 {
                    self.flagged.insert(name.to_string());
                }
                let here = Topic::of(&config);
                let topic = topics.entry(name.to_string()).or_insert_with(|| here.clone());
                topic.brokers.get_or_insert_default().push(broker.clone());
                if here.queues != topic.queues {
                    topic.queues_on.insert(broker.clone(), here.queues);
                }
                if topic.on(&broker) != Some(here) {
                    self.uneven.push(format!("topic {name}"));
                }
            }
        }

        // A topic that all masters have needs no list of brokers.
        for topic in topics.values_mut() {
            topic.brokers.take_if(|brokers| brokers.len() == masters.len());
        }
        Ok(())
    }

    /// Adds the accounts and users of a broker whose access control is on.
    async fn add_rights(&mut self, admin: &Admin, address: &str) -> Result<()> {
        let settings = admin.settings_at(address).await?;
        let is_on = |key| properties::value(&settings, key) == Some("true");
        if is_on("authenticationEnabled") || is_on("authorizationEnabled") {
            let users =
                users_at(admin, address).await?.into_iter().map(|(name, (user, _))| (name, user));
            add("user", &mut self.file.users, users, &mut self.uneven);
        } else if is_on("aclEnable")
            && let Some(Accounts { accounts, white_list }) = accounts_at(admin, address).await?
        {
            let accounts =
                accounts.iter().map(|(name, config)| (name.clone(), Account::of(config)));
            add("account", &mut self.file.accounts, accounts, &mut self.uneven);
            if *self.file.white_list.get_or_insert_with(|| white_list.clone()) != white_list {
                self.uneven.push("the white list".to_owned());
            }
        }
        Ok(())
    }

    /// Returns the file without the keys that have their default values.
    pub fn document(&self) -> Value {
        let mut document = changed_keys(&self.file, &ClusterFile::default());
        for (section, default) in [
            ("topics", keys(&Topic::default())),
            ("groups", keys(&Group::default())),
            ("accounts", keys(&Account::default())),
            ("users", keys(&User::default())),
        ] {
            let entries = document.get_mut(section).and_then(Value::as_object_mut);
            for entry in entries.into_iter().flat_map(Map::values_mut) {
                *entry = changed_keys(entry, &default).into();
            }
        }
        document.into()
    }
}

/// Adds entries to a section. The first broker that has a name decides about its settings.
fn add<T: PartialEq>(
    kind: &str,
    section: &mut Option<BTreeMap<String, T>>,
    entries: impl Iterator<Item = (String, T)>,
    uneven: &mut Vec<String>,
) {
    let section = section.get_or_insert_default();
    for (name, entry) in entries {
        match section.get(&name) {
            Some(known) if *known != entry => uneven.push(format!("{kind} {name}")),
            Some(_) => {}
            None => drop(section.insert(name, entry)),
        }
    }
}

/// The keys and values with which `value` is written.
pub(crate) fn keys(value: &dyn erased_serde::Serialize) -> Map<String, Value> {
    if let Ok(Value::Object(keys)) = serde_json::to_value(value) { keys } else { Map::new() }
}

/// A value as users write it.
pub(crate) fn short(value: &Value) -> String {
    match value {
        Value::Null => "none".to_owned(),
        Value::String(text) => text.clone(),
        other => other.to_string().replace('"', "").replace(',', ", "),
    }
}

/// The keys of `new` whose values differ from those in `old`.
fn changed_keys(new: &impl Serialize, old: &impl Serialize) -> Map<String, Value> {
    let mut new = keys(new);
    let old = keys(old);
    new.retain(|key, value| old.get(key) != Some(value));
    new
}

//! Compares cluster files with a cluster, and plans the changes.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::export::{Accounts, accounts_at, keys, short, users_at};
use super::files::Wanted;
use super::limits::Limits;
use super::orders::KnownBrokers;
use super::rights::Account;
use super::{Group, Topic};
use crate::access::users::UserChange;
use crate::namesrv::ORDER_TOPIC_CONFIG;
use crate::servers::{BrokerAt, Target};
use crate::toolkit::masters::added_queues::AddedQueues;
use crate::toolkit::masters::missed::Missed;
use crate::toolkit::masters::object::Kind;
use crate::topics::change::TopicSpec;
use crate::topics::holders::Holders;
use crate::topics::stranded::Stranding;
use crate::{Admin, for_many};
use rmq_client::error::{ClientError, Result};
use rmq_protocol::bodies::acl::PlainAccessConfig;
use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use rmq_protocol::bodies::policy::{Owner, OwnerKind};
use rmq_protocol::bodies::topic_config::TopicConfig;
use rmq_protocol::frame::Request;
use rmq_protocol::names::{GroupName, TopicName, is_group_topic};

/// What happens to a topic, a group or another object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum Action {
    /// The file has it, and the server does not.
    Create,
    /// Its settings differ.
    Change,
    /// The server has it, and the file does not.
    Delete,
}

/// A difference between the files and one server, or all of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Difference {
    /// What has to happen.
    pub action: Action,
    /// `topic`, `group`, `account`, `whiteList`, `user`, `accountLimits` or `kv`.
    pub kind: &'static str,
    /// Name of the object; `NAMESPACE/KEY` for `kv`.
    pub name: String,
    /// Name of the broker; null for a change on the name servers or on all brokers.
    pub broker_name: Option<String>,
    /// The settings that differ, such as `queues: 4 -> 8`. Secrets are never shown.
    pub settings: Vec<String>,
}

/// A difference, and the requests that remove it.
pub struct Correction {
    pub difference: Difference,
    /// Whether queues become unreadable, with the messages in them.
    pub strands_messages: bool,
    /// Empty for a change on the name servers or on all brokers.
    pub(super) address: String,
    pub(super) step: Step,
}

pub(super) enum Step {
    Topic(TopicSpec),
    DeleteTopic(TopicName, Vec<BrokerAt>),
    /// The settings, and the requests that change the forbidden topics.
    Group(Box<SubscriptionGroupConfig>, Vec<Request>),
    DeleteGroup,
    Account(PlainAccessConfig),
    DeleteAccount,
    WhiteList(String),
    Users(Vec<UserChange>),
    AccountLimits(Limits),
    /// Namespace, key, and the value or `None` to delete the key.
    Kv(String, String, Option<String>),
}

/// The changes that make a cluster match the files.
#[derive(Default)]
pub struct Plan {
    pub added_queues: Vec<AddedQueues>,
    /// In the order in which they are made.
    pub changes: Vec<Correction>,
    /// Differences that are left as they are.
    pub warnings: Vec<String>,
    pub stranding: Stranding,
    /// The topics and groups whose messages would expire sooner.
    pub expiring: BTreeSet<Owner>,
    /// The groups that would be deleted, but have members online.
    pub online_groups: BTreeSet<GroupName>,
    /// The topics for which the files name the brokers.
    placed_topics: BTreeSet<String>,
}

/// Compares one kind of object on one broker.
struct Comparison<'c> {
    plan: &'c mut Plan,
    kind: &'static str,
    /// `None` for the name servers.
    broker: Option<&'c BrokerAt>,
}

impl Comparison<'_> {
    fn push(
        &mut self,
        action: Action,
        name: &str,
        settings: Vec<String>,
        step: Step,
    ) -> &mut Correction {
        let broker_name = self.broker.map(|broker| broker.name.to_string());
        let difference =
            Difference { action, kind: self.kind, name: name.to_owned(), broker_name, settings };
        let address = self.broker.map(|broker| broker.address.clone()).unwrap_or_default();
        let at = self.plan.changes.len();
        self.plan.changes.push(Correction { difference, strands_messages: false, address, step });
        &mut self.plan.changes[at]
    }

    /// Adds `step` if `old` is missing or differs from `new`, or the secret is new. Returns the
    /// added change.
    fn put<T: Serialize + Default>(
        &mut self,
        name: &str,
        old: Option<&T>,
        new: &T,
        has_new_secret: bool,
        step: Step,
    ) -> Option<&mut Correction> {
        let before = keys(old.unwrap_or(&T::default()));
        let differing = keys(new).into_iter().filter(|(key, value)| before.get(key) != Some(value));
        let mut settings: Vec<String> = differing
            .map(|(key, value)| match old.and(before.get(&key)) {
                Some(before) => format!("{key}: {} -> {}", short(before), short(&value)),
                None => format!("{key}: {}", short(&value)),
            })
            .collect();
        if has_new_secret && old.is_some() {
            settings.push("a new secret".to_owned());
        }
        if old.is_some() && settings.is_empty() {
            return None;
        }

        let action = if old.is_some() { Action::Change } else { Action::Create };
        Some(self.push(action, name, settings, step))
    }

    /// Deletes the names in `existing` that are not in `wanted`.
    fn prune<'n, T>(
        &mut self,
        existing: impl Iterator<Item = &'n str>,
        wanted: &BTreeMap<String, T>,
        step: impl Fn(&str) -> Step,
    ) {
        for name in existing.filter(|name| !wanted.contains_key(*name)) {
            self.push(Action::Delete, name, Vec::new(), step(name));
        }
    }
}

impl Plan {
    /// Compares `wanted` with the brokers of `target`. With `prune`, the plan also deletes the
    /// objects that the files lack. Changes nothing.
    pub async fn new(admin: &Admin, target: &Target, wanted: &Wanted, prune: bool) -> Result<Self> {
        let mut plan = Self::default();
        let unread = wanted.unread.iter().map(|folder| folder.display());
        plan.warnings.extend(
            unread.map(|folder| format!("the subfolder {folder} is not read; add it with -f")),
        );

        let brokers = admin.view_of(target).await?.present();
        let masters = Vec::from_iter(brokers.iter().filter(|broker| broker.is_master()).cloned());
        // Fail if a broker name has only slaves.
        if let Some(broker) = brokers.iter().find(|b| !masters.iter().any(|m| m.name == b.name)) {
            return Err(ClientError::NoBroker { broker: broker.name.clone() });
        }

        plan.add_topics(admin, &masters, wanted).await?;
        for master in &masters {
            plan.add_groups(admin, master, masters.len(), wanted).await?;
        }

        plan.add_kv(admin, target, wanted).await?;

        // Rights come last, because they can lock out this client.
        // Each node has its own accounts, so slaves get them too. Users and limits are replicated.
        for broker in &brokers {
            plan.add_accounts(admin, broker, wanted).await?;
        }
        for master in &masters {
            plan.add_users(admin, master, wanted).await?;
            plan.add_limits(admin, master, wanted).await?;
        }

        // Deletions need `prune`, and never remove the account that signs these requests.
        let credentials = admin.session().config.credentials.as_ref();
        let signer = credentials.map(|credentials| &credentials.access_key);
        plan.changes.retain(|change| {
            let Difference { action, kind, name, .. } = &change.difference;
            if *action != Action::Delete {
                return true;
            }
            let is_signer = matches!(*kind, "account" | "user") && signer == Some(name);
            if prune && is_signer {
                plan.warnings.push(format!("{kind} {name} signs these requests, so it is kept"));
            }
            prune && !is_signer
        });
        plan.warnings.dedup();
        plan.find_online_groups(admin).await?;
        Ok(plan)
    }

    async fn find_online_groups(&mut self, admin: &Admin) -> Result<()> {
        let deletions = self.changes.iter().filter(|it| matches!(it.step, Step::DeleteGroup));
        let deletions =
            deletions.map(|it| (GroupName::from(&*it.difference.name), it.address.clone()));
        let found = for_many(Vec::from_iter(deletions), |(group, address)| {
            let admin = admin.clone();
            async move { (admin.members_at(&group, &address).await, group) }
        });
        for (members, group) in found.await {
            let members = admin.if_available("whether groups have members", members)?.flatten();
            if members.is_some_and(|online| !online.connection_set.is_empty()) {
                self.online_groups.insert(group);
            }
        }
        Ok(())
    }

    /// The changes that an absent master misses.
    pub fn missed(&self) -> Vec<Missed> {
        let mut missed = Vec::new();
        for Difference { action, kind, name, .. } in
            self.changes.iter().map(|change| &change.difference)
        {
            // The key-value configuration is not on the brokers.
            let Some(kind) = Kind::ALL.into_iter().find(|known| known.name() == *kind) else {
                continue;
            };
            let is_placed = kind == Kind::Topic && self.placed_topics.contains(name);
            match action {
                Action::Delete if kind == Kind::Topic => {
                    missed.extend(Missed::topic_deleted(&name.as_str().into()));
                }
                Action::Delete if kind != Kind::AccountLimits => {
                    missed.push(Missed::deleted(kind.named(name)));
                }
                Action::Create if !is_placed => missed.push(Missed::created(kind.named(name))),
                _ => missed.push(Missed::changed(kind.named(name))),
            }
        }
        missed.sort();
        missed.dedup();
        missed
    }

    /// Plans the topics of the files on each of `masters`, and the deletion of all other user
    /// topics. [`Plan::new`] drops the deletions unless it prunes.
    async fn add_topics(
        &mut self,
        admin: &Admin,
        masters: &[BrokerAt],
        wanted: &Wanted,
    ) -> Result<()> {
        let Some(topics) = &wanted.file.topics else { return Ok(()) };
        let mut tables = Vec::new();
        for master in masters {
            let with_retries = true;
            tables.push(admin.user_topics(&master.address, with_retries).await?.topic_config_table);
        }

        for (name, topic) in topics {
            let olds: Vec<Option<&TopicConfig>> =
                tables.iter().map(|table| table.get(name.as_str())).collect();
            let holders = Holders::among(masters.iter().zip(olds.iter().copied()));

            // A required topic comes from `--topic` of a starting server. If it exists, it is left as
            // it is, and only the masters that this start has added get a copy.
            if wanted.required_topics.contains(name)
                && let Some(model) = olds.iter().flatten().next()
            {
                for (master, old) in masters.iter().zip(&olds) {
                    if old.is_none() && wanted.new_masters.contains(&master.name.to_string()) {
                        let new = Some(Topic::of(model));
                        self.put_topic(master, name, None, holders.as_ref(), new);
                    }
                }
                continue;
            }

            if topic.brokers.is_some() {
                self.placed_topics.insert(name.clone());
            }
            check_named_brokers(name, topic, masters)?;

            for (master, old) in masters.iter().zip(&olds) {
                // A topic from `export metadata` has the sum of its queues on all brokers.
                let mut new = if wanted.summed_topics.contains(name) {
                    share(topic, *old, &olds)
                } else {
                    topic.on(&master.name)
                };
                // When a server starts, nobody can confirm that a retention or a limit is removed.
                if wanted.keeps_policies
                    && let Some((new, old)) = new.as_mut().zip(*old)
                {
                    self.warn_of_kept(
                        OwnerKind::Topic.named(name),
                        new.inherit_policies(&Topic::of(old)),
                    );
                }

                // Find the messages that the change would make unreadable.
                if let Some(new) = &new {
                    let spec = new.spec(name, *old);
                    self.stranding.add(admin, master, *old, &spec).await;
                    if let (None, Some(holders)) = (old, &holders) {
                        self.stranding.add_master(admin, holders, &spec).await;
                    }
                }
                self.put_topic(master, name, *old, holders.as_ref(), new);
            }
        }

        let mut existing: Vec<&str> =
            tables.iter().flat_map(|table| table.keys()).map(|name| &**name).collect();
        existing.retain(|name| !is_group_topic(name));
        existing.sort();
        existing.dedup();

        let delete = |name: &str| Step::DeleteTopic(name.into(), masters.to_vec());
        Comparison { plan: self, kind: "topic", broker: None }.prune(
            existing.into_iter(),
            topics,
            delete,
        );
        Ok(())
    }

    /// Reports the `policies` that stay although the files lack them.
    fn warn_of_kept(&mut self, owner: Owner, policies: Vec<String>) {
        let policies = policies.join(", ");
        let warning = format!(
            "{owner} keeps its {policies}, which the file lacks; `rmq apply` would remove that"
        );
        if !policies.is_empty() && !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }

    /// Plans the change of a topic on `master`, if it differs. `new` is `None` if the files do not
    /// place the topic on this master; an existing topic then stays, with a warning.
    fn put_topic(
        &mut self,
        master: &BrokerAt,
        name: &str,
        old: Option<&TopicConfig>,
        holders: Option<&Holders>,
        new: Option<Topic>,
    ) {
        let before = old.map(Topic::of);
        let Some(new) = new else {
            if before.is_some() {
                let warning =
                    format!("topic {name} stays on {}, which its `brokers` lack", master.name);
                self.warnings.push(warning);
            }
            return;
        };
        if before.as_ref().is_some_and(|before| new.keeps_less_than(before)) {
            self.expiring.insert(OwnerKind::Topic.named(name));
        }
        let spec = new.spec(name, old);
        self.added_queues.extend(AddedQueues::of(master, old, holders, &spec));
        let mut comparison = Comparison { plan: self, kind: "topic", broker: Some(master) };
        let step = Step::Topic(spec);
        if let Some(change) = comparison.put(name, before.as_ref(), &new, false, step) {
            change.strands_messages =
                before.is_some_and(|before| new.readable() < before.readable());
        }
    }

    /// Plans the groups of the files on `master`, and the deletion of its other user groups.
    async fn add_groups(
        &mut self,
        admin: &Admin,
        master: &BrokerAt,
        master_count: usize,
        wanted: &Wanted,
    ) -> Result<()> {
        let Some(groups) = &wanted.file.groups else { return Ok(()) };
        let existing = admin.user_groups(&master.address).await?.subscription_group_table;
        let mut comparison = Comparison { plan: self, kind: "group", broker: Some(master) };
        for (name, group) in groups {
            let old = existing.get(name.as_str());
            let mut new = group.clone();
            if wanted.keeps_policies
                && let Some(old) = old
            {
                comparison.plan.warn_of_kept(
                    OwnerKind::Group.named(name),
                    new.inherit_policies(&Group::of(old)),
                );
            }

            let mut new = new.normalized(old);
            // A group from `export metadata` has the sum of its retry queues on all masters.
            if wanted.summed_groups.contains(name) {
                new.retry_queues = part(new.retry_queues, master_count);
            }

            if old.is_some_and(|old| new.keeps_less_than(&Group::of(old))) {
                comparison.plan.expiring.insert(OwnerKind::Group.named(name));
            }
            let before = old.map(Group::of);
            let forbidden_changes = new.forbidden_changes(name, before.as_ref());
            let step = Step::Group(Box::new(new.config(name, old)), forbidden_changes);
            comparison.put(name, before.as_ref(), &new, false, step);
        }

        comparison.prune(existing.keys().map(|name| &**name), groups, |_| Step::DeleteGroup);
        Ok(())
    }

    /// Plans the rate limits of accounts on `master`. Empty limits stand for none, so a deletion
    /// sets empty limits.
    async fn add_limits(
        &mut self,
        admin: &Admin,
        master: &BrokerAt,
        wanted: &Wanted,
    ) -> Result<()> {
        let Some(all) = &wanted.file.account_limits else { return Ok(()) };
        let existing = Limits::of_accounts(admin, master).await?;
        let none = Limits::default();
        let mut comparison = Comparison { plan: self, kind: "accountLimits", broker: Some(master) };
        for (name, new) in all {
            let old = existing.get(name).unwrap_or(&none);
            if old != new {
                let [before, after] = [old, new].map(|limits| short(&keys(limits).into()));
                comparison.push(
                    Action::Change,
                    name,
                    vec![format!("{before} -> {after}")],
                    Step::AccountLimits(new.clone()),
                );
            }
        }
        comparison.prune(existing.keys().map(String::as_str), all, |_| {
            Step::AccountLimits(Limits::default())
        });
        Ok(())
    }

    /// Plans the keys of the files, and the deletion of the other keys in their namespaces. The order
    /// configurations of other clusters stay.
    async fn add_kv(&mut self, admin: &Admin, target: &Target, wanted: &Wanted) -> Result<()> {
        let mut comparison = Comparison { plan: self, kind: "kv", broker: None };
        for (namespace, values) in wanted.file.kv.iter().flatten() {
            let mut existing = admin.kv_list(namespace).await?;
            if namespace == ORDER_TOPIC_CONFIG {
                let brokers = KnownBrokers::read(admin, target).await?;
                for (topic, order) in values {
                    if existing.get(topic) != Some(order) {
                        brokers.check(topic, order)?;
                    }
                }
                existing.retain(|topic, order| {
                    values.contains_key(topic) || brokers.concerns_only_cluster(order)
                });
            }

            let gone = existing.keys().filter(|key| !values.contains_key(*key));
            for key in values.keys().chain(gone) {
                let (action, setting) = match (existing.get(key), values.get(key)) {
                    (None, Some(new)) => (Action::Create, new.clone()),
                    (Some(old), Some(new)) if old != new => {
                        (Action::Change, format!("{old} -> {new}"))
                    }
                    (Some(old), None) => (Action::Delete, old.clone()),
                    _ => continue,
                };
                let step = Step::Kv(namespace.clone(), key.clone(), values.get(key).cloned());
                comparison.push(action, &format!("{namespace}/{key}"), vec![setting], step);
            }
        }
        Ok(())
    }

    /// Plans the accounts and the white list on `broker`. An account without a secret in the files
    /// keeps its secret. Fails if such an account is new.
    async fn add_accounts(
        &mut self,
        admin: &Admin,
        broker: &BrokerAt,
        wanted: &Wanted,
    ) -> Result<()> {
        if wanted.file.accounts.is_none() && wanted.file.white_list.is_none() {
            return Ok(());
        }
        // A broker that cannot list its accounts gets all those of the file.
        let listed = accounts_at(admin, &broker.address).await?;
        let is_listed = listed.is_some();
        let Accounts { accounts: existing, white_list: addresses } = listed.unwrap_or_default();

        let mut comparison = Comparison { plan: self, kind: "account", broker: Some(broker) };
        for (name, account) in wanted.file.accounts.iter().flatten() {
            let old = existing.get(name);
            let old_secret = old.and_then(|old| old.secret_key.as_deref());
            let secret = account
                .secret
                .as_deref()
                .or(old_secret)
                .ok_or_else(|| no_secret("account", name))?;
            let mut config = account.config(name, secret);
            let before = old.map(Account::of);
            let after = Account::of(&config);
            if is_listed {
                Account::omit_needless_lists(&mut config, before.as_ref());
            }
            let has_new_secret = Some(secret) != old_secret;
            comparison.put(name, before.as_ref(), &after, has_new_secret, Step::Account(config));
        }

        if let Some(accounts) = &wanted.file.accounts {
            comparison
                .prune(existing.keys().map(String::as_str), accounts, |_| Step::DeleteAccount);
        }

        if let Some(list) = wanted.file.white_list.as_ref().filter(|list| **list != addresses) {
            let setting = format!("[{}] -> [{}]", addresses.join(", "), list.join(", "));
            comparison.kind = "whiteList";
            // The white list has no name, so `-` stands in for one.
            comparison.push(Action::Change, "-", vec![setting], Step::WhiteList(list.join(",")));
        }
        Ok(())
    }

    /// Plans the users of ACL 2.0 on `master`. A password is sent only if it differs from the
    /// current one. Fails if a new user has no password.
    async fn add_users(&mut self, admin: &Admin, master: &BrokerAt, wanted: &Wanted) -> Result<()> {
        let Some(users) = &wanted.file.users else { return Ok(()) };
        let existing = users_at(admin, &master.address).await?;
        let mut comparison = Comparison { plan: self, kind: "user", broker: Some(master) };
        for (name, user) in users {
            let (old, old_secret) =
                existing.get(name).map(|(old, secret)| (old, secret.as_ref())).unzip();
            if old.is_none() && user.secret.is_none() {
                return Err(no_secret("user", name));
            }

            let secret = user.secret.clone().filter(|secret| Some(secret) != old_secret.flatten());
            let new = user.normalized();
            let has_new_secret = secret.is_some();
            comparison.put(
                name,
                old,
                &new,
                has_new_secret,
                Step::Users(new.changes(name, secret, old)),
            );
        }

        let delete = |name: &str| Step::Users(vec![UserChange::Delete(name.to_owned())]);
        comparison.prune(existing.keys().map(String::as_str), users, delete);
        Ok(())
    }
}

fn no_secret(what: &'static str, name: &str) -> ClientError {
    let problem = "is new, and needs the key `secretEnv` or `secret`".to_owned();
    ClientError::Illegal { what, value: name.to_owned(), problem }
}

/// Fails if the topic `name` is placed on a broker that is not among `masters`.
fn check_named_brokers(name: &str, topic: &Topic, masters: &[BrokerAt]) -> Result<()> {
    let is_master = |broker: &String| masters.iter().any(|master| *master.name == **broker);
    let mut named = topic.brokers.iter().flatten().chain(topic.queues_on.keys());
    match named.find(|broker| !is_master(broker)) {
        Some(unknown) => Err(ClientError::Illegal {
            what: "broker",
            value: unknown.clone(),
            problem: format!("of topic {name} is not among the masters"),
        }),
        None => Ok(()),
    }
}

/// One of `parts` parts of `total`, rounded up.
fn part(total: i32, parts: usize) -> i32 {
    (total.max(0) as usize).div_ceil(parts.max(1)) as i32
}

/// The part for one broker of a topic whose queues are sums. An existing topic stays on its brokers,
/// and keeps its queues if their sums are right.
fn share(total: &Topic, old: Option<&TopicConfig>, olds: &[Option<&TopicConfig>]) -> Option<Topic> {
    let existing: Vec<&TopicConfig> = olds.iter().flatten().copied().collect();
    if old.is_none() && !existing.is_empty() {
        return None;
    }
    let parts = if existing.is_empty() { olds.len() } else { existing.len() };
    let of = |total: i32, count: fn(&TopicConfig) -> i32| {
        let sum = existing.iter().map(|config| count(config)).fold(0, i32::saturating_add);
        match old {
            Some(old) if sum == total => count(old),
            _ => part(total, parts),
        }
    };
    let mut topic = total.clone();
    topic.read_queues = Some(of(total.readable(), |config| config.read_queue_nums));
    topic.queues = of(total.queues, |config| config.write_queue_nums);
    topic.on("")
}

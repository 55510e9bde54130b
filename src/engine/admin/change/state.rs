//! Reads the state of one server after some changes, and compares it with their effects.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::OnceCell;

use super::effect::Effect;
use super::rights::AccountEffect;
use crate::Admin;
use crate::servers::BrokerAt;
use crate::servers::outcome::Failure;
use crate::toolkit::apply::catalog::DEFAULT_ATTRIBUTES;
use rmq_client::error::Result;
use rmq_client::session::abilities::ServerKind;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::acl::AclConfig;
use rmq_protocol::bodies::groups::assignment::{ReceiveMode, ReceiveModeBody};
use rmq_protocol::bodies::groups::subscription_group::{
    SubscriptionGroupConfig, SubscriptionGroupTable,
};
use rmq_protocol::bodies::policy::{Attributes, is_set_by_broker};
use rmq_protocol::bodies::snapshots::{GroupOnBroker, MessageFate};
use rmq_protocol::bodies::topic_config::TopicConfig;
use rmq_protocol::bodies::users::UserTable;
use rmq_protocol::frame::Request;
use rmq_protocol::headers::clients::ConsumerGroupHeader;
use rmq_protocol::headers::groups::DeleteSubscriptionGroupHeader;
use rmq_protocol::headers::rmq_only::{AcknowledgeLossesHeader, MessageOfGroupHeader};
use rmq_protocol::headers::route::DeleteTopicInNamesrvHeader;
use rmq_protocol::names::{GroupName, MessageQueue, TopicName};
use rmq_protocol::request::codes::RequestCode;
use rmq_util::properties;
use rmq_util::properties::Property;

/// A clause that says how the state differs from the expected state; `None` if they match.
type Difference = Result<Option<String>, Failure>;

/// A table of a server, or the failure to read it. The table is read at its first use.
struct Table<T>(OnceCell<Result<T, Failure>>);

impl<T> Table<T> {
    fn unread() -> Self {
        Self(OnceCell::new())
    }

    async fn get(&self, read: impl Future<Output = Result<T>>) -> Result<&T, Failure> {
        let table = self.0.get_or_init(|| async { Ok(read.await?) }).await;
        table.as_ref().map_err(Failure::clone)
    }
}

pub(super) struct ServerState<'s> {
    admin: &'s Admin,
    server: &'s BrokerAt,
    changed_topics: Vec<TopicName>,
    topics: Table<BTreeMap<TopicName, TopicConfig>>,
    groups: Table<SubscriptionGroupTable>,
    accounts: Table<AclConfig>,
    users: Table<UserTable>,
}

impl<'s> ServerState<'s> {
    pub(super) fn new(admin: &'s Admin, server: &'s BrokerAt, effects: Vec<&Effect>) -> Self {
        let mut changed_topics = Vec::new();

        for effect in effects {
            if let Effect::Topic(TopicConfig { topic_name: topic, .. }) | Effect::NoTopic(topic) =
                effect
            {
                changed_topics.push(topic.clone());
            }
        }

        Self {
            admin,
            server,
            changed_topics,
            topics: Table::unread(),
            groups: Table::unread(),
            accounts: Table::unread(),
            users: Table::unread(),
        }
    }

    pub(super) fn forget_tables(&mut self) {
        self.topics = Table::unread();
        self.accounts = Table::unread();
        self.users = Table::unread();
    }

    /// Compares the state of the server with `effect`. Fails if the state cannot be read.
    pub(super) fn difference<'a>(&'a self, effect: &'a Effect) -> BoxFuture<'a, Difference> {
        Box::pin(async move {
            let address = &self.server.address;
            match effect {
                Effect::Topic(wanted) => {
                    Ok(topic_difference(wanted, self.topic(&wanted.topic_name).await?))
                }
                Effect::NoTopic(topic) => Ok(self
                    .topic(topic)
                    .await?
                    .map(|_| format!("topic {topic} exists; a client may have created it again"))),
                Effect::NoRoute(deletion) => self.remaining_route(deletion).await,
                Effect::Group(wanted) => {
                    Ok(group_difference(wanted, self.group(&wanted.group_name).await?))
                }
                Effect::NoGroup(deletion) => self.remaining_group(deletion).await,
                Effect::ReceiveMode(wanted) => self.other_mode(wanted).await,
                Effect::Policies { owner, changes } => {
                    let all = self.admin.policies_on(self.server).await?;
                    let found = all.into_iter().flatten().find(|found| found.owner == *owner);
                    let policies = found.map(|found| found.policies).unwrap_or_default();
                    Ok(not_kept(&owner.to_string(), lost_attributes(changes, &policies)))
                }

                Effect::Unblocked(message) => self.unfinished(message).await,
                Effect::Acknowledged(selection) => self.new_losses(selection).await,
                Effect::Account(wanted) => {
                    let config = self
                        .accounts
                        .get(self.read(RequestCode::GetBrokerClusterAclConfig))
                        .await?;
                    // Only the comparison of white lists depends on the number of account files.
                    let files = match wanted {
                        AccountEffect::WhiteList(_) => self.admin.account_files_at(address).await?,
                        _ => 1,
                    };
                    Ok(wanted.difference(config, files))
                }
                Effect::User(wanted) => {
                    Ok(wanted.difference(self.users.get(self.admin.user_table_at(address)).await?))
                }
                Effect::Setting { shown_by, setting, is_respelled } => {
                    self.other_setting(*shown_by, setting, *is_respelled).await
                }
                Effect::KeyValue { key, value } => {
                    let found = self.admin.kv_get_at(address, &key.namespace, &key.key).await?;
                    Ok((found != *value).then(|| format!("key {} has another value", key.key)))
                }
                Effect::Forgotten(label) => {
                    let snapshot =
                        self.admin.name_server_snapshot(address).await?.unwrap_or_default();
                    Ok(snapshot.misses(label).then(|| format!("it still expects {label}")))
                }
                Effect::Retired(name) => {
                    let snapshot =
                        self.admin.name_server_snapshot(address).await?.unwrap_or_default();
                    Ok((!snapshot.retired.contains(name))
                        .then(|| format!("it still expects {name}")))
                }
            }
        })
    }

    async fn read<B: Body>(&self, code: RequestCode) -> Result<B> {
        self.admin
            .body_of(
                &self.server.address,
                self.server.named(),
                &Request::of(code),
                self.admin.timeout(),
            )
            .await
    }

    async fn topic(&self, name: &TopicName) -> Result<Option<&TopicConfig>, Failure> {
        let read = self.admin.topic_configs_at(&self.server.address, &self.changed_topics);
        Ok(self.topics.get(read).await?.get(name))
    }

    async fn group(&self, name: &GroupName) -> Result<Option<&SubscriptionGroupConfig>, Failure> {
        let table = self.groups.get(self.read(RequestCode::GetAllSubscriptionGroupConfig)).await?;
        Ok(table.subscription_group_table.get(name))
    }

    /// Checks that the group has finished a message that was unblocked.
    async fn unfinished(&self, message: &MessageOfGroupHeader) -> Difference {
        let Self { admin, server, .. } = self;
        let MessageOfGroupHeader { group, topic, queue_id, offset } = message;
        let queue = MessageQueue {
            topic: topic.clone(),
            broker_name: server.name.clone(),
            queue_id: *queue_id,
        };
        if admin.stored_offset_at(&server.address, group, &queue).await? > Some(*offset) {
            return Ok(None);
        }

        // The offset of a lite group stays before the unfinished messages of its other lite topics.
        let request = Request::with_header(RequestCode::SurveyMessage, message);
        let fate: MessageFate =
            admin.body_of(&server.address, server.named(), &request, admin.timeout()).await?;
        Ok((fate.finished != Some(true)).then(|| format!("{group} has not passed offset {offset}")))
    }

    async fn remaining_route(&self, deletion: &DeleteTopicInNamesrvHeader) -> Difference {
        let DeleteTopicInNamesrvHeader { topic, cluster_name } = deletion;
        let route = self.admin.route_at(&self.server.address, topic).await?.unwrap_or_default();
        let left = route
            .broker_datas
            .iter()
            .find(|broker| cluster_name.as_ref().is_none_or(|cluster| *cluster == broker.cluster));
        Ok(left.map(|broker| format!("the route of {topic} still has {}", broker.broker_name)))
    }

    async fn remaining_group(&self, deletion: &DeleteSubscriptionGroupHeader) -> Difference {
        let group = &deletion.group_name;
        if self.group(group).await?.is_none() {
            return Ok(None);
        }
        if self.admin.members_at(group, &self.server.address).await?.is_some() {
            self.admin.warn(format!("the members of consumer group {group} have created it again"));
            return Ok(None);
        }
        Ok(Some(format!("consumer group {group} still exists")))
    }

    async fn other_mode(&self, wanted: &ReceiveModeBody) -> Difference {
        let ReceiveModeBody { consumer_group: group, mode, topic } = wanted;
        let pops = if self.admin.abilities(&self.server.address).await?.kind == ServerKind::Apache5
        {
            let modes: ReceiveModes = self.read(RequestCode::GetAllReceiveModes).await?;
            let found =
                modes.message_request_mode_map.get(topic).and_then(|groups| groups.get(group));
            found.is_some_and(|found| found.mode == ReceiveMode::Pop)
        } else {
            self.group(group).await?.is_some_and(|found| found.pop_topics.contains(topic))
        };
        Ok((pops != (*mode == ReceiveMode::Pop))
            .then(|| format!("{group} has the other mode in {topic}")))
    }

    /// Checks that none of the selected losses is still unacknowledged.
    async fn new_losses(&self, selection: &AcknowledgeLossesHeader) -> Difference {
        let header = ConsumerGroupHeader { consumer_group: selection.group.clone() };
        let states: Option<Vec<GroupOnBroker>> = self
            .admin
            .snapshot_of(self.server, Request::with_header(RequestCode::SurveyGroup, &header))
            .await?;
        let is_left =
            states.iter().flatten().flat_map(|state| &state.losses).any(|(topic, _, loss)| {
                !loss.acknowledged
                    && loss.time <= selection.until
                    && selection.topic.as_ref().is_none_or(|wanted| wanted == topic)
                    && selection.cause.as_deref().is_none_or(|wanted| wanted == loss.cause.name())
            });
        Ok(is_left.then(|| "the losses are still new".to_owned()))
    }

    /// Checks that the server shows the value of `wanted`.
    async fn other_setting(
        &self,
        shown_by: RequestCode,
        wanted: &Property,
        is_respelled: bool,
    ) -> Difference {
        let response =
            self.admin.session.ask(&self.server.address, None, &Request::of(shown_by)).await?;
        let settings = properties::parse(&String::from_utf8_lossy(response.body()));

        Ok(match properties::value(&settings, &wanted.key) {
            Some(found) if is_same_value(found, &wanted.value) => None,
            Some(found) if is_respelled && !are_comparable(found, &wanted.value) => None,
            None if is_respelled || wanted.value.is_empty() => None,
            Some(_) => Some(format!("{} has another value", wanted.key)),
            None => Some(format!("it has no key {}", wanted.key)),
        })
    }
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ReceiveModes {
    message_request_mode_map: BTreeMap<TopicName, BTreeMap<GroupName, ReceiveModeBody>>,
}

impl Body for ReceiveModes {}

/// Apache shows `TRUE` as `true`, and the fraction `1` as `1.0`.
fn is_same_value(found: &str, wanted: &str) -> bool {
    match (found.trim().parse::<f64>(), wanted.trim().parse::<f64>()) {
        (Ok(found), Ok(wanted)) => found == wanted,
        _ => found.trim().eq_ignore_ascii_case(wanted.trim()),
    }
}

/// Whether both are numbers, or both are single words.
fn are_comparable(found: &str, wanted: &str) -> bool {
    let is_number = |text: &str| text.trim().parse::<f64>().is_ok();
    let is_word = |text: &str| text.trim().chars().all(|c| c.is_ascii_alphabetic() || c == '_');
    (is_number(found) && is_number(wanted)) || (is_word(found) && is_word(wanted))
}

fn topic_difference(wanted: &TopicConfig, found: Option<&TopicConfig>) -> Option<String> {
    let topic = format!("topic {}", wanted.topic_name);
    let Some(found) = found else { return Some(format!("{topic} does not exist")) };
    // Apache 4 ignores the order flag. Only the order configuration of the name servers has an effect.
    let wanted_fields = TopicConfig {
        order: found.order,
        topic_filter_type: found.topic_filter_type,
        ..wanted.clone()
    };
    let mut lost = lost_fields(&json!(wanted_fields), &json!(found));
    lost.extend(lost_attributes(&wanted.attributes, &found.attributes));
    not_kept(&topic, lost)
}

fn group_difference(
    wanted: &SubscriptionGroupConfig,
    found: Option<&SubscriptionGroupConfig>,
) -> Option<String> {
    let group = format!("consumer group {}", wanted.group_name);
    let Some(found) = found else { return Some(format!("{group} does not exist")) };
    let mut lost = lost_fields(&group_fields(wanted), &group_fields(found));
    lost.extend(lost_attributes(&wanted.attributes, &found.attributes));
    not_kept(&group, lost)
}

/// The fields that a request sets, without the defaults that only some versions show.
fn group_fields(group: &SubscriptionGroupConfig) -> Value {
    let mut fields = json!(SubscriptionGroupConfig {
        pop_topics: BTreeSet::new(),
        consume_timeout_minute: None,
        group_sys_flag: None,
        group_retry_policy: group
            .group_retry_policy
            .clone()
            .filter(|policy| *policy != Default::default()),
        ..group.clone()
    });
    fields["consumeMessageOrderly"] = group.consume_message_orderly.into();
    fields
}

/// The fields of the JSON object `wanted` that differ in `found`, apart from attributes.
fn lost_fields(wanted: &Value, found: &Value) -> Vec<String> {
    let fields = wanted.as_object().into_iter().flatten();
    let lost = fields.filter(|(name, value)| *name != "attributes" && found[name] != **value);
    lost.map(|(name, _)| name.clone()).collect()
}

fn lost_attributes(changes: &Attributes, found: &Attributes) -> Vec<String> {
    let mut lost = Vec::new();
    for (change, value) in changes {
        let name = change.trim_start_matches(['+', '-']);
        let is_kept = match found.get(name) {
            Some(found) => !change.starts_with('-') && is_same_value(found, value),
            None => change.starts_with('-') || DEFAULT_ATTRIBUTES.contains(&(name, value)),
        };
        if !is_kept && !is_set_by_broker(name) {
            lost.push(name.to_owned());
        }
    }
    lost
}

fn not_kept(subject: &str, settings: Vec<String>) -> Option<String> {
    (!settings.is_empty()).then(|| format!("has not kept {} of {subject}", settings.join(", ")))
}

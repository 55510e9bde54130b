//! The state that a server must show after it has accepted a request.

use std::error::Error;

use super::rights::{AccountEffect, UserEffect};
use crate::topics::change::attribute_changes;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::assignment::ReceiveModeBody;
use rmq_protocol::bodies::groups::subscription_group::{GroupConfigList, SubscriptionGroupConfig};
use rmq_protocol::bodies::policy::{Attributes, Owner, OwnerKind};
use rmq_protocol::bodies::topic_config::{TopicConfig, TopicConfigList};
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::headers::groups::DeleteSubscriptionGroupHeader;
use rmq_protocol::headers::kv::{KvConfigKeyHeader, PutKvConfigHeader};
use rmq_protocol::headers::register::BrokerNameHeader;
use rmq_protocol::headers::rmq_only::{
    AcknowledgeLossesHeader, IS_RETIRED, MessageOfGroupHeader, SetPolicyHeader,
};
use rmq_protocol::headers::route::DeleteTopicInNamesrvHeader;
use rmq_protocol::headers::topics::{TopicHeader, UpdateTopicHeader};
use rmq_protocol::names::{BrokerName, TopicName};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::ext::Header;
use rmq_util::config_keys::running::KeyList;
use rmq_util::properties;
use rmq_util::properties::Property;

pub(super) type Decoded<T> = Result<T, Box<dyn Error>>;

/// A fact that must hold on a server after a change.
///
/// In the settings of topics, groups and policies, attributes are changes: `+name` with a value, or
/// `-name`.
pub(super) enum Effect {
    Topic(TopicConfig),
    NoTopic(TopicName),
    NoRoute(DeleteTopicInNamesrvHeader),
    Group(Box<SubscriptionGroupConfig>),
    NoGroup(DeleteSubscriptionGroupHeader),
    ReceiveMode(ReceiveModeBody),
    Policies {
        owner: Owner,
        changes: Attributes,
    },

    Unblocked(MessageOfGroupHeader),
    Acknowledged(AcknowledgeLossesHeader),
    Account(AccountEffect),
    User(UserEffect),
    /// A key of the configuration that the request `shown_by` returns.
    Setting {
        shown_by: RequestCode,
        setting: Property,
        /// Whether the server may show the value in another spelling, or hide it.
        is_respelled: bool,
    },
    KeyValue {
        key: KvConfigKeyHeader,
        value: Option<String>,
    },
    Forgotten(BrokerName),
    Retired(BrokerName),
}

impl Effect {
    /// The effects of `request`, which the server has accepted with `response`.
    pub(super) fn of(request: &Request, response: &Frame) -> Decoded<Vec<Self>> {
        let body = &request.body[..];
        let effect = match request.code {
            RequestCode::UpdateAndCreateTopic => Self::Topic(topic_of(header(request)?)),
            RequestCode::UpdateAndCreateTopicList => {
                let topics = TopicConfigList::decode(body)?.topic_config_list;
                return Ok(topics.into_iter().map(Self::Topic).collect());
            }
            RequestCode::DeleteTopicInBroker => {
                Self::NoTopic(header::<TopicHeader>(request)?.topic)
            }
            RequestCode::DeleteTopicInNamesrv => Self::NoRoute(header(request)?),
            RequestCode::UpdateAndCreateSubscriptionGroup => {
                Self::Group(Box::new(Body::decode(body)?))
            }
            RequestCode::UpdateAndCreateGroupList => {
                let groups = GroupConfigList::decode(body)?.group_config_list;
                return Ok(groups.into_iter().map(Box::new).map(Self::Group).collect());
            }
            RequestCode::DeleteSubscriptionGroup => Self::NoGroup(header(request)?),
            RequestCode::SetReceiveMode => Self::ReceiveMode(Body::decode(body)?),
            RequestCode::SetPolicy => {
                let SetPolicyHeader { kind, name, changes } = header(request)?;
                Self::Policies {
                    owner: kind.parse::<OwnerKind>()?.named(&name),
                    changes: attributes_of(&changes),
                }
            }

            RequestCode::UnblockQueue => Self::Unblocked(header(request)?),
            RequestCode::AcknowledgeLosses => Self::Acknowledged(header(request)?),
            RequestCode::UpdateAndCreateAclConfig => {
                Self::Account(AccountEffect::Put(header(request)?))
            }
            RequestCode::DeleteAclConfig => Self::Account(AccountEffect::Deleted(header(request)?)),
            RequestCode::UpdateGlobalWhiteAddrsConfig => {
                Self::Account(AccountEffect::WhiteList(header(request)?))
            }
            RequestCode::CreateUser | RequestCode::UpdateUser => {
                Self::User(UserEffect::Put(Body::decode(body)?))
            }
            RequestCode::DeleteUser => Self::User(UserEffect::Deleted(header(request)?)),
            RequestCode::CreateAcl | RequestCode::UpdateAcl => {
                Self::User(UserEffect::Entries(Body::decode(body)?))
            }
            RequestCode::DeleteAcl => Self::User(UserEffect::NoEntries(header(request)?)),
            RequestCode::UpdateBrokerConfig => {
                return Ok(settings(body, response, RequestCode::GetBrokerConfig));
            }
            RequestCode::UpdateNamesrvConfig => {
                return Ok(settings(body, response, RequestCode::GetNamesrvConfig));
            }
            // A deletion has no value field, so its `value` is `None`.
            RequestCode::PutKvConfig | RequestCode::DeleteKvConfig => Self::KeyValue {
                key: header(request)?,
                value: header::<PutKvConfigHeader>(request)?.value,
            },
            RequestCode::ForgetBroker => {
                let BrokerNameHeader { broker_name } = header(request)?;
                match request.fields.get(IS_RETIRED) {
                    Some(_) => Self::Retired(broker_name),
                    None => Self::Forgotten(broker_name),
                }
            }
            // The other requests start work, such as a cleanup, and leave no state to read back.
            _ => return Ok(Vec::new()),
        };
        Ok(vec![effect])
    }
}

pub(super) fn header<'r, H: Header<'r>>(request: &'r Request) -> Decoded<H> {
    let mut header = H::default();
    for (key, value) in &request.fields.0 {
        header.set(key, value.into())?;
    }
    Ok(header)
}

pub(super) fn topic_of(header: UpdateTopicHeader) -> TopicConfig {
    TopicConfig {
        attributes: attributes_of(header.attributes.as_deref().unwrap_or_default()),
        order: header.order,
        perm: header.perm,
        write_queue_nums: header.write_queue_nums,
        topic_sys_flag: header.topic_sys_flag.unwrap_or_default(),
        ..TopicConfig::new(header.topic, header.read_queue_nums)
    }
}

fn attributes_of(changes: &str) -> Attributes {
    attribute_changes(changes).map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

/// The effects of a configuration change with the properties in `body`.
///
/// An rmq server lists the changed keys in the remark of its response. Keys that do not take effect
/// at once are skipped, because the server does not show their new values.
fn settings(body: &[u8], response: &Frame, shown_by: RequestCode) -> Vec<Effect> {
    let remark = response.remark.as_deref().unwrap_or_default();

    let mut effects = Vec::new();
    for setting in properties::parse(&String::from_utf8_lossy(body)) {
        let is_in = |list: KeyList| list.keys_in(remark).any(|key| key == setting.key);
        if is_in(KeyList::AtStart) || is_in(KeyList::Unused) || is_in(KeyList::Announced) {
            continue;
        }
        let is_respelled = is_in(KeyList::Live);
        effects.push(Effect::Setting { shown_by, setting, is_respelled });
    }
    effects
}

//! Handles the requests about retention, marks and rate limits.

pub mod checks;
pub mod space;

use std::sync::Arc;

use self::checks::{AttributeChange, check, invalid};
use super::check_master;
use super::snapshots::page_of;
use crate::Broker;
use crate::handlers::failover::settings::confirm;
use crate::operations::caller::Caller;
use crate::operations::policies::keeping::{hold, kept_topics};
use crate::operations::policies::limits::{all_policies, attribute_of_account, report};
use crate::operations::policies::purge::retention;
use crate::operations::progress::is_of_users;
use crate::operations::send::checks::group_not_exist;
use crate::operations::state_logs;
use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use rmq_protocol::bodies::policy::{
    ACCOUNT_LIMITS, Attributes, OwnerKind, PoliciesOnBroker, RETENTION, Rate, is_policy,
};
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::headers::rmq_only::SetPolicyHeader;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;

fn parse(change: &str) -> Result<AttributeChange<'_>, Response> {
    let parsed = match change.strip_prefix('+') {
        Some(assignment) => assignment.split_once('=').map(|(name, value)| (name, Some(value))),
        None => change.strip_prefix('-').map(|name| (name, None)),
    };
    parsed.filter(|(name, _)| is_policy(name)).ok_or_else(|| {
        invalid(format!("expected +name=value or -name for a policy, found {change:?}"))
    })
}

/// SET_POLICY (51131): sets or removes policies of one topic, group or account. In a failover
/// group, responds when a majority has the change.
pub fn set(
    broker: &Broker,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let SetPolicyHeader { kind, name, changes } = request.header()?;
    check_master(broker)?;
    let kind: OwnerKind = kind.parse().map_err(invalid)?;
    let changes: Vec<AttributeChange<'_>> =
        changes.split(',').map(parse).collect::<Result<_, _>>()?;
    let caller = Caller::of(&broker.acl, connection, request);
    changes.iter().try_for_each(|change| check(broker, &caller, kind, *change))?;

    let edit = |attributes: &mut Attributes| {
        for (policy, value) in &changes {
            let attribute = if kind == OwnerKind::Account {
                attribute_of_account(policy, &name)
            } else {
                (*policy).to_owned()
            };
            attributes.remove(&attribute);
            if let Some(value) = value {
                attributes.insert(attribute, (*value).to_owned());
            }
        }
    };
    match kind {
        OwnerKind::Topic => edit_topic(broker, &name, &edit)?,
        OwnerKind::Group => edit_group(broker, &name, &edit)?,
        OwnerKind::Account => {
            // The limits of a deleted account can still be removed.
            if changes.iter().any(|(_, value)| value.is_some()) {
                check_account(broker, &name)?;
            }
            edit_accounts(broker, &edit);
        }
    }

    confirm(broker)?;
    // Copies the retention marks to the commit log, from which a lost table of groups gets them
    // back.
    state_logs::marks::save(broker);
    if changes.iter().any(|(name, _)| *name == RETENTION) {
        retention::expire(broker);
    }
    Ok(Response::success())
}

fn edit_topic(broker: &Broker, name: &str, edit: &dyn Fn(&mut Attributes)) -> Result<(), Response> {
    super::topics::check_name(&broker.topics, name)?;
    let exists = broker.topics.table().change(|topics| {
        let Some(topic) = topics.get_mut(name) else { return false };
        edit(&mut Arc::make_mut(topic).attributes);
        true
    });
    if !exists {
        let remark = format!("the topic {name} does not exist");
        return Err(Response::refuse(ResponseCode::TopicNotExist, remark));
    }
    Ok(())
}

fn edit_group(broker: &Broker, name: &str, edit: &dyn Fn(&mut Attributes)) -> Result<(), Response> {
    // The group is created if necessary, because its members may have used only other brokers so far.
    let exists = broker.groups.get_or_create(&broker.config(), name).is_some()
        && is_of_users(&broker.groups, name)
        && broker.groups.table().change(|groups| {
            let Some(group) = groups.get_mut(name) else { return false };
            edit(&mut Arc::make_mut(group).attributes);
            true
        });
    if exists { Ok(()) } else { Err(group_not_exist(name)) }
}

fn check_account(broker: &Broker, name: &str) -> Result<(), Response> {
    match &broker.acl {
        Some(acl) if acl.knows(name) => Ok(()),
        Some(_) => Err(invalid(format!("there is no account or user {name:?}"))),
        None => {
            Err(invalid("a limit for an account needs access control, which is off".to_owned()))
        }
    }
}

/// Edits the limits of accounts. They are stored as attributes of the reserved group [`ACCOUNT_LIMITS`].
fn edit_accounts(broker: &Broker, edit: &dyn Fn(&mut Attributes)) {
    broker.groups.table().change(|groups| {
        let mut limits = groups
            .remove(ACCOUNT_LIMITS)
            .map_or_else(|| SubscriptionGroupConfig::new(ACCOUNT_LIMITS), Arc::unwrap_or_clone);
        edit(&mut limits.attributes);
        if !limits.attributes.is_empty() {
            groups.insert(limits.group_name.clone(), Arc::new(limits));
        }
        true
    });
}

/// SURVEY_POLICIES (51132).
pub fn survey(broker: &Broker, _: &Arc<Connection>, request: &Frame) -> Result<Response, Response> {
    let all = all_policies(broker).into_iter();
    let kept = kept_topics(broker);
    page_of(
        request,
        all.map(|(owner, policies)| (owner.to_string(), (owner, policies))),
        |(owner, policies)| {
            let kept_by_owner = kept
                .iter()
                .filter(|(_, group)| owner.kind == OwnerKind::Group && **group == *owner.name);
            let topics = kept_by_owner.clone().map(|(topic, _)| topic);
            let covered =
                topics.filter(|topic| broker.topics.get(topic).is_some()).cloned().collect();
            let holds =
                kept_by_owner.filter_map(|(topic, group)| hold(broker, topic, group)).collect();
            Ok(PoliciesOnBroker {
                limits: report(broker, owner.kind, &owner.name, Rate::ALL),
                holds,
                covered: Some(covered),
                owner,
                policies,
            })
        },
    )
}

//! Handles the requests about the settings of consumer groups. Request code 200 creates or changes
//! a group, 225 several groups, 207 deletes a group, 5003 several, 201 lists all groups, and 352 returns one.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::policies::checks::{check_changes, check_deletion};
use super::{check_list_len, check_master, check_queues, not_saved};
use crate::Broker;
use crate::handlers::failover::settings::{confirm, share};
use crate::operations::caller::Caller;
use crate::operations::pop::receive::LONGEST_INVISIBLE_MS;
use crate::operations::{lifecycle, state_logs};
use crate::state::catalog::settings::Settings;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::five::lite_settings::check_group_attribute;
use rmq_protocol::bodies::groups::retry_policy::GroupRetryPolicy;
use rmq_protocol::bodies::groups::subscription_group::{
    GroupConfigList, PRIORITY_FACTOR, SubscriptionGroupConfig,
};
use rmq_protocol::bodies::lists::GroupsToDelete;
use rmq_protocol::bodies::policy::{ACCOUNT_LIMITS, OwnerKind, is_policy};
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::headers::groups::{DeleteSubscriptionGroupHeader, GroupHeader};
use rmq_protocol::headers::rmq_only::{CREATED_AGO, EXISTING_ONLY, WITH_AGES};
use rmq_protocol::names::{GroupName, check_len};
use rmq_protocol::request::ext::FieldList;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;

/// Maximum number of pauses in a retry policy.
const MAX_PAUSES: usize = 1000;

/// UPDATE_AND_CREATE_SUBSCRIPTIONGROUP (200).
pub fn update(
    broker: &Broker,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    check_master(broker)?;
    if request.body().is_empty() {
        return Ok(Response::success());
    }
    let caller = Caller::of(&broker.acl, connection, request);
    let settings =
        merged_settings(broker, &caller, SubscriptionGroupConfig::decode(request.body())?)?;

    tracing::info!(group = %settings.group_name, from = %connection.peer(), "group created or changed");
    broker
        .groups
        .table()
        .try_put(vec![(settings.group_name.clone(), settings)])
        .map_err(not_saved)?;
    confirm(broker)?;
    state_logs::marks::save(broker);
    Ok(Response::success())
}

/// UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST (225). Changes all groups or none.
pub(crate) fn update_all(
    broker: &Broker,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    check_master(broker)?;
    let requested = GroupConfigList::decode(request.body())?.group_config_list;
    check_list_len(requested.len())?;
    let caller = Caller::of(&broker.acl, connection, request);
    let named = |group: SubscriptionGroupConfig| (group.group_name.clone(), group);
    let groups = requested
        .into_iter()
        .map(|requested| merged_settings(broker, &caller, requested).map(named));
    let groups: Vec<_> = groups.collect::<Result<_, _>>()?;

    tracing::info!(groups = groups.len(), from = %connection.peer(), "groups created or changed");
    broker.groups.table().try_put(groups).map_err(not_saved)?;
    confirm(broker)?;
    state_logs::marks::save(broker);
    Ok(Response::success())
}

/// Validates the settings in a request, and completes them. Tools of RocketMQ 4 do not send the settings
/// of RocketMQ 5, which then keep their values.
fn merged_settings(
    broker: &Broker,
    caller: &Caller,
    requested: SubscriptionGroupConfig,
) -> Result<SubscriptionGroupConfig, Response> {
    let refuse = |remark: String| Response::refuse(ResponseCode::SystemError, remark);
    if requested.group_name.is_empty() {
        return Err(refuse("The specified group is blank.".to_owned()));
    }
    check_len(&requested.group_name)?;
    check_queues("retryQueueNums", requested.retry_queue_nums)?;
    requested.group_retry_policy.iter().try_for_each(check_policy).map_err(refuse)?;

    let before = broker.groups.get(&requested.group_name);
    let before =
        before.map_or_else(|| broker.groups.new_group(&requested.group_name), Arc::unwrap_or_clone);
    let attributes =
        changed_attributes(before.attributes.clone(), &requested.attributes).map_err(refuse)?;
    // Checks the changed attributes that are policies, such as rate limits.
    check_changes(broker, caller, OwnerKind::Group, &before.attributes, &attributes)?;

    Ok(SubscriptionGroupConfig {
        attributes,
        consume_timeout_minute: requested.consume_timeout_minute.or(before.consume_timeout_minute),
        group_retry_policy: requested.group_retry_policy.or(before.group_retry_policy),
        group_sys_flag: requested.group_sys_flag.or(before.group_sys_flag),
        creation: before.creation,
        // Only the requests 353 and 401 change these.
        forbidden_topics: before.forbidden_topics,
        pop_topics: before.pop_topics,
        ..requested
    })
}

/// Refuses pauses for which a consumer cannot make a message invisible.
fn check_policy(policy: &GroupRetryPolicy) -> Result<(), String> {
    let listed = policy.customized_retry_policy.as_ref().map_or(&[][..], |list| &list.next);
    let growing = policy.exponential_retry_policy.unwrap_or_default();
    if listed.len() > MAX_PAUSES {
        return Err(format!("a retry policy may list {MAX_PAUSES} pauses, found {}", listed.len()));
    }
    if growing.multiplier < 1 {
        return Err(format!("the multiplier must be at least 1, found `{}`", growing.multiplier));
    }
    let mut pauses = listed.iter().chain([&growing.initial, &growing.max]);
    match pauses.find(|pause| !(0..=LONGEST_INVISIBLE_MS).contains(*pause)) {
        Some(pause) => Err(format!("a pause must be between 0 ms and 12 h, found `{pause}` ms")),
        None => Ok(()),
    }
}

/// Applies `changes`, whose names begin with `+` to set an attribute and with `-` to remove it.
fn changed_attributes(
    mut attributes: BTreeMap<String, String>,
    changes: &BTreeMap<String, String>,
) -> Result<BTreeMap<String, String>, String> {
    for (change, value) in changes {
        let name = change.strip_prefix(['+', '-']).unwrap_or(change);
        if change.starts_with('-') {
            attributes.remove(name);
        } else if attributes.get(name) == Some(value) {
            continue;
        } else if is_policy(name) {
            attributes.insert(name.to_owned(), value.clone());
        } else if let Some(checked) = check_group_attribute(name, value) {
            checked?;
            attributes.insert(name.to_owned(), value.clone());
        } else if name != PRIORITY_FACTOR {
            return Err(format!(
                "the attribute {name:?} is not supported, only {PRIORITY_FACTOR} and those of lite groups"
            ));
        } else if value.parse::<u8>().is_ok_and(|factor| factor <= 100) {
            attributes.insert(name.to_owned(), value.clone());
        } else {
            return Err(format!("{PRIORITY_FACTOR} must be between 0 and 100, found {value:?}"));
        }
    }
    Ok(attributes)
}

/// DELETE_SUBSCRIPTIONGROUP (207).
pub fn delete(
    broker: &Broker,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    check_master(broker)?;
    let header: DeleteSubscriptionGroupHeader = request.header()?;
    // The tools of RocketMQ 5 use another name.
    let with_offsets = header.remove_offset
        || request.fields().get("cleanOffset")?.is_some_and(|clean| clean == "true");
    check_removal(broker, &Caller::of(&broker.acl, connection, request), &header.group_name)?;
    remove(broker, connection, header.group_name, with_offsets).map(|()| Response::success())
}

/// DELETE_SUBSCRIPTION_GROUP_LIST (5003). A list with a blank name is refused. If a deletion fails, the earlier
/// deletions stay.
pub(crate) fn delete_all(
    broker: &Broker,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    check_master(broker)?;
    let GroupsToDelete { group_name_list: groups, clean_offset } = Body::decode(request.body())?;
    check_list_len(groups.len())?;
    if groups.is_empty() || groups.iter().any(|group| group.trim().is_empty()) {
        return Err(Response::refuse(
            ResponseCode::INVALID_PARAMETER,
            "the list is empty, or has a blank name",
        ));
    }

    let caller = Caller::of(&broker.acl, connection, request);
    groups.iter().try_for_each(|group| check_removal(broker, &caller, group))?;
    groups.into_iter().try_for_each(|group| remove(broker, connection, group, clean_offset))?;
    Ok(Response::success())
}

fn check_removal(broker: &Broker, caller: &Caller, group: &str) -> Result<(), Response> {
    let Some(settings) = broker.groups.get(group) else { return Ok(()) };
    check_deletion(caller, &OwnerKind::Group.named(group), &settings.attributes)
}

/// Deletes the settings of `group`, and its progress if `with_offsets` is set. In a failover group,
/// waits until a majority has the deletion.
fn remove(
    broker: &Broker,
    connection: &Connection,
    group: GroupName,
    with_offsets: bool,
) -> Result<(), Response> {
    if *group == *ACCOUNT_LIMITS {
        return Err(Response::refuse(
            ResponseCode::NoPermission,
            "this group has the limits of accounts",
        ));
    }

    tracing::info!(%group, from = %connection.peer(), "group deleted");
    broker.groups.remove(&group);
    confirm(broker)?;
    // The commit log has a copy of the retention marks of all groups, which must not list this
    // group any more.
    state_logs::marks::save(broker);

    if with_offsets {
        lifecycle::forget_group(broker, &group);
        share(broker, |changed| changed.without_offsets.insert(group.to_string()))?;
    }
    if broker.config().auto_delete_unused_stats {
        broker.stats.forget_group(&group);
    }
    Ok(())
}

/// GET_ALL_SUBSCRIPTIONGROUP_CONFIG (201).
pub fn all(broker: &Broker, _: &Arc<Connection>, request: &Frame) -> Response {
    let mut table = SubscriptionGroupConfig::to_file(&broker.groups.snapshot());
    if !matches!(request.fields().get(WITH_AGES), Ok(Some(_))) {
        table.subscription_group_table.values_mut().for_each(|group| group.creation = None);
    }
    Response::with_body(table.encode())
}

/// GET_SUBSCRIPTIONGROUP_CONFIG (352) of RocketMQ 5.
pub fn get(broker: &Broker, _: &Arc<Connection>, request: &Frame) -> Result<Response, Response> {
    let GroupHeader { group } = request.header()?;
    let is_from_rmq = matches!(request.fields().get(EXISTING_ONLY), Ok(Some(_)));
    let settings = if is_from_rmq {
        broker.groups.get(&group)
    } else {
        broker.groups.get_or_create(&broker.config(), &group)
    };
    let settings = settings.ok_or_else(|| {
        let remark = format!("No group in this broker. group: {group}");
        Response::refuse(ResponseCode::SubscriptionGroupNotExist, remark)
    })?;
    let response = Response::with_body(settings.encode());
    let Some(creation) = settings.creation.filter(|_| is_from_rmq) else { return Ok(response) };
    let mut fields = FieldList::default();
    fields.set(CREATED_AGO, broker.store.now().since(creation.time).to_string());
    Ok(response.and_fields(fields))
}

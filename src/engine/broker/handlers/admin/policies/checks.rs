//! Authorizes and validates changes of policies.

use std::time::Duration;

use crate::Broker;
use crate::operations::caller::Caller;
use rmq_protocol::bodies::policy::{
    self, Attributes, Owner, OwnerKind, RETENTION, is_policy, parse_retention,
};
use rmq_protocol::frame::Response;
use rmq_protocol::request::responses::ResponseCode;

/// An attribute with its new value; `None` removes it.
pub(super) type AttributeChange<'a> = (&'a str, Option<&'a str>);

pub(super) fn invalid(remark: String) -> Response {
    Response::refuse(ResponseCode::SystemError, remark)
}

/// Checks the policies that differ between the attributes `old` and `new`.
pub fn check_changes(
    broker: &Broker,
    caller: &Caller,
    kind: OwnerKind,
    old: &Attributes,
    new: &Attributes,
) -> Result<(), Response> {
    let mut changed = old
        .keys()
        .chain(new.keys())
        .filter(|name| is_policy(name) && old.get(*name) != new.get(*name));
    changed
        .try_for_each(|name| check(broker, caller, kind, (name, new.get(name).map(String::as_str))))
}

/// Checks that the caller may delete a topic or group with these attributes, which removes its policies.
pub fn check_deletion(
    caller: &Caller,
    owner: &Owner,
    attributes: &Attributes,
) -> Result<(), Response> {
    match attributes.keys().find(|name| is_policy(name)) {
        Some(policy) if !caller.is_super() => Err(Response::refuse(
            ResponseCode::NoPermission,
            format!(
                "only administrators and super users may delete the {owner}, because it has {policy}"
            ),
        )),
        _ => Ok(()),
    }
}

pub(super) fn check(
    broker: &Broker,
    caller: &Caller,
    kind: OwnerKind,
    (name, value): AttributeChange<'_>,
) -> Result<(), Response> {
    // Otherwise a team could lift its own limits, or fill the disk that all teams share.
    if !caller.is_super() {
        return Err(Response::refuse(
            ResponseCode::NoPermission,
            format!("only administrators and super users may change {name}"),
        ));
    }

    let Some(value) = value else { return Ok(()) };
    policy::check(kind, name, value).map_err(invalid)?;
    let longest: Duration = broker.store.config().cleaning.keep;
    if name == RETENTION && parse_retention(value).is_ok_and(|time| time > longest) {
        let hours = longest.as_secs() / 3600;
        return Err(invalid(format!(
            "a retention cannot be longer than fileReservedTime, which is {hours} h"
        )));
    }
    Ok(())
}

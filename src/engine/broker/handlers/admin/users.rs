//! Handles the requests that show or change the users of ACL 2.0 and their policies (request codes 3001
//! to 3010).

use std::sync::Arc;

use crate::Broker;
use crate::acl::{Acl, User, UserChangeError, UserEditor, Users};
use crate::handlers::failover::settings::confirm;
use crate::operations::caller::Caller;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::users::{AclInfo, UserInfo, subject_of, user_in};
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::headers::users::{ListAclsHeader, ListUsersHeader, SubjectHeader, UserHeader};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;

fn users_of(users: &Option<Arc<Users>>) -> Result<&Users, Response> {
    let remark = "this broker has no users (authenticationEnabled=false)";
    users.as_deref().ok_or_else(|| Response::refuse(ResponseCode::RequestCodeNotSupported, remark))
}

fn refused(reason: impl Into<String>) -> Response {
    Response::refuse(ResponseCode::NoPermission, reason.into())
}

fn name_in(subject: &str) -> Result<&str, Response> {
    user_in(subject).ok_or_else(|| refused("the subject must be User:NAME"))
}

/// The requests that change users or policies (3001 to 3003, 3006 to 3008).
pub(crate) fn change(
    broker: &Broker,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let users = users_of(&broker.users)?;
    let code = request.request_code();
    let caller = Caller::of(&broker.acl, connection, request);
    // Tools send a change to every replica, which may already have it by replication.
    let may_repeat = broker.group.get().is_some() || broker.config().is_slave();
    let editor = UserEditor { is_super: caller.is_super(), may_repeat };

    let UserHeader { username } = request.header()?;
    let header = request.header::<SubjectHeader>()?;
    let user = || {
        // The error of the decoder could quote the password.
        let info = UserInfo::decode(request.body()).map_err(|_| refused("the body is no user"))?;
        Ok::<_, Response>(UserInfo { username: username.clone(), ..info })
    };

    let changed = match code {
        RequestCode::CreateUser => users.create(&user()?, editor),
        RequestCode::UpdateUser => users.update(&user()?, editor),
        RequestCode::DeleteUser => users.delete(&username, editor),
        RequestCode::DeleteAcl => {
            let SubjectHeader { subject, policy_type, resource } = &header;
            users.remove_entries(
                name_in(subject)?,
                policy_type.as_deref(),
                resource.as_deref(),
                editor,
            )
        }
        // AUTH_CREATE_ACL and AUTH_UPDATE_ACL, which have the same effect.
        _ => {
            if broker.acl.as_ref().is_some_and(|acl| !acl.usual_checks().rights) {
                return Err(refused(
                    "this broker checks no rights, so the rule would have no effect; set authorizationEnabled=true",
                ));
            }
            let acl = AclInfo::decode(request.body())?;
            let name = name_in(&acl.subject).or_else(|_| name_in(&header.subject))?;
            users.add_entries(name, &acl.policies)
        }
    };

    changed.map_err(|error| match error {
        UserChangeError::Refused(reason) => refused(reason),
        error => Response::refuse(ResponseCode::SystemError, error.to_string()),
    })?;

    let user = user_in(&header.subject).unwrap_or(&username);
    let by = caller.account;
    tracing::info!(request = code.name(), user, by, peer = %caller.peer, "the users are changed");
    confirm(broker)?;
    Ok(Response::success())
}

/// AUTH_GET_USER (3004) and AUTH_LIST_USER (3005). A caller gets only the passwords that it may replace.
pub(crate) fn show(
    broker: &Broker,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let users = users_of(&broker.users)?;
    let is_super = Caller::of(&broker.acl, connection, request).is_super();
    let mut update = request.detached();
    update.code = RequestCode::UpdateUser.code();
    let may_update = |acl: &Arc<Acl>| acl.check_verified(&update, connection.peer().ip()).is_ok();
    let is_manager = broker.acl.as_ref().is_none_or(may_update);
    let info = |user: Arc<User>| {
        if is_super || (is_manager && !user.is_super) {
            user.info()
        } else {
            UserInfo { password: None, ..user.info() }
        }
    };
    if request.request_code() == RequestCode::GetUser {
        let UserHeader { username } = request.header()?;
        return Ok(response_with(users.get(&username).map(info)));
    }
    let filter = request.header::<ListUsersHeader>()?.filter.unwrap_or_default();
    let found = users.all().into_iter().filter(|user| user.name().contains(&filter));
    Ok(response_with(unless_empty(found.map(info).collect())))
}

/// AUTH_GET_ACL (3009).
pub(crate) fn policies(
    broker: &Broker,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let SubjectHeader { subject, .. } = request.header()?;
    let user = users_of(&broker.users)?.get(name_in(&subject)?);
    Ok(response_with(acl_of(&*user.ok_or_else(|| refused("The subject is not exist."))?, "")))
}

/// AUTH_LIST_ACL (3010).
pub(crate) fn all_policies(
    broker: &Broker,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let ListAclsHeader { subject_filter, resource_filter } = request.header()?;
    let subject = subject_filter.unwrap_or_default();
    let resource = resource_filter.unwrap_or_default();
    let users = users_of(&broker.users)?.all();
    let acls = users.iter().filter_map(|user| acl_of(user, &resource));
    Ok(response_with(unless_empty(acls.filter(|acl| acl.subject.contains(&subject)).collect())))
}

/// The entries of `user` whose resources contain `filter`; `None` if there are none.
fn acl_of(user: &User, filter: &str) -> Option<AclInfo> {
    let mut policies = user.policies();
    policies.retain_mut(|policy| {
        policy.entries.retain(|entry| entry.resource.contains(filter));
        !policy.entries.is_empty()
    });
    Some(AclInfo { policies: unless_empty(policies)?, subject: subject_of(user.name()) })
}

fn unless_empty<T>(list: Vec<T>) -> Option<Vec<T>> {
    if list.is_empty() { None } else { Some(list) }
}

fn response_with(body: Option<impl Body>) -> Response {
    body.map_or_else(Response::success, |body| Response::with_body(body.encode()))
}

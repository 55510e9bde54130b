//! Handles the requests that show or change the accounts and white lists of access control (request
//! codes 50 to 54).

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::Broker;
use crate::acl::Acl;
use crate::acl::edit::EditError;
use crate::handlers::failover::settings::confirm;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::acl::{ACCESS_CONTROL_OFF, PlainAccessConfig};
use rmq_protocol::bodies::data_version::DataVersion;
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::headers::acl::{
    AclInfoResponseHeader, DeleteAclConfigHeader, UpdateAclConfigHeader,
    UpdateGlobalWhiteAddrsHeader,
};
use rmq_protocol::names::{BrokerName, ClusterName};
use rmq_protocol::request::ext::FieldList;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;

/// Splits a list that is separated by commas; `None` if it is absent.
fn list(text: Option<&str>) -> Option<Vec<String>> {
    let parts = text?.split(',').filter(|part| !part.trim().is_empty());
    Some(parts.map(str::to_owned).collect())
}

/// Applies `change` and builds the response. An error gets the code `failed`. Its remark is
/// `not_found` if the account or file does not exist, and otherwise describes the error.
fn apply_change(
    broker: &Broker,
    failed: ResponseCode,
    not_found: String,
    change: impl FnOnce(&Acl) -> Result<(), EditError>,
) -> Result<Response, Response> {
    change(acl_of(&broker.acl, failed)?).map_err(|error| match error {
        EditError::NotFound => Response::refuse(failed, not_found),
        error => Response::refuse(failed, error.to_string()),
    })?;
    confirm(broker)?;
    Ok(Response::success())
}

/// Access control, or the refusal with `code` if it is off.
fn acl_of(acl: &Option<Arc<Acl>>, code: ResponseCode) -> Result<&Acl, Response> {
    acl.as_deref()
        .filter(|acl| acl.has_accounts())
        .ok_or_else(|| Response::refuse(code, ACCESS_CONTROL_OFF))
}

/// UPDATE_AND_CREATE_ACL_CONFIG (50).
pub fn update(
    broker: &Broker,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let header: UpdateAclConfigHeader = request.header()?;
    let name = header.access_key.clone();
    let account = PlainAccessConfig {
        topic_perms: list(header.topic_perms.as_deref()),
        group_perms: list(header.group_perms.as_deref()),
        access_key: Some(header.access_key),
        secret_key: header.secret_key,
        white_remote_address: header.white_remote_address,
        admin: header.admin,
        default_topic_perm: header.default_topic_perm,
        default_group_perm: header.default_group_perm,
    };
    tracing::info!(account = name, peer = %connection.peer(), "an account is changed");
    let remark =
        format!("The accesskey[{name}] corresponding to accessConfig has been updated failed.");
    apply_change(broker, ResponseCode::UpdateAclConfigFailed, remark, |acl| {
        acl.put_account(&account)
    })
}

/// DELETE_ACL_CONFIG (51).
pub fn delete(
    broker: &Broker,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let DeleteAclConfigHeader { access_key: name } = request.header()?;
    tracing::info!(account = name, peer = %connection.peer(), "an account is deleted");
    let remark =
        format!("The accesskey[{name}] corresponding to accessConfig has been deleted failed.");
    apply_change(broker, ResponseCode::DeleteAclConfigFailed, remark, |acl| {
        match acl.delete_account(&name) {
            // Tools send the request to all members, and each forwards it to the leader.
            Err(EditError::NotFound) if acl.has_just_deleted(&name) => Ok(()),
            deleted => deleted,
        }
    })
}

/// UPDATE_GLOBAL_WHITE_ADDRS_CONFIG (53).
pub fn set_white_list(
    broker: &Broker,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let header: UpdateGlobalWhiteAddrsHeader = request.header()?;
    let addresses = header.global_white_addrs;
    tracing::info!(addresses, peer = %connection.peer(), "the white list is changed");
    let remark = format!("The globalWhiteAddresses[{addresses}] has been updated failed.");
    let addresses = list(Some(&addresses)).unwrap_or_default();
    apply_change(broker, ResponseCode::UpdateGlobalWhiteAddrsFailed, remark, |acl| {
        acl.set_white_list(&addresses, header.acl_file_full_path.as_deref())
    })
}

/// GET_BROKER_CLUSTER_ACL_INFO (52): versions of the access control files.
pub fn versions(broker: &Broker, _: &Arc<Connection>, _: &Frame) -> Result<Response, Response> {
    let (version, files) = acl_of(&broker.acl, ResponseCode::SystemError)?.versions();
    let files: BTreeMap<String, DataVersion> =
        files.into_iter().map(|(path, version)| (path.display().to_string(), version)).collect();
    let config = broker.config();
    Ok(Response::with_header(&AclInfoResponseHeader {
        version: String::from_utf8_lossy(&version.encode()).into_owned(),
        all_acl_file_version: serde_json::to_string(&files).ok(),
        broker_name: BrokerName::from(config.broker_name.as_str()),
        broker_addr: config.broker_address(),
        cluster_name: ClusterName::from(config.broker_cluster_name.as_str()),
    }))
}

/// GET_BROKER_CLUSTER_ACL_CONFIG (54): all accounts and white lists. The response contains secrets.
pub fn all(broker: &Broker, _: &Arc<Connection>, _: &Frame) -> Result<Response, Response> {
    let accounts = acl_of(&broker.acl, ResponseCode::SystemError)?.config();
    Ok(Response::with_body(accounts.encode()).and_fields(FieldList::default()))
}

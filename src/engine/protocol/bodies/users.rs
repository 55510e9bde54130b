//! Bodies of the requests 3001 to 3010, which manage the users of ACL 2.0 and their policies.
//!
//! All values are text, as clients send them. The broker checks them (`broker/acl/users/`).

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Body;

/// Precedes the name of a user in [`AclInfo::subject`].
const USER_SUBJECT: &str = "User:";

/// A user. In an update, a missing field keeps its value.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct UserInfo {
    pub password: Option<String>,
    /// `enable` or `disable`.
    pub user_status: Option<String>,
    /// `Super` or `Normal`.
    pub user_type: Option<String>,
    pub username: String,
}

impl fmt::Debug for UserInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UserInfo").field("username", &self.username).finish_non_exhaustive()
    }
}

/// The policies of a user.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct AclInfo {
    pub policies: Vec<PolicyInfo>,
    /// `User:NAME`.
    pub subject: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct PolicyInfo {
    pub entries: Vec<EntryInfo>,
    /// `Custom`, or `Default` for entries that count only if no custom one matches.
    pub policy_type: Option<String>,
}

/// Allows or denies actions on a resource.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct EntryInfo {
    /// `Pub`, `Sub`, `Create`, `Update`, `Delete`, `Get`, `List` or `All`.
    pub actions: Vec<String>,
    /// `Allow` or `Deny`.
    pub decision: String,
    /// Such as `Topic:Orders`, `Group:shop-*` or `*`.
    pub resource: String,
    /// Addresses or networks of the clients to which the entry applies; `None` for all.
    pub source_ips: Option<Vec<String>>,
}

impl Body for UserInfo {}
impl Body for Vec<UserInfo> {}
impl Body for AclInfo {}
impl Body for Vec<AclInfo> {}

/// The subject for the user `name`.
pub(crate) fn subject_of(name: &str) -> String {
    format!("{USER_SUBJECT}{name}")
}

/// The name of the user in a subject; `None` for another kind of subject.
pub(crate) fn user_in(subject: &str) -> Option<&str> {
    let (kind, name) = subject.split_at_checked(USER_SUBJECT.len())?;
    kind.eq_ignore_ascii_case(USER_SUBJECT).then_some(name)
}

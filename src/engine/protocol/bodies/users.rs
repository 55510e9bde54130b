//! Bodies of the requests 3001 to 3010, which manage the users of ACL 2.0 and their policies.
//!
//! All values are text, as clients send them. The broker checks them (`broker/acl/users/`).

use std::collections::HashMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use rmq_util::text::escaping::quoted;

use crate::bodies::impl_body;

/// Precedes the name of a user in [`AclInfo::subject`].
const USER_SUBJECT: &str = "User:";

/// Types of users.
pub const SUPER: &str = "Super";
pub const NORMAL: &str = "Normal";
/// States of users.
pub const ENABLED: &str = "enable";
pub const DISABLED: &str = "disable";
/// Types of policies.
pub const CUSTOM: &str = "Custom";
pub const DEFAULT: &str = "Default";
/// Decisions.
pub const ALLOW: &str = "Allow";
pub const DENY: &str = "Deny";

/// A user. In an update, a missing field keeps its value.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct UserInfo {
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
pub struct AclInfo {
    pub policies: Vec<PolicyInfo>,
    /// `User:NAME`.
    pub subject: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PolicyInfo {
    pub entries: Vec<EntryInfo>,
    /// `Custom`, or `Default` for entries that count only if no custom one matches.
    pub policy_type: Option<String>,
}

impl PolicyInfo {
    /// [`CUSTOM`] or [`DEFAULT`].
    pub fn kind(&self) -> &str {
        self.policy_type.as_deref().unwrap_or(CUSTOM)
    }
}

/// Explains why deleting the custom entry of `user` for `resource` would not end that right; `None` if it would.
pub fn right_after_deletion(user: &str, policies: &[PolicyInfo], resource: &str) -> Option<String> {
    let has_entry = |kind: &str, decision: &str| {
        let of_kind = policies.iter().filter(|policy| policy.kind().eq_ignore_ascii_case(kind));
        let mut entries = of_kind.flat_map(|policy| &policy.entries);
        entries.any(|entry| {
            entry.resource == resource && entry.decision.eq_ignore_ascii_case(decision)
        })
    };
    // Whoever deletes a denial does not mean to end a right.
    (has_entry(DEFAULT, ALLOW) && !has_entry(CUSTOM, DENY)).then(|| {
        format!(
            "{user} would keep the right to {resource}, which is in the policy Default; remove it \
             with `rmq acl set {} --revoke {}`",
            quoted(user),
            quoted(resource)
        )
    })
}

/// Allows or denies actions on a resource.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct EntryInfo {
    /// `Pub`, `Sub`, `Create`, `Update`, `Delete`, `Get`, `List` or `All`.
    pub actions: Vec<String>,
    /// `Allow` or `Deny`.
    pub decision: String,
    /// Such as `Topic:Orders`, `Group:shop-*` or `*`.
    pub resource: String,
    /// Addresses or networks of the clients to which the entry applies; `None` for all.
    pub source_ips: Option<Vec<String>>,
}

impl EntryInfo {
    /// The entry for a permission of RocketMQ 4. All but `PUB`, `SUB` and `PUB|SUB` deny everything.
    pub fn of_permission(resource: String, permission: &str) -> Self {
        let (decision, actions): (_, &[&str]) = match permission.trim() {
            "PUB" => (ALLOW, &["Pub"]),
            "SUB" => (ALLOW, &["Sub"]),
            "PUB|SUB" | "SUB|PUB" => (ALLOW, &["Pub", "Sub"]),
            _ => (DENY, &["All"]),
        };
        let actions = actions.iter().map(|action| (*action).to_owned()).collect();
        Self { actions, decision: decision.to_owned(), resource, source_ips: None }
    }
}

/// A user with its password and policies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserRecord {
    #[serde(flatten)]
    pub user: UserInfo,
    #[serde(default)]
    pub policies: Vec<PolicyInfo>,
}

impl UserRecord {
    /// The entries, each with the type of its policy.
    pub fn entries(&self) -> impl Iterator<Item = (&str, &EntryInfo)> {
        self.policies
            .iter()
            .flat_map(|policy| policy.entries.iter().map(|entry| (policy.kind(), entry)))
    }
}

/// All users of a broker: the content of `config/users.json`, which only rmq has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserTable {
    pub users: Vec<UserRecord>,
}

impl UserTable {
    pub fn get(&self, name: &str) -> Option<&UserRecord> {
        self.users.iter().find(|record| record.user.username == name)
    }

    /// Joins the responses to 3005 and 3010.
    pub fn join(users: Vec<UserInfo>, acls: Vec<AclInfo>) -> Self {
        let mut policies: HashMap<String, _> =
            acls.into_iter().map(|acl| (acl.subject, acl.policies)).collect();
        let users = users.into_iter().map(|user| UserRecord {
            policies: policies.remove(&subject_of(&user.username)).unwrap_or_default(),
            user,
        });
        Self { users: users.collect() }
    }
}

impl_body!(UserInfo, Vec<UserInfo>, AclInfo, Vec<AclInfo>);

/// The subject for the user `name`.
pub fn subject_of(name: &str) -> String {
    format!("{USER_SUBJECT}{name}")
}

/// The name of the user in a subject; `None` for another kind of subject.
pub fn user_in(subject: &str) -> Option<&str> {
    let (kind, name) = subject.split_at_checked(USER_SUBJECT.len())?;
    kind.eq_ignore_ascii_case(USER_SUBJECT).then_some(name)
}

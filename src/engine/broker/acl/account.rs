//! Parses access control files (`broker.md` 5.11). Each file contains white lists, a version, and
//! accounts with their permissions. `edit.rs` changes the files.

use std::collections::HashMap;
use std::path::PathBuf;

use serde_yaml_ng::Value;

use super::permission::{Permission, split};
use crate::engine::protocol::bodies::acl::PlainAccessConfig;
use crate::engine::protocol::bodies::data_version::DataVersion;
use crate::engine::protocol::name_rules::holds_state;
use crate::engine::protocol::names::retry_topic;
use crate::engine::protocol::request::signature::Credentials;
use crate::engine::util::addresses::Addresses;
use crate::engine::util::clock::TimestampMs;
use crate::engine::util::yaml::scalar_text;

/// Access keys and secret keys must be longer than this, in characters.
const SHORT: usize = 6;

/// Keys in the YAML files.
pub(super) const ACCOUNTS: &str = "accounts";
pub(super) const ACCESS_KEY: &str = "accessKey";
pub(super) const SECRET_KEY: &str = "secretKey";
pub(super) const WHITE_LIST: &str = "globalWhiteRemoteAddresses";
pub(super) const DATA_VERSION: &str = "dataVersion";

/// Content of one file. `text` and `accounts` contain secrets.
pub(super) struct AclFile {
    pub(super) path: PathBuf,
    pub(super) text: String,
    pub(super) version: DataVersion,
    pub(super) white_list: Vec<String>,
    pub(super) accounts: Vec<PlainAccessConfig>,
}

/// An account, ready for checks.
pub(super) struct Account {
    pub(super) credentials: Credentials,
    pub(super) white_list: Addresses,
    pub(super) admin: bool,
    default_topic: Permission,
    default_group: Permission,
    /// Explicit permissions, by topic. Groups are stored under the names of their retry topics.
    resources: HashMap<String, Permission>,
}

impl AclFile {
    /// Parses the text of a file. The error describes the problem without any secret.
    pub(super) fn parse(path: PathBuf, text: String) -> Result<Self, String> {
        let yaml = parse_yaml(&text)?;
        let list = |key| yaml.get(key).and_then(Value::as_sequence).into_iter().flatten();
        let version = list(DATA_VERSION).next();
        let number = |key| version.and_then(|v| v.get(key)).and_then(Value::as_i64);
        Ok(Self {
            version: DataVersion {
                counter: number("counter").unwrap_or_default(),
                timestamp: number("timestamp").map_or_else(TimestampMs::now, TimestampMs),
            },
            white_list: list(WHITE_LIST).filter_map(scalar_text).collect(),
            accounts: list(ACCOUNTS).map(account_of).collect(),
            path,
            text,
        })
    }
}

/// Parses the text as YAML. An empty text counts as an empty map.
pub(super) fn parse_yaml(text: &str) -> Result<Value, String> {
    let yaml: Value = serde_yaml_ng::from_str(text).map_err(|error| {
        // Only the position is used, because the text of the error may quote a secret.
        let place = error.location();
        place.map_or_else(
            || "invalid YAML".to_owned(),
            |place| format!("line {}, column {}: invalid YAML", place.line(), place.column()),
        )
    })?;
    match yaml {
        Value::Null => Ok(Value::Mapping(Default::default())),
        Value::Mapping(_) => Ok(yaml),
        _ => Err("expected keys and values".to_owned()),
    }
}

fn account_of(yaml: &Value) -> PlainAccessConfig {
    let text = |key: &str| yaml.get(key).and_then(scalar_text);
    let list = |key: &str| {
        let list = yaml.get(key).and_then(Value::as_sequence);
        list.map(|list| list.iter().filter_map(scalar_text).collect::<Vec<_>>())
    };
    PlainAccessConfig {
        access_key: text(ACCESS_KEY),
        admin: text("admin").is_some_and(|text| text.eq_ignore_ascii_case("true")),
        default_group_perm: text("defaultGroupPerm"),
        default_topic_perm: text("defaultTopicPerm"),
        group_perms: list("groupPerms"),
        secret_key: text(SECRET_KEY),
        topic_perms: list("topicPerms"),
        white_remote_address: text("whiteRemoteAddress"),
    }
}

/// Returns the access key and the secret key of an account. Fails if one is missing or too short.
/// The error is worded as in Apache, but does not contain the secret key.
pub(super) fn check_keys(config: &PlainAccessConfig) -> Result<(&str, &str), String> {
    let is_long = |key: &&str| key.encode_utf16().count() > SHORT;
    let access = config.access_key.as_deref().filter(is_long);
    let secret = config.secret_key.as_deref().filter(is_long);
    access.zip(secret).ok_or_else(|| {
        let name = config.access_key.as_deref().unwrap_or("null");
        format!("The accessKey={name} and secretKey cannot be null and length should longer than 6")
    })
}

impl Account {
    /// Prepares an account for checks. The error describes the problem without the secret key.
    pub(super) fn new(config: &PlainAccessConfig) -> Result<Self, String> {
        let (name, secret) = check_keys(config)?;
        let of_account = |problem: String| format!("account {name}: {problem}");
        let mut resources = HashMap::new();
        for (kind, texts) in [("group", &config.group_perms), ("topic", &config.topic_perms)] {
            for text in texts.iter().flatten() {
                let problem = || of_account(format!("expected {kind}=PERM, found `{text}`"));
                let (resource, permission) = split(text).ok_or_else(problem)?;
                let resource = if kind == "group" {
                    retry_topic(resource).to_string()
                } else {
                    resource.to_owned()
                };
                resources.insert(resource, Permission::of(Some(permission)));
            }
        }
        let white_list = config.white_remote_address.as_deref().unwrap_or_default();
        Ok(Self {
            credentials: Credentials::new(name, secret),
            white_list: Addresses::parse(white_list).map_err(of_account)?,
            admin: config.admin,
            default_topic: Permission::of(config.default_topic_perm.as_deref()),
            default_group: Permission::of(config.default_group_perm.as_deref()),
            resources,
        })
    }

    /// Whether the account has the permission `needed` for a topic or for a group, which is named
    /// by its retry topic. An administrator without explicit permissions has all permissions.
    pub(super) fn allows(&self, resource: &str, is_group: bool, needed: Permission) -> bool {
        if self.admin && self.resources.is_empty() {
            return true;
        }
        let default = match resource {
            _ if is_group => self.default_group,
            // Default permissions do not count here: these topics contain messages and names of
            // other topics, which the account may not be allowed to read.
            topic if holds_state(topic) => Permission::DENY,
            _ => self.default_topic,
        };
        self.resources.get(resource).copied().unwrap_or(default).allows(needed)
    }
}

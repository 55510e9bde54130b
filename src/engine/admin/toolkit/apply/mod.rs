//! A cluster in a file: topics, consumer groups, rights and key-value settings as YAML
//! (`docs/cluster-file.md`).
//!
//! A key that the file leaves out has its default value. A section that the file leaves out is not
//! managed: nothing in it is compared, changed or deleted.

pub(crate) mod catalog;
pub mod export;
pub mod files;
pub(super) mod limits;
mod orders;
pub mod plan;
pub(super) mod rights;
mod sending;

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use self::catalog::{Group, Topic};
use self::rights::{Account, User};

/// The version of the format.
const VERSION: i32 = 1;

/// Topics, consumer groups, rights and key-value settings of a cluster, for `rmq apply`.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct ClusterFile {
    /// Version of the format: 1.
    version: Option<i32>,
    /// The topics by name.
    topics: Option<BTreeMap<String, Topic>>,
    /// The consumer groups by name.
    groups: Option<BTreeMap<String, Group>>,
    /// The accounts of RocketMQ 4 by access key.
    accounts: Option<BTreeMap<String, Account>>,
    /// Addresses that need no account.
    white_list: Option<Vec<String>>,
    /// The users of ACL 2.0 by name.
    users: Option<BTreeMap<String, User>>,
    /// The rate limits of accounts and users, by their names.
    account_limits: Option<BTreeMap<String, limits::Limits>>,
    /// The key-value configuration of the name servers, by namespace and key.
    kv: Option<BTreeMap<String, BTreeMap<String, String>>>,
}

impl ClusterFile {
    /// Returns the JSON Schema of the file.
    pub fn schema() -> serde_json::Value {
        let settings = schemars::generate::SchemaSettings::draft07();
        let mut schema = settings.into_generator().into_root_schema_for::<Self>().to_value();
        // `Orders:` without settings is null in YAML.
        for name in ["Topic", "Group", "Account", "User"] {
            schema["definitions"][name]["type"] = serde_json::json!(["object", "null"]);
        }
        schema
    }
}

//! Parses access control files (`broker.md` 5.11). Each file contains white lists, a version, and
//! accounts with their permissions. `edit.rs` changes the files.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use super::permission::{Permission, split};
use rmq_protocol::bodies::acl::PlainAccessConfig;
use rmq_protocol::bodies::data_version::DataVersion;
use rmq_protocol::name_rules::holds_state;
use rmq_protocol::names::retry_topic;
use rmq_protocol::request::signature::Credentials;
use rmq_util::addresses::Addresses;
use rmq_util::clock::TimestampMs;
use rmq_util::nearest::nearest;
use rmq_util::yaml::tree::{Node, Value};

/// Access keys and secret keys must be longer than this, in characters.
const KEY_LEN_THRESHOLD: usize = 6;

/// Keys in the YAML files.
pub(super) const ACCOUNTS: &str = "accounts";
pub(super) const ACCESS_KEY: &str = "accessKey";
pub(super) const SECRET_KEY: &str = "secretKey";
pub(super) const WHITE_LIST: &str = "globalWhiteRemoteAddresses";
pub(super) const DATA_VERSION: &str = "dataVersion";

const FILE_KEYS: [&str; 3] = [ACCOUNTS, WHITE_LIST, DATA_VERSION];
const ACCOUNT_KEYS: [&str; 8] = [
    ACCESS_KEY,
    SECRET_KEY,
    "admin",
    "whiteRemoteAddress",
    "defaultTopicPerm",
    "defaultGroupPerm",
    "topicPerms",
    "groupPerms",
];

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
        let yaml = Node::parse_file(&text, &path)?;

        check_names(&path, &yaml, &FILE_KEYS)?;
        let version = yaml.get(DATA_VERSION).and_then(|list| list.items().first());
        let number = |key| version?.get(key)?.text()?.parse().ok();
        let accounts = list(&yaml, ACCOUNTS)?.unwrap_or_default().into_iter();
        let white_list = list(&yaml, WHITE_LIST)?.unwrap_or_default().into_iter();

        Ok(Self {
            version: DataVersion {
                counter: number("counter").unwrap_or_default(),
                timestamp: number("timestamp").map_or_else(TimestampMs::now, TimestampMs),
            },
            white_list: white_list.map(addresses).collect::<Result<_, _>>()?,
            accounts: accounts.map(|yaml| account_of(&path, yaml)).collect::<Result<_, _>>()?,
            path,
            text,
        })
    }
}

fn warn(path: &Path, node: &Node, problem: &str) {
    tracing::warn!(path = %path.display(), line = node.line, "{problem}");
}

fn denies(node: &Node) -> bool {
    let is_deny = |word: &str| word.eq_ignore_ascii_case("DENY");
    node.has_text(&|text| text.split(|c: char| !c.is_ascii_alphanumeric()).any(is_deny))
}

/// Reports the keys of a mapping that have no effect, because they are unknown or repeated. Fails if
/// a DENY would be lost with such a key.
fn check_names(path: &Path, yaml: &Node, known: &[&str]) -> Result<(), String> {
    for (key, value) in yaml.entries() {
        let name = key.text().unwrap_or_default();
        let problem = if known.contains(&name) {
            if yaml.get(name).unwrap_or(&Node::default()) == value {
                continue;
            }
            format!("`{name}` is repeated below, and only its last value counts")
        } else {
            // The text of a key that resembles no known key is not logged: it can be a line with a secret.
            let suggestion = nearest(name, FILE_KEYS.into_iter().chain(ACCOUNT_KEYS));
            match suggestion {
                Some(suggestion) if suggestion == name => {
                    format!("`{name}` has the wrong indentation")
                }
                Some(suggestion) => format!("unknown key `{name}`: did you mean `{suggestion}`?"),
                None => "unknown key".to_owned(),
            }
        };

        // The default is DENY anyway, and a mapping with an anchor is a template for accounts.
        let is_default = !known.contains(&name) && name.to_ascii_lowercase().starts_with("default");
        if !is_default && !value.has_anchor && (denies(key) || denies(value)) {
            return Err(key.problem(format!("a DENY would have no effect: {problem}")));
        }

        warn(path, key, &format!("the line has no effect: {problem}"));
    }
    Ok(())
}

/// The items of the list `key`, without empty ones; `None` if the key has no value.
fn list<'y>(yaml: &'y Node, key: &str) -> Result<Option<Vec<&'y Node>>, String> {
    let Some(node) = yaml.get(key).filter(|node| node.text() != Some("")) else { return Ok(None) };
    let Value::List(items) = &node.value else {
        return Err(node.problem(format!(
            "`{key}` must be a list: begin each entry on a line of its own with `-` and a space"
        )));
    };
    Ok(Some(items.iter().filter(|item| item.value != Value::Null).collect()))
}

fn addresses(node: &Node) -> Result<String, String> {
    let text = node.text().ok_or_else(|| node.problem("expected an address or a range"))?;
    Addresses::parse(text).map_err(|problem| node.problem(problem))?;
    Ok(text.to_owned())
}

fn check_permission(path: &Path, node: &Node, permission: &str) {
    if !permission.is_empty() && Permission::parse(permission).is_none() {
        let problem = format!("`{permission}` counts as DENY; write PUB, SUB, PUB|SUB or DENY");
        warn(path, node, &problem);
    }
}

/// Reads an entry of `topicPerms` or `groupPerms`.
fn rule(path: &Path, node: &Node) -> Result<String, String> {
    let Some((text, (name, permission))) = node.text().zip(node.text().and_then(split)) else {
        let found = node.text().map(|text| format!(", found `{text}`")).unwrap_or_default();
        return Err(node.problem(format!("expected NAME=PERM, such as Orders=DENY{found}")));
    };
    check_permission(path, node, permission);
    // A rule matches one whole name.
    if name.contains(|c: char| !c.is_ascii_graphic() || ",;*\"'".contains(c)) {
        let problem = format!("`{name}` is not the name of one topic or group");
        if Permission::of(Some(permission)) == Permission::DENY {
            return Err(node.problem(format!("a DENY would have no effect: {problem}")));
        }
        warn(path, node, &problem);
    }
    Ok(text.to_owned())
}

/// Reads one entry of `accounts`. Logs a warning for a value that may not mean what its author
/// intended, and fails for an entry that cannot be used.
fn account_of(path: &Path, yaml: &Node) -> Result<PlainAccessConfig, String> {
    if yaml.entries().is_empty() {
        return Err(yaml.problem("expected an account; write a space after each colon"));
    }

    check_names(path, yaml, &ACCOUNT_KEYS)?;
    let text = |key: &str| {
        let Some(node) = yaml.get(key) else { return Ok(None) };
        let text = node.text().ok_or_else(|| node.problem(format!("`{key}` must be one value")))?;
        if key.ends_with("Perm") {
            check_permission(path, node, text);
        } else if node.is_changed_by_java() {
            let problem = "is used as it is written, but Apache reads another number; add quotes";
            warn(path, node, &format!("`{key}` {problem}"));
        }
        Ok::<_, String>(Some(text.to_owned()))
    };

    let rules = |key: &str| {
        let rules = list(yaml, key)?.map(|list| list.into_iter().map(|node| rule(path, node)));
        rules.map(Iterator::collect::<Result<Vec<_>, _>>).transpose()
    };

    let admin = yaml.get("admin");
    if let Some(node) = admin.filter(|node| node.boolean().is_none()) {
        warn(path, node, "`admin` must be true or false, and counts as false");
    }

    let config = PlainAccessConfig {
        access_key: text(ACCESS_KEY)?,
        admin: admin.and_then(Node::boolean).unwrap_or(false),
        default_group_perm: text("defaultGroupPerm")?,
        default_topic_perm: text("defaultTopicPerm")?,
        group_perms: rules("groupPerms")?,
        secret_key: text(SECRET_KEY)?,
        topic_perms: rules("topicPerms")?,
        white_remote_address: yaml.get("whiteRemoteAddress").map(addresses).transpose()?,
    };

    check_keys(&config).map_err(|problem| yaml.problem(problem))?;
    Ok(config)
}

/// Returns the access key and the secret key of an account. Fails if one is missing or too short.
/// The error is worded as in Apache, but does not contain the secret key.
pub(super) fn check_keys(config: &PlainAccessConfig) -> Result<(&str, &str), String> {
    let is_long = |key: &&str| key.encode_utf16().count() > KEY_LEN_THRESHOLD;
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

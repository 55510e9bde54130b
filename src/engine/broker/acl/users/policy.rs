//! A user of ACL 2.0, and the decision whether the entries of its policies allow an action.

use std::fmt;
use std::net::IpAddr;

use rmq_protocol::bodies::users::{
    ALLOW, CUSTOM, DEFAULT, DENY, DISABLED, ENABLED, EntryInfo, NORMAL, PolicyInfo, SUPER,
    UserInfo, UserRecord,
};
use rmq_protocol::name_rules::holds_state;
use rmq_protocol::names::RETRY_TOPIC_PREFIX;
use rmq_protocol::request::signature::Credentials;
use rmq_util::addresses::Network;

/// Longest name of a user or resource, and longest password, in bytes.
const MAX_LEN: usize = 1024;

/// A set of actions. A request that lists several actions needs only one of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Actions(u8);

impl Actions {
    pub const PUB: Self = Self(1);
    pub const SUB: Self = Self(2);
    pub const CREATE: Self = Self(4);
    pub const UPDATE: Self = Self(8);
    pub const DELETE: Self = Self(16);
    pub const GET: Self = Self(32);
    pub const LIST: Self = Self(64);
    const NAMED: [(&str, Self); 8] = [
        ("Pub", Self::PUB),
        ("Sub", Self::SUB),
        ("Create", Self::CREATE),
        ("Update", Self::UPDATE),
        ("Delete", Self::DELETE),
        ("Get", Self::GET),
        ("List", Self::LIST),
        ("All", Self(u8::MAX)),
    ];

    pub const fn or(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    pub fn overlaps(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }
}

/// A kind of resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::acl) enum Kind {
    Cluster,
    /// Apache accepts entries for namespaces, but no request needs one.
    Namespace,
    Topic,
    Group,
}

impl Kind {
    const NAMED: [(&str, Self); 4] = [
        ("Cluster", Self::Cluster),
        ("Namespace", Self::Namespace),
        ("Topic", Self::Topic),
        ("Group", Self::Group),
    ];
}

/// The right that a request needs for one resource.
#[derive(Clone, Copy, Debug)]
pub(in crate::acl) struct Need<'n> {
    kind: Kind,
    name: &'n str,
    actions: Actions,
}

impl<'n> Need<'n> {
    pub(in crate::acl) fn new(kind: Kind, name: &'n str, actions: Actions) -> Self {
        if kind == Kind::Topic
            && let Some(group) = name.strip_prefix(RETRY_TOPIC_PREFIX)
        {
            return Self { kind: Kind::Group, name: group, actions };
        }
        Self { kind, name, actions }
    }

    /// A retry topic counts as its group.
    pub fn topic(name: &'n str, actions: Actions) -> Self {
        Self::new(Kind::Topic, name, actions)
    }
}

/// The resources to which an entry applies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Pattern {
    Everything,
    /// The prefix is empty in `Topic:*`.
    Prefix(Kind, String),
    Name(Kind, String),
}

impl Pattern {
    const SYNTAX: &str =
        "a resource is *, or Topic:, Group:, Cluster: or Namespace: and a name, which may end in *";

    pub(super) fn parse(text: &str) -> Result<Self, String> {
        if text == "*" {
            return Ok(Self::Everything);
        }

        let (kind, name) = text.split_once(':').unwrap_or((text, ""));
        let is_valid = !name.is_empty() && name.len() <= MAX_LEN;
        let kind = match named("resource", &Kind::NAMED, kind) {
            Ok((_, kind)) if is_valid => kind,
            _ => return Err(Self::SYNTAX.to_owned()),
        };

        Ok(match name.split_once('*') {
            Some((prefix, _)) if name.ends_with('*') => Self::Prefix(kind, prefix.to_owned()),
            _ => Self::Name(kind, name.to_owned()),
        })
    }

    /// How specific the pattern is; `None` if it does not match. A full name is more specific than any prefix.
    fn specificity(&self, need: &Need<'_>) -> Option<usize> {
        // These topics contain the messages of other topics, which the user may not be allowed to read.
        let must_be_named = need.kind == Kind::Topic
            && need.actions.overlaps(Actions::SUB)
            && holds_state(need.name);
        match self {
            Self::Name(kind, name) => {
                (*kind == need.kind && name == need.name).then_some(usize::MAX)
            }
            _ if must_be_named => None,
            Self::Prefix(kind, prefix) => {
                (*kind == need.kind && need.name.starts_with(prefix)).then_some(1 + prefix.len())
            }
            Self::Everything => Some(0),
        }
    }
}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Everything => f.write_str("*"),
            Self::Prefix(kind, prefix) => write!(f, "{kind:?}:{prefix}*"),
            Self::Name(kind, name) => write!(f, "{kind:?}:{name}"),
        }
    }
}

/// Finds `text` among `names`, in any case. Returns its usual spelling and its value.
fn named<T: Copy>(
    what: &str,
    names: &[(&'static str, T)],
    text: &str,
) -> Result<(&'static str, T), String> {
    let found = names.iter().find(|(name, _)| name.eq_ignore_ascii_case(text.trim()));
    found.copied().ok_or_else(|| {
        let names: Vec<&str> = names.iter().map(|(name, _)| *name).collect();
        format!("the {what} must be one of {}", names.join(", "))
    })
}

/// Parses an optional word: `true` for `yes`, `false` for `no`, and `None` if it is missing or blank.
fn choice(
    what: &str,
    [yes, no]: [&'static str; 2],
    text: Option<&str>,
) -> Result<Option<bool>, String> {
    let text = text.filter(|text| !text.trim().is_empty());
    text.map(|text| Ok(named(what, &[(yes, true), (no, false)], text)?.1)).transpose()
}

/// Whether `text` names the default policy, and not the custom one.
pub(super) fn is_default_policy(text: Option<&str>) -> Result<bool, String> {
    Ok(choice("policy type", [DEFAULT, CUSTOM], text)?.unwrap_or(false))
}

/// The rank of a matching entry. The entry with the greatest rank decides; fields are compared in this order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Precedence {
    is_custom: bool,
    specificity: usize,
    denies: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Entry {
    /// Whether the entry counts only if no custom entry matches.
    is_default: bool,
    pattern: Pattern,
    actions: Actions,
    /// Empty for all clients.
    sources: Vec<Network>,
    denies: bool,
    /// The entry in its usual spelling.
    info: EntryInfo,
}

impl Entry {
    fn parse(given: &EntryInfo, is_default: bool) -> Result<Self, String> {
        let pattern = Pattern::parse(&given.resource)?;
        let actions = given.actions.iter().map(|action| named("action", &Actions::NAMED, action));
        let (names, actions): (Vec<&str>, Vec<Actions>) = actions.collect::<Result<_, _>>()?;
        let actions = actions.into_iter().reduce(Actions::or).ok_or("The actions is empty.")?;

        let source_ips = given.source_ips.clone().filter(|sources| !sources.is_empty());
        let sources = source_ips.iter().flatten().map(|text| {
            Network::parse(text).or_else(|| text.parse::<IpAddr>().ok().map(Network::from))
        });
        let sources = sources.collect::<Option<_>>().ok_or("The source ip is invalid.")?;

        let (decision, denies) =
            named("decision", &[(ALLOW, false), (DENY, true)], &given.decision)?;
        let info = EntryInfo {
            actions: names.into_iter().map(str::to_owned).collect(),
            decision: decision.to_owned(),
            resource: pattern.to_string(),
            source_ips,
        };
        Ok(Self { is_default, pattern, actions, sources, denies, info })
    }

    /// The rank of this entry among those that apply; `None` if it does not apply.
    fn precedence(&self, need: &Need<'_>, peer: IpAddr) -> Option<Precedence> {
        if !self.applies_to_source(peer) || !self.actions.overlaps(need.actions) {
            return None;
        }
        let specificity = self.pattern.specificity(need)?;
        Some(Precedence { is_custom: !self.is_default, specificity, denies: self.denies })
    }

    fn applies_to_source(&self, peer: IpAddr) -> bool {
        if self.sources.is_empty() {
            return true;
        }
        if peer.is_unspecified() {
            // The client's address is unknown. It matches every entry that denies, and no entry that allows.
            return self.denies;
        }
        self.sources.iter().any(|network| network.contains(peer.to_canonical()))
    }
}

/// A user with its policies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    pub credentials: Credentials,
    pub is_super: bool,
    pub is_enabled: bool,
    entries: Vec<Entry>,
}

impl User {
    /// A user without policies. No error contains the password.
    pub(super) fn new(info: &UserInfo) -> Result<Self, String> {
        if info.username.trim().is_empty() {
            return Err("username can not be blank".to_owned());
        }
        let credentials = Credentials::new(&info.username, "");
        let mut user = Self { credentials, is_super: false, is_enabled: true, entries: Vec::new() };
        user.update(info)?;
        match user.credentials.secret() {
            "" => Err("password can not be blank".to_owned()),
            _ => Ok(user),
        }
    }

    pub(super) fn of_record(record: &UserRecord) -> Result<Self, String> {
        let user = Self::new(&record.user).and_then(|mut user| {
            user.add_entries(&record.policies)?;
            Ok(user)
        });
        user.map_err(|problem| format!("user `{}`: {problem}", record.user.username))
    }

    pub fn name(&self) -> &str {
        &self.credentials.access_key
    }

    /// Changes the fields that `info` has.
    pub(super) fn update(&mut self, info: &UserInfo) -> Result<(), String> {
        let password = info.password.as_deref().filter(|password| !password.trim().is_empty());
        let password = password.unwrap_or(self.credentials.secret());
        if password.len().max(self.name().len()) > MAX_LEN {
            return Err(format!("names and passwords may have {MAX_LEN} bytes"));
        }
        self.credentials = Credentials::new(self.name(), password);

        let is_super = choice("user type", [SUPER, NORMAL], info.user_type.as_deref())?;
        let is_enabled = choice("user status", [ENABLED, DISABLED], info.user_status.as_deref())?;
        self.is_super = is_super.unwrap_or(self.is_super);
        self.is_enabled = is_enabled.unwrap_or(self.is_enabled);
        Ok(())
    }

    /// Adds entries. Each replaces the existing entry of its policy for the same resource.
    pub(super) fn add_entries(&mut self, policies: &[PolicyInfo]) -> Result<(), String> {
        /// Limits the cost of a request, which is checked against every entry.
        const MAX_ENTRIES: usize = 5000;
        for policy in policies {
            let is_default = is_default_policy(policy.policy_type.as_deref())?;
            for given in &policy.entries {
                let new = Entry::parse(given, is_default)?;
                match self.position(is_default, &new.pattern) {
                    Some(at) => self.entries[at] = new,
                    None if self.entries.len() < MAX_ENTRIES => self.entries.push(new),
                    None => return Err(format!("a user may have {MAX_ENTRIES} entries")),
                }
            }
        }
        Ok(())
    }

    /// Removes the entry of a policy for a resource, or all entries.
    pub(super) fn remove_entries(&mut self, only: Option<(bool, Pattern)>) {
        match only {
            Some((is_default, pattern)) => {
                if let Some(at) = self.position(is_default, &pattern) {
                    self.entries.remove(at);
                }
            }
            None => self.entries.clear(),
        }
    }

    fn position(&self, is_default: bool, pattern: &Pattern) -> Option<usize> {
        self.entries.iter().position(|old| old.is_default == is_default && old.pattern == *pattern)
    }

    pub fn info(&self) -> UserInfo {
        UserInfo {
            password: Some(self.credentials.secret().to_owned()),
            user_status: Some(if self.is_enabled { ENABLED } else { DISABLED }.to_owned()),
            user_type: Some(if self.is_super { SUPER } else { NORMAL }.to_owned()),
            username: self.name().to_owned(),
        }
    }

    /// The policies that have entries.
    pub fn policies(&self) -> Vec<PolicyInfo> {
        let policies = [(CUSTOM, false), (DEFAULT, true)].map(|(name, is_default)| {
            let entries = self.entries.iter().filter(|entry| entry.is_default == is_default);
            let entries = entries.map(|entry| entry.info.clone()).collect();
            PolicyInfo { entries, policy_type: Some(name.to_owned()) }
        });
        policies.into_iter().filter(|policy| !policy.entries.is_empty()).collect()
    }

    /// Authorizes a request from `peer`. The error is the reason, worded as in Apache.
    pub(in crate::acl) fn check(&self, need: Need<'_>, peer: IpAddr) -> Result<(), String> {
        if self.is_super {
            return Ok(());
        }
        let deciding = self.entries.iter().filter_map(|entry| entry.precedence(&need, peer)).max();
        let cause = match deciding {
            Some(Precedence { denies: false, .. }) => return Ok(()),
            Some(Precedence { denies: true, .. }) => "the decision is deny",
            None => "no matched policies",
        };

        let user = self.name();
        let Need { kind, name, .. } = need;
        let peer = peer.to_canonical();
        Err(format!(
            "User:{user} has no permission to access {kind:?}:{name} from {peer}, {cause}."
        ))
    }
}

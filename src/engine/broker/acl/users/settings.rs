//! Reads the keys of ACL 2.0 in the configuration of a broker.

use std::path::Path;
use std::sync::Arc;

use super::Users;
use super::policy::User;
use crate::acl::permission::split;
use crate::acl::{Acl, AclError};
use crate::config::keys::BrokerConfig;
use rmq_protocol::bodies::acl::PlainAccessConfig;
use rmq_protocol::bodies::users::{
    CUSTOM, DEFAULT, EntryInfo, NORMAL, PolicyInfo, SUPER, UserInfo, UserRecord,
};
use rmq_protocol::request::signature::Credentials;

/// What is checked in a request of a user.
#[derive(Clone, Copy, Debug)]
pub struct Checks {
    pub signature: bool,
    pub rights: bool,
}

impl Checks {
    pub const ALL: Self = Self { signature: true, rights: true };
}

/// The switch for authentication, or that for authorization.
struct Switch {
    is_on: bool,
    /// Request codes and names of gRPC requests to which it does not apply.
    except: Vec<String>,
}

impl Switch {
    fn new(is_on: bool, except: Option<&str>) -> Self {
        let names = except.unwrap_or_default().split(',').map(str::trim);
        Self { is_on, except: names.filter(|name| !name.is_empty()).map(str::to_owned).collect() }
    }

    fn applies(&self, request: &dyn Fn() -> String) -> bool {
        self.is_on && (self.except.is_empty() || !self.except.contains(&request()))
    }
}

/// The users and switches of a broker on which authentication or authorization is on.
pub(in crate::acl) struct UserAuth {
    pub users: Arc<Users>,
    pub cluster: String,
    /// The user with which the broker should sign its own requests.
    own_user: Option<String>,
    authentication: Switch,
    authorization: Switch,
}

impl UserAuth {
    /// Reads the switches in `config`. `None` if authentication and authorization are both off, or
    /// if the broker has no `users`.
    pub fn of(config: &BrokerConfig, users: Option<&Arc<Users>>) -> Result<Option<Self>, AclError> {
        if !config.checks_users() {
            return Ok(None);
        }
        let Some(users) = users else { return Ok(None) };

        let own_user = configured(config)?.into_iter().next();
        if let Some(own_user) = &own_user
            && users.get(&own_user.access_key).is_some_and(|user| user.credentials != *own_user)
        {
            let user = &own_user.access_key;
            tracing::warn!(
                user,
                "the user exists, and keeps a password other than the configured one"
            );
        }

        // A broker that requires signatures of accounts also requires them of users. Otherwise any client could
        // claim to be a user.
        let authenticates = config.authentication_enabled.value || config.acl_enable;
        Ok(Some(Self {
            users: users.clone(),
            cluster: config.broker_cluster_name.clone(),
            own_user: own_user.map(|own_user| own_user.access_key),
            authentication: Switch::new(authenticates, config.authentication_whitelist.as_deref()),
            authorization: Switch::new(
                config.authorization_enabled,
                config.authorization_whitelist.as_deref(),
            ),
        }))
    }

    /// The checks for the requests that no white list names.
    pub fn usual_checks(&self) -> Checks {
        Checks { signature: self.authentication.is_on, rights: self.authorization.is_on }
    }

    /// The checks for a request. `request` returns its name in the white lists.
    pub fn checks(&self, request: &dyn Fn() -> String) -> Checks {
        Checks {
            signature: self.authentication.applies(request),
            rights: self.authorization.applies(request),
        }
    }

    /// The configured user if it is still an enabled super user, or else the first such user by name.
    pub fn own_credentials(&self) -> Option<Credentials> {
        let may_act = |user: &Arc<User>| user.is_super && user.is_enabled;
        let configured = self.own_user.as_ref().and_then(|name| self.users.get(name));
        let user =
            configured.filter(may_act).or_else(|| self.users.all().into_iter().find(may_act));
        user.map(|user| user.credentials.clone())
    }
}

/// The super users in the configuration, beginning with the one for the broker's own requests.
fn configured(config: &BrokerConfig) -> Result<Vec<Credentials>, AclError> {
    let keys = [
        ("innerClientAuthenticationCredentials", &config.inner_client_authentication_credentials),
        ("initAuthenticationUser", &config.init_authentication_user),
    ];
    let users = keys.into_iter().filter_map(|(key, json)| {
        let user = Credentials::from_json(&json.as_ref()?.0);
        Some(user.map_err(|problem| AclError::Setting { key, problem: problem.to_owned() }))
    });
    users.collect()
}

/// The users that a broker creates at its start if they are missing; `None` if `config` does not use
/// ACL 2.0. Fails if a key of ACL 2.0 has a value that rmq does not support.
pub(crate) fn initial_users(config: &BrokerConfig) -> Result<Option<Vec<User>>, AclError> {
    check_classes(config)?;
    let has_provider = config.authentication_metadata_provider.is_some()
        || config.authorization_metadata_provider.is_some();
    // If both keys name one user, the password in `initAuthenticationUser` counts, as in Apache.
    let mut records: Vec<UserRecord> = configured(config)?.iter().rev().map(super_user).collect();
    if !config.checks_users() && !has_provider && !config.migrate_auth_from_v1_enabled {
        return Ok(None);
    }

    let key = "migrateAuthFromV1Enabled";
    if config.migrate_auth_from_v1_enabled {
        let problem = "needs rocketmqHome: the directory with conf/plain_acl.yml".to_owned();
        let home = config.rocketmq_home.as_deref().ok_or(AclError::Setting { key, problem })?;
        let accounts = Acl::open(Path::new(home))?.config().plain_access_configs;
        records.extend(accounts.iter().flatten().map(migrated));
    }

    let users = records.iter().map(User::of_record).collect::<Result<_, _>>();
    users.map(Some).map_err(|problem| {
        let key = if config.migrate_auth_from_v1_enabled { key } else { "initAuthenticationUser" };
        AclError::Setting { key, problem: format!("cannot create the {problem}") }
    })
}

/// Fails if a key names a Java class other than Apache's own. rmq implements only the behaviour of those.
fn check_classes(config: &BrokerConfig) -> Result<(), AclError> {
    let classes = [
        ("authenticationProvider", &config.authentication_provider),
        ("authorizationProvider", &config.authorization_provider),
        ("authenticationMetadataProvider", &config.authentication_metadata_provider),
        ("authorizationMetadataProvider", &config.authorization_metadata_provider),
        ("authenticationStrategy", &config.authentication_strategy),
        ("authorizationStrategy", &config.authorization_strategy),
    ];
    for (key, class) in classes {
        if let Some(class) =
            class.as_ref().filter(|class| !class.starts_with("org.apache.rocketmq."))
        {
            let problem = format!(
                "names the class {class}, but rmq runs no Java code. Remove the setting, and manage \
                 the users with `rmq acl`"
            );
            return Err(AclError::Setting { key, problem });
        }
    }
    Ok(())
}

fn user(name: &str, password: &str, is_super: bool) -> UserInfo {
    UserInfo {
        username: name.to_owned(),
        password: Some(password.to_owned()),
        user_type: Some(if is_super { SUPER } else { NORMAL }.to_owned()),
        user_status: None,
    }
}

fn super_user(account: &Credentials) -> UserRecord {
    UserRecord { user: user(&account.access_key, account.secret(), true), policies: Vec::new() }
}

/// The user for an account of RocketMQ 4. It has no white list.
fn migrated(account: &PlainAccessConfig) -> UserRecord {
    // The listed permissions become the custom policy, and the default permissions become the
    // default policy.
    let mut custom = Vec::new();
    let mut default = Vec::new();
    for (kind, listed, others) in [
        ("Topic", &account.topic_perms, &account.default_topic_perm),
        ("Group", &account.group_perms, &account.default_group_perm),
    ] {
        let entry =
            |name: &str, right: &str| EntryInfo::of_permission(format!("{kind}:{name}"), right);
        let listed = listed.iter().flatten().filter_map(|text| split(text));
        // In an account, `*` is no wildcard, so such a rule matches no topic or group.
        custom.extend(
            listed.filter(|(name, _)| !name.contains('*')).map(|(name, right)| entry(name, right)),
        );
        default
            .extend(others.iter().filter(|right| !right.is_empty()).map(|right| entry("*", right)));
    }

    let policy =
        |(name, entries): (&str, _)| PolicyInfo { entries, policy_type: Some(name.into()) };
    let name = account.access_key.as_deref();
    let secret = account.secret_key.as_deref();
    UserRecord {
        user: user(name.unwrap_or_default(), secret.unwrap_or_default(), account.admin),
        policies: [(CUSTOM, custom), (DEFAULT, default)].map(policy).into(),
    }
}

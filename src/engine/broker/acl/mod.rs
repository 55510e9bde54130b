//! Access control: decides which requests a client may make (`decide.rs`). It knows the accounts of
//! RocketMQ 4 (`broker.md` 5.11, Apache's `PlainPermissionManager`), the users of ACL 2.0 (`users/`), or
//! both.
//!
//! The accounts are persisted in the home directory of the broker, in `conf/plain_acl.yml` and the
//! files under `conf/acl`. The broker reads all these files at startup, when one of them changes,
//! and after a request has changed one of them. Invariants: all rules are replaced at once; if a
//! file becomes invalid, all previous rules stay in use; the broker does not start with invalid
//! files; no secret is logged. In a failover group, the confirmed accounts outrank the files
//! (`confirmed.rs`).

mod account;

mod confirmed;

mod decide;

pub mod edit;

mod needs;

mod other_ports;

mod permission;

mod slaves;

mod users;

use std::collections::HashMap;
use std::fs;
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, RwLock};
use tokio::sync::watch;

use self::account::{Account, AclFile};
use self::confirmed::{Confirmed, Editing};
use self::users::settings::UserAuth;
use crate::config::keys::BrokerConfig;
use rmq_protocol::bodies::acl::AclConfig;
use rmq_protocol::bodies::data_version::DataVersion;
use rmq_protocol::request::signature::Credentials;
use rmq_util::addresses::AddressList;
use rmq_util::addresses::Addresses;
use rmq_util::tasks::spawn_blocking;
use rmq_util::text::reading::{MAX_FILE_LEN, read_text};

pub(super) use self::confirmed::Offer;
pub(super) use self::decide::VerifiedClient;
pub(super) use self::other_ports::is_signed_by;
pub(super) use self::users::policy::{Actions, User};
pub(super) use self::users::settings::{Checks, initial_users};
pub(super) use self::users::{UserChangeError, UserEditor, Users};

/// Time between two checks whether the files have changed (`FileWatchService`).
const WATCH_PERIOD: Duration = Duration::from_millis(500);
/// How many levels of folders under `conf/acl` are searched.
const MAX_DEPTH: usize = 16;

/// Error in the access control files.
#[derive(Debug, thiserror::Error)]
pub enum AclError {
    /// A file or folder cannot be read.
    #[error("cannot read {path}: {source}")]
    Read {
        /// Path of the file or folder.
        path: PathBuf,
        /// Error of the operating system.
        source: io::Error,
    },
    /// The content of a file is invalid.
    #[error("cannot use {path}: {problem}")]
    File {
        /// Path of the file.
        path: PathBuf,
        /// Description of the problem, without any secret.
        problem: String,
    },
    /// A key of ACL 2.0 has a value that cannot be used.
    #[error("{key} {problem}")]
    Setting {
        /// The key.
        key: &'static str,
        /// Description of the problem, without any secret.
        problem: String,
    },
}

/// The rules in use, from one reading of all files.
#[derive(Default)]
struct Rules {
    files: Vec<AclFile>,
    accounts: HashMap<String, Account>,
    white_list: Vec<Addresses>,
}

/// Access control of a broker.
pub struct Acl {
    /// `None` without `aclEnable`. The rules are then empty.
    home: Option<PathBuf>,
    rules: RwLock<Arc<Rules>>,
    /// When `rules` were last replaced.
    replaced_at: Mutex<Option<Instant>>,
    /// `None` without ACL 2.0.
    user_auth: Option<UserAuth>,
    /// `strictAuthorization`.
    is_strict: bool,
    /// `trustedBalancers`.
    trusted: Option<AddressList>,
    /// Locked while files are changed or read again.
    editing: Mutex<Editing>,
    /// `None` outside a failover group.
    confirmed: Option<Confirmed>,
    /// Called after each change of a file on this broker.
    changed: OnceLock<Box<dyn Fn() + Send + Sync>>,
    /// Signs the registrations of a broker without an administrator. Only this process knows it.
    process_account: Credentials,
}

pub(super) const NO_SUPER_USER: &str =
    "ACL 2.0 is enabled, but there is no super user; set initAuthenticationUser";

impl Acl {
    /// Reads the files in `home`. If there are no files, there are no accounts.
    pub fn open(home: &Path) -> Result<Self, AclError> {
        let rules = Rules::new(read_files(home)?)?;
        if rules.accounts.is_empty() {
            let path = default_file(home);
            tracing::warn!(path = %path.display(), "access control is enabled, but there are no accounts");
        }
        Ok(Self::with_rules(Some(home.to_owned()), rules))
    }

    /// Adds the users of ACL 2.0 to `accounts`, if `config` switches that on. `None` if both are off.
    pub(super) fn combine(
        accounts: Option<Self>,
        config: &BrokerConfig,
        users: Option<&Arc<Users>>,
    ) -> Result<Option<Self>, AclError> {
        let Some(user_auth) = UserAuth::of(config, users)? else { return Ok(accounts) };
        if accounts.is_none() && user_auth.own_credentials().is_none() {
            tracing::warn!("{NO_SUPER_USER}");
        }
        let accounts = accounts.unwrap_or_else(|| Self::with_rules(None, Rules::default()));
        Ok(Some(Self { user_auth: Some(user_auth), ..accounts }))
    }

    pub(super) fn with_keys(self, keys: &BrokerConfig) -> Self {
        Self {
            is_strict: keys.strict_authorization.value,
            trusted: keys.trusted_balancers.clone(),
            ..self
        }
    }

    /// Checks the text of one account file, as a start does.
    pub fn check_file(path: &Path, text: &str) -> Result<(), AclError> {
        Rules::new(vec![(path.to_owned(), text.to_owned())]).map(drop)
    }

    fn with_rules(home: Option<PathBuf>, rules: Rules) -> Self {
        let rules = RwLock::new(Arc::new(rules));
        Self {
            home,
            rules,
            replaced_at: Mutex::default(),
            user_auth: None,
            is_strict: false,
            trusted: None,
            confirmed: None,
            editing: Mutex::default(),
            changed: OnceLock::new(),
            process_account: Credentials::new(
                "rmq-process",
                format!("{:x}", rand::random::<u128>()),
            ),
        }
    }

    /// Whether an account, a user or a right has changed since `time`.
    pub(super) fn has_changed_since(&self, time: Instant) -> bool {
        let of_users = self.user_auth.as_ref().and_then(|auth| *auth.users.replaced_at.lock());
        of_users.max(*self.replaced_at.lock()) >= Some(time)
    }

    /// Whether `aclEnable` is on.
    pub(super) fn has_accounts(&self) -> bool {
        self.home.is_some()
    }

    /// The account that this broker uses for requests to brokers with the same accounts: a super user,
    /// the first administrator by name, or the first account if there is no administrator.
    pub fn own_credentials(&self) -> Option<Credentials> {
        self.user_auth
            .as_ref()
            .and_then(UserAuth::own_credentials)
            .or_else(|| self.rules.read().own_account())
    }

    /// Reads the files again if one of them changed. If they are invalid, logs an error and keeps
    /// the previous rules.
    pub fn refresh(&self) {
        let Some(home) = &self.home else { return };
        let outcome = match &self.confirmed {
            Some(confirmed) => confirmed.check(&mut self.editing.lock()),
            None => self.reload(home),
        };
        if let Err(error) = outcome {
            tracing::error!(%error, "cannot reload the account files, the old accounts stay in use");
        }
        if let Some(offer) = self.offer() {
            self.consider(None, &offer);
        }
    }

    fn reload(&self, home: &Path) -> Result<(), AclError> {
        let mut editing = self.editing.lock();
        let known = self.rules.read().clone();
        let files = read_files(home)?;

        let had_text = |path: &PathBuf| {
            known.files.iter().any(|old| old.path == *path && !old.text.is_empty())
        };
        if let Some((path, _)) = files.iter().find(|(path, text)| text.is_empty() && had_text(path))
        {
            let problem = "it is empty now, perhaps because it is being written".to_owned();
            return Err(AclError::File { path: path.clone(), problem });
        }

        let known = known.files.iter().map(|file| (&file.path, &file.text));
        if !known.eq(files.iter().map(|(path, text)| (path, text))) {
            self.use_rules(&mut editing, Rules::new(files)?);
            tracing::info!("account files reloaded");
        }
        Ok(())
    }

    /// Calls `listener` after each change of a file. Only the first call of this method has an effect.
    pub fn on_change(&self, listener: Box<dyn Fn() + Send + Sync>) {
        drop(self.changed.set(listener));
    }

    /// The files in use: their paths in the home directory, and their texts with all secrets.
    pub fn files(&self) -> Vec<(String, String)> {
        let rules = self.rules.read();
        let files = rules.files.iter().filter_map(|file| {
            let path = file.path.strip_prefix(self.home.as_ref()?).ok()?.to_str()?;
            Some((path.to_owned(), file.text.clone()))
        });
        files.collect()
    }

    /// Writes the files of another broker. Files that only this broker has are kept.
    pub fn adopt(&self, files: &[(String, String)]) {
        let mut all = self.files();
        all.retain(|(local_path, _)| files.iter().all(|(path, _)| path != local_path));
        all.extend_from_slice(files);
        all.sort();
        if let Err(error) = self.adopt_all(&all) {
            tracing::error!(%error, "the account files of another broker are invalid");
        }
    }

    /// Replaces all files by those that the group has confirmed.
    pub(super) fn adopt_all(&self, files: &[(String, String)]) -> Result<(), AclError> {
        self.replace_files(&mut self.editing.lock(), files)
    }

    /// Version of the default file, and the versions of all files by path.
    pub fn versions(&self) -> (DataVersion, Vec<(PathBuf, DataVersion)>) {
        let rules = self.rules.read();
        let all: Vec<_> = rules.files.iter().map(|f| (f.path.clone(), f.version)).collect();
        let default = self.home.as_deref().map(default_file);
        let default_version = all
            .iter()
            .find(|(path, _)| Some(path) == default.as_ref())
            .map(|(_, version)| *version);
        (default_version.unwrap_or_default(), all)
    }

    /// Content of all files, including secrets. If several files contain an account, the first one
    /// counts.
    pub fn config(&self) -> AclConfig {
        let rules = self.rules.read();
        let mut seen = std::collections::HashSet::new();
        let accounts = rules.files.iter().flat_map(|file| &file.accounts);
        AclConfig {
            global_white_addrs: Some(
                rules.files.iter().flat_map(|file| file.white_list.iter().cloned()).collect(),
            ),
            plain_access_configs: Some(
                accounts.filter(|account| seen.insert(&account.access_key)).cloned().collect(),
            ),
        }
    }
}

/// Reads changed files again until `stop` is true.
pub async fn run(acl: Arc<Acl>, mut stop: watch::Receiver<bool>) {
    loop {
        tokio::select! {
            () = tokio::time::sleep(WATCH_PERIOD) => {}
            _ = stop.wait_for(|stop| *stop) => return,
        }
        let acl = acl.clone();
        // A panic while reading is already reported. The next round tries again.
        drop(spawn_blocking(move || acl.refresh()).await);
    }
}

impl Rules {
    /// Whether requests from `peer` are allowed without an account.
    fn is_white(&self, peer: IpAddr) -> bool {
        self.white_list.iter().any(|addresses| addresses.contains(peer))
    }

    fn own_account(&self) -> Option<Credentials> {
        let (_, account) =
            self.accounts.iter().min_by_key(|(name, account)| (!account.admin, name.as_str()))?;
        Some(account.credentials.clone())
    }

    fn account(&self, access_key: Option<&str>) -> Result<&Account, String> {
        let name = access_key.ok_or("No accessKey is configured")?;
        self.accounts.get(name).ok_or_else(|| format!("No acl config for {name}"))
    }

    fn new(files: Vec<(PathBuf, String)>) -> Result<Self, AclError> {
        let mut rules = Self::default();
        for (path, text) in files {
            let problem = |problem| AclError::File { path: path.clone(), problem };
            let file = AclFile::parse(path.clone(), text).map_err(problem)?;

            for text in &file.white_list {
                rules.white_list.push(Addresses::parse(text).map_err(problem)?);
            }
            for config in &file.accounts {
                let account = Account::new(config).map_err(problem)?;
                let name = account.credentials.access_key.clone();
                if rules.accounts.contains_key(&name) {
                    tracing::warn!(path = %path.display(), account = name, "an account is repeated");
                    continue;
                }
                rules.accounts.insert(name, account);
            }

            rules.files.push(file);
        }
        Ok(rules)
    }
}

fn default_file(home: &Path) -> PathBuf {
    home.join("conf").join("plain_acl.yml")
}

/// Path and text of every file: first the files under `conf/acl`, sorted by path, then
/// `conf/plain_acl.yml`. If several files contain an account, the first one counts.
fn read_files(home: &Path) -> Result<Vec<(PathBuf, String)>, AclError> {
    read_files_with(home, |path| read_text(path, MAX_FILE_LEN))
}

fn read_files_with(
    home: &Path,
    read: fn(&Path) -> io::Result<String>,
) -> Result<Vec<(PathBuf, String)>, AclError> {
    let mut paths = Vec::new();
    collect(&home.join("conf").join("acl"), MAX_DEPTH, &mut paths)?;
    paths.sort();
    paths.push(default_file(home));

    let mut files = Vec::with_capacity(paths.len());
    for path in paths {
        match read(&path) {
            Ok(text) => files.push((path, text)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(source) => return Err(AclError::Read { path, source }),
        }
    }
    Ok(files)
}

fn collect(folder: &Path, depth: usize, paths: &mut Vec<PathBuf>) -> Result<(), AclError> {
    let unreadable = |source| AclError::Read { path: folder.to_owned(), source };
    let entries = match fs::read_dir(folder) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(source) => return Err(unreadable(source)),
    };

    for entry in entries {
        let path = entry.map_err(unreadable)?.path();
        if path.extension().is_some_and(|extension| extension == "yml" || extension == "yaml") {
            paths.push(path);
        } else if depth > 0 && path.is_dir() {
            collect(&path, depth - 1, paths)?;
        }
    }
    Ok(())
}

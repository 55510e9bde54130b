//! Access control: decides which requests an account may make (`broker.md` 5.11, Apache's
//! `PlainPermissionManager`).
//!
//! The rules are persisted in the home directory of the broker, in `conf/plain_acl.yml` and the
//! files under `conf/acl`. The broker reads all these files at startup, when one of them changes,
//! and after a request has changed one of them. Invariants: all rules are replaced at once; if a
//! file becomes invalid, all previous rules stay in use; the broker does not start with invalid
//! files; no secret is logged.

mod account;

pub mod edit;

mod needs;

mod permission;

mod slaves;

use std::collections::HashMap;
use std::fs;
use std::io;
use std::net::IpAddr;
use std::path::{Component, Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use tokio::sync::watch;

use self::account::{Account, AclFile};
use self::needs::{Fields, Needs};
use crate::engine::protocol::bodies::acl::AclConfig;
use crate::engine::protocol::bodies::data_version::DataVersion;
use crate::engine::protocol::names::RETRY_TOPIC_PREFIX;
use crate::engine::protocol::request::signature::{ACCESS_KEY, Credentials, SIGNATURE};
use crate::engine::protocol::request::table::RequestCode;
use crate::engine::remoting::frame::Frame;
use crate::engine::util::addresses::Addresses;
use crate::engine::util::generics::{SortIndirect, spawn_blocking};
use crate::engine::util::text::reading::{MAX_FILE_LEN, read_text};

pub(super) use self::permission::Permission;

/// Time between two checks whether the files have changed (`FileWatchService`).
const WATCH_PERIOD: Duration = Duration::from_millis(500);
/// How many levels of folders under `conf/acl` are searched.
const MAX_DEPTH: usize = 16;
/// The trace topic, to which every account may publish.
const TRACE_TOPIC: &str = "RMQ_SYS_TRACE_TOPIC";
/// Header field that marks a query by unique key.
const UNIQUE_KEY_QUERY: &str = "_UNIQUE_KEY_QUERY";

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
}

/// The rules in use, from one reading of all files.
struct Rules {
    files: Vec<AclFile>,
    accounts: HashMap<String, Account>,
    white_list: Vec<Addresses>,
}

/// Access control of a broker.
pub struct Acl {
    home: PathBuf,
    rules: RwLock<Arc<Rules>>,
    /// Locked while files are changed or read again.
    editing: Mutex<()>,
    /// Is called after each change of a file on this broker.
    changed: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

impl Acl {
    /// Reads the files in `home`. If there are no files, there are no accounts.
    pub fn open(home: &Path) -> Result<Self, AclError> {
        let rules = Rules::new(read_files(home)?)?;
        if rules.accounts.is_empty() {
            let path = default_file(home);
            tracing::warn!(path = %path.display(), "access control is enabled, but there are no accounts");
        }
        let rules = RwLock::new(Arc::new(rules));
        Ok(Self {
            home: home.to_owned(),
            rules,
            editing: Mutex::default(),
            changed: OnceLock::new(),
        })
    }

    /// Checks whether `request` from `peer` is allowed. The error is the reason, worded as in
    /// Apache.
    pub fn check(&self, request: &Frame, peer: IpAddr) -> Result<(), String> {
        self.decide(request, peer, is_signed)
    }

    /// Like [`Acl::check`] for a request of a client whose signature was verified before.
    pub fn check_verified(&self, request: &Frame, peer: IpAddr) -> Result<(), String> {
        self.decide(request, peer, |_, _, _| true)
    }

    /// Checks whether the account `access_key` has created `signature` for `text`.
    pub fn verify(&self, access_key: &str, text: &str, signature: &str) -> Result<(), String> {
        let rules = self.rules.read().clone();
        match rules.account(Some(access_key))?.credentials.verify_text(text, signature) {
            true => Ok(()),
            false => Err(format!("Check signature failed for accessKey={access_key}")),
        }
    }

    fn decide(
        &self,
        request: &Frame,
        peer: IpAddr,
        is_signed: impl Fn(&Account, &Frame, &Fields<'_>) -> bool,
    ) -> Result<(), String> {
        let rules = self.rules.read().clone();
        if rules.is_white(peer) {
            return Ok(());
        }
        let mut fields = Fields::new();
        let read = request.fields().for_each(&mut |name, value| {
            fields.insert(name.to_owned(), value);
            Ok(())
        });
        read.map_err(|error| error.to_string())?;
        let needs = Needs::of(request, &fields)?;
        let name = fields.get(ACCESS_KEY).map(|name| &**name);
        let account = rules.account(name)?;
        let name = &account.credentials.access_key;
        if account.white_list.contains(peer) {
            return Ok(());
        }
        if !is_signed(account, request, &fields) {
            return Err(format!("Check signature failed for accessKey={name}"));
        }
        let code = request.code;
        if needs.admin && !account.admin {
            return Err(format!(
                "Need admin permission for request code={code}, but accessKey={name} is not"
            ));
        }
        needs.resources.iter().try_for_each(|(resource, right)| holds(account, resource, *right))
    }

    /// Checks whether a client at `peer` with the account `access_key` has the permission `right`
    /// for `topic`. Does not check a signature, because the client has already signed a request.
    /// The error is the reason, worded as in Apache.
    pub(super) fn check_topic(
        &self,
        access_key: Option<&str>,
        peer: IpAddr,
        topic: &str,
        right: Permission,
    ) -> Result<(), String> {
        let rules = self.rules.read().clone();
        if rules.is_white(peer) {
            return Ok(());
        }
        let account = rules.account(access_key)?;
        if account.white_list.contains(peer) { Ok(()) } else { holds(account, topic, right) }
    }

    /// Checks that a client at `peer` has an account or needs none. Does not check a signature.
    pub(super) fn check_account(
        &self,
        access_key: Option<&str>,
        peer: IpAddr,
    ) -> Result<(), String> {
        let rules = self.rules.read();
        if rules.is_white(peer) { Ok(()) } else { rules.account(access_key).map(drop) }
    }

    /// The account that this broker uses for requests to brokers with the same files: the first
    /// administrator by name, or the first account if there is no administrator.
    pub fn own_credentials(&self) -> Option<Credentials> {
        let rules = self.rules.read().clone();
        let accounts = rules.accounts.iter();
        let first = accounts.min_by_key(|(name, account)| (!account.admin, name.as_str()))?;
        Some(first.1.credentials.clone())
    }

    /// Reads the files again if one of them changed. If they are invalid, logs an error and keeps
    /// the previous rules.
    pub fn refresh(&self) {
        let _editing = self.editing.lock();
        let known = self.rules.read().clone();
        let outcome = read_files(&self.home).and_then(|files| {
            let had_text = |path: &PathBuf| {
                known.files.iter().any(|old| old.path == *path && !old.text.is_empty())
            };
            if let Some((path, _)) =
                files.iter().find(|(path, text)| text.is_empty() && had_text(path))
            {
                let problem = "it is empty now, perhaps because it is being written".to_owned();
                return Err(AclError::File { path: path.clone(), problem });
            }
            let known = known.files.iter().map(|file| (&file.path, &file.text));
            if !known.eq(files.iter().map(|(path, text)| (path, text))) {
                *self.rules.write() = Arc::new(Rules::new(files)?);
                tracing::info!("account files reloaded");
                self.tell();
            }
            Ok(())
        });
        if let Err(error) = outcome {
            tracing::error!(%error, "cannot reload the account files, the old accounts stay in use");
        }
    }

    /// Calls `listener` after each change of a file. Only the first call of this method has an effect.
    pub fn on_change(&self, listener: Box<dyn Fn() + Send + Sync>) {
        drop(self.changed.set(listener));
    }

    fn tell(&self) {
        if let Some(changed) = self.changed.get() {
            changed();
        }
    }

    /// The files in use: their paths in the home directory, and their texts with all secrets.
    pub fn files(&self) -> Vec<(String, String)> {
        let rules = self.rules.read();
        let files = rules.files.iter().filter_map(|file| {
            let path = file.path.strip_prefix(&self.home).ok()?.to_str()?;
            Some((path.to_owned(), file.text.clone()))
        });
        files.collect()
    }

    /// Writes the files of another broker. This broker keeps further files that it has.
    pub fn adopt(&self, files: &[(String, String)]) {
        let own = self.files();
        for (path, text) in files.iter().filter(|file| !own.contains(file)) {
            let path = Path::new(path);
            let is_inside = path.components().all(|part| matches!(part, Component::Normal(_)));
            let is_valid = AclFile::parse(path.to_owned(), text.clone()).is_ok();
            if !is_inside || !path.starts_with("conf") || !is_valid {
                tracing::error!(path = %path.display(), "an account file of the group is invalid");
                continue;
            }
            let path = self.home.join(path);
            if let Err(error) = edit::write(&path, text) {
                tracing::error!(path = %path.display(), %error, "cannot write the account file");
            }
        }
        self.refresh();
    }

    /// Version of the default file, and the versions of all files by path.
    pub fn versions(&self) -> (DataVersion, Vec<(PathBuf, DataVersion)>) {
        let rules = self.rules.read();
        let all: Vec<_> = rules.files.iter().map(|f| (f.path.clone(), f.version)).collect();
        let default = default_file(&self.home);
        let own = all.iter().find(|(path, _)| *path == default).map(|(_, version)| *version);
        (own.unwrap_or_default(), all)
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

/// Whether `request` is signed with the secret key of `account`. For queries, the signature may
/// include the field `_UNIQUE_KEY_QUERY` or not: newer Java clients include it, but Apache's
/// brokers do not expect that.
fn is_signed(account: &Account, request: &Frame, fields: &Fields<'_>) -> bool {
    let Some(signature) = fields.get(SIGNATURE) else { return false };
    let verify = |without: Option<&str>| {
        let signed = fields.iter().map(|(name, value)| (name.as_str(), &**value));
        let signed = signed.filter(|(name, _)| Some(*name) != without);
        account.credentials.verify(signed, request.body(), signature)
    };
    let is_query = request.request_code() == RequestCode::QueryMessage;
    verify(None) || (is_query && verify(Some(UNIQUE_KEY_QUERY)))
}

fn holds(account: &Account, resource: &str, right: Permission) -> Result<(), String> {
    if resource == TRACE_TOPIC && right == Permission::PUB {
        return Ok(());
    }
    let group = resource.strip_prefix(RETRY_TOPIC_PREFIX);
    if account.allows(resource, group.is_some(), right) {
        return Ok(());
    }
    let (kind, name) = group.map_or(("topic", resource), |group| ("group", group));
    Err(format!("No default permission for {kind}:{name}"))
}

impl Rules {
    /// Whether requests from `peer` are allowed without an account.
    fn is_white(&self, peer: IpAddr) -> bool {
        self.white_list.iter().any(|addresses| addresses.contains(peer))
    }

    fn account(&self, access_key: Option<&str>) -> Result<&Account, String> {
        let name = access_key.ok_or("No accessKey is configured")?;
        self.accounts.get(name).ok_or_else(|| format!("No acl config for {name}"))
    }

    fn new(files: Vec<(PathBuf, String)>) -> Result<Self, AclError> {
        let mut rules =
            Self { files: Vec::new(), accounts: HashMap::new(), white_list: Vec::new() };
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
    let mut paths = Vec::new();
    collect(&home.join("conf").join("acl"), MAX_DEPTH, &mut paths)?;
    paths.order();
    paths.push(default_file(home));
    let mut files = Vec::with_capacity(paths.len());
    for path in paths {
        match read_text(&path, MAX_FILE_LEN) {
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

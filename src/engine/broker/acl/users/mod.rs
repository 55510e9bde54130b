//! The users of ACL 2.0, the access control of RocketMQ 5.
//!
//! They are stored in `config/users.json` of the store, which only its owner can read. Invariants: an
//! operator's change is on disk before it takes effect; a slave or follower that already has users adds none
//! from its own configuration; no password is logged.

pub(super) mod needs;
pub(super) mod policy;
pub(super) mod settings;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use self::policy::{Pattern, User, is_default_policy};
use super::AclError;
use crate::config::keys::BrokerConfig;
use crate::state::catalog::table_file::{TableFile, TableFolder};
use rmq_protocol::bodies::users::{
    PolicyInfo, UserInfo, UserRecord, UserTable, right_after_deletion,
};
use rmq_util::text::versioned;

/// Largest size of all users and policies as JSON, in bytes. They must fit into one frame.
const MAX_SIZE: usize = 8 << 20;

type Table = BTreeMap<String, Arc<User>>;

/// The content of the file.
#[derive(Default, Serialize, Deserialize)]
struct UsersFile {
    #[serde(flatten)]
    table: UserTable,
    /// The users in the configuration that were deleted.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    deleted: BTreeSet<String>,
}

/// Why the users were not changed.
#[derive(Debug, thiserror::Error)]
pub enum UserChangeError {
    /// The reason, worded as in Apache if Apache has the same error.
    #[error("{0}")]
    Refused(String),
    #[error("cannot write {path}: {source}")]
    Write { path: PathBuf, source: io::Error },
}

/// The rights and the situation of the client that changes the users.
#[derive(Clone, Copy)]
pub struct UserEditor {
    /// Whether super users may be changed.
    pub is_super: bool,
    /// Whether the change may have arrived by replication already. Tools send a change to every replica of a
    /// broker.
    pub may_repeat: bool,
}

impl UserEditor {
    fn check(self, user: &User) -> Result<(), String> {
        if user.is_super && !self.is_super {
            Err("The super user can only be update by super user".to_owned())
        } else {
            Ok(())
        }
    }
}

/// The users at one moment, to tell whether they have changed since.
pub struct Revision(Arc<Table>);

/// The users of a broker.
pub struct Users {
    pub file: TableFile,
    /// The users in the configuration.
    initial: Vec<Arc<User>>,
    table: ArcSwap<Table>,
    /// When `table` was last replaced.
    pub(super) replaced_at: Mutex<Option<Instant>>,
    /// Held during a change. Contains [`UsersFile::deleted`].
    editing: Mutex<BTreeSet<String>>,
    /// Called after each change.
    changed: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

impl Users {
    /// Reads the file, and adds the missing users of `config` on a master or to an empty table. Returns
    /// `None` if `config` does not use ACL 2.0. Blocks.
    pub fn open(
        folder: &TableFolder,
        config: &BrokerConfig,
    ) -> Result<Option<Arc<Self>>, AclError> {
        let Some(initial) = settings::initial_users(config)? else { return Ok(None) };
        let mut file = folder.file("users.json").secret();
        let path = file.path().to_owned();
        let unusable = |problem| AclError::File { path: path.clone(), problem };

        let stored =
            file.load(|text| versioned::from_text(text).map_err(|error| unreadable(&error)));
        let UsersFile { table, deleted } = match stored {
            Ok(Some(stored)) => stored,
            Ok(None) => refuse_database(config, &path).map(|()| UsersFile::default())?,
            Err(source) => return Err(AclError::Read { path, source }),
        };

        let users = Self {
            file,
            initial: initial.into_iter().map(Arc::new).collect(),
            table: ArcSwap::from_pointee(table_of(&table).map_err(unusable)?),
            replaced_at: Mutex::default(),
            editing: Mutex::new(deleted),
            changed: OnceLock::new(),
        };

        if !config.is_slave() || table.users.is_empty() {
            users
                .add_missing(users.initial.clone())
                .map_err(|error| unusable(error.to_string()))?;
        }
        Ok(Some(Arc::new(users)))
    }

    /// On a new leader: creates the users that were added to its configuration. Blocks.
    pub fn create_deferred(&self) {
        let deleted = self.editing.lock().clone();
        let new = self.initial.iter().filter(|user| !deleted.contains(user.name()));
        if let Err(error) = self.add_missing(new.cloned().collect()) {
            tracing::error!(%error, "the users in the configuration are not created");
        }
    }

    /// Adds the users of a slave that this master lacks. Blocks.
    pub fn add_from_slave(&self, other: &UserTable) -> Result<(), UserChangeError> {
        self.add_missing(table_of(other).map_err(UserChangeError::Refused)?.into_values().collect())
    }

    fn add_missing(&self, users: Vec<Arc<User>>) -> Result<(), UserChangeError> {
        self.change(|table| {
            for user in users {
                table.entry(user.name().to_owned()).or_insert(user);
            }
            Ok(())
        })
    }

    pub fn get(&self, name: &str) -> Option<Arc<User>> {
        self.table.load().get(name).cloned()
    }

    /// All users, sorted by name.
    pub fn all(&self) -> Vec<Arc<User>> {
        self.table.load().values().cloned().collect()
    }

    /// All users with their passwords, for another broker.
    pub fn to_table(&self) -> UserTable {
        records_of(&self.table.load())
    }

    /// Replaces the users by those of another broker, unless that broker has none. They take effect even if
    /// they cannot be saved yet. Blocks.
    pub fn adopt(&self, other: &UserTable) -> Result<(), String> {
        self.replace(other, None)
    }

    pub fn revision(&self) -> Revision {
        Revision(self.table.load_full())
    }

    /// Like [`Users::adopt`], for a copy that was requested at the revision `before`. It is dropped after a change,
    /// because it could bring back a user whom an operator has just deleted on the master and here.
    pub fn adopt_unless_changed(&self, other: &UserTable, before: &Revision) -> Result<(), String> {
        self.replace(other, Some(before))
    }

    fn replace(&self, other: &UserTable, before: Option<&Revision>) -> Result<(), String> {
        let new = table_of(other)?;
        let mut deleted = self.editing.lock();
        if before.is_some_and(|Revision(table)| !Arc::ptr_eq(table, &self.table.load())) {
            return Ok(());
        }
        if !new.is_empty() && new != **self.table.load() {
            let stored = self.stored(&new, &deleted);
            drop(self.save(&stored));
            *deleted = stored.deleted;
            self.publish(new);
        }
        self.file.mark_complete();
        Ok(())
    }

    pub fn save_if_failed(&self) {
        if !self.file.is_saved() {
            let deleted = self.editing.lock();
            drop(self.save(&self.stored(&self.table.load(), &deleted)));
        }
    }

    /// Calls `listener` after each change. Only the first call of this method has an effect.
    pub fn on_change(&self, listener: Box<dyn Fn() + Send + Sync>) {
        drop(self.changed.set(listener));
    }

    pub fn create(&self, info: &UserInfo, editor: UserEditor) -> Result<(), UserChangeError> {
        self.change(|table| {
            let new = User::new(info)?;
            editor.check(&new)?;
            match table.get(new.name()) {
                None => drop(table.insert(info.username.clone(), Arc::new(new))),
                Some(old) if editor.may_repeat && old.info() == new.info() => {}
                Some(_) => return Err("The user is existed".to_owned()),
            }
            Ok(())
        })
    }

    pub fn update(&self, info: &UserInfo, editor: UserEditor) -> Result<(), UserChangeError> {
        self.change(|table| {
            let user = table.get_mut(&info.username).ok_or("The user is not exist")?;
            editor.check(user)?;
            Arc::make_mut(user).update(info)?;
            editor.check(user)
        })
    }

    /// Deletes a user, if it exists.
    pub fn delete(&self, name: &str, editor: UserEditor) -> Result<(), UserChangeError> {
        self.change(|table| table.remove(name).map_or(Ok(()), |user| editor.check(&user)))
    }

    /// Adds entries to the policies of a user. Each replaces the existing entry for the same resource.
    pub fn add_entries(&self, name: &str, policies: &[PolicyInfo]) -> Result<(), UserChangeError> {
        self.change(|table| {
            if policies.iter().all(|policy| policy.entries.is_empty()) {
                return Err("The policies is empty.".to_owned());
            }
            let missing = || format!("The subject of User:{name} is not exist.");
            Arc::make_mut(table.get_mut(name).ok_or_else(missing)?).add_entries(policies)
        })
    }

    /// Removes the entry for `resource` from a policy of a user. Without `resource`, removes all entries.
    pub fn remove_entries(
        &self,
        name: &str,
        policy: Option<&str>,
        resource: Option<&str>,
        editor: UserEditor,
    ) -> Result<(), UserChangeError> {
        self.change(|table| {
            let user = table.get_mut(name).ok_or("The subject is not exist.")?;
            if user.policies().is_empty() && !editor.may_repeat {
                return Err("The acl is not exist.".to_owned());
            }

            if policy.is_none_or(str::is_empty)
                && let Some(resource) = resource
                && let Some(problem) = right_after_deletion(name, &user.policies(), resource)
            {
                return Err(problem);
            }

            let is_default = is_default_policy(policy)?;
            let pattern =
                resource.filter(|text| !text.is_empty()).map(Pattern::parse).transpose()?;
            Arc::make_mut(user).remove_entries(pattern.map(|pattern| (is_default, pattern)));
            Ok(())
        })
    }

    /// Lets `change` edit a copy of the table, and then saves and uses the copy. Blocks.
    fn change(
        &self,
        change: impl FnOnce(&mut Table) -> Result<(), String>,
    ) -> Result<(), UserChangeError> {
        let mut deleted = self.editing.lock();
        let old = self.table.load_full();
        let mut new = Table::clone(&old);
        change(&mut new).map_err(UserChangeError::Refused)?;
        if new == *old {
            return Ok(());
        }

        let stored = self.stored(&new, &deleted);
        if serde_json::to_vec(&stored.table).map_or(true, |json| json.len() > MAX_SIZE) {
            let reason = format!("all users and policies together may have {MAX_SIZE} bytes");
            return Err(UserChangeError::Refused(reason));
        }

        self.save(&stored)
            .map_err(|source| UserChangeError::Write { path: self.file.path().into(), source })?;
        *deleted = stored.deleted;
        self.publish(new);
        Ok(())
    }

    /// The content of the file when `new` has replaced the table.
    fn stored(&self, new: &Table, deleted: &BTreeSet<String>) -> UsersFile {
        let missing =
            self.initial.iter().map(|user| user.name()).filter(|name| !new.contains_key(*name));
        let deleted = missing.filter(|name| deleted.contains(*name) || self.get(name).is_some());
        UsersFile { table: records_of(new), deleted: deleted.map(str::to_owned).collect() }
    }

    fn save(&self, stored: &UsersFile) -> io::Result<()> {
        self.file.save(versioned::to_value(stored)?.to_string().as_bytes())
    }

    fn publish(&self, new: Table) {
        self.table.store(Arc::new(new));
        *self.replaced_at.lock() = Some(Instant::now());
        if let Some(listener) = self.changed.get() {
            listener();
        }
    }
}

fn table_of(stored: &UserTable) -> Result<Table, String> {
    let users: Vec<User> = stored.users.iter().map(User::of_record).collect::<Result<_, _>>()?;
    Ok(users.into_iter().map(|user| (user.name().to_owned(), Arc::new(user))).collect())
}

fn records_of(table: &Table) -> UserTable {
    let record = |user: &Arc<User>| UserRecord { user: user.info(), policies: user.policies() };
    UserTable { users: table.values().map(record).collect() }
}

/// Describes why the file cannot be decoded, without the value found, which may be a password.
fn unreadable(error: &io::Error) -> String {
    match error.get_ref().and_then(|error| error.downcast_ref::<serde_json::Error>()) {
        Some(json) => format!("no table of users at line {} column {}", json.line(), json.column()),
        None => error.to_string(),
    }
}

/// Fails if Apache has left its users in the store, because clients would be locked out without them.
fn refuse_database(config: &BrokerConfig, file: &std::path::Path) -> Result<(), AclError> {
    let path = config.config_file("users");
    if !path.join("CURRENT").is_file() {
        return Ok(());
    }
    let problem = format!(
        "the users are in RocksDB, which rmq cannot read. While Apache runs, save them with `rmq acl \
         copy --from HOST:PORT --to-file {}`; or move this folder out of the store to begin without them",
        file.display()
    );
    Err(AclError::File { path, problem })
}

//! The users of ACL 2.0, the access control of RocketMQ 5.
//!
//! They are in `config/users.json` of the store, which only its owner can read. Invariants: a change is
//! on disk before it takes effect; a broker does not start with a file that it cannot read, and does not
//! fall back to the backup, in which a deleted user would still exist; no password is logged.

pub(super) mod needs;
pub(super) mod policy;
pub(super) mod settings;

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;
use parking_lot::Mutex;

use self::policy::{Pattern, User, is_default_policy};
use super::AclError;
use crate::engine::broker::config::BrokerConfig;
use crate::engine::protocol::bodies::users::{PolicyInfo, UserInfo, UserRecord, UserTable};
use crate::engine::util::generics::CollectSorted;
use crate::engine::util::text::versioned;

/// Largest size of all users and policies as JSON, in bytes. They must fit into one frame.
const MAX_SIZE: usize = 8 << 20;

type Table = BTreeMap<String, Arc<User>>;

/// Why the users were not changed.
#[derive(Debug, thiserror::Error)]
pub(in crate::engine::broker) enum Unchanged {
    /// The reason, worded as in Apache where that has one.
    #[error("{0}")]
    Refused(String),
    #[error("cannot write {path}: {source}")]
    Write { path: PathBuf, source: io::Error },
}

/// Who changes the users, and where.
#[derive(Clone, Copy)]
pub(in crate::engine::broker) struct Editor {
    /// Whether super users may be changed.
    pub is_super: bool,
    /// Whether the change may have arrived by replication already. Tools send it to every copy of a
    /// broker.
    pub may_repeat: bool,
}

impl Editor {
    fn check(self, user: &User) -> Result<(), String> {
        match user.is_super && !self.is_super {
            true => Err("The super user can only be update by super user".to_owned()),
            false => Ok(()),
        }
    }
}

/// The users of a broker.
pub(in crate::engine::broker) struct Users {
    path: PathBuf,
    table: ArcSwap<Table>,
    /// Held during a change.
    editing: Mutex<()>,
    /// Is called after each change.
    changed: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

impl Users {
    /// Reads the file, and adds the users that `config` names and that are missing. Returns `None` if
    /// `config` does not use ACL 2.0. Blocks.
    pub fn open(config: &BrokerConfig) -> Result<Option<Arc<Self>>, AclError> {
        let Some(initial) = settings::initial_users(config)? else { return Ok(None) };
        let path = config.config_file("users.json");
        let unusable = |problem| AclError::File { path: path.clone(), problem };
        let stored = match std::fs::read_to_string(&path) {
            Ok(text) => {
                versioned::from_text(&text).map_err(|error| unusable(unreadable(&error)))?
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                refuse_database(config, &path)?;
                UserTable::default()
            }
            Err(source) => return Err(AclError::Read { path, source }),
        };
        let table = ArcSwap::from_pointee(table_of(&stored).map_err(unusable)?);
        let users =
            Self { path: path.clone(), table, editing: Mutex::default(), changed: OnceLock::new() };
        let added = users.change(|table| {
            for user in initial {
                table.entry(user.name().to_owned()).or_insert_with(|| Arc::new(user));
            }
            Ok(())
        });
        added.map_err(|error| unusable(error.to_string()))?;
        Ok(Some(Arc::new(users)))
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

    /// Replaces the users by those of another broker, unless that has none. Blocks.
    pub fn adopt(&self, other: &UserTable) {
        let adopted = self.change(|table| {
            if !other.users.is_empty() {
                *table = table_of(other)?;
            }
            Ok(())
        });
        if let Err(error) = adopted {
            tracing::error!(%error, "the users of the master are not adopted");
        }
    }

    /// Calls `listener` after each change. Only the first call of this method has an effect.
    pub fn on_change(&self, listener: Box<dyn Fn() + Send + Sync>) {
        drop(self.changed.set(listener));
    }

    pub fn create(&self, info: &UserInfo, editor: Editor) -> Result<(), Unchanged> {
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

    pub fn update(&self, info: &UserInfo, editor: Editor) -> Result<(), Unchanged> {
        self.change(|table| {
            let user = table.get_mut(&info.username).ok_or("The user is not exist")?;
            editor.check(user)?;
            Arc::make_mut(user).update(info)?;
            editor.check(user)
        })
    }

    /// Deletes a user, if it exists.
    pub fn delete(&self, name: &str, editor: Editor) -> Result<(), Unchanged> {
        self.change(|table| table.remove(name).map_or(Ok(()), |user| editor.check(&user)))
    }

    /// Adds entries to the policies of a user. Each replaces the one for the same resource.
    pub fn add_entries(&self, name: &str, policies: &[PolicyInfo]) -> Result<(), Unchanged> {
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
        (policy, resource): (Option<&str>, Option<&str>),
        editor: Editor,
    ) -> Result<(), Unchanged> {
        self.change(|table| {
            let user = table.get_mut(name).ok_or("The subject is not exist.")?;
            if user.policies().is_empty() && !editor.may_repeat {
                return Err("The acl is not exist.".to_owned());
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
    ) -> Result<(), Unchanged> {
        let _editing = self.editing.lock();
        let old = self.table.load_full();
        let mut new = Table::clone(&old);
        change(&mut new).map_err(Unchanged::Refused)?;
        if new == *old {
            return Ok(());
        }
        let records = records_of(&new);
        if serde_json::to_vec(&records).map_or(true, |json| json.len() > MAX_SIZE) {
            let reason = format!("all users and policies together may have {MAX_SIZE} bytes");
            return Err(Unchanged::Refused(reason));
        }
        versioned::save_large(&self.path, &records)
            .map_err(|source| Unchanged::Write { path: self.path.clone(), source })?;
        self.table.store(Arc::new(new));
        self.changed.get().inspect(|changed| changed());
        Ok(())
    }
}

fn table_of(stored: &UserTable) -> Result<Table, String> {
    let users: Vec<User> = stored.users.iter().map(User::of_record).collect::<Result<_, _>>()?;
    Ok(users.into_iter().map(|user| (user.name().to_owned(), Arc::new(user))).collect_sorted())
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

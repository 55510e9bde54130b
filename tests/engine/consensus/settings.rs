//! The settings of a simulated member: the real tables of a broker on the simulated disk, and the ends of
//! the queues.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use rmq_broker::config::keys::BrokerConfig;
use rmq_broker::simulated::MemberTables;
use rmq_broker::state::catalog::system_topics::plain_topic;
use rmq_consensus::local::{LocalSettings, Scope, Work};
use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use rmq_protocol::names::{QueueId, QueueOffset};
use tokio::sync::mpsc::UnboundedSender;

use crate::store::disk::MemDisk;

/// Time in which settings are encoded or saved.
const SETTINGS_TIME: Duration = Duration::from_millis(3);
const ACCOUNT_FILE: &str = "conf/plain_acl.yml";
const ADMIN: &str = "administrator";
/// A table with more entries saves new ones in a second file.
const LARGE_TABLE: usize = 1001;

/// The end of the last record of each queue.
pub type QueueEnds = BTreeMap<u64, u64>;

/// What an operator can change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Table {
    Topics,
    Groups,
    Users,
    Accounts,
    Ledger,
    /// The consumer groups that were moved.
    Moves,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Outside a group.
    Master,
    Member,
}

pub struct SimSettings {
    pub tables: MemberTables,
    pub ends: Arc<Mutex<QueueEnds>>,
}

fn account_file<'n>(names: impl IntoIterator<Item = &'n str>) -> String {
    let account =
        |name| format!("- accessKey: {name}\n  secretKey: a-long-secret\n  admin: true\n");
    format!("accounts:\n{}", String::from_iter(names.into_iter().map(account)))
}

/// A home directory with one account. Operators edit these files, so they are not on the simulated disk.
pub fn new_home() -> tempfile::TempDir {
    let home = tempfile::tempdir().unwrap();
    fs::create_dir(home.path().join("conf")).unwrap();
    fs::write(home.path().join(ACCOUNT_FILE), account_file([ADMIN])).unwrap();
    home
}

impl SimSettings {
    /// Loads the tables. Only a member with a `home` has accounts.
    pub fn open(
        disk: &MemDisk,
        role: Role,
        home: Option<&Path>,
        ends: Arc<Mutex<QueueEnds>>,
        to_do: UnboundedSender<Work>,
    ) -> io::Result<Self> {
        let first_user = format!(r#"{{"username":"{ADMIN}","password":"secret"}}"#);
        let mut settings = BrokerConfig::default();
        for (key, value) in [
            ("storePathRootDir", "/"),
            ("brokerName", "broker-a"),
            ("authenticationEnabled", "true"),
            ("initAuthenticationUser", &first_user),
        ] {
            settings.set(key, value).unwrap();
        }
        if role == Role::Member {
            settings.set("enableDLegerCommitLog", "true").unwrap();
            settings.set("brokerRole", "SLAVE").unwrap();
        }
        if let Some(home) = home {
            settings.set("aclEnable", "true").unwrap();
            settings.set("rocketmqHome", home.to_str().unwrap()).unwrap();
        }
        let tables = MemberTables::open(disk, &settings, to_do).map_err(io::Error::other)?;
        Ok(Self { tables, ends })
    }

    pub fn names(&self, table: Table) -> BTreeSet<String> {
        let tables = &self.tables;
        match table {
            Table::Topics => {
                tables.topics().snapshot().entries.keys().map(|t| t.to_string()).collect()
            }
            Table::Groups => {
                tables.groups().snapshot().entries.keys().map(|g| g.to_string()).collect()
            }
            Table::Users => tables.users().into_iter().collect(),
            Table::Accounts => {
                let files = tables.accounts().map(|acl| acl.files()).unwrap_or_default();
                let lines = files.iter().flat_map(|(_, text)| text.lines());
                lines
                    .filter_map(|line| line.strip_prefix("- accessKey: "))
                    .map(str::to_owned)
                    .collect()
            }
            Table::Ledger => tables.groups_with_losses().iter().map(|g| g.to_string()).collect(),
            Table::Moves => tables.offsets().pairs().iter().map(|(_, g)| g.to_string()).collect(),
        }
    }

    /// What must be equal on all members. A former leader can keep a move that was not confirmed.
    pub fn all(&self) -> [BTreeSet<String>; 5] {
        [Table::Topics, Table::Groups, Table::Users, Table::Accounts, Table::Ledger]
            .map(|table| self.names(table))
    }

    /// Adds or removes `name`, as the request of an operator does. Returns whether the broker would
    /// confirm that as soon as a majority has it.
    pub fn change(&self, table: Table, name: &str, exists: bool) -> bool {
        let tables = &self.tables;
        match (table, exists) {
            (Table::Topics, true) => {
                drop(tables.topics().create_all(vec![plain_topic(name, 1, 6)]))
            }
            (Table::Topics, false) => _ = tables.topics().remove(name),
            (Table::Groups, true) => tables.groups().put(SubscriptionGroupConfig::new(name)),
            (Table::Groups, false) => _ = tables.groups().remove(name),
            (Table::Users, _) => tables.set_user(name, exists),
            (Table::Accounts, _) => self.set_account(name, exists),
            (Table::Ledger, true) => tables.count_loss(name),
            (Table::Moves, true) => tables.move_group(name),
            (Table::Ledger | Table::Moves, false) => {}
        }
        self.names(table).contains(name) == exists && tables.may_confirm()
    }

    fn set_account(&self, name: &str, exists: bool) {
        let Some(accounts) = self.tables.accounts() else { return };
        let others = self.names(Table::Accounts);
        let others = others.iter().map(String::as_str).filter(|other| *other != name);
        accounts
            .adopt(&[(ACCOUNT_FILE.into(), account_file(others.chain(exists.then_some(name))))]);
    }

    pub fn add_many_topics(&self) {
        let topics =
            (0..LARGE_TABLE).map(|number| plain_topic(format!("T{number}").as_str(), 1, 6));
        self.tables.topics().create_all(topics.collect());
    }

    pub fn continue_queues(&self, later: QueueEnds) {
        let mut ends = self.ends.lock();
        for (queue, end) in later {
            let known = ends.entry(queue).or_default();
            *known = end.max(*known);
        }
    }
}

impl LocalSettings for SimSettings {
    fn encode(&self, scope: Scope) -> BoxFuture<'_, Vec<u8>> {
        let ends = self.ends.lock().clone().into_iter();
        let ends =
            ends.map(|(queue, end)| ("T".into(), QueueId(queue as i32), QueueOffset(end as i64)));
        let entry = self.tables.encode(scope, ends.collect());
        Box::pin(tokio::time::sleep(SETTINGS_TIME).map(|()| entry))
    }

    fn adopt(&self, content: Vec<u8>) -> BoxFuture<'_, ()> {
        self.tables.adopt(&content, &|ends| {
            let ends = ends.iter().map(|(_, queue, end)| (queue.0 as u64, end.0 as u64));
            self.continue_queues(ends.collect());
        });
        Box::pin(tokio::time::sleep(SETTINGS_TIME))
    }

    fn is_all(&self, content: &[u8]) -> bool {
        MemberTables::has_all_settings(content)
    }

    fn note_missed_entries(&self) {
        self.tables.note_missed_entries();
    }

    fn is_saved(&self) -> bool {
        self.tables.is_saved()
    }

    fn is_complete(&self) -> bool {
        self.tables.is_complete()
    }
}

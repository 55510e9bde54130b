//! The settings of a simulated member: the real table of consumer groups, in real files, and the ends of
//! the queues. Each change adds a group whose name is a number.
//!
//! Entries only have these numbers. The encoding of a broker contains the time, so that a seed would not
//! repeat its history.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use rand::prelude::*;
use rmq::engine::broker::config::BrokerConfig;
use rmq::engine::broker::topics::groups::Groups;
use rmq::engine::consensus::local::{LocalSettings, Scope};
use rmq::engine::protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use tempfile::TempDir;

use crate::support::damage::Damage;

/// Time in which settings are encoded or saved.
const SETTINGS_TIME: Duration = Duration::from_millis(3);
const FILES: [&str; 3] = [
    "config/subscriptionGroup.json",
    "config/subscriptionGroup.json.bak",
    "group/tables/subscriptionGroup.json.sealed",
];

/// The end of the last record of each queue.
pub type QueueEnds = BTreeMap<u64, u64>;
/// The content of those [`FILES`] that exist.
type Contents = [Option<Vec<u8>>; 3];

pub struct SimSettings {
    root: TempDir,
    groups: Groups,
    changed: Mutex<BTreeSet<u64>>,
    pub ends: Mutex<QueueEnds>,
}

impl Default for SimSettings {
    fn default() -> Self {
        Self::open(None, QueueEnds::new())
    }
}

impl SimSettings {
    /// Starts as a broker does, on a new disk or on a `used` one.
    fn open(used: Option<Contents>, ends: QueueEnds) -> Self {
        let root = tempfile::tempdir().unwrap();
        for (name, content) in FILES.iter().zip(used.clone().unwrap_or_default()) {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            content.inspect(|content| fs::write(path, content).unwrap());
        }
        let config = BrokerConfig {
            store_path_root_dir: root.path().to_str().unwrap().into(),
            enable_dleger_commit_log: true,
            ..BrokerConfig::default()
        };
        let groups = Groups::open(&config).unwrap();
        if used.is_some() {
            groups.table().file().expect_seal();
        }
        groups.table().file().mend().unwrap();
        Self { root, groups, changed: Mutex::default(), ends: ends.into() }
    }

    fn reopen(&self, edit: impl FnOnce(&mut Contents)) -> Self {
        let mut contents = FILES.map(|name| fs::read(self.root.path().join(name)).ok());
        edit(&mut contents);
        Self::open(Some(contents), self.ends.lock().clone())
    }

    /// What is left after a crash.
    pub fn saved(&self) -> Self {
        self.reopen(|_| {})
    }

    pub fn lost(&self) -> Self {
        self.reopen(|contents| *contents = Contents::default())
    }

    /// What is left after damage to one file. The old copy is the backup.
    pub fn damaged(&self, damage: Damage, seed: u64) -> Self {
        self.reopen(|contents| {
            let (random, old) = (&mut StdRng::seed_from_u64(seed), contents[1].clone());
            let content = contents.choose_mut(random).unwrap();
            *content =
                content.take().and_then(|content| damage.apply(&content, old.as_deref(), random));
        })
    }

    pub fn fail_saves(&self, fails: bool) {
        let scratch = self.root.path().join(format!("{}.tmp", FILES[0]));
        if fails {
            fs::create_dir_all(scratch).unwrap();
        } else if fs::remove_dir(scratch).is_ok() {
            self.groups.save_if_behind();
        }
    }

    pub fn all(&self) -> BTreeSet<u64> {
        self.groups.snapshot().entries.keys().filter_map(|name| name.parse().ok()).collect()
    }

    pub fn continue_queues(&self, later: QueueEnds) {
        let mut ends = self.ends.lock();
        for (queue, end) in later {
            let known = ends.entry(queue).or_default();
            *known = end.max(*known);
        }
    }

    pub fn add(&self, change: u64) {
        self.put([change].into());
        self.changed.lock().insert(change);
    }

    fn put(&self, numbers: BTreeSet<u64>) {
        let names = numbers.iter().map(u64::to_string);
        let entries =
            names.map(|name| (name.as_str().into(), SubscriptionGroupConfig::new(name.as_str())));
        self.groups.table().put_all(entries.collect());
    }
}

impl LocalSettings for SimSettings {
    fn encode(&self, scope: Scope) -> BoxFuture<'_, Vec<u8>> {
        let changed = std::mem::take(&mut *self.changed.lock());
        let is_all = scope == Scope::All;
        let numbers = if is_all { self.all() } else { changed };
        let ends = if is_all { self.ends.lock().clone() } else { QueueEnds::new() };
        let content = postcard::to_allocvec(&(is_all, numbers, ends)).unwrap();
        Box::pin(tokio::time::sleep(SETTINGS_TIME).map(|()| content))
    }

    fn adopt(&self, content: Vec<u8>) -> BoxFuture<'_, ()> {
        let (is_all, numbers, ends): (bool, BTreeSet<u64>, _) =
            postcard::from_bytes(&content).unwrap();
        let table = self.groups.table();
        self.continue_queues(ends);
        table.retain(|name| {
            !is_all || name.parse().ok().is_none_or(|number| numbers.contains(&number))
        });
        self.put(numbers);
        if is_all {
            table.file().note_complete();
            table.save_if_behind();
        }
        Box::pin(tokio::time::sleep(SETTINGS_TIME))
    }

    fn is_all(&self, content: &[u8]) -> bool {
        postcard::from_bytes(content).unwrap()
    }

    fn is_saved(&self) -> bool {
        self.groups.table().file().is_saved()
    }

    fn is_complete(&self) -> bool {
        !self.groups.table().file().is_lost()
    }
}

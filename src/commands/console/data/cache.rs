//! Caches the newest results of commands, so that a page appears at once even if its commands are slow.
//!
//! Each user of each cluster has separate entries. At most one command runs for an entry at a time. Entries
//! are limited in age, number and size.

use std::any::Any;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use rmq_cli::error::CommandError;
use rmq_util::tasks::spawn;

/// Results are dropped at this age.
const MAX_AGE: Duration = Duration::from_secs(120);
const MAX_ENTRIES: usize = 256;
/// Limit for the JSON text of all results.
const MAX_BYTES: usize = 16 << 20;

/// The results of a source or a change.
pub struct CommandOutput {
    pub result: Option<Box<dyn Any + Send + Sync>>,
    pub error: Option<CommandError>,
    /// Whether the result lacks more than its rows say, such as an absent master.
    pub has_gaps: bool,
    /// Notes and warnings.
    pub notes: Vec<String>,
    pub ended: Instant,
    pub took: Duration,
    /// Length of the result as JSON.
    pub bytes: usize,
}

impl CommandOutput {
    /// An empty output for work that started at `began`.
    pub fn since(began: Instant) -> Self {
        let ended = Instant::now();
        let took = began.elapsed();
        Self {
            result: None,
            error: None,
            has_gaps: false,
            notes: Vec::new(),
            ended,
            took,
            bytes: 0,
        }
    }

    pub fn get<T: Any>(&self) -> Option<&T> {
        self.result.as_ref()?.downcast_ref()
    }

    /// The output of a command that did not run, or has panicked.
    pub fn failed(error: CommandError) -> Self {
        Self { error: Some(error), ..Self::since(Instant::now()) }
    }

    /// Waits for a command.
    pub async fn of(running: JoinHandle<Self>) -> Self {
        let panicked = || CommandError::failed("the command has failed; its cause is in the log");
        running.await.unwrap_or_else(|_| Self::failed(panicked()))
    }
}

/// Identifies a cache entry: the user, the cluster and the command.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Key {
    pub context: Option<String>,
    pub user: Option<String>,
    pub is_account: bool,
    pub browser: Option<IpAddr>,
    pub words: Vec<String>,
}

/// The state of a command.
#[derive(Clone, Default)]
pub struct Entry {
    pub last: Option<Arc<CommandOutput>>,
    /// The channel closes when the running command ends.
    pub running: Option<watch::Receiver<()>>,
}

#[derive(Default)]
pub struct Cache(Mutex<HashMap<Key, Entry>>);

impl Cache {
    /// Returns the entry of `key`. Calls `start` if its results are older than `age`.
    pub fn get(
        self: &Arc<Self>,
        key: Key,
        age: Duration,
        start: impl FnOnce() -> JoinHandle<CommandOutput>,
    ) -> Entry {
        let mut entries = self.0.lock();
        let entry = entries.entry(key.clone()).or_default();
        entry.last.take_if(|last| last.ended.elapsed() > MAX_AGE);

        let is_fresh = entry.last.as_ref().is_some_and(|last| last.ended.elapsed() < age);
        if !is_fresh && entry.running.is_none() {
            let (ended, run) = watch::channel(());
            entry.running = Some(run.clone());
            let cache = self.clone();
            let running = start();
            spawn(async move {
                let output = CommandOutput::of(running).await;
                cache.store(&key, &run, output);
                drop(ended);
            });
        }
        entry.clone()
    }

    fn store(&self, key: &Key, run: &watch::Receiver<()>, output: CommandOutput) {
        let mut entries = self.0.lock();
        // After `clear`, this run no longer owns the entry, and its results can be older than a change.
        let is_current =
            |entry: &&mut Entry| entry.running.as_ref().is_some_and(|r| r.same_channel(run));
        let Some(entry) = entries.get_mut(key).filter(is_current) else { return };
        *entry = Entry { last: Some(Arc::new(output)), running: None };

        // Evict the oldest other entries until the cache is within its limits.
        loop {
            let outputs = || entries.iter().filter_map(|(key, e)| Some((key, e.last.as_ref()?)));
            let bytes: usize = outputs().map(|(_, output)| output.bytes).sum();
            if bytes <= MAX_BYTES && entries.len() <= MAX_ENTRIES {
                return;
            }

            let others = outputs().filter(|(other, _)| *other != key);
            let oldest = others.min_by_key(|(_, output)| output.ended).map(|(key, _)| key.clone());
            let Some(oldest) = oldest else { return };
            entries.remove(&oldest);
        }
    }

    /// Drops the results that are too old.
    pub fn sweep(&self) {
        let is_young = |output: &Arc<CommandOutput>| output.ended.elapsed() < MAX_AGE;
        self.0.lock().retain(|_, e| e.running.is_some() || e.last.as_ref().is_some_and(is_young));
    }

    /// Drops all results, after a change.
    pub fn clear(&self) {
        self.0.lock().clear();
    }
}

#[cfg(test)]
mod tests {
    use super::{Arc, Cache, CommandOutput, Duration, Instant, Key, MAX_ENTRIES, spawn};

    async fn cached(cache: &Arc<Cache>, user: &str, result: usize) -> usize {
        let key = Key {
            browser: None,
            context: None,
            user: Some(user.into()),
            is_account: true,
            words: Vec::new(),
        };
        loop {
            let output = CommandOutput {
                result: Some(Box::new(result)),
                ..CommandOutput::since(Instant::now())
            };
            let entry = cache.get(key.clone(), Duration::from_secs(60), || spawn(async { output }));
            match entry.running {
                Some(mut running) => drop(running.changed().await),
                None => return *entry.last.unwrap().get().unwrap(),
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn results_belong_to_one_user_and_are_bounded() {
        let cache = Arc::new(Cache::default());
        assert_eq!([cached(&cache, "a", 1).await, cached(&cache, "a", 2).await], [1, 1]);
        assert_eq!(cached(&cache, "b", 3).await, 3);
        cache.clear();
        assert_eq!(cached(&cache, "a", 4).await, 4);
        for user in 0..MAX_ENTRIES * 2 {
            cached(&cache, &user.to_string(), 0).await;
        }
        assert_eq!(cache.0.lock().len(), MAX_ENTRIES);
        tokio::time::advance(Duration::from_secs(121)).await;
        cache.sweep();
        assert!(cache.0.lock().is_empty());
    }
}

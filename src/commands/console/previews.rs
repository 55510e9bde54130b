//! The previews that the console has shown. The confirmation of a preview carries out its plan, at most once.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash, RandomState};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use rmq_cli::error::CommandError;
use rmq_cli::output::progress::Meter;
use rmq_cli::plan::Plan;

const MAX_AGE: Duration = Duration::from_secs(3600);
/// Beyond this number, the oldest preview is dropped.
const MAX_PREVIEWS: usize = 1024;

/// The previews by the random tokens of their forms.
#[derive(Default)]
pub struct Previews {
    by_token: Mutex<HashMap<String, Entry>>,
    hasher: RandomState,
}

struct Entry {
    /// Only a hash, because a command can have the body of a message.
    purpose: u64,
    shown: Instant,
    preview: Arc<Preview>,
}

#[derive(Default)]
pub struct Preview {
    pub plan: Plan,
    /// The progress of the change.
    pub meter: Arc<Meter>,
    /// Locked while the change runs, so that a repeated confirmation waits for the first one.
    pub ending: tokio::sync::Mutex<Option<Ending>>,
}

/// How a confirmed change has ended.
#[derive(Clone)]
pub struct Ending {
    pub error: Option<CommandError>,
    /// The address of the dialog that undoes the change.
    pub undo: Option<String>,
}

impl Previews {
    /// Keeps `preview`, and returns its token. The `purpose` names the user, the cluster and the command.
    pub fn add(&self, purpose: impl Hash, preview: Arc<Preview>) -> String {
        let mut entries = self.by_token.lock();
        entries.retain(|_, entry| entry.shown.elapsed() < MAX_AGE);
        if entries.len() >= MAX_PREVIEWS
            && let Some(oldest) = entries.values().map(|entry| entry.shown).min()
        {
            entries.retain(|_, entry| entry.shown > oldest);
        }

        let token = rand::random::<u128>().to_string();
        let purpose = self.hasher.hash_one(purpose);
        entries.insert(token.clone(), Entry { purpose, shown: Instant::now(), preview });
        token
    }

    /// The preview with `token`, if it has this `purpose`.
    pub fn get(&self, token: &str, purpose: impl Hash) -> Option<Arc<Preview>> {
        let entries = self.by_token.lock();
        let entry = entries.get(token).filter(|entry| entry.shown.elapsed() < MAX_AGE)?;
        (entry.purpose == self.hasher.hash_one(purpose)).then(|| entry.preview.clone())
    }

    pub fn meter(&self, token: &str) -> Option<Arc<Meter>> {
        Some(self.by_token.lock().get(token)?.preview.meter.clone())
    }
}

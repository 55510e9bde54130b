//! Keeps what the messages of a target cannot tell, in the key-value settings of its name servers.
//!
//! Losing a note can repeat messages, but skips none. A name server writes its whole file for every
//! change, so many notes share a key. `format.md` describes the values.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::toolkit::transfer::error::{CopyError, Result};
use crate::toolkit::transfer::site::Site;
use rmq_client::error::ClientError;
use rmq_protocol::bodies::topic_config::MAX_QUEUES;
use rmq_protocol::names::BrokerName;
use rmq_protocol::request::kinds::RequestKind;

/// The name of a mirror without `--name`. Restores share its notes.
pub const DEFAULT_NAME: &str = "default";
/// Number of keys in a namespace.
const KEYS: u32 = 16;

pub trait Note: Clone + Default + PartialEq + Serialize + DeserializeOwned {
    /// The start of the namespace, with the version of the format.
    const KIND: &str;
}

/// A queue of a topic.
pub(super) type Place = (BrokerName, i32);

/// Where the queues of a topic were copied to.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Places {
    /// Random. A cluster recognizes its own backups by it.
    pub(super) id: u32,
    /// The first queue in the source and in the target, and a number of consecutive queues.
    runs: Vec<(Place, Place, i32)>,
}

impl Note for Places {
    const KIND: &str = "RMQ_COPY_PLACES_1";
}

impl Places {
    pub(super) fn new(id: u32, places: &BTreeMap<Place, Place>) -> Self {
        let mut runs: Vec<(Place, Place, i32)> = Vec::new();
        let is_after = |own: &Place, first: &Place, n| own.0 == first.0 && own.1 == first.1 + n;
        for (from, to) in places {
            match runs.last_mut() {
                Some((a, b, n)) if is_after(from, a, *n) && is_after(to, b, *n) => *n += 1,
                _ => runs.push((from.clone(), to.clone(), 1)),
            }
        }
        Self { id, runs }
    }

    pub(super) fn pairs(&self) -> impl Iterator<Item = (Place, Place)> {
        let from =
            |(broker, id): Place| (id.max(0)..MAX_QUEUES).map(move |id| (broker.clone(), id));
        self.runs.iter().cloned().flat_map(move |(a, b, n)| from(a).zip(from(b)).take(n as usize))
    }
}

/// The offset that a group had in the source when it was last carried to a queue of the target.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Progress {
    pub(super) at: i64,
    /// The offset in the target from which the group was moved back, and the start time of the broker.
    /// A broker that is killed can return to that offset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) undone: Option<(i64, i64)>,
}

impl Note for Progress {
    const KIND: &str = "RMQ_COPY_OFFSETS_1";
}

/// The notes of one kind and one mirror.
#[derive(Default)]
pub(super) struct Notes<N> {
    namespace: String,
    pub(super) all: BTreeMap<String, N>,
    /// The unsaved notes by their keys.
    changed: BTreeMap<u32, BTreeMap<String, N>>,
}

impl<N: Note> Notes<N> {
    pub(super) async fn read(site: &Site, job: &str) -> Result<Self, ClientError> {
        let mut notes = Self { namespace: format!("{}_{job}", N::KIND), ..Self::default() };
        let list = || site.admin.kv_list(&notes.namespace);
        for value in site.of_name_server(list).await?.values() {
            notes.all.append(&mut notes.decode(value)?);
        }
        Ok(notes)
    }

    fn decode(&self, value: &str) -> Result<BTreeMap<String, N>, ClientError> {
        serde_json::from_str(value).map_err(|error| {
            let problem =
                format!("a value in the namespace {} is invalid: {error}", self.namespace);
            ClientError::bad_answer(RequestKind::GetKvConfig, "the name server", problem)
        })
    }

    pub(super) fn set(&mut self, name: &str, note: N) {
        if self.all.get(name) != Some(&note) {
            let key = crc32fast::hash(name.as_bytes()) % KEYS;
            self.changed.entry(key).or_default().insert(name.to_owned(), note);
        }
    }

    /// Saves the changes. Fails unless at least one name server has them.
    pub(super) async fn save(mut self, site: &Site) -> Result<()> {
        for (key, mut changed) in std::mem::take(&mut self.changed) {
            // Another process may copy other topics.
            let key = key.to_string();
            let get = || site.admin.kv_get(&self.namespace, &key);
            let old = site.of_name_server(get).await?;
            let mut notes = self.decode(old.as_deref().unwrap_or("{}"))?;
            notes.append(&mut changed);
            let value = serde_json::to_string(&notes).map_err(std::io::Error::other)?;
            let outcomes = site.admin.kv_put(&self.namespace, &key, &value).await;
            let failures: Option<Vec<_>> = outcomes.into_iter().map(|own| own.error).collect();
            if let Some(failure) = failures.into_iter().flatten().next() {
                let what = format!("the key-value setting {}", self.namespace);
                return Err(CopyError::NotCreated { what, failure });
            }
        }
        Ok(())
    }
}

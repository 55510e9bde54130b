//! Stores the state of a copy that its messages do not show, in the key-value settings of the
//! target's name servers.
//!
//! Losing a state record can repeat messages, but skips none. A name server writes its whole file
//! for every change, so many records share a key. `format.md` describes the values.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::toolkit::transfer::cluster_handle::ClusterHandle;
use crate::toolkit::transfer::error::{CopyError, Result};
use rmq_client::error::ClientError;
use rmq_protocol::bodies::topic_config::MAX_QUEUES;
use rmq_protocol::names::BrokerName;
use rmq_protocol::request::codes::RequestCode;

/// The name of a mirror without `--name`. Restores share its state records.
pub const DEFAULT_NAME: &str = "default";
/// Number of keys in a namespace.
const KEYS: u32 = 16;

pub trait StateRecord: Clone + Default + PartialEq + Serialize + DeserializeOwned {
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

impl StateRecord for Places {
    const KIND: &str = "RMQ_COPY_PLACES_1";
}

impl Places {
    pub(super) fn new(id: u32, places: &BTreeMap<Place, Place>) -> Self {
        let mut runs: Vec<(Place, Place, i32)> = Vec::new();
        let is_after = |(broker, id): &Place, (first_broker, first_id): &Place, n: i32| {
            broker == first_broker && *id == first_id + n
        };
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

impl StateRecord for Progress {
    const KIND: &str = "RMQ_COPY_OFFSETS_1";
}

/// The state records of one kind and one mirror.
#[derive(Default)]
pub(super) struct StateRecords<N> {
    namespace: String,
    pub(super) all: BTreeMap<String, N>,
    /// The unsaved records by their keys.
    changed: BTreeMap<u32, BTreeMap<String, N>>,
}

impl<N: StateRecord> StateRecords<N> {
    pub(super) async fn read(cluster: &ClusterHandle, job: &str) -> Result<Self, ClientError> {
        let mut records = Self { namespace: format!("{}_{job}", N::KIND), ..Self::default() };
        let list = || cluster.admin.kv_list(&records.namespace);
        for value in cluster.with_name_server_retry(list).await?.values() {
            records.all.append(&mut records.decode(value)?);
        }
        Ok(records)
    }

    fn decode(&self, value: &str) -> Result<BTreeMap<String, N>, ClientError> {
        serde_json::from_str(value).map_err(|error| {
            let problem =
                format!("a value in the namespace {} is invalid: {error}", self.namespace);
            ClientError::bad_response(RequestCode::GetKvConfig, "the name server", problem)
        })
    }

    pub(super) fn set(&mut self, name: &str, record: N) {
        if self.all.get(name) != Some(&record) {
            let key = crc32fast::hash(name.as_bytes()) % KEYS;
            self.changed.entry(key).or_default().insert(name.to_owned(), record);
        }
    }

    /// Saves the changes. Fails unless at least one name server has them.
    pub(super) async fn save(mut self, cluster: &ClusterHandle) -> Result<()> {
        for (key, mut changed) in std::mem::take(&mut self.changed) {
            // Read the key again, because another process may copy other topics.
            let key = key.to_string();
            let get = || cluster.admin.kv_get(&self.namespace, &key);
            let old = cluster.with_name_server_retry(get).await?;

            let mut records = self.decode(old.as_deref().unwrap_or("{}"))?;
            records.append(&mut changed);
            let value = serde_json::to_string(&records).map_err(std::io::Error::other)?;

            let outcomes = cluster.admin.kv_put(&self.namespace, &key, &value).await;

            // `None` as soon as one name server has succeeded.
            let failures: Option<Vec<_>> =
                outcomes.into_iter().map(|outcome| outcome.error).collect();
            if let Some(failure) = failures.into_iter().flatten().next() {
                let what = format!("the key-value setting {}", self.namespace);
                return Err(CopyError::NotCreated { what, failure });
            }
        }
        Ok(())
    }
}

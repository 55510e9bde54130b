//! The witnesses of a controller: one file for each broker name, in a folder that it locks.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;

use super::registry::MAX_NAMES;
use crate::pair::Witness;
use crate::peers::{Request, Response};
use crate::transport::decode;
use rmq_protocol::bodies::pair::{
    GROUP_FIELD, LEASE_FIELD, MEMBER_FIELD, NAME_FIELD, WitnessOf, is_recovery_of,
};
use rmq_protocol::frame::Frame;
use rmq_remoting::connection::Connection;
use rmq_store::{Disk, DiskLock, LockOutcome, OsDisk};
use rmq_util::platform::creation_time;

const EXTENSION: &str = ".witness";
/// Longer broker names are cut off in the name of their file.
const LONGEST_STEM: usize = 100;

pub struct Witnesses {
    dir: PathBuf,
    /// By the name of the file.
    all: Mutex<BTreeMap<String, Arc<HostedWitness>>>,
    /// Held while a file is created or removed. Has the error of the last attempt to create one.
    changing: Mutex<Option<String>>,
    _lock: Box<dyn DiskLock>,
}

struct HostedWitness {
    of: WitnessOf,
    /// Stays locked while the record is flushed.
    voter: Mutex<WitnessState>,
}

struct WitnessState {
    witness: Witness,
    /// The connection on which the leader was last heard.
    leader: Option<Weak<Connection>>,
}

/// A request for a witness.
pub struct WitnessRequest {
    slot: Arc<HostedWitness>,
    request: Request,
    lease: Duration,
    connection: Weak<Connection>,
}

impl Witnesses {
    /// Locks `dir`, and loads the witnesses in it. Blocks.
    pub fn open(dir: PathBuf) -> io::Result<Self> {
        OsDisk.create_dir(&dir)?;
        let LockOutcome::Taken(lock) = OsDisk.lock(&dir.join("lock"))? else {
            return Err(io::Error::other("another controller uses this folder"));
        };
        let mut all = BTreeMap::new();
        for entry in OsDisk.list(&dir)?.into_iter().filter(|entry| entry.name.ends_with(EXTENSION))
        {
            let path = dir.join(&entry.name);
            match Witness::load(&OsDisk, &path, &|| identity(&path))? {
                Some(witness) => {
                    all.insert(entry.name, HostedWitness::of(witness));
                }
                None => tracing::warn!(
                    file = %path.display(),
                    "this witness is damaged or a copy, and does not vote: its group gets a new one as soon as both brokers run"
                ),
            }
        }
        Ok(Self { dir, all: Mutex::new(all), changing: Mutex::default(), _lock: lock })
    }

    pub fn of(&self, broker_name: &str) -> Option<WitnessOf> {
        self.all.lock().get(&file_name(broker_name)).map(|slot| slot.of)
    }

    /// Returns the witness for the name, and creates it if necessary. A witness from before a recovery
    /// of `group` is replaced. Logs a failure. Blocks.
    pub fn create(&self, broker_name: &str, group: u64) -> Option<WitnessOf> {
        let mut last_error = self.changing.lock();
        if let Some(known) = self.of(broker_name)
            && !is_recovery_of(group, known.group)
        {
            return Some(known);
        }

        let name = file_name(broker_name);
        let path = self.dir.join(&name);
        self.all.lock().remove(&name);
        let count = self.all.lock().len();
        // The random value decides the member number of the new witness.
        let created = match count {
            MAX_NAMES.. => Err(io::Error::other(format!("there are {MAX_NAMES} witnesses"))),
            _ => Witness::create(&OsDisk, &path, &|| identity(&path), group, rand::random()),
        };

        match created {
            Ok(witness) => {
                tracing::info!(broker_name, "this controller can be the witness of a group");
                self.all.lock().insert(name, HostedWitness::of(witness));
            }
            // Brokers announce themselves periodically, so a repeated error is logged only once.
            Err(error) if last_error.replace(error.to_string()) != Some(error.to_string()) => {
                tracing::error!(%error, broker_name, "this controller cannot be a witness");
            }
            Err(_) => {}
        }
        self.of(broker_name)
    }

    /// Deletes the witness for the name durably. Blocks.
    pub fn remove(&self, broker_name: &str) -> io::Result<()> {
        let _changing = self.changing.lock();
        let name = file_name(broker_name);
        if self.of(broker_name).is_some() {
            OsDisk.remove_file(&self.dir.join(&name))?;
            self.all.lock().remove(&name);
        }
        OsDisk.sync_dir(&self.dir)
    }

    /// Decodes `frame`, and finds the witness that it is for. The error is the reason for the refusal.
    pub fn ask(
        &self,
        connection: &Arc<Connection>,
        frame: &Frame,
    ) -> Result<WitnessRequest, String> {
        let fields = frame.fields();
        let text = |key| fields.get(key).ok().flatten().ok_or_else(|| format!("{key} is missing"));
        let number = |key| text(key)?.parse::<u64>().map_err(|_| format!("{key} is no number"));
        let wanted = WitnessOf { group: number(GROUP_FIELD)?, member: number(MEMBER_FIELD)? };
        let slot = self.all.lock().get(&file_name(&text(NAME_FIELD)?)).cloned();
        let slot = slot.filter(|slot| slot.of == wanted);
        Ok(WitnessRequest {
            slot: slot.ok_or("this controller is not that witness, or has lost its file")?,
            request: decode(frame.body_bytes()).map_err(|error| error.to_string())?,
            lease: Duration::from_millis(number(LEASE_FIELD)?),
            connection: Arc::downgrade(connection),
        })
    }
}

impl HostedWitness {
    fn of(witness: Witness) -> Arc<Self> {
        let of = WitnessOf { group: witness.group(), member: witness.member() };
        Arc::new(Self { of, voter: Mutex::new(WitnessState { witness, leader: None }) })
    }
}

impl WitnessRequest {
    /// Responds without blocking. Returns `None` if the witness is busy or would have to write its file.
    pub fn try_respond(&self) -> Option<Response> {
        let mut voter = self.slot.voter.try_lock()?;
        if voter.witness.may_write(&self.request) {
            return None;
        }
        Some(self.respond_with(&mut voter))
    }

    /// Responds, and blocks while the witness writes its file.
    pub fn answer(&self) -> Response {
        self.respond_with(&mut self.slot.voter.lock())
    }

    fn respond_with(&self, voter: &mut WitnessState) -> Response {
        let is_closed =
            |leader: &mut Weak<Connection>| leader.upgrade().is_none_or(|open| open.is_closed());
        if voter.leader.take_if(is_closed).is_some() {
            voter.witness.end_lease();
        }

        let response = voter.witness.answer(&self.request, self.lease);
        if matches!(&response, Response::Append(response) if response.is_success()) {
            voter.leader = Some(self.connection.clone());
        }
        response
    }
}

/// Differs between a file and its copies, if the file system records times of creation.
fn identity(path: &Path) -> io::Result<u64> {
    creation_time(path).map(Option::unwrap_or_default)
}

/// The file name of a witness. If the broker name is too long or has special characters, the file name
/// ends in its checksum.
fn file_name(broker_name: &str) -> String {
    let is_plain = |c: &char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_');
    let stem: String = broker_name.chars().filter(is_plain).take(LONGEST_STEM).collect();
    if stem == broker_name && !stem.is_empty() {
        return format!("{stem}{EXTENSION}");
    }
    format!("{stem}~{:08x}{EXTENSION}", crc32fast::hash(broker_name.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::file_name;

    #[test]
    fn a_broker_name_cannot_leave_the_folder() {
        assert_eq!(file_name("broker-a"), "broker-a.witness");
        assert!(file_name("../a").starts_with("a~"));
        assert_ne!(file_name("a.b"), file_name("a/b"));
        assert!(file_name(&"x".repeat(300)).len() < 200);
    }
}

//! `state.json`, in two copies with checksums. No other member could replace the vote in it.

use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::mark::read_small;
use crate::engine::consensus::format;
use crate::engine::consensus::types::{LogId, StoredMembership, Vote};
use crate::engine::protocol::names::PhysicalOffset;
use crate::engine::store::Disk;

/// Version of the layout of the files.
pub(super) const FORMAT: u32 = 1;

/// Content of `state.json`.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct State {
    #[serde(default)]
    pub format: u32,
    #[serde(default, with = "format")]
    pub vote: Option<Vote>,
    /// The last entry that was removed from the start of the journal.
    #[serde(default, with = "format")]
    pub removed: Option<LogId>,
    /// End of the commit log after that entry.
    pub removed_end: PhysicalOffset,
    /// Membership after that entry.
    #[serde(with = "format")]
    pub membership: StoredMembership,
    pub complete: Complete,
    /// Whether the commit log has messages from before the group, and none of the group yet.
    pub has_older_messages: bool,
    /// Whether a snapshot has replaced entries that were not applied, and no entry with all settings
    /// has followed yet.
    #[serde(default)]
    pub lacks_settings: bool,
    /// Whether entries are flushed before they are confirmed, so that `complete` outlasts a power cut.
    #[serde(default)]
    pub is_flushed: bool,
    /// The damage from which this member has not recovered yet.
    pub loss: Option<String>,
    /// Whether this member may have voted in later terms than `vote` says.
    #[serde(default)]
    pub is_vote_lost: bool,
    /// A member that fell back to an earlier membership could take itself for a majority.
    #[serde(default, with = "format")]
    pub latest_membership: StoredMembership,
    /// Differs between the files of this member and copies of them.
    pub identity: Option<u64>,
}

/// Whether this member has everything that it ever confirmed to the others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Complete {
    /// Not known: the disk is new, or the member has not caught up since it lost entries.
    #[default]
    Unknown,
    /// As long as the machine is not restarted. The text identifies its last start.
    InMemory(String),
    /// Yes: everything was flushed when the member stopped.
    OnDisk,
}

/// Covers unknown keys too. The id of the boot is left out: a changed one only makes the member catch up.
fn checksum(mut json: Value) -> u32 {
    json.pointer_mut("/complete/InMemory").map(Value::take);
    json.sort_all_objects();
    crc32fast::hash(json.to_string().as_bytes())
}

fn encode(state: &State, serial: u64) -> serde_json::Result<Vec<u8>> {
    let mut json = serde_json::to_value(state)?;
    json["serial"] = serial.into();
    json["checksum"] = checksum(json.clone()).into();
    serde_json::to_vec_pretty(&json)
}

/// Returns the serial number and the state, unless `bytes` are damaged.
fn decode(bytes: &[u8]) -> Option<(u64, State)> {
    let mut json: Value = serde_json::from_slice(bytes).ok()?;
    let serial = match (json.as_object_mut()?.remove("checksum"), json["serial"].as_u64()) {
        // Releases with a single copy write neither.
        (None, None) => 0,
        (found, serial) => serial.filter(|_| found == Some(Value::from(checksum(json))))?,
    };
    let state: State = serde_json::from_slice(bytes).ok()?;
    (state.format == FORMAT).then_some((serial, state))
}

/// Fails if a later release has written `bytes`.
fn check_format(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let json = serde_json::from_slice::<Value>(bytes).unwrap_or_default();
    match json["format"].as_u64().filter(|found| *found != u64::from(FORMAT)) {
        None => Ok(()),
        Some(found) => {
            let problem = format!("{} has format {found}, expected {FORMAT}", path.display());
            Err(io::Error::new(io::ErrorKind::InvalidData, problem))
        }
    }
}

/// The two files, in the order in which they are written.
pub(super) struct StateFiles {
    paths: [PathBuf; 2],
    /// Of the last save; 0 for a file without a checksum, and `None` without any file.
    serial: Option<u64>,
}

impl StateFiles {
    /// Reads the newest intact copy in `dirs`, and replaces the other one if it differs.
    pub fn load(disk: &dyn Disk, dirs: [&Path; 2]) -> io::Result<(Self, Option<State>)> {
        let paths = dirs.map(|dir| dir.join("state.json"));
        let contents = [read_small(disk, &paths[0])?, read_small(disk, &paths[1])?];
        let copies = contents.each_ref().map(|bytes| decode(bytes.as_deref()?));
        let age = |state: &State| (state.vote.map(|vote| vote.leader_id.term), state.removed);
        let chosen = usize::from(match &copies {
            // An earlier release has run in between, or its file was restored.
            [Some((0, first)), Some((_, second))] => age(first) < age(second),
            [Some((first, _)), Some((second, _))] => first < second,
            [first, _] => first.is_none(),
        });
        let serials = copies.each_ref().map(|copy| copy.as_ref().map(|(serial, _)| *serial));
        let serial = serials[0].max(serials[1]).or(contents.iter().flatten().next().map(|_| 0));
        let mut files = Self { paths, serial };
        let Some((serial, state)) = &copies[chosen] else {
            check_format(&files.paths[0], contents[0].as_deref().unwrap_or_default())?;
            return Ok((files, None));
        };
        if *serial > 0 && copies[0] != copies[1] {
            let file = files.paths[1 - chosen].display();
            tracing::warn!(%file, "a file of the group is damaged, missing or old, and is restored from its copy");
            files.save(disk, state)?;
        }
        Ok((files, Some(state.clone())))
    }

    pub fn save(&mut self, disk: &dyn Disk, state: &State) -> io::Result<()> {
        let serial = *self.serial.insert(self.serial.unwrap_or(0) + 1);
        let content = encode(state, serial)?;
        let replace =
            |path: &PathBuf| disk.replace(path, &path.with_extension("json.new"), &content);
        self.paths.iter().try_for_each(replace)
    }

    pub fn is_new(&self) -> bool {
        self.serial.is_none()
    }

    /// Whether a release that keeps marks has saved the state.
    pub fn is_sealed(&self) -> bool {
        self.serial > Some(0)
    }
}

//! Stores `state.json` in two copies with checksums, because no other member could restore the vote in it.

use std::io;
use std::path::Path;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::identity::PairIdentity;
use crate::format;
use crate::types::{LogId, MemberId, StoredMembership, Vote};
use rmq_protocol::names::PhysicalOffset;
use rmq_store::Disk;
use rmq_store::durable_file::{DurableFile, FileContent};
use rmq_store::envelope::{Envelope, Opened};
use rmq_store::two_copies::{Codec, Numbered, Stored, TwoCopies, UNNUMBERED};

/// Version of the layout of the files.
pub(super) const FORMAT: u32 = 1;

/// Content of `state.json`.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct RaftLogState {
    #[serde(default)]
    pub format: u32,
    #[serde(default, with = "format")]
    pub vote: Option<Vote>,
    /// The last entry that was removed from the start of the Raft log.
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
    /// The member whose votes these are, in a group with `dLegerPeers`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<MemberId>,
    /// Only in controller mode.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pair: Option<PairIdentity>,
    /// Whether entries are flushed before they are confirmed because this member may be the only copy.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_alone: bool,
    /// This member does not stand for election before it has this entry (`member/inquiry.rs`).
    #[serde(default, with = "format", skip_serializing_if = "Option::is_none")]
    pub required_entry: Option<LogId>,
    /// Whether this member has stopped because its group has another log (`member/divergence.rs`).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_diverged: bool,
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

/// The checksum covers unknown keys too. It leaves out the id of the boot, because a changed id only
/// makes the member catch up.
const ENVELOPE: Envelope = Envelope::SortedKeys { unchecked: "/complete/InMemory" };
const GENERATION_KEY: &str = "serial";

struct StateCodec;

impl Codec for StateCodec {
    type Content = RaftLogState;

    const NEEDS_BOTH_FILES: bool = true;

    fn encode(state: &RaftLogState, generation: u64) -> io::Result<Vec<u8>> {
        let mut json = serde_json::to_value(state)?;
        json[GENERATION_KEY] = generation.into();
        ENVELOPE.wrap(json.to_string().into())
    }

    fn decode(bytes: &[u8]) -> Option<Numbered<RaftLogState>> {
        let json: Value = serde_json::from_slice(bytes).ok()?;
        let generation = match (ENVELOPE.open(bytes), json[GENERATION_KEY].as_u64()) {
            (Opened::Intact(_), Some(generation)) => generation,
            // Releases with a single copy write neither.
            (Opened::WithoutChecksum(_), None) => UNNUMBERED,
            _ => return None,
        };
        let state: RaftLogState = serde_json::from_slice(bytes).ok()?;
        (state.format == FORMAT).then_some(Numbered { generation, content: state })
    }

    /// The first file can also be an old one that was restored.
    fn is_unnumbered_newer(first: &RaftLogState, second: &RaftLogState) -> bool {
        let age =
            |state: &RaftLogState| (state.vote.map(|vote| vote.leader_id.term), state.removed);
        age(first) >= age(second)
    }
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

/// The two files of the state.
pub(super) struct StateFiles(TwoCopies<StateCodec>);

impl StateFiles {
    /// Reads the newest intact copy in `dirs`, and replaces the other one if it differs.
    pub fn load(
        disk: &Arc<dyn Disk>,
        dirs: [&Path; 2],
    ) -> io::Result<(Self, Option<RaftLogState>)> {
        let files = dirs.map(|dir| DurableFile::new(disk.clone(), dir.join("state.json"), ".new"));
        let (copies, stored) = TwoCopies::load(files)?;
        let files = Self(copies);
        let state = match stored {
            // The state of an earlier release gets its second copy only after the Raft log has marks.
            Stored::Intact(state) if !files.keeps_marks() => Some(state),
            Stored::Intact(state) => {
                files.0.restore_copies(&state)?;
                Some(state)
            }
            Stored::Lost([FileContent::Bytes(first), _]) => {
                check_format(files.0.path(), &first)?;
                None
            }
            Stored::Lost(_) | Stored::NeverWritten => None,
        };
        Ok((files, state))
    }

    pub fn save(&self, state: &RaftLogState) -> io::Result<()> {
        self.0.write(state)
    }

    pub fn is_new(&self) -> bool {
        self.0.generation().is_none()
    }

    /// Whether a release that keeps marks has saved the state.
    pub fn keeps_marks(&self) -> bool {
        self.0.generation() > Some(UNNUMBERED)
    }
}

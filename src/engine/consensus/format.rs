//! Defines how the values of the Raft library are stored in the Raft log and sent between members.
//!
//! A field with such a value has `#[serde(with = "format")]`, and is then encoded as its *form*, a
//! type of this file. An update of the library therefore cannot change any bytes. A form must not
//! change: postcard encodes the order of their fields and variants, and JSON their names.

use std::collections::{BTreeMap, BTreeSet};

use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, TransferLeaderError, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::vote::leader_id_std::{CommittedLeaderId, LeaderId};
use openraft::{BasicNode, EntryPayload};
use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::types::{Entry, EntryContent, LogId, MemberId, StoredMembership, Types, Vote};

type Membership = openraft::Membership<MemberId, BasicNode>;
type Payload = EntryPayload<EntryContent, Membership>;
type SnapshotMeta = openraft::type_config::alias::SnapshotMetaOf<Types>;

/// A value of the library with a form.
pub trait HasForm: Sized {
    type Form: Serialize + DeserializeOwned;

    fn to_form(&self) -> Self::Form;
    /// The error says why `form` describes no valid value.
    fn from_form(form: Self::Form) -> Result<Self, String>;
}

pub fn serialize<T: HasForm, S: Serializer>(value: &T, serializer: S) -> Result<S::Ok, S::Error> {
    value.to_form().serialize(serializer)
}

pub fn deserialize<'de, T: HasForm, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
    T::from_form(T::Form::deserialize(deserializer)?).map_err(D::Error::custom)
}

impl<T: HasForm> HasForm for Option<T> {
    type Form = Option<T::Form>;

    fn to_form(&self) -> Self::Form {
        self.as_ref().map(T::to_form)
    }

    fn from_form(form: Self::Form) -> Result<Self, String> {
        form.map(T::from_form).transpose()
    }
}

#[derive(Serialize, Deserialize)]
pub struct LogIdForm {
    #[serde(rename = "leader_id")]
    term: u64,
    index: u64,
}

impl HasForm for LogId {
    type Form = LogIdForm;

    fn to_form(&self) -> LogIdForm {
        LogIdForm { term: self.leader_id.term, index: self.index }
    }

    fn from_form(form: LogIdForm) -> Result<Self, String> {
        Ok(Self { leader_id: CommittedLeaderId { term: form.term }, index: form.index })
    }
}

#[derive(Serialize, Deserialize)]
pub struct VoteForm {
    leader_id: CandidateForm,
    /// Whether a majority has granted the vote.
    committed: bool,
}

#[derive(Serialize, Deserialize)]
struct CandidateForm {
    term: u64,
    /// Never `None`.
    voted_for: Option<MemberId>,
}

impl HasForm for openraft::Vote<LeaderId<u64, MemberId>> {
    type Form = VoteForm;

    fn to_form(&self) -> VoteForm {
        let LeaderId { term, voted_for } = self.leader_id;
        let leader_id = CandidateForm { term, voted_for: Some(voted_for) };
        VoteForm { leader_id, committed: self.committed }
    }

    fn from_form(form: VoteForm) -> Result<Self, String> {
        let voted_for = form.leader_id.voted_for.ok_or("a vote names no member")?;
        let leader_id = LeaderId { term: form.leader_id.term, voted_for };
        Ok(Self { leader_id, committed: form.committed })
    }
}

#[derive(Serialize, Deserialize)]
pub struct MembershipForm {
    /// The voters. During a change, the old and the new ones are separate sets.
    configs: Vec<BTreeSet<MemberId>>,
    /// All members, also those that do not vote yet.
    nodes: BTreeMap<MemberId, NodeForm>,
}

#[derive(Serialize, Deserialize)]
struct NodeForm {
    addr: String,
}

impl HasForm for Membership {
    type Form = MembershipForm;

    fn to_form(&self) -> MembershipForm {
        let mut nodes = BTreeMap::new();
        for (id, node) in self.nodes() {
            nodes.insert(*id, NodeForm { addr: node.addr.clone() });
        }
        MembershipForm { configs: self.get_joint_config().clone(), nodes }
    }

    fn from_form(form: MembershipForm) -> Result<Self, String> {
        let mut nodes = BTreeMap::new();
        for (id, NodeForm { addr }) in form.nodes {
            nodes.insert(id, BasicNode { addr });
        }
        Self::new(form.configs, nodes).map_err(|error| error.to_string())
    }
}

#[derive(Serialize, Deserialize)]
pub struct StoredMembershipForm {
    log_id: Option<LogIdForm>,
    membership: MembershipForm,
}

impl HasForm for StoredMembership {
    type Form = StoredMembershipForm;

    fn to_form(&self) -> StoredMembershipForm {
        StoredMembershipForm {
            log_id: self.log_id().to_form(),
            membership: self.membership().to_form(),
        }
    }

    fn from_form(form: StoredMembershipForm) -> Result<Self, String> {
        Ok(Self::new(HasForm::from_form(form.log_id)?, HasForm::from_form(form.membership)?))
    }
}

/// The content of an entry.
#[derive(Serialize, Deserialize)]
pub enum PayloadForm {
    Blank,
    Change(EntryContent),
    Membership(MembershipForm),
}

impl HasForm for Payload {
    type Form = PayloadForm;

    fn to_form(&self) -> PayloadForm {
        match self {
            Self::Blank => PayloadForm::Blank,
            Self::Normal(change) => PayloadForm::Change(change.clone()),
            Self::Membership(membership) => PayloadForm::Membership(membership.to_form()),
        }
    }

    fn from_form(form: PayloadForm) -> Result<Self, String> {
        Ok(match form {
            PayloadForm::Blank => Self::Blank,
            PayloadForm::Change(change) => Self::Normal(change),
            PayloadForm::Membership(membership) => {
                Self::Membership(HasForm::from_form(membership)?)
            }
        })
    }
}

#[derive(Serialize, Deserialize)]
struct EntryForm {
    id: LogIdForm,
    payload: PayloadForm,
}

#[derive(Serialize, Deserialize)]
pub struct AppendForm {
    vote: VoteForm,
    previous: Option<LogIdForm>,
    entries: Vec<EntryForm>,
    committed: Option<LogIdForm>,
}

impl HasForm for AppendEntriesRequest<Types> {
    type Form = AppendForm;

    fn to_form(&self) -> AppendForm {
        let Self { vote, prev_log_id, entries, leader_commit } = self;
        let of_entry = |entry: &Entry| EntryForm {
            id: entry.log_id.to_form(),
            payload: entry.payload.to_form(),
        };
        AppendForm {
            vote: vote.to_form(),
            previous: prev_log_id.to_form(),
            entries: entries.iter().map(of_entry).collect(),
            committed: leader_commit.to_form(),
        }
    }

    fn from_form(form: AppendForm) -> Result<Self, String> {
        let mut entries = Vec::with_capacity(form.entries.len());
        for EntryForm { id, payload } in form.entries {
            entries.push(Entry {
                log_id: HasForm::from_form(id)?,
                payload: HasForm::from_form(payload)?,
            });
        }
        Ok(Self {
            vote: HasForm::from_form(form.vote)?,
            prev_log_id: HasForm::from_form(form.previous)?,
            entries,
            leader_commit: HasForm::from_form(form.committed)?,
        })
    }
}

#[derive(Serialize, Deserialize)]
pub struct VoteRequestForm {
    vote: VoteForm,
    last: Option<LogIdForm>,
    is_hand_over: bool,
}

impl HasForm for VoteRequest<Types> {
    type Form = VoteRequestForm;

    fn to_form(&self) -> VoteRequestForm {
        let Self { vote, last_log_id, leadership_transfer_from } = self;
        VoteRequestForm {
            vote: vote.to_form(),
            last: last_log_id.to_form(),
            is_hand_over: leadership_transfer_from.is_some(),
        }
    }

    fn from_form(form: VoteRequestForm) -> Result<Self, String> {
        let vote = Vote::from_form(form.vote)?;
        // The form does not name the leader that hands over. The receiver knows it (`member/requests.rs`).
        let former = Vote::new_committed(vote.leader_id.term.saturating_sub(1), MemberId::MAX);
        Ok(Self {
            vote,
            last_log_id: HasForm::from_form(form.last)?,
            leadership_transfer_from: form.is_hand_over.then_some(former),
        })
    }
}

#[derive(Serialize, Deserialize)]
pub struct VoteResponseForm {
    vote: VoteForm,
    is_granted: bool,
    last: Option<LogIdForm>,
}

impl HasForm for VoteResponse<Types> {
    type Form = VoteResponseForm;

    fn to_form(&self) -> VoteResponseForm {
        let Self { vote, vote_granted, last_log_id } = self;
        VoteResponseForm {
            vote: vote.to_form(),
            is_granted: *vote_granted,
            last: last_log_id.to_form(),
        }
    }

    fn from_form(form: VoteResponseForm) -> Result<Self, String> {
        Ok(Self {
            vote: HasForm::from_form(form.vote)?,
            vote_granted: form.is_granted,
            last_log_id: HasForm::from_form(form.last)?,
        })
    }
}

#[derive(Serialize, Deserialize)]
pub struct SnapshotForm {
    last: Option<LogIdForm>,
    membership: StoredMembershipForm,
    /// Written empty, and ignored.
    reserved: String,
}

impl HasForm for SnapshotMeta {
    type Form = SnapshotForm;

    fn to_form(&self) -> SnapshotForm {
        let Self { last_log_id, last_membership } = self;
        SnapshotForm {
            last: last_log_id.to_form(),
            membership: last_membership.to_form(),
            reserved: String::new(),
        }
    }

    fn from_form(form: SnapshotForm) -> Result<Self, String> {
        Ok(Self {
            last_log_id: HasForm::from_form(form.last)?,
            last_membership: HasForm::from_form(form.membership)?,
        })
    }
}

impl HasForm for SnapshotResponse<Types> {
    type Form = VoteForm;

    fn to_form(&self) -> VoteForm {
        self.vote.to_form()
    }

    fn from_form(form: VoteForm) -> Result<Self, String> {
        Ok(Self { vote: HasForm::from_form(form)? })
    }
}

#[derive(Serialize, Deserialize)]
pub struct TransferForm {
    leader: VoteForm,
    next_leader: MemberId,
    last: Option<LogIdForm>,
}

impl HasForm for TransferLeaderRequest<Types> {
    type Form = TransferForm;

    fn to_form(&self) -> TransferForm {
        TransferForm {
            leader: self.from_leader().to_form(),
            next_leader: *self.to_node_id(),
            last: self.last_log_id().map(HasForm::to_form),
        }
    }

    fn from_form(form: TransferForm) -> Result<Self, String> {
        Ok(Self::new(
            HasForm::from_form(form.leader)?,
            form.next_leader,
            HasForm::from_form(form.last)?,
        ))
    }
}

/// Why a member does not take over.
#[derive(Serialize, Deserialize)]
pub enum RefusalForm {
    VoteChanged { expected: VoteForm, actual: VoteForm },
    LogNotFlushed { expected: Option<LogIdForm>, actual: Option<LogIdForm> },
}

impl HasForm for TransferLeaderResponse<Types> {
    type Form = Result<(), RefusalForm>;

    fn to_form(&self) -> Self::Form {
        match self {
            Ok(()) => Ok(()),
            Err(TransferLeaderError::VoteChanged { expected, actual }) => {
                Err(RefusalForm::VoteChanged {
                    expected: expected.to_form(),
                    actual: actual.to_form(),
                })
            }
            Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
                Err(RefusalForm::LogNotFlushed {
                    expected: expected.to_form(),
                    actual: actual.to_form(),
                })
            }
        }
    }

    fn from_form(form: Self::Form) -> Result<Self, String> {
        let refusal = match form {
            Ok(()) => return Ok(Ok(())),
            Err(RefusalForm::VoteChanged { expected, actual }) => {
                TransferLeaderError::VoteChanged {
                    expected: HasForm::from_form(expected)?,
                    actual: HasForm::from_form(actual)?,
                }
            }
            Err(RefusalForm::LogNotFlushed { expected, actual }) => {
                TransferLeaderError::LogNotFlushed {
                    expected: HasForm::from_form(expected)?,
                    actual: HasForm::from_form(actual)?,
                }
            }
        };
        Ok(Err(refusal))
    }
}

//! The bytes that members exchange, which are those of release 0.1.1.

use std::collections::{BTreeMap, BTreeSet};

use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, TransferLeaderError, TransferLeaderRequest,
    VoteRequest, VoteResponse,
};
use openraft::vote::leader_id_std::CommittedLeaderId;
use openraft::{BasicNode, EntryPayload, Membership, SnapshotMeta};
use rmq_consensus::doubt::{Doubt, Progress};
use rmq_consensus::machine::LogStart;
use rmq_consensus::peers::{AppendResponse, Request, Response};
use rmq_consensus::types::{Entry, EntryContent, LogId, Piece, StoredMembership, Vote};
use rmq_protocol::names::PhysicalOffset;
use serde::Serialize;
use serde::de::DeserializeOwned;

fn id(index: u64) -> LogId {
    LogId { leader_id: CommittedLeaderId { term: 7 }, index }
}

fn vote() -> Vote {
    Vote::new_committed(8, 2)
}

/// Member 1 is being replaced by member 2, and member 3 does not vote.
fn membership() -> Membership<u64, BasicNode> {
    let nodes = BTreeMap::from([1, 2, 3].map(|id| (id, BasicNode::new(format!("n{id}")))));
    Membership::new(vec![BTreeSet::from([1]), BTreeSet::from([2])], nodes).unwrap()
}

#[track_caller]
fn check<T: Serialize + DeserializeOwned>(value: T, expected: &str) {
    let bytes = postcard::to_vec(&value).unwrap();
    let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(hex, expected);
    let decoded: T = postcard::from_bytes(&bytes).unwrap();
    assert_eq!(postcard::to_vec(&decoded).unwrap(), bytes);
}

#[test]
fn requests_keep_their_bytes() {
    let piece = Piece::new(PhysicalOffset(9), "abc".into());
    let payloads = [
        EntryPayload::Blank,
        EntryPayload::Normal(EntryContent::Piece(piece.clone())),
        EntryPayload::Normal(EntryContent::Settings(vec![0xaa])),
        EntryPayload::Normal(EntryContent::Nothing),
        EntryPayload::Membership(membership()),
    ];
    let entries = (5..).zip(payloads).map(|(at, payload)| Entry { log_id: id(at), payload });
    let append = AppendEntriesRequest {
        vote: vote(),
        prev_log_id: Some(id(4)),
        entries: entries.collect(),
        leader_commit: Some(id(3)),
    };
    check(
        Request::Append(append),
        "000801020101070405070500070601001203c28391a9030707010101aa07\
         08010207090202010101020301026e3102026e3203026e33010703",
    );
    let ask = VoteRequest {
        vote: Vote::new(9, 3),
        last_log_id: Some(id(4)),
        leadership_transfer_from: Some(vote()),
    };
    check(Request::Vote(ask.clone()), "010901030001070401");
    check(
        Request::PreVote(VoteRequest { leadership_transfer_from: None, ..ask }),
        "020901030001070400",
    );
    let last_membership = StoredMembership::new(Some(id(1)), membership());
    let snapshot = SnapshotMeta { last_log_id: Some(id(4)), last_membership };
    check(
        Request::Start(vote(), snapshot, LogStart(PhysicalOffset(9))),
        "030801020101070401070102010101020301026e3102026e3203026e330012",
    );
    check(
        Request::Transfer(TransferLeaderRequest::new(vote(), 3, Some(id(4)))),
        "040801020103010704",
    );
    check(Request::Copy(vote(), piece), "07080102011203c28391a903");
}

#[test]
fn responses_keep_their_bytes() {
    check(Response::Append(AppendResponse::Success), "0000");
    check(Response::Append(AppendResponse::PartialSuccess(Some(id(4)))), "0001010704");
    check(Response::Append(AppendResponse::Conflict), "0002");
    check(Response::Append(AppendResponse::HigherVote(vote())), "000308010201");
    let refused = VoteResponse { vote: vote(), vote_granted: false, last_log_id: Some(id(4)) };
    check(Response::Vote(refused), "010801020100010704");
    check(Response::Start(SnapshotResponse { vote: vote() }), "0208010201");
    check(Response::Transfer(Ok(())), "0300");
    let changed = TransferLeaderError::VoteChanged { expected: vote(), actual: Vote::new(9, 3) };
    check(Response::Transfer(Err(changed)), "0301000801020109010300");
    let behind = TransferLeaderError::LogNotFlushed { expected: Some(id(4)), actual: None };
    check(Response::Transfer(Err(behind)), "03010101070400");
    let progress = Progress {
        member: 2,
        members: BTreeMap::from([(2, "n2".to_owned())]),
        log_end: PhysicalOffset(9),
        last: Some(id(4)),
        term: 8,
        leads: false,
        doubt: Doubt::VotesFrom(Some(id(3))),
    };
    check(Response::Progress(progress), "04020102026e3212010704080003010703");
}

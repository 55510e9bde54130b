//! What a single witness promises, on a simulated disk.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use openraft::entry::RaftEntry;
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest, VoteRequest};
use openraft::vote::leader_id_std::CommittedLeaderId;
use rmq_consensus::pair::Witness;
use rmq_consensus::peers::{Request, Response};
use rmq_consensus::types::{Entry, LogId, Types, Vote};

use crate::store::disk::MemDisk;
use crate::store::disk::faults::{Calls, Failing};

const FILE: &str = "/pair.witness";
const IDENTITY: u64 = 7;
const LEASE: Duration = Duration::MAX;

fn entry(index: u64) -> LogId {
    LogId { leader_id: CommittedLeaderId { term: 1 }, index }
}

/// Member 0 leads in `term`.
fn report(term: u64, last: u64) -> AppendEntriesRequest<Types> {
    AppendEntriesRequest {
        vote: Vote::new_committed(term, 0),
        prev_log_id: Some(entry(last)),
        entries: Vec::new(),
        leader_commit: None,
    }
}

fn candidacy(term: u64, candidate: u64, last: u64) -> VoteRequest<Types> {
    VoteRequest::new(Vote::new(term, candidate), Some(entry(last)))
}

fn accepts(witness: &mut Witness, request: Request) -> bool {
    match witness.answer(&request, LEASE) {
        Response::Vote(answer) => answer.vote_granted,
        Response::Append(answer) => answer.is_success(),
        _ => false,
    }
}

/// A witness that has just heard of entry 5 from the leader of term 2.
fn following(disk: &MemDisk) -> Witness {
    let mut witness = Witness::create(disk, Path::new(FILE), &|| Ok(IDENTITY), 1, 0).unwrap();
    assert!(accepts(&mut witness, Request::Append(report(2, 5))));
    witness
}

fn load(disk: &MemDisk) -> io::Result<Option<Witness>> {
    Witness::load(disk, Path::new(FILE), &|| Ok(IDENTITY))
}

fn fail(disk: &MemDisk, calls: Calls) {
    let failing = Arc::new(Failing::default());
    failing.begin(calls, 1.0, 0);
    disk.set_hook(failing);
}

#[test]
fn a_copied_file_is_no_witness() {
    let disk = MemDisk::new(false);
    following(&disk);
    assert!(load(&disk).unwrap().is_some());
    assert!(Witness::load(&disk, Path::new(FILE), &|| Ok(IDENTITY + 1)).unwrap().is_none());
}

#[test]
fn a_damaged_file_or_one_of_another_format_is_no_witness() {
    let disk = MemDisk::new(false);
    following(&disk);
    let intact = disk.content(Path::new(FILE)).unwrap();
    let with_checksum = |fields: &[u8]| [fields, &crc32fast::hash(fields).to_be_bytes()].concat();
    let other_format = with_checksum(&[&intact[..59], &[2]].concat());
    let mut files = vec![Vec::new(), with_checksum(&intact[..8]), other_format];
    for place in 0..intact.len() {
        let mut flipped = intact.clone();
        flipped[place] ^= 1;
        files.push(flipped);
    }
    for content in files {
        disk.put(Path::new(FILE), &content);
        assert!(load(&disk).unwrap().is_none(), "{content:?}");
    }
}

#[test]
fn a_witness_does_not_start_unless_it_can_open_and_flush_its_file() {
    for calls in [Calls::Opens, Calls::Flushes] {
        let disk = MemDisk::new(false);
        following(&disk);
        fail(&disk, calls);
        assert!(load(&disk).is_err(), "{calls:?}");
    }
}

#[test]
fn a_vote_holds_after_a_restart() {
    let disk = MemDisk::new(false);
    let mut witness = following(&disk);
    witness.end_lease();
    assert!(accepts(&mut witness, Request::Vote(candidacy(3, 1, 5))));
    let mut witness = load(&disk).unwrap().unwrap();
    witness.end_lease();
    assert!(!accepts(&mut witness, Request::Vote(candidacy(3, 0, 5))));
    assert!(!accepts(&mut witness, Request::Append(report(2, 6))));
}

#[test]
fn a_copy_that_lacks_a_reported_entry_gets_no_vote() {
    let disk = MemDisk::new(false);
    // A late report does not replace a newer one.
    assert!(accepts(&mut following(&disk), Request::Append(report(2, 3))));
    let mut witness = load(&disk).unwrap().unwrap();
    witness.end_lease();
    for request in [Request::PreVote, Request::Vote] {
        assert!(!accepts(&mut witness, request(candidacy(3, 1, 4))));
        assert!(accepts(&mut witness, request(candidacy(3, 1, 5))));
    }
}

#[test]
fn nothing_is_promised_without_a_flush() {
    for request in [Request::Append(report(2, 6)), Request::Vote(candidacy(3, 1, 5))] {
        let disk = MemDisk::new(false);
        let mut witness = following(&disk);
        witness.end_lease();
        fail(&disk, Calls::Flushes);
        assert!(!accepts(&mut witness, request.clone()));
        assert!(!accepts(&mut witness, request), "the second attempt needs the disk too");
    }
}

#[test]
fn only_the_present_leader_ends_its_lease_by_a_transfer() {
    let mut witness = following(&MemDisk::new(false));
    let leadership_transfer_from = Some(Vote::new_committed(1, 0));
    let late = VoteRequest { leadership_transfer_from, ..candidacy(2, 1, 5) };
    assert!(!accepts(&mut witness, Request::Vote(late)));
    for term in [1, 2] {
        let transfer = TransferLeaderRequest::new(Vote::new_committed(term, 0), 1, None);
        witness.answer(&Request::Transfer(transfer), LEASE);
        assert_eq!(accepts(&mut witness, Request::Vote(candidacy(3, 1, 5))), term == 2);
    }
}

#[test]
fn a_lease_holds_after_a_restart() {
    let disk = MemDisk::new(false);
    following(&disk);
    assert!(!accepts(&mut load(&disk).unwrap().unwrap(), Request::Vote(candidacy(3, 1, 5))));
}

#[test]
fn entries_and_a_second_leader_of_the_term_are_refused() {
    let mut witness = following(&MemDisk::new(false));
    let entries = vec![Entry::new_blank(entry(6))];
    assert!(!accepts(
        &mut witness,
        Request::Append(AppendEntriesRequest { entries, ..report(2, 5) })
    ));
    let vote = Vote::new_committed(2, 1);
    assert!(!accepts(&mut witness, Request::Append(AppendEntriesRequest { vote, ..report(2, 6) })));
}

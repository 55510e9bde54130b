//! Tracks, on the leader, which other copies keep up, and holds entries back from the witness meanwhile.
//!
//! The state is kept in memory, and begins anew with each term. It decides only how many copies an
//! acknowledged message has and how long senders wait; elections are safe whatever it says.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::{Contact, is_witness};
use crate::peers::Response;
use crate::storage::Storage;
use crate::types::timing::Timing;
use crate::types::{LogId, MemberId, Vote};

/// Default for the time that sends wait for a copy that is silent or slow.
const LONGEST_WAIT: Duration = Duration::from_secs(1);
/// Time within which a copy must answer a new leader. Its predecessor has been silent for long.
const FIRST_RESPONSE: Duration = Duration::from_millis(500);
/// Number of refused or failed requests in a row after which nobody waits for a copy.
const MAX_FAILURES: u8 = 2;
/// Pause between two reports to the witness while the other copy keeps up.
const REPORT_PAUSE: Duration = Duration::from_secs(1);
/// A witness that has not answered for this long counts as gone.
const WITNESS_SILENCE: Duration = Duration::from_secs(2);
/// Time for which the other copy must be away before the leader takes a local witness. A copy that
/// returns cannot be elected until that is undone.
const LONG_ABSENCE: Duration = Duration::from_secs(2);

/// The configuration for a leader that lacks its other copies.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct AloneRules {
    /// Replaces [`LONGEST_WAIT`].
    pub longest_wait: Option<Duration>,
    pub refuses_messages: bool,
}

pub(crate) struct CopyTracker {
    storage: Arc<Storage>,
    timing: Timing,
    pub(crate) rules: Mutex<AloneRules>,
    term: Mutex<TermState>,
    /// Wakes the requests to the witness when a copy is away.
    lost_copy: Notify,
}

/// The copies and witnesses, as the leader sees them in one term.
#[derive(Default)]
struct TermState {
    number: u64,
    copies: BTreeMap<MemberId, OtherCopy>,
    witnesses: BTreeMap<MemberId, KnownWitness>,
    /// The newest entry that a witness may know. It votes for no copy that lacks this entry.
    reported: Option<LogId>,
}

struct OtherCopy {
    confirmed: Option<LogId>,
    /// Whether entries are committed without this copy.
    is_away: bool,
    /// The last check at which it was not away.
    present_at: Instant,
    /// When the copy counts as silent, unless it answers before.
    silent_at: Instant,
    failures: u8,
    /// Number of requests that it has rejected, for example because it lacks earlier entries.
    rejections: u64,
    unconfirmed: Option<UnconfirmedEntry>,
}

/// An entry that a copy has not confirmed yet.
#[derive(Clone, Copy)]
struct UnconfirmedEntry {
    entry: LogId,
    since: Instant,
}

struct KnownWitness {
    /// The newest entry that it has on its disk.
    recorded: Option<LogId>,
    next_report: Instant,
    has_responded: bool,
    /// Its last response, or the first request to it.
    silent_since: Instant,
}

/// A request with entries or a heartbeat that is in flight to a copy.
pub(crate) struct SentRequest {
    copy: MemberId,
    term: u64,
    /// The copy has the log up to this entry if it accepts the request.
    end: Option<LogId>,
    /// Whether the copy has then caught up.
    is_all: bool,
    /// [`OtherCopy::rejections`] when the request was sent.
    rejections: u64,
    at: Instant,
}

/// The voters besides this member.
struct OtherVoters {
    copies: Vec<MemberId>,
    has_witness: bool,
    /// Whether every entry that the other copy confirms is committed without the witness.
    is_plain_pair: bool,
}

/// Which entries may be reported to the witness now.
enum Clearance {
    Wait,
    /// Nothing after this entry, which another copy has.
    UpTo(LogId),
    Everything,
}

impl CopyTracker {
    pub(crate) fn new(storage: Arc<Storage>, timing: Timing) -> Self {
        Self {
            storage,
            timing,
            rules: Mutex::default(),
            term: Mutex::default(),
            lost_copy: Notify::new(),
        }
    }

    /// `None` if a later term has begun.
    fn term(&self, number: u64) -> Option<MappedMutexGuard<'_, TermState>> {
        let mut term = self.term.lock();
        if term.number < number {
            *term = TermState { number, ..TermState::default() };
        }
        MutexGuard::try_map(term, |term| (term.number == number).then_some(term)).ok()
    }

    fn longest_wait(&self) -> Duration {
        self.rules.lock().longest_wait.unwrap_or(self.timing.scaled(LONGEST_WAIT))
    }

    fn copy<'t>(&self, term: &'t mut TermState, id: MemberId) -> &'t mut OtherCopy {
        term.copies.entry(id).or_insert_with(|| OtherCopy {
            confirmed: None,
            is_away: false,
            present_at: Instant::now(),
            silent_at: Instant::now() + self.timing.scaled(FIRST_RESPONSE),
            failures: 0,
            rejections: 0,
            unconfirmed: None,
        })
    }

    fn others(&self) -> OtherVoters {
        let stored = self.storage.raft_log.lock().latest_membership();
        let members = stored.membership();
        let is_other = |id: &MemberId| !is_witness(*id) && *id != self.storage.member;
        let copies = Vec::from_iter(members.voter_ids().filter(is_other));
        OtherVoters {
            has_witness: members.voter_ids().any(is_witness),
            is_plain_pair: copies.len() == 1 && members.get_joint_config().len() == 1,
            copies,
        }
    }

    /// Describes a request that is about to be sent, for [`CopyTracker::record_response`].
    pub(crate) fn sending(&self, copy: MemberId, vote: Vote, end: Option<LogId>) -> SentRequest {
        let number = vote.leader_id.term;
        let mut needed = None;
        let mut rejections = 0;
        if let Some(mut term) = self.term(number) {
            let known = self.copy(&mut term, copy);
            rejections = known.rejections;
            needed = known.unconfirmed.map(|unconfirmed| unconfirmed.entry).max(term.reported);
        }
        SentRequest {
            copy,
            term: number,
            end,
            is_all: end >= needed,
            rejections,
            at: Instant::now(),
        }
    }

    /// Records the response of a copy.
    pub(crate) fn record_response(&self, sent: &SentRequest, response: &io::Result<Response>) {
        let longest_wait = self.longest_wait();
        let Some(mut term) = self.term(sent.term) else { return };
        let copy = self.copy(&mut term, sent.copy);

        match response {
            Ok(Response::Append(response)) => {
                copy.failures = 0;
                copy.silent_at = Instant::now() + longest_wait;
                if response.is_success() {
                    return copy.confirm(sent, longest_wait);
                }
                copy.confirmed = None;
                copy.rejections += 1;
            }
            // `silent_at` decides how long a silent copy is waited for.
            Err(error) if error.kind() == io::ErrorKind::TimedOut => {}
            Ok(_) | Err(_) => {
                copy.failures = copy.failures.saturating_add(1);
                if copy.failures >= MAX_FAILURES && !std::mem::replace(&mut copy.is_away, true) {
                    self.lost_copy.notify_waiters();
                }
            }
        }
    }

    /// The newest entry that `witness` has recorded for the leader with this `vote`.
    pub(crate) fn recorded_by(&self, witness: MemberId, vote: Vote) -> Option<LogId> {
        self.term(vote.leader_id.term)?.witness(witness).recorded
    }

    /// Records that `witness` has answered, and knows the log up to `last`.
    pub(crate) fn record_report(&self, witness: MemberId, vote: Vote, last: Option<LogId>) {
        let Some(mut term) = self.term(vote.leader_id.term) else { return };
        let witness = term.witness(witness);
        witness.has_responded = true;
        witness.silent_since = Instant::now();
        if last > witness.recorded {
            witness.recorded = last;
            witness.next_report = Instant::now() + self.timing.scaled(REPORT_PAUSE);
        }
    }

    /// Waits until the entry `least` may be reported to `witness`. Returns the newest entry that may be
    /// reported.
    pub(crate) async fn next_report(
        &self,
        witness: MemberId,
        vote: Vote,
        least: LogId,
    ) -> io::Result<LogId> {
        loop {
            let lost_copy = self.lost_copy.notified();
            let entry = match self.clearance(witness, vote, least)? {
                Clearance::Wait => {
                    // Check again after a heartbeat, or as soon as a copy is away.
                    let _ = tokio::time::timeout(self.timing.heartbeat, lost_copy).await;
                    continue;
                }
                Clearance::UpTo(confirmed) => {
                    self.storage.flushed_entry(vote, least, false).await?.min(confirmed)
                }
                Clearance::Everything => {
                    // `true`: this member is the only copy, and flushes every entry from here on.
                    let flushed = self.storage.flushed_entry(vote, least, true).await?;
                    self.apply_rules(vote.leader_id.term);
                    // The other copy may have returned during the flush.
                    if !matches!(self.clearance(witness, vote, least)?, Clearance::Everything) {
                        continue;
                    }
                    flushed
                }
            };

            let mut term = self.term(vote.leader_id.term).ok_or_else(replaced)?;
            term.reported = term.reported.max(Some(entry));
            return Ok(entry);
        }
    }

    fn clearance(&self, witness: MemberId, vote: Vote, least: LogId) -> io::Result<Clearance> {
        let leads = self.storage.raft_log.lock().vote() == Some(vote);
        if !leads || self.storage.closing.load(Ordering::Acquire) {
            return Err(replaced());
        }

        let others = self.others();
        let mut term = self.term(vote.leader_id.term).ok_or_else(replaced)?;
        let is_early = others.is_plain_pair && Instant::now() < term.witness(witness).next_report;
        let present = self.present(&mut term, &others);
        Ok(match present.into_iter().max() {
            None => Clearance::Everything,
            Some(Some(confirmed)) if confirmed >= least && !is_early => Clearance::UpTo(confirmed),
            Some(_) => Clearance::Wait,
        })
    }

    /// For each copy that is not away, the last entry that it has confirmed.
    fn present(&self, term: &mut TermState, others: &OtherVoters) -> Vec<Option<LogId>> {
        let mut confirmed = Vec::new();
        for id in &others.copies {
            let copy = self.copy(term, *id);
            if !copy.is_away {
                confirmed.push(copy.confirmed);
            }
        }
        confirmed
    }

    /// Makes the log refuse messages while they would have one copy, if the rules forbid that.
    pub(crate) fn apply_rules(&self, number: u64) {
        let is_forbidden = self.rules.lock().refuses_messages && {
            let others = self.others();
            // Without a witness, no entry is committed unless another copy has it.
            let can_be_alone = others.has_witness || others.copies.is_empty();
            let is_alone = |mut term: MappedMutexGuard<'_, TermState>| {
                self.present(&mut term, &others).is_empty()
            };
            can_be_alone && self.term(number).is_none_or(is_alone)
        };
        self.storage.log.set_too_few_copies(is_forbidden);
    }

    /// The other copies that have everything that is committed, and for which new entries wait.
    pub(super) fn in_sync(&self, number: u64) -> Vec<MemberId> {
        let mut copies = self.others().copies;
        let Some(term) = self.term(number) else { return Vec::new() };
        copies.retain(|id| {
            let Some(copy) = term.copies.get(id) else { return false };
            !copy.is_away && copy.confirmed.is_some() && copy.confirmed >= term.reported
        });
        copies
    }

    /// Whether the last change of the voters has ended, and the copy `id` has its last entry.
    pub(super) fn knows_final_voters(&self, number: u64, id: MemberId) -> bool {
        let stored = self.storage.raft_log.lock().latest_membership();
        if stored.membership().get_joint_config().len() > 1 {
            return false;
        }
        let Some(term) = self.term(number) else { return false };
        term.copies.get(&id).is_some_and(|copy| copy.confirmed >= *stored.log_id())
    }

    /// Whether this leader has one other copy, and has committed without it for some time.
    pub(super) fn is_alone_for_long(&self, number: u64) -> bool {
        let others = self.others();
        let [id] = others.copies[..] else { return false };
        let Some(mut term) = self.term(number) else { return false };
        let copy = self.copy(&mut term, id);
        copy.is_away && copy.present_at.elapsed() > self.timing.scaled(LONG_ABSENCE)
    }

    pub(super) fn contact(&self, number: u64, witness: MemberId) -> Contact {
        let Some(mut term) = self.term(number) else { return Contact::Awaited };
        let witness = term.witness(witness);
        if witness.silent_since.elapsed() > self.timing.scaled(WITNESS_SILENCE) {
            return Contact::Missing;
        }
        if witness.has_responded { Contact::Answers } else { Contact::Awaited }
    }

    /// Marks copies that are silent or slow as away, and ends the extra flushes of a member that is no
    /// longer alone.
    pub(crate) async fn watch(&self) -> ! {
        let mut was_alone = false;
        loop {
            let due = Instant::now() + self.timing.heartbeat;
            tokio::time::sleep_until(due).await;
            if due.elapsed() > self.timing.heartbeat {
                self.term.lock().postpone(due.elapsed());
            }

            let raft_log = self.storage.raft_log.lock();
            let vote = raft_log.vote();
            let last = raft_log.last();
            let flushes_all = raft_log.is_alone();
            drop(raft_log);
            let Some(leader) = vote.filter(|vote| vote.committed).map(|vote| vote.leader_id) else {
                continue;
            };

            let mut needs_flushes = false;
            if leader.voted_for == self.storage.member {
                let others = self.others();
                self.check(leader.term, &others, last);
                self.apply_rules(leader.term);
                needs_flushes = others.has_witness && self.in_sync(leader.term).is_empty();
            }

            let is_alone = flushes_all && needs_flushes;
            if flushes_all && !needs_flushes {
                self.storage.end_alone();
            }
            if is_alone && !was_alone {
                tracing::warn!("the other copy is away: this member is alone");
            } else if was_alone && !is_alone {
                tracing::info!("this member is no longer alone");
            }
            was_alone = is_alone;
        }
    }

    /// Marks the copies that are silent or slow as away. `last` is the last entry of this member.
    fn check(&self, number: u64, others: &OtherVoters, last: Option<LogId>) {
        let now = Instant::now();
        let longest_wait = self.longest_wait();
        let Some(mut term) = self.term(number) else { return };
        for id in &others.copies {
            let copy = self.copy(&mut term, *id);
            if !copy.is_away {
                copy.present_at = now;
            }
            if copy.unconfirmed.is_none() && copy.confirmed < last {
                copy.unconfirmed = last.map(|entry| UnconfirmedEntry { entry, since: now });
            }
            let is_slow =
                copy.unconfirmed.is_some_and(|unconfirmed| now - unconfirmed.since > longest_wait);
            if (is_slow || now > copy.silent_at) && !std::mem::replace(&mut copy.is_away, true) {
                self.lost_copy.notify_waiters();
            }
        }
    }
}

impl TermState {
    /// Discounts a stall of this process, during which it could not read any response.
    fn postpone(&mut self, stall: Duration) {
        let now = Instant::now();
        for copy in self.copies.values_mut() {
            copy.silent_at += stall;
            if let Some(unconfirmed) = &mut copy.unconfirmed {
                unconfirmed.since = now.min(unconfirmed.since + stall);
            }
        }
        for witness in self.witnesses.values_mut() {
            witness.silent_since = now.min(witness.silent_since + stall);
        }
    }

    fn witness(&mut self, id: MemberId) -> &mut KnownWitness {
        let now = Instant::now();
        let new = KnownWitness {
            recorded: None,
            next_report: now,
            has_responded: false,
            silent_since: now,
        };
        self.witnesses.entry(id).or_insert(new)
    }
}

impl OtherCopy {
    fn confirm(&mut self, sent: &SentRequest, longest_wait: Duration) {
        // A rejection has overtaken this confirmation, so the copy may have lost these entries since.
        if sent.end.is_some() && sent.rejections != self.rejections {
            return;
        }
        self.confirmed = self.confirmed.max(sent.end);
        self.unconfirmed.take_if(|unconfirmed| Some(unconfirmed.entry) <= sent.end);
        // A copy that answers just in time would make the senders wait again and again.
        if sent.is_all && sent.at.elapsed() < longest_wait / 2 {
            self.is_away = false;
        }
    }
}

fn replaced() -> io::Error {
    io::Error::other("this member no longer leads")
}

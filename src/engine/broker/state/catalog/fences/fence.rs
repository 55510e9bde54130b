//! Decides whether the position of a running consumer still counts in one queue.
//!
//! A member that pulls has its own position, and repeats its last commit for as long as it gets no
//! message. Two events outdate that position:
//!
//! - **A move** of its group. The next pull is redirected, and a commit counts only if a member has pulled
//!   that offset since. The first such commit that differs from the target ends the fence.
//! - **A takeover** by a master whose log may be shorter, so that new messages reuse offsets. A pull carries
//!   no epoch, so a position counts if it is *explained*: the log had reached it at the takeover, or this
//!   master has since delivered up to it or named it. Any other position moves the group back.
//!
//! The state machine knows no socket, store or clock.

use std::collections::BTreeSet;
use std::ops::{Range, RangeInclusive};

use rmq_protocol::names::QueueOffset;

/// Maximum number of seeks after a move that are remembered.
const MAX_SEEKS: usize = 4;
/// Maximum number of connections that are remembered as checked. The others are checked again.
const MAX_READERS: usize = 8;
/// The limit after a loss, when a second check would rewind the members of a broadcast again.
const MAX_READERS_AFTER_LOSS: usize = 4096;
const NO_END: QueueOffset = QueueOffset(i64::MAX);

/// An offset that a consumer pulls or commits, with the state of its queue.
#[derive(Clone, Copy)]
pub struct Claim {
    pub offset: QueueOffset,
    pub connection: u64,
    /// Whether the client has asked for an offset of the queue, as it does before a seek.
    pub has_looked_up: bool,
    /// The committed offset of the consumer group.
    pub committed: Option<QueueOffset>,
    pub queue_start: QueueOffset,
    pub queue_end: QueueOffset,
}

/// What a pull shows about its sender.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Puller {
    LitePull,
    /// It commits this offset with the pull.
    Committing(QueueOffset),
    /// It has named its subscription in a heartbeat.
    Member,
    /// A tool, or an application that chooses its offsets.
    Unknown,
}

#[derive(Clone, Copy)]
pub struct Pull {
    pub claim: Claim,
    pub puller: Puller,
    pub broadcasts: bool,
    /// Whether the pull has waited for a message, and can be older than a move.
    pub was_held: bool,
    /// A slave leaves the check of a takeover to its master.
    pub is_at_master: bool,
}

/// Where a consumer continues instead of the offset that it has asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Redirect {
    /// The consumer drops the messages that it has fetched, and begins at the offset of its group.
    Restart(QueueOffset),
    /// The consumer keeps these messages. Only it knows which of them it has finished.
    Continue(QueueOffset),
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct PullVerdict {
    /// `None` if the pull may read at its offset.
    pub redirect: Option<Redirect>,
    /// Whether the consumer has read on a slave, or has read messages that the log has lost.
    pub was_ahead: bool,
    /// The offset to commit for the group.
    pub rewind: Option<QueueOffset>,
}

#[derive(Debug, PartialEq, Eq)]
pub enum CommitVerdict {
    Accept,
    /// The offset is from before a move, or from a deleted topic.
    Ignore,
    /// The offset is from a longer log. It proves only that the messages before this offset are finished.
    AdvanceTo(QueueOffset),
}

/// How far the members have followed a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The members were sent the new offsets (request 220). They have abandoned their held pulls, and
    /// a redirect of these pulls would make them drop the queue a second time.
    Notified,
    /// The members learn of the move from the response to a pull.
    NotNotified,
    /// A member has pulled at the target, or the group reads through cursors.
    Followed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Move {
    pub target: QueueOffset,
    /// Whether other brokers deliver the messages before the target. All later offsets then count as pulled.
    pub is_hand_over: bool,
    pub stage: Stage,
}

impl Move {
    pub fn reset(target: QueueOffset, stage: Stage) -> Self {
        Self { target, is_hand_over: false, stage }
    }

    pub fn hand_over(end: QueueOffset) -> Self {
        Self { target: end, is_hand_over: true, stage: Stage::NotNotified }
    }
}

#[derive(Clone, Copy)]
pub struct Takeover {
    /// The messages before this offset are the same in the log that a consumer has read.
    pub shared_end: QueueOffset,
    /// Whether the topic existed at the takeover, so that the group can have read lost messages.
    pub had_topic: bool,
    /// Whether no queue had a message at the takeover.
    pub was_empty: bool,
}

/// The part of a fence that is saved and replicated. What members have pulled is not, so after a restart or a
/// failover, commits count again from a member's next pull on.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Lasting {
    pub moved: Option<Move>,
    /// The shared end of a takeover at which the group had offsets, until the group pulls.
    pub open_check: Option<QueueOffset>,
}

#[derive(Default)]
pub struct Fence {
    guard: Option<Guard>,
    check: Option<Check>,
}

/// The events of the broker and of operators.
impl Fence {
    pub fn moved(&mut self, moved: Move) {
        let pulled_to = if moved.is_hand_over { NO_END } else { moved.target };
        let pulled = vec![moved.target..=pulled_to];
        self.guard = Some(Guard { moved, redirected: None, pulled });
    }

    /// Ends the guard of the last move if `has_ended` accepts that move. Returns whether it has.
    pub fn end_move(&mut self, has_ended: impl FnOnce(Move) -> bool) -> bool {
        self.guard.take_if(|guard| has_ended(guard.moved)).is_some()
    }

    /// Checks positions against `takeover`, unless they are checked already.
    pub fn taken_over(&mut self, takeover: Takeover) {
        self.check.get_or_insert_with(|| Check::new(takeover));
    }

    /// Like [`Fence::taken_over`] for a group with the offset `committed`. The check lasts until the group
    /// pulls. Of an earlier check, the lower end stays.
    pub fn open_check(&mut self, takeover: Takeover, committed: QueueOffset) {
        let earlier = self.check.as_ref().map_or(NO_END, |check| check.takeover.shared_end);
        let shared_end = takeover.shared_end.min(earlier);
        let check = Check::new(Takeover { shared_end, ..takeover });
        self.check = Some(Check { is_open: true, lost_to: shared_end.max(committed), ..check });
    }

    pub fn end_check(&mut self) {
        self.check = None;
    }

    /// Keeps only the check that the next master must continue.
    pub fn end_term(&mut self) {
        self.check.take_if(|check| !check.is_open);
        if let Some(check) = &mut self.check {
            check.readers.clear();
            check.takeover.was_empty = false;
        }
    }

    pub fn lasting(&self) -> Lasting {
        let moved = self.guard.as_ref().map(|guard| match guard.moved.stage {
            Stage::Notified => Move { stage: Stage::NotNotified, ..guard.moved },
            Stage::NotNotified | Stage::Followed => guard.moved,
        });
        let open = self.check.as_ref().filter(|check| check.is_open);
        Lasting { moved, open_check: open.map(|check| check.takeover.shared_end) }
    }

    pub fn is_empty(&self) -> bool {
        self.guard.is_none() && self.check.is_none()
    }

    /// Whether the group was moved, and no member has followed yet.
    pub fn is_pending(&self) -> bool {
        self.guard.as_ref().is_some_and(|guard| guard.moved.stage != Stage::Followed)
    }

    /// Whether `connection` has passed the check of a takeover. `None` without a check.
    pub fn has_checked(&self, connection: u64) -> Option<bool> {
        self.check.as_ref().map(|check| check.readers.contains(&connection))
    }
}

/// The events of consumers.
impl Fence {
    pub fn pull(&mut self, pull: &Pull) -> PullVerdict {
        let mut verdict = PullVerdict::default();
        // A pending move replaces the position anyway.
        let is_pending = self.is_pending();
        if let Some(check) = self.check.as_mut().filter(|_| pull.is_at_master) {
            verdict.was_ahead = !is_pending && check.is_resumed(pull) && !check.admits(&pull.claim);
            check.add_reader(pull.claim.connection);
            if verdict.was_ahead && pull.broadcasts {
                verdict.redirect = Some(Redirect::Continue(check.takeover.shared_end));
                return verdict;
            }
            verdict.rewind = verdict.was_ahead.then(|| check.first_unfinished(pull));
        }

        if let Some(target) = verdict.rewind {
            self.moved(Move::reset(target, Stage::NotNotified));
        }
        let target = self.guard.as_mut().and_then(|guard| guard.redirect(pull));
        debug_assert!(
            verdict.rewind.is_none_or(|own| target.unwrap_or(pull.claim.offset) == own),
            "invariant 10: a group that is taken back reads from its new offset"
        );
        PullVerdict { redirect: target.map(Redirect::Restart), ..verdict }
    }

    /// A pull has read these `offsets`.
    pub fn read(&mut self, offsets: &Range<QueueOffset>, is_at_master: bool) {
        if let Some(guard) = &mut self.guard {
            guard.extend(offsets);
        }
        let Some(check) = &mut self.check else { return };
        // Only a master has checked where the pull begins.
        if is_at_master || offsets.start <= check.delivered_to {
            check.delivered_to = check.delivered_to.max(offsets.end);
        }
        check.is_open &= !is_at_master;
    }

    /// On a master: a member reads on a slave from the offset of `claim` on, and can return with any later
    /// offset. The slave has the same log.
    pub fn read_on_slave(&mut self, claim: &Claim) {
        if let Some(guard) = &mut self.guard {
            if claim.offset == guard.moved.target {
                guard.moved.stage = Stage::Followed;
            }
            guard.extend(&(claim.offset..NO_END));
        }
        if let Some(check) = &mut self.check
            && check.admits(claim)
        {
            check.delivered_to = NO_END;
            check.is_open = false;
        }
    }

    /// The group reads through cursors, which follow a move by themselves.
    pub fn read_by_cursor(&mut self) {
        if let Some(guard) = &mut self.guard {
            guard.moved.stage = Stage::Followed;
        }
    }

    /// `connection` was sent the committed offset, from which a new member begins.
    pub fn sent_offset(&mut self, connection: u64) {
        if let Some(check) = &mut self.check {
            check.add_reader(connection);
        }
    }

    pub fn commit(&mut self, claim: &Claim) -> CommitVerdict {
        if !self.commit_in_pull(claim.offset) {
            return CommitVerdict::Ignore;
        }
        self.proven_end(claim).map_or(CommitVerdict::Accept, CommitVerdict::AdvanceTo)
    }

    /// Whether the commit of a pull counts. The pull itself has passed [`Fence::pull`].
    pub fn commit_in_pull(&mut self, offset: QueueOffset) -> bool {
        let Some(guard) = &self.guard else { return true };
        let counts = guard.moved.stage == Stage::Followed && guard.has_pulled(offset);
        self.end_move(|moved| counts && offset != moved.target);
        counts
    }

    /// If a committed offset is from a longer log: the offset before which it proves the messages finished.
    pub fn proven_end(&mut self, claim: &Claim) -> Option<QueueOffset> {
        let check = self.check.as_mut()?;
        // In a newer topic, the offset is more likely the choice of an application. If a consumer pulls
        // there without having asked for it, the pull takes the group back.
        (!check.admits(claim) && check.takeover.had_topic).then_some(check.takeover.shared_end)
    }
}

/// The state after a move.
struct Guard {
    moved: Move,
    /// The connection that got the last redirect.
    redirected: Option<u64>,
    /// The offsets that members have pulled since the move: from the target on, and after each seek.
    pulled: Vec<RangeInclusive<QueueOffset>>,
}

impl Guard {
    fn has_pulled(&self, offset: QueueOffset) -> bool {
        self.pulled.iter().any(|range| range.contains(&offset))
    }

    /// Returns the offset to which `pull` is redirected.
    fn redirect(&mut self, pull: &Pull) -> Option<QueueOffset> {
        let Claim { offset, connection, .. } = pull.claim;
        if self.moved.stage != Stage::Followed {
            // An application that pulls elsewhere after its redirect has chosen that offset.
            let has_chosen_offset = self.redirected == Some(connection) && !pull.was_held;
            if offset == self.moved.target || has_chosen_offset {
                self.moved.stage = Stage::Followed;
            } else if self.moved.stage == Stage::Notified && pull.was_held {
                return None;
            } else {
                self.redirected = Some(connection);
                return Some(self.moved.target);
            }
        }

        if !pull.was_held && !self.has_pulled(offset) {
            if self.pulled.len() > MAX_SEEKS {
                self.pulled.remove(1);
            }
            self.pulled.push(offset..=offset);
        }
        None
    }

    fn extend(&mut self, read: &Range<QueueOffset>) {
        for range in self.pulled.iter_mut().filter(|range| range.contains(&read.start)) {
            *range = *range.start()..=read.end.max(*range.end());
        }
    }
}

/// The state after a takeover.
struct Check {
    takeover: Takeover,
    /// See [`Lasting::open_check`].
    is_open: bool,
    /// The consumer group has been sent all messages before this offset.
    delivered_to: QueueOffset,
    /// The highest offset that was not explained. Other members probably have similar positions.
    lost_to: QueueOffset,
    /// The connections whose position was checked. They may seek freely.
    readers: BTreeSet<u64>,
}

impl Check {
    fn new(takeover: Takeover) -> Self {
        let end = takeover.shared_end;
        Self { takeover, is_open: false, delivered_to: end, lost_to: end, readers: BTreeSet::new() }
    }

    /// Whether `pull` continues where a consumer has stopped. Tools choose their offsets freely.
    fn is_resumed(&self, pull: &Pull) -> bool {
        let Claim { offset, committed, queue_start, queue_end, .. } = pull.claim;
        match pull.puller {
            _ if offset <= queue_start => false,
            Puller::LitePull => true,
            // A new store rarely replaces another store. If it does, the commits of its push consumers
            // show that: they arrive every 5 s, while the pulls fail until the next heartbeat.
            Puller::Committing(_) => {
                offset > queue_end || !self.takeover.was_empty || self.has_lost()
            }
            _ if offset > queue_end && pull.broadcasts => true,
            // These signs also fit a program that has been given an offset, so they count only where it can
            // have read before the takeover.
            Puller::Member => self.takeover.had_topic,
            Puller::Unknown => self.takeover.had_topic && committed.is_some(),
        }
    }

    /// Whether `claim` is explained. Remembers one that is not.
    fn admits(&mut self, claim: &Claim) -> bool {
        let is_seek = claim.has_looked_up && claim.offset <= claim.queue_end;
        let is_delivered = claim.offset <= self.delivered_to;
        let is_committed = Some(claim.offset) <= claim.committed;
        let is_known = if claim.offset <= self.lost_to {
            // Another member can have pulled this far without finishing the messages, and the
            // committed offset can stem from the lost log.
            is_delivered && is_committed
        } else {
            is_delivered || is_committed
        };

        let is_explained = claim.offset <= self.takeover.shared_end
            || self.readers.contains(&claim.connection)
            || is_seek
            || is_known;
        if !is_explained {
            self.lost_to = self.lost_to.max(claim.offset);
        }
        is_explained
    }

    /// The first message that the group of an unexplained `pull` has not certainly finished.
    fn first_unfinished(&self, pull: &Pull) -> QueueOffset {
        let Takeover { shared_end, had_topic, .. } = self.takeover;
        // In a newer topic, `proven_end` may have accepted an offset of the lost log.
        let trusted_to = if had_topic { NO_END } else { self.delivered_to };
        let by_group = pull.claim.committed.map(|offset| offset.min(trusted_to));
        let by_member = match pull.puller {
            Puller::Committing(offset) => Some(offset.min(shared_end)),
            Puller::LitePull | Puller::Member | Puller::Unknown => None,
        };
        by_group.max(by_member).unwrap_or(shared_end).max(QueueOffset(0))
    }

    fn has_lost(&self) -> bool {
        self.lost_to > self.takeover.shared_end
    }

    fn add_reader(&mut self, connection: u64) {
        self.readers.insert(connection);
        let limit = if self.has_lost() { MAX_READERS_AFTER_LOSS } else { MAX_READERS };
        if self.readers.len() > limit {
            // The lowest number is that of the oldest connection.
            self.readers.pop_first();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::CommitVerdict::{Accept, AdvanceTo, Ignore};
    use super::Redirect::{Continue, Restart};
    use super::{Claim, Fence, Move, Pull, PullVerdict, Puller, QueueOffset, Stage, Takeover};

    /// The log ended at 10 when the master took over. It now ends at 100.
    const TAKEOVER: Takeover =
        Takeover { shared_end: QueueOffset(10), had_topic: true, was_empty: false };

    /// A claim of connection 1, whose group has committed 8.
    fn claim(offset: i64) -> Claim {
        Claim {
            offset: QueueOffset(offset),
            connection: 1,
            has_looked_up: false,
            committed: Some(QueueOffset(8)),
            queue_start: QueueOffset(0),
            queue_end: QueueOffset(100),
        }
    }

    fn pull(offset: i64) -> Pull {
        let claim = claim(offset);
        let puller = Puller::LitePull;
        Pull { claim, puller, broadcasts: false, was_held: false, is_at_master: true }
    }

    fn moved(moved: Move) -> Fence {
        let mut fence = Fence::default();
        fence.moved(moved);
        fence
    }

    fn reset_to_5() -> Fence {
        moved(Move::reset(QueueOffset(5), Stage::NotNotified))
    }

    fn taken_over(takeover: Takeover) -> Fence {
        let mut fence = Fence::default();
        fence.taken_over(takeover);
        fence
    }

    fn read(fence: &mut Fence, from: i64, to: i64) {
        assert_eq!(fence.pull(&pull(from)), PullVerdict::default());
        fence.read(&(QueueOffset(from)..QueueOffset(to)), true);
    }

    #[test]
    fn after_a_move_only_an_offset_that_was_pulled_since_is_committed() {
        let mut fence = reset_to_5();
        assert_eq!(fence.commit(&claim(40)), Ignore);
        assert_eq!(fence.pull(&pull(40)).redirect, Some(Restart(QueueOffset(5))));
        read(&mut fence, 5, 9);
        assert_eq!(fence.commit(&claim(40)), Ignore, "the member repeats its old commit");
        assert_eq!(fence.commit(&claim(5)), Accept);
        assert!(!fence.is_empty(), "the target is no progress");
        assert_eq!(fence.commit(&claim(9)), Accept);
        assert!(fence.is_empty());
    }

    #[test]
    fn an_application_may_pull_elsewhere_after_its_own_redirect() {
        let mut fence = reset_to_5();
        let other = Pull { claim: Claim { connection: 2, ..claim(40) }, ..pull(40) };
        assert!(fence.pull(&other).redirect.is_some());
        assert!(fence.pull(&pull(40)).redirect.is_some());
        assert!(fence.pull(&Pull { was_held: true, ..pull(40) }).redirect.is_some());
        read(&mut fence, 40, 44);
        assert_eq!(fence.commit(&claim(44)), Accept);
    }

    #[test]
    fn a_held_pull_of_a_notified_member_is_not_redirected_and_follows_no_move() {
        let mut fence = moved(Move::reset(QueueOffset(5), Stage::Notified));
        assert_eq!(fence.pull(&Pull { was_held: true, ..pull(40) }).redirect, None);
        assert_eq!(fence.commit(&claim(40)), Ignore);
        assert_eq!(fence.lasting().moved, reset_to_5().lasting().moved);
    }

    #[test]
    fn after_a_hand_over_every_later_offset_counts() {
        let mut fence = moved(Move::hand_over(QueueOffset(5)));
        read(&mut fence, 5, 6);
        assert_eq!(fence.commit(&claim(4)), Ignore);
        assert_eq!(fence.commit(&claim(40)), Accept);
    }

    #[test]
    fn a_member_follows_a_move_on_a_slave() {
        let mut fence = reset_to_5();
        fence.read_on_slave(&claim(40));
        assert!(fence.is_pending());
        fence.read_on_slave(&claim(5));
        assert_eq!(fence.commit(&claim(30)), Accept);
    }

    #[test]
    fn a_position_beyond_the_shared_log_moves_the_group_back() {
        let mut fence = taken_over(TAKEOVER);
        assert_eq!(fence.commit(&claim(10)), Accept);
        assert_eq!(fence.commit(&claim(11)), AdvanceTo(QueueOffset(10)));
        let back = QueueOffset(8);
        let expected =
            PullVerdict { redirect: Some(Restart(back)), was_ahead: true, rewind: Some(back) };
        assert_eq!(fence.pull(&pull(11)), expected);
        assert_eq!(fence.commit(&claim(11)), Ignore);
    }

    #[test]
    fn the_commit_in_an_outdated_pull_counts_up_to_the_shared_end() {
        for (carried, expected) in [(3, 8), (9, 9), (15, 10)] {
            let committing = Pull { puller: Puller::Committing(QueueOffset(carried)), ..pull(20) };
            assert_eq!(taken_over(TAKEOVER).pull(&committing).rewind, Some(QueueOffset(expected)));
        }
    }

    #[test]
    fn each_member_of_a_broadcast_goes_back_once() {
        let mut fence = taken_over(TAKEOVER);
        for connection in 1..=20 {
            let member =
                Pull { claim: Claim { connection, ..claim(15) }, broadcasts: true, ..pull(15) };
            let verdict = fence.pull(&member);
            assert_eq!((verdict.redirect, verdict.rewind), (Some(Continue(QueueOffset(10))), None));
            fence.read(&(QueueOffset(10)..QueueOffset(50)), true);
        }
        assert_eq!(fence.pull(&pull(15)), PullVerdict::default());
    }

    #[test]
    fn a_position_counts_if_this_master_has_delivered_or_named_it() {
        let other = |offset| Claim { connection: 2, ..claim(offset) };
        let mut fence = taken_over(TAKEOVER);
        read(&mut fence, 8, 30);
        assert_eq!(fence.commit(&other(30)), Accept);
        assert_eq!(fence.commit(&Claim { has_looked_up: true, ..other(100) }), Accept);
        assert_ne!(fence.commit(&Claim { has_looked_up: true, ..other(101) }), Accept);
        fence.sent_offset(2);
        assert_eq!(fence.commit(&other(60)), Accept);
    }

    #[test]
    fn tools_and_readers_of_a_newer_topic_choose_their_offsets() {
        let newer = Takeover { had_topic: false, ..TAKEOVER };
        let empty = Takeover { was_empty: true, ..TAKEOVER };
        let committing = Puller::Committing(QueueOffset(20));
        for (takeover, puller, committed, is_ahead) in [
            (TAKEOVER, Puller::Unknown, None, false),
            (TAKEOVER, Puller::Unknown, Some(QueueOffset(8)), true),
            (TAKEOVER, Puller::Member, None, true),
            (newer, Puller::Member, None, false),
            (newer, committing, None, true),
            (empty, committing, None, false),
        ] {
            let pull = Pull { claim: Claim { committed, ..claim(20) }, puller, ..pull(20) };
            assert_eq!(taken_over(takeover).pull(&pull).was_ahead, is_ahead);
        }
    }

    #[test]
    fn a_check_outlasts_terms_with_its_lowest_end_until_the_group_reads_on_a_master() {
        let mut fence = Fence::default();
        fence.open_check(TAKEOVER, QueueOffset(8));
        assert_eq!(fence.pull(&Pull { is_at_master: false, ..pull(20) }), PullVerdict::default());
        fence.read(&(QueueOffset(20)..QueueOffset(30)), false);
        fence.end_term();
        fence.open_check(Takeover { shared_end: QueueOffset(50), ..TAKEOVER }, QueueOffset(8));
        assert_eq!(fence.lasting().open_check, Some(QueueOffset(10)));
        read(&mut fence, 8, 9);
        fence.end_term();
        assert!(fence.is_empty());
    }
}

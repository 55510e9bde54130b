//! Decides whether a round of cleaning deletes the oldest file of the commit log. It does no I/O.
//!
//! The broker can still veto the deletion, for unread messages or to rescue waiting ones.

use super::rules::Allowed;

/// The facts about the oldest file that decide its deletion.
#[derive(Clone, Copy, Debug)]
pub struct OldestFile {
    /// What the hour, the use of the disk and the operator allow.
    pub allowed: Allowed,
    /// Whether all its messages are in the consume queues and the index.
    pub is_dispatched: bool,
    /// Whether somebody has deleted the file from its folder.
    pub is_removed_by_hand: bool,
    /// Whether its last write is older than `fileReservedTime`.
    pub is_expired: bool,
    /// Whether consumers can hold it after it has expired: see `keepUnreadHours`.
    pub waits_for_consumers: bool,
    /// Whether unread messages hold it on a full disk: see `cleanFileForciblyEnable`.
    pub spares_unread: bool,
    /// Whether readers will soon release files that are already deleted.
    pub is_space_coming: bool,
}

/// The messages for which the broker vetoes a deletion. Each kind includes the kinds before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Spared {
    /// Those that a marked consumer group has not finished.
    Marked,
    /// Those that an active consumer group has not finished, and those that wait for an operator.
    Awaited,
    /// Those that nobody has read.
    Unread,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deletion {
    Keep,
    Delete(Spared),
    /// The file is deleted only if all its messages are purged. Checking that reads every queue.
    DeleteIfPurged,
}

/// The first case that matches decides.
pub fn decide(file: OldestFile) -> Deletion {
    match file {
        // Without their queue units, the queues would later reuse the offsets of these messages.
        OldestFile { is_dispatched: false, .. } => Deletion::Keep,
        // Its disk space becomes free only when the store closes it.
        OldestFile { is_removed_by_hand: true, .. } => Deletion::Delete(Spared::Marked),
        // It is not the hour for cleaning, the disk has free space, and no operator has requested cleaning.
        OldestFile { allowed: Allowed::Nothing, .. } => Deletion::Keep,
        // It has expired a short time ago, and nothing needs its space.
        OldestFile { is_expired: true, waits_for_consumers: true, .. } => {
            Deletion::Delete(Spared::Awaited)
        }
        // Its messages have been kept as long as promised.
        OldestFile { is_expired: true, .. } => Deletion::Delete(Spared::Marked),
        // The disk is nearly full, and waiting would not free any space.
        OldestFile { allowed: Allowed::Any, is_space_coming: false, spares_unread, .. } => {
            Deletion::Delete(if spares_unread { Spared::Unread } else { Spared::Marked })
        }
        // The file is young, so its messages stay while a consumer can get one of them.
        OldestFile { .. } => Deletion::DeleteIfPurged,
    }
}

#[cfg(test)]
mod tests {
    use super::{Allowed, Deletion, OldestFile, Spared, decide};

    const YOUNG: OldestFile = OldestFile {
        allowed: Allowed::Expired,
        is_dispatched: true,
        is_removed_by_hand: false,
        is_expired: false,
        waits_for_consumers: false,
        spares_unread: true,
        is_space_coming: false,
    };

    #[test]
    fn nothing_deletes_a_file_before_its_dispatch() {
        let due = OldestFile {
            allowed: Allowed::Any,
            is_removed_by_hand: true,
            is_expired: true,
            ..YOUNG
        };
        assert_eq!(decide(OldestFile { is_dispatched: false, ..due }), Deletion::Keep);
    }

    #[test]
    fn a_file_that_was_removed_by_hand_is_deleted_at_any_time() {
        let removed = OldestFile { allowed: Allowed::Nothing, is_removed_by_hand: true, ..YOUNG };
        assert_eq!(decide(removed), Deletion::Delete(Spared::Marked));
    }

    #[test]
    fn an_expired_file_is_deleted_when_that_is_allowed() {
        let expired = OldestFile { is_expired: true, ..YOUNG };
        assert_eq!(decide(expired), Deletion::Delete(Spared::Marked));
        let awaited = OldestFile { waits_for_consumers: true, ..expired };
        assert_eq!(decide(awaited), Deletion::Delete(Spared::Awaited));
        assert_eq!(decide(OldestFile { allowed: Allowed::Nothing, ..expired }), Deletion::Keep);
    }

    #[test]
    fn a_young_file_is_deleted_only_if_nothing_else_frees_space() {
        assert_eq!(decide(YOUNG), Deletion::DeleteIfPurged);
        let on_full_disk = OldestFile { allowed: Allowed::Any, ..YOUNG };
        assert_eq!(decide(on_full_disk), Deletion::Delete(Spared::Unread));
        let forced = OldestFile { spares_unread: false, ..on_full_disk };
        assert_eq!(decide(forced), Deletion::Delete(Spared::Marked));
        assert_eq!(
            decide(OldestFile { is_space_coming: true, ..on_full_disk }),
            Deletion::DeleteIfPurged
        );
    }
}

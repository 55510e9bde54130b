//! Decides whether a round of cleaning deletes the oldest file of the commit log. It does no I/O.
//!
//! The broker can still keep a file that may go, for a marked group or to rescue waiting messages.

use super::rules::Allowed;

/// What is known about the oldest file.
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
    /// Whether readers will soon release files that are already deleted.
    pub is_space_coming: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    Keep,
    Delete,
    /// The file goes only if purges have taken all its messages. Finding that out reads every queue.
    DeleteIfPurged,
}

/// The first case that matches decides.
pub fn fate(file: OldestFile) -> Fate {
    match file {
        // Without their queue units, the queues would later reuse the offsets of these messages.
        OldestFile { is_dispatched: false, .. } => Fate::Keep,
        // Its disk space becomes free only when the store closes it.
        OldestFile { is_removed_by_hand: true, .. } => Fate::Delete,
        // It is not the hour for cleaning, the disk has room, and no operator has asked.
        OldestFile { allowed: Allowed::Nothing, .. } => Fate::Keep,
        // Its messages have been kept as long as promised.
        OldestFile { is_expired: true, .. } => Fate::Delete,
        // The disk is nearly full, and waiting would not free any space.
        OldestFile { allowed: Allowed::Any, is_space_coming: false, .. } => Fate::Delete,
        // The file is young, so its messages stay while a consumer can get one of them.
        OldestFile { .. } => Fate::DeleteIfPurged,
    }
}

#[cfg(test)]
mod tests {
    use super::{Allowed, Fate, OldestFile, fate};

    const YOUNG: OldestFile = OldestFile {
        allowed: Allowed::Expired,
        is_dispatched: true,
        is_removed_by_hand: false,
        is_expired: false,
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
        assert_eq!(fate(OldestFile { is_dispatched: false, ..due }), Fate::Keep);
    }

    #[test]
    fn a_file_that_was_removed_by_hand_goes_at_any_time() {
        let removed = OldestFile { allowed: Allowed::Nothing, is_removed_by_hand: true, ..YOUNG };
        assert_eq!(fate(removed), Fate::Delete);
    }

    #[test]
    fn an_expired_file_goes_when_that_is_allowed() {
        let expired = OldestFile { is_expired: true, ..YOUNG };
        assert_eq!(fate(expired), Fate::Delete);
        assert_eq!(fate(OldestFile { allowed: Allowed::Nothing, ..expired }), Fate::Keep);
    }

    #[test]
    fn a_young_file_goes_only_as_the_last_way_to_free_space() {
        assert_eq!(fate(YOUNG), Fate::DeleteIfPurged);
        let on_full_disk = OldestFile { allowed: Allowed::Any, ..YOUNG };
        assert_eq!(fate(on_full_disk), Fate::Delete);
        assert_eq!(
            fate(OldestFile { is_space_coming: true, ..on_full_disk }),
            Fate::DeleteIfPurged
        );
    }
}

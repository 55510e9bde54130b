//! Lets two copies of the log fail over, with a third voter that keeps no messages: the *witness*.
//!
//! For the Raft library, the witness is a voter like the others, so its rules alone keep a copy that
//! lacks committed entries from being elected. The files here decide when entries are reported to the
//! witness:
//!
//! - While the other copy keeps up, the witness learns only of entries that this copy has confirmed. An
//!   entry is then committed by both copies, and either can be elected.
//! - When the other copy is away, the leader is *alone*, and commits each entry with the witness.
//!   If that lasts, it takes a *local witness*, and needs no controller until the other copy is back.
//!
//! Invariant: an entry is on the disk of the leader before the witness learns of it. Otherwise a power cut
//! could leave no copy that the witness votes for.

pub(super) mod copies;
mod flushing;
pub(crate) mod local_witness;
mod takeover;
mod voters;
mod witness;

pub use self::voters::{Contact, Redundancy, WitnessAt};
pub use self::witness::Witness;
use super::types::MemberId;

/// The numbers of witnesses begin here. They are drawn at random, so that a witness that has lost its
/// record is a new member, which has made no promises.
pub const FIRST_WITNESS: MemberId = 1 << 62;

pub fn is_witness(member: MemberId) -> bool {
    member >= FIRST_WITNESS
}

/// The name of a member in texts for operators.
pub fn member_name(member: MemberId) -> String {
    if is_witness(member) { "the witness".to_owned() } else { format!("n{member}") }
}

#[cfg(test)]
mod tests;

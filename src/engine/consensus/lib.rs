//! Consensus: several brokers keep the same commit log, and agree on a leader that appends to it.
//!
//! The Raft library (`openraft`) elects the leader and decides which entries are committed. An entry
//! does not contain messages. It describes a *piece* of the commit log by offset, length and
//! checksum. The leader sends the bytes of a piece together with its entry, as a slice of the mapped
//! file, and a follower writes them to its own commit log before it accepts the entry.
//!
//! [`controller`] is the server that is the witness of a pair.
//!
//! Invariants:
//! - Each piece begins where the piece of an earlier entry ends. An entry that does not is ignored by
//!   all members.
//! - Bytes after the last piece are cut off before others are appended. If the Raft log has lost their
//!   entries, they stay as long as the pieces of the leader have the same bytes.
//! - Consumers only see pieces that are committed.
//! - A member that starts asks the others before it votes or leads, because its disk may be an old one.
//!
//! Entries also contain the settings of topics, consumer groups and accounts, so that a change is
//! acknowledged when a majority has it.
//!
//! This is an internal crate of rmq, and any release can change its items. Programs use the crate
//! `rmq`. It may use `rmq-store`, `rmq-remoting`, `rmq-protocol` and `rmq-util`.

pub mod catch_up;
pub mod controller;
pub mod copying;
pub mod doubt;
mod format;
pub mod leader;
pub mod local;
pub mod machine;
pub mod member;
pub mod members;
pub mod network;
pub mod pair;
pub mod peers;
pub mod raft_log;
pub mod storage;
pub mod transport;
pub mod types;

#[cfg(test)]
#[path = "../../../tests/support/isolation.rs"]
mod isolation;

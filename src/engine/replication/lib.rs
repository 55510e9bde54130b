//! Replication from a master to its slaves: copies the bytes of the commit log over a separate
//! port, with the protocol of Apache's `HAService` (`store.md` 4).
//!
//! This is an internal crate of rmq, and any release can change its items. Programs use the crate
//! `rmq`. It may use `rmq-store`, `rmq-protocol` and `rmq-util`.

pub mod acknowledged;

pub mod admission;

pub mod master;

pub mod slave;
pub mod slave_list;

mod wire;

#[cfg(test)]
#[path = "../../../tests/support/isolation.rs"]
mod isolation;

//! Producers, consumers and the session that they share: connections, routes and heartbeats.
//! [`mod@bench`] generates load with them.
//!
//! This is an internal crate of rmq, and any release can change its items. Programs use the crate
//! `rmq`. It may use `rmq-remoting`, `rmq-protocol` and `rmq-util`, but no server and no store.

pub mod assign;
pub mod bench;
pub mod consume;
pub mod error;
pub mod produce;
pub mod session;
pub mod trace;

#[cfg(test)]
#[path = "../../../tests/support/isolation.rs"]
mod isolation;

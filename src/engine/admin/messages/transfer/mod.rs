//! Backs up, copies and drains the messages of whole clusters. Everything works over the protocol, so the
//! brokers can be those of rmq or of Apache.
//!
//! `backup/` and `mirror/` read with `reading.rs` and `waiting.rs`, and write with `copy/`. When in
//! doubt, they repeat a message and never skip one.

pub(crate) mod backup;
pub(crate) mod copy;
mod dispatch;
pub(crate) mod error;
pub(crate) mod holdings;
pub(crate) mod mirror;
pub(crate) mod reading;
pub(crate) mod site;
pub(crate) mod tables;
mod unsettled;
pub(crate) mod waiting;

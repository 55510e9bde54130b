//! The work of `rmq apply`, `backup`, `mirror` and `compare`. Everything works over the protocol, so the
//! brokers can be those of rmq or of Apache.
//!
//! `backup/` and `mirror/` read with `transfer/`, and write with `copy/`. When in doubt, they repeat a message
//! and never skip one.

pub(crate) mod apply;
pub(crate) mod backup;
pub(crate) mod compare;
pub(crate) mod copy;
pub(crate) mod mirror;
pub(crate) mod transfer;
